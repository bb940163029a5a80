//! Serves the sandboxes of executors as files. Each run has three paths, as in Mesos: its directory, the `latest` link
//! beside it, and `/frameworks/<framework>/executors/<executor>/runs/latest`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use access::launch::user_of;
use agent_base::host::sandbox_mounts;
use agent_base::output::layout::DIRECTORY;
use agent_base::reading;
use files::Files;
use libactor::sync::lock;
use protocol::setup::{PRIVATE_TMP_DIRECTORY, SCRATCH_DIRECTORY};
use protocol::{ContainerId, ExecutorId, FrameworkId, Owner, TaskSpec};
use serde::{Deserialize, Serialize};

use crate::core::{Agent, ContainerSpec, Executor, Framework};

/// Virtual path of the log file. Source: Mesos.
pub(super) const LOG_PATH: &str = "/slave/log";

/// The served sandboxes, and those that will be served.
#[derive(Debug)]
pub(crate) struct Sandboxes {
    files: Files,
    work_dir: PathBuf,
    /// `work_dir` without symbolic links.
    canonical_work_dir: PathBuf,
    runs: Mutex<Runs>,
}

/// The owner of a run of an executor, and so of its sandbox and its containers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RunOwner {
    pub(super) owner: Owner,
    /// The account that the executor or its framework names.
    pub(super) user: String,
    /// Whether only those who may use that account can read the output and the sandbox.
    #[serde(default)]
    pub(super) is_private: bool,
}

impl RunOwner {
    /// Reads the owner of a sandbox whose run the agent no longer lists. May block.
    pub(super) fn recorded_in(sandbox: &Path) -> Option<Self> {
        serde_json::from_slice(&reading::recorded_owner(sandbox)?).ok()
    }

    fn record_in(&self, sandbox: &Path) {
        let json = serde_json::to_vec(self).expect("an owner must have a JSON form");
        // A sandbox without a record belongs to the team `default` anyway.
        if let Err(error) = reading::record_owner(sandbox, &json)
            && !self.owner.team.is_default()
        {
            tracing::warn!(
                sandbox = %sandbox.display(),
                %error,
                "cannot record the owner of a sandbox; only administrators can read it once the agent forgets the task"
            );
        }
    }
}

#[derive(Debug, Default)]
struct Runs {
    /// The owners of the runs that the machine lists.
    owners: BTreeMap<ContainerId, RunOwner>,
    /// Executors whose newest run is not among `owners` yet.
    unassigned: Vec<(FrameworkId, ExecutorId)>,
    /// The newest run of each executor, kept as long as the agent has any run of the executor.
    latest: BTreeMap<(FrameworkId, ExecutorId), ContainerId>,
    /// Runs whose sandbox may not exist yet: its directory, and the three paths under which it will be served.
    launching: BTreeMap<ContainerId, (PathBuf, [String; 3])>,
}

/// Returns the served files: the log file for now; sandboxes are added as they are created.
pub(crate) fn files(log_file: Option<&Path>) -> Files {
    let files = Files::hiding(&[DIRECTORY, SCRATCH_DIRECTORY, PRIVATE_TMP_DIRECTORY])
        .with_redirects(sandbox_mounts::resolve);
    if let Some(log_file) = log_file
        && let Err(error) = files.attach(LOG_PATH, log_file)
    {
        tracing::warn!(%error, "cannot serve the log file");
    }
    files
}

impl Sandboxes {
    #[expect(clippy::disallowed_methods, reason = "these paths belong to the host's administrator")]
    pub(crate) fn new(files: Files, work_dir: PathBuf) -> Arc<Self> {
        // If the directory does not exist, there are no sandboxes to serve.
        let canonical_work_dir = work_dir.canonicalize().unwrap_or_else(|_| work_dir.clone());
        Arc::new(Self { files, work_dir, canonical_work_dir, runs: Mutex::default() })
    }

    /// Adds a run that is being launched. Its sandbox is served after the launch.
    pub(crate) fn launch(&self, spec: &ContainerSpec) {
        self.add(&spec.framework_id, &spec.executor.executor_id, &spec.container_id, &spec.sandbox);
    }

