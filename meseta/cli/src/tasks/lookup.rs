//! Finds the tasks of all frameworks by the names that people type.
//!
//! [`NamedTasks::current`] is the one rule for the tasks that a name stands for. Commands only narrow it.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Context as _;
use api::ErrorCode;
use api::jobs::{JobId, JobTasks, SidecarReport, TaskReport};
use api::mesos::Amounts;
use api::tasks::{FoundTask, TaskQuery};
use clap::Args;
use client::{Client, TaskSandbox};
use protocol::{AgentId, FrameworkId, TaskId, TaskState};

use super::application::find_member;
use crate::exit::{not_found, usage};

/// Number of IDs that a message lists as examples.
const EXAMPLES: usize = 5;

/// The flag that tells apart tasks of several frameworks with the same ID.
#[derive(Clone, Debug, Default, Args)]
pub struct FrameworkArg {
    /// Match only this framework's tasks
    #[arg(long, value_name = "FRAMEWORK")]
    pub(super) framework: Option<String>,
}

/// Returns whether a task in this state may still be running.
pub(super) fn is_active(state: TaskState) -> bool {
    matches!(
        state,
        TaskState::Staging
            | TaskState::Starting
            | TaskState::Running
            | TaskState::Killing
            | TaskState::Unreachable
    )
}

/// Returns a state as tables show it, such as `running`.
pub(super) fn short_state(state: TaskState) -> String {
    state.name().trim_start_matches("TASK_").to_lowercase()
}

/// Splits a name such as `sweep.3`, with which the IDs of tasks start, into the job and the index.
pub(super) fn split_index(name: &str) -> Option<(&str, u32)> {
    let (job, index) = name.rsplit_once('.')?;
    Some((job, index.parse().ok()?))
}

/// Returns the virtual path of the sandbox of a job's task. In a pod, `member` selects one of the containers.
pub(super) fn sandbox_path(framework_id: &FrameworkId, task_id: &TaskId, member: Option<&TaskId>) -> String {
    let below = member.map(|id| format!("/tasks/{id}")).unwrap_or_default();
    format!("/frameworks/{framework_id}/executors/{task_id}/runs/latest{below}")
}

/// A task, with the facts that the master and its job have about it.
#[derive(Clone, Debug)]
pub(super) struct TaskEntry {
    pub(super) task: FoundTask,
    /// Absent if no job with the requested name lists the task.
    pub(super) history: Option<TaskHistory>,
}

/// The facts about a task that only its job has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct TaskHistory {
    /// Number of the service's instance, or index in the array.
    pub(super) index: u32,
    /// Number of the node in a job that has several.
    pub(super) rank: u32,
    pub(super) has_started: bool,
    pub(super) failed: bool,
    /// Whether the task belongs to the job or run that the name stands for now, and not to an earlier one.
    pub(super) is_current: bool,
    /// Whether another attempt counts in place of this one.
    is_superseded: bool,
}

/// The place in a job that successive tasks fill.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct TaskSlot<'a> {
    pub(super) index: u32,
    /// Empty for the main task of a job. Otherwise it distinguishes the tasks with this index.
    member: &'a str,
}

impl TaskEntry {
    /// Describes a task that the master has forgotten. Its job does not record all fields.
    fn of_report(job: &JobId, report: TaskReport) -> Self {
        let member = (!report.sidecars.is_empty()).then_some(&report.id);
        let task = FoundTask {
            sandbox: sandbox_path(&report.framework_id, &report.id, member),
            executor_id: report.id.as_str().into(),
            id: report.id,
            name: job.base().to_owned(),
            job: Some(job.to_string()),
            team: job.team(),
            state: report.state,
            exit_status: report.exit_status,
            healthy: None,
            message: Some(report.message),
            reason: report.reason.map(|reason| reason.name().to_owned()),
            started_at: report.started_at,
            ended_at: report.ended_at,
            framework_id: report.framework_id,
            framework: String::new(),
            role: String::new(),
            user: String::new(),
            agent_id: report.agent_id,
            host: Some(report.host),
            // Only copies can use this: unlike readers of output, they let the agent find the directory of the task.
            agent_address: report.state.is_terminal().then_some(report.agent_address),
            container_id: None,
            resources: Amounts::default(),
            resident: false,
            labels: BTreeMap::new(),
        };
        Self { task, history: None }
    }

