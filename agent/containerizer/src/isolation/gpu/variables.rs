//! The environment variables by which programs find their GPUs, and stay within their part of one.

use std::path::Path;

use protocol::Scalar;
use protocol::gpus::{
    CUDA_DEVICES, CUDA_ORDER, FILES_VARIABLE, HIP_DEVICES, MEMORY_VARIABLE, NVIDIA_DEVICES, PART_VARIABLE,
    ROCR_DEVICES, UUIDS_VARIABLE, WHOLE_GPU,
};

use super::amd::render_node;
use super::device::Device;
use super::settings::GpuSettings;

/// The percentage of its part that JAX may allocate at its start. The rest is for its context and its libraries.
const PREALLOCATED_PERCENT: u64 = 75;

/// The way in which CUDA and ROCm can be told the devices of a container. Both number only the devices that they can open.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum GpuNumbering {
    /// The container can open only its own devices, so their numbers start at 0.
    Own,
    /// The container can open all devices, which have the numbers of the host.
    Host,
    /// No numbers are certain, so UUIDs must do.
    Uuids,
}

/// Returns the variables of a container with these devices, which are in the order of the driver. It finds their files in `dev`.
pub(super) fn of_devices(
    settings: &GpuSettings,
    devices: &[Device],
    numbering: GpuNumbering,
    dev: &Path,
) -> Vec<(String, String)> {
    let list = |each: &dyn Fn(&Device) -> String| devices.iter().map(each).collect::<Vec<_>>().join(",");
    let uuids = list(&|device| device.uuid.clone());
    let from_zero = (0..devices.len()).map(|number| number.to_string()).collect::<Vec<_>>().join(",");
    let visible = match numbering {
        GpuNumbering::Own => from_zero.clone(),
        GpuNumbering::Host => list(&|device| device.index.to_string()),
        GpuNumbering::Uuids => uuids.clone(),
    };
    let mut all = Vec::new();
    let mut set = |name: &str, value: &str| all.push((name.to_owned(), value.to_owned()));
    let path = |name: String| dev.join(name).display().to_string();
    set(UUIDS_VARIABLE, &uuids);
    if settings.amd().is_some() {
        set(FILES_VARIABLE, &list(&|device| path(render_node(device))));
        set(ROCR_DEVICES, &visible);
        // HIP applies these two to the devices that the first one leaves.
        set(HIP_DEVICES, &from_zero);
        set(CUDA_DEVICES, &from_zero);
    } else {
        set(FILES_VARIABLE, &list(&|device| path(format!("nvidia{}", device.minor))));
        // With `void`, NVIDIA's container tools provide neither GPUs nor the driver.
        set(NVIDIA_DEVICES, if devices.is_empty() { "void" } else { &uuids });
        set(CUDA_DEVICES, &visible);
        // By default, CUDA puts the fastest GPU first, and NVML does not.
        set(CUDA_ORDER, "PCI_BUS_ID");
    }
    all
}

/// Returns the variables for a part of a device. Those of frameworks yield to the container's own `environment`.
pub(super) fn of_part(
    device: &Device,
    part: Scalar,
    environment: &[(String, String)],
) -> Vec<(String, String)> {
    let mut all = vec![(PART_VARIABLE.to_owned(), part.to_string())];
    let preallocated = Scalar::from_millis(part.millis() * PREALLOCATED_PERCENT / 100);
    let mut hints = vec![
        ("XLA_PYTHON_CLIENT_MEM_FRACTION", preallocated.to_string()),
        ("TF_FORCE_GPU_ALLOW_GROWTH", "true".to_owned()),
        ("CUDA_MPS_ACTIVE_THREAD_PERCENTAGE", (part.millis() * 100).div_ceil(WHOLE_GPU).to_string()),
    ];
    if let Some(bytes) = device.memory_bytes {
        let megabytes = (bytes >> 20) * part.millis() / WHOLE_GPU;
        all.push((MEMORY_VARIABLE.to_owned(), megabytes.to_string()));
        hints.push(("CUPY_GPU_MEMORY_LIMIT", (megabytes << 20).to_string()));
        hints.push(("CUDA_MPS_PINNED_DEVICE_MEM_LIMIT", format!("0={megabytes}M")));
    }
    hints.retain(|(name, _)| environment.iter().all(|(own, _)| own != name));
    all.extend(hints.into_iter().map(|(name, value)| (name.to_owned(), value)));
    all
}
