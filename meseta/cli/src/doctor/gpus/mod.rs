//! `meseta doctor --gpus`: tests the GPUs of each agent from inside ordinary jobs.
//!
//! An agent first runs one task for each free GPU, all at once, then one task with all of them, one without any, and one in an image.
//! Afterwards, pairs of agents run a gang.
//!
//! | module | subject |
//! |---|---|
//! | `jobs` | runs `probe.py` in jobs |
//! | `report` | judges what the tasks have found |
//! | `acceptance` | the report for the user |

mod acceptance;
mod jobs;
mod report;

use std::collections::BTreeSet;

use anyhow::Result;
use api::jobs::NodeReport;
use client::Client;
use protocol::conditions::ConditionKind;
use protocol::notation::counted;

pub(super) use self::acceptance::AcceptanceReport;
use self::acceptance::{TestedHost, TestedPair};
use self::jobs::{POLL_INTERVAL, ProbeJob, ProbeLayout, ProbeResults, ProbeWait, ProbedTask, TaskGpus};
use self::report::{GpuProblem, TaskSurroundings};
use super::findings::{Diagnosis, Topic};
use crate::commands::common::in_parallel;
use crate::output::{pause, print_progress, single_line};

/// A small image with Python and without CUDA, so the driver in it can only be the host's.
const DEFAULT_IMAGE: &str = "python:3-slim";
/// Number of agents, or of their pairs, that are tested at the same time.
const AGENTS_AT_ONCE: usize = 16;
/// Number of polls within which the agent must report the load. Drivers average it over up to a second.
const LOAD_POLLS: u32 = 25;

/// The test of one agent.
struct AgentGpuTest<'a> {
    client: &'a Client,
    node: &'a NodeReport,
    /// The pattern of the device files, once a task with a GPU has reported it.
    pattern: String,
    /// The UUIDs of the tested GPUs.
    tested: BTreeSet<String>,
    /// The findings of a task with one GPU and no image.
    on_host: Option<TaskSurroundings>,
    /// The same in the image.
    in_image: Option<TaskSurroundings>,
    problems: BTreeSet<GpuProblem>,
}

impl<'a> AgentGpuTest<'a> {
    fn run(client: &'a Client, node: &'a NodeReport, chosen_image: Option<&str>) -> Self {
        let mut test = Self {
            client,
            node,
            pattern: String::new(),
            tested: BTreeSet::new(),
            on_host: None,
            in_image: None,
            problems: BTreeSet::new(),
        };
        if let Err(error) = test.test_host() {
            test.problems.insert(GpuProblem::NotRun(format!("{error:#}")));
        } else if let Err(problem) = test.test_image(chosen_image) {
            test.problems.insert(problem);
        }
        test
    }

    fn test_host(&mut self) -> Result<()> {
        if let Some(reason) = self.node.reason.as_ref().filter(|_| self.node.state.is_closed()) {
            self.problems.insert(GpuProblem::ClosedHost(reason.clone()));
            return Ok(());
        }
        if self.node.allocated.gpus > 0.0 {
            self.problems.insert(GpuProblem::Untested("other tasks use some".to_owned()));
        }
        if free_gpus(self.node) > 0 {
            self.on_host = self.run_job(free_gpus(self.node), TaskGpus::Whole(1), None)?;
        }
        if self.tested.len() > 1 {
            self.run_job(1, TaskGpus::Whole(self.tested.len() as u32), None)?;
        }
        if free_slices(self.node) > 0 {
            let with_slice = self.run_job(free_slices(self.node), TaskGpus::Slice, None)?;
            self.on_host = self.on_host.take().or(with_slice);
        }
        if !self.tested.is_empty() {
            self.run_job(1, TaskGpus::Whole(0), None)?;
        }
        self.problems.extend(self.on_host.iter().flat_map(TaskSurroundings::problems));
        Ok(())
    }

    fn test_image(&mut self, chosen_image: Option<&str>) -> Result<(), GpuProblem> {
        let Some(on_host) = self.on_host.clone() else { return Ok(()) };
        let image = Some(chosen_image.unwrap_or(DEFAULT_IMAGE));
        let failure = |error: anyhow::Error| GpuProblem::ImageNotRun(format!("{error:#}"));
        // Many servers cannot reach the registry of the default image. A task without GPUs tells that from their faults.
        self.run_job(1, TaskGpus::Whole(0), image).map_err(|error| match chosen_image {
            Some(_) => failure(error),
            None => GpuProblem::ImageUntested(format!("{error:#}")),
        })?;
        let gpus = if free_gpus(self.node) > 0 { TaskGpus::Whole(1) } else { TaskGpus::Slice };
        self.in_image = self.run_job(1, gpus, image).map_err(failure)?;
        if let Some(in_image) = &self.in_image {
            self.problems.extend(in_image.losses_against(&on_host));
        }
        Ok(())
    }

