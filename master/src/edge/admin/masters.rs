//! Endpoints of the actor `masters`: members, registry, and membership changes.
//!
//! | path | content |
//! |---|---|
//! | `GET /masters/status` | this master's view of the members, as JSON |
//! | `GET /masters/registry`, `/registrar(1)/registry` | the current registry, as JSON |
//! | `POST /masters/add` | adds a master. Body: `{"id": 4, "address": "host:5050"}` |
//! | `POST /masters/remove` | removes a master. Body: `{"id": 4}` |
//! | `POST /masters/replace` | replaces a master. Body: `{"old": 1, "new": 4, "address": "host:5050"}` |
//! | `POST /masters/transfer` | transfers leadership. Body: `{"to": 2}`, or empty |
//!
//! A change is answered when it is complete: 200 on success, 307 with the master to ask instead, 409 with the reason of
//! a rejection, 503 without a leader.

use std::future::Future;
use std::sync::Arc;

use actix::Actor;
use libactor::http::{HttpBody, HttpRequest, HttpResponse, Method, SharedBody, StatusCode};
use libactor::shell::{Edge, ShellInstall};
use libactor::{Context, Feeder, Gauge, Install, Machine, Node, PendingRequests, Pid, SpawnError};
use serde::Deserialize;
use serde_json::{Value, json};

use super::limits::MAX_PENDING_REQUESTS;
use super::responses::bad_request;
use super::{leader, unavailable_reason};
use registry::MemberId;
use registry::replication::{Input, MasterRole, MasterStatus, MembersRequest, ReplicaResponse, Status};

/// Name of the actor from which Mesos's tools request the registry.
pub(crate) const REGISTRAR: &str = "registrar(1)";
/// Path of the registry below an actor.
const REGISTRY: &str = "/registry";

/// Maximum size of a request body, in bytes. Not in Mesos: a body contains two numbers and an address.
const MAX_BODY: usize = 4096;
/// Maximum length of a master's address, in bytes. Not in Mesos: host names have at most 253 bytes.
const MAX_ADDRESS: usize = 300;

/// HTTP requests that wait for the replica.
pub(crate) type ReplicaRequests = PendingRequests<Input, ReplicaResponse>;

/// Creates an empty table; `gauge` reports its size.
pub(crate) fn requests(feeder: Arc<Feeder<Input>>, gauge: Gauge) -> ReplicaRequests {
    PendingRequests::new(feeder, MAX_PENDING_REQUESTS).with_gauge(gauge)
}

/// Installs the endpoints on the actor [`NAME`](registry::replication::NAME).
pub(crate) fn install<M, E>(install: &mut ShellInstall<'_, M, E>, requests: &Arc<ReplicaRequests>)
where
    M: Machine<Input = Input> + 'static,
    E: Edge<M>,
{
    let requests = requests.clone();
    let mut pages = Pages { install, requests };
    pages.serve("/status", "members and their state, as JSON", status);
    pages.serve(REGISTRY, "the current registry, as JSON", registry);
    pages.change("/add", "adds a master. Body: id, address", |body| {
        let Add { id, address } = parse_body(body)?;
        Ok(MembersRequest::Add { id: member_id("id", id)?, address: valid_address(address)? })
    });
    pages.change("/remove", "removes a master. Body: id", |body| {
        let Remove { id } = parse_body(body)?;
        Ok(MembersRequest::Remove { id: member_id("id", id)? })
    });
    pages.change("/replace", "replaces a master. Body: old, new, address, disk (optional)", |body| {
        let Replace { old, new, address, disk } = parse_body(body)?;
        let (old, new) = (member_id("old", old)?, member_id("new", new)?);
        if disk.is_some() && old != new {
            return Err("'disk' is only allowed if 'old' and 'new' are equal".to_owned());
        }
        Ok(MembersRequest::Replace { old, new, address: valid_address(address)?, disk })
    });
    pages.change("/transfer", "transfers leadership. Body: to, or empty", |body| {
        let Transfer { to } = if body.is_empty() { Transfer { to: None } } else { parse_body(body)? };
        Ok(MembersRequest::Transfer { to: to.map(|to| member_id("to", to)).transpose()? })
    });
}

/// Serves the registry where Mesos's tools expect it: `/registrar(1)/registry`.
///
/// # Errors
/// The node already has such an actor, or is shutting down.
pub(crate) fn serve_as_registrar(node: &Node, requests: &Arc<ReplicaRequests>) -> Result<Pid, SpawnError> {
    let requests = requests.clone();
    let install = move |install: &mut Install<Registrar>| {
        install.route(REGISTRY, "the current registry, as JSON", move |request| {
            registry(requests.clone(), request)
        });
    };
    node.spawn_with(REGISTRAR, |_| Registrar, install)
}

/// An actor that serves only the registry.
struct Registrar;

impl Actor for Registrar {
    type Context = Context<Self>;
}

struct Pages<'r, 'i, M: Machine<Input = Input> + 'static, E: Edge<M>> {
    install: &'r mut ShellInstall<'i, M, E>,
    requests: Arc<ReplicaRequests>,
}

impl<M: Machine<Input = Input> + 'static, E: Edge<M>> Pages<'_, '_, M, E> {
    fn serve<F, R>(&mut self, path: &str, help: &str, handler: F)
    where
        F: Fn(Arc<ReplicaRequests>, HttpRequest) -> R + Send + Sync + 'static,
        R: Future<Output = HttpResponse> + Send + 'static,
    {
        let requests = self.requests.clone();
        self.install.route(path, help, move |request| handler(requests.clone(), request));
    }

    fn change(&mut self, path: &'static str, help: &str, read: fn(&[u8]) -> Result<MembersRequest, String>) {
        self.serve(path, help, move |requests, request| change(requests, request, read));
    }
}

