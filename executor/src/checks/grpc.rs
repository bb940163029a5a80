//! Probes a task with the health service of gRPC. Source: gRPC's `health-checking.md`.

use std::net::SocketAddr;

use net_client::grpc::{GrpcError, ServingStatus, check_health};

/// The reason why a service does not count as healthy.
#[derive(Debug, thiserror::Error)]
pub(super) enum GrpcProbeError {
    #[error("no gRPC response from {address}: {source}")]
    NoResponse { address: SocketAddr, source: GrpcError },
    #[error("the status is NOT_SERVING")]
    NotServing,
    #[error("the server has no health service, or does not know the service '{0}'")]
    Rejected(String),
    #[error("the server does not know the status of the service '{0}'")]
    Unknown(String),
}

/// Checks that a service is serving.
pub(super) async fn check(address: SocketAddr, service: &str) -> Result<(), GrpcProbeError> {
    judge(check_health(address, service).await, address, service)
}

fn judge(
    reply: Result<ServingStatus, GrpcError>,
    address: SocketAddr,
    service: &str,
) -> Result<(), GrpcProbeError> {
    match reply {
        Ok(ServingStatus::Serving) => Ok(()),
        Ok(ServingStatus::NotServing) => Err(GrpcProbeError::NotServing),
        Ok(ServingStatus::Unknown) => Err(GrpcProbeError::Unknown(service.to_owned())),
        Err(GrpcError::Status { .. }) => Err(GrpcProbeError::Rejected(service.to_owned())),
        Err(source) => Err(GrpcProbeError::NoResponse { address, source }),
    }
}

#[cfg(test)]
mod tests {
    use net_client::grpc::Code;

    use super::*;

    #[test]
    fn grpc_probes_pass_only_if_the_service_is_serving() {
        let address = "127.0.0.1:80".parse().unwrap();
        assert!(judge(Ok(ServingStatus::Serving), address, "shop").is_ok());
        for (reply, expected) in [
            (Ok(ServingStatus::NotServing), "NOT_SERVING"),
            (Ok(ServingStatus::Unknown), "does not know the status of the service 'shop'"),
            (
                Err(GrpcError::Status { code: Code::Unimplemented, message: String::new() }),
                "no health service",
            ),
            (Err(GrpcError::NotHttp2), "does not speak HTTP/2"),
        ] {
            let message = judge(reply, address, "shop").unwrap_err().to_string();
            assert!(message.contains(expected), "{message}");
        }
    }
}
