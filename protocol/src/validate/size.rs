//! Estimates the memory that descriptions use: their texts, their data and the elements of their lists, without
//! encoding them. The resources of agents are included; those of tasks have their own limits.

use std::collections::BTreeMap;

use super::{Invalid, invalid};
use crate::limits::{
    MAX_AGENT_BYTES, MAX_EXECUTOR_BYTES, MAX_FRAMEWORK_BYTES, MAX_GROUP_BYTES, MAX_TASK_BYTES,
};
use crate::resources::{Disk, DiskSource, Value};
use crate::{
    AgentInfo, AttributeValue, Carried, Command, CommandInfo, ExecutorInfo, FrameworkInfo, Label, Resource,
    Resources, Scalar, Task, TaskInfo, TaskStatus,
};

/// Returns the size of a list: the elements themselves, which may be empty, and the memory that they refer to.
fn list<'a, T: 'a>(elements: impl IntoIterator<Item = &'a T>, referenced: impl Fn(&T) -> usize) -> usize {
    elements.into_iter().map(|element| size_of::<T>() + referenced(element)).sum()
}

fn text(text: Option<&String>) -> usize {
    text.map_or(0, String::len)
}

fn labels(labels: &[Label]) -> usize {
    list(labels, |label| label.key.len() + text(label.value.as_ref()))
}

/// Returns the encoded size of instructions, unless they are the defaults.
fn instructions<T: Default + PartialEq + serde::Serialize>(value: &T) -> usize {
    if *value == T::default() { 0 } else { libactor_codec::message_size(value) }
}

fn command(command: &CommandInfo) -> usize {
    let executed = match &command.command {
        Command::Shell(shell) => shell.len(),
        Command::Argv { path, arguments } => path.len() + list(arguments, String::len),
    };
    executed
        + list(&command.environment.0, |(name, value)| name.len() + value.len())
        + list(&command.secrets, |secret| {
            secret.name.len()
                + text(secret.reference.as_ref())
                + secret.value.as_ref().map_or(0, |value| value.reveal().len())
        })
        + list(&command.uris, |uri| uri.value.len() + text(uri.output_file.as_ref()))
        + text(command.user.as_ref())
}

/// Estimates the size of a framework's description, in bytes.
pub fn framework_size(framework: &FrameworkInfo) -> usize {
    let alternatives = |filters: &Vec<BTreeMap<String, Scalar>>| {
        list(filters, |amounts| amounts.keys().map(|name| size_of::<(String, Scalar)>() + name.len()).sum())
    };
    framework.user.len()
        + framework.name.len()
        + framework
            .offer_filters
            .iter()
            .map(|(role, all)| role.as_str().len() + alternatives(all))
            .sum::<usize>()
        + list(&framework.roles, |role| role.as_str().len())
        + text(framework.hostname.as_ref())
        + text(framework.principal.as_ref())
        + text(framework.webui_url.as_ref())
        + labels(&framework.labels)
}

/// Estimates the size of an executor's description without its resources, in bytes.
pub fn executor_size(executor: &ExecutorInfo) -> usize {
    command(&executor.command)
        + text(executor.name.as_ref())
        + executor.data.len()
        + labels(&executor.labels)
        + executor.details.as_ref().map_or(0, Carried::len)
        + executor.details_secrets.len()
}

fn task_size(task: &TaskInfo) -> usize {
    task.name.len()
        + task.command.as_ref().map_or(0, command)
        + task.data.len()
        + labels(&task.labels)
        + instructions(&task.supervision)
        + task.details.as_ref().map_or(0, Carried::len)
        + task.details_secrets.len()
        + task.files.as_deref().map_or(0, crate::task_files::TaskFiles::size)
        + size_of_val(&*task.needs)
        + instructions(&*task.needs)
        + instructions(&task.execution)
}

