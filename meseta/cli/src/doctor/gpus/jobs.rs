//! Runs `probe.py` in jobs, and collects the reports of their tasks.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Result, bail};
use api::job_file::{ALL_AGENTS, CommandLine, JobFile, JobId, JobKind, Workplace};
use api::jobs::{JobAction, NodeReport, SubmitRequest, TaskReport, WaitReason};
use client::{Client, SandboxClient, TaskSandbox};
use protocol::{TaskId, TaskState};

use super::report::{GpuProbeReport, GpuProblem};
use crate::output::pause;

const PROBE: &str = include_str!("probe.py");
const REPORT_FILE: &str = "report.json";
/// Maximum size of a report, in bytes.
const MAX_REPORT_BYTES: u64 = 1 << 20;
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Number of polls within which tasks must get their resources, and within which they must report: about a minute.
const START_POLLS: u32 = 300;
/// Number of further polls for the pull of an image, or for the test between two hosts: about fifteen minutes.
const SLOW_START_POLLS: u32 = 4500;
/// Time after which the scheduler stops a job if this command has been killed.
const LEASE: Duration = Duration::from_secs(120);
/// Number of polls between two renewals of the lease.
const RENEWAL_POLLS: u32 = 50;
/// Memory of a task that may load PyTorch, in megabytes.
const PAIR_MEMORY_MB: u64 = 4096;

/// A running task with its report.
pub(super) struct ProbedTask {
    pub(super) task: TaskReport,
    pub(super) report: GpuProbeReport,
}

