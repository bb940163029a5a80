//! A master or an agent, with a disk and a clock of its own.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use nix::sys::signal::Signal;

use crate::host::LabHost;
use crate::system::{self, DISK_OPTIONS, eventually, output_of, send_signal};

/// The words with which a daemon logs a crash.
const CRASH_MARKS: [&str; 3] = ["panicked", "contained panic", "fatal signal"];
/// Time after the repair of a full disk within which a daemon may still exit because of it.
const EXIT_TIME: Duration = Duration::from_secs(15);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LabRole {
    Master,
    Agent,
}

impl LabRole {
    fn name(self) -> &'static str {
        match self {
            Self::Master => "master",
            Self::Agent => "agent",
        }
    }

    /// Returns the default port. Each host has a network of its own, so the port is always free.
    fn port(self) -> u16 {
        match self {
            Self::Master => 5050,
            Self::Agent => 5051,
        }
    }
}

pub(crate) struct LabDaemon {
    pub(crate) kind: LabRole,
    pub(crate) name: String,
    /// The position among the hosts of the cluster.
    pub(crate) host: usize,
    pub(crate) address: String,
    pub(crate) program: PathBuf,
    /// The flags besides those for the address and the work directory.
    pub(crate) flags: Vec<String>,
    pub(crate) join_token: Option<String>,
    directory: PathBuf,
    process: Option<Child>,
    is_frozen: bool,
    /// The time at which a full disk was repaired, until the process has outlived it by [`EXIT_TIME`].
    freed_at: Option<Instant>,
}

impl LabDaemon {
    pub(crate) fn new(kind: LabRole, hosts: &[LabHost], host: usize, program: &Path) -> Result<Self> {
        let daemon = Self {
            kind,
            name: format!("the {} on {}", kind.name(), hosts[host].name),
            host,
            address: format!("{}:{}", hosts[host].ip(), kind.port()),
            program: program.to_owned(),
            flags: Vec::new(),
            join_token: None,
            directory: hosts[host].directory.join(kind.name()),
            process: None,
            is_frozen: false,
            freed_at: None,
        };
        system::mount_disk(&daemon.directory.join("disk"))?;
        daemon.erase_disk()?;
        daemon.set_clock(0)?;
        Ok(daemon)
    }

    pub(crate) fn work_dir(&self) -> PathBuf {
        self.directory.join("disk/work")
    }

    pub(crate) fn work_dir_flag(&self) -> String {
        format!("--work_dir={}", self.work_dir().display())
    }

    fn ballast(&self) -> PathBuf {
        self.directory.join("disk/ballast")
    }

    pub(crate) fn is_running(&self) -> bool {
        self.process.is_some() && !self.is_frozen
    }

    /// Reads a master's token with which further daemons join.
    pub(crate) fn token_for(&self, kind: LabRole) -> Result<String> {
        let path = self.work_dir().join(format!("security/{}_token", kind.name()));
        let token = eventually(|| std::fs::read_to_string(&path).context("the master has written no token"))?;
        Ok(token.trim().to_owned())
    }

