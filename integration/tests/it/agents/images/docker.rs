//! The Docker containerizer, with real daemons.

use protocol::Reason;

use super::*;
use crate::agents::gpus::FakeGpus;

const FLAGS: [&str; 1] = ["--containerizers=docker,mesos"];

fn start_containerd() -> Service {
    shell("mount -t tmpfs opt /opt; [ ! -d /etc/docker ] || mount -t tmpfs docker /etc/docker");
    write(
        "/run/containerd.toml",
        "version = 2\nroot = '/run/containerd-data'\ndisabled_plugins = ['io.containerd.grpc.v1.cri']",
    );
    Service::start("containerd --config /run/containerd.toml", "test -S /run/containerd/containerd.sock")
}

fn start_dockerd() -> Service {
    let flags = "--data-root /run/docker-data --storage-driver vfs --live-restore --exec-opt native.cgroupdriver=cgroupfs";
    Service::start(&format!("dockerd {flags} --containerd /run/containerd/containerd.sock"), "docker version")
}

fn in_docker(test: &ImageCluster, script: &str) -> Value {
    let container =
        json!({"type": "DOCKER", "docker": {"image": format!("{}/busybox", test.registry.address)}});
    in_image("", script)
        .with("container", container)
        .with("kill_policy.grace_period.nanoseconds", 200_000_000)
}

fn parameters(all: &[(&str, &str)]) -> Value {
    all.iter().map(|(key, value)| json!({"key": key, "value": value})).collect()
}

/// Checks commands, output, exit statuses, health checks and kills.
fn check_basics(test: &ImageCluster) {
    test.registry.push(
        "busybox",
        &json!({"Entrypoint": ["echo"], "Cmd": ["default"]}),
        &[TarLayer::busybox()],
    );
    let plain = || in_docker(test, "").with("command", json!({"shell": false}));
    let busy = registry::RegistryFault { path: "/manifests/".to_owned(), status: Some(503) };
    test.registry.contents().faults.extend([busy.clone(), busy]);
    assert_eq!(test.run("default", plain()), "default");
    assert_eq!(test.run("arguments", plain().with("command.arguments", ["own"])), "own");
    test.fails(
        "status",
        in_docker(test, "set +x; seq 20000; echo problem >&2; exit 7"),
        "exited with status 7",
    );
    assert!(
        test.output("status", "stdout").lines().count() == 20_000
            && test.output("status", "stderr").ends_with("problem")
    );
    test.fails(
        "missing",
        plain().with("container.docker.image", format!("{}/missing", test.registry.address)),
        "cannot pull",
    );
    let task = in_docker(test, "trap 'echo bye; exit' TERM; touch /ready; sleep 600 & wait");
    let task = task.with("health_check", health_check("command", json!({"value": "test -e /ready"})));
    test.launch("checked", task.with("kill_policy.grace_period.nanoseconds", 600_000_000_000_u64));
    test.running("checked", true);
    assert_eq!(test.meseta("exec", "checked -- sh -c 'ls /ready && ! mknod /disk b 8 0'"), "/ready");
    test.kill("checked");
    assert_eq!(test.output("checked", "stdout"), "bye");
}

