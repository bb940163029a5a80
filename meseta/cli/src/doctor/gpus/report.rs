//! Judges what a task has found out about its GPUs.

use std::collections::BTreeMap;
use std::fmt::{self, Display};

use api::sandboxes::GpuReading;
use serde::{Deserialize, Serialize};

use crate::doctor::findings::Severity;

/// The least limit for locked memory with which NCCL can register its buffers.
const MIN_LOCKED_BYTES: u64 = 1 << 30;

/// The result of using the GPUs through CUDA or HIP.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum RuntimeResult {
    /// The library is not installed, or the task has no GPU.
    Missing,
    Failed(String),
    /// The PCI addresses of the working devices, in the order of their numbers.
    Addresses(Vec<String>),
}

/// The software and the limits that a task finds.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub(super) struct TaskSurroundings {
    /// The name of the distribution.
    pub(super) system: String,
    pub(super) kernel: String,
    pub(super) driver_version: Option<String>,
    /// The version of CUDA or HIP that the driver supports, such as 12040. Absent if the library does not load.
    pub(super) runtime_version: Option<u32>,
    /// Whether `ldconfig -p` lists NVIDIA's `libcuda.so.1`. Triton searches the driver in this way.
    pub(super) is_in_linker_cache: bool,
    pub(super) has_smi: bool,
    /// Whether the kernel has a device for RDMA, whether or not the task may use it.
    pub(super) has_rdma_hardware: bool,
    /// Whether the GPUs are those of WSL2, which all share one device file.
    pub(super) is_wsl: bool,
    /// Whether the GPUs are AMD's. An image for them must bring its own ROCm.
    pub(super) is_amd: bool,
    /// The files for RDMA in `/dev/infiniband` that the task may open.
    pub(super) infiniband_files: Vec<String>,
    /// Absent if there is no limit.
    pub(super) locked_memory_bytes: Option<u64>,
    pub(super) has_user_name: bool,
}

impl TaskSurroundings {
    pub(super) fn has_infiniband(&self) -> bool {
        self.infiniband_files.iter().any(|path| path.contains("uverbs"))
    }

    /// Returns the problems of a task without an image.
    pub(super) fn problems(&self) -> Vec<GpuProblem> {
        let has_little_memory = self.locked_memory_bytes.is_some_and(|bytes| bytes < MIN_LOCKED_BYTES);
        let mut problems = Vec::new();
        if self.has_rdma_hardware && !self.has_infiniband() {
            problems.push(GpuProblem::DeniedInfiniband);
        } else if self.has_rdma_hardware && has_little_memory {
            problems.push(GpuProblem::LittleLockedMemory);
        }
        problems.extend(self.is_wsl.then_some(GpuProblem::SharedDevice));
        problems
    }

    /// Returns what a task in an image lacks, although a task on the host has it.
    pub(super) fn losses_against(&self, on_host: &Self) -> Vec<GpuProblem> {
        let locked = |facts: &Self| facts.locked_memory_bytes.unwrap_or(u64::MAX);
        let has_driver = !on_host.is_amd && on_host.runtime_version.is_some();
        let losses = [
            (has_driver && self.runtime_version.is_none(), "NVIDIA's driver"),
            (has_driver && !self.is_in_linker_cache, "the driver in the linker's cache"),
            (has_driver && on_host.has_smi && !self.has_smi, "nvidia-smi"),
            (on_host.has_infiniband() && !self.has_infiniband(), "the InfiniBand devices"),
            (on_host.has_infiniband() && locked(self) < locked(on_host), "the limit for locked memory"),
            (on_host.has_user_name && !self.has_user_name, "a name for its user"),
        ];
        losses
            .into_iter()
            .filter(|(is_lost, _)| *is_lost)
            .map(|(_, part)| GpuProblem::ImageLacks(part))
            .collect()
    }
}

/// The result of PyTorch's `all_reduce` between two hosts.
#[derive(Debug, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum CollectiveResult {
    /// One of the tasks has no PyTorch.
    Missing,
    Failed(String),
    /// The sum is right, but PyTorch has found no GPU.
    OnCpus,
    /// The sum is right. The text is NCCL's name for the network, such as `IB` or `Socket`.
    OnGpus(String),
}

/// The result of the test between two hosts.
#[derive(Debug, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum ExchangeResult {
    Unreachable(String),
    Connected { megabytes_per_second: u64, collective: CollectiveResult },
}

