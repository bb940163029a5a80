//! Real packets between hosts and containers that are network namespaces.

mod changes;
mod forwarding;
mod hosts;
mod separation;
mod traffic;
