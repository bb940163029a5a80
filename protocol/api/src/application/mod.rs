//! Applications: several jobs that are described, started and stopped together.
//!
//! An application file and a Compose file are both read into an [`Application`].

mod file;
mod names;
mod requests;
#[cfg(test)]
mod tests;
mod variables;

use std::collections::BTreeMap;
use std::path::PathBuf;

use protocol::TeamName;
use serde::{Deserialize, Serialize};

pub use self::file::{ApplicationFiles, ApplicationText, merge_tables};
pub use self::names::{check_application_name, start_order};
pub use self::requests::{
    ApplicationPart, ApplicationPlan, ApplicationReceipt, ApplicationStatus, DOWN, DownRequest, MemberChange,
    MemberEffect, PLAN, STATUS, UP, UpRequest,
};
use crate::job_file::{JobFile, JobFileError, SpecError};

/// Maximum number of jobs in an application.
pub const MAX_APPLICATION_JOBS: usize = 100;

/// The reason why an application is invalid.
#[derive(Debug, thiserror::Error)]
pub enum ApplicationError {
    /// A file has mistakes.
    #[error("{}: {error}", file.path)]
    File {
        /// The file that has the mistakes.
        file: ApplicationText,
        /// The mistakes with their places.
        error: JobFileError,
    },
    /// A job breaks a rule of job files.
    #[error("the job '{job}' is invalid: {error}")]
    Job {
        /// The short name of the job.
        job: String,
        /// The broken rule.
        error: SpecError,
    },
    /// The name has other characters than those of a job, or a slash.
    #[error("'{0:.200}' is not the name of an application: use letters, digits, '-', '_' and '.'")]
    Name(String),
    /// The application has no job, or too many.
    #[error("an application needs 1 to {MAX_APPLICATION_JOBS} jobs, such as [jobs.web]")]
    Size,
    /// The submitter has set a variable that the files lack.
    #[error("the application has no variable '{0}': declare it in the table [variables]")]
    UnknownVariable(String),
    /// These jobs are in a cycle, or wait for one.
    #[error("the jobs {} cannot start, because their dependencies form a cycle: remove one of them", .0.join(", "))]
    Cycle(Vec<String>),
}

/// Several jobs with a common name, after the substitution of variables.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Application {
    /// The first part of the names of all jobs.
    pub name: String,
    /// The team that owns the jobs. Default: that of the submitter.
    pub team: Option<TeamName>,
    /// The jobs as their author has written them: they name themselves, each other and the application's secrets
    /// without the name of the application.
    pub jobs: Vec<JobFile>,
    /// The secrets that `meseta up` stores, by their short names. Jobs can also use the other secrets of their team.
    pub secrets: BTreeMap<String, SecretOrigin>,
    /// The values of the variables, for the templates that name them.
    pub variables: BTreeMap<String, String>,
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
