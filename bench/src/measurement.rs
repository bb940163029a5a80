//! Results of benchmarks.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// The measurements of one benchmark.
pub(crate) type Results = anyhow::Result<Vec<Measurement>>;

/// Median and 99th percentile of the durations of single operations, in milliseconds.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Percentiles {
    pub(crate) p50: f64,
    pub(crate) p99: f64,
}

/// Measured value with its parameters.
#[derive(Clone, Debug)]
pub(crate) struct Measurement {
    /// Benchmark, such as `B6`.
    pub(crate) benchmark: &'static str,
    /// Parameters of the run. The tables have one column for each.
    pub(crate) params: String,
    /// Measured quantity. The tables have one row for each.
    pub(crate) metric: String,
    pub(crate) value: f64,
    pub(crate) unit: &'static str,
    /// Median and 99th percentile of the single operations, in milliseconds.
    pub(crate) percentiles_ms: Option<Percentiles>,
}

impl Measurement {
    /// Returns a measurement without percentiles.
    pub(crate) fn new(
        benchmark: &'static str,
        params: impl Into<String>,
        metric: impl Into<String>,
        value: f64,
        unit: &'static str,
    ) -> Self {
        Self { benchmark, params: params.into(), metric: metric.into(), value, unit, percentiles_ms: None }
    }

    /// Adds the percentiles of the durations of single operations.
    pub(crate) fn with_percentiles(self, operations: Vec<Duration>) -> Self {
        Self { percentiles_ms: percentiles_ms(operations), ..self }
    }
}

/// Measurement together with its conditions: a line of `benchmarks.jsonl`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Record {
    /// Benchmark, such as `B6`.
    pub(crate) name: String,
    pub(crate) params: String,
    pub(crate) metric: String,
    pub(crate) value: f64,
    pub(crate) unit: String,
    /// Median of the single operations, in milliseconds.
    pub(crate) p50: Option<f64>,
    /// 99th percentile of the single operations, in milliseconds.
    pub(crate) p99: Option<f64>,
    /// Load average of the host before the benchmark.
    pub(crate) load_before: f64,
    pub(crate) load_after: f64,
    /// Commit of the working directory.
    pub(crate) git: String,
    pub(crate) cpu: String,
}

impl Record {
    /// Whether both records are results of the same benchmark, parameters and metric.
    pub(crate) fn measures_the_same(&self, other: &Self) -> bool {
        self.name == other.name && self.params == other.params && self.metric == other.metric
    }
}

/// Conditions under which a benchmark runs.
#[derive(Clone, Debug)]
pub(crate) struct Conditions {
    load_before: f64,
    git: String,
    cpu: String,
}

impl Conditions {
    /// Reads the conditions before a benchmark.
    pub(crate) fn read() -> Self {
        let git = std::process::Command::new("git")
            .args(["describe", "--always", "--dirty"])
            .output()
            .ok()
            .filter(|output| output.status.success())
            .map_or_else(
                || "unknown".into(),
                |output| String::from_utf8_lossy(&output.stdout).trim().to_owned(),
            );
        let cpuinfo = std::fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
        let model = cpuinfo
            .lines()
            .find_map(|line| line.strip_prefix("model name"))
            .and_then(|rest| rest.split_once(':'))
            .map_or("unknown", |(_, model)| model.trim());
        let cores = std::thread::available_parallelism().map_or(0, usize::from);
        Self { load_before: load_average(), git, cpu: format!("{cores} x {model}") }
    }

    /// Returns the record of a measurement. To be called after the benchmark.
    pub(crate) fn record(&self, measurement: &Measurement) -> Record {
        let Measurement { benchmark, params, metric, value, unit, percentiles_ms } = measurement;
        Record {
            name: (*benchmark).to_owned(),
            params: params.clone(),
            metric: metric.clone(),
            value: round(*value),
            unit: (*unit).to_owned(),
            p50: percentiles_ms.map(|times| round(times.p50)),
            p99: percentiles_ms.map(|times| round(times.p99)),
            load_before: self.load_before,
            load_after: load_average(),
            git: self.git.clone(),
            cpu: self.cpu.clone(),
        }
    }
}

/// Returns the median of at least one duration.
pub(crate) fn median(mut times: Vec<Duration>) -> Duration {
    times.sort_unstable();
    times[times.len() / 2]
}

/// Converts a duration to milliseconds.
pub(crate) fn millis(time: Duration) -> f64 {
    time.as_secs_f64() * 1000.0
}

fn round(number: f64) -> f64 {
    (number * 1000.0).round() / 1000.0
}

fn load_average() -> f64 {
    let text = std::fs::read_to_string("/proc/loadavg").unwrap_or_default();
    text.split(' ').next().and_then(|first| first.parse().ok()).unwrap_or(0.0)
}

/// Returns the median and the 99th percentile in milliseconds, by nearest rank. `None` if there are no durations.
pub(crate) fn percentiles_ms(mut durations: Vec<Duration>) -> Option<Percentiles> {
    durations.sort_unstable();
    let last = durations.len().checked_sub(1)?;
    let at = |percent: usize| durations[(last * percent).div_ceil(100).min(last)].as_secs_f64() * 1000.0;
    Some(Percentiles { p50: at(50), p99: at(99) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_use_the_nearest_rank() {
        let durations = (1..=100).map(Duration::from_millis).collect();
        assert_eq!(percentiles_ms(durations), Some(Percentiles { p50: 51.0, p99: 100.0 }));
        assert_eq!(percentiles_ms(Vec::new()), None);
    }
}
