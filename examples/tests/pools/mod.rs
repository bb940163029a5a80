//! Pools of actors whose tasks are real processes. `jobs/actors/SEMANTICS.md` names these tests.

mod faults;
mod scenarios;
mod services;

use std::net::{Shutdown, TcpListener};

use libactor::security::Security;
use libactor::{AskError, Flush, Node, NodeConfig, Pid};

use super::*;

const PROBE: &str = env!("CARGO_BIN_EXE_pool_probe");
/// Starts a child in a session of its own that holds the lock of a file, and prints the path of that file.
const START_CHILD: &str =
    "shell=exec 9>lock; flock 9; setsid sleep 600 >/dev/null 2>&1 & echo $MESOS_DIRECTORY/lock";

impl RealCluster {
    /// Starts a program for this cluster.
    fn own_as(&self, token: Option<&str>, program: &str, arguments: &[&str]) -> RunningProgram {
        let master = format!("MESOS_MASTER={}", self.address);
        let login = format!("MESETA_TOKEN={}", token.unwrap_or_default());
        RunningProgram::start("env", &[&[&*master, &login, program], arguments].concat())
    }

    fn probe(&self, steps: &[&str]) -> RunningProgram {
        self.own_as(None, PROBE, steps)
    }

    fn drain(&self, host: &str) {
        self.own_as(None, meseta().to_str().unwrap(), &["host", "drain", host]).exits_with(0);
    }

    fn command(&self, arguments: &[&str]) -> String {
        let output = Command::new(meseta())
            .args(arguments)
            .arg(format!("--master={}", self.address))
            .output()
            .unwrap();
        String::from_utf8_lossy(&output.stdout).trim().to_owned()
    }
}

impl RunningProgram {
    fn signal(&self, name: &str) {
        Self::start("sh", &["-c", &format!("kill -{name} {}", self.child.id())]).exits_with(0);
    }
}

#[track_caller]
fn assert_contains(output: &str, texts: &[&str]) {
    for text in texts {
        assert!(output.contains(text), "no '{text}' in: {output}");
    }
}

/// Returns the file that the child of [`START_CHILD`] has locked. Its process ID would belong to another namespace.
fn lock_of_child(owner: &mut RunningProgram) -> String {
    let path = owner.wait_for("shell ");
    RunningProgram::start("flock", &["--nonblock", &path, "true"]).exits_with(1);
    path
}

fn wait_until_unlocked(path: &str) {
    RunningProgram::start("flock", &[path, "true"]).exits_with(0);
}

#[test]
#[ignore = "system test: takes too long for every run"]
fn word_count_counts_a_real_text() {
    let cluster = RealCluster::start();
    let license = concat!(env!("CARGO_MANIFEST_DIR"), "/../LICENSE");
    let output = cluster.own_as(None, env!("CARGO_BIN_EXE_word_count"), &[license, license]).exits_with(0);
    assert_contains(&output, &["\n200 the\n138 or\n"]);
}

/// Sends the manual through the example, and drains a host after the first tenth.
fn run_pipeline(megabytes: u32) {
    let cluster = RealCluster::start();
    let manual = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs");
    let command = format!("exec '{}' {megabytes} '{manual}'/*/*.md", env!("CARGO_BIN_EXE_pipeline"));
    let mut owner = cluster.own_as(None, "sh", &["-c", &command]);
    owner.wait_for("sent 10%");
    cluster.drain("one");
    let output = owner.exits_with(0);
    assert_contains(&output, &["a stage has moved", &format!("all {megabytes} MB have arrived in order")]);
}

#[test]
#[ignore = "system test: takes too long for every run"]
fn pipeline_moves_a_gigabyte_through_small_tasks_during_a_drain() {
    run_pipeline(1000);
}

#[test]
#[ignore = "system test: takes too long for every run"]
fn request_that_ends_its_process_is_sent_only_three_times() {
    let cluster = RealCluster::start();
    let output = cluster.probe(&["pool=1", "poison", "add=1"]).exits_with(0);
    assert_contains(&output, &["so the request may be the cause", "sums [1]"]);
    assert_eq!(output.matches("task 0 on ").count(), 3, "{output}");
}

