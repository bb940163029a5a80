//! The keys `volumes`, `volumes_from` and `tmpfs`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use api::job_file::limits::MAX_LIST_ITEMS;
use api::job_file::{VolumeSpec, volume_word};
use protocol::container_options::is_package_directory;

use super::{ComposeService, WrittenPaths};
use crate::document::without_dots;
use crate::key::ComposeKey;
use crate::project::ComposeProject;

pub(super) enum ComposeMountSource {
    /// The volume already names its source.
    Complete,
    /// A volume without a name.
    Anonymous,
    /// A directory below `~`, by the rest of its path.
    Home(String),
    /// A file or directory, by its absolute path.
    Bind { path: PathBuf, is_in_project: bool },
}

/// An entry of `volumes`, in either syntax.
pub(super) struct ComposeMount<'a> {
    pub key: ComposeKey<'a>,
    pub source: ComposeMountSource,
    pub volume: VolumeSpec,
}

/// Returns a path in a container in its simplest absolute form.
pub(super) fn container_path(text: &str) -> String {
    without_dots(&Path::new("/").join(text)).display().to_string()
}

fn bind(text: &str, key: &ComposeKey<'_>, project: &ComposeProject<'_>) -> ComposeMountSource {
    let path = key.file().resolve(text);
    if let Some(rest) = text.strip_prefix("~/").filter(|rest| !rest.is_empty() && !path.is_file()) {
        return ComposeMountSource::Home(rest.to_owned());
    }
    // Many files write "${PWD}/data" for "./data".
    let is_inside = path.starts_with(project.directory()) && project.directory().parent().is_some();
    let is_in_project = !text.starts_with('~') && (is_inside || !text.starts_with('/'));
    ComposeMountSource::Bind { path, is_in_project }
}

/// Applies options such as `size=64m,mode=1777`.
fn make_tmpfs(volume: &mut VolumeSpec, options: &str, key: &ComposeKey<'_>) {
    volume.tmpfs = true;
    for option in options.split_terminator(',') {
        if let Some(size) = option.strip_prefix("size=") {
            volume.size = key.convert_size(size);
        } else if !["rw", "exec", "nosuid", "nodev", "mode=1777"].contains(&option) {
            key.warn(&format!("has no effect for '{option}': every user of the container can use a tmpfs"));
        }
    }
}

impl<'a> ComposeMount<'a> {
    /// Returns the mounts of a service. The last one for a path wins.
    pub(super) fn all(service: &ComposeKey<'a>, project: &ComposeProject<'_>) -> Vec<Self> {
        let mut mounts = BTreeMap::new();
        for key in service.get("volumes").items() {
            let mut mount = Self { key, source: ComposeMountSource::Complete, volume: VolumeSpec::default() };
            let outcome =
                if mount.key.is_map() { mount.read_long(project) } else { mount.read_short(project) };
            if outcome.is_some() {
                mounts.insert(mount.volume.path.clone(), mount);
            }
            if mounts.len() > MAX_LIST_ITEMS {
                service
                    .get("volumes")
                    .refuse(&format!("has more than {MAX_LIST_ITEMS} entries: mount whole directories"));
                break;
            }
        }
        mounts.into_values().collect()
    }

    fn read_short(&mut self, project: &ComposeProject<'_>) -> Option<()> {
        let text = self.key.required()?;
        let mut parts: Vec<&str> = text.split(':').collect();
        if parts.len() > 3 || parts.contains(&"") {
            return self.key.fail(&format!(
                "has the invalid entry '{text}': write SOURCE:TARGET, and set its variables"
            ));
        }
        let options = if matches!(parts[..], [_, _, _] | [_, "ro" | "rw"]) { parts.pop()? } else { "" };
        for option in options.split_terminator(',') {
            match option {
                "ro" => self.volume.read_only = true,
                "nocopy" => self.volume.no_copy = true,
                "rw" => {}
                _ => self.key.warn(&format!("has the option '{option}', which has no effect")),
            }
        }
        self.volume.path = container_path(parts.pop()?);
        match parts.pop() {
            Some(path) if path.starts_with(['.', '/', '~']) => self.source = bind(path, &self.key, project),
            name => self.use_volume(name, project)?,
        }
        Some(())
    }

    fn read_long(&mut self, project: &ComposeProject<'_>) -> Option<()> {
        let key = self.key.clone();
        let source = key.get("source");
        let kind = key.get("type");
        key.without_effect(&["consistency", "image"], "it is for another kind of mount");
        key.get("bind").without_effect(
            &["propagation", "selinux", "recursive"],
            "the agent chooses how it mounts paths",
        );
        key.get("volume").without_effect(&["labels"], "only services have labels");
        key.get("tmpfs").without_effect(&["mode"], "every user of the container can use a tmpfs");
        let creates = key.get("bind").get("create_host_path");
        if creates.boolean() == Some(false) {
            creates.warn("has no effect: a missing directory is always created");
        }
        self.volume.read_only = key.get("read_only").is_true();
        self.volume.size = key.get("tmpfs").get("size").size();
        self.volume.no_copy = key.get("volume").get("nocopy").is_true();
        self.volume.subpath =
            key.get("volume").get("subpath").text().map(|path| path.trim_matches('/').to_owned());
        self.volume.path = container_path(key.get("target").required()?);
        match kind.text() {
            None | Some("volume") => self.use_volume(source.text(), project)?,
            Some("bind") => self.source = bind(source.required()?, &source, project),
            Some("tmpfs") => self.volume.tmpfs = true,
            Some(other) => return kind.fail(&format!("cannot be '{other}': choose volume, bind or tmpfs")),
        }
        Some(())
    }

