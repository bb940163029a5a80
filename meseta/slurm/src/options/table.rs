//! Every option of Slurm's commands, with what it does here. A nightly test compares the table with a real Slurm.
//!
//! A spelling such as `-J,--job-name=NAME` lists the names of one option. `[=VALUE]` marks an optional value. For an
//! option that has no effect or is refused, `=a|b` lists the values that request what Meseta does anyway.

use super::OptionKey::{self, *};
use crate::SlurmCommand::{
    self, Sacct, Sacctmgr, Salloc, Sbatch, Scancel, Scontrol, Sinfo, Squeue, Srun, Sshare,
};

/// The consequence of an option.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Treatment {
    Works(OptionKey),
    /// Requests what Meseta does anyway.
    Implied,
    /// Causes a warning.
    NoEffect,
    Refused,
}

/// Options with the same treatment, for the same reason.
pub(super) struct OptionRow {
    commands: &'static [SlurmCommand],
    /// The options, separated by spaces.
    pub(super) spellings: &'static str,
    pub(super) treatment: Treatment,
    /// The help, the reason or the remedy.
    pub(super) text: &'static str,
}

/// One option of a row.
#[derive(Clone, Copy)]
pub(super) struct Definition {
    spelling: &'static str,
    pub(super) treatment: Treatment,
    pub(super) text: &'static str,
}

/// Whether an option takes a value.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Argument {
    None,
    /// A value must be in the same word.
    Optional,
    Required,
}

impl OptionRow {
    pub(super) fn definitions(&self) -> impl Iterator<Item = Definition> {
        self.spellings.split(' ').map(|spelling| Definition {
            spelling,
            treatment: self.treatment,
            text: self.text,
        })
    }
}

impl Definition {
    /// Returns all names, with their dashes.
    pub(super) fn names(self) -> impl Iterator<Item = &'static str> {
        self.spelling.split(['=', '[']).take(1).flat_map(|names| names.split(','))
    }

    /// Returns the first long name.
    pub(super) fn name(self) -> &'static str {
        self.names().find(|name| name.starts_with("--")).expect("each option must have a long name")
    }

    pub(super) fn argument(self) -> Argument {
        match self.spelling.split_once('=') {
            None => Argument::None,
            Some((names, _)) if names.ends_with('[') => Argument::Optional,
            Some(_) => Argument::Required,
        }
    }

    /// Reports whether a value requests what Meseta does anyway.
    pub(super) fn implies(self, value: &str) -> bool {
        let listed = self.spelling.split_once('=').map_or("", |(_, values)| values.trim_end_matches(']'));
        !listed.is_empty()
            && value.split(',').all(|item| listed.split('|').any(|one| one.eq_ignore_ascii_case(item)))
    }
}

pub(super) fn rows(command: SlurmCommand) -> impl Iterator<Item = &'static OptionRow> {
    TABLE.iter().filter(move |row| row.commands.contains(&command))
}

pub(super) fn definitions(command: SlurmCommand) -> impl Iterator<Item = Definition> {
    rows(command).flat_map(OptionRow::definitions)
}

const fn works(
    commands: &'static [SlurmCommand],
    spellings: &'static str,
    key: OptionKey,
    text: &'static str,
) -> OptionRow {
    OptionRow { commands, spellings, treatment: Treatment::Works(key), text }
}

const fn implied(
    commands: &'static [SlurmCommand],
    spellings: &'static str,
    text: &'static str,
) -> OptionRow {
    OptionRow { commands, spellings, treatment: Treatment::Implied, text }
}

const fn warns(commands: &'static [SlurmCommand], spellings: &'static str, text: &'static str) -> OptionRow {
    OptionRow { commands, spellings, treatment: Treatment::NoEffect, text }
}

const fn refused(
    commands: &'static [SlurmCommand],
    spellings: &'static str,
    text: &'static str,
) -> OptionRow {
    OptionRow { commands, spellings, treatment: Treatment::Refused, text }
}

