//! `cgroups/devices`: limits the device files that containers can use.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::sync::{Arc, Mutex};

use libactor::sync::lock;
use nix::sys::stat::{major, minor};
use protocol::ContainerId;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::bpf;
use super::controller::ControllerCgroups;
use super::device_program::program;
use super::hierarchy::Controller;
use crate::host::context::{During, StepError};
use crate::host::devices;
use crate::isolation::devices::{DeviceControl, OtherDevices};
use crate::isolation::error::{IsolationError, UnsupportedError};
use crate::isolation::gpu::{GpuSettings, device_files};
use crate::isolation::isolator::{
    Isolator, IsolatorContext, NewContainer, RecoveredContainer, decode_state, encode_state,
};
use crate::plan::{DeviceRule, LaunchPlan};

/// Device files that every process needs: null, zero, full, random, urandom, tty, console, ptmx and
/// pseudo-terminals. Source: Mesos and Docker, except for virtual consoles, the network tunnel, and the
/// permission to create arbitrary device files.
const ALWAYS_ALLOWED: [(u32, Option<u32>); 9] = [
    (1, Some(3)),
    (1, Some(5)),
    (1, Some(7)),
    (1, Some(8)),
    (1, Some(9)),
    (5, Some(0)),
    (5, Some(1)),
    (5, Some(2)),
    (136, None),
];

/// Limits the device files that containers can use.
pub struct DevicesIsolator {
    cgroups: ControllerCgroups,
    allowed: Vec<DeviceRule>,
    /// Present if the isolator hides only GPUs.
    gpus: Option<GpuSettings>,
    /// The devices in the options of containers, which a change of their GPUs must not revoke.
    requested: Mutex<BTreeMap<ContainerId, Vec<DeviceRule>>>,
}

/// The record of a container.
#[derive(Serialize, Deserialize)]
pub(crate) struct RequestedDevices {
    #[serde(default)]
    rules: Vec<DeviceRule>,
}

/// An error in `--allowed_devices`.
#[derive(Debug, thiserror::Error)]
pub enum DeviceFlagError {
    #[error("'{path}' is not a device file")]
    NotADevice { path: String },
    #[error("the device number of '{path}' is too large")]
    NumberTooLarge { path: String },
    #[error(transparent)]
    Step(#[from] StepError),
}

impl DevicesIsolator {
    /// Creates the isolator.
    ///
    /// # Errors
    /// This host does not support it.
    pub fn create(context: &IsolatorContext) -> Result<Arc<dyn Isolator>, UnsupportedError> {
        Self::start(context, None)
    }

    /// Creates an isolator that hides only GPUs. Containers can use all other devices as on a host without GPUs.
    ///
    /// # Errors
    /// This host does not support it.
    pub fn create_for_gpus(context: &IsolatorContext) -> Result<Arc<dyn Isolator>, UnsupportedError> {
        Self::start(context, Some(context.settings.gpu.clone()))
    }

    fn start(
        context: &IsolatorContext,
        gpus: Option<GpuSettings>,
    ) -> Result<Arc<dyn Isolator>, UnsupportedError> {
        let cgroups = ControllerCgroups::new(Controller::Devices, context)?;
        let always_allowed = ALWAYS_ALLOWED.iter().map(|(major, minor)| DeviceRule {
            block: false,
            major: *major,
            minor: *minor,
        });
        let allowed: Vec<DeviceRule> =
            always_allowed.chain(context.settings.cgroups.allowed_devices.iter().copied()).collect();
        check_bpf(&cgroups, &allowed)?;
        let isolator = Arc::new(Self { cgroups, allowed, gpus, requested: Mutex::default() });
        context.devices.set_control(isolator.clone());
        Ok(isolator)
    }
}

/// Cgroup v2 needs a kernel that supports eBPF programs for devices.
fn check_bpf(cgroups: &ControllerCgroups, allowed: &[DeviceRule]) -> Result<(), UnsupportedError> {
    if cgroups.driver.version() == crate::isolation::cgroups::hierarchy::Version::V1 {
        return Ok(());
    }
    bpf::load(bpf::Hook::Device, &program(allowed, &OtherDevices::Denied))
        .during("the kernel rejects eBPF programs for devices")?;
    Ok(())
}

impl DeviceControl for DevicesIsolator {
    fn grant(&self, container_id: &ContainerId, rules: &[DeviceRule]) -> Result<(), IsolationError> {
        let mut all: Vec<DeviceRule> = self.allowed.iter().chain(rules).copied().collect();
        all.extend(lock(&self.requested).get(container_id).into_iter().flatten());
        all.sort();
        all.dedup();
        let others = match &self.gpus {
            Some(gpus) => OtherDevices::PermittedExcept(
                device_files::hidden_majors(gpus).during("cannot list the device files of the host")?,
            ),
            None => OtherDevices::Denied,
        };
        self.cgroups.driver.set_devices(&self.cgroups.path(container_id), &all, &others).map_err(Into::into)
    }
}

impl Isolator for DevicesIsolator {
    fn prepare(&self, container: &NewContainer<'_>, plan: &mut LaunchPlan) -> Result<Value, IsolationError> {
        let container_id = &container.spec.container_id;
        self.cgroups.create(container_id, plan)?;
        let files = devices::requested(&container.spec.options())?;
        let rules = Vec::from_iter(files.iter().map(|one| DeviceRule {
            block: one.block,
            major: one.major,
            minor: Some(one.minor),
        }));
        lock(&self.requested).insert(container_id.clone(), rules.clone());
        self.grant(container_id, &[])?;
        encode_state(&RequestedDevices { rules })
    }

