//! The messages for a cluster without a leader. Tools such as JupyterHub retry after Slurm's words for that case, and take
//! any other failure for the end of their job.

use client::ClientError;

use crate::SlurmCommand;

/// Source: Slurm, as are the starts of the lines.
pub(super) const UNREACHABLE: &str = "Unable to contact slurm controller (connect failure)";

/// Returns the cause of an error, if the cluster cannot be reached.
pub(super) fn cause_of(error: &anyhow::Error) -> Option<&ClientError> {
    error.chain().find_map(|cause| cause.downcast_ref::<ClientError>()).filter(|cause| cause.is_unreachable())
}

/// Returns the first line of a command's report, if its error is an outage.
pub(crate) fn headline(command: SlurmCommand, error: &anyhow::Error) -> Option<String> {
    cause_of(error)?;
    let start = match command {
        SlurmCommand::Squeue | SlurmCommand::Scancel | SlurmCommand::Scontrol => "slurm_load_jobs error",
        SlurmCommand::Sinfo => "slurm_load_partitions",
        SlurmCommand::Sbatch => "sbatch: error: Batch job submission failed",
        SlurmCommand::Srun => "srun: error: Unable to allocate resources",
        SlurmCommand::Salloc => "salloc: error: Job submit/allocate failed",
        SlurmCommand::Sshare => "sshare: error",
        SlurmCommand::Sacct | SlurmCommand::Sacctmgr => {
            return Some(format!("{command}: error: Problem talking to the database: Connection refused"));
        }
    };
    Some(format!("{start}: {UNREACHABLE}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn outage_does_not_look_like_an_ended_job() {
        let line = |error: ClientError| {
            headline(SlurmCommand::Squeue, &anyhow::Error::from(error).context("cannot list"))
        };
        for error in [ClientError::NoMaster(String::new()), ClientError::NoLeader(String::new())] {
            assert!(
                line(error).unwrap().starts_with("slurm_load_jobs error: Unable to contact slurm controller")
            );
        }
        assert_eq!(line(ClientError::NoLogin), None);
    }
}
