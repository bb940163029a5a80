//! Jobs, schedules and runs in responses.

use api::job_file::JobId;
use jobs::core::JobResult;
use jobs::time::format_time;
use libactor::Time;
use serde_json::{Value, json};

use crate::ApiCall;
use crate::json::{items, merged, without_nulls};

/// Number of successful runs in a job's history, and of failed ones.
const HISTORY_RUNS: usize = 10;

/// Formats a time as `2026-12-18T01:20:00.000+0000`. Clients split it at the plus sign.
fn timestamp(time: Time) -> String {
    format_time(time).replace('Z', "+0000")
}

/// Returns the ID of a run, which is its number.
fn run_id(run: &JobId) -> &str {
    run.as_str().rsplit(':').next().unwrap_or_default()
}

impl ApiCall<'_> {
    /// Returns a job with the parts that the parameters `embed` request.
    pub(super) fn metronome_job(&self, name: &JobId) -> Value {
        let mut job = without_nulls(merged(self.stored_job(name), json!({ "schedules": null })));
        if self.embeds("schedules") {
            job["schedules"] = self.schedules_of(name);
        }
        // The DC/OS command line shows each job with this field as running.
        if self.embeds("activeRuns") && !self.active_runs(name).is_empty() {
            job["activeRuns"] = self.describe_active_runs(name);
        }
        if self.embeds("historySummary") {
            job["historySummary"] = self.history_summary(name);
        }
        if self.embeds("history") {
            job["history"] = self.history_summary(name);
            job["history"]["successfulFinishedRuns"] = self.finished_runs(name, JobResult::Succeeded);
            job["history"]["failedFinishedRuns"] = self.finished_runs(name, JobResult::Failed);
        }
        job
    }

    pub(super) fn schedules_of(&self, name: &JobId) -> Value {
        let next = self.caller.jobs.tables().jobs[name].timetable.next.map(timestamp);
        let job = self.stored_job(name);
        items(&job["schedules"])
            .iter()
            .map(|schedule| merged(schedule.clone(), json!({ "nextRunAt": next })))
            .collect()
    }

    /// Returns the active runs that the client may see. An earlier version of the job may have had another user.
    fn active_runs(&self, name: &JobId) -> Vec<JobId> {
        let mut runs = self.caller.jobs.tables().active_runs(name);
        runs.retain(|run| self.caller.is_visible(run));
        runs
    }

    pub(super) fn describe_active_runs(&self, name: &JobId) -> Value {
        self.active_runs(name).iter().map(|run| self.describe_run(name, run)).collect()
    }

    pub(super) fn describe_run(&self, name: &JobId, run: &JobId) -> Value {
        let jobs = &self.caller.jobs;
        let record = &jobs.tables().jobs[run];
        let status = match record.result() {
            Some(JobResult::Succeeded) => "SUCCESS",
            Some(JobResult::Failed | JobResult::Stopped) => "FAILED",
            None if jobs.tasks(run).any(|task| task.started_at.is_some()) => "ACTIVE",
            None if record.launched > 0 => "STARTING",
            None => "INITIAL",
        };
        let ended = jobs.tables().ended.of(run).map(|(_, task)| task);
        let tasks = ended.chain(jobs.tasks(run)).map(|task| {
            let started_at = task.started_at.unwrap_or(task.launched_at);
            json!({ "id": task.id, "startedAt": timestamp(started_at), "status": task.state.name() })
        });
        json!({
            "id": run_id(run),
            "jobId": name.base(),
            "status": status,
            "createdAt": timestamp(record.submitted_at),
            "completedAt": record.ended_at.map(timestamp),
            "tasks": tasks.collect::<Value>(),
        })
    }

    /// Returns the entry of a job in the queue, if any of its runs wait for a launch.
    pub(super) fn queued_runs(&self, name: &JobId) -> Option<Value> {
        let waiting =
            self.active_runs(name).into_iter().filter(|run| self.caller.jobs.tasks(run).next().is_none());
        let runs: Vec<Value> = waiting.map(|run| json!({ "runId": run_id(&run) })).collect();
        (!runs.is_empty()).then(|| json!({ "jobId": name.base(), "runs": runs }))
    }

    fn history_summary(&self, name: &JobId) -> Value {
        let job = &self.caller.jobs.tables().jobs[name];
        json!({
            "successCount": job.tally.succeeded,
            "failureCount": job.tally.failed,
            "lastSuccessAt": job.timetable.last_success.map(timestamp),
            "lastFailureAt": job.timetable.last_failure.map(timestamp),
        })
    }

    /// Returns the last runs with a result, the newest first.
    fn finished_runs(&self, name: &JobId, result: JobResult) -> Value {
        let tables = self.caller.jobs.tables();
        let runs = self.caller.jobs.tables().runs(name).into_iter().rev();
        let runs =
            runs.filter(|run| tables.jobs[run].result() == Some(result) && self.caller.is_visible(run));
        let entries = runs.filter_map(|run| {
            let record = &tables.jobs[&run];
            Some(json!({
                "id": run_id(&run),
                "createdAt": timestamp(record.submitted_at),
                "finishedAt": timestamp(record.ended_at?),
                "tasks": tables.ended.of(&run).map(|(_, task)| task.id.as_str()).collect::<Value>(),
            }))
        });
        entries.take(HISTORY_RUNS).collect()
    }
}
