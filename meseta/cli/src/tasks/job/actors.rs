//! The actors of a pool as text.

use std::time::Duration;

use api::actors::{ActorRow, ActorServiceReport, ActorTypeTotals, ActorView};
use api::jobs::JobId;
use client::Client;

use crate::output::units::{optional, size};
use crate::output::{Listing, has_colors, pause, single_line};

/// Number of actors, and of types, in a status without `-o wide`.
const BRIEF_ROWS: usize = 10;
/// Time that the owner of a pool has to answer a search.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(30);
const SEARCH_POLL_INTERVAL: Duration = Duration::from_millis(250);

fn actors_table<'a>(actors: impl Iterator<Item = &'a ActorRow>) -> Listing {
    let mut listing = Listing::new(
        &["ACTOR", "TYPE", "TASK", "HOST", "RESTARTS", "WAITING", "HANDLER", "TIME"],
        &["WAITS_FOR"],
    );
    for actor in actors {
        let handler = actor.handler.as_ref();
        let cells = [
            actor.name.clone(),
            actor.type_name.clone(),
            actor.task.index.to_string(),
            actor.task.host.clone(),
            actor.restarts.to_string(),
            actor.waiting.to_string(),
            optional(handler.map(|handler| &handler.name)),
            optional(handler.map(|handler| handler.running_time())),
            optional(handler.and_then(|handler| handler.waits_for.as_ref())),
        ];
        listing.push(cells, actor);
    }
    listing
}

fn types_table<'a>(types: impl Iterator<Item = &'a ActorTypeTotals>) -> Listing {
    let mut listing = Listing::new(&["TYPE", "ACTORS", "BUSY", "SLOW", "RESTARTS", "WAITING"], &[]);
    for totals in types {
        let counts = [totals.actors, totals.busy, totals.slow, totals.restarts, totals.waiting];
        listing.push(
            [totals.type_name.clone()].into_iter().chain(counts.map(|count| count.to_string())),
            totals,
        );
    }
    listing
}

/// Returns the table of shards, and the use of the store.
pub(super) fn service_lines(service: &ActorServiceReport) -> Vec<String> {
    let mut listing = Listing::new(&["TASK", "HOST", "SHARDS", "ACTIVE_ACTORS"], &[]);
    for part in &service.tasks {
        let cells = [
            part.task.index.to_string(),
            part.task.host.clone(),
            part.shards.to_string(),
            optional(part.active_actors),
        ];
        listing.push(cells, part);
    }
    let used = size(service.used_bytes);
    let mut lines = vec![String::new()];
    lines.extend(listing.lines(false, has_colors()));
    lines.push(match service.quota_bytes {
        Some(quota) => format!("store: the masters; the team's services use {used} of {}", size(quota)),
        None => format!("store: PostgreSQL; the services of the database use {used}"),
    });
    lines
}

pub(super) fn problem_lines(view: &ActorView) -> impl Iterator<Item = String> {
    view.problems.iter().map(|problem| single_line(&format!("warning: {problem}")))
}

/// Returns the tables of actors in the status of a job. The totals appear only if some actors are not listed.
pub(super) fn status_lines(job: &JobId, view: &ActorView, is_brief: bool) -> Vec<String> {
    let Some(list) = view.list.as_ref().filter(|list| list.total > 0) else { return Vec::new() };
    let limit = if is_brief { BRIEF_ROWS } else { usize::MAX };
    let actors = actors_table(list.actors.iter().take(limit));
    let mut lines = vec![String::new()];
    lines.extend(actors.lines(!is_brief, has_colors()));
    let hidden = list.total.saturating_sub(actors.rows.len() as u64);
    if hidden > 0 {
        lines.push(format!("and {hidden} more; 'meseta job actors {job} NAME' finds an actor"));
        lines.push(String::new());
        lines.extend(types_table(view.types.iter().take(limit)).lines(false, has_colors()));
        if view.types.len() > limit {
            lines.push(format!("and {} more; -o wide lists them", view.types.len() - limit));
        }
    }
    lines
}

/// Returns the table of `meseta job actors`.
pub(super) fn listing(client: &Client, job: &JobId, search: &str) -> anyhow::Result<Listing> {
    let deadline = client.clock().now() + SEARCH_TIMEOUT;
    loop {
        let view = client.actors(job, search)?;
        if let Some(list) = &view.list {
            let mut table = actors_table(list.actors.iter());
            let hidden = list.total.saturating_sub(list.actors.len() as u64);
            if hidden > 0 {
                table
                    .notes
                    .push(format!("and {hidden} more; search for a name, a type or a host to see others"));
            }
            table.notes.extend(problem_lines(&view));
            return Ok(table.within(list, "actors"));
        }
        if client.clock().now() >= deadline {
            anyhow::bail!(
                "the program that owns the pool {job} does not answer the search; check that it still runs"
            );
        }
        pause(SEARCH_POLL_INTERVAL);
    }
}
