//! Task groups with the default executor.

use super::framework::HttpFramework;
use super::*;

#[test]
fn pod_runs_init_tasks_and_sidecars_with_a_shared_directory() {
    run_group_with_all_kinds_of_tasks(&["--launcher=posix", "--isolation=filesystem/posix"]);
}

#[test]
#[ignore = "system test: needs root"]
fn pod_runs_init_tasks_and_sidecars_with_a_shared_directory_in_a_pid_namespace() {
    assert_root();
    run_group_with_all_kinds_of_tasks(&["--private_tmp", "--isolation=auto,namespaces/pid"]);
}

fn run_group_with_all_kinds_of_tasks(flags: &[&'static str]) {
    let group = r#"
        command = "until [ -e shared/up ]; do sleep 0.05; done; cat input shared/file"
        volumes = [{ path = "shared", shared = "s" }]
        [[sidecars]]
        name = "first"
        init = true
        command = "echo prepared > shared/file"
        volumes = [{ path = "shared", shared = "s" }]
        [[sidecars]]
        name = "optional"
        main = true
        may_fail = true
        command = ["no-such-program"]
        [[sidecars]]
        name = "helper"
        command = "echo ${MESOS_TASK_ID#*+}; touch shared/up; sleep 600"
        volumes = [{ path = "shared", shared = "s" }]"#;

    let cluster = PodCluster::start(flags);
    fs::write(cluster.path("input"), "sent\n").unwrap();
    let (status, stdout, stderr) =
        cluster.run("p", group, &[&format!("--file={}", cluster.path("input").display())]).wait();
    assert!(status.success(), "{flags:?}: {stderr:#?}");
    assert_eq!(by_container(&stdout), ["helper | helper", "own | prepared", "own | sent"]);
    assert_eq!(cluster.task("p+optional")["reason"], "REASON_CONTAINER_LAUNCH_FAILED");
    assert_eq!(cluster.meseta(&["logs", "p+helper"]).wait().1, ["helper"]);
    assert_eq!(cluster.meseta(&["task", "cp", "p:shared/file", "-"]).wait().1, ["prepared"]);
    eventually(vec![], || cluster.processes());
}

#[test]
#[ignore = "system test: needs root"]
fn volumes_can_be_copied_only_if_they_are_part_of_the_sandbox() {
    assert_root();
    let mut cluster = PodCluster::start(&[]);
    let mut framework = HttpFramework::subscribe(&cluster);
    let volume = |target, source: &std::path::Path| json!({ "mode": "RW", "container_path": target, "host_path": source });
    let volumes = [volume("host", cluster.directory.path()), volume("common", "a/b".as_ref())];
    let container = json!({ "type": "MESOS", "volumes": volumes });
    let executor = json!({ "type": "DEFAULT", "executor_id": { "value": "e" }, "resources": resources(64), "container": container });
    let mut task = framework.task("t", "echo 1 > common/one; echo 2 > own/two; ln -s /etc common/etc");
    task["container"] = json!({ "type": "MESOS", "volumes": [volume("own", "c".as_ref())] });
    framework.accept("LAUNCH_GROUP", json!({ "executor": executor, "task_group": { "tasks": [task] } }));
    framework.expect(1, "TASK_FINISHED");
    cluster.agent = None;
    cluster.start_agent();

    let copy = cluster.path("copy");
    let (status, _, messages) = cluster.meseta(&["task", "cp", "t:", copy.to_str().unwrap()]).wait();
    assert_eq!(status.code(), Some(77), "{messages:#?}");
    assert!(
        messages.concat().contains("'host' is a volume that is not part of the sandbox"),
        "{messages:#?}"
    );
    assert_eq!(cluster.shell("cd copy; cat common/* own/*; ls"), "1\n2\nc\ncommon\nown\nstderr\nstdout");
    assert_eq!(cluster.meseta(&["task", "cp", "t:common/etc/passwd", "-"]).wait().0.code(), Some(77));
}

#[test]
fn failure_of_one_task_kills_the_others_after_their_grace_period() {
    let cluster = PodCluster::start(&[]);
    let group = r#"command = "trap '' TERM; setsid sleep 600 & touch $DIR/up; wait"
        [[sidecars]]
        name = "failing"
        main = true
        command = "until [ -e $DIR/up ]; do sleep 0.05; done; exit 7""#;
    assert_eq!(cluster.run("p", group, &["--kill_grace_period=100ms"]).wait().0.code(), Some(7));
    let message = format!(
        "Task killed because task '{}' of its group failed or was killed. Command terminated with signal Killed",
        cluster.task("p+failing")["id"].as_str().unwrap()
    );
    assert_eq!(cluster.task("p")["message"], message);
    assert_eq!(cluster.processes(), [0; 0]);
}

#[test]
#[ignore = "system test: needs root"]
fn executor_shares_its_volumes_with_several_groups_and_exits_after_the_last() {
    assert_root();
    let cluster = PodCluster::start(&["--isolation=auto,namespaces/pid"]);
    let mut framework = HttpFramework::subscribe(&cluster);
    let volume = json!({ "mode": "RW", "container_path": "data", "host_path": cluster.directory.path() });
    let container = json!({ "type": "MESOS", "volumes": [volume] });
    let executor = json!({ "type": "DEFAULT", "executor_id": { "value": "e" }, "resources": resources(64), "container": container });
    for names in [["a", "b"], ["c", "d"]] {
        let mut tasks = names.map(|name| framework.task(name, "sleep 600"));
        tasks[0]["container"] = json!({ "type": "MESOS", "linux_info": { "share_pid_namespace": true } });
        framework.accept("LAUNCH_GROUP", json!({ "executor": executor, "task_group": { "tasks": tasks } }));
        framework.expect(2, "TASK_RUNNING");
    }
    cluster.exec("a", "echo one > data/file; echo two > /dev/shm/file");
    assert_eq!(cluster.exec("d", "cat data/file /dev/shm/file"), "one\ntwo");
    let namespace = |task, kind| cluster.exec(task, &format!("readlink /proc/self/ns/{kind}"));
    assert_eq!(namespace("a", "ipc"), namespace("d", "ipc"));
    assert_ne!(namespace("a", "ipc"), cluster.shell("readlink /proc/self/ns/ipc"));
    assert_eq!(namespace("a", "pid"), namespace("c", "pid"));
    assert_ne!(namespace("a", "pid"), namespace("b", "pid"));

    for task in ["a", "d"] {
        cluster.exec("c", "true");
        cluster.meseta(&["task", "kill", "--no-wait", task]).wait();
        framework.expect(2, "TASK_KILLED");
    }
    assert_eq!(framework.next("failure")["status"], 0);
}

#[test]
#[ignore = "system test: needs root"]
fn memory_limits_apply_to_single_tasks_or_to_the_whole_pod() {
    assert_root();
    let cluster = PodCluster::start(&[]);
    let greedy = "[[sidecars]]\nname = 'greedy'\nmain = true\nresources = { cpus = 1, mem = 32 }\n\
                  command = 'dd if=/dev/zero of=/dev/null bs=400M count=1'\n";
    let limited = format!(
        "{SLEEPER}resources = {{ cpus = 1, mem = 1024 }}\n{greedy}limits = {{ mem = 64 }}\nmay_fail = true"
    );
    let _run = cluster.run("own", &limited, &[]);
    eventually(json!("REASON_CONTAINER_LIMITATION_MEMORY"), || cluster.task("own+greedy")["reason"].take());
    cluster.running("own");
    cluster.exec("own", "dd if=/dev/zero of=/dev/null bs=200M count=1");

    assert_eq!(cluster.run("shared", &format!("{SLEEPER}{greedy}"), &[]).wait().0.code(), Some(137));
    assert_eq!(cluster.task("shared+greedy")["reason"], "REASON_CONTAINER_LIMITATION_MEMORY");
}

#[test]
fn imported_task_group_runs_all_its_tasks_to_their_end() {
    let cluster = PodCluster::start(&[]);
    let task = |name: &str, script: &str| {
        json!({
            "name": name, "task_id": { "value": name }, "agent_id": { "value": "" }, "resources": resources(32),
            "command": { "value": script },
        })
    };
    let late = format!("until [ -e {} ]; do sleep 0.05; done; echo $A; exit 5", cluster.path("go").display());
    let mut group = json!({ "tasks": [task("a", "echo $A"), task("b", &late)] });
    let run = cluster.meseta(&["run", "--name=p", "--env=A=1", &format!("--task_group={group}")]);
    eventually(json!("TASK_FINISHED"), || cluster.task("p")["state"].take());
    fs::write(cluster.path("go"), "").unwrap();
    let (status, stdout, stderr) = run.wait();
    assert_eq!(status.code(), Some(5), "{stderr:#?}");
    assert_eq!(by_container(&stdout), ["b | 1", "own | 1"]);

    group["tasks"][1]["data"] = json!("AA==");
    let (status, _, stderr) = cluster.meseta(&["run", &format!("--task_group={group}")]).wait();
    assert!(status.code() == Some(64) && stderr.concat().contains("data"), "{stderr:?}");
}

#[test]
fn sandboxes_of_ended_tasks_are_not_charged_to_their_pod_and_are_removed() {
    let group = format!(
        "{SLEEPER}resources = {{ disk = 32 }}\n[[sidecars]]\nname = 'big'\ninit = true\nresources = {{ disk = 50 }}\n\
         command = 'head -c 40000000 /dev/zero > big'"
    );
    let flags = [
        "--enforce_container_disk_quota",
        "--container_disk_watch_interval=50ms",
        "--disk_watch_interval=1secs",
    ];
    let mut cluster = PodCluster::start(&flags);
    let _run = cluster.run("p", &group, &[]);
    cluster.running("p");
    cluster.exec("p", "head -c 1000000 /dev/zero > small");
    eventually(true, || {
        let listed: Value = serde_json::from_str(&cluster.call("GET_CONTAINERS", json!({})).1).unwrap();
        let used = &listed["get_containers"]["containers"][0]["resource_statistics"]["disk_used_bytes"];
        used.as_u64().is_some_and(|used| (1_000_000..2_000_000).contains(&used))
    });
    let left = |cluster: &PodCluster| {
        let find = "find agent/slaves -name big -o -name small -o -path '*/tasks/p.*'";
        cluster.shell(&format!("{find} | sed 's,.*/,,; s,^p[^+]*,p,' | sort | xargs"))
    };
    assert_eq!(left(&cluster), "big p p+big small");

    cluster.agent = None;
    cluster.flags.push("--gc_delay=1secs");
    cluster.start_agent();
    eventually("p small".to_owned(), || left(&cluster));
    cluster.exec("p", "test -e small");
    let (status, _, stderr) = cluster.meseta(&["logs", "p+big"]).wait();
    assert!(status.code() == Some(66) && stderr.concat().contains("was removed"), "{stderr:?}");
}

#[test]
fn grown_size_of_a_volume_applies_to_running_and_later_tasks() {
    let cluster = PodCluster::start(&["--enforce_container_disk_quota"]);
    let file = cluster.path("job.toml");
    let run = |arguments: &[&str]| {
        let (status, _, stderr) = cluster.meseta(arguments).wait();
        assert!(status.success(), "{stderr:?}");
    };
    let grown_volumes =
        || cluster.call("GET_CONTAINERS", json!({})).1.matches("\"limit_bytes\":8388608").count();
    for (index, sidecars) in ["", FIRST_CONTAINER].into_iter().enumerate() {
        let name = format!("db{index}");
        let fields = "type = 'service'\nupdate.min_healthy_time = 0\nvolumes = [{ path = 'data', size = 2 }]";
        fs::write(&file, format!("name = '{name}'\n{fields}\n{SLEEPER}{sidecars}")).unwrap();
        run(&["submit", "--wait", file.to_str().unwrap()]);
        run(&["volume", "grow", &name, "8MB"]);
        eventually(index + 1, grown_volumes);
        run(&["restart", "--wait", &name]);
        eventually(index + 1, grown_volumes);
    }
}
