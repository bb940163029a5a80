//! The eBPF program that limits the device files of a cgroup v2.

use std::fs::File;
use std::io;
use std::os::fd::AsFd;
use std::path::Path;

use super::bpf::{self, Hook, Instruction};
use crate::isolation::devices::OtherDevices;
use crate::plan::DeviceRule;

/// Replaces the programs that control the devices of a cgroup.
pub(super) fn attach(cgroup: &Path, rules: &[DeviceRule], others: &OtherDevices) -> io::Result<()> {
    let program = bpf::load(Hook::Device, &program(rules, others))?;
    bpf::replace(File::open(cgroup)?.as_fd(), Hook::Device, program.as_fd())
}

/// Returns an eBPF program that permits these devices. The words of its context are: type and access, major
/// number, minor number.
pub(super) fn program(rules: &[DeviceRule], others: &OtherDevices) -> Vec<Instruction> {
    const CONTEXT: u8 = 1;
    const KIND: u8 = 2;
    const MAJOR: u8 = 3;
    const MINOR: u8 = 4;
    let load =
        |into: u8, offset| Instruction { code: 0x61, registers: CONTEXT << 4 | into, offset, value: 0 };
    let unless = |register, value, skip| Instruction { code: 0x55, registers: register, offset: skip, value };
    let return_value = |value| {
        [
            Instruction { code: 0xb7, registers: 0, offset: 0, value },
            Instruction { code: 0x95, registers: 0, offset: 0, value: 0 },
        ]
    };
    let mut all = vec![load(KIND, 0), load(MAJOR, 4), load(MINOR, 8)];
    // The lower half of the first word is the type: 1 for a block device, 2 for a character device.
    all.push(Instruction { code: 0x54, registers: KIND, offset: 0, value: 0xffff });
    for rule in rules {
        // Device numbers have 12 and 20 bits, so no device matches a larger number.
        let (Ok(major), Ok(minor)) = (i32::try_from(rule.major), rule.minor.map(i32::try_from).transpose())
        else {
            continue;
        };
        let rest = if minor.is_some() { 4 } else { 3 };
        all.push(unless(KIND, if rule.block { 1 } else { 2 }, rest));
        all.push(unless(MAJOR, major, rest - 1));
        all.extend(minor.map(|minor| unless(MINOR, minor, 2)));
        all.extend(return_value(1));
    }
    match others {
        OtherDevices::Denied => all.extend(return_value(0)),
        OtherDevices::PermittedExcept(hidden) => {
            for major in hidden.iter().filter_map(|major| i32::try_from(*major).ok()) {
                all.extend([unless(KIND, 2, 3), unless(MAJOR, major, 2)]);
                all.extend(return_value(0));
            }
            all.extend(return_value(1));
        }
    }
    all
}
