//! The commands for people and scripts, against real clusters.

mod contexts;
mod copies;
mod objects;
mod output;
mod packaging;
mod reuse;
mod run;
mod tasks;
mod terminal;
mod updates;

use std::process::Command;

use nix::sys::signal::Signal;
use tempfile::TempDir;

use crate::support::{Meseta, start_agent_with, start_master_with};

const PROGRAM: &str = env!("CARGO_BIN_EXE_meseta");

/// A cluster with the agent `node1`, and a user whose current context it is.
struct Workplace {
    master: Meseta,
    agent: Option<Meseta>,
    address: String,
    directory: TempDir,
}

impl Workplace {
    fn start() -> Self {
        Self::start_with(&[], &[])
    }

    fn start_with(master_flags: &[&str], agent_flags: &[&str]) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let (master, address) = start_master_with(directory.path(), master_flags);
        let mut place = Self { master, agent: None, address, directory };
        place.restart_agent(agent_flags);
        place.succeed(&format!("auth context add test {} --no-check", place.address));
        place
    }

    fn restart_agent(&mut self, flags: &[&str]) {
        self.agent = None;
        // With headroom, an agent on a disk that is nearly full removes sandboxes at once.
        let flags =
            [&["--resources=cpus:4;mem:1024;disk:1024", "--hostname=node1", "--gc_disk_headroom=0"], flags]
                .concat();
        self.agent = Some(start_agent_with(self.directory.path(), &self.address, &flags, &[]));
    }

    fn path(&self, name: &str) -> String {
        self.directory.path().join(name).display().to_string()
    }

    fn spawn(&self, line: &str, more: &[&str]) -> Meseta {
        let arguments: Vec<&str> = line.split(' ').chain(more.iter().copied()).collect();
        Meseta::start_with(&arguments, &[("XDG_CONFIG_HOME", &self.path(""))])
    }

    /// Runs a command that must succeed, and returns its output.
    #[track_caller]
    fn succeed(&self, line: &str) -> String {
        let (status, stdout, stderr) = self.spawn(line, &[]).wait();
        assert!(status.success(), "{line}: {status} {stderr:?}");
        stdout.join("\n")
    }

    #[track_caller]
    fn fail(&self, line: &str, expected_status: i32, message: &str) {
        let (status, _, stderr) = self.spawn(line, &[]).wait();
        assert!(
            status.code() == Some(expected_status) && stderr.concat().contains(message),
            "{line}: {status} {stderr:?}"
        );
    }

    /// Starts a task and waits until it runs.
    fn task(&self, name_and_flags: &str, script: &str) -> Meseta {
        let mut job =
            self.spawn(&format!("run --cpus=0.1 --mem=64MB --name={name_and_flags} --command"), &[script]);
        job.wait_for_start();
        job
    }

    /// Returns the ID of the newest task of a job.
    fn task_id(&self, job: &str) -> String {
        self.succeed(&format!("task list --all --last=1 -o name {job}"))
    }

    /// Adds a context with the name of a new principal.
    fn log_in(&self, principal: &str, role: &str) -> String {
        let token = self.succeed(&format!("auth token create --principal={principal} --role={role}"));
        self.succeed(&format!("auth context add {principal} {} --token={token} --no-check", self.address));
        token
    }
}

impl Drop for Workplace {
    /// Kills the remaining tasks, which would survive their agent.
    fn drop(&mut self) {
        if let Some(agent) = self.agent.take() {
            agent.signal(Signal::SIGUSR1);
            agent.wait();
        }
    }
}

#[track_caller]
fn assert_installed(program: &str) {
    let found = Command::new("sh").args(["-c", "command -v $0", program]).output().unwrap();
    assert!(found.status.success(), "{program} is not installed");
}
