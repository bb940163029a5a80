//! Tests of the process containerizer with real processes, for both values of `--launcher`.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use agent::core::{ContainerEnd, ContainerSpec};
use containerizer::interface::{ContainerKind, ContainerRequest};
use containerizer::plan::{ContainerReport, PreparationError};
use containerizer::{
    ContainerEvent, Containerizer, ContainerizerError, LauncherKind, ProcessConfig, ProcessContainerizer,
};
use libactor::{Node, NodeConfig};
use protocol::{CommandInfo, ContainerId, ExecutorInfo, Resources};
use tokio::sync::mpsc::Receiver;

const LAUNCHER: &str = env!("CARGO_BIN_EXE_agent-launch");
/// Timeout for every wait. Only reached if something hangs.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Binds a node to a free port of the loopback interface, which needs no waiting.
pub(crate) fn local_node() -> Node {
    let bind = pin!(Node::bind(NodeConfig::default()));
    let Poll::Ready(bound) = bind.poll(&mut Context::from_waker(Waker::noop())) else {
        panic!("the node waits")
    };
    bound.unwrap()
}

/// Creates a containerizer, and spawns its actors on a node of their own.
pub(crate) fn spawn_containerizer(
    config: ProcessConfig,
) -> Result<(ProcessContainerizer, Receiver<ContainerEvent>), ContainerizerError> {
    let (mut containerizer, events) = ProcessContainerizer::new(config)?;
    containerizer.spawn(&local_node(), "slave(1)").unwrap();
    Ok((containerizer, events))
}

pub(crate) struct TestContainerizer {
    pub(crate) directory: tempfile::TempDir,
    pub(crate) containerizer: ProcessContainerizer,
    pub(crate) events: Receiver<ContainerEvent>,
}

impl TestContainerizer {
    /// Panics if this host does not support the launcher.
    fn new(kind: LauncherKind) -> Self {
        Self::with(kind, |config| config.isolation = "posix/cpu,posix/mem".into())
    }

    /// Creates a containerizer with changed settings.
    pub(crate) fn with(kind: LauncherKind, set: impl FnOnce(&mut ProcessConfig)) -> Self {
        let directory = tempfile::tempdir().unwrap();
        fs::set_permissions(directory.path(), fs::Permissions::from_mode(0o755)).unwrap();
        let mut config = ProcessConfig::new(directory.path().join("work")).unwrap();
        config.launcher = vec![LAUNCHER.into()];
        config.kind = kind;
        config.cgroups_root = "meseta-test".into();
        // A PID namespace would end the processes that these tests expect the launcher to find.
        config.isolation = "auto,-namespaces/pid".into();
        set(&mut config);
        let (containerizer, events) = spawn_containerizer(config).unwrap();
        Self { directory, containerizer, events }
    }

    pub(crate) async fn event(&mut self) -> ContainerEvent {
        loop {
            let event = tokio::time::timeout(TIMEOUT, self.events.recv()).await;
            match event.expect("no event in time").expect("the containerizer has stopped") {
                ContainerEvent::ExecutorConnected { .. }
                | ContainerEvent::Reported(_, ContainerReport::Fault(_)) => {}
                event => return event,
            }
        }
    }

    pub(crate) async fn launched(&mut self) -> Result<u32, String> {
        match self.event().await {
            ContainerEvent::Launched { result, .. } => result.map_err(|error| error.message),
            other => panic!("{other:?}"),
        }
    }

    pub(crate) async fn exited(&mut self) -> i32 {
        match self.event().await {
            ContainerEvent::Exited { end, .. } => {
                let status = end.status.expect("an exit status");
                assert_eq!(end, ContainerEnd::with_status(status));
                status
            }
            other => panic!("{other:?}"),
        }
    }

    pub(crate) fn sandbox(&self, id: &str) -> PathBuf {
        self.directory.path().join("work/executors/e/runs").join(id)
    }

    /// Creates a named pipe to which a script writes when it is ready.
    pub(crate) fn ready_pipe(&self) -> PathBuf {
        let path = self.directory.path().join("ready");
        assert!(std::process::Command::new("mkfifo").arg(&path).status().unwrap().success());
        path
    }
}

