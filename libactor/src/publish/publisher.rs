//! Sends a value and its changes to subscribers.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::sync::watch;

use super::history::History;
use super::{Published, Subscribe, UpdateOf, Version};
use crate::limits::DETECT_WATCHERS;
use crate::shell::{self, Accept, Edge, ShellHandle};
use crate::{Machine, Me, Node, Pid, SpawnError, Time};

/// Machine of a publisher.
pub(super) struct Publisher<T: Published> {
    history: History<T>,
    /// Until this is set, the value may be older than that of a subscriber, and nothing is sent.
    is_current: bool,
    /// The version that each subscriber has, unless an update was lost.
    subscribers: BTreeMap<Pid, Option<Version>>,
}

#[derive(Clone, Debug)]
pub(super) enum PublisherInput<T> {
    /// An actor subscribes.
    Subscribe { from: Pid, known: Option<Version> },
    /// A linked actor is gone.
    Exited { pid: Pid },
    /// There is a new value.
    Changed { value: Arc<T>, is_current: bool },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum PublisherOutput<U> {
    /// Send an update to a subscriber.
    Publish { to: Pid, update: U },
    /// Report [`PublisherInput::Exited`] once when this actor is gone.
    Link { pid: Pid },
}

impl<T: Published> Publisher<T> {
    pub(super) fn new(value: Arc<T>) -> Self {
        Self { history: History::new(value), is_current: false, subscribers: BTreeMap::new() }
    }

    fn subscribe(&mut self, from: Pid, known: Option<Version>, out: &mut Vec<PublisherOutput<UpdateOf<T>>>) {
        let expected = if self.is_current { Some(self.history.version()) } else { known };
        let has_room = self.subscribers.len() < DETECT_WATCHERS || self.subscribers.contains_key(&from);
        if has_room && self.subscribers.insert(from.clone(), expected).is_none() {
            out.push(PublisherOutput::Link { pid: from.clone() });
        }
        if self.is_current {
            out.push(PublisherOutput::Publish { to: from, update: self.history.update_for(known) });
        }
    }

    fn change(&mut self, value: Arc<T>, is_current: bool, out: &mut Vec<PublisherOutput<UpdateOf<T>>>) {
        let before = self.is_current.then(|| self.history.version());
        self.history.advance(value);
        self.is_current = is_current;
        let version = Some(self.history.version());
        if !is_current || version == before {
            return;
        }
        for (to, known) in &mut self.subscribers {
            out.push(PublisherOutput::Publish { to: to.clone(), update: self.history.update_for(*known) });
            *known = version;
        }
    }
}

impl<T: Published> Machine for Publisher<T> {
    type Input = PublisherInput<T>;
    type Output = PublisherOutput<UpdateOf<T>>;

    fn handle(&mut self, _: Time, input: PublisherInput<T>, out: &mut Vec<Self::Output>) {
        match input {
            PublisherInput::Subscribe { from, known } => self.subscribe(from, known, out),
            PublisherInput::Exited { pid } => {
                self.subscribers.remove(&pid);
            }
            PublisherInput::Changed { value, is_current } => self.change(value, is_current, out),
        }
    }

    fn deadline(&self) -> Option<Time> {
        None
    }

    fn tick(&mut self, _: Time, _: &mut Vec<Self::Output>) {}
}

/// Starts an actor that sends the value to every actor that requests it with [`Subscribe`], and then each change. It responds only
/// after `current` has resolved: a node that has restarted must not send a value that is older than those of its subscribers.
/// Replaces the actor with this name, if there is one. The actor stops when the sender of the values is dropped.
///
/// # Errors
/// The node is shutting down.
pub fn spawn_publisher<T: Published>(
    node: &Node,
    name: &str,
    mut values: watch::Receiver<Arc<T>>,
    current: impl Future<Output = ()> + Send + 'static,
) -> Result<(), SpawnError> {
    let machine = Publisher::new(values.borrow_and_update().clone());
    let (_, shell) = shell::spawn_replacing(node, name, machine, PublisherEdge, |install| {
        install.message::<Subscribe>();
    })?;
    node.spawn_task(async move {
        let mut current = std::pin::pin!(current);
        let mut is_current = false;
        loop {
            tokio::select! {
                changed = values.changed() => if changed.is_err() { break },
                () = &mut current, if !is_current => is_current = true,
            }
            let value = values.borrow_and_update().clone();
            if shell.feed(PublisherInput::Changed { value, is_current }).await.is_err() {
                return;
            }
        }
        shell.me().stop();
    });
    Ok(())
}

struct PublisherEdge;

impl<T: Published> Edge<Publisher<T>> for PublisherEdge {
    fn started(&mut self, _: &ShellHandle<PublisherInput<T>>) {}

    fn execute(&mut self, output: PublisherOutput<UpdateOf<T>>, me: &Me) {
        match output {
            PublisherOutput::Publish { to, update } => {
                if let Err(error) = me.tell(&to, update) {
                    // The subscriber repeats its request.
                    tracing::warn!(%to, %error, "cannot send a published value");
                }
            }
            PublisherOutput::Link { pid } => me.link(&pid),
        }
    }

    fn exited(&mut self, pid: Pid) -> Option<PublisherInput<T>> {
        Some(PublisherInput::Exited { pid })
    }
}

impl<T: Published> Accept<Subscribe, Publisher<T>> for PublisherEdge {
    fn input(&mut self, from: Pid, Subscribe { known }: Subscribe) -> Option<PublisherInput<T>> {
        (from.name() != shell::NO_SENDER).then_some(PublisherInput::Subscribe { from, known })
    }
}
