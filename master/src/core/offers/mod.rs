//! Offers: the resources that the allocator grants to frameworks.

mod accept;
mod atomic;
mod direct;
mod gpus;
mod inverse;
mod launch;
mod obtain;
mod pace;
mod shared;
mod validate;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{Display, Write};
use std::time::Duration;

use libactor::Time;
use protocol::messages::Event;
use protocol::{AgentId, Filters, FrameworkId, MasterId, Offer, OfferId, Resources, Role};

use super::limits::{MAX_OFFERS_PER_EVENT, OFFER_COST, PLANNING_STEP_COST, REVIEW_INTERVAL};
use super::turn::Turn;
use super::{Change, Master, Timer};
use allocator::Grant;

pub(super) use inverse::InverseOffers;
pub use inverse::{InverseOfferAnswer, MaintenanceStatus};
pub(super) use obtain::Taker;
pub(super) use pace::Pace;
pub(super) use validate::brief_reason;

/// An outstanding offer. The description of the agent is not repeated here.
#[derive(Clone, Debug)]
pub struct OfferRecord {
    pub framework_id: FrameworkId,
    pub agent_id: AgentId,
    pub role: Role,
    pub resources: Resources,
    pub made_at: Time,
    /// The offer is held for a gang that is not complete, or for a planning framework. The framework has not received it.
    pub held: bool,
}

impl From<OfferRecord> for Grant {
    fn from(OfferRecord { framework_id, agent_id, role, resources, .. }: OfferRecord) -> Self {
        Self { framework_id, role, agent_id, resources }
    }
}

/// The outstanding offers of a master.
#[derive(Debug, Default)]
pub(super) struct Offers {
    outstanding: BTreeMap<OfferId, OfferRecord>,
    next_number: u64,
    next_review: Time,
    /// The agents whose shared GPUs may have changed since the last allocation.
    stale_gpus: BTreeSet<AgentId>,
}

impl Offers {
    pub(super) fn all(&self) -> &BTreeMap<OfferId, OfferRecord> {
        &self.outstanding
    }

    pub(super) fn ids(&self) -> Vec<OfferId> {
        self.outstanding.keys().cloned().collect()
    }

    pub(super) fn get(&self, id: &OfferId) -> Option<&OfferRecord> {
        self.outstanding.get(id)
    }

    /// Returns an offer if it belongs to this framework. A framework must not learn of the offers of others.
    fn of_framework(&self, id: &OfferId, framework_id: &FrameworkId) -> Option<&OfferRecord> {
        self.outstanding.get(id).filter(|offer| offer.framework_id == *framework_id && !offer.held)
    }

    /// Returns a new ID for an offer or an inverse offer.
    pub(super) fn next_id(&mut self, master: &MasterId) -> OfferId {
        let id = OfferId::from(short_text(format_args!("{master}-O{}", self.next_number)));
        self.next_number += 1;
        id
    }
}

impl Master {
    /// Returns the outstanding offers.
    pub fn offers(&self) -> &BTreeMap<OfferId, OfferRecord> {
        self.offers.all()
    }

    /// Runs the regular allocation.
    pub(super) fn batch_due(&mut self, turn: &mut Turn<'_>, due: Time) {
        self.pace.schedule_regular_allocation(&mut self.timers, turn.now);
        if turn.now >= self.offers.next_review {
            self.offers.next_review = turn.now + REVIEW_INTERVAL;
            self.rescind_contested_offers(turn);
            self.sample_causes(turn.now);
        }
        self.gangs.plan_again();
        self.gangs.review_all_holds();
        self.allocate(turn, due);
        self.update_inverse_offers(turn);
    }

    /// Rescinds old offers that other frameworks could use, so that a framework that never answers keeps only its share.
    fn rescind_contested_offers(&mut self, turn: &mut Turn<'_>) {
        let Some(timeout) = self.config.contested_offer_timeout else { return };
        let old =
            self.offers().iter().filter(|(_, offer)| !offer.held && turn.now.since(offer.made_at) >= timeout);
        let contested = old.filter(|(_, offer)| self.allocator.is_contested(&(*offer).clone().into()));
        for id in contested.map(|(id, _)| id.clone()).collect::<Vec<_>>() {
            self.rescind(turn, &id);
        }
    }

