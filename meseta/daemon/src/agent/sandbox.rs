//! Flags for sandboxes: downloads, output of tasks, disk and port limits, and garbage collection.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use clap::{Args, ValueEnum};
use containerizer::ProcessConfig;
use protocol::notation::ByteSize;
use protocol::{Ranges, Scalar};

use crate::flags::parsers::{duration, fraction, optional_path, port_ranges};
use crate::flags::{InvalidFlag, invalid};

/// Flags for the downloads into sandboxes.
#[derive(Debug, Args)]
#[command(rename_all = "snake_case", next_help_heading = "Fetcher")]
pub struct FetcherFlags {
    /// Cache for downloaded files (default: 'fetch' in the work directory).
    #[arg(long, value_name = "DIR")]
    fetcher_cache_dir: Option<PathBuf>,
    /// Maximum size of the cache of downloads, and of that of uploads (default: 2GB, and a tenth of the disk).
    #[arg(long, value_name = "SIZE")]
    fetcher_cache_size: Option<ByteSize>,
    /// Fail a download that receives no data for this long.
    #[arg(long, value_name = "DURATION", default_value = "1mins", value_parser = duration)]
    pub fetcher_stall_timeout: Duration,
    /// Maximum size of the downloaded and unpacked files of one container.
    #[arg(long, value_name = "SIZE", default_value = "10GB")]
    fetcher_max_unpacked_size: ByteSize,
    /// Base directory for relative paths in the URIs that tasks fetch.
    #[arg(long, value_name = "DIR", value_parser = optional_path)]
    frameworks_home: Option<PathBuf>,
    /// Hadoop installation whose client downloads hdfs:// URIs (default: HADOOP_HOME, or else 'hadoop' in PATH).
    #[arg(long, value_name = "DIR", value_parser = hadoop_home)]
    hadoop_home: Option<PathBuf>,
    /// Programs that download the URIs of further schemes, such as gs=/usr/local/bin/fetch-gs.
    #[arg(long, value_name = "SCHEME=PATH,...", value_parser = scheme_programs)]
    fetcher_programs: Option<BTreeMap<String, PathBuf>>,
}

impl FetcherFlags {
    /// Applies the flags to the configuration of the containerizer.
    pub fn apply(&self, config: &mut ProcessConfig) {
        let fetcher = &mut config.fetcher;
        fetcher.cache_dir.clone_from(&self.fetcher_cache_dir);
        if let Some(size) = self.fetcher_cache_size {
            fetcher.cache_bytes = size.bytes();
            fetcher.chunk_bytes = Some(size.bytes());
        }
        fetcher.stall_timeout = self.fetcher_stall_timeout;
        fetcher.max_bytes = self.fetcher_max_unpacked_size.bytes();
        fetcher.frameworks_home.clone_from(&self.frameworks_home);
        fetcher.scheme_programs = self.fetcher_programs.clone().unwrap_or_default();
        fetcher.hadoop_home.clone_from(&self.hadoop_home);
        config.provisioner.images.hadoop_home.clone_from(&self.hadoop_home);
    }
}

/// Parses a directory. The empty text is the default of Mesos.
fn hadoop_home(text: &str) -> std::io::Result<PathBuf> {
    if text.is_empty() { Ok(PathBuf::new()) } else { std::path::absolute(text) }
}

fn scheme_programs(text: &str) -> anyhow::Result<BTreeMap<String, PathBuf>> {
    let mut programs = BTreeMap::new();
    for entry in text.split(',').map(str::trim).filter(|entry| !entry.is_empty()) {
        let (scheme, path) = entry.split_once('=').context("expected SCHEME=PATH")?;
        let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || "+-.".contains(letter);
        ensure!(!scheme.is_empty() && scheme.chars().all(is_allowed), "'{scheme}' is not a URI scheme");
        let program = PathBuf::from(path);
        ensure!(program.is_absolute() && program.is_file(), "'{path}' is not the absolute path of a program");
        let previous = programs.insert(scheme.to_ascii_lowercase(), program);
        ensure!(previous.is_none(), "the scheme '{scheme}' has two programs");
    }
    Ok(programs)
}

/// Flags for the size and the removal of sandboxes.
#[derive(Debug, Args)]
#[command(rename_all = "snake_case", next_help_heading = "Sandboxes")]
pub struct SandboxFlags {
    /// Maximum time to keep the sandboxes of terminated executors; shorter if the disk fills up.
    #[arg(long, value_name = "DURATION", default_value = "1weeks", value_parser = duration)]
    gc_delay: Duration,
    /// Fraction of the disk to keep free: sandboxes are kept for gc_delay * (1 - headroom - disk usage).
    #[arg(long, value_name = "FRACTION", default_value = "0.1", value_parser = fraction)]
    gc_disk_headroom: Scalar,
    /// Clean up the sandboxes of finished nested containers, such as a pod's tasks, even while their executor is
    /// still running.
    #[arg(long, default_value_t = true)]
    gc_non_executor_container_sandboxes: bool,
    /// How often to check disk usage.
    #[arg(long, value_name = "DURATION", default_value = "1mins", value_parser = duration)]
    disk_watch_interval: Duration,
    /// Kill containers whose sandbox or persistent volume exceeds its size (disk/du).
    #[arg(long)]
    enforce_container_disk_quota: bool,
    /// How often to measure the size of sandboxes (disk/du).
    #[arg(long, value_name = "DURATION", default_value = "15secs", value_parser = duration)]
    container_disk_watch_interval: Duration,
    /// Longest time for which a container waits for the next task of its user; 0secs gives each task a new one.
    #[arg(long, value_name = "DURATION", default_value = "1secs", value_parser = duration)]
    container_idle_time: Duration,
    /// Project IDs for the quotas of sandboxes and volumes (disk/xfs).
    #[arg(long, value_name = "RANGE", default_value = "[1000000-99999999]", value_parser = project_range)]
    xfs_project_range: RangeInclusive<u32>,
    /// Kill containers that exceed a quota, instead of only failing their writes (disk/xfs).
    #[arg(long)]
    xfs_kill_containers: bool,
}

