//! Validation of calls, with the messages of Mesos.

use libactor::http::StatusCode;
use protocol::validate::Invalid;
use protocol::wire::negotiate::BodyFormat;
use protocol::wire::v1::agent::Call;
use protocol::wire::v1::agent::call::Type;

use super::super::error_response::ErrorResponse;

/// Returns the type of a call after checking that its required fields are present.
///
/// # Errors
/// The name of the missing field.
pub(super) fn call(call: &Call) -> Result<Type, Invalid> {
    let kind = call.r#type.and_then(|number| Type::try_from(number).ok());
    let kind = kind.ok_or_else(|| Invalid("Expecting 'type' to be present".to_owned()))?;
    if let Some((name, present)) = required_field(kind, call)
        && !present
    {
        return Err(Invalid(format!("Expecting '{name}' to be present")));
    }
    let nested = match kind {
        Type::LaunchNestedContainer => call.launch_nested_container.as_ref().map(|call| &call.container_id),
        Type::WaitNestedContainer => call.wait_nested_container.as_ref().map(|call| &call.container_id),
        Type::KillNestedContainer => call.kill_nested_container.as_ref().map(|call| &call.container_id),
        Type::RemoveNestedContainer => call.remove_nested_container.as_ref().map(|call| &call.container_id),
        Type::LaunchNestedContainerSession => {
            call.launch_nested_container_session.as_ref().map(|call| &call.container_id)
        }
        _ => None,
    };
    match (nested, required_field(kind, call)) {
        (Some(id), Some((name, _))) if id.parent.is_none() => {
            Err(Invalid(format!("Expecting '{name}.container_id.parent' to be present")))
        }
        _ => Ok(kind),
    }
}

/// Returns the name of the field that a call type requires, and whether it is present.
fn required_field(kind: Type, call: &Call) -> Option<(&'static str, bool)> {
    Some(match kind {
        Type::Unknown
        | Type::GetHealth
        | Type::GetFlags
        | Type::GetVersion
        | Type::GetLoggingLevel
        | Type::GetState
        | Type::GetContainers
        | Type::GetFrameworks
        | Type::GetExecutors
        | Type::GetOperations
        | Type::GetTasks
        | Type::GetAgent
        | Type::GetResourceProviders
        | Type::PruneImages => return None,
        Type::GetMetrics => ("get_metrics", call.get_metrics.is_some()),
        Type::SetLoggingLevel => ("set_logging_level", call.set_logging_level.is_some()),
        Type::ListFiles => ("list_files", call.list_files.is_some()),
        Type::ReadFile => ("read_file", call.read_file.is_some()),
        Type::LaunchNestedContainer => ("launch_nested_container", call.launch_nested_container.is_some()),
        Type::WaitNestedContainer => ("wait_nested_container", call.wait_nested_container.is_some()),
        Type::KillNestedContainer => ("kill_nested_container", call.kill_nested_container.is_some()),
        Type::RemoveNestedContainer => ("remove_nested_container", call.remove_nested_container.is_some()),
        Type::LaunchNestedContainerSession => {
            ("launch_nested_container_session", call.launch_nested_container_session.is_some())
        }
        Type::AttachContainerInput => ("attach_container_input", call.attach_container_input.is_some()),
        Type::AttachContainerOutput => ("attach_container_output", call.attach_container_output.is_some()),
        Type::LaunchContainer => ("launch_container", call.launch_container.is_some()),
        Type::WaitContainer => ("wait_container", call.wait_container.is_some()),
        Type::KillContainer => ("kill_container", call.kill_container.is_some()),
        Type::RemoveContainer => ("remove_container", call.remove_container.is_some()),
        Type::AddResourceProviderConfig => {
            ("add_resource_provider_config", call.add_resource_provider_config.is_some())
        }
        Type::UpdateResourceProviderConfig => {
            ("update_resource_provider_config", call.update_resource_provider_config.is_some())
        }
        Type::RemoveResourceProviderConfig => {
            ("remove_resource_provider_config", call.remove_resource_provider_config.is_some())
        }
        Type::MarkResourceProviderGone => {
            ("mark_resource_provider_gone", call.mark_resource_provider_gone.is_some())
        }
    })
}

/// Checks that a call of this type may use a streaming request or response.
///
/// # Errors
/// 415 or 406.
pub(super) fn streaming(kind: Type, content: BodyFormat, accept: BodyFormat) -> Result<(), ErrorResponse> {
    let name = kind.as_str_name();
    if matches!(content, BodyFormat::Stream(_)) && kind != Type::AttachContainerInput {
        let text =
            format!("Streaming 'Content-Type' {} is not supported for {name} call", content.content_type());
        return Err(ErrorResponse::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, text));
    }
    let streamed = matches!(kind, Type::AttachContainerOutput | Type::LaunchNestedContainerSession);
    if matches!(accept, BodyFormat::Stream(_)) && !streamed {
        let text = format!("Streaming response is not supported for {name} call");
        return Err(ErrorResponse::new(StatusCode::NOT_ACCEPTABLE, text));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use protocol::wire::{self, Format};

    use super::*;

    fn validate(json: &str) -> Result<Type, Invalid> {
        call(&wire::decode(Format::Json, json.as_bytes()).unwrap())
    }

    #[test]
    fn errors_name_the_missing_field() {
        for (json, error) in [
            ("{}", "Expecting 'type' to be present"),
            (r#"{"type":"NO_SUCH_CALL"}"#, "Expecting 'type' to be present"),
            (r#"{"type":"LIST_FILES"}"#, "Expecting 'list_files' to be present"),
            (r#"{"type":"KILL_NESTED_CONTAINER"}"#, "Expecting 'kill_nested_container' to be present"),
            (
                r#"{"type":"LAUNCH_NESTED_CONTAINER","launch_nested_container":{"container_id":{"value":"c"}}}"#,
                "Expecting 'launch_nested_container.container_id.parent' to be present",
            ),
        ] {
            assert_eq!(validate(json).unwrap_err().0, error);
        }
        assert_eq!(validate(r#"{"type":"GET_HEALTH"}"#), Ok(Type::GetHealth));
        assert_eq!(validate(r#"{"type":"UNKNOWN"}"#), Ok(Type::Unknown));
    }
}
