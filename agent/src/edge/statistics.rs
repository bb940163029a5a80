//! Resource usage of containers for the HTTP endpoints, measured on another thread for all containers at once.

use std::collections::BTreeMap;
use std::sync::Arc;

use agent_base::interface::StoredImages;
use agent_base::interface::{ContainerStep, Meter};
use agent_base::plan::{DeviceIo, GpuUsage, Pids, Pressure, Usage, VolumeSpace};
use libactor::Time;
use protocol::wire::v0::V0Message;
use protocol::wire::v1;
use protocol::wire::v1::cgroup_info::blkio;
use protocol::{ContainerId, Resources};
use serde::Serialize;
use tokio::sync::Semaphore;

use super::limits::MEASUREMENT_TIMEOUT;
use super::snapshot::{ExecutorRun, Snapshot};
use super::v0::seconds;

/// Measures the resource usage of containers, one request at a time.
pub(crate) struct Statistics {
    meter: Option<Arc<dyn Meter>>,
    /// Held during a measurement.
    permit: Arc<Semaphore>,
}

impl Statistics {
    pub(crate) fn new(meter: Option<Arc<dyn Meter>>) -> Self {
        Self { meter, permit: Arc::new(Semaphore::new(1)) }
    }

    pub(crate) fn pending_steps(&self) -> BTreeMap<ContainerId, ContainerStep> {
        self.meter.as_ref().map(|meter| meter.pending_steps()).unwrap_or_default()
    }

    pub(crate) fn images(&self) -> Option<Box<dyn StoredImages>> {
        self.meter.as_ref()?.images()
    }

    /// Measures the running containers of a snapshot. Containers that cannot be measured, or not in time, are missing.
    pub(crate) async fn measure(&self, snapshot: &Snapshot) -> BTreeMap<ContainerId, Measurement> {
        let runs = snapshot.framework_views().into_iter().flat_map(|view| view.runs);
        let launched = runs.filter_map(|run| Some((run.container_id.clone(), run.os_pid?)));
        self.measure_containers(launched.collect()).await
    }

    /// Measures containers, which are given with the IDs of their main processes.
    pub(super) async fn measure_containers(
        &self,
        containers: Vec<(ContainerId, u32)>,
    ) -> BTreeMap<ContainerId, Measurement> {
        let Some(meter) = self.meter.clone() else { return BTreeMap::new() };
        if containers.is_empty() {
            return BTreeMap::new();
        }
        let semaphore = self.permit.clone();
        let measure = async move {
            let permit = semaphore.acquire_owned().await.ok()?;
            let thread = tokio::task::spawn_blocking(move || {
                // Held until the measurement is finished, even if the client has disconnected.
                let _permit = permit;
                let measurement = |(container_id, usage): (ContainerId, Usage)| {
                    let mut status = v1::ContainerStatus::default();
                    meter.status(&container_id, &mut status);
                    (container_id, Measurement { usage, status })
                };
                meter.read(&containers).into_iter().map(measurement).collect()
            });
            thread.await.ok()
        };
        tokio::time::timeout(MEASUREMENT_TIMEOUT, measure).await.ok().flatten().unwrap_or_default()
    }
}

/// Measured state of a container.
#[derive(Clone, Debug, Default)]
pub(crate) struct Measurement {
    pub(crate) usage: Usage,
    pub(super) status: v1::ContainerStatus,
}

/// A running container with its usage, as shown by `/containers`, `/monitor/statistics` and GET_CONTAINERS.
pub(crate) struct Container<'a> {
    pub(crate) run: ExecutorRun<'a>,
    pub(crate) statistics: v1::ResourceStatistics,
    pub(crate) status: v1::ContainerStatus,
    usage: &'a Usage,
}

/// Combines the running containers of a snapshot with their measurements. Containers that exited before are omitted.
pub(crate) fn containers<'a>(
    snapshot: &'a Snapshot,
    measurements: &'a BTreeMap<ContainerId, Measurement>,
    now: Time,
) -> Vec<Container<'a>> {
    let runs = snapshot.framework_views().into_iter().flat_map(|view| view.runs);
    let containers = runs.filter_map(|run| {
        let Measurement { usage, status } = measurements.get(run.container_id)?;
        let statistics = statistics(&run.resources(), usage, now);
        let container_id = Some(v1::ContainerId { value: run.container_id.to_string(), parent: None });
        let status = v1::ContainerStatus { container_id, executor_pid: run.os_pid, ..status.clone() };
        Some(Container { run, statistics, status, usage })
    });
    containers.collect()
}

