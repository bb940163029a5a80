//! `filesystem/linux`: volumes, persistent volumes, and a private `/tmp`.
#![expect(
    clippy::disallowed_methods,
    reason = "only checks that paths exist, and creates directories of the operator"
)]

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs::DirBuilder;
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;

use linux::if_present;
use linux::task_dir::{Create, TaskDir, TaskFile};
use nix::unistd::{getegid, geteuid, setfsgid, setfsuid};
use protocol::container::is_time_zone_volume;
use protocol::resources::PersistentVolume;
use protocol::setup::PRIVATE_TMP_DIRECTORY;
use protocol::wire::v1;
use protocol::wire::v1::volume::{self, source};
use serde_json::Value;

use super::error::{IsolationError, UnsupportedError, VolumeSetupError};
use super::isolator::{Isolator, IsolatorContext, NewContainer};
use super::parent_paths;
use crate::host::account::Account;
use crate::host::context::During;
use crate::host::os;
use crate::host::volumes::{self, VolumeDirectory};
use crate::plan::{LaunchPlan, Mount, SecretContent};

pub use super::settings::{FilesystemSettings, PrivateTmp};

/// Directories that all users can write to, and their replacements in the sandbox's [`PRIVATE_TMP_DIRECTORY`].
pub(crate) const SHARED_DIRECTORIES: [(&str, &str); 2] = [("/tmp", "tmp"), ("/var/tmp", "var_tmp")];
/// Directories in which root creates the host paths of a team with Docker's defaults. Elsewhere, as in /etc, a
/// directory of a user could control programs of root.
const DATA_DIRECTORIES: [&str; 4] = ["/data", "/media", "/mnt", "/srv"];
/// Maximum depth of a created host path below the directory of the operator. Nothing removes such paths.
const MAX_CREATED_LEVELS: usize = 16;

/// Mounts the volumes of containers. The kernel unmounts them when the last process of the mount namespace exits.
pub struct FilesystemIsolator {
    settings: FilesystemSettings,
    work_dir: PathBuf,
}

impl FilesystemIsolator {
    /// Creates the isolator.
    ///
    /// # Errors
    /// The agent is not root.
    pub fn create(context: &IsolatorContext) -> Result<Arc<dyn Isolator>, UnsupportedError> {
        if os::is_root() {
            let settings = context.settings.filesystem.clone();
            let work_dir = context.work_dir.clone();
            Ok(Arc::new(Self { settings, work_dir }))
        } else {
            Err(UnsupportedError::MountsNeedRoot)
        }
    }

    /// Creates the missing host path of a volume for the container's user, if the operator or its options ask for that.
    fn create_host_path(
        &self,
        volume: &v1::Volume,
        container: &NewContainer<'_>,
    ) -> Result<(), VolumeSetupError> {
        let Some(path) = requested_host_path(volume) else { return Ok(()) };
        if path.components().any(|part| part == Component::ParentDir)
            || Account::inspect(container.user()?.as_ref(), || path.metadata()).is_ok()
        {
            return Ok(());
        }
        // A directory in the place of a socket would keep its daemon from starting.
        let is_socket = path.extension().is_some_and(|extension| extension == "sock");
        let is_requested = path.is_absolute() && !is_socket && container.spec.options().docker_defaults;
        let for_data = DATA_DIRECTORIES
            .map(Path::new)
            .into_iter()
            .filter(|_| is_requested && !container.spec.team.is_default());
        let mut bases = self.settings.creatable_paths.iter().map(PathBuf::as_path).chain(for_data);
        let step = format!("cannot create the host path '{}'", path.display());
        if let Some(base) = bases.find(|base| path.starts_with(base)) {
            create_on_host(container.user()?.as_ref(), base, path).during(step)?;
        } else if is_requested {
            create_with_rights_of(container.user()?.as_ref(), path)
                .during(format_args!("{step} as the task's user, so an administrator must create it"))?;
        }
        Ok(())
    }

    /// Rejects a link in a path of the host, because a task could lead it out of the granted paths. The team `default`
    /// may use all paths, unless an ACL restricts them.
    fn check_links(&self, mount: Mount, container: &NewContainer<'_>) -> Result<Mount, VolumeSetupError> {
        let rejects_links =
            (self.settings.rejects_links || !container.spec.team.is_default()) && mount.checks_access;
        if let Some(source) = mount.source.as_ref().filter(|_| rejects_links)
            && Account::inspect(container.user()?.as_ref(), || TaskFile::locate(source)).is_err()
        {
            return Err(VolumeSetupError::LinkInHostPath { path: source.clone() });
        }
        Ok(Mount { rejects_links, ..mount })
    }
}

