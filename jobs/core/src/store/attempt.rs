//! The record of an attempt, which is one run of a task on one agent.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::time::Duration;

use api::job_file::{JobKind, Sparse};
use api::jobs::{RowState, WaitReason};
use api::usage::MeasuredUse;
use libactor::Time;
use protocol::conditions::LaunchFault;
use protocol::idle::IdleReport;
use protocol::messages::Call;
use protocol::step_history::StepHistory;
use protocol::task::TaskOrder;
use protocol::{AgentId, FrameworkId, Ranges, Reason, Resources, TaskId, TaskState};
use serde::{Deserialize, Serialize};

use super::causes::{AttemptEnd, ClusterFault, StopCause, StopRequest};
use super::job::{JobVersion, is_default};

/// One run of a task on one agent, together with its sidecars.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Attempt {
    /// The ID at the master.
    pub id: TaskId,
    /// The framework that has launched the task.
    pub framework_id: FrameworkId,
    /// The agent that runs the task.
    pub agent_id: AgentId,
    /// The host name of the agent.
    pub host: String,
    /// The IP address of the agent.
    pub ip: String,
    /// The host port for each port of the job; 0 for a port that exists only in the network `cluster`.
    pub ports: Vec<u16>,
    /// Services: the address in the network `cluster`, once the agent has reported it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub container_ip: Option<Ipv4Addr>,
    /// The number of the instance, the position in the array, or the rank.
    pub position: u32,
    /// The number of the version that the task runs.
    pub version: u64,
    /// The template of that version.
    pub template: u64,
    /// The state in the last status update.
    pub state: TaskState,
    /// The last result of the health check.
    pub healthy: Option<bool>,
    /// The last result of the readiness check.
    pub passes_check: bool,
    /// The time at which the offer was accepted.
    pub launched_at: Time,
    /// The time at which the task was first reported as running.
    pub started_at: Option<Time>,
    /// Since when the task runs and passes all checks.
    pub ready_since: Option<Time>,
    /// Since when the agent does not respond.
    pub unreachable_since: Option<Time>,
    /// Present once the scheduler stops the task. It is stored before the kill is sent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stop: Option<StopRequest>,
    /// Written once, when the attempt enters the history. Only the late success of an abandoned attempt replaces
    /// that entry of the history.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) end: Option<AttemptEnd>,
    /// Batch jobs: whether the run to which this attempt belongs has ended without giving its element a result.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) is_void: bool,
    /// The exit status of the command, if it has one.
    pub exit_status: Option<i32>,
    /// The message of the last status update.
    pub message: String,
    /// Whether the state was reported since the last subscription.
    #[serde(skip)]
    pub confirmed: bool,
    /// Whether the launch is held back until the agent has the network disk.
    #[serde(skip)]
    pub(crate) awaits_disk: bool,
    /// The number of the last version whose time limit the executor has confirmed to this scheduler.
    #[serde(skip)]
    pub(crate) confirmed_limit: u64,
    /// The reason of the last status update.
    pub reason: Option<Reason>,
    /// The address of the agent at the launch, as `ip:port`.
    pub agent_address: String,
    /// Batch jobs: the further containers, in the order of the job file.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub sidecars: Vec<SidecarTask>,
    /// The exact resources, if any of them are reserved or the task has a whole agent. Otherwise
    /// they follow from the version and the ports.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub special_resources: Option<Resources>,
    /// The choice among the agent's GPUs, unless any unused ones will do.
    #[serde(default, skip_serializing_if = "is_default")]
    pub gpus: Option<Box<protocol::gpus::GpuPlan>>,
    /// Adopted instances: the hash of their description, until a version has the same one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) fingerprint: Option<u64>,
    /// Whether the task gets no new files, because its files may be newer than the restored records.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) keeps_files: bool,
    /// Abandoned tasks: the key that the task had while it was active.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) record_key: Option<String>,
    /// Present once the agent has reported the task as idle.
    #[serde(skip)]
    pub(crate) idleness: Option<Box<TaskIdleness>>,
    /// The hash of the task's token, until the task ends.
    #[serde(default, skip_serializing_if = "is_default")]
    pub token_hash: Option<Box<[u8; 32]>>,
    /// Since when the agent of an unreachable task is registered again.
    #[serde(skip)]
    pub(crate) agent_returned_at: Option<Time>,
    /// Since when this scheduler knows that the task has got its stop signal.
    #[serde(skip)]
    pub(crate) killing_since: Option<Time>,
    /// Whether the agent has reported a kill that was no interruption by the scheduler.
    #[serde(skip)]
    pub(crate) has_final_kill: bool,
    /// Present from the first end of a container until the task has its accounting record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) final_report: Option<Box<FinalReport>>,
    /// The facts about the task's element, while the task is active.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) element: Sparse<ElementNotes>,
    /// Ended tasks: the data on the agent that nobody has fetched.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) unfetched: UnfetchedData,
    /// The number of the last change.
    #[serde(skip)]
    pub(crate) revision: u64,
}

