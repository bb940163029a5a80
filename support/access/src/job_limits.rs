//! The limits of a partition, which is a named set of agents, and of a QOS, which is a site's name for a class.

use std::collections::BTreeSet;
use std::time::Duration;

use protocol::notation::Span;
use protocol::{JobClass, TeamName};
use serde::{Deserialize, Serialize};

/// The jobs that a partition or a QOS admits. The default admits all.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct JobLimits {
    /// The time limit of batch jobs that have none, in seconds. Default: the longest one.
    pub default_time_secs: Option<u64>,
    /// The longest time limit, in seconds.
    pub max_time_secs: Option<u64>,
    /// The highest number of nodes on which a job starts together.
    pub max_nodes: Option<u32>,
    /// The teams that may be charged for the jobs; empty for all.
    pub teams: BTreeSet<TeamName>,
}

/// The limit that a job exceeds. It continues a sentence about the partition or the QOS.
#[derive(Debug, thiserror::Error)]
pub enum LimitBarrier {
    /// The job's account is not listed.
    #[error("is only for other teams")]
    Team,
    /// The job could run longer than this.
    #[error("is only for jobs with a time limit of at most {0}")]
    Time(Span),
    /// The job has more nodes than this.
    #[error("is only for jobs on at most {0} node(s)")]
    Nodes(u32),
}

impl JobLimits {
    /// Returns the first limit that a job exceeds. `may_outlast` reports whether the job could run longer than a time.
    pub fn barrier(
        &self,
        account: &TeamName,
        nodes: u32,
        may_outlast: impl FnOnce(Duration) -> bool,
    ) -> Option<LimitBarrier> {
        if !self.admits_team(account) {
            return Some(LimitBarrier::Team);
        }
        if let Some(max) = self.max_nodes.filter(|max| nodes > *max) {
            return Some(LimitBarrier::Nodes(max));
        }
        let max = Duration::from_secs(self.max_time_secs?);
        may_outlast(max).then_some(LimitBarrier::Time(Span(max)))
    }

    /// Reports whether a team is admitted. The team of the administrators always may.
    pub fn admits_team(&self, team: &TeamName) -> bool {
        self.teams.is_empty() || team.is_default() || self.teams.contains(team)
    }

    /// Reports whether the limits refuse some jobs of a team.
    pub(crate) fn restricts(&self, team: &TeamName) -> bool {
        !self.admits_team(team) || self.max_time_secs.is_some() || self.max_nodes.is_some()
    }
}

/// A quality of service: a class with a priority and limits.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Qos {
    /// The class of the jobs. The teams that `limits` lists get this class even if they lack it otherwise.
    pub class: JobClass,
    /// The rank within the class, before fair share. The highest is served first.
    pub priority: i32,
    /// The limits that a partition can have too.
    pub limits: JobLimits,
    /// The most CPUs of a job, on all its nodes together.
    pub max_cpus: Option<u32>,
    /// The most GPUs of a job, on all its nodes together.
    pub max_gpus: Option<u32>,
    /// The CPUs that one user's jobs use at once.
    pub user_cpus: Option<u32>,
    /// The GPUs that one user's jobs use at once.
    pub user_gpus: Option<u32>,
    /// The jobs and array tasks of one user that run at once. Further ones wait.
    pub user_running_jobs: Option<u32>,
    /// The jobs and array tasks of one user that wait or run. Further ones are refused.
    pub user_submitted_jobs: Option<u32>,
}

impl Qos {
    /// Reports whether the QOS limits the running jobs of a team.
    pub(crate) fn restricts(&self, team: &TeamName) -> bool {
        let amounts = [self.max_cpus, self.max_gpus, self.user_cpus, self.user_gpus, self.user_running_jobs];
        self.limits.restricts(team) || amounts.iter().any(Option::is_some)
    }
}
