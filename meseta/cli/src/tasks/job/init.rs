//! `meseta job init`: writes a job file to start from.

use std::fs::File;
use std::io::{ErrorKind, Write as _};
use std::process::ExitCode;

use anyhow::{Context as _, bail};
use api::job_file::{JobFile, JobId, JobKind, TEMPLATE_NAME};
use clap::{Args, ValueEnum};

use crate::exit::usage;
use crate::output::print;

const APPLICATION_HINT: &str =
    "For several jobs in one file, such as a service with its database, see 'meseta help up'.";

#[derive(Clone, Copy, Debug, ValueEnum)]
enum TemplateKind {
    Service,
    Batch,
    Scheduled,
}

/// The arguments of `meseta job init`.
#[derive(Debug, Args)]
#[command(after_help = APPLICATION_HINT)]
pub struct JobInitArgs {
    /// Name of the job; the file is NAME.toml
    #[arg(default_value = TEMPLATE_NAME)]
    name: String,
    /// Type of the job
    #[arg(long = "type", value_name = "TYPE", value_enum, default_value = "service")]
    kind: TemplateKind,
    /// Print the file instead of writing it
    #[arg(long)]
    stdout: bool,
}

impl JobInitArgs {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        let kind = match self.kind {
            TemplateKind::Service => JobKind::Service,
            TemplateKind::Batch => JobKind::Batch,
            TemplateKind::Scheduled => JobKind::Scheduled,
        };
        let name = JobId::from(self.name.trim_end_matches(".toml"));
        let text = kind.template(&name);
        JobFile::parse_incomplete(&text)?.validate_new().map_err(usage)?;
        if self.stdout {
            print(&text);
            return Ok(ExitCode::SUCCESS);
        }
        let path = format!("{}.toml", name.without_slashes());
        match File::create_new(&path).and_then(|mut file| file.write_all(text.as_bytes())) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {
                bail!("{path} exists already; choose another name with 'meseta job init NAME'")
            }
            written => written.with_context(|| format!("cannot write {path}"))?,
        }
        print(&format!("Wrote {path}. Edit it, and start the job with 'meseta submit {path}'.\n"));
        Ok(ExitCode::SUCCESS)
    }
}
