//! Permissions for calls on containers.
//!
//! | client | containers | new containers |
//! |---|---|---|
//! | administrator | all | all |
//! | member | those of its teams; commands and input need the right to their accounts | as an executor |
//! | executor | those within its own | those that the master has accepted for its tasks, and unprivileged ones that its owner may run |
//!
//! Without teams, operators have the rights of administrators, and other clients reach the tasks that they have submitted.
//! ACLs restrict all clients except administrators and executors.

use std::collections::BTreeSet;

use access::launch::{authorize_container, requests_privileges, user_of};
use access::messages::{EXECUTOR, MASTER};
use access::{ActionKind, Level, Subject};
use agent_base::interface::{ContainerCallError, ContainerKind, ContainerOrigin, ContainerRequest};
use libactor::http::HttpRequest;
use protocol::pod::MemberLaunch;
use protocol::task::ContainerNeeds;
use protocol::wire::{HasSecrets, v1};
use protocol::{Carried, ContainerId, Owner, Resources, Task};

use super::calls::{ContainerCall, Verb};
use crate::edge::api::Api;
use crate::edge::error_response::ErrorResponse;
use crate::edge::policy::RequestPermit;
use crate::edge::sandboxes::RunOwner;

/// The sender of a call.
pub(in crate::edge) enum ContainerClient {
    Direct(Subject),
    /// A client of a master, which passes the call on.
    Relayed(Subject),
    /// The executor with this container.
    Executor(ContainerId),
}

impl ContainerClient {
    /// Returns the sender of a request if it is an executor, or the client of a master.
    pub(in crate::edge) fn indirect(request: &HttpRequest) -> Option<Self> {
        let identity = &request.identity;
        let may_relay = matches!(identity.role(), MASTER | libactor::Identity::TRUSTED_ROLE);
        if let Some(header) = request.headers.get(Subject::RELAY_HEADER).filter(|_| may_relay) {
            let subject = Subject::from_header(header.as_bytes()).unwrap_or_else(|| Subject::new("", None));
            return Some(Self::Relayed(subject));
        }
        let (_, container) =
            identity.principal().filter(|_| identity.role() == EXECUTOR)?.rsplit_once('/')?;
        Some(Self::Executor(container.into()))
    }
}

/// The result of checking a permitted call.
pub(super) struct ContainerRights {
    /// Absent for executors, whose rights last as long as they run.
    pub(super) permit: Option<RequestPermit>,
    /// Whether the call launches a container that the executor could not have launched.
    pub(super) is_elevated: bool,
}

/// Checks that a client may make a call.
pub(super) async fn check(
    api: &Api,
    client: &ContainerClient,
    call: &ContainerCall,
) -> Result<ContainerRights, ErrorResponse> {
    let request = if let Verb::Launch(request) = &call.verb { Some(request) } else { None };
    // The container itself, or the closest one above it that exists.
    let first = if request.is_some() { call.id.parent() } else { Some(call.id.clone()) };
    let mut found = std::iter::successors(first, ContainerId::parent)
        .filter_map(|id| Some(api.containers.as_ref()?.find(&id)));
    let known = found.find(|found| !matches!(found, Err(ContainerCallError::NotFound(_)))).transpose()?;
    let origin = known.as_ref().map(|known| known.origin());
    let run = api.sandboxes.owner(&call.id).filter(|_| origin.is_none_or(|origin| origin.executor.is_some()));
    let owner = run.as_ref().map(|run| &run.owner);
    let permit = match client {
        ContainerClient::Executor(own) if call.id != *own && call.id.root() == *own => None,
        ContainerClient::Executor(_) => {
            return Err(ErrorResponse::forbidden(
                "An executor can only access the containers within its own",
            ));
        }
        ContainerClient::Direct(subject) | ContainerClient::Relayed(subject) => {
            let permit = Some(check_policy(api, subject, call, origin, run.as_ref())?);
            let has_teams = api.policy.current(subject)?.separates_teams();
            let only_manages = matches!(call.verb, Verb::Wait | Verb::Kill(_) | Verb::Remove);
            let privileged = if has_teams && !only_manages { Level::Admin } else { Level::Operator };
            if subject.level >= Some(privileged) {
                let is_elevated = match request.zip(origin) {
                    Some((request, parent)) => check_gains(api, request, parent, owner).await.is_err(),
                    None => false,
                };
                return Ok(ContainerRights { permit, is_elevated });
            }
            let is_submitter = owner.is_some_and(|owner| owner.submitter == subject.principal);
            if subject.principal.is_none() || !(has_teams || is_submitter) {
                return Err(ErrorResponse::forbidden(format_args!(
                    "The container belongs to no framework of {subject}"
                )));
            }
            permit
        }
    };
    if origin.is_some_and(|origin| origin.is_elevated) {
        return Err(ErrorResponse::forbidden(
            "An operator has given the container more rights than its task has",
        ));
    }
    if let Some(request) = request {
        let parent = origin.ok_or_else(|| ContainerCallError::NotFound(call.id.root()))?;
        check_gains(api, request, parent, owner).await?;
    }
    Ok(ContainerRights { permit, is_elevated: false })
}

