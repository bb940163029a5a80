//! A daemon of this host as a system service: its configuration file, its unit, and its start.

use std::fs;
use std::io::{self, Write as _};
use std::net::{SocketAddr, TcpListener};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, fchown};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use api::diagnosis::LogSelection;
use cli::output::{pause, print, print_progress};
use client::ReadinessProbe;
use libactor::Clock;
use libactor::login::{Fingerprint, Token};
use libactor::security::{read_authority, read_certificate, write_private};
use linux::if_present;
use tempfile::NamedTempFile;
use toml::Value;

use super::settings::with_setting;
use super::systemd::ServiceUnit;
use crate::config::DaemonKind;
use crate::doctor::configured;
use crate::migrations::StateKind;
use crate::node::diagnosis::RunRecord;
use crate::process::log_store::LogDirectory;
use crate::program::Program;

const CONFIG_DIRECTORY: &str = "/etc/meseta";
/// The setting by which the file of a master shows that its host has belonged to a cluster.
const REQUIRE_INIT: &str = "require_init";
/// Interval at which a starting daemon is checked.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The place that explains how to start over.
pub const RESET_GUIDE: &str = "'Remove a host' in 'meseta help operations/servers'";

/// A master or an agent that systemd runs. Changes of its settings take effect with [`Self::start`].
pub struct HostService<'a> {
    kind: DaemonKind,
    program: &'a Program,
    /// The content of the configuration file before this command, if the file existed.
    original: Option<String>,
    /// The new content of the file.
    text: String,
    /// The daemon that `text` describes.
    planned: RunRecord,
    /// Whether an earlier `meseta cluster init` or `meseta host join` has configured this master.
    pub was_set_up: bool,
    /// The offset in the daemon's log up to which warnings have been shown.
    log_offset: u64,
}

impl<'a> HostService<'a> {
    /// Reads the configuration of a daemon. A host without one gets that of the packages.
    ///
    /// # Errors
    /// The configuration is invalid or turns security off, or the work directory has state in another format.
    pub fn load(kind: DaemonKind, program: &'a Program) -> Result<Self> {
        let path = config_file(kind);
        let original = if_present(fs::read_to_string(&path))
            .with_context(|| format!("cannot read {}", path.display()))?;
        let packaged = match kind {
            DaemonKind::Master => include_str!("../../../../packaging/config/master.toml"),
            DaemonKind::Agent => include_str!("../../../../packaging/config/agent.toml"),
        };
        let mut text = original.clone().unwrap_or_default();
        // The files of Mesos may complete the configuration, and defaults must not override them.
        if plan(kind, &text, program).is_err() {
            text = with_defaults(original.as_deref().unwrap_or(packaged), packaged)
                .with_context(|| format!("{} is invalid; see 'meseta host config check'", path.display()))?;
        }
        let planned = plan(kind, &text, program)?;
        ensure!(
            !planned.report.insecure,
            "the {kind} is configured as insecure, and this command only sets up protected clusters"
        );
        let state = match kind {
            DaemonKind::Master => StateKind::Master,
            DaemonKind::Agent => StateKind::Agent,
        };
        state.check(Path::new(&planned.report.work_dir))?;
        let was_set_up = planned.flags.get(REQUIRE_INIT).is_some_and(|value| value == "true");
        Ok(Self { kind, program, original, text, planned, was_set_up, log_offset: 0 })
    }

    pub fn has_flag(&self, name: &str) -> bool {
        !self.flag(name).is_empty()
    }

    /// Returns the value of a flag in the notation of the command line, or an empty text.
    pub fn flag(&self, name: &str) -> &str {
        self.planned.flags.get(name).map_or("", String::as_str)
    }

    /// Changes one setting.
    ///
    /// # Errors
    /// The setting contradicts another one.
    pub fn set(&mut self, name: &str, value: impl Into<Value>) -> Result<()> {
        self.text = with_setting(&self.text, name, &value.into())?;
        self.planned = plan(self.kind, &self.text, self.program)?;
        Ok(())
    }

    /// Changes a setting by which the cluster recognizes the daemon.
    ///
    /// # Errors
    /// The daemon has joined its cluster with another value.
    pub fn set_identity(&mut self, name: &str, value: impl Into<Value>) -> Result<()> {
        let before = self.planned.flags.get(name).cloned();
        self.set(name, value)?;
        ensure!(
            self.planned.flags.get(name) == before.as_ref() || self.authority()?.is_none(),
            "the {} of this host is already set up with another {name}; to start over, see {RESET_GUIDE}",
            self.kind
        );
        Ok(())
    }

    /// Returns the authority of the cluster that has admitted the daemon, if any has.
    ///
    /// # Errors
    /// The keys cannot be read.
    pub fn authority(&self) -> Result<Option<Fingerprint>> {
        let directory = self.work_dir().join("security");
        Ok(match self.kind {
            DaemonKind::Master => read_authority(&directory)?.map(|authority| authority.fingerprint()),
            DaemonKind::Agent => read_certificate(&directory)?.map(|own| own.authority_fingerprint()),
        })
    }

