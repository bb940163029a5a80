//! Files that come back from a sandbox as one stream.

use std::fs;
use std::io::Read as _;
use std::os::unix::fs::PermissionsExt as _;
use std::process::{Command, Stdio};

use super::{PROGRAM, Workplace};
use crate::support::{SIDECARS, get, wait_until};

const NO_RELAY: &str = r#"--firewall_rules={"disabled_endpoints": {"paths": ["/master/meseta/v1/sandbox/list", "/master/meseta/v1/sandbox/archive"]}}"#;
const ONLY_RELAY: &str = r#"--firewall_rules={"disabled_endpoints": {"paths": ["/slave(1)/files/list", "/slave(1)/files/archive"]}}"#;
/// Number of attempts for a step that an overloaded host can disturb.
const ATTEMPTS: usize = 8;

fn run_to_end(place: &Workplace, name: &str, script: &str) {
    let (status, _, errors) = place
        .spawn(&format!("submit --cpus=0.1 --mem=256MB --wait --name={name} --command"), &[script])
        .slow()
        .wait();
    assert!(status.success(), "{errors:?}");
}

fn numbers(last: u32) -> String {
    (1..=last).map(|number| format!("{number}\n")).collect()
}

fn count_files(place: &Workplace, directory: &str) -> usize {
    fs::read_dir(place.path(directory)).unwrap().count()
}

/// Runs a command that must succeed, however long it is silent.
#[track_caller]
fn succeed_slowly(place: &Workplace, line: &str) {
    let (status, _, errors) = place.spawn(line, &[]).slow().wait();
    assert!(status.success(), "{line}: {status} {errors:?}");
}

/// Runs a command in a cluster with [`NO_RELAY`]. It turns to the master, and is rejected, if the agent is slow once.
#[track_caller]
fn copy_directly(place: &Workplace, line: &str) {
    for attempt in 1.. {
        let (status, _, errors) = place.spawn(line, &[]).slow().wait();
        if status.success() {
            return;
        }
        assert!(matches!(status.code(), Some(74 | 77)) && attempt < ATTEMPTS, "{line}: {status} {errors:?}");
    }
}

/// Returns a cluster with [`NO_RELAY`] whose agent was restarted after a job, at the address that the job has recorded.
fn restarted_after(name: &str, script: &str) -> Workplace {
    let port = |place: &Workplace| place.agent.as_ref().unwrap().port();
    for _ in 0..ATTEMPTS {
        let mut place = Workplace::start_with(&[NO_RELAY], &[]);
        run_to_end(&place, name, script);
        let previous = port(&place);
        place.restart_agent(&[]);
        // Another process may have taken the port in between.
        if port(&place) == previous {
            return place;
        }
    }
    panic!("the agent never gets its port back");
}

#[test]
fn large_directory_comes_from_the_agent_that_has_forgotten_its_task() {
    let place = restarted_after("many", "echo done >summary; mkdir out; cd out; seq 20001 | xargs touch");
    run_to_end(&place, "other", "true");

    place.fail("task files many", 77, "");
    // The last name is on the second page.
    copy_directly(
        &place,
        &format!("job results many out/1 out/999* summary --into={}", place.path("results")),
    );
    assert_eq!(count_files(&place, "results/out"), 12);
    assert_eq!(fs::read_to_string(place.path("results/summary")).unwrap(), "done\n");
    copy_directly(&place, &format!("task cp many:out/9999 {}", place.path("results")));
    assert_eq!(count_files(&place, "results"), 3);
}

#[test]
fn agent_finds_the_files_of_a_service_with_sidecars_that_the_master_has_forgotten() {
    let place = Workplace::start_with(&[NO_RELAY, "--max_completed_tasks_per_framework=0"], &[]);
    let job = "name = 'web'\ntype = 'service'\ncommand = 'echo own >made; echo started; exec sleep 600'";
    fs::write(place.path("web.toml"), format!("{job}\n{SIDECARS}")).unwrap();
    succeed_slowly(&place, &format!("submit --cpus=0.1 --mem=64MB --wait {}", place.path("web.toml")));
    wait_until("the service does not start", || place.succeed("logs web").contains("started"));
    let task = place.succeed("task list -o name web");
    let task = task.lines().find(|id| !id.contains('+')).unwrap();
    succeed_slowly(&place, "stop web --wait");
    wait_until("the master does not forget the task", || !get(&place.address, "/tasks").contains(task));

    copy_directly(&place, &format!("task cp web:made {}", place.path("copy")));

    assert_eq!(fs::read_to_string(place.path("copy")).unwrap(), "own\n");
}

