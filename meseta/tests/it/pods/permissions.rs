//! Clients, executors and tasks gain nothing through the calls on containers.

use std::os::unix::process::CommandExt;

use super::*;

#[test]
fn only_operators_and_the_owner_of_a_task_can_enter_it() {
    let mut cluster = PodCluster::with_master_flags(&["--permissions=mesos"], &[]);
    let logins = [("alice", "framework"), ("bob", "framework"), ("carol", "viewer"), ("dave", "operator")];
    let tokens = logins.map(|(name, role)| {
        cluster
            .meseta(&["auth", "token", "create", &format!("--principal={name}"), &format!("--role={role}")])
            .wait()
            .1
            .remove(0)
    });
    cluster.token = tokens[3].clone();
    eventually(200, || cluster.call("GET_HEALTH", Value::Null).0);
    cluster.token = tokens[0].clone();
    let (_run, task) = cluster.sleeper(&[]);
    for (token, status) in tokens.iter().zip([0, 77, 77, 0]) {
        cluster.token = token.clone();
        for via in ["--via=agent", "--via=master"] {
            let (found, _, stderr) = cluster.meseta(&["exec", via, "p", "true"]).wait();
            assert_eq!(found.code(), Some(status), "{via} {stderr:?}");
        }
    }
    cluster.token = tokens[1].clone();
    for kind in ["KILL_CONTAINER", "WAIT_CONTAINER", "REMOVE_CONTAINER", "ATTACH_CONTAINER_OUTPUT"] {
        let forged = cluster
            .post()
            .header("meseta-on-behalf-of", r#"["admin",null]"#)
            .content_type("application/json");
        assert_eq!(forged.send(call(kind, json!({ "container_id": task }))).unwrap().status(), 403, "{kind}");
    }
}

#[test]
#[ignore = "system test: needs root"]
fn executor_launches_only_within_its_container_and_with_its_privileges() {
    assert_root();
    let mut cluster = PodCluster::start(&[]);
    let (_other, other) = cluster.sleeper(&[]);
    let mut run = cluster.meseta(&[
        "run",
        "--name=t",
        "--user=nobody",
        "--command=echo token $MESOS_EXECUTOR_AUTHENTICATION_TOKEN; sleep 600",
    ]);
    let own = cluster.running("t");
    let token = run.wait_for("token ");
    cluster.exec("t", "ln -s /etc containers");
    let fields = json!({ "container_id": child(&own, "ssl"), "command": { "value": "true" } });
    assert!(cluster.call("LAUNCH_CONTAINER", fields).1.contains("a file of its own"));
    cluster.exec("t", "rm containers");

    cluster.token = token;
    let host = json!({ "type": "MESOS", "volumes": [{ "mode": "RO", "container_path": "etc", "host_path": "/etc" }] });
    for (parent, user, container, status) in [
        (&other, "nobody", None, 403),
        (&Value::Null, "nobody", None, 403),
        (&own, "root", None, 403),
        (&own, "nobody", Some(host), 403),
        (&own, "nobody", None, 200),
    ] {
        let command = json!({ "value": "true", "user": user });
        let fields = json!({ "container_id": child(parent, "c"), "command": command, "container": container, "resources": resources(32) });
        assert_eq!(cluster.call("LAUNCH_CONTAINER", fields.clone()).0, status, "{fields}");
    }
    assert_eq!(cluster.call("GET_STATE", Value::Null).0, 403);
    cluster.token.clear();
    assert_eq!(
        cluster.exec(
            "t",
            "! mv containers x && ! mv containers/c x && touch own containers/c/own && id -un >/dev/stdout"
        ),
        "nobody"
    );
}

#[test]
#[ignore = "system test: needs root"]
fn tasks_of_a_pod_have_their_own_users_and_cannot_use_the_socket_of_executors() {
    assert_root();
    let cluster = PodCluster::start(&[]);
    let group = r#"command = "touch $HOME/a s/a; id -un"
        volumes = [{ path = "s", shared = "s" }]
        [[sidecars]]
        name = "b"
        main = true
        user = "daemon"
        command = "touch $HOME/b s/b && id -un"
        volumes = [{ path = "s", shared = "s" }]"#;
    let (_, stdout, stderr) = cluster.run("p", group, &["--user=nobody"]).wait();
    assert_eq!(by_container(&stdout), ["b | daemon", "own | nobody"], "{stderr:#?}");
    let mut socket = std::os::unix::net::UnixStream::connect(cluster.path("agent/executors.sock")).unwrap();
    socket.set_read_timeout(Some(TIMEOUT)).unwrap();
    assert_eq!(socket.read(&mut [0]).unwrap(), 0);
}

#[test]
#[ignore = "system test: needs root"]
fn agent_takes_no_mount_that_a_task_has_made() {
    assert_root();
    for (isolation, has_init) in [("--isolation=auto", true), ("--isolation=auto,-namespaces/pid", false)] {
        let cluster = PodCluster::start(&[isolation]);
        let _run = cluster.sleeper_in_own_mounts("mkdir p; touch p/real; mount --rbind /proc p");
        let listed = cluster.shell("$EXEC p -- ls p");
        let source = json!({ "type": "SANDBOX_PATH", "sandbox_path": { "type": "PARENT", "path": "p" } });
        let volume = json!({ "mode": "RW", "container_path": "v", "source": source });
        let container = json!({ "type": "MESOS", "volumes": [volume] });
        let task = cluster.running("p");
        let list = |id: &Value| json!({ "container_id": id, "command": { "value": "ls v" }, "container": container });
        let id = child(&task, "c");
        assert_eq!(cluster.call("LAUNCH_NESTED_CONTAINER", list(&id)).0, 200);
        cluster.wait(&id);
        assert_eq!([listed, cluster.exec("p", "cat containers/c/stdout")], ["real"; 2]);
        if !has_init {
            // Unlike a task, this container has no supervisor that stays in the mounts of the agent.
            let moved = child(&task, "moved");
            cluster.launch(&moved, "exec unshare -Urm sh -c 'mkdir p; sleep 600'");
            cluster.exec("p", "until [ -e containers/moved/p ]; do sleep 0.05; done");
            let session = json!({ "container_id": child(&moved, "s"), "command": { "value": "true" } });
            let (_, listed) = cluster.call("LAUNCH_NESTED_CONTAINER_SESSION", session);
            let (_, reason) = cluster.call("LAUNCH_NESTED_CONTAINER", list(&child(&moved, "c")));
            for refusal in [listed, reason] {
                assert!(refusal.contains("has moved into mounts of its own"), "{refusal}");
            }
        }
    }
}

#[test]
#[ignore = "system test: needs root"]
fn executor_gains_nothing_from_containers_of_operators_or_volumes_of_its_parent() {
    assert_root();
    let mut cluster = PodCluster::start(&[]);
    fs::create_dir_all(cluster.path("host/private/inner")).unwrap();
    fs::set_permissions(cluster.path("host/private"), fs::Permissions::from_mode(0o700)).unwrap();
    let volume = format!("--volume={}:h:ro", cluster.path("host").display());
    let command = "--command=echo token $MESOS_EXECUTOR_AUTHENTICATION_TOKEN; sleep 600";
    let mut run = cluster.meseta(&["run", "--name=t", "--user=nobody", &volume, command]);
    let own = cluster.running("t");
    let token = run.wait_for("token ");
    let of_operator = child(&own, "operator");
    let fields = json!({ "container_id": of_operator, "command": { "value": "sleep 600", "user": "root" } });
    assert_eq!(cluster.call("LAUNCH_NESTED_CONTAINER", fields).0, 200);

    cluster.token = token;
    let launch = |id: &Value, script: &str, volumes: &[(&str, &str)]| {
        let volumes = volumes.iter().map(|(path, target)| {
            let source =
                json!({ "type": "SANDBOX_PATH", "sandbox_path": { "type": "PARENT", "path": path } });
            json!({ "mode": "RW", "container_path": target, "source": source })
        });
        let container = json!({ "type": "MESOS", "volumes": volumes.collect::<Value>() });
        cluster.call(
            "LAUNCH_NESTED_CONTAINER",
            json!({ "container_id": id, "command": { "value": script }, "container": container }),
        )
    };
    assert_eq!(
        [launch(&child(&of_operator, "c"), "id", &[]).0, cluster.on("ATTACH_CONTAINER_OUTPUT", &of_operator)],
        [403; 2]
    );
    assert_eq!(launch(&child(&own, "a"), "true", &[("h", "x")]), (200, String::new()));
    let (_, reason) = launch(&child(&own, "b"), "true", &[("h/private/inner", "x")]);
    assert!(reason.contains("Permission denied"), "{reason}");
    // The agent creates `made` for root, as a directory of the host would be.
    let (_, reason) =
        launch(&child(&own, "c"), "true", &[("made/sub", "y"), ("made", "x"), ("stdout", "x/nologin")]);
    assert!(reason.contains("x/nologin") && reason.contains("Permission denied"), "{reason}");
}

#[test]
#[ignore = "system test: needs root"]
fn nested_containers_cannot_speak_for_their_executor() {
    assert_root();
    let cluster = PodCluster::start(&[]);
    // As soon as the file appears, the script sends a heartbeat without a token.
    let script = r#"until [ -e $DIR/body ]; do sleep 0.05; done; body=$(cat $DIR/body)
        exec 3<>/dev/tcp/127.0.0.1/$1
        printf 'POST /api/v1/executor HTTP/1.0\r\nContent-Type: application/json\r\nContent-Length: %s\r\n\r\n%s' ${#body} "$body" >&3
        head -1 <&3"#;
    fs::write(cluster.path("call"), script.replace("$DIR", cluster.directory.path().to_str().unwrap()))
        .unwrap();
    let port = cluster.page("/slaves")["slaves"][0]["port"].clone();
    let call = format!("bash {} {port}", cluster.path("call").display());
    let mut run =
        cluster.meseta(&["run", "--name=t", "--user=nobody", &format!("--command={call}; sleep 600")]);
    let own = cluster.running("t");
    let framework_id = json!({ "value": cluster.task("t")["framework_id"] });
    let executor_id = json!({ "value": cluster.task("t")["executor_id"] });
    let body = json!({ "type": "HEARTBEAT", "framework_id": framework_id, "executor_id": executor_id });
    fs::write(cluster.path("new"), body.to_string()).unwrap();
    fs::rename(cluster.path("new"), cluster.path("body")).unwrap();
    assert_eq!(run.wait_for("HTTP/1.0 "), "202");
    for user in ["nobody", "daemon"] {
        let id = child(&own, user);
        let command = json!({ "value": format!("{call} | grep 403"), "user": user });
        assert_eq!(
            cluster.call("LAUNCH_NESTED_CONTAINER", json!({ "container_id": id, "command": command })).0,
            200
        );
        assert_eq!(cluster.wait(&id)["exit_status"], 0, "{user}");
    }
}

#[test]
#[ignore = "system test: needs root"]
fn agent_without_root_explains_why_it_cannot_switch_users() {
    refuse_other_user("meseta", "this cluster has no root");
    // The command recognizes a local cluster by the name of its program, so this task reaches the agent.
    refuse_other_user("renamed", "cannot run as the user 'daemon', because the agent is not root");
}

fn refuse_other_user(program_name: &str, expected: &str) {
    assert_root();
    // Other users may have no access to the directory of the build.
    let directory = tempfile::tempdir().unwrap();
    fs::set_permissions(directory.path(), fs::Permissions::from_mode(0o777)).unwrap();
    let program = directory.path().join(program_name);
    assert!(Command::new("cp").arg(PROGRAM).arg(&program).status().unwrap().success());
    let start = |arguments: &[&str]| {
        let mut command = Command::new(&program);
        command.uid(65534).gid(65534).current_dir(directory.path()).env("TMPDIR", directory.path());
        Meseta::start_as(command, arguments, &[])
    };
    let mut local = start(&["local", "--port=0", "--logging_level=INFO"]);
    let master = format!("--master={}", local.wait_for("master@"));
    let (status, _, stderr) = start(&["run", &master, "--user=daemon", "--command=true"]).wait();
    assert!(!status.success() && stderr.concat().contains(expected), "{stderr:#?}");
}
