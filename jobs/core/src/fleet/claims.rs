//! The resources of an agent that tasks claim for good, as opposed to those that scavengers only borrow.

use super::load::Load;

/// The resources that a task does not give up for more important work.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Claim {
    pub(crate) load: Load,
    /// Whether the holder is a batch task without GPUs.
    pub(crate) is_cpu_task: bool,
}

impl Claim {
    /// Returns the load, if the holder is a batch task without GPUs.
    pub(super) fn of_cpu_task(self) -> Load {
        if self.is_cpu_task { self.load } else { Load::default() }
    }
}

/// The resources of an agent that no task claims, now or after some tasks have ended.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Unclaimed {
    /// The load that is free, or that only scavengers use.
    pub(crate) load: Load,
    /// The part of the rest that batch tasks without GPUs claim.
    pub(crate) of_cpu_tasks: Load,
}

impl Unclaimed {
    /// Returns the state after the holder of a claim has ended.
    pub(crate) fn after_release(self, claim: Claim) -> Self {
        Self { load: self.load.plus(claim.load), of_cpu_tasks: self.of_cpu_tasks.minus(claim.of_cpu_task()) }
    }

    /// Returns the state with a further claim.
    pub(crate) fn beside(self, claim: Claim) -> Self {
        Self { load: self.load.minus(claim.load), of_cpu_tasks: self.of_cpu_tasks.plus(claim.of_cpu_task()) }
    }
}
