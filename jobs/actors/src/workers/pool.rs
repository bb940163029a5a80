//! One pool of workers in the owner: the shell of its roster, and the size of its job.

use std::cell::RefCell;
use std::convert::Infallible;
use std::rc::Rc;
use std::time::Duration;

use api::jobs::{JobAction, TaskReport};
use protocol::{TaskId, TaskState};
use tokio::sync::{Notify, mpsc, watch};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::bridge::ScriptBridge;
use super::commands::{LossCause, PoolOrder, ScriptEvent, WorkerId, WorkerLoss};
use super::frame::ScriptOutput;
use super::roster::{TaskEnding, WorkerRoster};
use super::{COMMAND, WORKER_PROTOCOL};
use crate::core::TaskUses;
use crate::limits::{MIN_LEASE, WATCH_INTERVAL};
use crate::notes::note;
use crate::owner::PoolJob;
use crate::request::PoolSettings;

/// Time in which the script's further commands join a change of the job. A lost worker's successor thus keeps its place.
const RESIZE_DELAY: Duration = Duration::from_millis(10);
/// Maximum time for which a script waits for the end of a job.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);
/// Time for the last reports and the last output of an ended job.
const LAST_REPORTS: Duration = Duration::from_secs(3);
const MAX_QUEUED_EVENTS: usize = 256;
/// The causes of a task's end for which the cluster has wanted the resources back.
const EVICTIONS: [&str; 5] = ["preemption", "drain", "move", "requeue", "revocation"];

/// News about the job of a pool.
#[derive(Debug)]
pub(crate) enum JobEvent {
    Launched {
        task: TaskId,
        index: u32,
        host: String,
    },
    /// The task has ended. `Ended` follows after its last output.
    Stopped(TaskId),
    Ended {
        task: TaskId,
        ending: TaskEnding,
    },
    Waiting(Option<String>),
    /// The job starts no further task, for this reason.
    Ending(String),
}

impl JobEvent {
    pub(crate) fn launch_of(task: &TaskReport) -> Self {
        Self::Launched { task: task.id.clone(), index: task.index, host: task.host.clone() }
    }

    pub(crate) fn end_of(task: &TaskReport, reason: &str, has_failed: bool) -> Self {
        let cause = match task.cause.as_deref() {
            _ if task.state == TaskState::Unreachable => LossCause::LostHost,
            Some(cause) if EVICTIONS.contains(&cause) => LossCause::Eviction,
            Some("time_limit") => LossCause::TimeLimit,
            Some("other_rank") => LossCause::OtherRank,
            Some("agent_lost" | "agent_restart") => LossCause::LostHost,
            _ => LossCause::Failure,
        };
        let loss = WorkerLoss { cause, event: format!("has ended: {reason}") };
        Self::Ended { task: task.id.clone(), ending: TaskEnding { loss, has_failed } }
    }
}

/// The settings that make a pool one of workers.
#[derive(Clone, Debug)]
pub(crate) struct WorkerSettings {
    pub(crate) require_fit: bool,
    processes: u32,
    events: mpsc::Sender<JobEvent>,
    pub(crate) uses: watch::Sender<TaskUses>,
    pub(crate) script: ScriptOutput,
}

impl WorkerSettings {
    /// Returns the command of the tasks. It runs the agent's own program, so nothing is uploaded.
    pub(crate) fn command(&self) -> String {
        format!(
            "exec \"${{MESETA_PROGRAM:?}}\" {COMMAND} task \
             --protocol={WORKER_PROTOCOL} --processes={}",
            self.processes
        )
    }

    pub(crate) async fn report(&self, event: JobEvent) {
        // An error means that the script has closed the pool.
        drop(self.events.send(event).await);
    }
}

pub(super) struct WorkerPool {
    order: PoolOrder,
    roster: RefCell<WorkerRoster>,
    /// Wakes the review of the roster.
    changed: Notify,
    /// Wakes the change of the job.
    resized: Notify,
    /// Reports the end of the last task.
    emptied: Notify,
    /// The closed workers whose processes may still run.
    abandoned: RefCell<Vec<WorkerId>>,
    /// The tasks that are released after the next change of the size.
    unwanted: RefCell<Vec<TaskId>>,
    pub(super) closed: CancellationToken,
}

impl WorkerPool {
    pub(super) fn new(order: PoolOrder) -> Self {
        Self {
            roster: WorkerRoster::new(order.name.clone(), order.processes, order.nodes.is_some()).into(),
            order,
            changed: Notify::new(),
            resized: Notify::new(),
            emptied: Notify::new(),
            abandoned: RefCell::default(),
            unwanted: RefCell::default(),
            closed: CancellationToken::new(),
        }
    }

    pub(super) fn change(&self, change: impl FnOnce(&mut WorkerRoster)) {
        change(&mut self.roster.borrow_mut());
        self.changed.notify_one();
        self.resized.notify_one();
    }

    pub(super) fn close_worker(&self, worker: WorkerId) {
        self.abandoned.borrow_mut().push(worker);
        self.change(|roster| roster.close_worker(worker));
    }

    /// Serves the pool until the script has closed it, and its job has ended.
    pub(super) async fn serve(&self, bridge: &Rc<ScriptBridge>) {
        let (events, received) = mpsc::channel(MAX_QUEUED_EVENTS);
        let (uses, used) = watch::channel(TaskUses::new());
        let settings = WorkerSettings {
            require_fit: self.order.require_fit,
            processes: self.order.processes,
            events,
            uses,
            script: bridge.script.clone(),
        };
        let run = async {
            self.run_job(bridge, settings.clone()).await;
            self.change(WorkerRoster::forget_job);
            self.closed.cancelled().await;
        };
        let deadline = async {
            self.closed.cancelled().await;
            sleep(CLOSE_TIMEOUT).await;
        };
        tokio::select! {
            () = run => {}
            () = deadline => {}
            never = self.review(bridge, received, used) => match never {},
        }
        self.abandon_workers(bridge).await;
    }

