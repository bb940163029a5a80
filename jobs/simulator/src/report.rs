//! The results of a replay. Times are in seconds. A preempted job counts as waiting until its last start.

use std::collections::BTreeMap;
use std::time::Duration;

use protocol::{Resource, Resources, Scalar};
use serde::Serialize;

use crate::gpu_report::{GpuMeter, GpuReport};
use crate::{RecordedJob, SimulatedCluster};

/// Number of equal parts into which a report divides the time.
const PERIODS: u32 = 24;
/// Run time below which a job counts as this long in its slowdown, in seconds. Source: Feitelson and others, 1997.
const SLOWDOWN_BOUND: f64 = 10.0;

/// Time by which a job may start after its estimate without counting as late, in seconds.
const ESTIMATE_TOLERANCE: f64 = 60.0;

/// The fate of one job. Its times count from the first submission.
pub(crate) struct JobRun<'a> {
    pub(crate) job: &'a RecordedJob,
    pub(crate) submitted: Duration,
    pub(crate) started: Option<Duration>,
    /// The start that the scheduler has predicted at the submission, in seconds.
    pub(crate) estimated: Option<f64>,
    /// The reason why the scheduler has not taken the job.
    pub(crate) refusal: Option<String>,
}

/// The waits of some jobs.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct WaitReport {
    /// Number of jobs that have run.
    pub jobs: usize,
    /// The mean time from the submission to the start.
    pub mean_wait: f64,
    /// The longest time from the submission to the start.
    pub longest_wait: f64,
    /// The mean of `max(1, (wait + run) / max(run, 10 s))`.
    pub mean_bounded_slowdown: f64,
}

impl WaitReport {
    pub(crate) fn of<'a>(runs: impl IntoIterator<Item = &'a JobRun<'a>>) -> Self {
        let mut report = Self::default();
        for run in runs {
            let Some(started) = run.started else { continue };
            let wait = (started - run.submitted).as_secs_f64();
            let run_time = run.job.run_time.as_secs_f64();
            report.jobs += 1;
            report.mean_wait += wait;
            report.longest_wait = report.longest_wait.max(wait);
            report.mean_bounded_slowdown += ((wait + run_time) / run_time.max(SLOWDOWN_BOUND)).max(1.0);
        }
        report.mean_wait /= report.jobs.max(1) as f64;
        report.mean_bounded_slowdown /= report.jobs.max(1) as f64;
        report
    }
}

/// The quality of the starts that were estimated at the submission, for a sample of the jobs that had to wait.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct EstimateReport {
    /// Number of jobs in the sample.
    pub jobs: usize,
    /// The median distance between the estimated and the real start.
    pub median_error: f64,
    /// The fraction of the jobs that have started later than estimated, from 0 to 1.
    pub late: f64,
}

impl EstimateReport {
    fn of(runs: &[JobRun<'_>]) -> Option<Self> {
        let delay = |run: &JobRun<'_>| Some(run.started?.as_secs_f64() - run.estimated?);
        let mut delays: Vec<f64> = runs.iter().filter_map(delay).collect();
        delays.sort_by(|one, other| one.abs().total_cmp(&other.abs()));
        let late = delays.iter().filter(|delay| **delay > ESTIMATE_TOLERANCE).count();
        Some(Self {
            jobs: delays.len(),
            median_error: delays.get(delays.len() / 2)?.abs(),
            late: late as f64 / delays.len() as f64,
        })
    }
}

/// The state of the cluster during a part of the replay.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct PeriodReport {
    /// The start of the period, from the first submission.
    pub start: f64,
    /// The length of the period.
    pub length: f64,
    /// The allocated fraction of all CPUs, from 0 to 1.
    pub cpu_utilisation: f64,
    /// The allocated fraction of all GPUs; absent if there are none.
    pub gpu_utilisation: Option<f64>,
    /// Each team's fraction of the use, as fair share counts it.
    pub shares: BTreeMap<String, f64>,
    /// The waits of the jobs that were submitted in the period.
    #[serde(flatten)]
    pub waits: WaitReport,
}

