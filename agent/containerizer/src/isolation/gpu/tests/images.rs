//! The plan of a container with an image, from a CDI specification or from the agent's own discovery.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use tempfile::TempDir;

use crate::isolation::gpu::device::Device;
use crate::isolation::gpu::injection::{DeviceDescription, inject};
use crate::isolation::gpu::settings::GpuSettings;
use crate::plan::LaunchPlan;

/// A specification in the form that `nvidia-ctk cdi generate` writes.
const SPECIFICATION: &str = r#"---
cdiVersion: 0.5.0
kind: nvidia.com/gpu
devices:
- name: "0"
  containerEdits:
    deviceNodes:
    - path: /dev/nvidia0
    - path: /dev/dri/renderD128
- name: "1"
  containerEdits:
    deviceNodes:
    - path: /dev/nvidia1
    - path: /dev/dri/renderD129
containerEdits:
  env:
  - NVIDIA_CTK_LIBCUDA_DIR=/opt/driver
  deviceNodes:
  - path: /dev/nvidiactl
  - {path: /dev/nvidia-modeset, major: 195, minor: 254}
  hooks:
  - hookName: createContainer
    path: /usr/bin/nvidia-cdi-hook
    args: [nvidia-cdi-hook, create-symlinks, --link, "libcuda.so.550.54.15::/opt/driver/libcuda.so.1"]
  - hookName: createContainer
    path: /usr/bin/nvidia-cdi-hook
    args: [nvidia-cdi-hook, update-ldcache, --folder, /opt/driver]
  mounts:
  - hostPath: /opt/driver/libcuda.so.550.54.15
    containerPath: /opt/driver/libcuda.so.550.54.15
    options: [ro, nosuid, nodev, bind]
"#;

/// The root directory of a host with two GPUs that can render.
struct FakeHost {
    directory: TempDir,
    settings: GpuSettings,
}

impl FakeHost {
    fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let mut settings = GpuSettings {
            dev: directory.path().join("dev"),
            proc: directory.path().join("proc"),
            driver_version: "550.54.15".into(),
            ..GpuSettings::default()
        };
        for index in 0..2 {
            let pci_bus_id = Some(format!("00000000:0{index}:00.0"));
            let uuid = format!("GPU-{index}");
            settings.devices.add(Device { index, minor: index, uuid, pci_bus_id, ..Device::default() });
        }
        let host = Self { directory, settings };
        // Links to existing devices need no root. Their numbers are 1:3 and 1:5.
        for (index, device) in ["/dev/null", "/dev/zero"].into_iter().enumerate() {
            let name = format!("renderD{}", 128 + index);
            host.write(&format!("sys/bus/pci/devices/0000:0{index}:00.0/drm/{name}"), "");
            symlink(device, host.new_path(&format!("dev/dri/{name}"))).unwrap();
        }
        host
    }

    fn with_specification(text: &str) -> Self {
        let host = Self::new();
        host.write("opt/driver/libcuda.so.550.54.15", "");
        host.write("opt/driver/libcuda.so.535.1.2", "");
        host.write("etc/cdi/nvidia.yaml", text);
        host
    }

    fn new_path(&self, path: &str) -> PathBuf {
        let path = self.directory.path().join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        path
    }

    fn write(&self, path: &str, content: &str) {
        fs::write(self.new_path(path), content).unwrap();
    }

    /// Returns the plan of a container with the second GPU.
    fn plan(&self) -> Result<LaunchPlan, String> {
        let mut plan = LaunchPlan::default();
        let devices = &self.settings.devices.all[1..];
        let description = DeviceDescription::find(&self.settings, devices).map_err(|error| error.0)?;
        inject(&self.settings, devices, description, &[], &mut plan).map_err(|error| error.0)?;
        Ok(plan)
    }

    fn rules(&self) -> Vec<String> {
        let rules = DeviceDescription::find(&self.settings, &self.settings.devices.all[1..]).unwrap().rules();
        rules.iter().map(ToString::to_string).collect()
    }
}

fn device_paths(plan: &LaunchPlan) -> Vec<&str> {
    plan.devices.iter().map(|device| device.path.to_str().unwrap()).collect()
}

fn link_target<'a>(plan: &'a LaunchPlan, path: &str) -> &'a str {
    plan.image_edits.links[Path::new(path)].to_str().unwrap()
}

