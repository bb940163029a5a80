//! Recovery after a restart of the agent. Finds the containers of the previous agent process again and kills
//! everything that the agent machine does not name: other containers, processes in their cgroups, and
//! processes with the mark of this agent in their environment.
//!
//! The agent registers only after the recovery. So the recovery logs its progress, and waits only for a limited time for
//! processes that the kernel blocks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use protocol::{ContainerId, Reason, Resources};
use tokio::sync::watch;
use tokio::time::{Instant, timeout, timeout_at};

use super::family::lifecycle;
use super::logger_process::LoggerProcess;
use super::main_process::MainProcess;
use super::records::ContainerRecord;
use super::supervise::{kill, supervise};
use super::teardown::tear_down;
use super::{Inner, run_blocking};
use crate::host::process_tree::identity;
use crate::host::process_tree::orphans::{self, Orphans};
use crate::interface::ContainerEvent;
use crate::isolation::error::IsolationError;
use crate::isolation::isolator::RecoveredContainer;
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
    /// All others, with their records if there are any: to be torn down.
    others: Vec<(ContainerId, Option<ContainerRecord>)>,
}

/// Supervises the `requested` containers that are still running, tears down all others, and reports the
/// result.
pub(super) async fn recover(inner: Arc<Inner>, requested: Vec<ContainerId>, rebooted: bool) {
    tracing::info!(containers = requested.len(), "container recovery started");
    let (step, steps) = watch::channel("finding the containers");
    tokio::spawn(log_progress(steps));
    let deadline = Instant::now() + TEARDOWN_PATIENCE;
    let mut requested: BTreeSet<ContainerId> = requested.into_iter().collect();
    let records = lifecycle::restore(&inner, &mut requested, rebooted, deadline).await;
    let survey = {
        let (inner, requested) = (inner.clone(), requested.clone());
        run_blocking(move || find_containers(&inner, &requested, rebooted)).await
    };
    let mut found: BTreeMap<ContainerId, Found> = BTreeMap::new();
    let mut others = survey.others;
    let running = open_running(&inner, survey.running, &mut found, &mut others);
    let terminated = others.len();
    step.send_replace("removing terminated containers");
    tear_down_leftovers(&inner, others, &requested, &mut found, deadline).await;
    // Registered now, but supervised only after `Recovered` has been reported: its exit must be reported
    // later.
    let controls: Vec<_> =
        running.iter().map(|process| inner.register(&process.record.container_id)).collect();
    step.send_replace("searching for orphaned processes");
    let Orphans { killed, scans } = kill_orphans(&inner).await;
    for requested in requested {
        found.entry(requested).or_insert_with(|| Found::Ended(ContainerEnd::default()));
    }
    step.send_replace("restoring the isolation of containers");
    let failed = recover_all_isolation(&inner, &running).await;
    step.send_replace("restoring images, networks and volumes");
    let images =
        running.iter().map(|process| (process.record.container_id.clone(), process.record.images.clone()));
    crate::containers::provision::recover(&inner, images.collect()).await;
    lifecycle::recovered(&inner, records, &mut found).await;
    drop(step);
    tracing::info!(
        running = running.len(),
        terminated,
        orphans_killed = killed.len(),
        process_scans = scans,
        "container recovery finished"
    );
    inner.report(ContainerEvent::Recovered { containers: found }).await;
    for (process, control) in running.into_iter().zip(controls) {
        let container_id = process.record.container_id.clone();
        if let Some(error) = failed.get(&container_id) {
            control.kill_for(Limitation {
                reason: Reason::ContainerLimitation,
                message: format!(
                    "Failed to restore the isolation of the container after a restart of the agent: {error}"
                ),
                resources: Resources::new(),
            });
        }
        tokio::spawn(supervise(inner.clone(), container_id, process, control));
    }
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
    inner: &Inner,
    records: Vec<ContainerRecord>,
    found: &mut BTreeMap<ContainerId, Found>,
    others: &mut Vec<(ContainerId, Option<ContainerRecord>)>,
) -> Vec<MainProcess> {
    let mut running = Vec::new();
    for record in records {
        let container_id = record.container_id.clone();
        match MainProcess::open(record.clone()) {
            // The process may have exited since the survey, and its ID may have been reused.
            Ok(process) if identity::is_running(record.pid, record.start_time) => {
                inner.tree.recover(&container_id, record.pid);
                found.insert(container_id, Found::Running(record.pid as u32));
                running.push(process);
            }
            opened => {
                if let (Err(error), true) = (opened, identity::is_running(record.pid, record.start_time)) {
                    tracing::error!(%container_id, %error, "cannot monitor a recovered container; killing it");
                }
                others.push((container_id, Some(record)));
            }
        }
    }
    running
}

/// Kills the processes of all containers that are not registered.
async fn kill_orphans(inner: &Arc<Inner>) -> Orphans {
    if inner.config.is_temporary {
        return Orphans::default();
    }
    let inner = inner.clone();
    // New containers are registered too, so a search that continues in the background spares them.
    let search = run_blocking(move || orphans::kill(inner.owner, |id| inner.control(id).is_none()));
    timeout(SEARCH_PATIENCE, search).await.unwrap_or_else(|_| {
        tracing::warn!("the search for orphaned processes takes too long; continuing it in the background");
        Orphans::default()
    })
}

