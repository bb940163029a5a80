//! The effects of new weights and quotas. A pass reads their amounts from the policy, so the standing of a job depends only on
//! which of its roles have any.

use std::collections::{BTreeMap, BTreeSet};

use api::job_file::JobId;
use protocol::Role;
use protocol::planning::RolePolicy;

use super::forecast::Forecasts;
use super::guarantees::highest_yielding_priority;
use super::handles::QueueEditor;
use crate::fleet::{BookingKey, Standing};

/// The work that a new policy for roles leaves to the owner of the queue.
pub(crate) enum RoleChange {
    /// The master has other flags, or other scavengers give way, so all tasks must be booked again.
    All,
    /// These jobs need new bookings and a review.
    Jobs(BTreeSet<JobId>),
}

/// Returns the roles that only one of two maps has.
fn added_or_removed<'a, V>(
    old: &'a BTreeMap<Role, V>,
    new: &'a BTreeMap<Role, V>,
) -> impl Iterator<Item = &'a Role> {
    let removed = old.keys().filter(|role| !new.contains_key(*role));
    removed.chain(new.keys().filter(|role| !old.contains_key(*role)))
}

fn is_in_any(standing: &Standing, roles: &BTreeSet<&Role>) -> bool {
    !roles.is_empty() && standing.role.with_ancestors().any(|role| roles.contains(&role))
}

impl QueueEditor<'_> {
    /// Replaces the settings of all roles. Returns nothing if they are the same.
    pub(crate) fn replace_roles(&mut self, roles: RolePolicy) -> Option<RoleChange> {
        if self.queue.roles == roles {
            return None;
        }
        let old = std::mem::replace(&mut self.queue.roles, roles);
        self.queue.needs_pass = true;
        self.queue.forecasts = Forecasts::default();
        if old.weights != self.queue.roles.weights {
            self.queue.equivalence_classes.unrank_all();
        }
        let queue = &*self.queue;
        let RolePolicy { listed, weights, limits, guarantees, priorities, preemptible, preemption_notice } =
            &queue.roles;
        if old.listed != *listed
            || old.priorities != *priorities
            || highest_yielding_priority(&old) != highest_yielding_priority(&queue.roles)
            || old.preemptible != *preemptible
            || old.preemption_notice != *preemption_notice
        {
            return Some(RoleChange::All);
        }
        let mut reclassified: BTreeSet<&Role> = added_or_removed(&old.weights, weights).collect();
        reclassified.extend(added_or_removed(&old.limits, limits));
        reclassified.extend(added_or_removed(&old.guarantees, guarantees));
        let limited = limits.keys().filter(|role| old.limits.get(*role) != limits.get(*role)).collect();

        // Under a lower limit, the update of a service may have to stop an old instance first.
        let heads = queue.equivalence_classes.heads_where(|common| {
            is_in_any(&common.standing, &reclassified)
                || (!common.starts_job && is_in_any(&common.standing, &limited))
        });
        let waiting = heads.flat_map(|head| &queue.groups[&queue.demands[&head.job].group].by_rank);
        let mut jobs: BTreeSet<JobId> = waiting.map(|rank| rank.job.clone()).collect();
        let standings = queue.standings.iter().filter(|standing| is_in_any(standing, &reclassified));
        let booked: Vec<BookingKey> =
            standings.flat_map(|standing| queue.consumption.booked_with(standing)).cloned().collect();
        for key in booked {
            self.unbook(&key);
            jobs.insert(key.job().clone());
        }
        Some(RoleChange::Jobs(jobs))
    }
}
