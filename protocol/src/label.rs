//! Labels of tasks, executors, frameworks and reservations.

use serde::{Deserialize, Serialize};

/// A label: a key with an optional value.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Label {
    /// The key, which need not be unique.
    pub key: String,
    /// The value. An absent value differs from an empty one.
    pub value: Option<String>,
}
