//! `meseta master`: runs a master.
//!
//! | module | contents |
//! |---|---|
//! | `flags` | the struct with all flags |
//! | `config`, `scheduling` | flags for the configuration of the master and its allocator |
//! | `setting_names`, `settings`, [`settings_commands`] | the flags that the registry stores for all masters |
//! | `membership` | `--id`, `--peers` and `--join` |
//! | [`zookeeper`] | advice and replacements for `--zk` |
//! | `zookeeper_port` | publishes the leader to clients of ZooKeeper |
//! | [`log_entries`] | `meseta cluster master log` |
//! | `hooks`, `authorizer`, [`web`] | programs as plug-ins, and the web interface |
//! | `storage` | opens or creates the registry in the work directory |
//! | `founding` | keeps a master that has lost its work directory from founding a second cluster |
//! | `inquiry` | tells a slow master from an absent one |
//! | `authority`, `missed_rotation` | the certificate authority of the cluster |
//! | `admission`, `names` | decide which nodes get a certificate, and for which names |
//! | `cluster_check` | compares the flags with the cluster that the master belongs to |
//! | [`repair`] | `meseta cluster master repair` |
//! | [`recover`], `staging` | `meseta cluster master recover`, and the atomic change of the work directory |
//! | `rejoin` | the start of old and of empty masters after a recovery |

mod admission;
mod authority;
mod authorizer;
mod cluster_check;
mod config;
mod flags;
pub(crate) mod founding;
mod hooks;
mod inquiry;
pub mod log_entries;
mod membership;
mod missed_rotation;
mod names;
pub mod recover;
pub(crate) mod rejoin;
pub mod repair;
mod rules;
mod scheduling;
mod setting_names;
mod settings;
pub mod settings_commands;
mod staging;
mod storage;
pub mod web;
pub mod zookeeper;
mod zookeeper_port;

use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, bail};
use libactor::login::Token;
use libactor::{Node, Pid};
use master::core::MasterConfig;
use master::group::{self, GroupHandle, MasterStart, Start};
use registry::replication::{self, Leadership, MembersRequest, Recovered, ReplicaConfig};
use tokio::time::timeout;

use self::authorizer::Authorizer;
pub use self::config::LoginRequirementFlags;
pub use self::flags::MasterFlags;
use self::founding::FoundingDoubts;
use self::inquiry::Inquiry;
use self::membership::{Bootstrap, Membership, RegistryStorage, format_members};
use self::settings::{MasterSettings, master_config};
use self::storage::OpenedRegistry;
use crate::flags::{FlagError, FlagSources, FlagValues, InvalidFlag};
use crate::login::LoginService;
use crate::migrations::{self, StateKind};
use crate::node::diagnosis::{RecordedRun, RunRecord};
use crate::node::listen::ListenConfig;
use crate::node::report::{self, ProcessInfo};
use crate::process::memory::{return_large_allocations, unmap_startup_code};
use crate::process::signals::{SurvivedSignals, TerminationSignals};
use crate::process::work_dir::WorkDir;
use crate::process::{self, random_seed};
use crate::program::Program;

/// Time that a leader which shuts down waits for its successor.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(2);

/// Runs a master until it fails or a signal ends it.
///
/// # Errors
/// The master cannot start.
pub fn run(arguments: &[String], program: &Program) -> Result<ExitCode> {
    process::block_on(async {
        // Installed first, so that a signal during the start ends the master in the same way as later.
        let survived = SurvivedSignals::listen(false)?;
        let signals = TerminationSignals::listen()?;
        libactor::task::retain_blocking_thread();
        let values = Arc::new(load_flags(arguments)?);
        serve(&values, program, signals, survived).await.map_err(|error| values.explain(error))
    })
}

/// Reads the flags of a master from all their sources.
///
/// # Errors
/// A source cannot be read, or has an invalid flag.
pub fn load_flags(arguments: &[String]) -> Result<FlagValues, FlagError> {
    let sources = FlagSources::of_daemon("master", &["/etc/mesos-master"]);
    let mut values = FlagValues::load::<MasterFlags>(arguments, &sources)?;
    values.discover("ip")?;
    if cli::arguments::old_names::own_command() == Some("master") {
        zookeeper::translate(&mut values)?;
    }
    Ok(values)
}

