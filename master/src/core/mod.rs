//! The master: which framework uses which resources, and what becomes of its tasks.
//!
//! Agents contribute resources, the allocator offers them to frameworks, and frameworks launch tasks on them.
//! [`Master`] is a [`Machine`]: it turns inputs into outputs, and neither waits nor reads clocks, files or
//! sockets.
//!
//! # Owners
//! Every fact has one owner. [`Master`] connects the owners, and has no tables of its own.
//!
//! | owner | facts |
//! |---|---|
//! | [`registry::State`] | what outlives this master: admitted, unreachable and gone agents, operator settings, frameworks, weights, maintenance |
//! | `agents`: [`Agents`] | registered agents with their resources; agents that arrive or leave |
//! | `frameworks`: [`Frameworks`] | frameworks with their tasks; subscriptions that wait for the registry |
//! | `offers`: [`Offers`] | outstanding offers |
//! | `inverse_offers`: [`InverseOffers`] | agents with scheduled maintenance, and the answers of their frameworks |
//! | `gangs`: [`Gangs`] | gangs that wait for resources, holds of planning frameworks, and the tasks that are preempted for them |
//! | `feed`: [`ClusterFeed`] | recent changes of agents and roles, for planning frameworks |
//! | `pace`: [`Pace`] | the times of allocations, and their pause after a failover |
//! | `permissions`: [`Permissions`] | the access policy, and the use that teams make of their limits |
//! | `recovery`: [`RecoveryState`] | the hold after a restore, the stamps, and the ledgers of the agents |
//! | `requests`: [`PendingRequests`] | requests that wait for the registry |
//! | [`Allocator`] | allocated resources by framework and role, filters, shares |
//!
//! An owner keeps its tables private, and its methods reach only the owners that their caller lends them.
//! The states of an agent are drawn
//! in [`agents::table`], those of a framework in [`frameworks::table`]: these two files contain all transitions.
//! Whatever concerns several owners, such as rescinding the offers of an agent that leaves, is a method of
//! [`Master`] in the folder of the owner that it is mostly about.
//!
//! # Changes of the registry
//! ```text
//!   a call, a timeout ──► Turn::propose ──► Output::Apply ──► the registry commits the operation
//!                                                                          │
//!   effects: rescind offers, notify, release ◄── State::apply ◄── Input::Applied
//! ```
//! Operations are committed in the order in which they were sent. `committed` applies each of them to the
//! registry's state once, and then calls what follows from it. If a request waits for the operation, it is
//! answered last.
//!
//! # Life of a task
//! ```text
//!   offers/          allocate ──► Offers ──► framework ──► Accept ──► validate ──► task STAGING, RunTask ──► agent
//!   tasks/           status update from the agent ──► state, released resources ──► Update ──► framework
//!                    Acknowledge ──► agent; after a terminal update, the task is completed
//!
//!   STAGING ──► STARTING ──► RUNNING ──► KILLING ──► FINISHED, FAILED, KILLED, ERROR
//!      └───────────┴────────────┴───────────┴──────► LOST, GONE            (the agent left for good)
//!      └───────────┴────────────┴───────────┴──────► UNREACHABLE ──┐       (the agent does not respond)
//!      ▲           ▲            ▲           ▲                      │
//!      └───────────┴────────────┴───────────┴──────────────────────┘       (the agent has returned)
//! ```
//!
//! Source of the behaviour: Mesos 1.11, `src/master/master.cpp`. `check` has the invariants that hold between
//! the owners.

pub mod agents;
mod bounded_map;
mod calls;
mod check;
mod committed;
pub mod config;
pub mod counters;
pub mod explain;
mod feed;
pub mod frameworks;
mod gangs;
mod input;
pub mod limits;
pub mod observer;
pub mod offers;
pub mod operations;
mod operator;
mod output;
mod permissions;
mod quotas;
mod recovery;
mod requests;
pub mod tasks;
mod turn;
mod view;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use access::{AccessPolicy, Subject};
use libactor::{Machine, Random, Time, Timers};
use protocol::messages::MasterInfo;
use protocol::resources::Interner;
use protocol::{AgentId, FrameworkId, MasterId, OfferId, Uuid};

