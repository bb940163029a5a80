//! Resources: the CPUs, memory and other quantities that agents have and tasks use.
//!
//! A [`Resource`] is a named value with its reservations. [`Resources`] is a set of them in canonical order. It has
//! at most one entry for each combination of name, type of value, reservations, revocability and disk, and no empty
//! entry, so that two values are equal if they have the same meaning. Scalars are whole thousandths ([`Scalar`]), which
//! makes sums and differences exact.
//!
//! | format | example | limitations |
//! |---|---|---|
//! | text ([`FromStr`](std::str::FromStr), [`Display`](std::fmt::Display)) | `cpus:4;cpus(prod):8;ports:[1-3]`, `disk(db, DYNAMIC, ops)[id:path]:64` | at most one reservation per entry, without labels |
//! | JSON ([`Resources::from_json`], [`V0Full`](crate::wire::v0::V0Full)) | `[{"name":"cpus","type":"SCALAR","scalar":{"value":4}}]` | none |
//! | either ([`Resources::parse`]) | the value of `--resources` | |

mod arithmetic;
pub mod created;
mod disk;
mod entries;
mod find;
mod interner;
mod json;
pub(crate) mod name;
#[cfg(test)]
mod properties;
mod ranges;
mod resource;
mod scalar;
mod shared;
pub(crate) mod text;
mod value;
mod volume_tag;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::invalid::Invalid;
use serde::{Deserialize, Serialize};

use crate::Role;
use crate::limits::MAX_RESOURCES;
use entries::SharedEntries;

pub(crate) use disk::check_unique;
pub use disk::{Disk, DiskSource, PersistentVolume};
pub use interner::Interner;
pub use json::ParseJsonResourcesError;
pub use ranges::Ranges;
pub use resource::{Reservation, ReservationKind, Resource};
pub use scalar::{ParseScalarError, Scalar};
pub use text::ParseResourcesError;
pub use value::{Value, bounded};
pub use volume_tag::{ClaimKind, VolumeTag};

/// The error for invalid resources in either format.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ResourcesError {
    /// The error for the text format.
    #[error(transparent)]
    Text(#[from] ParseResourcesError),
    /// The error for JSON.
    #[error(transparent)]
    Json(#[from] ParseJsonResourcesError),
}

/// A set of resources in canonical order. Clones are cheap.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[serde(transparent)]
pub struct Resources(SharedEntries);

impl<'de> Deserialize<'de> for Resources {
    /// Accepts entries in any order and with duplicates, and applies the limits.
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let entries: Vec<Resource> = value::bounded(deserializer, MAX_RESOURCES, "resources")?;
        entries.iter().try_for_each(Resource::check).map_err(serde::de::Error::custom)?;
        check_unique(&entries).map_err(serde::de::Error::custom)?;
        let resources = Resources::canonical(entries);
        resources.check_limits().map_err(serde::de::Error::custom)?;
        Ok(resources)
    }
}

impl Resources {
    /// Creates an empty set.
    pub const fn new() -> Self {
        Self(SharedEntries::EMPTY)
    }