#[test]
#[ignore = "system test: needs root and Docker"]
fn docker_runs_tasks_with_their_limits_volumes_and_parameters() {
    let test = ImageCluster::start("dockerd", &FLAGS);
    let _containerd = start_containerd();
    test.fails("down", in_docker(&test, "true"), "cannot connect to /var/run/docker.sock");
    let _dockerd = start_dockerd();
    check_basics(&test);
    let status = test.ended("default", TaskState::Finished);
    let build = status.valid_images().next().unwrap().pinned_name();
    test.run(
        "pinned",
        in_docker(&test, "true").with("container.docker.image", build.replace('@', ":latest@")),
    );
    // The executor counts from the start of the container, whose shell needs a moment to set its trap.
    let warned = in_docker(&test, "trap 'echo warned; exit 0' XCPU; sleep 600 & wait");
    let warned = warned.with("max_completion_time.nanoseconds", 600_000_000_000_u64);
    test.launch_adjusted("warned", "cpus:0.1;mem:32".parse().unwrap(), warned, |task| {
        task.execution.warning = Some("XCPU@597".parse().unwrap());
    });
    assert_eq!(test.finished("warned"), "warned");
    write("/run/file", "host");
    let volumes = json!([
        {"mode": "RO", "container_path": "file", "host_path": "/run/file"},
        {"mode": "RW", "container_path": "/named", "source": {"type": "DOCKER_VOLUME", "docker_volume": {"name": "named"}}},
    ]);
    let task = in_docker(
        &test,
        "touch /named/a; not touch /a; echo $A; ulimit -n; ip -o link show up | grep -c eth || cat $MESOS_SANDBOX/file",
    );
    let task = task.with(
        "container.docker.parameters",
        parameters(&[("env", "A=b"), ("ulimit", "nofile=99"), ("read-only", "true")]),
    );
    let task = task.with("container.volumes", volumes).with("container.docker.network", "NONE");
    let pulls = test.registry.requests("busybox/manifests");
    assert_eq!(
        test.run("options", task.clone().with("container.docker.force_pull_image", true)),
        "b 99 0 host"
    );
    assert!(test.registry.requests("busybox/manifests") > pulls);
    test.fails("escalation", task.clone().with("command.user", "nobody"), "only tasks of the user root");
    test.fails(
        "unknown",
        task.with("container.docker.parameters", parameters(&[("rm", "")])),
        "'rm' is not supported",
    );
    assert_eq!(
        test.run(
            "ordinary",
            in_docker(&test, "touch $MESOS_SANDBOX/a; id -u").with("command.user", "nobody")
        ),
        "65534"
    );
    let other =
        in_docker(&test, "true").with("container.network_infos", json!([{"name": "container:other"}]));
    test.fails("other", other.with("container.docker.network", "USER"), "not the name of a Docker network");
    shell("docker network create --subnet 10.3.0.0/24 own");
    let own = in_docker(&test, "hostname -i").with(
        "container.network_infos",
        json!([{"name": "own", "ip_addresses": [{"ip_address": "10.3.0.9"}]}]),
    );
    assert_eq!(test.run("network", own.with("container.docker.network", "USER")), "10.3.0.9");
    test.launch(
        "memory",
        in_docker(&test, "sleep 1; dd if=/dev/zero of=/dev/null bs=500M count=1 || { sleep 1; exit 1; }"),
    );
    assert_eq!(test.ended("memory", TaskState::Failed).reason, Some(Reason::ContainerLimitationMemory));
    test.fails("custom", json!({"executor": in_docker(&test, "echo $MESOS_EXECUTOR_ID; exit 3").with("executor_id.value", "custom")}), "status 3");
    assert_eq!(test.output("custom", "stdout"), "custom");
    test.wait_until_clean();
    assert_eq!(shell("docker ps -aq"), "");
}