#[test]
fn discovery_finds_the_files_of_the_running_driver() {
    let host = FakeHost::new();
    assert!(host.plan().unwrap_err().starts_with("cannot find the libraries of the GPU driver 550.54.15"));
    let expected = [
        "/lib/firmware/nvidia/550.54.15/gsp_ga10x.bin",
        "/run/nvidia-persistenced/socket",
        "/usr/bin/nvidia-smi",
        "/usr/lib64/libEGL_nvidia.so.550.54.15",
        "/usr/lib64/libcuda.so.550.54.15",
        "/usr/lib64/libnvidia-egl-gbm.so.1.1.1",
        "/usr/share/glvnd/egl_vendor.d/10_nvidia.json",
    ];
    for path in
        expected.iter().chain(&["/usr/lib64/libcuda.so.535.1.2", "/usr/lib64/libnvidia-container.so.1"])
    {
        host.write(&path[1..], "");
    }
    host.write("usr/lib/libcuda.so.550.54.15", "\x7fELF\x01\x01 for 32-bit programs");
    symlink("libcuda.so.550.54.15", host.new_path("usr/lib64/libcuda.so.1")).unwrap();
    symlink("missing", host.new_path("usr/lib64/libnvidia-ml.so.1")).unwrap();

    let plan = host.plan().unwrap();
    let mut targets = Vec::from_iter(plan.mounts.iter().map(|mount| mount.target.to_str().unwrap()));
    targets.sort_unstable();
    assert_eq!(targets, expected);
    assert!(plan.mounts.iter().all(|mount| mount.read_only));
    assert_eq!(device_paths(&plan), ["/dev/dri/renderD129", "/dev/nvidia1", "/dev/nvidiactl"]);
    for path in ["/usr/lib64/libcuda.so", "/usr/lib64/libcuda.so.1", "/usr/local/nvidia/lib64/libcuda.so.1"] {
        assert_eq!(link_target(&plan, path), "/usr/lib64/libcuda.so.550.54.15");
    }
    assert_eq!(link_target(&plan, "/usr/local/nvidia/bin/nvidia-smi"), "/usr/bin/nvidia-smi");
    assert_eq!(link_target(&plan, "/dev/dri/by-path/pci-0000:01:00.0-render"), "/dev/dri/renderD129");
    assert!(plan.image_edits.libraries.contains(&"/usr/lib64/libcuda.so.1".into()));
}

#[test]
fn only_gpus_for_data_centers_use_newer_libraries_of_an_image() {
    for (name, expected) in [("NVIDIA H100 80GB HBM3", Some(550)), ("NVIDIA GeForce RTX 4090", None)] {
        let mut host = FakeHost::with_specification(SPECIFICATION);
        host.settings.devices.all[1].name = name.into();
        assert_eq!(host.plan().unwrap().image_edits.driver_major, expected, "{name}");
    }
}

#[test]
fn specification_describes_devices_mounts_variables_and_links() {
    let host = FakeHost::with_specification(SPECIFICATION);
    let plan = host.plan().unwrap();
    let devices = ["/dev/dri/renderD129", "/dev/nvidia-modeset", "/dev/nvidia1", "/dev/nvidiactl"];
    assert_eq!(device_paths(&plan), devices);
    assert_eq!(host.rules(), ["c 1:5 rwm", "c 195:1 rwm", "c 195:254 rwm", "c 195:255 rwm"]);
    assert_eq!(plan.mounts.len(), 1);
    assert!(plan.environment.contains(&("NVIDIA_CTK_LIBCUDA_DIR".into(), "/opt/driver".into())));
    assert_eq!(link_target(&plan, "/opt/driver/libcuda.so.1"), "libcuda.so.550.54.15");
    assert!(plan.image_edits.libraries.contains(&"/opt/driver/libcuda.so.550.54.15".into()));
}

#[test]
fn specification_survives_a_reboot_that_renames_or_omits_optional_files() {
    for (old, new) in [("renderD129", "renderD130"), ("renderD129", "renderD128")] {
        let text = SPECIFICATION.replace(old, new).replace(", major: 195, minor: 254", "");
        let plan = FakeHost::with_specification(&text).plan().unwrap();
        assert_eq!(device_paths(&plan), ["/dev/dri/renderD129", "/dev/nvidia1", "/dev/nvidiactl"], "{new}");
    }
}

#[test]
fn unusable_specification_is_named_with_its_problem() {
    for (old, new, problem) in [
        ("550.54.15", "545.1.2", "is out of date: '/opt/driver/libcuda.so.545.1.2' does not exist"),
        ("550.54.15", "535.1.2", "does not belong to the running driver 550.54.15"),
        ("nvidia-modeset, major: 195, minor: 254", "dxg", "is out of date: '/dev/dxg' does not exist"),
        (
            "nvidia-modeset, major: 195, minor: 254",
            "nvidia0, major: 195",
            "'/dev/nvidia0' belongs to another GPU",
        ),
        ("/dev/nvidia-modeset", "/dev/../etc/passwd", "has the invalid entry '/dev/../etc/passwd'"),
        ("DIR=", "DIR", "has the invalid entry 'NVIDIA_CTK_LIBCUDA_DIR/opt/driver'"),
        ("  env:", "  intelRdt: {closID: a}\n  env:", "has 'intelRdt', which Meseta does not support"),
        ("    containerPath", "    path", "missing field `containerPath`"),
    ] {
        let host = FakeHost::with_specification(&SPECIFICATION.replace(old, new));
        let error = host.plan().unwrap_err();
        assert!(error.contains("etc/cdi/nvidia.yaml") && error.contains(problem), "{new}: {error}");
        let own = ["c 1:5 rwm", "c 195:1 rwm", "c 195:255 rwm"];
        assert_eq!(host.rules(), own, "a task without an image needs no specification");
    }
}
