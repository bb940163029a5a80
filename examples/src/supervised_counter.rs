//! An actor that fails and is restarted. It loses its count but keeps its address, and serves the count over
//! HTTP all the time.
//!
//! ```text
//! cargo run -p meseta-examples --bin supervised_counter
//! ```
#![allow(clippy::print_stdout, reason = "example programs print their results")]

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use actix::Actor;
use libactor::http::StatusCode;
use libactor::{
    Answer, Backoff, Context, HttpResponse, Me, Node, NodeConfig, Pid, Reply, Request, supervise,
};
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::LocalSet;

const DEADLINE: Duration = Duration::from_secs(5);

/// Adds a number and returns the sum. The counter fails if the number is 7.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename = "example.Add")]
struct Add(u64);

impl Request for Add {
    type Reply = u64;
}

struct Counter {
    me: Me,
    count: u64,
    /// Count for HTTP: routes run beside the actor and read data that it publishes.
    published: Arc<AtomicU64>,
}

impl Actor for Counter {
    type Context = Context<Self>;
}

impl Answer<Add> for Counter {
    fn answer(&mut self, Add(number): Add, _: Option<Pid>, reply: Reply<u64>, _: &mut Context<Self>) {
        if number == 7 {
            // The sender gets an error, because the reply is dropped.
            return self.me.fail("cannot add 7");
        }
        self.count += number;
        self.published.store(self.count, Ordering::Relaxed);
        reply.send(self.count);
    }
}

fn start(node: &Node) -> Result<Pid, Box<dyn std::error::Error>> {
    let published = Arc::new(AtomicU64::new(0));
    let served = published.clone();
    let make = move |me| Counter { me, count: 0, published: published.clone() };
    let backoff = Backoff { min: Duration::from_millis(50), ..Backoff::default() };
    Ok(supervise(
        node,
        "counter",
        make,
        move |install| {
            let served = served.clone();
            install.request::<Add>().route("/count", "returns the last count", move |_| {
                let text = format!("{}\n", served.load(Ordering::Relaxed));
                async move { HttpResponse::text(StatusCode::OK, text) }
            });
        },
        backoff,
    )?)
}

async fn count() -> Result<(), Box<dyn std::error::Error>> {
    let node = Node::bind(NodeConfig::default()).await?;
    let counter = start(&node)?;
    for number in [1, 2, 7, 3, 4] {
        match node.ask(&counter, Add(number), DEADLINE).await {
            Ok(count) => println!("add {number}: {count}"),
            Err(error) => println!("add {number}: {error}"),
        }
        while !node.has_actor("counter") {
            node.clock().sleep(Duration::from_millis(10)).await;
        }
    }
    let mut http = TcpStream::connect(node.address()).await?;
    http.write_all(b"GET /counter/count HTTP/1.1\r\nhost: counter\r\nconnection: close\r\n\r\n").await?;
    let mut answer = String::new();
    http.read_to_string(&mut answer).await?;
    println!("http://{}/counter/count: {}", node.address(), answer.lines().last().unwrap_or_default());
    node.shutdown().await;
    Ok(())
}

/// Runs on one thread: actors need the `LocalSet` of a current-thread runtime.
#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    LocalSet::new().run_until(count()).await
}
