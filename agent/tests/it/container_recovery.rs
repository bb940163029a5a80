//! Recovery of containers after the agent's process was killed. The containerizer runs in helper processes.

use std::collections::BTreeSet;
use std::fs;
use std::io::{BufRead, BufReader, Lines, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};

use agent::core::{ContainerSpec, Found};
use containerizer::{ContainerEvent, Containerizer, LauncherKind, ProcessConfig, ProcessContainerizer};
use protocol::{CommandInfo, ContainerId, ExecutorInfo, Resources};

use crate::escapes::processes_of;

/// Set in the environment of a helper process: work directory, launcher, isolators.
const PROCESS: &str = "MESETA_TEST_AGENT_PROCESS";
/// Prefix of the lines in which a helper process reports events, to tell them from the output of the test framework.
const EVENT: &str = "event: ";
/// Parent of all cgroups that these tests create.
const ROOT: &str = "meseta-test-recovery";

/// Not a test, but the helper process: executes the commands on its standard input and prints the events.
#[test]
#[ignore = "helper: the other tests of this file start it"]
#[allow(clippy::print_stdout, reason = "the parent process reads it")]
fn agent_process() {
    let settings = std::env::var(PROCESS).unwrap();
    let parts: Vec<&str> = settings.split('|').collect();
    let [work_dir, kind, isolation] = parts[..] else { panic!("{settings}") };
    libactor::run(async {
        let mut config = ProcessConfig::new(work_dir).unwrap();
        config.launcher = vec![env!("CARGO_BIN_EXE_agent-launch").into()];
        config.kind = if kind == "posix" { LauncherKind::Posix } else { LauncherKind::Cgroup };
        config.cgroups_root = ROOT.into();
        config.isolation = isolation.into();
        let (mut containerizer, mut events) = crate::containers::spawn_containerizer(config).unwrap();
        let (lines, mut commands) = tokio::sync::mpsc::channel::<String>(8);
        std::thread::spawn(move || {
            std::io::stdin().lines().map_while(Result::ok).all(|line| lines.blocking_send(line).is_ok())
        });
        loop {
            tokio::select! {
                line = commands.recv() => match line {
                    Some(line) => execute(&mut containerizer, &line),
                    None => return,
                },
                event = events.recv() => println!("\n{EVENT}{}", describe(event.unwrap())),
            }
        }
    });
}

fn execute(containerizer: &mut ProcessContainerizer, line: &str) {
    let mut words = line.splitn(3, ' ');
    match (words.next().unwrap(), words.next(), words.next()) {
        ("recover", ids, _) => {
            let ids = ids.unwrap_or_default().split(',').filter(|id| !id.is_empty());
            containerizer.recover(ids.map(ContainerId::from).collect(), false);
        }
        ("launch", Some(id), Some(script)) => containerizer.launch(ContainerSpec {
            container_id: id.into(),
            framework_id: "F".into(),
            team: Default::default(),
            environment: vec![("MESOS_CONTAINER_ID".into(), id.into())],
            executor: ExecutorInfo::new("e", CommandInfo::shell(script)),
            command_executor: false,
            needs: Box::default(),
            gpus: None,
            command_paths: Vec::new(),
            job_owner: None,
            sandbox: PathBuf::from("slaves/a/frameworks/F/executors/e/runs").join(id),
            user: None,
            resources: Resources::new(),
            limits: Default::default(),
            container: None,
        }),
        ("destroy", Some(id), _) => containerizer.destroy(&id.into()),
        _ => panic!("{line}"),
    }
}

fn describe(event: ContainerEvent) -> String {
    match event {
        ContainerEvent::ExecutorConnected { container_id, .. } => format!("piped {container_id}"),
        ContainerEvent::Launched { result, .. } => format!("launched {}", result.unwrap()),
        ContainerEvent::Exited { container_id, end } => {
            format!("exited {container_id} {:?} {:?} {:?}", end.status, end.message, end.limitation)
        }
        ContainerEvent::Recovered { containers } => {
            let describe = |(id, container): (ContainerId, Found)| match container {
                Found::Running(pid) => format!(" {id} running {pid}"),
                Found::Ended(end) => format!(" {id} exited {:?}", end.status),
            };
            format!("recovered{}", containers.into_iter().map(describe).collect::<String>())
        }
        ContainerEvent::Reported(..) => "reported".into(),
        ContainerEvent::Tried(_) => "tried".into(),
        ContainerEvent::Overdue(_) => "overdue".into(),
        ContainerEvent::GpuProblem(_) => "GPU problem".into(),
        ContainerEvent::Resources { .. } => "resources".into(),
    }
}

