//! Everything that the users and the operator of a trial have done and seen.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use api::jobs::JobDetails;
use protocol::TaskId;

use crate::workload::DrawnJob;
use crate::{Encounter, HostNumber, Mishap, ProgramPart, ProgramRun, ResultFile};

/// A span of a trial's time.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TimeSpan {
    pub(crate) from: Duration,
    /// The maximum while the span lasts.
    pub(crate) until: Duration,
}

impl TimeSpan {
    pub(crate) fn open(from: Duration) -> Self {
        Self { from, until: Duration::MAX }
    }

    pub(crate) fn touches(self, from: Duration, until: Duration) -> bool {
        self.from <= until && from <= self.until
    }
}

/// Time after a repair within which all nodes have reconnected, and have delivered their updates.
pub(crate) const AFTERMATH: Duration = Duration::from_secs(20);

/// A fault that has begun.
#[derive(Clone, Copy, Debug)]
pub(crate) struct InjectedFault {
    pub(crate) mishap: Mishap,
    /// Absent for a fault of the masters.
    pub(crate) host: Option<HostNumber>,
    pub(crate) span: TimeSpan,
}

impl InjectedFault {
    /// Reports whether the fault or its aftermath falls between two times.
    pub(crate) fn affects(&self, from: Duration, until: Duration) -> bool {
        self.span.touches(from.saturating_sub(AFTERMATH), until)
    }
}

/// A fault, and the work that was running when it began.
#[derive(Clone, Copy, Debug)]
pub struct FaultImpact {
    /// The kind of the fault.
    pub mishap: Mishap,
    /// Whether a program ran in the cluster.
    pub meets_work: bool,
    /// Whether a program ran on the host of the fault. For a fault of the masters, every host counts.
    pub hits_work: bool,
}

/// The status of a job for which a user has waited.
#[derive(Clone, Debug)]
pub(crate) struct SeenJob {
    pub(crate) job: Rc<DrawnJob>,
    pub(crate) at: Duration,
    pub(crate) details: JobDetails,
    pub(crate) results: Vec<ResultFile>,
}

/// A task that the status shows as starting or running, although its host is silent.
#[derive(Clone, Debug)]
pub(crate) struct StaleTask {
    pub(crate) job: Rc<DrawnJob>,
    pub(crate) at: Duration,
    pub(crate) fault: InjectedFault,
    pub(crate) is_ready: bool,
}

/// An action of a user that permits further starts of a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DeedKind {
    /// A service gets a new release, or a new secret in a variable.
    Replacement,
    /// An instance is made to crash.
    Crash,
    /// The team gives up the volumes of a lost host.
    VolumesGivenUp,
    /// A batch job is submitted again after the confirmation of a recovery.
    FreshStart,
    /// A gang that a recovery has held, because it had only one rank, is released.
    Release,
}

/// An action, with the time until its user has seen the effect.
#[derive(Clone, Debug)]
pub(crate) struct Deed {
    pub(crate) job: String,
    pub(crate) kind: DeedKind,
    pub(crate) span: TimeSpan,
}

/// A line in the story of a trial.
#[derive(Clone, Debug)]
pub(crate) struct StoryLine {
    pub(crate) at: Duration,
    /// Empty if the line concerns all jobs.
    pub(crate) job: String,
    pub(crate) text: String,
}

/// The record of one trial.
#[derive(Clone, Debug, Default)]
pub struct Observation {
    /// The features that were in use where and when a fault began.
    pub encounters: BTreeSet<Encounter>,
    /// The Unix time from which all other times count.
    pub(crate) origin: Duration,
    pub(crate) runs: Vec<ProgramRun>,
    pub(crate) faults: Vec<InjectedFault>,
    /// The times at which the doctor has first named the faults, by their positions.
    pub(crate) diagnosed: BTreeMap<usize, Duration>,
    /// The times at which launches have met a stopped directory or a hanging host.
    pub(crate) hindered_launches: Vec<Duration>,
    /// The failed launches on a broken agent, each with the time at which a user saw that the job had started elsewhere.
    /// Only the first fault has them, because earlier faults would also have failed launches there.
    pub(crate) proven_failures: BTreeMap<TaskId, Duration>,
    pub(crate) seen: Vec<SeenJob>,
    pub(crate) stale_tasks: Vec<StaleTask>,
    pub(crate) deeds: Vec<Deed>,
    /// The time from the loss of the masters' state to the first attempt to confirm the recovery.
    pub(crate) hold: Option<TimeSpan>,
    /// The actions that were still waiting when the trial was given up.
    pub(crate) unfinished: Vec<StoryLine>,
    lines: Vec<StoryLine>,
}

impl Observation {
    /// Returns the faults that have begun.
    pub fn impacts(&self) -> impl Iterator<Item = FaultImpact> {
        self.faults.iter().map(|fault| {
            let running = || self.runs.iter().filter(|run| run.runs_at(fault.span.from));
            FaultImpact {
                mishap: fault.mishap,
                meets_work: running().next().is_some(),
                hits_work: running().any(|run| fault.host.is_none_or(|host| host == run.host)),
            }
        })
    }

    /// Adds a line to the story of a job. With an empty name, the line concerns all jobs.
    pub fn note(&mut self, at: Duration, job: &str, text: String) {
        self.lines.push(StoryLine { at, job: job.to_owned(), text });
    }

    pub(crate) fn add_deed(&mut self, at: Duration, job: &str, kind: DeedKind) {
        self.deeds.push(Deed { job: job.to_owned(), kind, span: TimeSpan::open(at) });
    }

    pub(crate) fn has_deed(&self, job: &str, kind: DeedKind, from: Duration, until: Duration) -> bool {
        self.deeds.iter().any(|deed| deed.job == job && deed.kind == kind && deed.span.touches(from, until))
    }

    /// Describes the faults, and the events of all jobs of one job's user. An empty name selects all users.
    pub fn story(&self, job: &str) -> String {
        let mut lines = self.lines.clone();
        for run in self.runs.iter().filter(|run| run.program.part != ProgramPart::Companion) {
            let mut add = |at, text| lines.push(StoryLine { at, job: run.program.job.clone(), text });
            let rows = run.rows_found.map(|rows| format!(", and finds {rows} rows")).unwrap_or_default();
            add(run.started_at, format!("  {run} starts{rows}"));
            for load in run.loads.iter().filter(|load| load.content.secret > 0) {
                add(load.at, format!("  {run} reads {:?}", load.content));
            }
            if let Some(end) = run.end {
                add(end.at, format!("  {run} ends: {:?}", end.how));
            }
        }
        let family = job.split('-').next().unwrap_or_default();
        lines.retain(|line| line.job.is_empty() || line.job.starts_with(family));
        lines.sort_by_key(|line| line.at);
        let texts = lines.iter().map(|line| format!("{:6.1} {}", line.at.as_secs_f64(), line.text));
        texts.collect::<Vec<_>>().join("\n")
    }
}
