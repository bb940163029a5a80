//! The parts of the JSON format for disks, persistent volumes and reservations.

use crate::invalid::Invalid;
use serde_json::Value as Json;

use super::{Object, list, object, present, text};
use crate::Label;
use crate::resources::{Disk, DiskSource, PersistentVolume};

/// Reads `disk` and `shared`. [`Disk::check`] applies the rules that do not depend on the format.
pub(super) fn parse_disk(entry: &Object) -> Result<Option<Disk>, Invalid> {
    let shared = present(entry, "shared").is_some();
    let Some(disk) = object(entry, "disk")? else {
        return if shared { Err("only persistent volumes can be shared".into()) } else { Ok(None) };
    };
    let source = object(disk, "source")?.map(parse_source).transpose()?;
    let mount = object(disk, "volume")?;
    let volume = match (object(disk, "persistence")?, mount) {
        (Some(persistence), Some(mount)) => Some(PersistentVolume {
            id: text(persistence, "id")?.ok_or("'persistence.id' is missing")?.into(),
            shared,
            extra_copies: 0,
            principal: text(persistence, "principal")?.map(Into::into),
            container_path: text(mount, "container_path")?
                .ok_or("'volume.container_path' is missing")?
                .into(),
            read_only: text(mount, "mode")? == Some("RO"),
        }),
        (Some(_), None) => return Err("Expecting 'volume' to be set for persistent volume".into()),
        (None, Some(_)) => return Err("Non-persistent volume not supported".into()),
        (None, None) if shared => return Err("only persistent volumes can be shared".into()),
        (None, None) => None,
    };
    Ok(Some(Disk { source, volume }))
}

fn parse_source(source: &Object) -> Result<DiskSource, Invalid> {
    let root = |field: &str| {
        let root = object(source, field)?.map(|inner| text(inner, "root")).transpose()?.flatten();
        root.map(str::to_owned).ok_or_else(|| format!("'source.{field}.root' is missing"))
    };
    match text(source, "type")? {
        Some("PATH") => Ok(DiskSource::Path { root: root("path")? }),
        Some("MOUNT") => Ok(DiskSource::Mount { root: root("mount")? }),
        _ => Err("'source.type' must be PATH or MOUNT: there are no resource providers".into()),
    }
}

/// Reads the `labels` of a reservation, and sorts them.
pub(super) fn parse_labels(reservation: &Object) -> Result<Vec<Label>, Invalid> {
    let labels = object(reservation, "labels")?.map(|labels| list(labels, "labels")).transpose()?.flatten();
    let label = |label: &Json| {
        let label = label.as_object().ok_or("each label must be an object")?;
        let key = text(label, "key")?.ok_or("the 'key' of a label is missing")?;
        Ok(Label { key: key.into(), value: text(label, "value")?.map(Into::into) })
    };
    let mut labels: Vec<Label> = labels.into_iter().flatten().map(label).collect::<Result<_, Invalid>>()?;
    labels.sort();
    Ok(labels)
}