#[test]
fn panic_appears_at_the_owner_and_a_killed_task_returns() {
    let cluster = RealCluster::start();
    let mut owner =
        cluster.probe(&["pool=2", "add=5", "panic", "add=1", "signal=KILL", "add=1", "panic", "stay"]);
    let job = owner.wait_for("starting the job ");
    while owner.output.matches("listening at").count() < 2 || !owner.output.contains("Probe failed") {
        owner.next_line().unwrap();
    }
    let list = || cluster.command(&["job", "actors", &job]);
    let shown =
        std::iter::repeat_with(list).take(100).find(|shown| shown.contains("Probe ")).unwrap_or_else(list);
    assert_contains(&shown, &["RESTARTS", "Probe "]);
    owner.signal("TERM");
    let output = owner.exits_with(143);
    assert_contains(&output, &["sums [1, 6]", "sums [1, 7]", "was lost with its process", "task 0 on "]);
    let remote: Vec<&str> = output.lines().filter(|line| line.starts_with("[probe 0 ")).collect();
    assert_contains(&remote.concat(), &["on request", "explode", "the actor Probe failed"]);
    assert_eq!(remote.concat().matches("listening at").count(), 2, "{output}");
    assert_contains(&cluster.command(&["status", &job]), &["stop"]);
}

#[test]
fn waiting_pool_says_why_and_ctrl_c_ends_all_pools_with_their_children() {
    let cluster = RealCluster::start();
    let mut owner = cluster.probe(&["resources=cpus:1", "pool=2", START_CHILD, "pool=1"]);
    let lock = lock_of_child(&mut owner);
    let job = owner.wait_for("see 'meseta job why ").replace('\'', "");
    assert_contains(&cluster.command(&["job", "why", &job]), &["cpus"]);
    owner.signal("INT");
    owner.exits_with(130);
    assert_contains(&cluster.command(&["status", &job]), &["stop"]);
    wait_until_unlocked(&lock);
}

#[test]
#[ignore = "system test: takes too long for every run"]
fn nothing_of_a_killed_owner_is_left_after_its_lease() {
    let cluster = RealCluster::start();
    let mut owner = cluster.probe(&["lease=20", "pool=1", START_CHILD, "stay"]);
    let job = owner.wait_for("starting the job ");
    let lock = lock_of_child(&mut owner);
    drop(owner);
    wait_until_unlocked(&lock);
    let script = format!(
        "until {} status {job} --master={} | grep 'lease has expired'; do sleep 0.2; done",
        meseta().display(),
        cluster.address
    );
    RunningProgram::start("sh", &["-c", &script]).exits_with(0);
}

#[test]
#[ignore = "system test: takes too long for every run"]
fn silent_task_is_replaced_but_a_busy_one_is_not() {
    let cluster = RealCluster::start();
    let output =
        cluster.probe(&["pool=1", "add=5", "shell=sleep 20", "add=1", "signal=STOP", "add=1"]).exits_with(0);
    assert_contains(&output, &["sums [6]", "replacing task 0: it does not respond", "sums [1]"]);
}

#[test]
#[ignore = "system test: takes too long for every run"]
fn replacement_at_the_same_port_is_reachable() {
    let mut cluster = RealCluster::start();
    let port = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
    let resources = format!("--resources=cpus:2;mem:512;disk:512;ports:[{port}-{port}]");
    cluster.add(&["agent", &format!("--master={}", cluster.address), &resources], "registered agent_id=");
    let output =
        cluster.probe(&["resources=cpus:2", "pool=1", "relay", "signal=KILL", "relay"]).exits_with(0);
    assert_contains(&output, &["relayed 1 and 1", "relayed 1 and 2"]);
    assert!(!output.contains("does not respond"), "{output}");
}

