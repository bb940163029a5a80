//! The master's connections to the outside: HTTP APIs, metrics, undelivered messages.
//!
//! | module | content |
//! |---|---|
//! | [`mirror`], [`snapshot`], `search_index`, [`usage`], [`view`] | copies of the machine's state, and how to request them |
//! | [`pages`], [`filter`], [`v0`] | JSON of the older endpoints |
//! | [`scheduler`] | the scheduler API with its streams and hooks, and why there are no offers |
//! | [`operator`], [`messages`], [`events`] | the operator API, and its event stream |
//! | [`admin`] | tokens, secrets, masters, quotas, weights and maintenance |
//! | [`sandboxes`] | finds and kills tasks, and reads their files and usage from agents |
//! | [`store`] | the key-value store of frameworks |
//! | [`web`] | the web interface |
//! | [`routes`], [`own_api`] | the routes of Mesos's endpoints, and the router of Meseta's own API |
//! | [`access`](mod@self::access), [`subject`], [`view_rights`] | identities and permissions of clients |
//! | [`libprocess`] | drivers and agents of Apache Mesos |
//! | [`refusals`] | agents that run another release |
//! | [`metrics`] | metrics of the master, its frameworks and its allocator |
//! | [`undelivered`] | messages that could not be sent |

pub(crate) mod access;
pub(crate) mod admin;
pub(crate) mod events;
pub(crate) mod filter;
pub(crate) mod hook;
pub(crate) mod hosted_allocator;
pub(crate) mod leader;
pub(crate) mod libprocess;
pub(crate) mod limits;
mod messages;
pub(crate) mod metrics;
pub(crate) mod mirror;
pub(crate) mod operator;
pub(crate) mod own_api;
pub(crate) mod pages;
pub(crate) mod process_info;
pub(crate) mod refusals;
#[cfg(test)]
mod response_structure;
pub(crate) mod responses;
pub(crate) mod routes;
pub(crate) mod sandboxes;
#[cfg(test)]
mod scale_tests;
pub(crate) mod scheduler;
mod search_index;
pub(crate) mod snapshot;
pub(crate) mod store;
pub(crate) mod subject;
#[cfg(test)]
mod test_cluster;
pub mod undelivered;
mod usage;
mod v0;
pub(crate) mod view;
pub(crate) mod view_rights;
pub(crate) mod web;

use std::sync::{Arc, Mutex};

use ::access::SharedPolicy;
use ::files::Files;
use libactor::http::Readers;
use libactor::shell::ShellHandle;
use libactor::{Node, PendingRequests, RequestId};
use protocol::rate_budget::RateBudgets;
use tokio::sync::watch;

use crate::core::{Input, RejectionKind, Response};
use admin::masters::ReplicaRequests;
use admin::secret_values::SecretValues;
use events::EventHub;
use hook::Hook;
use leader::{Leader, LeaderGate};
use limits::MAX_PENDING_REQUESTS;
use pages::Pages;
use process_info::ProcessInfo;
use responses::unavailable_reason;
use scheduler::hooks::Hooks;
use scheduler::rate_limits::{CallThrottle, RateLimits};
use scheduler::streams::SchedulerStreams;
use view::{Feeder, MAX_SNAPSHOT_REQUESTS, View};
use web::WebSettings;
use web::topics::LivePages;

/// Name of the master's actor.
pub const NAME: &str = "master";

/// Virtual path of the log file.
const LOG: &str = "/master/log";

/// Decodes large request bodies, two at a time for one principal and eight for all. Not in Mesos: each needs a thread,
/// and memory of several times its size.
static LARGE_BODIES: Readers = Readers::new(2);

/// State shared by the successive actors `master` of a node.
#[derive(Clone, Debug)]
pub(crate) struct MasterContext {
    pub(crate) node: Node,
    pub(crate) process_info: Arc<ProcessInfo>,
    /// The hosts of agents, as the replica of this master has them.
    pub(crate) hosts: watch::Sender<Arc<registry::AgentHosts>>,
    /// The addresses of all masters, as `host:port`.
    pub(crate) master_addresses: watch::Sender<Vec<String>>,
    /// The revision of the built-in scheduler's last write.
    pub(crate) scheduler_revision: watch::Sender<u64>,
    /// The known leader.
    pub(crate) leader: watch::Receiver<Leader>,
    pub(crate) files: Files,
    pub(crate) web: WebSettings,
    pub(crate) rate_limits: Arc<RateLimits>,
    pub(crate) hooks: Vec<Arc<dyn Hook>>,
    pub(crate) policy: SharedPolicy,
    pub(crate) replica: Arc<ReplicaRequests>,
    pub(crate) secrets: SecretValues,
}

impl MasterContext {
    /// Creates the shared state. Attaches the log file if there is one.
    pub(crate) fn new(
        node: &Node,
        process_info: ProcessInfo,
        leader: watch::Receiver<Leader>,
        policy: SharedPolicy,
        replica: Arc<ReplicaRequests>,
        secrets: SecretValues,
    ) -> Self {
        let files = Files::new();
        if let Some(log) = &process_info.log_file
            && let Err(error) = files.attach(LOG, log)
        {
            tracing::warn!(%error, "cannot serve the log file");
        }
        let process_info = Arc::new(process_info);
        Self {
            node: node.clone(),
            master_addresses: watch::Sender::default(),
            hosts: watch::Sender::default(),
            scheduler_revision: watch::Sender::default(),
            process_info,
            leader,
            files,
            web: WebSettings::default(),
            rate_limits: Arc::default(),
            hooks: Vec::new(),
            policy,
            replica,
            secrets,
        }
    }
}

