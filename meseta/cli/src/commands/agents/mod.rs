//! `meseta host`: lists the agents of a cluster; drains, deactivates, reactivates or removes them, and
//! assigns their attributes.

mod change;
mod demand;
mod inventory;
mod table;

use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use clap::{Args, Subcommand};
use client::Client;
use protocol::notation::Span;
use protocol::{AgentId, Attributes};

pub use self::change::{AgentChange, apply as change_agent};
pub use self::inventory::{AgentConnection, Inventory, InventoryScope, KnownAgent};
pub use self::table::ListedAgent;
use super::common::{ViewArgs, time_limit};
use crate::connection::{ConnectionArgs, DEFAULT_MASTER_TIMEOUT};
use crate::doctor::logs::DaemonLogArgs;
use crate::exit;
use crate::output::{Listing, print};

/// The verbs of `meseta host`.
#[derive(Debug, Subcommand)]
pub enum AgentsVerb {
    /// List the hosts; this is the default
    List(ViewArgs),
    /// Describe a host
    Show {
        /// A host name, or an ID from 'meseta host list' or its end, such as S3
        #[arg(value_name = "HOST")]
        agent: String,
        #[command(flatten)]
        view: ViewArgs,
    },
    /// Show the tasks that need more hosts, and the hosts that are idle
    Demand(ViewArgs),
    /// Stop all tasks on hosts and place no new ones
    Drain(DrainArgs),
    /// Stop placing new tasks on hosts
    Deactivate(AgentTargets),
    /// Let drained, deactivated or quarantined hosts run tasks again, and return their failed GPUs to service
    Reactivate(AgentTargets),
    /// Remove hosts that are lost for good, and give up their tasks
    Gone(AgentTargets),
    /// Assign attributes to a host; agents can then no longer set these attributes themselves
    Assign {
        /// Complete list of assigned attributes, such as 'zone:finance;rack:r1'; an empty value removes them all
        #[arg(long, value_name = "NAME:VALUE;...")]
        attributes: Attributes,
        #[command(flatten)]
        targets: AgentTargets,
    },
    /// Let a host change its name, domain or attributes the next time its agent starts
    Unpin(AgentTargets),
    /// Print or follow the log of a host's agent
    Logs {
        /// A host name, or an ID from 'meseta host list' or its end, such as S3
        #[arg(value_name = "HOST")]
        agent: String,
        #[command(flatten)]
        log: DaemonLogArgs,
    },
}

/// The agents that a verb changes.
#[derive(Debug, Args)]
pub struct AgentTargets {
    /// Host names, or IDs from 'meseta host list' or their ends, such as S3
    #[arg(required = true, value_name = "HOST")]
    agents: Vec<String>,
    #[command(flatten)]
    connection: ConnectionArgs,
}

/// Arguments of `meseta host drain`.
#[derive(Debug, Args)]
pub struct DrainArgs {
    /// How long to wait for services to move, and then for each task to exit [default: each task's own grace
    /// period]
    #[arg(long, value_name = "DURATION")]
    max_grace_period: Option<Span>,
    /// Remove the hosts from the cluster once they are drained
    #[arg(long)]
    mark_gone: bool,
    /// Wait until the hosts are drained
    #[arg(long)]
    wait: bool,
    /// How long to wait for a leader and, with --wait, for each host to drain [default: unlimited]
    #[arg(long, value_name = "DURATION", value_parser = time_limit)]
    timeout: Option<Duration>,
    #[command(flatten)]
    targets: AgentTargets,
}

impl AgentsVerb {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        match self {
            Self::List(view) => view.show(listing),
            Self::Show { agent, view } => view.show(|client| {
                let inventory = Inventory::read(client, InventoryScope::Visible)?;
                Ok(table::listing(&inventory).only(inventory.find(&agent)?.id.as_str()))
            }),
            Self::Demand(view) => view.show(demand::listing),
            Self::Logs { agent, log } => log.of_agent(&agent),
            Self::Drain(arguments) => arguments.run(),
            Self::Deactivate(targets) => targets.change(AgentChange::Deactivate, None),
            Self::Reactivate(targets) => targets.change(AgentChange::Reactivate, None),
            Self::Gone(targets) => targets.change(AgentChange::Gone, None),
            Self::Assign { attributes, targets } => targets.assign(&attributes),
            Self::Unpin(targets) => targets.unpin(),
        }
    }
}

/// Lists the agents that this user may see.
pub fn listing(client: &Client) -> anyhow::Result<Listing> {
    Ok(table::listing(&Inventory::read(client, InventoryScope::Visible)?))
}

impl DrainArgs {
    fn run(mut self) -> anyhow::Result<ExitCode> {
        if let Some(timeout) = self.timeout {
            self.targets.connection.master_timeout.get_or_insert(Span(timeout.min(DEFAULT_MASTER_TIMEOUT)));
        }
        let max_grace_period = self.max_grace_period.map(Duration::from);
        let wait = self.wait.then(|| self.timeout.unwrap_or(Duration::MAX));
        self.targets.change(AgentChange::Drain { max_grace_period, mark_gone: self.mark_gone }, wait)
    }
}

impl AgentTargets {
    fn assign(&self, attributes: &Attributes) -> anyhow::Result<ExitCode> {
        let client = self.connection.connect()?;
        for agent in &self.agents {
            client.assign_attributes(agent, attributes).context("cannot assign the attributes")?;
            print(&format!("agent {agent} has the assigned attributes '{attributes}'\n"));
        }
        Ok(ExitCode::SUCCESS)
    }

    fn unpin(&self) -> anyhow::Result<ExitCode> {
        let client = self.connection.connect()?;
        for agent in &self.agents {
            client.unpin_host(agent).context("cannot unpin the agent")?;
            print(&format!("agent {agent} may change its description at its next registration\n"));
        }
        Ok(ExitCode::SUCCESS)
    }

    /// Changes one agent after the other. A rejected change does not stop the others. With `drain_timeout`, it
    /// then waits until each changed agent is drained.
    fn change(&self, change: AgentChange, drain_timeout: Option<Duration>) -> anyhow::Result<ExitCode> {
        let client = self.connection.connect()?;
        let inventory = Inventory::read(&client, InventoryScope::Visible)?;
        let mut code = ExitCode::SUCCESS;
        let mut changed = Vec::new();
        for agent in self.resolve(&inventory, change)? {
            match change::apply(&client, agent, change) {
                Ok(effect) => {
                    print(&format!("{effect}\n"));
                    changed.push(agent);
                }
                Err(error) => code = exit::report("host", &error),
            }
        }
        if let Some(timeout) = drain_timeout {
            for agent in changed {
                print(&format!("{}\n", change::wait_until_drained(&client, agent, timeout)?));
            }
        }
        Ok(code)
    }

    /// Finds all agents before the first change, so that a mistyped name changes nothing.
    fn resolve<'a>(
        &self,
        inventory: &'a Inventory,
        change: AgentChange,
    ) -> anyhow::Result<Vec<&'a KnownAgent>> {
        let mut agents: Vec<&KnownAgent> = Vec::new();
        for name in &self.agents {
            if inventory.gone.contains(&AgentId::from(name.as_str())) {
                ensure!(
                    change == AgentChange::Gone,
                    "agent {name} is marked gone; its host can only join as a new agent"
                );
                print(&format!("agent {name} is already marked gone\n"));
                continue;
            }
            let agent = inventory.find(name)?;
            if !agents.iter().any(|other| other.id == agent.id) {
                agents.push(agent);
            }
        }
        Ok(agents)
    }
}
