//! The jobs to replay.

use std::time::Duration;

use api::job_file::limits::MAX_DURATION;
use api::job_file::{JobFile, JobKind, TaskSize, ValueError};
use api::usage::EndedTask;
use protocol::JobClass;
use serde::Deserialize;

/// Number of fields in a line of the Standard Workload Format.
const SWF_FIELDS: usize = 18;
/// The reasons of attempts that the cluster has ended and repeated. The replay makes its own preemptions.
const INTERRUPTIONS: [&str; 2] = ["REASON_CONTAINER_PREEMPTED", "REASON_AGENT_DRAINING"];
/// The memory of a task whose workload states none, in megabytes.
const DEFAULT_MEM: f64 = 32.0;

/// The reason why a trace cannot be read. Its lines count from 1.
#[derive(Debug, thiserror::Error)]
pub enum TraceError {
    /// The line with this number is not in the Standard Workload Format.
    #[error("line {0} is not in the Standard Workload Format: expected {SWF_FIELDS} numbers")]
    Swf(usize),
    /// The JSON does not describe jobs.
    #[error("cannot read a job: {0}")]
    Json(#[from] serde_json::Error),
    /// The job with this number has a negative or an endless time, or no node.
    #[error(
        "job {0} is invalid: 'submitted' must not be negative, and 'run_time', 'time_limit' and 'nodes' must be above 0"
    )]
    Range(usize),
}

/// A [`RecordedJob`] in JSON. Its times are in seconds.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct WrittenJob {
    submitted: f64,
    run_time: f64,
    time_limit: Option<f64>,
    nodes: Option<u32>,
    cpus: f64,
    mem: Option<f64>,
    #[serde(default)]
    gpus: f64,
    team: String,
    user: Option<String>,
    #[serde(default)]
    class: JobClass,
}

impl WrittenJob {
    fn into_job(self) -> Option<RecordedJob> {
        let time_limit = match self.time_limit {
            Some(seconds) => Some(positive_time(seconds)?),
            None => None,
        };
        Some(RecordedJob {
            submitted: Duration::try_from_secs_f64(self.submitted).ok()?,
            run_time: positive_time(self.run_time)?.min(time_limit.unwrap_or(Duration::MAX)),
            time_limit,
            nodes: Some(self.nodes.unwrap_or(1)).filter(|nodes| *nodes > 0)?,
            cpus: self.cpus,
            mem: self.mem.unwrap_or(DEFAULT_MEM),
            gpus: self.gpus,
            user: self.user.unwrap_or_else(|| self.team.clone()),
            team: self.team,
            class: self.class,
            priority: 0,
        })
    }
}

/// A job with one task, or a gang.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RecordedJob {
    /// The time of the submission, from any fixed moment.
    pub submitted: Duration,
    /// The time for which the job runs once it has started.
    pub run_time: Duration,
    /// The time that the user has requested.
    pub time_limit: Option<Duration>,
    /// Number of tasks, each on an agent of its own.
    pub nodes: u32,
    /// Number of CPUs of each task.
    pub cpus: f64,
    /// Memory of each task, in megabytes.
    pub mem: f64,
    /// Number of GPUs of each task, or its part of one GPU.
    pub gpus: f64,
    /// The upper level of fair share.
    pub team: String,
    /// The member of the team.
    pub user: String,
    /// The class in the queue. A job of the class `service` is replayed as a service.
    pub class: JobClass,
    /// The priority among the jobs of the user.
    pub priority: i32,
}

impl RecordedJob {
    pub(crate) fn file(&self, name: &str) -> Result<JobFile, ValueError> {
        let resources = TaskSize {
            cpus: self.cpus.to_string().parse()?,
            mem: self.mem.ceil().to_string().parse()?,
            gpus: self.gpus.to_string().parse()?,
            ..TaskSize::default()
        };
        Ok(JobFile {
            name: name.into(),
            kind: Some(if self.class == JobClass::Service { JobKind::Service } else { JobKind::Batch }),
            command: Some(api::job_file::CommandLine::Shell("true".to_owned())),
            user: self.user.clone(),
            role: Some(self.team.clone()),
            class: Some(self.class),
            priority: self.priority,
            resources,
            nodes: Some(self.nodes).filter(|nodes| *nodes > 1),
            time_limit: self
                .time_limit
                .map(|limit| format!("{}s", limit.as_secs().max(1)).parse())
                .transpose()?,
            ..JobFile::default()
        })
    }
}

