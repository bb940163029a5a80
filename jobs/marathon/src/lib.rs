//! The APIs of Marathon and Chronos, as an adapter for Meseta's scheduler of jobs.
//!
//! An app, a pod or a job of Chronos becomes a job file, and is submitted together with its original JSON,
//! from which the responses are rendered. That JSON stays untyped here, because clients expect to get back
//! exactly the fields and the errors that Marathon would send.
//!
//! | module | content |
//! |---|---|
//! | `v2` | Marathon's `/v2/` |
//! | `chronos` | Chronos's `/v1/scheduler/` |
//! | `shape`, `json` | types and defaults of their JSON |
//!
//! ```
//! use jobs::shell::JobsConfig;
//!
//! let config = JobsConfig {
//!     masters: "127.0.0.1:5050".to_owned(),
//!     history: std::time::Duration::from_secs(3600),
//!     policy: Default::default(),
//!     adapters: marathon::adapters(),
//! };
//! ```

#![warn(missing_docs)]

mod chronos;
mod json;
mod shape;
#[cfg(test)]
mod tests;
mod v2;

use std::net::SocketAddr;

use access::AccessPolicy;
use api::job_file::JobSpec;
use jobs::core::{JobEvent, JobOrigin, Jobs, Refusal};
use jobs::http::{Adapter, AdapterFactory, AdapterRoute, Caller};
use libactor::Time;
use libactor::http::{HttpRequest, HttpResponse, StatusCode};
use serde_json::Value;

use v2::EventBus;

const MARATHON: AdapterRoute = AdapterRoute { actor: "v2", help: "Marathon's API" };
const PING: AdapterRoute = AdapterRoute { actor: "ping", help: "Marathon's health check" };
const CHRONOS: AdapterRoute = AdapterRoute { actor: "v1", help: "Chronos's API, below /v1/scheduler" };
/// Maximum length of the header that names ignored fields, in bytes.
const MAX_IGNORED_BYTES: usize = 2000;

/// Returns the adapters for [`JobsConfig::adapters`](jobs::shell::JobsConfig::adapters).
pub fn adapters() -> Vec<AdapterFactory> {
    let marathon = AdapterFactory {
        routes: &[MARATHON, PING],
        shows_agents: |request| request.path == "/queue",
        create: || Box::new(MarathonAdapter::default()),
    };
    let chronos =
        AdapterFactory { routes: &[CHRONOS], shows_agents: |_| false, create: || Box::new(ChronosAdapter) };
    vec![marathon, chronos]
}

#[derive(Default)]
struct MarathonAdapter {
    events: EventBus,
}

impl Adapter for MarathonAdapter {
    fn respond(&mut self, caller: Caller<'_>, request: &HttpRequest, address: SocketAddr) -> HttpResponse {
        if request.actor == PING.actor {
            return pong(request);
        }
        let mut call = ApiCall { caller, request, address, ignored: Vec::new() };
        let response = call.marathon(&segments(request), &mut self.events);
        call.report_ignored(response)
    }

    fn publish(&mut self, jobs: &Jobs, policy: &AccessPolicy, event: &JobEvent) {
        self.events.publish(jobs, policy, event);
    }

    fn deadline(&self) -> Option<Time> {
        self.events.deadline()
    }

    fn tick(&mut self, now: Time) {
        self.events.tick(now);
    }
}

struct ChronosAdapter;

impl Adapter for ChronosAdapter {
    fn respond(&mut self, caller: Caller<'_>, request: &HttpRequest, address: SocketAddr) -> HttpResponse {
        let mut call = ApiCall { caller, request, address, ignored: Vec::new() };
        let response = call.chronos(&segments(request));
        call.report_ignored(response)
    }
}

/// A request that is being handled.
struct ApiCall<'a> {
    caller: Caller<'a>,
    request: &'a HttpRequest,
    /// The address of this scheduler.
    address: SocketAddr,
    /// Paths of the fields in the body that have no effect.
    ignored: Vec<String>,
}

impl<'a> ApiCall<'a> {
    fn parameter(&self, name: &str) -> Option<&'a str> {
        self.request.query.get(name).map(String::as_str)
    }

    /// Names the fields without an effect in the log and in a header. Strict clients would reject a further
    /// field.
    fn report_ignored(&self, response: HttpResponse) -> HttpResponse {
        if self.ignored.is_empty() {
            return response;
        }
        let fields: String = self.ignored.join(", ").escape_default().take(MAX_IGNORED_BYTES).collect();
        tracing::warn!(
            path = self.request.path,
            fields,
            "ignoring fields of a request: they have no meaning here"
        );
        response.with_header("meseta-ignored-fields", &fields)
    }
}

fn segments(request: &HttpRequest) -> Vec<&str> {
    request.path.split('/').filter(|segment| !segment.is_empty()).collect()
}

fn pong(request: &HttpRequest) -> HttpResponse {
    let mut accepted = request.header_items("accept").peekable();
    if accepted.peek().is_some() && accepted.all(|media_type| media_type == "application/json") {
        HttpResponse::json(&"pong")
    } else {
        HttpResponse::text(StatusCode::OK, "pong")
    }
}

fn status_of(refusal: &Refusal) -> StatusCode {
    StatusCode::from_u16(refusal.code().status()).expect("each code must have a valid status")
}

/// Returns the JSON with which a job was submitted.
fn document(origin: &JobOrigin) -> Value {
    serde_json::from_str(origin.document()).unwrap_or_default()
}

/// Converts a job file that was derived from such JSON.
fn spec_from(file: Value) -> Result<JobSpec, Refusal> {
    serde_json::from_value(json::without_nulls(file)).map_err(|error| Refusal::Invalid(error.to_string()))
}
