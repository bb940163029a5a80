//! The older endpoints that change something. Requests for unsupported features are rejected as Mesos would reject them
//! if they are invalid, otherwise with 501.

use std::time::Duration;

use libactor::http::{HttpRequest, HttpResponse, Method};
use protocol::wire;
use protocol::wire::v1::master::call::Type;
use protocol::{FrameworkId, KillPolicy, TaskId};
use serde::Deserialize;

use super::Api;
use super::access::subject;
use super::operator::{self, resources};
use super::responses::bad_request;
use crate::core::OperatorRequest;

/// Handles requests to `/teardown`.
pub(crate) async fn teardown(api: &Api, request: HttpRequest) -> HttpResponse {
    if let Some(rejection) = only_post(&request) {
        return rejection;
    }
    let form = request.form();
    match form.get("frameworkId") {
        Some(id) => {
            let framework_id = FrameworkId::from(id.as_str());
            operator::request_change(api, subject(&request), OperatorRequest::Teardown { framework_id }).await
        }
        None => missing_parameter("frameworkId"),
    }
}

/// Body of a request to `/tasks/kill`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct KillParameters {
    framework_id: FrameworkId,
    task_id: TaskId,
    /// Time between SIGTERM and SIGKILL. Absent: as the task has requested.
    grace_period_secs: Option<u32>,
}

/// Handles requests to `/tasks/kill`. Not in Mesos, where only the framework can kill a task.
pub(crate) async fn kill_task(api: &Api, request: HttpRequest) -> HttpResponse {
    if let Some(rejection) = only_post(&request) {
        return rejection;
    }
    match request.json() {
        Ok(KillParameters { framework_id, task_id, grace_period_secs }) => {
            let policy =
                |seconds: u32| KillPolicy { grace_period: Some(Duration::from_secs(seconds.into())) };
            let kill = OperatorRequest::KillTask {
                framework_id,
                task_id,
                kill_policy: grace_period_secs.map(policy),
            };
            operator::request_change(api, subject(&request), kill).await
        }
        Err(reason) => bad_request(reason),
    }
}

/// Handles `/reserve`, `/unreserve`, `/create-volumes` and `/destroy-volumes`. `field` is the parameter besides the agent: a
/// JSON list of resources.
pub(crate) async fn change_resources(
    api: &Api,
    request: HttpRequest,
    kind: Type,
    field: &str,
) -> HttpResponse {
    if let Some(rejection) = only_post(&request) {
        return rejection;
    }
    let form = request.form();
    let Some(id) = form.get("slaveId") else { return missing_parameter("slaveId") };
    let Some(list) = form.get(field) else { return missing_parameter(field) };
    let change = parse_resources(field, list).and_then(|list| match form.get("source") {
        Some(source) if kind == Type::ReserveResources => {
            resources::reserve(id, &parse_resources("source", source)?, list)
        }
        _ => resources::request(id, resources::on_list(kind, list)),
    });
    match change {
        Ok(change) => operator::request_change(api, subject(&request), change).await,
        Err(reason) => bad_request(reason),
    }
}

fn parse_resources(field: &str, json: &str) -> Result<Vec<wire::v1::Resource>, String> {
    wire::decode_list(json.as_bytes()).map_err(|error| {
        format!("Error in parsing '{field}' query parameter in the request body: {}", error.reason())
    })
}

fn only_post(request: &HttpRequest) -> Option<HttpResponse> {
    (request.method != Method::POST)
        .then(|| HttpResponse::method_not_allowed(&[Method::POST], &request.method))
}

fn missing_parameter(name: &str) -> HttpResponse {
    bad_request(format!("Missing '{name}' query parameter in the request body"))
}
