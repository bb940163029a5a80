//! Finds and reads the files of an application.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use api::application::{
    Application, ApplicationError, ApplicationFiles, ApplicationText, check_application_name,
};
use api::jobs::JobId;
use clap::Args;
use protocol::TeamName;
use protocol::private_text::mark;

use crate::exit::{invalid_flag, usage};
use crate::output::snippets::FaultyJobFile;
use crate::tasks::flags::{note_if_private, note_missing_units, read_description};
use crate::tasks::project::ReadPermission;

const APPLICATION: &str = "Application";
/// The application file that commands look for in the current directory, before a Compose file.
const DEFAULT_FILE: &str = "meseta.toml";

/// The flags that select the files of an application, and set its variables.
#[derive(Clone, Debug, Default, Args)]
pub(in crate::tasks) struct ApplicationFlags {
    /// Application file or Compose file; further files override its fields (default: meseta.toml, compose.yaml or
    /// docker-compose.yml)
    #[arg(short, long, value_name = "FILE", help_heading = APPLICATION)]
    pub(super) file: Vec<PathBuf>,
    /// Name of the application (default: the name in the file, or else that of its directory)
    #[arg(short = 'p', long, alias = "project_name", help_heading = APPLICATION)]
    pub(super) name: Option<String>,
    /// Set a variable; may be repeated
    #[arg(long, value_name = "NAME=VALUE", help_heading = APPLICATION)]
    var: Vec<String>,
    /// Read variables from a TOML file; may be repeated
    #[arg(long, value_name = "FILE", help_heading = APPLICATION)]
    var_file: Vec<PathBuf>,
    /// Compose files: read variables from this file instead of .env; may be repeated
    #[arg(long, value_name = "FILE", help_heading = APPLICATION)]
    pub(super) env_file: Vec<PathBuf>,
    /// Compose files: include the services of this profile; may be repeated
    #[arg(long, value_name = "NAME", help_heading = APPLICATION)]
    pub(super) profile: Vec<String>,
}

/// An application with the place of its local files.
pub(super) struct LoadedApplication {
    pub(super) application: Application,
    /// The directory in which relative paths start.
    pub(super) directory: PathBuf,
    /// The images to build, by the short names of their jobs.
    pub(super) builds: BTreeMap<JobId, compose::ImageBuild>,
    /// The short names of the Compose services whose profiles are not enabled.
    pub(super) disabled: BTreeSet<String>,
    /// The keys of a Compose file that the cluster may refuse.
    pub(super) hints: compose::RefusalHints,
    /// The local files and variables that have been read for it so far.
    pub(super) reads: compose::LocalReads,
}

/// The part of an application that a command needs.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum ReadExtent {
    /// The name and the team. Required variables may be missing.
    Identity,
    Whole,
}

fn is_compose_file(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "yaml" || extension == "yml")
}

/// Reports whether a path names a Compose file, or a file in TOML with several jobs.
pub(crate) fn is_application_file(path: &Path) -> bool {
    let is_toml = path.extension().is_some_and(|extension| extension == "toml");
    path.is_file()
        && (is_compose_file(path) || (is_toml && read_file(path).is_ok_and(|file| file.has_jobs())))
}

/// Returns the files of the application in the current directory, if it has one.
pub(crate) fn default_files() -> Vec<PathBuf> {
    let own = PathBuf::from(DEFAULT_FILE);
    if own.is_file() { vec![own] } else { compose::default_files(Path::new("")) }
}

/// Returns the name of the application that an argument stands for, if the argument is its file.
pub(in crate::tasks) fn application_in_file(
    argument: &str,
    team: Option<&TeamName>,
) -> anyhow::Result<Option<JobId>> {
    if !is_application_file(Path::new(argument)) {
        return Ok(None);
    }
    let flags = ApplicationFlags { file: vec![argument.into()], ..ApplicationFlags::default() };
    flags.identify(team).map(Some)
}

fn read_file(path: &Path) -> anyhow::Result<ApplicationText> {
    let shown = path.display().to_string();
    let text = read_description(path).map_err(|error| usage(format!("cannot read {shown}: {error}")))?;
    Ok(ApplicationText { path: shown, text })
}

/// Converts the mistake of an application into the error of a command.
pub(super) fn explain(error: ApplicationError) -> anyhow::Error {
    if let ApplicationError::File { file, error } = error {
        return FaultyJobFile { path: file.path, text: file.text, error }.into();
    }
    usage(error)
}

/// Returns the name of an application for requests. `team` replaces the team of its file.
pub(super) fn request_name(application: &Application, team: Option<&TeamName>) -> JobId {
    let name = JobId::from(application.name.as_str());
    team.or(application.team.as_ref()).map_or_else(|| name.clone(), |team| name.or_team(team))
}

