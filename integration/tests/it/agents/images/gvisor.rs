//! Images in gVisor, with the real `runsc`.

use super::*;

/// A script that succeeds only on gVisor's kernel.
const IN_GVISOR: &str = "dmesg | grep gVisor >/dev/null";
/// gVisor's own memory counts toward the limit of the task.
const MEMORY: &str = "mem:200";
/// A server that reads nothing: in Debian 12's gVisor, a blocking `read` of a socket fails if no data has arrived yet.
const GREETER: &str = "nc -ll -p 8080 -e echo hello";

fn start_cluster() -> ImageCluster {
    ImageCluster::start("/usr/bin/runsc", &["--oci_runtime=/usr/bin/runsc"])
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn task_in_gvisor_has_its_network_checks_and_sessions_and_survives_its_agent() {
    let mut test = start_cluster();
    let defaults = json!({"User": "1000", "WorkingDir": "/srv", "Env": ["A=b"], "StopSignal": "SIGUSR1"});
    test.registry.push("app", &defaults, &[TarLayer::busybox()]);
    let script = format!("trap 'echo stopped; exit' USR1; (trap '' USR1; {GREETER}) & wait");
    let task = in_image("app", &script).with("container.network_infos", json!([{"name": "bridge"}])).with(
        "health_check",
        health_check("command", json!({"value": format!("{IN_GVISOR} && nc 127.0.0.1 8080 </dev/null")})),
    );
    test.launch_with("app", MEMORY, task);
    let address = addresses(&test.running("app", true)).remove(0);
    test.crash_agent();
    assert_eq!(shell(&format!("timeout 30 busybox nc {address} 8080")), "hello");
    assert_eq!(
        test.exec("app", &format!("{IN_GVISOR}; id -u; pwd; echo $A | tee $MESOS_SANDBOX/file")),
        "1000 /srv b"
    );
    assert_eq!(test.output("app", "file"), "b");
    assert_eq!(test.exec("-u root app", "id -u; test ! -e /usr/bin/runsc"), "0");
    test.kill("app");
    assert_eq!(test.output("app", "stdout"), "stopped");
    test.wait_until_clean();
}

#[test]
#[ignore = "nightly test: needs root and gVisor"]
fn gvisor_keeps_volumes_limits_and_exit_statuses() {
    let test = start_cluster();
    write("/run/data/file", "content");
    let volumes = json!([
        {"mode": "RO", "container_path": "/ro", "host_path": "/run/data"},
        {"mode": "RW", "container_path": "/rw", "host_path": "/run/data"},
    ]);
    let script = format!(
        "{IN_GVISOR}; not touch /ro/x; not touch /x; touch /tmp/x /dev/shm/x; cp /ro/file /rw/copy; exit 7"
    );
    let task = in_image("busybox", &script)
        .with("container.volumes", volumes)
        .with("container.mesos.read_only", true);
    test.launch_with("files", MEMORY, task);
    assert_eq!(
        test.ended("files", TaskState::Failed).exit_status,
        Some(7),
        "{}",
        test.output("files", "stderr")
    );
    assert_eq!(shell("cat /run/data/copy"), "content");
    test.launch_with("large", MEMORY, in_image("busybox", "dd if=/dev/zero of=/dev/null bs=600M count=1"));
    assert_eq!(
        test.ended("large", TaskState::Failed).reason,
        Some(protocol::Reason::ContainerLimitationMemory)
    );
    let shared = in_image("busybox", "true").with("container.linux_info.share_pid_namespace", true);
    test.fails("shared", shared, "does not support a shared PID namespace");
    test.wait_until_clean();
}

#[test]
#[ignore = "nightly test: needs root and gVisor"]
fn tasks_of_a_pod_run_in_gvisor() {
    let test = start_cluster();
    let web =
        in_image("busybox", &format!("{IN_GVISOR}; trap 'exit 9' TERM; (trap '' TERM; {GREETER}) & wait"));
    let check = health_check(
        "command",
        json!({"value": format!("{IN_GVISOR} && nc shop 8080 </dev/null | grep hello")}),
    );
    let client = in_image("busybox", "exec sleep 600").with("health_check", check);
    let container = json!({"type": "MESOS", "hostname": "shop", "network_infos": [{"name": "bridge"}]});
    test.launch_pod(&container, [("web", web), ("client", client)]);
    test.running("client", true);
    assert_eq!(test.kill("web").exit_status, Some(9));
    test.ended("client", TaskState::Killed);
    test.wait_until_clean();
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn job_in_gvisor_has_its_files_with_and_without_sidecars() {
    let test = start_cluster();
    test.registry.push("app", &json!({"User": "1000"}), &[TarLayer::busybox()]);
    let job = r#"image = "app"
        resources.mem = 200
        command = "echo $(cat /etc/a.conf $MESOS_SANDBOX/b.conf; stat -c ' %a' /etc/a.conf)"
        files = [{ path = "/etc/a.conf", content = "one", mode = "640" }, { path = "b.conf", content = "two" }]"#;
    for sidecars in ["", "sidecars = [{ name = 's', init = true, command = 'true' }]"] {
        write("/run/job.toml", format!("{job}\n{sidecars}"));
        let output = test.meseta("run", "--job_file=/run/job.toml");
        assert!(output.contains("onetwo 640"), "{output}");
    }
}
