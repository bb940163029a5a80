//! Commands, processes and waits.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use nix::errno::Errno;
use nix::mount::{MsFlags, mount};
use nix::sys::signal::Signal;
use nix::unistd::Pid;

/// Time after which a cluster without faults counts as stuck.
const PATIENCE: Duration = Duration::from_secs(180);
/// Time between two requests of an observer.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The options of a disk that is not full.
pub(crate) const DISK_OPTIONS: &str = "size=8g,mode=755";

/// Repeats a step until it succeeds. After [`PATIENCE`], returns only the text of its last error, so that no caller
/// takes it for a passing failure.
pub(crate) fn eventually<T>(mut step: impl FnMut() -> Result<T>) -> Result<T> {
    let deadline = Instant::now() + PATIENCE;
    loop {
        match step() {
            Err(_) if Instant::now() < deadline => std::thread::sleep(POLL_INTERVAL),
            result => return result.map_err(|error| anyhow!("no progress in {PATIENCE:?}: {error:#}")),
        }
    }
}

/// Runs a command, which must succeed, and returns its output.
pub(crate) fn output_of(command: &mut Command) -> Result<String> {
    let output = command.stdin(Stdio::null()).output().with_context(|| format!("cannot run {command:?}"))?;
    let text = String::from_utf8_lossy(&output.stdout).trim().to_owned();
    ensure!(
        output.status.success(),
        "{command:?} has failed: {text} {}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(text)
}

pub(crate) fn shell(script: &str) -> Result<String> {
    output_of(Command::new("sh").args(["-ec", script]))
}

/// Mounts an empty disk, which is in memory.
pub(crate) fn mount_disk(path: &Path) -> Result<()> {
    std::fs::create_dir_all(path)?;
    mount(Some("none"), path, Some("tmpfs"), MsFlags::empty(), Some(DISK_OPTIONS))
        .with_context(|| format!("cannot mount {}", path.display()))
}

/// Removes a directory with its contents, if it exists.
pub(crate) fn remove_directory(path: &Path) -> Result<()> {
    if path.exists() {
        std::fs::remove_dir_all(path).with_context(|| format!("cannot remove {}", path.display()))?;
    }
    Ok(())
}

/// Replaces a directory with a copy of another one.
pub(crate) fn copy_directory(from: &Path, to: &Path) -> Result<()> {
    remove_directory(to)?;
    output_of(Command::new("cp").arg("-a").arg(from).arg(to))?;
    Ok(())
}

/// Returns the processes whose directories in `/proc` meet a condition.
pub(crate) fn processes_where(is_wanted: impl Fn(&Path) -> bool) -> Result<Vec<u32>> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir("/proc")? {
        let entry = entry?;
        if let Ok(pid) = entry.file_name().to_string_lossy().parse()
            && is_wanted(&entry.path())
        {
            found.push(pid);
        }
    }
    Ok(found)
}

/// Sends a signal to a process, unless that has ended.
pub(crate) fn send_signal(pid: u32, signal: Signal) -> Result<()> {
    match nix::sys::signal::kill(Pid::from_raw(pid.try_into()?), signal) {
        Ok(()) | Err(Errno::ESRCH) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

/// Removes the cgroups whose names start with a prefix, as soon as their processes have left.
pub(crate) fn remove_cgroups(prefix: &str) -> Result<()> {
    let script = format!(
        r#"for top in /sys/fs/cgroup/{prefix}* /sys/fs/cgroup/*/{prefix}*; do
            [ -d "$top" ] || continue
            # A frozen process does not even end after SIGKILL.
            [ ! -f "$top/freezer.state" ] || for file in $(find "$top" -name freezer.state); do echo THAWED >"$file"; done
            set -- "$@" "$top"
        done
        [ $# = 0 ] || find "$@" -depth -type d -delete"#
    );
    eventually(|| shell(&script))?;
    Ok(())
}

pub(crate) fn find_libfaketime() -> Result<PathBuf> {
    let path =
        shell("ls /usr/lib/*/faketime/libfaketimeMT.so.1").context("install the package libfaketime")?;
    Ok(path.into())
}
