//! Follows the job of a pool for its supervisor, and renews its lease.

use std::collections::{BTreeMap, VecDeque};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use api::jobs::{
    JobAction, JobId, JobState, JobSummary, JobUpdate, MAX_PAGE, TaskReport, WaitReason, WatchQuery,
};
use client::ClientError;
use libactor::Time;
use libactor::sync::lock;
use protocol::{TaskId, TaskState};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::output::TaskOutput;
use super::shell::{self, PoolFacts, SupervisorHandle, feed};
use super::submission::BUILD_ADVICE;
use super::{PoolOwner, blocking};
use crate::Error;
use crate::core::{Input, SupervisionRules, TaskStage};
use crate::error::PROGRAM_ENDED;
use crate::limits::{MAX_POOL_TASKS, RETRY_INTERVAL, WATCH_INTERVAL};
use crate::messages::PoolId;
use crate::notes::note;
use crate::request::PoolSettings;
use crate::route::PoolRoute;
use crate::workers::{JobEvent, WorkerSettings};

const RENEWALS_PER_LEASE: u32 = 6;
/// Number of ended tasks that are remembered, because a new leader reports them again.
const REMEMBERED_ENDS: usize = 4 * MAX_POOL_TASKS as usize;
/// Exit statuses of a shell that cannot run a program, and of the loader if a library is missing.
pub(crate) const CANNOT_EXECUTE: [i32; 2] = [126, 127];

pub(crate) struct PoolJob {
    owner: Arc<PoolOwner>,
    pub(super) facts: Arc<PoolFacts>,
    pub(super) supervisor: SupervisorHandle,
    lost_tasks: watch::Receiver<Vec<TaskId>>,
    /// Cancelled when the owner no longer follows the job.
    pub(crate) ended: CancellationToken,
}

/// The reason why tasks wait.
struct PoolWait {
    reason: WaitReason,
    text: String,
    /// The time at which it is printed. Most waits are over before.
    note_at: Option<Time>,
}

/// The state between two updates of the job.
#[derive(Default)]
struct WatchMemory {
    outputs: BTreeMap<TaskId, TaskOutput>,
    ended: VecDeque<TaskId>,
    wait: Option<PoolWait>,
    /// One more than the highest index that a task has had.
    used_indices: u32,
}

impl PoolJob {
    /// Submits the job of a pool, and starts its supervisor.
    pub(super) async fn submit(
        owner: Arc<PoolOwner>,
        id: PoolId,
        settings: PoolSettings,
    ) -> Result<Arc<Self>, Error> {
        let file = settings.job_file(owner.process.new_actor_id().0 as u32)?;
        let cpus = if settings.workers.is_some() { 1 } else { file.resources.cpus.as_f64().ceil() as usize };
        let workers = cpus.clamp(1, libactor::limits::MAX_WORKERS);
        let grace = file.kill_grace.as_ref().map_or(Duration::ZERO, |grace| grace.0);
        let rules = SupervisionRules { patience: settings.patience, grace, is_gang: settings.is_gang };
        let port_position = file.ports.len() - 1;
        let submitter = owner.clone();
        let submitted = settings.clone();
        let receipt = blocking(move || submitter.submit(file, &submitted)).await?;
        if let Some(warning) = receipt.warning.as_ref().filter(|_| settings.workers.is_some()) {
            note(format_args!("{}: {warning}", receipt.name));
        }
        let facts = Arc::new(PoolFacts {
            id,
            job: receipt.name,
            number: receipt.number,
            settings,
            rules,
            workers,
            port_position,
            reports: Default::default(),
            output_marks: Default::default(),
        });
        let (lost, lost_tasks) = watch::channel(Vec::new());
        let supervisor = shell::spawn(&owner, facts.clone(), lost).map_err(|_| Error::program_ended())?;
        let job = Arc::new(Self { owner, facts, supervisor, lost_tasks, ended: CancellationToken::new() });
        lock(&job.owner.pools).insert(id, job.clone());
        if job.owner.hosts.is_none() {
            job.facts.note(format_args!("starting the job {}", job.name()));
        }
        Ok(job)
    }

    pub(crate) fn name(&self) -> &JobId {
        &self.facts.job
    }

    pub(super) fn is_gang(&self) -> bool {
        self.facts.settings.is_gang
    }

