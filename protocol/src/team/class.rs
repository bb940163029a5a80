//! The classes of jobs, which an administrator grants to teams.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::validate::Invalid;

/// The importance of a job. The queue serves the highest class first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum JobClass {
    /// Uses only idle resources. Jobs of all other classes preempt it.
    Scavenger,
    /// The default of batch jobs.
    #[default]
    Normal,
    /// Preempts normal jobs too.
    Urgent,
    /// The default of services.
    Service,
}

impl JobClass {
    /// All classes, from the lowest.
    pub const ALL: [Self; 4] = [Self::Scavenger, Self::Normal, Self::Urgent, Self::Service];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Scavenger => "scavenger",
            Self::Normal => "normal",
            Self::Urgent => "urgent",
            Self::Service => "service",
        }
    }

    /// Reports whether a job of this class may stop the tasks of another class. Everybody may run services by default,
    /// so a service does not preempt normal jobs.
    pub fn preempts(self, victim: Self) -> bool {
        match victim {
            Self::Scavenger => self != Self::Scavenger,
            Self::Normal => self == Self::Urgent,
            Self::Urgent | Self::Service => false,
        }
    }
}

impl fmt::Display for JobClass {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

impl FromStr for JobClass {
    type Err = Invalid;

    fn from_str(name: &str) -> Result<Self, Invalid> {
        let found = Self::ALL.into_iter().find(|class| class.name() == name);
        found.ok_or_else(|| {
            Invalid(format!("unknown class '{name}': expected service, urgent, normal or scavenger"))
        })
    }
}
