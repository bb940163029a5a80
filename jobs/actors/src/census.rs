//! Counts the actors of a task, and selects those that users should see. The memory for that does not depend on their number.

use std::cmp::Reverse;
use std::net::SocketAddr;

use api::actors::{
    ActorCensus, ActorList, ActorRow, ActorTask, ActorTypeTotals, HandlerReport, MAX_LISTED, WORKER_CALL,
};
use libactor::message;
use libactor::placement::without_module;
use libactor::sync::lock;

use crate::hosted::HostedActor;
use crate::limits::CENSUS_PORTION;
use crate::messages::ActorId;
use crate::process::ActorProcess;
use crate::workers::WorkerStatus;

/// The owner's regular question to each run.
#[message(reply = RunCensus)]
#[derive(Clone)]
pub(crate) struct CountActors {
    pub(crate) searches: Vec<String>,
    /// Maximum number of actors in each list.
    pub(crate) limit: usize,
}

/// The response to [`CountActors`].
#[message]
pub(crate) struct RunCensus {
    pub(crate) census: ActorCensus,
    /// The addresses to which the run's calls fail.
    pub(crate) unreachable: Vec<SocketAddr>,
}

/// Adds up actors in a task, and the results of all tasks in the owner.
pub(crate) struct CensusBuilder {
    census: ActorCensus,
    limit: usize,
}

impl CensusBuilder {
    pub(crate) fn new(searches: &[String], limit: usize) -> Self {
        let found = searches.iter().map(|search| (search.clone(), ActorList::default())).collect();
        Self { census: ActorCensus { found, ..ActorCensus::default() }, limit }
    }

    pub(crate) fn add(&mut self, actor: &ActorRow) {
        let totals = self.totals_of(&actor.type_name);
        totals.actors += 1;
        totals.busy += u64::from(actor.handler.is_some());
        totals.slow += u64::from(actor.slow_handler().is_some());
        totals.waiting += actor.waiting;
        totals.restarts += actor.restarts;
        let found = self.census.found.iter_mut().filter(|(search, _)| actor.matches(search));
        let lists =
            found.map(|(search, list)| (search.as_str(), list)).chain([("", &mut self.census.notable)]);
        for (search, list) in lists {
            list.total += 1;
            insert_if_notable(&mut list.actors, actor, search, self.limit);
        }
    }

    pub(crate) fn merge(&mut self, part: &ActorCensus) {
        for added in &part.types {
            let totals = self.totals_of(&added.type_name);
            totals.actors += added.actors;
            totals.busy += added.busy;
            totals.slow += added.slow;
            totals.waiting += added.waiting;
            totals.restarts += added.restarts;
        }
        let merge_list = |list: &mut ActorList, added: &ActorList, search: &str| {
            list.total += added.total;
            for actor in &added.actors {
                insert_if_notable(&mut list.actors, actor, search, self.limit);
            }
        };
        merge_list(&mut self.census.notable, &part.notable, "");
        for (search, added) in &part.found {
            merge_list(self.census.found.entry(search.clone()).or_default(), added, search);
        }
    }

    fn totals_of(&mut self, type_name: &str) -> &mut ActorTypeTotals {
        let types = &mut self.census.types;
        let position = types.iter().position(|totals| totals.type_name == type_name).unwrap_or(types.len());
        if position == types.len() {
            types.push(ActorTypeTotals { type_name: type_name.to_owned(), ..ActorTypeTotals::default() });
        }
        &mut types[position]
    }

    pub(crate) fn finish(mut self) -> ActorCensus {
        self.census.types.sort_by_key(|totals| (Reverse(totals.actors), totals.type_name.clone()));
        self.census.types.truncate(MAX_LISTED);
        self.census.sanitize();
        self.census
    }
}

/// Adds an actor to a sorted list. Most actors of a large pool are compared only with its last entry.
fn insert_if_notable(actors: &mut Vec<ActorRow>, actor: &ActorRow, search: &str, limit: usize) {
    let is_ahead = |other: &ActorRow| other.rank(search) <= actor.rank(search);
    if actors.len() < limit || !actors.last().is_some_and(is_ahead) {
        let position = actors.partition_point(is_ahead);
        actors.insert(position, actor.clone());
        actors.truncate(limit);
    }
}

