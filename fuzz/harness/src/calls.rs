//! Calls of Mesos's HTTP APIs, and messages of libprocess.

use protocol::messages::{AgentEvent, SchedulerCall};
use protocol::wire::convert::libprocess::agents::{self, AgentReport};
use protocol::wire::convert::libprocess::{executors, masters, schedulers};
use protocol::wire::{self, Format, WireMessage, convert, v1};
use protocol::{ResourceLimits, validate};

use crate::model_master::ModelMaster;
use crate::{TitledRecord, Verdict, records};

/// Handles each record as a call in JSON. Its first line names the API: `scheduler`, `master`, `executor` or `agent`.
pub fn calls_json(input: &[u8]) -> Verdict {
    with_master(input, |master, record| handle_call(master, Format::Json, record))
}

/// Handles each record as a call in protobuf, after a first line as in [`calls_json`].
pub fn calls_protobuf(input: &[u8]) -> Verdict {
    with_master(input, |master, record| handle_call(master, Format::Protobuf, record))
}

/// Handles each record as a message of libprocess. Its first line is the name of the message.
pub fn libprocess_messages(input: &[u8]) -> Verdict {
    with_master(input, handle_message)
}

/// A master that starts with its first call, because most inputs are rejected before that.
type LazyMaster = std::cell::LazyCell<ModelMaster>;

/// Passes the records to `handle`, which returns `None` for invalid ones.
fn with_master(input: &[u8], handle: impl Fn(&mut LazyMaster, &TitledRecord<'_>) -> Option<()>) -> Verdict {
    let mut master = LazyMaster::new(ModelMaster::new);
    for record in records(input) {
        if TitledRecord::parse(record).and_then(|record| handle(&mut master, &record)).is_none() {
            return Verdict::Rejected;
        }
    }
    Verdict::of(!master.has_rejected)
}

fn handle_call(master: &mut LazyMaster, format: Format, record: &TitledRecord<'_>) -> Option<()> {
    match record.title {
        "scheduler" => {
            let (framework_id, call) = convert::scheduler_call(decode(format, record.body)?).ok()?;
            master.scheduler_call(SchedulerCall { framework_id, call });
        }
        "master" => {
            let request = master::operator_request(decode(format, record.body)?).ok()?;
            master.operator_request(request);
        }
        "executor" => drop(convert::executor_call(decode(format, record.body)?).ok()?),
        "agent" => validate_launch(decode(format, record.body)?)?,
        _ => return None,
    }
    Some(())
}

/// Decodes a message, and checks that it can be printed and decoded again in both formats.
fn decode<M: WireMessage>(format: Format, body: &[u8]) -> Option<M> {
    let message: M = wire::decode(format, body).ok()?;
    let json = wire::encode(Format::Json, &message);
    let from_json: M = wire::decode(Format::Json, &json).expect("printed JSON must be valid");
    let again = wire::encode(Format::Json, &from_json);
    assert_eq!(String::from_utf8_lossy(&again), String::from_utf8_lossy(&json));
    let protobuf = wire::encode(Format::Protobuf, &message);
    wire::decode::<M>(Format::Protobuf, &protobuf).expect("encoded protobuf must be valid");
    Some(message)
}

/// Validates and converts the parts of a call that launches a container.
fn validate_launch(call: v1::agent::Call) -> Option<()> {
    let launch = call.launch_container?;
    validate::api_container_id(&launch.container_id).ok()?;
    if let Some(container) = &launch.container {
        validate::api_container(container, launch.container_id.parent.is_some()).ok()?;
    }
    let resources = convert::resources(&launch.resources).ok()?;
    validate::resources(&resources).ok()?;
    ResourceLimits::from_wire(&launch.limits, &resources).ok()?;
    validate::command(&convert::command(launch.command?).ok()?).ok()
}

/// Passes a message to the readers for all kinds of peers. Returns `None` if none of them accepts it.
fn handle_message(master: &mut LazyMaster, record: &TitledRecord<'_>) -> Option<()> {
    let TitledRecord { title: name, body } = *record;
    let mut is_accepted = matches!(executors::read_call(name, body), Ok(Some(_)));
    if let Ok(Some((event, _))) = masters::read_event(name, body) {
        is_accepted = match event {
            AgentEvent::RunTask { task, .. } => match task.executor().filter(|_| task.is_group()) {
                Some(executor) => validate::group(executor, task.containers()).is_ok(),
                None => task.containers().iter().all(|one| validate::task(one).is_ok()),
            },
            _ => true,
        };
    }
    if let Ok(Some((call, _))) = schedulers::read_call(name, body) {
        master.scheduler_call(call);
        is_accepted = true;
    }
    if let Ok(Some(report)) = agents::read_report(name, body) {
        if let AgentReport::Call(call, history) = report {
            master.agent_call(call);
            if let Some(history) = history {
                master.agent_call(*history);
            }
        }
        is_accepted = true;
    }
    is_accepted.then_some(())
}
