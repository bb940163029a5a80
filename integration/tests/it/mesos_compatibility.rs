//! Behavior that was observed with a real Mesos 1.11 and two agents, and that Meseta must reproduce.

use std::net::SocketAddr;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use integration::cluster::{Cluster, ClusterConfig};
use libactor::Clock;
use serde_json::{Value, json};

use crate::http::{Connection, EventStream, HttpScheduler, RawResponse};
use crate::odd_requests::agents_of;

const SCHEDULER: &str = "/api/v1/scheduler";
const JSON: (&str, &str) = ("Content-Type", "application/json");

/// A behavior and its test.
type Behavior = (&'static str, fn(SocketAddr));

const BEHAVIORS: [Behavior; 26] = [
    ("GET of the scheduler API", method),
    ("invalid content types", content_types),
    ("invalid bodies", bodies),
    ("an unsupported response format", accept),
    ("a subscription with a stream ID", subscription_with_stream_id),
    ("calls with an unknown framework ID or another stream ID", wrong_identities),
    ("an invalid role", invalid_role),
    ("a subscription's headers and heartbeats", subscription),
    ("an offer's fields", offer_fields),
    ("offers 5 s after a decline", declined),
    ("offers after a decline without a timeout", declined_without_timeout),
    ("offers after a revival", revived),
    ("acceptance of an unknown offer", bogus_offer),
    ("acceptance of offers from two agents", two_agents),
    ("a task with resources of another role", foreign_role),
    ("reconciliation of unknown tasks", reconciliation),
    ("kill of an unknown task", unknown_kill),
    ("updates of a framework", update_framework),
    ("a second subscription", failover),
    ("removal of a framework without a failover timeout", disconnected),
    ("redirection on the leader", redirect),
    ("paths with '..' and unknown actors", paths),
    ("messages to actors", actor_messages),
    ("jsonp", jsonp),
    ("quota on a nested role", nested_quota),
    ("weights", weights),
];

#[test]
fn meseta_behaves_like_mesos() {
    let behaviors =
        BEHAVIORS.iter().chain(&[("gzip", gzip as fn(SocketAddr)), ("an invalid limit", tasks_limit)]);
    let mut failed = Vec::new();
    for (name, test) in behaviors {
        // Use a new cluster for each behavior, so that the tests do not affect each other.
        let cluster = two_agent_cluster();
        if let Err(panic) = catch_unwind(AssertUnwindSafe(|| test(cluster.master(0)))) {
            failed.push(format!("{name}: {}", libactor::panics::message(&*panic)));
        }
    }
    assert!(failed.is_empty(), "{} differences:\n{}", failed.len(), failed.join("\n"));
}

/// The other test checks only that nothing happens too early, which also holds on a busy machine.
#[test]
#[ignore = "benchmark: needs an idle machine"]
fn meseta_reacts_as_quickly_as_mesos() {
    let assert_within = |millis: u64, measure: fn(SocketAddr) -> Duration| {
        let cluster = two_agent_cluster();
        let took = measure(cluster.master(0));
        assert!(took < Duration::from_millis(millis), "{took:?} instead of less than {millis} ms");
    };
    assert_within(16_000, time_until_second_heartbeat);
    assert_within(7_000, |master| offered_again(&mut HttpScheduler::subscribe(master, framework()), None));
    assert_within(1_500, |master| {
        offered_again(&mut HttpScheduler::subscribe(master, framework()), Some(0.0))
    });
    assert_within(500, time_until_offer_after_revival);
    assert_within(1_500, time_until_removal);
}

/// Has a test of its own, because it waits for 15 seconds.
#[test]
#[ignore = "system test: takes too long for every run"]
fn heartbeats_are_not_more_frequent_than_in_mesos() {
    let cluster = two_agent_cluster();
    let took = time_until_second_heartbeat(cluster.master(0));
    assert!(took >= Duration::from_millis(14_500), "{took:?}");
}

fn two_agent_cluster() -> Cluster {
    let cluster = Cluster::start(ClusterConfig { agents: 2, ..ClusterConfig::default() }).unwrap();
    agents_of(cluster.master(0), 2);
    cluster
}

fn framework() -> Value {
    json!({ "user": "root", "name": "verified", "roles": ["sem"], "capabilities": [{ "type": "MULTI_ROLE" }, { "type": "PARTITION_AWARE" }] })
}

fn post(address: SocketAddr, path: &str, headers: &[(&str, &str)], body: &str) -> RawResponse {
    Connection::open(address).request("POST", path, headers, body.as_bytes())
}

fn assert_response(response: &RawResponse, status: u16, text: &str) {
    assert_eq!((response.status, response.text().as_str()), (status, text));
}

fn method(master: SocketAddr) {
    let response = Connection::open(master).request("GET", SCHEDULER, &[], b"");
    assert_response(
        &response,
        405,
        "405 Method Not Allowed. Expecting one of { 'POST' }, but received 'GET'.",
    );
    assert_eq!(response.header("allow"), Some("POST"));
}

fn content_types(master: SocketAddr) {
    assert_response(&post(master, SCHEDULER, &[], "{}"), 400, "Expecting 'Content-Type' to be present");
    let text = "Expecting 'Content-Type' of application/json or application/x-protobuf";
    assert_response(&post(master, SCHEDULER, &[("Content-Type", "text/plain")], "{}"), 415, text);
}

fn bodies(master: SocketAddr) {
    let response = post(master, SCHEDULER, &[JSON], "{");
    assert_eq!(response.status, 400);
    assert!(response.text().starts_with("Failed to parse body into JSON: "), "{response:?}");
    let call = r#"{"type":"SUBSCRIBE","subscribe":{"framework_info":{"name":"n"}}}"#;
    let text =
        "Failed to convert JSON into Call protobuf: Missing required fields: subscribe.framework_info.user";
    assert_response(&post(master, SCHEDULER, &[JSON], call), 400, text);
}

fn subscribe_call(framework: &Value) -> Value {
    json!({ "type": "SUBSCRIBE", "subscribe": { "framework_info": framework } })
}

fn accept(master: SocketAddr) {
    let text = "Expecting 'Accept' to allow 'application/x-protobuf' or 'application/json'";
    let call = subscribe_call(&framework()).to_string();
    assert_response(&post(master, SCHEDULER, &[JSON, ("Accept", "foo")], &call), 406, text);
}

fn subscription_with_stream_id(master: SocketAddr) {
    let call = subscribe_call(&framework()).to_string();
    let response = post(master, SCHEDULER, &[JSON, ("Mesos-Stream-Id", "zzz")], &call);
    assert_response(&response, 400, "Subscribe calls should not include the 'Mesos-Stream-Id' header");
}

fn wrong_identities(master: SocketAddr) {
    let scheduler = HttpScheduler::subscribe(master, framework());
    let revive = || json!({ "type": "REVIVE" });
    assert_response(
        &scheduler.call_as("nobody", Some(&scheduler.stream_id), revive()),
        400,
        "Framework cannot be found",
    );
    let response = scheduler.call_as(&scheduler.id, Some("zzz"), revive());
    assert_eq!(response.status, 400);
    let text = "The stream ID 'zzz' included in this request didn't match the stream ID currently associated with framework ID ";
    assert!(response.text().starts_with(text) && response.text().contains(&scheduler.id), "{response:?}");
    assert_eq!(scheduler.call_as(&scheduler.id, None, revive()).status, 400);
    scheduler.call_ok(revive());
}

fn invalid_role(master: SocketAddr) {
    let framework = json!({ "user": "root", "name": "n", "role": "/bad" });
    let mut events = EventStream::subscribe(master, SCHEDULER, &subscribe_call(&framework))
        .expect("the master must open a stream");
    let message = "'FrameworkInfo.role' is not a valid role: Role '/bad' cannot start with a slash";
    assert_eq!(events.next(), Some(json!({ "type": "ERROR", "error": { "message": message } })));
    assert_eq!(events.next(), None);
}

fn subscription(master: SocketAddr) {
    let mut events = EventStream::subscribe(master, SCHEDULER, &subscribe_call(&framework()))
        .expect("the master must open a stream");
    let names: Vec<String> = events.headers.iter().map(|(name, _)| name.clone()).collect();
    for name in ["Date", "Transfer-Encoding", "Mesos-Stream-Id", "Content-Type"] {
        assert!(names.iter().any(|other| other == name), "no {name} among {names:?}");
    }
    assert!(!names.iter().any(|name| name == "Content-Encoding"), "{names:?}");
    assert_eq!(events.header("content-type"), Some("application/json"));
    assert_eq!(events.header("mesos-stream-id").map(str::len), Some(36));
    let subscribed = events.next().expect("the stream must not end");
    assert_eq!(subscribed["type"], "SUBSCRIBED");
    assert_eq!(subscribed["subscribed"]["heartbeat_interval_seconds"], 15.0);
    let info = &subscribed["subscribed"]["master_info"];
    assert_eq!(info["pid"], format!("master@{master}"));
    assert_eq!((&info["ip"], &info["port"]), (&json!(16_777_343), &json!(master.port())));
    assert_eq!(events.next(), Some(json!({ "type": "HEARTBEAT" })));
}

fn time_until_second_heartbeat(master: SocketAddr) -> Duration {
    let start = Clock::real().now();
    let mut events = EventStream::subscribe(master, SCHEDULER, &subscribe_call(&framework()))
        .expect("the master must open a stream");
    events.wait_for("HEARTBEAT");
    events.wait_for("HEARTBEAT");
    Clock::real().now().since(start)
}

fn offer_fields(master: SocketAddr) {
    let mut scheduler = HttpScheduler::subscribe(master, framework());
    let offer = scheduler.offers().remove(0);
    let names: Vec<&str> = offer.as_object().expect("an object").keys().map(String::as_str).collect();
    assert_eq!(
        names,
        ["agent_id", "allocation_info", "framework_id", "hostname", "id", "resources", "url"],
        "{offer}"
    );
    assert_eq!(offer["allocation_info"]["role"], "sem");
    assert_eq!(offer["url"]["path"], "/slave(1)");
    let cpus = offer["resources"].as_array().expect("resources").iter().find(|one| one["name"] == "cpus");
    let cpus = cpus.expect("the offer must have CPUs");
    assert_eq!(
        (&cpus["type"], &cpus["role"], &cpus["scalar"]["value"]),
        (&json!("SCALAR"), &json!("*"), &json!(4.0))
    );
}

/// Declines all offers, and returns the time until the next one.
fn offered_again(scheduler: &mut HttpScheduler, filters: Option<f64>) -> Duration {
    let mut offers = scheduler.offers();
    while offers.len() < 2 {
        offers.extend(scheduler.offers());
    }
    let ids: Vec<Value> = offers.iter().map(|offer| offer["id"].clone()).collect();
    let mut decline = json!({ "offer_ids": ids });
    if let Some(seconds) = filters {
        decline["filters"] = json!({ "refuse_seconds": seconds });
    }
    let start = Clock::real().now();
    scheduler.call_ok(json!({ "type": "DECLINE", "decline": decline }));
    if filters.is_none_or(|seconds| seconds < 10.0) {
        scheduler.offers();
    }
    Clock::real().now().since(start)
}

fn declined(master: SocketAddr) {
    let took = offered_again(&mut HttpScheduler::subscribe(master, framework()), None);
    assert!(took >= Duration::from_millis(4_800), "{took:?}");
}

fn declined_without_timeout(master: SocketAddr) {
    offered_again(&mut HttpScheduler::subscribe(master, framework()), Some(0.0));
}

fn revived(master: SocketAddr) {
    time_until_offer_after_revival(master);
}

fn time_until_offer_after_revival(master: SocketAddr) -> Duration {
    let mut scheduler = HttpScheduler::subscribe(master, framework());
    offered_again(&mut scheduler, Some(1000.0));
    let quiet = scheduler.events.next_within(Duration::from_millis(1500));
    assert!(quiet.as_ref().is_none_or(|event| event["type"] != "OFFERS"), "{quiet:?}");
    scheduler.call_ok(json!({ "type": "REVIVE" }));
    let start = Clock::real().now();
    scheduler.offers();
    Clock::real().now().since(start)
}

fn resources(role: Option<&str>) -> Value {
    let mut cpus = json!({ "name": "cpus", "type": "SCALAR", "scalar": { "value": 0.1 } });
    let mem = json!({ "name": "mem", "type": "SCALAR", "scalar": { "value": 32 } });
    if let Some(role) = role {
        cpus["allocation_info"] = json!({ "role": role });
    }
    json!([cpus, mem])
}

fn launch(offer_ids: &[Value], task_id: &str, agent_id: &Value, resources: &Value) -> Value {
    let task = json!({ "name": "t", "task_id": { "value": task_id }, "agent_id": agent_id, "resources": resources, "command": { "value": "true" } });
    let operations = json!([{ "type": "LAUNCH", "launch": { "task_infos": [task] } }]);
    json!({ "type": "ACCEPT", "accept": { "offer_ids": offer_ids, "operations": operations } })
}

fn bogus_offer(master: SocketAddr) {
    let mut scheduler = HttpScheduler::subscribe(master, framework());
    let agent = scheduler.offers().remove(0)["agent_id"].clone();
    scheduler.call_ok(launch(&[json!({ "value": "bogus-O1" })], "t1", &agent, &resources(None)));
    let status = scheduler.next_status("t1");
    assert_eq!(status["state"], "TASK_DROPPED");
    assert_eq!(status["reason"], "REASON_INVALID_OFFERS");
    assert_eq!(status["source"], "SOURCE_MASTER");
    assert_eq!(status.get("uuid"), None);
    assert_eq!(status["message"], "Task launched with invalid offers: Offer bogus-O1 is no longer valid");
}

fn two_agents(master: SocketAddr) {
    let mut scheduler = HttpScheduler::subscribe(master, framework());
    let mut offers = scheduler.offers();
    while offers.len() < 2 {
        offers.extend(scheduler.offers());
    }
    let ids: Vec<Value> = offers.iter().map(|offer| offer["id"].clone()).collect();
    scheduler.call_ok(launch(&ids, "t1", &offers[0]["agent_id"], &resources(None)));
    let status = scheduler.next_status("t1");
    assert_eq!(status["state"], "TASK_DROPPED");
    let message = status["message"].as_str().expect("a message");
    let text = "Aggregated offers must belong to one single agent. Offer ";
    assert!(
        message.contains(text) && message.contains(" uses agent ") && message.contains(" and agent "),
        "{message}"
    );
}

fn foreign_role(master: SocketAddr) {
    let mut scheduler = HttpScheduler::subscribe(master, framework());
    let offer = scheduler.offers().remove(0);
    let foreign = resources(Some("other"));
    scheduler.call_ok(launch(&[offer["id"].clone()], "t1", &offer["agent_id"], &foreign));
    let status = scheduler.next_status("t1");
    assert_eq!((&status["state"], &status["reason"]), (&json!("TASK_ERROR"), &json!("REASON_TASK_INVALID")));
    assert_eq!(
        status["message"],
        "Invalid task resources: The resources have multiple allocation roles ('sem' and 'other') but only one allocation role is allowed"
    );
}

fn reconciliation(master: SocketAddr) {
    let mut scheduler = HttpScheduler::subscribe(master, framework());
    let agent = scheduler.offers().remove(0)["agent_id"].clone();
    let behaviors = [
        ("nowhere", None, "TASK_UNKNOWN", None),
        ("here", Some(agent), "TASK_GONE", Some("Reconciliation: Task is unknown to the agent")),
        (
            "there",
            Some(json!({ "value": "nosuch-S9" })),
            "TASK_UNKNOWN",
            Some("Reconciliation: Task is unknown"),
        ),
    ];
    for (id, agent, state, message) in behaviors {
        let mut task = json!({ "task_id": { "value": id } });
        if let Some(agent) = agent {
            task["agent_id"] = agent;
        }
        scheduler.call_ok(json!({ "type": "RECONCILE", "reconcile": { "tasks": [task] } }));
        let status = scheduler.next_status(id);
        assert_eq!(
            (&status["state"], &status["reason"]),
            (&json!(state), &json!("REASON_RECONCILIATION")),
            "{status}"
        );
        assert_eq!(status.get("uuid"), None);
        if let Some(message) = message {
            assert_eq!(status["message"], message);
        }
    }
}

fn unknown_kill(master: SocketAddr) {
    let mut scheduler = HttpScheduler::subscribe(master, framework());
    scheduler.call_ok(json!({ "type": "KILL", "kill": { "task_id": { "value": "nobody" } } }));
    let status = scheduler.next_status("nobody");
    assert_eq!(
        (&status["state"], &status["reason"]),
        (&json!("TASK_UNKNOWN"), &json!("REASON_RECONCILIATION"))
    );
}

fn update_framework(master: SocketAddr) {
    let scheduler = HttpScheduler::subscribe(master, framework());
    let changed = |name: &str, value: &str| {
        let mut info = framework();
        info["id"] = json!({ "value": scheduler.id });
        info[name] = json!(value);
        json!({ "type": "UPDATE_FRAMEWORK", "update_framework": { "framework_info": info } })
    };
    let text = "FrameworkInfo update is not valid: Updating 'FrameworkInfo.user' is unsupported; attempted to update from 'root' to 'nobody'";
    assert_response(&scheduler.call(changed("user", "nobody")), 400, text);
    assert_response(&scheduler.call(changed("name", "another")), 200, "");
    let frameworks = Connection::open(master).request("GET", "/frameworks", &[], b"").json();
    assert_eq!(frameworks["frameworks"][0]["name"], "another");
}

fn failover(master: SocketAddr) {
    let mut first =
        HttpScheduler::subscribe(master, json!({ "user": "root", "name": "n", "failover_timeout": 60.0 }));
    let again = json!({ "user": "root", "name": "n", "failover_timeout": 60.0, "id": { "value": first.id } });
    let second = HttpScheduler::subscribe(master, again);
    assert_eq!(second.id, first.id);
    assert_ne!(second.stream_id, first.stream_id);
    let error = first.events.wait_for("ERROR");
    assert_eq!(error["error"]["message"], "Framework failed over");
    assert_eq!(first.events.next(), None);
    assert_eq!(first.call(json!({ "type": "REVIVE" })).status, 400);
    second.call_ok(json!({ "type": "REVIVE" }));
}

fn time_until_removal(master: SocketAddr) -> Duration {
    disconnect_until_removed(master, HttpScheduler::subscribe(master, framework()))
}

/// Closes the stream of a scheduler, and returns the time until its framework is removed.
fn disconnect_until_removed(master: SocketAddr, scheduler: HttpScheduler) -> Duration {
    let id = scheduler.id.clone();
    scheduler.events.close();
    let start = Clock::real().now();
    loop {
        let all = Connection::open(master).request("GET", "/frameworks", &[], b"").json();
        let took = Clock::real().now().since(start);
        if all["completed_frameworks"].as_array().expect("a list").iter().any(|one| one["id"] == id) {
            return took;
        }
        assert!(took < crate::http::TIMEOUT, "{all}");
    }
}

fn disconnected(master: SocketAddr) {
    let scheduler = HttpScheduler::subscribe(master, framework());
    let id = scheduler.id.clone();
    disconnect_until_removed(master, scheduler);
    let mut info = framework();
    info["id"] = json!({ "value": id });
    let mut call = subscribe_call(&info);
    call["framework_id"] = json!({ "value": id });
    let mut events = EventStream::subscribe(master, SCHEDULER, &call).expect("the master must open a stream");
    let error = events.next().expect("the stream must not end");
    assert_eq!(error, json!({ "type": "ERROR", "error": { "message": "Framework has been removed" } }));
}

fn redirect(master: SocketAddr) {
    for path in ["/redirect", "/master/redirect"] {
        let response = Connection::open(master).request("GET", path, &[], b"");
        assert_eq!(response.status, 307);
        let location = response.header("location").expect("a location").to_owned();
        assert!(
            location.starts_with("//") && location.ends_with(&format!(":{}", master.port())),
            "{location}"
        );
    }
}

fn paths(master: SocketAddr) {
    for path in ["/master/../state", "/nosuch/state", "/nosuch"] {
        let response = Connection::open(master).request("GET", path, &[], b"");
        assert_response(&response, 404, "404 Not Found.");
    }
}

fn actor_messages(master: SocketAddr) {
    let from = [("Libprocess-From", "scheduler(1)@127.0.0.1:1")];
    assert_response(&post(master, "/master/mesos.internal.Whatever", &from, ""), 202, "");
    assert_eq!(post(master, "/nobody/mesos.internal.Whatever", &from, "").status, 404);
}

fn jsonp(master: SocketAddr) {
    // Mesos always allows it. Here operators must enable it, because it lets any site read the state.
    let response = Connection::open(master).request("GET", "/state?jsonp=cb", &[], b"");
    assert_eq!(response.status, 403);
    assert!(response.text().contains("--http_jsonp"), "{}", response.text());
}

fn nested_quota(master: SocketAddr) {
    let config = json!({ "role": "a/b", "limits": { "cpus": { "value": 1.0 } } });
    let call = json!({ "type": "UPDATE_QUOTA", "update_quota": { "quota_configs": [config] } });
    let response = post(master, "/api/v1", &[JSON], &call.to_string());
    // Mesos supports quotas of top-level roles only.
    assert_response(&response, 200, "");
}

fn weights(master: SocketAddr) {
    let body = r#"[{"role":"r1","weight":2.5}]"#;
    let response = Connection::open(master).request("PUT", "/weights", &[], body.as_bytes());
    assert_eq!(response.status, 200, "{response:?}");
    let response = Connection::open(master).request("GET", "/weights", &[], b"");
    assert_response(&response, 200, body);
}

fn gzip(master: SocketAddr) {
    let response = Connection::open(master).request("GET", "/state", &[("Accept-Encoding", "gzip")], b"");
    assert_eq!((response.status, response.header("content-encoding")), (200, Some("gzip")));
    assert!(response.body.starts_with(&[0x1f, 0x8b]) && response.header("content-length").is_some());
}

fn tasks_limit(master: SocketAddr) {
    assert_eq!(Connection::open(master).request("GET", "/tasks?limit=abc", &[], b"").status, 200);
}
