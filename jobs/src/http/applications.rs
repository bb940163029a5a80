//! The paths for applications. The docstrings of the handlers are the descriptions in the OpenAPI document.

use std::collections::BTreeMap;
use std::time::Duration;

use access::ActionKind;
use api::ApiError;
use api::application::{
    self, ApplicationError, ApplicationPlan, ApplicationReceipt, ApplicationStatus, DownRequest,
    MAX_APPLICATION_JOBS, MemberEffect, UpRequest, check_application_name,
};
use api::job_file::{JobId, JobSpec};
use api::jobs::{JobQuery, SubmitRequest};
use protocol::TeamName;
use protocol::container::is_digest;
use router::{Failure, Json, Query};
use utoipa::OpenApi;

use super::errand::with_agents;
use super::secrets::NeededSecrets;
use super::{Caller, ClientSession, Scheduler, Timing};
use crate::core::views::{self, Depth};
use crate::core::{ApplicationSubmission, InspectedUploads, Refusal};
use crate::limits::AGENTS_AGE;

#[derive(OpenApi)]
#[openapi(paths(status, plan, up, down))]
pub(super) struct ApplicationsApi;

/// A response that still lacks the facts about secrets, which only a handler can look up.
struct SecretsToCheck<T> {
    response: T,
    secrets: BTreeMap<JobId, NeededSecrets>,
}

impl<T> SecretsToCheck<T> {
    fn missing(&self, scheduler: &dyn Scheduler) -> Vec<String> {
        let explain = |(name, needed): (&JobId, &NeededSecrets)| {
            Some(format!("the job '{name}' {}", needed.explain_missing(scheduler)?))
        };
        self.secrets.iter().filter_map(explain).collect()
    }
}

/// Returns the team in the name of an application, if it has one.
fn named_team(name: &JobId) -> Result<Option<TeamName>, Refusal> {
    let invalid = || Refusal::from(ApplicationError::Name(name.to_string()));
    check_application_name(name.base())?;
    if name.is_run() {
        return Err(invalid());
    }
    name.named_team().map(str::parse).transpose().map_err(|_| invalid())
}

/// Gives all jobs the name and the team of their application.
fn enroll(request: &mut UpRequest) -> Result<(), Refusal> {
    let team = named_team(&request.name)?;
    if !(1..=MAX_APPLICATION_JOBS).contains(&request.jobs.len()) {
        return Err(ApplicationError::Size.into());
    }
    for job in &mut request.jobs {
        let own = job.application.get_or_insert_with(|| request.name.base().to_owned());
        if own.as_str() != request.name.base() || job.named_team().is_some() {
            let problem =
                format!("the job '{:.200}' names a team or another application; remove that", job.name);
            return Err(Refusal::Invalid(problem));
        }
        job.team.clone_from(&team);
    }
    Ok(())
}

/// Checks that digests are well-formed, and belong to the tags of a job.
fn check_digests(spec: &JobSpec, digests: &BTreeMap<String, String>) -> Result<(), Refusal> {
    for (image, digest) in digests {
        if !is_digest(digest) || spec.task.tagged_images().all(|own| own != image) {
            return Err(Refusal::Invalid(format!(
                "'pulled' has an invalid entry for the image '{image:.200}'"
            )));
        }
    }
    Ok(())
}

