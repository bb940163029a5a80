//! Clients for HTTP and gRPC.

#![warn(missing_docs)]

pub mod blocking;