/// The data of an ended task of which its agent has the only copy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct UnfetchedData {
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) results: bool,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) output: bool,
}

/// The facts in the terminal updates of a task's containers.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct FinalReport {
    /// The last end, by the clock of its reporter.
    pub(crate) at: Option<Time>,
    /// The last measurement of all containers together.
    pub(crate) used: MeasuredUse,
    /// The steps that the task has recorded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) steps: Option<Box<StepHistory>>,
    /// The fault of the cluster to which the end of any container has pointed.
    pub(crate) fault: Option<ClusterFault>,
    /// The agent's evidence about a failed launch. The update of each container repeats it.
    #[serde(skip)]
    pub(crate) launch_fault: Option<LaunchFault>,
    /// Whether the cluster has got the blame for that launch, so that it counts against no limit.
    #[serde(skip)]
    pub(crate) is_blameless: bool,
    /// Whether a sidecar has ended in a way for which the executor kills the other containers.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) has_failed_sidecar: bool,
    /// Whether the task had got SIGTERM before this report.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) was_terminating: bool,
    /// Whether the task is known to have printed nothing.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) is_silent: bool,
}

/// A further container of a batch task.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SidecarTask {
    /// The name in the job file.
    pub name: String,
    /// The state in the last status update.
    pub state: TaskState,
    /// The reason of the last status update.
    pub reason: Option<Reason>,
    /// Whether the container was reported as running.
    pub started: bool,
    /// The exit status of the command, if it has one.
    pub exit_status: Option<i32>,
    /// The message of the last status update.
    pub message: String,
}

impl SidecarTask {
    fn new(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            state: TaskState::Staging,
            reason: None,
            started: false,
            exit_status: None,
            message: String::new(),
        }
    }
}

impl Attempt {
    pub(crate) fn new(
        id: TaskId,
        framework_id: FrameworkId,
        agent_id: AgentId,
        version: &JobVersion,
    ) -> Self {
        let is_service = version.spec.kind() == JobKind::Service;
        let tracked = if is_service { &[] } else { version.spec.task.sidecars.as_slice() };
        Self {
            id,
            framework_id,
            agent_id,
            host: String::new(),
            ip: String::new(),
            ports: Vec::new(),
            position: 0,
            version: version.number,
            template: version.template,
            state: TaskState::Staging,
            healthy: None,
            passes_check: false,
            launched_at: Time::default(),
            started_at: None,
            ready_since: None,
            unreachable_since: None,
            stop: None,
            end: None,
            is_void: false,
            exit_status: None,
            message: String::new(),
            confirmed: true,
            awaits_disk: false,
            confirmed_limit: 0,
            reason: None,
            agent_address: String::new(),
            container_ip: None,
            final_report: None,
            unfetched: UnfetchedData::default(),
            element: Sparse::default(),
            sidecars: tracked.iter().map(|sidecar| SidecarTask::new(&sidecar.name)).collect(),
            special_resources: None,
            gpus: None,
            fingerprint: None,
            keeps_files: false,
            record_key: None,
            idleness: None,
            token_hash: None,
            agent_returned_at: None,
            killing_since: None,
            has_final_kill: false,
            revision: 0,
        }
    }

