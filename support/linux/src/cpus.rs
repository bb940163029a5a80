//! Sets of logical CPUs, and their places among the cores and NUMA nodes of this host.

use std::collections::BTreeSet;
use std::path::Path;
use std::{fs, io};

use rustix::thread::{CpuSet, sched_getaffinity};

/// Logical CPUs, by the kernel's numbers.
pub type Cpus = BTreeSet<u32>;

/// The place of a logical CPU. In ascending order, CPUs that share hardware are neighbors.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CpuPlace {
    /// The NUMA node.
    pub node: u32,
    /// The first logical CPU of the same physical core.
    pub core: u32,
    /// The kernel's number.
    pub cpu: u32,
}

/// Returns the CPUs on which the calling thread may run.
///
/// # Errors
/// The host can have more CPUs than a mask holds.
pub fn allowed_cpus() -> io::Result<Cpus> {
    let mask = sched_getaffinity(None)?;
    Ok((0..CpuSet::MAX_CPU).filter(|cpu| mask.is_set(*cpu)).map(|cpu| cpu as u32).collect())
}

/// Returns the places of CPUs, in ascending order. Without `/sys`, each CPU counts as a core of node 0.
pub fn locate_cpus(cpus: &Cpus) -> Vec<CpuPlace> {
    locate_in(Path::new("/sys/devices/system"), cpus)
}

fn locate_in(system: &Path, cpus: &Cpus) -> Vec<CpuPlace> {
    let list = |path: &str| parse_cpus(&fs::read_to_string(system.join(path)).ok()?);
    let mut places = Vec::new();
    for cpu in cpus.iter().copied() {
        let siblings = list(&format!("cpu/cpu{cpu}/topology/thread_siblings_list")).unwrap_or_default();
        places.push(CpuPlace { node: 0, core: siblings.first().copied().unwrap_or(cpu), cpu });
    }
    for node in list("node/online").unwrap_or_default() {
        let members = list(&format!("node/node{node}/cpulist")).unwrap_or_default();
        for place in places.iter_mut().filter(|place| members.contains(&place.cpu)) {
            place.node = node;
        }
    }
    places.sort_unstable();
    places
}

/// Parses a list of CPUs in the kernel's format, such as `0-3,8`.
pub fn parse_cpus(text: &str) -> Option<Cpus> {
    /// Maximum number of CPUs. Source: the kernel's limit for all architectures.
    const MAX_CPUS: u32 = 8192;
    let mut all = Cpus::new();
    for part in text.trim().split(',').filter(|part| !part.is_empty()) {
        let (first, last) = part.split_once('-').unwrap_or((part, part));
        let first: u32 = first.parse().ok()?;
        let last: u32 = last.parse().ok()?;
        if last >= MAX_CPUS {
            return None;
        }
        all.extend(first..=last);
    }
    Some(all)
}

/// Formats a list of CPUs like the kernel.
pub fn format_cpus(cpus: &Cpus) -> String {
    let mut parts: Vec<(u32, u32)> = Vec::new();
    for cpu in cpus {
        match parts.last_mut() {
            Some((_, last)) if *last + 1 == *cpu => *last = *cpu,
            _ => parts.push((*cpu, *cpu)),
        }
    }
    let format_range = |(first, last): &(u32, u32)| {
        if first == last { first.to_string() } else { format!("{first}-{last}") }
    };
    parts.iter().map(format_range).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cpus_are_ordered_by_node_and_core() {
        let system = tempfile::tempdir().unwrap();
        for (path, list) in [
            ("node/online", "0-1\n"),
            ("node/node1/cpulist", "1\n"),
            ("cpu/cpu3/topology/thread_siblings_list", "0,3\n"),
        ] {
            let path = system.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, list).unwrap();
        }
        let places = locate_in(system.path(), &(0..4).collect());
        assert!(places.iter().map(|place| place.cpu).eq([0, 3, 2, 1]), "{places:?}");
    }

    #[test]
    fn cpu_lists_have_the_format_of_the_kernel() {
        for text in ["", "0", "0-3,8", "1-2,4,6-7"] {
            assert_eq!(format_cpus(&parse_cpus(text).unwrap()), text);
        }
        assert_eq!(parse_cpus("0-9999999"), None);
        assert_eq!(parse_cpus("a"), None);
    }
}
