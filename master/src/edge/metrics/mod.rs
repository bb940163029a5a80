//! Metrics of the master. The names are those of Mesos, including 'slave', because dashboards depend on them.

pub(crate) mod allocation_meter;
mod frameworks;
mod operations;

use std::collections::BTreeMap;
use std::time::Duration;

use libactor::{Counter, Gauge, Metrics, Time};
use protocol::{Reason, Source, TaskState};

use crate::core::{Change, Master};
use crate::edge::mirror::Mirror;
use crate::edge::mirror::totals::{AMOUNTS, Totals};
use allocation_meter::AllocationMetrics;
use frameworks::FrameworkMetrics;
use operations::OperationMetrics;

/// Maximum number of agents and frameworks with which the gauges are updated after every turn; with more, once a
/// second. Not in Mesos.
const MAX_ALWAYS_UPDATED: usize = 64;
const SECOND: Duration = Duration::from_secs(1);

/// Names of gauges, without the prefix `master/`.
const COUNTS: [&str; 17] = [
    "elected",
    "frameworks_active",
    "frameworks_connected",
    "frameworks_disconnected",
    "frameworks_inactive",
    "outstanding_offers",
    "recovery_hold",
    "slaves_active",
    "slaves_connected",
    "slaves_disconnected",
    "slaves_inactive",
    "slaves_unreachable",
    "tasks_killing",
    "tasks_running",
    "tasks_staging",
    "tasks_starting",
    "tasks_unreachable",
];

/// How a task terminated.
type Termination = (TaskState, Source, Option<Reason>);

/// Metrics of the leading machine; zero while this master does not lead.
pub(crate) struct MasterMetrics {
    node: Metrics,
    started_at: Time,
    counters: BTreeMap<&'static str, (Counter, u64)>,
    /// Sampled agents by the cause that prevented an offer.
    withheld: BTreeMap<&'static str, (Counter, u64)>,
    terminations: BTreeMap<Termination, (Counter, u64)>,
    /// In the order of [`COUNTS`].
    counts: Vec<Gauge>,
    uptime: Gauge,
    /// Total, used and percentage for each of [`AMOUNTS`]: first non-revocable, then revocable resources.
    amounts: [Vec<[Gauge; 3]>; 2],
    /// Total and allocated amounts of the allocator, for each of [`AMOUNTS`].
    allocator: Vec<[Gauge; 2]>,
    allocations: AllocationMetrics,
    frameworks: FrameworkMetrics,
    operations: OperationMetrics,
    set_at: Option<Time>,
    period: MetricsPeriod,
}

/// Identifies the machine that may update the metrics. That of an ended term can still handle its last inputs.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct MetricsPeriod(u64);

impl MasterMetrics {
    /// Creates the metrics; `started_at` is the start of the process.
    pub(crate) fn new(node: &Metrics, started_at: Time) -> Self {
        let gauge = |name: String| node.gauge(&name);
        let amounts = ["", "_revocable"].map(|suffix| {
            let of = |name: &str| {
                ["total", "used", "percent"].map(|kind| gauge(format!("master/{name}{suffix}_{kind}")))
            };
            AMOUNTS.into_iter().map(of).collect()
        });
        let given = |name: &str| {
            ["total", "offered_or_allocated"]
                .map(|kind| gauge(format!("allocator/mesos/resources/{name}/{kind}")))
        };
        Self {
            node: node.clone(),
            started_at,
            counters: BTreeMap::new(),
            withheld: BTreeMap::new(),
            terminations: BTreeMap::new(),
            counts: COUNTS.into_iter().map(|name| gauge(format!("master/{name}"))).collect(),
            uptime: gauge("master/uptime_secs".to_owned()),
            amounts,
            allocator: AMOUNTS.into_iter().map(given).collect(),
            allocations: AllocationMetrics::new(node),
            frameworks: FrameworkMetrics::new(node),
            operations: OperationMetrics::new(node),
            set_at: None,
            period: MetricsPeriod::default(),
        }
    }

    /// Returns the period of the next machine, which lasts until [`Self::reset`].
    pub(crate) fn period(&self) -> MetricsPeriod {
        self.period
    }

    /// Returns the metrics for the allocator of the next machine.
    pub(crate) fn allocations(&self) -> AllocationMetrics {
        self.allocations.clone()
    }

    /// Removes metrics of removed frameworks.
    pub(crate) fn note(&mut self, change: &Change) {
        if let Change::FrameworkForgotten(id) = change {
            self.frameworks.remove_framework(id);
        }
    }

    /// Resets the metrics at the end of a term. The next machine starts counting from zero.
    pub(crate) fn reset(&mut self) {
        self.counters
            .values_mut()
            .chain(self.withheld.values_mut())
            .chain(self.terminations.values_mut())
            .for_each(|shown| shown.1 = 0);
        let amounts = self.amounts.iter().flatten().flatten();
        let gauges = self.counts.iter().chain(amounts).chain(self.allocator.iter().flatten());
        gauges.for_each(|gauge| gauge.set(0.0));
        self.frameworks.remove_all();
        self.operations.reset();
        self.set_at = None;
        self.period.0 += 1;
    }

