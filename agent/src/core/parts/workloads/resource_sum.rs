//! Resources of an executor's live tasks, summed incrementally.

use protocol::Resources;

/// A sum of resources from which parts can be subtracted again.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ResourceSum {
    sum: Resources,
    /// Whether two parts may contain the same port or set item. It must stay in the sum when only one of them is
    /// subtracted.
    overlapping: bool,
}

impl ResourceSum {
    pub fn total(&self) -> &Resources {
        &self.sum
    }

    pub(crate) fn add(&mut self, part: &Resources) {
        if self.overlapping {
            self.sum += part;
            return;
        }
        let before = self.sum.clone();
        self.sum += part;
        self.overlapping = self.sum.clone() - part.clone() != before;
    }

    /// Subtracts a part. `rest` are the remaining parts, from which the sum is rebuilt if parts overlap.
    pub(crate) fn subtract<'a>(&mut self, part: &Resources, rest: impl Iterator<Item = &'a Resources>) {
        if self.overlapping {
            *self = rest.collect();
        } else {
            self.sum -= part;
        }
    }
}

impl<'a> FromIterator<&'a Resources> for ResourceSum {
    fn from_iter<I: IntoIterator<Item = &'a Resources>>(parts: I) -> Self {
        let mut sum = Self::default();
        parts.into_iter().for_each(|part| sum.add(part));
        sum
    }
}

#[cfg(test)]
mod tests {
    use libactor::Machine as _;
    use proptest::collection::vec;
    use proptest::prelude::*;
    use protocol::messages::{AgentEvent, ExecutorCallKind};
    use protocol::{
        CommandInfo, ContainerId, ExecutorInfo, FrameworkInfo, Source, TaskInfo, TaskState, TaskStatus, Uuid,
    };

    use super::*;
    use crate::core::history::tests::Harness;
    use crate::core::{Input, RequestId};

    /// Resources with amounts, ports and set items, of which some overlap with those of other parts.
    fn resources() -> impl Strategy<Value = Resources> {
        let one = (0..4000_u64, 0..40_u64, 0..3_u64, 0..6_u8, prop::bool::ANY);
        one.prop_map(|(cpus, port, more, item, ports)| {
            use protocol::Resource;
            use protocol::resources::{Ranges, Scalar, Value};
            let mut all = vec![Resource::scalar("cpus", Scalar::from_millis(cpus))];
            if ports {
                let ranges: Ranges = [(port, port + more)].into_iter().collect();
                all.push(Resource::new("ports", Value::Ranges(ranges)));
                all.push(Resource::new("zones", Value::Set([item.to_string()].into())));
            }
            all.into_iter().collect()
        })
    }

    proptest! {
        #[test]
        fn the_sum_equals_that_of_the_remaining_parts(changes in vec((prop::option::of(0..20_usize), resources()), 0..60)) {
            let mut sum = ResourceSum::default();
            let mut parts = Vec::<Resources>::new();
            for (removed, added) in changes {
                match removed.filter(|_| !parts.is_empty()) {
                    Some(index) => {
                        let part = parts.swap_remove(index % parts.len());
                        sum.subtract(&part, parts.iter());
                    }
                    None => {
                        sum.add(&added);
                        parts.push(added);
                    }
                }
                prop_assert_eq!(sum.total(), &parts.iter().sum());
            }
        }
    }

    /// A group that contains a task twice is rejected, but before that both are inserted.
    #[test]
    fn a_task_that_appears_twice_is_counted_once() {
        let mut harness = Harness::new();
        harness.run("F", "e");
        let framework = FrameworkInfo { id: Some("F".into()), ..FrameworkInfo::new("f") };
        let executor = ExecutorInfo::new("e", CommandInfo::shell("true"));
        let task = |resources: &str| {
            TaskInfo::with_executor("twice", "S".into(), resources.parse().unwrap(), executor.clone())
        };
        let tasks = vec![task("cpus:1;ports:[1-4]"), task("cpus:2;ports:[5-6]")];
        harness.master(AgentEvent::RunTask {
            framework,
            task: protocol::TaskSpec::group(tasks),
            launch_executor: false,
        });
        harness.agent.check();
        let executor = &harness.agent.frameworks()[&"F".into()].executors[&"e".into()];
        assert_eq!(*executor.task_resources.total(), "cpus:0.1".parse().unwrap());
    }

    /// `cargo test-part meseta-agent resource_sum -- --ignored --nocapture`
    #[test]
    #[ignore = "benchmark: launches and terminations in the core"]
    fn launch_and_termination_rates() {
        const TASKS: u32 = 5_000;
        let clock = libactor::Clock::real();
        let mut harness = Harness::new();
        let (first, launched) = harness.run("F", "e");
        let container_id: ContainerId = launched.expect("the executor is launched");
        harness.feed(Input::ContainerLaunched { container_id, result: Ok(1) });
        let call = |call| Input::HttpCall {
            request_id: RequestId(0),
            framework_id: "F".into(),
            executor_id: "e".into(),
            stream: Some(libactor::Pid::stream("e", "10.0.0.9:5051".parse().unwrap())),
            call,
        };
        harness.feed(call(ExecutorCallKind::Subscribe { tasks: Vec::new(), updates: Vec::new() }));
        let mut tasks = vec![first];
        let start = clock.now();
        tasks.extend((1..TASKS).map(|_| harness.run("F", "e").0));
        let all_launched = clock.now();
        assert_eq!(harness.agent.frameworks()[&"F".into()].tasks.len(), tasks.len());
        for (number, task_id) in (0..).zip(&tasks) {
            let mut status = TaskStatus::new(task_id.clone(), TaskState::Finished, Source::Executor);
            status.uuid = Some(Uuid::from_random(number));
            harness.feed(call(ExecutorCallKind::Update(status)));
        }
        let all_finished = clock.now();
        assert!(harness.agent.frameworks()[&"F".into()].tasks.is_empty());
        let rate = |took: std::time::Duration| f64::from(TASKS) / took.as_secs_f64();
        println!(
            "{TASKS} tasks of one executor: {:.0} launches/s, {:.0} terminations/s",
            rate(all_launched.since(start)),
            rate(all_finished.since(all_launched))
        );
    }
}
