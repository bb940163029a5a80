//! The APIs of Marathon, Chronos and Metronome, as an adapter for Meseta's scheduler of jobs.
//!
//! Each of their apps, pods and jobs becomes a `JobSpec`, and is submitted together with its original JSON,
//! from which the responses are rendered. That JSON stays untyped here, because clients expect to get back
//! exactly the fields and the errors that Marathon would send.
//!
//! A request concerns one team: the client's personal one, or the one in a path that starts with `/teams/TEAM`. IDs do
//! not name that team.
//!
//! | module | content |
//! |---|---|
//! | `v2` | Marathon's `/v2/` |
//! | `chronos` | Chronos's `/v1/scheduler/` |
//! | `metronome` | Metronome's `/v1/jobs`, `/v1/queue` and `/v0/scheduled-jobs` |
//! | `restarts` | delays between attempts |
//! | `shape`, `json` | types and defaults of their JSON |
//!
//! ```
//! use jobs::shell::JobsConfig;
//!
//! let config = JobsConfig {
//!     cluster_range: Default::default(),
//!     defaults: Default::default(),
//!     default_partition: None,
//!     default_role: None,
//!     default_user: None,
//!     masters: "127.0.0.1:5050".to_owned(),
//!     history: std::time::Duration::from_secs(3600),
//!     output_time: std::time::Duration::from_secs(3600),
//!     record_keys: Default::default(),
//!     shares: Default::default(),
//!     policy: Default::default(),
//!     courier: Default::default(),
//!     disk_profiles: Default::default(),
//!     ports: Default::default(),
//!     adapters: marathon::adapters(),
//! };
//! ```

#![warn(missing_docs)]

mod chronos;
mod json;
mod limits;
mod metronome;
mod restarts;
mod shape;
#[cfg(test)]
mod tests;
mod v2;
mod virtual_ips;

use std::collections::BTreeSet;
use std::net::SocketAddr;

use access::AccessPolicy;
use api::job_file::limits::MAX_TEAM_BYTES;
use api::job_file::{JobId, JobSpec};
use jobs::core::{JobEvent, JobOrigin, Jobs, Refusal, Submission};
use jobs::http::{Adapter, AdapterFactory, AdapterRoute, Caller, DefaultUser};
use libactor::Time;
use libactor::http::{HttpRequest, HttpResponse, StatusCode};
use protocol::TeamName;
use serde_json::Value;

use limits::MAX_TARGET_BYTES;
use v2::EventBus;

const MARATHON: AdapterRoute = AdapterRoute { actor: "v2", help: "Marathon's API" };
const PING: AdapterRoute = AdapterRoute { actor: "ping", help: "Marathon's health check" };
const CHRONOS: AdapterRoute =
    AdapterRoute { actor: "v1", help: "Chronos's API, below /v1/scheduler, and Metronome's, below /v1/jobs" };
const METRONOME: AdapterRoute =
    AdapterRoute { actor: "v0", help: "Metronome's jobs with their schedules, below /v0/scheduled-jobs" };
const TEAMS: AdapterRoute = AdapterRoute {
    actor: "teams",
    help: "the APIs of Marathon, Chronos and Metronome for a team, below /teams/TEAM",
};
/// Maximum length of a header with ignored fields or a warning, in bytes.
const MAX_NOTICE_BYTES: usize = 2000;

/// Returns the adapters for [`JobsConfig::adapters`](jobs::shell::JobsConfig::adapters).
pub fn adapters() -> Vec<AdapterFactory> {
    vec![AdapterFactory {
        routes: &[MARATHON, PING, CHRONOS, METRONOME, TEAMS],
        shows_agents: |request| request.path.ends_with("/queue"),
        create: || Box::new(MarathonAdapter::default()),
    }]
}

#[derive(Default)]
struct MarathonAdapter {
    events: EventBus,
}