    /// Updates the metrics from a machine, unless its period has ended.
    pub(crate) fn update(&mut self, period: MetricsPeriod, master: &Master, mirror: &mut Mirror, now: Time) {
        if period != self.period {
            return;
        }
        let few = master.agents().len() + master.frameworks().len() <= MAX_ALWAYS_UPDATED;
        let recently = self.set_at.is_some_and(|before| now.since(before) < SECOND);
        if recently && !few {
            return;
        }
        self.set_at = Some(now);
        let node = &self.node;
        let counters = master.counters();
        publish(node, &mut self.counters, counters.named(), |name| format!("master/{name}"));
        let cause_name = |cause: &str| format!("master/offers_withheld/{}", cause.to_ascii_lowercase());
        publish(node, &mut self.withheld, counters.withheld(), cause_name);
        let terminations =
            counters.terminations().map(|(state, source, reason, value)| ((state, source, reason), value));
        publish(node, &mut self.terminations, terminations, name_of);
        self.uptime.set(now.since(self.started_at).as_secs_f64());
        self.set_gauges(master, mirror.totals(master));
        self.operations.update(master);
        if master.config().publish_per_framework_metrics {
            self.frameworks.update(master);
        }
    }

    fn set_gauges(&self, master: &Master, totals: &Totals) {
        let live = |state| master.counters().live(state) as usize;
        let away = master.frameworks().len().saturating_sub(totals.connected_frameworks);
        let agents = master.agents().len();
        let counts: [usize; COUNTS.len()] = [
            1,
            totals.connected_frameworks,
            totals.connected_frameworks,
            away,
            away,
            master.offers().len(),
            usize::from(master.is_on_hold()),
            totals.active_agents,
            totals.connected_agents,
            agents.saturating_sub(totals.connected_agents),
            agents.saturating_sub(totals.active_agents),
            master.unreachable_agent_count(),
            live(TaskState::Killing),
            live(TaskState::Running),
            live(TaskState::Staging),
            live(TaskState::Starting),
            totals.unreachable_tasks,
        ];
        self.counts.iter().zip(counts).for_each(|(gauge, value)| gauge.set(value as f64));
        let units = |millis: u64| millis as f64 / 1000.0;
        for (revocable, gauges) in self.amounts.iter().enumerate() {
            for (index, [total, used, percent]) in gauges.iter().enumerate() {
                let all = units(totals.total[revocable][index]);
                let taken = units(totals.used[revocable][index]);
                total.set(all);
                used.set(taken);
                percent.set(if all > 0.0 { taken / all } else { 0.0 });
            }
        }
        for (index, [total, given]) in self.allocator.iter().enumerate() {
            let sum = |sums: &[[u64; AMOUNTS.len()]; 2]| units(sums[0][index] + sums[1][index]);
            total.set(sum(&totals.total));
            given.set(sum(&totals.used) + sum(&totals.offered));
        }
    }
}

/// Advances the counters of a node to those of the machine. `shown` has the values of the last call.
fn publish<K: Copy + Ord>(
    node: &Metrics,
    shown: &mut BTreeMap<K, (Counter, u64)>,
    values: impl Iterator<Item = (K, u64)>,
    name: impl Fn(K) -> String,
) {
    for (key, value) in values {
        let (counter, last) = shown.entry(key).or_insert_with(|| (node.counter(&name(key)), 0));
        counter.add(value - std::mem::replace(last, value));
    }
}

fn name_of((state, source, reason): Termination) -> String {
    let state = state.name().to_ascii_lowercase();
    let source = format!("{source:?}").to_ascii_lowercase().replace("agent", "slave");
    let reason = reason.map(|reason| reason.name().to_ascii_lowercase());
    let reason = reason.map_or(String::new(), |reason| format!("/{}", reason.replace("agent", "slave")));
    format!("master/{state}/source_{source}{reason}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::config::MasterConfig;
    use allocator::Hierarchical;

    #[test]
    fn machine_of_an_ended_term_does_not_change_the_metrics() {
        let now = Time::default();
        let config = MasterConfig::default();
        let allocator = Box::new(Hierarchical::new(config.allocator(), 1));
        let master = Master::new(config, 1, now, allocator);
        let mut mirror = Mirror::new(&master, now);
        let node = Metrics::default();
        let mut metrics = MasterMetrics::new(&node, now);
        let period = metrics.period();
        metrics.update(period, &master, &mut mirror, now);
        assert_eq!(node.snapshot()["master/elected"], 1.0);

        metrics.reset();
        metrics.update(period, &master, &mut mirror, now);
        assert_eq!(node.snapshot()["master/elected"], 0.0);
    }
}
