//! Tests that use real cgroups, if this host has cgroup v2. Device programs work even if all other
//! controllers are mounted as v1.

use std::fs::File;
use std::io::Write;
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use super::controller::ControllerCgroups;
use super::driver::{CpuSetting, Driver, add, create, remove};
use super::hierarchy::{Controller, Version};
use super::{bpf, v1, v2};
use crate::isolation::devices::OtherDevices;
use crate::isolation::settings::IsolationSettings;
use crate::isolation::testing::isolator_context;
use crate::plan::{DeviceRule, LaunchPlan};

/// A temporary cgroup, which is removed when this value is dropped.
struct Cgroup(PathBuf);

impl Cgroup {
    fn create(name: &str) -> Self {
        let mounts = std::fs::read_to_string("/proc/self/mounts").unwrap();
        let mount = mounts.lines().find(|line| line.split(' ').nth(2) == Some("cgroup2"));
        let mount = mount.and_then(|line| line.split(' ').nth(1)).expect("cgroup v2 must be mounted");
        let path = Path::new(mount).join(format!("meseta-test-{name}-{}", std::process::id()));
        create(&path).unwrap();
        Self(path)
    }

    /// Runs a script in the cgroup. Returns its standard output and error.
    fn run(&self, script: &str) -> String {
        let mut command = Command::new("sh");
        command.args(["-c", &format!("read go; exec 2>&1; {script}")]);
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        add(&self.0, child.id()).unwrap();
        child.stdin.take().unwrap().write_all(b"go\n").unwrap();
        String::from_utf8(child.wait_with_output().unwrap().stdout).unwrap()
    }
}

impl Drop for Cgroup {
    fn drop(&mut self) {
        remove(&self.0).unwrap();
    }
}

#[test]
#[ignore = "system test: needs root and cgroup v2"]
fn device_program_replaces_the_previous_one() {
    let cgroup = Cgroup::create("devices");
    let rule = |minor| DeviceRule { block: false, major: 1, minor: Some(minor) };
    let script = "for one in zero full random; do head -c 1 /dev/$one >/dev/null && echo $one; done";
    let [null, zero, full] = [rule(3), rule(5), rule(7)];
    v2::V2.set_devices(&cgroup.0, &[null, zero], &OtherDevices::Denied).unwrap();
    let output = cgroup.run(script);
    assert!(
        output.starts_with("zero\n") && output.matches("Operation not permitted").count() == 2,
        "{output}"
    );
    // If the previous program were still attached, neither `zero` nor `full` would be permitted.
    v2::V2.set_devices(&cgroup.0, &[null, full], &OtherDevices::Denied).unwrap();
    let output = cgroup.run(script);
    assert!(output.contains("full\n") && output.matches("Operation not permitted").count() == 2, "{output}");
    assert_eq!(bpf::attached(File::open(&cgroup.0).unwrap().as_fd(), bpf::Hook::Device).unwrap().len(), 1);
}

#[test]
#[ignore = "system test: needs root and cgroup v2"]
fn cgroup_is_removed_with_its_descendants() {
    let cgroup = Cgroup::create("below");
    create(&cgroup.0.join("one/two")).unwrap();
    remove(&cgroup.0).unwrap();
    assert!(!cgroup.0.exists());
    // Removing it again is not an error.
    remove(&cgroup.0).unwrap();
}

#[test]
fn cpu_quota_is_removed_only_if_there_is_one() {
    let temp = tempfile::tempdir().unwrap();
    let setting = CpuSetting { cpus: 1.0, quota: None };
    // Ordinary files can stand in for those of a cgroup here. A write would lose the end of the line.
    let quota_after = |driver: &dyn Driver, name: &str, text: &str| {
        let file = temp.path().join(name);
        std::fs::write(&file, text).unwrap();
        driver.set_cpu(temp.path(), setting).unwrap();
        std::fs::read_to_string(file).unwrap()
    };
    assert_eq!(quota_after(&v1::V1, "cpu.cfs_quota_us", "-1\n"), "-1\n");
    assert_eq!(quota_after(&v1::V1, "cpu.cfs_quota_us", "5000\n"), "-1");
    assert_eq!(quota_after(&v2::V2, "cpu.max", "max 100000\n"), "max 100000\n");
    assert!(quota_after(&v2::V2, "cpu.max", "5000 100000\n").starts_with("max"));
}

#[test]
fn invalid_container_ids_are_rejected() {
    let temp = tempfile::tempdir().unwrap();
    let (context, _limitations) = isolator_context(temp.path(), IsolationSettings::default());
    // Ordinary directories can stand in for cgroups here.
    let cgroups = ControllerCgroups::at(Controller::Devices, Version::V2, temp.path(), &context).unwrap();
    let mut plan = LaunchPlan::default();
    for id in ["../x", "/x", "a/b", "..", ".", ""] {
        assert!(cgroups.create(&id.into(), &mut plan).is_err(), "{id}");
    }
    assert_eq!(plan.cgroups, [] as [PathBuf; 0]);
    cgroups.create(&"a".into(), &mut plan).unwrap();
    assert_eq!(plan.cgroups, [cgroups.base.join("a")]);
    cgroups.remove(&"a".into()).unwrap();
}
