//! Settings for sandboxes: downloads, output of tasks, disk and port limits, and garbage collection.

use std::path::PathBuf;

use agent::containerizer::ProcessConfig;
use agent::containerizer::isolation::ports::PortsSettings;
use agent::sandbox_gc::SandboxGcSettings;
use protocol::notation::ByteSize;
use protocol::{Ranges, Resources, Scalar};

use crate::flags::{FlagError, Flags};

fn gc_settings(flags: &Flags) -> Result<SandboxGcSettings, FlagError> {
    let includes_nested = flags.switch("gc_non_executor_container_sandboxes");
    let mut settings = SandboxGcSettings { includes_nested, ..Default::default() };
    flags.assign_duration("gc_delay", &mut settings.delay);
    flags.assign_duration("disk_watch_interval", &mut settings.interval);
    if let Some(text) = flags.text("gc_disk_headroom") {
        let fraction = text.parse::<Scalar>().ok().filter(|fraction| fraction.millis() <= 1000);
        let fraction =
            fraction.ok_or_else(|| flags.invalid("gc_disk_headroom", "expected a fraction from 0 to 1"))?;
        settings.headroom_millionths = fraction.millis() * 1000;
    }
    Ok(settings)
}

/// Adds the settings for sandboxes to the configuration of the containerizer. `offered` are the resources of the agent.
pub(super) fn configure(
    flags: &Flags,
    offered: &Resources,
    config: &mut ProcessConfig,
) -> Result<(), FlagError> {
    let assign_size =
        |name, target: &mut u64| *target = flags.parsed::<ByteSize>(name).map_or(*target, |size| size.0);
    let fetcher = &mut config.fetcher;
    fetcher.cache_dir = flags.text("fetcher_cache_dir").map(PathBuf::from);
    fetcher.frameworks_home = flags.text("frameworks_home").map(PathBuf::from);
    assign_size("fetcher_cache_size", &mut fetcher.cache_bytes);
    assign_size("fetcher_max_unpacked_size", &mut fetcher.max_bytes);
    flags.assign_duration("fetcher_stall_timeout", &mut fetcher.stall_timeout);
    let logger = &mut config.logger;
    logger.rotate = flags.text("container_logger") != Some("plain");
    assign_size("max_stdout_size", &mut logger.max_stdout_bytes);
    assign_size("max_stderr_size", &mut logger.max_stderr_bytes);
    logger.max_rotated_files = flags.parsed("max_log_files").unwrap_or(logger.max_rotated_files);
    let disk = &mut config.settings.disk;
    disk.enforce = flags.switch("enforce_container_disk_quota");
    flags.assign_duration("container_disk_watch_interval", &mut disk.interval);
    config.settings.ports = port_settings(flags, offered)?;
    config.sandbox_gc = gc_settings(flags)?;
    Ok(())
}

fn port_settings(flags: &Flags, offered: &Resources) -> Result<PortsSettings, FlagError> {
    let isolated = match flags.text("container_ports_isolated_range") {
        Some(text) => Some(parse_ports(text).ok_or_else(|| {
            flags.invalid("container_ports_isolated_range", "expected a range of ports such as [1000-2000]")
        })?),
        None => None,
    };
    let offered_only = flags.switch("check_agent_port_range_only");
    if offered_only && isolated.is_some() {
        let problem = "it can't be combined with --container_ports_isolated_range";
        return Err(flags.invalid("check_agent_port_range_only", problem));
    }
    let mut settings = PortsSettings {
        enforce: flags.switch("enforce_container_ports"),
        isolated,
        offered_only,
        offered: offered.ranges("ports"),
        ..PortsSettings::default()
    };
    flags.assign_duration("container_ports_watch_interval", &mut settings.interval);
    Ok(settings)
}

fn parse_ports(text: &str) -> Option<Ranges> {
    let ranges = format!("ports:{text}").parse::<Resources>().ok()?.ranges("ports");
    (!ranges.is_empty()).then_some(ranges)
}
