//! Gangs: resources on several agents that a framework needs at the same time. Not in Mesos.
//!
//! ```text
//!   REQUEST ──► queue ──► plan: claims on agents ──► the allocator grants them ──► held offers ──► all are sent
//!                 ▲            └──► preempt tasks with lower priorities                │
//!                 └──────────────── held for too long: the offers are released ◄───────┘
//! ```
//! Each regular allocation, and each one after the end of a task, plans all gangs again, in the order of the queue. A gang claims
//! only resources that no earlier gang claims, and holds only those that it claims, so gangs never wait for each other in a circle.
//!
//! | file | content |
//! |---|---|
//! | `request` | validation of a REQUEST, and the queue |
//! | `plan` | the choice of agents |
//! | `preempt` | the choice of victims, their inverse offers and kills |

mod plan;
mod preempt;
mod request;

use std::collections::BTreeMap;

use libactor::Time;
use protocol::{AgentId, FrameworkId, Offer, OfferId, Resources, Role};

use super::Master;
use super::offers::OfferRecord;
use super::turn::Turn;
use allocator::{Grant, Withheld};
use plan::{GangPlan, Inventory, Reach};
use preempt::{PreemptionNotice, Victims};

/// The gangs that wait for resources, at most one of each framework.
#[derive(Debug, Default)]
pub(super) struct Gangs {
    waiting: BTreeMap<FrameworkId, Gang>,
    /// The keys of `waiting` by priority, then by arrival.
    queue: Vec<FrameworkId>,
    /// Whether the next allocation plans all gangs again.
    needs_plan: bool,
    notices: BTreeMap<OfferId, PreemptionNotice>,
}

#[derive(Debug)]
struct Gang {
    role: Role,
    /// Members that name their agent come first, then the largest.
    members: Vec<GangMembers>,
    /// The planned resources. Empty without a plan.
    claims: BTreeMap<AgentId, Resources>,
    /// Offers with a part of the claims. They may have been rescinded since.
    held: BTreeMap<AgentId, OfferId>,
    /// End of the gang's turn in the queue.
    hold_until: Time,
    /// Before this time, the gang is planned only if all of its resources are free.
    yield_until: Time,
    status: GangStatus,
}

/// Equal members of a gang.
#[derive(Debug)]
struct GangMembers {
    agent_id: Option<AgentId>,
    resources: Resources,
    count: u64,
}

/// The reason why a gang waits.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum GangStatus {
    /// Earlier gangs claim the resources.
    Queued,
    /// The gang would not fit even if all agents were empty.
    TooLarge,
    Denied(Withheld),
    /// The gang has held resources for too long.
    Yielding,
    /// Other frameworks have offers of the resources, or get them first.
    AwaitingOffers,
    Preempting,
    AwaitingTasks,
}

impl Gangs {
    pub(super) fn plan_again(&mut self) {
        self.needs_plan = !self.waiting.is_empty() || !self.notices.is_empty();
    }

    /// Returns the status of a framework's gang in a role.
    pub(super) fn status(&self, id: &FrameworkId, role: &Role) -> Option<&GangStatus> {
        self.waiting.get(id).filter(|gang| gang.role == *role).map(|gang| &gang.status)
    }

    pub(super) fn waits_in(&self, id: &FrameworkId, role: &Role) -> bool {
        self.status(id, role).is_some()
    }
}

impl Master {
    /// Plans all gangs if that is due, and passes their claims to the allocator. Returns the number of visits of agents and tasks.
    pub(super) fn plan_gangs(&mut self, turn: &mut Turn<'_>) -> usize {
        if !std::mem::take(&mut self.gangs.needs_plan) {
            return 0;
        }
        self.rotate_gangs(turn.now);
        let mut inventory = Inventory::of(self);
        let mut victims = Victims::default();
        for id in self.gangs.queue.clone() {
            let (claims, status) = match inventory.plan(self, turn.now, &id) {
                Ok(plan) => {
                    let claims = inventory.commit(&plan);
                    (claims, self.make_room(turn, &id, &plan, &inventory, &mut victims))
                }
                Err(status) => (BTreeMap::new(), status),
            };
            self.set_claims(turn, &id, claims, status);
        }
        self.preempt(turn, victims);
        self.agents().len() + inventory.steps()
    }

