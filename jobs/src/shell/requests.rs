//! The way of an HTTP request to the active scheduler, which may be that of another master.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use access::messages::MASTER;
use api::secrets::{MAX_LISTED_USES, SecretUse};
use api::{ApiError, ErrorCode};
use libactor::http::{HttpRequest, HttpResponse, LabeledMetrics, StatusCode, forward};
use libactor::{Install, SpawnError, Stateless};
use tokio::sync::oneshot;

use super::server::ServerInput;
use super::supervisor::contain_future;
use super::{Destination, JobsService};
use crate::http::{self, ClientSession, Errand, Scheduler, SchedulerFuture, Timing, client_error};
use crate::limits::{AGENTS_AGE, FAILOVER_WAIT};
use crate::secrets::SecretReader;
use crate::uploads::{ChunkResponse, TeamUploads, Uploads};

/// The reason why no scheduler handles a request. A later attempt may succeed.
#[derive(Debug, thiserror::Error)]
enum Unavailable {
    #[error("too many requests are waiting")]
    Overloaded,
    #[error("it is failing over, and may have stored the change")]
    FailingOver,
    #[error("it is still reading the waiting jobs")]
    Decoding,
    #[error("the masters disagree about their leader")]
    Disagreement,
    #[error("no response from the leading master at {leader}, which may have stored the change: {error}")]
    Forwarding { leader: SocketAddr, error: std::io::Error },
    #[error("{0}")]
    Inactive(String),
}

impl Unavailable {
    fn message(&self) -> String {
        format!("The scheduler of jobs is not available: {self}")
    }

    fn response(&self) -> HttpResponse {
        HttpResponse::text(StatusCode::SERVICE_UNAVAILABLE, self.message())
    }
}

/// Adds routes to those of the scheduler. With the box, only this crate compiles the handling of requests.
type FurtherRoutes<'a> = Box<dyn FnOnce(&mut Install<Stateless>) + 'a>;

impl JobsService {
    pub(super) fn install_routes(
        self: &Arc<Self>,
        further_routes: FurtherRoutes<'_>,
    ) -> Result<(), SpawnError> {
        let routes = http::router(self.clone());
        let service = self.clone();
        let native = move |install: &mut Install<Stateless>| {
            further_routes(install);
            let serve = move |request| service.clone().serve_native(routes.clone(), request);
            install.route("/v1/targets/services", "targets for Prometheus", serve.clone());
            install.route("/v1/jobs", "services and jobs; see 'meseta help reference/api'", serve);
        };
        self.node.spawn_with(router::ACTOR, |_| Stateless, native)?;
        for (adapter, factory) in self.config.adapters.iter().enumerate() {
            for route in factory.routes {
                let service = self.clone();
                let install = move |install: &mut Install<Stateless>| {
                    install.route("/", route.help, move |request| {
                        service.clone().serve_adapted(adapter, request)
                    });
                };
                self.node.spawn_with(route.actor, |_| Stateless, install)?;
            }
        }
        Ok(())
    }

    /// Adds the metrics of jobs and teams to those of the node, while its scheduler is the active one.
    pub(super) fn install_metrics(self: &Arc<Self>) {
        let weak = Arc::downgrade(self);
        self.node.collect_labeled_metrics(move |request| {
            let service = weak.upgrade();
            async move { service?.metrics(http::subject_of(&request)).await }
        });
    }

    async fn metrics(self: Arc<Self>, subject: access::Subject) -> Option<LabeledMetrics> {
        if matches!(*self.destination.borrow(), Destination::Elsewhere(_)) {
            return Some(LabeledMetrics::default());
        }
        let _permit = self.requests.try_acquire(subject.clone())?;
        let session = ClientSession { scheduler: self.clone(), subject, own_task: None };
        let timing = Timing { responds_at_once: true, ..Timing::default() };
        Some(session.ask(timing, |caller| Ok(caller.metrics())).await.ok()?.0)
    }

