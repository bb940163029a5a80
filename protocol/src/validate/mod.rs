//! Validates single values. The master validates whatever depends on the state of the cluster.
//!
//! Each error is a sentence that says what to change. Frameworks get it in a TASK_ERROR update or in an Error event.
//! Source: Mesos `src/common/validation.cpp` and `src/master/validation.cpp`.

mod container;
mod image;
mod pod;
mod size;
#[cfg(test)]
mod tests;
mod unsupported;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

pub use container::disk_path;
pub use image::{command_in_image, user_in_image};
pub use pod::{api_container, api_container_id, group, group_member, group_size};
pub use size::{executor_size, framework_size, resources_size, task_record_size};

use crate::gpus::{MAX_MODELS, WHOLE_GPU, is_part};
pub use crate::invalid::Invalid;
use crate::limits::{MAX_DURATION_NANOS, MAX_ID_BYTES, MAX_NAMES_IN_ERROR, MAX_ROLES};
use crate::resources::Resource;
use crate::task::{ContainerNeeds, Execution};
use crate::wire::{HasSecrets, convert, v1};
use crate::{
    AgentId, Capability, Carried, Command, CommandInfo, ExecutorId, ExecutorInfo, FrameworkId, FrameworkInfo,
    Resources, Role, SecretText, TaskId, TaskInfo, Uri,
};
use crate::{AgentInfo, Source, TaskState, TaskStatus};

fn invalid<T>(error: String) -> Result<T, Invalid> {
    Err(Invalid(error))
}

/// Shortens and escapes a text for an error message.
pub(crate) fn excerpt(text: &str) -> String {
    text.chars().take(80).flat_map(char::escape_debug).collect()
}

/// Validates an ID, which becomes the name of a directory: it must not be empty, longer than [`MAX_ID_BYTES`], `.` or
/// `..`, and must not contain slashes, backslashes or control characters.
///
/// `noun` names the kind of the ID in errors, such as `task`.
///
/// # Errors
/// If the ID violates one of these rules.
pub fn id(noun: &str, text: &str) -> Result<(), Invalid> {
    if text.is_empty() {
        return invalid(format!("The {noun} id is empty"));
    }
    if text.len() > MAX_ID_BYTES {
        return invalid(format!("The {noun} id '{}...' is longer than {MAX_ID_BYTES} bytes", excerpt(text)));
    }
    if matches!(text, "." | "..") {
        return invalid(format!("The {noun} id can't be '{text}'"));
    }
    if let Some(bad) = text.chars().find(|c| matches!(c, '/' | '\\') || c.is_control()) {
        let bad = bad.escape_debug();
        return invalid(format!("The {noun} id '{}' must not contain '{bad}'", excerpt(text)));
    }
    Ok(())
}

/// Validates the ID of a task. See [`id`].
///
/// # Errors
/// If the ID is invalid.
pub fn task_id(task_id: &TaskId) -> Result<(), Invalid> {
    id("task", task_id.as_str())
}

/// Validates the ID of an executor. See [`id`].
///
/// # Errors
/// If the ID is invalid.
pub fn executor_id(executor_id: &ExecutorId) -> Result<(), Invalid> {
    id("executor", executor_id.as_str())
}

/// Validates the ID of a framework. See [`id`].
///
/// # Errors
/// If the ID is invalid.
pub fn framework_id(framework_id: &FrameworkId) -> Result<(), Invalid> {
    id("framework", framework_id.as_str())
}

/// Validates the ID of an agent. See [`id`].
///
/// # Errors
/// If the ID is invalid.
pub fn agent_id(agent_id: &AgentId) -> Result<(), Invalid> {
    id("agent", agent_id.as_str())
}

