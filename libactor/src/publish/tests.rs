use std::sync::Arc;

use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::task::LocalSet;

use super::publisher::{Publisher, PublisherInput, PublisherOutput};
use super::subscriber::{Subscriber, SubscriberInput, SubscriberOutput};
use super::{spawn_publisher, subscribe};
use crate::detect::Leader;
use crate::limits::{DETECT_ANSWER_MIN, DETECT_REFRESH, DETECT_RETRY_MIN};
use crate::{Machine, Node, NodeConfig, Pid, Time};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename = "test.publish.Value")]
struct Value(u64);

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename = "test.publish.ValueRequest")]
struct ValueRequest;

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
    let mut machine = Publisher::new(Arc::new(Value(1)));
    let now = Time::default();
    let a = publisher("10.0.0.1:1");
    let publish = |value| PublisherOutput::Publish { to: a.clone(), value: Arc::new(Value(value)) };
    let subscribe = || PublisherInput::Subscribe { from: a.clone() };
    assert_eq!(
        handle(&mut machine, now, subscribe()),
        [PublisherOutput::Link { pid: a.clone() }, publish(1)]
    );
    assert_eq!(handle(&mut machine, now, subscribe()), [publish(1)]);
    assert_eq!(handle(&mut machine, now, PublisherInput::Changed(Arc::new(Value(1)))), []);
    assert_eq!(handle(&mut machine, now, PublisherInput::Changed(Arc::new(Value(2)))), [publish(2)]);
    handle(&mut machine, now, PublisherInput::Exited { pid: a.clone() });
    assert_eq!(handle(&mut machine, now, PublisherInput::Changed(Arc::new(Value(3)))), []);
}

#[test]
fn subscriber_accepts_values_of_the_leader_only() {
    let mut machine = Subscriber::new(NAME);
    let now = Time::default();
    let a = publisher("10.0.0.1:1");
    let b = publisher("10.0.0.2:1");
    assert_eq!(machine.deadline(), None);
    let requests = |pid: &Pid| {
        [SubscriberOutput::Link { pid: pid.clone() }, SubscriberOutput::Request { to: pid.clone() }]
    };
    let follow = |node| SubscriberInput::LeaderChanged(Some(leader(node)));
    let received = |from: &Pid| SubscriberInput::Received { from: from.clone(), value: Value(7) };
    assert_eq!(handle(&mut machine, now, follow("10.0.0.1:1")), requests(&a));
    assert_eq!(handle(&mut machine, now, received(&b)), []);
    assert_eq!(handle(&mut machine, now, received(&a)), [SubscriberOutput::Changed(Value(7))]);
    assert_eq!(handle(&mut machine, now, SubscriberInput::LeaderChanged(None)), []);
    assert_eq!(handle(&mut machine, now, follow("10.0.0.1:1")), [], "another term on the same node");
    let unlink = SubscriberOutput::Unlink { pid: a.clone() };
    assert_eq!(handle(&mut machine, now, follow("10.0.0.2:1")), [&[unlink][..], &requests(&b)].concat());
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
    assert_eq!(out, [SubscriberOutput::Request { to: a.clone() }]);
    handle(&mut machine, now, SubscriberInput::Received { from: a.clone(), value: Value(1) });
    assert_eq!(machine.deadline(), Some(now + DETECT_REFRESH));
    handle(&mut machine, now, SubscriberInput::Exited { pid: a.clone() });
    assert_eq!(machine.deadline(), Some(now + DETECT_RETRY_MIN));
    out.clear();
    machine.tick(now + DETECT_RETRY_MIN, &mut out);
    assert_eq!(out, [SubscriberOutput::Link { pid: a.clone() }, SubscriberOutput::Request { to: a }]);
}

#[tokio::test]
async fn subscribers_follow_changes_and_leaders() {
    let case = async {
        let bind = || Node::bind(NodeConfig::default());
        let first = bind().await.unwrap();
        let second = bind().await.unwrap();
        let agent = bind().await.unwrap();
        let publish = |node: &Node, value| {
            let (sender, values) = watch::channel(Arc::new(Value(value)));
            spawn_publisher::<ValueRequest, Value>(node, NAME, values).unwrap();
            sender
        };
        let first_value = publish(&first, 1);
        let _second_value = publish(&second, 10);
        let leads = |node: &Node| Some(Leader { pid: node.pid("master"), epoch: 1 });
        let (lead, leading) = watch::channel(leads(&first));
        let mut value = subscribe::<_, Value>(&agent, "follower", NAME, ValueRequest, leading).unwrap();
        value.wait_for(|value| value.0 == 1).await.unwrap();
        first_value.send_replace(Arc::new(Value(2)));
        value.wait_for(|value| value.0 == 2).await.unwrap();
        lead.send_replace(leads(&second));
        value.wait_for(|value| value.0 == 10).await.unwrap();
        for node in [agent, first, second] {
            node.shutdown().await;
        }
    };
    LocalSet::new().run_until(case).await;
}
