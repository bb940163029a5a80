//! The input and the output of the event `launch`, in which hooks review tasks.

use std::collections::{BTreeMap, BTreeSet};

use access::Subject;
use protocol::container::image_name;
use protocol::container_options::ContainerOptions;
use protocol::messages::Call;
use protocol::user::user_of;
use protocol::{
    AgentId, Command, CommandInfo, ExecutorInfo, FrameworkId, FrameworkInfo, Label, Operation, Owner,
    Resources, TaskId, TaskInfo,
};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::edge::hook::HookError;

/// The input of the event.
#[derive(Serialize)]
pub(super) struct LaunchInput<'a> {
    framework_id: Option<&'a FrameworkId>,
    principal: Option<&'a str>,
    tasks: Vec<LaunchedTask<'a>>,
}

/// A task as hooks see it. It has no variables, because those may contain credentials.
#[derive(Serialize)]
struct LaunchedTask<'a> {
    task_id: &'a TaskId,
    name: &'a str,
    agent_id: &'a AgentId,
    #[serde(flatten)]
    owner: Owner,
    labels: BTreeMap<&'a str, Option<&'a str>>,
    /// In the notation of flags, such as `cpus:1;mem:64`.
    resources: String,
    user: &'a str,
    command: Vec<&'a str>,
    image: Option<String>,
    options: &'a ContainerOptions,
}

/// The output of the event. Each field has task IDs as its keys.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct LaunchOutput {
    /// The reasons for which tasks must not start.
    refuse: BTreeMap<String, String>,
    /// New values by key. An absent value removes the label.
    labels: BTreeMap<String, BTreeMap<String, Option<String>>>,
    environment: BTreeMap<String, BTreeMap<String, String>>,
    add_resources: BTreeMap<String, String>,
}

impl<'a> LaunchInput<'a> {
    pub(super) fn new(
        subject: &'a Subject,
        framework: &'a FrameworkInfo,
        tasks: &'a [ReviewedTask<'_>],
    ) -> Self {
        Self {
            framework_id: framework.id.as_ref(),
            principal: subject.principal.as_deref(),
            tasks: tasks.iter().map(|task| task.describe(framework)).collect(),
        }
    }
}

/// A task in a call that the machine has not seen yet.
pub(super) struct ReviewedTask<'a> {
    pub(super) task: &'a mut TaskInfo,
    /// The executor of its group.
    pub(super) executor: Option<&'a ExecutorInfo>,
}

impl<'a> ReviewedTask<'a> {
    /// Returns the tasks that a call launches.
    pub(super) fn all_of(call: &'a mut Call) -> Vec<Self> {
        let Call::Accept { operations, .. } = call else { return Vec::new() };
        let mut all = Vec::new();
        for operation in operations {
            match operation {
                Operation::Launch { tasks } => {
                    all.extend(tasks.iter_mut().map(|task| Self { task, executor: None }))
                }
                Operation::LaunchGroup { executor, tasks } => {
                    let executor = Some(&*executor);
                    all.extend(tasks.iter_mut().map(|task| Self { task, executor }));
                }
                Operation::Change { .. } | Operation::Rejected { .. } => {}
            }
        }
        all
    }

    fn describe<'b>(&'b self, framework: &'b FrameworkInfo) -> LaunchedTask<'b> {
        let task = &*self.task;
        let executor = self.executor.or(task.executor.as_ref());
        let inherited = user_of(executor.and_then(|one| one.command.user.as_deref()), &framework.user);
        // The agent starts a custom executor, whatever command and image its task names.
        let (command, container) = match executor.filter(|one| !one.is_default()) {
            Some(custom) => (Some(&custom.command), custom.details().container),
            None => (task.command.as_ref(), task.details().container),
        };
        LaunchedTask {
            task_id: &task.task_id,
            name: &task.name,
            agent_id: &task.agent_id,
            owner: Owner::of(&task.labels, framework),
            labels: task.labels.iter().map(|label| (label.key.as_str(), label.value.as_deref())).collect(),
            resources: task.resources.to_string(),
            user: user_of(command.and_then(|command| command.user.as_deref()), inherited),
            command: command.map(words).unwrap_or_default(),
            image: container.as_ref().and_then(image_name).map(str::to_owned),
            options: &task.needs.options,
        }
    }

    pub(super) fn is_refused(&self) -> bool {
        self.task.refusal.is_some()
    }

    /// Marks the task, so that the machine rejects it. The first reason counts.
    pub(super) fn refuse(&mut self, reason: &str) {
        self.task.refusal.get_or_insert_with(|| reason.to_owned());
    }