    /// Returns the error for a daemon that this command would take from its cluster.
    pub fn in_another_cluster(&self) -> anyhow::Error {
        anyhow!(
            "the {} in {} already belongs to another cluster; to move this host, see {RESET_GUIDE}",
            self.kind,
            self.work_dir().display()
        )
    }

    /// Returns the address at which this host reaches the daemon.
    pub fn local_address(&self) -> SocketAddr {
        self.planned.address.expect("a planned daemon must have an address")
    }

    /// Returns the address at which other hosts reach a master.
    pub fn public_address(&self) -> SocketAddr {
        let local = self.local_address();
        let ip = self.planned.flags.get("advertise_ip").and_then(|ip| ip.parse().ok());
        let port = self.planned.flags.get("advertise_port").and_then(|port| port.parse().ok());
        SocketAddr::new(ip.unwrap_or(local.ip()), port.unwrap_or(local.port()))
    }

    /// Writes the configuration, starts the daemon, and waits until it has the keys of the cluster. A daemon that is ready
    /// and has these settings is not restarted.
    ///
    /// # Errors
    /// The daemon does not start or is not admitted. Unless it has keys, it then has its previous configuration.
    pub fn start(&mut self, token: Option<&Token>, timeout: Duration) -> Result<()> {
        let unit = self.unit();
        let was_running = unit.is_running()?;
        if !was_running {
            // Another server on this port would answer in place of the daemon.
            let address = self.local_address();
            TcpListener::bind(address)
                .with_context(|| format!("the {} cannot listen on {address}", self.kind))?;
        }
        if token.is_some() {
            self.set("join_token", self.token_file().display().to_string())?;
        }
        if self.kind == DaemonKind::Master {
            self.set(REQUIRE_INIT, true)?;
        }
        unit.install()?;
        self.skip_warnings()?;
        let started = self.launch(token, timeout);
        if let Err(error) = &started
            && self.authority()?.is_none()
        {
            self.restore(was_running).with_context(|| format!("{error:#}; cannot undo the changes"))?;
        }
        started
    }

    /// Waits until the daemon reports that it is ready, and removes the token that it no longer needs.
    ///
    /// # Errors
    /// The daemon has stopped, or the time has passed.
    pub fn await_ready(&mut self, timeout: Duration) -> Result<()> {
        self.wait(timeout, Self::check_ready)?;
        remove_if_present(&self.token_file())?;
        print(&format!("{} is ready, and starts at boot\n", self.unit().name()));
        Ok(())
    }

    /// Leaves out the warnings that the daemon has logged so far.
    ///
    /// # Errors
    /// The log cannot be read.
    pub fn skip_warnings(&mut self) -> Result<()> {
        self.log_offset = self.log().read(LogSelection { offset: None, tail: Some(1) })?.end;
        Ok(())
    }

    /// Lets an agent stop all tasks with their grace periods, and waits until it has exited. It retains its ID.
    ///
    /// # Errors
    /// The agent does not start, or has not exited in time.
    pub fn end_tasks(&self, timeout: Duration) -> Result<()> {
        let unit = self.unit();
        let clock = Clock::real();
        let deadline = clock.now() + timeout;
        let advice = format!("'journalctl -u {}' shows why; then repeat this command", unit.name());
        // Tasks survive their agent, and only an agent that has started handles the signal.
        unit.control(&["start"])?;
        while ReadinessProbe::of(&self.local_address().to_string()).is_err() {
            ensure!(clock.now() < deadline, "the agent does not start; {advice}");
            pause(POLL_INTERVAL);
        }
        unit.control(&["kill", "--kill-who=main", "--signal=SIGPWR"])?;
        while unit.is_running()? {
            ensure!(clock.now() < deadline, "the tasks have not ended after {timeout:?}; {advice}");
            pause(POLL_INTERVAL);
        }
        ensure!(unit.has_succeeded()?, "the agent has failed while it stopped its tasks; {advice}");
        print("The agent has stopped its tasks\n");
        Ok(())
    }

    /// Stops the daemon, and keeps it from starting at boot.
    ///
    /// # Errors
    /// `systemctl` fails.
    pub fn disable(&self) -> Result<()> {
        self.unit().disable()
    }

    /// Removes the configuration file, and a token that a failed command has left.
    ///
    /// # Errors
    /// A file cannot be removed.
    pub fn remove_configuration(&self) -> Result<()> {
        remove_if_present(&self.token_file())?;
        remove_if_present(&config_file(self.kind))
    }

    fn launch(&mut self, token: Option<&Token>, timeout: Duration) -> Result<()> {
        let is_changed = self.original.as_ref() != Some(&self.text);
        if is_changed {
            let path = config_file(self.kind);
            write_config(&path, &self.text).with_context(|| format!("cannot write {}", path.display()))?;
            print(&format!("Wrote {}\n", path.display()));
        }
        if let Some(token) = token {
            write_private(&self.token_file(), token.to_string().as_bytes())
                .context("cannot store the token")?;
        }
        self.unit().enable()?;
        if is_changed || self.check_ready().is_err() {
            self.unit().control(&["restart"])?;
        }
        self.wait(timeout, |service| {
            ensure!(service.authority()?.is_some(), "the cluster has not admitted it");
            ReadinessProbe::of(&service.local_address().to_string())?;
            Ok(())
        })
    }

