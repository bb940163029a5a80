//! The network `cluster` on several hosts.

mod kernel;
mod names;
mod site;
