//! Health programs, drains and crashes, as operators and users see them.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;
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

/// Writes the file of a service whose instances are ready once they have created the file `ready`.
fn service_file(directory: &Path, deadline: &str, script: &str) -> String {
    let path = directory.join("web.json");
    let job = serde_json::json!({
        "name": "web", "type": "service", "instances": 3, "command": format!("{script}; exec sleep 600"),
        "readiness": { "command": "test -e ready", "interval": "1s" },
        "update": { "deadline": deadline, "max_surge": 3, "min_healthy_time": "100ms" },
    });
    std::fs::write(&path, job.to_string()).unwrap();
    path.display().to_string()
}

#[test]
fn wait_for_an_update_fails_after_a_rollback_but_not_after_scaling() {
    let directory = tempfile::tempdir().unwrap();
    let (_master, address) = start_master(directory.path());
    let _agent = TidyAgent::start(directory.path(), &address, UNUSED_PORTS);
    let user = JobsUser::of(&address);
    let gate = directory.path().join("gate");
    let file = service_file(directory.path(), "5m", &format!("ln -s {} ready", gate.display()));
    let mut waiting = user.start(&["submit", "--wait", &file]);
    waiting.wait_for("web");
    user.expect(&["scale", "web", "1"], 0, "scaled");
    std::fs::write(gate, "").unwrap();
    let (status, _, errors) = waiting.wait();
    assert!(status.success(), "{errors:?}");

    let waiting = user.start(&["submit", "--wait", &service_file(directory.path(), "5m", "true")]);
    user.until("web", |job| job["version"] == 3);
    user.expect(&["rollback", "web"], 0, "rolled back");
    let (status, _, errors) = waiting.wait();
    assert_eq!(status.code(), Some(1), "{errors:?}");
    assert!(errors.concat().contains("replaced by version 4 (rolled back"), "{errors:?}");
}

/// Writes the file of an application whose service `shop/web` is ready once it has created the file `ready`.
fn application_file(directory: &Path, script: &str, fields: &str) -> String {
    let path = directory.join("shop.toml");
    let text = format!(
        "name='shop'\n[jobs.web]\ncommand='{script}; exec sleep 600'\nupdate.min_healthy_time=0\n\
         readiness={{command='test -e ready',interval='100ms'}}\n{fields}"
    );
    std::fs::write(&path, text).unwrap();
    path.display().to_string()
}

#[test]
fn failed_up_suggests_a_rollback_unless_it_was_automatic() {
    let directory = tempfile::tempdir().unwrap();
    let (_master, address) = start_master(directory.path());
    let _agent = TidyAgent::start(directory.path(), &address, UNUSED_PORTS);
    let user = JobsUser::of(&address);
    user.expect(&["up", &application_file(directory.path(), "touch ready", "")], 0, "is ready");

    let file = application_file(directory.path(), "true", "update.deadline='2s'");
    let report = user.expect(&["up", &file], 1, "has not come up");
    assert!(!report.contains("meseta rollback"), "{report}");

    let file = application_file(directory.path(), "false", "");
    user.expect(&["up", &file, "--wait_timeout=2s"], 1, "'meseta rollback shop/web' returns to it");
}

#[test]
fn history_shows_the_end_of_a_changed_file() {
    let directory = tempfile::tempdir().unwrap();
    let (_master, address) = start_master(directory.path());
    let _agent = TidyAgent::start(directory.path(), &address, UNUSED_PORTS);
    let user = JobsUser::of(&address);
    for end in ["first", "second"] {
        let files = format!("files=[{{path='settings',content='{end:>200}'}}]");
        user.expect(&["up", &application_file(directory.path(), "touch ready", &files)], 0, "is ready");
    }
    user.expect(&["job", "history", "shop/web"], 0, "second");
}

