//! The one decision why an attempt has ended.
//!
//! Features read the recorded cause, and never infer it from messages or side effects, so they cannot disagree. If no
//! reason of Mesos is precise enough, the agent adds a `StatusCause` to the update, because Mesos's clients would
//! reject further reasons. The agent removes that cause from the updates of executors that a task may control.

use std::time::Duration;

use api::job_file::{JobKind, JobSpec, RestartCondition};
use api::jobs::RowState;
use api::usage::MeasuredUse;
use libactor::Time;
use protocol::conditions::{LaunchFault, PathMark};
use protocol::task::StatusCause;
use protocol::{Reason, Source, TaskState, TaskStatus};

use super::Blame;
use super::pods::DecidingEnd;
use super::status::{has_ended, has_exited, is_repeated_later};
use crate::limits::{MAX_EXCUSED_FAULTS, MIN_LAUNCH_DELAY, SHORT_RUN};
use crate::store::{
    Attempt, AttemptEnd, ClusterFault, ElementResult, EndCause, EndEffect, JobVersion, MemberEnd, StopCause,
    TaskEnd,
};

/// The facts besides an attempt's own record that decide about its end.
#[derive(Clone, Copy)]
pub(crate) struct EndCircumstances<'a> {
    /// The description that the attempt has run.
    pub(crate) spec: &'a JobSpec,
    /// The current version of the job.
    pub(crate) current: &'a JobVersion,
    /// Number of earlier failures of the task that were excused.
    pub(crate) excused: u32,
    /// Present if the launch has failed, and the task was not being stopped.
    pub(crate) blame: Option<Blame>,
    pub(crate) now: Time,
}

/// The evidence that the end of one container gives about the start of its command.
#[derive(PartialEq)]
enum ContainerLaunch {
    Failed,
    /// The executor has ended the container before its turn, as it does after the failed launch of another one.
    Skipped,
    Possible,
}

impl ContainerLaunch {
    fn of(state: TaskState, reason: Option<Reason>, exit_status: Option<i32>) -> Self {
        match reason {
            Some(Reason::ContainerLaunchFailed | Reason::ExecutorRegistrationTimeout) => Self::Failed,
            None if state == TaskState::Killed && exit_status.is_none() => Self::Skipped,
            _ => Self::Possible,
        }
    }
}

/// Returns the fault of the cluster that the state and the reason of a container prove.
fn proven_fault(verdict: &DecidingEnd) -> Option<ClusterFault> {
    match verdict.reason {
        Some(Reason::AgentDraining) => Some(ClusterFault::Drain),
        Some(Reason::ContainerPreempted) => Some(ClusterFault::Revocation),
        Some(Reason::AgentRestarted) => Some(ClusterFault::AgentRestart),
        Some(Reason::AgentRemoved) => Some(ClusterFault::AgentLoss),
        _ if has_exited(verdict.state) || verdict.state == TaskState::Error => None,
        _ if matches!(verdict.state, TaskState::Unreachable | TaskState::GoneByOperator) => {
            Some(ClusterFault::AgentLoss)
        }
        _ => Some(ClusterFault::TaskLoss),
    }
}

/// Returns the fault that the agent states in a terminal update.
fn stated_fault(status: &TaskStatus) -> Option<ClusterFault> {
    use Reason::{ContainerLaunchFailed, ContainerUpdateFailed, ExecutorReregistrationTimeout};
    match (status.cause, status.reason?) {
        (Some(StatusCause::TemporaryError), reason) => {
            (reason == ContainerLaunchFailed).then_some(ClusterFault::Download)
        }
        (Some(StatusCause::GpuFailure), _) => Some(ClusterFault::Host),
        (None, ExecutorReregistrationTimeout | ContainerUpdateFailed) => {
            (status.source == Source::Agent).then_some(ClusterFault::Host)
        }
        (None | Some(StatusCause::Interruption), _) => None,
    }
}

