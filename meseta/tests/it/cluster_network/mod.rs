//! The network `cluster` on several hosts.

mod addresses;
mod kernel;
mod names;
mod ports;
mod site;
