//! Frees resources for planning frameworks, which do not wait for a grant of the allocator.

use allocator::{Grant, Withheld};
use libactor::Time;
use protocol::{AgentId, OfferId, Resources};

use super::OfferRecord;
use crate::core::limits::OFFER_PROTECTION;
use crate::core::turn::Turn;
use crate::core::{Change, Master};

/// The purpose for which a planning framework takes resources.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::core) enum Taker {
    Launch,
    Hold,
}

impl Master {
    /// Returns the offers of an agent that meet a condition.
    pub(in crate::core) fn offers_on(
        &self,
        agent_id: &AgentId,
        is_meant: impl Fn(&OfferRecord) -> bool,
    ) -> Vec<OfferId> {
        let all = self.agents.get(agent_id).into_iter().flat_map(|agent| &agent.offers);
        all.filter(|id| is_meant(&self.offers()[*id])).cloned().collect()
    }

    /// Reports whether the resources of an offer may be taken for a grant.
    fn yields_to(&self, now: Time, offer: &OfferRecord, grant: &Grant, taker: Taker) -> bool {
        if offer.framework_id == grant.framework_id {
            return !offer.held || taker == Taker::Launch;
        }
        if offer.held {
            return false;
        }
        // A framework that receives offers has lost against this one in the allocator's order. The launch for which a
        // hold has waited must not fail for a port that the hold could not name.
        let has_competed = taker == Taker::Launch
            && !self.frameworks()[&grant.framework_id].suppressed.contains(&grant.role)
            && !self.gangs.uses_whole_hold(grant);
        let is_protected = has_competed
            || self.frameworks()[&offer.framework_id].scheduling.gangs
            || self.ranking().is_guaranteed_against(&offer.role, &grant.role);
        !is_protected || now.since(offer.made_at) >= OFFER_PROTECTION
    }

    /// Returns the resources on the registered agent of a grant that are free, or in offers that yield to the grant.
    pub(in crate::core) fn obtainable(&self, now: Time, grant: &Grant, taker: Taker) -> Resources {
        let agent = &self.agents()[&grant.agent_id];
        let offers = agent.offers.iter().map(|id| &self.offers()[id]);
        let firm = offers.filter(|offer| !self.yields_to(now, offer, grant, taker));
        agent.unused().available_besides(&firm.map(|offer| &offer.resources).sum())
    }

    /// Frees the obtainable resources of a grant. The framework's own offers shrink, before those of others are rescinded.
    pub(in crate::core) fn obtain(&mut self, turn: &mut Turn<'_>, grant: &Grant, taker: Taker) {
        let mut offer_ids =
            self.offers_on(&grant.agent_id, |offer| self.yields_to(turn.now, offer, grant, taker));
        offer_ids
            .sort_by_key(|id| (self.offers()[id].framework_id != grant.framework_id, self.offers()[id].held));
        for offer_id in offer_ids {
            let agent = &self.agents()[&grant.agent_id];
            let missing = grant.resources.clone() - agent.unused().available_besides(&agent.offered);
            let offer = &self.offers()[&offer_id];
            let part = offer.resources.intersection(&missing);
            if offer.framework_id == grant.framework_id {
                self.reduce_offer(turn, &offer_id, &part);
            } else if !part.is_empty() {
                self.rescind(turn, &offer_id);
            }
        }
    }

    /// Returns a part of an offer to the allocator, without an event for the framework.
    pub(in crate::core) fn reduce_offer(&mut self, turn: &mut Turn<'_>, id: &OfferId, part: &Resources) {
        let Some(offer) = self.offers.outstanding.get_mut(id).filter(|_| !part.is_empty()) else { return };
        if offer.resources == *part {
            return self.return_offer(turn, id, None);
        }
        offer.resources -= part;
        if let Some(agent) = self.agents.get_mut(&offer.agent_id) {
            agent.offered -= part;
        }
        self.allocator.recover(turn.now, &offer.framework_id, &offer.role, &offer.agent_id, part, None);
        turn.changed(Change::Offer(offer.framework_id.clone(), offer.agent_id.clone(), id.clone()));
    }

    /// Rescinds the framework's own offers on any agent, until quotas allow a grant. The resources `offered` count as
    /// free although they are not: the part of the grant that is still in offers, or the guarantees that a loan may take.
    ///
    /// # Errors
    /// The quota that denies the grant even without these offers.
    pub(in crate::core) fn make_room_in_quotas(
        &mut self,
        turn: &mut Turn<'_>,
        grant: &Grant,
        offered: &Resources,
        taker: Taker,
    ) -> Result<(), Withheld> {
        while let Some(denial) = self.allocator.denied_by_quotas(&grant.role, &grant.resources, offered) {
            let helps = |id: &&OfferId| {
                let offer = &self.offers()[*id];
                let is_unrelated =
                    matches!(&denial, Withheld::RoleLimit(limited) if !offer.role.is_in(limited));
                !is_unrelated && self.yields_to(turn.now, offer, grant, taker)
            };
            let own = &self.frameworks()[&grant.framework_id].offers;
            let offer_id = own.iter().rfind(helps).cloned().ok_or(denial)?;
            self.rescind(turn, &offer_id);
        }
        Ok(())
    }
}
