//! The flags for a job with steps.

use api::job_file::JobFile;
use clap::Args;

use super::{TaskFlags, set_optional};
use crate::exit::usage;

const STEPS: &str = "Steps and MPI";

/// The flags that fill the table `steps`.
#[derive(Clone, Debug, Default, Args)]
pub(super) struct StepsFlags {
    /// Run the command only on the first node; it starts tasks on all nodes with 'meseta job step', srun or mpirun
    #[arg(long, help_heading = STEPS)]
    steps: bool,
    /// Default number of tasks of a step, on all --nodes together
    #[arg(long, alias = "ntasks", value_name = "N", help_heading = STEPS)]
    tasks: Option<u32>,
    /// Default number of tasks of a step on each node
    #[arg(long, alias = "ntasks_per_node", value_name = "N", help_heading = STEPS)]
    tasks_per_node: Option<u32>,
    /// CPUs for each task of a step; --cpus is the sum for one node
    #[arg(long, value_name = "N", help_heading = STEPS)]
    cpus_per_task: Option<u32>,
    /// GPUs that each task of a step has for itself; --gpus is the sum for one node
    #[arg(long, value_name = "N", help_heading = STEPS)]
    gpus_per_task: Option<u32>,
}

impl TaskFlags {
    /// Fills the table `steps`, and sizes each node for its tasks unless the job has a size already.
    pub(super) fn apply_steps(&self, spec: &mut JobFile) -> anyhow::Result<()> {
        let flags = &self.stepping;
        let has_counts =
            flags.tasks.or(flags.tasks_per_node).or(flags.cpus_per_task).or(flags.gpus_per_task).is_some();
        if !flags.steps && !has_counts {
            return Ok(());
        }
        if !flags.steps && spec.steps.is_none() {
            return Err(usage(
                "these flags describe the tasks of steps: add --steps, and put 'meseta job step' or mpirun before your \
                 program; for a single process, use --cpus and --gpus",
            ));
        }
        let nodes = *spec.nodes.get_or_insert(1);
        let steps = spec.steps.get_or_insert_default();
        set_optional(&mut steps.tasks, &flags.tasks);
        set_optional(&mut steps.tasks_per_node, &flags.tasks_per_node);
        set_optional(&mut steps.cpus_per_task, &flags.cpus_per_task);
        set_optional(&mut steps.gpus_per_task, &flags.gpus_per_task);
        let tasks = steps.tasks_on(0, nodes);
        let size = &mut spec.resources;
        if let Some(each) = steps.gpus_per_task.filter(|_| size.gpus.is_zero()) {
            size.gpus = each.saturating_mul(tasks).into();
        }
        // With GPUs, the scheduler's default is a fair part of the node.
        let cpus_per_task = steps.cpus_per_task.or((tasks > 1 && size.gpus.is_zero()).then_some(1));
        if let Some(each) = cpus_per_task.filter(|_| size.cpus.is_default()) {
            size.cpus = each.saturating_mul(tasks).max(1).to_string().parse()?;
        }
        Ok(())
    }
}