    /// Adds the runs of the previous agent process. They are served once their containers are recovered.
    pub(crate) fn recover(&self, agent: &Agent) {
        for (framework_id, framework) in agent.frameworks() {
            for (executor_id, executor) in &framework.executors {
                self.add(framework_id, executor_id, &executor.container_id, &executor.sandbox);
            }
        }
        self.assign_owners(agent);
    }

    /// Looks up the owners of the runs that were added since the last call.
    pub(crate) fn assign_owners(&self, agent: &Agent) {
        let mut runs = lock(&self.runs);
        for (framework_id, executor_id) in std::mem::take(&mut runs.unassigned) {
            let Some(framework) = agent.frameworks().get(&framework_id) else { continue };
            let Some(executor) = framework.executors.get(&executor_id) else { continue };
            let owner = Owner::of(&executor.info.labels, &framework.info);
            let user = user_of(executor.info.command.user.as_deref(), &framework.info.user).to_owned();
            let is_private = is_private(framework, executor);
            runs.owners.insert(executor.container_id.clone(), RunOwner { owner, user, is_private });
        }
    }

    /// Returns the owner of the run that a container belongs to.
    pub(super) fn owner(&self, container_id: &ContainerId) -> Option<RunOwner> {
        lock(&self.runs).owners.get(&container_id.root()).cloned()
    }

    /// Returns the owner of an executor's sandbox, given its real path.
    pub(super) fn owner_of_sandbox(&self, sandbox: &Path) -> Option<RunOwner> {
        lock(&self.runs).owners.get(&run_of(sandbox)).cloned()
    }

    fn add(
        &self,
        framework_id: &FrameworkId,
        executor_id: &ExecutorId,
        container_id: &ContainerId,
        sandbox: &Path,
    ) {
        let paths = self.virtual_paths(framework_id, executor_id, sandbox);
        let mut runs = lock(&self.runs);
        runs.unassigned.push((framework_id.clone(), executor_id.clone()));
        runs.latest.insert((framework_id.clone(), executor_id.clone()), container_id.clone());
        runs.launching.insert(container_id.clone(), (self.canonical_work_dir.join(sandbox), paths));
    }

    /// Returns the newest run of an executor.
    pub(crate) fn latest(&self, framework_id: &FrameworkId, executor_id: &ExecutorId) -> Option<ContainerId> {
        lock(&self.runs).latest.get(&(framework_id.clone(), executor_id.clone())).cloned()
    }

    /// Starts to serve a sandbox after its launch or recovery. `exists` means that the sandbox certainly exists;
    /// otherwise the file system is checked, which may block. The path contains no links, because only the agent writes
    /// to the directories above it.
    #[expect(clippy::disallowed_methods, reason = "only checks that a path exists, and opens nothing")]
    pub(crate) fn attach(&self, container_id: &ContainerId, exists: bool) {
        let Some((directory, paths)) = lock(&self.runs).launching.remove(container_id) else { return };
        if !exists && !directory.is_dir() {
            return tracing::debug!(%container_id, "the container has no sandbox to serve");
        }
        if let Some(owner) = self.owner(container_id) {
            let sandbox = directory.clone();
            drop(tokio::task::spawn_blocking(move || owner.record_in(&sandbox)));
        }
        for path in paths {
            if let Err(error) = self.files.attach_known(&path, directory.clone()) {
                tracing::debug!(%container_id, %error, "cannot serve the sandbox");
                return;
            }
        }
    }

    /// Stops serving a completed run. `last_run` means that the agent has no other run of this executor.
    pub(crate) fn detach(
        &self,
        framework_id: &FrameworkId,
        executor_id: &ExecutorId,
        sandbox: &Path,
        last_run: bool,
    ) {
        let [directory, latest, short] = self.virtual_paths(framework_id, executor_id, sandbox);
        self.files.detach(&directory);
        lock(&self.runs).owners.remove(&run_of(sandbox));
        if last_run {
            self.files.detach(&latest);
            self.files.detach(&short);
            lock(&self.runs).latest.remove(&(framework_id.clone(), executor_id.clone()));
        }
    }

