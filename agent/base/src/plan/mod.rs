//! Plain values that the parts of the containerizer exchange with each other and with the agent.
//!
//! | module | contents |
//! |---|---|
//! | `container` | the container that the agent requests, and the reports about it |
//! | `launch` | the steps with which the launcher sets up a container |
//! | `usage` | the resource usage of a container |
//! | [`layout`] | names of directories and files that several parts use |

mod container;
mod launch;
pub mod layout;
mod usage;

pub use container::{ContainerEnd, ContainerReport, ContainerSpec, Found, PreparationError};
pub use launch::{
    CGROUPS, DEFAULT_PATH, ENUM_OFFSET, LaunchSpec, RLIMITS, SourceInMemory, hierarchy, outlives_agent,
};
pub use launch::{
    Capabilities, Confinement, DeviceFile, DeviceRule, ImageEdits, KernelTuning, LaunchPlan, Mount,
    NamedAccount, Namespaces, Overlay, RootFilesystem, SeccompProfile, SecretContent, UserIds, UserNamespace,
};
pub use protocol::task::Limitation;
pub use usage::{
    Consumption, DeviceIo, GpuUsage, NetworkTraffic, PacketCounters, Pids, Pressure, Stall, Throttling,
    Usage, VolumeSpace,
};
