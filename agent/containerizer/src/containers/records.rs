//! Records of running containers, from which a restarted agent recovers them: one file in the runtime
//! directory, to which a line is appended when a container starts, changes or is removed. One file per
//! container would be created and deleted with every task, which is slow on file systems such as ext4 at a
//! thousand tasks a minute.
//!
//! The file is never synced, because its content is meaningless after a reboot.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::Duration;

use libactor::sync::lock;
use linux::if_present;
use nix::fcntl::{FallocateFlags, fallocate};
use nix::sys::signal::Signal;
use protocol::task::ContainerResult;
use protocol::{ContainerId, Resources};
use serde::{Deserialize, Serialize};

use super::family::heritage::Heritage;
use crate::host::cgroup_names::UsedCgroups;
use crate::host::os::boot_id;
use crate::host::process_descriptor::ProcessDescriptor;
use crate::host::process_tree::identity;
use crate::host::syscalls;
use crate::isolation::isolators::States;
use crate::provisioner::image::store::catalog::StoredImage;

const FILE_NAME: &str = "containers";
/// Number of obsolete lines that the file may hold before it is rewritten. Not in Mesos.
const MAX_STALE_LINES: usize = 1024;
/// Space reserved for further lines, so that a few containers can be recorded while the disk is full. Not in Mesos.
const RESERVED_BYTES: i64 = 16 << 10;

/// Record of one container, written before the first instruction of its executor.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ContainerRecord {
    pub(super) container_id: ContainerId,
    /// `/proc/sys/kernel/random/boot_id` at the time of the launch.
    pub(super) boot_id: String,
    /// Process ID of the main process.
    pub(super) pid: i32,
    /// Start time of the main process, which with `pid` identifies it: see
    /// [`identity`](crate::host::process_tree::identity).
    pub(super) start_time: u64,
    /// Present if the container has taken over the cgroups of an earlier one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) used_cgroups: Option<UsedCgroups>,
    /// Absolute path of the sandbox.
    pub(super) sandbox: PathBuf,
    /// Latest resources of the container.
    pub(super) resources: Resources,
    /// State that the isolators returned when they prepared the container.
    pub(super) states: States,
    /// Images whose layers it has mounted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) images: Vec<StoredImage>,
    /// The settings that its nested containers inherit.
    pub(super) heritage: Heritage,
    /// Set when a nested or standalone container has ended. Its record stays for the clients that wait for it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) result: Option<ContainerResult>,
}

/// A line of the file.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Line<'a> {
    Container(Cow<'a, ContainerRecord>),
    Removed(ContainerId),
}

/// The records of all containers, in memory and on disk.
#[derive(Debug)]
pub(super) struct ContainerRecords {
    log: Mutex<Log>,
    /// `/proc/sys/kernel/random/boot_id` of the current boot.
    pub(super) boot_id: String,
}

#[derive(Debug)]
struct Log {
    path: PathBuf,
    /// Open for appending.
    file: File,
    /// Length of all complete lines, in bytes.
    length: u64,
    /// Number of lines, including obsolete ones.
    lines: usize,
    /// The current line of each container. Records are written often and read seldom.
    records: BTreeMap<ContainerId, Vec<u8>>,
}

impl ContainerRecords {
    /// Reads the records of the previous agent process, if there are any.
    ///
    /// # Errors
    /// The file cannot be read or written.
    #[expect(clippy::disallowed_methods, reason = "only the agent writes to this directory")]
    pub(super) fn open(runtime_dir: &Path) -> io::Result<Self> {
        fs::create_dir_all(runtime_dir)?;
        let log = Log::open(runtime_dir.join(FILE_NAME))?;
        Ok(Self { log: Mutex::new(log), boot_id: boot_id() })
    }

    /// Stores a record, in place of an earlier one of the same container.
    ///
    /// # Errors
    /// The file cannot be written; the previous record, if any, remains.
    pub(super) fn write(&self, record: &ContainerRecord) -> io::Result<()> {
        let line = encode(&Line::Container(Cow::Borrowed(record)))?;
        let mut log = lock(&self.log);
        log.append(&line)?;
        log.records.insert(record.container_id.clone(), line);
        Ok(())
    }

    /// Deletes the record of a container that has terminated. If the file cannot be written, the next agent
    /// process finds out by itself that the container has terminated. Returns whether the file is up to date.
    pub(super) fn remove(&self, container_id: &ContainerId) -> bool {
        let mut log = lock(&self.log);
        if log.records.remove(container_id).is_none() {
            return true;
        }
        let stale = log.lines - log.records.len().min(log.lines);
        let written = if stale > MAX_STALE_LINES.max(log.records.len()) {
            log.rewrite()
        } else {
            encode(&Line::Removed(container_id.clone())).and_then(|line| log.append(&line))
        };
        if let Err(error) = &written {
            tracing::warn!(%container_id, path = %log.path.display(), %error, "failed to record the removal of a container");
        }
        written.is_ok()
    }