    /// Changes the job, and returns its version.
    pub(crate) async fn change(&self, action: JobAction) -> Result<u64, ClientError> {
        let client = self.owner.login.client();
        let name = self.name().exact();
        Ok(blocking(move || client.change_job(&name, action)).await?.version)
    }

    /// Lets the scheduler end chosen tasks. It replaces them, unless the job has become smaller.
    pub(crate) async fn release_tasks(&self, tasks: Vec<TaskId>) {
        for task in tasks {
            feed(&self.supervisor, Input::Release(task)).await;
        }
    }

    pub(crate) fn end_reason(&self) -> String {
        self.owner.process.view(self.facts.id).borrow().end.clone().unwrap_or_default()
    }

    async fn report(&self, event: JobEvent) {
        if let Some(workers) = &self.facts.settings.workers {
            workers.report(event).await;
        }
    }

    /// Delivers the messages of this process, also to actors that are moving, and then ends the pool's actors.
    pub(super) async fn finish(&self, reason: String) {
        let node = &self.owner.process.node;
        let delivered = async {
            if self.owner.stop.is_cancelled() {
                // The owner's own actors may pass further messages on.
                return node.settled().await;
            }
            node.flush_calls_to(|route| {
                route.and_then(PoolRoute::of).is_some_and(|route| route.pool() == self.facts.id)
            })
            .await;
        };
        // The remaining messages still have the grace period.
        drop(timeout(self.facts.rules.grace / 3, delivered).await);
        self.end_actors(reason).await;
    }

    async fn end_actors(&self, reason: String) {
        feed(&self.supervisor, Input::JobEnded(reason)).await;
        // An error means that the supervisor has stopped already.
        drop(self.owner.process.view(self.facts.id).wait_for(|view| view.end.is_some()).await);
    }

    /// Serves the pool until its job has ended. The token stops that job.
    pub(super) async fn follow(&self, stop: CancellationToken) {
        let stopping = async {
            stop.cancelled().await;
            self.finish(PROGRAM_ENDED.to_owned()).await;
            let stopped = self.change(JobAction::Stop).await;
            stopped.inspect_err(|error| {
                note(format_args!("{}: cannot stop the job, so it ends with its lease: {error}", self.name()))
            })
        };
        let reason = tokio::select! {
            reason = self.watch(&stop) => reason,
            never = self.renew() => match never {},
            never = self.owner.report_actors(&self.facts) => match never {},
            Err(_) = stopping => PROGRAM_ENDED.to_owned(),
        };
        self.end_actors(reason).await;
        lock(&self.owner.pools).remove(&self.facts.id);
        self.supervisor.me().stop();
        self.ended.cancel();
    }

    async fn renew(&self) -> Infallible {
        let mut lost_tasks = self.lost_tasks.clone();
        loop {
            let lost: Vec<TaskId> = lost_tasks.borrow_and_update().iter().take(MAX_PAGE).cloned().collect();
            let mut is_settled = lost.is_empty();
            let client = self.owner.login.client().without_retries();
            let name = self.name().exact();
            if let Err(error) = blocking(move || client.renew_job(&name, lost)).await {
                // The watch meets the same error, and prints it.
                tracing::debug!(%error, "cannot renew the lease of a pool");
                is_settled = false;
            }
            let interval =
                if is_settled { self.facts.settings.lease / RENEWALS_PER_LEASE } else { WATCH_INTERVAL / 2 };
            tokio::select! {
                () = sleep(interval) => {}
                Ok(()) = lost_tasks.changed() => {}
            }
        }
    }

