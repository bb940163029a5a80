//! The promises for batch jobs and scheduled jobs.

use std::collections::BTreeSet;
use std::slice::from_ref;
use std::time::Duration;

use api::jobs::JobState;
use api::jobs::exit_status::NOT_STARTED;

use super::{Breach, DELIVERY_TIME, JobRun, TrialFacts, is_same_element, require};
use crate::observation::{DeedKind, InjectedFault, SeenJob};
use crate::workload::{DrawnJob, SCHEDULED_RUNS};
use crate::{Ending, HostNumber, JobFeature, Mishap, ProgramRun, ResultFile};

impl<'t> TrialFacts<'t> {
    /// Returns the runs of batch jobs, of scheduled jobs and of migrations.
    fn batch_runs(&self) -> impl Iterator<Item = JobRun<'t>> {
        self.runs().filter(|own| !own.is_instance())
    }

    fn ended_jobs(&self) -> impl Iterator<Item = &'t SeenJob> {
        self.trial.seen.iter().filter(|seen| !seen.job.is_service && !seen.job.has(JobFeature::Schedule))
    }

    fn without_faults(&self, job: &DrawnJob) -> Option<&'t SeenJob> {
        self.reference.seen.iter().find(|seen| seen.job.program == job.program)
    }

    /// Returns the earlier runs of the same work, the oldest first.
    fn earlier_runs(&self, run: &ProgramRun) -> impl Iterator<Item = &'t ProgramRun> {
        let earlier = self.trial.runs.iter().take_while(move |other| other.started_at < run.started_at);
        earlier.filter(move |other| is_same_element(run, other) && other.rank == run.rank)
    }

    /// Reports whether a run has done the work of an element by some time.
    fn is_done(&self, job: &DrawnJob, element: u32, at: Duration) -> bool {
        let ending = if job.has(JobFeature::TimeLimit) { Ending::Stopped } else { Ending::Completed };
        self.runs_of(job).any(|run| run.element == element && run.has_ended(ending) && run.ended_at() <= at)
    }

    /// Reports whether faults had taken all other hosts when a run was placed.
    fn had_no_other_host(&self, run: &ProgramRun) -> bool {
        let is_taken = |host: &HostNumber| {
            self.trial.faults.iter().any(|fault| {
                (fault.host == Some(*host) || fault.mishap == Mishap::NetworkOutage)
                    && fault.affects(run.started_at, run.started_at)
            })
        };
        HostNumber::ALL.iter().filter(|host| **host != run.host).all(is_taken)
    }

    /// Reports whether a job could not be launched while faults had left it no way around a broken agent.
    fn has_failed_everywhere(&self, job: &DrawnJob) -> bool {
        let needed = 1 + usize::from(job.has_ranks());
        let leaves_too_few = |broken: &InjectedFault| {
            let present = self.trial.faults.iter().filter(|fault| {
                fault.mishap != Mishap::Preemption && fault.affects(broken.span.from, broken.span.until)
            });
            let taken: BTreeSet<_> = present.filter_map(|fault| fault.host).collect();
            // A borrowed volume leaves its job only one host.
            job.lender.is_some() || taken.len() + needed > HostNumber::ALL.len()
        };
        let own = self.trial.seen.iter().filter(|seen| seen.job.program == job.program);
        let mut summaries = own.flat_map(|seen| seen.details.runs.iter().chain([&seen.details.summary]));
        summaries.any(|summary| summary.exit_status == NOT_STARTED)
            && self
                .trial
                .faults
                .iter()
                .filter(|fault| fault.mishap == Mishap::BrokenAgent)
                .any(leaves_too_few)
    }

    /// Reports whether a task was preempted or lost with its agent during its launch. The scheduler cannot know whether
    /// the command of such a task has started.
    fn has_lost_launch(&self, job: &DrawnJob) -> bool {
        let own = self.ended_jobs().filter(|seen| seen.job.program == job.program);
        let tasks: Vec<_> = own.flat_map(|seen| &seen.details.tasks).collect();
        let has_stopped_rank =
            tasks.iter().any(|task| task.cause.as_deref() == Some("other_rank") && !task.superseded);
        tasks.iter().filter(|task| task.started_at.is_none()).any(|task| {
            let is_there =
                |fault: &&InjectedFault| fault.host.is_none_or(|host| host.to_string() == task.host);
            self.trial.faults.iter().filter(is_there).any(|fault| match task.cause.as_deref() {
                Some("agent_lost") => fault.mishap.silences_host(),
                Some("agent_restart") => fault.mishap.cuts_power(),
                Some("drain") => fault.mishap == Mishap::Drain,
                Some("preemption") => fault.mishap == Mishap::Preemption,
                Some("launch_fault") => {
                    matches!(
                        fault.mishap,
                        Mishap::BrokenAgent | Mishap::HangingHost | Mishap::DirectoryOutage
                    ) && has_stopped_rank
                }
                _ => false,
            })
        })
    }

    /// Reports whether the manual allows a job to fail because of the faults.
    fn may_fail(&self, job: &DrawnJob) -> bool {
        let is_lost =
            self.runs_of(job).any(|run| self.is_disturbed(JobRun { job, run })) || self.has_lost_launch(job);
        (job.has(JobFeature::NoRequeue) && is_lost)
            || self.has_failed_everywhere(job)
            || self.runs_of(job).any(|run| run.has_ended(Ending::UnfitHost) && self.had_no_other_host(run))
            || job.after.iter().any(|one| self.may_fail(&one.job))
    }
}

