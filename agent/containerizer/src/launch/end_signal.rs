//! The signals by which the agent or the logger tells a supervisor to end its container.
//!
//! Killing the container at once would lose what its pipes contain. The signal also names the cause, because a restarted
//! agent has no other connection to every supervisor. None of them is SIGTERM, which operators send to all processes of
//! the program at once, while tasks still write during their shutdown.
//!
//! They have handlers, because commands would inherit a mask of blocked signals.

use std::ffi::c_int;
use std::io;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicI32, Ordering};

use nix::errno::Errno;
use nix::sys::eventfd::{EfdFlags, EventFd};
use nix::sys::signal::{SigSet, Signal};
use protocol::Reason;

use crate::host::{os, syscalls};

/// Number of the first signal that has arrived, or zero.
static RECEIVED: AtomicI32 = AtomicI32::new(0);
/// The child that a signal kills, or zero.
static CHILD: AtomicI32 = AtomicI32::new(0);
/// Becomes readable at a signal, in a process without such a child.
static EVENT: OnceLock<EventFd> = OnceLock::new();

/// The reason why a container is killed without a grace period.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KillCause {
    /// Its task is killed, or the container around it ends.
    Request,
    Memory,
    Disk,
    Fault,
}

impl KillCause {
    const ALL: [Self; 4] = [Self::Request, Self::Memory, Self::Disk, Self::Fault];

    pub(crate) fn of(reason: Reason) -> Self {
        match reason {
            Reason::ContainerLimitationMemory => Self::Memory,
            Reason::ContainerLimitationDisk => Self::Disk,
            _ => Self::Fault,
        }
    }

    /// Returns the signal that stands for the cause. Nothing else sends these signals to a supervisor.
    pub(crate) fn signal(self) -> Signal {
        match self {
            Self::Request => Signal::SIGSTKFLT,
            Self::Memory => Signal::SIGVTALRM,
            Self::Disk => Signal::SIGPROF,
            Self::Fault => Signal::SIGURG,
        }
    }

    fn of_signal(number: i32) -> Option<Self> {
        Self::ALL.into_iter().find(|cause| cause.signal() as i32 == number)
    }
}

/// Blocks exactly the other signals, which are meant for a child of this process.
pub(super) fn block_others() -> io::Result<()> {
    let mut others = SigSet::all();
    KillCause::ALL.into_iter().for_each(|cause| others.remove(cause.signal()));
    Ok(others.thread_set_mask()?)
}

/// Lets the signals kill the only child of this process, until [`forget_child`], and blocks all others.
pub(super) fn kill_child(child: i32) -> io::Result<()> {
    block_others()?;
    CHILD.store(child, Ordering::SeqCst);
    install()
}

/// Must follow the exit of the child, whose ID the kernel may use again.
pub(super) fn forget_child() {
    CHILD.store(0, Ordering::SeqCst);
}

/// Returns a descriptor that becomes readable at the first signal, and stays so.
pub(super) fn event() -> io::Result<&'static EventFd> {
    if let Some(event) = EVENT.get() {
        return Ok(event);
    }
    let created = EventFd::from_flags(EfdFlags::EFD_CLOEXEC | EfdFlags::EFD_NONBLOCK)?;
    let event = EVENT.get_or_init(|| created);
    install().map(|()| event)
}

/// Returns the cause of the first signal, if one has arrived.
pub(super) fn received() -> Option<KillCause> {
    KillCause::of_signal(RECEIVED.load(Ordering::SeqCst))
}

/// Has the same effect as a signal.
pub(super) fn raise(cause: KillCause) {
    handle(cause.signal() as c_int);
}

fn install() -> io::Result<()> {
    KillCause::ALL.into_iter().try_for_each(|cause| syscalls::handle_signal(cause.signal(), handle))
}

extern "C" fn handle(number: c_int) {
    let interrupted = Errno::last_raw();
    // An error means that an earlier signal has named the cause.
    let _ = RECEIVED.compare_exchange(0, number, Ordering::SeqCst, Ordering::SeqCst);
    if let child @ 1.. = CHILD.load(Ordering::SeqCst) {
        os::kill(child);
    } else if let Some(event) = EVENT.get() {
        // Fails only if the counter overflows.
        let _ = event.write(1);
    }
    Errno::set_raw(interrupted);
}
