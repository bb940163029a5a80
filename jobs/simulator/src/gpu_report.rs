//! The results of a replay that concern GPUs.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use protocol::gpus::WHOLE_GPU;
use protocol::{JobClass, Resources};
use serde::Serialize;

use crate::report::JobRun;
use crate::{RecordedJob, SimulatedCluster, WaitReport};

/// Returns the GPUs of all tasks of a job, in thousandths.
fn gpu_millis(job: &RecordedJob) -> u64 {
    (job.gpus * f64::from(job.nodes) * WHOLE_GPU as f64).round() as u64
}

/// Follows the use of GPUs during a replay. Jobs are identified by their positions.
#[derive(Default)]
pub(crate) struct GpuMeter {
    waiting: BTreeSet<usize>,
    /// The GPUs of the running jobs, in thousandths.
    used_millis: u64,
    /// The time in which any job has waited for GPUs.
    contested_secs: f64,
    /// The use during that time.
    contested_gpu_secs: f64,
    all_gpu_secs: f64,
}

impl GpuMeter {
    pub(crate) fn enqueue(&mut self, position: usize, job: &RecordedJob) {
        if gpu_millis(job) > 0 {
            self.waiting.insert(position);
        }
    }

    /// Notes the start of any task of a job.
    pub(crate) fn start(&mut self, position: usize, job: &RecordedJob) {
        if self.waiting.remove(&position) {
            self.used_millis += gpu_millis(job);
        }
    }

    /// Notes the end of all tasks of a job.
    pub(crate) fn end(&mut self, job: &RecordedJob) {
        self.used_millis = self.used_millis.saturating_sub(gpu_millis(job));
    }

    pub(crate) fn advance(&mut self, time: Duration) {
        let gpu_secs = self.used_millis as f64 / WHOLE_GPU as f64 * time.as_secs_f64();
        self.all_gpu_secs += gpu_secs;
        if !self.waiting.is_empty() {
            self.contested_secs += time.as_secs_f64();
            self.contested_gpu_secs += gpu_secs;
        }
    }
}

/// The waits of the jobs with one class and one number of GPUs.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct GpuJobsReport {
    /// The class in the queue.
    pub class: JobClass,
    /// Number of GPUs of all tasks of a job. A part counts as one GPU.
    pub gpus: u64,
    /// The waits of these jobs.
    #[serde(flatten)]
    pub waits: WaitReport,
}

/// The results for the GPUs of a cluster.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct GpuReport {
    /// The allocated fraction of all GPUs while any job waited for GPUs, from 0 to 1; absent if none has waited.
    pub utilisation_while_waiting: Option<f64>,
    /// The fraction of all allocated time that belongs to runs which were preempted.
    pub preempted: f64,
    /// The jobs with GPUs, the highest class and the fewest GPUs first.
    pub sizes: Vec<GpuJobsReport>,
}

impl GpuReport {
    /// Returns nothing unless a job has used GPUs.
    pub(crate) fn new(runs: &[JobRun<'_>], cluster: &SimulatedCluster, meter: &GpuMeter) -> Option<Self> {
        let mut by_size: BTreeMap<_, Vec<&JobRun<'_>>> = BTreeMap::new();
        let mut complete_gpu_secs = 0.0;
        for run in runs.iter().filter(|run| run.started.is_some() && gpu_millis(run.job) > 0) {
            let millis = gpu_millis(run.job);
            by_size.entry((Reverse(run.job.class), millis.div_ceil(WHOLE_GPU))).or_default().push(run);
            complete_gpu_secs += millis as f64 / WHOLE_GPU as f64 * run.job.run_time.as_secs_f64();
        }
        if by_size.is_empty() {
            return None;
        }
        let total: Resources = cluster.agents.iter().sum();
        let utilisation = meter.contested_gpu_secs / meter.contested_secs / total.gpus().as_f64();
        let mut sizes = Vec::new();
        for ((Reverse(class), gpus), runs) in by_size {
            sizes.push(GpuJobsReport { class, gpus, waits: WaitReport::of(runs) });
        }
        Some(Self {
            utilisation_while_waiting: utilisation.is_finite().then_some(utilisation),
            preempted: (1.0 - complete_gpu_secs / meter.all_gpu_secs).max(0.0),
            sizes,
        })
    }
}
