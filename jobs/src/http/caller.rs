//! The permissions of clients. The master trusts the scheduler, so the scheduler must apply the ACLs itself.

use std::collections::BTreeSet;
use std::mem::discriminant;

use access::launch::{authorize_task, user_of};
use access::{AccessPolicy, Action, ActionKind, Level, Subject, decide};
use api::job_file::{JobId, JobSpec};
use protocol::container::has_group;
use protocol::{FrameworkInfo, Operation};

use crate::core::{JobOrigin, JobVersion, Jobs, Refusal, Submission};
use crate::discovery::dns::dns_label;
use crate::discovery::haproxy::claims;
use crate::launch;

/// The principal of clients that the operator has exempted from logins. Jobs without a principal may use all
/// secrets.
const ANONYMOUS: &str = "anonymous";

/// The client of a request, together with the jobs that it asks for.
#[derive(Debug)]
pub struct Caller<'a> {
    /// The machine. Its methods check no permissions.
    pub jobs: &'a mut Jobs,
    /// The permissions of all clients.
    pub policy: &'a AccessPolicy,
    /// The role and the principal of this client.
    pub subject: Subject,
}

/// Reports whether a client may see a job with this description.
pub fn may_view(policy: &AccessPolicy, subject: &Subject, spec: &JobSpec) -> bool {
    let user = user_of(None, &spec.user);
    [ActionKind::ViewFramework, ActionKind::ViewTask]
        .into_iter()
        .all(|kind| decide(policy, subject, &Action::on(kind, user)).allowed)
}

impl<'a> Caller<'a> {
    /// Combines a client with the machine, whose time must have been set with [`Jobs::at`].
    pub fn new(jobs: &'a mut Jobs, policy: &'a AccessPolicy, subject: Subject) -> Self {
        Self { jobs, policy, subject }
    }

    /// Returns the principal that owns what this client creates; none for an administrator.
    pub fn principal(&self) -> Option<String> {
        if self.subject.level == Some(Level::Admin) {
            return None;
        }
        Some(self.subject.principal.as_deref().unwrap_or(ANONYMOUS).to_owned())
    }

    /// Reports whether a job exists, and the client may see it.
    pub fn is_visible(&self, name: &JobId) -> bool {
        self.jobs
            .find_current(name)
            .is_some_and(|version| may_view(self.policy, &self.subject, &version.spec))
    }

    /// Reports whether the client may see a job, and that job has no result yet.
    pub fn is_active(&self, name: &JobId) -> bool {
        self.jobs.is_active(name) && self.is_visible(name)
    }

    fn require(&self, kind: ActionKind, object: Option<&str>) -> Result<(), Refusal> {
        let decision = decide(self.policy, &self.subject, &Action { kind, object, team: None });
        if decision.allowed { Ok(()) } else { Err(Refusal::Forbidden(decision.rejection(&self.subject))) }
    }

    /// Checks that the client owns something, or may remove the frameworks of its owner.
    ///
    /// # Errors
    /// The client lacks the permission.
    pub fn require_owner(&self, owner: Option<&str>) -> Result<(), Refusal> {
        let is_own = self.subject.level >= Some(Level::Framework) && self.principal().as_deref() == owner;
        if is_own { Ok(()) } else { self.require(ActionKind::TeardownFramework, owner) }
    }

    /// Checks that the client may change a job, if that exists.
    ///
    /// # Errors
    /// The client is neither the job's owner nor an operator.
    pub fn may_change(&self, name: &JobId) -> Result<(), Refusal> {
        let Some(job) = self.jobs.tables().jobs.get(name) else { return Ok(()) };
        self.require_owner(job.owner.as_deref()).map_err(|_| {
            Refusal::Forbidden(format!("only its owner and operators may change the job '{name}'"))
        })
    }

