//! Sessions and terminals.

use protocol::wire::v1::tty_info::WindowSize;

use super::framework::HttpFramework;
use super::*;

#[test]
fn exec_has_the_environment_of_the_task_and_passes_streams_signals_and_status() {
    let cluster = PodCluster::start(&[]);
    cluster.shell(&format!("printf hidden-4711 | {PROGRAM} secret set db --master={}", cluster.address));
    let mut run = cluster.meseta(&[
        "run",
        "--name=t",
        "--env=A=1",
        "--env=B=2",
        "--secret_env=C=db",
        // Like a program that overwrites its environment, this one no longer shows the secret.
        "--command=touch mark; echo ready now; exec env -u C sleep 600",
    ]);
    run.wait_for("ready now");
    for via in ["--via=agent", "--via=master"] {
        let script = "cat; echo $A $B $C m*; echo problem >&2; exit 42";
        let (status, stdout, stderr) =
            cluster.meseta(&["exec", via, "--env=B=3", "t", "--", "sh", "-c", script]).wait();
        assert_eq!(
            (status.code(), stdout.concat(), stderr.concat()),
            (Some(42), "1 3 hidden-4711 mark".into(), "problem".into())
        );
        assert_eq!(cluster.meseta(&["exec", via, "t", "no-such-program"]).wait().0.code(), Some(127));
        assert_eq!(cluster.shell(&format!("seq 3 | $EXEC {via} -i t tac")), "3\n2\n1");
        assert_eq!(cluster.shell(&format!("yes | $EXEC {via} -i t -- head -1; echo $?")), "y\n0");
        assert_eq!(cluster.shell(&format!("$EXEC {via} t yes | head -1")), "y");

        let mut exec = cluster.meseta(&[
            "exec",
            via,
            "t",
            "--",
            "sh",
            "-c",
            "trap 'exit 5' TERM; echo up; sleep 600 & wait",
        ]);
        exec.wait_for("up");
        exec.signal(Signal::SIGTERM);
        assert_eq!(exec.wait().0.code(), Some(5));
    }
    assert_eq!(cluster.shell("grep -rl -D skip hidden-4711 ."), "");
}

#[test]
#[ignore = "system test: takes too long for every run"]
fn exec_quits_after_sigterm_although_its_command_ignores_it() {
    let cluster = PodCluster::start(&[]);
    let (_run, _task) = cluster.sleeper(&[]);
    let mut exec = cluster.meseta(&["exec", "-i", "p", "--", "sh", "-c", "trap '' TERM; echo up; sleep 600"]);
    exec.wait_for("up");
    exec.signal(Signal::SIGTERM);
    assert_eq!(exec.wait().0.code(), Some(143));
}

#[test]
#[ignore = "system test: takes too long for every run"]
fn hundred_megabytes_pass_in_order_at_the_pace_of_the_reader() {
    let cluster = PodCluster::start(&[]);
    let (_run, task) = cluster.sleeper(&[]);
    let _details =
        cluster.session(&child(&task, "details"), "head -c 100000000 /dev/zero; touch written", false);
    let script = "head -c 100000000 /dev/urandom > data; $EXEC --via=master -i p cat < data | cmp - data && echo equal";
    assert_eq!(cluster.shell(script), "equal");
    cluster.exec("p", "test ! -e written");
}

/// The outer session only provides the terminal in which a user would start the command.
#[test]
fn terminal_passes_its_size_and_control_keys_and_is_restored() {
    let cluster = PodCluster::start(&[]);
    let (_run, task) = cluster.sleeper(&[]);
    let id = child(&task, "window");
    let exec = format!("{PROGRAM} exec --master={} --via=master -it -e 'PS1=ready>' p sh", cluster.address);
    let mut screen = cluster.session(
        &id,
        &format!("old=$(stty -g); {exec}; echo status $?; [ $old = $(stty -g) ] && echo restored"),
        true,
    );
    screen.expect("ready>");
    cluster.press(&id, "sh -c 'sleep 600 & trap \"stty size; wait\" WINCH; stty size; wait'\r");
    screen.expect("24 80");
    assert_eq!(cluster.send(&id, &process_io::window_size(WindowSize { rows: 31, columns: 132 })), 200);
    screen.expect("31 132");
    cluster.press(&id, "\x1a");
    screen.expect("Stopped");
    cluster.press(&id, "kill -9 %1; cat -n\rline\r");
    screen.expect("1\tline");
    cluster.press(&id, "\x03");
    screen.expect("ready>");
    cluster.press(&id, "exit $?\r");
    screen.expect("status 130");
    screen.expect("restored");
}

