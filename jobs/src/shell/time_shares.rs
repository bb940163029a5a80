//! Limits the part of the scheduler's time that the requests of one client take.
//!
//! The scheduler shares its thread with the master, and a short request can cause much work, such as a list of all jobs.
//! So the time of each request is measured, whatever the request is. Administrators take turns too, but never pause.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use access::Subject;
use libactor::sync::lock;
use libactor::turns::{Turn, Turns};
use libactor::{Clock, Time};
use protocol::rate_budget::RateBudgets;

use crate::limits::{CLIENT_TIME_BURST, CLIENT_TIME_DIVISOR, MAILBOX_REQUESTS};

type Principal = Option<String>;

/// The places in the mailbox of the machine, and the time that each client has used.
#[derive(Clone, Debug)]
pub(super) struct TimeShares {
    clock: Clock,
    turns: Turns<Principal>,
    budgets: Arc<Mutex<RateBudgets<Principal>>>,
}

/// The place of a request in the mailbox of the machine.
pub(super) struct RequestTurn {
    shares: TimeShares,
    principal: Principal,
    _place: Turn<Principal>,
}

impl TimeShares {
    pub(super) fn new(clock: Clock) -> Self {
        Self { clock, turns: Turns::new(MAILBOX_REQUESTS, MAILBOX_REQUESTS), budgets: Arc::default() }
    }

    /// Waits until a client has a place, and has not used more than its share. Cancel safe.
    pub(super) async fn acquire(&self, subject: &Subject) -> RequestTurn {
        let principal = subject.principal.clone();
        loop {
            let place = self.turns.acquire(principal.clone()).await;
            // The requests that were ahead of this one have been charged by now.
            let debt = lock(&self.budgets).debt(&principal, self.clock.now().since(Time::default()));
            let pause = debt.saturating_sub(CLIENT_TIME_BURST * CLIENT_TIME_DIVISOR);
            if pause.is_zero() || subject.is_admin() {
                return RequestTurn { shares: self.clone(), principal, _place: place };
            }
            drop(place);
            self.clock.sleep(pause).await;
        }
    }
}

impl RequestTurn {
    /// Handles the request, charges its time to its client, and releases the place.
    pub(super) fn run(self, handle: impl FnOnce()) {
        let started = self.shares.clock.now();
        handle();
        let ended = self.shares.clock.now();
        // A suspended process must not lock out the client whose request it was handling.
        let spent: Duration = ended.since(started).min(CLIENT_TIME_BURST);
        let cost = spent * CLIENT_TIME_DIVISOR;
        lock(&self.shares.budgets).charge(&self.principal, cost, ended.since(Time::default()));
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Poll, Waker};

    use access::Level;

    use super::*;

    /// Handles a request that takes half a second. Returns `false` if its client must wait.
    fn is_served(shares: &TimeShares, subject: &Subject) -> bool {
        let Poll::Ready(turn) = pin!(shares.acquire(subject)).poll(&mut Context::from_waker(Waker::noop()))
        else {
            return false;
        };
        turn.run(|| shares.clock.advance(Duration::from_millis(500)));
        true
    }

    #[test]
    fn client_with_slow_requests_gets_its_share_of_the_time_and_delays_no_other_client() {
        let shares = TimeShares::new(Clock::manual(Time::default()));
        let member = |name: &str| Subject { level: Level::Framework, principal: Some(name.to_owned()) };
        let mut served = 0;
        for _ in 0..2000 {
            if is_served(&shares, &member("bob")) {
                served += 1;
            } else {
                shares.clock.advance(Duration::from_millis(500));
            }
        }
        assert!((500..=510).contains(&served), "{served}");
        while is_served(&shares, &member("bob")) {}
        assert!(is_served(&shares, &member("alice")));
        assert!((0..100).all(|_| is_served(&shares, &Subject::ADMIN)));
    }
}
