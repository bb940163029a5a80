//! Pulls the images of a container, adds its networks, and mounts its volumes.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use protocol::container::{ResolvedImage, has_movable_tag, image_name};
use protocol::container_options::{ContainerOptions, data_directory};
use protocol::wire::v1::Volume;
use protocol::wire::v1::volume::{Mode, source};
use protocol::{CommandInfo, ContainerId};
use tokio::sync::watch;

use super::admit::{Provision, host_user};
use super::docker::daemon::{DockerDaemon, PullPolicy, container_name};
use super::error::ProvisionError;
use super::image::copy::copy_layers;
use super::image::digest::Digest;
use super::image::manifest::RuntimeDefaults;
use super::image::progress::PullProgress;
use super::image::reach::check_registry_of;
use super::image::settings::ImageBackend;
use super::image::store::catalog::ImageLease;
use super::image::store::directory::EMPTY_LAYER;
use super::image::upload::UploadedImage;
use super::image::users;
use super::network::container::{ContainerHostName, ContainerNetwork, NAME_SOURCES, NetworkIdentity};
use super::network::request::is_requested;
use super::options::edit_name_files;
use super::state::{DISK_FILE, DOCKER_FILE, HOST_ID_FILE, Holdings, Provisioner};
use crate::fetcher::UploadSource;
use crate::host::context::During;
use crate::host::namespace::NOBODY;
use crate::host::threads::on_thread;
use crate::host::{files, rootless, volumes};
use crate::isolation::filesystem::mount_point;
use crate::isolation::isolator::NewContainer;
use crate::plan::layout::{NAME_FILES, directories};
use crate::plan::{ContainerSpec, LaunchPlan, Mount, NamedAccount, Overlay, RootFilesystem, UserIds};

/// The state of the pulls of a container.
#[derive(Clone, Debug, Default)]
pub(crate) struct PullReport {
    /// The progress, for users.
    pub(crate) message: String,
    /// The build of the container's own image, as soon as that is known.
    pub(crate) image: Option<ResolvedImage>,
}

/// Refuses a container that would lose the data in a `VOLUME` of its pulled image, and adds these directories to the report.
fn require_image_volumes(
    provision: &Provision,
    spec: &ContainerSpec,
    progress: &watch::Sender<PullReport>,
) -> Result<(), ProvisionError> {
    let Some(name) = image_name(&provision.info).filter(|_| spec.needs.requires_image_volumes) else {
        return Ok(());
    };
    let Some(root) = provision.images.last() else { return Ok(()) };
    let is_mounted = |directory: &String| {
        let mut volumes = provision.info.volumes.iter().chain(&provision.volumes);
        volumes.any(|volume| Path::new(directory).starts_with(&volume.container_path))
    };
    let declared = root.image.defaults.volumes.iter().flatten().filter_map(|(path, _)| data_directory(path));
    let directories: Vec<String> = declared.filter(|directory| !is_mounted(directory)).collect();
    if directories.is_empty() {
        return Ok(());
    }
    progress.send_modify(|report| {
        let image = report.image.get_or_insert_default();
        name.clone_into(&mut image.name);
        image.unmounted_volumes.clone_from(&directories);
    });
    Err(ProvisionError::UnmountedVolumes { directories })
}