    fn use_volume(&mut self, name: Option<&str>, project: &ComposeProject<'_>) -> Option<()> {
        let Some(name) = name else {
            self.source = ComposeMountSource::Anonymous;
            return Some(());
        };
        let definition = project.definition("volumes", name, &self.key)?;
        let external = definition.get("external");
        let shared_name =
            definition.get("name").or(external.long("name")).text().or(external.is_used().then_some(name));
        let remedy = "mount the storage on the agents, and use its path instead of this volume";
        if definition.get("driver").text().is_some_and(|driver| driver != "local") {
            definition.unsupported(&["driver"], remedy);
        }
        let options = definition.get("driver_opts");
        let option = |name: &str| options.entry(name).and_then(|value| value.text()).unwrap_or_default();
        if option("o").split(',').any(|flag| flag == "bind" || flag == "rbind")
            && !option("device").is_empty()
        {
            self.volume.read_only |= option("o").split(',').any(|flag| flag == "ro");
            self.source = bind(option("device"), &options, project);
        } else if option("type") == "tmpfs" {
            options.warn("gives each container its own tmpfs: remove it if services share the files");
            make_tmpfs(&mut self.volume, option("o"), &options);
        } else {
            definition.unsupported(&["driver_opts"], remedy);
            self.volume.name = Some(shared_name.map_or_else(|| name.to_owned(), |name| format!("/{name}")));
        }
        self.volume.multi_writer =
            definition.get("x-meseta").get("multi_writer").is_true() && !self.volume.read_only;
        let of_volume = definition.get("x-meseta").get("backup");
        let backup = self.key.long("x-meseta").get("backup").or(of_volume);
        if backup.is_set() {
            let command = backup.get("command").string();
            let archive = backup.get("archive").string();
            let every = backup.get("every");
            self.volume.backup = Some(Box::new(api::job_file::BackupSpec {
                every: every.convert(every.required()?)?,
                command,
                archive,
            }));
        }
        if external.is_used() {
            external.warn(
                "names a volume of your team, which starts empty if it is new: Docker's data is not copied",
            );
        }
        Some(())
    }
}

impl ComposeService<'_> {
    pub(super) fn read_mounts(&mut self, written: &WrittenPaths) {
        let mut volumes = Vec::new();
        let lenders = self.key.get("volumes_from");
        if lenders.items().len() > MAX_LIST_ITEMS {
            lenders.refuse(&format!("has more than {MAX_LIST_ITEMS} entries: use named volumes"));
        }
        for item in lenders.items().iter().take(MAX_LIST_ITEMS) {
            let text = item.text().unwrap_or_default();
            let (name, mode) = text.split_once(':').unwrap_or((text, ""));
            let lender =
                self.project.services.get(name).filter(|lender| {
                    lender.get("volumes").is_used() && !lender.get("volumes_from").is_used()
                });
            let Some(lender) = lender else {
                item.refuse(
                    "needs a service that lists all its 'volumes': mount a named volume in both services",
                );
                continue;
            };
            for mut mount in ComposeMount::all(lender, self.project) {
                mount.volume.read_only |= mode == "ro";
                mount.volume.multi_writer &= !mount.volume.read_only;
                mount.volume.backup = None;
                volumes.push(self.volume(mount, name, written));
            }
        }
        for mount in ComposeMount::all(&self.key, self.project) {
            volumes.push(self.volume(mount, self.name, written));
        }
        for item in self.key.get("tmpfs").items() {
            let Some(text) = item.text() else { continue };
            let (path, options) = text.split_once(':').unwrap_or((text, ""));
            let mut volume = VolumeSpec { path: container_path(path), ..VolumeSpec::default() };
            make_tmpfs(&mut volume, options, &item);
            volumes.push(volume);
        }
        if let Some(mount) = self.database_mount(&volumes) {
            volumes.push(self.volume(mount, self.name, written));
        }
        // The order of the paths mounts each directory before those within it.
        let by_path: BTreeMap<_, _> =
            volumes.into_iter().map(|volume| (volume.path.clone(), volume)).collect();
        self.job.task.volumes = by_path.into_values().collect();
        self.stay_with_host_paths(written);
    }

    /// Completes the volume of a mount that the service `owner` lists.
    fn volume(&self, mount: ComposeMount<'_>, owner: &str, written: &WrittenPaths) -> VolumeSpec {
        let ComposeMount { key, source, mut volume } = mount;
        let has_replicas = self.is_replicated() && owner == self.name;
        match source {
            ComposeMountSource::Complete => {}
            ComposeMountSource::Home(rest) => super::binds::bind_home(&rest, &mut volume, &key),
            ComposeMountSource::Bind { path, is_in_project } => {
                let path = without_dots(&path.join(volume.subpath.take().unwrap_or_default()));
                volume.no_copy = false;
                if is_in_project {
                    self.bind_project_path(&path, &mut volume, &key, written);
                } else {
                    super::binds::bind_host_path(&path, &mut volume, &key);
                }
            }
            // Such a volume only uncovers the image's files below a mount of source code.
            ComposeMountSource::Anonymous if is_package_directory(&volume.path) => volume.scratch = true,
            ComposeMountSource::Anonymous if has_replicas && self.is_placed() => {
                key.refuse(&format!(
                    "would lose the files in {path}, because the service's tasks run on several hosts: mount a path of the hosts, \
                     or discard the files with 'x-meseta: {{volumes: [{{path: {path}, scratch: true}}]}}' in place of this entry",
                    path = volume.path
                ));
            }
            ComposeMountSource::Anonymous => {
                volume.name = Some(format!("{}{owner}", VolumeSpec::ANONYMOUS_VOLUME_PREFIX));
                volume.subpath = Some(volume_word(&volume.path));
            }
        }
        volume
    }
}
