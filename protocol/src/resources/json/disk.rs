//! The parts of the JSON format for disks, persistent volumes and reservations.

use crate::invalid::Invalid;
use serde_json::{Map, Value as Json, json};

use super::{Object, list, object, present, text};
use crate::Label;
use crate::resources::{Disk, DiskSource, PersistentVolume, Reservation, ReservationKind};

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

/// Returns Mesos's `DiskInfo`.
pub(crate) fn disk_to_json(disk: &Disk) -> Json {
    let mut fields = Map::new();
    match &disk.source {
        Some(DiskSource::Path { root }) => {
            fields.insert("source".into(), json!({ "type": "PATH", "path": { "root": root } }));
        }
        Some(DiskSource::Mount { root }) => {
            fields.insert("source".into(), json!({ "type": "MOUNT", "mount": { "root": root } }));
        }
        None => {}
    }
    if let Some(volume) = &disk.volume {
        let mut persistence = json!({ "id": volume.id });
        if let Some(principal) = &volume.principal {
            persistence["principal"] = json!(principal);
        }
        fields.insert("persistence".into(), persistence);
        let mode = if volume.read_only { "RO" } else { "RW" };
        fields.insert("volume".into(), json!({ "container_path": volume.container_path, "mode": mode }));
    }
    Json::Object(fields)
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

/// Returns Mesos's `ReservationInfo`. The older format has neither the type nor the role.
pub(crate) fn reservation_to_json(reservation: &Reservation, older: bool) -> Json {
    let mut fields = Map::new();
    if !older {
        let kind = match reservation.kind {
            ReservationKind::Static => "STATIC",
            ReservationKind::Dynamic => "DYNAMIC",
        };
        fields.insert("type".into(), json!(kind));
        fields.insert("role".into(), json!(reservation.role.as_str()));
    }
    if let Some(principal) = &reservation.principal {
        fields.insert("principal".into(), json!(principal));
    }
    if !reservation.labels.is_empty() {
        let labels = reservation.labels.iter().map(|label| match &label.value {
            Some(value) => json!({ "key": label.key, "value": value }),
            None => json!({ "key": label.key }),
        });
        fields.insert("labels".into(), json!({ "labels": labels.collect::<Vec<_>>() }));
    }
    Json::Object(fields)
}
