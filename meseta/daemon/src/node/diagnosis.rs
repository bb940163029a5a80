//! The facts that a master or an agent reports to `meseta doctor`, and the actor that serves them with its log.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::UNIX_EPOCH;
use std::{fs, io};

use api::diagnosis::{CertificatePeriod, DaemonDetails, DaemonReport, Headroom};
use containerizer::host::rootless::is_root_of_host;
use containerizer::network::cluster::{probe_own_containers, probe_peers, recorded_problems};
use containerizer::network::firewalls::{NeededPorts, opening_commands};
use host_network::network_folder;
use libactor::security::NodeCertificate;
use libactor::{Clock, Node, Reply, SpawnError, Time, actor};
use linux::if_present;
use master::{DIAGNOSIS_ACTOR, Diagnose, DiagnosisTopic};
use nix::sys::statvfs::{FsFlags, statvfs};
use protocol::UnixTime;
use protocol::resources::Ranges;
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;

use super::logins::LoginFlags;
use crate::agent::known_masters::with_remembered;
use crate::flags::FlagValues;
use crate::process::log_store::{LogDirectory, STORE};
use crate::program::Program;

/// Maximum number of requests in progress. Each occupies a thread, for good if the disk hangs.
const MAX_REQUESTS: usize = 16;
/// Maximum number of ranges of task ports in the commands for a firewall. A rule of iptables takes 15 numbers.
const MAX_OPENED_SPANS: usize = 6;

/// The facts that are fixed while a daemon runs. They are also stored, for the time when it does not.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RunRecord {
    /// The fixed part of the daemon's reports.
    pub report: DaemonReport,
    pub flags: BTreeMap<String, String>,
    /// The ID of the process. Absent once it has ended in order.
    pub pid: Option<u32>,
    /// The address on which the daemon listens.
    pub address: Option<SocketAddr>,
    /// The masters in the daemon's flags, each as `host:port`.
    pub masters: Vec<String>,
    /// The ports that an agent offers to tasks.
    pub task_ports: Vec<PortSpan>,
    /// Whether the daemon is an agent.
    pub is_agent: bool,
}

/// A range of ports, including both ends.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct PortSpan {
    first: u64,
    last: u64,
}

impl RunRecord {
    /// Describes this process.
    pub fn new(program: &Program) -> Self {
        let report = DaemonReport {
            version: program.version.meseta_version.clone(),
            commit: program.version.git_sha.clone(),
            started_at: seconds(Clock::real().now()),
            ..DaemonReport::default()
        };
        Self { report, pid: Some(std::process::id()), ..Self::default() }
    }

    /// Adds the configuration of a daemon.
    pub fn with_flags(mut self, values: &FlagValues, logins: &LoginFlags, masters: Vec<String>) -> Self {
        self.flags =
            values.public().map(|value| (value.name().to_owned(), value.for_logs().to_owned())).collect();
        self.report.insecure = logins.insecure;
        let period = |until| CertificatePeriod { from: self.report.started_at, until: seconds(until) };
        self.report.https_certificate = logins.https_expiry().map(period);
        Self { masters, ..self }
    }

    /// Adds the work directory, and the address that the daemon is about to open.
    pub fn at(mut self, work_dir: &Path, ip: Option<IpAddr>, port: u16) -> Self {
        let work_dir = work_dir.canonicalize().unwrap_or_else(|_| work_dir.to_owned());
        self.report.work_dir = work_dir.display().to_string();
        Self { address: Some(SocketAddr::new(ip.unwrap_or(Ipv4Addr::LOCALHOST.into()), port)), ..self }
    }

    /// Adds the facts about the containers of an agent.
    pub fn set_containers(&mut self, disabled_isolators: &[(&str, String)], ports: &Ranges) {
        // Most hosts have no GPU.
        let missing = disabled_isolators.iter().filter(|(name, _)| !name.starts_with("gpu/"));
        self.report.disabled_isolators =
            missing.map(|(name, why)| ((*name).to_owned(), why.clone())).collect();
        self.task_ports = ports.iter().map(|(first, last)| PortSpan { first, last }).collect();
    }

    /// Reads the record of the last process, if there is a valid one.
    pub fn read(directory: &LogDirectory) -> Option<Self> {
        serde_json::from_slice(&fs::read(directory.run_file()).ok()?).ok()
    }

    /// Returns whether the process, which no longer runs, has neither ended in order nor reported a crash.
    pub fn was_killed(&self, directory: &LogDirectory) -> bool {
        self.pid.is_some() && crashed_at(directory).is_none_or(|time| time < self.report.started_at)
    }

