//! Checks of launched tasks. Each error is a sentence that the framework's developer can act on.
//!
//! Resources are compared with their reservations, as in Mesos: a task that asks for unreserved resources gets no
//! reserved ones, so that these are left for the tasks that name them.

use std::collections::BTreeSet;
use std::fmt::{self, Display};

use protocol::limits::MAX_ID_BYTES;
use protocol::resources::{Reservation, ReservationKind};
use protocol::validate::Invalid;
use protocol::{CommandInfo, ExecutorInfo, Resource, Resources, Role, Scalar, TaskInfo};

use crate::core::agents::Agent;
use crate::core::frameworks::{Framework, NamedOwner};
use crate::core::limits::{MAX_REASON_CHARS, MIN_GROUP_CPUS, MIN_GROUP_MEM};

/// State that a launch is checked against.
#[derive(Clone, Copy, Debug)]
pub(super) struct LaunchContext<'a> {
    pub(super) framework: &'a Framework,
    pub(super) agent: &'a Agent,
    /// The role that the resources were offered to.
    pub(super) role: &'a Role,
    /// Resources of the accepted offers that no other task in the call has taken.
    pub(super) available: &'a Resources,
    /// Maximum number of tasks of the framework.
    pub(super) max_tasks: usize,
}

/// The resources for a task, taken from the available ones.
#[derive(Debug)]
pub(super) struct TaskResources {
    pub(super) task: Resources,
    /// Resources for a custom executor. Absent if there is none, or if it runs already.
    pub(super) executor: Option<Resources>,
}

/// Shortens an ID for an error message. Longer IDs are invalid, and the message may be sent for many tasks.
pub(super) fn truncated(id: &str) -> &str {
    prefix(id, MAX_ID_BYTES)
}

/// Shortens the reason for a rejection. It may quote the call, and is copied for each task.
pub(in crate::core) fn brief_reason(reason: &str) -> &str {
    prefix(reason, MAX_REASON_CHARS)
}

fn prefix(text: &str, chars: usize) -> &str {
    let end = text.char_indices().nth(chars).map(|(end, _)| end);
    end.and_then(|end| text.get(..end)).unwrap_or(text)
}

/// Checks a single task.
///
/// # Errors
/// The reason for the framework.
pub(super) fn task(context: LaunchContext<'_>, task: &TaskInfo) -> Result<TaskResources, Invalid> {
    common(context, task)?;
    protocol::validate::task(task)?;
    let new_executor = match &task.executor {
        Some(requested) if executor(context, requested)? => Some(requested),
        _ => None,
    };
    let LaunchContext { available, role, .. } = context;
    let executor = new_executor.map(|new_executor| new_executor.resources.clone());
    let total = task.resources.clone() + executor.clone().unwrap_or_default();
    if available.contains(&total) {
        if executor.is_some() {
            whole_disks(available, &task.resources)?;
        }
        return Ok(TaskResources { task: task.resources.clone(), executor });
    }
    let total = Allocated(&total, role);
    let available = Allocated(available, role);
    Err(Invalid(format!(
        "Total resources {total} required by task and its executor is more than available {available}"
    )))
}

/// Checks a part of a sum that is available: two halves of a volume or of a MOUNT disk add up to the whole.
fn whole_disks(available: &Resources, part: &Resources) -> Result<(), Invalid> {
    if available.contains(part) {
        Ok(())
    } else {
        Err(Invalid(
            "A persistent volume or a MOUNT disk cannot be divided between tasks and executors".to_owned(),
        ))
    }
}

