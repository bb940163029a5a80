//! `meseta doctor`, the logs of daemons, and the traces of their ends.

use std::io::Read as _;
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::process::ExitStatusExt as _;
use std::path::Path;
use std::process::Command;

use nix::sys::resource::{Resource, setrlimit};
use nix::sys::signal::Signal;
use serde_json::Value;

use crate::masters::Masters;
use crate::support::{Meseta, get_with, start_agent_with, start_master, wait_until};

/// Without a leader, masters find an agent by its host name.
const AGENT: [&str; 2] = ["--hostname=127.0.0.1", "--resources=cpus:4;mem:1024;disk:1024"];

/// A function in the backtrace of each fatal signal. A build with line tables prints it without its module.
const SIGNAL_HANDLER: &str = "on_signal";

/// Runs a command, and returns both of its outputs.
fn output(master: &str, arguments: &[&str]) -> String {
    let (_, stdout, stderr) = Meseta::start_with(arguments, &[("MESOS_MASTER", master)]).wait();
    [stdout, stderr].concat().join("\n")
}

/// Runs `meseta doctor`, and returns its findings as lines.
fn findings(arguments: &[&str]) -> String {
    let (status, stdout, stderr) = Meseta::start(&[&["doctor", "--json"], arguments].concat()).wait();
    let document: Value = serde_json::from_str(&stdout.concat()).unwrap_or_else(|_| panic!("{stderr:?}"));
    assert_eq!(status.code(), Some(i32::from(document["status"] == "failed")), "{stderr:?}");
    let line = |finding: &Value| {
        ["status", "check", "subject", "message", "advice"]
            .map(|field| finding[field].as_str().unwrap())
            .join(" ")
    };
    document["findings"].as_array().unwrap().iter().map(line).collect::<Vec<_>>().join("\n")
}

#[track_caller]
fn assert_contains(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "no '{part}' in:\n{text}");
    }
}

/// Returns the names and the contents of all files of an archive.
fn unpack(archive: &Path) -> String {
    let mut bytes = Vec::new();
    flate2::read::GzDecoder::new(std::fs::File::open(archive).unwrap()).read_to_end(&mut bytes).unwrap();
    String::from_utf8_lossy(&bytes).replace('\0', "")
}

#[test]
fn cluster_is_examined_with_and_without_a_leader() {
    let directory = tempfile::tempdir().unwrap();
    let mut masters = Masters::start();
    let address = masters.address(1);
    let cluster = format!("--master={address}");
    let _agent = start_agent_with(directory.path(), &address, &AGENT, &[]);
    wait_until("the daemons are not ready", || {
        findings(&[&cluster]).contains("3 masters and 1 agent are ready")
    });
    assert_contains(
        &findings(&[&cluster]),
        &[
            "ok clocks",
            "ok recovery",
            "ok certificates",
            "ok versions",
            "ok agents",
            "ok crashes",
            "meseta cluster backup key FILE",
        ],
    );
    assert_contains(&output(&address, &["cluster", "master", "logs", "2"]), &["--id=2"]);

    masters.kill(2);
    masters.kill(3);
    wait_until("a master still leads", || findings(&[&cluster]).contains("failed quorum"));
    let archive = directory.path().join("report.tar.gz");
    let found = findings(&[&cluster, &format!("--bundle={}", archive.display())]);
    assert_contains(&found, &["meseta cluster master recover", "master 3 does not answer", "skipped agents"]);
    assert_contains(&unpack(&archive), &["masters/1/log.txt", "containerizer started", "missing.txt"]);
    assert_contains(&output(&address, &["host", "logs", "127.0.0.1"]), &["containerizer started"]);

    masters.kill(1);
    assert_contains(&findings(&[&cluster]), &["failed quorum no master answers"]);
    let host = format!("--host={}", directory.path().join("agent").display());
    assert_contains(&findings(&[&host]), &["failed ports", "cannot reach the master"]);
}

#[test]
fn followed_log_continues_after_a_restart_and_names_the_sender_of_a_signal() {
    let directory = tempfile::tempdir().unwrap();
    let (_master, address) = start_master(directory.path());
    let cluster = format!("--master={address}");
    let agent = start_agent_with(directory.path(), &address, &AGENT, &[]);
    let mut follower = Meseta::start(&["host", "logs", "S0", "-f", &cluster]);
    follower.wait_for("registered agent_id=");
    agent.signal(Signal::SIGTERM);
    agent.wait();
    let agent = start_agent_with(directory.path(), &address, &AGENT, &[]);
    assert_eq!(follower.wait_for("received SIGTERM sender_pid="), std::process::id().to_string());
    follower.wait_for("reregistered agent_id=");
    assert_eq!(output(&address, &["host", "logs", "S0", "-n", "3"]).lines().count(), 3);
    let host = format!("--host={}", directory.path().join("agent").display());
    assert_contains(&findings(&[&host]), &["ok crashes", "ok clocks"]);

    drop(agent);
    assert_contains(&findings(&[&host]), &["does not run; it was killed"]);
    let _agent = start_agent_with(directory.path(), &address, &AGENT, &[]);
    assert_contains(&findings(&[&cluster]), &["ended without a shutdown"]);
}

