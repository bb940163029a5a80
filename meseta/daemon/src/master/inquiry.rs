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

/// All questions during the start of one master. Its clones share what they have learned.
#[derive(Clone)]
pub struct Inquiry {
    clock: Clock,
    /// The masters that were silent at the last question, as `host:port`. Their queue of connections fills up, and then
    /// they look like a host that is down.
    silent: Rc<RefCell<BTreeSet<String>>>,
}

impl Inquiry {
    pub fn new(clock: Clock) -> Self {
        Self { clock, silent: Rc::default() }
    }

    /// Sends a request if a master accepts a connection in time, which its kernel does also for a busy one. `address` is
    /// absent if the lookup of its name has failed. The request needs a time limit of its own.
    ///
    /// # Errors
    /// The master cannot be reached, or the request has failed.
    pub async fn ask<T, E: Display>(
        &self,
        master: &str,
        address: Option<SocketAddr>,
        connect_timeout: Duration,
        request: impl AsyncFnOnce(SocketAddr) -> Result<T, E>,
    ) -> Result<T, NoAnswer> {
        let was_silent = self.silent.borrow_mut().remove(master);
        let connect_timeout = if was_silent { CONNECT_TIMEOUT } else { connect_timeout };
        let failed = |is_silent: bool, problem: String| {
            if is_silent { self.record_silence(master, problem) } else { NoAnswer::Absent(problem) }
        };
        let Some(address) = address else {
            if was_silent {
                // A lookup can fail at once, and the caller asks again.
                self.clock.sleep(connect_timeout).await;
            }
            return Err(failed(was_silent, format!("{master}: unknown host")));
        };
        match timeout(connect_timeout, TcpStream::connect(address)).await {
            Ok(Ok(connection)) => drop(connection),
            Ok(Err(error)) => return Err(NoAnswer::Absent(format!("{address}: {error}"))),
            Err(_) => return Err(failed(was_silent, format!("{address}: no connection in time"))),
        }
        let start = self.clock.now();
        let response = request(address).await;
        response.map_err(|error| failed(self.clock.now().since(start) >= MAX_REFUSAL_TIME, error.to_string()))
    }

    fn record_silence(&self, master: &str, problem: String) -> NoAnswer {
        self.silent.borrow_mut().insert(master.to_owned());
        tracing::warn!(
            master,
            problem,
            "waiting for a master that runs but does not respond; resume or stop it. If it is gone, restart this master"
        );
        NoAnswer::Silent(problem)
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpSocket;

    use super::*;

    #[libactor::test]
    async fn master_stays_silent_with_a_full_queue_or_a_failed_lookup_until_it_stops() {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let listener = socket.listen(1).unwrap();
        let address = listener.local_addr().unwrap();
        let clock = Clock::manual(Default::default());
        let inquiry = Inquiry::new(clock.clone());
        // The queue takes two connections.
        for _ in 0..3 {
            let request = async |_| {
                clock.advance(MAX_REFUSAL_TIME);
                Err::<(), _>("no response in time")
            };
            let answer = inquiry.ask("peer:5050", Some(address), CONNECT_TIMEOUT, request).await;
            assert!(matches!(answer, Err(NoAnswer::Silent(_))));
        }

        let request = async |_| Ok::<(), String>(());
        let lookup_fails = inquiry.ask("peer:5050", None, CONNECT_TIMEOUT, request);
        let (answer, ()) = tokio::join!(biased; lookup_fails, async { clock.advance(CONNECT_TIMEOUT) });
        assert!(matches!(answer, Err(NoAnswer::Silent(_))));

        // The refusal of a stopped master ends its silence.
        let stopped = TcpSocket::new_v4().unwrap();
        stopped.bind(([127, 0, 0, 1], 0).into()).unwrap();
        for address in [stopped.local_addr().ok(), None] {
            let answer = inquiry.ask("peer:5050", address, CONNECT_TIMEOUT, request).await;
            assert!(matches!(answer, Err(NoAnswer::Absent(_))));
        }
    }
}
