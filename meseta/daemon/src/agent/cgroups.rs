//! Settings of the cgroup isolators.

use agent::containerizer::isolation::cgroups::{CgroupSettings, blkio, devices};

use serde_json::Value;

use crate::flags::{FlagError, Flags};

pub(super) fn settings(flags: &Flags) -> Result<CgroupSettings, FlagError> {
    let text = |name| flags.text(name).unwrap_or_default();
    let pids: Option<u64> = flags.parsed("cgroups_pids_limit");
    let invalid = |name| move |problem: String| flags.invalid(name, problem);
    Ok(CgroupSettings {
        enable_cfs: flags.switch("cgroups_enable_cfs"),
        revocable_low_priority: flags.switch("revocable_cpu_low_priority"),
        limit_swap: flags.switch("cgroups_limit_swap"),
        pids_limit: pids.filter(|limit| *limit > 0),
        allowed_devices: device_paths(text("allowed_devices"))
            .and_then(|paths| devices::parse_allowed(&paths))
            .map_err(invalid("allowed_devices"))?,
        io_limits: blkio::parse_limits(text("cgroups_blkio_limits"))
            .map_err(invalid("cgroups_blkio_limits"))?,
        cpus: flags.text("cgroups_cpuset_cpus").map(str::to_owned),
        pin: flags.switch("cgroups_cpuset_pin"),
    })
}

/// Returns the paths in `--allowed_devices`, separated by commas. Mesos has a JSON format, which also limits the access.
fn device_paths(text: &str) -> Result<String, String> {
    if !text.trim_start().starts_with('{') {
        return Ok(text.to_owned());
    }
    let json: Value = serde_json::from_str(text).map_err(|error| format!("invalid JSON: {error}"))?;
    let devices = json["allowed_devices"].as_array().ok_or("expected a list 'allowed_devices'")?;
    let mut paths = Vec::new();
    for device in devices {
        let path = device["device"]["path"].as_str().ok_or("a device has no 'device.path'")?;
        let is_denied = |access: &&str| device["access"][*access] == false;
        if let Some(access) = ["read", "write", "mknod"].into_iter().find(is_denied) {
            return Err(format!(
                "the access to {path} can't be limited yet; set '{access}' to true, or remove the device"
            ));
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
        assert!(device_paths(&json(r#""write": false"#)).unwrap_err().contains("set 'write' to true"));
        assert!(device_paths("{}").is_err());
    }
}
