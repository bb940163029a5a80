//! Permissions for calls on containers.
//!
//! | client | containers | new containers |
//! |---|---|---|
//! | operator | all that the ACLs allow | all that the ACLs allow |
//! | framework | those of frameworks with its principal, if the ACLs allow | as an executor, if the ACLs allow |
//! | executor | those within its own | only with users and privileges that the master has accepted for its tasks |

use access::launch::{authorize_container, requests_privileges, user_of};
use access::messages::{EXECUTOR, MASTER};
use access::{Action, ActionKind, Level, Subject, decide};
use containerizer::{ContainerCallError, ContainerKind, ContainerOrigin, ContainerRequest};
use libactor::http::{HttpRequest, StatusCode};
use protocol::wire::v1;
use protocol::{Carried, CarriedSecrets, ContainerId, Task};

use super::calls::{ContainerCall, Verb};
use crate::edge::access::subject;
use crate::edge::api::Api;
use crate::edge::error_response::ErrorResponse;

/// The sender of a call.
pub(in crate::edge) enum ContainerClient {
    Direct(Subject),
    /// A client of a master, which passes the call on.
    Relayed(Subject),
    /// The executor with this container.
    Executor(ContainerId),
}

impl ContainerClient {
    pub(in crate::edge) fn of(request: &HttpRequest) -> Self {
        let identity = &request.identity;
        let may_relay = matches!(identity.role(), MASTER | libactor::Identity::TRUSTED_ROLE);
        if let Some(header) = request.headers.get(Subject::RELAY_HEADER).filter(|_| may_relay) {
            return Self::Relayed(
                Subject::from_header(header.as_bytes()).unwrap_or_else(|| Subject::new("", None)),
            );
        }
        match identity.principal().and_then(|run| run.rsplit_once('/')) {
            Some((_, container)) if identity.role() == EXECUTOR => Self::Executor(container.into()),
            _ => Self::Direct(subject(request)),
        }
    }
}

fn forbidden(reason: impl std::fmt::Display) -> ErrorResponse {
    ErrorResponse::new(StatusCode::FORBIDDEN, format!("403 Forbidden. {reason}"))
}

/// Checks that a client may make a call. Returns whether it launches a container that the framework could not have launched.
pub(super) async fn check(
    api: &Api,
    client: &ContainerClient,
    call: &ContainerCall,
) -> Result<bool, ErrorResponse> {
    let request = if let Verb::Launch(request) = &call.verb { Some(request) } else { None };
    // The container itself, or the closest one above it that exists.
    let first = if request.is_some() { call.id.parent() } else { Some(call.id.clone()) };
    let mut found = std::iter::successors(first, ContainerId::parent)
        .filter_map(|id| Some(api.containers.as_ref()?.find(&id)));
    let known = found.find(|found| !matches!(found, Err(ContainerCallError::NotFound(_)))).transpose()?;
    let origin = known.as_ref().map(|known| &known.origin);
    match client {
        ContainerClient::Executor(own) if call.id != *own && call.id.root() == *own => {}
        ContainerClient::Executor(_) => {
            return Err(forbidden("An executor can only access the containers within its own"));
        }
        ContainerClient::Direct(subject) | ContainerClient::Relayed(subject) => {
            check_acls(api, subject, call, origin)?;
            if subject.level >= Some(Level::Operator) {
                let Some((request, parent)) = request.zip(origin) else { return Ok(false) };
                return Ok(check_declared(api, request, parent).await.is_err());
            }
            let snapshot = api.snapshot().await?;
            let framework = origin.and_then(|origin| snapshot.frameworks.get(&origin.executor.as_ref()?.0));
            if subject.principal.is_none()
                || framework.is_none_or(|owner| owner.info.principal != subject.principal)
            {
                return Err(forbidden(format_args!("The container belongs to no framework of {subject}")));
            }
        }
    }
    match (request, origin) {
        (_, Some(origin)) if origin.is_elevated => {
            Err(forbidden("An operator has given the container more rights than its task has"))
        }
        (None, _) => Ok(false),
        (Some(request), Some(parent)) => check_declared(api, request, parent).await.map(|()| false),
        (Some(_), None) => Err(ContainerCallError::NotFound(call.id.root()).into()),
    }
}

fn check_acls(
    api: &Api,
    subject: &Subject,
    call: &ContainerCall,
    origin: Option<&ContainerOrigin>,
) -> Result<(), ErrorResponse> {
    let require =
        |kind, object| match decide(&api.policy.current(), subject, &Action { kind, object, team: None }) {
            decision if decision.allowed => Ok(()),
            decision => Err(ErrorResponse::new(StatusCode::FORBIDDEN, decision.rejection(subject))),
        };
    let owner = origin.map(|origin| user_of(origin.user.as_deref(), ""));
    let is_standalone = origin.map_or(call.id.parent().is_none(), |origin| origin.executor.is_none());
    let kind = match (&call.verb, is_standalone) {
        (Verb::Launch(request), _) => {
            let user = user_of(request.command.user.as_deref().filter(|_| api.switches_user).or(owner), "");
            let allowed = request.info.iter().try_for_each(|info| {
                authorize_container(&api.policy.current(), subject, &Default::default(), user, info)
            });
            allowed.map_err(forbidden)?;
            let (as_user, under_parent) = match request.kind {
                ContainerKind::Session => {
                    (ActionKind::LaunchSessionAsUser, ActionKind::LaunchSessionUnderParent)
                }
                _ if is_standalone => return require(ActionKind::LaunchStandaloneContainer, Some(user)),
                _ => (ActionKind::LaunchNestedContainerAsUser, ActionKind::LaunchNestedContainerUnderParent),
            };
            require(as_user, Some(user))?;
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
    require(kind, owner)
}

/// Checks that a new container gains nothing that its framework was not granted for a task of the same executor.
async fn check_declared(
    api: &Api,
    request: &ContainerRequest,
    parent: &ContainerOrigin,
) -> Result<(), ErrorResponse> {
    let parent_user = user_of(parent.user.as_deref(), "");
    // Root can become any user by itself.
    let user = request
        .command
        .user
        .as_deref()
        .filter(|user| api.switches_user && ![*user, "root"].contains(&parent_user));
    let privileged = request.info.as_ref().filter(|info| requests_privileges(info));
    if user.is_none() && privileged.is_none() {
        return Ok(());
    }
    // Records of tasks have no values of secrets.
    let (without_secrets, _) =
        CarriedSecrets::split(v1::TaskInfo { container: privileged.cloned(), ..Default::default() });
    let privileged = without_secrets.and_then(|fields| fields.read().container);
    let declares = |task: &Task| {
        user.is_none_or(|user| task.user.as_deref() == Some(user))
            && (privileged.is_none()
                || task.details.as_ref().map(Carried::read).and_then(|task| task.container) == privileged)
    };
    let snapshot = api.snapshot().await?;
    let is_declared = parent.executor.as_ref().is_some_and(|(framework_id, executor_id)| {
        let mut tasks =
            snapshot.frameworks.get(framework_id).into_iter().flat_map(|framework| framework.tasks.values());
        tasks.any(|task| task.executor_id == *executor_id && declares(task))
    });
    is_declared.then_some(()).ok_or_else(|| {
        forbidden("Only operators can request a user or privileges that no task of the executor has")
    })
}
