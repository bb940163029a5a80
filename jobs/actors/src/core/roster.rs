//! The actors that a pool must have, and the requests that wait for them.

use std::collections::{BTreeMap, BTreeSet};

use super::Output;
use crate::limits::MAX_WAITERS;
use crate::messages::{ActorId, ActorPlace, ActorSpec, Denial};

struct SupervisedActor<W> {
    spec: ActorSpec,
    index: u32,
    /// Absent until a run has started the actor.
    place: Option<ActorPlace>,
    start_waiters: Vec<W>,
    end_waiters: Vec<W>,
}

pub(super) struct ActorRoster<W> {
    actors: BTreeMap<ActorId, SupervisedActor<W>>,
    by_index: BTreeMap<u32, BTreeSet<ActorId>>,
    by_name: BTreeMap<String, ActorId>,
}

fn add_waiter<W>(waiters: &mut Vec<W>, waiter: W) {
    if waiters.len() >= MAX_WAITERS {
        waiters.drain(..MAX_WAITERS / 2);
    }
    waiters.push(waiter);
}

impl<W> ActorRoster<W> {
    pub(super) fn new() -> Self {
        Self { actors: BTreeMap::new(), by_index: BTreeMap::new(), by_name: BTreeMap::new() }
    }

    pub(super) fn index_of(&self, id: ActorId) -> Option<u32> {
        self.actors.get(&id).map(|actor| actor.index)
    }

    pub(super) fn count_in(&self, index: u32) -> usize {
        self.by_index.get(&index).map_or(0, BTreeSet::len)
    }

    pub(super) fn ids_in(&self, index: u32) -> BTreeSet<ActorId> {
        self.by_index.get(&index).cloned().unwrap_or_default()
    }

    pub(super) fn never_started_in(&self, index: u32) -> Vec<ActorId> {
        self.ids_in(index).into_iter().filter(|id| self.actors[id].place.is_none()).collect()
    }

    pub(super) fn specs_in(&self, index: u32) -> impl Iterator<Item = ActorSpec> {
        self.ids_in(index).into_iter().map(|id| self.actors[&id].spec.clone())
    }

    pub(super) fn add(&mut self, spec: ActorSpec, index: u32) -> Result<(), Denial> {
        let id = spec.id;
        if let Some(name) = &spec.name
            && *self.by_name.entry(name.clone()).or_insert(id) != id
        {
            return Err(Denial::Invalid(format!(
                "the pool has an actor named '{name}' already; use `find` to get it"
            )));
        }
        self.by_index.entry(index).or_default().insert(id);
        let actor =
            SupervisedActor { spec, index, place: None, start_waiters: Vec::new(), end_waiters: Vec::new() };
        self.actors.insert(id, actor);
        Ok(())
    }

    /// Records that a run has started an actor, as of a version of the view.
    pub(super) fn confirm_start(&mut self, id: ActorId, since: u64, out: &mut Vec<Output<W>>) {
        let Some(actor) = self.actors.get_mut(&id) else { return };
        actor.place.get_or_insert(ActorPlace { id, index: actor.index, since });
        for waiter in std::mem::take(&mut actor.start_waiters) {
            out.push(Output::Answer(waiter, Ok(actor.place)));
        }
    }

    pub(super) fn remove(&mut self, id: ActorId, reason: &str, out: &mut Vec<Output<W>>) {
        let Some(actor) = self.actors.remove(&id) else { return };
        self.by_index.entry(actor.index).or_default().remove(&id);
        if let Some(name) = &actor.spec.name {
            self.by_name.remove(name);
        }
        for waiter in actor.start_waiters {
            out.push(Output::Answer(waiter, Err(Denial::Ended(reason.to_owned()))));
        }
        out.extend(actor.end_waiters.into_iter().map(|waiter| Output::Answer(waiter, Ok(None))));
    }

    pub(super) fn find(&mut self, name: &str, kind: usize, waiter: W, out: &mut Vec<Output<W>>) {
        match self.by_name.get(name).copied() {
            Some(id) if self.actors[&id].spec.kind == kind => self.await_start(id, waiter, out),
            Some(_) => out.push(Output::Answer(
                waiter,
                Err(Denial::Invalid(format!("the actor '{name}' has another type"))),
            )),
            None => out.push(Output::Answer(waiter, Ok(None))),
        }
    }

    pub(super) fn await_start(&mut self, id: ActorId, waiter: W, out: &mut Vec<Output<W>>) {
        match self.actors.get_mut(&id) {
            Some(actor) if actor.place.is_none() => add_waiter(&mut actor.start_waiters, waiter),
            actor => out.push(Output::Answer(waiter, Ok(actor.and_then(|actor| actor.place)))),
        }
    }

    pub(super) fn await_end(&mut self, id: ActorId, waiter: W, out: &mut Vec<Output<W>>) {
        match self.actors.get_mut(&id) {
            Some(actor) => add_waiter(&mut actor.end_waiters, waiter),
            None => out.push(Output::Answer(waiter, Ok(None))),
        }
    }

    pub(super) fn check(&self, size: u32) {
        let placed: usize = (0..size).map(|index| self.count_in(index)).sum();
        assert_eq!(placed, self.actors.len(), "an actor has no task");
        assert!(
            self.by_name.values().all(|id| self.actors.contains_key(id)),
            "a name has outlived its actor"
        );
    }
}
