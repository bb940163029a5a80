//! One rule for each promise in `docs/explanations/failures.md`. The rules apply to the trial without faults too, where nothing is excused.

mod batch;
mod hosts;
mod services;

use std::fmt;
use std::time::Duration;

use crate::generator::URGENT;
use crate::observation::{AFTERMATH, InjectedFault};
use crate::workload::{DrawnJob, DrawnWorkload};
use crate::{Ending, JobFeature, Mishap, Observation, ProgramPart, ProgramRun, Scenario};

/// Time within which a healthy cluster delivers a launch or a status update, even if a disk stalls.
const DELIVERY_TIME: Duration = Duration::from_secs(10);
/// Time between SIGTERM and SIGKILL for batch tasks. Source: the default of `kill_grace`.
const KILL_GRACE: Duration = Duration::from_secs(30);

/// The check of one promise.
pub(crate) struct PromiseRule {
    /// The name in the table of promises.
    pub(crate) name: &'static str,
    check: fn(&TrialFacts<'_>) -> Result<(), Breach>,
}

pub(crate) const RULES: &[PromiseRule] = &[
    PromiseRule { name: "progress", check: progress },
    PromiseRule { name: "outcome", check: batch::outcome },
    PromiseRule { name: "work-done", check: batch::work_done },
    PromiseRule { name: "all-ranks", check: batch::all_ranks },
    PromiseRule { name: "results", check: batch::results },
    PromiseRule { name: "order", check: batch::order },
    PromiseRule { name: "reruns", check: batch::reruns },
    PromiseRule { name: "overlaps", check: batch::overlaps },
    PromiseRule { name: "retries", check: batch::retries },
    PromiseRule { name: "retry-host", check: batch::retry_host },
    PromiseRule { name: "schedule", check: batch::schedule },
    PromiseRule { name: "exclusive", check: batch::exclusive },
    PromiseRule { name: "hold", check: batch::hold },
    PromiseRule { name: "single", check: services::single },
    PromiseRule { name: "volumes", check: services::volumes },
    PromiseRule { name: "migration", check: services::migration },
    PromiseRule { name: "settings", check: services::settings },
    PromiseRule { name: "restarts", check: services::restarts },
    PromiseRule { name: "replacement", check: hosts::replacement },
    PromiseRule { name: "readiness", check: hosts::readiness },
    PromiseRule { name: "batch-timeout", check: hosts::batch_timeout },
    PromiseRule { name: "outages", check: hosts::outages },
    PromiseRule { name: "diagnosis", check: hosts::diagnosis },
    PromiseRule { name: "task-ids", check: task_ids },
];

/// The first violation of a promise in a trial.
#[derive(Clone, Debug)]
pub struct Anomaly {
    /// The name of the rule in `docs/explanations/failures.md`.
    pub rule: &'static str,
    /// The name of the job; empty if the anomaly concerns the cluster.
    pub job: String,
    /// A description for people.
    pub text: String,
}

impl fmt::Display for Anomaly {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.rule, self.text)
    }
}

struct Breach {
    job: String,
    text: String,
}

fn require(holds: bool, job: &DrawnJob, text: impl FnOnce() -> String) -> Result<(), Breach> {
    if holds { Ok(()) } else { Err(Breach { job: job.name().to_owned(), text: text() }) }
}

/// Checks a trial against its programs, and against the `reference` without faults. To check the reference, pass it twice.
pub fn compare(scenario: &Scenario, reference: &Observation, trial: &Observation) -> Vec<Anomaly> {
    let facts = TrialFacts {
        workload: &scenario.workload,
        has_masters_on_hosts: scenario.has_masters_on_hosts,
        reference,
        trial,
    };
    let check = |rule: &PromiseRule| {
        let Breach { job, text } = (rule.check)(&facts).err()?;
        Some(Anomaly { rule: rule.name, job, text })
    };
    RULES.iter().filter_map(check).collect()
}

struct TrialFacts<'t> {
    workload: &'t DrawnWorkload,
    has_masters_on_hosts: bool,
    reference: &'t Observation,
    trial: &'t Observation,
}

/// A run with its job.
#[derive(Clone, Copy)]
struct JobRun<'t> {
    job: &'t DrawnJob,
    run: &'t ProgramRun,
}

impl JobRun<'_> {
    fn is_instance(&self) -> bool {
        self.job.is_service && self.run.program.part == ProgramPart::Main
    }
}

