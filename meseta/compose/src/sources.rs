//! The files, the variables and the name of a project.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::rc::Rc;

use api::application::Application;

use crate::document::{ComposeFile, ProjectReader, project_variables, without_dots};
use crate::key::ComposeKey;
use crate::project::ComposeProject;
use crate::remarks::RemarkLog;
use crate::{ComposeApplication, ComposeError};

const NAME_VARIABLE: &str = "COMPOSE_PROJECT_NAME";

/// Returns the Compose file of a directory and its override file, as far as they exist.
pub fn default_files(directory: &Path) -> Vec<PathBuf> {
    let first = |infix: &str| {
        let names = ["compose", "docker-compose"]
            .map(|stem| ["yaml", "yml"].map(|end| format!("{stem}{infix}.{end}")));
        names.iter().flatten().map(|name| directory.join(name)).find(|path| path.is_file())
    };
    let Some(main) = first("") else { return Vec::new() };
    std::iter::once(main).chain(first(".override")).collect()
}

/// Everything that the user has chosen about a project.
#[derive(Clone, Default)]
pub struct ComposeSources {
    /// The absolute directory of the project, which is that of its first file.
    pub directory: PathBuf,
    /// The Compose files. Each one overrides those before it.
    pub files: Vec<PathBuf>,
    /// The environment of the command, and the variables of its flags.
    pub variables: BTreeMap<String, String>,
    /// The files of further variables. Default: `.env`.
    pub env_files: Vec<PathBuf>,
    /// The profiles to enable. Default: those in `COMPOSE_PROFILES`.
    pub profiles: Vec<String>,
    /// The name of the application, if it replaces that of the project.
    pub name: Option<String>,
}

impl ComposeSources {
    /// Reads the project, and translates it.
    ///
    /// # Errors
    /// All problems of the files.
    pub fn load(&self) -> Result<ComposeApplication, ComposeError> {
        let log = RemarkLog::default();
        let translated = self.with_project(&log, |project, name| project.translate(name));
        let Some(mut translated) = translated.filter(|_| log.problem_count() == 0) else {
            return Err(log.into_error());
        };
        translated.application.notes = log.warnings().iter().map(ToString::to_string).collect();
        Ok(translated)
    }

    /// Returns an application with only its name and its team, also if its services lack variables or files.
    ///
    /// # Errors
    /// A file cannot be read, or the name or the team lacks a required variable.
    pub fn identity(&self) -> Result<Application, ComposeError> {
        let log = RemarkLog::default();
        let context = self.context(&log);
        // With a default in place of the intended name, `meseta down` would remove another application.
        if log.problem_count() > 0 {
            return Err(log.into_error());
        }
        self.find_identity(&context, &log).ok_or_else(|| log.into_error())
    }

    /// Returns the names of the services in the enabled profiles, also if they lack variables.
    ///
    /// # Errors
    /// A file cannot be read, or has no such service.
    pub fn service_names(&self) -> Result<Vec<String>, ComposeError> {
        let log = RemarkLog::default();
        let names = self
            .with_project(&log, |project, _| project.services.keys().copied().map(str::to_owned).collect());
        names.ok_or_else(|| log.into_error())
    }

    /// Returns the files that the variable `COMPOSE_FILE` names.
    ///
    /// # Errors
    /// A file of variables is invalid.
    pub fn files_of_variable(&self) -> Result<Vec<PathBuf>, ComposeError> {
        let log = RemarkLog::default();
        let variables = self.context(&log).variables;
        if log.problem_count() > 0 {
            return Err(log.into_error());
        }
        let names = variables.get("COMPOSE_FILE").into_iter().flat_map(|names| names.split_terminator(':'));
        Ok(names.map(|name| self.directory.join(name)).collect())
    }

    fn context(&self, log: &RemarkLog) -> ComposeFile {
        let directory = without_dots(&self.directory);
        let variables = Rc::new(project_variables(&directory, &self.env_files, &self.variables, log));
        ComposeFile { path: self.files.first().cloned().unwrap_or_default(), directory, variables }
    }

    fn find_identity(&self, context: &ComposeFile, log: &RemarkLog) -> Option<Application> {
        let mut name = context.directory.file_name().unwrap_or_default().to_string_lossy().to_lowercase();
        let mut team = None;
        for path in &self.files {
            let file = ComposeFile { path: path.clone(), ..context.clone() };
            let tree = ProjectReader { log, depth: 0 }.read_file(file)?;
            let root = ComposeKey::new(&tree, "", log);
            if (self.name.is_none() && root.get("name").lacks_variable())
                || root.get("x-meseta").get("team").lacks_variable()
            {
                return None;
            }
            name = root.get("name").text().map_or(name, str::to_lowercase);
            if root.get("x-meseta").get("team").is_used() {
                team = Some(root.get("x-meseta").get("team").parse()?);
            }
        }
        name.retain(|letter| letter.is_ascii_alphanumeric() || "-_".contains(letter));
        let of_variable = context.variables.get(NAME_VARIABLE).filter(|name| !name.is_empty());
        let chosen = self.name.as_ref().or(of_variable).map(String::as_str);
        let name = chosen.unwrap_or(name.trim_start_matches(['-', '_'])).to_owned();
        Some(Application { name, team, ..Application::default() })
    }

    /// Reads the files, and passes the project and its name to a function.
    fn with_project<T>(
        &self,
        log: &RemarkLog,
        read: impl FnOnce(&ComposeProject<'_>, String) -> T,
    ) -> Option<T> {
        let mut context = self.context(log);
        // The files can use the name as a variable, so they are read twice. The second pass reports their problems.
        let name = self.find_identity(&context, &RemarkLog::default()).unwrap_or_default().name;
        Rc::make_mut(&mut context.variables).insert(NAME_VARIABLE.to_owned(), name.clone());
        let tree = ProjectReader { log, depth: 0 }.read(&self.files, &context)?;
        let mut profiles: BTreeSet<&str> = self.profiles.iter().map(String::as_str).collect();
        if let Some(listed) = context.variables.get("COMPOSE_PROFILES").filter(|_| profiles.is_empty()) {
            profiles.extend(listed.split_terminator(',').map(str::trim));
        }
        let project = ComposeProject::new(ComposeKey::new(&tree, "", log), &profiles)?;
        Some(read(&project, name))
    }
}
