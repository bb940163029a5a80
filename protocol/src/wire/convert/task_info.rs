//! Conversion of tasks as frameworks describe them.

use super::executor_info::executor_role;
use super::secret::secrets;
use super::{
    allocated_to, command, command_to_wire, duration, duration_to_wire, executor_info, executor_info_to_wire,
    kill_policy, kill_policy_to_wire, labels, labels_to_wire, resources, resources_to_wire,
};
use crate::validate::Invalid;
use crate::wire::v1;
use crate::{CarriedSecrets, CommandInfo, ExecutorInfo, ResourceLimits, Resources, Role, TaskInfo};

/// The first reason why a task cannot run as described.
#[derive(Default)]
struct Problem(Option<String>);

impl Problem {
    fn note(&mut self, why: impl Into<String>) {
        self.0.get_or_insert_with(|| why.into());
    }

    /// Returns the value, or records the error and returns a default.
    fn or_note<T: Default>(&mut self, value: Result<T, Invalid>, place: &str) -> T {
        value.unwrap_or_else(|why| {
            self.note(format!("{place}: {why}"));
            T::default()
        })
    }
}

/// Converts a task. Container, checks and discovery are passed on. If a field is invalid or not
/// supported, the task's [`problem`](TaskInfo::problem) is the first reason in the order of Mesos's
/// validation.
pub fn task_info(info: v1::TaskInfo) -> TaskInfo {
    let mut problem = Problem::default();
    let negative = |span: Option<v1::DurationInfo>| span.is_some_and(|span| span.nanoseconds < 0);
    if negative(info.kill_policy.and_then(|policy| policy.grace_period)) {
        problem.note("Task's 'kill_policy.grace_period' must be non-negative");
    }
    if negative(info.max_completion_time) {
        problem.note("Task's `max_completion_time` must be non-negative");
    }
    let resources: Resources =
        problem.or_note(resources(&info.resources), "Task uses invalid resources: Invalid resources");
    let mut role = problem.or_note(allocated_to(&info.resources), "Invalid task resources");
    let command = info.command.map(|wire| {
        command(wire).unwrap_or_else(|why| {
            problem.note(format!("Task's `CommandInfo` is invalid: {why}"));
            CommandInfo::argv("", [""; 0])
        })
    });
    let executor = info.executor.map(|wire| custom_executor(wire, &mut role, &mut problem));
    let mut details = v1::TaskInfo {
        container: info.container,
        health_check: info.health_check,
        check: info.check,
        discovery: info.discovery,
        ..Default::default()
    };
    if let Err(why) = secrets(&mut details) {
        problem.note(why);
    }
    let limits = ResourceLimits::parse(&info.limits).map_err(|why| problem.note(why)).unwrap_or_default();
    let (details, details_secrets) = CarriedSecrets::split(details);
    TaskInfo {
        name: info.name,
        task_id: info.task_id.into(),
        agent_id: info.agent_id.into(),
        resources,
        limits,
        executor,
        command,
        data: info.data.unwrap_or_default(),
        kill_policy: info.kill_policy.map(kill_policy),
        max_completion_time: info.max_completion_time.and_then(duration),
        labels: labels(info.labels),
        allocated_to: role,
        details,
        details_secrets,
        files: Default::default(),
        supervision: Default::default(),
        needs: Box::default(),
        execution: Default::default(),
        refusal: None,
        problem: problem.0,
    }
}

/// Converts the executor of a task, and takes the role from its resources if the task names none.
fn custom_executor(wire: v1::ExecutorInfo, role: &mut Option<Role>, problem: &mut Problem) -> ExecutorInfo {
    if matches!(wire.r#type(), v1::executor_info::Type::Default) {
        problem.note("'ExecutorInfo.type' must be 'CUSTOM'");
    }
    match executor_role(allocated_to(&wire.resources), role.as_ref()) {
        Ok(own) => *role = role.take().or(own),
        Err(why) => problem.note(why),
    }
    let (executor, why) = executor_info(wire);
    if let Some(why) = why {
        problem.note(why);
    }
    executor
}

/// Converts a task to Mesos's message, including the fields that were passed on, but without its problem.
pub fn task_info_to_wire(info: &TaskInfo, refined: bool) -> v1::TaskInfo {
    let role = info.allocated_to.as_ref();
    let details = info.details();
    v1::TaskInfo {
        name: info.name.clone(),
        task_id: (&info.task_id).into(),
        agent_id: (&info.agent_id).into(),
        resources: resources_to_wire(&info.resources, role, refined),
        executor: info.executor.as_ref().map(|executor| executor_info_to_wire(executor, role, refined)),
        command: info.command.as_ref().map(command_to_wire).or(details.command.clone()),
        kill_policy: info.kill_policy.map(kill_policy_to_wire),
        data: (!info.data.is_empty()).then(|| info.data.clone()),
        labels: labels_to_wire(&info.labels),
        max_completion_time: info.max_completion_time.map(duration_to_wire),
        limits: info.limits.to_wire(),
        ..details
    }
}
