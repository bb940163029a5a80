//! The questions of an empty master to the others. It founds a cluster if none of them has one, so a master that is only
//! slow must not count as absent.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::fmt::Display;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use libactor::Clock;
use libactor::limits::CONNECT_TIMEOUT;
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

/// A series of questions. Its clones share what they have learned.
#[derive(Clone)]
pub struct Inquiry {
    clock: Clock,
    /// Time for a host to accept a connection, which its kernel does also for a busy master.
    connect_timeout: Duration,
    /// The masters that have been silent. Their queue of connections fills up, and then they look like a host that is down.
    silent: Rc<RefCell<BTreeSet<SocketAddr>>>,
}

impl Inquiry {
    pub fn new(clock: Clock, connect_timeout: Duration) -> Self {
        Self { clock, connect_timeout, silent: Rc::default() }
    }

    /// Sends a request if the master at an address accepts a connection. The request needs a time limit of its own.
    ///
    /// # Errors
    /// The master cannot be reached, or the request has failed.
    pub async fn ask<T, E: Display>(
        &self,
        address: SocketAddr,
        request: impl Future<Output = Result<T, E>>,
    ) -> Result<T, NoAnswer> {
        let was_silent = self.silent.borrow().contains(&address);
        let connect_timeout = if was_silent { CONNECT_TIMEOUT } else { self.connect_timeout };
        match timeout(connect_timeout, TcpStream::connect(address)).await {
            Ok(Ok(connection)) => drop(connection),
            Ok(Err(error)) => return Err(NoAnswer::Absent(format!("{address}: {error}"))),
            Err(_) if was_silent => {
                return Err(self.record_silence(address, "no connection in time".to_owned()));
            }
            Err(_) => return Err(NoAnswer::Absent(format!("{address}: no connection in time"))),
        }
        let start = self.clock.now();
        request.await.map_err(|error| {
            if self.clock.now().since(start) < MAX_REFUSAL_TIME {
                NoAnswer::Absent(error.to_string())
            } else {
                self.record_silence(address, error.to_string())
            }
        })
    }

    fn record_silence(&self, address: SocketAddr, problem: String) -> NoAnswer {
        self.silent.borrow_mut().insert(address);
        tracing::warn!(%address, problem, "waiting for a master that runs but does not respond; resume or stop it");
        NoAnswer::Silent(problem)
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpSocket;

    use super::*;

    #[libactor::test]
    async fn master_with_a_full_queue_of_connections_stays_silent() {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let listener = socket.listen(1).unwrap();
        let address = listener.local_addr().unwrap();
        let clock = Clock::manual(Default::default());
        let inquiry = Inquiry::new(clock.clone(), CONNECT_TIMEOUT);
        // The queue takes two connections.
        for _ in 0..3 {
            let request = async {
                clock.advance(MAX_REFUSAL_TIME);
                Err::<(), _>("no response in time")
            };
            assert!(matches!(inquiry.ask(address, request).await, Err(NoAnswer::Silent(_))));
        }
    }
}
