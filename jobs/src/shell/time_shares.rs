//! Limits the part of the scheduler's time that the requests of one member of a team take.
//!
//! The scheduler shares its thread with the master, and a short request can cause much work, such as a list of all jobs.
//! So the time of each request is measured, whatever the request is. Other clients take turns too, but never pause.

use std::sync::{Arc, Mutex};

use access::{SharedPolicy, Subject};
use libactor::sync::lock;
use libactor::turns::{Turn, Turns};
use libactor::{Clock, Time};
use protocol::rate_budget::RateBudgets;

use crate::limits::{CLIENT_TIME_BURST, CLIENT_TIME_DIVISOR, MAILBOX_REQUESTS};

/// The places in the mailbox of the machine, and the time that each member has used. Clones share both.
#[derive(Clone, Debug)]
pub(super) struct TimeShares {
    clock: Clock,
    policy: SharedPolicy,
    turns: Turns<Option<String>>,
    budgets: Arc<Mutex<RateBudgets<String>>>,
}

impl TimeShares {
    pub(super) fn new(clock: Clock, policy: SharedPolicy) -> Self {
        Self { clock, policy, turns: Turns::new(MAILBOX_REQUESTS, MAILBOX_REQUESTS), budgets: Arc::default() }
    }

    /// Returns the principal of a client whose time is limited.
    fn member<'a>(&self, subject: &'a Subject) -> Option<&'a String> {
        subject.principal.as_ref().filter(|_| !subject.is_admin() && self.policy.current().separates_teams())
    }

    /// Waits until a client has a place, and has not used more than its share. Cancel safe.
    pub(super) async fn acquire(&self, subject: &Subject) -> Turn<Option<String>> {
        loop {
            let place = self.turns.acquire(subject.principal.clone()).await;
            let Some(member) = self.member(subject) else { return place };
            let debt = lock(&self.budgets).debt(member, self.clock.now().since(Time::default()));
            let pause = debt.saturating_sub(CLIENT_TIME_BURST * CLIENT_TIME_DIVISOR);
            if pause.is_zero() {
                return place;
            }
            drop(place);
            self.clock.sleep(pause).await;
        }
    }

    /// Does some work for a client, and charges its time.
    pub(super) fn charge<T>(&self, subject: &Subject, work: impl FnOnce() -> T) -> T {
        let Some(member) = self.member(subject) else { return work() };
        let started = self.clock.now();
        let result = work();
        let ended = self.clock.now();
        // A suspended process must not lock out the client whose request it was handling.
        let spent = ended.since(started).min(CLIENT_TIME_BURST);
        lock(&self.budgets).charge(member, spent * CLIENT_TIME_DIVISOR, ended.since(Time::default()));
        result
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Waker};
    use std::time::Duration;

    use access::AccessPolicy;

    use super::*;

    const STEP: Duration = Duration::from_millis(500);

    /// Returns how many slow requests of a client are handled in 2,000 steps.
    fn count_served(shares: &TimeShares, subject: &Subject) -> usize {
        let mut served = 0;
        for _ in 0..2000 {
            if pin!(shares.acquire(subject)).poll(&mut Context::from_waker(Waker::noop())).is_ready() {
                shares.charge(subject, || shares.clock.advance(STEP));
                served += 1;
            } else {
                shares.clock.advance(STEP);
            }
        }
        served
    }

    fn shares(policy: AccessPolicy) -> TimeShares {
        TimeShares::new(Clock::manual(Time::default()), SharedPolicy::new(policy))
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
        assert_eq!(count_served(&with_teams, &Subject::new(access::login::JOB_ROLE, None)), 2000);
        let without_teams = shares(AccessPolicy::mesos(Default::default()));
        assert_eq!(count_served(&without_teams, &Subject::new("framework", Some("bob"))), 2000);
    }
}
