//! Applies the description of GPUs and their driver to a container.
//!
//! The agent always discovers the device files itself, because they must match its assignment. The host's CDI specification,
//! if there is one, adds to them and describes the driver. In an image, the libraries and programs of the driver also
//! appear in `/usr/local/nvidia`, as in Mesos.
//!
//! A specification that would give a container another GPU is rejected as out of date.
//!
//! No program runs on an image as root, neither a hook nor `ldconfig`: NVIDIA's toolkit has had several escapes from
//! containers there. The launcher makes the links and edits the linker's cache itself, after it has made the image
//! its root directory, and before it mounts anything of the host.
//!
//! # Compared with NVIDIA's container toolkit
//! Each item says what the toolkit does, and then whether Meseta does the same.
//!
//! - Adds `/dev/nvidiaN`, `nvidiactl`, `nvidia-uvm`, `nvidia-uvm-tools`, and the capabilities of a MIG instance:
//!   Done.
//! - Adds `nvidia-modeset`, and the GPU's files in `/dev/dri` with their links in `by-path`: Done. `nvidia-modeset`
//!   and `card*` control displays, so our own discovery adds them only if every user of the host may open them.
//!   Containers of the Docker daemon get no links.
//! - Adds `gdrdrv`, `nvidia-fs*` and `/dev/infiniband` if `NVIDIA_GDRCOPY`, `NVIDIA_GDS` or `NVIDIA_MOFED` is set:
//!   Done without the variables, for the files that every user of the host may open. InfiniBand needs the host's
//!   network, and lifts the limit for locked memory.
//! - Mounts the libraries of the running driver's version: Done. Those for 32-bit programs only if a specification
//!   names them.
//! - Mounts `nvidia-smi` and the other programs, the GSP firmware, and the sockets of `nvidia-persistenced` and the
//!   fabric manager: Done.
//! - Mounts the files by which EGL, Vulkan, OpenCL and OptiX find the driver: Done.
//! - Links sonames, `libcuda.so`, `libGLX_indirect.so.0` and the GBM back end: Done. Containers of the Docker daemon
//!   have these names only in `/usr/local/nvidia`, and no GBM back end.
//! - Updates the linker's cache, and adds a file to `ld.so.conf.d`: Done. Declined for containers of the Docker
//!   daemon, whose files the agent cannot edit. They have `LD_LIBRARY_PATH`, as have images with musl.
//! - Prefers newer libraries in `/usr/local/cuda/compat`: Done, except on desktop GPUs, which do not support them,
//!   and for containers of the Docker daemon.
//! - Selects GPUs by `NVIDIA_VISIBLE_DEVICES`: Done, but only among the assigned GPUs.
//! - Selects libraries by `NVIDIA_DRIVER_CAPABILITIES`: Declined. A container gets all of them, as with CDI.
//! - Rejects an image whose `NVIDIA_REQUIRE_*` the driver does not meet: Declined, as with CDI. Many such images
//!   work, and CUDA itself reports a driver that is too old.
//! - Mounts the modules and the configuration of an X server: Only from a specification. EGL and Vulkan render
//!   without a server.
//! - Mounts `/etc/cufile.json` and `/run/udev` for GPUDirect Storage: Only from a specification, because they
//!   describe the storage of the whole host.
//! - Mounts the pipes of MPS in `/tmp/nvidia-mps`: Declined. Any user could create that directory, and one server of
//!   MPS would join the tasks of different teams.
//! - Adds NVSwitch devices, IMEX channels, and the capabilities to configure or monitor MIG: Declined for our own
//!   discovery, because they reach beyond a task's GPUs. A specification can add the first two.
//! - Hides other GPUs in `/proc/driver/nvidia`, and keeps the driver from creating device files: Declined. The
//!   devices cgroup denies access to other GPUs, whatever files a container has.
//! - Supports Tegra through CSV files, and WSL2 through DXCore: Only through a specification that `nvidia-ctk` has
//!   generated. Neither has been tried on a real host.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

use super::cdi::Specification;
use super::device::Device;
use super::discovery;
use super::edits::ContainerEdits;
use super::libraries::LibraryFile;
use super::settings::GpuSettings;
use crate::host::context::During;
use crate::host::files;
use crate::host::linker_cache::is_library_name;
use crate::isolation::error::IsolationError;
use crate::plan::layout::{DRIVER_LIBRARIES, DRIVER_PROGRAMS};
use crate::plan::{DEFAULT_PATH, DeviceRule, LaunchPlan};

