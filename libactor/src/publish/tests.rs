use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::task::LocalSet;

use super::history::History;
use super::publisher::{Publisher, PublisherInput, PublisherOutput};
use super::subscriber::{Subscriber, SubscriberInput, SubscriberOutput};
use super::{Published, Update, UpdateOf, Version, spawn_publisher, subscribe};
use crate::detect::Leader;
use crate::limits::{DETECT_ANSWER_MIN, DETECT_REFRESH, DETECT_RETRY_MIN, PUBLISH_HISTORY_CHANGES};
use crate::{Machine, Node, NodeConfig, Pid, Random, Time};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Value(BTreeMap<u64, u64>);

impl Published for Value {
    type Edit = (u64, Option<u64>);

    fn edits_since(&self, older: &Self) -> Vec<Self::Edit> {
        let keys: BTreeSet<&u64> = self.0.keys().chain(older.0.keys()).collect();
        let changed = keys.into_iter().filter(|key| self.0.get(key) != older.0.get(key));
        changed.map(|key| (*key, self.0.get(key).copied())).collect()
    }

    fn apply(&mut self, (key, content): Self::Edit) {
        match content {
            Some(content) => self.0.insert(key, content),
            None => self.0.remove(&key),
        };
    }
}

/// Returns a value with one part.
fn value(content: u64) -> Arc<Value> {
    Arc::new(Value([(0, content)].into()))
}

fn version(content: u64) -> Version {
    History::new(value(content)).version()
}

fn whole(content: u64) -> UpdateOf<Value> {
    Update::Whole { version: version(content), value: Value::clone(&value(content)) }
}

/// Returns the update that leads from `base` through some contents.
fn edits(base: u64, contents: &[u64]) -> UpdateOf<Value> {
    let edits = contents.iter().map(|content| (0, Some(*content))).collect();
    Update::Edits { base: version(base), version: version(*contents.last().unwrap_or(&base)), edits }
}

const NAME: &str = "values";

fn leader(node: &str) -> Leader {
    Leader { pid: format!("master@{node}").parse().unwrap(), epoch: 1 }
}

fn publisher(node: &str) -> Pid {
    format!("{NAME}@{node}").parse().unwrap()
}

fn handle<M: Machine>(machine: &mut M, now: Time, input: M::Input) -> Vec<M::Output> {
    let mut out = Vec::new();
    machine.handle(now, input, &mut out);
    out
}

#[test]
fn only_changes_are_published() {
    let mut machine = Publisher::new(value(1));
    let mut feed = |input| handle(&mut machine, Time::default(), input);
    let a = publisher("10.0.0.1:1");
    let publish = |update| PublisherOutput::Publish { to: a.clone(), update };
    let subscribe =
        |known: Option<u64>| PublisherInput::Subscribe { from: a.clone(), known: known.map(version) };
    let change = |content| PublisherInput::Changed { value: value(content), is_current: true };
    assert_eq!(feed(change(1)), []);
    assert_eq!(feed(subscribe(None)), [PublisherOutput::Link { pid: a.clone() }, publish(whole(1))]);
    assert_eq!(feed(subscribe(Some(1))), [publish(edits(1, &[]))]);
    assert_eq!(feed(change(1)), []);
    assert_eq!(feed(change(2)), [publish(edits(1, &[2]))]);
    assert_eq!(feed(change(3)), [publish(edits(2, &[3]))]);
    assert_eq!(feed(subscribe(Some(1))), [publish(edits(1, &[2, 3]))]);
    assert_eq!(feed(subscribe(Some(9))), [publish(whole(3))]);
    feed(PublisherInput::Exited { pid: a.clone() });
    assert_eq!(feed(change(4)), []);
}

#[test]
fn restarted_publisher_sends_nothing_before_its_value_is_current() {
    let mut machine = Publisher::new(value(1));
    let mut feed = |input| handle(&mut machine, Time::default(), input);
    let a = publisher("10.0.0.1:1");
    let subscribe = PublisherInput::Subscribe { from: a.clone(), known: Some(version(3)) };
    assert_eq!(feed(subscribe), [PublisherOutput::Link { pid: a.clone() }]);
    assert_eq!(feed(PublisherInput::Changed { value: value(2), is_current: false }), []);
    let confirmation = PublisherOutput::Publish { to: a, update: edits(3, &[]) };
    assert_eq!(feed(PublisherInput::Changed { value: value(3), is_current: true }), [confirmation]);
}

