//! Turns the changes of jobs and agents into events.

use api::events::EventKind;
use api::job_file::{JobId, JobKind};
use api::notifications::NotifyRule;
use protocol::{AgentId, Owner, TeamName};

use crate::Jobs;
use crate::answers::Refusal;
use crate::limits::{MAX_EVENTS, MAX_LOGGED_BATCH_FAILURES, MAX_MESSAGE_CHARS};
use crate::store::{Attempt, EventId, JobVersion, RecordedEvent, responsible_team};

impl Jobs {
    pub(super) fn record_event(&mut self, name: &JobId, message: String) {
        self.record_event_as(name, EventKind::Info, &message);
    }

    /// Adds an event to the history of a job, and to the log of the cluster.
    pub(super) fn record_event_as(&mut self, name: &JobId, kind: EventKind, message: &str) {
        self.publish(name, kind, message);
        tracing::info!(job = name.as_str(), "job {message}");
        let events = &mut self.tables.jobs.edit_without_review(name).events;
        if events.len() >= MAX_EVENTS {
            events.pop_front();
        }
        let message = message.chars().take(2 * MAX_MESSAGE_CHARS).collect();
        // Most jobs have only one or two events.
        events.reserve_exact(1);
        events.push_back(RecordedEvent { at: self.clock.now(), message });
    }

    /// Logs an event of an existing job, and notifies those who have asked for it.
    pub(super) fn publish(&mut self, name: &JobId, kind: EventKind, message: &str) {
        let version = self.current(name).clone();
        self.event_writer().publish_for(&version, kind, message);
    }

    /// Logs the first launch of a batch job, and counts its wait.
    pub(super) fn publish_start(&mut self, version: &JobVersion) {
        let name = &version.spec.name;
        if version.spec.kind() != JobKind::Batch || self.tables.jobs[name].tally.has_started {
            return;
        }
        self.tables.jobs.edit(name).tally.has_started = true;
        let waited = self.job(name).time_in_queue();
        self.publish(name, EventKind::Started, &format!("started after {}s in the queue", waited.as_secs()));
        self.events.count_start(responsible_team(name, version.principal.as_deref()), waited);
    }

    /// Counts a task that has failed or could not start, and logs it.
    pub(super) fn publish_failure(&mut self, name: &JobId, task: &Attempt, cause: &str) {
        let tally = &mut self.tables.jobs.edit(name).tally;
        tally.failed_attempts += 1;
        let count = tally.failed_attempts;
        let is_batch = self.current(name).spec.kind() == JobKind::Batch;
        if is_batch && count > MAX_LOGGED_BATCH_FAILURES {
            return;
        }
        let mut message = format!("task {} failed on {}: {cause}", task.id, task.host);
        if is_batch && count == MAX_LOGGED_BATCH_FAILURES {
            message += "; 'meseta status' shows further failed tasks";
        }
        if self.current(name).spec.task.runtime.docker_defaults && task.started_at.is_some() {
            message += "; unlike in Docker, its files outside volumes are discarded";
        }
        self.publish(name, EventKind::TaskFailed, &message);
    }

    /// Logs an event that all teams see. `message` follows the name of the agent.
    pub(super) fn publish_about_agent(&mut self, id: &AgentId, kind: EventKind, message: &str) {
        let host = self.agent(id).map(|agent| format!(" on {}", agent.info.hostname)).unwrap_or_default();
        self.event_writer().publish_to_all(id, kind, &format!("agent {id}{host} {message}"));
    }

    /// Returns the teams that have had events after this one which are no longer in the log.
    pub fn teams_with_gap(&self, after: EventId) -> impl Iterator<Item = &TeamName> {
        self.events.teams_with_gap(&self.tables, after)
    }

    /// Creates or replaces a rule of a team. The events that wait go to the new recipient.
    ///
    /// # Errors
    /// The name is invalid, the recipient is not permitted, or the team has too many rules.
    pub fn set_notify_rule(&mut self, name: &str, rule: NotifyRule, owner: Owner) -> Result<(), Refusal> {
        self.settings.delivery_abilities.check(&rule.to, &owner)?;
        self.event_writer().set_notify_rule(name, rule, owner)
    }
}
