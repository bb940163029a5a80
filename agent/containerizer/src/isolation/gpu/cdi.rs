//! Reads the description of GPUs from a specification of the Container Device Interface (CDI).
//!
//! Hooks are never run, because they would work on an untrusted image as root. Those of NVIDIA's toolkit become edits.
//!
//! # The fields of a specification
//! - `kind`, `devices`: Done for `nvidia.com/gpu`. Entries are found by UUID or index, or by the name `all` if it is
//!   the only one. Other kinds are declined, because Meseta does not schedule such devices.
//! - `env`: Done. Meseta's own variables for GPUs take precedence.
//! - `deviceNodes`: Done. The numbers of the host's present file replace those in the specification, because some
//!   change with each boot. For the same reason, the agent finds the files in `/dev/dri` itself. A missing optional
//!   file, such as `nvidia-modeset`, is left out.
//! - `fileMode`, `uid`, `gid` and `permissions` of a node; `additionalGids`: Declined. Every user of the container
//!   can open its device files, so it needs no group.
//! - `mounts`: Done for bind mounts and `tmpfs`. A bind mount is read-only unless it has the option `rw`.
//! - `hooks`: Never run. `create-symlinks` and `update-ldcache` become edits, except in containers of the Docker
//!   daemon. `enable-cuda-compat` is ignored, because `injection.rs` decides about forward compatibility itself.
//!   `chmod` and `disable-device-node-modification` are not needed. Others cause a warning.
//! - `intelRdt`, `netDevices`: Declined with an error. NVIDIA's specifications have neither.
//! - `annotations`, `cdiVersion`: Ignored, because they do not change a container.
#![expect(clippy::disallowed_methods, reason = "these paths belong to the host's administrator")]

use std::fs;
use std::io;
use std::path::{Component, Path, PathBuf};

use serde::Deserialize;
use serde_json::Value;

use super::device::Device;
use super::device_files::{MODESET_MINOR, NVIDIA_MAJOR};
use super::edits::ContainerEdits;
use super::libraries::is_of_other_driver;
use super::settings::GpuSettings;
use super::{discovery, yaml};
use crate::host::context::{During, StepError};
use crate::host::{devices, files};
use crate::isolation::error::IsolationError;
use crate::plan::{DeviceFile, Mount};

/// Directories of specifications, by descending priority.
const DIRECTORIES: [&str; 2] = ["/var/run/cdi", "/etc/cdi"];
const KIND: &str = "nvidia.com/gpu";
/// Hooks that need no edit, and cause no warning.
const IMPLIED_HOOKS: [&str; 3] = ["chmod", "disable-device-node-modification", "enable-cuda-compat"];

