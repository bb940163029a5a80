//! Applications: several jobs that are described, started and stopped together.
//!
//! An application file and a Compose file are both read into an [`Application`].

use std::collections::BTreeMap;
use std::path::PathBuf;

use protocol::TeamName;
use serde::{Deserialize, Serialize};

use crate::job_file::JobSpec;

/// Several jobs with a common name, after the substitution of variables.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Application {
    /// The first part of the names of all jobs.
    pub name: String,
    /// The team that owns the jobs. Default: that of the submitter.
    pub team: Option<TeamName>,
    /// The jobs as their author has written them: they name themselves, each other and the application's secrets
    /// without the name of the application.
    pub jobs: Vec<JobSpec>,
    /// The secrets that `meseta up` stores, by their short names. Jobs can also use the other secrets of their team.
    pub secrets: BTreeMap<String, SecretOrigin>,
    /// Sentences about parts of the file that have no effect.
    pub notes: Vec<String>,
}

/// The place on the submitter's machine from which a secret gets its value.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SecretOrigin {
    /// The content of a file. A relative path starts in the directory of the application.
    File(PathBuf),
    /// An environment variable of the command.
    Env(String),
    /// A text, which usually comes from a variable.
    Value(String),
}

impl std::fmt::Debug for SecretOrigin {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::File(path) => f.debug_tuple("File").field(path).finish(),
            Self::Env(name) => f.debug_tuple("Env").field(name).finish(),
            Self::Value(_) => f.write_str("Value(..)"),
        }
    }
}
