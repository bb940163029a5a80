//! `meseta host`, with real masters and agents.

use std::path::Path;
use std::time::Instant;

use nix::sys::signal::Signal;
use serde_json::Value;

use crate::support::{Meseta, TIMEOUT, start_master, unique_mark, wait_until_gone};

/// Master with the agents `one` and `two`.
struct TwoAgentCluster {
    directory: tempfile::TempDir,
    _master: Meseta,
    agents: Vec<Meseta>,
    address: String,
}

fn start_agent(directory: &Path, address: &str, name: &str) -> Meseta {
    let arguments = [
        "agent".to_owned(),
        format!("--work_dir={}", directory.join(name).display()),
        format!("--master={address}"),
        format!("--hostname={name}"),
        format!("--attributes=rack:{name}"),
        "--ip=127.0.0.1".to_owned(),
        "--port=0".to_owned(),
        "--resources=cpus:4;mem:1024;disk:1024".to_owned(),
    ];
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let mut agent = Meseta::start(&arguments);
    // Matches also "reregistered".
    agent.wait_for("registered agent_id=");
    agent
}

impl TwoAgentCluster {
    fn start() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let (master, address) = start_master(directory.path());
        let agents = ["one", "two"].map(|name| start_agent(directory.path(), &address, name)).into();
        Self { directory, _master: master, agents, address }
    }

    /// Runs `meseta host` and returns its exit code, standard output and standard error.
    fn run(&self, arguments: &[&str]) -> (Option<i32>, String, String) {
        let master = format!("--master={}", self.address);
        // The proxy does not exist: the command must not use it.
        let proxy = [("http_proxy", "http://127.0.0.1:1"), ("ALL_PROXY", "http://127.0.0.1:1")];
        let command = Meseta::start_with(&[&["host", &master], arguments].concat(), &proxy);
        let (status, stdout, stderr) = command.wait();
        (status.code(), stdout.join("\n"), stderr.join("\n"))
    }

    fn succeed(&self, arguments: &[&str]) -> String {
        let (code, stdout, stderr) = self.run(arguments);
        assert_eq!(code, Some(0), "{arguments:?}: {stdout} {stderr}");
        stdout
    }

    /// Runs a command that must fail with this message.
    fn fail(&self, status: i32, arguments: &[&str], message: &str) {
        let (code, stdout, stderr) = self.run(arguments);
        assert_eq!((code, stdout.as_str()), (Some(status), ""), "{arguments:?}: {stderr}");
        assert!(stderr.contains(message), "{arguments:?}: {stderr}");
    }

    /// Waits until the agent on a host fulfils a condition, and returns it.
    fn agent(&self, host: &str, condition: impl Fn(&Value) -> bool) -> Value {
        let start = Instant::now();
        loop {
            let list: Value = serde_json::from_str(&self.succeed(&["--json"])).unwrap();
            let agents = list.as_array().expect("a list");
            if let Some(agent) = agents.iter().find(|agent| agent["hostname"] == host && condition(agent)) {
                return agent.clone();
            }
            assert!(start.elapsed() < TIMEOUT, "{list:#}");
        }
    }
}

#[test]
fn agents_are_listed_deactivated_drained_and_removed() {
    let mut cluster = TwoAgentCluster::start();
    let table = cluster.succeed(&[]);
    let lines: Vec<&str> = table.lines().collect();
    assert!(lines[0].starts_with("ID ") && lines[0].ends_with("ATTRIBUTES"), "{table}");
    assert!(lines.len() == 3 && lines[1].contains("  active "), "{table}");
    assert!(lines[1].contains(" 0/4 ") && lines[1].ends_with("rack:one"), "{table}");

    // Agents are found by the end of the ID, and by the host name.
    let output = cluster.succeed(&["deactivate", "S0"]);
    assert!(
        output.ends_with("-S0 on one is deactivated; its tasks continue, and it gets no new ones"),
        "{output}"
    );
    assert_eq!(cluster.agent("one", |_| true)["state"], "deactivated");
    assert!(cluster.succeed(&["reactivate", "one"]).ends_with("on one is reactivated"));
    assert!(cluster.succeed(&["reactivate", "one"]).ends_with("on one is already active"));
    cluster.fail(66, &["drain", "three"], "unknown host 'three'; 'meseta host list' lists all hosts");
    cluster.fail(64, &["drain"], "<HOST>... is missing; expected 'meseta host drain");
    cluster.fail(64, &["empty"], "unknown action 'meseta host empty'");
    cluster.fail(64, &["gone", "one", "--wait"], "unknown flag '--wait'");
    cluster.fail(64, &["drain", "one", "--max_grace_period=soon"], "max_grace_period");

    let output = cluster.succeed(&["drain", "one", "two", "--wait", "--max_grace_period=5secs"]);
    assert_eq!(output.matches(" is draining").count(), 2, "{output}");
    assert_eq!(output.matches(" is drained").count(), 2, "{output}");
    let one = cluster.agent("one", |_| true);
    assert_eq!(one["drain"]["max_grace_period_seconds"], 5.0);
    assert_eq!(one["state"], "drained");
    cluster.succeed(&["reactivate", "one", "two"]);

    // Agents are marked gone after a drain, or at once.
    let output = cluster.succeed(&["drain", "one", "--mark_gone", "--wait"]);
    assert!(output.ends_with("on one is drained and marked gone"), "{output}");
    let (status, _, stderr) = cluster.agents.remove(0).wait();
    assert!(stderr.iter().any(|line| line.contains("Agent has been marked gone")), "{status} {stderr:?}");
    let id = cluster.agent("two", |_| true)["id"].as_str().expect("an id").to_owned();
    let output = cluster.succeed(&["gone", "two"]);
    assert!(output.contains("on two is marked gone; any tasks on it are lost"), "{output}");
    assert_eq!(cluster.succeed(&["gone", &id]), format!("agent {id} is already marked gone"));
    cluster.fail(1, &["reactivate", &id], "is marked gone; its host can only join as a new agent");
    assert_eq!(cluster.succeed(&["list"]).lines().count(), 1);
}

