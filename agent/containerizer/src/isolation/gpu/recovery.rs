//! Remembers the GPUs of the agent and their errors across restarts. A GPU that went missing in between may still belong to a
//! container.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::device::Device;
use super::health::{DeviceProblem, HealthTracker};
use super::settings::GpuSettings;
use crate::host::files;
use crate::host::os::boot_id;

/// Content of `gpus.json`, which is ignored after a reboot.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct SavedDevices {
    boot_id: String,
    devices: Vec<Device>,
}

/// Content of `gpu_health.json`. It is ignored after a reboot, which resets all GPUs.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct SavedHealth {
    boot_id: String,
    /// Has the counters by which the next agent process detects a reset.
    pub(super) tracker: HealthTracker,
    /// The errors of devices, by UUID.
    pub(super) errors: BTreeMap<String, DeviceProblem>,
}

impl SavedHealth {
    /// Reads the record of the previous agent process. A damaged one is ignored.
    pub(super) fn read(path: &Path) -> Self {
        match files::read_optional::<Self>(path) {
            Ok(saved) => saved.filter(|saved| saved.boot_id == boot_id()).unwrap_or_default(),
            Err(error) => {
                tracing::warn!(path = %path.display(), %error, "ignoring a damaged record of the health of GPUs");
                Self::default()
            }
        }
    }

    pub(super) fn write(
        path: &Path,
        tracker: HealthTracker,
        errors: BTreeMap<String, DeviceProblem>,
    ) -> io::Result<()> {
        files::write_json(path, &Self { boot_id: boot_id(), tracker, errors })
    }
}

impl GpuSettings {
    /// Adds the devices that the previous agent process had since the last reboot and that are missing now,
    /// as [`GpuSettings::missing_devices`]. Without them the agent would have fewer GPUs than its containers
    /// use. Then saves the current devices. `runtime_dir` is `--runtime_dir`.
    ///
    /// # Errors
    /// The devices cannot be saved. A damaged file of the previous agent process is ignored.
    #[expect(clippy::disallowed_methods, reason = "only the agent writes to this directory")]
    pub fn recover(&mut self, runtime_dir: &Path) -> io::Result<()> {
        let path = runtime_dir.join("gpus.json");
        let boot_id = boot_id();
        let saved = match fs::read(&path) {
            Ok(bytes) => serde_json::from_slice(&bytes).unwrap_or_else(|error| {
                tracing::warn!(path = %path.display(), %error, "ignoring damaged GPU records");
                SavedDevices::default()
            }),
            Err(_) => SavedDevices::default(),
        };
        let present = self.devices.all.clone();
        for device in saved.devices.into_iter().filter(|_| saved.boot_id == boot_id) {
            if present.iter().any(|own| own.uuid == device.uuid) || !self.filter.matches(&device) {
                continue;
            }
            if let Some(successor) = present.iter().find(|own| own.replaces(&device)) {
                tracing::info!("{device} was replaced by {successor}");
            } else {
                tracing::error!(
                    "{device} went missing since the previous run of the agent; it is not offered"
                );
                self.missing_devices.push(device.uuid.clone());
                self.devices.add(device);
            }
        }
        if self.has_gpus() {
            fs::create_dir_all(runtime_dir)?;
            let new = path.with_extension("new");
            fs::write(
                &new,
                serde_json::to_vec(&SavedDevices { boot_id, devices: self.devices.all.clone() })?,
            )?;
            fs::rename(new, path)?;
        }
        Ok(())
    }
}