    fn restore(&self, was_running: bool) -> Result<()> {
        if was_running {
            self.unit().control(&["stop"])?;
        } else {
            self.disable()?;
        }
        let path = config_file(self.kind);
        match &self.original {
            Some(text) => write_config(&path, text)?,
            None => remove_if_present(&path)?,
        }
        remove_if_present(&self.token_file())?;
        if was_running {
            self.unit().control(&["start"])?;
        }
        print(&format!("Reverted {}\n", path.display()));
        Ok(())
    }

    fn check_ready(&self) -> Result<()> {
        let problems = ReadinessProbe::of(&self.local_address().to_string())?.problems;
        ensure!(problems.is_empty(), "{}", problems.join("; "));
        Ok(())
    }

    /// Repeats a check until it passes, and meanwhile shows the warnings of the daemon.
    fn wait(&mut self, timeout: Duration, check: fn(&Self) -> Result<()>) -> Result<()> {
        let clock = Clock::real();
        let deadline = clock.now() + timeout;
        let advice = format!("'journalctl -u {}' shows its log", self.unit().name());
        loop {
            let is_running = self.unit().is_running()?;
            self.show_warnings()?;
            ensure!(is_running, "the {} has stopped; {advice}", self.kind);
            let Err(problem) = check(self) else { return Ok(()) };
            if clock.now() >= deadline {
                bail!("the {} is not ready after {timeout:?}: {problem}; {advice}", self.kind);
            }
            pause(POLL_INTERVAL);
        }
    }

    fn show_warnings(&mut self) -> Result<()> {
        let part = self.log().read(LogSelection { offset: Some(self.log_offset), tail: None })?;
        self.log_offset = part.next;
        for warning in part.text.lines().filter_map(warning_in) {
            print_progress(&self.kind.to_string(), warning);
        }
        Ok(())
    }

    fn unit(&self) -> ServiceUnit {
        ServiceUnit(self.kind)
    }

    pub fn work_dir(&self) -> &Path {
        Path::new(&self.planned.report.work_dir)
    }

    fn log(&self) -> LogDirectory {
        LogDirectory::new(self.work_dir(), &self.kind.to_string())
    }

    /// Returns the place of the token during the start. Its name differs from those that operators copy from a master.
    fn token_file(&self) -> PathBuf {
        Path::new(CONFIG_DIRECTORY).join(format!("{}_setup_token", self.kind))
    }
}

fn config_file(kind: DaemonKind) -> PathBuf {
    Path::new(CONFIG_DIRECTORY).join(format!("{kind}.toml"))
}

/// Adds the settings of the packaged file that a file lacks, so that operators need to prepare only their own.
fn with_defaults(text: &str, packaged: &str) -> Result<String> {
    let present = text.parse::<toml::Table>().map_err(|error| anyhow!("{}", error.message()))?;
    let mut text = text.to_owned();
    for (name, value) in packaged.parse::<toml::Table>()? {
        if !present.keys().any(|key| key.replace('-', "_") == name) {
            text = with_setting(&text, &name, &value)?;
        }
    }
    Ok(text)
}

/// Checks a configuration before it is written, and describes its daemon.
fn plan(kind: DaemonKind, text: &str, program: &Program) -> Result<RunRecord> {
    let mut draft = NamedTempFile::new()?;
    draft.write_all(text.as_bytes())?;
    let path = draft.path().display().to_string();
    configured(kind, &[format!("--config={path}")], program).map_err(|error| {
        let problem = error.to_string().replace(&path, &config_file(kind).to_string_lossy());
        anyhow!("the configuration of the {kind} is invalid: {problem}")
    })
}

/// Replaces a file atomically. An existing file keeps its owner and permissions, because it may contain secrets.
fn write_config(path: &Path, text: &str) -> io::Result<()> {
    fs::create_dir_all(CONFIG_DIRECTORY)?;
    let mut new = NamedTempFile::new_in(CONFIG_DIRECTORY)?;
    let mut permissions = fs::Permissions::from_mode(0o644);
    if path.try_exists()? {
        let old = path.metadata()?;
        fchown(&new, Some(old.uid()), Some(old.gid()))?;
        permissions = old.permissions();
    }
    new.as_file().set_permissions(permissions)?;
    new.write_all(text.as_bytes())?;
    new.as_file().sync_all()?;
    new.persist(path)?;
    fs::File::open(CONFIG_DIRECTORY)?.sync_all()
}

fn remove_if_present(path: &Path) -> Result<()> {
    if_present(fs::remove_file(path)).map(drop).with_context(|| format!("cannot remove {}", path.display()))
}

/// Returns the message of a log line, if it is a warning or an error. Incidents only repeat and count other warnings.
fn warning_in(line: &str) -> Option<&str> {
    let (head, message) = line.split_once(": ")?;
    let mut words = head.split_whitespace().skip(1);
    let is_warning = matches!(words.next()?, "WARN" | "ERROR");
    (is_warning && words.next()? != "libactor::incident").then_some(message)
}