/// Validates the name of a role: `*`, or components joined by `/`. A component must not be empty, `.`, `..` or `*`,
/// and must not start with `-`.
///
/// # Errors
/// If the name is invalid. Source of the messages: Mesos.
pub fn role(role: &Role) -> Result<(), Invalid> {
    if role.is_default() {
        return Ok(());
    }
    let text = role.as_str();
    if text.is_empty() {
        return invalid("Role names cannot be the empty string".into());
    }
    if text.len() > MAX_ID_BYTES {
        return invalid(format!("Role '{}...' is longer than {MAX_ID_BYTES} bytes", excerpt(text)));
    }
    let cannot = |rule: &str| invalid(format!("Role '{}' cannot {rule}", excerpt(text)));
    if text.starts_with('/') {
        return cannot("start with a slash");
    }
    if text.ends_with('/') {
        return cannot("end with a slash");
    }
    if text.contains("//") {
        return cannot("contain two adjacent slashes");
    }
    for part in text.split('/') {
        if matches!(part, "." | ".." | "*") {
            return cannot(&format!("include '{part}' as a component"));
        }
        let reason = if part.starts_with('-') {
            "it starts with a dash".into()
        } else if part.contains(['\t', '\n', '\x0b', '\x0c', '\r', ' ', '\x7f']) {
            "it contains backspace or whitespace".into()
        } else if let Some(bad) =
            part.chars().find(|c| c.is_whitespace() || c.is_control() || "\\()".contains(*c))
        {
            format!("it contains '{}'", bad.escape_debug())
        } else {
            continue;
        };
        return invalid(format!("Role component '{}' is invalid because {reason}", excerpt(part)));
    }
    Ok(())
}

/// Validates the resources of a task or an executor. GPUs must be a whole number, all values of a name must have the
/// same type and be either revocable or not, and reservations must have valid roles. [`task`] checks that there are
/// any resources.
///
/// # Errors
/// If a resource is invalid.
pub fn resources(resources: &Resources) -> Result<(), Invalid> {
    let gpus = resources.gpus();
    if !gpus.millis().is_multiple_of(WHOLE_GPU) {
        return invalid(format!("GPUs can't be shared: 'gpus' must be a whole number, not {gpus}"));
    }
    each_resource(resources)
}

/// Validates the resources of a task, which can have a part of a GPU if its plan names a shared device.
fn task_resources(task: &TaskInfo) -> Result<(), Invalid> {
    let has_share = || task.supervision.gpus.as_ref().is_some_and(|plan| plan.share.is_some());
    if is_part(task.resources.gpus()) && has_share() {
        each_resource(&task.resources)
    } else {
        resources(&task.resources)
    }
}

fn each_resource(resources: &Resources) -> Result<(), Invalid> {
    let mut first_of: BTreeMap<&str, &Resource> = BTreeMap::new();
    for resource in resources {
        let name = &*resource.name;
        crate::resources::name::check(name)
            .map_err(|error| Invalid(format!("A resource is invalid: {error}")))?;
        for reservation in &resource.reservations {
            role(&reservation.role)
                .map_err(|error| error.within(&format!("The resource '{name}' is invalid")))?;
        }
        let first = first_of.entry(name).or_insert(resource);
        if first.value.kind() != resource.value.kind() {
            return invalid(format!("The resource '{name}' has values of two types"));
        }
        if first.revocable != resource.revocable {
            return invalid(format!("The resource '{name}' cannot be both revocable and non-revocable"));
        }
    }
    Ok(())
}

/// Validates a command: it must have a program or a shell command, valid names of environment variables, output files
/// within the sandbox, and no NUL characters, which the kernel does not accept. An empty shell command is valid and
/// does nothing.
///
/// # Errors
/// If a part of the command is invalid.
pub fn command(command: &CommandInfo) -> Result<(), Invalid> {
    match &command.command {
        Command::Shell(text) => no_nul("The shell command", text)?,
        Command::Argv { path, arguments } => {
            if path.is_empty() {
                return invalid("The command is empty: set the program to execute".into());
            }
            no_nul("The program to execute", path)?;
            arguments.iter().try_for_each(|argument| no_nul("An argument of the command", argument))?;
        }
    }
    let plain = command.environment.0.iter().map(|(name, value)| (name, Some(value.as_str())));
    let secret = command.secrets.iter();
    let secret = secret.map(|secret| (&secret.name, secret.value.as_ref().map(SecretText::reveal)));
    for (name, value) in plain.chain(secret) {
        if name.is_empty() {
            return invalid("The name of an environment variable is empty".into());
        }
        if name.contains(['=', '\0']) {
            return invalid(format!(
                "The name of the environment variable '{}' must not contain '=' or NUL",
                excerpt(name)
            ));
        }
        no_nul(
            &format!("The value of the environment variable '{}'", excerpt(name)),
            value.unwrap_or_default(),
        )?;
    }
    if let Some(name) = &command.user {
        user(name)?;
    }
    command.uris.iter().try_for_each(uri)
}

