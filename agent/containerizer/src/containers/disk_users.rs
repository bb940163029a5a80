//! Lists the containers and images for the [`DiskLedger`](crate::disk_ledger::DiskLedger), and labels volumes for it.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use protocol::{ContainerId, Resources, TeamName};

use super::records::ContainerRecord;
use super::shared::ContainerParts;
use crate::disk_ledger::survey::{ContainerFiles, DiskUsers};
use crate::host::context::{During, StepError};
use crate::host::disk_label::DiskLabel;
use crate::host::volumes;
use crate::isolation::disk;
use crate::plan::layout::directories;

/// Lists the users of the disk of a running agent. May block.
pub(super) fn list(parts: &ContainerParts) -> io::Result<DiskUsers> {
    let work_dir = &parts.config.work_dir;
    if !parts.family.is_recovered() {
        return Ok(list_recorded(work_dir, parts.records.all().into_iter()));
    }
    let store = &parts.provisioner.store;
    let mut containers = BTreeMap::new();
    // A parent precedes its children.
    for relative in parts.family.live() {
        let team = &relative.origin.team;
        let outermost = containers.entry(relative.id.root()).or_insert_with(|| {
            describe(work_dir, &relative.id, team, &relative.sandbox, &relative.resources())
        });
        if relative.id.parent().is_some() {
            outermost.changes.extend(directories(work_dir, &relative.id));
        }
        if !team.is_default() {
            let layers = parts.provisioner.images(&relative.id).into_iter().flat_map(|image| image.layers);
            outermost.layers.extend(layers.map(|layer| store.path("layers").join(layer)));
            let main = relative.pid();
            outermost
                .processes
                .extend(main.into_iter().flat_map(|main| parts.tree.processes(&relative.id, main)));
        }
    }
    Ok(DiskUsers {
        work_dir: work_dir.clone(),
        cache_dir: Some(parts.config.fetcher.cache_dir_for(work_dir)),
        containers: containers.into_values().collect(),
        ..store.disk_users()?
    })
}

/// Lists the containers of an agent that has not recovered them yet.
pub(super) fn list_recorded(work_dir: &Path, records: impl Iterator<Item = ContainerRecord>) -> DiskUsers {
    // The sandbox of a container includes those of its children.
    let running = records.filter(|record| record.container_id.parent().is_none() && record.result.is_none());
    let containers = running.map(|record| {
        describe(
            work_dir,
            &record.container_id,
            &record.heritage.origin.team,
            &record.sandbox,
            &record.resources,
        )
    });
    DiskUsers { work_dir: work_dir.to_owned(), containers: containers.collect(), ..DiskUsers::default() }
}

fn describe(
    work_dir: &Path,
    id: &ContainerId,
    team: &TeamName,
    sandbox: &Path,
    resources: &Resources,
) -> ContainerFiles {
    let writable = volumes::all(work_dir, resources).filter(|(volume, _)| !volume.read_only);
    ContainerFiles {
        container_id: id.clone(),
        team: team.clone(),
        requested_bytes: disk::limit(resources).unwrap_or(0),
        sandbox: sandbox.to_owned(),
        changes: directories(work_dir, id).into(),
        layers: Vec::new(),
        volumes: writable.map(|(_, directory)| directory.path()).collect(),
        processes: Vec::new(),
    }
}

/// Charges the volumes of an outermost container to its team, with their present sizes. May block.
pub(super) fn label_volumes(
    parts: &ContainerParts,
    id: &ContainerId,
    resources: &Resources,
) -> Result<(), StepError> {
    let team = parts.family.team(id);
    for resource in resources.iter().filter(|_| id.parent().is_none()) {
        let Some(volume) = resource.volume() else { continue };
        let directory = volumes::VolumeDirectory::of(&parts.config.work_dir, resource, volume);
        let label = DiskLabel { team: team.clone(), requested_bytes: volumes::requested_bytes(resource) };
        // The launch reports a missing directory.
        linux::if_present(label.write(&directory.path()))
            .during(format_args!("cannot record the team of the volume '{}'", volume.id))?;
    }
    Ok(())
}
