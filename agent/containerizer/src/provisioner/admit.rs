//! Decides what a container needs, and whether this agent can provide it.

use std::path::PathBuf;

use libactor::sync::lock;
use protocol::container::{UNPRIVILEGED_ACCOUNT, image_name, image_user};
use protocol::container_options::ContainerOptions;
use protocol::wire::v1::container_info::Type;
use protocol::wire::v1::volume::source;
use protocol::wire::v1::{ContainerInfo, Volume};
use protocol::{Carried, ContainerId, Ranges};

use super::docker::description::{self, DockerContainer};
use super::docker::native;
use super::error::ProvisionError;
use super::image::manifest::RuntimeDefaults;
use super::image::store::catalog::ImageLease;
use super::network::request::{in_place_of_host, is_requested};
use super::state::{IdMapping, Provisioner};
use crate::host::account::{Account, AccountError};
use crate::host::namespace::NOBODY;
use crate::host::{files, os, rootless};
use crate::isolation::filesystem::resolve;
use crate::plan::{ContainerSpec, LaunchPlan, SeccompProfile, UserNamespace};

/// The provisioner's part of a container that is being launched.
pub(crate) struct Provision {
    pub(super) container_id: ContainerId,
    pub(super) info: ContainerInfo,
    pub(super) options: ContainerOptions,
    /// Directories of the named volumes whose files have the IDs of the image's users already.
    pub(super) unmapped_volumes: Vec<PathBuf>,
    /// Whether the framework has requested the type DOCKER.
    pub(super) docker_type: bool,
    pub(super) docker: Option<DockerContainer>,
    /// Volumes that `filesystem/linux` does not mount.
    pub(super) volumes: Vec<Volume>,
    /// ID on the host of the user 0 of its images.
    pub(super) first_id: u32,
    /// ID of that user in the stored layers.
    pub(super) stored_first_id: u32,
    /// The first ID of the user namespace that owns the container's network, if a task may administer that.
    pub(super) network_owner: Option<u32>,
    pub(super) defaults: RuntimeDefaults,
    /// Steps to add to those of the isolators.
    pub(super) plan: LaunchPlan,
    /// The images of the volumes, and then that of the container, once they are pulled.
    pub(super) images: Vec<ImageLease>,
    /// Whether it needs nothing of other programs, which may hang: no Docker, no network and no volume.
    pub(crate) is_local: bool,
    /// Whether its network exists, because its downloads have needed that.
    pub(super) is_connected: bool,
}

impl Provision {
    /// Reports whether the agent creates a network namespace for the container.
    pub(crate) fn has_own_network(&self) -> bool {
        self.docker.is_none() && is_requested(&self.info)
    }

    pub(super) fn needs_directory(&self) -> bool {
        image_name(&self.info).is_some()
            || is_requested(&self.info)
            || self.info.hostname.is_some()
            || !self.volumes.is_empty()
    }
}

impl Provisioner {
    /// Returns whether [`Self::admit`] can be skipped for a container.
    pub(crate) fn ignores(&self, spec: &ContainerSpec) -> bool {
        spec.container.is_none()
            && !spec.needs.shares_image_user
            && !self.settings().docker_only
            && !self.settings().seccomp_for_all
            && !self.settings().networks.replaces_host
    }

    /// Returns whether [`Self::admit`] may look up a user, access a file or create a user namespace for a container.
    pub(crate) fn admission_may_block(&self, spec: &ContainerSpec) -> bool {
        let settings = self.settings();
        let needs_namespace = settings.user_namespaces != Some(false) && self.id_mapping.get().is_none();
        spec.user.is_some()
            || !spec.team.is_default()
            || needs_namespace
            || settings.seccomp_dir.is_some()
            || self.daemon.is_some()
            || spec.container.as_ref().is_some_and(|info| info.read().docker.is_some())
    }

