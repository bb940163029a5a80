//! Measures the cost of a thousand checks.

use protocol::wire::v1;
use protocol::{Carried, TaskInfo};
use tokio::net::TcpSocket;
use tokio::sync::mpsc;

use super::*;
use crate::checks::{CheckReport, Checker, TaskChecks};

const CHECKS: usize = 1_000;

/// Runs the measurement in a process of its own, which has no other children and uses no other CPU time.
#[test]
fn a_thousand_checks_use_little_cpu_and_no_processes() {
    let output = std::process::Command::new(std::env::current_exe().unwrap())
        .args(["--exact", "checks::tests::cost::a_thousand_checks", "--ignored", "--nocapture"])
        .output()
        .unwrap();
    let output_text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{output_text}{}", String::from_utf8_lossy(&output.stderr));
    assert!(output_text.contains("1 passed"), "{output_text}");
}

fn task(number: usize, port: u16) -> TaskInfo {
    let mut check = v1::HealthCheck {
        delay_seconds: Some(number as f64 / CHECKS as f64),
        interval_seconds: Some(1.0),
        // The server runs on the thread of the probes, so a stall of the host would let them time out.
        timeout_seconds: Some(600.0),
        ..Default::default()
    };
    if number.is_multiple_of(2) {
        check.http = Some(v1::health_check::HttpCheckInfo { port: port.into(), ..Default::default() });
    } else {
        check.tcp = Some(v1::health_check::TcpCheckInfo { port: port.into(), ..Default::default() });
    }
    let details = v1::TaskInfo { health_check: Some(check), ..Default::default() };
    TaskInfo { details: Carried::new(&details), ..(*prober().task).clone() }
}

/// Returns the CPU time of this process, in ticks of 10 ms.
fn cpu_ticks() -> u64 {
    let stat = std::fs::read_to_string("/proc/self/stat").unwrap();
    let words: Vec<&str> = stat.rsplit(") ").next().unwrap().split(' ').collect();
    words[11].parse::<u64>().unwrap() + words[12].parse::<u64>().unwrap()
}

/// Returns the numbers of child processes and threads of this process.
fn children_and_threads() -> (usize, usize) {
    let mut children = 0;
    let mut threads = 0;
    for thread in std::fs::read_dir("/proc/self/task").unwrap() {
        threads += 1;
        let list = std::fs::read_to_string(thread.unwrap().path().join("children")).unwrap_or_default();
        children += list.split_whitespace().count();
    }
    (children, threads)
}

#[tokio::test]
#[ignore = "helper: measures its own process, and is run by a_thousand_checks_use_little_cpu_and_no_processes"]
async fn a_thousand_checks() {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    // On a busy host, all probes can connect before the server accepts one.
    let listener = socket.listen(4 * CHECKS as u32).unwrap();
    let port = listener.local_addr().unwrap().port();
    let requests = Arc::new(AtomicUsize::new(0));
    let count = requests.clone();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            count.fetch_add(1, Ordering::SeqCst);
            tokio::spawn(serve(stream, AfterResponse::Close, |_| "HTTP/1.1 200 OK\r\n\r\n".to_owned()));
        }
    });
    let (_, threads_before) = children_and_threads();
    let (sender, mut reports) = mpsc::channel(CHECKS);
    for number in 0..CHECKS {
        let task = task(number, port);
        let checks = TaskChecks::from_task(&task).unwrap();
        let mut checker = Checker::start(checks, prober()).unwrap();
        let sender = sender.clone();
        tokio::spawn(async move {
            loop {
                let _ = sender.send(checker.next().await).await;
            }
        });
    }
    for _ in 0..CHECKS {
        let report = reports.recv().await.unwrap();
        assert!(matches!(report, CheckReport::Health { healthy: true, .. }), "{report:?}");
    }
    let start = cpu_ticks();
    let first = requests.load(Ordering::SeqCst);
    while requests.load(Ordering::SeqCst) < first + 3 * CHECKS {
        tokio::time::sleep(Duration::from_millis(50)).await;
        let (children, threads) = children_and_threads();
        assert_eq!((children, threads), (0, threads_before), "checks must start no process and no thread");
    }
    let used = cpu_ticks() - start;
    let probes = requests.load(Ordering::SeqCst) - first;
    println!("{used} ticks of 10 ms for {probes} probes, their server included");
    // A busy loop would use all of the three seconds.
    assert!(used < 200, "{used} ticks of 10 ms for {probes} probes");
    let report = reports.try_recv();
    assert!(report.is_err(), "unchanged results must not be reported: {report:?}");
}
