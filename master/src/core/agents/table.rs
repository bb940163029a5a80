//! The states of an agent, and every transition between them.
//!
//! ```text
//!   Register                                            Reregister
//!      │                                                    │
//!      ▼       AdmitAgent             MarkAgentReachable (*)▼
//!  ADMITTING ─────────────► REGISTERED ◄───────────────── RETURNING ◄─── RECOVERED, UNREACHABLE, unknown
//!      │                    │   ▲    │                      │
//!      │ process exits      ▼   │    │                      └─ process exits ─► RECOVERED
//!      ▼                disconnected │
//!  WITHDRAWN                         │ unregisters, stops responding, is replaced by another agent,
//!      │                             │ its machine goes down, an operator marks it gone
//!      │ RemoveAgent                 ▼
//!      ▼          RemoveAgent             MarkAgentUnreachable
//!   REMOVED ◄──────────────────── LEAVING ────────────────────► UNREACHABLE ◄─ timeout ─ RECOVERED
//!                                    │
//!                                    │ MarkAgentGone
//!                                    ▼
//!                                   GONE ◄─ an operator ─ RECOVERED, UNREACHABLE
//! ```
//! Arrows with the name of an operation are taken when the registry has committed it. (*) An agent that the
//! registry admits with the same description is registered at once: a new master meets all its agents at the
//! same time.
//!
//! | state | where it is stored |
//! |---|---|
//! | RECOVERED, UNREACHABLE, GONE | in the registry alone, not here |
//! | ADMITTING, RETURNING | `arriving` |
//! | REGISTERED, connected or not | `registered` |
//! | LEAVING | `registered`, with `leaving` set and the reason in `departing` |
//! | WITHDRAWN | `withdrawn`: admitted, but its process exited before it learned its ID |
//! | REMOVED | `removed`: the registry does not remember these |
//!
//! So an agent cannot be in two of these states, and it has at most one pending arrival and one pending
//! departure. It can have both: an operator may mark an agent gone while it returns, and the registry commits
//! the operations in the order in which they were sent.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use libactor::Pid;
use protocol::version::NodeVersion;
use protocol::{AgentId, AgentInfo, MasterId, UnixTime};

use super::Agent;
use super::removal_queue::RemovalQueue;
use super::reregistration::Reregistration;
use crate::core::bounded_map::BoundedMap;
use crate::core::limits::MAX_REMOVED_AGENTS;
use allocator::hashed_map::HashedMap;
use registry::State;

/// The agents of a master.
#[derive(Debug)]
pub(in crate::core) struct Agents {
    registered: BTreeMap<AgentId, Agent>,
    /// Agents whose process waits for the registry.
    arriving: BTreeMap<AgentId, Arrival>,
    /// Why agents leave, until the registry has recorded it.
    departing: BTreeMap<AgentId, Departure>,
    withdrawn: BTreeSet<AgentId>,
    /// Registered agents that the registry holds as unreachable, until it has committed the operation that
    /// follows.
    superseded: BTreeSet<AgentId>,
    removed: BoundedMap<AgentId, ()>,
    /// Agents by address. An address has one agent, registered or arriving.
    by_pid: HashedMap<Pid, AgentId>,
    next_number: u64,
    /// Agents that are due to become unreachable.
    pub(super) removal_queue: RemovalQueue,
    /// Agents whose drain may have made progress in this turn.
    pub(super) drains_to_check: BTreeSet<AgentId>,
    /// How many agents the registry admitted when this master started.
    pub(super) recovered_at_start: usize,
    /// This master has asked to be replaced, because too many recovered agents did not return.
    pub(in crate::core) resigned: bool,
}

/// An agent whose process waits for the registry.
#[derive(Clone, Debug)]
pub(super) enum Arrival {
    Admission { pid: Pid, version: NodeVersion },
    Return(Reregistration),
}

/// Why an agent leaves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::core) enum Departure {
    /// The agent does not respond. It may return with its tasks.
    Unreachable,
    /// The agent has left for good, for this reason.
    Removed(&'static str),
    /// An operator has marked the agent gone.
    Gone,
}

impl Arrival {
    fn pid(&self) -> &Pid {
        match self {
            Self::Admission { pid, .. } => pid,
            Self::Return(agent) => &agent.pid,
        }
    }
}

impl Default for Agents {
    fn default() -> Self {
        Self {
            registered: BTreeMap::new(),
            arriving: BTreeMap::new(),
            departing: BTreeMap::new(),
            withdrawn: BTreeSet::new(),
            superseded: BTreeSet::new(),
            removed: BoundedMap::new(MAX_REMOVED_AGENTS),
            by_pid: HashedMap::default(),
            next_number: 0,
            removal_queue: RemovalQueue::default(),
            drains_to_check: BTreeSet::new(),
            recovered_at_start: 0,
            resigned: false,
        }
    }
}

