//! Links: exactly one `Exited` for each.

use std::time::Duration;

use libactor::{Node, NodeConfig, Pid};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;

use crate::kit::{Event, Events, Order, local, node, note, until, witness};

/// Asserts that no event precedes this note. An earlier event would have arrived first.
async fn nothing_before(node: &Node, watcher: &Pid, events: &mut Events) {
    node.tell(watcher, note(99)).unwrap();
    assert_eq!(events.recv().await, Some(Event::Note(None, 99)));
}

#[tokio::test]
async fn stopped_actor_is_reported_once_to_each_link() {
    local(async {
        let here = node().await;
        let there = node().await;
        for home in [&here, &there] {
            let (watcher, mut events) = witness(&here, "watcher");
            let (target, _) = witness(home, "target");
            here.tell(&watcher, Order::Link(target.clone())).unwrap();
            here.tell(&watcher, Order::Link(target.clone())).unwrap();
            nothing_before(&here, &watcher, &mut events).await;
            here.send(&target, Order::Stop).await.unwrap();
            assert_eq!(events.recv().await, Some(Event::Exited(target.clone())));
            // A link that is made after the exit is a new one.
            until(home, "actors", if home.address() == here.address() { 1.0 } else { 0.0 }).await;
            here.tell(&watcher, Order::Link(target.clone())).unwrap();
            assert_eq!(events.recv().await, Some(Event::Exited(target)));
            nothing_before(&here, &watcher, &mut events).await;
            here.tell(&watcher, Order::Stop).unwrap();
            until(&here, "actors", 0.0).await;
            until(&here, "links_out", 0.0).await;
        }
        here.shutdown().await;
        there.shutdown().await;
    })
    .await;
}

#[tokio::test]
async fn panic_ends_only_its_actor() {
    local(async {
        let here = node().await;
        let (watcher, mut events) = witness(&here, "watcher");
        let (target, mut target_events) = witness(&here, "target");
        here.tell(&watcher, Order::Link(target.clone())).unwrap();
        here.tell(&target, Order::Panic).unwrap();
        assert_eq!(events.recv().await, Some(Event::Exited(target)));
        assert_eq!(target_events.recv().await, Some(Event::Stopped));
        nothing_before(&here, &watcher, &mut events).await;
        here.shutdown().await;
    })
    .await;
}

#[tokio::test]
async fn link_to_a_missing_actor_ends_at_once() {
    local(async {
        let here = node().await;
        let there = node().await;
        let (watcher, mut events) = witness(&here, "watcher");
        for target in [here.pid("nobody"), there.pid("nobody")] {
            here.tell(&watcher, Order::Link(target.clone())).unwrap();
            assert_eq!(events.recv().await, Some(Event::Exited(target)));
        }
        // No other test can take the port of a socket that is bound, and connections to it are refused.
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let gone = Pid::new("a", socket.local_addr().unwrap());
        here.tell(&watcher, Order::Link(gone.clone())).unwrap();
        assert_eq!(events.recv().await, Some(Event::Exited(gone)));
        here.shutdown().await;
        there.shutdown().await;
    })
    .await;
}

#[tokio::test]
async fn removed_link_reports_nothing() {
    local(async {
        let here = node().await;
        let there = node().await;
        let (watcher, mut events) = witness(&here, "watcher");
        for home in [&here, &there] {
            let (target, mut target_events) = witness(home, "target");
            here.tell(&watcher, Order::Link(target.clone())).unwrap();
            here.tell(&watcher, Order::Unlink(target.clone())).unwrap();
            nothing_before(&here, &watcher, &mut events).await;
            here.send(&target, Order::Stop).await.unwrap();
            assert_eq!(target_events.recv().await, Some(Event::Stopped));
            until(home, "links_in", 0.0).await;
            nothing_before(&here, &watcher, &mut events).await;
        }
        here.shutdown().await;
        there.shutdown().await;
    })
    .await;
}

