//! The signals that a command handles while its job runs.

use std::io;

use api::jobs::TaskSignal;
use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::exit::is_ignored;
use crate::output::print_note;

/// The meaning of a signal for a job.
#[derive(Clone, Copy, Debug)]
pub(super) enum SignalEffect {
    /// The job is stopped. Holds the number of the signal.
    Interrupt(i32),
    /// The tasks get the signal.
    Forward(TaskSignal),
}

/// The handlers of the signals that concern an attached job.
#[derive(Debug)]
pub struct JobSignals {
    interrupt: Signal,
    terminate: Signal,
    hangup: Signal,
    /// Whether the process was started with SIGHUP ignored, as `nohup` does.
    expects_hangup: bool,
    /// Whether the job is useless without its terminal.
    pub(super) is_interactive: bool,
    quit: Signal,
    user1: Signal,
    user2: Signal,
}

impl JobSignals {
    /// Installs the handlers, so that the signals no longer kill the process. Needs a runtime of tokio.
    ///
    /// # Errors
    /// A handler cannot be installed.
    pub fn listen() -> io::Result<Self> {
        let expects_hangup = is_ignored(SignalKind::hangup());
        Ok(Self {
            interrupt: signal(SignalKind::interrupt())?,
            terminate: signal(SignalKind::terminate())?,
            hangup: signal(SignalKind::hangup())?,
            expects_hangup,
            is_interactive: false,
            quit: signal(SignalKind::quit())?,
            user1: signal(SignalKind::user_defined1())?,
            user2: signal(SignalKind::user_defined2())?,
        })
    }

    /// Waits for a signal that has an effect. A job outlives its terminal, unless it is interactive.
    pub(super) async fn next(&mut self) -> SignalEffect {
        loop {
            tokio::select! {
                biased;
                _ = self.interrupt.recv() => return SignalEffect::Interrupt(SignalKind::interrupt().as_raw_value()),
                _ = self.terminate.recv() => return SignalEffect::Interrupt(SignalKind::terminate().as_raw_value()),
                _ = self.quit.recv() => return SignalEffect::Forward(TaskSignal::Quit),
                _ = self.user1.recv() => return SignalEffect::Forward(TaskSignal::User1),
                _ = self.user2.recv() => return SignalEffect::Forward(TaskSignal::User2),
                _ = self.hangup.recv() => {}
            }
            if self.is_interactive && !self.expects_hangup {
                return SignalEffect::Interrupt(SignalKind::hangup().as_raw_value());
            }
            if !self.expects_hangup {
                let pid = std::process::id();
                print_note(&format!(
                    "the terminal was closed (SIGHUP); the job continues, and 'kill {pid}' ends it"
                ));
            }
        }
    }

    /// Waits for an interrupt while no task runs, and returns its number.
    pub(super) async fn next_interrupt(&mut self) -> i32 {
        loop {
            match self.next().await {
                SignalEffect::Interrupt(number) => return number,
                SignalEffect::Forward(signal) => {
                    print_note(&format!("{signal} is not forwarded, because no task runs"));
                }
            }
        }
    }
}
