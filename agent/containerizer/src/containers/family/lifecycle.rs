//! The steps that nesting adds to the start, end and recovery of containers.
#![expect(clippy::disallowed_methods, reason = "only the agent writes to this directory")]

use std::fs;
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use libactor::sync::lock;
use protocol::ContainerId;
use protocol::task::ContainerResult;
use protocol::wire::v1::ContainerInfo;

use super::heritage::Heritage;
use super::inherit::{namespace_process, shares_ipc};
use super::relative::{Relative, Stage};
use super::table::{EndedContainers, descendants};
use super::{descriptions, directories};
use crate::containers::error::StartError;
use crate::containers::message::ContainerMessage;
use crate::containers::records::ContainerRecord;
use crate::containers::sandbox::{self, SandboxError};
use crate::containers::shared::ContainerParts;
use crate::host::disk_label::DiskLabel;
use crate::host::process_tree::identity;
use crate::interface::ContainerKind;
use crate::isolation::error::IsolationError;
use crate::launch::lifelines::Consequence;
use crate::launch::outcome::{ContainerOutcome, SupervisorFiles};
use crate::launch::relations::RelationsSpec;
use crate::launch::zygote::SupervisorKind;
use crate::plan::{ContainerEnd, ContainerSpec, Limitation, PreparationError, outlives_agent};

/// Directory in the runtime directory with the [`SupervisorFiles`].
pub(super) const SUPERVISORS: &str = "supervisors";
/// Maximum number of results of a team's ended sessions, and of its other containers. The oldest are removed. Not in Mesos.
const MAX_RESULTS: usize = 2048;

/// Creates the directory for the files of supervisors.
pub(crate) fn create_runtime_directory(runtime_dir: &Path) -> io::Result<()> {
    fs::DirBuilder::new().recursive(true).mode(0o700).create(runtime_dir.join(SUPERVISORS))
}

pub(super) fn supervisor_files(parts: &ContainerParts, record: &ContainerRecord) -> SupervisorFiles {
    SupervisorFiles::new(&parts.config.runtime_dir.join(SUPERVISORS), record.pid, record.start_time)
}

/// Returns the files of a container that has a terminal.
pub(super) fn terminal_files(parts: &ContainerParts, record: &ContainerRecord) -> Option<SupervisorFiles> {
    record.heritage.terminal.map(|_| supervisor_files(parts, record))
}

fn parent_of(parts: &ContainerParts, id: &ContainerId) -> Option<Arc<Relative>> {
    parts.family.find(&id.parent()?)
}

/// Exempts a container from the isolators that apply to it through its parent.
pub(crate) fn share_isolation(
    parts: &ContainerParts,
    id: &ContainerId,
    kind: ContainerKind,
    info: &ContainerInfo,
) {
    let Some(parent) = id.parent() else { return };
    let linux = info.linux_info.clone().unwrap_or_default();
    let shared: [(bool, &[&str]); 4] = [
        (kind == ContainerKind::Session, &[""]),
        (kind.shares_cgroups(), &["cgroups/", "gpu/", "disk/du", "network/"]),
        (shares_ipc(info), &["namespaces/ipc"]),
        (linux.share_pid_namespace(), &["namespaces/pid"]),
    ];
    parts.isolators.exempt(
        id,
        shared.iter().filter(|(applies, _)| *applies).flat_map(|(_, names)| *names).copied().collect(),
    );
    if kind.shares_cgroups() {
        parts.tree.nest(id, &parent);
    }
}

/// Creates the sandbox of a container of any kind, and returns its absolute path. May block.
pub(crate) fn create_sandbox(parts: &ContainerParts, spec: &ContainerSpec) -> Result<PathBuf, SandboxError> {
    let id = &spec.container_id;
    let Some(new) = parts.family.find(id).filter(|new| new.origin.kind != ContainerKind::Executor) else {
        let path =
            parts.reclaimer.while_creating(|| sandbox::create(&parts.config.work_dir, &spec.sandbox))?;
        DiskLabel::of_team(&spec.team)
            .write(&path)
            .map_err(|source| SandboxError::Create { path: path.clone(), source })?;
        crate::sandbox_gc::SandboxClaim::of(&spec.needs)
            .write(&path)
            .map_err(|source| SandboxError::Create { path: path.clone(), source })?;
        return Ok(path);
    };
    if new.origin.kind != ContainerKind::Session {
        let ancestors = std::iter::successors(parent_of(parts, id), |child| parent_of(parts, &child.id));
        directories::create(&new, spec.user.as_deref(), &Vec::from_iter(ancestors))
            .map_err(|source| SandboxError::Create { path: new.sandbox.clone(), source })?;
    }
    Ok(new.sandbox.clone())
}