/// Words in the names of GPUs that are not made for data centers. CUDA's forward compatibility fails on most of them.
const DESKTOP_WORDS: [&str; 4] = ["geforce", "rtx", "quadro", "titan"];
const SEARCH_STEP: &str = "cannot search the host for the GPU driver";

fn variable<'a>(environment: &'a [(String, String)], name: &str) -> Option<&'a str> {
    environment.iter().rfind(|(other, _)| other == name).map(|(_, value)| value.as_str())
}

/// Returns the assigned devices that `NVIDIA_VISIBLE_DEVICES` selects; an index counts among them. Returns `None` if the
/// container needs no driver.
pub(super) fn select(assigned: &[Device], environment: &[(String, String)]) -> Option<Vec<Device>> {
    let wanted = variable(environment, "NVIDIA_VISIBLE_DEVICES").unwrap_or("all");
    let is_wanted = |(index, device): &(usize, &Device)| {
        wanted.split(',').any(|name| ["all", &device.uuid, &index.to_string()].contains(&name.trim()))
    };
    let selected = assigned.iter().enumerate().filter(is_wanted).map(|(_, device)| device.clone());
    (!assigned.is_empty() && !["", "void"].contains(&wanted)).then(|| selected.collect())
}

/// The host's description of some devices.
pub(super) struct DeviceDescription {
    discovered: ContainerEdits,
    /// The edits of the host's CDI specification; empty without one. Only containers with images depend on them.
    specified: Result<ContainerEdits, IsolationError>,
}

impl DeviceDescription {
    /// Discovers the device files, and reads the CDI specification. May block.
    pub(super) fn find(settings: &GpuSettings, devices: &[Device]) -> Result<Self, IsolationError> {
        let discovered = discovery::of_devices(settings, devices)?;
        let specification = if settings.amd().is_some() { Ok(None) } else { Specification::find(settings) };
        let specified = match specification {
            Ok(Some(specification)) => specification.edits(settings, devices, &discovered.device_nodes),
            Ok(None) => Ok(ContainerEdits::default()),
            Err(error) => Err(error.into()),
        };
        Ok(Self { discovered, specified })
    }

    /// Returns the device files that a container with these devices may open, with or without an image.
    pub(super) fn rules(&self) -> Vec<DeviceRule> {
        if let Err(error) = &self.specified {
            // A container without an image uses the driver of the host as it is.
            tracing::warn!("containers with images cannot use GPUs: {error}");
        }
        let nodes = self.specified.iter().chain([&self.discovered]).flat_map(|edits| &edits.device_nodes);
        let rules =
            nodes.map(|node| DeviceRule { block: node.block, major: node.major, minor: Some(node.minor) });
        BTreeSet::from_iter(rules).into_iter().collect()
    }
}

/// Adds the driver and these devices to the plan of a container with an image and with this environment.
pub(super) fn inject(
    settings: &GpuSettings,
    devices: &[Device],
    description: DeviceDescription,
    environment: &[(String, String)],
    plan: &mut LaunchPlan,
) -> Result<(), IsolationError> {
    let mut edits = description.discovered;
    edits.extend(description.specified?);
    // All of ROCm besides the kernel's driver belongs into the image.
    if settings.amd().is_none() {
        let mut libraries = library_files(&edits).during(SEARCH_STEP)?;
        if libraries.is_empty() {
            edits.extend(discovery::of_driver(settings).during(SEARCH_STEP)?);
            libraries = library_files(&edits).during(SEARCH_STEP)?;
        }
        if libraries.is_empty() {
            return Err(IsolationError(format!(
                "cannot find the libraries of the GPU driver {} on this host; install them, or describe them with \
                 'nvidia-ctk cdi generate --output=/etc/cdi/nvidia.yaml'",
                settings.driver_version
            )));
        }
        plan.image_edits.libraries = link_libraries(&libraries, &mut edits).during(SEARCH_STEP)?;
        plan.image_edits.driver_major = forward_compatible_major(settings, devices);
        link_programs(&mut edits);
        add_search_paths(environment, &mut edits);
    }
    edits.links.retain(|path, _| edits.mounts.iter().all(|mount| mount.target != *path));
    edits.device_nodes.sort_by(|one, other| one.path.cmp(&other.path));
    edits.device_nodes.dedup();
    plan.devices.extend(edits.device_nodes);
    plan.mounts.extend(edits.mounts);
    plan.environment.extend(edits.environment);
    plan.image_edits.links.extend(edits.links);
    Ok(())
}