impl TwoAgentCluster {
    /// Starts a job whose task ignores SIGTERM, and waits until it runs.
    fn job(&self, mark: &str) -> Meseta {
        let master = format!("--master={}", self.address);
        let mark = format!("--env={mark}");
        let stubborn = "--command=trap '' TERM; while :; do sleep 1; done";
        let arguments =
            ["run", &master, &mark, "--resources=cpus:0.1;mem:32", "--kill_grace_period=1hrs", stubborn];
        let mut job = Meseta::start(&arguments);
        job.wait_for_start();
        job
    }
}

#[test]
fn a_drained_agent_ends_its_tasks_and_receives_no_others() {
    let mut cluster = TwoAgentCluster::start();
    cluster.succeed(&["deactivate", "two"]);
    let mark = unique_mark();
    let mut job = cluster.job(&mark);
    let output = cluster.succeed(&["drain", "one", "--max_grace_period=200ms", "--wait"]);
    assert!(output.contains("1 task to end") && output.ends_with("on one is drained"), "{output}");
    job.wait_for(" killed on ");
    let (status, stdout, stderr) = job.wait();
    assert!(stderr.iter().any(|line| line.contains("(drain)")), "{stdout:?} {stderr:?}");
    assert_eq!(status.code(), Some(75), "the task can run again elsewhere");
    wait_until_gone(&mark);
    // No agent is offered now, so the next task waits.
    let master = format!("--master={}", cluster.address);
    let mut next = Meseta::start(&["run", &master, "--resources=cpus:0.1;mem:32", "--", "true"]);
    assert_eq!(cluster.agent("one", |_| true)["tasks"], 0);
    cluster.succeed(&["reactivate", "one"]);
    next.wait_for(" finished on ");
    drop(cluster.agents.remove(1));
}

#[test]
fn a_disconnected_agent_drains_when_it_reregisters() {
    let mut cluster = TwoAgentCluster::start();
    cluster.succeed(&["deactivate", "two"]);
    let mark = unique_mark();
    let mut job = cluster.job(&mark);
    // The task continues without its agent.
    cluster.agents.remove(0).signal(Signal::SIGKILL);
    cluster.agent("one", |agent| agent["state"] == "disconnected");
    let output = cluster.succeed(&["drain", "one", "--max_grace_period=200ms"]);
    assert!(output.contains("1 task to end"), "{output}");
    let (code, _, stderr) =
        cluster.run(&["drain", "one", "--max_grace_period=200ms", "--wait", "--timeout=1secs"]);
    assert_eq!(code, Some(1), "{stderr}");
    assert!(stderr.contains("is still draining (1 task left)"), "{stderr}");
    let (code, _, stderr) = cluster.run(&["reactivate", "one"]);
    assert_eq!(code, Some(1));
    assert!(stderr.contains("is still draining and can be reactivated only afterwards"), "{stderr}");
    let back = start_agent(cluster.directory.path(), &cluster.address, "one");
    cluster.agents.push(back);
    let output = cluster.succeed(&["drain", "one", "--max_grace_period=200ms", "--wait"]);
    assert!(output.ends_with("on one is drained"), "{output}");
    job.wait_for(" killed on ");
    wait_until_gone(&mark);
}

#[test]
fn a_missing_master_is_reported() {
    let (status, _, stderr) =
        Meseta::start(&["host", "list", "--master=127.0.0.1:1", "--master_timeout=1secs"]).wait();
    assert_eq!(status.code(), Some(69));
    let output = stderr.last().expect("the error is printed");
    assert!(output.contains("no master answers (127.0.0.1:1: Connection refused"), "{output}");
    assert!(output.contains("name others with --master"), "{output}");
}
