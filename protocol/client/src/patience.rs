//! Time for servers that are slow, because they are overloaded or far away.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use ureq::unversioned::transport::{ConnectionDetails, Connector, Transport};
use ureq::{Error, Timeout};

use crate::ConnectionError;

/// Number of times that a timeout doubles. A frozen master can delay the search for its successor by the longest one.
const MAX_DOUBLINGS: u32 = 2;

/// A timeout that doubles after it has expired. A fixed one would give a busy master the same work again and again, and
/// never see its answer.
#[derive(Debug)]
pub(crate) struct GrowingTimeout {
    first: Duration,
    doublings: AtomicU32,
}

impl GrowingTimeout {
    pub(crate) fn new(first: Duration) -> Self {
        Self { first, doublings: AtomicU32::new(0) }
    }

    pub(crate) fn current(&self) -> Duration {
        self.scale(self.first)
    }

    /// Lets the time for one step grow together with this timeout.
    pub(crate) fn scale(&self, first: Duration) -> Duration {
        first.saturating_mul(1 << self.doublings.load(Ordering::Relaxed))
    }

    /// Records that a server has not answered in time.
    pub(crate) fn expired(&self) {
        let next = self.doublings.load(Ordering::Relaxed) + 1;
        self.doublings.store(next.min(MAX_DOUBLINGS), Ordering::Relaxed);
    }

    /// Records the time that an answer has taken.
    pub(crate) fn answered_after(&self, time: Duration) {
        if time < self.first {
            self.doublings.store(0, Ordering::Relaxed);
        }
    }
}

/// Reports a late handshake as a slow server, because its host has accepted the connection. For `ureq`, it is the same as
/// a host that is down.
#[derive(Debug)]
pub(crate) struct LateHandshake<C>(pub(crate) C);

impl<In: Transport, C: Connector<In>> Connector<In> for LateHandshake<C> {
    type Out = C::Out;

    fn connect(&self, details: &ConnectionDetails<'_>, tcp: Option<In>) -> Result<Option<Self::Out>, Error> {
        self.0.connect(details, tcp).map_err(|error| match (error, details.config.timeouts().connect) {
            (Error::Timeout(Timeout::Connect), Some(limit)) => {
                Error::Other(Box::new(ConnectionError::Timeout(limit)))
            }
            (other, _) => other,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeout_doubles_twice_and_returns_after_a_quick_answer() {
        let timeout = GrowingTimeout::new(Duration::from_secs(2));
        for expected in [4, 8, 8] {
            timeout.expired();
            assert_eq!(timeout.current().as_secs(), expected);
        }
        timeout.answered_after(Duration::from_secs(3));
        assert_eq!(timeout.current().as_secs(), 8);
        timeout.answered_after(Duration::from_secs(1));
        assert_eq!(timeout.current().as_secs(), 2);
    }
}
