//! Master, agent and `meseta run`, each in a process of its own.

use std::io::Write as _;
use std::net::TcpStream;

use nix::sys::signal::Signal;

use crate::support::{
    LocalCluster, Meseta, get, get_with, post, start_agent, start_master, unique_mark, wait_until_gone,
};

fn run(address: &str, arguments: &[&str]) -> Meseta {
    let master = format!("--master={address}");
    Meseta::start(&[&["run", &master, "--resources=cpus:0.1;mem:32"], arguments].concat())
}

/// Each container needs some file descriptors of its agent, whereas programs that use `select` can't handle large ones.
#[test]
fn daemons_raise_their_limit_of_open_files_but_not_that_of_tasks() {
    let directory = tempfile::tempdir().unwrap();
    let work_dir = |name: &str| format!("--work_dir={}", directory.path().join(name).display());
    let mut master =
        Meseta::start_with_file_limit(&["master", &work_dir("master"), "--ip=127.0.0.1", "--port=0"], 300);
    let address = master.wait_for("listening on ").split_once('@').expect("a pid").1.to_owned();
    let arguments =
        ["agent", &work_dir("agent"), &format!("--master={address}"), "--ip=127.0.0.1", "--port=0"];
    let mut agent = Meseta::start_with_file_limit(&arguments, 300);
    agent.wait_for("registered agent_id=");
    for daemon in [&master, &agent] {
        let limits = std::fs::read_to_string(format!("/proc/{}/limits", daemon.id())).unwrap();
        let line = limits.lines().find_map(|line| line.strip_prefix("Max open files")).unwrap();
        let [soft, hard, _] = line.split_whitespace().collect::<Vec<_>>()[..] else { panic!("{line}") };
        assert!(soft == hard && soft != "300", "{line}");
    }
    let (status, stdout, stderr) = run(&address, &["--command=test $(ulimit -Sn) = 300"]).wait();
    assert_eq!(status.code(), Some(0), "{stdout:?} {stderr:?}");
}

#[test]
fn an_interrupted_run_kills_tasks_that_ignore_sigterm_and_leave_their_session() {
    let directory = tempfile::tempdir().unwrap();
    let cluster = LocalCluster::start(directory.path());
    let script = "trap '' TERM; (setsid sh -c 'trap \"\" TERM; while :; do sleep 1; done' &) ; while :; do sleep 1; done";
    let mark = unique_mark();
    let variable = &format!("--env={mark}");
    let mut job =
        run(&cluster.address, &[variable, "--kill_grace_period=100ms", &format!("--command={script}")]);
    job.wait_for_start();
    job.signal(Signal::SIGINT);
    job.wait_for(" killed on ");
    let (status, ..) = job.wait();
    assert_eq!(status.code(), Some(130));
    wait_until_gone(&mark);
}

#[test]
fn a_job_survives_the_kill_and_restart_of_its_agent() {
    let directory = tempfile::tempdir().unwrap();
    let cluster = LocalCluster::start(directory.path());
    let mark = unique_mark();
    let mut job = run(&cluster.address, &[&format!("--env={mark}"), "--command=sleep 1000"]);
    job.wait_for_start();
    cluster.agent.signal(Signal::SIGKILL);
    cluster.agent.wait();
    let _agent = start_agent(directory.path(), &cluster.address);
    let (status, stdout, _) = run(&cluster.address, &["--", "true"]).wait();
    assert_eq!(status.code(), Some(0), "{stdout:?}");
    job.signal(Signal::SIGINT);
    job.wait_for(" killed on ");
    let (status, stdout, _) = job.wait();
    assert_eq!(status.code(), Some(130), "{stdout:?}");
    wait_until_gone(&mark);
}

#[test]
fn an_agent_stops_its_tasks_on_sigusr1() {
    let directory = tempfile::tempdir().unwrap();
    let cluster = LocalCluster::start(directory.path());
    let mark = unique_mark();
    let variable = &format!("--env={mark}");
    let mut job = run(&cluster.address, &[variable, "--command=sleep 1000"]);
    job.wait_for_start();
    cluster.agent.signal(Signal::SIGUSR1);
    let (status, _, stderr) = cluster.agent.wait();
    assert_eq!(status.code(), Some(0), "{stderr:?}");
    wait_until_gone(&mark);
    cluster.master.signal(Signal::SIGTERM);
    let (status, _, stderr) = cluster.master.wait();
    assert_eq!(status.code(), Some(0), "{stderr:?}");
}