impl ApplicationFlags {
    /// Returns the name of the application for requests. `team` replaces the team of its file.
    pub(in crate::tasks) fn identify(&self, team: Option<&TeamName>) -> anyhow::Result<JobId> {
        if let Some(name) =
            self.name.as_deref().filter(|_| self.file.is_empty() && default_files().is_empty())
        {
            return Ok(name.into());
        }
        Ok(request_name(&self.load(ReadExtent::Identity)?.application, team))
    }

    /// Returns the short names of the jobs in the files, or nothing if there is no file. Required variables may be missing.
    pub(super) fn job_names(&self) -> anyhow::Result<Option<Vec<String>>> {
        let paths = self.paths()?;
        let Some(first) = paths.first() else { return Ok(None) };
        if is_compose_file(first) {
            return self.compose_services(&paths).map(Some);
        }
        Ok(Some(self.read_toml(&paths)?.job_names()))
    }

    fn read_toml(&self, paths: &[PathBuf]) -> anyhow::Result<ApplicationFiles> {
        let texts = paths.iter().map(|path| read_file(path)).collect::<anyhow::Result<_>>()?;
        ApplicationFiles::read(texts, self.variables()?).map_err(explain)
    }

    fn paths(&self) -> anyhow::Result<Vec<PathBuf>> {
        let mut paths = self.file.clone();
        if paths.is_empty() && !Path::new(DEFAULT_FILE).is_file() {
            paths = self.compose_files_of_variable()?;
        }
        Ok(if paths.is_empty() { default_files() } else { paths })
    }

    /// Reports whether other users cannot read one of the files that describe an application.
    pub(super) fn has_private_file(&self, read: &compose::LocalReads) -> anyhow::Result<bool> {
        let included = read.paths.iter().filter(|path| is_compose_file(path));
        Ok(self.paths()?.iter().chain(included).any(|path| note_if_private(path)))
    }

    pub(super) fn load(&self, extent: ReadExtent) -> anyhow::Result<LoadedApplication> {
        let paths = self.paths()?;
        let Some(first) = paths.first() else {
            return Err(usage(
                "this directory has no meseta.toml, compose.yaml or docker-compose.yml; name a file, or see \
                 'meseta help up' for an example",
            ));
        };
        if paths.iter().any(|path| is_compose_file(path) != is_compose_file(first)) {
            return Err(usage("Compose files and files in TOML cannot be combined; use one kind"));
        }
        let mut loaded = if is_compose_file(first) {
            self.load_compose(&paths, extent)?
        } else {
            self.load_toml(&paths, extent)?
        };
        if let Some(name) = &self.name {
            loaded.application.name.clone_from(name);
        }
        check_application_name(&loaded.application.name)
            .map_err(|error| usage(format!("{error}; set it in the file, or with --name")))?;
        Ok(loaded)
    }

    /// Lets an application read the files and the variables that these flags name.
    pub(super) fn extend_permission(&self, permission: &mut ReadPermission) -> anyhow::Result<()> {
        for path in self.file.iter().chain(&self.env_file) {
            permission.allow_path(path);
        }
        for name in self.variables()?.keys() {
            permission.allow_variable(name);
        }
        Ok(())
    }

    /// Returns the variables of the files and then those of the flags, which take precedence. The values of a private file
    /// have a mark.
    pub(super) fn variables(&self) -> anyhow::Result<BTreeMap<String, String>> {
        let mut values = BTreeMap::new();
        for path in &self.var_file {
            let is_private = compose::is_private_file(path);
            for (name, value) in read_file(path)?.variables().map_err(explain)? {
                values.insert(name, if is_private { mark(&value) } else { value });
            }
        }
        for text in &self.var {
            let (name, value) =
                text.split_once('=').ok_or_else(|| invalid_flag("var", text, "expected NAME=VALUE"))?;
            values.insert(name.to_owned(), value.to_owned());
        }
        Ok(values)
    }

    fn load_toml(&self, paths: &[PathBuf], extent: ReadExtent) -> anyhow::Result<LoadedApplication> {
        if !self.env_file.is_empty() || !self.profile.is_empty() {
            return Err(usage(
                "--env_file and --profile are for Compose files; use --var_file, or a further --file",
            ));
        }
        let files = self.read_toml(paths)?;
        let read = if extent == ReadExtent::Identity { files.identity() } else { files.application() };
        let mut application = read.map_err(explain)?;
        application.jobs.iter().for_each(note_missing_units);
        let directory = std::path::absolute(&paths[0])?.with_file_name("").canonicalize()?;
        if application.name.is_empty() {
            application.name = directory.file_name().unwrap_or_default().to_string_lossy().into_owned();
        }
        Ok(LoadedApplication {
            application,
            directory,
            builds: BTreeMap::new(),
            disabled: BTreeSet::new(),
            hints: compose::RefusalHints::default(),
            reads: compose::LocalReads::default(),
        })
    }
}
