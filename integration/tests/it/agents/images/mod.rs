//! Containers with images, networks and volumes. Each test has a network and a `/run` of its own.

mod bandwidth;
mod boundary;
mod bridge;
mod copies;
mod costs;
mod docker;
mod flags;
mod gpus;
mod gvisor;
mod ipv6;
mod jobs;
mod layers;
mod neighbors;
mod networks;
mod pods;
mod pulls;
mod quotas;
mod registry;
mod room;
mod sidecars;
mod teams;
mod volumes;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use nix::sched::{CloneFlags, unshare};
use protocol::wire::{self, Format, convert, v1};
use protocol::{Operation, Resources, TaskInfo, TaskState, TaskStatus};
use serde_json::{Value, json};

use super::test_cluster::{CLUSTER_VARIABLE, TestCluster, poll};
use super::test_framework::TestFramework;
use crate::daemons::meseta_program;
use registry::{FakeRegistry, TarLayer};

/// Runs a script on the host, and returns its output.
#[track_caller]
fn shell(script: &str) -> String {
    try_shell(script).unwrap_or_else(|error| panic!("{script}: {error}"))
}

fn try_shell(script: &str) -> Result<String, String> {
    let output = isolated_shell(script).output().unwrap();
    let text = |bytes| String::from_utf8_lossy(bytes).trim().to_owned();
    if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
}

/// Returns a shell without the proxies and logins of the user's environment.
fn isolated_shell(script: &str) -> Command {
    let mut command = Command::new("sh");
    command
        .args(["-ec", script])
        .env_clear()
        .env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin")
        .env("HOME", "/run");
    command.env("MESETA", meseta_program());
    command
}

/// A server of another project. Dropping it stops it.
struct Service(Child);

impl Service {
    /// Starts a program, and waits until a script succeeds.
    fn start(command: &str, is_ready: &str) -> Self {
        let service = Self(
            isolated_shell(&format!("exec {command}"))
                .stdout(Stdio::null())
                .stderr(Stdio::null())
                .spawn()
                .unwrap(),
        );
        poll(is_ready, || try_shell(is_ready).ok());
        service
    }

    fn signal(&self, name: &str) {
        shell(&format!("kill -{name} {}", self.0.id()));
    }
}

impl Drop for Service {
    fn drop(&mut self) {
        self.signal("CONT");
        self.signal("TERM");
        self.0.wait().unwrap();
    }
}

/// A master, a framework, and a registry with the image `busybox`.
struct ImageCluster {
    framework: TestFramework,
    cluster: TestCluster,
    registry: FakeRegistry,
    flags: Vec<String>,
}

impl ImageCluster {
    /// Moves this thread into new namespaces. Panics without root, or if one of the `tools` is missing.
    fn without_agent(tools: &str) -> Self {
        let needs = format!(
            "[ $(id -u) = 0 ]; for tool in ip nft /bin/busybox {tools}; do command -v $tool; done; ! ldd /bin/busybox"
        );
        assert!(try_shell(&needs).is_ok(), "this test needs root, a static busybox, and: ip nft {tools}");
        unshare(CloneFlags::CLONE_NEWNET | CloneFlags::CLONE_NEWNS).unwrap();
        shell("mount --make-rprivate /; mount -t tmpfs -o mode=755 run /run; ip link set lo up");
        let cluster = TestCluster::without_agent();
        let registry = FakeRegistry::start();
        registry.push("busybox", &json!({}), &[TarLayer::busybox()]);
        Self {
            framework: TestFramework::start(&cluster, "images", true),
            cluster,
            registry,
            flags: Vec::new(),
        }
    }

    fn start(tools: &str, flags: &[&str]) -> Self {
        let mut this = Self::without_agent(tools);
        this.start_agent(flags);
        this
    }

    fn start_agent(&mut self, flags: &[&str]) {
        let defaults = [
            format!("--docker_registry=/run/archives,http://{}", self.registry.address),
            r#"--image_gc_config={"image_disk_headroom":0}"#.to_owned(),
        ];
        let defaults = defaults
            .into_iter()
            .filter(|default| flags.iter().all(|flag| flag.split('=').next() != default.split('=').next()));
        self.flags = defaults.chain(flags.iter().map(ToString::to_string)).collect();
        self.start_agent_again();
    }

