//! The output of a task is complete, or its reader is told what is missing.

use std::fs::{self, File};
use std::io::Read;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use nix::fcntl::OFlag;
use nix::pty::{posix_openpt, ptsname_r, unlockpt};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;

use super::{PROGRAM, Workplace};
use crate::support::{get, wait_until};

impl Workplace {
    /// Returns a command whose streams the test chooses itself.
    fn command(&self, line: &str) -> Command {
        let mut command = Command::new(PROGRAM);
        command.args(line.split(' ')).env("XDG_CONFIG_HOME", self.path("")).stdin(Stdio::null());
        command
    }

    /// Returns what a command writes to both streams, in the order of its writes.
    fn interleaved(&self, line: &str) -> String {
        let file = File::create(self.path("both")).unwrap();
        let status = self.command(line).stdout(file.try_clone().unwrap()).stderr(file).status().unwrap();
        assert!(status.success(), "{line}");
        fs::read_to_string(self.path("both")).unwrap()
    }

    /// Returns what a command writes to a terminal.
    fn on_terminal(&self, line: &str, last_word: &str) -> String {
        // With `openpty`, the daemons of other tests could inherit the terminal, and keep it open.
        let mut terminal = posix_openpt(OFlag::O_RDWR | OFlag::O_NOCTTY | OFlag::O_CLOEXEC).unwrap();
        unlockpt(&terminal).unwrap();
        let path = ptsname_r(&terminal).unwrap();
        let open = || File::options().write(true).open(&path).unwrap();
        let mut child = self.command(line).arg(last_word).stdout(open()).stderr(open()).spawn().unwrap();
        let mut shown = Vec::new();
        // A terminal reports the end of its last writer as an error.
        terminal.read_to_end(&mut shown).unwrap_err();
        assert!(child.wait().unwrap().success(), "{line}");
        String::from_utf8(shown).unwrap()
    }

    /// Runs a batch job to its end.
    fn submit(&self, flags: &str, script: &str) {
        self.spawn(&format!("submit --cpus=0.1 --mem=64MB --wait {flags} --command"), &[script]).wait();
    }

    /// Starts a service, whose output is rotated, and waits until it has run a script.
    fn serve(&self, name: &str, script: &str) {
        let done = self.path(&format!("{name} is done"));
        let command = format!("{script}; touch '{done}'; exec sleep 1000");
        let file = self.path(&format!("{name}.toml"));
        fs::write(&file, format!("name = '{name}'\ntype = 'service'\ncommand = \"{command}\"\n")).unwrap();
        self.succeed(&format!("submit {file}"));
        wait_until("the script has ended", || fs::exists(&done).unwrap());
    }

    /// Returns the sandbox of a task that has run `pwd -P` with its output in the file `where`.
    fn sandbox(&self) -> PathBuf {
        let read = || fs::read_to_string(self.path("where")).unwrap_or_default();
        wait_until("the task has named its sandbox", || read().ends_with('\n'));
        read().trim_end().into()
    }

    /// Returns a command of the shell that waits until the test calls [`open`](Self::open).
    pub(super) fn gate(&self, name: &str) -> String {
        format!("until [ -e {} ]; do sleep 0.05; done", self.path(name))
    }

    pub(super) fn open(&self, gate: &str) {
        fs::write(self.path(gate), "").unwrap();
    }

    /// Returns the supervisor of the only container of the agent, given that it has started that container.
    pub(super) fn supervisor(&self) -> Pid {
        let children = linux::procfs::children(self.agent.as_ref().unwrap().id().cast_signed());
        Pid::from_raw(children.into_iter().find(|pid| logger_of(*pid).is_some()).unwrap())
    }
}

/// Returns the directory in `/proc` of the thread that stores the output.
fn logger_of(supervisor: i32) -> Option<PathBuf> {
    let mut threads =
        fs::read_dir(format!("/proc/{supervisor}/task")).ok()?.flatten().map(|entry| entry.path());
    threads.find(|thread| fs::read_to_string(thread.join("comm")).is_ok_and(|name| name == "meseta-logger\n"))
}