    /// Whether the set is empty.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Iterates over the entries in canonical order.
    #[inline]
    pub fn iter(&self) -> std::slice::Iter<'_, Resource> {
        self.0.iter()
    }

    /// Returns the number of entries.
    #[inline]
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Parses JSON if the text starts with `[` or `{`, and the text format otherwise.
    ///
    /// # Errors
    /// If the text is invalid. The error explains the problem and the expected format.
    pub fn parse(text: &str) -> Result<Self, ResourcesError> {
        if text.trim_start().starts_with(['[', '{']) {
            Ok(Self::from_json(text)?)
        } else {
            Ok(text.parse::<Self>()?)
        }
    }

    /// Parses as [`Resources::parse`], and also returns all names in the text. A resource with an amount of zero is not
    /// in the set, but its name is.
    ///
    /// # Errors
    /// As [`Resources::parse`].
    pub fn parse_with_names(text: &str) -> Result<(Self, BTreeSet<String>), ResourcesError> {
        let resources = Self::parse(text)?;
        let names =
            if text.trim_start().starts_with(['[', '{']) { json::names(text) } else { text::names(text) };
        Ok((resources, names))
    }

    /// Returns the entries with this name, for all reservations.
    pub fn named(&self, name: &str) -> &[Resource] {
        let begin = self.0.partition_point(|resource| resource.name.bytes().lt(name.bytes()));
        let count = self.0[begin..].iter().take_while(|resource| &*resource.name == name).count();
        &self.0[begin..begin + count]
    }

    /// Checks that messages may contain these resources.
    pub(crate) fn check_limits(&self) -> Result<(), Invalid> {
        if self.0.len() > MAX_RESOURCES {
            return Err(Invalid(format!("more than {MAX_RESOURCES} resources")));
        }
        let check = |resource: &Resource| {
            resource
                .value
                .check_limits()
                .map_err(|error| error.within(&resource.name.escape_debug().to_string()))
        };
        self.0.iter().try_for_each(check)
    }

    /// Whether the set contains `other`, with the same reservations. Volumes and mounted disks must have the same size.
    /// One copy of a shared volume serves any number of users.
    pub fn contains(&self, other: &Resources) -> bool {
        self.0.is_clone_of(&other.0)
            || other.0.iter().all(|wanted| self.entry(wanted).is_some_and(|have| have.covers(wanted)))
    }

    /// Returns the sum of all scalars with this name, for all reservations.
    pub fn scalar(&self, name: &str) -> Scalar {
        self.named(name)
            .iter()
            .map(|resource| match resource.value {
                Value::Scalar(scalar) => scalar,
                _ => Scalar::ZERO,
            })
            .sum()
    }

    /// Returns the union of all ranges with this name, for all reservations.
    pub fn ranges(&self, name: &str) -> Ranges {
        let mut all = Ranges::default();
        for resource in self.named(name) {
            if let Value::Ranges(ranges) = &resource.value {
                all.add(ranges);
            }
        }
        all
    }

    /// Returns the number of CPUs.
    pub fn cpus(&self) -> Scalar {
        self.scalar("cpus")
    }

    /// Returns the memory in MB.
    pub fn mem(&self) -> Scalar {
        self.scalar("mem")
    }

    /// Returns the disk space in MB.
    pub fn disk(&self) -> Scalar {
        self.scalar("disk")
    }

    /// Returns the number of GPUs.
    pub fn gpus(&self) -> Scalar {
        self.scalar("gpus")
    }

    /// Returns the entries that satisfy a predicate.
    #[must_use]
    pub fn filtered(&self, keep: impl Fn(&Resource) -> bool) -> Resources {
        if self.0.iter().all(&keep) {
            return self.clone();
        }
        Resources(self.0.iter().filter(|resource| keep(resource)).cloned().collect())
    }

    /// Returns a part of these resources with the volumes as they are described here: a task may have chosen another path
    /// for its volume.
    #[must_use]
    pub fn describe(&self, part: Resources) -> Resources {
        if part.iter().all(|resource| resource.volume().is_none()) {
            return part;
        }
        let own = |resource: &Resource| self.entry(resource).and_then(|own| own.disk.clone());
        Resources(
            part.into_iter()
                .map(|resource| {
                    Resource { disk: own(&resource).or_else(|| resource.disk.clone()), ..resource.clone() }
                        .with_extra_copies(resource.extra_copies())
                })
                .collect(),
        )
    }

    /// Returns the resources that both sets contain. Volumes and mounted disks must have the same size.
    #[must_use]
    pub fn intersection(&self, other: &Resources) -> Resources {
        if other.contains(self) {
            return self.clone();
        }
        let common = |own: &Resource| {
            let theirs = other.entry(own)?;
            let common = Resource { value: own.value.intersection(&theirs.value)?, ..own.clone() };
            (own.covers(&common) && theirs.covers(&common)).then_some(common)
        };
        Resources(self.iter().filter_map(common).collect())
    }

    /// Returns the entries that may be allocated to a role.
    #[must_use]
    pub fn allocatable_to(&self, role: &Role) -> Resources {
        self.filtered(|resource| resource.allocatable_to(role))
    }
}

impl<'a> IntoIterator for &'a Resources {
    type Item = &'a Resource;
    type IntoIter = std::slice::Iter<'a, Resource>;
    fn into_iter(self) -> Self::IntoIter {
        self.0.iter()
    }
}

impl IntoIterator for Resources {
    type Item = Resource;
    type IntoIter = std::vec::IntoIter<Resource>;
    fn into_iter(self) -> Self::IntoIter {
        self.0.into_vec().into_iter()
    }
}

/// Collects parsed resources and checks them: all values of a name must have the same type.
#[derive(Default)]
struct ResourcesBuilder {
    entries: Vec<Resource>,
    kinds: BTreeMap<Arc<str>, u8>,
}

impl ResourcesBuilder {
    fn push(&mut self, resource: Resource) -> Result<(), Invalid> {
        if self.entries.len() >= MAX_RESOURCES {
            return Err(Invalid(format!("more than {MAX_RESOURCES} resources")));
        }
        let kind = resource.value.kind();
        if *self.kinds.entry(Arc::clone(&resource.name)).or_insert(kind) != kind {
            return Err("the name is used with another type of value".into());
        }
        resource.check()?;
        self.entries.push(resource);
        Ok(())
    }

    fn finish(self) -> Result<Resources, Invalid> {
        check_unique(&self.entries)?;
        let resources = Resources::canonical(self.entries);
        resources.check_limits()?;
        Ok(resources)
    }
}
