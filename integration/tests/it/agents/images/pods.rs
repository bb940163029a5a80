//! Pods and sessions with images and networks.

use protocol::ExecutorInfo;

use super::*;

impl ImageCluster {
    #[track_caller]
    pub(super) fn exec(&self, task: &str, script: &str) -> String {
        Vec::from_iter(self.meseta("exec", &format!("{task} -- sh -ec '{script}'")).split_whitespace())
            .join(" ")
    }

    /// Launches tasks, which are given as Mesos's JSON, with a default executor in this container.
    pub(super) fn launch_pod(&self, container: &Value, tasks: [(&'static str, Value); 2]) {
        self.launch_adjusted_pod(container, tasks, |_| {});
    }

    /// Launches a pod after `adjust` has set fields of each task that Mesos's JSON does not have.
    pub(super) fn launch_adjusted_pod(
        &self,
        container: &Value,
        tasks: [(&'static str, Value); 2],
        adjust: fn(&mut TaskInfo),
    ) {
        let each: Resources = "cpus:0.1;mem:64;disk:1".parse().unwrap();
        let mut executor = ExecutorInfo::default_executor("pod", each.clone());
        let container = Some(wire::decode(Format::Json, container.to_string().as_bytes()).unwrap());
        executor.set_details(v1::ExecutorInfo { container, ..executor.details() });
        let total = [&each; 3].into_iter().sum();
        self.framework.launch_on([tasks[0].0, tasks[1].0], total, move |agent_id| {
            let tasks = tasks.map(|(id, task)| {
                let task =
                    task.with("name", id).with("task_id.value", id).with("agent_id.value", agent_id.as_str());
                let mut task =
                    convert::task_info(wire::decode(Format::Json, task.to_string().as_bytes()).unwrap());
                adjust(&mut task);
                TaskInfo { resources: each.clone(), ..task }
            });
            Operation::LaunchGroup { executor, tasks: tasks.into() }
        });
    }
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn session_in_an_image_is_confined_like_its_task() {
    let mut test = ImageCluster::start("", &[]);
    test.registry.push(
        "app",
        &json!({"User": "1000", "WorkingDir": "/srv", "Env": ["A=b"]}),
        &[TarLayer::busybox()],
    );
    let describe = r#"id -u; pwd; echo $A $MESOS_TASK_ID; grep -E "^(Cap|Sec|NoNew)" /proc/self/status; for kind in user mnt pid net ipc uts; do readlink /proc/self/ns/$kind; done"#;
    let task = in_image("app", &format!("({describe}) >/tmp/new; mv /tmp/new /tmp/own; exec sleep 600"));
    let task = task.with("health_check", health_check("command", json!({"value": "test -e /tmp/own"})));
    test.launch("app", task.with("container.tty_info", json!({})));
    test.running("app", true);
    let own = test.exec("app", "cat /tmp/own >/dev/stdout");
    assert!(own.starts_with("1000 /srv b"), "{own}");
    assert_eq!(test.exec("app", describe), own);
    test.crash_agent();
    assert_eq!(test.exec("app", describe), own);
    assert_eq!(test.exec("-t app", "tty; ls /proc/self/fd | wc -l"), "/dev/pts/0 4");
    assert_eq!(test.exec("-u root app", "id -u; rmdir /srv; ln -s /proc/1/root /srv"), "0");
    assert_eq!(test.exec("app", "ls"), "", "the session must not start in the root directory of the host");
    test.kill("app");
    test.wait_until_clean();
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn tasks_with_images_share_the_network_ipc_and_volumes_of_their_pod() {
    let mut test = ImageCluster::start("", &[]);
    let scratch = json!({"mode": "RW", "container_path": "/scratch", "source": {"type": "SANDBOX_PATH", "sandbox_path": {"type": "PARENT", "path": "s"}}});
    let task = |script, check| {
        in_image("busybox", script).with("container.volumes", json!([scratch])).with("health_check", check)
    };
    let web = task(SERVER, health_check("http", json!({"port": 80})))
        .with("container.linux_info.share_cgroups", false);
    let client = task("exec sleep 600", health_check("command", json!({"value": "wget -O- shop"})));
    let volumes = json!([{"mode": "RW", "container_path": "common", "host_path": "data"}]);
    let container = json!({"type": "MESOS", "hostname": "shop", "network_infos": [{"name": "bridge"}], "volumes": volumes});
    test.launch_pod(&container, [("web", web), ("client", client.with("command.user", "1000"))]);
    let address = addresses(&test.running("web", true)).remove(0);
    assert_eq!(download(&address), "hello");
    test.running("client", true);
    test.crash_agent();
    test.exec("web", "echo a >/dev/shm/a; echo b >common/b");
    let seen = test
        .exec("client", "hostname; cat /dev/shm/a common/b; test ! -e /tmp/index.html; id -u >/scratch/c");
    assert_eq!([seen, test.exec("web", "cat /scratch/c")], ["shop a b", "1000"]);
    assert_eq!(test.meseta("task cp", "web:common/b -"), "b");
    let ipc = |task| test.exec(task, "readlink /proc/self/ns/ipc");
    assert_eq!(ipc("web"), ipc("client"));
    assert_eq!(test.kill("web").exit_status, Some(143));
    test.ended("client", TaskState::Killed);
    test.wait_until_clean();
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn working_directory_in_a_volume_needs_the_rights_of_the_user() {
    for setting in ["--user_namespaces=auto", "--user_namespaces=off"] {
        let test = ImageCluster::start("", &[setting]);
        check_working_directories(&test);
    }
}

fn check_working_directories(test: &ImageCluster) {
    shell("mkdir -p /run/host/private/inner/secret; chmod 700 /run/host/private");
    let volume = json!({"mode": "RO", "container_path": "/host", "host_path": "/run/host"});
    let task = |script, directory| {
        let task = in_image("busybox", script).with("container.volumes", json!([volume]));
        task.with("command.user", "nobody").with("container.mesos.working_dir", directory)
    };
    test.fails("direct", task("true", "/host/private/inner"), "cannot enter the working directory");

    let replace =
        task("cd /; rmdir /tmp/own; ln -s /host/private/inner /tmp/own; exec sleep 600", "/tmp/own");
    test.launch(
        "linked",
        replace.with("health_check", health_check("command", json!({"value": "test -L /tmp/own"}))),
    );
    test.running("linked", true);
    assert_eq!(test.exec("linked", "ls"), "");
    test.kill("linked");
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn tasks_with_and_without_an_image_own_the_same_files_in_scratch() {
    let test = ImageCluster::start("", &[]);
    let group = r#"command = "cat s/image/file && rm -r s/image"
        volumes = [{ path = "s", shared = "s" }]
        [[sidecars]]
        name = "a"
        init = true
        command = "umask 077; mkdir s/host; echo 1 > s/host/file"
        volumes = [{ path = "s", shared = "s" }]
        [[sidecars]]
        name = "b"
        init = true
        image = "busybox"
        command = "umask 077; cp -r s/host s/image"
        volumes = [{ path = "s", shared = "s" }]"#;
    write("/run/group.toml", group);
    for user in ["root", "nobody"] {
        let output = test.meseta("run", &format!("--name=p --user={user} --job_file=/run/group.toml"));
        assert!(output.starts_with("p.0.") && output.ends_with(" | 1"), "{output}");
    }
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn terminal_of_a_task_in_an_image_has_a_name() {
    let test = ImageCluster::start("", &[]);
    let task = in_image("busybox", "set +x; test /dev/console -ef /proc/self/fd/0; echo hello >/dev/console");
    let output = test.run("t", task.with("container.tty_info", json!({})));
    assert!(output.ends_with("hello"), "{output}");
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn pod_publishes_ports() {
    let test = ImageCluster::start("", &[]);
    let task = format!("{{ name = 'web', image = 'busybox', command = '{SERVER}' }}");
    write("/run/group.toml", format!("command = 'sleep 600'\nsidecars = [{task}]"));
    let run = format!(
        "$MESETA run --master={} --host_port=31080:80 --job_file=/run/group.toml",
        test.cluster.address
    );
    let _run = Service::start(&run, "timeout 5 busybox wget -qO- http://127.0.0.1:31080");
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn session_starts_in_a_working_directory_that_only_root_of_the_image_can_reach() {
    let test = ImageCluster::start("", &[]);
    let layer = TarLayer::new()
        .entry(tar::EntryType::Directory, "closed", 0o700, b"")
        .file("closed/app/file", "here");
    let defaults = json!({"User": "1000", "WorkingDir": "/closed/app"});
    test.registry.push("app", &defaults, &[TarLayer::busybox(), layer.finish()]);
    test.launch("app", in_image("app", "not ls /closed; exec sleep 600"));
    test.running("app", false);
    assert_eq!(test.exec("app", "cat file"), "here");
    assert!(
        try_shell(&format!("$MESETA exec --master={} -u 4294967295 app true", test.cluster.address))
            .unwrap_err()
            .contains("must be below")
    );
    test.kill("app");
}
