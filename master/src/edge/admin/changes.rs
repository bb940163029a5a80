//! The older endpoints that change something. Requests for unsupported features are rejected as Mesos would
//! reject them if they are invalid, otherwise with 501.

use std::sync::Arc;

use libactor::http::{HttpRequest, HttpResponse, Method};
use protocol::FrameworkId;
use protocol::wire;
use protocol::wire::v1::master::call::Type;

use crate::core::OperatorRequest;
use crate::edge::Api;
use crate::edge::operator::{self, resources};
use crate::edge::responses::InvalidCall;
use crate::edge::responses::bad_request;
use crate::edge::subject::subject;

/// Handles requests to `/teardown`.
pub(crate) async fn teardown(api: Arc<Api>, request: HttpRequest) -> HttpResponse {
    if let Some(rejection) = only_post(&request) {
        return rejection;
    }
    let form = request.form();
    match form.get("frameworkId") {
        Some(id) => {
            let framework_id = FrameworkId::from(id.as_str());
            operator::request_change(&api, subject(&request), OperatorRequest::Teardown { framework_id })
                .await
        }
        None => missing_parameter("frameworkId"),
    }
}

/// Handles `/reserve`, `/unreserve`, `/create-volumes` and `/destroy-volumes`. `field` is the parameter
/// besides the agent: a JSON list of resources.
pub(crate) async fn change_resources(
    api: Arc<Api>,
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
        Ok(change) => operator::request_change(&api, subject(&request), change).await,
        Err(reason) => bad_request(reason),
    }
}

fn parse_resources(field: &str, json: &str) -> Result<Vec<wire::v1::Resource>, InvalidCall> {
    wire::decode_list(json.as_bytes()).map_err(|error| {
        let reason = error.reason();
        InvalidCall::new(format!("Error in parsing '{field}' query parameter in the request body: {reason}"))
    })
}

fn only_post(request: &HttpRequest) -> Option<HttpResponse> {
    (request.method != Method::POST)
        .then(|| HttpResponse::method_not_allowed(&[Method::POST], &request.method))
}

fn missing_parameter(name: &str) -> HttpResponse {
    bad_request(format!("Missing '{name}' query parameter in the request body"))
}
