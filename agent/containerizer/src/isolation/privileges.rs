//! `linux/capabilities` and `linux/nnp`: limit the privileges of a container's processes.

use std::sync::Arc;

use protocol::wire::v1::capability_info::Capability;
use serde_json::Value;

use super::error::{IsolationError, UnsupportedError};
use super::isolator::{Isolator, IsolatorContext, NewContainer};
use crate::plan::{Capabilities, ENUM_OFFSET, LaunchPlan};

pub use super::capability_set::{CapabilitySet, UnknownCapability};
pub use super::settings::CapabilitySettings;

/// `linux/capabilities`: sets the capabilities of containers.
pub struct CapabilitiesIsolator {
    settings: CapabilitySettings,
    /// Capabilities of the agent itself, which containers cannot exceed.
    agent: CapabilitySet,
}

impl CapabilitiesIsolator {
    /// Creates the isolator.
    ///
    /// # Errors
    /// The agent lacks CAP_SETPCAP, or the flags contradict each other.
    pub fn create(context: &IsolatorContext) -> Result<Arc<dyn Isolator>, UnsupportedError> {
        let settings = context.settings.capabilities.clone();
        let agent = agent_capabilities().ok_or(UnsupportedError::UnknownCapabilities)?;
        if !agent.0.contains(&Capability::Setpcap) {
            return Err(UnsupportedError::NoSetpcap);
        }
        if let (Some(effective), Some(bounding)) = (&settings.effective, &settings.bounding)
            && let Some(name) = effective.first_missing_in(bounding)
        {
            return Err(UnsupportedError::UnboundedCapability { name });
        }
        Ok(Arc::new(Self { settings, agent }))
    }

    /// Returns the capabilities that the operator allows to users other than root: none by default, because most of them
    /// make their owner root.
    fn allowed_for_ordinary_users(&self) -> CapabilitySet {
        let CapabilitySettings { effective, bounding } = &self.settings;
        bounding.as_ref().or(effective.as_ref()).cloned().unwrap_or_default()
    }

    /// Returns the effective set (`None` to let the user determine it) and the bounding set. Returns `None`
    /// if neither the container nor the flags limit capabilities.
    fn sets(
        &self,
        container: &NewContainer<'_>,
    ) -> Result<Option<(Option<CapabilitySet>, CapabilitySet)>, IsolationError> {
        let linux_info = container.info().linux_info.unwrap_or_default();
        let effective = linux_info.effective_capabilities.as_ref().or(linux_info.capability_info.as_ref());
        let bounding = linux_info.bounding_capabilities.as_ref().map(CapabilitySet::of);
        if let (Some(bounding), Some(allowed)) = (&bounding, &self.settings.bounding)
            && let Some(name) = bounding.first_missing_in(allowed)
        {
            return rejected(name, "--bounding_capabilities of this agent does not allow it");
        }
        let effective = effective.map(CapabilitySet::of);
        if let Some(requested) = &effective
            && container.has_ordinary_user()
            && let Some(name) = requested.first_missing_in(&self.allowed_for_ordinary_users())
        {
            let user = container.spec.user.as_deref().unwrap_or_default();
            let reason = format!("the user '{user}' does not have it; --bounding_capabilities can allow it");
            return rejected(name, &reason);
        }
        let effective = effective.or_else(|| self.settings.effective.clone());
        let bounding = bounding.or_else(|| self.settings.bounding.clone()).or_else(|| effective.clone());
        let Some(bounding) = bounding else { return Ok(None) };
        if let Some(name) = effective.as_ref().and_then(|effective| effective.first_missing_in(&bounding)) {
            return rejected(name, "it is not in the bounding set");
        }
        if let Some(name) = effective.as_ref().and_then(|effective| effective.first_missing_in(&self.agent)) {
            return rejected(name, "the agent itself does not have it");
        }
        Ok(Some((effective, bounding)))
    }
}

fn rejected<T>(name: &str, reason: &str) -> Result<T, IsolationError> {
    Err(IsolationError(format!("the container cannot have the capability {name}: {reason}")))
}

#[expect(clippy::disallowed_methods, reason = "the kernel controls these paths")]
fn agent_capabilities() -> Option<CapabilitySet> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let mask = status.lines().find_map(|line| line.strip_prefix("CapEff:"))?;
    let mask = u64::from_str_radix(mask.trim(), 16).ok()?;
    let present = (0..64).filter(|bit| mask & (1 << bit) != 0);
    Some(CapabilitySet(present.filter_map(|bit| Capability::try_from(ENUM_OFFSET + bit).ok()).collect()))
}

impl Isolator for CapabilitiesIsolator {
    fn prepare(&self, container: &NewContainer<'_>, plan: &mut LaunchPlan) -> Result<Value, IsolationError> {
        plan.capabilities = self.sets(container)?.map(|(effective, bounding)| Capabilities {
            effective: effective.map(|set| set.numbers()),
            bounding: bounding.numbers(),
        });
        Ok(Value::Null)
    }
}

/// `linux/nnp`: prevents processes from gaining privileges by executing a program, such as a set-user-ID one.
pub struct NoNewPrivileges;

impl NoNewPrivileges {
    /// Creates the isolator. Never fails.
    pub fn create(_context: &IsolatorContext) -> Result<Arc<dyn Isolator>, UnsupportedError> {
        Ok(Arc::new(Self))
    }
}

impl Isolator for NoNewPrivileges {
    fn prepare(&self, _container: &NewContainer<'_>, plan: &mut LaunchPlan) -> Result<Value, IsolationError> {
        plan.no_new_privileges = true;
        Ok(Value::Null)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn names_and_json_are_parsed() {
        let both = CapabilitySet(BTreeSet::from([Capability::Chown, Capability::NetRaw]));
        for text in ["NET_RAW,CHOWN", " cap_chown , CAP_NET_RAW", r#"{"capabilities": ["NET_RAW", "CHOWN"]}"#]
        {
            assert_eq!(text.parse(), Ok(both.clone()), "{text}");
        }
        assert_eq!(both.numbers(), [0, 13]);
        assert_eq!("".parse(), Ok(CapabilitySet::default()));
        for text in ["NET_RAWER", "UNKNOWN", "{", r#"{"capabilities": [3]}"#] {
            assert!(text.parse::<CapabilitySet>().is_err(), "{text}");
        }
    }

    #[test]
    fn first_missing_capability_is_named() {
        let [one, two]: [CapabilitySet; 2] = ["CHOWN", "CHOWN,KILL"].map(|text| text.parse().unwrap());
        assert_eq!((one.first_missing_in(&two), two.first_missing_in(&one)), (None, Some("KILL")));
    }
}