impl Adapter for MarathonAdapter {
    fn respond(&mut self, caller: Caller<'_>, request: &HttpRequest, address: SocketAddr) -> HttpResponse {
        if request.target.len() > MAX_TARGET_BYTES {
            let message = format!("The path and the query can have at most {MAX_TARGET_BYTES} bytes");
            let body = serde_json::json!({ "message": message });
            return HttpResponse { status: StatusCode::URI_TOO_LONG, ..HttpResponse::json(&body) };
        }
        let segments = segments(request);
        let (team, path) = match &segments[..] {
            ["teams", team, rest @ ..] => (team.parse().ok().filter(|_| team.len() <= MAX_TEAM_BYTES), rest),
            path => (Some(caller.home_team()), path),
        };
        let Some(team) = team.filter(|team| team.is_default() || caller.policy.separates_teams()) else {
            return HttpResponse::not_found();
        };
        if let Err(refusal) = caller.may_view_team(&team) {
            let body = serde_json::json!({ "message": refusal.to_string() });
            return HttpResponse { status: status_of(&refusal), ..HttpResponse::json(&body) };
        }
        let embedded = repeated(request, "embed").filter_map(|value| value.rsplit('.').next()).collect();
        let mut call =
            ApiCall { caller, team, request, embedded, address, ignored: Vec::new(), warning: None };
        let response = match path {
            ["v2", rest @ ..] => call.marathon(rest, &mut self.events),
            ["v1", "jobs" | "queue", ..] | ["v0", ..] => call.metronome(path),
            ["v1", rest @ ..] => call.chronos(rest),
            ["ping", ..] => pong(request),
            _ => HttpResponse::not_found(),
        };
        call.report_warning(call.report_ignored(response))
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

/// Returns all values of a parameter that may be repeated.
fn repeated<'a>(request: &'a HttpRequest, name: &'a str) -> impl Iterator<Item = &'a str> {
    let pairs = request.target.split(['?', '&']).skip(1).filter_map(|pair| pair.split_once('='));
    pairs
        .filter(move |(key, _)| key.trim_end_matches("[]").trim_end_matches("%5B%5D") == name)
        .map(|(_, value)| value)
}

/// A request that is being handled.
struct ApiCall<'a> {
    caller: Caller<'a>,
    /// The team whose jobs the request sees and changes.
    team: TeamName,
    request: &'a HttpRequest,
    /// The last components of the values of the parameter `embed`.
    embedded: BTreeSet<&'a str>,
    /// The address of this scheduler.
    address: SocketAddr,
    /// Paths of the fields in the body that have no effect.
    ignored: Vec<String>,
    /// The reason why no agent can run one of the submitted services.
    warning: Option<String>,
}

impl<'a> ApiCall<'a> {
    /// Returns the key of a job, a group or a deployment in the team of the request, whatever characters the name has.
    fn key(&self, name: &str) -> JobId {
        JobId::from(name.replace(['@', ':'], "?")).in_team(&self.team)
    }

    /// Returns the origin of an active job, if the request may see that job.
    fn origin(&self, name: &JobId) -> Option<&JobOrigin> {
        (name.team() == self.team && self.caller.is_active(name))
            .then(|| &self.caller.jobs.current(name).origin)
    }

    /// Completes and checks a job that was derived from the JSON in `origin`.
    fn submission(
        &self,
        mut spec: JobSpec,
        origin: JobOrigin,
        default_user: DefaultUser<'_>,
    ) -> Result<Submission, Refusal> {
        spec.team = Some(self.team.clone());
        virtual_ips::adapt(&mut spec, &origin)?;
        self.caller.submission(spec, origin, default_user)
    }

    fn parameter(&self, name: &str) -> Option<&'a str> {
        self.request.query.get(name).map(String::as_str)
    }

    /// Adds the warning as a header. Like Marathon, Meseta accepts the service, because a suitable agent may join.
    fn report_warning(&self, response: HttpResponse) -> HttpResponse {
        let Some(warning) = &self.warning else { return response };
        let printable = warning.chars().map(|letter| if letter.is_ascii_graphic() { letter } else { ' ' });
        response.with_header("meseta-warning", &printable.take(MAX_NOTICE_BYTES).collect::<String>())
    }

    /// Names the fields without an effect in the log and in a header. Strict clients would reject a further
    /// field.
    fn report_ignored(&self, response: HttpResponse) -> HttpResponse {
        if self.ignored.is_empty() {
            return response;
        }
        let fields: String = self.ignored.join(", ").escape_default().take(MAX_NOTICE_BYTES).collect();
        tracing::warn!(
            path = self.request.path,
            fields,
            "ignoring fields of a request: they have no meaning here"
        );
        response.with_header("meseta-ignored-fields", &fields)
    }
}

fn segments(request: &HttpRequest) -> Vec<&str> {
    [request.actor.as_str()]
        .into_iter()
        .chain(request.path.split('/'))
        .filter(|segment| !segment.is_empty())
        .collect()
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
    serde_json::from_slice(origin.document().as_bytes()).unwrap_or_default()
}

/// Returns the ID of an app or pod, as responses show it.
fn app_id(name: &JobId) -> String {
    format!("/{}", name.base())
}
