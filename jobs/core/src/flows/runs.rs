//! Starts and counts the runs of scheduled jobs.

use std::time::Duration;

use api::job_file::{CommandLine, JobId, JobKind, JobSpec, Workload};
use libactor::Time;

use crate::Jobs;
use crate::admission::{Requester, Submission};
use crate::answers::Refusal;
use crate::launch::SCHEDULED_AT;
use crate::limits::{DEPENDENT_RUNS_BURST, MAX_RUNS, MAX_TEAM_RUNS_PER_MINUTE};
use crate::reconcile::{Plan, PlanStep};
use crate::store::{JobRecord, JobResult, JobVersion};
use crate::time::format_time;

fn append_arguments(spec: &mut JobSpec, arguments: &str) {
    if arguments.is_empty() {
        return;
    }
    let words = arguments.split_whitespace().map(str::to_owned);
    match &mut spec.task.command {
        Some(CommandLine::Shell(text)) => *text = format!("{text} {arguments}"),
        Some(CommandLine::Words(command)) => command.extend(words),
        None => spec.task.args.extend(words),
    }
}

impl Jobs {
    /// Stops the active runs of a scheduled job, whose schedule continues.
    pub fn stop_runs(&mut self, name: &JobId) {
        for run in self.tables.active_runs(name) {
            self.stop(&run);
        }
    }

    /// Starts a run, also outside of the schedule, and returns its name. `arguments` are appended to the
    /// command.
    ///
    /// # Errors
    /// The job is not an active scheduled job, it has too many active runs, or its team is at a limit.
    pub fn start_run(
        &mut self,
        name: &JobId,
        due: Time,
        arguments: &str,
        requester: &Requester,
    ) -> Result<JobId, Refusal> {
        self.tables.check_readable(name)?;
        self.recovery().require_recovered(name)?;
        let mut submission = Submission::from(&**self.current(name));
        submission.spec.workload = match submission.spec.workload {
            Workload::Scheduled { run, .. } if self.tables.jobs[name].is_active() => Workload::Batch(run),
            _ => return Err(Refusal::Invalid(format!("'{name}' is not an active scheduled job"))),
        };
        let max_active = if submission.spec.is_exclusive() { 1 } else { MAX_RUNS };
        if self.tables.active_runs(name).len() >= max_active {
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
        if !arguments.is_empty() {
            // This run has another command than the file of its schedule.
            submission.submitted_fingerprint = None;
        }
        let spec = &mut submission.spec;
        spec.name = run.clone();
        spec.task.env.insert(SCHEDULED_AT.to_owned(), format_time(due));
        append_arguments(spec, arguments);
        let digests = self.current(name).digests.inherited_by(spec);
        let version = self.sites().with_fair_size(self.admission(requester).next_version(submission));
        self.install(self.admission(requester).admit(vec![JobVersion { digests, ..version }])?, requester);
        self.tables.jobs.edit(name).launched += 1;
        self.tables.jobs.edit(&run).owner = owner;
        self.trim_runs(name);
        Ok(run)
    }

    pub(super) fn trim_runs(&mut self, name: &JobId) {
        let mut runs = self.tables.runs(name);
        let surplus = runs.len().saturating_sub(MAX_RUNS);
        runs.retain(|run| self.tables.jobs[run].ended_at.is_some());
        runs.truncate(surplus);
        runs.retain(|run| !self.tables.has_unfetched_results(run));
        for run in &runs {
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
            Some(JobResult::Succeeded) => self.count_run(&name, true, Requester::SCHEDULER),
            Some(JobResult::Failed) => self.count_run(&name, false, Requester::SCHEDULER),
            Some(JobResult::Stopped) | None => {}
        }
    }

    /// Counts the result of a run, and starts the jobs that have waited for it.
    pub fn count_run(&mut self, name: &JobId, succeeded: bool, requester: &Requester) {
        let JobRecord { tally, timetable, .. } = self.tables.jobs.edit(name).as_mut();
        if succeeded {
            tally.succeeded += 1;
            timetable.last_success = Some(self.clock.now());
            timetable.consecutive_failures = 0;
        } else {
            tally.failed += 1;
            timetable.last_failure = Some(self.clock.now());
            timetable.consecutive_failures += 1;
        }
        let mut skipped = 0;
        for child in self.admission(requester).children(name) {
            let version = self.current(&child).clone();
            let Some(schedule) = version.spec.schedule().filter(|schedule| !schedule.paused) else {
                continue;
            };
            let is_awaited = schedule
                .parents
                .iter()
                .any(|parent| parent.job == *name && parent.success.is_none_or(|wanted| wanted == succeeded));
            let mut done = self.tables.jobs[&child].timetable.parents_done.clone();
            if is_awaited {
                done.insert(name.clone());
            }
            let is_due = schedule.parents.iter().all(|parent| done.contains(&parent.job));
            if is_due {
                done.clear();
            }
            if done != self.tables.jobs[&child].timetable.parents_done {
                self.tables.jobs.edit_without_review(&child).timetable.parents_done = done;
            }
            if is_due && self.admit_dependent_run(&child) {
                for step in self.job(&child).plan_run(schedule.overlap, self.clock.now()).steps {
                    self.apply_step(&child, step, requester);
                }
            } else if is_due {
                skipped += 1;
            }
        }
        if skipped > 0 {
            let message = format!(
                "skipped {skipped} jobs that have this job as a parent: the schedules with parents of a team can start \
                 at most {MAX_TEAM_RUNS_PER_MINUTE} runs in a minute"
            );
            self.apply(name, Plan::from_iter([PlanStep::ReportMissedRuns(message)]));
        }
    }

    /// Charges a run that parents start to its team. Returns `false` if the team has exceeded its rate. Admission cannot
    /// limit such runs, because chains, cycles and manual runs determine how often they are due.
    fn admit_dependent_run(&mut self, child: &JobId) -> bool {
        let team = child.team();
        let cost = Duration::from_millis(60_000 / MAX_TEAM_RUNS_PER_MINUTE);
        let now = self.clock.reading().since(Time::default());
        team.is_default() || self.dependent_runs.admit(&team, cost, DEPENDENT_RUNS_BURST, now)
    }
}
