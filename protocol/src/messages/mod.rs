//! Messages between components. There is one type for each direction: `…Call` to the component that decides, and
//! `…Event` back.
//!
//! | from | to | type |
//! |---|---|---|
//! | scheduler | master | [`SchedulerCall`] |
//! | master | scheduler | [`Event`] |
//! | agent | master | [`AgentCall`] |
//! | master | agent | [`AgentEvent`] |
//! | executor | agent | [`ExecutorCall`] |
//! | agent | executor | [`ExecutorEvent`] |

mod agent;
mod executor;
mod inspection;
mod scheduler;

pub use agent::{AgentCall, AgentEvent, AgentOperation, OperationOutcome, OperationResult};
pub use executor::{ExecutorCall, ExecutorCallKind, ExecutorEvent};
pub use inspection::{
    HashedPart, Inspection, InspectionResult, InspectionTarget, SandboxLocation, inspector_name,
};
pub use scheduler::{Call, Event, MasterInfo, ReconcileOperation, ReconcileTask, Request, SchedulerCall};

/// The text of [`Event::Error`] for a framework that an operator or its failover timeout has removed. Source: Mesos.
pub const FRAMEWORK_REMOVED: &str = "Framework has been removed";
/// The text of [`Event::Error`] for a scheduler whose framework has a newer one. Source: Mesos.
pub const FRAMEWORK_FAILED_OVER: &str = "Framework failed over";

// Users build frameworks and their executors once, and run them with all later releases.
libactor_codec::self_describing!(SchedulerCall);
libactor_codec::self_describing!(Event);
libactor_codec::self_describing!(ExecutorCall);
libactor_codec::self_describing!(ExecutorEvent);

/// The name of the actors that announce the leading master. There is one beside each master.
pub const MASTERS: &str = "masters";

#[cfg(test)]
mod tests {
    use serde::Serialize;
    use serde::de::DeserializeOwned;

    use super::*;
    use crate::*;

    fn survives_bincode<T: Serialize + DeserializeOwned + PartialEq + std::fmt::Debug>(message: T) {
        let mut bytes = Vec::new();
        libactor_codec::encode(&message, &mut bytes, 1 << 20).unwrap();
        assert_eq!(libactor_codec::decode::<T>(&bytes).unwrap(), message);
    }

    /// The encoding of bincode has no field names: `skip_serializing_if` would make a message unreadable.
    #[test]
    fn messages_survive_bincode() {
        let resources: Resources = "cpus:0.1;cpus(prod):1;ports:[1-3,5-5];zones:{a,b}".parse().unwrap();
        let command = CommandInfo::argv("ls", ["ls", "-l"]).env("A", "1");
        let task = TaskInfo::command("t1", "S0".into(), resources.clone(), command.clone());
        let executor = ExecutorInfo::new("e1", command);
        let custom = TaskInfo::with_executor("t2", "S0".into(), resources.clone(), executor.clone());
        let mut status = TaskStatus::new("t1".into(), TaskState::Failed, Source::Executor)
            .because(Reason::ContainerLimitationMemory, "too much");
        status.uuid = Some(Uuid::from_random(7));
        let framework = FrameworkInfo::new("f");
        survives_bincode(SchedulerCall {
            framework_id: None,
            call: Call::Subscribe {
                framework: framework.clone(),
                suppressed_roles: framework.roles.clone(),
                offer_constraints: Default::default(),
            },
        });
        survives_bincode(SchedulerCall {
            framework_id: Some("f1".into()),
            call: Call::Accept {
                offer_ids: vec!["o1".into()],
                operations: vec![Operation::Launch { tasks: vec![task.clone(), custom] }],
                filters: Filters::default(),
            },
        });
        survives_bincode(Event::Update(status.clone()));
        survives_bincode(Event::Offers(vec![Offer {
            domain: None,
            unavailability: None,
            id: "o1".into(),
            framework_id: "f1".into(),
            agent_id: "S0".into(),
            hostname: "host".into(),
            address: "127.0.0.1:5051".into(),
            role: Role::default(),
            resources: resources.clone(),
            attributes: "rack:r1;level:10;ports:[1-3]".parse().unwrap(),
            executor_ids: vec!["e1".into()],
        }]));
        let agent = AgentInfo {
            domain: None,
            hostname: "host".into(),
            port: 5051,
            resources,
            attributes: Attributes::default(),
            id: Some("S0".into()),
        };
        survives_bincode(AgentCall::Reregister {
            agent,
            version: "1".into(),
            executors: vec![("f1".into(), executor)],
            tasks: vec![Task::new("f1".into(), &task, TaskState::Running)],
            frameworks: vec![framework],
            operations: vec![OperationResult {
                uuid: Uuid::from_random(8),
                framework_id: Some("f1".into()),
                operation_id: None,
                outcome: OperationOutcome::Failed,
                message: "full".into(),
            }],
            stamp: None,
        });
        let update = StatusUpdate { framework_id: "f1".into(), status, latest_state: TaskState::Failed };
        survives_bincode(AgentCall::Update(update));
    }

    /// Validation limits the memory of tasks, which must therefore cover the names of their fields.
    #[test]
    fn task_in_a_message_is_no_larger_than_in_memory() {
        let task = TaskInfo::command("t", "S".into(), Resources::new(), CommandInfo::shell("x"));
        let size = libactor_codec::named::encode(&task, usize::MAX).unwrap().len();
        let in_memory = size_of_val(&task) + size_of_val(&*task.needs);
        assert!(size <= in_memory, "{size} > {in_memory}");
    }

    #[test]
    fn operations_survive_bincode() {
        let volumes: Resources = "disk(db, DYNAMIC, ops)[PATH:/d,id:path]:64".parse().unwrap();
        survives_bincode(AgentEvent::ApplyOperation {
            operation: AgentOperation {
                uuid: Uuid::from_random(9),
                framework_id: None,
                operation_id: Some("o1".into()),
                change: ResourceChange::Create { volumes },
            },
        });
    }
}