pub(super) fn outcome(facts: &TrialFacts<'_>) -> Result<(), Breach> {
    for SeenJob { job, details, .. } in facts.ended_jobs() {
        let seen = &details.summary;
        if seen.state != JobState::Succeeded && facts.may_fail(job) {
            continue;
        }
        let status = job.exit_status();
        let state = if status == 0 { JobState::Succeeded } else { JobState::Failed };
        require(seen.state == state && seen.exit_status == status, job, || {
            format!(
                "{} has {} with status {} ({}), but its program exits with {status}",
                seen.name, seen.state, seen.exit_status, seen.message
            )
        })?;
        // The index of a lone gang is the rank that happened to fail first.
        if let Some(reference) = facts.without_faults(job).filter(|_| job.size > 1 && status != 0) {
            let expected = &reference.details.summary.failed_indices;
            require(seen.failed_indices == *expected, job, || {
                format!(
                    "the elements {} of {} have failed instead of {expected}",
                    seen.failed_indices, seen.name
                )
            })?;
        }
    }
    Ok(())
}

pub(super) fn work_done(facts: &TrialFacts<'_>) -> Result<(), Breach> {
    for SeenJob { job, at, .. } in
        facts.ended_jobs().filter(|seen| seen.details.summary.state == JobState::Succeeded)
    {
        for element in 0..job.size {
            require(facts.is_done(job, element, *at), job, || {
                format!("{} has succeeded, but its element {element} has never finished its work", job.name())
            })?;
        }
    }
    Ok(())
}

pub(super) fn all_ranks(facts: &TrialFacts<'_>) -> Result<(), Breach> {
    let gangs =
        facts.trial.seen.iter().filter(|seen| seen.job.has(JobFeature::Gang) && !seen.job.ends_with_rank_0);
    for SeenJob { job, at, details, results } in gangs {
        let summaries =
            if job.has(JobFeature::Schedule) { &details.runs[..] } else { from_ref(&details.summary) };
        for summary in summaries.iter().filter(|summary| summary.state == JobState::Succeeded) {
            for (element, rank) in (0..job.size).flat_map(|element| [(element, 0), (element, 1)]) {
                let has_completed = facts.runs_of(job).any(|run| {
                    run.run_name == summary.name.as_str()
                        && (run.element, run.rank) == (element, rank)
                        && run.has_ended(Ending::Completed)
                        && run.ended_at() <= *at
                });
                let file = results.iter().find(|file| (file.element, file.rank) == (element, rank));
                let has_file = file.map_or(!job.has(JobFeature::Results), |file| file.is_complete);
                require(has_completed && has_file, job, || {
                    format!(
                        "{} has succeeded without the output of rank {rank} of its element {element}",
                        summary.name
                    )
                })?;
            }
        }
    }
    Ok(())
}

