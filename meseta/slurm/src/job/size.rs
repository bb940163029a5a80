//! Converts Slurm's tasks, and the resources for each task, CPU or GPU, into the resources of each node.

use std::str::FromStr;

use anyhow::{Result, ensure};
use api::job_file::{Gang, GpuRequest, StepsSpec};
use api::jobs::TaskSpread;

use super::gres::{GpuScope, ScopedGpus, add_other_resources, requested_gpus};
use super::{SlurmJob, requested_hosts};
use crate::options::{GivenOptions, MEMORY_KEYS, OptionKey};
use crate::values::size::parse_megabytes;

/// The value of `--nodes`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NodeRange {
    pub(crate) min: u32,
    max: u32,
}

impl FromStr for NodeRange {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> Result<Self> {
        let (min, max) = text.split_once('-').unwrap_or((text, text));
        let range = Self { min: min.parse().unwrap_or(0), max: max.parse().unwrap_or(0) };
        ensure!((1..=range.max).contains(&range.min), "expected a positive number, or MIN-MAX");
        Ok(range)
    }
}

/// Returns the numbers of tasks, including those that follow from the GPUs.
fn task_counts(options: &GivenOptions, gpus: Option<&ScopedGpus>) -> Result<StepsSpec> {
    let per_task = options.parse::<GpuRequest>(OptionKey::GpusPerTask)?.map(|request| request.count);
    let mut steps = StepsSpec {
        tasks: options.count(OptionKey::Tasks)?,
        tasks_per_node: options.count(OptionKey::TasksPerNode)?,
        cpus_per_task: options.count(OptionKey::CpusPerTask)?,
        gpus_per_task: per_task
            .filter(|count| !count.is_zero() && !count.is_part())
            .map(|count| count.devices()),
        ..StepsSpec::default()
    };
    let per_gpu = options.count(OptionKey::TasksPerGpu)?;
    ensure!(per_gpu.is_none() || gpus.is_some(), "--ntasks-per-gpu needs --gpus or --gres");
    if let Some(gpus) = gpus.filter(|_| steps.tasks.is_none() && steps.tasks_per_node.is_none()) {
        let devices = gpus.request.count.devices();
        let tasks = per_gpu.map(|tasks| tasks.saturating_mul(devices));
        let tasks = tasks.or(steps.gpus_per_task.map(|each| devices / each)).filter(|tasks| *tasks > 0);
        match gpus.scope {
            GpuScope::Job => steps.tasks = tasks,
            GpuScope::Node => steps.tasks_per_node = tasks,
            GpuScope::Task => {}
        }
    }
    Ok(steps)
}

/// Returns the number of nodes that give each task its own GPUs, if the options fix the GPUs of a node.
fn nodes_for_gpus_of_tasks(steps: &StepsSpec, gpus: Option<ScopedGpus>) -> Option<u32> {
    let of_node = gpus.filter(|gpus| gpus.scope == GpuScope::Node)?.request.count.devices();
    let tasks_per_node = of_node.checked_div(steps.gpus_per_task?)?;
    Some(steps.tasks?.div_ceil(tasks_per_node.max(1)))
}

