//! The way of a request from its handler to the machine's thread, and of its result back.

use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::time::Duration;

use access::{AccessPolicy, Subject};
use api::jobs::{MAX_WATCH, WatchQuery};
use api::{ApiError, ErrorCode};
use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use protocol::TaskId;
use router::{Failure, Json, Original};
use tokio::sync::oneshot;

use super::{Caller, subject_of};
use crate::core::{EventId, Jobs, Refusal};
use crate::limits::{EVENT_COALESCING, EVENT_WAIT, MAX_MESSAGE_CHARS, WATCH_COALESCING};
use crate::secrets::SecretReader;
use crate::uploads::Uploads;

/// Passes the result of an [`Errand`] to its handler.
pub(crate) type ErrandReply = Box<dyn FnOnce() + Send>;

/// Completes when the machine has received an errand.
pub(crate) type SchedulerFuture<'a> = Pin<Box<dyn Future<Output = Result<(), ApiError>> + Send + 'a>>;

/// The way to the machine. Tests replace the shell by a model.
pub(crate) trait Scheduler: Send + Sync {
    /// Passes an errand to the machine.
    fn send(&self, errand: Errand) -> SchedulerFuture<'_>;

    /// Returns the secrets of the cluster, if the scheduler runs in a master.
    fn secrets(&self) -> Option<&dyn SecretReader> {
        None
    }

    /// Returns the certificates of the ingress, and requests their next review.
    fn certificates(&self) -> Option<Arc<api::ingress::CertificateBundle>> {
        None
    }

    /// Returns the task whose token is in the value of a header `Authorization`.
    fn task_with_token(&self, _authorization: &str) -> Option<TaskId> {
        None
    }

    /// Returns the node that serves the requests. A model has none.
    fn node(&self) -> Option<&libactor::Node> {
        None
    }

    /// Returns the uploaded files, if the scheduler runs in a master.
    fn uploads(&self) -> Option<Arc<Uploads>> {
        None
    }

    /// Reports whether handlers may wait for other threads. A model runs them without a runtime.
    fn has_threads(&self) -> bool {
        true
    }
}

/// Work that a handler needs done on the machine's thread.
pub(crate) struct Errand {
    pub(crate) subject: Subject,
    own_task: Option<TaskId>,
    operation: Box<dyn FnOnce(&mut Caller<'_>) -> ErrandReply + Send>,
    pub(crate) timing: Timing,
    /// Receives the error for the client if the operation panics.
    pub(crate) on_panic: Option<oneshot::Sender<String>>,
    /// Lives as long as the handler waits.
    handler: Weak<()>,
}

/// The moments at which an [`Errand`] runs and responds.
#[derive(Clone, Debug, Default)]
pub(crate) struct Timing {
    /// Maximum age of the list of agents, if the result depends on them.
    pub(crate) agents_age: Option<Duration>,
    /// Whether the response may show changes that are not durable yet.
    pub(crate) responds_at_once: bool,
    /// Whether the result is right while a new leader has not decoded the waiting jobs.
    pub(crate) needs_only_running_work: bool,
    /// The change to wait for.
    pub(crate) watch: Option<WatchQuery>,
    /// The event whose successor to wait for.
    pub(crate) after_event: Option<EventId>,
}

impl Errand {
    /// Determines the job that a new errand waits for. It does not wait for a job that the client may not see, because
    /// that would reveal the job.
    pub(crate) fn resolve_watch(&mut self, jobs: &mut Jobs, policy: &AccessPolicy) {
        self.timing.watch = self.timing.watch.take().and_then(|watch| {
            let mut caller = Caller::new(jobs, policy, self.subject.clone());
            caller.confine_to(self.own_task.as_ref()).ok()?;
            let name = caller.find(&watch.name).ok()??;
            Some(WatchQuery { name, ..watch })
        });
    }

    /// Returns how much longer the errand waits for an event or for a change of its job, unless it is due.
    pub(crate) fn remaining_wait(&self, jobs: &Jobs, waited: Duration) -> Option<Duration> {
        if let Some(after) = self.timing.after_event {
            let timeout = if jobs.tables().events.last_id() == after { EVENT_WAIT } else { EVENT_COALESCING };
            return timeout.checked_sub(waited).filter(|remaining| !remaining.is_zero());
        }
        let watch = self.timing.watch.as_ref()?;
        let after = watch.after.as_ref()?;
        let job = jobs.tables().jobs.get(&watch.name)?;
        let mut timeout = Duration::from_millis(watch.timeout_ms).min(MAX_WATCH);
        if jobs.revisions.has_changed_since(jobs.tables(), &watch.name, Some(after)) {
            if job.ended_at.is_some() {
                return None;
            }
            timeout = timeout.min(WATCH_COALESCING);
        }
        timeout.checked_sub(waited).filter(|remaining| !remaining.is_zero())
    }

