//! A master process, and an agent process that can be killed and restarted.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};

use libactor::Clock;
use nix::sys::signal::Signal;

use crate::daemons::{DaemonExit, Meseta};
use crate::http::{Connection, TIMEOUT};

/// Environment variable that identifies the processes of a cluster's tasks.
pub(crate) const CLUSTER_VARIABLE: &str = "MESETA_TEST_CLUSTER";

/// A master and an agent.
pub(crate) struct TestCluster {
    pub(crate) address: SocketAddr,
    /// Distinguishes the tasks and cgroups of this cluster from those of others.
    pub(crate) name: String,
    root: tempfile::TempDir,
    agent: Option<Meseta>,
    /// The masters by their ID.
    masters: BTreeMap<u64, (SocketAddr, Meseta)>,
}

impl TestCluster {
    pub(crate) fn start() -> Self {
        Self::start_with(&[])
    }

    /// Starts a master, and an agent with these flags.
    pub(crate) fn start_with(flags: &[&str]) -> Self {
        let mut cluster = Self::without_agent();
        cluster.start_agent(flags, &[]);
        cluster
    }

    /// Starts only a master.
    pub(crate) fn without_agent() -> Self {
        static CLUSTERS: AtomicU32 = AtomicU32::new(0);
        let number = CLUSTERS.fetch_add(1, Ordering::Relaxed);
        let root = tempfile::tempdir().unwrap();
        let work_dir = format!("--work_dir={}", root.path().join("master").display());
        let mut master = Meseta::start(&[
            "master",
            &work_dir,
            "--ip=127.0.0.1",
            "--port=0",
            "--allocation_interval=100ms",
        ]);
        let address = master.address();
        let name = format!("meseta-cluster-{}-{number}", std::process::id());
        Self { address, name, root, agent: None, masters: [(1, (address, master))].into() }
    }

    /// Starts another master, and waits until it votes.
    pub(crate) fn add_master(&mut self, id: u64) {
        let root = self.root.path().display();
        let mut master = Meseta::start(&[
            "master",
            &format!("--id={id}"),
            &format!("--join={}", self.address),
            &format!("--join_token={root}/master/security/master_token"),
            &format!("--work_dir={root}/master-{id}"),
            "--ip=127.0.0.1",
            "--port=0",
            "--allocation_interval=100ms",
        ]);
        let address = master.address();
        let member = format!("{id}={address}");
        let masters = format!("--master={}", self.addresses());
        let exit = Meseta::start(&["cluster", "master", "add", &member, &masters]).wait_for_exit();
        assert_eq!(exit.code, Some(0), "{:#?} {:#?}", master.log(), exit.log);
        self.masters.insert(id, (address, master));
    }

    /// Returns the addresses of all masters, separated by commas.
    pub(crate) fn addresses(&self) -> String {
        self.masters.values().map(|(address, _)| address.to_string()).collect::<Vec<_>>().join(",")
    }

    /// Kills the leading master.
    pub(crate) fn kill_leader(&mut self) {
        let status = || Connection::open(self.address).request("GET", "/masters/status", &[], b"");
        let leader = poll("a master leads", || status().json()["leader"].as_u64());
        self.masters.remove(&leader).expect("the leader must be a member");
        self.address = self.masters.values().next().expect("a master must remain").0;
    }

    /// Returns the directory through which tasks and tests exchange files.
    pub(crate) fn shared_dir(&self) -> PathBuf {
        let shared_dir = self.root.path().join("shared");
        fs::create_dir_all(&shared_dir).unwrap();
        shared_dir
    }

    pub(crate) fn work_dir(&self) -> PathBuf {
        self.root.path().join("agent")
    }

    /// Starts the agent and waits until it is registered. The flags override the default ones.
    pub(crate) fn start_agent(&mut self, flags: &[&str], environment: &[(&str, &str)]) {
        self.spawn_agent(flags, environment);
        self.agent().wait_for("registered ");
    }

    /// Starts the agent without waiting until it is registered.
    pub(crate) fn spawn_agent(&mut self, flags: &[&str], environment: &[(&str, &str)]) {
        let arguments = self.agent_arguments(flags);
        let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
        self.agent = Some(Meseta::start_with(&arguments, environment));
    }

