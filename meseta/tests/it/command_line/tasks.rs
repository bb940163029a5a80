//! `ps`, `logs`, `kill`, `cp` and `top`.

use std::net::{TcpListener, TcpStream};
use std::{fs, io, thread};

use nix::sys::signal::Signal;
use serde_json::Value;

use super::Workplace;
use crate::drivers::start_foreign_task;
use crate::support::{get_with, start_master_with, wait_until};

#[test]
fn failed_task_is_found_and_read_after_a_crash_of_its_agent() {
    let mut place = Workplace::start();
    let script = "seq 100; echo oops >&2; mkdir -p out/sub; cp /bin/sh 'out/sub/a b'; ln -s /etc/passwd out/link; exit 3";
    place.task("nightly", script).wait();
    place.restart_agent(&[]);
    assert_eq!(place.succeed("task list --no-headers"), "");
    assert_eq!(place.succeed("task ls --filter state=failed -o name"), place.task_id("nightly"));
    assert!(place.succeed("task show night").contains("status 3"));
    assert!(place.succeed("task list -aoyaml").contains("\n  host: node1\n"));
    let (_, stdout, stderr) = place.spawn("logs -fn2 night", &[]).wait();
    assert_eq!((stdout.join(" "), stderr.join(" ")), ("99 100".into(), "oops".into()));
    assert_eq!(place.succeed("task files nightly out -o name"), "link\nsub");
    place.fail(&format!("task cp nightly:out {}", place.path("")), 0, "skipped: out/link");
    assert!(fs::read(place.path("out/sub/a b")).unwrap() == fs::read("/bin/sh").unwrap());
    assert_eq!(place.succeed("task cp nightly:stderr -"), "oops");
    place.fail("task cp nightly:out/link -", 77, "inaccessible");
    place.fail("task files nightly ../..", 77, "inaccessible");
    place.fail("task cp nightly:none -", 66, "has no file 'none'");
    place.fail("logs weekly", 66, "unknown task 'weekly'");
    fs::remove_dir_all(place.path("agent/slaves")).unwrap();
    place.fail("logs nightly", 66, "The sandbox was removed");
}

#[test]
fn several_tasks_are_followed_until_they_are_killed() {
    let place = Workplace::start();
    let script = "trap 'echo bye; exit' TERM; echo hello; sleep 1000 & wait";
    let _first = [place.task("web-1", script), place.task("web-10", script)];
    let mut logs = place.spawn("logs -f web", &[]);
    let mut watch = place.spawn("task list --watch", &[]);
    logs.wait_for("| hello");
    logs.wait_for("| hello");
    watch.wait_for("web-10.0.");
    let _later = place.task("web-2", script);
    let [one, ten, two] = ["web-1", "web-10", "web-2"].map(|job| place.task_id(job));
    logs.wait_for(&format!("{two} | hello"));
    watch.wait_for(&two);
    let top: Value = serde_json::from_str(&place.succeed("cluster top tasks -o json")).unwrap();
    assert!(top[2]["usage"]["mem_rss_bytes"].as_u64() > Some(0), "{top}");
    place.fail("task kill web", 64, "'web' matches 3 tasks");
    assert_eq!(place.succeed(&format!("task kill {one} --grace-period=1m")), format!("task {one} is killed"));
    assert_eq!(place.succeed(&format!("task kill {one}")), format!("task {one} has already ended: killed"));
    assert_eq!(place.succeed("task list -o name --sort-by=id --host=node1"), format!("{two}\n{ten}"));
    place.succeed("task kill --all web --grace-period=1m");
    let (status, mut lines, _) = logs.wait();
    lines.sort();
    let expected = [one, ten, two].map(|id| [format!("{id} | bye"), format!("{id} | hello")]);
    assert_eq!((status.code(), lines), (Some(0), expected.concat()));
}

/// The files of a task that has ended are always read through the master.
#[test]
fn rotated_output_is_read_through_the_master() {
    let place = Workplace::start_with(&[], &["--max_stdout_size=256KB"]);
    place.task("long", "seq 60000; until [ -e stdout.1 ]; do sleep 0.1; done; seq 60001 60010").wait();
    let numbers =
        |first| (first..=60010).map(|number: u32| number.to_string()).collect::<Vec<_>>().join("\n");
    assert!(place.succeed("logs long -n 30000") == numbers(30011));
}

#[test]
fn files_and_kills_need_the_permission_of_master_and_agent() {
    let deny = |name| {
        format!(
            r#"--acls={{"access_sandboxes":[{{"principals":{{"values":["{name}"]}},"users":{{"type":"NONE"}}}}]}}"#
        )
    };
    let place = Workplace::start_with(
        &["--permissions=mesos", &deny("mia"), "--no-authenticate_http_readonly"],
        &[&deny("al")],
    );
    for (principal, role) in [("mia", "viewer"), ("al", "framework"), ("owner", "framework")] {
        place.log_in(principal, role);
    }
    let job = place.task("private --context=owner", "echo secret; sleep 1000");
    wait_until("the task has written", || place.succeed("logs private --context=owner") == "secret");
    for other in ["mia", "al"] {
        place.fail(&format!("task kill private.0 --context={other}"), 77, "teardown_frameworks");
    }
    place.succeed("--context owner task kill private.0");
    job.wait();
    for other in ["mia", "al"] {
        place.fail(&format!("logs private --context={other}"), 77, "access_sandboxes");
    }
    let anonymous = get_with(&place.address, "/meseta/v1/sandbox/read", "Via: proxy\r\n");
    assert!(anonymous.contains("needs a login"), "{anonymous}");
}

