//! Offers go to frameworks that want them, and only resources of connected, active agents are offered.
//!
//! A framework gets no offers for roles that it has suppressed, and none for resources that it has declined until
//! its filter expires. Free resources are offered within a few seconds if any framework wants them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use libactor::sim::SimEvent;
use libactor::{Pid, Time};
use protocol::messages::{AgentCall, AgentEvent, Call, Event};
use protocol::{AgentId, Filters, Offer, OfferId, Resources, Role, Scalar};
use registry::{Operation, State};

use super::Invariant;
use crate::history::SharedHistory;
use crate::message::GroupMessage;
use crate::{Message, SimulatedCluster};

/// Number of consecutive checks, without any offer in between, at which an agent may have free resources that a
/// framework wants.
const MAX_IDLE_CHECKS: u32 = 8;
/// Minimum duration of a filter: the allocation interval.
const SHORTEST_FILTER: Duration = Duration::from_secs(1);

/// Checks who gets offers.
#[derive(Debug)]
pub struct OfferDemand {
    history: SharedHistory,
    /// By master and scheduler.
    demands: BTreeMap<(Pid, Pid), Demand>,
    /// Outstanding offers, with their masters.
    offers: BTreeMap<OfferId, (Pid, Offer)>,
    /// The agents that an operator has deactivated, by master.
    deactivated: BTreeMap<Pid, BTreeSet<AgentId>>,
    /// Number of consecutive checks at which an agent had free resources that a framework wanted.
    idle: BTreeMap<(Pid, AgentId), u32>,
}

#[derive(Debug)]
struct Demand {
    suppressed: BTreeSet<Role>,
    /// Roles for which offers are neither expected nor wrong.
    maybe_suppressed: BTreeSet<Role>,
    declined: Vec<Declined>,
}

/// Resources that a framework does not want for some time.
#[derive(Debug)]
struct Declined {
    agent_id: AgentId,
    role: Role,
    /// Absent if the framework has used an unknown part of an offer.
    resources: Option<Resources>,
    until: Time,
    /// Whether the master may have forgotten the filter, because the agent has registered again.
    is_doubtful: bool,
}

impl Declined {
    fn covers(&self, now: Time, agent_id: &AgentId, role: &Role, resources: &Resources) -> bool {
        let same = self.agent_id == *agent_id && self.role == *role && self.until > now;
        same && self.resources.as_ref().is_some_and(|declined| declined.contains(resources))
    }
}

impl OfferDemand {
    pub fn new(history: SharedHistory) -> Self {
        let (demands, offers, deactivated, idle) = Default::default();
        Self { history, demands, offers, deactivated, idle }
    }

    fn offer_sent(&mut self, now: Time, master: &Pid, to: &Pid, offer: &Offer) {
        let Offer { id, agent_id, role, resources, .. } = offer;
        self.offers.insert(id.clone(), (master.clone(), offer.clone()));
        self.idle.remove(&(master.clone(), agent_id.clone()));
        let history = self.history.borrow();
        let Some((_, registration)) = history.registered(master, agent_id) else {
            panic!("{id} has resources of agent {agent_id}, which is not registered")
        };
        assert!(registration.disconnected.is_none(), "{id} has resources of the disconnected {agent_id}");
        let deactivated = self.deactivated.get(master).is_some_and(|agents| agents.contains(agent_id));
        assert!(!deactivated, "{id} has resources of agent {agent_id}, which is deactivated");
        let Some(session) = history.session(master, to) else {
            panic!("{to} gets {id} without subscription")
        };
        assert!(session.roles.contains(role), "{to} gets {id} for role {role}, but has {:?}", session.roles);
        let Some(demand) = self.demands.get(&(master.clone(), to.clone())) else { return };
        assert!(!demand.suppressed.contains(role), "{to} gets {id} for the suppressed role {role}");
        let mut declined = demand.declined.iter().filter(|declined| !declined.is_doubtful);
        let declined = declined.find(|declined| declined.covers(now, agent_id, role, resources));
        assert!(declined.is_none(), "{to} gets {id} with {resources}, but has {declined:?}");
    }

