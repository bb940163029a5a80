//! Jobs and array tasks by their numbers.

use serde_json::{Value, json};

use super::{JobsUser, TidyAgent, UNUSED_PORTS};
use crate::support::{get, start_master};

#[test]
fn array_tasks_are_stopped_requeued_and_signalled_by_number() {
    let directory = tempfile::tempdir().unwrap();
    let (_master, address) = start_master(directory.path());
    let _agent = TidyAgent::start(directory.path(), &address, UNUSED_PORTS);
    let user = JobsUser::of(&address);
    let command = "--command=echo run $MESETA_RESTART_COUNT; [ $MESETA_RESTART_COUNT = 1 ] || exec sleep 600";
    user.expect(&["submit", "--title=my sweep", "--array=0-9", "--hold", command], 0, "my-sweep-");
    user.expect(&["stop", "1_[3-9]"], 0, "task 1_[3-9] of job my-sweep-");
    user.expect(&["job", "release", "1"], 0, "is released");
    user.until("1", |job| job["running"] == 3);
    user.expect(&["job", "requeue", "1_0"], 0, "is requeued");
    user.expect(&["stop", "--wait", "3"], 0, "has ended");
    user.expect(&["job", "signal", "KILL", "1_2"], 0, "gets SIGKILL");
    user.expect(&["wait", "1"], 137, "8 of 10 tasks were cancelled");
    user.expect(&["logs", "1_0"], 0, "run 1");
    user.expect(&["wait", "1_0"], 64, "wait for the whole job 1");
    user.expect(&["job", "events", "1"], 0, "requeued 1 of its array tasks");
    let response = get(&address, "/meseta/v1/usage/jobs?jobs=1");
    let (_, body) = response.split_once("\r\n\r\n").unwrap();
    let page: Value = serde_json::from_str(body).unwrap();
    let states: Value = page["rows"].as_array().unwrap().iter().map(|row| row["state"].clone()).collect();
    assert_eq!(states, json!(["completed", "cancelled", "failed", "cancelled"]));
}

#[test]
fn name_with_an_index_selects_an_array_task_or_gets_advice() {
    let directory = tempfile::tempdir().unwrap();
    let (_master, address) = start_master(directory.path());
    let _agent = TidyAgent::start(directory.path(), &address, UNUSED_PORTS);
    let user = JobsUser::of(&address);
    let command = "--command=[ $MESETA_RESTART_COUNT = 1 ] || exec sleep 600";
    user.expect(&["submit", "--name=sweep", "--array=3-4", command], 0, "sweep");
    user.until("sweep", |job| job["running"] == 2);
    user.expect(&["stop", "sweep.9"], 66, "has no index 9");
    user.expect(&["job", "requeue", "sweep.3"], 0, "task 1_3 of job sweep is requeued");
    user.expect(&["stop", "--wait", "sweep.4"], 0, "task 1_4 of job sweep has ended");
    user.until("sweep", |job| job["succeeded"] == 1 && job["state"] == "stopped");
    user.expect(&["submit", "--name=one", "--hold", "--", "true"], 0, "one");
    for (line, advice) in [
        ("restart sweep.4", "with --array=INDICES"),
        ("job requeue sweep.4", "with --array=INDICES"),
        ("restart one.0", "name the whole job"),
        ("scale one 2", "neither a service nor an array"),
    ] {
        let (status, output) = user.run(&Vec::from_iter(line.split(' ')));
        assert!(status != 0 && output.contains(advice), "{line}: {output}");
    }
}
