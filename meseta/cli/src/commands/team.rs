//! `meseta team`: creates teams, and changes their members, grants and limits.

use std::collections::BTreeMap;
use std::process::ExitCode;

use anyhow::Context as _;
use api::teams::{ChangeTeam, ObjectLimits, TeamDescription, TeamSettings};
use clap::{Args, Subcommand};
use client::Client;
use protocol::JobClass;
use protocol::notation::ByteSize;
use protocol::wire::v1::quota::QuotaConfig;
use protocol::wire::v1::value::Scalar;

use super::common::{ViewArgs, resources};
use super::queue_limits::{self, QueueLimitArgs};
use super::quota::{QuotaAmounts, parse_amounts};
use super::role::parse_weight;
use crate::connection::ConnectionArgs;
use crate::exit::{not_found, usage};
use crate::output::units::{optional, pairs};
use crate::output::{Listing, print};

/// The verbs of `meseta team`.
#[derive(Debug, Subcommand)]
pub enum TeamVerb {
    /// List your teams (all teams, for operators); this is the default
    List(ViewArgs),
    /// Describe a team with all its settings
    Show {
        /// A shared team, a user, or 'users' for the defaults of personal teams
        team: String,
        #[command(flatten)]
        view: ViewArgs,
    },
    /// Create a shared team
    Create {
        /// Lowercase letters, digits, hyphens, underscores and dots
        name: String,
        /// Bring a deleted team back, with its ended jobs, logs and backups
        #[arg(long)]
        restore: bool,
        #[command(flatten)]
        entries: TeamEntryArgs,
        #[command(flatten)]
        limits: TeamLimitArgs,
        #[command(flatten)]
        connection: ConnectionArgs,
    },
    /// Add members or grants to a team, or change a member's rights
    Add(EditTeamArgs),
    /// Remove members or grants from a team
    Remove(EditTeamArgs),
    /// Set a team's weight, queue classes and limits
    Set {
        /// A shared team, a user, or 'users' for the personal teams
        team: String,
        #[command(flatten)]
        limits: TeamLimitArgs,
        #[command(flatten)]
        connection: ConnectionArgs,
    },
    /// Delete a shared team that has no tasks, volumes or secrets
    Delete {
        /// The name of the team
        team: String,
        #[command(flatten)]
        connection: ConnectionArgs,
    },
}

/// Arguments of `meseta team add` and `remove`.
#[derive(Debug, Args)]
pub struct EditTeamArgs {
    /// A shared team, a user, or 'users' for the defaults of personal teams
    team: String,
    #[command(flatten)]
    entries: TeamEntryArgs,
    #[command(flatten)]
    connection: ConnectionArgs,
}

/// The lists of a team. The master checks their entries.
#[derive(Debug, Args)]
#[command(rename_all = "snake_case")]
pub struct TeamEntryArgs {
    /// Users, each with an access level: charge, view, deploy (the default) or manage
    #[arg(long, value_name = "USER[:RIGHT],...", value_delimiter = ',')]
    members: Vec<String>,
    /// Identity provider groups whose users belong to the team
    #[arg(long, value_name = "GROUP[:RIGHT],...", value_delimiter = ',')]
    groups: Vec<String>,
    /// Unix accounts that members may run tasks as, in addition to their own
    #[arg(long, value_name = "NAME,...", value_delimiter = ',')]
    accounts: Vec<String>,
    /// Roles whose resources the team may use; jobs use the first role [default: the name of the team]
    #[arg(long, value_name = "NAME,...", value_delimiter = ',')]
    roles: Vec<String>,
    /// Host paths that tasks may mount, including their subdirectories
    #[arg(long, value_name = "PATH,...", value_delimiter = ',')]
    host_paths: Vec<String>,
    /// The only images that tasks may use, such as 'registry.example/ml/*' [default: all]
    #[arg(long, value_name = "NAME,...", value_delimiter = ',')]
    images: Vec<String>,
    /// CNI networks and Docker networks that containers may join, besides 'bridge' and 'cluster'
    #[arg(long, value_name = "NAME,...", value_delimiter = ',')]
    networks: Vec<String>,
    /// Load balancer host names that the team may use, such as '*.ml.example' [default: any unused name]
    #[arg(long, value_name = "NAME,...", value_delimiter = ',')]
    host_names: Vec<String>,
    /// Load balancer ports that the team may use, such as 9000-9100 [default: any unused port in service_ports]
    #[arg(long, value_name = "RANGE,...", value_delimiter = ',')]
    ports: Vec<String>,
    /// Linux capabilities that tasks may request, such as NET_RAW
    #[arg(long, value_name = "NAME,...", value_delimiter = ',')]
    capabilities: Vec<String>,
    /// Any of root, devices, raised_limits, privileged_containers, act_for_others, view_all, frameworks and reservations
    #[arg(long, value_name = "NAME,...", value_delimiter = ',')]
    privileges: Vec<String>,
}

