//! `meseta cluster master`, with several masters as processes.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

use nix::sys::signal::Signal;
use serde_json::Value;
use tokio::net::TcpSocket;

use crate::support::{Meseta, TIMEOUT, get, get_with, start_master, wait_until};

/// A port that the kernel assigns to no other test. It refuses connections until a daemon listens on it.
pub(crate) struct ReservedPort(TcpSocket);

impl ReservedPort {
    pub(crate) fn new() -> Self {
        let socket = TcpSocket::new_v4().unwrap();
        socket.set_reuseaddr(true).unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        Self(socket)
    }

    pub(crate) fn number(&self) -> u16 {
        self.0.local_addr().unwrap().port()
    }
}

/// Masters of one cluster. Their election timeout is long, so that a busy machine does not look like a failed leader.
pub(crate) struct Masters {
    directory: tempfile::TempDir,
    ports: Vec<ReservedPort>,
    processes: Vec<Option<Meseta>>,
    program: fn() -> Command,
}

impl Masters {
    /// Starts three masters with a new cluster, and reserves the port of a fourth.
    pub(crate) fn start() -> Self {
        Self::start_with(|_| Vec::new())
    }

    /// Starts three masters, each with the further flags for its ID.
    pub(crate) fn start_with(flags: impl Fn(usize) -> Vec<String>) -> Self {
        Self::start_as(|| Command::new(env!("CARGO_BIN_EXE_meseta")), flags)
    }

    /// As [`Self::start_with`], with another program or environment.
    pub(crate) fn start_as(program: fn() -> Command, flags: impl Fn(usize) -> Vec<String>) -> Self {
        let ports = (0..4).map(|_| ReservedPort::new()).collect();
        let directory = tempfile::tempdir().unwrap();
        let mut masters = Self { directory, ports, program, processes: (0..4).map(|_| None).collect() };
        let peers = masters.peers();
        for id in 1..=3 {
            let more = flags(id);
            let all: Vec<&str> = more.iter().chain([&peers]).map(String::as_str).collect();
            masters.launch(id, &all);
        }
        (1..=3).for_each(|id| masters.wait_until_connected(id));
        masters
    }

    pub(crate) fn address(&self, id: usize) -> String {
        format!("127.0.0.1:{}", self.ports[id - 1].number())
    }

    pub(crate) fn peers(&self) -> String {
        let peers: Vec<_> = (1..=3).map(|id| format!("{id}={}", self.address(id))).collect();
        format!("--peers={}", peers.join(","))
    }

    pub(crate) fn work_dir(&self, id: usize) -> String {
        format!("--work_dir={}", self.directory(id).display())
    }

    pub(crate) fn directory(&self, id: usize) -> PathBuf {
        self.directory.path().join(id.to_string())
    }

    /// Starts a master again that was killed.
    pub(crate) fn restart(&mut self, id: usize) {
        self.launch(id, &[&self.peers()]);
        self.wait_until_connected(id);
    }

    pub(crate) fn launch(&mut self, id: usize, flags: &[&str]) {
        let own_id = format!("--id={id}");
        let port = format!("--port={}", self.ports[id - 1].number());
        let work_dir = self.work_dir(id);
        let common = ["master", &own_id, &port, &work_dir, "--ip=127.0.0.1", "--election_timeout=1secs"];
        self.processes[id - 1] = Some(Meseta::start_as((self.program)(), &[&common, flags].concat(), &[]));
    }

    pub(crate) fn process(&mut self, id: usize) -> &mut Meseta {
        self.processes[id - 1].as_mut().expect("the master is running")
    }

    pub(crate) fn take(&mut self, id: usize) -> Meseta {
        self.processes[id - 1].take().expect("the master was started")
    }

    fn wait_until_connected(&mut self, id: usize) {
        self.process(id).wait_for("connected to the cluster");
    }

    pub(crate) fn kill(&mut self, id: usize) {
        drop(self.processes[id - 1].take());
    }

    /// Runs `meseta cluster master` and returns its exit code, its output, and the last line of standard error.
    fn run(&self, arguments: &[&str]) -> (Option<i32>, String, String) {
        let all: Vec<_> = (1..=4).map(|id| self.address(id)).collect();
        let master = format!("--master={}", all.join(","));
        let (status, stdout, stderr) =
            Meseta::start(&[&["cluster", "master", &master], arguments].concat()).wait();
        (status.code(), stdout.join("\n"), stderr.last().cloned().unwrap_or_default())
    }

    fn succeed(&self, arguments: &[&str]) -> String {
        let (code, stdout, stderr) = self.run(arguments);
        assert_eq!(code, Some(0), "{arguments:?}: {stdout} {stderr}");
        stdout
    }

