//! The division of the cluster with other frameworks. The scheduler launches without offers, but an offer shows that
//! the master's shares have given it a turn, and keeps the resources from the others until the next pass.
//!
//! While other frameworks are connected, the scheduler requests offers for the roles in which jobs wait. It declines
//! each offer after the next pass.
//!
//! The scheduler reports a reservation to the master only after such an offer, so that a long queue cannot starve the
//! other frameworks. A job that may preempt their tasks needs no offer for this. While owner rankings are in use, a
//! pass does not see all waiting roles. A role then continues to request offers until the next sweep.

use std::collections::{BTreeMap, BTreeSet};

use libactor::Time;
use protocol::messages::{Call, Request};
use protocol::{Filters, Offer, OfferId, Resources, Role};

use super::JobQueue;
use super::handles::QueueEditor;
use crate::launch::port_resources;

/// The state of the scheduler's competition with other frameworks.
#[derive(Debug, Default)]
pub(super) struct FrameworkCompetition {
    /// Whether any other framework is connected.
    pub(super) has_other_frameworks: bool,
    /// Offers whose resources may be missing in the picture of the cluster.
    new_offers: Vec<OfferId>,
    /// Offers that are declined after the next pass.
    seen_offers: Vec<OfferId>,
    /// The reservations that the master has.
    published: Vec<Request>,
}

impl JobQueue {
    pub(crate) fn is_waiting(&self) -> bool {
        !self.demands.is_empty() || !self.competition.new_offers.is_empty()
    }

    pub(crate) fn note_other_frameworks(
        &mut self,
        used_by_others: BTreeMap<Role, Resources>,
        has_other_frameworks: bool,
    ) {
        self.needs_pass |= self.used_by_others != used_by_others;
        self.used_by_others = used_by_others;
        self.competition.has_other_frameworks = has_other_frameworks;
        self.competition.seen_offers.append(&mut self.competition.new_offers);
    }

    pub(crate) fn receive_offers(&mut self, now: Time, offers: Vec<Offer>) {
        for offer in offers {
            if let Some(pause) = self.paused_agents.get_mut(&offer.agent_id) {
                pause.until = pause.until.min(now + crate::limits::MIN_CONFLICT_PAUSE);
            }
            self.competition.new_offers.push(offer.id);
        }
        self.needs_pass = true;
    }

    /// Returns the offers that a pass has had the chance to use. The master ignores those that a launch has used up.
    pub(crate) fn decline_offers(&mut self) -> Option<Call> {
        if self.needs_pass || self.competition.seen_offers.is_empty() {
            return None;
        }
        let offer_ids = std::mem::take(&mut self.competition.seen_offers);
        Some(Call::Decline { offer_ids, filters: Filters::default() })
    }

    /// Forgets the offers and reservations at the master, which drops them with each subscription.
    pub(crate) fn reset_competition(&mut self) {
        self.competition = FrameworkCompetition {
            has_other_frameworks: self.competition.has_other_frameworks,
            ..FrameworkCompetition::default()
        };
        self.needs_pass = true;
    }

    /// Returns the roles that need turns.
    pub(crate) fn contested_roles(&self) -> &BTreeSet<Role> {
        static NONE: BTreeSet<Role> = BTreeSet::new();
        if self.competition.has_other_frameworks { &self.plan.hungry_roles } else { &NONE }
    }
}

impl QueueEditor<'_> {
    /// Returns the reservations that bind other frameworks, if they have changed.
    pub(crate) fn publish_reservations(&mut self) -> Option<Call> {
        let queue = &mut self.queue;
        let lowest_priority = queue.roles.priorities.values().copied().fold(0, i32::min);
        let mut requests = Vec::new();
        for reservation in &mut queue.plan.reservations {
            let standing = &reservation.group.standing;
            let offered_at = self.inputs.subscription.last_offer(&standing.role);
            // A full cluster makes no offers, so a job that may preempt other frameworks cannot wait for one.
            let may_preempt =
                queue.roles.preemption_notice.is_some() && standing.tier.role_priority > lowest_priority;
            let is_alone = !queue.competition.has_other_frameworks && reservation.has_idle_resources;
            reservation.is_published |= is_alone || may_preempt || offered_at >= Some(reservation.made_at);
            if !reservation.is_published || reservation.yields_to_guarantees {
                continue;
            }
            let shape = &reservation.group.shape;
            let ports = port_resources(&shape.ports.iter().flatten().copied().collect::<Vec<_>>());
            for (agent_id, copies) in &reservation.agents {
                let Some(host) = self.fleet.get(agent_id) else { continue };
                let size = reservation.group.size_on(host);
                requests.push(Request {
                    agent_id: Some(agent_id.clone()),
                    resources: std::iter::repeat_n(&*size, *copies as usize).chain([&ports]).sum(),
                    role: Some(standing.role.clone()),
                });
            }
        }
        if requests == queue.competition.published {
            return None;
        }
        queue.competition.published.clone_from(&requests);
        Some(Call::Request { requests })
    }
}
