//! Puts the driver and the devices of GPUs into a container with an image.
//!
//! The files of the driver are those that a CDI specification names, or else those in the usual directories. Libraries and
//! programs also appear in `/usr/local/nvidia`, as in Mesos. Hooks of a specification are not run, because they would work on
//! an untrusted image as root; `LD_LIBRARY_PATH` replaces them.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use serde_json::Value;

use super::device::Device;
use super::settings::GpuSettings;
use super::{device_files, yaml};
use crate::host::context::{During, StepError};
use crate::host::files;
use crate::isolation::error::IsolationError;
use crate::plan::{DEFAULT_PATH, LaunchPlan, Mount};

const LIBRARIES: &str = "/usr/local/nvidia/lib64";
const PROGRAMS: &str = "/usr/local/nvidia/bin";
/// Directories of CDI specifications, by descending priority.
const CDI_DIRECTORIES: [&str; 2] = ["var/run/cdi", "etc/cdi"];
/// Directories in which distributions install the driver.
const DRIVER_DIRECTORIES: &str = "usr/lib/x86_64-linux-gnu usr/lib/aarch64-linux-gnu usr/lib64 usr/lib usr/local/nvidia/lib64 usr/bin usr/local/nvidia/bin";
/// Starts of the names of the driver's files.
const DRIVER_FILES: &str = "libcuda.so libcudadebugger.so libnvidia- libnvcuvid.so libnvoptix.so nvidia-smi nvidia-debugdump nvidia-cuda-mps-";

fn variable<'a>(environment: &'a [(String, String)], name: &str) -> Option<&'a str> {
    environment.iter().rfind(|(other, _)| other == name).map(|(_, value)| value.as_str())
}

/// Returns the assigned devices that `NVIDIA_VISIBLE_DEVICES` selects; an index counts among them. Returns `None` if the
/// container needs no driver.
pub(super) fn select(assigned: &[Device], environment: &[(String, String)]) -> Option<Vec<Device>> {
    let wanted = variable(environment, "NVIDIA_VISIBLE_DEVICES").unwrap_or("all");
    let is_wanted = |(index, device): &(usize, &Device)| {
        wanted.split(',').any(|name| ["all", &device.uuid, &index.to_string()].contains(&name.trim()))
    };
    let selected = assigned.iter().enumerate().filter(is_wanted).map(|(_, device)| device.clone());
    (!assigned.is_empty() && !["", "void"].contains(&wanted)).then(|| selected.collect())
}

/// Adds the driver and these devices to the plan of a container with this environment.
#[expect(clippy::disallowed_methods, reason = "these paths belong to the host's administrator")]
pub(super) fn inject(
    settings: &GpuSettings,
    devices: &[Device],
    environment: &[(String, String)],
    plan: &mut LaunchPlan,
) -> Result<(), IsolationError> {
    let host = settings.dev.parent().unwrap_or(Path::new("/"));
    plan.devices.extend(device_files::named(settings, devices)?);
    if settings.amd().is_some() {
        // All of ROCm besides the kernel's driver belongs into the image.
        return Ok(());
    }
    // Sources by their targets.
    let mut mounts = BTreeMap::<PathBuf, PathBuf>::new();
    if let Some(specification) = find_specification(host)? {
        let is_own = |entry: &&Value| {
            devices.iter().any(|device| {
                entry["name"]
                    .as_str()
                    .is_some_and(|name| name == device.uuid || name == device.index.to_string())
            })
        };
        for edits in list(&specification["devices"])
            .filter(is_own)
            .chain([&specification])
            .map(|owner| &owner["containerEdits"])
        {
            mounts.extend(list(&edits["mounts"]).filter_map(|mount| {
                Some((mount["containerPath"].as_str()?.into(), mount["hostPath"].as_str()?.into()))
            }));
            let variables = list(&edits["env"]).filter_map(|entry| entry.as_str()?.split_once('='));
            plan.environment.extend(variables.map(|(name, value)| (name.to_owned(), value.to_owned())));
        }
    }
    let mut directories: Vec<PathBuf> =
        mounts.values().filter_map(|source| source.parent().map(Into::into)).collect();
    // Libraries for 32-bit programs have the same names.
    directories
        .retain(|directory| !["i386", "lib32"].iter().any(|mark| directory.to_string_lossy().contains(mark)));
    directories.sort_by(|one, other| other.cmp(one));
    directories.dedup();
    if directories.is_empty() {
        directories.extend(DRIVER_DIRECTORIES.split(' ').map(|directory| host.join(directory)));
    }
    for directory in directories {
        for name in files::names(&directory)
            .during(format_args!("cannot search {} for the GPU driver", directory.display()))?
        {
            if DRIVER_FILES.split(' ').any(|start| name.starts_with(start)) && directory.join(&name).is_file()
            {
                let target =
                    Path::new(if name.starts_with("lib") { LIBRARIES } else { PROGRAMS }).join(&name);
                mounts.entry(target).or_insert(directory.join(name));
            }
        }
    }
    if mounts.is_empty() {
        return Err(IsolationError("cannot find the libraries of the GPU driver; describe them with 'nvidia-ctk cdi generate --output=/etc/cdi/nvidia.yaml'".into()));
    }
    let read_only = |(target, source)| Mount {
        source: Some(source),
        target,
        read_only: true,
        options: "nosuid,nodev".into(),
        ..Mount::default()
    };
    plan.mounts.extend(mounts.into_iter().map(read_only));
    plan.environment.push((protocol::gpus::DRIVER_VARIABLE.to_owned(), LIBRARIES.to_owned()));
    for (name, default, added) in
        [("PATH", Some(DEFAULT_PATH), PROGRAMS), ("LD_LIBRARY_PATH", None, LIBRARIES)]
    {
        let before = variable(environment, name).filter(|value| !value.is_empty()).or(default);
        plan.environment
            .push((name.to_owned(), before.map_or(added.to_owned(), |before| format!("{before}:{added}"))));
    }
    Ok(())
}

fn list(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

/// Returns the specification of NVIDIA's GPUs.
#[expect(clippy::disallowed_methods, reason = "these paths belong to the host's administrator")]
fn find_specification(host: &Path) -> Result<Option<Value>, StepError> {
    for directory in CDI_DIRECTORIES.map(|directory| host.join(directory)) {
        let names = files::names(&directory).during("cannot list the CDI specifications")?;
        for path in names
            .iter()
            .filter(|name| name.ends_with(".yaml") || name.ends_with(".json"))
            .map(|name| directory.join(name))
        {
            let failed = format!("cannot read the CDI specification {}", path.display());
            let documents = yaml::documents(&fs::read_to_string(&path).during(&failed)?).during(&failed)?;
            if let Some(found) =
                documents.into_iter().find(|document| document["kind"].as_str() == Some("nvidia.com/gpu"))
            {
                return Ok(Some(found));
            }
        }
    }
    Ok(None)
}
