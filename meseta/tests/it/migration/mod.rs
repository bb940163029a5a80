//! The move from Apache Mesos: its protocol, its Java bindings, its configuration, and what replaces its modules.

mod apache;
mod configuration;
mod dcos;
mod frameworks;
mod java;
mod plugins;
mod wire;
mod zookeeper;