#[test]
#[ignore = "system test: needs root and Docker"]
fn docker_tasks_survive_crashes_and_can_be_killed_while_the_daemon_hangs() {
    let mut test = ImageCluster::start("dockerd", &FLAGS);
    let _containerd = start_containerd();
    let dockerd = start_dockerd();
    let web = in_docker(&test, SERVER)
        .with("container.docker.network", "BRIDGE")
        .with("health_check", health_check("http", json!({"port": 80})));
    test.launch_with(
        "web",
        "ports:[31000-31000]",
        web.with("container.docker.port_mappings", json!([{"host_port": 31000, "container_port": 80}])),
    );
    test.launch("waiting", in_docker(&test, "until [ -e $MESOS_SANDBOX/go ]; do sleep 0.1; done; exit 5"));
    let address = addresses(&test.running("web", true)).remove(0);
    test.running("waiting", false);
    assert_eq!([download(&address), download("127.0.0.1:31000")], ["hello"; 2]);
    let usage: Value = serde_json::from_str(&download(&format!(
        "127.0.0.1:{}/containers?executor_id=web",
        test.cluster.agent_port()
    )))
    .unwrap();
    // Executor and proxy together have several threads in a process.
    assert_eq!(
        usage[0]["statistics"]["threads"].as_u64().unwrap(),
        usage[0]["statistics"]["processes"],
        "{usage}"
    );
    let address = shell(r#"docker ps -l --format '{{.Label "meseta.agent"}}'"#);
    let (owner, _) = address.split_once('/').unwrap();
    for (name, owner) in [("orphan", owner), ("foreign", "other")] {
        shell(&format!(
            "docker create --name meseta-{name} -l meseta.agent={owner}/{name} {}/busybox true",
            test.registry.address
        ));
    }
    dockerd.signal("STOP");
    test.crash_agent();
    test.launch("stuck", in_docker(&test, "true"));
    test.run("native", in_image("busybox", "true"));
    test.kill("stuck");
    test.kill("web");
    poll("the container is killed", || (!test.cluster.processes().concat().contains("httpd")).then_some(()));
    dockerd.signal("CONT");
    poll("the orphan is removed", || (shell("docker ps -aq").lines().count() == 2).then_some(()));
    dockerd.signal("KILL");
    drop(dockerd);
    let _dockerd = start_dockerd();
    fs::write(test.sandbox("waiting").join("go"), "").unwrap();
    assert_eq!(test.ended("waiting", TaskState::Failed).exit_status, Some(5));
    test.launch("abandoned", in_docker(&test, "sleep 600"));
    let executor = container_status(&test.running("abandoned", false)).executor_pid();
    test.cluster.kill_agent();
    shell(&format!("kill -9 {executor}"));
    test.start_agent(&[]);
    test.framework.wait_terminated("abandoned");
    test.wait_until_clean();
    assert_eq!(shell("docker ps -a --format '{{.Names}}'"), "meseta-foreign");
}

#[test]
#[ignore = "system test: needs root and Docker"]
fn docker_containers_find_the_gpu_driver_in_their_library_path() {
    let gpus = FakeGpus::new();
    let test = ImageCluster::start("dockerd", &[FLAGS[0], &gpus.flag(), "--gpu_root=/run/host"]);
    let _containerd = start_containerd();
    let _dockerd = start_dockerd();
    write("/run/host/usr/lib64/libcuda.so.550.54.15", "cuda");
    shell("ln -s libcuda.so.550.54.15 /run/host/usr/lib64/libcuda.so.1");
    // The daemon would need the device files on the real host.
    let only_driver = json!([{"name": "NVIDIA_VISIBLE_DEVICES", "value": "none"}]);
    let task = in_docker(&test, "cat $LD_LIBRARY_PATH/libcuda.so.1");
    test.launch_with("driver", "gpus:1", task.with("command.environment.variables", only_driver));
    assert_eq!(test.finished("driver"), "cuda");
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn podman_runs_tasks_like_docker() {
    let test = ImageCluster::start("podman runc", &[FLAGS[0], "--docker_socket=/run/podman.sock"]);
    write(
        "/run/containers.conf",
        "[containers]\ndefault_ulimits = ['nofile=1024:1024', 'nproc=30000:30000']\n[engine]\nlock_type = 'file'",
    );
    write(
        "/run/registries.conf",
        format!("[[registry]]\nlocation = '{}'\ninsecure = true", test.registry.address),
    );
    let _podman = Service::start(
        "env CONTAINERS_CONF=/run/containers.conf CONTAINERS_REGISTRIES_CONF=/run/registries.conf podman --root /run/podman-data \
        --storage-driver vfs --runtime runc --cgroup-manager cgroupfs --events-backend file system service --time 0 unix:///run/podman.sock",
        "test -S /run/podman.sock",
    );
    check_basics(&test);
    test.wait_until_clean();
}

#[test]
#[ignore = "system test: needs root and Docker"]
fn teams_in_docker_share_neither_the_bridge_nor_pulled_images() {
    let test = ImageCluster::start("dockerd", &[FLAGS[0], "--docker_for_teams"]);
    let _containerd = start_containerd();
    let _dockerd = start_dockerd();
    shell("ip address add 192.0.2.1/32 dev lo");
    let task = |team, script: &str| {
        of_team(team, in_docker(&test, script)).with("container.docker.network", "BRIDGE")
    };
    let web = task("a", SERVER).with("health_check", health_check("http", json!({"port": 80})));
    let mapping = json!({"host_port": 31000, "container_port": 80});
    test.launch_with("web", "ports:[31000-31000]", web.with("container.docker.port_mappings", [mapping]));
    let address = addresses(&test.running("web", true)).remove(0);
    let pulls = test.registry.requests("busybox/manifests");
    let script = format!("timeout 60 wget -qO- 192.0.2.1:31000; not timeout 1 wget -qO- {address}");
    assert_eq!(test.run("stranger", task("b", &script)), "hello");
    assert!(test.registry.requests("busybox/manifests") > pulls, "the registry must check the login");
    let by_id = json!([{"name": shell("docker network ls -qf name=bridge")}]);
    let by_id =
        task("b", "true").with("container.docker.network", "USER").with("container.network_infos", by_id);
    test.fails("id", by_id, "not the name of a Docker network");
    test.kill("web");
}

#[test]
#[ignore = "system test: needs root and Docker"]
fn docker_containers_get_the_stop_timeout_and_stay_for_the_remove_delay() {
    let mut test = ImageCluster::start(
        "dockerd",
        &[FLAGS[0], "--docker_remove_delay=1hrs", "--docker_stop_timeout=10mins"],
    );
    let _containerd = start_containerd();
    let _dockerd = start_dockerd();
    // The default grace period is three seconds.
    let slow = in_docker(&test, "trap 'sleep 4; echo saved; exit' TERM; echo ready; sleep 600 & wait");
    test.launch("slow", slow.with("kill_policy", json!({})));
    test.running("slow", false);
    poll("the trap is set", || (test.output("slow", "stdout") == "ready").then_some(()));
    test.kill("slow");
    assert_eq!(test.output("slow", "stdout"), "ready\nsaved");
    test.wait_until_clean();
    test.crash_agent();
    assert_eq!(shell("docker ps -a --format '{{.State}}'"), "exited");
    shell(&format!(
        "touch -d '2 hours ago' {}/exited-docker-containers/*",
        test.cluster.work_dir().display()
    ));
    test.crash_agent();
    poll("the container expires", || test.entries("exited-docker-containers").is_empty().then_some(()));
    assert_eq!(shell("docker ps -aq"), "");
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn container_of_a_team_does_not_reach_the_daemon_by_default() {
    // No daemon runs.
    let test = ImageCluster::start("", &FLAGS);
    assert_eq!(test.run("own", of_team("a", in_docker(&test, "echo started"))), "started");
}
