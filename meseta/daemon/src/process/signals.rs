//! Runtime of a process: the thread for its actors, signals, the limit of open files, and the node's address.

use std::future::Future;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use libactor::http::HttpLimits;
use libactor::login::Token;
use libactor::security::{HttpsCertificate, NodeRole, Security};
use libactor::{BindError, Node, NodeConfig};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::logging::LogControl;
use crate::security::policy::DaemonPolicy;
use crate::version;

/// Number of tasks that run before tokio polls the sockets again. A task may copy a part of a large HTTP response, so more
/// of them would delay new requests noticeably.
const EVENT_INTERVAL: u32 = 8;

/// Runs a future, and the actors that it starts, on this thread.
///
/// # Errors
/// Returns the error of the future, or that of the runtime if there are no file descriptors left.
pub fn block_on<T, E: From<io::Error>>(future: impl Future<Output = Result<T, E>>) -> Result<T, E> {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = builder.enable_all().event_interval(EVENT_INTERVAL).build()?;
    tokio::task::LocalSet::new().block_on(&runtime, future)
}

/// Raises the limit of open files to the hard limit, because each connection and container needs some. Systems start
/// processes with 1024, for programs that use `select`. Processes that are started afterwards inherit the new limit.
pub fn raise_open_file_limit() {
    let raised = getrlimit(Resource::RLIMIT_NOFILE)
        .and_then(|(_, hard)| setrlimit(Resource::RLIMIT_NOFILE, hard, hard));
    if let Err(error) = raised {
        tracing::warn!(%error, "cannot raise the limit of open files");
    }
}

/// SIGINT and SIGTERM, which end the process.
#[derive(Debug)]
pub struct TerminationSignals {
    interrupt: Signal,
    terminate: Signal,
}

impl TerminationSignals {
    /// Installs handlers, so that the signals no longer kill the process.
    ///
    /// # Errors
    /// A handler can't be installed.
    pub fn listen() -> io::Result<Self> {
        Ok(Self { interrupt: signal(SignalKind::interrupt())?, terminate: signal(SignalKind::terminate())? })
    }

    /// Waits for a signal and returns its number.
    pub async fn next(&mut self) -> i32 {
        tokio::select! {
            biased;
            _ = self.interrupt.recv() => SignalKind::interrupt().as_raw_value(),
            _ = self.terminate.recv() => SignalKind::terminate().as_raw_value(),
        }
    }
}

/// SIGUSR1, which tells an agent to stop its executors and unregister.
#[derive(Debug)]
pub struct UnregisterSignal(Signal);

impl UnregisterSignal {
    /// Installs a handler, so that the signal no longer kills the process.
    ///
    /// # Errors
    /// The handler can't be installed.
    pub fn listen() -> io::Result<Self> {
        Ok(Self(signal(SignalKind::user_defined1())?))
    }

    pub async fn next(&mut self) {
        self.0.recv().await;
    }
}

/// SIGHUP, which the kernel sends when the terminal of a process is closed, and operators to reopen log files.
#[derive(Debug)]
pub struct HangupSignal {
    signal: Signal,
    /// Whether the process was started with SIGHUP ignored, as `nohup` does.
    ignored: bool,
}

impl HangupSignal {
    /// Installs a handler, so that the signal no longer kills the process.
    ///
    /// # Errors
    /// The handler can't be installed.
    pub fn listen() -> io::Result<Self> {
        let ignored = is_ignored(SignalKind::hangup());
        Ok(Self { signal: signal(SignalKind::hangup())?, ignored })
    }

    pub async fn next(&mut self) {
        self.signal.recv().await;
    }

    /// Returns whether the user has started the process so that it survives its terminal.
    pub fn is_ignored(&self) -> bool {
        self.ignored
    }
}

/// Returns whether this process ignores a signal. If that is unknown, it does not.
fn is_ignored(kind: SignalKind) -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok()).unwrap_or_default();
    mask >> (kind.as_raw_value() - 1) & 1 == 1
}