    /// Starts the agent in a process that these shell commands have prepared, and waits until it is registered.
    pub(crate) fn start_agent_after(&mut self, commands: &str) {
        let arguments = self.agent_arguments(&[]);
        let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
        self.agent = Some(Meseta::start_after(commands, &arguments));
        self.agent().wait_for("registered ");
    }

    /// Starts a further agent, which has no resources for tasks.
    pub(crate) fn spawn_neighbor(&self, work_dir: &Path, flags: &[&str]) -> Meseta {
        let work_dir = format!("--work_dir={}", work_dir.display());
        let arguments = self
            .agent_arguments(&[flags, &[work_dir.as_str(), "--resources=cpus:0.01;mem:1;disk:1"]].concat());
        Meseta::start(&Vec::from_iter(arguments.iter().map(String::as_str)))
    }

    /// Returns the command line of the agent. The flags override the default ones.
    fn agent_arguments(&self, flags: &[&str]) -> Vec<String> {
        let mut arguments = vec!["agent".to_owned(), format!("--master={}", self.addresses())];
        let work_dir = format!("--work_dir={}", self.work_dir().display());
        let cgroups_root = format!("--cgroups_root={}", self.name);
        let defaults = [
            work_dir.as_str(),
            cgroups_root.as_str(),
            "--ip=127.0.0.1",
            "--port=0",
            "--resources=cpus:8;mem:4096;disk:1024;ports:[31000-31100]",
            "--executor_reregistration_timeout=10secs",
            "--registration_backoff_factor=100ms",
            // Keeps sandboxes even if the disk is almost full.
            "--gc_disk_headroom=0",
        ];
        let name = |flag: &str| flag.split('=').next().unwrap_or_default().to_owned();
        let overridden: BTreeSet<String> = flags.iter().map(|flag| name(flag)).collect();
        arguments.extend(
            defaults.iter().filter(|flag| !overridden.contains(&name(flag))).map(|flag| (*flag).to_owned()),
        );
        arguments.extend(flags.iter().map(|flag| (*flag).to_owned()));
        arguments
    }

    /// Returns the port at which the running agent listens.
    pub(crate) fn agent_port(&mut self) -> u16 {
        let log = self.agent().log();
        let port = log.iter().find_map(|line| {
            let address = line.split_once("listening on slave(1)@")?.1.split_whitespace().next()?;
            Some(address.parse::<SocketAddr>().ok()?.port())
        });
        port.expect("the agent has logged its address")
    }

    pub(crate) fn agent(&mut self) -> &mut Meseta {
        self.agent.as_mut().expect("the agent must have been started")
    }

    pub(crate) fn wait_for_agent_exit(&mut self) -> DaemonExit {
        self.agent.take().expect("the agent must have been started").wait_for_exit()
    }

    /// Kills the agent, to simulate a crash.
    pub(crate) fn kill_agent(&mut self) {
        self.agent().signal(Signal::SIGKILL);
        let exit = self.wait_for_agent_exit();
        assert_eq!(exit.signal, Some(Signal::SIGKILL as i32), "{:#?}", exit.log);
    }

    /// Returns the processes of this cluster's tasks.
    pub(crate) fn processes(&self) -> Vec<String> {
        let mark = format!("{CLUSTER_VARIABLE}={}", self.name).into_bytes();
        let processes = fs::read_dir("/proc").unwrap().flatten().filter_map(|entry| {
            entry.file_name().to_str()?.parse::<u32>().ok()?;
            let environment = fs::read(entry.path().join("environ")).ok()?;
            let arguments = fs::read(entry.path().join("cmdline")).ok()?;
            let marked = environment.split(|byte| *byte == 0).any(|variable| variable == mark);
            marked.then(|| {
                format!("{:?}: {}", entry.file_name(), String::from_utf8_lossy(&arguments).replace('\0', " "))
            })
        });
        processes.collect()
    }

