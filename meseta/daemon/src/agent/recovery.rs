//! Recovery of an agent after a restart: its checkpoint, its port, and the settings.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use agent::checkpoint::{self, DiskStore, OpenCheckpoint};
use agent::core::checkpoint::{AgentRecord, ContainerSettings, ExecutorRecord, Record, RecordKey};
use agent::core::{AgentConfig, ReconfigurationPolicy, RecoveryMode};
use agent::shell::AgentHandle;
use anyhow::{Result, anyhow, bail};
use clap::{Args, ValueEnum};
use containerizer::{LauncherKind, ProcessConfig, has_recorded_containers, has_running_containers};
use libactor::Node;
use libactor::security::is_remote;
use protocol::wire::common::VersionInfo;

use super::containers::LauncherName;
use crate::flags::parsers::duration;
use crate::migrations;
use crate::node::listen::{ListenConfig, ListenError};
use crate::process::journal;

/// File with an ID that changes at each boot of the host. Source: Linux.
const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";

/// Flags for the restart of an agent.
#[derive(Debug, Args)]
#[command(rename_all = "snake_case", next_help_heading = "Recovery")]
pub struct RecoveryFlags {
    /// How to treat executors left by the previous agent process. 'reconnect' keeps them running. 'cleanup' kills
    /// them, unregisters the agent and exits, so the next start registers a new agent. 'stop' stops their tasks with
    /// their grace periods and exits, as for a shutdown of the host.
    #[arg(long, value_name = "NAME", default_value = "reconnect")]
    recover: RecoverAction,
    /// Exit if the checkpoint is damaged; with --no-strict, set the unreadable part aside and continue.
    #[arg(long, default_value_t = true)]
    strict: bool,
    /// How resources and attributes may change across a restart: 'equal' allows no changes, 'additive' allows
    /// additions, and 'compatible' allows any change that leaves room for the running tasks.
    #[arg(long, value_name = "NAME", default_value = "compatible")]
    reconfiguration_policy: AllowedChanges,
    /// How long executors wait for a stopped agent to restart, if their framework uses checkpoints.
    #[arg(long, value_name = "DURATION", default_value = "15mins", value_parser = duration)]
    recovery_timeout: Duration,
    /// How long a restarted agent waits for its executors to reconnect.
    #[arg(long, value_name = "DURATION", default_value = "2secs", value_parser = duration)]
    executor_reregistration_timeout: Duration,
}

/// The values of `--recover`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum RecoverAction {
    Reconnect,
    Cleanup,
    Stop,
}

/// The values of `--reconfiguration_policy`.
#[derive(Clone, Copy, Debug, ValueEnum)]
enum AllowedChanges {
    Equal,
    Additive,
    Compatible,
}

impl RecoveryFlags {
    /// Returns how long the start may be delayed, if the previous agent process may have left executors.
    pub(super) fn max_delay(&self, has_executors: bool) -> Option<Duration> {
        match self.recover {
            RecoverAction::Reconnect => has_executors.then_some(self.recovery_timeout / 4),
            RecoverAction::Cleanup | RecoverAction::Stop => Some(Duration::ZERO),
        }
    }

    /// Returns whether the agent starts in order to run tasks.
    pub(super) fn accepts_tasks(&self) -> bool {
        self.recover == RecoverAction::Reconnect
    }

    /// Returns whether the agent only starts in order to stop the tasks of its previous process.
    pub(super) fn stops_tasks(&self) -> bool {
        self.recover == RecoverAction::Stop
    }

    /// Opens the checkpoint in the work directory, or creates it.
    ///
    /// # Errors
    /// The checkpoint cannot be opened, or is damaged although `--strict` is set.
    pub fn open_checkpoint(&self, work_dir: &Path) -> Result<OpenCheckpoint> {
        // With --strict=false the operator expects damage, so a journal that was closed cleanly is inspected
        // too.
        let inspect = |directory: &Path| journal::inspect("agent", directory, !self.strict);
        Ok(DiskStore::open_verified(&checkpoint::directory(work_dir), self.strict, &inspect)?)
    }

    /// Requests a delegated parent for the containers' cgroups, unless containers still use the configured one.
    pub(super) fn choose_cgroups_root(&self, config: &mut ProcessConfig, checkpoint: &OpenCheckpoint) {
        migrations::unprotect_cgroups(&config.cgroups_root);
        let recorded = match checkpoint.records.0.get(&RecordKey::Agent) {
            Some(Record::Agent(agent)) => agent.containers.as_ref(),
            _ => None,
        };
        let is_in_use = recorded.is_some_and(|recorded| {
            recorded.cgroups_root == config.cgroups_root
                && (PreviousExecutors::find(self, checkpoint).is_some()
                    || has_running_containers(&recorded.runtime_dir))
        });
        if !is_in_use {
            config.request_delegation();
        }
    }