    /// Completes the report with the current state of the host.
    pub fn measure(&self, work_dir: &Path, directory: &LogDirectory) -> DaemonReport {
        let mut report = DaemonReport {
            kernel: kernel_setting("kernel/osrelease"),
            work_dir: work_dir.display().to_string(),
            crashed_at: crashed_at(directory),
            open_files: self.pid.and_then(open_files),
            ephemeral_task_ports: count_ephemeral(
                &self.task_ports,
                &kernel_setting("net/ipv4/ip_local_port_range"),
                &kernel_setting("net/ipv4/ip_local_reserved_ports"),
            ),
            network_problems: recorded_problems(&network_folder(work_dir)),
            ..self.report.clone()
        };
        // Before the first start, the work directory does not exist.
        match statvfs(work_dir.ancestors().find(|path| path.exists()).unwrap_or(work_dir)) {
            Ok(disk) => {
                let limited = |free, total| (total > 0).then_some(Headroom { free, total });
                let unit = disk.fragment_size();
                report.disk_bytes = limited(disk.blocks_available() * unit, disk.blocks() * unit);
                report.disk_inodes = limited(disk.files_available(), disk.files());
                let is_read_only = disk.flags().contains(FsFlags::ST_RDONLY);
                report.disk_error = is_read_only.then(|| "the file system is read-only".to_owned());
            }
            Err(error) => report.disk_error = Some(error.to_string()),
        }
        if is_root_of_host()
            && let Err(error) = self.test_network(work_dir, &mut report)
        {
            report.network_problems.push(format!("cannot test the network: {error}"));
        }
        DaemonReport { now: seconds(Clock::real().now()), ..report }
    }

    /// Adds the traffic that is blocked, and the commands for this host's firewalls. Blocks for a few seconds.
    fn test_network(&self, work_dir: &Path, report: &mut DaemonReport) -> io::Result<()> {
        let Some(address) = self.address.filter(|address| !address.ip().is_loopback()) else { return Ok(()) };
        if !self.is_agent {
            report.firewall_commands = match opening_commands(&NeededPorts::Master(address.port())) {
                // A packaged master is root without capabilities.
                Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Vec::new(),
                commands => commands?,
            };
            return Ok(());
        }
        let offered = self.task_ports.iter().take(MAX_OPENED_SPANS).map(|span| span.first..=span.last);
        report.firewall_commands = opening_commands(&NeededPorts::Agent(address.port(), offered.collect()))?;
        if self.pid.is_none() {
            return Ok(());
        }
        let task_port = self.task_ports.first().and_then(|span| span.last.try_into().ok());
        std::thread::scope(|scope| {
            let own = std::thread::Builder::new()
                .spawn_scoped(scope, || probe_own_containers(work_dir, &self.known_masters(work_dir)))?;
            report.blocked_traffic = probe_peers(&network_folder(work_dir), task_port)?;
            report.blocked_traffic.extend(own.join().expect("a probe must not panic")?);
            Ok(())
        })
    }

    /// Returns the masters in the flags, and those that an agent has learned of since.
    pub fn known_masters(&self, work_dir: &Path) -> Vec<String> {
        let configured = self.masters.iter().filter_map(|master| master.parse().ok()).collect();
        with_remembered(work_dir, configured).iter().map(ToString::to_string).collect()
    }

    /// Returns the flags and the last crash report.
    ///
    /// # Errors
    /// There is a crash report, but it cannot be read.
    pub fn details(&self, directory: &LogDirectory) -> io::Result<DaemonDetails> {
        let crash_report = if_present(fs::read(directory.crash_file()))?
            .map(|report| String::from_utf8_lossy(&report).into_owned());
        Ok(DaemonDetails { flags: self.flags.clone(), crash_report })
    }

    /// Starts the actor that answers the masters.
    ///
    /// # Errors
    /// The node is shutting down.
    pub fn serve(&self, node: &Node, work_dir: &Path, directory: LogDirectory) -> Result<(), SpawnError> {
        let source =
            FactSource { node: node.clone(), record: self.clone(), work_dir: work_dir.to_owned(), directory };
        let actor =
            DiagnosisActor { source: Arc::new(source), slots: Arc::new(Semaphore::new(MAX_REQUESTS)) };
        node.spawn_with(DIAGNOSIS_ACTOR, |_| actor, libactor::Behavior::install).map(drop)
    }
}

/// The stored record of this process. Its drop records that the process ends in order.
pub struct RecordedRun {
    pub record: RunRecord,
    work_dir: PathBuf,
    directory: LogDirectory,
}

impl RecordedRun {
    /// Replaces the record of the previous process, and logs how that has ended if it could not do so itself.
    pub fn begin(mut record: RunRecord, work_dir: &Path, component: &str) -> Self {
        let directory = LogDirectory::new(work_dir, component);
        if let Some(previous) = RunRecord::read(&directory).filter(|previous| previous.was_killed(&directory))
        {
            tracing::info!(pid = previous.pid, "the previous process was killed, or its host has failed");
            record.report.was_killed = true;
        }
        let run = Self { record, work_dir: work_dir.to_owned(), directory };
        run.store();
        run
    }

