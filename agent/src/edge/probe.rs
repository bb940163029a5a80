//! Detects the resources of this host: CPUs, memory, disk, ports and GPUs.

use std::io;
use std::path::Path;

use agent_base::host::os;
use linux::cpus::parse_cpus;
use protocol::resources::{Reservation, ReservationKind, ResourcesError, Scalar, Value};
use protocol::{Resource, Resources, Role};

const MB: u64 = 1 << 20;
/// Memory that is not offered, for the system and the agent. Source: Mesos, which offers half if less than twice this
/// is installed.
const SYSTEM_MEM_MB: u64 = 1024;
/// Disk space that is not offered, for the system. Source: Mesos: 5 GB, or half.
const SYSTEM_DISK_MB: u64 = 5 * 1024;
/// Source: Mesos `DEFAULT_PORTS`.
const PORTS: (u64, u64) = (31000, 32000);

/// Error while determining the agent's resources.
#[derive(Debug, thiserror::Error)]
pub enum ProbeError {
    /// `--resources` has a syntax error.
    #[error(transparent)]
    Parse(#[from] ResourcesError),
    #[error(
        "'{name}' in --resources has a dynamic reservation, which only frameworks and operators can make; use the type STATIC"
    )]
    DynamicReservation { name: String },
    #[error(
        "'{name}' in --resources is revocable, which only estimated resources can be; use --resource_estimator"
    )]
    Revocable { name: String },
    #[error(
        "'{name}' in --resources is a persistent volume, which only frameworks and operators can create; remove the field \
         'persistence'"
    )]
    Volume { name: String },
    #[error("cannot determine the number of CPUs: {0}; set cpus:N in --resources")]
    Cpus(io::Error),
    #[error("cannot read the amount of memory from /proc/meminfo: {0}; set mem:MB in --resources")]
    Mem(io::Error),
    #[error("cannot determine the size of the file system of {path}: {source}; set disk:MB in --resources")]
    Disk {
        /// The agent's work directory.
        path: String,
        source: io::Error,
    },
    #[error("GPUs can't be shared: 'gpus' in --resources must be a whole number, not {0}")]
    FractionalGpus(Scalar),
    #[error(
        "--resources has gpus:{configured}, but no GPU can be used: {reason}. Remove gpus from --resources, or make the GPUs \
         available"
    )]
    NoGpus {
        configured: u64,
        /// Why none was detected.
        reason: String,
    },
    /// `--resources` names another number of GPUs than were detected.
    #[error(
        "--resources has gpus:{configured}, but this host has {detected}: remove gpus from --resources, or list as many devices \
         in --nvidia_gpu_devices or --amd_gpu_devices"
    )]
    GpuCount {
        configured: u64,
        /// Only counts devices that `--nvidia_gpu_devices` allows.
        detected: usize,
    },
}

/// The GPUs that tasks on this host can use.
#[derive(Clone, Copy, Debug)]
pub struct DetectedGpus<'a> {
    pub count: usize,
    /// Why there are none, if that is so.
    pub none_reason: &'a str,
}

/// Returns the resources that the agent offers. Those in `text` (`--resources`) are taken as they are; the others are
/// detected: the CPUs that this process may use; the memory less 1 GB and the file system of `work_dir` less 5 GB, or
/// half if there is less than twice that; ports 31000-32000; the detected GPUs. Resources without a role get
/// `default_role`. The number of GPUs in `text` must be 0 or that of the detected ones, because a task that gets a GPU
/// must be able to use it.
///
/// # Errors
/// The text has a syntax error or a reservation that can't be configured, detection failed, or the number of GPUs does not
/// match.
pub fn resources(
    text: &str,
    default_role: &Role,
    work_dir: &Path,
    gpus: DetectedGpus<'_>,
) -> Result<Resources, ProbeError> {
    let (configured, names) = Resources::parse_with_names(text)?;
    check_configurable(&configured)?;
    // An amount of zero is not in the resources, but counts as configured.
    let is_configured = |name: &str| names.contains(name);
    let mut detected = Vec::new();
    if !is_configured("cpus") {
        let cpus = std::thread::available_parallelism().map_err(ProbeError::Cpus)?;
        detected.push(Resource::scalar("cpus", Scalar::from_units(cpus.get() as u64)));
    }
    if !is_configured("mem") {
        let total = memory_mb(Path::new("/")).map_err(ProbeError::Mem)?;
        let available = without_system_share(total, SYSTEM_MEM_MB);
        detected.push(Resource::scalar("mem", Scalar::from_units(available)));
    }
    if !is_configured("disk") {
        let failed = |source| ProbeError::Disk { path: work_dir.display().to_string(), source };
        // The total size, not the free space, so that a restarted agent offers the same amount.
        let total = os::DiskSpace::at(nearest_existing(work_dir)).map_err(failed)?.bytes.total;
        let available = without_system_share(total / MB, SYSTEM_DISK_MB);
        detected.push(Resource::scalar("disk", Scalar::from_units(available)));
    }
    if !is_configured("ports") {
        let ports = Value::Ranges([PORTS].into_iter().collect());
        detected.push(Resource { value: ports, ..Resource::scalar("ports", Scalar::ZERO) });
    }
    if is_configured("gpus") {
        check_gpus(configured.gpus(), gpus)?;
    } else {
        detected.push(Resource::scalar("gpus", Scalar::from_units(gpus.count as u64)));
    }
    let all = configured.iter().cloned().chain(detected);
    Ok(all.map(|resource| with_default_role(resource, default_role)).collect())
}