    /// Checks that the client may destroy the volumes of a job.
    ///
    /// # Errors
    /// The client lacks the permission for one of them.
    pub fn may_wipe(&self, name: &JobId) -> Result<(), Refusal> {
        for (_, claim) in self.jobs.tables().volumes.of(name) {
            self.require(ActionKind::DestroyVolume, claim.reserver.principal.as_deref())?;
        }
        Ok(())
    }

    /// Checks that the client could submit a job as it is. Needed for changes that choose its commands.
    ///
    /// # Errors
    /// The client lacks a permission, or the job has the rights of another principal.
    pub fn may_run(&self, version: &JobVersion) -> Result<(), Refusal> {
        self.authorize(&version.spec)?;
        let own = self.principal();
        if own.is_some() && own != version.principal {
            let name = &version.spec.name;
            return Err(Refusal::Forbidden(format!("the job '{name}' has the rights of another principal")));
        }
        Ok(())
    }

    /// Checks that a job takes no DNS name, and no host name or port at load balancers, from a service that
    /// the client may not change.
    fn may_route(&self, spec: &JobSpec) -> Result<(), Refusal> {
        let wanted: BTreeSet<String> = claims(spec).chain([dns_label(&spec.name)]).collect();
        for name in self.jobs.active_jobs().filter(|name| self.may_change(name).is_err()) {
            let other = self.jobs.current(name);
            let ports = other.service_ports.iter().map(u16::to_string);
            let mut taken = claims(&other.spec).chain([dns_label(name)]).chain(ports);
            if let Some(claim) = taken.find(|claim| wanted.contains(claim)) {
                return Err(Refusal::Forbidden(format!(
                    "the host name or port '{claim}' belongs to a service of another principal"
                )));
            }
        }
        Ok(())
    }

    /// Completes and checks a job. Without a user, it runs as `default_user`, which is the client's account
    /// on its host; or else as the running job does; or else as the client's principal.
    ///
    /// # Errors
    /// The job is invalid, the client lacks a permission, or a job of another API has the name.
    pub fn submission(
        &self,
        mut spec: JobSpec,
        origin: JobOrigin,
        default_user: Option<&str>,
    ) -> Result<Submission, Refusal> {
        let running = self.jobs.is_active(&spec.name).then(|| self.jobs.current(&spec.name));
        let mut is_named = !spec.user.is_empty();
        if !is_named {
            if let Some(user) = default_user {
                spec.user = user.to_owned();
            } else if let Some(running) = running {
                spec.user.clone_from(&running.spec.user);
                is_named = running.sets_image_user;
            } else {
                spec.user = self.principal().filter(|name| name != ANONYMOUS).unwrap_or_default();
            }
        }
        self.authorize(&spec)?;
        if let Some(running) = running
            && origin != JobOrigin::Native
            && discriminant(&running.origin) != discriminant(&origin)
        {
            return Err(Refusal::Conflict(format!("a job of another kind has the name '{}'", spec.name)));
        }
        let sets_image_user = (is_named || has_group(&spec.user)) && spec.images().next().is_some();
        Ok(Submission { spec, origin, principal: self.principal(), sets_image_user, lease: None })
    }

    /// Checks that the client could launch a job with a framework of its own.
    fn authorize(&self, spec: &JobSpec) -> Result<(), Refusal> {
        let role = spec.role();
        self.require(ActionKind::RegisterFramework, Some(role.as_str()))?;
        launch::validate(spec)?;
        self.may_change(&spec.name)?;
        self.may_route(spec)?;
        if spec.has_data() {
            self.require(ActionKind::ReserveResources, Some(role.as_str()))?;
            self.require(ActionKind::CreateVolume, Some(role.as_str()))?;
        }
        let framework = FrameworkInfo { user: spec.user.clone(), ..FrameworkInfo::new("") };
        let launch = launch::example(spec);
        let executor =
            if let Operation::LaunchGroup { executor, .. } = &launch { Some(executor) } else { None };
        for task in launch.tasks() {
            authorize_task(self.policy, &self.subject, &framework, executor, task)
                .map_err(|denial| Refusal::Forbidden(denial.to_string()))?;
        }
        Ok(())
    }
}