#[test]
fn private_directory_stays_private_and_dangling_link_is_named() {
    let place = Workplace::start();
    run_to_end(
        &place,
        "keys",
        "mkdir -p out/own/sub; touch out/own/sub/key; chmod 700 out/own; ln -s none out/link",
    );
    let obstacle = "is a link to 'none', whose target is missing";

    place.fail(&format!("task cp keys:out {}/", place.path("copy")), 0, obstacle);
    let (status, _, errors) =
        place.spawn(&format!("job results keys out --into={}", place.path("results")), &[]).wait();

    place.succeed(&format!("task cp keys:./out/own/sub/key {}", place.path("key")));

    let errors = errors.concat();
    assert!(status.code() == Some(74) && errors.contains(obstacle) && !errors.contains("again"), "{errors}");
    for path in ["key", "copy/out/own", "copy/out/own/sub/key", "results/out/own", "results/out/own/sub/key"]
    {
        assert_eq!(fs::metadata(place.path(path)).unwrap().permissions().mode() & 0o077, 0, "{path}");
    }
}

#[test]
fn master_relays_a_tree_in_many_parts() {
    let place = Workplace::start_with(&[], &[ONLY_RELAY]);
    let script = "mkdir -p out/a/links data; seq 200000 >out/a/large; seq 1001 | split -l 1 -a 3 - data/
        ln -s ../data out/data; cd out/a/links; ln -s ../../../data/* .";
    run_to_end(&place, "tree", script);

    succeed_slowly(&place, &format!("task cp tree:out {}", place.path("copy")));

    assert!(fs::read_to_string(place.path("copy/a/large")).unwrap() == numbers(200_000));
    assert_eq!(["copy/data", "copy/a/links"].map(|directory| count_files(&place, directory)), [1001; 2]);
    assert_eq!(fs::read_to_string(place.path("copy/a/links/bmm")).unwrap(), "1001\n");
}

#[test]
fn cycle_of_links_ends_a_copy_after_the_other_files() {
    let place = Workplace::start();
    run_to_end(&place, "cycle", "mkdir out; cd out; ln -s . a; ln -s . b; touch file");
    place.fail(&format!("task cp cycle:out {}", place.path("copy")), 1, "do links form a cycle?");
    assert!(fs::exists(place.path("copy/file")).unwrap());
}

#[test]
fn copy_continues_within_a_file_after_a_crash_of_the_agent() {
    let mut place = Workplace::start();
    // The file must not fit into the buffers of the connection.
    run_to_end(&place, "model", "for part in $(seq 40); do seq 150000; done >weights");
    let mut command = Command::new(PROGRAM);
    command.args(["task", "cp", "model:weights", "-"]).env_clear().env("XDG_CONFIG_HOME", place.path(""));
    let mut child = command.stdout(Stdio::piped()).spawn().unwrap();
    let mut output = child.stdout.take().unwrap();
    let mut content = vec![0; 1000];
    output.read_exact(&mut content).unwrap();

    place.restart_agent(&[]);

    output.read_to_end(&mut content).unwrap();
    assert!(child.wait().unwrap().success());
    assert!(content == numbers(150_000).repeat(40).as_bytes());
}

#[test]
fn listing_waits_for_the_return_of_the_agent() {
    let mut place = Workplace::start();
    run_to_end(&place, "brief", "touch file");
    place.agent = None;
    let command = place.spawn(&format!("task cp brief:file {}", place.path("copy")), &[]).slow();
    let audit_log = || fs::read_to_string(place.path("master/audit.log")).unwrap();
    wait_until("no listing fails at the master", || audit_log().contains("/sandbox/list"));

    place.restart_agent(&[]);

    let (status, _, errors) = command.wait();
    assert!(status.success() && fs::exists(place.path("copy")).unwrap(), "{errors:?}");
}