    /// Offers what the allocator grants.
    pub(super) fn allocate(&mut self, turn: &mut Turn<'_>, due: Time) {
        if self.pace.missing_agents(&self.agents, &self.registry, turn.now).is_some() {
            return;
        }
        self.pace.end_pause();
        self.update_gpu_rests();
        let steps = self.plan_gangs(turn);
        self.timers.cancel(&Timer::Allocate);
        let grants = self.allocator.allocate(turn.now, due);
        let times = |cost: Duration, count: usize| cost.saturating_mul(count.try_into().unwrap_or(u32::MAX));
        let cost = times(OFFER_COST, grants.len()) + times(PLANNING_STEP_COST, steps);
        self.pace.charge_allocation(turn.now, cost + self.allocator.last_run());
        let mut offers = Vec::new();
        let mut for_gangs = BTreeMap::<_, Vec<_>>::new();
        for grant in grants {
            if let Some(id) = self.gangs.waiting_for(&grant) {
                for_gangs.entry(id).or_default().push(grant)
            } else {
                offers.extend(self.offer(turn, grant))
            }
        }
        for (id, grants) in for_gangs {
            self.serve_gang(turn, &id, grants, &mut offers);
        }
        for id in self.gangs.take_complete(&self.offers, &mut *self.allocator) {
            offers.extend(self.publish_offer(turn, id));
        }
        self.counters.add("offers_sent", offers.len() as u64);
        self.send_in_batches(turn, offers, |offer| &offer.framework_id, Event::Offers);
    }

    /// Sends offers or inverse offers to their frameworks, in as few events as possible.
    pub(super) fn send_in_batches<T>(
        &mut self,
        turn: &mut Turn<'_>,
        offers: Vec<T>,
        owner: fn(&T) -> &FrameworkId,
        event: fn(Vec<T>) -> Event,
    ) {
        let mut by_framework: BTreeMap<FrameworkId, Vec<Vec<T>>> = BTreeMap::new();
        for offer in offers {
            let batches = by_framework.entry(owner(&offer).clone()).or_default();
            match batches.last_mut().filter(|batch| batch.len() < MAX_OFFERS_PER_EVENT) {
                Some(batch) => batch.push(offer),
                None => batches.push(vec![offer]),
            }
        }
        for (framework_id, batches) in by_framework {
            let Some(framework) = self.frameworks.get_mut(&framework_id) else { continue };
            for batch in batches {
                framework.send(turn, event(batch));
            }
        }
    }

    /// Records an offer, and returns it as its framework receives it.
    pub(super) fn offer(&mut self, turn: &mut Turn<'_>, grant: Grant) -> Option<Offer> {
        let id = self.offers.next_id(&self.info.id);
        let id = self.add_offer(turn, id, grant)?;
        self.publish_offer(turn, id)
    }

    /// Records an offer. It is held until it is published.
    pub(super) fn add_offer(&mut self, turn: &mut Turn<'_>, id: OfferId, grant: Grant) -> Option<OfferId> {
        let Grant { framework_id, role, agent_id, resources } = grant;
        let framework = self.frameworks.get_mut(&framework_id).filter(|framework| framework.pid.is_some());
        let deactivated = self.registry.is_deactivated(&agent_id);
        let agent = self.agents.get_mut(&agent_id);
        let agent = agent.filter(|agent| agent.connected && !agent.leaving && !deactivated);
        let (Some(framework), Some(agent)) = (framework, agent) else {
            debug_assert!(false, "the allocator grants only active agents to connected frameworks");
            self.allocator.recover(turn.now, &framework_id, &role, &agent_id, &resources, None);
            return None;
        };
        let resources = agent.info.resources.describe(resources);
        framework.offers.insert(id.clone());
        agent.add_offer(id.clone(), &resources);
        turn.changed(Change::Offer(framework_id.clone(), agent_id.clone(), id.clone()));
        let record = OfferRecord { framework_id, agent_id, role, resources, made_at: turn.now, held: true };
        self.offers.outstanding.insert(id.clone(), record);
        Some(id)
    }

    /// Adds resources to an offer that is held. Returns false if it is not outstanding.
    pub(super) fn enlarge_offer(&mut self, turn: &mut Turn<'_>, id: OfferId, more: &Resources) -> bool {
        let Some(record) = self.offers.outstanding.get_mut(&id) else { return false };
        let Some(agent) = self.agents.get_mut(&record.agent_id) else { return false };
        let more = agent.info.resources.describe(more.clone());
        agent.offered += &more;
        record.resources += more;
        turn.changed(Change::Offer(record.framework_id.clone(), record.agent_id.clone(), id));
        true
    }

    /// Starts the time for the answer to an offer, and returns the offer as its framework receives it.
    fn publish_offer(&mut self, turn: &mut Turn<'_>, id: OfferId) -> Option<Offer> {
        let record = self.offers.outstanding.get_mut(&id)?;
        record.held = false;
        if std::mem::replace(&mut record.made_at, turn.now) != turn.now {
            turn.changed(Change::Offer(record.framework_id.clone(), record.agent_id.clone(), id.clone()));
        }
        let OfferRecord { framework_id, agent_id, role, resources, .. } = record.clone();
        let agent = self.agents.get(&agent_id)?;
        if let Some(timeout) = self.config.offer_timeout {
            self.timers.set(Timer::Offer(id.clone()), turn.now + timeout);
        }
        Some(Offer {
            domain: agent.info.domain.clone(),
            unavailability: self.inverse_offers.unavailability(&agent_id),
            id,
            hostname: agent.info.hostname.clone(),
            address: short_text(agent.pid.address()),
            attributes: agent.info.attributes.clone(),
            executor_ids: agent.executors_of(&framework_id).cloned().collect(),
            framework_id,
            agent_id,
            role,
            resources,
        })
    }

