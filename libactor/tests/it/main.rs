//! Tests of the public interface: nodes with real sockets in one process.

#![allow(clippy::unwrap_used, reason = "a test that cannot continue has failed")]

/// Number of worker threads of the nodes.
const WORKERS: usize = 0;

mod actors;
mod bodies;
mod client;
mod cluster;
mod ending;
mod examples;
mod generated;
mod handles;
mod hostile;
mod http;
mod kit;
mod links;
mod local;
mod mutations;
mod pending;
mod remote;
mod requests;
mod resumption;
mod revocation;
mod security;
mod semantics;
mod shares;
mod shell;
mod streams;
mod supervise;
