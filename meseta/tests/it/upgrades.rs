//! Upgrades a cluster host by host under load, and downgrades it again, as `docs/operations/upgrades.md` describes.

use std::collections::BTreeSet;
use std::fs;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::mpsc::{Receiver, TryRecvError, sync_channel};

use nix::sys::signal::Signal;
use serde_json::{Value, json};

use crate::support::{Meseta, processes_with, wait_until, wait_until_gone};

const MASTERS: usize = 3;
const AGENTS: usize = 2;
/// Number of tasks of each array in the load.
const ARRAY_SIZE: usize = 4;

/// A daemon with its own installation of the program.
struct UpgradedHost {
    installed: PathBuf,
    arguments: Vec<String>,
    /// The line of the log that shows that the daemon has joined the cluster.
    joined: &'static str,
    process: Option<Meseta>,
}

impl UpgradedHost {
    /// Replaces the program as a package manager does. A running agent starts its helpers from the new file.
    fn install(&self, program: &Path) {
        let temporary = self.installed.with_extension("new");
        fs::hard_link(program, &temporary).unwrap();
        fs::rename(temporary, &self.installed).unwrap();
    }

    fn start(&mut self) {
        let arguments: Vec<&str> = self.arguments.iter().map(String::as_str).collect();
        self.process = Some(Meseta::start_as(Command::new(&self.installed), &arguments, &[]));
    }

    fn wait_until_joined(&mut self) {
        self.process.as_mut().unwrap().wait_for(self.joined);
    }

    /// Stops the daemon, which must have understood all messages and records.
    fn stop(&mut self, signal: Signal) {
        let process = self.process.take().unwrap();
        process.signal(signal);
        let (_, _, log) = process.wait();
        let signs = [
            "undecodable",
            "version_mismatch",
            "unreadable",
            "cannot decode",
            "invalid call",
            "damaged container",
            "panicked",
        ];
        let problems = Vec::from_iter(log.iter().filter(|line| signs.iter().any(|sign| line.contains(sign))));
        assert!(problems.is_empty(), "{}: {problems:#?}", self.installed.display());
    }
}

/// The users of the cluster. Their tasks record each start in a file.
struct UpgradeUsers<'a> {
    directory: &'a Path,
    /// The command line, which is upgraded last.
    program: &'a Path,
    master_flag: String,
}

impl UpgradeUsers<'_> {
    fn succeed(&self, arguments: &[&str]) -> String {
        let arguments = [arguments, &[&self.master_flag]].concat();
        let (status, stdout, stderr) = Meseta::start_as(Command::new(self.program), &arguments, &[]).wait();
        assert!(status.success(), "{arguments:?}: {stdout:#?} {stderr:#?}");
        stdout.join("\n")
    }

    fn submit(&self, name: &str, mut job: Value) {
        job["name"] = name.into();
        job["env"] = json!({ "RECORDS": self.directory });
        job["resources"] = json!({ "cpus": 0.5, "mem": 128 });
        let file = self.directory.join(format!("{name}.json"));
        fs::write(&file, job.to_string()).unwrap();
        self.succeed(&["submit", file.to_str().unwrap()]);
    }

    fn lines(&self, name: &str) -> Vec<String> {
        fs::read_to_string(self.directory.join(name)).unwrap_or_default().lines().map(str::to_owned).collect()
    }

    /// Starts a service with a volume on each agent.
    fn start_service(&self, name: &str) {
        let command = "echo start >> $RECORDS/services; echo kept > data/file; cat data/file; \
                       exec env SERVICE_OF=$RECORDS sleep 3600";
        let job = json!({
            "type": "service", "instances": AGENTS, "constraints": ["hostname UNIQUE"], "command": command,
            "volumes": [{ "path": "data", "size": 1 }], "health": { "command": "test -s data/file", "interval": "2s" },
        });
        self.submit(name, job);
        self.succeed(&["wait", name]);
    }

    /// Runs one array after the other, until the channel is closed. Returns their number.
    fn run_arrays(&self, running: &Receiver<()>) -> usize {
        let mut count = 0;
        while running.try_recv() == Err(TryRecvError::Empty) {
            let name = format!("array-{count}");
            let command = format!("echo {name} $MESETA_INDEX >> $RECORDS/arrays; sleep 1");
            self.submit(
                &name,
                json!({ "type": "batch", "array": format!("1-{ARRAY_SIZE}"), "command": command }),
            );
            self.succeed(&["wait", &name]);
            count += 1;
        }
        count
    }

    /// Checks that each agent can launch a task, that the schedule continues, and that no service has restarted.
    fn check(&self, step: &str, services: &[&str]) {
        let runs = self.lines("runs").len();
        self.submit(step, json!({ "type": "batch", "nodes": AGENTS, "command": "true" }));
        self.succeed(&["wait", step]);
        wait_until("the schedule must continue", || self.lines("runs").len() > runs);
        let processes = processes_with(&format!("SERVICE_OF={}", self.directory.display()));
        assert_eq!(processes.len(), services.len() * AGENTS, "{step}: a service has lost its process");
        assert_eq!(self.lines("services").len(), processes.len(), "{step}: a service has restarted");
        for service in services {
            assert_eq!(self.succeed(&["logs", service]).matches("kept").count(), AGENTS, "{step}");
        }
    }
}

