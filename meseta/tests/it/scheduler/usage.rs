//! `meseta team usage`, from the agent's measurements to the databases of several masters.

use serde_json::{Value, json};

use super::{JobsUser, TidyAgent, UNUSED_PORTS};
use crate::masters::Masters;
use crate::support::{get, start_agent_with, start_master, wait_until};

/// Computes for one second of CPU time, and then holds 40 MB for longer than the interval of the agent's samples.
const WORK: &str = "(ulimit -t 1; while :; do :; done); dd if=/dev/zero bs=40M count=1 | sleep 6";

/// The CPU time of a process with `ulimit -t 1`, in milliseconds. The kernel enforces that limit by sampled ticks, which
/// are inexact on a busy host.
const ONE_CPU_SECOND: std::ops::Range<u64> = 500..1900;

fn records(user: &JobsUser) -> Vec<Value> {
    serde_json::from_value(user.json(&["team", "usage", "--tasks", "-o", "json"])).unwrap()
}

#[test]
fn usage_has_the_measurements_of_tasks_and_pods_after_their_jobs_are_removed() {
    let directory = tempfile::tempdir().unwrap();
    let (_master, address) = start_master(directory.path());
    let _agent = TidyAgent::start(directory.path(), &address, UNUSED_PORTS);
    let user = JobsUser::of(&address);
    let path = directory.path().join("pod.json");
    let sidecars = json!([{ "name": "proxy", "command": "sleep 600" }]);
    let pod = json!({ "name": "pod", "type": "batch", "command": WORK, "sidecars": sidecars });
    std::fs::write(&path, pod.to_string()).unwrap();
    user.expect(&["submit", path.to_str().unwrap()], 0, "");
    user.expect(&["submit", "--name=large", "--cpus=4", "--mem=2GB", "--command", WORK], 0, "");
    for name in ["pod", "large"] {
        user.until(name, |job| job["state"] == "succeeded");
        user.expect(&["job", "rm", name], 0, "");
    }
    let tasks = records(&user);
    assert_eq!(tasks.len(), 2);
    for task in tasks {
        assert!(ONE_CPU_SECOND.contains(&task["used"]["cpu_ms"].as_u64().unwrap()), "{task}");
        assert!((40 << 20..400 << 20).contains(&task["used"]["peak_mem_bytes"].as_u64().unwrap()), "{task}");
    }
    let table = user.expect(&["team", "usage"], 0, "of 2GB memory");
    assert!(table.contains("of 4 CPUs") && !table.contains("pod used"), "{table}");
    user.expect(
        &["team", "usage", "--by=team,job", "--job=pod", "-o", "csv"],
        0,
        "gpu_used\ndefault,pod,1,0,0.0",
    );
    user.expect(&["cluster", "simulate", "--add_nodes=2"], 0, "2 on 3 agents");
    user.expect(&["cluster", "simulate", "--weight=ml=2"], 64, "no job belongs to 'ml'");
    user.expect(&["team", "usage", "--by=day,month"], 64, "only one of");
    assert!(get(&address, "/meseta/v1/usage?taem=ml").contains("unknown parameter"));
}

#[test]
fn usage_survives_a_failover_to_masters_that_were_down_or_have_no_database() {
    let directory = tempfile::tempdir().unwrap();
    let mut masters = Masters::start();
    let all = [1, 2, 3].map(|id| masters.address(id)).join(",");
    let _agent = TidyAgent::start(directory.path(), &all, UNUSED_PORTS);
    let user = JobsUser::of(&all);
    let leader = masters.leader();
    let absent = 1 + leader % 3;
    let emptied = 1 + absent % 3;
    let has_tasks = |address: &str, count: u32| {
        let report = get(address, "/meseta/v1/usage");
        report.contains(&format!(r#""tasks":{count},"#)) && report.contains(r#""warnings":[]"#)
    };
    masters.kill(absent);
    user.expect(&["submit", "--array=1-5", "--wait", "--", "true"], 0, "5 succeeded");
    assert!(has_tasks(&masters.address(emptied), 5));
    wait_until("the records must leave the store", || {
        get(&masters.address(masters.leader()), "/store/keys?prefix=accounting/outbox")
            .contains(r#""keys":[]"#)
    });
    masters.kill(leader);
    masters.restart(absent);
    wait_until("the returned master must copy the records", || has_tasks(&masters.address(absent), 5));
    masters.kill(emptied);
    std::fs::remove_file(masters.directory(emptied).join("accounting.db")).unwrap();
    masters.restart(emptied);
    user.expect(&["submit", "--wait", "--", "true"], 0, "1 succeeded");
    wait_until("the emptied master must copy the records", || has_tasks(&masters.address(emptied), 6));
    assert_eq!(records(&user).len(), 6);
}

#[test]
fn cpu_time_of_a_short_task_is_measured_without_cgroups() {
    let directory = tempfile::tempdir().unwrap();
    let (_master, address) = start_master(directory.path());
    let flags = ["--resources=cpus:2;mem:1024", "--launcher=posix", "--isolation=posix/cpu,posix/mem"];
    let _agent = TidyAgent(Some(start_agent_with(directory.path(), &address, &flags, &[])));
    let user = JobsUser::of(&address);
    user.expect(&["submit", "--wait", "--command=(ulimit -t 1; while :; do :; done); true"], 0, "succeeded");
    let task = records(&user).remove(0);
    assert!(ONE_CPU_SECOND.contains(&task["used"]["cpu_ms"].as_u64().unwrap()), "{task}");
}

#[test]
fn agent_that_does_not_switch_users_runs_the_job_of_an_unknown_account() {
    let directory = tempfile::tempdir().unwrap();
    let (_master, address) = start_master(directory.path());
    let flags = ["--resources=cpus:2;mem:1024", "--no-switch_user"];
    let _agent = TidyAgent(Some(start_agent_with(directory.path(), &address, &flags, &[])));
    let user = JobsUser::of(&address);
    user.expect(&["submit", "--wait", "--user=only-a-name", "--command=true"], 0, "succeeded");
    assert_eq!(records(&user)[0]["account"], "only-a-name");
}