/// The weight and the limits of a team.
#[derive(Debug, Args)]
#[command(rename_all = "snake_case")]
pub struct TeamLimitArgs {
    /// The team's share of a busy cluster, relative to other teams [default: 1]
    #[arg(long, value_parser = parse_weight)]
    weight: Option<f64>,
    /// Limit on the total resources of the team's tasks, such as 'cpus:64;gpus:8'
    #[arg(long, value_name = "NAME:AMOUNT;...", value_parser = parse_amounts)]
    limit: Option<QuotaAmounts>,
    /// Queue classes that the team may use: any of service, urgent, normal and scavenger [default: all but urgent]
    #[arg(long, value_name = "CLASS,...", value_delimiter = ',')]
    classes: Vec<JobClass>,
    #[command(flatten)]
    queue: QueueLimitArgs,
    /// Maximum number of jobs that have not ended
    #[arg(long, value_name = "N")]
    max_jobs: Option<u64>,
    /// Maximum total size of the team's job definitions and history
    #[arg(long, value_name = "SIZE")]
    max_stored: Option<ByteSize>,
    /// Maximum number of frameworks
    #[arg(long, value_name = "N")]
    max_frameworks: Option<u64>,
    /// Maximum number of reservations and volumes
    #[arg(long, value_name = "N")]
    max_reservations: Option<u64>,
    /// Maximum number of secrets
    #[arg(long, value_name = "N")]
    max_secrets: Option<u64>,
}

impl TeamVerb {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        match self {
            Self::List(view) => return view.show(listing),
            Self::Show { team, view } => {
                return view.show(|client| {
                    let found = listing(client)?.only(&team);
                    if found.rows.is_empty() { Err(unknown_team(&team)) } else { Ok(found) }
                });
            }
            Self::Create { name, restore, entries, limits, connection } => {
                let client = connection.connect()?;
                let request = ChangeTeam { name, restore, add: entries.into(), ..limits.change() };
                let team = client.create_team(&request).context("cannot create the team")?;
                print(&format!("team {} is {}\n", team.name, if restore { "restored" } else { "created" }));
                limits.apply_to_role(&client, &team)?;
            }
            Self::Add(edit) => edit.run(|request| &mut request.add)?,
            Self::Remove(edit) => edit.run(|request| &mut request.remove)?,
            Self::Set { team, limits, connection } => limits.set(&connection, &team)?,
            Self::Delete { team, connection } => {
                connection.connect()?.remove_team(&team).context("cannot delete the team")?;
                print(&format!("team {team} is deleted\n"));
            }
        }
        Ok(ExitCode::SUCCESS)
    }
}

fn unknown_team(name: &str) -> anyhow::Error {
    not_found(format!("unknown team '{name}'; 'meseta team list' shows your teams"))
}

impl EditTeamArgs {
    /// Sends the entries in one field of a change.
    fn run(self, field: fn(&mut ChangeTeam) -> &mut TeamSettings) -> anyhow::Result<()> {
        let entries = TeamSettings::from(self.entries);
        if entries == TeamSettings::default() {
            return Err(usage(
                "name the entries, for example with --members; for a whole team, use 'meseta team create' or \
                 'meseta team delete'",
            ));
        }
        let mut request = ChangeTeam { name: self.team, ..ChangeTeam::default() };
        *field(&mut request) = entries;
        let team = self.connection.connect()?.update_team(&request).context("cannot change the team")?;
        print(&format!("team {} is changed\n", team.name));
        if !request.remove.images.is_empty() && team.settings.images.is_empty() {
            print("its list of images is empty now, so it may use all images\n");
        }
        Ok(())
    }
}

impl From<TeamEntryArgs> for TeamSettings {
    fn from(flags: TeamEntryArgs) -> Self {
        Self {
            members: parse_rights(&flags.members),
            groups: parse_rights(&flags.groups),
            roles: flags.roles,
            accounts: flags.accounts,
            privileges: flags.privileges,
            capabilities: flags.capabilities,
            host_paths: flags.host_paths,
            images: flags.images,
            networks: flags.networks,
            host_names: flags.host_names,
            ports: flags.ports,
        }
    }
}

/// Splits entries of the form `NAME[:RIGHT]`.
pub(super) fn parse_rights(entries: &[String]) -> BTreeMap<String, String> {
    let split = entries.iter().map(|entry| entry.rsplit_once(':').unwrap_or((entry, "deploy")));
    split.map(|(name, right)| (name.to_owned(), right.to_owned())).collect()
}

/// Formats rights as the flags accept them.
pub(super) fn format_rights(rights: &BTreeMap<String, String>) -> String {
    let entries: Vec<String> = rights.iter().map(|(name, right)| format!("{name}:{right}")).collect();
    entries.join(",")
}

