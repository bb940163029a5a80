//! Mounts of paths. Compose assumes one machine, so they need rules for a cluster: see `docs/services/compose.md`.

use std::collections::BTreeSet;
use std::path::{Component, Path, PathBuf};

use api::job_file::{VolumeSpec, volume_word};
use protocol::container::TIME_ZONE_FILES;

use super::ComposeService;
use super::mounts::{ComposeMount, ComposeMountSource, container_path};
use crate::key::ComposeKey;
use crate::project::ComposeProject;

/// Paths that every host has, and that contain no data of an application.
const SYSTEM_PATHS: [&str; 9] =
    ["/dev", "/etc/localtime", "/etc/timezone", "/lib", "/proc", "/run", "/sys", "/usr/lib", "/var/run"];
/// The usual places of source code in a container.
const CODE_PATHS: [&str; 4] = ["/app", "/code", "/src", "/usr/src"];
/// The empty volume that ties services to the agent on which their host paths have data.
const ANCHOR_VOLUME: &str = VolumeSpec::HOST_PATHS_ANCHOR;
/// The start of the name of the volume that stores a single mounted file.
const FILE_VOLUME_PREFIX: &str = "mounted-file.";

/// The directories in which the services of a project store data.
#[derive(Default)]
pub(crate) struct WrittenPaths {
    directories: BTreeSet<PathBuf>,
    /// The project's directory, the contexts of its builds, and their parents.
    source_trees: BTreeSet<PathBuf>,
    /// The source trees and the single files to which a service can write. Each of them has a volume of its own.
    sources: BTreeSet<PathBuf>,
}

impl WrittenPaths {
    pub(crate) fn of(project: &ComposeProject<'_>) -> Self {
        let mut written = Self::default();
        let contexts =
            project.services.values().filter_map(|service| service.get("build").get("context").path());
        for tree in contexts.chain([project.directory().to_owned()]) {
            written.source_trees.extend(tree.ancestors().map(Path::to_owned));
        }
        for mount in project.services.values().flat_map(|service| ComposeMount::all(service, project)) {
            let ComposeMountSource::Bind { path, is_in_project } = mount.source else { continue };
            if mount.volume.read_only {
                continue;
            }
            if is_in_project && written.is_source(&path) {
                written.sources.insert(path);
            } else if is_in_project || !is_system_path(&path) {
                written.directories.insert(path);
            }
        }
        written
    }

    /// Reports whether a path of the project is a single file or a source tree, and thus no directory for data.
    fn is_source(&self, path: &Path) -> bool {
        path.is_file() || (self.source_trees.contains(path) && path.exists())
    }

    /// Reports whether a path is within a written directory, or contains one.
    fn overlaps(&self, path: &Path) -> bool {
        path.ancestors().any(|parent| self.directories.contains(parent))
            || self.directories.range(path.to_owned()..).next().is_some_and(|next| next.starts_with(path))
    }
}

fn is_system_path(path: &Path) -> bool {
    path.parent().is_none() || SYSTEM_PATHS.iter().any(|system| path.starts_with(system))
}

/// Returns the way from an absolute directory to an absolute path, starting with `.` or `..`.
pub(super) fn relative(path: &Path, directory: &Path) -> PathBuf {
    let common =
        path.components().zip(directory.components()).take_while(|(left, right)| left == right).count();
    let start = path.starts_with(directory).then_some(Component::CurDir);
    let upwards = directory.components().skip(common).map(|_| Component::ParentDir);
    start.into_iter().chain(upwards).chain(path.components().skip(common)).collect()
}

/// Stores `./data/db` as `db` in the volume `dir.data`. The place depends on no other mount, so no edit moves data.
fn store_in_volume(relative: &str, volume: &mut VolumeSpec) {
    let inside = relative.trim_start_matches("./").trim_start_matches("../");
    let (first, rest) = inside.split_once('/').unwrap_or((inside, ""));
    let upwards = "parent.".repeat(relative.split('/').filter(|part| *part == "..").count());
    volume.name = Some(format!("{upwards}dir.{}", volume_word(first)));
    volume.subpath = Some(rest.to_owned()).filter(|rest| !rest.is_empty());
}

/// Reports whether the volume with a short name stands for a mounted directory or file, which Docker would never remove.
pub fn is_directory_volume(name: &str) -> bool {
    let is_tree = name == "project-files"
        || (["project.", "project_2f_"].iter().any(|start| name.starts_with(start))
            && name.ends_with("-files"));
    is_tree
        || name.starts_with(FILE_VOLUME_PREFIX)
        || name == ANCHOR_VOLUME
        || name.trim_start_matches("home.").trim_start_matches("parent.").starts_with("dir.")
}

/// Stores `~/data` in a volume. As a host path, the data would depend on the teammate who runs `meseta up`.
pub(super) fn bind_home(rest: &str, volume: &mut VolumeSpec, key: &ComposeKey<'_>) {
    let inside = container_path(&format!("{rest}/{}", volume.subpath.take().unwrap_or_default()));
    store_in_volume(&format!(".{inside}"), volume);
    volume.name = volume.name.take().map(|name| format!("home.{name}"));
    volume.no_copy = true;
    key.warn(&format!(
        "replaces ~/{rest} by a volume that starts empty: write an absolute path for files on the agent"
    ));
}

