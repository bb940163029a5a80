//! The errors of isolators.

use std::io;
use std::path::PathBuf;

use super::cgroups::driver::CgroupError;
use crate::host::account::AccountError;
use crate::host::context::StepError;
use crate::host::quota::NoQuotas;
use crate::host::volumes::VolumeError;

/// A message that says which isolation failed, why, and what to do about it. Reported to the framework.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct IsolationError(pub String);

impl From<StepError> for IsolationError {
    fn from(error: StepError) -> Self {
        Self(error.to_string())
    }
}

/// Reason why this host does not support an isolator.
#[derive(Debug, thiserror::Error)]
pub enum UnsupportedError {
    #[error("the agent must be root to create namespaces")]
    NamespacesNeedRoot,
    #[error("cannot read the agent's own capabilities in /proc/self/status")]
    UnknownCapabilities,
    #[error("the agent lacks CAP_SETPCAP, which is needed to limit the capabilities of containers")]
    NoSetpcap,
    #[error("--effective_capabilities contains {name}, but --bounding_capabilities does not")]
    UnboundedCapability { name: &'static str },
    #[error("cannot list listening sockets by netlink (sock_diag) or /proc/net/tcp: {error}; mount /proc")]
    NoSocketListing { error: io::Error },
    #[error(
        "the kernel has no CFS bandwidth control (CONFIG_CFS_BANDWIDTH), which --cgroups_enable_cfs needs"
    )]
    NoCpuQuota,
    #[error("containers have no cgroups of version 2, which needs root, Linux 5.14 and --launcher=linux")]
    NoProcessCgroups,
    #[error("cannot read which CPUs are available")]
    UnknownCpus,
    #[error("--cgroups_cpuset_cpus='{text}' is not a list of available CPUs, which are {available}")]
    UnavailableCpus { available: String, text: String },
    #[error(
        "the kernel does not count the swap of cgroups ({file} is missing in {cgroup}), which --cgroups_limit_swap \
                  needs: boot with swapaccount=1, or use a kernel with CONFIG_MEMCG_SWAP"
    )]
    NoSwapAccounting { file: &'static str, cgroup: PathBuf },
    #[error("no cgroup hierarchy has the controller '{name}' (mounted: {mounted})")]
    NoController { name: &'static str, mounted: String },
    #[error("--cgroups_blkio_limits names the block device {major}:{minor}, {reason} (see lsblk)")]
    BlockDevice { major: u32, minor: u32, reason: &'static str },
    #[error("the work directory cannot have quotas: {0}")]
    Quotas(#[from] NoQuotas),
    #[error("no GPUs: {reason}")]
    NoGpus { reason: String },
    #[error("the agent must be root to mount file systems")]
    MountsNeedRoot,
    #[error(transparent)]
    Cgroup(#[from] CgroupError),
    #[error(transparent)]
    Runtime(#[from] tokio::runtime::TryCurrentError),
    #[error(transparent)]
    Step(#[from] StepError),
}

/// Reason why a volume cannot be mounted or linked.
#[derive(Debug, thiserror::Error)]
pub(crate) enum VolumeSetupError {
    #[error("host path '{path}' contains a symbolic link; name its target")]
    LinkInHostPath { path: PathBuf },
    #[error("'container_path' must be below the sandbox or the root directory")]
    MountAtRoot,
    #[error(
        "an absolute 'container_path' must exist on the agent; use a relative one to mount in the sandbox"
    )]
    MissingMountPoint,
    #[error("the value of its secret is not available; launch the task again")]
    MissingSecret,
    #[error("it has no source")]
    NoSource,
    #[error("its source has no path")]
    NoPath,
    #[error("sources of type {kind} are not supported")]
    SourceType { kind: &'static str },
    #[error("host path '{path}' must be absolute and must not contain '..'")]
    RelativeHostPath { path: String },
    #[error("sandbox path '{path}' must be relative")]
    AbsoluteSandboxPath { path: String },
    #[error("'{path}' must be a path without '..'")]
    ParentInPath { path: String },
    #[error("an agent without 'filesystem/linux' cannot make it read-only")]
    ReadOnlyLink,
    #[error("without 'filesystem/linux', 'container_path' must be a single name")]
    NestedLink,
    #[error("paths in the parent's sandbox are only supported for nested containers")]
    NoParent,
    #[error("the path must be below the parent's sandbox, and not in 'containers'")]
    OutsideParent,
    #[error(transparent)]
    Account(#[from] AccountError),
    #[error(transparent)]
    Persistent(#[from] VolumeError),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Step(#[from] StepError),
}
