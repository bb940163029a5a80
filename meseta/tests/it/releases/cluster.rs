//! A master and an agent of any release, and the report of all that their users can see.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;

use client::{Client, Cluster};
use nix::sys::signal::Signal;
use protocol::actor_store::{ActorStoreOperation, ActorStoreResponse, KeyRange};
use serde_json::Value;

use crate::support::Meseta;

/// The recorded data must not expire while its release is supported.
const MASTER_FLAGS: &str = "--jobs_history=36500days --accounting_history=36500days";
/// Without a headroom, the agent retains the sandboxes even if the disk of this host is almost full.
const AGENT_FLAGS: &str = "--hostname=agent1 --resources=cpus:4;mem:1024;disk:1024 --gc_disk_headroom=0";

/// The actor service whose state the report includes.
pub(super) const ACTOR_SERVICE: &str = "counters";

/// The answers of a cluster, by the path of the request or by the command.
pub(super) type ClusterReport = BTreeMap<String, Value>;

/// Starts the daemons and commands of one program, with the work directories `master` and `agent`.
#[derive(Clone, Copy)]
pub(super) struct Installation<'a> {
    pub(super) program: &'a Path,
    pub(super) directory: &'a Path,
}

impl Installation<'_> {
    /// Starts a command, whose relative paths are in the directory.
    pub(super) fn start(self, line: &str) -> Meseta {
        let mut command = Command::new(self.program);
        command.current_dir(self.directory);
        Meseta::start_as(command, &Vec::from_iter(line.split_whitespace()), &[])
    }

    /// Runs a command that must succeed, and returns its output.
    pub(super) fn run(self, line: &str) -> String {
        let (status, stdout, stderr) = self.start(line).wait();
        assert!(status.success(), "{line}: {stdout:#?} {stderr:#?}");
        stdout.join("\n")
    }

    pub(super) fn start_master(self, port: u16) -> Meseta {
        self.start(&format!("master --work_dir=master --ip=127.0.0.1 --port={port} {MASTER_FLAGS}"))
    }

    pub(super) fn start_agent(self, master: &str, port: u16) -> Meseta {
        self.start(&format!(
            "agent --work_dir=agent --master={master} --ip=127.0.0.1 --port={port} {AGENT_FLAGS}"
        ))
    }
}

pub(super) struct ReleaseCluster<'a> {
    installation: Installation<'a>,
    pub(super) address: String,
    master: Meseta,
    agent: Meseta,
}

impl<'a> ReleaseCluster<'a> {
    pub(super) fn start(installation: Installation<'a>, master_port: u16, agent_port: u16) -> Self {
        let mut master = installation.start_master(master_port);
        let address = master.address().to_string();
        let mut agent = installation.start_agent(&address, agent_port);
        agent.wait_for("registered agent_id=");
        Self { installation, address, master, agent }
    }

    pub(super) fn run(&self, line: &str) -> String {
        self.installation.run(&format!("{line} --master={}", self.address))
    }

    pub(super) fn client(&self) -> Client {
        Client::new(Cluster { masters: vec![self.address.clone()], token: None })
    }

    pub(super) fn get(&self, path: &str) -> Value {
        let response = ureq::get(format!("http://{}{path}", self.address)).call();
        let mut response = response.unwrap_or_else(|error| panic!("{path}: {error}"));
        serde_json::from_slice(&response.body_mut().read_to_vec().unwrap()).unwrap()
    }

    pub(super) fn report(&self) -> ClusterReport {
        let lists =
            ["teams", "users", "policy", "tokens", "secrets", "jobs", "jobs/volumes", "usage/tasks?since=0"];
        let mut paths = lists.map(|list| format!("/meseta/v1/{list}")).to_vec();
        for job in self.get("/meseta/v1/jobs")["jobs"].as_array().unwrap() {
            paths.push(format!("/meseta/v1/jobs/status?name={}", job["name"].as_str().unwrap()));
        }
        paths.extend(["/meseta/v1/jobs/status?name=report:1", "/store/keys/checkpoint"].map(str::to_owned));
        let mut report: ClusterReport = paths.iter().map(|path| (path.clone(), self.get(path))).collect();
        report.insert("logs".to_owned(), self.run("logs sweep@ml").into());
        self.run("volume export db volume.tar");
        let files = tar(self.installation.directory, &["--extract", "--to-stdout", "--file=volume.tar"]);
        report.insert("volume".to_owned(), files.into());
        let read = ActorStoreOperation::Read(vec![KeyRange::with_prefix("")]);
        // A release without actor services reports nothing about them.
        if let Ok(ActorStoreResponse::Read(read)) =
            self.client().control_actor_store(&ACTOR_SERVICE.into(), read)
        {
            let entries = read.pages.into_iter().flat_map(|page| page.entries);
            let values = entries.map(|entry| (entry.key, String::from_utf8_lossy(&entry.value).into_owned()));
            report.insert("actor service".to_owned(), values.collect());
        }
        report
    }

    pub(super) fn stop(self) {
        for daemon in [self.agent, self.master] {
            daemon.signal(Signal::SIGTERM);
            assert_eq!(daemon.wait_for_exit().code, Some(0));
        }
    }
}

/// Runs `tar` in a directory, and returns its output.
pub(super) fn tar(directory: &Path, arguments: &[&str]) -> String {
    let output = Command::new("tar").current_dir(directory).args(arguments).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}
