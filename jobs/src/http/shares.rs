//! The list of fair shares.

use std::collections::{BTreeMap, BTreeSet};

use api::jobs::{ShareList, ShareReport};
use protocol::TeamName;

use super::Caller;
use crate::core::ShareBalance;

/// The sums of all teams, or of the members of one team.
#[derive(Clone, Copy, Default)]
struct SiblingTotals {
    weight: f64,
    used: f64,
}

impl Caller<'_> {
    pub(super) fn shares(&self) -> ShareList {
        let mut balances: Vec<ShareBalance<'_>> = self.jobs.queue_view().share_balances().collect();
        balances.sort_by_key(|balance| (balance.group, balance.person));
        let mut totals: BTreeMap<Option<&str>, SiblingTotals> = BTreeMap::new();
        let mut team_levels = BTreeMap::new();
        let mut order = Vec::new();
        for balance in &balances {
            let siblings = totals.entry(balance.person.map(|_| balance.group)).or_default();
            siblings.weight += balance.weight as f64;
            siblings.used += balance.used as f64;
            // A team precedes its members.
            let team_level = *team_levels.entry(balance.group).or_insert(balance.used / balance.weight);
            order.extend(balance.person.map(|_| (team_level, balance.used / balance.weight)));
        }
        order.sort_unstable();
        let principal = self.principal();
        let is_visible = |balance: &ShareBalance<'_>| {
            self.may_view_team(&balance.audience).is_ok()
                || (balance.person == principal.as_deref() && self.only_charges(&balance.audience))
        };
        let groups: BTreeSet<&str> =
            balances.iter().filter(|one| is_visible(one)).map(|one| one.group).collect();
        balances.retain(|one| is_visible(one) || (one.person.is_none() && groups.contains(one.group)));
        let report = |balance: &ShareBalance<'_>| {
            let siblings = totals[&balance.person.map(|_| balance.group)];
            let levels =
                (team_levels[balance.group], balance.person.map_or(0, |_| balance.used / balance.weight));
            ShareReport {
                team: if balance.group == "*" {
                    TeamName::default().to_string()
                } else {
                    balance.group.to_owned()
                },
                user: balance.person.map(str::to_owned),
                weight: balance.weight as f64 / 1000.0,
                share: balance.weight as f64 / siblings.weight,
                used_cpu_secs: balance.used / 1_000_000,
                used_share: balance.used as f64 / siblings.used.max(1.0),
                factor: 1.0
                    - order.partition_point(|other| *other < levels) as f64 / order.len().max(1) as f64,
            }
        };
        ShareList { shares: balances.iter().map(report).collect() }
    }
}