/// The hosts and the sizes of a job's tasks.
#[derive(Clone, Copy)]
pub(super) enum ProbeLayout<'a> {
    /// Independent tasks on one host.
    Host { node: &'a NodeReport, tasks: u32, gpus: TaskGpus },
    /// A gang with one GPU on each host.
    Pair([&'a NodeReport; 2]),
}

/// The GPUs of each task of a test job.
#[derive(Clone, Copy)]
pub(super) enum TaskGpus {
    Whole(u32),
    /// One MIG instance. A process cannot use several.
    Slice,
}

impl TaskGpus {
    pub(super) fn count(self) -> u32 {
        match self {
            Self::Whole(count) => count,
            Self::Slice => 1,
        }
    }
}

/// The description of a test job.
pub(super) struct ProbeJob<'a> {
    pub(super) layout: ProbeLayout<'a>,
    pub(super) image: Option<&'a str>,
    /// The pattern of the host's device files, for a task without GPUs.
    pub(super) pattern: &'a str,
}

/// The tasks of a test job that have reported in time.
pub(super) struct ProbeResults {
    pub(super) tasks: Vec<ProbedTask>,
    /// The scheduler's reason, if other tasks have not started.
    pub(super) waiting: Option<ProbeWait>,
}

/// The reason why the tasks of a test job have not started, with the scheduler's message.
pub(super) enum ProbeWait {
    /// A host has stopped accepting tasks, which the scheduler's list of hosts may not have shown yet.
    ClosedHost(String),
    TimedOut(String),
}

impl ProbeWait {
    pub(super) fn problem(self) -> GpuProblem {
        match self {
            Self::ClosedHost(reason) => GpuProblem::ClosedHost(reason),
            Self::TimedOut(reason) => GpuProblem::Untested(format!("a task has not started ({reason})")),
        }
    }
}

impl ProbeJob<'_> {
    /// Runs the job, passes its reports to `judge` while the tasks still hold their GPUs, and stops the job.
    ///
    /// # Errors
    /// The job is refused, a task ends or hangs, or a daemon does not answer.
    pub(super) fn run<T>(&self, client: &Client, judge: impl FnOnce(ProbeResults) -> Result<T>) -> Result<T> {
        let name = client.submit_job(self.request()?)?.name.exact();
        let judged = self.await_reports(client, &name).and_then(judge);
        let stopped = client.change_job(&name, JobAction::Stop);
        let judged = judged?;
        stopped?;
        Ok(judged)
    }

    fn request(&self) -> Result<SubmitRequest> {
        let mut job = JobFile {
            kind: Some(JobKind::Batch),
            title: Some("doctor-gpus".to_owned()),
            image: self.image.map(str::to_owned),
            network: Some("host".to_owned()),
            workplace: Some(Workplace::Sandbox),
            time_limit: Some("5m".parse()?),
            ..JobFile::default()
        };
        job.queue.partitions = vec![ALL_AGENTS.to_owned()];
        job.resources.cpus = "0.25".parse()?;
        let mode = match self.layout {
            ProbeLayout::Host { node, tasks, gpus } => {
                job.array = Some(format!("1-{tasks}").parse()?);
                job.constraints = vec![format!("hostname == {}", node.host).parse()?];
                job.resources.gpus = gpus.count().into();
                if matches!(gpus, TaskGpus::Slice) {
                    job.resources.gpu_type = Some(Box::new("mig".parse()?));
                }
                // Each context of a GPU needs memory of the host too.
                job.resources.mem = (512 * (u64::from(gpus.count()) + 1)).to_string().parse()?;
                "host"
            }
            ProbeLayout::Pair(nodes) => {
                let [first, second] = nodes.map(|node| node.host.replace('.', "[.]"));
                job.nodes = Some(2);
                job.constraints =
                    vec![format!("hostname LIKE {first}|{second}").parse()?, "hostname UNIQUE".parse()?];
                job.resources.gpus = 1.into();
                job.resources.mem = PAIR_MEMORY_MB.to_string().parse()?;
                "pair"
            }
        };
        job.command =
            Some(CommandLine::Words(["python3", "-c", PROBE, mode, self.pattern].map(str::to_owned).into()));
        let request = SubmitRequest {
            default_user: crate::tasks::own_user(),
            require_fit: true,
            ..SubmitRequest::new(job)
        };
        Ok(request.with_lease(LEASE))
    }

    fn await_reports(&self, client: &Client, name: &JobId) -> Result<ProbeResults> {
        let (count, is_slow) = match self.layout {
            ProbeLayout::Host { tasks, .. } => (tasks as usize, self.image.is_some()),
            ProbeLayout::Pair(_) => (2, true),
        };
        let mut files = SandboxClient::new(client.clone());
        let mut probed: BTreeMap<TaskId, ProbedTask> = BTreeMap::new();
        let mut polls = 0;
        loop {
            let job = client.job(name)?;
            let mut silent = None;
            for task in job.tasks.into_iter().filter(|task| task.state != TaskState::Dropped) {
                if task.state.is_terminal() {
                    bail!("a task of {} has ended: {}", name.base(), task.message);
                }
                if probed.contains_key(&task.id) {
                    continue;
                }
                match read_report(&mut files, &task)? {
                    Some(report) => drop(probed.insert(task.id.clone(), ProbedTask { task, report })),
                    None => silent = Some(task.state),
                }
            }
            if probed.len() >= count {
                return Ok(ProbeResults { tasks: probed.into_values().collect(), waiting: None });
            }
            if job.summary.waiting == Some(WaitReason::NoAgents) {
                let waiting = Some(ProbeWait::ClosedHost(job.summary.message));
                return Ok(ProbeResults { tasks: probed.into_values().collect(), waiting });
            }
            polls += 1;
            let further_polls = if is_slow && silent.is_some() { SLOW_START_POLLS } else { 0 };
            if polls >= START_POLLS + further_polls {
                if silent == Some(TaskState::Running) {
                    bail!("a task of {} hangs while it opens its GPUs", name.base());
                }
                let waiting = Some(ProbeWait::TimedOut(job.summary.message));
                return Ok(ProbeResults { tasks: probed.into_values().collect(), waiting });
            }
            if polls % RENEWAL_POLLS == 0 {
                client.renew_job(name, Vec::new())?;
            }
            pause(POLL_INTERVAL);
        }
    }
}

/// Returns `None` while the task has not written its report.
fn read_report(files: &mut SandboxClient, task: &TaskReport) -> Result<Option<GpuProbeReport>> {
    if task.state != TaskState::Running {
        return Ok(None);
    }
    let sandbox = TaskSandbox {
        framework_id: task.framework_id.clone(),
        task_id: task.id.clone(),
        agent_id: task.agent_id.clone(),
        agent: None,
        path: String::new(),
    };
    match files.read_start(&sandbox, REPORT_FILE, MAX_REPORT_BYTES) {
        Ok(content) => Ok(Some(serde_json::from_slice(&content)?)),
        Err(error) if error.code() == api::ErrorCode::NotFound => Ok(None),
        Err(error) => Err(error.into()),
    }
}
