//! Reports the actors of a pool to the masters, and prints their problems.
//!
//! Every 2 to 5 seconds, the owner asks each run for a *census* (`census.rs`): the totals for each type, and the most
//! notable actors. The run reads the actors' records on its node's thread, so a blocked handler cannot delay the
//! response. The owner merges the results, and posts them to the leader. The types in `protocol/api/src/actors.rs` do
//! not depend on Rust's pools, and any client that may change a job can report for it.
//!
//! The leader holds the last report of each job in memory, within a limit for each team (`jobs/core/src/actors.rs`).
//! It cannot call the owner, so the response to a report carries the searches of users, and the next report answers
//! them.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::net::SocketAddr;

use api::ErrorCode;
use api::actors::{ActorCensus, ActorTask, MAX_LISTED, UnreachableTask};
use libactor::join_all;
use libactor::sync::lock;
use tokio::time::{Instant, sleep};

use super::shell::PoolFacts;
use super::{PoolOwner, blocking};
use crate::census::{CensusBuilder, CountActors};
use crate::limits::{
    CENSUS_PAUSE_FACTOR, CENSUS_TIMEOUT, MAX_CENSUS_PAUSE, MAX_CENSUS_ROWS, MAX_NOTED_PROBLEMS,
    MIN_CENSUS_PAUSE, REFUSED_REPORT_PAUSE,
};
use crate::messages::{PoolId, RunKey};
use crate::notes::note;
use crate::task;

/// Selects the problems for the owner's terminal. Many actors or tasks with the same problem get one line.
#[derive(Default)]
struct ProblemNotes {
    /// Names of types with those of their slow handlers.
    handlers: BTreeSet<[String; 2]>,
    hosts: BTreeSet<[String; 2]>,
    /// The broken connections in the previous census.
    suspected: Vec<UnreachableTask>,
}

impl ProblemNotes {
    /// Also removes the broken connections from a census that the previous one has not had.
    fn new_problems(&mut self, census: &mut ActorCensus) -> Vec<String> {
        let is_new = |noted: &mut BTreeSet<[String; 2]>, names: [&String; 2]| {
            noted.len() < MAX_NOTED_PROBLEMS && noted.insert(names.map(String::clone))
        };
        let mut problems = Vec::new();
        // A task that has just failed is unreachable too, but the owner notices its end before the next census.
        let earlier = std::mem::replace(&mut self.suspected, census.unreachable.clone());
        census.unreachable.retain(|link| earlier.contains(link));
        for link in &census.unreachable {
            if link.from.as_ref().is_some_and(|from| is_new(&mut self.hosts, [&from.host, &link.to.host])) {
                problems.push(format!("{link}; check the network and the firewalls between these hosts"));
            }
        }
        for actor in &census.notable.actors {
            if actor
                .slow_handler()
                .is_some_and(|handler| is_new(&mut self.handlers, [&actor.type_name, &handler.name]))
            {
                problems.extend(actor.problem());
            }
        }
        problems
    }
}

impl PoolFacts {
    fn task_at(&self, run: RunKey, address: SocketAddr) -> Option<ActorTask> {
        let reports = lock(&self.reports);
        let is_on_host =
            |agent: &str| agent.parse::<SocketAddr>().is_ok_and(|agent| agent.ip() == address.ip());
        let task =
            reports.values().find(|task| task.index == run.index && is_on_host(&task.agent_address))?;
        Some(ActorTask { index: run.index, host: task.host.clone() })
    }
}

impl PoolOwner {
    /// Counts the actors of a pool at regular intervals. The pool does not depend on the success of any report.
    pub(super) async fn report_actors(&self, pool: &PoolFacts) -> Infallible {
        let mut notes = ProblemNotes::default();
        let mut searches = Vec::new();
        let mut refused_at: Option<Instant> = None;
        let mut pause = MIN_CENSUS_PAUSE;
        loop {
            sleep(pause).await;
            let start = Instant::now();
            let mut census = self.take_census(pool, &searches).await;
            let cost = start.elapsed();
            let was_early = pause < MIN_CENSUS_PAUSE;
            pause = (CENSUS_PAUSE_FACTOR * cost).clamp(MIN_CENSUS_PAUSE, MAX_CENSUS_PAUSE);
            for problem in notes.new_problems(&mut census) {
                note(format_args!("{0}: {problem}; see 'meseta status {0}'", pool.job));
            }
            if refused_at.is_some_and(|time| time.elapsed() < REFUSED_REPORT_PAUSE) {
                continue;
            }
            let client = self.login.client().without_retries();
            let name = pool.job.exact();
            let is_empty = census.types.is_empty();
            match blocking(move || client.report_actors(&name, census)).await {
                Ok(response) => {
                    if !was_early && response.searches.iter().any(|search| !searches.contains(search)) {
                        // A user waits for the result.
                        pause = cost.min(MIN_CENSUS_PAUSE / 2);
                    }
                    searches = response.searches;
                }
                // The report may fit without their results.
                Err(_) if !searches.is_empty() => searches.clear(),
                // The empty report of a pool that has just ended is refused too.
                Err(error) if error.code() == ErrorCode::Conflict && !is_empty => {
                    if refused_at.replace(Instant::now()).is_none() {
                        note(format_args!("{}: 'meseta status' cannot show the actors: {error}", pool.job));
                    }
                }
                // The watch of the job meets the same error, and prints it.
                Err(error) => tracing::debug!(%error, "cannot report the actors of a pool"),
            }
        }
    }