/// Reads the table.
impl Agents {
    pub(in crate::core) fn registered(&self) -> &BTreeMap<AgentId, Agent> {
        &self.registered
    }

    pub(in crate::core) fn registered_mut(&mut self) -> impl Iterator<Item = &mut Agent> {
        self.registered.values_mut()
    }

    /// Returns a registered agent.
    pub(in crate::core) fn get(&self, id: &AgentId) -> Option<&Agent> {
        self.registered.get(id)
    }

    /// Returns a registered agent.
    pub(in crate::core) fn get_mut(&mut self, id: &AgentId) -> Option<&mut Agent> {
        self.registered.get_mut(id)
    }

    /// Returns a registered agent that is connected.
    pub(in crate::core) fn connected(&self, id: &AgentId) -> Option<&Agent> {
        self.registered.get(id).filter(|agent| agent.connected)
    }

    /// Returns the registered agent that sends from an address, connected or not.
    pub(super) fn sender(&mut self, pid: &Pid) -> Option<&mut Agent> {
        self.registered.get_mut(self.by_pid.get(pid)?)
    }

    /// Reports whether the process at this address waits to be admitted as a new agent.
    pub(super) fn is_admitting(&self, pid: &Pid) -> bool {
        let arrival = self.by_pid.get(pid).and_then(|id| self.arriving.get(id));
        matches!(arrival, Some(Arrival::Admission { .. }))
    }

    /// Reports whether the process of an agent waits for the registry.
    pub(super) fn is_arriving(&self, id: &AgentId) -> bool {
        self.arriving.contains_key(id)
    }

    /// Reports whether an agent that has an ID waits to be registered again.
    pub(in crate::core) fn is_returning(&self, id: &AgentId) -> bool {
        matches!(self.arriving.get(id), Some(Arrival::Return(_)))
    }

    /// Reports whether any agent waits to be registered again.
    pub(in crate::core) fn any_returning(&self) -> bool {
        self.arriving.values().any(|arrival| matches!(arrival, Arrival::Return(_)))
    }

    /// Returns why an agent is leaving. An agent that has returned while the registry recorded it as
    /// unreachable is not leaving.
    pub(super) fn departure(&self, id: &AgentId) -> Option<Departure> {
        let departure = *self.departing.get(id)?;
        let leaving = self.registered.get(id).is_some_and(|agent| agent.leaving);
        (departure == Departure::Gone || leaving).then_some(departure)
    }

    /// Reports whether the registry has yet to record that an agent leaves.
    pub(in crate::core) fn is_departing(&self, id: &AgentId) -> bool {
        self.departing.contains_key(id)
    }

    /// Reports whether an agent has left for good, and not because an operator marked it gone.
    pub(in crate::core) fn is_removed(&self, id: &AgentId) -> bool {
        self.removed.contains_key(id)
    }

    /// Reports whether the registry admits an agent that has not registered with this master yet.
    pub(in crate::core) fn is_recovered(&self, registry: &State, id: &AgentId) -> bool {
        registry.admitted.contains_key(id)
            && !self.registered.contains_key(id)
            && !self.withdrawn.contains(id)
    }

    /// Returns the agents that the registry admits and that have not registered with this master yet.
    pub(in crate::core) fn recovered<'a>(
        &'a self,
        registry: &'a State,
    ) -> impl Iterator<Item = (&'a AgentId, &'a Arc<AgentInfo>)> {
        let absent = without(&registry.admitted, &self.registered);
        absent.filter(|(id, _)| !self.withdrawn.contains(*id)).map(|(id, agent)| (id, &agent.info))
    }

    pub(in crate::core) fn recovered_len(&self, registry: &State) -> usize {
        let here = self.registered.len() - self.superseded.len() + self.withdrawn.len();
        registry.admitted.len().saturating_sub(here)
    }

    /// Returns the agents that stopped responding and have not returned.
    pub(in crate::core) fn unreachable<'a>(
        &'a self,
        registry: &'a State,
    ) -> impl Iterator<Item = (&'a AgentId, UnixTime)> {
        let away = registry.unreachable.iter().filter(|(id, _)| !self.superseded.contains(*id));
        away.map(|(id, agent)| (id, agent.since))
    }

    pub(in crate::core) fn unreachable_len(&self, registry: &State) -> usize {
        registry.unreachable.len().saturating_sub(self.superseded.len())
    }

    /// Returns since when an agent has been unreachable.
    pub(in crate::core) fn unreachable_since(&self, registry: &State, id: &AgentId) -> Option<UnixTime> {
        let agent = registry.unreachable.get(id).filter(|_| !self.superseded.contains(id))?;
        Some(agent.since)
    }

    /// Reports whether operators can change the settings of an agent: the registry knows it, or is about to.
    pub(super) fn is_known(&self, registry: &State, id: &AgentId) -> bool {
        self.is_returning(id) || (registry.settings(id).is_some() && !self.withdrawn.contains(id))
    }

    pub(in crate::core) fn removal_queue(&self) -> &RemovalQueue {
        &self.removal_queue
    }

    /// Reports whether the drain of an agent is to be checked at the end of the turn.
    pub(in crate::core) fn is_drain_unchecked(&self, id: &AgentId) -> bool {
        self.drains_to_check.contains(id)
    }

    /// Returns the number of agents that count towards the limit: registered, arriving and recovered ones.
    pub(super) fn len(&self, registry: &State) -> usize {
        self.registered.len() + self.arriving.len() + self.recovered_len(registry)
    }
}

