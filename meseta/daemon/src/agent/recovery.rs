//! Recovery of an agent after a restart: its checkpoint, its port, and the settings.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use agent::checkpoint::{self, DiskStore, OpenCheckpoint};
use agent::containerizer::{LauncherKind, ProcessConfig};
use agent::core::checkpoint::{AgentRecord, ContainerSettings, ExecutorRecord, Record, RecordKey};
use agent::core::{AgentConfig, ReconfigurationPolicy, RecoveryMode};
use agent::shell::AgentHandle;
use libactor::Node;

use super::super::{CommandError, inspect_journal};
use crate::flags::Flags;
use crate::runtime::{ListenConfig, ListenError};

/// File with an ID that changes at each boot of the host. Source: Linux.
const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";

/// Opens the checkpoint in the work directory, or creates it.
pub(super) fn open_checkpoint(flags: &Flags, work_dir: &Path) -> Result<OpenCheckpoint, CommandError> {
    let strict = flags.switch("strict");
    // With --strict=false the operator expects damage, so a journal that was closed cleanly is inspected too.
    let inspect = |directory: &Path| inspect_journal::inspect("agent", directory, !strict);
    Ok(DiskStore::open_verified(&checkpoint::directory(work_dir), strict, &inspect)?)
}

/// Executors that a previous agent process has left, and that may still be running.
pub(super) struct PreviousExecutors<'a> {
    agent: &'a AgentRecord,
    executors: Vec<&'a ExecutorRecord>,
}

impl<'a> PreviousExecutors<'a> {
    /// Returns the executors in a checkpoint, or `None` if there are none to reconnect to.
    pub(super) fn find(flags: &Flags, checkpoint: &'a OpenCheckpoint) -> Option<Self> {
        let records = &checkpoint.records.0;
        let Some(Record::Agent(agent)) = records.get(&RecordKey::Agent) else { return None };
        let executors = records.values().filter_map(|record| match record {
            Record::Executor(executor) => Some(executor),
            _ => None,
        });
        let executors: Vec<_> = executors.collect();
        let rebooted = !agent.boot_id.is_empty() && agent.boot_id != boot_id();
        let reconnects = flags.text("recover") != Some("cleanup");
        (reconnects && !rebooted && !executors.is_empty()).then_some(Self { agent, executors })
    }

    /// Checks that the work directory has not moved: the executors, their cgroups and their sandboxes have its path.
    ///
    /// # Errors
    /// It was at another path.
    pub(super) fn check_work_dir(&self, moved_from: Option<&Path>) -> Result<(), CommandError> {
        let Some(previous) = moved_from else { return Ok(()) };
        Err(format!(
            "the work directory was at {previous} when its {running} running executors started, and they use that path. Start \
             the agent with the directory at {previous} until they have terminated, or reboot the host",
            previous = previous.display(),
            running = self.executors.len(),
        )
        .into())
    }

    /// Keeps the settings with which the containers were launched: with others, they could not be found.
    pub(super) fn keep_settings(&self, config: &mut ProcessConfig) {
        let Some(recorded) = &self.agent.containers else { return };
        let current = settings_to_record(config);
        let running = self.executors.len();
        for ((flag, recorded), (_, wanted)) in flags_of(recorded).into_iter().zip(flags_of(&current)) {
            if recorded != wanted {
                tracing::warn!(
                    "--{flag}={wanted} takes effect when the agent starts without running executors: {running} of them use {recorded}"
                );
            }
        }
        config.kind = launcher_kind(Some(&recorded.launcher));
        config.cgroups_root.clone_from(&recorded.cgroups_root);
        config.runtime_dir.clone_from(&recorded.runtime_dir);
        config.previous_isolation =
            (recorded.isolation != current.isolation).then(|| recorded.isolation.clone());
    }

    /// Also listens at the addresses at which the executors expect the agent.
    ///
    /// # Errors
    /// This host does not have an address any more, or another process uses it.
    pub(super) async fn listen(&self, node: &Node) -> Result<(), CommandError> {
        let unknown = SocketAddr::new(node.address().ip(), self.agent.info.port);
        let addresses = self.executors.iter().map(|executor| executor.agent_address.unwrap_or(unknown));
        for address in addresses.collect::<BTreeSet<_>>() {
            if address == node.address() {
                continue;
            }
            node.listen_also(address).await.map_err(|error| {
                format!(
                    "running executors expect this agent at {address}, but it cannot use that address: {error}. Make the address \
                     available and start again, or start once with --recover=cleanup, which kills all tasks"
                )
            })?;
            tracing::info!(%address, "also listening at the previous address, for running executors");
        }
        Ok(())
    }
}

