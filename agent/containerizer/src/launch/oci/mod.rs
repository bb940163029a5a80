//! Runs images in gVisor, through the command line and the bundle of an OCI runtime: `--oci_runtime`.
//!
//! The launcher sets up the image as usual, and then moves its mounts into a `bundle`. The executor and the runtime stay
//! outside of the image. They are root only in the container's user namespace, and remain in its cgroups, network and PID
//! namespace. So limits, recovery and teardown are those of any other container. Each command passes through the `proxy`.
//!
//! runc and crun are not supported, because they would add no isolation.

pub(super) mod bundle;
mod config;
mod proxy;

pub(crate) use config::ROOT;
pub use proxy::proxy_main;
