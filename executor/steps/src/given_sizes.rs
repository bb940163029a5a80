//! The variables that both describe a job and stand for options of `srun`, such as `SLURM_NTASKS`.
//!
//! A step inherits the sizes of its job as far as they fit, which an option would not allow. So `srun` takes such a variable
//! for an option only if a script has changed it. To detect that, each process gets a copy of the values that it was given.

/// The variable with the copy, as `NAME=VALUE` separated by spaces.
pub const GIVEN_SIZES_VARIABLE: &str = "MESETA_GIVEN_SIZES";

const NAMES: [&str; 11] = [
    "SLURM_GPUS",
    "SLURM_GPUS_PER_NODE",
    "SLURM_GPUS_PER_TASK",
    "SLURM_JOB_NUM_NODES",
    "SLURM_MEM_PER_CPU",
    "SLURM_MEM_PER_GPU",
    "SLURM_MEM_PER_NODE",
    "SLURM_NNODES",
    "SLURM_NPROCS",
    "SLURM_NTASKS",
    "SLURM_NTASKS_PER_NODE",
];

/// The sizes with which a script, a task or the shell of `salloc` has started.
#[derive(Clone, Debug)]
pub struct GivenSizes(String);

impl GivenSizes {
    /// Returns the value of [`GIVEN_SIZES_VARIABLE`] for a process. `variable` returns one of its variables.
    pub fn record(variable: impl Fn(&str) -> Option<String>) -> String {
        let pairs = NAMES.iter().filter_map(|name| Some(format!("{name}={}", variable(name)?)));
        pairs.collect::<Vec<_>>().join(" ")
    }

    /// Reads the result of [`Self::record`].
    pub fn new(record: String) -> Self {
        Self(record)
    }

    /// Reports whether a variable is one of the sizes.
    pub fn covers(name: &str) -> bool {
        NAMES.contains(&name)
    }

    /// Returns the value that a variable had.
    pub fn value(&self, name: &str) -> Option<&str> {
        self.0.split(' ').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='))
    }
}
