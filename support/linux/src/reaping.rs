//! Finds and reaps children that have exited. The wrappers in `nix` fail for a child that a real-time signal has killed.

use std::io;

use nix::libc;
use rustix::io::{Errno, retry_on_intr};
use rustix::process::{Pid, WaitOptions, wait, waitpgid, waitpid};

/// Returns the first child that has exited, without reaping it.
#[expect(unsafe_code, reason = "no safe wrapper returns the ID of such a child")]
pub fn first_exited() -> Option<i32> {
    // SAFETY: all zeros is a valid `siginfo_t`.
    let mut info: libc::siginfo_t = unsafe { std::mem::zeroed() };
    // SAFETY: `info` outlives the call.
    unsafe { libc::waitid(libc::P_ALL, 0, &raw mut info, libc::WEXITED | libc::WNOHANG | libc::WNOWAIT) };
    // SAFETY: the call has set this field, or it is still zero.
    let pid = unsafe { info.si_pid() };
    (pid > 0).then_some(pid)
}

/// Reaps a child if it has exited, and returns its wait status.
///
/// # Errors
/// `ECHILD` if the process is not a child of this one.
pub fn reap(pid: i32) -> io::Result<Option<i32>> {
    let pid = Pid::from_raw(pid.max(0)).ok_or(Errno::CHILD)?;
    Ok(waitpid(Some(pid), WaitOptions::NOHANG)?.map(|(_, status)| status.as_raw()))
}

/// Reaps any child that has exited, and returns its ID and wait status.
pub fn reap_any() -> Option<(i32, i32)> {
    let (pid, status) = retry_on_intr(|| wait(WaitOptions::NOHANG)).ok()??;
    Some((pid.as_raw_nonzero().get(), status.as_raw()))
}

/// Reaps all children that have exited, and returns whether others are running. No other code may await a child.
pub fn reap_all() -> bool {
    loop {
        match wait(WaitOptions::NOHANG) {
            Ok(Some(_)) => {}
            Ok(None) => return true,
            Err(_) => return false,
        }
    }
}

/// Waits until all children in a process group have exited, and reaps them.
pub fn reap_group(group: i32) {
    let Some(group) = Pid::from_raw(group.max(0)) else { return };
    while retry_on_intr(|| waitpgid(group, WaitOptions::empty())).is_ok() {}
}
