//! The network `cluster` on several hosts.

mod kernel;
mod site;
