//! Finds the tasks of all frameworks by the names that people type.

use std::collections::{BTreeMap, BTreeSet};

use jobs::report::TaskReport;
use protocol::AgentId;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::commands::CommandError;
use crate::commands::job::JobsClient;
use crate::commands::leader::get;
use crate::exit::{self, not_found, usage};
use crate::flags::{Flag, FlagKind};
use crate::master_client::{MasterClient, TaskSandbox, query};
use crate::output::Listing;
use crate::output::units::{age, cell, date, megabytes, resources};

pub const FRAMEWORK_FLAG: Flag =
    Flag::new("framework", FlagKind::Text("FRAMEWORK"), "Only tasks of this framework");

/// States of tasks that may still be running.
const ACTIVE_STATES: [&str; 5] =
    ["TASK_STAGING", "TASK_STARTING", "TASK_RUNNING", "TASK_KILLING", "TASK_UNREACHABLE"];

/// A task as `/tasks/find` describes it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct TaskEntry {
    pub id: String,
    pub state: String,
    /// Name of the job that has launched the task.
    pub job: Option<String>,
    pub framework_id: String,
    pub executor_id: String,
    pub agent_id: String,
    /// Address of the agent as `ip:port`, while it is registered.
    pub agent_address: Option<String>,
    /// ID of the container with its parents, as the agent's API expects it. Null until the task has started.
    pub container_id: Value,
    /// Virtual path of the sandbox on the agent.
    sandbox: String,
    /// Fields that are only shown.
    #[serde(flatten)]
    pub details: Value,
    /// Absent if no job lists the task, or the jobs were not asked.
    #[serde(skip)]
    pub history: Option<TaskHistory>,
}

/// The facts about a task that only its job has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TaskHistory {
    /// Number of the service's instance, or index in the array.
    pub index: u32,
    pub failed: bool,
    /// Whether the task belongs to the job or run that the name stands for now, and not to an earlier one.
    pub is_current: bool,
}

/// The place in a job that successive tasks fill.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Instance<'a> {
    pub index: u32,
    /// Empty for the main task of a job. Otherwise it distinguishes the tasks with this index.
    pub member: &'a str,
}

impl TaskEntry {
    pub fn is_of_current_job(&self) -> bool {
        self.history.is_some_and(|history| history.is_current)
    }

    /// Returns the place of the task. Tasks without a job share one only if they have the same ID.
    pub fn instance(&self) -> Instance<'_> {
        match &self.history {
            // The ID of a sidecar starts with that of its main task, which is also that of the executor.
            Some(history) => Instance {
                index: history.index,
                member: self.id.strip_prefix(&self.executor_id).unwrap_or(&self.id),
            },
            None => Instance { index: 0, member: &self.id },
        }
    }

    pub fn is_active(&self) -> bool {
        ACTIVE_STATES.contains(&self.state.as_str())
    }

    fn is_named(&self, name: &str) -> bool {
        self.id == name || self.job.as_deref() == Some(name) || self.details["name"] == name
    }

    fn of_history(job: &str, task: TaskReport) -> Self {
        let TaskReport { id, state, framework_id, agent_id, host, message, started_at, ended_at, .. } = task;
        Self {
            sandbox: format!("/frameworks/{framework_id}/executors/{id}/runs/latest"),
            details: json!({ "host": host, "message": message, "started_at": started_at, "ended_at": ended_at }),
            executor_id: id.clone(),
            job: Some(job.to_owned()),
            agent_address: None,
            container_id: Value::Null,
            history: None,
            id,
            state,
            framework_id,
            agent_id,
        }
    }

    /// Returns the state as tables show it.
    pub fn short_state(&self) -> String {
        match self.state.as_str() {
            "TASK_RUNNING" if self.details["healthy"] == false => "unhealthy".to_owned(),
            state => state.trim_start_matches("TASK_").to_lowercase(),
        }
    }

    /// Returns the location of the task's files. An agent lists only recent sandboxes, but finds all for the master.
    pub fn sandbox(&self) -> TaskSandbox {
        TaskSandbox {
            framework_id: self.framework_id.clone(),
            task_id: self.id.clone(),
            agent_id: self.agent_id.clone(),
            agent: self.agent_address.clone().filter(|_| self.is_active()),
            path: self.sandbox.clone(),
        }
    }
}

/// Selects tasks. Absent fields select all.
#[derive(Clone, Copy, Debug, Default)]
pub struct TaskSelector<'a> {
    /// ID, job or name of tasks, or the start of their IDs.
    pub name: Option<&'a str>,
    pub framework: Option<&'a str>,
    pub agent: Option<&'a str>,
    /// Whether tasks that have ended are included.
    pub all: bool,
    pub limit: Option<usize>,
}

