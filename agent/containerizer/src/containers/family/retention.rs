//! Garbage collection of nested sandboxes while their parents run. See [`sandbox_end`].

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use libactor::Clock;
use libactor::sync::lock;
use protocol::ContainerId;

use super::directories::check_containers;
use super::origin::ContainerKind;
use super::relative::Relative;
use crate::containers::shared::Inner;
use crate::host::nofollow::{self, Create};
use crate::host::sandbox_mounts::CONTAINERS;
use crate::host::{files, sandbox_end};

/// Name of a sandbox while it is removed. No container has it, because dots separate the levels of an ID.
const REMOVED: &str = ".removed";

/// Starts the age of a container's sandbox, if it is a nested one. May block.
pub(crate) fn record_end(inner: &Inner, id: &ContainerId) {
    let is_nested = |kind| matches!(kind, ContainerKind::Nested | ContainerKind::Limited);
    let Some(ended) = inner.family.find(id).filter(|one| is_nested(one.origin.kind)) else { return };
    let recorded = ended.sandbox.parent().map_or(Ok(()), check_containers);
    match recorded.and_then(|()| sandbox_end::record(&ended.sandbox, Some(Clock::real().now()))) {
        // A failed launch may have created none.
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            tracing::warn!(container_id = %id, %error, "cannot record the end of a container in its sandbox");
        }
        _ => {}
    }
}

/// Removes the nested sandboxes that exceed the maximum age for the current disk usage. May take long.
pub(crate) fn collect(inner: &Inner) {
    let settings = &inner.config.sandbox_gc;
    if !settings.includes_nested {
        return;
    }
    let max_age = settings.max_age(&inner.config.work_dir);
    let can_nest = |one: &Relative| one.origin.kind != ContainerKind::Session && one.pid().is_some();
    let parents = Vec::from_iter(lock(&inner.family.relatives).values().filter(|one| can_nest(one)).cloned());
    for parent in parents.iter().filter(|parent| has_nested_sandboxes(parent)) {
        if let Err(error) = collect_in(parent, max_age) {
            tracing::warn!(container_id = %parent.id, %error, "cannot remove the sandbox of a nested container");
        }
    }
}

/// The user of a sandbox that the agent does not own could replace `containers` by a link.
fn has_nested_sandboxes(parent: &Relative) -> bool {
    let _exclusive = lock(&parent.updating);
    check_containers(&parent.sandbox.join(CONTAINERS)).is_ok()
        && parent.sandbox.metadata().is_ok_and(|about| about.uid() == nix::unistd::geteuid().as_raw())
}

fn collect_in(parent: &Relative, max_age: Duration) -> io::Result<()> {
    let (containers, now) = (parent.sandbox.join(CONTAINERS), Clock::real().now().time_of_day());
    let is_due = |sandbox: &Path| sandbox_end::read_at(sandbox).is_some_and(|end| now.since(end) >= max_age);
    let (trash, mut removed) = (containers.join(REMOVED), BTreeSet::new());
    // The previous agent process may have been interrupted.
    files::remove(&trash)?;
    for entry in fs::read_dir(&containers)? {
        let sandbox = entry?.path();
        // A new container with the same ID must not get the sandbox in between.
        let exclusive = lock(&parent.updating);
        if is_due(&sandbox) {
            fs::rename(&sandbox, &trash)?;
            drop(exclusive);
            files::remove(&trash)?;
            tracing::info!(sandbox = %sandbox.display(), "sandbox removed");
            removed.extend(sandbox.strip_prefix(&parent.sandbox).map(|below| Path::new("..").join(below)));
        }
    }
    if removed.is_empty() { Ok(()) } else { remove_links(&parent.sandbox, &removed) }
}

/// Removes the links `tasks/<task ID>` of a default executor that have one of these targets.
fn remove_links(sandbox: &Path, targets: &BTreeSet<PathBuf>) -> io::Result<()> {
    // Other executors have no such directory.
    let Ok(tasks) =
        nofollow::open_below(&nofollow::open_directory(sandbox)?, "tasks".as_ref(), Create::Nothing)
    else {
        return Ok(());
    };
    let links =
        fs::read_dir(format!("/proc/self/fd/{}/.", tasks.as_raw_fd()))?.flatten().map(|entry| entry.path());
    links
        .filter(|link| fs::read_link(link).is_ok_and(|target| targets.contains(&target)))
        .try_for_each(fs::remove_file)
}