impl Provisioner {
    /// Pulls the images of the volumes, and then that of the container. Cancel safe.
    pub(crate) async fn pull(
        &self,
        provision: &mut Provision,
        spec: &ContainerSpec,
        uploads: &UploadSource,
        progress: watch::Sender<PullReport>,
    ) -> Result<(), ProvisionError> {
        let reporter = |name: &str| {
            let name = name.to_owned();
            let progress = progress.clone();
            move |state: String| {
                progress.send_modify(|report| report.message = format!("Pulling image '{name}': {state}"));
                !progress.is_closed()
            }
        };
        let root_name = image_name(&provision.info).map(str::to_owned);
        let resolve = |name: &str, digest: Option<Digest>| {
            if root_name.as_deref() == Some(name) && has_movable_tag(name) {
                let image = digest.map(|digest| ResolvedImage {
                    name: name.to_owned(),
                    digest: digest.to_string(),
                    ..ResolvedImage::default()
                });
                progress.send_modify(|report| report.image = image);
            }
        };
        let mut root = provision.info.mesos.as_ref().and_then(|mesos| mesos.image.clone());
        let login = if provision.docker_type { self.fetched_login(spec)? } else { None };
        if provision.docker_type
            && let Some(daemon) = self.daemon.clone()
            && let Some(docker) = provision.info.docker.clone()
        {
            let logins = self.settings().images.logins.with(login.as_ref().map(String::as_bytes))?;
            let name = docker.image.clone();
            let report = reporter(&name);
            let policy = pull_policy(docker.force_pull_image(), spec);
            let settings = self.settings().images.clone();
            let team = spec.team.clone();
            let pull = move || {
                check_registry_of(&docker.image, &team, &settings)
                    .and_then(|()| daemon.pull(&docker.image, policy, &logins, report))
                    .during(format_args!("Docker cannot pull the image '{}'", docker.image))
            };
            let image = on_thread(pull).await?;
            resolve(&name, image.digest);
            provision.defaults = image.defaults;
            root = None;
        }
        if let (Some(login), Some(docker)) = (login, root.as_mut().and_then(|image| image.docker.as_mut())) {
            docker.config.get_or_insert_default().value.get_or_insert_default().data = login.into();
        }
        let images: Vec<_> =
            provision.volumes.iter().filter_map(|volume| volume.image.clone()).chain(root).collect();
        for image in images {
            if !self.settings().provides_images {
                return Err(ProvisionError::NoImageProvider);
            }
            let name = image.docker.as_ref().map_or("", |docker| &docker.name);
            let report = reporter(name);
            let follow = |pull: &PullProgress| {
                report(pull.describe());
                resolve(name, pull.digest());
            };
            let upload = UploadedImage::named(name, &spec.team, uploads);
            let lease = self.store.get(&image, spec, provision.stored_first_id, upload, follow).await;
            let lease = lease.map_err(|cause| ProvisionError::Pull { name: name.to_owned(), cause })?;
            resolve(name, lease.image.digest.clone());
            // A copy takes too long for the threads that fork containers.
            provision.is_local &= lease.image.backend() == ImageBackend::Overlay;
            provision.images.push(lease);
        }
        require_image_volumes(provision, spec, &progress)
    }

    /// Returns the Docker configuration that the fetcher has put into the sandbox. Source: Mesos.
    fn fetched_login(&self, spec: &ContainerSpec) -> Result<Option<String>, ProvisionError> {
        for name in [".docker/config.json", ".dockercfg"]
            .into_iter()
            .filter(|_| !spec.executor.command.uris.is_empty())
        {
            let text = users::read_file(&self.config.work_dir.join(&spec.sandbox), &[String::new()], name)
                .during(format_args!("cannot read {name}"))?;
            if !text.is_empty() {
                return Ok(Some(text));
            }
        }
        Ok(None)
    }

    /// Calls [`Self::provide`] on a thread of its own. Not cancel safe: the release must not overtake it.
    pub(crate) async fn provide_on_thread(
        self: Arc<Self>,
        mut provision: Provision,
        mut spec: ContainerSpec,
    ) -> Result<(Provision, ContainerSpec), ProvisionError> {
        on_thread(move || self.provide(&mut provision, &mut spec).map(|()| (provision, spec))).await
    }

    /// Creates the network of a container ahead of [`Self::provide`]. May block, and hang.
    pub(crate) fn connect(
        &self,
        provision: &mut Provision,
        spec: &ContainerSpec,
    ) -> Result<(), ProvisionError> {
        self.record(provision, spec)?;
        provision.is_connected = true;
        self.add_network(provision, spec, &self.host_id(spec), &self.directory(&spec.container_id))
    }

