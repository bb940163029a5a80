//! The sources of volumes, and the named volumes that the jobs of an application share.

use std::collections::BTreeSet;
use std::path::Path;

use protocol::Scalar;
use protocol::upload::{ChunkHash, MOUNT_PREFIX};

use super::limits::{MAX_NAME_BYTES, MAX_PATH_BYTES, MIN_BACKUP_INTERVAL};
use super::validate::{Validity, is_word, require};
use super::{JobId, JobKind, JobSpec, Overlap, TaskTemplate, VolumeSpec};

/// Directories of a host that contain its devices, sockets and settings, and not the data of a service.
const SYSTEM_DIRECTORIES: [&str; 6] = ["/dev", "/etc", "/proc", "/run", "/sys", "/var/run"];

/// Escapes the characters that the name of a volume cannot have. The result identifies the data of users, so it must
/// never change.
pub fn volume_word(text: &str) -> String {
    let mut word = String::new();
    for letter in text.chars() {
        if letter.is_ascii_alphanumeric() || "-_.".contains(letter) {
            word.push(letter);
        } else {
            word += &format!("_{:x}_", u32::from(letter));
        }
    }
    word
}

impl VolumeSpec {
    /// The name of the empty volume that ties the users of host paths in a Compose file to one agent.
    pub const HOST_PATHS_ANCHOR: &str = "host-paths";
    /// The start of the name of the volume that a service gets for the `VOLUME` of its image.
    pub const IMAGE_VOLUME_PREFIX: &str = "image.";
    /// The start of the name of the volume that stores the anonymous volumes of a Compose service.
    pub const ANONYMOUS_VOLUME_PREFIX: &str = "anonymous.";

    /// Reports whether Meseta has added this mount for a directory in which the image stores data. Each instance
    /// gets a directory of its own there.
    pub fn is_of_image(&self) -> bool {
        self.subpath.is_some()
            && self.name.as_ref().is_some_and(|name| name.starts_with(Self::IMAGE_VOLUME_PREFIX))
    }

    /// Returns the name or the host path of a volume in which tasks can leave data that outlives their job.
    pub fn data_source(&self) -> Option<&str> {
        let has_data = |path: &&str| {
            path.starts_with('/')
                && !SYSTEM_DIRECTORIES.iter().any(|system| Path::new(path).starts_with(system))
        };
        let name = self.name.as_deref().filter(|name| *name != Self::HOST_PATHS_ANCHOR);
        name.or(self.host_path.as_deref().filter(has_data)).filter(|_| !self.read_only)
    }

    /// Reports whether the mount lets a task change the data in a named volume.
    pub fn writes_named_volume(&self) -> bool {
        self.name.is_some() && self.data_source().is_some()
    }

    /// Reports whether the agent merges uploaded files into a named volume.
    pub fn is_filled_by_upload(&self) -> bool {
        self.name.is_some() && self.local.is_some()
    }

    /// Reports whether two mounts of one named volume have files in common.
    pub fn overlaps(&self, other: &Self) -> bool {
        let own = Path::new(self.subpath.as_deref().unwrap_or_default());
        let theirs = Path::new(other.subpath.as_deref().unwrap_or_default());
        own.starts_with(theirs) || theirs.starts_with(own)
    }

    /// Reports whether each instance gets a persistent volume or a network disk of its own.
    pub fn is_per_instance(&self) -> bool {
        self.size.is_some() && self.name.is_none() && !self.tmpfs
    }

    /// Returns the path that the uploaded file or directory has in its archive, and so in the sandbox.
    pub fn upload_path(&self) -> String {
        format!("{MOUNT_PREFIX}{:.16}", ChunkHash::of(self.path.as_bytes()).to_string())
    }

