//! `meseta team notify`: the webhooks and mail addresses of teams.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use api::events::EventKind;
use api::notifications::{NotifyRule, Recipient, RuleAction, RuleChange};
use clap::{Args, Subcommand};
use client::Client;
use protocol::TeamName;

use super::scheduler::SchedulerArgs;
use crate::exit::usage;
use crate::output::{ListArgs, Listing, print, single_line};

/// Time for which a test waits for its delivery. Mails are half a minute apart.
const TEST_TIMEOUT: Duration = Duration::from_secs(90);

/// The verbs of `meseta team notify`.
#[derive(Debug, Subcommand)]
pub enum NotifyVerb {
    /// List the receivers and their errors; this is the default
    List {
        #[command(flatten)]
        list: ListArgs,
        #[command(flatten)]
        scheduler: SchedulerArgs,
    },
    /// Create or replace a rule for all jobs of a team
    Add {
        #[command(flatten)]
        rule: RuleArgs,
        /// An email address, URL, slack:URL or alertmanager:URL; use secret:NAME to read the URL from a secret
        #[arg(value_name = "RECIPIENT")]
        to: Recipient,
        /// Kinds of events to send, such as succeeded,failed (default: all problems)
        #[arg(long, value_name = "KIND,...", value_delimiter = ',')]
        on: Vec<EventKind>,
    },
    /// Send a notification now, and wait for the result
    Test(RuleArgs),
    /// Remove a rule and its pending notifications
    Rm(RuleArgs),
}

/// The arguments that select a rule.
#[derive(Debug, Args)]
pub struct RuleArgs {
    /// The name of the rule, or NAME@TEAM
    name: String,
    #[command(flatten)]
    scheduler: SchedulerArgs,
}

impl NotifyVerb {
    pub(crate) fn run(self) -> anyhow::Result<ExitCode> {
        match self {
            Self::List { list, scheduler } => {
                let client = scheduler.connect()?;
                return list.show(|| listing(&client));
            }
            Self::Add { rule, to, on } => {
                let action = RuleAction::Set(NotifyRule { to, on: on.into_iter().collect() });
                let name = rule.apply(&rule.scheduler.connect()?, action).context("cannot set the rule")?;
                print(&format!("rule {name} is set; try it with 'meseta team notify test {name}'\n"));
            }
            Self::Test(rule) => {
                let client = rule.scheduler.connect()?;
                await_delivery(&client, &rule.apply(&client, RuleAction::Test)?)?;
            }
            Self::Rm(rule) => {
                let name = rule.apply(&rule.scheduler.connect()?, RuleAction::Remove)?;
                print(&format!("rule {name} is removed\n"));
            }
        }
        Ok(ExitCode::SUCCESS)
    }
}

impl RuleArgs {
    /// Sends a change, and returns the whole name of the rule.
    fn apply(&self, client: &Client, action: RuleAction) -> anyhow::Result<String> {
        let mut change =
            RuleChange { name: self.name.clone(), team: client.selected_team().cloned(), action };
        if let Some((name, team)) = self.name.split_once('@') {
            change.name = name.to_owned();
            change.team = Some(team.parse().map_err(|error| usage(format!("{}: {error}", self.name)))?);
        }
        Ok(whole_name(Some(&change.name), &client.change_notifications(&change)?.team))
    }
}

fn whole_name(rule: Option<&str>, team: &TeamName) -> String {
    let name = rule.unwrap_or("(jobs)");
    if team.is_default() { name.to_owned() } else { format!("{name}@{team}") }
}

fn await_delivery(client: &Client, name: &str) -> anyhow::Result<()> {
    let start = client.clock().now();
    loop {
        let mut all = client.notifications()?.receivers.into_iter();
        let receiver = all
            .find(|one| whole_name(one.name.as_deref(), &one.team) == name)
            .context("the rule was removed")?;
        if let Some(error) = receiver.error {
            bail!("cannot notify {}: {}", receiver.to, single_line(&error));
        }
        if receiver.pending == 0 {
            print(&format!("{} has accepted the notification\n", receiver.to));
            return Ok(());
        }
        ensure!(
            client.clock().now().since(start) < TEST_TIMEOUT,
            "{} events still wait; see 'meseta team notify list'",
            receiver.pending
        );
        client.pause();
    }
}

fn listing(client: &Client) -> anyhow::Result<Listing> {
    let list = client.notifications().context("cannot list the receivers")?;
    let columns = ["NAME", "TO", "ON", "DELIVERED", "PENDING", "DROPPED", "ERROR"];
    let mut listing = Listing::new(&columns, &[]).within(&list, "receivers");
    for receiver in
        list.receivers.iter().filter(|one| client.selected_team().is_none_or(|team| *team == one.team))
    {
        let kinds: Vec<String> = receiver.on.iter().map(ToString::to_string).collect();
        let cells = [
            whole_name(receiver.name.as_deref(), &receiver.team),
            receiver.to.clone(),
            if kinds.is_empty() && receiver.name.is_some() {
                "(trouble)".to_owned()
            } else {
                kinds.join(",")
            },
            receiver.delivered.to_string(),
            receiver.pending.to_string(),
            receiver.dropped.to_string(),
            receiver.error.clone().unwrap_or_default(),
        ];
        listing.push(cells, receiver);
    }
    Ok(listing)
}
