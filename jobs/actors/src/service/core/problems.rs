//! The warnings of a task for `meseta status`.

use std::collections::BTreeMap;
use std::time::Duration;

use libactor::Time;

use super::Output;
use crate::service::limits::{FULL_STORE_PERIOD, MAX_PROBLEMS, MAX_REDELIVERY_DELAY, POLL_INTERVAL};
use crate::service::records::{ActorAddress, MessageId, ShardId};

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ProblemSubject {
    FullStore,
    Thread(usize),
    /// The last stored message of an actor that has failed.
    FailedMessage(ActorAddress, MessageId),
    /// The key of a stored message that cannot be decoded.
    DamagedMessage(String),
}

impl ProblemSubject {
    /// Returns the time within which a problem that persists is reported again.
    fn lifetime(&self) -> Duration {
        match self {
            Self::FullStore => FULL_STORE_PERIOD,
            Self::FailedMessage(..) => MAX_REDELIVERY_DELAY + 5 * POLL_INTERVAL,
            Self::Thread(_) | Self::DamagedMessage(_) => 3 * POLL_INTERVAL,
        }
    }

    fn actor(&self) -> Option<&ActorAddress> {
        if let Self::FailedMessage(actor, _) = self { Some(actor) } else { None }
    }
}

#[derive(Debug)]
struct Problem {
    text: String,
    expires_at: Time,
}

#[derive(Debug, Default)]
pub(super) struct TaskProblems(BTreeMap<ProblemSubject, Problem>);

impl TaskProblems {
    /// Remembers the latest problem of a subject, and logs it if it is new.
    pub(super) fn report<R>(
        &mut self,
        subject: ProblemSubject,
        text: String,
        now: Time,
        out: &mut Vec<Output<R>>,
    ) {
        let earlier = self.0.remove(&subject);
        if let Some(actor) = subject.actor() {
            self.0.retain(|other, _| other.actor() != Some(actor));
        }
        let concerns_task = matches!(subject, ProblemSubject::FullStore | ProblemSubject::Thread(_));
        if self.0.len() >= MAX_PROBLEMS && earlier.is_none() && !concerns_task {
            return;
        }
        if earlier.is_none_or(|earlier| earlier.text != text) {
            out.push(Output::Note(text.clone()));
        }
        let expires_at = now + subject.lifetime();
        self.0.insert(subject, Problem { text, expires_at });
    }

    /// Records that a message has left the store.
    pub(super) fn resolve(&mut self, removed: MessageId) {
        self.0
            .retain(|subject, _| !matches!(subject, ProblemSubject::FailedMessage(_, id) if *id == removed));
    }

    /// Leaves the messages of a shard to its next owner.
    pub(super) fn forget(&mut self, shard: ShardId) {
        self.0.retain(|subject, _| subject.actor().is_none_or(|actor| actor.shard() != shard));
    }

    pub(super) fn expire(&mut self, now: Time) {
        self.0.retain(|_, problem| now < problem.expires_at);
    }

    pub(super) fn texts(&self) -> impl Iterator<Item = String> {
        self.0.values().map(|problem| problem.text.clone())
    }
}
