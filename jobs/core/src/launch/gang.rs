//! The variables of a job with `nodes`.
//!
//! Libraries choose their way to start by a single variable, and then rely on all others of its kind. So a plain gang
//! has only those of PyTorch, and a job with steps only those of Slurm. Only jobs of up to 1,000 nodes get the variables
//! that list all nodes from here. The step server of the first node gives them to the script and the steps of any job.
//!
//! # The peers of a service
//! The instances of a service are placed one by one. Each instance receives the agents that hold the service's
//! volumes at that moment. This needs no additional state, and suffices for systems in which a new node joins through
//! any existing node.
//!
//! Such a service does not start as a gang, because scaling and replacements must add single instances anyway. It
//! cannot rely on `meseta cluster dns`, because that server is optional and omits tasks that are not ready.

use api::allocation::{ALLOCATION_VARIABLE, AllocatedNode, Allocation};
use api::host_list::{HostList, format_counts};
use api::job_file::StepsSpec;
use protocol::Scalar;

use super::TaskContext;
use super::environment::Variables;
use crate::limits::MAX_LISTED_HOSTS;
use crate::usage::size_of_instance;

/// The variable with which a plain gang allows MPI programs that run alone on each node.
const MPI_ALONE_VARIABLE: &str = "MESETA_MPI_ALONE";
/// The text that MPI libraries quote when they fail in a plain gang. MPICH would read a colon as the start of a port.
const MPI_ADVICE: &str = "(Meseta) this MPI program would run alone on each node; add --steps to the job and start \
                          the program with mpirun, or add --env=MESETA_MPI_ALONE=1";

/// Rounds an amount up to a whole number.
pub(crate) fn whole_units(amount: Scalar) -> u32 {
    u32::try_from(amount.millis().div_ceil(1000)).unwrap_or(u32::MAX)
}

/// Describes all nodes to sidecars, templates and the shells of `meseta exec`, which no step server starts.
fn add_slurm_lists(all: &mut Variables, job: &Allocation, nodes: &[AllocatedNode]) {
    let hosts = HostList(nodes.iter().map(|node| node.host.clone()).collect());
    all.set("SLURM_JOB_NODELIST SLURM_NODELIST", hosts);
    let cpus = nodes.iter().enumerate().map(|(position, node)| job.cpus_on(position, node));
    all.set("SLURM_JOB_CPUS_PER_NODE", format_counts(cpus.clone()));
    let tasks = if job.has_task_count() {
        format_counts((0..nodes.len()).map(|position| job.tasks_on(position)))
    } else {
        // mpirun then fills the job's CPUs. Source: Slurm.
        format_counts(cpus.map(|cpus| cpus / job.steps.cpus_per_task.unwrap_or(1)))
    };
    all.set("SLURM_TASKS_PER_NODE", tasks);
    let gpus: u64 = nodes.iter().map(|node| u64::from(node.gpus)).sum();
    all.set_optional("SLURM_GPUS", (gpus > 0).then_some(gpus));
}

