//! `meseta quota`: lists, sets and removes quotas of roles.

use std::process::ExitCode;

use protocol::Resources;
use protocol::resources::Value as Amount;
use serde_json::{Map, Value, json};

use super::leader::{CLUSTER_FLAGS, client, get, post};
use super::shared_flags::CLIENT_LOGGING;
use super::{Command, CommandError, daemon, print};
use crate::exit::usage;
use crate::flags::{Flag, FlagGroup, FlagKind, FlagSources, Flags, Positional};
use crate::output::units::{cell, items};
use crate::output::{self, LIST_FLAGS, Listing};
use crate::runtime;

pub const COMMAND: Command = Command {
    name: "quota",
    synopsis: "[ACTION] [flags]",
    actions: &[
        ("list", "List the quotas and their use; this is the default"),
        (
            "set ROLE",
            "Replace the quota of a role, which includes its descendants, by --guarantee and --limit",
        ),
        ("rm ROLE...", "Remove quotas"),
    ],
    summary: "list, set or remove guarantees and limits of roles",
    flags: FLAGS,
    hidden: false,
    run,
};

const FLAGS: &[FlagGroup] = &[
    CLUSTER_FLAGS,
    FlagGroup {
        title: "Set",
        flags: &[
            Flag::new(
                "guarantee",
                FlagKind::Text("NAME:AMOUNT;..."),
                "Resources that the role can always get",
            ),
            Flag::new("limit", FlagKind::Text("NAME:AMOUNT;..."), "Resources that the role cannot exceed"),
            Flag::new("force", FlagKind::Switch, "Accept less than is in use, and more than the cluster has")
                .default_value("false"),
        ],
    },
    LIST_FLAGS,
    CLIENT_LOGGING,
];

#[derive(Clone, Debug, PartialEq)]
enum QuotaAction {
    List,
    /// The request to the master.
    Update(Value),
}

fn run(arguments: &[String]) -> Result<ExitCode, CommandError> {
    let flags = Flags::load("quota", FLAGS, Positional::Anywhere, arguments, &FlagSources::of_process())?;
    let action = parse(&flags).map_err(usage)?;
    let mut client = client(&flags)?;
    daemon::start_log(&flags, "quota", "ERROR")?;
    runtime::block_on(async {
        if let QuotaAction::Update(call) = action {
            output::reject_flags(&flags, LIST_FLAGS, "list")?;
            post(&mut client, "/api/v1", &call, "cannot change the quota").await?;
            print("the quota is changed\n");
            return Ok(ExitCode::SUCCESS);
        }
        output::show(&flags, async || {
            Ok(listing(&get(&mut client, "/roles", "cannot list the quotas").await?))
        })
        .await
    })
}

fn parse(flags: &Flags) -> Result<QuotaAction, CommandError> {
    let arguments: Vec<&str> = flags.arguments.iter().map(String::as_str).collect();
    let (action, roles) = arguments.split_first().map_or(("list", &[][..]), |(action, rest)| (*action, rest));
    let update = |configs: Vec<Value>, force: bool| {
        let update = json!({ "force": force, "quota_configs": configs });
        QuotaAction::Update(json!({ "type": "UPDATE_QUOTA", "update_quota": update }))
    };
    match (action, roles) {
        ("list", []) => Ok(QuotaAction::List),
        ("set", [role]) => {
            let (guarantees, limits) = (amounts(flags, "guarantee")?, amounts(flags, "limit")?);
            if guarantees.is_empty() && limits.is_empty() {
                return Err(
                    "'meseta quota set' needs --guarantee, --limit or both; 'rm' removes a quota".into()
                );
            }
            let config = json!({ "role": role, "guarantees": guarantees, "limits": limits });
            Ok(update(vec![config], flags.switch("force")))
        }
        ("set", _) => Err("expected 'meseta quota set ROLE --limit=cpus:4;mem:4096'".into()),
        ("rm", []) => Err("'meseta quota rm' needs one or more roles; 'meseta quota list' shows them".into()),
        ("rm", roles) => Ok(update(roles.iter().map(|role| json!({ "role": role })).collect(), true)),
        ("list", _) => Err("'meseta quota list' takes flags only".into()),
        _ => Err(format!("unknown action 'meseta quota {action}': expected list, set or rm").into()),
    }
}

/// Parses amounts, which may be zero.
fn amounts(flags: &Flags, name: &'static str) -> Result<Map<String, Value>, CommandError> {
    let Some(text) = flags.text(name) else { return Ok(Map::new()) };
    let invalid = |reason: String| flags.invalid(name, reason);
    let (resources, names) = Resources::parse_with_names(text).map_err(|error| invalid(error.to_string()))?;
    if let Some(other) = resources.iter().find(|one| !matches!(one.value, Amount::Scalar(_))) {
        return Err(invalid(format!("'{}' has no amount", other.name)).into());
    }
    let amount = |name: String| {
        let value = json!({ "value": resources.scalar(&name).as_f64() });
        (name, value)
    };
    Ok(names.into_iter().map(amount).collect())
}

fn listing(page: &Value) -> Listing {
    let mut listing = Listing::new(&["ROLE", "GUARANTEE", "LIMIT", "USED"], &[]);
    let is_set = |quota: &&Value| ["guarantee", "limit"].iter().any(|kind| quota[kind] != json!({}));
    for quota in items(&page["roles"]).iter().map(|role| &role["quota"]).filter(is_set) {
        listing
            .push(["role", "guarantee", "limit", "consumed"].map(|name| cell(&quota[name])), quota.clone());
    }
    listing
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arguments_are_parsed() {
        let parse = |arguments: &[&str]| {
            let arguments: Vec<String> = arguments.iter().map(ToString::to_string).collect();
            let flags =
                Flags::load("quota", FLAGS, Positional::Anywhere, &arguments, &FlagSources::default());
            parse(&flags.map_err(|error| error.to_string())?).map_err(|error| error.to_string())
        };
        assert_eq!(parse(&[]), Ok(QuotaAction::List));
        let limits = json!({ "cpus": { "value": 4.0 }, "gpus": { "value": 0.0 } });
        let config = json!({ "role": "eng/a", "guarantees": {}, "limits": limits });
        let update = json!({ "force": false, "quota_configs": [config] });
        let call = json!({ "type": "UPDATE_QUOTA", "update_quota": update });
        assert_eq!(parse(&["set", "eng/a", "--limit=cpus:4;gpus:0"]), Ok(QuotaAction::Update(call)));
        for (arguments, expected) in [
            (&["set", "a"][..], "needs --guarantee, --limit or both"),
            (&["set"], "expected 'meseta quota set ROLE"),
            (&["set", "a", "--limit=ports:[1-2]"], "'ports' has no amount"),
            (&["rm"], "one or more roles"),
            (&["show"], "expected list, set or rm"),
        ] {
            let error = parse(arguments).unwrap_err();
            assert!(error.contains(expected), "{arguments:?}: {error}");
        }
    }
}