fn no_nul(what: &str, text: &str) -> Result<(), Invalid> {
    if text.contains('\0') { invalid(format!("{what} must not contain NUL")) } else { Ok(()) }
}

/// Validates the name of a user.
///
/// # Errors
/// No user can have this name.
pub fn user(name: &str) -> Result<(), Invalid> {
    if name.is_empty() {
        return invalid("The user of the command is empty: leave it out to use the framework's".into());
    }
    if name.contains(|c: char| c.is_control() || matches!(c, ':' | '/')) {
        return invalid(format!(
            "The user '{}' must not contain ':', '/' or control characters",
            excerpt(name)
        ));
    }
    Ok(())
}

fn uri(uri: &Uri) -> Result<(), Invalid> {
    if uri.value.is_empty() {
        return invalid("A URI of the command is empty".into());
    }
    no_nul("A URI of the command", &uri.value)?;
    let Some(file) = &uri.output_file else { return Ok(()) };
    let outside = file.is_empty() || file.starts_with('/') || file.split('/').any(|part| part == "..");
    if outside || file.contains('\0') {
        return invalid(format!(
            "The output file '{}' of the URI '{}' must be a path within the sandbox, without '..'",
            excerpt(file),
            excerpt(&uri.value)
        ));
    }
    Ok(())
}

fn duration(what: &str, duration: Option<Duration>) -> Result<(), Invalid> {
    match duration {
        Some(duration) if duration.as_nanos() > u128::from(MAX_DURATION_NANOS) => {
            invalid(format!("The {what} is longer than {}", crate::notation::Span(duration)))
        }
        _ => Ok(()),
    }
}

/// Validates the description of an agent: it must have a host name and a valid ID, if any, and be no larger than
/// [`MAX_AGENT_BYTES`](crate::limits::MAX_AGENT_BYTES).
///
/// # Errors
/// If the description is invalid.
pub fn agent(agent: &AgentInfo) -> Result<(), Invalid> {
    if agent.hostname.is_empty() {
        return invalid("'AgentInfo.hostname' must not be empty".into());
    }
    agent.id.as_ref().map_or(Ok(()), agent_id)?;
    size::agent(agent)
}

/// Validates the description of a framework. It must have at least one role, and several only with
/// [`Capability::MultiRole`]. Roles, ID and failover timeout must be valid, and the description no larger than
/// [`MAX_FRAMEWORK_BYTES`](crate::limits::MAX_FRAMEWORK_BYTES).
///
/// # Errors
/// If the description is invalid.
pub fn framework(framework: &FrameworkInfo) -> Result<(), Invalid> {
    if framework.roles.is_empty() {
        return invalid("The framework has no role: set at least one ('*' is the default role)".into());
    }
    let multi_role = framework.can(Capability::MultiRole);
    if framework.roles.len() > 1 && !multi_role {
        return invalid(SEVERAL_ROLES.into());
    }
    framework.roles.iter().try_for_each(|role| framework_role(role, multi_role))?;
    if framework.roles.len() > MAX_ROLES {
        return invalid(format!("The framework has {} roles: at most {MAX_ROLES}", framework.roles.len()));
    }
    if let Some(id) = &framework.id {
        framework_id(id)?;
    }
    if !framework.user.is_empty() {
        user(&framework.user)?;
    }
    size::framework(framework)?;
    duration("failover timeout of the framework", Some(framework.failover_timeout))
}

/// The error for a framework that uses the field for several roles without the capability. Source: Mesos.
pub const SEVERAL_ROLES: &str =
    "'FrameworkInfo.roles' must not be set when the framework is not MULTI_ROLE capable";