struct AgentProcess {
    process: Child,
    input: ChildStdin,
    output: Lines<BufReader<ChildStdout>>,
}

impl AgentProcess {
    fn start(host: &TestHost) -> Self {
        let settings = format!("{}|{}|{}", host.work_dir().display(), host.kind, host.isolation);
        let mut process = Command::new(std::env::current_exe().unwrap())
            .args(["--exact", "container_recovery::agent_process", "--ignored", "--nocapture"])
            .env(PROCESS, settings)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let input = process.stdin.take().unwrap();
        let output = BufReader::new(process.stdout.take().unwrap()).lines();
        Self { process, input, output }
    }

    fn send(&mut self, line: &str) {
        writeln!(self.input, "{line}").unwrap();
    }

    /// Waits for the next event. The test framework's timeout ends a hang.
    fn next_event(&mut self) -> String {
        let event = self
            .output
            .by_ref()
            .map(Result::unwrap)
            .find_map(|line| Some(line.strip_prefix(EVENT)?.to_owned()));
        event.expect("the process is running")
    }

    fn launch(&mut self, id: &str, script: &str) -> String {
        self.send(&format!("launch {id} {script}"));
        let event = self.next_event();
        event.strip_prefix("launched ").unwrap_or_else(|| panic!("{event}")).to_owned()
    }

    /// Kills the process with SIGKILL.
    fn kill(mut self) {
        self.process.kill().unwrap();
        self.process.wait().unwrap();
    }
}

/// A work directory that successive agent processes share.
struct TestHost {
    directory: tempfile::TempDir,
    kind: &'static str,
    isolation: &'static str,
}

impl TestHost {
    fn new(kind: &'static str, isolation: &'static str) -> Self {
        let directory = tempfile::tempdir().unwrap();
        fs::set_permissions(directory.path(), fs::Permissions::from_mode(0o755)).unwrap();
        fs::create_dir(directory.path().join("work")).unwrap();
        Self { directory, kind, isolation }
    }

    fn work_dir(&self) -> PathBuf {
        self.directory.path().join("work")
    }

    fn pipe(&self, name: &str) -> PathBuf {
        let path = self.directory.path().join(name);
        assert!(Command::new("mkfifo").arg(&path).status().unwrap().success());
        path
    }

    /// Returns the containers that the containerizer has recorded.
    fn recorded_containers(&self) -> BTreeSet<String> {
        let mut recorded = BTreeSet::new();
        for line in fs::read_to_string(self.work_dir().join("run/containers")).unwrap().lines() {
            let line: serde_json::Value = serde_json::from_str(line).unwrap();
            let id = |value: &serde_json::Value| value.as_str().unwrap().to_owned();
            match (&line["container"], &line["removed"]) {
                (record, serde_json::Value::Null) => drop(recorded.insert(id(&record["container_id"]))),
                (_, removed) => drop(recorded.remove(&id(removed))),
            }
        }
        recorded
    }

    /// Checks that no process, record or mount is left.
    fn assert_clean(&self) {
        let work_dir = self.work_dir().display().to_string();
        let processes: Vec<String> = fs::read_dir("/proc")
            .unwrap()
            .flatten()
            .filter(|entry| {
                let environment = fs::read(entry.path().join("environ")).unwrap_or_default();
                let text = String::from_utf8_lossy(&environment);
                text.split('\0').any(|variable| variable.starts_with(&format!("MESOS_SANDBOX={work_dir}")))
            })
            .map(|entry| entry.file_name().to_string_lossy().into_owned())
            .collect();
        assert_eq!(processes, Vec::<String>::new());
        assert_eq!(self.recorded_containers(), BTreeSet::new());
        let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap();
        assert!(!mounts.contains(&work_dir), "{mounts}");
    }

