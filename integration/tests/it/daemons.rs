//! Masters and agents as processes of the program `meseta`, on free ports.

use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::OnceLock;
use std::sync::mpsc::{Receiver, RecvTimeoutError, sync_channel};
use std::time::SystemTime;

use libactor::Clock;
use nix::sys::signal::{Signal, kill};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::Pid;

use crate::http::TIMEOUT;

/// A running daemon. Dropping it stops the process.
pub(crate) struct Daemon {
    child: Child,
    /// Agents leave their executors running unless they are asked to unregister.
    is_agent: bool,
    lines: Receiver<String>,
    log: Vec<String>,
}

#[derive(Debug)]
pub(crate) struct DaemonExit {
    pub(crate) code: Option<i32>,
    pub(crate) signal: Option<i32>,
    pub(crate) log: Vec<String>,
}

pub(crate) struct MasterAndAgent {
    pub(crate) address: SocketAddr,
    _master: Daemon,
    _agent: Daemon,
}

impl MasterAndAgent {
    pub(crate) fn start(directory: &Path) -> Self {
        let folder = |name: &str| format!("--work_dir={}", directory.join(name).display());
        let mut master = Daemon::start(&["master", &folder("master"), "--ip=127.0.0.1", "--port=0"]);
        let address = master.address();
        let master_flag = format!("--master={address}");
        let resources = "--resources=cpus:4;mem:2048;disk:1024";
        let mut agent = Daemon::start(&[
            "agent",
            &folder("agent"),
            &master_flag,
            "--ip=127.0.0.1",
            "--port=0",
            resources,
        ]);
        agent.wait_for("registered agent_id=");
        Self { address, _master: master, _agent: agent }
    }
}

impl Daemon {
    pub(crate) fn start(arguments: &[&str]) -> Self {
        Self::start_with(arguments, &[])
    }

    pub(crate) fn start_with(arguments: &[&str], environment: &[(&str, &str)]) -> Self {
        Self::start_command(Command::new(meseta_program()), arguments, environment)
    }

    /// Starts the program in a process that these shell commands have prepared.
    pub(crate) fn start_after(commands: &str, arguments: &[&str]) -> Self {
        let mut shell = Command::new("sh");
        shell.args(["-c", &format!("{commands}; exec \"$0\" \"$@\"")]).arg(meseta_program());
        Self::start_command(shell, arguments, &[])
    }