impl PeriodReport {
    fn new(runs: &[JobRun<'_>], cluster: &SimulatedCluster, start: Duration, length: Duration) -> Self {
        let end = start + length;
        let mut cpu_seconds = 0.0;
        let mut gpu_seconds = 0.0;
        let mut shares: BTreeMap<String, f64> = BTreeMap::new();
        for JobRun { job, started, .. } in runs {
            let overlap =
                started.map(|started| end.min(started + job.run_time).saturating_sub(start.max(started)));
            let Some(overlap) = overlap.filter(|overlap| !overlap.is_zero()) else { continue };
            let task_seconds = overlap.as_secs_f64() * f64::from(job.nodes);
            cpu_seconds += task_seconds * job.cpus;
            gpu_seconds += task_seconds * job.gpus;
            let amounts = [("cpus", job.cpus), ("mem", job.mem), ("gpus", job.gpus)];
            let size = amounts
                .map(|(name, amount)| Resource::scalar(name, Scalar::from_millis((amount * 1e3) as u64)));
            let cost = cluster.shares.cost(&size.into_iter().collect());
            *shares.entry(job.team.clone()).or_default() += task_seconds * cost as f64;
        }
        let all: f64 = shares.values().sum();
        for share in shares.values_mut() {
            *share /= all;
        }
        let total: Resources = cluster.agents.iter().sum();
        let fraction = |used: f64, amount: Scalar| {
            Some(used / amount.as_f64() / length.as_secs_f64()).filter(|one| one.is_finite())
        };
        Self {
            start: start.as_secs_f64(),
            length: length.as_secs_f64(),
            cpu_utilisation: fraction(cpu_seconds, total.cpus()).unwrap_or(0.0),
            gpu_utilisation: fraction(gpu_seconds, total.gpus()),
            shares,
            waits: WaitReport::of(runs.iter().filter(|run| (start..end).contains(&run.submitted))),
        }
    }
}

/// The results of one team.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct TeamReport {
    /// The name of the team.
    pub team: String,
    /// The team's fraction of all use.
    pub share: f64,
    /// The waits of the team's jobs.
    #[serde(flatten)]
    pub waits: WaitReport,
}

/// The results of a replay.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct ReplayReport {
    /// Number of simulated agents.
    pub agents: usize,
    /// The time from the first submission to the last end.
    pub total: PeriodReport,
    /// Equal parts of that time.
    pub periods: Vec<PeriodReport>,
    /// The teams, the one with the most use first.
    pub teams: Vec<TeamReport>,
    /// Absent if no job of the sample has waited with an estimate.
    pub estimates: Option<EstimateReport>,
    /// Absent if no job has used GPUs.
    pub gpus: Option<GpuReport>,
    /// Number of records of the workload that describe no complete run.
    pub skipped: usize,
    /// Number of jobs that could not run on the simulated cluster.
    pub not_run: usize,
    /// The reason for the first of these jobs.
    pub first_refusal: Option<String>,
}

impl ReplayReport {
    pub(crate) fn new(
        runs: &[JobRun<'_>],
        cluster: &SimulatedCluster,
        meter: &GpuMeter,
        skipped: usize,
    ) -> Self {
        let length =
            runs.iter().filter_map(|run| Some(run.started? + run.job.run_time)).max().unwrap_or_default();
        let total = PeriodReport::new(runs, cluster, Duration::ZERO, length);
        let mut teams = Vec::new();
        for (team, share) in &total.shares {
            let waits = WaitReport::of(runs.iter().filter(|run| run.job.team == *team));
            teams.push(TeamReport { team: team.clone(), share: *share, waits });
        }
        teams.sort_by(|one, other| other.share.total_cmp(&one.share));
        let part = length / PERIODS;
        Self {
            agents: cluster.agents.len(),
            periods: (0..PERIODS)
                .map(|number| PeriodReport::new(runs, cluster, part * number, part))
                .collect(),
            teams,
            estimates: EstimateReport::of(runs),
            gpus: GpuReport::new(runs, cluster, meter),
            skipped,
            not_run: runs.len() - total.waits.jobs,
            first_refusal: runs.iter().find_map(|run| run.refusal.clone()),
            total,
        }
    }
}
