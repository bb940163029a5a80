//! B8 and B8b: reads of a large cluster's state over HTTP, and their effect on others. The real master runs in this process
//! with simulated agents that already have tasks. Readers run on threads of their own, over loopback.

pub(super) mod browsers;
mod client;
mod cluster;

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use libactor::Clock;
use tokio::task::JoinHandle;

use crate::measurement::{Measurement, Results};
use crate::setup::Scale;
use client::{BenchRequest, BenchResponse};
use cluster::SimulatedCluster;

/// Number of reads per page; the result is their median.
const READS: usize = 5;
/// Number of concurrent readers of a large cluster.
const READERS: usize = 20;
/// Time for which `/health` and launches are observed, without and with readers.
const OBSERVATION: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug)]
struct Size {
    agents: usize,
    tasks_per_agent: usize,
    readers: usize,
}

pub(super) fn run(scale: Scale) -> Results {
    // Eight readers are typical for one operator with a few dashboards.
    let mut sizes = vec![Size { agents: 1_000, tasks_per_agent: 10, readers: 8 }];
    if scale == Scale::Full {
        sizes.push(Size { agents: 10_000, tasks_per_agent: 5, readers: READERS });
        sizes.push(Size { agents: 50_000, tasks_per_agent: 5, readers: READERS });
    }
    let mut results = Vec::new();
    for size in sizes {
        results.extend(libactor::run(measure(size))?);
    }
    Ok(results)
}

async fn measure(size: Size) -> Results {
    let cluster = SimulatedCluster::start(size).await?;
    let params = format!("{} agents, {} tasks", size.agents, size.agents * size.tasks_per_agent);
    let mut results = Vec::new();
    for (page, request) in [
        ("/state", BenchRequest::Get("/state")),
        ("/state with gzip", BenchRequest::Gzip("/state")),
        ("GET_STATE as JSON", BenchRequest::Operator("application/json")),
        ("GET_STATE as protobuf", BenchRequest::Operator("application/x-protobuf")),
    ] {
        let mut responses = Vec::new();
        for _ in 0..READS {
            responses.push(read(cluster.address(), request).await?);
        }
        results.extend(summarize_reads(&params, page, responses));
    }
    let idle = observe(&cluster, 0).await?;
    let busy = observe(&cluster, size.readers).await?;
    let params = format!("{params}, {} readers", size.readers);
    let states = busy.states as f64 / OBSERVATION.as_secs_f64();
    results.extend([
        summarize_health(&params, "/health without readers, p99", idle.health),
        summarize_health(&params, "/health with readers, p99", busy.health),
        summarize_launches(&params, "launches without readers", idle.launches),
        summarize_launches(&params, "launches with readers", busy.launches),
        Measurement::new("B8b", params, "/state read by the readers", states, "reads/s"),
    ]);
    cluster.stop().await;
    Ok(results)
}

fn summarize_reads(params: &str, page: &str, mut responses: Vec<BenchResponse>) -> [Measurement; 3] {
    responses.sort_by_key(|response| response.last_byte);
    let median = responses[responses.len() / 2];
    let result = |metric: &str, value: f64, unit| {
        Measurement::new("B8", params, format!("{page}: {metric}"), value, unit)
    };
    let milliseconds = |time: Duration| time.as_secs_f64() * 1000.0;
    [
        result("first byte", milliseconds(median.first_byte), "ms"),
        result("last byte", milliseconds(median.last_byte), "ms"),
        result("size", median.size as f64 / f64::from(1 << 20), "MiB"),
    ]
}

fn summarize_health(params: &str, metric: &str, durations: Vec<Duration>) -> Measurement {
    let result = Measurement::new("B8b", params, metric, 0.0, "ms").with_percentiles(durations);
    Measurement { value: result.percentiles_ms.map_or(0.0, |times| times.p99), ..result }
}

fn summarize_launches(params: &str, metric: &str, durations: Vec<Duration>) -> Measurement {
    let rate = durations.len() as f64 / OBSERVATION.as_secs_f64();
    Measurement::new("B8b", params, metric, rate, "launches/s").with_percentiles(durations)
}

async fn read(address: SocketAddr, request: BenchRequest) -> anyhow::Result<BenchResponse> {
    Ok(tokio::task::spawn_blocking(move || client::BenchConnection::open(address)?.request(request))
        .await??)
}

struct Observations {
    /// Response times of `/health`.
    health: Vec<Duration>,
    /// Time of each launch, from the acceptance of the offer until the task is running.
    launches: Vec<Duration>,
    /// Number of times that readers have read the state.
    states: usize,
}

/// Requests `/health` and launches tasks while readers read the state of the cluster.
async fn observe(cluster: &SimulatedCluster, readers: usize) -> anyhow::Result<Observations> {
    let stop = Arc::new(AtomicBool::new(false));
    let address = cluster.address();
    let start = |request: BenchRequest| {
        let stop = stop.clone();
        tokio::task::spawn_blocking(move || poll(address, request, &stop))
    };
    let readers: Vec<JoinHandle<_>> = (0..readers).map(|_| start(BenchRequest::Get("/state"))).collect();
    let health = start(BenchRequest::Get("/health"));
    let launches = cluster.launch_for(OBSERVATION).await?;
    stop.store(true, Ordering::Relaxed);
    let mut states = 0;
    for reader in readers {
        states += reader.await??.len();
    }
    Ok(Observations { health: health.await??, launches, states })
}

/// Repeats a request until `stop` is set: `/health` every 2 ms, other pages without a pause.
#[expect(clippy::disallowed_methods, reason = "a thread that sends requests at a fixed rate")]
fn poll(address: SocketAddr, request: BenchRequest, stop: &AtomicBool) -> std::io::Result<Vec<Duration>> {
    let mut connection = client::BenchConnection::open(address)?;
    let mut durations = Vec::new();
    let clock = Clock::real();
    let mut next = clock.now();
    while !stop.load(Ordering::Relaxed) {
        durations.push(connection.request(request)?.last_byte);
        if matches!(request, BenchRequest::Get("/health")) {
            next = next + Duration::from_millis(2);
            std::thread::sleep(next.since(clock.now()));
        }
    }
    Ok(durations)
}
