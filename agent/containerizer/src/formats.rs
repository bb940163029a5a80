//! The types of this crate that other releases read.

use std::collections::BTreeMap;

use libactor::codec::FormatList;
use protocol::TeamName;

use crate::containers::records::Line;
use crate::fetcher::job::Job;
use crate::host::account::AccountEntry;
use crate::host::sandbox_mounts::MountTable;
use crate::isolation::cgroups::cpu::CpuState;
use crate::isolation::cgroups::cpuset::CpusetState;
use crate::isolation::cgroups::devices::RequestedDevices;
use crate::isolation::cgroups::memory::LimitState;
use crate::isolation::cgroups::pids::OwnPidsLimit;
use crate::isolation::gpu::isolator::Assignment;
use crate::isolation::gpu::recovery::{SavedDevices, SavedHealth};
use crate::launch::server::ForkRequest;
use crate::plan::LaunchSpec;
use crate::provisioner::docker::daemon::DockerDaemon;
use crate::provisioner::docker::description::DockerContainer;
use crate::provisioner::image::store::catalog::StoredImage;
use crate::provisioner::network::cluster::ClusterAttachment;
use crate::provisioner::network::cluster::tunnels::TunnelPlan;
use crate::provisioner::network::container::Attachment;
use crate::provisioner::plugins::PluginMount;

/// Lists the messages and records of this crate, for the tests of compatibility.
pub fn formats(list: &mut impl FormatList) {
    crate::launch::logger::layout::formats(list);
    list.constant("socket of an executor", &crate::host::files::executor_socket());
    list.json::<Line<'static>>("container: record");
    list.json::<MountTable>("container: mounts in the sandbox");
    list.json::<LimitState>("container: limits of cgroups");
    list.json::<CpuState>("container: CPU time");
    list.json::<CpusetState>("container: cpuset");
    list.json::<OwnPidsLimit>("container: limit of processes");
    list.json::<RequestedDevices>("container: devices");
    list.json::<Assignment>("container: GPUs");
    list.json::<DockerDaemon>("container: Docker daemon");
    list.json::<Vec<Attachment>>("container: networks");
    list.json::<ClusterAttachment>("container: address in the cluster");
    list.json::<TunnelPlan>("tunnels of an agent");
    list.json::<Vec<PluginMount>>("container: volumes of plug-ins");
    list.json::<SavedDevices>("GPUs of a host");
    list.json::<SavedHealth>("health of GPUs");
    list.json::<StoredImage>("stored image");
    list.json::<BTreeMap<TeamName, u32>>("user IDs of teams");
    // A package replaces the program before the agent restarts, so an agent may start helpers of another release.
    list.json::<LaunchSpec>("input of the launcher");
    list.json::<ForkRequest>("request to the launcher");
    list.json::<AccountEntry>("account for the launcher");
    list.json::<Job>("input of the fetcher");
    list.json::<DockerContainer>("input of the proxy for Docker: container");
}
