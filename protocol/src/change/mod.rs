//! Changes of an agent's resources: reservations and persistent volumes.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::invalid::Invalid;
use serde::{Deserialize, Serialize};

use crate::limits::MAX_CHANGED_RESOURCES_BYTES;
use crate::resources::{Disk, DiskSource, Reservation, Resource, Resources, Scalar, Value};
use crate::validate::{excerpt, resources_size};
use crate::{OperationKind, Role};

/// Turns a part of an agent's resources into others. The master and the agent execute the same [`apply`], so that both have
/// the same result.
///
/// [`apply`]: ResourceChange::apply
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ResourceChange {
    /// Adds a reservation.
    Reserve {
        /// The resources with the new reservation, which is the innermost one.
        resources: Resources,
    },
    /// Removes the innermost reservation.
    Unreserve {
        /// The resources with the reservation that is removed.
        resources: Resources,
    },
    /// Creates persistent volumes from reserved disk space.
    Create {
        /// The new volumes.
        volumes: Resources,
    },
    /// Destroys persistent volumes with their files.
    Destroy {
        /// The volumes to destroy.
        volumes: Resources,
    },
    /// Adds disk space to a persistent volume.
    Grow {
        /// The volume before the change.
        volume: Resource,
        /// The disk space to add, with the reservations and the disk of the volume.
        addition: Resource,
    },
    /// Removes disk space from a persistent volume.
    Shrink {
        /// The volume before the change.
        volume: Resource,
        /// The amount to remove, in MB.
        subtract: Scalar,
    },
}

/// The resources that a [`ResourceChange`] replaces. Both sides have the same amounts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Conversion {
    /// The resources before the change.
    pub consumed: Resources,
    /// The resources after the change.
    pub converted: Resources,
}

impl ResourceChange {
    /// Returns the changes that replace the reservations of `source` by those of `target`, one level at a time. Outer
    /// reservations that both have remain. The changes are not validated.
    ///
    /// # Errors
    /// The resources of one side have different reservations, or the sides do not differ in exactly these.
    pub fn between(source: &Resources, target: &Resources) -> Result<Vec<Self>, Invalid> {
        let differs_otherwise = || {
            Invalid(
                "'source' and 'resources' must differ in their reservations, and in nothing else".to_owned(),
            )
        };
        // Each step copies the reservations of one side to all resources of the other.
        if source.len() != target.len() {
            return Err(differs_otherwise());
        }
        if resources_size(source).max(resources_size(target)) > MAX_CHANGED_RESOURCES_BYTES {
            return Err(Invalid(format!(
                "'source' and 'resources' can each have {MAX_CHANGED_RESOURCES_BYTES} bytes; change fewer resources at once"
            )));
        }
        let old = common_reservations(source)?;
        let new = common_reservations(target)?;
        let with = |stack: &[Reservation]| -> Resources {
            source.iter().map(|one| Resource { reservations: stack.to_vec(), ..one.clone() }).collect()
        };
        if old == new || with(new) != *target {
            return Err(differs_otherwise());
        }
        let kept = old.iter().zip(new).take_while(|(before, after)| before == after).count();
        let removed =
            (kept..old.len()).rev().map(|level| Self::Unreserve { resources: with(&old[..=level]) });
        let added = (kept..new.len()).map(|level| Self::Reserve { resources: with(&new[..=level]) });
        Ok(removed.chain(added).collect())
    }

    /// Returns the kind of operation that makes the change.
    pub fn kind(&self) -> OperationKind {
        match self {
            Self::Reserve { .. } => OperationKind::Reserve,
            Self::Unreserve { .. } => OperationKind::Unreserve,
            Self::Create { .. } => OperationKind::Create,
            Self::Destroy { .. } => OperationKind::Destroy,
            Self::Grow { .. } => OperationKind::GrowVolume,
            Self::Shrink { .. } => OperationKind::ShrinkVolume,
        }
    }

    /// Applies the change to the total resources of an agent, or to those of an offer.
    ///
    /// # Errors
    /// The change is invalid, or `total` does not contain the resources that it converts. The text is for users.
    pub fn apply(&self, total: &Resources) -> Result<Resources, Invalid> {
        let Conversion { consumed, converted } = self.conversion()?;
        if !total.contains(&consumed) {
            return Err(Invalid(format!("{} does not contain {}", shortened(total), shortened(&consumed))));
        }
        let shared = consumed.shared();
        let rest = total.clone() - consumed;
        if let Some(volume) = shared.into_iter().find(|volume| rest.contains(&volume.clone().into())) {
            // Source: Mesos.
            return Err(Invalid(format!(
                "Persistent volume {volume} cannot be removed due to additional shared copies"
            )));
        }
        check_volume_ids(&rest, &converted)?;
        let result = rest + converted;
        result.check_limits()?;
        let bytes = resources_size(&result);
        if bytes > MAX_CHANGED_RESOURCES_BYTES && bytes > resources_size(total) {
            return Err(Invalid(format!(
                "the description of the agent's resources would have {bytes} bytes: at most {MAX_CHANGED_RESOURCES_BYTES}; \
                 use fewer or smaller reservations"
            )));
        }
        Ok(result)
    }

