//! One module for each command, and the selection of jobs that several share.

pub(crate) mod outage;
pub(crate) mod sacct;
pub(crate) mod sacctmgr;
pub(crate) mod salloc;
pub(crate) mod sbatch;
pub(crate) mod scancel;
pub(crate) mod scontrol;
mod selection;
pub(crate) mod sinfo;
pub(crate) mod squeue;
pub(crate) mod srun;
pub(crate) mod sshare;
mod step_selection;