    /// Describes a sidecar of such a task.
    fn of_sidecar(&self, report: SidecarReport) -> Self {
        let main = &self.task;
        let task = FoundTask {
            sandbox: sandbox_path(&main.framework_id, &main.id, Some(&report.id)),
            id: report.id,
            name: format!("{}+{}", main.name, report.name),
            state: report.state,
            exit_status: report.exit_status,
            message: Some(report.message),
            reason: report.reason.map(|reason| reason.name().to_owned()),
            ..main.clone()
        };
        Self { task, history: None }
    }

    pub(super) fn is_active(&self) -> bool {
        is_active(self.task.state)
    }

    /// Returns the place of the task. Tasks without a job share one only if they have the same ID.
    pub(super) fn slot(&self) -> TaskSlot<'_> {
        let id = self.task.id.as_str();
        match &self.history {
            Some(history) => {
                let member = id.strip_prefix(self.task.executor_id.as_str()).unwrap_or(id);
                TaskSlot { index: history.index, member }
            }
            None => TaskSlot { index: 0, member: id },
        }
    }

    pub(super) fn sandbox(&self) -> TaskSandbox {
        TaskSandbox::of(&self.task)
    }

    /// Returns the sandbox for a copy, which avoids the master also after the task's end.
    pub(super) fn files(&self) -> TaskSandbox {
        TaskSandbox::of_files(&self.task)
    }

    /// The executor of a job's task has the ID of that task, and the IDs of its sidecars are longer.
    fn is_sidecar(&self) -> bool {
        self.task.job.is_some() && self.task.id.as_str() != self.task.executor_id.as_str()
    }

    /// Reports whether a name that stands for a job also stands for this task. Any team can choose the name, the ID and
    /// the label of a task, so only those of the job's team count.
    fn is_named(&self, name: &str, job: &JobId) -> bool {
        let task = &self.task;
        task.team == job.team()
            && (task.id.as_str() == name || task.job.as_deref() == Some(job.as_str()) || task.name == name)
    }
}

/// Returns the selected tasks, the newest first.
///
/// # Errors
/// The master does not answer, or the name of the agent is ambiguous.
pub(crate) fn search(client: &Client, query: &TaskQuery) -> anyhow::Result<Vec<FoundTask>> {
    let tasks = client.find_tasks(query).context("cannot list the tasks")?.tasks;
    if let Some(name) = &query.agent {
        check_agent_name(name, tasks.iter().map(|task| task.agent_id.as_str()))?;
    }
    Ok(tasks)
}

/// All tasks that a name matches, including those that have ended.
#[derive(Clone, Debug)]
pub(super) struct NamedTasks {
    pub(super) name: String,
    /// The newest first. An attempt that counts for its job precedes those that it has superseded.
    pub(super) all: Vec<TaskEntry>,
    /// A job with a similar name, if no job matches.
    similar: Option<JobId>,
}

