//! The place of a service in the network `cluster`.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The names and addresses under which containers reach a service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ServiceReach {
    /// The short names within the service's application, followed by its full name.
    pub names: Vec<String>,
    /// The address that leads to the ready instances. Null for a service in another network.
    pub virtual_address: Option<String>,
    /// The names or addresses of `VIP_n` labels, each with its port.
    pub vips: BTreeSet<String>,
}