    async fn run_job(&self, bridge: &ScriptBridge, workers: WorkerSettings) {
        sleep(RESIZE_DELAY).await;
        let turn = bridge.job_changes.lock().await;
        if self.closed.is_cancelled() {
            return;
        }
        let order = &self.order;
        let size = order.nodes.unwrap_or(self.roster.borrow().size());
        let settings = PoolSettings {
            fields: order.fields.clone(),
            is_gang: order.nodes.is_some(),
            lease: Duration::from_millis(order.lease_ms).max(MIN_LEASE),
            workers: Some(workers),
            ..PoolSettings::new(&order.name, size, "")
        };
        let submitted = bridge.owner.clone().submit_pool(settings).await;
        drop(turn);
        let (job, stop) = match submitted {
            Ok(submitted) => submitted,
            Err(error) => return self.end(bridge, LossCause::Rejection, &error.to_string()).await,
        };
        tokio::select! {
            () = self.closed.cancelled() => {}
            () = job.ended.cancelled() => {}
            never = self.resize(bridge, &job, size) => match never {},
        }
        self.abandon_workers(bridge).await;
        // A task that is released gets no rounds of an orderly end, which only actors need.
        self.collect_unwanted();
        job.release_tasks(self.unwanted.take()).await;
        drop(stop);
        job.ended.cancelled().await;
        self.end(bridge, LossCause::Failure, &job.end_reason()).await;
        let reported = async {
            while self.roster.borrow().has_unended_tasks() {
                self.emptied.notified().await;
            }
        };
        // The masters may have lost the job.
        drop(timeout(LAST_REPORTS, reported).await);
    }

    async fn end(&self, bridge: &ScriptBridge, cause: LossCause, reason: &str) {
        // The script must not add the successors of the workers to this pool.
        bridge.script.report(&ScriptEvent::PoolEnded { pool: self.order.pool }).await;
        self.change(|roster| roster.end_job(WorkerLoss { cause, event: format!("has no task: {reason}") }));
    }

    fn collect_unwanted(&self) {
        self.unwanted.borrow_mut().extend(self.roster.borrow_mut().take_unwanted());
    }

    async fn abandon_workers(&self, bridge: &ScriptBridge) {
        let workers = self.abandoned.take();
        libactor::join_all(workers.into_iter().map(|worker| bridge.abandon(worker))).await;
    }

    /// Keeps the size of the job equal to the number of workers.
    async fn resize(&self, bridge: &ScriptBridge, job: &PoolJob, mut job_size: u32) -> Infallible {
        let mut is_noted = false;
        loop {
            self.resized.notified().await;
            sleep(RESIZE_DELAY).await;
            let size = self.order.nodes.unwrap_or(self.roster.borrow().size());
            self.collect_unwanted();
            let scale = async {
                if size == job_size {
                    return Ok(0);
                }
                // The turns keep the order of the script, whose functions may need the actors that it has added before.
                let _turn = bridge.job_changes.lock().await;
                job.change(JobAction::Scale { instances: size }).await
            };
            let (scaled, ()) = tokio::join!(scale, self.abandon_workers(bridge));
            // After the change of the size, the scheduler does not replace these tasks.
            job.release_tasks(self.unwanted.take()).await;
            let Err(error) = scaled else {
                job_size = size;
                is_noted = false;
                continue;
            };
            sleep(WATCH_INTERVAL).await;
            if !error.is_unreachable() && !std::mem::replace(&mut is_noted, true) {
                note(format_args!(
                    "{}: cannot change the number of workers; still trying: {error}",
                    job.name()
                ));
            }
            self.resized.notify_one();
        }
    }

    /// Passes the news about the tasks to the roster, and its decisions to the script.
    async fn review(
        &self,
        bridge: &Rc<ScriptBridge>,
        mut events: mpsc::Receiver<JobEvent>,
        mut uses: watch::Receiver<TaskUses>,
    ) -> Infallible {
        loop {
            tokio::select! {
                Some(event) = events.recv() => self.follow_job(bridge, event).await,
                Ok(()) = uses.changed() => {}
                () = self.changed.notified() => {}
            }
            let news = self.roster.borrow_mut().review(&uses.borrow_and_update());
            self.emptied.notify_one();
            if !news.is_empty() {
                // A worker whose launch has failed may find another task at once.
                self.changed.notify_one();
            }
            // The script can close a worker while these are being sent.
            news.iter().for_each(|event| bridge.follow_worker(event));
            for event in &news {
                bridge.script.report(event).await;
            }
        }
    }

    async fn follow_job(&self, bridge: &ScriptBridge, event: JobEvent) {
        match event {
            JobEvent::Launched { task, index, host } => {
                self.change(|roster| roster.add_task(task, index, host))
            }
            JobEvent::Stopped(task) => self.change(|roster| roster.expect_end(&task)),
            JobEvent::Ended { task, ending } => self.change(|roster| roster.end_task(&task, ending)),
            JobEvent::Waiting(reason) => {
                bridge.script.report(&ScriptEvent::Waiting { pool: self.order.pool, reason }).await;
            }
            JobEvent::Ending(reason) => self.end(bridge, LossCause::Failure, &reason).await,
        }
    }
}
