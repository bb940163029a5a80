//! `meseta host leave`: removes this server from its cluster, and everything of the cluster from the server.
//!
//! Each step does nothing if its work is done, so the command can be repeated after a failure.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use clap::Args;
use cli::output::{print, print_progress};
use client::membership::{Change, Until};
use client::{Client, Cluster};
use containerizer::isolation::cgroups::LEAF_CGROUP;
use containerizer::sandbox_gc::find_unfetched;
use containerizer::{ProcessConfig, TASKS_SCOPE, has_running_containers};
use linux::if_present;
use linux::task_dir::TaskDir;
use protocol::resources::{DiskSource, Resources};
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
/// The directory with the mounts of cgroups.
const CGROUPS: &str = "/sys/fs/cgroup";

/// Remove this server from its cluster, stop its tasks, and delete its data.
#[derive(Debug, Args)]
#[command(rename_all = "snake_case")]
pub struct LeaveFlags {
    /// Continue even if this deletes volumes, unfetched results or the last master, or if the cluster cannot be reached.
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
        self.unless_forced(check_volumes(&agent))?;
        self.unless_forced(check_sandboxes(&agent))?;
        let removal = self.unless_forced(self.plan_removal(&master))?.flatten();

        // The agent reports the ends of its tasks, so the master of this host may still be needed.
        if agent.authority()?.is_some() {
            self.unless_forced(agent.end_tasks(self.timeout))?;
            agent.disable()?;
            // This also kills the tasks that are left. No data may be deleted while they run, whatever the flags are.
            let cleanup = systemd::run_program(&["agent", "--recover=cleanup", "--no-strict"], self.timeout);
            cleanup.context("cannot remove the containers of the agent")?;
            print("The agent has left its cluster\n");
        } else {
            ensure_no_tasks(&agent)?;
            agent.disable()?;
            // The agent may have had its certificate in memory, and have started a task meanwhile.
            ensure_no_tasks(&agent)?;
        }
        host_network::remove_from_host(agent.work_dir())
            .context("cannot remove the networks of the agent")?;
        remove_cgroups(agent.flag("cgroups_root"))?;
        stop_tasks_scope()?;
        if let Some(removal) = removal {
            self.unless_forced(removal.perform(self.timeout))?;
        }
        master.disable()?;

        // A master that the cluster has removed cannot start, so a repetition must find nothing of it.
        for service in [&master, &agent] {
            delete(service.work_dir())?;
            service.remove_configuration()?;
        }
        print("\nThis host belongs to no cluster any more.\n");
        Ok(ExitCode::SUCCESS)
    }

    /// Passes an error on, or only reports it if the operator has added `--force`.
    fn unless_forced<T>(&self, result: Result<T>) -> Result<Option<T>> {
        match result {
            Err(error) if self.force => {
                print_progress("host leave", &format!("continuing because of --force: {error:#}"));
                Ok(None)
            }
            other => other.map(Some),
        }
    }

    /// Returns `None` if this host has no master, or if the cluster has already removed it.
    fn plan_removal(&self, master: &HostService<'_>) -> Result<Option<MasterRemoval>> {
        if !master.was_set_up && !founding::has_registry(master.work_dir()) {
            return Ok(None);
        }
        let advice = "add --force, and run 'meseta cluster master rm' on another master's host";
        let identity = disk::identity(&disk::directory(master.work_dir()));
        let id =
            identity.with_context(|| format!("the registry of this master is lost or damaged; {advice}"))?.id;
        let cluster = Cluster { masters: vec![master.local_address().to_string()], token: None };
        let client = Client::new(cluster).with_leader_timeout(self.timeout);
        let all = members(&client).with_context(|| format!("start the master of this host, or {advice}"))?;
        if all.iter().all(|member| member.id != id) {
            return Ok(None);
        }
        ensure!(
            all.len() > 1,
            "this is the last master, so the cluster would end with all its jobs and backups; add --force to delete it"
        );
        Ok(Some(MasterRemoval { client, change: Change::Remove { id } }))
    }
}

impl MasterRemoval {
    fn perform(self, timeout: Duration) -> Result<()> {
        let report = |progress: &str| print_progress("host leave", progress);
        self.client.change_members(&self.change, timeout, Until::Done, report)?;
        print(&format!("The cluster has {}\n", self.change));
        Ok(())
    }
}