impl Caller<'_> {
    /// Returns the stored name of an application. Unlike the lookup of a job, this never searches other teams.
    fn application_name(&self, given: &JobId) -> Result<JobId, Refusal> {
        Ok(given.in_team(&named_team(given)?.unwrap_or_else(|| self.home_team())))
    }

    /// Returns a visible job of an application. If the name has no team, this searches all teams.
    fn find_member(&self, given: &JobId) -> Option<JobId> {
        let own = self.application_name(given).ok()?;
        let teams = self.jobs.tables().jobs.teams().filter(|_| given.named_team().is_none());
        let names = std::iter::once(own).chain(teams.map(|team| given.in_team(team)));
        let may_view =
            |name: &JobId| !self.policy.separates_teams() || self.may_view_team(&name.team()).is_ok();
        names
            .filter(may_view)
            .flat_map(|name| self.jobs.tables().application_jobs(&name))
            .find(|job| self.is_visible(job))
    }

    /// Returns advice for a client that has used the name of an application as that of a job.
    pub(super) fn application_advice(&self, given: &JobId) -> Option<String> {
        let job = self.find_member(given)?;
        Some(format!("the application '{}' has jobs such as '{job}'", given.in_team(&job.team())))
    }

    /// Returns a warning if an application exists only in another team, because the client may have forgotten the team.
    fn other_team_warning(&self, given: &JobId) -> Option<String> {
        let team = self.find_member(given)?.team();
        (given.named_team().is_none() && team != self.home_team())
            .then(|| format!("the team '{team}' has a separate application '{given}'; to change that one, add --team={team}"))
    }

    fn application_status(&self, given: &JobId) -> Result<ApplicationStatus, Refusal> {
        let unknown = || Refusal::Unknown(format!("there is no application '{given:.200}'"));
        let name = self.application_name(given).map_err(|_| unknown())?;
        let mut jobs = Vec::new();
        for job in self.jobs.tables().application_jobs(&name).iter().filter(|job| self.is_visible(job)) {
            let depth =
                if jobs.len() < MAX_APPLICATION_JOBS { Depth::InspectAgents } else { Depth::RecordsOnly };
            jobs.push(views::list_entry(self.jobs, job, depth));
        }
        let volumes = self.visible_volumes(&name);
        if jobs.is_empty() && volumes.is_empty() {
            return Err(unknown());
        }
        Ok(ApplicationStatus { name, jobs, volumes })
    }

    fn visible_volumes(&self, name: &JobId) -> Vec<JobId> {
        let is_stranger = self.policy.separates_teams() && self.may_view_team(&name.team()).is_err();
        if is_stranger || self.own_job.is_some() {
            return Vec::new();
        }
        self.jobs.volume_view().application_volumes(&name.team(), name.base())
    }

    /// Checks that the client may make the requested changes to an application.
    fn read_application(
        &self,
        name: &JobId,
        mut request: UpRequest,
    ) -> Result<SecretsToCheck<ApplicationSubmission>, Refusal> {
        self.require(ActionKind::Deploy, None, &name.team())?;
        let mut read =
            SecretsToCheck { response: ApplicationSubmission::default(), secrets: BTreeMap::new() };
        for job in self.jobs.tables().application_jobs(name) {
            self.may_change(&job)?;
            if request.remove.contains(job.base()) {
                read.response.leaving.insert(job);
            }
        }
        for job in request.jobs {
            let name = job.name.clone();
            let written_user = job.user.clone();
            let single =
                SubmitRequest { default_user: request.default_user.clone(), ..SubmitRequest::new(job) };
            let mut submission = self.read_submission(single).map_err(|refusal| refusal.of_job(&name))?;
            submission.add_upload_keys(&request.upload_keys);
            let spec = &submission.spec;
            if spec.task.user != written_user {
                read.response.with_default_account.insert(spec.name.clone());
            }
            if let Some(digests) = request.pulled.remove(name.as_str()) {
                check_digests(spec, &digests).map_err(|refusal| refusal.of_job(&name))?;
                read.response.pulled.insert(spec.name.clone(), digests);
            }
            read.secrets.insert(name, NeededSecrets::of(&submission).without(&request.own_secrets));
            read.response.jobs.push(submission);
        }
        if let Some(job) = request.pulled.keys().next() {
            return Err(Refusal::Invalid(format!(
                "'pulled' names the job '{job:.200}', which is not in 'jobs'"
            )));
        }
        Ok(read)
    }

    fn plan_application(&mut self, request: UpRequest) -> Result<SecretsToCheck<ApplicationPlan>, Refusal> {
        self.requester.detached_volumes.clone_from(&request.detach_volumes);
        self.promised_secrets.clone_from(&request.own_secrets);
        let name = self.application_name(&request.name)?;
        let SecretsToCheck { response: submissions, secrets } = self.read_application(&name, request)?;
        Ok(SecretsToCheck {
            response: self.jobs.admission(&self.requester).plan_application(&name, submissions)?,
            secrets,
        })
    }

    fn start_application(
        &mut self,
        request: UpRequest,
    ) -> Result<SecretsToCheck<ApplicationReceipt>, Refusal> {
        self.requester.detached_volumes.clone_from(&request.detach_volumes);
        let name = self.application_name(&request.name)?;
        let mut warnings = Vec::from_iter(self.other_team_warning(&request.name));
        let SecretsToCheck { response: submissions, secrets } = self.read_application(&name, request)?;
        let jobs = self.jobs.start_application(&name, submissions, &self.requester)?;
        warnings.extend(self.jobs.admission(&self.requester).stranded_children(&jobs));
        let volumes = self.visible_volumes(&name);
        for job in
            jobs.iter().filter(|job| matches!(job.effect, MemberEffect::Started | MemberEffect::Updated))
        {
            let warning = self.jobs.explainer().submission_warning(&job.name);
            warnings.extend(warning.map(|warning| format!("{}: {warning}", job.name)));
        }
        Ok(SecretsToCheck { response: ApplicationReceipt { name, jobs, volumes, warnings }, secrets })
    }

    fn remove_application(&mut self, request: &DownRequest) -> Result<ApplicationReceipt, Refusal> {
        let name = self.application_name(&request.name)?;
        self.require(ActionKind::Deploy, None, &name.team())?;
        for job in self.jobs.tables().application_jobs(&name) {
            self.may_stop(&job)?;
            if request.volumes {
                self.may_wipe(&job)?;
            }
        }
        if request.volumes {
            self.may_wipe_application(&name.team(), name.base())?;
        }
        let mut warnings = Vec::from_iter(self.other_team_warning(&request.name));
        let jobs = self.jobs.remove_application(&DownRequest { name: name.clone(), ..request.clone() });
        warnings.extend(self.jobs.admission(&self.requester).stranded_children(&jobs));
        let volumes = self.visible_volumes(&name);
        Ok(ApplicationReceipt { name, jobs, volumes, warnings })
    }
}

