//! Configuration of the master and its replica.

use std::path::PathBuf;
use std::time::Duration;

use allocator::{AllocatorConfig, Quantities, RegexLimits};
use master::core::MasterConfig;
use protocol::notation::{ByteSize, Percent, Rate};
use protocol::resources::Value;
use protocol::{Resource, Resources, Role, Scalar};

use super::super::{CommandError, daemon};
use super::scheduling;
use crate::PLUGINS;
use crate::flags::{FlagError, Flags, parse_weights};

const DEFAULT_ELECTION_TIMEOUT: Duration = Duration::from_millis(250);
/// With a shorter timeout, a busy disk or a thread that waits for a CPU would look like a failed leader. Not in Mesos.
const MIN_ELECTION_TIMEOUT: Duration = Duration::from_millis(50);
/// Not in Mesos.
const MAX_ELECTION_TIMEOUT: Duration = Duration::from_secs(60);
/// Raft ticks per election timeout.
const TICKS_PER_ELECTION: u32 = 10;

/// Returns the configuration of the master.
///
/// # Errors
/// A flag has an invalid value.
pub fn master_config(flags: &Flags) -> Result<MasterConfig, CommandError> {
    let mut config = MasterConfig {
        hostname: daemon::hostname(flags),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        cluster: flags.text("cluster").map(Into::into),
        offer_timeout: flags.duration("offer_timeout"),
        acls: daemon::acls(flags)?,
        authenticate_frameworks: requires_login(flags, "authenticate_frameworks")?,
        authenticate_agents: requires_login(flags, "authenticate_agents")?,
        domain: daemon::domain(flags)?,
        require_agent_domain: flags.switch("require_agent_domain"),
        whitelist: whitelist(flags)?,
        ..MasterConfig::default()
    };
    flags.assign_duration("allocation_interval", &mut config.allocation_interval);
    flags.assign_duration("agent_ping_timeout", &mut config.agent_ping_timeout);
    flags.assign_duration("agent_reregister_timeout", &mut config.agent_reregister_timeout);
    flags.assign_duration("registry_gc_interval", &mut config.registry_gc_interval);
    flags.assign_duration("registry_max_agent_age", &mut config.registry_max_agent_age);
    let assign_count = |name, target: &mut usize| *target = flags.parsed(name).unwrap_or(*target);
    assign_count("registry_max_agent_count", &mut config.registry_max_agent_count);
    assign_count("max_completed_frameworks", &mut config.max_completed_frameworks);
    assign_count("max_completed_tasks_per_framework", &mut config.max_completed_tasks_per_framework);
    assign_count("max_unreachable_tasks_per_framework", &mut config.max_unreachable_tasks_per_framework);
    let rate = flags.parsed::<Rate>("agent_removal_rate_limit");
    config.agent_removal_rate_limit = rate.map(|rate| (rate.permits, rate.per));
    if let Some(limit) = flags.parsed::<Percent>("recovery_agent_removal_limit") {
        config.recovery_agent_removal_limit = u32::try_from(limit.of(100)).unwrap_or(100);
    }
    if let Some(text) = flags.text("max_agent_ping_timeouts") {
        let parsed = text.parse::<u32>().ok().filter(|count| *count > 0);
        config.max_agent_ping_timeouts = parsed
            .ok_or_else(|| flags.invalid("max_agent_ping_timeouts", "expected a whole number above zero"))?;
    }
    for name in ["allocation_interval", "agent_ping_timeout", "registry_gc_interval"] {
        if flags.duration(name).is_some_and(|duration| duration.is_zero()) {
            return Err(flags.invalid(name, "expected a duration above zero").into());
        }
    }
    let weights = flags.text("weights").map(parse_weights).transpose()?.unwrap_or_default();
    config.weights =
        weights.into_iter().map(|(role, weight)| (Role::from(role), Scalar::millis(weight))).collect();
    config.allocator = AllocatorConfig {
        min_allocatable: min_allocatable(flags)?,
        filter_gpu_resources: flags.switch("filter_gpu_resources"),
        fair_sharing_excluded_resource_names: flags
            .text("fair_sharing_excluded_resource_names")
            .map(|names| names.split(',').map(|name| name.trim().to_owned()).collect())
            .unwrap_or_default(),
        regex_limits: regex_limits(flags),
        ..AllocatorConfig::default()
    };
    scheduling::configure(flags, PLUGINS.get().copied().unwrap_or_default(), &mut config)?;
    Ok(config)
}

/// Returns the file with the hosts whose agents are offered. `*` stands for all hosts.
fn whitelist(flags: &Flags) -> Result<Option<PathBuf>, FlagError> {
    let Some(path) = flags.text("whitelist").filter(|path| !["", "*"].contains(path)) else {
        return Ok(None);
    };
    match std::fs::File::open(path) {
        Ok(_) => Ok(Some(path.into())),
        Err(error) => Err(flags.invalid("whitelist", format!("cannot read the file: {error}"))),
    }
}

fn regex_limits(flags: &Flags) -> RegexLimits {
    let default = RegexLimits::default();
    let bytes = flags.parsed::<ByteSize>("offer_constraints_re2_max_mem");
    RegexLimits {
        max_bytes: bytes.and_then(|size| size.bytes().try_into().ok()).unwrap_or(default.max_bytes),
        max_program_size: flags
            .parsed("offer_constraints_re2_max_program_size")
            .unwrap_or(default.max_program_size),
    }
}

/// Returns the interval of Raft's ticks, which follows from `--election_timeout`.
///
/// # Errors
/// The election timeout is too short or too long.
pub fn raft_tick(flags: &Flags) -> Result<Duration, FlagError> {
    let timeout = flags.duration("election_timeout").unwrap_or(DEFAULT_ELECTION_TIMEOUT);
    if !(MIN_ELECTION_TIMEOUT..=MAX_ELECTION_TIMEOUT).contains(&timeout) {
        return Err(flags.invalid("election_timeout", "expected 50ms to 1mins"));
    }
    Ok(timeout / TICKS_PER_ELECTION)
}

/// Parses alternatives separated by `|`, each a list of scalar resources.
fn min_allocatable(flags: &Flags) -> Result<Vec<Quantities>, FlagError> {
    const NAME: &str = "min_allocatable_resources";
    let text = flags.text(NAME).unwrap_or_default();
    let alternatives = text.split('|').filter(|alternative| !alternative.trim().is_empty());
    alternatives
        .map(|alternative| {
            let invalid = || flags.invalid(NAME, "expected resources such as cpus:0.01|mem:32;disk:10");
            let resources: Resources = alternative.parse().map_err(|_| invalid())?;
            let quantity = |resource: &Resource| match &resource.value {
                Value::Scalar(amount) => Some((resource.name.to_string(), *amount)),
                _ => None,
            };
            let quantities: Option<Quantities> = resources.iter().map(quantity).collect();
            quantities.ok_or_else(invalid)
        })
        .collect()
}

/// Returns whether clients of libprocess must log in, if a flag decides that.
fn requires_login(flags: &Flags, name: &'static str) -> Result<Option<bool>, FlagError> {
    let required = flags.is_set(name).then(|| flags.switch(name));
    if required == Some(true) && flags.switch("insecure") {
        return Err(flags.invalid(name, "with --insecure, nobody has to log in; remove one of the two"));
    }
    Ok(required)
}