    /// Returns the uploads of the next team, if this scheduler is the active one and knows all jobs.
    pub(crate) async fn upload_references(
        self: Arc<Self>,
        after: Option<protocol::TeamName>,
    ) -> Option<ChunkResponse> {
        let session = ClientSession { scheduler: self, subject: access::Subject::ADMIN, own_task: None };
        let response = session.ask(Timing::default(), move |caller| {
            let is_settled = caller.jobs.recovery().hold().is_none();
            Ok(is_settled.then(|| ChunkResponse::References(TeamUploads::next(caller.jobs, after.as_ref()))))
        });
        response.await.ok()?.0
    }

    /// Returns the first active jobs that need a secret, if this scheduler is the active one.
    pub async fn secret_users(
        self: Arc<Self>,
        team: protocol::TeamName,
        secret: String,
    ) -> Option<Vec<SecretUse>> {
        let mut destinations = self.destination.subscribe();
        let is_here = |destination: &Destination| {
            matches!(destination, Destination::Machine(_) | Destination::PartialMachine(_))
        };
        self.wait_briefly(async { drop(destinations.wait_for(is_here).await) }).await;
        let session = ClientSession { scheduler: self, subject: access::Subject::ADMIN, own_task: None };
        let response = session.ask(Timing::default(), move |caller| {
            let users: Vec<_> = caller.jobs.secret_users(&team, &secret).take(MAX_LISTED_USES).collect();
            Ok(users)
        });
        Some(response.await.ok()?.0)
    }

    async fn serve_native(self: Arc<Self>, routes: axum::Router, request: HttpRequest) -> HttpResponse {
        // A watch waits for a long time. Many of them must not keep out the requests that change jobs.
        let may_wait = [api::jobs::WATCH, api::events::LIST].contains(&router::path_of(&request).as_str());
        let permits = if may_wait { &self.watches } else { &self.requests };
        let response = match permits.try_acquire(http::subject_of(&request)) {
            Some(_permit) => match self.pass_on(request).await {
                Passed::Here(request) => match contain_future(router::serve(routes, request)).await {
                    Ok(response) => return response,
                    Err(panic) => {
                        HttpResponse::text(StatusCode::INTERNAL_SERVER_ERROR, client_error(&panic.message))
                    }
                },
                Passed::Answered(response) => response,
            },
            None => Unavailable::Overloaded.response(),
        };
        router::with_error_code(response)
    }

    async fn serve_adapted(self: Arc<Self>, adapter: usize, request: HttpRequest) -> HttpResponse {
        let Some(_permit) = self.requests.try_acquire(http::subject_of(&request)) else {
            return Unavailable::Overloaded.response();
        };
        let request = match self.pass_on(request).await {
            Passed::Here(request) => Box::new(request),
            Passed::Answered(response) => return response,
        };
        let agents_age = (self.config.adapters[adapter].shows_agents)(&request).then_some(AGENTS_AGE);
        let (client, response) = oneshot::channel();
        let subject = http::subject_of(&request);
        if let Err(unavailable) =
            self.feed(&subject, ServerInput::Adapted { adapter, request, client }, agents_age).await
        {
            return unavailable.response();
        }
        response.await.unwrap_or_else(|_| Unavailable::FailingOver.response())
    }

    /// Waits for an active scheduler. Unless that is the one of this node, it also obtains the response.
    async fn pass_on(&self, request: HttpRequest) -> Passed {
        let is_forwarded = request.is_forwarded();
        let is_known = |destination: &Destination| match destination {
            Destination::Machine(_) | Destination::PartialMachine(_) => true,
            // The sender may have learned of this master's election before the scheduler here has.
            Destination::Elsewhere(_) => !is_forwarded,
            Destination::Nowhere(_) => false,
        };
        let mut destinations = self.destination.subscribe();
        self.wait_briefly(async { drop(destinations.wait_for(is_known).await) }).await;
        let destination = self.destination.borrow().clone();
        Passed::Answered(match destination {
            Destination::Machine(_) | Destination::PartialMachine(_) => match http::rejection(&request) {
                Some(rejection) => rejection,
                None => return Passed::Here(request),
            },
            Destination::Elsewhere(_) if is_forwarded => Unavailable::Disagreement.response(),
            Destination::Elsewhere(leader) => self.forward_to(leader, request).await,
            Destination::Nowhere(reason) => Unavailable::Inactive(reason).response(),
        })
    }