#[test]
fn waiting_up_and_restart_fail_if_their_version_is_replaced() {
    let directory = tempfile::tempdir().unwrap();
    let (_master, address) = start_master(directory.path());
    let _agent = TidyAgent::start(directory.path(), &address, UNUSED_PORTS);
    let user = JobsUser::of(&address);
    // Only the first instance ever becomes ready.
    let script = format!("mkdir {}/once && touch ready", directory.path().display());
    user.expect(&["up", &application_file(directory.path(), &script, "")], 0, "is ready");
    let file = application_file(directory.path(), "true", "");

    for (version, words) in [(2, ["restart", "--wait", "shop/web"]), (4, ["up", "-f", file.as_str()])] {
        let waiting = user.start(&words);
        user.until("shop/web", |job| job["version"] == version);
        user.expect(&["rollback", "shop/web"], 0, "rolled back");
        let (status, _, errors) = waiting.wait();
        assert_eq!(status.code(), Some(1), "{errors:?}");
        let problem = format!("version {version} of shop/web was replaced");
        assert!(errors.concat().contains(&problem), "{errors:?}");
    }
}

#[test]
fn failed_update_shows_the_output_of_the_faulty_instance_once() {
    let directory = tempfile::tempdir().unwrap();
    let (_master, address) = start_master(directory.path());
    let _agent = TidyAgent::start(directory.path(), &address, UNUSED_PORTS);
    let user = JobsUser::of(&address);
    user.expect(&["submit", "--wait", &service_file(directory.path(), "5m", "touch ready")], 0, "3/3 ready");
    for fault in ["sleep 600", "sleep 1; exit 3"] {
        let script =
            format!("echo index $MESETA_INDEX; if [ $MESETA_INDEX = 1 ]; then {fault}; fi; touch ready");
        let file = service_file(directory.path(), "5s", &script);
        let report = user.expect(&["submit", "--wait", &file], 1, "| index 1");
        assert_eq!(report.matches("| index").count(), 1, "{report}");
    }
}

#[test]
fn status_tells_apart_hosts_with_the_same_name() {
    let directory = tempfile::tempdir().unwrap();
    let (_master, address) = start_master(directory.path());
    let _agents =
        ["a", "b"].map(|name| TidyAgent::start(&directory.path().join(name), &address, UNUSED_PORTS));
    let user = JobsUser::of(&address);
    user.expect(
        &["submit", "--name=pair", "--nodes=2", "--wait_all_ranks", "--wait", "--", "true"],
        0,
        "pair",
    );
    assert!(user.expect(&["status", "pair"], 0, "-S0 ").contains("-S1 "));
}

#[test]
fn job_on_two_nodes_needs_both_ranks_unless_it_ends_with_rank_0() {
    let directory = tempfile::tempdir().unwrap();
    let (_master, address) = start_master(directory.path());
    let _agents =
        ["a", "b"].map(|name| TidyAgent::start(&directory.path().join(name), &address, UNUSED_PORTS));
    let user = JobsUser::of(&address);
    let gate = directory.path().join("gate");
    let command =
        format!("--command=[ $RANK = 0 ] || until [ -e {} ]; do sleep 0.1; done; exit $RANK", gate.display());
    user.expect(&["submit", "--name=ray", "--nodes=2", "--end_with_rank_0", &command], 0, "ray");
    user.expect(&["submit", "--name=both", "--nodes=2", &command], 0, "both");
    user.expect(&["wait", "ray"], 0, "succeeded");
    user.until("both", |job| {
        job["tasks"].as_array().unwrap().iter().any(|task| task["state"] == "TASK_FINISHED")
    });
    std::fs::write(gate, "").unwrap();
    user.expect(&["wait", "both"], 1, "rank 1");
}

/// Returns the tasks that have written to a file, in the order in which they have taken turns.
fn writers(file: &Path) -> Vec<String> {
    let mut lines =
        Vec::from_iter(std::fs::read_to_string(file).unwrap_or_default().lines().map(str::to_owned));
    lines.dedup();
    lines
}

