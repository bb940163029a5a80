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
        start_service(&test, name, &format!("user = '{user}'\nreadiness.from_image = true"), "");
        assert_eq!(test.exec(name, "stat -c %u:%g /tmp/checked"), expected);
        assert_eq!(test.exec(&format!("{name}+s"), "id -un"), "nobody");
    }
}
