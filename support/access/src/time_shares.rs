//! Limits the part of a machine's time that the requests of one member of a team take.
//!
//! A short request can cause much work, such as a list of all jobs, and the machine does nothing else meanwhile. So the
//! time of each request is measured, whatever the request is. Other clients take turns too, but never pause.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use libactor::shell::InputPlace;
use libactor::sync::lock;
use libactor::turns::{Turn, Turns};
use libactor::{Clock, Time};
use protocol::rate_budget::RateBudgets;

use crate::{SharedPolicy, Subject};

/// The requests of one member can take the machine's time divided by this number.
const CLIENT_TIME_DIVISOR: u32 = 4;
/// Time that the requests of a member can take before that limit applies.
const CLIENT_TIME_BURST: Duration = Duration::from_secs(2);

/// The places in the mailbox of the machine, and the time that each member has used. Clones share both.
#[derive(Clone, Debug)]
pub struct TimeShares {
    clock: Clock,
    policy: SharedPolicy,
    turns: Turns<Option<String>>,
    budgets: Arc<Mutex<RateBudgets<String>>>,
}

impl TimeShares {
    /// Creates the shares of a machine in whose mailbox `places` requests may wait.
    pub fn new(clock: Clock, policy: SharedPolicy, places: usize) -> Self {
        Self { clock, policy, turns: Turns::new(places, places), budgets: Arc::default() }
    }

    /// Returns the principal of a client whose time is limited.
    fn member<'a>(&self, subject: &'a Subject) -> Option<&'a String> {
        subject.principal.as_ref().filter(|_| !subject.is_admin() && self.policy.current().separates_teams())
    }

    /// Reports whether the time of a client is limited.
    pub fn is_limited(&self, subject: &Subject) -> bool {
        self.member(subject).is_some()
    }

    /// Returns the time until a client has no longer used more than its share.
    pub fn pause_of(&self, subject: &Subject) -> Duration {
        let Some(member) = self.member(subject) else { return Duration::ZERO };
        let debt = lock(&self.budgets).debt(member, self.clock.now().since(Time::default()));
        debt.saturating_sub(CLIENT_TIME_BURST * CLIENT_TIME_DIVISOR)
    }

    /// Waits until a client has a place, and has not used more than its share. Cancel safe.
    pub async fn acquire(&self, subject: &Subject) -> Turn<Option<String>> {
        loop {
            let place = self.turns.acquire(subject.principal.clone()).await;
            let pause = self.pause_of(subject);
            if pause.is_zero() {
                return place;
            }
            drop(place);
            self.clock.sleep(pause).await;
        }
    }

    /// Does the same for a client whose time is limited. Other clients need no place. Cancel safe.
    pub async fn acquire_if_limited(&self, subject: &Subject) -> InputPlace {
        if self.is_limited(subject) { Some(Box::new(self.acquire(subject).await)) } else { None }
    }

    /// Charges the time from `started` until now to a client.
    pub fn charge(&self, subject: &Subject, started: Time) {
        let Some(member) = self.member(subject) else { return };
        let now = self.clock.now();
        // A suspended process must not lock out the client whose request it was handling.
        let spent = now.since(started).min(CLIENT_TIME_BURST);
        lock(&self.budgets).charge(member, spent * CLIENT_TIME_DIVISOR, now.since(Time::default()));
    }

    /// Does some work for a client, and charges its time.
    pub fn measure<T>(&self, subject: &Subject, work: impl FnOnce() -> T) -> T {
        let started = self.clock.now();
        let result = work();
        self.charge(subject, started);
        result
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Waker};

    use super::*;
    use crate::AccessPolicy;

    const STEP: Duration = Duration::from_millis(500);

    /// Returns how many slow requests of a client are handled in 2,000 steps.
    fn count_served(shares: &TimeShares, subject: &Subject) -> usize {
        let mut served = 0;
        for _ in 0..2000 {
            if pin!(shares.acquire(subject)).poll(&mut Context::from_waker(Waker::noop())).is_ready() {
                shares.measure(subject, || shares.clock.advance(STEP));
                served += 1;
            } else {
                shares.clock.advance(STEP);
            }
        }
        served
    }

    fn shares(policy: AccessPolicy) -> TimeShares {
        TimeShares::new(Clock::manual(Time::default()), SharedPolicy::new(policy), 1)
    }

    #[test]
    fn member_with_slow_requests_gets_a_quarter_of_the_time() {
        let served = count_served(&shares(AccessPolicy::default()), &Subject::new("framework", Some("bob")));
        assert!((500..=510).contains(&served), "{served}");
    }

    #[test]
    fn administrators_their_jobs_and_clusters_without_teams_have_no_limit() {
        let with_teams = shares(AccessPolicy::default());
        assert_eq!(count_served(&with_teams, &Subject::new("admin", Some("alice"))), 2000);
        assert_eq!(count_served(&with_teams, &Subject::new(crate::login::JOB_ROLE, None)), 2000);
        let without_teams = shares(AccessPolicy::mesos(Default::default()));
        assert_eq!(count_served(&without_teams, &Subject::new("framework", Some("bob"))), 2000);
    }
}
