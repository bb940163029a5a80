//! `cgroups/blkio`: limits and counts the block I/O of containers.

use std::path::PathBuf;
use std::sync::Arc;

use protocol::ContainerId;
use serde_json::Value;

use super::controller::ControllerCgroups;
use super::hierarchy::Controller;
use super::v1;
use crate::isolation::error::{IsolationError, UnsupportedError};
use crate::isolation::isolator::{
    Isolator, IsolatorContext, NewContainer, Prepared, RecoveredContainer, encode_state,
};
use crate::isolation::settings::IoLimit;
use crate::plan::{LaunchPlan, Usage};

/// Limits the block I/O of containers.
pub struct BlkioIsolator {
    cgroups: ControllerCgroups,
    limits: Vec<IoLimit>,
}

/// An error in `--cgroups_blkio_limits`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum IoLimitError {
    #[error("expected a device as MAJOR:MINOR")]
    Device,
    #[error("expected a limit as NAME=NUMBER")]
    Limit,
    #[error("'{value}' is not a number")]
    Number { value: String },
    #[error("unknown limit '{name}'; expected rbps, wbps, riops or wiops")]
    UnknownLimit { name: String },
}

impl BlkioIsolator {
    /// Creates the isolator.
    ///
    /// # Errors
    /// This host does not support it, or lacks a device that `--cgroups_blkio_limits` names.
    pub fn create(context: &IsolatorContext) -> Result<Arc<dyn Isolator>, UnsupportedError> {
        context.settings.cgroups.io_limits.iter().try_for_each(|limit| check_device(limit.device))?;
        let cgroups = ControllerCgroups::new(Controller::Io, context)?;
        Ok(Arc::new(Self { cgroups, limits: context.settings.cgroups.io_limits.clone() }))
    }

    fn set(&self, container_id: &ContainerId) -> Result<(), IsolationError> {
        let path = self.cgroups.path(container_id);
        self.limits.iter().try_for_each(|limit| self.cgroups.driver.set_io(&path, limit)).map_err(Into::into)
    }
}

/// Checks that a block device exists and that the kernel can limit it. Otherwise no container would start.
fn check_device((major, minor): (u32, u32)) -> Result<(), UnsupportedError> {
    let sysfs = PathBuf::from(format!("/sys/dev/block/{major}:{minor}"));
    let invalid = |reason| Err(UnsupportedError::BlockDevice { major, minor, reason });
    if !sysfs.exists() {
        return invalid("which does not exist on this host");
    }
    if sysfs.join("partition").exists() {
        return invalid("which is a partition: the kernel only limits whole disks");
    }
    Ok(())
}

impl Isolator for BlkioIsolator {
    fn prepare(&self, container: &NewContainer<'_>, plan: &mut LaunchPlan) -> Result<Value, IsolationError> {
        self.cgroups.create(&container.spec.container_id, plan)?;
        self.set(&container.spec.container_id)?;
        encode_state(&Prepared {})
    }

    fn recover(&self, container: &RecoveredContainer<'_>) -> Result<(), IsolationError> {
        if container.state.is_null() {
            return Ok(());
        }
        // The flags may have changed with the restart.
        let path = self.cgroups.recover(container.container_id)?;
        self.cgroups.driver.clear_io(&path)?;
        self.set(container.container_id)
    }

    fn usage(&self, container_id: &ContainerId, usage: &mut Usage) {
        self.cgroups.driver.add_io_usage(&self.cgroups.path(container_id), usage);
    }

    fn cleanup(&self, container_id: &ContainerId) -> Result<(), IsolationError> {
        self.cgroups.remove(container_id)
    }
}

/// Parses `--cgroups_blkio_limits`, which has the syntax of the kernel's `io.max`: `254:0 rbps=1048576
/// wiops=100; 7:0 wbps=4096`.
///
/// # Errors
/// The syntax is wrong.
pub fn parse_limits(text: &str) -> Result<Vec<IoLimit>, IoLimitError> {
    let parse = |part: &str| {
        let mut words = part.split_whitespace();
        let device = words.next().and_then(v1::parse_device);
        let mut limit = IoLimit { device: device.ok_or(IoLimitError::Device)?, ..IoLimit::default() };
        for word in words {
            let (name, value) = word.split_once('=').ok_or(IoLimitError::Limit)?;
            let value = Some(value.parse().map_err(|_| IoLimitError::Number { value: value.to_string() })?);
            match name {
                "rbps" => limit.read_bytes_per_sec = value,
                "wbps" => limit.write_bytes_per_sec = value,
                "riops" => limit.reads_per_sec = value,
                "wiops" => limit.writes_per_sec = value,
                _ => return Err(IoLimitError::UnknownLimit { name: name.to_string() }),
            }
        }
        Ok(limit)
    };
    text.split(';').map(str::trim).filter(|part| !part.is_empty()).map(parse).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_device_is_reported_at_startup() {
        let reason = check_device((4095, 7)).unwrap_err().to_string();
        assert!(reason.contains("the block device 4095:7, which does not exist on this host"), "{reason}");
    }

    #[test]
    fn limits_are_parsed() {
        let first = IoLimit {
            device: (254, 0),
            read_bytes_per_sec: Some(1),
            writes_per_sec: Some(2),
            ..IoLimit::default()
        };
        let second = IoLimit { device: (7, 0), write_bytes_per_sec: Some(3), ..IoLimit::default() };
        assert_eq!(parse_limits("254:0 rbps=1 wiops=2; 7:0 wbps=3;"), Ok(vec![first, second]));
        assert_eq!(parse_limits(""), Ok(Vec::new()));
        for invalid in ["vda rbps=1", "7:0 rbps", "7:0 rbps=x", "7:0 speed=1"] {
            assert!(parse_limits(invalid).is_err(), "{invalid}");
        }
    }
}