impl NamedTasks {
    /// Looks up the ID, job or name of tasks, or the start of their IDs. An ID has precedence over the names
    /// of other tasks. The result may be empty.
    ///
    /// # Errors
    /// The name is empty, or the master does not answer.
    pub(super) fn find(client: &Client, name: &str, framework: Option<&str>) -> anyhow::Result<Self> {
        if name.is_empty() {
            return Err(usage("the name of the task is empty"));
        }
        let query = TaskQuery {
            name: Some(JobId::from(name).canonical().to_string()),
            framework: framework.map(str::to_owned),
            all: true,
            ..TaskQuery::default()
        };
        // The name may be the ID of a task.
        if query.name.as_deref() == Some(name) {
            let found =
                search(client, &TaskQuery { id: Some(name.to_owned()), name: None, ..query.clone() })?;
            if !found.is_empty() {
                let named = Self::with_history(client, name, found, &query)?;
                // The name of a job has precedence over the ID of another team's task.
                if named.is_id() {
                    return Ok(named);
                }
            }
        }
        if framework.is_none()
            && let Some(member) = find_member(client, &name.into())
        {
            return Self::find(client, &member, None);
        }
        Self::with_history(client, name, search(client, &query)?, &query)
    }

    /// Combines the tasks that the master has found with those that the jobs of this name list.
    fn with_history(
        client: &Client,
        name: &str,
        found: Vec<FoundTask>,
        query: &TaskQuery,
    ) -> anyhow::Result<Self> {
        let all = found.into_iter().map(|task| TaskEntry { task, history: None }).collect();
        let mut named = Self { name: name.to_owned(), all, similar: None };
        if let Some(team) = client.selected_team().filter(|_| JobId::from(name).named_team().is_none()) {
            named.all.retain(|entry| entry.task.team == *team || entry.task.id.as_str() == name);
        }

        // A master forgets ended tasks sooner than their jobs do, and does not know the names of runs. But
        // the tasks of other frameworks must not depend on the scheduler of jobs.
        let is_only_source = named.all.is_empty();
        let scheduler = if is_only_source { client.clone() } else { client.without_retries() };
        match scheduler.job_tasks(name) {
            Ok(history) => {
                named.add_missed_tasks(client, &history, query.clone())?;
                named.add_history(history, query.framework.as_deref());
            }
            Err(error) if error.code() == ErrorCode::Conflict && !named.is_id() => return Err(error.into()),
            Err(error)
                if is_only_source && !error.is_not_found() && error.code() != ErrorCode::UnknownEndpoint =>
            {
                return Err(error).context("cannot list the tasks of jobs");
            }
            Err(error) => tracing::debug!(%error, "the tasks of jobs are not available"),
        }
        named.retain_exact_matches();
        Ok(named)
    }

    /// Narrows a whole ID to its task, and a name such as `sweep.1` to its index, although `sweep.10` starts alike.
    fn retain_exact_matches(&mut self) {
        let prefix = format!("{}.", self.name);
        let has_index = |entry: &TaskEntry| entry.task.id.as_str().starts_with(&prefix);
        if self.is_id() {
            self.all.retain(|entry| entry.task.id.as_str() == self.name);
        } else if self.name.contains('+') {
            // The scheduler finds the main task and all its sidecars by the ID of one sidecar.
            self.all
                .retain(|entry| entry.history.is_none() || entry.task.id.as_str().starts_with(&self.name));
        } else if split_index(&self.name).is_some() && self.all.iter().any(has_index) {
            self.all.retain(has_index);
        }
    }

    /// Adds the master's facts about active tasks that it has not found, because it does not know the numbers of jobs.
    fn add_missed_tasks(
        &mut self,
        client: &Client,
        history: &JobTasks,
        query: TaskQuery,
    ) -> anyhow::Result<()> {
        let active = history.jobs.values().flatten().filter(|report| is_active(report.state));
        let mut missed: BTreeSet<&str> = active.map(|report| report.id.as_str()).collect();
        for entry in &self.all {
            missed.remove(entry.task.executor_id.as_str());
        }
        let Some(job) = history.named.as_ref().filter(|_| !missed.is_empty()) else { return Ok(()) };
        let mut found = search(client, &TaskQuery { name: Some(job.to_string()), ..query })?;
        found.retain(|task| missed.contains(task.executor_id.as_str()));
        self.all.extend(found.into_iter().map(|task| TaskEntry { task, history: None }));
        Ok(())
    }

