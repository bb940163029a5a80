//! Fair share: the past use of each team and member, which decays with a half-life. Source: Slurm's Fair Tree.
//!
//! A record changes only when a task starts or ends. Between these moments, the use follows from a formula, so no timer
//! samples it, and a burst of short tasks is charged exactly.

use std::time::Duration;

use libactor::Time;
use protocol::planning::RolePolicy;
use protocol::{DEFAULT_WEIGHT, Role, Scalar, TeamName};

use super::handles::{QueueEditor, QueueView};
use crate::fleet::{Branch, Load, ShareAccount};
use crate::limits::{FORGOTTEN_AFTER_HALF_LIVES, SHARE_LOOKAHEAD};
use crate::store::{JobVersion, ShareKey, ShareRecord};

/// The number 1 in the fixed-point fractions of this module.
const ONE: u128 = 1 << 48;
/// The natural logarithm of 2, as such a fraction.
const LN_2: u128 = 195_103_586_505_167;
/// Maximum length of a person's name within a key of the store, in bytes.
const MAX_PERSON_BYTES: usize = 200;

/// The way in which use is counted, and in which agents with GPUs are divided.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShareSettings {
    /// Time after which past use counts half.
    pub half_life: Duration,
    /// Number of CPUs for which one GPU counts.
    pub gpu_cost: Scalar,
    /// Number of CPUs for which one gigabyte of memory counts.
    pub gigabyte_cost: Scalar,
    /// The part of an agent's CPUs and memory that tasks without GPUs leave if all GPUs are free, in percent.
    pub gpu_reserve_percent: u8,
}

impl Default for ShareSettings {
    fn default() -> Self {
        Self {
            half_life: Duration::from_secs(7 * 86_400),
            gpu_cost: Scalar::from_units(16),
            gigabyte_cost: Scalar::from_millis(250),
            gpu_reserve_percent: crate::limits::DIVIDED_PERCENT,
        }
    }
}

impl ShareSettings {
    /// Returns the cost of resources, in thousandths of a CPU.
    pub fn cost(&self, resources: &protocol::Resources) -> u64 {
        let load = Load::of(resources);
        let of_gpus = load.gpus.saturating_mul(self.gpu_cost.millis()) / 1000;
        let of_memory = (load.mem / 1024).saturating_mul(self.gigabyte_cost.millis()) / 1000;
        load.cpus.saturating_add(of_gpus).saturating_add(of_memory)
    }
}

/// Returns the fraction of a use that remains after a time. Both times are in milliseconds.
fn remaining_fraction(elapsed: u128, half_life: u128) -> u128 {
    let exponent = elapsed % half_life * LN_2 / half_life;
    // The series of e^x, for x below ln 2.
    let mut growth = 0;
    let mut term = ONE;
    let mut order = 0;
    while term > 0 {
        growth += term;
        order += 1;
        term = term * exponent / ONE / order;
    }
    (ONE * ONE / growth) >> (elapsed / half_life).min(64)
}

impl ShareRecord {
    fn used_at(&self, now: Time, half_life: Duration) -> u64 {
        let half_life = half_life.as_millis().max(1);
        let millis = |time: Time| time.as_nanos() / 1_000_000;
        let remaining = remaining_fraction(millis(now).saturating_sub(millis(self.at)).into(), half_life);
        let added = (half_life * (ONE - remaining)).saturating_mul(self.rate.into()) / LN_2;
        (u128::from(self.used) * remaining / ONE + added).try_into().unwrap_or(u64::MAX)
    }
}

impl ShareAccount {
    pub(super) fn of(version: &JobVersion, policy: &RolePolicy) -> Self {
        let team = version.spec.charged_team();
        let role = version.spec.role();
        let mut person = version.person().to_owned();
        let mut personal_role = None;
        let is_personal = version.principal.as_deref().is_some_and(|name| TeamName::personal(name) == team)
            || role.is_in(&team.personal_role());
        let branch = if team.is_default() {
            // Anybody can invent roles here, so only a role that an operator has weighted gets a share of its own.
            let weighted = role.with_ancestors().filter(|role| policy.weights.contains_key(role));
            Branch::Role(weighted.last().unwrap_or_default())
        } else if is_personal {
            person = team.to_string();
            personal_role = Some(team.personal_role());
            Branch::Role(team.personal_role().parent().unwrap_or_default())
        } else {
            Branch::Team(team)
        };
        let name = match &branch {
            Branch::Team(team) => format!("team:{team}"),
            Branch::Role(role) => format!("role:{role}"),
        };
        let escaped: String = person.escape_default().take(MAX_PERSON_BYTES).collect();
        let member = ShareKey(format!("{name}//{escaped}").into());
        Self { member, team: ShareKey(name.into()), person, branch, personal_role }
    }
}

/// The use of an account divided by its weights. The lowest level is served first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ShareLevels {
    pub(super) team: u128,
    pub(super) member: u128,
}

