//! Chooses the exclusive CPUs of a container.
//!
//! The kernel takes memory from the node on which a process runs, so CPUs of one node also have their memory nearby.

use std::cmp::Reverse;

use linux::cpus::{CpuPlace, Cpus};

/// Returns `count` of the `free` CPUs, which must be in ascending order, or `None` if too few are free. `gpu_nodes` has the
/// NUMA node of each GPU of the container.
pub(super) fn choose_cpus(mut free: Vec<CpuPlace>, count: usize, gpu_nodes: &[u32]) -> Option<Cpus> {
    let mut chosen = Cpus::new();
    for (position, node) in gpu_nodes.iter().enumerate() {
        let share = (count - chosen.len()).div_ceil(gpu_nodes.len() - position);
        chosen.extend(take_from_node(&mut free, *node, share));
    }
    while chosen.len() < count {
        let missing = count - chosen.len();
        // The smallest node that suffices leaves the larger ones to larger containers.
        let node = free.chunk_by(|one, other| one.node == other.node).min_by_key(|cpus| {
            (!gpu_nodes.contains(&cpus[0].node), missing.saturating_sub(cpus.len()), cpus.len())
        })?;
        let node = node[0].node;
        chosen.extend(take_from_node(&mut free, node, missing));
    }
    Some(chosen)
}

/// Takes up to `count` CPUs. Idle cores come first, because the threads of a core slow each other down.
fn take_from_node(free: &mut Vec<CpuPlace>, node: u32, count: usize) -> Cpus {
    let cores = free.chunk_by(|one, other| one.node == other.node && one.core == other.core);
    let mut cores: Vec<&[CpuPlace]> = cores.filter(|threads| threads[0].node == node).collect();
    cores.sort_by_key(|threads| Reverse(threads.len()));
    let taken: Cpus = cores.into_iter().flatten().take(count).map(|place| place.cpu).collect();
    free.retain(|place| !taken.contains(&place.cpu));
    taken
}

#[cfg(test)]
mod tests {
    use linux::cpus::{format_cpus, parse_cpus};

    use super::*;

    /// Chooses on a host with two nodes of two cores. The CPUs 4 to 7 are the second threads of 0 to 3.
    fn choose(free: &str, count: usize, gpu_nodes: &[u32]) -> Option<String> {
        let place = |cpu| CpuPlace { node: cpu % 4 / 2, core: cpu % 4, cpu };
        let mut free: Vec<CpuPlace> = parse_cpus(free).unwrap().into_iter().map(place).collect();
        free.sort_unstable();
        choose_cpus(free, count, gpu_nodes).as_ref().map(format_cpus)
    }

    #[test]
    fn cpus_are_idle_cores_of_the_fewest_nodes() {
        assert_eq!(choose("0-7", 2, &[]).unwrap(), "0,4");
        assert_eq!(choose("1-7", 1, &[]).unwrap(), "1");
        assert_eq!(choose("1-7", 4, &[]).unwrap(), "2-3,6-7");
        assert_eq!(choose("1-7", 6, &[]).unwrap(), "1-3,5-7");
        assert_eq!(choose("1-7", 8, &[]), None);
    }

    #[test]
    fn cpus_are_near_the_gpus_as_far_as_possible() {
        assert_eq!(choose("0-7", 2, &[1]).unwrap(), "2,6");
        assert_eq!(choose("0-7", 4, &[0, 1]).unwrap(), "0,2,4,6");
        assert_eq!(choose("0-2", 2, &[1]).unwrap(), "0,2");
        assert_eq!(choose("0-7", 1, &[9]).unwrap(), "0");
    }
}
