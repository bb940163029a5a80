//! Tests of whole clusters.

#![allow(clippy::unwrap_used, clippy::print_stdout, reason = "these are tests")]

mod actor_services;
mod agents;
mod borrowed_volumes;
mod checks;
mod clients;
mod cluster;
mod daemons;
mod fetching;
mod frameworks;
mod hostile;
mod http;
mod masters;
mod mesos_compatibility;
mod odd_requests;
mod openapi;
mod operations;
mod pool_reports;
mod pools;
mod sharing;
mod standby;
mod subscribers;
mod tidy;
