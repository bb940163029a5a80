//! `meseta leave`: removes this server from its cluster, and everything of the cluster from the server.
//!
//! Each step does nothing if its work is done, so the command can be repeated after a failure.

use std::fs;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use clap::Args;
use cli::output::{print, print_progress};
use client::membership::{Change, Until};
use client::{Client, Cluster};
use linux::task_dir::remove_tree;
use registry::disk;

use super::service::HostService;
use super::{members, systemd};
use crate::config::DaemonKind;
use crate::flags::parsers::positive_duration;
use crate::master::founding;
use crate::program::Program;

/// The directory that has the work directories of the packages' configuration.
const DATA_DIRECTORY: &str = "/var/lib/meseta";
/// The directory of an agent's persistent volumes, with one directory for each role.
const VOLUMES: &str = "volumes/roles";

/// Remove this server from its cluster, stop its tasks, and delete its data.
#[derive(Debug, Args)]
#[command(rename_all = "snake_case")]
pub struct LeaveFlags {
    /// Continue even if this deletes volumes or the last master, or if the cluster cannot be reached.
    #[arg(long)]
    force: bool,
    /// Time to wait for the tasks to end, and for the other masters.
    #[arg(long, value_name = "DURATION", default_value = "5mins", value_parser = positive_duration)]
    timeout: Duration,
}

/// The removal of this host's master from a cluster that continues.
struct MasterRemoval {
    client: Client,
    change: Change,
}

impl LeaveFlags {
    /// Stops the tasks and the daemons, and deletes their state and their configuration.
    ///
    /// # Errors
    /// The user is not root, the host has no systemd, data would be lost without `--force`, or a step fails.
    pub fn run(self, program: &Program) -> Result<ExitCode> {
        systemd::prepare()?;
        let master = HostService::load(DaemonKind::Master, program)?;
        let agent = HostService::load(DaemonKind::Agent, program)?;
        let volumes = count_volumes(agent.work_dir())?;
        ensure!(
            self.force || volumes == 0,
            "this host has {volumes} of the cluster's volumes; move them with 'meseta volume move', or add --force to \
             delete them"
        );
        let removal = match self.plan_removal(&master) {
            Err(error) if self.force => {
                print_progress("leave", &format!("continuing because of --force: {error:#}"));
                None
            }
            planned => planned?,
        };

        // The agent reports the ends of its tasks, so the master of this host may still be needed.
        if agent.authority()?.is_some() {
            agent.end_tasks(self.timeout)?;
        }
        agent.disable()?;
        if let Some(MasterRemoval { client, change }) = removal {
            client.change_members(&change, self.timeout, Until::Done, |progress| {
                print_progress("leave", progress)
            })?;
            print(&format!("The cluster has {change}\n"));
        }
        master.disable()?;

        for service in [&agent, &master] {
            delete(service.work_dir())?;
            service.remove_configuration()?;
        }
        print("\nThis host belongs to no cluster any more.\n");
        Ok(ExitCode::SUCCESS)
    }

    /// Returns `None` if this host has no master, or if the cluster has already removed it.
    fn plan_removal(&self, master: &HostService<'_>) -> Result<Option<MasterRemoval>> {
        if !founding::has_registry(master.work_dir()) {
            return Ok(None);
        }
        let advice = "add --force, and then run 'meseta masters remove' on another master's host";
        let identity = disk::identity(&disk::directory(master.work_dir()));
        let id = identity.with_context(|| format!("the registry of this master is damaged; {advice}"))?.id;
        let cluster = Cluster { masters: vec![master.local_address().to_string()], token: None };
        let client = Client::new(cluster).with_leader_timeout(self.timeout);
        let all = members(&client).with_context(|| format!("start the master of this host, or {advice}"))?;
        ensure!(
            all.iter().any(|member| member.id != id),
            "this is the last master, so the cluster would end with all its jobs and backups; add --force to delete it"
        );
        let is_member = all.iter().any(|member| member.id == id);
        Ok(is_member.then_some(MasterRemoval { client, change: Change::Remove { id } }))
    }
}

fn count_volumes(work_dir: &Path) -> Result<usize> {
    let count = || {
        let mut count = 0;
        for role in linux::if_present(fs::read_dir(work_dir.join(VOLUMES)))?.into_iter().flatten() {
            count += fs::read_dir(role?.path())?.count();
        }
        Ok::<_, std::io::Error>(count)
    };
    count().context("cannot list the volumes of the agent")
}

/// Deletes the contents of a work directory, which may be a disk of its own. Enters no other file system.
fn delete(work_dir: &Path) -> Result<()> {
    if !work_dir.starts_with(DATA_DIRECTORY) {
        print(&format!("Delete {} yourself. It may contain other files than Meseta's\n", work_dir.display()));
        return Ok(());
    }
    let clear = || {
        let Some(entries) = linux::if_present(fs::read_dir(work_dir))? else { return Ok(false) };
        for entry in entries {
            remove_tree(&entry?.path(), &mut || true)?;
        }
        Ok::<_, std::io::Error>(true)
    };
    if clear().with_context(|| format!("cannot delete the contents of {}", work_dir.display()))? {
        print(&format!("Deleted the contents of {}\n", work_dir.display()));
    }
    Ok(())
}
