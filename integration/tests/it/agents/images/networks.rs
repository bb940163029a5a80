//! The built-in bridge, and networks of CNI plugins.

use super::*;
use crate::agents::test_cluster::sleep;

pub(super) const CNI_FLAGS: [&str; 2] =
    ["--network_cni_config_dir=/run/networks", "--network_cni_plugins_dir=/usr/lib/cni:/run/plugins"];

pub(super) fn in_network(name: &str, script: &str) -> Value {
    in_image("busybox", script).with("container.network_infos", json!([{"name": name}]))
}

pub(super) fn mapped(name: &str, port: u64) -> Value {
    json!({"name": name, "port_mappings": [{"host_port": port, "container_port": 80}]})
}

pub(super) fn server(networks: &[Value]) -> Value {
    in_image("busybox", SERVER)
        .with("container.network_infos", networks)
        .with("health_check", health_check("http", json!({"port": 80})))
}

pub(super) fn write_networks() {
    let ipam = |subnet| json!({"type": "host-local", "subnet": subnet, "dataDir": "/run/addresses"});
    let bridge = json!({"type": "bridge", "bridge": "front", "isDefaultGateway": true, "ipam": ipam("10.1.0.0/24"), "dns": {"nameservers": ["10.1.0.53"]}});
    let ports = json!({"type": "portmap", "capabilities": {"portMappings": true}});
    write(
        "/run/networks/front.conflist",
        json!({"cniVersion": "1.0.0", "name": "front", "plugins": [bridge, ports]}),
    );
    write(
        "/run/networks/back.conf",
        json!({"cniVersion": "0.4.0", "name": "back", "type": "ptp", "ipam": ipam("10.2.0.0/24")}),
    );
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn bridge_maps_ports_and_closes_all_others() {
    let dns = json!({"mesos": [{"network_mode": "CNI", "dns": {"nameservers": ["192.0.2.53"]}}]});
    let mut test = ImageCluster::start("", &[&format!("--default_container_dns={dns}")]);
    shell(
        "ip netns add far; ip link add out type veth peer in netns far; ip address add 192.0.2.1/24 dev out; ip link set out up
        ip -n far address add 192.0.2.2/24 dev in; ip -n far link set in up; echo far >/run/index.html",
    );
    let _far = Service::start("ip netns exec far busybox httpd -f -h /run", "busybox wget -O- 192.0.2.2");
    test.launch_with("web", "ports:[31000-31000]", server(&[mapped("bridge", 31000)]));
    let address = addresses(&test.running("web", true)).remove(0);
    assert_eq!([download(&address), download("127.0.0.1:31000"), download("192.0.2.1:31000")], ["hello"; 3]);
    assert!(download(&format!("{}/state", test.cluster.address)).contains(&address));
    let script = format!(
        "for to in {address} 192.0.2.1:31000 192.0.2.2; do wget -qO- $to; done; hostname; cat /etc/resolv.conf"
    );
    assert_eq!(
        test.run("client", in_network("bridge", &script).with("container.hostname", "client")),
        "hello hello far client nameserver 192.0.2.53"
    );
    assert_eq!(
        shell(
            "ip -n far route add default via 192.0.2.1; ip netns exec far busybox wget -qO- 192.0.2.1:31000"
        ),
        "hello"
    );
    assert!(try_shell(&format!("ip netns exec far timeout 1 busybox wget -O- {address}")).is_err());
    test.fails("foreign", server(&[mapped("bridge", 22)]), "Port [22] not included in resources");
    test.fails(
        "taken",
        server(&[json!({"name": "bridge", "ip_addresses": [{"ip_address": address}]})]),
        "is not free",
    );
    test.fails("unknown", in_network("other", "true"), "no such network");
    assert_eq!(
        test.run("none", in_network("none", "ip -o link show up | wc -l").with("container.mesos", json!({}))),
        "1"
    );
    test.crash_agent();
    test.crash_agent();
    let killed = test.kill("web");
    assert_eq!((killed.source, addresses(&killed)), (protocol::Source::Executor, vec![address]));
    shell("ip link delete out");
    test.wait_until_clean();
}

#[test]
#[ignore = "system test: needs root and CNI plugins"]
fn cni_networks_are_added_and_deleted_even_after_a_reboot() {
    let mut test = ImageCluster::start("/usr/lib/cni/bridge iptables", &CNI_FLAGS);
    write_networks();
    let back = json!({"name": "back", "ip_addresses": [{"ip_address": "10.2.0.77"}]});
    test.launch_with("web", "ports:[31000-31000]", server(&[mapped("front", 31000), back]));
    let status = test.running("web", true);
    assert_eq!(addresses(&status), ["10.1.0.2", "10.2.0.77"]);
    assert_eq!([download("10.1.0.1:31000"), download("10.2.0.77")], ["hello"; 2]);
    let script = "cat /etc/resolv.conf; hostname -i; echo $LIBPROCESS_IP; not touch /etc/hosts";
    assert_eq!(test.run("names", in_network("front", script)), "nameserver 10.1.0.53 10.1.0.3 10.1.0.3");
    test.cluster.kill_agent();
    let pid = container_status(&status).executor_pid();
    let work_dir = test.cluster.work_dir();
    shell(&format!(
        "kill -9 {pid}; cd {}; for at in provisioner/*/network; do umount -l $at || true; done; rm -r run/containers /run/networks",
        work_dir.display()
    ));
    test.start_agent_again();
    test.framework.wait_terminated("web");
    test.wait_until_clean();
    assert_eq!(shell("find /run/addresses -name '10.*'"), "");
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn cni_delete_follows_an_interrupted_add_and_is_retried() {
    let mut test = ImageCluster::start("", &CNI_FLAGS);
    write(
        "/run/plugins/slow",
        r#"#!/bin/sh
        exec 2>/dev/null; cd /run; touch started
        until [ $CNI_COMMAND = DEL -o -e go ]; do sleep 0.1; done
        echo $CNI_COMMAND >>calls-$CNI_CONTAINERID; echo '{"msg": "broken"}'; [ $(wc -l <calls-$CNI_CONTAINERID) = 3 ]"#,
    );
    shell("chmod +x /run/plugins/slow");
    write("/run/networks/slow", json!({"name": "slow", "type": "slow"}));
    test.launch("slow", in_network("slow", "true"));
    poll("the plugin runs", || fs::metadata("/run/started").ok());
    test.crash_agent();
    test.run("other", in_network("bridge", "true"));
    write("/run/go", "");
    assert!(test.ended("slow", TaskState::Failed).message.unwrap().contains("failed: broken"));
    test.wait_until_clean();
    assert_eq!(shell("echo $(cat /run/calls-*)"), "ADD DEL DEL ADD DEL DEL");
}

#[test]
#[ignore = "system test: needs root and CNI plugins"]
fn crashes_during_launches_leak_no_address_rule_mount_or_layer() {
    let mut test = ImageCluster::start("/usr/lib/cni/bridge iptables", &CNI_FLAGS);
    write_networks();
    for round in 0..12 {
        let name = format!("t{round}");
        let port = 31000 + round;
        test.registry.push(
            &name,
            &json!({}),
            &[TarLayer::new().file(&name, "").finish(), TarLayer::busybox()],
        );
        let network = mapped(if round % 2 == 0 { "bridge" } else { "front" }, port);
        test.launch_with(
            &name,
            &format!("ports:[{port}-{port}]"),
            in_image(&name, "true").with("container.network_infos", [network]),
        );
        poll("the pull starts", || {
            (test.registry.requests(&format!("/{name}/")) > 0
                || test.framework.history(&name).is_terminated())
            .then_some(())
        });
        sleep(std::time::Duration::from_millis(round * round * 4));
        test.crash_agent();
        test.framework.wait_terminated(&name);
    }
    test.wait_until_clean();
    test.meseta("host image prune", "");
    assert_eq!(
        ["layers", "staging", "downloads"].map(|name| test.entries(&format!("images/{name}"))).concat(),
        [""; 0]
    );
    assert_eq!(shell("find /run/addresses -name '10.*'"), "");
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn custom_executors_subscribe_from_an_image_on_the_bridge() {
    let mut test = ImageCluster::without_agent("");
    shell("ip address add 192.0.2.1/32 dev lo");
    test.start_agent(&["--ip=192.0.2.1"]);
    let script = r#"ids='"framework_id":{"value":"'$MESOS_FRAMEWORK_ID'"},"executor_id":{"value":"custom"}'
        wget -qO- --header "Authorization: Bearer $MESOS_EXECUTOR_AUTHENTICATION_TOKEN" --header 'Content-Type: application/json' \
            --post-data '{"type":"SUBSCRIBE","subscribe":{},'$ids'}' $MESOS_AGENT_ENDPOINT/api/v1/executor >events &
        until grep -q SUBSCRIBED events; do kill -0 $!; sleep 0.1; done"#;
    test.launch(
        "custom",
        json!({"executor": in_network("bridge", script).with("executor_id.value", "custom")}),
    );
    let message = test.ended("custom", TaskState::Failed).message.unwrap();
    assert!(message.contains("status 0"), "{message}: {}", test.output("custom", "stderr"));
    test.wait_until_clean();
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn job_files_run_images_behind_mapped_ports() {
    let test = ImageCluster::start("", &["--resources=cpus:4;mem:1024;ports:[31000-31000]"]);
    test.registry.push("site", &json!({"Cmd": ["sh", "-c", SERVER]}), &[TarLayer::busybox()]);
    write(
        "/run/site.toml",
        "name = 'site'\ntype = 'service'\nimage = 'site'\nnetwork = 'bridge'\nports = [{ container_port = 80 }]",
    );
    test.meseta("submit", "/run/site.toml");
    assert_eq!(
        poll("the service responds", || try_shell("timeout 5 busybox wget -qO- 127.0.0.1:31000").ok()),
        "hello"
    );
    test.meseta("stop", "site");
    test.wait_until_clean();
}
