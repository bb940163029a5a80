//! `meseta lb`: runs HAProxy for the ready tasks of services.
//!
//! This process owns the listening sockets, and each HAProxy inherits them. A reload starts another HAProxy and lets the previous one
//! finish its connections. No socket is closed meanwhile, so no connection is refused.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, Write};
use std::net::{IpAddr, SocketAddr, TcpListener};
use std::os::fd::AsRawFd;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command as Process, ExitCode, Stdio};
use std::time::Duration;

use jobs::discovery::haproxy::Routing;
use jobs::report::ServiceEndpoints;
use nix::fcntl::{FcntlArg, FdFlag, fcntl};
use nix::sys::memfd::{MFdFlags, memfd_create};
use nix::sys::signal::{Signal, kill};
use nix::unistd::{Pid, Uid, setgid, setgroups, setuid};

use super::job::{JobsClient, SCHEDULER_FLAGS};
use super::shared_flags::DAEMON_LOGGING;
use super::{Command, CommandError, daemon, print};
use crate::flags::{Flag, FlagGroup, FlagKind, FlagSources, Flags, Positional};
use crate::runtime::{self, TerminationSignals};

pub const COMMAND: Command = Command {
    name: "lb",
    synopsis: "[flags]",
    actions: &[],
    summary: "run HAProxy as a load balancer for services",
    flags: &[
        FlagGroup {
            title: "Load balancer",
            flags: &[
                Flag::new("bind", FlagKind::Text("ADDRESS"), "IP address for the service ports").default_value("0.0.0.0"),
                Flag::new("http_port", FlagKind::Port, "Port for virtual hosts, opened if a service has one").default_value("80"),
                Flag::new("group", FlagKind::Text("NAME,..."), "Only services with such a label HAPROXY_GROUP (default: all with HAPROXY_ labels or a service_port)").repeatable(),
                Flag::new("haproxy", FlagKind::Text("PROGRAM"), "HAProxy 2.5 or later").default_value("haproxy"),
                Flag::new("print", FlagKind::Switch, "Print the current configuration and exit"),
            ],
        },
        SCHEDULER_FLAGS,
        DAEMON_LOGGING,
    ],
    hidden: false,
    run: |arguments| runtime::block_on(run(arguments)),
};

/// The argument with which this command starts itself to become HAProxy.
const AS_CHILD: &str = "become-haproxy";
const OPTIONS: [&str; 3] = ["-db", "-f", "/dev/stdin"];
/// The user and group of HAProxy if this process is root. It needs no privileges, because it inherits its sockets.
const NOBODY: u32 = 65_534;
/// Must be well below the shutdown delay of services.
const POLL_INTERVAL: Duration = Duration::from_millis(400);
/// Maximum number of previous processes that finish their connections. The oldest is killed.
const MAX_DRAINING: usize = 64;
/// Length of a socket's queue, which holds the connections that arrive during a reload.
const BACKLOG: u32 = 4096;

async fn run(arguments: &[String]) -> Result<ExitCode, CommandError> {
    if let [first, program] = arguments
        && first == AS_CHILD
    {
        if Uid::effective().is_root() {
            setgroups(&[]).and_then(|()| setgid(NOBODY.into())).and_then(|()| setuid(NOBODY.into()))?;
        }
        // HAProxy finishes its connections and frees the ports when its parent ends, also by kill -9.
        nix::sys::prctl::set_pdeathsig(Signal::SIGUSR1)?;
        return Err(Process::new(program).args(OPTIONS).arg("-q").exec().into());
    }
    let flags =
        Flags::load(COMMAND.name, COMMAND.flags, Positional::None, arguments, &FlagSources::of_process())?;
    daemon::start_log(&flags, COMMAND.name, "INFO")?;
    let ip: IpAddr = flags.parsed("bind").ok_or_else(|| flags.invalid("bind", "expected an IP address"))?;
    let (groups, http_port) = (flags.list("group"), flags.parsed("http_port").unwrap_or_default());
    let mut client = JobsClient::new(&flags)?;
    let mut services: Vec<ServiceEndpoints> = client.get("/jobs/endpoints", "").await?;
    if flags.switch("print") {
        let routing = Routing::new(&services, &groups);
        routing.warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
        print(&routing.configuration(http_port, |port| Some(SocketAddr::new(ip, port).to_string())));
        return Ok(ExitCode::SUCCESS);
    }
    let mut proxy = Haproxy { program: flags.required("haproxy")?.to_owned(), ..Haproxy::default() };
    Process::new(&proxy.program).arg("-v").output().map_err(|error| {
        format!("cannot run {}: {error}; install HAProxy, or name it with --haproxy", proxy.program)
    })?;
    runtime::raise_open_file_limit();
    client.masters = client.masters.without_retries();
    let (mut signals, mut reported, mut outage) = (TerminationSignals::listen()?, BTreeSet::new(), None);
    tracing::info!(services = services.len(), "load balancer started");
    loop {
        let mut warnings = proxy.update(Routing::new(&services, &groups), ip, http_port);
        warnings.extend(outage.take());
        warnings.difference(&reported).for_each(|warning| tracing::warn!("{warning}"));
        reported = warnings;
        let next = async {
            client.masters.clock.sleep(POLL_INTERVAL).await;
            client.get("/jobs/endpoints", "").await
        };
        tokio::select! {
            _ = signals.next() => return Ok(ExitCode::SUCCESS),
            next = next => match next {
                Ok(next) => services = next,
                Err(error) => outage = Some(format!("continuing with the last configuration: {error}")),
            },
        }
    }
}

