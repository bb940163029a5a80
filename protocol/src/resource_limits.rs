//! Limits of a task above its resources: what it may use if its agent has it to spare.

use std::collections::BTreeMap;

use crate::invalid::Invalid;
use serde::{Deserialize, Serialize};

use crate::wire::v1;
use crate::{Resources, Scalar};

/// Maximum amounts that a container may use. Without a limit, a container is limited to its resources.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResourceLimits {
    /// Number of CPUs.
    pub cpus: Option<Limit>,
    /// Memory in MB.
    pub mem: Option<Limit>,
}

/// A maximum amount.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Limit {
    /// A finite amount, in the unit of the resource.
    Amount(Scalar),
    /// No limit: everything that the agent has to spare.
    Infinite,
}

impl Limit {
    /// Raises the limit.
    #[must_use]
    pub fn raised_by(self, amount: Scalar) -> Self {
        match self {
            Limit::Amount(limit) => Limit::Amount(limit + amount),
            Limit::Infinite => Limit::Infinite,
        }
    }
}

impl ResourceLimits {
    /// Converts the limits of a task with these resources.
    ///
    /// # Errors
    /// A limit is invalid, or less than the task's resources. Source of the messages: Mesos.
    pub fn from_wire(
        limits: &BTreeMap<String, v1::value::Scalar>,
        requested: &Resources,
    ) -> Result<Self, Invalid> {
        let limits = Self::parse(limits)?;
        limits.check(requested).map(|()| limits)
    }

    /// Converts limits without comparing them to any resources.
    pub(crate) fn parse(limits: &BTreeMap<String, v1::value::Scalar>) -> Result<Self, Invalid> {
        if limits.keys().any(|name| !matches!(name.as_str(), "cpus" | "mem")) {
            return Err(Invalid("Only cpus and mem may be included in a task's resource limits".to_owned()));
        }
        let parse = |limit: &v1::value::Scalar| match limit.value {
            f64::INFINITY => Ok(Limit::Infinite),
            number => Scalar::from_f64(number).map(Limit::Amount).map_err(|error| error.to_string()),
        };
        Ok(Self {
            cpus: limits.get("cpus").map(parse).transpose()?,
            mem: limits.get("mem").map(parse).transpose()?,
        })
    }

    /// Checks that each limit is at least the requested amount. Source of the messages: Mesos.
    pub(crate) fn check(self, requested: &Resources) -> Result<(), Invalid> {
        for (limit, noun, amount) in
            [(self.cpus, "CPU", requested.cpus()), (self.mem, "memory", requested.mem())]
        {
            let Some(limit) = limit else { continue };
            if amount == Scalar::ZERO {
                return Err(Invalid(format!(
                    "When a {noun} limit is specified, a {noun} request must also be specified"
                )));
            }
            if limit < Limit::Amount(amount) {
                let noun = noun.to_lowercase();
                return Err(Invalid(format!(
                    "The {noun} limit must be greater than or equal to the {noun} request"
                )));
            }
        }
        Ok(())
    }

    /// Converts to Mesos's map.
    pub fn to_wire(self) -> BTreeMap<String, v1::value::Scalar> {
        let entry = |name: &str, limit: Option<Limit>| {
            let value = match limit? {
                Limit::Amount(amount) => amount.as_f64(),
                Limit::Infinite => f64::INFINITY,
            };
            Some((name.to_owned(), v1::value::Scalar { value }))
        };
        entry("cpus", self.cpus).into_iter().chain(entry("mem", self.mem)).collect()
    }

    /// Reports whether no limit is set.
    pub fn is_empty(self) -> bool {
        self == Self::default()
    }

    /// Raises the limits by these resources.
    #[must_use]
    pub fn raised_by(self, resources: &Resources) -> Self {
        Self {
            cpus: self.cpus.map(|limit| limit.raised_by(resources.cpus())),
            mem: self.mem.map(|limit| limit.raised_by(resources.mem())),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limits(requested: &str, limits: &[(&str, f64)]) -> Result<ResourceLimits, Invalid> {
        let limits =
            limits.iter().map(|(name, value)| ((*name).to_owned(), v1::value::Scalar { value: *value }));
        ResourceLimits::from_wire(&limits.collect(), &requested.parse().unwrap())
    }

    #[test]
    fn limits_may_be_equal_greater_or_infinite() {
        let amount = |units| Some(Limit::Amount(Scalar::from_units(units)));
        for (wire, expected) in [
            (vec![], ResourceLimits::default()),
            (vec![("cpus", 1.0), ("mem", 64.0)], ResourceLimits { cpus: amount(1), mem: amount(64) }),
            (
                vec![("cpus", f64::INFINITY), ("mem", 65.0)],
                ResourceLimits { cpus: Some(Limit::Infinite), mem: amount(65) },
            ),
        ] {
            assert_eq!(limits("cpus:1;mem:64", &wire), Ok(expected));
        }
        let container = limits("cpus:1;mem:64", &[("cpus", f64::INFINITY), ("mem", 65.0)]).unwrap();
        let raised = container.raised_by(&"cpus:0.1;mem:32".parse().unwrap());
        assert_eq!(raised, ResourceLimits { cpus: Some(Limit::Infinite), mem: amount(97) });
    }

    #[test]
    fn invalid_limits_are_rejected_with_mesos_messages() {
        for (requested, name, value, error) in [
            ("cpus:1", "gpus", 1.0, "Only cpus and mem may be included in a task's resource limits"),
            ("mem:1", "cpus", 1.0, "When a CPU limit is specified, a CPU request must also be specified"),
            (
                "cpus:1",
                "mem",
                1.0,
                "When a memory limit is specified, a memory request must also be specified",
            ),
            ("cpus:1", "cpus", 0.999, "The cpu limit must be greater than or equal to the cpu request"),
            ("mem:64", "mem", 63.0, "The memory limit must be greater than or equal to the memory request"),
            ("cpus:1", "cpus", f64::NAN, "'NaN' is not a valid scalar"),
            ("cpus:1", "cpus", f64::NEG_INFINITY, "'-inf' is not a valid scalar"),
        ] {
            let rejected = limits(requested, &[(name, value)]).unwrap_err();
            assert!(rejected.0.starts_with(error), "{rejected}");
        }
    }
}