    async fn wait_briefly(&self, event: impl Future<Output = ()>) {
        tokio::select! {
            biased;
            () = event => {}
            () = self.node.clock().sleep(FAILOVER_WAIT) => {}
        }
    }

    /// Passes a request to the machine of this node, after a list of the agents that is not older than
    /// `agents_age`. The principals take turns, so that the requests of one do not wait behind all those of another.
    async fn feed(
        &self,
        subject: &access::Subject,
        input: ServerInput,
        agents_age: Option<Duration>,
    ) -> Result<(), Unavailable> {
        let needs_all_jobs =
            !matches!(&input, ServerInput::Native(errand) if errand.timing.needs_only_running_work);
        if needs_all_jobs {
            let mut destinations = self.destination.subscribe();
            let is_over = |destination: &Destination| !matches!(destination, Destination::PartialMachine(_));
            self.wait_briefly(async { drop(destinations.wait_for(is_over).await) }).await;
        }
        let mut listed = self.agents_listed.subscribe();
        let now = self.node.clock().now();
        // The first read that completes may have started before the request.
        for _ in 0..2 {
            let listed_at = *listed.borrow_and_update();
            if agents_age.is_none_or(|age| listed_at + age >= now && listed_at <= self.node.clock().now()) {
                break;
            }
            self.agents_wanted.notify_one();
            self.wait_briefly(async { listed.changed().await.expect("the service must own the sender") })
                .await;
        }
        let input =
            ServerInput::InTurn { request: Box::new(input), turn: self.time_shares.acquire(subject).await };
        let destination = self.destination.borrow().clone();
        let shell = match destination {
            Destination::PartialMachine(_) if needs_all_jobs => return Err(Unavailable::Decoding),
            Destination::Machine(shell) | Destination::PartialMachine(shell) => shell,
            Destination::Elsewhere(_) | Destination::Nowhere(_) => return Err(Unavailable::FailingOver),
        };
        shell.feed(input).await.map_err(|_| Unavailable::FailingOver)
    }

    /// Lets the leader handle a request. A redirect would not do: clients drop their login when the host
    /// changes.
    async fn forward_to(&self, leader: SocketAddr, request: HttpRequest) -> HttpResponse {
        let mut destinations = self.destination.subscribe();
        let deposed = async move {
            let still_leads =
                |known: &Destination| matches!(known, Destination::Elsewhere(address) if *address == leader);
            // An error means that the service has ended.
            let _ = destinations.wait_for(|known| !still_leads(known)).await;
        };
        match forward(&self.node, leader, MASTER, request, deposed).await {
            Ok(response) => response,
            Err(error) => Unavailable::Forwarding { leader, error }.response(),
        }
    }
}

/// A request after the search for the active scheduler.
enum Passed {
    /// The scheduler of this node must handle it.
    Here(HttpRequest),
    /// It was forwarded or rejected.
    Answered(HttpResponse),
}

impl Scheduler for JobsService {
    fn task_with_token(&self, authorization: &str) -> Option<protocol::TaskId> {
        Some(self.logins.holder(authorization).ok()?.task_id)
    }

    fn certificates(&self) -> Option<Arc<api::ingress::CertificateBundle>> {
        self.certificates_wanted.notify_one();
        self.certificates.borrow().clone()
    }

    fn node(&self) -> Option<&libactor::Node> {
        Some(&self.node)
    }

    fn uploads(&self) -> Option<Arc<Uploads>> {
        self.uploads.get().cloned()
    }

    fn secrets(&self) -> Option<&dyn SecretReader> {
        self.config.courier.secrets.as_deref()
    }

    fn send(&self, errand: Errand) -> SchedulerFuture<'_> {
        Box::pin(async move {
            let agents_age = errand.timing.agents_age;
            let subject = errand.subject.clone();
            let fed = self.feed(&subject, ServerInput::Native(errand), agents_age).await;
            fed.map_err(|unavailable| ApiError::new(ErrorCode::Unavailable, unavailable.message()))
        })
    }
}