/// An address whose connections lead to a node of the test's choice. The test also decides when the dialing node
/// learns that a connection has ended.
struct SharedPort(TcpListener);

impl SharedPort {
    async fn bind() -> Self {
        Self(TcpListener::bind("127.0.0.1:0").await.unwrap())
    }

    fn pid(&self, name: &str) -> Pid {
        Pid::new(name, self.0.local_addr().unwrap())
    }

    /// Forwards the next connection to a node. The dialing side stays open until the returned task is aborted.
    async fn forward_to(&self, node: &Node) -> JoinHandle<()> {
        let (mut near, _) = self.0.accept().await.unwrap();
        let mut far = TcpStream::connect(node.address()).await.unwrap();
        tokio::task::spawn_local(async move {
            let (mut from_near, mut to_near) = near.split();
            let (mut from_far, mut to_far) = far.split();
            tokio::select! {
                _ = tokio::io::copy(&mut from_near, &mut to_far) => {}
                _ = tokio::io::copy(&mut from_far, &mut to_near) => {}
            }
            std::future::pending::<()>().await;
        })
    }
}

#[tokio::test]
async fn restarted_process_is_reported_as_exited() {
    local(async {
        let here = node().await;
        let there = node().await;
        let again = node().await;
        let port = SharedPort::bind().await;
        let (watcher, mut events) = witness(&here, "watcher");
        let _actors = [witness(&there, "a"), witness(&there, "b"), witness(&again, "a")];
        let targets = [port.pid("a"), port.pid("b")];
        for target in &targets {
            here.tell(&watcher, Order::Link(target.clone())).unwrap();
        }
        let connection = port.forward_to(&there).await;
        until(&there, "links_in", 2.0).await;

        // A process that dies reports nothing: its connections are closed.
        connection.abort();
        let mut exited = Vec::new();
        for _ in 0..2 {
            let Some(Event::Exited(pid)) = events.recv().await else { panic!("expected an exit") };
            exited.push(pid);
        }
        exited.sort();
        assert_eq!(exited, targets);

        // A link to the new incarnation is a new one.
        here.tell(&watcher, Order::Link(port.pid("a"))).unwrap();
        let connection = port.forward_to(&again).await;
        until(&again, "links_in", 1.0).await;
        nothing_before(&here, &watcher, &mut events).await;
        connection.abort();
        assert_eq!(events.recv().await, Some(Event::Exited(port.pid("a"))));
        for node in [here, there, again] {
            node.shutdown().await;
        }
    })
    .await;
}

/// Messages that were sent after the link are lost with the old connection, and `Exited` is the only notice of that.
#[tokio::test]
async fn link_on_the_connection_to_an_earlier_process_ends_with_it() {
    local(async {
        let here = node().await;
        let there = node().await;
        let again = node().await;
        let port = SharedPort::bind().await;
        let target = port.pid("a");
        let (watcher, mut events) = witness(&here, "watcher");
        let (first, _first_events) = witness(&there, "a");
        let (_, mut second_events) = witness(&again, "a");
        here.tell(&watcher, Order::Link(target.clone())).unwrap();
        let old_connection = port.forward_to(&there).await;
        until(&there, "links_in", 1.0).await;
        there.tell(&first, Order::Stop).unwrap();
        assert_eq!(events.recv().await, Some(Event::Exited(target.clone())));
        there.shutdown().await;

        // The new process already runs, but the end of the old connection has not arrived.
        here.tell(&watcher, Order::Link(target.clone())).unwrap();
        here.tell(&watcher, Order::Tell(target.clone(), 1)).unwrap();
        nothing_before(&here, &watcher, &mut events).await;
        old_connection.abort();
        assert_eq!(events.recv().await, Some(Event::Exited(target.clone())));

        // The next link reaches the new process, and the lost message does not.
        here.tell(&watcher, Order::Link(target.clone())).unwrap();
        here.tell(&watcher, Order::Tell(target, 2)).unwrap();
        let _connection = port.forward_to(&again).await;
        until(&again, "links_in", 1.0).await;
        assert_eq!(second_events.recv().await, Some(Event::Note(Some(watcher.clone()), 2)));
        nothing_before(&here, &watcher, &mut events).await;
        here.shutdown().await;
        again.shutdown().await;
    })
    .await;
}

