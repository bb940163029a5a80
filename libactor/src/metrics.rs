//! Counters and gauges of a node. The runtime and the components register theirs in one set.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use crate::Timing;
use crate::limits::MAX_METRICS;
use crate::sync::lock;

/// The metrics of a node. Clones refer to the same set. Names are paths: `store/keys`.
#[derive(Clone, Default)]
pub struct Metrics(Arc<Mutex<BTreeMap<String, Metric>>>);

#[derive(Clone)]
enum Metric {
    Counter(Counter),
    Gauge(Gauge),
    Pulled(Arc<dyn Fn() -> f64 + Send + Sync>),
}

/// A value that only increases. Clones refer to the same counter.
#[derive(Clone, Debug, Default)]
pub struct Counter(Arc<AtomicU64>);

impl Counter {
    /// Adds one to the counter.
    pub fn increment(&self) {
        self.add(1);
    }

    /// Adds a number to the counter.
    pub fn add(&self, count: u64) {
        self.0.fetch_add(count, Ordering::Relaxed);
    }

    /// Returns the current value.
    pub fn value(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// A value that can be set. Clones refer to the same gauge.
#[derive(Clone, Debug, Default)]
pub struct Gauge(Arc<AtomicU64>);

impl Gauge {
    /// Sets the value.
    pub fn set(&self, value: f64) {
        self.0.store(value.to_bits(), Ordering::Relaxed);
    }

    /// Returns the current value.
    pub fn value(&self) -> f64 {
        f64::from_bits(self.0.load(Ordering::Relaxed))
    }
}

impl Metrics {
    /// Returns the counter with this name and registers it if necessary. If the name belongs to a gauge, or
    /// there are too many metrics, the returned counter works but is not published.
    pub fn counter(&self, name: &str) -> Counter {
        let fresh = Counter::default();
        match self.register(name, Metric::Counter(fresh.clone())) {
            Some(Metric::Counter(known)) => known,
            _ => fresh,
        }
    }

    /// Returns the gauge with this name and registers it if necessary, as [`Metrics::counter`] does.
    pub fn gauge(&self, name: &str) -> Gauge {
        let fresh = Gauge::default();
        match self.register(name, Metric::Gauge(fresh.clone())) {
            Some(Metric::Gauge(known)) => known,
            _ => fresh,
        }
    }

    /// Publishes durations in milliseconds: the latest one as `name`, and `{name}/count`, `/min`, `/max`, `/p50`, `/p90`, `/p95`,
    /// `/p99`, `/p999` and `/p9999` of the last 1,000. Replaces the metrics with these names.
    pub fn timing(&self, name: &str) -> Timing {
        Timing::new(self, name)
    }

    /// Registers a gauge whose value is computed when it is read. Replaces the metric with this name.
    pub fn pulled(&self, name: &str, read: impl Fn() -> f64 + Send + Sync + 'static) {
        self.remove(name);
        self.register(name, Metric::Pulled(Arc::new(read)));
    }

    /// Removes a metric.
    pub fn remove(&self, name: &str) {
        lock(&self.0).remove(name);
    }

    /// Returns all values by name.
    pub fn snapshot(&self) -> BTreeMap<String, f64> {
        // Without the lock, because `read` functions may register metrics.
        let metrics = lock(&self.0).clone();
        metrics.into_iter().map(|(name, metric)| (name, metric.value())).collect()
    }

    /// Returns all metrics in Prometheus text format.
    pub fn prometheus(&self) -> String {
        let metrics = lock(&self.0).clone();
        let mut text = String::new();
        for (name, metric) in metrics {
            let kind = if matches!(metric, Metric::Counter(_)) { "counter" } else { "gauge" };
            let name: String =
                name.chars().map(|c| if c.is_ascii_alphanumeric() || c == ':' { c } else { '_' }).collect();
            let name = if name.starts_with(|c: char| c.is_ascii_digit()) { format!("_{name}") } else { name };
            // Writing to a String cannot fail.
            let _ = writeln!(text, "# TYPE {name} {kind}\n{name} {}", metric.value());
        }
        text
    }

    /// Registers a metric, unless the name is in use. Returns the registered one.
    fn register(&self, name: &str, metric: Metric) -> Option<Metric> {
        let mut metrics = lock(&self.0);
        if let Some(known) = metrics.get(name) {
            return Some(known.clone());
        }
        if metrics.len() < MAX_METRICS {
            metrics.insert(name.to_owned(), metric);
        }
        None
    }
}

impl Metric {
    fn value(&self) -> f64 {
        match self {
            Metric::Counter(counter) => counter.value() as f64,
            Metric::Gauge(gauge) => gauge.value(),
            Metric::Pulled(read) => read(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metric_names_are_unique() {
        let metrics = Metrics::default();
        metrics.counter("a/count").add(2);
        metrics.counter("a/count").increment();
        metrics.gauge("a/level").set(0.5);
        metrics.pulled("1st", || 7.0);
        metrics.gauge("a/count").set(99.0);
        let snapshot = metrics.snapshot();
        assert_eq!(snapshot["a/count"], 3.0);
        assert_eq!(snapshot["a/level"], 0.5);
        assert_eq!(snapshot["1st"], 7.0);
        assert_eq!(
            metrics.prometheus(),
            "# TYPE _1st gauge\n_1st 7\n# TYPE a_count counter\na_count 3\n# TYPE a_level gauge\na_level 0.5\n"
        );
    }
}
