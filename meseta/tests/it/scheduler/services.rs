//! A service behind HAProxy and DNS, with three masters.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::Command;
use std::sync::mpsc::{RecvTimeoutError, sync_channel};
use std::time::Duration;

use nix::sys::signal::Signal;
use serde_json::{Value, json};

use super::{JobsUser, TidyAgent};
use crate::masters::Masters;
use crate::support::{TIMEOUT, get, wait_until};

const INSTANCES: usize = 50;
const MIN_HEALTHY: usize = 45;
/// Responds with its version. Instance 17 of version 2 never becomes healthy.
const SERVER: &str = r#"
use IO::Socket::INET;
$SIG{PIPE} = 'IGNORE';
my $listener = IO::Socket::INET->new(LocalAddr => "127.0.0.1:$ENV{PORT}", Listen => 64, ReuseAddr => 1) or die;
my $status = "$ENV{VERSION}.$ENV{MESETA_INDEX}" eq '2.17' ? 500 : 200;
while (1) {
    my $client = $listener->accept or next;
    while (<$client>) { last if /^\r$/ }
    print $client "HTTP/1.0 $status Status\r\nContent-Length: 1\r\n\r\n$ENV{VERSION}";
}
"#;

/// Returns the version that has answered. HAProxy does not repeat a POST that has reached a task.
fn request(port: u16) -> Result<char, String> {
    let exchange = || {
        let mut socket = TcpStream::connect(("127.0.0.1", port))?;
        let mut response = String::new();
        socket.set_read_timeout(Some(TIMEOUT))?;
        socket.write_all(b"POST / HTTP/1.0\r\nContent-Length: 0\r\n\r\n")?;
        socket.read_to_string(&mut response).map(|_| response)
    };
    let response = exchange().map_err(|error| error.to_string())?;
    response.chars().last().filter(|_| response.contains(" 200 ")).ok_or(response)
}

/// Returns free ports below those that the kernel assigns by itself.
fn free_ports(count: u16) -> u16 {
    let starts = (12_000..30_000).step_by(count.into()).cycle().skip(std::process::id() as usize % 100);
    starts
        .take(100)
        .find(|start| (*start..start + count).all(|port| TcpListener::bind(("127.0.0.1", port)).is_ok()))
        .unwrap()
}

/// Returns the IDs of the ready tasks of a version, and checks the capacity.
fn ready(job: &Value, version: u64) -> Vec<&Value> {
    assert!(job["healthy"].as_u64().unwrap() >= MIN_HEALTHY as u64, "{job:#}");
    job["tasks"]
        .as_array()
        .unwrap()
        .iter()
        .filter(|task| task["healthy"] == true && task["version"] == version)
        .map(|task| &task["id"])
        .collect()
}

fn file(version: u64, port: u16) -> String {
    json!({
        "name": "web", "type": "service", "instances": INSTANCES, "command": ["perl", "-e", SERVER], "env": { "VERSION": version.to_string() },
        "network": "host",
        "shutdown_delay": "3s", "ports": [{ "service_port": port }], "health": { "http": "/", "interval": "1s", "timeout": "20s" },
        "update": { "min_healthy": MIN_HEALTHY, "max_surge": 20, "min_healthy_time": "500ms", "deadline": if version == 2 { "15s" } else { "5m" } },
    })
    .to_string()
}

fn check_dns(user: &JobsUser) {
    let mut server = user.start(&["cluster", "dns", "--port=0", "--http_port=0"]);
    let port = server.wait_for("dns=127.0.0.1:");
    let dig = |name, kind| {
        String::from_utf8(
            Command::new("dig")
                .args(["@127.0.0.1", "-p", &port, "+short", name, kind])
                .output()
                .unwrap()
                .stdout,
        )
        .unwrap()
    };
    assert_eq!(dig("web.jobs.mesos", "A"), "127.0.0.1\n");
    assert_eq!(dig("_web._tcp.jobs.mesos", "SRV").matches(".jobs.mesos.").count(), INSTANCES);
    // One host that holds many connections must not exclude another one.
    let _held: Vec<_> = (0..300).map(|_| TcpStream::connect(format!("127.0.0.1:{port}")).unwrap()).collect();
    let other = Command::new("dig")
        .args(["-b127.0.0.2", "@127.0.0.1", "-p", &port, "+tcp", "+tries=1", "+time=3", "web.jobs.mesos"])
        .output();
    assert!(other.unwrap().status.success());
}

#[test]
#[ignore = "system test: needs HAProxy, dig and Perl"]
fn failing_update_under_load_loses_no_request_although_agent_and_leader_are_killed() {
    for program in ["haproxy", "dig", "perl"] {
        assert!(Command::new(program).arg("-v").output().is_ok(), "{program} is not installed");
    }
    let directory = tempfile::tempdir().unwrap();
    let mut masters = Masters::start();
    let port = free_ports(201);
    let all = [1, 2, 3].map(|id| masters.address(id)).join(",");
    let start_agent = |number: u16| {
        TidyAgent::start(
            &directory.path().join(number.to_string()),
            &all,
            &format!("{}-{}", port + 100 * number + 1, port + 100 * number + 100),
        )
    };
    let mut agents = [0, 1].map(start_agent);
    let user = JobsUser::of(&all);
    let path = directory.path().join("web.json");
    let submit = |version| {
        std::fs::write(&path, file(version, port)).unwrap();
        user.expect(&["submit", path.to_str().unwrap()], 0, "web");
    };
    submit(1);
    user.until("web", |job| job["state"] == "running");
    let balancer = user.start(&["cluster", "lb", "--bind=127.0.0.1"]);
    wait_until("the load balancer must serve", || request(port).is_ok());
    let (running, stop) = sync_channel::<()>(0);
    let paced = std::iter::from_fn(move || {
        (stop.recv_timeout(Duration::from_millis(5)) == Err(RecvTimeoutError::Timeout)).then(|| request(port))
    });
    let load = std::thread::spawn(|| paced.collect::<Vec<_>>());

    submit(2);
    user.until("web", |job| ready(job, 2).len() >= 5);
    drop(agents[0].0.take());
    let leader =
        (1..=3).find(|id| get(&masters.address(*id), "/meseta/v1/jobs").starts_with("HTTP/1.1 200")).unwrap();
    masters.kill(leader);
    agents[0] = start_agent(0);
    // A new leader shows only the instances of the agents that have reached it. The load checks this time.
    user.until("web", |job| job["healthy"].as_u64() >= Some(MIN_HEALTHY as u64));
    let job = user.until("web", |job| ready(job, 2).is_empty() && job["state"] == "running");
    drop(running);

    assert!(job["tasks"].as_array().unwrap().iter().all(|task| task["failed"] == false), "{job:#}");
    user.expect(&["wait", "web"], 1, "has not passed its health check");
    user.expect(&["job", "history", "web"], 0, "rolled back to version 1");
    let responses = load.join().unwrap();
    balancer.signal(Signal::SIGKILL);
    // The output ends only if HAProxy ends with its parent.
    let (_, _, log) = balancer.wait();
    let failed: Vec<_> = responses.iter().enumerate().filter(|(_, response)| response.is_err()).collect();
    assert!(
        failed.is_empty(),
        "{} of {} requests failed, first {:?}; {log:#?}",
        failed.len(),
        responses.len(),
        failed[0]
    );
    assert!(responses.contains(&Ok('2')) && responses.last() == Some(&Ok('1')));
    println!("{} requests", responses.len());
    check_dns(&user);
}
