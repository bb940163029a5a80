//! Instances whose process survives SIGKILL, as it does while it waits for a disk or a file server that hangs.
//!
//! The executor kills an unhealthy instance without the scheduler, and reports its end only after the exit. If that does not
//! come, the scheduler stops the instance too. That frees its place, and lets the agent report the hanging container to
//! operators. An instance that must not run twice keeps its place, so its service is shown as failing.

use api::jobs::WaitReason;
use libactor::Time;

use super::JobView;
use super::plan::{Plan, PlanStep};
use crate::answers::Wait;
use crate::limits::KILL_PATIENCE;
use crate::store::{Attempt, StopCause, TaskCondition};

impl JobView<'_> {
    /// Returns the time from which an instance that has got its stop signal is stuck.
    fn stuck_at(&self, task: &Attempt) -> Option<Time> {
        let since = task.killing_since?;
        Some(since + self.tables.version(self.name, task.version).spec.kill_grace() + KILL_PATIENCE)
    }

    fn is_stuck(&self, task: &Attempt) -> bool {
        self.stuck_at(task).is_some_and(|at| at <= self.now)
    }

    /// Returns the instances that are being killed without a request of the scheduler.
    fn dying_instances(&self) -> impl Iterator<Item = &Attempt> {
        self.tables.tasks_with(self.name, TaskCondition::Dying)
    }

    /// Stops the stuck instances.
    pub(crate) fn plan_stuck_instances(&self) -> Plan {
        let stuck = self.dying_instances().filter(|task| self.is_stuck(task));
        let keys = stuck.filter_map(|task| self.tables.task_keys().get(&task.id));
        keys.map(|key| PlanStep::Stop(key.clone(), StopCause::Stuck)).collect()
    }

    /// Returns the next time at which an instance becomes stuck.
    pub(super) fn next_stuck_instance(&self) -> Option<Time> {
        self.spec.service()?;
        self.dying_instances().filter_map(|task| self.stuck_at(task)).min()
    }

    /// Returns a stuck instance that nothing may replace.
    pub(super) fn blocking_instance(&self) -> Option<&Attempt> {
        self.spec.service().filter(|_| self.spec.is_exclusive() || self.spec.is_on_every_agent())?;
        self.exceptional_attempts().find(|task| self.is_stuck(task))
    }

    pub(crate) fn explain_stuck_instance(&self) -> Option<Wait> {
        let task = self.blocking_instance()?;
        let message = format!(
            "waits for {}, which was killed but does not exit; a disk or a file server of the host {} may hang",
            task.id, task.host
        );
        Some(Wait::new(WaitReason::OtherTasks, message))
    }
}
