//! The root file system as a boundary, and the parts of the host that a container gets.

use super::*;

#[test]
#[ignore = "system test: needs root and tools for images"]
fn root_in_an_image_has_no_access_to_the_host() {
    let mut test = ImageCluster::start("", &[]);
    let script = "not mount -t tmpfs a /tmp; not unshare -U true; not mknod /tmp/disk b 7 0; not hostname a; not ip link set lo down
        not cat /proc/1/exe; not readlink /proc/1/fd/0; test $PPID = 1; test -z \"$(cat /proc/timer_list; ls /sys/firmware)\"
        grep -q ' /proc proc rw' /proc/mounts; grep -q ' /sys/firmware tmpfs ro' /proc/mounts; grep -q 'CapEff:.*[1-9a-f]' /proc/self/status
        grep -q ' /proc/sys proc ro' /proc/mounts; not grep 'cgroup2* rw' /proc/mounts; touch /a; chown 5:5 /a; true </dev/ptmx
        ls /dev /proc/self/fd; grep -E '^(Seccomp|NoNewPrivs):' /proc/self/status; cat /proc/self/uid_map";
    let expected = "/dev: fd full null ptmx pts random shm stderr stdin stdout tty urandom zero /proc/self/fd: 0 1 2 3 NoNewPrivs: 1 Seccomp: 2";
    assert_eq!(test.run("mapped", in_image("busybox", script)), format!("{expected} 0 1879048192 65536"));
    // With a path of the host, the mount namespace starts as a copy of the host's.
    let volumes = json!([{"mode": "RO", "container_path": "/host", "host_path": test.cluster.shared_dir()}]);
    let with_volume = in_image("busybox", script).with("container.volumes", volumes);
    assert_eq!(test.run("volume", with_volume), format!("{expected} 0 1879048192 65536"));
    test.run(
        "master",
        in_image("busybox", &format!("wget -O- http://{}/flags 2>&1 | grep ' 40[13]'", test.cluster.address)),
    );
    test.registry.push("data", &json!({"Volumes": {"/data": {}}}), &[TarLayer::busybox()]);
    test.run(
        "read-only",
        in_image("data", "test ! -e /a; not touch /a; touch /data/a /tmp/a a")
            .with("container.mesos.read_only", true),
    );
    test.cluster.kill_agent();
    test.start_agent(&["--user_namespaces=off"]);
    assert_eq!(test.run("unmapped", in_image("busybox", script)), format!("{expected} 0 0 4294967295"));
    test.registry.push(
        "liar",
        &json!({}),
        &[TarLayer::busybox(), TarLayer::new().file("etc/passwd", "nobody:x:0:0::/:").finish()],
    );
    assert_eq!(test.run("liar", in_image("liar", "id -u").with("command.user", "nobody")), "65534");
    test.wait_until_clean();
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn images_can_read_their_cgroups_with_any_isolation() {
    let mut test = ImageCluster::start("", &[]);
    let script = "cd /sys/fs/cgroup; cat memory.max || cat memory/memory.limit_in_bytes";
    assert_eq!(test.run("limit", in_image("busybox", script)), (64 << 20).to_string());
    for launcher in ["linux", "posix"] {
        test.wait_until_clean();
        test.cluster.kill_agent();
        test.start_agent(&["--isolation=posix/cpu", &format!("--launcher={launcher}")]);
        let script =
            "grep -x 1 /sys/fs/cgroup/cgroup.procs; grep 'cgroup2 ro' /proc/mounts; touch /dev/shm/a";
        test.run(launcher, in_image("busybox", script));
    }
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn mounts_in_an_image_do_not_propagate_to_a_host_with_shared_mounts() {
    let mut test = ImageCluster::without_agent("");
    // As systemd sets them up.
    shell("mount --make-rshared /");
    test.start_agent(&[]);
    let memory = |path| json!({"mode": "RW", "container_path": path, "source": {"type": "TMPFS"}});
    let of_host = json!({"mode": "RW", "container_path": "/host", "host_path": test.cluster.shared_dir()});
    let before = shell("cat /proc/self/mountinfo");
    // This namespace has copies of other tests' mounts, which vanish when those tests remove their directories.
    let lasting = |table: &str| -> Vec<String> {
        let exists =
            |line: &&str| line.split(' ').nth(4).is_some_and(|path| std::path::Path::new(path).exists());
        table.lines().filter(exists).map(str::to_owned).collect()
    };
    // A path of the host needs a copy of the host's mounts; other containers start from an empty namespace.
    for (id, volumes) in [("empty", json!([memory("a")])), ("copy", json!([of_host, memory("/host/a")]))] {
        test.launch(id, in_image("busybox", "sleep 600").with("container.volumes", volumes));
        test.running(id, false);
        let after = shell("cat /proc/self/mountinfo");
        let added: Vec<_> = after.lines().filter(|line| !before.contains(line)).collect();
        assert!(added.is_empty(), "{id}: {added:?}");
        let mut removed = lasting(&before);
        removed.retain(|line| !after.contains(line));
        assert!(removed.is_empty(), "{id}: {removed:?}");
        test.kill(id);
    }
    test.wait_until_clean();
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn later_mounts_of_the_host_do_not_appear_among_the_cgroups_of_an_image() {
    let mut test = ImageCluster::without_agent("");
    shell("mount --make-rshared /");
    test.start_agent(&[]);
    let script = "until [ -e go ]; do sleep 0.05; done; cat /proc/mounts; echo done; sleep 600";
    test.launch("task", in_image("busybox", script));
    test.running("task", false);
    shell("mount -t tmpfs late /sys/fs/cgroup");
    fs::write(test.sandbox("task").join("go"), "").unwrap();
    let stdout = || test.output("task", "stdout");
    poll("the task has listed its mounts", || stdout().ends_with("done").then_some(()));
    shell("umount /sys/fs/cgroup");
    assert!(!stdout().contains("late /sys"), "{}", stdout());
    test.kill("task");
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn each_image_gets_its_own_copy_of_the_current_hosts_file() {
    let mut test = ImageCluster::without_agent("");
    shell("echo first >/run/hosts; mount --bind /run/hosts /etc/hosts");
    test.start_agent(&[]);
    let task = || in_image("busybox", "cat /etc/hosts; echo changed >/etc/hosts");
    assert_eq!([test.run("a", task()), test.run("b", task()), shell("cat /etc/hosts")], ["first"; 3]);
    shell("echo second >/run/hosts");
    assert_eq!(test.run("c", task()), "second");
    test.wait_until_clean();
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn volume_at_etc_does_not_hide_the_hosts_file() {
    let mut test = ImageCluster::without_agent("");
    shell("echo host >/run/hosts; mount --bind /run/hosts /etc/hosts");
    test.start_agent(&[]);
    let volumes = json!([{"mode": "RW", "container_path": "/etc", "source": {"type": "TMPFS"}}]);
    assert_eq!(
        test.run("task", in_image("busybox", "cat /etc/hosts").with("container.volumes", volumes)),
        "host"
    );
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn pipe_in_place_of_a_file_of_the_host_blocks_no_launch() {
    let test = ImageCluster::start("", &[]);
    shell("mkfifo /run/hostname; mount --bind /run/hostname /etc/hostname");
    assert_eq!(test.run("task", in_image("busybox", "cat /etc/hostname")), "");
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn image_without_checkpointing_and_network_is_stopped_gracefully_when_its_agent_dies() {
    let mut test = ImageCluster::start("", &[]);
    test.framework = TestFramework::start(&test.cluster, "volatile", false);
    let task = in_image("busybox", "trap 'echo stopped; exit' TERM; echo started; sleep 600 & wait");
    test.launch("task", task.with("container.network_infos", json!([{"name": "none"}])));
    test.running("task", false);
    poll("the task handles signals", || (test.output("task", "stdout") == "started").then_some(()));
    test.cluster.kill_agent();
    poll("the task is stopped", || (test.output("task", "stdout") == "started\nstopped").then_some(()));
    test.start_agent_again();
    test.wait_until_clean();
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn known_escapes_of_runtimes_fail() {
    let test = ImageCluster::start("", &[]);
    write("/run/host/victim", "intact");
    let links = [
        ("proc", "/tmp"),
        ("sys", "/run/host"),
        ("dev/null", "/proc/sys/kernel/core_pattern"),
        ("etc/hosts", "/run/host/victim"),
        ("mnt", "/run/host"),
        ("out", "/proc/1/root/run/host"),
        ("in", "/proc"),
    ];
    let layer = links.iter().fold(TarLayer::new(), |layer, (name, target)| layer.link(name, target));
    test.registry.push("links", &json!({}), &[TarLayer::busybox(), layer.finish()]);
    test.run(
        "links",
        in_image(
            "links",
            "test -c /dev/null -a -c /proc/timer_list -a ! -L /proc; not grep intact /etc/hosts",
        ),
    );
    for (id, target) in [("out", "/out/new"), ("in", "/in/sys")] {
        let volumes = json!([{"mode": "RW", "host_path": "data", "container_path": target}]);
        test.fails(id, in_image("links", "true").with("container.volumes", volumes), "cannot mount at");
    }
    for descriptor in 3..12 {
        let task = in_image("busybox", "not cat ../../../../../../../../../../../../run/host/victim");
        test.run(
            &format!("fd{descriptor}"),
            task.with("container.mesos.working_dir", format!("/proc/self/fd/{descriptor}")),
        );
    }
    assert_eq!(shell("cat /run/host/*"), "intact");
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn seccomp_profiles_apply_with_and_without_an_image() {
    let mut test = ImageCluster::without_agent("");
    let rule = json!({"names": ["mkdir", "mkdirat"], "action": "SCMP_ACT_ERRNO"});
    write("/run/seccomp/strict", json!({"defaultAction": "SCMP_ACT_ALLOW", "syscalls": [rule]}));
    write("/run/seccomp/broken", json!({"defaultAction": "SCMP_ACT_NOTIFY"}));
    test.cluster.spawn_agent(&["--seccomp_config_dir=/run/seccomp", "--seccomp_profile_name=broken"], &[]);
    assert!(test.cluster.wait_for_agent_exit().log.concat().contains("'SCMP_ACT_NOTIFY' is not supported"));
    test.start_agent(&["--seccomp_config_dir=/run/seccomp", "--seccomp_profile_name=strict"]);
    test.run("host", json!({"command": {"value": "! mkdir a"}}));
    test.run("image", in_image("busybox", "not mkdir a"));
    let with = |field: &str, value: Value| {
        in_image("busybox", "mkdir a").with(&format!("container.linux_info.seccomp.{field}"), value)
    };
    test.run("unconfined", with("unconfined", json!(true)));
    test.fails(
        "missing",
        with("profile_name", json!("../seccomp/strict")),
        "is not in the agent's --seccomp_config_dir",
    );
    fs::copy("/usr/share/containers/seccomp.json", "/run/seccomp/podman").expect("Podman must be installed");
    test.run("podman", with("profile_name", json!("podman")));
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn ids_of_images_cannot_reach_a_sandbox_from_the_host() {
    let test = ImageCluster::start("", &[]);
    shell(&format!("chmod 755 {}/..", test.cluster.work_dir().display()));
    test.run("victim", in_image("busybox", "echo secret >file; chmod 777 ."));
    // All images share their IDs, so any task can get these through a set-user-ID program.
    let file = test.sandbox("victim").join("file").display().to_string();
    let as_owner = format!("setpriv --reuid=$(stat -c %u {file}) --regid=1 --clear-groups");
    shell(&format!("{as_owner} ls {}", test.sandbox("victim").ancestors().nth(2).unwrap().display()));
    assert!(try_shell(&format!("{as_owner} cat {file}")).unwrap_err().contains("Permission denied"));
}

#[test]
#[ignore = "system test: needs root"]
fn programs_in_an_image_can_open_their_output_again() {
    let mut test = ImageCluster::start("", &[]);
    // As in a cron job, the standard output of the writer itself leads elsewhere.
    let script = "echo 1; echo 2 >/dev/stdout; sh -c 'echo 3 >/proc/1/fd/1' >/dev/null; echo four >/proc/1/fd/2; not touch /proc/1/fd/3
        chown -R 5:5 $MESOS_SANDBOX; seq 300000 >&2";
    for (name, flags) in [("mapped", "--user_namespaces=auto"), ("unmapped", "--user_namespaces=off")] {
        test.cluster.kill_agent();
        test.start_agent(&[flags, "--max_stderr_size=1MB", "--max_log_files=2"]);
        assert_eq!(test.run(name, in_image("busybox", script)), "1 2 3");
        // The shell traces its commands on the same stream.
        assert!(test.output(name, "stderr.2").lines().any(|line| line == "four"));
        assert!(test.output(name, "stderr").trim_end().ends_with("300000"));
    }
}
