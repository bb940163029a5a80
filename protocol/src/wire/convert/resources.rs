//! Conversion of resources.

use super::resource::{reservation_to_wire, resource, resource_to_wire};
use crate::limits::MAX_RESOURCES;
use crate::resources::check_unique;
use crate::validate::Invalid;
use crate::wire::v1;
use crate::{Resource, Resources, Role};

/// Converts resources in either format. [`allocated_to`] returns the role to which they are allocated.
///
/// # Errors
/// Names the invalid resource, in Mesos's words where it has an error for it: a negative amount, inverted
/// ranges, or contradictory formats. Also names unsupported ones: resources of providers.
pub fn resources(list: &[v1::Resource]) -> Result<Resources, Invalid> {
    if list.len() > MAX_RESOURCES {
        return Err(Invalid(format!("more than {MAX_RESOURCES} resources")));
    }
    let read = |wire: &v1::Resource| {
        resource(wire)
            .map_err(|why| format!("Resource '{}' is invalid: {why}", crate::validate::excerpt(&wire.name)))
    };
    let read: Vec<Resource> = list.iter().map(read).collect::<Result<_, _>>()?;
    check_unique(&read)?;
    let sum: Resources = read.into_iter().collect();
    sum.check_limits()?;
    Ok(sum)
}

/// Returns the role to which the resources are allocated, or `None` if they name no role.
///
/// # Errors
/// The resources name several roles, with the text of Mesos, or the name is too long for a role.
pub fn allocated_to(list: &[v1::Resource]) -> Result<Option<Role>, Invalid> {
    let mut roles = list.iter().filter_map(|wire| wire.allocation_info.as_ref()?.role.as_deref());
    let Some(first) = roles.next() else { return Ok(None) };
    if first.len() > crate::limits::MAX_ID_BYTES {
        crate::validate::role(&Role::from(first))?;
    }
    match roles.find(|role| *role != first) {
        Some(other) => Err(crate::validate::two_allocation_roles(other, first)),
        None => Ok(Some(Role::from(first))),
    }
}

/// Converts resources to the refined or the older format, allocated to the given role, if there is one. A
/// resource with several reservations always uses the refined format, because the older one cannot express
/// it.
pub fn resources_to_wire(
    resources: &Resources,
    allocated_to: Option<&Role>,
    refined: bool,
) -> Vec<v1::Resource> {
    resources.iter().map(|resource| resource_to_wire(resource, allocated_to, refined)).collect()
}

/// Converts resources for operators: to the refined format, with the fields of the older one if that can express
/// the resource. Source: Mesos `ResourceFormat::ENDPOINT`.
pub fn resources_to_endpoint(resources: &Resources, allocated_to: Option<&Role>) -> Vec<v1::Resource> {
    let both = |resource: &Resource| {
        let mut wire = resource_to_wire(resource, allocated_to, false);
        wire.reservations = resource.reservations.iter().map(reservation_to_wire).collect();
        wire
    };
    resources.iter().map(both).collect()
}