/// Checks the flags as the start of a master does, without a change to the host.
///
/// # Errors
/// A flag is missing or invalid.
pub fn check_flags(values: &FlagValues, program: &Program) -> Result<()> {
    MasterSetup::new(&values.parse()?, values, program)?;
    Ok(())
}

/// Describes a master with these flags, for `meseta doctor`.
pub fn run_record(flags: &MasterFlags, values: &FlagValues, program: &Program) -> RunRecord {
    let record = RunRecord::new(program).with_flags(values, &flags.logins, flags.replication.masters());
    record.at(&flags.work_dir, flags.address.ip, flags.port)
}

/// The checked settings of a master that has not started yet.
struct MasterSetup {
    listen: ListenConfig,
    join_token: Option<Token>,
    membership: Membership,
    master: MasterStart,
    authorizer: Option<Authorizer>,
}

impl MasterSetup {
    fn new(flags: &MasterFlags, values: &FlagValues, program: &Program) -> Result<Self, InvalidFlag> {
        let mut listen = ListenConfig::new(&flags.address, flags.port, &flags.replication.masters())?;
        flags.http.apply(&mut listen.http);
        listen.policy = flags.logins.policy(|| flags.required_logins.rules())?;
        listen.https = flags.logins.https_certificate()?;
        listen.workers = flags.worker_threads;
        flags.authority.check(flags.logins.insecure)?;
        let join_token = flags.join.token()?;
        let membership =
            Membership::from_flags(&flags.replication, listen.advertise_port.unwrap_or(listen.port))?;
        zookeeper::reject(flags, values)?;
        flags.zookeeper_clients.check(values)?;
        let process = ProcessInfo::new(values, flags.log.served_file("master"));
        let of_host = MasterConfig {
            hostname: flags.address.hostname(),
            whitelist: flags.offers.whitelist()?,
            ..MasterConfig::default()
        };
        let mut master = start_parameters(master_config(flags, program.plugins, of_host)?, process, program);
        flags.scheduler.check()?;
        master.store_quota = flags.scheduler.store_quota.bytes();
        master.max_event_subscribers = flags.history.max_operator_event_stream_subscribers;
        master.hooks = hooks::find(flags)?;
        master.secret_resolver = hooks::find_resolver(flags)?;
        let authorizer = Authorizer::find(flags)?;
        master.web = web::settings(program, listen.policy.as_deref());
        master.rate_limits = flags.rate_limits.clone().unwrap_or_default();
        if let Some(policy) = &listen.policy {
            policy.accounts.set_own_rules(master.config.rules.clone());
        }
        flags.provider.provider(flags.logins.insecure)?;
        Ok(Self { listen, join_token, membership, master, authorizer })
    }
}

/// Returns the start parameters of a master: its configuration, and what it reports about this process.
pub fn start_parameters(mut config: MasterConfig, process: ProcessInfo, program: &Program) -> MasterStart {
    env!("CARGO_PKG_VERSION").clone_into(&mut config.version);
    let mut start = MasterStart::new(config);
    start.flags = process.flags;
    start.log_file = process.log_file;
    start.version = program.version.clone();
    start
}