#[test]
#[ignore = "system test: takes too long for every run"]
fn executable_that_the_agents_cannot_run_is_explained() {
    let cluster = RealCluster::start();
    let try_executable = |content: &[u8]| {
        let path = cluster.directory.path().join("program");
        std::fs::write(&path, content).unwrap();
        let output = cluster.probe(&[&format!("executable={}", path.display()), "pool=1"]).exits_with(1);
        output.split_once("Error: ").unwrap().1.to_owned()
    };
    let native = std::fs::read("/bin/false").unwrap();
    let patched = |old: &[u8], new: &[u8]| {
        let at = native.windows(old.len()).position(|window| window == old).unwrap();
        [&native[..at], new, &native[at + old.len()..]].concat()
    };
    // These two bytes name the processor, here a VAX.
    let foreign = [&native[..18], &[75, 0], &native[20..]].concat();
    assert_contains(&try_executable(b"\xcf\xfa\xed\xfe"), &["no executable for Linux", "--target"]);
    assert_contains(&try_executable(&foreign), &["another processor", "--target"]);
    assert_contains(&try_executable(&patched(b"GLIBC_2", b"GLIBC_9")), &["GLIBC_9", "--target"]);
    assert_contains(&try_executable(&patched(b"libc.so", b"libQ.so")), &["libQ.so", "lacks a library"]);
    assert_contains(&try_executable(&native), &["call `Program::start` first"]);
}

#[libactor::test]
async fn other_programs_cannot_send_to_a_task() {
    let cluster = RealCluster::start();
    let mut owner = cluster.probe(&["pool=1", "panic", "stay"]);
    let address: std::net::SocketAddr = owner.wait_for("listening at ").parse().unwrap();
    let foreign = Security::of_cluster(&cluster.directory.path().join("authority"), address.ip()).unwrap();
    for security in [Security::open(), foreign] {
        let node = Node::bind(NodeConfig { security, ..NodeConfig::default() }).await.unwrap();
        // A node that accepted the connection would reject the request for its unknown actor.
        assert!(matches!(node.ask(&Pid::new("any", address), Flush, TIMEOUT).await, Err(AskError::Lost(_))));
    }
    let mut socket = TcpStream::connect(address).unwrap();
    socket.write_all(b"GET /__processes__ HTTP/1.0\r\n\r\n").unwrap();
    assert_contains(&std::io::read_to_string(socket).unwrap(), &[" 403 "]);
    owner.signal("TERM");
    owner.exits_with(143);
}

/// Passes connections on, as `ssh -L` does.
fn forward(listener: TcpListener, target: String) {
    std::thread::spawn(move || {
        for near in listener.incoming().map(Result::unwrap) {
            let Ok(far) = TcpStream::connect(&target) else { return };
            for [mut from, mut to] in [[near.try_clone().unwrap(), far.try_clone().unwrap()], [far, near]] {
                std::thread::spawn(move || (std::io::copy(&mut from, &mut to), to.shutdown(Shutdown::Write)));
            }
        }
    });
}

#[test]
#[ignore = "system test: needs root"]
fn member_whose_laptop_reaches_only_the_master_owns_a_private_pool() {
    let cluster = RealCluster::start();
    RunningProgram::start("chmod", &["755", cluster.directory.path().to_str().unwrap()]).exits_with(0);
    let alice = cluster.command(&["auth", "user", "add", "alice", "--account=nobody"]);
    let bob = cluster.command(&["auth", "user", "add", "bob"]);
    let done = cluster.directory.path().join("done");
    let steps = [
        "pool=2",
        "relay",
        "shell=id -un",
        "signal=KILL",
        "panic",
        "add=1",
        "shell=echo $MESOS_TASK_ID",
        &format!("await={}", done.display()),
    ];
    let (cluster, listener, mut owner) = std::thread::scope(|scope| {
        let laptop = scope.spawn(|| {
            nix::sched::unshare(nix::sched::CloneFlags::CLONE_NEWNET).unwrap();
            RunningProgram::start("ip", &["link", "set", "lo", "up"]).exits_with(0);
            let listener = TcpListener::bind(&cluster.address).unwrap();
            let owner = cluster.own_as(Some(&alice), PROBE, &steps);
            (cluster, listener, owner)
        });
        laptop.join().unwrap()
    });
    forward(listener, cluster.address.clone());
    owner.wait_for("sums [1, 1]");
    let task = owner.wait_for("shell ");
    let enter =
        |token| cluster.own_as(Some(token), meseta().to_str().unwrap(), &["exec", &task, "--", "true"]);
    enter(&alice).exits_with(0);
    enter(&bob).exits_with(66);
    std::fs::write(done, "").unwrap();
    assert_contains(&owner.exits_with(0), &["relayed 2 and 2", "shell nobody", "] on request"]);
}
