//! The HTTP APIs. A request is handled on the machine's thread as one step, and its response waits until the changes are durable.
//!
//! | module | paths |
//! |---|---|
//! | `native`, `views` | `/jobs/` |
//! | `marathon` | `/v2/`, `/ping` |
//! | `chronos` | `/v1/scheduler/` |
//! | `shape` | types and defaults of the other APIs' JSON |

mod chronos;
mod marathon;
mod native;
mod shape;
#[cfg(test)]
mod tests;
mod views;

use std::collections::BTreeSet;
use std::net::SocketAddr;

use access::launch::{authorize_task, user_of};
use access::{Acls, Action, ActionKind, Level, Subject, decide};
use libactor::http::{HttpRequest, HttpResponse, StatusCode};
use protocol::Operation;
use protocol::container::has_group;

pub(crate) use marathon::EventBus;

use crate::core::{JobOrigin, JobVersion, Jobs, Refusal, Submission};
use crate::discovery::dns::dns_label;
use crate::discovery::haproxy::claims;
use crate::spec::JobSpec;

/// The actors whose names start the paths, with their help texts.
pub(crate) const ACTORS: [(&str, &str); 4] = [
    (
        "jobs",
        "services and jobs: GET list, status, endpoints, schema; POST submit, plan, scale, stop, restart, rollback",
    ),
    ("v2", "Marathon's API"),
    ("ping", "Marathon's health check"),
    ("v1", "Chronos's API, below /v1/scheduler"),
];
/// Maximum size of a request body, in bytes.
const MAX_BODY_BYTES: usize = 2 << 20;
/// Maximum length of the header that names ignored fields, in bytes.
const MAX_IGNORED_BYTES: usize = 2000;
/// The principal of clients that the operator has exempted from logins. Jobs without a principal may use all secrets.
const ANONYMOUS: &str = "anonymous";

/// A request that is being handled.
pub(crate) struct ApiCall<'a> {
    jobs: &'a mut Jobs,
    request: &'a HttpRequest,
    acls: &'a Acls,
    subject: Subject,
    /// The address of this scheduler.
    address: SocketAddr,
    /// Paths of the fields in the body that have no effect.
    ignored: Vec<String>,
}

/// Handles a request with the default ACLs and without subscribers of events. The entry point of the fuzz targets.
pub fn respond_without_shell(jobs: &mut Jobs, request: &HttpRequest) -> HttpResponse {
    ApiCall::new(jobs, request, &Acls::default(), request.peer).respond(&mut EventBus::default())
}

impl Refusal {
    fn status(&self) -> StatusCode {
        match self {
            Self::Unknown(_) => StatusCode::NOT_FOUND,
            Self::Invalid(_) => StatusCode::BAD_REQUEST,
            Self::Conflict(_) => StatusCode::CONFLICT,
            Self::Forbidden(_) => StatusCode::FORBIDDEN,
        }
    }
}

fn may_view(acls: &Acls, subject: &Subject, spec: &JobSpec) -> bool {
    let user = user_of(None, &spec.user);
    [ActionKind::ViewFramework, ActionKind::ViewTask]
        .into_iter()
        .all(|kind| decide(acls, subject, &Action::on(kind, user)).allowed)
}

/// Returns the JSON with which a job was submitted to another API.
fn document(origin: &JobOrigin) -> serde_json::Value {
    serde_json::from_str(origin.document()).unwrap_or_default()
}

/// Converts a job file that was derived from the JSON of another API.
fn spec_from(file: serde_json::Value) -> Result<JobSpec, Refusal> {
    serde_json::from_value(crate::json::without_nulls(file))
        .map_err(|error| Refusal::Invalid(error.to_string()))
}

impl<'a> ApiCall<'a> {
    pub(crate) fn new(
        jobs: &'a mut Jobs,
        request: &'a HttpRequest,
        acls: &'a Acls,
        address: SocketAddr,
    ) -> Self {
        let subject = Subject::new(request.identity.role(), request.identity.principal());
        Self { jobs, request, acls, subject, address, ignored: Vec::new() }
    }