async fn serve(
    values: &Arc<FlagValues>,
    program: &Program,
    mut signals: TerminationSignals,
    survived: SurvivedSignals,
) -> Result<ExitCode> {
    let flags: MasterFlags = values.parse()?;
    let MasterSetup { mut listen, join_token, membership, mut master, mut authorizer } =
        MasterSetup::new(&flags, values, program)?;
    let work_dir = WorkDir::lock(&flags.work_dir, StateKind::Master)?;
    let log = flags.log.own.start_in(work_dir.path(), "master")?;
    let mut run = RecordedRun::begin(run_record(&flags, values, program), work_dir.path(), "master");
    survived.handle(&log);
    process::raise_open_file_limit();
    listen.max_connections = master::core::limits::max_connections(process::open_file_limit());
    membership.choose_advertised_ip(&mut listen).await?;
    let policy = listen.policy.clone();
    let hostname = master.config.hostname.clone();
    master.web.directory = flags.webui_dir.clone().filter(|directory| web::is_usable(directory));
    master.web.audit_log = policy.is_some().then(|| work_dir.path().join("audit.log"));

    let publisher = flags.zookeeper_clients.listen(listen.ip)?;
    let node = listen.bind(master::NAME, &program.version).await?;
    node.readiness().set_starting(true);
    report::adjust_log_over_http(&node, log);
    prepare_directory(&node, &flags, work_dir.path(), policy.is_some())?;
    check_founding(&flags, &membership, work_dir.path(), join_token.is_some())?;
    run.serve(&node)?;
    let token = join_token.clone();
    let inquiry = Inquiry::new(node.clock().clone());
    let protect = authority::protect(&node, &inquiry, policy.as_ref(), &hostname, &membership, token, &flags);
    let Some(admission) = unless_ended(&mut signals, protect).await.transpose()? else {
        return Ok(ExitCode::SUCCESS);
    };
    let rejoin = rejoin::membership(&node, &inquiry, &membership, work_dir.path());
    let Some(initial) = unless_ended(&mut signals, rejoin).await else { return Ok(ExitCode::SUCCESS) };

    let opened = open_registry(&node, &flags, values, &membership, &initial, work_dir.path()).await?;
    founding::revoke(work_dir.path())?;
    let settings = MasterSettings::install(values, &flags, program.plugins, &mut master, policy.clone())?;
    let id = opened.recovered.identity.id;
    let backups = flags.backups.config(id, work_dir.path(), settings.backups.subscribe())?;
    let replica = ReplicaConfig { hostname, tick: flags.replication.raft_tick(), ..replica_config(&node) };
    if let Some(authorizer) = &mut authorizer {
        Arc::make_mut(&mut master.config.rules).acls = authorizer.refresh().await;
    }
    let handle = start_group(&node, replica, opened, master)?;
    if let Some(authorizer) = authorizer {
        libactor::task::spawn_local(authorizer.follow(handle.policy(), node.clock().clone()));
    }
    if let Some(policy) = &policy {
        access::follow::follow(&node, policy.accounts.clone(), handle.access(), handle.clone().caught_up());
        LoginService::start(&node, &handle, policy.clone(), settings.provider.subscribe())?;
    }
    if let Some(admission) = &admission {
        admission.use_registry(&node, &handle, &membership, join_token);
    }
    if let Some(publisher) = publisher {
        libactor::task::spawn_local(publisher.follow(handle.clone(), node.clock().clone()));
    }
    let zk_port = flags.zookeeper_clients.zk_port;
    settings.scheduler.embed(&node, &handle, policy.as_deref(), work_dir.path(), backups, zk_port).await?;
    node.readiness().set_starting(false);
    unmap_startup_code();

    let failure = wait_for_end(&node, &handle, &flags, &membership, signals).await;
    process::limit_shutdown();
    node.shutdown().await;
    match failure {
        None => Ok(ExitCode::SUCCESS),
        // The message is in the log already. If that is a file, it is printed too.
        Some(message) if flags.log.own.output.file("master").is_some() => bail!(message),
        Some(_) => Ok(ExitCode::FAILURE),
    }
}

/// Waits for a step of the start that depends on other masters. Returns `None` if a signal ends the master first.
async fn unless_ended<T>(signals: &mut TerminationSignals, step: impl Future<Output = T>) -> Option<T> {
    tokio::select! {
        biased;
        signal = signals.next() => {
            tracing::info!(signal, "shutting down");
            None
        }
        result = step => Some(result),
    }
}

fn check_founding(
    flags: &MasterFlags,
    membership: &Membership,
    work_dir: &Path,
    has_join_token: bool,
) -> Result<()> {
    if flags.replication.registry == RegistryStorage::ReplicatedLog {
        let doubts = FoundingDoubts { requires_init: flags.replication.require_init, has_join_token };
        founding::check(work_dir, membership, doubts)?;
    }
    Ok(())
}

/// Completes an interrupted recovery, and upgrades the data of an earlier release.
fn prepare_directory(node: &Node, flags: &MasterFlags, work_dir: &Path, has_keys: bool) -> Result<()> {
    rejoin::prepare(node, work_dir)?;
    let keys = || if has_keys { migrations::stored_keys(work_dir) } else { Ok(Default::default()) };
    Ok(migrations::upgrade_master(work_dir, &flags.backups.directory(work_dir), keys)?)
}

