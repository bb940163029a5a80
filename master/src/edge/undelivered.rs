//! Replacements for messages that could not be sent because a queue was full.
//!
//! Most messages are repeated by those who need them: calls until they are answered, updates until they are
//! acknowledged, kills by their frameworks. The two others are replaced by a response of the receiver: offers are
//! declined for a moment, and tasks that an agent was to run are dropped, together with their new executor.

use access::Subject;
use libactor::Pid;
use protocol::messages::{AgentCall, AgentEvent, Call, Event, SchedulerCall};
use protocol::{
    ExecutorId, Filters, FrameworkId, OfferId, Reason, Source, StatusUpdate, TaskId, TaskState, TaskStatus,
};

use crate::core::Input;

/// Exit status of an executor that never started. Source: Mesos.
const NEVER_STARTED: i32 = -1;

/// The part of a message that is needed if it cannot be sent.
pub enum Substitute {
    /// Offers to decline for a framework.
    Decline(FrameworkId, Vec<OfferId>),
    /// Tasks to drop, and the custom executor that would have been started for them.
    Drop(FrameworkId, Vec<TaskId>, Option<ExecutorId>),
}

impl Substitute {
    /// Returns the replacement for a message to a scheduler.
    pub fn of_event(event: &Event) -> Option<Self> {
        let Event::Offers(offers) = event else { return None };
        let framework_id = offers.first()?.framework_id.clone();
        Some(Self::Decline(framework_id, offers.iter().map(|offer| offer.id.clone()).collect()))
    }

    /// Returns the replacement for a message to an agent.
    pub fn of_agent_event(event: &AgentEvent) -> Option<Self> {
        let AgentEvent::RunTask { framework, task, launch_executor } = event else { return None };
        let custom = task.executor().filter(|_| *launch_executor);
        let executor_id = custom.map(|executor| executor.executor_id.clone());
        let task_ids = task.containers().iter().map(|one| one.task_id.clone()).collect();
        Some(Self::Drop(framework.id.clone()?, task_ids, executor_id))
    }

    /// Returns the inputs that replace the receiver's response, in order.
    pub fn inputs(self, from: Pid) -> Vec<Input> {
        match self {
            Self::Decline(framework_id, offer_ids) => {
                let call = Call::Decline { offer_ids, filters: Filters::default() };
                vec![Input::Scheduler {
                    from,
                    subject: Subject::ADMIN,
                    call: SchedulerCall { framework_id: Some(framework_id), call },
                }]
            }
            Self::Drop(..) => {
                let message = "The task could not be sent to the agent";
                self.end_tasks(&from, TaskState::Dropped, Reason::AgentDisconnected, message)
            }
        }
    }

    /// Returns the inputs that end the tasks of a message, as if the agent had rejected them.
    pub fn end_tasks(self, agent: &Pid, state: TaskState, reason: Reason, message: &str) -> Vec<Input> {
        let Self::Drop(framework_id, task_ids, executor_id) = self else { return Vec::new() };
        let owner = framework_id.clone();
        let ended = task_ids.into_iter().map(move |task_id| {
            let status = TaskStatus::new(task_id, state, Source::Master).because(reason, message);
            AgentCall::Update(StatusUpdate { framework_id: owner.clone(), status, latest_state: state })
        });
        let exited = executor_id.map(|executor_id| AgentCall::ExecutorExited {
            framework_id,
            executor_id,
            status: NEVER_STARTED,
        });
        ended.chain(exited).map(|call| Input::Agent { from: agent.clone(), node: None, call }).collect()
    }
}

#[cfg(test)]
mod tests {
    use protocol::{CommandInfo, ExecutorInfo, FrameworkInfo, TaskInfo};

    use super::*;

    #[test]
    fn undelivered_task_is_dropped_with_its_new_executor() {
        let executor = ExecutorInfo::new("e", CommandInfo::shell("true"));
        let task = TaskInfo::with_executor("t", "S0".into(), "cpus:1".parse().unwrap(), executor);
        let framework = FrameworkInfo { id: Some("F".into()), ..FrameworkInfo::new("f") };
        for (launch_executor, calls) in [(false, 1), (true, 2)] {
            let framework = framework.clone();
            let task = task.clone();
            let event = AgentEvent::RunTask { framework, task: task.into(), launch_executor };
            let inputs = Substitute::of_agent_event(&event).unwrap().inputs("a@10.0.0.2:1".parse().unwrap());
            assert_eq!(inputs.len(), calls);
            let Input::Agent { call: AgentCall::Update(update), .. } = &inputs[0] else {
                panic!("{inputs:?}")
            };
            assert_eq!((update.status.state, update.status.uuid), (TaskState::Dropped, None));
            let exits =
                |input: &Input| matches!(input, Input::Agent { call: AgentCall::ExecutorExited { .. }, .. });
            assert!(inputs[1..].iter().all(exits), "{inputs:?}");
        }
    }

    #[test]
    fn undelivered_task_group_is_dropped() {
        let executor = ExecutorInfo::new("e", CommandInfo::shell("true"));
        let task =
            |id: &str| TaskInfo::with_executor(id, "S0".into(), "cpus:1".parse().unwrap(), executor.clone());
        let framework = FrameworkInfo { id: Some("F".into()), ..FrameworkInfo::new("f") };
        let tasks = vec![task("t1"), task("t2")];
        let event =
            AgentEvent::RunTask { framework, task: protocol::TaskSpec::group(tasks), launch_executor: true };
        let inputs = Substitute::of_agent_event(&event).unwrap().inputs("a@10.0.0.2:1".parse().unwrap());
        assert_eq!(inputs.len(), 3, "{inputs:?}");
    }
}
