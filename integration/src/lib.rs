//! Whole clusters of real masters and agents in one process, for tests of frameworks: see [`Cluster`].

pub mod cluster;

pub use cluster::{Cluster, ClusterConfig};
