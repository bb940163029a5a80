//! B17: messages and requests between two nodes, with and without TLS.

use std::sync::Arc;
use std::thread;
use std::time::Duration;

use actix::Actor;
use anyhow::anyhow;
use libactor::security::{Authority, Policy, Security};
use libactor::{Answer, Clock, Context, Node, NodeConfig, Pid, Receive, Reply, Request};
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;

use crate::measurement::{Measurement, Results};
use crate::setup::{STALL_TIMEOUT, Scale};

/// Size of a message, in bytes: about that of a status update.
const MESSAGE_BYTES: usize = 130;
/// Lifetime of the certificates.
const LIFETIME: Duration = Duration::from_secs(3600);

#[derive(Clone, Serialize, Deserialize)]
#[serde(rename = "bench.Update")]
struct Update(Vec<u8>);

/// Answered when all earlier messages have been handled.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename = "bench.Sync")]
struct Sync;

impl Request for Sync {
    type Reply = ();
}

struct UpdateSink;

impl Actor for UpdateSink {
    type Context = Context<Self>;
}

impl Receive<Update> for UpdateSink {
    fn receive(&mut self, _: Update, _: Option<Pid>, _: &mut Context<Self>) {}
}

impl Answer<Sync> for UpdateSink {
    fn answer(&mut self, _: Sync, _: Option<Pid>, reply: Reply<()>, _: &mut Context<Self>) {
        reply.send(());
    }
}

struct EveryNode;

impl Policy for EveryNode {
    fn accepts(&self, _: &str, _: &str) -> bool {
        true
    }
}

pub(super) fn run(scale: Scale) -> Results {
    let (rounds, messages, requests) = match scale {
        Scale::Quick => (1, 200_000, 3_000),
        Scale::Full => (5, 1_000_000, 20_000),
    };
    // Alternates between both, because the speed of machines varies.
    let mut best = [(0.0_f64, Vec::new()), (0.0, Vec::new())];
    for _ in 0..rounds {
        for (encrypted, best) in [false, true].into_iter().zip(&mut best) {
            let (rate, times) = measure(encrypted, messages, requests)?;
            best.0 = best.0.max(rate);
            best.1.extend(times);
        }
    }
    let result = |encrypted: usize| {
        let params = ["without TLS", "with TLS"][encrypted];
        let (rate, times) = best[encrypted].clone();
        let mut sorted = times.clone();
        sorted.sort_unstable();
        let median = sorted[sorted.len() / 2].as_secs_f64() * 1e6;
        let metric = format!("messages of {MESSAGE_BYTES} bytes, best of {rounds}");
        [
            Measurement::new("B17", params, metric, rate, "/s"),
            Measurement::new("B17", params, "request, one at a time", median, "us").with_percentiles(times),
        ]
    };
    Ok([result(0), result(1)].into_iter().flatten().collect())
}

/// Returns the number of messages per second, and the durations of the requests.
fn measure(encrypted: bool, messages: u32, requests: u32) -> anyhow::Result<(f64, Vec<Duration>)> {
    let authority = Authority::create(Clock::real().now())?;
    let config = || {
        let mut security = Security::open();
        if encrypted {
            security = Security::closed(Arc::new(EveryNode), None, None);
            security.set_certificate(authority.issue_own("node", &[], Clock::real().now(), LIFETIME)?)?;
        }
        anyhow::Ok(NodeConfig { security, ..NodeConfig::default() })
    };
    let own = config()?;
    let other = config()?;
    let (ready, started) = oneshot::channel();
    let (stop, stopped) = oneshot::channel::<()>();
    let server = thread::Builder::new().name("receiver".into()).spawn(move || {
        libactor::run(async {
            let node = Node::bind(other).await?;
            let install = |install: &mut libactor::Install<UpdateSink>| {
                install.message::<Update>().request::<Sync>();
            };
            let pid = node.spawn_with("receiver", |_| UpdateSink, install)?;
            // An error means that the other thread has failed.
            let _ = ready.send(pid);
            let _ = stopped.await;
            node.shutdown().await;
            anyhow::Ok(())
        })
    })?;
    let measured = libactor::run(async {
        let to = started.await?;
        let node = Node::bind(own).await?;
        node.ask(&to, Sync, STALL_TIMEOUT).await?;
        let clock = Clock::real();
        let start = clock.now();
        for _ in 0..messages {
            node.send(&to, Update(vec![7; MESSAGE_BYTES])).await?;
        }
        node.ask(&to, Sync, STALL_TIMEOUT).await?;
        let rate = f64::from(messages) / clock.now().since(start).as_secs_f64();
        let mut times = Vec::new();
        for _ in 0..requests {
            let start = clock.now();
            node.ask(&to, Sync, STALL_TIMEOUT).await?;
            times.push(clock.now().since(start));
        }
        node.shutdown().await;
        anyhow::Ok((rate, times))
    });
    // An error means that the thread has ended already.
    let _ = stop.send(());
    server.join().map_err(|_| anyhow!("the thread of the receiver has panicked"))??;
    measured
}