impl TaskContext<'_> {
    pub(super) fn add_gang(&self, all: &mut Variables, nodes: &[AllocatedNode]) {
        let spec = &self.version.spec;
        let rank = spec.rank(self.task.position) as usize;
        if nodes.len() <= MAX_LISTED_HOSTS as usize {
            let hosts: Vec<&str> = nodes.iter().map(|node| node.host.as_str()).collect();
            all.set("MESETA_HOSTS", hosts.join(","));
        }
        if spec.array().is_none() {
            all.set("MESETA_COUNT", nodes.len());
        }
        let Some(steps) = spec.steps() else { return self.add_torch(all, nodes, rank) };
        let job = self.allocation(steps, nodes, rank);
        all.set(ALLOCATION_VARIABLE, serde_json::to_string(&job).expect("an allocation must be valid JSON"));
        // On a node that gives jobs no cores of their own, Open MPI would bind the ranks of all jobs to the same first cores.
        if !spec.placement.queue.exclusive {
            all.set("OMPI_MCA_hwloc_base_binding_policy", "none");
        }
        self.add_slurm_job(all, &job);
        self.add_slurm_sizes(all, &job);
        if nodes.len() <= MAX_LISTED_HOSTS as usize {
            add_slurm_lists(all, &job, nodes);
        }
    }

    fn add_torch(&self, all: &mut Variables, nodes: &[AllocatedNode], rank: usize) {
        // torchrun reads its options from the variables with PET_.
        all.set("RANK NODE_RANK PET_NODE_RANK", rank);
        all.set("WORLD_SIZE PET_NNODES", nodes.len());
        all.set("MASTER_ADDR PET_MASTER_ADDR", &nodes[0].ip);
        all.set("MASTER_PORT PET_MASTER_PORT", nodes[0].port);
        match nodes[rank].gpus {
            0 => {}
            // With this variable, Lightning starts no further processes.
            1 => all.set("LOCAL_RANK", 0),
            gpus => all.set("PET_NPROC_PER_NODE", gpus),
        }
        // Both libraries read these addresses only if no launcher has started them.
        if nodes.len() > 1 && !self.version.spec.task.env.contains_key(MPI_ALONE_VARIABLE) {
            all.set("PMI_PORT", MPI_ADVICE);
            all.set("OMPI_MCA_ess_singleton_server", format!("file:{MPI_ADVICE}"));
            // Open MPI 5 then fails for lack of a server. With PMIX_RANK as well, it would run and crash at its end.
            all.set("PMIX_NAMESPACE", "meseta");
        }
    }

    fn allocation(&self, steps: &StepsSpec, nodes: &[AllocatedNode], rank: usize) -> Allocation {
        let spec = &self.version.spec;
        Allocation {
            node_count: nodes.len(),
            first: nodes[0].clone(),
            own: nodes[rank].clone(),
            own_node: rank,
            steps: steps.clone(),
            job: self.version.number_at(self.task.position),
            array_job: self.version.job_number,
            index: spec.array().map(|_| spec.index(self.task.position)),
            title: spec.title_or_name().to_owned(),
            appends: self.appends(),
        }
    }

    fn add_slurm_job(&self, all: &mut Variables, job: &Allocation) {
        let spec = &self.version.spec;
        all.set("SLURM_CLUSTER_NAME", "meseta");
        all.set("SLURM_JOB_ID SLURM_JOBID", job.job);
        all.set("SLURM_JOB_NAME", &job.title);
        all.set("SLURM_JOB_PARTITION", self.task.partition());
        all.set("SLURM_JOB_ACCOUNT", spec.charged_team());
        all.set("SLURM_JOB_QOS", spec.qos());
        all.set_optional("SLURM_JOB_USER", self.account());
        all.set_optional("SLURM_SUBMIT_HOST", spec.placement.queue.submit_host.as_ref());
        // Only the step server knows the path of an uploaded directory.
        if !spec.task.works_in_upload() {
            all.set_optional(
                "SLURM_SUBMIT_DIR",
                spec.placement.queue.submit_dir.as_ref().or(spec.task.cwd.as_ref()),
            );
        }
        if let Some(array) = spec.array() {
            let first = array.index(0);
            all.set("SLURM_ARRAY_JOB_ID", job.array_job);
            all.set("SLURM_ARRAY_TASK_MIN", first);
            all.set("SLURM_ARRAY_TASK_MAX", array.index(array.size() - 1));
            all.set(
                "SLURM_ARRAY_TASK_STEP",
                if array.size() > 1 { array.index(1).abs_diff(first) } else { 1 },
            );
        }
    }

    fn add_slurm_sizes(&self, all: &mut Variables, job: &Allocation) {
        let steps = &job.steps;
        all.set("SLURM_JOB_NUM_NODES SLURM_NNODES", job.node_count);
        all.set("SLURMD_NODENAME", &job.own.host);
        all.set("SLURM_NODEID", job.own_node);
        all.set("SLURM_PROCID SLURM_LOCALID SLURM_GTIDS", 0);
        all.set("SLURM_CPUS_ON_NODE", job.own_cpus());
        all.set("SLURM_MEM_PER_NODE", whole_units(size_of_instance(&self.version.spec, self.task).mem()));
        if job.has_task_count() {
            all.set("SLURM_NTASKS SLURM_NPROCS", steps.total_tasks(job.node_count as u32));
        }
        all.set_optional("SLURM_NTASKS_PER_NODE", steps.tasks_per_node);
        all.set_optional("SLURM_CPUS_PER_TASK", steps.cpus_per_task);
        all.set_optional("SLURM_GPUS_PER_TASK", steps.gpus_per_task);
        if job.own.gpus > 0 {
            all.set("SLURM_GPUS_ON_NODE SLURM_GPUS_PER_NODE", job.own.gpus);
        }
    }
}