impl Attempt {
    /// Retains the time, the measurements and the signs of a fault from the terminal update of a container.
    pub(crate) fn note_end(&mut self, status: &TaskStatus) {
        if !has_ended(status.state) || is_repeated_later(status) {
            return;
        }
        let report = self.final_report.get_or_insert_default();
        report.at = status.timestamp.map(|time| Time::from_nanos(time.0).max(report.at.unwrap_or_default()));
        if let Some(used) = MeasuredUse::of(status).filter(|used| used.cpu_ms >= report.used.cpu_ms) {
            report.used = used;
        }
        if let Some(steps) = status.usage.as_ref().and_then(|usage| usage.steps.as_deref()) {
            report.steps = Some(Box::new(steps.clone()));
        }
        report.is_silent = status.usage.as_ref().is_some_and(|usage| usage.is_silent);
        report.was_terminating |= self.state == TaskState::Killing;
        report.launch_fault = status.launch_fault.or(report.launch_fault);
        report.fault = stated_fault(status).or(report.fault);
    }

    /// Records the end of the attempt, unless it has one, and returns that end.
    pub(crate) fn close(&mut self, end: AttemptEnd) -> AttemptEnd {
        if self.is_preempted() && self.state == TaskState::Killed {
            self.reason = Some(Reason::ContainerPreempted);
            self.message = "preempted by a more important job".to_owned();
        }
        self.ready_since = None;
        self.token_hash = None;
        self.end_sidecars();
        self.end_once(end)
    }

    /// Decides why an attempt has ended.
    pub(crate) fn judge(&self, circumstances: EndCircumstances<'_>) -> AttemptEnd {
        let at = circumstances.now;
        let reported = self.reported_cause(circumstances);
        let Some(stop) = self.stop else {
            return AttemptEnd { at, cause: reported, is_failed_launch: self.is_failed_launch(reported, at) };
        };
        let is_overtaken = match reported {
            // The fault may be the reason why the other rank has ended.
            EndCause::Cluster(_) => stop.cause == StopCause::OtherRank,
            EndCause::Task(TaskEnd::Succeeded) => {
                self.may_succeed_despite(stop.cause, &circumstances.current.spec)
            }
            _ if self.element.pending_end.as_ref().is_some_and(|pending| pending.follows_limit(reported)) => {
                self.final_report.as_ref().is_none_or(|report| !report.was_terminating)
            }
            // A step server never fails because of a stop, so this node may have lost a step of the script.
            EndCause::Task(
                TaskEnd::Failed
                | TaskEnd::FailedCheck
                | TaskEnd::TimeLimit
                | TaskEnd::MemoryLimit
                | TaskEnd::UnexcusedFault,
            ) => circumstances.spec.steps().is_some() && self.element.has_pending_success(),
            // The scheduler only interrupts such a node, so somebody else has killed it, perhaps during a step.
            EndCause::Task(TaskEnd::Killed) if self.has_final_kill && stop.cause == StopCause::OtherRank => {
                circumstances.spec.steps().is_some() && self.element.has_pending_success()
            }
            EndCause::Task(_) | EndCause::Stopped(_) => false,
        };
        let cause = if is_overtaken { reported } else { EndCause::Stopped(stop.cause) };
        AttemptEnd { at, cause, is_failed_launch: is_overtaken && self.is_failed_launch(cause, at) }
    }

    /// Reports whether the exit status 0 of a stopped task means that its work is done.
    fn may_succeed_despite(&self, cause: StopCause, spec: &JobSpec) -> bool {
        let restarts_anyway =
            spec.kind() == JobKind::Service || (spec.gang().is_some() && !spec.placement.queue.no_requeue);
        (cause == StopCause::Preemption && !restarts_anyway) || self.element.follows_success()
    }

