//! Images on hosts without overlayfs, and archives in HDFS.

use tar::EntryType;

use super::*;

#[test]
#[ignore = "system test: needs root and tools for images"]
fn images_are_copied_where_overlayfs_does_not_work() {
    let mut test = ImageCluster::without_agent("getfattr");
    // An overlay cannot have its changes on another one, as for an agent inside a Docker container.
    let base = test.cluster.shared_dir();
    shell(&format!(
        "cd {}; mkdir l u w /run/store; mount -t overlay -o lowerdir=l,upperdir=u,workdir=w x /run/store",
        base.display()
    ));
    write("/run/host/hosts", "intact");
    test.start_agent(&["--docker_store_dir=/run/store"]);
    let lower = TarLayer::new().file("gone", "").file("opaque/old", "").file("original", "linked");
    let upper = TarLayer::new()
        .file(".wh.gone", "")
        .file("opaque/new", "")
        .file("opaque/.wh..wh..opq", "")
        .entry(EntryType::Link, "hard", 0o644, b"original")
        .entry(EntryType::Regular, "setuid", 0o4755, b"")
        .entry(EntryType::Fifo, "pipe", 0o644, b"")
        .extension("SCHILY.xattr.user.color", b"blue")
        .file("marked", "")
        .link("mnt", "/run/host")
        .link("etc/hosts", "/run/host/hosts");
    test.registry.push("odd", &json!({}), &[TarLayer::busybox(), lower.finish(), upper.finish()]);
    test.launch("lasting", in_image("odd", "sleep 600"));
    test.running("lasting", false);
    let changes = test.cluster.work_dir().join("changes");
    assert_eq!(
        shell(&format!("getfattr --only-values -n user.color {}/*/marked", changes.display())),
        "blue"
    );
    test.crash_agent();

    let script = "cd /; test ! -e gone -a -p pipe -a hard -ef original -a -f base/bin/busybox
        ls opaque; stat -c %a:%u setuid tmp; cat hard; echo changed >original";
    let image = json!({"type": "DOCKER", "docker": {"name": "busybox"}});
    let volumes = json!([{"container_path": "/base", "mode": "RO", "image": image}]);
    let task = in_image("odd", script).with("container.volumes", volumes);
    assert_eq!(test.run("first", task.clone()), "new 4755:0 1777:0 linked");
    assert_eq!(test.run("second", of_team("red", task)), "new 4755:0 1777:0 linked");
    assert_eq!(shell("cd /run/host; ls; cat hosts"), "hosts\nintact");
    test.kill("lasting");
    test.wait_until_clean();
    test.meseta("host image prune", "");
    assert!(!shell("ls /run/store/layers").contains("merged"));
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn copied_image_gives_no_access_to_volumes_on_the_same_disk() {
    let mut test = ImageCluster::start("", &["--user_namespaces=off"]);
    test.run("overlay", in_image("busybox", "true"));
    test.flags.push("--image_provisioner_backend=copy".to_owned());
    test.crash_agent();
    let shared = test.cluster.shared_dir();
    fs::create_dir(shared.join("of-root")).unwrap();
    let volumes = json!([
        {"container_path": "/v", "mode": "RW", "host_path": shared},
        {"container_path": "/v/of-root/planted", "mode": "RW", "host_path": "own"},
    ]);
    shell(&format!("chmod 777 {}", shared.display()));
    let task = in_image("busybox", "true").with("command.user", "nobody").with("container.volumes", volumes);
    test.fails("copy", task, "cannot mount at '/v/of-root/planted'");
    assert!(!shared.join("of-root/planted").exists());
    assert!(test.entries("images/layers").iter().any(|name| name.starts_with("merged-")));
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn archive_from_hdfs_is_counted_and_can_run_without_its_defaults() {
    let mut test = ImageCluster::without_agent("skopeo");
    let defaults = json!({"Env": ["COLOR=red"], "WorkingDir": "/etc"});
    test.registry.push("app", &defaults, &[TarLayer::busybox()]);
    write("/run/client", "#!/bin/sh\ntest \"$1 $2\" = 'fs -cat' && cat ${3#hdfs://namenode}");
    shell(&format!(
        "install -D /run/client /run/hadoop/bin/hadoop
        skopeo copy --src-tls-verify=false docker://{}/app docker-archive:/run/app+1.tar",
        test.registry.address
    ));
    test.start_agent(&[
        "--docker_registry=hdfs://namenode/run",
        "--hadoop_home=/run/hadoop",
        "--docker_ignore_runtime",
    ]);
    assert_eq!(test.run("found", in_image("app:1", "echo $COLOR; pwd")), "/mnt/mesos/sandbox");
    test.fails("missing", in_image("app", "true"), "/run/app.tar: No such file");
    let metrics = download(&format!("127.0.0.1:{}/metrics/snapshot", test.cluster.agent_port()));
    let metrics: Value = serde_json::from_str(&metrics).unwrap();
    let metric = |name: &str| metrics[format!("containerizer/mesos/provisioner/{name}")].as_f64();
    assert_eq!(metric("docker_store/image_pull_ms/count"), Some(1.0));
    assert_eq!(metric("docker_store/image_pull_errors"), Some(1.0));
    assert_eq!(metric("remove_container_errors"), Some(0.0));
}