    fn add_history(&mut self, JobTasks { named, jobs, similar, .. }: JobTasks, framework: Option<&str>) {
        self.similar = similar;
        let of_job = named.as_ref().and_then(|job| jobs.get(job));
        if let Some(job) = &named
            && framework.is_none()
        {
            // The name of a job does not stand for the start of other jobs' tasks.
            self.all.retain(|entry| entry.is_named(&self.name, job));
        }
        // A scheduled job lists the tasks of its last run, and each run its own.
        let of_last_run: Option<BTreeSet<TaskId>> =
            of_job.map(|reports| reports.iter().map(|report| report.id.clone()).collect());
        let mut listed: BTreeSet<TaskId> = self.all.iter().map(|entry| entry.task.id.clone()).collect();
        let mut histories = BTreeMap::new();
        for (job, mut reports) in jobs {
            reports.retain(|report| framework.is_none_or(|id| report.framework_id.as_str() == id));
            for report in reports {
                let is_current =
                    !report.earlier && of_last_run.as_ref().is_none_or(|ids| ids.contains(&report.id));
                let history = TaskHistory {
                    index: report.index,
                    rank: report.rank,
                    has_started: report.started_at.is_some(),
                    failed: report.failed,
                    is_current,
                    is_superseded: report.superseded,
                };
                histories.insert(report.id.to_string(), history);
                let mut sidecars = report.sidecars.clone();
                sidecars.retain(|sidecar| sidecar.started);
                let main = TaskEntry::of_report(&job, report);
                let sidecars = Vec::from_iter(sidecars.into_iter().map(|sidecar| main.of_sidecar(sidecar)));
                let members = std::iter::once(main).chain(sidecars);
                self.all.extend(members.filter(|entry| listed.insert(entry.task.id.clone())));
            }
        }
        for entry in &mut self.all {
            entry.history = histories.get(entry.task.executor_id.as_str()).copied();
        }
        let start = |entry: &TaskEntry| entry.task.started_at.or(entry.task.ended_at).unwrap_or(f64::MAX);
        self.all.sort_by(|one, other| start(other).total_cmp(&start(one)));
        self.all.sort_by_key(|entry| {
            entry.history.is_none_or(|history| history.is_superseded || !history.is_current)
        });
    }

    /// Returns whether the name is the whole ID of a task.
    pub(super) fn is_id(&self) -> bool {
        self.all.iter().any(|entry| entry.task.id.as_str() == self.name)
    }

    /// Returns whether the name stands for a job, or for a part of one.
    pub(super) fn is_of_job(&self) -> bool {
        !self.is_id() && self.all.iter().any(|entry| entry.history.is_some())
    }

    /// Returns the tasks that the name stands for now, the newest first. These are the active tasks, and:
    ///
    /// - for a job, the ended tasks of its present submission or its last run;
    /// - for other names, the ended tasks if none is active.
    pub(super) fn current(&self) -> Vec<&TaskEntry> {
        let is_of_job = self.is_of_job();
        let has_active = self.all.iter().any(TaskEntry::is_active);
        let counts_if_ended = |entry: &TaskEntry| {
            if is_of_job { entry.history.is_some_and(|history| history.is_current) } else { !has_active }
        };
        self.all.iter().filter(|entry| entry.is_active() || counts_if_ended(entry)).collect()
    }

    /// Returns a question about the job that the user may have meant.
    pub(super) fn suggestion(&self) -> Option<String> {
        self.similar.as_ref().map(|job| format!("did you mean '{job}'?"))
    }

    /// Returns the error for a name without a current task.
    pub(super) fn missing(&self) -> anyhow::Error {
        let name = &self.name;
        if self.all.is_empty() {
            let advice = self.suggestion();
            let advice = advice
                .as_deref()
                .unwrap_or("'meseta status' lists the jobs, and 'meseta task list --all' their tasks");
            return not_found(format!("unknown task '{name}'; {advice}"));
        }
        not_found(format!("'{name}' has only tasks of an earlier job; 'meseta logs --all' shows them"))
    }

