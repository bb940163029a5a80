//! Flags that select the allocator and the sorters, and those of priorities and preemption.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use allocator::{PlacementPolicy, Quantities, SorterKind};
use anyhow::{Context as _, Result, ensure};
use clap::{Args, ValueEnum};
use master::core::MasterConfig;
use protocol::notation::ByteSize;
use protocol::resources::Value;
use protocol::{Resource, Resources, Role, Scalar};

use crate::flags::parsers::{Names, duration, fraction, items, positive_duration, role};
use crate::flags::{InvalidFlag, invalid};
use crate::program::Plugins;

/// Flags that configure the allocator.
#[derive(Debug, Args)]
#[command(rename_all = "snake_case", next_help_heading = "Allocation")]
pub struct AllocatorFlags {
    /// Allocator: HierarchicalDRF, or a plug-in.
    #[arg(long, value_name = "NAME", default_value = "HierarchicalDRF")]
    allocator: String,
    /// If quotas are set, a new leader makes no offers until this fraction of the agents has reconnected.
    #[arg(long, value_name = "0..1", default_value = "0.8", value_parser = fraction)]
    allocator_agent_recovery_factor: Scalar,
    /// How long a new leader waits for agents to reconnect before it makes offers anyway.
    #[arg(long, value_name = "DURATION", default_value = "10mins", value_parser = duration)]
    allocator_recovery_timeout: Duration,
    /// Roles besides * to which frameworks may subscribe (default: all).
    #[arg(long, value_name = "ROLE,...", value_parser = roles)]
    roles: Option<BTreeSet<Role>>,
    /// Role weights; unlisted roles have a weight of 1.
    #[arg(long, value_name = "ROLE=WEIGHT,...", value_parser = weights)]
    weights: Option<BTreeMap<Role, u64>>,
    /// Order of the roles: drf (the lowest dominant share first), random, or a plug-in.
    #[arg(long, value_name = "NAME", default_value = "drf", alias = "user_sorter")]
    role_sorter: String,
    /// Order of the frameworks in a role: drf, random, or a plug-in.
    #[arg(long, value_name = "NAME", default_value = "drf")]
    framework_sorter: String,
    /// Minimum free resources that an agent needs before it is offered; meeting any one alternative is enough.
    #[arg(long, value_name = "RESOURCES|...", default_value = "cpus:0.01|mem:32")]
    #[arg(value_parser = alternatives)]
    min_allocatable_resources: Alternatives,
    /// Offer agents with GPUs only to frameworks with the capability GPU_RESOURCES.
    #[arg(long, default_value_t = true)]
    filter_gpu_resources: bool,
    /// Resources that do not count towards fair shares.
    #[arg(long, value_name = "NAME,...")]
    fair_sharing_excluded_resource_names: Option<Names>,
    /// Maximum memory of a regular expression in the offer constraints of a framework.
    #[arg(long, value_name = "SIZE", default_value = "4KB")]
    offer_constraints_re2_max_mem: ByteSize,
    /// Maximum number of instructions of a regular expression in the offer constraints of a framework.
    #[arg(long, value_name = "N", default_value = "100")]
    offer_constraints_re2_max_program_size: usize,
}

impl AllocatorFlags {
    /// Applies the flags to the configuration of a master.
    ///
    /// # Errors
    /// A flag names an allocator or a sorter that this program does not have.
    pub fn apply(&self, plugins: Plugins, config: &mut MasterConfig) -> Result<(), InvalidFlag> {
        let mut factories = vec![("HierarchicalDRF", None)];
        factories.extend(plugins.allocators.iter().map(|factory| (factory.name(), Some(*factory))));
        let mut sorters = vec![("drf", SorterKind::Drf), ("random", SorterKind::Random)];
        sorters.extend(plugins.sorters.iter().map(|order| (order.name(), SorterKind::Custom(*order))));

        config.allocator_factory = choose("allocator", &self.allocator, &factories)?;
        config.allocator_recovery_factor = self.allocator_agent_recovery_factor.millis();
        config.allocator_recovery_timeout = self.allocator_recovery_timeout;
        config.roles = self.roles.clone().unwrap_or_default();
        config.weights = self.weights.clone().unwrap_or_default();

        let allocator = &mut config.allocator;
        allocator.role_sorter = choose("role_sorter", &self.role_sorter, &sorters)?;
        allocator.framework_sorter = choose("framework_sorter", &self.framework_sorter, &sorters)?;
        allocator.min_allocatable.clone_from(&self.min_allocatable_resources.0);
        allocator.filter_gpu_resources = self.filter_gpu_resources;
        allocator.fair_sharing_excluded_resource_names =
            Names::of(&self.fair_sharing_excluded_resource_names).iter().cloned().collect();
        allocator.regex_limits.max_bytes =
            self.offer_constraints_re2_max_mem.bytes().try_into().unwrap_or(usize::MAX);
        allocator.regex_limits.max_program_size = self.offer_constraints_re2_max_program_size;
        Ok(())
    }
}

