//! The messages that a driver sends to the actor of a scheduler. The actor needs handlers only for those that matter to it.
//!
//! Four events are types of the protocol:
//!
//! | event | meaning |
//! |---|---|
//! | [`Offer`] | The master offers resources. Accept or decline them: no other framework can use them until then. |
//! | [`TaskStatus`](protocol::TaskStatus) | The state of a task has changed. The same update may arrive more than once. |
//! | [`OperationStatus`](protocol::OperationStatus) | The state of an operation with an ID has changed. |
//! | [`InverseOffer`](protocol::InverseOffer) | The master asks the framework to release resources. |

use bytes::Bytes;
use libactor::message;
use protocol::messages::MasterInfo;
use protocol::{AgentId, FrameworkId, Offer, OfferId};

use crate::ExecutorAddress;

/// The framework has subscribed for the first time since the driver was started.
#[message(name = "meseta.driver.Registered")]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Registered {
    /// The framework's ID, assigned by the master if the framework had none.
    pub framework_id: FrameworkId,
    /// The leading master.
    pub master: MasterInfo,
}

/// The framework has subscribed again after [`Disconnected`], perhaps with another master.
#[message(name = "meseta.driver.Reregistered")]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reregistered {
    /// The leading master.
    pub master: MasterInfo,
}

/// The driver has lost its master. All offers are invalid; tasks keep running.
#[message(name = "meseta.driver.Disconnected")]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Disconnected;

/// The offers that the master has sent together. An actor with a handler for this event receives no single [`Offer`].
#[message(name = "meseta.driver.OfferBatch")]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OfferBatch(pub Vec<Offer>);

/// The master has rescinded an offer. Tasks launched with it will be lost.
#[message(name = "meseta.driver.OfferRescinded")]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OfferRescinded(pub OfferId);

/// The master no longer needs the resources of an inverse offer.
#[message(name = "meseta.driver.InverseOfferRescinded")]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InverseOfferRescinded(pub OfferId);

/// An executor has sent bytes that are not a typed message.
#[message(name = "meseta.driver.ExecutorData")]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExecutorData {
    /// The executor that sent the bytes.
    pub executor: ExecutorAddress,
    /// The content of the framework message.
    pub data: Bytes,
}

/// The master has removed an agent. Updates report the state of its tasks.
#[message(name = "meseta.driver.AgentLost")]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AgentLost(pub AgentId);

/// A custom executor of the framework has terminated.
#[message(name = "meseta.driver.ExecutorLost")]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExecutorLost {
    /// The executor that terminated.
    pub executor: ExecutorAddress,
    /// The exit status, 128 + the signal that killed the executor, or -1 if neither is known.
    pub status: i32,
}

/// An error has aborted the driver. No other event follows.
#[message(name = "meseta.driver.DriverFailed")]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DriverFailed(pub String);
