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
//! | `ranking` | priorities, and the choice of victims |
//! | `preempt` | the inverse offers and kills of victims |
//! | `holds` | the resources that planning frameworks reserve |

mod holds;
mod plan;
mod preempt;
mod ranking;
mod request;

use std::collections::{BTreeMap, BTreeSet};

use libactor::Time;
use protocol::{AgentId, FrameworkId, Offer, OfferId, Resources, Role};

use super::Master;
use super::agents::table::Agents;
use super::offers::{OfferRecord, Offers};
use super::turn::Turn;
use allocator::{Allocator, Grant, Withheld};
use holds::Holds;
use plan::{GangPlan, Inventory, Reach};
use preempt::PreemptionNotice;
use ranking::{Ranking, Victims};

/// The gangs that wait for resources, at most one of each framework, and the holds that compete with them.
#[derive(Debug, Default)]
pub(super) struct Gangs {
    waiting: BTreeMap<GangId, Gang>,
    /// The keys of `waiting` by priority, then by arrival.
    queue: Vec<GangId>,
    /// Whether the next allocation plans all gangs again.
    needs_plan: bool,
    /// The notices whose tasks have not been killed yet.
    notices: BTreeMap<OfferId, PreemptionNotice>,
    holds: Holds,
    /// The last number in the order in which gangs and holds have arrived.
    last_arrival: u64,
}

/// Identifies a waiting gang, or the owner of a hold.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct GangId {
    framework_id: FrameworkId,
    role: Role,
}

impl GangId {
    pub(super) fn new(framework_id: &FrameworkId, role: &Role) -> Self {
        Self { framework_id: framework_id.clone(), role: role.clone() }
    }
}

#[derive(Debug)]
struct Gang {
    /// The place of the gang's turn among the arrivals of holds.
    arrival: u64,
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

impl Gang {
    /// Returns the part of a claim on an agent that a gang does not hold yet.
    fn missing_part(&self, offers: &Offers, agent_id: &AgentId, claim: &Resources) -> Resources {
        let held = self.held.get(agent_id).and_then(|id| offers.get(id));
        claim.clone() - held.map(|offer| offer.resources.clone()).unwrap_or_default()
    }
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
    fn next_arrival(&mut self) -> u64 {
        self.last_arrival += 1;
        self.last_arrival
    }

    pub(super) fn plan_again(&mut self) {
        self.needs_plan = !self.waiting.is_empty() || !self.notices.is_empty();
    }

    pub(super) fn status(&self, id: &GangId) -> Option<&GangStatus> {
        self.waiting.get(id).map(|gang| &gang.status)
    }

    /// Returns the gang that waits in the role of a grant.
    pub(super) fn waiting_for(&self, grant: &Grant) -> Option<GangId> {
        if self.waiting.is_empty() {
            return None;
        }
        Some(GangId::new(&grant.framework_id, &grant.role)).filter(|id| self.waiting.contains_key(id))
    }

    fn of_framework(&self, id: &FrameworkId) -> Vec<GangId> {
        self.queue.iter().filter(|gang| gang.framework_id == *id).cloned().collect()
    }