/// A library that a container gets.
struct MountedLibrary {
    source: PathBuf,
    target: PathBuf,
}

/// Returns the shared libraries among the mounted files, and in the mounted directories for libraries.
#[expect(clippy::disallowed_methods, reason = "these paths belong to the host's administrator")]
fn library_files(edits: &ContainerEdits) -> io::Result<Vec<MountedLibrary>> {
    let mut found = Vec::new();
    for mount in &edits.mounts {
        let Some(source) = &mount.source else { continue };
        found.push(MountedLibrary { source: source.clone(), target: mount.target.clone() });
        for directory in &edits.library_directories {
            let Ok(rest) = directory.strip_prefix(&mount.target) else { continue };
            for name in files::names(&source.join(rest))? {
                found.push(MountedLibrary {
                    source: source.join(rest).join(&name),
                    target: directory.join(name),
                });
            }
        }
    }
    found.retain(|MountedLibrary { source, target }| {
        let name = target.file_name().unwrap_or_default().to_string_lossy();
        is_library_name(&name) && source.is_file()
    });
    Ok(found)
}

/// Links each library under all its names: beside it, and in [`DRIVER_LIBRARIES`]. Returns the paths for the linker's cache.
fn link_libraries(libraries: &[MountedLibrary], edits: &mut ContainerEdits) -> io::Result<Vec<PathBuf>> {
    let mut paths = BTreeMap::new();
    for MountedLibrary { source, target } in libraries {
        let Some(library) = LibraryFile::read(source)? else { continue };
        for name in library.names(source)? {
            if paths.contains_key(&name) {
                continue;
            }
            let alias = Path::new(DRIVER_LIBRARIES).join(&name);
            let beside = target.with_file_name(&name);
            edits.links.insert(alias.clone(), target.clone());
            // The mount of a directory would hide a link in it.
            if edits.mounts.iter().any(|mount| mount.target == *target) {
                edits.links.insert(beside.clone(), target.clone());
                paths.insert(name, beside);
            } else {
                paths.insert(name, alias);
            }
        }
    }
    if let Some(allocator) = paths.get("libnvidia-allocator.so.1") {
        // Mesa loads this library under the name of the kernel's module.
        edits.links.insert(allocator.with_file_name("gbm/nvidia-drm_gbm.so"), allocator.clone());
    }
    Ok(paths.into_values().collect())
}

/// Links the mounted programs in [`DRIVER_PROGRAMS`].
fn link_programs(edits: &mut ContainerEdits) {
    for mount in &edits.mounts {
        let name = mount.target.file_name().unwrap_or_default();
        if name.to_string_lossy().starts_with("nvidia-") && mount.target.extension().is_none() {
            edits.links.entry(Path::new(DRIVER_PROGRAMS).join(name)).or_insert_with(|| mount.target.clone());
        }
    }
}

fn add_search_paths(environment: &[(String, String)], edits: &mut ContainerEdits) {
    edits.environment.push((protocol::gpus::DRIVER_VARIABLE.to_owned(), DRIVER_LIBRARIES.to_owned()));
    for (name, default, added) in
        [("PATH", Some(DEFAULT_PATH), DRIVER_PROGRAMS), ("LD_LIBRARY_PATH", None, DRIVER_LIBRARIES)]
    {
        let before = variable(environment, name).filter(|value| !value.is_empty()).or(default);
        let value = before.map_or(added.to_owned(), |before| format!("{before}:{added}"));
        edits.environment.push((name.to_owned(), value));
    }
}

/// Returns the major version of the driver, if these devices work with the newer libraries that an image may have.
fn forward_compatible_major(settings: &GpuSettings, devices: &[Device]) -> Option<u32> {
    let mut words = devices.iter().flat_map(|device| device.model().words());
    if words.any(|word| DESKTOP_WORDS.contains(&word.as_str())) {
        return None;
    }
    settings.driver_version.split('.').next()?.parse().ok()
}
