//! Measures the runs of the allocator.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use libactor::{Clock, Counter, Metrics, Time, Timing};

/// Minimum time between two updates of the gauges of roles.
const GAUGE_INTERVAL: Duration = Duration::from_millis(500);

/// Metrics of the allocator's runs.
#[derive(Clone)]
pub(crate) struct AllocationMetrics {
    runs: Counter,
    node: Metrics,
    duration: Timing,
    latency: Timing,
}

impl AllocationMetrics {
    pub(crate) fn new(metrics: &Metrics) -> Self {
        let timing = |name: &str| metrics.timing(&format!("allocator/mesos/{name}"));
        Self {
            node: metrics.clone(),
            runs: metrics.counter("allocator/mesos/allocation_runs"),
            duration: timing("allocation_run_ms"),
            latency: timing("allocation_run_latency_ms"),
        }
    }
}

/// Measures the allocator of one term, and removes its gauges at the end of the term.
pub(crate) struct AllocationMeter {
    clock: Clock,
    metrics: AllocationMetrics,
    /// Names of the gauges that are published.
    published: BTreeSet<String>,
    next_update: Time,
    last_run: Duration,
}

impl AllocationMeter {
    pub(crate) fn new(clock: Clock, metrics: AllocationMetrics) -> Self {
        Self {
            clock,
            metrics,
            published: BTreeSet::new(),
            next_update: Time::default(),
            last_run: Duration::ZERO,
        }
    }

    /// Measures a run that was due at a given time.
    pub(crate) fn measure<T>(&mut self, due: Time, run: impl FnOnce() -> T) -> T {
        let start = self.clock.now();
        let result = run();
        self.last_run = self.clock.now().since(start);
        self.metrics.duration.record(self.last_run);
        self.metrics.latency.record(start.since(due));
        self.metrics.runs.increment();
        result
    }

    pub(crate) fn last_run(&self) -> Duration {
        self.last_run
    }

    /// Reports whether the gauges are due, and if so, starts their next interval.
    pub(crate) fn take_due_update(&mut self, now: Time) -> bool {
        let is_due = now >= self.next_update;
        if is_due {
            self.next_update = now + GAUGE_INTERVAL;
        }
        is_due
    }

    /// Replaces the published gauges.
    pub(crate) fn publish(&mut self, gauges: Vec<(String, u64)>) {
        let previous = std::mem::take(&mut self.published);
        for (name, millionths) in gauges {
            let name = format!("allocator/mesos/{name}");
            self.metrics.node.gauge(&name).set(millionths as f64 / 1e6);
            self.published.insert(name);
        }
        previous.difference(&self.published).for_each(|name| self.metrics.node.remove(name));
    }
}

impl fmt::Debug for AllocationMeter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AllocationMeter").finish_non_exhaustive()
    }
}

impl Drop for AllocationMeter {
    fn drop(&mut self) {
        self.publish(Vec::new());
    }
}
