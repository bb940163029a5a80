//! Recovery after a restart of the agent. Finds the containers of the previous agent process again and kills
//! everything that the agent machine does not name: other containers, processes in their cgroups, and
//! processes with the mark of this agent in their environment.
//!
//! The agent registers only after the recovery. So the recovery logs its progress, and waits only for a limited time for
//! processes that the kernel blocks.
//!
//! Each work directory has its own directory of cgroups, and its lock excludes other agents. So an unknown container
//! there can be killed without asking the operator.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use protocol::{ContainerId, Reason};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use super::control::Control;
use super::family::recovery::{recovered, restore};
use super::leftover::{recover_isolation, tear_down_leftover};
use super::main_process::MainProcess;
use super::message::ContainerMessage;
use super::records::ContainerRecord;
use super::shared::{ContainerParts, run_blocking};
use super::supervise::supervise;
use super::trial;
use crate::host::process_tree::identity;
use crate::host::process_tree::orphans::{self, Orphans};
use crate::interface::ContainerEvent;
use crate::isolation::error::IsolationError;
use crate::plan::{ContainerEnd, Found, Limitation};

/// Time for which the recovery waits for all teardowns together. They then continue in the background. Not in Mesos.
const TEARDOWN_PATIENCE: Duration = Duration::from_secs(30);
/// The same for the search for orphans, which hangs while the kernel holds the memory of any process locked. Not in Mesos.
const SEARCH_PATIENCE: Duration = Duration::from_secs(15);
/// Interval between two log messages about a recovery that has not finished. Not in Mesos.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

/// The containers that a previous agent process has left behind.
struct Survey {
    /// Requested by the agent machine, and still running.
    running: Vec<ContainerRecord>,
    /// All others, which are torn down.
    others: Vec<Leftover>,
}

/// A container that does not continue.
struct Leftover {
    container_id: ContainerId,
    /// Absent if the container has none of this boot.
    record: Option<ContainerRecord>,
}

/// Supervises the `requested` containers that are still running, tears down all others, and reports the
/// result.
pub(super) async fn recover(parts: Arc<ContainerParts>, requested: Vec<ContainerId>, rebooted: bool) {
    tracing::info!(containers = requested.len(), "container recovery started");
    let (step, steps) = watch::channel("finding the containers");
    libactor::task::spawn(log_progress(steps));
    let deadline = Instant::now() + TEARDOWN_PATIENCE;
    let mut requested: BTreeSet<ContainerId> = requested.into_iter().collect();
    let records = restore(&parts, &mut requested, rebooted, deadline).await;
    let survey = {
        let parts = parts.clone();
        let requested = requested.clone();
        run_blocking(move || find_containers(&parts, &requested, rebooted)).await
    };
    let mut found: BTreeMap<ContainerId, Found> = BTreeMap::new();
    let mut others = survey.others;
    let running = open_running(&parts, survey.running, &mut found, &mut others);
    let terminated = others.len();
    step.send_replace("removing terminated containers");
    tear_down_leftovers(&parts, others, &requested, &mut found, deadline).await;
    // The running containers are registered now, so that the search for orphans spares them. Their supervision starts
    // only after `Recovered` has been reported, because their exits must be reported later.
    let controls: Vec<_> = running.iter().map(|process| adopt(&parts, process)).collect();
    step.send_replace("searching for orphaned processes");
    let Orphans { killed, scans } = kill_orphans(&parts).await;
    for requested in requested {
        found.entry(requested).or_insert_with(|| Found::Ended(ContainerEnd::default()));
    }
    step.send_replace("restoring the isolation of containers");
    let failed = recover_all_isolation(&parts, &running).await;
    parts.isolators.finish_recovery();
    step.send_replace("restoring images, networks and volumes");
    let images =
        running.iter().map(|process| (process.record.container_id.clone(), process.record.images.clone()));
    crate::containers::provision::recover(&parts, images.collect()).await;
    recovered(&parts, records, &mut found).await;
    drop(step);
    tracing::info!(
        running = running.len(),
        terminated,
        orphans_killed = killed.len(),
        process_scans = scans,
        "container recovery finished"
    );
    trial::begin(&parts).await;
    parts.report(ContainerEvent::Recovered { containers: found }).await;
    for (process, control) in running.into_iter().zip(controls) {
        if let Some(error) = failed.get(&process.record.container_id) {
            let message = format!(
                "Failed to restore the isolation of the container after a restart of the agent: {error}"
            );
            control.kill_for(Limitation::new(Reason::AgentRestarted, message));
        }
        libactor::task::spawn(supervise(parts.clone(), process, control));
    }
}

/// Makes a recovered container reachable through the actor.
fn adopt(parts: &ContainerParts, process: &MainProcess) -> Arc<Control> {
    let control = Arc::new(Control::default());
    parts.actor.tell(ContainerMessage::Adopt {
        container_id: process.record.container_id.clone(),
        control: control.clone(),
    });
    control
}

