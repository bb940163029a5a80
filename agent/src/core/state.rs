//! State of the agent machine.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use libactor::{Random, Time, Timers};
use protocol::directory::NetworkDirectory;
use protocol::rate_budget::{MessageBudgets, RateBudgets};
use protocol::{AgentId, FrameworkId, FrameworkInfo, Resources};

use super::AgentConfig;
use super::checkpoint::CheckpointBarrier;
use super::parts::{
    CompletedFramework, Framework, HostShutdown, OfferedResources, OperationResults, OperatorDrain,
    OwnConditions, ReceivedDirectory, Recovery, Registration, Shutdown, Timer, UpdateStream, UpdateStreams,
    VolumeChanges, Witness, Workloads,
};

/// The agent machine. Fields are read through its methods; only inputs change it.
#[derive(Clone, Debug)]
pub struct Agent {
    pub(super) config: AgentConfig,
    pub(super) started: Time,
    pub(super) id: Option<AgentId>,
    pub(super) random: Random,
    pub(super) timers: Timers<Timer>,
    pub(super) registration: Registration,
    pub(super) lease: super::leases::AgentLease,
    pub(super) workloads: Workloads,
    pub(super) update_streams: UpdateStreams,
    pub(super) shutdown: Option<Shutdown>,
    pub(super) host_shutdown: Option<HostShutdown>,
    /// All outputs are emitted; further inputs are ignored.
    pub(super) terminated: bool,
    pub(super) counters: Counters,
    /// Changed records, and the outputs that wait until they are durable.
    pub(super) checkpoint: CheckpointBarrier,
    /// Present until the containers of the previous agent process are recovered.
    pub(super) recovery: Option<Recovery>,
    pub(super) offered: OfferedResources,
    pub(super) operation_results: OperationResults,
    pub(super) volume_changes: VolumeChanges,
    pub(super) drain: OperatorDrain,
    pub(super) conditions: OwnConditions,
    pub(super) directory: ReceivedDirectory,
    pub(super) witness: Witness,
    /// True until the policy of the cluster is known.
    pub(super) separates_teams: bool,
    pub(super) message_budgets: MessageBudgets,
    /// Limits the warnings about dropped messages.
    pub(super) drop_warnings: RateBudgets<protocol::TeamName>,
}

/// Counters since the start of the agent, under the names of Mesos's metrics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    pub registration_attempts: u64,
    pub tasks_finished: u64,
    pub tasks_failed: u64,
    pub tasks_killed: u64,
    /// TASK_LOST and TASK_DROPPED.
    pub tasks_lost: u64,
    pub tasks_gone: u64,
    pub tasks_error: u64,
    /// Executors whose container has exited.
    pub executors_terminated: u64,
    /// Executors that were killed for the QoS controller.
    pub executors_preempted: u64,
    pub container_launch_errors: u64,
    /// Status updates accepted from executors.
    pub valid_status_updates: u64,
    /// Status updates dropped because the task is unknown or the state transition is illegal.
    pub invalid_status_updates: u64,
    /// Status updates that replaced a queued one, because the stream was full.
    pub coalesced_status_updates: u64,
    /// Messages forwarded between executors and schedulers.
    pub valid_framework_messages: u64,
    /// Messages dropped because the receiver was not connected, or their team has sent too many.
    pub invalid_framework_messages: u64,
    /// Messages from masters other than the leading one, or from an earlier term of it.
    pub ignored_master_messages: u64,
    /// Calls of executors that were rejected.
    pub refused_executor_calls: u64,
}

impl Agent {
    pub fn config(&self) -> &AgentConfig {
        &self.config
    }

    /// Time of the agent's start.
    pub fn started(&self) -> Time {
        self.started
    }

    /// The agent's id, once a master has assigned it.
    pub fn id(&self) -> Option<&AgentId> {
        self.id.as_ref()
    }

    /// Frameworks with executors or tasks on this agent.
    pub fn frameworks(&self) -> &BTreeMap<FrameworkId, Framework> {
        self.workloads.frameworks()
    }

    /// Completed frameworks, oldest first.
    pub fn completed_frameworks(&self) -> &VecDeque<Arc<CompletedFramework>> {
        self.workloads.completed_frameworks()
    }

    /// Returns the directory of the network `cluster`, once this process has received one.
    pub fn directory(&self) -> Option<&Arc<NetworkDirectory>> {
        self.directory.content()
    }

    /// Number of status updates that are not acknowledged.
    pub fn pending_updates(&self) -> usize {
        self.update_streams.all().values().map(UpdateStream::len).sum()
    }

    /// Frameworks that have not acknowledged all of their status updates, one entry for each task.
    pub fn frameworks_with_pending_updates(&self) -> impl Iterator<Item = &FrameworkId> {
        let pending = self.update_streams.all().iter().filter(|(_, stream)| !stream.is_empty());
        pending.map(|((framework_id, _), _)| framework_id)
    }

    pub fn counters(&self) -> &Counters {
        &self.counters
    }

    /// Whether the operator has drained the agent.
    pub fn is_draining(&self) -> bool {
        self.drain.is_active()
    }

    /// Sum of the resources of all executors and live tasks.
    pub fn used_resources(&self) -> Resources {
        let mut used = Resources::new();
        for framework in self.frameworks().values() {
            for executor in framework.executors.values().filter(|executor| !executor.command_executor) {
                used += &executor.info.resources;
            }
            for task in framework.tasks.values().filter(|task| !task.state.is_terminal()) {
                used += &task.resources;
            }
        }
        used
    }

    /// Updates the description of a framework. `checkpoint` cannot change: Mesos ignores that too.
    pub(super) fn update_framework_info(&mut self, framework_id: &FrameworkId, mut info: FrameworkInfo) {
        let Some(framework) = self.workloads.framework_mut(framework_id) else { return };
        info.checkpoint = framework.info.checkpoint;
        if framework.info != info {
            framework.info = info;
            self.persist_framework(framework_id);
        }
    }
}
