//! The promises for services and their data.

use super::{Breach, JobRun, TrialFacts, require};
use crate::observation::DeedKind;
use crate::workload::DrawnJob;
use crate::{Ending, JobFeature, Mishap, ProgramPart, ProgramRun};

impl<'t> TrialFacts<'t> {
    pub(super) fn instances(&self) -> impl Iterator<Item = JobRun<'t>> {
        self.runs().filter(JobRun::is_instance)
    }

    /// Returns the earlier processes of the same instance, the oldest first.
    fn predecessors(&self, job: &DrawnJob, run: &ProgramRun) -> impl Iterator<Item = &'t ProgramRun> {
        self.instances_of(job)
            .filter(move |other| other.element == run.element && other.started_at < run.started_at)
    }
}

pub(super) fn single(facts: &TrialFacts<'_>) -> Result<(), Breach> {
    for JobRun { job, run } in facts.instances().filter(|own| own.job.is_single()) {
        for earlier in facts.predecessors(job, run) {
            require(!earlier.overlaps(run), job, || format!("{run} starts while {earlier} runs"))?;
        }
    }
    Ok(())
}

pub(super) fn volumes(facts: &TrialFacts<'_>) -> Result<(), Breach> {
    let has_volume =
        |own: &JobRun<'_>| own.job.has(JobFeature::Volume) || own.job.has(JobFeature::NamedVolume);
    for JobRun { job, run } in facts.instances().filter(has_volume) {
        let is_given_up = |previous: &ProgramRun| {
            let mut losses = facts.trial.faults.iter().filter(|fault| fault.mishap == Mishap::GoneHost);
            losses.any(|fault| fault.host == Some(previous.host) && previous.started_at <= fault.span.from)
                && facts.trial.has_deed(
                    job.name(),
                    DeedKind::VolumesGivenUp,
                    previous.started_at,
                    run.started_at,
                )
        };
        let previous = facts.predecessors(job, run).last().filter(|previous| !is_given_up(previous));
        let written = previous.and_then(|previous| previous.rows_found).map_or(0, |rows| rows + 1);
        require(run.rows_found == Some(written), job, || {
            format!("{run} finds {:?} of {written} rows in its volume", run.rows_found)
        })?;
    }
    for JobRun { job, run } in facts.runs() {
        let Some(lender) = &job.lender else { continue };
        let is_beside = facts.instances_of(lender).any(|owner| owner.element == 0 && owner.host == run.host);
        require(is_beside, job, || {
            format!("{run} starts on a host without the volume of {}", lender.name())
        })?;
    }
    Ok(())
}

pub(super) fn migration(facts: &TrialFacts<'_>) -> Result<(), Breach> {
    for JobRun { job, run } in facts.instances().filter(|own| own.job.has(JobFeature::Migration)) {
        let mut migrations = facts
            .trial
            .runs
            .iter()
            .filter(|other| job.owns(other) && other.program.part == ProgramPart::Migration);
        let is_prepared =
            migrations.any(|other| other.has_ended(Ending::Completed) && other.ended_at() <= run.started_at);
        require(is_prepared, job, || {
            format!("{run} starts before the migration of its release has succeeded")
        })?;
    }
    Ok(())
}

pub(super) fn settings(facts: &TrialFacts<'_>) -> Result<(), Breach> {
    for JobRun { job, run } in facts.instances() {
        for (old, new) in run.loads.iter().zip(run.loads.iter().skip(1)) {
            require(
                old.content.text <= new.content.text && old.content.secret <= new.content.secret,
                job,
                || format!("{run} returns from {:?} to {:?}", old.content, new.content),
            )?;
        }
    }
    Ok(())
}

pub(super) fn restarts(facts: &TrialFacts<'_>) -> Result<(), Breach> {
    let was_ended =
        |own: &JobRun<'_>| own.run.has_ended(Ending::Stopped) || own.run.has_ended(Ending::Vanished);
    for JobRun { job, run } in facts.instances().filter(was_ended) {
        let is_replaced =
            facts.trial.has_deed(job.name(), DeedKind::Replacement, run.ended_at(), run.ended_at());
        // When a host returns, either of two copies may be stopped.
        let mut copies =
            facts.instances_of(job).filter(|other| other.element == run.element && other.overlaps(run));
        let is_disturbed = copies.any(|run| facts.is_disturbed(JobRun { job, run }));
        // An instance that starts from a restored state has the secret of that state.
        let is_outdated = job.has(JobFeature::Secret) && facts.has_recovery(run.started_at, run.started_at);
        require(is_replaced || is_disturbed || is_outdated, job, || {
            format!(
                "{run} is stopped at {} s, although neither it nor its host has changed",
                run.ended_at().as_secs()
            )
        })?;
    }
    Ok(())
}