    /// Returns the error output of all executors that have panicked.
    pub(crate) fn panics(&self) -> Vec<String> {
        let mut found = Vec::new();
        let mut folders = vec![self.work_dir().join("slaves")];
        while let Some(folder) = folders.pop() {
            for path in fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path()) {
                if path.is_dir() && !path.is_symlink() {
                    folders.push(path);
                } else if path.ends_with("stderr") {
                    let text = fs::read_to_string(&path).unwrap_or_default();
                    found.extend(text.contains("panicked").then_some(text));
                }
            }
        }
        found
    }

    /// Returns what is left of containers: processes, cgroups, mounts, and records of the agent.
    fn leftovers(&self) -> Vec<String> {
        let mut leftovers = self.processes();
        for hierarchy in cgroup_hierarchies() {
            containers_below(&hierarchy.join(&self.name), &mut leftovers);
        }
        let root = self.root.path().display().to_string();
        let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap();
        leftovers.extend(mounts.lines().filter(|line| line.contains(&root)).map(ToOwned::to_owned));
        leftovers.extend(self.recorded_containers().iter().map(|id| format!("record of container {id}")));
        leftovers
    }

    /// Returns the IDs of the containers that are running according to the agent's records.
    fn recorded_containers(&self) -> BTreeSet<String> {
        let text = fs::read_to_string(self.work_dir().join("run/containers")).unwrap();
        let mut running = BTreeSet::new();
        // The agent may be writing the last line.
        for line in text.split_inclusive('\n').filter(|line| line.ends_with('\n')) {
            let line: serde_json::Value = serde_json::from_str(line).unwrap();
            match line.get("container") {
                Some(record) if record["result"].is_null() => {
                    running.insert(record["container_id"].to_string())
                }
                Some(record) => running.remove(&record["container_id"].to_string()),
                None => running.remove(&line["removed"].to_string()),
            };
        }
        running
    }

    /// Waits until nothing is left of any container.
    pub(crate) fn wait_until_clean(&self) {
        let clock = Clock::real();
        let start = clock.now();
        loop {
            let leftovers = self.leftovers();
            if leftovers.is_empty() {
                return;
            }
            assert!(clock.now().since(start) < TIMEOUT, "not cleaned up: {leftovers:#?}");
            poll_delay();
        }
    }
}

impl Drop for TestCluster {
    fn drop(&mut self) {
        // Stop the agent first, since it removes its tasks and cgroups.
        self.agent = None;
        for hierarchy in cgroup_hierarchies() {
            remove(&hierarchy.join(&self.name));
        }
    }
}

/// Polls a state that has no notifications until it has a value. `what` describes it.
pub(crate) fn poll<T>(what: &str, mut value: impl FnMut() -> Option<T>) -> T {
    let clock = Clock::real();
    let start = clock.now();
    loop {
        if let Some(value) = value() {
            return value;
        }
        assert!(clock.now().since(start) < TIMEOUT, "timeout: {what}");
        poll_delay();
    }
}

/// Waits a moment before the next check of a state that has no notifications.
#[expect(clippy::disallowed_methods, reason = "processes and cgroups can only be polled")]
pub(crate) fn poll_delay() {
    std::thread::sleep(std::time::Duration::from_millis(20));
}

/// Lets time pass between the actions of a test.
#[expect(clippy::disallowed_methods, reason = "the delay is not used to wait for an event")]
pub(crate) fn sleep(duration: std::time::Duration) {
    std::thread::sleep(duration);
}

fn cgroup_hierarchies() -> Vec<PathBuf> {
    let mounts = fs::read_to_string("/proc/self/mounts").unwrap();
    let cgroups = mounts.lines().filter_map(|line| {
        let mut fields = line.split(' ');
        let path = fields.nth(1)?;
        let kind = fields.next()?;
        kind.starts_with("cgroup").then(|| PathBuf::from(path))
    });
    cgroups.collect()
}

/// Finds the directories that have the name of a container.
fn containers_below(directory: &Path, found: &mut Vec<String>) {
    let Ok(entries) = fs::read_dir(directory) else { return };
    for path in entries.flatten().map(|entry| entry.path()).filter(|path| path.is_dir()) {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        if name.len() == 36 && name.matches('-').count() == 4 {
            found.push(path.display().to_string());
        }
        containers_below(&path, found);
    }
}

/// Removes a cgroup and its descendants, if they are empty.
fn remove(directory: &Path) {
    let Ok(entries) = fs::read_dir(directory) else { return };
    entries.flatten().map(|entry| entry.path()).filter(|path| path.is_dir()).for_each(|path| remove(&path));
    // A cgroup that is still in use is reported by the test that has left it.
    let _ = fs::remove_dir(directory);
}
