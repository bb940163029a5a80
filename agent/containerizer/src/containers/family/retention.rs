//! Garbage collection of nested sandboxes while their parents run. See [`sandbox_end`].

use std::cell::LazyCell;
use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use libactor::Clock;
use libactor::sync::lock;
use linux::task_dir::TaskDir;
use protocol::ContainerId;

use super::directories::{self, open_containers};
use super::relative::Relative;
use crate::containers::shared::ContainerParts;
use crate::disk_ledger::balance::DiskBalance;
use crate::host::sandbox_end;
use crate::host::sandbox_mounts::CONTAINERS;
use crate::interface::ContainerKind;
use crate::sandbox_gc::SandboxClaim;

/// Name of a sandbox while it is removed. No container has it, because dots separate the levels of an ID.
const REMOVED: &str = ".removed";

/// Starts the age of a container's sandbox, if it is a nested one. May block.
pub(crate) fn record_end(parts: &ContainerParts, id: &ContainerId) {
    let is_nested = |kind| matches!(kind, ContainerKind::Nested | ContainerKind::Limited);
    let Some(ended) = parts.family.find(id).filter(|one| is_nested(one.origin.kind)) else { return };
    match directories::open(&ended.sandbox)
        .and_then(|sandbox| sandbox_end::record(&sandbox, Some(Clock::real().now())))
    {
        // A failed launch may have created none.
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            tracing::warn!(container_id = %id, %error, "cannot record the end of a container in its sandbox");
        }
        _ => {}
    }
}

/// Removes the nested sandboxes that exceed the maximum age for the current disk usage. May take long.
pub(crate) fn collect(parts: &ContainerParts) {
    let settings = &parts.config.sandbox_gc;
    if !settings.includes_nested {
        return;
    }
    let work_dir = &parts.config.work_dir;
    let shortest = settings.max_age(work_dir, 0);
    let measure = || -> io::Result<_> {
        Ok((parts.reclaimer.ledger.balance(work_dir)?, parts.reclaimer.caches.unused_millionths(work_dir)?))
    };
    let shares = LazyCell::new(|| {
        measure().inspect_err(|error| tracing::warn!(%error, "cannot determine the disk usage"))
    });
    let can_nest = |one: &Relative| one.origin.kind != ContainerKind::Session && one.pid().is_some();
    let parents = Vec::from_iter(lock(&parts.family.relatives).values().filter(|one| can_nest(one)).cloned());
    for parent in parents.iter().filter(|parent| has_nested_sandboxes(parent) && !is_claimed(parent)) {
        let of_team = |(balance, cached): &(DiskBalance, u64)| {
            settings.max_age(work_dir, balance.relief_millionths(&parent.origin.team) + cached)
        };
        let is_due = |age| age >= shortest && age >= shares.as_ref().map_or(settings.delay, of_team);
        if let Err(error) = collect_in(parent, is_due) {
            tracing::warn!(container_id = %parent.id, %error, "cannot remove the sandbox of a nested container");
        }
    }
}

/// Reports whether a container is the pod of a batch task, whose results and output are in nested sandboxes.
fn is_claimed(parent: &Relative) -> bool {
    let runs = parent.sandbox.parent().filter(|_| parent.origin.kind == ContainerKind::Executor);
    runs.is_some_and(|runs| !SandboxClaim::read(runs).is_empty())
}

/// The user of a sandbox that the agent does not own could replace `containers` by a link.
fn has_nested_sandboxes(parent: &Relative) -> bool {
    let _exclusive = lock(&parent.updating);
    let status = TaskDir::open(&parent.sandbox).and_then(|sandbox| sandbox.status());
    open_containers(&parent.sandbox.join(CONTAINERS)).is_ok()
        && status.is_ok_and(|status| status.uid == nix::unistd::geteuid().as_raw())
}

fn collect_in(parent: &Relative, is_due: impl Fn(Duration) -> bool) -> io::Result<()> {
    let containers = open_containers(&parent.sandbox.join(CONTAINERS))?;
    let now = Clock::real().now().time_of_day();
    let mut removed = BTreeSet::new();
    // The previous agent process may have been interrupted.
    containers.remove_tree(REMOVED)?;
    for name in containers.names()? {
        let name = name?;
        let read_end = || containers.directory(&name).ok().and_then(|sandbox| sandbox_end::read(&sandbox));
        let Some(end) = read_end().filter(|end| is_due(now.since(*end))) else { continue };
        // A new container with the same ID must not get the sandbox in between.
        let exclusive = lock(&parent.updating);
        if read_end() == Some(end) {
            containers.rename(&name, REMOVED)?;
            drop(exclusive);
            containers.remove_tree(REMOVED)?;
            let below = Path::new(CONTAINERS).join(name);
            tracing::info!(sandbox = %parent.sandbox.join(&below).display(), "sandbox removed");
            removed.insert(Path::new("..").join(below));
        }
    }
    if removed.is_empty() { Ok(()) } else { remove_links(&TaskDir::open(&parent.sandbox)?, &removed) }
}

/// Removes the links `tasks/<task ID>` of a default executor that have one of these targets.
fn remove_links(sandbox: &TaskDir, targets: &BTreeSet<PathBuf>) -> io::Result<()> {
    // Other executors have no such directory.
    let Ok(tasks) = sandbox.directory("tasks") else { return Ok(()) };
    for name in tasks.names()? {
        let name = name?;
        if tasks.read_link(&name).is_ok_and(|target| targets.contains(&target)) {
            tasks.remove_file(name)?;
        }
    }
    Ok(())
}