/// Validates the name of a framework's role, or of one of its roles if it has the MULTI_ROLE capability.
///
/// # Errors
/// If the name is invalid. The error names the field of the framework's description.
pub fn framework_role(name: &Role, multi_role: bool) -> Result<(), Invalid> {
    role(name).map_err(|error| {
        error.within(if multi_role {
            "'FrameworkInfo.roles' contains invalid role"
        } else {
            "'FrameworkInfo.role' is not a valid role"
        })
    })
}

/// Returns the error for resources that are allocated to two roles. Source: Mesos, which names the second role first.
pub fn two_allocation_roles(one: &str, other: &str) -> Invalid {
    Invalid(format!(
        "The resources have multiple allocation roles ('{}' and '{}') but only one allocation role is allowed",
        excerpt(one),
        excerpt(other)
    ))
}

/// Validates suppressed roles: the framework must have all of them.
///
/// # Errors
/// If the framework does not have a role. Source of the message: Mesos.
pub fn suppressed_roles(framework: &FrameworkInfo, suppressed: &BTreeSet<Role>) -> Result<(), Invalid> {
    let unknown: Vec<String> = suppressed
        .difference(&framework.roles)
        .take(MAX_NAMES_IN_ERROR)
        .map(|role| excerpt(role.as_str()))
        .collect();
    if unknown.is_empty() {
        return Ok(());
    }
    let unknown = unknown.join(", ");
    invalid(format!("Suppressed roles {{ {unknown} }} are not contained in the set of roles"))
}

/// Validates the description of an executor: its ID, command, resources and grace period, and its size, at most
/// [`MAX_EXECUTOR_BYTES`](crate::limits::MAX_EXECUTOR_BYTES).
///
/// # Errors
/// If the description is invalid.
pub fn executor(executor: &ExecutorInfo) -> Result<(), Invalid> {
    executor_id(&executor.executor_id)?;
    size::executor(executor)?;
    if let Some(id) = &executor.framework_id {
        framework_id(id)?;
    }
    let location = || format!("The executor '{}' is invalid", executor.executor_id);
    if executor.is_default() {
        pod::default_executor(executor)?;
    } else {
        image::command(&executor.command, || executor.details().container)
            .map_err(|error| error.within(&location()))?;
    }
    resources(&executor.resources).map_err(|error| error.within(&location()))?;
    if let Some(details) = &executor.details {
        no_clear_secrets(details)?;
        unsupported::executor(&executor.details())?;
    }
    duration("shutdown grace period of the executor", executor.shutdown_grace_period)
}

/// Validates the description of a task.
///
/// It must have resources, either an executor or a command, and a supported container, and be no larger than
/// [`MAX_TASK_BYTES`](crate::limits::MAX_TASK_BYTES). The resources of the task and its executor must be valid
/// together.
///
/// # Errors
/// If the description is invalid.
pub fn task(task: &TaskInfo) -> Result<(), Invalid> {
    validate_task(task, task.executor.as_ref(), executor)
}