    /// Waits until the status fulfils a condition, and returns it.
    pub(crate) fn status(&self, condition: impl Fn(&Value) -> bool) -> Value {
        let start = Instant::now();
        loop {
            let (_, stdout, stderr) = self.run(&["--json"]);
            let status: Value = serde_json::from_str(&stdout).unwrap_or_default();
            if condition(&status) {
                return status;
            }
            assert!(start.elapsed() < TIMEOUT, "{status} {stderr}");
        }
    }

    pub(crate) fn leader(&self) -> usize {
        let status = self.status(|status| status["leader"].is_u64());
        status["leader"].as_u64().expect("the condition requires a leader") as usize
    }

    pub(crate) fn is_voter(status: &Value, id: usize) -> bool {
        let masters = status["masters"].as_array();
        let mut masters = masters.into_iter().flatten().filter(|master| master["id"] == id);
        masters.any(|master| master["role"] != "learner" && master["answers"] == true)
    }
}

#[test]
fn masters_are_added_removed_and_restarted_in_a_running_cluster() {
    let mut masters = Masters::start();
    let join = format!("--join={}", masters.address(1));
    masters.launch(4, &[&join]);
    masters.process(4).wait_for("waiting to be added to the cluster: run 'meseta cluster master --master=");
    let fourth = format!("4={}", masters.address(4));
    let output = masters.succeed(&["add", &fourth]);
    assert_eq!(output, format!("added master 4 at {}", masters.address(4)));
    // A repeated change is not an error.
    masters.succeed(&["add", &fourth]);
    let first = masters.leader();
    assert_eq!(masters.succeed(&["remove", &first.to_string()]), format!("removed master {first}"));
    let (status, _, stderr) = masters.take(first).wait();
    assert_eq!(status.code(), Some(0), "{stderr:?}");
    assert!(stderr.iter().any(|line| line.contains("was removed from the cluster")), "{stderr:?}");
    let second = masters.leader();
    assert_ne!(second, first);
    let table = masters.succeed(&[]);
    assert_eq!(table.lines().count(), 5, "a heading, three masters and the cluster: {table}");
    // A killed master is replaced as leader. It rejoins with the membership in its work directory.
    masters.kill(second);
    let status = masters.status(|status| status["leader"].as_u64().is_some_and(|id| id as usize != second));
    assert!(!Masters::is_voter(&status, second), "{status:#}");
    masters.launch(second, &[]);
    masters.wait_until_connected(second);
    masters.status(|status| Masters::is_voter(status, second));
    masters.succeed(&["transfer", &second.to_string()]);
    assert_eq!(masters.leader(), second);
    // A leader that receives SIGTERM transfers the leadership.
    masters.process(second).signal(Signal::SIGTERM);
    let (status, ..) = masters.take(second).wait();
    assert_eq!(status.code(), Some(0));
    assert_ne!(masters.leader(), second);
    let (code, _, error) = masters.run(&["remove", "9"]);
    assert_eq!(code, Some(1));
    assert!(error.contains("there is no master 9"), "{error}");
}

#[test]
fn a_damaged_work_directory_is_repaired_as_the_error_says() {
    let mut masters = Masters::start();
    let leader = masters.leader();
    let damaged = 1 + leader % 3;
    let peer = masters.address(leader);
    masters.kill(damaged);
    let replica = masters.directory.path().join(damaged.to_string()).join("replica");
    overwrite_files(&replica.join("journal"));
    masters.launch(damaged, &[]);
    let (status, _, stderr) = masters.take(damaged).wait();
    assert_eq!(status.code(), Some(1), "{stderr:?}");
    let error = stderr.last().expect("the error is printed");
    assert!(
        error.contains("is damaged") && error.contains("meseta cluster master repair --work_dir="),
        "{error}"
    );
    let repair = ["cluster", "master", "repair", &masters.work_dir(damaged), &format!("--from-peer={peer}")];
    let (status, stdout, stderr) = Meseta::start(&repair).wait();
    assert!(status.success(), "{stderr:?}");
    let output = stdout.join("\n");
    assert!(
        output.contains("the old data was moved to") && output.contains("Start the master now"),
        "{output}"
    );
    masters.launch(damaged, &[]);
    masters.wait_until_connected(damaged);
    masters.status(|status| Masters::is_voter(status, damaged));
}

fn overwrite_files(directory: &Path) {
    for entry in std::fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_file() {
            std::fs::write(path, vec![0xa5; 4096]).unwrap();
        }
    }
}