    /// Starts the daemon, unless it has been started or its host has no power.
    pub(crate) fn start(&mut self, host: &LabHost, libfaketime: &Path) -> Result<()> {
        if self.process.is_some() || !host.has_power() {
            return Ok(());
        }
        let log = File::options().create(true).append(true).open(self.directory.join("log"))?;
        let mut command = host.enter()?;
        command
            .env("FAKETIME_TIMESTAMP_FILE", self.directory.join("clock"))
            .env("FAKETIME_CACHE_DURATION", "1");
        command.env("FAKETIME_DONT_FAKE_MONOTONIC", "1").env("FAKETIME_FORCE_MONOTONIC_FIX", "0");
        command.env("FAKETIME_DISABLE_SHM", "1").env("NO_FAKE_STAT", "1");
        command.args(["env", &format!("LD_PRELOAD={}", libfaketime.display())]);
        command.arg(&self.program).arg(self.kind.name()).args(&self.flags);
        command.args([format!("--ip={}", host.ip()), self.work_dir_flag()]);
        command.args(matches!(self.kind, LabRole::Agent).then_some("--allow_unencrypted_network"));
        command.args(self.join_token.iter().map(|token| format!("--join_token={token}")));
        self.process = Some(command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).spawn()?);
        self.is_frozen = false;
        self.freed_at = None;
        Ok(())
    }

    pub(crate) fn signal(&mut self, signal: Signal) -> Result<()> {
        self.is_frozen = signal == Signal::SIGSTOP;
        self.process.as_ref().map_or(Ok(()), |process| send_signal(process.id(), signal))
    }

    pub(crate) fn kill(&mut self) -> Result<()> {
        if let Some(mut process) = self.process.take() {
            process.kill()?;
            process.wait()?;
        }
        Ok(())
    }

    /// Sends SIGTERM, and waits for the exit.
    pub(crate) fn stop(&mut self) -> Result<()> {
        self.signal(Signal::SIGTERM)?;
        if let Some(mut process) = self.process.take() {
            eventually(|| process.try_wait()?.with_context(|| format!("{} ignores SIGTERM", self.name)))?;
        }
        Ok(())
    }

    /// Returns the status of a daemon that has ended by itself, once.
    pub(crate) fn take_exit(&mut self) -> Result<Option<ExitStatus>> {
        let Some(process) = &mut self.process else { return Ok(None) };
        let status = process.try_wait()?;
        self.process.take_if(|_| status.is_some());
        self.freed_at.take_if(|at| status.is_none() && at.elapsed() > EXIT_TIME);
        Ok(status)
    }

    /// Reports whether an exit is the orderly reaction to a full disk.
    pub(crate) fn may_exit_with(&self, status: ExitStatus) -> bool {
        (self.ballast().exists() || self.freed_at.is_some()) && status.code() == Some(1)
    }

    /// Returns the first line of the log that reports a crash.
    pub(crate) fn logged_crash(&self) -> Result<Option<String>> {
        let log = std::fs::read(self.directory.join("log"))?;
        let log = String::from_utf8_lossy(&log);
        Ok(log.lines().find(|line| CRASH_MARKS.iter().any(|mark| line.contains(mark))).map(str::to_owned))
    }

    fn shell_on_disk(&self, script: &str) -> Result<()> {
        output_of(Command::new("sh").args(["-ec", script]).current_dir(self.directory.join("disk")))?;
        Ok(())
    }

    pub(crate) fn fill_disk(&mut self) -> Result<()> {
        // The disk shrinks first, so that the ballast needs little memory. That fails if the daemon outgrows the new size.
        self.shell_on_disk(
            "shrink() { mount -o remount,size=$(($(df -k --output=used . | tail -1) + $1))k .; }
            shrink 8192 || shrink 262144
            LC_ALL=C cat /dev/zero 2>&1 >>ballast | grep 'No space left'",
        )
    }

    /// Forbids or allows new sandboxes on an agent. Existing sandboxes remain writable.
    pub(crate) fn lock_sandboxes(&self, is_locked: bool) -> Result<()> {
        let change = if is_locked { "+i" } else { "-i" };
        self.shell_on_disk(&format!(
            "mkdir -p work/slaves; find work/slaves -maxdepth 4 -type d -exec chattr {change} {{}} +"
        ))
    }

    /// Sets the difference between the daemon's time of day and the true one. It applies within a second.
    pub(crate) fn set_clock(&self, offset_secs: i64) -> Result<()> {
        let draft = self.directory.join("clock.new");
        std::fs::write(&draft, format!("{offset_secs:+}"))?;
        Ok(std::fs::rename(draft, self.directory.join("clock"))?)
    }

    /// Frees the disk, corrects the clock, and lets a frozen process continue.
    pub(crate) fn repair(&mut self) -> Result<()> {
        if self.ballast().exists() {
            self.shell_on_disk(&format!("rm ballast; mount -o remount,{DISK_OPTIONS} ."))?;
            self.freed_at = Some(Instant::now());
        }
        self.set_clock(0)?;
        self.signal(Signal::SIGCONT)
    }

    pub(crate) fn erase_disk(&self) -> Result<()> {
        system::remove_directory(&self.work_dir())?;
        Ok(std::fs::create_dir(self.work_dir())?)
    }

    /// Copies the work directory to a place that outlives the disk.
    pub(crate) fn save_disk(&self, name: &str) -> Result<()> {
        system::copy_directory(&self.work_dir(), &self.directory.join(name))
    }

    pub(crate) fn restore_disk(&self, name: &str) -> Result<()> {
        system::copy_directory(&self.directory.join(name), &self.work_dir())
    }
}
