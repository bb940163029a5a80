//! The endpoints of the ingress, and the checks of routes that need the client's rights or the secrets.

use access::launch::user_of;
use access::{ActionKind, Level};
use api::ApiError;
use api::ingress::{
    ACCESS_LOG, AccessLogPage, AccessLogQuery, IngressInstructions, IngressReport, IngressStatus, REPORT,
    STATUS,
};
use api::job_file::JobSpec;
use protocol::{Owner, TeamName};
use router::{Failure, Json, Query};
use utoipa::OpenApi;

use super::errand::for_running_work;
use super::{Caller, ClientSession, Timing};
use crate::core::Refusal;
use crate::ingress::certificates::SiteCertificate;

#[derive(OpenApi)]
#[openapi(paths(status, access_log, report))]
pub(super) struct IngressApi;

/// The response to a report before it has certificates.
struct AcceptedReport {
    instructions: IngressInstructions,
    may_have_keys: bool,
}

/// Describes the ingress, and lists the addresses of services with their states.
#[utoipa::path(get, path = STATUS, tag = "jobs", operation_id = "describe_ingress",
    responses((status = OK, body = IngressStatus), (status = "default", body = ApiError)))]
pub(super) async fn status(session: ClientSession) -> Result<Json<IngressStatus>, Failure> {
    session.ask(for_running_work(), |caller| Ok(caller.ingress_status())).await
}

/// Returns the recent requests for the routes of a service.
#[utoipa::path(get, path = ACCESS_LOG, tag = "jobs", operation_id = "read_access_log", params(AccessLogQuery),
    responses((status = OK, body = AccessLogPage), (status = "default", body = ApiError)))]
pub(super) async fn access_log(
    session: ClientSession,
    Query(query): Query<AccessLogQuery>,
) -> Result<Json<AccessLogPage>, Failure> {
    session.ask(Timing::default(), move |caller| caller.access_log(&query)).await
}

/// Receives the state of a copy of the ingress, and returns its settings and certificates.
///
/// Only the tasks of the ingress and administrators receive certificates.
#[utoipa::path(post, path = REPORT, tag = "jobs", operation_id = "report_ingress", request_body = IngressReport,
    responses((status = OK, body = IngressInstructions), (status = "default", body = ApiError)))]
pub(super) async fn report(
    session: ClientSession,
    Json(mut report): Json<IngressReport>,
) -> Result<Json<IngressInstructions>, Failure> {
    let scheduler = session.scheduler.clone();
    let revision = report.revision;
    if let Some(task_id) = &session.own_task {
        report.copy.name = task_id.to_string();
    }
    let timing = Timing { responds_at_once: true, ..for_running_work() };
    let Json(AcceptedReport { mut instructions, may_have_keys }) =
        session.ask(timing, |caller| caller.accept_report(report)).await?;
    if let Some(bundle) = scheduler.certificates().filter(|bundle| Some(bundle.revision) != revision) {
        let own = instructions.certificates.insert((*bundle).clone());
        if !may_have_keys {
            own.entries.clear();
        }
    }
    Ok(Json(instructions))
}

impl Caller<'_> {
    fn ingress_status(&self) -> IngressStatus {
        let visible = self.jobs.catalog().services_after(None).filter(|name| self.is_visible(name));
        IngressStatus {
            copies: self.jobs.ingress_view().ingress_reports().map(|report| report.copy.clone()).collect(),
            addresses: visible.flat_map(|name| self.jobs.ingress_view().addresses_of(name)).collect(),
            acme_server: self
                .jobs
                .ingress_view()
                .ingress_settings()
                .and_then(|settings| Some(settings.acme.as_ref()?.server.clone())),
            authority: self.jobs.routing.ingress.authority(),
            local_ip: crate::core::views::local_ip(self.jobs),
        }
    }

    fn access_log(&self, query: &AccessLogQuery) -> Result<AccessLogPage, Refusal> {
        let name = self.resolve(&query.name)?;
        let user = user_of(None, &self.jobs.current(&name).spec.task.user);
        self.require(ActionKind::AccessSandbox, Some(user), &name.team())?;
        Ok(self.jobs.routing.ingress.access_logs.page(&name, query.from))
    }

    fn accept_report(&mut self, mut report: IngressReport) -> Result<AcceptedReport, Refusal> {
        let is_other_job = self.own_job.as_ref().is_some_and(|own| own.spec.ingress().is_none());
        if is_other_job || self.subject.level < Some(Level::Operator) {
            if self.may_view_team(&TeamName::default()).is_ok() {
                self.jobs.ingress_report_refused();
            }
            let problem = "only the ingress, operators and administrators may report; run the load balancer with 'meseta cluster ingress start'";
            return Err(Refusal::Forbidden(problem.to_owned()));
        }
        let may_have_keys = self.subject.is_admin();
        if !may_have_keys {
            report.copy.problem = Some(
                "gets no certificates with the login of an operator; use 'meseta cluster ingress start'"
                    .to_owned(),
            );
        }
        self.jobs.ingress_reported(report)?;
        // The copies of a stopped ingress retain their ports until they end.
        let job = self.jobs.tables().find_current(&api::ingress::JOB_NAME.into());
        let settings = job.and_then(|version| version.spec.ingress());
        let instructions = IngressInstructions {
            version: job.map_or(0, |version| version.number),
            http_port: settings.and_then(|settings| settings.http_port),
            https_port: settings.and_then(|settings| settings.https_port),
            certificates: None,
        };
        Ok(AcceptedReport { instructions, may_have_keys })
    }

    /// Rejects labels and certificates that cannot be served, and an ingress of anybody but an administrator.
    pub(super) fn check_ingress_use(&self, spec: &JobSpec, owner: &Owner) -> Result<(), Refusal> {
        if spec.ingress().is_some() && (owner.submitter.is_some() || !owner.team.is_default()) {
            let problem = "only an administrator may run the ingress, and in no team, because it receives the certificates of all teams";
            return Err(Refusal::Forbidden(problem.to_owned()));
        }
        if self.jobs.admission(&self.requester).keeps_routes(spec) {
            return Ok(());
        }
        spec.validate_balancer_labels()?;
        let secrets = self.courier.as_ref().and_then(|courier| courier.secrets.as_deref());
        for port in spec.task.balanced_ports() {
            let Some(name) = port.route.secret().filter(|name| !self.promised_secrets.contains(*name)) else {
                continue;
            };
            let checked = SiteCertificate::of_secret(secrets, name, owner).and_then(|certificate| {
                certificate.check_time(self.jobs.now())?;
                let hosts = port.route.host_names();
                hosts
                    .iter()
                    .filter(|host| port.route.secures(host))
                    .try_for_each(|host| certificate.check_host(host))
            });
            checked.map_err(|error| {
                Refusal::Invalid(format!(
                    "a route of '{}' cannot use the secret '{name:.256}' as its certificate: {error}",
                    spec.name
                ))
            })?;
        }
        Ok(())
    }
}