pub(crate) async fn wait_ready(path: &Path) {
    let path = path.to_path_buf();
    let read = tokio::task::spawn_blocking(move || fs::read_to_string(path));
    let text = tokio::time::timeout(TIMEOUT, read).await.expect("not ready in time").unwrap().unwrap();
    assert_eq!(text, "ready\n");
}

pub(crate) fn spec(id: &str, command: CommandInfo) -> ContainerSpec {
    ContainerSpec {
        container_id: ContainerId::from(id),
        framework_id: "F".into(),
        team: Default::default(),
        environment: vec![("MESOS_CONTAINER_ID".into(), id.into()), ("COLOUR".into(), "red".into())],
        executor: ExecutorInfo::new("e", command),
        command_executor: false,
        needs: Box::default(),
        gpus: None,
        command_paths: Vec::new(),
        job_owner: None,
        sandbox: PathBuf::from("executors/e/runs").join(id),
        user: None,
        resources: Resources::new(),
        limits: Default::default(),
        container: None,
    }
}

/// Returns a container ID that no other test run on this host uses.
pub(crate) fn unique(name: &str) -> String {
    let directory = tempfile::tempdir().unwrap();
    format!("{name}-{}", directory.path().file_name().unwrap().to_string_lossy().trim_start_matches('.'))
}

/// Returns all processes whose environment has the ID of a container.
pub(crate) fn marked_processes(id: &str) -> Vec<String> {
    let mark = format!("MESOS_CONTAINER_ID={id}");
    let mut found = Vec::new();
    for entry in fs::read_dir("/proc").unwrap().flatten() {
        let environment = fs::read(entry.path().join("environ")).unwrap_or_default();
        if environment.split(|byte| *byte == 0).any(|one| one == mark.as_bytes()) {
            let line = fs::read_to_string(entry.path().join("cmdline")).unwrap_or_default();
            found.push(format!("{:?}: {}", entry.file_name(), line.replace('\0', " ")));
        }
    }
    found
}

fn both_launchers() -> impl Iterator<Item = TestContainerizer> {
    [LauncherKind::Cgroup, LauncherKind::Posix].into_iter().map(TestContainerizer::new)
}

#[libactor::test]
#[ignore = "system test: needs root and cgroups"]
async fn executor_runs_in_its_sandbox() {
    for mut containers in both_launchers() {
        let id = unique("plain");
        let script = "pwd; echo $COLOUR $MESOS_SANDBOX $HOME; echo to stderr >&2; read x || exit 3";
        containers.containerizer.launch(spec(&id, CommandInfo::shell(script)));
        assert!(containers.launched().await.is_ok());
        assert_eq!(containers.exited().await, 3);
        let sandbox = containers.sandbox(&id);
        let path = sandbox.display();
        let stdout = fs::read_to_string(sandbox.join("stdout")).unwrap();
        assert_eq!(stdout, format!("{path}\nred {path} {path}\n"));
        assert_eq!(fs::read_to_string(sandbox.join("stderr")).unwrap(), "to stderr\n");
        assert_eq!(fs::read_link(containers.sandbox("latest")).unwrap(), Path::new(&id));
    }
}

#[libactor::test]
#[ignore = "system test: needs root and cgroups"]
async fn argv_is_not_interpreted_by_a_shell() {
    for mut containers in both_launchers() {
        let id = unique("argv");
        containers.containerizer.launch(spec(&id, CommandInfo::argv("echo", ["echo", "$COLOUR", "a b"])));
        assert!(containers.launched().await.is_ok());
        assert_eq!(containers.exited().await, 0);
        assert_eq!(fs::read_to_string(containers.sandbox(&id).join("stdout")).unwrap(), "$COLOUR a b\n");
    }
}

