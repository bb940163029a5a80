//! Persistent volumes of the tasks and executors of pods.

use super::framework::HttpFramework;
use super::*;

fn sandbox_volume(kind: &str, path: &str, target: &str) -> Value {
    let source = json!({ "type": "SANDBOX_PATH", "sandbox_path": { "type": kind, "path": path } });
    json!({ "mode": "RW", "container_path": target, "source": source })
}

/// Runs the tasks `a`, `b` and `c`, which must finish. The first two have persistent volumes at `data`, and the executor `e`
/// has one at `common`. Returns the files in these volumes.
fn run_with_volumes(flags: &[&'static str], user: Option<&str>, tasks: [(&str, Vec<Value>); 3]) -> String {
    let cluster = PodCluster::start(flags);
    let mut framework = HttpFramework::subscribe(&cluster);
    let disk = |size| json!({ "name": "disk", "type": "SCALAR", "scalar": { "value": size }, "role": "db", "reservation": {} });
    framework.accept("RESERVE", json!({ "resources": [disk(30)] }));
    let volumes = [("e", "common"), ("a", "data"), ("b", "data")].map(|(id, path)| {
        let mut volume = disk(10);
        volume["disk"] =
            json!({ "persistence": { "id": id }, "volume": { "mode": "RW", "container_path": path } });
        volume
    });
    framework.skip_offers_without("reservation");
    framework.accept("CREATE", json!({ "volumes": volumes }));
    let mut all =
        vec![json!({ "type": "DEFAULT", "executor_id": { "value": "e" }, "resources": resources(64) })];
    for (name, (script, volumes)) in ["a", "b", "c"].into_iter().zip(tasks) {
        let mut task = framework.task(name, script);
        task["container"] = json!({ "type": "MESOS", "volumes": volumes });
        task["command"]["user"] = user.into();
        all.push(task);
    }
    for (owner, volume) in all.iter_mut().zip(volumes) {
        owner["resources"].as_array_mut().unwrap().push(volume);
    }
    framework.skip_offers_without("persistence");
    framework.accept("LAUNCH_GROUP", json!({ "executor": all[0], "task_group": { "tasks": all[1..] } }));
    framework.expect(3, "TASK_FINISHED");
    cluster.shell("cd agent/volumes/roles/db; find * -type f | sort | xargs")
}

/// Volumes are mounts, or links.
const MOUNTS_AND_LINKS: [&[&str]; 2] = [&[], &["--isolation=posix/cpu,posix/mem"]];

#[test]
fn tasks_of_a_pod_have_their_own_persistent_volumes_and_those_of_the_executor() {
    for flags in MOUNTS_AND_LINKS {
        let tasks = [
            ("touch data/1 common/2", vec![]),
            ("touch data/3 other/4", vec![sandbox_volume("PARENT", "common", "other")]),
            ("mkdir -p data; touch data/5", vec![]),
        ];
        assert_eq!(run_with_volumes(flags, None, tasks), "a/1 b/3 e/2 e/4", "{flags:?}");
    }
}

#[test]
fn path_in_the_parent_names_the_own_volume_of_a_task() {
    for flags in MOUNTS_AND_LINKS {
        let tasks = [
            ("touch data/1", vec![sandbox_volume("PARENT", "data", "data")]),
            ("touch other/2", vec![sandbox_volume("PARENT", "data", "other")]),
            ("true", vec![]),
        ];
        assert_eq!(run_with_volumes(flags, None, tasks), "a/1 b/2", "{flags:?}");
    }
}

#[test]
#[ignore = "system test: needs root"]
fn sandbox_paths_lead_into_persistent_volumes() {
    assert_root();
    let tasks = [
        ("touch x/1 y/2", vec![sandbox_volume("SELF", "data", "x"), sandbox_volume("SELF", "data/new", "y")]),
        ("touch x/3", vec![sandbox_volume("PARENT", "data/new", "x")]),
        (
            "touch x/4 y/5",
            vec![sandbox_volume("SELF", "common", "x"), sandbox_volume("PARENT", "common/new", "y")],
        ),
    ];
    assert_eq!(run_with_volumes(&[], None, tasks), "a/1 a/new/2 b/new/3 e/4 e/new/5");
}

#[test]
#[ignore = "system test: needs root"]
fn tasks_of_an_ordinary_user_can_write_to_their_volumes() {
    assert_root();
    for flags in MOUNTS_AND_LINKS {
        let tasks = [
            ("touch data/1", vec![]),
            ("touch other/2", vec![sandbox_volume("PARENT", "data", "other")]),
            ("test $(id -un) = nobody", vec![]),
        ];
        assert_eq!(run_with_volumes(flags, Some("nobody"), tasks), "a/1 b/2", "{flags:?}");
    }
}
