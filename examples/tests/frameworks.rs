//! Runs the example frameworks as programs.
#![allow(clippy::unwrap_used, reason = "these are tests")]

mod executors;
mod pools;

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::sync::mpsc::{Receiver, RecvTimeoutError, sync_channel};
use std::time::Duration;

use integration::{Cluster, ClusterConfig};
use tempfile::TempDir;

/// Time for which a program may be silent, on a loaded machine.
const TIMEOUT: Duration = Duration::from_secs(120);

/// A process with its merged output. Dropping it kills it.
struct RunningProgram {
    child: Child,
    lines: Receiver<String>,
    output: String,
}

impl RunningProgram {
    fn start(program: impl AsRef<Path>, arguments: &[&str]) -> Self {
        let (reader, writer) = std::io::pipe().unwrap();
        let child = Command::new(program.as_ref())
            .args(arguments)
            .stdout(writer.try_clone().unwrap())
            .stderr(writer)
            .spawn()
            .unwrap();
        let (sender, lines) = sync_channel(10_000);
        std::thread::spawn(move || {
            BufReader::new(reader).lines().map_while(Result::ok).try_for_each(|line| sender.send(line))
        });
        Self { child, lines, output: String::new() }
    }

    fn next_line(&mut self) -> Option<String> {
        let line = self.lines.recv_timeout(TIMEOUT);
        assert_ne!(line, Err(RecvTimeoutError::Timeout), "{}", self.output);
        let line = line.ok()? + "\n";
        self.output += &line;
        Some(line)
    }

    /// Waits for a line with a text, and returns the word after that text.
    fn wait_for(&mut self, text: &str) -> String {
        while let Some(line) = self.next_line() {
            if let Some((_, rest)) = line.split_once(text) {
                return rest.split_whitespace().next().unwrap_or_default().to_owned();
            }
        }
        panic!("no '{text}' in: {}", self.output);
    }

    /// Waits for an exit with this code, and returns the output.
    fn exits_with(mut self, code: i32) -> String {
        while self.next_line().is_some() {}
        assert_eq!(self.child.wait().unwrap().code(), Some(code), "{}", self.output);
        self.output.clone()
    }
}

impl Drop for RunningProgram {
    fn drop(&mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }
}

/// A master and agents as processes. Unlike [`Cluster`], they mount volumes and start executors.
struct RealCluster {
    daemons: Vec<RunningProgram>,
    address: String,
    directory: TempDir,
}

/// Returns the program `meseta`, which `cargo test --workspace` has built already.
fn meseta() -> PathBuf {
    let path = Path::new(env!("CARGO_BIN_EXE_map_reduce")).with_file_name("meseta");
    assert!(path.exists(), "build the program first: cargo build");
    path
}

impl RealCluster {
    fn start() -> Self {
        let mut cluster =
            Self { daemons: Vec::new(), address: String::new(), directory: TempDir::new().unwrap() };
        cluster.address = cluster.add(&["master"], "listening on master@");
        let master = format!("--master={}", cluster.address);
        for host in ["--hostname=one", "--hostname=two"] {
            cluster.add(
                &["agent", &master, host, "--resources=cpus:1;mem:512;disk:512"],
                "registered agent_id=",
            );
        }
        cluster
    }

    fn add(&mut self, arguments: &[&str], ready: &str) -> String {
        let work_dir = format!("--work_dir={}/{}", self.directory.path().display(), self.daemons.len());
        let mut daemon = RunningProgram::start(
            meseta(),
            &[arguments, &[&work_dir, "--ip=127.0.0.1", "--port=0"]].concat(),
        );
        let word = daemon.wait_for(ready);
        self.daemons.push(daemon);
        word
    }