/// Estimates the size of a task's record with its statuses, in bytes.
pub fn task_record_size(task: &Task) -> usize {
    let status = |status: &TaskStatus| {
        let steps = status.usage.as_ref().and_then(|usage| usage.steps.as_ref());
        text(status.message.as_ref())
            + status.data.len()
            + steps.map_or(0, |steps| list(&steps.records, |step| step.name.len() + step.hosts.len()))
            + labels(&status.labels)
            + list(&status.images, |image| {
                image.name.len()
                    + image.digest.len()
                    + image.unmounted_volumes.iter().map(String::len).sum::<usize>()
            })
            + status.details.as_ref().map_or(0, Carried::len)
    };
    size_of::<Task>()
        + task.name.len()
        + labels(&task.labels)
        + instructions(&task.supervision)
        + task.nested_needs.as_deref().map_or(0, instructions)
        + list(&task.statuses, status)
        + task.details.as_ref().map_or(0, Carried::len)
}

/// Estimates the size of resources, in bytes.
pub fn resources_size(resources: &Resources) -> usize {
    let value = |value: &Value| match value {
        Value::Scalar(_) => 0,
        Value::Ranges(ranges) => ranges.len() * size_of::<(u64, u64)>(),
        Value::Set(names) => list(names, String::len),
    };
    let reservations = |resource: &Resource| {
        list(&resource.reservations, |one| {
            one.role.as_str().len() + text(one.principal.as_ref()) + labels(&one.mesos_labels())
        })
    };
    let disk = |disk: &Disk| {
        let root = match &disk.source {
            Some(DiskSource::Path { root } | DiskSource::Mount { root }) => root.len(),
            None => 0,
        };
        let volume = disk.volume.as_ref().map_or(0, |volume| {
            volume.id.len() + volume.container_path.len() + text(volume.principal.as_ref())
        });
        size_of::<Disk>() + root + volume
    };
    let resource = |resource: &Resource| {
        size_of::<Resource>()
            + resource.name.len()
            + reservations(resource)
            + resource.disk.as_deref().map_or(0, disk)
            + value(&resource.value)
    };
    resources.iter().map(resource).sum()
}

fn agent_size(agent: &AgentInfo) -> usize {
    agent.hostname.len()
        + agent.domain.as_ref().map_or(0, |domain| domain.region.len() + domain.zone.len())
        + resources_size(&agent.resources)
        + list(&*agent.attributes.0, |attribute| {
            attribute.name.len()
                + match &attribute.value {
                    AttributeValue::Scalar(_) => 0,
                    AttributeValue::Ranges(ranges) => ranges.len() * size_of::<(u64, u64)>(),
                    AttributeValue::Text(text) => text.len(),
                }
        })
}

fn check_size(subject: &str, bytes: usize, maximum: usize, advice: &str) -> Result<(), Invalid> {
    if bytes <= maximum {
        return Ok(());
    }
    invalid(format!(
        "The description of the {subject} has {bytes} bytes: at most {maximum}; shorten {advice}"
    ))
}

pub(super) fn framework(framework: &FrameworkInfo) -> Result<(), Invalid> {
    check_size("framework", framework_size(framework), MAX_FRAMEWORK_BYTES, "its texts, roles or labels")
}

pub(super) fn agent(agent: &AgentInfo) -> Result<(), Invalid> {
    check_size("agent", agent_size(agent), MAX_AGENT_BYTES, "its attributes or resources")
}

pub(super) fn executor(executor: &ExecutorInfo) -> Result<(), Invalid> {
    let advice = "its command, data or labels, or have its data fetched";
    check_size("executor", executor_size(executor), MAX_EXECUTOR_BYTES, advice)
}

pub(super) fn task(task: &TaskInfo) -> Result<(), Invalid> {
    let advice = "its command, data or labels, or have its data fetched";
    check_size("task", task_size(task), MAX_TASK_BYTES, advice)
}

pub(super) fn group(executor: &ExecutorInfo, tasks: &[TaskInfo]) -> Result<(), Invalid> {
    let each = executor_size(executor);
    let bytes = tasks.iter().map(|task| each + task_size(task)).sum();
    check_size("group, with its executor for each task,", bytes, MAX_GROUP_BYTES, "it, or launch fewer tasks")
}