/// Lists the jobs and the named volumes of an application.
#[utoipa::path(get, path = application::STATUS, tag = "jobs", operation_id = "describe_application", params(JobQuery),
    responses((status = OK, body = ApplicationStatus), (status = "default", body = ApiError)))]
pub(super) async fn status(
    session: ClientSession,
    Query(query): Query<JobQuery>,
) -> Result<Json<ApplicationStatus>, Failure> {
    session.ask(with_agents(AGENTS_AGE), move |caller| caller.application_status(&query.name)).await
}

/// Previews the changes to an application.
#[utoipa::path(post, path = application::PLAN, tag = "jobs", operation_id = "plan_application", request_body = UpRequest,
    responses((status = OK, body = ApplicationPlan), (status = "default", body = ApiError)))]
pub(super) async fn plan(
    session: ClientSession,
    Json(mut request): Json<UpRequest>,
) -> Result<Json<ApplicationPlan>, Failure> {
    enroll(&mut request).map_err(ApiError::from)?;
    let scheduler = session.scheduler.clone();
    let Json(plan) =
        session.ask(with_agents(Duration::ZERO), |caller| caller.plan_application(request)).await?;
    Ok(Json(ApplicationPlan { missing_secrets: plan.missing(&*scheduler), ..plan.response }))
}

/// Creates or updates an application.
///
/// The scheduler accepts all jobs or none. The application's other jobs remain, unless `remove` names them.
#[utoipa::path(post, path = application::UP, tag = "jobs", operation_id = "start_application", request_body = UpRequest,
    responses((status = OK, body = ApplicationReceipt), (status = "default", body = ApiError)))]
pub(super) async fn up(
    session: ClientSession,
    Json(mut request): Json<UpRequest>,
) -> Result<Json<ApplicationReceipt>, Failure> {
    enroll(&mut request).map_err(ApiError::from)?;
    let mut uploads = InspectedUploads::default();
    for job in &request.jobs {
        session.clone().secure_uploads(job, &mut uploads).await?;
    }
    let scheduler = session.scheduler.clone();
    let Json(mut started) = session
        .ask(with_agents(Duration::ZERO), |caller| caller.with_uploads(uploads).start_application(request))
        .await?;
    let missing = started.missing(&*scheduler);
    started.response.warnings.extend(missing);
    Ok(Json(started.response))
}

/// Stops and removes the jobs of an application.
///
/// All jobs stop at once. Unless you set `volumes`, the data remains for the next start of the application.
#[utoipa::path(post, path = application::DOWN, tag = "jobs", operation_id = "remove_application", request_body = DownRequest,
    responses((status = OK, body = ApplicationReceipt), (status = "default", body = ApiError)))]
pub(super) async fn down(
    session: ClientSession,
    Json(request): Json<DownRequest>,
) -> Result<Json<ApplicationReceipt>, Failure> {
    session.ask(Timing::default(), move |caller| caller.remove_application(&request)).await
}
