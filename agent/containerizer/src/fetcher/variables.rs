//! The environment variables through which a task gives credentials to its downloads.
//!
//! Variables can hold secrets in every format of a job, and a team can use only its own secrets. Credentials of the
//! agent would be shared by all teams.

use std::collections::BTreeMap;
use std::fmt;

use protocol::sealed_upload::{UploadSecret, key_variable};
use protocol::upload::ChunkHash;
use serde::{Deserialize, Serialize};

/// Environment variables of a task, with the values of its secrets. `Debug` shows only their names.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct TaskVariables(pub(super) BTreeMap<String, String>);

impl TaskVariables {
    /// Returns the variables whose names pass a filter.
    pub(super) fn select(&self, filter: impl Fn(&str) -> bool) -> Self {
        let mut selected = self.clone();
        selected.0.retain(|name, _| filter(name));
        selected
    }

    /// Returns the key of a sealed upload.
    pub(super) fn upload_key(&self, upload: ChunkHash) -> Option<UploadSecret> {
        self.value(&key_variable(upload))?.parse().ok()
    }

    /// Returns a value unless it is empty, without the line break that a secret from a file often ends with.
    pub(super) fn value(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(|value| value.trim_end_matches(['\r', '\n'])).filter(|value| !value.is_empty())
    }
}

impl<'a> FromIterator<(&'a str, &'a str)> for TaskVariables {
    fn from_iter<I: IntoIterator<Item = (&'a str, &'a str)>>(pairs: I) -> Self {
        Self(pairs.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect())
    }
}

impl fmt::Debug for TaskVariables {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}