impl Isolator for FilesystemIsolator {
    fn prepare(&self, container: &NewContainer<'_>, plan: &mut LaunchPlan) -> Result<Value, IsolationError> {
        if self.settings.private_tmp.applies_to(&container.spec.team) && !container.has_image() {
            if !self.settings.allows_host_tmp && !container.spec.team.is_default() {
                refuse_host_tmp(&container.spec.command_paths)?;
            }
            private_tmp(container.sandbox, &container.spec.command_paths, plan)
                .during("cannot create a private /tmp")?;
        }
        for requested in &container.info().volumes {
            let resolved = if is_time_zone_volume(requested) {
                with_real_file(requested)
            } else {
                Some(requested.clone())
            };
            // Many hosts have no /etc/timezone. The container then retains the file of its image.
            let Some(volume) = &resolved else { continue };
            let mount = self
                .create_host_path(volume, container)
                .and_then(|()| volume_mount(volume, container))
                .and_then(|mount| self.check_links(mount, container))
                .during(format_args!("invalid volume '{}' of the container", volume.container_path))?;
            add(mount, container, plan);
        }
        for (volume, directory) in volumes::all(&self.work_dir, &container.spec.resources) {
            if container.leaves_to_task(volume) {
                continue;
            }
            let mount = persistent_volume_mount(volume, &directory, container)
                .during(format_args!("cannot mount the persistent volume '{}'", volume.id))?;
            add(mount, container, plan);
        }
        Ok(Value::Null)
    }
}

/// Follows the links in the host path of a volume, which only root must control. Returns `None` without such a file.
fn with_real_file(volume: &v1::Volume) -> Option<v1::Volume> {
    let file = Path::new(volume.host_path.as_ref()?).canonicalize().ok().filter(|path| path.is_file())?;
    Some(v1::Volume { host_path: Some(file.to_str()?.to_owned()), ..volume.clone() })
}

fn add(mut mount: Mount, container: &NewContainer<'_>, plan: &mut LaunchPlan) {
    mount.maps_owners = mount.source.as_ref().is_some_and(|source| !source.starts_with(container.sandbox));
    // Programs with the set-user-ID bit trust files such as those in /etc/pam.d.
    plan.no_new_privileges |= !mount.target.starts_with(container.sandbox) && container.has_ordinary_user();
    plan.mounts.push(mount);
}

/// Returns the directories in `shared` that contain the paths of a command. Returns `None` if the command needs `shared`
/// itself, for example for an output file, which would otherwise be lost.
fn needed_directories(shared: &Path, command_paths: &[PathBuf]) -> Option<BTreeSet<PathBuf>> {
    let below = command_paths.iter().filter_map(|path| path.strip_prefix(shared).ok());
    let top = |rest: &Path| {
        let Component::Normal(name) = rest.components().next()? else { return None };
        Some(shared.join(name)).filter(|path| path.symlink_metadata().is_ok_and(|about| about.is_dir()))
    };
    below.map(top).collect()
}

/// Refuses a command that needs the host's `/tmp` or `/var/tmp` itself.
fn refuse_host_tmp(command_paths: &[PathBuf]) -> Result<(), IsolationError> {
    for (shared, _) in SHARED_DIRECTORIES {
        let needs_all =
            |path: &&PathBuf| needed_directories(Path::new(shared), std::slice::from_ref(*path)).is_none();
        if let Some(path) = command_paths.iter().find(needs_all) {
            return Err(IsolationError(format!(
                "for '{}', the task would share its host's {shared} with other teams; use an existing directory such \
                 as {shared}/project, or ask an administrator for the agent's --allow_host_tmp",
                path.display()
            )));
        }
    }
    Ok(())
}