use agents::silence::{MasterHosts, SilentHosts};
use agents::table::Agents;
use allocator::Allocator;
use counters::Counters;
use explain::Sampler;
use feed::ClusterFeed;
use frameworks::table::Frameworks;
use gangs::Gangs;
use offers::{InverseOffers, Offers, Pace};
use permissions::Permissions;
use recovery::RecoveryState;
use requests::PendingRequests;
use turn::Turn;

pub use config::{Bounds, MasterConfig};
pub use input::{Input, OperatorRequest, RequestId, Ticket};
pub use output::{Change, Output, RejectionKind, Response};

/// The master machine.
#[derive(Debug)]
pub struct Master {
    config: MasterConfig,
    info: MasterInfo,
    started_at: Time,
    /// Committed state of the registry. Shared with the replica until one of the two applies an operation.
    registry: Arc<registry::State>,
    permissions: Permissions,
    /// Newer than the table in `registry`, which lacks the changes of administrators.
    hosts: Arc<registry::AgentHosts>,
    /// Newer than the masters in `registry`, which lacks those that have joined in this term.
    master_hosts: MasterHosts,
    refused_agents: BTreeMap<AgentId, agents::OtherRelease>,
    next_ticket: Ticket,
    requests: PendingRequests,
    agents: Agents,
    silent_hosts: SilentHosts,
    frameworks: Frameworks,
    offers: Offers,
    inverse_offers: InverseOffers,
    pace: Pace,
    gangs: Gangs,
    feed: ClusterFeed,
    recovery: RecoveryState,
    /// Recent resources of agents and tasks.
    interner: Interner,
    sampler: Sampler,
    allocator: Box<dyn Allocator>,
    timers: Timers<Timer>,
    counters: Counters,
    /// Host names whose agents are offered. Absent: all are.
    whitelist: Option<BTreeSet<String>>,
    /// The UUID of the last operation: a random upper half, and a counter.
    last_operation: u128,
}

/// What is known of a peer whose link has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum PeerState {
    Exited,
    /// It does not respond, but may still be running.
    Unresponsive,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Timer {
    /// The next regular allocation.
    Batch,
    /// An allocation that an event has caused.
    Allocate,
    /// End of the time for an agent's answer to a ping.
    Ping(AgentId),
    /// End of the time in which a disconnected agent may register again.
    Reregister(AgentId),
    /// End of the time in which recovered agents may return to a new master.
    Recovery,
    /// End of the time in which one recovered agent may return. Set if its process exits during a return, or is refused.
    Return(AgentId),
    /// A refused agent has stopped its attempts to connect.
    RefusalExpiry(AgentId),
    /// A silent host reaches its next stage.
    Silence(AgentId),
    /// The next agent may become unreachable.
    Removal,
    RegistryGc,
    /// The agents get a stamp of the newest state.
    Stamps,
    /// End of the time in which frameworks may move their tasks off a draining agent.
    Moves(AgentId),
    /// End of the time in which the scheduler of a disconnected framework may return.
    Failover(FrameworkId),
    /// End of the time for the answer to an offer.
    Offer(OfferId),
    /// The next heartbeat on the stream of a framework.
    Heartbeat(FrameworkId),
}

