//! The idle times and the load of containers, computed from samples of their usage.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use access::IdleLimits;
use agent_base::plan::Usage;
use libactor::Time;
use libactor::sync::lock;
use protocol::ContainerId;
use protocol::idle::{IdleReport, LoadSample, MAX_SAMPLE_INTERVAL};
use protocol::task::ExecutorReport;

use super::limits::BUSY_CPU_PERCENT;
use crate::core::Input;

/// The CPU time of a container at its last load sample.
#[derive(Debug, Default)]
struct LoadMeter {
    sampled_at: Option<Time>,
    cpu_time: Duration,
}

impl LoadMeter {
    /// Returns the load since the last sample, unless that was too recent for a steady value.
    fn advance(&mut self, usage: &Usage, now: Time) -> Option<LoadSample> {
        let elapsed = self.sampled_at.map(|at| now.since(at));
        if elapsed.is_some_and(|elapsed| elapsed < MAX_SAMPLE_INTERVAL / 2) {
            return None;
        }
        self.sampled_at = Some(now);
        let previous = std::mem::replace(&mut self.cpu_time, usage.cpus_user + usage.cpus_system);
        let cpu_millis = self.cpu_time.checked_sub(previous)?.as_micros() / elapsed?.as_millis();
        let percents: Option<u32> = usage.gpus.iter().map(|gpu| gpu.utilization_percent).sum();
        let gpu_percent = percents.and_then(|sum| sum.checked_div(usage.gpus.len() as u32));
        Some(LoadSample { cpu_millis: cpu_millis.try_into().ok()?, gpu_percent })
    }
}

/// The observations of one container.
#[derive(Debug, Default)]
struct IdleClock {
    idle: IdleReport,
    sampled_at: Option<Time>,
    cpu_time: Duration,
    has_input: bool,
    is_reported: bool,
    load: LoadMeter,
}

impl IdleClock {
    /// Counts the time since the last sample. A container that cannot be measured is not idle.
    fn advance(&mut self, usage: Option<&Usage>, has_gpus: bool, now: Time) {
        let elapsed = now.since(self.sampled_at.replace(now).unwrap_or(now)).min(2 * MAX_SAMPLE_INTERVAL);
        let Some(usage) = usage else {
            self.idle = IdleReport::default();
            return;
        };
        let cpu_time = usage.cpus_user + usage.cpus_system;
        // Without cgroups, the sum can fall when a process ends.
        let computes = cpu_time.abs_diff(self.cpu_time) > elapsed * BUSY_CPU_PERCENT / 100;
        self.cpu_time = cpu_time;
        let has_idle_gpus =
            !usage.gpus.is_empty() && usage.gpus.iter().all(|gpu| gpu.utilization_percent == Some(0));
        let is_used = std::mem::take(&mut self.has_input) || computes || (has_gpus && !has_idle_gpus);
        self.idle.session = if is_used { Duration::ZERO } else { self.idle.session + elapsed };
        self.idle.gpus = if has_idle_gpus { self.idle.gpus + elapsed } else { Duration::ZERO };
    }

    /// Returns a report from half of a limit on, and one more when the container is in use again.
    fn report(&mut self, limits: IdleLimits) -> Option<IdleReport> {
        let is_near = |idle: Duration, limit: Option<Duration>| limit.is_some_and(|limit| idle >= limit / 2);
        let is_due = is_near(self.idle.session, limits.session) || is_near(self.idle.gpus, limits.gpus);
        let was_due = std::mem::replace(&mut self.is_reported, is_due);
        (is_due || was_due).then_some(self.idle)
    }
}

/// The clocks of the containers to which a limit applies, or whose load is reported.
#[derive(Debug, Default)]
pub(crate) struct IdleClocks(Mutex<BTreeMap<ContainerId, IdleClock>>);

impl IdleClocks {
    /// Records that a client has sent data to a container, or to a session in it.
    pub(super) fn record_input(&self, id: &ContainerId) {
        if let Some(clock) = lock(&self.0).get_mut(&id.root()) {
            clock.has_input = true;
        }
    }