    /// Returns the network namespace of a container, or else that of the nearest container around it. May block.
    pub(crate) fn network_around(&self, container_id: &ContainerId) -> Option<PathBuf> {
        std::iter::successors(Some(container_id.clone()), ContainerId::parent).find_map(|id| {
            let network = ContainerNetwork { container_id: &id, directory: &self.directory(&id) };
            network.mounted_namespace().map(|_| network.namespace())
        })
    }

    /// Creates the directory of a container, so that it will be released.
    fn record(&self, provision: &Provision, spec: &ContainerSpec) -> Result<(), ProvisionError> {
        let docker = self.daemon.clone().filter(|_| provision.docker.is_some());
        let held = Holdings { is_local: provision.is_local, docker: docker.clone(), ..Holdings::default() };
        self.containers().insert(spec.container_id.clone(), held);
        let host_id = self.host_id(spec);
        let other_id = Some(&host_id).filter(|id| **id != spec.container_id);
        let directory = self.directory(&spec.container_id);
        Ok(create_directory(&directory, other_id, docker.as_ref()).during("cannot record the container")?)
    }

    /// Creates everything that [`Self::release`] removes. May block, and hang unless the container is local.
    pub(crate) fn provide(
        &self,
        provision: &mut Provision,
        spec: &mut ContainerSpec,
    ) -> Result<(), ProvisionError> {
        if !provision.needs_directory() {
            return Ok(());
        }
        let images = std::mem::take(&mut provision.images);
        let directory = self.directory(&spec.container_id);
        let host_id = self.host_id(spec);
        if !provision.is_connected {
            self.record(provision, spec)?;
        }
        self.containers().entry(spec.container_id.clone()).or_default().images.clone_from(&images);
        let mut images = images.iter();
        for volume in std::mem::take(&mut provision.volumes) {
            let image = volume.image.as_ref().and_then(|_| images.next());
            self.add_volume(provision, spec, &volume, image)
                .during(format_args!("cannot provide the volume '{}'", volume.container_path))?;
        }
        if provision.first_id != 0 {
            for (volume, directory) in
                volumes::all(&self.config.work_dir, &spec.resources).filter(|(volume, _)| !volume.shared)
            {
                directory.move_to_range(self.settings().first_id, provision.first_id).during(
                    format_args!("cannot change the owners in the persistent volume '{}'", volume.id),
                )?;
            }
        }
        let home = images.next().map(|image| self.add_root(provision, spec, image)).transpose()?;
        self.seed_volumes(provision, spec)?;
        if image_name(&provision.info).is_some() {
            self.set_environment(spec, &provision.defaults, home);
        }
        if provision.docker.is_none() {
            if !provision.is_connected {
                self.add_network(provision, spec, &host_id, &directory)?;
            }
            mount_name_files(&mut provision.plan, &directory);
            return Ok(());
        }
        if let Some(container) = provision.docker.as_mut().filter(|_| !spec.team.is_default()) {
            container.separate(&provision.info)?;
        }
        spec.environment.push(("MESOS_CONTAINER_NAME".into(), container_name(&host_id)));
        Ok(())
    }

    /// Replaces the layers of an overlay by a copy of them, if its image was unpacked for that.
    fn apply_backend(&self, mut overlay: Overlay, image: &ImageLease) -> Result<Overlay, ProvisionError> {
        if image.image.backend() == ImageBackend::Copy {
            copy_layers(&mut overlay, &self.store).during("cannot copy the image")?;
        }
        Ok(overlay)
    }

    fn overlay(&self, provision: &Provision, image: &ImageLease, directory: PathBuf, top: String) -> Overlay {
        Overlay {
            store: self.store.path("layers"),
            layers: image.image.layers.iter().cloned().chain([top]).collect(),
            directory,
            changes: None,
            first_id: provision.first_id,
            stored_first_id: Some(provision.stored_first_id).filter(|id| *id != provision.first_id),
        }
    }