    /// Returns the records of all containers.
    pub(super) fn all(&self) -> Vec<ContainerRecord> {
        let log = lock(&self.log);
        parse(&log.path, &text_of(&log.records)).into_values().collect()
    }
}

impl Log {
    #[expect(clippy::disallowed_methods, reason = "only the agent writes to this directory")]
    fn open(path: PathBuf) -> io::Result<Self> {
        let text = if_present(fs::read(&path))?.unwrap_or_default();
        let mut records = BTreeMap::new();
        for (container_id, record) in parse(&path, &text) {
            records.insert(container_id, encode(&Line::Container(Cow::Owned(record)))?);
        }
        let (file, length) = replace_file(&path, &records)?;
        Ok(Self { path, file, length, lines: records.len(), records })
    }

    /// Appends a line. If only part of it can be written, that part is truncated.
    fn append(&mut self, line: &[u8]) -> io::Result<()> {
        if let Err(error) = self.file.write_all(line) {
            self.file.set_len(self.length)?;
            return Err(error);
        }
        self.length += line.len() as u64;
        self.lines += 1;
        // Not all file systems can do this, and the line is written in any case.
        let _ = fallocate(
            &self.file,
            FallocateFlags::FALLOC_FL_KEEP_SIZE,
            self.length.cast_signed(),
            RESERVED_BYTES,
        );
        Ok(())
    }

    fn rewrite(&mut self) -> io::Result<()> {
        let (file, length) = replace_file(&self.path, &self.records)?;
        self.file = file;
        self.length = length;
        self.lines = self.records.len();
        Ok(())
    }
}

/// Returns the records in a runtime directory without changing it. Empty if there are none.
#[expect(clippy::disallowed_methods, reason = "only the agent writes to this directory")]
pub(super) fn read(runtime_dir: &Path) -> BTreeMap<ContainerId, ContainerRecord> {
    let path = runtime_dir.join(FILE_NAME);
    fs::read(&path).map(|text| parse(&path, &text)).unwrap_or_default()
}

/// Returns whether a container that is recorded in a runtime directory is running.
pub fn has_running_containers(runtime_dir: &Path) -> bool {
    let boot_id = boot_id();
    let is_running = |record: &ContainerRecord| {
        record.boot_id == boot_id && identity::is_running(record.pid, record.start_time)
    };
    read(runtime_dir).values().any(is_running)
}

/// Returns whether a runtime directory has the record of a container, whose processes may outlive its main process.
pub fn has_recorded_containers(runtime_dir: &Path) -> bool {
    !read(runtime_dir).is_empty()
}

/// Waits for the end of the containers of an agent that has stopped. If one takes longer than `patience`, its main
/// process and those of all remaining containers are killed.
///
/// # Errors
/// A process cannot be monitored.
pub fn await_containers(runtime_dir: &Path, patience: Duration) -> io::Result<()> {
    let boot_id = boot_id();
    let mut is_overdue = false;
    for record in read(runtime_dir).values().filter(|record| record.boot_id == boot_id) {
        // Opened first, so that the descriptor cannot belong to a later process with the same ID.
        let process = ProcessDescriptor::open(record.pid);
        if !identity::is_running(record.pid, record.start_time) {
            continue;
        }
        let process = process?;
        let await_exit = || syscalls::wait_readable(&[process.as_fd()], Some(patience));
        is_overdue = is_overdue || await_exit()?.is_none();
        if is_overdue {
            process.signal(Signal::SIGKILL);
            await_exit()?;
        }
    }
    Ok(())
}

fn parse(path: &Path, text: &[u8]) -> BTreeMap<ContainerId, ContainerRecord> {
    let mut records = BTreeMap::new();
    for line in text.split(|byte| *byte == b'\n').filter(|line| !line.is_empty()) {
        match serde_json::from_slice(line) {
            Ok(Line::Container(record)) => {
                records.insert(record.container_id.clone(), record.into_owned());
            }
            Ok(Line::Removed(container_id)) => {
                records.remove(&container_id);
            }
            Err(error) => {
                tracing::error!(path = %path.display(), %error, "skipping a damaged container record");
            }
        }
    }
    records
}

/// Writes a new file and renames it over the old one, so that there is a complete file at every moment.
#[expect(clippy::disallowed_methods, reason = "only the agent writes to this directory")]
fn replace_file(path: &Path, records: &BTreeMap<ContainerId, Vec<u8>>) -> io::Result<(File, u64)> {
    let new = path.with_extension("new");
    if_present(fs::remove_file(&new))?;
    let mut file = File::options().append(true).create_new(true).mode(0o600).open(&new)?;
    let text = text_of(records);
    file.write_all(&text)?;
    fs::rename(&new, path)?;
    Ok((file, text.len() as u64))
}

fn text_of(records: &BTreeMap<ContainerId, Vec<u8>>) -> Vec<u8> {
    Vec::from_iter(records.values().map(Vec::as_slice)).concat()
}

