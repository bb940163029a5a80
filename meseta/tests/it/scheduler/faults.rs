//! Health programs, drains and crashes, as operators and users see them.

use std::os::unix::fs::PermissionsExt;
use std::time::Instant;

use super::{JobsUser, TidyAgent, UNUSED_PORTS};
use crate::support::{TIMEOUT, start_agent_with, start_master};

fn wait_for_agents(user: &JobsUser, part: &str) {
    let start = Instant::now();
    loop {
        let table = user.expect(&["host"], 0, "");
        if table.contains(part) {
            return;
        }
        assert!(start.elapsed() < TIMEOUT, "{table}");
    }
}

#[test]
fn agent_gets_no_tasks_while_its_health_program_fails_or_hangs() {
    let directory = tempfile::tempdir().unwrap();
    let (_master, address) = start_master(directory.path());
    let program = directory.path().join("check");
    let install = |commands: &str| {
        let draft = directory.path().join("draft");
        std::fs::write(&draft, format!("#!/bin/sh\n{commands}\n")).unwrap();
        std::fs::set_permissions(&draft, PermissionsExt::from_mode(0o755)).unwrap();
        std::fs::rename(draft, &program).unwrap();
    };
    install("seq 100000; echo /home is missing >&2; exit 1");
    let flag = format!("--health_program={}", program.display());
    let flags = [flag.as_str(), "--health_interval=100ms", "--health_timeout=2secs"];
    let _agent = TidyAgent(Some(start_agent_with(directory.path(), &address, &flags, &[])));
    let user = JobsUser::of(&address);
    wait_for_agents(&user, "/home is missing");
    user.expect(&["submit", "--name=sim", "--", "true"], 0, "sim");
    install("sleep 600");
    wait_for_agents(&user, "did not end within");
    assert_eq!(user.until("sim", |_| true)["waiting"], "no_agents");
    install("true");
    user.expect(&["wait", "sim"], 0, "succeeded");
}

#[test]
fn stuck_drain_names_its_service_until_the_operator_gives_up() {
    let directory = tempfile::tempdir().unwrap();
    let (_master, address) = start_master(directory.path());
    let _agent = TidyAgent::start(directory.path(), &address, UNUSED_PORTS);
    let user = JobsUser::of(&address);
    user.expect(&["submit", "--name=web", "--instances=1", "--command=sleep 600", "--wait"], 0, "1/1 ready");
    user.expect(&["host", "drain", "S0"], 0, "is draining");
    wait_for_agents(&user, "moving web: waits for hosts");
    user.expect(&["status", "web"], 0, "1/1 ready");
    user.expect(&["host", "drain", "S0", "--max_grace_period=2secs", "--wait"], 0, "is drained");
}

#[test]
fn crashes_are_printed_while_the_user_waits() {
    let directory = tempfile::tempdir().unwrap();
    let (_master, address) = start_master(directory.path());
    let _agent = TidyAgent::start(directory.path(), &address, UNUSED_PORTS);
    let user = JobsUser::of(&address);
    let mut waiting =
        user.start(&["submit", "--name=web", "--instances=1", "--command=echo oops; exit 3", "--wait"]);
    waiting.wait_for("| oops");
    waiting.wait_for("'meseta logs web.0.");
    user.until("web", |job| job["state"] == "failing");
}
