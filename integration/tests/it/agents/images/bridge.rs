//! UDP and the MTU on the built-in bridge.

use std::fs::File;
use std::net::UdpSocket;

use nix::sched::setns;

use super::*;

fn on_bridge(script: &str, port_mappings: Value) -> Value {
    let network = json!({"name": "bridge", "port_mappings": port_mappings});
    in_image("busybox", script).with("container.network_infos", [network])
}

/// Starts a task that maps the UDP port 31000, and returns a socket at the mapped port in its network.
fn start_receiver(test: &ImageCluster, id: &str) -> UdpSocket {
    let mapping = json!([{"host_port": 31000, "container_port": 514, "protocol": "udp"}]);
    test.launch_with(id, "ports:[31000-31000]", on_bridge("exec sleep 600", mapping));
    let pid = container_status(&test.running(id, false)).executor_pid();
    let bind = move || {
        setns(File::open(format!("/proc/{pid}/ns/net")).unwrap(), CloneFlags::CLONE_NEWNET).unwrap();
        UdpSocket::bind("0.0.0.0:514").unwrap()
    };
    std::thread::spawn(bind).join().unwrap()
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn udp_client_reaches_each_new_owner_of_a_mapped_port() {
    let test = ImageCluster::start("", &[]);
    shell("ip address add 192.0.2.1/32 dev lo");
    let client = UdpSocket::bind("192.0.2.1:0").unwrap();
    let wait_until_received = |what: &str, receiver: UdpSocket| {
        receiver.set_nonblocking(true).unwrap();
        poll(what, || {
            client.send_to(b"hello", "192.0.2.1:31000").unwrap();
            receiver.recv(&mut [0; 8]).ok()
        });
    };
    wait_until_received("the first container receives", start_receiver(&test, "first"));
    test.kill("first");
    wait_until_received("the host receives", UdpSocket::bind("0.0.0.0:31000").unwrap());
    wait_until_received("the second container receives", start_receiver(&test, "second"));
    test.kill("second");
    test.wait_until_clean();
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn containers_get_the_smallest_mtu_of_the_host() {
    let mut test = ImageCluster::start("", &[]);
    let add_interface = |name: &str, mtu: u32, address: &str| {
        shell(&format!(
            "ip link add {name} mtu {mtu} up type veth peer {name}-peer mtu {mtu}; ip link set {name}-peer up
            ip address add {address} dev {name}"
        ));
        poll("the link is up", || shell(&format!("ip link show {name}")).contains("state UP").then_some(()));
    };
    let task = || on_bridge("ip -o link show eth0 | grep -o 'mtu [0-9]*'", json!([]));
    assert_eq!(test.run("alone", task()), "mtu 1500");
    add_interface("jumbo", 9000, "192.0.2.1/24");
    assert_eq!(test.run("jumbo", task()), "mtu 9000");
    add_interface("tunnel", 1420, "198.51.100.1/24");
    assert_eq!(test.run("tunnel", task()), "mtu 1420");
    test.cluster.kill_agent();
    test.start_agent(&["--bridge_mtu=4000"]);
    test.launch("chosen", on_bridge("exec sleep 600", json!([])));
    test.running("chosen", false);
    assert!(shell("ip -o link show type bridge").contains("mtu 4000"));
    assert_eq!(test.run("second", task()), "mtu 4000");
}