    /// Returns the call that sends a message to the executor of the task.
    pub(crate) fn message_to_executor(&self, order: &TaskOrder) -> Call {
        Call::Message {
            agent_id: self.agent_id.clone(),
            executor_id: self.id.as_str().into(),
            data: order.to_message(),
        }
    }

    /// Reports whether the task should get traffic.
    pub fn is_serving(&self) -> bool {
        self.ready_since.is_some() && !self.is_stopping()
    }

    /// Reports whether the scheduler has decided to stop the task.
    pub fn is_stopping(&self) -> bool {
        self.stop.is_some()
    }

    /// Reports whether the task is stopped for a more important job.
    pub fn is_preempted(&self) -> bool {
        self.stop.is_some_and(|stop| {
            matches!(stop.cause, StopCause::Preemption | StopCause::Requeue { is_preempted: true })
        })
    }

    /// Returns when and why the attempt has ended.
    pub fn end(&self) -> Option<AttemptEnd> {
        self.end
    }

    /// Records an end, unless the attempt has one. Returns the end that applies.
    pub(crate) fn end_once(&mut self, end: AttemptEnd) -> AttemptEnd {
        *self.end.get_or_insert(end)
    }

    /// Returns the time at which the attempt entered the history.
    pub fn ended_at(&self) -> Option<Time> {
        self.end.map(|end| end.at)
    }

    /// Reports whether the attempt has ended, and its files are not the results of its job.
    pub fn is_superseded(&self) -> bool {
        self.is_void
    }

    /// Reports whether the task has ended by a fault of its own.
    pub fn has_failed(&self) -> bool {
        self.end.is_some_and(AttemptEnd::is_failure)
    }

    /// As [`Self::has_failed`], but without the ends that a pool expects.
    pub(crate) fn has_failed_in(&self, version: &JobVersion) -> bool {
        self.end.is_some_and(|end| end.is_failure() && !version.expects_end(end))
    }
}

/// The facts about an element that one of its active tasks carries.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct ElementNotes {
    /// The partition in which the element has started.
    pub(crate) partition: Option<String>,
    pub(crate) result: Option<ElementResult>,
    /// The end of another member that decides for all: a failure, or the success of rank 0. It counts when all members
    /// have ended, unless the cluster has ended one.
    pub(crate) pending_end: Option<MemberEnd>,
    /// The hosts of members that have ended, by rank.
    pub(crate) hosts: BTreeMap<u32, String>,
    /// The measurements of these members.
    pub(crate) used: MeasuredUse,
    /// The steps that rank 0 has recorded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) steps: Option<Box<StepHistory>>,
    pub(crate) late: LateRanks,
    /// Whether a recovery has found that these tasks cannot give the element its result: it was launched again, or
    /// the end of a member is unknown.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) is_repeated: bool,
}

/// The members that have ended after the success of rank 0.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct LateRanks {
    pub(crate) succeeded: u64,
    pub(crate) stopped: Ranges,
    pub(crate) failed: Ranges,
}

/// The way in which an element ends.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct ElementResult {
    pub(crate) state: RowState,
    pub(crate) exit_status: i32,
    pub(crate) message: String,
    pub(crate) restarts: u32,
    /// The wait that can never end.
    pub(crate) waiting: Option<WaitReason>,
}

api::share_defaults!(ElementNotes);

/// The facts about an ended batch task that decide whether its element runs again.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct MemberEnd {
    pub(crate) position: u32,
    pub(crate) end: AttemptEnd,
    pub(crate) exit_status: Option<i32>,
    /// Whether a command may have run.
    pub(crate) may_have_run: bool,
    /// The result of the element if it does not run again.
    pub(crate) result: ElementResult,
}

/// The last report about a task.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct TaskIdleness {
    pub(crate) report: IdleReport,
    pub(crate) reported_at: Time,
    /// Only the first member of a gang has a warning.
    pub(crate) warning: Option<IdleWarning>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct IdleWarning {
    pub(crate) rule: IdleRule,
    pub(crate) at: Time,
}

/// A limit that applies to a job.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum IdleRule {
    Session(Duration),
    Gpus(Duration),
}
