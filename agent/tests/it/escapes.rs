//! Tests with containers that try not to terminate, or to reach the agent.

use std::ffi::OsStr;
use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use containerizer::{Containerizer, LauncherKind, ProcessConfig};
use linux::procfs::Stat;
use protocol::{CommandInfo, ContainerId};

use crate::containers::{TestContainerizer, marked_processes, spec, unique, wait_ready};

/// Creates one containerizer for each method of tracking processes, and one with PID namespaces.
fn all_containerizers() -> impl Iterator<Item = TestContainerizer> {
    let kinds = [
        (LauncherKind::Cgroup, "posix/cpu"),
        (LauncherKind::Posix, "posix/cpu"),
        (LauncherKind::Cgroup, "auto,namespaces/pid"),
    ];
    kinds.into_iter().map(|(kind, isolation)| {
        TestContainerizer::with(kind, |config: &mut ProcessConfig| config.isolation = isolation.to_owned())
    })
}

/// Launches a container that runs a script four times, each in its own session, and kills the container.
async fn kill_escaping(mut containers: TestContainerizer, runner: &str) {
    let id = unique("runaway");
    let ready = containers.ready_pipe();
    let path = containers.directory.path().join("runner");
    fs::write(&path, runner).unwrap();
    fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).unwrap();
    let path = path.display();
    let script = format!(
        "for i in 1 2 3 4; do (setsid {path} &); done; sleep 0.1; echo ready > {}; while :; do sleep 1000; done",
        ready.display()
    );
    containers.containerizer.launch(spec(&id, CommandInfo::shell(script)));
    assert!(containers.launched().await.is_ok());
    wait_ready(&ready).await;
    assert_ne!(marked_processes(&id), Vec::<String>::new());
    containers.containerizer.destroy(&id.as_str().into());
    assert_eq!(containers.exited().await, 137);
    assert_eq!(marked_processes(&id), Vec::<String>::new());
}

/// Each process starts its successor in a new session and exits, so that a process found in a scan no longer
/// exists when it is killed.
#[libactor::test]
#[ignore = "system test: needs root and cgroups"]
async fn processes_that_move_from_session_to_session_are_killed() {
    for containers in all_containerizers() {
        kill_escaping(containers, "#!/bin/sh\ntrap '' TERM HUP INT\nsetsid $0 &\nsleep 0.02\nexit 0\n").await;
    }
}

/// These processes exit faster than a scan of all processes takes.
#[libactor::test]
#[ignore = "system test: needs root and cgroups"]
async fn short_lived_processes_are_killed() {
    for containers in all_containerizers() {
        kill_escaping(containers, "#!/bin/sh\nsetsid $0 &\nexit 0\n").await;
    }
}

/// The name of a process can contain any bytes.
#[libactor::test]
#[ignore = "system test: needs root and cgroups"]
async fn processes_with_invalid_names_are_killed() {
    for mut containers in all_containerizers() {
        let id = unique("nameless");
        let ready = containers.ready_pipe();
        let program = containers.directory.path().join(OsStr::from_bytes(b"\xff) Z \xfe"));
        fs::copy("/bin/sleep", &program).unwrap();
        let script = format!(
            "program={}/\"$(printf '\\377) Z \\376')\"; \
             (setsid \"$program\" 1000 & until [ /proc/$!/exe -ef \"$program\" ]; do :; done); \
             echo ready > {}; while :; do sleep 1000; done",
            containers.directory.path().display(),
            ready.display()
        );
        containers.containerizer.launch(spec(&id, CommandInfo::shell(script)));
        assert!(containers.launched().await.is_ok());
        wait_ready(&ready).await;
        assert!(!processes_of(&program).is_empty());
        containers.containerizer.destroy(&id.as_str().into());
        assert_eq!(containers.exited().await, 137);
        assert_eq!(processes_of(&program), Vec::<i32>::new());
    }
}

/// The kernel reports such a process as a zombie, without an environment.
#[libactor::test]
#[ignore = "system test: needs root and cgroups"]
async fn process_whose_main_thread_has_exited_is_killed() {
    const PROGRAM: &str = "#include <pthread.h>\n#include <unistd.h>\n\
                           static void *rest(void *none) { for (;;) pause(); }\n\
                           int main(void) { pthread_t t; pthread_create(&t, 0, rest, 0); pthread_exit(0); }\n";
    for mut containers in all_containerizers() {
        let id = unique("headless");
        let ready = containers.ready_pipe();
        let directory = containers.directory.path().to_owned();
        fs::write(directory.join("headless.c"), PROGRAM).unwrap();
        let program = directory.join("headless");
        let compiled = std::process::Command::new("cc")
            .args(["-pthread", "-o"])
            .args([&program, &directory.join("headless.c")])
            .status();
        assert!(compiled.unwrap().success());
        let script = format!(
            "(setsid {} & echo $! > pid); until grep -q ') Z ' /proc/$(cat pid)/stat; do :; done; \
             cp pid {}; while :; do sleep 1000; done",
            program.display(),
            ready.display()
        );
        containers.containerizer.launch(spec(&id, CommandInfo::shell(script)));
        assert!(containers.launched().await.is_ok());
        let pid = tokio::task::spawn_blocking(move || fs::read_to_string(ready)).await.unwrap().unwrap();
        // In a PID namespace the process has another ID outside.
        let seen = Stat::read(pid.trim().parse().unwrap()).filter(|stat| stat.state == b'Z');
        containers.containerizer.destroy(&id.as_str().into());
        assert_eq!(containers.exited().await, 137);
        if let Some(seen) = seen {
            let survivor =
                Stat::read(seen.pid).filter(|stat| stat.start_time == seen.start_time && stat.is_alive());
            assert_eq!(survivor, None);
        }
    }
}

