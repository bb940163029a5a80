//! Flags that select the allocator and the sorters, and those of priorities and preemption.

use std::collections::{BTreeMap, BTreeSet};

use allocator::{AllocatorFactory, PlacementPolicy, SorterKind};
use master::core::MasterConfig;
use protocol::{Role, Scalar};

use crate::Plugins;
use crate::flags::{FlagError, Flags};

/// Applies the flags to a configuration.
///
/// # Errors
/// A flag has an invalid value.
pub fn configure(flags: &Flags, plugins: Plugins, config: &mut MasterConfig) -> Result<(), FlagError> {
    config.allocator_factory = allocator(flags, plugins)?;
    config.allocator.role_sorter = sorter(flags, "role_sorter", plugins)?;
    config.allocator.framework_sorter = sorter(flags, "framework_sorter", plugins)?;
    config.allocator.priorities = priorities(flags)?;
    config.allocator.placement = flags.text("placement").and_then(PlacementPolicy::named);
    config.contested_offer_timeout = flags.duration("contested_offer_timeout").filter(|time| !time.is_zero());
    flags.assign_duration("allocator_recovery_timeout", &mut config.allocator_recovery_timeout);
    let factor =
        flags.parsed("allocator_agent_recovery_factor").map(Scalar::millis).filter(|factor| *factor <= 1000);
    config.allocator_recovery_factor =
        factor.ok_or_else(|| flags.invalid("allocator_agent_recovery_factor", "expected 0 to 1"))?;
    let most = flags.parsed("max_framework_priority");
    config.max_framework_priority =
        most.ok_or_else(|| flags.invalid("max_framework_priority", "expected 0 to 2147483647"))?;
    flags.assign_duration("gang_hold_timeout", &mut config.gang_hold_timeout);
    if config.gang_hold_timeout.is_zero() {
        return Err(flags.invalid("gang_hold_timeout", "expected a duration above zero"));
    }
    config.roles = roles(flags, "roles")?;
    config.preemptible_roles = roles(flags, "preemptible_roles")?;
    config.preemption_notice = flags.duration("preemption_notice");
    if config.preemption_notice.is_none() && !config.preemptible_roles.is_empty() {
        return Err(flags.invalid("preemptible_roles", "preemption is off; set --preemption_notice, too"));
    }
    Ok(())
}

fn allocator(flags: &Flags, plugins: Plugins) -> Result<Option<&'static dyn AllocatorFactory>, FlagError> {
    let custom = plugins.allocators.iter().map(|factory| (factory.name(), Some(*factory)));
    choose(flags, "allocator", [("HierarchicalDRF", None)].into_iter().chain(custom).collect())
}

fn sorter(flags: &Flags, name: &'static str, plugins: Plugins) -> Result<SorterKind, FlagError> {
    let custom = plugins.sorters.iter().map(|order| (order.name(), SorterKind::Custom(*order)));
    choose(
        flags,
        name,
        [("drf", SorterKind::Drf), ("random", SorterKind::Random)].into_iter().chain(custom).collect(),
    )
}

/// Returns the choice that a flag names.
fn choose<T: Copy>(flags: &Flags, name: &'static str, choices: Vec<(&str, T)>) -> Result<T, FlagError> {
    let wanted = flags.text(name).unwrap_or_default();
    let chosen = choices.iter().find(|(choice, _)| choice.eq_ignore_ascii_case(wanted));
    chosen.map(|(_, value)| *value).ok_or_else(|| {
        let names: Vec<&str> = choices.iter().map(|(choice, _)| *choice).collect();
        flags.invalid(
            name,
            format!("expected {}; docs/resources.md explains how to add another one", names.join(" or ")),
        )
    })
}

fn items<'a>(flags: &'a Flags, name: &'static str) -> impl Iterator<Item = &'a str> {
    flags.text(name).unwrap_or_default().split(',').map(str::trim).filter(|item| !item.is_empty())
}

fn role(flags: &Flags, name: &'static str, text: &str) -> Result<Role, FlagError> {
    let role = Role::from(text);
    protocol::validate::role(&role).map_err(|reason| flags.invalid(name, reason.to_string()))?;
    Ok(role)
}

fn roles(flags: &Flags, name: &'static str) -> Result<BTreeSet<Role>, FlagError> {
    items(flags, name).map(|text| role(flags, name, text)).collect()
}

fn priorities(flags: &Flags) -> Result<BTreeMap<Role, i32>, FlagError> {
    let parse = |item: &str| {
        let parsed = item.rsplit_once('=').and_then(|(name, number)| Some((name, number.parse().ok()?)));
        let (name, priority) =
            parsed.ok_or_else(|| flags.invalid("priorities", "expected for example prod=10,batch=-1"))?;
        Ok((role(flags, "priorities", name)?, priority))
    };
    items(flags, "priorities").map(parse).collect()
}

#[cfg(test)]
mod tests {
    use allocator::{SortOrder, SortedClient};

    use super::super::FLAGS;
    use super::*;
    use crate::flags::{FlagSources, Positional};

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

    fn config(line: &str) -> Result<MasterConfig, FlagError> {
        let arguments: Vec<String> = line.split_whitespace().map(Into::into).collect();
        let flags = Flags::load("master", FLAGS, Positional::None, &arguments, &FlagSources::default())?;
        let mut config = MasterConfig::default();
        configure(&flags, Plugins { sorters: &[&Flat], ..Plugins::default() }, &mut config).map(|()| config)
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
