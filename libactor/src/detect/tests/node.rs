//! Tests of the detector and the announcer on nodes.

use std::future::Future;

use tokio::sync::watch;
use tokio::task::LocalSet;

use super::*;
use crate::{AskError, Node, NodeConfig, Request};

/// A request that detectors do not accept.
#[derive(serde::Serialize, serde::Deserialize)]
#[serde(rename = "test.Anything")]
struct Anything;

impl Request for Anything {
    type Reply = ();
}

fn run(test: impl Future<Output = ()>) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    LocalSet::new().block_on(&runtime, async {
        tokio::time::timeout(Duration::from_secs(30), test).await.expect("the test ends in time");
    });
}

async fn node(listen: &str) -> Node {
    let listen = listen.parse().unwrap();
    Node::bind(NodeConfig { listen, check_machines: true, ..NodeConfig::default() }).await.unwrap()
}

fn announcement(epoch: u64, leader: Option<&Node>, members: &[&Node]) -> LeaderAnnouncement {
    LeaderAnnouncement {
        lineage: None,
        epoch,
        leader: leader.map(|node| node.pid("master")),
        members: members.iter().map(|node| node.address().to_string()).collect(),
    }
}

async fn detects(leader: &mut watch::Receiver<Option<Leader>>, expected: Option<(&Node, u64)>) {
    let expected = expected.map(|(node, epoch)| Leader { pid: node.pid("master"), epoch });
    leader.wait_for(|leader| *leader == expected).await.unwrap();
}

#[test]
fn detector_follows_the_leader_between_nodes() {
    run(async {
        let first = node("127.0.0.1:0").await;
        let second = node("127.0.0.1:0").await;
        let own = node("127.0.0.1:0").await;
        let both = [&first, &second];
        let group = [
            spawn_announcer(&first, "masters", announcement(4, Some(&first), &both)).unwrap(),
            spawn_announcer(&second, "masters", announcement(4, Some(&first), &both)).unwrap(),
        ];
        // One node is configured by host name; the other is learned from the first.
        let named = format!("localhost:{}", first.address().port());
        let mut leader = spawn(&own, "detector", "masters", Address::list(&named).unwrap()).unwrap();
        assert!(spawn(&own, "detector", "masters", Vec::new()).is_err(), "the name is taken");
        detects(&mut leader, Some((&first, 4))).await;
        group[1].announce(announcement(5, Some(&second), &both)).await.unwrap();
        detects(&mut leader, Some((&second, 5))).await;
        group[0].announce(announcement(6, None, &both)).await.unwrap();
        detects(&mut leader, None).await;
        group[1].announce(announcement(6, Some(&second), &both)).await.unwrap();
        detects(&mut leader, Some((&second, 6))).await;
        // The second node's process dies and returns at the same port.
        let port = second.address();
        second.shutdown().await;
        detects(&mut leader, None).await;
        let again = node(&port.to_string()).await;
        let returned = std::time::Duration::from_secs(3);
        spawn_announcer(&again, "masters", announcement(7, Some(&again), &[])).unwrap();
        tokio::time::timeout(returned, detects(&mut leader, Some((&again, 7))))
            .await
            .expect("the leader is detected in time");
        // Dropping the last receiver stops the detector.
        drop(leader);
        while own.stop("detector") {
            tokio::task::yield_now().await;
        }
        for node in [first, again, own] {
            node.shutdown().await;
        }
    });
}

#[test]
fn successor_finds_the_leader_among_remembered_members() {
    run(async {
        let first = node("127.0.0.1:0").await;
        let second = node("127.0.0.1:0").await;
        let own = node("127.0.0.1:0").await;
        let current = announcement(4, Some(&second), &[&first, &second]);
        let _group = [&first, &second].map(|node| spawn_announcer(node, "masters", current.clone()).unwrap());
        let configured: Vec<Address> = vec![first.address().into()];
        let memory = GroupMemory::default();
        let start =
            |name| spawn_with_memory(&own, name, "masters", configured.clone(), memory.clone()).unwrap();
        let earlier = start("earlier");
        memory.members.subscribe().wait_for(|members| members.len() == 2).await.unwrap();
        drop(earlier);
        first.shutdown().await;
        detects(&mut start("later"), Some((&second, 4))).await;
        own.shutdown().await;
        second.shutdown().await;
    });
}

#[test]
fn detector_finds_late_actors_and_stops_with_its_node() {
    run(async {
        let other = node("127.0.0.1:0").await;
        let own = node("127.0.0.1:0").await;
        let name = "detector";
        let nodes = vec![other.address().into()];
        let mut leader = spawn(&own, name, "masters", nodes).unwrap();
        // The first attempt failed because there was no actor yet.
        let nobody = other.ask(&own.pid(name), Anything, Duration::from_secs(5)).await;
        assert!(matches!(nobody, Err(AskError::Rejected { .. })));
        spawn_announcer(&other, "masters", announcement(1, Some(&other), &[])).unwrap();
        detects(&mut leader, Some((&other, 1))).await;
        own.shutdown().await;
        assert!(leader.changed().await.is_err());
        other.shutdown().await;
    });
}