/// Describes the masters, and then the agents. Also returns the flag that names the masters.
fn plan_hosts(directory: &Path) -> (Vec<UpgradedHost>, String) {
    let free: Vec<_> = (0..MASTERS + AGENTS).map(|_| TcpListener::bind("127.0.0.1:0").unwrap()).collect();
    let addresses: Vec<_> = free.iter().map(|listener| listener.local_addr().unwrap()).collect();
    let masters: Vec<String> = addresses[..MASTERS].iter().map(ToString::to_string).collect();
    let peers: Vec<String> = (1..).zip(&masters).map(|(id, address)| format!("{id}={address}")).collect();
    let master_flag = format!("--master={}", masters.join(","));
    let mut hosts = Vec::new();
    for (id, address) in (1..).zip(addresses) {
        let home = directory.join(format!("host{id}"));
        fs::create_dir(&home).unwrap();
        // The long timeouts are for a busy machine.
        let own = if id <= MASTERS {
            format!("master --id={id} --peers={} --election_timeout=1secs", peers.join(","))
        } else {
            format!(
                "agent {master_flag} --hostname=host{id} --resources=cpus:8;mem:4096;disk:1024 \
                 --executor_reregistration_timeout=10secs --recovery_timeout=2mins"
            )
        };
        let flags = format!("{own} --ip=127.0.0.1 --port={}", address.port());
        let mut arguments: Vec<String> = flags.split(' ').map(str::to_owned).collect();
        arguments.push(format!("--work_dir={}", home.join("work").display()));
        let joined = if id <= MASTERS { "connected to the cluster" } else { "registered agent_id=" };
        hosts.push(UpgradedHost { installed: home.join("meseta"), arguments, joined, process: None });
    }
    (hosts, master_flag)
}

fn change_hosts<'a>(
    hosts: impl Iterator<Item = &'a mut UpgradedHost>,
    program: &Path,
    users: &UpgradeUsers<'_>,
    services: &[&str],
) {
    for (number, host) in hosts.enumerate() {
        let step = format!("{}-{number}", program.file_name().unwrap().display());
        host.install(program);
        users.check(&format!("{step}-installed"), services);
        host.stop(if number % 2 == 0 { Signal::SIGTERM } else { Signal::SIGKILL });
        host.start();
        host.wait_until_joined();
        wait_until("all masters must have caught up", || {
            let status: Value =
                serde_json::from_str(&users.succeed(&["cluster", "master", "list", "--json"])).unwrap();
            status["masters"].as_array().unwrap().iter().all(|master| master["lag"] == 0)
        });
        users.check(&format!("{step}-restarted"), services);
    }
}

#[test]
#[ignore = "helper: 'cargo xtask upgrade-test' starts it with an earlier program"]
#[allow(clippy::print_stdout, reason = "reports the size of the load")]
fn cluster_is_upgraded_and_downgraded_under_load() {
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    let earlier = directory.join("earlier");
    let present = directory.join("present");
    fs::copy(std::env::var_os("MESETA_EARLIER_PROGRAM").expect("run 'cargo xtask upgrade-test'"), &earlier)
        .unwrap();
    fs::copy(env!("CARGO_BIN_EXE_meseta"), &present).unwrap();
    let (mut hosts, master_flag) = plan_hosts(directory);
    for group in hosts.chunks_mut(MASTERS) {
        for host in group.iter_mut() {
            host.install(&earlier);
            host.start();
        }
        group.iter_mut().for_each(UpgradedHost::wait_until_joined);
    }
    let users = &UpgradeUsers { directory, program: &earlier, master_flag: master_flag.clone() };
    users.start_service("before");
    let command = "echo $MESETA_SCHEDULED_AT >> $RECORDS/runs";
    users
        .submit("tick", json!({ "type": "scheduled", "schedule": { "interval": "2s" }, "command": command }));

    let arrays = std::thread::scope(|scope| {
        let (load, running) = sync_channel(0);
        let arrays = scope.spawn(move || users.run_arrays(&running));
        change_hosts(hosts.iter_mut(), &present, users, &["before"]);
        // The earlier program must take over this service's records, executors and loggers.
        UpgradeUsers { directory, program: &present, master_flag }.start_service("between");
        change_hosts(hosts.iter_mut().rev(), &earlier, users, &["before", "between"]);
        drop(load);
        arrays.join().unwrap()
    });

    users.succeed(&["stop", "before", "between", "tick"]);
    wait_until_gone(&format!("RECORDS={}", directory.display()));
    for host in hosts.iter_mut().rev() {
        host.stop(Signal::SIGTERM);
    }
    for starts in [users.lines("arrays"), users.lines("runs")] {
        assert_eq!(BTreeSet::from_iter(&starts).len(), starts.len(), "a task has run twice: {starts:?}");
    }
    assert_eq!(users.lines("arrays").len(), arrays * ARRAY_SIZE, "a task has not run");
    println!(
        "{} tasks of arrays and {} scheduled runs have run once",
        arrays * ARRAY_SIZE,
        users.lines("runs").len()
    );
}
