//! Scheduled jobs. Each run is a batch job with the name `JOB:NUMBER`. It is stored together with the next
//! time of the schedule, so that a failover neither loses nor repeats it.

use std::time::Duration;

use api::events::EventKind;
use api::job_file::{CommandLine, JobId, JobKind, JobSpec, Missed, Overlap, Schedule};
use libactor::Time;

use crate::core::Jobs;
use crate::core::admission::Submission;
use crate::core::answers::Refusal;
use crate::core::store::{JobRecord, JobResult, JobVersion};
use crate::launch::SCHEDULED_AT;
use crate::limits::{MAX_RUNS, MISSED_AFTER};
use crate::time::{format_time, next_run};

fn append_arguments(spec: &mut JobSpec, arguments: &str) {
    if arguments.is_empty() {
        return;
    }
    let words = arguments.split_whitespace().map(str::to_owned);
    match &mut spec.command {
        Some(CommandLine::Shell(text)) => *text = format!("{text} {arguments}"),
        Some(CommandLine::Words(command)) => command.extend(words),
        None => spec.args.extend(words),
    }
}

impl Jobs {
    /// Stops the active runs of a scheduled job, whose schedule continues.
    pub fn stop_runs(&mut self, name: &JobId) {
        for run in self.active_runs(name) {
            self.stop(&run);
        }
    }

    /// Computes the next time for a new version. Times in the past have no runs.
    pub(in crate::core) fn reset_timetable(&mut self, version: &JobVersion, old: Option<&JobVersion>) {
        let Some(schedule) = &version.spec.schedule else { return };
        let old = old.and_then(|old| old.spec.schedule.as_ref());
        if old == Some(schedule) {
            return;
        }
        let timetable = &mut self.tables.jobs.edit(&version.spec.name).timetable;
        let mut after = self.now;
        if old.is_none_or(|old| old.interval != schedule.interval) {
            timetable.origin = self.now;
            timetable.repetitions = 0;
            // An interval without a start begins at the origin, so the search must include this very moment.
            after = after - Duration::from_nanos(1);
        }
        timetable.next = if schedule.paused { None } else { next_run(schedule, after, timetable.origin) };
    }

    pub(super) fn review_schedule(&mut self, name: &JobId) {
        let version = self.current(name).clone();
        let Some(schedule) = &version.spec.schedule else { return };
        if let Some(due) = self.tables.jobs[name].timetable.queued
            && self.active_runs(name).is_empty()
        {
            self.tables.jobs.edit(name).timetable.queued = None;
            self.run_due(name, schedule, due);
        }
        let repetitions =
            schedule.interval.as_ref().and_then(|interval| interval.repetitions).unwrap_or(u64::MAX);
        while let Some(due) = self.tables.jobs[name].timetable.next {
            if self.tables.jobs[name].timetable.repetitions >= repetitions {
                self.tables.jobs.edit(name).timetable.next = None;
            } else if due > self.now {
                break;
            } else {
                self.advance_schedule(name, schedule, due);
            }
        }
    }

    /// Handles a time that has come, and computes the next one.
    fn advance_schedule(&mut self, name: &JobId, schedule: &Schedule, due: Time) {
        let is_missed = due + MISSED_AFTER < self.now;
        let after = if is_missed { self.now } else { due };
        let timetable = &mut self.tables.jobs.edit(name).timetable;
        timetable.next = next_run(schedule, after, timetable.origin);
        if is_missed {
            let cause = "no scheduler was running, or the clock has jumped";
            self.record_event_as(
                name,
                EventKind::RunMissed,
                &format!("missed the runs since {}: {cause}", format_time(due)),
            );
        }
        if !is_missed || schedule.missed == Missed::RunOnce {
            self.run_due(name, schedule, due);
        }
    }

    fn run_due(&mut self, name: &JobId, schedule: &Schedule, due: Time) {
        let overlap = if self.active_runs(name).is_empty() { Overlap::Allow } else { schedule.overlap };
        match overlap {
            Overlap::Allow => {
                self.tables.jobs.edit(name).timetable.repetitions += 1;
                if let Err(refusal) = self.start_run(name, due, "") {
                    self.record_skipped_run(name, due, &refusal.to_string());
                }
            }
            Overlap::Skip => self.record_skipped_run(name, due, "the previous run is still active"),
            Overlap::Queue => self.queue_run(name, due),
            Overlap::Replace => {
                self.stop_runs(name);
                self.queue_run(name, due);
            }
        }
    }

    fn queue_run(&mut self, name: &JobId, due: Time) {
        if let Some(earlier) = self.tables.jobs.edit(name).timetable.queued.replace(due) {
            self.record_skipped_run(name, earlier, "a later one is due");
        }
    }

