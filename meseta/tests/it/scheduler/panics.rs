//! Jobs that make the scheduler panic. `MESETA_MASTER_PROGRAM` selects another build for the masters, such as a release.

use std::process::Command;

use serde_json::{Value, json};

use super::{JobsUser, TidyAgent, UNUSED_PORTS};
use crate::masters::Masters;
use crate::support::{Meseta, get};

fn master_with_planted_panic() -> Command {
    let program = std::env::var_os("MESETA_MASTER_PROGRAM");
    let mut command = Command::new(program.unwrap_or_else(|| env!("CARGO_BIN_EXE_meseta").into()));
    command.env("MESETA_PLANTED_PANIC", "FAULT");
    command
}

fn task_ids(user: &JobsUser, service: &str) -> Vec<Value> {
    let job = user.until(service, |job| job["healthy"] == 2);
    job["tasks"].as_array().unwrap().iter().map(|task| task["id"].clone()).collect()
}

#[test]
fn job_that_makes_the_scheduler_panic_is_set_aside_and_the_cluster_continues() {
    let directory = tempfile::tempdir().unwrap();
    let mut masters = Masters::start_as(master_with_planted_panic, |_| Vec::new());
    let addresses = [1, 2, 3].map(|id| masters.address(id)).join(",");
    let agent = TidyAgent::start(directory.path(), &addresses, UNUSED_PORTS);
    let user = JobsUser::of(&addresses);
    let submit = |job: Value| {
        let path = directory.path().join("job.json");
        std::fs::write(&path, job.to_string()).unwrap();
        user.expect(&["submit", path.to_str().unwrap()], 0, "");
    };
    submit(json!({ "name": "web", "type": "service", "instances": 2, "command": "sleep 600" }));
    let tasks = task_ids(&user, "web");
    let leader = masters.leader();

    // The dependency ensures that the faulty jobs are stored before they cause a panic.
    let gate = directory.path().join("gate");
    let command = format!("until [ -e {} ]; do sleep 0.1; done", gate.display());
    submit(json!({ "name": "gate", "type": "batch", "command": command }));
    for site in ["launch", "end", "nowhere"] {
        submit(
            json!({ "name": site, "type": "batch", "command": "true", "after": ["gate"], "env": { "FAULT": site } }),
        );
    }
    std::fs::write(gate, "").unwrap();
    for site in ["launch", "end"] {
        user.until(site, |job| job["state"] == "paused");
        user.expect(&["status", site], 0, &format!("planted panic: {site}"));
    }
    user.until("nowhere", |job| job["state"] == "succeeded");
    user.expect(&["submit", "--wait", "--", "true"], 0, "succeeded");
    assert_eq!(task_ids(&user, "web"), tasks);
    masters.status(|status| (1..=3).all(|id| Masters::is_voter(status, id)));
    assert_eq!(masters.leader(), leader);

    masters.kill(leader);
    masters.status(|status| status["leader"].is_u64() && status["leader"] != leader);
    user.expect(&["submit", "--wait", "--", "true"], 0, "succeeded");
    user.expect(&["status", "launch"], 0, "planted panic: launch");
    assert_eq!(task_ids(&user, "web"), tasks);
    user.expect(&["job", "rm", "end", "--wait"], 0, "");
    user.expect(&["job", "rm", "launch", "--wait"], 0, "");
    submit(json!({ "name": "launch", "type": "batch", "command": "true" }));
    user.expect(&["wait", "launch"], 0, "succeeded");

    drop(agent);
    let successor = masters.take(masters.leader());
    successor.signal(nix::sys::signal::Signal::SIGKILL);
    let (_, _, log) = successor.wait();
    assert!(!log.concat().contains("planted panic: launch"), "the new leader must find the mark: {log:#?}");
}

#[test]
fn faulty_job_has_its_own_result_in_a_list_and_a_repeated_stop_reaches_all() {
    let directory = tempfile::tempdir().unwrap();
    let work_dir = format!("--work_dir={}", directory.path().display());
    let arguments = ["master", &work_dir, "--ip=127.0.0.1", "--port=0"];
    let mut master = Meseta::start_as(master_with_planted_panic(), &arguments, &[]);
    let address = master.address().to_string();
    let user = JobsUser::of(&address);
    for site in ["nowhere", "stop", "view"] {
        user.expect(
            &["submit", "--hold", "--name", site, &format!("--env=FAULT={site}"), "--", "true"],
            0,
            "",
        );
    }
    let response = get(&address, "/meseta/v1/jobs/statuses?names=view");
    assert!(response.starts_with("HTTP/1.1 200") && response.contains("planted panic: view"), "{response}");

    user.expect(&["stop", "nowhere", "stop"], 1, "planted panic: stop");
    user.expect(&["stop", "--wait", "nowhere", "stop"], 0, "job nowhere has ended");
}
