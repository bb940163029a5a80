//! The signals that daemons handle.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicI32, AtomicU32, Ordering};

use cli::exit::is_ignored;
use nix::sys::signal::Signal::{SIGINT, SIGQUIT, SIGTERM, SIGXCPU};
use nix::sys::signal::{SigSet, SigmaskHow};
use tokio::signal::unix::{Signal, SignalKind, signal};

use super::logging::LogControl;

/// The process that has sent a signal. Its ID is zero for the kernel and for other PID namespaces.
#[derive(Debug, Default)]
struct SignalSender {
    pid: AtomicI32,
    uid: AtomicU32,
}

/// A signal that is logged with its sender, so that an operator can find out who has stopped a daemon.
#[derive(Debug)]
pub struct TracedSignal {
    name: &'static str,
    signal: Signal,
    sender: Arc<SignalSender>,
}

impl TracedSignal {
    /// Installs a handler, so that the signal no longer kills the process. That takes several steps, between which the
    /// signal would be lost. It is blocked meanwhile, which suffices if the process has no other thread yet.
    pub(crate) fn listen(kind: nix::sys::signal::Signal) -> io::Result<Self> {
        let earlier = SigSet::from(kind).thread_swap_mask(SigmaskHow::SIG_BLOCK)?;
        let installed = Self::install(kind);
        earlier.thread_set_mask()?;
        installed
    }

    #[allow(unsafe_code, reason = "tokio does not report the sender of a signal")]
    fn install(kind: nix::sys::signal::Signal) -> io::Result<Self> {
        let sender = Arc::<SignalSender>::default();
        let recorded = sender.clone();
        // SAFETY: the action only stores plain numbers in atomics. It is registered before that of tokio, and
        // thus runs first.
        unsafe {
            signal_hook_registry::register_sigaction(kind as i32, move |info| {
                recorded.pid.store(info.si_pid(), Ordering::SeqCst);
                recorded.uid.store(info.si_uid(), Ordering::SeqCst);
            })?;
        }
        Ok(Self { name: kind.as_str(), signal: signal(SignalKind::from_raw(kind as i32))?, sender })
    }

    pub(crate) async fn next(&mut self) {
        self.signal.recv().await;
        let sender_pid = self.sender.pid.load(Ordering::SeqCst);
        if sender_pid == 0 {
            return tracing::info!(
                "received {} from the terminal, or from outside of this container",
                self.name
            );
        }
        let sender_uid = self.sender.uid.load(Ordering::SeqCst);
        // The sender may have exited already. Its arguments could contain secrets, so only its name is read.
        let name = std::fs::read_to_string(format!("/proc/{sender_pid}/comm")).ok();
        tracing::info!(
            sender_pid,
            sender_uid,
            sender = name.as_deref().map(str::trim),
            "received {}",
            self.name
        );
    }
}

/// SIGINT and SIGTERM, which end the process.
#[derive(Debug)]
pub struct TerminationSignals {
    interrupt: TracedSignal,
    terminate: TracedSignal,
}

impl TerminationSignals {
    /// Installs handlers, so that the signals no longer kill the process.
    ///
    /// # Errors
    /// A handler can't be installed.
    pub fn listen() -> io::Result<Self> {
        Ok(Self { interrupt: TracedSignal::listen(SIGINT)?, terminate: TracedSignal::listen(SIGTERM)? })
    }

    /// Waits for a signal and returns its number.
    pub async fn next(&mut self) -> i32 {
        tokio::select! {
            biased;
            () = self.interrupt.next() => SignalKind::interrupt().as_raw_value(),
            () = self.terminate.next() => SignalKind::terminate().as_raw_value(),
        }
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

/// Lets SIGQUIT and SIGXCPU leave a backtrace, unless they are ignored. SIGQUIT thus shows where a daemon hangs.
pub fn report_core_signals() {
    for kind in [SIGQUIT, SIGXCPU] {
        if !is_ignored(SignalKind::from_raw(kind as i32)) {
            super::crash::report_signal(kind);
        }
    }
}

/// Signals that a daemon survives: SIGHUP reopens the log file, and others that would kill it have no effect.
#[derive(Debug)]
pub struct SurvivedSignals {
    hangup: HangupSignal,
    others: Vec<(&'static str, Signal)>,
}

impl SurvivedSignals {
    /// Installs the handlers. SIGUSR1 is ignored too unless it tells an agent to unregister.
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
        libactor::task::spawn_local(async move {
            loop {
                hangup.next().await;
                log.reopen();
            }
        });
        for (name, mut signal) in others {
            libactor::task::spawn_local(async move {
                while signal.recv().await.is_some() {
                    tracing::warn!("received {name}, which has no effect");
                }
            });
        }
    }
}
