//! The actors of a job.
//!
//! The program that supervises the actors reports them to the leading master, which holds the last report in memory. A
//! report has a bounded size: it counts all actors, but lists only the notable ones and those that users search for.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::job_file::JobId;

/// `GET` with an [`ActorQuery`] returns an [`ActorView`].
pub const LIST: &str = "/meseta/v1/jobs/actors";
/// `POST` of an [`ActorReport`] returns [`ActorSearches`].
pub const REPORT: &str = "/meseta/v1/jobs/actors/report";
/// `POST` of a request of [`protocol::actor_store`] in MessagePack, with a [`JobQuery`](crate::jobs::JobQuery) for the service.
pub const STORE: &str = "/meseta/v1/jobs/actors/store";

/// The name of the port on which the tasks of an actor service receive calls. Such tasks get a token for their service.
pub const SERVICE_PORT_NAME: &str = "meseta-actors";
/// Maximum number of tasks of an actor service. Each task probes all others.
pub const MAX_SERVICE_TASKS: u32 = 64;
/// The exit status of a task of an actor service whose version must not run. Source: `EX_CONFIG` of sysexits.h.
pub const UNSUITABLE_STATUS: i32 = 78;
/// The exit status of a task that can move the state as soon as its service has stopped. Source: `EX_TEMPFAIL` of sysexits.h.
pub const AWAITS_STOP_STATUS: i32 = 75;
/// The name of the port on which the tasks of a pool receive messages.
pub const PORT_NAME: &str = "actors";
/// The name of that port in a pool of workers, whose client chooses the tasks to release.
pub const WORKER_PORT_NAME: &str = "meseta-workers";
/// Maximum number of entries in each list of a report.
pub const MAX_LISTED: usize = 100;
/// Maximum number of simultaneous searches in one job. Another search displaces the oldest.
pub const MAX_SEARCHES: usize = 4;
/// Maximum length of a string in a report, and of a search, in bytes.
pub const MAX_TEXT_BYTES: usize = 256;
/// Time after which a running handler counts as slow.
pub const SLOW_HANDLER: Duration = Duration::from_secs(15);
/// The name of the handler that stands for a call of a Python worker. Such a call may take hours, so it is never slow.
pub const WORKER_CALL: &str = "a call";

/// Selects actors of a job.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct ActorQuery {
    /// The name of the job.
    pub name: JobId,
    /// List only the actors whose name, type or host contains this string.
    #[serde(default)]
    pub search: String,
}

/// The actors of a job, as its program has last reported them.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ActorView {
    /// Time since the report, in milliseconds.
    pub age_ms: u64,
    /// Sentences about slow handlers, and about tasks that cannot be reached.
    pub problems: Vec<String>,
    /// The totals for each type of actor, regardless of the search.
    pub types: Vec<ActorTypeTotals>,
    /// The selected actors. Absent until the program has answered a new search; repeat the request then.
    pub list: Option<ActorList>,
    /// The shards and the store, if the job is an actor service.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service: Option<ActorServiceReport>,
}

/// The shards and the store of an actor service.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ActorServiceReport {
    /// Up to 100 tasks with their parts of the service.
    pub tasks: Vec<TaskShards>,
    /// Size of the store, in bytes. It includes the other services of the team, or of the database.
    pub used_bytes: u64,
    /// Size from which calls cannot let the state grow, in bytes. Absent if the state is in PostgreSQL.
    pub quota_bytes: Option<u64>,
    /// Up to 100 sentences about a store that fails, and about stored messages that cannot be handled.
    pub problems: Vec<String>,
}

/// The part of an actor service that one task runs.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct TaskShards {
    /// The task that runs these shards.
    pub task: ActorTask,
    /// Number of shards that are assigned to the task.
    pub shards: u32,
    /// Number of actors in the task's memory. Absent if the task does not respond.
    pub active_actors: Option<u64>,
}

