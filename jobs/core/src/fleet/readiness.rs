//! The effect of a silent host on the reported states of its tasks.

use protocol::{Reason, TaskStatus};

use super::Fleet;
use crate::attempts::has_ended;
use crate::store::Attempt;

impl Fleet {
    /// Reports whether users see a task as ready. Routes retain a task on a silent host until it is unreachable.
    pub(crate) fn is_ready(&self, task: &Attempt) -> bool {
        // A new leader needs some seconds to suspect a host, even if that host has long been dead.
        let has_responded = task.confirmed || self.agent(&task.agent_id).is_some();
        has_responded && self.may_be_ready(task)
    }

    /// Reports whether a task was ready at its last report, and its host is not suspected.
    pub(crate) fn may_be_ready(&self, task: &Attempt) -> bool {
        task.is_serving() && self.silence(&task.agent_id).is_none()
    }

    /// Reports whether the master merely repeats the state that an unreachable task had before its host fell silent.
    pub(crate) fn is_outdated(&self, task: &Attempt, status: &TaskStatus) -> bool {
        task.unreachable_since.is_some()
            && self.silence(&task.agent_id).is_some()
            && status.reason == Some(Reason::Reconciliation)
            && !has_ended(status.state)
    }
}