    /// Rescinds offers and chooses victims with lower priorities, if that completes a gang.
    fn make_room(
        &mut self,
        turn: &mut Turn<'_>,
        id: &FrameworkId,
        plan: &GangPlan,
        inventory: &Inventory,
        victims: &mut Victims,
    ) -> GangStatus {
        let mut status = GangStatus::AwaitingOffers;
        match plan.reach {
            Reach::Free => return status,
            Reach::Total => return GangStatus::AwaitingTasks,
            Reach::Leaving | Reach::Preemptible => {}
        }
        let mut outranked = Vec::new();
        for (agent_id, missing) in inventory.overdrawn(plan) {
            let agent = &self.agents()[agent_id];
            let is_outranked = |offer_id: &&OfferId| {
                let offer = &self.offers()[*offer_id];
                !offer.held && self.gang_outranks(id, &offer.framework_id, &offer.role)
            };
            outranked.extend(agent.offers.iter().filter(is_outranked).cloned());
            if self.choose_victims(id, agent, &missing, victims) {
                status = GangStatus::Preempting;
            }
        }
        outranked.iter().for_each(|offer_id| self.rescind(turn, offer_id));
        status
    }

    /// Whether the gang of a framework has a higher priority than another framework in a role.
    fn gang_outranks(&self, id: &FrameworkId, other: &FrameworkId, role: &Role) -> bool {
        let priority = |id| self.frameworks()[id].scheduling.priority;
        self.config.allocator.outranks((&self.gangs.waiting[id].role, priority(id)), (role, priority(other)))
    }

    /// Replaces the claims of a gang. Held resources that it no longer claims are released.
    fn set_claims(
        &mut self,
        turn: &mut Turn<'_>,
        id: &FrameworkId,
        claims: BTreeMap<AgentId, Resources>,
        status: GangStatus,
    ) {
        let Some(gang) = self.gangs.waiting.get_mut(id) else { return };
        let mut missing = claims.clone();
        gang.claims = claims;
        gang.status = status;
        gang.held.retain(|_, offer_id| self.offers.get(offer_id).is_some());
        let role = gang.role.clone();
        for (agent_id, offer_id) in gang.held.clone() {
            let held = self.offers()[&offer_id].resources.clone();
            let claim = missing.entry(agent_id.clone()).or_default();
            let kept = held.intersection(claim);
            *claim -= &kept;
            if kept != held
                && let Some(offer) = self.remove_offer(turn, &offer_id)
            {
                self.allocator.recover(turn.now, id, &role, &agent_id, &(held - kept.clone()), None);
                if !kept.is_empty() {
                    self.hold_for_gang(turn, Grant { resources: kept, ..offer.into() });
                }
            }
        }
        missing.retain(|_, resources| !resources.is_empty());
        self.allocator.set_claims(id, &role, Some(missing));
    }

    /// Holds the grants of one allocation for a gang. If they are all that it claims, they are added to `offers` at once.
    pub(super) fn serve_gang(
        &mut self,
        turn: &mut Turn<'_>,
        id: &FrameworkId,
        mut grants: Vec<Grant>,
        offers: &mut Vec<Offer>,
    ) {
        grants.sort_by(|one, other| one.agent_id.cmp(&other.agent_id));
        let gang = &self.gangs.waiting[id];
        if gang.held.is_empty() && grants.iter().map(|one| (&one.agent_id, &one.resources)).eq(&gang.claims) {
            self.remove_gang(id);
            offers.extend(grants.into_iter().filter_map(|grant| self.offer(turn, grant)));
        } else {
            grants.into_iter().for_each(|grant| self.hold_for_gang(turn, grant));
        }
    }