/// The framework may refer to a script on the agent by its absolute path, or to one that was fetched into the
/// sandbox.
#[libactor::test]
#[ignore = "system test: needs root, cgroups and Python"]
async fn executor_can_be_a_script() {
    let output =
        std::process::Command::new("python3").args(["-c", "import sys; print(sys.executable)"]).output();
    let output = output.expect("python3 must be installed");
    let python = String::from_utf8_lossy(&output.stdout).trim().to_owned();
    let script = "import os, sys\nprint(os.environ['COLOUR'], os.getcwd() == os.environ['MESOS_SANDBOX'])\n\
                  print('complaint', file=sys.stderr)\nsys.exit(7)\n";
    for mut containers in both_launchers() {
        let absolute = containers.directory.path().join("executor.py");
        fs::write(&absolute, script).unwrap();
        let absolute = absolute.to_string_lossy().into_owned();
        for (name, command) in [
            ("shell", CommandInfo::shell(format!("exec {python} {absolute}"))),
            ("argv", CommandInfo::argv(python.clone(), ["python3".to_owned(), absolute])),
            ("own", CommandInfo::shell("exec ./executor.py")),
        ] {
            let id = unique(name);
            let sandbox = containers.sandbox(&id);
            fs::create_dir_all(&sandbox).unwrap();
            let own = sandbox.join("executor.py");
            fs::write(&own, format!("#!{python}\n{script}")).unwrap();
            fs::set_permissions(&own, fs::Permissions::from_mode(0o755)).unwrap();
            containers.containerizer.launch(spec(&id, command));
            assert!(containers.launched().await.is_ok());
            assert_eq!(containers.exited().await, 7, "{name}");
            assert_eq!(fs::read_to_string(sandbox.join("stdout")).unwrap(), "red True\n", "{name}");
            assert_eq!(fs::read_to_string(sandbox.join("stderr")).unwrap(), "complaint\n", "{name}");
        }
    }
}

#[libactor::test]
#[ignore = "system test: needs root and cgroups"]
async fn command_executor_continues_in_the_launcher() {
    for mut containers in both_launchers() {
        let id = unique("command");
        containers
            .containerizer
            .launch(ContainerSpec { command_executor: true, ..spec(&id, CommandInfo::shell("never")) });
        assert!(containers.launched().await.is_ok());
        assert_eq!(containers.exited().await, 2);
        let stderr = fs::read_to_string(containers.sandbox(&id).join("stderr")).unwrap();
        assert!(stderr.contains("no command executor"), "{stderr}");
    }
}

#[libactor::test]
#[ignore = "system test: needs root and cgroups"]
async fn usage_of_a_running_container_is_reported() {
    for kind in [LauncherKind::Cgroup, LauncherKind::Posix] {
        let mut containers = TestContainerizer::new(kind);
        // The fourth process is the supervisor, with a further thread for its logger.
        let processes = 4;
        let id = unique("usage");
        let ready = containers.ready_pipe();
        // Uses some CPU time, and starts three processes.
        let script = "i=0; while [ $i -lt 20000 ]; do i=$((i+1)); done; sleep 1000 & sleep 1000 & \
                      echo ready > $READY; wait";
        let mut spec = spec(&id, CommandInfo::shell(script));
        spec.environment.push(("READY".into(), ready.display().to_string()));
        containers.containerizer.launch(spec);
        let main = containers.launched().await.unwrap();
        wait_ready(&ready).await;
        let meter = containers.containerizer.meter().unwrap();
        let container_id = ContainerId::from(id.as_str());
        let unknown = (ContainerId::from("unknown"), i32::MAX as u32);
        let usage = meter.read(&[(container_id.clone(), main), unknown.clone()]);
        let [one] = usage.values().collect::<Vec<_>>()[..] else { panic!("{usage:?}") };
        assert_eq!((one.processes, one.threads), (processes, processes + 1), "{one:?}");
        assert!(one.cpus_user + one.cpus_system > Duration::ZERO, "{one:?}");
        assert!(one.mem_rss_bytes > 100_000, "{one:?}");
        containers.containerizer.destroy(&container_id);
        assert_eq!(containers.exited().await, 137);
        assert!(meter.read(&[(container_id, main), unknown]).is_empty());
    }
}

