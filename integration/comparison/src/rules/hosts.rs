//! The promises about the time that the cluster needs to react to a silent host, and about shared faults.

use std::time::Duration;

use super::{Breach, JobRun, TrialFacts, require};
use crate::observation::{DeedKind, InjectedFault, StaleTask};
use crate::{JobFeature, Mishap};

/// Time after which a service without a volume runs again. It is usually 30 seconds.
const REPLACEMENT_TIME: Duration = Duration::from_secs(45);
/// Time after which no instance on a silent host is shown as ready.
const DETECTION_TIME: Duration = Duration::from_secs(30);
/// Time after which a batch task is given up: Mesos's 75 seconds, one interval between pings, and an election.
const BATCH_TIMEOUT: Duration = Duration::from_secs(105);
/// Time within which the doctor names a silent host or an outage.
const DIAGNOSIS_TIME: Duration = Duration::from_secs(45);
/// The same for a launch that hangs, which includes its deadline.
const HANG_DIAGNOSIS_TIME: Duration = Duration::from_secs(75);
/// Number of failed launches of sound jobs that prove an agent broken. Source: `docs/operations/agents.md`.
const PROVING_FAILURES: usize = 3;
/// Time within which the doctor names an agent after that proof.
const QUARANTINE_TIME: Duration = Duration::from_secs(15);

impl TrialFacts<'_> {
    /// Reports whether no other fault takes a host or the leader between the start of a fault and some time.
    fn is_alone(&self, fault: &InjectedFault, until: Duration) -> bool {
        let present = self.trial.faults.iter().filter(|other| other.affects(fault.span.from, until));
        present.filter(|other| other.mishap != Mishap::Preemption).count() == 1
    }

    /// Returns the time by which the doctor must name the broken agent of the first fault, if launches have proven that fault.
    fn quarantine_due(&self, fault: &InjectedFault) -> Option<Duration> {
        let mut proofs: Vec<Duration> = self.trial.proven_failures.values().copied().collect();
        proofs.sort_unstable();
        let due = *proofs.get(PROVING_FAILURES - 1)? + QUARANTINE_TIME;
        // A successful launch discards the evidence against its agent.
        let mut own = self.trial.runs.iter().filter(|run| Some(run.host) == fault.host);
        let has_worked = own.any(|run| fault.span.from < run.started_at && run.started_at <= due);
        (!has_worked).then_some(due)
    }

    /// Reports whether the keys of the secrets were lost at a time from a status, in seconds since the Unix epoch.
    fn lacks_keys(&self, unix_seconds: f64) -> bool {
        let at = Duration::from_secs_f64(unix_seconds).saturating_sub(self.trial.origin);
        self.trial.faults.iter().any(|fault| fault.mishap == Mishap::LostKeys && fault.affects(at, at))
    }

    /// Returns the tasks that are still shown as running some time after their host went silent.
    fn stale_after(&self, time: Duration) -> impl Iterator<Item = &StaleTask> {
        let late = self.trial.stale_tasks.iter().filter(move |task| task.fault.span.from + time < task.at);
        late.filter(|task| self.is_alone(&task.fault, task.at))
    }
}

pub(super) fn replacement(facts: &TrialFacts<'_>) -> Result<(), Breach> {
    let has_room = !facts.workload.jobs().any(|job| job.has(JobFeature::Exclusive));
    for fault in facts.trial.faults.iter().filter(|fault| fault.mishap.silences_host() && has_room) {
        let from = fault.span.from;
        let due = from + REPLACEMENT_TIME;
        if fault.span.until < due || !facts.is_alone(fault, due) {
            continue;
        }
        let is_hit = |own: &JobRun<'_>| {
            Some(own.run.host) == fault.host && own.run.started_at <= from && from <= own.run.ended_at()
        };
        for JobRun { job, run } in facts.instances().filter(is_hit) {
            let is_changing = [DeedKind::Replacement, DeedKind::Crash]
                .iter()
                .any(|kind| facts.trial.has_deed(job.name(), *kind, from, due));
            if is_changing || job.is_single() || job.has(JobFeature::EveryAgent) {
                continue;
            }
            let elsewhere =
                facts.instances_of(job).filter(|other| other.host != run.host && other.runs_at(due));
            require(elsewhere.count() >= job.size as usize, job, || {
                format!("{run} has no replacement {REPLACEMENT_TIME:?} after {:?}", fault.mishap)
            })?;
        }
    }
    Ok(())
}

