//! The warnings of a task for `meseta status`.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::time::Duration;

use libactor::Time;

use super::Output;
use crate::service::limits::{
    FULL_STORE_PERIOD, HANDLER_TIMEOUT, MAX_COUNTED_FAILURES, MAX_PROBLEMS, MAX_REDELIVERY_DELAY,
    POLL_INTERVAL,
};
use crate::service::messages::RetainedMessages;
use crate::service::records::{
    ActorAddress, EncodedMessage, HandlerFault, MessageId, ShardId, StoredMessage,
};

/// Time for which a failed message is reported after a turn or a scan has last met it.
const FAILURE_LIFETIME: Duration = MAX_REDELIVERY_DELAY.saturating_add(POLL_INTERVAL.saturating_mul(5));

pub(super) fn describe_fault(
    fault: HandlerFault,
    message: Option<&EncodedMessage>,
    actor: &ActorAddress,
) -> String {
    let handler = describe_handler(message, actor);
    match fault {
        HandlerFault::EndsTask => {
            format!("{handler} seems to end the whole process, because tasks keep dying while it runs")
        }
        HandlerFault::NeverReturns => {
            format!("{handler} has not returned within {HANDLER_TIMEOUT:?}, and has changed nothing")
        }
    }
}

fn describe_handler(message: Option<&EncodedMessage>, actor: &ActorAddress) -> String {
    format!("the handler of '{}' in {actor}", message.map_or("", |message| &message.name))
}

/// The reason why a message stays in the store.
#[derive(Debug)]
pub(super) struct MessageFailure {
    actor: ActorAddress,
    message: MessageId,
    is_set_aside: bool,
    /// A sentence for `meseta status`.
    text: String,
}

impl MessageFailure {
    pub(super) fn set_aside(stored: &StoredMessage, fault: HandlerFault) -> Self {
        let reason = describe_fault(fault, stored.message(), &stored.to);
        let text = format!("a stored message is set aside, and is retained: {reason}");
        Self { actor: stored.to.clone(), message: stored.slot.id, is_set_aside: true, text }
    }

    pub(super) fn in_attempt(stored: &StoredMessage, attempt: u32, reason: impl Display) -> Self {
        let text = format!("a stored message has failed in attempt {attempt}, and is retained: {reason}");
        Self { actor: stored.to.clone(), message: stored.slot.id, is_set_aside: false, text }
    }

    /// Returns the failure that an earlier owner of the shard has recorded. The store does not contain the text of an error.
    pub(super) fn recorded_in(stored: &StoredMessage) -> Option<Self> {
        if let Some(fault) = stored.fault() {
            return Some(Self::set_aside(stored, fault));
        }
        (stored.failures > 0).then(|| {
            let handler = describe_handler(stored.message(), &stored.to);
            Self::in_attempt(stored, stored.failures, format_args!("{handler} runs again within a minute"))
        })
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ProblemSubject {
    FullStore,
    /// The idempotency keys that take much of their memory.
    Keys,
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
            Self::FailedMessage(..) => FAILURE_LIFETIME,
            // Each sweep repeats it.
            Self::Keys => POLL_INTERVAL,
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

#[derive(Debug)]
struct CountedFailure {
    shard: ShardId,
    is_set_aside: bool,
    expires_at: Time,
}

#[derive(Debug, Default)]
pub(super) struct TaskProblems {
    named: BTreeMap<ProblemSubject, Problem>,
    /// Includes the failing messages that have no sentence of their own.
    failures: BTreeMap<MessageId, CountedFailure>,
}

impl TaskProblems {
    /// Remembers the latest problem of a subject, and logs it if it is new.
    pub(super) fn report<R>(
        &mut self,
        subject: ProblemSubject,
        text: String,
        now: Time,
        out: &mut Vec<Output<R>>,
    ) {
        let earlier = self.named.remove(&subject);
        if let Some(actor) = subject.actor() {
            self.named.retain(|other, _| other.actor() != Some(actor));
        }
        let concerns_task =
            matches!(subject, ProblemSubject::FullStore | ProblemSubject::Keys | ProblemSubject::Thread(_));
        if self.named.len() >= MAX_PROBLEMS && earlier.is_none() && !concerns_task {
            return;
        }
        if earlier.is_none_or(|earlier| earlier.text != text) {
            out.push(Output::Note(text.clone()));
        }
        let expires_at = now + subject.lifetime();
        self.named.insert(subject, Problem { text, expires_at });
    }

    pub(super) fn report_failure<R>(&mut self, failure: MessageFailure, now: Time, out: &mut Vec<Output<R>>) {
        let MessageFailure { actor, message, is_set_aside, text } = failure;
        let shard = actor.shard();
        let subject = ProblemSubject::FailedMessage(actor, message);
        if self.failures.len() < MAX_COUNTED_FAILURES || self.failures.contains_key(&message) {
            let expires_at = now + FAILURE_LIFETIME;
            self.failures.insert(message, CountedFailure { shard, is_set_aside, expires_at });
        }
        self.report(subject, text, now, out);
    }

    /// Continues to count a failed message that a scan has found, because it may wait long for its next turn.
    pub(super) fn renew_failure(&mut self, message: MessageId, now: Time) {
        if let Some(failure) = self.failures.get_mut(&message) {
            failure.expires_at = now + FAILURE_LIFETIME;
        }
    }

    /// Records that a message has left the store.
    pub(super) fn resolve(&mut self, removed: MessageId) {
        self.failures.remove(&removed);
        self.named
            .retain(|subject, _| !matches!(subject, ProblemSubject::FailedMessage(_, id) if *id == removed));
    }

    /// Leaves the messages of a shard to its next owner.
    pub(super) fn forget(&mut self, shard: ShardId) {
        self.failures.retain(|_, failure| failure.shard != shard);
        self.named.retain(|subject, _| subject.actor().is_none_or(|actor| actor.shard() != shard));
    }

    pub(super) fn expire(&mut self, now: Time) {
        self.failures.retain(|_, failure| now < failure.expires_at);
        self.named.retain(|_, problem| now < problem.expires_at);
    }

    pub(super) fn retained_messages(&self) -> RetainedMessages {
        let set_aside = self.failures.values().filter(|failure| failure.is_set_aside).count();
        RetainedMessages { total: self.failures.len() as u64, set_aside: set_aside as u64 }
    }

    pub(super) fn texts(&self) -> impl Iterator<Item = String> {
        self.named.values().map(|problem| problem.text.clone())
    }
}
