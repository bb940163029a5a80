//! The records of events, receivers and notices. The texts of their keys are a part of the stored format.

use std::fmt;
use std::ops::RangeInclusive;

use api::events::EventKind;
use api::job_file::JobId;
use api::notifications::NotifyRule;
use libactor::Time;
use protocol::{AgentId, Owner, TeamName};
use serde::{Deserialize, Serialize};

use super::keys::RecordKey;
use super::table::Table;

/// Starts the name of a receiver from a job file. It sorts after the characters of all other names.
const OF_JOBS: char = '~';

/// Orders the events. It follows the clock, so a cluster that is restored from a backup uses no ID again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct EventId(pub u64);

impl EventId {
    /// Returns the lowest ID of an event at this time. Microseconds fit into the numbers of JavaScript.
    pub(crate) fn at(time: Time) -> Self {
        Self(time.as_nanos() / 1000)
    }
}

impl fmt::Display for EventId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Events are not charged to their teams: the log has its own limit, and must not prevent submissions.
impl RecordKey for EventId {
    fn parse(text: &str) -> Option<Self> {
        text.parse().ok().map(Self)
    }
}

/// Identifies a receiver of notifications.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ReceiverKey {
    /// The team that is notified.
    pub team: TeamName,
    /// The name of the team's rule, or a generated one for a receiver from a job file.
    pub name: String,
}

impl ReceiverKey {
    pub(crate) fn of_jobs(team: TeamName, number: u64) -> Self {
        Self { team, name: format!("{OF_JOBS}{number:x}") }
    }

    /// Reports whether this receiver is a rule for all jobs of its team.
    pub fn is_team_rule(&self) -> bool {
        !self.name.starts_with(OF_JOBS)
    }

    fn notices(&self) -> RangeInclusive<NoticeKey> {
        let key = |id| NoticeKey { receiver: self.clone(), event: EventId(id) };
        key(0)..=key(u64::MAX)
    }
}

impl fmt::Display for ReceiverKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.name, self.team)
    }
}

impl RecordKey for ReceiverKey {
    fn parse(text: &str) -> Option<Self> {
        let (name, team) = text.split_once('@')?;
        Some(Self { team: team.parse().ok()?, name: name.to_owned() })
    }

    fn team(&self) -> TeamName {
        self.team.clone()
    }
}

/// Identifies an event that waits for its delivery to one receiver.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct NoticeKey {
    pub(crate) receiver: ReceiverKey,
    pub(crate) event: EventId,
}

impl fmt::Display for NoticeKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.event, self.receiver)
    }
}

impl RecordKey for NoticeKey {
    fn parse(text: &str) -> Option<Self> {
        let (event, receiver) = text.split_once('/')?;
        Some(Self { receiver: ReceiverKey::parse(receiver)?, event: EventId::parse(event)? })
    }

    fn team(&self) -> TeamName {
        self.receiver.team.clone()
    }
}

/// An entry of the log. It outlasts its job, so it has the facts that decide who may see it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct LoggedEvent {
    /// The position in the log.
    pub id: EventId,
    /// The team's previous event, by which a reader detects that events were removed. Zero for the first.
    pub previous: EventId,
    /// The time of the event.
    pub at: Time,
    /// The kind of the event.
    pub kind: EventKind,
    /// The team that may see the event.
    pub team: TeamName,
    /// The job or run, if the event concerns one.
    pub job: Option<JobId>,
    /// The Unix account of that job.
    pub user: Option<String>,
    /// The agent, if the event concerns one.
    pub agent_id: Option<AgentId>,
    /// A description for people.
    pub message: String,
}

/// A webhook or a mail address, with the state of its deliveries.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ReceiverRecord {
    /// The recipient. The kinds apply only to the rule of a team.
    pub rule: NotifyRule,
    /// The owner whose secrets and networks the deliveries can use.
    pub owner: Owner,
    /// The time of the last event.
    pub used_at: Time,
    /// Number of events that were accepted.
    pub delivered: u64,
    /// Number of events that were given up.
    pub dropped: u64,
    /// The part of `dropped` of which the receiver has been informed.
    pub announced_drops: u64,
    /// The reason why the last attempt has failed.
    pub error: Option<String>,
    /// Whether the present trouble has had its event.
    pub is_reported: bool,
    /// Number of failed attempts of this scheduler since the last success.
    #[serde(skip)]
    pub(crate) failures: u32,
}

/// A mailbox to which one team writes. Teams do not share it, so that none delays the mail of another.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TeamMailbox {
    pub(crate) team: TeamName,
    /// The address in lower case, without a `+tag`.
    pub(crate) address: String,
}

/// A period in which a service has fewer ready instances than it should.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Shortage {
    /// The start of the shortage, or the time of its last event.
    pub(crate) since: Time,
    pub(crate) is_reported: bool,
    /// Since when all instances are ready again.
    #[serde(skip)]
    pub(crate) complete_since: Option<Time>,
}

impl Table<EventId, LoggedEvent> {
    /// Returns the ID of the newest event, or zero.
    pub fn last_id(&self) -> EventId {
        self.keys().next_back().copied().unwrap_or_default()
    }
}

impl Table<NoticeKey, LoggedEvent> {
    /// Returns the events that wait for a receiver, the oldest first.
    pub fn waiting_for(&self, key: &ReceiverKey) -> impl Iterator<Item = &LoggedEvent> + use<'_> {
        self.range(key.notices()).map(|(_, event)| event)
    }
}
