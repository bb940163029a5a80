//! Clients for HTTP and gRPC.
//!
//! | module | content |
//! |---|---|
//! | [`blocking`] | HTTP for code that has its own thread: commands, and daemons on Unix sockets |
//! | `services` | the same for outside services, such as registries |
//! | [`proxies`], [`trust`], [`tls_transport`] | the rules for their proxies and certificates |
//! | `http` | asynchronous HTTP requests to an address: health checks, the search for masters of Mesos |
//! | `grpc` | unary gRPC calls: health checks |
//! | `csi`, `csi_secrets` | calls to storage plugins, and their credentials |
//!
//! `services` needs the feature of that name. `http` needs the feature `async`, and the modules after it need `grpc`.

pub mod blocking;
#[cfg(feature = "grpc")]
pub mod csi;
#[cfg(feature = "grpc")]
pub mod csi_secrets;
#[cfg(feature = "grpc")]
pub mod grpc;
#[cfg(feature = "async")]
pub mod http;
pub mod proxies;
#[cfg(feature = "services")]
pub mod services;
pub mod tls_transport;
pub mod trust;

/// Returns the innermost source of an error. The outer errors of hyper and tonic only name a category.
#[cfg(feature = "async")]
fn root_cause<'a>(mut error: &'a (dyn std::error::Error + 'static)) -> &'a (dyn std::error::Error + 'static) {
    while let Some(source) = error.source() {
        error = source;
    }
    error
}