    #[expect(clippy::disallowed_methods, reason = "only checks that a path exists, and opens nothing")]
    fn add_volume(
        &self,
        provision: &mut Provision,
        spec: &ContainerSpec,
        volume: &Volume,
        image: Option<&ImageLease>,
    ) -> Result<(), ProvisionError> {
        let sandbox = self.config.work_dir.join(&spec.sandbox);
        let target = mount_point(
            &volume.container_path,
            &NewContainer { spec, sandbox: &sandbox, shares_network: self.uses_host_network(spec) },
        )?;
        let mut mount = Mount {
            target,
            read_only: volume.mode() == Mode::Ro,
            options: "nosuid,nodev".into(),
            ..Mount::default()
        };
        let source = volume.source.clone().unwrap_or_default();
        if let Some(image) = image {
            let overlay = self.overlay(
                provision,
                image,
                self.directory(&spec.container_id).join(format!("volume-{}", provision.plan.overlays.len())),
                EMPTY_LAYER.into(),
            );
            mount.source = Some(overlay.directory.clone());
            provision.plan.overlays.push(self.apply_backend(overlay, image)?);
        } else if source.r#type() == source::Type::Tmpfs {
            mount.kind = Some("tmpfs".into());
            mount
                .options
                .extend(source.tmpfs.and_then(|tmpfs| tmpfs.size_mb).map(|size| format!(",size={size}m")));
        } else {
            let disk = spec.needs.disk.as_ref().filter(|_| source.csi_volume.is_some());
            if disk.is_some() {
                files::write_json(&self.directory(&spec.container_id).join(DISK_FILE), &true)
                    .during("cannot record it")?;
                self.containers().entry(spec.container_id.clone()).or_default().has_disk = true;
            }
            let path = self.plugins.mount(
                &self.host_id(spec),
                &self.directory(&spec.container_id),
                &source,
                volume.mode(),
                disk,
            )?;
            if !path.is_dir() {
                return Err(ProvisionError::BlockVolume);
            }
            if disk.is_some() {
                self.hand_over_disk(provision, spec, &path)?;
            }
            mount.source = Some(path);
            mount.maps_owners = true;
        }
        provision.plan.mounts.push(mount);
        Ok(())
    }

    /// Gives the files of a network disk to the user of a container. Accounts and teams have other IDs on each agent.
    fn hand_over_disk(
        &self,
        provision: &Provision,
        spec: &ContainerSpec,
        path: &Path,
    ) -> Result<(), ProvisionError> {
        const STEP: &str = "cannot change the owners of its files";
        let directory = volumes::VolumeDirectory::whole_disk(path);
        if provision.first_id != 0 {
            directory.move_to_range(self.settings().first_id, provision.first_id).during(STEP)?;
        }
        let user = host_user(spec.user.as_deref())?;
        if let Some(user) = &user {
            directory.pass_on_to(user).during(STEP)?;
        }
        Ok(directory.prepare_for(false, image_name(&provision.info).is_some(), user.as_ref()).during(STEP)?)
    }

    /// Plans the root file system and the user. Returns the home directory.
    fn add_root(
        &self,
        provision: &mut Provision,
        spec: &ContainerSpec,
        image: &ImageLease,
    ) -> Result<String, ProvisionError> {
        let lease = self
            .top_layers
            .current(&self.store, provision.stored_first_id)
            .during("cannot create the top layer")?;
        let top = lease.image.layers[0].clone();
        self.containers().entry(spec.container_id.clone()).or_default().images.push(lease);
        let [directory, changes] = directories(&self.config.work_dir, &spec.container_id);
        let overlay = Overlay { changes: Some(changes), ..self.overlay(provision, image, directory, top) };
        let mut defaults = image.image.defaults.clone();
        if self.settings().ignores_runtime && !provision.follows_docker() {
            defaults.entrypoint = None;
            defaults.cmd = None;
            defaults.env = None;
            defaults.working_dir = None;
        }
        let mesos = provision.info.mesos.clone().unwrap_or_default();
        defaults.stop_signal = provision.options.stop_signal.clone().or(defaults.stop_signal);
        let (mut user, home) = find_user(spec, &overlay, &defaults)?;
        provision.add_groups(spec, &overlay, &mut user)?;
        let overlay = self.apply_backend(overlay, image)?;
        let sandbox = &self.settings().sandbox_directory;
        let absolute = |path: &str| Path::new("/").join(path);
        let named =
            mesos.working_dir.as_deref().or(defaults.working_dir.as_deref()).filter(|path| !path.is_empty());
        let working_dir =
            match named.and_then(|path| Path::new(path).strip_prefix(protocol::setup::IN_SANDBOX).ok()) {
                Some(below) => sandbox.iter().chain(below).collect(),
                None => named
                    .or(provision.follows_docker().then_some("/"))
                    .map_or_else(|| sandbox.clone(), absolute),
            };
        let volumes = defaults.volumes.iter().flatten().map(|(path, _)| path.as_str());
        let writable = volumes.chain(mesos.read_only().then_some("/tmp")).map(absolute).collect();
        let empty_mounts = overlay.can_be_detached().then(|| self.empty_mounts()).flatten();
        provision.plan.root = Some(RootFilesystem {
            overlay,
            read_only: mesos.read_only(),
            writable,
            working_dir,
            empty_mounts,
        });
        let home = home.unwrap_or_else(|| sandbox.to_string_lossy().into_owned());
        provision.plan.image_edits.account = host_account(spec, provision.first_id, &user, &home)?;
        provision.plan.confinement.user = Some(user);
        provision.defaults = defaults;
        Ok(home)
    }

    /// Adds the variables of the image. They replace those that the agent has for programs of its host.
    fn set_environment(&self, spec: &mut ContainerSpec, defaults: &RuntimeDefaults, home: Option<String>) {
        let of_image = defaults.variables();
        remove_replaced(&mut spec.environment, &spec.executor.command, &of_image);
        let sandbox = ["MESOS_SANDBOX", "MESOS_DIRECTORY"]
            .map(|name| (name.to_owned(), self.settings().sandbox_directory.to_string_lossy().into_owned()));
        spec.environment.splice(
            ..0,
            home.map(|home| ("HOME".to_owned(), home)).into_iter().chain(of_image).chain(sandbox),
        );
    }

    #[expect(clippy::disallowed_methods, reason = "only the agent writes to this directory")]
    fn add_network(
        &self,
        provision: &mut Provision,
        spec: &ContainerSpec,
        host_id: &ContainerId,
        directory: &Path,
    ) -> Result<(), ProvisionError> {
        let network_owner = provision.network_owner.filter(|_| spec.pod().is_none());
        let Provision { container_id, info, plan, options, .. } = provision;
        let own = ContainerNetwork { container_id: host_id, directory };
        if let Some(first_id) = network_owner {
            own.create_for_users(first_id).during("cannot create a network namespace")?;
        }
        plan.hostname.clone_from(&info.hostname);
        // The options of a container in a pod apply to the pod's network, and to copies of the pod's name files.
        let pod =
            spec.pod().filter(|_| *options != ContainerOptions::default()).map(|id| self.directory(&id));
        let pod = pod.filter(|directory| directory.join("hostname").exists());
        let pod = pod.as_deref().map(|directory| ContainerNetwork { container_id: host_id, directory });
        if is_requested(info) {
            let short_id = format!("{:.63}", container_id.as_str());
            let hostname = info
                .hostname
                .as_deref()
                .map_or(ContainerHostName::Fallback(&short_id), ContainerHostName::Requested);
            let identity = NetworkIdentity { team: &spec.team, membership: &spec.needs.membership };
            if rootless::is_active() {
                let slirp = own.create_without_root(
                    &self.settings().networks,
                    identity,
                    &info.network_infos,
                    hostname,
                )?;
                self.containers().entry(container_id.clone()).or_default().slirp = slirp;
            } else {
                own.create(&self.settings().networks, identity, &info.network_infos, hostname)?;
                own.apply_resources(&self.settings().networks, &spec.resources)?;
            }
            plan.hostname = Some(own.hostname()?);
            plan.network = Some(own.namespace());
            let networks = own.status()?;
            let address =
                networks.iter().find_map(|network| network.ip_addresses.first()?.ip_address.clone());
            let address = address.unwrap_or_else(|| "127.0.0.1".to_owned());
            plan.environment.extend(
                ["LIBPROCESS_IP", "MESOS_CONTAINER_IP"].map(|name| (name.to_owned(), address.clone())),
            );
            self.containers().entry(container_id.clone()).or_default().networks = networks;
        } else if let Some(pod) = &pod {
            plan.hostname = Some(own.copy_name_files(pod)?);
            plan.network = Some(pod.namespace()).filter(|path| path.exists());
            // Such a container joins the user namespace that owns the network.
            let joins_owner = provision.network_owner.is_some() && plan.network.is_some();
            if joins_owner && pod.belongs_to_agent().during("cannot find the owner of the pod's network")? {
                return Err(ProvisionError::ForeignNetwork);
            }
        } else if let Some(hostname) = &plan.hostname {
            own.rename(hostname)?;
        }
        if plan.hostname.is_some() && options.changes_name_files() {
            edit_name_files(options, spec, pod.as_ref().unwrap_or(&own), directory)
                .during("cannot add host names and name servers")?;
        }
        Ok(())
    }
}

