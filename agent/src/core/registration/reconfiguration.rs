//! Checks whether a restarted agent may keep its id although its configuration has changed.

use protocol::{AgentInfo, FaultDomain, Resources};

use crate::core::ReconfigurationPolicy;

/// The configuration has changed in a way that the recovered agent cannot accept.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct IncompatibleConfig {
    /// Describes the change, the problem and the remedies.
    pub message: String,
}

/// Checks whether a recovered agent may change its description from `previous` to `current` while its executors use
/// `used`.
pub(in crate::core) fn check_compatible(
    previous: &AgentInfo,
    current: &AgentInfo,
    used: &Resources,
    policy: ReconfigurationPolicy,
) -> Result<(), IncompatibleConfig> {
    let changes = describe_changes(previous, current);
    let changes = changes.iter().map(|(added, change)| (*added, change.as_str()));
    let (forbidden, flag): (Vec<&str>, &str) = match policy {
        ReconfigurationPolicy::Equal => (changes.map(|(_, change)| change).collect(), "equal"),
        ReconfigurationPolicy::Additive => {
            (changes.filter(|(added, _)| !added).map(|(_, change)| change).collect(), "additive")
        }
        ReconfigurationPolicy::Compatible => (Vec::new(), "compatible"),
    };
    if !forbidden.is_empty() {
        let message = format!(
            "the agent's configuration has changed: {}. --reconfiguration_policy={flag} does not allow that. Restore the old \
             configuration, use --reconfiguration_policy=compatible, or start once with --recover=cleanup, which kills all tasks",
            forbidden.join("; ")
        );
        return Err(IncompatibleConfig { message });
    }
    if current.resources.contains(&previous.resources) || current.resources.contains(used) {
        return Ok(());
    }
    let missing = used.clone() - current.resources.clone();
    let message = format!(
        "the agent's resources changed from {} to {}, but its running tasks and executors use {used}; {missing} is missing. \
         Restore the resources with --resources, or start once with --recover=cleanup, which kills all tasks",
        previous.resources, current.resources
    );
    Err(IncompatibleConfig { message })
}

/// Describes each difference, and whether it only adds something.
fn describe_changes(previous: &AgentInfo, current: &AgentInfo) -> Vec<(bool, String)> {
    let mut changes = Vec::new();
    if previous.hostname != current.hostname {
        changes.push((false, format!("hostname from {} to {}", previous.hostname, current.hostname)));
    }
    if previous.port != current.port {
        changes.push((false, format!("port from {} to {}", previous.port, current.port)));
    }
    if previous.resources != current.resources {
        let added = current.resources.contains(&previous.resources);
        changes.push((added, format!("resources from {} to {}", previous.resources, current.resources)));
    }
    if previous.attributes != current.attributes {
        let added = previous.attributes.0.iter().all(|attribute| current.attributes.0.contains(attribute));
        let description = format!("attributes from '{}' to '{}'", previous.attributes, current.attributes);
        changes.push((added, description));
    }
    if previous.domain != current.domain {
        let name = |domain: &Option<FaultDomain>| match domain {
            Some(FaultDomain { region, zone }) => format!("{region}/{zone}"),
            None => "none".to_owned(),
        };
        let description = format!("domain from {} to {}", name(&previous.domain), name(&current.domain));
        changes.push((previous.domain.is_none(), description));
    }
    changes
}

#[cfg(test)]
mod tests {
    use super::*;

    fn info(hostname: &str, resources: &str, attributes: &str) -> AgentInfo {
        AgentInfo {
            domain: None,
            hostname: hostname.into(),
            port: 5051,
            resources: resources.parse().unwrap(),
            attributes: attributes.parse().unwrap(),
            id: None,
        }
    }

    #[test]
    fn policies_allow_the_documented_changes() {
        use ReconfigurationPolicy::*;
        let previous = info("host", "cpus:4;mem:100", "rack:a");
        for (current, equal, additive, compatible) in [
            (info("host", "cpus:4;mem:100", "rack:a"), true, true, true),
            (info("host", "cpus:8;mem:100;gpus:1", "rack:a;os:new"), false, true, true),
            (info("host", "cpus:4;mem:100", "rack:b"), false, false, true),
            (info("other", "cpus:4;mem:100", "rack:a"), false, false, true),
            (info("host", "cpus:2;mem:100", ""), false, false, true),
            (info("host", "cpus:1.5;mem:100", "rack:a"), false, false, false),
        ] {
            let used = "cpus:2".parse().unwrap();
            let may = |policy| check_compatible(&previous, &current, &used, policy).is_ok();
            assert_eq!(
                [may(Equal), may(Additive), may(Compatible)],
                [equal, additive, compatible],
                "{current:?}"
            );
        }
    }

    #[test]
    fn errors_name_the_changes_and_the_remedies() {
        let previous = info("host", "cpus:4;mem:100", "rack:a");
        let current = info("host", "cpus:1;mem:100", "rack:b");
        let used = "cpus:2;mem:50".parse().unwrap();
        let rejected = |policy| check_compatible(&previous, &current, &used, policy).unwrap_err().to_string();
        assert_eq!(
            rejected(ReconfigurationPolicy::Compatible),
            "the agent's resources changed from cpus:4;mem:100 to cpus:1;mem:100, but its running tasks and executors use \
             cpus:2;mem:50; cpus:1 is missing. Restore the resources with --resources, or start once with --recover=cleanup, which \
             kills all tasks"
        );
        assert_eq!(
            rejected(ReconfigurationPolicy::Additive),
            "the agent's configuration has changed: resources from cpus:4;mem:100 to cpus:1;mem:100; attributes from 'rack:a' to \
             'rack:b'. --reconfiguration_policy=additive does not allow that. Restore the old configuration, use \
             --reconfiguration_policy=compatible, or start once with --recover=cleanup, which kills all tasks"
        );
    }
}
