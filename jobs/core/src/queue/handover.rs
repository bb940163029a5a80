//! Large jobs hand their agents over to each other. Emptying the agents for one such job leaves them half idle for hours, so
//! the next large job gets the agents before small jobs fill them again. The longer the emptying has taken, the longer this
//! *handover period* lasts.

use std::cmp::Reverse;

use libactor::Time;

use super::agent_reservations::AgentKind;
use super::bookings::Tenure;
use super::handles::{QueueEditor, QueueView};
use super::order::QueueOrder;
use super::promotions::Contenders;
use super::search::HostSearch;
use super::waiting::Demand;
use crate::limits::{HANDOVER_PER_DRAIN, MAX_HANDOVER_PERIOD};
use crate::placement::Placer;

/// The period in which large jobs pass their agents on.
#[derive(Clone, Copy, Debug)]
pub(super) struct HandoverPeriod {
    pub(super) since: Time,
    pub(super) until: Time,
}

impl QueueView<'_> {
    /// Reports whether a batch job needs more than half of the agents' resources that suit it.
    fn is_large(&self, demand: &Demand) -> bool {
        let shape = demand.shape();
        let placer = Placer::new(&self.sites, demand.version(), []);
        let search = HostSearch::new(self, demand, &placer);
        let mut places = 0;
        let is_scarce = search.suitable_hosts().all(|host| {
            places += search.copies_in(host, host.total_load, || host.total.clone());
            places < 2 * shape.members as u64
        });
        is_scarce && demand.version().spec.batch().is_some()
    }

    /// Returns the handover period that a job with a firm reservation would open or continue if it started now.
    pub(super) fn handover_period(&self, demand: &Demand) -> Option<HandoverPeriod> {
        let drain = self.now.since(self.tables.jobs[demand.name()].reserved_since?);
        let length = drain.saturating_mul(HANDOVER_PER_DRAIN).min(MAX_HANDOVER_PERIOD);
        let inherited = self.queue.firm_jobs.get(demand.name()).copied().flatten();
        let period = inherited.unwrap_or(HandoverPeriod { since: self.now, until: self.now + length });
        (self.now < period.until && demand.tenure < Tenure::Unknown).then_some(period)
    }

    /// Reports whether a job can start by a time.
    fn is_ready_at(&self, demand: &Demand, time: Time) -> bool {
        let reached = self.reached_limits(demand);
        let placer = Placer::beside_active_tasks(&self.sites, demand.version());
        let search = HostSearch::new(self, demand, &placer);
        self.takes_turn(demand)
            && self.limit_opening(demand, &reached).at <= time
            && search.fits_eventually()
            && search.reserve(None, true).is_some_and(|one| one.start <= time)
    }

    /// Returns the large job that uses the agents of a large job after it.
    fn successor_of(&self, started: &Demand, period: HandoverPeriod) -> Option<&Demand> {
        if !self.is_large(started) {
            return None;
        }
        let kind = AgentKind::of(started);
        let contenders = Contenders::new(self, self.queue.heads());
        let mut order = QueueOrder::new(self, contenders.into(), self.queue.heads());
        let mut candidates = Vec::new();
        while let Some(turn) = order.next_turn(self) {
            let next = &self.queue.demands[&turn.rank.job];
            // A flood that fair share holds back must not take over the handover period of others.
            if order.may_promote() || next.standing().account == started.standing().account {
                candidates.push(next);
            }
        }
        // Small jobs fill the agents that a large job leaves free, so a still larger one would have to empty those again.
        candidates.sort_by_key(|next| (next.rank.queued_at > period.since, Reverse(next.shape().members)));
        candidates.into_iter().find(|next| {
            let _focus = self.focus.on(next.name());
            AgentKind::of(next) == kind
                && next.shape().members < 2 * started.shape().members
                && next.tenure < Tenure::Unknown
                && self.known_outlook(next) != Some(false)
                && self.is_large(next)
                && self.is_ready_at(next, started.tenure.end(self.now).max(period.until))
        })
    }
}

impl QueueEditor<'_> {
    /// Passes the firm reservation of a job that has started to the next job of its handover period, and returns that job.
    pub(super) fn hand_over(&mut self, started: &Demand, period: HandoverPeriod) -> Option<Demand> {
        let next = self.view().successor_of(started, period)?.clone();
        self.make_firm(next.name());
        self.queue.firm_jobs.insert(next.name().clone(), Some(period));
        Some(next)
    }
}