    /// Adds a grant to the offer that a gang holds of the same agent.
    fn hold_for_gang(&mut self, turn: &mut Turn<'_>, grant: Grant) {
        let previous = self.gangs.waiting[&grant.framework_id].held.get(&grant.agent_id).cloned();
        if previous.is_some_and(|offer_id| self.enlarge_offer(turn, offer_id, &grant.resources)) {
            return;
        }
        let id = grant.framework_id.clone();
        let agent_id = grant.agent_id.clone();
        if let Some(offer_id) = self.add_offer(turn, grant)
            && let Some(gang) = self.gangs.waiting.get_mut(&id)
        {
            gang.held.insert(agent_id, offer_id);
        }
    }

    /// Returns the part of a claim on an agent that a gang does not hold yet.
    fn missing_part(&self, gang: &Gang, agent_id: &AgentId, claim: &Resources) -> Resources {
        let held = gang.held.get(agent_id).and_then(|id| self.offers.get(id));
        claim.clone() - held.map(|offer| offer.resources.clone()).unwrap_or_default()
    }

    /// Returns the oldest offer to another framework with resources that a gang lacks, if the gang waits only for offers.
    pub(super) fn offer_delaying_gang(&self, id: &FrameworkId) -> Option<&OfferRecord> {
        let gang = self.gangs.waiting.get(id).filter(|gang| gang.status == GangStatus::AwaitingOffers)?;
        let of_agent = |(agent_id, claim): (&AgentId, &Resources)| {
            let missing = self.missing_part(gang, agent_id, claim);
            let offers = self.agents().get(agent_id)?.offers.iter().filter_map(|id| self.offers.get(id));
            let others = offers.filter(|offer| !offer.held && offer.framework_id != *id);
            others
                .filter(|offer| !offer.resources.intersection(&missing).is_empty())
                .min_by_key(|offer| offer.made_at)
        };
        gang.claims.iter().filter_map(of_agent).min_by_key(|offer| offer.made_at)
    }

    /// Removes the gangs that hold all of their claims, and returns their offers.
    pub(super) fn take_complete_gangs(&mut self) -> Vec<OfferId> {
        let is_complete = |id: &&FrameworkId| {
            let gang = &self.gangs.waiting[*id];
            let held = gang
                .held
                .iter()
                .filter_map(|(agent_id, id)| Some((agent_id, &self.offers.get(id)?.resources)));
            !gang.claims.is_empty() && held.eq(&gang.claims)
        };
        let complete: Vec<FrameworkId> = self.gangs.queue.iter().filter(is_complete).cloned().collect();
        complete.iter().flat_map(|id| self.remove_gang(id)).collect()
    }

    /// Removes the gang of a framework, if it has one, and returns its offers.
    fn remove_gang(&mut self, id: &FrameworkId) -> Vec<OfferId> {
        let Some(gang) = self.gangs.waiting.remove(id) else { return Vec::new() };
        self.gangs.queue.retain(|other| other != id);
        self.allocator.set_claims(id, &gang.role, None);
        gang.held.into_values().collect()
    }

    /// Removes the gang of a framework, if it has one, and releases its resources.
    pub(super) fn cancel_gang(&mut self, turn: &mut Turn<'_>, id: &FrameworkId) {
        self.remove_gang(id).iter().for_each(|offer_id| self.rescind(turn, offer_id));
    }

    /// Checks that only waiting gangs hold offers, and only resources that they claim.
    pub(super) fn check_gangs(&self) {
        assert_eq!(self.gangs.queue.len(), self.gangs.waiting.len(), "each gang must be queued once");
        for id in &self.gangs.queue {
            let framework = &self.frameworks()[id];
            let role = &self.gangs.waiting[id].role;
            assert!(
                framework.pid.is_some() && framework.info.roles.contains(role),
                "gang of {id}: not subscribed"
            );
        }
        for (id, offer) in self.offers().iter().filter(|(_, offer)| offer.held) {
            let gang = &self.gangs.waiting[&offer.framework_id];
            assert_eq!(gang.held[&offer.agent_id], *id, "a gang must list its offers");
            assert!(
                gang.claims[&offer.agent_id].contains(&offer.resources),
                "offer {id}: held but not claimed"
            );
        }
    }
}
