//! Chooses the number of instances of the services with the table `autoscale`. Source of the algorithm: Kubernetes.
//!
//! ```text
//!   samples of agents, traffic of the ingress ──► estimate ──► stabilization ──► limits ──► JobRecord::scaled_to
//! ```
//!
//! The number is part of the job's record instead of a version, so submissions and rollbacks retain it. Nothing else
//! is stored: a new leader measures for a whole `scale_down_after` before it removes an instance.
//!
//! `JobSpec::size` is the upper bound of the number of instances. In all other respects, an autoscaled service
//! behaves like one with a fixed number.

mod estimate;
mod stabilizer;
mod status;

use std::collections::BTreeMap;

use api::job_file::AutoscaleSpec;
use api::scaling::ServiceTraffic;
use libactor::Time;
use protocol::TaskId;
use protocol::idle::LoadSample;

use crate::limits::{MAX_TRAFFIC_SOURCES, MIN_SCALING_STEP, SCALE_UP_PAUSE, TRAFFIC_SOURCE_MEMORY};
use crate::queue::QueueView;
use crate::reconcile::JobView;
use stabilizer::Stabilizer;

/// A measurement with the time of its arrival.
#[derive(Debug)]
struct DatedLoad<T> {
    load: T,
    at: Time,
}

/// The measurements of one service. All times are monotonic readings, so setting the clock does not affect them.
#[derive(Debug, Default)]
pub(crate) struct Autoscaler {
    samples: BTreeMap<TaskId, DatedLoad<LoadSample>>,
    /// The last report of each copy of the ingress.
    traffic: BTreeMap<String, DatedLoad<ServiceTraffic>>,
    stabilizer: Stabilizer,
    raised_at: Option<Time>,
}

pub(crate) fn is_used(traffic: &ServiceTraffic) -> bool {
    traffic.waiting > 0 || traffic.open_millis > 0 || traffic.requests_per_minute > 0
}

/// A service with the facts that limit its scaling.
pub(crate) struct ScalingView<'v> {
    pub(crate) job: JobView<'v>,
    pub(crate) queue: QueueView<'v>,
    /// Whether the records of the service are readable and current.
    pub(crate) may_scale: bool,
    /// The monotonic time.
    pub(crate) reading: Time,
}

/// A new number of instances.
pub(crate) struct Resize {
    pub(crate) size: u32,
    pub(crate) reason: String,
}

impl ScalingView<'_> {
    /// Returns the number next to the needed one that the bounds, an update and the limits of the team allow.
    fn permitted_size(&self, rules: &AutoscaleSpec, size: u32, needed: u32) -> u32 {
        let bounded = needed.max(rules.min).min(rules.max);
        if self.job.is_rolling() || !self.may_scale {
            size
        } else if bounded > size {
            let affordable =
                self.job.staying_instances().saturating_add(self.queue.starts_within_limits(self.job.name));
            bounded.min(affordable).max(size)
        } else if self.job.record.rollout.is_some() {
            // With fewer instances, a paused or failed update could count as complete.
            size
        } else {
            bounded
        }
    }
}

impl Autoscaler {
    /// Discards the earlier recommendations.
    pub(crate) fn observe_from(&mut self, size: u32, reading: Time) {
        self.stabilizer = Stabilizer::new(size, reading);
    }

    pub(crate) fn record_sample(&mut self, task: TaskId, load: LoadSample, at: Time) {
        self.samples.insert(task, DatedLoad { load, at });
    }

    pub(crate) fn record_traffic(&mut self, copy: &str, traffic: &ServiceTraffic, at: Time) {
        if self.traffic.len() < MAX_TRAFFIC_SOURCES || self.traffic.contains_key(copy) {
            self.traffic.insert(copy.to_owned(), DatedLoad { load: traffic.clone(), at });
        }
    }

    /// Compares the load with its targets. Returns the new size, if it differs.
    pub(crate) fn next_size(
        &mut self,
        view: &ScalingView<'_>,
        rules: &AutoscaleSpec,
        size: u32,
    ) -> Option<Resize> {
        self.samples.retain(|id, _| view.job.tables.task_keys().contains_key(id));
        self.traffic.retain(|_, report| view.reading.since(report.at) <= TRAFFIC_SOURCE_MEMORY);
        let estimate = view.estimate_load(self, rules, size);
        let recommended = view.permitted_size(rules, size, estimate.needed);
        let mut next = self.stabilizer.advance(recommended, size, rules, view.reading);
        if self.raised_at.is_some_and(|at| view.reading.since(at) < SCALE_UP_PAUSE) {
            next = next.min(size);
        }
        if next > size {
            next = next.min(size + size.max(MIN_SCALING_STEP));
            self.raised_at = Some(view.reading);
        }
        (next != size).then(|| Resize { size: next, reason: estimate.reason_for(next, rules) })
    }
}