/// Checks a call with the teams and ACLs.
fn check_policy(
    api: &Api,
    subject: &Subject,
    call: &ContainerCall,
    origin: Option<&ContainerOrigin>,
    run: Option<&RunOwner>,
) -> Result<RequestPermit, ErrorResponse> {
    let policy = api.policy.current(subject)?;
    let team = run.map(|run| run.owner.team.clone()).unwrap_or_default();
    let mut permit = api.policy.permit(subject, team.clone());
    // With `--no-switch_user`, containers have no account of their own.
    let named = run.map(|run| run.user.as_str()).filter(|_| policy.separates_teams());
    let account = origin.map(|origin| user_of(origin.user.as_deref().or(named), "")).or(named);
    let is_standalone = origin.map_or(call.id.parent().is_none(), |origin| origin.executor.is_none());
    let kind = match (&call.verb, is_standalone) {
        (Verb::Launch(request), _) => {
            let user = user_of(request.command.user.as_deref().filter(|_| api.switches_user).or(account), "");
            if let Some(info) = &request.info {
                authorize_container(&policy, subject, &team, user, info).map_err(ErrorResponse::forbidden)?;
            }
            let (as_user, under_parent) = match request.kind {
                ContainerKind::Session => {
                    (ActionKind::LaunchSessionAsUser, ActionKind::LaunchSessionUnderParent)
                }
                _ if is_standalone => {
                    permit.require(ActionKind::LaunchStandaloneContainer, Some(user))?;
                    return Ok(permit);
                }
                _ => (ActionKind::LaunchNestedContainerAsUser, ActionKind::LaunchNestedContainerUnderParent),
            };
            permit.require(as_user, Some(user))?;
            under_parent
        }
        (Verb::Wait, true) => ActionKind::WaitStandaloneContainer,
        (Verb::Wait, false) => ActionKind::WaitNestedContainer,
        (Verb::Kill(_), true) => ActionKind::KillStandaloneContainer,
        (Verb::Kill(_), false) => ActionKind::KillNestedContainer,
        (Verb::Remove, true) => ActionKind::RemoveStandaloneContainer,
        (Verb::Remove, false) => ActionKind::RemoveNestedContainer,
        (Verb::AttachInput, _) => ActionKind::AttachContainerInput,
        (Verb::AttachOutput, _) => ActionKind::AttachContainerOutput,
    };
    permit.require(kind, account)?;
    let is_personal = match call.verb {
        Verb::Launch(_) | Verb::AttachInput => true,
        // A session shows whatever its user types or reads.
        Verb::AttachOutput => {
            origin.is_some_and(|origin| origin.kind == ContainerKind::Session)
                || run.is_some_and(|run| run.is_private)
        }
        Verb::Wait | Verb::Kill(_) | Verb::Remove => false,
    };
    if is_personal && !subject.is_admin() {
        for account in accounts_of_family(api, &call.id.root()) {
            permit.require(ActionKind::ActAsUser, Some(&account))?;
        }
    }
    Ok(permit)
}

