//! Remembers the GPUs of the agent across restarts. A GPU that went missing in between may still belong to a
//! container.

use std::fs;
use std::io;
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::device::Device;
use super::settings::GpuSettings;
use crate::host::os::boot_id;

/// Content of `gpus.json`, which is ignored after a reboot.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct SavedDevices {
    boot_id: String,
    devices: Vec<Device>,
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
        for device in saved.devices.into_iter().filter(|_| saved.boot_id == boot_id) {
            let exists = self.devices.all.iter().any(|own| own.uuid == device.uuid);
            if !exists && self.filter.matches(&device) {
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
