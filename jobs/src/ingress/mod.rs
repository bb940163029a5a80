//! The ingress: HAProxy for the routes and service ports of all teams.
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
//!
//! # The ingress is the load balancer
//! `meseta cluster lb` configures HAProxy from the routes of ports, and marathon-lb's labels are another notation for
//! routes. `meseta cluster ingress start` runs it as a job on every agent. Certificates are stored in the cluster, so
//! all copies share them. Each copy reports to the leader which routes work and how many requests they get. `status`
//! and the autoscaler use these reports.
//!
//! `PortBalancing::read` turns a port's route or labels into one type, and validates every text that reaches HAProxy.
//! The scheduler calls it at the submission, and each copy calls it again.
//!
//! # Copies poll and report
//! Each copy reads the endpoints of all services, and sends an `IngressReport`. The response has the ports and, if
//! they have changed, the certificates. A task of the ingress has a job token, which lasts as long as the task and
//! opens only these two endpoints. The leader holds the reports in memory. It derives the states of addresses from
//! them, and delays the kill of an instance while a report lists that instance as in use.
//!
//! # Copies connect to containers
//! In the network `cluster`, the endpoint of an instance is the address of its container, unless the port has a port
//! on its host for another reason. The hosts let HAProxy's user reach all containers. The agent, and never the
//! executor, therefore reports that address. The containers of an agent without root are in a namespace that HAProxy
//! cannot reach, so the scheduler maps their routed ports to the host. It does the same with `--permissions=mesos`,
//! and for the labels of marathon-lb, because those load balancers may run on any host.
//!
//! # The CPUs of a copy
//! The job of the ingress books 0.1 CPU, so that it fits on every host. The agent nevertheless gives it the weight of
//! one CPU for each of its up to eight threads, and lets it run on the cores that batch tasks have for themselves. On
//! a full host, a busy thread therefore gets about half of a core.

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
