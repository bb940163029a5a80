//! Reads Compose files, and `meseta job convert`, which prints their translation.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use api::application::SecretOrigin;
use clap::Args;
use compose::{ComposeError, ComposeSources};

use super::source::{ApplicationFlags, LoadedApplication, ReadExtent, explain};
use crate::exit::usage;
use crate::output::{print, print_error, print_note};

/// The arguments of `meseta job convert`.
#[derive(Debug, Args)]
pub struct ConvertArgs {
    /// Application file or Compose file, as with --file
    #[arg(value_name = "FILE")]
    path: Option<PathBuf>,
    #[command(flatten)]
    source: ApplicationFlags,
}

impl ConvertArgs {
    pub(in crate::tasks) fn run(mut self) -> anyhow::Result<ExitCode> {
        if let Some(path) = self.path {
            self.source.file.insert(0, path);
        }
        let LoadedApplication { mut application, builds, .. } = self.source.load(ReadExtent::Whole)?;
        for note in &application.notes {
            print_note(note);
        }
        application.qualified_jobs().map_err(explain)?;
        for job in builds.keys() {
            print_note(&format!(
                "the output lacks the build of '{job}'; to use it, push that image to a registry"
            ));
        }
        for (name, origin) in &mut application.secrets {
            if matches!(origin, SecretOrigin::Value(_)) {
                let variable = name.to_uppercase().replace(['-', '.'], "_");
                print_note(&format!("the output hides the secret '{name}', and reads it from ${variable}"));
                *origin = SecretOrigin::Env(variable);
            }
        }
        print(&application.to_toml()?);
        Ok(ExitCode::SUCCESS)
    }
}

/// Prints one line for each remark, and returns the error that ends the command.
fn report(error: ComposeError) -> anyhow::Error {
    for warning in &error.warnings {
        print_note(&warning.to_string());
    }
    for problem in &error.problems {
        print_error("", &format!("error: {problem}"));
    }
    usage("cannot use the Compose file; correct the errors above")
}

impl ApplicationFlags {
    fn compose_sources(&self, directory: &Path, files: &[PathBuf]) -> anyhow::Result<ComposeSources> {
        let mut variables = BTreeMap::new();
        for (name, value) in std::env::vars_os() {
            variables.insert(name.to_string_lossy().into_owned(), value.to_string_lossy().into_owned());
        }
        for (name, value) in self.variables()? {
            // Compose marks every text into which it puts a variable.
            variables.insert(name, protocol::private_text::marked(&value).unwrap_or(&value).to_owned());
        }
        Ok(ComposeSources {
            directory: std::path::absolute(directory)?,
            files: files.to_vec(),
            variables,
            env_files: self.env_file.clone(),
            profiles: self.profile.clone(),
            name: self.name.clone(),
        })
    }

    /// Returns the files that the variable `COMPOSE_FILE` names.
    pub(super) fn compose_files_of_variable(&self) -> anyhow::Result<Vec<PathBuf>> {
        self.compose_sources(Path::new("."), &[])?.files_of_variable().map_err(report)
    }

    /// Returns the names of the services in the enabled profiles.
    pub(super) fn compose_services(&self, paths: &[PathBuf]) -> anyhow::Result<Vec<String>> {
        let directory = std::path::absolute(&paths[0])?.with_file_name("");
        self.compose_sources(&directory, paths)?.service_names().map_err(report)
    }

    pub(super) fn load_compose(
        &self,
        paths: &[PathBuf],
        extent: ReadExtent,
    ) -> anyhow::Result<LoadedApplication> {
        let directory = std::path::absolute(&paths[0])?.with_file_name("");
        let sources = self.compose_sources(&directory, paths)?;
        if extent == ReadExtent::Identity {
            let application = sources.identity().map_err(report)?;
            return Ok(LoadedApplication {
                application,
                directory,
                builds: BTreeMap::new(),
                disabled: BTreeSet::new(),
                hints: compose::RefusalHints::default(),
                reads: compose::LocalReads::default(),
            });
        }
        let translated = sources.load().map_err(report)?;
        Ok(LoadedApplication {
            application: translated.application,
            directory,
            builds: translated.builds,
            disabled: translated.disabled,
            hints: translated.hints,
            reads: translated.reads,
        })
    }
}
