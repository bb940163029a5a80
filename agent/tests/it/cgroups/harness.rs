//! Test harness: a containerizer with cgroup isolators.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::time::Duration;

use agent::core::{ContainerEnd, ContainerSpec, Found};
use containerizer::isolation::cgroups::CgroupSettings;
use containerizer::{
    ContainerEvent, Containerizer, LauncherKind, Meter, ProcessConfig, ProcessContainerizer, Usage,
};
use protocol::{CommandInfo, ContainerId, ExecutorInfo, ResourceLimits};
use tokio::sync::mpsc::Receiver;

const LAUNCHER: &str = env!("CARGO_BIN_EXE_agent-launch");
/// Timeout for every wait. Only reached if something hangs.
const TIMEOUT: Duration = Duration::from_secs(180);
/// Interval between two polls.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

pub(super) struct CgroupHarness {
    directory: tempfile::TempDir,
    pub(super) containerizer: ProcessContainerizer,
    events: Receiver<ContainerEvent>,
    root: String,
}

impl CgroupHarness {
    /// Panics if this host does not support the isolators.
    pub(super) fn new(isolation: &str, settings: CgroupSettings) -> Self {
        let directory = tempfile::tempdir().unwrap();
        fs::set_permissions(directory.path(), fs::Permissions::from_mode(0o755)).unwrap();
        Self::within(directory, isolation, settings)
    }

    fn within(directory: tempfile::TempDir, isolation: &str, settings: CgroupSettings) -> Self {
        let name = directory.path().file_name().unwrap().to_string_lossy();
        let root = format!("meseta-test-{}", name.trim_start_matches('.'));
        let mut config = ProcessConfig::new(directory.path().join("work")).unwrap();
        config.launcher = vec![LAUNCHER.into()];
        config.kind = LauncherKind::Cgroup;
        config.cgroups_root.clone_from(&root);
        config.isolation = isolation.to_owned();
        config.settings.cgroups = settings;
        match crate::containers::spawn_containerizer(config) {
            Ok((containerizer, events)) => Self { directory, containerizer, events, root },
            Err(error) => {
                remove(&root);
                panic!("this host does not support {isolation}: {error}");
            }
        }
    }

    /// Starts a container that runs a script. Returns its ID and that of its main process.
    pub(super) async fn start(&mut self, name: &str, resources: &str, script: &str) -> (ContainerId, u32) {
        self.start_with_limits(name, resources, ResourceLimits::default(), script).await
    }

    /// Starts a container that may use more than its resources.
    pub(super) async fn start_with_limits(
        &mut self,
        name: &str,
        resources: &str,
        limits: ResourceLimits,
        script: &str,
    ) -> (ContainerId, u32) {
        let id = ContainerId::from(format!("{}-{name}", self.root).as_str());
        self.containerizer.launch(ContainerSpec {
            container_id: id.clone(),
            framework_id: "F".into(),
            team: Default::default(),
            environment: Vec::new(),
            executor: ExecutorInfo::new("e", CommandInfo::shell(script)),
            command_executor: false,
            needs: Box::default(),
            gpus: None,
            command_paths: Vec::new(),
            job_owner: None,
            sandbox: self.sandbox(&id).strip_prefix(self.directory.path().join("work")).unwrap().to_owned(),
            user: None,
            resources: resources.parse().unwrap(),
            limits,
            container: None,
        });
        match self.event().await {
            ContainerEvent::Launched { container_id, result } if container_id == id => (id, result.unwrap()),
            other => panic!("{other:?}"),
        }
    }

    /// Stops the agent without killing its containers. Returns its files.
    pub(super) fn into_directory(self) -> tempfile::TempDir {
        self.directory
    }

    /// Starts the agent again with other settings, and recovers these containers.
    pub(super) async fn restart(
        directory: tempfile::TempDir,
        isolation: &str,
        settings: CgroupSettings,
        containers: Vec<ContainerId>,
    ) -> (Self, BTreeMap<ContainerId, Found>) {
        let mut harness = Self::within(directory, isolation, settings);
        harness.containerizer.recover(containers, false);
        match harness.event().await {
            ContainerEvent::Recovered { containers } => (harness, containers),
            other => panic!("{other:?}"),
        }
    }

    async fn event(&mut self) -> ContainerEvent {
        let event = tokio::time::timeout(TIMEOUT, self.events.recv()).await;
        event.expect("no event in time").expect("the containerizer has stopped")
    }

