//! Clients of libprocess that a closed cluster must reject.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};

use protocol::wire::convert::libprocess::{Packet, pack};
use protocol::wire::v1::{self, internal};

use crate::support::{LocalCluster, TIMEOUT, get, start_master_with, wait_until};

fn connect(address: &str) -> TcpStream {
    let socket = TcpStream::connect(address).unwrap();
    socket.set_read_timeout(Some(TIMEOUT)).unwrap();
    socket
}

/// Sends a message with HTTP/1.0, and returns the response.
pub(super) fn post(to: &str, from: &str, Packet { name, body }: &Packet) -> String {
    let (actor, address) = to.split_once('@').unwrap();
    let mut socket = connect(address);
    let mut response = String::new();
    let head = format!(
        "POST /{actor}/{name} HTTP/1.0\r\nLibprocess-From: {from}\r\nContent-Length: {}\r\n\r\n",
        body.len()
    );
    socket.write_all(&[head.as_bytes(), body].concat()).unwrap();
    socket.read_to_string(&mut response).unwrap();
    response
}

/// Returns the body of the next message with a name.
pub(super) fn receive(messages: &mut BufReader<TcpStream>, name: &str) -> Vec<u8> {
    messages.get_ref().set_read_timeout(Some(TIMEOUT)).unwrap();
    loop {
        let head = Vec::from_iter(messages.lines().map(Result::unwrap).take_while(|line| !line.is_empty()));
        // The master sends a body as one chunk.
        let length = usize::from_str_radix(&messages.lines().next().unwrap().unwrap(), 16).unwrap();
        let mut body = vec![0; length + "\r\n0\r\n\r\n".len()];
        messages.read_exact(&mut body).unwrap();
        body.truncate(length);
        if head[0].contains(name) {
            return body;
        }
    }
}

#[test]
fn libprocess_cannot_pose_as_a_node_with_a_certificate() {
    let directory = tempfile::tempdir().unwrap();
    let LocalCluster { mut master, mut agent, address } = LocalCluster::start(directory.path());
    let listed = || {
        let page: serde_json::Value =
            serde_json::from_str(get(&address, "/slaves").split_once("\r\n\r\n").unwrap().1).unwrap();
        ["pid", "id", "hostname"].map(|name| page["slaves"][0][name].as_str().unwrap().to_owned())
    };
    let before = listed();
    let leader = format!("master@{address}");
    let [pid, id, hostname] = before.clone();
    post(&pid, &leader, &pack(&internal::ShutdownMessage::default()));
    agent.wait_for("the sender is not the master of this agent");
    let id = v1::AgentId { value: id };
    post(&leader, &pid, &pack(&internal::UnregisterSlaveMessage { slave_id: id.clone() }));
    let slave = v1::AgentInfo { hostname, id: Some(id), ..Default::default() };
    let claim = pack(&internal::ReregisterSlaveMessage { slave, ..Default::default() });
    post(&leader, &pid, &claim);
    master.wait_for("another key than the agent");
    assert!(post(&leader, "slave(1)@0.1.0.1:5051", &claim).starts_with("HTTP/1.1 400"));
    assert_eq!(listed(), before);
}

#[test]
fn name_of_a_sender_cannot_change_the_request_of_the_reply() {
    let directory = tempfile::tempdir().unwrap();
    let (mut master, address) = start_master_with(directory.path(), &["--authenticate"]);
    master.wait_for("master machine started");
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let from = format!("teardown?a=#@{}", listener.local_addr().unwrap());
    post(&format!("master@{address}"), &from, &pack(&internal::RegisterFrameworkMessage::default()));
    master.wait_for("is not authenticated");
    let expected = "POST /teardown%3Fa%3D%23/mesos.internal.FrameworkErrorMessage ";
    let mut start = String::new();
    listener.accept().unwrap().0.take(expected.len() as u64).read_to_string(&mut start).unwrap();
    assert_eq!(start, expected);
}

