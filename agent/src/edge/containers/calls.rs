//! Converts and validates the calls on containers.

use agent_base::interface::{ContainerKind, ContainerRequest};
use protocol::limits::MAX_TASK_BYTES;
use protocol::validate::Invalid;
use protocol::wire::v1::agent::Call;
use protocol::wire::v1::agent::call::{LaunchContainer, Type, attach_container_input};
use protocol::wire::{self, Format, convert, v1};
use protocol::{CommandInfo, ContainerId, ResourceLimits, Scalar, validate};

use crate::edge::error_response::ErrorResponse;

/// A valid call on one container.
pub(in crate::edge) struct ContainerCall {
    pub(super) kind: Type,
    pub(in crate::edge) id: ContainerId,
    pub(super) verb: Verb,
}

pub(super) enum Verb {
    Launch(ContainerRequest),
    Wait,
    /// Sends this signal, or SIGKILL.
    Kill(Option<i32>),
    Remove,
    AttachInput,
    AttachOutput,
}

impl ContainerCall {
    /// Takes the fields of a call on a container. Returns `None` for other calls, and if the field of its type is missing.
    ///
    /// # Errors
    /// 400 with the reason.
    pub(in crate::edge) fn take(call: &mut Call) -> Result<Option<Self>, ErrorResponse> {
        let kind = call.r#type();
        let invalid = |Invalid(reason)| {
            ErrorResponse::bad_request(format_args!("Failed to validate agent::Call: {reason}"))
        };
        let Some((id, verb)) = parts(kind, call).transpose().map_err(invalid)? else { return Ok(None) };
        validate::api_container_id(&id).map_err(|error| {
            invalid(Invalid(format!(
                "'{}.container_id' is invalid: {error}",
                kind.as_str_name().to_lowercase()
            )))
        })?;
        Ok(Some(Self { kind, id: id.into(), verb }))
    }
}

fn parts(kind: Type, call: &mut Call) -> Option<Result<(v1::ContainerId, Verb), Invalid>> {
    let nested = |container_id, command, container| {
        launch(kind, LaunchContainer { container_id, command, container, ..Default::default() })
    };
    match kind {
        Type::LaunchContainer => call.launch_container.take().map(|call| launch(kind, call)),
        Type::LaunchNestedContainer => call
            .launch_nested_container
            .take()
            .map(|call| nested(call.container_id, call.command, call.container)),
        Type::LaunchNestedContainerSession => call
            .launch_nested_container_session
            .take()
            .map(|call| nested(call.container_id, call.command, call.container)),
        Type::WaitContainer => Some(Ok((call.wait_container.take()?.container_id, Verb::Wait))),
        Type::WaitNestedContainer => Some(Ok((call.wait_nested_container.take()?.container_id, Verb::Wait))),
        Type::KillContainer => {
            call.kill_container.take().map(|call| Ok((call.container_id, Verb::Kill(call.signal))))
        }
        Type::KillNestedContainer => {
            call.kill_nested_container.take().map(|call| Ok((call.container_id, Verb::Kill(call.signal))))
        }
        Type::RemoveContainer => Some(Ok((call.remove_container.take()?.container_id, Verb::Remove))),
        Type::RemoveNestedContainer => {
            Some(Ok((call.remove_nested_container.take()?.container_id, Verb::Remove)))
        }
        Type::AttachContainerOutput => {
            Some(Ok((call.attach_container_output.take()?.container_id, Verb::AttachOutput)))
        }
        // Source of the messages: Mesos.
        Type::AttachContainerInput => call.attach_container_input.take().map(|call| {
            if call.r#type() != attach_container_input::Type::ContainerId {
                return Err("Expecting 'attach_container_input.type' to be CONTAINER_ID".into());
            }
            let id =
                call.container_id.ok_or("Expecting 'attach_container_input.container_id' to be present")?;
            Ok((id, Verb::AttachInput))
        }),
        _ => None,
    }
}

