//! Identifies a process by its ID and start time. The kernel reuses process IDs, but not within one clock
//! tick.

use linux::procfs::Stat;

/// Returns the start time of a process, in clock ticks since boot, or `None` if there is no such process.
pub fn start_time(pid: i32) -> Option<u64> {
    Some(Stat::read(pid)?.start_time)
}

/// Whether the process with this ID and start time is running.
pub fn is_running(pid: i32, start_time: u64) -> bool {
    Stat::read(pid).is_some_and(|stat| stat.is_alive() && stat.start_time == start_time)
}

/// Returns the wait status of a process that has exited and that its parent has not reaped yet. Only root can
/// read the status of a process of another user.
pub fn unreaped_status(pid: i32, start_time: u64) -> Option<i32> {
    let stat = Stat::read(pid)?;
    (stat.is_zombie() && stat.start_time == start_time).then_some(stat.wait_status)
}

/// Converts a wait status to an exit status, or 128 + signal.
pub fn exit_status(wait_status: i32) -> i32 {
    match wait_status & 0x7f {
        0 => (wait_status >> 8) & 0xff,
        signal => 128 + signal,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn process_with_another_start_time_is_not_the_same() {
        let own = std::process::id().cast_signed();
        let started = start_time(own).unwrap();
        assert!(is_running(own, started));
        assert!(!is_running(own, started + 1));
        assert_eq!(start_time(i32::MAX), None);
        assert_eq!(unreaped_status(own, started), None);
    }

    #[test]
    fn wait_status_is_converted_to_an_exit_status() {
        assert_eq!([0, 3 << 8, 9, 11 | 0x80].map(exit_status), [0, 3, 137, 139]);
    }
}
