//! Nested and standalone containers of the agent's API.

use protocol::limits::MAX_CONTAINER_LEVELS;

use super::*;

#[test]
fn nested_containers_are_launched_signaled_awaited_and_removed() {
    let cluster = PodCluster::start(&[]);
    let (_run, task) = cluster.sleeper(&[]);
    let id = child(&task, "one");
    let launch =
        |command| cluster.call("LAUNCH_NESTED_CONTAINER", json!({ "container_id": id, "command": command }));
    let (status, text) = launch(json!({ "shell": false, "value": "no-such-program" }));
    assert!(status == 500 && text.contains("cannot execute 'no-such-program'"), "{text}");
    assert_eq!(cluster.on("WAIT_NESTED_CONTAINER", &id), 404);

    assert_eq!([(); 2].map(|()| launch(json!({ "value": "exec sleep 600" })).0), [200, 202]);
    assert_eq!(cluster.on("REMOVE_NESTED_CONTAINER", &id), 500);
    assert_eq!(cluster.send(&id, &process_io::heartbeat(TIMEOUT)), 409);
    let kill =
        |signal| cluster.call("KILL_NESTED_CONTAINER", json!({ "container_id": id, "signal": signal })).0;
    assert_eq!([kill(1000), kill(10)], [400, 200]);
    assert_eq!(cluster.wait(&id)["exit_status"], 10);
    assert_eq!([kill(9), cluster.on("WAIT_NESTED_CONTAINER", &id)], [404, 200]);
    assert_eq!(cluster.exec("p", "ls containers/one"), "stderr\nstdout");
    assert_eq!([cluster.on("REMOVE_NESTED_CONTAINER", &id), cluster.on("WAIT_CONTAINER", &id)], [200, 404]);
    assert_eq!(cluster.exec("p", "ls containers"), "");

    cluster.launch(&id, "exit 137");
    assert_eq!(cluster.wait(&id)["exit_status"], 137 << 8);
    for name in ["", "..", "a.b", "a/b"] {
        assert_eq!(cluster.on("WAIT_CONTAINER", &child(&task, name)), 400, "{name}");
    }
}

#[test]
fn containers_nest_up_to_a_limit_and_end_with_their_parent() {
    let cluster = PodCluster::start(&[]);
    let root = json!({ "value": "alone" });
    let mut id = root.clone();
    for _ in 0..MAX_CONTAINER_LEVELS {
        cluster.launch(&id, "exec sleep 600");
        id = child(&id, "inner");
    }
    let fields = json!({ "container_id": id, "command": { "value": "true" } });
    assert_eq!(cluster.call("LAUNCH_CONTAINER", fields).0, 400);
    let own_cgroups = json!({ "type": "MESOS", "linux_info": { "share_cgroups": false } });
    let large = json!({ "container_id": child(&root, "large"), "command": { "value": "true" }, "resources": resources(65), "container": own_cgroups });
    assert!(cluster.call("LAUNCH_CONTAINER", large).1.contains("its parent has only"));

    for (standalone, nested, count) in
        [(false, true, 0), (true, false, 1), (true, true, MAX_CONTAINER_LEVELS)]
    {
        let (_, text) =
            cluster.call("GET_CONTAINERS", json!({ "show_standalone": standalone, "show_nested": nested }));
        assert_eq!(text.matches("mem_rss_bytes").count(), count, "{text}");
    }
    assert_eq!(cluster.on("KILL_CONTAINER", &root), 200);
    assert_eq!(cluster.wait(&root)["exit_status"], 9);
    assert_eq!(cluster.processes(), [0; 0]);
    assert_eq!(cluster.on("REMOVE_CONTAINER", &root), 200);
    assert!(!cluster.path("agent/containers/alone").exists());
}

#[test]
#[ignore = "system test: needs root"]
fn parent_gets_the_memory_of_an_ended_child_back() {
    assert_root();
    let mut cluster = PodCluster::start(&[]);
    let root = json!({ "value": "alone" });
    let launch = |cluster: &PodCluster, id: &Value, mem, script: &str| {
        let container = json!({ "type": "MESOS", "linux_info": { "share_cgroups": false } });
        let fields = json!({ "container_id": id, "command": { "value": script }, "resources": resources(mem), "container": container });
        assert_eq!(cluster.call("LAUNCH_CONTAINER", fields), (200, String::new()));
    };
    let use_memory = |cluster: &PodCluster, name| {
        cluster.launch(&child(&root, name), "dd if=/dev/zero of=/dev/null bs=200M count=1");
        assert_eq!(cluster.wait(&child(&root, name))["exit_status"], 0, "{name}");
    };
    launch(&cluster, &root, 512, "exec sleep 600");
    launch(&cluster, &child(&root, "short"), 450, "true");
    cluster.wait(&child(&root, "short"));
    use_memory(&cluster, "first");

    let go = cluster.path("go");
    let before = cluster.processes().len();
    launch(
        &cluster,
        &child(&root, "long"),
        450,
        &format!("until [ -e {} ]; do sleep 0.05; done", go.display()),
    );
    cluster.agent = None;
    fs::write(go, "").unwrap();
    eventually(before, || cluster.processes().len());
    cluster.start_agent();
    use_memory(&cluster, "second");
}

/// The kernel counts the reads of a process together with those of its children that have ended.
#[test]
#[ignore = "system test: takes too long for every run"]
fn containers_that_end_together_do_not_each_scan_all_processes() {
    const CONTAINERS: u64 = 200;
    for flags in [&[][..], &["--launcher=posix", "--isolation=posix/cpu"]] {
        let cluster = PodCluster::start(flags);
        let (run, task) = cluster.sleeper(&[]);
        (0..CONTAINERS)
            .for_each(|number| cluster.launch(&child(&task, &number.to_string()), "exec sleep 600"));
        let reads = || {
            let script = format!("sed -n 's/syscr: //p' /proc/{}/io", cluster.agent.as_ref().unwrap().id());
            cluster.shell(&script).parse::<u64>().unwrap()
        };
        let before = reads();
        assert_eq!(cluster.on("KILL_CONTAINER", &task), 200);
        run.wait();
        let each = (reads() - before) / CONTAINERS;
        // A scan reads a file for each of at least 400 processes.
        assert!(each < 300, "{flags:?}: {each} reads for each container");
    }
}