/// Checks what single tasks and those in groups have in common.
fn common(context: LaunchContext<'_>, task: &TaskInfo) -> Result<(), Invalid> {
    let LaunchContext { framework, agent, role, max_tasks, .. } = context;
    if let Some(problem) = &task.problem {
        return Err(Invalid(problem.clone()));
    }
    if task.files.is_some() && !agent.version.writes_task_files() {
        return Err(Invalid(format!(
            "Task has files, which the agent of Apache Mesos on {} cannot write",
            agent.info.hostname
        )));
    }
    // A part occupies a device but counts only as that part, so a team's own framework could evade its quota.
    let may_share = || framework.info.planning && protocol::Owner::of(&[], &framework.info).team.is_default();
    let gpus = task.resources.gpus();
    if protocol::gpus::is_part(gpus) && !may_share() {
        return Err(Invalid(format!("GPUs can't be shared: 'gpus' must be a whole number, not {gpus}")));
    }
    if framework.tasks.contains_key(&task.task_id) {
        return Err(Invalid(format!("Task has duplicate ID: {}", task.task_id)));
    }
    if framework.unreachable.contains_key(&task.task_id) {
        return Err(Invalid(format!("Task reuses the ID of an unreachable task: {}", task.task_id)));
    }
    if framework.task_count(&NamedOwner::of(&task.labels)) >= max_tasks {
        return Err(Invalid(format!(
            "The framework has {max_tasks} tasks whose end it has not acknowledged: that is the most"
        )));
    }
    if task.agent_id != agent.id {
        return Err(Invalid(format!(
            "Task uses invalid agent {} while agent {} is expected",
            truncated(task.agent_id.as_str()),
            agent.id
        )));
    }
    if let Some(other) = task.allocated_to.as_ref().filter(|other| *other != role) {
        let other = truncated(other.as_str());
        return Err(Invalid(format!(
            "Invalid task resources: The resources have multiple allocation roles ('{role}' and '{other}') but \
             only one allocation role is allowed"
        )));
    }
    Ok(())
}

/// Checks the executor of a task: one that runs already must be the same. Returns whether it has to be
/// launched.
fn executor(context: LaunchContext<'_>, requested: &ExecutorInfo) -> Result<bool, Invalid> {
    let LaunchContext { framework, agent, .. } = context;
    if let Some(id) = requested.framework_id.as_ref().filter(|id| **id != framework.id) {
        return Err(Invalid(format!(
            "ExecutorInfo has an invalid FrameworkID (Actual: {id} vs Expected: {})",
            framework.id
        )));
    }
    let key = (framework.id.clone(), requested.executor_id.clone());
    match agent.executors.get(&key) {
        None => Ok(true),
        Some(running) if same_executor(&running.info, requested) => Ok(false),
        Some(_) => Err(Invalid(format!(
            "ExecutorInfo is not compatible with existing ExecutorInfo with same ExecutorID '{}'",
            requested.executor_id
        ))),
    }
}

/// The resources for a task group, taken from the available ones.
#[derive(Debug)]
pub(super) struct GroupResources {
    /// In the order of the tasks.
    pub(super) tasks: Vec<Resources>,
    /// Resources for the executor. Absent if it runs already.
    pub(super) executor: Option<Resources>,
}

/// Checks a task group.
///
/// # Errors
/// The reason for the framework.
pub(super) fn group(
    context: LaunchContext<'_>,
    requested: &ExecutorInfo,
    tasks: &[TaskInfo],
) -> Result<GroupResources, Invalid> {
    context.framework.check_room(tasks, context.max_tasks)?;
    let invalid_task = |task: &TaskInfo, reason: &str| {
        format!("Task '{}' is invalid: {reason}", truncated(task.task_id.as_str()))
    };
    // Whatever could not be read is missing below: the reason for that comes first.
    for task in tasks {
        if let Some(problem) = &task.problem {
            return Err(Invalid(invalid_task(task, problem)));
        }
    }
    protocol::validate::group(requested, tasks)?;
    protocol::validate::executor(requested)?;
    let mut named = BTreeSet::new();
    for task in tasks {
        let invalid = |reason: String| invalid_task(task, &reason);
        common(context, task).map_err(|error| invalid(error.0))?;
        if !named.insert(&task.task_id) {
            return Err(Invalid(invalid(format!("Task has duplicate ID: {}", task.task_id))));
        }
        // Either the task has a command, or its executor knows what to run.
        protocol::validate::group_member(task, requested).map_err(|error| invalid(error.0))?;
        if task.executor.as_ref().is_some_and(|own| !same_executor(own, requested)) {
            return Err(Invalid(format!(
                "The `ExecutorInfo` of task '{}' is different from executor '{}'",
                task.task_id, requested.executor_id
            )));
        }
    }
    let is_new = executor(context, requested)?;
    validate_group_executor(requested)?;
    let LaunchContext { available, role, .. } = context;
    let executor = is_new.then(|| requested.resources.clone());
    let total = tasks.iter().map(|task| &task.resources).chain(&executor).sum();
    if available.contains(&total) {
        tasks.iter().try_for_each(|task| whole_disks(available, &task.resources))?;
        let tasks = tasks.iter().map(|task| task.resources.clone()).collect();
        return Ok(GroupResources { tasks, executor });
    }
    let total = Allocated(&total, role);
    let available = Allocated(available, role);
    Err(Invalid(format!(
        "Total resources {total} required by task group and its executor are more than available {available}"
    )))
}

