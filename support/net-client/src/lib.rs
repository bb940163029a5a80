//! Clients for HTTP and gRPC.
//!
//! | module | content |
//! |---|---|
//! | [`blocking`] | HTTP for code that has its own thread: commands, downloads, registries |
//! | [`http`] | asynchronous HTTP requests to an address: health checks, the search for masters of Mesos |
//! | [`grpc`] | unary gRPC calls: health checks, CSI plugins |

pub mod blocking;
pub mod grpc;
pub mod http;
mod unverified_tls;

use std::error::Error;

/// Returns the innermost source of an error. The outer errors of hyper and tonic only name a category.
fn root_cause<'a>(mut error: &'a (dyn Error + 'static)) -> &'a (dyn Error + 'static) {
    while let Some(source) = error.source() {
        error = source;
    }
    error
}
