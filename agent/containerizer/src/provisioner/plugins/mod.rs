//! Volumes of plugins that run on the agent's host: Docker volume plugins, and CSI node plugins (`csi`, over `grpc`).
//!
//! A volume is recorded durably before it is mounted, so that it is unmounted after every crash and reboot.

mod csi;
pub(super) mod error;
mod grpc;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Condvar, Mutex, PoisonError};
use std::time::Duration;

use protocol::ContainerId;
use protocol::task::DiskAttachment;
use protocol::wire::v1::volume::source::{DockerVolume, Type};
use protocol::wire::v1::volume::{Mode, Source};
use serde::{Deserialize, Serialize};

use crate::downloads::http::SocketClient;
use crate::host::context::{During, StepError};
use crate::host::files;
pub use csi::csi_node_attributes;
use csi::{CsiMount, NodePlugin};
use error::VolumePluginError;

/// Time for one call of a plugin, which may have to attach a disk. Source: Docker and Kubernetes.
const CALL_TIMEOUT: Duration = Duration::from_secs(120);
const RECORD: &str = "volumes.json";

#[derive(Serialize, Deserialize)]
pub(crate) enum PluginMount {
    Docker {
        socket: PathBuf,
        request: MountRequest,
        /// Whether the plugin has confirmed the mount.
        mounted: bool,
    },
    Csi(CsiMount),
}

/// Body of the calls `Get` and `Create` of a Docker volume plugin.
#[derive(Serialize)]
struct VolumeRequest<'a> {
    #[serde(rename = "Name")]
    name: &'a str,
    #[serde(rename = "Opts", skip_serializing_if = "Option::is_none")]
    options: Option<BTreeMap<&'a str, &'a str>>,
}

/// Body of the calls `Mount` and `Unmount` of a Docker volume plugin.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct MountRequest {
    #[serde(rename = "Name")]
    name: String,
    /// Tells the uses of one volume apart.
    #[serde(rename = "ID")]
    user: String,
}

/// The reply of a Docker volume plugin to any call.
#[derive(Default, Deserialize)]
struct DriverReply {
    /// Absent or empty after a success.
    #[serde(rename = "Err")]
    error: Option<String>,
    #[serde(rename = "Mountpoint")]
    mount_point: Option<PathBuf>,
}

/// Mounts and unmounts volumes. All methods may block.
pub(super) struct VolumePlugins {
    /// `--csi_plugin_config_dir`: describes the CSI plugins.
    csi_config_dir: Option<PathBuf>,
    /// Contains the mount points of CSI volumes. Nothing below it is ever removed recursively.
    csi_root: PathBuf,
    /// Directories of the CSI volumes for which calls are in progress: CSI allows one at a time.
    busy: Mutex<BTreeSet<PathBuf>>,
    call_ended: Condvar,
}

impl VolumePlugins {
    pub(super) fn new(csi_config_dir: Option<PathBuf>, work_dir: &Path) -> Self {
        Self {
            csi_config_dir,
            csi_root: work_dir.join("csi"),
            busy: Mutex::default(),
            call_ended: Condvar::new(),
        }
    }

    fn exclusively<T>(&self, volume: &Path, work: impl FnOnce() -> T) -> T {
        let lock = || libactor::sync::lock(&self.busy);
        self.call_ended
            .wait_while(lock(), |busy| busy.contains(volume))
            .unwrap_or_else(PoisonError::into_inner)
            .insert(volume.to_owned());
        let result = work();
        lock().remove(volume);
        self.call_ended.notify_all();
        result
    }

