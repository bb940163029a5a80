//! Decides when the leader may order a certificate. All teams share the rate limits of one ACME account.

use std::collections::BTreeMap;

use libactor::Time;
use protocol::TeamName;

use crate::ingress::limits::{MAX_ORDER_DELAY, MAX_ORDERS, MAX_TEAM_ORDERS, ORDER_DELAY, ORDER_WINDOW};

#[derive(Debug, Default)]
struct OrderPause {
    failures: u32,
    until: Time,
}

/// The recent orders. They outlast the routes, so that submitting a route again gains nothing.
#[derive(Debug, Default)]
pub(super) struct OrderPacing {
    /// The teams of the running orders, by host name.
    running: BTreeMap<String, TeamName>,
    pauses: BTreeMap<String, OrderPause>,
    started: BTreeMap<TeamName, Vec<Time>>,
}

impl OrderPacing {
    /// Records the start of an order, unless it must wait.
    pub(super) fn try_start(&mut self, host: &str, team: &TeamName, now: Time) -> bool {
        let must_wait = self.running.len() >= MAX_ORDERS
            || self.running.iter().any(|(other_host, other_team)| other_host == host || other_team == team)
            || self.pauses.get(host).is_some_and(|pause| now < pause.until)
            || self.is_exhausted(team);
        if !must_wait {
            self.running.insert(host.to_owned(), team.clone());
            self.started.entry(team.clone()).or_default().push(now);
        }
        !must_wait
    }

    /// Reports whether a team has used all its orders for now.
    pub(super) fn is_exhausted(&self, team: &TeamName) -> bool {
        !team.is_default() && self.started.get(team).is_some_and(|times| times.len() >= MAX_TEAM_ORDERS)
    }

    /// Records the end of an order, and returns the earliest time of the next one.
    pub(super) fn finish(&mut self, host: &str, has_failed: bool, now: Time) -> Time {
        self.running.remove(host);
        let pause = self.pauses.entry(host.to_owned()).or_default();
        pause.failures = if has_failed { pause.failures.saturating_add(1) } else { 0 };
        pause.until =
            now + ORDER_DELAY.saturating_mul(4_u32.saturating_pow(pause.failures)).min(MAX_ORDER_DELAY);
        pause.until
    }

    pub(super) fn expire(&mut self, now: Time) {
        self.pauses.retain(|_, pause| now < pause.until + ORDER_WINDOW);
        self.started.retain(|_, times| {
            times.retain(|time| now < *time + ORDER_WINDOW);
            !times.is_empty()
        });
    }
}