    fn request(&self, method_and_path: &str, body: &str) -> String {
        let mut socket = TcpStream::connect(&self.address).unwrap();
        let headers =
            format!("Host: {}\r\nConnection: close\r\nContent-Type: application/json", self.address);
        write!(
            socket,
            "{method_and_path} HTTP/1.1\r\n{headers}\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        )
        .unwrap();
        let mut response = String::new();
        socket.read_to_string(&mut response).unwrap();
        assert!(response.starts_with("HTTP/1.1 200"), "{response}");
        response
    }
}

#[test]
fn program_delivers_itself_as_an_executor_and_releases_its_volumes() {
    let cluster = RealCluster::start();
    let start =
        |shards| RunningProgram::start(env!("CARGO_BIN_EXE_prime_shards"), &[&cluster.address, shards]);
    let output = start("3").exits_with(0);
    assert!(output.contains("\n25997 primes\n") && output.matches("TASK_").count() == 3, "{output}");
    // The framework was removed at its end, but its state remains.
    let output = start("4").exits_with(0);
    assert!(output.contains("\n33860 primes\n") && output.matches("TASK_").count() == 1, "{output}");
    let agents = cluster.request("GET /slaves", "");
    assert_eq!(agents.matches(r#""reserved_resources":{}"#).count(), 2, "{agents}");
}

#[test]
fn service_moves_before_it_accepts_an_inverse_offer() {
    let cluster = RealCluster::start();
    let mut service =
        RunningProgram::start(env!("CARGO_BIN_EXE_inverse_offers"), &[&cluster.address, "sleep 600"]);
    let host = service.wait_for("copy-1 starts on ");
    service.wait_for("copy-1 TASK_RUNNING");
    let schedule = r#"{"windows": [{"machine_ids": [{"hostname": "HOST", "ip": "127.0.0.1"}],
        "unavailability": {"start": {"nanoseconds": 4000000000000000000}}}]}"#;
    cluster.request("POST /maintenance/schedule", &schedule.replace("HOST", &host));
    assert_ne!(service.wait_for("copy-2 starts on "), host);
    service.wait_for("copy-2 TASK_RUNNING");
    service.wait_for("copy-1 TASK_KILLED");
    let status = cluster.request("GET /maintenance/status", "");
    assert!(status.contains("ACCEPT"), "{status}");
}

#[test]
fn gang_spans_agents_and_ends_with_its_first_failure() {
    let resources = "cpus:4;mem:4096;gpus:2".parse().unwrap();
    let cluster = Cluster::start(ClusterConfig { agents: 2, resources, ..ClusterConfig::default() }).unwrap();
    let train = |command: &str| {
        RunningProgram::start(env!("CARGO_BIN_EXE_gpu_gang"), &[&cluster.masters(), "3", command])
    };
    train("test $RANK != 1 && sleep 600").exits_with(1);
    // This gang fits only after the survivors of the first one were killed.
    let directory = cluster.work_dir().display();
    let barrier = format!(
        "cd {directory}; touch rank$RANK; until test $(ls rank* | wc -l) = $WORLD_SIZE; do sleep 0.1; done"
    );
    assert_eq!(train(&barrier).exits_with(0).matches("TASK_FINISHED").count(), 3);
}

#[test]
fn map_reduce_counts_the_words_of_all_files() {
    let cluster = RealCluster::start();
    let file = format!("{}/text", cluster.directory.path().display());
    std::fs::write(&file, "To be, or not\nto be? A").unwrap();
    let output =
        RunningProgram::start(env!("CARGO_BIN_EXE_map_reduce"), &[&cluster.address, &file, &file, &file])
            .exits_with(0);
    assert!(output.contains("a 3\nbe 6\nnot 3\nor 3\nto 6\n"), "{output}");
}

#[test]
fn cloud_scaler_adds_agents_for_a_gang_and_removes_only_its_own() {
    let mut cluster = RealCluster::start();
    let master = format!("--master={}", cluster.address);
    // The test plays the cloud, so that it owns all processes.
    let commands = ["--add=echo create $AGENT_ATTRIBUTES", "--remove=echo delete $AGENT_HOST"];
    let size = "--resources=cpus:2;mem:512";
    let flags = [master.as_str(), size, "--max_agents=2", "--idle=1s", "--interval=200ms"];
    let mut scaler =
        RunningProgram::start(env!("CARGO_BIN_EXE_cloud_scaler"), &[&flags[..], &commands[..]].concat());
    let job = RunningProgram::start(
        meseta(),
        &["submit", &master, "--wait", "--name=gang", "--nodes=2", "--cpus=2", "--mem=64", "--", "true"],
    );
    for host in ["--hostname=cloud1", "--hostname=cloud2"] {
        let attributes = format!("--attributes={}", scaler.wait_for("create "));
        cluster.add(&["agent", &master, host, size, &attributes], "registered agent_id=");
    }
    job.exits_with(0);
    for _ in 0..2 {
        let host = scaler.wait_for("delete ");
        assert!(host.starts_with("cloud"), "{host}");
        assert_eq!(scaler.wait_for("removed "), host);
    }
    assert_eq!(scaler.output.matches("create ").count(), 2);
}