/// Opens the registry, logs the start, and checks that no other master has the same ID. A new registry gets the
/// membership `initial`, which a recovery makes differ from that of the flags.
async fn open_registry(
    node: &Node,
    flags: &MasterFlags,
    values: &FlagValues,
    membership: &Membership,
    initial: &Membership,
    work_dir: &Path,
) -> Result<OpenedRegistry> {
    let own_address = node.address().to_string();
    let opened = match flags.replication.registry {
        RegistryStorage::ReplicatedLog => storage::open(initial, work_dir, &own_address)?,
        RegistryStorage::InMemory => storage::create_in_memory(membership, &own_address)?,
    };
    return_large_allocations();
    report::log_flags(values);
    cluster_check::warn_about_members(membership, opened.created);
    log_start(membership, &opened, &node.pid(master::NAME));
    let Recovered { identity, snapshot, .. } = &opened.recovered;
    let registered = snapshot.state.masters.get(&identity.id).map(|member| &member.address);
    cluster_check::reject_duplicate(node, identity.id, registered).await?;
    Ok(opened)
}

/// Waits until the master ends or must end. Returns the logged message if it has failed.
async fn wait_for_end(
    node: &Node,
    handle: &GroupHandle,
    flags: &MasterFlags,
    membership: &Membership,
    mut signals: TerminationSignals,
) -> Option<String> {
    tokio::select! {
        biased;
        ended = handle.ended() => ended.failed.then_some(ended.message),
        error = cluster_check::watch_leadership(node, handle, flags.replication.quorum, membership) => {
            tracing::error!("{error}");
            Some(error.to_string())
        }
        signal = signals.next() => {
            tracing::info!(signal, "shutting down");
            hand_over(handle).await;
            None
        }
    }
}

/// Transfers the leadership to another master, if this one leads. The others would otherwise notice its end
/// only after the election timeout.
async fn hand_over(handle: &GroupHandle) {
    if *handle.leadership().borrow() == Leadership::Leading {
        // The master shuts down in any case.
        let _ = timeout(HANDOVER_TIMEOUT, handle.request(MembersRequest::Transfer { to: None })).await;
    }
}

/// Starts a single master whose registry is in a work directory, or else in memory.
///
/// # Errors
/// The registry cannot be opened, or a master runs on the node already.
pub fn start_single(node: &Node, master: MasterStart, work_dir: Option<&Path>) -> Result<GroupHandle> {
    let membership = Membership { id: None, bootstrap: Bootstrap::SingleMaster };
    let address = node.address().to_string();
    let opened = match work_dir {
        Some(work_dir) => storage::open(&membership, work_dir, &address)?,
        None => storage::create_in_memory(&membership, &address)?,
    };
    start_group(node, replica_config(node), opened, master)
}

fn replica_config(node: &Node) -> ReplicaConfig {
    let config = ReplicaConfig::new(node.pid(replication::NAME), node.pid(master::NAME));
    ReplicaConfig { migrations: migrations::REGISTRY, ..config }
}

fn start_group(
    node: &Node,
    replica: ReplicaConfig,
    opened: OpenedRegistry,
    master: MasterStart,
) -> Result<GroupHandle> {
    let OpenedRegistry { recovered, storage, events, .. } = opened;
    Ok(group::start(node, Start { replica, recovered, storage, events, master, seed: random_seed()? })?)
}

fn log_start(membership: &Membership, opened: &OpenedRegistry, pid: &Pid) {
    let Recovered { identity, snapshot, .. } = &opened.recovered;
    let cluster = identity.cluster.map_or("none yet".to_owned(), |cluster| cluster.to_string());
    tracing::info!(id = %identity.id, %cluster, registry = opened.location, "listening on {pid}");
    if opened.created && !snapshot.state.masters.is_empty() {
        let members = snapshot.state.masters.iter().map(|(id, member)| (id, &member.address));
        tracing::info!(members = format_members(members), "new cluster created");
    }
    if let Bootstrap::Join(masters) = &membership.bootstrap
        && snapshot.state.masters.is_empty()
    {
        tracing::info!(
            "waiting to be added to the cluster: run 'meseta cluster master --master={} add {}={}'",
            masters.join(","),
            identity.id,
            pid.address()
        );
    }
}