    fn start_agent_again(&mut self) {
        self.cluster.start_agent(&Vec::from_iter(self.flags.iter().map(String::as_str)), &[]);
        // The first offers after a restart may be rescinded.
        poll("the agent runs tasks", || {
            let id = format!("probe{}", self.framework.histories().len());
            self.framework.launch(&id, "true");
            self.framework.wait_terminated(&id).states().contains(&TaskState::Finished).then_some(())
        });
    }

    fn crash_agent(&mut self) {
        self.cluster.kill_agent();
        self.start_agent_again();
    }

    /// Launches a task that is given as Mesos's JSON, with these resources besides CPU and memory.
    fn launch_with(&self, id: &str, resources: &str, task: Value) {
        let resources = format!("cpus:0.1;mem:32;{resources}").trim_end_matches(';').parse().unwrap();
        self.launch_using(id, resources, task);
    }

    /// Launches a task that is given as Mesos's JSON, with exactly these resources.
    fn launch_using(&self, id: &str, resources: Resources, task: Value) {
        self.launch_adjusted(id, resources, task, |_| {});
    }

    /// Launches a task after `adjust` has set fields that Mesos's JSON does not have.
    fn launch_adjusted(&self, id: &str, resources: Resources, mut task: Value, adjust: fn(&mut TaskInfo)) {
        task["name"] = json!(id);
        task["task_id"] = json!({"value": id});
        task["agent_id"] = json!({"value": "a"});
        let mut task = convert::task_info(wire::decode(Format::Json, task.to_string().as_bytes()).unwrap());
        adjust(&mut task);
        task.command = task.command.map(|command| command.env(CLUSTER_VARIABLE, &self.cluster.name));
        self.framework.launch_on([id], resources.clone(), move |agent_id| Operation::Launch {
            tasks: vec![TaskInfo { agent_id, resources, ..task }],
        });
    }

    fn launch(&self, id: &str, task: Value) {
        self.launch_with(id, "", task);
    }

    fn sandbox(&self, id: &str) -> PathBuf {
        shell(&format!(
            "echo {}/slaves/*/frameworks/*/executors/{id}/runs/latest",
            self.cluster.work_dir().display()
        ))
        .into()
    }

    fn output(&self, id: &str, stream: &str) -> String {
        fs::read_to_string(self.sandbox(id).join(stream)).unwrap_or_default().trim().to_owned()
    }

    /// Waits for the end of a task, which must have this state.
    #[track_caller]
    fn ended(&self, id: &str, state: TaskState) -> TaskStatus {
        let last = self.framework.wait_terminated(id).statuses.pop().unwrap();
        assert_eq!(last.state, state, "{id}: {:?} {}", last.message, self.output(id, "stderr"));
        last
    }

    /// Runs a task that must succeed, and returns its output in one line.
    #[track_caller]
    fn run(&self, id: &str, task: Value) -> String {
        self.launch(id, task);
        self.finished(id)
    }

    #[track_caller]
    fn finished(&self, id: &str) -> String {
        self.ended(id, TaskState::Finished);
        Vec::from_iter(self.output(id, "stdout").split_whitespace()).join(" ")
    }

    /// Runs a task that must fail with a message that contains `part`.
    #[track_caller]
    fn fails(&self, id: &str, task: Value, part: &str) {
        self.launch(id, task);
        let message = self.ended(id, TaskState::Failed).message.unwrap();
        assert!(message.contains(part), "{id}: {message}");
    }

    /// Waits until a task runs and passes its health check, if `checked`.
    #[track_caller]
    fn running(&self, id: &str, checked: bool) -> TaskStatus {
        let is_ready = |status: &TaskStatus| {
            status.state == TaskState::Running && (!checked || status.healthy == Some(true))
        };
        let mut history = self.framework.wait_for(id, "a healthy state", |history| {
            history.is_terminated() || history.statuses.iter().any(is_ready)
        });
        let last = history.statuses.pop().unwrap();
        assert_eq!(last.state, TaskState::Running, "{id}: {:?} {}", last.message, self.output(id, "stderr"));
        last
    }

