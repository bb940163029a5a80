//! The name of a job.

use std::borrow::Borrow;
use std::fmt;
use std::ops::Deref;
use std::sync::Arc;

use protocol::TeamName;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Separates the name of a scheduled job from the number of a run.
const RUN_SEPARATOR: char = ':';
/// Precedes the name of the team. The first one counts, because that name may contain more of them.
const TEAM_SEPARATOR: char = '@';

/// The name of a job, such as `shop/web`, or of a run of a scheduled job, such as `backup:3`.
///
/// Any text can be converted, because a lookup needs no valid name.
/// [`JobSpec::validate`](super::JobSpec::validate) checks the names of new jobs.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, ToSchema)]
#[serde(transparent)]
#[schema(value_type = String)]
pub struct JobId(Arc<str>);

impl JobId {
    /// Returns the name as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns the team that owns the job. A name without a valid team is one of the team `default`.
    pub fn team(&self) -> TeamName {
        let (job, _) = self.split_once(RUN_SEPARATOR).unwrap_or((self.as_str(), ""));
        job.split_once(TEAM_SEPARATOR).and_then(|(_, team)| team.parse().ok()).unwrap_or_default()
    }

    /// Returns the name of a run of this scheduled job.
    pub fn run(&self, number: u64) -> Self {
        format!("{self}{RUN_SEPARATOR}{number}").into()
    }

    /// Reports whether this is the name of a run of a scheduled job.
    pub fn is_run(&self) -> bool {
        self.contains(RUN_SEPARATOR)
    }

    /// Returns the scheduled job of a run.
    pub fn parent(&self) -> Option<Self> {
        let (parent, _) = self.split_once(RUN_SEPARATOR)?;
        Some(parent.into())
    }

    /// Returns the range of names that contains exactly the runs of this job.
    pub fn runs(&self) -> std::ops::Range<Self> {
        let start = format!("{self}{RUN_SEPARATOR}");
        let end = format!("{start}{}", char::MAX);
        start.into()..end.into()
    }

    /// Returns the part of the IDs of the job's tasks that precedes their index.
    pub fn task_id_prefix(&self) -> String {
        self.replace('/', "_").replace(RUN_SEPARATOR, "-")
    }

    /// Returns the name of the job's tasks, from which DNS names are derived. Source: Marathon.
    pub fn task_name(&self) -> String {
        let groups: Vec<&str> = self.rsplit('/').collect();
        groups.join(".")
    }
}

impl Deref for JobId {
    type Target = str;

    fn deref(&self) -> &str {
        &self.0
    }
}

impl Borrow<str> for JobId {
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl From<&str> for JobId {
    fn from(name: &str) -> Self {
        Self(name.into())
    }
}

impl From<String> for JobId {
    fn from(name: String) -> Self {
        Self(name.into())
    }
}

impl PartialEq<&str> for JobId {
    fn eq(&self, other: &&str) -> bool {
        self.as_str() == *other
    }
}

impl fmt::Display for JobId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}
