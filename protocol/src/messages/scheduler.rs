//! Messages between schedulers and the master.

use std::collections::BTreeSet;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::{
    AgentId, ExecutorId, FaultDomain, Filters, FrameworkId, FrameworkInfo, InverseOffer, KillPolicy,
    MasterId, Offer, OfferConstraints, OfferId, Operation, OperationId, OperationStatus, Resources, Role,
    TaskId, TaskStatus, Uuid,
};

/// A call of a scheduler to the master.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename = "meseta.scheduler.Call", remote = "Self")]
pub struct SchedulerCall {
    /// The framework that makes the call. Absent only in the first [`Call::Subscribe`] of a framework.
    pub framework_id: Option<FrameworkId>,
    /// The kind of the call, with its data.
    pub call: Call,
}

/// The calls that a scheduler can make. Source: Mesos `scheduler::Call`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Call {
    /// Subscribes the framework. If it is subscribed already, the new scheduler replaces the old one, which is
    /// disconnected.
    Subscribe {
        /// The framework. With an ID, it replaces the earlier description, as far as fields may change.
        framework: FrameworkInfo,
        /// The new set of suppressed roles.
        suppressed_roles: BTreeSet<Role>,
        /// The agents from which the framework wants offers.
        offer_constraints: OfferConstraints,
    },
    /// Removes the framework: its tasks are killed, and its ID cannot subscribe again.
    Teardown,
    /// Applies operations to offers of one agent and one role, and declines the remaining resources.
    Accept {
        /// The accepted offers, without duplicates.
        offer_ids: Vec<OfferId>,
        /// The operations, in this order.
        operations: Vec<Operation>,
        /// The filters for the remaining resources.
        filters: Filters,
    },
    /// Declines offers with filters.
    Decline {
        /// The declined offers. Unknown IDs are ignored.
        offer_ids: Vec<OfferId>,
        /// The filters for the declined resources.
        filters: Filters,
    },
    /// Clears filters and suppression for some roles.
    Revive {
        /// Roles of the framework; empty for all of them.
        roles: BTreeSet<Role>,
    },
    /// Stops offers for some roles.
    Suppress {
        /// Roles of the framework; empty for all of them.
        roles: BTreeSet<Role>,
    },
    /// Kills a task. The call may get lost: repeat it until a terminal update arrives.
    Kill {
        /// The task to kill.
        task_id: TaskId,
        /// The agent of the task, if it is known.
        agent_id: Option<AgentId>,
        /// Overrides the task's own policy.
        kill_policy: Option<KillPolicy>,
    },
    /// Shuts down a custom executor of the framework.
    Shutdown {
        /// The executor to shut down.
        executor_id: ExecutorId,
        /// The agent that runs the executor.
        agent_id: AgentId,
    },
    /// Acknowledges an update that has a UUID.
    Acknowledge {
        /// The agent of the update.
        agent_id: AgentId,
        /// The task of the update.
        task_id: TaskId,
        /// The UUID of the update.
        uuid: Uuid,
    },
    /// Requests the state of tasks.
    Reconcile {
        /// The tasks; empty for all tasks of the framework that the master knows.
        tasks: Vec<ReconcileTask>,
    },
    /// Sends a message to an executor. It is delivered at most once.
    Message {
        /// The agent that runs the executor.
        agent_id: AgentId,
        /// The executor that gets the message.
        executor_id: ExecutorId,
        /// The content of the message.
        data: Bytes,
    },
    /// Requests a gang, if the framework has the label `meseta.gangs`. Otherwise the call is ignored, as in Mesos.
    Request {
        /// The requested resources.
        #[serde(deserialize_with = "Request::deserialize_shared")]
        requests: Vec<Request>,
    },
    /// Changes the description of the framework without a new subscription. Offers for roles that the framework
    /// leaves are rescinded.
    UpdateFramework {
        /// The new description. ID, user, principal and checkpoint cannot change.
        framework: FrameworkInfo,
        /// The new set of suppressed roles.
        suppressed_roles: BTreeSet<Role>,
        /// The agents from which the framework wants offers.
        offer_constraints: OfferConstraints,
    },
    /// Agrees to release the resources of agents before their maintenance. The master tells operators.
    AcceptInverseOffers {
        /// The accepted inverse offers. Unknown IDs are ignored.
        inverse_offer_ids: Vec<OfferId>,
        /// The filters for further inverse offers.
        filters: Filters,
    },
    /// Refuses to release the resources of agents before their maintenance. The master tells operators.
    DeclineInverseOffers {
        /// The declined inverse offers. Unknown IDs are ignored.
        inverse_offer_ids: Vec<OfferId>,
        /// The filters for further inverse offers.
        filters: Filters,
    },
    /// Requests the state of operations.
    ReconcileOperations {
        /// The operations; empty for all operations of the framework that the master knows.
        operations: Vec<ReconcileOperation>,
    },
    /// Acknowledges the status of an operation that has a UUID.
    AcknowledgeOperation {
        /// The agent of the operation.
        agent_id: AgentId,
        /// The UUID of the status.
        uuid: Uuid,
        /// The ID of the operation.
        operation_id: OperationId,
    },
}

