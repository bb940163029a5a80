//! The resources that jobs really use on this agent, for `/metrics`.
//!
//! The containers of a job are added up, so that a restart creates no new series. Such a sum would fall when a container
//! ends, which Prometheus would take for a reset. So the counters accumulate the growth of each container instead.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use ::access::{ActionKind, Requirement};
use agent_base::plan::Usage;
use libactor::Time;
use libactor::http::{HttpRequest, LabeledMetrics};
use libactor::sync::lock;
use protocol::user::user_of;
use protocol::{ContainerId, FrameworkInfo, Owner, Resources, TeamName};

use super::access::{self, ViewRights};
use super::api::Api;
use super::limits::{JOB_METRICS_RETENTION, MAX_JOB_LABEL_CHARS, MAX_MEASURED_JOBS};
use super::snapshot::{ExecutorRun, Snapshot};
use super::statistics::Measurement;

/// Values of counters by the names of their metrics.
type CounterValues = BTreeMap<&'static str, f64>;

/// The containers that are counted together.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct UsageKey {
    team: TeamName,
    /// Empty for the tasks of other frameworks, and for the jobs beyond the limit.
    job: String,
    /// The Unix account, by which ACLs decide who sees a container.
    user: String,
}

#[derive(Debug, Default)]
struct JobCounters {
    values: CounterValues,
    seen_at: Time,
}

#[derive(Debug, Default)]
struct UsageCounters {
    jobs: BTreeMap<UsageKey, JobCounters>,
    /// The last reading of each running container.
    readings: BTreeMap<ContainerId, CounterValues>,
}

/// Adds the use of the jobs that a client may see to the metrics of the node.
pub(super) fn install(api: &Arc<Api>) {
    let weak = Arc::downgrade(api);
    let counters = Arc::default();
    api.node.collect_labeled_metrics(move |request| {
        let api = weak.upgrade();
        let counters = Arc::clone(&counters);
        async move { collect(&*api?, &counters, &request).await }
    });
}

async fn collect(
    api: &Api,
    counters: &Mutex<UsageCounters>,
    request: &HttpRequest,
) -> Option<LabeledMetrics> {
    let subject = access::subject(api, request);
    access::check(&api.policy, &subject, Requirement::endpoint("/monitor/statistics")).ok()?;
    let rights = ViewRights::new(&api.policy, subject).ok()?;
    let snapshot = api.snapshot().await.ok()?;
    let measurements = api.statistics.measure(&snapshot).await;
    let is_visible = |key: &UsageKey| rights.allows(ActionKind::ViewContainer, &key.user, &key.team);
    Some(lock(counters).report(&snapshot, &measurements, is_visible))
}

impl UsageKey {
    fn of(framework: &FrameworkInfo, run: &ExecutorRun<'_>) -> Self {
        let mut labels = run.launched.iter().flat_map(|task| &task.labels);
        let job =
            labels.find(|label| label.key == ::api::jobs::JOB_LABEL).and_then(|label| label.value.as_deref());
        Self {
            team: Owner::of(&run.info.labels, framework).team,
            job: ::api::jobs::JobId::from(job.unwrap_or_default())
                .base()
                .chars()
                .take(MAX_JOB_LABEL_CHARS)
                .collect(),
            user: user_of(run.info.command.user.as_deref(), &framework.user).to_owned(),
        }
    }

    fn labels(&self) -> [(&'static str, &str); 2] {
        [("team", self.team.as_str()), ("job_name", &self.job)]
    }
}

impl UsageCounters {
    fn report(
        &mut self,
        snapshot: &Snapshot,
        measurements: &BTreeMap<ContainerId, Measurement>,
        is_visible: impl Fn(&UsageKey) -> bool,
    ) -> LabeledMetrics {
        let now = snapshot.taken_at;
        let mut metrics = LabeledMetrics::default();
        let mut running = BTreeSet::new();
        for view in snapshot.framework_views() {
            running.extend(view.runs.iter().map(|run| run.container_id));
            for run in view.runs.iter().filter(|run| !run.launched.is_empty()) {
                let Some(Measurement { usage, .. }) = measurements.get(run.container_id) else { continue };
                let mut times =
                    run.launched.iter().flat_map(|task| &task.statuses).filter_map(|one| one.timestamp);
                if times.any(|time| time.0 < snapshot.started_at.as_nanos()) {
                    // The previous agent process has reported the use until now.
                    self.readings.entry(run.container_id.clone()).or_insert_with(|| counter_values(usage));
                }
                let key = self.count(UsageKey::of(view.info, run), run.container_id, usage, now);
                if is_visible(&key) {
                    add_gauges(&mut metrics, &key, &run.resources(), usage);
                }
            }
        }
        self.readings.retain(|id, _| running.contains(id));
        self.jobs.retain(|_, job| now.since(job.seen_at) < JOB_METRICS_RETENTION);
        for (key, job) in self.jobs.iter().filter(|(key, _)| is_visible(key)) {
            for (name, value) in &job.values {
                metrics.add(name, &key.labels(), *value);
            }
        }
        metrics
    }

