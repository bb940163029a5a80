//! The admission of tasks. Each task passes [`authorize_task`], whichever scheduler, adapter or framework has made it.
//!
//! That function also refuses the framework of an owner who has limits in the queue, because only the built-in
//! scheduler can apply them.

use super::container_rights::{ContainerRight, requests};
use super::queue_bypass::check_queue_bypass;
use super::task_rights::TaskRights;
use super::{AccessPolicy, Action, ActionKind, Level, Subject, decide};
pub use protocol::user::user_of;
use protocol::validate::Invalid;
use protocol::wire::v1::ContainerInfo;
use protocol::{ExecutorInfo, FrameworkInfo, Owner, TaskInfo, TeamName};

/// The team and the rights with which a task may run.
#[derive(Debug)]
pub struct AuthorizedOwner {
    /// The team that owns the task.
    pub team: TeamName,
    /// The scheduler, or the submitter for whom it acts.
    pub subject: Subject,
}

/// Checks that a scheduler may launch a task for the owner that the task names, and that this owner may run the task
/// as it is described. `executor` is that of a task group.
///
/// # Errors
/// The reason for the framework. Source of the sentence about users: Mesos.
pub fn authorize_task(
    policy: &AccessPolicy,
    scheduler: &Subject,
    framework: &FrameworkInfo,
    executor: Option<&ExecutorInfo>,
    task: &TaskInfo,
) -> Result<AuthorizedOwner, Invalid> {
    Owner::validate_labels(&task.labels)?;
    let owner = Owner::of(&task.labels, framework);
    if let Some(executor) = executor.or(task.executor.as_ref()) {
        Owner::validate_labels(&executor.labels)?;
        if Owner::of(&executor.labels, framework) != owner {
            return Err(Invalid(
                "The labels of a task and of its executor must name the same owner".to_owned(),
            ));
        }
    }
    let rights = TaskRights::of(&framework.user, executor, task);
    if rights.attaches_disk && !scheduler.is_admin() {
        return Err(Invalid("Only the scheduler of an administrator may attach a network disk".to_owned()));
    }
    let subject = acting_subject(policy, scheduler, framework, &owner)?;
    check_queue_bypass(policy, scheduler, framework)?;
    if let Some(field) = rights.planned_field.filter(|_| !is_trusted_scheduler(policy, scheduler, framework))
    {
        return Err(Invalid(format!(
            "Only a scheduler with the privilege act_for_others may set '{field}'; remove that field"
        )));
    }
    authorize_rights_of_owner(policy, &subject, &owner.team, &rights)?;
    Ok(AuthorizedOwner { team: owner.team, subject })
}

/// Makes the part of [`authorize_task`] that does not depend on the scheduler. The built-in scheduler uses it to refuse
/// a job at its submission, and agents to apply their own ACLs.
///
/// # Errors
/// The reason for the client.
pub fn authorize_owner(
    policy: &AccessPolicy,
    owner: &Subject,
    team: &TeamName,
    default_user: &str,
    executor: Option<&ExecutorInfo>,
    task: &TaskInfo,
) -> Result<(), Invalid> {
    authorize_rights_of_owner(policy, owner, team, &TaskRights::of(default_user, executor, task))
}

fn authorize_rights_of_owner(
    policy: &AccessPolicy,
    owner: &Subject,
    team: &TeamName,
    rights: &TaskRights<'_>,
) -> Result<(), Invalid> {
    rights.options.validate()?;
    for user in rights.accounts() {
        let decision = decide(policy, owner, &Action::on(ActionKind::RunTask, user).in_team(team));
        if !decision.allowed {
            return Err(Invalid(decision.explained(format!("Not authorized to launch as user '{user}'"))));
        }
    }
    if owner.is_admin() {
        return Ok(());
    }
    if rights.uses_any_port {
        return Err(Invalid("Only an administrator may run the ingress, or listen on any port".to_owned()));
    }
    authorize_rights(policy, owner, team, rights.account(), rights.of_containers(policy))
}

/// Reports whether a scheduler may decide for the whole cluster, as the built-in one does. Without teams, all may.
pub(crate) fn is_trusted_scheduler(
    policy: &AccessPolicy,
    scheduler: &Subject,
    framework: &FrameworkInfo,
) -> bool {
    let team = Owner::of_framework(framework).team;
    !policy.separates_teams()
        || decide(policy, scheduler, &Action::all(ActionKind::ActForOthers).in_team(&team)).allowed
}

