//! Inverse offers for maintenance. They ask each framework that has tasks, executors or offers on a scheduled agent to release
//! them. The answers only inform operators, and the next master asks again. Source: Mesos, `docs/maintenance.md`.

use std::collections::{BTreeMap, BTreeSet};

use libactor::Time;
use protocol::messages::Event;
use protocol::{AgentId, Filters, FrameworkId, InverseOffer, OfferId, Resources, Unavailability, UnixTime};

use super::refuse_duration;
use crate::core::Master;
use crate::core::agents::Agent;
use crate::core::turn::Turn;
use registry::{MachineId, Maintenance};

/// The last answer of a framework to the inverse offers for an agent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InverseOfferAnswer {
    pub framework_id: FrameworkId,
    pub accepted: bool,
    pub time: UnixTime,
}

/// The machines in the maintenance schedule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MaintenanceStatus {
    /// Machines that are still up, with the answers for their agents.
    pub draining: Vec<(MachineId, Vec<InverseOfferAnswer>)>,
    pub down: BTreeSet<MachineId>,
}

/// Agents with scheduled maintenance, and the inverse offers for them.
#[derive(Debug, Default)]
pub(in crate::core) struct InverseOffers {
    /// An index of the registry's schedule.
    windows: BTreeMap<MachineId, Unavailability>,
    /// The machine of each scheduled agent.
    machines: BTreeMap<AgentId, MachineId>,
    negotiations: BTreeMap<FrameworkId, BTreeMap<AgentId, Negotiation>>,
    /// The agent of each outstanding inverse offer.
    outstanding: BTreeMap<OfferId, AgentId>,
}

/// The inverse offers to one framework for one window of one agent.
#[derive(Debug)]
struct Negotiation {
    window: Unavailability,
    /// The inverse offer that is not answered yet, and when it was sent.
    offer: Option<(OfferId, Time)>,
    answer: Option<InverseOfferAnswer>,
    filtered_until: Time,
}

impl InverseOffers {
    /// Replaces the schedule. Registered agents must be located again.
    pub(in crate::core) fn set_schedule(&mut self, maintenance: &Maintenance) {
        self.windows.clear();
        for window in &maintenance.windows {
            let period = Unavailability { start: window.start, duration: window.duration };
            self.windows.extend(window.machines.iter().map(|machine| (machine.clone(), period)));
        }
    }

    /// Looks up the machine of an agent in the schedule.
    pub(in crate::core) fn locate(&mut self, agent: &Agent) {
        self.machines.remove(&agent.id);
        if !self.windows.is_empty() {
            let mut names = MachineId::matching(&agent.info.hostname, agent.pid.address().ip()).into_iter();
            let machine = names.find(|machine| self.windows.contains_key(machine));
            self.machines.extend(machine.map(|machine| (agent.id.clone(), machine)));
        }
    }

    pub(in crate::core) fn unavailability(&self, agent_id: &AgentId) -> Option<Unavailability> {
        self.windows.get(self.machines.get(agent_id)?).copied()
    }

    /// Drops the inverse offers and filters of a framework, so that its next scheduler is asked again.
    pub(super) fn reset_framework(&mut self, id: &FrameworkId) {
        for negotiation in self.negotiations.get_mut(id).into_iter().flat_map(BTreeMap::values_mut) {
            negotiation.filtered_until = Time::default();
            if let Some((offer_id, _)) = negotiation.offer.take() {
                self.outstanding.remove(&offer_id);
            }
        }
    }
}

impl Master {
    /// Applies a new schedule. Offers and inverse offers with an outdated window are replaced.
    pub(in crate::core) fn announce_schedule(&mut self, turn: &mut Turn<'_>) {
        let state = &mut self.inverse_offers;
        let agents = self.agents.registered();
        let before: Vec<_> = agents.keys().map(|id| state.unavailability(id)).collect();
        state.set_schedule(&self.registry.maintenance);
        agents.values().for_each(|agent| state.locate(agent));
        let changed = agents.keys().zip(before).filter(|(id, before)| state.unavailability(id) != *before);
        for id in changed.map(|(id, _)| id.clone()).collect::<Vec<_>>() {
            self.rescind_offers_of_agent(turn, &id);
            self.pace.allocate_soon(&mut self.timers, turn.now);
        }
        self.update_inverse_offers(turn);
    }