impl TeamLimitArgs {
    fn objects(&self) -> ObjectLimits {
        ObjectLimits {
            jobs: self.max_jobs,
            stored_bytes: self.max_stored.map(ByteSize::bytes),
            frameworks: self.max_frameworks,
            reservations: self.max_reservations,
            secrets: self.max_secrets,
        }
    }

    /// Returns the part of the flags that the team itself stores, without a name.
    fn change(&self) -> ChangeTeam {
        ChangeTeam {
            limits: self.objects(),
            classes: (!self.classes.is_empty()).then(|| self.classes.iter().copied().collect()),
            queue: self.queue.changes(),
            ..ChangeTeam::default()
        }
    }

    fn set(&self, connection: &ConnectionArgs, name: &str) -> anyhow::Result<()> {
        let change = self.change();
        let changes_team = change != ChangeTeam::default();
        if !changes_team && self.weight.is_none() && self.limit.is_none() {
            return Err(usage("'meseta team set' needs --weight, --limit, or a flag such as --max_jobs"));
        }
        let client = connection.connect()?;
        let team = if changes_team {
            let request = ChangeTeam { name: name.to_owned(), ..change };
            client.update_team(&request).context("cannot change the team")?
        } else {
            let teams = client.teams().context("cannot list the teams")?.teams;
            teams.into_iter().find(|team| team.name == name).ok_or_else(|| unknown_team(name))?
        };
        self.apply_to_role(&client, &team)?;
        print(&format!("team {name} is changed\n"));
        Ok(())
    }

    /// Sets the weight and the quota of the team's role. Its guarantee stays.
    fn apply_to_role(&self, client: &Client, team: &TeamDescription) -> anyhow::Result<()> {
        if self.weight.is_none() && self.limit.is_none() {
            return Ok(());
        }
        let [role] = team.settings.roles.as_slice() else {
            return Err(usage(
                "the team has several roles; set the weight and the limit of each with 'meseta cluster role weight' and \
                 'meseta cluster quota set'",
            ));
        };
        if let Some(weight) = self.weight {
            client.set_weight(role, weight).context("cannot set the weight")?;
        }
        if let Some(QuotaAmounts(limits)) = self.limit.clone() {
            let mut guarantees = BTreeMap::new();
            if let Some(current) = client.roles()?.into_iter().find(|one| one.name == *role) {
                let amounts = current.quota.guarantee;
                for name in amounts.0.keys() {
                    guarantees
                        .insert(name.clone(), Scalar { value: amounts.number(name).unwrap_or_default() });
                }
            }
            let config = QuotaConfig { role: role.clone(), guarantees, limits };
            client.update_quotas(vec![config], true).context("cannot set the limit")?;
        }
        Ok(())
    }
}

fn listing(client: &Client) -> anyhow::Result<Listing> {
    let wide = [
        "GROUPS",
        "ROLES",
        "ACCOUNTS",
        "HOST PATHS",
        "IMAGES",
        "NETWORKS",
        "HOST NAMES",
        "PORTS",
        "CAPABILITIES",
        "PRIVILEGES",
        "MAX JOBS",
        "MAX STORED",
        "MAX FRAMEWORKS",
        "MAX RESERVATIONS",
        "MAX SECRETS",
        "CLASSES",
    ];
    let wide = [wide.as_slice(), &queue_limits::COLUMNS].concat();
    let mut list = client.teams().context("cannot list the teams")?;
    list.teams.sort_by_key(|team| team.is_personal);
    let roles = client.roles().context("cannot list the roles")?;
    let mut listing =
        Listing::new(&["TEAM", "MEMBERS", "WEIGHT", "USED", "LIMIT"], &wide).within(&list, "teams");
    for team in &list.teams {
        let TeamDescription { name, is_personal, settings, limits, classes, queue } = team;
        let role = roles.iter().find(|role| Some(&role.name) == settings.roles.first());
        let members = match name.as_str() {
            "users" => "(all personal teams)".to_owned(),
            _ if *is_personal => "(personal)".to_owned(),
            _ => format_rights(&settings.members),
        };
        let cells = [
            name.clone(),
            members,
            role.map_or(1.0, |role| role.weight).to_string(),
            role.map(|role| resources(&role.allocated)).unwrap_or_default(),
            role.map(|role| pairs(&role.quota.limit.0)).unwrap_or_default(),
            format_rights(&settings.groups),
            settings.roles.join(","),
            settings.accounts.join(","),
            settings.host_paths.join(","),
            settings.images.join(","),
            settings.networks.join(","),
            settings.host_names.join(","),
            settings.ports.join(","),
            settings.capabilities.join(","),
            settings.privileges.join(","),
            optional(limits.jobs),
            optional(limits.stored_bytes.map(ByteSize)),
            optional(limits.frameworks),
            optional(limits.reservations),
            optional(limits.secrets),
            classes.iter().rev().map(JobClass::to_string).collect::<Vec<_>>().join(","),
        ];
        listing.push([cells.as_slice(), &queue_limits::cells(queue)].concat(), team);
    }
    Ok(listing)
}
