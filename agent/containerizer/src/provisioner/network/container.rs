//! The network namespace of one container, with its networks and its files for name resolution.

use std::fs::{self, File, Permissions, TryLockError};
use std::io;
use std::net::Ipv4Addr;
use std::os::fd::AsFd;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use linux::if_present;
use linux::netlink::route;
use linux::netlink::shaping;
use linux::rates::ShapedRates;
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sched::{CloneFlags, unshare};
use nix::sys::statfs::{NSFS_MAGIC, fstatfs};
use protocol::container::{BRIDGE_NETWORK, CLUSTER_NETWORK, NO_NETWORK};
use protocol::directory::{ServiceMembership, container_host_name};
use protocol::wire::v1::NetworkInfo;
use protocol::{Carried, ContainerId, Resources, TeamName};
use serde::{Deserialize, Serialize};

use super::cluster::attachment;
use super::cni::{Interface, PluginChain};
use super::dns::{self, NetworkMode};
use super::error::NetworkError;
use super::nftables::IpVersion;
use super::published::PublishedAddresses;
use super::request::{describe_address, replaces_host};
use super::settings::NetworkSettings;
use super::slirp::{self, Slirp};
use super::{bridge, forwarding};
use crate::host::context::{During, StepError};
use crate::host::{files, namespace, rootless};
use crate::plan::layout::NAME_FILES;

/// The file in `/etc` that a task without an image gets if that of its host would bypass the container's name server.
pub(crate) const NAME_SOURCES: &str = "nsswitch.conf";
const RECORD: &str = "networks.json";
/// The file with the resources of a container whose ports are all mapped.
const RESOURCES: &str = "resources.json";

/// Record of one network of a container.
#[derive(Serialize, Deserialize)]
pub(crate) struct Attachment {
    pub(super) interface: String,
    /// Absent for the built-in networks.
    pub(super) plugins: Option<PluginChain>,
    /// The request with the assigned addresses, once the network is added.
    status: Option<Carried<NetworkInfo>>,
}

/// The networks of one container. All methods may block.
pub(crate) struct ContainerNetwork<'a> {
    /// ID of the container for plugins and firewall rules, which is unique on the host.
    pub(crate) container_id: &'a ContainerId,
    /// The provisioner's directory for the container.
    pub(crate) directory: &'a Path,
}

/// The team and the service for which a container joins its networks.
#[derive(Clone, Copy)]
pub(crate) struct NetworkIdentity<'a> {
    pub(crate) team: &'a TeamName,
    pub(crate) membership: &'a ServiceMembership,
}

/// The host name of a container with a network of its own.
#[derive(Clone, Copy)]
pub(crate) enum ContainerHostName<'a> {
    /// The name that the task has requested.
    Requested(&'a str),
    /// The name to use outside of the network `cluster`. In that network, the name follows from the address.
    Fallback(&'a str),
}

impl ContainerHostName<'_> {
    fn choose(self, cluster_address: Option<Ipv4Addr>) -> String {
        match self {
            Self::Requested(name) => name.to_owned(),
            Self::Fallback(name) => cluster_address.map_or_else(|| name.to_owned(), container_host_name),
        }
    }
}

/// Returns the gateway in a line of `/proc/net/route`, if that line is a default route.
fn default_gateway(line: &str) -> Option<Ipv4Addr> {
    let fields: Vec<&str> = line.split_whitespace().collect();
    let [_, "00000000", gateway, ..] = fields[..] else { return None };
    Some(Ipv4Addr::from(u32::from_str_radix(gateway, 16).ok()?.to_ne_bytes()))
}

