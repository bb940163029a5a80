//! Detects and describes containers whose processes were killed because they ran out of memory.

use std::fs::{self, File};
use std::io::{self, Read, Seek};

use protocol::resources::Scalar;
use protocol::{Reason, Resource, Resources};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

use crate::host::os;
use crate::isolation::process_name::process_name;
use crate::plan::{Limitation, Usage};

/// Maximum number of processes that a message lists.
const NAMED: usize = 3;
const MB: u64 = 1 << 20;

/// Source of out-of-memory events.
pub(crate) enum OomEvents {
    /// Cgroup v1: an eventfd, which becomes readable when the limit is exceeded or the cgroup is removed.
    Event(File),
    /// Cgroup v2: the file `memory.events`, which signals a priority event when it changes.
    Events(File),
}

impl OomEvents {
    /// Waits for the next event. Fails if the cgroup no longer exists.
    pub(super) async fn changed(self) -> io::Result<Self> {
        match self {
            OomEvents::Event(file) => {
                let file = wait(file, Interest::READABLE).await?;
                let mut count = [0; 8];
                (&file).read_exact(&mut count)?;
                Ok(OomEvents::Event(file))
            }
            OomEvents::Events(mut file) => {
                // Reading this very descriptor re-arms the event.
                file.rewind()?;
                io::read_to_string(&file)?;
                Ok(OomEvents::Events(wait(file, Interest::PRIORITY).await?))
            }
        }
    }
}

async fn wait(file: File, interest: Interest) -> io::Result<File> {
    #[allow(
        deprecated,
        reason = "its successor is unsafe because of types that return a different descriptor each time"
    )]
    let file = AsyncFd::with_interest(file, interest)?;
    file.ready(interest).await?.clear_ready();
    Ok(file.into_inner())
}

/// Returns name, ID and resident bytes of the processes that use the most memory, the largest first.
pub(super) fn largest_processes(processes: &str) -> Vec<(String, u32, u64)> {
    let about = |line: &str| {
        let pid: u32 = line.parse().ok()?;
        let statm = fs::read_to_string(format!("/proc/{pid}/statm")).ok()?;
        let pages: u64 = statm.split(' ').nth(1)?.parse().ok()?;
        Some((process_name(pid)?, pid, pages * os::page_bytes()))
    };
    let mut all: Vec<_> = processes.lines().filter_map(about).collect();
    all.sort_by_key(|(_, _, bytes)| std::cmp::Reverse(*bytes));
    all.truncate(NAMED);
    all
}

/// Describes a container that has exceeded its limit, or was killed because the host ran out of memory.
pub(super) fn limitation(
    usage: &Usage,
    peak: Option<u64>,
    largest_processes: &[(String, u32, u64)],
) -> Limitation {
    let limit = usage.mem_limit_bytes;
    let used = peak.or(usage.mem_total_bytes).or(limit).unwrap_or_default();
    let mb = |bytes: u64| format!("{} MB", bytes.div_ceil(MB));
    let limit_text = limit.map_or_else(|| "no limit of its own".to_owned(), mb);
    // The kernel counts processes that it killed for lack of memory on the host as well.
    let host_is_full = limit.zip(peak).is_some_and(|(limit, peak)| peak < limit / 10 * 9);
    let cause = if host_is_full { "The agent's host ran out of memory" } else { "Memory limit exceeded" };
    let mut message = format!("{cause}: limit: {limit_text}; maximum used: {}", mb(used));
    let describe = |(name, pid, bytes): &(String, u32, u64)| format!("{name} ({pid}) {}", mb(*bytes));
    let named: Vec<String> =
        largest_processes.iter().filter(|(_, _, bytes)| *bytes > 0).map(describe).collect();
    // If all processes have been killed, the current usage is meaningless.
    if let (Some(anon), Some(file), false) = (usage.mem_anon_bytes, usage.mem_file_bytes, named.is_empty()) {
        message += &format!("; of processes: {}, of cached files: {}", mb(anon), mb(file));
        message += &format!("; the largest processes: {}", named.join(", "));
    }
    let resources = Resources::from_iter([Resource::scalar("mem", Scalar::from_units(used.div_ceil(MB)))]);
    Limitation { reason: Reason::ContainerLimitationMemory, cause: None, message, resources }
}

#[cfg(test)]
mod tests {
    use std::ffi::OsStr;
    use std::io::{Read, Write};
    use std::os::unix::ffi::OsStrExt;

    use super::*;

    #[test]
    fn message_lists_usage_and_largest_processes() {
        let usage = Usage {
            mem_limit_bytes: Some(64 * MB),
            mem_anon_bytes: Some(60 * MB),
            mem_file_bytes: Some(4 * MB),
            ..Usage::default()
        };
        let largest_processes = [("hog".to_owned(), 7, 59 * MB), ("sh".to_owned(), 6, 0)];
        let limitation = limitation(&usage, Some(64 * MB), &largest_processes);
        assert_eq!(
            limitation.message,
            "Memory limit exceeded: limit: 64 MB; maximum used: 64 MB; of processes: 60 MB, of cached files: 4 MB; \
             the largest processes: hog (7) 59 MB"
        );
        assert_eq!(limitation.resources, "mem:64".parse().unwrap());
        let other = crate::isolation::cgroups::oom::limitation(&usage, Some(10 * MB), &[]);
        assert_eq!(other.message, "The agent's host ran out of memory: limit: 64 MB; maximum used: 10 MB");
    }

    #[test]
    fn largest_processes_are_found() {
        let own = std::process::id();
        let found = largest_processes(&format!("{own}\n{}\n", i32::MAX));
        assert!(found.len() == 1 && found[0].1 == own && found[0].2 > MB, "{found:?}");
    }

    #[test]
    fn process_with_an_invalid_name_is_listed() {
        let temp = tempfile::tempdir().unwrap();
        let program = temp.path().join(OsStr::from_bytes(b"\xff\nhog"));
        std::os::unix::fs::symlink("/bin/cat", &program).unwrap();
        let piped = std::process::Stdio::piped;
        let mut hog = std::process::Command::new(&program).stdin(piped()).stdout(piped()).spawn().unwrap();
        // The name is set by `exec`, shortly after `spawn` returns. Once `cat` replies, it has the name.
        hog.stdin.as_mut().unwrap().write_all(b"\n").unwrap();
        hog.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
        let found = largest_processes(&format!("{}\n", hog.id()));
        hog.kill().unwrap();
        hog.wait().unwrap();
        assert_eq!(
            found.first().map(|(name, pid, _)| (name.as_str(), *pid)),
            Some(("\u{fffd}\\nhog", hog.id()))
        );
    }
}
