//! The operator API: structure of the responses in both formats, and errors with the messages of Mesos.

use protocol::wire::v1::agent::Response as ApiResponse;
use protocol::wire::{self, Format};
use serde_json::{Value, json};
use tokio::task::LocalSet;

use crate::endpoints::{agent_with_tasks, differences, recorded};
use crate::test_cluster::TestCluster;

const SUPPORTED_CALLS: [&str; 13] = [
    "GET_AGENT",
    "GET_CONTAINERS",
    "GET_EXECUTORS",
    "GET_FLAGS",
    "GET_FRAMEWORKS",
    "GET_HEALTH",
    "GET_LOGGING_LEVEL",
    "GET_METRICS",
    "GET_OPERATIONS",
    "GET_RESOURCE_PROVIDERS",
    "GET_STATE",
    "GET_TASKS",
    "GET_VERSION",
];

fn request(kind: &str) -> String {
    let part = if kind == "GET_METRICS" { r#","get_metrics":{}"# } else { "" };
    format!(r#"{{"type":"{kind}"{part}}}"#)
}

/// Adapts a recorded response to differences in the test's executors and tasks.
fn adapted(mut expected: Value) -> Value {
    for list in ["executors", "completed_executors"] {
        for root in ["/get_executors", "/get_state/get_executors"] {
            if let Some(info) = expected.pointer_mut(&format!("{root}/{list}/0/executor_info")) {
                info["command"] = json!({});
            }
        }
    }
    for root in ["/get_tasks", "/get_state/get_tasks"] {
        if let Some(tasks) = expected.pointer_mut(root) {
            // The response was recorded after the executor's exit, but before the acknowledgement of the update.
            tasks["completed_tasks"] = tasks["terminated_tasks"].take();
            tasks["terminated_tasks"] = json!([]);
        }
    }
    // The test's frameworks have no capabilities.
    for root in ["/get_frameworks", "/get_state/get_frameworks"] {
        for list in ["frameworks", "completed_frameworks"] {
            if let Some(info) = expected.pointer_mut(&format!("{root}/{list}/0/framework_info")) {
                info.as_object_mut().unwrap().remove("capabilities");
            }
        }
    }
    expected
}

#[tokio::test]
async fn responses_have_the_structure_of_mesos() {
    let test = async {
        let cluster = agent_with_tasks().await;
        for kind in SUPPORTED_CALLS {
            let response = cluster.call(&request(kind)).await;
            assert_eq!(response.header("content-type"), Some("application/json"), "{kind}");
            let missing = differences(&adapted(recorded(kind)), &response.json(), "");
            assert_eq!(missing, [""; 0], "{kind}: {}", response.text());
            // Responses without variable parts must be equal.
            if ["GET_HEALTH", "GET_OPERATIONS", "GET_RESOURCE_PROVIDERS", "GET_LOGGING_LEVEL"].contains(&kind)
            {
                let expected = serde_json::to_value(response.json()).unwrap();
                assert_eq!(expected, recorded(kind));
            }
        }
    };
    LocalSet::new().run_until(test).await;
}

#[tokio::test]
async fn protobuf_responses_match_the_json_responses() {
    let test = async {
        let cluster = agent_with_tasks().await;
        for kind in SUPPORTED_CALLS {
            let headers = [("Content-Type", "application/json"), ("Accept", "application/x-protobuf")];
            let mut client = cluster.client().await;
            client.send("POST", "/api/v1", &headers, request(kind).as_bytes()).await;
            let response = client.response().await;
            assert_eq!(response.header("content-type"), Some("application/x-protobuf"), "{kind}");
            let response: ApiResponse = wire::decode(Format::Protobuf, &response.body).unwrap();
            assert_eq!(response.r#type().as_str_name(), kind);
            if kind == "GET_STATE" {
                let state = response.get_state.unwrap();
                let tasks = state.get_tasks.unwrap();
                assert_eq!((tasks.launched_tasks.len(), tasks.completed_tasks.len()), (1, 1));
                assert_eq!(state.get_executors.unwrap().completed_executors.len(), 1);
            }
        }
        let call = wire::v1::agent::Call { r#type: Some(1), ..Default::default() };
        let mut client = cluster.client().await;
        let body = wire::encode(Format::Protobuf, &call);
        client.send("POST", "/api/v1", &[("Content-Type", "application/x-protobuf")], &body).await;
        assert_eq!(client.response().await.json(), recorded("GET_HEALTH"));
    };
    LocalSet::new().run_until(test).await;
}

#[tokio::test]
async fn errors_have_the_messages_of_mesos() {
    let test = async {
        let cluster = TestCluster::registered().await;
        for (call, status, text) in [
            ("{}", 400, "Failed to validate agent::Call: Expecting 'type' to be present"),
            (r#"{"type":"UNKNOWN"}"#, 501, "501 Not Implemented."),
            (
                r#"{"type":"LIST_FILES"}"#,
                400,
                "Failed to validate agent::Call: Expecting 'list_files' to be present",
            ),
            (r#"{"type":"LIST_FILES","list_files":{"path":"/nosuch"}}"#, 404, ""),
            (
                r#"{"type":"KILL_NESTED_CONTAINER","kill_nested_container":{"container_id":{"value":"c","parent":{"value":"nosuch"}}}}"#,
                404,
                "Container 'nosuch.c' cannot be found (or is already killed)",
            ),
            (
                r#"{"type":"LAUNCH_NESTED_CONTAINER","launch_nested_container":{"container_id":{"value":"c"},"command":{"value":"true"}}}"#,
                400,
                "Failed to validate agent::Call: Expecting 'launch_nested_container.container_id.parent' to be present",
            ),
            (r#"{"type":"PRUNE_IMAGES"}"#, 200, ""),
        ] {
            let response = cluster.call(call).await;
            assert_eq!((response.status, response.text().as_str()), (status, text), "{call}");
        }
        let headers =
            [("Content-Type", "application/recordio"), ("Message-Content-Type", "application/json")];
        let mut client = cluster.client().await;
        client.send("POST", "/api/v1", &headers, b"21\n{\"type\":\"GET_HEALTH\"}").await;
        let response = client.response().await;
        let text = "Streaming 'Content-Type' application/recordio is not supported for GET_HEALTH call";
        assert_eq!((response.status, response.text().as_str()), (415, text));
    };
    LocalSet::new().run_until(test).await;
}

#[tokio::test]
async fn files_can_be_listed_and_read() {
    let test = async {
        let cluster = agent_with_tasks().await;
        let path = "/frameworks/F1/executors/holder/runs/latest";
        let call = json!({"type": "LIST_FILES", "list_files": {"path": path}});
        let listed = cluster.call(&call.to_string()).await.json();
        let file = &listed["list_files"]["file_infos"][0];
        assert_eq!((&file["path"], &file["size"]), (&json!(format!("{path}/stdout")), &json!(5)));
        let call = json!({"type": "READ_FILE", "read_file": {"path": format!("{path}/stdout"), "offset": 1, "length": 3}});
        let read = cluster.call(&call.to_string()).await.json();
        assert_eq!(read["read_file"], json!({"size": 5, "data": "ZWxs"}));
    };
    LocalSet::new().run_until(test).await;
}

#[tokio::test]
async fn log_level_can_be_changed_temporarily() {
    let test = async {
        let cluster = TestCluster::registered().await;
        let set = r#"{"type":"SET_LOGGING_LEVEL","set_logging_level":{"level":1,"duration":{"nanoseconds":60000000000}}}"#;
        assert_eq!(cluster.call(set).await.status, 400, "no hook is installed");
        cluster.agent_node.set_log_level_hook(|_| Ok(()));
        let response = cluster.call(set).await;
        assert_eq!((response.status, response.body.len()), (200, 0));
        let level = cluster.call(r#"{"type":"GET_LOGGING_LEVEL"}"#).await.json();
        assert_eq!(level["get_logging_level"]["level"], json!(1));
    };
    LocalSet::new().run_until(test).await;
}

#[tokio::test]
async fn unimplemented_calls_are_rejected_by_name() {
    let test = async {
        let cluster = TestCluster::registered().await;
        let id = json!({"value": "c", "parent": {"value": "p"}});
        for (kind, part) in [
            // The containerizer of this test has no nested containers.
            ("LAUNCH_CONTAINER", json!({"container_id": id, "command": {"value": "true"}})),
            ("REMOVE_RESOURCE_PROVIDER_CONFIG", json!({"type": "t", "name": "n"})),
            ("MARK_RESOURCE_PROVIDER_GONE", json!({"resource_provider_id": {"value": "r"}})),
        ] {
            let mut call = json!({"type": kind});
            call[kind.to_lowercase()] = part;
            let response = cluster.call(&call.to_string()).await;
            assert_eq!(response.status, 501, "{kind}: {}", response.text());
            assert!(response.text().starts_with(kind), "{}", response.text());
        }
    };
    LocalSet::new().run_until(test).await;
}

#[tokio::test]
async fn large_calls_are_handled_like_small_ones() {
    let test = async {
        let cluster = agent_with_tasks().await;
        let padding = " ".repeat(100 << 10);
        let response = cluster.call(&format!("{padding}{}", request("GET_VERSION"))).await;
        assert_eq!(response.json(), cluster.call(&request("GET_VERSION")).await.json());
        let large = cluster.call(&format!("{}{padding}x", request("GET_VERSION"))).await;
        let small = "{}x";
        assert_eq!((large.status, cluster.call(small).await.status), (400, 400), "{}", large.text());
    };
    LocalSet::new().run_until(test).await;
}