fn numbers(last: u32) -> String {
    (1..=last).map(|number| format!("{number}\n")).collect()
}

#[test]
fn opening_dev_stderr_adds_to_the_output() {
    let place = Workplace::start();
    place.submit("--name=warn", "seq 1000 >&2; echo warning >/dev/stderr; echo last | tee /dev/stdout");
    assert!(place.interleaved("logs warn --stderr") == numbers(1000) + "warning\n");
    assert_eq!(place.succeed("logs warn --stdout"), "last\nlast");
}

#[test]
fn attached_run_slows_its_task_down_for_a_slow_reader() {
    let place = Workplace::start_with(&[], &["--max_stdout_size=64KB"]);
    let script = format!("pwd -P >{}; seq 500000; touch done", place.path("where"));
    let mut run = place.command("run --quiet --command").arg(script).stdout(Stdio::piped()).spawn().unwrap();
    let sandbox = place.sandbox();
    // Nothing reads the pipe, so the task must come to a halt long before its end.
    wait_until("the output is rotated", || sandbox.join("stdout.1").exists());
    place.submit("--name=meanwhile", "seq 500000");
    assert!(!sandbox.join("done").exists());
    let mut output = String::new();
    run.stdout.take().unwrap().read_to_string(&mut output).unwrap();
    assert!(run.wait().unwrap().success());
    assert!(output == numbers(500_000), "{} bytes", output.len());
}

#[test]
fn attached_task_continues_when_its_reader_closes_the_pipe() {
    let place = Workplace::start_with(&[], &["--max_stdout_size=64KB"]);
    let mut run = place.command("run --quiet -- seq 500000").stdout(Stdio::piped()).spawn().unwrap();
    drop(run.stdout.take());
    assert!(run.wait().unwrap().success());
}

#[test]
fn run_fails_if_it_cannot_write_the_output() {
    let place = Workplace::start();
    let full = File::options().write(true).open("/dev/full").unwrap();
    let output = place.command("run --quiet -- echo result").stdout(full).output().unwrap();
    assert_eq!(output.status.code(), Some(74));
    assert!(String::from_utf8_lossy(&output.stderr).contains("cannot write the output"));
}

#[test]
fn batch_job_keeps_its_output_and_its_host_until_somebody_has_read_all_of_it() {
    let place = Workplace::start_with(&[], &["--max_stdout_size=64KB"]);
    let is_removable = || place.succeed("host demand").contains("can be removed");
    place.submit("--name=silent", "true");
    assert!(is_removable());
    place.submit("--name=table", "seq 100000");
    for partial in ["-n 1", "--stderr"] {
        place.succeed(&format!("logs table {partial}"));
    }
    assert!(place.succeed("host demand").contains("output of a batch job that nobody has read"));
    place.fail("host drain node1 --mark_gone", 1, "nobody has fetched");
    assert!(place.interleaved("logs table") == numbers(100_000));
    assert!(is_removable());
}

#[test]
fn unfetched_results_keep_their_host_and_are_found_after_their_name_is_reused() {
    let place = Workplace::start();
    let has_results = || place.succeed("host demand").contains("results that nobody has fetched");
    let fetch = |arguments: &str| {
        place.succeed(&format!("job results {arguments} --into={}", place.path("copy")));
        let model = fs::read_to_string(place.path("copy/model")).unwrap();
        fs::remove_file(place.path("copy/model")).unwrap();
        model
    };
    let run = |flags: &str, script: &str| {
        place.spawn(&format!("submit --name=fit {flags} --command"), &[script]).wait();
        place.succeed("wait fit");
    };
    run("--results=model", "echo first | tee model");
    run("--results=model", "echo second | tee model");
    assert_eq!([fetch("fit"), fetch("1 mod*")], ["second\n", "first\n"]);
    assert!(has_results());
    assert_eq!([fetch("1"), place.succeed("logs 1")], ["first\n", "first"]);
    assert!(!has_results());

    run("--results=modle", "touch model");
    place.fail(&format!("job results fit --into={}", place.path("copy")), 74, "no file that matches");
    assert!(has_results());
    place.succeed("job rm fit");
    assert!(place.succeed("host demand").contains("can be removed"));
}