#[expect(clippy::disallowed_methods, reason = "only the agent writes to this directory")]
fn mount_name_files(plan: &mut LaunchPlan, directory: &Path) {
    // Other containers have the files of the host, or copies in the top layer of their image.
    if plan.hostname.is_none() {
        return;
    }
    for name in NAME_FILES.into_iter().chain(plan.root.is_none().then_some(NAME_SOURCES)) {
        let source = directory.join(name);
        let target = Path::new("/etc").join(name);
        if source.exists() && (plan.root.is_some() || target.exists()) {
            plan.mounts
                .insert(0, Mount { source: Some(source), target, read_only: true, ..Mount::default() });
        }
    }
}

/// Removes the variables that the image sets, unless the command sets them too, or executors need them.
fn remove_replaced(
    environment: &mut Vec<(String, String)>,
    command: &CommandInfo,
    of_image: &[(String, String)],
) {
    let mut replaced = BTreeSet::from_iter(of_image.iter().map(|(name, _)| name));
    let secrets = command.secrets.iter().map(|secret| &secret.name);
    for name in command.environment.0.iter().map(|(name, _)| name).chain(secrets) {
        replaced.remove(name);
    }
    environment.retain(|(name, _)| {
        name.starts_with("MESOS_") || name.starts_with("LIBPROCESS_") || !replaced.contains(name)
    });
}