/// Forks twice, leaves the session, and ignores SIGTERM, as processes do to escape.
const DAEMON: &str = "setsid sh -c 'trap \"\" TERM HUP; (setsid sleep 1000 &); (sleep 1000 &); echo ready > $READY; \
                      while :; do sleep 1000; done' & ";

#[libactor::test]
#[ignore = "system test: needs root and cgroups"]
async fn destroy_leaves_no_orphans() {
    for mut containers in both_launchers() {
        let id = unique("destroy");
        let ready = containers.ready_pipe();
        let script = format!("trap '' TERM; ({DAEMON}) & while :; do sleep 1000; done");
        let command = CommandInfo::shell(script);
        let mut spec = spec(&id, command);
        spec.environment.push(("READY".into(), ready.display().to_string()));
        containers.containerizer.launch(spec);
        assert!(containers.launched().await.is_ok());
        wait_ready(&ready).await;
        // The last descendant may not have started yet.
        assert!(marked_processes(&id).len() >= 4, "{:?}", marked_processes(&id));
        containers.containerizer.destroy(&id.as_str().into());
        assert_eq!(containers.exited().await, 128 + 9);
        assert_eq!(marked_processes(&id), Vec::<String>::new());
    }
}

#[libactor::test]
#[ignore = "system test: needs root and cgroups"]
async fn orphans_of_an_executor_are_killed() {
    for mut containers in both_launchers() {
        let id = unique("leave");
        let ready = containers.ready_pipe();
        let mut spec = spec(&id, CommandInfo::shell(format!("({DAEMON}) & read x < $READY; exit 5")));
        spec.environment.push(("READY".into(), ready.display().to_string()));
        containers.containerizer.launch(spec);
        assert!(containers.launched().await.is_ok());
        assert_eq!(containers.exited().await, 5);
        assert_eq!(marked_processes(&id), Vec::<String>::new());
    }
}

#[libactor::test]
#[ignore = "system test: needs root and cgroups"]
async fn concurrent_launches_and_kills_all_finish() {
    for mut containers in both_launchers() {
        let ids: Vec<String> = (0..40).map(|number| unique(&format!("many{number}"))).collect();
        for id in &ids {
            containers.containerizer.launch(spec(id, CommandInfo::shell("(setsid sleep 1000 &); exit 0")));
        }
        for id in ids.iter().step_by(2) {
            containers.containerizer.destroy(&id.as_str().into());
        }
        let mut failed = 0;
        let mut started = 0;
        let mut exited = 0;
        while failed + exited < ids.len() {
            match containers.event().await {
                ContainerEvent::Launched { result: Ok(_), .. } => started += 1,
                ContainerEvent::Launched { result: Err(PreparationError { message, .. }), .. } => {
                    assert_eq!(message, "killed while it was being launched");
                    failed += 1;
                }
                ContainerEvent::Exited { .. } => exited += 1,
                other => panic!("{other:?}"),
            }
        }
        assert_eq!(started, exited);
        for id in &ids {
            assert_eq!(marked_processes(id), Vec::<String>::new());
        }
    }
}

#[libactor::test]
async fn descriptions_of_nested_containers_are_limited_for_each_team() {
    let mut test = TestContainerizer::new(LauncherKind::Posix);
    test.containerizer.recover(Vec::new(), false);
    assert!(matches!(test.event().await, ContainerEvent::Recovered { .. }));
    for team in ["red", "blue"] {
        let executor = spec(team, CommandInfo::shell("exec sleep 600"));
        test.containerizer.launch(ContainerSpec { team: team.parse().unwrap(), ..executor });
        test.launched().await.unwrap();
    }
    let api = test.containerizer.api().unwrap();
    // The download keeps a container in its launch.
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let value = format!("http://{}/file", silent.local_addr().unwrap());
    let uri = protocol::Uri { value, executable: false, extract: false, cache: false, output_file: None };
    let launch = |id: &str| {
        let launch = pin!(api.launch(ContainerRequest {
            id: id.into(),
            kind: ContainerKind::Nested,
            is_elevated: false,
            command: CommandInfo { uris: vec![uri.clone()], ..CommandInfo::shell("x".repeat(50 << 20)) },
            info: None,
            resources: Resources::new(),
            limits: Default::default(),
            member: None,
        }));
        launch.poll(&mut Context::from_waker(Waker::noop()))
    };
    assert!(launch("red.a").is_pending() && launch("red.b").is_pending());
    let Poll::Ready(Err(error)) = launch("red.c") else { panic!("the third container must be rejected") };
    assert!(error.to_string().contains("the team 'red'"), "{error}");
    assert!(launch("blue.a").is_pending());
    let first = api.find(&"red.a".into()).unwrap();
    first.signal(None).unwrap();
    first.ended().await;
    assert!(launch("red.c").is_pending());
    for team in ["red", "blue"] {
        test.containerizer.destroy(&team.into());
        test.exited().await;
    }
}