#[test]
fn invalid_data_on_the_port_does_no_harm() {
    let directory = tempfile::tempdir().unwrap();
    let cluster = LocalCluster::start(directory.path());
    let noise: Vec<u8> = (0..100_000u32).map(|n| (n.wrapping_mul(2_654_435_761) >> 13) as u8).collect();
    for (start, rest) in [
        (&b""[..], &noise[..]),
        (b"GET / HT", &noise),
        (b"POST /master/x HTTP/1.1\r\n", &noise),
        (b"\0\0\0\0", &[]),
    ] {
        let mut socket = TcpStream::connect(&cluster.address).unwrap();
        socket.write_all(start).unwrap();
        // The master may close the connection at any time.
        socket.write_all(rest).ok();
    }
    let (status, stdout, _) = run(&cluster.address, &["--", "true"]).wait();
    assert_eq!(status.code(), Some(0), "{stdout:?}");
}

#[test]
fn a_lost_master_is_reported_once() {
    let directory = tempfile::tempdir().unwrap();
    let cluster = LocalCluster::start(directory.path());
    let mark = unique_mark();
    let mut job = run(&cluster.address, &[&format!("--env={mark}"), "--command=sleep 1000"]);
    job.wait_for_start();
    cluster.master.signal(Signal::SIGKILL);
    job.wait_for("lost connection to the master; reconnecting");
    job.signal(Signal::SIGINT);
    job.signal(Signal::SIGTERM);
    let (status, _, stderr) = job.wait();
    assert!(matches!(status.code(), Some(130 | 143)), "{status:?}");
    let reports = stderr.iter().filter(|line| line.contains("lost connection to the master"));
    assert_eq!(reports.count(), 1, "{stderr:#?}");
    // Without a master the job could not kill its task. SIGKILL would leave the task running for the next agent process.
    cluster.agent.signal(Signal::SIGUSR1);
    cluster.agent.wait();
    wait_until_gone(&mark);
}

/// The first address in the list of masters is not in use.
#[test]
fn agents_and_jobs_reconnect_to_a_restarted_master() {
    let directory = tempfile::tempdir().unwrap();
    let (master, address) = start_master(directory.path());
    let list = format!("127.0.0.1:1,master@{address}");
    let mut agent = start_agent(directory.path(), &list);
    let mut job = run(&list, &["--command=sleep 1000"]);
    job.wait_for_start();
    master.signal(Signal::SIGKILL);
    master.wait();
    job.wait_for("lost connection to the master; reconnecting");
    agent.wait_for("no leader is known");
    let work_dir = format!("--work_dir={}", directory.path().join("master").display());
    let port = format!("--port={}", address.rsplit_once(':').unwrap().1);
    let _again = Meseta::start(&["master", &work_dir, "--ip=127.0.0.1", &port]);
    agent.wait_for("reregistered agent_id=");
    // The command has reconnected if it can stop its job.
    job.signal(Signal::SIGINT);
    job.wait_for(" killed on ");
    let (status, ..) = job.wait();
    assert_eq!(status.code(), Some(130));
}

#[test]
fn each_event_is_logged_once() {
    let directory = tempfile::tempdir().unwrap();
    let mut cluster = LocalCluster::start(directory.path());
    let (status, ..) = run(&cluster.address, &["--name=bad", "--command=exit 3"]).wait();
    assert_eq!(status.code(), Some(3));
    let (status, ..) = run(&cluster.address, &["--name=nobody", "--user=no-such-user", "--", "true"]).wait();
    assert_eq!(status.code(), Some(73));
    cluster.agent.signal(Signal::SIGUSR1);
    let (.., agent) = cluster.agent.wait();
    // The removal is logged only once it is in the registry.
    cluster.master.wait_for("agent removed agent_id=");
    cluster.master.signal(Signal::SIGTERM);
    let (.., master) = cluster.master.wait();
    for (log, text, times) in [
        (&master, "agent registered agent_id=", 1),
        (&master, "framework subscribed framework_id=", 1),
        (&master, "task_id=bad.0.", 1),
        (&master, "task_id=nobody.0.", 1),
        (&master, "agent removed agent_id=", 1),
        (&master, "shutting down signal=15", 1),
        (&agent, "registered agent_id=", 1),
        (&agent, "launching executor executor_id=bad.0.", 1),
        (&agent, "executor terminated executor_id=bad.0.", 1),
        (&agent, "executor launch failed executor_id=nobody.0.", 1),
        (&agent, "there is no user 'no-such-user' on this agent", 1),
    ] {
        let found = log.iter().filter(|line| line.contains(text)).count();
        assert_eq!(found, times, "'{text}' in {log:#?}");
    }
}