    /// Returns the resources that the change replaces.
    ///
    /// # Errors
    /// The change is invalid for every agent. Source of the texts: Mesos `validation::operation::validate`.
    pub fn conversion(&self) -> Result<Conversion, Invalid> {
        let each = |list: &Resources, before: &dyn Fn(&Resource) -> Result<Resource, Invalid>| {
            if list.is_empty() {
                return Err("The operation contains no resources".into());
            }
            if list.filtered(Resource::is_shared) != list.shared() {
                return Err("The operation contains a shared volume twice".into());
            }
            list.iter().map(before).collect::<Result<Resources, Invalid>>()
        };
        let conversion = |consumed, converted| Ok(Conversion { consumed, converted });
        match self {
            Self::Reserve { resources } => {
                conversion(each(resources, &without_reservation)?, resources.clone())
            }
            Self::Unreserve { resources } => {
                conversion(resources.clone(), each(resources, &without_reservation)?)
            }
            Self::Create { volumes } => conversion(each(volumes, &without_volume)?, volumes.clone()),
            Self::Destroy { volumes } => conversion(volumes.clone(), each(volumes, &without_volume)?),
            Self::Grow { volume, addition } => {
                let space = resizable(volume)?;
                let parts: Resources = [space, addition.clone()].into_iter().collect();
                if parts.len() != 1 || addition.value.is_empty() {
                    return Err(
                        "Incompatible resources in the 'GrowVolume.volume' and 'GrowVolume.addition' fields"
                            .into(),
                    );
                }
                let grown = Resource {
                    value: parts.iter().next().expect("one part").value.clone(),
                    ..volume.clone()
                };
                conversion([volume.clone(), addition.clone()].into_iter().collect(), grown.into())
            }
            Self::Shrink { volume, subtract } => {
                let space = resizable(volume)?;
                let Value::Scalar(size) = volume.value else { return Err("A volume has a size".into()) };
                if *subtract == Scalar::ZERO || *subtract >= size {
                    return Err("Value of 'ShrinkVolume.subtract' must be greater than zero and smaller than the size of \
                                'ShrinkVolume.volume'"
                        .into());
                }
                let shrunk =
                    Resource { value: Value::Scalar(size.saturating_sub(*subtract)), ..volume.clone() };
                let freed = Resource { value: Value::Scalar(*subtract), ..space };
                conversion(volume.clone().into(), [shrunk, freed].into_iter().collect())
            }
        }
    }

    /// Checks whether a principal may request the change like this. Permissions are checked elsewhere.
    ///
    /// `principal` is absent if the requester has none. `role` is that of the offers, and absent for operators.
    ///
    /// # Errors
    /// The reason, for users. Source: Mesos `validation::operation::validate`.
    pub fn validate(&self, principal: Option<&str>, role: Option<&Role>) -> Result<(), Invalid> {
        let Conversion { converted, .. } = self.conversion()?;
        match self {
            Self::Reserve { .. } => converted.iter().try_for_each(|one| check_reserver(one, principal, role)),
            Self::Create { .. } => converted.iter().try_for_each(|one| check_creator(one, principal)),
            Self::Unreserve { .. } | Self::Destroy { .. } | Self::Grow { .. } | Self::Shrink { .. } => Ok(()),
        }
    }
}

fn common_reservations(resources: &Resources) -> Result<&[Reservation], Invalid> {
    let first = resources.iter().next().ok_or("The operation contains no resources")?;
    if resources.iter().any(|one| one.reservations != first.reservations) {
        return Err(Invalid(
            "All entries of 'source', and all of 'resources', must have the same reservations".to_owned(),
        ));
    }
    Ok(first.reservations.as_slice())
}