    /// Removes an offer. Its resources stay allocated: the caller uses them or returns them to the allocator.
    pub(super) fn remove_offer(&mut self, turn: &mut Turn<'_>, id: &OfferId) -> Option<OfferRecord> {
        let offer = self.offers.outstanding.remove(id)?;
        self.timers.cancel(&Timer::Offer(id.clone()));
        if let Some(framework) = self.frameworks.get_mut(&offer.framework_id) {
            framework.offers.remove(id);
        }
        if let Some(agent) = self.agents.get_mut(&offer.agent_id) {
            agent.remove_offer(id, &offer.resources);
        }
        turn.changed(Change::Offer(offer.framework_id.clone(), offer.agent_id.clone(), id.clone()));
        Some(offer)
    }

    /// Returns the resources of an offer to the allocator, which offers them to others. `declined` has the filters of the
    /// framework, unless the master has withdrawn the offer.
    fn return_offer(&mut self, turn: &mut Turn<'_>, id: &OfferId, declined: Option<Filters>) {
        let Some(offer) = self.remove_offer(turn, id) else { return };
        let OfferRecord { framework_id, agent_id, role, resources, .. } = offer;
        let refuse = declined.map(|filters| self.pace.decline_duration(turn.now, filters));
        self.allocator.recover(turn.now, &framework_id, &role, &agent_id, &resources, refuse);
        self.pace.allocate_after_call(&mut self.timers, turn.now, &framework_id);
    }

    /// Handles offers that a framework declines.
    pub(super) fn decline(
        &mut self,
        turn: &mut Turn<'_>,
        id: &FrameworkId,
        offer_ids: &[OfferId],
        filters: Filters,
    ) {
        self.counters.count("messages_decline_offers");
        for offer_id in offer_ids {
            if self.offers.of_framework(offer_id, id).is_some() {
                self.counters.count("offers_declined");
                if let Some(framework) = self.frameworks.get_mut(id) {
                    framework.counters.offer_declined();
                }
                self.return_offer(turn, offer_id, Some(filters));
            } else {
                tracing::debug!(%offer_id, framework_id = %id, "ignoring a declined offer that is not outstanding");
            }
        }
    }

    /// Withdraws an offer that its framework has not used.
    pub(super) fn rescind(&mut self, turn: &mut Turn<'_>, id: &OfferId) {
        let framework_id =
            self.offers.get(id).filter(|offer| !offer.held).map(|offer| offer.framework_id.clone());
        self.return_offer(turn, id, None);
        if let Some(framework) = framework_id.and_then(|framework_id| self.frameworks.get_mut(&framework_id))
            && framework.send(turn, Event::Rescind(id.clone()))
        {
            self.counters.count("offers_rescinded");
        }
    }

    pub(super) fn rescind_offers_of_agent(&mut self, turn: &mut Turn<'_>, id: &AgentId) {
        let offers = self.agents.get(id).map(|agent| agent.offers.clone()).unwrap_or_default();
        for offer_id in offers {
            self.rescind(turn, &offer_id);
        }
    }

    /// Returns all offers of a framework to the allocator, and drops its gangs and its inverse offers. `notify`: the
    /// framework receives an event for each offer.
    pub(super) fn return_offers_of_framework(&mut self, turn: &mut Turn<'_>, id: &FrameworkId, notify: bool) {
        self.cancel_gangs(turn, id);
        self.inverse_offers.reset_framework(id);
        let offers = self.frameworks.get(id).map(|framework| framework.offers.clone()).unwrap_or_default();
        for offer_id in offers {
            if notify {
                self.rescind(turn, &offer_id);
            } else {
                self.return_offer(turn, &offer_id, None);
            }
        }
    }

    /// Schedules an allocation for resources that tasks or quotas have released. They may change the plans of gangs.
    pub(in crate::core) fn allocate_released(&mut self, now: Time) {
        self.gangs.plan_again();
        self.pace.allocate_soon(&mut self.timers, now);
    }
}

/// Formats an ID or an address with one allocation. `to_string` needs several, because it starts without capacity.
fn short_text(value: impl Display) -> String {
    let mut text = String::with_capacity(56);
    write!(text, "{value}").expect("a string takes all text");
    text
}

/// Returns how long a framework rejects the resources of an offer; zero if it sets no filter.
fn refuse_duration(filters: Filters) -> Duration {
    filters.refuse.min(Filters::MAX_REFUSE)
}
