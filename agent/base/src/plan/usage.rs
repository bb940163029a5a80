//! The resource usage of a container.

use std::time::Duration;

use linux::rates::ShapedRates;
use serde::Serialize;

/// Resource usage and limits of a container. An absent value is not counted, or not limited, for this
/// container.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Usage {
    /// Number of running processes.
    pub processes: u32,
    /// Number of threads of these processes.
    pub threads: u32,
    /// CPU time in user mode since the container started.
    pub cpus_user: Duration,
    /// CPU time in kernel mode since the container started.
    pub cpus_system: Duration,
    /// Hard limit of CPUs.
    pub cpus_limit: Option<f64>,
    /// Effect of that limit.
    pub cpu_throttling: Option<Throttling>,
    /// Resident memory of the processes.
    pub mem_rss_bytes: u64,
    /// All memory that is charged to the container.
    pub mem_total_bytes: Option<u64>,
    pub mem_anon_bytes: Option<u64>,
    /// Memory of the page cache.
    pub mem_file_bytes: Option<u64>,
    /// Part of the page cache that is mapped into processes.
    pub mem_mapped_file_bytes: Option<u64>,
    pub mem_swap_bytes: Option<u64>,
    /// Memory that cannot be reclaimed.
    pub mem_unevictable_bytes: Option<u64>,
    /// Hard limit of memory.
    pub mem_limit_bytes: Option<u64>,
    /// Memory that the kernel reclaims last if the host runs short.
    pub mem_soft_limit_bytes: Option<u64>,
    /// Number of times that the kernel reported low, medium and critical memory pressure.
    pub mem_pressure: Option<[u64; 3]>,
    pub pids: Option<Pids>,
    pub io: Vec<DeviceIo>,
    pub pressure: Option<Pressure>,
    /// Disk space of the sandbox.
    pub disk_used_bytes: Option<u64>,
    /// Limit of that disk space.
    pub disk_limit_bytes: Option<u64>,
    /// Disk space of the persistent volumes.
    pub volumes: Vec<VolumeSpace>,
    pub gpus: Vec<GpuUsage>,
    /// Absent in the host's network, where the kernel does not count by container.
    pub traffic: Option<NetworkTraffic>,
    pub bandwidth: ShapedRates,
}

/// The disk space of a persistent volume.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VolumeSpace {
    pub id: String,
    pub limit_bytes: u64,
    /// Absent until the volume has been measured.
    pub used_bytes: Option<u64>,
}

/// The traffic of a network namespace since its creation, without that of the loopback device.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NetworkTraffic {
    pub received: PacketCounters,
    pub sent: PacketCounters,
}

/// The traffic in one direction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PacketCounters {
    pub bytes: u64,
    pub packets: u64,
    pub errors: u64,
    pub dropped: u64,
}

impl Usage {
    /// Subtracts the CPU time of earlier tasks in the same cgroups. The kernel too only estimates the share of each mode.
    pub fn exclude_cpu_time(&mut self, earlier: Duration) {
        let total = self.cpus_user + self.cpus_system;
        let own = total.saturating_sub(earlier);
        if !total.is_zero() {
            self.cpus_user = own.mul_f64(self.cpus_user.div_duration_f64(total));
            self.cpus_system = own.saturating_sub(self.cpus_user);
        }
    }

    /// Adds the usage of a nested container that has cgroups of its own.
    pub fn include(&mut self, child: &Self) {
        self.processes += child.processes;
        self.threads += child.threads;
        self.cpus_user += child.cpus_user;
        self.cpus_system += child.cpus_system;
        self.mem_rss_bytes += child.mem_rss_bytes;
        self.cpus_limit = self.cpus_limit.zip(child.cpus_limit).map(|(own, other)| own + other);
        for (own, other) in [
            (&mut self.mem_total_bytes, child.mem_total_bytes),
            (&mut self.mem_anon_bytes, child.mem_anon_bytes),
            (&mut self.mem_file_bytes, child.mem_file_bytes),
            (&mut self.mem_limit_bytes, child.mem_limit_bytes),
            (&mut self.mem_soft_limit_bytes, child.mem_soft_limit_bytes),
        ] {
            *own = own.zip(other).and_then(|(own, other)| own.checked_add(other));
        }
        self.gpus.extend(child.gpus.iter().cloned());
    }
}

