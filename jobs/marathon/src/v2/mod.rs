//! Marathon's REST API, version 2. Apps and pods are services whose origin has their JSON. Sentences and the
//! order of keys in errors are those that clients compare. Source: Marathon 1.11.
//!
//! | module | content |
//! |---|---|
//! | `app_file`, `pod_file` | conversion into jobs |
//! | `apps`, `pods`, `groups`, `deployments` | the endpoints |
//! | `render` | apps and tasks in responses |
//! | `selector` | label selectors |
//! | `events` | the event stream |

mod app_file;
mod apps;
mod deployments;
mod events;
mod groups;
mod pod_file;
mod pods;
mod render;
mod selector;

use api::job_file::{JobId, ValueError};
use jobs::core::{JobOrigin, Refusal};
use jobs::limits::SERVICE_PORTS;
use libactor::http::{HttpResponse, Method, StatusCode};
use serde_json::{Value, json};

pub(super) use app_file::{
    command_line, constraints, docker_settings, environment, fetch, network, resources, unknown_word, volume,
    volumes,
};
pub(crate) use events::EventBus;

use crate::json::{count_values, items, without_nulls};
use crate::limits::MAX_JSON_VALUES;
use crate::shape::ShapeError;
use crate::{ApiCall, status_of};

/// The version of Marathon whose API this is. Clients parse it.
const VERSION: &str = "1.11.24";
/// Maximum number of constraints in a request. Each one may compile a regular expression.
const MAX_CONSTRAINTS: usize = 2000;
/// Maximum number of apps and groups in the request of a client other than an administrator.
const MAX_OBJECTS: usize = 1000;
/// Maximum number of parts of an ID. Each one is a group in responses.
const MAX_DEPTH: usize = 10;

/// An error response.
#[derive(Debug)]
pub(super) struct Fault {
    status: StatusCode,
    message: String,
    /// Further fields as JSON text, each with a leading comma.
    rest: String,
}

pub(super) type Answered = Result<HttpResponse, Fault>;

impl Fault {
    pub(super) fn new(status: StatusCode, message: impl Into<String>) -> Self {
        Self { status, message: message.into(), rest: String::new() }
    }

    pub(super) fn conflict(message: impl Into<String>) -> Self {
        Self::new(StatusCode::CONFLICT, message)
    }

    pub(super) fn unknown(message: impl Into<String>) -> Self {
        Self::new(StatusCode::NOT_FOUND, message)
    }

    fn missing(noun: &str, name: &str) -> Self {
        Self::unknown(format!("{noun} '/{name}' does not exist"))
    }

