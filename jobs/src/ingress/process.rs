//! One process of HAProxy, with a connection to its runtime API.
//!
//! The servers of a backend are slots with the names `s0`, `s1` and so on. Instances enter and leave them without
//! a reload, and their open streams continue.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, IoSlice, Write};
use std::net::SocketAddr;
use std::os::fd::AsRawFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use libactor::Time;
use nix::sys::memfd::{MFdFlags, memfd_create};
use nix::sys::resource::{Resource, getrlimit};
use nix::sys::signal::{Signal, kill};
use nix::sys::socket::{ControlMessage, MsgFlags, sendmsg};
use nix::unistd::{Pid, Uid, setgid, setgroups, setuid};
use protocol::TeamName;
use protocol::directory::MAX_PROXY_THREADS;
use protocol::directory::PROXY_USER;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::haproxy::slot_count;
use super::limits::{COMMAND_TIMEOUT, KEEP_ALIVE, MAX_CONNECTIONS};
use super::reloads::{ReloadCauses, RetiredLoad};
use super::routing::{BackendPool, Routing};
use super::settings::BalancerSettings;
use super::sockets::make_inheritable;

/// Arguments of HAProxy: stay in the foreground, and read the configuration from the standard input.
const OPTIONS: [&str; 3] = ["-db", "-f", "/dev/stdin"];
/// Directories in which packages install HAProxy, and which the `PATH` of an ordinary user often lacks.
const SYSTEM_DIRECTORIES: [&str; 3] = ["/usr/local/sbin", "/usr/sbin", "/sbin"];
/// The end of each response of the runtime API.
const PROMPT: &[u8] = b"\n> ";

/// The reason why a copy cannot apply a change. Each message continues "the ingress on HOST".
#[derive(Debug, thiserror::Error)]
pub enum ProxyError {
    /// HAProxy is not installed.
    #[error(
        "cannot run {program}: {error}; install HAProxy 2.5 or later, for example with 'apt install haproxy'"
    )]
    Missing {
        /// The program of the settings.
        program: String,
        /// The error of the system.
        error: io::Error,
    },
    /// The text is HAProxy's output. It can name the services of any team, so only the log has it.
    #[error(
        "has a configuration that its HAProxy rejects; it needs version 2.5 or later with Lua, and its log has the details"
    )]
    Rejected(String),
    /// HAProxy has ended or does not respond, or a descriptor cannot be created.
    #[error("cannot control HAProxy: {0}; its log has the details")]
    Control(#[from] io::Error),
}