#[libactor::test]
#[ignore = "system test: needs root and cgroups"]
async fn container_that_writes_without_end_is_killed() {
    for mut containers in all_containerizers() {
        let id = unique("filler");
        let ready = containers.ready_pipe();
        // The size limit prevents that the test fills the disk.
        let script = format!(
            "trap '' PIPE TERM; ulimit -f 2000000; (yes | head -c 1000; echo ready > {}); exec yes",
            ready.display()
        );
        containers.containerizer.launch(spec(&id, CommandInfo::shell(script)));
        assert!(containers.launched().await.is_ok());
        wait_ready(&ready).await;
        containers.containerizer.destroy(&id.as_str().into());
        assert_eq!(containers.exited().await, 137);
        assert_eq!(marked_processes(&id), Vec::<String>::new());
        assert!(fs::metadata(containers.sandbox(&id).join("stdout")).unwrap().len() >= 1000);
    }
}

#[libactor::test]
#[ignore = "system test: needs root and cgroups"]
async fn container_inherits_no_descriptors_of_the_agent() {
    for mut containers in all_containerizers() {
        let id = unique("descriptors");
        // Lists all open files, except for the directory that the script itself reads.
        let script = "for fd in /proc/self/fd/*; do readlink $fd; done | grep -v '^/proc/'; grep -c . /proc/self/environ";
        containers.containerizer.launch(spec(&id, CommandInfo::shell(script)));
        assert!(containers.launched().await.is_ok());
        assert_eq!(containers.exited().await, 0);
        let sandbox = containers.sandbox(&id);
        let stdout = fs::read_to_string(sandbox.join("stdout")).unwrap();
        let open: Vec<&str> =
            stdout.lines().filter(|line| line.contains("socket") || line.contains("anon_inode")).collect();
        assert_eq!(open, Vec::<&str>::new());
        assert!(stdout.contains("/dev/null"), "{stdout}");
    }
}

/// Returns the processes that run a program.
pub(crate) fn processes_of(program: &Path) -> Vec<i32> {
    let entries = fs::read_dir("/proc").unwrap().flatten();
    entries
        .filter(|entry| fs::read_link(entry.path().join("exe")).is_ok_and(|exe| exe == program))
        .filter_map(|entry| entry.file_name().to_str()?.parse().ok())
        .collect()
}

fn signal(name: &str, pid: i32) {
    let status = std::process::Command::new("kill").args([format!("-{name}"), pid.to_string()]).status();
    assert!(status.unwrap().success());
}

#[libactor::test]
#[ignore = "system test: needs root and cgroups"]
async fn killed_launcher_is_restarted_and_exits_with_its_agent() {
    for kind in [LauncherKind::Cgroup, LauncherKind::Posix] {
        let mut program = PathBuf::new();
        let mut containers = TestContainerizer::with(kind, |config| {
            program = config.work_dir.with_file_name("launcher");
            fs::copy(&config.launcher[0], &program).unwrap();
            config.launcher = vec![program.clone().into_os_string()];
        });

        let [first] = processes_of(&program)[..] else { panic!("expected one launcher") };
        signal("KILL", first);
        for attempt in 0..3 {
            let id = unique(&format!("again{attempt}"));
            containers.containerizer.launch(spec(&id, CommandInfo::shell("exit 6")));
            assert_eq!(containers.launched().await.map(drop), Ok(()));
            assert_eq!(containers.exited().await, 6);
        }
        let [second] = processes_of(&program)[..] else { panic!("expected one launcher") };
        assert_ne!(first, second);
        let TestContainerizer { containerizer, directory, .. } = containers;
        drop(containerizer);
        let ended = async {
            while !processes_of(&program).is_empty() {
                tokio::task::yield_now().await;
            }
        };
        tokio::time::timeout(Duration::from_secs(30), ended).await.expect("it must exit with its agent");
        drop(directory);
    }
}

#[libactor::test]
#[ignore = "system test: needs root and cgroups"]
async fn launch_errors_in_a_pid_namespace_name_the_cause() {
    let isolated = |config: &mut ProcessConfig| config.isolation = "namespaces/pid".to_owned();
    let mut containers = TestContainerizer::with(LauncherKind::Cgroup, isolated);
    let id = unique("program");
    containers.containerizer.launch(spec(&id, CommandInfo::argv("/no/such/program", Vec::<String>::new())));
    let reason = containers.launched().await.unwrap_err();
    assert!(reason.contains("cannot execute '/no/such/program': No such file"), "{reason}");
    let id = ContainerId::from(unique("signal").as_str());
    containers.containerizer.launch(spec(id.as_str(), CommandInfo::shell("kill -SEGV $$")));
    assert!(containers.launched().await.is_ok());
    assert_eq!(containers.exited().await, 139, "the status of the executor, not of the init process");
}