    /// Counts a sample of these containers, removes the clocks of all others, and returns the reports that are due.
    pub(super) fn advance<'a>(
        &self,
        containers: BTreeMap<ContainerId, SampledContainer>,
        usage_of: impl Fn(&ContainerId) -> Option<&'a Usage>,
        now: Time,
    ) -> Vec<Input> {
        let mut clocks = lock(&self.0);
        clocks.retain(|id, _| containers.contains_key(id));
        let mut inputs = Vec::new();
        for (container_id, container) in containers {
            let clock = clocks.entry(container_id.clone()).or_default();
            let usage = usage_of(&container_id);
            if container.reports_load
                && let Some(sample) = usage.and_then(|usage| clock.load.advance(usage, now))
            {
                let report = ExecutorReport::Load(sample);
                inputs.push(Input::Measured { container_id: container_id.clone(), report });
            }
            clock.advance(usage, container.has_gpus, now);
            let report = clock.report(container.limits).map(ExecutorReport::Idle);
            inputs.extend(report.map(|report| Input::Measured { container_id, report }));
        }
        inputs
    }
}

pub(super) struct SampledContainer {
    pub(super) pid: u32,
    pub(super) has_gpus: bool,
    pub(super) limits: IdleLimits,
    pub(super) reports_load: bool,
}

#[cfg(test)]
mod tests {
    use agent_base::plan::GpuUsage;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// Returns the idle seconds of the session and of the GPUs, after one second with this use.
    fn observe(cpu_ms: u64, percents: &[Option<u32>], has_input: bool) -> [u64; 2] {
        let gpu = |percent: &Option<u32>| GpuUsage { utilization_percent: *percent, ..GpuUsage::default() };
        let gpus = percents.iter().map(gpu).collect();
        let usage = Usage { cpus_user: Duration::from_millis(cpu_ms), gpus, ..Usage::default() };
        let mut clock = IdleClock { sampled_at: Some(Time::default()), has_input, ..IdleClock::default() };
        clock.advance(Some(&usage), !percents.is_empty(), Time::default() + SECOND);
        [clock.idle.session.as_secs(), clock.idle.gpus.as_secs()]
    }

    #[test]
    fn input_and_computation_keep_a_session_but_not_its_gpus() {
        assert_eq!(observe(10, &[], false), [1, 0]);
        assert_eq!(observe(10, &[Some(0)], false), [1, 1]);
        assert_eq!(observe(10, &[Some(0)], true), [0, 1]);
        assert_eq!(observe(900, &[Some(0)], false), [0, 1]);
    }

    #[test]
    fn one_busy_or_unmeasured_gpu_counts_as_work() {
        assert_eq!(observe(0, &[Some(0), Some(1)], false), [0, 0]);
        assert_eq!(observe(0, &[Some(0), None], false), [0, 0]);
    }

    #[test]
    fn load_needs_two_samples_with_a_rising_cpu_time() {
        let gpus =
            [20, 60].map(|percent| GpuUsage { utilization_percent: Some(percent), ..GpuUsage::default() });
        let mut meter = LoadMeter::default();
        let mut sample = |cpu_secs: u32, at_secs: u32| {
            let usage = Usage { cpus_user: SECOND * cpu_secs, gpus: gpus.to_vec(), ..Usage::default() };
            meter.advance(&usage, Time::default() + SECOND * at_secs)
        };
        assert_eq!(sample(100, 0), None);
        assert_eq!(sample(101, 1), None);
        assert_eq!(sample(102, 5), Some(LoadSample { cpu_millis: 400, gpu_percent: Some(40) }));
        assert_eq!(sample(50, 10), None);
    }

    #[test]
    fn end_of_idleness_is_reported_once() {
        let limits = IdleLimits { session: Some(SECOND), gpus: None };
        let mut clock = IdleClock::default();
        clock.idle.session = SECOND;
        assert!(clock.report(limits).is_some());
        clock.advance(None, false, Time::default());
        assert_eq!(clock.report(limits), Some(IdleReport::default()));
        assert_eq!(clock.report(limits), None);
    }
}