    /// Waits for the exit of a container, which must be the next event.
    pub(super) async fn exit(&mut self, id: &ContainerId) -> ContainerEnd {
        match self.event().await {
            ContainerEvent::Exited { container_id, end } if container_id == *id => end,
            other => panic!("{other:?}"),
        }
    }

    pub(super) async fn destroy(&mut self, id: &ContainerId) -> ContainerEnd {
        self.containerizer.destroy(id);
        let end = self.exit(id).await;
        assert_eq!((&end.message, &end.limitation), (&None, &None), "{id}");
        end
    }

    pub(super) fn sandbox(&self, id: &ContainerId) -> PathBuf {
        self.directory.path().join("work/executors/e/runs").join(id.as_str())
    }

    pub(super) fn stdout(&self, id: &ContainerId) -> String {
        fs::read_to_string(self.sandbox(id).join("stdout")).unwrap_or_default()
    }

    /// Returns the content of the first of these files that a container's cgroups have, in any hierarchy.
    pub(super) fn read_cgroup_file(&self, id: &ContainerId, files: &[&str]) -> String {
        let own =
            directories(&self.root).into_iter().flat_map(|path| fs::read_dir(path).into_iter().flatten());
        let mut groups = own.flatten().map(|own| own.path().join(id.as_str())).filter(|path| path.is_dir());
        let found =
            groups.find_map(|path| files.iter().find_map(|file| fs::read_to_string(path.join(file)).ok()));
        found.unwrap_or_else(|| panic!("{id} has none of {files:?}")).trim_end().to_owned()
    }

    /// Returns the files in this test's cgroups that this process has open.
    pub(super) fn open(&self) -> Vec<PathBuf> {
        let files = fs::read_dir("/proc/self/fd").unwrap().flatten();
        let targets = files.filter_map(|file| fs::read_link(file.path()).ok());
        targets.filter(|target| target.to_string_lossy().contains(&self.root)).collect()
    }

    pub(super) fn usage(&self, container: &(ContainerId, u32)) -> Usage {
        let meter = self.containerizer.meter().unwrap();
        let mut all = Meter::read(&*meter, std::slice::from_ref(container));
        all.remove(&container.0).unwrap_or_else(|| panic!("{} is measured", container.0))
    }

    /// Waits until the usage of a container satisfies a condition.
    pub(super) async fn wait_for_usage(
        &self,
        container: &(ContainerId, u32),
        condition: impl Fn(&Usage) -> bool,
    ) -> Usage {
        let polling = async {
            loop {
                let usage = self.usage(container);
                if condition(&usage) {
                    return usage;
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        match tokio::time::timeout(TIMEOUT, polling).await {
            Ok(usage) => usage,
            Err(_) => panic!("the usage of {} is still {:?}", container.0, self.usage(container)),
        }
    }

    /// Waits until a container has written a line.
    pub(super) async fn wait_for_line(&self, id: &ContainerId, line: &str) {
        let polling = async {
            while !self.stdout(id).lines().any(|one| one == line) {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        if tokio::time::timeout(TIMEOUT, polling).await.is_err() {
            panic!("no '{line}' in {:?}", self.stdout(id));
        }
    }

    /// Stops the containerizer, and checks that no hierarchy has a cgroup of a container left.
    pub(super) fn close(self) {
        let Self { directory, containerizer, events, root } = self;
        drop((containerizer, events, directory));
        let remaining: Vec<PathBuf> = directories(&root)
            .into_iter()
            .flat_map(|path| fs::read_dir(path).into_iter().flatten().flatten())
            .flat_map(|own| fs::read_dir(own.path()).into_iter().flatten().flatten())
            .filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()))
            .map(|entry| entry.path())
            .collect();
        remove(&root);
        assert_eq!(remaining, Vec::<PathBuf>::new());
    }
}

/// Returns the directories of a test in all hierarchies.
fn directories(root: &str) -> Vec<PathBuf> {
    let mounts = fs::read_to_string("/proc/self/mounts").unwrap();
    let groups =
        mounts.lines().filter(|line| line.split(' ').nth(2).is_some_and(|kind| kind.starts_with("cgroup")));
    groups.filter_map(|line| Some(PathBuf::from(line.split(' ').nth(1)?).join(root))).collect()
}

fn remove(root: &str) {
    for path in directories(root) {
        for own in fs::read_dir(&path).into_iter().flatten().flatten() {
            let _ = fs::remove_dir(own.path());
        }
        let _ = fs::remove_dir(path);
    }
}