    /// Returns the cause according to the status updates alone.
    fn reported_cause(&self, circumstances: EndCircumstances<'_>) -> EndCause {
        let EndCircumstances { spec, current, .. } = circumstances;
        let verdict = self.verdict(spec);
        let must_continue =
            spec.kind() == JobKind::Service && current.spec.lifecycle.restart.on == RestartCondition::Exit;
        if verdict.state == TaskState::Finished && !must_continue {
            return EndCause::Task(TaskEnd::Succeeded);
        }
        let noted = self.final_report.as_ref().and_then(|report| report.fault);
        // The kill that a sidecar has caused can arrive first, and then seems to be one of a lost scheduler.
        let noted = noted.filter(|fault| *fault != ClusterFault::Restore || !self.has_failed_sidecar());
        let certain = noted.filter(|fault| EndCause::Cluster(*fault).rule().effect != EndEffect::Excused);
        if let Some(fault) =
            certain.or_else(|| proven_fault(&verdict)).or_else(|| self.excuse(noted, circumstances))
        {
            return EndCause::Cluster(fault);
        }
        let is_killed = verdict.state == TaskState::Killed;
        EndCause::Task(match verdict.reason {
            Some(Reason::MaxCompletionTimeReached) => TaskEnd::TimeLimit,
            Some(Reason::ContainerLimitationMemory) => TaskEnd::MemoryLimit,
            _ if noted.is_some() => TaskEnd::UnexcusedFault,
            _ if verdict.state == TaskState::Error || self.has_launch_error(&verdict) => TaskEnd::LaunchError,
            _ if verdict.state == TaskState::Finished => TaskEnd::Exited,
            _ if is_killed && self.healthy == Some(false) => TaskEnd::FailedCheck,
            // An agent that shuts down gives no reason for its kills. An executor also kills after a failed sidecar.
            _ if is_killed && !self.blames_sidecar(spec) => TaskEnd::Killed,
            _ => TaskEnd::Failed,
        })
    }

    /// Returns the fault of the cluster that excuses a failure.
    fn excuse(
        &self,
        noted: Option<ClusterFault>,
        circumstances: EndCircumstances<'_>,
    ) -> Option<ClusterFault> {
        let EndCircumstances { spec, excused, blame, .. } = circumstances;
        let is_service = spec.kind() == JobKind::Service;
        match (noted, blame) {
            // This uses no restart either, and the user must see why the service does not start.
            (Some(ClusterFault::Download), _) if is_service => None,
            (_, Some(Blame::Undecided | Blame::Cluster)) => noted.or(Some(ClusterFault::Launch)),
            (Some(ClusterFault::Download), Some(Blame::Job)) => None,
            (Some(ClusterFault::Download), None) if !self.has_launch_error(&self.verdict(spec)) => None,
            _ => noted.filter(|_| is_service || excused < MAX_EXCUSED_FAULTS),
        }
    }

    fn is_failed_launch(&self, cause: EndCause, now: Time) -> bool {
        if self.state == TaskState::Finished
            || matches!(cause, EndCause::Cluster(ClusterFault::Refusal | ClusterFault::Restore))
        {
            return false;
        }
        let Some(started_at) = self.started_at else { return true };
        // A drained or unreachable agent gets no further tasks, so the loss cannot repeat itself.
        let has_left =
            cause == EndCause::Cluster(ClusterFault::Drain) || self.state == TaskState::Unreachable;
        matches!(cause, EndCause::Cluster(_)) && !has_left && now.since(started_at) < SHORT_RUN
    }

    /// Reports whether the agent has tried to start an ended task, and has failed.
    pub(crate) fn has_launch_error(&self, verdict: &DecidingEnd) -> bool {
        use Reason::{
            CommandExecutorFailed, ContainerLaunchFailed, ExecutorRegistrationTimeout, ExecutorTerminated,
        };
        self.started_at.is_none()
            && verdict.state == TaskState::Failed
            && matches!(
                verdict.reason,
                Some(
                    ContainerLaunchFailed
                        | ExecutorRegistrationTimeout
                        | CommandExecutorFailed
                        | ExecutorTerminated
                )
            )
    }

    /// Reports whether the records of a job's script prove that it has not depended on a lost node.
    pub(crate) fn has_lost_no_step(&self) -> bool {
        let steps = self.final_report.as_ref().and_then(|report| report.steps.as_ref());
        steps.is_some_and(|steps| steps.proves_result())
    }

