//! The title of a job, its options for the queue, and the arithmetic of its positions.
//!
//! An *element* is one task of an array, or the whole job if it has no array. Each element has one *member* for each
//! node, and the members of an element have adjacent positions.

use protocol::{QosName, TeamName, UnixTime};
use serde::{Deserialize, Serialize};

use super::limits::{MAX_ARRAY_TASKS, MAX_LIST_ITEMS, MAX_NAME_BYTES, MAX_NOTE_BYTES, MAX_TITLE_BYTES};
use super::validate::{Validity, require, require_at_most};
use super::{JobKind, JobSpec, Notation, ValueError, Written, is_default, parse_time};

/// The attribute of an agent that lists its partitions, separated by commas.
pub const PARTITION_ATTRIBUTE: &str = "partition";
/// The attribute of an agent that lists its features, separated by commas.
pub const FEATURES_ATTRIBUTE: &str = "features";
/// The partition that contains every agent.
pub const ALL_AGENTS: &str = "all";

crate::share_defaults!(QueueOptions);

/// Controls where and when the queue starts a job.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct QueueOptions {
    /// Run only on agents in one of these partitions. Default: the cluster's default partition for batch jobs, and
    /// "all" for services.
    #[serde(skip_serializing_if = "is_default")]
    pub partitions: Vec<String>,
    /// Batch jobs: a quality of service that your site has defined. It sets the job's class and limits.
    #[serde(skip_serializing_if = "is_default")]
    #[cfg_attr(test, schemars(with = "Option<String>"))]
    pub qos: Option<QosName>,
    /// The shared team to charge the job to. That team gets no access to the job. Default: the job's own team.
    #[serde(skip_serializing_if = "is_default")]
    #[cfg_attr(test, schemars(with = "Option<String>"))]
    pub account: Option<TeamName>,
    /// Batch jobs: give each task a whole agent. The job's `resources` are then the minimum size of that agent.
    #[serde(skip_serializing_if = "is_default")]
    pub exclusive: bool,
    /// Batch jobs: the earliest start, such as "2026-12-18T22:00:00Z".
    #[serde(skip_serializing_if = "is_default")]
    pub begin: Option<Written<UnixTime>>,
    /// Batch jobs: wait until your earlier jobs with the same title have ended.
    #[serde(skip_serializing_if = "is_default")]
    pub singleton: bool,
    /// Batch jobs: do not run a task again after it was preempted or lost with its agent.
    #[serde(skip_serializing_if = "is_default")]
    pub no_requeue: bool,
    /// A note to show with the job.
    #[serde(skip_serializing_if = "is_default")]
    pub comment: Option<String>,
    /// The host from which the job was submitted, for information.
    #[serde(skip_serializing_if = "is_default")]
    pub submit_host: Option<String>,
    /// The directory from which the job was submitted, for information.
    #[serde(skip_serializing_if = "is_default")]
    pub submit_dir: Option<String>,
}

impl Notation for UnixTime {
    fn read(text: &str) -> Result<Self, ValueError> {
        parse_time(text).ok_or_else(|| ValueError::Moment(text.to_owned()))
    }
}

fn check_line(field: &str, text: Option<&str>, max_bytes: usize) -> Validity {
    let Some(text) = text else { return Ok(()) };
    let is_valid = text.len() <= max_bytes && !text.contains(char::is_control);
    require(is_valid, field, &format!("must be one line of at most {max_bytes} bytes"))
}

impl JobSpec {
    /// Returns the QOS that the job names, or else that of its class.
    pub fn qos(&self) -> QosName {
        self.placement.queue.qos.unwrap_or_else(|| self.class().into())
    }

    /// Returns the job's account: the team whose share and limits in the queue apply to it.
    pub fn charged_team(&self) -> TeamName {
        self.placement.queue.account.clone().unwrap_or_else(|| self.name.team())
    }

    /// Returns the title of the job, or else its name without the team.
    pub fn title_or_name(&self) -> &str {
        self.title.as_deref().unwrap_or(self.name.base())
    }

    /// Returns the number of indices of an array, or 1 for other jobs.
    pub fn elements(&self) -> u32 {
        self.array().map_or(1, |array| array.size())
    }

    /// Returns the number of tasks that start together, which is at least 1.
    pub fn members(&self) -> u32 {
        self.gang().map_or(1, |gang| gang.nodes.max(1))
    }

    /// Returns the element of the batch task at a position, counting from 0.
    pub fn element(&self, position: u32) -> u32 {
        position / self.members()
    }

    /// Returns the rank of the task at a position, or 0 for a job without `nodes`.
    pub fn rank(&self, position: u32) -> u32 {
        position % self.members()
    }

    /// Reports whether a gang succeeds as soon as its first member does.
    pub fn ends_with_rank_0(&self) -> bool {
        self.gang().is_some_and(|gang| gang.end_with_rank_0 || gang.steps.is_some())
    }

    pub(super) fn validate_queue_options(&self) -> Validity {
        let options = &self.placement.queue;
        check_line("title", self.title.as_deref(), MAX_TITLE_BYTES)?;
        check_line("queue.comment", options.comment.as_deref(), MAX_NOTE_BYTES)?;
        check_line("queue.submit_host", options.submit_host.as_deref(), MAX_TITLE_BYTES)?;
        check_line("queue.submit_dir", options.submit_dir.as_deref(), MAX_NOTE_BYTES)?;
        require_at_most(options.partitions.len(), MAX_LIST_ITEMS, "queue.partitions")?;
        for partition in &options.partitions {
            check_line("queue.partitions", Some(partition), MAX_NAME_BYTES)?;
        }
        let has_workers = self.task.has_worker_port();
        for (field, is_set) in [
            ("queue.exclusive", options.exclusive && !has_workers),
            ("queue.no_requeue", options.no_requeue),
            ("queue.qos", options.qos.is_some() && !has_workers),
        ] {
            require(!is_set || self.kind() != JobKind::Service, field, "is not for services: remove it")?;
        }
        let is_batch = self.kind() == JobKind::Batch;
        for (field, is_set) in
            [("queue.begin", options.begin.is_some()), ("queue.singleton", options.singleton)]
        {
            require(!is_set || is_batch, field, "is only for batch jobs: remove it")?;
        }
        require(!options.singleton || self.title.is_some(), "queue.singleton", "needs a title")?;
        require(
            !options.exclusive || self.task.limits.is_empty(),
            "limits",
            "have no effect on a whole agent: remove them",
        )?;
        let parents = self.schedule().into_iter().flat_map(|schedule| &schedule.parents);
        let of_ends = self
            .lifecycle
            .after
            .iter()
            .filter(|dependency| dependency.scope != super::DependencyScope::Start);
        let follows_tasks = of_ends.chain(parents).any(|dependency| dependency.follows_tasks());
        require(
            is_batch || !follows_tasks,
            "after",
            "can name array tasks only in a batch job, and a schedule cannot follow a start",
        )?;
        require(
            self.gang().is_none() || self.size() <= MAX_ARRAY_TASKS,
            "array",
            &format!("can have at most {MAX_ARRAY_TASKS} tasks on all its nodes together"),
        )
    }
}