    fn framework_called(&mut self, now: Time, from: &Pid, to: &Pid, call: &Call, roles: &BTreeSet<Role>) {
        let Some(demand) = self.demands.get_mut(&(to.clone(), from.clone())) else { return };
        demand.declined.retain(|declined| declined.until > now);
        let named = |named: &BTreeSet<Role>| {
            if named.is_empty() {
                roles.clone()
            } else if named.is_subset(roles) {
                named.clone()
            } else {
                BTreeSet::new()
            }
        };
        match call {
            Call::Suppress { roles } => demand.suppressed.extend(named(roles)),
            Call::Revive { roles } => {
                let roles = named(roles);
                demand.suppressed.retain(|role| !roles.contains(role));
                demand.maybe_suppressed.retain(|role| !roles.contains(role));
                demand.declined.retain(|declined| !roles.contains(&declined.role));
            }
            Call::Decline { offer_ids, filters } => self.returned(now, (to, from), offer_ids, *filters, true),
            Call::Accept { offer_ids, filters, .. } => {
                self.returned(now, (to, from), offer_ids, *filters, false);
            }
            _ => {}
        }
    }

    fn returned(&mut self, now: Time, key: (&Pid, &Pid), ids: &[OfferId], filters: Filters, whole: bool) {
        let Some(demand) = self.demands.get_mut(&(key.0.clone(), key.1.clone())) else { return };
        let history = self.history.borrow();
        let Some(session) = history.session(key.0, key.1) else { return };
        for id in ids {
            // A framework can return only its own offers.
            let own = |(by, offer): &(Pid, Offer)| by == key.0 && offer.framework_id == session.framework_id;
            if !self.offers.get(id).is_some_and(own) {
                continue;
            }
            let Some((_, offer)) = self.offers.remove(id).filter(|_| !filters.refuse.is_zero()) else {
                continue;
            };
            demand.declined.push(Declined {
                agent_id: offer.agent_id,
                role: offer.role,
                resources: whole.then_some(offer.resources),
                until: now + filters.refuse.max(SHORTEST_FILTER),
                is_doubtful: false,
            });
        }
    }

    /// The master may forget the filters on an agent that has changed.
    fn agent_changed(&mut self, master: &Pid, id: &AgentId) {
        for (_, demand) in self.demands.iter_mut().filter(|((by, _), _)| by == master) {
            let own = demand.declined.iter_mut().filter(|declined| declined.agent_id == *id);
            own.for_each(|declined| declined.is_doubtful = true);
        }
    }

    fn term_started(&mut self, master: &Pid, state: &State) {
        let admitted = state.admitted.iter().map(|(id, agent)| (id, &agent.settings));
        let unreachable = state.unreachable.iter().map(|(id, agent)| (id, &agent.settings));
        let deactivated = admitted.chain(unreachable).filter(|(_, settings)| settings.deactivated);
        self.deactivated.insert(master.clone(), deactivated.map(|(id, _)| id.clone()).collect());
    }

    fn committed(&mut self, master: &Pid, operation: &Operation) {
        if let Operation::RemoveFramework { framework_id, .. } = operation {
            let history = self.history.borrow();
            let of =
                |scheduler: &Pid| history.session(master, scheduler).map(|session| &session.framework_id);
            self.demands.retain(|(by, scheduler), _| by != master || of(scheduler) != Some(framework_id));
            self.offers.retain(|_, (by, offer)| by != master || offer.framework_id != *framework_id);
        }
        let deactivated = self.deactivated.entry(master.clone()).or_default();
        match operation {
            Operation::DeactivateAgent { agent_id }
            | Operation::DrainAgent { agent_id, .. }
            | Operation::MarkAgentGone { agent_id, .. } => {
                deactivated.insert(agent_id.clone());
            }
            Operation::ReactivateAgent { agent_id } => {
                deactivated.remove(agent_id);
            }
            _ => {}
        }
    }

    fn message_sent(&mut self, now: Time, from: &Pid, to: &Pid, message: &Message) {
        if let Message::AgentEvent(
            AgentEvent::Registered { agent_id, .. } | AgentEvent::Reregistered { agent_id, .. },
        ) = message
        {
            return self.agent_changed(from, agent_id);
        }
        match message.event() {
            Some(Event::Offers(offers)) => {
                offers.iter().for_each(|offer| self.offer_sent(now, from, to, offer));
            }
            Some(Event::Subscribed { .. }) => {
                let roles = self
                    .history
                    .borrow()
                    .session(from, to)
                    .map(|it| (it.suppressed.clone(), it.maybe_suppressed.clone()));
                let (suppressed, maybe_suppressed) = roles.unwrap_or_default();
                let demand = Demand { suppressed, maybe_suppressed, declined: Vec::new() };
                self.demands.insert(((*from).clone(), (*to).clone()), demand);
                // Offers to the previous scheduler are void without further notice.
                let id = self.history.borrow().session(from, to).map(|it| it.framework_id.clone());
                self.offers.retain(|_, (_, offer)| Some(&offer.framework_id) != id.as_ref());
            }
            Some(Event::Rescind(id)) => drop(self.offers.remove(id)),
            _ => {}
        }
    }