    /// Checks a container, and leaves in `spec` what the fetcher and the isolators provide.
    pub(crate) fn admit(&self, spec: &mut ContainerSpec) -> Result<Provision, ProvisionError> {
        let mut info = spec.container.as_ref().map(Carried::read).unwrap_or_default();
        let docker_type = info.r#type() == Type::Docker && info.docker.is_some();
        let admits_teams = self.settings().docker.as_ref().is_some_and(|docker| docker.admits_teams);
        let daemon = self.daemon.clone().filter(|_| docker_type && (admits_teams || spec.team.is_default()));
        if self.settings().docker_only && !docker_type {
            return Err(ProvisionError::DockerOnly);
        }
        if daemon.is_some() && rootless::is_active() {
            return Err(ProvisionError::DockerNeedsRoot);
        }
        if docker_type && daemon.is_none() {
            native::translate(&mut info, spec)?;
        }
        // A nested container has the network of its parent.
        let is_in_host_network =
            !is_requested(&info) && daemon.is_none() && spec.container_id.parent().is_none();
        if is_in_host_network && self.settings().networks.replaces_host {
            info.network_infos = vec![in_place_of_host()];
        }
        check_ports(&info, spec)?;
        let mut plan = LaunchPlan::default();
        plan.confinement.seccomp = self.seccomp_profile(&info)?;
        let docker = daemon.map(|daemon| {
            let limits = description::limits(&spec.resources, spec.limits, &self.config.isolation.cgroups);
            self.describe(
                DockerContainer::new(
                    daemon,
                    &spec.container_id,
                    &self.host_id(spec),
                    self.directory(&spec.container_id),
                    &info,
                    limits,
                ),
                &mut info,
                spec,
            )
        });
        let docker = docker.transpose()?;
        let volumes: Vec<_> = info.volumes.extract_if(.., |volume| is_provided(volume)).collect();
        let is_local = docker.is_none() && volumes.is_empty() && !is_requested(&info);
        spec.container = Carried::new(&info);
        let mut provision = Provision {
            container_id: spec.container_id.clone(),
            info,
            options: spec.options(),
            unmapped_volumes: Vec::new(),
            docker_type,
            docker,
            volumes,
            first_id: 0,
            stored_first_id: 0,
            network_owner: None,
            defaults: RuntimeDefaults::default(),
            plan,
            images: Vec::new(),
            is_local,
            is_connected: false,
        };
        if provision.needs_directory() && !os::is_root() {
            return Err(ProvisionError::NeedsRoot);
        }
        provision.admit_options(spec)?;
        if image_name(&provision.info).is_some() {
            self.admit_image(&mut provision, spec)?;
        } else if spec.needs.shares_image_user {
            self.admit_beside_image(spec)?;
        }
        self.admit_network(&mut provision, spec)?;
        Ok(provision)
    }

    fn admit_image(&self, provision: &mut Provision, spec: &mut ContainerSpec) -> Result<(), ProvisionError> {
        let shares_processes =
            provision.info.linux_info.as_ref().is_some_and(|linux| linux.share_pid_namespace());
        if shares_processes && self.config.isolation.namespaces.no_shared_pid {
            return Err(ProvisionError::SharedPidNamespace);
        }
        provision.plan.namespaces.pid = !shares_processes;
        let is_privileged = provision.options.privileged;
        let mut mapping =
            if provision.docker.is_none() && !is_privileged { self.id_mapping()? } else { IdMapping::Off };
        if mapping != IdMapping::Off && self.needs_own_account(provision, spec)? {
            mapping = IdMapping::Off;
        }
        let command = &mut spec.executor.command;
        if let Some(user) = image_user(command).filter(|user| !user.is_empty()) {
            if mapping == IdMapping::Off && !is_privileged {
                return Err(ProvisionError::ImageUserWithoutNamespace);
            }
            command.user = Some(user.to_owned());
        }
        let Some(first_id) = self.map_account(mapping, spec)? else { return Ok(()) };
        provision.plan.confinement.user_namespace = Some(UserNamespace::New { first_id });
        provision.first_id = first_id;
        provision.stored_first_id =
            if mapping == IdMapping::SharedLayers { self.settings().first_id } else { first_id };
        Ok(())
    }

    /// Admits a container without an image that has the user of an image. Nobody has authorized the account that stands in
    /// for that user, so only a default executor gets it, which runs no command of the framework.
    fn admit_beside_image(&self, spec: &mut ContainerSpec) -> Result<(), ProvisionError> {
        if spec.executor.is_default() {
            self.map_account(self.id_mapping()?, spec)?;
        } else {
            host_user(spec.user.as_deref()).map_err(ProvisionError::ImageUserOnHost)?;
        }
        Ok(())
    }

    /// Replaces the user of a container by its account on the host. Returns the ID on the host of the user 0 of its team's
    /// images, if they have user namespaces.
    fn map_account(
        &self,
        mapping: IdMapping,
        spec: &mut ContainerSpec,
    ) -> Result<Option<u32>, ProvisionError> {
        if mapping == IdMapping::Rootless {
            // The agent's user is the only account.
            spec.user = None;
        }
        let Some(first_id) = self.first_id_of(mapping, spec)? else { return Ok(None) };
        // A user that only the image knows has no rights on the host.
        if let Some(Err(AccountError::Unknown { .. })) = spec.user.as_deref().map(Account::find) {
            spec.user = Some(if spec.team.is_default() {
                UNPRIVILEGED_ACCOUNT.to_owned()
            } else {
                Account::unnamed(first_id + NOBODY)
            });
        }
        Ok(Some(first_id))
    }