fn check_reserver(resource: &Resource, principal: Option<&str>, role: Option<&Role>) -> Result<(), Invalid> {
    let recorded = resource.reservations.last().and_then(|innermost| innermost.principal.as_deref());
    match (principal, recorded) {
        (Some(principal), None) => {
            return Err(Invalid(format!(
                "A reserve operation was attempted by principal '{principal}', but there is a reserved resource in the \
                 request with no principal set"
            )));
        }
        (Some(principal), Some(recorded)) if principal != recorded => {
            return Err(Invalid(format!(
                "A reserve operation was attempted by authenticated principal '{principal}', which does not match a \
                 reserved resource in the request with principal '{}'",
                excerpt(recorded)
            )));
        }
        _ => {}
    }
    match role {
        Some(role) if role.as_str() != resource.role_name() => Err(Invalid(format!(
            "A reserve operation was attempted for a resource with role '{}', but the resource was allocated to role '{role}'",
            resource.role_name()
        ))),
        _ => Ok(()),
    }
}

fn check_creator(volume: &Resource, principal: Option<&str>) -> Result<(), Invalid> {
    let recorded = volume.volume().and_then(|volume| volume.principal.as_deref());
    match (principal, recorded) {
        (Some(principal), None) => Err(Invalid(format!(
            "Create volume operation attempted by principal '{principal}', but there is a volume in the operation with no \
             principal set in 'disk.persistence'"
        ))),
        (Some(principal), Some(recorded)) if principal != recorded => Err(Invalid(format!(
            "Create volume operation attempted by authenticated principal '{principal}', which does not match a volume in \
             the operation with principal '{}' set in 'disk.persistence'",
            excerpt(recorded)
        ))),
        _ => Ok(()),
    }
}

/// Returns a resource without its innermost reservation, which must be dynamic.
fn without_reservation(resource: &Resource) -> Result<Resource, Invalid> {
    resource.check()?;
    if !resource.is_dynamically_reserved() {
        return Err(Invalid(format!("Resource {resource} is not dynamically reserved")));
    }
    if resource.revocable {
        return Err(Invalid(format!(
            "Dynamically reserved resource {resource} cannot be created from revocable resources"
        )));
    }
    if resource.volume().is_some() {
        return Err(Invalid(format!(
            "The reservations of the persistent volume {resource} cannot be changed. Please destroy the persistent volume \
             first"
        )));
    }
    let mut outer = resource.clone();
    outer.reservations.pop();
    Ok(outer)
}

/// Returns the disk space of a persistent volume.
fn without_volume(resource: &Resource) -> Result<Resource, Invalid> {
    resource.check()?;
    let Some(disk) = &resource.disk else {
        return Err(Invalid(format!("Not a persistent volume: Resource {resource} does not have DiskInfo")));
    };
    match &disk.volume {
        None => Err(Invalid("Not a persistent volume: 'persistence' is not set in DiskInfo".to_owned())),
        Some(volume) if volume.read_only => {
            Err(Invalid("Not a persistent volume: Read-only persistent volume not supported".to_owned()))
        }
        Some(_) => {
            let disk =
                disk.source.clone().map(|source| Arc::new(Disk { source: Some(source), volume: None }));
            Ok(Resource { disk, ..resource.clone() })
        }
    }
}

/// As [`without_volume`], for a volume whose size can change.
fn resizable(volume: &Resource) -> Result<Resource, Invalid> {
    let space = without_volume(volume)?;
    match space.disk.as_ref().and_then(|disk| disk.source.as_ref()) {
        Some(DiskSource::Mount { .. }) => {
            Err(Invalid("The size of a volume on a MOUNT disk cannot change".to_owned()))
        }
        _ if volume.is_shared() => Err(Invalid("The size of a shared volume cannot change".to_owned())),
        _ => Ok(space),
    }
}

/// Checks that the IDs of volumes remain unique for each role.
fn check_volume_ids(existing: &Resources, added: &Resources) -> Result<(), Invalid> {
    let ids = |of: &Resources| -> Vec<(Role, String)> {
        let volumes = of.iter().filter_map(|one| Some((one.role(), one.volume()?.id.clone())));
        volumes.collect()
    };
    let mut added = ids(added);
    if added.is_empty() {
        return Ok(());
    }
    let mut used: BTreeSet<(Role, String)> = ids(existing).into_iter().collect();
    match added.drain(..).find(|id| !used.insert(id.clone())) {
        Some((_, id)) => Err(Invalid(format!("Persistence ID '{}' is not unique", excerpt(&id)))),
        None => Ok(()),
    }
}

/// Prints resources for an error message. Those of agents with many ports are long.
fn shortened(resources: &Resources) -> String {
    const MAX_CHARS: usize = 1000;
    let text = resources.to_string();
    match text.char_indices().nth(MAX_CHARS) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text,
    }
}
