//! Measures what the kernel alone needs to start and stop processes like those of containers, as the baseline
//! for the benchmark of the containerizer.

use std::fs;
use std::io;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;

use nix::mount::{MsFlags, mount};

use crate::host::os;
use crate::host::syscalls::{self, CLONE_NEWNS, CLONE_NEWPID};

/// Forks a process that executes `true` and waits for it, `count` times. If `cgroups` is not empty, each
/// process gets a new cgroup in each of these directories (the first must be cgroup v2), and a PID namespace
/// with its own `/proc`.
///
/// The calling process must be single-threaded.
pub fn baseline(count: u64, cgroups: &[PathBuf]) -> io::Result<()> {
    let own = std::process::id();
    for number in 0..count {
        let directories: Vec<PathBuf> =
            cgroups.iter().map(|parent| parent.join(format!("baseline-{own}-{number}"))).collect();
        for directory in &directories {
            fs::create_dir_all(directory)?;
        }
        let tree = directories.first().map(fs::File::open).transpose()?;
        let flags = if directories.is_empty() { 0 } else { CLONE_NEWPID | CLONE_NEWNS };
        let cgroup = tree.as_ref().map(std::os::fd::AsFd::as_fd);
        if syscalls::clone_process(flags, cgroup)?.is_none() {
            let error = execute_true(&directories).expect_err("returns only on failure");
            std::process::exit(error.raw_os_error().unwrap_or(1));
        }
        let (_, status) = os::reap_next()?;
        if status != 0 {
            return Err(io::Error::from_raw_os_error(status));
        }
        for directory in &directories {
            fs::remove_dir(directory)?;
        }
    }
    Ok(())
}

fn execute_true(directories: &[PathBuf]) -> io::Result<()> {
    for directory in directories.iter().skip(1) {
        fs::write(directory.join("cgroup.procs"), "0")?;
    }
    if !directories.is_empty() {
        let nothing = None::<&str>;
        mount(nothing, "/", nothing, MsFlags::MS_REC | MsFlags::MS_SLAVE, nothing)?;
        let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC;
        mount(Some("proc"), "/proc", Some("proc"), flags, nothing)?;
    }
    Err(Command::new("true").exec())
}
