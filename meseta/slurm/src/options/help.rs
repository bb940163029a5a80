//! The text of `--help`, which is derived from the table of options.

use super::table::{Treatment, rows};
use crate::SlurmCommand;

/// Number of options in one line of a list.
const NAMES_PER_LINE: usize = 4;

fn synopsis(command: SlurmCommand) -> &'static str {
    match command {
        SlurmCommand::Sbatch => " [SCRIPT [ARGUMENT...]]",
        SlurmCommand::Srun => " PROGRAM [ARGUMENT...]",
        SlurmCommand::Salloc => " [PROGRAM [ARGUMENT...]]",
        SlurmCommand::Scancel => " [JOB...]",
        SlurmCommand::Sacctmgr => " show user|association|account|qos|cluster [NAME] [format=FIELD,...]",
        SlurmCommand::Scontrol => {
            " COMMAND\n\nCommands:
  show job|node|partition [NAME]
  show hostnames|hostlist|hostlistsorted [HOSTS]
  show config
  hold|release|requeue|requeuehold JOB...
  update JobId=JOB [TimeLimit=[+|-]TIME] [Nice=N] [QOS=NAME] [ArrayTaskThrottle=N]
  update NodeName=HOSTS State=DRAIN|DOWN|RESUME
  write batch_script JOB [FILE|-]
  ping"
        }
        SlurmCommand::Sacct | SlurmCommand::Sinfo | SlurmCommand::Squeue | SlurmCommand::Sshare => "",
    }
}

/// Returns the description of all options of a command.
pub(crate) fn help_text(command: SlurmCommand) -> String {
    let mut text = format!("Usage: {command} [OPTION...]{}\n\nOptions:\n", synopsis(command));
    for row in rows(command).filter(|row| matches!(row.treatment, Treatment::Works(_))) {
        text += &format!("  {:34} {}\n", row.spellings.replace(",-", ", -"), row.text);
    }
    for (treatment, title) in [
        (Treatment::Implied, "Options that request what Meseta does anyway"),
        (Treatment::NoEffect, "Options that have no effect, and cause a warning"),
        (Treatment::Refused, "Options that are refused"),
    ] {
        for (index, row) in rows(command).filter(|row| row.treatment == treatment).enumerate() {
            if index == 0 {
                text += &format!("\n{title}:\n");
            }
            let names: Vec<&str> = row.definitions().map(|one| one.name()).collect();
            for line in names.chunks(NAMES_PER_LINE) {
                text += &format!("  {}\n", line.join(", "));
            }
            text += &format!("      {}\n", row.text);
        }
    }
    text + "\nThis command is a part of Meseta. See \"Coming from Slurm\" in its manual.\n"
}
