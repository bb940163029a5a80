//! Follows the published value of a group's leader.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use super::{Published, Subscribe, Update, UpdateOf, Version};
use crate::detect::Leader;
use crate::limits::{
    DETECT_ANSWER_MAX, DETECT_ANSWER_MIN, DETECT_REFRESH, DETECT_RETRY_MAX, DETECT_RETRY_MIN,
};
use crate::shell::{self, Accept, Edge, ShellHandle};
use crate::{Machine, Me, Node, Pid, SpawnError, Time};

/// Machine of a subscriber.
pub(super) struct Subscriber<T> {
    /// Name of the publishers.
    publisher_name: Arc<str>,
    /// Publisher on the node of the last known leader.
    publisher: Option<Pid>,
    is_linked: bool,
    /// Time of the next request.
    due: Time,
    /// Number of requests without a response.
    failures: u32,
    value: Arc<T>,
    /// Absent before the first update.
    version: Option<Version>,
}

#[derive(Clone, Debug)]
pub(super) enum SubscriberInput<U> {
    /// The leader of the group has changed.
    LeaderChanged(Option<Leader>),
    /// A publisher has sent an update.
    Received { from: Pid, update: U },
    /// A linked actor is gone.
    Exited { pid: Pid },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum SubscriberOutput<T> {
    /// Request an update from a publisher. The message may be lost: it is repeated.
    Request { to: Pid, known: Option<Version> },
    /// Report [`SubscriberInput::Exited`] once when this actor is gone.
    Link { pid: Pid },
    /// Report nothing more about this actor.
    Unlink { pid: Pid },
    /// This is the current value.
    Changed(Arc<T>),
}

impl<T: Published> Subscriber<T> {
    pub(super) fn new(publisher_name: &str) -> Self {
        Self {
            publisher_name: publisher_name.into(),
            publisher: None,
            is_linked: false,
            due: Time::default(),
            failures: 0,
            value: Arc::default(),
            version: None,
        }
    }

    fn request(&mut self, now: Time, out: &mut Vec<SubscriberOutput<T>>) {
        let Some(publisher) = &self.publisher else { return };
        if !std::mem::replace(&mut self.is_linked, true) {
            out.push(SubscriberOutput::Link { pid: publisher.clone() });
        }
        out.push(SubscriberOutput::Request { to: publisher.clone(), known: self.version });
        self.due = now + delay(DETECT_ANSWER_MIN, DETECT_ANSWER_MAX, self.failures);
        self.failures = self.failures.saturating_add(1);
    }

    fn receive(&mut self, now: Time, update: UpdateOf<T>, out: &mut Vec<SubscriberOutput<T>>) {
        let (Update::Whole { version, .. } | Update::Edits { version, .. }) = update;
        if self.version != Some(version) {
            match update {
                Update::Whole { value, .. } => self.value = Arc::new(value),
                Update::Edits { base, edits, .. } if self.version == Some(base) => {
                    let value = Arc::make_mut(&mut self.value);
                    for edit in edits {
                        value.apply(edit);
                    }
                }
                // An update was lost, and a request is already waiting for its response.
                Update::Edits { .. } if self.failures > 0 => return,
                Update::Edits { .. } => return self.request(now, out),
            }
            self.version = Some(version);
            out.push(SubscriberOutput::Changed(self.value.clone()));
        }
        self.failures = 0;
        self.due = now + DETECT_REFRESH;
    }

    fn follow(&mut self, now: Time, leader: &Leader, out: &mut Vec<SubscriberOutput<T>>) {
        let next = Pid::new(self.publisher_name.clone(), leader.pid.address());
        if self.publisher.as_ref() == Some(&next) {
            return;
        }
        let previous = self.publisher.replace(next);
        if let Some(pid) = previous.filter(|_| std::mem::take(&mut self.is_linked)) {
            out.push(SubscriberOutput::Unlink { pid });
        }
        self.failures = 0;
        self.request(now, out);
    }
}

/// Returns the delay before the next attempt, which doubles with each failure.
fn delay(min: Duration, max: Duration, failures: u32) -> Duration {
    min.saturating_mul(2u32.saturating_pow(failures)).min(max)
}

impl<T: Published> Machine for Subscriber<T> {
    type Input = SubscriberInput<UpdateOf<T>>;
    type Output = SubscriberOutput<T>;

