//! Measurement of a benchmark and its floor in turn.

use std::fmt;

/// Number of measurements of each side; the best one counts.
const ROUNDS: usize = 5;

/// A benchmark with its floor.
#[derive(Clone, Copy)]
pub(crate) struct Benchmark {
    pub(crate) name: &'static str,
    pub(crate) floor_name: &'static str,
    pub(crate) unit: Unit,
    pub(crate) libactor: fn() -> f64,
    pub(crate) floor: fn() -> f64,
    /// Limit of the ratio between libactor and the floor. For rates it is the minimum, otherwise the maximum.
    pub(crate) target: f64,
}

/// Unit of a figure.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Unit {
    PerSecond,
    Microseconds,
    Bytes,
}

pub(crate) struct Row<'a> {
    benchmark: &'a Benchmark,
    libactor: f64,
    floor: f64,
}

impl<'a> Row<'a> {
    pub(crate) fn measure(benchmark: &'a Benchmark) -> Self {
        let best = match benchmark.unit {
            Unit::PerSecond => f64::max,
            Unit::Microseconds | Unit::Bytes => f64::min,
        };
        let mut row = Self { benchmark, libactor: (benchmark.libactor)(), floor: (benchmark.floor)() };
        for _ in 1..ROUNDS {
            row.libactor = best(row.libactor, (benchmark.libactor)());
            row.floor = best(row.floor, (benchmark.floor)());
        }
        row
    }
}

/// Head of the table whose lines are [`Row`]s.
pub(crate) const HEAD: &str = "| | libactor | floor | | ratio | target |\n|---|---:|---:|---|---:|---:|";

impl fmt::Display for Row<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Benchmark { name, floor_name, unit, target, .. } = self.benchmark;
        let show = |value: f64| match unit {
            Unit::PerSecond => format!("{:.2} M/s", value / 1e6),
            Unit::Microseconds => format!("{value:.1} us"),
            Unit::Bytes => format!("{value:.0} bytes"),
        };
        let libactor = show(self.libactor);
        let floor = show(self.floor);
        let ratio = self.libactor / self.floor;
        let bound = if *unit == Unit::PerSecond { "≥" } else { "≤" };
        write!(f, "| {name} | {libactor} | {floor} | {floor_name} | {ratio:.2} | {bound} {target} |")
    }
}