/// Changes the state of agents.
impl Agents {
    /// Prepares for the agents in the registry of a new master.
    pub(in crate::core) fn recover(&mut self, registry: &State) {
        self.recovered_at_start = registry.admitted.len();
        // People name an agent by its number alone, so the numbers continue after those of earlier masters.
        let known = registry.admitted.keys().chain(registry.unreachable.keys()).chain(registry.gone.keys());
        self.next_number = known.filter_map(AgentId::number).max().map_or(0, |last| u64::from(last) + 1);
        // The previous master may not have finished these.
        let admitted = registry.admitted.iter().map(|(id, agent)| (id, &agent.settings));
        let unreachable = registry.unreachable.iter().map(|(id, agent)| (id, &agent.settings));
        let draining = admitted.chain(unreachable).filter(|(_, settings)| settings.drain.is_some());
        self.drains_to_check.extend(draining.map(|(id, _)| id.clone()));
    }

    /// Returns an ID for a new agent. Skips IDs that are in use: an agent that returns may claim any ID.
    pub(super) fn assign_id(&mut self, registry: &State, master: &MasterId) -> AgentId {
        loop {
            let id = AgentId::from(format!("{master}-S{}", self.next_number));
            self.next_number += 1;
            if !self.is_arriving(&id) && registry.settings(&id).is_none() {
                return id;
            }
        }
    }

    /// (new) → ADMITTING
    pub(super) fn admit(&mut self, id: AgentId, pid: Pid, version: NodeVersion) {
        self.arrive(id, Arrival::Admission { pid, version });
    }

    /// RECOVERED, UNREACHABLE, unknown → RETURNING
    pub(super) fn begin_return(&mut self, id: AgentId, agent: Reregistration) {
        self.arrive(id, Arrival::Return(agent));
    }

    fn arrive(&mut self, id: AgentId, arrival: Arrival) {
        self.by_pid.insert(arrival.pid().clone(), id.clone());
        self.arriving.insert(id, arrival);
    }

    /// Ends the arrival of the process at this address, because it has exited or was replaced. Returns the
    /// agent's ID.
    pub(super) fn cancel_arrival(&mut self, pid: &Pid) -> Option<AgentId> {
        let id = self.by_pid.get(pid).filter(|id| self.arriving.contains_key(*id))?.clone();
        self.by_pid.swap_remove(pid);
        self.arriving.remove(&id);
        Some(id)
    }

    /// Returns the process and version of an agent that was admitted. Without one, its process has exited in
    /// the meantime.
    pub(super) fn take_admission(&mut self, id: &AgentId) -> Option<(Pid, NodeVersion)> {
        if self.is_returning(id) {
            return None;
        }
        match self.take_arrival(id)? {
            Arrival::Admission { pid, version } => Some((pid, version)),
            Arrival::Return(_) => None,
        }
    }

    /// Returns the message of an agent that may return now. Without one, its process has exited in the
    /// meantime.
    pub(super) fn take_return(&mut self, id: &AgentId) -> Option<Reregistration> {
        if !self.is_returning(id) {
            return None;
        }
        match self.take_arrival(id)? {
            Arrival::Return(agent) => Some(agent),
            Arrival::Admission { .. } => None,
        }
    }

    fn take_arrival(&mut self, id: &AgentId) -> Option<Arrival> {
        let arrival = self.arriving.remove(id)?;
        self.by_pid.swap_remove(arrival.pid());
        Some(arrival)
    }

    /// ADMITTING → WITHDRAWN
    pub(super) fn withdraw(&mut self, id: AgentId) {
        self.withdrawn.insert(id);
    }

    /// ADMITTING, RETURNING → REGISTERED
    pub(super) fn register(&mut self, agent: Agent) {
        self.by_pid.insert(agent.pid.clone(), agent.id.clone());
        self.registered.insert(agent.id.clone(), agent);
    }