    /// Applies the output of a hook.
    ///
    /// # Errors
    /// The output is not valid. No task has changed then.
    pub(super) fn apply(tasks: &mut [Self], output: Value) -> Result<(), HookError> {
        let output = Option::<LaunchOutput>::deserialize(output)?.unwrap_or_default();
        let known: BTreeSet<&str> = tasks.iter().map(|one| one.task.task_id.as_str()).collect();
        if let Some(id) = output.refuse.keys().find(|id| !known.contains(id.as_str())) {
            return Err(format!("'refuse' names the unknown task '{id}'").into());
        }
        let mut added = BTreeMap::new();
        for (id, resources) in &output.add_resources {
            added.insert(id, resources.parse::<Resources>()?);
        }
        Self::refuse_repeated_ids(tasks);
        for one in tasks.iter_mut().filter(|one| !one.is_refused()) {
            let id = one.task.task_id.to_string();
            for (key, value) in output.labels.get(&id).into_iter().flatten() {
                one.task.labels.retain(|label| label.key != *key);
                if value.is_some() {
                    one.task.labels.push(Label { key: key.clone(), value: value.clone() });
                }
            }
            for (name, value) in output.environment.get(&id).into_iter().flatten() {
                one.set_variable(name, value);
            }
            if let Some(resources) = added.get(&id) {
                one.task.resources += resources;
            }
            if let Some(reason) = output.refuse.get(&id) {
                one.refuse(&format!("A hook of the master has refused the task: {reason:.1000}"));
            }
        }
        Ok(())
    }

    /// Refuses all tasks that share an ID. A hook answers by ID, so a valid task would otherwise receive the changes
    /// for a decoy that claims another team.
    fn refuse_repeated_ids(tasks: &mut [Self]) {
        let mut counts = BTreeMap::<TaskId, usize>::new();
        for one in &*tasks {
            *counts.entry(one.task.task_id.clone()).or_default() += 1;
        }
        for one in tasks {
            if counts[&one.task.task_id] > 1 {
                one.refuse("Several tasks in this launch have the same ID: give each task its own ID");
            }
        }
    }

    /// Sets a variable of the task's command, or else of its executor.
    fn set_variable(&mut self, name: &str, value: &str) {
        let of_executor = self.task.executor.as_mut().map(|executor| &mut executor.command);
        if let Some(command) = self.task.command.as_mut().or(of_executor) {
            command.secrets.retain(|secret| secret.name != name);
            command.environment.0.retain(|(other, _)| other != name);
            command.environment.0.push((name.to_owned(), value.to_owned()));
        }
    }
}

/// Returns the program of a command, followed by its arguments.
fn words(info: &CommandInfo) -> Vec<&str> {
    match &info.command {
        Command::Shell(text) => vec!["/bin/sh", "-c", text],
        Command::Argv { path, arguments } => {
            let rest = arguments.strip_prefix(std::slice::from_ref(path)).unwrap_or(arguments);
            [path].into_iter().chain(rest).map(String::as_str).collect()
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn task_cannot_receive_the_changes_for_a_decoy_with_its_id() {
        let mut launched = ["t", "t", "other"]
            .map(|id| TaskInfo::command(id, "S".into(), Resources::new(), CommandInfo::shell("true")));
        let mut tasks = launched.each_mut().map(|task| ReviewedTask { task, executor: None });
        ReviewedTask::apply(&mut tasks, json!({"environment": {"t": {"KEY": "of another team"}}})).unwrap();
        assert_eq!(tasks.map(|task| task.is_refused()), [true, true, false]);
        assert!(launched[0].command.as_ref().unwrap().environment.0.is_empty());
    }

    #[test]
    fn invalid_outputs_change_nothing_and_refusals_are_final() {
        let mut task = TaskInfo::command("t", "S".into(), Resources::new(), CommandInfo::shell("true"));
        task.labels.push(Label { key: "old".into(), value: None });
        let mut tasks = [ReviewedTask { task: &mut task, executor: None }];
        ReviewedTask::apply(&mut tasks, json!({"labels": {"t": {"old": null, "color": "red"}}})).unwrap();
        for mut invalid in
            [json!({"unknown": 1}), json!({"refuse": {"other": ""}}), json!({"add_resources": {"t": "x"}})]
        {
            invalid["labels"] = json!({"t": {"color": "blue"}});
            assert!(ReviewedTask::apply(&mut tasks, invalid).is_err());
        }
        assert_eq!(json!(tasks[0].describe(&FrameworkInfo::new("f")).labels), json!({"color": "red"}));
        ReviewedTask::apply(&mut tasks, json!({"refuse": {"t": "no"}})).unwrap();
        ReviewedTask::apply(&mut tasks, json!({"refuse": {}})).unwrap();
        assert!(tasks[0].is_refused());
    }
}