    fn recover(&self, container: &RecoveredContainer<'_>) -> Result<(), IsolationError> {
        if container.state.is_null() {
            return Ok(());
        }
        let RequestedDevices { rules } = decode_state(container.state)?;
        lock(&self.requested).insert(container.container_id.clone(), rules);
        // Devices that other isolators have granted need not be restored: the cgroup still permits them.
        self.cgroups.recover(container.container_id).map(drop)
    }

    fn cleanup(&self, container_id: &ContainerId) -> Result<(), IsolationError> {
        lock(&self.requested).remove(container_id);
        self.cgroups.remove(container_id)
    }
}

/// Parses `--allowed_devices`, a comma-separated list of paths.
///
/// # Errors
/// A path does not exist, or is not a device file.
pub fn parse_allowed(paths: &str) -> Result<Vec<DeviceRule>, DeviceFlagError> {
    let parse = |path: &str| {
        let metadata = fs::metadata(path).during(format_args!("cannot find the device file '{path}'"))?;
        let block = metadata.file_type().is_block_device();
        let kind = metadata.file_type();
        if !block && !kind.is_char_device() {
            return Err(DeviceFlagError::NotADevice { path: path.to_string() });
        }
        let number = metadata.rdev();
        let part = |part: u64| {
            u32::try_from(part).map_err(|_| DeviceFlagError::NumberTooLarge { path: path.to_string() })
        };
        Ok(DeviceRule { block, major: part(major(number))?, minor: Some(part(minor(number))?) })
    };
    paths.split(',').map(str::trim).filter(|path| !path.is_empty()).map(parse).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::isolation::cgroups::bpf::Instruction;

    /// Interprets a program like the kernel.
    fn run(program: &[Instruction], kind: u32, major: u32, minor: u32) -> i32 {
        let words = [kind | 6 << 16, major, minor];
        let mut registers = [0_i64; 11];
        let mut at = 0;
        loop {
            let Instruction { code, registers: which, offset, value } = program[at];
            let into = usize::from(which & 0xf);
            at += 1;
            match code {
                0x61 => registers[into] = i64::from(words[offset as usize / 4]),
                0x54 => registers[into] &= i64::from(value),
                0x55 if registers[into] != i64::from(value) => at += offset as usize,
                0x55 => {}
                0xb7 => registers[into] = i64::from(value),
                0x95 => return registers[0] as i32,
                _ => panic!("{code}"),
            }
        }
    }

    #[test]
    fn program_permits_only_the_given_devices() {
        let rule = |block, major, minor| DeviceRule { block, major, minor };
        let program = program(
            &[rule(false, 1, Some(3)), rule(true, 254, Some(0)), rule(false, 136, None)],
            &OtherDevices::Denied,
        );
        assert_eq!(run(&program, 2, 1, 3), 1);
        assert_eq!(run(&program, 1, 1, 3), 0);
        assert_eq!(run(&program, 2, 1, 5), 0);
        assert_eq!(run(&program, 1, 254, 0), 1);
        assert_eq!(run(&program, 2, 136, 77), 1);
        assert_eq!(run(&program, 2, 195, 0), 0);
    }

    #[test]
    fn program_for_gpus_hides_only_those_of_other_containers() {
        let own = DeviceRule { block: false, major: 195, minor: Some(1) };
        let program = program(&[own], &OtherDevices::PermittedExcept([195, 226].into()));
        for (kind, major, minor, expected) in
            [(2, 195, 1, 1), (2, 195, 0, 0), (2, 226, 128, 0), (2, 10, 229, 1), (1, 195, 0, 1)]
        {
            assert_eq!(run(&program, kind, major, minor), expected, "{kind} {major}:{minor}");
        }
    }

    #[test]
    fn allowed_devices_are_parsed() {
        let found = parse_allowed("/dev/null, /dev/full").unwrap();
        let rule = |minor| DeviceRule { block: false, major: 1, minor: Some(minor) };
        assert_eq!(found, [rule(3), rule(7)]);
        assert!(parse_allowed("/etc/passwd").unwrap_err().to_string().contains("is not a device file"));
        assert!(parse_allowed("/nowhere").is_err());
    }
}
