//! Teams: the owners of everything on a cluster. Not in Mesos.
//!
//! `support/access/src/lib.rs` has the design.

mod class;
mod name;
mod owner;
mod qos;

pub use class::JobClass;
pub use name::TeamName;
pub use owner::{Owner, SUBMITTER_LABEL, TEAM_LABEL};
pub use qos::QosName;
