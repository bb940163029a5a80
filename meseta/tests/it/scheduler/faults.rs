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