impl<'t> TrialFacts<'t> {
    /// Returns the runs of the workload, without sidecars.
    fn runs(&self) -> impl Iterator<Item = JobRun<'t>> {
        let runs = self.trial.runs.iter().filter(|run| run.program.part != ProgramPart::Companion);
        runs.filter_map(|run| Some(JobRun { job: self.workload.job_of(run)?, run }))
    }

    /// Returns the runs of a job's own command.
    fn runs_of(&self, job: &DrawnJob) -> impl Iterator<Item = &'t ProgramRun> {
        self.trial.runs.iter().filter(move |run| run.program == job.program)
    }

    /// Returns the instances of all releases of a service.
    fn instances_of(&self, job: &DrawnJob) -> impl Iterator<Item = &'t ProgramRun> {
        self.trial
            .runs
            .iter()
            .filter(move |run| run.program.job == job.name() && run.program.part == ProgramPart::Main)
    }

    fn has_recovery(&self, from: Duration, until: Duration) -> bool {
        self.trial.faults.iter().any(|fault| fault.mishap.needs_recovery() && fault.affects(from, until))
    }

    /// Returns the time from which the scheduler must know the end of a run.
    fn reported_at(&self, run: &ProgramRun) -> Duration {
        let mut at = run.ended_at().saturating_add(DELIVERY_TIME);
        for fault in &self.trial.faults {
            let delays_reports =
                fault.host.is_none_or(|host| host == run.host) || fault.mishap.silences_host();
            if delays_reports && fault.affects(run.ended_at(), at) {
                at = at.max(fault.span.until.saturating_add(AFTERMATH));
            }
        }
        at
    }

    /// Reports whether a fault may have ended a run, or may have hidden its end.
    fn is_disturbed(&self, own: JobRun<'_>) -> bool {
        let JobRun { job, run } = own;
        let disturbs = |fault: &InjectedFault| {
            // The end of rank 0 counts only after the other rank has ended.
            let ends_later = job.has(JobFeature::Steps) || !job.program.rank_1_delay.is_zero();
            let node = self.peer_of(run).filter(|peer| ends_later && fault.host == Some(peer.host));
            let decided_at = self.reported_at(run).max(self.reported_at(node.unwrap_or(run)));
            let is_present = fault.affects(run.started_at, decided_at);
            match fault.mishap {
                Mishap::Reboot
                | Mishap::LongPartition
                | Mishap::Drain
                | Mishap::DeadHost
                | Mishap::DeadLeaderHost
                | Mishap::GoneHost => is_present,
                Mishap::ShortPartition if own.is_instance() => is_present,
                // The launch of the other rank can fail or be lost.
                Mishap::ShortPartition
                | Mishap::AgentRestart
                | Mishap::BrokenAgent
                | Mishap::DirectoryOutage
                | Mishap::NetworkOutage
                | Mishap::HangingHost
                | Mishap::NewLeader
                | Mishap::LostKeys
                | Mishap::Restore
                | Mishap::OlderCopy
                | Mishap::LostMasters => is_present && job.has_ranks() && self.peer_of(run).is_none(),
                Mishap::Preemption => {
                    let mut urgent =
                        self.trial.runs.iter().filter(|other| other.program.job.starts_with(URGENT));
                    let last = urgent.rfind(|other| Some(other.host) == fault.host);
                    !own.is_instance()
                        && fault.span.from <= self.reported_at(run)
                        && last.is_none_or(|last| run.started_at <= last.started_at)
                }
            }
        };
        let is_involved = |host| {
            host == run.host || (job.has_ranks() && self.peer_of(run).is_none_or(|peer| peer.host == host))
        };
        self.trial.faults.iter().filter(|fault| fault.host.is_none_or(is_involved)).any(disturbs)
            || self.has_lost_stopping_peer(run)
    }

    /// Reports whether a loss of power has ended the other rank within its grace. A run counts only after all ranks
    /// have ended.
    fn has_lost_stopping_peer(&self, run: &ProgramRun) -> bool {
        let Some(peer) = self.peer_of(run).filter(|peer| peer.has_ended(Ending::Vanished)) else {
            return false;
        };
        let lost_at = peer.ended_at();
        let is_cause = |fault: &InjectedFault| {
            fault.mishap.cuts_power() && fault.host == Some(peer.host) && fault.span.touches(lost_at, lost_at)
        };
        lost_at <= self.reported_at(run).saturating_add(KILL_GRACE) && self.trial.faults.iter().any(is_cause)
    }

    /// Returns the other rank that has started together with a run.
    fn peer_of(&self, run: &ProgramRun) -> Option<&'t ProgramRun> {
        self.trial.runs.iter().find(|other| {
            is_same_element(run, other)
                && other.rank != run.rank
                && other.overlaps(run)
                && other.started_at.abs_diff(run.started_at) < DELIVERY_TIME
        })
    }
}

fn is_same_element(one: &ProgramRun, other: &ProgramRun) -> bool {
    one.program == other.program && one.run_name == other.run_name && one.element == other.element
}

fn progress(facts: &TrialFacts<'_>) -> Result<(), Breach> {
    if let Some(line) = facts.trial.unfinished.first() {
        return Err(Breach { job: line.job.clone(), text: line.text.clone() });
    }
    Ok(())
}

fn task_ids(facts: &TrialFacts<'_>) -> Result<(), Breach> {
    for (number, run) in facts.trial.runs.iter().enumerate() {
        // A task can have several companions.
        let is_same = |other: &&ProgramRun| {
            other.task == run.task
                && other.rank == run.rank
                && other.program.part == run.program.part
                && (run.program.part != ProgramPart::Companion || other.program == run.program)
        };
        if let Some(earlier) = facts.trial.runs[..number].iter().find(is_same) {
            let text = format!("the task {} starts as {earlier}, and again as {run}", run.task);
            return Err(Breach { job: run.program.job.clone(), text });
        }
    }
    Ok(())
}
