//! Conversion of the messages that Mesos sends over libprocess ([`v1::internal`]).
//!
//! | module | this process | its peer |
//! |---|---|---|
//! | [`schedulers`] | master | a scheduler driver |
//! | [`agents`] | master | an agent of Mesos |
//! | [`masters`] | agent | a master of Mesos |
//! | [`executors`] | agent | an executor driver |
//!
//! Readers take the name of a message without [`PACKAGE`]. They return `Ok(None)` for names that they do not handle, and a reason
//! for invalid content.

pub mod agents;
pub mod executors;
pub mod masters;
pub mod schedulers;

use std::sync::{Mutex, MutexGuard, PoisonError};

use super::{ids, task_status, task_status_to_wire};
use crate::validate::Invalid;
use crate::wire::v1::{self, internal};
use crate::wire::{self, Format, WireMessage};
use crate::{FrameworkId, StatusUpdate, TaskState, TaskStatus};

/// The start of the names of messages on the wire.
pub const PACKAGE: &str = "mesos.internal.";

/// The version that Meseta's agents report over libprocess.
pub const MESETA_AGENT_VERSION: &str = "1.11.0+meseta";

/// An encoded message with its name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Packet {
    /// The name on the wire.
    pub name: String,
    /// The message as protobuf.
    pub body: Vec<u8>,
}

/// Encodes a message of [`v1::internal`].
pub fn pack<M: WireMessage>(message: &M) -> Packet {
    Packet { name: [PACKAGE, M::TABLE.name].concat(), body: wire::encode(Format::Protobuf, message) }
}

/// Decodes a message from protobuf.
///
/// # Errors
/// The bytes are no such message, or lack required fields.
pub fn unpack<M: WireMessage>(body: &[u8]) -> Result<M, Invalid> {
    let count = |message, number| unknown_fields().get_or_insert((0, message, number)).0 += 1;
    wire::decode_protobuf(body, count).map_err(|error| Invalid(error.to_string()))
}

/// Returns the number of skipped fields, with the message and the number of the first one.
fn unknown_fields() -> MutexGuard<'static, Option<(u64, &'static str, u32)>> {
    static SKIPPED: Mutex<Option<(u64, &str, u32)>> = Mutex::new(None);
    SKIPPED.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns how many unknown fields [`unpack`] has skipped in this process since the last call, and describes the first one.
pub fn take_unknown_fields() -> Option<(u64, String)> {
    unknown_fields().take().map(|(count, message, number)| (count, format!("field {number} of {message}")))
}

/// Returns the name of a message without [`PACKAGE`].
pub fn short_name(name: &str) -> &str {
    name.strip_prefix(PACKAGE).unwrap_or(name)
}

/// Converts an update. Old senders fill only the outer fields, so these count.
fn status_update(update: internal::StatusUpdate) -> Result<StatusUpdate, Invalid> {
    let status = task_status(v1::TaskStatus {
        uuid: update.uuid.filter(|uuid| !uuid.is_empty()),
        agent_id: update.slave_id.or(update.status.agent_id),
        executor_id: update.executor_id.or(update.status.executor_id),
        timestamp: update.status.timestamp.or(Some(update.timestamp)),
        ..update.status
    })?;
    let latest_state = update.latest_state.and_then(TaskState::from_number).unwrap_or(status.state);
    Ok(StatusUpdate { framework_id: update.framework_id.into(), status, latest_state })
}

fn status_update_to_wire(framework_id: &FrameworkId, status: &TaskStatus) -> internal::StatusUpdate {
    internal::StatusUpdate {
        framework_id: framework_id.into(),
        executor_id: status.executor_id.as_ref().map(Into::into),
        slave_id: status.agent_id.as_ref().map(Into::into),
        timestamp: status.timestamp.map_or(0.0, |time| time.as_secs_f64()),
        uuid: status.uuid.map(ids::uuid_to_wire),
        latest_state: None,
        status: task_status_to_wire(status),
    }
}