#[libactor::test]
#[ignore = "system test: needs root and cgroups"]
async fn launch_errors_name_the_cause() {
    for mut containers in both_launchers() {
        let argv = CommandInfo::argv("/no/such/program", Vec::<String>::new());
        containers.containerizer.launch(spec(&unique("program"), argv));
        let message = containers.launched().await.unwrap_err();
        assert!(message.contains("cannot execute '/no/such/program': No such file"), "{message}");

        let mut nobody = spec(&unique("user"), CommandInfo::shell("true"));
        nobody.user = Some("no-such-user".into());
        containers.containerizer.launch(nobody);
        assert_eq!(containers.launched().await.unwrap_err(), "there is no user 'no-such-user' on this agent");

        let mut outside = spec(&unique("path"), CommandInfo::shell("true"));
        outside.sandbox = "../outside".into();
        containers.containerizer.launch(outside);
        assert!(containers.launched().await.unwrap_err().contains("not a path below"));

        let work = containers.directory.path().join("work");
        fs::write(work.join("frameworks"), "").unwrap();
        let mut blocked = spec(&unique("blocked"), CommandInfo::shell("true"));
        blocked.sandbox = "frameworks/f/e".into();
        containers.containerizer.launch(blocked);
        assert!(containers.launched().await.unwrap_err().starts_with("cannot create the sandbox"));
    }
}

#[libactor::test]
async fn actors_are_listed_but_accept_no_message_from_other_nodes() {
    let directory = tempfile::tempdir().unwrap();
    let mut config = ProcessConfig::new(directory.path()).unwrap();
    config.launcher = vec![LAUNCHER.into()];
    config.kind = LauncherKind::Posix;
    config.isolation = "posix/cpu".into();
    config.fetcher.program = vec![env!("CARGO_BIN_EXE_agent-fetch").into()];
    let node = local_node();
    let (containerizer, events) = ProcessContainerizer::new(config).unwrap();
    let mut containers = TestContainerizer { directory, containerizer, events };
    containers.containerizer.spawn(&node, "slave(1)").unwrap();
    containers.containerizer.recover(Vec::new(), false);
    assert!(matches!(containers.event().await, ContainerEvent::Recovered { .. }));
    let mut command = CommandInfo::shell("test -f passwd");
    command.uris.push(crate::fetcher::uri("/etc/passwd"));
    containers.containerizer.launch(spec(&unique("actors"), command));
    containers.launched().await.unwrap();
    assert_eq!(containers.exited().await, 0);
    for name in ["slave(1)-containerizer", "slave(1)-fetcher", "slave(1)-image-store"] {
        crate::client::assert_local_actor_has_worked(&node, name).await;
    }
}

#[libactor::test]
async fn missing_launcher_is_reported() {
    let directory = tempfile::tempdir().unwrap();
    let mut config = ProcessConfig::new(directory.path()).unwrap();
    config.launcher = vec!["/no/such/launcher".into()];
    config.kind = LauncherKind::Posix;
    let (mut containerizer, mut events) = spawn_containerizer(config).unwrap();
    containerizer.launch(spec(&unique("launcher"), CommandInfo::shell("true")));
    let Some(ContainerEvent::Launched { result: Err(PreparationError { message, .. }), .. }) =
        events.recv().await
    else {
        panic!()
    };
    assert!(message.starts_with("cannot start the launcher '/no/such/launcher'"), "{message}");
}

