//! Flags of the cgroup isolators.

use anyhow::{Result, anyhow, bail};
use clap::Args;
use containerizer::isolation::cgroups::{CgroupSettings, SwapLimit, blkio, devices};
use serde::Deserialize;

use crate::flags::{InvalidFlag, invalid};

/// Flags for the limits that cgroups enforce.
#[derive(Debug, Args)]
#[command(rename_all = "snake_case", next_help_heading = "Cgroups")]
pub struct CgroupFlags {
    /// Enforce hard CPU limits with CFS quotas, in addition to CPU shares (cgroups/cpu).
    #[arg(long)]
    cgroups_enable_cfs: bool,
    /// Give containers with revocable CPUs a hundredth of the usual share (cgroups/cpu).
    #[arg(long, default_value_t = true)]
    revocable_cpu_low_priority: bool,
    /// Count swap space as memory (cgroups/mem; default: if the kernel can).
    #[arg(long)]
    cgroups_limit_swap: Option<bool>,
    /// Maximum number of processes and threads of a container, which grows in proportion above 8 CPUs; 0 is unlimited (cgroups/pids).
    #[arg(long, value_name = "N", default_value = "4096")]
    cgroups_pids_limit: u64,
    /// Extra devices that every container may use, such as /dev/fuse,/dev/net/tun (cgroups/devices).
    #[arg(long, value_name = "PATH,...", value_parser = device_paths)]
    allowed_devices: Option<String>,
    /// Limits per second for the block devices of a container, such as '254:0 rbps=1048576 wbps=1048576
    /// riops=100 wiops=100; ...' (cgroups/blkio).
    #[arg(long, value_name = "LIMITS")]
    cgroups_blkio_limits: Option<String>,
    /// CPUs for containers, such as 2-7,9 (cgroups/cpuset; default: all).
    #[arg(long, value_name = "CPUS")]
    cgroups_cpuset_cpus: Option<String>,
    /// Give exclusive CPUs to every container with whole CPUs, not only to batch tasks (cgroups/cpuset).
    #[arg(long)]
    cgroups_cpuset_pin: bool,
}

impl CgroupFlags {
    /// Returns the settings of the cgroup isolators.
    ///
    /// # Errors
    /// A device or one of its limits is not valid.
    pub fn settings(&self) -> Result<CgroupSettings, InvalidFlag> {
        let allowed_devices = devices::parse_allowed(self.allowed_devices.as_deref().unwrap_or_default());
        let io_limits = blkio::parse_limits(self.cgroups_blkio_limits.as_deref().unwrap_or_default());
        Ok(CgroupSettings {
            enable_cfs: self.cgroups_enable_cfs,
            revocable_low_priority: self.revocable_cpu_low_priority,
            swap: match self.cgroups_limit_swap {
                Some(true) => SwapLimit::Required,
                Some(false) => SwapLimit::Off,
                None => SwapLimit::WhereCounted,
            },
            pids_limit: Some(self.cgroups_pids_limit).filter(|limit| *limit > 0),
            allowed_devices: allowed_devices.map_err(|problem| invalid("allowed_devices", problem))?,
            io_limits: io_limits.map_err(|problem| invalid("cgroups_blkio_limits", problem))?,
            cpus: self.cgroups_cpuset_cpus.clone(),
            pin: self.cgroups_cpuset_pin,
            offered_cpus: None,
        })
    }
}

/// The JSON form of `--allowed_devices`. Source: Mesos, `DeviceWhitelist`.
#[derive(Deserialize)]
struct DeviceWhitelist {
    allowed_devices: Vec<AllowedDevice>,
}

#[derive(Deserialize)]
struct AllowedDevice {
    device: DeviceFile,
    #[serde(default)]
    access: DevicePermissions,
}

#[derive(Deserialize)]
struct DeviceFile {
    path: String,
}

#[derive(Default, Deserialize)]
struct DevicePermissions {
    read: Option<bool>,
    write: Option<bool>,
    mknod: Option<bool>,
}

/// Returns the paths in `--allowed_devices`, separated by commas. Mesos has a JSON format, which also limits
/// the access.
fn device_paths(text: &str) -> Result<String> {
    if !text.trim_start().starts_with('{') {
        return Ok(text.to_owned());
    }
    let whitelist: DeviceWhitelist =
        serde_json::from_slice(text.as_bytes()).map_err(|error| anyhow!("invalid JSON: {error}"))?;
    let mut paths = Vec::new();
    for AllowedDevice { device: DeviceFile { path }, access } in whitelist.allowed_devices {
        for (name, is_allowed) in [("read", access.read), ("write", access.write), ("mknod", access.mknod)] {
            if is_allowed == Some(false) {
                bail!(
                    "the access to {path} can't be limited yet; set '{name}' to true, or remove the device"
                );
            }
        }
        paths.push(path);
    }
    Ok(paths.join(","))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn allowed_devices_may_be_json() {
        assert_eq!(device_paths("/dev/fuse,/dev/kvm").unwrap(), "/dev/fuse,/dev/kvm");
        let json = |access: &str| {
            format!(
                r#"{{"allowed_devices": [{{"device": {{"path": "/dev/fuse"}}, "access": {{{access}}}}}]}}"#
            )
        };
        assert_eq!(device_paths(&json(r#""read": true, "write": true"#)).unwrap(), "/dev/fuse");
        assert!(
            device_paths(&json(r#""write": false"#)).unwrap_err().to_string().contains("set 'write' to true")
        );
        assert!(device_paths("{}").is_err());
    }
}
