//! `POST /agents/containers?agent_id=ID`: relays calls on containers to an agent, for clients that reach only the master.
//!
//! The master does not read the calls. It names the client to the agent, which decides with its own ACLs.

use std::sync::Arc;

use access::Subject;
use access::messages::AGENT;
use libactor::http::{HeaderMap, HttpRequest, HttpResponse, Method, RelayTarget, StatusCode, relay};
use protocol::AgentId;
use protocol::wire::negotiate::RECORDIO;

use super::Api;
use super::access::subject;
use super::responses::unavailable;

pub(super) const PATH: &str = "/agents/containers";
/// Headers of the client that are passed on. Its login is not among them.
const HEADERS: [&str; 4] = ["content-type", "message-content-type", "accept", "message-accept"];

pub(super) async fn respond(api: Arc<Api>, request: HttpRequest) -> HttpResponse {
    if request.method != Method::POST {
        return HttpResponse::method_not_allowed(&[Method::POST], &request.method);
    }
    let Some(agent_id) = request.query.get("agent_id").map(|id| AgentId::from(id.as_str())) else {
        return HttpResponse::bad_request("Expecting the parameter 'agent_id'");
    };
    let pid = match api.view.snapshot().await {
        Some(snapshot) => snapshot.agents.get(&agent_id).map(|agent| agent.pid.clone()),
        None => return unavailable(),
    };
    let Some(pid) = pid else {
        return HttpResponse::text(StatusCode::NOT_FOUND, format!("Agent {agent_id} is not registered"));
    };
    // Agents accept no other call in this format.
    if request.header("content-type") == Some(RECORDIO) {
        request.call.get_or_init(|| "ATTACH_CONTAINER_INPUT");
    }
    let passed_on = request.headers.iter().filter(|(name, _)| HEADERS.contains(&name.as_str()));
    let mut headers: HeaderMap = passed_on.map(|(name, value)| (name.clone(), value.clone())).collect();
    let Ok(client) = subject(&request).to_header().try_into() else {
        return HttpResponse::bad_request("The principal contains a control character");
    };
    headers.insert(Subject::RELAY_HEADER, client);
    let (address, path) = (pid.address(), format!("/{}/api/v1", pid.name()));
    let target = RelayTarget { address, role: AGENT, path: &path, headers };
    relay(&api.node, target, request).await.unwrap_or_else(|error| {
        HttpResponse::text(
            StatusCode::BAD_GATEWAY,
            format!("No response from the agent at {address}: {error}"),
        )
    })
}