/// Adds mounts that replace `/tmp` and `/var/tmp` by directories in the sandbox, which lead on to the paths of the command.
fn private_tmp(sandbox: &Path, command_paths: &[PathBuf], plan: &mut LaunchPlan) -> io::Result<()> {
    let base = TaskDir::open(sandbox)?;
    for (shared, name) in SHARED_DIRECTORIES.iter().filter(|(shared, _)| Path::new(shared).is_dir()) {
        let Some(needed) = needed_directories(Path::new(shared), command_paths) else {
            // The tasks of a pod inherit this mount from their executor, which alone has the paths.
            plan.mounts.push(Mount {
                source: Some(shared.into()),
                target: shared.into(),
                ..Mount::default()
            });
            continue;
        };
        let private = format!("{PRIVATE_TMP_DIRECTORY}/{name}");
        let Ok(directory) = base.resolve(&private, Create::Directories)?.into_directory() else {
            // A fetched file has this name.
            let error = format!("'{private}' in the sandbox is not a directory");
            return Err(io::Error::new(io::ErrorKind::NotADirectory, error));
        };
        directory.set_mode(0o1777)?;
        plan.mounts.push(Mount {
            source: Some(sandbox.join(private)),
            target: PathBuf::from(shared),
            options: "nosuid,nodev".to_owned(),
            ..Mount::default()
        });
        for target in needed {
            plan.mounts.push(Mount {
                source: Some(target.clone()),
                target,
                rejects_links: true,
                ..Mount::default()
            });
        }
    }
    if SHARED_DIRECTORIES.iter().any(|(shared, _)| sandbox.starts_with(shared)) {
        // Otherwise the private directory would hide the sandbox itself.
        let sandbox = sandbox.to_owned();
        plan.mounts.push(Mount { source: Some(sandbox.clone()), target: sandbox, ..Mount::default() });
    }
    Ok(())
}

/// Returns the mount point of a volume.
pub(crate) fn mount_point(
    container_path: &str,
    container: &NewContainer<'_>,
) -> Result<PathBuf, VolumeSetupError> {
    let target = resolve(container_path, container.sandbox)?;
    if target == container.sandbox || target == Path::new("/") {
        return Err(VolumeSetupError::MountAtRoot);
    }
    if !target.starts_with(container.sandbox) && !target.exists() && !container.has_image() {
        return Err(VolumeSetupError::MissingMountPoint);
    }
    Ok(target)
}

fn persistent_volume_mount(
    volume: &PersistentVolume,
    directory: &VolumeDirectory,
    container: &NewContainer<'_>,
) -> Result<Mount, VolumeSetupError> {
    let target = mount_point(&volume.container_path, container)?;
    let source = directory.path();
    let user = container.user()?;
    container.prepare_volume(volume, directory, user.as_ref())?;
    if container.has_image() || !container.spec.team.is_default() {
        directory.close_parent()?;
    }
    if directory.is_whole_disk() && !container.spec.team.is_default() && !volume.shared {
        directory.close()?;
    }
    // Another task of the role may have left programs of root in it.
    let options = if user.is_some() { "nosuid,nodev" } else { "" };
    let options = options.to_owned();
    let read_only = volume.read_only;
    Ok(Mount { source: Some(source), target, options, read_only, ..Mount::default() })
}

fn volume_mount(volume: &v1::Volume, container: &NewContainer<'_>) -> Result<Mount, VolumeSetupError> {
    let target = mount_point(&volume.container_path, container)?;
    if let Some(content) = secret_content(volume)? {
        // An empty, writable secret is the place of a configuration file.
        let read_only = volume.mode() == volume::Mode::Ro || !content.0.is_empty();
        return Ok(Mount { target, read_only, content: Some(content), ..Mount::default() });
    }
    if let Some(path) = parent_paths::requested(volume).filter(|path| !container.has_volume_at(path)) {
        let (parent_sandbox, source) = Some(parent_paths::prepare(path, container)?).unzip();
        return Ok(Mount {
            source,
            target,
            read_only: volume.mode() == volume::Mode::Ro,
            parent_sandbox,
            ..Mount::default()
        });
    }
    let source = volume_source(volume, container)?;
    let read_only = volume.mode() == volume::Mode::Ro;
    let checks_access = !source.starts_with(container.sandbox);
    let propagation = host_source(volume).and_then(|source| source.mount_propagation).unwrap_or_default();
    let is_shared = propagation.mode() == v1::mount_propagation::Mode::Bidirectional;
    let options = if is_shared { Mount::SHARED.to_owned() } else { String::new() };
    Ok(Mount { source: Some(source), target, read_only, checks_access, options, ..Mount::default() })
}

/// Returns the path that a volume names as its source. A relative one is in the sandbox.
pub(crate) fn requested_host_path(volume: &v1::Volume) -> Option<&Path> {
    host_source(volume).map(|source| &source.path).or(volume.host_path.as_ref()).map(Path::new)
}

