//! The assignment of a step's ranks to its nodes.

use serde::{Deserialize, Serialize};

use crate::Distribution;

/// The ranks of each node of a step. Every node receives this map, so it has only one number for each.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RankMap {
    /// The number of tasks on each node.
    pub(crate) counts: Vec<u32>,
    pub(crate) distribution: Distribution,
}

impl RankMap {
    /// Distributes tasks as evenly as the capacities of the nodes allow.
    pub(crate) fn deal(tasks: u32, capacities: &[u32], distribution: Distribution) -> Self {
        let mut counts = vec![0; capacities.len()];
        for part in turns(capacities).take(tasks as usize) {
            counts[part] += 1;
        }
        Self { counts, distribution }
    }

    pub(crate) fn tasks(&self) -> u32 {
        self.counts.iter().sum()
    }

    /// Returns for each rank the position of its node in the step.
    pub(crate) fn parts_by_rank(&self) -> Vec<usize> {
        let mut parts: Vec<usize> = turns(&self.counts).collect();
        if self.distribution == Distribution::Block {
            parts.sort_unstable();
        }
        parts
    }

    /// Returns the ranks of each node.
    pub(crate) fn ranks_by_part(&self) -> Vec<Vec<u32>> {
        let mut ranks = vec![Vec::new(); self.counts.len()];
        for (rank, part) in (0..).zip(self.parts_by_rank()) {
            ranks[part].push(rank);
        }
        ranks
    }
}

/// Returns the positions of the nodes in turn, each as often as its count says.
fn turns(counts: &[u32]) -> impl Iterator<Item = usize> {
    let rounds = counts.iter().copied().max().unwrap_or(0);
    (0..rounds).flat_map(move |round| (0..counts.len()).filter(move |part| counts[*part] > round))
}