/// State shared by the HTTP handlers of an actor `master`.
pub(crate) struct Api {
    pub(crate) node: Node,
    pub(crate) feeder: Arc<Feeder>,
    pub(crate) gate: LeaderGate,
    pub(crate) process_info: Arc<ProcessInfo>,
    pub(crate) view: Arc<View>,
    pub(crate) pages: Arc<Pages>,
    pub(crate) requests: PendingRequests<Input, Response>,
    pub(crate) streams: Arc<SchedulerStreams>,
    pub(crate) hub: Arc<EventHub>,
    pub(crate) live: LivePages,
    pub(crate) files: Files,
    pub(crate) web: WebSettings,
    pub(crate) rate_limits: Arc<RateLimits>,
    pub(crate) throttle: Mutex<CallThrottle>,
    /// The changes of members that each manager of teams has requested.
    pub(crate) member_changes: Mutex<RateBudgets<String>>,
    /// The machine's time for the calls and requests of each member.
    pub(crate) time_shares: ::access::TimeShares,
    pub(crate) hooks: Hooks,
    pub(crate) replica: Arc<ReplicaRequests>,
    pub(crate) policy: SharedPolicy,
    pub(crate) secrets: SecretValues,
}

impl Api {
    /// Creates the state of a leading actor or of a standby.
    pub(crate) fn new(site: &MasterContext, leads: bool, max_subscribers: usize) -> Arc<Self> {
        let MasterContext { node, process_info, hooks, policy, secrets, .. } = site.clone();
        let feeder = Arc::new(Feeder::default());
        let view = Arc::new(View::new(feeder.clone(), || Input::Inspect, MAX_SNAPSHOT_REQUESTS));
        let open = node.metrics().gauge("master/event_queue_http_requests");
        let subscribers = node.metrics().gauge("master/operator_event_stream_subscribers");
        let shared = node.metrics().counter("master/http_cache_hits");
        // The allocator is a part of the machine, and shares its queue.
        for name in [
            "master/event_queue_messages",
            "allocator/event_queue_dispatches",
            "allocator/mesos/event_queue_dispatches",
        ] {
            let feeder = feeder.clone();
            node.metrics().pulled(name, move || feeder.queued() as f64);
        }
        let hooks = Hooks::new(hooks, view.clone(), policy.clone(), secrets.external.clone());
        Arc::new(Self {
            gate: LeaderGate::new(site.leader.clone(), leads),
            pages: Arc::new(Pages::new(view.clone(), process_info.clone(), shared)),
            process_info,
            view,
            requests: PendingRequests::new(feeder.clone(), MAX_PENDING_REQUESTS).with_gauge(open),
            streams: scheduler::streams::streams(feeder.clone(), &node),
            hub: EventHub::new(feeder.clone(), &node, max_subscribers, subscribers),
            live: LivePages::new(),
            rate_limits: site.rate_limits.clone(),
            throttle: Mutex::default(),
            member_changes: Mutex::default(),
            time_shares: ::access::TimeShares::new(
                node.clock().clone(),
                policy.clone(),
                limits::MEMBER_INPUTS,
            ),
            web: site.web.clone(),
            hooks,
            files: site.files.clone(),
            replica: site.replica.clone(),
            policy,
            secrets,
            feeder,
            node,
        })
    }

    /// Connects the handlers to the running actor.
    pub(crate) fn begin(&self, shell: &ShellHandle<Input>) {
        self.feeder.open(shell.clone());
    }

    /// Sends a request to the machine and waits for its response.
    pub(crate) async fn request(&self, input: impl FnOnce(RequestId) -> Input) -> Response {
        self.request_from(None, input).await
    }

    /// Does the same in the turn of a client, whom the input names too.
    pub(crate) async fn request_for(
        &self,
        subject: ::access::Subject,
        input: impl FnOnce(RequestId, ::access::Subject) -> Input,
    ) -> Response {
        let place = self.time_shares.acquire_if_limited(&subject).await;
        self.request_from(place, |request_id| input(request_id, subject)).await
    }

    /// Feeds an input in the turn of its client, and waits if the mailbox is full.
    pub(crate) async fn feed_in_turn(&self, input: Input) -> Result<(), libactor::FeedError> {
        let place = match input.client() {
            Some(client) => self.time_shares.acquire_if_limited(client).await,
            None => None,
        };
        self.feeder.feed_from(place, input).await
    }

    async fn request_from(
        &self,
        place: libactor::shell::InputPlace,
        input: impl FnOnce(RequestId) -> Input,
    ) -> Response {
        let answer = self.requests.try_request_from(place, input).await;
        answer.unwrap_or_else(|error| {
            Response::Rejected(RejectionKind::Unavailable, unavailable_reason(error).to_owned())
        })
    }

    /// Ends all pending requests and streams: the term is over, or the actor has stopped.
    pub(crate) fn close(&self) {
        self.gate.close();
        self.requests.close();
        self.feeder.close();
        self.view.close();
        self.streams.close();
        self.hub.close();
        self.live.close();
    }
}