fn pull_policy(is_forced: bool, spec: &ContainerSpec) -> PullPolicy {
    if is_forced {
        PullPolicy::Always
    } else if spec.team.is_default() {
        PullPolicy::IfMissing
    } else {
        PullPolicy::UnlessLocal
    }
}

fn create_directory(
    directory: &Path,
    host_id: Option<&ContainerId>,
    docker: Option<&DockerDaemon>,
) -> std::io::Result<()> {
    files::create_private(directory)?;
    if let Some(host_id) = host_id {
        files::write_json(&directory.join(HOST_ID_FILE), host_id)?;
    }
    docker.map_or(Ok(()), |daemon| files::write_json(&directory.join(DOCKER_FILE), daemon))
}

/// Returns the name of a container's user, if that is the task's account on the host instead of a user of the image.
fn host_account(
    spec: &ContainerSpec,
    first_id: u32,
    user: &UserIds,
    home: &str,
) -> Result<Option<NamedAccount>, ProvisionError> {
    let is_field = |text: &str| !text.contains([':', '\n']);
    let Some(name) = spec.user.as_deref().filter(|name| is_field(name) && is_field(home)) else {
        return Ok(None);
    };
    let is_requested = first_id == 0 || spec.executor.command.user.as_deref() == Some(name);
    let is_account = is_requested && host_user(Some(name))?.is_some_and(|own| own.numbers().uid == user.uid);
    Ok(is_account.then(|| NamedAccount { name: name.to_owned(), home: home.to_owned() }))
}

