//! Conversion of frameworks.

use std::collections::BTreeSet;
use std::time::Duration;

use super::offer_filters::{offer_filters, offer_filters_to_wire};
use super::{ids, labels, labels_to_wire};
use crate::limits::{MAX_DURATION_NANOS, MAX_NAMES_IN_ERROR};
use crate::validate::Invalid;
use crate::wire::v1;
use crate::{Capability, FrameworkInfo, Label, Role, validate};
use v1::framework_info::Capability as Wire;
use v1::framework_info::capability::Type;

/// The label that stands for [`FrameworkInfo::planning`], if its value is `true`.
const PLANNING_LABEL: &str = "meseta.planning";

/// The capabilities with their numbers in Mesos.
const CAPABILITIES: [(Capability, Type); 8] = [
    (Capability::RevocableResources, Type::RevocableResources),
    (Capability::TaskKillingState, Type::TaskKillingState),
    (Capability::GpuResources, Type::GpuResources),
    (Capability::SharedResources, Type::SharedResources),
    (Capability::PartitionAware, Type::PartitionAware),
    (Capability::MultiRole, Type::MultiRole),
    (Capability::ReservationRefinement, Type::ReservationRefinement),
    (Capability::RegionAware, Type::RegionAware),
];

/// Converts a framework. The default role is `*`. Unknown capabilities are ignored, and a
/// negative failover timeout counts as zero.
///
/// # Errors
/// The reason in Mesos's words: a role is invalid, duplicated, or in the field for the other kind of
/// frameworks, the failover timeout is above 292 years, or an offer filter is invalid.
pub fn framework_info(info: v1::FrameworkInfo) -> Result<FrameworkInfo, Invalid> {
    let capabilities: BTreeSet<Capability> = info.capabilities.iter().filter_map(capability).collect();
    let roles = roles(info.role, info.roles, capabilities.contains(&Capability::MultiRole))?;
    Ok(read_framework_labels(FrameworkInfo {
        user: info.user,
        name: info.name,
        id: ids::present(info.id.map(|id| id.value)),
        failover_timeout: failover_timeout(info.failover_timeout.unwrap_or_default())?,
        checkpoint: info.checkpoint.unwrap_or_default(),
        roles,
        hostname: info.hostname,
        principal: info.principal,
        webui_url: info.webui_url,
        capabilities,
        labels: labels(info.labels),
        offer_filters: offer_filters(info.offer_filters)?,
        planning: false,
    }))
}

fn planning_label() -> Label {
    Label { key: PLANNING_LABEL.to_owned(), value: Some("true".to_owned()) }
}

/// Replaces the label of a planning framework with the field that it stands for.
pub fn read_framework_labels(mut info: FrameworkInfo) -> FrameworkInfo {
    let planning = planning_label();
    info.planning |= info.labels.contains(&planning);
    info.labels.retain(|label| *label != planning);
    info
}

/// Returns the labels of a framework as Mesos's clients see them.
pub fn framework_labels(info: &FrameworkInfo) -> Vec<Label> {
    info.labels.iter().cloned().chain(info.planning.then(planning_label)).collect()
}

fn capability(wire: &Wire) -> Option<Capability> {
    CAPABILITIES.iter().find(|(_, kind)| *kind == wire.r#type()).map(|(capability, _)| *capability)
}

fn roles(one: Option<String>, several: Vec<String>, multi_role: bool) -> Result<BTreeSet<Role>, Invalid> {
    if multi_role && one.is_some() {
        return Err(Invalid(
            "'FrameworkInfo.role' must not be set when the framework is MULTI_ROLE capable".to_owned(),
        ));
    }
    if !multi_role && !several.is_empty() {
        return Err(Invalid(validate::SEVERAL_ROLES.to_owned()));
    }
    let mut roles = BTreeSet::new();
    let mut repeated: BTreeSet<&str> = BTreeSet::new();
    for name in one.iter().chain(&several) {
        if !roles.insert(Role::from(name.as_str())) {
            repeated.insert(name);
        }
    }
    if !repeated.is_empty() {
        let repeated = repeated
            .into_iter()
            .take(MAX_NAMES_IN_ERROR)
            .map(validate::excerpt)
            .collect::<Vec<_>>()
            .join(", ");
        return Err(Invalid(format!("'FrameworkInfo.roles' contains duplicate items: {{ {repeated} }}")));
    }
    // In the given order, so that the error names the first invalid role.
    for name in one.into_iter().chain(several) {
        validate::framework_role(&Role::from(name), multi_role).map_err(|why| why.0)?;
    }
    if roles.is_empty() {
        roles.insert(Role::default());
    }
    Ok(roles)
}

fn failover_timeout(seconds: f64) -> Result<Duration, Invalid> {
    let most = Duration::from_nanos(MAX_DURATION_NANOS);
    if seconds.is_nan() || seconds.abs() > most.as_secs_f64() {
        return Err(Invalid(format!("The framework failover_timeout ({}) is invalid", scientific(seconds))));
    }
    Ok(Duration::try_from_secs_f64(seconds.max(0.0)).unwrap_or(most).min(most))
}

/// Formats a number of at least a million as C++ streams do: with six digits and an exponent.
fn scientific(number: f64) -> String {
    if number.is_nan() {
        return "nan".to_owned();
    }
    let text = format!("{number:.5e}");
    // An infinite number has no exponent.
    let Some((digits, exponent)) = text.split_once('e') else { return text };
    format!("{}e+{exponent:0>2}", digits.trim_end_matches('0').trim_end_matches('.'))
}

/// Converts a framework to Mesos's message. The roles are in `roles` if it has MULTI_ROLE, and otherwise in
/// `role`.
pub fn framework_info_to_wire(info: &FrameworkInfo) -> v1::FrameworkInfo {
    let multi_role = info.can(Capability::MultiRole);
    let names = || info.roles.iter().map(Role::to_string);
    let of = |capability: &Capability| CAPABILITIES.iter().find(|(ours, _)| ours == capability);
    let capability = |(_, kind): &(Capability, Type)| Wire { r#type: Some((*kind).into()) };
    v1::FrameworkInfo {
        user: info.user.clone(),
        name: info.name.clone(),
        id: info.id.as_ref().map(Into::into),
        failover_timeout: Some(info.failover_timeout.as_secs_f64()),
        checkpoint: Some(info.checkpoint),
        role: if multi_role { None } else { names().next() },
        roles: if multi_role { names().collect() } else { Vec::new() },
        hostname: info.hostname.clone(),
        principal: info.principal.clone(),
        webui_url: info.webui_url.clone(),
        capabilities: info.capabilities.iter().filter_map(of).map(capability).collect(),
        labels: labels_to_wire(&framework_labels(info)),
        offer_filters: offer_filters_to_wire(&info.offer_filters),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn planning_survives_the_messages_of_mesos() {
        let info = FrameworkInfo { planning: true, ..FrameworkInfo::new("planner") };
        assert_eq!(framework_info(framework_info_to_wire(&info)).unwrap(), info);
    }

    #[test]
    fn numbers_are_printed_as_streams_of_cpp_print_them() {
        for (number, text) in [
            (1e30, "1e+30"),
            (-1.5e300, "-1.5e+300"),
            (9_223_372_037.0, "9.22337e+09"),
            (999_999.9, "1e+06"),
            (f64::INFINITY, "inf"),
            (f64::NEG_INFINITY, "-inf"),
            (f64::NAN, "nan"),
        ] {
            assert_eq!(scientific(number), text);
        }
    }
}
