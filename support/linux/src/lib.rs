//! The interfaces of Linux that several of Meseta's crates use.
//!
//! | module | content |
//! |---|---|
//! | [`procfs`] | the processes of this host, read from `/proc` |

pub mod procfs;