    pub(crate) fn respond(mut self, events: &mut EventBus) -> HttpResponse {
        let needed = if self.request.method.is_safe() { Level::Viewer } else { Level::Framework };
        if self.subject.level < Some(needed) {
            return HttpResponse::text(
                StatusCode::FORBIDDEN,
                format!("This request needs a login with at least the role {needed}"),
            );
        }
        if self.request.body.len() > MAX_BODY_BYTES {
            return HttpResponse::text(
                StatusCode::PAYLOAD_TOO_LARGE,
                format!("The body has more than {MAX_BODY_BYTES} bytes"),
            );
        }
        let path: Vec<&str> = self.request.path.split('/').filter(|segment| !segment.is_empty()).collect();
        let response = match self.request.actor.as_str() {
            "v2" => self.marathon(&path, events),
            "v1" => self.chronos(&path),
            "ping" if self.accepts_only_json() => HttpResponse::json(&"pong"),
            "ping" => HttpResponse::text(StatusCode::OK, "pong"),
            _ => self
                .native(&path)
                .unwrap_or_else(|refusal| HttpResponse::text(refusal.status(), refusal.to_string())),
        };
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

    fn accepts_only_json(&self) -> bool {
        let mut accepted = self.request.header_items("accept").peekable();
        accepted.peek().is_some() && accepted.all(|media_type| media_type == "application/json")
    }

    fn parameter(&self, name: &str) -> Option<&'a str> {
        self.request.query.get(name).map(String::as_str)
    }

    fn is_visible(&self, name: &str) -> bool {
        self.jobs.tables().jobs.contains_key(name)
            && may_view(self.acls, &self.subject, &self.jobs.current(name).spec)
    }

    /// Reports whether the client may see a job, and that job has not been stopped.
    fn is_active(&self, name: &str) -> bool {
        self.is_visible(name) && self.jobs.tables().jobs[name].result.is_none()
    }

    fn require(&self, kind: ActionKind, object: Option<&str>) -> Result<(), Refusal> {
        let decision = decide(self.acls, &self.subject, &Action { kind, object });
        if decision.allowed { Ok(()) } else { Err(Refusal::Forbidden(decision.rejection(&self.subject))) }
    }

    /// Checks that the client owns something, or may remove the frameworks of its owner.
    fn require_owner(&self, owner: Option<&str>) -> Result<(), Refusal> {
        let is_own = self.subject.level >= Some(Level::Framework) && self.principal().as_deref() == owner;
        if is_own { Ok(()) } else { self.require(ActionKind::TeardownFramework, owner) }
    }

    /// Checks that the client may change a job, if that exists.
    fn may_change(&self, name: &str) -> Result<(), Refusal> {
        let Some(job) = self.jobs.tables().jobs.get(name) else { return Ok(()) };
        let denied =
            |_| Refusal::Forbidden(format!("only its owner and operators may change the job '{name}'"));
        self.require_owner(job.owner.as_deref()).map_err(denied)
    }

    /// Checks that the client may destroy the volumes of a job.
    fn may_wipe(&self, name: &str) -> Result<(), Refusal> {
        self.jobs.tables().volumes.of(name).try_for_each(|(_, claim)| {
            self.require(ActionKind::DestroyVolume, claim.tenant.principal.as_deref())
        })
    }

    /// Checks that the client could submit a job as it is. Needed for changes that choose its commands.
    fn may_run(&self, version: &JobVersion) -> Result<(), Refusal> {
        let own = self.authorize(version.spec.clone(), JobOrigin::Native)?.principal;
        let denied = || {
            Refusal::Forbidden(format!("the job '{}' has the rights of another principal", version.spec.name))
        };
        if own.is_none() || own == version.principal { Ok(()) } else { Err(denied()) }
    }

