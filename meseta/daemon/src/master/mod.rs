//! `meseta master`: runs a master.
//!
//! | module | contents |
//! |---|---|
//! | [`flags`] | declarations of the flags |
//! | [`config`] | configuration of the master and its replica |
//! | [`scheduling`] | allocator, sorters, priorities and preemption |
//! | [`hooks`] | programs as hooks |
//! | [`membership`] | `--id`, `--peers` and `--join` |
//! | [`registry`] | opens or creates the registry in the work directory |
//! | [`cluster_check`] | compares the flags with the cluster that the master belongs to |
//! | [`mesos_flags`] | flags of Mesos that have another meaning or no effect |

mod cluster_check;
mod config;
mod flags;
mod hooks;
pub mod membership;
mod mesos_flags;
pub mod registry;
mod scheduling;

use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use ::registry::replication::{self, Leadership, MembersRequest, Recovered, ReplicaConfig};
use libactor::{Node, Pid};
use master::group::{self, GroupHandle, MasterStart, Start, TerminationReason};
use tokio::time::timeout;

use self::flags::FLAGS;
use self::membership::{Bootstrap, Membership, format_members};
use self::registry::OpenedRegistry;
use super::{Command, CommandError, daemon};
use crate::flags::{FlagError, FlagSources, Flags, Positional};
use crate::memory::{release_startup_pages, return_large_allocations};
use crate::runtime::{self, SurvivedSignals, TerminationSignals};
use crate::security;
use crate::work_dir::WorkDir;

pub const COMMAND: Command = Command {
    name: "master",
    synopsis: "--work_dir=DIR [--id=N --peers=1=HOST:PORT,2=HOST:PORT,3=HOST:PORT] [flags]",
    actions: &[],
    summary: "run a master",
    flags: FLAGS,
    hidden: false,
    run: run_master,
};

/// Time that a leader which shuts down waits for its successor.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(2);

fn run_master(arguments: &[String]) -> Result<ExitCode, CommandError> {
    runtime::block_on(async {
        // Installed first, so that a signal during the start ends the master in the same way as later.
        let survived = SurvivedSignals::listen(false)?;
        run(arguments, TerminationSignals::listen()?, survived).await
    })
}

fn load_flags(arguments: &[String]) -> Result<Flags, FlagError> {
    Flags::load(
        "master",
        FLAGS,
        Positional::None,
        arguments,
        &FlagSources::of_daemon("master", &["/etc/mesos-master"]),
    )
    .map(|flags| super::old_names::adapt("master", flags))
}

/// Checks the flags as the start of a master does, without a change to the host.
pub(super) fn check_flags(arguments: &[String]) -> Result<Flags, CommandError> {
    let flags = load_flags(arguments)?;
    let listen = daemon::listen_config(&flags)?;
    let membership = Membership::from_flags(&flags, listen.advertise_port.unwrap_or(listen.port))?;
    mesos_flags::reject_unsupported(&flags, &membership)?;
    config::raft_tick(&flags)?;
    config::master_config(&flags)?;
    hooks::from_flags(&flags)?;
    flags.required("work_dir")?;
    Ok(flags)
}