#[test]
fn fatal_signals_leave_a_report_that_outlasts_the_process() {
    setrlimit(Resource::RLIMIT_CORE, 0, 0).unwrap();
    let directory = tempfile::tempdir().unwrap();
    let host = format!("--host={}", directory.path().join("master").display());
    for signal in [Signal::SIGSEGV, Signal::SIGABRT, Signal::SIGBUS, Signal::SIGILL, Signal::SIGFPE] {
        let (master, _) = start_master(directory.path());
        master.signal(signal);
        let (status, _, stderr) = master.wait();
        let line = format!("fatal signal {signal}");
        assert_contains(
            &stderr.join("\n"),
            &[&line, &format!("sender_pid={}", std::process::id()), SIGNAL_HANDLER],
        );
        assert_eq!(status.signal(), Some(signal as i32));
        assert_contains(&findings(&[&host]), &["does not run", &line, "warning crashes"]);
    }
    let (mut master, address) = start_master(directory.path());
    master.wait_for("master machine started");
    assert_contains(
        &output(&address, &["cluster", "master", "logs"]),
        &["fatal signal SIGSEGV", SIGNAL_HANDLER],
    );
    assert_contains(&output(&address, &["cluster", "master", "logs", "--crash"]), &["fatal signal SIGFPE"]);
}

#[test]
fn host_check_explains_a_failed_start() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().display();
    let other = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = format!("--port={}", other.local_addr().unwrap().port());
    Meseta::start(&["master", &format!("--work_dir={path}"), &port]).wait();
    assert_contains(
        &findings(&[&format!("--host={path}")]),
        &["ERROR exit: cannot listen", "failed ports", "ok crashes"],
    );
}

#[test]
fn only_operators_and_administrators_examine_daemons() {
    let directory = tempfile::tempdir().unwrap();
    let (_master, address) = start_master(directory.path());
    for (role, expected) in [("viewer", "403"), ("framework", "403"), ("operator", "200")] {
        let created = output(
            &address,
            &["auth", "token", "create", &format!("--principal={role}"), &format!("--role={role}")],
        );
        let token = created.lines().next().unwrap();
        for path in ["log", "details", "masters", "agents"] {
            let response = get_with(
                &address,
                &format!("/meseta/v1/diagnosis/{path}"),
                &format!("Authorization: Bearer {token}\r\n"),
            );
            assert!(response.starts_with(&format!("HTTP/1.1 {expected}")), "{role}: {response}");
        }
        let (status, ..) =
            Meseta::start_with(&["doctor", &format!("--master={address}")], &[("MESETA_TOKEN", token)])
                .wait();
        assert_eq!(status.code() == Some(77), expected == "403");
    }
}

#[test]
fn bundles_contain_no_planted_secret() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name).display().to_string();
    let (_master, address) = start_master(directory.path());
    let join_token = std::fs::read_to_string(path("master/security/agent_token")).unwrap();
    let flags = [
        AGENT[1],
        "--logging_level=TRACE",
        &format!("--join_token={}", join_token.trim()),
        r#"--executor_environment_variables={"PATH":"/bin:/usr/bin","A":"a HUSH-flag"}"#,
        r#"--docker_config={"auths":{"r":{"username":"u","password":"HUSH-docker"}}}"#,
    ];
    let _agent = start_agent_with(directory.path(), &address, &flags, &[("OWN", "HUSH-daemon")]);
    let token = output(&address, &["auth", "token", "create", "--principal=ann", "--role=admin"]);
    let mut set = Command::new("sh");
    set.args(["-c", "printf HUSH-secret | \"$0\" \"$@\"", env!("CARGO_BIN_EXE_meseta")]);
    assert!(
        Meseta::start_as(set, &["secret", "set", "db"], &[("MESOS_MASTER", &address)]).wait().0.success()
    );
    let script = "echo $B $C HUSH-argument >&2; exit 3";
    let printed = output(
        &address,
        &["run", "--name=leaky", "--env=B=HUSH-env", "--secret_env=C=db", "--", "sh", "-c", script],
    );
    assert_contains(&printed, &["HUSH-env HUSH-secret"]);
    let job = format!(
        "name = 'fetching'\ntype = 'batch'\ncommand = 'true'\nlabels = {{ name = 'HUSH-label' }}\n\
         fetch = [{{ uri = 'http://bob:HUSH-url@{address}/HUSH-path?sig=HUSH-query' }}]\n"
    );
    std::fs::write(path("job.toml"), job).unwrap();
    assert_contains(&output(&address, &["submit", &path("job.toml")]), &["fetching"]);
    wait_until("the URL is not logged", || output(&address, &["host", "logs", "S0"]).contains("HUSH-path"));

    findings(&[&format!("--master={address}"), &format!("--bundle={}", path("cluster.tgz"))]);
    findings(&[&format!("--host={}", path("agent")), &format!("--bundle={}", path("host.tgz"))]);
    assert_contains(
        &unpack(path("cluster.tgz").as_ref()),
        &["\"name\": \"fetching", "masters/1/metrics.json"],
    );
    for archive in [path("cluster.tgz"), path("host.tgz")] {
        assert_eq!(std::fs::metadata(&archive).unwrap().permissions().mode() & 0o777, 0o600);
        let content = unpack(archive.as_ref());
        assert_contains(&content, &["leaky", "--logging_level=TRACE", "[removed]"]);
        for secret in
            ["HUSH", "PRIVATE KEY", token.split('.').nth(1).unwrap(), join_token.split('.').nth(1).unwrap()]
        {
            assert_eq!(content.lines().find(|line| line.contains(secret)), None);
        }
    }
}