    /// Returns the cgroups of a container in all hierarchies.
    fn cgroups_of(&self, id: &str) -> Vec<PathBuf> {
        let mut cgroups = Vec::new();
        for hierarchy in fs::read_dir("/sys/fs/cgroup").into_iter().flatten().flatten() {
            for agent in fs::read_dir(hierarchy.path().join(ROOT)).into_iter().flatten().flatten() {
                cgroups.extend(Some(agent.path().join(id)).filter(|path| path.exists()));
            }
        }
        cgroups
    }
}

fn unique(name: &str) -> String {
    let directory = tempfile::tempdir().unwrap();
    format!("{name}-{}", directory.path().file_name().unwrap().to_string_lossy().trim_start_matches('.'))
}

fn read_line(pipe: &Path) -> String {
    BufReader::new(fs::File::open(pipe).unwrap()).lines().next().unwrap().unwrap()
}

/// Launchers and isolators.
const COMBINATIONS: [(&str, &str); 4] = [
    ("linux", "posix/cpu,posix/mem"),
    ("posix", "posix/cpu,posix/mem"),
    ("linux", "auto,-namespaces/pid"),
    ("linux", "auto,namespaces/pid,namespaces/ipc"),
];

/// Returns a host for each combination of launcher and isolators.
fn hosts() -> impl Iterator<Item = TestHost> {
    COMBINATIONS.into_iter().map(|(kind, isolation)| TestHost::new(kind, isolation))
}

/// Checks the end of a container that an earlier agent process has started. Before Linux 6.15, its exit status is lost if
/// the host's init process reaps it first.
#[track_caller]
fn assert_recovered_exit(host: &TestHost, event: &str, id: &str, status: i32) {
    let release = fs::read_to_string("/proc/sys/kernel/osrelease").unwrap();
    let version: Vec<u32> = release.split(['.', '-']).take(2).map(|part| part.parse().unwrap()).collect();
    if version < vec![6, 15] && event == format!("exited {id} None None None") {
        return;
    }
    assert_eq!(event, format!("exited {id} Some({status}) None None"), "{} {}", host.kind, host.isolation);
}

#[test]
#[ignore = "system test: needs root and cgroups"]
fn containers_survive_a_killed_agent() {
    for host in hosts() {
        let id = unique("survivor");
        let ready = host.pipe("ready");
        let go = host.pipe("go");
        let script = format!("echo ready > {}; read x < {}; echo $x; exit 7", ready.display(), go.display());
        let mut first = AgentProcess::start(&host);
        first.send("recover");
        assert_eq!(first.next_event(), "recovered");
        let pid = first.launch(&id, &script);
        assert_eq!(read_line(&ready), "ready");
        first.kill();
        let mut second = AgentProcess::start(&host);
        second.send(&format!("recover {id},unknown"));
        let event = second.next_event();
        let mut parts = [format!("{id} running {pid}"), "unknown exited None".to_owned()];
        parts.sort();
        assert_eq!(event, format!("recovered {} {}", parts[0], parts[1]), "{} {}", host.kind, host.isolation);
        fs::write(&go, "continue\n").unwrap();
        assert_recovered_exit(&host, &second.next_event(), &id, 7);
        let sandbox = host.work_dir().join("slaves/a/frameworks/F/executors/e/runs").join(&id);
        assert_eq!(fs::read_to_string(sandbox.join("stdout")).unwrap(), "continue\n");
        host.assert_clean();
        assert_eq!(host.cgroups_of(&id), Vec::<PathBuf>::new());
        second.kill();
    }
}