/// The resources that a container has consumed since its start. An absent value was never measured.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Consumption {
    /// CPU time in user and kernel mode.
    pub cpu_time: Option<Duration>,
    pub peak_mem_bytes: Option<u64>,
    pub peak_gpu_mem_bytes: Option<u64>,
    /// Number of samples of the utilization of any GPU.
    pub gpu_samples: u64,
    pub gpu_percent_sum: u64,
}

impl Consumption {
    /// Returns the mean utilization of the GPUs.
    pub fn gpu_percent(&self) -> Option<u32> {
        self.gpu_percent_sum.checked_div(self.gpu_samples)?.try_into().ok()
    }

    /// Includes another reading of the same container.
    pub fn advance(&mut self, reading: Self) {
        self.cpu_time = self.cpu_time.max(reading.cpu_time);
        self.peak_mem_bytes = self.peak_mem_bytes.max(reading.peak_mem_bytes);
        self.peak_gpu_mem_bytes = self.peak_gpu_mem_bytes.max(reading.peak_gpu_mem_bytes);
        self.gpu_samples += reading.gpu_samples;
        self.gpu_percent_sum += reading.gpu_percent_sum;
    }

    /// Returns the sum with another container.
    pub fn plus(self, other: Self) -> Self {
        let sum =
            |own: Option<u64>, other: Option<u64>| own.into_iter().chain(other).reduce(u64::saturating_add);
        Self {
            cpu_time: self.cpu_time.into_iter().chain(other.cpu_time).reduce(Duration::saturating_add),
            peak_mem_bytes: sum(self.peak_mem_bytes, other.peak_mem_bytes),
            peak_gpu_mem_bytes: sum(self.peak_gpu_mem_bytes, other.peak_gpu_mem_bytes),
            gpu_samples: self.gpu_samples + other.gpu_samples,
            gpu_percent_sum: self.gpu_percent_sum + other.gpu_percent_sum,
        }
    }
}

/// Statistics of the CFS quota of a container.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Throttling {
    /// Number of periods in which the container had runnable threads.
    pub periods: u64,
    /// Number of those periods in which it was throttled.
    pub throttled: u64,
    /// Total time it was throttled, summed over all CPUs.
    pub time: Duration,
}

/// Processes and threads of a container, as its cgroup counts them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Pids {
    pub current: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub limit: Option<u64>,
    /// Number of forks that the limit has prevented.
    pub refused: u64,
}

/// Traffic between a container and one block device.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DeviceIo {
    /// Major and minor number.
    pub device: (u32, u32),
    pub read_bytes: u64,
    pub written_bytes: u64,
    pub reads: u64,
    pub writes: u64,
}

/// Pressure stall information (PSI) of a cgroup or the host. Source: Linux
/// `Documentation/accounting/psi.rst`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
pub struct Pressure {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cpu: Option<Stall>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub memory: Option<Stall>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub io: Option<Stall>,
}

/// Time that tasks were stalled waiting for one resource.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
pub struct Stall {
    /// Percentage of the last ten seconds in which at least one task was stalled.
    pub some_avg10: f64,
    /// Total time in which at least one task was stalled.
    pub some_total_secs: f64,
    /// Percentage of the last ten seconds in which all tasks were stalled at once.
    pub full_avg10: f64,
    /// Total time in which all tasks were stalled at once.
    pub full_total_secs: f64,
}

/// Utilization of a device.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct GpuUsage {
    pub uuid: String,
    /// Model of the device.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Percentage of the last sampling period in which the device was computing.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub utilization_percent: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub memory_used_bytes: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub memory_total_bytes: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub temperature_celsius: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub power_milliwatts: Option<u32>,
    /// PCI address of the device.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pci_bus_id: Option<String>,
    /// The container's part of a shared device, in thousandths. The utilization is then that of the whole device, and the
    /// memory is divided among the containers by their parts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub part_millis: Option<u64>,
}