pub(super) fn bind_host_path(path: &Path, volume: &mut VolumeSpec, key: &ComposeKey<'_>) {
    if path.ends_with("docker.sock") {
        key.warn("mounts the socket of Docker: the agent needs Docker, which does not see the containers of Meseta");
    }
    // Agents follow no links in the host paths of a team, and /var/run is a link.
    let real: PathBuf = match path.strip_prefix("/var/run") {
        Ok(rest) => Path::new("/run").components().chain(rest.components()).collect(),
        Err(_) => path.to_owned(),
    };
    let source = real.display().to_string();
    if source == volume.path && TIME_ZONE_FILES.contains(&source.as_str()) {
        if !volume.read_only {
            key.warn(&format!("cannot change the time zone of the agent: add ':ro' to {source}"));
        }
        volume.read_only = true;
    } else {
        let has_devices = real.starts_with("/dev") && !real.starts_with("/dev/shm");
        let privilege = if has_devices || source == "/" { " --privileges=devices" } else { "" };
        let alternative = if is_system_path(path) {
            "remove the mount"
        } else {
            "use a named volume or a path that starts with ./"
        };
        key.needs_grant(&format!("--host_paths={source}{privilege}"), alternative);
    }
    volume.host_path = Some(source);
}

impl ComposeService<'_> {
    /// Reports whether the mount of a source tree is the program itself, as `.:/app` is, and unlike `.:/etc/wireguard`.
    fn is_code(&self, volume: &VolumeSpec) -> bool {
        let working_dir = self.key.get("working_dir");
        self.key.get("build").is_used()
            || self.is_replicated()
            || CODE_PATHS.iter().any(|code| Path::new(&volume.path).starts_with(code))
            || working_dir.text().is_some_and(|path| Path::new(path).starts_with(&volume.path))
    }

    /// Reports whether `x-meseta` mounts the volumes of single instances, which exclude named volumes.
    fn has_instance_volumes(&self) -> bool {
        let volumes = self.key.get("x-meseta").entry("volumes");
        volumes.iter().flat_map(ComposeKey::items).any(|volume| {
            let has = |field: &str| volume.entry(field).is_some_and(|key| key.is_used());
            has("from") || (has("size") && !has("name") && !has("tmpfs"))
        })
    }

    pub(super) fn bind_project_path(
        &self,
        path: &Path,
        volume: &mut VolumeSpec,
        key: &ComposeKey<'_>,
        written: &WrittenPaths,
    ) {
        let name = relative(path, self.project.directory()).display().to_string();
        let is_source = written.is_source(path);
        // A named volume is on one host.
        let is_spread =
            self.job.is_on_every_agent() || (is_source && self.is_replicated() && self.is_placed());
        let obstacle = if is_spread {
            Some("its tasks run on several hosts")
        } else if is_source && self.has_instance_volumes() {
            Some("a volume with 'size' or 'from' in 'x-meseta' excludes a named volume")
        } else {
            None
        };
        let is_written = if is_source { written.sources.contains(path) } else { written.overlaps(path) };
        let is_stored = !volume.read_only || (is_written && obstacle.is_none());
        let exists = path.exists();
        if exists {
            volume.local = Some(name.clone());
        } else {
            volume.no_copy = true;
            if !is_stored || path.extension().is_some() {
                key.warn(&format!("mounts an empty directory, because {name} does not exist"));
            }
        }
        if !is_stored {
            volume.scratch = !exists;
        } else if let Some(obstacle) = obstacle {
            let local = if exists { format!(", local: {name}") } else { String::new() };
            key.refuse(&format!(
                "would lose what the service writes to {name}, because {obstacle}: add ':ro', mount a \
                 path of the hosts, or discard the changes with 'x-meseta: {{volumes: [{{path: {}{local}, scratch: true}}]}}' \
                 in place of this entry",
                volume.path
            ));
        } else if !is_source {
            store_in_volume(&name, volume);
            if path.read_dir().is_ok_and(|mut entries| entries.next().is_some()) {
                key.warn(&format!(
                    "copies {name} into a volume, which keeps deleted files: add ':ro' for an exact copy"
                ));
            } else if !volume.read_only {
                key.warn(&format!(
                    "stores the files of {name} in a volume of the cluster, and not in your directory"
                ));
            }
        } else {
            self.store_source(path, &name, volume);
            if !volume.read_only {
                key.warn(&format!(
                    "stores {name} in a volume, so the service stays on one host and pauses for updates: add ':ro' if it \
                     only reads there"
                ));
            }
        }
    }

    /// Gives a source tree or a single file its volume, which all services share that mount this path.
    fn store_source(&self, path: &Path, relative: &str, volume: &mut VolumeSpec) {
        if path.is_dir() {
            let word = volume_word(relative.strip_prefix('.').unwrap_or(relative));
            volume.name = Some(format!("project{word}-files"));
            // Deleted code must not continue to run.
            volume.prune = self.is_code(volume);
        } else {
            volume.name =
                Some(format!("{FILE_VOLUME_PREFIX}{}", volume_word(relative.trim_start_matches("./"))));
            volume.subpath = path.file_name().map(|name| name.display().to_string());
        }
    }

    /// Prevents that a service leaves its data behind on an agent, or that two versions write to it at once.
    pub(super) fn stay_with_host_paths(&mut self, written: &WrittenPaths) {
        let has_data = |volume: &&VolumeSpec| {
            volume
                .host_path
                .as_deref()
                .map(Path::new)
                .is_some_and(|path| !is_system_path(path) && written.overlaps(path))
        };
        let access = self.job.task.volumes.iter().filter(has_data).map(|volume| volume.read_only);
        let Some(read_only) = access.reduce(|left, right| left && right) else { return };
        if self.is_placed() {
            self.job.lifecycle.single = self.is_service() && !self.is_replicated() && !read_only;
            return;
        }
        self.job.task.volumes.push(VolumeSpec {
            path: format!(".{ANCHOR_VOLUME}"),
            name: Some(ANCHOR_VOLUME.to_owned()),
            no_copy: true,
            read_only,
            ..VolumeSpec::default()
        });
    }
}
