//! Limits that keep one team from making the agent useless for the others. The team `default` has none.

use std::collections::BTreeMap;

use libactor::message_size;
use protocol::messages::AgentCall;
use protocol::{ContainerId, FrameworkId, Label, Owner, Reason, TaskId, TaskStatus, TeamName};

use super::Output;
use super::limits::{
    MAX_REREGISTRATION_BYTES, MAX_STATUS_BYTES, MAX_TEAM_UPDATE_BYTES, SHORTENED_MESSAGE_CHARS,
    SMALL_UPDATE_BYTES,
};
use super::state::Agent;

impl Agent {
    /// Leaves the largest teams out of a reregistration that is too large to be sent, and ends their executors.
    /// Otherwise the agent would stay away, with the tasks of all teams.
    pub(super) fn fit_reregistration(&mut self, mut call: AgentCall, out: &mut Vec<Output>) -> AgentCall {
        while message_size(&call) > MAX_REREGISTRATION_BYTES {
            let Some(team) = self.omit_largest_team(&mut call) else { break };
            tracing::warn!(%team, "ending the tasks of a team: their descriptions are too large to register again");
            let mut containers = Vec::new();
            for (id, framework) in self.frameworks() {
                let own =
                    framework.executors.values().filter(|one| self.team_of(id, &one.info.labels) == team);
                containers.extend(own.map(|one| one.container_id.clone()));
            }
            let message =
                "the descriptions of the team's tasks on this agent are too large; use less data and labels";
            for container_id in &containers {
                self.end_for_limit(container_id, message, out);
            }
        }
        call
    }

    /// Removes the team with the most bytes from a reregistration and returns it, unless that is the team `default`.
    fn omit_largest_team(&self, call: &mut AgentCall) -> Option<TeamName> {
        let AgentCall::Reregister { executors, tasks, frameworks, .. } = call else { return None };
        let mut sizes: BTreeMap<TeamName, usize> = BTreeMap::new();
        for task in tasks.iter() {
            *sizes.entry(self.team_of(&task.framework_id, &task.labels)).or_default() += message_size(task);
        }
        for (id, executor) in executors.iter() {
            *sizes.entry(self.team_of(id, &executor.labels)).or_default() += message_size(executor);
        }
        for framework in frameworks.iter() {
            *sizes.entry(Owner::of_framework(framework).team).or_default() += message_size(framework);
        }
        let (team, _) = sizes.into_iter().max_by_key(|(_, bytes)| *bytes)?;
        if team.is_default() {
            return None;
        }
        tasks.retain(|task| self.team_of(&task.framework_id, &task.labels) != team);
        executors.retain(|(id, executor)| self.team_of(id, &executor.labels) != team);
        frameworks.retain(|framework| Owner::of_framework(framework).team != team);
        Some(team)
    }

    /// Shortens a large update of an executor. If its team has no room for it, ends the executor and returns `false`.
    pub(super) fn admit_update(
        &mut self,
        framework_id: &FrameworkId,
        container_id: &ContainerId,
        status: &mut TaskStatus,
        out: &mut Vec<Output>,
    ) -> bool {
        let bytes = message_size(&*status);
        if bytes <= SMALL_UPDATE_BYTES {
            return true;
        }
        let team = self.team_of_task(framework_id, &status.task_id);
        if team.is_default() {
            return true;
        }
        if bytes.saturating_sub(status.data.len()) > MAX_STATUS_BYTES {
            let message = status.message.take().unwrap_or_default();
            let start: String = message.chars().take(SHORTENED_MESSAGE_CHARS).collect();
            status.message = Some(format!(
                "{start} (shortened: an update may have {MAX_STATUS_BYTES} bytes besides its data)"
            ));
            status.labels = Vec::new();
            status.details = None;
        }
        let own =
            self.update_streams.all().iter().filter(|(key, _)| self.team_of_task(&key.0, &key.1) == team);
        let pending: usize = own.map(|(_, stream)| stream.pending_bytes).sum();
        if pending + message_size(&*status) <= MAX_TEAM_UPDATE_BYTES {
            return true;
        }
        let message = "the team's unacknowledged status updates on this agent are too large; send less data";
        self.end_for_limit(container_id, message, out);
        false
    }

