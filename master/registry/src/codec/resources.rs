//! Encoding of resources and basic values.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use protocol::resources::{
    Disk, DiskSource, PersistentVolume, Ranges, Reservation, ReservationKind, Scalar, Value,
};
use protocol::wire::registry as stored;
use protocol::{Resource, Resources, Role, Uuid};

use super::Decoded;
use super::frameworks::{label, label_to_stored};
use crate::Amounts;

pub(super) fn resources_to_stored(resources: &Resources) -> Vec<stored::Resource> {
    resources.iter().map(resource_to_stored).collect()
}

pub(super) fn resources(stored: Vec<stored::Resource>) -> Decoded<Resources> {
    stored.into_iter().map(resource).collect()
}

/// Stores amounts as unreserved resources.
pub(super) fn amounts_to_stored(amounts: &Amounts) -> Vec<stored::Resource> {
    let amounts = amounts.iter().map(|(name, amount)| Resource::scalar(name.as_str(), *amount));
    amounts.map(|resource| resource_to_stored(&resource)).collect()
}

pub(super) fn amounts(stored: Vec<stored::Resource>) -> Decoded<Amounts> {
    let amount = |stored: stored::Resource| match resource(stored)? {
        Resource { name, value: Value::Scalar(amount), .. } => Ok((name.to_string(), amount)),
        Resource { name, .. } => Err(format!("the quota of '{name}' is not a number")),
    };
    stored.into_iter().map(amount).collect()
}

fn resource_to_stored(resource: &Resource) -> stored::Resource {
    use stored::resource::Value as Stored;
    stored::Resource {
        name: resource.name.to_string(),
        reservations: resource.reservations.iter().map(reservation_to_stored).collect(),
        revocable: resource.revocable,
        value: Some(match &resource.value {
            Value::Scalar(scalar) => Stored::Scalar(scalar.millis()),
            Value::Ranges(ranges) => Stored::Ranges(ranges_to_stored(ranges)),
            Value::Set(set) => Stored::Set(stored::Set { items: set.iter().cloned().collect() }),
        }),
        disk: resource.disk.as_deref().map(disk_to_stored),
    }
}

fn resource(stored: stored::Resource) -> Decoded<Resource> {
    use stored::resource::Value as Stored;
    let value = match stored.value {
        Some(Stored::Scalar(millis)) => Value::Scalar(Scalar::from_millis(millis)),
        Some(Stored::Ranges(stored)) => Value::Ranges(ranges(&stored)),
        Some(Stored::Set(set)) => Value::Set(set.items.into_iter().collect()),
        None => return Err(format!("the resource '{}' has no value", stored.name)),
    };
    Ok(Resource {
        reservations: stored.reservations.into_iter().map(reservation).collect::<Decoded<_>>()?,
        revocable: stored.revocable,
        disk: stored.disk.map(|stored| Arc::new(disk(stored))),
        ..Resource::new(stored.name, value)
    })
}

fn disk_to_stored(disk: &Disk) -> stored::Disk {
    use stored::disk::Source;
    stored::Disk {
        source: disk.source.as_ref().map(|source| match source {
            DiskSource::Path { root } => Source::Path(root.clone()),
            DiskSource::Mount { root } => Source::Mount(root.clone()),
        }),
        volume: disk.volume.as_ref().map(|volume| stored::PersistentVolume {
            id: volume.id.clone(),
            shared: volume.shared,
            principal: volume.principal.clone(),
            container_path: volume.container_path.clone(),
            read_only: volume.read_only,
        }),
    }
}

fn disk(stored: stored::Disk) -> Disk {
    use stored::disk::Source;
    Disk {
        source: stored.source.map(|source| match source {
            Source::Path(root) => DiskSource::Path { root },
            Source::Mount(root) => DiskSource::Mount { root },
        }),
        volume: stored.volume.map(|volume| PersistentVolume {
            id: volume.id,
            shared: volume.shared,
            extra_copies: 0,
            principal: volume.principal,
            container_path: volume.container_path,
            read_only: volume.read_only,
        }),
    }
}

fn reservation_to_stored(reservation: &Reservation) -> stored::Reservation {
    use stored::reservation::Kind;
    let kind = match reservation.kind {
        ReservationKind::Static => Kind::Static,
        ReservationKind::Dynamic => Kind::Dynamic,
    };
    stored::Reservation {
        kind: kind.into(),
        role: reservation.role.to_string(),
        principal: reservation.principal.clone(),
        labels: reservation.mesos_labels().iter().map(label_to_stored).collect(),
    }
}

fn reservation(stored: stored::Reservation) -> Decoded<Reservation> {
    use stored::reservation::Kind;
    let kind = match stored.kind() {
        Kind::Static => ReservationKind::Static,
        Kind::Dynamic => ReservationKind::Dynamic,
        Kind::Unknown => return Err(format!("a reservation is of kind {}", stored.kind)),
    };
    let labels = stored.labels.into_iter().map(label).collect();
    Ok(Reservation::from_mesos(kind, Role::from(stored.role), stored.principal, labels))
}

pub(super) fn ranges_to_stored(ranges: &Ranges) -> stored::Ranges {
    stored::Ranges { ranges: ranges.iter().map(|(begin, end)| stored::Range { begin, end }).collect() }
}

pub(super) fn ranges(stored: &stored::Ranges) -> Ranges {
    stored.ranges.iter().map(|range| (range.begin, range.end)).collect()
}

pub(super) fn duration_to_stored(duration: Duration) -> stored::Duration {
    stored::Duration { seconds: duration.as_secs(), nanoseconds: duration.subsec_nanos() }
}

pub(super) fn duration(stored: &stored::Duration) -> Duration {
    Duration::from_secs(stored.seconds).saturating_add(Duration::from_nanos(stored.nanoseconds.into()))
}

pub(super) fn uuid_to_stored(uuid: Uuid) -> Bytes {
    Bytes::copy_from_slice(&uuid.0)
}

pub(super) fn uuid(stored: &[u8]) -> Decoded<Uuid> {
    stored.try_into().map(Uuid).map_err(|_| format!("an identity has {} bytes instead of 16", stored.len()))
}
