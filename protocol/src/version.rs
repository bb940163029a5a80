//! The versions of Meseta's messages and records. `docs/internals/upgrades.md` explains how they are used.

use std::ops::RangeInclusive;

pub use libactor_codec::{HintSince, Since};
use serde::{Deserialize, Serialize};

use crate::features::MissingFeatures;
use crate::gpus::GpuStock;

/// The release of this program.
pub const RELEASE: &str = env!("CARGO_PKG_VERSION");

/// The newest protocol version that this program understands. Each addition to a message or a record raises it by one.
///
/// | version | addition |
/// |---|---|
/// | 1 to 4 | operations of the registry before the first baseline |
/// | 5 | the formats of release 0.2.0 |
/// | 6 | `NodeVersion::missing_features` |
/// | 7 | `AgentCapacity::missing_features` |
/// | 8 | `JobOrigin::Metronome`, `JobSpec::end_with_rank_0` |
/// | 9 | `VolumeSpec::profile`, `StoredRecord::Disk` |
/// | 10 | `JobRecord::disk_generations` |
/// | 11 | `LaunchPlan::runtime` |
/// | 12 | `JobSpec::workplace` |
/// | 13 | `JobSpec::streams` |
/// | 14 | `JobVersion::environment`, `StoredRecord::Environment` |
/// | 15 | `JobVersion::is_size_open` |
/// | 16 | `JobSpec::project`, and the messages for uploads |
/// | 17 | `JobSpec::results` |
/// | 18 | `JobSpec::session` |
/// | 19 | `MonitorSpec::awaits_client` |
/// | 20 | `JobSpec::steps` |
/// | 21 | `Instance::token_hash` |
/// | 22 | `QueueLimits::idle_session_secs` |
/// | 23 | `QueueLimits::idle_gpu_secs` |
/// | 24 | `JobSpec::title` |
/// | 25 | `JobSpec::queue`, arrays of gangs, the constraint `HAS`, dependencies by number |
/// | 26 | `JobVersion::job_number`, `StoredRecord::Numbers` |
/// | 27 | `Tally::cut_short` |
/// | 28 | `Instance::element` |
/// | 29 | `RecordBatch::rows` |
/// | 30 | a part of a GPU in `TaskSize::gpus` |
/// | 31 | `TaskSize::gpu_type` |
/// | 32 | `TaskSize::gpu_mem` |
/// | 33 | `NodeVersion::gpus` |
/// | 34 | `AgentCall::UpdateResources::gpus` |
/// | 35 | `AgentCapacity::gpus` |
/// | 36 | `Instance::gpus` |
/// | 37 | `LaunchPlan::device_groups` |
/// | 38 | the GPUs of a task that has survived a restore |
/// | 39 | `Assignment::order` |
/// | 40 | `JobSpec::application` |
/// | 41 | `JobSpec::every_agent` |
/// | 42 | `JobSpec::before_update` |
/// | 43 | `RestartPolicy::attempts` |
/// | 44 | `RestartPolicy::window` |
/// | 45 | `RestartPolicy::on` |
/// | 46 | `JobRecord::preparing_run` |
/// | 47 | `Retry::limit` |
/// | 48 | `CheckSpec::program` |
/// | 49 | `CheckSpec::unready_interval` |
/// | 50 | `CheckSpec::tolerated_failures` |
/// | 51 | `JobSpec::runtime`, uploaded images, the size of a tmpfs |
/// | 52 | `VolumeSpec::name` |
/// | 53 | `VolumeSpec::subpath` |
/// | 54 | `VolumeSpec::local` |
/// | 55 | `VolumeSpec::upload` |
/// | 56 | `VolumeSpec::scratch` |
/// | 57 | `VolumeSpec::no_copy` |
/// | 58 | `LaunchPlan::tuning` |
/// | 59 | `NodeVersion::network`, `AgentEvent::Directory`, and the messages and records of the network `cluster` on agents |
/// | 60 | `AgentCapacity::network` |
/// | 61 | `JobSpec::discovery`, the network `cluster`, `StoredRecord::Subnet`, `StoredRecord::VirtualAddress` |
/// | 62 | `PortSpec::loopback` |
/// | 63 | `PortSpec::on_host` |
/// | 64 | `JobSpec::files` |
/// | 65 | `JobSpec::on_change` |
/// | 66 | `TaskInfo::files`, `AgentEvent::Files` |
/// | 67 | `JobRecord::inputs` |
/// | 68 | `PortSpec::route` |
/// | 69 | `JobSpec::ingress` |
/// | 70 | `JobSpec::autoscale` |
/// | 71 | `JobRecord::scaled_to` |
/// | 72 | `CheckSpec::from_image` |
/// | 73 | `ImageCommand::health_check` |
/// | 74 | `RuntimeDefaults::healthcheck` |
pub const PROTOCOL: u32 = 74;

/// The protocol version of the oldest release that can be in one cluster with this program.
pub const OLDEST_PROTOCOL: u32 = 5;

/// The versions that a node offers when it connects to another one.
pub const PROTOCOLS: RangeInclusive<u32> = OLDEST_PROTOCOL..=PROTOCOL;

/// The protocol version of all fields that are not declared as [`Since`].
pub const BASELINE_PROTOCOL: u32 = 5;

/// Returns the oldest protocol version whose programs understand everything that is set in a value.
pub fn required_protocol(value: &impl Serialize) -> u32 {
    libactor_codec::required_version(value).max(BASELINE_PROTOCOL)
}

/// Reports whether a program with this protocol version understands a value. It inspects the value only for an older
/// program.
pub fn understands(protocol: u32, value: &impl Serialize) -> bool {
    protocol >= PROTOCOL || protocol >= required_protocol(value)
}

/// The versions of an agent's program.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeVersion {
    /// The version of Mesos whose API the agent offers.
    pub mesos: String,
    /// The release of Meseta. Absent for an agent of Apache Mesos.
    pub release: Option<String>,
    /// The newest protocol version that the agent understands.
    pub protocol: u32,
    /// The features that the agent's host or flags rule out.
    #[serde(default, skip_serializing_if = "HintSince::is_omitted")]
    pub missing_features: HintSince<6, MissingFeatures>,
    /// The agent's GPUs by model.
    #[serde(default, skip_serializing_if = "HintSince::is_omitted")]
    pub gpus: HintSince<33, Vec<GpuStock>>,
    /// Present if the agent can join the network `cluster`.
    #[serde(default, skip_serializing_if = "HintSince::is_omitted")]
    pub network: HintSince<59, Option<Box<crate::directory::NetworkAbility>>>,
}

impl NodeVersion {
    /// Describes an agent of Apache Mesos, which has none of Meseta's later additions.
    pub fn of_mesos(mesos: String) -> Self {
        Self {
            mesos,
            release: None,
            protocol: BASELINE_PROTOCOL,
            missing_features: HintSince::default(),
            gpus: HintSince::default(),
            network: HintSince::default(),
        }
    }
}

/// Describes this program, given the version of Mesos that it shows.
impl From<&str> for NodeVersion {
    fn from(mesos: &str) -> Self {
        Self {
            mesos: mesos.to_owned(),
            release: Some(RELEASE.to_owned()),
            protocol: PROTOCOL,
            missing_features: HintSince::default(),
            gpus: HintSince::default(),
            network: HintSince::default(),
        }
    }
}