/// Returns the flags that must stay the same while containers run, with their values.
fn flags_of(settings: &ContainerSettings) -> [(&'static str, String); 3] {
    [
        ("launcher", settings.launcher.clone()),
        ("cgroups_root", settings.cgroups_root.clone()),
        ("runtime_dir", settings.runtime_dir.display().to_string()),
    ]
}

/// Returns the settings that running containers depend on.
pub(super) fn settings_to_record(config: &ProcessConfig) -> ContainerSettings {
    let launcher = match config.kind {
        LauncherKind::Auto => "auto",
        LauncherKind::Cgroup => "linux",
        LauncherKind::Posix => "posix",
    };
    ContainerSettings {
        launcher: launcher.to_owned(),
        cgroups_root: config.cgroups_root.clone(),
        runtime_dir: config.runtime_dir.clone(),
        isolation: config.isolation.clone(),
    }
}

/// Parses a value of `--launcher`.
pub(super) fn launcher_kind(text: Option<&str>) -> LauncherKind {
    match text {
        Some("linux") => LauncherKind::Cgroup,
        Some("posix") => LauncherKind::Posix,
        _ => LauncherKind::Auto,
    }
}

/// Opens the agent's socket. With `--port=0` it uses the previous port if that is free.
pub(super) async fn bind(
    listen: ListenConfig,
    actor: &str,
    checkpoint: &OpenCheckpoint,
) -> Result<Node, ListenError> {
    let previous = checkpoint.records.0.get(&RecordKey::Agent).and_then(|record| match record {
        Record::Agent(agent) => Some(agent.info.port),
        _ => None,
    });
    if let (0, Some(port)) = (listen.port, previous)
        && let Ok(node) = (ListenConfig { port, ..listen.clone() }).bind(actor).await
    {
        return Ok(node);
    }
    listen.bind(actor).await
}

/// Adds the settings for recovery to the configuration of the agent.
pub(super) fn configure(flags: &Flags, config: &mut AgentConfig) {
    flags.assign_duration("recovery_timeout", &mut config.recovery_timeout);
    flags.assign_duration("executor_reregistration_timeout", &mut config.executor_reregistration_timeout);
    config.recover = match flags.text("recover") {
        Some("cleanup") => RecoveryMode::Cleanup,
        _ => RecoveryMode::Reconnect,
    };
    config.reconfiguration_policy = match flags.text("reconfiguration_policy") {
        Some("equal") => ReconfigurationPolicy::Equal,
        Some("additive") => ReconfigurationPolicy::Additive,
        _ => ReconfigurationPolicy::Compatible,
    };
    config.boot_id = boot_id();
}

/// Returns the ID of the host's boot. An empty ID means that reboots go undetected.
fn boot_id() -> String {
    let path = boot_id_file();
    match std::fs::read_to_string(&path) {
        Ok(text) => text.trim().to_owned(),
        Err(error) => {
            tracing::warn!(path = %path.display(), %error, "cannot read the boot ID; host reboots will go undetected");
            String::new()
        }
    }
}

/// Tests simulate a reboot with `MESETA_BOOT_ID_FILE`, which only debug builds read.
fn boot_id_file() -> PathBuf {
    let override_file = if cfg!(debug_assertions) { std::env::var_os("MESETA_BOOT_ID_FILE") } else { None };
    override_file.map_or_else(|| BOOT_ID.into(), PathBuf::from)
}

/// Logs which executors continue without the agent, and what the operator can do with them.
pub(super) async fn log_shutdown(handle: &AgentHandle, signal: i32) {
    let Some(snapshot) = handle.snapshot().await else { return };
    let count_executors = |checkpoint: bool| {
        let frameworks =
            snapshot.frameworks.values().filter(|framework| framework.info.checkpoint == checkpoint);
        frameworks.map(|framework| framework.executors.len()).sum::<usize>()
    };
    let (running, stopped) = (count_executors(true), count_executors(false));
    tracing::info!(
        signal,
        "shutting down; {running} executors keep running{}. Restart the agent with the same --work_dir within {:?} to \
         reconnect to them, or with --recover=cleanup to kill them. SIGUSR1 instead of SIGTERM stops all executors",
        match stopped {
            0 => String::new(),
            stopped => format!(", {stopped} without checkpoints are stopped"),
        },
        snapshot.config.recovery_timeout,
    );
}
