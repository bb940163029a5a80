//! The messages of Mesos's v1 APIs. This module exports all of [`mesos_wire`], which has the messages and their two
//! formats, and adds the parts that need the types of this crate.
//!
//! | module | purpose |
//! |---|---|
//! | [`convert`] | conversions between these messages and the types of this crate |
//! | [`common`] | parts of responses that masters and agents have in common |
//! | [`v0`] | values in the format of the older endpoints |

pub mod common;
pub mod convert;
pub mod process_io;
mod secrets;
pub mod v0;

pub use mesos_wire::*;
pub use secrets::HasSecrets;