/// Combines the resource usage of a container with its limits.
pub(super) fn statistics(allocated: &Resources, usage: &Usage, now: Time) -> v1::ResourceStatistics {
    let mem_bytes = allocated.mem().millis().saturating_mul(1 << 20) / 1000;
    let throttling = usage.cpu_throttling;
    let [low, medium, critical] = usage.mem_pressure.map_or([None; 3], |counts| counts.map(Some));
    v1::ResourceStatistics {
        timestamp: seconds(now),
        processes: Some(usage.processes),
        threads: Some(usage.threads),
        cpus_user_time_secs: Some(usage.cpus_user.as_secs_f64()),
        cpus_system_time_secs: Some(usage.cpus_system.as_secs_f64()),
        // Only set if the CPU limit is a hard one. Source: Mesos.
        cpus_limit: usage.cpus_limit,
        cpus_soft_limit: Some(allocated.cpus().as_f64()),
        cpus_nr_periods: throttling.map(|throttling| saturating_u32(throttling.periods)),
        cpus_nr_throttled: throttling.map(|throttling| saturating_u32(throttling.throttled)),
        cpus_throttled_time_secs: throttling.map(|throttling| throttling.time.as_secs_f64()),
        // The kernel's limit, or else the requested memory, because collectors divide by this value. Source: Mesos.
        mem_limit_bytes: usage.mem_limit_bytes.or(Some(mem_bytes)),
        mem_soft_limit_bytes: usage.mem_soft_limit_bytes.or(Some(mem_bytes)),
        mem_rss_bytes: Some(usage.mem_rss_bytes),
        mem_total_bytes: usage.mem_total_bytes,
        mem_anon_bytes: usage.mem_anon_bytes,
        mem_file_bytes: usage.mem_file_bytes,
        // Older name of the same value. Source: Mesos.
        mem_cache_bytes: usage.mem_file_bytes,
        mem_mapped_file_bytes: usage.mem_mapped_file_bytes,
        mem_swap_bytes: usage.mem_swap_bytes,
        mem_unevictable_bytes: usage.mem_unevictable_bytes,
        mem_low_pressure_counter: low,
        mem_medium_pressure_counter: medium,
        mem_critical_pressure_counter: critical,
        disk_limit_bytes: usage.disk_limit_bytes,
        disk_used_bytes: usage.disk_used_bytes,
        disk_statistics: usage.volumes.iter().map(volume_statistics).collect(),
        net_rx_bytes: usage.traffic.map(|traffic| traffic.received.bytes),
        net_rx_packets: usage.traffic.map(|traffic| traffic.received.packets),
        net_rx_errors: usage.traffic.map(|traffic| traffic.received.errors),
        net_rx_dropped: usage.traffic.map(|traffic| traffic.received.dropped),
        net_tx_bytes: usage.traffic.map(|traffic| traffic.sent.bytes),
        net_tx_packets: usage.traffic.map(|traffic| traffic.sent.packets),
        net_tx_errors: usage.traffic.map(|traffic| traffic.sent.errors),
        net_tx_dropped: usage.traffic.map(|traffic| traffic.sent.dropped),
        net_rx_rate_limit: usage.bandwidth.receiving,
        net_tx_rate_limit: usage.bandwidth.sending,
        blkio_statistics: block_devices(usage),
        ..Default::default()
    }
}

fn volume_statistics(volume: &VolumeSpace) -> v1::DiskStatistics {
    v1::DiskStatistics {
        source: None,
        persistence: Some(v1::resource::disk_info::Persistence { id: volume.id.clone(), principal: None }),
        limit_bytes: Some(volume.limit_bytes),
        used_bytes: volume.used_bytes,
    }
}

fn saturating_u32(count: u64) -> u32 {
    u32::try_from(count).unwrap_or(u32::MAX)
}

fn block_devices(usage: &Usage) -> Option<blkio::Statistics> {
    let values = |read: u64, written: u64| {
        let value = |op: blkio::Operation, value| blkio::Value { op: Some(op.into()), value: Some(value) };
        vec![value(blkio::Operation::Read, read), value(blkio::Operation::Write, written)]
    };
    let device = |io: &DeviceIo| blkio::throttling::Statistics {
        device: Some(v1::device::Number {
            major_number: u64::from(io.device.0),
            minor_number: u64::from(io.device.1),
        }),
        io_serviced: values(io.reads, io.writes),
        io_service_bytes: values(io.read_bytes, io.written_bytes),
    };
    let throttling: Vec<_> = usage.io.iter().map(device).collect();
    (!throttling.is_empty()).then(|| blkio::Statistics { throttling, ..Default::default() })
}

/// An entry of `/monitor/statistics`, or of `/containers` if it has the container's id and status.
#[derive(Serialize)]
pub(crate) struct ContainerEntry<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    container_id: Option<&'a str>,
    executor_id: &'a str,
    executor_name: &'a str,
    framework_id: &'a str,
    source: String,
    statistics: V0Message<'a, v1::ResourceStatistics>,
    #[serde(skip_serializing_if = "Option::is_none")]
    status: Option<V0Message<'a, v1::ContainerStatus>>,
    /// Not in Mesos.
    #[serde(skip_serializing_if = "Option::is_none")]
    pids: Option<Pids>,
    /// Not in Mesos.
    #[serde(skip_serializing_if = "Option::is_none")]
    pressure: Option<Pressure>,
    /// Not in Mesos.
    #[serde(skip_serializing_if = "<[GpuUsage]>::is_empty")]
    gpus: &'a [GpuUsage],
}

impl<'a> Container<'a> {
    /// Returns the entry for `/monitor/statistics`.
    pub(crate) fn statistics_entry(&'a self) -> ContainerEntry<'a> {
        let info = self.run.info;
        ContainerEntry {
            container_id: None,
            executor_id: info.executor_id.as_str(),
            executor_name: info.name.as_deref().unwrap_or_default(),
            framework_id: self.run.framework_id.as_str(),
            source: self.run.source(),
            statistics: V0Message(&self.statistics),
            status: None,
            pids: self.usage.pids,
            pressure: self.usage.pressure,
            gpus: &self.usage.gpus,
        }
    }

    /// Returns the entry for `/containers`.
    pub(crate) fn container_entry(&'a self) -> ContainerEntry<'a> {
        let container_id = self.run.container_id.as_str();
        let status = Some(V0Message(&self.status));
        ContainerEntry { container_id: Some(container_id), status, ..self.statistics_entry() }
    }
}
