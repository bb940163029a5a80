//! Tests with containers whose processes hide from the agent: they leave their session and their parents, and clear
//! their environment.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use agent::core::ContainerSpec;
use containerizer::{Containerizer, LauncherKind, ProcessConfig};
use protocol::CommandInfo;

use crate::containers::{TestContainerizer, spec, unique, wait_ready};
use crate::escapes::processes_of;

/// Timeout for processes to start. Only reached if something hangs.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Creates one containerizer for each method of tracking processes.
fn both_containerizers() -> impl Iterator<Item = TestContainerizer> {
    [LauncherKind::Cgroup, LauncherKind::Posix].into_iter().map(|kind| {
        TestContainerizer::with(kind, |config: &mut ProcessConfig| config.isolation = "posix/cpu".to_owned())
    })
}

/// Copies a program, so that the processes of a test are found whatever they do.
fn copy_of(program: &str, containers: &TestContainerizer) -> PathBuf {
    let copy = containers.directory.path().join(program.replace('/', "-"));
    fs::copy(program, &copy).unwrap();
    copy
}

async fn wait_for_processes(program: &Path) {
    let started = async {
        while processes_of(program).is_empty() {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(TIMEOUT, started).await.expect("the process does not start");
}

/// Launches a container whose script starts a process of `program`, then destroys it, and expects no survivor.
async fn assert_destroyed(mut containers: TestContainerizer, program: &Path, container: ContainerSpec) {
    let id = container.container_id.clone();
    containers.containerizer.launch(container);
    assert_eq!(containers.launched().await.map(drop), Ok(()));
    wait_for_processes(program).await;
    containers.containerizer.destroy(&id);
    assert_eq!(containers.exited().await, 137);
    assert_eq!(processes_of(program), Vec::<i32>::new());
}

#[libactor::test]
#[ignore = "system test: needs root and cgroups"]
async fn daemons_with_a_cleared_environment_are_killed() {
    for containers in both_containerizers() {
        let program = copy_of("/bin/sleep", &containers);
        let path = program.display();
        let script =
            format!("(env -i setsid sh -c '(setsid {path} 1000 &)' &); while :; do sleep 1000; done");
        assert_destroyed(containers, &program, spec(&unique("daemon"), CommandInfo::shell(script))).await;
    }
}

#[libactor::test]
#[ignore = "system test: needs root and cgroups"]
async fn daemons_end_with_an_executor_that_exits_by_itself() {
    for mut containers in both_containerizers() {
        let program = copy_of("/bin/sleep", &containers);
        let path = program.display();
        let script = format!(
            "(env -i setsid {path} 1000 &); until grep -qs {path} /proc/[0-9]*/cmdline; do :; done; exit 3"
        );
        containers.containerizer.launch(spec(&unique("daemon"), CommandInfo::shell(script)));
        assert_eq!(containers.launched().await.map(drop), Ok(()));
        assert_eq!(containers.exited().await, 3);
        assert_eq!(processes_of(&program), Vec::<i32>::new());
    }
}

/// Each process clears its environment, starts its successor and exits.
#[libactor::test]
#[ignore = "system test: needs root and cgroups"]
async fn short_lived_processes_with_a_cleared_environment_are_killed() {
    for containers in both_containerizers() {
        let shell = copy_of("/bin/sh", &containers);
        let runner = containers.directory.path().join("runner");
        fs::write(&runner, format!("#!{}\nenv -i setsid $0 &\nexit 0\n", shell.display())).unwrap();
        fs::set_permissions(&runner, fs::Permissions::from_mode(0o755)).unwrap();
        let script =
            format!("for i in 1 2 3 4; do ({} &); done; while :; do sleep 1000; done", runner.display());
        assert_destroyed(containers, &shell, spec(&unique("runner"), CommandInfo::shell(script))).await;
    }
}

/// Without the agent's privileges, a task cannot remove the process that adopts its orphans.
#[libactor::test]
#[ignore = "system test: needs root and cgroups"]
async fn daemons_of_a_task_that_kills_its_parents_are_killed() {
    for containers in both_containerizers() {
        let program = copy_of("/bin/sleep", &containers);
        let path = program.display();
        let script = format!(
            "kill -9 $PPID; (sh -c 'kill -9 $PPID; exec env -i setsid {path} 1000' &); while :; do sleep 1000; done"
        );
        let container = spec(&unique("parricide"), CommandInfo::shell(script));
        let container = ContainerSpec { user: Some("nobody".to_owned()), ..container };
        assert_destroyed(containers, &program, container).await;
    }
}

/// The tracer suppresses SIGSTOP, and a traced process stops once more before it exits.
#[libactor::test]
#[ignore = "system test: needs root and cgroups"]
async fn traced_processes_are_killed() {
    const PROGRAM: &str = "#include <signal.h>\n#include <sys/ptrace.h>\n#include <sys/wait.h>\n#include <unistd.h>\n\
        int main(void) { int s; pid_t p = fork(); if (!p) { ptrace(PTRACE_TRACEME, 0, 0, 0); raise(SIGSTOP); for (;;) pause(); }\n\
        waitpid(p, &s, 0); ptrace(PTRACE_SETOPTIONS, p, 0, PTRACE_O_TRACEEXIT); ptrace(PTRACE_CONT, p, 0, 0);\n\
        for (;;) { if (waitpid(p, &s, 0) < 0) pause(); if (!WIFSTOPPED(s) || s >> 16) pause(); ptrace(PTRACE_CONT, p, 0, 0); } }\n";
    for containers in both_containerizers() {
        let program = containers.directory.path().join("tracer");
        let source = program.with_extension("c");
        fs::write(&source, PROGRAM).unwrap();
        let compiled = std::process::Command::new("cc").arg("-o").args([&program, &source]).status();
        assert!(compiled.unwrap().success());
        let script = format!("(env -i setsid {} &); while :; do sleep 1000; done", program.display());
        assert_destroyed(containers, &program, spec(&unique("traced"), CommandInfo::shell(script))).await;
    }
}

/// SIGKILL has no effect on a process as long as version 1 of cgroups has frozen it.
#[libactor::test]
#[ignore = "system test: needs root and the freezer of cgroup v1"]
async fn frozen_processes_are_killed() {
    let hierarchy = Path::new("/sys/fs/cgroup/freezer");
    for mut containers in both_containerizers() {
        let program = copy_of("/bin/sleep", &containers);
        let id = unique("frozen");
        let cgroup = hierarchy.join(&id);
        fs::create_dir(&cgroup).expect("the freezer of cgroup v1 must be mounted");
        let ready = containers.ready_pipe();
        let path = program.display();
        let group = cgroup.display();
        let ready_path = ready.display();
        let script = format!(
            "(setsid {path} 1000 & echo $! > {group}/cgroup.procs); echo FROZEN > {group}/freezer.state; \
             until grep -q FROZEN {group}/freezer.state; do :; done; echo ready > {ready_path}; while :; do sleep 1000; done"
        );
        containers.containerizer.launch(spec(&id, CommandInfo::shell(script)));
        assert_eq!(containers.launched().await.map(drop), Ok(()));
        wait_ready(&ready).await;
        containers.containerizer.destroy(&id.as_str().into());
        assert_eq!(containers.exited().await, 137);
        assert_eq!(processes_of(&program), Vec::<i32>::new());
        fs::remove_dir(&cgroup).unwrap();
    }
}