/// Tears all of them down concurrently, and adds to `found` how the `requested` ones ended.
async fn tear_down_leftovers(
    inner: &Arc<Inner>,
    leftovers: Vec<(ContainerId, Option<ContainerRecord>)>,
    requested: &BTreeSet<ContainerId>,
    found: &mut BTreeMap<ContainerId, Found>,
    deadline: Instant,
) {
    let teardowns = leftovers.into_iter().map(|(container_id, record)| {
        let (inner, requested) = (inner.clone(), requested.contains(&container_id));
        tokio::spawn(async move {
            (
                tear_down_leftover(&inner, &container_id, record, requested, deadline).await,
                container_id,
                requested,
            )
        })
    });
    for teardown in Vec::from_iter(teardowns) {
        let (end, container_id, requested) = teardown.await.expect("tearing down a container must not panic");
        if requested {
            found.insert(container_id, Found::Ended(end));
        }
    }
}

/// Finds containers by their records and by their cgroups.
fn find_containers(inner: &Inner, requested: &BTreeSet<ContainerId>, rebooted: bool) -> Survey {
    let mut survey = Survey { running: Vec::new(), others: Vec::new() };
    let mut recorded = BTreeSet::new();
    for record in inner.records.all().into_iter().filter(|record| record.result.is_none()) {
        let container_id = record.container_id.clone();
        recorded.insert(container_id.clone());
        let record = Some(record).filter(|record| record.boot_id == inner.records.boot_id);
        match record {
            Some(record)
                if requested.contains(&container_id)
                    && !rebooted
                    && identity::is_running(record.pid, record.start_time) =>
            {
                survey.running.push(record);
            }
            record => survey.others.push((container_id, record)),
        }
    }
    let others = inner.tree.containers().into_iter().chain(requested.iter().cloned());
    survey.others.extend(others.filter(|other| recorded.insert(other.clone())).map(|other| (other, None)));
    survey
}

/// Tears down a container that has exited or was not requested. Returns at the deadline at the latest.
pub(super) async fn tear_down_leftover(
    inner: &Arc<Inner>,
    container_id: &ContainerId,
    record: Option<ContainerRecord>,
    requested: bool,
    deadline: Instant,
) -> ContainerEnd {
    let inner = inner.clone();
    let id = container_id.clone();
    let teardown = tokio::spawn(async move { kill_and_tear_down(&inner, &id, record, requested).await });
    match timeout_at(deadline, teardown).await {
        Ok(end) => end.expect("tearing down a container must not panic"),
        Err(_) => {
            let message = "its processes were killed, but have not exited yet; the kernel may block them";
            tracing::warn!(%container_id, "continuing the teardown of a container in the background: {message}");
            ContainerEnd { message: Some(message.to_owned()), ..ContainerEnd::default() }
        }
    }
}

async fn kill_and_tear_down(
    inner: &Arc<Inner>,
    container_id: &ContainerId,
    record: Option<ContainerRecord>,
    requested: bool,
) -> ContainerEnd {
    // Another process may have got the ID of the main process.
    let main = record.as_ref().map(|record| record.pid).filter(|pid| {
        let recorded = record.as_ref().map(|record| record.start_time);
        identity::start_time(*pid).is_none_or(|current| Some(current) == recorded)
    });
    let mut status = None;
    if let Some(record) = record {
        if requested {
            // The isolators may know for which limit the container was killed.
            let recovered = {
                let (inner, record) = (inner.clone(), record.clone());
                run_blocking(move || recover_isolation(&inner, &record)).await
            };
            if let Err(error) = recovered {
                tracing::info!(%container_id, %error, "cannot restore the isolator state of an exited container");
            }
        }
        if main.is_some() {
            inner.tree.recover(container_id, record.pid);
        }
        let logger = record.logger;
        if identity::is_running(record.pid, record.start_time)
            && let Ok(mut process) = MainProcess::open(record)
        {
            status = kill(inner, container_id, &mut process).await.unwrap_or_default();
        } else if let Ok(mut logger) = LoggerProcess::open(logger) {
            logger.finish(inner, container_id).await;
        }
    }
    let (limitation, problems) = tear_down(inner, container_id, main).await;
    let message = (!problems.is_empty()).then(|| problems.join("; "));
    ContainerEnd { status, message, limitation }
}

/// Restores the isolation of all running containers. Returns the failures.
async fn recover_all_isolation(
    inner: &Arc<Inner>,
    running: &[MainProcess],
) -> BTreeMap<ContainerId, IsolationError> {
    let records: Vec<ContainerRecord> = running.iter().map(|process| process.record.clone()).collect();
    let inner = inner.clone();
    run_blocking(move || {
        let failed = records.iter().filter_map(|record| {
            let error = recover_isolation(&inner, record).err()?;
            Some((record.container_id.clone(), error))
        });
        failed.collect()
    })
    .await
}

fn recover_isolation(inner: &Inner, record: &ContainerRecord) -> Result<(), IsolationError> {
    let container = RecoveredContainer {
        container_id: &record.container_id,
        pid: record.first_process() as u32,
        sandbox: &record.sandbox,
        resources: &record.resources,
        state: &serde_json::Value::Null,
    };
    inner.family.with_own_share(&record.container_id, &record.resources, |resources| {
        inner.isolators.recover(&RecoveredContainer { resources, ..container }, &record.states)
    })
}