    /// Returns the current tasks without their sidecars. The result is not empty.
    fn main_tasks(&self) -> anyhow::Result<Vec<&TaskEntry>> {
        let mut tasks = self.current();
        if tasks.is_empty() {
            return Err(self.missing());
        }
        if !tasks.iter().all(|entry| entry.is_sidecar()) {
            tasks.retain(|entry| !entry.is_sidecar());
        }
        Ok(tasks)
    }

    /// Returns the newest current task of each instance. The result is not empty.
    pub(super) fn instances(&self) -> anyhow::Result<Vec<&TaskEntry>> {
        let mut slots = BTreeSet::new();
        Ok(self.main_tasks()?.into_iter().filter(|entry| slots.insert(entry.slot())).collect())
    }

    /// Returns the active tasks, or else the last one of each instance. The result is not empty.
    pub(super) fn active_or_last(&self) -> anyhow::Result<Vec<&TaskEntry>> {
        let mut active = self.main_tasks()?;
        active.retain(|entry| entry.is_active());
        if active.is_empty() { self.instances() } else { Ok(active) }
    }

    /// Returns the only active task, or else the newest one that has ended.
    ///
    /// # Errors
    /// The name has no current task, several active ones, or several instances that have ended.
    pub(super) fn only(&self) -> anyhow::Result<&TaskEntry> {
        let tasks = self.active_or_last()?;
        match tasks[..] {
            [task] => Ok(task),
            _ => Err(usage(self.ambiguity(&tasks))),
        }
    }

    /// Returns the task on one node of a job. The default is the first node of the first running instance, unless the
    /// name selects a task.
    pub(super) fn of_rank(&self, rank: Option<u32>) -> anyhow::Result<&TaskEntry> {
        let mut tasks = self.active_or_last()?;
        tasks.retain(|entry| entry.history.map_or(0, |history| history.rank) == rank.unwrap_or(0));
        match (&tasks[..], rank) {
            ([task], _) => Ok(*task),
            ([], Some(rank)) => {
                Err(not_found(format!("'{}' has no running task with the rank {rank}", self.name)))
            }
            _ => {
                let running = tasks.into_iter().filter(|entry| entry.task.state == TaskState::Running);
                let of_job = running.filter_map(|entry| Some((entry.history?.index, entry)));
                of_job.min_by_key(|(index, _)| *index).map_or_else(|| self.only(), |(_, first)| Ok(first))
            }
        }
    }

    /// Explains that the name means several tasks.
    pub(super) fn ambiguity(&self, tasks: &[&TaskEntry]) -> String {
        let name = &self.name;
        let count = tasks.len();
        let examples = |id: fn(&FoundTask) -> &str| {
            let ids: Vec<&str> = tasks.iter().take(EXAMPLES).map(|entry| id(&entry.task)).collect();
            ids.join(", ") + if count > EXAMPLES { ", ..." } else { "" }
        };
        if self.is_id() {
            let frameworks = examples(|task| task.framework_id.as_str());
            return format!(
                "{count} frameworks have a task '{name}' ({frameworks}); select one with --framework"
            );
        }
        format!(
            "'{name}' matches {count} tasks ({}); give one of these IDs",
            examples(|task| task.id.as_str())
        )
    }
}

/// Checks that a name such as `S0` does not stand for several of these agents. Agents from Mesos
/// can have the same number.
pub(crate) fn check_agent_name<'a>(name: &str, ids: impl Iterator<Item = &'a str>) -> anyhow::Result<()> {
    let named: BTreeSet<AgentId> = ids.map(AgentId::from).filter(|id| id.is_named(name)).collect();
    if named.len() < 2 {
        return Ok(());
    }
    let examples: Vec<String> = named.iter().take(EXAMPLES).map(AgentId::abbreviated).collect();
    Err(usage(format!(
        "'{name}' matches {} hosts, such as {}; give more of the ID",
        named.len(),
        examples.join(", ")
    )))
}