    /// Applies the flags to the configuration of an agent.
    pub fn apply(&self, config: &mut AgentConfig) {
        config.recovery_timeout = self.recovery_timeout;
        config.executor_reregistration_timeout = self.executor_reregistration_timeout;
        config.recover = match self.recover {
            RecoverAction::Reconnect | RecoverAction::Stop => RecoveryMode::Reconnect,
            RecoverAction::Cleanup => RecoveryMode::Cleanup,
        };
        config.reconfiguration_policy = match self.reconfiguration_policy {
            AllowedChanges::Equal => ReconfigurationPolicy::Equal,
            AllowedChanges::Additive => ReconfigurationPolicy::Additive,
            AllowedChanges::Compatible => ReconfigurationPolicy::Compatible,
        };
        config.boot_id = boot_id();
    }
}

/// Executors that a previous agent process has left, and that may still be running.
pub(super) struct PreviousExecutors<'a> {
    agent: &'a AgentRecord,
    executors: Vec<&'a ExecutorRecord>,
}

impl<'a> PreviousExecutors<'a> {
    /// Returns the executors in a checkpoint, or `None` if there are none to reconnect to.
    pub(super) fn find(flags: &RecoveryFlags, checkpoint: &'a OpenCheckpoint) -> Option<Self> {
        let records = &checkpoint.records.0;
        let Some(Record::Agent(agent)) = records.get(&RecordKey::Agent) else { return None };
        let executors = records.values().filter_map(|record| match record {
            Record::Executor(executor) => Some(executor),
            _ => None,
        });
        let executors: Vec<_> = executors.collect();
        let rebooted = !agent.boot_id.is_empty() && agent.boot_id != boot_id();
        let reconnects = flags.recover != RecoverAction::Cleanup;
        (reconnects && !rebooted && !executors.is_empty()).then_some(Self { agent, executors })
    }

    /// Reports whether all their containers have been removed. The checkpoint may lack the ends of the last second.
    pub(super) fn have_ended(&self, runtime_dir: &Path) -> bool {
        let mut recorded = self.agent.containers.iter().map(|settings| settings.runtime_dir.as_path());
        !has_recorded_containers(runtime_dir) && !recorded.any(has_recorded_containers)
    }

    /// Checks that the work directory has not moved: the executors, their cgroups and their sandboxes have
    /// its path.
    ///
    /// # Errors
    /// It was at another path.
    pub(super) fn check_work_dir(&self, moved_from: Option<&Path>) -> Result<()> {
        let Some(previous) = moved_from else { return Ok(()) };
        bail!(
            "the work directory was at {previous} when its {running} running executors started, and they use that path. Start \
             the agent with the directory at {previous} until it has removed their containers, or reboot the host",
            previous = previous.display(),
            running = self.executors.len(),
        )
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
        config.kind = LauncherName::from_str(&recorded.launcher, false).unwrap_or(LauncherName::Auto).into();
        config.cgroups_root.clone_from(&recorded.cgroups_root);
        config.runtime_dir.clone_from(&recorded.runtime_dir);
        config.previous_isolation =
            (recorded.isolation != current.isolation).then(|| recorded.isolation.clone());
    }

    /// Returns the address of the previous agent process, if the host has lost it.
    pub(super) fn lost_address(&self) -> Option<IpAddr> {
        let addresses: BTreeSet<_> =
            self.executors.iter().map(|executor| executor.agent_address.ip()).collect();
        addresses.into_iter().find(|ip| is_remote(*ip))
    }

    /// Also listens at the addresses at which the executors expect the agent.
    ///
    /// # Errors
    /// Another process uses such an address. Or custom executors need one that the host lacks, and the agent
    /// `awaits_address`. Built-in executors need no address: the agent connects to their Unix sockets.
    pub(super) async fn listen(&self, node: &Node, awaits_address: bool) -> Result<()> {
        let has_custom =
            self.executors.iter().any(|executor| !executor.command_executor && !executor.info.is_default());
        let addresses = self.executors.iter().map(|executor| executor.agent_address);
        for address in addresses.collect::<BTreeSet<_>>() {
            let is_lost = is_remote(address.ip());
            if is_lost && has_custom && awaits_address {
                bail!(
                    "custom executors expect this agent at {address}, but this host lacks that address. Restore the network \
                     and start again, or start once with --recover=cleanup, which kills all tasks"
                );
            }
            if address == node.address() {
                continue;
            }
            if is_lost {
                tracing::warn!(
                    %address,
                    "this host has lost the previous address: built-in executors continue, but custom ones cannot reconnect"
                );
                continue;
            }
            node.listen_also(address).await.map_err(|error| {
                anyhow!(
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

/// Opens the agent's socket. With `--port=0` it uses the previous port if that is free.
pub(super) async fn bind(
    listen: ListenConfig,
    actor: &str,
    version: &VersionInfo,
    checkpoint: &OpenCheckpoint,
) -> Result<Node, ListenError> {
    let previous = checkpoint.records.0.get(&RecordKey::Agent).and_then(|record| match record {
        Record::Agent(agent) => Some(agent.info.port),
        _ => None,
    });
    if let Some(port) = previous.filter(|_| listen.port == 0)
        && let Ok(node) = (ListenConfig { port, ..listen.clone() }).bind(actor, version).await
    {
        return Ok(node);
    }
    listen.bind(actor, version).await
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
    let running = count_executors(true);
    let stopped = count_executors(false);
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