    pub(super) fn validate(&self, field: &str) -> Validity {
        let within = |name: &str| format!("{field}.{name}");
        let is_named = self.name.is_some();
        let is_local = self.local.is_some();
        require(
            self.profile.is_none() || self.is_per_instance(),
            &within("profile"),
            "needs a size, and no name",
        )?;
        let sources = [
            self.is_per_instance(),
            self.from.is_some(),
            self.host_path.is_some(),
            self.secret.is_some(),
            self.shared.is_some(),
            self.tmpfs,
            is_named,
            self.scratch || (is_local && !is_named),
        ];
        require(
            sources.into_iter().filter(|is_set| *is_set).count() == 1 && !self.path.is_empty(),
            field,
            "need a path, and exactly one of size, from, host_path, secret, shared, tmpfs, name, local and scratch",
        )?;
        require(
            !self.is_per_instance() || !self.read_only,
            &within("read_only"),
            "would leave a persistent volume empty",
        )?;
        require(
            self.size.as_ref().is_none_or(|size| size.amount() > Scalar::ZERO),
            &within("size"),
            "must be above zero",
        )?;
        let is_name = |name: &str| {
            name.len() <= MAX_NAME_BYTES
                && name.strip_prefix('/').map_or(is_word(name), |full| full.split('/').all(is_word))
        };
        require(
            self.name.as_deref().is_none_or(is_name),
            &within("name"),
            "must start with a letter or a digit, and have only those, '-', '_' and '.'",
        )?;
        let is_subpath = |path: &str| {
            path.len() <= MAX_NAME_BYTES && path.split('/').all(|name| !["", ".", ".."].contains(&name))
        };
        require(
            self.subpath.as_deref().is_none_or(|path| is_named && is_subpath(path)),
            &within("subpath"),
            "must be a relative path in a volume with a name",
        )?;
        require(
            !self.multi_writer || (is_named && !self.read_only),
            &within("multi_writer"),
            "needs 'name', and excludes 'read_only'",
        )?;
        require(
            !self.no_copy || ((is_named || self.scratch) && !is_local),
            &within("no_copy"),
            "needs 'name' or 'scratch', and excludes 'local'",
        )?;
        self.validate_local(field)
    }

    fn validate_local(&self, field: &str) -> Validity {
        let within = |name: &str| format!("{field}.{name}");
        let is_named = self.name.is_some();
        let is_local = self.local.is_some();
        require(
            self.local.as_deref().is_none_or(|path| (1..=MAX_PATH_BYTES).contains(&path.len())),
            &within("local"),
            "must be a path",
        )?;
        require(
            !is_local || is_named || self.scratch || self.read_only,
            &within("local"),
            "is a copy, so changes never reach your files: add read_only = true, or a name to retain the changes \
             in a volume, or scratch = true to discard them",
        )?;
        require(!self.prune || self.is_filled_by_upload(), &within("prune"), "needs 'name' and 'local'")?;
        require(self.upload.is_none() || is_local, &within("upload"), "needs 'local'")
    }

    fn validate_backup(&self, field: &str) -> Validity {
        let Some(backup) = &self.backup else { return Ok(()) };
        require(
            self.name.is_some() || (self.is_per_instance() && self.profile.is_none()),
            field,
            "needs a volume with a size or a name; for a network disk, use the snapshots of its storage system",
        )?;
        require(backup.every.0 >= MIN_BACKUP_INTERVAL, &format!("{field}.every"), "must be at least 10s")?;
        require(
            backup.archive.is_none() || (backup.command.is_none() && self.subpath.is_none()),
            &format!("{field}.archive"),
            "must write the whole volume, so it excludes 'command' and 'subpath'",
        )
    }
}

impl TaskTemplate {
    /// Returns the volumes of the job's own container, and then those of its sidecars.
    pub fn all_volumes(&self) -> impl Iterator<Item = &VolumeSpec> {
        self.volumes.iter().chain(self.sidecars.iter().flat_map(|sidecar| &sidecar.volumes))
    }

    /// Reports whether the tasks can write data that outlives them.
    pub fn writes_data(&self) -> bool {
        self.all_volumes().any(|volume| volume.is_per_instance() || volume.data_source().is_some())
    }

    /// Reports whether the job has a mount for a `VOLUME` of its image that Meseta has added.
    pub fn has_image_volume(&self) -> bool {
        self.volumes.iter().any(VolumeSpec::is_of_image)
    }