impl Master {
    /// Returns a master with an empty registry. Its ID is derived from the seed, which must be unique.
    pub fn new(config: MasterConfig, seed: u64, now: Time, mut allocator: Box<dyn Allocator>) -> Self {
        let mut random = Random::new(seed);
        let id = MasterId::from(Uuid::from_random(random.next_u128()).to_string());
        let info = MasterInfo {
            domain: config.domain.clone(),
            id,
            pid: config.pid.clone(),
            hostname: config.hostname.clone(),
            version: config.version.clone(),
        };
        allocator.set_weights(&config.weights);
        let mut timers = Timers::default();
        timers.set(Timer::RegistryGc, now + config.registry_gc_interval);
        let mut master = Self {
            info,
            started_at: now,
            registry: Arc::default(),
            hosts: Arc::default(),
            master_hosts: MasterHosts::default(),
            refused_agents: BTreeMap::new(),
            permissions: Permissions::new(AccessPolicy {
                rules: config.rules.clone(),
                ..AccessPolicy::default()
            }),
            next_ticket: Ticket::default(),
            requests: PendingRequests::default(),
            agents: Agents::default(),
            silent_hosts: SilentHosts::default(),
            frameworks: Frameworks::new(config.max_completed_frameworks),
            offers: Offers::default(),
            inverse_offers: InverseOffers::default(),
            pace: Pace::new(config.allocation_interval),
            gangs: Gangs::default(),
            feed: ClusterFeed::default(),
            recovery: RecoveryState::default(),
            interner: Interner::default(),
            sampler: Sampler::default(),
            allocator,
            timers,
            counters: Counters::default(),
            // No agent is offered before the file was read.
            whitelist: config.whitelist.is_some().then(BTreeSet::new),
            last_operation: u128::from(random.next_u64()) << 64,
            config,
        };
        master.pace.schedule_regular_allocation(&mut master.timers, now);
        master
    }

    /// Takes over the state of the registry, before the first input. Its agents have the reregistration
    /// timeout to return.
    pub fn recover(&mut self, now: Time, mut registry: Arc<registry::State>) {
        Arc::make_mut(&mut registry).retain_recovery_keys();
        self.permissions.set_directory(registry.access.policy.directory.clone());
        self.agents.recover(&registry);
        self.hosts = registry.hosts.clone();
        self.master_hosts = MasterHosts::new(registry.masters.values().map(|member| &member.address));
        if !registry.admitted.is_empty() {
            self.timers.set(Timer::Recovery, now + self.config.agent_reregister_timeout);
        }
        for id in registry.admitted.keys() {
            self.silent_hosts.begin(now, id, now, &mut self.timers);
        }
        for (id, framework) in &registry.frameworks {
            self.recover_framework(now, id, framework);
        }
        if !registry.weights.is_empty() {
            // Operators have changed the weights since the flag was set.
            self.config.weights.clear();
        }
        self.registry = registry;
        self.recovery.load(&self.registry);
        self.allocator.set_weights(&self.weights());
        self.allocator.set_quotas(&self.registry.quotas);
        self.inverse_offers.set_schedule(&self.registry.maintenance);
        self.pace.pause_offers(&self.config, &self.registry, now);
    }

    /// Applies what follows from any turn. `earlier` is the number of outputs before the turn.
    fn finish_turn(&mut self, turn: &mut Turn<'_>, earlier: usize) {
        self.finish_drains(turn);
        self.permissions.limit_task_memory(&mut self.frameworks, &self.agents, turn);
        self.next_ticket = turn.next_ticket;
        self.apply_executor_limit(turn.now, &turn.out[earlier..]);
        self.record_changes(&turn.out[earlier..]);
    }
}

impl Machine for Master {
    type Input = Input;
    type Output = Output;

