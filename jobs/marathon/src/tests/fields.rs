//! Requests that would change where or whether a task runs are applied or rejected.

use serde_json::{Value, json};

use super::{ApiClient, pod};
use crate::json::merged;

fn app_with(fields: Value) -> Value {
    merged(json!({ "id": "web", "cmd": "x", "cpus": 0.1 }), fields)
}

#[test]
fn app_that_would_run_differently_is_rejected() {
    for fields in [
        json!({ "role": "public", "acceptedResourceRoles": ["public"] }),
        json!({ "role": "public", "acceptedResourceRoles": ["*"] }),
        json!({ "acceptedResourceRoles": ["public"] }),
        json!({ "killSelection": "OLDEST_FIRST" }),
        json!({ "healthChecks": [{}, {}] }),
        json!({ "healthChecks": [{ "ipProtocol": "IPv6" }] }),
        json!({ "resourceLimits": { "mem": "unlimited" } }),
    ] {
        ApiClient::new().expect(422, "POST /v2/apps", app_with(fields));
    }
    let scheduling = json!({ "scheduling": { "placement": { "acceptedResourceRoles": ["public"] } } });
    ApiClient::new().expect(422, "POST /v2/pods", merged(pod(), scheduling));
}

#[test]
fn roles_that_a_job_uses_anyway_are_accepted() {
    for fields in [
        json!({ "acceptedResourceRoles": ["*"] }),
        json!({ "role": "public", "acceptedResourceRoles": ["public", "*"] }),
    ] {
        let mut api = ApiClient::new();
        api.expect(201, "POST /v2/apps", app_with(fields));
        assert_eq!(api.ignored, "");
    }
}

#[test]
fn limits_and_terminals_reach_the_job() {
    let mut api = ApiClient::new();
    let fields = json!({ "tty": true, "resourceLimits": { "mem": 512 } });
    api.expect(201, "POST /v2/apps", app_with(fields.clone()));
    let task = &api.cluster.jobs.current(&"web".into()).spec.task;
    assert!(task.tty && task.limits.mem.is_some());
    let mut pod = pod();
    pod["containers"][1] = merged(pod["containers"][1].take(), fields);
    api.expect(201, "POST /v2/pods", pod);
    let sidecar = &api.cluster.jobs.current(&"pod".into()).spec.task.sidecars[0];
    assert!(sidecar.tty && sidecar.limits.mem.is_some());
}

#[test]
fn id_that_a_route_would_hide_is_rejected() {
    for id in ["/shop/tasks/mail", "/shop/versions/mail", "/versions/a/b"] {
        for route in ["POST /v2/apps", "POST /v2/groups"] {
            ApiClient::new().expect(422, route, app_with(json!({ "id": id })));
        }
    }
}

#[test]
fn parent_in_chronos_is_deleted_only_after_its_child() {
    let mut api = ApiClient::new();
    let parent = json!({ "name": "orders", "command": "x", "schedule": "R/2099-01-01T00:00:00Z/P1D" });
    let child = json!({ "name": "report", "command": "x", "parents": ["orders"] });
    api.expect(204, "POST /v1/scheduler/iso8601", parent);
    api.expect(204, "POST /v1/scheduler/dependency", child);
    api.expect(409, "DELETE /v1/scheduler/job/orders", Value::Null);
    api.expect(204, "DELETE /v1/scheduler/job/report", Value::Null);
    api.expect(204, "DELETE /v1/scheduler/job/orders", Value::Null);
}
