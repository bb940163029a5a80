//! The inputs and outputs of the session.

use bytes::Bytes;
use driver::{DriverEvent, Outcome};
use libactor::Pid;
use libactor::detect::Leader;
use protocol::messages::{Call, Event, MasterInfo, SchedulerCall};
use protocol::{AgentId, ExecutorId, FrameworkId, InverseOffer, Offer, OfferId, OperationStatus, TaskStatus};

use crate::AbortReason;

/// Facts and requests for the session.
#[derive(Clone, Debug)]
pub enum Input {
    /// The driver was started.
    Start,
    /// The leading master was detected, changed or lost. The same master with another epoch is another leader: it has
    /// forgotten which schedulers were subscribed.
    MasterDetected {
        /// The leader's actor and epoch; absent if no master leads.
        master: Option<Leader>,
    },
    /// A master sent an event.
    Master {
        /// The actor of that master, which need not be the leader.
        from: Pid,
        /// The event from the master.
        event: Event,
    },
    /// A linked actor has exited, or its process or host has failed.
    Exited {
        /// The address of that actor.
        pid: Pid,
    },
    /// The framework calls the master. The session makes the calls that subscribe or remove the framework by itself,
    /// and ignores them here.
    Call(Call),
    /// The framework stops the driver.
    Stop {
        /// Whether another scheduler will take over. Otherwise the framework is removed and its tasks are killed.
        failover: bool,
    },
    /// The framework aborts the driver, without a call to the master: the framework's failover timeout starts.
    Abort,
    /// A part of the driver outside of the session has failed.
    Fail(AbortReason),
    /// A call of [`Output::Send`] could not be queued and is lost. Only reported for [`Call::Accept`].
    NotSent {
        /// The lost call.
        call: Box<SchedulerCall>,
    },
    /// The driver reports a callback that has returned, or lost calls.
    Driver(DriverEvent),
}

impl From<DriverEvent> for Input {
    fn from(event: DriverEvent) -> Self {
        Self::Driver(event)
    }
}

/// Actions that the session requests.
#[derive(Clone, Debug)]
pub enum Output {
    /// Report [`Input::Exited`] once when this actor exits.
    Link {
        /// The actor of the leading master.
        pid: Pid,
    },
    /// Stop reporting the exit of this actor.
    Unlink {
        /// The actor of a former leader.
        pid: Pid,
    },
    /// Send a call to the master. Report [`Input::NotSent`] if it cannot be queued.
    Send {
        /// The actor of the leading master.
        to: Pid,
        /// The call to send.
        call: SchedulerCall,
    },
    /// Run a callback and report [`DriverEvent::CallbackReturned`]. The session requests one at a time.
    Callback(Callback),
    /// Store the framework's ID, and then report [`DriverEvent::CallbackReturned`]. Only with
    /// [`SessionConfig::is_elected`](super::SessionConfig::is_elected).
    SaveId(FrameworkId),
    /// Record why the driver is about to end.
    Failed(AbortReason),
    /// End the driver. No output follows.
    Terminate(Outcome),
}

/// An event for the [`Subscriber`](crate::Subscriber).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Callback {
    /// The framework has subscribed for the first time since the driver was started.
    Registered {
        /// The framework's ID, assigned by the master if the framework had none.
        framework_id: FrameworkId,
        /// The leading master.
        master: MasterInfo,
    },
    /// The framework has subscribed again.
    Reregistered {
        /// The leading master.
        master: MasterInfo,
    },
    /// The driver has lost its master. All offers are invalid.
    Disconnected,
    /// The master offers resources.
    Offers(Vec<Offer>),
    /// The master has rescinded an offer.
    Rescinded(OfferId),
    /// The master asks the framework to release resources.
    InverseOffers(Vec<InverseOffer>),
    /// The master has rescinded an inverse offer.
    InverseOfferRescinded(OfferId),
    /// The state of a task has changed.
    Update(TaskStatus),
    /// The state of an operation has changed.
    OperationUpdate(OperationStatus),
    /// An executor has sent a message.
    Message {
        /// The executor that sent the message.
        executor_id: ExecutorId,
        /// The agent that runs the executor.
        agent_id: AgentId,
        /// The content of the message.
        data: Bytes,
    },
    /// The master has removed an agent.
    AgentLost(AgentId),
    /// A custom executor has terminated.
    ExecutorLost {
        /// The executor that terminated.
        executor_id: ExecutorId,
        /// The agent that ran the executor.
        agent_id: AgentId,
        /// The exit status, 128 + the signal that killed the executor, or -1 if neither is known.
        status: i32,
    },
    /// An error has ended the session.
    Error(String),
}

impl driver::Callback for Callback {
    fn is_error(&self) -> bool {
        matches!(self, Self::Error(_))
    }
}