impl SlurmJob {
    pub(super) fn set_size(&mut self, options: &GivenOptions) -> Result<()> {
        let mut gpus = requested_gpus(options)?;
        let mut steps = task_counts(options, gpus.as_ref())?;
        self.bind_gpus(options, &mut steps)?;
        let nodes = self.node_range(options, &mut steps)?;
        let tasks = steps.total_tasks(nodes.min);
        if let Some(total) = gpus.as_mut().filter(|gpus| gpus.scope == GpuScope::Job && nodes.min < nodes.max)
            && total.request.count.devices().is_multiple_of(tasks)
        {
            total.request.count = (total.request.count.devices() / tasks).into();
            total.scope = GpuScope::Task;
        }
        let scope = gpus.as_ref().map(|gpus| gpus.scope);
        let has_fixed_cpus =
            options.last_of(&[OptionKey::CpusPerGpu, OptionKey::MinCpus, OptionKey::Overcommit]).is_some();
        self.spread = (nodes.min < nodes.max && scope != Some(GpuScope::Job) && !has_fixed_cpus).then_some(
            TaskSpread {
                tasks,
                min_nodes: Some(nodes.min),
                max_nodes: Some(nodes.max),
                mem_per_task: false,
                gpus_per_task: scope == Some(GpuScope::Task),
            },
        );
        // If the scheduler spreads the tasks, it multiplies the resources of one task.
        let tasks_per_node = if self.spread.is_some() { 1 } else { steps.tasks_on(0, nodes.min) };
        self.batch.gang =
            Some(Gang { nodes: nodes.min, end_with_rank_0: false, steps: Some(Box::new(steps)) });
        if let Some(gpus) = gpus {
            self.set_gpus(gpus, nodes.min, tasks_per_node);
        }
        self.warn_of_missing_gpus(options, scope, nodes.min)?;
        self.spec.placement.queue.exclusive = options.has(OptionKey::Exclusive);
        let cpus = self.set_cpus(options, tasks_per_node)?;
        self.set_memory(options, cpus)?;
        options.read(OptionKey::Gres, |text| add_other_resources(&mut self.spec.task.resources, text))?;
        if let Some(megabytes) = options.read(OptionKey::Disk, parse_megabytes)? {
            self.spec.task.resources.disk = format!("{megabytes}MB").parse()?;
        }
        Ok(())
    }

    /// Warns if one option for GPUs leaves fewer of them than another one requests.
    fn warn_of_missing_gpus(
        &mut self,
        options: &GivenOptions,
        scope: Option<GpuScope>,
        nodes: u32,
    ) -> Result<()> {
        let gpus = self.spec.task.resources.gpus.devices();
        let total = options.parse::<GpuRequest>(OptionKey::Gpus)?.map_or(0, |all| all.count.devices());
        if scope == Some(GpuScope::Node) && total > gpus.saturating_mul(nodes) {
            self.warnings.push(format!("--gpus has no effect: another option requests {gpus} on each node"));
        }
        let Some(Gang { steps: Some(steps), .. }) = &self.batch.gang else { return Ok(()) };
        let is_of_one_task = self.spread.is_some_and(|spread| spread.gpus_per_task);
        let tasks = if is_of_one_task { 1 } else { steps.tasks_on(0, nodes) };
        if steps.gpus_per_task.unwrap_or(0).saturating_mul(tasks) > gpus {
            self.warnings.push("the job has too few GPUs to give each task its own: request more".to_owned());
        }
        Ok(())
    }

    /// Chooses the GPUs that each task of the job's steps sees.
    fn bind_gpus(&mut self, options: &GivenOptions, steps: &mut StepsSpec) -> Result<()> {
        let tasks_per_gpu = options.count(OptionKey::TasksPerGpu)?;
        if options.has(OptionKey::GpuBind) {
            self.spec.task.env.insert("SLURM_GPU_BIND".to_owned(), "none".to_owned());
        } else if tasks_per_gpu == Some(1) {
            steps.gpus_per_task.get_or_insert(1);
        } else if tasks_per_gpu.is_some() {
            let warning = "--ntasks-per-gpu above 1 binds no task to a GPU: choose one by SLURM_LOCALID";
            self.warnings.push(warning.to_owned());
        }
        Ok(())
    }

    /// Returns the possible numbers of nodes. Contradictions are resolved with a warning, as Slurm does it.
    fn node_range(&mut self, options: &GivenOptions, steps: &mut StepsSpec) -> Result<NodeRange> {
        let listed = requested_hosts(options)?.len() as u32;
        let total_gpus = options.parse::<GpuRequest>(OptionKey::Gpus)?.map(|gpus| gpus.count.devices());
        let node_gpus = options.parse::<GpuRequest>(OptionKey::GpusPerNode)?.map(|gpus| gpus.count.devices());
        let of_gpus = total_gpus.zip(node_gpus).map_or(0, |(total, each)| total.div_ceil(each.max(1)));
        let implied = [of_gpus, listed].into_iter().find(|count| *count > 0);
        let fewest = nodes_for_gpus_of_tasks(steps, requested_gpus(options)?).unwrap_or(1);
        let default = NodeRange { min: implied.unwrap_or(fewest), max: implied.unwrap_or(u32::MAX) };
        let NodeRange { min, max } = options.parse(OptionKey::Nodes)?.unwrap_or(default);
        ensure!(listed == 0 || min <= listed, "--nodelist must name all {min} nodes; add the others to it");
        let exactly = |count| Ok(NodeRange { min: count, max: count });
        let Some(tasks) = steps.tasks else { return exactly(min) };
        if tasks < min {
            self.warnings
                .push(format!("can't run {tasks} processes on {min} nodes, setting nnodes to {tasks}"));
            return exactly(tasks);
        }
        if let Some(needed) = steps.tasks_per_node.map(|most| tasks.div_ceil(most)) {
            if needed <= max {
                return exactly(needed.max(min));
            }
            self.warnings
                .push(format!("--ntasks-per-node has no effect: {tasks} tasks would need {needed} nodes"));
            steps.tasks_per_node = None;
        }
        Ok(NodeRange { min, max: max.min(tasks) })
    }

