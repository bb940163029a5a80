//! `GET /explain`: why a framework, a role or a task gets no resources.

use libactor::http::{HttpRequest, HttpResponse, Method};
use protocol::{Resources, Role};
use serde::Deserialize;
use serde_json::json;

use super::Api;
use super::access::subject;
use super::responses::{self, bad_request};
use crate::core::Input;
use crate::core::explain::{Cause, Explanation, Question};

/// Path of the endpoint.
pub(crate) const PATH: &str = "/explain";

/// The parameters in the query of a GET request, or in the JSON body of a POST request.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Parameters {
    /// The ID or name of a framework, the name of a role, or the ID of a task.
    about: String,
    /// A role of the framework.
    role: Option<String>,
    /// What one offer must contain, such as `cpus:4;gpus:1`.
    resources: Option<String>,
}

/// Handles a request.
pub(crate) async fn respond(api: &Api, request: &HttpRequest) -> HttpResponse {
    let parameters = match request.method {
        Method::GET | Method::HEAD => serde_json::to_value(&request.query)
            .and_then(serde_json::from_value::<Parameters>)
            .map_err(|error| format!("Invalid parameters: {error}")),
        Method::POST => request.json(),
        _ => return HttpResponse::method_not_allowed(&[Method::GET, Method::POST], &request.method),
    };
    let Parameters { about, role, resources } = match parameters {
        Ok(parameters) => parameters,
        Err(reason) => return bad_request(reason),
    };
    let needed = match resources.map(|text| Resources::parse(&text)).transpose() {
        Ok(needed) => needed.unwrap_or_default(),
        Err(error) => return bad_request(format!("Invalid parameter 'resources': {error}")),
    };
    let (subject, question) = (subject(request), Question { about, role: role.map(Role::from), needed });
    responses::respond(api.request(|request_id| Input::Explain { request_id, subject, question }).await)
}

/// Returns the response with explanations.
pub(super) fn page(explanations: &[Explanation]) -> HttpResponse {
    let cause = |cause: &Cause| {
        json!({
            "cause": cause.kind,
            "text": cause.text,
            "seconds": cause.seconds,
            "agents": cause.agents,
            "examples": cause.examples,
        })
    };
    let explanation = |one: &Explanation| {
        json!({
            "framework_id": one.framework_id,
            "framework_name": one.framework_name,
            "role": one.role,
            "causes": one.causes.iter().map(cause).collect::<Vec<_>>(),
        })
    };
    HttpResponse::json(&json!({ "explanations": explanations.iter().map(explanation).collect::<Vec<_>>() }))
}