#[test]
fn the_master_serves_its_pages_over_http() {
    let directory = tempfile::tempdir().unwrap();
    let cluster = LocalCluster::start(directory.path());
    for (path, expected) in [
        ("/health", ""),
        ("/master/health", ""),
        ("/state", "\"slaves\""),
        ("/master/state", "\"frameworks\""),
        ("/version", "\"version\""),
        ("/metrics/snapshot", "\"master/"),
        ("/metrics", "# TYPE"),
        ("/__processes__", "master"),
        ("/help", "/state"),
    ] {
        let answer = get(&cluster.address, path);
        assert!(answer.starts_with("HTTP/1.1 200 "), "{path}: {answer}");
        assert!(answer.contains(expected), "{path}: {answer}");
    }
    assert!(get(&cluster.address, "/nonexistent").starts_with("HTTP/1.1 404 "));
    assert!(get(&cluster.address, "/master/../etc/passwd").starts_with("HTTP/1.1 404 "));
}

#[test]
fn all_lines_of_list_valued_headers_count() {
    let directory = tempfile::tempdir().unwrap();
    let cluster = LocalCluster::start(directory.path());
    let agents = get(&cluster.address, "/slaves");
    let agent = agents.split_once("slave(1)@").unwrap().1.split('"').next().unwrap();
    let json = "Host: x\r\nContent-Type: application/json\r\n";
    let attach = r#"{"type": "ATTACH_CONTAINER_OUTPUT", "attach_container_output": {"container_id": {"value": "none"}}}"#;
    let of_mesos_go =
        "Accept: application/json\r\nAccept: application/recordio\r\nMessage-Accept: application/json\r\n";
    let health = r#"{"type": "GET_HEALTH"}"#;
    for (address, headers, body, status) in [
        (agent, of_mesos_go, attach, 404),
        (&cluster.address, "Accept: text/html\r\nAccept: application/json\r\n", health, 200),
        (&cluster.address, "Content-Encoding: identity\r\nContent-Encoding: br\r\n", health, 415),
    ] {
        let response = post(address, "/api/v1", &format!("{json}{headers}"), body);
        assert!(response.starts_with(&format!("HTTP/1.1 {status}")), "{headers}: {response}");
    }
    let page = get(&cluster.address, "/ui/main.js");
    let tag = page.lines().find_map(|line| line.strip_prefix("Etag: ")).unwrap();
    let cached = format!("If-None-Match: \"old\"\r\nIf-None-Match: {tag}\r\n");
    assert!(get_with(&cluster.address, "/ui/main.js", &cached).starts_with("HTTP/1.1 304"));
}

#[test]
fn agent_with_a_log_directory_reports_on_standard_error_why_it_cannot_join() {
    let directory = tempfile::tempdir().unwrap();
    let (_other_master, _) = start_master(&directory.path().join("other"));
    let (_master, address) = start_master(directory.path());
    let path = |name: &str| directory.path().join(name).display().to_string();
    let token = path("other/master/security/agent_token");
    for (master, reason) in [(address.as_str(), "cannot log in at"), ("127.0.0.1:1", "127.0.0.1:1")] {
        let mut agent = Meseta::start(&[
            "agent",
            "--port=0",
            &format!("--master={master}"),
            &format!("--work_dir={}", path("agent")),
            &format!("--log_dir={}", path("logs")),
            &format!("--join_token={token}"),
        ]);
        agent.wait_for(reason);
        agent.signal(Signal::SIGTERM);
        let (.., stderr) = agent.wait();
        assert!(!stderr.iter().any(|line| line.contains(" INFO ")), "{stderr:?}");
        let log = std::fs::read_to_string(path("logs/agent.log")).unwrap();
        assert!(log.contains(reason) && log.contains(" INFO "), "{log}");
    }
}

#[test]
fn agents_of_two_terms_have_different_numbers_and_short_ids() {
    let directory = tempfile::tempdir().unwrap();
    let (master, address) = start_master(directory.path());
    let _old = start_agent(&directory.path().join("old"), &address);
    drop(master);
    let work_dir = format!("--work_dir={}", directory.path().join("master").display());
    let port = format!("--port={}", address.rsplit_once(':').unwrap().1);
    let _again = Meseta::start(&["master", &work_dir, "--ip=127.0.0.1", &port]);
    let _new = start_agent(&directory.path().join("new"), &address);
    let command = |words: &[&str]| {
        let (status, stdout, stderr) = Meseta::start(&[words, &["--master", &address]].concat()).wait();
        assert!(status.success(), "{words:?}: {stderr:?}");
        stdout.join("\n")
    };
    let listed: serde_json::Value = serde_json::from_str(&command(&["host", "list", "--json"])).unwrap();
    let ids = listed.as_array().unwrap().iter().map(|agent| agent["id"].as_str().unwrap());
    let mut numbers = Vec::new();
    for id in ids {
        let number = id.rsplit_once('-').unwrap().1;
        for name in [number, &format!("{id:.8}-{number}")] {
            assert!(command(&["host", "show", name]).contains(id), "{name}");
        }
        numbers.push(number);
    }
    numbers.sort_unstable();
    assert_eq!(numbers, ["S0", "S1"]);
}
