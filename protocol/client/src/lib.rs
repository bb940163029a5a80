//! The typed client of a Meseta cluster.