fn host_source(volume: &v1::Volume) -> Option<&source::HostPath> {
    volume.source.as_ref().filter(|source| source.r#type() == source::Type::HostPath)?.host_path.as_ref()
}

/// Returns the content of a volume with a secret, or `None` for other volumes.
fn secret_content(volume: &v1::Volume) -> Result<Option<SecretContent>, VolumeSetupError> {
    let Some(source) = volume.source.as_ref().filter(|source| source.r#type() == source::Type::Secret) else {
        return Ok(None);
    };
    let value = source.secret.as_ref().and_then(|secret| secret.value.as_ref());
    let value = value.ok_or(VolumeSetupError::MissingSecret)?;
    Ok(Some(SecretContent(value.data.to_vec())))
}

/// Returns the path to mount.
fn volume_source(volume: &v1::Volume, container: &NewContainer<'_>) -> Result<PathBuf, VolumeSetupError> {
    let Some(source) = &volume.source else {
        return match (&volume.host_path, &volume.image) {
            (Some(path), None) if Path::new(path).is_absolute() => host_path(path, container),
            (Some(path), None) => sandbox_directory(path, container),
            _ => Err(VolumeSetupError::NoSource),
        };
    };
    match (source.r#type(), &source.host_path, &source.sandbox_path) {
        (source::Type::HostPath, Some(source), _) => host_path(&source.path, container),
        (source::Type::SandboxPath, _, Some(source)) => sandbox_directory(&source.path, container),
        (source::Type::HostPath | source::Type::SandboxPath, ..) => Err(VolumeSetupError::NoPath),
        (other, ..) => Err(VolumeSetupError::SourceType { kind: other.as_str_name() }),
    }
}

fn host_path(path: &str, container: &NewContainer<'_>) -> Result<PathBuf, VolumeSetupError> {
    let requested = Path::new(path);
    if !requested.is_absolute() || requested.components().any(|part| part == Component::ParentDir) {
        return Err(VolumeSetupError::RelativeHostPath { path: path.to_string() });
    }
    Account::inspect(container.user()?.as_ref(), || requested.symlink_metadata())
        .during(format_args!("host path '{path}'"))?;
    Ok(requested.to_owned())
}

/// Creates a path below a directory of the operator, without following links there. Where root alone controls the
/// parent, only the last directory belongs to the user, who could otherwise replace the paths of other teams.
fn create_on_host(user: Option<&Account>, base: &Path, path: &Path) -> io::Result<()> {
    let below = path.strip_prefix(base).map_err(io::Error::other)?;
    if below.iter().count() > MAX_CREATED_LEVELS {
        let message = format!("it is more than {MAX_CREATED_LEVELS} levels below '{}'", base.display());
        return Err(io::Error::other(message));
    }
    DirBuilder::new().recursive(true).mode(0o755).create(base)?;
    let mut current = TaskDir::open_trusted(base)?;
    let mut names = below.iter().peekable();
    while let Some(name) = names.next() {
        let parent = current.status()?;
        if parent.uid != 0 && user.is_some_and(|user| user.ids().0.as_raw() != parent.uid) {
            return Err(io::Error::other("it is inside a directory of another user"));
        }
        let is_sticky = parent.mode & 0o1000 != 0;
        let others_can_write = parent.mode & 0o022 != 0;
        let users_can_rename = parent.uid != 0 || (others_can_write && !is_sticky);
        let is_new = match create_as(user.filter(|_| users_can_rename), &current, name) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => false,
            created => created.map(|()| true)?,
        };
        current = current.directory(name)?;
        // A user who can rename entries may have swapped in somebody else's directory, which must keep its owner.
        if is_new && !users_can_rename {
            current.set_mode(0o755)?;
            if let Some(user) = user.filter(|_| names.peek().is_none()) {
                user.take_over(&current)?;
            }
        }
    }
    Ok(())
}

/// Creates a path as a user, or else as the agent, without following links.
fn create_with_rights_of(user: Option<&Account>, path: &Path) -> io::Result<()> {
    let mut current = TaskDir::open_trusted(Path::new("/"))?;
    for name in path.iter().skip(1).take(MAX_CREATED_LEVELS) {
        match create_as(user, &current, name) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            created => created?,
        }
        current = current.directory(name)?;
    }
    Ok(())
}

/// Creates a directory as a user, or else as the agent. Other threads retain their IDs.
fn create_as(user: Option<&Account>, parent: &TaskDir, name: &OsStr) -> io::Result<()> {
    let (uid, gid) = user.map_or((geteuid(), getegid()), Account::ids);
    let own_gid = setfsgid(gid);
    let own_uid = setfsuid(uid);
    let created = parent.create_directory(name, 0o755);
    setfsuid(own_uid);
    setfsgid(own_gid);
    crate::host::rootless::stay_visible();
    created.map(drop)
}