    /// Reports whether the client has disconnected.
    pub(crate) fn is_abandoned(&self) -> bool {
        self.handler.strong_count() == 0
    }

    /// Does the work.
    pub(crate) fn run(
        self,
        jobs: &mut Jobs,
        policy: &AccessPolicy,
        courier: Option<Arc<crate::delivery::Courier>>,
    ) -> ErrandReply {
        (self.operation)(&mut Caller { courier, ..Caller::new(jobs, policy, self.subject) })
    }
}

/// The scheduler as the client of one request may use it. Handlers get it as an extractor.
#[derive(Clone)]
pub(crate) struct ClientSession {
    pub(crate) scheduler: Arc<dyn Scheduler>,
    pub(crate) subject: Subject,
    /// The task whose token the client has sent.
    pub(crate) own_task: Option<TaskId>,
}

impl FromRequestParts<Arc<dyn Scheduler>> for ClientSession {
    type Rejection = Failure;

    async fn from_request_parts(parts: &mut Parts, scheduler: &Arc<dyn Scheduler>) -> Result<Self, Failure> {
        let Original(request) = Original::from_request_parts(parts, scheduler).await?;
        let mut own_task = None;
        if request.identity.role() == access::login::JOB_ROLE {
            // A master that was just deposed forwards the request without its token.
            let changed =
                || ApiError::new(ErrorCode::Unavailable, "cannot verify the token of the job; try again");
            let login = request.headers.get("authorization").and_then(|value| value.to_str().ok());
            own_task = Some(login.and_then(|login| scheduler.task_with_token(login)).ok_or_else(changed)?);
        }
        Ok(Self { scheduler: scheduler.clone(), subject: subject_of(&request), own_task })
    }
}

impl ClientSession {
    /// Runs an operation on the machine's thread, and returns its result.
    pub(crate) async fn ask<T: Send + 'static>(
        self,
        timing: Timing,
        operation: impl FnOnce(&mut Caller<'_>) -> Result<T, Refusal> + Send + 'static,
    ) -> Result<Json<T>, Failure> {
        Ok(Json(self.perform(timing, operation).await?))
    }

    /// Does the same as [`Self::ask`] for an operation that yields only a part of the response.
    pub(super) async fn perform<T: Send + 'static>(
        self,
        timing: Timing,
        operation: impl FnOnce(&mut Caller<'_>) -> Result<T, Refusal> + Send + 'static,
    ) -> Result<T, ApiError> {
        let (sender, receiver) = oneshot::channel();
        let own_task = self.own_task.clone();
        let operation = Box::new(move |caller: &mut Caller<'_>| -> ErrandReply {
            let result = caller.confine_to(own_task.as_ref()).and_then(|()| operation(caller));
            // An error means that the client has left.
            Box::new(move || drop(sender.send(result)))
        });
        let (on_panic, panicked) = oneshot::channel();
        let presence = Arc::new(());
        let errand = Errand {
            subject: self.subject,
            own_task: self.own_task,
            operation,
            timing,
            on_panic: Some(on_panic),
            handler: Arc::downgrade(&presence),
        };
        self.scheduler.send(errand).await?;
        match receiver.await {
            Ok(result) => result.map_err(ApiError::from),
            Err(_) => {
                if let Ok(message) = panicked.await {
                    return Err(ApiError::new(ErrorCode::Internal, message));
                }
                let message = "The scheduler of jobs is not available: it is failing over, \
                               and may have stored the change";
                Err(ApiError::new(ErrorCode::Unavailable, message))
            }
        }
    }
}

/// Returns the error for a request that has caused a panic.
pub(crate) fn client_error(message: &str) -> String {
    format!("the request has caused an internal error of the scheduler: {message:.MAX_MESSAGE_CHARS$}")
}

/// Returns the timing of a request that concerns only services, or attached jobs.
pub(super) fn for_running_work() -> Timing {
    Timing { needs_only_running_work: true, ..Timing::default() }
}

/// Returns the timing of a request whose result depends on the agents.
pub(super) fn with_agents(max_age: Duration) -> Timing {
    Timing { agents_age: Some(max_age), ..Timing::default() }
}