/// Returns the accounts of an executor and of its nested containers. Whoever controls the executor can use them all.
fn accounts_of_family(api: &Api, root: &ContainerId) -> BTreeSet<String> {
    let all = api.containers.iter().flat_map(|containers| containers.list());
    let family = all.filter(|one| one.id().root() == *root && !one.origin().is_elevated);
    family.filter_map(|one| one.origin().user.clone()).collect()
}

/// Checks that a new container gains nothing beyond the rights of its owner. The master has already checked what a
/// task of the same executor declares.
async fn check_gains(
    api: &Api,
    request: &ContainerRequest,
    parent: &ContainerOrigin,
    owner: Option<&Owner>,
) -> Result<(), ErrorResponse> {
    let parent_user = user_of(parent.user.as_deref(), "");
    // Root can become any user by itself.
    let user = request
        .command
        .user
        .as_deref()
        .filter(|user| api.switches_user && ![*user, "root"].contains(&parent_user));
    let mut rejection = ErrorResponse::forbidden(
        "Only administrators can request a user or privileges that no task of the executor has",
    );
    let policy = api.policy.latest();
    let mut restricted = request.info.as_ref().filter(|info| requests_privileges(&policy, info));
    // A session runs in its parent as it is.
    if restricted.is_none()
        && request.kind != ContainerKind::Session
        && let Some((info, owner)) = request.info.as_ref().zip(owner)
        && let Err(error) = check_owner(api, owner, parent_user, info)
    {
        restricted = Some(info);
        rejection = error;
    }
    if user.is_none() && restricted.is_none() {
        return Ok(());
    }
    let declares = |task: &Task| {
        user.is_none_or(|user| task.user.as_deref() == Some(user))
            && (restricted.is_none() || has_container(task, restricted))
    };
    let snapshot = api.snapshot().await?;
    let is_declared = parent.executor.as_ref().is_some_and(|(framework_id, executor_id)| {
        let Some(framework) = snapshot.frameworks.get(framework_id) else { return false };
        // A task that has ended may be one that this agent has rejected, or one of an earlier owner of the ID.
        let mut tasks = framework.tasks.values().filter(|task| !task.state.is_terminal());
        tasks.any(|task| task.executor_id == *executor_id && declares(task))
    });
    is_declared.then_some(()).ok_or(rejection)
}

/// Reports whether a task has this container. Secrets do not count: a record has their names, and a call their values.
fn has_container(task: &Task, info: Option<&v1::ContainerInfo>) -> bool {
    let without_secrets = |container| {
        let mut fields = v1::TaskInfo { container, ..Default::default() };
        for secret in fields.secrets_mut() {
            *secret = v1::Secret::default();
        }
        fields
    };
    let recorded = task.details.as_ref().map(Carried::read).and_then(|task| task.container);
    without_secrets(recorded) == without_secrets(info.cloned())
}

/// Reports whether the master has accepted these needs for a live task, together with the container and the user of a request.
fn has_needs(task: &Task, needs: &ContainerNeeds, request: &ContainerRequest) -> bool {
    !task.state.is_terminal()
        && task.nested_needs.as_deref() == Some(needs)
        && has_container(task, request.info.as_ref())
        && (request.command.user.is_none() || request.command.user == task.user)
}