#[test]
fn command_task_with_a_terminal_is_attached_detached_and_logged() {
    let cluster = PodCluster::start(&[]);
    let (_run, outer) = cluster.sleeper(&[]);
    let mut framework = HttpFramework::subscribe(&cluster);
    let mut task = framework.task("shell", "echo hello >/dev/tty; read a; echo got $a; read b; exit $b");
    task["container"] = json!({ "type": "MESOS", "tty_info": {} });
    framework.accept("LAUNCH", json!({ "task_infos": [task] }));
    framework.expect(1, "TASK_RUNNING");
    let container = cluster.running("shell");
    let id = child(&outer, "window");

    let attach = format!("{PROGRAM} task attach --master={} shell; echo status $?;", cluster.address);
    let mut screen = cluster.session(&id, &format!("{attach} read a; {attach}"), true);
    screen.expect("hello");
    cluster.press(&id, "one\r");
    screen.expect("got one");
    assert_eq!(cluster.send(&container, &process_io::heartbeat(TIMEOUT)), 409);
    cluster.press(&id, "\x10\x11");
    screen.expect("status 0");
    eventually(200, || cluster.send(&container, &process_io::heartbeat(TIMEOUT)));
    cluster.press(&id, "\r3\r");
    framework.expect(1, "TASK_FAILED");
    screen.expect("status 3");
    assert_eq!(cluster.meseta(&["logs", "shell"]).wait().1, ["hello", "one", "got one", "3"]);
}

#[test]
fn further_clients_follow_sessions_and_output_files() {
    let cluster = PodCluster::start(&[]);
    let (_run, task) = cluster.sleeper(&[]);
    let id = child(&task, "session");
    let owner = cluster.session(&id, "tee -a stderr", false);
    let attach =
        |id| RecordReader::new(cluster.open("ATTACH_CONTAINER_OUTPUT", json!({ "container_id": id })));
    let mut readers = [owner, attach(&id), attach(&task)];
    cluster.press(&id, "news");
    readers.iter_mut().for_each(|reader| reader.expect("news"));
    cluster.press(&id, "");
    assert_eq!(cluster.wait(&id)["exit_status"], 0);
}

#[test]
#[ignore = "system test: takes too long for every run"]
fn thousand_dropped_sessions_leave_nothing() {
    let mut cluster = PodCluster::start(&[]);
    let (_run, task) = cluster.sleeper(&[]);
    let agent = cluster.agent.as_ref().unwrap().id();
    let census = format!(
        "cat /proc/{agent}/task/*/children | wc -w; ls /proc/{agent}/fd | wc -l; ls agent/run/supervisors | wc -l; \
         find /sys/fs/cgroup -path '*{}*' -type d 2>/dev/null | wc -l",
        task["parent"]["value"].as_str().unwrap()
    );
    let count = |cluster: &PodCluster| -> Vec<usize> {
        cluster.shell(&census).lines().filter_map(|line| line.parse().ok()).collect()
    };
    let before = count(&cluster);
    for index in 0..1000 {
        if index == 900 {
            cluster.api = format!(
                "http://{}/meseta/v1/agents/containers?agent_id={}",
                cluster.address, cluster.agent_id
            );
        }
        let mut output = cluster.session(
            &child(&task, &format!("s{index}")),
            "setsid sleep 600 & echo up; exec cat",
            index % 2 == 0,
        );
        if index % 3 == 0 {
            output.expect("up");
        }
    }
    eventually(1, || cluster.processes().len());
    // `meseta run` may have connected since, to read the output.
    // With cgroup v1, the first reading of statistics also opens three counters of memory pressure.
    let counters = if std::path::Path::new("/sys/fs/cgroup/memory").exists() { 3 } else { 0 };
    let allowed = [before[0], before[1] + 2 + counters, before[2], before[3]];
    eventually(vec![0; 4], || {
        count(&cluster).iter().zip(allowed).map(|(now, most)| now.saturating_sub(most)).collect()
    });
}

#[test]
fn input_of_a_terminal_ends_also_within_a_line() {
    let cluster = PodCluster::start(&[]);
    let _run = cluster.sleeper(&[]);
    for input in ["abc", "ab\\n"] {
        let output = cluster.shell(&format!("printf '{input}' | $EXEC -it p -- wc -c"));
        assert!(output.ends_with('3'), "{output}");
    }
}

#[test]
fn command_that_stops_itself_in_a_terminal_continues() {
    let cluster = PodCluster::start(&[]);
    let (_run, task) = cluster.sleeper(&[]);
    // That is how `top` handles Ctrl-Z.
    cluster.session(&child(&task, "top"), "kill -STOP $$; echo continued", true).expect("continued");
}

#[test]
fn session_that_has_stopped_its_supervisor_ends_with_its_client() {
    let cluster = PodCluster::start(&["--launcher=posix", "--isolation=auto,-namespaces/pid"]);
    let (_run, task) = cluster.sleeper(&[]);
    let id = child(&task, "stubborn");
    cluster.session(&id, "kill -STOP $PPID; echo stopped; sleep 600", false).expect("stopped");
    assert_eq!(cluster.wait(&id)["exit_status"], 9);
}