/// Rejects resources that only a running cluster can create.
fn check_configurable(configured: &Resources) -> Result<(), ProbeError> {
    let is_dynamic = |one: &Reservation| one.kind == ReservationKind::Dynamic;
    for resource in configured {
        let name = || resource.name.to_string();
        if resource.reservations.iter().any(is_dynamic) {
            return Err(ProbeError::DynamicReservation { name: name() });
        }
        if resource.volume().is_some() {
            return Err(ProbeError::Volume { name: name() });
        }
        if resource.revocable {
            return Err(ProbeError::Revocable { name: name() });
        }
    }
    Ok(())
}

/// Checks the number of GPUs in `--resources` against the detected ones.
fn check_gpus(configured: Scalar, gpus: DetectedGpus<'_>) -> Result<(), ProbeError> {
    let detected = gpus.count;
    if !configured.millis().is_multiple_of(1000) {
        return Err(ProbeError::FractionalGpus(configured));
    }
    match configured.millis() / 1000 {
        0 => Ok(()),
        configured if detected == 0 => {
            Err(ProbeError::NoGpus { configured, reason: gpus.none_reason.to_owned() })
        }
        configured if configured != detected as u64 => Err(ProbeError::GpuCount { configured, detected }),
        _ => Ok(()),
    }
}

/// Returns the host name of this machine.
///
/// # Errors
/// The system call has failed.
pub fn hostname() -> io::Result<String> {
    os::hostname()
}

fn with_default_role(mut resource: Resource, role: &Role) -> Resource {
    if resource.reservations.is_empty() && !role.is_default() {
        resource.reservations.push(Reservation::fixed(role.clone()));
    }
    resource
}

fn without_system_share(total: u64, system_share: u64) -> u64 {
    if total >= 2 * system_share { total - system_share } else { total / 2 }
}

/// Returns the nearest existing ancestor, because the work directory may not exist yet.
#[expect(clippy::disallowed_methods, reason = "these paths belong to the host's administrator")]
fn nearest_existing(path: &Path) -> &Path {
    path.ancestors().find(|path| path.exists()).unwrap_or(Path::new("/"))
}

/// Returns the memory of the host with this root directory. NUMA nodes without CPUs do not count, because on Grace Hopper
/// and GB200 they are the memory of the GPUs.
#[expect(clippy::disallowed_methods, reason = "the kernel controls these paths")]
fn memory_mb(root: &Path) -> io::Result<u64> {
    let total_in = |path: &Path| {
        let text = std::fs::read_to_string(path)?;
        parse_meminfo(&text).ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, "no line MemTotal"))
    };
    let total = total_in(&root.join("proc/meminfo"))?;
    let directory = root.join("sys/devices/system/node");
    // A kernel without NUMA has no such lists. They have the format of a list of CPUs.
    let nodes = |name| parse_cpus(&std::fs::read_to_string(directory.join(name)).ok()?);
    let Some((with_memory, with_cpus)) = nodes("has_memory").zip(nodes("has_cpu")) else { return Ok(total) };
    if with_memory.is_subset(&with_cpus) || with_memory.is_disjoint(&with_cpus) {
        return Ok(total);
    }
    let of_nodes = with_memory
        .intersection(&with_cpus)
        .map(|node| total_in(&directory.join(format!("node{node}/meminfo"))));
    // In a system container, /proc/meminfo shows the container's limit.
    Ok(total.min(of_nodes.sum::<io::Result<u64>>()?))
}

