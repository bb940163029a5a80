//! Tests of processes that tasks and checks leave behind.

use executor::protocol::Carried;
use executor::protocol::wire::v1;

use super::*;

/// Starts orphans, and exits when all of them have been reaped: a zombie keeps its PID.
const ORPHANS: &str = r#"
    for number in 1 2 3 4 5 6 7 8 9 10; do
        sh -c '(sh -c "echo \$\$ >> pids" &)'
    done
    while [ "$(wc -l < pids)" -lt 10 ]; do sleep 0.01; done
    for pid in $(cat pids); do
        while kill -0 $pid 2> /dev/null; do sleep 0.01; done
    done
"#;

async fn reaps_orphans(agent: &mut Agent, mut executor: tokio::process::Child, sandbox: &tempfile::TempDir) {
    agent.launch(&format!("cd {}; {ORPHANS}", sandbox.path().display())).await;
    for state in [TaskState::Starting, TaskState::Running, TaskState::Finished] {
        assert_eq!(agent.update().await.state, state);
    }
    assert!(executor.wait().await.unwrap().success());
}

#[test]
fn orphans_are_reaped_while_the_task_runs() {
    run(async {
        let sandbox = tempfile::tempdir().unwrap();
        let mut agent = Agent::start().await;
        let executor = spawn_executor(&agent, "as_a_command_executor", "5secs");
        reaps_orphans(&mut agent, executor, &sandbox).await;
        agent.node.shutdown().await;
    });
}

/// Starts an executor as the init process of a PID namespace. `options` of `unshare` may mount its `/proc`.
fn as_init_process(agent: &Agent, options: &[&str]) -> tokio::process::Child {
    let mut command = tokio::process::Command::new("unshare");
    command.args(["--pid", "--fork", "--kill-child"]).args(options).arg(std::env::current_exe().unwrap());
    as_executor(command, agent, "as_a_command_executor", "5secs")
}

#[test]
#[ignore = "system test: needs root"]
fn an_init_process_reaps_orphans() {
    run(async {
        let sandbox = tempfile::tempdir().unwrap();
        let mut agent = Agent::start().await;
        let executor = as_init_process(&agent, &["--mount-proc"]);
        reaps_orphans(&mut agent, executor, &sandbox).await;
        agent.node.shutdown().await;
    });
}

#[test]
#[ignore = "system test: needs root"]
fn an_init_process_kills_all_processes_of_its_namespace() {
    for options in [&["--mount-proc"][..], &[]] {
        run(async {
            let mut agent = Agent::start().await;
            let mut executor = as_init_process(&agent, options);
            let sandbox = tempfile::tempdir().unwrap();
            let ready = sandbox.path().join("ready");
            let runaway = format!("trap \"\" TERM; echo > {}; sleep 1000", ready.display());
            let text = format!("trap '' TERM; (setsid sh -c '{runaway}' &); sleep 1000; sleep 1000");
            let pid = agent.launch(&text).await;
            for state in [TaskState::Starting, TaskState::Running] {
                assert_eq!(agent.update().await.state, state);
            }
            while !ready.exists() {
                tokio::task::yield_now().await;
            }
            let kill_policy = Some(KillPolicy::new(Some(Duration::from_millis(50))));
            agent.tell(&pid, ExecutorEvent::Kill { task_id: "t".into(), kill_policy });
            let status = agent.update().await;
            assert_eq!((status.state, status.exit_status), (TaskState::Killed, Some(137)));
            assert!(executor.wait().await.unwrap().success());
            agent.node.shutdown().await;
        });
    }
}

#[test]
fn descendants_of_a_finished_check_command_are_killed() {
    run(async {
        let sandbox = tempfile::tempdir().unwrap();
        let mut agent = Agent::start().await;
        let _executor = spawn_executor(&agent, "as_a_command_executor", "5secs");
        // The first process stays in the group, the second one leaves the session.
        let text = format!(
            "cd {}; sleep 1000 & echo $! >> pids; setsid sh -c 'echo $$ >> pids; exec sleep 1000' & \
             while [ \"$(wc -l < pids)\" -lt 2 ]; do sleep 0.01; done",
            sandbox.path().display()
        );
        let command = v1::CommandInfo { value: Some(text), ..Default::default() };
        let check = v1::CheckInfo {
            r#type: Some(v1::check_info::Type::Command.into()),
            command: Some(v1::check_info::Command { command }),
            delay_seconds: Some(0.0),
            interval_seconds: Some(1000.0),
            ..Default::default()
        };
        let details = v1::TaskInfo { check: Some(check), ..Default::default() };
        let mut task =
            TaskInfo::command("t", "a".into(), Resources::default(), CommandInfo::shell("exec sleep 1000"));
        task.details = Carried::new(&details);
        let pid = agent.launch_task(task).await;
        for reason in [None, None, Some(Reason::TaskCheckStatusUpdated)] {
            assert_eq!(agent.update().await.reason, reason);
        }
        for descendant in std::fs::read_to_string(sandbox.path().join("pids")).unwrap().lines() {
            let program = std::path::Path::new("/proc").join(descendant).join("exe");
            while program.exists() {
                tokio::task::yield_now().await;
            }
        }
        agent.tell(&pid, ExecutorEvent::Shutdown);
        assert_eq!(agent.update().await.state, TaskState::Killed);
        agent.node.shutdown().await;
    });
}
