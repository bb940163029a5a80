//! Several agents on one host share its firewall rules. None of them removes those of another.

use std::net::SocketAddr;

use super::*;
use crate::http::Connection;

fn mapped(port: u16) -> Value {
    json!([{"name": "bridge", "port_mappings": [{"host_port": port, "container_port": 80}]}])
}

/// Sends a call for the standalone container `web` to an agent.
fn call(agent: SocketAddr, name: &str, fields: Value) {
    let body = json!({"type": name.to_uppercase(), name: fields.with("container_id.value", "web")});
    let headers = [("Content-Type", "application/json")];
    let response = Connection::open(agent).request("POST", "/api/v1", &headers, body.to_string().as_bytes());
    assert_eq!(response.status, 200, "{name}: {}", response.text());
}

fn launch_standalone_server(agent: SocketAddr, port: u16) {
    let resources = json!([
        {"name": "cpus", "type": "SCALAR", "scalar": {"value": 0.1}},
        {"name": "mem", "type": "SCALAR", "scalar": {"value": 64}},
        {"name": "ports", "type": "RANGES", "ranges": {"range": [{"begin": port, "end": port}]}},
    ]);
    let server = in_image("busybox", SERVER).with("container.network_infos", mapped(port));
    call(agent, "launch_container", server.with("resources", resources));
    poll("the server responds", || try_shell(&format!("busybox wget -qO- http://127.0.0.1:{port}")).ok());
}

fn stop_standalone(agent: SocketAddr) {
    call(agent, "kill_container", json!({}));
    call(agent, "wait_container", json!({}));
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn standalone_containers_of_two_agents_can_have_the_same_id() {
    let mut test = ImageCluster::start("", &[]);
    let first = SocketAddr::from(([127, 0, 0, 1], test.cluster.agent_port()));
    let flags = Vec::from_iter(test.flags.iter().map(String::as_str));
    let mut neighbor = test.cluster.spawn_neighbor(&test.cluster.shared_dir().join("second"), &flags);
    let second = neighbor.address();
    neighbor.wait_for("registered ");
    launch_standalone_server(first, 31000);
    launch_standalone_server(second, 31001);
    stop_standalone(second);
    assert_eq!(download("127.0.0.1:31000"), "hello");
    stop_standalone(first);
    test.wait_until_clean();
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn agent_in_a_copy_of_a_work_directory_removes_no_network_of_the_original() {
    let mut test = ImageCluster::start("", &[]);
    let server = in_image("busybox", SERVER)
        .with("container.network_infos", mapped(31000))
        .with("health_check", health_check("http", json!({"port": 80})));
    test.launch_with("web", "ports:[31000-31000]", server);
    test.running("web", true);
    let copy = test.cluster.shared_dir().join("copy");
    // The mount of the network namespace cannot be copied.
    let original = test.cluster.work_dir();
    let script = format!(
        "mkdir {0}; tar -C {1} --exclude=network -c . | tar -C {0} -x",
        copy.display(),
        original.display()
    );
    test.cluster.agent().while_suspended(|| shell(&script));
    let mut second = test.cluster.spawn_neighbor(&copy, &[]);
    second.wait_for("registered ");
    assert_eq!(download("127.0.0.1:31000"), "hello");
    test.kill("web");
    test.wait_until_clean();
}