#[test]
fn batch_task_fails_if_its_output_exceeds_the_limit() {
    let place = Workplace::start_with(&[], &["--max_stdout_size=64KB"]);
    place.submit("--name=endless", "truncate -s 2G stdout; seq 100000");
    assert_eq!(place.spawn("wait endless", &[]).wait().0.code(), Some(74));
    for name in ["endless", &place.succeed("task list -a -o name")] {
        place.fail(&format!("logs {name}"), 74, "the output is incomplete");
    }
    assert!(place.succeed("status endless -o json").contains("Its stdout exceeded 1GB"));
}

#[test]
#[ignore = "system test: needs root"]
fn foreign_file_that_fills_the_disk_costs_no_output() {
    nix::sched::unshare(nix::sched::CloneFlags::CLONE_NEWNS).unwrap();
    let mut place = Workplace::start();
    place.agent = None;
    let disk = place.path("agent");
    let mount = "mount --make-rprivate /; mount -t tmpfs -o size=200m tmpfs $0";
    assert!(Command::new("sh").args(["-ec", mount, &disk]).status().unwrap().success());
    place.restart_agent(&[]);
    place.submit("--name=sweep --array=1-3", "echo $MESETA_INDEX; seq 1000 >temporary");
    let script = format!(
        "pwd -P >{}; {}; seq 5000; touch {}",
        place.path("where"),
        place.gate("go"),
        place.path("end")
    );
    place.spawn("submit --name=late --command", &[&script]).wait();
    let executors = place.sandbox().ancestors().nth(3).unwrap().to_owned();
    let has_temporary = |executor: fs::DirEntry| executor.path().join("runs/latest/temporary").exists();
    let filler = File::create(format!("{disk}/foreign")).unwrap();
    wait_until("the agent has freed all that it can", || {
        std::io::copy(&mut std::io::repeat(0), &mut &filler).unwrap_err();
        !fs::read_dir(&executors).unwrap().flatten().any(has_temporary)
    });
    place.open("go");
    wait_until("the command has ended", || fs::exists(place.path("end")).unwrap());
    filler.set_len(0).unwrap();
    place.succeed("wait late");
    assert!(place.interleaved("logs late") == numbers(5000));
    assert_eq!(place.succeed("logs sweep --no-prefix").lines().count(), 3);
    place.agent = None;
    assert!(Command::new("umount").args(["--lazy", &disk]).status().unwrap().success());
}