    /// Returns the oldest offer to another framework with resources that a gang lacks, if the gang waits only for offers.
    pub(super) fn delaying_offer<'a>(
        &self,
        agents: &Agents,
        offers: &'a Offers,
        id: &GangId,
    ) -> Option<&'a OfferRecord> {
        let gang = self.waiting.get(id).filter(|gang| gang.status == GangStatus::AwaitingOffers)?;
        let of_agent = |(agent_id, claim): (&AgentId, &Resources)| {
            let missing = gang.missing_part(offers, agent_id, claim);
            let offers = agents.get(agent_id)?.offers.iter().filter_map(|id| offers.get(id));
            let others = offers.filter(|offer| !offer.held && offer.framework_id != id.framework_id);
            others
                .filter(|offer| !offer.resources.intersection(&missing).is_empty())
                .min_by_key(|offer| offer.made_at)
        };
        gang.claims.iter().filter_map(of_agent).min_by_key(|offer| offer.made_at)
    }

    /// Removes the gangs that hold all of their claims, and returns their offers.
    pub(super) fn take_complete(&mut self, offers: &Offers, allocator: &mut dyn Allocator) -> Vec<OfferId> {
        let is_complete = |id: &&GangId| {
            let gang = &self.waiting[*id];
            let held =
                gang.held.iter().filter_map(|(agent_id, id)| Some((agent_id, &offers.get(id)?.resources)));
            !gang.claims.is_empty() && held.eq(&gang.claims)
        };
        let complete: Vec<GangId> = self.queue.iter().filter(is_complete).cloned().collect();
        complete.iter().flat_map(|id| self.remove(allocator, id)).collect()
    }

    /// Removes a gang, if it waits, and returns its offers.
    fn remove(&mut self, allocator: &mut dyn Allocator, id: &GangId) -> Vec<OfferId> {
        let Some(gang) = self.waiting.remove(id) else { return Vec::new() };
        self.queue.retain(|other| other != id);
        allocator.set_claims(&id.framework_id, &id.role, None);
        gang.held.into_values().collect()
    }
}

