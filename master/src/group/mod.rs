//! A master process: its replica, and the master machine while that replica leads.
//!
//! ```text
//!   actor `masters`: edge ── Replica ── disk, other replicas, operators, subscribers
//!                     │ Lead, Deposed, Committed                       ▲ Propose
//!                     ▼                                                │
//!   actor `master`:  master_actor ── standby, or the shell of the master machine ── queues
//! ```
//! | part | content |
//! |---|---|
//! | [`Start`], [`GroupHandle`] | start and handle of a master |
//! | `access` | publishes tokens, revoked nodes and secrets |
//! | `edge` | executes the replica's outputs |
//! | `master_actor`, `standby` | the actor `master` |
//! | `replicated`, `handoff` | operations on their way to the replica and back |
//! | `resolver`, `metrics` | host names; metrics |
//! | `settings`, `settings_api` | follow and store the settings of the cluster |
//! | `member` | reports the ID of this master to others |

mod access;
mod edge;
mod handle;
mod handoff;
mod master_actor;
pub(crate) mod member;
mod metrics;
mod replicated;
mod resolver;
pub(crate) mod rotation;
mod settings;
mod settings_api;
mod standby;
mod start;

use std::sync::Arc;

use ::access::{AccessPolicy, SharedPolicy};
use libactor::detect::Watch;
use libactor::{Clock, Feeder, Machine, Node, SpawnError, shell};
use tokio::sync::watch;

pub use handle::{GroupHandle, TerminationReason};
pub use member::member_id_at;
pub use settings::{SettingsReader, SettingsUpdate};
pub use settings_api::settings_openapi;
pub use start::{MasterStart, Start};

use crate::edge::MasterContext;
use crate::edge::NAME;
use crate::edge::admin::external_secrets::ExternalSecrets;
use crate::edge::admin::masters;
use crate::edge::admin::secret_values::SecretValues;
use crate::edge::leader::Leader;
use crate::edge::process_info::ProcessInfo;
use crate::edge::store::{self, Revisions};
use ::registry::MemberId;
use ::registry::replication::{self, Input, Leadership, Parcel, Replica, ReplicaProblem};
use access::AccessPublisher;
use edge::GroupEdge;
use master_actor::MasterActor;
use metrics::{RegistryMetrics, ReplicaMetrics};
use resolver::Resolver;
use settings::SettingsFollower;

/// Capacity of the replica's mailbox; senders that can wait do so beyond it. Not in Mesos: enough for some seconds of
/// work.
const MAILBOX: usize = 16 * 1024;

/// Starts a master on a node, within the node's `LocalSet`. The node's `delegate` should be [`NAME`], so that `/state`
/// works as well as `/master/state`.
///
/// # Errors
/// The node already has a master, or is shutting down.
pub fn start(node: &Node, start: Start) -> Result<GroupHandle, SpawnError> {
    start_with_clock(node, start, node.clock().clone())
}

/// Starts a master whose replica uses another clock than the node. Tests that stop the node's clock need this, because
/// the masters would otherwise lose contact.
///
/// # Errors
/// See [`start`].
#[expect(clippy::too_many_lines, reason = "it only connects the parts, and has no branches")]
pub fn start_with_clock(node: &Node, start: Start, clock: Clock) -> Result<GroupHandle, SpawnError> {
    let Start { replica, recovered, storage, events, master, seed } = start;
    let MasterStart { config, flags, version, log_file, web, hooks, max_event_subscribers, .. } = master;
    let (leader, known) = watch::channel(Leader::Nobody);
    let (standing, stands) = watch::channel(Leadership::Leaderless);
    let (lead, leading) = watch::channel(None);
    let (end, ended) = watch::channel(None);
    let process_info = ProcessInfo { version, flags: flags.into(), started_at: node.clock().now(), log_file };
    let own = node.address().to_string();
    let feeder: Arc<Feeder<Input>> = Arc::default();
    let store = RegistryMetrics::new(node.metrics());
    let requests = Arc::new(masters::requests(feeder.clone(), node, store.store.clone()));
    let id = recovered.identity.id;
    let now = clock.now();
    let mut machine = Replica::new(replica, recovered, seed, now);
    // The first tick applies the committed log. The snapshot alone may be weeks old, and have tokens that were revoked since.
    let mut first_outputs = Vec::new();
    machine.tick(now, &mut first_outputs);
    let state = machine.state();
    let (publish_secrets, secrets) = watch::channel(state.secrets.clone());
    let mut secrets = SecretValues::new(secrets);
    secrets.external = ExternalSecrets::start(master.secret_resolver, node.clock());
    let stored = state.access.policy.clone();
    let policy = SharedPolicy::new(AccessPolicy { rules: config.rules.clone(), ..stored });
    crate::edge::access::protect(node, policy.clone());
    let asked = requests.clone();
    let site = MasterContext {
        web,
        hooks,
        rate_limits: Arc::new(master.rate_limits),
        ..MasterContext::new(node, process_info, known, policy.clone(), asked, secrets.clone())
    };
    let (publish_revisions, revisions) = watch::channel(Revisions::new());
    let mut settings = SettingsFollower::new(master.settings.clone(), master.store_quota);
    let (access, access_state) =
        AccessPublisher::start(&site, state, publish_secrets, publish_revisions, stands.clone())?;
    store::start(&site, revisions, access_state.clone(), settings.store_quota.clone())?;
    let mut master_actor =
        MasterActor::new(site, config, max_event_subscribers, seed, store, lead, end.clone())?;
    settings.follow(state, &mut master_actor);
    let edge = GroupEdge {
        settings,
        problem: add_readiness_check(node),
        master_actor,
        access,
        storage,
        events: Some(events),
        feeder,
        requests: requests.clone(),
        resolver: Resolver::new(),
        metrics: ReplicaMetrics::new(node.metrics()),
        lost: node.metrics().counter("masters/dropped_messages"),
        own,
        leader,
        standing,
        end,
        first_outputs,
        shell: None,
    };
    spawn_replica(node, id, machine, edge, clock)?;
    let handle = GroupHandle {
        node: node.clone(),
        standing: stands,
        ended,
        leading,
        requests,
        access_state,
        policy,
        secrets,
        settings: master.settings,
    };
    libactor::task::spawn_local(handle.clone().store_first_settings());
    libactor::task::spawn_local(handle.clone().store_rules());
    Ok(handle)
}

/// Starts the actors of the replica. If one of them cannot start, stops the master.
fn spawn_replica(
    node: &Node,
    id: MemberId,
    machine: Replica,
    edge: GroupEdge,
    clock: Clock,
) -> Result<(), SpawnError> {
    let requests = edge.requests.clone();
    let spawned = shell::spawn(node, replication::NAME, machine, edge, |install| {
        install.clock(clock);
        install.mailbox(MAILBOX);
        install.message::<Parcel>();
        install.message::<Watch>();
        masters::install(install, &requests);
    });
    let spawned = spawned.and_then(|_| member::report_id(node, id));
    if let Err(error) = spawned.and_then(|_| masters::serve_as_registrar(node, &requests)) {
        node.stop(replication::NAME);
        node.stop(NAME);
        return Err(error);
    }
    Ok(())
}

/// Makes the readiness of a node depend on the problem of its replica, which the result publishes.
fn add_readiness_check(node: &Node) -> watch::Sender<Option<ReplicaProblem>> {
    let (problem, current) = watch::channel(Some(ReplicaProblem::NoLeader));
    node.readiness().check("master", move || current.borrow().map(|problem| problem.to_string()));
    problem
}
