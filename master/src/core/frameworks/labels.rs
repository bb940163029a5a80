//! Labels with which a framework asks for scheduling that Mesos does not have. Every client of Mesos can send labels.

use protocol::validate::Invalid;
use protocol::{FrameworkInfo, Owner};

use allocator::PlacementPolicy;

const PREFIX: &str = "meseta.";

/// The meaning of REQUEST and ACCEPT for a framework: the value of its label `meseta.gangs`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::core) enum GangMode {
    /// `false`: REQUEST is ignored, as in Mesos.
    #[default]
    Off,
    /// `true`: one gang waits in place of the other offers of its role, and every ACCEPT launches all tasks or none.
    Only,
    /// `mixed`: one gang waits in each role, beside ordinary offers. Only the offers of a gang are accepted atomically.
    Mixed,
}

impl GangMode {
    fn named(name: &str) -> Option<Self> {
        match name {
            "false" => Some(Self::Off),
            "true" => Some(Self::Only),
            "mixed" => Some(Self::Mixed),
            _ => None,
        }
    }
}

/// The settings in the labels of a framework.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::core) struct SchedulingLabels {
    /// Priority among the frameworks of a role.
    pub(in crate::core) priority: i32,
    /// Whether the framework's tasks may be preempted.
    pub(in crate::core) preemptible: bool,
    pub(in crate::core) gangs: GangMode,
    /// An attribute that has the same value on all agents of a gang.
    pub(in crate::core) topology: Option<String>,
    pub(in crate::core) placement: Option<PlacementPolicy>,
}

impl SchedulingLabels {
    /// Reads the labels of a framework.
    ///
    /// # Errors
    /// The reason for the framework, if a label with Meseta's prefix is unknown or has an invalid value.
    pub(super) fn parse(info: &FrameworkInfo) -> Result<Self, Invalid> {
        let mut parsed = Self::default();
        for label in &info.labels {
            let Some(name) = label.key.strip_prefix(PREFIX) else { continue };
            let value = label.value.as_deref().unwrap_or_default();
            let expected = |what: &str| format!("The label '{}' must be {what}", label.key);
            let switch = || value.parse::<bool>().map_err(|_| expected("true or false"));
            match name {
                "priority" => parsed.priority = value.parse().map_err(|_| expected("a whole number"))?,
                "preemptible" => parsed.preemptible = switch()?,
                "gangs" => {
                    parsed.gangs = GangMode::named(value).ok_or_else(|| expected("true, false or mixed"))?
                }
                // Only the web interface uses this label, to explain why the framework waits.
                "task_resources" => {}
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
                        "team, priority, preemptible, gangs, gang_topology, gang_placement or task_resources";
                    return Err(Invalid(format!(
                        "The label '{}' is unknown: expected {known} after '{PREFIX}'",
                        label.key
                    )));
                }
            }
        }
        if parsed.gangs == GangMode::Off && (parsed.topology.is_some() || parsed.placement.is_some()) {
            return Err(Invalid(
                "The topology and the placement of gangs need the label meseta.gangs=true".to_owned(),
            ));
        }
        Ok(parsed)
    }
}