/// The most notable actors of a selection.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ActorList {
    /// Number of actors in the selection.
    pub total: u64,
    /// Up to 100 actors. An actor whose name equals the search is first, followed by those with a slow handler, with
    /// waiting messages, with restarts, and with a running handler.
    pub actors: Vec<ActorRow>,
}

/// The state of one actor.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ActorRow {
    /// The type of the actor.
    pub type_name: String,
    /// The name that the program has given to the actor, or else its ID.
    pub name: String,
    /// The task that runs the actor.
    pub task: ActorTask,
    /// Number of times that the actor has started again: in another process, or after a panic in its present one.
    pub restarts: u64,
    /// Number of messages in the actor's mailbox.
    pub waiting: u64,
    /// The handler that is running. Absent if the actor is idle.
    pub handler: Option<HandlerReport>,
}

/// A task that runs actors.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
pub struct ActorTask {
    /// The number of the task within its job.
    pub index: u32,
    /// The name of the task's host.
    pub host: String,
}

/// A handler that has started and not ended.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct HandlerReport {
    /// The name of the handler, or of the message that it handles.
    pub name: String,
    /// Time since the handler started, in milliseconds.
    pub running_ms: u64,
    /// The reply or the actor that the handler waits for, if that is known.
    pub waits_for: Option<String>,
}

/// The totals of all actors of one type.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ActorTypeTotals {
    /// The type of the actors.
    pub type_name: String,
    /// Number of actors.
    pub actors: u64,
    /// Number of actors with a running handler.
    pub busy: u64,
    /// Number of actors whose handler has been running for at least 15 seconds.
    pub slow: u64,
    /// Number of messages in all mailboxes.
    pub waiting: u64,
    /// Number of restarts of all these actors.
    pub restarts: u64,
}

/// A task to which calls fail.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
pub struct UnreachableTask {
    /// The task whose calls fail. Absent for the reporting program, whose report then lacks the actors of `to`.
    pub from: Option<ActorTask>,
    /// The task that does not respond.
    pub to: ActorTask,
    /// The job of that task, if it belongs to another pool.
    pub job: Option<String>,
}

/// The actors of one or more tasks at one moment.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ActorCensus {
    /// The totals for up to 100 types.
    pub types: Vec<ActorTypeTotals>,
    /// The most notable of all actors.
    pub notable: ActorList,
    /// The results of the searches that the master has requested.
    pub found: BTreeMap<String, ActorList>,
    /// Up to 100 broken connections.
    pub unreachable: Vec<UnreachableTask>,
    /// The shards and the store, if the job is an actor service.
    pub service: Option<ActorServiceReport>,
}

/// Replaces the previous report about the actors of a job.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ActorReport {
    /// The name of the job.
    pub name: JobId,
    /// The actors of all tasks.
    pub census: ActorCensus,
}

/// The response to a report.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ActorSearches {
    /// The searches that the next report should answer.
    pub searches: Vec<String>,
}

/// The actors of a job, in brief.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ActorSummary {
    /// Number of actors.
    pub total: u64,
    /// The first problem of the actors, if they have any.
    pub problem: Option<String>,
}

impl HandlerReport {
    /// Reports whether the handler has been running for [`SLOW_HANDLER`].
    pub fn is_slow(&self) -> bool {
        Duration::from_millis(self.running_ms) >= SLOW_HANDLER && self.name != WORKER_CALL
    }

    /// Returns the time since the start, such as `40ms`, `17s` or `3m05s`.
    pub fn running_time(&self) -> String {
        let seconds = self.running_ms / 1000;
        match seconds {
            0 => format!("{}ms", self.running_ms),
            1..60 => format!("{seconds}s"),
            60..3600 => format!("{}m{:02}s", seconds / 60, seconds % 60),
            _ => format!("{}h{:02}m", seconds / 3600, seconds / 60 % 60),
        }
    }
}

