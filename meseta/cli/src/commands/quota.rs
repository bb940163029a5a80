//! `meseta cluster quota`: lists, sets and removes quotas of roles.

use std::collections::BTreeMap;
use std::process::ExitCode;

use anyhow::{Context as _, bail};
use clap::{Args, Subcommand};
use client::Client;
use protocol::Resources;
use protocol::resources::Value;
use protocol::wire::v1::quota::QuotaConfig;
use protocol::wire::v1::value::Scalar;

use super::common::ViewArgs;
use crate::connection::ConnectionArgs;
use crate::exit::usage;
use crate::output::units::pairs;
use crate::output::{Listing, print};

/// The verbs of `meseta cluster quota`.
#[derive(Debug, Subcommand)]
pub enum QuotaVerb {
    /// List the quotas and their use; this is the default
    List(ViewArgs),
    /// Replace a role's quota, which also covers its descendants
    Set(SetQuotaArgs),
    /// Remove the quotas of roles
    Rm {
        /// The roles to remove quotas from
        #[arg(required = true, value_name = "ROLE")]
        roles: Vec<String>,
        #[command(flatten)]
        connection: ConnectionArgs,
    },
}

/// Arguments of `meseta cluster quota set`.
#[derive(Debug, Args)]
pub struct SetQuotaArgs {
    /// Full name of the role, such as eng/web
    role: String,
    /// Resources that the role can always get
    #[arg(long, value_name = "NAME:AMOUNT;...", value_parser = parse_amounts)]
    guarantee: Option<QuotaAmounts>,
    /// Resources that the role cannot exceed
    #[arg(long, value_name = "NAME:AMOUNT;...", value_parser = parse_amounts)]
    limit: Option<QuotaAmounts>,
    /// Allow a quota below current usage or above the cluster's capacity
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    connection: ConnectionArgs,
}

/// Amounts of resources by name. They may be zero.
#[derive(Clone, Debug, Default)]
pub(super) struct QuotaAmounts(pub(super) BTreeMap<String, Scalar>);

pub(super) fn parse_amounts(text: &str) -> anyhow::Result<QuotaAmounts> {
    let (resources, names) = Resources::parse_with_names(text)?;
    if let Some(other) = resources.iter().find(|resource| !matches!(resource.value, Value::Scalar(_))) {
        bail!("'{}' has no amount", other.name);
    }
    let mut amounts = BTreeMap::new();
    for name in names {
        let value = resources.scalar(&name).as_f64();
        amounts.insert(name, Scalar { value });
    }
    Ok(QuotaAmounts(amounts))
}

impl SetQuotaArgs {
    fn config(&self) -> anyhow::Result<QuotaConfig> {
        let guarantees = self.guarantee.clone().unwrap_or_default().0;
        let limits = self.limit.clone().unwrap_or_default().0;
        if guarantees.is_empty() && limits.is_empty() {
            return Err(usage(
                "'meseta cluster quota set' needs --guarantee, --limit or both; 'rm' removes a quota",
            ));
        }
        Ok(QuotaConfig { role: self.role.clone(), guarantees, limits })
    }
}

impl QuotaVerb {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        match self {
            Self::List(view) => view.show(listing),
            Self::Set(set) => update(&set.connection, vec![set.config()?], set.force),
            Self::Rm { roles, connection } => {
                let empty = roles.into_iter().map(|role| QuotaConfig { role, ..QuotaConfig::default() });
                update(&connection, empty.collect(), true)
            }
        }
    }
}

fn update(connection: &ConnectionArgs, configs: Vec<QuotaConfig>, force: bool) -> anyhow::Result<ExitCode> {
    connection.connect()?.update_quotas(configs, force).context("cannot change the quota")?;
    print("the quota is changed\n");
    Ok(ExitCode::SUCCESS)
}

fn listing(client: &Client) -> anyhow::Result<Listing> {
    let mut listing = Listing::new(&["ROLE", "GUARANTEE", "LIMIT", "USED"], &[]);
    let quotas = client.roles().context("cannot list the quotas")?.into_iter().map(|role| role.quota);
    for quota in quotas.filter(|quota| !quota.guarantee.0.is_empty() || !quota.limit.0.is_empty()) {
        let cells =
            [quota.role.clone(), pairs(&quota.guarantee.0), pairs(&quota.limit.0), pairs(&quota.consumed.0)];
        listing.push(cells, &quota);
    }
    Ok(listing)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::UserCommand;
    use crate::arguments::tests::{parse, rejection};
    use crate::commands::nouns::ClusterCommand;

    fn config(line: &str) -> anyhow::Result<QuotaConfig> {
        let UserCommand::Cluster(ClusterCommand::Quota(QuotaVerb::Set(set))) = parse(line)? else {
            panic!("{line}")
        };
        set.config()
    }

    #[test]
    fn arguments_are_parsed() {
        assert!(matches!(
            parse("cluster quota"),
            Ok(UserCommand::Cluster(ClusterCommand::Quota(QuotaVerb::List(_))))
        ));
        let limits = [("cpus".into(), Scalar { value: 4.0 }), ("gpus".into(), Scalar { value: 0.0 })].into();
        let expected = QuotaConfig { role: "eng/a".into(), guarantees: BTreeMap::new(), limits };
        assert_eq!(config("cluster quota set eng/a --limit=cpus:4;gpus:0").unwrap(), expected);
        assert!(
            config("cluster quota set a")
                .unwrap_err()
                .to_string()
                .contains("needs --guarantee, --limit or both")
        );
        for (line, expected) in [
            ("cluster quota set", "<ROLE> is missing"),
            ("cluster quota set a --limit=ports:[1-2]", "'ports' has no amount"),
            ("cluster quota rm", "<ROLE>... is missing"),
            ("cluster quota show", "expected list, set, rm"),
        ] {
            let message = rejection(line);
            assert!(message.contains(expected), "{line}: {message}");
        }
    }
}
