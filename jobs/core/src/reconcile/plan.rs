//! The decisions of the reconciler, as values.

use api::job_file::{JobId, JobSpec};
use libactor::Time;
use protocol::Ranges;

use crate::placement::RosterChange;
use crate::store::{ElementResult, ImageDigests, JobResult, Outcome, Rollout, StopCause, TaskKey, Wanted};
use crate::time::format_time;

/// The changes that bring a job closer to its description.
#[derive(Debug, Default)]
#[must_use]
pub(crate) struct Plan {
    /// The changes, in the order in which they must be applied.
    pub(crate) steps: Vec<PlanStep>,
    /// The attempts to start. The queue decides when and where they start.
    pub(crate) wanted: Option<Wanted>,
}

impl FromIterator<PlanStep> for Plan {
    fn from_iter<I: IntoIterator<Item = PlanStep>>(steps: I) -> Self {
        Self { steps: steps.into_iter().collect(), wanted: None }
    }
}

/// One change of a job.
#[derive(Debug, PartialEq)]
pub(crate) enum PlanStep {
    /// Stop an attempt.
    Stop(TaskKey, StopCause),
    /// Stop the first of these attempts whose resources would let a waiting one start, if there is one.
    MakeRoom { old: Vec<TaskKey>, moving: Vec<TaskKey> },
    /// Give the job its result.
    Conclude(Outcome),
    /// Cancel elements of an array whose counterparts in another array have failed.
    CancelElements(Ranges, ElementResult),
    /// Review the job again after a change of another job.
    Await(AwaitedChange),
    /// Review the jobs that await the start of this service.
    AnnounceStart,
    /// Let the current version start attempts, because its conditions are met.
    Release,
    /// Let the stable version start attempts again.
    Resume,
    /// Start the task before an update.
    StartPreparation(Box<JobSpec>),
    /// Give the current version the builds of images that this task has run.
    AdoptDigests(ImageDigests),
    /// Store the progress of an update.
    AdvanceRollout(Rollout),
    /// Make the current version the stable one.
    CompleteRollout,
    /// End an update, and roll it back if the service asks for that.
    FailRollout(RolloutFailure),
    /// Note that instances must leave draining agents.
    NoteMove,
    /// Replace posts of a service that runs on every agent.
    ChangeRoster(RosterChange),
    /// The job is no longer an active service on every agent.
    RemoveRoster,
    /// Record that the instance with this key in `JobRecord::retries` no longer keeps failing.
    EndFailures(u64),
    /// Remove the entry with this key from `JobRecord::retries`.
    ForgetFailures(u64),
    /// Store the next time of a schedule.
    SetNextRun(Option<Time>),
    /// Store the time of the run that waits for the active one.
    SetQueuedRun(Option<Time>),
    /// Start the run for this time of a schedule.
    StartRun(Time),
    /// Stop a run.
    StopRun(JobId),
    /// Publish this sentence about runs that do not take place.
    ReportMissedRuns(String),
}

impl PlanStep {
    pub(super) fn fail(reason: String) -> Self {
        Self::Conclude(Outcome { result: JobResult::Failed, reason })
    }

    pub(crate) fn skip_run(due: Time, reason: &str) -> Self {
        Self::ReportMissedRuns(format!("skipped the run of {}: {reason}", format_time(due)))
    }
}

/// A change of another job that can change a plan.
#[derive(Debug, PartialEq)]
pub(crate) enum AwaitedChange {
    /// The job ends, becomes ready, or is removed.
    Result(JobId),
    /// The same for a job whose volumes are borrowed.
    Lender(JobId),
    /// A task of the job starts or ends.
    Task(JobId),
}

/// The reason why an update fails.
#[derive(Debug, PartialEq)]
pub(crate) enum RolloutFailure {
    /// No further instance has become ready before the deadline.
    Stalled,
    /// An instance has used up its restarts, as this sentence describes.
    Exhausted(String),
    /// A task of an actor service has refused the stored state.
    Unsuitable,
    /// A `VOLUME` of the image cannot get a mount, as this sentence describes.
    Unmountable(String),
    /// The task before the update has not succeeded. The text ends a sentence about that task.
    Preparation(String),
    /// That task, which is this run, has not started before the deadline.
    LatePreparation(JobId),
}