    /// Reports whether no command of an ended task can have run.
    pub(super) fn has_never_run(&self) -> bool {
        let mut launches = vec![ContainerLaunch::of(self.state, self.reason, self.exit_status)];
        launches.extend(
            self.sidecars.iter().map(|one| ContainerLaunch::of(one.state, one.reason, one.exit_status)),
        );
        let has_started = self.started_at.is_some() || self.sidecars.iter().any(|sidecar| sidecar.started);
        self.was_never_delivered()
            || (!has_started && self.reason == Some(Reason::TaskKilledDuringLaunch))
            || (!has_started && self.sidecars.is_empty() && self.missing_path().is_some())
            || (!has_started
                && launches.contains(&ContainerLaunch::Failed)
                && !launches.contains(&ContainerLaunch::Possible))
    }

    /// Returns the path that was missing during a failed launch.
    pub(super) fn missing_path(&self) -> Option<PathMark> {
        match self.final_report.as_ref()?.launch_fault? {
            LaunchFault::MissingPath(mark) => Some(mark),
            _ => None,
        }
    }

    /// Reports whether an ended task is known not to have reached its agent.
    pub(crate) fn was_never_delivered(&self) -> bool {
        // The leader can fail before it sends a task. The agent then does not know the task when it is
        // reconciled.
        let is_unknown = self.state == TaskState::Gone && self.reason == Some(Reason::Reconciliation);
        self.started_at.is_none() && (self.state == TaskState::Dropped || is_unknown)
    }
}

impl AttemptEnd {
    /// Returns the delay after this end that no policy of the job can shorten.
    pub(super) fn min_delay(self) -> Duration {
        if self.is_failed_launch { MIN_LAUNCH_DELAY } else { Duration::ZERO }
    }

    /// Reports whether the end counts against the restarts of a service.
    pub(crate) fn uses_restart(self) -> bool {
        self.is_failure() && !matches!(self.cause, EndCause::Task(TaskEnd::Killed | TaskEnd::UnexcusedFault))
    }
}

impl MemberEnd {
    pub(crate) fn is_success(&self) -> bool {
        self.end.effect() == EndEffect::Success
    }

    /// Reports whether the later end of another member decides in place of this one, which it may have caused.
    pub(crate) fn yields_to(&self, later: AttemptEnd) -> bool {
        // Each change of the deciding end is written to all members, so the same fault does not replace it.
        let is_same = later.cause == self.end.cause && later.is_failed_launch == self.end.is_failed_launch;
        (matches!(later.cause, EndCause::Cluster(_)) && !is_same)
            || (self.is_success() && later.is_failure())
            || self.follows_limit(later.cause)
    }

    /// Reports whether this member has failed because a limit has ended another one.
    fn follows_limit(&self, other: EndCause) -> bool {
        self.end.cause == EndCause::Task(TaskEnd::Failed)
            && matches!(other, EndCause::Task(TaskEnd::TimeLimit | TaskEnd::MemoryLimit))
    }

    /// Describes the end of a task whose element had been started `restarts` times before.
    pub(crate) fn new(task: &Attempt, end: AttemptEnd, verdict: &DecidingEnd, restarts: u32) -> Self {
        let state = match end.effect() {
            EndEffect::Success => RowState::Completed,
            EndEffect::Failure(state) => state,
            // A stopped task can still reach a limit during its grace period.
            _ if verdict.reason == Some(Reason::MaxCompletionTimeReached) => RowState::Timeout,
            _ if verdict.reason == Some(Reason::ContainerLimitationMemory) => RowState::OutOfMemory,
            EndEffect::Preemption => RowState::Preempted,
            EndEffect::Cancellation | EndEffect::Requeue if has_exited(verdict.state) => RowState::Cancelled,
            EndEffect::Cancellation | EndEffect::Requeue | EndEffect::Loss | EndEffect::Excused => {
                RowState::NodeFailure
            }
        };
        let mut result = ElementResult { state, restarts, ..ElementResult::default() };
        if state != RowState::Completed {
            result.exit_status = verdict.failure_status();
            result.message.clone_from(&verdict.message);
        }
        Self {
            position: task.position,
            end,
            exit_status: verdict.exit_status,
            may_have_run: !task.has_never_run(),
            result,
        }
    }
}
