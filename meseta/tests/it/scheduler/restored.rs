//! Masters that return with an older copy of their work directory, or with an empty one.

use std::path::Path;
use std::process::Command;

use super::lost_masters::offline;
use super::{JobsUser, TidyAgent, UNUSED_PORTS};
use crate::support::{Meseta, start_agent_with, start_master, wait_until};

fn start_again(work_dir: &Path, address: &str) -> Meseta {
    let port = address.replace("127.0.0.1:", "--port=");
    let mut master =
        Meseta::start(&["master", &port, &format!("--work_dir={}", work_dir.display()), "--ip=127.0.0.1"]);
    master.wait_for("listening on ");
    master
}

#[test]
fn older_copy_waits_for_the_operator_and_a_resubmitted_service_keeps_its_task() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name);
    let (master, address) = start_master(directory.path());
    let agent = TidyAgent::start(directory.path(), &address, UNUSED_PORTS);
    let user = JobsUser::of(&address);
    user.expect(
        &["submit", "--name=hog", "--instances=1", "--cpus=8", "--wait", "--", "sleep", "600"],
        0,
        "",
    );
    user.expect(&["submit", "--name=bill", "--", "true"], 0, "bill");
    drop(master);
    assert!(Command::new("cp").arg("-a").args([path("master"), path("copy")]).status().unwrap().success());

    let master = start_again(&path("master"), &address);
    user.expect(&["stop", "--wait", "hog"], 0, "");
    user.expect(&["wait", "bill"], 0, "succeeded");
    let file = path("db.toml");
    std::fs::write(&file, "name='db'\ntype='service'\ncommand='sleep 600'\nvolumes=[{path='data',size=10}]")
        .unwrap();
    let submit = ["submit", "--wait", file.to_str().unwrap()];
    user.expect(&submit, 0, "1/1 ready");
    let tasks = |name| -> Vec<_> {
        user.until(name, |_| true)["tasks"]
            .as_array()
            .unwrap()
            .iter()
            .map(|task| task["id"].clone())
            .collect()
    };
    let original = tasks("db");
    let finished = tasks("bill");
    user.expect(&["cluster", "recovery", "status"], 0, "not on hold");
    drop(master);

    let _master = start_again(&path("copy"), &address);
    wait_until("the agent must report", || {
        user.run(&["cluster", "recovery", "status"]).1.contains("1 of 1 known agents")
    });
    for part in
        ["job bill has finished tasks", "job hog was stopped", "job db runs 1 unknown task", "has data of db"]
    {
        user.expect(&["cluster", "recovery", "status"], 0, part);
    }
    user.expect(&["job", "why", "bill"], 0, "meseta cluster recovery status");
    user.expect(&["cluster", "recovery", "confirm"], 0, "job db runs 1 unknown task");
    user.expect(&["wait", "bill"], 0, "succeeded");
    user.expect(&submit, 0, "adopted 1 running task");
    assert_eq!(tasks("db"), original);
    assert_eq!(tasks("bill"), finished);
    drop(agent);
}

/// A master, the agent `idle`, and the agent `busy` with the service `db`. Only tokens admit the agents.
struct TwoAgents {
    agents: Vec<TidyAgent>,
    master: Option<Meseta>,
    address: String,
    user: JobsUser,
    directory: tempfile::TempDir,
}