impl ExchangeResult {
    /// Returns the problem of two hosts, given whether both of them have InfiniBand.
    pub(super) fn problem(&self, has_infiniband: bool) -> Option<GpuProblem> {
        match self {
            Self::Unreachable(error) => Some(GpuProblem::Unreachable(error.clone())),
            Self::Connected { collective, .. } => match collective {
                CollectiveResult::Missing | CollectiveResult::OnCpus => Some(GpuProblem::NoCollective),
                CollectiveResult::Failed(error) => Some(GpuProblem::CollectiveFailed(error.clone())),
                CollectiveResult::OnGpus(network) => {
                    (has_infiniband && network == "Socket").then_some(GpuProblem::UnusedInfiniband)
                }
            },
        }
    }
}

impl Display for ExchangeResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self::Connected { megabytes_per_second, collective } = self else {
            return f.write_str("no connection");
        };
        write!(f, "{megabytes_per_second} MB/s over TCP; all_reduce ")?;
        match collective {
            CollectiveResult::Missing => f.write_str("needs PyTorch"),
            CollectiveResult::Failed(_) => f.write_str("fails"),
            CollectiveResult::OnCpus => f.write_str("works on CPUs"),
            CollectiveResult::OnGpus(network) => write!(f, "works with NCCL over {network}"),
        }
    }
}

/// The file that `probe.py` writes.
#[derive(Debug, Deserialize)]
pub(super) struct GpuProbeReport {
    /// Whether the kernel has no driver for the GPUs that the agent offers.
    is_fake: bool,
    pub(super) uuids: Vec<String>,
    /// The items of `CUDA_VISIBLE_DEVICES`.
    numbers: Vec<String>,
    /// The pattern of the host's device files.
    pub(super) pattern: String,
    own_files: Vec<String>,
    /// Whether the task may open each of the host's device files.
    files: BTreeMap<String, bool>,
    runtime: RuntimeResult,
    #[serde(default)]
    pub(super) surroundings: TaskSurroundings,
    /// Present in a gang.
    pub(super) exchange: Option<ExchangeResult>,
}

/// A finding about the GPUs of one agent.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub(super) enum GpuProblem {
    #[error("the GPUs are fakes, so this test says nothing about real hardware")]
    Fake,
    #[error("not all GPUs were tested: {0}")]
    Untested(String),
    #[error("not all GPUs were tested: {0}")]
    OutOfService(String),
    #[error("the host accepts no test jobs: {0}")]
    ClosedHost(String),
    #[error("the test has failed to run: {0}")]
    NotRun(String),
    #[error("a task requested {requested} GPUs, and its variables name {named}")]
    WrongCount { requested: usize, named: usize },
    #[error("two tasks got {0} at the same time")]
    AssignedTwice(String),
    #[error("a task can open {0}, which is not assigned to it")]
    ForeignFile(String),
    #[error("a task cannot open {0}, which it needs")]
    DeniedFile(String),
    #[error("the fakes have no device files, so their isolation was not tested")]
    NoFiles,
    #[error("CUDA_VISIBLE_DEVICES has UUIDs instead of numbers")]
    NoNumbers,
    #[error("tasks find no library of CUDA or HIP, so computing, numbering and load were not tested")]
    NoRuntime,
    #[error("a task cannot compute on its GPUs: {0}")]
    Unusable(String),
    #[error("a task was assigned the GPUs at [{assigned}], but computes on [{found}]")]
    WrongDevices { assigned: String, found: String },
    #[error("the agent reports no utilization or no memory of {0}")]
    Unmeasured(String),
    #[error("the agent reports {0} as idle while a task keeps it busy")]
    SeemsIdle(String),
    #[error("no image was tested: {0}")]
    ImageUntested(String),
    #[error("the test has failed to run in the image: {0}")]
    ImageNotRun(String),
    #[error("in the image, {0}")]
    InImage(Box<GpuProblem>),
    #[error("a task in the image lacks {0}")]
    ImageLacks(&'static str),
    #[error("the tasks of a gang cannot exchange data: {0}")]
    Unreachable(String),
    #[error("NCCL was not tested, because the tasks have no PyTorch that finds their GPUs")]
    NoCollective,
    #[error("all_reduce between the hosts fails: {0}")]
    CollectiveFailed(String),
    #[error("NCCL uses TCP, although both hosts have InfiniBand devices")]
    UnusedInfiniband,
    #[error("the host has InfiniBand or RoCE, but tasks cannot open its devices")]
    DeniedInfiniband,
    #[error("tasks may lock too little memory for InfiniBand")]
    LittleLockedMemory,
    #[error("in WSL2, only a variable separates the GPUs of different tasks")]
    SharedDevice,
}

impl GpuProblem {
    pub(super) fn severity(&self) -> Severity {
        match self {
            Self::InImage(problem) => problem.severity(),
            Self::Fake
            | Self::Untested(_)
            | Self::OutOfService(_)
            | Self::ClosedHost(_)
            | Self::NoFiles
            | Self::NoNumbers
            | Self::NoRuntime
            | Self::ImageUntested(_)
            | Self::NoCollective
            | Self::DeniedInfiniband
            | Self::LittleLockedMemory
            | Self::SharedDevice
            | Self::UnusedInfiniband => Severity::Warning,
            _ => Severity::Failed,
        }
    }