    fn start_command(mut command: Command, arguments: &[&str], environment: &[(&str, &str)]) -> Self {
        command.args(arguments).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped());
        for (name, _) in std::env::vars().filter(|(name, _)| name.starts_with("MESOS_")) {
            command.env_remove(name);
        }
        command.envs(environment.iter().copied());
        let mut child = command.spawn().expect("meseta must start");
        let output = child.stderr.take().expect("stderr must be piped");
        let (sender, lines) = sync_channel(100_000);
        std::thread::spawn(move || {
            for line in BufReader::new(output).lines().map_while(Result::ok) {
                if sender.send(line).is_err() {
                    return;
                }
            }
        });
        let is_agent = arguments.first() == Some(&"agent");
        Self { child, is_agent, lines, log: Vec::new() }
    }

    /// Waits for a log line that contains a text, and returns the rest of this line.
    pub(crate) fn wait_for(&mut self, text: &str) -> String {
        loop {
            let Ok(line) = self.lines.recv_timeout(TIMEOUT) else {
                panic!("no log line contains '{text}': {:#?}", self.log)
            };
            let found = line.split_once(text).map(|(_, rest)| rest.to_owned());
            self.log.push(line);
            if let Some(rest) = found {
                return rest;
            }
        }
    }

    /// Returns all log lines so far.
    pub(crate) fn log(&mut self) -> &[String] {
        self.log.extend(self.lines.try_iter());
        &self.log
    }

    pub(crate) fn pid(&self) -> u32 {
        self.child.id()
    }

    pub(crate) fn signal(&self, signal: Signal) {
        let pid = Pid::from_raw(self.child.id().try_into().expect("a process ID must fit"));
        kill(pid, signal).expect("the process must exist");
    }

    /// Copies a directory of the daemon as a snapshot of its disk would.
    pub(crate) fn snapshot(&self, directory: &Path, copy: &Path) {
        let status = self.while_suspended(|| Command::new("cp").arg("-a").args([directory, copy]).status());
        assert!(status.unwrap().success());
    }

    /// Suspends the daemon during an action, so that it renames no file which the action has already listed.
    pub(crate) fn while_suspended<T>(&self, action: impl FnOnce() -> T) -> T {
        let pid = Pid::from_raw(self.pid().try_into().unwrap());
        self.signal(Signal::SIGSTOP);
        let state = waitpid(pid, Some(WaitPidFlag::WUNTRACED));
        assert_eq!(state, Ok(WaitStatus::Stopped(pid, Signal::SIGSTOP)));
        let result = action();
        self.signal(Signal::SIGCONT);
        result
    }

    pub(crate) fn has_exited(&mut self) -> bool {
        !matches!(self.child.try_wait(), Ok(None))
    }

    /// Waits until the process exits.
    pub(crate) fn wait(mut self) -> DaemonExit {
        let clock = Clock::real();
        let start = clock.now();
        // The log ends when the process exits.
        loop {
            match self.lines.recv_timeout(TIMEOUT.saturating_sub(clock.now().since(start))) {
                Ok(line) => self.log.push(line),
                Err(RecvTimeoutError::Disconnected) => break,
                Err(RecvTimeoutError::Timeout) => panic!("the process does not exit: {:#?}", self.log),
            }
        }
        let status = self.child.wait().expect("a child process must have a status");
        DaemonExit { code: status.code(), signal: status.signal(), log: std::mem::take(&mut self.log) }
    }

    pub(crate) fn address(&mut self) -> SocketAddr {
        let pid = self.wait_for("listening on ");
        let address = pid.split_whitespace().next().and_then(|pid| pid.split_once('@'));
        address
            .and_then(|(_, address)| address.parse().ok())
            .unwrap_or_else(|| panic!("'{pid}' has no address"))
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        if self.is_agent && !self.has_exited() {
            // After the second signal the agent no longer waits for its executors.
            self.signal(Signal::SIGUSR1);
            self.signal(Signal::SIGUSR1);
            while self.lines.recv_timeout(TIMEOUT).is_ok() {}
        }
        // These calls fail if the process has already exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Returns the build directory. This test program is in its subdirectory `deps`.
fn target_directory() -> PathBuf {
    let own = std::env::current_exe().expect("the test program must have a path");
    own.ancestors().nth(2).expect("the test program must be in target/PROFILE/deps").to_owned()
}

/// Returns the path of `meseta`. If the program is older than its sources, it is built first. This is
/// necessary if only the tests of this package run. `MESETA_IS_BUILT` is set by callers that have built the whole workspace.
pub(crate) fn meseta_program() -> &'static Path {
    static PROGRAM: OnceLock<PathBuf> = OnceLock::new();
    PROGRAM.get_or_init(|| {
        let path = target_directory().join("meseta");
        let built = std::fs::metadata(&path).and_then(|data| data.modified()).ok();
        let is_built = std::env::var_os("MESETA_IS_BUILT").is_some();
        if !is_built && built.is_none_or(|built| newest_source() > built) {
            let release = target_directory().ends_with("release");
            let mut cargo = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
            cargo.args(["build", "--package", "meseta"]).args(release.then_some("--release"));
            assert!(cargo.status().expect("cargo must run").success(), "cannot build meseta");
        }
        path
    })
}

fn newest_source() -> SystemTime {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let crates = [
        "protocol",
        "libactor",
        "master",
        "agent",
        "executor",
        "scheduler-driver",
        "jobs",
        "meseta",
        "support",
    ];
    let mut folders: Vec<PathBuf> = crates.iter().map(|name| root.join(name)).collect();
    let mut newest = SystemTime::UNIX_EPOCH;
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(&folder).expect("a crate must have sources").flatten() {
            let Ok(data) = entry.metadata() else { continue };
            if data.is_dir() {
                folders.extend(Some(entry.path()).filter(|path| !path.ends_with("tests")));
            } else if folder.iter().any(|part| part == "src")
                && let Ok(modified) = data.modified()
            {
                newest = newest.max(modified);
            }
        }
    }
    newest
}