    /// Passes the changes of the job to the supervisor. Returns the reason for its end.
    async fn watch(&self, stop: &CancellationToken) -> String {
        let timeout_ms = WATCH_INTERVAL.as_millis() as u64;
        let mut query = WatchQuery { name: self.name().exact(), after: None, timeout_ms, tasks: true };
        let mut memory = WatchMemory::default();
        loop {
            let JobUpdate { revision, summary, tasks } = match self.next_update(&query).await {
                Ok(update) => update,
                Err(error) => return format!("the pool {} has lost its job: {error}", self.name()),
            };
            query.after = Some(revision);
            let is_active = summary.state != JobState::Stopping && !summary.state.has_ended();
            memory.used_indices = tasks.iter().map(|task| task.index + 1).fold(memory.used_indices, u32::max);
            // The tasks of workers can have any indices, because their script releases chosen ones.
            let indices = if self.facts.settings.workers.is_some() {
                memory.used_indices.into()
            } else {
                summary.desired
            };
            let size = if is_active { indices.min(MAX_POOL_TASKS.into()) as u32 } else { 0 };
            let input = if is_active {
                let before = memory.wait.as_ref().map(|wait| wait.text.clone());
                let waiting = self.follow_wait(&summary, &mut memory.wait);
                if waiting != before {
                    self.report(JobEvent::Waiting(waiting.clone())).await;
                }
                Input::Job { version: summary.version, size, waiting }
            } else {
                self.report(JobEvent::Ending(self.describe_end(&summary))).await;
                Input::JobEnded(self.describe_end(&summary))
            };
            feed(&self.supervisor, input).await;
            for task in tasks {
                if self.is_gang() && task.cause.as_deref() == Some("success") {
                    // The scheduler takes that for a result, and does not start the task again.
                    let reason =
                        format!("task {} of the pool {} has exited with status 0", task.index, self.name());
                    feed(&self.supervisor, Input::JobEnded(reason)).await;
                    stop.cancel();
                }
                self.follow_task(task, size, &mut memory).await;
            }
            if summary.state.has_ended() {
                return self.describe_end(&summary);
            }
        }
    }

    /// Repeats a watch until a master responds. A user whose login has expired has one lease to log in again.
    async fn next_update(&self, query: &WatchQuery) -> Result<JobUpdate, ClientError> {
        let mut pause = RETRY_INTERVAL;
        let mut is_noted = false;
        let mut denied_since = None;
        loop {
            let client = self.owner.login.client().without_retries();
            let query = query.clone();
            let error = match blocking(move || client.watch_job(&query)).await {
                Err(error) if !error.is_not_found() => error,
                result => return result,
            };
            if error.is_denied() {
                let now = self.owner.process.node.clock().now();
                if now.since(*denied_since.get_or_insert(now)) > self.facts.settings.lease {
                    return Err(error);
                }
                let login = self.owner.login.clone();
                blocking(move || login.reload()).await;
            }
            if pause == WATCH_INTERVAL && !std::mem::replace(&mut is_noted, true) {
                note(format_args!("{}: cannot follow the job; still trying: {error}", self.name()));
            }
            sleep(pause).await;
            pause = (2 * pause).min(WATCH_INTERVAL);
        }
    }

    fn describe_end(&self, summary: &JobSummary) -> String {
        if self.owner.stop.is_cancelled() {
            PROGRAM_ENDED.to_owned()
        } else if summary.message.is_empty() {
            format!("the pool {} was stopped", self.name())
        } else {
            format!("the pool {} has ended: {}", self.name(), summary.message)
        }
    }

    /// Returns the reason why tasks wait, and prints it once.
    fn follow_wait(&self, summary: &JobSummary, known: &mut Option<PoolWait>) -> Option<String> {
        let now = self.owner.process.node.clock().now();
        let reason =
            summary.waiting.filter(|reason| !matches!(reason, WaitReason::Starting | WaitReason::Backoff));
        known.take_if(|wait| Some(wait.reason) != reason);
        let text = format!("the job {} {}", self.name(), summary.message);
        let wait =
            known.get_or_insert(PoolWait { reason: reason?, text, note_at: Some(now + WATCH_INTERVAL) });
        if wait.note_at.take_if(|due| *due <= now).is_some() {
            self.facts.note(format_args!("{}; see 'meseta job why {}'", wait.text, self.name()));
        }
        Some(wait.text.clone())
    }