impl ActorProcess {
    /// Inspects all actors of this process. It sends them no message, because a stuck actor would not respond.
    pub(crate) async fn count_actors(&self, request: CountActors) -> RunCensus {
        let mut builder = CensusBuilder::new(&request.searches, request.limit);
        let mut portion = self.hosted.after(None, CENSUS_PORTION);
        while let Some(&(last, _)) = portion.last() {
            for row in portion.into_iter().filter_map(|(id, actor)| self.row_of(id, actor)) {
                builder.add(&row);
            }
            // This thread also carries the messages between tasks.
            tokio::task::yield_now().await;
            portion = self.hosted.after(Some(last), CENSUS_PORTION);
        }
        for worker in lock(&self.workers).values() {
            builder.add(&self.row_of_worker(worker));
        }
        RunCensus { census: builder.finish(), unreachable: self.node.unreachable_peers() }
    }

    fn own_task(&self) -> ActorTask {
        ActorTask { index: self.run.index, host: self.host.clone().unwrap_or_default() }
    }

    fn row_of_worker(&self, worker: &WorkerStatus) -> ActorRow {
        ActorRow {
            type_name: worker.type_name.clone(),
            name: worker.name.clone(),
            task: self.own_task(),
            restarts: worker.restarts,
            waiting: worker.waiting as u64,
            handler: worker.busy_since.map(|start| HandlerReport {
                name: WORKER_CALL.to_owned(),
                running_ms: self.node.clock().now().since(start).as_millis() as u64,
                waits_for: None,
            }),
        }
    }

    fn row_of(&self, id: ActorId, actor: HostedActor) -> Option<ActorRow> {
        let activity = self.node.activity(&id.name_in(self.run.number))?;
        let has_current_message =
            activity.handler.as_deref().is_some_and(|name| !matches!(name, "started" | "stopped"));
        Some(ActorRow {
            type_name: actor.type_name.to_owned(),
            name: actor.name.unwrap_or_else(|| format!("{:x}", id.0)),
            task: self.own_task(),
            restarts: u64::from(actor.earlier_starts) + u64::from(activity.restarts),
            waiting: activity.messages.saturating_sub(has_current_message.into()) as u64,
            handler: activity.handler.map(|name| HandlerReport {
                name: without_module(&name).to_owned(),
                running_ms: activity.running_for.unwrap_or_default().as_millis() as u64,
                waits_for: activity.awaited.map(|call| format!("its call {call}")),
            }),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn census_of_100000_actors_is_small_and_starts_with_the_notable_ones() {
        let searches = ["room-7".to_owned()];
        let mut pool = CensusBuilder::new(&searches, MAX_LISTED);
        for task in 0..4 {
            let mut builder = CensusBuilder::new(&searches, MAX_LISTED);
            for number in (task..100_000).step_by(4) {
                builder.add(&ActorRow {
                    name: format!("room-{number}"),
                    restarts: u64::from(number == 50_001),
                    waiting: u64::from(number == 70_002),
                    handler: (number == 99_999)
                        .then(|| HandlerReport { running_ms: 60_000, ..HandlerReport::default() }),
                    ..ActorRow::default()
                });
            }
            pool.merge(&builder.finish());
        }
        let census = pool.finish();
        let first =
            |list: &ActorList| list.actors[..4].iter().map(|actor| actor.name.clone()).collect::<Vec<_>>();
        assert_eq!(first(&census.notable), ["room-99999", "room-70002", "room-50001", "room-0"]);
        assert_eq!(first(&census.found["room-7"]), ["room-7", "room-70002", "room-70", "room-71"]);
        assert_eq!((census.found["room-7"].total, census.notable.actors.len()), (11_111, MAX_LISTED));
        let totals = ActorTypeTotals {
            type_name: String::new(),
            actors: 100_000,
            busy: 1,
            slow: 1,
            waiting: 1,
            restarts: 1,
        };
        assert_eq!(census.types, [totals]);
    }
}
