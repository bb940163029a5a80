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
    /// The published ports that some hosts cannot serve.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub blocked_ports: Vec<BlockedPort>,
}

/// A published port that does not lead to its service on some hosts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BlockedPort {
    /// The number that the service publishes.
    pub port: u16,
    /// The hosts, the cause and the remedy, as a sentence for people.
    pub message: String,
    /// A host on which the port works. Null if there is none.
    pub serving_host: Option<String>,
}

/// The widest circle of clients that can connect to a port.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum PortExposure {
    /// The team's own jobs in the network `cluster`.
    Team,
    /// Also the jobs of the teams in `discovery.open_to`.
    NamedTeams,
    /// Every program on a host of the cluster, through 127.0.0.1.
    Loopback,
    /// Every client of the ingress, under the port's route.
    Route,
    /// Everybody who can reach a host of the cluster.
    Hosts,
}