    fn team_of_task(&self, framework_id: &FrameworkId, task_id: &TaskId) -> TeamName {
        let task = self.workloads.task(framework_id, task_id);
        task.map(|task| self.team_of(framework_id, &task.labels)).unwrap_or_default()
    }

    /// Returns the team of a task or an executor with these labels.
    fn team_of(&self, framework_id: &FrameworkId, labels: &[Label]) -> TeamName {
        let framework = self.frameworks().get(framework_id);
        framework.map(|framework| Owner::of(labels, &framework.info).team).unwrap_or_default()
    }

    fn end_for_limit(&mut self, container_id: &ContainerId, message: &str, out: &mut Vec<Output>) {
        if self
            .workloads
            .executor_mut(container_id)
            .is_some_and(|executor| executor.termination_reason.is_none())
        {
            self.destroy_executor(container_id.clone(), Reason::ContainerLimitation, message.to_owned(), out);
        }
    }
}

#[cfg(test)]
mod tests {
    use libactor::Time;
    use protocol::messages::AgentEvent;
    use protocol::{CommandInfo, ExecutorInfo, FrameworkInfo, Source, TaskInfo, TaskState};

    use super::*;
    use crate::core::history::tests::Harness;

    /// Launches a task with a label of this size. Its framework and its executor have the name of the user.
    fn launch(harness: &mut Harness, user: &str, task_id: &str, bytes: usize) -> ContainerId {
        let principal = Some(user.to_owned());
        let framework = FrameworkInfo { id: Some(user.into()), principal, ..FrameworkInfo::new("f") };
        let executor = ExecutorInfo::new(user, CommandInfo::shell("true"));
        let mut task =
            TaskInfo::with_executor(TaskId::from(task_id), "S".into(), "cpus:0.1".parse().unwrap(), executor);
        task.labels = vec![Label { key: "k".to_owned(), value: Some("x".repeat(bytes)) }];
        harness.master(AgentEvent::RunTask { framework, task: task.into(), launch_executor: true });
        harness.agent.workloads.executor(&user.into(), &user.into()).unwrap().container_id.clone()
    }

    fn destroys(out: &[Output], wanted: &ContainerId) -> bool {
        out.iter()
            .any(|one| matches!(one, Output::DestroyContainer { container_id } if container_id == wanted))
    }

    #[test]
    fn status_updates_of_one_team_do_not_fill_the_agent() {
        let mut harness = Harness::new();
        let of_bob = launch(&mut harness, "bob", "t", 1);
        let of_alice = launch(&mut harness, "alice", "t", 1);
        let mut status = TaskStatus::new("t".into(), TaskState::Running, Source::Executor);
        status.message = Some("x".repeat(1 << 20));
        status.data = vec![0_u8; MAX_TEAM_UPDATE_BYTES / 4].into();
        let mut out = Vec::new();
        for container_id in [&of_bob, &of_bob, &of_bob, &of_bob, &of_alice] {
            // Only delivered tasks can have updates.
            harness.agent.workloads.executor_mut(container_id).unwrap().queued.clear();
            harness.agent.handle_status_update(Time::default(), container_id, status.clone(), &mut out);
        }
        let stream = &harness.agent.update_streams.all()[&(FrameworkId::from("bob"), TaskId::from("t"))];
        assert_eq!(stream.len(), 3);
        assert!(stream.outstanding().unwrap().message.as_ref().unwrap().len() < MAX_STATUS_BYTES);
        assert!(destroys(&out, &of_bob));
        assert!(!destroys(&out, &of_alice));
    }

    #[test]
    fn large_tasks_of_one_team_do_not_keep_the_agent_from_registering_again() {
        let mut harness = Harness::new();
        let of_alice = launch(&mut harness, "alice", "small", 1);
        let of_bob = launch(&mut harness, "bob", "first", 1);
        for number in 0..20 {
            launch(&mut harness, "bob", &format!("t{number}"), 900_000);
        }
        let mut out = Vec::new();
        harness.agent.send_registration(Time::default(), &mut out);
        let Some(Output::ToMaster { call: AgentCall::Reregister { tasks, .. }, .. }) = out.last() else {
            panic!("the agent must register again");
        };
        assert_eq!(Vec::from_iter(tasks.iter().map(|task| task.task_id.as_str())), ["small"]);
        assert!(destroys(&out, &of_bob));
        assert!(!destroys(&out, &of_alice));
    }
}