/// Returns a directory in the sandbox, which is created for the container's user if it does not exist.
fn sandbox_directory(path: &str, container: &NewContainer<'_>) -> Result<PathBuf, VolumeSetupError> {
    if Path::new(path).is_absolute() {
        return Err(VolumeSetupError::AbsoluteSandboxPath { path: path.to_string() });
    }
    let absolute = resolve(path, container.sandbox)?;
    let below = absolute.strip_prefix(container.sandbox).map_err(io::Error::other)?;
    let owner = container.user()?;
    create_for(owner.as_ref(), container.sandbox, below).during(format_args!("'{path}' in the sandbox"))?;
    Ok(absolute)
}

/// Creates the missing directories of a path in a sandbox, and gives them to a user.
fn create_for(owner: Option<&Account>, sandbox: &Path, below: &Path) -> io::Result<()> {
    let mut current = TaskDir::open(sandbox)?;
    if if_present(current.resolve(below, Create::Nothing))?.is_some() {
        return Ok(());
    }
    for name in below {
        current = match current.directory(name) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                let new = current.resolve(name, Create::Directories)?.into_directory()?;
                // The umask of the agent would lock out tasks of a pod that have other users.
                new.set_mode(0o755)?;
                if let Some(owner) = owner {
                    owner.take_over(&new)?;
                }
                new
            }
            existing => existing?,
        };
    }
    Ok(())
}

/// Resolves a path of the container: absolute, or relative to its sandbox.
pub(crate) fn resolve(path: &str, sandbox: &Path) -> Result<PathBuf, VolumeSetupError> {
    let requested = Path::new(path);
    let plain = |part| matches!(part, Component::Normal(_) | Component::RootDir | Component::CurDir);
    if path.is_empty() || !requested.components().all(plain) {
        return Err(VolumeSetupError::ParentInPath { path: path.to_string() });
    }
    // Collecting the components drops repeated slashes and '.'.
    Ok(sandbox.join(requested).components().filter(|part| *part != Component::CurDir).collect())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn time_zone_may_be_a_link_or_missing() {
        let directory = tempfile::tempdir().unwrap();
        let zone = directory.path().canonicalize().unwrap().join("Berlin");
        let link = directory.path().join("localtime");
        let volume = v1::Volume { host_path: Some(link.display().to_string()), ..v1::Volume::default() };
        assert!(with_real_file(&volume).is_none());
        std::fs::write(&zone, "").unwrap();
        std::os::unix::fs::symlink(&zone, &link).unwrap();
        assert_eq!(with_real_file(&volume).unwrap().host_path.as_deref(), zone.to_str());
    }

    #[test]
    fn command_retains_only_its_own_directories_in_tmp() {
        let shared = tempfile::tempdir().unwrap();
        let path = |name| shared.path().join(name);
        std::fs::create_dir(path("project")).unwrap();
        std::os::unix::fs::symlink("project", path("link")).unwrap();
        let needed = |paths: &[PathBuf]| needed_directories(shared.path(), paths).map(Vec::from_iter);
        assert_eq!(needed(&["/home/ann".into(), "out.txt".into()]), Some(vec![]));
        assert_eq!(needed(&[path("project/run"), path("project/out.txt")]), Some(vec![path("project")]));
        for name in ["", "out.txt", "link/run"] {
            assert_eq!(needed(&[path(name)]), None, "{name}");
        }
    }

    #[test]
    fn command_directly_in_tmp_is_refused() {
        let project = tempfile::tempdir_in("/tmp").unwrap();
        refuse_host_tmp(&[project.path().join("out.txt"), "/home/ann".into()]).unwrap();
        for path in ["/tmp".into(), "/var/tmp".into(), project.path().with_extension("txt")] {
            assert!(refuse_host_tmp(&[path]).unwrap_err().0.contains("--allow_host_tmp"));
        }
    }

    #[test]
    fn fetched_file_in_the_place_of_a_private_tmp_is_not_changed() {
        let sandbox = tempfile::tempdir().unwrap();
        let file = sandbox.path().join(".meseta-tmp/tmp");
        std::fs::create_dir(sandbox.path().join(PRIVATE_TMP_DIRECTORY)).unwrap();
        std::fs::write(&file, "").unwrap();
        std::fs::set_permissions(&file, std::fs::Permissions::from_mode(0o600)).unwrap();
        let error = private_tmp(sandbox.path(), &[], &mut LaunchPlan::default()).unwrap_err();
        assert!(error.to_string().contains("'.meseta-tmp/tmp' in the sandbox is not a directory"), "{error}");
        assert_eq!(std::fs::metadata(&file).unwrap().permissions().mode() & 0o7777, 0o600);
        std::fs::remove_file(&file).unwrap();
        let mut plan = LaunchPlan::default();
        private_tmp(sandbox.path(), &[], &mut plan).unwrap();
        assert!(plan.mounts.len() >= 2 && file.is_dir());
    }
}