const JOB: &[SlurmCommand] = &[Sbatch, Srun, Salloc];
const STREAMS: &[SlurmCommand] = &[Sbatch, Srun];
const LISTS: &[SlurmCommand] = &[Squeue, Sinfo];
const FILTERS: &[SlurmCommand] = &[Squeue, Sacct, Scancel];
const REPORTS: &[SlurmCommand] = &[Sacct, Sshare, Sacctmgr];
const QUERIES: &[SlurmCommand] = &[Squeue, Sinfo, Sacct, Sshare, Sacctmgr, Scontrol];

const CLUSTERS: &str = "-M,--clusters,--cluster=all|meseta";
const USE_CONTEXT: &str = "set MESETA_CONTEXT to choose a cluster";
const NO_BINDING: &str = "each node chooses a job's cores itself, and counts a thread as one CPU";
const NO_TOPOLOGY: &str = "Meseta does not know the network's topology; select nodes with --constraint";
const NO_FILTER: &str = "select jobs by their IDs, names, users, states or nodes";

#[rustfmt::skip]
const TABLE: &[OptionRow] = &[
    // The size of a job.
    works(JOB, "-N,--nodes=MIN[-MAX]", Nodes, "Number of nodes"),
    works(JOB, "-n,--ntasks=N", Tasks, "Number of tasks"),
    works(JOB, "--ntasks-per-node,--tasks-per-node=N", TasksPerNode, "Tasks on each node"),
    works(JOB, "--ntasks-per-gpu,--ntasks-per-tres=N", TasksPerGpu, "Tasks for each GPU"),
    works(JOB, "-c,--cpus-per-task=N", CpusPerTask, "CPUs for each task"),
    works(JOB, "--cpus-per-gpu=N", CpusPerGpu, "CPUs for each GPU"),
    works(JOB, "--mincpus=N", MinCpus, "Minimum of CPUs on each node"),
    works(JOB, "-O,--overcommit", Overcommit, "Let the tasks of a node share the CPUs of one"),
    works(JOB, "--mem=SIZE", Memory, "Memory on each node; 0 takes whole nodes"),
    works(JOB, "--mem-per-cpu=SIZE", MemoryPerCpu, "Memory for each CPU"),
    works(JOB, "--mem-per-gpu=SIZE", MemoryPerGpu, "Memory for each GPU"),
    works(JOB, "--tmp=SIZE", Disk, "Disk space in the sandbox on each node"),
    works(JOB, "--gres=NAME[:TYPE][:N],...", Gres, "GPUs or custom resources on each node"),
    works(JOB, "-G,--gpus=[TYPE:]N", Gpus, "GPUs on all nodes together"),
    works(JOB, "--gpus-per-node=[TYPE:]N", GpusPerNode, "GPUs on each node"),
    works(JOB, "--gpus-per-task=[TYPE:]N", GpusPerTask, "GPUs for each task"),
    works(JOB, "--gpu-bind=none", GpuBind, "Show each task all GPUs of its step on its node"),
    works(JOB, "--exclusive[=MODE]", Exclusive, "Take whole nodes"),
    works(JOB, "-t,--time=TIME", Time, "Time limit: MINUTES, H:M:S or DAYS-H:M:S"),
    // Its place in the queue and in the cluster.
    works(JOB, "-J,--job-name=NAME", JobName, "Name of the job, which may repeat"),
    works(JOB, "-p,--partition=NAME,...", Partition, "Partitions in which the job may run"),
    works(JOB, "-A,--account=TEAM", Account, "Team to charge; it also owns the job if you may deploy there"),
    works(JOB, "-q,--qos=NAME", Qos, "A QOS of your site, or normal, urgent or scavenger"),
    works(JOB, "--reservation=ROLE", Reservation, "Role whose reserved resources the job may use"),
    works(JOB, "--nice[=N]", Nice, "Start after your jobs with a lower value"),
    works(JOB, "--priority=N", Priority, "Start before your jobs with a lower value"),
    works(JOB, "-b,--begin=TIME", Start, "Earliest start"),
    works(JOB, "-d,--dependency=TYPE:JOB,...", Dependency, "Jobs to wait for, or 'singleton'"),
    works(JOB, "-H,--hold", Hold, "Wait for 'scontrol release'"),
    works(JOB, "-C,--constraint=FEATURES", Constraint, "Features that the nodes must have"),
    works(JOB, "--prefer=FEATURES", Prefer, "Features that the nodes should have"),
    works(JOB, "-w,--nodelist=HOSTS", NodeList, "Nodes to use"),
    works(JOB, "-F,--nodefile=FILE", NodeFile, "File with the nodes to use"),
    works(JOB, "-x,--exclude=HOSTS", Exclude, "Nodes to avoid"),
    // Its surroundings.
    works(JOB, "-D,--chdir=PATH", Directory, "Working directory"),
    works(STREAMS, "--export=ALL|NONE|NAME[=VALUE],...", Export, "Variables to pass on"),
    works(STREAMS, "--propagate[=ALL|NONE|LIMIT,...]", Propagate, "Limits of ulimit to pass on, such as STACK"),
    works(STREAMS, "-i,--input=FILE", Input, "File for the standard input"),
    works(STREAMS, "-o,--output=FILE", Output, "File for the standard output"),
    works(STREAMS, "-e,--error=FILE", ErrorOutput, "File for the standard error"),
    works(STREAMS, "--open-mode=append|truncate", OpenMode, "Treatment of existing output files"),
    works(JOB, "--signal=[B:]SIGNAL[@SECONDS]", Signal, "Signal to send before the time limit"),
    works(JOB, "--mail-type=EVENT,...", MailType, "Send mail at BEGIN, END, FAIL or ALL"),
    works(JOB, "--mail-user=ADDRESS", MailUser, "Recipient of the mail"),
    works(JOB, "--comment=TEXT", Comment, "Note to show with the job"),
    works(JOB, "--wckey=TEXT", Wckey, "Value of the job's label 'slurm.wckey'"),
    works(JOB, "--container-image=IMAGE", Image, "Run the whole job in an image from a registry"),
    works(JOB, "--container-mounts=SOURCE:PATH,...", Mounts, "Host paths to mount in the image"),
    works(JOB, "--container-workdir=PATH", Directory, "Working directory in the image"),
    works(JOB, "--container-env=NAME,...", ContainerEnv, "Variables to pass into the image"),
    works(JOB, "--container-readonly", ReadOnly, "Make the image read-only"),
    works(STREAMS, "--test-only", TestOnly, "Check the job, and estimate its start"),
    works(&[Srun, Salloc], "-I,--immediate[=SECONDS]", Immediate, "Give up if the resources are busy"),
    works(&[Sbatch, Srun, Salloc, Scancel], "-Q,--quiet", Quiet, "Print only errors"),
    implied(JOB, "-s,--oversubscribe", "jobs share nodes, but never their CPUs"),
    implied(JOB, "--use-min-nodes", "a job gets the fewest nodes that it allows"),
    implied(JOB, "--container-writable --no-container-mount-home --no-container-remap-root \
        --no-container-entrypoint", "a container is writable, and runs only your command, under your account"),
    warns(JOB, "--sockets-per-node= --cores-per-socket= --threads-per-core= -B,--extra-node-info= --hint= \
        --ntasks-per-core= --ntasks-per-socket= --mem-bind=none -S,--core-spec=0 --thread-spec=0 --gres-flags=",
        NO_BINDING),
    warns(JOB, "--tres-bind=", "use --gpus-per-task to give each task its own GPUs"),
    warns(JOB, "--contiguous --switches= --network= --segment= --spread-segments --consolidate-segments",
        NO_TOPOLOGY),
    warns(JOB, "--spread-job", "set the number of nodes with --nodes"),
    warns(JOB, "--time-min=", "the job waits until it can have its whole --time"),
    warns(JOB, "--cpu-freq= --gpu-freq= --power= --delay-boot=", "Meseta does not manage the power of nodes"),
    warns(JOB, "--acctg-freq= --profile=none", "'meseta cluster top' and 'meseta team usage' show what a job uses"),
    warns(JOB, "-k,--no-kill[=off]", "a job ends or is requeued when one of its nodes fails"),
    warns(JOB, "--oom-kill-step[=1]", "a step or a job that exceeds its memory always ends as a whole"),
    warns(JOB, "--mcs-label= --context=", "teams separate the jobs of different groups"),
    warns(JOB, "--extra=", "store a note with --comment"),
    warns(JOB, "--resv-ports[=] --stepmgr", "each job manages its own steps and their ports"),
    warns(JOB, "--container-name= --container-entrypoint-log", "all steps share the containers of their job"),
    warns(JOB, "--cluster-constraint=", USE_CONTEXT),
    warns(JOB, CLUSTERS, USE_CONTEXT),
    warns(&[Sbatch, Salloc], "-m,--distribution=block|block:block", "pass it to srun"),
    warns(&[Sbatch, Salloc], "--get-user-env[=]", "start the script with '#!/bin/bash -l' for a login shell"),
    implied(&[Sbatch, Salloc], "--wait-all-nodes=", "steps wait until their nodes are ready"),
    refused(JOB, "--bb= --bbf=", "there are no burst buffers; copy the data in the script"),
    refused(JOB, "--deadline=", "limit the job with --time, and cancel it if it starts too late"),
    refused(JOB, "-L,--licenses= --resources=", "request a custom resource of the nodes with --gres=NAME:N"),
    refused(JOB, "--gpus-per-socket= --tres-per-task=", "use --gpus-per-node, --gpus-per-task or --cpus-per-task"),
    refused(JOB, "--uid= --gid= --container-remap-root", "choose another account with 'meseta submit --user'"),
    refused(JOB, "--reboot", "ask an operator to drain and restart the nodes"),
    refused(JOB, "--x11[=]", "reach a remote desktop or a notebook with 'meseta job port-forward'"),
    refused(JOB, "--container= --container-id= --container-type= --container-save=",
        "push an image to a registry, and name it with --container-image"),
    refused(JOB, "--container-mount-home", "add your home directory to --container-mounts"),
    refused(JOB, "--container-entrypoint", "call the entrypoint in your command"),

    works(&[Sbatch], "-a,--array=INDICES", Array, "Run once for each index, such as 0-99%10"),
    works(&[Sbatch], "--wrap=COMMAND", Wrap, "Run a shell command instead of a script"),
    works(&[Sbatch], "--requeue[=MODE]", Requeue, "Run again after a preemption or a node's failure"),
    works(&[Sbatch], "--no-requeue", NoRequeue, "Never run again"),
    works(&[Sbatch], "--parsable", Parsable, "Print only the job's ID"),
    works(&[Sbatch], "-W,--wait", Wait, "Wait for the job, and exit with its status"),
    works(&[Sbatch], "--ignore-pbs", IgnorePbs, "Do not warn of #PBS and #BSUB lines"),
    warns(&[Sbatch], "--kill-on-invalid-dep=yes", "a job is always cancelled if its dependency can never be met"),
    refused(&[Sbatch], "--batch=", "request features for all nodes with --constraint"),
    refused(&[Sbatch], "--export-file=", "use --export, or read the file in the script"),
    refused(&[Sbatch], "--workdir=", "use --chdir"),

    works(&[Salloc], "--no-shell", NoShell, "Keep the allocation, and exit"),
    implied(&[Salloc], "--no-bell", "salloc never rings the bell"),
    warns(&[Salloc], "--bell", "salloc never rings the bell"),
    warns(&[Salloc], "-K,--kill-command[=]", "the command on this host continues when its allocation ends"),

    works(&[Srun], "--jobid=JOB", Jobs, "Start a step in a running job"),
    works(&[Srun], "--pty", Terminal, "Give task 0 a terminal"),
    works(&[Srun], "-l,--label", Label, "Start each line of output with its task's rank"),
    works(&[Srun], "-u,--unbuffered", Unbuffered, "Pass on incomplete lines at once"),
    works(&[Srun], "-K,--kill-on-bad-exit[=0|1]", KillOnBadExit, "End all tasks when one fails"),
    works(&[Srun], "-W,--wait=SECONDS", Wait, "End all tasks this long after the first"),
    works(&[Srun], "--mpi=none|pmi2|pmix|list", Mpi, "Interface for MPI libraries (default: all)"),
    works(&[Srun], "--multi-prog", MultiProgram, "Read the command of each rank from a file"),
    works(&[Srun], "--overlap,--external-launcher,--interactive", Overlap, "Share CPUs and memory with other steps"),
    works(&[Srun], "-r,--relative=N", Relative, "Start at this node of the job"),
    works(&[Srun], "-m,--distribution=block|cyclic", Distribution, "Order of the ranks on the nodes"),
    implied(&[Srun], "--exact --whole", "a step occupies what it requests, and may use the job's idle CPUs"),
    implied(&[Srun], "-X,--disable-status --quit-on-interrupt", "Ctrl-C interrupts the tasks"),
    works(&[Srun], "--cpu-bind,--cpu_bind=cores|threads|rank|none|no|q|quiet", CpuBind, "Bind each task to its CPUs"),
    warns(&[Srun], "--accel-bind=", NO_BINDING),
    warns(&[Srun], "-E,--preserve-env", "SLURM_NTASKS and SLURM_NNODES describe the step"),
    warns(&[Srun], "-T,--threads= --msg-timeout= --slurmd-debug= --debugger-test", "srun talks to no slurmd"),
    refused(&[Srun], "--bcast[=] --bcast-exclude= --compress[=] --send-libs[=no]",
        "put the program on the shared file system, or use 'meseta run --workplace=upload'"),
    refused(&[Srun], "--prolog=none --epilog=none --task-prolog= --task-epilog= --wait-for-children",
        "do this in a script around your program"),
    refused(&[Srun], "--het-group,--pack-group=", "submit one job for each component"),
    refused(&[Srun], "-Z,--no-allocate", "every task needs a job; remove the option"),

    // The selection of jobs.
    works(&[Squeue, Sacct], "-j,--jobs=JOB,...", Jobs, "Only these jobs"),
    works(&[Squeue], "-n,--name=NAME,...", JobName, "Only jobs with these names"),
    works(&[Scancel], "-n,--name,--jobname=NAME,...", JobName, "Only jobs with these names"),
    works(&[Sacct], "--name=NAME,...", JobName, "Only jobs with these names"),
    works(FILTERS, "-u,--users,--user,--uid=USER,...", Users, "Only jobs of these users"),
    works(FILTERS, "--me", Me, "Only your own jobs"),
    works(&[Squeue, Sacct, Scancel, Sshare], "-A,--accounts=TEAM,...", Account, "Only these teams"),
    works(FILTERS, "-q,--qos=NAME,...", Qos, "Only jobs with one of these QOS"),
    works(&[Squeue, Scancel, Sinfo], "-p,--partitions=NAME,...", Partition, "Only these partitions"),
    works(&[Sacct], "-r,--partition=NAME,...", Partition, "Only these partitions"),
    works(&[Squeue, Scancel, Sinfo], "-t,--states=STATE,...", States, "Only these states"),
    works(&[Sacct], "-s,--state=STATE,...", States, "Only jobs that are now in these states"),
    works(&[Squeue, Scancel], "-w,--nodelist,--nodes=HOSTS", NodeList, "Only jobs on these nodes"),
    works(&[Sacct], "-N,--nodelist=HOSTS", NodeList, "Only jobs on these nodes"),
    refused(&[Squeue], "-R,--reservation= -L,--licenses=", NO_FILTER),
    refused(&[Scancel], "-R,--reservation= --wckey= --sibling=", NO_FILTER),
    refused(&[Sacct], "-x,--associations= -C,--constraints= -F,--flags= -g,--gid,--group= -i,--nnodes= \
        -I,--ncpus= -R,--reason= -k,--timelimit-min= -K,--timelimit-max= -W,--wckeys=", NO_FILTER),

    // The form of the output.
    works(LISTS, "-o,--format=FORMAT", Format, "Fields by letter, such as '%.10P %N'"),
    works(LISTS, "-O,--Format=FIELD[:WIDTH],...", NamedFormat, "Fields by name"),
    works(LISTS, "-S,--sort=[-]LETTER,...", Sort, "Order of the rows"),
    works(LISTS, "-h,--noheader", NoHeader, "Omit the header"),
    works(LISTS, "-i,--iterate=SECONDS", Iterate, "Repeat the list at this interval"),
    works(&[Squeue, Sinfo, Sacct, Sshare], "-l,--long", Long, "Show more fields"),
    works(&[Squeue, Sacct], "--noconvert", NoConvert, "Show all sizes in megabytes"),
    works(&[Sacct, Sshare], "-o,--format,--fields=FIELD[%WIDTH],...", Format, "Fields to show"),
    works(&[Sacct, Sshare], "-e,--helpformat,--help-fields", HelpFormat, "List the fields"),
    works(REPORTS, "-n,--noheader", NoHeader, "Omit the header"),
    works(REPORTS, "-p,--parsable", Parsable, "End each field with '|'"),
    works(REPORTS, "-P,--parsable2", ParsableWithoutEnd, "Separate the fields with '|'"),
    implied(&[Squeue, Sacct], "--expand-patterns", "the names of output files are expanded"),
    refused(QUERIES, "--json[=] --yaml[=]", "add '-o json' to 'meseta job list', 'meseta host list' or 'meseta team usage'"),

    works(&[Squeue], "-r,--array,--array-unique", Array, "Show each task of an array in its own row"),
    works(&[Squeue], "--start", Start, "Show the estimated starts of waiting jobs"),
    implied(&[Squeue], "--only-job-state", "the states of jobs are always available"),
    warns(&[Squeue], "-P,--priority", "a job with several partitions has one priority"),
    refused(&[Squeue], "-s,--steps[=]", "only a job knows its running steps; use 'srun --overlap --jobid=JOB ps x'"),

    works(&[Sacct], "-a,--allusers", AllUsers, "Show all jobs that you may see"),
    works(&[Sacct], "-S,--starttime=TIME", Start, "Omit jobs that ended earlier (default: today)"),
    works(&[Sacct], "-E,--endtime=TIME", End, "Omit jobs that were submitted later"),
    works(&[Sacct], "-b,--brief", Brief, "Show only the ID, the state and the exit code"),
    works(&[Sacct], "-B,--batch-script", Batch, "Print the script of a job"),
    works(&[Sacct], "--array", Array, "Show each task of an array in its own row"),
    works(&[Sacct], "--delimiter=TEXT", Delimiter, "Use this instead of '|'"),
    works(&[Sacct], "--units=K|M|G|T|P", Units, "Unit of sizes"),
    works(&[Sacct], "-X,--allocations", Allocations, "Omit the rows of steps"),
    implied(&[Sacct], "-c,--completion --whole-hetjob[=]", "there is one history, and no job has components"),
    implied(&[Sacct], "--use-local-uid", "the IDs of users are those of this host"),
    warns(&[Sacct], "-D,--duplicates", "only a job's last run is listed; 'meseta team usage --tasks' lists all runs"),
    refused(&[Sacct], "-T,--truncate -f,--file=", "'meseta team usage' reports the use within a period"),
    refused(&[Sacct], "--env-vars", "only the job itself can read its environment; call env in the script"),

    works(&[Scancel], "-s,--signal=SIGNAL", Signal, "Signal the steps instead of stopping the job"),
    works(&[Scancel], "-b,--batch", Batch, "Signal only the script"),
    works(&[Scancel], "-f,--full", Full, "Signal the script, its children and the steps"),
    works(&[Scancel], "-i,--interactive", Interactive, "Ask before each job"),
    implied(&[Scancel], "--ctld -H,--hurry -c,--cron", "the master stops every kind of job at once"),

    works(&[Sinfo], "-N,--Node", Nodes, "Show each node in its own row"),
    works(&[Sinfo], "-n,--nodes=HOSTS", NodeList, "Only these nodes"),
    works(&[Sinfo], "-s,--summarize", Summarize, "Show each partition in one row"),
    works(&[Sinfo], "-R,--list-reasons", Reasons, "Show why nodes accept no jobs"),
    works(&[Sinfo], "-d,--dead", Dead, "Only nodes that do not respond"),
    works(&[Sinfo], "-r,--responding", Responding, "Only nodes that respond"),
    works(&[Sinfo], "-a,--all", AllPartitions, "List every node in the partition 'all' too"),
    implied(&[Sinfo], "-e,--exact --noconvert", "only equal nodes share a row, and sizes are megabytes"),
    refused(&[Sinfo], "-T,--reservation", "use 'meseta cluster role list' and 'meseta host maintenance'"),

    works(&[Sshare], "-u,--users=USER,...", Users, "Only these users"),
    works(&[Sshare], "-U,--Users", OnlyUsers, "Omit the rows of whole teams"),
    warns(&[Sshare], "-m,--partition", "shares apply to the whole cluster"),

    works(&[Scontrol], "-o,--oneliner", OneLine, "Print each record in one line"),
    warns(&[Scontrol], "-d,--details", "'meseta status JOB' shows more details"),
    refused(&[Scontrol], "-u,--uid=", "log in as that user"),

    implied(&[Sacctmgr], "-s,--associations -o,--oneliner -i,--immediate -r,--readonly",
        "sacctmgr only reads, and lists each membership in one line"),
    implied(&[Scontrol, Sacctmgr], "-Q,--quiet", "only results and errors are printed"),

    implied(&[Squeue, Sshare, Scontrol], "-a,--all", "everything that you may see is listed"),
    implied(&[Squeue, Sinfo, Scontrol], "--hide", "no partition is hidden"),
    implied(&[Sinfo, Scontrol], "-F,--future", "all nodes are listed"),
    implied(&[Squeue, Sinfo, Scontrol], "--local --federation --sibling", "a cluster has no siblings"),
    implied(&[Sacct], "--local --federation -L,--allclusters", "a cluster has no siblings"),
    warns(&[Squeue, Sinfo, Sacct, Sshare], CLUSTERS, USE_CONTEXT),
    // The same ID would name another job here.
    refused(&[Scancel, Scontrol], CLUSTERS, USE_CONTEXT),
    warns(&SlurmCommand::ALL, "-v,--verbose", "'meseta status JOB' and 'meseta job why JOB' show details"),
    works(&SlurmCommand::ALL, "-V,--version", Version, "Print the version"),
    works(&[Squeue, Sinfo, Scancel], "--help,--usage", Help, "Print this text"),
    works(&[Sbatch, Srun, Salloc, Sacct, Sacctmgr, Scontrol, Sshare], "-h,--help,--usage", Help, "Print this text"),
];