/// Forwards the connections of nodes and of executors to a port, and drops those of HTTP clients.
fn firewall(listener: &TcpListener, port: u16) {
    for client in listener.incoming().flatten() {
        let mut start = [0; 4];
        if client.peek(&mut start).is_ok()
            && ![b"GET ", b"POST"].contains(&&start)
            && let Ok(agent) = TcpStream::connect(("127.0.18.1", port))
        {
            for (from, to) in [(&client, &agent), (&agent, &client)] {
                let mut from = from.try_clone().unwrap();
                let mut to = to.try_clone().unwrap();
                thread::spawn(move || io::copy(&mut from, &mut to));
            }
        }
    }
}

#[test]
fn output_of_a_hidden_agent_is_followed_through_rotations() {
    let listener = TcpListener::bind("127.0.18.2:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    thread::spawn(move || firewall(&listener, port));
    let flags = [
        "--insecure",
        &format!("--port={port}"),
        "--ip=127.0.18.1",
        "--advertise_ip=127.0.18.2",
        "--max_stdout_size=256KB",
    ];
    let place = Workplace::start_with(&["--insecure"], &flags);
    let gate = place.path("gate");
    let script = format!(
        "seq 40000; until [ -e {gate} ]; do sleep 0.1; done; seq 40001 60000; until [ -e stdout.1 ]; do sleep 0.1; done; echo 60001"
    );
    let mut job = place.task("hidden", &script);
    let mut logs = place.spawn("logs -f hidden", &[]);
    logs.wait_for("40000");
    job.wait_for("40000");
    assert!(place.succeed("task cp hidden:stdout -").ends_with("\n40000"));
    fs::write(gate, "").unwrap();
    for (status, lines, errors) in [logs.wait(), job.wait()] {
        assert!(
            status.success() && lines.into_iter().eq((1..=60001).map(|line| line.to_string())),
            "{errors:?}"
        );
    }
}

#[test]
fn logs_continue_after_a_crash_of_the_master() {
    let mut place = Workplace::start_with(&["--ip=127.0.18.3"], &[]);
    let _job = place.task("steady", "trap 'echo after; exit' TERM; echo before; sleep 1000 & wait");
    let mut logs = place.spawn("logs -f steady", &[]);
    logs.wait_for("before");
    place.master.signal(Signal::SIGKILL);
    logs.wait_for("lost connection to the master");
    let port = format!("--port={}", place.address.rsplit(':').next().unwrap());
    place.master = start_master_with(place.directory.path(), &["--ip=127.0.18.3", &port]).0;
    wait_until("the agent is back", || place.succeed("task list -o name").starts_with("steady.0."));
    place.succeed("task kill steady.0 --grace-period=1m");
    let (status, lines, errors) = logs.wait();
    assert_eq!((status.code(), lines.join(" ")), (Some(0), "before after".into()), "{errors:?}");
}

#[test]
fn detached_task_is_a_job_for_all_commands() {
    let place = Workplace::start();
    place.succeed("run --detach --name=away sleep 1000");
    wait_until("the task runs", || place.succeed("task list away").contains("running"));
    assert_eq!(place.succeed("exec away echo -h --version"), "-h --version");
    place.succeed("submit --name=held --hold -- true");
    place.fail("task kill held", 66, "'meseta stop held'");
    place.fail("task kill away typo", 66, "unknown task 'typo'");
    assert!(place.succeed("jobs").contains("running"));
    assert!(place.succeed("__complete -- stop a").starts_with("away"));
    assert_eq!(place.succeed("stop away --wait"), "job away has ended");
    let _namesake = start_foreign_task(&place.address, "away");
    assert_eq!(place.succeed("task kill away"), "task away is killed");
}

#[test]
fn tasks_that_the_master_has_forgotten_are_read_by_the_history_of_their_job() {
    let acls = r#"--acls={"access_sandboxes":[{"principals":{"values":["mia"]},"users":{"type":"NONE"}}]}"#;
    let place =
        Workplace::start_with(&["--max_completed_tasks_per_framework=1", "--permissions=mesos", acls], &[]);
    place.succeed("submit --name=tick --every=100h -- echo tock");
    wait_until("the first run has ended", || place.succeed("status tick").contains("1 succeeded"));
    place.succeed("submit --name=sim --array=0-2 --wait -- printenv MESETA_INDEX");
    place.succeed("submit --name=sim2 --wait -- echo other");
    wait_until("only one task is left", || place.succeed("task list -a -o name").lines().count() == 1);
    assert_eq!(place.succeed("logs sim --no-prefix"), "0\n1\n2");
    assert_eq!(place.succeed("task cp sim.1:stdout -"), "1");
    assert_eq!([place.succeed("logs tick"), place.succeed("task cp tick:1:stdout -")], ["tock"; 2]);
    place.log_in("mia", "viewer");
    place.fail("logs sim --context=mia", 77, "access_sandboxes");
}

#[test]
fn kill_succeeds_if_the_master_forgets_the_task_at_once() {
    let place = Workplace::start_with(&["--max_completed_tasks_per_framework=1"], &[]);
    let mut job = place.task("pair --array=0-1", "sleep 1000");
    job.wait_for_start();
    assert_eq!(place.succeed("task kill --all pair.").lines().count(), 2);
}