/// Flags for the order of frameworks and agents, and for preemption.
#[derive(Debug, Args)]
#[command(rename_all = "snake_case", next_help_heading = "Priorities and gangs")]
pub struct PriorityFlags {
    /// Role priorities; among sibling roles, the highest priority is offered resources first. Unlisted roles have
    /// priority 0.
    #[arg(long, value_name = "ROLE=N,...", value_parser = priorities)]
    priorities: Option<BTreeMap<Role, i32>>,
    /// Highest allowed value of the meseta.priority label, which ranks frameworks within a role.
    #[arg(long, value_name = "N", default_value = "0", value_parser = framework_priority)]
    max_framework_priority: i32,
    /// Order in which agents are offered: random, the fullest first, or the emptiest first.
    #[arg(long, value_name = "NAME", default_value = "random")]
    placement: AgentOrder,
    /// How long an incomplete gang may hold resources.
    #[arg(long, value_name = "DURATION", default_value = "5mins", value_parser = positive_duration)]
    gang_hold_timeout: Duration,
    /// How long a drain waits for services to move off the agent, if --max_grace_period is not given (default: no
    /// limit).
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    drain_move_timeout: Option<Duration>,
    /// Let gangs preempt lower-priority tasks after giving this much notice through an inverse offer (default: no
    /// preemption).
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    preemption_notice: Option<Duration>,
    /// Roles whose tasks may be preempted even without the label meseta.preemptible.
    #[arg(long, value_name = "ROLE,...", value_parser = roles)]
    preemptible_roles: Option<BTreeSet<Role>>,
}

impl PriorityFlags {
    /// Applies the flags to the configuration of a master.
    ///
    /// # Errors
    /// Roles are preemptible although preemption is off.
    pub fn apply(&self, config: &mut MasterConfig) -> Result<(), InvalidFlag> {
        config.allocator.priorities = self.priorities.clone().unwrap_or_default();
        config.allocator.placement = match self.placement {
            AgentOrder::Random => None,
            AgentOrder::Pack => Some(PlacementPolicy::Pack),
            AgentOrder::Spread => Some(PlacementPolicy::Spread),
        };
        config.max_framework_priority = self.max_framework_priority;
        config.gang_hold_timeout = self.gang_hold_timeout;
        config.drain_move_timeout = self.drain_move_timeout;
        config.preemption_notice = self.preemption_notice;
        config.preemptible_roles = self.preemptible_roles.clone().unwrap_or_default();
        if config.preemption_notice.is_none() && !config.preemptible_roles.is_empty() {
            return Err(invalid("preemptible_roles", "preemption is off; set --preemption_notice, too"));
        }
        Ok(())
    }
}

/// The values of `--placement`.
#[derive(Clone, Copy, Debug, ValueEnum)]
enum AgentOrder {
    Random,
    Pack,
    Spread,
}

/// Amounts of resources, of which an agent needs one to be offered.
#[derive(Clone, Debug)]
struct Alternatives(Vec<Quantities>);

/// Returns the choice with the wanted name.
fn choose<T: Copy>(flag: &'static str, wanted: &str, choices: &[(&str, T)]) -> Result<T, InvalidFlag> {
    if let Some((_, chosen)) = choices.iter().find(|(name, _)| name.eq_ignore_ascii_case(wanted)) {
        return Ok(*chosen);
    }
    let names: Vec<&str> = choices.iter().map(|(name, _)| *name).collect();
    Err(invalid(
        flag,
        format!(
            "expected {}; 'meseta help operations/resources' explains how to add another one",
            names.join(" or ")
        ),
    ))
}

