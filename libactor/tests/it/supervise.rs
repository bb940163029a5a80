//! Restarts of actors that fail.

use std::time::Duration;

use libactor::{Backoff, Clock, Context, Node, NodeConfig, Pid, Time, actor, message, supervise};
use tokio::sync::mpsc;

use crate::kit::{Event, Order, install, local, make, metric, note, until, witness};

const BACKOFF: Backoff = Backoff {
    min: Duration::from_secs(1),
    max: Duration::from_secs(3),
    reset_after: Duration::from_secs(60),
};

#[tokio::test]
async fn failed_actor_is_restarted_after_a_delay() {
    local(async {
        let clock = Clock::manual(Time::default());
        let config = NodeConfig { clock: clock.clone(), ..NodeConfig::default() };
        let node = Node::bind(config).await.unwrap();
        let (sender, mut events) = mpsc::channel(100);
        let pid = supervise(&node, "a", make(sender), install, BACKOFF).unwrap();
        let (watcher, mut watched) = witness(&node, "watcher");
        // The delays are 1 s, 2 s, then 3 s. Panics and failures count alike.
        for (lives, pause) in [(1, 1000), (2, 2000), (3, 3000), (4, 3000)] {
            node.tell(&watcher, Order::Link(pid.clone())).unwrap();
            node.tell(&pid, note(lives)).unwrap();
            node.tell(&pid, if lives % 2 == 0 { Order::Fail } else { Order::Panic }).unwrap();
            assert_eq!(events.recv().await, Some(Event::Note(None, lives)));
            assert_eq!(events.recv().await, Some(Event::Stopped));
            assert_eq!(watched.recv().await, Some(Event::Exited(pid.clone())));
            clock.advance(Duration::from_millis(pause - 1));
            for _ in 0..10 {
                tokio::task::yield_now().await;
            }
            assert!(!node.has_actor("a"), "restarted too early");
            clock.advance(Duration::from_millis(1));
            until(&node, "actors_restarted", lives as f64).await;
        }
        assert_eq!(metric(&node, "actors_failed"), 4.0);
        // A long run resets the delay.
        clock.advance(Duration::from_secs(60));
        node.tell(&pid, Order::Fail).unwrap();
        assert_eq!(events.recv().await, Some(Event::Stopped));
        until(&node, "actors", 1.0).await;
        tokio::task::yield_now().await;
        clock.advance(Duration::from_secs(1));
        until(&node, "actors_restarted", 5.0).await;
        // An actor that stops is not restarted.
        node.tell(&pid, Order::Stop).unwrap();
        assert_eq!(events.recv().await, Some(Event::Stopped));
        assert_eq!(events.recv().await, None);
        node.shutdown().await;
    })
    .await;
}

#[message]
struct Crash;

/// Requests the number of incarnations so far.
#[message(reply = usize)]
struct Incarnations;

#[message]
struct Adopt;

struct Child(usize);

#[actor]
impl Child {
    fn crash(&mut self, _: Crash) {
        panic!("crashing on command");
    }

    fn incarnations(&self, _: Incarnations) -> usize {
        self.0
    }

    fn adopt(&mut self, _: Adopt, ctx: &mut Context<Self>) {
        ctx.supervise("child", counted()).unwrap();
    }
}

/// Returns a function that creates children which know the number of their incarnation.
fn counted() -> impl FnMut() -> Child + Send {
    let mut count = 0;
    move || {
        count += 1;
        Child(count)
    }
}

/// Waits until an actor has this number of incarnations.
async fn until_incarnation(node: &Node, pid: &Pid, number: usize) {
    while node.ask(pid, Incarnations, Duration::from_secs(60)).await != Ok(number) {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

#[libactor::test]
async fn supervised_actors_restart_on_any_thread() {
    for workers in [0, 2] {
        let node = Node::bind(NodeConfig { workers, ..NodeConfig::default() }).await.unwrap();
        let backoff = Backoff { min: Duration::from_millis(1), ..BACKOFF };
        let pid = node.supervise_with("a", backoff, counted()).unwrap();
        for number in 1..4 {
            until_incarnation(&node, &pid, number).await;
            node.tell(&pid, Crash).unwrap();
        }
        until_incarnation(&node, &pid, 4).await;
        assert_eq!(metric(&node, "actors_restarted"), 3.0);
        node.shutdown().await;
    }
}

#[libactor::test]
async fn children_end_with_their_parent() {
    for workers in [0, 2] {
        let node = Node::bind(NodeConfig { workers, ..NodeConfig::default() }).await.unwrap();
        let parent = node.spawn("parent", Child(1)).unwrap();
        let child = node.pid("parent.child");
        node.tell(&parent, Adopt).unwrap();
        until_incarnation(&node, &child, 1).await;
        node.tell(&child, Crash).unwrap();
        until_incarnation(&node, &child, 2).await;
        // A new child replaces the first one, which is not restarted.
        node.tell(&parent, Adopt).unwrap();
        until_incarnation(&node, &child, 1).await;
        let ended = node.ended(&child);
        node.stop("parent");
        ended.await;
        until(&node, "actors", 0.0).await;
        node.shutdown().await;
    }
}

#[message]
struct Tick;

/// Counts its ticks. It sends itself one before it panics, and panics again when it is dropped.
struct Ticking {
    ticks: usize,
    has_crashed: bool,
}

#[actor]
impl Ticking {
    fn tick(&mut self, _: Tick) {
        self.ticks += 1;
    }

    fn count(&self, _: Incarnations) -> usize {
        self.ticks
    }

    fn crash(&mut self, _: Crash, ctx: &mut Context<Self>) {
        self.has_crashed = true;
        ctx.tell(ctx.pid(), Tick).unwrap();
        panic!("on request");
    }
}

impl Drop for Ticking {
    fn drop(&mut self) {
        assert!(!self.has_crashed, "on request");
    }
}

#[libactor::test]
async fn restart_in_place_keeps_only_the_messages_of_others() {
    for workers in [0, 2] {
        let node = Node::bind(NodeConfig { workers, ..NodeConfig::default() }).await.unwrap();
        let settings = libactor::InPlace { backoff: Backoff::default(), mailbox: 10, worker: 3 };
        let pid = node
            .supervise_in_place("a", settings, |_| Some(Ticking { ticks: 0, has_crashed: false }))
            .unwrap();
        node.tell(&pid, Tick).unwrap();
        node.tell(&pid, Crash).unwrap();
        node.tell(&pid, Tick).unwrap();
        node.ask(&pid, libactor::Flush, Duration::from_secs(60)).await.unwrap();
        assert_eq!(node.ask(&pid, Incarnations, Duration::from_secs(60)).await, Ok(1));
        node.stop("a");
        node.ended(&pid).await;
    }
}