async fn status(requests: Arc<ReplicaRequests>, request: HttpRequest) -> HttpResponse {
    match only_get(&request) {
        Some(rejection) => rejection,
        None => forward(&requests, &request, MembersRequest::Status).await,
    }
}

async fn registry(requests: Arc<ReplicaRequests>, request: HttpRequest) -> HttpResponse {
    match only_get(&request) {
        Some(rejection) => rejection,
        None => forward(&requests, &request, MembersRequest::Registry).await,
    }
}

async fn change(
    requests: Arc<ReplicaRequests>,
    request: HttpRequest,
    read: fn(&[u8]) -> Result<MembersRequest, String>,
) -> HttpResponse {
    if let Some(rejection) = only_post(&request, MAX_BODY) {
        return rejection;
    }
    match read(&request.body) {
        Ok(wanted) => forward(&requests, &request, wanted).await,
        Err(reason) => bad_request(reason),
    }
}

pub(super) fn only_get(request: &HttpRequest) -> Option<HttpResponse> {
    if !matches!(request.method, Method::GET | Method::HEAD) {
        return Some(HttpResponse::method_not_allowed(&[Method::GET], &request.method));
    }
    (!request.rest.is_empty()).then(HttpResponse::not_found)
}

pub(super) fn only_post(request: &HttpRequest, max_body_bytes: usize) -> Option<HttpResponse> {
    if request.method != Method::POST {
        return Some(HttpResponse::method_not_allowed(&[Method::POST], &request.method));
    }
    if !request.rest.is_empty() {
        return Some(HttpResponse::not_found());
    }
    let text = || format!("The body is longer than {max_body_bytes} bytes");
    let is_large = request.body.len() > max_body_bytes;
    is_large.then(|| HttpResponse::text(StatusCode::PAYLOAD_TOO_LARGE, text()))
}

async fn forward(requests: &ReplicaRequests, request: &HttpRequest, wanted: MembersRequest) -> HttpResponse {
    match ask_replica(requests, request, wanted).await {
        Ok(ReplicaResponse::Status(status)) => HttpResponse::json(&status_json(&status)),
        Ok(ReplicaResponse::Registry(state)) => {
            let body = SharedBody::produce(move |out| out.write_all(registry::json(&state).as_bytes()));
            HttpResponse::of(StatusCode::OK, "application/json", HttpBody::Shared(body))
        }
        Ok(_) => HttpResponse::empty(StatusCode::OK),
        Err(response) => response,
    }
}

/// Sends a request to the replica and waits for its response.
///
/// # Errors
/// The response for the client, if the request was not carried out.
pub(super) async fn ask_replica(
    requests: &ReplicaRequests,
    request: &HttpRequest,
    wanted: MembersRequest,
) -> Result<ReplicaResponse, HttpResponse> {
    Err(match requests.try_request(|request_id| Input::Request { request_id, request: wanted }).await {
        Ok(ReplicaResponse::NotLeading { leader: Some(leader) }) => {
            leader::redirect_to(&leader.address().to_string(), &format!("/{}{}", request.actor, request.path))
        }
        Ok(ReplicaResponse::NotLeading { leader: None }) => leader::no_leader(),
        Ok(ReplicaResponse::Rejected(reason)) => HttpResponse::text(StatusCode::CONFLICT, reason),
        Ok(response) => return Ok(response),
        Err(error) => HttpResponse::text(StatusCode::SERVICE_UNAVAILABLE, unavailable_reason(error)),
    })
}

/// Returns the JSON of a status.
fn status_json(status: &Status) -> Value {
    let master = |master: &MasterStatus| {
        json!({
            "id": master.id,
            "address": master.address,
            "disk": master.disk,
            "role": match master.role {
                MasterRole::Leader => "leader",
                MasterRole::Follower => "follower",
                MasterRole::Learner => "learner",
            },
            "matched": master.matched,
            "active": master.active,
        })
    };
    json!({
        "cluster": status.cluster.map(|cluster| cluster.to_string()),
        "id": status.id,
        "leader": status.leader,
        "term": status.term,
        "commit": status.commit,
        "applied": status.applied,
        "log": { "first": status.log.0, "last": status.log.1 },
        "snapshot": { "index": status.snapshot.0, "bytes": status.snapshot.1 },
        "change": status.change,
        "masters": status.masters.iter().map(master).collect::<Vec<_>>(),
    })
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Add {
    id: u64,
    address: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Remove {
    id: u64,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Replace {
    old: u64,
    new: u64,
    address: String,
    disk: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Transfer {
    to: Option<u64>,
}

pub(super) fn parse_body<'a, T: Deserialize<'a>>(body: &'a [u8]) -> Result<T, String> {
    serde_json::from_slice(body).map_err(|error| format!("Invalid body: {error}"))
}

fn member_id(name: &str, number: u64) -> Result<MemberId, String> {
    match number {
        0 => Err(format!("'{name}' must not be 0: the ids of masters start at 1")),
        number => Ok(MemberId(number)),
    }
}

/// Validates an address of the form `host:port`.
fn valid_address(address: String) -> Result<String, String> {
    let readable = |host: &str, port: &str| {
        !host.is_empty()
            && !host.contains(|c: char| c.is_control() || c.is_whitespace() || matches!(c, '@' | '/' | ','))
            && port.parse::<u16>().is_ok_and(|port| port != 0)
    };
    match address.rsplit_once(':') {
        Some((host, port)) if address.len() <= MAX_ADDRESS && readable(host, port) => Ok(address),
        _ => Err("'address' must be host:port".to_owned()),
    }
}

#[cfg(test)]
mod tests;