fn parse_meminfo(text: &str) -> Option<u64> {
    let (_, line) = text.lines().find_map(|line| line.split_once("MemTotal:"))?;
    let kilobytes: u64 = line.trim().strip_suffix("kB")?.trim().parse().ok()?;
    Some(kilobytes / 1024)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn none() -> DetectedGpus<'static> {
        DetectedGpus { count: 0, none_reason: "a test" }
    }

    #[test]
    fn configured_resources_are_not_detected() {
        let text = "cpus:3.5;mem:100;disk:7;ports:[1-2];gpus:0";
        let resources = resources(text, &Role::default(), Path::new("/nowhere"), none()).unwrap();
        assert_eq!(resources, text.parse().unwrap());
    }

    #[test]
    fn configured_resources_may_be_json() {
        let offered = |text: &str| resources(text, &Role::default(), Path::new("/"), none());
        let ports =
            r#"{"name": "ports", "type": "RANGES", "ranges": {"range": [{"begin": 1025, "end": 2180}]}}"#;
        let cpus = r#""name": "cpus", "type": "SCALAR", "scalar": {"value": 2}"#;
        let reserved = r#""reservations": [{"type": "STATIC", "role": "a"}]"#;
        let all = offered(&format!("[{ports}, {{{cpus}}}, {{{cpus}, {reserved}}}]")).unwrap();
        assert_eq!(
            all.filtered(|one| ["cpus", "ports"].contains(&&*one.name)).to_string(),
            "cpus:2;cpus(a):2;ports:[1025-2180]"
        );
        assert!(all.mem() > Scalar::ZERO, "the others are detected");
        for (field, problem) in [
            (reserved.replace("STATIC", "DYNAMIC"), "'cpus' in --resources has a dynamic reservation"),
            (r#""revocable": {}"#.to_owned(), "'cpus' in --resources is revocable"),
            (r#""disk": {"source": {"type": "PATH"}}"#.to_owned(), "'source.path.root' is missing"),
        ] {
            let error = offered(&format!("[{{{cpus}, {field}}}]")).unwrap_err().to_string();
            assert!(error.contains(problem), "{error}");
        }
    }

    #[test]
    fn missing_resources_are_detected() {
        let directory = tempfile::tempdir().unwrap();
        let resources =
            resources("mem:0", &Role::default(), &directory.path().join("later"), none()).unwrap();
        assert!(resources.cpus() >= Scalar::from_units(1));
        assert_eq!(resources.mem(), Scalar::ZERO);
        assert_eq!(resources.ranges("ports").to_string(), "[31000-32000]");
        assert_eq!(resources.gpus(), Scalar::ZERO);
    }

    #[test]
    fn the_default_role_applies_to_resources_without_a_role() {
        let text = "cpus:1;mem(b):1;disk:1;ports:[1-2]";
        let resources = resources(text, &Role::from("a"), Path::new("/"), none()).unwrap();
        assert_eq!(resources, "cpus(a):1;mem(b):1;disk(a):1;ports(a):[1-2]".parse().unwrap());
    }

    #[test]
    fn a_share_is_reserved_for_the_system() {
        let available = [(24_000, 1024), (2047, 1024), (2048, 1024)]
            .map(|(total, system_share)| without_system_share(total, system_share));
        assert_eq!(available, [22_976, 1023, 1024]);
        assert_eq!(parse_meminfo("MemTotal:       24575 kB\nMemFree: 1 kB\n"), Some(23));
        assert_eq!(parse_meminfo(""), None);
    }

    #[test]
    fn memory_of_gpus_is_not_offered_as_that_of_the_host() {
        let root = tempfile::tempdir().unwrap();
        let write = |path: &str, text: &str| {
            let path = root.path().join(path);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        };
        write("proc/meminfo", "MemTotal: 6144 kB\n");
        assert_eq!(memory_mb(root.path()).unwrap(), 6, "the kernel has no NUMA");
        write("sys/devices/system/node/has_memory", "0-2\n");
        write("sys/devices/system/node/has_cpu", "0-1\n");
        for node in 0..3 {
            write(
                &format!("sys/devices/system/node/node{node}/meminfo"),
                &format!("Node {node} MemTotal:  2048 kB\n"),
            );
        }
        assert_eq!(memory_mb(root.path()).unwrap(), 4);
    }

    #[test]
    fn configured_gpus_must_match_the_detected_ones() {
        let gpus = DetectedGpus { count: 2, ..none() };
        let offered = |text: &str, gpus: DetectedGpus<'_>| {
            let all = resources(text, &Role::from("a"), Path::new("/"), gpus);
            all.map(|all| all.filtered(|one| &*one.name == "gpus").to_string())
                .map_err(|error| error.to_string())
        };
        assert_eq!(offered("cpus:1", gpus), Ok("gpus(a):2".into()));
        assert_eq!(offered("gpus(b):1;gpus:1", gpus), Ok("gpus(a):1;gpus(b):1".into()));
        assert_eq!(offered("gpus:0", gpus), Ok(String::new()));
        let error = offered("gpus:3", none()).unwrap_err();
        assert!(
            error.starts_with("--resources has gpus:3, but no GPU can be used: a test. Remove gpus"),
            "{error}"
        );
        let error = offered("gpus:1", gpus).unwrap_err();
        assert!(
            error.starts_with("--resources has gpus:1, but this host has 2: remove gpus from"),
            "{error}"
        );
        let error = offered("gpus:1.5", gpus).unwrap_err();
        assert!(error.ends_with("must be a whole number, not 1.5"), "{error}");
    }
}
