//! Tasks that use too many resources. Each is limited, its neighbour keeps its share, and the agent remains
//! responsive.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use libactor::Clock;
use serde_json::{Value, json};

use crate::daemons::Meseta;
use crate::http::{Connection, HttpScheduler, TIMEOUT};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// A script that always needs the CPU.
const BUSY_LOOP: &str = "while :; do :; done";

/// A master, an agent, and a framework that launches tasks and waits for their states.
pub(crate) struct IsolationHarness {
    pub(crate) scheduler: HttpScheduler,
    pub(crate) agent: SocketAddr,
    /// Offers that have not been used yet.
    offers: Vec<Value>,
    clock: Clock,
    _agent: Meseta,
    _master: Meseta,
    _root: RootCgroup,
}

/// The root cgroup of the agent, which is removed when this value is dropped.
struct RootCgroup(String);

impl Drop for RootCgroup {
    fn drop(&mut self) {
        let mounts = std::fs::read_to_string("/proc/self/mounts").unwrap_or_default();
        for mount in mounts.lines().filter(|line| line.contains(" cgroup")) {
            let mount_point = mount.split(' ').nth(1).unwrap_or_default();
            let _ = std::fs::remove_dir(Path::new(mount_point).join(&self.0));
        }
    }
}

impl IsolationHarness {
    /// Starts a master, an agent with these flags, and a framework.
    pub(crate) fn start(directory: &Path, flags: &[&str]) -> Self {
        assert!(nix::unistd::geteuid().is_root(), "only root can enforce limits");
        let folder = |name: &str| format!("--work_dir={}", directory.join(name).display());
        let mut master = Meseta::start(&["master", &folder("master"), "--ip=127.0.0.1", "--port=0"]);
        let address = master.address();
        let master_flag = format!("--master={address}");
        let name = directory.file_name().expect("the directory must have a name").to_string_lossy();
        let name = format!("meseta-hostile-{}", name.trim_start_matches('.'));
        let root = format!("--cgroups_root={name}");
        let resources = "--resources=cpus:8;mem:2048;disk:4096;ports:[31000-32000]";
        let folder = folder("agent");
        let mut arguments =
            vec!["agent", &folder, &master_flag, "--ip=127.0.0.1", "--port=0", resources, &root];
        arguments.extend(flags);
        let mut agent = Meseta::start(&arguments);
        let agent_address = agent.address();
        agent.wait_for("registered agent_id=");
        let framework = json!({ "user": "root", "name": "hostile", "roles": ["web"],
            "capabilities": [{ "type": "MULTI_ROLE" }] });
        let scheduler = HttpScheduler::subscribe(address, framework);
        Self {
            scheduler,
            agent: agent_address,
            offers: Vec::new(),
            clock: Clock::real(),
            _agent: agent,
            _master: master,
            _root: RootCgroup(name),
        }
    }

    /// Launches a task, waits until it runs, and returns the agent's ID.
    pub(crate) fn run(&mut self, id: &str, cpus: f64, mem: u64, command: &str) -> Value {
        let offer = self.offer(cpus, mem as f64);
        let amount =
            |name: &str, value: f64| json!({ "name": name, "type": "SCALAR", "scalar": { "value": value } });
        let task = json!({ "name": id, "task_id": { "value": id }, "agent_id": offer["agent_id"],
            "resources": [amount("cpus", cpus), amount("mem", mem as f64)], "command": { "value": command } });
        self.scheduler.call_ok(json!({ "type": "ACCEPT", "accept": { "offer_ids": [offer["id"]],
            "filters": { "refuse_seconds": 0.0 },
            "operations": [{ "type": "LAUNCH", "launch": { "task_infos": [task] } }] } }));
        self.wait(id, "TASK_RUNNING");
        offer["agent_id"].clone()
    }

    /// Returns an offer with at least these resources. After a task has terminated, its resources are offered
    /// separately.
    fn offer(&mut self, cpus: f64, mem: f64) -> Value {
        let amount = |offer: &Value, name: &str| {
            let resources = offer["resources"].as_array().into_iter().flatten();
            let named = resources.filter(|resource| resource["name"] == name);
            named.filter_map(|resource| resource["scalar"]["value"].as_f64()).sum::<f64>()
        };
        loop {
            let enough = |offer: &Value| amount(offer, "cpus") >= cpus && amount(offer, "mem") >= mem;
            if let Some(index) = self.offers.iter().position(enough) {
                return self.offers.swap_remove(index);
            }
            self.offers.extend(self.scheduler.offers());
        }
    }

    /// Waits until a task has this state, and stores the offers that arrive meanwhile.
    pub(crate) fn wait(&mut self, id: &str, state: &str) -> Value {
        loop {
            let wanted = |event: &Value| {
                event["type"] == "OFFERS" || event["update"]["status"]["task_id"]["value"] == id
            };
            let event = self.scheduler.events.find(wanted).expect("the event stream must not end");
            if let Some(offers) = event["offers"]["offers"].as_array() {
                self.offers.extend(offers.iter().cloned());
                continue;
            }
            let status = &event["update"]["status"];
            self.scheduler.acknowledge(status);
            if status["state"] == state {
                return status.clone();
            }
            assert!(status["state"] != "TASK_ERROR", "{status}");
        }
    }

