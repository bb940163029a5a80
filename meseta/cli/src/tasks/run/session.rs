//! The requests for an attached job. They block, so they have two threads, and the command can always handle
//! signals. One thread submits and watches the job. The other renews its lease and sends it commands.

use std::io;
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::thread;
use std::time::Duration;

use api::jobs::{JobAction, JobId, JobReceipt, JobState, JobSummary, JobUpdate, SubmitRequest, WaitReason};
use client::{Client, ClientError};
use protocol::notation::Span;
use tokio::sync::mpsc;

use crate::tasks::scheduler::{JobWatch, with_patience};

/// Time without a task after which the user is told why.
const NO_TASK_DELAY: Duration = Duration::from_secs(5);
/// Interval at which the reason is determined again, because agents come and go.
const EXPLANATION_INTERVAL: Duration = Duration::from_secs(30);
/// Number of renewals within one lease. The job survives the failure of all but one.
const RENEWALS_PER_LEASE: u32 = 5;
/// Maximum number of unread events, and of actions that wait for the scheduler.
const MAX_QUEUED: usize = 16;

/// Something that has happened to an attached job.
#[derive(Debug)]
pub(super) enum SessionEvent {
    /// The scheduler has stored the job.
    Submitted,
    /// The job was not submitted. No further event follows.
    Rejected(ClientError),
    Update(Box<JobUpdate>),
    /// A message for the user.
    Note(String),
    /// The scheduler has stored the request to stop the job.
    Stopping,
    /// The job can no longer be watched.
    Failed(ClientError),
}

/// The connection between a command and its job. The threads end when it is dropped.
pub(super) struct JobSession {
    events: mpsc::Receiver<SessionEvent>,
    actions: SyncSender<JobAction>,
}

impl JobSession {
    /// Starts to submit a job.
    pub(super) fn start(client: &Client, request: SubmitRequest, lease: Duration) -> io::Result<Self> {
        let (event_sender, events) = mpsc::channel(MAX_QUEUED);
        let (actions, action_receiver) = sync_channel(MAX_QUEUED);
        let (submitted, is_submitted) = sync_channel(1);
        let mut link =
            JobLink { client: client.clone(), name: request.job.name.clone(), events: event_sender };
        let for_control = link.clone();
        thread::Builder::new().name("watch".into()).spawn(move || {
            // Only the receipt reports that a QOS has no effect. Without a QOS, its warning repeats why the job waits.
            let names_qos = request.job.queue.qos.is_some();
            match link.submit(request.with_lease(lease)) {
                Ok(receipt) => {
                    link.name = receipt.name.exact();
                    if let Some(warning) = receipt.warning.filter(|_| names_qos) {
                        link.report(SessionEvent::Note(warning));
                    }
                }
                Err(error) => {
                    link.report(SessionEvent::Rejected(error));
                    return;
                }
            }
            if submitted.send(link.name.clone()).is_ok() && link.report(SessionEvent::Submitted) {
                link.watch(lease);
            }
        })?;
        thread::Builder::new().name("lease".into()).spawn(move || {
            // If the submission fails, the name may belong to the job of someone else, which must not be
            // touched.
            if let Ok(name) = is_submitted.recv() {
                JobLink { name, ..for_control }.control(&action_receiver, lease / RENEWALS_PER_LEASE);
            }
        })?;
        Ok(Self { events, actions })
    }

    /// Waits for the next event. Returns `None` if the threads have ended. Cancel safe.
    pub(super) async fn next(&mut self) -> Option<SessionEvent> {
        self.events.recv().await
    }

    /// Requests a change of the job, once it is submitted. Returns whether there was room for the request.
    pub(super) fn request(&self, action: JobAction) -> bool {
        self.actions.try_send(action).is_ok()
    }
}

/// The part of a session that its threads have.
#[derive(Clone)]
struct JobLink {
    client: Client,
    name: JobId,
    events: mpsc::Sender<SessionEvent>,
}

impl JobLink {
    /// Returns whether the command still reads events.
    fn report(&self, event: SessionEvent) -> bool {
        self.events.blocking_send(event).is_ok()
    }

    fn submit(&self, request: SubmitRequest) -> Result<JobReceipt, ClientError> {
        with_patience(&self.client, |client| client.submit_job(request.clone()))
    }

