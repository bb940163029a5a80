//! Filters for declined resources.
//!
//! A filter belongs to a framework in a role on an agent. It blocks offers that are a subset of the declined resources.
//! Filters for the same resources on an agent form a group with one bit per client, because most of them are equal and
//! must be cheap to check.

use std::collections::BTreeMap;

use libactor::Time;
use protocol::Resources;

use super::bits::Bits;

/// Maximum number of different declined resources per role and agent. The oldest is dropped; the only cost is an offer
/// that is declined again.
const MAX_GROUPS: usize = 64;

/// Filters on an agent.
#[derive(Clone, Debug, Default)]
pub(super) struct Filters {
    /// Sorted by role.
    roles: Vec<RoleFilters>,
    /// The [`hint`] of each of these roles, so that most searches for others need no access to memory.
    hints: u64,
}

fn hint(role: u32) -> u64 {
    1 << (role % 64)
}

#[derive(Clone, Debug)]
struct RoleFilters {
    role: u32,
    groups: Vec<FilterGroup>,
}

#[derive(Clone, Debug)]
struct FilterGroup {
    rejected: Resources,
    clients: Bits,
    until: BTreeMap<u32, Time>,
}

impl FilterGroup {
    fn drop_client(&mut self, client: u32) -> bool {
        self.clients.remove(client);
        self.until.remove(&client).is_some()
    }
}

impl Filters {
    /// Adds a filter. Returns the clients that lost their last filter for this role, because a group was dropped.
    pub(super) fn add(&mut self, role: u32, client: u32, rejected: &Resources, until: Time) -> Vec<u32> {
        let at = match self.roles.binary_search_by_key(&role, |filters| filters.role) {
            Ok(at) => at,
            Err(at) => {
                self.hints |= hint(role);
                self.roles.insert(at, RoleFilters { role, groups: Vec::new() });
                at
            }
        };
        let groups = &mut self.roles[at].groups;
        let mut forgotten = Vec::new();
        if let Some(group) = groups.iter_mut().find(|group| group.rejected == *rejected) {
            let end = group.until.entry(client).or_insert(until);
            *end = until.max(*end);
            group.clients.insert(client);
        } else {
            if groups.len() == MAX_GROUPS {
                forgotten.extend(groups.remove(0).until.into_keys());
                forgotten.retain(|one| *one != client && !groups.iter().any(|g| g.clients.contains(*one)));
            }
            let mut clients = Bits::default();
            clients.insert(client);
            groups.push(FilterGroup { rejected: rejected.clone(), clients, until: [(client, until)].into() });
        }
        forgotten
    }

    /// Removes a client's filters that have expired by `ended_by`, or all of them if that is `None`. Returns whether
    /// none is left.
    pub(super) fn remove(&mut self, role: u32, client: u32, ended_by: Option<Time>) -> bool {
        let Ok(at) = self.roles.binary_search_by_key(&role, |filters| filters.role) else { return true };
        let groups = &mut self.roles[at].groups;
        let mut left = false;
        groups.retain_mut(|group| {
            match (group.until.get(&client), ended_by) {
                (None, _) => return true,
                (Some(until), Some(now)) if *until > now => left = true,
                _ => {
                    group.drop_client(client);
                }
            }
            !group.until.is_empty()
        });
        if groups.is_empty() {
            self.roles.remove(at);
            self.hints = self.roles.iter().fold(0, |hints, filters| hints | hint(filters.role));
        }
        !left
    }

    /// Returns whether a role has any filters.
    #[inline]
    pub(super) fn any(&self, role: u32) -> bool {
        self.hints & hint(role) != 0 && self.has_role(role)
    }

    #[inline(never)]
    fn has_role(&self, role: u32) -> bool {
        self.roles.binary_search_by_key(&role, |filters| filters.role).is_ok()
    }

    /// Returns the sets of clients for which an offer of these resources is blocked.
    pub(super) fn blocked(&self, role: u32, offered: &Resources) -> Vec<&Bits> {
        self.covering(role, offered).map(|group| &group.clients).collect()
    }

    /// Returns the time until which an offer to a client is blocked.
    pub(super) fn blocked_until(
        &self,
        now: Time,
        role: u32,
        client: u32,
        offered: &Resources,
    ) -> Option<Time> {
        let ends = self.covering(role, offered).filter_map(|group| group.until.get(&client).copied());
        ends.filter(|until| *until > now).max()
    }

    fn covering(&self, role: u32, offered: &Resources) -> impl Iterator<Item = &FilterGroup> {
        let at = self.roles.binary_search_by_key(&role, |filters| filters.role).ok();
        let groups = at.map_or(&[][..], |at| &self.roles[at].groups);
        groups.iter().filter(move |group| group.rejected.contains(offered))
    }

