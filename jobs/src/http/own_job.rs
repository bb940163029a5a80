//! The permissions of a job's token. The token never has more rights than the job's submitter, because the usual
//! checks apply as well.

use api::job_file::{JobId, JobSpec};
use api::jobs::JobAction;
use api::notifications::Recipient;
use protocol::TaskId;

use super::Caller;
use crate::core::{JobVersion, Refusal, Requester, is_plain_script};

/// The label of a job that another job has submitted, with the number of that job.
const PARENT_LABEL: &str = "submitted_by_job";
/// The reason for a request that no token of a job permits.
pub(crate) const OWN_JOB_ONLY: &str = "the token of a job can only inspect, signal, requeue and stop that job; \
    for anything else, store a login in your shared home directory with 'meseta auth login' or 'meseta auth context add'";
const NO_SUBMISSION: &str = "without your login, a job can only submit new sbatch jobs, and both \
    jobs must run under your own account in a shared directory, without images, secrets, volumes or webhooks; store a \
    login in your shared home directory with 'meseta auth login' or 'meseta auth context add', or submit the first job with --export=ALL,MESETA_TOKEN";

impl Caller<'_> {
    /// Lets a client with the token of a task act as that task's submitter, but only on its job.
    pub(super) fn confine_to(&mut self, task_id: Option<&TaskId>) -> Result<(), Refusal> {
        let Some(task_id) = task_id else { return Ok(()) };
        let ended = || Refusal::Forbidden("the task of this token has ended".to_owned());
        let (name, task) = self.jobs.tables().task(task_id).ok_or_else(ended)?;
        let version = self.jobs.tables().version(name, task.version).clone();
        self.subject = version.subject();
        if version.principal.is_some() {
            self.requester = Requester::of(&self.subject);
        }
        self.own_job = Some(version);
        Ok(())
    }

    /// Reports whether a job is that of the client's token, or was submitted by it. Other clients reach all
    /// jobs, and so does the ingress, whose token is valid only for its own endpoints.
    pub(super) fn token_reaches(&self, version: &JobVersion) -> bool {
        let Some(own) = self.own_job.as_ref().filter(|own| own.spec.ingress().is_none()) else { return true };
        let parent = version.spec.task.labels.get(PARENT_LABEL).and_then(|number| number.parse::<u64>().ok());
        version.spec.name == own.spec.name
            || (parent == Some(own.job_number) && version.principal == own.principal)
    }

    /// Rejects the actions that a token does not permit.
    pub(super) fn check_token_action(&self, action: JobAction) -> Result<(), Refusal> {
        use JobAction::{Hold, Requeue, Signal, SignalTo, Stop};
        if self.own_job.is_none() || matches!(action, Stop | Requeue | Hold | Signal(_) | SignalTo { .. }) {
            return Ok(());
        }
        Err(Refusal::Forbidden(OWN_JOB_ONLY.to_owned()))
    }

    /// Checks a job that a token submits, and gives it the account of the token's job.
    pub(super) fn adopt_submission(&self, spec: &mut JobSpec) -> Result<(), Refusal> {
        let Some(own) = &self.own_job else { return Ok(()) };
        let is_allowed = self.jobs.admission(&self.requester).may_submit_jobs(own)
            && is_plain_script(spec)
            && spec.notify.iter().all(|rule| matches!(rule.to, Recipient::Mail(_)))
            && (spec.task.user.is_empty() || spec.task.user == own.spec.task.user)
            && !self.would_replace(&spec.name, own);
        if !is_allowed {
            return Err(Refusal::Forbidden(NO_SUBMISSION.to_owned()));
        }
        spec.task.user.clone_from(&own.spec.task.user);
        spec.task.labels.insert(PARENT_LABEL.to_owned(), own.job_number.to_string());
        Ok(())
    }

    /// Reports whether a name belongs to a job that the token has not submitted. A repeated request names its own.
    fn would_replace(&self, name: &JobId, own: &JobVersion) -> bool {
        *name == own.spec.name
            || self.jobs.tables().find_current(name).is_some_and(|other| !self.token_reaches(other))
    }
}