#[test]
fn subscriber_that_has_missed_too_many_changes_receives_the_whole_value() {
    let mut history = History::new(value(0));
    let last = PUBLISH_HISTORY_CHANGES as u64 + 1;
    for content in 1..=last {
        history.advance(value(content));
    }
    assert_eq!(history.update_for(Some(version(0))), whole(last));
    assert_eq!(history.update_for(Some(version(1))), edits(1, &Vec::from_iter(2..=last)));
}

#[test]
fn gap_causes_one_request_and_no_change() {
    let mut machine = Subscriber::<Value>::new(NAME);
    let mut feed = |input| handle(&mut machine, Time::default(), input);
    let a = publisher("10.0.0.1:1");
    let received = |update| SubscriberInput::Received { from: a.clone(), update };
    feed(SubscriberInput::LeaderChanged(Some(leader("10.0.0.1:1"))));
    feed(received(whole(1)));
    let request = SubscriberOutput::Request { to: a.clone(), known: Some(version(1)) };
    assert_eq!(feed(received(edits(2, &[3]))), [request]);
    assert_eq!(feed(received(edits(3, &[4]))), []);
    assert_eq!(feed(received(edits(1, &[2, 3, 4]))), [SubscriberOutput::Changed(value(4))]);
    assert_eq!(feed(received(edits(1, &[2, 3, 4]))), []);
}

/// A publisher and a subscriber whose messages can be lost, repeated and reordered.
struct LossyPair {
    publisher: Publisher<Value>,
    subscriber: Subscriber<Value>,
    requests: Vec<Option<Version>>,
    updates: Vec<UpdateOf<Value>>,
    /// All values that were published.
    published: Vec<Arc<Value>>,
    received: Arc<Value>,
    now: Time,
}

impl LossyPair {
    fn feed_publisher(&mut self, input: PublisherInput<Value>) {
        for output in handle(&mut self.publisher, self.now, input) {
            if let PublisherOutput::Publish { update, .. } = output {
                self.updates.push(update);
            }
        }
    }

    fn publish(&mut self, value: Arc<Value>) {
        self.published.push(value.clone());
        self.feed_publisher(PublisherInput::Changed { value, is_current: true });
    }

    fn execute(&mut self, outputs: Vec<SubscriberOutput<Value>>) {
        for output in outputs {
            match output {
                SubscriberOutput::Request { known, .. } => self.requests.push(known),
                SubscriberOutput::Changed(value) => {
                    assert!(self.published.contains(&value), "{value:?} was never published");
                    self.received = value;
                }
                SubscriberOutput::Link { .. } | SubscriberOutput::Unlink { .. } => {}
            }
        }
    }

    fn deliver_request(&mut self) {
        if let Some(known) = self.requests.pop() {
            self.feed_publisher(PublisherInput::Subscribe { from: publisher("10.0.0.9:1"), known });
        }
    }

    fn deliver_update(&mut self, position: usize) {
        if let Some(update) = self.updates.get(position).cloned() {
            let input = SubscriberInput::Received { from: publisher("10.0.0.1:1"), update };
            let outputs = handle(&mut self.subscriber, self.now, input);
            self.execute(outputs);
        }
    }

    fn await_timer(&mut self) {
        self.now = self.subscriber.deadline().unwrap();
        let mut outputs = Vec::new();
        self.subscriber.tick(self.now, &mut outputs);
        self.execute(outputs);
    }
}

#[test]
fn subscriber_converges_after_lost_messages_restarts_and_restores() {
    for seed in 0..50 {
        let mut random = Random::new(seed);
        let mut pair = LossyPair {
            publisher: Publisher::new(Arc::default()),
            subscriber: Subscriber::new(NAME),
            requests: Vec::new(),
            updates: Vec::new(),
            published: Vec::new(),
            received: Arc::default(),
            now: Time::default(),
        };
        let mut current = Arc::<Value>::default();
        pair.publish(current.clone());
        handle(&mut pair.subscriber, pair.now, SubscriberInput::LeaderChanged(Some(leader("10.0.0.1:1"))));
        for _ in 0..100 {
            match random.below(10) {
                0..=2 => {
                    let content = random.chance(600).then(|| random.below(3));
                    Arc::make_mut(&mut current).apply((random.below(5), content));
                    pair.publish(current.clone());
                }
                3..=5 => pair.deliver_update(pair.updates.len().saturating_sub(1 + random.below(2) as usize)),
                6 | 7 => pair.deliver_request(),
                8 => pair.await_timer(),
                _ => {
                    current = pair.published[random.below(pair.published.len() as u64) as usize].clone();
                    pair.publisher = Publisher::new(current.clone());
                    pair.publish(current.clone());
                }
            }
        }
        pair.updates.clear();
        pair.await_timer();
        pair.deliver_request();
        pair.deliver_update(0);
        assert_eq!(pair.received, current, "seed {seed}");
    }
}