impl SandboxFlags {
    /// Applies the flags to the configuration of the containerizer.
    pub fn apply(&self, config: &mut ProcessConfig) {
        let collector = &mut config.sandbox_gc;
        collector.delay = self.gc_delay;
        collector.headroom_millionths = self.gc_disk_headroom.millis() * 1000;
        collector.includes_nested = self.gc_non_executor_container_sandboxes;
        collector.interval = self.disk_watch_interval;
        config.settings.quotas.ids = self.xfs_project_range.clone();
        config.settings.quotas.kills = self.xfs_kill_containers;
        config.idle_time = self.container_idle_time;
        config.settings.disk.enforce = self.enforce_container_disk_quota;
        config.settings.disk.interval = self.container_disk_watch_interval;
    }
}

/// Flags for the files `stdout` and `stderr` in sandboxes.
#[derive(Debug, Args)]
#[command(rename_all = "snake_case", next_help_heading = "Output of tasks")]
pub struct OutputFlags {
    /// Whether the stdout and stderr files of tasks are rotated or grow without limit.
    #[arg(long, value_name = "NAME", default_value = "bounded")]
    container_logger: LoggerName,
    /// Size at which stdout is rotated to stdout.1.
    #[arg(long, value_name = "SIZE", default_value = "10MB")]
    max_stdout_size: ByteSize,
    /// Size at which stderr is rotated to stderr.1.
    #[arg(long, value_name = "SIZE", default_value = "10MB")]
    max_stderr_size: ByteSize,
    /// Number of rotated files to keep for each stream.
    #[arg(long, value_name = "N", default_value = "1")]
    max_log_files: u64,
}

/// The values of `--container_logger`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum LoggerName {
    Bounded,
    Plain,
}

impl OutputFlags {
    /// Applies the flags to the configuration of the containerizer.
    pub fn apply(&self, config: &mut ProcessConfig) {
        let logger = &mut config.logger;
        logger.rotate = self.container_logger == LoggerName::Bounded;
        logger.max_stdout_bytes = self.max_stdout_size.bytes();
        logger.max_stderr_bytes = self.max_stderr_size.bytes();
        logger.max_rotated_files = self.max_log_files;
    }
}

/// Flags for the ports on which containers may listen.
#[derive(Debug, Args)]
#[command(rename_all = "snake_case", next_help_heading = "Ports of tasks")]
pub struct PortFlags {
    /// Kill containers that listen on ports not allocated to them (network/ports).
    #[arg(long)]
    enforce_container_ports: bool,
    /// Ports to check, such as [1000-2000] (default: all but the ephemeral ports of the kernel).
    #[arg(long, value_name = "RANGE", value_parser = port_ranges)]
    container_ports_isolated_range: Option<Ranges>,
    /// Check only the ports that the agent offers.
    #[arg(long)]
    check_agent_port_range_only: bool,
    /// How often to check which ports containers are listening on.
    #[arg(long, value_name = "DURATION", default_value = "30secs", value_parser = duration)]
    container_ports_watch_interval: Duration,
}

impl PortFlags {
    /// Applies the flags to the configuration of the containerizer.
    ///
    /// # Errors
    /// Two flags select the ports to check.
    pub fn apply(&self, config: &mut ProcessConfig) -> Result<(), InvalidFlag> {
        if self.check_agent_port_range_only && self.container_ports_isolated_range.is_some() {
            let problem = "it can't be combined with --container_ports_isolated_range";
            return Err(invalid("check_agent_port_range_only", problem));
        }
        let ports = &mut config.settings.ports;
        ports.enforce = self.enforce_container_ports;
        ports.isolated.clone_from(&self.container_ports_isolated_range);
        ports.offered_only = self.check_agent_port_range_only;
        ports.interval = self.container_ports_watch_interval;
        Ok(())
    }
}

fn project_range(text: &str) -> anyhow::Result<RangeInclusive<u32>> {
    let bounds = text.trim_matches(['[', ']']).split_once('-');
    let range = bounds.and_then(|(first, last)| Some(first.trim().parse().ok()?..=last.trim().parse().ok()?));
    let is_valid =
        |range: &RangeInclusive<u32>| !range.is_empty() && *range.start() > 0 && *range.end() < u32::MAX;
    range.filter(is_valid).context("expected one range of positive numbers, such as [5000-10000]")
}
