//! `meseta doctor --gpus`: tests the GPUs of each agent from inside ordinary jobs.
//!
//! An agent first runs one task for each free GPU, all at once, then one task with all of them, and then one without any.

mod report;

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read as _;
use std::time::Duration;

use anyhow::{Result, bail};
use api::job_file::{ALL_AGENTS, CommandLine, JobFile, JobId, JobKind, Workplace};
use api::jobs::{JobAction, NodeReport, SubmitRequest, TaskReport};
use client::{Client, SandboxClient, TaskSandbox};
use protocol::notation::counted;
use protocol::{TaskId, TaskState};

use self::report::{GpuProbeReport, GpuProblem};
use super::findings::{Diagnosis, Topic};
use crate::commands::common::in_parallel;
use crate::output::{pause, print_progress};

const PROBE: &str = include_str!("probe.py");
const REPORT_FILE: &str = "report.json";
/// Maximum size of a report, in bytes.
const MAX_REPORT_BYTES: u64 = 1 << 20;
/// Number of agents that are tested at the same time.
const AGENTS_AT_ONCE: usize = 16;
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Number of polls within which tasks must start and report: about a minute.
const START_POLLS: u32 = 300;
/// Number of polls within which the agent must report the load. Drivers average it over up to a second.
const LOAD_POLLS: u32 = 25;
/// Time after which the scheduler stops a job if this command has been killed.
const LEASE: Duration = Duration::from_secs(120);

/// A running task with its report.
struct ProbedTask {
    task: TaskReport,
    report: GpuProbeReport,
}

/// The test of one agent.
struct AgentGpuTest<'a> {
    client: &'a Client,
    node: &'a NodeReport,
    /// The pattern of the device files, once a task with a GPU has reported it.
    pattern: String,
    /// The UUIDs of the tested GPUs.
    tested: BTreeSet<String>,
    problems: BTreeSet<GpuProblem>,
}

impl AgentGpuTest<'_> {
    fn run(&mut self) -> Result<()> {
        if let Some(reason) = self.node.reason.as_ref().filter(|_| self.node.state.is_closed()) {
            self.problems.insert(GpuProblem::Untested(format!("the agent accepts no tasks ({reason})")));
            return Ok(());
        }
        if self.node.allocated.gpus > 0.0 {
            self.problems.insert(GpuProblem::Untested("other tasks use some".to_owned()));
        }
        let free = (self.node.total.gpus - self.node.allocated.gpus) as u32;
        if free > 0 {
            self.run_job(free, 1)?;
        }
        if self.tested.len() > 1 {
            self.run_job(1, self.tested.len() as u32)?;
        }
        if !self.tested.is_empty() {
            self.run_job(1, 0)?;
        }
        Ok(())
    }

    fn request(&self, tasks: u32, gpus: u32) -> Result<SubmitRequest> {
        let mut job = JobFile {
            kind: Some(JobKind::Batch),
            command: Some(CommandLine::Words(
                ["python3", "-c", PROBE, self.pattern.as_str()].map(str::to_owned).into(),
            )),
            array: Some(format!("1-{tasks}").parse()?),
            constraints: vec![format!("hostname == {}", self.node.host).parse()?],
            time_limit: Some("3m".parse()?),
            ..JobFile::default()
        };
        job.title = Some("doctor-gpus".to_owned());
        job.network = Some("host".to_owned());
        job.workplace = Some(Workplace::Sandbox);
        job.queue.partitions = vec![ALL_AGENTS.to_owned()];
        job.resources.gpus = gpus.into();
        job.resources.cpus = "0.25".parse()?;
        // Each context of a GPU needs memory of the host too.
        job.resources.mem = (512 * (u64::from(gpus) + 1)).to_string().parse()?;
        Ok(SubmitRequest {
            default_user: crate::tasks::own_user(),
            require_fit: true,
            ..SubmitRequest::new(job)
        }
        .with_lease(LEASE))
    }

    fn run_job(&mut self, tasks: u32, gpus: u32) -> Result<()> {
        let name = self.client.submit_job(self.request(tasks, gpus)?)?.name.exact();
        let judged = self.await_reports(&name, tasks).and_then(|probed| self.judge(&probed, gpus));
        let stopped = self.client.change_job(&name, JobAction::Stop);
        judged?;
        stopped?;
        Ok(())
    }

    /// Returns the tasks that have reported in time.
    fn await_reports(&mut self, name: &JobId, count: u32) -> Result<Vec<ProbedTask>> {
        let mut files = SandboxClient::new(self.client.clone());
        let mut probed: BTreeMap<TaskId, ProbedTask> = BTreeMap::new();
        for remaining in (0..START_POLLS).rev() {
            let job = self.client.job(name)?;
            for task in job.tasks.into_iter().filter(|task| task.state != TaskState::Dropped) {
                if task.state.is_terminal() {
                    bail!("a task of {} has ended: {}", name.base(), task.message);
                }
                if task.state != TaskState::Running || probed.contains_key(&task.id) {
                    continue;
                }
                match read_report(&mut files, &task)? {
                    Some(report) => drop(probed.insert(task.id.clone(), ProbedTask { task, report })),
                    None if remaining == 0 => {
                        bail!("a task of {} hangs while it opens its GPUs", name.base())
                    }
                    None => {}
                }
            }
            if probed.len() >= count as usize {
                break;
            }
            if remaining == 0 {
                self.problems.insert(GpuProblem::Untested(format!(
                    "a task has not started ({})",
                    job.summary.message
                )));
            }
            pause(POLL_INTERVAL);
        }
        Ok(probed.into_values().collect())
    }

    fn judge(&mut self, probed: &[ProbedTask], gpus: u32) -> Result<()> {
        let mut assigned = BTreeSet::new();
        for ProbedTask { task, report } in probed {
            for uuid in &report.uuids {
                if !assigned.insert((&task.agent_id, uuid)) {
                    self.problems.insert(GpuProblem::AssignedTwice(uuid.clone()));
                }
                self.tested.insert(uuid.clone());
            }
            self.pattern.clone_from(&report.pattern);
            for remaining in (0..LOAD_POLLS).rev() {
                let executors = self.client.agent_usage(&task.agent_id)?;
                let own = executors.into_iter().find(|one| one.executor_id.as_str() == task.id.as_str());
                let mut problems =
                    report.problems(gpus as usize, &own.map(|one| one.gpus).unwrap_or_default());
                // A task loads several GPUs in turn, and each of them has been tested alone.
                problems.retain(|one| gpus == 1 || !matches!(one, GpuProblem::SeemsIdle(_)));
                if remaining == 0 || !problems.iter().any(|one| matches!(one, GpuProblem::SeemsIdle(_))) {
                    self.problems.extend(problems);
                    break;
                }
                pause(POLL_INTERVAL);
            }
        }
        Ok(())
    }
}

