//! The commands for the users of a cluster.
