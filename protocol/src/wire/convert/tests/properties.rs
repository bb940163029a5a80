//! Round trips through Mesos's messages, in both formats, and random bytes.

use proptest::prelude::*;
use prost::Message;

use super::strategies::*;
use crate::messages::{Event, ExecutorEvent};
use crate::testing::fixed_cases;
use crate::wire::convert::*;
use crate::wire::{Format, WireMessage, decode, encode, v1};
use crate::{Role, UnixTime};

/// Encodes and decodes a message in one of the formats.
fn round_trip<M: WireMessage>(message: &M, format: Format) -> M {
    decode(format, &encode(format, message)).unwrap()
}

const FORMATS: [Format; 2] = [Format::Json, Format::Protobuf];

proptest! {
    #![proptest_config(fixed_cases())]

    #[test]
    fn resources_survive_the_conversion(all in some_resources(), refined in any::<bool>(), role in proptest::option::of("[a-z]")) {
        let role = role.map(Role::from);
        let wire = resources_to_wire(&all, role.as_ref(), refined);
        prop_assert_eq!(allocated_to(&wire).unwrap(), role.filter(|_| !wire.is_empty()));
        prop_assert_eq!(resources(&wire).unwrap(), all);
        for wire in wire {
            let mixed = !wire.reservations.is_empty() && (wire.role.is_some() || wire.reservation.is_some());
            prop_assert!(!mixed);
        }
    }

    #[test]
    fn tasks_survive_the_conversion(task in a_task(), refined in any::<bool>()) {
        for format in FORMATS {
            let wire = round_trip(&task_info_to_wire(&task, refined), format);
            prop_assert_eq!(&task_info(wire), &task);
        }
    }

    #[test]
    fn executors_survive_the_conversion(executor in an_executor(), refined in any::<bool>()) {
        for format in FORMATS {
            let wire = round_trip(&executor_info_to_wire(&executor, None, refined), format);
            let (back, problem) = executor_info(wire);
            prop_assert_eq!((&back, problem), (&executor, None));
        }
    }

    #[test]
    fn statuses_survive_the_conversion(status in a_status()) {
        for format in FORMATS {
            let wire = round_trip(&task_status_to_wire(&status), format);
            prop_assert_eq!(&task_status(wire).unwrap(), &status);
        }
    }

    #[test]
    fn frameworks_survive_the_conversion(framework in a_framework()) {
        for format in FORMATS {
            let wire = round_trip(&framework_info_to_wire(&framework), format);
            prop_assert_eq!(&framework_info(wire).unwrap(), &framework);
        }
    }

    #[test]
    fn agents_survive_the_conversion(agent in an_agent(), refined in any::<bool>()) {
        for format in FORMATS {
            let wire = round_trip(&agent_info_to_wire(&agent, refined), format);
            prop_assert_eq!(&agent_info(wire).unwrap(), &agent);
        }
    }

    /// A time that was converted to seconds once is converted to the same seconds again.
    #[test]
    fn timestamps_do_not_drift(given in prop_oneof![0.0..1.8e10f64, 1.7e9..1.9e9f64]) {
        let kept = seconds(given).unwrap();
        prop_assert_eq!(kept.as_secs_f64(), given);
        prop_assert_eq!(seconds(kept.as_secs_f64()), Some(kept));
    }

    #[test]
    fn any_number_of_seconds_is_accepted(given in any::<f64>()) {
        let kept = seconds(given);
        prop_assert_eq!(kept.is_some(), given >= 0.0);
        if given >= 2e10 {
            prop_assert_eq!(kept, Some(UnixTime(u64::MAX)));
        }
    }

    #[test]
    fn durations_survive_the_conversion(span in any_duration(), given in any::<i64>()) {
        prop_assert_eq!(duration(duration_to_wire(span)), Some(span));
        let read = duration(v1::DurationInfo { nanoseconds: given });
        prop_assert_eq!(read.map(|span| duration_to_wire(span).nanoseconds), (given >= 0).then_some(given));
    }

    /// Changes random bytes of calls. If the result is still a message, it must be converted or rejected
    /// without a panic.
    #[test]
    fn damaged_calls_are_converted_or_rejected(
        task in a_task().boxed(),
        executor in an_executor().boxed(),
        framework in a_framework().boxed(),
        status in a_status().boxed(),
        changes in proptest::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 0..12),
        kind in 0..20i32,
    ) {
        let task = task_info_to_wire(&task, true);
        let framework = framework_info_to_wire(&framework);
        let status = task_status_to_wire(&status);
        let group = v1::offer::operation::LaunchGroup {
            executor: executor_info_to_wire(&executor, None, true),
            task_group: v1::TaskGroupInfo { tasks: vec![task.clone()] },
        };
        let launch = v1::offer::operation::Launch { task_infos: vec![task.clone()] };
        let operation = v1::offer::Operation { launch: Some(launch), ..Default::default() };
        let operations = [(1, operation.clone()), (6, v1::offer::Operation { launch_group: Some(group), ..operation })];
        let operations = operations.map(|(kind, operation)| v1::offer::Operation { r#type: Some(kind), ..operation });
        let scheduler = v1::scheduler::Call {
            framework_id: framework.id.clone(),
            r#type: Some(kind),
            accept: Some(v1::scheduler::call::Accept { operations: operations.into(), ..Default::default() }),
            subscribe: Some(v1::scheduler::call::Subscribe { framework_info: framework, ..Default::default() }),
            kill: Some(Default::default()),
            acknowledge: Some(Default::default()),
            ..Default::default()
        };
        let update = v1::executor::call::Update { status };
        let executor = v1::executor::Call {
            r#type: Some(kind % 6),
            subscribe: Some(v1::executor::call::Subscribe {
                unacknowledged_tasks: vec![task],
                unacknowledged_updates: vec![update.clone()],
            }),
            update: Some(update),
            ..Default::default()
        };
        if let Some(call) = changed(&scheduler, &changes)
            && let Ok((_, call)) = scheduler_call(call)
            && let crate::messages::Call::Accept { operations, .. } = call
        {
            for task in operations.iter().flat_map(crate::Operation::tasks) {
                let _ = crate::validate::task(task);
                let event = ExecutorEvent::Launch(task.clone().into());
                let _ = encode(Format::Json, &executor_event(&event, &ExecutorEventContext::default()));
            }
        }
        if let Some(call) = changed(&executor, &changes)
            && let Ok((.., crate::messages::ExecutorCallKind::Update(status))) = executor_call(call)
        {
            let event = scheduler_event(&Event::Update(status), &EventContext::default());
            let _ = encode(Format::Json, &event);
        }
    }
}

fn changed<M: Message + Default>(message: &M, changes: &[(prop::sample::Index, u8)]) -> Option<M> {
    let mut bytes = message.encode_to_vec();
    for (at, to) in changes {
        let at = at.index(bytes.len());
        bytes[at] = *to;
    }
    M::decode(&bytes[..]).ok()
}