/// Returns `None` while the task has not written its report.
fn read_report(files: &mut SandboxClient, task: &TaskReport) -> Result<Option<GpuProbeReport>> {
    let sandbox = TaskSandbox {
        framework_id: task.framework_id.clone(),
        task_id: task.id.clone(),
        agent_id: task.agent_id.clone(),
        agent: None,
        path: String::new(),
    };
    match files.download(&sandbox, REPORT_FILE, MAX_REPORT_BYTES) {
        Ok(content) => Ok(Some(serde_json::from_reader(content.take(MAX_REPORT_BYTES))?)),
        Err(error) if error.code() == api::ErrorCode::NotFound => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// Tests all agents with GPUs, or the one on a host.
///
/// # Errors
/// The scheduler does not list its agents.
pub(super) fn check(client: &Client, host: Option<&str>, diagnosis: &mut Diagnosis) -> Result<()> {
    let mut nodes = client.job_nodes()?.nodes;
    nodes.retain(|node| node.total.gpus > 0.0 && host.is_none_or(|host| node.host == host));
    if nodes.is_empty() {
        let advice =
            "'meseta host list' lists the hosts. At its start, an agent logs why it has found no GPUs.";
        diagnosis.about(Topic::Gpus, host.unwrap_or_default()).fail("no agent offers GPUs", advice);
        return Ok(());
    }
    print_progress("doctor", &format!("running test jobs on {}", counted(nodes.len(), "agent")));
    let mut tested = 0;
    for batch in nodes.iter().collect::<Vec<_>>().chunks(AGENTS_AT_ONCE) {
        let tests = in_parallel(batch, |&node| {
            let mut test = AgentGpuTest {
                client,
                node,
                pattern: String::new(),
                tested: BTreeSet::new(),
                problems: BTreeSet::new(),
            };
            if let Err(error) = test.run() {
                test.problems.insert(GpuProblem::NotRun(format!("{error:#}")));
            }
            test
        });
        for test in tests {
            tested += test.tested.len();
            for problem in &test.problems {
                diagnosis.about(Topic::Gpus, &test.node.host).add(
                    problem.severity(),
                    problem,
                    problem.advice(),
                );
            }
        }
    }
    print_progress("doctor", &format!("tested {}", counted(tested, "GPU")));
    if tested == 0 {
        diagnosis.about(Topic::Gpus, "").fail("no GPU could be tested", "");
    }
    diagnosis.pass(
        Topic::Gpus,
        "tasks can use exactly their GPUs, under the right numbers, and their load is reported",
    );
    Ok(())
}