    /// Checks that no framework has an offer with resources of an agent that left some time ago.
    fn check_rescinded(&self, now: Time, master: &Pid) {
        let history = self.history.borrow();
        for (id, (_, offer)) in self.offers.iter().filter(|(_, (by, _))| by == master) {
            let left = history.registered(master, &offer.agent_id).and_then(|(_, agent)| agent.disconnected);
            let long_ago = left.is_some_and(|at| at + Duration::from_secs(2) < now);
            let subscribed = history.is_subscribed(master, &offer.framework_id);
            assert!(!long_ago || !subscribed, "{id} is not rescinded, though {} has left", offer.agent_id);
        }
    }

    /// Returns a framework that wants some of an agent's free resources.
    fn interested(&self, now: Time, master: &Pid, agent_id: &AgentId, free: &Resources) -> Option<&Pid> {
        let history = self.history.borrow();
        let demands = self.demands.iter().filter(|((by, _), _)| by == master);
        let mut interested = demands.filter(|((_, scheduler), demand)| {
            let session = history.session(master, scheduler).filter(|it| it.disconnected.is_none());
            session.is_some_and(|session| {
                session.roles.difference(&demand.suppressed).any(|role| {
                    let free = free.allocatable_to(role);
                    let enough =
                        free.cpus() >= Scalar::from_millis(10) || free.mem() >= Scalar::from_units(32);
                    let unwanted = |declined: &Declined| match declined.resources {
                        Some(_) => declined.covers(now, agent_id, role, &free),
                        None => declined.agent_id == *agent_id && declined.until > now,
                    };
                    enough && !demand.maybe_suppressed.contains(role) && !demand.declined.iter().any(unwanted)
                })
            })
        });
        interested.next().map(|((_, scheduler), _)| scheduler)
    }
}

impl Invariant for OfferDemand {
    fn observe(&mut self, now: Time, event: &SimEvent<'_, Message>) {
        match event {
            SimEvent::Sent { from, to, message } => self.message_sent(now, from, to, message),
            SimEvent::Delivered { from, to, message } => match message {
                Message::Group(GroupMessage::Lead { state, .. }) => self.term_started(to, state),
                Message::Group(GroupMessage::Committed { operations, .. }) => {
                    operations.iter().for_each(|operation| self.committed(to, operation));
                }
                Message::Agent(AgentCall::UpdateResources { .. } | AgentCall::OperationStatus { .. }) => {
                    let id = self.history.borrow().registration(to, from).map(|it| it.id.clone());
                    id.into_iter().for_each(|id| self.agent_changed(to, &id));
                }
                message => {
                    let history = self.history.clone();
                    let history = history.borrow();
                    if let Some(call) = history.valid_call(from, to, message)
                        && let Some(session) = history.session(to, from)
                    {
                        self.framework_called(now, from, to, call, &session.roles);
                    }
                }
            },
            SimEvent::Started { pid } => {
                self.demands.retain(|(master, _), _| master != *pid);
                self.offers.retain(|_, (master, _)| master != *pid);
            }
            SimEvent::Ended { .. } => {}
        }
    }

    fn check(&mut self, cluster: &SimulatedCluster) {
        let now = cluster.sim().now();
        let mut idle = BTreeMap::new();
        for master in cluster.leading_masters() {
            let pid = master.pid();
            let process = master.pid().address();
            let recent = now - Duration::from_secs(10);
            if !self.history.borrow().faults.longest_outage(process, process, recent, now).is_zero() {
                continue; // A suspended master offers nothing.
            }
            self.check_rescinded(now, pid);
            if !master.machine().quotas().is_empty() {
                continue; // Quotas keep resources free.
            }
            for agent in master.agents().into_iter().filter(|agent| agent.active) {
                // Not every framework is offered shared volumes.
                let free = (agent.total - agent.used - agent.offered).filtered(|one| !one.is_shared());
                let Some(scheduler) = self.interested(now, pid, &agent.id, &free) else { continue };
                let key = (pid.clone(), agent.id.clone());
                let checks = self.idle.get(&key).copied().unwrap_or_default() + 1;
                assert!(
                    checks <= MAX_IDLE_CHECKS,
                    "{free} of agent {} are not offered, though {scheduler} wants them",
                    agent.id
                );
                idle.insert(key, checks);
            }
        }
        self.idle = idle;
    }
}