/// Creates a node on the thread of the test. A busy machine delays it together with the node that watches it, which does
/// not count that time as silence.
async fn node_on_this_thread() -> Node {
    Node::bind(NodeConfig { workers: 0, ..NodeConfig::default() }).await.unwrap()
}

#[tokio::test]
async fn silent_host_is_reported_as_unresponsive() {
    local(async {
        let config = NodeConfig {
            heartbeat: Duration::from_millis(20),
            silence: Duration::from_millis(100),
            ..NodeConfig::default()
        };
        let here = Node::bind(config).await.unwrap();
        let there = node_on_this_thread().await;
        // A proxy between the nodes that can stop forwarding without closing the connections.
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let wire = listener.local_addr().unwrap();
        let cut = tokio_util::sync::CancellationToken::new();
        let cutting = cut.clone();
        let destination = there.address();
        tokio::task::spawn_local(async move {
            let (mut near, _) = listener.accept().await.unwrap();
            let mut far = TcpStream::connect(destination).await.unwrap();
            let copy = tokio::io::copy_bidirectional(&mut near, &mut far);
            cutting.run_until_cancelled(copy).await;
            std::future::pending::<()>().await;
        });
        let (_, _events) = witness(&there, "a");
        let (watcher, mut events) = witness(&here, "watcher");
        let target = Pid::new("a", wire);
        here.tell(&watcher, Order::Link(target.clone())).unwrap();
        until(&there, "links_in", 1.0).await;
        // As long as the other side responds, nothing happens, even after more than the silence timeout.
        tokio::time::sleep(Duration::from_millis(250)).await;
        nothing_before(&here, &watcher, &mut events).await;
        let start = tokio::time::Instant::now();
        cut.cancel();
        assert_eq!(events.recv().await, Some(Event::Unresponsive(target)));
        assert!(start.elapsed() >= Duration::from_millis(50), "{:?}", start.elapsed());
        assert_eq!(crate::kit::metric(&here, "closed_silent_peer"), 1.0);
        nothing_before(&here, &watcher, &mut events).await;
        here.shutdown().await;
        there.shutdown().await;
    })
    .await;
}

#[tokio::test]
async fn full_mailbox_loses_no_exit() {
    local(async {
        let here = node().await;
        let (sender, mut events) = tokio::sync::mpsc::channel(1000);
        let small = |all: &mut libactor::Install<_>| {
            crate::kit::install(all);
            all.mailbox(1);
        };
        let watcher = here.spawn_with("watcher", crate::kit::make(sender), small).unwrap();
        let targets: Vec<Pid> =
            (0..50).map(|number| witness(&here, &format!("target-{number:02}")).0).collect();
        for target in &targets {
            here.send(&watcher, Order::Link(target.clone())).await.unwrap();
        }
        until(&here, "links_out", 50.0).await;
        // All exits occur at once, and a message occupies the only place in the mailbox.
        targets.iter().for_each(|target| here.tell(target, Order::Stop).unwrap());
        here.send(&watcher, note(1)).await.unwrap();
        let mut exited = Vec::new();
        while exited.len() < 50 {
            if let Some(Event::Exited(pid)) = events.recv().await {
                exited.push(pid);
            }
        }
        exited.sort();
        assert_eq!(exited, targets);
        nothing_before(&here, &watcher, &mut events).await;
        here.shutdown().await;
    })
    .await;
}

/// An actor that handles messages slowly.
struct Slow;

impl actix::Actor for Slow {
    type Context = libactor::Context<Self>;
}