    pub(super) fn advice(&self) -> &'static str {
        match self {
            Self::Fake | Self::NoFiles | Self::NoRuntime | Self::SharedDevice => "",
            Self::DeniedInfiniband => {
                "Check the permissions of the files in /dev/infiniband, and restart the agent with --infiniband_for_teams."
            }
            Self::LittleLockedMemory => "Run the agent as root, or give its service LimitMEMLOCK=infinity.",
            Self::Untested(_) => "Run the test again when the agent is idle.",
            Self::OutOfService(_) => {
                "Return these GPUs to service as 'meseta doctor' advises, and run the test again."
            }
            Self::ClosedHost(_) => {
                "The test runs ordinary jobs, so 'meseta host list' must show the host as active. 'meseta host reactivate HOST' \
                 ends a drain."
            }
            Self::NotRun(_) => {
                "The test needs python3 on the agent, and in the --image. 'meseta logs JOB' shows the errors of its jobs."
            }
            Self::ForeignFile(_) => {
                "Run the agent as root with 'cgroups/devices' in --isolation, and list no GPU in --allowed_devices."
            }
            Self::DeniedFile(_) | Self::Unusable(_) => {
                "Check the driver, and the permissions of its files in /dev. NVIDIA's module nvidia-uvm must be loaded."
            }
            Self::NoNumbers => {
                "This is expected with several MIG instances in one task, or with MIG and no 'cgroups/devices'."
            }
            Self::Unmeasured(_) | Self::SeemsIdle(_) => {
                "Compare with nvidia-smi or rocm-smi. Until the values agree, do not let teams end jobs with idle GPUs."
            }
            Self::WrongCount { .. }
            | Self::AssignedTwice(_)
            | Self::WrongDevices { .. }
            | Self::ImageLacks(_) => {
                "Please report this as a bug, with this output and the archive from 'meseta doctor --bundle'."
            }
            Self::InImage(problem) => problem.advice(),
            Self::ImageUntested(_) | Self::ImageNotRun(_) => {
                "With --image, name an image that has python3 and that the agents can pull."
            }
            Self::Unreachable(_) => "Open all TCP ports between the hosts. NCCL chooses its own ports.",
            Self::NoCollective => "Run the test again with the --image in which you train.",
            Self::CollectiveFailed(_) | Self::UnusedInfiniband => {
                "Check that the image has libibverbs, that 'ibstat' shows active ports, and that no firewall separates the hosts. \
                 'meseta logs JOB' shows the log of NCCL."
            }
        }
    }
}

/// Returns the domain, the bus and the device. Libraries differ in leading zeros, and in the function of a partition.
fn comparable_address(address: &str) -> String {
    let (slot, _) = address.split_once('.').unwrap_or((address, ""));
    format!("{:0>10}", slot.trim_start_matches('0').to_ascii_lowercase())
}

/// NVIDIA's driver measures no utilization for a MIG instance.
fn is_mig(uuid: &str) -> bool {
    uuid.starts_with("MIG-")
}

impl GpuProbeReport {
    /// Returns the problems of a task that has requested a number of GPUs, given the agent's readings for it.
    pub(super) fn problems(&self, requested: usize, readings: &[GpuReading]) -> Vec<GpuProblem> {
        let mut problems = self.file_problems();
        problems.extend(self.is_fake.then_some(GpuProblem::Fake));
        if let Some(named) =
            [self.uuids.len(), self.numbers.len()].into_iter().find(|named| *named != requested)
        {
            problems.push(GpuProblem::WrongCount { requested, named });
        }
        if self.numbers.iter().any(|number| number.parse::<u32>().is_err()) {
            problems.push(GpuProblem::NoNumbers);
        }
        let reading_of = |uuid: &String| readings.iter().find(|reading| reading.uuid == *uuid);
        for uuid in self.uuids.iter().filter(|uuid| !is_mig(uuid)) {
            let complete = reading_of(uuid).filter(|reading| reading.memory_used_bytes.is_some());
            match complete.and_then(|reading| reading.utilization_percent) {
                None => problems.push(GpuProblem::Unmeasured(uuid.clone())),
                Some(0) if matches!(self.runtime, RuntimeResult::Addresses(_)) => {
                    problems.push(GpuProblem::SeemsIdle(uuid.clone()))
                }
                Some(_) => {}
            }
        }
        match &self.runtime {
            RuntimeResult::Missing => problems.extend((requested > 0).then_some(GpuProblem::NoRuntime)),
            RuntimeResult::Failed(error) => problems.push(GpuProblem::Unusable(error.clone())),
            // A process can use only one MIG instance.
            RuntimeResult::Addresses(_) if requested > 1 && self.uuids.iter().any(|uuid| is_mig(uuid)) => {}
            RuntimeResult::Addresses(found) => {
                let assigned = self.uuids.iter().filter_map(|uuid| reading_of(uuid)?.pci_bus_id.as_deref());
                let assigned = assigned.map(comparable_address).collect::<Vec<_>>().join(", ");
                let found =
                    found.iter().map(|address| comparable_address(address)).collect::<Vec<_>>().join(", ");
                if assigned != found {
                    problems.push(GpuProblem::WrongDevices { assigned, found });
                }
            }
        }
        problems
    }

