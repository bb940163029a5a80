//! The number of instances that the present load needs. All amounts are in thousandths.

use api::job_file::{AutoscaleSpec, JobSpec};
use api::scaling::{LoadMetric, ServiceTraffic};
use protocol::Scalar;
use protocol::idle::LoadSample;

use super::{Autoscaler, ScalingView, is_used};
use crate::limits::{IDLE_REPORT_LIFETIME, TRAFFIC_LIFETIME};

/// The sum of the measurements of one metric.
#[derive(Clone, Copy, Debug, Default)]
struct LoadSum {
    total: u64,
    /// Number of instances that share the total; 0 without any measurement.
    instances: u64,
    has_gap: bool,
}

/// The load of a service by one metric, with its target.
#[derive(Clone, Copy, Debug)]
pub(super) struct MetricLoad {
    pub(super) metric: LoadMetric,
    pub(super) target: Scalar,
    sum: LoadSum,
}

impl MetricLoad {
    pub(super) fn average(self) -> Option<Scalar> {
        self.sum.total.checked_div(self.sum.instances).map(Scalar::from_millis)
    }

    fn needed(self, size: u32, tolerance_percent: u32) -> u32 {
        let total = u128::from(self.sum.total);
        let target = u128::from(self.target.millis().max(1));
        let capacity = target * u128::from(size);
        if total.abs_diff(capacity) * 100 <= capacity * u128::from(tolerance_percent) {
            return size;
        }
        let needed = u32::try_from(total.div_ceil(target)).unwrap_or(u32::MAX);
        // While some instances are down, the others may be saturated, which hides a part of the load.
        if self.average() > Some(self.target) { needed.max(size) } else { needed }
    }
}

/// The source of a measurement that is missing or stale.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum LoadGap {
    Instance,
    Ingress,
}

/// The conclusion from the present measurements.
#[derive(Debug)]
pub(super) struct LoadEstimate {
    pub(super) loads: Vec<MetricLoad>,
    pub(super) gap: Option<LoadGap>,
    /// The number of instances, regardless of the bounds. With a gap, it is at least the present one.
    pub(super) needed: u32,
}

fn cpu_percent(sample: LoadSample, spec: &JobSpec) -> Option<u64> {
    let of_sidecars =
        spec.task.sidecars.iter().filter(|sidecar| !sidecar.init).map(|sidecar| &sidecar.resources);
    let requested =
        of_sidecars.chain([&spec.task.resources]).map(|size| size.cpus.millis()).fold(0, u64::saturating_add);
    (u64::from(sample.cpu_millis) * 100 * 1000).checked_div(requested)
}

impl ScalingView<'_> {
    pub(super) fn estimate_load(
        &self,
        scaler: &Autoscaler,
        rules: &AutoscaleSpec,
        size: u32,
    ) -> LoadEstimate {
        let mut loads = Vec::new();
        for metric in LoadMetric::ALL {
            let Some(target) = rules.target(metric) else { continue };
            loads.push(MetricLoad { metric, target, sum: self.sum_metric(scaler, metric) });
        }
        let used_copies = self.sum_traffic(scaler, |traffic| is_used(traffic).into());
        let gap = if rules.needs_traffic() && used_copies.has_gap {
            Some(LoadGap::Ingress)
        } else {
            (size > 0 && loads.iter().any(|load| load.sum.has_gap)).then_some(LoadGap::Instance)
        };
        let mut needed =
            loads.iter().map(|load| load.needed(size, rules.tolerance_percent)).fold(1, u32::max);
        if gap.is_some() && size > 0 {
            needed = needed.max(size);
        } else if needed == 1 && rules.min == 0 && used_copies.total == 0 {
            // Even an idle process uses some CPU time, so only the requests decide about the last instance.
            needed = 0;
        }
        LoadEstimate { loads, gap, needed }
    }

    fn sum_metric(&self, scaler: &Autoscaler, metric: LoadMetric) -> LoadSum {
        match metric {
            LoadMetric::CpuPercent => self.sum_samples(scaler, cpu_percent),
            LoadMetric::GpuPercent => {
                self.sum_samples(scaler, |sample, _| Some(u64::from(sample.gpu_percent?) * 1000))
            }
            LoadMetric::RequestsPerSecond => {
                self.sum_traffic(scaler, |traffic| u64::from(traffic.requests_per_minute) * 1000 / 60)
            }
            LoadMetric::OpenRequests => self.sum_traffic(scaler, |traffic| traffic.open_millis.into()),
        }
    }

    /// Adds the samples of the instances that may have load. Those that are starting or find no room have none.
    fn sum_samples(&self, scaler: &Autoscaler, amount: fn(LoadSample, &JobSpec) -> Option<u64>) -> LoadSum {
        let mut sum = LoadSum::default();
        let staying = self.job.attempts().filter(|task| !task.is_stopping() && !self.job.is_lost(task));
        for task in staying.filter(|task| task.is_serving() || task.unreachable_since.is_some()) {
            let sample = scaler
                .samples
                .get(&task.id)
                .filter(|sample| self.reading.since(sample.at) <= IDLE_REPORT_LIFETIME);
            match sample.and_then(|sample| {
                amount(sample.load, &self.job.tables.version(self.job.name, task.version).spec)
            }) {
                Some(amount) => {
                    sum.total = sum.total.saturating_add(amount);
                    sum.instances += 1;
                }
                None => sum.has_gap = true,
            }
        }
        sum.has_gap |= sum.instances == 0;
        sum
    }

    fn sum_traffic(&self, scaler: &Autoscaler, amount: fn(&ServiceTraffic) -> u64) -> LoadSum {
        let serving = self.job.attempts().filter(|task| task.is_serving()).count() as u64;
        // Some copies of the ingress may not have found a new leader yet.
        let mut sum =
            LoadSum { has_gap: scaler.traffic.is_empty() || self.job.awaits_agents, ..LoadSum::default() };
        for report in scaler.traffic.values() {
            if self.reading.since(report.at) <= TRAFFIC_LIFETIME {
                sum.total += amount(&report.load);
                sum.instances = serving.max(1);
            } else {
                sum.has_gap = true;
            }
        }
        sum
    }
}
