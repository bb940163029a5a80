use std::io::{BufReader, Write};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};

use super::*;

/// A child process that is killed when the test ends.
struct TestProcess(Child);

impl Drop for TestProcess {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl TestProcess {
    fn start(command: &mut Command) -> Self {
        Self(command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap())
    }

    /// Starts `cat`, and waits for its first output. A spawn returns before the kernel has set up the new environment.
    fn start_cat(command: &mut Command) -> Self {
        let mut process = Self::start(command);
        process.0.stdin.as_mut().unwrap().write_all(b"x").unwrap();
        process.0.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
        process
    }

    fn pid(&self) -> i32 {
        self.0.id().cast_signed()
    }

    fn stat(&self) -> Stat {
        Stat::read(self.pid()).unwrap()
    }
}

fn own_pid() -> i32 {
    std::process::id().cast_signed()
}

#[test]
fn update_adds_processes_started_since_the_scan() {
    let mut table = ProcessTable::scan().unwrap();
    assert!(table.processes()[&own_pid()].is_alive());
    let child = TestProcess::start(&mut Command::new("cat"));
    assert!(!table.processes().contains_key(&child.pid()));
    table.update().unwrap();
    assert!(table.is_complete() && table.started().contains(&child.pid()));
    assert_eq!(table.processes()[&child.pid()].parent, own_pid());
    let pid = child.pid();
    drop(child);
    table.refresh([pid]);
    assert!(!table.processes().contains_key(&pid));
}

#[test]
fn update_finds_the_new_parent_of_an_orphan() {
    let mut first = TestProcess::start(Command::new("/bin/sh").args(["-c", "sleep 1000 & echo $!; read x"]));
    let mut line = String::new();
    std::io::BufRead::read_line(&mut BufReader::new(first.0.stdout.take().unwrap()), &mut line).unwrap();
    let second: i32 = line.trim().parse().unwrap();
    let mut table = ProcessTable::scan().unwrap();
    assert_eq!(table.processes()[&second].parent, first.pid());
    // The same happens if a parent exits during a scan, after its child was read.
    first.0.kill().unwrap();
    first.0.wait().unwrap();
    table.refresh([first.pid()]);
    let next = TestProcess::start(&mut Command::new("cat"));
    table.update().unwrap();
    assert!(table.processes().contains_key(&next.pid()));
    let parent = table.processes()[&second].parent;
    assert!(parent != first.pid() && table.processes()[&parent].is_alive());
    assert!(Command::new("kill").args(["-KILL", line.trim()]).status().unwrap().success());
}

#[test]
fn signal_all_includes_processes_started_meanwhile() {
    let mut children = vec![TestProcess::start(Command::new("cat").env("TARGET", "1"))];
    let mut signalled = Vec::new();
    let select = |table: &ProcessTable| {
        let mut matches = Matches::default();
        for stat in table.processes().values().filter(|stat| stat.parent == own_pid()) {
            matches.add(stat, Environment::read(stat), |environment| environment.has(b"TARGET=1"));
        }
        matches
    };
    let start_another = |pid| {
        signalled.push(pid);
        if signalled.len() < 4 {
            children.push(TestProcess::start(Command::new("cat").env("TARGET", "1")));
        }
    };
    let matches = Search::default().signal_all(select, start_another).unwrap();
    let all: Vec<i32> = children.iter().map(TestProcess::pid).collect();
    assert_eq!(signalled, all);
    assert!(all.iter().all(|pid| matches.pids.contains(pid)) && !matches.is_empty());
}

/// Starts a search that cannot read the environment of a process.
fn search_with_undetermined(process: &TestProcess) -> Search {
    let mut undetermined = Matches::default();
    undetermined.add(&process.stat(), Environment::Unavailable, |_| true);
    let mut search = Search::default();
    assert!(!search.signal_all(|_| undetermined.clone(), drop).unwrap().is_empty());
    search
}

#[test]
fn search_finds_the_successor_of_an_undetermined_process_without_another_scan() {
    let undetermined = TestProcess::start(&mut Command::new("cat"));
    let mut search = search_with_undetermined(&undetermined);
    let successor = TestProcess::start(&mut Command::new("cat"));
    drop(undetermined);
    let select = |table: &ProcessTable| {
        Matches::of(table.processes().keys().copied().filter(|pid| *pid == successor.pid()).collect())
    };
    assert!(search.signal_all(select, drop).unwrap().pids.contains(&successor.pid()));
    assert_eq!(search.scans(), 1);
}

#[test]
fn search_ignores_new_processes_while_the_undetermined_ones_run() {
    let undetermined = TestProcess::start(&mut Command::new("cat"));
    let mut search = search_with_undetermined(&undetermined);
    let unrelated = TestProcess::start(&mut Command::new("cat"));
    let select = |table: &ProcessTable| {
        assert!(!table.processes().contains_key(&unrelated.pid()));
        Matches::default()
    };
    assert!(search.signal_all(select, drop).unwrap().is_empty());
}

#[test]
fn new_ids_are_recognized_after_they_wrap_around() {
    let new = |before, newest| {
        Vec::from_iter((1..=9).filter(|pid| table::was_assigned_between(*pid, before, newest)))
    };
    assert_eq!(new(3, 5), [4, 5]);
    assert_eq!(new(7, 2), [1, 2, 8, 9]);
}

#[test]
fn reads_an_environment() {
    let mut command = Command::new("cat");
    command.env_clear().env("COLOUR", "red").env("EMPTY", "");
    let child = TestProcess::start_cat(&mut command);
    let environment = Environment::read(&child.stat());
    assert!(environment.has(b"COLOUR=red") && environment.has(b"EMPTY="));
    assert!(!environment.has(b"COLOUR=re") && !environment.has(b"COLOUR"));
    assert_eq!(environment.value("COLOUR"), Some(&b"red"[..]));
    assert_eq!(environment.value("COLOU"), None);
}

#[test]
fn empty_environment_is_available() {
    let child = TestProcess::start_cat(Command::new("cat").env_clear());
    assert_eq!(Environment::read(&child.stat()), Environment::Entries(Vec::new()));
}

#[test]
fn environment_of_an_exited_process_is_unavailable() {
    let mut child = TestProcess::start(&mut Command::new("cat"));
    let stat = child.stat();
    child.0.kill().unwrap();
    while !child.stat().is_zombie() {
        std::thread::yield_now();
    }
    assert_eq!(Environment::read(&stat), Environment::Unavailable, "zombie");
    child.0.wait().unwrap();
    assert_eq!(Environment::read(&stat), Environment::Unavailable, "reaped");
}

#[test]
#[ignore = "system test: needs the PID namespace of the host"]
fn environment_of_a_kernel_thread_is_empty() {
    let kernel_thread = processes().unwrap().into_values().find(Stat::is_kernel_thread);
    let kernel_thread = kernel_thread.expect("kernel threads must be visible");
    assert_eq!(Environment::read(&kernel_thread), Environment::Entries(Vec::new()));
}

/// An exec replaces the environment. At any moment the read must return the one or the other, or `Unavailable`.
#[test]
fn environment_is_never_wrong_during_an_exec() {
    let mut command = Command::new("/bin/sh");
    command.env("COLOUR", "red").args(["-c", r#"exec /bin/sh -c "$0" "$0""#]);
    command.arg(r#"exec /bin/sh -c "$0" "$0""#).process_group(0);
    let child = TestProcess::start(&mut command);
    let mut available = 0;
    let mut unavailable = 0;
    // On a busy host, the child may not run at all during thousands of reads.
    while available < 2_000 || unavailable == 0 {
        assert!(available < 1_000_000, "no read coincided with an exec");
        match Environment::read(&child.stat()) {
            Environment::Unavailable => unavailable += 1,
            // Before its first exec the child is a copy of this process.
            other if !other.has(b"COLOUR=red") => assert_eq!(available, 0, "{other:?}"),
            _ => available += 1,
        }
    }
}

#[test]
fn lists_children() {
    let child = TestProcess::start(&mut Command::new("cat"));
    assert!(children(own_pid()).contains(&child.pid()));
    assert!(children(child.pid()).is_empty() && children(i32::MAX).is_empty());
}