    fn file_problems(&self) -> Vec<GpuProblem> {
        if self.is_fake && self.files.is_empty() {
            return vec![GpuProblem::NoFiles];
        }
        let denied = self.own_files.iter().filter(|path| self.files.get(*path) != Some(&true));
        let foreign = self.files.keys().filter(|path| self.files[*path] && !self.own_files.contains(path));
        denied
            .cloned()
            .map(GpuProblem::DeniedFile)
            .chain(foreign.cloned().map(GpuProblem::ForeignFile))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEALTHY: &str = r#"{"is_fake": false, "uuids": ["a"], "numbers": ["0"], "pattern": "", "own_files": ["1"],
        "files": {"0": false, "1": true}, "runtime": {"addresses": ["0000:3b:00.0"]}}"#;

    fn problems(report: &str, utilization_percent: Option<u32>) -> Vec<GpuProblem> {
        let reading = GpuReading {
            uuid: "a".to_owned(),
            pci_bus_id: Some("00000000:3B:00.0".to_owned()),
            utilization_percent,
            memory_used_bytes: Some(1),
            ..GpuReading::default()
        };
        serde_json::from_str::<GpuProbeReport>(report).unwrap().problems(1, &[reading])
    }

    #[test]
    fn image_must_have_all_that_the_host_has() {
        let on_host = TaskSurroundings {
            runtime_version: Some(12040),
            is_in_linker_cache: true,
            has_smi: true,
            infiniband_files: vec!["/dev/infiniband/uverbs0".to_owned()],
            has_user_name: true,
            ..TaskSurroundings::default()
        };
        let bare = TaskSurroundings { locked_memory_bytes: Some(8 << 20), ..TaskSurroundings::default() };
        assert_eq!(on_host.losses_against(&on_host), []);
        assert_eq!(bare.losses_against(&on_host).len(), 6);
        assert_eq!(on_host.losses_against(&bare), []);
    }

    #[test]
    fn unusable_infiniband_is_reported() {
        let mut facts =
            TaskSurroundings { locked_memory_bytes: Some(8 << 20), ..TaskSurroundings::default() };
        assert_eq!(facts.problems(), []);
        facts.has_rdma_hardware = true;
        assert_eq!(facts.problems(), [GpuProblem::DeniedInfiniband]);
        facts.infiniband_files.push("/dev/infiniband/uverbs0".to_owned());
        assert_eq!(facts.problems(), [GpuProblem::LittleLockedMemory]);
        facts.locked_memory_bytes = None;
        assert_eq!(facts.problems(), []);
    }

    #[test]
    fn tcp_is_a_problem_only_beside_infiniband() {
        let exchange = |network: &str| ExchangeResult::Connected {
            megabytes_per_second: 1,
            collective: CollectiveResult::OnGpus(network.to_owned()),
        };
        assert_eq!(exchange("Socket").problem(true), Some(GpuProblem::UnusedInfiniband));
        assert_eq!(exchange("Socket").problem(false), None);
        assert_eq!(exchange("IB").problem(true), None);
    }

    #[test]
    fn each_defect_of_a_gpu_is_found() {
        assert_eq!(problems(HEALTHY, Some(90)), []);
        assert_eq!(problems(HEALTHY, Some(0)), [GpuProblem::SeemsIdle("a".to_owned())]);
        assert_eq!(problems(HEALTHY, None), [GpuProblem::Unmeasured("a".to_owned())]);
        for (good, bad, message) in [
            (r#""0": false"#, r#""0": true"#, "can open 0"),
            (r#""1": true"#, r#""1": false"#, "cannot open 1"),
            ("3b", "5e", "at [0000:3b:00], but computes on [0000:5e:00]"),
            (r#"["0"]"#, "[]", "its variables name 0"),
            (r#""is_fake": false"#, r#""is_fake": true"#, "fakes"),
        ] {
            let found = problems(&HEALTHY.replace(good, bad), Some(90));
            assert!(found.len() == 1 && found[0].to_string().contains(message), "{found:?}");
        }
    }
}
