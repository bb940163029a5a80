//! The DC/OS command line's own tests for Marathon and Metronome.

use std::path::Path;
use std::process::Command;

use crate::support::{Meseta, installed_client, start_agent_with, start_master};

#[test]
#[ignore = "nightly test: needs the DC/OS command line"]
fn tests_of_the_dcos_command_line_pass() {
    let directory = tempfile::tempdir().unwrap();
    let (_master, address) = start_master(directory.path());
    // One test kills the tasks of one host among several.
    let _agents = ["127.0.0.1", "localhost"].map(|host| {
        start_agent_with(
            &directory.path().join(host),
            &address,
            &[&format!("--hostname={host}"), "--resources=cpus:2;mem:1024;disk:1024"],
            &[],
        )
    });
    let mut dns =
        Meseta::start(&["cluster", "dns", &format!("--master={address}"), "--port=0", "--http_port=0"]);
    let dns_address = dns.wait_for(" http=");

    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../integration/tests/clients/dcos/run.py");
    let mut python = Command::new(installed_client("dcos").join("bin/python3"));
    python.arg("-B").arg(script).args([&address, &dns_address]).current_dir(directory.path());
    assert!(python.status().unwrap().success(), "the output of pytest names the failed tests");
}