#[libactor::test]
#[ignore = "system test: needs root and cgroups"]
async fn agent_of_root_runs_tasks_as_their_user() {
    for mut containers in both_launchers() {
        let id = unique("switch");
        let mut spec = spec(&id, CommandInfo::shell("id -un; touch mine; stat -c %U mine stdout ."));
        spec.user = Some("nobody".into());
        containers.containerizer.launch(spec);
        assert_eq!(containers.launched().await.map(|_| ()), Ok(()));
        assert_eq!(containers.exited().await, 0);
        let stdout = fs::read_to_string(containers.sandbox(&id).join("stdout")).unwrap();
        assert_eq!(stdout, "nobody\nnobody\nnobody\nnobody\n");
    }
}

/// The runtime of the first containerizer stops like a killed agent, which does not kill its containers.
#[test]
#[ignore = "system test: needs root and cgroups"]
fn restarted_agent_kills_containers_that_it_does_not_know() {
    for kind in [LauncherKind::Cgroup, LauncherKind::Posix] {
        let id = unique("left");
        let other_id = unique("other");
        let script = "trap '' TERM; (setsid sleep 1000 &); echo ready > \"$READY\"; sleep 1000";
        let (containers, other) = libactor::run(async {
            let mut containers = TestContainerizer::new(kind);
            let mut other = TestContainerizer::new(kind);
            for (containers, id) in [(&mut containers, &id), (&mut other, &other_id)] {
                let ready = containers.ready_pipe();
                let mut spec = spec(id, CommandInfo::shell(script));
                spec.environment.push(("READY".into(), ready.to_string_lossy().into_owned()));
                containers.containerizer.launch(spec);
                assert!(containers.launched().await.is_ok());
                wait_ready(&ready).await;
            }
            (containers, other)
        });
        assert!(!marked_processes(&id).is_empty());

        libactor::run(async {
            let mut config = ProcessConfig::new(containers.directory.path().join("work")).unwrap();
            config.launcher = vec![LAUNCHER.into()];
            config.kind = kind;
            config.cgroups_root = "meseta-test".into();
            let (mut containerizer, mut events) = spawn_containerizer(config).unwrap();
            containerizer.recover(Vec::new(), false);
            let recovered = tokio::time::timeout(TIMEOUT, events.recv()).await.unwrap();
            assert!(
                matches!(recovered, Some(ContainerEvent::Recovered { containers }) if containers.is_empty())
            );
            wait_until_removed(&id).await;
        });
        assert!(!marked_processes(&other_id).is_empty(), "containers of other agents survive");
        libactor::run(async {
            let mut config = ProcessConfig::new(other.directory.path().join("work")).unwrap();
            config.kind = kind;
            config.cgroups_root = "meseta-test".into();
            let (mut containerizer, mut events) = spawn_containerizer(config).unwrap();
            containerizer.recover(Vec::new(), false);
            let recovered = tokio::time::timeout(TIMEOUT, events.recv()).await.unwrap();
            assert!(
                matches!(recovered, Some(ContainerEvent::Recovered { containers }) if containers.is_empty())
            );
            wait_until_removed(&other_id).await;
        });
    }
}

/// Waits until a container has neither processes nor cgroups. The kernel removes them shortly after they were
/// killed.
async fn wait_until_removed(id: &str) {
    let root = Path::new("/sys/fs/cgroup/unified/meseta-test");
    let agents = || fs::read_dir(root).into_iter().flatten().flatten();
    let removed = async {
        while !marked_processes(id).is_empty() || agents().any(|agent| agent.path().join(id).exists()) {
            tokio::task::yield_now().await;
        }
    };
    let waited = tokio::time::timeout(TIMEOUT, removed).await;
    assert!(waited.is_ok(), "{:?}", marked_processes(id));
}