    fn set_gpus(&mut self, ScopedGpus { scope, mut request }: ScopedGpus, nodes: u32, tasks_per_node: u32) {
        match scope {
            GpuScope::Task => request.count = request.count.times(tasks_per_node),
            GpuScope::Job if nodes > 1 => {
                let total = request.count.devices();
                request.count = total.div_ceil(nodes).into();
                if !total.is_multiple_of(nodes) {
                    self.warnings.push(format!("--gpus is rounded up to {} on each node", request.count));
                }
            }
            GpuScope::Job | GpuScope::Node => {}
        }
        self.spec.task.resources.request_gpus(request);
    }

    /// Returns the CPUs that the options request. A job with GPUs that names none gets a fair part of its node.
    fn set_cpus(&mut self, options: &GivenOptions, tasks: u32) -> Result<u32> {
        let gpus = self.spec.task.resources.gpus.devices();
        let tasks = if options.has(OptionKey::Overcommit) { 1 } else { tasks };
        let of_tasks = options.count(OptionKey::CpusPerTask)?.map(|each| each.saturating_mul(tasks));
        let per_gpu = options.count(OptionKey::CpusPerGpu)?;
        self.spec.task.env.extend(per_gpu.map(|each| ("SLURM_CPUS_PER_GPU".to_owned(), each.to_string())));
        let of_gpus = per_gpu.map(|each| each.saturating_mul(gpus));
        if of_gpus == Some(0) {
            self.warnings.push("--cpus-per-gpu has no effect without GPUs".to_owned());
        }
        let named = of_tasks.max(of_gpus).max(options.count(OptionKey::MinCpus)?);
        let cpus = named.unwrap_or(0).max(tasks);
        if named.is_some() || tasks > gpus || self.spread.is_some() || options.has(OptionKey::MemoryPerCpu) {
            self.spec.task.resources.cpus = cpus.to_string().parse()?;
        }
        Ok(cpus)
    }

    fn set_memory(&mut self, options: &GivenOptions, cpus: u32) -> Result<()> {
        let key = options.memory_key();
        let is_given = |other| MEMORY_KEYS.contains(&other) && options.text(other).is_some();
        for word in options.to_words(|other| other != key && is_given(other)) {
            self.warnings.push(format!("{word} has no effect: another option for memory takes precedence"));
        }
        let Some(megabytes) = options.read(key, parse_megabytes)? else { return Ok(()) };
        let factor = match key {
            OptionKey::MemoryPerCpu => cpus,
            OptionKey::MemoryPerGpu => self.spec.task.resources.gpus.devices(),
            _ => 1,
        };
        if megabytes == 0 {
            self.spec.placement.queue.exclusive = true;
        } else if factor == 0 {
            self.warnings.push("--mem-per-gpu has no effect without GPUs".to_owned());
        } else {
            self.spec.task.resources.mem =
                format!("{}MB", megabytes.saturating_mul(factor.into())).parse()?;
            // Scripts compute their heap sizes from these variables. The scheduler knows only the product.
            if key != OptionKey::Memory {
                let unit = if key == OptionKey::MemoryPerCpu { "CPU" } else { "GPU" };
                self.spec.task.env.insert(format!("SLURM_MEM_PER_{unit}"), megabytes.to_string());
            }
            if let Some(spread) = &mut self.spread {
                spread.mem_per_task = key == OptionKey::MemoryPerCpu
                    || (key == OptionKey::MemoryPerGpu && spread.gpus_per_task);
            }
        }
        Ok(())
    }
}
