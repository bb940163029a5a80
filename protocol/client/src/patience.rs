//! Time for servers that are slow, because they are overloaded or far away.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use ureq::unversioned::transport::{ConnectionDetails, Connector, NextTimeout, Transport};
use ureq::{Error, Timeout};

use crate::http::REQUEST_TIMEOUT;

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
        self.first.saturating_mul(1 << self.doublings.load(Ordering::Relaxed))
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

/// Gives a TLS connector the time of the whole request. The short time to connect only serves to detect a host that is
/// down, and a handshake is the most expensive step for a busy server.
#[derive(Debug)]
pub(crate) struct PatientHandshake<C>(pub(crate) C);

impl<In: Transport, C: Connector<In>> Connector<In> for PatientHandshake<C> {
    type Out = C::Out;

    fn connect(&self, details: &ConnectionDetails<'_>, tcp: Option<In>) -> Result<Option<Self::Out>, Error> {
        let limit = details.config.timeouts().global.unwrap_or(REQUEST_TIMEOUT);
        let patient = ConnectionDetails {
            timeout: NextTimeout { after: limit.into(), reason: Timeout::Global, ..details.timeout },
            addrs: details.addrs.clone(),
            current_time: details.current_time.clone(),
            run_connector: details.run_connector.clone(),
            register_shutdown: details.register_shutdown.clone(),
            ..*details
        };
        self.0.connect(&patient, tcp)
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
