//! Finds and reaps children that have exited. The wrappers in `nix` fail for a child that a real-time signal has killed.

use std::io;

use nix::libc;
use rustix::process::{Pid, WaitOptions, waitpid};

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
    let pid = Pid::from_raw(pid.max(0)).ok_or(rustix::io::Errno::CHILD)?;
    Ok(waitpid(Some(pid), WaitOptions::NOHANG)?.map(|(_, status)| status.as_raw()))
}