    fn record_skipped_run(&mut self, name: &JobId, due: Time, reason: &str) {
        self.record_event_as(
            name,
            EventKind::RunMissed,
            &format!("skipped the run of {}: {reason}", format_time(due)),
        );
    }

    /// Starts a run, also outside of the schedule, and returns its name. `arguments` are appended to the
    /// command.
    ///
    /// # Errors
    /// The job is not an active scheduled job, it has too many active runs, or its team is at a limit.
    pub fn start_run(&mut self, name: &JobId, due: Time, arguments: &str) -> Result<JobId, Refusal> {
        self.check_readable(name)?;
        self.require_recovered(name)?;
        let mut submission = Submission::from(&**self.current(name));
        if submission.spec.schedule.is_none() || !self.tables.jobs[name].is_active() {
            return Err(Refusal::Invalid(format!("'{name}' is not an active scheduled job")));
        }
        let max_active = if submission.spec.is_exclusive() { 1 } else { MAX_RUNS };
        if self.active_runs(name).len() >= max_active {
            return Err(Refusal::Conflict(format!("'{name}' has too many active runs")));
        }
        let job = &self.tables.jobs[name];
        let run = name.run(job.launched + 1);
        let owner = job.owner.clone();
        if self.tables.jobs.contains_key(&run) {
            // The previous leader has stored only the first part of a very large write, which contains this
            // run.
            self.tables.jobs.edit(name).launched += 1;
            return Ok(run);
        }
        let spec = &mut submission.spec;
        spec.name = run.clone();
        spec.kind = Some(JobKind::Batch);
        spec.schedule = None;
        spec.env.insert(SCHEDULED_AT.to_owned(), format_time(due));
        append_arguments(spec, arguments);
        let digests = self.current(name).digests.inherited_by(spec);
        let version = self.sites().with_fair_size(self.next_version(submission));
        self.install(vec![JobVersion { digests, ..version }])?;
        self.tables.jobs.edit(name).launched += 1;
        self.tables.jobs.edit(&run).owner = owner;
        self.trim_runs(name);
        Ok(run)
    }

    pub(super) fn trim_runs(&mut self, name: &JobId) {
        let mut runs = self.runs(name);
        let surplus = runs.len().saturating_sub(MAX_RUNS);
        runs.retain(|run| self.tables.jobs[run].ended_at.is_some());
        for run in runs.iter().take(surplus) {
            self.forget(run);
        }
    }

    /// Reports the end of a job to its scheduled job, if it is a run.
    pub(super) fn run_ended(&mut self, run: &JobId) {
        let Some(name) = run.parent().filter(|name| self.tables.jobs.contains_key(name)) else { return };
        self.stale.insert(name.clone());
        if self.current(&name).spec.kind() == JobKind::Service {
            return;
        }
        match self.tables.jobs[run].result() {
            Some(JobResult::Succeeded) => self.count_run(&name, true),
            Some(JobResult::Failed) => self.count_run(&name, false),
            Some(JobResult::Stopped) | None => {}
        }
    }

    /// Counts the result of a run, and starts the jobs that have waited for it.
    pub fn count_run(&mut self, name: &JobId, succeeded: bool) {
        let JobRecord { tally, timetable, .. } = self.tables.jobs.edit(name);
        if succeeded {
            tally.succeeded += 1;
            timetable.last_success = Some(self.now);
            timetable.consecutive_failures = 0;
        } else {
            tally.failed += 1;
            timetable.last_failure = Some(self.now);
            timetable.consecutive_failures += 1;
        }
        for child in self.children(name) {
            let version = self.current(&child).clone();
            let Some(schedule) = version.spec.schedule.as_ref().filter(|schedule| !schedule.paused) else {
                continue;
            };
            let done = &mut self.tables.jobs.edit(&child).timetable.parents_done;
            let is_awaited = schedule
                .parents
                .iter()
                .any(|parent| parent.job == *name && parent.success.is_none_or(|wanted| wanted == succeeded));
            if is_awaited {
                done.insert(name.clone());
            }
            if schedule.parents.iter().all(|parent| done.contains(&parent.job)) {
                done.clear();
                self.run_due(&child, schedule, self.now);
            }
        }
    }

    /// Returns the active jobs whose schedule names this one as a parent.
    pub fn children(&self, name: &JobId) -> Vec<JobId> {
        let active = self
            .history_index
            .followers(name)
            .filter(|other| self.is_active(other) && !self.recovery.unsettled.contains(*other));
        let children = active.filter(|other| {
            let schedule = self.current(other).spec.schedule.as_ref();
            schedule.is_some_and(|schedule| schedule.parents.iter().any(|parent| parent.job == *name))
        });
        children.cloned().collect()
    }
}