    /// Reports the changes of the job until it has ended.
    fn watch(&self, lease: Duration) {
        let client = self.client.without_retries();
        let mut watch = JobWatch::new(client.clone(), self.name.clone(), NO_TASK_DELAY).with_tasks();
        let mut is_connected = true;
        let mut explain_at = client.clock().now() + NO_TASK_DELAY;
        let mut explained = String::new();
        let mut warning = String::new();
        while !self.events.is_closed() {
            let update = match watch.next() {
                Ok(update) => update,
                Err(error) if error.is_unreachable() => {
                    if std::mem::take(&mut is_connected) {
                        self.report(SessionEvent::Note(
                            "lost connection to the master; reconnecting".to_owned(),
                        ));
                    }
                    client.pause();
                    continue;
                }
                Err(error) => {
                    if error.is_denied() {
                        self.report(SessionEvent::Note(describe_abandoned_job(&self.name, lease)));
                    }
                    self.report(SessionEvent::Failed(error));
                    return;
                }
            };
            is_connected = true;
            let job = update.summary.clone();
            self.report(SessionEvent::Update(Box::new(update)));
            if job.state.has_ended() {
                return;
            }
            // The message of a job that neither waits nor stops is a warning in a whole sentence.
            if job.state == JobState::Running && job.waiting.is_none() && job.message != warning {
                warning.clone_from(&job.message);
                if !warning.is_empty() {
                    self.report(SessionEvent::Note(warning.clone()));
                }
            }
            if !is_stalled(&job) {
                explain_at = client.clock().now() + NO_TASK_DELAY;
            } else if client.clock().now() >= explain_at {
                explain_at = client.clock().now() + EXPLANATION_INTERVAL;
                let explanation = format!("{}: {}", job.name, job.message);
                if explanation != explained {
                    explained.clone_from(&explanation);
                    self.report(SessionEvent::Note(explanation));
                }
            }
        }
    }

    /// Sends actions to the scheduler, and renews the lease between them.
    fn control(&self, actions: &Receiver<JobAction>, interval: Duration) {
        loop {
            match actions.recv_timeout(interval) {
                Ok(action) => self.apply(action),
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return,
            }
            match self.client.without_retries().renew_job(&self.name, Vec::new()) {
                // The other thread reports a lost connection and a removed job. A new leader grants a whole
                // lease.
                Err(error) if !error.is_unreachable() && !error.is_not_found() => {
                    self.report(SessionEvent::Note(format!("cannot renew the lease of the job: {error}")));
                }
                Ok(_) | Err(_) => {}
            }
        }
    }

    fn apply(&self, action: JobAction) {
        let event = loop {
            match self.client.change_job(&self.name, action) {
                Ok(_) if action == JobAction::Stop => break SessionEvent::Stopping,
                Ok(_) => return,
                Err(error) if error.is_unreachable() && !self.events.is_closed() => self.client.pause(),
                Err(error) if action == JobAction::Stop => break SessionEvent::Failed(error),
                Err(error) => break SessionEvent::Note(format!("cannot forward the signal: {error}")),
            }
        };
        self.report(event);
    }
}

/// Describes what becomes of a job whose command may no longer watch it, stop it or renew its lease.
fn describe_abandoned_job(name: &JobId, lease: Duration) -> String {
    format!(
        "the job continues for at most {}, until its lease expires; with a valid login, 'meseta logs -f {name}' follows it",
        Span(lease)
    )
}

/// Returns whether nothing of a job runs, for a reason that the states of its tasks do not show.
pub(super) fn is_stalled(job: &JobSummary) -> bool {
    let is_visible = matches!(job.waiting, None | Some(WaitReason::Starting | WaitReason::UnreachableAgent));
    job.running == 0 && !is_visible
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn note_about_an_abandoned_job_names_its_lease_and_the_command_that_follows_it() {
        let lease = Duration::from_secs(600);
        let note = describe_abandoned_job(&"sim".into(), lease);
        assert!(note.starts_with(&format!("the job continues for at most {}", Span(lease))), "{note}");
        assert!(note.contains("'meseta logs -f sim'"), "{note}");
    }
}
