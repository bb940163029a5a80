//! Many subscribers, half of which stop reading. The others must not be affected.

use std::net::SocketAddr;

use integration::cluster::{Cluster, ClusterConfig};
use serde_json::{Value, json};

use crate::http::{Connection, HttpScheduler};

/// Number of subscribers; `MESETA_SUBSCRIBERS` overrides it. A thousand need a release build and 4,000 open
/// files.
const SUBSCRIBERS: usize = 4;
/// Number of tasks in each reconciliation call, which is also the number of events in response.
const TASKS_PER_CALL: usize = 500;
/// Number of calls after which a test stops waiting for the master to close a stream. The number that is needed
/// depends on the buffers that the kernel gives to a socket, and is about 40.
const MAX_CALLS: usize = 400;

#[test]
fn subscribers_that_do_not_read_do_not_affect_others() {
    let subscribers = std::env::var("MESETA_SUBSCRIBERS").map_or(SUBSCRIBERS, |text| text.parse().unwrap());
    let cluster = Cluster::start(ClusterConfig { agents: 0, ..ClusterConfig::default() }).unwrap();
    let master = cluster.master(0);
    let stalled: Vec<StalledSubscriber> =
        (0..subscribers / 2).map(|index| StalledSubscriber::subscribe(master, &framework(index))).collect();
    let mut readers: Vec<HttpScheduler> =
        (0..subscribers / 2).map(|index| HttpScheduler::subscribe(master, framework(index))).collect();
    let mut call_with_all = |call: usize| {
        std::thread::scope(|threads| {
            for reader in &mut readers {
                threads.spawn(move || reconcile_and_read(reader, call));
            }
            for one in &stalled {
                one.reconcile(master, call);
            }
        });
    };
    let is_closed = (0..MAX_CALLS).any(|call| {
        call_with_all(call);
        closed_streams(&cluster) > 0.0
    });
    assert!(is_closed, "no stream was closed after {MAX_CALLS} calls");
    call_with_all(MAX_CALLS);
}

/// Makes a reconciliation call, and checks that all its events arrive in order.
fn reconcile_and_read(reader: &mut HttpScheduler, call: usize) {
    reader.call_ok(reconcile_call(call));
    for expected in (0..TASKS_PER_CALL).map(|task| task_id(call, task)) {
        let status = reader.events.wait_for("UPDATE")["update"]["status"].clone();
        assert_eq!(status["task_id"]["value"], expected.as_str());
    }
}

/// The master drops a connection that takes no data for a minute, together with the reason. This test
/// therefore has only one subscriber, which reads as soon as its stream is closed.
#[test]
fn subscriber_that_falls_behind_receives_the_reason() {
    let cluster = Cluster::start(ClusterConfig { agents: 0, ..ClusterConfig::default() }).unwrap();
    let master = cluster.master(0);
    let stalled = StalledSubscriber::subscribe(master, &framework(0));
    let is_closed = (0..MAX_CALLS).any(|call| {
        stalled.reconcile(master, call);
        closed_streams(&cluster) > 0.0
    });
    assert!(is_closed, "the stream was not cut after {MAX_CALLS} calls");
    let reason = "Connection closed: this subscriber does not read its events";
    assert_eq!(stalled.last()["error"]["message"], reason);
}

fn framework(index: usize) -> Value {
    json!({ "user": "root", "name": format!("f{index}"), "failover_timeout": 1000.0 })
}

fn closed_streams(cluster: &Cluster) -> f64 {
    cluster.master_metrics(0).unwrap()["libactor/http_streams_cut"]
}

fn task_id(call: usize, task: usize) -> String {
    format!("a-task-with-a-rather-long-name-that-nobody-knows-{call}-{task}")
}

fn reconcile_call(call: usize) -> Value {
    let tasks: Vec<Value> =
        (0..TASKS_PER_CALL).map(|task| json!({ "task_id": { "value": task_id(call, task) } })).collect();
    json!({ "type": "RECONCILE", "reconcile": { "tasks": tasks } })
}

/// A subscriber that reads only the response to its subscription.
struct StalledSubscriber {
    connection: Connection,
    id: String,
    stream_id: String,
}

impl StalledSubscriber {
    fn subscribe(master: SocketAddr, framework: &Value) -> Self {
        let call = json!({ "type": "SUBSCRIBE", "subscribe": { "framework_info": framework } }).to_string();
        let mut connection = Connection::open(master);
        let head = format!(
            "POST /api/v1/scheduler HTTP/1.1\r\nHost: test\r\nContent-Type: application/json\r\nContent-Length: {}\r\n\r\n",
            call.len()
        );
        connection.send(&[head.as_bytes(), call.as_bytes()].concat());
        let (_, headers) = connection.head().expect("the master must respond");
        let stream_id = headers
            .into_iter()
            .find(|(name, _)| name == "Mesos-Stream-Id")
            .expect("a stream must have an ID")
            .1;
        let subscribed = record(&connection.chunk().expect("the stream must not end"));
        let id = subscribed["subscribed"]["framework_id"]["value"]
            .as_str()
            .expect("the framework must have an ID")
            .to_owned();
        Self { connection, id, stream_id }
    }

    /// Makes a reconciliation call, which is rejected after the stream was closed.
    fn reconcile(&self, master: SocketAddr, call: usize) {
        let mut call = reconcile_call(call);
        call["framework_id"] = json!({ "value": self.id });
        let headers = [("Content-Type", "application/json"), ("Mesos-Stream-Id", self.stream_id.as_str())];
        let response = Connection::open(master).request(
            "POST",
            "/api/v1/scheduler",
            &headers,
            call.to_string().as_bytes(),
        );
        assert!(matches!(response.status, 202 | 403), "{response:?}");
    }

    /// Returns the last event before the stream ends.
    fn last(mut self) -> Value {
        let mut last = Value::Null;
        while let Some(chunk) = self.connection.try_chunk() {
            last = record(&chunk);
        }
        last
    }
}

fn record(chunk: &[u8]) -> Value {
    let start =
        chunk.iter().position(|byte| *byte == b'\n').expect("a record must start with its length") + 1;
    serde_json::from_slice(&chunk[start..]).expect("a record must be JSON")
}