    async fn take_census(&self, pool: &PoolFacts, searches: &[String]) -> ActorCensus {
        let view = self.process.view(pool.id).borrow().clone();
        let runs: Vec<_> = view.routes().collect();
        let limit = (MAX_CENSUS_ROWS / runs.len().max(1)).clamp(1, MAX_LISTED);
        let request = &CountActors { searches: searches.to_vec(), limit };
        let responses = join_all(runs.iter().copied().map(|(run, route)| async move {
            let host = route.is_connected.then(|| run.pid(task::ROLE, pool.id, route.address))?;
            self.process.node.ask(&host, request.clone(), CENSUS_TIMEOUT).await.ok()
        }))
        .await;

        let connected = self.connected_runs();
        let mut builder = CensusBuilder::new(searches, MAX_LISTED);
        let mut unreachable = Vec::new();
        for ((run, route), response) in runs.into_iter().zip(responses) {
            let own_task = || pool.task_at(run, route.address);
            let Some(response) = response else {
                let silent = own_task().filter(|_| !view.ending.contains_key(&run));
                unreachable.extend(silent.map(|to| UnreachableTask { from: None, to, job: None }));
                continue;
            };
            builder.merge(&response.census);
            let links = response.unreachable.into_iter().filter_map(|address| {
                let (other_pool, other_run) = connected.get(&address)?;
                let other = lock(&self.pools).get(other_pool)?.facts.clone();
                Some(UnreachableTask {
                    from: Some(own_task()?),
                    to: other.task_at(*other_run, address)?,
                    job: (other.id != pool.id).then(|| other.job.to_string()),
                })
            });
            unreachable.extend(links.take(MAX_LISTED.saturating_sub(unreachable.len())));
        }
        unreachable.sort();
        unreachable.truncate(MAX_LISTED);
        ActorCensus { unreachable, ..builder.finish() }
    }

    /// Returns the runs of all pools that this owner reaches. Failed calls to any other run need no explanation.
    fn connected_runs(&self) -> BTreeMap<SocketAddr, (PoolId, RunKey)> {
        let mut runs = BTreeMap::new();
        for (pool, view) in self.process.known_views() {
            let connected = view.routes().filter(|(_, route)| route.is_connected);
            runs.extend(connected.map(|(run, route)| (route.address, (pool, run))));
        }
        runs
    }
}

#[cfg(test)]
mod tests {
    use api::actors::{ActorList, ActorRow, HandlerReport};

    use super::*;

    #[test]
    fn lasting_problems_are_printed_once() {
        let task = |index, host: &str| ActorTask { index, host: host.to_owned() };
        let room = |name: &str, handler: &str, running_ms| ActorRow {
            type_name: "Room".to_owned(),
            name: name.to_owned(),
            task: task(0, "a"),
            handler: Some(HandlerReport { name: handler.to_owned(), running_ms, waits_for: None }),
            ..ActorRow::default()
        };
        let actors =
            vec![room("lobby", "Post", 65_000), room("attic", "Post", 20_000), room("hall", "Join", 900)];
        let census = ActorCensus {
            notable: ActorList { total: 3, actors },
            unreachable: [1, 2]
                .map(|index| UnreachableTask { from: Some(task(0, "a")), to: task(index, "b"), job: None })
                .into(),
            ..ActorCensus::default()
        };
        let mut notes = ProblemNotes::default();
        assert_eq!(
            notes.new_problems(&mut census.clone()),
            ["Room 'lobby' in task 0 on a has been handling Post for 1m05s"]
        );
        let second = notes.new_problems(&mut census.clone());
        assert!(
            second.len() == 1 && second[0].starts_with("task 0 on a cannot reach task 1 on b;"),
            "{second:?}"
        );
        assert_eq!(notes.new_problems(&mut census.clone()), [""; 0]);
    }
}