    #[track_caller]
    fn kill(&self, id: &str) -> TaskStatus {
        self.framework.kill(id);
        self.ended(id, TaskState::Killed)
    }

    #[track_caller]
    fn meseta(&self, command: &str, arguments: &str) -> String {
        shell(&format!("timeout 300 $MESETA {command} --master={} {arguments}", self.cluster.address))
    }

    /// Returns the statistics of a running executor.
    fn statistics(&mut self, id: &str) -> Value {
        let url = format!("127.0.0.1:{}/monitor/statistics", self.cluster.agent_port());
        poll("the container is measured", || {
            let all: Vec<Value> = serde_json::from_str(&download(&url)).unwrap();
            Some(all.iter().find(|one| one["executor_id"] == id)?["statistics"].clone())
        })
    }

    /// Returns the entries of a directory of the agent, except the layers that it always has.
    fn entries(&self, directory: &str) -> Vec<String> {
        let entries = fs::read_dir(self.cluster.work_dir().join(directory)).into_iter().flatten().flatten();
        entries
            .map(|entry| entry.file_name().into_string().unwrap())
            .filter(|name| !name.starts_with('_'))
            .collect()
    }

    /// Waits until nothing is left of any container.
    #[track_caller]
    fn wait_until_clean(&self) {
        poll("all containers are released", || self.entries("provisioner").is_empty().then_some(()));
        assert_eq!(self.entries("changes"), [""; 0]);
        self.cluster.wait_until_clean();
        poll("all interfaces are removed", || shell("ip -o link show type veth").is_empty().then_some(()));
        // The rule against forged VXLAN packets belongs to the bridge, which outlasts its containers.
        let guard = "udp dport 4799-4799 udp sport < 1024 drop";
        let rest = shell("nft list ruleset; cat /proc/self/mounts").replace(guard, "");
        assert!(
            !rest.contains("table ip meseta-")
                && !rest.contains("dport")
                && !rest.contains(self.cluster.work_dir().to_str().unwrap()),
            "{rest}"
        );
    }
}

fn write(path: &str, content: impl ToString) {
    fs::create_dir_all(Path::new(path).parent().unwrap()).unwrap();
    fs::write(path, content.to_string()).unwrap();
}

/// Describes a task that runs a script in an image, and stops at the first error.
fn in_image(image: &str, script: &str) -> Value {
    let container =
        json!({"type": "MESOS", "mesos": {"image": {"type": "DOCKER", "docker": {"name": image}}}});
    json!({"command": {"value": format!("set -ex; not() {{ ! (\"$@\"); }}; {script}")}, "container": container})
}

/// Changes the description of a task.
trait With {
    /// Sets the field at a path such as `command.user`.
    fn with(self, path: &str, value: impl Into<Value>) -> Value;
}

impl With for Value {
    fn with(mut self, path: &str, value: impl Into<Value>) -> Value {
        *path.split('.').fold(&mut self, |object, name| &mut object[name]) = value.into();
        self
    }
}

/// Gives a task to a team.
fn of_team(team: &str, task: Value) -> Value {
    task.with("labels.labels", json!([{"key": "meseta.team", "value": team}]))
}

/// A script that serves "hello" on port 80.
const SERVER: &str = "echo hello >/tmp/index.html; exec httpd -f -h /tmp";

fn health_check(kind: &str, details: Value) -> Value {
    json!({"type": kind.to_uppercase(), kind: details, "delay_seconds": 0, "interval_seconds": 0.3, "grace_period_seconds": 600, "consecutive_failures": 1000})
}

fn container_status(status: &TaskStatus) -> v1::ContainerStatus {
    status.details.as_ref().unwrap().read().container_status.unwrap()
}

fn addresses(status: &TaskStatus) -> Vec<String> {
    container_status(status)
        .network_infos
        .into_iter()
        .flat_map(|network| network.ip_addresses)
        .filter_map(|one| one.ip_address)
        .collect()
}

#[track_caller]
fn download(address: &str) -> String {
    shell(&format!("timeout 30 busybox wget -qO- http://{address}"))
}
