//! Whole clusters of real masters and agents in one process, for tests of actors, jobs and frameworks: see [`Cluster`].

pub mod cluster;

pub use cluster::{Cluster, ClusterConfig, ClusterHost};
pub use {api, client};
