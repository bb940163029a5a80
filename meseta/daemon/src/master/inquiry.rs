//! The questions of an empty master to the others. It founds a cluster if none of them has one, so a master that is only
//! slow must not count as absent.

use std::fmt::Display;
use std::net::SocketAddr;
use std::time::Duration;

use libactor::Clock;
use tokio::net::TcpStream;
use tokio::time::timeout;

/// A master that has nothing yet closes the connection at once. A request that fails later than this has run out of time.
/// The value lies between libactor's longest pause before a new connection and its limit for a handshake.
const MAX_REFUSAL_TIME: Duration = Duration::from_secs(3);

/// Why another master has not answered.
#[derive(Debug, thiserror::Error)]
pub enum NoAnswer {
    /// It does not run, or is as empty as this one.
    #[error("{0}")]
    Absent(String),
    /// It runs, and may have a cluster.
    #[error("{0}")]
    Silent(String),
}

/// Sends a request if the master at an address accepts a connection in time. Its kernel does that however busy it is.
/// The request needs a time limit of its own.
///
/// # Errors
/// The master cannot be reached, or the request has failed.
pub async fn ask<T, E: Display>(
    clock: &Clock,
    address: SocketAddr,
    connect_timeout: Duration,
    request: impl Future<Output = Result<T, E>>,
) -> Result<T, NoAnswer> {
    match timeout(connect_timeout, TcpStream::connect(address)).await {
        Ok(Ok(connection)) => drop(connection),
        Ok(Err(error)) => return Err(NoAnswer::Absent(format!("{address}: {error}"))),
        Err(_) => return Err(NoAnswer::Absent(format!("{address}: no connection in time"))),
    }
    let start = clock.now();
    request.await.map_err(|error| {
        if clock.now().since(start) < MAX_REFUSAL_TIME {
            return NoAnswer::Absent(error.to_string());
        }
        tracing::warn!(%address, %error, "waiting for a master that runs but does not respond; resume or stop it");
        NoAnswer::Silent(error.to_string())
    })
}
