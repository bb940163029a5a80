//! The environment variables that stand for options.

use steps::{GIVEN_SIZES_VARIABLE, GivenSizes};

use super::table::{Argument, Definition};
use super::{GivenOptions, OptionError, find_long};
use crate::SlurmCommand;

/// Variables with a common start.
struct VariableGroup {
    prefix: &'static str,
    /// The rest of each name, followed by `=OPTION` if the option is named differently. Of names that are joined by `|`,
    /// only the first one that is set counts.
    names: &'static str,
}

/// The names that all three commands have, and that do not concern a step.
const OF_JOBS: &str = "ACCOUNT BURST_BUFFER=bb CONSTRAINT CONTAINER CORE_SPEC DELAY_BOOT JOB_NAME NO_KILL PARTITION POWER \
    QOS REQ_SWITCH=switches WAIT4SWITCH=switches RESERVATION SIGNAL SPREAD_JOB THREAD_SPEC USE_MIN_NODES WCKEY";
/// Those that also concern a step.
const OF_JOBS_AND_STEPS: &str = "ACCTG_FREQ CPUS_PER_GPU DEBUG=verbose EXCLUSIVE GPU_BIND GPU_FREQ GPUS GPUS_PER_NODE \
    GPUS_PER_TASK GRES GRES_FLAGS HINT MEM_BIND MEM_PER_CPU MEM_PER_GPU MEM_PER_NODE=mem NETWORK OVERCOMMIT PROFILE \
    THREADS_PER_CORE TIMELIMIT=time";
const OF_SBATCH: &str = "ARRAY_INX=array BATCH CLUSTERS DISTRIBUTION ERROR EXPORT GET_USER_ENV IGNORE_PBS INPUT NO_REQUEUE \
    OPEN_MODE OUTPUT REQUEUE WAIT WAIT_ALL_NODES";
const OF_SALLOC: &str = "BELL CLUSTERS IMMEDIATE KILL_CMD=kill-command NO_BELL WAIT_ALL_NODES";
const OF_STEPS: &str = "BCAST BCAST_EXCLUDE COMPRESS CPU_BIND CPU_FREQ_REQ=cpu-freq DISABLE_STATUS DISTRIBUTION EPILOG EXACT \
    EXPORT_ENV=export IMMEDIATE JOB_NUM_NODES|NNODES=nodes KILL_BAD_EXIT=kill-on-bad-exit LABELIO=label MPI_TYPE=mpi \
    NTASKS|NPROCS=ntasks NTASKS_PER_CORE NTASKS_PER_GPU NTASKS_PER_NODE NTASKS_PER_SOCKET OPEN_MODE OVERLAP PROLOG \
    RESV_PORTS SEND_LIBS STDERRMODE=error STDINMODE=input STDOUTMODE=output TASK_EPILOG TASK_PROLOG THREADS \
    UNBUFFEREDIO=unbuffered WAIT WORKING_DIR|REMOTE_CWD=chdir";

/// Returns the variables of a command, of which later ones override earlier ones. Source: the manual pages of Slurm, with which
/// a nightly test compares them.
fn groups(command: SlurmCommand, is_in_job: bool) -> Vec<VariableGroup> {
    let group = |prefix, names| VariableGroup { prefix, names };
    let of_allocation = |prefix, own| {
        vec![
            group("SLURM", "CLUSTERS HINT"),
            group(prefix, OF_JOBS),
            group(prefix, OF_JOBS_AND_STEPS),
            group(prefix, own),
        ]
    };
    match command {
        SlurmCommand::Sbatch => of_allocation("SBATCH", OF_SBATCH),
        SlurmCommand::Salloc => of_allocation("SALLOC", OF_SALLOC),
        SlurmCommand::Srun => vec![
            group("SLURM", if is_in_job { "" } else { OF_JOBS }),
            group("SLURM", OF_JOBS_AND_STEPS),
            group("SLURM", if is_in_job { "STEP_GRES=gres" } else { "CLUSTERS DEPENDENCY" }),
            group("SLURM", OF_STEPS),
            group("SLURMD", "DEBUG=slurmd-debug"),
            group("SRUN", "CONTAINER CPUS_PER_TASK EXPORT_ENV=export"),
        ],
        SlurmCommand::Squeue => {
            vec![group(
                "SQUEUE",
                "ACCOUNT ARRAY FORMAT2=Format FORMAT NAMES=name PARTITION QOS SORT STATES USERS",
            )]
        }
        SlurmCommand::Scancel => {
            vec![group("SCANCEL", "ACCOUNT BATCH FULL INTERACTIVE NAME PARTITION QOS STATE USER")]
        }
        SlurmCommand::Sacct => vec![group("SACCT", "FORMAT")],
        SlurmCommand::Sinfo => vec![group("SINFO", "FORMAT PARTITION SORT")],
        SlurmCommand::Sacctmgr | SlurmCommand::Scontrol | SlurmCommand::Sshare => Vec::new(),
    }
}