#[test]
#[ignore = "system test: needs root and cgroups"]
fn recovered_containers_are_destroyed_with_all_processes() {
    for host in hosts() {
        let id = unique("recovered");
        let ready = host.pipe("ready");
        let script = format!(
            "trap '' TERM; setsid sh -c '(setsid sleep 1000 &); echo ready > {}; sleep 1000' & while :; do sleep 1000; done",
            ready.display()
        );
        let mut first = AgentProcess::start(&host);
        first.send("recover");
        first.next_event();
        let pid = first.launch(&id, &script);
        assert_eq!(read_line(&ready), "ready");
        first.kill();
        let mut second = AgentProcess::start(&host);
        second.send(&format!("recover {id}"));
        assert_eq!(second.next_event(), format!("recovered {id} running {pid}"));
        second.send(&format!("destroy {id}"));
        assert_recovered_exit(&host, &second.next_event(), &id, 137);
        host.assert_clean();
        assert_eq!(host.cgroups_of(&id), Vec::<PathBuf>::new());
        second.kill();
    }
}

/// Each process clears its environment, starts its successor in a new session and exits at once, and its parent is not
/// the agent.
#[test]
#[ignore = "system test: needs root and cgroups"]
fn processes_escaping_from_recovered_containers_are_killed() {
    // Without memory limits: processes that are reaped late would still be charged.
    for host in hosts().filter(|host| !host.isolation.contains("auto")) {
        let recovered = unique("recovered");
        let unknown = unique("unknown");
        let runner = host.directory.path().join("runner");
        // A copy, by which its processes are found.
        let shell = host.directory.path().join("shell");
        fs::copy("/bin/sh", &shell).unwrap();
        fs::write(&runner, format!("#!{}\nenv -i setsid $0 &\nexit 0\n", shell.display())).unwrap();
        fs::set_permissions(&runner, fs::Permissions::from_mode(0o755)).unwrap();
        let mut first = AgentProcess::start(&host);
        first.send("recover");
        first.next_event();
        let mut pids = Vec::new();
        for id in [&recovered, &unknown] {
            let ready = host.pipe(id);
            let script = format!(
                "for i in 1 2; do (setsid {} &); done; sleep 0.1; echo ready > {}; while :; do sleep 1000; done",
                runner.display(),
                ready.display()
            );
            pids.push(first.launch(id, &script));
            assert_eq!(read_line(&ready), "ready");
        }
        first.kill();
        let mut second = AgentProcess::start(&host);
        second.send(&format!("recover {recovered}"));
        assert_eq!(second.next_event(), format!("recovered {recovered} running {}", pids[0]));
        second.send(&format!("destroy {recovered}"));
        let event = second.next_event();
        assert_recovered_exit(&host, &event, &recovered, 137);
        host.assert_clean();
        assert_eq!(processes_of(&shell), Vec::<i32>::new());
        second.kill();
    }
}

#[test]
#[ignore = "system test: needs root and cgroups"]
fn exited_containers_are_reported_and_unknown_ones_destroyed() {
    for host in hosts() {
        let exited = unique("exited");
        let orphan = unique("orphan");
        let ready = host.pipe("ready");
        let go = host.pipe("go");
        let mut first = AgentProcess::start(&host);
        first.send("recover");
        first.next_event();
        let script = format!("(setsid sleep 1000 &); read x < {}; exit 3", go.display());
        let pid = first.launch(&exited, &script);
        first
            .launch(&orphan, &format!("(setsid sleep 1000 &); echo ready > {}; sleep 1000", ready.display()));
        assert_eq!(read_line(&ready), "ready");
        first.kill();
        fs::write(&go, "continue\n").unwrap();
        wait_for_exit(&pid);
        let mut second = AgentProcess::start(&host);
        second.send(&format!("recover {exited}"));
        assert_eq!(
            second.next_event(),
            format!("recovered {exited} exited None"),
            "{} {}",
            host.kind,
            host.isolation
        );
        host.assert_clean();
        for id in [&exited, &orphan] {
            assert_eq!(host.cgroups_of(id), Vec::<PathBuf>::new());
        }
        second.kill();
    }
}

/// Polls `/proc`, because the process is not a child of the test.
fn wait_for_exit(pid: &str) {
    for _ in 0..3_000 {
        let stat = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
        if stat.rsplit_once(") ").is_none_or(|(_, rest)| rest.starts_with(['Z', 'X'])) {
            return;
        }
        assert!(Command::new("sleep").arg("0.01").status().unwrap().success());
    }
    panic!("process {pid} does not exit");
}
