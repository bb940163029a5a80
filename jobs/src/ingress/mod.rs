//! The ingress: HAProxy for the routes and service ports of all teams. `docs/internals/ingress.md` has the design.
//!
//! | module | runs in | content |
//! |---|---|---|
//! | [`balancer`] | each copy | the exchange with the leader |
//! | `routing`, `sites`, `haproxy` | each copy | the served ports and HAProxy's configuration, as plain functions |
//! | `proxy`, `reloads`, `sockets`, `key_files` | each copy | reloads, and the descriptors that HAProxy inherits |
//! | [`process`] | each copy | one HAProxy with its runtime API |
//! | `traffic`, `waiting_room`, `slots` | each copy | the load for the autoscaler, and the requests for sleeping services |
//! | `request_log` | each copy | the lines for the access logs |
//! | [`certificates`] | the leader | ACME, the authority for routes, and certificates from secrets |

pub mod balancer;
pub mod certificates;
mod haproxy;
mod key_files;
pub(crate) mod limits;
pub mod process;
mod proxy;
mod reloads;
mod request_log;
mod routing;
pub mod settings;
mod sites;
mod slots;
mod sockets;
#[cfg(test)]
mod tests;
mod traffic;
mod waiting_room;

use crate::core::ingress::{NO_ACME, port_certificate_name};
