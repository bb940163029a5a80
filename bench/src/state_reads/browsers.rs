//! B8c: pages of the web interface for a large cluster, and the effect of open browsers on others. The clients send the requests
//! of a browser, but render nothing.

use std::error::Error;
use std::io::{self, Read};
use std::net::{SocketAddr, TcpStream};

use libactor::Clock;
use serde_json::{Value, json};

use super::client::BenchConnection;
use super::cluster::SimulatedCluster;
use super::{Size, observe, summarize_health, summarize_launches};
use crate::bench::{Measurement, Results, Scale};
use crate::runtime;

const NAME: &str = "B8c";
const BROWSERS: usize = 200;

pub(in crate::bench) fn run(scale: Scale) -> Results {
    let (agents, tasks_per_agent) = if scale == Scale::Full { (10_000, 25) } else { (1_000, 10) };
    runtime::block_on(measure(Size { agents, tasks_per_agent, readers: BROWSERS }))
}

/// Returns pages with their queries. The search differs for each browser, so that these share no work.
fn pages(browser: usize) -> [(&'static str, Vec<Value>); 4] {
    let overview = vec![
        json!({ "view": "summary" }),
        json!({ "view": "history" }),
        json!({ "view": "tasks", "state": "failed", "sort": "-updated_at", "limit": 4 }),
        json!({ "view": "tasks", "state": "starting", "sort": "started_at", "limit": 3 }),
        json!({ "view": "tasks", "state": "running", "sort": "-updated_at", "limit": 5 }),
        json!({ "view": "frameworks", "state": "waiting", "limit": 3 }),
        json!({ "view": "events", "sort": "-at", "limit": 8 }),
    ];
    [
        ("overview", overview),
        ("agents", vec![json!({ "view": "agents", "sort": "-cpus" })]),
        ("tasks by host", vec![json!({ "view": "tasks", "sort": "host", "offset": 5000 })]),
        ("search of tasks", vec![json!({ "view": "tasks", "search": format!("host-{browser}") })]),
    ]
}

async fn measure(size: Size) -> Results {
    let cluster = SimulatedCluster::start(size).await?;
    let params = format!("{} agents, {} tasks", size.agents, size.agents * size.tasks_per_agent);
    let (mut results, clock) = (Vec::new(), Clock::real());
    let files: usize = crate::web::FILES.iter().map(|file| file.content.len()).sum();
    results.push(Measurement::new(NAME, &params, "all files, without gzip", files as f64 / 1024.0, "KiB"));
    for (page, queries) in pages(0) {
        let start = clock.now();
        open(cluster.address(), queries).await?;
        let milliseconds = clock.now().since(start).as_secs_f64() * 1000.0;
        results.push(Measurement::new(NAME, &params, format!("{page}: all results"), milliseconds, "ms"));
    }
    let idle = observe(&cluster, 0).await?;
    for browser in 0..size.readers {
        let pages = pages(browser);
        let mut stream = open(cluster.address(), pages[browser % pages.len()].1.clone()).await?;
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

async fn open(address: SocketAddr, queries: Vec<Value>) -> Result<TcpStream, Box<dyn Error>> {
    let open = move || -> io::Result<TcpStream> { BenchConnection::open(address)?.watch(&queries) };
    Ok(tokio::task::spawn_blocking(open).await??)
}
