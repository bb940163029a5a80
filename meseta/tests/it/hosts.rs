//! Commands of root on the host of a master, for daemons on other hosts. Each host is a network namespace.

use std::path::Path;
use std::process::Command;

use nix::sys::signal::Signal;

use crate::support::Meseta;

/// Two connected hosts with the addresses 10.78.0.1 and 10.78.0.2.
struct HostPair([String; 2]);

fn ip(arguments: &str) {
    let output = Command::new("ip").args(arguments.split(' ')).output().unwrap();
    assert!(output.status.success(), "ip {arguments}: {}", String::from_utf8_lossy(&output.stderr));
}

impl HostPair {
    fn create() -> Self {
        let hosts = Self([1, 2].map(|host| format!("meseta-pair-{}-{host}", std::process::id())));
        let [first, second] = &hosts.0;
        ip(&format!("netns add {first}"));
        ip(&format!("netns add {second}"));
        ip(&format!("-n {first} link add eth0 type veth peer name eth0 netns {second}"));
        for (name, host) in hosts.0.iter().zip(1..) {
            ip(&format!("-n {name} addr add 10.78.0.{host}/24 dev eth0"));
            ip(&format!("-n {name} link set lo up"));
            ip(&format!("-n {name} link set eth0 up"));
        }
        hosts
    }

    fn start(&self, host: usize, words: &str, environment: &[(&str, &str)]) -> Meseta {
        let mut command = Command::new("nsenter");
        command.args([&format!("--net=/run/netns/{}", self.0[host - 1]), env!("CARGO_BIN_EXE_meseta")]);
        Meseta::start_as(command, &Vec::from_iter(words.split(' ')), environment)
    }

    #[track_caller]
    fn expect(&self, host: usize, words: &str, status: i32) -> String {
        let (actual, stdout, stderr) = self.start(host, words, &[]).wait();
        assert_eq!(actual.code(), Some(status), "{words}: {stdout:?} {stderr:?}");
        [stdout, stderr].concat().join("\n")
    }

    fn start_master(&self, host: usize, work_dir: &Path, more: &str) -> Meseta {
        let words = format!("master --ip=10.78.0.{host} --work_dir={} {more}", work_dir.display());
        let mut master = self.start(host, &words, &[]);
        master.wait_for("listening on ");
        master
    }
}

impl Drop for HostPair {
    fn drop(&mut self) {
        for name in &self.0 {
            Command::new("ip").args(["netns", "del", name]).status().ok();
        }
    }
}

#[test]
#[ignore = "system test: needs root and iproute2"]
fn root_on_a_master_needs_no_token_for_the_daemons_of_other_hosts() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name);
    let hosts = HostPair::create();
    let peers = "--peers=1=10.78.0.1:5001,2=10.78.0.2:5002";
    let _first = hosts.start_master(1, &path("1"), &format!("--id=1 --port=5001 {peers}"));
    let token = path("1/security/master_token");
    let second_flags = format!("--id=2 --port=5002 {peers} --join_token={}", token.display());
    let _second = hosts.start_master(2, &path("2"), &second_flags);
    // A master of another cluster on the same host is of no use.
    let _foreign = hosts.start_master(1, &path("foreign"), "--port=5050");
    let agent = format!(
        "agent --ip=10.78.0.2 --master=10.78.0.2:5002 --resources=cpus:2;mem:512 --work_dir={}",
        path("agent").display()
    );
    let mut agent = hosts.start(2, &agent, &[]);
    agent.wait_for("registered agent_id=");

    // Only the agent demands a login if the master of this host leads.
    hosts.expect(1, "cluster master --master=10.78.0.1:5001 transfer 1", 0);
    hosts.expect(1, "submit --master=10.78.0.1:5001 --name=nap --instances=1 --wait -- sleep 600", 0);
    for master in ["10.78.0.1:5001", "10.78.0.2:5002"] {
        for command in [
            "host image",
            "host image prune",
            "task list",
            "cluster master",
            "auth token list",
            "status",
            "logs nap",
            "task files nap",
        ] {
            hosts.expect(1, &format!("{command} --master={master}"), 0);
        }
        hosts.expect(1, &format!("exec --master={master} --via=agent nap -- true"), 0);
        assert!(hosts.expect(1, &format!("run --master={master} -- echo hello"), 0).contains("hello"));
    }
    hosts.expect(1, "cluster master --master=10.78.0.2:5002 transfer 2", 0);
    assert!(
        hosts.expect(1, "ui --master=10.78.0.2:5002", 0).starts_with("https://10.78.0.2:5002/#/?ticket=")
    );
    assert!(hosts.expect(2, "task list --master=10.78.0.1:5050", 77).contains("a login is required"));
    agent.signal(Signal::SIGUSR1);
    agent.wait();
}