    /// Checks that a job takes no DNS name, and no host name or port at load balancers, from a service that the client may not change.
    fn may_route(&self, spec: &JobSpec) -> Result<(), Refusal> {
        let wanted: BTreeSet<_> = claims(spec).chain([dns_label(&spec.name)]).collect();
        let others = self.jobs.tables().jobs.iter().filter(|(_, job)| job.result.is_none());
        for other in
            others.filter(|(name, _)| self.may_change(name).is_err()).map(|(name, _)| self.jobs.current(name))
        {
            if let Some(claim) = claims(&other.spec)
                .chain([dns_label(&other.spec.name)])
                .chain(other.service_ports.iter().map(u16::to_string))
                .find(|claim| wanted.contains(claim))
            {
                return Err(Refusal::Forbidden(format!(
                    "the host name or port '{claim}' belongs to a service of another principal"
                )));
            }
        }
        Ok(())
    }

    fn principal(&self) -> Option<String> {
        (self.subject.level != Some(Level::Admin))
            .then(|| self.subject.principal.as_deref().unwrap_or(ANONYMOUS).to_owned())
    }

    /// Completes and checks a job. Without a user, it keeps that of the running job, or else runs as its submitter.
    fn submission(&self, spec: JobSpec, origin: JobOrigin) -> Result<Submission, Refusal> {
        self.submission_of(None, spec, origin)
    }

    /// Completes and checks a job whose client may have named its own account, as the default for the user.
    fn submission_of(
        &self,
        submitter: Option<&str>,
        mut spec: JobSpec,
        origin: JobOrigin,
    ) -> Result<Submission, Refusal> {
        let mut is_named = !spec.user.is_empty();
        if !is_named {
            let is_active = self.jobs.tables().jobs.get(&spec.name).is_some_and(|job| job.result.is_none());
            if let Some(submitter) = submitter {
                spec.user = submitter.to_owned();
            } else if is_active {
                let running = self.jobs.current(&spec.name);
                spec.user.clone_from(&running.spec.user);
                is_named = running.sets_image_user;
            } else {
                spec.user = self.principal().filter(|name| name != ANONYMOUS).unwrap_or_default();
            }
        }
        let sets_image_user = (is_named || has_group(&spec.user)) && spec.images().next().is_some();
        Ok(Submission { sets_image_user, ..self.authorize(spec, origin)? })
    }

    /// Checks that the client could launch a job with a framework of its own. The master cannot, because it trusts the scheduler.
    fn authorize(&self, spec: JobSpec, origin: JobOrigin) -> Result<Submission, Refusal> {
        let role = spec.role();
        self.require(ActionKind::RegisterFramework, Some(role.as_str()))?;
        spec.validate()?;
        self.may_change(&spec.name)?;
        self.may_route(&spec)?;
        if spec.has_data() {
            self.require(ActionKind::ReserveResources, Some(role.as_str()))?;
            self.require(ActionKind::CreateVolume, Some(role.as_str()))?;
        }
        let framework =
            protocol::FrameworkInfo { user: spec.user.clone(), ..protocol::FrameworkInfo::new("") };
        let launch = crate::launch::example(&spec).map_err(Refusal::Invalid)?;
        let executor =
            if let Operation::LaunchGroup { executor, .. } = &launch { Some(executor) } else { None };
        for task in launch.tasks() {
            authorize_task(self.acls, &self.subject, &framework, executor, task)
                .map_err(Refusal::Forbidden)?;
        }
        if self.jobs.tables().jobs.get(&spec.name).is_some_and(|job| job.result.is_none()) {
            let old = &self.jobs.current(&spec.name).origin;
            if origin != JobOrigin::Native && std::mem::discriminant(old) != std::mem::discriminant(&origin) {
                return Err(Refusal::Conflict(format!("a job of another kind has the name '{}'", spec.name)));
            }
        }
        Ok(Submission { spec, origin, principal: self.principal(), sets_image_user: false })
    }
}