#[test]
fn version_depends_only_on_the_content() {
    let mut random = Random::new(1);
    let mut current = Arc::<Value>::default();
    let mut history = History::new(current.clone());
    for _ in 0..300 {
        let before = current.clone();
        let version_before = history.version();
        let content = random.chance(600).then(|| random.below(3));
        Arc::make_mut(&mut current).apply((random.below(40), content));
        history.advance(current.clone());
        assert_eq!(history.version(), History::new(current.clone()).version());
        assert_eq!(history.version() == version_before, current == before);
    }
}

#[test]
fn subscriber_accepts_values_of_the_leader_only() {
    let mut machine = Subscriber::new(NAME);
    let now = Time::default();
    let a = publisher("10.0.0.1:1");
    let b = publisher("10.0.0.2:1");
    assert_eq!(machine.deadline(), None);
    let requests = |pid: &Pid, known| {
        [SubscriberOutput::Link { pid: pid.clone() }, SubscriberOutput::Request { to: pid.clone(), known }]
    };
    let follow = |node| SubscriberInput::LeaderChanged(Some(leader(node)));
    let received = |from: &Pid| SubscriberInput::Received { from: from.clone(), update: whole(7) };
    assert_eq!(handle(&mut machine, now, follow("10.0.0.1:1")), requests(&a, None));
    assert_eq!(handle(&mut machine, now, received(&b)), []);
    assert_eq!(handle(&mut machine, now, received(&a)), [SubscriberOutput::Changed(value(7))]);
    assert_eq!(handle(&mut machine, now, SubscriberInput::LeaderChanged(None)), []);
    assert_eq!(handle(&mut machine, now, follow("10.0.0.1:1")), [], "another term on the same node");
    let unlink = SubscriberOutput::Unlink { pid: a.clone() };
    assert_eq!(
        handle(&mut machine, now, follow("10.0.0.2:1")),
        [&[unlink][..], &requests(&b, Some(version(7)))].concat()
    );
    assert_eq!(handle(&mut machine, now, received(&a)), [], "a deposed leader");
}

#[test]
fn requests_are_repeated_until_they_are_answered() {
    let mut machine = Subscriber::<Value>::new(NAME);
    let now = Time::default();
    let a = publisher("10.0.0.1:1");
    handle(&mut machine, now, SubscriberInput::LeaderChanged(Some(leader("10.0.0.1:1"))));
    assert_eq!(machine.deadline(), Some(now + DETECT_ANSWER_MIN));
    let mut out = Vec::new();
    machine.tick(now + DETECT_ANSWER_MIN, &mut out);
    assert_eq!(out, [SubscriberOutput::Request { to: a.clone(), known: None }]);
    handle(&mut machine, now, SubscriberInput::Received { from: a.clone(), update: whole(1) });
    assert_eq!(machine.deadline(), Some(now + DETECT_REFRESH));
    handle(&mut machine, now, SubscriberInput::Exited { pid: a.clone() });
    assert_eq!(machine.deadline(), Some(now + DETECT_RETRY_MIN));
    out.clear();
    machine.tick(now + DETECT_RETRY_MIN, &mut out);
    assert_eq!(
        out,
        [
            SubscriberOutput::Link { pid: a.clone() },
            SubscriberOutput::Request { to: a, known: Some(version(1)) }
        ]
    );
}

#[tokio::test]
async fn subscribers_follow_changes_and_leaders() {
    let case = async {
        let bind = || Node::bind(NodeConfig::default());
        let first = bind().await.unwrap();
        let second = bind().await.unwrap();
        let agent = bind().await.unwrap();
        let publish = |node: &Node, content| {
            let (sender, values) = watch::channel(value(content));
            spawn_publisher(node, NAME, values, async {}).unwrap();
            sender
        };
        let first_value = publish(&first, 1);
        let _second_value = publish(&second, 10);
        let leads = |node: &Node| Some(Leader { pid: node.pid("master"), epoch: 1 });
        let (lead, leading) = watch::channel(leads(&first));
        let mut followed = subscribe::<Value>(&agent, "follower", NAME, leading).unwrap();
        followed.wait_for(|found| *found == value(1)).await.unwrap();
        first_value.send_replace(value(2));
        followed.wait_for(|found| *found == value(2)).await.unwrap();
        lead.send_replace(leads(&second));
        followed.wait_for(|found| *found == value(10)).await.unwrap();
        for node in [agent, first, second] {
            node.shutdown().await;
        }
    };
    LocalSet::new().run_until(case).await;
}
