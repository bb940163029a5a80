//! The reasons why a task does not fit on an agent.

use api::job_file::{JobId, TaskSize};
use protocol::Scalar;
use protocol::gpus::GpuModel;

/// The reason why an instance does not fit on an agent.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Obstacle {
    /// The agent does not meet the constraint with this text.
    Constraint(String),
    /// The agent has another member of the gang.
    Member,
    /// The job's launches keep failing on the agent.
    FailedLaunches,
    /// The job exceeds a limit of the agent's partition, which this sentence names.
    PartitionLimit(String),
    /// The job uses a feature that agents of Apache Mesos lack.
    MesosAgent,
    /// The agent cannot join the network `cluster`.
    NoClusterNetwork,
    /// The agent's own address is in the range of that network.
    InClusterRange,
    /// Other agents have all subnets of that network.
    NoSubnet,
    /// The team has its share of the agent's addresses in that network.
    AddressShare,
    /// The instance's volumes are on this host, or are in use.
    Volume(String),
    /// The agent lacks the volumes that the task borrows from this job.
    Lender(JobId),
    /// The agent does not suit this job, with which the task shares a new volume.
    VolumeNeighbor(JobId),
    /// The scheduler lacks the disk profile with this name.
    DiskProfile(String),
    /// The agent lacks the CSI plugin with this name.
    DiskPlugin(String),
    /// The agent cannot reach the instance's network disk.
    DiskZone,
    /// The agent has too little of this resource.
    Resource(String),
    /// The agent's free GPUs are of other models, or are rests of shared devices.
    Gpus(GpuShortage),
    /// The agent lacks this port, or any port.
    Port(Option<u16>),
}

/// The reason why the GPUs of an agent do not suit a task, although their sum would.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum GpuShortage {
    /// The agent has only these other models.
    OtherModels(Vec<GpuModel>),
    /// Too little of the suitable models is free.
    TooFew {
        /// The most that one task could get.
        available: Scalar,
        /// Whether parts occupy some of the devices.
        is_fragmented: bool,
    },
}

impl GpuShortage {
    /// Describes the shortage for a task that needs this amount of GPUs.
    pub(crate) fn describe(&self, size: &TaskSize, amount: Scalar) -> String {
        let of_type =
            size.gpu_type.as_deref().map(|name| format!(" of the type '{name}'")).unwrap_or_default();
        let memory = size.gpu_mem.as_deref().map(|size| format!(" with {size}")).unwrap_or_default();
        let found = match self {
            Self::OtherModels(models) if models.is_empty() => "but the host reports no models".to_owned(),
            Self::OtherModels(models) => {
                let names: Vec<String> = models.iter().map(ToString::to_string).collect();
                format!("but the host has {}", names.join(" and "))
            }
            Self::TooFew { available, is_fragmented: false } => format!("{available} available"),
            Self::TooFew { available, is_fragmented: true } => {
                format!("{available} available, because other tasks use parts of the GPUs")
            }
        };
        format!("gpus: {amount}{of_type}{memory} needed, {found}")
    }
}