pub(super) fn results(facts: &TrialFacts<'_>) -> Result<(), Breach> {
    let succeeded = facts.ended_jobs().filter(|seen| seen.details.summary.state == JobState::Succeeded);
    for SeenJob { job, results, .. } in succeeded {
        // `all_ranks` checks the other rank, which the end of rank 0 can stop.
        let files: Vec<&ResultFile> = results.iter().filter(|file| file.rank == 0).collect();
        for element in 0..job.size {
            let file = files.iter().find(|file| file.element == element);
            // Users can copy files from any job, but only those in `results` are promised to be there.
            require(file.map_or(!job.has(JobFeature::Results), |file| file.is_complete), job, || {
                format!("{} has succeeded, but the result of its element {element} is {file:?}", job.name())
            })?;
        }
    }
    Ok(())
}

pub(super) fn order(facts: &TrialFacts<'_>) -> Result<(), Breach> {
    for JobRun { job, run } in facts.batch_runs() {
        for prerequisite in &job.after {
            let first = &prerequisite.job;
            // After a recovery, the user omits a job that is gone. If it had the wrong result, `outcome` reports that.
            let is_wrong = facts.ended_jobs().any(|seen| {
                seen.job.program == first.program && seen.details.summary.exit_status != first.exit_status()
            });
            let is_gone = first.has(JobFeature::Removal) || first.has(JobFeature::NameReuse);
            if is_wrong && is_gone && facts.has_recovery(Duration::ZERO, run.started_at) {
                continue;
            }
            // The follower of a job that is meant to fail also starts if that job could not be launched.
            let has_ended = facts.runs_of(first).all(|own| own.ended_at() <= run.started_at);
            if first.exit_status() != 0 && has_ended && facts.has_failed_everywhere(first) {
                continue;
            }
            // A singleton waits for any end, which includes a failure that `outcome` allows.
            if job.has(JobFeature::Singleton) && has_ended && facts.may_fail(first) {
                continue;
            }
            let mut awaited =
                (0..first.size).filter(|element| !prerequisite.is_by_element || *element == run.element);
            require(awaited.all(|element| facts.is_done(first, element, run.started_at)), job, || {
                format!("{run} starts before {} has done its work", first.name())
            })?;
        }
    }
    Ok(())
}

pub(super) fn reruns(facts: &TrialFacts<'_>) -> Result<(), Breach> {
    for JobRun { job, run } in facts.batch_runs() {
        let Some(previous) = facts.earlier_runs(run).last() else { continue };
        let is_requested =
            facts.trial.has_deed(job.name(), DeedKind::FreshStart, previous.started_at, run.started_at);
        // New masters number the versions of a service from 1 again, and with them its migrations.
        let is_other_migration = job.is_service && facts.has_recovery(previous.started_at, run.started_at);
        let is_released = facts.peer_of(previous).is_none()
            && facts.trial.hold.is_some_and(|hold| previous.started_at < hold.until)
            && facts.trial.has_deed(job.name(), DeedKind::Release, previous.started_at, run.started_at);
        let is_lost = (!job.has(JobFeature::NoRequeue) || is_released)
            && facts.is_disturbed(JobRun { job, run: previous });
        require(
            is_lost || is_requested || is_other_migration || previous.has_ended(Ending::UnfitHost),
            job,
            || format!("{run} repeats {previous} without a reason"),
        )?;
    }
    Ok(())
}

pub(super) fn overlaps(facts: &TrialFacts<'_>) -> Result<(), Breach> {
    for JobRun { job, run } in facts.batch_runs() {
        let migrations = facts.trial.runs.iter().filter(|other| {
            job.is_service
                && other.program.job == job.name()
                && other.program.part == run.program.part
                && other.started_at < run.started_at
        });
        for earlier in facts.earlier_runs(run).chain(migrations).filter(|earlier| earlier.overlaps(run)) {
            let has_paused = earlier.paused_at.is_some_and(|at| at <= run.started_at);
            require(has_paused, job, || format!("{run} starts while {earlier} runs"))?;
        }
    }
    Ok(())
}

