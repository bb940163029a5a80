//! Conversion of disks and persistent volumes.

use crate::resources::{Disk, DiskSource, PersistentVolume};
use crate::validate::Invalid;
use crate::wire::v1;
use v1::resource::DiskInfo;
use v1::resource::disk_info::{Persistence, Source, source};

/// Converts `disk` and `shared` of a resource.
///
/// # Errors
/// The reason why they are invalid or not supported.
pub(super) fn disk(wire: &v1::Resource) -> Result<Option<Disk>, Invalid> {
    let Some(disk) = wire.disk.as_deref() else {
        return match wire.shared {
            Some(_) => Err(Invalid("Only persistent volumes can be shared".to_owned())),
            None => Ok(None),
        };
    };
    let source = disk.source.as_ref().map(read_source).transpose()?;
    let volume = match (&disk.persistence, &disk.volume) {
        (Some(persistence), Some(mount)) => {
            if mount.host_path.is_some() {
                return Err(Invalid("Expecting 'host_path' to be unset for persistent volume".to_owned()));
            }
            if mount.source.is_some() || mount.image.is_some() {
                return Err(Invalid(
                    "a persistent volume can have neither a 'source' nor an 'image'".to_owned(),
                ));
            }
            Some(PersistentVolume {
                id: persistence.id.clone(),
                shared: wire.shared.is_some(),
                extra_copies: 0,
                principal: persistence.principal.clone(),
                container_path: mount.container_path.clone(),
                read_only: mount.mode() == v1::volume::Mode::Ro,
            })
        }
        (Some(_), None) => {
            return Err(Invalid("Expecting 'volume' to be set for persistent volume".to_owned()));
        }
        (None, Some(_)) => return Err(Invalid("Non-persistent volume not supported".to_owned())),
        (None, None) if wire.shared.is_some() => {
            return Err(Invalid("Only persistent volumes can be shared".to_owned()));
        }
        (None, None) => None,
    };
    Ok(Some(Disk { source, volume }))
}

fn read_source(wire: &Source) -> Result<DiskSource, Invalid> {
    if wire.id.is_some() || wire.profile.is_some() || wire.vendor.is_some() || wire.metadata.is_some() {
        return Err(Invalid("disks of resource providers are not supported yet".to_owned()));
    }
    let missing = |field: &str| format!("'DiskInfo.Source.{field}.root' must be set");
    match source::Type::try_from(wire.r#type) {
        Ok(source::Type::Path) => {
            let root = wire.path.as_ref().and_then(|path| path.root.clone());
            Ok(DiskSource::Path { root: root.ok_or_else(|| missing("path"))? })
        }
        Ok(source::Type::Mount) => {
            let root = wire.mount.as_ref().and_then(|mount| mount.root.clone());
            Ok(DiskSource::Mount { root: root.ok_or_else(|| missing("mount"))? })
        }
        _ => Err(Invalid(
            "disks of the types BLOCK and RAW need a resource provider, which is not supported yet"
                .to_owned(),
        )),
    }
}

/// Converts a disk to Mesos's message. The resource has `shared`.
pub(super) fn disk_to_wire(disk: &Disk) -> DiskInfo {
    let source = disk.source.as_ref().map(|disk| match disk {
        DiskSource::Path { root } => Source {
            r#type: source::Type::Path.into(),
            path: Some(source::Path { root: Some(root.clone()) }),
            ..Default::default()
        },
        DiskSource::Mount { root } => Source {
            r#type: source::Type::Mount.into(),
            mount: Some(source::Mount { root: Some(root.clone()) }),
            ..Default::default()
        },
    });
    let mode = |read_only| if read_only { v1::volume::Mode::Ro } else { v1::volume::Mode::Rw };
    DiskInfo {
        source,
        persistence: disk
            .volume
            .as_ref()
            .map(|volume| Persistence { id: volume.id.clone(), principal: volume.principal.clone() }),
        volume: disk.volume.as_ref().map(|volume| v1::Volume {
            container_path: volume.container_path.clone(),
            mode: mode(volume.read_only).into(),
            ..Default::default()
        }),
    }
}
