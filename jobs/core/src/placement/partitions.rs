//! The partitions in which a job may run.
//!
//! The partition `all` is no way around the limits of the others: it contains an agent only for the jobs that one of the
//! agent's own partitions admits.

use std::collections::BTreeMap;
use std::time::Duration;

use access::{JobLimits, LimitBarrier};
use api::job_file::{ALL_AGENTS, JobKind, JobSpec, PARTITION_ATTRIBUTE, attribute_words};
use protocol::{AgentInfo, JobClass, TeamName};

use super::Sites;
use crate::fleet::Obstacle;

/// The time limits that some partitions give to a job, in seconds.
#[derive(Clone, Copy, Default)]
pub(crate) struct PartitionTimes {
    pub(crate) default_secs: Option<u64>,
    pub(crate) max_secs: Option<u64>,
}

impl<'v> Sites<'v> {
    fn partition_limits(&self) -> &'v BTreeMap<String, JobLimits> {
        &self.volumes.policy.rules.partitions
    }

    /// Returns the partitions that a job may use. An empty list admits all agents.
    pub(crate) fn partitions_of(&self, spec: &'v JobSpec) -> &'v [String] {
        // A job with volumes must follow them to their agent.
        if spec.placement.queue.partitions.is_empty()
            && spec.kind() != JobKind::Service
            && !spec.task.is_bound()
        {
            return self.default_partition;
        }
        &spec.placement.queue.partitions
    }

    /// Returns the default time of the first partition that admits a team, and the longest time of all that do.
    pub(crate) fn partition_times(&self, names: &[String], team: &TeamName) -> PartitionTimes {
        let open = names.iter().filter_map(|name| {
            let Some(limits) = self.partition_limits().get(name) else {
                return Some(PartitionTimes::default());
            };
            let default_secs = limits.default_time_secs.or(limits.max_time_secs);
            limits
                .admits_team(team)
                .then_some(PartitionTimes { default_secs, max_secs: limits.max_time_secs })
        });
        let combined = open.reduce(|first, next| {
            let max_secs = first.max_secs.zip(next.max_secs).map(|(one, other)| one.max(other));
            PartitionTimes { max_secs, ..first }
        });
        combined.unwrap_or_default()
    }

    /// Reports whether the tasks of a job could run longer than a partition allows.
    fn may_outlast(&self, spec: &'v JobSpec, max: Duration) -> bool {
        let times = || self.partition_times(self.partitions_of(spec), &spec.charged_team());
        let limit = match spec.kind() {
            JobKind::Batch => spec.time_limit(),
            JobKind::Scheduled => spec.time_limit().or_else(|| times().default_secs.map(Duration::from_secs)),
            JobKind::Service if spec.time_limit().is_some() => spec.time_limit(),
            // The first class is the right to run without an end, and the second one can be preempted.
            JobKind::Service if matches!(spec.class(), JobClass::Service | JobClass::Scavenger) => {
                return false;
            }
            // A pool is stopped after this time.
            JobKind::Service => times().max_secs.map(Duration::from_secs),
        };
        limit.is_none_or(|limit| limit > max)
    }

    /// Returns the limit that keeps a job out of a partition.
    fn barrier(&self, spec: &'v JobSpec, partition: &str) -> Option<LimitBarrier> {
        let limits = self.partition_limits().get(partition)?;
        limits.barrier(&spec.charged_team(), spec.members(), |max| self.may_outlast(spec, max))
    }

    /// Returns the partitions whose limits keep a job from agents that it asks for.
    pub(crate) fn closed_partitions(&self, spec: &'v JobSpec) -> Vec<String> {
        let relevant = self.partition_limits().keys().filter(|name| self.asks_for(spec, name));
        relevant.filter(|name| self.barrier(spec, name).is_some()).cloned().collect()
    }

    fn asks_for(&self, spec: &'v JobSpec, partition: &str) -> bool {
        let wanted = self.partitions_of(spec);
        wanted.is_empty() || wanted.iter().any(|name| name == ALL_AGENTS || name == partition)
    }

    /// Returns the first partition of a job that contains an agent, and admits the job.
    pub(crate) fn partition_on(&self, spec: &'v JobSpec, agent: &AgentInfo) -> Result<&'v str, Obstacle> {
        let wanted = self.partitions_of(spec);
        if wanted.is_empty() && self.partition_limits().is_empty() {
            return Ok(ALL_AGENTS);
        }
        let mut present = attribute_words(agent, PARTITION_ATTRIBUTE);
        present.retain(|name| self.asks_for(spec, name));
        if let Some(reasons) = self.describe_barriers(spec, &present) {
            return Err(Obstacle::PartitionLimit(reasons));
        }
        if wanted.is_empty() {
            return Ok(ALL_AGENTS);
        }
        present.retain(|name| self.barrier(spec, name).is_none());
        let first = wanted.iter().find(|name| *name == ALL_AGENTS || present.contains(name));
        first
            .map(String::as_str)
            .ok_or_else(|| Obstacle::Constraint(format!("{PARTITION_ATTRIBUTE} HAS {}", wanted.join("|"))))
    }

    /// Checks that an agent has no partition, or one that admits a job.
    pub(super) fn check_limits_on(&self, spec: &'v JobSpec, agent: &AgentInfo) -> Result<(), Obstacle> {
        let reasons = self.describe_barriers(spec, &attribute_words(agent, PARTITION_ATTRIBUTE));
        reasons.map(Obstacle::PartitionLimit).map_or(Ok(()), Err)
    }

    /// Returns the reasons as a sentence, if there are partitions and none of them admits a job.
    pub(crate) fn describe_barriers(&self, spec: &'v JobSpec, partitions: &[String]) -> Option<String> {
        let mut reasons = Vec::new();
        for name in partitions {
            reasons.push(format!("the partition '{name}' {}", self.barrier(spec, name)?));
        }
        (!reasons.is_empty()).then(|| reasons.join(", and "))
    }
}
