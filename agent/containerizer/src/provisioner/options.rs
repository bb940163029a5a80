//! Applies the [`ContainerOptions`] of a task with an image.

use std::fs;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::Path;

use nix::sys::resource::Resource;
use protocol::container::image_name;
use protocol::container_options::{
    ALL_CAPABILITIES, ContainerOptions, HOST_GATEWAY, is_network_sysctl, named_capabilities,
};
use protocol::wire::v1::capability_info::Capability;

use super::admit::Provision;
use super::error::ProvisionError;
use super::image::users;
use super::network::container::ContainerNetwork;
use super::network::request::is_requested;
use super::state::Provisioner;
use crate::host::context::During;
use crate::host::{devices, rootless};
use crate::plan::{Capabilities, ContainerSpec, ENUM_OFFSET, KernelTuning, LaunchPlan, Overlay, UserIds};

/// The value of `RLIMIT_NICE` that permits every priority. Source: Linux.
const ANY_PRIORITY: u64 = 40;
/// The name server in the network `cluster`, without which a container would not find its siblings.
const CLUSTER_RESOLVER: &str = "nameserver 127.0.0.11";

pub(crate) fn capability_number(capability: Capability) -> u8 {
    (capability as i32 - ENUM_OFFSET) as u8
}

impl Provision {
    /// Checks the options against the rest of the container and this agent.
    pub(super) fn admit_options(&mut self, spec: &mut ContainerSpec) -> Result<(), ProvisionError> {
        if self.options == ContainerOptions::default() {
            return Ok(());
        }
        if self.docker.is_some() || image_name(&self.info).is_none() {
            return Err(ProvisionError::OptionsWithoutImage);
        }
        if rootless::is_active() && (self.options.privileged || !self.options.devices.is_empty()) {
            return Err(ProvisionError::PrivilegesNeedRoot);
        }
        if self.options.privileged {
            // The master has checked that the task may run as root.
            spec.user = None;
        }
        if self.options.changes_name_files() && self.info.hostname.is_none() && !is_requested(&self.info) {
            // Only a container with a name has name files of its own.
            let name = nix::unistd::gethostname().during("cannot read the host name")?;
            self.info.hostname = Some(name.to_string_lossy().into_owned());
        }
        self.is_local &= !self.has_seeds();
        Ok(())
    }

    /// Reports whether directories must be filled, for which the sandbox must exist.
    pub(crate) fn has_seeds(&self) -> bool {
        !self.options.seeds.is_empty()
    }

    /// Reports whether the command and the working directory follow Docker's rules.
    pub(super) fn follows_docker(&self) -> bool {
        self.docker_type || self.options.docker_defaults
    }

    /// Adds the groups of `group_add` to the user of an image.
    pub(super) fn add_groups(
        &self,
        spec: &ContainerSpec,
        overlay: &Overlay,
        user: &mut UserIds,
    ) -> Result<(), ProvisionError> {
        if self.options.group_add.is_empty() {
            return Ok(());
        }
        if self.first_id == 0 && super::admit::host_user(spec.user.as_deref())?.is_some() {
            return Err(ProvisionError::ImageUserWithoutNamespace);
        }
        let groups = users::read_file(&overlay.store, &overlay.layers, "etc/group")
            .during("cannot read /etc/group of the image")?;
        for name in &self.options.group_add {
            let found = users::within_range(name, users::find(&format!("0:{name}"), "", &groups));
            let (member, _) = found.map_err(|_| ProvisionError::UnknownGroup { name: name.clone() })?;
            user.groups.push(member.gid);
        }
        Ok(())
    }
}

impl Provisioner {
    /// Adds the options to the complete plan of a container with an image.
    pub(super) fn apply_options(
        &self,
        provision: &Provision,
        plan: &mut LaunchPlan,
    ) -> Result<(), ProvisionError> {
        let options = &provision.options;
        for mount in &mut plan.mounts {
            mount.maps_owners &=
                mount.source.as_ref().is_none_or(|path| !provision.unmapped_volumes.contains(path));
        }
        let is_own =
            |name: &str| if is_network_sysctl(name) { plan.network.is_some() } else { plan.namespaces.ipc };
        if let Some(name) = options.sysctls.keys().find(|name| !is_own(name)) {
            return Err(ProvisionError::HostSysctl { name: name.clone() });
        }
        plan.devices.extend(devices::requested(options)?);
        plan.tuning = KernelTuning {
            sysctls: options.sysctls.clone(),
            owns_network: provision.network_owner.is_some() && plan.network.is_some(),
            privileged: options.privileged,
            public_secrets: options.docker_defaults,
            command_is_init: options.docker_defaults && !options.init && plan.namespaces.pid,
        };
        self.change_capabilities(options, plan)
    }