fn ensure_no_tasks(agent: &HostService<'_>) -> Result<()> {
    let runtime_dir = match agent.flag("runtime_dir") {
        "" => ProcessConfig::new(agent.work_dir())?.runtime_dir,
        path => path.into(),
    };
    ensure!(
        !has_running_containers(&runtime_dir),
        "tasks are running, and the agent cannot stop them without its certificate; reboot this host, and then repeat \
         this command"
    );
    Ok(())
}

/// Checks that no batch job has left data that its user has yet to fetch.
fn check_sandboxes(agent: &HostService<'_>) -> Result<()> {
    if let Some(sandbox) = find_unfetched(agent.work_dir(), libactor::Clock::real().now()) {
        bail!(
            "this host has results or output of batch jobs that nobody has fetched, for example in {}; add --force to delete them",
            sandbox.display()
        );
    }
    Ok(())
}

/// Checks that no disk of the agent has a persistent volume.
fn check_volumes(agent: &HostService<'_>) -> Result<()> {
    let resources =
        Resources::parse(agent.flag("resources")).context("cannot read the agent's --resources")?;
    let mut places = vec![agent.work_dir().join(VOLUMES)];
    for source in resources.iter().filter_map(|resource| resource.disk.as_ref()?.source.as_ref()) {
        match source {
            DiskSource::Path { root } => places.push(agent.work_dir().join(root).join(VOLUMES)),
            // The whole disk is the volume.
            DiskSource::Mount { root } => ensure_empty(&agent.work_dir().join(root))?,
        }
    }
    for place in places {
        for role in entries(&place)? {
            ensure_empty(&role)?;
        }
    }
    Ok(())
}

fn ensure_empty(directory: &Path) -> Result<()> {
    ensure!(
        entries(directory)?.iter().all(|entry| entry.ends_with("lost+found")),
        "this host has volumes of the cluster in {}; move them with 'meseta volume move', or add --force to give them up",
        directory.display()
    );
    Ok(())
}

/// Removes the parent of the containers' cgroups from each hierarchy, unless another agent of the host has containers there.
fn remove_cgroups(name: &str) -> Result<()> {
    let top = Path::new(CGROUPS);
    let hierarchies = entries(top)?.into_iter().chain([top.to_owned()]);
    for parent in
        hierarchies.map(|hierarchy| hierarchy.join(name)).filter(|parent| !name.is_empty() && parent.is_dir())
    {
        let of_agents = entries(&parent)?.into_iter().filter(|entry| entry.is_dir());
        for cgroup in of_agents.chain([parent]) {
            match fs::remove_dir(&cgroup) {
                Err(error) if error.kind() == io::ErrorKind::ResourceBusy => {}
                removed => removed.with_context(|| format!("cannot remove {}", cgroup.display()))?,
            }
        }
    }
    Ok(())
}

/// Stops the unit that has the containers' cgroups, unless another agent of the host has containers there.
fn stop_tasks_scope() -> Result<()> {
    remove_cgroups(TASKS_SCOPE)?;
    let scope = Path::new(CGROUPS).join(TASKS_SCOPE);
    let is_of_agent = |entry: &PathBuf| entry.is_dir() && !entry.ends_with(LEAF_CGROUP);
    if scope.is_dir() && !entries(&scope)?.iter().any(is_of_agent) {
        systemd::stop(TASKS_SCOPE)?;
    }
    Ok(())
}

/// Returns the paths in a directory, which may be missing.
fn entries(directory: &Path) -> Result<Vec<PathBuf>> {
    let list = || -> io::Result<Vec<PathBuf>> {
        if_present(fs::read_dir(directory))?.into_iter().flatten().map(|entry| Ok(entry?.path())).collect()
    };
    list().with_context(|| format!("cannot list {}", directory.display()))
}

/// Deletes the contents of a work directory, which may be a disk of its own. Enters no other file system.
fn delete(work_dir: &Path) -> Result<()> {
    let name = work_dir.display();
    if entries(work_dir)?.is_empty() {
        return Ok(());
    }
    if !work_dir.starts_with(DATA_DIRECTORY) {
        print(&format!("Delete {name} yourself. It may contain other files than Meseta's\n"));
        return Ok(());
    }
    let cleared = TaskDir::open_trusted(work_dir).and_then(|directory| directory.clear());
    cleared
        .with_context(|| format!("cannot delete the contents of {name}; unmount any file system below it"))?;
    print(&format!("Deleted the contents of {name}\n"));
    Ok(())
}
