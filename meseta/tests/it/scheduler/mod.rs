//! The built-in scheduler of jobs, and the store that it uses.

mod applications;
mod backups;
mod controls;
mod downloads;
mod events;
mod faults;
mod gpus;
mod growth;
mod ingress;
mod job_files;
mod lost_masters;
mod numbers;
mod panics;
mod prometheus;
mod request_counts;
mod restored;
mod services;
mod several_jobs;
mod standby;
mod store;
mod usage;
mod volume_backups;

use std::path::Path;
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;
use serde_json::{Value, json};

use crate::support::{Meseta, TIMEOUT, start_agent_with, start_master, start_master_with, wait_until_gone};

/// The flags that select a cluster.
struct JobsUser(Vec<String>);

impl JobsUser {
    fn of(masters: &str) -> Self {
        Self(vec![format!("--master={masters}")])
    }

    fn start(&self, words: &[&str]) -> Meseta {
        let flags: Vec<&str> = self.0.iter().map(String::as_str).collect();
        Meseta::start(&[&words[..1], &flags, &words[1..]].concat())
    }

    /// Runs a command, and returns its exit status with all its output.
    fn run(&self, words: &[&str]) -> (i32, String) {
        let (status, stdout, stderr) = self.start(words).wait();
        (status.code().unwrap(), [stdout, stderr].concat().join("\n"))
    }

    #[track_caller]
    fn expect(&self, words: &[&str], status: i32, part: &str) -> String {
        let (actual, output) = self.run(words);
        assert!(actual == status && output.contains(part), "{words:?} exits with {actual}: {output}");
        output
    }

    /// Parses the standard output of a command. Its standard error may say that it waits for a leader.
    #[track_caller]
    fn json(&self, words: &[&str]) -> Value {
        let (status, stdout, stderr) = self.start(words).wait();
        assert!(status.success(), "{words:?} exits with {status}: {stderr:?}");
        serde_json::from_str(&stdout.join("\n")).unwrap()
    }

    /// Returns the status of a job once it meets a condition.
    #[track_caller]
    fn until(&self, name: &str, mut condition: impl FnMut(&Value) -> bool) -> Value {
        let start = Instant::now();
        loop {
            let job = self.json(&["status", name, "-o", "json"]);
            if condition(&job) {
                return job;
            }
            assert!(start.elapsed() < 5 * TIMEOUT, "{job:#}");
            std::thread::sleep(Duration::from_millis(100));
        }
    }
}

/// An agent that takes its tasks with it, also if a test fails.
struct TidyAgent(Option<Meseta>);

impl TidyAgent {
    fn start(directory: &Path, masters: &str, ports: &str) -> Self {
        let resources = format!("--resources=cpus:8;mem:8192;disk:1024;ports:[{ports}]");
        Self(Some(start_agent_with(directory, masters, &[&resources, "--gc_disk_headroom=0"], &[])))
    }
}

impl Drop for TidyAgent {
    fn drop(&mut self) {
        if let Some(agent) = self.0.take() {
            agent.signal(Signal::SIGUSR1);
            agent.wait();
        }
    }
}

/// Ports for tasks that do not listen.
const UNUSED_PORTS: &str = "31000-31100";

#[test]
fn array_ends_in_a_summary_and_its_history_survives_the_master() {
    let directory = tempfile::tempdir().unwrap();
    let (master, address) = start_master(directory.path());
    let _agent = TidyAgent::start(directory.path(), &address, UNUSED_PORTS);
    let user = JobsUser::of(&address);
    let script = directory.path().join("sim.sh");
    std::fs::write(&script, "#!/bin/sh\necho \"$1 $MESETA_INDEX\"\n[ $MESETA_INDEX -lt 8 ] || exit 3\n")
        .unwrap();
    let relative =
        format!("{}{}", "../".repeat(std::env::current_dir().unwrap().iter().count()), script.display());
    assert_eq!(
        user.run(&["submit", "--name=sim", "--array=0-9%4", "--", &relative, "it's"]),
        (0, "sim".to_owned())
    );
    std::fs::remove_file(script).unwrap();
    assert_eq!(user.expect(&["logs", "-f", "--all", "--stdout", "sim"], 0, "it's 9").lines().count(), 10);
    let report = user.expect(&["wait", "sim"], 3, "8 succeeded, 2 failed; failed indices: 8-9");
    assert_eq!(report.lines().count(), 5, "only one task shows its output: {report}");
    assert!(report.contains("| it's ") && report.contains("--array"), "{report}");
    user.expect(&["submit", "--wait", "--time_limit=0.2s", "--", "sleep", "60"], 124, "timed out");
    user.expect(&["submit", "--resources=cpu:1", "--", "true"], 64, "unknown resource 'cpu'");
    user.expect(
        &["job", "plan", "--cpus=9", "--", "true"],
        1,
        "can never fit here: cpus: 9 needed, 8 available",
    );
    user.expect(&["run", "--detach", "--name=hog", "--cpus=8", "sleep", "600"], 0, "hog");
    user.expect(&["submit", "--name=next", "--", "true"], 0, "next");
    user.until("next", |job| job["message"].as_str().unwrap().contains("which is busy"));

    drop(master);
    let port = address.replace("127.0.0.1:", "--port=");
    let work_dir = format!("--work_dir={}/master", directory.path().display());
    let mut master = Meseta::start(&["master", &port, &work_dir, "--ip=127.0.0.1"]);
    master.wait_for("listening on ");
    user.expect(&["stop", "--wait", "hog"], 0, "job hog has ended");
    user.expect(&["wait", "next"], 0, "succeeded");
    user.expect(&["status", "sim"], 0, "failed indices: 8-9");
    user.expect(&["logs", "sim"], 0, "it's 5");
}

