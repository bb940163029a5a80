//! A single resource and its reservations.

use std::cmp::Ordering;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{Disk, Scalar, Value, VolumeTag, name};
use crate::invalid::Invalid;
use crate::{Label, Role};

/// A named quantity of an agent, such as 4 CPUs.
#[derive(Clone, Debug, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[allow(clippy::derived_hash_with_manual_eq, reason = "its equality is the derived one, with a shortcut")]
pub struct Resource {
    /// The name, such as `cpus`, `mem` (in MB), `disk` (in MB), `gpus` or `ports`.
    #[serde(deserialize_with = "name::deserialize")]
    pub name: Arc<str>,
    /// The reservations, from the outermost to the innermost role. Empty if the resource is unreserved.
    pub reservations: Vec<Reservation>,
    /// Whether the agent may revoke the resource at any time.
    pub revocable: bool,
    /// The disk and the persistent volume, if the resource is one.
    pub disk: Option<Arc<Disk>>,
    /// The quantity, or the reserved numbers or items.
    pub value: Value,
}

impl PartialEq for Resource {
    #[inline]
    fn eq(&self, other: &Self) -> bool {
        let Self { name, reservations, revocable, disk, value } = self;
        (Arc::ptr_eq(name, &other.name) || *name == other.name)
            && (value, revocable, disk, reservations)
                == (&other.value, &other.revocable, &other.disk, &other.reservations)
    }
}

/// Reserves a resource for a role.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Reservation {
    /// The way in which the reservation was made.
    pub kind: ReservationKind,
    /// The role that may use the resource. Never `*`.
    pub role: Role,
    /// The principal that made the reservation. Absent for static reservations.
    pub principal: Option<String>,
    /// Labels for other tools, sorted. Resources with different labels are different resources.
    #[serde(default)]
    pub labels: Vec<Label>,
    /// Present if the space is reserved for a volume of the built-in scheduler. Any framework can set it, but only a
    /// planning one can reserve space for a volume without a limit.
    #[serde(default)]
    pub volume: Option<Arc<VolumeTag>>,
}

impl Reservation {
    /// Creates the reservation of an agent's `--resources` for a role.
    pub fn fixed(role: Role) -> Self {
        Self { kind: ReservationKind::Static, role, principal: None, labels: Vec::new(), volume: None }
    }

    /// Creates a reservation from Mesos's fields, in which a label stands for the tag of a volume.
    pub fn from_mesos(
        kind: ReservationKind,
        role: Role,
        principal: Option<String>,
        mut labels: Vec<Label>,
    ) -> Self {
        let position = labels.iter().position(|label| VolumeTag::from_label(label).is_some());
        let volume = position.and_then(|at| VolumeTag::from_label(&labels.remove(at))).map(Arc::new);
        Self { kind, role, principal, labels, volume }
    }

    /// Returns the labels that [`Reservation::from_mesos`] reads.
    pub fn mesos_labels(&self) -> Vec<Label> {
        self.labels.iter().cloned().chain(self.volume.as_deref().map(VolumeTag::to_label)).collect()
    }

    /// Checks the role, and that the reservation returns unchanged from Mesos's fields.
    pub(super) fn check(&self) -> Result<(), Invalid> {
        crate::validate::role(&self.role)?;
        let mut ids = self.volume.iter().flat_map(|tag| tag.adds_to.iter().chain([&tag.claim_id]));
        if ids.any(|id| id.contains('/'))
            || self.labels.iter().any(|one| VolumeTag::from_label(one).is_some())
        {
            return Err("a reservation can have one label meseta.volume, whose IDs contain no slash".into());
        }
        Ok(())
    }
}

/// The way in which a reservation was made.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum ReservationKind {
    /// The agent's `--resources` flag contains the reservation. It cannot be removed.
    Static,
    /// A framework or an operator made the reservation.
    Dynamic,
}

impl Resource {
    /// Reports whether the resource is a persistent volume or has a dynamic reservation.
    pub fn is_made_by_operation(&self) -> bool {
        self.volume().is_some() || self.reservations.iter().any(|one| one.kind == ReservationKind::Dynamic)
    }

    /// Creates an unreserved scalar resource.
    pub fn scalar(name: impl Into<Arc<str>>, amount: Scalar) -> Self {
        Self::new(name, Value::Scalar(amount))
    }

    /// Creates an unreserved resource that is not revocable.
    pub fn new(name: impl Into<Arc<str>>, value: Value) -> Self {
        Self {
            name: name::intern(&name.into()),
            reservations: Vec::new(),
            revocable: false,
            disk: None,
            value,
        }
    }

    /// Returns the role for which the resource is reserved, or `*`.
    pub fn role(&self) -> Role {
        self.reservations.last().map_or_else(Role::default, |reservation| reservation.role.clone())
    }

    /// Returns the same role as [`Resource::role`], borrowed.
    pub fn role_name(&self) -> &str {
        self.reservations.last().map_or(Role::DEFAULT, |reservation| reservation.role.as_str())
    }

    /// Whether the resource may be allocated to a role: it must be unreserved, or reserved for the role or an
    /// ancestor.
    pub fn allocatable_to(&self, role: &Role) -> bool {
        match self.reservations.last() {
            None => true,
            Some(reservation) => role.is_in(&reservation.role),
        }
    }

    /// Whether the entry contains another one with the same identity.
    pub(super) fn covers(&self, other: &Resource) -> bool {
        match &self.disk {
            Some(disk) if disk.is_indivisible() => self.value == other.value,
            _ => self.value.contains(&other.value),
        }
    }

    /// Whether the innermost reservation was made by a framework or an operator.
    pub fn is_dynamically_reserved(&self) -> bool {
        self.reservations.last().is_some_and(|innermost| innermost.kind == ReservationKind::Dynamic)
    }

    /// Compares the fields that identify an entry in [`Resources`](super::Resources). Different identities have the
    /// same order as in `Ord`.
    #[inline]
    pub(super) fn compare_identity(&self, other: &Resource) -> Ordering {
        let is_plain = |one: &Resource| one.reservations.is_empty() && !one.revocable && one.disk.is_none();
        name::compare(&self.name, &other.name)
            .then_with(|| {
                if is_plain(self) && is_plain(other) { Ordering::Equal } else { self.compare_details(other) }
            })
            .then_with(|| self.value.kind().cmp(&other.value.kind()))
    }

    fn compare_details(&self, other: &Resource) -> Ordering {
        (&self.reservations, self.revocable)
            .cmp(&(&other.reservations, other.revocable))
            .then_with(|| self.compare_disks(other))
    }
}
