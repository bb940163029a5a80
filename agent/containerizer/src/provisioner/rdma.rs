//! InfiniBand and other networks with remote direct memory access (RDMA). Without them, NCCL and MPI silently use TCP.
//!
//! An image on the network of its host gets what every user of that host has. Other images get nothing, because RDMA
//! bypasses the filters that isolate their networks. For the same reason, teams get the devices only with
//! `--infiniband_for_teams`. An empty directory hides them from tasks without an image.

use std::io;
use std::path::Path;
use std::sync::Once;

use nix::sys::resource::{RLIM_INFINITY, Resource, getrlimit};
use protocol::container::HOST_NETWORK;
use protocol::wire::v1::capability_info::Capability;

use super::docker::native;
use super::options::{add_limit, capability_number};
use super::state::Provisioner;
use crate::host::context::{During, StepError};
use crate::host::{devices, files, rootless, syscalls};
use crate::plan::{ContainerSpec, DeviceFile, LaunchPlan, Mount};

const DIRECTORY: &str = "/dev/infiniband";

/// The warning about the first task that has not got the devices.
static WITHHELD: Once = Once::new();

/// The limits that apply to the locked memory of a container, besides its own.
#[derive(Clone, Copy)]
pub(crate) struct MemoryBounds<'a> {
    /// Whether a cgroup limits all memory of the container.
    pub(crate) has_cgroup: bool,
    /// The plan of the container around this one.
    pub(crate) parent: Option<&'a LaunchPlan>,
}

impl Provisioner {
    /// Gives a container the host's devices for RDMA, and the locked memory that they need. May block.
    pub(crate) fn add_rdma(
        &self,
        spec: &ContainerSpec,
        bounds: MemoryBounds<'_>,
        plan: &mut LaunchPlan,
    ) -> Result<(), StepError> {
        let directory = self.config.isolation.gpu.on_host(DIRECTORY);
        let found = public_devices(&directory).during("cannot list the devices for InfiniBand")?;
        if !found.is_empty() && !spec.team.is_default() && !self.settings().shares_rdma {
            WITHHELD.call_once(|| {
                tracing::warn!("the tasks of teams get no InfiniBand without --infiniband_for_teams")
            });
            if !spec.has_image() && rootless::is_root_of_host() {
                plan.mounts.push(Mount {
                    source: Some("tmpfs".into()),
                    target: directory,
                    kind: Some("tmpfs".to_owned()),
                    options: "nosuid,nodev,mode=755".to_owned(),
                    ..Mount::default()
                });
            }
            return Ok(());
        }
        if found.is_empty() || !self.uses_host_network(spec) {
            return Ok(());
        }
        if spec.has_image() {
            // Neither gVisor nor an agent without root can provide device files.
            if self.settings().oci_runtime.is_some() || rootless::is_active() {
                return Ok(());
            }
            plan.devices.extend(found);
        }
        let is_memory_lock = |(number, ..): &&(u32, _, _)| *number == Resource::RLIMIT_MEMLOCK as u32;
        if !plan.rlimits.iter().any(|limit| is_memory_lock(&limit)) {
            plan.rlimits.extend(bounds.parent.and_then(|parent| parent.rlimits.iter().find(is_memory_lock)));
        }
        let limit = highest_memory_lock(bounds).during("cannot read the agent's limit for locked memory")?;
        // The cgroup of a task with a limit of its own allows more than the task has requested.
        let requested =
            spec.limits.mem.map(|_| (spec.resources.mem().millis() / 1000).saturating_mul(1 << 20));
        add_limit(plan, Resource::RLIMIT_MEMLOCK, limit.or(requested));
        Ok(())
    }

    /// Reports whether a container that has been provided shares the network of its host.
    pub(crate) fn uses_host_network(&self, spec: &ContainerSpec) -> bool {
        let info = spec.container.as_ref().map(protocol::Carried::read).unwrap_or_default();
        let is_in_other_docker_network = info.docker.as_ref().is_some_and(|docker| {
            let mut modes =
                docker.parameters.iter().filter(|one| ["net", "network"].contains(&one.key.as_str()));
            native::network(&info).name() != HOST_NETWORK || modes.any(|mode| mode.value != HOST_NETWORK)
        });
        !is_in_other_docker_network && self.network_around(&spec.container_id).is_none()
    }
}

/// Returns the device files that every user may open. Those for managing the fabric are usually not among them.
fn public_devices(directory: &Path) -> io::Result<Vec<DeviceFile>> {
    let mut found = Vec::new();
    for name in files::names(directory)? {
        let device = devices::inspect(&directory.join(&name), Path::new(DIRECTORY).join(&name))?;
        found.extend(device.filter(|device| device.is_open_to_all).map(|device| device.file));
    }
    Ok(found)
}

/// Returns the highest limit for locked memory that the agent can set, in bytes. `None` is unlimited. It exceeds the
/// agent's own limit only if a cgroup keeps the container from locking all memory of the host.
fn highest_memory_lock(bounds: MemoryBounds<'_>) -> io::Result<Option<u64>> {
    let can_raise =
        syscalls::permitted_capabilities()? & 1 << capability_number(Capability::SysResource) != 0;
    let (_, hard) = getrlimit(Resource::RLIMIT_MEMLOCK)?;
    let is_unlimited =
        hard == RLIM_INFINITY || (bounds.has_cgroup && can_raise && rootless::is_root_of_host());
    Ok((!is_unlimited).then_some(hard))
}
