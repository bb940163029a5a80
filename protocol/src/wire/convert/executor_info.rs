//! Conversion of executors.

use super::secret::secrets;
use super::{
    command, command_to_wire, duration, duration_to_wire, labels, labels_to_wire, resources,
    resources_to_wire,
};
use crate::validate::Invalid;
use crate::wire::v1;
use crate::{CarriedSecrets, CommandInfo, ExecutorInfo, Resources, Role};
use v1::executor_info::Type;

/// Converts an executor. Fields that Meseta does not interpret are passed on. Also returns the reason why the
/// executor cannot run as described, if there is one: the first in the order of Mesos's validation.
pub fn executor_info(info: v1::ExecutorInfo) -> (ExecutorInfo, Option<String>) {
    let mut problem = None;
    if info.r#type() == Type::Default {
        if info.command.is_some() {
            problem = Some("'ExecutorInfo.command' must not be set for 'DEFAULT' executor".to_owned());
        }
    } else if info.command.is_none() {
        problem = Some(match info.r#type() {
            Type::Custom => "'ExecutorInfo.command' must be set for 'CUSTOM' executor".to_owned(),
            _ => "'ExecutorInfo.command' must be set".to_owned(),
        });
    }
    let mut note = |why: String| {
        problem.get_or_insert(why);
    };
    let grace = info.shutdown_grace_period.map(duration);
    if grace == Some(None) {
        note("ExecutorInfo's 'shutdown_grace_period' must be non-negative".to_owned());
    }
    let nothing = || CommandInfo::argv("", [""; 0]);
    let command = info.command.clone().map_or_else(|| Ok(nothing()), command).unwrap_or_else(|why| {
        note(format!("Executor's `CommandInfo` is invalid: {why}"));
        nothing()
    });
    let resources = resources(&info.resources).unwrap_or_else(|why| {
        note(format!("Executor uses invalid resources: Invalid resources: {why}"));
        Resources::new()
    });
    let mut details = v1::ExecutorInfo {
        r#type: info.r#type,
        container: info.container,
        discovery: info.discovery,
        source: info.source,
        ..Default::default()
    };
    if let Err(why) = secrets(&mut details) {
        note(why.0);
    }
    let (details, details_secrets) = CarriedSecrets::split(details);
    let info = ExecutorInfo {
        executor_id: info.executor_id.into(),
        framework_id: info.framework_id.map(Into::into),
        command,
        resources,
        name: info.name,
        data: info.data.unwrap_or_default(),
        shutdown_grace_period: grace.flatten(),
        labels: labels(info.labels),
        details,
        details_secrets,
    };
    (info, problem)
}

/// Returns the role of an executor, from the result of [`allocated_to`](super::allocated_to) for its resources.
///
/// # Errors
/// The resources have several roles, or another one than the task's. The text is that of Mesos.
pub(super) fn executor_role(
    allocated_to: Result<Option<Role>, Invalid>,
    task: Option<&Role>,
) -> Result<Option<Role>, Invalid> {
    let role = allocated_to.and_then(|role| match (&role, task) {
        (Some(own), Some(task)) if own != task => {
            Err(crate::validate::two_allocation_roles(own.as_str(), task.as_str()))
        }
        _ => Ok(role),
    });
    role.map_err(|why| Invalid(format!("Invalid executor resources: {why}")))
}

/// Converts an executor to Mesos's message, including the fields that were passed on. Its resources are
/// allocated to the given role, if there is one. The default executor has no command.
pub fn executor_info_to_wire(
    info: &ExecutorInfo,
    allocated_to: Option<&Role>,
    refined: bool,
) -> v1::ExecutorInfo {
    let details = info.details();
    v1::ExecutorInfo {
        executor_id: (&info.executor_id).into(),
        framework_id: info.framework_id.as_ref().map(Into::into),
        command: (details.r#type() != Type::Default).then(|| command_to_wire(&info.command)),
        resources: resources_to_wire(&info.resources, allocated_to, refined),
        name: info.name.clone(),
        data: (!info.data.is_empty()).then(|| info.data.clone()),
        shutdown_grace_period: info.shutdown_grace_period.map(duration_to_wire),
        labels: labels_to_wire(&info.labels),
        ..details
    }
}