    /// Stores the completed record, and starts the actor that answers the masters.
    ///
    /// # Errors
    /// The node is shutting down.
    pub fn serve(&mut self, node: &Node) -> Result<(), SpawnError> {
        self.record.address = Some(node.bound_address());
        self.store();
        self.record.serve(node, &self.work_dir, self.directory.clone())
    }

    fn store(&self) {
        let path = self.directory.run_file();
        let write = || {
            // An existing file has its space already.
            if !path.exists() {
                self.directory.prepare()?;
            }
            fs::write(&path, serde_json::to_vec(&self.record)?)
        };
        if let Err(error) = write() {
            tracing::warn!(path = %path.display(), %error, "cannot store the description of this process");
        }
    }
}

impl Drop for RecordedRun {
    fn drop(&mut self) {
        self.record.pid = None;
        self.store();
    }
}

struct FactSource {
    node: Node,
    record: RunRecord,
    work_dir: PathBuf,
    directory: LogDirectory,
}

impl FactSource {
    fn json(&self, topic: DiagnosisTopic) -> io::Result<String> {
        Ok(match topic {
            DiagnosisTopic::Report => serde_json::to_string(&DaemonReport {
                certificate: self.node.security().certificate().as_ref().map(period_of),
                problems: self.node.readiness().problems(),
                ..self.record.measure(&self.work_dir, &self.directory)
            })?,
            DiagnosisTopic::Details => serde_json::to_string(&self.record.details(&self.directory)?)?,
            DiagnosisTopic::Log(selection) => serde_json::to_string(&STORE.read(selection)?)?,
        })
    }
}

struct DiagnosisActor {
    source: Arc<FactSource>,
    slots: Arc<Semaphore>,
}

#[actor]
impl DiagnosisActor {
    fn diagnose(&mut self, Diagnose(topic): Diagnose, reply: Reply<Result<String, String>>) {
        let Ok(slot) = self.slots.clone().try_acquire_owned() else {
            return reply.send(Err("too many requests wait for the disk of the work directory".to_owned()));
        };
        let source = self.source.clone();
        libactor::task::spawn(async move {
            let answer = tokio::task::spawn_blocking(move || source.json(topic)).await;
            reply.send(answer.unwrap_or_else(|error| Err(error.into())).map_err(|error| error.to_string()));
            drop(slot);
        });
    }
}

/// Returns the period in which the certificate of a node is valid.
pub fn period_of(certificate: &NodeCertificate) -> CertificatePeriod {
    let identity = certificate.identity();
    CertificatePeriod { from: seconds(identity.from), until: seconds(identity.until) }
}

fn seconds(time: Time) -> f64 {
    UnixTime(time.as_nanos()).as_secs_f64()
}

fn crashed_at(directory: &LogDirectory) -> Option<f64> {
    let modified = directory.crash_file().metadata().ok()?.modified().ok()?;
    Some(modified.duration_since(UNIX_EPOCH).ok()?.as_secs_f64())
}

/// Returns a value in `/proc/sys`, or the empty text if this kernel does not have it.
fn kernel_setting(name: &str) -> String {
    fs::read_to_string(format!("/proc/sys/{name}")).unwrap_or_default().trim().to_owned()
}

fn open_files(pid: u32) -> Option<Headroom> {
    let limits = fs::read_to_string(format!("/proc/{pid}/limits")).ok()?;
    let limit = limits.lines().find_map(|line| line.strip_prefix("Max open files"))?;
    let total: u64 = limit.split_whitespace().next()?.parse().ok()?;
    let open = fs::read_dir(format!("/proc/{pid}/fd")).ok()?.count() as u64;
    Some(Headroom { free: total.saturating_sub(open), total })
}

/// Counts the offered ports that are in the kernel's range for outgoing connections, and not reserved.
fn count_ephemeral(offered: &[PortSpan], range: &str, reserved: &str) -> u64 {
    let parse = |text: &str| {
        let (first, last) = text.split_once(['-', '\t']).unwrap_or((text, text));
        Some(PortSpan { first: first.parse().ok()?, last: last.parse().ok()? })
    };
    let Some(range) = parse(range) else { return 0 };
    let reserved: Vec<PortSpan> = reserved.split(',').filter_map(parse).collect();
    let shared = offered.iter().flat_map(|span| span.first.max(range.first)..=span.last.min(range.last));
    shared.filter(|port| !reserved.iter().any(|span| (span.first..=span.last).contains(port))).count() as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reserved_ports_are_not_ephemeral() {
        let offered = [PortSpan { first: 31000, last: 32000 }];
        assert_eq!(count_ephemeral(&offered, "32768\t60999", ""), 0);
        assert_eq!(count_ephemeral(&offered, "1024\t65535", ""), 1001);
        assert_eq!(count_ephemeral(&offered, "1024\t65535", "31000,31003-32000"), 2);
    }
}
