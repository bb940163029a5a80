//! Divides the CPUs of a step on one node among its tasks.

use crate::CpuBinding;
use crate::messages::NodeShare;

/// The reason why tasks cannot be bound.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum BindingError {
    #[error("the job has no cores of its own on this node")]
    SharedCores,
    #[error("the step has fewer CPUs than its tasks request")]
    Overcommitted,
}

impl NodeShare {
    /// Reports whether the tasks should be bound, if the job has this many CPUs on the node.
    pub(crate) fn wants_binding(&self, job_cpus: u32) -> bool {
        match self.binding {
            CpuBinding::Automatic => self.tasks.len() > 1 && self.cpus.count() == u64::from(job_cpus),
            CpuBinding::Always => true,
            CpuBinding::Never => false,
        }
    }

    /// Returns the CPUs of each task. `container` lists the kernel's numbers, with neighboring CPUs together.
    pub(crate) fn bind(
        &self,
        container: &[u32],
        job_cpus: u32,
        cpus_per_task: u32,
    ) -> Result<Vec<Vec<u32>>, BindingError> {
        if container.len() != job_cpus as usize {
            return Err(BindingError::SharedCores);
        }
        let positions = self.cpus.iter().flat_map(|(first, last)| first..=last);
        let cpus: Vec<u32> =
            positions.map_while(|position| container.get(position as usize).copied()).collect();
        let parts = cpus.chunks_exact(cpus_per_task.max(1) as usize);
        if parts.len() < self.tasks.len() {
            return Err(BindingError::Overcommitted);
        }
        Ok(parts.map(<[u32]>::to_vec).collect())
    }
}
