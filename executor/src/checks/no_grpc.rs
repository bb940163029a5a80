//! Replaces the probes of gRPC in builds without the feature `grpc`.

use std::net::SocketAddr;

/// The reason why every probe fails.
#[derive(Debug, thiserror::Error)]
#[error("a gRPC check needs the feature 'grpc' of meseta-executor")]
pub(super) struct GrpcProbeError;

pub(super) async fn check(_: SocketAddr, _: &str) -> Result<(), GrpcProbeError> {
    Err(GrpcProbeError)
}
