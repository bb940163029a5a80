//! Follows the published value of a group's leader.

use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use crate::detect::Leader;
use crate::limits::{
    DETECT_ANSWER_MAX, DETECT_ANSWER_MIN, DETECT_REFRESH, DETECT_RETRY_MAX, DETECT_RETRY_MIN,
};
use crate::shell::{self, Accept, Edge, ShellHandle};
use crate::{Machine, Me, Message, Node, Pid, SpawnError, Time};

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
    of: PhantomData<fn(T)>,
}

#[derive(Clone, Debug)]
pub(super) enum SubscriberInput<T> {
    /// The leader of the group has changed.
    LeaderChanged(Option<Leader>),
    /// A publisher has sent its value.
    Received { from: Pid, value: T },
    /// A linked actor is gone.
    Exited { pid: Pid },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum SubscriberOutput<T> {
    /// Request the value of a publisher. The message may be lost: it is repeated.
    Request { to: Pid },
    /// Report [`SubscriberInput::Exited`] once when this actor is gone.
    Link { pid: Pid },
    /// Report nothing more about this actor.
    Unlink { pid: Pid },
    /// This is the current value.
    Changed(T),
}

impl<T> Subscriber<T> {
    pub(super) fn new(publisher_name: &str) -> Self {
        Self {
            publisher_name: publisher_name.into(),
            publisher: None,
            is_linked: false,
            due: Time::default(),
            failures: 0,
            of: PhantomData,
        }
    }

    fn request(&mut self, now: Time, out: &mut Vec<SubscriberOutput<T>>) {
        let Some(publisher) = &self.publisher else { return };
        if !std::mem::replace(&mut self.is_linked, true) {
            out.push(SubscriberOutput::Link { pid: publisher.clone() });
        }
        out.push(SubscriberOutput::Request { to: publisher.clone() });
        self.due = now + delay(DETECT_ANSWER_MIN, DETECT_ANSWER_MAX, self.failures);
        self.failures = self.failures.saturating_add(1);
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

impl<T> Machine for Subscriber<T> {
    type Input = SubscriberInput<T>;
    type Output = SubscriberOutput<T>;

    fn handle(&mut self, now: Time, input: SubscriberInput<T>, out: &mut Vec<SubscriberOutput<T>>) {
        match input {
            SubscriberInput::LeaderChanged(Some(leader)) => self.follow(now, &leader, out),
            // The last leader is still the best source.
            SubscriberInput::LeaderChanged(None) => {}
            SubscriberInput::Received { from, value } if self.publisher.as_ref() == Some(&from) => {
                self.failures = 0;
                self.due = now + DETECT_REFRESH;
                out.push(SubscriberOutput::Changed(value));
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
pub fn subscribe<R, T>(
    node: &Node,
    name: &str,
    publisher: &str,
    request: R,
    mut leader: watch::Receiver<Option<Leader>>,
) -> Result<watch::Receiver<Arc<T>>, SpawnError>
where
    R: Message + Clone,
    T: Message + Sync + Default + PartialEq,
{
    let (sender, receiver) = watch::channel(Arc::<T>::default());
    let edge = SubscriberEdge { request, sender, has_value: false };
    let (_, shell) = shell::spawn(node, name, Subscriber::new(publisher), edge, |install| {
        install.message::<T>();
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

struct SubscriberEdge<R, T> {
    request: R,
    sender: watch::Sender<Arc<T>>,
    has_value: bool,
}

impl<R, T> Edge<Subscriber<T>> for SubscriberEdge<R, T>
where
    R: Message + Clone,
    T: Message + Sync + PartialEq,
{
    fn started(&mut self, shell: &ShellHandle<SubscriberInput<T>>) {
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
            SubscriberOutput::Request { to } => {
                if let Err(error) = me.tell(&to, self.request.clone()) {
                    tracing::debug!(%to, %error, "cannot request a published value");
                }
            }
            SubscriberOutput::Link { pid } => me.link(&pid),
            SubscriberOutput::Unlink { pid } => me.unlink(&pid),
            SubscriberOutput::Changed(value) => {
                let is_first = !std::mem::replace(&mut self.has_value, true);
                self.sender.send_if_modified(|current| {
                    let is_new = is_first || **current != value;
                    if is_new {
                        *current = Arc::new(value);
                    }
                    is_new
                });
            }
        }
    }

    fn exited(&mut self, pid: Pid) -> Option<SubscriberInput<T>> {
        Some(SubscriberInput::Exited { pid })
    }
}

impl<R, T> Accept<T, Subscriber<T>> for SubscriberEdge<R, T>
where
    R: Message + Clone,
    T: Message + Sync + PartialEq,
{
    fn input(&mut self, from: Pid, value: T) -> Option<SubscriberInput<T>> {
        Some(SubscriberInput::Received { from, value })
    }
}
