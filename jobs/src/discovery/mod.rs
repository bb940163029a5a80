//! Service discovery. The servers are clients of the masters, and run in processes of their own.
//!
//! | module | content |
//! |---|---|
//! | [`name_server`] | the sockets of `meseta cluster dns`, and the refresh of its records |
//! | [`dns`], `state`, `lookup` | the records as plain functions |

pub mod dns;
mod lookup;
pub mod name_server;
pub mod prometheus;
mod state;
#[cfg(test)]
mod tests;

use client::{Client, ClientError};
use tokio::sync::oneshot;

pub use lookup::Lookup;
pub use state::ClusterState;

/// The reason why a server does not start with an ordinary login.
pub(crate) const PARTIAL_VIEW: &str = "this login sees only the services of its own teams; use the role operator or \
                                       admin, or grant it with 'meseta team add NAME --privileges=view_all'";

/// The cluster could not be asked.
#[derive(Debug, thiserror::Error)]
pub enum AskError {
    /// The masters or the scheduler are unreachable, or reject the request.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The thread for the request cannot be started.
    #[error("cannot start a thread for a request: {0}")]
    Thread(#[from] std::io::Error),
}

/// Makes a blocking call on a thread of its own. Tokio's pool would delay the exit of the process until the
/// call has returned, which can take as long as the search for a leader.
pub(crate) async fn ask<T: Send + 'static>(
    client: &Client,
    call: impl FnOnce(&Client) -> Result<T, ClientError> + Send + 'static,
) -> Result<T, AskError> {
    let client = client.clone();
    let (sender, result) = oneshot::channel();
    // An error of the sender means that the server has stopped.
    std::thread::Builder::new()
        .name("discovery".to_owned())
        .spawn(move || drop(sender.send(call(&client))))?;
    Ok(result.await.map_err(std::io::Error::other)??)
}