/// Returns whether a value turns on an option that takes none, or `None` if it is neither a number nor a known word.
fn parse_switch(value: &str) -> Option<bool> {
    match value.to_ascii_lowercase().as_str() {
        "" | "yes" => Some(true),
        "no" | "false" => Some(false),
        other => other.parse::<i64>().ok().map(|number| number != 0),
    }
}

impl GivenOptions {
    /// Reads variables such as `SBATCH_PARTITION`. `variable` returns the value of one.
    pub(crate) fn from_variables(
        command: SlurmCommand,
        variable: impl Fn(&str) -> Option<String>,
    ) -> Result<Self, OptionError> {
        let is_in_job = variable("SLURM_JOB_ID").is_some();
        let given = variable(GIVEN_SIZES_VARIABLE).map(GivenSizes::new);
        // Without the copy, as in `meseta exec`, no change can be detected.
        let describes_job = |name: &str, value: &str| {
            is_in_job
                && GivenSizes::covers(name)
                && given.as_ref().is_none_or(|given| given.value(name) == Some(value))
        };
        let mut options = Self::default();
        for group in groups(command, is_in_job) {
            for entry in group.names.split_whitespace() {
                let regular = entry.to_ascii_lowercase().replace('_', "-");
                let (names, option) = entry.split_once('=').unwrap_or((entry, &regular));
                let mut names = names.split('|').map(|name| format!("{}_{name}", group.prefix));
                let Some((value, name)) = names.find_map(|name| Some((variable(&name)?, name))) else {
                    continue;
                };
                // Only the commands that create jobs are strict about the words that turn an option on.
                let definition = find_long(command, &format!("--{option}"))?;
                let is_lenient = !command.creates_jobs() && matches!(definition.argument(), Argument::None);
                let value = if is_lenient && parse_switch(&value).is_none() { "1".to_owned() } else { value };
                if !describes_job(&name, &value) {
                    options.add_variable(definition, &name, &value)?;
                }
            }
        }
        // A script that removes the number of tasks gets one task on each node. Source: Slurm.
        let had_tasks = given.is_some_and(|given| given.value("SLURM_NTASKS").is_some());
        let has_tasks = ["SLURM_NTASKS", "SLURM_NPROCS", "SLURM_NTASKS_PER_NODE"]
            .into_iter()
            .any(|name| variable(name).is_some());
        options.has_lost_task_count = command == SlurmCommand::Srun && is_in_job && had_tasks && !has_tasks;
        Ok(options)
    }

    fn add_variable(&mut self, definition: Definition, name: &str, value: &str) -> Result<(), OptionError> {
        let is_on = match definition.argument() {
            Argument::Required => !value.is_empty(),
            Argument::Optional => parse_switch(value) != Some(false),
            Argument::None => parse_switch(value).unwrap_or_else(|| {
                self.warnings
                    .push(format!("{name}={value} has no effect: set it to 1 for {}", definition.name()));
                false
            }),
        };
        if is_on { self.add(definition, value) } else { Ok(()) }
    }
}