/// The jobs of a trace or of a history.
#[derive(Clone, Debug, Default)]
pub struct RecordedWorkload {
    /// The jobs, in any order.
    pub jobs: Vec<RecordedJob>,
    /// Number of records that describe no complete run, such as those of cancelled jobs.
    pub skipped: usize,
    /// Number of processors of the traced machine, if the trace states it.
    pub processors: Option<u32>,
}

fn positive_time(seconds: f64) -> Option<Duration> {
    Duration::try_from_secs_f64(seconds).ok().filter(|time| !time.is_zero() && *time <= MAX_DURATION)
}

impl RecordedWorkload {
    /// Reads a trace in the Standard Workload Format. A job with more processors than `cpus_per_node` becomes a gang.
    /// Each user is a team of its own, such as `user7`. Source: the Parallel Workloads Archive.
    ///
    /// # Errors
    /// A line is malformed.
    pub fn from_swf(text: &str, cpus_per_node: u32) -> Result<Self, TraceError> {
        let mut workload = Self::default();
        for (line, number) in text.lines().map(str::trim).zip(1..).filter(|(line, _)| !line.is_empty()) {
            if let Some(comment) = line.strip_prefix(';') {
                let stated =
                    comment.trim().strip_prefix("MaxProcs:").and_then(|count| count.trim().parse().ok());
                workload.processors = stated.or(workload.processors);
                continue;
            }
            let fields: Option<Vec<f64>> = line.split_whitespace().map(|word| word.parse().ok()).collect();
            let fields =
                fields.and_then(|fields| fields.first_chunk().copied()).ok_or(TraceError::Swf(number))?;
            workload.add(swf_job(fields, cpus_per_node.max(1)));
        }
        Ok(workload)
    }

    /// Reads one JSON object for each job. Unlike the Standard Workload Format, it can state GPUs, teams and classes.
    ///
    /// # Errors
    /// An object does not describe a job.
    pub fn from_json_lines(text: &str) -> Result<Self, TraceError> {
        let mut jobs = Vec::new();
        for (job, number) in serde_json::Deserializer::from_str(text).into_iter::<WrittenJob>().zip(1..) {
            jobs.push(job?.into_job().ok_or(TraceError::Range(number))?);
        }
        Ok(Self { jobs, ..Self::default() })
    }

    /// Converts accounting records. Each task of an array or of a service becomes a job of its own.
    pub fn from_history(tasks: &[EndedTask]) -> Self {
        let mut workload = Self::default();
        for task in tasks.iter().filter(|task| task.nodes.is_none() || task.index == 0) {
            workload.add(historic_job(task));
        }
        workload
    }

    fn add(&mut self, job: Option<RecordedJob>) {
        self.skipped += usize::from(job.is_none());
        self.jobs.extend(job);
    }
}

fn swf_job(fields: [f64; SWF_FIELDS], cpus_per_node: u32) -> Option<RecordedJob> {
    let [_, submitted, _, run_time, allocated, _, _, requested, time_limit, _, _, user, ..] = fields;
    let processors = if requested > 0.0 { requested as u32 } else { allocated as u32 };
    let nodes = Some(processors.div_ceil(cpus_per_node)).filter(|nodes| *nodes > 0)?;
    let time_limit = positive_time(time_limit);
    let user = format!("user{}", user as u32);
    Some(RecordedJob {
        submitted: Duration::try_from_secs_f64(submitted).ok()?,
        run_time: positive_time(run_time)?.min(time_limit.unwrap_or(Duration::MAX)),
        time_limit,
        nodes,
        cpus: processors.div_ceil(nodes).into(),
        mem: DEFAULT_MEM,
        team: user.clone(),
        user,
        ..RecordedJob::default()
    })
}

fn historic_job(task: &EndedTask) -> Option<RecordedJob> {
    if task.started_at.is_none()
        || task.reason.as_deref().is_some_and(|reason| INTERRUPTIONS.contains(&reason))
    {
        return None;
    }
    // The instances of a service follow each other, so each one was wanted only from its launch on.
    let submitted = if task.kind == JobKind::Service { task.launched_at } else { task.submitted_at };
    Some(RecordedJob {
        submitted: Duration::try_from_secs_f64(submitted).ok()?,
        run_time: positive_time(task.seconds())?,
        time_limit: task.time_limit_secs.and_then(positive_time),
        nodes: task.nodes.unwrap_or(1),
        cpus: task.resources.cpus,
        mem: task.resources.mem,
        gpus: task.resources.gpus,
        team: task.role.with_ancestors().last()?.to_string(),
        user: task.user().to_owned(),
        class: task.class,
        priority: task.priority,
    })
}