/// Returns the subject whose rights apply to a task: the scheduler, or the submitter for whom it acts.
///
/// # Errors
/// The scheduler may not launch tasks for this owner.
fn acting_subject(
    policy: &AccessPolicy,
    scheduler: &Subject,
    framework: &FrameworkInfo,
    owner: &Owner,
) -> Result<Subject, Invalid> {
    let own = Owner::of_framework(framework);
    // Without teams, nothing checks the label, so it must not reach the secrets that a team has from earlier times.
    let personal = framework.principal.as_deref().map(TeamName::personal).unwrap_or_default();
    let is_checked = policy.separates_teams() || own.team == personal;
    let kind = if *owner == own && is_checked { ActionKind::Deploy } else { ActionKind::ActForOthers };
    let decision = decide(policy, scheduler, &Action::all(kind).in_team(&own.team));
    if !decision.allowed {
        let sentence = format!("Not authorized to launch tasks for this owner in the team '{}'", owner.team);
        return Err(Invalid(decision.explained(sentence)));
    }
    if owner.submitter == own.submitter {
        return Ok(scheduler.clone());
    }
    Ok(Subject { level: Some(Level::Framework), principal: owner.submitter.clone() })
}

/// Whether a container requests anything that needs a permission of its own, besides its images.
pub fn requests_privileges(policy: &AccessPolicy, container: &ContainerInfo) -> bool {
    requests(policy, container).iter().any(|request| !matches!(request, ContainerRight::Image(_)))
}

/// Checks that a subject may launch a container as it is described, for this user.
///
/// # Errors
/// The reason for the client.
pub fn authorize_container(
    policy: &AccessPolicy,
    subject: &Subject,
    team: &TeamName,
    user: &str,
    container: &ContainerInfo,
) -> Result<(), Invalid> {
    authorize_rights(policy, subject, team, user, requests(policy, container))
}

fn authorize_rights(
    policy: &AccessPolicy,
    subject: &Subject,
    team: &TeamName,
    user: &str,
    rights: Vec<ContainerRight<'_>>,
) -> Result<(), Invalid> {
    for request in rights {
        let decision = decide(policy, subject, &request.action(user).in_team(team));
        if !decision.allowed {
            return Err(Invalid(decision.explained(format!("Not authorized to {request}"))));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use protocol::wire::v1;
    use protocol::{CommandInfo, Resources};

    use super::*;

    #[test]
    fn only_an_administrator_may_listen_on_any_port() {
        let principal = Some("bob".to_owned());
        let bob = Subject { level: Some(Level::Framework), principal: principal.clone() };
        let framework = FrameworkInfo { principal, user: "bob".to_owned(), ..FrameworkInfo::new("") };
        let mut task = TaskInfo::command("t", "a".into(), Resources::default(), CommandInfo::shell("true"));
        task.needs.uses_any_port = true;
        let authorize =
            |subject: &Subject| authorize_task(&AccessPolicy::default(), subject, &framework, None, &task);
        let denial = authorize(&bob).unwrap_err();
        assert!(denial.0.contains("listen on any port"), "{denial}");
        authorize(&Subject { level: Some(Level::Admin), principal: None }).unwrap();
    }

    #[test]
    fn member_cannot_set_the_decisions_of_the_built_in_scheduler() {
        let bob = Subject::new("framework", Some("bob"));
        let principal = bob.principal.clone();
        let framework = FrameworkInfo { principal, user: "bob".to_owned(), ..FrameworkInfo::new("") };
        let plain = TaskInfo::command("t", "a".into(), Resources::default(), CommandInfo::shell("true"));
        let mut in_service = plain.clone();
        in_service.needs.membership.service = Some("db@ml".to_owned());
        let mut with_devices = plain.clone();
        with_devices.supervision.gpus = Some(Box::default());
        let mut with_results = plain.clone();
        with_results.needs.has_results = true;
        let teams = AccessPolicy::default();
        authorize_task(&teams, &bob, &framework, None, &plain).unwrap();
        for task in [in_service, with_devices, with_results] {
            let denial = authorize_task(&teams, &bob, &framework, None, &task).unwrap_err();
            assert!(denial.0.contains("act_for_others"), "{denial}");
            authorize_task(&teams, &Subject::ADMIN, &framework, None, &task).unwrap();
            authorize_task(&AccessPolicy::mesos(Default::default()), &bob, &framework, None, &task).unwrap();
        }
    }

    #[test]
    fn member_cannot_claim_that_the_scheduler_has_attached_a_disk() {
        let principal = Some("bob".to_owned());
        let bob = Subject { level: Some(Level::Framework), principal: principal.clone() };
        let framework = FrameworkInfo { principal, user: "bob".to_owned(), ..FrameworkInfo::new("") };
        let mut task = TaskInfo::command("t", "a".into(), Resources::default(), CommandInfo::shell("true"));
        let source = v1::volume::Source { csi_volume: Some(Default::default()), ..Default::default() };
        let volumes = vec![v1::Volume { source: Some(source), ..Default::default() }];
        let container = Some(ContainerInfo { volumes, ..Default::default() });
        task.set_details(v1::TaskInfo { container, ..Default::default() });
        task.needs.disk = Some(Default::default());
        let denial = authorize_task(&AccessPolicy::default(), &bob, &framework, None, &task).unwrap_err();
        assert!(denial.0.contains("attach a network disk"), "{denial}");
    }
}
