//! Starts the program and reads its output.

use std::collections::VecDeque;
use std::hash::{BuildHasher, RandomState};
use std::io::{BufRead, BufReader, Read, Write as _};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, sync_channel};
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

/// The lines of a job file that add an init container and a sidecar.
pub(crate) const SIDECARS: &str = "sidecars = [{ name = 'first', init = true, command = 'true' }, { name = 'logs', command = 'sleep 600' }]";

/// Time for a single step, long enough for a loaded machine.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(30);

/// Pause between two checks of a condition. Without it, the test would take a processor from the daemons.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

#[derive(Debug)]
pub(crate) struct Line {
    pub(crate) from_stderr: bool,
    pub(crate) text: String,
}

/// Process of the program. It is killed on drop.
pub(crate) struct Meseta {
    child: Child,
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
        Self::start_as(Command::new(env!("CARGO_BIN_EXE_meseta")), arguments, environment)
    }

    /// Starts the program with a soft limit of open files.
    pub(crate) fn start_with_file_limit(arguments: &[&str], files: u32) -> Self {
        let mut command = Command::new("sh");
        command.args([
            "-c",
            &format!("ulimit -Sn {files}; exec \"$0\" \"$@\""),
            env!("CARGO_BIN_EXE_meseta"),
        ]);
        Self::start_as(command, arguments, &[])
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
        let deadline = std::time::Instant::now() + 10 * self.timeout;
        loop {
            assert!(std::time::Instant::now() < deadline, "no '{text}' in the output: {:#?}", self.output);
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
    pub(crate) fn wait(mut self) -> (ExitStatus, Vec<String>, Vec<String>) {
        loop {
            match self.lines.recv_timeout(self.timeout) {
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

/// Returns a variable, as `NAME=VALUE`, by which a test finds its processes. No other run has the same value.
pub(crate) fn unique_mark() -> String {
    format!("MESETA_TEST_MARK={:016x}", RandomState::new().hash_one(std::process::id()))
}

/// Returns the directory of a third-party program that `cargo xtask` has installed with `xtask/install/NAME.sh`.
pub(crate) fn installed_client(name: &str) -> PathBuf {
    let directory = Path::new(env!("CARGO_TARGET_TMPDIR")).join("clients").join(name);
    assert!(directory.join("complete").exists(), "{name} is not installed; run 'cargo xtask install {name}'");
    directory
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

/// Waits until no process has a text in its environment. The kernel removes killed processes, and there is no event for it.
pub(crate) fn wait_until_gone(text: &str) {
    let start = std::time::Instant::now();
    loop {
        let left = processes_with(text);
        if left.is_empty() {
            return;
        }
        assert!(start.elapsed() < TIMEOUT, "processes are still running: {left:?}");
        #[allow(clippy::disallowed_methods, reason = "polls a state that has no event")]
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Waits until a condition holds for which there is no event.
pub(crate) fn wait_until(description: &str, condition: impl Fn() -> bool) {
    let start = std::time::Instant::now();
    while !condition() {
        assert!(start.elapsed() < TIMEOUT, "{description}");
        #[allow(clippy::disallowed_methods, reason = "polls a state that has no event")]
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Returns the response of a daemon to an HTTP request, with its head.
pub(crate) fn get(address: &str, path: &str) -> String {
    get_with(address, path, "")
}

/// As [`get`], with further headers.
pub(crate) fn get_with(address: &str, path: &str, headers: &str) -> String {
    let mut socket = TcpStream::connect(address).unwrap();
    socket.set_read_timeout(Some(TIMEOUT)).unwrap();
    write!(socket, "GET {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n{headers}\r\n").unwrap();
    let mut answer = String::new();
    socket.read_to_string(&mut answer).unwrap();
    answer
}

/// Posts a body with these headers, which include `Host`, and returns the response with its head.
pub(crate) fn post(address: &str, path: &str, headers: &str, body: &str) -> String {
    let mut socket = TcpStream::connect(address).unwrap();
    socket.set_read_timeout(Some(TIMEOUT)).unwrap();
    let head =
        format!("POST {path} HTTP/1.1\r\nConnection: close\r\nContent-Length: {}\r\n{headers}", body.len());
    socket.write_all(format!("{head}\r\n{body}").as_bytes()).unwrap();
    let mut answer = String::new();
    socket.read_to_string(&mut answer).unwrap();
    answer
}

/// Master and agent as processes, on free ports.
pub(crate) struct LocalCluster {
    pub(crate) master: Meseta,
    pub(crate) agent: Meseta,
    pub(crate) address: String,
}

pub(crate) fn start_master(directory: &Path) -> (Meseta, String) {
    start_master_with(directory, &[])
}

pub(crate) fn start_master_with(directory: &Path, more: &[&str]) -> (Meseta, String) {
    let work_dir = format!("--work_dir={}", directory.join("master").display());
    let arguments = ["master", &work_dir, "--ip=127.0.0.1", "--port=0"];
    let mut master = Meseta::start(&[&arguments[..], more].concat());
    let pid = master.wait_for("listening on ");
    let address = pid.split_once('@').expect("a pid").1.to_owned();
    (master, address)
}

pub(crate) fn start_agent(directory: &Path, address: &str) -> Meseta {
    start_agent_with(directory, address, &["--resources=cpus:4;mem:1024;disk:1024"], &[])
}

pub(crate) fn start_agent_with(
    directory: &Path,
    address: &str,
    more: &[&str],
    environment: &[(&str, &str)],
) -> Meseta {
    start_agent_as(Command::new(env!("CARGO_BIN_EXE_meseta")), directory, address, more, environment)
}

pub(crate) fn start_agent_as(
    program: Command,
    directory: &Path,
    address: &str,
    more: &[&str],
    environment: &[(&str, &str)],
) -> Meseta {
    let work_dir = format!("--work_dir={}", directory.join("agent").display());
    let master = format!("--master={address}");
    let arguments = ["agent", &work_dir, &master, "--ip=127.0.0.1", "--port=0"];
    let mut agent = Meseta::start_as(program, &[&arguments[..], more].concat(), environment);
    // Matches also "reregistered".
    agent.wait_for("registered agent_id=");
    agent
}

impl LocalCluster {
    pub(crate) fn start(directory: &Path) -> Self {
        let (master, address) = start_master(directory);
        let agent = start_agent(directory, &address);
        Self { master, agent, address }
    }
}
