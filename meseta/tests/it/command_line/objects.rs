//! Commands for frameworks, roles, maintenance and configuration.

use std::fs;

use super::Workplace;
use crate::support::{Meseta, get};

#[test]
fn nouns_have_the_same_verbs_and_formats() {
    let place = Workplace::start();
    let job = place.task("a --role=web", "sleep 1000");
    for noun in [
        "task",
        "job",
        "host image",
        "host",
        "cluster master",
        "cluster framework",
        "cluster role",
        "cluster offer",
        "auth token",
        "secret",
        "cluster quota",
        "host maintenance",
        "auth context",
    ] {
        serde_json::from_str::<serde_json::Value>(&place.succeed(&format!("{noun} ls -o json"))).unwrap();
        assert!(!place.succeed(&format!("{noun} list -o wide")).contains('\x1b'));
        place.fail(&format!("{noun} list --sort-by=colour"), 64, "unknown column");
        place.fail(&format!("{noun} polish"), 64, "unknown action");
    }
    assert!(place.succeed("host show node1").contains("TASKS       1"));
    place.succeed("cluster role weight web 2.5");
    assert_eq!(place.succeed("cluster role list --filter weight=2.5 -o name"), "web");
    place.succeed(&format!(
        "cluster framework teardown {}",
        place.succeed("cluster framework list --filter running=1 -o name")
    ));
    assert!(!job.wait().0.success());
}

#[test]
fn maintenance_is_scheduled_started_and_stopped() {
    let mut place = Workplace::start();
    place.fail("host maintenance start node1", 66, "has no window");
    place.succeed("host maintenance schedule Node1 10.0.0.9 --in=1h --duration=30m");
    place.fail("host maintenance schedule node1 nosuch", 66, "unknown host 'nosuch'");
    place.succeed("host maintenance schedule 10.0.0.8");
    place.succeed("host maintenance cancel 10.0.0.9");
    place.succeed("host maintenance start node1");
    place.master.wait_for("agent removed");
    assert_eq!(place.succeed("host maintenance --filter state=down --filter duration=30m -o name"), "node1");
    place.succeed("host maintenance stop node1");
    assert_eq!(place.succeed("host maintenance -o name"), "10.0.0.8");
}

#[test]
fn configuration_files_are_checked_and_used() {
    let place = Workplace::start();
    let file = place.path("master.toml");
    let work_dir = place.path("other");
    for (text, problem) in [
        ("\nprot = 1", "master.toml:2), did you mean '--port'?"),
        ("\n\nport = ", "master.toml:3: "),
        ("port = 1", "'--work_dir' is required"),
        (
            "work_dir = 'w'\nid = 3\n[peers]\n1 = 'a:5050'\n2 = 'b:5050'",
            "master 3 (--id) is not in the list (1, 2)",
        ),
        ("work_dir = 'w'\n[[acls.run_task]]\na = 1", "'run_task' is not known"),
    ] {
        fs::write(&file, text).unwrap();
        place.fail(&format!("host config check {file}"), 1, problem);
    }
    fs::write(
        &file,
        format!("work_dir = '{work_dir}'\nmaster = ['a:1', 'b:1']\n[resources]\ncpus = 1.5\nports = '[1-2]'"),
    )
    .unwrap();
    let shown = place.succeed(&format!("host config show agent {file}"));
    assert!(shown.contains("toml:2  a:1,b:1") && shown.contains("toml:3  cpus:1.5;ports:[1-2]"), "{shown}");
    assert!(!fs::exists(&work_dir).unwrap(), "a check changes nothing");

    fs::write(&file, format!("work_dir = '{work_dir}'\nport = 0\ncluster = 'file'\noffer-timeout = '9m'"))
        .unwrap();
    let mut master = Meseta::start_with(&["master", "--config", &file], &[("MESOS_CLUSTER", "variable")]);
    let flags = get(&master.wait_for("listening on master@"), "/flags");
    assert!(
        flags.contains(r#""cluster":"variable""#) && flags.contains(r#""offer_timeout":"9mins""#),
        "{flags}"
    );
}