/// Returns the selected tasks, the newest first.
pub async fn search(
    client: &mut MasterClient,
    selector: TaskSelector<'_>,
) -> Result<Vec<TaskEntry>, CommandError> {
    let TaskSelector { name, framework, agent, all, limit } = selector;
    let limit = limit.map(|limit| limit.to_string());
    let parameters = [
        ("name", name),
        ("framework", framework),
        ("agent", agent),
        ("all", all.then_some("true")),
        ("limit", limit.as_deref()),
    ];
    let parameters: Vec<_> =
        parameters.into_iter().filter_map(|(name, value)| Some((name, value?))).collect();
    let mut page = get(client, &query("/tasks/find", &parameters), "cannot list the tasks").await?;
    let tasks = serde_json::from_value(page.get_mut("tasks").map(Value::take).unwrap_or_default());
    let tasks: Vec<TaskEntry> =
        tasks.map_err(|error| format!("cannot list the tasks: {error}; upgrade the masters"))?;
    if let Some(name) = agent {
        check_agent_name(name, tasks.iter().map(|task| task.agent_id.as_str()))?;
    }
    Ok(tasks)
}

/// Returns the tasks that a name means, the newest first. An ID has precedence over the names of other tasks. Without `all`,
/// tasks that have ended count only if none is active, and not if they belong to an earlier job of this name.
///
/// # Errors
/// No task has this name.
pub async fn find(
    client: &mut MasterClient,
    name: &str,
    framework: Option<&str>,
    all: bool,
) -> Result<Vec<TaskEntry>, CommandError> {
    if name.is_empty() {
        return Err(usage("the name of the task is empty"));
    }
    let mut tasks =
        search(client, TaskSelector { name: Some(name), framework, all: true, ..TaskSelector::default() })
            .await?;
    if all || !tasks.iter().any(|task| task.is_active() && task.is_named(name)) {
        add_history(client, name, framework, &mut tasks).await?;
    }
    if !all && tasks.iter().any(TaskEntry::is_active) {
        tasks.retain(TaskEntry::is_active);
    } else if !all && tasks.iter().any(TaskEntry::is_of_current_job) {
        tasks.retain(TaskEntry::is_of_current_job);
    }
    if tasks.iter().any(|task| task.id == name) {
        tasks.retain(|task| task.id == name);
    }
    match tasks.is_empty() {
        true => Err(not_found(format!("unknown task '{name}'; 'meseta ps --all' lists all tasks"))),
        false => Ok(tasks),
    }
}

/// Adds the tasks that only the history of jobs has: a master forgets ended tasks sooner, and does not know the names of runs.
async fn add_history(
    client: &MasterClient,
    name: &str,
    framework: Option<&str>,
    tasks: &mut Vec<TaskEntry>,
) -> Result<(), CommandError> {
    // The tasks of other frameworks must not depend on the scheduler of jobs.
    let mut jobs = JobsClient::from(if tasks.is_empty() { client.clone() } else { client.without_retries() });
    let history: BTreeMap<String, Vec<TaskReport>> = match jobs.get("/jobs/tasks", name).await {
        Err(error) if !tasks.is_empty() || exit::status_of(&error) == exit::NOT_FOUND => return Ok(()),
        history => history?,
    };
    if history.contains_key(name) && framework.is_none() {
        // The name of a job does not stand for the start of other jobs' tasks.
        tasks.retain(|task| task.is_named(name));
    }
    // A scheduled job lists the tasks of its last run, and each run its own.
    let of_last_run: Option<BTreeSet<String>> =
        history.get(name).map(|reports| reports.iter().map(|report| report.id.clone()).collect());
    let mut listed: BTreeSet<String> = tasks.iter().map(|task| task.id.clone()).collect();
    let mut histories = BTreeMap::new();
    for (job, reports) in history {
        for report in reports.into_iter().filter(|task| framework.is_none_or(|id| task.framework_id == id)) {
            let is_current =
                !report.earlier && of_last_run.as_ref().is_none_or(|ids| ids.contains(&report.id));
            histories.insert(
                report.id.clone(),
                TaskHistory { index: report.index, failed: report.failed, is_current },
            );
            if listed.insert(report.id.clone()) {
                tasks.push(TaskEntry::of_history(&job, report));
            }
        }
    }
    for task in tasks.iter_mut() {
        task.history = histories.get(&task.executor_id).copied();
    }
    let start = |task: &TaskEntry| task.details["started_at"].as_f64().unwrap_or(f64::MAX);
    tasks.sort_by(|one, other| start(other).total_cmp(&start(one)));
    Ok(())
}