/// Replaces this process by HAProxy, which reads its configuration from the standard input. Returns only on
/// failure.
pub fn become_haproxy(program: &str) -> io::Error {
    let program = locate(program);
    let absolute = std::path::absolute(&program).ok().filter(|_| program.contains('/'));
    // Executors and systemd send SIGTERM to all processes, and HAProxy would drop its open requests. Its parent stops it.
    let mut command = Command::new("/bin/sh");
    command
        .args(["-c", r#"trap '' TERM INT; exec "$0" "$@""#])
        .arg(absolute.unwrap_or_else(|| program.into()));
    // HAProxy fails in a directory that its user cannot enter, such as the sandbox of a task of root.
    command.args(OPTIONS).current_dir("/");
    command.env_remove(protocol::job_access::TOKEN_VARIABLE).env_remove("MESETA_TOKEN");
    match prepare_child() {
        Ok(()) => command.exec(),
        Err(error) => error.into(),
    }
}

fn prepare_child() -> nix::Result<()> {
    if Uid::effective().is_root() {
        setgroups(&[])?;
        setgid(PROXY_USER.into())?;
        setuid(PROXY_USER.into())?;
    }
    // With this signal, HAProxy finishes its connections and frees the ports when its parent ends, also by
    // kill -9.
    nix::sys::prctl::set_pdeathsig(Signal::SIGUSR1)
}

/// Returns the path of a program that is only in a system directory, or else its name unchanged.
fn locate(program: &str) -> String {
    locate_in(program.to_owned(), &std::env::var_os("PATH").unwrap_or_default(), &SYSTEM_DIRECTORIES)
}

pub(super) fn locate_in(program: String, path: &std::ffi::OsStr, fallbacks: &[&str]) -> String {
    if program.contains('/')
        || std::env::split_paths(path).any(|directory| directory.join(&program).is_file())
    {
        return program;
    }
    let mut candidates = fallbacks.iter().map(|directory| format!("{directory}/{program}"));
    candidates.find(|candidate| Path::new(candidate).is_file()).unwrap_or(program)
}

pub(super) fn in_memory(text: &str) -> io::Result<File> {
    let mut file = File::from(memfd_create("haproxy", MFdFlags::MFD_CLOEXEC)?);
    file.write_all(text.as_bytes()).map(|()| file)
}

fn global_section() -> io::Result<String> {
    // A connection needs two descriptors, and each slot needs one for its checks.
    let (_, descriptors) = getrlimit(Resource::RLIMIT_NOFILE)?;
    let connections = MAX_CONNECTIONS.min(descriptors / 3);
    let threads = std::thread::available_parallelism().map_or(1, usize::from).min(MAX_PROXY_THREADS);
    Ok(format!(
        "global\n  maxconn {connections}\n  no strict-limits\n  nbthread {threads}\n  ssl-load-extra-files none\n  max-spread-checks 100ms\n"
    ))
}

/// Lets HAProxy validate the sections of a configuration.
pub(super) fn check(program: &str, sections: &str) -> Result<(), ProxyError> {
    let input = in_memory(&(global_section()? + sections))?;
    let output = Command::new(locate(program)).args(OPTIONS).arg("-c").stdin(input).output();
    let output = output.map_err(|error| ProxyError::Missing { program: program.to_owned(), error })?;
    if output.status.success() {
        Ok(())
    } else {
        Err(ProxyError::Rejected(String::from_utf8_lossy(&output.stderr).into_owned()))
    }
}

/// Returns the memory that a process shares with no other, unless the process has ended.
pub(super) fn private_memory_bytes(pid: u32) -> Option<u64> {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let value = status.lines().find_map(|line| line.strip_prefix("RssAnon:"))?;
    Some(value.trim_end_matches("kB").trim().parse::<u64>().ok()? << 10)
}

/// A line of HAProxy's statistics.
#[derive(Clone, Debug)]
pub(super) struct StatRow {
    /// The name of a frontend or a backend.
    pub(super) proxy: String,
    /// The name of a server, or `FRONTEND` or `BACKEND` for the whole proxy.
    pub(super) server: String,
    /// The open connections of a frontend, or the open streams of a backend or a server.
    pub(super) open: u64,
    /// Number of such connections or streams since the start of the process.
    pub(super) total: u64,
    /// Whether a server is enabled, and has not failed its checks.
    pub(super) is_up: bool,
}

impl StatRow {
    /// Reads a line of `show stat`. HAProxy's manual guarantees the positions of the columns.
    fn parse(line: &str) -> Option<Self> {
        let columns: Vec<&str> = line.split(',').collect();
        Some(Self {
            open: columns.get(4)?.parse().ok()?,
            total: columns.get(7)?.parse().ok()?,
            is_up: columns.get(17)?.starts_with("UP"),
            proxy: columns[0].to_owned(),
            server: columns[1].to_owned(),
        })
    }
}

#[derive(Clone, Debug, Default)]
struct ServerSlot {
    /// Remains after the slot was disabled, for the streams that are still open.
    address: Option<SocketAddr>,
    is_enabled: bool,
    is_up: bool,
    has_streams: bool,
}

/// The servers of one backend.
#[derive(Debug)]
pub(super) struct BackendSlots {
    slots: Vec<ServerSlot>,
    /// Slots are used in turn, because HAProxy may retain idle connections to the previous address of a slot.
    next: usize,
}

impl BackendSlots {
    pub(super) fn new(addresses: &[SocketAddr]) -> Self {
        let slot = |index| ServerSlot {
            address: addresses.get(index).copied(),
            is_enabled: index < addresses.len(),
            ..ServerSlot::default()
        };
        Self { slots: (0..slot_count(addresses.len())).map(slot).collect(), next: addresses.len() }
    }

    /// Returns the commands that give a backend these instances, as far as it has free slots. They enable the new
    /// instances first, so that the backend is never empty in between.
    pub(super) fn assign(&mut self, backend: &str, addresses: &[SocketAddr]) -> Vec<String> {
        let wanted: BTreeSet<SocketAddr> = addresses.iter().copied().collect();
        let mut commands = Vec::new();
        for address in wanted.difference(&self.enabled()) {
            let mut in_turn = (self.next..self.slots.len()).chain(0..self.next);
            let Some(index) =
                in_turn.find(|index| !self.slots[*index].is_enabled && !self.slots[*index].has_streams)
            else {
                break;
            };
            self.slots[index] =
                ServerSlot { address: Some(*address), is_enabled: true, ..ServerSlot::default() };
            self.next = index + 1;
            commands.push(format!(
                "set server {backend}/s{index} addr {} port {}",
                address.ip(),
                address.port()
            ));
            commands.push(format!("set server {backend}/s{index} state ready"));
        }
        for (index, slot) in self.slots.iter_mut().enumerate() {
            if slot.is_enabled && slot.address.is_some_and(|address| !wanted.contains(&address)) {
                slot.is_enabled = false;
                commands.push(format!("set server {backend}/s{index} state maint"));
            }
        }
        commands
    }

    pub(super) fn enabled(&self) -> BTreeSet<SocketAddr> {
        self.slots.iter().filter(|slot| slot.is_enabled).filter_map(|slot| slot.address).collect()
    }
}

/// A running HAProxy. Dropping it kills the process.
#[derive(Debug)]
pub(super) struct ProxyProcess {
    child: Child,
    /// Also keeps a stopping process alive, so its last statistics can be read.
    api: tokio::net::UnixStream,
    /// The socket through which HAProxy has received that connection. It has no name that others could connect to.
    _connector: UnixStream,
    backends: BTreeMap<String, BackendSlots>,
    /// The owners of the backends.
    teams: BTreeMap<String, TeamName>,
    /// The result of the last [`Self::read_statistics`].
    pub(super) rows: Vec<StatRow>,
    /// The total of each backend at the last sample of the traffic.
    pub(super) counted: BTreeMap<String, u64>,
    retired_at: Option<Time>,
    retired_by: ReloadCauses,
}

impl ProxyProcess {
    /// Starts HAProxy with the sections for a routing, and waits until it serves.
    pub(super) async fn start(
        settings: &BalancerSettings,
        sections: &str,
        routing: &Routing<'_>,
    ) -> Result<Self, ProxyError> {
        check(&settings.haproxy, sections)?;
        let (connector, listener) = UnixStream::pair()?;
        let (api, accepted) = UnixStream::pair()?;
        let rights = [accepted.as_raw_fd()];
        sendmsg::<()>(
            connector.as_raw_fd(),
            &[IoSlice::new(&[0, 0])],
            &[ControlMessage::ScmRights(&rights)],
            MsgFlags::empty(),
            None,
        )
        .map_err(io::Error::from)?;
        drop(accepted);
        make_inheritable(&listener)?;
        api.set_nonblocking(true)?;
        let api = tokio::net::UnixStream::from_std(api)?;
        let text = format!(
            "{}  stats socket sockpair@{} level admin\n  stats timeout 24d\n{sections}",
            global_section()?,
            listener.as_raw_fd()
        );
        let child = Command::new("/proc/self/exe")
            .args(&settings.child_arguments)
            .arg(&settings.haproxy)
            .stdin(in_memory(&text)?)
            .stdout(Stdio::null())
            .spawn()?;
        drop(listener);
        let backends = routing
            .pools
            .iter()
            .map(|pool| (pool.name.clone(), BackendSlots::new(&pool.port.addresses)))
            .collect();
        let mut process = Self {
            child,
            api,
            _connector: connector,
            backends,
            teams: routing.pools.iter().map(|pool| (pool.name.clone(), pool.service.name.team())).collect(),
            rows: Vec::new(),
            counted: BTreeMap::new(),
            retired_at: None,
            retired_by: ReloadCauses::new(),
        };
        process.execute("prompt").await?;
        tracing::info!(pid = process.child.id(), backends = routing.pools.len(), "HAProxy reloaded");
        Ok(process)
    }

    async fn execute(&mut self, command: &str) -> io::Result<String> {
        let exchange = async {
            self.api.write_all(format!("{command}\n").as_bytes()).await?;
            let mut response = Vec::new();
            while !response.ends_with(PROMPT) {
                if self.api.read_buf(&mut response).await? == 0 {
                    return Err(io::Error::other("it has ended"));
                }
            }
            Ok(String::from_utf8_lossy(&response).into_owned())
        };
        tokio::time::timeout(COMMAND_TIMEOUT, exchange).await?
    }

    /// Applies the instances of all pools. Returns the teams whose instances need a reload.
    pub(super) async fn set_instances(&mut self, routing: &Routing<'_>) -> io::Result<ReloadCauses> {
        let mut crowded = ReloadCauses::new();
        for BackendPool { name, service, port, .. } in &routing.pools {
            let Some(backend) = self.backends.get_mut(name) else { continue };
            let commands = backend.assign(name, &port.addresses);
            let enabled = backend.enabled();
            if !port.addresses.iter().all(|address| enabled.contains(address)) {
                crowded.insert(Some(service.name.team()));
            }
            for command in commands {
                let response = self.execute(&command).await?;
                tracing::debug!(command, response, "server changed");
            }
        }
        Ok(crowded)
    }

    /// Disables the instances of the pools that no longer exist. Their addresses may pass to other jobs.
    pub(super) async fn empty_removed_pools(&mut self, routing: &Routing<'_>) -> io::Result<()> {
        let present: BTreeSet<&String> = routing.pools.iter().map(|pool| &pool.name).collect();
        let removed = self.backends.iter_mut().filter(|(name, _)| !present.contains(name));
        let commands: Vec<String> = removed.flat_map(|(name, backend)| backend.assign(name, &[])).collect();
        for command in commands {
            self.execute(&command).await?;
        }
        Ok(())
    }

    pub(super) async fn read_statistics(&mut self) -> io::Result<()> {
        self.rows = self.execute("show stat").await?.lines().filter_map(StatRow::parse).collect();
        for row in &self.rows {
            if let Some(index) = row.server.strip_prefix('s').and_then(|index| index.parse::<usize>().ok())
                && let Some(slot) =
                    self.backends.get_mut(&row.proxy).and_then(|backend| backend.slots.get_mut(index))
            {
                slot.has_streams = row.open > 0;
                slot.is_up = row.is_up;
            }
        }
        Ok(())
    }

    fn count(&self, kind: &str) -> u64 {
        self.rows.iter().filter(|row| row.server == kind).map(|row| row.open).sum()
    }

    pub(super) fn streams(&self) -> u64 {
        self.count("BACKEND")
    }

    /// Returns the cost and the users of a retired process.
    pub(super) fn load(&self) -> RetiredLoad {
        let mut streams = BTreeMap::new();
        for row in self.rows.iter().filter(|row| row.server == "BACKEND" && row.open > 0) {
            if let Some(team) = self.teams.get(&row.proxy) {
                *streams.entry(team.clone()).or_default() += row.open;
            }
        }
        RetiredLoad {
            retired_at: self.retired_at.unwrap_or_default(),
            causes: self.retired_by.clone(),
            streams,
            memory_bytes: private_memory_bytes(self.child.id()).unwrap_or(0),
        }
    }

    pub(super) fn reaches(&self, backend: &str) -> bool {
        self.backends.get(backend).is_some_and(|backend| backend.slots.iter().any(|slot| slot.is_up))
    }

    /// Returns the instances that have streams, or can get further ones. The servers of a retired process cannot be
    /// changed, and each of its idle connections can still bring one request.
    pub(super) fn instances_in_use(&self, now: Time) -> impl Iterator<Item = SocketAddr> {
        let expects_requests = self
            .retired_at
            .is_none_or(|since| now.since(since) <= KEEP_ALIVE && self.count("FRONTEND") != self.streams());
        let slots = self.backends.values().flat_map(|backend| &backend.slots);
        slots
            .filter(move |slot| slot.has_streams || (slot.is_enabled && expects_requests))
            .filter_map(|slot| slot.address)
    }

    /// Lets the process finish its connections, and accept no further ones.
    pub(super) fn retire(&mut self, causes: ReloadCauses, now: Time) {
        self.retired_by = causes;
        self.retired_at = Some(now);
        if let Err(error) = kill(Pid::from_raw(self.child.id().cast_signed()), Signal::SIGUSR1) {
            tracing::warn!(%error, pid = self.child.id(), "cannot stop HAProxy");
        }
    }

    /// Reads the statistics of a retired process, and lets it exit once it has no connection. Returns whether it runs.
    pub(super) async fn drain(&mut self) -> bool {
        // After a failure, the process has ended, or ends by itself with its last connection.
        if self.read_statistics().await.is_err() || self.count("FRONTEND") == 0 {
            self.backends.clear();
            if let Err(error) = self.api.shutdown().await {
                tracing::debug!(%error, "HAProxy has closed its API");
            }
        }
        matches!(self.child.try_wait(), Ok(None))
    }
}

impl Drop for ProxyProcess {
    fn drop(&mut self) {
        if let Err(error) = self.child.kill().and_then(|()| self.child.wait()) {
            tracing::warn!(%error, pid = self.child.id(), "cannot kill HAProxy");
        }
    }
}
