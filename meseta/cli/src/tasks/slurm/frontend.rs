//! Gives Slurm's commands the logins and the sessions of the other commands.

use std::process::{Command, ExitCode};

use anyhow::Result;
use api::job_file::JobSpec;
use api::jobs::{Export, JobId, SubmitRequest};
use clap::Args as _;
use client::Client;
use protocol::CommandInfo;
use slurm::{ForegroundJob, Frontend, NodeChange};

use crate::CommandLine;
use crate::arguments::PROGRAM;
use crate::commands::{AgentChange, Inventory, InventoryScope, change_agent};
use crate::tasks::console::can_read_input;
use crate::tasks::container::ReachedContainer;
use crate::tasks::exec::{LocalStreams, run_in};
use crate::tasks::job::wait_for_status;
use crate::tasks::run::{run_beside, run_in_foreground};
use crate::tasks::scheduler::SchedulerArgs;
use crate::tasks::share_workplace;

pub(super) struct SlurmFrontend;

/// Returns the settings of a command without flags, which variables such as `MESOS_MASTER` still change.
fn settings() -> Result<SchedulerArgs> {
    let root =
        || clap::Command::new(PROGRAM).subcommand(SchedulerArgs::augment_args(clap::Command::new("slurm")));
    CommandLine::read(root, [PROGRAM, "slurm"].map(Into::into))?.parse_arguments()
}

impl Frontend for SlurmFrontend {
    fn connect(&self) -> Result<Client> {
        settings()?.connect()
    }

    fn submission(&self, job: JobSpec, export: &Export) -> Result<SubmitRequest> {
        let mut request = settings()?.submission(job.into_file());
        share_workplace(&mut request, export)?;
        Ok(request)
    }

    fn wait(&self, client: &Client, job: &JobId) -> Result<ExitCode> {
        wait_for_status(client, job)
    }

    fn run_attached(&self, client: &Client, job: ForegroundJob<'_>, has_terminal: bool) -> Result<ExitCode> {
        run_in_foreground(client, job, has_terminal)
    }

    fn run_beside(
        &self,
        client: &Client,
        job: ForegroundJob<'_>,
        command: &dyn Fn(u64) -> Result<Command>,
    ) -> Result<ExitCode> {
        run_beside(client, job, command)
    }

    fn enter(
        &self,
        client: &Client,
        job: &JobId,
        command: &CommandInfo,
        has_terminal: bool,
    ) -> Result<ExitCode> {
        let streams = LocalStreams { has_input: can_read_input(), has_terminal };
        run_in(&ReachedContainer::of_job(client, job)?, command.clone(), streams).map(ExitCode::from)
    }

    fn change_nodes(&self, client: &Client, hosts: &[String], change: NodeChange) -> Result<()> {
        let change = match change {
            NodeChange::Drain => AgentChange::Deactivate,
            NodeChange::Down => AgentChange::Drain { max_grace_period: None, mark_gone: false },
            NodeChange::Resume => AgentChange::Reactivate,
        };
        let inventory = Inventory::read(client, InventoryScope::Visible)?;
        for agent in hosts.iter().map(|host| inventory.find(host)).collect::<Result<Vec<_>>>()? {
            change_agent(client, agent, change)?;
        }
        Ok(())
    }
}