/// Parses alternatives separated by `|`, each a list of scalar resources.
fn alternatives(text: &str) -> Result<Alternatives> {
    const EXPECTED: &str = "expected resources such as cpus:0.01|mem:32;disk:10";
    let quantity = |resource: &Resource| match &resource.value {
        Value::Scalar(amount) => Some((resource.name.to_string(), *amount)),
        _ => None,
    };
    let mut alternatives = Vec::new();
    for alternative in text.split('|').filter(|alternative| !alternative.trim().is_empty()) {
        let resources: Resources = alternative.parse().ok().context(EXPECTED)?;
        alternatives.push(resources.iter().map(quantity).collect::<Option<Quantities>>().context(EXPECTED)?);
    }
    Ok(Alternatives(alternatives))
}

/// Parses `role=weight,...`. The weights are in thousandths.
fn weights(text: &str) -> Result<BTreeMap<Role, u64>> {
    const EXPECTED: &str = "expected role=weight,... with weights above zero, such as web=2,batch=0.5";
    let mut weights = BTreeMap::new();
    for item in items(text) {
        let (role, weight) = item.split_once('=').context(EXPECTED)?;
        let weight: Scalar = weight.trim().parse().ok().context(EXPECTED)?;
        ensure!(weight != Scalar::ZERO && !role.trim().is_empty(), EXPECTED);
        weights.insert(Role::from(role.trim()), weight.millis());
    }
    Ok(weights)
}

fn roles(text: &str) -> Result<BTreeSet<Role>> {
    items(text).map(role).collect()
}

fn priorities(text: &str) -> Result<BTreeMap<Role, i32>> {
    const EXPECTED: &str = "expected for example prod=10,batch=-1";
    let mut priorities = BTreeMap::new();
    for item in items(text) {
        let (name, priority) = item.rsplit_once('=').context(EXPECTED)?;
        let priority = priority.parse().ok().context(EXPECTED)?;
        priorities.insert(role(name)?, priority);
    }
    Ok(priorities)
}

fn framework_priority(text: &str) -> Result<i32> {
    text.parse().ok().filter(|priority| *priority >= 0).context("expected 0 to 2147483647")
}

#[cfg(test)]
mod tests {
    use allocator::{SortOrder, SortedClient};

    use super::*;
    use crate::flags::from_arguments;
    use crate::master::MasterFlags;

    #[derive(Debug)]
    struct Flat;

    impl SortOrder for Flat {
        fn name(&self) -> &str {
            "flat"
        }

        fn key(&self, _: &SortedClient<'_>) -> u32 {
            0
        }
    }

    fn config(line: &str) -> Result<MasterConfig> {
        let values = from_arguments::<MasterFlags>(&Vec::from_iter(line.split_whitespace()))?;
        let mut config = MasterConfig::default();
        let plugins = Plugins { sorters: &[&Flat], ..Plugins::default() };
        values.parse::<AllocatorFlags>()?.apply(plugins, &mut config)?;
        values.parse::<PriorityFlags>()?.apply(&mut config)?;
        Ok(config)
    }

    #[test]
    fn flags_select_plugins_and_priorities() {
        assert_eq!(config("").unwrap(), MasterConfig::default());
        let allocator = config("--role_sorter=flat --priorities=a/b=2,c=-1").unwrap().allocator;
        assert_eq!(allocator.role_sorter, SorterKind::Custom(&Flat));
        assert_eq!(allocator.priorities, [("a/b".into(), 2), ("c".into(), -1)].into());
    }

    #[test]
    fn invalid_scheduling_flags_name_the_remedy() {
        for (line, remedy) in [
            ("--framework_sorter=fifo", "drf or random or flat"),
            ("--allocator=org_apache_Other", "expected HierarchicalDRF"),
            ("--priorities=prod", "prod=10"),
            ("--preemptible_roles=batch", "set --preemption_notice"),
            ("--allocator_agent_recovery_factor=2", "0 to 1"),
        ] {
            let error = config(line).unwrap_err().to_string();
            assert!(error.contains(remedy), "{error}");
        }
    }
}
