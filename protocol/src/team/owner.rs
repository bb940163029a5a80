//! The owner of a framework, an executor or a task.
//!
//! Labels name the owner, because they pass through every message, record and client of Mesos unchanged. The master
//! checks them before it accepts an object. From then on, every node derives the same owner from them.

use serde::{Deserialize, Serialize};

use super::TeamName;
use crate::invalid::Invalid;
use crate::{FrameworkInfo, Label};

/// The label that names the team of a framework, an executor or a task.
pub const TEAM_LABEL: &str = "meseta.team";
/// The label that names the principal for whom a framework launches an executor or a task.
pub const SUBMITTER_LABEL: &str = "meseta.submitter";

/// The team to which an object belongs, and the person who has created it. The default is that of administrators.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Owner {
    /// The team whose members may see and change the object, and to which it is charged.
    pub team: TeamName,
    /// The principal whose rights apply. Absent for administrators.
    pub submitter: Option<String>,
}

impl Owner {
    /// Returns the owner of a framework: the team in its label, or else the personal team of its principal, or else
    /// the team `default`.
    pub fn of_framework(framework: &FrameworkInfo) -> Self {
        let personal = || framework.principal.as_deref().map(TeamName::personal);
        let team = team_in(&framework.labels).or_else(personal).unwrap_or_default();
        Self { team, submitter: framework.principal.clone() }
    }

    /// Returns the owner of a task or an executor with these labels. A part that they omit is the framework's.
    pub fn of(labels: &[Label], framework: &FrameworkInfo) -> Self {
        let submitter = value(labels, SUBMITTER_LABEL).or(framework.principal.as_deref());
        let team = team_in(labels).unwrap_or_else(|| Self::of_framework(framework).team);
        Self { team, submitter: submitter.map(str::to_owned) }
    }

    /// Returns the labels by which a task or an executor names this owner.
    pub fn labels(&self) -> Vec<Label> {
        let label = |key: &str, value: &str| Label { key: key.to_owned(), value: Some(value.to_owned()) };
        let mut labels = vec![label(TEAM_LABEL, self.team.as_str())];
        labels.extend(self.submitter.as_deref().map(|submitter| label(SUBMITTER_LABEL, submitter)));
        labels
    }

    /// Checks that labels name at most one valid owner.
    ///
    /// # Errors
    /// A label is repeated, has no value, or has an invalid one.
    pub fn validate_labels(labels: &[Label]) -> Result<(), Invalid> {
        for key in [TEAM_LABEL, SUBMITTER_LABEL] {
            let count = labels.iter().filter(|label| label.key == key).count();
            if count > 1 || (count == 1 && value(labels, key).is_none_or(str::is_empty)) {
                return Err(Invalid(format!("The label '{key}' must have exactly one value")));
            }
        }
        value(labels, TEAM_LABEL).map(str::parse::<TeamName>).transpose().map(drop)
    }
}

fn value<'a>(labels: &'a [Label], key: &str) -> Option<&'a str> {
    labels.iter().find(|label| label.key == key)?.value.as_deref()
}

fn team_in(labels: &[Label]) -> Option<TeamName> {
    value(labels, TEAM_LABEL)?.parse().ok()
}
