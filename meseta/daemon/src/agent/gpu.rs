//! Detection of GPUs.

use std::path::Path;

use agent::containerizer::isolation::gpu::GpuSettings;
use protocol::Attributes;

use super::super::CommandError;
use crate::flags::Flags;

/// Returns the GPUs that the agent offers. There are none if the isolator `gpu/nvidia` is disabled, because containers could
/// then use each other's GPUs.
pub(super) fn detect(flags: &Flags, isolation: &str) -> Result<GpuSettings, CommandError> {
    let selected = flags.text("nvidia_gpu_devices").unwrap_or_default();
    let isolated = isolation.split(',').any(|name| ["auto", "gpu", "gpu/nvidia"].contains(&name.trim()));
    if isolated {
        return Ok(GpuSettings::find(flags.text("nvml_library").map(Path::new), selected)?);
    }
    if !selected.is_empty() {
        return Err(flags.invalid("nvidia_gpu_devices", "GPUs need 'gpu/nvidia' in --isolation").into());
    }
    Ok(GpuSettings::none("--isolation does not name gpu/nvidia"))
}

/// Returns `--attributes`, and with `--gpu_attributes` those attributes of the GPUs that have other names.
pub(super) fn attributes(flags: &Flags, gpus: &GpuSettings) -> Attributes {
    let mut attributes = flags.parsed::<Attributes>("attributes").unwrap_or_default().0.to_vec();
    for detected in gpus.attributes.iter().filter(|_| flags.switch("gpu_attributes")) {
        if attributes.iter().all(|given| given.name != detected.name) {
            attributes.push(detected.clone());
        }
    }
    attributes.into_iter().collect()
}
