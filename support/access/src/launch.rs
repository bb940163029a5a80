//! Actions that a task requests by its description: an owner, a user, and the rights of its containers.

use super::container_rights::{ContainerRight, of_options, requests};
use super::{AccessPolicy, Action, ActionKind, Level, Subject, decide};
use protocol::user::AGENT_USER;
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

/// Checks that a subject may launch a task for the owner that the task names, and that this owner may run the task
/// as it is described. `executor` is that of a task group.
///
/// # Errors
/// The reason for the framework. Source of the sentence about users: Mesos.
pub fn authorize_task(
    policy: &AccessPolicy,
    subject: &Subject,
    framework: &FrameworkInfo,
    executor: Option<&ExecutorInfo>,
    task: &TaskInfo,
) -> Result<AuthorizedOwner, Invalid> {
    let executor = executor.or(task.executor.as_ref());
    Owner::validate_labels(&task.labels)?;
    let owner = Owner::of(&task.labels, framework);
    if let Some(executor) = executor {
        Owner::validate_labels(&executor.labels)?;
        if Owner::of(&executor.labels, framework) != owner {
            return Err(Invalid(
                "The labels of a task and of its executor must name the same owner".to_owned(),
            ));
        }
    }
    let has_disk = task.needs.disk.is_some();
    if has_disk && !subject.is_admin() {
        return Err(Invalid("Only the scheduler of an administrator may attach a network disk".to_owned()));
    }
    let subject = acting_subject(policy, subject, framework, &owner)?;
    let executor_user = executor.map(|executor| user_of(executor.command.user.as_deref(), &framework.user));
    // A task of a pod inherits the user of its executor.
    let inherited = executor_user.unwrap_or(&framework.user);
    let own_user = task.command.as_ref().map(|command| user_of(command.user.as_deref(), inherited));
    let options = &task.needs.options;
    options.validate()?;
    for user in [executor_user, own_user, options.privileged.then_some(AGENT_USER)].into_iter().flatten() {
        let decision = decide(policy, &subject, &Action::on(ActionKind::RunTask, user).in_team(&owner.team));
        if !decision.allowed {
            return Err(Invalid(decision.explained(format!("Not authorized to launch as user '{user}'"))));
        }
    }
    if subject.is_admin() {
        return Ok(AuthorizedOwner { team: owner.team, subject });
    }
    if task.needs.uses_any_port {
        return Err(Invalid("Only an administrator may run the ingress, or listen on any port".to_owned()));
    }
    let mut of_task = task.details.as_ref().and_then(|details| details.read().container);
    if let Some(container) = of_task.as_mut().filter(|_| has_disk) {
        // The scheduler has chosen this volume, so the owner needs no right to name volumes of plugins.
        for source in container.volumes.iter_mut().flat_map(|volume| &mut volume.source) {
            source.csi_volume = None;
        }
    }
    let of_executor = executor.and_then(|executor| executor.details.as_ref()?.read().container);
    let user = own_user.or(executor_user).unwrap_or(AGENT_USER);
    authorize_rights(policy, &subject, &owner.team, user, of_options(options))?;
    for container in [of_task, of_executor].iter().flatten() {
        authorize_container(policy, &subject, &owner.team, user, container)?;
    }
    Ok(AuthorizedOwner { team: owner.team, subject })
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