/// Signals that a daemon survives: SIGHUP reopens the log file, and others that would kill it have no effect.
#[derive(Debug)]
pub struct SurvivedSignals {
    hangup: HangupSignal,
    others: Vec<(&'static str, Signal)>,
}

impl SurvivedSignals {
    /// Installs the handlers. SIGUSR1 is ignored too unless it has a [`UnregisterSignal`].
    ///
    /// # Errors
    /// A handler can't be installed.
    pub fn listen(has_unregister_signal: bool) -> io::Result<Self> {
        let mut others = vec![("SIGUSR2", signal(SignalKind::user_defined2())?)];
        if !has_unregister_signal {
            others.push(("SIGUSR1", signal(SignalKind::user_defined1())?));
        }
        Ok(Self { hangup: HangupSignal::listen()?, others })
    }

    /// Starts to handle the signals, on the thread of the runtime.
    pub fn handle(self, log: &LogControl) {
        let Self { mut hangup, others } = self;
        let log = log.clone();
        tokio::task::spawn_local(async move {
            loop {
                hangup.next().await;
                log.reopen();
            }
        });
        for (name, mut signal) in others {
            tokio::task::spawn_local(async move {
                while signal.recv().await.is_some() {
                    tracing::warn!("received {name}, which has no effect");
                }
            });
        }
    }
}

#[derive(Debug, thiserror::Error)]
#[error("cannot listen on {address}: {problem}")]
pub struct ListenError {
    address: SocketAddr,
    /// Says also how to fix it.
    problem: String,
}

/// Addresses of a daemon and its limits for HTTP clients.
#[derive(Clone, Debug)]
pub struct ListenConfig {
    pub ip: IpAddr,
    /// 0 selects any free port.
    pub port: u16,
    /// Address for other hosts, if it differs from `ip`.
    pub advertise_ip: Option<IpAddr>,
    /// Port for other hosts, if it differs from `port`.
    pub advertise_port: Option<u16>,
    pub http: HttpLimits,
    /// Rules for clients and peers; `None` with `--insecure`.
    pub policy: Option<Arc<DaemonPolicy>>,
    /// Token with which this daemon joins a cluster.
    pub join_token: Option<Token>,
    /// How the node gets a certificate. Absent for masters, which issue their own.
    pub role: Option<NodeRole>,
    pub https: Option<HttpsCertificate>,
    /// Number of threads for actors.
    pub workers: usize,
}

impl ListenConfig {
    /// Opens the node's socket. HTTP paths that do not start with the name of an actor go to the actor `delegate`.
    ///
    /// # Errors
    /// The port is in use, the address does not belong to this host, or there is no address to advertise.
    pub async fn bind(self, delegate: &str) -> Result<Node, ListenError> {
        let listen = SocketAddr::new(self.ip, self.port);
        let failed = |problem: String| ListenError { address: listen, problem };
        let advertise = match (self.advertise_ip, self.advertise_port) {
            (None, None) => None,
            (ip, port) => {
                let ip = ip.or_else(|| (!self.ip.is_unspecified()).then_some(self.ip));
                let ip = ip.ok_or_else(|| failed("--advertise_port needs --advertise_ip or --ip".into()))?;
                Some(SocketAddr::new(ip, port.unwrap_or(self.port)))
            }
        };
        let security = match self.policy {
            Some(policy) => Security::closed(policy, self.role, self.https),
            None => Security::open(),
        };
        let config = NodeConfig {
            listen,
            security,
            advertise,
            delegate: Some(delegate.to_owned()),
            http: self.http,
            version: version::page(),
            workers: self.workers,
            ..NodeConfig::default()
        };
        Node::bind(config).await.map_err(|error| {
            let BindError::Listen { source, .. } = error else { return failed(error.to_string()) };
            failed(match source.kind() {
                io::ErrorKind::AddrInUse => {
                    "address in use; stop the other process or choose another --port".into()
                }
                io::ErrorKind::AddrNotAvailable => {
                    "this host does not have the address; choose another --ip".into()
                }
                io::ErrorKind::PermissionDenied => "permission denied; choose a --port above 1023".into(),
                _ => source.to_string(),
            })
        })
    }
}