    fn handle(&mut self, now: Time, input: Self::Input, out: &mut Vec<SubscriberOutput<T>>) {
        match input {
            SubscriberInput::LeaderChanged(Some(leader)) => self.follow(now, &leader, out),
            // The last leader is still the best source.
            SubscriberInput::LeaderChanged(None) => {}
            SubscriberInput::Received { from, update } if self.publisher.as_ref() == Some(&from) => {
                self.receive(now, update, out);
            }
            SubscriberInput::Received { from, .. } => {
                tracing::debug!(%from, "ignoring a published value: its node does not lead");
            }
            SubscriberInput::Exited { pid } if self.publisher.as_ref() == Some(&pid) => {
                self.is_linked = false;
                self.due = now + delay(DETECT_RETRY_MIN, DETECT_RETRY_MAX, self.failures);
            }
            SubscriberInput::Exited { .. } => {}
        }
    }

    fn deadline(&self) -> Option<Time> {
        self.publisher.as_ref().map(|_| self.due)
    }

    fn tick(&mut self, now: Time, out: &mut Vec<SubscriberOutput<T>>) {
        if now >= self.due {
            self.request(now, out);
        }
    }
}

/// Starts an actor called `name` that follows the values of the publishers called `publisher`, on the node of the current
/// leader. Until the first value arrives, the receiver has the default. The first value counts as a change, even if it
/// equals the default. The actor stops when all receivers are dropped.
///
/// # Errors
/// As [`Node::spawn`].
pub fn subscribe<T: Published>(
    node: &Node,
    name: &str,
    publisher: &str,
    mut leader: watch::Receiver<Option<Leader>>,
) -> Result<watch::Receiver<Arc<T>>, SpawnError> {
    let (sender, receiver) = watch::channel(Arc::<T>::default());
    let edge = SubscriberEdge { sender };
    let (_, shell) = shell::spawn(node, name, Subscriber::new(publisher), edge, |install| {
        install.message::<UpdateOf<T>>();
    })?;
    node.spawn_task(async move {
        loop {
            let current = leader.borrow_and_update().clone();
            let fed = shell.feed(SubscriberInput::LeaderChanged(current)).await;
            if fed.is_err() || leader.changed().await.is_err() {
                return;
            }
        }
    });
    Ok(receiver)
}

struct SubscriberEdge<T> {
    sender: watch::Sender<Arc<T>>,
}

impl<T: Published> Edge<Subscriber<T>> for SubscriberEdge<T> {
    fn started(&mut self, shell: &ShellHandle<SubscriberInput<UpdateOf<T>>>) {
        let sender = self.sender.clone();
        let me = shell.me().clone();
        me.node().clone().spawn_task(async move {
            tokio::select! {
                () = sender.closed() => me.stop(),
                () = me.entry.mailbox.closed() => {}
            }
        });
    }

    fn execute(&mut self, output: SubscriberOutput<T>, me: &Me) {
        match output {
            SubscriberOutput::Request { to, known } => {
                if let Err(error) = me.tell(&to, Subscribe { known }) {
                    tracing::debug!(%to, %error, "cannot request a published value");
                }
            }
            SubscriberOutput::Link { pid } => me.link(&pid),
            SubscriberOutput::Unlink { pid } => me.unlink(&pid),
            SubscriberOutput::Changed(value) => {
                self.sender.send_replace(value);
            }
        }
    }

    fn exited(&mut self, pid: Pid) -> Option<SubscriberInput<UpdateOf<T>>> {
        Some(SubscriberInput::Exited { pid })
    }
}

impl<T: Published> Accept<UpdateOf<T>, Subscriber<T>> for SubscriberEdge<T> {
    fn input(&mut self, from: Pid, update: UpdateOf<T>) -> Option<SubscriberInput<UpdateOf<T>>> {
        Some(SubscriberInput::Received { from, update })
    }
}
