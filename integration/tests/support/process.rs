//! Starts the program `meseta` and reads its output.
//!
//! The tests of the packages `meseta` and `meseta-integration` include this module with `#[path]`. The including module
//! provides the path of the program, the timeout of a step, and whether agents unregister when they are dropped.
#![allow(dead_code, reason = "each test program uses only some of the methods")]

use std::collections::VecDeque;
use std::io::{BufRead, BufReader, Read};
use std::net::SocketAddr;
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, sync_channel};
use std::time::Duration;

use libactor::Clock;
use nix::sys::signal::{Signal, kill};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::Pid;

use super::{AGENTS_UNREGISTER, TIMEOUT, meseta_program};

#[derive(Debug)]
pub(crate) struct DaemonExit {
    pub(crate) code: Option<i32>,
    pub(crate) signal: Option<i32>,
    pub(crate) log: Vec<String>,
}

#[derive(Debug)]
struct Line {
    from_stderr: bool,
    text: String,
}

/// Process of the program. It is killed on drop.
pub(crate) struct Meseta {
    child: Child,
    is_agent: bool,
    lines: Receiver<Line>,
    /// Lines that were read already.
    output: Vec<Line>,
    /// Lines of standard output that have overtaken the start of their task. The next waits search them first.
    early: VecDeque<String>,
    /// The value of `--work_dir`.
    work_dir: Option<String>,
    /// Time to wait for the next line.
    timeout: Duration,
}

impl Meseta {
    pub(crate) fn start(arguments: &[&str]) -> Self {
        Self::start_with(arguments, &[])
    }

    pub(crate) fn start_with(arguments: &[&str], environment: &[(&str, &str)]) -> Self {
        Self::start_as(Command::new(meseta_program()), arguments, environment)
    }

    /// Starts the program with a soft limit of open files.
    pub(crate) fn start_with_file_limit(arguments: &[&str], files: u32) -> Self {
        Self::start_after(&format!("ulimit -Sn {files}"), arguments)
    }

    /// Starts the program in a process that these shell commands have prepared.
    pub(crate) fn start_after(commands: &str, arguments: &[&str]) -> Self {
        let mut shell = Command::new("sh");
        shell.args(["-c", &format!("{commands}; exec \"$0\" \"$@\"")]).arg(meseta_program());
        Self::start_as(shell, arguments, &[])
    }

    pub(crate) fn start_as(mut command: Command, arguments: &[&str], environment: &[(&str, &str)]) -> Self {
        command.args(arguments).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        for (name, _) in std::env::vars().filter(|(name, _)| name.starts_with("MESOS_")) {
            command.env_remove(name);
        }
        // The contexts and the login of the developer must not apply.
        command
            .env("XDG_CONFIG_HOME", "/nonexistent")
            .env("XDG_STATE_HOME", "/nonexistent")
            .env_remove("MESETA_CONTEXT")
            .env_remove("MESETA_TOKEN");
        command.envs(environment.iter().copied());
        let mut child = command.spawn().unwrap();
        let (sender, lines) = sync_channel(100_000);
        let outputs: [(bool, Box<dyn Read + Send>); 2] =
            [(false, Box::new(child.stdout.take().unwrap())), (true, Box::new(child.stderr.take().unwrap()))];
        for (from_stderr, output) in outputs {
            let sender = sender.clone();
            std::thread::spawn(move || {
                for line in BufReader::new(output).lines() {
                    let Ok(text) = line else { return };
                    if sender.send(Line { from_stderr, text }).is_err() {
                        return;
                    }
                }
            });
        }
        let work_dir = arguments.iter().find_map(|argument| argument.strip_prefix("--work_dir="));
        Self {
            child,
            is_agent: arguments.first() == Some(&"agent"),
            lines,
            output: Vec::new(),
            early: VecDeque::new(),
            work_dir: work_dir.map(str::to_owned),
            timeout: TIMEOUT,
        }
    }

    /// Lets the process be silent for much longer, because it has heavy work to do.
    pub(crate) fn slow(mut self) -> Self {
        self.timeout *= 10;
        self
    }

    /// Returns the process ID.
    pub(crate) fn id(&self) -> u32 {
        self.child.id()
    }

    /// Returns the port of a daemon whose start has been awaited.
    pub(crate) fn port(&self) -> u16 {
        let (_, rest) = self.output.iter().find_map(|line| line.text.split_once("listening on ")).unwrap();
        let pid = rest.split_whitespace().next().unwrap();
        pid.rsplit(':').next().unwrap().parse().unwrap()
    }

    pub(crate) fn signal(&self, signal: Signal) {
        kill(Pid::from_raw(self.child.id() as i32), signal).unwrap();
    }

    /// Copies a directory of the daemon as a snapshot of its disk would.
    pub(crate) fn snapshot(&self, directory: &Path, copy: &Path) {
        let status = self.while_suspended(|| Command::new("cp").arg("-a").args([directory, copy]).status());
        assert!(status.unwrap().success());
    }

    /// Suspends the daemon during an action, so that it renames no file which the action has already listed.
    pub(crate) fn while_suspended<T>(&self, action: impl FnOnce() -> T) -> T {
        let pid = Pid::from_raw(self.id().try_into().unwrap());
        self.signal(Signal::SIGSTOP);
        let state = waitpid(pid, Some(WaitPidFlag::WUNTRACED));
        assert_eq!(state, Ok(WaitStatus::Stopped(pid, Signal::SIGSTOP)));
        let result = action();
        self.signal(Signal::SIGCONT);
        result
    }