    /// Counts the growth of a container since its last reading. Returns the key under which it was counted.
    fn count(&mut self, mut key: UsageKey, container: &ContainerId, usage: &Usage, now: Time) -> UsageKey {
        let of_team = self.jobs.keys().filter(|other| other.team == key.team);
        if !self.jobs.contains_key(&key) && of_team.count() >= MAX_MEASURED_JOBS {
            key.job.clear();
        }
        let job = self.jobs.entry(key.clone()).or_default();
        job.seen_at = now;
        let reading = self.readings.entry(container.clone()).or_default();
        for (name, value) in counter_values(usage) {
            let previous = reading.insert(name, value).unwrap_or_default();
            *job.values.entry(name).or_default() += (value - previous).max(0.0);
        }
        key
    }
}

fn counter_values(usage: &Usage) -> CounterValues {
    let mut values = CounterValues::new();
    values.insert("meseta_job_cpu_seconds_total", (usage.cpus_user + usage.cpus_system).as_secs_f64());
    if let Some(traffic) = usage.traffic {
        values.insert("meseta_job_network_received_bytes_total", traffic.received.bytes as f64);
        values.insert("meseta_job_network_sent_bytes_total", traffic.sent.bytes as f64);
    }
    values
}

fn add_gauges(metrics: &mut LabeledMetrics, key: &UsageKey, allocated: &Resources, usage: &Usage) {
    let mut add = |name, value| metrics.add(name, &key.labels(), value);
    add("meseta_job_allocated_cpus", allocated.cpus().as_f64());
    add("meseta_job_allocated_memory_bytes", allocated.mem().as_f64() * f64::from(1 << 20));
    add("meseta_job_memory_bytes", usage.mem_rss_bytes as f64);
    let gpus = allocated.scalar("gpus").as_f64();
    if gpus > 0.0 {
        add("meseta_job_allocated_gpus", gpus);
    }
    // Several containers of a pod can report the same device.
    let devices: BTreeMap<_, _> = usage.gpus.iter().map(|gpu| (&gpu.uuid, gpu)).collect();
    for gpu in devices.values() {
        if let Some(percent) = gpu.utilization_percent {
            let part = gpu.part_millis.map_or(1.0, |millis| millis as f64 / 1000.0);
            add("meseta_job_busy_gpus", part * f64::from(percent) / 100.0);
        }
        if let Some(bytes) = gpu.memory_used_bytes {
            add("meseta_job_gpu_memory_bytes", bytes as f64);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use agent_base::plan::GpuUsage;

    use super::*;

    fn count(counters: &mut UsageCounters, job: &str, container: &str, seconds: u64) -> f64 {
        let usage = Usage { cpus_user: Duration::from_secs(seconds), ..Usage::default() };
        let key = UsageKey { job: job.to_owned(), ..UsageKey::default() };
        let key = counters.count(key, &container.into(), &usage, Time::default());
        counters.jobs[&key].values["meseta_job_cpu_seconds_total"]
    }

    #[test]
    fn counter_of_a_job_continues_in_its_next_container() {
        let mut counters = UsageCounters::default();
        assert_eq!(count(&mut counters, "web", "first", 5), 5.0);
        assert_eq!(count(&mut counters, "web", "first", 7), 7.0);
        assert_eq!(count(&mut counters, "web", "second", 1), 8.0);
    }

    #[test]
    fn jobs_beyond_the_limit_share_one_series() {
        let mut counters = UsageCounters::default();
        for number in 0..MAX_MEASURED_JOBS + 9 {
            count(&mut counters, &number.to_string(), &number.to_string(), 1);
        }
        assert_eq!(count(&mut counters, "last", "last", 1), 10.0);
        assert_eq!(counters.jobs.len(), MAX_MEASURED_JOBS + 1);
    }

    #[test]
    fn each_gpu_counts_once() {
        let gpu = |uuid: &str| GpuUsage {
            uuid: uuid.to_owned(),
            utilization_percent: Some(75),
            ..GpuUsage::default()
        };
        let usage = Usage { gpus: vec![gpu("a"), gpu("b"), gpu("a")], ..Usage::default() };
        let mut metrics = LabeledMetrics::default();
        add_gauges(&mut metrics, &UsageKey::default(), &"gpus:2".parse().unwrap(), &usage);
        assert!(metrics.prometheus().contains("meseta_job_busy_gpus{team=\"default\",job_name=\"\"} 1.5\n"));
    }
}
