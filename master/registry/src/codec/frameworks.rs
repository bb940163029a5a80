//! Encoding of frameworks.

use std::sync::Arc;

use protocol::wire::registry as stored;
use protocol::{Capability, FrameworkInfo, Label, Role};
use stored::framework_info::Capability as Stored;
use stored::offer_filter;

use super::Decoded;
use super::resources::{amounts, amounts_to_stored, duration, duration_to_stored};

/// Capabilities and their encoding.
const CAPABILITIES: [(Capability, Stored); 8] = [
    (Capability::RevocableResources, Stored::RevocableResources),
    (Capability::TaskKillingState, Stored::TaskKillingState),
    (Capability::GpuResources, Stored::GpuResources),
    (Capability::SharedResources, Stored::SharedResources),
    (Capability::PartitionAware, Stored::PartitionAware),
    (Capability::MultiRole, Stored::MultiRole),
    (Capability::ReservationRefinement, Stored::ReservationRefinement),
    (Capability::RegionAware, Stored::RegionAware),
];

pub(super) fn label_to_stored(label: &Label) -> stored::Label {
    stored::Label { key: label.key.clone(), value: label.value.clone() }
}

pub(super) fn label(stored: stored::Label) -> Label {
    Label { key: stored.key, value: stored.value }
}

pub(super) fn framework_to_stored(framework: &FrameworkInfo) -> stored::FrameworkInfo {
    let has = |(capability, _): &&(Capability, Stored)| framework.can(*capability);
    let alternative = |amounts: &_| offer_filter::Alternative { amounts: amounts_to_stored(amounts) };
    let filter = |(role, alternatives): (&Role, &Vec<_>)| stored::OfferFilter {
        role: role.to_string(),
        alternatives: alternatives.iter().map(alternative).collect(),
    };
    stored::FrameworkInfo {
        id: framework.id.as_ref().map(ToString::to_string),
        user: framework.user.clone(),
        name: framework.name.clone(),
        failover_timeout: duration_to_stored(framework.failover_timeout),
        checkpoint: framework.checkpoint,
        roles: framework.roles.iter().map(ToString::to_string).collect(),
        hostname: framework.hostname.clone(),
        principal: framework.principal.clone(),
        webui_url: framework.webui_url.clone(),
        capabilities: CAPABILITIES.iter().filter(has).map(|(_, stored)| (*stored).into()).collect(),
        labels: framework.labels.iter().map(label_to_stored).collect(),
        offer_filters: framework.offer_filters.iter().map(filter).collect(),
        planning: framework.planning.then_some(true),
    }
}

pub(super) fn framework(stored: stored::FrameworkInfo) -> Decoded<Arc<FrameworkInfo>> {
    let capability = |number: &i32| {
        let known = CAPABILITIES.iter().find(|(_, stored)| i32::from(*stored) == *number);
        known.map(|(capability, _)| *capability).ok_or_else(|| format!("{number} is not a capability"))
    };
    let filter = |filter: stored::OfferFilter| -> Decoded<_> {
        let alternatives = filter.alternatives.into_iter().map(|one| amounts(one.amounts));
        Ok((filter.role.into(), alternatives.collect::<Decoded<_>>()?))
    };
    Ok(Arc::new(FrameworkInfo {
        capabilities: stored.capabilities.iter().map(capability).collect::<Decoded<_>>()?,
        id: stored.id.map(Into::into),
        user: stored.user,
        name: stored.name,
        failover_timeout: duration(&stored.failover_timeout),
        checkpoint: stored.checkpoint,
        roles: stored.roles.into_iter().map(Into::into).collect(),
        hostname: stored.hostname,
        principal: stored.principal,
        webui_url: stored.webui_url,
        labels: stored.labels.into_iter().map(label).collect(),
        offer_filters: stored.offer_filters.into_iter().map(filter).collect::<Decoded<_>>()?,
        planning: stored.planning.unwrap_or_default(),
    }))
}