    async fn follow_task(&self, task: TaskReport, size: u32, memory: &mut WatchMemory) {
        let id = task.id.clone();
        let index = task.index;
        if memory.ended.contains(&id) {
            return;
        }
        let has_output = task.started_at.is_some() || task.exit_status.is_some();
        if has_output && self.owner.hosts.is_none() {
            memory
                .outputs
                .entry(id.clone())
                .or_insert_with(|| TaskOutput::follow(&self.owner, &self.facts, &task));
        }
        if task.ended_at.is_some() {
            self.report(JobEvent::launch_of(&task)).await;
            self.report(JobEvent::Stopped(id.clone())).await;
            lock(&self.facts.output_marks).remove(&id);
            memory.ended.push_front(id.clone());
            memory.ended.truncate(REMEMBERED_ENDS);
            lock(&self.facts.reports).remove(&id);
            if index < size {
                self.facts.note(format_args!(
                    "{}: task {index} on {} has ended: {}",
                    self.name(),
                    task.host,
                    describe_task_end(&task)
                ));
            }
            let output = memory.outputs.remove(&id);
            let supervisor = self.supervisor.clone();
            match self.facts.settings.workers.clone() {
                Some(workers) => {
                    // The supervisor must not take the replacement of this task for the start of a drain.
                    feed(&supervisor, end_of(&task, String::new())).await;
                    self.owner.process.spawn(report_end_of_worker(workers, task, output));
                }
                None => self.owner.process.spawn(report_end(supervisor, task, output)),
            }
            return;
        }
        let stage = match task.state {
            TaskState::Running => TaskStage::Running,
            TaskState::Unreachable => TaskStage::Unreachable,
            TaskState::Staging | TaskState::Starting => TaskStage::Starting,
            _ => return,
        };
        let launch = JobEvent::launch_of(&task);
        lock(&self.facts.reports).insert(id.clone(), task);
        feed(&self.supervisor, Input::Task { id, index, stage }).await;
        // The supervisor must know a task before the script can release it.
        self.report(launch).await;
    }
}

fn describe_task_end(task: &TaskReport) -> String {
    let cause = task.cause.as_deref().unwrap_or("no reason was reported");
    match task.state {
        TaskState::Unreachable => "its host does not respond".to_owned(),
        // The message would only name the exit status of a terminated process, which looks like a crash.
        TaskState::Killed if !task.failed => format!("it was stopped ({cause})"),
        _ if task.message.is_empty() => cause.to_owned(),
        _ => task.message.clone(),
    }
}

fn has_failed(task: &TaskReport) -> bool {
    task.failed || (task.state == TaskState::Failed && task.started_at.is_none())
}

fn end_of<W>(task: &TaskReport, reason: String) -> Input<W> {
    // The masters also end tasks whose agents they have lost. Only an agent can report an exit status.
    let is_confirmed =
        task.exit_status.is_some() || matches!(task.state, TaskState::Finished | TaskState::Failed);
    let stage = TaskStage::Ended { has_failed: has_failed(task), is_confirmed, reason };
    Input::Task { id: task.id.clone(), index: task.index, stage }
}

/// Waits a moment for the rest of an ended task's output, and returns the last lines of its standard error.
async fn last_errors(task: &TaskReport, output: Option<TaskOutput>) -> String {
    let Some(output) = output else { return String::new() };
    let errors = timeout(2 * WATCH_INTERVAL, output.finish(task.state != TaskState::Unreachable)).await;
    errors.ok().and_then(Result::ok).unwrap_or_default()
}

/// Reports the end of a task to a script, after its last output.
async fn report_end_of_worker(workers: WorkerSettings, task: TaskReport, output: Option<TaskOutput>) {
    let reason = describe_task_end(&task) + &last_errors(&task, output).await;
    workers.report(JobEvent::end_of(&task, &reason, has_failed(&task))).await;
}

/// Reports the end of a task together with its last errors, which explain a failed start.
async fn report_end(supervisor: SupervisorHandle, task: TaskReport, output: Option<TaskOutput>) {
    let mut reason = format!("{} (on {})", describe_task_end(&task), task.host);
    if has_failed(&task) {
        reason += &last_errors(&task, output).await;
    } else if let Some(output) = output {
        drop(output.finish(task.state != TaskState::Unreachable));
    }
    // The loader has no status of its own for a library that is too old.
    if task.exit_status.is_some_and(|status| CANNOT_EXECUTE.contains(&status))
        || reason.contains("not found (required by")
    {
        reason += &format!(
            "\nThat host has another processor, or lacks a library in the needed version: {BUILD_ADVICE}"
        );
    } else if task.exit_status.is_some() {
        reason += "\nThe tasks run `main` without your arguments and files, so call `Program::start` first";
    }
    feed(&supervisor, end_of(&task, reason)).await;
}