    /// Reports whether the job mounts a named volume.
    pub fn has_named_volumes(&self) -> bool {
        self.all_volumes().any(|volume| volume.name.is_some())
    }
}

impl JobSpec {
    /// Returns the full name of a named volume: `shop/data@ml` for the volume `data` of the job `shop/db@ml`.
    pub fn volume_name(&self, volume: &VolumeSpec) -> Option<JobId> {
        let name = volume.name.as_deref()?;
        let group = self.name.base().trim_end_matches(|letter| letter != '/');
        let full = name.strip_prefix('/').map_or_else(|| format!("{group}{name}"), str::to_owned);
        Some(JobId::from(full).in_team(&self.name.team()))
    }

    /// Reports whether a user's text names the source of a mount, as the job file or as `meseta volume list` writes it.
    pub fn is_source_of(&self, volume: &VolumeSpec, text: &str) -> bool {
        volume.name.as_deref().or(volume.host_path.as_deref()) == Some(text)
            || self.volume_name(volume).is_some_and(|full| full.as_str() == text || full.base() == text)
    }

    /// Returns the full names of the job's named volumes.
    pub fn named_volumes(&self) -> BTreeSet<JobId> {
        self.task.all_volumes().filter_map(|volume| self.volume_name(volume)).collect()
    }

    /// Returns the mounts of the volume with a full name.
    pub fn mounts_of<'a>(&'a self, name: &'a JobId) -> impl Iterator<Item = &'a VolumeSpec> {
        self.task.all_volumes().filter(move |volume| self.volume_name(volume).as_ref() == Some(name))
    }

    /// Returns the mounts through which the job writes to the same files as a mount of the volume with a full name.
    pub fn writing_mounts<'a>(
        &'a self,
        name: &'a JobId,
        mount: &'a VolumeSpec,
    ) -> impl Iterator<Item = &'a VolumeSpec> {
        self.mounts_of(name).filter(move |own| own.writes_named_volume() && own.overlaps(mount))
    }

    /// Returns the highest number of the job's tasks that can run at once with its named volumes.
    pub fn parallel_tasks(&self) -> u32 {
        if self.schedule().is_some_and(|schedule| schedule.overlap == Overlap::Allow) {
            return u32::MAX;
        }
        self.size().min(self.array().and_then(|array| array.limit).unwrap_or(u32::MAX))
    }

    /// Reports whether the job is a service that writes to a named volume, as a database does.
    pub fn serves_named_volume(&self) -> bool {
        self.kind() == JobKind::Service
            && self.task.all_volumes().any(|volume| volume.name.is_some() && !volume.read_only)
    }

    pub(super) fn validate_mounts(&self) -> Validity {
        for (index, volume) in self.task.volumes.iter().enumerate() {
            volume.validate_backup(&format!("volumes[{index}].backup"))?;
        }
        let mut of_sidecars = self.task.sidecars.iter().flat_map(|sidecar| &sidecar.volumes);
        require(
            of_sidecars.all(|volume| volume.backup.is_none()),
            "sidecars",
            "cannot have 'backup'; mount the volume in the job's own container, and set it there",
        )?;
        if !self.task.has_named_volumes() {
            return Ok(());
        }
        require(
            self.task.volumes.iter().all(|volume| !volume.is_per_instance() && volume.from.is_none()),
            "volumes.name",
            "cannot be combined with the volumes of single instances: give each persistent volume a name",
        )?;
        let of_sidecars = self
            .task
            .sidecars
            .iter()
            .filter(|sidecar| sidecar.image.is_none())
            .flat_map(|sidecar| &sidecar.volumes);
        require(
            !self
                .task
                .volumes
                .iter()
                .filter(|_| self.task.image.is_none())
                .chain(of_sidecars)
                .any(VolumeSpec::is_filled_by_upload),
            "volumes.local",
            "can fill a named volume only in a job with an image",
        )?;
        require(
            self.named_volumes().iter().all(|name| name.base().len() <= MAX_NAME_BYTES),
            "volumes.name",
            &format!("can have at most {MAX_NAME_BYTES} bytes together with the group of the job"),
        )
    }
}
