//! Checks the daemons of this host. It needs neither a leader nor a login.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};

use api::diagnosis::{ClockOffset, DaemonDetails, DaemonReport, LogPart, LogSelection};
use client::ReadinessProbe;
use jiff::fmt::rfc2822::DateTimeParser;

use super::findings::{Diagnosis, Severity, Topic};
use super::rules::{self, ExaminedDaemon};
use crate::commands::in_parallel;
use crate::output::units::now;

/// Time by which the header `Date` may be behind: it has whole seconds, and servers reuse it for one.
const DATE_LAG_SECS: f64 = 2.0;

/// Whether a process uses a work directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProcessState {
    Running,
    Stopped,
    /// The daemon has only a configuration. The package installs one for both daemons on each host.
    NeverStarted,
}

/// A master or an agent of this host.
pub struct HostDaemon {
    /// `master` or `agent`.
    pub component: String,
    pub state: ProcessState,
    pub report: DaemonReport,
    pub details: DaemonDetails,
    /// A description of each mount that tasks may need, and whose server hangs or is gone.
    pub broken_mounts: Vec<String>,
    /// The address on which the daemon listens, or would listen.
    pub address: Option<SocketAddr>,
    /// The masters in its flags, each as `host:port`.
    pub masters: Vec<String>,
    pub read_log: Box<dyn Fn(LogSelection) -> io::Result<LogPart>>,
}

/// Records the findings about the daemons of this host, and returns those that could be examined.
pub fn check(found: Vec<anyhow::Result<HostDaemon>>, diagnosis: &mut Diagnosis) -> Vec<HostDaemon> {
    let mut daemons = Vec::new();
    for daemon in found {
        match daemon {
            Ok(daemon) => daemons.push(daemon),
            Err(error) => diagnosis.about(Topic::Daemons, "").fail(
                format!("{error:#}"),
                "Run this command as the user of the daemon, usually root. 'meseta host config check' checks a configuration.",
            ),
        }
    }
    if daemons.iter().any(|daemon| daemon.state != ProcessState::NeverStarted) {
        for unused in daemons.extract_if(.., |daemon| daemon.state == ProcessState::NeverStarted) {
            diagnosis.skip(
                Topic::Daemons,
                format!("the {} has a configuration, but has never run", unused.component),
            );
        }
    }
    let mut examined = Vec::new();
    for daemon in &mut daemons {
        let name = format!("{} in {}", daemon.component, daemon.report.work_dir);
        if daemon.state == ProcessState::Running {
            daemon.check_running(&name, diagnosis);
        } else {
            daemon.check_stopped(&name, diagnosis);
        }
        for problem in &daemon.broken_mounts {
            diagnosis.about(Topic::Disks, &name).warn(
                problem.clone(),
                "Check its server and the network. Jobs that need it start on other hosts, or wait.",
            );
        }
        daemon.masters.retain(|master| daemon.address.is_none_or(|own| own.to_string() != *master));
        daemon.check_masters(&name, diagnosis);
        diagnosis.pass(Topic::Ports, "the own port is usable, and the masters in the flags answer");
        examined.push(ExaminedDaemon {
            name,
            is_agent: daemon.is_agent(),
            report: daemon.report.clone(),
            clock: None,
        });
    }
    rules::check_daemons(&examined, &[], diagnosis);
    // A host cannot see that packets to it are dropped.
    rules::list_firewalls(&examined, diagnosis);
    daemons
}

impl HostDaemon {
    fn is_agent(&self) -> bool {
        self.component == "agent"
    }

