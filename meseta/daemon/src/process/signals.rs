//! The signals that daemons handle.

use std::io;

use tokio::signal::unix::{Signal, SignalKind, signal};

use super::logging::LogControl;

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

/// SIGHUP, which the kernel sends when the terminal of a process is closed, and operators to reopen log
/// files.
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