#[test]
fn readers_are_told_how_many_bytes_were_removed() {
    let place = Workplace::start_with(&["--insecure"], &["--insecure", "--max_stdout_size=64KB"]);
    place.serve("long", &format!("pwd -P >{}; seq 100000", place.path("where")));
    wait_until("the output is stored", || place.succeed("logs long -n 1") == "100000");
    let all = numbers(100_000);
    let kept =
        ["stdout.1", "stdout"].map(|name| fs::read_to_string(place.sandbox().join(name)).unwrap()).concat();
    let missing = all.len() - kept.len();
    let shown = place.interleaved("logs long");
    let (note, rest) = shown.split_once('\n').unwrap();
    assert!(note.starts_with(&format!("meseta: {missing} bytes of stdout of long.")), "{note}");
    assert!(rest == &all[missing..]);

    // The clients of Mesos see one file with all output.
    let tasks: Value = serde_json::from_str(&place.succeed("task list -a -o json")).unwrap();
    let read = |parameters: &str| {
        let path = format!("/files/read?path={}/stdout&{parameters}", tasks[0]["sandbox"].as_str().unwrap());
        get(tasks[0]["agent_address"].as_str().unwrap(), &path)
    };
    assert!(read("offset=-1").contains(&format!(r#"{{"data":"","offset":{}}}"#, all.len())));
    assert!(read(&format!("offset={}", all.len() - 7)).contains(r#"{"data":"100000\n","#));
    assert!(read("offset=0&length=1").contains(&format!(r#""offset":{missing}}}"#)));
    assert_eq!(place.succeed("task files long -o name"), "stderr\nstdout\nstdout.1");
}

#[test]
fn logs_show_the_order_and_the_times_of_both_streams() {
    let place = Workplace::start();
    let script =
        format!("echo one; {}; echo two >&2; {}; echo three", place.gate("first"), place.gate("second"));
    let mut job = place.spawn("run --name=talk --command", &[&script]);
    job.wait_for("one");
    place.open("first");
    job.wait_for("two");
    place.open("second");
    job.wait();
    assert_eq!(place.interleaved("logs talk"), "one\ntwo\nthree\n");
    let stamped = place.interleaved("logs talk --timestamps");
    let (times, words): (Vec<&str>, Vec<&str>) =
        stamped.lines().map(|line| line.split_once(' ').unwrap()).unzip();
    assert_eq!(words, ["one", "two", "three"]);
    assert_eq!(place.interleaved(&format!("logs talk --since={}", times[1])), "two\nthree\n");
    assert_eq!(place.interleaved("logs talk --since=1h"), "one\ntwo\nthree\n");
    assert_eq!(place.interleaved("logs talk --since=2100-01-01T00:00:00Z"), "");
    place.fail("logs talk --since=yesterday", 64, "expected a duration");
}

#[test]
fn output_is_stored_while_no_agent_runs() {
    let flags = ["--max_stdout_size=64KB"];
    let mut place = Workplace::start_with(&[], &flags);
    let script = format!(
        "pwd -P >{}; {}; seq 100000; touch done; {}",
        place.path("where"),
        place.gate("go"),
        place.gate("end")
    );
    place.spawn("submit --name=steady --command", &[&script]).wait();
    let sandbox = place.sandbox();
    place.agent = None;
    place.open("go");
    wait_until("the task has written everything", || sandbox.join("done").exists());
    assert!(fs::metadata(sandbox.join("stdout")).unwrap().len() > 500_000);
    place.restart_agent(&flags);
    place.open("end");
    place.succeed("wait steady");
    assert!(place.interleaved("logs steady") == numbers(100_000));
}

#[test]
fn output_of_a_service_is_rotated_while_no_agent_runs() {
    let mut place = Workplace::start_with(&[], &["--max_stdout_size=64KB", "--max_log_files=20"]);
    let script = format!("pwd -P >{}; ({}; seq 100000) & true", place.path("where"), place.gate("go"));
    place.serve("steady", &script);
    let sandbox = place.sandbox();
    place.agent = None;
    place.open("go");
    wait_until("the output is rotated", || sandbox.join("stdout.5").exists());
    place.restart_agent(&[]);
}

#[test]
fn last_output_is_stored_although_the_supervisor_was_stopped() {
    let mut place = Workplace::start_with(&[], &["--executor_shutdown_grace_period=1secs"]);
    let script =
        format!("{}; echo last words; pwd -P >{}; sleep 1000", place.gate("go"), place.path("where"));
    let _job = place.task("doomed", &script);
    kill(place.supervisor(), Signal::SIGSTOP).unwrap();
    place.open("go");
    let stdout = place.sandbox().join("stdout");
    assert_eq!(fs::read_to_string(&stdout).unwrap(), "");
    let agent = place.agent.take().unwrap();
    agent.signal(Signal::SIGUSR1);
    agent.wait();
    assert_eq!(fs::read_to_string(&stdout).unwrap(), "last words\n");
}

#[test]
fn reader_is_told_if_the_supervisor_was_killed() {
    let place = Workplace::start();
    let job = place.task("deaf", "sleep 1000");
    kill(place.supervisor(), Signal::SIGKILL).unwrap();
    assert!(!job.wait().0.success());
    place.fail("logs deaf", 74, " may be missing: the process that stored it");
}

#[test]
#[ignore = "system test: needs root"]
fn logger_is_a_thread_of_the_only_process_beside_the_command() {
    let place = Workplace::start();
    fs::set_permissions(place.path(""), std::os::unix::fs::PermissionsExt::from_mode(0o755)).unwrap();
    let _job = place.task("plain --user=nobody", "sleep 1000");
    let user = nix::unistd::User::from_name("nobody").unwrap().unwrap().uid;
    let supervisor = place.supervisor().as_raw();
    let status = fs::read_to_string(logger_of(supervisor).unwrap().join("status")).unwrap();
    assert!(status.contains(&format!("Uid:\t{user}\t{user}\t{user}\t{user}\n")), "{status}");
    assert!(status.contains("CapPrm:\t0000000000000000\n"), "{status}");
    let cgroups = |pid: i32| fs::read_to_string(format!("/proc/{pid}/cgroup")).unwrap();
    let mut siblings = linux::procfs::children(place.agent.as_ref().unwrap().id().cast_signed());
    siblings.retain(|pid| cgroups(*pid) == cgroups(supervisor));
    assert_eq!(siblings, [supervisor]);
}

#[test]
#[ignore = "system test: needs root and cgroups"]
fn last_output_is_stored_when_a_task_runs_out_of_memory() {
    let place = Workplace::start();
    place.submit("--name=hog", "echo last words; tail /dev/zero; exit 0");
    assert!(place.succeed("status hog").contains("memory"));
    assert_eq!(place.succeed("logs hog --stdout"), "last words");
}

#[test]
fn limit_for_the_size_of_files_does_not_cut_the_output() {
    let limit = r#"{"type":"RLMT_FSIZE","soft":1024,"hard":1024}"#;
    let container =
        format!(r#"--default_container_info={{"type":"MESOS","rlimit_info":{{"rlimits":[{limit}]}}}}"#);
    let place = Workplace::start_with(&[], &[&container]);
    place.submit("--name=limited", "trap '' XFSZ; seq 1000 >file 2>/dev/null; wc -c <file; seq 100000");
    assert!(place.interleaved("logs limited") == format!("1024\n{}", numbers(100_000)));
    place.submit(&format!("--name=to-file --stdout={}", place.path("out")), "seq 100000");
    assert_eq!(fs::read_to_string(place.path("out")).unwrap(), numbers(100_000)[..1024]);
}

#[test]
fn huge_sparse_stdout_does_not_stop_the_rotation_of_other_tasks() {
    let place = Workplace::start_with(&[], &["--max_stdout_size=64KB"]);
    place.submit("--name=sparse", "truncate -s 1T stdout; echo more");
    assert_eq!(place.succeed("task cp sparse:stdout -"), "more");
    place.serve("other", &format!("pwd -P >{}; seq 100000", place.path("where")));
    let stdout = place.sandbox().join("stdout");
    // The name is missing for a moment during each rotation.
    wait_until("the output exists", || {
        fs::metadata(&stdout).inspect(|file| assert!(file.len() <= 64 << 10)).is_ok()
    });
}

#[test]
fn following_an_array_includes_the_tasks_that_have_ended_before() {
    let place = Workplace::start();
    let script = format!("echo line $MESETA_INDEX; [ $MESETA_INDEX != 2 ] || {}", place.gate("go"));
    place.spawn("submit --name=sim --array=0-5%1 --command", &[&script]).wait();
    wait_until("two tasks have ended", || place.succeed("status sim").contains("2 succeeded"));
    let mut logs = place.spawn("logs -f sim --no-prefix", &[]);
    logs.wait_for("line 2");
    place.open("go");
    let (status, mut lines, errors) = logs.wait();
    lines.sort();
    assert!(status.success() && errors.is_empty(), "{errors:?}");
    assert_eq!(lines, Vec::from_iter((0..6).map(|index| format!("line {index}"))));
}

#[test]
fn logs_of_a_job_omit_an_earlier_job_of_the_same_name() {
    let place = Workplace::start();
    place.submit("--name=report", "echo old");
    place.submit("--name=report", "echo new");
    assert_eq!(place.succeed("logs report"), "new");
    assert_eq!(place.succeed("task cp report:stdout -"), "new");
    assert_eq!(place.succeed("logs report --previous"), "old");
    assert_eq!(place.succeed("logs report --all --no-prefix"), "old\nnew");
}

#[test]
fn number_leads_to_a_job_whose_name_was_taken() {
    let place = Workplace::start();
    place.submit("--name=sweep --array=0-1", "exit $((MESETA_INDEX * 3))");
    place.submit("--name=other --array=4-5", "echo old $MESETA_INDEX");
    for name in ["sweep", "other"] {
        place.submit(&format!("--name={name}"), "echo new");
    }
    assert!(place.succeed("status 1").contains("#1: failed"));
    place.fail("wait 1", 3, "");
    assert!(place.succeed("wait 4").contains("a later job has taken its name 'other'"));
    assert_eq!(place.succeed("logs 4_5 --no-prefix"), "old 5");
    assert_eq!(place.succeed("logs 5 --no-prefix"), "old 4");
    assert!(place.succeed("job events 1").contains("failed"));
    assert!(!place.succeed("job events 1").contains("version 2"));

    place.fail("submit --name=next --after=ok:1 --command=true", 1, "without that result");
    place.submit("--name=next --after=ok:4 --after=ok:1_0", "true");
    // Nothing reaches the later job through the number.
    place.fail("job rm 4", 66, "a later job has taken its name");
    assert_eq!(place.succeed("logs other"), "new");
}

#[test]
fn logs_of_a_service_include_the_task_that_has_crashed() {
    let place = Workplace::start();
    let mark = place.path("has crashed");
    let script = format!(
        "if [ -e '{mark}' ]; then echo fine; sleep 1000; else touch '{mark}'; echo crash; exit 1; fi"
    );
    fs::write(place.path("web.toml"), format!("name = 'web'\ntype = 'service'\ncommand = \"{script}\"\n"))
        .unwrap();
    place.succeed(&format!("submit {}", place.path("web.toml")));
    place.spawn("logs -f web", &[]).wait_for("fine");
    assert_eq!(place.succeed("logs web --no-prefix"), "crash\nfine");
    assert_eq!(place.succeed("logs web --previous"), "crash");
}

#[test]
fn copy_from_an_array_fetches_the_file_of_each_task() {
    let place = Workplace::start();
    place.submit("--name=sweep --array=0-3", "[ $MESETA_INDEX = 2 ] || echo $MESETA_INDEX > result.txt");
    place.fail(&format!("task cp sweep:result.txt {}", place.path("got")), 66, "copied from 3 of 4 tasks");
    for index in ["0", "1", "3"] {
        assert_eq!(fs::read_to_string(place.path(&format!("got/{index}/result.txt"))).unwrap().trim(), index);
    }
    place.fail("task cp sweep:result.txt -", 64, "'sweep' matches 4 tasks");
    place.fail("task files sweep", 64, "'sweep' matches 4 tasks");
}

#[test]
fn copy_from_an_array_fails_and_names_the_tasks_that_have_not_started() {
    let place = Workplace::start();
    place
        .spawn("submit --name=sweep --cpus=0.1 --array=1-4%2 --command", &["echo done; exec sleep 600"])
        .wait();
    wait_until("two tasks run", || place.spawn("logs sweep --no-prefix", &[]).wait().1 == ["done", "done"]);
    let copy = format!("task cp sweep:stdout {}", place.path("got"));
    place.fail(&copy, 66, "copied from 2 of 4 tasks");
    place.fail(&copy, 66, "nothing from 2 tasks (index 3, 4)");
    assert_eq!(place.succeed("task cp sweep.2:stdout -"), "done");
}

#[test]
fn log_cannot_control_a_terminal_but_pipes_and_attached_commands_get_its_bytes() {
    let place = Workplace::start();
    let text = "\x1b]0;title\x07\u{9b}\x1b[2J\x1b[31mred\x1b[0m\r\x1b[2K100%";
    let script = format!("printf %s '{text}'");
    place.submit("--name=loud", &format!("{script}; {script} >&2"));
    assert_eq!(place.on_terminal("logs", "loud"), "\x1b[31mred\x1b[0m\r\x1b[2K100%".repeat(2));
    assert_eq!(place.interleaved("logs loud"), text.repeat(2));
    assert_eq!(place.on_terminal("run --quiet --command", &script), text);
    for line in ["job file", "status -o json"] {
        let shown = place.on_terminal(line, "loud").to_lowercase();
        assert!(shown.contains("\\u009b") && !shown.contains(['\u{9b}', '\x1b']), "{shown:?}");
    }
}