    /// Launches a task with additional resources.
    pub(crate) fn task(&mut self, id: &str, command: Value, resources: Value) {
        let offer = self.offer(0.1, 64.0);
        let amount =
            |name: &str, value: f64| json!({ "name": name, "type": "SCALAR", "scalar": { "value": value } });
        let mut all = vec![amount("cpus", 0.1), amount("mem", 64.0)];
        all.extend(resources.as_array().into_iter().flatten().cloned());
        let task = json!({ "name": id, "task_id": { "value": id }, "agent_id": offer["agent_id"],
            "resources": all, "command": command });
        self.scheduler.call_ok(json!({ "type": "ACCEPT", "accept": { "offer_ids": [offer["id"]],
            "filters": { "refuse_seconds": 0.0 },
            "operations": [{ "type": "LAUNCH", "launch": { "task_infos": [task] } }] } }));
    }

    /// Kills a task, and waits until it has terminated.
    pub(crate) fn kill(&mut self, id: &str, agent_id: &Value) {
        let kill = json!({ "task_id": { "value": id }, "agent_id": agent_id });
        self.scheduler.call_ok(json!({ "type": "KILL", "kill": kill }));
        self.wait(id, "TASK_KILLED");
    }

    /// Returns the agent's statistics of a task's container.
    pub(crate) fn statistics(&self, id: &str) -> Option<Value> {
        let page = Connection::open(self.agent).request("GET", "/monitor/statistics", &[], b"").json();
        page.as_array()?.iter().find(|statistics| statistics["executor_id"] == id).cloned()
    }

    /// Waits until the statistics of a task's container fulfill a condition. Also returns the agent's longest
    /// response time.
    pub(crate) fn wait_for_statistics(
        &self,
        id: &str,
        condition: impl Fn(&Value) -> bool,
    ) -> (Value, Duration) {
        let start = self.clock.now();
        let mut slowest = Duration::ZERO;
        let mut last = None;
        while self.clock.now().since(start) < 2 * TIMEOUT {
            let requested_at = self.clock.now();
            let health = Connection::open(self.agent).request("GET", "/slave(1)/health", &[], b"");
            assert_eq!(health.status, 200);
            slowest = slowest.max(self.clock.now().since(requested_at));
            last = self.statistics(id);
            if let Some(statistics) = last.clone().filter(|statistics| condition(statistics)) {
                return (statistics, slowest);
            }
            #[allow(clippy::disallowed_methods, reason = "polls a state that has no event")]
            std::thread::sleep(POLL_INTERVAL);
        }
        panic!("timeout: the statistics of {id} are {last:?}");
    }
}

fn cpu_time(statistics: &Value) -> f64 {
    let statistics = &statistics["statistics"];
    let seconds = |name: &str| statistics[name].as_f64().unwrap_or_default();
    seconds("cpus_user_time_secs") + seconds("cpus_system_time_secs")
}

#[test]
#[ignore = "system test: needs root and cgroups"]
fn tasks_are_limited_and_their_neighbour_keeps_its_share() {
    let directory = tempfile::tempdir().unwrap();
    let flags = [
        "--isolation=cgroups/cpu,cgroups/mem,cgroups/pids,cgroups/cpuset",
        "--cgroups_cpuset_cpus=0",
        "--cgroups_pids_limit=120",
    ];
    let mut harness = IsolationHarness::start(directory.path(), &flags);
    let agent_id = harness.run("neighbour", 2.0, 128, BUSY_LOOP);

    // A task with eight busy processes gets no more than its CPU share.
    let many = format!("for i in 1 2 3 4 5 6 7; do ({BUSY_LOOP}) & done; {BUSY_LOOP}");
    harness.run("burner", 1.0, 64, &many);
    let before = (
        cpu_time(&harness.statistics("neighbour").unwrap()),
        cpu_time(&harness.statistics("burner").unwrap()),
    );
    let (statistics, slowest) =
        harness.wait_for_statistics("neighbour", |statistics| cpu_time(statistics) >= before.0 + 2.0);
    let neighbour = cpu_time(&statistics) - before.0;
    let burner = cpu_time(&harness.statistics("burner").unwrap()) - before.1;
    println!(
        "neighbour {neighbour:.2} s, burner {burner:.2} s: {:.2} to 1, requested 2 to 1; /health within {slowest:?}",
        neighbour / burner
    );
    assert!((1.3..3.0).contains(&(neighbour / burner)), "{neighbour} {burner}");

    harness.kill("burner", &agent_id);

    // A task that exceeds its memory limit is terminated.
    harness.run("hog", 1.0, 64, "exec tail /dev/zero");
    let status = harness.wait("hog", "TASK_FAILED");
    println!("{}", status["message"]);
    assert_eq!(status["reason"], "REASON_CONTAINER_LIMITATION_MEMORY", "{status}");
    assert!(status["message"].as_str().unwrap_or_default().contains("Memory limit exceeded"), "{status}");

    // A fork bomb is limited in its number of processes.
    let bomb = "b() { while :; do sleep 1000 & b & done; }; b 2>/dev/null & exec sleep 1000";
    harness.run("bomb", 1.0, 256, bomb);
    let (statistics, slowest) = harness.wait_for_statistics("bomb", |statistics| {
        statistics["pids"]["refused"].as_u64().is_some_and(|count| count > 0)
    });
    println!("{}; /health within {slowest:?}", statistics["pids"]);
    assert!(statistics["pids"]["current"].as_u64().is_some_and(|count| count <= 120), "{statistics}");

    harness.kill("bomb", &agent_id);

    let statistics = harness.statistics("neighbour").expect("the neighbour must still run");
    assert_eq!(statistics["pids"]["refused"], 0, "{statistics}");
    harness.kill("neighbour", &agent_id);
}