/// Returns the user of a container and its home directory: that of the command, or else that of the image.
fn find_user(
    spec: &ContainerSpec,
    overlay: &Overlay,
    defaults: &RuntimeDefaults,
) -> Result<(UserIds, Option<String>), ProvisionError> {
    let on_host = host_user(spec.user.as_deref())?.map(|account| (account.numbers(), None));
    // Without a user namespace, an image must not choose who it is on the host.
    let of_command = spec.executor.command.user.as_deref();
    if let Some(user) = &on_host
        && overlay.first_id == 0
    {
        if of_command.is_some() && of_command != spec.user.as_deref() {
            return Err(ProvisionError::UserParameter);
        }
        return Ok(user.clone());
    }
    let read = |path| {
        users::read_file(&overlay.store, &overlay.layers, path)
            .during(format_args!("cannot read /{path} of the image"))
    };
    let name = of_command.or(defaults.user.as_deref()).unwrap_or_default();
    let mut found = users::find(name, &read("etc/passwd")?, &read("etc/group")?)
        .or(on_host.filter(|_| of_command == spec.user.as_deref()));
    if of_command.is_none() {
        let (user, _) =
            found.as_mut().ok_or_else(|| users::ImageUserError::UnknownDefault { name: name.to_owned() })?;
        users::replace_high_ids(user);
    }
    let (user, home) = users::within_range(name, found)?;
    // As root, servers such as nginx and PostgreSQL switch to another user, which is impossible with a single ID.
    if rootless::has_single_id() && user.uid == 0 && of_command.is_none() {
        return Ok((UserIds { uid: NOBODY, gid: NOBODY, groups: vec![NOBODY] }, home));
    }
    Ok((user, home))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A comparison of all pairs would take many minutes.
    #[test]
    fn many_variables_of_an_image_replace_those_of_the_agent_but_not_those_of_the_command() {
        let variables = |numbers: std::ops::Range<u32>| {
            Vec::from_iter(numbers.map(|number| (number.to_string(), String::new())))
        };
        let mut command = CommandInfo::shell("true");
        command.environment.0 = variables(0..100_000);
        let mut environment = variables(0..200_000);
        remove_replaced(&mut environment, &command, &variables(50_000..150_000));
        assert!(environment == [variables(0..100_000), variables(150_000..200_000)].concat());
    }

    #[test]
    fn bad_user_of_an_image_differs_from_an_unknown_user_of_a_command() {
        use users::ImageUserError::{Unknown, UnknownDefault};
        let store = tempfile::tempdir().unwrap();
        let overlay = Overlay {
            store: store.path().to_owned(),
            layers: Vec::new(),
            directory: "unused".into(),
            changes: None,
            first_id: 1 << 20,
            stored_first_id: None,
        };
        let defaults = RuntimeDefaults { user: Some("app".to_owned()), ..RuntimeDefaults::default() };
        let mut spec = crate::isolation::testing::spec("a", "cpus:1");
        let found = find_user(&spec, &overlay, &defaults);
        assert!(matches!(found, Err(ProvisionError::ImageUser(UnknownDefault { .. }))));
        spec.executor.command.user = Some("ann".to_owned());
        let found = find_user(&spec, &overlay, &defaults);
        assert!(matches!(found, Err(ProvisionError::ImageUser(Unknown { .. }))));
    }
}