#[test]
fn duplicates_and_lost_work_directories_are_rejected() {
    let mut masters = Masters::start();
    let leader = masters.leader();
    // A second process uses a copy of a work directory.
    let copied = 1 + leader % 3;
    masters.kill(copied);
    let path = |name: &str| masters.directory.path().join(name).display().to_string();
    let output = std::process::Command::new("cp")
        .args(["-r", &path(&copied.to_string()), &path("copy")])
        .output()
        .unwrap();
    assert!(output.status.success());
    let work_dir = format!("--work_dir={}", path("copy"));
    let port = format!("--port={}", masters.ports[3].number());
    masters.launch(copied, &[]);
    masters.wait_until_connected(copied);
    let arguments = ["master", &work_dir, &port, "--ip=127.0.0.1"];
    let (status, _, stderr) = Meseta::start(&arguments).wait();
    assert_eq!(status.code(), Some(1));
    let error = stderr.last().expect("the error is printed");
    let expected = format!("master {copied} is already running at {}", masters.address(copied));
    assert!(error.contains(&expected), "{error}");
    // `--id` differs from the ID in the work directory.
    let (status, _, stderr) = Meseta::start(&[&arguments[..], &["--id=9"]].concat()).wait();
    assert_eq!(status.code(), Some(1));
    let expected = format!("belongs to master {copied}");
    assert!(stderr.last().is_some_and(|error| error.contains(&expected)), "{stderr:?}");
    // A work directory is lost, and the master starts with an empty one.
    masters.kill(copied);
    std::fs::remove_dir_all(masters.directory.path().join(copied.to_string())).unwrap();
    let peers = masters.peers();
    masters.launch(copied, &[&peers]);
    let (status, _, stderr) = masters.take(copied).wait();
    assert_eq!(status.code(), Some(1), "{stderr:?}");
    let remedy = format!("replace {copied} {copied}={}", masters.address(copied));
    assert!(stderr.iter().any(|line| line.contains(&remedy)), "{stderr:?}");
    assert_eq!(masters.leader(), leader, "the cluster keeps its leader");
}

#[test]
fn master_defers_unknown_tokens_until_it_has_caught_up() {
    let mut masters = Masters::start();
    masters.kill(3);
    let others = format!("--master={},{}", masters.address(1), masters.address(2));
    let (_, token, _) =
        Meseta::start(&["auth", "token", "create", &others, "--principal=ada", "--role=viewer"]).wait();
    let login = |token: &str| format!("Authorization: Bearer {token}\r\n");
    masters.kill(1);
    masters.kill(2);
    let peers = masters.peers();
    masters.launch(3, &[&peers]);
    masters.process(3).wait_for("listening on ");
    let address = masters.address(3);
    let status = |token: &str| get_with(&address, "/flags", &login(token))[9..12].to_owned();
    assert_eq!(status(&token[0]), "503");
    wait_until("the master names its problem", || get(&address, "/ready").contains("no master leads"));

    let agent_dir = format!("--work_dir={}", masters.directory.path().join("agent").display());
    let master = format!("--master={address}");
    let join_token = format!("--join_token={}", token[0]);
    let mut agent = Meseta::start(&["agent", &agent_dir, &master, &join_token, "--ip=127.0.0.1", "--port=0"]);
    agent.wait_for("cannot check this token before it has caught up");

    masters.launch(1, &[&peers]);
    wait_until("the master knows the token", || {
        let status = status(&token[0]);
        assert!(status != "401" && status != "429");
        status != "503"
    });
    let unknown = libactor::login::Token::generate().unwrap().to_string();
    wait_until("the master rejects other tokens", || status(&unknown) == "401");
    wait_until("the master is ready", || get(&address, "/ready").starts_with("HTTP/1.1 200"));
}

#[test]
fn log_of_a_stopped_master_is_printed() {
    let directory = tempfile::tempdir().unwrap();
    let (master, address) = start_master(directory.path());
    let weigh = Meseta::start(&["cluster", "role", "weight", "web", "2", &format!("--master={address}")]);
    assert!(weigh.wait().0.success());
    let work_dir = format!("--work_dir={}", directory.path().join("master").display());
    let read = |range| Meseta::start(&["cluster", "master", "log", &work_dir, range]).wait();
    assert!(!read("--from=1").0.success(), "the log of a running master is locked");
    drop(master);
    let (_, lines, errors) = read("--from=1");
    assert!(lines.iter().any(|line| line.ends_with("update the weight of web")), "{lines:?} {errors:?}");
    assert_eq!(read("--to=2").1, lines[..3]);
}

#[test]
fn idle_master_does_not_keep_the_code_of_its_start_mapped() {
    let directory = tempfile::tempdir().unwrap();
    let (master, _) = start_master(directory.path());
    let kilobytes = |field: &str| -> u64 {
        let status = std::fs::read_to_string(format!("/proc/{}/status", master.id())).unwrap();
        let line = status.lines().find_map(|line| line.strip_prefix(field)).unwrap();
        line.split_whitespace().next().unwrap().parse().unwrap()
    };
    wait_until("the master maps less than at its start", || {
        kilobytes("VmRSS:") < kilobytes("VmHWM:") * 9 / 10
    });
}
