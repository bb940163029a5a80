//! Scheduler that launches the tasks of a job and reports its events.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use protocol::limits::MAX_TASKS_IN_CALL;
use protocol::messages::MasterInfo;
use protocol::{FrameworkId, Offer, TaskStatus};
use scheduler_driver::{Scheduler, SchedulerDriver};
use tokio::sync::mpsc;

use super::{Job, JobSpec};

/// Maximum number of unread events. Scheduler callbacks block when there are more.
const MAX_EVENTS: usize = 1024;

#[derive(Clone, Debug)]
pub enum JobEvent {
    Subscribed(FrameworkId),
    /// The connection to the master is lost.
    Disconnected,
    /// The state of a task has changed.
    Task(Box<TaskStatus>),
    /// All tasks have terminated. Holds the exit status of the job.
    Done(i32),
    /// The master has rejected the framework, for this reason.
    Failed(String),
}

/// Job that a scheduler and a command share.
#[derive(Clone, Debug)]
pub struct SharedJob(Arc<Mutex<Job>>);

impl SharedJob {
    pub fn lock(&self) -> MutexGuard<'_, Job> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[derive(Debug)]
pub struct JobScheduler {
    job: SharedJob,
    events: mpsc::Sender<JobEvent>,
}

/// Gives access to a job that a [`JobScheduler`] runs.
#[derive(Debug)]
pub struct JobHandle {
    pub job: SharedJob,
    pub events: mpsc::Receiver<JobEvent>,
}

impl JobHandle {
    /// Kills the running tasks and drops the pending ones. Returns whether there is nothing to wait for: all tasks have
    /// terminated, or can't be killed before their agents return.
    pub fn cancel(&self, driver: &SchedulerDriver) -> bool {
        let mut job = self.job.lock();
        for task_id in job.cancel() {
            driver.kill_task(&task_id);
        }
        !job.has_reachable_tasks()
    }
}

/// Requests the states of the running tasks.
pub fn reconcile(driver: &SchedulerDriver, job: &Job) {
    for tasks in job.to_reconcile().chunks(MAX_TASKS_IN_CALL) {
        driver.reconcile_tasks(tasks.to_vec());
    }
}

impl JobScheduler {
    pub fn new(spec: JobSpec) -> (Self, JobHandle) {
        let (sender, receiver) = mpsc::channel(MAX_EVENTS);
        let job = SharedJob(Arc::new(Mutex::new(Job::new(spec))));
        (Self { job: job.clone(), events: sender }, JobHandle { job, events: receiver })
    }

    fn report(&self, event: JobEvent) {
        // Callbacks run on a thread of their own, which may block.
        if self.events.blocking_send(event).is_err() {
            tracing::debug!("the job's events are no longer read");
        }
    }
}

impl Scheduler for JobScheduler {
    fn registered(&mut self, _driver: &SchedulerDriver, framework_id: &FrameworkId, _master: &MasterInfo) {
        self.report(JobEvent::Subscribed(framework_id.clone()));
    }

    fn reregistered(&mut self, driver: &SchedulerDriver, _master: &MasterInfo) {
        // Status updates and kills may have been lost while the master was disconnected.
        let job = self.job.lock();
        if job.is_cancelled() {
            for task_id in job.running() {
                driver.kill_task(task_id);
            }
        }
        reconcile(driver, &job);
    }

    fn disconnected(&mut self, _driver: &SchedulerDriver) {
        self.report(JobEvent::Disconnected);
    }

    fn resource_offers(&mut self, driver: &SchedulerDriver, offers: Vec<Offer>) {
        for offer in offers {
            let (operations, filters) = self.job.lock().operations(&offer);
            if operations.is_empty() {
                driver.decline_offers([offer.id], filters);
            } else {
                driver.accept_offers([offer.id], operations, filters);
            }
        }
        if !self.job.lock().needs_offers() {
            driver.suppress_offers([]);
        }
    }

    fn status_update(&mut self, driver: &SchedulerDriver, status: &TaskStatus) {
        let (changed, exit_status, needs_offers) = {
            let mut job = self.job.lock();
            (job.update(status), job.exit_status(), job.needs_offers())
        };
        if changed {
            self.report(JobEvent::Task(Box::new(status.clone())));
        }
        match exit_status {
            Some(code) => self.report(JobEvent::Done(code)),
            None if needs_offers => {
                driver.revive_offers([]);
            }
            None => {}
        }
    }

    fn error(&mut self, _driver: &SchedulerDriver, message: &str) {
        self.report(JobEvent::Failed(message.to_owned()));
    }
}
