//! The log of events, and the notifications about them.
//!
//! ```text
//!   a change ──► events ──► notices of each receiver ──► Output::Deliver ──► Input::Delivered ──► removed, or tried again
//!   └────────────── one write ─────────────────────┘
//! ```
//!
//! This part owns the tables `events`, `receivers` and `notices`, and reads no others. Callers describe an event to an
//! [`EventWriter`], which returns the notifications that are due at the end of each tick.
//!
//! | module | content |
//! |---|---|
//! | `receivers` | the rules of teams and jobs, and the choice of those that get an event |
//! | `deliveries`, `mailboxes` | the order of messages, their retries, and the limit of mails |
//!
//! # The log
//! The scheduler writes an event together with its cause, as it does with the records of accounting. No response and
//! no notification leaves before that write is durable, so a failover neither loses an event nor takes one back. A
//! very large write has several transactions. Events come first in it, so an interruption can repeat an event under a
//! new ID.
//!
//! An ID is the time in microseconds, or the previous ID plus one if that is higher. A client's position is only this
//! number, which is valid at every leader.
//!
//! When the log is full, the team with the most events loses its oldest ones. Each event names the previous event of
//! its team. So the oldest remaining event shows whether a client has missed any. A waiting batch job has no event,
//! no receiver and no metrics of its own.
//!
//! # Deliveries
//! A *receiver* is a rule of a team, or a recipient that the jobs of one owner share. A *notice* is a copy of an
//! event for one receiver, so it outlasts both its job and the log. Notices and receivers count towards the stored
//! bytes of their team.
//!
//! This part decides about order, batches, pauses and limits. A receiver has one message under way at most. Teams
//! take turns, and half of all deliveries are reserved for teams that have none under way. A notice is removed after
//! the receiver has accepted it. Pauses are not stored: a new leader tries at once. The simulation checks that a
//! webhook learns of every success, whatever fails.

mod deliveries;
mod mailboxes;
mod receivers;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use api::events::EventKind;
use api::job_file::JobKind;
use libactor::{Random, Time, Timers};
use protocol::user::user_of;
use protocol::{AgentId, TeamName};

pub use deliveries::{DeliveryFailure, Notification};
pub use receivers::DeliveryAbilities;

use super::alarms::Alarm;
use super::store::{
    EventId, JobVersion, LoggedEvent, NoticeKey, ReceiverKey, ReceiverRecord, Table, Tables, responsible_team,
};
use crate::limits::{EVENTS_PER_TRIM, MAX_LOGGED_EVENTS, MAX_MESSAGE_CHARS};
use deliveries::DeliveryQueue;

/// The retained events of a team, and its counts of batch jobs and runs since the start of this scheduler.
#[derive(Debug, Default)]
pub(crate) struct TeamActivity {
    events: VecDeque<EventId>,
    pub(crate) started: u64,
    pub(crate) succeeded: u64,
    pub(crate) failed: u64,
    /// The time that the started jobs have spent in the queue.
    pub(crate) waited: Duration,
}

/// The index of the log, and the state of the deliveries.
#[derive(Debug, Default)]
pub(super) struct EventLog {
    activity: BTreeMap<TeamName, TeamActivity>,
    deliveries: DeliveryQueue,
}

/// The facts about the scheduler that limit the retention of notices.
#[derive(Clone, Copy, Default)]
pub(super) struct EventConditions {
    pub(super) now: Time,
    pub(super) trusts_clock: bool,
    pub(super) is_store_full: bool,
}

/// The log with its three tables, for one change.
pub struct EventWriter<'a> {
    log: &'a mut EventLog,
    events: &'a mut Table<EventId, LoggedEvent>,
    receivers: &'a mut Table<ReceiverKey, ReceiverRecord>,
    notices: &'a mut Table<NoticeKey, LoggedEvent>,
    environments: &'a Table<crate::store::EnvironmentKey, api::jobs::SubmitterEnvironment>,
    timers: &'a mut Timers<Alarm>,
    random: &'a mut Random,
    conditions: EventConditions,
}