fn launch(call_type: Type, call: LaunchContainer) -> Result<(v1::ContainerId, Verb), Invalid> {
    // The agent retains the description outside the container's limits, as it does that of a task.
    if wire::encode(Format::Protobuf, &call).len() > MAX_TASK_BYTES {
        return Err(Invalid(format!(
            "The description of a container can have at most {MAX_TASK_BYTES} bytes"
        )));
    }
    let LaunchContainer { container_id, command, resources, container: info, limits } = call;
    let is_nested = container_id.parent.is_some();
    info.iter().try_for_each(|info| validate::api_container(info, is_nested))?;
    let linux = info.as_ref().and_then(|info| info.linux_info.as_ref());
    let kind = match call_type {
        Type::LaunchContainer if !is_nested => ContainerKind::Standalone,
        _ if !is_nested => return Err(Invalid("Expecting 'container_id.parent' to be present".into())),
        Type::LaunchNestedContainerSession => ContainerKind::Session,
        _ if linux.is_none_or(v1::LinuxInfo::share_cgroups) => ContainerKind::Nested,
        _ => ContainerKind::Limited,
    };
    let command = command.map_or(Ok(CommandInfo::argv("", [""; 0])), convert::command)?;
    let resources =
        convert::resources(&resources).map_err(|error| Invalid(format!("Invalid resources: {error}")))?;
    let limits = ResourceLimits::from_wire(&limits, &resources)?;
    let request = ContainerRequest {
        id: container_id.clone().into(),
        kind,
        is_elevated: false,
        command,
        info,
        resources,
        limits,
        member: None,
    };
    check(&request)?;
    Ok((container_id, Verb::Launch(request)))
}

fn check(request: &ContainerRequest) -> Result<(), Invalid> {
    let ContainerRequest { kind, command, resources, limits, .. } = request;
    let info = request.info.clone().unwrap_or_default();
    let has_image = info.mesos.as_ref().is_some_and(|mesos| mesos.image.is_some());
    let checked = if has_image { validate::command_in_image(command) } else { validate::command(command) };
    // The isolator accepts a part of a GPU only within an executor that the scheduler has given one.
    let has_part = protocol::gpus::is_part(resources.gpus());
    let others = resources.filtered(|one| !has_part || &*one.name != "gpus");
    checked.and_then(|()| validate::resources(&others))?;
    let is_plain = !has_image
        && info.volumes.is_empty()
        && info.rlimit_info.is_none()
        && command.uris.is_empty()
        && info.linux_info.unwrap_or_default() == v1::LinuxInfo::default();
    let problem = match kind {
        ContainerKind::Session if !is_plain => {
            "A session runs inside its parent as it is: leave out 'uris', and all of 'container' but 'tty_info'"
        }
        ContainerKind::Nested if *limits != ResourceLimits::default() => {
            "'limits' require 'share_cgroups' to be false"
        }
        // Source of both messages: Mesos.
        ContainerKind::Standalone if resources.is_empty() => {
            "Resources must be specified for standalone containers"
        }
        ContainerKind::Standalone if resources.iter().any(|one| one.volume().is_some()) => {
            "Persistent volumes are not supported for standalone containers"
        }
        ContainerKind::Standalone if resources.gpus() != Scalar::ZERO => {
            "A standalone container cannot have GPUs, because the master offers them: launch a task"
        }
        ContainerKind::Limited if resources.cpus() == Scalar::ZERO || resources.mem() == Scalar::ZERO => {
            "A container with cgroups of its own needs 'cpus' and 'mem'"
        }
        _ => return Ok(()),
    };
    Err(Invalid(problem.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nested_container_cannot_be_larger_than_a_task() {
        let is_accepted = |bytes: usize| {
            let parent = Some(Box::new(v1::ContainerId { value: "a".into(), parent: None }));
            let call = LaunchContainer {
                container_id: v1::ContainerId { value: "b".into(), parent },
                command: Some(convert::command_to_wire(&CommandInfo::shell("x".repeat(bytes)))),
                ..LaunchContainer::default()
            };
            launch(Type::LaunchNestedContainer, call).is_ok()
        };
        assert!(is_accepted(1000));
        assert!(!is_accepted(MAX_TASK_BYTES));
    }
}
