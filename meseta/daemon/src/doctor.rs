//! The daemons of this host, for `meseta doctor --host`. It reads their work directories, so it also covers
//! daemons that do not run or cannot join their cluster.

use std::collections::BTreeMap;
use std::fs::{self, File, TryLockError};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, anyhow};
use cli::doctor::{HostDaemon, ProcessState};
use libactor::security::read_certificate;
use linux::if_present;
use nix::unistd::{AccessFlags, access, geteuid};

use crate::config::{self, DaemonKind};
use crate::node::diagnosis::{RunRecord, period_of};
use crate::process::log_store::LogDirectory;
use crate::program::Program;

/// The controllers of cgroups that an agent uses by default, with their isolators.
const CONTROLLERS: [(&str, &str); 3] =
    [("cpu", "cgroups/cpu"), ("memory", "cgroups/mem"), ("pids", "cgroups/pids")];

/// Examines the daemons of a work directory, or else those that this user runs or `/etc/meseta` configures.
/// A daemon that cannot be examined is an error in the list.
pub fn examine_host(work_dir: Option<&Path>, program: &Program) -> Vec<Result<HostDaemon>> {
    let mut daemons = Vec::new();
    for kind in DaemonKind::ALL {
        let mut found = BTreeMap::new();
        if let Some(path) = work_dir {
            if lock_file(path, kind).try_exists().unwrap_or(true) {
                found.insert(path.to_owned(), None);
            }
        } else {
            found.extend(locked_work_dirs(kind).into_iter().map(|path| (path, None)));
            match kind.has_configuration().then(|| configured(kind, &[], program)) {
                Some(Ok(record)) => drop(found.insert(record.report.work_dir.clone().into(), Some(record))),
                Some(Err(error)) => {
                    daemons.push(Err(anyhow!("the configuration of the {kind} is invalid: {error}")))
                }
                None => {}
            }
        }
        daemons.extend(found.into_iter().map(|(path, planned)| {
            examine(kind, &path, planned)
                .with_context(|| format!("cannot examine the {kind} in {}", path.display()))
        }));
    }
    daemons
}

fn lock_file(work_dir: &Path, kind: DaemonKind) -> PathBuf {
    work_dir.join(format!("{kind}.lock"))
}

/// Returns the work directories that processes of this user have locked. Other users and containers could
/// pretend to be daemons, in order to make this user read a file.
fn locked_work_dirs(kind: DaemonKind) -> Vec<PathBuf> {
    let entries = |directory: PathBuf| {
        fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path())
    };
    let is_own = |path: &PathBuf| path.metadata().is_ok_and(|file| file.uid() == geteuid().as_raw());
    let files = entries("/proc".into()).filter(is_own).flat_map(|process| entries(process.join("fd")));
    let locks = files
        .filter_map(|file| fs::read_link(file).ok())
        .filter(|path| path.ends_with(format!("{kind}.lock")));
    let directories = locks.filter_map(|path| Some(path.parent()?.to_owned()));
    directories
        .filter(|path| is_own(path) && LogDirectory::new(path, &kind.to_string()).run_file().exists())
        .collect()
}

/// Describes the daemon that the configuration of this host would start with these arguments.
///
/// # Errors
/// The configuration is not valid.
pub fn configured(kind: DaemonKind, arguments: &[String], program: &Program) -> Result<RunRecord> {
    let values = config::check(kind, arguments, program)?;
    let mut record = match kind {
        DaemonKind::Master => crate::master::run_record(&values.parse()?, &values, program),
        DaemonKind::Agent => crate::agent::run_record(&values.parse()?, &values, program)?,
    };
    record.pid = None;
    if kind == DaemonKind::Agent {
        record.report.disabled_isolators = missing_cgroups(Path::new("/sys/fs/cgroup"));
    }
    Ok(record)
}

/// Predicts the isolators that an agent would lack. The agent's own probe creates cgroups, and this must not.
fn missing_cgroups(root: &Path) -> BTreeMap<String, String> {
    let unified = fs::read_to_string(root.join("cgroup.controllers")).unwrap_or_default();
    let mut missing = BTreeMap::new();
    for (controller, isolator) in CONTROLLERS {
        let is_unified = unified.split_whitespace().any(|name| name == controller);
        let hierarchy = if is_unified { root.to_owned() } else { root.join(controller) };
        if let Err(error) = access(&hierarchy, AccessFlags::W_OK) {
            missing.insert(
                isolator.to_owned(),
                format!("cannot write to {}: {}", hierarchy.display(), error.desc()),
            );
        }
    }
    missing
}

fn process_state(lock_file: &Path) -> io::Result<ProcessState> {
    let Some(file) = if_present(File::open(lock_file))? else { return Ok(ProcessState::NeverStarted) };
    // A daemon that starts at this moment waits for the lock.
    match file.try_lock_shared() {
        Ok(()) => Ok(ProcessState::Stopped),
        Err(TryLockError::WouldBlock) => Ok(ProcessState::Running),
        Err(TryLockError::Error(error)) => Err(error),
    }
}

fn examine(kind: DaemonKind, work_dir: &Path, planned: Option<RunRecord>) -> Result<HostDaemon> {
    let state = process_state(&lock_file(work_dir, kind))?;
    let directory = LogDirectory::new(work_dir, &kind.to_string());
    let mut record = RunRecord::read(&directory).or_else(|| planned.clone()).unwrap_or_default();
    if state != ProcessState::Running {
        record.report.was_killed = record.was_killed(&directory);
        record.pid = None;
        // The next start uses the current configuration.
        if let Some(planned) = planned {
            record.address = planned.address;
            record.masters = planned.masters;
        }
    }
    let mut report = record.measure(work_dir, &directory);
    let mut broken_mounts = Vec::new();
    if kind == DaemonKind::Agent {
        broken_mounts = crate::mount_check::broken_mounts()
            .unwrap_or_else(|error| vec![format!("the mounts of this host cannot be checked: {error}")]);
        match read_certificate(&work_dir.join("security")) {
            Ok(certificate) => report.certificate = certificate.as_ref().map(period_of),
            Err(error) => report.problems.push(format!("certificate: {error}")),
        }
    }
    Ok(HostDaemon {
        component: kind.to_string(),
        state,
        report,
        details: record.details(&directory)?,
        broken_mounts,
        address: record.address,
        masters: record.known_masters(work_dir),
        read_log: Box::new(move |selection| directory.read(selection)),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn controllers_are_found_in_both_versions_of_cgroups() {
        let root = tempfile::tempdir().unwrap();
        fs::write(root.path().join("cgroup.controllers"), "cpuset pids\n").unwrap();
        fs::create_dir(root.path().join("memory")).unwrap();
        assert_eq!(missing_cgroups(root.path()).into_keys().collect::<Vec<_>>(), ["cgroups/cpu"]);
    }
}