    fn check_running(&mut self, name: &str, diagnosis: &mut Diagnosis) {
        let Some(mut address) = self.address else {
            return diagnosis
                .skip(Topic::Daemons, format!("the {name} runs, but has not stored its address"));
        };
        if address.ip().is_unspecified() {
            address.set_ip(if address.is_ipv4() {
                Ipv4Addr::LOCALHOST.into()
            } else {
                Ipv6Addr::LOCALHOST.into()
            });
        }
        match ReadinessProbe::of(&address.to_string()) {
            Ok(probe) => self.report.problems.extend(probe.problems),
            Err(error) => diagnosis.about(Topic::Daemons, name).fail(
                format!("runs, but does not answer at {address}: {error}"),
                "The process is starting, frozen or overloaded. If it hangs, SIGABRT ends it with a backtrace.",
            ),
        }
        let installed = env!("CARGO_PKG_VERSION");
        if self.report.version != installed {
            diagnosis.about(Topic::Versions, name).warn(
                format!("runs version {}, and this program has {installed}", self.report.version),
                "Restart the daemon to complete the upgrade. Tasks continue.",
            );
        }
    }

    fn check_stopped(&self, name: &str, diagnosis: &mut Diagnosis) {
        let mut findings = diagnosis.about(Topic::Daemons, name);
        let start = format!("Start it, for example with 'systemctl start meseta-{}'.", self.component);
        if self.state == ProcessState::NeverStarted {
            findings.warn("has never run", &start);
        } else {
            let ending = if self.report.was_killed {
                "it was killed, or the host has failed".to_owned()
            } else if self.report.crashed_at >= Some(self.report.started_at) {
                let report = self.details.crash_report.as_deref().unwrap_or_default();
                format!("it has crashed: {}", report.lines().next().unwrap_or_default())
            } else {
                self.last_event().unwrap_or_else(|error| format!("its log cannot be read: {error}"))
            };
            let advice = format!("Its log is in {}/log. {start}", self.report.work_dir);
            findings.fail(format!("does not run; {ending}"), &advice);
        }
        if let Some(address) = self.address
            && let Err(error) = TcpListener::bind(address)
        {
            diagnosis.about(Topic::Ports, name).fail(
                format!("cannot listen on {address}: {error}"),
                "Check --ip and --port. 'ss -ltnp' shows the process that has the port.",
            );
        }
    }

    /// Describes the last line of the log.
    fn last_event(&self) -> io::Result<String> {
        let log = (self.read_log)(LogSelection { offset: None, tail: Some(1) })?.text;
        let line = log.lines().next();
        Ok(line.map_or("its log is empty".to_owned(), |line| format!("its log ends with: {line:.400}")))
    }

    fn check_masters(&self, name: &str, diagnosis: &mut Diagnosis) {
        let answers = in_parallel(&self.masters, |master| clock_of(master));
        let is_cut_off =
            self.is_agent() && self.state != ProcessState::NeverStarted && answers.iter().all(Result::is_err);
        let mut clocks = Vec::new();
        for (master, answer) in self.masters.iter().zip(answers) {
            match answer {
                Ok(clock) => clocks.extend(clock),
                Err(error) => diagnosis.about(Topic::Ports, name).add(
                    if is_cut_off { Severity::Failed } else { Severity::Warning },
                    format!("cannot reach the master {master}: {error}"),
                    "Check that the master runs, that its --ip is not 127.0.0.1, and that no firewall blocks its port.",
                ),
            }
        }
        clocks.sort_by(|one, other| one.min_secs.total_cmp(&other.min_secs));
        if let Some(median) = clocks.get(clocks.len() / 2) {
            rules::check_clock(name, ClockOffset::default(), *median, diagnosis);
        }
    }
}

/// Measures by how much the clock of a master is ahead. A login would fail if that is very much.
fn clock_of(master: &str) -> Result<Option<ClockOffset>, client::ConnectionError> {
    let asked_at = now();
    let date =
        ReadinessProbe::of(master)?.date.and_then(|date| DateTimeParser::new().parse_timestamp(date).ok());
    let shown = date.map(|date| date.as_second() as f64);
    Ok(shown.map(|shown| ClockOffset { min_secs: shown - now(), max_secs: shown + DATE_LAG_SECS - asked_at }))
}
