//! An offer is used at most once, and tasks run only on offered resources.

use std::collections::{BTreeMap, BTreeSet};

use libactor::sim::SimEvent;
use libactor::{Pid, Time};
use protocol::messages::{AgentEvent, Call, Event, SchedulerCall};
use protocol::{AgentId, Offer, OfferId, Operation, Resources, TaskId, TaskInfo};

use super::Invariant;
use crate::Message;

/// Tracks outstanding offers, from messages alone.
#[derive(Debug, Default)]
pub struct OfferUse {
    offer_ids: BTreeSet<OfferId>,
    outstanding: BTreeMap<OfferId, OutstandingOffer>,
    /// The accepted tasks, and the index of their acceptance.
    accepted_tasks: BTreeMap<TaskId, usize>,
    acceptances: Vec<Acceptance>,
    launched: BTreeSet<TaskId>,
}

#[derive(Debug)]
struct OutstandingOffer {
    /// The scheduler that may use it.
    to: Pid,
    /// The master that made it. The offer is void when this master's term ends: the next leader does not know
    /// it, even if it is the same master.
    by: Pid,
    offer: Offer,
}

/// Offers that were accepted together.
#[derive(Debug)]
struct Acceptance {
    agent_id: AgentId,
    rest: Resources,
}

impl Invariant for OfferUse {
    fn observe(&mut self, _now: Time, event: &SimEvent<'_, Message>) {
        match event {
            SimEvent::Sent { from, to, message } => match message {
                Message::AgentEvent(AgentEvent::RunTask { task, .. }) => {
                    task.containers().iter().for_each(|one| self.task_sent(one));
                }
                message => match message.event() {
                    Some(Event::Offers(offers)) => {
                        offers.iter().for_each(|offer| self.offer_sent(from, to, offer));
                    }
                    Some(Event::Rescind(id)) => drop(self.outstanding.remove(id)),
                    _ => {}
                },
            },
            SimEvent::Delivered { from, to, message } => {
                if let Some(SchedulerCall { call, .. }) = message.scheduler_call() {
                    self.call_received(from, to, call);
                }
            }
            SimEvent::Started { pid } => self.outstanding.retain(|_, offer| offer.by != **pid),
            SimEvent::Ended { process } => self.outstanding.retain(|_, offer| offer.by.address() != *process),
        }
    }
}

impl OfferUse {
    fn offer_sent(&mut self, by: &Pid, to: &Pid, offer: &Offer) {
        let id = &offer.id;
        assert!(self.offer_ids.insert(id.clone()), "offer {id} is made twice");
        assert!(!offer.resources.is_empty(), "offer {id} is empty");
        let fits = offer.resources.iter().all(|resource| resource.allocatable_to(&offer.role));
        assert!(fits, "offer {id} has resources {} for role {}", offer.resources, offer.role);
        let outstanding = OutstandingOffer { to: to.clone(), by: by.clone(), offer: offer.clone() };
        self.outstanding.insert(id.clone(), outstanding);
    }

    fn call_received(&mut self, from: &Pid, master: &Pid, call: &Call) {
        match call {
            Call::Decline { offer_ids, .. } => {
                for id in offer_ids {
                    self.take(from, master, id);
                }
            }
            Call::Accept { offer_ids, operations, .. } => {
                self.offers_accepted(from, master, offer_ids, operations);
            }
            _ => {}
        }
    }

    /// Removes an offer if it was made by this master to this scheduler.
    fn take(&mut self, from: &Pid, master: &Pid, id: &OfferId) -> Option<Offer> {
        let outstanding = self.outstanding.get(id)?;
        if outstanding.to != *from || outstanding.by != *master {
            return None;
        }
        self.outstanding.remove(id).map(|outstanding| outstanding.offer)
    }

    fn offers_accepted(&mut self, from: &Pid, master: &Pid, offer_ids: &[OfferId], operations: &[Operation]) {
        let offers: Vec<Option<Offer>> = offer_ids.iter().map(|id| self.take(from, master, id)).collect();
        let Some(offers) = offers.into_iter().collect::<Option<Vec<Offer>>>() else { return };
        let Some(first) = offers.first() else { return };
        if offers.iter().any(|offer| offer.agent_id != first.agent_id) {
            return;
        }
        let mut rest = crate::resource_changes::combine(&offers);
        // Simulated frameworks launch tasks after their changes.
        for operation in operations {
            if let Operation::Change { change, .. } = operation {
                rest = change.apply(&rest).unwrap_or(rest);
            }
        }
        self.acceptances.push(Acceptance { agent_id: first.agent_id.clone(), rest });
        for task in operations.iter().flat_map(Operation::tasks) {
            self.accepted_tasks.insert(task.task_id.clone(), self.acceptances.len() - 1);
        }
    }

    fn task_sent(&mut self, task: &TaskInfo) {
        let id = &task.task_id;
        assert!(self.launched.insert(id.clone()), "task {id} is launched twice");
        let Some(acceptance) = self.accepted_tasks.get(id) else { panic!("task {id} runs without an offer") };
        let acceptance = &mut self.acceptances[*acceptance];
        assert_eq!(acceptance.agent_id, task.agent_id, "task {id} runs on another agent than offered");
        let enough = acceptance.rest.contains(&task.resources);
        assert!(
            enough,
            "task {id} uses {}, but only {} are left of the offers",
            task.resources, acceptance.rest
        );
        acceptance.rest -= &task.resources;
    }
}