#[test]
fn typed_messages_cross_a_cluster_with_logins_and_certificates() {
    let cluster = RealCluster::start();
    let master = format!("--master={}", cluster.address);
    // The role `framework` could not launch the executor when the test runs as root.
    let create = ["auth", "token", "create", &master, "--principal=ada", "--role=admin"];
    let token = String::from_utf8(Command::new(meseta()).args(create).output().unwrap().stdout).unwrap();
    let login = format!("MESETA_TOKEN={}", token.trim());
    let output =
        RunningProgram::start("env", &[&login, env!("CARGO_BIN_EXE_custom_executor"), &master]).exits_with(0);
    assert!(output.contains("received 256\n") && output.contains("talk TASK_FINISHED"), "{output}");
    let audit = std::fs::read_to_string(cluster.directory.path().join("0/audit.log")).unwrap();
    assert!(audit.lines().any(|line| line.contains(r#""JOIN""#) && line.contains(r#""ada""#)), "{audit}");
}

#[test]
fn pi_framework_adds_all_parts() {
    let cluster = RealCluster::start();
    let output = RunningProgram::start(env!("CARGO_BIN_EXE_pi_framework"), &["--master", &cluster.address])
        .exits_with(0);
    assert!(output.contains("pi is about 3.1415926"), "{output}");
}

#[test]
fn hello_framework_runs_a_task() {
    let cluster = Cluster::start(ClusterConfig::default()).unwrap();
    let output =
        RunningProgram::start(env!("CARGO_BIN_EXE_hello_framework"), &["--master", &cluster.masters()])
            .exits_with(0);
    assert!(output.contains("TASK_FINISHED"), "{output}");
}

#[libactor::test]
async fn hello_framework_skips_small_offers_and_fails_with_its_task() {
    use libactor::detect::{LeaderAnnouncement, spawn_announcer};
    use libactor::{Context, Node, NodeConfig};
    use protocol::messages::{Call, Event, MASTERS, MasterInfo, SchedulerCall};
    use protocol::{Attributes, Offer, Role, Source, TaskState, TaskStatus};

    /// Makes two offers, and reports each task as failed.
    struct FailingMaster;

    #[libactor::actor]
    impl FailingMaster {
        fn call(&mut self, message: SchedulerCall, ctx: &mut Context<Self>) {
            let send = |event: Event| ctx.me().tell(ctx.sender().unwrap(), event).unwrap();
            if let Call::Subscribe { .. } = message.call {
                let master = MasterInfo {
                    domain: None,
                    id: "m".into(),
                    pid: ctx.pid().to_string(),
                    hostname: "host".into(),
                    version: "0".into(),
                };
                send(Event::Subscribed { framework_id: "f".into(), master, resubscribed: false });
                send(Event::Offers(vec![offer("small", "cpus:1"), offer("large", "cpus:1;mem:64")]));
            } else if let Call::Accept { offer_ids, .. } = message.call {
                let task = offer_ids[0].as_str().into();
                send(Event::Update(TaskStatus::new(task, TaskState::Failed, Source::Master)));
            }
        }
    }

    fn offer(id: &str, resources: &str) -> Offer {
        Offer {
            domain: None,
            unavailability: None,
            id: id.into(),
            framework_id: "f".into(),
            agent_id: "a".into(),
            hostname: "host".into(),
            address: "127.0.0.1:1".into(),
            role: Role::default(),
            resources: resources.parse().unwrap(),
            attributes: Attributes::default(),
            executor_ids: Vec::new(),
        }
    }

    let node = Node::bind(NodeConfig::default()).await.unwrap();
    let leader = Some(node.spawn("master", FailingMaster).unwrap().pid().clone());
    let announcement = LeaderAnnouncement { epoch: 1, leader, members: Vec::new(), lineage: None };
    let _announcer = spawn_announcer(&node, MASTERS, announcement).unwrap();
    let master = format!("--master={}", node.address());
    let hello = RunningProgram::start(env!("CARGO_BIN_EXE_hello_framework"), &[&master]);
    let output = tokio::task::spawn_blocking(|| hello.exits_with(1)).await.unwrap();
    assert!(output.contains("large TASK_FAILED") && !output.contains("small"), "{output}");
}