pub(super) fn readiness(facts: &TrialFacts<'_>) -> Result<(), Breach> {
    for StaleTask { job, at, fault, is_ready } in facts.stale_after(DETECTION_TIME) {
        require(!job.is_service || !is_ready, job, || {
            format!(
                "{} is shown as ready {} s after {:?}",
                job.name(),
                (*at - fault.span.from).as_secs(),
                fault.mishap
            )
        })?;
    }
    Ok(())
}

pub(super) fn batch_timeout(facts: &TrialFacts<'_>) -> Result<(), Breach> {
    for StaleTask { job, at, fault, .. } in facts.stale_after(BATCH_TIMEOUT) {
        require(job.is_service, job, || {
            format!(
                "{} is not given up {} s after {:?}",
                job.name(),
                (*at - fault.span.from).as_secs(),
                fault.mishap
            )
        })?;
    }
    Ok(())
}

pub(super) fn outages(facts: &TrialFacts<'_>) -> Result<(), Breach> {
    let mishaps = || facts.trial.faults.iter().map(|fault| fault.mishap);
    // A job that has never run cannot be told from a mistyped one if its only host is broken.
    let broken = facts.trial.faults.iter().filter(|fault| fault.mishap == Mishap::BrokenAgent);
    let broken: Vec<String> = broken.filter_map(|fault| Some(fault.host?.to_string())).collect();
    let spares_tasks = mishaps().all(|mishap| mishap.is_outage() || mishap == Mishap::HangingHost);
    for seen in &facts.trial.seen {
        for task in seen.details.tasks.iter().filter(|task| !broken.contains(&task.host)) {
            let cause = task.cause.as_deref().unwrap_or_default();
            // The values of secrets are lost with the keys, until a person sets them again. That is no outage.
            let needs_secret = seen.job.has(JobFeature::Secret) || seen.job.has(JobFeature::Template);
            if cause == "launch_error" && needs_secret && task.ended_at.is_some_and(|at| facts.lacks_keys(at))
            {
                continue;
            }
            let is_harmed = ["launch_error", "unexcused_fault"].contains(&cause)
                || (spares_tasks && cause == "agent_lost");
            require(!is_harmed, &seen.job, || {
                format!("{} has ended with {cause}: {}", task.id, task.message)
            })?;
        }
    }
    Ok(())
}

pub(super) fn diagnosis(facts: &TrialFacts<'_>) -> Result<(), Breach> {
    for (number, fault) in facts.trial.faults.iter().enumerate() {
        let mut launches =
            facts.trial.hindered_launches.iter().copied().filter(|at| fault.span.touches(*at, *at));
        let due = match fault.mishap {
            Mishap::DirectoryOutage => launches.next().map(|first| first + DIAGNOSIS_TIME),
            Mishap::HangingHost => launches.next().map(|first| first + HANG_DIAGNOSIS_TIME),
            Mishap::BrokenAgent if number == 0 => facts.quarantine_due(fault),
            // Without a leader, the doctor names the lost quorum instead.
            Mishap::NetworkOutage => {
                (!facts.has_masters_on_hosts).then_some(fault.span.from + DIAGNOSIS_TIME)
            }
            other => other.silences_host().then_some(fault.span.from + DIAGNOSIS_TIME),
        };
        let is_due = due.is_some_and(|due| due < fault.span.until && facts.is_alone(fault, due));
        if is_due && facts.trial.diagnosed.get(&number).is_none_or(|at| Some(*at) > due) {
            return Err(Breach {
                job: String::new(),
                text: format!("the doctor does not name {:?}", fault.mishap),
            });
        }
    }
    Ok(())
}