    pub(crate) fn discard_log(&self) {
        self.lines.try_iter().for_each(drop);
    }

    pub(crate) fn has_exited(&mut self) -> bool {
        !matches!(self.child.try_wait(), Ok(None))
    }

    /// Returns all lines of standard error so far.
    pub(crate) fn log(&mut self) -> Vec<String> {
        self.output.extend(self.lines.try_iter());
        self.output.iter().filter(|line| line.from_stderr).map(|line| line.text.clone()).collect()
    }

    /// Waits until a daemon listens, and returns its address.
    pub(crate) fn address(&mut self) -> SocketAddr {
        let pid = self.wait_for("listening on ");
        let address = pid.split_once('@').and_then(|(_, address)| address.parse().ok());
        address.unwrap_or_else(|| panic!("'{pid}' has no address"))
    }

    /// Waits until `meseta run` reports that its task runs. The first output of the task may arrive before that report.
    pub(crate) fn wait_for_start(&mut self) {
        let known = self.output.len();
        self.wait_for(" running on ");
        self.early = self.output[known..]
            .iter()
            .filter(|line| !line.from_stderr)
            .map(|line| line.text.clone())
            .collect();
    }

    /// Waits for a line with this text, and returns the word after the text.
    pub(crate) fn wait_for(&mut self, text: &str) -> String {
        while let Some(line) = self.early.pop_front() {
            if let Some((_, rest)) = line.split_once(text) {
                return rest.split_whitespace().next().unwrap_or_default().to_owned();
            }
        }
        // A process that repeats a warning is never silent.
        let clock = Clock::real();
        let start = clock.now();
        loop {
            assert!(
                clock.now().since(start) < 10 * self.timeout,
                "no '{text}' in the output: {:#?}",
                self.output
            );
            match self.lines.recv_timeout(self.timeout) {
                Ok(line) => {
                    let found = line.text.split_once(text).map(|(_, rest)| rest.to_owned());
                    self.output.push(line);
                    if let Some(rest) = found {
                        return rest.split_whitespace().next().unwrap_or_default().to_owned();
                    }
                }
                Err(RecvTimeoutError::Timeout) => {
                    panic!("no '{text}' within {:?}; output: {:#?}", self.timeout, self.output)
                }
                Err(RecvTimeoutError::Disconnected) => {
                    panic!("exited without '{text}'; output: {:#?}", self.output)
                }
            }
        }
    }

    /// Waits for the process to exit, and returns its status and the lines of standard output and standard error.
    pub(crate) fn wait(self) -> (ExitStatus, Vec<String>, Vec<String>) {
        self.read_until_exit(Duration::MAX)
    }

    /// Waits for a daemon to exit. Unlike a command, it gets no more time by writing further lines.
    pub(crate) fn wait_for_exit(self) -> DaemonExit {
        let (status, _, log) = self.wait_at_most(TIMEOUT);
        DaemonExit { code: status.code(), signal: status.signal(), log }
    }

    /// Waits for a process that may be silent until it exits.
    pub(crate) fn wait_at_most(mut self, limit: Duration) -> (ExitStatus, Vec<String>, Vec<String>) {
        self.timeout = limit;
        self.read_until_exit(limit)
    }

    fn read_until_exit(mut self, limit: Duration) -> (ExitStatus, Vec<String>, Vec<String>) {
        let clock = Clock::real();
        let start = clock.now();
        loop {
            let remaining = limit.saturating_sub(clock.now().since(start));
            match self.lines.recv_timeout(self.timeout.min(remaining)) {
                Ok(line) => self.output.push(line),
                Err(RecvTimeoutError::Disconnected) => break,
                Err(RecvTimeoutError::Timeout) => panic!("does not exit; output: {:#?}", self.output),
            }
        }
        let status = self.child.wait().unwrap();
        let output = std::mem::take(&mut self.output);
        let (stderr, stdout): (Vec<_>, Vec<_>) = output.into_iter().partition(|line| line.from_stderr);
        let texts = |lines: Vec<Line>| lines.into_iter().map(|line| line.text).collect();
        (status, texts(stdout), texts(stderr))
    }
}

impl Drop for Meseta {
    fn drop(&mut self) {
        if AGENTS_UNREGISTER && self.is_agent && !self.has_exited() {
            // After the second signal the agent no longer waits for its executors.
            self.signal(Signal::SIGUSR1);
            self.signal(Signal::SIGUSR1);
            while self.lines.recv_timeout(TIMEOUT).is_ok() {}
        }
        self.child.kill().ok();
        self.child.wait().ok();
        // Tasks survive their agent, and a test that has failed does not stop them.
        if let Some(work_dir) = self.work_dir.as_ref().filter(|_| std::thread::panicking()) {
            for pid in processes_with(&format!("MESOS_SANDBOX={work_dir}/")) {
                kill(Pid::from_raw(pid), Signal::SIGKILL).ok();
            }
        }
    }
}

/// Returns the other processes whose environment contains a text.
pub(crate) fn processes_with(text: &str) -> Vec<i32> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir("/proc").unwrap().flatten() {
        let Ok(pid) = entry.file_name().to_string_lossy().parse::<i32>() else { continue };
        let environment = std::fs::read(entry.path().join("environ")).unwrap_or_default();
        let has = environment.windows(text.len()).any(|window| window == text.as_bytes());
        if has && pid != std::process::id() as i32 && !is_zombie(pid) {
            found.push(pid);
        }
    }
    found
}

fn is_zombie(pid: i32) -> bool {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    stat.rsplit_once(") ").is_none_or(|(_, rest)| rest.starts_with('Z'))
}
