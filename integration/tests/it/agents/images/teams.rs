//! Containers of different teams on one agent.

use super::*;

/// Returns a script that fails if a server responds. Dropped packets cause no error, so it can only wait.
fn cannot_reach(address: &str) -> String {
    format!("not timeout 1 wget -qO- {address}")
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn teams_have_their_own_ids_and_share_layers() {
    let mut test = ImageCluster::start("", &[]);
    let script =
        "test $(stat -c %u:%g /bin/busybox) = 0:0; touch /bin/new; echo >>/etc/hosts; cat /proc/self/uid_map";
    let task = |team| of_team(team, in_image("busybox", script));
    let [a, b, default] = ["a", "b", "default"].map(|team| test.run(team, task(team)));
    assert!(a != b && a != default && b != default, "{a}, {b}, {default}");
    test.crash_agent();
    // With such a volume, the layers are mounted in a copy of the host's mounts.
    let volume = json!({"mode": "RO", "container_path": "/v", "image": {"type": "DOCKER", "docker": {"name": "busybox"}}});
    assert_eq!(test.run("again", task("b").with("container.volumes", [volume])), b);
    assert_eq!(test.entries("images/layers").len(), 1);
    test.wait_until_clean();
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn container_that_sees_the_processes_of_another_cannot_read_them() {
    let test = ImageCluster::start("", &[]);
    let victim = in_image("busybox", "exec env PASSWORD=1 sh -c 'touch /ready; sleep 600; true'");
    test.launch(
        "victim",
        victim.with("health_check", health_check("command", json!({"value": "test -e /ready"}))),
    );
    let executor = container_status(&test.running("victim", true)).executor_pid();
    let pid = shell(&format!("cut -d' ' -f1 /proc/{executor}/task/{executor}/children"));
    shell(&format!("grep -q PASSWORD /proc/{pid}/environ"));
    let spy = in_image("busybox", &format!("cd /host/{pid}; not cat environ; not ls root/"));
    test.run(
        "spy",
        spy.with(
            "container.volumes",
            json!([{"mode": "RO", "container_path": "/host", "host_path": "/proc"}]),
        ),
    );
    test.kill("victim");
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn user_of_an_image_gets_no_account_of_the_host() {
    let test = ImageCluster::start("", &[]);
    shell("mkdir -m 777 /run/data; ln -s data /run/link");
    let task = |path: &str, user: &str| {
        let task = of_team("a", in_image("busybox", "touch /data/$MESOS_TASK_ID; id -u"));
        let volume = json!({"mode": "RW", "container_path": "/data", "host_path": path});
        task.with("container.volumes", [volume]).with("command.user", user)
    };
    let variable = json!({"name": "MESETA_IMAGE_USER", "value": "root"});
    assert_eq!(
        test.run("named", task("/run/data", "daemon").with("command.environment.variables", [variable])),
        "0"
    );
    assert_eq!(test.run("unknown", task("/run/data", "7:7")), "7");
    assert_eq!(shell("stat -c %U /run/data/*"), "daemon\nUNKNOWN");
    test.fails("link", task("/run/link", "daemon"), "contains a symbolic link");
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn other_teams_reach_only_published_ports_on_the_bridge() {
    let test = ImageCluster::start("", &[]);
    let on_bridge = |team, script: &str| {
        of_team(team, in_image("busybox", script))
            .with("container.network_infos", json!([{"name": "bridge"}]))
    };
    let mapped = json!({"name": "bridge", "port_mappings": [{"host_port": 31000, "container_port": 80}]});
    let server = on_bridge("a", SERVER).with("container.network_infos", [mapped]);
    test.launch_with(
        "web",
        "ports:[31000-31000]",
        server.with("health_check", health_check("http", json!({"port": 80}))),
    );
    let address = addresses(&test.running("web", true)).remove(0);
    assert_eq!([download(&address), download("127.0.0.1:31000")], ["hello"; 2]);
    let published = "timeout 60 wget -qO- 10.213.0.1:31000";
    assert_eq!(
        test.run("teammate", on_bridge("a", &format!("{published}; wget -qO- {address}"))),
        "hello hello"
    );
    let script = format!("{published}; {}", cannot_reach(&address));
    test.launch("bridge", on_bridge("b", &script));
    test.launch("host", of_team("b", in_image("busybox", &script)));
    // Without an image, root can configure its network.
    let routed = format!(
        "timeout() {{ busybox timeout \"$1\" busybox \"$2\" \"$3\" \"$4\"; }}; ip route add {address} via 10.213.0.1; {script}"
    );
    test.launch("routed", on_bridge("b", &routed).with("container.mesos", json!({})));
    assert_eq!(["bridge", "host", "routed"].map(|id| test.finished(id)), ["hello"; 3]);
    test.kill("web");
    test.wait_until_clean();
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn packets_with_a_forged_source_do_not_leave_the_bridge() {
    let test = ImageCluster::start("bash", &[]);
    shell("for file in /proc/sys/net/ipv4/conf/*/rp_filter; do echo 0 >$file; done");
    let receiver = std::net::UdpSocket::bind("0.0.0.0:0").unwrap();
    let port = receiver.local_addr().unwrap().port();
    let send = |text| format!("bash -c 'printf {text} >/dev/udp/10.213.0.1/{port}'");
    let script = format!(
        "ip address add 192.0.2.7/32 dev eth0; ip route add 10.213.0.1 dev eth0 src 192.0.2.7; {}; ip route del 10.213.0.1; {}",
        send("forged"),
        send("honest")
    );
    let task = in_image("", &script).with("container.mesos", json!({}));
    test.run("sender", of_team("b", task).with("container.network_infos", json!([{"name": "bridge"}])));
    receiver.set_nonblocking(true).unwrap();
    let mut first = [0; 6];
    poll("a packet arrives", || receiver.recv(&mut first).ok());
    assert_eq!(&first, b"honest");
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn agent_that_does_not_switch_users_gives_no_team_root() {
    let test = ImageCluster::start("", &["--no-switch_user"]);
    test.fails(
        "task",
        of_team("a", json!({"command": {"value": "true", "user": "nobody"}})),
        "--no-switch_user",
    );
}