/// The past use of a team or of a member, for users.
pub struct ShareBalance<'a> {
    /// The name of the team, or of the role that stands for one.
    pub group: &'a str,
    /// The member; absent in the balance of a whole team.
    pub person: Option<&'a str>,
    /// The team whose members may see the balance.
    pub audience: TeamName,
    /// The weight in thousandths.
    pub weight: u64,
    /// The decayed use in thousandths of a CPU times milliseconds.
    pub used: u64,
}

impl<'v> QueueView<'v> {
    /// Returns the balances of all teams and members that have used the cluster.
    pub fn share_balances(self) -> impl Iterator<Item = ShareBalance<'v>> {
        self.tables.shares.iter().filter_map(move |(key, record)| {
            let (kind, rest) = key.0.split_once(':')?;
            let (group, person) =
                rest.split_once("//").map_or((rest, None), |(group, person)| (group, Some(person)));
            let (audience, role) = if kind == "team" {
                let team: TeamName = group.parse().ok()?;
                let role =
                    self.policy.directory.team(&team).roles.first().filter(|_| person.is_none()).cloned();
                (team, role)
            } else if let Some(team) =
                person.and_then(|person| TeamName::of_personal_role(&format!("{group}/{person}")))
            {
                (team.clone(), Some(team.personal_role()))
            } else {
                (TeamName::default(), person.is_none().then(|| Role::from(group)))
            };
            let weight = role.and_then(|role| self.queue.roles.weights.get(&role).copied());
            let used = record.used_at(self.now, self.queue.settings.half_life);
            Some(ShareBalance {
                group,
                person,
                audience,
                weight: weight.unwrap_or(DEFAULT_WEIGHT).max(1),
                used,
            })
        })
    }

    /// Returns the levels of an account, with a further use that a forecast expects for a key.
    ///
    /// Active tasks are charged a few minutes in advance. Otherwise the owner with the lowest level would get all
    /// resources that are free at one moment.
    pub(super) fn share_levels(
        &self,
        account: &ShareAccount,
        expected: impl Fn(&ShareKey) -> u128,
    ) -> ShareLevels {
        let level = |key: &ShareKey, role: Option<&Role>| {
            let used = self.tables.shares.get(key).map_or(0, |record| {
                let advance = u128::from(record.rate) * SHARE_LOOKAHEAD.as_millis();
                u128::from(record.used_at(self.now, self.queue.settings.half_life)) + advance
            });
            let weight = role.and_then(|role| self.queue.roles.weights.get(role)).unwrap_or(&DEFAULT_WEIGHT);
            used.saturating_add(expected(key)).saturating_mul(DEFAULT_WEIGHT.into())
                / u128::from(*weight).max(1)
        };
        let role = match &account.branch {
            Branch::Team(team) => self.policy.directory.team(team).roles.first(),
            Branch::Role(role) => Some(role),
        };
        ShareLevels {
            team: level(&account.team, role),
            member: level(&account.member, account.personal_role.as_ref()),
        }
    }
}

impl QueueEditor<'_> {
    /// Changes the cost of the active tasks of an account.
    pub(super) fn change_rate(&mut self, account: &ShareAccount, change: impl Fn(u64) -> u64) {
        self.queue.equivalence_classes.rankings.note_charge(account);
        self.settle_share(&account.team, &change);
        self.settle_share(&account.member, &change);
    }

    fn settle_share(&mut self, key: &ShareKey, change: impl Fn(u64) -> u64) {
        if !self.tables.shares.contains_key(key) {
            self.tables.shares.insert(key.clone(), ShareRecord::default());
        }
        let record = self.tables.shares.edit(key);
        let used = record.used_at(self.inputs.now, self.queue.settings.half_life);
        *record = ShareRecord { used, at: self.inputs.now, rate: change(record.rate) };
    }

    /// Charges all accounts up to now, and forgets their active tasks.
    pub(super) fn clear_rates(&mut self) {
        for key in self.tables.shares.keys_where(|record| record.rate > 0 || record.at > self.inputs.now) {
            self.settle_share(&key, |_| 0);
        }
    }

    pub(crate) fn forget_old_shares(&mut self) {
        let horizon =
            self.inputs.now - self.queue.settings.half_life.saturating_mul(FORGOTTEN_AFTER_HALF_LIVES);
        self.tables.shares.retain(|record| record.rate > 0 || record.at > horizon);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);

    #[test]
    fn use_halves_in_each_half_life() {
        let record = ShareRecord { used: 1_000_000, ..ShareRecord::default() };
        let used = [0, 1, 2, 4, 1000].map(|halves| record.used_at(record.at + HOUR / 2 * halves, HOUR));
        assert_eq!(used, [1_000_000, 707_106, 500_000, 250_000, 0]);
    }

    #[test]
    fn many_short_tasks_cost_as_much_as_one_long_task() {
        let long = ShareRecord { rate: 1000, ..ShareRecord::default() };
        let mut short = long;
        for _ in 0..3600 {
            let at = short.at + Duration::from_secs(1);
            short = ShareRecord { used: short.used_at(at, HOUR), at, ..short };
        }
        let expected = long.used_at(short.at, HOUR);
        assert_eq!(expected / 1_000_000, 2596, "half an hour divided by ln 2, in seconds");
        assert!(short.used.abs_diff(expected) < expected / 100_000);
    }
}