impl Master {
    pub(super) fn ranking(&self) -> Ranking<'_> {
        Ranking::new(&self.config, &self.frameworks, &self.registry)
    }

    /// Plans all gangs if that is due, fills the holds, and preempts tasks for both. Returns the number of visits of agents and tasks.
    pub(super) fn plan_gangs(&mut self, turn: &mut Turn<'_>) -> usize {
        let is_due = std::mem::take(&mut self.gangs.needs_plan);
        let has_gangs = !self.gangs.queue.is_empty();
        let mut victims = Victims::default();
        let mut steps = 0;
        if is_due && has_gangs {
            steps += self.plan_queue(turn, &mut victims);
            self.gangs.review_all_holds();
        }
        steps += self.fill_holds(turn);
        // Without a new plan, the victims of gangs are unknown, and would be spared.
        if is_due || (!has_gangs && self.gangs.holds.is_preempting()) {
            self.gangs.choose_victims_of_holds(&self.ranking(), &self.agents, &mut victims);
            self.preempt(turn, victims);
        }
        steps
    }

    /// Plans all gangs, and passes their claims to the allocator.
    fn plan_queue(&mut self, turn: &mut Turn<'_>, victims: &mut Victims) -> usize {
        let ranking = Ranking::new(&self.config, &self.frameworks, &self.registry);
        self.gangs.rotate(&ranking, turn.now);
        let mut inventory = Inventory::of(self);
        for id in self.gangs.queue.clone() {
            let (claims, status) = match inventory.plan(self, turn.now, &id) {
                Ok(plan) => {
                    let claims = inventory.commit(&plan);
                    (claims, self.make_room(turn, &id, &plan, &inventory, victims))
                }
                Err(status) => (BTreeMap::new(), status),
            };
            self.set_claims(turn, &id, claims, status);
        }
        self.agents().len() + inventory.steps()
    }

    /// Rescinds offers and chooses victims with lower priorities, if that completes a gang.
    fn make_room(
        &mut self,
        turn: &mut Turn<'_>,
        id: &GangId,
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
                !offer.held && self.ranking().gang_outranks(id, &offer.framework_id, &offer.role)
            };
            outranked.extend(agent.offers.iter().filter(is_outranked).cloned());
            if self.ranking().choose_victims(id, agent, &missing, victims) {
                status = GangStatus::Preempting;
            }
        }
        outranked.iter().for_each(|offer_id| self.rescind(turn, offer_id));
        status
    }

    /// Replaces the claims of a gang. Held resources that it no longer claims are released.
    fn set_claims(
        &mut self,
        turn: &mut Turn<'_>,
        id: &GangId,
        claims: BTreeMap<AgentId, Resources>,
        status: GangStatus,
    ) {
        let Some(gang) = self.gangs.waiting.get_mut(id) else { return };
        let mut missing = claims.clone();
        gang.claims = claims;
        gang.status = status;
        gang.held.retain(|_, offer_id| self.offers.get(offer_id).is_some());
        let GangId { framework_id, role } = id;
        for (agent_id, offer_id) in gang.held.clone() {
            let held = self.offers()[&offer_id].resources.clone();
            let claim = missing.entry(agent_id.clone()).or_default();
            let kept = held.intersection(claim);
            *claim -= &kept;
            if kept != held
                && let Some(offer) = self.remove_offer(turn, &offer_id)
            {
                self.allocator.recover(turn.now, framework_id, role, &agent_id, &(held - kept.clone()), None);
                if !kept.is_empty() {
                    self.hold_for_gang(turn, id, Grant { resources: kept, ..offer.into() });
                }
            }
        }
        missing.retain(|_, resources| !resources.is_empty());
        self.allocator.set_claims(framework_id, role, Some(missing));
    }

    /// Holds the grants of one allocation for a gang. If they are all that it claims, they are added to `offers` at once.
    pub(super) fn serve_gang(
        &mut self,
        turn: &mut Turn<'_>,
        id: &GangId,
        mut grants: Vec<Grant>,
        offers: &mut Vec<Offer>,
    ) {
        grants.sort_by(|one, other| one.agent_id.cmp(&other.agent_id));
        let gang = &self.gangs.waiting[id];
        if gang.held.is_empty() && grants.iter().map(|one| (&one.agent_id, &one.resources)).eq(&gang.claims) {
            self.gangs.remove(&mut *self.allocator, id);
            offers.extend(grants.into_iter().filter_map(|grant| self.offer(turn, grant)));
        } else {
            grants.into_iter().for_each(|grant| self.hold_for_gang(turn, id, grant));
        }
    }

    /// Adds a grant to the offer that a gang holds of the same agent.
    fn hold_for_gang(&mut self, turn: &mut Turn<'_>, id: &GangId, grant: Grant) {
        let previous = self.gangs.waiting[id].held.get(&grant.agent_id).cloned();
        if previous.is_some_and(|offer_id| self.enlarge_offer(turn, offer_id, &grant.resources)) {
            return;
        }
        let offer_id = self.offers.next_id(&self.info.id);
        let agent_id = grant.agent_id.clone();
        if let Some(offer_id) = self.add_offer(turn, offer_id, grant)
            && let Some(gang) = self.gangs.waiting.get_mut(id)
        {
            gang.held.insert(agent_id, offer_id);
        }
    }

    /// Removes a gang, if it waits, and releases its resources.
    fn cancel_gang(&mut self, turn: &mut Turn<'_>, id: &GangId) {
        self.gangs.remove(&mut *self.allocator, id).iter().for_each(|offer_id| self.rescind(turn, offer_id));
    }

    /// Removes the gang or the holds of a framework, and releases their resources.
    pub(super) fn cancel_gangs(&mut self, turn: &mut Turn<'_>, framework_id: &FrameworkId) {
        self.retain_holds(turn, framework_id, &BTreeSet::new());
        for id in self.gangs.of_framework(framework_id) {
            self.cancel_gang(turn, &id);
        }
    }

    /// Checks that each held offer belongs to a hold, or to the claim of a waiting gang.
    pub(super) fn check_gangs(&self) {
        assert_eq!(self.gangs.queue.len(), self.gangs.waiting.len(), "each gang must be queued once");
        for GangId { framework_id: id, role } in &self.gangs.queue {
            let framework = &self.frameworks()[id];
            assert!(
                framework.pid.is_some() && framework.info.roles.contains(role),
                "gang of {id}: not subscribed"
            );
        }
        for (id, offer) in self.offers().iter().filter(|(_, offer)| offer.held) {
            if self.gangs.holds.role(&offer.framework_id, &offer.agent_id) == Some(&offer.role) {
                continue;
            }
            let gang = &self.gangs.waiting[&GangId::new(&offer.framework_id, &offer.role)];
            assert_eq!(gang.held[&offer.agent_id], *id, "a gang must list its offers");
            assert!(
                gang.claims[&offer.agent_id].contains(&offer.resources),
                "offer {id}: held but not claimed"
            );
        }
    }
}