    /// Moves a registered agent to another address. Returns the previous one if it must be unlinked.
    pub(super) fn move_to(&mut self, id: &AgentId, pid: Pid) -> Option<Pid> {
        let previous = self.release_pid(id);
        if let Some(agent) = self.registered.get_mut(id) {
            agent.pid = pid.clone();
            self.by_pid.insert(pid.clone(), id.clone());
        }
        previous
    }

    /// Frees the address of a registered agent for another one. Returns the address if it must be unlinked:
    /// the link of a disconnected agent is gone already.
    pub(super) fn release_pid(&mut self, id: &AgentId) -> Option<Pid> {
        let agent = self.registered.get(id)?;
        if self.by_pid.get(&agent.pid) != Some(id) {
            return None;
        }
        self.by_pid.swap_remove(&agent.pid);
        agent.connected.then(|| agent.pid.clone())
    }

    /// REGISTERED → LEAVING. Returns whether the registry must record the departure: a later reason counts
    /// only if the agent could have returned after the first.
    pub(super) fn start_leaving(&mut self, id: &AgentId, departure: Departure) -> bool {
        let Some(agent) = self.registered.get_mut(id) else { return false };
        let pending = self.departing.get(id).copied();
        let overrides = matches!((pending, departure), (Some(Departure::Unreachable), Departure::Removed(_)));
        if agent.leaving && !overrides {
            return false;
        }
        agent.leaving = true;
        // The decision of an operator is final.
        if pending != Some(Departure::Gone) {
            self.departing.insert(id.clone(), departure);
        }
        true
    }

    /// RECOVERED, UNREACHABLE → UNREACHABLE, GONE, when the registry has recorded it.
    pub(super) fn start_departure(&mut self, id: &AgentId, departure: Departure) {
        self.departing.insert(id.clone(), departure);
    }

    /// Ends a departure that the registry has recorded, and returns it. A later one stays.
    pub(super) fn finish_departure(
        &mut self,
        id: &AgentId,
        recorded: impl FnOnce(&Departure) -> bool,
    ) -> Option<Departure> {
        self.departing.get(id).filter(|departure| recorded(departure))?;
        self.departing.remove(id)
    }

    /// The registry holds a registered agent as unreachable, and a later operation corrects that.
    pub(super) fn supersede(&mut self, id: &AgentId) {
        self.superseded.insert(id.clone());
    }

    /// The registry admits a registered agent again.
    pub(super) fn confirm(&mut self, id: &AgentId) {
        self.superseded.remove(id);
    }

    /// LEAVING, WITHDRAWN → REMOVED
    pub(super) fn remove(&mut self, id: &AgentId) {
        self.withdrawn.remove(id);
        self.removed.insert(id.clone(), ());
    }

    /// LEAVING → REMOVED, UNREACHABLE, GONE. Returns an address to unlink.
    pub(super) fn unregister(&mut self, id: &AgentId) -> Option<Pid> {
        let pid = self.release_pid(id);
        self.registered.remove(id);
        self.superseded.remove(id);
        pid
    }
}

/// Returns the entries of one map that have no entry in the other, in linear time: both are sorted.
fn without<'a, K: Ord + Clone, V: Clone, W>(
    entries: &'a access::SharedMap<K, V>,
    others: &'a BTreeMap<K, W>,
) -> impl Iterator<Item = (&'a K, &'a V)> {
    let mut others = others.keys().peekable();
    entries.iter().filter(move |(key, _)| {
        while others.next_if(|other| other < key).is_some() {}
        others.peek() != Some(key)
    })
}

impl Agents {
    /// Panics if the tables contradict each other.
    pub(in crate::core) fn check(&self, registry: &State) {
        for (pid, id) in &self.by_pid {
            let registered = self.registered.get(id).map(|agent| &agent.pid);
            let owner = registered.or_else(|| self.arriving.get(id).map(Arrival::pid));
            assert_eq!(owner, Some(pid), "agent {id}: does not send from {pid}");
        }
        for (id, arrival) in &self.arriving {
            assert_eq!(self.by_pid.get(arrival.pid()), Some(id), "agent {id}: not found by its address");
            assert!(!self.registered.contains_key(id), "agent {id}: arrives although it is registered");
        }
        for id in &self.superseded {
            assert!(self.registered.contains_key(id), "agent {id}: superseded but not registered");
            assert!(registry.unreachable.contains_key(id), "agent {id}: superseded but not unreachable");
        }
        for id in self.registered.keys() {
            let admitted = registry.admitted.contains_key(id) || self.superseded.contains(id);
            assert!(admitted, "agent {id}: registered but not admitted");
        }
        assert_eq!(self.recovered(registry).count(), self.recovered_len(registry), "recovered agents");
    }
}