    /// Returns the surroundings of a task that has reported.
    fn run_job(
        &mut self,
        tasks: u32,
        gpus: TaskGpus,
        image: Option<&str>,
    ) -> Result<Option<TaskSurroundings>> {
        let pattern = self.pattern.clone();
        let job =
            ProbeJob { layout: ProbeLayout::Host { node: self.node, tasks, gpus }, image, pattern: &pattern };
        job.run(self.client, |ProbeResults { tasks, waiting }| {
            let mut problems = self.judge(&tasks, gpus.count())?;
            problems.extend(waiting.map(ProbeWait::problem));
            for problem in problems {
                let is_new = !self.problems.contains(&problem);
                if is_new && image.is_some() {
                    self.problems.insert(GpuProblem::InImage(Box::new(problem)));
                } else {
                    self.problems.insert(problem);
                }
            }
            Ok(tasks.into_iter().next().map(|task| task.report.surroundings))
        })
    }

    fn judge(&mut self, probed: &[ProbedTask], gpus: u32) -> Result<Vec<GpuProblem>> {
        let mut all = Vec::new();
        let mut assigned = BTreeSet::new();
        for ProbedTask { task, report } in probed {
            for uuid in &report.uuids {
                if !assigned.insert((&task.agent_id, uuid)) {
                    all.push(GpuProblem::AssignedTwice(uuid.clone()));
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
                    all.extend(problems);
                    break;
                }
                pause(POLL_INTERVAL);
            }
        }
        Ok(all)
    }
}

/// Returns the number of whole GPUs that are free, whichever devices the running tasks use.
fn free_gpus(node: &NodeReport) -> u32 {
    (node.total.gpus - f64::from(node.gpu_slices) - node.allocated.gpus) as u32
}

/// Returns the same for MIG slices.
fn free_slices(node: &NodeReport) -> u32 {
    (f64::from(node.gpu_slices) - node.allocated.gpus) as u32
}

/// Returns rounds of pairs, so that each tested host is in a pair, and no host is in two pairs of one round.
/// Partners have the same model. A host without a partner gets one that has been tested before, or else one of the `others`.
fn pair_up<'a>(tested: &[&'a NodeReport], others: &[&'a NodeReport]) -> [Vec<[&'a NodeReport; 2]>; 2] {
    let mut first_round = Vec::new();
    let mut second_round = Vec::new();
    for group in tested.chunk_by(|one, other| one.gpu_model == other.gpu_model) {
        let (pairs, single) = group.as_chunks::<2>();
        first_round.extend(pairs);
        let Some(single) = single.first() else { continue };
        let mut candidates = group.iter().rev().chain(others);
        let partner =
            candidates.find(|other| other.host != single.host && other.gpu_model == single.gpu_model);
        second_round.extend(partner.map(|partner| [*single, *partner]));
    }
    [first_round, second_round]
}

fn test_pair(client: &Client, nodes: [&NodeReport; 2], image: Option<&str>) -> (TestedPair, Vec<GpuProblem>) {
    let mut pair = TestedPair { hosts: nodes.map(|node| node.host.clone()), exchange: None };
    let job = ProbeJob { layout: ProbeLayout::Pair(nodes), image, pattern: "" };
    // The partner may lack the image, and the first task would not wait for the whole pull.
    let layout = ProbeLayout::Host { node: nodes[1], tasks: 1, gpus: TaskGpus::Whole(0) };
    let pulled = image.map_or(Ok(()), |_| ProbeJob { layout, ..job }.run(client, |_| Ok(())));
    let problems = match pulled.and_then(|()| job.run(client, Ok)) {
        Err(error) => vec![GpuProblem::NotRun(format!("{error:#}"))],
        Ok(ProbeResults { waiting: Some(wait), .. }) => vec![wait.problem()],
        Ok(ProbeResults { tasks, waiting: None }) => {
            let has_infiniband = tasks.iter().all(|task| task.report.surroundings.has_infiniband());
            let exchanges: Vec<_> = tasks.into_iter().filter_map(|task| task.report.exchange).collect();
            let problems: BTreeSet<_> =
                exchanges.iter().filter_map(|one| one.problem(has_infiniband)).collect();
            pair.exchange = exchanges.into_iter().next();
            problems.into_iter().collect()
        }
    };
    (pair, problems)
}

fn record<'a>(diagnosis: &mut Diagnosis, subject: &str, problems: impl IntoIterator<Item = &'a GpuProblem>) {
    for problem in problems {
        diagnosis.about(Topic::Gpus, subject).add(problem.severity(), problem, problem.advice());
    }
}

