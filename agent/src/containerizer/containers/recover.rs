//! Recovery after a restart of the agent. Finds the containers of the previous agent process again and kills
//! everything that the agent machine does not name: other containers, processes in their cgroups, and
//! processes whose environment names a sandbox in this work directory.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;

use protocol::{ContainerId, Reason, Resources};

use super::family::lifecycle;
use super::logger_process::LoggerProcess;
use super::main_process::MainProcess;
use super::records::ContainerRecord;
use super::supervise::{kill, supervise};
use super::teardown::tear_down;
use super::{Inner, run_blocking};
use crate::containerizer::ContainerEvent;
use crate::containerizer::isolation::{IsolationError, RecoveredContainer};
use crate::containerizer::process_tree::{identity, orphans};
use crate::core::{ContainerEnd, Found, Limitation};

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
    let mut requested: BTreeSet<ContainerId> = requested.into_iter().collect();
    let records = lifecycle::restore(&inner, &mut requested, rebooted).await;
    let survey = {
        let (inner, requested) = (inner.clone(), requested.clone());
        run_blocking(move || find_containers(&inner, &requested, rebooted)).await
    };
    let mut found: BTreeMap<ContainerId, Found> = BTreeMap::new();
    let mut running = Vec::new();
    let mut others = survey.others;
    for record in survey.running {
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
    let count = others.len();
    tear_down_leftovers(&inner, others, &requested, &mut found).await;
    let sandboxes = sandboxes(&running);
    let processes = if inner.config.is_temporary {
        0
    } else {
        let inner = inner.clone();
        run_blocking(move || orphans::kill(&inner.config.work_dir, &sandboxes)).await
    };
    tracing::info!(
        running = running.len(),
        terminated = count,
        orphans_killed = processes,
        "container recovery finished"
    );
    // Registered now, but supervised only after `Recovered` has been reported: its exit must be reported
    // later.
    let controls: Vec<_> =
        running.iter().map(|process| inner.register(&process.record.container_id)).collect();
    for requested in requested {
        found.entry(requested).or_insert_with(|| Found::Ended(ContainerEnd::default()));
    }
    let failed = recover_all_isolation(&inner, &running).await;
    let images =
        running.iter().map(|process| (process.record.container_id.clone(), process.record.images.clone()));
    super::provision::recover(&inner, images.collect()).await;
    lifecycle::recovered(&inner, records, &mut found).await;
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

/// Tears all of them down concurrently, and adds to `found` how the `requested` ones ended.
async fn tear_down_leftovers(
    inner: &Arc<Inner>,
    leftovers: Vec<(ContainerId, Option<ContainerRecord>)>,
    requested: &BTreeSet<ContainerId>,
    found: &mut BTreeMap<ContainerId, Found>,
) {
    let teardowns = leftovers.into_iter().map(|(container_id, record)| {
        let (inner, requested) = (inner.clone(), requested.contains(&container_id));
        tokio::spawn(async move {
            (tear_down_leftover(&inner, &container_id, record, requested).await, container_id, requested)
        })
    });
    for teardown in Vec::from_iter(teardowns) {
        let (end, container_id, requested) = teardown.await.expect("tearing down a container must not panic");
        if requested {
            found.insert(container_id, Found::Ended(end));
        }
    }
}

fn sandboxes(running: &[MainProcess]) -> Vec<PathBuf> {
    running.iter().map(|process| process.record.sandbox.clone()).collect()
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

/// Tears down a container that has exited or was not requested.
pub(super) async fn tear_down_leftover(
    inner: &Arc<Inner>,
    container_id: &ContainerId,
    record: Option<ContainerRecord>,
    requested: bool,
) -> ContainerEnd {
    // The kernel does not reuse the ID of a session while any of its processes is running.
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
