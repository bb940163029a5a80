//! Frameworks that were written for Apache Mesos, unchanged and through a new leader. `frameworks/` of the clients has their scripts.

use std::net::Ipv4Addr;
use std::process::Command;

use nix::sys::signal::Signal;

use super::apache::CLIENTS;
use super::java::library;
use super::zookeeper::Ensemble;
use crate::masters::Masters;
use crate::support::{Meseta, installed_client, start_agent_with};

const RESOURCES: &str = "--resources=cpus:4;mem:4096;disk:1024";

/// Starts the script of a framework, whose processes all end with it.
fn start_script(name: &str, arguments: &[&str]) -> Meseta {
    let mut python = Command::new("python3");
    python.arg("-B").arg(format!("{CLIENTS}/frameworks/{name}.py")).arg(installed_client("java-frameworks"));
    Meseta::start_as(python, arguments, &[("MESOS_NATIVE_JAVA_LIBRARY", &library())]).slow()
}

/// Kills the leader when the script asks for that, and waits for the script's success. Then stops the remaining tasks.
fn finish_with_new_leader(mut script: Meseta, masters: &mut Masters, agent: Meseta) {
    script.wait_for("waiting for a failover");
    let leader = masters.leader();
    masters.process(leader).signal(Signal::SIGKILL);
    script.wait_for("all done");
    assert!(script.wait().0.success());
    agent.signal(Signal::SIGUSR1);
    agent.wait();
}

#[test]
#[ignore = "nightly test: needs Flink and Java 11"]
fn flink_with_fenzo_gets_task_managers_from_two_leaders() {
    let directory = tempfile::tempdir().unwrap();
    let mut ensemble = Ensemble::start();
    let agent =
        start_agent_with(directory.path(), &ensemble.url(), &[RESOURCES, "--hostname=127.0.0.1"], &[]);
    let script = start_script("flink", &[&ensemble.url()]);
    finish_with_new_leader(script, &mut ensemble.masters, agent);
}

#[test]
#[ignore = "nightly test: needs root, Singularity and Java 11"]
fn singularity_scales_under_a_new_leader_and_shows_only_opened_sandboxes() {
    let directory = tempfile::tempdir().unwrap();
    let credentials = directory.path().join("credentials");
    std::fs::write(&credentials, "singularity secret").unwrap();
    let mut masters = Masters::start_with(|_| {
        vec!["--permissions=mesos".to_owned(), format!("--credentials={}", credentials.display())]
    });
    let addresses = [1, 2, 3].map(|id| masters.address(id)).join(",");
    // Singularity expects each agent on port 5051, so this one gets an address that no other test has.
    let [_, high, middle, low] = std::process::id().to_be_bytes();
    let ip = Ipv4Addr::new(127, high + 1, middle, low);
    let start_agent = |needs_login: bool| {
        let flags = [
            format!("--work_dir={}", directory.path().join("agent").display()),
            format!("--master={addresses}"),
            format!("--ip={ip}"),
            format!("--hostname={ip}"),
            format!("--http_credentials={}", credentials.display()),
            format!("--authenticate_http_readonly={needs_login}"),
        ];
        let arguments: Vec<&str> =
            ["agent", RESOURCES].into_iter().chain(flags.iter().map(String::as_str)).collect();
        let mut agent = Meseta::start(&arguments);
        agent.wait_for("registered agent_id=");
        agent
    };
    let closed = start_agent(true);
    let mut script = start_script("singularity", &[&addresses]);
    script.wait_for("the sandbox is closed");
    drop(closed);
    let open = start_agent(false);
    finish_with_new_leader(script, &mut masters, open);
}