    /// Returns all filters as role, client and expiry.
    pub(super) fn iter(&self) -> impl Iterator<Item = (u32, u32, Time)> {
        self.roles.iter().flat_map(|filters| {
            let groups = filters.groups.iter();
            groups.flat_map(|group| group.until.iter().map(|(client, until)| (filters.role, *client, *until)))
        })
    }
}

/// Filters by the time of their expiry.
#[derive(Clone, Debug, Default)]
pub(super) struct Expiries {
    due: BTreeMap<Time, Vec<Expiry>>,
    len: usize,
}

/// A filter that expires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Expiry {
    pub(super) agent: u32,
    pub(super) role: u32,
    pub(super) client: u32,
}

impl Expiries {
    /// Adds an expiry. The filter may be removed earlier, so the caller of [`Expiries::pop`] must check that it still
    /// exists.
    pub(super) fn add(&mut self, until: Time, expiry: Expiry) {
        self.due.entry(until).or_default().push(expiry);
        self.len += 1;
    }

    /// Removes and returns the filters with the earliest expiry, if that has passed.
    pub(super) fn pop(&mut self, now: Time) -> Option<Vec<Expiry>> {
        if *self.due.first_key_value()?.0 > now {
            return None;
        }
        let (_, due) = self.due.pop_first()?;
        self.len -= due.len();
        Some(due)
    }

    /// Returns the number of entries, including those of removed filters.
    pub(super) fn len(&self) -> usize {
        self.len
    }

    /// Returns whether an expiry is recorded.
    pub(super) fn has(&self, until: Time, expiry: &Expiry) -> bool {
        self.due.get(&until).is_some_and(|due| due.contains(expiry))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn resources(text: &str) -> Resources {
        text.parse().unwrap()
    }

    fn blocks(filters: &Filters, client: u32, offered: &str) -> bool {
        filters.blocked(7, &resources(offered)).iter().any(|bits| bits.contains(client))
    }

    #[test]
    fn filter_blocks_subsets_of_declined_resources() {
        let mut filters = Filters::default();
        filters.add(7, 3, &resources("cpus:2;mem:64;ports:[1-9]"), Time::from_nanos(10));
        for (offered, blocked) in [
            ("cpus:2;mem:64;ports:[1-9]", true),
            ("cpus:1", true),
            ("ports:[2-3, 9-9]", true),
            ("cpus:2.001", false),
            ("cpus:1;gpus:1", false),
            ("ports:[9-10]", false),
            ("cpus(prod):1", false),
        ] {
            assert_eq!(blocks(&filters, 3, offered), blocked, "{offered}");
            assert!(!blocks(&filters, 4, offered));
        }
        assert!(filters.blocked(8, &resources("cpus:1")).is_empty());
    }

    #[test]
    fn equal_filters_share_a_group_and_expire_separately() {
        let mut filters = Filters::default();
        let rejected = resources("cpus:2");
        filters.add(7, 3, &rejected, Time::from_nanos(10));
        filters.add(7, 4, &rejected, Time::from_nanos(20));
        filters.add(7, 3, &rejected, Time::from_nanos(5));
        assert_eq!(filters.blocked(7, &rejected).len(), 1);
        let until = |client| filters.blocked_until(Time::from_nanos(9), 7, client, &rejected);
        assert_eq!((until(3), until(4)), (Some(Time::from_nanos(10)), Some(Time::from_nanos(20))));
        assert!(!filters.remove(7, 3, Some(Time::from_nanos(9))));
        assert!(filters.remove(7, 3, Some(Time::from_nanos(10))));
        assert!(!blocks(&filters, 3, "cpus:2") && blocks(&filters, 4, "cpus:2"));
        assert!(filters.remove(7, 4, None));
        assert!(!filters.any(7));
    }

    #[test]
    fn number_of_different_filters_is_bounded() {
        let mut filters = Filters::default();
        for port in 0..MAX_GROUPS as u64 {
            filters.add(7, 3, &resources(&format!("ports:[{port}-{port}]")), Time::from_nanos(10));
        }
        filters.add(7, 1, &resources("ports:[0-0]"), Time::from_nanos(10));
        assert!(blocks(&filters, 3, "ports:[0-0]"));
        assert_eq!(filters.add(7, 4, &resources("cpus:1"), Time::from_nanos(10)), vec![1]);
        assert!(!blocks(&filters, 3, "ports:[0-0]") && blocks(&filters, 3, "ports:[1-1]"));
    }
}