#[test]
fn messages_and_requests_share_a_connection_however_they_are_split() {
    let directory = tempfile::tempdir().unwrap();
    let (mut master, address) = start_master_with(directory.path(), &[]);
    master.wait_for("master machine started");
    let message = |to: &str, chunks: &str| {
        format!(
            "POST /{to}/x HTTP/1.1\r\nUser-Agent: libprocess/a@127.0.0.1:1\r\nHost: \r\nTransfer-Encoding: chunked\r\n\r\n{chunks}"
        )
    };
    let all = [
        message("master", "1\r\na\r\n2\r\nbc\r\n0\r\nA: trailer\r\n\r\n"),
        "GET /health HTTP/1.1\r\nHost: x\r\n\r\n".to_owned(),
        message("nobody", "0\r\n\r\n"),
        message("master", "ffffffffffff\r\n"),
    ]
    .concat();
    for size in [1, 7, all.len()] {
        let mut socket = connect(&address);
        let mut responses = String::new();
        socket.set_nodelay(true).unwrap();
        all.as_bytes().chunks(size).for_each(|piece| socket.write_all(piece).unwrap());
        socket.read_to_string(&mut responses).unwrap();
        let statuses: Vec<&str> = responses.split("HTTP/1.1 ").skip(1).map(|rest| &rest[..3]).collect();
        assert_eq!(statuses, ["202", "200", "404", "413"], "{responses}");
    }
}

#[test]
fn unknown_fields_are_counted_and_logged() {
    let directory = tempfile::tempdir().unwrap();
    let (mut master, address) = start_master_with(directory.path(), &[]);
    master.wait_for("master machine started");
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let framework = protocol::wire::convert::framework_info_to_wire(&protocol::FrameworkInfo::new("newer"));
    let mut packet = pack(&internal::RegisterFrameworkMessage { framework });
    packet.body.extend([15 << 3, 1]);
    post(&format!("master@{address}"), &format!("scheduler@{}", listener.local_addr().unwrap()), &packet);
    master.wait_for("field 15 of RegisterFrameworkMessage");
    assert!(get(&address, "/metrics/snapshot").contains(r#""libactor/dropped_unknown_field":1"#));
}

#[test]
fn driver_that_exceeds_the_capacity_of_its_rate_limit_gets_an_error() {
    let directory = tempfile::tempdir().unwrap();
    let limits = r#"--rate_limits={"aggregate_default_qps": 0.001, "aggregate_default_capacity": 2}"#;
    let (mut master, address) = start_master_with(directory.path(), &[limits]);
    master.wait_for("master machine started");
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let from = format!("scheduler@{}", listener.local_addr().unwrap());
    let framework = protocol::wire::convert::framework_info_to_wire(&protocol::FrameworkInfo::new("busy"));
    let packet = pack(&internal::RegisterFrameworkMessage { framework });
    for _ in 0..5 {
        post(&format!("master@{address}"), &from, &packet);
    }
    let error = receive(&mut BufReader::new(listener.accept().unwrap().0), "FrameworkErrorMessage");
    assert!(error.ends_with(b"capacity(2) exceeded"), "{}", String::from_utf8_lossy(&error));
}

#[test]
fn metrics_follow_the_flags_of_the_master() {
    for is_published in [true, false] {
        let directory = tempfile::tempdir().unwrap();
        let limits = r#"--rate_limits={"limits": [{"principal": "spark", "qps": 0.001}]}"#;
        let switch = format!("--publish_per_framework_metrics={is_published}");
        let (mut master, address) = start_master_with(directory.path(), &[limits, &switch]);
        master.wait_for("master machine started");
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let from = format!("scheduler@{}", listener.local_addr().unwrap());
        let mut framework =
            protocol::wire::convert::framework_info_to_wire(&protocol::FrameworkInfo::new("busy"));
        framework.principal = Some("spark".to_owned());
        let packet = pack(&internal::RegisterFrameworkMessage { framework });
        for _ in 0..4 {
            post(&format!("master@{address}"), &from, &packet);
        }
        let has = |text: &str| get(&address, "/metrics/snapshot").contains(text);
        for metric in [
            r#""frameworks/spark/messages_received":4"#,
            r#""frameworks/spark/messages_processed":2"#,
            r#""master/operations/reserve/pending":0"#,
        ] {
            wait_until(metric, || has(metric));
        }
        let mut messages = BufReader::new(listener.accept().unwrap().0);
        receive(&mut messages, "FrameworkRegisteredMessage");
        wait_until("the metrics show a framework", || !has(r#""master/frameworks_active":0"#));
        wait_until("the flag applies", || has("master/frameworks/") == is_published);
    }
}

#[test]
fn operators_see_all_capabilities_of_the_master() {
    let directory = tempfile::tempdir().unwrap();
    let (_master, address) = start_master_with(directory.path(), &[]);
    let expected = r#""capabilities":["AGENT_UPDATE","AGENT_DRAINING","QUOTA_V2"]"#;
    wait_until(expected, || get(&address, "/state").contains(expected));
}