pub(super) fn retries(facts: &TrialFacts<'_>) -> Result<(), Breach> {
    for JobRun { job, run } in facts.batch_runs() {
        let failures = facts.earlier_runs(run).filter(|earlier| earlier.has_ended(Ending::UnfitHost)).count();
        require(run.retries_used as usize <= failures, job, || {
            format!("{run} has used {} retries after {failures} failures of its own", run.retries_used)
        })?;
    }
    Ok(())
}

pub(super) fn retry_host(facts: &TrialFacts<'_>) -> Result<(), Breach> {
    for JobRun { job, run } in facts.batch_runs().filter(|own| own.run.has_ended(Ending::UnfitHost)) {
        let Some(failed) = facts.earlier_runs(run).filter(|earlier| earlier.host == run.host).last() else {
            continue;
        };
        let is_unknown = run.retries_used == 0 || facts.has_recovery(failed.started_at, run.started_at);
        let is_new_agent = facts.trial.faults.iter().any(|fault| {
            fault.mishap == Mishap::GoneHost
                && fault.host == Some(run.host)
                && (failed.started_at..run.started_at).contains(&fault.span.from)
        });
        require(is_unknown || is_new_agent || facts.had_no_other_host(run), job, || {
            format!("{run} returns to the host on which it has failed")
        })?;
    }
    Ok(())
}

/// Reports whether two hosts with masters were silent at the same time.
fn has_lost_majority(facts: &TrialFacts<'_>) -> bool {
    let silent = || facts.trial.faults.iter().filter(|fault| fault.mishap.silences_host());
    let has_outage = facts.trial.faults.iter().any(|fault| fault.mishap == Mishap::NetworkOutage);
    let has_overlap = silent().any(|one| {
        silent().any(|other| one.host != other.host && one.span.touches(other.span.from, other.span.until))
    });
    facts.has_masters_on_hosts && (has_outage || has_overlap)
}

/// Checks that each scheduled time has one run, and each run one time.
fn scheduled_times(facts: &TrialFacts<'_>, job: &DrawnJob) -> Result<(), Breach> {
    for (number, run) in facts.runs_of(job).enumerate() {
        for earlier in facts.runs_of(job).take(number) {
            let is_same_time = earlier.scheduled_at == run.scheduled_at;
            let holds = if earlier.run_name == run.run_name {
                // Masters that have lost their state begin the intervals anew.
                is_same_time || facts.has_recovery(earlier.started_at, run.started_at)
            } else {
                !is_same_time
            };
            require(holds, job, || {
                format!("{earlier} is for {:?}, and {run} for {:?}", earlier.scheduled_at, run.scheduled_at)
            })?;
        }
    }
    Ok(())
}

/// Checks that each run of a child starts after another run of its parent has done its work.
fn follows_parent(facts: &TrialFacts<'_>, job: &DrawnJob, parent: &DrawnJob) -> Result<(), Breach> {
    let mut started = BTreeSet::new();
    for run in facts.runs_of(job) {
        started.insert(run.run_name.as_str());
        let completed = facts.runs_of(parent).filter(|own| own.has_ended(Ending::Completed));
        let earlier = completed.filter(|own| own.ended_at() <= run.started_at);
        let finished: BTreeSet<&str> = earlier.map(|own| own.run_name.as_str()).collect();
        require(started.len() <= finished.len(), job, || {
            format!("{run} starts although only the runs {finished:?} of its parent have done their work")
        })?;
    }
    Ok(())
}

