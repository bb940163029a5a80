//! The agent's connections to its environment: resources of the host, executors, HTTP clients.
//!
//! | module | contents |
//! |---|---|
//! | [`probe`] | detects the host's resources |
//! | [`metrics`] | publishes metrics |
//! | [`snapshot`], `view` | copies of the machine's state for other threads, and how to request them |
//! | `routes`, `api` | the HTTP endpoints, and what their handlers share |
//! | `executor_identity`, `socket_owners` | check who may act for an executor |
//! | `executor_api`, `streams` | the executor API over HTTP: calls, and event streams |
//! | [`libprocess`] | masters and executors that speak the protocol of Apache Mesos |
//! | `pipes` | executors connected by an inherited socket |
//! | `operator` | the operator API |
//! | `containers` | its calls on nested and standalone containers |
//! | `v0` | the older, read-only endpoints |
//! | `statistics`, `job_metrics` | resource usage of containers, and its sums by job |
//! | `idleness`, `idle_clocks` | the times for which jobs have been idle, and the load of services |
//! | `sandboxes`, `sandbox_files` | serves sandboxes as files; lists and sends many of them at once |
//! | `inspector` | reads files and usage for the clients of a master |
//! | `volumes`, `volume_files` | creates and erases persistent volumes; exports and imports their files |
//! | `policy`, `access`, `file_rights` | the policy of the cluster, and the permissions of clients |
//! | `tickets` | logins for one purpose at this agent |

pub(crate) mod access;
pub(crate) mod api;
pub(crate) mod consumption;
pub(crate) mod containers;
mod error_response;
mod executor_api;
pub(crate) mod executor_identity;
mod file_rights;
pub mod health;
mod idle_clocks;
pub(crate) mod idleness;
mod images;
pub(crate) mod inspector;
mod job_metrics;
pub mod libprocess;
pub(crate) mod limits;
pub mod metrics;
mod operator;
mod output;
mod pending_steps;
pub(crate) mod pipes;
pub(crate) mod policy;
pub mod probe;
pub(crate) mod routes;
mod sandbox_files;
pub(crate) mod sandboxes;
pub mod snapshot;
pub(crate) mod socket_owners;
pub(crate) mod statistics;
pub(crate) mod streams;
mod tickets;
mod v0;
pub(crate) mod view;
mod volume_files;
pub(crate) mod volumes;

use libactor::http::Readers;

use limits::MAX_BODY_READERS;

/// Decodes large request bodies of this process on separate threads.
static LARGE_BODIES: Readers = Readers::new(MAX_BODY_READERS);
