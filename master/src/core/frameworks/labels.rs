//! Labels with which a framework asks for scheduling that Mesos does not have. Every client of Mesos can send labels.

use protocol::validate::Invalid;
use protocol::{FrameworkInfo, Owner};

use allocator::PlacementPolicy;

const PREFIX: &str = "meseta.";

/// The settings in the labels of a framework.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::core) struct SchedulingLabels {
    /// Priority among the frameworks of a role.
    pub(in crate::core) priority: i32,
    /// Whether the framework's tasks may be preempted.
    pub(in crate::core) preemptible: bool,
    /// Whether REQUEST describes a gang, and every ACCEPT launches all tasks or none.
    pub(in crate::core) gangs: bool,
    /// An attribute that has the same value on all agents of a gang.
    pub(in crate::core) topology: Option<String>,
    pub(in crate::core) placement: Option<PlacementPolicy>,
}

impl SchedulingLabels {
    /// Reads the labels of a framework.
    ///
    /// # Errors
    /// The reason for the framework, if a label with Meseta's prefix is unknown or has an invalid value.
    pub(in crate::core) fn parse(info: &FrameworkInfo) -> Result<Self, Invalid> {
        let mut parsed = Self::default();
        for label in &info.labels {
            let Some(name) = label.key.strip_prefix(PREFIX) else { continue };
            let value = label.value.as_deref().unwrap_or_default();
            let expected = |what: &str| format!("The label '{}' must be {what}", label.key);
            let switch = || value.parse::<bool>().map_err(|_| expected("true or false"));
            match name {
                "priority" => parsed.priority = value.parse().map_err(|_| expected("a whole number"))?,
                "preemptible" => parsed.preemptible = switch()?,
                "gangs" => parsed.gangs = switch()?,
                // The value `true` has become `FrameworkInfo::planning`.
                "planning" => switch().map(drop)?,
                "team" => Owner::validate_labels(&info.labels)?,
                "gang_topology" if value.is_empty() => {
                    return Err(Invalid(expected("the name of an attribute")));
                }
                "gang_topology" => parsed.topology = Some(value.to_owned()),
                "gang_placement" => {
                    parsed.placement =
                        Some(PlacementPolicy::named(value).ok_or_else(|| expected("pack or spread"))?)
                }
                _ => {
                    let known =
                        "team, priority, preemptible, planning, gangs, gang_topology or gang_placement";
                    return Err(Invalid(format!(
                        "The label '{}' is unknown: expected {known} after '{PREFIX}'",
                        label.key
                    )));
                }
            }
        }
        if parsed.gangs && info.planning {
            return Err("The labels meseta.gangs and meseta.planning exclude each other".into());
        }
        if !parsed.gangs && (parsed.topology.is_some() || parsed.placement.is_some()) {
            return Err(Invalid(
                "The topology and the placement of gangs need the label meseta.gangs=true".to_owned(),
            ));
        }
        Ok(parsed)
    }
}