    fn change_capabilities(
        &self,
        options: &ContainerOptions,
        plan: &mut LaunchPlan,
    ) -> Result<(), ProvisionError> {
        let mut added = options.added_capabilities();
        if options.privileged {
            added.extend(named_capabilities(ALL_CAPABILITIES));
        } else if plan.confinement.user_namespace.is_none() {
            added.remove(&Capability::Mknod);
        } else {
            // The kernel ignores these two in a user namespace, but limits permit the same.
            if added.contains(&Capability::IpcLock) {
                add_limit(plan, Resource::RLIMIT_MEMLOCK, None);
            }
            if added.contains(&Capability::SysNice) {
                add_limit(plan, Resource::RLIMIT_NICE, Some(ANY_PRIORITY));
            }
        }
        if let Some(allowed) = &self.config.isolation.capabilities.bounding
            && let Some(denied) =
                added.iter().find(|one| !allowed.numbers().contains(&capability_number(**one)))
        {
            return Err(ProvisionError::UnboundedCapability { name: denied.as_str_name() });
        }
        let is_root = plan.confinement.user.as_ref().is_some_and(|user| user.uid == 0);
        let Capabilities { effective, bounding } = plan.capabilities.get_or_insert_default();
        let dropped: Vec<u8> = options.dropped_capabilities().into_iter().map(capability_number).collect();
        bounding.retain(|one| !dropped.contains(one));
        bounding.extend(added.iter().copied().map(capability_number));
        if let Some(effective) = effective {
            effective.retain(|one| bounding.contains(one));
            effective.extend(added.into_iter().filter(|_| is_root).map(capability_number));
        }
        Ok(())
    }
}

/// Sets a limit of a container, unless it has its own. `None` is unlimited.
pub(super) fn add_limit(plan: &mut LaunchPlan, resource: Resource, limit: Option<u64>) {
    if plan.rlimits.iter().all(|(number, ..)| *number != resource as u32) {
        plan.rlimits.push((resource as u32, limit, limit));
    }
}

/// Adds host names and name servers to the name files in the provisioner's directory of a container.
#[expect(clippy::disallowed_methods, reason = "only the agent writes to this directory")]
pub(super) fn edit_name_files(
    options: &ContainerOptions,
    spec: &ContainerSpec,
    network: &ContainerNetwork<'_>,
    directory: &Path,
) -> io::Result<()> {
    let mut hosts = fs::read_to_string(directory.join("hosts"))?;
    for (name, address) in &options.extra_hosts {
        let address =
            if address == HOST_GATEWAY { host_address(spec, network)?.to_string() } else { address.clone() };
        hosts += &format!("{address} {name}\n");
    }
    fs::write(directory.join("hosts"), hosts)?;
    let path = directory.join("resolv.conf");
    fs::write(&path, resolver_file(options, &fs::read_to_string(&path)?))
}

/// Returns the address of the agent in the environment of an executor.
pub(super) fn agent_endpoint(environment: &[(String, String)]) -> Option<SocketAddr> {
    let (_, address) = environment.iter().rfind(|(name, _)| name == "MESOS_AGENT_ENDPOINT")?;
    address.parse().ok()
}

/// Returns the address at which a container reaches the host of its agent.
fn host_address(spec: &ContainerSpec, network: &ContainerNetwork<'_>) -> io::Result<IpAddr> {
    let agent = agent_endpoint(&spec.environment);
    let agent = agent.map_or(IpAddr::V4(Ipv4Addr::LOCALHOST), |address| address.ip());
    if !agent.is_loopback() && !agent.is_unspecified() {
        return Ok(agent);
    }
    Ok(network.gateway_to_host()?.map_or(agent, IpAddr::V4))
}

fn resolver_file(options: &ContainerOptions, original: &str) -> String {
    let stays = |line: &&str| match line.split_whitespace().next() {
        Some("nameserver") => options.dns.is_empty() || *line == CLUSTER_RESOLVER,
        Some("search" | "domain") => options.dns_search.is_empty(),
        _ => true,
    };
    let mut lines: Vec<String> = original.lines().filter(stays).map(str::to_owned).collect();
    lines.extend(options.dns.iter().map(|address| format!("nameserver {address}")));
    if !options.dns_search.is_empty() {
        lines.push(format!("search {}", options.dns_search.join(" ")));
    }
    lines.join("\n") + "\n"
}
