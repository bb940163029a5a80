//! Converts records into the responses of [`crate::report`].

use std::net::SocketAddr;

use libactor::Time;
use protocol::{TaskState, UnixTime};

use crate::core::{Instance, JobResult, Jobs};
use crate::report::{
    EventReport, JobDetails, JobState, JobSummary, ServiceEndpoints, ServicePort, TaskReport, VersionReport,
};
use crate::spec::{Array, JobKind, JobSpec};

fn seconds(time: Time) -> f64 {
    UnixTime(time.as_nanos()).as_secs_f64()
}

fn state(jobs: &Jobs, name: &str) -> JobState {
    let (job, spec) = (&jobs.tables().jobs[name], &jobs.current(name).spec);
    match (&job.result, &spec.schedule) {
        (Some(_), _) if job.ended_at.is_none() => JobState::Stopping,
        (Some((JobResult::Succeeded, _)), _) => JobState::Succeeded,
        (Some((JobResult::Failed, _)), _) => JobState::Failed,
        (Some((JobResult::Stopped, _)), _) => JobState::Stopped,
        (_, Some(schedule)) if schedule.paused => JobState::Paused,
        (_, Some(_)) => JobState::Scheduled,
        _ if jobs.is_paused(name) => JobState::Paused,
        _ if job.rollout.is_some() && job.stable.is_some() => JobState::Updating,
        _ if job.rollout.is_some() || (spec.size() > 0 && jobs.tasks(name).next().is_none()) => {
            JobState::Pending
        }
        _ => JobState::Running,
    }
}

/// Summarizes a job. Without `explain`, it does not inspect the agents.
pub(super) fn summary(jobs: &Jobs, name: &str, explain: bool) -> JobSummary {
    let (job, spec) = (&jobs.tables().jobs[name], &jobs.current(name).spec);
    let desired = if spec.kind() == JobKind::Scheduled { 0 } else { u64::from(spec.size()) };
    let running = (jobs.tasks(name).filter(|task| task.state == TaskState::Running).count()
        + jobs.active_runs(name).len()) as u64;
    JobSummary {
        name: name.to_owned(),
        kind: spec.kind(),
        state: state(jobs, name),
        user: spec.user.clone(),
        version: job.version,
        desired,
        running,
        healthy: jobs.tasks(name).filter(|task| task.is_serving()).count() as u64,
        pending: if job.result.is_some() {
            0
        } else {
            desired.saturating_sub(running + job.tally.done.count())
        },
        succeeded: job.tally.succeeded,
        failed: job.tally.failed,
        failed_indices: Array::format(&job.tally.failed_indices),
        exit_status: job.tally.exit_status,
        update_failure: job.update_failure.clone(),
        overdue: job.rollout.as_ref().is_some_and(|rollout| rollout.failure.is_some()),
        submitted_at: seconds(job.submitted_at),
        ended_at: job.ended_at.map(seconds),
        message: if explain || !jobs.waits_for_resources(name) {
            jobs.explain(name)
        } else {
            "waits for resources".to_owned()
        },
    }
}

fn task(spec: &JobSpec, task: &Instance, submitted_at: Time) -> TaskReport {
    TaskReport {
        id: task.id.to_string(),
        index: spec.index(task.position),
        version: task.version,
        state: task.state.name().to_owned(),
        healthy: task.ended_at.is_none().then(|| task.is_serving()),
        framework_id: task.framework_id.to_string(),
        agent_id: task.agent_id.to_string(),
        host: task.host.clone(),
        ports: task.ports.clone(),
        started_at: task.started_at.map(seconds),
        ended_at: task.ended_at.map(seconds),
        exit_status: task.exit_status,
        failed: task.failed,
        earlier: task.ended_at.is_some() && task.launched_at < submitted_at,
        message: task.message.clone(),
    }
}

pub(super) fn details(jobs: &Jobs, name: &str) -> JobDetails {
    let (tables, version, runs) = (jobs.tables(), jobs.current(name), jobs.runs(name));
    // A scheduled job shows the tasks of its last run.
    let owner = runs.last().map_or(name, |(run, _)| run);
    let spec_of = |task: &Instance| {
        &tables.versions.get(&crate::core::key(owner, task.version)).unwrap_or(version).spec
    };
    let mut previous = None;
    let versions = tables.versions.of(name).map(|(_, version)| VersionReport {
        version: version.number,
        submitted_at: seconds(version.at),
        note: version.note.clone(),
        images: version.digests.pinned_names(),
        changes: previous
            .replace(&version.spec)
            .map(|old| version.spec.changes_since(old))
            .unwrap_or_default(),
    });
    JobDetails {
        summary: summary(jobs, name, true),
        spec: version.spec.to_json(),
        service_ports: version.service_ports.clone(),
        images: version.digests.pinned_names(),
        tasks: tables
            .tasks
            .of(owner)
            .chain(tables.ended.of(owner).rev())
            .map(|(_, one)| task(spec_of(one), one, tables.jobs[owner].submitted_at))
            .collect(),
        runs: runs.iter().map(|(run, _)| summary(jobs, run, *run == owner)).collect(),
        versions: versions.collect(),
        events: tables.jobs[name]
            .events
            .iter()
            .map(|(at, message)| EventReport { at: seconds(*at), message: message.clone() })
            .collect(),
    }
}

pub(super) fn endpoints(jobs: &Jobs, name: &str) -> ServiceEndpoints {
    let version = jobs.current(name);
    let spec = &version.spec;
    let checks = spec.health.iter().chain(&spec.readiness).filter(|check| check.http.is_some());
    let checked: Vec<u16> = checks.filter_map(|check| spec.port_of(check, &version.service_ports)).collect();
    let ports =
        spec.ports.iter().zip(&version.service_ports).enumerate().map(|(position, (port, service_port))| {
            let address = |task: &Instance| {
                // Tasks of an older version may have their ports in another order.
                let own =
                    jobs.version(name, task.version).service_ports.iter().position(|own| own == service_port);
                let position = if task.template == version.template { position } else { own? };
                Some(SocketAddr::new(task.ip.parse().ok()?, *task.ports.get(position)?))
            };
            ServicePort {
                name: port.name.clone(),
                service_port: *service_port,
                explicit: port.service_port.is_some(),
                tcp: port.protocols().any(|protocol| protocol == "tcp"),
                http: checked.contains(service_port),
                addresses: jobs.tasks(name).filter(|task| task.is_serving()).filter_map(address).collect(),
            }
        });
    let tasks = jobs.tasks(name).map(|task| (task.id.to_string(), task.is_serving())).collect();
    ServiceEndpoints { name: name.to_owned(), labels: spec.labels.clone(), ports: ports.collect(), tasks }
}
