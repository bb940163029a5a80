//! The environment of a task. `docs/batch/steps.md` lists the variables.

use std::ffi::{OsStr, OsString};
use std::path::Path;

use api::allocation::Allocation;
use api::host_list::{HostList, format_counts};
use api::jobs::{MAX_VARIABLE_BYTES, is_cluster_variable};
use protocol::job_access::{PROGRAM_VARIABLE, path_with_program};

use super::roster::Roster;
use crate::messages::{Launch, NodeShare, TaskInput};
use crate::{GIVEN_SIZES_VARIABLE, GivenSizes, StepGpus, VariableMap};

pub(crate) const SANDBOX_VARIABLE: &str = "MESOS_SANDBOX";
pub(crate) const STEP_VARIABLE: &str = "SLURM_STEP_ID";
/// Scripts for Slurm use paths such as `$TMPDIR/data` without a test.
const DEFAULT_TMPDIR: &str = "/tmp";
/// The lists of GPUs from which each task gets a part.
const GPU_LISTS: [&str; 2] = ["CUDA_VISIBLE_DEVICES", "HIP_VISIBLE_DEVICES"];
/// The variables that a task has even if its caller passes on none.
const ESSENTIAL: [&str; 4] = ["PATH", "HOME", "USER", "LOGNAME"];

/// Sets several variables, whose names are separated by spaces.
pub(crate) fn set(all: &mut VariableMap, names: &str, value: impl ToString) {
    all.extend(names.split(' ').map(|name| (name.into(), value.to_string().into())));
}

/// Sets variables to a list of hosts, unless no program could start with such a long variable. Source: Slurm.
pub(crate) fn set_list(all: &mut VariableMap, names: &str, hosts: &HostList) {
    let text = hosts.to_string();
    if names.split(' ').all(|name| name.len() + text.len() <= MAX_VARIABLE_BYTES) {
        set(all, names, text);
    }
}

/// Adds the copy of the sizes to the variables of a process, which also inherits those in `inherited`.
fn record_sizes(all: &mut VariableMap, inherited: &VariableMap) {
    let record = GivenSizes::record(|name| {
        let value = all.get(OsStr::new(name)).or_else(|| inherited.get(OsStr::new(name)))?;
        Some(value.to_string_lossy().into_owned())
    });
    set(all, GIVEN_SIZES_VARIABLE, record);
}

/// Returns the variables of the job's script that only its node knows. `own` has those of the container.
pub(crate) fn script_variables(roster: &Roster, own: &VariableMap) -> VariableMap {
    let mut all = roster.variables();
    // Without a shared file system, the sandbox has the copy of the submitter's directory.
    for (name, source) in [("SLURM_SUBMIT_DIR", SANDBOX_VARIABLE), ("SLURM_JOB_GPUS", GPU_LISTS[0])] {
        if let Some(value) = own.get(OsStr::new(source))
            && !value.is_empty()
        {
            all.insert(name.into(), value.clone());
        }
    }
    set(&mut all, "HOSTNAME", &roster.node(0).host);
    set(&mut all, "TMPDIR", DEFAULT_TMPDIR);
    all.retain(|name, _| !own.contains_key(name));
    record_sizes(&mut all, own);
    all
}

/// A step as one of its nodes sees it.
#[derive(Clone, Copy)]
pub(crate) struct NodeView<'a> {
    pub(crate) job: &'a Allocation,
    pub(crate) launch: &'a Launch,
    pub(crate) share: &'a NodeShare,
    /// The variables of the node's container.
    pub(crate) own: &'a VariableMap,
}

