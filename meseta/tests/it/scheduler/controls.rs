//! Time limits, holds and the queue, as users control them.

use super::*;

#[test]
fn running_tasks_get_a_new_time_limit_after_a_restart_of_their_agent() {
    let directory = tempfile::tempdir().unwrap();
    let (_master, address) = start_master_with(directory.path(), &["--jobs_max_time=2h"]);
    let mut first_agent = TidyAgent::start(directory.path(), &address, UNUSED_PORTS);
    let user = JobsUser::of(&address);
    let pod = directory.path().join("pod.toml");
    let lines = "name='pod'\ntype='batch'\ncommand='sleep 600'\nsidecars=[{name='s',command='sleep 600'}]";
    std::fs::write(&pod, lines).unwrap();
    user.expect(&["submit", pod.to_str().unwrap()], 0, "");
    let script = "--command=trap 'exit 7' USR1; echo ready; sleep 600 & wait";
    user.expect(&["submit", "--name=warned", "--signal=USR1@1h", script], 0, "");
    user.start(&["logs", "-f", "warned"]).wait_for("ready");
    assert_eq!(user.until("pod", |job| job["running"] == 1)["spec"]["time_limit"], "2hrs");
    for name in ["pod", "warned"] {
        user.expect(&["job", "set", name, "--time_limit=3h"], 0, "is changed");
        user.until(name, |job| job["events"].to_string().contains("has its new time limit"));
    }

    drop(first_agent.0.take());
    user.expect(&["job", "set", "pod", "--time_limit=1s"], 0, "is changed");
    user.expect(&["job", "set", "warned", "--time_limit=3601s"], 0, "is changed");
    let _agent = TidyAgent::start(directory.path(), &address, UNUSED_PORTS);
    user.expect(&["wait", "pod"], 124, "timed out after 1secs");
    user.expect(&["wait", "warned"], 7, "");
}

#[test]
fn queue_shows_waiting_and_held_jobs() {
    let directory = tempfile::tempdir().unwrap();
    let (_master, address) = start_master(directory.path());
    let _agent = TidyAgent::start(directory.path(), &address, UNUSED_PORTS);
    let user = JobsUser::of(&address);
    user.expect(&["submit", "--name=hog", "--cpus=8", "--time_limit=1h", "--", "sleep", "600"], 0, "");
    user.until("hog", |job| job["running"] == 1);
    for name in ["--name=a", "--name=b"] {
        user.expect(&["submit", name, "--time_limit=90m", "--", "true"], 0, "");
    }
    user.expect(&["job", "hold", "a"], 0, "job a is held");
    user.until("b", |job| job["queue"]["position"] == 1 && job["queue"]["estimated_start"].is_number());
    user.expect(&["job", "queue", "--filter=job=b", "--filter=place=1"], 0, "90m");
    user.expect(&["job", "queue", "--filter=job=a"], 0, "held");
    user.expect(&["job", "plan", "--", "true"], 1, "no task would start now");
    user.expect(&["stop", "hog"], 0, "");
    user.expect(&["wait", "b"], 0, "succeeded");
    user.expect(&["job", "why", "a"], 0, "is held");
    user.expect(&["job", "release", "a", "--wait"], 0, "succeeded");
}

#[test]
fn task_with_a_sidecar_is_warned_before_its_time_limit() {
    let directory = tempfile::tempdir().unwrap();
    let (_master, address) = start_master(directory.path());
    let _agent = TidyAgent::start(directory.path(), &address, UNUSED_PORTS);
    let user = JobsUser::of(&address);
    let path = directory.path().join("pod.json");
    let file = json!({
        "name": "pod", "type": "batch", "command": "trap 'exit 7' USR1; echo ready; sleep 600 & wait",
        "signal": "USR1@1h", "time_limit": "2h", "sidecars": [{ "name": "s", "command": "sleep 600" }],
    });
    std::fs::write(&path, file.to_string()).unwrap();
    user.expect(&["submit", path.to_str().unwrap()], 0, "");
    user.start(&["logs", "-f", "pod"]).wait_for("ready");
    user.expect(&["job", "set", "pod", "--time_limit=3601s"], 0, "is changed");
    user.expect(&["wait", "pod"], 7, "");
}
