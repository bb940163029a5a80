//! The directory, the files and the inherited variables of a job's command.
//!
//! With a shared file system, the command line records the current directory and the submitter's environment in the
//! job. An environment often contains passwords, so only the task receives it.
//!
//! The environment is a field of the request and not of `JobFile`, so no view of a job can show it. The scheduler
//! stores it by content in a table of its own (`jobs/core/src/admission/environments.rs`), and gives it to tasks as
//! secret variables. The command executor, which has only the rights of the task, enters the directory and opens the
//! job's output files.
//!
//! Clients apply the cluster's default workplace, because only they have the directory. The scheduler chooses the
//! default CPUs and memory (`jobs/core/src/placement/fair_size.rs`), because only it has the agents.

use std::collections::BTreeSet;

use api::job_file::{FilePattern, JobSpec, PatternField, PatternValues};
use api::jobs::is_cluster_variable;
use protocol::interactive::SessionStart;
use protocol::setup::{OutputFile, SCRIPT_PREFIX, TaskSetup, WriteMode};
use protocol::{Command, CommandInfo, SecretText, SecretVariable, TaskInfo};

use super::TaskContext;

/// Reports whether the executor prepares a job's command, instead of a shell. Agents of Mesos get no such jobs.
pub(super) fn has_setup(spec: &JobSpec) -> bool {
    let has_files = spec
        .streams()
        .is_some_and(|files| files.stdin.is_some() || files.stdout.is_some() || files.stderr.is_some());
    spec.task.is_shared() || spec.task.has_piped_input() || has_files || spec.steps().is_some()
}

/// Returns the working directory on the host that the executor enters, so that a missing one fails the launch.
pub(crate) fn host_directory(spec: &JobSpec) -> Option<&String> {
    let task = &spec.task;
    let is_plain = task.docker.is_none() && task.sidecars.is_empty();
    let is_entered = task.is_shared() || (task.image.is_none() && (has_setup(spec) || is_plain));
    task.cwd.as_ref().filter(|directory| is_entered && directory.starts_with('/'))
}

/// Reports whether several tasks of a job can get the same path from a pattern. Agents may share a host name.
fn is_common(pattern: &FilePattern, spec: &JobSpec) -> bool {
    let has_any = |fields: &[PatternField]| fields.iter().any(|field| pattern.contains(*field));
    let separates_elements = has_any(&[PatternField::Job, PatternField::JobAndStep, PatternField::Index]);
    let separates_ranks = spec.steps().is_some() || has_any(&[PatternField::Node, PatternField::Task]);
    (spec.elements() > 1 && !separates_elements) || (spec.members() > 1 && !separates_ranks)
}

/// Lets a command find the job's scripts in the sandbox, whatever its working directory is.
fn locate_scripts(command: &mut Command, spec: &JobSpec) {
    let Command::Argv { path, arguments } = command else { return };
    for word in arguments.iter_mut().chain([path]) {
        if let Some(name) = word.strip_prefix("./").filter(|name| spec.task.scripts.contains_key(*name)) {
            *word = format!("{SCRIPT_PREFIX}{name}");
        }
    }
}

impl TaskContext<'_> {
    /// Adds the setup and the submitter's variables to a task that has all its other variables.
    pub(super) fn add_workplace(&self, task: &mut TaskInfo) {
        let spec = &self.version.spec;
        if !has_setup(spec) {
            // The shell enters the directory too, because an agent of Mesos does not receive the setup.
            task.execution.setup = host_directory(spec).map(|directory| {
                Box::new(TaskSetup { directory: Some(directory.clone()), ..TaskSetup::default() })
            });
            return;
        }
        let Some(command) = task.command.as_mut() else { return };
        locate_scripts(&mut command.command, spec);
        if spec.task.is_shared() {
            self.inherit_variables(command);
        }
        let setup = self.setup();
        task.needs.session_start = SessionStart { directory: setup.directory.clone(), umask: setup.umask };
        task.needs.primary_group = self.version.environment.as_ref().and_then(|one| one.group);
        task.execution.setup = Some(Box::new(setup));
    }

    fn setup(&self) -> TaskSetup {
        let spec = &self.version.spec;
        let directory = match &spec.task.cwd {
            // The containerizer enters the directory of an image.
            Some(_) if spec.task.image.is_some() => None,
            Some(directory) => Some(directory.clone()),
            None => (!spec.task.scripts.is_empty()).then(|| ".".to_owned()),
        };
        let mut setup = TaskSetup {
            scripts: spec.task.scripts.clone(),
            directory,
            has_client_input: spec.task.has_piped_input() && spec.rank(self.task.position) == 0,
            has_real_home: spec.task.is_shared(),
            umask: self.version.environment.as_ref().and_then(|environment| environment.umask),
            ..TaskSetup::default()
        };
        let runs_command = spec.steps().is_none() || spec.rank(self.task.position) == 0;
        if let Some(streams) = spec.streams().filter(|_| runs_command) {
            let file = |pattern: &FilePattern| self.output_file(pattern);
            setup.stdin = streams.stdin.as_ref().map(|pattern| pattern.expand(&self.pattern_values()));
            setup.stdout = streams.stdout.as_deref().map(file);
            setup.stderr = streams.stderr.as_deref().or(streams.stdout.as_deref()).map(file);
        }
        setup
    }

    /// Reports whether this run retains the content of its output files.
    pub(super) fn appends(&self) -> bool {
        let is_rerun = self.restarts > 0;
        self.version.spec.streams().map_or(is_rerun, |files| files.append || (is_rerun && !files.truncate))
    }

    fn output_file(&self, pattern: &FilePattern) -> OutputFile {
        let mode = if is_common(pattern, &self.version.spec) {
            WriteMode::Share
        } else if self.appends() {
            WriteMode::Append
        } else {
            WriteMode::Replace
        };
        OutputFile { path: pattern.expand(&self.pattern_values()), mode }
    }

    fn pattern_values(&self) -> PatternValues<'_> {
        let spec = &self.version.spec;
        let position = self.task.position;
        PatternValues {
            job: self.version.number_at(position),
            array_job: self.version.job_number,
            index: spec.array().map(|_| spec.index(position)),
            step: None,
            node: spec.rank(position),
            task: spec.rank(position),
            title: spec.title_or_name(),
            user: &spec.task.user,
            host: &self.task.host,
        }
    }

    /// Adds the submitter's variables as secrets, whose values masters and agents neither store nor show.
    fn inherit_variables(&self, command: &mut CommandInfo) {
        let inherited = || self.inherited.iter().flat_map(|part| &part.variables);
        let mut taken = BTreeSet::new();
        if let Some(account) = self.account().filter(|_| self.version.spec.task.image.is_none()) {
            if inherited().any(|(name, value)| name == "USER" && *value != account) {
                taken.insert("HOME".to_owned());
            }
            for name in ["USER", "LOGNAME"] {
                command.environment.0.insert(0, (name.to_owned(), account.clone()));
            }
        }
        taken.extend(command.environment.0.iter().map(|(name, _)| name.clone()));
        taken.extend(command.secrets.iter().map(|secret| secret.name.clone()));
        for (name, value) in
            inherited().filter(|(name, _)| !taken.contains(*name) && !is_cluster_variable(name))
        {
            command.secrets.push(SecretVariable {
                name: name.clone(),
                reference: None,
                value: Some(SecretText::new(value)),
            });
        }
    }
}