fn validate_task(
    task: &TaskInfo,
    task_executor: Option<&ExecutorInfo>,
    executor: impl Fn(&ExecutorInfo) -> Result<(), Invalid>,
) -> Result<(), Invalid> {
    task_id(&task.task_id)?;
    if let Some(problem) = &task.problem {
        return invalid(problem.clone());
    }
    agent_id(&task.agent_id)?;
    size::task(task)?;
    let default_executor = task_executor.filter(|executor| executor.is_default());
    if let Some(default_executor) = default_executor {
        executor(default_executor)?;
        pod::member(task)?;
    }
    match (task_executor.filter(|_| default_executor.is_none()), &task.command) {
        (Some(task_executor), None) => {
            executor(task_executor)?;
            let together: Resources = [&task.resources, &task_executor.resources].into_iter().sum();
            resources(&together)
                .map_err(|error| error.within("The task and its executor together are invalid"))?;
        }
        (None, Some(task_command)) => image::command(task_command, || task.details().container)
            .map_err(|error| error.within("The task's command is invalid"))?,
        (Some(_), Some(_)) => {
            return invalid("The task has both an executor and a command: set exactly one".into());
        }
        (None, None) => {
            return invalid("The task has neither an executor nor a command: set exactly one".into());
        }
    }
    if task.resources.is_empty() {
        return invalid("The task uses no resources: set some, such as cpus:0.1;mem:32".into());
    }
    task_resources(task).map_err(|error| error.within("The task's resources are invalid"))?;
    task.details.iter().try_for_each(no_clear_secrets)?;
    let fields = task.details();
    if !fields.limits.is_empty() {
        return invalid("'details' contains limits: use the task's field 'limits'".into());
    }
    checks(&fields)?;
    if default_executor.is_none() {
        unsupported::task(task, fields.container.as_ref(), task_executor.is_none())?;
    }
    duration("kill grace period of the task", task.kill_policy.and_then(|policy| policy.grace_period))?;
    instructions(task)?;
    duration("max completion time of the task", task.max_completion_time)
}

/// Validates the fields of a task that Mesos does not have.
fn instructions(task: &TaskInfo) -> Result<(), Invalid> {
    if task.supervision.gpus.as_ref().is_some_and(|plan| !plan.is_valid()) {
        return invalid(format!("The task names more than {MAX_MODELS} models of GPUs"));
    }
    let notice = task.execution.warning.map(|warning| warning.notice);
    if notice == Some(Duration::ZERO) {
        return invalid("The warning signal of the task must precede its time limit".into());
    }
    duration("notice of the warning signal", notice)?;
    duration("interval of the readiness check", task.execution.readiness.unready_interval)?;
    let is_custom = task.executor.as_ref().is_some_and(|executor| !executor.is_default());
    if is_custom && (*task.needs != ContainerNeeds::default() || task.execution != Execution::default()) {
        return invalid(
            "A task with a custom executor cannot have 'needs' or 'execution': remove them".into(),
        );
    }
    task.needs.options.validate()
}

/// Checks that the fields to be passed on contain no values of secrets, because records and pages have these fields.
fn no_clear_secrets<T: HasSecrets>(details: &Carried<T>) -> Result<(), Invalid> {
    let is_clear = details.read().secrets_mut().iter().any(|secret| secret.value.is_some());
    let error = "'details' contains the value of a secret: use 'set_details' for fields with secrets";
    if is_clear { invalid(error.into()) } else { Ok(()) }
}

/// Validates the checks of a task.
fn checks(task: &v1::TaskInfo) -> Result<(), Invalid> {
    let within = |what: &str, error: String| Invalid(error).within(&format!("Task uses invalid {what}"));
    if let Some(wire) = &task.check {
        convert::check(wire).map_err(|error| within("check", error.0))?;
    }
    if let Some(wire) = &task.health_check {
        convert::health_check(wire).map_err(|error| within("health check", error.0))?;
    }
    Ok(())
}

/// Checks a status update that an executor sends over HTTP.
///
/// # Errors
/// The update is not this executor's own, or lacks a uuid. Source of the texts: Mesos.
pub fn executor_update(
    framework_id: &FrameworkId,
    executor_id: &ExecutorId,
    status: &TaskStatus,
) -> Result<(), Invalid> {
    if status.uuid.is_none() {
        return Err("Expecting 'uuid' to be present".into());
    }
    if let Some(named) = status.executor_id.as_ref().filter(|named| *named != executor_id) {
        return Err(Invalid(format!(
            "ExecutorID in Call: {executor_id} does not match ExecutorID in TaskStatus: {named}"
        )));
    }
    if status.source != Source::Executor {
        return Err(Invalid(format!(
            "Received Call from executor {executor_id} of framework {framework_id} with invalid source, expecting \
             'SOURCE_EXECUTOR'"
        )));
    }
    if status.state == TaskState::Staging {
        return Err(Invalid(format!(
            "Received TASK_STAGING from executor {executor_id} of framework {framework_id} which is not allowed"
        )));
    }
    Ok(())
}