/// Reason why a specification cannot be applied.
#[derive(Debug, thiserror::Error)]
enum SpecificationError {
    #[error("is out of date: '{0}' does not exist on this host")]
    Missing(PathBuf),
    #[error("is out of date: '{path}' does not belong to the running driver {version}")]
    OtherDriver { path: PathBuf, version: String },
    #[error("is out of date: '{0}' belongs to another GPU")]
    OtherGpu(PathBuf),
    #[error("has the invalid entry '{0}'")]
    Invalid(String),
    #[error("has '{0}', which Meseta does not support")]
    Unsupported(&'static str),
    #[error("cannot be compared with this host: {0}")]
    Host(#[from] io::Error),
}

/// The specification of NVIDIA's GPUs. All of its scalars are strings: see [`yaml::documents`].
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Specification {
    #[serde(skip)]
    path: PathBuf,
    #[serde(default)]
    devices: Vec<SpecifiedDevice>,
    #[serde(default)]
    container_edits: SpecifiedEdits,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct SpecifiedDevice {
    name: String,
    #[serde(default)]
    container_edits: SpecifiedEdits,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct SpecifiedEdits {
    env: Vec<String>,
    device_nodes: Vec<SpecifiedNode>,
    mounts: Vec<SpecifiedMount>,
    hooks: Vec<SpecifiedHook>,
    intel_rdt: Option<Value>,
    net_devices: Vec<Value>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct SpecifiedNode {
    path: PathBuf,
    host_path: Option<PathBuf>,
    r#type: Option<String>,
    major: Option<String>,
    minor: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct SpecifiedMount {
    host_path: PathBuf,
    container_path: PathBuf,
    r#type: Option<String>,
    #[serde(default)]
    options: Vec<String>,
}

#[derive(Deserialize)]
struct SpecifiedHook {
    path: PathBuf,
    #[serde(default)]
    args: Vec<String>,
}

impl Specification {
    /// Returns the host's specification of NVIDIA's GPUs, if it has one.
    pub(super) fn find(settings: &GpuSettings) -> Result<Option<Self>, StepError> {
        for directory in DIRECTORIES.map(|directory| settings.on_host(directory)) {
            let names = files::names(&directory).during("cannot list the CDI specifications")?;
            for name in names.iter().filter(|name| name.ends_with(".yaml") || name.ends_with(".json")) {
                let path = directory.join(name);
                let step = format!("cannot read the CDI specification {}", path.display());
                let documents = yaml::documents(&fs::read_to_string(&path).during(&step)?).during(&step)?;
                if let Some(found) = documents.into_iter().find(|one| one["kind"].as_str() == Some(KIND)) {
                    return Ok(Some(Self { path, ..Self::deserialize(without_nulls(found)).during(&step)? }));
                }
            }
        }
        Ok(None)
    }

    /// Returns the edits for these devices, whose device files the agent has discovered as `discovered`.
    ///
    /// # Errors
    /// The specification is invalid, or does not describe this host any more.
    pub(super) fn edits(
        &self,
        settings: &GpuSettings,
        gpus: &[Device],
        discovered: &[DeviceFile],
    ) -> Result<ContainerEdits, IsolationError> {
        let converter = EditConverter { settings, gpus, discovered };
        let mut all = ContainerEdits::default();
        let of_devices = gpus.iter().filter_map(|gpu| self.entry(gpu)).map(|entry| &entry.container_edits);
        for specified in [&self.container_edits].into_iter().chain(of_devices) {
            all.extend(converter.convert(specified).map_err(|error| {
                let path = self.path.display();
                IsolationError(format!(
                    "the CDI specification {path} {error}; run 'nvidia-ctk cdi generate --output={path}' on this host, or \
                     remove the file"
                ))
            })?);
        }
        Ok(all)
    }

    /// Returns the entry of a device. A MIG instance that is newer than the specification has none.
    fn entry(&self, gpu: &Device) -> Option<&SpecifiedDevice> {
        let named = |name: &str| self.devices.iter().find(|entry| entry.name == name);
        if gpu.mig.is_some() {
            return named(&gpu.uuid);
        }
        named(&gpu.uuid)
            .or_else(|| named(&gpu.index.to_string()))
            .or_else(|| named(&format!("gpu{}", gpu.index)))
            // On WSL2, one device file leads to all GPUs.
            .or_else(|| named("all").filter(|_| self.devices.len() == 1))
    }
}

/// Removes the keys without a value, which YAML uses for empty lists.
fn without_nulls(value: Value) -> Value {
    match value {
        Value::Object(entries) => {
            let present = entries.into_iter().filter(|(_, value)| !value.is_null());
            Value::Object(present.map(|(key, value)| (key, without_nulls(value))).collect())
        }
        Value::Array(items) => items.into_iter().map(without_nulls).collect(),
        other => other,
    }
}

/// Compares the edits of a specification with the host, for a container with these GPUs.
struct EditConverter<'a> {
    settings: &'a GpuSettings,
    gpus: &'a [Device],
    discovered: &'a [DeviceFile],
}

impl EditConverter<'_> {
    fn convert(&self, specified: &SpecifiedEdits) -> Result<ContainerEdits, SpecificationError> {
        if specified.intel_rdt.is_some() {
            return Err(SpecificationError::Unsupported("intelRdt"));
        }
        if !specified.net_devices.is_empty() {
            return Err(SpecificationError::Unsupported("netDevices"));
        }
        let mut edits = ContainerEdits::default();
        for variable in &specified.env {
            let (name, value) =
                variable.split_once('=').ok_or_else(|| SpecificationError::Invalid(variable.clone()))?;
            edits.environment.push((name.to_owned(), value.to_owned()));
        }
        // The discovered files have the present numbers, some of which change with each boot.
        for node in specified.device_nodes.iter().filter(|node| !self.is_discovered(&node.path)) {
            let name = node.path.to_str().and_then(|path| path.strip_prefix("/dev/"));
            let is_optional = name.is_some_and(discovery::is_optional_device);
            let file = match self.device_file(node) {
                // The driver creates some of these files only on demand.
                Err(SpecificationError::Missing(_)) if is_optional => continue,
                outcome => outcome?,
            };
            if self.is_of_other_gpu(&file) {
                return Err(SpecificationError::OtherGpu(file.path));
            }
            edits.device_nodes.push(file);
        }
        for mount in &specified.mounts {
            edits.mounts.push(self.mount(mount)?);
        }
        for hook in &specified.hooks {
            add_hook(hook, &mut edits)?;
        }
        edits.links.retain(|path, _| !self.is_discovered(path));
        Ok(edits)
    }

    /// Reports whether the agent's own discovery decides about a path. The names of the files for rendering change with
    /// each boot, and the agent finds them by the PCI addresses.
    fn is_discovered(&self, path: &Path) -> bool {
        let has_addresses = self.gpus.iter().all(|gpu| gpu.pci_bus_id.is_some());
        self.discovered.iter().any(|own| own.path == path)
            || (has_addresses && path.starts_with(discovery::RENDERING_DIRECTORY))
    }

    fn device_file(&self, node: &SpecifiedNode) -> Result<DeviceFile, SpecificationError> {
        let path = plain_path(&node.path)?;
        let invalid = || SpecificationError::Invalid(node.path.display().to_string());
        let block = match node.r#type.as_deref() {
            None | Some("c" | "u") => false,
            Some("b") => true,
            Some(_) => return Err(invalid()),
        };
        if !path.starts_with("/dev") {
            return Err(invalid());
        }
        let source = node.host_path.as_ref().unwrap_or(&node.path);
        if let Some(device) = devices::inspect(&self.settings.on_host(source), path.clone())? {
            return Ok(device.file);
        }
        let major = node.major.as_deref().ok_or_else(|| SpecificationError::Missing(source.clone()))?;
        let major = major.parse().map_err(|_| invalid())?;
        let minor = node.minor.as_deref().unwrap_or("0").parse().map_err(|_| invalid())?;
        Ok(DeviceFile { path, block, major, minor })
    }

    /// Reports whether a device file would give the container a GPU or a MIG instance that it does not own.
    fn is_of_other_gpu(&self, file: &DeviceFile) -> bool {
        let is_own = self.discovered.iter().any(|own| own.major == file.major && own.minor == file.minor);
        let is_gpu = file.major == NVIDIA_MAJOR && file.minor < MODESET_MINOR;
        !file.block && !is_own && (is_gpu || file.path.starts_with("/dev/nvidia-caps"))
    }

    fn mount(&self, specified: &SpecifiedMount) -> Result<Mount, SpecificationError> {
        let mut mount = Mount {
            target: plain_path(&specified.container_path)?,
            read_only: !specified.options.iter().any(|option| option == "rw"),
            options: "nosuid,nodev".into(),
            ..Mount::default()
        };
        match specified.r#type.as_deref() {
            None | Some("" | "bind" | "none") => {}
            Some("tmpfs") => {
                mount.kind = Some("tmpfs".into());
                mount.read_only = specified.options.iter().any(|option| option == "ro");
                let values = specified.options.iter().filter(|option| option.contains('='));
                mount.options.extend(values.map(|option| format!(",{option}")));
                return Ok(mount);
            }
            Some(other) => return Err(SpecificationError::Invalid(format!("type: {other}"))),
        }
        let path = specified.host_path.clone();
        let source = self.settings.on_host(&path);
        if !source.try_exists()? {
            return Err(SpecificationError::Missing(path));
        }
        if is_of_other_driver(&path, &self.settings.driver_version) {
            return Err(SpecificationError::OtherDriver {
                path,
                version: self.settings.driver_version.clone(),
            });
        }
        Ok(Mount { source: Some(source), ..mount })
    }
}

/// Accepts an absolute path without `..`.
fn plain_path(path: &Path) -> Result<PathBuf, SpecificationError> {
    if path.is_absolute() && path.components().all(|part| part != Component::ParentDir) {
        Ok(path.to_owned())
    } else {
        Err(SpecificationError::Invalid(path.display().to_string()))
    }
}

/// Adds the effect of a hook of `nvidia-cdi-hook` or `nvidia-ctk hook`.
fn add_hook(hook: &SpecifiedHook, edits: &mut ContainerEdits) -> Result<(), SpecificationError> {
    let name = hook.args.iter().skip(1).find(|word| *word != "hook").map_or("", String::as_str);
    match name {
        "create-symlinks" => {
            for link in flag_values(&hook.args, "--link") {
                let (target, path) =
                    link.split_once("::").ok_or_else(|| SpecificationError::Invalid(link.to_owned()))?;
                edits.links.insert(plain_path(Path::new(path))?, target.into());
            }
        }
        "update-ldcache" => {
            for directory in flag_values(&hook.args, "--folder") {
                edits.library_directories.push(plain_path(Path::new(directory))?);
            }
        }
        _ if IMPLIED_HOOKS.contains(&name) => {}
        _ => {
            tracing::warn!(program = %hook.path.display(), name, "unknown hook of a CDI specification not run")
        }
    }
    Ok(())
}

/// Returns the values of all `FLAG VALUE` and `FLAG=VALUE`.
fn flag_values<'a>(words: &'a [String], flag: &str) -> Vec<&'a str> {
    let separate = words.windows(2).filter(|pair| pair[0] == flag).map(|pair| pair[1].as_str());
    let joined = words.iter().filter_map(|word| word.strip_prefix(flag)?.strip_prefix('='));
    separate.chain(joined).collect()
}
