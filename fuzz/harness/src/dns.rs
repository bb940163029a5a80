//! Queries for the name server.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use jobs::discovery::dns::DnsZone;
use libactor::Random;
use serde_json::{Value, json};

use crate::Verdict;

/// Maximum size of a response over UDP, in bytes.
const MAX_DATAGRAM_BYTES: usize = 1232;

/// The records of a service with so many tasks that they do not fit into a datagram.
static ZONE: LazyLock<DnsZone> = LazyLock::new(|| {
    let task = |number: u16| {
        let port = json!({ "number": 31_000 + number, "name": "http", "protocol": "tcp" });
        json!({
            "id": format!("t{number}"), "name": "web", "state": "TASK_RUNNING", "slave_id": "m-S1",
            "discovery": { "ports": { "ports": [port] } },
        })
    };
    let state = json!({
        "leader": "master@[fd00::1]:5050",
        "slaves": [{ "id": "m-S1", "pid": "slave(1)@10.0.0.1:5051" }],
        "frameworks": [{ "name": "jobs", "tasks": (0..30).map(task).collect::<Value>() }],
    });
    let state = serde_json::from_value(state).expect("the state must be valid");
    DnsZone::new("mesos", 1, &state, &[], &BTreeMap::new())
});

/// Answers the input as a query over UDP and over TCP.
pub fn dns_queries(input: &[u8]) -> Verdict {
    let mut random = Random::new(1);
    if let Some(reply) = ZONE.answer(input, true, &mut random) {
        assert!(reply.message.len() <= MAX_DATAGRAM_BYTES, "{} bytes over UDP", reply.message.len());
        assert_eq!(reply.message[..2], input[..2], "a response must have the ID of its query");
        let echo = ZONE.answer(&reply.message, true, &mut random);
        assert!(echo.is_none(), "two servers would answer each other forever");
    }
    let reply = ZONE.answer(input, false, &mut random);
    Verdict::of(reply.is_some_and(|reply| !reply.is_foreign))
}