impl NodeView<'_> {
    /// Replaces the sandbox of the client in a text by that of this node.
    pub(crate) fn localize(&self, text: &OsStr) -> OsString {
        let theirs = self.launch.sandbox.as_deref().and_then(Path::to_str).filter(|path| !path.is_empty());
        match (text.to_str(), theirs, self.own_text(SANDBOX_VARIABLE)) {
            (Some(text), Some(theirs), Some(ours)) => text.replace(theirs, ours).into(),
            _ => text.to_owned(),
        }
    }

    fn own_text(&self, name: &str) -> Option<&str> {
        self.own.get(OsStr::new(name))?.to_str()
    }

    /// Reports whether the caller's value of a variable describes its own container or step.
    fn is_stale(&self, name: &str, value: &OsStr) -> bool {
        let starts = |prefixes: &[&str]| prefixes.iter().any(|prefix| name.starts_with(prefix));
        let is_of_container = is_cluster_variable(name) && starts(&["MESOS_", "MESETA_", "SLURMD_"]);
        let is_of_node = ["SLURM_MEM_PER_NODE", "SLURM_GPUS_ON_NODE"].contains(&name);
        let is_port = starts(&["PORT"]) && self.own_text("PORT0").is_some();
        ((is_of_container || is_of_node || is_port) && self.own.contains_key(OsStr::new(name)))
            || (is_cluster_variable(name) && starts(&["PMI_", "PMIX_", "SLURM_STEP_"]))
            || (name == "HOST" && value == self.launch.origin.host.as_str())
            || protocol::gpus::VARIABLES.contains(&name)
    }

    /// Returns the caller's variables, with this node's values for those that describe a container.
    fn inherited(&self) -> VariableMap {
        let mut all = self.own.clone();
        let is_kept = |name: &str| is_cluster_variable(name) || ESSENTIAL.contains(&name);
        all.retain(|name, value| {
            name.to_str().is_some_and(|name| is_kept(name) || self.is_stale(name, value))
        });
        for (name, value) in &self.launch.environment {
            if !self.is_stale(&name.to_string_lossy(), value) {
                all.insert(name.clone(), self.localize(value));
            }
        }
        let program = OsStr::new(PROGRAM_VARIABLE);
        if let Some(own) =
            self.own.get(program).filter(|own| self.launch.environment.get(program) != Some(*own))
        {
            let path = path_with_program(own, all.get(OsStr::new("PATH")).map(OsString::as_os_str));
            all.insert("PATH".into(), path);
        }
        all.remove(OsStr::new(protocol::steps::ORDERS_VARIABLE));
        all.insert("PWD".into(), self.localize(self.launch.directory.as_os_str()));
        all
    }

    /// Returns the variables that all tasks of the step have on this node.
    pub(crate) fn step_variables(&self) -> VariableMap {
        let launch = self.launch;
        let share = self.share;
        let counts = &launch.ranks.counts;
        let tasks = launch.ranks.tasks();
        let mut all = self.inherited();
        set(&mut all, "SLURM_STEP_ID SLURM_STEPID", launch.step);
        set_list(&mut all, "SLURM_STEP_NODELIST", &HostList(launch.hosts.clone()));
        set(&mut all, "SLURM_STEP_NUM_NODES", counts.len());
        set(&mut all, "SLURM_STEP_NUM_TASKS SLURM_NTASKS SLURM_NPROCS", tasks);
        set(&mut all, "SLURM_STEP_TASKS_PER_NODE", format_counts(counts.iter().copied()));
        // In an interactive shell, mpirun must still find the whole job.
        let has_terminal = share.tasks.iter().any(|task| matches!(task.input, TaskInput::Terminal(_)));
        if !has_terminal || tasks > 1 {
            set(&mut all, "SLURM_NNODES", counts.len());
            set(&mut all, "SLURM_TASKS_PER_NODE", format_counts(counts.iter().copied()));
        }
        // Lightning compares this number with its devices, so it must describe the step instead of the job.
        all.remove(OsStr::new("SLURM_NTASKS_PER_NODE"));
        if counts.iter().min() == counts.iter().max()
            && (tasks > 1 || self.job.steps.tasks_per_node.is_some())
        {
            set(&mut all, "SLURM_NTASKS_PER_NODE", share.tasks.len());
        }
        all.entry("TMPDIR".into()).or_insert(DEFAULT_TMPDIR.into());
        set(&mut all, "HOSTNAME", &self.job.own.host);
        set(&mut all, "SLURM_NODEID", share.part);
        set(&mut all, "SLURM_GTIDS", join(share.tasks.iter().map(|task| task.rank)));
        set(&mut all, "SLURM_CPUS_ON_NODE", self.job.own_cpus());
        set(&mut all, "SLURM_LAUNCH_NODE_IPADDR SLURM_SRUN_COMM_HOST", &launch.origin.ip);
        if let Some(cpus) = launch.cpus_per_task {
            set(&mut all, "SLURM_CPUS_PER_TASK", cpus);
        }
        if launch.sets_torch_variables {
            set(&mut all, "MASTER_ADDR PET_MASTER_ADDR", &launch.first.ip);
            set(&mut all, "MASTER_PORT PET_MASTER_PORT", launch.first.port);
            set(&mut all, "NODE_RANK PET_NODE_RANK", share.part);
            set(&mut all, "PET_NNODES", counts.len());
            set(&mut all, "WORLD_SIZE", tasks);
            set(&mut all, "LOCAL_WORLD_SIZE", share.tasks.len());
            let gpus = launch.gpus.map_or(self.job.own.gpus as usize, |_| share.gpus.len());
            if gpus > 0 && !all.contains_key(OsStr::new("PET_NPROC_PER_NODE")) {
                set(&mut all, "PET_NPROC_PER_NODE", gpus);
            }
        }
        record_sizes(&mut all, &VariableMap::new());
        all
    }

    /// Returns the further variables of the task at a position on this node.
    pub(crate) fn task_variables(&self, local: usize) -> VariableMap {
        let rank = self.share.tasks[local].rank;
        let mut all = VariableMap::new();
        set(&mut all, "SLURM_PROCID", rank);
        set(&mut all, "SLURM_LOCALID", local);
        if self.launch.sets_torch_variables {
            set(&mut all, "RANK", rank);
            set(&mut all, "LOCAL_RANK", local);
        }
        let of_step = &self.share.gpus;
        let of_task = match self.launch.gpus {
            None => return all,
            Some(StepGpus::PerTask(each)) => &of_step[local * each as usize..][..each as usize],
            Some(StepGpus::PerNode(_) | StepGpus::Total(_)) => &of_step[..],
        };
        set(&mut all, "SLURM_STEP_GPUS", join(of_step));
        set(&mut all, "SLURM_GPUS_ON_NODE", of_step.len());
        set(&mut all, GPU_LISTS[0], join(of_task));
        for name in GPU_LISTS {
            let Some(list) = self.own_text(name) else { continue };
            set(&mut all, name, join(of_task.iter().filter_map(|gpu| list.split(',').nth(*gpu as usize))));
        }
        all
    }
}

/// Separates items by commas.
pub(crate) fn join(items: impl IntoIterator<Item = impl ToString>) -> String {
    items.into_iter().map(|item| item.to_string()).collect::<Vec<_>>().join(",")
}