/// Takes the resources of a container with its own cgroups away from its parent. May block.
pub(crate) fn take_share(parts: &ContainerParts, id: &ContainerId) -> Result<(), IsolationError> {
    let parent = parent_of(parts, id).filter(|_| parts.family.kind(id) == ContainerKind::Limited);
    let Some(parent) = parent else { return Ok(()) };
    parts
        .family
        .with_own_share(&parent.id, &parent.resources(), |share| parts.isolators.update(&parent.id, share))
}

/// Returns the CPUs and the memory of a container with its own cgroups to its parent, once it has no processes. May block.
pub(crate) fn return_share(parts: &ContainerParts, id: &ContainerId) {
    let Some(child) = parts.family.find(id).filter(|child| child.origin.kind == ContainerKind::Limited)
    else {
        return;
    };
    // GPUs stay free: the master may offer those of a task before its executor has shrunk.
    parts.family.set_resources(id, &child.resources().filtered(|one| &*one.name == "gpus"));
    if parent_of(parts, id).is_some_and(|parent| parent.pid().is_some())
        && let Err(error) = take_share(parts, id)
    {
        tracing::warn!(container_id = %id, %error, "cannot return the resources of a container to its parent");
    }
}

/// Describes the supervisor that a new container needs, and hands it the container's streams. May block.
pub(crate) fn supervisor_kind(
    parts: &ContainerParts,
    id: &ContainerId,
    heritage: &Heritage,
) -> Result<SupervisorKind, StartError> {
    if !heritage.has_relations() {
        return Ok(SupervisorKind::Plain);
    }
    let neighbor = || {
        let pid = namespace_process(parts, &*parent_of(parts, id)?.record()?)?;
        Some((pid, identity::start_time(pid)?))
    };
    let is_session = heritage.origin.kind == ContainerKind::Session;
    let at_agent_exit = if is_session {
        Consequence::Kill
    } else if !heritage.is_pod_member && stops_with_agent(parts, id) {
        // The executor of a pod stops its tasks in order, also without the agent.
        Consequence::Terminate
    } else {
        Consequence::Continue
    };
    let spec = RelationsSpec {
        parent: id.parent().map(|_| neighbor().ok_or(StartError::ParentEnded)).transpose()?,
        directory: parts.config.runtime_dir.join(SUPERVISORS),
        at_agent_exit,
        is_session,
        // The agent holds the terminal of a session.
        terminal: heritage.terminal.filter(|_| !is_session),
        awaits_client: heritage.awaits_client,
    };
    let streams = parts.family.find(id).map(|new| std::mem::take(&mut *lock(&new.streams)));
    Ok(SupervisorKind::Related { spec, descriptors: streams.unwrap_or_default() })
}

/// Returns whether a container is nested in that of an executor which shuts down when the agent exits.
fn stops_with_agent(parts: &ContainerParts, id: &ContainerId) -> bool {
    let outermost = id.parent().and_then(|_| parts.family.find(&id.root())?.record());
    outermost.as_ref().map(|record| &record.heritage).is_some_and(|heritage| {
        heritage.origin.kind == ContainerKind::Executor && !outlives_agent(&heritage.environment)
    })
}

/// Ends all containers within a container, and accepts no further ones. Returns whether it had any.
pub(crate) async fn end_children(parts: &ContainerParts, id: &ContainerId) -> bool {
    let children: Vec<_> = {
        let all = lock(&parts.family.relatives);
        if let Some(parent) = all.get(id).filter(|parent| parent.pid().is_some()) {
            parent.stage.send_replace(Stage::Stopping);
        }
        descendants(&all, id).cloned().collect()
    };
    let had_any = !children.is_empty();
    // During the recovery, no task supervises them yet. Their supervisors end them.
    if !parts.family.recovered.load(Ordering::Acquire) {
        return had_any;
    }
    for child in children.iter().filter(|child| !child.has_ended()) {
        parts.actor.tell(ContainerMessage::Destroy(child.id.clone()));
    }
    for child in children {
        child.ended().await;
        forget(parts, &child);
    }
    had_any
}