/// Records the GPUs that no task can get, on all hosts or on one.
fn record_out_of_service(client: &Client, host: Option<&str>, diagnosis: &mut Diagnosis) -> Result<()> {
    for notice in client.agent_notices()?.conditions {
        let hostname = notice.hostname.unwrap_or_default();
        if notice.kind == ConditionKind::Degraded && host.is_none_or(|host| hostname == host) {
            record(diagnosis, &hostname, [&GpuProblem::OutOfService(single_line(&notice.reason))]);
        }
    }
    Ok(())
}

/// Tests all agents with GPUs, or the one on a host. `chosen_image` replaces the default image.
///
/// # Errors
/// The scheduler does not list its agents.
pub(super) fn check(
    client: &Client,
    host: Option<&str>,
    chosen_image: Option<&str>,
    diagnosis: &mut Diagnosis,
) -> Result<AcceptanceReport> {
    let mut report = AcceptanceReport::new(chosen_image.unwrap_or(DEFAULT_IMAGE));
    let mut all = client.job_nodes()?.nodes;
    record_out_of_service(client, host, diagnosis)?;
    all.retain(|node| node.total.gpus > 0.0);
    // Neighbours form pairs, and a gang needs GPUs of one vendor.
    all.sort_by(|one, other| (&one.gpu_model, &one.host).cmp(&(&other.gpu_model, &other.host)));
    let (nodes, mut others): (Vec<_>, Vec<_>) =
        all.iter().partition(|node| host.is_none_or(|host| node.host == host));
    if nodes.is_empty() {
        let advice =
            "'meseta host list' lists the hosts. At its start, an agent logs why it has found no GPUs.";
        diagnosis.about(Topic::Gpus, host.unwrap_or_default()).fail("no agent offers GPUs", advice);
        return Ok(report);
    }

    print_progress("doctor", &format!("running test jobs on {}", counted(nodes.len(), "agent")));
    let mut tests = Vec::new();
    for batch in nodes.chunks(AGENTS_AT_ONCE) {
        tests.extend(in_parallel(batch, |&node| AgentGpuTest::run(client, node, chosen_image)));
    }
    for test in &tests {
        record(diagnosis, &test.node.host, &test.problems);
        report.hosts.push(TestedHost {
            host: test.node.host.clone(),
            model: test.node.gpu_model.clone(),
            gpus: test.node.total.gpus as u32,
            tested_gpus: test.tested.len(),
            on_host: test.on_host.clone(),
            in_image: test.in_image.clone(),
        });
    }
    let tested: usize = tests.iter().map(|test| test.tested.len()).sum();
    print_progress("doctor", &format!("tested {}", counted(tested, "GPU")));
    if tested == 0 {
        diagnosis.about(Topic::Gpus, "").fail("no GPU could be tested", "");
        return Ok(report);
    }

    let mut working: Vec<_> =
        tests.iter().filter(|test| !test.tested.is_empty()).map(|test| test.node).collect();
    // NCCL does not support MIG.
    working.retain(|node| free_gpus(node) > 0);
    working.dedup_by(|one, other| one.host == other.host);
    others.retain(|node| free_gpus(node) > 0 && !node.state.is_closed());
    // The default image has no PyTorch, but the hosts may have it.
    for round in pair_up(&working, &others) {
        for batch in round.chunks(AGENTS_AT_ONCE) {
            for (pair, problems) in in_parallel(batch, |&nodes| test_pair(client, nodes, chosen_image)) {
                record(diagnosis, &pair.hosts.join(" and "), &problems);
                report.pairs.push(pair);
            }
        }
    }
    diagnosis.pass(
        Topic::Gpus,
        "tasks and images can use exactly their GPUs, under the right numbers, and their load is reported",
    );
    Ok(report)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pairs(tested: &str, others: &str) -> String {
        let nodes = |names: &str| -> Vec<NodeReport> {
            let node = |name: char| NodeReport {
                host: name.to_string(),
                gpu_model: Some(if name.is_uppercase() { "mi210" } else { "h100" }.to_owned()),
                ..NodeReport::default()
            };
            names.chars().map(node).collect()
        };
        let tested = nodes(tested);
        let others = nodes(others);
        let rounds = pair_up(&Vec::from_iter(&tested), &Vec::from_iter(&others));
        let describe = |[one, other]: [&NodeReport; 2]| format!("{}{}", one.host, other.host);
        rounds.map(|round| round.into_iter().map(describe).collect::<Vec<_>>().join(" ")).join("/")
    }

    #[test]
    fn each_tested_host_gets_a_partner_if_there_is_one() {
        assert_eq!(pairs("abcd", ""), "ab cd/");
        assert_eq!(pairs("abc", "x"), "ab/cb");
        assert_eq!(pairs("a", "xy"), "/ax");
        assert_eq!(pairs("a", ""), "/");
    }

    #[test]
    fn partners_have_the_same_model() {
        assert_eq!(pairs("aB", ""), "/");
        assert_eq!(pairs("aBC", "Xy"), "BC/ay");
    }
}
