//! Scheduled jobs. Each run is a batch job with the name `JOB:NUMBER`. It is stored together with the next time of the schedule, so that
//! a failover neither loses nor repeats it.

use std::time::Duration;

use libactor::Time;

use super::{JobRecord, JobResult, JobVersion, Jobs, Refusal, Submission};
use crate::limits::{MAX_RUNS, MISSED_AFTER};
use crate::spec::{CommandLine, JobKind, JobSpec, Missed, Overlap, Schedule, format_time};

/// Returns the scheduled job of a run.
pub(crate) fn parent_of(name: &str) -> Option<&str> {
    name.split_once(':').map(|(parent, _)| parent)
}

impl Jobs {
    /// Returns the runs of a scheduled job, the oldest first.
    pub fn runs(&self, name: &str) -> Vec<(&String, &JobRecord)> {
        let mut runs: Vec<_> = self.tables.jobs.below(name, ':').collect();
        runs.sort_by_key(|(name, _)| name.len());
        runs
    }

    pub(crate) fn active_runs(&self, name: &str) -> Vec<String> {
        self.tables
            .jobs
            .below(name, ':')
            .filter(|(_, run)| run.ended_at.is_none())
            .map(|(name, _)| name.clone())
            .collect()
    }

    pub(crate) fn stop_runs(&mut self, name: &str) {
        self.active_runs(name).iter().for_each(|run| self.stop(run));
    }

    /// Computes the next time for a new version. Times in the past have no runs.
    pub(super) fn reset_timetable(&mut self, version: &JobVersion, old: Option<&JobVersion>) {
        let old = old.and_then(|old| old.spec.schedule.as_ref());
        let Some(schedule) = version.spec.schedule.as_ref().filter(|schedule| Some(*schedule) != old) else {
            return;
        };
        let timetable = &mut self.tables.jobs.edit(&version.spec.name).timetable;
        let mut after = self.now;
        if old.is_none_or(|old| old.interval != schedule.interval) {
            (timetable.origin, timetable.repetitions) = (self.now, 0);
            // An interval without a start begins now.
            after = after - Duration::from_nanos(1);
        }
        timetable.next = schedule.next(after, timetable.origin).filter(|_| !schedule.paused);
    }

    pub(super) fn review_schedule(&mut self, name: &str) {
        let version = self.current(name).clone();
        let Some(schedule) = &version.spec.schedule else { return };
        let repetitions =
            schedule.interval.as_ref().and_then(|interval| interval.repetitions).unwrap_or(u64::MAX);
        if let Some(due) =
            self.tables.jobs[name].timetable.queued.filter(|_| self.active_runs(name).is_empty())
        {
            self.tables.jobs.edit(name).timetable.queued = None;
            self.run_due(name, schedule, due);
        }
        while let Some(due) = self.tables.jobs[name].timetable.next {
            if self.tables.jobs[name].timetable.repetitions >= repetitions {
                self.tables.jobs.edit(name).timetable.next = None;
            } else if due > self.now {
                break;
            } else {
                let is_missed = due + MISSED_AFTER < self.now;
                let timetable = &mut self.tables.jobs.edit(name).timetable;
                timetable.next = schedule.next(if is_missed { self.now } else { due }, timetable.origin);
                if is_missed {
                    self.record_event(
                        name,
                        format!(
                            "missed the runs since {}: no scheduler was running, or the clock has jumped",
                            format_time(due)
                        ),
                    );
                }
                if !is_missed || schedule.missed == Missed::RunOnce {
                    self.run_due(name, schedule, due);
                }
            }
        }
    }

    fn run_due(&mut self, name: &str, schedule: &Schedule, due: Time) {
        let skipped = match schedule.overlap {
            overlap if overlap == Overlap::Allow || self.active_runs(name).is_empty() => {
                self.tables.jobs.edit(name).timetable.repetitions += 1;
                self.start_run(name, due, "").err().map(|refusal| (due, refusal.to_string()))
            }
            Overlap::Skip => Some((due, "the previous run is still active".to_owned())),
            overlap => {
                if overlap == Overlap::Replace {
                    self.stop_runs(name);
                }
                let earlier = self.tables.jobs.edit(name).timetable.queued.replace(due);
                earlier.map(|earlier| (earlier, "a later one is due".to_owned()))
            }
        };
        if let Some((time, reason)) = skipped {
            self.record_event(name, format!("skipped the run of {}: {reason}", format_time(time)));
        }
    }