#[cfg(test)]
pub(super) mod tests {
    use serde_json::json;

    use super::*;

    /// Parses tasks such as `a:0:running`, the newest first: the ID, the index in a job, and the state.
    pub(in crate::tasks) fn named(name: &str, text: &str) -> NamedTasks {
        let parse = |word: &str| {
            let [id, index, state] = word.split(':').collect::<Vec<_>>()[..] else { panic!("{word}") };
            let index = index.parse().ok();
            let task = json!({
                "id": id, "name": name, "job": index.map(|_: u32| name), "executor_id": id.split('+').next(),
                "state": if state == "running" { "TASK_RUNNING" } else { "TASK_KILLED" }, "sandbox": id,
                "framework_id": "F", "framework": "f", "role": "*", "user": "u", "agent_id": "A",
                "resources": {}, "labels": {},
            });
            let history = |index| TaskHistory {
                index,
                rank: 0,
                has_started: true,
                failed: state == "failed",
                is_current: state != "earlier",
                is_superseded: false,
            };
            TaskEntry { task: serde_json::from_value(task).unwrap(), history: index.map(history) }
        };
        NamedTasks { name: name.to_owned(), all: text.split(' ').map(parse).collect(), similar: None }
    }

    pub(in crate::tasks) fn ids(tasks: &[&TaskEntry]) -> String {
        tasks.iter().map(|entry| entry.task.id.as_str()).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn all_selections_are_parts_of_the_current_tasks() {
        for (name, all, [current, instances, active_or_last]) in [
            ("job", "d:1:running c:0:ended b:1:failed a:0:earlier", ["d c b", "d c", "d"]),
            ("job", "b+s:0:running b:0:running a:0:failed", ["b+s b a", "b", "b"]),
            ("job", "c:1:ended b:0:ended a:0:failed", ["c b a", "c b", "c b"]),
            ("job", "a:0:earlier", ["", "", ""]),
            ("a", "a:0:earlier", ["a", "a", "a"]),
            ("other", "b:-:running a:-:ended", ["b", "b", "b"]),
            ("a", "a:-:ended a:-:ended", ["a a", "a", "a"]),
        ] {
            let tasks = named(name, all);
            assert_eq!(ids(&tasks.current()), current, "{all}");
            assert_eq!(ids(&tasks.instances().unwrap_or_default()), instances, "{all}");
            assert_eq!(ids(&tasks.active_or_last().unwrap_or_default()), active_or_last, "{all}");
        }
    }

    #[test]
    fn number_of_two_agents_is_rejected() {
        let ids = ["6a9d0d6e-2f0a-4d2c-8f3c-1d6f1e1c2b3a-S0", "3f9d808c-2f0a-4d2c-8f3c-1d6f1e1c2b3a-S0"];
        let error = check_agent_name("S0", ids.into_iter()).unwrap_err().to_string();
        assert!(error.contains("2 hosts, such as 3f9d808c-S0, 6a9d0d6e-S0"), "{error}");
        check_agent_name("6a9d0d6e-S0", ids.into_iter()).unwrap();
        check_agent_name("S0", [ids[0], ids[0]].into_iter()).unwrap();
    }

    #[test]
    fn index_does_not_match_longer_indices() {
        let mut tasks = named("sweep.1", "sweep.10.a-2:10:ended sweep.1.a-1:1:failed");
        tasks.retain_exact_matches();
        assert_eq!(ids(&tasks.current()), "sweep.1.a-1");
    }

    #[test]
    fn sidecar_does_not_match_the_other_containers_of_its_task() {
        for (name, expected) in [("a+lo", "a+log"), ("a+unstarted", "")] {
            let mut tasks = named(name, "a:0:ended a+init:0:ended a+log:0:ended");
            tasks.retain_exact_matches();
            assert_eq!(ids(&tasks.current()), expected, "{name}");
        }
    }
}