    fn virtual_paths(
        &self,
        framework_id: &FrameworkId,
        executor_id: &ExecutorId,
        sandbox: &Path,
    ) -> [String; 3] {
        let directory = self.work_dir.join(sandbox);
        let latest = directory.with_file_name("latest");
        let short = format!("/frameworks/{framework_id}/executors/{executor_id}/runs/latest");
        [directory.to_string_lossy().into_owned(), latest.to_string_lossy().into_owned(), short]
    }
}

/// Reports whether the tasks of an executor are private. A built-in executor whose tasks are no longer known may have
/// had private ones.
fn is_private(framework: &Framework, executor: &Executor) -> bool {
    let waiting = executor.queued.iter().chain(&executor.delivered).flat_map(TaskSpec::containers);
    let active = framework.tasks.values().filter(|task| task.executor_id == executor.info.executor_id);
    let recorded =
        active.chain(executor.completed_tasks.iter().map(|task| &**task)).map(|task| &task.supervision);
    let first = waiting.map(|task| &task.supervision).chain(recorded).next();
    let is_built_in = executor.is_built_in();
    first.map_or(is_built_in, |supervision| supervision.is_private)
}

/// Returns the container after which a sandbox is named.
fn run_of(sandbox: &Path) -> ContainerId {
    sandbox.file_name().and_then(|name| name.to_str()).unwrap_or_default().into()
}

#[cfg(test)]
mod tests {
    use protocol::{CommandInfo, ExecutorInfo, Resources};

    use super::*;

    fn spec(run: &str) -> ContainerSpec {
        ContainerSpec {
            container_id: run.into(),
            framework_id: "F".into(),
            team: Default::default(),
            executor: ExecutorInfo::new("e", CommandInfo::shell("")),
            command_executor: false,
            needs: Box::default(),
            gpus: None,
            command_paths: Vec::new(),
            job_owner: None,
            sandbox: PathBuf::from("executors/e/runs").join(run),
            user: None,
            environment: Vec::new(),
            resources: Resources::new(),
            limits: Default::default(),
            container: None,
        }
    }

    #[test]
    fn latest_run_is_served_under_three_paths() {
        let work_dir = tempfile::tempdir().unwrap();
        let files = Files::new();
        let sandboxes = Sandboxes::new(files.clone(), work_dir.path().to_path_buf());
        let framework_id = "F".into();
        let executor_id = "e".into();
        let path = |run: &str| work_dir.path().join("executors/e/runs").join(run).display().to_string();
        for run in ["one", "two"] {
            let spec = spec(run);
            std::fs::create_dir_all(work_dir.path().join(&spec.sandbox)).unwrap();
            sandboxes.launch(&spec);
            sandboxes.attach(&spec.container_id, true);
            assert_eq!(sandboxes.latest(&framework_id, &executor_id), Some(run.into()));
        }
        let short = "/frameworks/F/executors/e/runs/latest".to_owned();
        let served = files.debug();
        assert_eq!(
            served.keys().cloned().collect::<Vec<_>>(),
            [short.clone(), path("latest"), path("one"), path("two")]
        );
        assert!(served[&short].ends_with("/two") && served[&path("latest")].ends_with("/two"));
        sandboxes.detach(&framework_id, &executor_id, &spec("one").sandbox, false);
        assert!(!files.debug().contains_key(&path("one")));
        sandboxes.detach(&framework_id, &executor_id, &spec("two").sandbox, true);
        assert!(files.debug().is_empty());
        assert_eq!(sandboxes.latest(&framework_id, &executor_id), None);
    }

    #[test]
    fn missing_sandbox_is_not_served() {
        let work_dir = tempfile::tempdir().unwrap();
        let files = Files::new();
        let sandboxes = Sandboxes::new(files.clone(), work_dir.path().to_path_buf());
        sandboxes.launch(&spec("one"));
        sandboxes.attach(&"one".into(), false);
        sandboxes.attach(&"unknown".into(), true);
        assert!(files.debug().is_empty());
    }
}