async fn run(
    arguments: &[String],
    mut signals: TerminationSignals,
    survived: SurvivedSignals,
) -> Result<ExitCode, CommandError> {
    let flags = load_flags(arguments)?;
    let mut listen = daemon::listen_config(&flags)?;
    let membership = Membership::from_flags(&flags, listen.advertise_port.unwrap_or(listen.port))?;
    mesos_flags::reject_unsupported(&flags, &membership)?;
    let tick = config::raft_tick(&flags)?;
    let mut master = daemon::master_start(&flags, "master", config::master_config(&flags)?);
    master.hooks = hooks::from_flags(&flags)?;
    let work_dir = WorkDir::lock(Path::new(flags.required("work_dir")?), "master")?;
    let log = daemon::start_log(&flags, "master", "INFO")?;
    survived.handle(&log);
    runtime::raise_open_file_limit();
    membership.choose_advertised_ip(&mut listen).await?;
    let (policy, join_token) = (listen.policy.clone(), listen.join_token.take());
    master.web = crate::web::settings(&flags, policy.as_deref(), Some(work_dir.path()));
    let node = listen.bind(master::NAME).await?;
    node.readiness().set_starting(true);
    daemon::adjust_log_over_http(&node, log);
    let admission = tokio::select! {
        biased;
        signal = signals.next() => {
            tracing::info!(signal, "shutting down");
            return Ok(ExitCode::SUCCESS);
        }
        protected = security::master::protect(&node, policy.as_deref(), &flags, &membership, join_token, work_dir.path()) => protected?,
    };
    let own_address = node.address().to_string();
    let opened = registry::open(&flags, &membership, work_dir.path(), &own_address)?;
    return_large_allocations();
    crate::heap::prefer_speed();
    daemon::log_flags(&flags);
    tokio::task::spawn_local(release_startup_pages(node.clock().clone()));
    mesos_flags::warn_about_members(&membership, opened.created);
    log_start(&membership, &opened, &node.pid(master::NAME));
    let Recovered { identity, snapshot, .. } = &opened.recovered;
    let registered = snapshot.state.masters.get(&identity.id).map(|member| &member.address);
    cluster_check::reject_duplicate(&node, identity.id, registered).await?;
    let replica = ReplicaConfig {
        hostname: daemon::hostname(&flags),
        tick,
        ..ReplicaConfig::new(node.pid(replication::NAME), node.pid(master::NAME))
    };
    let OpenedRegistry { recovered, storage, events, .. } = opened;
    let (seed, logs_to_file) = (daemon::random_seed()?, flags.text("log_dir").is_some());
    let handle = group::start(&node, Start { replica, recovered, storage, events, master, seed })?;
    security::access::follow(&node, policy, handle.access(), handle.clone().caught_up());
    admission.iter().for_each(|admission| admission.use_registry(&handle));
    super::scheduler::embed(&node, &handle, &flags).await?;
    node.readiness().set_starting(false);
    let ended = tokio::select! {
        biased;
        ended = handle.ended() => ended,
        message = cluster_check::watch_leadership(&node, &handle, &flags, &membership) => {
            tracing::error!("{message}");
            TerminationReason { message, failed: true }
        }
        signal = signals.next() => {
            tracing::info!(signal, "shutting down");
            hand_over(&handle).await;
            TerminationReason { message: String::new(), failed: false }
        }
    };
    node.shutdown().await;
    match ended.failed {
        // The message is in the log already. If that is a file, it is printed too.
        true if logs_to_file => Err(ended.message.into()),
        true => Ok(ExitCode::FAILURE),
        false => Ok(ExitCode::SUCCESS),
    }
}

/// Transfers the leadership to another master, if this one leads. The others would otherwise notice its end only after the
/// election timeout.
async fn hand_over(handle: &GroupHandle) {
    if *handle.leadership().borrow() == Leadership::Leading {
        // The master shuts down in any case.
        let _ = timeout(HANDOVER_TIMEOUT, handle.request(MembersRequest::Transfer { to: None })).await;
    }
}

/// Starts a single master whose registry is in memory.
///
/// # Errors
/// The system has no source of randomness, or a master runs on the node already.
pub fn start_in_memory(node: &Node, master: MasterStart) -> Result<GroupHandle, CommandError> {
    let membership = Membership { id: None, bootstrap: Bootstrap::SingleMaster };
    let opened = registry::create_in_memory(&membership, &node.address().to_string())?;
    let OpenedRegistry { recovered, storage, events, .. } = opened;
    let replica = ReplicaConfig::new(node.pid(replication::NAME), node.pid(master::NAME));
    let start = Start { replica, recovered, storage, events, master, seed: daemon::random_seed()? };
    Ok(group::start(node, start)?)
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
            "waiting to be added to the cluster: run 'meseta masters --master={} add {}={}'",
            masters.join(","),
            identity.id,
            pid.address()
        );
    }
}