/// Returns the only active task that a name means, or else the newest one that has ended.
///
/// # Errors
/// No task has this name, several active ones have it, or it means several instances that have ended.
pub async fn find_one(
    client: &mut MasterClient,
    name: &str,
    framework: Option<&str>,
) -> Result<TaskEntry, CommandError> {
    let mut tasks = find(client, name, framework, false).await?;
    if !tasks[0].is_active() {
        tasks = newest_of_each_instance(tasks);
    }
    if tasks.len() > 1 {
        return Err(usage(ambiguity(name, &tasks)));
    }
    Ok(tasks.swap_remove(0))
}

/// Removes the tasks that newer ones have replaced, and the sidecars of jobs. `tasks` has the newest first.
pub fn newest_of_each_instance(tasks: Vec<TaskEntry>) -> Vec<TaskEntry> {
    let is_sidecar = |task: &TaskEntry| task.history.is_some() && !task.instance().member.is_empty();
    let has_others = !tasks.iter().all(is_sidecar);
    let mut instances = BTreeSet::new();
    let newest =
        tasks.iter().filter(|task| !(has_others && is_sidecar(task)) && instances.insert(task.instance()));
    newest.cloned().collect()
}

/// Explains that a name means several tasks.
pub fn ambiguity(name: &str, tasks: &[TaskEntry]) -> String {
    let same_id = tasks.iter().all(|task| task.id == name);
    let names: Vec<&str> =
        tasks.iter().take(5).map(|task| if same_id { &*task.framework_id } else { &*task.id }).collect();
    let (count, more) = (tasks.len(), if tasks.len() > names.len() { ", ..." } else { "" });
    match same_id {
        true => format!(
            "{count} frameworks have a task '{name}' ({}{more}); select one with --framework",
            names.join(", ")
        ),
        false => {
            format!("'{name}' matches {count} tasks ({}{more}); give one of these IDs", names.join(", "))
        }
    }
}

/// Returns the short form of an agent's ID, which commands accept in its place.
pub fn short_agent_id(id: &str) -> String {
    AgentId::from(id).abbreviated()
}

/// Checks that a name such as `S0` does not stand for several of these agents. Agents from Mesos or from older versions can have
/// the same number.
pub fn check_agent_name<'a>(name: &str, ids: impl Iterator<Item = &'a str>) -> Result<(), CommandError> {
    let named: BTreeSet<AgentId> = ids.map(AgentId::from).filter(|id| id.is_named(name)).collect();
    if named.len() < 2 {
        return Ok(());
    }
    let examples: Vec<String> = named.iter().take(5).map(AgentId::abbreviated).collect();
    Err(usage(format!(
        "'{name}' matches {} agents, such as {}; give more of the ID",
        named.len(),
        examples.join(", ")
    )))
}

pub fn listing(tasks: &[TaskEntry]) -> Listing {
    let wide = ["JOB", "ROLE", "USER", "RESOURCES", "STARTED", "ENDED", "MESSAGE"];
    let mut listing =
        Listing::new(&["ID", "STATE", "AGE", "HOST", "AGENT", "CPUS", "MEM", "FRAMEWORK"], &wide);
    for task in tasks {
        let json = json!(task);
        let (text, time) = (|name: &str| cell(&json[name]), |name: &str| json[name].as_f64());
        let amounts = &json["resources"];
        let cells = [
            text("id"),
            task.short_state(),
            age(time("started_at")),
            text("host"),
            short_agent_id(&task.agent_id),
            cell(&amounts["cpus"]),
            megabytes(&amounts["mem"]),
            text("framework"),
            text("job"),
            text("role"),
            text("user"),
            resources(amounts),
            date(time("started_at")),
            date(time("ended_at")),
            text("message"),
        ];
        listing.push(cells, json);
    }
    listing
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn number_of_two_agents_is_rejected() {
        let ids = ["6a9d0d6e-2f0a-4d2c-8f3c-1d6f1e1c2b3a-S0", "3f9d808c-2f0a-4d2c-8f3c-1d6f1e1c2b3a-S0"];
        let error = check_agent_name("S0", ids.into_iter()).unwrap_err().to_string();
        assert!(error.contains("2 agents, such as 3f9d808c-S0, 6a9d0d6e-S0"), "{error}");
        check_agent_name(&short_agent_id(ids[0]), ids.into_iter()).unwrap();
        check_agent_name("S0", [ids[0], ids[0]].into_iter()).unwrap();
    }
}
