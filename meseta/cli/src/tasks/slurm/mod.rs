//! Runs Slurm's commands, which the crate `slurm` implements, and creates their links.

mod frontend;

use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context as _, ensure};
use clap::Subcommand;
use slurm::SlurmCommand;

use self::frontend::SlurmFrontend;
use crate::connection::{ConfiguredMasters, use_configured_masters};
use crate::output::print;

/// Runs the command of Slurm that the arguments of the process name: `sbatch` as a link, `meseta sbatch` or
/// `meseta slurm sbatch`. Returns `None` for any other command.
pub fn run_slurm_command(arguments: &[OsString], configured_masters: ConfiguredMasters) -> Option<ExitCode> {
    let named = |word: &OsStr| SlurmCommand::named(word.to_str()?);
    let (program, words) = arguments.split_first()?;
    let (command, words) = match (Path::new(program).file_name().and_then(named), words) {
        (Some(command), _) => (command, words),
        (None, [noun, name, rest @ ..]) if noun == "slurm" => (named(name)?, rest),
        (None, [name, rest @ ..]) => (named(name)?, rest),
        (None, []) => return None,
    };
    use_configured_masters(configured_masters);
    Some(command.run(words, &SlurmFrontend))
}

/// The verbs of `meseta slurm`, apart from Slurm's commands, which have their own grammar.
#[derive(Debug, Subcommand)]
pub enum SlurmVerb {
    /// Create links named sbatch, srun, squeue and so on
    Link {
        /// Directory on the users' PATH, such as /usr/local/bin
        #[arg(value_name = "DIRECTORY")]
        directory: PathBuf,
    },
    /// Print the settings that match a slurm.conf, and what has no counterpart
    Convert {
        /// Slurm's configuration, such as /etc/slurm/slurm.conf
        #[arg(value_name = "FILE")]
        file: PathBuf,
    },
}

impl SlurmVerb {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        match self {
            Self::Link { directory } => {
                create_links(&std::env::current_exe()?.canonicalize()?, &directory)?;
                let names = SlurmCommand::ALL.map(|command| command.to_string()).join(", ");
                print(&format!("{} has {names}\n", directory.display()));
            }
            Self::Convert { file } => print(&slurm::convert_configuration(&file)?),
        }
        Ok(ExitCode::SUCCESS)
    }
}

/// Creates the missing links, unless the directory has one of the commands of a real Slurm.
fn create_links(program: &Path, directory: &Path) -> anyhow::Result<()> {
    let mut missing = SlurmCommand::ALL.map(|command| directory.join(command.to_string())).to_vec();
    missing.retain(|link| !link.canonicalize().is_ok_and(|target| target == program));
    for link in &missing {
        ensure!(
            link.symlink_metadata().is_err(),
            "{} is another program; remove it, or choose another directory",
            link.display()
        );
    }
    std::fs::create_dir_all(directory).with_context(|| format!("cannot create {}", directory.display()))?;
    for link in &missing {
        std::os::unix::fs::symlink(program, link)
            .with_context(|| format!("cannot create {}", link.display()))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_never_replace_a_real_slurm() {
        let directory = tempfile::tempdir().unwrap();
        let program = std::env::current_exe().unwrap().canonicalize().unwrap();
        std::fs::write(directory.path().join("srun"), "real").unwrap();
        assert!(create_links(&program, directory.path()).is_err());
        assert!(!directory.path().join("sbatch").exists());
        for _ in 0..2 {
            create_links(&program, &directory.path().join("new")).unwrap();
        }
    }
}
