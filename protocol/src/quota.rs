//! Quotas of roles.

use std::collections::BTreeMap;

use crate::Scalar;

/// The weight of a role for which none is set, in thousandths. Source: Mesos.
pub const DEFAULT_WEIGHT: u64 = 1000;

/// Quota of a role.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Deserialize)]
pub struct Quota {
    /// Resources that the role can always get.
    pub guarantees: Amounts,
    /// Upper limit of what the role can have. Resources without a limit are absent.
    pub limits: Amounts,
}

/// Amounts of scalar resources by name, which may be zero.
pub type Amounts = BTreeMap<String, Scalar>;
