//! Inputs of the master.

use std::collections::{BTreeMap, BTreeSet};

use access::Subject;
use libactor::Pid;
pub use libactor::RequestId;
use protocol::messages::{AgentCall, Call, SchedulerCall};
use protocol::{AgentId, FrameworkId, KillPolicy, ResourceChange, Role, TaskId};

use super::explain::Question;
use registry::{AgentNode, Drain, MachineId, MaintenanceWindow, Operation, Quota};

/// Facts and requests.
#[derive(Clone, Debug)]
pub enum Input {
    /// A call from the actor of a scheduler, or a subscription on a [stream](Pid::stream).
    Scheduler { from: Pid, subject: Subject, call: SchedulerCall },
    /// A message from the actor of an agent. `node` is absent if the sender has no certificate, as in open clusters.
    Agent { from: Pid, node: Option<AgentNode>, call: AgentCall },
    /// An agent has tried to register, and the ACLs prohibit that.
    UnauthorizedAgent { from: Pid },
    /// A call over HTTP from a scheduler that is subscribed on a stream. Answered with one
    /// [`Output::Respond`](super::Output::Respond).
    Call {
        request_id: RequestId,
        subject: Subject,
        /// The framework that the client claims to be.
        framework_id: FrameworkId,
        /// The stream that the client claims to hold: `Mesos-Stream-Id`.
        stream_id: Option<String>,
        /// Any call but a subscription.
        call: Call,
    },
    /// A change requested by an operator. Answered with one [`Output::Respond`](super::Output::Respond).
    Operator { request_id: RequestId, subject: Subject, request: OperatorRequest },
    /// A linked actor, its process or its host has exited.
    Exited { pid: Pid },
    /// The connection to a linked actor has failed because its node does not respond. The actor may still be
    /// running, and messages to it may be lost. The link has ended.
    Unresponsive { pid: Pid },
    /// The registry has committed an operation. Operations are committed in the order of
    /// [`Output::Apply`](super::Output::Apply).
    Applied {
        /// The ticket of that output.
        ticket: Ticket,
        operation: Operation,
    },
    /// A question about offers. Answered with one [`Output::Respond`](super::Output::Respond).
    Explain { request_id: RequestId, subject: Subject, question: Question },
    /// A request for the status of the maintenance. Answered with one [`Output::Respond`](super::Output::Respond).
    MaintenanceStatus { request_id: RequestId },
    /// A request for the changes of the cluster. Answered with one [`Output::Respond`](super::Output::Respond).
    ReadFeed { request_id: RequestId, subject: Subject, query: api::cluster::ClusterQuery },
    /// A request for the state of a recovery. Answered with one [`Output::Respond`](super::Output::Respond).
    RecoveryStatus { request_id: RequestId },
    /// The registry has committed a write of the built-in scheduler.
    SchedulerWrote { revision: u64 },
    /// The whitelist has changed: only the agents of these hosts are offered.
    Whitelist { hosts: BTreeSet<String> },
    /// The registry has pinned a host, or committed a change of assigned attributes.
    Hosts(std::sync::Arc<registry::AgentHosts>),
    /// These peers have just tried to connect, and were refused because they run another release.
    Refused(Vec<super::agents::RefusedAgent>),
    /// The masters have changed, and now have these addresses of the form `host:port`.
    MasterAddresses(Vec<String>),
    /// The registry has committed a change of teams or users.
    Directory(std::sync::Arc<access::Directory>),
    /// The authorizer has replaced the ACLs. They apply to later requests.
    Rules(std::sync::Arc<access::Rules>),
    /// Changes nothing. The edge reads the master's state after every input, and needs one now.
    Inspect,
}

impl Input {
    /// Returns the scheduler or the HTTP client that has sent the input, if the input names one.
    pub fn client(&self) -> Option<&Subject> {
        if let Self::Scheduler { subject, .. }
        | Self::Call { subject, .. }
        | Self::Operator { subject, .. }
        | Self::Explain { subject, .. }
        | Self::ReadFeed { subject, .. } = self
        {
            return Some(subject);
        }
        None
    }
}

/// Identifies an operation that the master has sent to the registry. Tickets are numbered from zero, in the
/// order of [`Output::Apply`](super::Output::Apply).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Ticket(pub u64);

impl Ticket {
    /// Returns the ticket of the operation after this one.
    pub fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

/// A change requested by an operator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OperatorRequest {
    /// Removes a framework: its tasks are killed, and its ID cannot subscribe again.
    Teardown { framework_id: FrameworkId },
    /// Kills a task as its framework would. Without a kill policy, that of the task applies. Not in Mesos.
    KillTask { framework_id: FrameworkId, task_id: TaskId, kill_policy: Option<KillPolicy> },
    /// Removes an agent for good: its tasks are lost, and it is rejected if it returns.
    MarkAgentGone { agent_id: AgentId },
    /// Stops offering an agent, and has it kill its tasks. `drain.drained` is false.
    DrainAgent { agent_id: AgentId, drain: Drain },
    /// Stops offering an agent until it is reactivated.
    DeactivateAgent { agent_id: AgentId },
    /// Offers an agent again.
    ReactivateAgent { agent_id: AgentId },
    /// Ends the hold after a restore.
    ConfirmRecovery(api::recovery::Confirmation),
    /// Replaces the maintenance schedule. The windows are in order of time.
    UpdateSchedule { windows: Vec<MaintenanceWindow> },
    /// Takes scheduled machines down: their agents are told to shut down.
    StartMaintenance { machines: Vec<MachineId> },
    /// Brings machines up, and removes them from the schedule.
    StopMaintenance { machines: Vec<MachineId> },
    /// Changes free resources of an agent: reserves them, or creates and destroys volumes.
    ChangeResources { agent_id: AgentId, change: ResourceChange },
    /// Replaces reservations of free resources, with all steps of [`ResourceChange::between`] or none.
    ReplaceReservations { agent_id: AgentId, steps: Vec<ResourceChange> },
    /// Sets weights of roles in thousandths. Other roles keep theirs.
    UpdateWeights { weights: BTreeMap<Role, u64> },
    /// Sets quotas of roles. An empty quota removes the role's; other roles keep theirs. `force` skips the checks against the
    /// current use and size of the cluster.
    UpdateQuotas { quotas: BTreeMap<Role, Quota>, force: bool },
}