    fn handle(&mut self, now: Time, input: Input, out: &mut Vec<Output>) {
        let earlier = out.len();
        let turn = &mut Turn { now, out, next_ticket: self.next_ticket, subject: Subject::ADMIN };
        match input {
            Input::Scheduler { from, subject, call } => {
                turn.subject = subject;
                self.scheduler_call(turn, from, call);
            }
            Input::Agent { from, node, call } => self.agent_call(turn, from, node, call),
            Input::UnauthorizedAgent { from } => {
                self.reject_agent(turn, from, permissions::UNAUTHORIZED_AGENT.to_owned());
            }
            Input::Call { request_id, subject, framework_id, stream_id, call } => {
                turn.subject = subject;
                self.http_call(turn, request_id, framework_id, stream_id.as_deref(), call);
            }
            Input::Operator { request_id, subject, request } => {
                turn.subject = subject;
                self.operator_request(turn, request_id, request);
            }
            Input::Exited { pid } => {
                self.scheduler_disconnected(turn, &pid, PeerState::Exited);
                self.agent_disconnected(turn, &pid, PeerState::Exited);
            }
            Input::Unresponsive { pid } => {
                self.scheduler_disconnected(turn, &pid, PeerState::Unresponsive);
                self.agent_disconnected(turn, &pid, PeerState::Unresponsive);
                self.host_unresponsive(now, &pid);
            }
            Input::Applied { ticket, operation } => self.commit(turn, ticket, operation),
            Input::Explain { request_id, subject, question } => {
                let response = match self.explainer().explain(now, &subject, &question) {
                    Ok(explanations) => Response::Explained(explanations),
                    Err((kind, reason)) => Response::Rejected(kind, reason),
                };
                turn.respond(request_id, response);
            }
            Input::MaintenanceStatus { request_id } => {
                turn.respond(request_id, Response::Maintenance(self.maintenance_status()))
            }
            Input::ReadFeed { request_id, subject, query } => {
                turn.respond(request_id, self.read_feed(subject, &query))
            }
            Input::RecoveryStatus { request_id } => {
                turn.respond(request_id, Response::Recovery(self.comparison().recovery_report()))
            }
            Input::SchedulerWrote { revision } => self.scheduler_wrote(now, revision),
            Input::Hosts(hosts) => self.update_hosts(turn, hosts),
            Input::Refused(peers) => self.agents_refused(now, peers),
            Input::MasterAddresses(addresses) => self.master_hosts = MasterHosts::new(addresses.iter()),
            Input::Whitelist { hosts } => self.update_whitelist(turn, hosts),
            Input::Rules(rules) => self.permissions.set_rules(rules),
            Input::Directory(directory) => self.update_directory(turn, directory),
            Input::Inspect => {}
        }
        self.finish_turn(turn, earlier);
    }

    fn deadline(&self) -> Option<Time> {
        self.timers.next()
    }

    fn tick(&mut self, now: Time, out: &mut Vec<Output>) {
        while let Some(due) = self.timers.next()
            && let Some(timer) = self.timers.pop(now)
        {
            let earlier = out.len();
            let turn = &mut Turn { now, out, next_ticket: self.next_ticket, subject: Subject::ADMIN };
            match timer {
                Timer::Batch => self.batch_due(turn, due),
                Timer::Allocate => self.allocate(turn, due),
                Timer::Ping(id) => self.ping_due(turn, &id),
                Timer::Reregister(id) => self.reregister_due(turn, &id),
                Timer::Recovery => self.recovery_due(turn),
                Timer::Return(id) => self.return_due(turn, &id),
                Timer::RefusalExpiry(id) => self.refusal_due(now, &id),
                Timer::Moves(id) => self.check_drain_later(&id),
                Timer::Silence(id) => self.silence_due(turn, &id),
                Timer::Removal => self.removal_due(turn),
                Timer::RegistryGc => self.registry_gc_due(turn),
                Timer::Stamps => self.stamps_due(turn),
                Timer::Failover(id) if self.is_on_hold() => self.restart_failover_timeout(turn, &id),
                Timer::Failover(id) => {
                    self.remove_framework(turn, &id);
                }
                Timer::Offer(id) => self.rescind(turn, &id),
                Timer::Heartbeat(id) => self.heartbeat(turn, &id),
            }
            self.finish_turn(turn, earlier);
        }
    }

    fn check(&self) {
        self.check_invariants();
    }
}
