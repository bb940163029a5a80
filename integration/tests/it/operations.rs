//! ACCEPT and SHUTDOWN calls as frameworks of Mesos make them, and what operators see of their tasks.

use std::net::SocketAddr;

use integration::cluster::{Cluster, ClusterConfig};
use serde_json::{Value, json};

use crate::http::{Connection, HttpScheduler, RawResponse};
use crate::odd_requests::agent_of;

fn framework() -> Value {
    json!({ "user": "root", "name": "prod", "roles": ["prod"], "failover_timeout": 1000.0,
            "capabilities": [{ "type": "MULTI_ROLE" }, { "type": "RESERVATION_REFINEMENT" }] })
}

fn resources(cpus: f64, reserved: bool) -> Value {
    let mut cpus = json!({ "name": "cpus", "type": "SCALAR", "scalar": { "value": cpus } });
    if reserved {
        cpus["reservations"] = json!([{ "type": "STATIC", "role": "prod" }]);
    }
    json!([cpus, { "name": "mem", "type": "SCALAR", "scalar": { "value": 32 } }])
}

fn task(offer: &Value, id: &str, resources: &Value) -> Value {
    json!({ "name": id, "task_id": { "value": id }, "agent_id": offer["agent_id"], "resources": resources,
            "command": { "value": "sleep 1000" }, "labels": { "labels": [{ "key": "plain" }] } })
}

fn operator_call(address: SocketAddr, kind: &str) -> RawResponse {
    let headers = [("Content-Type", "application/json"), ("Accept", "application/json")];
    Connection::open(address).request(
        "POST",
        "/api/v1",
        &headers,
        json!({ "type": kind }).to_string().as_bytes(),
    )
}

#[test]
fn every_task_and_operation_of_a_call_is_handled_by_itself() {
    let config = ClusterConfig {
        resources: "cpus:2;cpus(prod):2;mem:1024;disk:1024".parse().unwrap(),
        ..ClusterConfig::default()
    };
    let cluster = Cluster::start(config).unwrap();
    let master = cluster.master(0);
    let agent = agent_of(master);
    let mut scheduler = HttpScheduler::subscribe(master, framework());
    let offer = scheduler.offers().remove(0);
    let state = operator_call(master, "GET_STATE").json();
    let shown = &state["get_state"]["get_frameworks"]["frameworks"][0]["offers"][0];
    assert_eq!(shown["allocation_info"]["role"], "prod", "{shown}");

    let launch = |id: &str, resources: Value| json!({ "type": "LAUNCH", "launch": { "task_infos": [task(&offer, id, &resources)] } });
    let executor =
        json!({ "type": "DEFAULT", "executor_id": { "value": "pod" }, "resources": resources(0.1, false) });
    let mut member = task(&offer, "pod", &resources(0.1, false));
    member["command"] = json!({ "value": "true" });
    let pod = json!({ "executor": executor, "task_group": { "tasks": [member] } });
    let reserve = |id: &str| json!({ "type": "RESERVE", "id": { "value": id }, "reserve": { "resources": resources(1.0, true) } });
    let operations = [
        reserve("r1"),
        launch("unreserved", resources(1.5, false)),
        launch("reserved", resources(2.0, true)),
        json!({ "type": "LAUNCH_GROUP", "launch_group": pod }),
    ];
    let accept = json!({ "offer_ids": [offer["id"]], "operations": operations });
    scheduler.call_ok(json!({ "type": "ACCEPT", "accept": accept }));
    let rejected = scheduler.events.wait_for("UPDATE_OPERATION_STATUS");
    assert_eq!(
        rejected["update_operation_status"]["status"],
        json!({ "operation_id": { "value": "r1" }, "state": "OPERATION_ERROR",
                "message": "Resource cpus(prod):1 is not dynamically reserved" })
    );
    let pod = scheduler.next_status("pod");
    let message = "Executor 'pod' uses no disk";
    assert_eq!((&pod["state"], &pod["message"]), (&json!("TASK_ERROR"), &json!(message)));
    scheduler.wait_for_state("reserved", "TASK_RUNNING");

    // Its executor has the labels of the command task, and can be shut down.
    let state = Connection::open(agent).request("GET", "/state", &[], b"").json();
    let executors = state["frameworks"][0]["executors"].as_array().expect("a list").clone();
    assert_eq!(executors.len(), 2, "{state}");
    assert_eq!(executors[0]["labels"], json!([{ "key": "plain" }]));
    let tasks = Connection::open(master).request("GET", "/tasks", &[], b"").json();
    assert_eq!(tasks["tasks"][0]["labels"], json!([{ "key": "plain" }]));
    let shutdown = json!({ "executor_id": { "value": "unreserved" }, "agent_id": offer["agent_id"] });
    scheduler.call_ok(json!({ "type": "SHUTDOWN", "shutdown": shutdown }));
    scheduler.wait_for_state("unreserved", "TASK_KILLED");

    let unknown = json!({ "operations": [{ "operation_id": { "value": "r1" } }] });
    scheduler.call_ok(json!({ "type": "RECONCILE_OPERATIONS", "reconcile_operations": unknown }));
    let unknown = scheduler.events.wait_for("UPDATE_OPERATION_STATUS");
    assert_eq!(unknown["update_operation_status"]["status"]["state"], "OPERATION_UNKNOWN");

    scheduler.events.close();
    let disconnected = || {
        let framework =
            Connection::open(master).request("GET", "/frameworks", &[], b"").json()["frameworks"][0].clone();
        (framework["connected"] == false).then_some(framework)
    };
    let framework = std::iter::repeat_with(disconnected).flatten().next().expect("an endless iterator");
    assert_eq!(framework["unregistered_time"], 0.0);
}