    /// Rescinds the inverse offers that are outdated, and sends those that are due.
    pub(super) fn update_inverse_offers(&mut self, turn: &mut Turn<'_>) {
        self.inverse_offers.machines.retain(|id, _| self.agents.get(id).is_some());
        self.rescind_inverse_offers(turn);
        let InverseOffers { windows, machines, negotiations, outstanding } = &mut self.inverse_offers;
        let mut offers = Vec::new();
        for (agent_id, machine) in &*machines {
            let (Some(agent), Some(&window)) = (self.agents.connected(agent_id), windows.get(machine)) else {
                continue;
            };
            let offered =
                agent.offers.iter().filter_map(|id| self.offers.get(id)).map(|offer| &offer.framework_id);
            let users = agent.tasks.iter().map(|key| &key.0).chain(agent.executors.keys().map(|key| &key.0));
            for framework_id in users.chain(offered).cloned().collect::<BTreeSet<_>>() {
                let new = Negotiation { window, offer: None, answer: None, filtered_until: turn.now };
                let negotiation = negotiations
                    .entry(framework_id.clone())
                    .or_default()
                    .entry(agent_id.clone())
                    .or_insert(new);
                let connected = self.frameworks.get(&framework_id).is_some_and(|one| one.pid.is_some());
                if connected && negotiation.offer.is_none() && negotiation.filtered_until <= turn.now {
                    let id = self.offers.next_id(&self.info.id);
                    negotiation.offer = Some((id.clone(), turn.now));
                    outstanding.insert(id.clone(), agent_id.clone());
                    offers.push(InverseOffer {
                        id,
                        framework_id,
                        agent_id: agent_id.clone(),
                        unavailability: window,
                        resources: Resources::new(),
                    });
                }
            }
        }
        self.send_in_batches(turn, offers, |offer| &offer.framework_id, Event::InverseOffers);
    }

    fn rescind_inverse_offers(&mut self, turn: &mut Turn<'_>) {
        let state = &mut self.inverse_offers;
        let now = turn.now;
        let has_expired =
            |sent: Time| self.config.offer_timeout.is_some_and(|timeout| now.since(sent) >= timeout);
        let mut negotiations = std::mem::take(&mut state.negotiations);
        negotiations.retain(|framework_id, by_agent| {
            let Some(framework) = self.frameworks.get_mut(framework_id) else { return false };
            by_agent.retain(|agent_id, negotiation| {
                let is_current = state.unavailability(agent_id) == Some(negotiation.window);
                if let Some((id, _)) =
                    negotiation.offer.take_if(|(_, sent)| !is_current || has_expired(*sent))
                {
                    state.outstanding.remove(&id);
                    framework.send(turn, Event::RescindInverseOffer(id));
                }
                is_current
            });
            !by_agent.is_empty()
        });
        state.negotiations = negotiations;
    }

    /// Records the answer of a framework. Unknown inverse offers are ignored, as in Mesos. No answer changes a preemption.
    pub(in crate::core) fn answer_inverse_offers(
        &mut self,
        turn: &Turn<'_>,
        framework_id: &FrameworkId,
        ids: &[OfferId],
        filters: Filters,
        accepted: bool,
    ) {
        let InverseOffers { negotiations, outstanding, .. } = &mut self.inverse_offers;
        let Some(by_agent) = negotiations.get_mut(framework_id) else { return };
        for id in ids {
            if let Some(negotiation) = outstanding.get(id).and_then(|agent_id| by_agent.get_mut(agent_id))
                && negotiation.offer.take_if(|(own, _)| own == id).is_some()
            {
                outstanding.remove(id);
                negotiation.filtered_until = turn.now + refuse_duration(filters);
                negotiation.answer = Some(InverseOfferAnswer {
                    framework_id: framework_id.clone(),
                    accepted,
                    time: turn.unix_time(),
                });
            }
        }
    }

    /// Returns the scheduled machines with the answers of the frameworks.
    pub fn maintenance_status(&self) -> MaintenanceStatus {
        let mut answers: BTreeMap<&MachineId, Vec<InverseOfferAnswer>> = BTreeMap::new();
        for (agent_id, negotiation) in self.inverse_offers.negotiations.values().flatten() {
            if let Some(machine) = self.inverse_offers.machines.get(agent_id) {
                answers.entry(machine).or_default().extend(negotiation.answer.clone());
            }
        }
        let with_answers =
            |machine: &MachineId| (machine.clone(), answers.remove(machine).unwrap_or_default());
        let maintenance = self.maintenance();
        MaintenanceStatus {
            draining: maintenance.draining().map(with_answers).collect(),
            down: maintenance.down.clone(),
        }
    }
}