/// The processes of HAProxy with their sockets.
#[derive(Default)]
struct Haproxy {
    program: String,
    listeners: BTreeMap<u16, TcpListener>,
    /// The process that accepts connections, with its configuration.
    active: Option<(Child, String)>,
    draining: Vec<Child>,
}

fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    let socket =
        if address.is_ipv4() { tokio::net::TcpSocket::new_v4() } else { tokio::net::TcpSocket::new_v6() }?;
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    let listener = socket.listen(BACKLOG)?.into_std()?;
    fcntl(&listener, FcntlArg::F_SETFD(FdFlag::empty()))?;
    tracing::info!("listening on {address}");
    Ok(listener)
}

/// Returns a file in memory with a configuration.
fn in_memory(text: &str) -> io::Result<File> {
    let mut file = File::from(memfd_create("haproxy.cfg", MFdFlags::MFD_CLOEXEC)?);
    file.write_all(text.as_bytes()).map(|()| file)
}

fn signal(child: &Child, signal: Signal) {
    if let Err(error) = kill(Pid::from_raw(child.id().cast_signed()), signal) {
        tracing::warn!(%error, pid = child.id(), "cannot stop HAProxy");
    }
}

impl Haproxy {
    /// Reloads if the configuration has changed, or HAProxy has ended. Returns warnings.
    fn update(&mut self, mut routing: Routing<'_>, ip: IpAddr, http_port: u16) -> BTreeSet<String> {
        let (mut warnings, mut previous) =
            (std::mem::take(&mut routing.warnings), std::mem::take(&mut self.listeners));
        let text = routing.configuration(http_port, |port| {
            let listener = previous.remove(&port).map_or_else(|| listen(SocketAddr::new(ip, port)), Ok);
            let listener = listener
                .map_err(|error| warnings.insert(format!("cannot listen on port {port}: {error}; retrying")))
                .ok()?;
            Some(format!("fd@{}", self.listeners.entry(port).or_insert(listener).as_raw_fd()))
        });
        drop(previous);
        let is_running = |child: &mut Child| matches!(child.try_wait(), Ok(None));
        self.draining.retain_mut(is_running);
        if self.active.take_if(|(child, _)| !is_running(child)).is_some() {
            warnings.insert("HAProxy has ended; starting it again".to_owned());
        }
        if self.listeners.is_empty() {
            self.retire();
        } else if self.active.as_ref().is_none_or(|(_, current)| *current != text)
            && let Err(error) = self.reload(text)
        {
            warnings.insert(format!("cannot reload HAProxy: {error}"));
        }
        warnings
    }

    fn reload(&mut self, text: String) -> io::Result<()> {
        let check = Process::new(&self.program).args(OPTIONS).arg("-c").stdin(in_memory(&text)?).output()?;
        if !check.status.success() {
            return Err(io::Error::other(String::from_utf8_lossy(&check.stderr).into_owned()));
        }
        let child = Process::new("/proc/self/exe")
            .args([COMMAND.name, AS_CHILD, &self.program])
            .stdin(in_memory(&text)?)
            .stdout(Stdio::null())
            .spawn()?;
        tracing::info!(pid = child.id(), tasks = text.matches("\n  server ").count(), "HAProxy reloaded");
        self.retire();
        self.active = Some((child, text));
        Ok(())
    }

    /// Lets the active process finish its connections.
    fn retire(&mut self) {
        self.draining.extend(
            self.active.take().map(|(child, _)| child).inspect(|child| signal(child, Signal::SIGUSR1)),
        );
        self.draining.iter().rev().skip(MAX_DRAINING).for_each(|child| signal(child, Signal::SIGTERM));
    }
}
