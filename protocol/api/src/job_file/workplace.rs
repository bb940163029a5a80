//! The place in which a job works, and the files of its standard streams.

use std::str::FromStr;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

use super::validate::{Validity, require};
use super::{FilePattern, JobFile, JobKind, JobSpec, TaskTemplate, ValueError, Written};

/// The text in place of a script that the reader may not see. A job that is submitted with it fails.
pub const PRIVATE_SCRIPT: &str = "#!/bin/sh\necho 'this script is private to its submitter' >&2; exit 1\n";

/// The place in which a job finds its code and leaves its results.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Workplace {
    /// A new, empty directory on the agent.
    #[default]
    Sandbox,
    /// The submitter's directory on a shared file system, with the submitter's environment and home directory.
    Shared,
    /// A copy of the submitter's project, which the command line uploads.
    Upload,
}

impl FromStr for Workplace {
    type Err = ValueError;

    fn from_str(text: &str) -> Result<Self, ValueError> {
        match text {
            "sandbox" => Ok(Self::Sandbox),
            "shared" => Ok(Self::Shared),
            "upload" => Ok(Self::Upload),
            _ => Err(ValueError::Workplace(text.to_owned())),
        }
    }
}

/// Files for the standard streams of a command. A relative path starts at the working directory. Paths can
/// contain placeholders, such as %j for the job's number, %x for its title and %a for the index in an array.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct StreamFiles {
    /// File to read the standard input from. Default: no input.
    #[cfg_attr(test, schemars(with = "Option<String>"))]
    pub stdin: Option<Written<FilePattern>>,
    /// File to write the standard output to, such as "%x-%j.out". Missing directories are created.
    #[cfg_attr(test, schemars(with = "Option<String>"))]
    pub stdout: Option<Written<FilePattern>>,
    /// File to write the standard error to. Default: the same file as `stdout`.
    #[cfg_attr(test, schemars(with = "Option<String>"))]
    pub stderr: Option<Written<FilePattern>>,
    /// Append to existing files instead of replacing them. Tasks that share a file always append.
    pub append: bool,
    /// Replace the files in a rerun too, as Slurm does. By default, a rerun appends.
    #[serde(skip_serializing_if = "super::is_default")]
    pub truncate: bool,
}

impl TaskTemplate {
    /// Reports whether the job works in its submitter's directory.
    pub fn is_shared(&self) -> bool {
        self.workplace == Some(Workplace::Shared)
    }
}

impl JobFile {
    /// Reports whether the scheduler replaces the defaults of CPUs and memory by a part of an agent.
    pub fn takes_fair_size(&self) -> bool {
        let is_batch = matches!(self.kind, Some(JobKind::Batch | JobKind::Scheduled))
            || self.ports.iter().any(super::PortSpec::is_for_workers);
        let has_workplace = matches!(self.workplace, Some(Workplace::Shared | Workplace::Upload));
        is_batch && (has_workplace || self.steps.is_some() || !self.resources.gpus.is_zero())
    }

    /// Adds the written CPUs and memory to a job's brief JSON, if leaving them out would mean a part of an agent.
    pub(super) fn restore_written_size(&self, json: &mut Value) {
        if !self.takes_fair_size() {
            return;
        }
        let size = &self.resources;
        if !size.cpus.is_default() {
            json["resources"]["cpus"] =
                serde_json::to_value(&size.cpus).expect("an amount must be valid JSON");
        }
        if !size.mem.is_default() {
            json["resources"]["mem"] = serde_json::to_value(&size.mem).expect("an amount must be valid JSON");
        }
    }
}

impl JobSpec {
    /// Reports whether the job's scripts and output are private to its account. Such a job writes into its submitter's
    /// files, whose modes decide who else can read them. Source: Slurm.
    pub fn is_private(&self) -> bool {
        self.task.is_shared()
            || self.streams().is_some_and(|files| files.stdout.is_some() || files.stderr.is_some())
    }

    /// Replaces the text of each script by [`PRIVATE_SCRIPT`].
    pub fn hide_scripts(&mut self) {
        for text in self.task.scripts.values_mut() {
            PRIVATE_SCRIPT.clone_into(text);
        }
    }

    /// Describes the differences from an older version, one field per line, without the texts of private scripts.
    pub fn changes_since(&self, old: &Self) -> Vec<String> {
        let mut before = old.to_file();
        let mut after = self.to_file();
        if old.is_private() || self.is_private() {
            for (name, text) in &mut after.scripts {
                // The plan of another account must not confirm a guessed script.
                let is_same = old.task.user == self.task.user && old.task.scripts.get(name) == Some(text);
                if is_same { "(private)" } else { "(new text)" }.clone_into(text);
            }
            for text in before.scripts.values_mut() {
                "(private)".clone_into(text);
            }
        }
        after.changes_since(&before)
    }

    pub(super) fn validate_workplace(&self) -> Validity {
        let has_both_modes = self.streams().is_some_and(|files| files.append && files.truncate);
        require(!has_both_modes, "streams.truncate", "contradicts streams.append: remove one of them")?;
        require(
            self.streams().is_none() || !self.task.tty,
            "streams",
            "cannot replace a terminal: remove it or 'tty'",
        )
    }
}
