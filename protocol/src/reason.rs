//! Reasons for the state of a task.

use std::fmt;

use mesos_wire::v1;
use serde::{Deserialize, Serialize};

/// The reason for the state of a task. Source: Mesos `TaskStatus.Reason`, with the same numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[repr(u8)]
#[allow(missing_docs, reason = "each has the name of Mesos's REASON_ constant")]
pub enum Reason {
    CommandExecutorFailed = 0,
    ContainerLaunchFailed = 21,
    ContainerLimitation = 19,
    ContainerLimitationDisk = 20,
    ContainerLimitationMemory = 8,
    ContainerPreempted = 17,
    ContainerUpdateFailed = 22,
    MaxCompletionTimeReached = 33,
    ExecutorRegistrationTimeout = 23,
    ExecutorReregistrationTimeout = 24,
    ExecutorTerminated = 1,
    ExecutorUnregistered = 2,
    FrameworkRemoved = 3,
    GcError = 4,
    InvalidFrameworkId = 5,
    InvalidOffers = 6,
    IoSwitchboardExited = 27,
    MasterDisconnected = 7,
    Reconciliation = 9,
    ResourcesUnknown = 18,
    AgentDisconnected = 10,
    AgentDraining = 34,
    AgentRemoved = 11,
    AgentRemovedByOperator = 31,
    AgentReregistered = 32,
    AgentRestarted = 12,
    AgentUnknown = 13,
    TaskKilledDuringLaunch = 30,
    TaskCheckStatusUpdated = 28,
    TaskHealthCheckStatusUpdated = 29,
    TaskGroupInvalid = 25,
    TaskGroupUnauthorized = 26,
    TaskInvalid = 14,
    TaskUnauthorized = 15,
    TaskUnknown = 16,
}

impl Reason {
    /// All reasons, in the order of their numbers.
    pub const ALL: [Reason; 35] = [
        Reason::CommandExecutorFailed,
        Reason::ExecutorTerminated,
        Reason::ExecutorUnregistered,
        Reason::FrameworkRemoved,
        Reason::GcError,
        Reason::InvalidFrameworkId,
        Reason::InvalidOffers,
        Reason::MasterDisconnected,
        Reason::ContainerLimitationMemory,
        Reason::Reconciliation,
        Reason::AgentDisconnected,
        Reason::AgentRemoved,
        Reason::AgentRestarted,
        Reason::AgentUnknown,
        Reason::TaskInvalid,
        Reason::TaskUnauthorized,
        Reason::TaskUnknown,
        Reason::ContainerPreempted,
        Reason::ResourcesUnknown,
        Reason::ContainerLimitation,
        Reason::ContainerLimitationDisk,
        Reason::ContainerLaunchFailed,
        Reason::ContainerUpdateFailed,
        Reason::ExecutorRegistrationTimeout,
        Reason::ExecutorReregistrationTimeout,
        Reason::TaskGroupInvalid,
        Reason::TaskGroupUnauthorized,
        Reason::IoSwitchboardExited,
        Reason::TaskCheckStatusUpdated,
        Reason::TaskHealthCheckStatusUpdated,
        Reason::TaskKilledDuringLaunch,
        Reason::AgentRemovedByOperator,
        Reason::AgentReregistered,
        Reason::MaxCompletionTimeReached,
        Reason::AgentDraining,
    ];

    /// Returns the name of the reason in Mesos, such as `REASON_INVALID_OFFERS`.
    pub fn name(self) -> String {
        self.as_str().into()
    }

    /// Returns the same name as [`Reason::name`] without allocating.
    pub fn as_str(self) -> &'static str {
        let wire = v1::task_status::Reason::try_from(i32::from(self.number()));
        wire.expect("each reason must have a number of Mesos").as_str_name()
    }

    /// Returns the reason with this name. Accepts Mesos's older names too, which start with `REASON_SLAVE_`.
    pub fn from_name(name: &str) -> Option<Self> {
        let older = name.strip_prefix("REASON_SLAVE_");
        Self::ALL.into_iter().find(|reason| {
            reason.as_str() == name
                || (older.is_some() && reason.as_str().strip_prefix("REASON_AGENT_") == older)
        })
    }

    /// Returns the number of the reason in protobuf messages.
    pub const fn number(self) -> u8 {
        self as u8
    }

    /// Returns the reason with this number.
    pub fn from_number(number: i32) -> Option<Self> {
        Self::ALL.into_iter().find(|reason| i32::from(reason.number()) == number)
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_and_names_are_converted_both_ways() {
        for (index, reason) in Reason::ALL.into_iter().enumerate() {
            assert_eq!(usize::from(reason.number()), index, "the numbers have no gaps");
            assert_eq!(Reason::from_number(index as i32), Some(reason));
            assert_eq!(Reason::from_name(&reason.name()), Some(reason));
            let words = format!("{reason:?}").to_uppercase();
            assert_eq!(reason.as_str().strip_prefix("REASON_").unwrap().replace('_', ""), words);
        }
        for number in [-1, Reason::ALL.len() as i32, 256] {
            assert_eq!(Reason::from_number(number), None);
        }
    }

    #[test]
    fn the_names_are_those_of_mesos() {
        for (name, number) in [
            ("REASON_INVALID_FRAMEWORKID", 5),
            ("REASON_IO_SWITCHBOARD_EXITED", 27),
            ("REASON_CONTAINER_LIMITATION_MEMORY", 8),
            ("REASON_TASK_INVALID", 14),
            ("REASON_AGENT_DRAINING", 34),
            ("REASON_SLAVE_REMOVED", 11),
        ] {
            assert_eq!(Reason::from_name(name).map(Reason::number), Some(number), "{name}");
        }
        for name in ["REASON_INVALID_FRAMEWORK_ID", "REASON_SLAVE_NONE", "REASON_AGENT_", "REASON_SLAVE_", ""]
        {
            assert_eq!(Reason::from_name(name), None, "{name}");
        }
    }
}