/// Submits the job `count`, which writes the ID of its task to `log` until `gate` exists, and waits for the first line.
fn submit_writer(user: &JobsUser, directory: &Path) {
    let script = format!(
        "--command=cd {}; until [ -e gate ]; do echo $MESOS_TASK_ID >>log; sleep 0.05; done",
        directory.display()
    );
    user.expect(&["submit", "--name=count", &script], 0, "count");
    user.until("count", |_| !writers(&directory.join("log")).is_empty());
}

/// Reports whether a process with this text in its command line has got SIGSTOP.
fn is_suspended(command: &str) -> bool {
    std::fs::read_dir("/proc").unwrap().flatten().any(|process| {
        let read = |name| std::fs::read_to_string(process.path().join(name)).unwrap_or_default();
        read("cmdline").contains(command) && read("status").contains("T (stopped)")
    })
}

const SHORT_PINGS: [&str; 2] = ["--agent_ping_timeout=2secs", "--max_agent_ping_timeouts=5"];

#[test]
#[ignore = "system test: takes too long for every run"]
fn task_of_a_silent_agent_pauses_before_it_is_replaced() {
    let directory = tempfile::tempdir().unwrap();
    let (_master, address) = crate::support::start_master_with(directory.path(), &SHORT_PINGS);
    let silent = TidyAgent::start(&directory.path().join("a"), &address, UNUSED_PORTS);
    let user = JobsUser::of(&address);
    submit_writer(&user, directory.path());
    let _other = TidyAgent::start(&directory.path().join("b"), &address, UNUSED_PORTS);
    let log = directory.path().join("log");
    silent.0.as_ref().unwrap().signal(super::Signal::SIGSTOP);
    user.until("count", |_| writers(&log).len() > 1);
    silent.0.as_ref().unwrap().signal(super::Signal::SIGCONT);
    user.until("count", |_| user.expect(&["host"], 0, "").matches(" active ").count() == 2);
    std::fs::write(directory.path().join("gate"), "").unwrap();
    user.expect(&["wait", "count"], 0, "succeeded");
    assert_eq!(writers(&log).len(), 2, "{:?}", writers(&log));
}

#[test]
#[ignore = "system test: takes too long for every run"]
fn paused_task_continues_if_it_was_not_replaced() {
    let directory = tempfile::tempdir().unwrap();
    let (_master, address) = crate::support::start_master_with(directory.path(), &SHORT_PINGS);
    let agent = TidyAgent::start(directory.path(), &address, UNUSED_PORTS);
    let user = JobsUser::of(&address);
    submit_writer(&user, directory.path());
    agent.0.as_ref().unwrap().signal(super::Signal::SIGSTOP);
    user.until("count", |job| job["tasks"][0]["state"] == "TASK_UNREACHABLE");
    let is_stopped = is_suspended(&format!("cd {};", directory.path().display()));
    agent.0.as_ref().unwrap().signal(super::Signal::SIGCONT);
    assert!(is_stopped);
    std::fs::write(directory.path().join("gate"), "").unwrap();
    user.expect(&["wait", "count"], 0, "succeeded");
    assert_eq!(writers(&directory.path().join("log")).len(), 1);
}

#[test]
#[ignore = "system test: takes too long for every run"]
fn stopped_master_pauses_no_task() {
    let directory = tempfile::tempdir().unwrap();
    let (master, address) = crate::support::start_master_with(directory.path(), &SHORT_PINGS);
    let _agent = TidyAgent::start(directory.path(), &address, UNUSED_PORTS);
    submit_writer(&JobsUser::of(&address), directory.path());
    drop(master);
    // Three hundred lines take twice as long as the lease.
    let lines = || std::fs::read_to_string(directory.path().join("log")).unwrap().lines().count();
    let start = Instant::now();
    while lines() < 300 {
        assert!(start.elapsed() < 5 * TIMEOUT, "the task has paused after {} lines", lines());
        std::thread::sleep(std::time::Duration::from_millis(100));
    }
}
