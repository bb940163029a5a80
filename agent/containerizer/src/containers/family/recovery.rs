//! Restores the relations between containers after a restart of the agent.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use libactor::sync::lock;
use protocol::ContainerId;
use protocol::wire::v1::ContainerInfo;

use super::descriptions;
use super::lifecycle::{SUPERVISORS, finish, retain_result, return_share, share_isolation, supervisor_files};
use super::relative::{Relative, Stage};
use crate::containers::leftover::tear_down_leftover;
use crate::containers::records::ContainerRecord;
use crate::containers::shared::{ContainerParts, run_blocking};
use crate::host::process_tree::identity;
use crate::interface::ContainerKind;
use crate::launch::outcome::SupervisorFiles;
use crate::plan::Found;

/// A nested or standalone container of the previous agent process that must be torn down.
struct EndedContainer<'a> {
    record: &'a ContainerRecord,
    same_boot: bool,
    /// Whether clients can still ask for its result.
    is_wanted: bool,
}

/// Restores the containers of the previous agent process, and ends its sessions and orphaned containers. Adds those
/// that continue to `requested`. Returns all records.
pub(crate) async fn restore(
    parts: &Arc<ContainerParts>,
    requested: &mut BTreeSet<ContainerId>,
    rebooted: bool,
    deadline: tokio::time::Instant,
) -> Vec<ContainerRecord> {
    let records = parts.records.all();
    let mut running = BTreeSet::new();
    let mut ended = Vec::new();
    for record in &records {
        let id = &record.container_id;
        let origin = record.heritage.origin.clone();
        let kind = origin.kind;
        let same_boot = record.boot_id == parts.records.boot_id;
        let is_wanted = match kind {
            ContainerKind::Executor => requested.contains(id),
            ContainerKind::Session => false,
            _ => id.parent().is_none_or(|parent| running.contains(&parent)),
        };
        let relative = Relative::new(id.clone(), origin, record.sandbox.clone(), record.resources.clone());
        if is_wanted {
            descriptions::charge_record(&relative, record);
            lock(&parts.family.relatives).insert(id.clone(), relative.clone());
        }
        match &record.result {
            Some(result) if is_wanted => {
                relative.stage.send_replace(Stage::Ended(result.clone()));
                retain_result(parts, &relative);
            }
            Some(_) => _ = parts.records.remove(id),
            None => {
                share_isolation(parts, id, kind, &ContainerInfo::default());
                if same_boot && requested.contains(&id.root()) && has_own_counters(parts, record) {
                    parts.ledger.open(id);
                }
                if is_wanted && same_boot && !rebooted && identity::is_running(record.pid, record.start_time)
                {
                    running.insert(id.clone());
                } else if kind != ContainerKind::Executor {
                    ended.push(EndedContainer { record, same_boot, is_wanted });
                }
            }
        }
    }
    for EndedContainer { record, same_boot, is_wanted } in ended.into_iter().rev() {
        let end = tear_down_leftover(
            parts,
            &record.container_id,
            same_boot.then(|| record.clone()),
            is_wanted,
            deadline,
        )
        .await;
        finish(parts, record.clone(), &end);
    }
    requested.extend(running);
    records
}

/// Returns whether the cgroups of a container show what its task has consumed, even if it has vanished meanwhile.
fn has_own_counters(parts: &ContainerParts, record: &ContainerRecord) -> bool {
    matches!(record.heritage.origin.kind, ContainerKind::Executor | ContainerKind::Limited)
        && !parts.provisioner.is_recorded_in_docker(&record.container_id)
}

/// Accepts calls from now on. Removes the containers from `found` that the agent machine does not know.
#[expect(clippy::disallowed_methods, reason = "only the agent writes to this directory")]
pub(crate) async fn recovered(
    parts: &Arc<ContainerParts>,
    records: Vec<ContainerRecord>,
    found: &mut BTreeMap<ContainerId, Found>,
) {
    let mut in_use = BTreeSet::new();
    let mut ended = Vec::new();
    for record in records {
        let id = record.container_id.clone();
        let is_executor = parts.family.kind(&id) == ContainerKind::Executor;
        if record.result.is_none() && !matches!(found.get(&id), Some(Found::Running(_))) {
            ended.push(id.clone());
        }
        match found.get(&id) {
            Some(Found::Ended(end)) => finish(parts, record, end),
            Some(Found::Running(_)) => {
                parts.family.set_running(&record);
                parts.count_consumption(&record.container_id);
                in_use.insert(supervisor_files(parts, &record));
            }
            None => {}
        }
        if !is_executor {
            found.remove(&id);
        }
    }
    let directory = parts.config.runtime_dir.join(SUPERVISORS);
    let of_thread = parts.clone();
    let removed = run_blocking(move || {
        for id in &ended {
            return_share(&of_thread, id);
        }
        let files = fs::read_dir(directory)?.flatten().map(|entry| entry.path());
        files.filter(|path| !in_use.contains(&SupervisorFiles::around(path))).try_for_each(fs::remove_file)
    });
    if let Err(error) = removed.await {
        tracing::warn!(%error, "cannot remove the files of terminated containers from --runtime_dir");
    }
    parts.family.recovered.store(true, Ordering::Release);
}