/// Checks that the master has accepted the needs that an executor claims for a task. Returns the task's borrowed volumes.
pub(super) async fn check_needs(
    api: &Api,
    pod: &ContainerOrigin,
    launch: &MemberLaunch,
    request: &ContainerRequest,
) -> Result<Resources, ErrorResponse> {
    let mut borrowed = Resources::new();
    // The default grants nothing, and most launches need not wait for a snapshot.
    if launch.needs.grants_nothing() {
        return Ok(borrowed);
    }
    let snapshot = api.snapshot().await?;
    let executor = pod.executor.as_ref().and_then(|(framework_id, executor_id)| {
        let framework = snapshot.frameworks.get(framework_id)?;
        let task = framework.tasks.get(&launch.task_id)?;
        let is_declared = task.executor_id == *executor_id && has_needs(task, &launch.needs, request);
        framework.executors.get(executor_id).filter(|_| is_declared)
    });
    let executor =
        executor.ok_or_else(|| ErrorResponse::forbidden("No task of the executor has these needs"))?;
    for volume in &launch.needs.borrowed_volumes {
        borrowed += volume.mount_from(&executor.volumes).map_err(ErrorResponse::bad_request)?;
    }
    Ok(borrowed)
}

/// Checks that the owner of an executor could run a task in such a container, for example with this image.
fn check_owner(api: &Api, owner: &Owner, user: &str, info: &v1::ContainerInfo) -> Result<(), ErrorResponse> {
    if owner.team.is_default() {
        return Ok(());
    }
    let subject = Subject { level: Some(Level::Framework), principal: owner.submitter.clone() };
    authorize_container(&api.policy.current(&subject)?, &subject, &owner.team, user, info)
        .map_err(ErrorResponse::forbidden)
}

#[cfg(test)]
mod tests {
    use protocol::wire::{self, Format};
    use protocol::{CommandInfo, ExecutorInfo, TaskInfo, TaskState};

    use super::*;

    fn container(image: &str, secret: &str) -> Option<v1::ContainerInfo> {
        let image = format!(r#"{{"type": "DOCKER", "docker": {{"name": "{image}", "config": {secret}}}}}"#);
        let json = format!(r#"{{"type": "MESOS", "mesos": {{"image": {image}}}}}"#);
        Some(wire::decode(Format::Json, json.as_bytes()).unwrap())
    }

    #[test]
    fn forged_needs_are_rejected() {
        let mut info = TaskInfo::command("t", "a".into(), Resources::new(), CommandInfo::shell("true"));
        info.executor = Some(ExecutorInfo::default_executor("e", Resources::new()));
        let reference = r#"{"type": "REFERENCE", "reference": {"name": "login"}}"#;
        info.set_details(v1::TaskInfo { container: container("app", reference), ..Default::default() });
        info.needs.membership.group = "shop".to_owned();
        let plain = Task::new("f".into(), &info, TaskState::Staging);
        assert_eq!(plain.nested_needs, None);
        info.needs.options.privileged = true;
        let privileged = Task::new("f".into(), &info, TaskState::Staging);
        let ended = Task::new("f".into(), &info, TaskState::Error);
        let needs = info.needs.of_member();
        let request = |image, user: Option<&str>| ContainerRequest {
            id: "pod.t".into(),
            kind: ContainerKind::Limited,
            is_elevated: false,
            command: CommandInfo { user: user.map(str::to_owned), ..CommandInfo::shell("true") },
            info: container(image, r#"{"type": "VALUE", "value": {"data": "e30="}}"#),
            resources: Resources::new(),
            limits: Default::default(),
            member: None,
        };
        let honest = request("app", None);
        assert!(has_needs(&privileged, &needs, &honest));
        assert!(!has_needs(&plain, &needs, &honest));
        assert!(!has_needs(&ended, &needs, &honest));
        assert!(!has_needs(&privileged, &needs, &request("other", None)));
        assert!(!has_needs(&privileged, &needs, &request("app", Some("root"))));
        assert!(!has_needs(&privileged, &ContainerNeeds { uses_any_port: true, ..*needs }, &honest));
    }
}