#[test]
fn gang_gets_ranks_and_volume_keeps_its_data() {
    let directory = tempfile::tempdir().unwrap();
    let (_master, address) = start_master(directory.path());
    let _agents =
        ["a", "b"].map(|name| TidyAgent::start(&directory.path().join(name), &address, UNUSED_PORTS));
    let user = JobsUser::of(&address);
    user.expect(
        &[
            "submit",
            "--name=gang",
            "--nodes=2",
            "--wait",
            "--command=echo $RANK/$WORLD_SIZE $MASTER_ADDR $GLOO_SOCKET_IFNAME",
        ],
        0,
        "2 succeeded",
    );
    user.expect(&["logs", "gang"], 0, "1/2 127.0.0.1 lo");
    let file = directory.path().join("db.toml");
    let lines = "name='db'\ntype='service'\ncommand='echo >>data/starts; echo start $(wc -l <data/starts); exec sleep 600'";
    std::fs::write(&file, format!("{lines}\nvolumes=[{{path='data',size=10}}]")).unwrap();
    user.expect(&["submit", "--wait", file.to_str().unwrap()], 0, "1/1 ready");
    user.expect(&["restart", "db", "--wait"], 0, "1/1 ready");
    user.start(&["logs", "-f", "db"]).wait_for("start 2");
    user.expect(&["job", "rm", "db"], 1, "add --volumes");
    let has_reservation = || crate::support::get(&address, "/slaves").contains("meseta.volume");
    assert!(has_reservation());
    user.expect(&["job", "rm", "db", "--volumes", "--wait"], 0, "");
    crate::support::wait_until("the volume must be destroyed", || !has_reservation());
    wait_until_gone(&format!("MESOS_SANDBOX={}", directory.path().display()));
}

#[test]
fn status_explains_that_the_master_runs_no_jobs() {
    let directory = tempfile::tempdir().unwrap();
    let (_master, address) = start_master_with(directory.path(), &["--no-jobs"]);
    JobsUser::of(&address).expect(&["status"], 66, "--no-jobs");
}

#[test]
fn scheduler_accepts_jobs_of_a_team_once_the_team_exists() {
    let directory = tempfile::tempdir().unwrap();
    let (_master, address) = start_master(directory.path());
    let user = JobsUser::of(&address);
    let submit = ["submit", "--name=idle", "--instances=0", "--team=vision", "--", "true"];
    assert!(user.run(&submit).1.contains("there is no team"));
    user.expect(&["team", "create", "vision"], 0, "");
    crate::support::wait_until("the scheduler must follow the policy", || user.run(&submit).0 == 0);
}

#[test]
fn sidecars_share_a_volume_and_end_with_their_task() {
    let directory = tempfile::tempdir().unwrap();
    let (_master, address) = start_master(directory.path());
    let _agent = TidyAgent::start(directory.path(), &address, UNUSED_PORTS);
    let user = JobsUser::of(&address);
    let path = directory.path().join("pod.json");
    let volumes = json!([{ "path": "box", "shared": "box" }]);
    for (setup, status, result) in
        [("touch box/ready", 0, "1 succeeded"), ("exit 1", 1, "setup: Command exited with status 1")]
    {
        let sidecars = json!([
            { "name": "setup", "init": true, "command": setup, "volumes": volumes },
            { "name": "proxy", "command": "sleep 600" },
        ]);
        let file = json!({ "name": "pod", "type": "batch", "command": "ls box/ready", "volumes": volumes, "sidecars": sidecars });
        std::fs::write(&path, file.to_string()).unwrap();
        user.expect(&["submit", "--wait", path.to_str().unwrap()], status, result);
    }
    wait_until_gone(&format!("MESOS_SANDBOX={}", directory.path().display()));
}

#[test]
fn task_of_a_pod_has_its_own_sandbox_before_it_starts() {
    let directory = tempfile::tempdir().unwrap();
    let (_master, address) = start_master(directory.path());
    // Nothing starts on a stopped agent, so it leaves no task behind.
    let agent = start_agent_with(directory.path(), &address, &["--resources=cpus:8;mem:8192;disk:1024"], &[]);
    agent.signal(Signal::SIGSTOP);
    let path = directory.path().join("pod.toml");
    std::fs::write(&path, "name='pod'\ntype='batch'\ncommand='true'\nsidecars=[{name='s',command='true'}]")
        .unwrap();
    JobsUser::of(&address).expect(&["submit", path.to_str().unwrap()], 0, "");
    let tasks = || crate::support::get(&address, "/meseta/v1/tasks");
    crate::support::wait_until("the task must be launched", || tasks().contains("TASK_STAGING"));
    assert!(tasks().contains("/runs/latest/tasks/pod."), "{}", tasks());
}