impl TaskStatus {
    /// Returns the call that acknowledges this update, if it needs one.
    pub fn acknowledgement(&self) -> Option<Call> {
        let agent_id = self.agent_id.clone()?;
        Some(Call::Acknowledge { agent_id, task_id: self.task_id.clone(), uuid: self.uuid? })
    }
}

impl OperationStatus {
    /// Returns the call that acknowledges this status, if it needs one.
    pub fn acknowledgement(&self) -> Option<Call> {
        let agent_id = self.agent_id.clone()?;
        let uuid = self.uuid?;
        Some(Call::AcknowledgeOperation { agent_id, operation_id: self.operation_id.clone(), uuid })
    }
}

/// An operation whose state a scheduler requests.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReconcileOperation {
    /// The ID of the operation.
    pub operation_id: OperationId,
    /// The agent of the operation, if the framework knows it.
    pub agent_id: Option<AgentId>,
}

/// A task whose state a scheduler requests.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReconcileTask {
    /// The ID of the task.
    pub task_id: TaskId,
    /// The last known agent of the task.
    pub agent_id: Option<AgentId>,
}

/// A request for resources.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Request {
    /// The agent that should offer the resources; absent for any agent.
    pub agent_id: Option<AgentId>,
    /// The requested resources. Empty if those on the wire are invalid.
    pub resources: Resources,
    /// The role that the resources are for. Needed only if the framework has several.
    pub role: Option<Role>,
}

impl Request {
    /// Lets equal requests in a row share their memory. A gang has thousands of them, which the master's only thread would
    /// otherwise have to compare and free one by one.
    pub(crate) fn shared(requests: impl IntoIterator<Item = Self>) -> Vec<Self> {
        let mut shared: Vec<Self> = Vec::new();
        for request in requests {
            shared.push(shared.last().filter(|last| **last == request).cloned().unwrap_or(request));
        }
        shared
    }

    fn deserialize_shared<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<Vec<Self>, D::Error> {
        Vec::deserialize(deserializer).map(Self::shared)
    }
}

/// A master, as it describes itself to schedulers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MasterInfo {
    /// The ID of the master's process; a restarted master has another one.
    pub id: MasterId,
    /// The address of the master's actor, `master@ip:port`.
    pub pid: String,
    /// The host name of the master, for display.
    pub hostname: String,
    /// The version of the master's program.
    pub version: String,
    /// The region and zone of the master.
    pub domain: Option<FaultDomain>,
}

/// An event that the master sends to a scheduler. Source: Mesos `scheduler::Event`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename = "meseta.scheduler.Event", remote = "Self")]
pub enum Event {
    /// The master has accepted the subscription.
    Subscribed {
        /// The ID of the framework, assigned by the master if it had none.
        framework_id: FrameworkId,
        /// The master that sent the event.
        master: MasterInfo,
        /// Whether the master knew the framework before.
        resubscribed: bool,
    },
    /// Offers resources of agents.
    Offers(Vec<Offer>),
    /// Rescinds an offer that was not used.
    Rescind(OfferId),
    /// Requests to release the resources of agents before their maintenance, or before a preemption.
    InverseOffers(Vec<InverseOffer>),
    /// Rescinds an inverse offer: the maintenance or the preemption was cancelled or moved.
    RescindInverseOffer(OfferId),
    /// Reports the state of a task. The scheduler must acknowledge a status that has a UUID.
    Update(TaskStatus),
    /// Forwards a message from an executor.
    Message {
        /// The agent that runs the executor.
        agent_id: AgentId,
        /// The executor that sent the message.
        executor_id: ExecutorId,
        /// The content of the message.
        data: Bytes,
    },
    /// Reports that an agent was removed or that an executor has terminated.
    Failure {
        /// The agent that was removed, or that ran the executor.
        agent_id: AgentId,
        /// The executor that has terminated; absent if the agent was removed.
        executor_id: Option<ExecutorId>,
        /// The exit status of the executor, or 128 + the signal that killed it.
        status: Option<i32>,
    },
    /// Ends or rejects the subscription. No event follows, and the same subscription would fail again.
    Error(String),
    /// Shows that the master is still running. Sent every 15 seconds on HTTP streams: other connections have their
    /// own heartbeats.
    Heartbeat,
    /// Reports the state of an operation that has an ID.
    OperationUpdate(OperationStatus),
}