impl ContainerNetwork<'_> {
    /// Returns the file at which the namespace is mounted.
    pub(crate) fn namespace(&self) -> PathBuf {
        self.directory.join("network")
    }

    /// Lets the namespace belong to a new user namespace with these IDs. Must precede [`Self::create`].
    pub(crate) fn create_for_users(&self, first_id: u32) -> io::Result<()> {
        namespace::create_owned_network(first_id, |process| self.retain_namespace(process))
    }

    /// Reports whether the user namespace of the agent owns the network.
    #[expect(clippy::disallowed_methods, reason = "only the agent and the kernel control these paths")]
    pub(crate) fn belongs_to_agent(&self) -> io::Result<bool> {
        let owner = crate::host::syscalls::owner_of_namespace(File::open(self.namespace())?.as_fd())?;
        Ok(File::from(owner).metadata()?.ino() == fs::metadata("/proc/self/ns/user")?.ino())
    }

    /// Mounts the namespace of the process with this directory in `/proc`.
    #[expect(clippy::disallowed_methods, reason = "only the agent writes to this directory")]
    fn retain_namespace(&self, process: &str) -> io::Result<()> {
        File::create(self.namespace())?;
        let source = format!("{process}/ns/net");
        Ok(mount(Some(source.as_str()), &self.namespace(), None::<&str>, MsFlags::MS_BIND, None::<&str>)?)
    }

    #[expect(clippy::disallowed_methods, reason = "only the agent writes to this directory")]
    fn create_namespace(&self) -> io::Result<File> {
        if !self.namespace().exists() {
            namespace::on_own_thread(|| {
                unshare(CloneFlags::CLONE_NEWNET)?;
                self.retain_namespace("/proc/thread-self")
            })?;
        }
        namespace::in_namespace(&File::open(self.namespace())?, || {
            route::set_up("lo")?;
            // Capabilities in a user namespace usually do not apply to this network.
            fs::write("/proc/sys/net/ipv4/ip_unprivileged_port_start", "0")?;
            let last_group = if rootless::is_active() { 0 } else { i32::MAX };
            fs::write("/proc/sys/net/ipv4/ping_group_range", format!("0 {last_group}"))?;
            Ok(())
        })?;
        File::open(self.namespace())
    }

    /// Creates the namespace, adds the networks, and writes the [`NAME_FILES`]. [`Self::remove`] must follow, also on an error.
    pub(crate) fn create(
        &self,
        settings: &NetworkSettings,
        identity: NetworkIdentity<'_>,
        requests: &[NetworkInfo],
        hostname: ContainerHostName<'_>,
    ) -> Result<(), StepError> {
        let namespace = self.create_namespace().during("cannot create a network namespace")?;
        let mut attachments = Vec::new();
        for request in requests.iter().filter(|request| request.name() != NO_NETWORK) {
            self.add(settings, identity, &namespace, request, &mut attachments)
                .during(format_args!("cannot join the network '{}'", request.name()))?;
        }
        let of_plugins = attachments.iter().filter_map(|one| one.plugins.as_ref()?.resolver());
        let defaults = requests
            .iter()
            .filter_map(|request| settings.dns.find(NetworkMode::Cni, request.name()).cloned());
        let resolver = of_plugins.chain(defaults).find(|resolver| !resolver.nameservers.is_empty());
        let address = attachments
            .iter()
            .find_map(|one| one.status.as_ref()?.read().ip_addresses.first()?.ip_address.clone());
        let is_in_cluster = requests.iter().any(|request| request.name() == CLUSTER_NETWORK);
        let hostname =
            hostname.choose(address.as_ref().filter(|_| is_in_cluster).and_then(|text| text.parse().ok()));
        let hosts = format!(
            "127.0.0.1 localhost\n::1 localhost\n{} {hostname}\n",
            address.as_deref().unwrap_or("127.0.1.1")
        );
        let resolver = if is_in_cluster {
            if let Some(sources) = dns::sources_without_resolved() {
                self.write_name_file(NAME_SOURCES, &sources)?;
            }
            dns::of_cluster(resolver)
        } else {
            resolver.map_or_else(dns::of_host, |resolver| resolver.to_file())
        };
        self.write_name_files([hosts, format!("{hostname}\n"), resolver])
    }

    /// Maps the ports and limits the bandwidth: after [`Self::create`], and when the resources of the container change.
    #[expect(clippy::disallowed_methods, reason = "only the agent writes to this directory")]
    pub(crate) fn apply_resources(
        &self,
        settings: &NetworkSettings,
        resources: &Resources,
    ) -> Result<(), StepError> {
        const SHAPING_FAILED: &str = "cannot limit the bandwidth (with the kernel's sch_tbf, sch_ingress, cls_u32, act_mirred and ifb)";
        for Attachment { interface, plugins, status } in self.attachments()? {
            if let Some(added) = status.filter(|_| plugins.is_none()) {
                let added = added.read();
                let _lock = self.lock_ports().during("cannot lock the ports")?;
                if replaces_host(&added) {
                    files::write_json(&self.directory.join(RESOURCES), resources)
                        .during("cannot record the ports")?;
                }
                bridge::map_ports(self.container_id, &added, resources, settings.published_on)
                    .during("cannot map the ports")?;
            }
            let limit = || {
                if let Some(limit) = settings.egress {
                    shaping::limit_sending(&interface, limit.bucket(resources))?;
                }
                settings
                    .ingress
                    .map_or(Ok(()), |limit| shaping::limit_receiving(&interface, limit.bucket(resources)))
            };
            if settings.limits_bandwidth() {
                File::open(self.namespace())
                    .and_then(|own| namespace::in_namespace(&own, limit))
                    .during(SHAPING_FAILED)?;
            }
        }
        Ok(())
    }

    /// Keeps [`Self::restore_ports`] from undoing a change of the mapped ports. Returns `None` if the container has no directory.
    #[expect(clippy::disallowed_methods, reason = "only the agent writes to this directory")]
    fn lock_ports(&self) -> io::Result<Option<File>> {
        let directory = if_present(File::open(self.directory))?;
        directory.as_ref().map(File::lock).transpose()?;
        Ok(directory)
    }

    /// Maps the ports again if another program has removed their rules. Skips a container that is being changed or removed.
    #[expect(clippy::disallowed_methods, reason = "only the agent writes to this directory")]
    pub(crate) fn restore_ports(&self, published_on: PublishedAddresses) -> io::Result<()> {
        let Some(directory) = if_present(File::open(self.directory))? else { return Ok(()) };
        match directory.try_lock() {
            Err(TryLockError::WouldBlock) => return Ok(()),
            locked => locked?,
        }
        if self.mounted_namespace().is_none() {
            return Ok(());
        }
        let resources = files::read_optional(&self.directory.join(RESOURCES))?.unwrap_or_else(Resources::new);
        for Attachment { plugins, status, .. } in self.attachments()? {
            if let Some(added) = status.filter(|_| plugins.is_none()) {
                bridge::restore_ports(self.container_id, &added.read(), &resources, published_on)?;
            }
        }
        Ok(())
    }

    /// Returns the limits of bandwidth that are in effect. Fails if the container has no namespace.
    #[expect(clippy::disallowed_methods, reason = "only the agent writes to this directory")]
    pub(crate) fn rates(&self) -> io::Result<ShapedRates> {
        namespace::in_namespace(&File::open(self.namespace())?, shaping::rates)
    }

    /// Returns the address that leads from the namespace to the host. Returns `None` without a namespace or a default route.
    #[expect(clippy::disallowed_methods, reason = "the kernel controls these paths")]
    pub(crate) fn gateway_to_host(&self) -> io::Result<Option<Ipv4Addr>> {
        let Some(own) = self.mounted_namespace() else { return Ok(None) };
        if rootless::is_active() {
            return Ok(Some(slirp::HOST_LOOPBACK));
        }
        let routes = namespace::in_namespace(&own, || fs::read_to_string("/proc/thread-self/net/route"))?;
        Ok(routes.lines().find_map(default_gateway))
    }

    /// Replaces [`Self::create`] in an agent without root. On the bridge, the container has no address that others can reach.
    pub(crate) fn create_without_root(
        &self,
        settings: &NetworkSettings,
        identity: NetworkIdentity<'_>,
        requests: &[NetworkInfo],
        hostname: ContainerHostName<'_>,
    ) -> Result<Option<Slirp>, StepError> {
        if let Some(hub) = &settings.hub
            && let [request] = requests
            && request.name() == CLUSTER_NETWORK
        {
            hub.connect(settings)?;
            // Only slirp4netns, which listens on the published addresses, leads into the hub.
            let inside = NetworkSettings { published_on: PublishedAddresses::All, ..settings.clone() };
            hub.enter(|| {
                self.create(settings, identity, requests, hostname)?;
                self.apply_resources(&inside, &Resources::new())
            })?;
            return hub.forward(settings, request).map(|()| None);
        }
        self.create_namespace().during("cannot create a network namespace")?;
        let hostname = hostname.choose(None);
        let hosts = format!("127.0.0.1 localhost\n::1 localhost\n127.0.1.1 {hostname}\n");
        self.write_name_files([hosts, format!("{hostname}\n"), slirp::RESOLVER.to_owned()])?;
        let names_address =
            |request: &NetworkInfo| request.ip_addresses.iter().any(|one| one.ip_address.is_some());
        match requests {
            [request] if request.name() == NO_NETWORK => Ok(None),
            [request] if request.name() == BRIDGE_NETWORK && !names_address(request) => {
                let status = Carried::new(&NetworkInfo { ip_addresses: Vec::new(), ..request.clone() });
                let attachment = Attachment { interface: "eth0".to_owned(), plugins: None, status };
                files::write_json(&self.directory.join(RECORD), &[attachment])
                    .during("cannot record the network")?;
                Slirp::start(settings, self.directory, &self.namespace(), request).map(Some)
            }
            _ => Err(io::Error::other("use one of cluster, bridge, none and host"))
                .during("CNI networks and fixed addresses need root"),
        }
    }

    /// Writes the [`NAME_FILES`] of a container that has a name of its own in the network of the host.
    #[expect(clippy::disallowed_methods, reason = "these paths belong to the host's administrator")]
    pub(crate) fn rename(&self, hostname: &str) -> Result<(), StepError> {
        let [hosts, resolver] =
            ["/etc/hosts", "/etc/resolv.conf"].map(|path| fs::read_to_string(path).unwrap_or_default());
        self.write_name_files([format!("{hosts}\n127.0.1.1 {hostname}\n"), format!("{hostname}\n"), resolver])
    }

    /// Copies the name files of a pod. Returns its host name.
    #[expect(clippy::disallowed_methods, reason = "only the agent writes to this directory")]
    pub(crate) fn copy_name_files(&self, pod: &ContainerNetwork<'_>) -> Result<String, StepError> {
        let [hosts, hostname, resolver] = NAME_FILES.map(|name| {
            fs::read_to_string(pod.directory.join(name))
                .during(format_args!("cannot read /etc/{name} of the pod"))
        });
        let hostname = hostname?;
        self.write_name_files([hosts?, hostname.clone(), resolver?])?;
        Ok(hostname.trim_end().to_owned())
    }

    /// Returns the host name that the container got with its network.
    #[expect(clippy::disallowed_methods, reason = "only the agent writes to this directory")]
    pub(crate) fn hostname(&self) -> Result<String, StepError> {
        let line = fs::read_to_string(self.directory.join("hostname")).during("cannot read /etc/hostname")?;
        Ok(line.trim_end().to_owned())
    }

    fn write_name_files(&self, contents: [String; 3]) -> Result<(), StepError> {
        NAME_FILES.iter().zip(contents).try_for_each(|(name, content)| self.write_name_file(name, &content))
    }

    #[expect(clippy::disallowed_methods, reason = "only the agent writes to this directory")]
    fn write_name_file(&self, name: &str, content: &str) -> Result<(), StepError> {
        let path = self.directory.join(name);
        fs::write(&path, content)
            .and_then(|()| fs::set_permissions(&path, Permissions::from_mode(0o644)))
            .during(format_args!("cannot write /etc/{name}"))
    }

    fn add(
        &self,
        settings: &NetworkSettings,
        identity: NetworkIdentity<'_>,
        namespace: &File,
        request: &NetworkInfo,
        all: &mut Vec<Attachment>,
    ) -> Result<(), NetworkError> {
        let is_built_in = replaces_host(request) || request.name() == CLUSTER_NETWORK;
        let plugins = if is_built_in { None } else { PluginChain::find(settings, request)? };
        if plugins.is_none() && !is_built_in && request.name() != BRIDGE_NETWORK {
            return Err(NetworkError::Unknown);
        }
        let record = |all: &Vec<Attachment>| {
            files::write_json(&self.directory.join(RECORD), all).during("cannot record it")
        };
        let index = all.len();
        let Self { container_id, directory } = self;
        all.push(Attachment { interface: format!("eth{index}"), plugins, status: None });
        record(all)?;
        let Attachment { interface: name, plugins, status } = &mut all[index];
        if plugins.is_some() {
            // A plugin would switch forwarding on for all packets.
            forwarding::enable(IpVersion::V4).during("cannot switch forwarding on")?;
        }
        let addresses = match plugins {
            Some(plugins) => plugins
                .add(&Interface { container_id, name, namespace: &self.namespace(), directory })
                .map(|()| plugins.addresses())?,
            None if request.name() == CLUSTER_NETWORK => {
                vec![attachment::attach(self, settings, identity, namespace, name, request)?.into()]
            }
            None => bridge::add(settings, identity.team, namespace, name, request)?,
        };
        *status = Carried::new(&NetworkInfo {
            ip_addresses: addresses.iter().copied().map(describe_address).collect(),
            ..request.clone()
        });
        record(all)?;
        let mut wanted = request.ip_addresses.iter().filter_map(|one| one.ip_address().parse().ok());
        wanted
            .find(|address| !addresses.contains(address))
            .map_or(Ok(()), |address| Err(NetworkError::NotAssigned { address }))
    }

    fn attachments(&self) -> Result<Vec<Attachment>, StepError> {
        Ok(files::read_optional(&self.directory.join(RECORD))
            .during("cannot read the record of its networks")?
            .unwrap_or_default())
    }

    /// Returns the networks with their addresses. Empty for the network of the host.
    #[expect(clippy::disallowed_methods, reason = "only the agent writes to this directory")]
    pub(crate) fn status(&self) -> Result<Vec<NetworkInfo>, StepError> {
        let mut all: Vec<_> =
            self.attachments()?.iter().filter_map(|one| one.status.as_ref()).map(Carried::read).collect();
        if all.is_empty() && self.namespace().exists() {
            all.push(NetworkInfo { name: Some(NO_NETWORK.into()), ..Default::default() });
        }
        Ok(all)
    }

    /// Opens the namespace, if it exists. After a reboot, only the mount point is left.
    #[expect(clippy::disallowed_methods, reason = "only the agent writes to this directory")]
    pub(crate) fn mounted_namespace(&self) -> Option<File> {
        File::open(self.namespace())
            .ok()
            .filter(|file| fstatfs(file).is_ok_and(|found| found.filesystem_type() == NSFS_MAGIC))
    }

    /// Disconnects a container of an agent without root, if it is in the network `cluster`.
    fn leave_hub(
        &self,
        settings: &NetworkSettings,
        namespace: Option<&File>,
        interface: &str,
        added: Option<NetworkInfo>,
    ) -> Result<(), NetworkError> {
        // A container of an earlier process has lost its namespace, and its hub too.
        let Some(hub) = settings.hub.as_ref().filter(|_| namespace.is_some()) else { return Ok(()) };
        let Some(added) = added.filter(|added| added.name() == CLUSTER_NETWORK) else { return Ok(()) };
        hub.release(settings, &added).during("cannot free its ports")?;
        let leave = || bridge::remove(self.container_id, namespace, interface, Some(&added));
        Ok(hub.enter(|| leave().during("cannot leave the network"))?)
    }

    /// Removes the networks and the namespace, as far as they exist.
    pub(crate) fn remove(&self, settings: &NetworkSettings) -> Result<(), NetworkError> {
        let Self { container_id, directory } = self;
        let _lock = self.lock_ports().during("cannot lock the ports")?;
        attachment::detach(self, settings)?;
        let attachments = self.attachments()?;
        // A container in the network of the host must not wait for the book of addresses.
        let cluster_address = attachments.first().and_then(|_| attachment::held_address(self, settings));
        let mounted = self.mounted_namespace();
        let namespace = &if mounted.is_some() { self.namespace() } else { PathBuf::new() };
        let mut outcome = Ok(());
        for Attachment { interface: name, plugins, status } in attachments.iter().rev() {
            outcome = outcome.and(match plugins {
                Some(plugins) => plugins
                    .delete(&Interface { container_id, name, namespace, directory })
                    .map_err(NetworkError::from),
                None if rootless::is_active() => {
                    self.leave_hub(settings, mounted.as_ref(), name, status.as_ref().map(Carried::read))
                }
                None => {
                    let added = status.as_ref().map(Carried::read);
                    // Only the first interface can be in the network `cluster`.
                    let discarded = cluster_address.filter(|_| name == attachment::INTERFACE);
                    let link_owner = mounted.as_ref().filter(|_| discarded.is_none());
                    bridge::remove(container_id, link_owner, name, added.as_ref())
                        .and_then(|()| {
                            discarded.map_or(Ok(()), |address| attachment::discard_link(address, settings))
                        })
                        .during("cannot leave the network")
                        .map_err(NetworkError::from)
                }
            });
        }
        outcome?;
        if let Some(address) = cluster_address {
            attachment::release(address, settings);
        }
        if mounted.is_some() {
            umount2(namespace, MntFlags::MNT_DETACH).during("cannot remove the network namespace")?;
        }
        Ok(())
    }
}
