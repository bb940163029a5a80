//! The options of a container with an image work beside sidecars.

use super::*;

/// Starts a service with the image `app` and the sidecar `s`, which has the fields `of_sidecar`.
fn start_service(test: &ImageCluster, name: &str, own: &str, of_sidecar: &str) {
    let command = "command = 'exec sleep 600'";
    let usual = "type = 'service'\nimage = 'app'\nupdate.min_healthy_time = 0\nkill_grace = '100ms'";
    // The job's own container is reported as running only when the sidecar is ready.
    let sidecar = format!("[[sidecars]]\nname = 's'\nready.command = 'true'\n{command}\n{of_sidecar}");
    write("/run/job.toml", format!("name = '{name}'\n{usual}\n{command}\n{own}\n{sidecar}"));
    test.meseta("submit", "--wait /run/job.toml");
}

fn cluster_with_image(defaults: &Value) -> ImageCluster {
    let test = ImageCluster::start("", &[]);
    let files = TarLayer::new().file("data/seed", "named").file("cache/seed", "scratch");
    test.registry.push("app", defaults, &[TarLayer::busybox(), files.finish()]);
    test
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn named_volume_is_filled_from_the_image_and_shared_with_a_sidecar() {
    let mut test = cluster_with_image(&json!({}));
    let own = "volumes = [{ path = '/data', name = 'data' }, { path = '/cache', scratch = true }]";
    start_service(
        &test,
        "db",
        own,
        "image = 'app'\nvolumes = [{ path = '/data', name = 'data', read_only = true }]",
    );
    assert_eq!(test.exec("db", "grep -q \" /cache \" /proc/mounts; cat /cache/seed"), "scratch");
    test.crash_agent();
    test.exec("db", "echo -new >>/data/seed");
    assert_eq!(test.exec("db+s", "cat /data/seed; ! touch /data/other 2>/dev/null"), "named-new");
    test.meseta("restart", "--wait db");
    assert_eq!(test.exec("db", "cat /data/seed"), "named-new");
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn runtime_options_apply_to_the_own_container_and_to_the_network_of_its_pod() {
    let test = cluster_with_image(&json!({}));
    let own = r#"network = "bridge"
        hostname = "shop"
        [runtime]
        docker_defaults = true
        cap_drop = ["CHOWN"]
        cap_add = ["NET_ADMIN"]
        extra_hosts = { db = "10.1.2.3" }
        sysctls = { "net.core.somaxconn" = "77", "kernel.msgmax" = "7777" }"#;
    start_service(&test, "web", own, "image = 'app'");
    test.exec("web", "grep -q 10.1.2.3 /etc/hosts; ip address add 10.9.9.9/32 dev lo; ! chown 1 /data");
    assert_eq!(test.exec("web", "echo $HOSTNAME; cat /proc/sys/kernel/msgmax"), "shop 7777");
    test.exec("web", "grep -q sleep /proc/1/cmdline");
    test.exec(
        "web+s",
        "chown 1 /data; ip address | grep -q 10.9.9.9; ! grep -q 7777 /proc/sys/kernel/msgmax",
    );
    assert_eq!(test.exec("web+s", "cat /proc/sys/net/core/somaxconn"), "77");
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn user_and_health_check_of_an_image_work_beside_a_sidecar() {
    let test = cluster_with_image(&json!({"Healthcheck": {"Test": ["CMD", "touch", "/tmp/checked"]}}));
    for (name, user, expected) in [("numbers", "7:8", "7:8"), ("named", "app", "1000:1001")] {
        start_service(
            &test,
            name,
            &format!("user = '{user}'\nreadiness.from_image = true"),
            "user = 'daemon'",
        );
        assert_eq!(test.exec(name, "stat -c %u:%g /tmp/checked"), expected);
        assert_eq!(test.exec(&format!("{name}+s"), "id -un"), "daemon");
    }
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn user_of_an_image_runs_no_command_on_the_host() {
    let test = cluster_with_image(&json!({}));
    let sidecars = "sidecars = [{ name = 's', init = true, command = 'true' }]";
    write("/run/job.toml", format!("image = 'app'\nuser = 'app'\ncommand = 'true'\n{sidecars}"));
    let output = test.meseta("run", "--job_file=/run/job.toml 2>&1 || true");
    assert!(output.contains("give it an 'image', or a 'user' of the host"), "{output}");

    let lone = json!({"command": {"value": "true", "user": "app"}});
    test.launch_adjusted("lone", "cpus:0.1;mem:32".parse().unwrap(), lone, |task| {
        task.needs.shares_image_user = true
    });
    let message = test.ended("lone", TaskState::Failed).message.unwrap();
    assert!(message.contains("there is no user 'app'"), "{message}");
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn sidecar_with_another_image_and_user_leaves_a_named_volume_to_the_own_container() {
    let test = cluster_with_image(&json!({"User": "999"}));
    let files = TarLayer::new().file("logs/foreign", "");
    test.registry.push("shipper", &json!({"User": "1000"}), &[TarLayer::busybox(), files.finish()]);
    let of_sidecar = "image = 'shipper'\nvolumes = [{ path = '/logs', name = 'logs', read_only = true }]";
    start_service(&test, "web", "volumes = [{ path = '/logs', name = 'logs' }]", of_sidecar);
    test.exec("web", "touch /logs/own");
    assert_eq!(test.exec("web+s", "stat -c %u /logs; ls /logs"), "999 own");

    let of_sidecar = "image = 'shipper'\nvolumes = [{ path = '/logs', name = 'data', subpath = 'logs', read_only = true }]";
    start_service(&test, "db", "volumes = [{ path = '/db', name = 'data' }]", of_sidecar);
    test.exec("db", "touch /db/logs/own");
    assert_eq!(test.exec("db+s", "stat -c %u /logs; ls /logs"), "999 own");
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn check_in_the_image_of_a_pod_can_name_only_the_user_of_its_task() {
    let test = ImageCluster::start("", &[]);
    let task = |user| {
        in_image("busybox", "exec sleep 600")
            .with("health_check", health_check("command", json!({"value": "true", "user": user})))
    };
    let container = json!({"type": "MESOS"});
    test.launch_pod(
        &container,
        [("own", task("app").with("command.user", "app")), ("plain", in_image("busybox", "exec sleep 600"))],
    );
    test.running("own", true);
    test.launch_pod(&container, [("other", task("root")), ("sibling", in_image("busybox", "true"))]);
    let message = test.ended("other", TaskState::Error).message.unwrap();
    assert!(message.contains("leave its 'user' out"), "{message}");
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn only_the_first_group_of_a_pod_can_claim_its_network() {
    let test = ImageCluster::start("", &[]);
    let container = json!({"type": "MESOS", "network_infos": [{"name": "bridge"}]});
    let launch = |tasks: [(&'static str, &str); 2]| {
        test.launch_adjusted_pod(
            &container,
            tasks.map(|(id, script)| (id, in_image("busybox", script))),
            |task| {
                if task.name.ends_with("admin") {
                    task.needs.options.cap_add = ["NET_ADMIN".to_owned()].into();
                }
            },
        );
    };
    launch([("first", "true"), ("admin", "ip address add 10.9.9.9/32 dev lo")]);
    test.ended("admin", TaskState::Finished);
    test.wait_until_clean();
    launch([("a", "exec sleep 600"), ("b", "true")]);
    test.running("a", false);
    launch([("late", "true"), ("late-admin", "true")]);
    let message = test.ended("late-admin", TaskState::Failed).message.unwrap();
    assert!(message.contains("launch the task with another executor"), "{message}");
}

#[cfg(debug_assertions)]
#[test]
#[ignore = "system test: needs root and tools for images"]
fn scratch_directory_is_filled_again_if_the_agent_dies_during_the_launch() {
    use protocol::container_options::{SeedSource, VolumeSeed};

    let mut test = ImageCluster::without_agent("");
    let registry = format!("--docker_registry=http://{}", test.registry.address);
    let flags = [&registry, r#"--image_gc_config={"image_disk_headroom":0}"#];
    // The first container is that of the executor.
    test.cluster.start_agent(&flags, &[("MESETA_DIE_AT", "prepared:2")]);
    let tasks = ["a", "b"].map(|id| (id, in_image("busybox", "test -e $MESOS_SANDBOX/scratch/passwd")));
    test.launch_adjusted_pod(&json!({"type": "MESOS"}), tasks, |task| {
        let source = SeedSource::Image("/etc".to_owned());
        task.needs.options.seeds.push(VolumeSeed {
            directory: "scratch".to_owned(),
            source,
            upload: Default::default(),
        });
    });
    test.cluster.wait_for_agent_exit();
    test.cluster.start_agent(&flags, &[]);
    test.ended("a", TaskState::Finished);
    test.ended("b", TaskState::Finished);
}