/// Checks that a child has a run for each run of its parent that has succeeded since the child was submitted.
fn misses_no_parent(facts: &TrialFacts<'_>, child: &SeenJob, parent: &DrawnJob) -> Result<(), Breach> {
    let mut earlier = facts.trial.seen.iter().filter(|seen| seen.at <= child.at);
    let Some(seen) = earlier.rfind(|seen| seen.job.program == parent.program) else { return Ok(()) };
    let since = child.details.summary.submitted_at + DELIVERY_TIME.as_secs_f64();
    let succeeded = seen.details.runs.iter().filter(|run| run.state == JobState::Succeeded);
    let due = succeeded.filter(|run| run.ended_at > Some(since)).count();
    let runs = child.details.runs.len();
    require(due <= runs, &child.job, || {
        format!("{} has had {runs} runs after {due} successes of its parent", child.job.name())
    })
}

pub(super) fn schedule(facts: &TrialFacts<'_>) -> Result<(), Breach> {
    for job in
        facts.workload.jobs().filter(|job| job.has(JobFeature::Schedule) && facts.trial.unfinished.is_empty())
    {
        match &job.parent {
            Some(parent) => follows_parent(facts, job, parent)?,
            None => scheduled_times(facts, job)?,
        }
        let Some(seen) = facts.trial.seen.iter().rfind(|seen| seen.job.program == job.program) else {
            continue;
        };
        for run in seen.details.runs.iter().filter(|_| !facts.has_failed_everywhere(job)) {
            require(run.state == JobState::Succeeded, job, || {
                format!("{} has {}: {}", run.name, run.state, run.message)
            })?;
            let own = facts
                .runs_of(job)
                .filter(|own| own.run_name == run.name.as_str() && own.has_ended(Ending::Completed));
            let done: BTreeSet<u32> = own.map(|own| own.element).collect();
            require(done.len() == job.size as usize, job, || {
                format!("{} has succeeded, but only its elements {done:?} have finished their work", run.name)
            })?;
        }
        if let Some(parent) = &job.parent {
            misses_no_parent(facts, seen, parent)?;
            continue;
        }
        let mut names: BTreeSet<&str> = facts.runs_of(job).map(|run| run.run_name.as_str()).collect();
        // Such runs have passed the check above only if no agent could launch them.
        let unstarted = seen.details.runs.iter().filter(|run| run.exit_status == NOT_STARTED);
        names.extend(unstarted.map(|run| run.name.as_str()));
        let may_skip = facts.has_recovery(Duration::ZERO, seen.at) || has_lost_majority(facts);
        let fewest = if may_skip { 1 } else { SCHEDULED_RUNS };
        require((fewest..=SCHEDULED_RUNS).contains(&(names.len() as u32)), job, || {
            format!("a schedule with {SCHEDULED_RUNS} times has had the runs {names:?}")
        })?;
    }
    Ok(())
}

pub(super) fn exclusive(facts: &TrialFacts<'_>) -> Result<(), Breach> {
    for JobRun { job, run } in facts.batch_runs().filter(|own| own.job.has(JobFeature::Exclusive)) {
        for other in facts.runs().filter(|other| other.run.host == run.host && other.run.task != run.task) {
            require(!other.run.overlaps(run) || other.job.has(JobFeature::EveryAgent), job, || {
                format!("{run} shares its agent with {}", other.run)
            })?;
        }
    }
    Ok(())
}

pub(super) fn hold(facts: &TrialFacts<'_>) -> Result<(), Breach> {
    // An older copy causes no hold if nothing has changed since.
    let is_certain =
        facts.trial.faults.iter().any(|fault| matches!(fault.mishap, Mishap::Restore | Mishap::LostMasters));
    let Some(hold) = facts.trial.hold.filter(|_| is_certain) else { return Ok(()) };
    for JobRun { job, run } in facts.runs().filter(|own| !own.job.is_service) {
        let is_held = (hold.from + DELIVERY_TIME..hold.until).contains(&run.started_at);
        let is_delayed =
            facts.trial.faults.iter().any(|fault| {
                fault.host == Some(run.host) && fault.affects(hold.from, hold.from + DELIVERY_TIME)
            });
        require(!is_held || is_delayed, job, || format!("{run} starts before the recovery is confirmed"))?;
    }
    Ok(())
}
