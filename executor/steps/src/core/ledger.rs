//! The steps of a job that run or wait for resources.
//!
//! A step competes only with steps of the same parent. A task that starts a step would otherwise wait forever for the
//! CPU that it occupies itself.

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use api::allocation::AllocatedNode;

use super::layout::{Demand, Layout, LayoutError, Room};
use super::roster::Roster;
use crate::limits::MAX_STEPS;
use crate::messages::{Grant, Reservation, ReservationReply};
use crate::{StepShape, VariableMap};

/// Identifies a connection to a server. Later connections have higher numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ClientId(pub(crate) u64);

#[derive(Debug)]
struct LedgerEntry {
    reservation: Reservation,
    /// Present while the step waits. Steps of the same shape share it, because it lists their eligible nodes.
    demand: Option<Rc<Demand>>,
    /// Absent while the step waits.
    layout: Option<Layout>,
}

#[derive(Debug)]
pub(crate) struct Ledger {
    roster: Roster,
    entries: BTreeMap<ClientId, LedgerEntry>,
    next_step: u32,
    /// The results of the roster's methods of the same names, from the first grant on.
    variables: OnceCell<VariableMap>,
    has_shared_host: OnceCell<bool>,
}

impl Ledger {
    pub(crate) fn new(roster: Roster) -> Self {
        Self {
            roster,
            entries: BTreeMap::new(),
            next_step: 0,
            variables: OnceCell::new(),
            has_shared_host: OnceCell::new(),
        }
    }

    pub(crate) fn roster(&self) -> &Roster {
        &self.roster
    }

    pub(crate) fn join(&mut self, position: usize, node: AllocatedNode) {
        self.roster.join(position, node);
    }

    /// Adds a step. All nodes must have joined.
    pub(crate) fn reserve(&mut self, client: ClientId, reservation: Reservation) -> ReservationReply {
        if self.entries.len() >= MAX_STEPS {
            return ReservationReply::Refused(LayoutError::TooManySteps);
        }
        let demand = match self.demand_of(&reservation.shape) {
            Ok(demand) => Some(demand),
            Err(error) => return ReservationReply::Refused(error),
        };
        let free = if reservation.shape.overlap {
            Room::of_idle(&self.roster)
        } else {
            self.free(reservation.parent)
        };
        self.entries.insert(client, LedgerEntry { reservation, demand, layout: None });
        self.start(client, &free).map_or(ReservationReply::Waiting, ReservationReply::Granted)
    }

    /// Removes a step, and returns the waiting steps that start in its place.
    pub(crate) fn release(&mut self, client: ClientId) -> BTreeMap<ClientId, Grant> {
        let mut started = BTreeMap::new();
        let Some(ended) = self.entries.remove(&client).filter(|entry| entry.layout.is_some()) else {
            return started;
        };
        let parent = ended.reservation.parent;
        let siblings = self.entries.iter().filter(|(_, entry)| entry.reservation.parent == parent);
        let waiting: Vec<(ClientId, Rc<Demand>)> =
            siblings.filter_map(|(id, entry)| Some((*id, entry.demand.clone()?))).collect();
        let mut free = self.free(parent);
        // The room only shrinks, so a shape that has not fitted need not be tried again.
        let mut blocked: Vec<Rc<Demand>> = Vec::new();
        for (client, demand) in waiting {
            if blocked.iter().any(|other| Rc::ptr_eq(other, &demand)) {
                continue;
            }
            if let Some(grant) = self.start(client, &free) {
                subtract(&mut free, &grant.layout);
                started.insert(client, grant);
            } else {
                blocked.push(demand);
            }
        }
        started
    }

    /// Reports whether a process of the first node is the client of a step.
    pub(crate) fn is_client(&self, pid: i32) -> bool {
        self.entries.values().any(|entry| entry.reservation.pid == Some(pid))
    }

    fn demand_of(&self, shape: &StepShape) -> Result<Rc<Demand>, LayoutError> {
        let mut alike = self.entries.values().rev().filter(|entry| entry.reservation.shape == *shape);
        match alike.find_map(|entry| entry.demand.clone()) {
            Some(shared) => Ok(shared),
            None => Demand::new(shape, &self.roster).map(Rc::new),
        }
    }

    fn start(&mut self, client: ClientId, free: &[Room]) -> Option<Grant> {
        let entry = self.entries.get_mut(&client)?;
        let layout = Layout { step: self.next_step, ..entry.demand.as_ref()?.place(free)? };
        entry.demand = None;
        entry.layout = Some(layout.clone());
        self.next_step = self.next_step.wrapping_add(1);
        Some(Grant {
            nodes: layout.parts.iter().map(|part| self.roster.node(part.node).clone()).collect(),
            layout,
            variables: self.variables.get_or_init(|| self.roster.variables()).clone(),
            has_shared_host: *self.has_shared_host.get_or_init(|| self.roster.has_shared_host()),
        })
    }

    fn free(&self, parent: Option<u32>) -> Vec<Room> {
        let mut free = Room::of_idle(&self.roster);
        let competes =
            |entry: &&LedgerEntry| entry.reservation.parent == parent && !entry.reservation.shape.overlap;
        for layout in self.entries.values().filter(competes).flat_map(|entry| &entry.layout) {
            subtract(&mut free, layout);
        }
        free
    }
}

fn subtract(free: &mut [Room], layout: &Layout) {
    for part in &layout.parts {
        let room = &mut free[part.node];
        room.cpus.subtract(&part.occupied.cpus);
        room.mem_mb = room.mem_mb.saturating_sub(part.occupied.mem_mb);
        room.gpus.retain(|gpu| !part.occupied.gpus.contains(gpu));
    }
}
