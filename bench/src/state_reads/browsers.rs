//! B8c: pages of the web interface for a large cluster, and the effect of open browsers on others. The clients send the requests
//! of a browser, but render nothing.

use std::io::{self, Read};
use std::net::{SocketAddr, TcpStream};

use libactor::Clock;
use serde::Serialize;

use super::client::BenchConnection;
use super::cluster::SimulatedCluster;
use super::{Size, observe, summarize_health, summarize_launches};
use crate::measurement::{Measurement, Results};
use crate::setup::Scale;

const NAME: &str = "B8c";
const BROWSERS: usize = 200;

pub(crate) fn run(scale: Scale) -> Results {
    let (agents, tasks_per_agent) = if scale == Scale::Full { (10_000, 25) } else { (1_000, 10) };
    libactor::run(measure(Size { agents, tasks_per_agent, readers: BROWSERS }))
}

/// A page of the web interface.
struct WatchedPage {
    name: &'static str,
    queries: Vec<ViewQuery>,
}

/// A query of the stream `/ui/api/watch`.
#[derive(Clone, Default, Serialize)]
struct ViewQuery {
    view: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    state: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    sort: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    search: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    offset: Option<usize>,
    #[serde(skip_serializing_if = "Option::is_none")]
    limit: Option<usize>,
}

/// Returns pages with their queries. The search differs for each browser, so that these share no work.
fn pages(browser: usize) -> [WatchedPage; 4] {
    let view = |view| ViewQuery { view, ..ViewQuery::default() };
    let tasks = |state, sort, limit| ViewQuery {
        state: Some(state),
        sort: Some(sort),
        limit: Some(limit),
        ..view("tasks")
    };
    let overview = vec![
        view("summary"),
        view("history"),
        tasks("failed", "-updated_at", 4),
        tasks("starting", "started_at", 3),
        tasks("running", "-updated_at", 5),
        ViewQuery { state: Some("waiting"), limit: Some(3), ..view("frameworks") },
        ViewQuery { sort: Some("-at"), limit: Some(8), ..view("events") },
    ];
    let agents = ViewQuery { sort: Some("-cpus"), ..view("agents") };
    let by_host = ViewQuery { sort: Some("host"), offset: Some(5000), ..view("tasks") };
    let search = ViewQuery { search: Some(format!("host-{browser}")), ..view("tasks") };
    [
        WatchedPage { name: "overview", queries: overview },
        WatchedPage { name: "agents", queries: vec![agents] },
        WatchedPage { name: "tasks by host", queries: vec![by_host] },
        WatchedPage { name: "search of tasks", queries: vec![search] },
    ]
}

async fn measure(size: Size) -> Results {
    let cluster = SimulatedCluster::start(size).await?;
    let params = format!("{} agents, {} tasks", size.agents, size.agents * size.tasks_per_agent);
    let mut results = Vec::new();
    let clock = Clock::real();
    for WatchedPage { name: page, queries } in pages(0) {
        let start = clock.now();
        open(cluster.address(), queries).await?;
        let milliseconds = clock.now().since(start).as_secs_f64() * 1000.0;
        results.push(Measurement::new(NAME, &params, format!("{page}: all results"), milliseconds, "ms"));
    }
    let idle = observe(&cluster, 0).await?;
    for browser in 0..size.readers {
        let pages = pages(browser);
        let mut stream = open(cluster.address(), pages[browser % pages.len()].queries.clone()).await?;
        // Ends with the cluster.
        std::thread::spawn(move || while stream.read(&mut [0; 4096]).is_ok_and(|length| length > 0) {});
    }
    let busy = observe(&cluster, 0).await?;
    for (browsers, observed) in [(0, idle), (size.readers, busy)] {
        let health =
            summarize_health(&params, &format!("/health with {browsers} browsers, p99"), observed.health);
        let launches =
            summarize_launches(&params, &format!("launches with {browsers} browsers"), observed.launches);
        results.extend([health, launches].map(|result| Measurement { benchmark: NAME, ..result }));
    }
    cluster.stop().await;
    Ok(results)
}

async fn open(address: SocketAddr, queries: Vec<ViewQuery>) -> anyhow::Result<TcpStream> {
    // The master repeats each query in the form that a `Value` has, with sorted fields.
    let queries = queries.iter().map(serde_json::to_value).collect::<Result<Vec<_>, _>>()?;
    let open = move || -> io::Result<TcpStream> { BenchConnection::open(address)?.watch(&queries) };
    Ok(tokio::task::spawn_blocking(open).await??)
}
