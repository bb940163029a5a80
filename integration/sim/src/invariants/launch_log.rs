//! The tasks of jobs according to the messages, for the invariants about jobs.

use std::collections::{BTreeMap, BTreeSet};

use protocol::messages::{Call, Event};
use protocol::{TaskId, TaskInfo, TaskState};

use super::ensure;
use crate::history::Excuse;
use crate::message::reported_statuses;
use crate::{Message, SimulatedCluster};

/// The tasks that the scheduler has launched.
#[derive(Debug, Default)]
pub(super) struct LaunchLog {
    /// The variables of each task.
    pub(super) launched: BTreeMap<TaskId, BTreeMap<String, String>>,
    /// The tasks that executors have completed.
    finished: BTreeSet<TaskId>,
    /// Tasks of agents that an operator has marked gone. That promises that they have ended, which the
    /// simulated one may break.
    gone: BTreeSet<TaskId>,
}

impl LaunchLog {
    /// Records a sent message, and returns the tasks that it launches.
    pub(super) fn observe<'a>(&mut self, message: &'a Message) -> Vec<&'a TaskInfo> {
        if let Some(Event::Update(status)) = message.event()
            && status.state == TaskState::GoneByOperator
        {
            self.gone.insert(status.task_id.clone());
        }
        if let Message::Executor(call) | Message::ExecutorHttpCall { call, .. } = message {
            let updates = reported_statuses(call);
            let finished = updates.iter().filter(|status| status.state == TaskState::Finished);
            self.finished.extend(finished.map(|status| status.task_id.clone()));
        }
        let Some(Call::Accept { operations, .. }) = message.scheduler_call().map(|call| &call.call) else {
            return Vec::new();
        };
        let tasks: Vec<&TaskInfo> = operations.iter().flat_map(|operation| operation.tasks()).collect();
        for task in &tasks {
            let variables = task.command.iter().flat_map(|command| command.environment.0.clone()).collect();
            let previous = self.launched.insert(task.task_id.clone(), variables);
            assert!(previous.is_none(), "{} is launched twice", task.task_id);
        }
        tasks
    }

    /// Returns the variables of the completed tasks.
    pub(super) fn finished(&self) -> impl Iterator<Item = &BTreeMap<String, String>> {
        self.finished.iter().map(|id| &self.launched[id])
    }

    /// Returns the running processes of a job and of its runs.
    pub(super) fn processes(&self, cluster: &SimulatedCluster, name: &str) -> Vec<TaskId> {
        let tasks = cluster.executors().flat_map(|(_, executor)| executor.tasks());
        let is_own = |id: &&TaskId| self.launched[*id]["MESETA_JOB"].split(':').next() == Some(name);
        tasks.filter(|id| !self.gone.contains(*id)).filter(is_own).cloned().collect()
    }

    /// Checks that the tasks of removed agents have ended. Returns whether an operator has left any agent for jobs.
    pub(super) fn check_agents(&self, cluster: &SimulatedCluster) -> Result<bool, String> {
        for id in cluster.executors().flat_map(|(_, executor)| executor.tasks()) {
            ensure!(!self.gone.contains(id), "{id} still runs, though its agent was marked gone");
        }
        ensure!(cluster.master().is_some(), "no master leads");
        if active_agents(cluster) == Some(0) {
            cluster.excuse(Excuse::NoAgentForJobs);
            return Ok(false);
        }
        Ok(true)
    }
}

/// Returns the number of agents that the operator has left active, once all agents are connected.
pub(super) fn active_agents(cluster: &SimulatedCluster) -> Option<usize> {
    let agents = cluster.master()?.agents();
    let are_connected =
        agents.len() == cluster.agents().count() && agents.iter().all(|agent| agent.pid.is_some());
    are_connected.then(|| agents.iter().filter(|agent| agent.active).count())
}