    /// Reports an unknown ID in the form of Metronome.
    pub(super) fn not_found(noun: &str, id: &str) -> Self {
        let rest = format!(r#","id":{}"#, json!(id));
        Self { rest, ..Self::unknown(format!("{noun} not found")) }
    }

    pub(super) fn into_response(self) -> HttpResponse {
        let body = format!(r#"{{"message":{}{}}}"#, json!(self.message), self.rest);
        HttpResponse::new(self.status, "application/json", body)
    }

    pub(super) fn no_route() -> Self {
        Self::unknown("URI not found")
    }

    pub(super) fn invalid(path: &str, problem: &str) -> Self {
        let rest = format!(r#","details":[{{"path":{},"errors":[{}]}}]"#, json!(path), json!(problem));
        Self { rest, ..Self::new(StatusCode::UNPROCESSABLE_ENTITY, "Object is not valid") }
    }
}

impl From<Refusal> for Fault {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::Invalid(problem) => Self::invalid("/", &problem),
            other => Self::new(status_of(&other), other.to_string()),
        }
    }
}

impl From<ValueError> for Fault {
    fn from(error: ValueError) -> Self {
        Refusal::from(error).into()
    }
}

impl From<ShapeError> for Fault {
    fn from(error: ShapeError) -> Self {
        Self { message: "Invalid JSON".to_owned(), ..Self::invalid(&error.path, &error.problem) }
    }
}

fn require_at_most(count: usize, max: usize, things: &str) -> Result<(), Fault> {
    if count > max {
        return Err(Fault::invalid("/", &format!("a request can have at most {max} {things}")));
    }
    Ok(())
}

fn ok(body: Value) -> Answered {
    Ok(HttpResponse::json(&without_nulls(body)))
}

/// Returns the name of the job or group with an ID that is absolute, or relative to a group.
fn resolve(group: &str, id: &str) -> Result<String, Fault> {
    let start = if id.starts_with('/') { "" } else { group };
    let mut segments = Vec::new();
    for segment in start.split('/').chain(id.split('/')) {
        let is_plain = |letter: char| letter.is_ascii_lowercase() || letter.is_ascii_digit();
        match segment {
            "" | "." => {}
            ".." => {
                segments.pop();
            }
            _ if segment.starts_with(is_plain)
                && segment.ends_with(is_plain)
                && segment.chars().all(|letter| is_plain(letter) || "-.".contains(letter)) =>
            {
                segments.push(segment)
            }
            _ => {
                return Err(Fault::invalid("/id", "must consist of lower-case letters, digits, '-' and '.'"));
            }
        }
    }
    if segments.len() > MAX_DEPTH {
        return Err(Fault::invalid("/id", &format!("can have at most {MAX_DEPTH} parts")));
    }
    let name = segments.join("/");
    // The routes for tasks and versions would hide an app, or a group above it, with such a part.
    let is_hidden = segments.iter().any(|segment| matches!(*segment, "tasks" | "versions"));
    if name.len() > api::job_file::limits::MAX_NAME_BYTES || is_hidden || segments.last() == Some(&"restart")
    {
        let problem =
            "must be short, must have no part named tasks or versions, and must not end with restart";
        return Err(Fault::invalid("/id", problem));
    }
    Ok(name)
}

/// Counts the constraints of an app, a list of apps, or a group.
fn count_constraints(body: &Value) -> usize {
    let nested = [body, &body["apps"], &body["groups"]].into_iter().flat_map(items);
    items(&body["constraints"]).len() + nested.map(count_constraints).sum::<usize>()
}

/// Counts the apps and groups within a list or a group.
fn count_objects(body: &Value) -> usize {
    let nested = [body, &body["apps"], &body["groups"]].into_iter().flat_map(items);
    nested.filter(|one| one.is_object()).map(|one| 1 + count_objects(one)).sum()
}

fn group_of(name: &str) -> &str {
    name.rsplit_once('/').map_or("", |(group, _)| group)
}

/// Returns the groups that contain a name, from the outermost one, without the root.
fn ancestors(name: &str) -> impl Iterator<Item = &str> {
    name.match_indices('/').map(|(end, _)| &name[..end])
}

/// Reports whether a name is that of a group, or of something in it.
fn is_within(name: &str, group: &str) -> bool {
    group.is_empty() || name.strip_prefix(group).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

impl ApiCall<'_> {
    pub(super) fn marathon(&mut self, path: &[&str], events: &mut EventBus) -> HttpResponse {
        let answered = match (&self.request.method, path) {
            (_, ["apps", rest @ ..]) => self.apps(rest),
            (_, ["pods", rest @ ..]) => self.pods(&rest.join("/")),
            (_, ["groups", rest @ ..]) => self.groups(rest),
            (&Method::GET, ["tasks"]) => self.list_tasks(""),
            (&Method::POST, ["tasks", "delete"]) => self.delete_tasks(),
            (&Method::GET, ["deployments"]) => self.list_deployments(),
            (&Method::DELETE, ["deployments", id]) => self.cancel_deployment(id),
            (&Method::GET, ["queue"]) => self.queue(),
            (&Method::DELETE, ["queue", id @ .., "delay"]) => self.reset_delay(&self.key(&id.join("/"))),
            (&Method::GET, ["events"]) => events.subscribe(self),
            (&Method::GET, ["info"]) => self.info(),
            (&Method::GET, ["leader"]) => ok(json!({ "leader": self.address })),
            (&Method::DELETE, ["leader"]) => Err(Fault::new(
                StatusCode::FORBIDDEN,
                "The scheduler leads together with its master: use 'meseta cluster master transfer'",
            )),
            (&Method::GET, ["plugins"]) => ok(json!({ "plugins": [] })),
            _ => Err(Fault::no_route()),
        };
        let response = answered.unwrap_or_else(Fault::into_response);
        response.with_header("x-marathon-leader", &format!("http://{}", self.address))
    }

    fn info(&self) -> Answered {
        ok(json!({
            "name": "marathon",
            "version": VERSION,
            "buildref": concat!("meseta-", env!("CARGO_PKG_VERSION")),
            "elected": true,
            "leader": self.address,
            "frameworkId": self.caller.jobs.framework_id().map_or("", |id| id.as_str()),
            "marathon_config": {
                "checkpoint": true,
                "framework_name": "marathon",
                "ha": true,
                "local_port_min": SERVICE_PORTS.start(),
                "local_port_max": SERVICE_PORTS.end(),
                "features": ["secrets", "gpu_resources", "task_killing"],
            },
            "zookeeper_config": {},
            "http_config": { "http_port": self.address.port(), "https_port": self.address.port() },
        }))
    }

    pub(super) fn body(&self) -> Result<Value, Fault> {
        let body = serde_json::from_slice(&self.request.body).map(without_nulls).map_err(|error| Fault {
            rest: format!(r#","details":{}"#, json!(error.to_string())),
            ..Fault::new(StatusCode::BAD_REQUEST, "Invalid JSON")
        })?;
        require_at_most(count_values(&body), MAX_JSON_VALUES, "values: send several requests")?;
        require_at_most(count_constraints(&body), MAX_CONSTRAINTS, "constraints")?;
        if !self.caller.subject.is_admin() {
            require_at_most(count_objects(&body), MAX_OBJECTS, "apps and groups")?;
        }
        Ok(body)
    }

    pub(super) fn switch(&self, name: &str, default: bool) -> bool {
        self.parameter(name).map_or(default, |value| value.eq_ignore_ascii_case("true"))
    }

    fn is_app(&self, name: &JobId) -> bool {
        matches!(self.origin(name), Some(JobOrigin::App(_)))
    }

    fn is_pod(&self, name: &JobId) -> bool {
        matches!(self.origin(name), Some(JobOrigin::Pod(_)))
    }

    /// Returns the apps and pods in a group and its subgroups.
    fn services(&self, group: &str) -> Vec<JobId> {
        let names = self.caller.jobs.catalog().services_in(&self.team, group);
        let within = names.filter(|name| is_within(name.base(), group));
        within.filter(|name| self.is_app(name) || self.is_pod(name)).cloned().collect()
    }
}
