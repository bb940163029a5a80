//! Sets of Linux capabilities.

use std::collections::BTreeSet;
use std::str::FromStr;

use protocol::wire::v1::CapabilityInfo;
use protocol::wire::v1::capability_info::Capability;
use serde_json::Value;

use crate::plan::ENUM_OFFSET;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CapabilitySet(pub(super) BTreeSet<Capability>);

/// Error for text that is not a set of capabilities.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "'{0}' is not a capability; use comma-separated names such as NET_RAW, or Mesos's JSON of a CapabilityInfo"
)]
pub struct UnknownCapability(String);

impl FromStr for CapabilitySet {
    type Err = UnknownCapability;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let unknown = |text: &str| UnknownCapability(text.to_owned());
        let names: Vec<String> = if text.trim().starts_with('{') {
            let json: Value = serde_json::from_slice(text.as_bytes()).map_err(|_| unknown(text))?;
            let listed = json.get("capabilities").and_then(Value::as_array).ok_or_else(|| unknown(text))?;
            listed.iter().map(|name| name.as_str().unwrap_or_default().to_owned()).collect()
        } else {
            text.split(',').map(str::trim).filter(|name| !name.is_empty()).map(str::to_owned).collect()
        };
        let parse = |name: &String| {
            let upper = name.to_uppercase();
            Capability::from_str_name(upper.strip_prefix("CAP_").unwrap_or(&upper))
                .filter(|found| *found != Capability::Unknown)
                .ok_or_else(|| unknown(name))
        };
        names.iter().map(parse).collect::<Result<_, _>>().map(Self)
    }
}

impl CapabilitySet {
    pub(super) fn of(info: &CapabilityInfo) -> Self {
        Self(info.capabilities().filter(|one| *one != Capability::Unknown).collect())
    }

    /// Returns the kernel's numbers.
    pub(crate) fn numbers(&self) -> Vec<u8> {
        self.0.iter().filter_map(|one| u8::try_from(*one as i32 - ENUM_OFFSET).ok()).collect()
    }

    /// Returns the name of the first capability that another set lacks.
    pub(super) fn first_missing_in(&self, other: &Self) -> Option<&'static str> {
        self.0.difference(&other.0).next().map(Capability::as_str_name)
    }
}
