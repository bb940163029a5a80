//! The states of a task and their transitions.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// The state of a task. Source: Mesos `TaskState`, with the same numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[repr(u8)]
pub enum TaskState {
    /// The master has accepted the task. Its executor has not reported it yet.
    Staging = 6,
    /// The executor has received the task.
    Starting = 0,
    /// The task is running.
    Running = 1,
    /// The task is being killed.
    Killing = 8,
    /// The task has completed successfully.
    Finished = 2,
    /// The task has failed.
    Failed = 3,
    /// The task was killed.
    Killed = 4,
    /// The description of the task is invalid.
    Error = 7,
    /// The task is lost, for a reason that partition-aware frameworks get as one of the following states.
    Lost = 5,
    /// The task was never started.
    Dropped = 9,
    /// The agent of the task is unreachable, and may come back with it.
    Unreachable = 10,
    /// The agent of the task was removed for good.
    Gone = 11,
    /// An operator has marked the agent of the task as gone.
    GoneByOperator = 12,
    /// The master does not know the task.
    Unknown = 13,
}

/// The error for an unknown name of a state.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("unknown task state '{name}'; expected a name such as TASK_RUNNING")]
pub struct UnknownTaskState {
    /// The unknown name.
    pub name: String,
}

impl TaskState {
    /// All states, in the order of their numbers.
    pub const ALL: [TaskState; 14] = [
        TaskState::Starting,
        TaskState::Running,
        TaskState::Finished,
        TaskState::Failed,
        TaskState::Killed,
        TaskState::Lost,
        TaskState::Staging,
        TaskState::Error,
        TaskState::Killing,
        TaskState::Dropped,
        TaskState::Unreachable,
        TaskState::Gone,
        TaskState::GoneByOperator,
        TaskState::Unknown,
    ];

    /// Whether the state is final. `Unreachable` and `Unknown` are not.
    pub fn is_terminal(self) -> bool {
        use TaskState::*;
        matches!(self, Finished | Failed | Killed | Error | Lost | Dropped | Gone | GoneByOperator)
    }

    /// Returns the number of the state in protobuf messages.
    pub const fn number(self) -> u8 {
        self as u8
    }

    /// Returns the state with this number.
    pub fn from_number(number: i32) -> Option<Self> {
        Self::ALL.into_iter().find(|state| i32::from(state.number()) == number)
    }

    /// Returns the state with this name, such as `TASK_RUNNING`.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|state| state.name() == name)
    }

    /// Returns the name of the state in Mesos, such as `TASK_RUNNING`.
    pub fn name(self) -> &'static str {
        let wire = mesos_wire::v1::TaskState::try_from(i32::from(self.number()));
        wire.expect("each state must have a number of Mesos").as_str_name()
    }

    /// Whether a task on one agent may change from this state to `next`. The agent and its executor report changes;
    /// if the agent is silent, the master decides. A task may stay in a state that is not terminal, because another
    /// report of that state can carry new data, such as its health.
    ///
    /// | from | to |
    /// |---|---|
    /// | Staging | Staging, Starting, Running, Killing, Unreachable, any terminal |
    /// | Starting | Starting, Running, Killing, Unreachable, any terminal |
    /// | Running | Running, Killing, Unreachable, any terminal |
    /// | Killing | Killing, Unreachable, any terminal |
    /// | Unreachable | any state that its agent reports when it returns, except Unknown |
    /// | Unknown | none: it is a reply to reconciliation, not the state of an existing task |
    /// | terminal | none |
    pub fn may_become(self, next: TaskState) -> bool {
        use TaskState::*;
        let rank = |state: TaskState| match state {
            Staging => 0,
            Starting => 1,
            Running => 2,
            Killing => 3,
            _ => 4,
        };
        match (self, next) {
            (from, _) if from.is_terminal() => false,
            (_, Unknown) | (Unknown, _) => false,
            (Unreachable, _) => true,
            (_, Unreachable) => true,
            (from, to) => rank(from) <= rank(to),
        }
    }
}

impl FromStr for TaskState {
    type Err = UnknownTaskState;

    fn from_str(name: &str) -> Result<Self, Self::Err> {
        Self::from_name(name).ok_or_else(|| UnknownTaskState {
            name: name.chars().take(80).flat_map(char::escape_debug).collect(),
        })
    }
}

impl fmt::Display for TaskState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// All 14 x 14 transitions, from the state of the row to that of the column; `x` is valid.
    const STEPS: &str = "
        from \\ to      STARTING RUNNING FINISHED FAILED KILLED LOST STAGING ERROR KILLING DROPPED UNREACH GONE GONEBYOP UNKNOWN
        STARTING       x x x x x x . x x x x x x .
        RUNNING        . x x x x x . x x x x x x .
        FINISHED       . . . . . . . . . . . . . .
        FAILED         . . . . . . . . . . . . . .
        KILLED         . . . . . . . . . . . . . .
        LOST           . . . . . . . . . . . . . .
        STAGING        x x x x x x x x x x x x x .
        ERROR          . . . . . . . . . . . . . .
        KILLING        . . x x x x . x x x x x x .
        DROPPED        . . . . . . . . . . . . . .
        UNREACHABLE    x x x x x x x x x x x x x .
        GONE           . . . . . . . . . . . . . .
        GONE_BY_OPERATOR . . . . . . . . . . . . . .
        UNKNOWN        . . . . . . . . . . . . . .
    ";

    #[test]
    fn transitions_match_the_table() {
        let rows: Vec<Vec<&str>> = STEPS
            .lines()
            .map(|line| line.split_whitespace().collect())
            .filter(|row: &Vec<&str>| row.len() == 15 && matches!(row[1], "x" | "."))
            .collect();
        assert_eq!(rows.len(), TaskState::ALL.len());
        for (from, row) in TaskState::ALL.into_iter().zip(rows) {
            assert_eq!(from.name(), format!("TASK_{}", row[0]));
            for (to, cell) in TaskState::ALL.into_iter().zip(&row[1..]) {
                assert_eq!(from.may_become(to), *cell == "x", "{from} to {to}");
            }
        }
    }

    #[test]
    fn only_active_states_can_become_terminal() {
        for from in TaskState::ALL {
            for to in TaskState::ALL.into_iter().filter(|to| to.is_terminal()) {
                let is_active = !from.is_terminal() && from != TaskState::Unknown;
                assert_eq!(from.may_become(to), is_active, "{from} to {to}");
            }
        }
        assert_eq!(TaskState::ALL.into_iter().filter(|state| state.is_terminal()).count(), 8);
    }

    #[test]
    fn numbers_and_names_are_those_of_mesos() {
        for (index, state) in TaskState::ALL.into_iter().enumerate() {
            assert_eq!(usize::from(state.number()), index);
            assert_eq!(TaskState::from_number(index as i32), Some(state));
            assert_eq!(state.name().parse(), Ok(state));
        }
        for number in [-1, 14, 256, i32::MIN, i32::MAX] {
            assert_eq!(TaskState::from_number(number), None);
        }
        assert_eq!(TaskState::from_name("TASK_STAGING"), Some(TaskState::Staging));
        assert_eq!(TaskState::from_name("task_staging"), None);
        let error = "RUNNING".parse::<TaskState>().unwrap_err().to_string();
        assert_eq!(error, "unknown task state 'RUNNING'; expected a name such as TASK_RUNNING");
    }
}