    /// Mounts a volume on the host, and returns its path. `directory` is the provisioner's for the container.
    pub(super) fn mount(
        &self,
        container_id: &ContainerId,
        directory: &Path,
        source: &Source,
        mode: Mode,
        disk: Option<&DiskAttachment>,
    ) -> Result<PathBuf, VolumePluginError> {
        let earlier = read_record(directory)?;
        let user = format!("{container_id}-{}", earlier.len());
        let record = |new: &PluginMount| {
            files::write_json(&directory.join(RECORD), &Vec::from_iter(earlier.iter().chain([new])))
                .during("cannot record it")
        };
        match (source.r#type(), &source.csi_volume, &source.docker_volume) {
            (Type::CsiVolume, Some(volume), _) => {
                let config_dir = self.csi_config_dir.as_ref().ok_or(VolumePluginError::NoCsiConfig)?;
                let details = volume.static_provisioning.as_ref().ok_or(VolumePluginError::NotStatic)?;
                let plugin = NodePlugin::find(config_dir, &volume.plugin_name)?;
                let secrets = disk.map(|_| plugin.disk_secrets()).transpose()?.unwrap_or_default();
                let mount = CsiMount::plan(&plugin, &self.csi_root, &details.volume_id, user)?;
                record(&PluginMount::Csi(mount.clone()))?;
                self.exclusively(&mount.directory, || {
                    mount.publish(details, mode == Mode::Ro, disk, &secrets)
                })
                .during("the CSI plugin has failed")
                .map_err(VolumePluginError::from)
            }
            (Type::DockerVolume, _, Some(volume))
                if volume.name.starts_with('/') || volume.name.split('/').any(|part| part == "..") =>
            {
                Err(VolumePluginError::VolumeName)
            }
            (Type::DockerVolume, _, Some(volume)) => {
                let socket = docker_socket(volume.driver())?;
                ensure_docker_volume(&socket, volume)?;
                let request = MountRequest { name: volume.name.clone(), user };
                record(&PluginMount::Docker {
                    socket: socket.clone(),
                    request: request.clone(),
                    mounted: false,
                })?;
                let reply =
                    call_docker(&socket, "VolumeDriver.Mount", &request).during("its driver has failed")?;
                record(&PluginMount::Docker { socket, request, mounted: true })?;
                reply.mount_point.filter(|path| path.is_absolute()).ok_or(VolumePluginError::NoMountPoint)
            }
            _ => Err(VolumePluginError::NoSource),
        }
    }

    /// Unmounts the recorded volumes of a container.
    pub(super) fn unmount_all(&self, directory: &Path) -> Result<(), StepError> {
        let mut remaining = read_record(directory)?;
        while let Some(mount) = remaining.pop() {
            let unmounted = match mount {
                PluginMount::Csi(mount) => self.exclusively(&mount.directory, || mount.unpublish()),
                PluginMount::Docker { socket, request, mounted } => {
                    match call_docker(&socket, "VolumeDriver.Unmount", &request) {
                        // Drivers reject the call for a volume that they have never mounted.
                        Err(error) if !mounted && error.kind() == io::ErrorKind::Other => Ok(()),
                        reply => reply.map(drop),
                    }
                }
            };
            unmounted
                .and_then(|()| files::write_json(&directory.join(RECORD), &remaining))
                .during("cannot unmount a volume")?;
        }
        Ok(())
    }
}

fn read_record(directory: &Path) -> Result<Vec<PluginMount>, StepError> {
    Ok(files::read_optional(&directory.join(RECORD))
        .during("cannot read the record of its volumes")?
        .unwrap_or_default())
}

pub(super) fn driver_options(volume: &DockerVolume) -> BTreeMap<&str, &str> {
    let options = volume.driver_options.iter().flat_map(|options| &options.parameter);
    options.map(|option| (option.key.as_str(), option.value.as_str())).collect()
}

/// Finds the socket of a driver. Source: Docker's plugin discovery.
#[expect(clippy::disallowed_methods, reason = "these paths belong to the host's administrator")]
fn docker_socket(driver: &str) -> Result<PathBuf, VolumePluginError> {
    if !files::is_plain_name(driver) {
        return Err(VolumePluginError::DriverName);
    }
    let sockets = [format!("{driver}.sock"), format!("{driver}/{driver}.sock")]
        .map(|name| Path::new("/run/docker/plugins").join(name));
    let described = ["/etc", "/usr/lib"].into_iter().filter_map(|prefix| {
        Some(
            std::fs::read_to_string(format!("{prefix}/docker/plugins/{driver}.spec"))
                .ok()?
                .trim()
                .strip_prefix("unix://")?
                .into(),
        )
    });
    sockets
        .into_iter()
        .chain(described)
        .find(|path| path.exists())
        .ok_or_else(|| VolumePluginError::MissingDriver { driver: driver.to_string() })
}

/// Activates the driver of a volume, and creates the volume if the driver does not have it.
fn ensure_docker_volume(socket: &Path, volume: &DockerVolume) -> Result<(), StepError> {
    call_docker(socket, "Plugin.Activate", &()).during("cannot activate its driver")?;
    let mut request = VolumeRequest { name: &volume.name, options: None };
    if call_docker(socket, "VolumeDriver.Get", &request).is_err() {
        request.options = Some(driver_options(volume));
        call_docker(socket, "VolumeDriver.Create", &request).during("its driver cannot create it")?;
    }
    Ok(())
}

fn call_docker(socket: &Path, name: &str, body: &impl Serialize) -> io::Result<DriverReply> {
    let client = SocketClient { socket: socket.to_owned(), timeout: CALL_TIMEOUT };
    let reply: Option<DriverReply> =
        client.send("POST", &format!("/{name}"), &[], &serde_json::to_value(body)?)?.decode()?;
    let reply = reply.unwrap_or_default();
    match reply.error.as_deref() {
        None | Some("") => Ok(reply),
        Some(error) => Err(io::Error::other(format!("{error:.500}"))),
    }
}