/// Removes the record and the result of a container.
pub(super) fn forget(parts: &ContainerParts, relative: &Relative) {
    let mut all = lock(&parts.family.relatives);
    // A new container may have its ID by now.
    if all.get(&relative.id).is_some_and(|known| std::ptr::eq(&**known, relative)) {
        parts.records.remove(&relative.id);
        all.remove(&relative.id);
        if relative.origin.kind != ContainerKind::Executor {
            let mut of_teams = lock(results_like(parts, relative));
            let results = of_teams.entry(relative.origin.team.clone()).or_default();
            // Most results are removed soon.
            if let Some(index) = results.iter().rposition(|id| *id == relative.id) {
                results.remove(index);
            }
            of_teams.retain(|_, results| !results.is_empty());
        }
    }
}

fn results_like<'a>(parts: &'a ContainerParts, relative: &Relative) -> &'a std::sync::Mutex<EndedContainers> {
    match relative.origin.kind {
        ContainerKind::Session => &parts.family.ended_sessions,
        _ => &parts.family.ended,
    }
}

/// Reports a failed launch to the clients that wait for the container.
pub(crate) fn not_started(parts: &ContainerParts, id: &ContainerId, error: PreparationError) {
    if let Some(relative) = parts.family.find(id) {
        lock(&relative.streams).clear();
        forget(parts, &relative);
        relative.stage.send_replace(Stage::NotStarted(error));
    }
}

pub(crate) fn remove_supervisor_files(parts: &ContainerParts, record: &ContainerRecord) {
    if record.heritage.has_relations() {
        supervisor_files(parts, record).remove();
    }
}

/// Publishes the result of a container that has been torn down.
pub(crate) fn finish(parts: &ContainerParts, mut record: ContainerRecord, end: &ContainerEnd) {
    let Some(relative) = parts.family.find(&record.container_id) else { return };
    lock(&parts.family.default_executors).remove(&record.pid);
    let stored =
        record.heritage.has_relations().then(|| supervisor_files(parts, &record).outcome()).flatten();
    // The exit status of a process that a signal has ended is 128 + that signal.
    let to_wait_status = |status: i32| if (129..=192).contains(&status) { status - 128 } else { status << 8 };
    let wait_status = match stored {
        Some(ContainerOutcome::Exited(status)) => Some(status),
        Some(ContainerOutcome::NeverStarted) | None => end.status.map(to_wait_status),
    };
    let shared = || (wait_status != Some(0)).then(|| shared_limitation(parts, &relative)).flatten();
    let result = match end.limitation.clone().or_else(shared) {
        Some(limitation) => {
            let message = Some(limitation.message.clone());
            ContainerResult { wait_status, message, limitation: Some(limitation) }
        }
        None if stored == Some(ContainerOutcome::NeverStarted) => ContainerResult {
            message: Some("a restart of the agent has interrupted the launch".into()),
            ..Default::default()
        },
        None => ContainerResult { wait_status, message: end.message.clone(), limitation: None },
    };
    let is_orphan = relative.id.parent().is_some_and(|parent| parts.family.find(&parent).is_none());
    if relative.origin.kind == ContainerKind::Executor
        || is_orphan
        || stored == Some(ContainerOutcome::NeverStarted)
    {
        forget(parts, &relative);
    } else {
        record.result = Some(result.clone());
        record.heritage.environment.clear();
        descriptions::charge_record(&relative, &record);
        if relative.origin.kind == ContainerKind::Session {
            parts.records.remove(&relative.id);
        } else if let Err(error) = parts.records.write(&record) {
            tracing::error!(container_id = %relative.id, %error, "failed to record the result of a container");
        }
        retain_result(parts, &relative);
    }
    remove_supervisor_files(parts, &record);
    relative.stage.send_replace(Stage::Ended(result));
}

/// Returns the limit that the container has exceeded whose cgroups this one shares.
fn shared_limitation(parts: &ContainerParts, relative: &Relative) -> Option<Limitation> {
    let parent = parent_of(parts, &relative.id).filter(|_| relative.origin.kind.shares_cgroups())?;
    parts.isolators.limitation(&parent.id).or_else(|| shared_limitation(parts, &parent))
}

pub(super) fn retain_result(parts: &ContainerParts, relative: &Relative) {
    let oldest = {
        let mut of_teams = lock(results_like(parts, relative));
        let ended = of_teams.entry(relative.origin.team.clone()).or_default();
        ended.push_back(relative.id.clone());
        if ended.len() > MAX_RESULTS { ended.pop_front() } else { None }
    };
    if let Some(oldest) = oldest.and_then(|id| parts.family.find(&id)) {
        forget(parts, &oldest);
    }
}
