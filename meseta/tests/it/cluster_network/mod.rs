//! The network `cluster` on several hosts.

mod kernel;
mod names;
mod ports;
mod site;
