//! A key-value store that survives the loss of nodes.
//!
//! ```text
//! cargo run -p libactor --example store
//! ```
//! Each replica passes new values to the next one that responds, and confirms them when all have them. Clients use the
//! first replica that responds. Here, the three nodes are in one process; they could be on three hosts.
//!
//! This store assumes that a node that does not respond is dead. If the network can be interrupted, replicas may diverge:
//! then a store needs a consensus protocol, which can be tested with the simulator (see the guide).
#![allow(clippy::print_stdout, reason = "example programs print their results")]

use std::collections::BTreeMap;
use std::error::Error;
use std::time::Duration;

use libactor::{Context, Node, Pid, Reply, Request, actor, message};

const TIMEOUT: Duration = Duration::from_secs(2);

/// Stores a value.
#[message(reply = ())]
#[derive(Clone)]
struct Put(String, u64);

/// Requests the value of a key.
#[message(reply = Option<u64>)]
#[derive(Clone)]
struct Get(String);

/// Passes a value to the next replica. Higher versions replace lower ones, so the order of arrival does not matter.
#[message(reply = ())]
#[derive(Clone)]
struct Copy {
    key: String,
    value: u64,
    version: u64,
}

struct Replica {
    /// Values with their versions.
    values: BTreeMap<String, (u64, u64)>,
    last_version: u64,
    /// The following replicas.
    next: Vec<Pid>,
}

#[actor]
impl Replica {
    fn put(&mut self, Put(key, value): Put, reply: Reply<()>, ctx: &mut Context<Self>) {
        let copy = Copy { key, value, version: self.last_version + 1 };
        self.copy(copy, reply, ctx);
    }

    fn copy(&mut self, copy: Copy, reply: Reply<()>, ctx: &mut Context<Self>) {
        self.last_version = self.last_version.max(copy.version);
        let known = self.values.entry(copy.key.clone()).or_default();
        *known = (*known).max((copy.version, copy.value));
        self.pass_on(copy, reply, ctx);
    }

    fn get(&self, Get(key): Get) -> Option<u64> {
        self.values.get(&key).map(|(_, value)| *value)
    }
}

impl Replica {
    fn pass_on(&self, copy: Copy, reply: Reply<()>, ctx: &mut Context<Self>) {
        let Some(next) = self.next.first().cloned() else { return reply.send(()) };
        ctx.ask(&next.clone(), copy.clone(), TIMEOUT, move |replica, result, ctx| {
            if result.is_ok() {
                return reply.send(());
            }
            replica.next.retain(|other| *other != next);
            replica.pass_on(copy, reply, ctx);
        });
    }
}

/// Sends a request to the first replica that responds.
async fn ask<M: Request + Clone>(
    client: &Node,
    replicas: &[Pid],
    request: M,
) -> Result<M::Reply, Box<dyn Error>> {
    for replica in replicas {
        match client.ask(replica, request.clone(), TIMEOUT).await {
            Ok(response) => return Ok(response),
            Err(error) => println!("{error}"),
        }
    }
    Err("no replica responds".into())
}

#[libactor::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let mut nodes = Vec::new();
    let mut replicas = Vec::new();
    for _ in 0..3 {
        let node = Node::start().await?;
        let replica = Replica { values: BTreeMap::new(), last_version: 0, next: replicas.clone() };
        replicas.insert(0, node.spawn("replica", replica)?);
        nodes.insert(0, node);
    }
    let client = Node::start().await?;
    for (value, node) in (1..).zip(&nodes) {
        ask(&client, &replicas, Put("answer".into(), value)).await?;
        println!("stopping {}", node.address());
        node.shutdown().await;
        if value < 3 {
            println!("answer = {:?}", ask(&client, &replicas, Get("answer".into())).await?);
        }
    }
    Ok(())
}