    /// Returns the start of the range of IDs that the images of a team have. May block.
    pub(crate) fn first_id_of_team(&self, team: &protocol::TeamName) -> std::io::Result<u32> {
        lock(&self.id_ranges).first_id(team).map_err(std::io::Error::other)
    }

    fn first_id_of(&self, mapping: IdMapping, spec: &ContainerSpec) -> Result<Option<u32>, ProvisionError> {
        if matches!(mapping, IdMapping::Off | IdMapping::Rootless) {
            return Ok(None);
        }
        Ok(Some(lock(&self.id_ranges).first_id(&spec.team)?))
    }

    /// Decides who owns the network. A pod creates the network that the options of its first group need.
    fn admit_network(&self, provision: &mut Provision, spec: &ContainerSpec) -> Result<(), ProvisionError> {
        let options = if spec.executor.is_default() { &spec.needs.options } else { &provision.options };
        if options.administers_network() && (is_requested(&provision.info) || spec.pod().is_some()) {
            provision.network_owner = self.first_id_of(self.id_mapping()?, spec)?;
        }
        Ok(())
    }

    /// Adds the user, and the volumes that Docker manages.
    fn describe(
        &self,
        mut container: DockerContainer,
        info: &mut ContainerInfo,
        spec: &ContainerSpec,
    ) -> Result<DockerContainer, ProvisionError> {
        let user = host_user(spec.user.as_deref())?;
        if user.is_some() {
            description::check_ordinary_user(info)?;
        }
        if user.is_some() || spec.executor.command.user.as_deref() == Some("root") {
            container.set_user(user.as_ref());
        }
        let driver = info.docker.as_ref().and_then(|docker| docker.volume_driver.as_deref());
        // Otherwise the agent must see a path of the host, to check that it has no links.
        let may_use_any_path = spec.team.is_default() && !self.config.isolation.filesystem.rejects_links;
        for volume in std::mem::take(&mut info.volumes) {
            let target = resolve(&volume.container_path, &self.settings().sandbox_directory)?;
            let is_taken = container.add_volume(&volume, &target, driver)
                || (may_use_any_path && container.add_unseen_host_path(&volume, &target)?);
            if !is_taken {
                info.volumes.push(volume);
            }
        }
        Ok(container)
    }

    fn seccomp_profile(&self, info: &ContainerInfo) -> Result<Option<SeccompProfile>, ProvisionError> {
        let requested = info.linux_info.as_ref().and_then(|linux| linux.seccomp.as_ref());
        let is_default = self.settings().seccomp_for_all || image_name(info).is_some();
        if !requested.map_or(is_default, |seccomp| !seccomp.unconfined()) {
            return Ok(None);
        }
        match requested
            .and_then(|seccomp| seccomp.profile_name.as_ref())
            .or(self.settings().seccomp_profile.as_ref())
        {
            Some(name) => Ok(Some(SeccompProfile::File(self.profile_path(name)?))),
            None => Ok(Some(SeccompProfile::Default)),
        }
    }

    #[expect(clippy::disallowed_methods, reason = "these paths belong to the host's administrator")]
    pub(super) fn profile_path(&self, name: &str) -> Result<PathBuf, ProvisionError> {
        let path = self
            .settings()
            .seccomp_dir
            .as_ref()
            .filter(|_| files::is_plain_name(name))
            .map(|directory| directory.join(name));
        path.filter(|path| path.is_file())
            .ok_or_else(|| ProvisionError::MissingProfile { name: name.to_string() })
    }
}

/// Looks up the user of a task on the host. Returns `None` for root.
pub(super) fn host_user(name: Option<&str>) -> Result<Option<Account>, AccountError> {
    name.map_or(Ok(None), Account::find)
}

/// Rejects mappings of ports that belong to other tasks, or to the host.
fn check_ports(info: &ContainerInfo, spec: &ContainerSpec) -> Result<(), ProvisionError> {
    let of_networks =
        info.network_infos.iter().flat_map(|network| &network.port_mappings).map(|one| one.host_port);
    let of_docker = info.docker.iter().flat_map(|docker| &docker.port_mappings).map(|one| one.host_port);
    let is_foreign =
        |port: &u64| !spec.resources.ranges("ports").contains(&Ranges::from_iter([(*port, *port)]));
    // Source of the sentence: Mesos.
    of_networks
        .chain(of_docker)
        .map(u64::from)
        .find(is_foreign)
        .map_or(Ok(()), |port| Err(ProvisionError::ForeignPort { port }))
}

/// Reports whether the provisioner mounts a volume, and not `filesystem/linux`.
fn is_provided(volume: &Volume) -> bool {
    let kind = volume.source.as_ref().map(|source| source.r#type());
    volume.image.is_some()
        || matches!(kind, Some(source::Type::DockerVolume | source::Type::CsiVolume | source::Type::Tmpfs))
}