impl ActorRow {
    /// Reports whether a search selects this actor. The empty search selects all.
    pub fn matches(&self, search: &str) -> bool {
        [&self.name, &self.type_name, &self.task.host].iter().any(|text| text.contains(search))
    }

    /// Returns the key by which the results of a search are sorted.
    pub fn rank<'a>(&'a self, search: &str) -> impl Ord + use<'a> {
        // A handler that waits for no other actor is the likely cause of the others.
        let slowness = self.slow_handler().map(|handler| (handler.waits_for.is_none(), handler.running_ms));
        let notability = (self.name == search, slowness, self.waiting, self.restarts, self.handler.is_some());
        // The length puts `room-9` before `room-10`.
        (Reverse(notability), &self.type_name, self.name.len(), &self.name)
    }

    /// Returns the running handler, if it is slow.
    pub fn slow_handler(&self) -> Option<&HandlerReport> {
        self.handler.as_ref().filter(|handler| handler.is_slow())
    }

    /// Returns a sentence about the running handler, if it is slow.
    pub fn problem(&self) -> Option<String> {
        let handler = self.slow_handler()?;
        let Self { type_name, name, task, .. } = self;
        let time = handler.running_time();
        let mut sentence =
            format!("{type_name} '{name}' in {task} has been handling {} for {time}", handler.name);
        if let Some(awaited) = &handler.waits_for {
            sentence += &format!(", and waits for {awaited}");
        }
        Some(sentence)
    }
}

impl ActorList {
    /// Sorts the actors for a search, and retains the first `limit`.
    pub fn retain_notable(&mut self, search: &str, limit: usize) {
        self.actors.sort_by(|one, other| one.rank(search).cmp(&other.rank(search)));
        self.actors.truncate(limit);
    }
}

impl ActorCensus {
    /// Returns the strings in all lists.
    pub fn strings_mut(&mut self) -> Vec<&mut String> {
        let mut strings: Vec<_> = self.types.iter_mut().map(|totals| &mut totals.type_name).collect();
        for actor in self.found.values_mut().chain([&mut self.notable]).flat_map(|list| &mut list.actors) {
            strings.extend([&mut actor.type_name, &mut actor.name, &mut actor.task.host]);
            if let Some(handler) = &mut actor.handler {
                strings.push(&mut handler.name);
                strings.extend(&mut handler.waits_for);
            }
        }
        for UnreachableTask { from, to, job } in &mut self.unreachable {
            strings.extend(job);
            strings.extend(from.iter_mut().chain([to]).map(|task| &mut task.host));
        }
        if let Some(service) = &mut self.service {
            strings.extend(&mut service.problems);
            strings.extend(service.tasks.iter_mut().map(|shards| &mut shards.task.host));
        }
        strings
    }

    /// Shortens all strings to [`MAX_TEXT_BYTES`], and replaces the characters that would control a terminal.
    pub fn sanitize(&mut self) {
        const ELLIPSIS: &str = "...";
        for text in self.strings_mut() {
            if text.len() > MAX_TEXT_BYTES {
                let end = (0..=MAX_TEXT_BYTES - ELLIPSIS.len()).rfind(|end| text.is_char_boundary(*end));
                *text = format!("{}{ELLIPSIS}", &text[..end.unwrap_or(0)]);
            }
            if text.contains(char::is_control) {
                *text = text.replace(char::is_control, "?");
            }
        }
    }
}

impl std::fmt::Display for ActorTask {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "task {} on {}", self.index, self.host)
    }
}

impl std::fmt::Display for UnreachableTask {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let to = &self.to;
        match (&self.from, &self.job) {
            (Some(from), Some(job)) => write!(f, "{from} cannot reach {to} in the pool {job}"),
            (Some(from), None) => write!(f, "{from} cannot reach {to}"),
            (None, _) => write!(f, "{to} does not respond to the program, so its actors are not listed"),
        }
    }
}
