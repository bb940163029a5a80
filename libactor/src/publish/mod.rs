//! Distribution of a value from the nodes of a group to many other nodes.
//!
//! Each node of the group runs a publisher: an actor that sends its value to its subscribers, and then each change.
//! A subscriber follows the leader of the group ([`crate::detect`]) and always has the value of its node.
//!
//! ```text
//!   watch::Sender<Arc<T>> ──► publisher ══ Update ══► subscriber ──► watch::Receiver<Arc<T>>
//!                                 ◄══ Subscribe ══        ▲── leader
//! ```
//!
//! A [`Version`] is a hash of the content, so it means the same on every node, and after a restart or a restore. A subscriber
//! applies edits only to the version for which they were made. It reports its version to each new leader, after a gap, and once
//! a minute. The response has the missing edits, or the whole value if the publisher does not know that version.
//!
//! A subscriber accepts updates only from the node of the current leader, and keeps the last value while there is none.

mod history;
mod publisher;
mod subscriber;
#[cfg(test)]
mod tests;

use serde::{Deserialize, Serialize};

use crate::Message;

pub use publisher::spawn_publisher;
pub use subscriber::subscribe;

/// A value that consists of parts, such as the entries of maps. Copies and comparisons should be cheap.
pub trait Published: Message + Sync + Clone + Default + PartialEq {
    /// The name and the whole new content of one part, or its removal.
    type Edit: Message + Sync + Clone;

    /// Returns one edit for each part that differs from `older`.
    fn edits_since(&self, older: &Self) -> Vec<Self::Edit>;

    /// Replaces or removes a part.
    fn apply(&mut self, edit: Self::Edit);
}

/// SHA-256 of a value's content.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Version([u8; 32]);

/// Requests an [`Update`] now and at each change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename = "libactor.publish.Subscribe")]
pub struct Subscribe {
    /// The version that the subscriber has. Absent before its first update.
    pub known: Option<Version>,
}

/// Brings a subscriber to the current version of a value `T`, whose edits are `E`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename = "libactor.publish.Update")]
pub enum Update<T, E> {
    /// Replaces any value.
    Whole {
        /// The version of `value`.
        version: Version,
        /// The current value.
        value: T,
    },
    /// Changes one version into the current one.
    Edits {
        /// The only version to which the edits apply.
        base: Version,
        /// The version after the edits.
        version: Version,
        /// The oldest first. Empty if `base` is the current version.
        edits: Vec<E>,
    },
}

/// The update of a published value.
pub type UpdateOf<T> = Update<T, <T as Published>::Edit>;