    /// Starts a run, also outside of the schedule. `arguments` are appended to the command. Returns the name of the run.
    pub fn start_run(&mut self, name: &str, due: Time, arguments: &str) -> Result<String, Refusal> {
        let Submission { spec, origin, principal, sets_image_user } = Submission::from(&**self.current(name));
        if spec.schedule.is_none() || self.tables.jobs[name].result.is_some() {
            return Err(Refusal::Invalid(format!("'{name}' is not an active scheduled job")));
        }
        if self.active_runs(name).len() >= if spec.single { 1 } else { MAX_RUNS } {
            return Err(Refusal::Conflict(format!("'{name}' has too many active runs")));
        }
        self.check_room(1)?;
        let job = self.tables.jobs.edit(name);
        job.launched += 1;
        let (run, owner) = (format!("{name}:{}", job.launched), job.owner.clone());
        if self.tables.jobs.contains_key(&run) {
            // The previous leader has stored only the first part of a very large write.
            return Ok(run);
        }
        let mut spec = JobSpec { name: run.clone(), kind: Some(JobKind::Batch), schedule: None, ..spec };
        spec.env.insert(crate::launch::SCHEDULED_AT.to_owned(), format_time(due));
        match &mut spec.command {
            _ if arguments.is_empty() => {}
            Some(CommandLine::Shell(text)) => *text = format!("{text} {arguments}"),
            Some(CommandLine::Words(words)) => words.extend(arguments.split_whitespace().map(Into::into)),
            None => spec.args.extend(arguments.split_whitespace().map(Into::into)),
        }
        let digests = self.current(name).digests.inherited_by(&spec);
        let version = self.next_version(Submission { spec, origin, principal, sets_image_user });
        self.install(JobVersion { digests, ..version });
        self.tables.jobs.edit(&run).owner = owner;
        let runs = self.runs(name);
        let ended =
            runs.iter().filter(|(_, run)| run.ended_at.is_some()).take(runs.len().saturating_sub(MAX_RUNS));
        ended.map(|(name, _)| (*name).clone()).collect::<Vec<_>>().iter().for_each(|old| self.forget(old));
        Ok(run)
    }

    pub(super) fn run_ended(&mut self, run: &str) {
        let Some(name) = parent_of(run).filter(|name| self.tables.jobs.contains_key(*name)) else { return };
        self.stale.insert(name.to_owned());
        if let Some((result @ (JobResult::Succeeded | JobResult::Failed), _)) = self.tables.jobs[run].result {
            self.count_run(name, result == JobResult::Succeeded);
        }
    }

    /// Counts the result of a run, and starts the jobs that have waited for it.
    pub(crate) fn count_run(&mut self, name: &str, succeeded: bool) {
        let JobRecord { tally, timetable, .. } = self.tables.jobs.edit(name);
        if succeeded {
            tally.succeeded += 1;
            (timetable.last_success, timetable.consecutive_failures) = (Some(self.now), 0);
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
            if schedule.parents.iter().any(|parent| parent.job == name && parent.success != Some(!succeeded))
            {
                done.insert(name.to_owned());
            }
            if schedule.parents.iter().all(|parent| done.contains(&parent.job)) {
                done.clear();
                self.run_due(&child, schedule, self.now);
            }
        }
    }

    /// Returns the active jobs whose schedule names this one as a parent.
    pub(crate) fn children(&self, name: &str) -> Vec<String> {
        let is_child = |other: &str| {
            self.current(other)
                .spec
                .schedule
                .iter()
                .flat_map(|schedule| &schedule.parents)
                .any(|parent| parent.job == name)
        };
        let without_times =
            self.tables.jobs.iter().filter(|(_, job)| job.result.is_none() && job.timetable.next.is_none());
        without_times.map(|(other, _)| other).filter(|other| is_child(other)).cloned().collect()
    }
}