/// Checks the minimum resources of an executor for task groups. Source: Mesos.
fn validate_group_executor(requested: &ExecutorInfo) -> Result<(), Invalid> {
    let id = &requested.executor_id;
    let amount_of = |name: &str, unit: &str| {
        let amount = requested.resources.scalar(name);
        let text = if amount == Scalar::default() { "None".to_owned() } else { format!("{amount}{unit}") };
        (amount, text)
    };
    let (cpus, text) = amount_of("cpus", "");
    if cpus < MIN_GROUP_CPUS {
        return Err(Invalid(format!(
            "Executor '{id}' uses less CPUs ({text}) than the minimum required ({MIN_GROUP_CPUS})"
        )));
    }
    let (mem, text) = amount_of("mem", "MB");
    if mem < MIN_GROUP_MEM {
        return Err(Invalid(format!(
            "Executor '{id}' uses less memory ({text}) than the minimum required ({MIN_GROUP_MEM}MB)"
        )));
    }
    if amount_of("disk", "").0 == Scalar::default() {
        return Err(Invalid(format!("Executor '{id}' uses no disk")));
    }
    Ok(())
}

/// Resources and the role that they are allocated to, in Mesos's format.
struct Allocated<'a>(&'a Resources, &'a Role);

impl Display for Allocated<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self(resources, role) = self;
        if resources.is_empty() {
            return f.write_str("{}");
        }
        for (index, resource) in resources.iter().enumerate() {
            let between = if index > 0 { "; " } else { "" };
            write!(f, "{between}{}(allocated: {role})", resource.name)?;
            if !resource.reservations.is_empty() {
                let one = |reservation: &Reservation| {
                    let kind = match reservation.kind {
                        ReservationKind::Static => "STATIC",
                        ReservationKind::Dynamic => "DYNAMIC",
                    };
                    let principal = reservation.principal.iter().map(|principal| format!(",{principal}"));
                    format!("({kind},{}{})", reservation.role, principal.collect::<String>())
                };
                let all: Vec<_> = resource.reservations.iter().map(one).collect();
                write!(f, "(reservations: [{}])", all.join(","))?;
            }
            let plain = Resource { reservations: Vec::new(), revocable: false, ..resource.clone() };
            let plain = Resources::from(plain).to_string();
            let value = plain.strip_prefix(&*resource.name).unwrap_or(&plain);
            write!(f, "{}{value}", if resource.revocable { "{REV}" } else { "" })?;
        }
        Ok(())
    }
}

/// Reports whether two commands are equal. Records of running executors have no values of secrets.
fn same_command(one: &CommandInfo, other: &CommandInfo) -> bool {
    if one.secrets.is_empty() || other.secrets.is_empty() {
        return one == other;
    }
    let [one, other] = [one, other].map(|command| {
        let mut command = command.clone();
        command.remove_secret_values();
        command
    });
    one == other
}

/// Reports whether two descriptions are of the same executor. The master sets `framework_id`.
fn same_executor(running: &ExecutorInfo, requested: &ExecutorInfo) -> bool {
    let ExecutorInfo {
        executor_id,
        framework_id: _,
        command,
        resources,
        name,
        data,
        shutdown_grace_period,
        labels,
        details,
        // Records have no values.
        details_secrets: _,
    } = running;
    *executor_id == requested.executor_id
        && same_command(command, &requested.command)
        && *name == requested.name
        && *data == requested.data
        && *shutdown_grace_period == requested.shutdown_grace_period
        && *labels == requested.labels
        && *details == requested.details
        && *resources == requested.resources
}