impl EventLog {
    pub(super) fn writer<'a>(
        &'a mut self,
        tables: &'a mut Tables,
        timers: &'a mut Timers<Alarm>,
        random: &'a mut Random,
        conditions: EventConditions,
    ) -> EventWriter<'a> {
        let Tables { events, receivers, notices, environments, .. } = tables;
        EventWriter { log: self, events, receivers, notices, environments, timers, random, conditions }
    }

    pub(super) fn activity(&self) -> &BTreeMap<TeamName, TeamActivity> {
        &self.activity
    }

    /// Counts the first launch of a batch job.
    pub(super) fn count_start(&mut self, team: TeamName, waited: Duration) {
        let own = self.activity.entry(team).or_default();
        own.started += 1;
        own.waited += waited;
    }

    pub(super) fn teams_with_gap<'a>(
        &self,
        tables: &'a Tables,
        after: EventId,
    ) -> impl Iterator<Item = &'a TeamName> {
        let oldest = self.activity.values().filter_map(|team| tables.events.get(team.events.front()?));
        oldest.filter(move |event| event.previous > after).map(|event| &event.team)
    }
}

impl EventWriter<'_> {
    /// Derives the state in memory from the stored events and notices.
    pub(super) fn index_events(&mut self) {
        for event in self.events.values() {
            self.log.activity.entry(event.team.clone()).or_default().events.push_back(event.id);
        }
        for key in self.receivers.keys_where(|_| true) {
            self.end_delivery_pause(&key);
        }
    }

    fn new_event(&self, kind: EventKind, team: TeamName, message: &str) -> LoggedEvent {
        LoggedEvent {
            id: EventId::at(self.conditions.now).max(EventId(self.events.last_id().0.saturating_add(1))),
            previous: self
                .log
                .activity
                .get(&team)
                .and_then(|own| own.events.back().copied())
                .unwrap_or_default(),
            at: self.conditions.now,
            kind,
            team,
            job: None,
            user: None,
            agent_id: None,
            message: message.chars().take(2 * MAX_MESSAGE_CHARS).collect(),
        }
    }

    fn append_event(&mut self, event: LoggedEvent) {
        let own = self.log.activity.entry(event.team.clone()).or_default();
        own.events.push_back(event.id);
        own.succeeded += u64::from(event.kind == EventKind::Succeeded);
        own.failed += u64::from(event.kind == EventKind::Failed);
        self.events.insert(event.id, event);
        if self.events.len() > MAX_LOGGED_EVENTS {
            self.trim_events();
        }
    }

    /// Removes the oldest events of the team that has the most, so that a flood costs no other team its events.
    fn trim_events(&mut self) {
        let size =
            |own: &&mut TeamActivity| (own.events.len(), std::cmp::Reverse(own.events.front().copied()));
        let Some(largest) = self.log.activity.values_mut().max_by_key(size) else { return };
        let count = largest.events.len().div_ceil(2).min(EVENTS_PER_TRIM);
        for id in largest.events.drain(..count) {
            self.events.remove(&id);
        }
        largest.events.shrink_to(2 * largest.events.len());
        self.log.activity.retain(|_, own| !own.events.is_empty());
    }

    /// Logs an event of a job, and notifies its team and the receivers of this version.
    pub(super) fn publish_for(&mut self, version: &JobVersion, kind: EventKind, message: &str) {
        let name = &version.spec.name;
        let scales_workers = version.counts_workers() && version.configured_at != version.at;
        // A hundred thousand batch jobs can wait. They enter the log when they start.
        if kind == EventKind::Submitted && (version.spec.kind() == JobKind::Batch || scales_workers) {
            return;
        }
        let event = LoggedEvent {
            job: Some(name.clone()),
            user: Some(user_of(None, &version.spec.task.user).to_owned()),
            ..self.new_event(kind, responsible_team(name, version.principal.as_deref()), message)
        };
        self.append_event(event.clone());
        self.notify_team(&event.team, &event);
        self.notify_for_job(version, &event);
    }

    /// Logs an event about an agent, which all teams see.
    pub(super) fn publish_to_all(&mut self, id: &AgentId, kind: EventKind, message: &str) {
        let event =
            LoggedEvent { agent_id: Some(id.clone()), ..self.new_event(kind, TeamName::default(), message) };
        self.append_event(event.clone());
        for team in self.receivers.teams().cloned().collect::<Vec<_>>() {
            self.notify_team(&team, &event);
        }
    }
}
