//! Statistics of the host for `/system/stats.json` and the `system/` metrics. Values that cannot be read are
//! omitted.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use crate::Metrics;

/// Returns the statistics by name, without the prefix `system/`.
#[cfg(target_os = "linux")]
pub(crate) fn stats() -> BTreeMap<&'static str, f64> {
    let mut stats = BTreeMap::new();
    // Reading these kernel files does not block.
    let text = |path| std::fs::read_to_string(path).unwrap_or_default();
    let load = text("/proc/loadavg");
    let averages = ["load_1min", "load_5min", "load_15min"].into_iter().zip(load.split(' '));
    stats.extend(averages.filter_map(|(name, value)| Some((name, value.parse().ok()?))));
    let memory = text("/proc/meminfo");
    for (name, line) in [("mem_total_bytes", "MemTotal:"), ("mem_free_bytes", "MemFree:")] {
        stats.extend(size_in(&memory, line).map(|bytes| (name, bytes as f64)));
    }
    let processors = text("/proc/stat");
    let processors = processors.lines().filter(|line| {
        line.strip_prefix("cpu").is_some_and(|rest| rest.starts_with(|c: char| c.is_ascii_digit()))
    });
    stats.insert("cpus_total", processors.count() as f64);
    stats
}

/// Returns the statistics by name, without the prefix `system/`.
#[cfg(not(target_os = "linux"))]
pub(crate) fn stats() -> BTreeMap<&'static str, f64> {
    BTreeMap::new()
}

/// Returns the size in a line of a file in `/proc`, in bytes.
pub(crate) fn size_in(text: &str, label: &str) -> Option<u64> {
    let value = text.lines().find_map(|line| line.strip_prefix(label))?;
    Some(value.strip_suffix(" kB")?.trim().parse::<u64>().ok()? << 10)
}

/// Publishes the statistics as metrics.
pub(crate) fn publish(metrics: &Metrics) {
    // A test may start many nodes, and each would read the same files.
    static NAMES: LazyLock<Vec<&str>> = LazyLock::new(|| stats().into_keys().collect());
    for &name in NAMES.iter() {
        metrics.pulled(&format!("system/{name}"), move || stats().get(name).copied().unwrap_or(0.0));
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn host_statistics_are_available() {
        let stats = stats();
        let names: Vec<_> = stats.keys().copied().collect();
        let expected =
            ["cpus_total", "load_15min", "load_1min", "load_5min", "mem_free_bytes", "mem_total_bytes"];
        assert_eq!(names, expected);
        assert!(stats["cpus_total"] >= 1.0 && stats["mem_total_bytes"] > stats["mem_free_bytes"]);
    }
}