/// Logs the current step at an interval, until the recovery closes the channel.
async fn log_progress(mut steps: watch::Receiver<&'static str>) {
    let start = Instant::now();
    while timeout(PROGRESS_INTERVAL, steps.wait_for(|_| false)).await.is_err() {
        let step = *steps.borrow();
        tracing::info!(step, elapsed_secs = start.elapsed().as_secs(), "container recovery in progress");
    }
}

/// Opens the main processes of running containers, and adds these to `found`. Adds the containers for which that fails to `others`.
fn open_running(
    parts: &ContainerParts,
    records: Vec<ContainerRecord>,
    found: &mut BTreeMap<ContainerId, Found>,
    others: &mut Vec<Leftover>,
) -> Vec<MainProcess> {
    let mut running = Vec::new();
    for record in records {
        let container_id = record.container_id.clone();
        let opened = MainProcess::open(record.clone());
        // The process may have exited since the survey, and its ID may have been reused.
        if identity::is_running(record.pid, record.start_time) {
            match opened {
                Ok(process) => {
                    parts.tree.recover(&container_id, record.pid);
                    found.insert(container_id, Found::Running(record.pid as u32));
                    running.push(process);
                    continue;
                }
                Err(error) => {
                    tracing::error!(%container_id, %error, "cannot monitor a recovered container; killing it");
                }
            }
        }
        others.push(Leftover { container_id, record: Some(record) });
    }
    running
}

/// Kills the processes of all containers that are not registered.
async fn kill_orphans(parts: &Arc<ContainerParts>) -> Orphans {
    if parts.config.is_temporary {
        return Orphans::default();
    }
    let owner = parts.owner;
    let actor = parts.actor.clone();
    // New containers are registered too, so a search that continues in the background spares them.
    let is_orphan = move |id: &ContainerId| {
        let request = |responder| ContainerMessage::IsSupervised { container_id: id.clone(), responder };
        actor.ask_blocking(request) == Ok(false)
    };
    let search = run_blocking(move || orphans::kill(owner, is_orphan));
    timeout(SEARCH_PATIENCE, search).await.unwrap_or_else(|_| {
        tracing::warn!("the search for orphaned processes takes too long; continuing it in the background");
        Orphans::default()
    })
}

/// Tears all of them down concurrently, and adds to `found` how the `requested` ones ended.
async fn tear_down_leftovers(
    parts: &Arc<ContainerParts>,
    leftovers: Vec<Leftover>,
    requested: &BTreeSet<ContainerId>,
    found: &mut BTreeMap<ContainerId, Found>,
    deadline: Instant,
) {
    let mut teardowns = JoinSet::new();
    for Leftover { container_id, record } in leftovers {
        let parts = parts.clone();
        let is_requested = requested.contains(&container_id);
        teardowns.spawn(async move {
            let end = tear_down_leftover(&parts, &container_id, record, is_requested, deadline).await;
            is_requested.then_some((container_id, Found::Ended(end)))
        });
    }
    found.extend(teardowns.join_all().await.into_iter().flatten());
}

/// Finds containers by their records and by their cgroups.
fn find_containers(parts: &ContainerParts, requested: &BTreeSet<ContainerId>, rebooted: bool) -> Survey {
    let mut survey = Survey { running: Vec::new(), others: Vec::new() };
    let mut recorded = BTreeSet::new();
    for record in parts.records.all().into_iter().filter(|record| record.result.is_none()) {
        let container_id = record.container_id.clone();
        recorded.insert(container_id.clone());
        // The container that has created these cgroups has ended, and removing them is up to this one.
        recorded.extend(record.used_cgroups.as_ref().map(|used| used.name.clone()));
        let record = Some(record).filter(|record| record.boot_id == parts.records.boot_id);
        match record {
            Some(record)
                if requested.contains(&container_id)
                    && !rebooted
                    && identity::is_running(record.pid, record.start_time) =>
            {
                survey.running.push(record);
            }
            record => survey.others.push(Leftover { container_id, record }),
        }
    }
    // An idle container has no record, and another agent of this host may have removed its empty cgroup v2.
    let with_cgroups = [parts.tree.containers(), parts.isolators.containers()].concat();
    let others = with_cgroups.into_iter().chain(requested.iter().cloned());
    let unrecorded = others.filter(|other| recorded.insert(other.clone()));
    survey.others.extend(unrecorded.map(|container_id| Leftover { container_id, record: None }));
    survey
}

/// Restores the isolation of all running containers. Returns the failures.
async fn recover_all_isolation(
    parts: &Arc<ContainerParts>,
    running: &[MainProcess],
) -> BTreeMap<ContainerId, IsolationError> {
    let records: Vec<ContainerRecord> = running.iter().map(|process| process.record.clone()).collect();
    let parts = parts.clone();
    run_blocking(move || {
        let failed = records.iter().filter_map(|record| {
            let error = recover_isolation(&parts, record).err()?;
            Some((record.container_id.clone(), error))
        });
        failed.collect()
    })
    .await
}