fn encode(line: &Line<'_>) -> io::Result<Vec<u8>> {
    let mut text = serde_json::to_vec(line)?;
    text.push(b'\n');
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::containers::family::heritage::RootKind;
    use crate::interface::{ContainerKind, ContainerOrigin};

    fn heritage() -> Heritage {
        let origin = ContainerOrigin {
            kind: ContainerKind::Executor,
            executor: None,
            team: Default::default(),
            user: None,
            is_elevated: false,
        };
        Heritage {
            origin,
            is_default_executor: false,
            is_pod_member: false,
            first_process: None,
            has_init: false,
            has_pid_namespace: false,
            terminal: None,
            awaits_client: false,
            session_start: Default::default(),
            has_limits: false,
            plan: Default::default(),
            root: RootKind::Host,
            volumes: Vec::new(),
            task_volumes: Vec::new(),
            environment: Vec::new(),
            secrets: Vec::new(),
        }
    }

    fn record(id: &str) -> ContainerRecord {
        ContainerRecord {
            container_id: id.into(),
            boot_id: "b".into(),
            pid: 7,
            start_time: 8,
            sandbox: "/s\n".into(),
            resources: "cpus:1;ports:[1-2]".parse().unwrap(),
            states: States::from([("cgroups/cpu".into(), serde_json::json!({"a": 1}))]),
            images: Vec::new(),
            used_cgroups: None,
            heritage: heritage(),
            result: None,
        }
    }

    #[test]
    fn records_survive_a_restart() {
        let runtime_dir = tempfile::tempdir().unwrap();
        let records = ContainerRecords::open(runtime_dir.path()).unwrap();
        records.write(&record("a")).unwrap();
        records.write(&record("a.b")).unwrap();
        let newer = ContainerRecord { resources: "cpus:2".parse().unwrap(), ..record("a") };
        records.write(&newer).unwrap();
        let reopened = ContainerRecords::open(runtime_dir.path()).unwrap();
        assert_eq!(reopened.all(), [newer.clone(), record("a.b")]);
        reopened.remove(&"a.b".into());
        reopened.remove(&"a.b".into());
        assert_eq!(reopened.all(), std::slice::from_ref(&newer));
        assert_eq!(ContainerRecords::open(runtime_dir.path()).unwrap().all(), [newer]);
    }

    #[test]
    fn incomplete_and_damaged_lines_are_skipped() {
        let runtime_dir = tempfile::tempdir().unwrap();
        let path = runtime_dir.path().join(FILE_NAME);
        let records = ContainerRecords::open(runtime_dir.path()).unwrap();
        records.write(&record("a")).unwrap();
        records.write(&record("b")).unwrap();
        let intact = fs::read(&path).unwrap();
        for damaged in
            [&intact[..intact.len() - 9], &[&intact[..], b"{\n\xff\xfe\n{\"container\":{"].concat()]
        {
            fs::write(&path, damaged).unwrap();
            fs::write(runtime_dir.path().join("containers.new"), "{").unwrap();
            let records = ContainerRecords::open(runtime_dir.path()).unwrap();
            assert_eq!(records.all()[0], record("a"));
            // The next line must not be appended to an incomplete one.
            records.write(&record("c")).unwrap();
            let reopened = ContainerRecords::open(runtime_dir.path()).unwrap();
            assert!(reopened.all().contains(&record("c")));
        }
    }

    #[test]
    fn obsolete_lines_are_compacted() {
        let runtime_dir = tempfile::tempdir().unwrap();
        let records = ContainerRecords::open(runtime_dir.path()).unwrap();
        records.write(&record("stays")).unwrap();
        for number in 0..3 * MAX_STALE_LINES {
            let id = format!("c{number}");
            records.write(&record(&id)).unwrap();
            records.remove(&id.as_str().into());
        }
        let size = fs::metadata(runtime_dir.path().join(FILE_NAME)).unwrap().len();
        let max = (MAX_STALE_LINES as u64 + 2)
            * encode(&Line::Container(Cow::Owned(record("c1234")))).unwrap().len() as u64;
        assert!(size <= max, "{size} of {max}");
        assert_eq!(ContainerRecords::open(runtime_dir.path()).unwrap().all(), [record("stays")]);
    }

    #[test]
    fn full_disk_rejects_a_record_and_preserves_the_others() {
        let runtime_dir = tempfile::tempdir().unwrap();
        let records = ContainerRecords::open(runtime_dir.path()).unwrap();
        records.write(&record("a")).unwrap();
        lock(&records.log).file = File::options().append(true).open("/dev/full").unwrap();
        let error = records.write(&record("b")).unwrap_err();
        assert!(matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::InvalidInput), "{error}");
        assert_eq!(records.all(), [record("a")]);
        records.remove(&"a".into());
        assert_eq!(
            ContainerRecords::open(runtime_dir.path()).unwrap().all(),
            [record("a")],
            "the removal could not be written"
        );
    }
}
