//! The sandboxes in the work directory. All functions may block.
#![expect(clippy::disallowed_methods, reason = "only the agent writes above the outermost sandbox")]

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Arc, RwLock};
use std::time::{Duration, UNIX_EPOCH};

use libactor::Time;
use linux::if_present;
use linux::task_dir::TaskDir;
use protocol::task::SandboxRelease;
use protocol::{ContainerId, ExecutorId, FrameworkId, TeamName};

use super::claim::{SandboxClaim, remove_marks};
use super::policy::Millionths;
use crate::host::disk_label::DiskLabel;
use crate::host::files::directories;
use crate::host::os::DiskSpace;
use crate::plan::layout::executor_directories;

/// Returns the used share of the disk's bytes or inodes, whichever is larger.
pub(super) fn usage(work_dir: &Path) -> Millionths {
    DiskSpace::at(work_dir).map(DiskSpace::used_millionths).unwrap_or_else(|error| {
        tracing::warn!(%error, "cannot determine the disk usage");
        0
    })
}

pub(super) fn record_end(sandbox: &Path, now: Time) {
    let opened = TaskDir::open(sandbox);
    let at = Duration::from_nanos(now.as_nanos());
    if let Err(error) = if_present(opened.and_then(|directory| directory.set_modified(at))) {
        tracing::debug!(sandbox = %sandbox.display(), %error, "cannot record the end of a run in its sandbox");
    }
}

/// A sandbox that a scan has found.
pub(super) struct FoundSandbox {
    pub(super) container_id: ContainerId,
    pub(super) path: PathBuf,
    pub(super) modified: Time,
    pub(super) team: TeamName,
    pub(super) claim: SandboxClaim,
    pub(super) has_scratch: bool,
}

/// Excludes the creation of sandboxes while empty directories above them are removed.
pub(super) type ParentsLock = Arc<RwLock<()>>;

/// Scans the work directory for sandboxes: `slaves/*/frameworks/*/executors/*/runs/*`.
pub(super) fn scan(work_dir: &Path, parents: &ParentsLock) -> Vec<FoundSandbox> {
    let mut found = Vec::new();
    for executor in executor_directories(work_dir) {
        let runs = executor.join("runs");
        let sandboxes = sandboxes_in(&runs);
        if sandboxes.is_empty() {
            prune(work_dir, &runs, parents);
        }
        found.extend(sandboxes);
    }
    found
}

fn sandboxes_in(runs: &Path) -> Vec<FoundSandbox> {
    let claim = SandboxClaim::read(runs);
    let mut found = Vec::new();
    for run in directories(runs) {
        let Some(name) = run.file_name().and_then(|name| name.to_str()) else { continue };
        let modified = fs::symlink_metadata(&run).and_then(|metadata| metadata.modified());
        let since_epoch =
            modified.ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok()).unwrap_or_default();
        let container_id = name.into();
        found.push(FoundSandbox {
            container_id,
            team: DiskLabel::read(&run).unwrap_or_default().team,
            has_scratch: super::scratch::exists(&run),
            path: run,
            modified: Time::default() + since_epoch,
            claim,
        });
    }
    found
}

/// Returns a sandbox in a work directory that has unfetched results or unread output at a time, if there is one.
pub fn find_unfetched(work_dir: &Path, now: Time) -> Option<PathBuf> {
    let is_unfetched = |sandbox: &FoundSandbox| {
        let is_recent = |time: Duration| now.since(now.locate(sandbox.modified)) < time;
        let has_output = || TaskDir::open(&sandbox.path).is_ok_and(|directory| !super::is_silent(&directory));
        sandbox.claim.has_results || (sandbox.claim.output_time.is_some_and(is_recent) && has_output())
    };
    let mut sandboxes =
        executor_directories(work_dir).flat_map(|executor| sandboxes_in(&executor.join("runs")));
    sandboxes.find(is_unfetched).map(|sandbox| sandbox.path)
}

/// Records a release beside the sandboxes of an executor, and returns their runs.
pub(super) fn release(
    work_dir: &Path,
    framework_id: &FrameworkId,
    executor_id: &ExecutorId,
    release: SandboxRelease,
) -> std::io::Result<Vec<ContainerId>> {
    let mut released = Vec::new();
    for agent in directories(&work_dir.join("slaves")) {
        let runs = agent.join(format!("frameworks/{framework_id}/executors/{executor_id}/runs"));
        remove_marks(&runs, release)?;
        released.extend(directories(&runs).filter_map(|run| Some(run.file_name()?.to_str()?.into())));
    }
    Ok(released)
}

/// Removes a `runs` directory that contains no run any more, and its parents that are then empty.
pub(super) fn prune(work_dir: &Path, runs: &Path, parents: &ParentsLock) {
    let _exclusive = libactor::sync::write(parents);
    let latest = runs.join("latest");
    if latest.is_symlink() && !latest.exists() {
        // If this fails, the directory is not empty and stays too.
        let _ = remove_marks(runs, SandboxRelease::All);
        let _ = fs::remove_file(latest);
    }
    let slaves = work_dir.join("slaves");
    for directory in runs.ancestors().take_while(|directory| **directory != slaves) {
        // Fails if the directory is not empty.
        if fs::remove_dir(directory).is_err() {
            return;
        }
    }
}
