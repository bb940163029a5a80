//! Access to real device files, with the cgroup isolator.

use std::fs;
use std::path::Path;
use std::process::Command;

use nix::sys::stat::{Mode, SFlag, makedev, mknod};

use super::fake_driver::FakeDriver;
use super::harness::{isolator_context, remove_cgroups};
use crate::isolation::gpu::settings::GpuSettings;
use crate::isolation::isolator::NewContainer;
use crate::isolation::isolators::Isolators;
use crate::isolation::testing::spec;
use crate::plan::LaunchPlan;

/// Opens each of these device files of the driver, given by minor numbers, from a process in these cgroups.
/// Returns the errors: EPERM if access is denied, ENXIO if it is permitted, because the device does not exist
/// on this host.
fn open_errors(directory: &Path, plan: &LaunchPlan, minors: &[u32]) -> Vec<&'static str> {
    let mut script = String::new();
    for cgroup in &plan.cgroups {
        script += &format!("echo $$ > {}/cgroup.procs || exit 9\n", cgroup.display());
    }
    for minor in minors {
        script += &format!("true < {}/nvidia{minor}\n", directory.display());
    }
    let output = Command::new("sh").arg("-c").arg(script).env("LC_ALL", "C").output().unwrap();
    assert_ne!(output.status.code(), Some(9), "{output:?}");
    let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
    let error = |line: &str| match line {
        line if line.contains("Operation not permitted") => "EPERM",
        line if line.contains("No such device or address") => "ENXIO",
        _ => panic!("{stderr}"),
    };
    stderr.lines().map(error).collect()
}

#[tokio::test]
#[ignore = "system test: needs root and cgroups"]
async fn container_can_only_open_its_own_gpus() {
    let temp = tempfile::tempdir().unwrap();
    for minor in [0, 1, 255] {
        let node = temp.path().join(format!("nvidia{minor}"));
        let mknod = Command::new("mknod").arg(node).args(["c", "195", &minor.to_string()]).output().unwrap();
        assert!(mknod.status.success(), "{mknod:?}");
    }
    let fake = FakeDriver::with_gpus(2);
    let mut gpu = GpuSettings::find(Some(&fake.library()), "").unwrap();
    gpu.dev = temp.path().join("dev");
    gpu.proc = temp.path().join("proc");
    let (context, _limitations, _totals) = isolator_context(temp.path(), gpu);
    fs::create_dir_all(&context.runtime_dir).unwrap();
    let isolators = Isolators::from_names("cgroups/devices,gpu", &context).unwrap();
    let plan = |name: &str, gpus: &str| {
        let spec = spec(name, gpus);
        isolators
            .prepare(&NewContainer { spec: &spec, sandbox: temp.path(), shares_network: true })
            .unwrap()
            .0
    };
    let [none, one, two] =
        [("none", "cpus:1"), ("one", "gpus:1"), ("two", "gpus:1")].map(|(name, gpus)| plan(name, gpus));
    let all = [0, 1, 255];
    assert_eq!(open_errors(temp.path(), &none, &all), ["EPERM", "EPERM", "EPERM"]);
    assert_eq!(open_errors(temp.path(), &one, &all), ["ENXIO", "EPERM", "ENXIO"]);
    assert_eq!(open_errors(temp.path(), &two, &all), ["EPERM", "ENXIO", "ENXIO"]);
    // A GPU moves from one running container to another.
    isolators.update(&"two".into(), &"cpus:1".parse().unwrap()).unwrap();
    assert_eq!(open_errors(temp.path(), &two, &all), ["EPERM", "EPERM", "EPERM"]);
    isolators.update(&"none".into(), &"gpus:1".parse().unwrap()).unwrap();
    assert_eq!(open_errors(temp.path(), &none, &all), ["EPERM", "ENXIO", "ENXIO"]);
    for name in ["none", "one", "two"] {
        assert_eq!(isolators.cleanup(&name.into()), [""; 0]);
    }
    remove_cgroups(&context);
}

#[tokio::test]
#[ignore = "system test: needs root and cgroups"]
async fn automatic_isolator_hides_only_gpus_and_what_their_group_opens() {
    let temp = tempfile::tempdir().unwrap();
    // The major numbers 60 and 61 are reserved for experiments. The last file is a display, whose group no task gets.
    let nodes = [(0, 195, 0, 44), (1, 195, 1, 44), (2, 60, 0, 45), (3, 61, 0, 44), (4, 226, 0, 45)];
    for (name, major, minor, group) in nodes {
        let node = temp.path().join(format!("nvidia{name}"));
        mknod(&node, SFlag::S_IFCHR, Mode::from_bits_truncate(0o660), makedev(major, minor)).unwrap();
        std::os::unix::fs::chown(&node, None, Some(group)).unwrap();
    }
    let fake = FakeDriver::with_gpus(2);
    let mut gpu = GpuSettings::find(Some(&fake.library()), "").unwrap();
    gpu.dev = temp.path().to_owned();
    gpu.proc = temp.path().join("proc");
    let (context, _limitations, _totals) = isolator_context(temp.path(), gpu);
    fs::create_dir_all(&context.runtime_dir).unwrap();
    let names = "auto,-cgroups/cpu,-cgroups/mem,-cgroups/pids,-filesystem/linux,-disk/du,-network/ports,-network/reserved_ports,-network/localhost";
    let isolators = Isolators::from_names(names, &context).unwrap();
    let spec = spec("one", "gpus:1");
    let (plan, _) =
        isolators.prepare(&NewContainer { spec: &spec, sandbox: temp.path(), shares_network: true }).unwrap();
    assert_eq!(open_errors(temp.path(), &plan, &[0, 1, 2, 3]), ["ENXIO", "EPERM", "ENXIO", "EPERM"]);
    assert_eq!(isolators.cleanup(&"one".into()), [""; 0]);
    remove_cgroups(&context);
}