impl TwoAgents {
    fn start() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let (master, address) = start_master(directory.path());
        let user = JobsUser::of(&address);
        let mut cluster = Self { agents: Vec::new(), master: Some(master), address, user, directory };
        let file = "name='db'\ntype='service'\ncommand='sleep 600'\nvolumes=[{path='data',size=10}]";
        std::fs::write(cluster.path("db.toml"), file).unwrap();
        cluster.add_agent("busy", "cpus:2");
        cluster.submit("db");
        cluster.task();
        cluster.add_agent("idle", "cpus:8");
        // This job fits only on the second agent, which thus has a stamp.
        cluster.user.expect(&["submit", "--wait", "--cpus=4", "--", "true"], 0, "");
        cluster
    }

    fn path(&self, name: &str) -> String {
        self.directory.path().join(name).display().to_string()
    }

    fn add_agent(&mut self, name: &str, cpus: &str) {
        let token = std::fs::read_to_string(self.path("master/security/agent_token")).unwrap();
        let token = format!("--join_token={}", token.trim());
        let resources = format!("--resources={cpus};mem:4096;disk:1024");
        let agent = start_agent_with(
            Path::new(&self.path(name)),
            &self.address,
            &[&token, &resources, "--gc_disk_headroom=0"],
            &[],
        );
        self.agents.push(TidyAgent(Some(agent)));
    }

    fn lose_master(&mut self) {
        self.master = None;
        std::fs::remove_dir_all(self.path("master")).unwrap();
    }

    fn start_master(&mut self) {
        self.master = Some(start_again(Path::new(&self.path("master")), &self.address));
    }

    fn trust(&self, name: &str) {
        let work_dir = format!("--work_dir={}/agent", self.path(name));
        offline(
            &["cluster", "keys", "trust", &work_dir, &self.path("master/security/agent_token")],
            0,
            "has joined",
        );
    }

    fn submit(&self, expected: &str) {
        self.user.expect(&["submit", &self.path("db.toml")], 0, expected);
    }

    fn task(&self) -> serde_json::Value {
        self.user.until("db", |job| job["healthy"] == 1)["tasks"][0]["id"].clone()
    }

    /// Replaces the master, and confirms the recovery and starts the service `web` before `busy` has joined.
    fn confirm_too_early(&mut self) {
        self.lose_master();
        self.start_master();
        self.trust("idle");
        self.user.expect(&["cluster", "recovery", "confirm"], 0, "Agents that have reported: 1.");
        self.user.expect(&["submit", "--name=web", "--instances=1", "--wait", "--", "sleep", "600"], 0, "");
        self.trust("busy");
        self.user.expect(&["cluster", "recovery", "status"], 0, "stop all jobs");
    }
}

#[test]
fn runbook_without_a_backup_works_back_to_back_with_staggered_agents() {
    let mut cluster = TwoAgents::start();
    let task = cluster.task();
    cluster.lose_master();
    cluster.start_master();
    cluster.trust("idle");
    cluster.submit("db");
    cluster.trust("busy");
    cluster.user.expect(&["cluster", "recovery", "confirm"], 0, "Agents that have reported: 2.");
    assert_eq!(cluster.task(), task);
}

#[test]
fn task_of_an_agent_that_joins_after_the_confirmation_is_adopted() {
    let mut cluster = TwoAgents::start();
    let task = cluster.task();
    cluster.confirm_too_early();
    cluster.user.expect(&["stop", "--wait", "web"], 0, "");
    cluster.submit("adopted 1 running task");
    assert_eq!(cluster.task(), task);
}

#[test]
fn kill_unknown_reaches_the_framework_of_the_lost_masters() {
    let mut cluster = TwoAgents::start();
    cluster.confirm_too_early();
    cluster.user.expect(&["cluster", "recovery", "confirm", "--kill_unknown"], 0, "being killed");
    wait_until("the task must end", || {
        !cluster.user.expect(&["cluster", "recovery", "status"], 0, "").contains("unknown task")
    });
    cluster.submit("adopted the volume");
    cluster.task();
}

#[test]
fn backup_from_before_a_rotation_leads_to_keys_trust() {
    let mut cluster = TwoAgents::start();
    let key = cluster.path("key");
    let backup = cluster.path("backup");
    cluster.user.expect(&["cluster", "backup", "key", &key], 0, "");
    cluster.user.expect(&["cluster", "backup", "--file", &backup], 0, "");
    cluster.user.expect(&["cluster", "keys", "rotate"], 0, "");
    cluster.lose_master();
    offline(
        &[
            "cluster",
            "master",
            "recover",
            "--work_dir",
            &cluster.path("master"),
            "--from",
            &backup,
            "--key",
            &key,
        ],
        0,
        "",
    );
    cluster.start_master();
    cluster.user.expect(&["cluster", "recovery", "status"], 0, "meseta cluster keys trust");
    cluster.user.expect(&["cluster", "recovery", "confirm", "--timeout=1ms"], 1, "meseta cluster keys trust");
    cluster.trust("idle");
    cluster.trust("busy");
    cluster.user.expect(&["cluster", "recovery", "confirm"], 0, "2 of 2 known agents");
}