impl libactor::Receive<crate::kit::Note> for Slow {
    fn receive(&mut self, _: crate::kit::Note, _: Option<Pid>, ctx: &mut libactor::Context<Self>) {
        use actix::AsyncContext;
        use actix::fut::WrapFuture;
        ctx.wait(tokio::time::sleep(Duration::from_millis(5)).into_actor(self));
    }
}

#[tokio::test]
async fn slow_actors_are_not_silence() {
    local(async {
        let config = NodeConfig {
            heartbeat: Duration::from_millis(20),
            silence: Duration::from_millis(100),
            ..NodeConfig::default()
        };
        let here = Node::bind(config).await.unwrap();
        let there = node_on_this_thread().await;
        let slow = there
            .spawn_with(
                "slow",
                |_| Slow,
                |install| {
                    install.message::<crate::kit::Note>().mailbox(1);
                },
            )
            .unwrap();
        let (watcher, mut events) = witness(&here, "watcher");
        here.tell(&watcher, Order::Link(slow.clone())).unwrap();
        until(&there, "links_in", 1.0).await;
        // The connection waits for half a second, and so do all pings on it.
        for number in 0..100 {
            here.send(&slow, note(number)).await.unwrap();
        }
        while crate::kit::metric(&there, "frames_received") < 100.0 {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        nothing_before(&here, &watcher, &mut events).await;
        assert_eq!(crate::kit::metric(&here, "closed_silent_peer"), 0.0);
        here.shutdown().await;
        there.shutdown().await;
    })
    .await;
}

#[tokio::test]
async fn ended_links_do_not_count_towards_the_limit() {
    local(async {
        let here = node().await;
        let there = node().await;
        let (watcher, mut events) = witness(&here, "watcher");
        for _ in 0..=libactor::limits::MAX_CONNECTION_LINKS / 256 {
            for number in 0..256 {
                let nobody = there.pid(&format!("nobody-{number}"));
                here.tell(&watcher, Order::Link(nobody)).unwrap();
            }
            for _ in 0..256 {
                assert!(matches!(events.recv().await, Some(Event::Exited(_))));
            }
        }
        nothing_before(&here, &watcher, &mut events).await;
        assert_eq!(crate::kit::metric(&there, "closed_too_many_links"), 0.0);
        here.shutdown().await;
        there.shutdown().await;
    })
    .await;
}

#[tokio::test]
async fn peer_considered_dead_is_disconnected() {
    local(async {
        let quick = NodeConfig {
            heartbeat: Duration::from_millis(20),
            silence: Duration::from_millis(100),
            ..NodeConfig::default()
        };
        let here = Node::bind(quick).await.unwrap();
        // A proxy for one direction that can stop forwarding without closing the connections.
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let wire = listener.local_addr().unwrap();
        let slow = NodeConfig { advertise: Some(wire), ..NodeConfig::default() };
        let there = Node::bind(slow).await.unwrap();
        let bound = there.bound_address();
        let cut = tokio_util::sync::CancellationToken::new();
        let cutting = cut.clone();
        tokio::task::spawn_local(async move {
            let (mut near, _) = listener.accept().await.unwrap();
            let mut far = TcpStream::connect(bound).await.unwrap();
            let copy = tokio::io::copy_bidirectional(&mut near, &mut far);
            cutting.run_until_cancelled(copy).await;
            std::future::pending::<()>().await;
        });
        let (near, mut near_events) = witness(&here, "near");
        let (far, mut far_events) = witness(&there, "far");
        here.tell(&near, Order::Link(far.clone())).unwrap();
        there.tell(&far, Order::Link(near.clone())).unwrap();
        until(&there, "links_in", 1.0).await;
        until(&here, "links_in", 1.0).await;
        cut.cancel();
        assert_eq!(near_events.recv().await, Some(Event::Unresponsive(far)));
        // Its own silence timeout would take 15 s longer, and its own connection works. It is told the reason,
        // because neither process has ended.
        assert_eq!(far_events.recv().await, Some(Event::Unresponsive(near)));
        here.shutdown().await;
        there.shutdown().await;
    })
    .await;
}
