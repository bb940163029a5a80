//! The accounting record of an ended task.

use api::job_file::JobSpec;
use api::usage::EndedTask;
use libactor::Time;
use protocol::user::user_of;
use protocol::{Resource, Resources};

use crate::launch;
use crate::{Attempt, JobRecord, JobVersion};

/// Returns seconds since 1970 with whole milliseconds, which pass through JSON unchanged.
pub(crate) fn seconds(time: Time) -> f64 {
    (time.as_nanos() / 1_000_000) as f64 / 1000.0
}

/// Returns the scalar resources of a task with its sidecars. A task with a whole agent has more than its job requests.
pub(crate) fn size_of_instance(spec: &JobSpec, task: &Attempt) -> Resources {
    let size = launch::size_of_task(spec);
    match task.special_resources.as_ref().filter(|_| spec.placement.queue.exclusive) {
        Some(exact) => raised_to(&size, exact),
        None => size,
    }
}

/// Returns a size that has at least the CPUs, the memory and the GPUs of other resources.
pub(crate) fn raised_to(size: &Resources, other: &Resources) -> Resources {
    let further = |name| Resource::scalar(name, other.scalar(name).saturating_sub(size.scalar(name)));
    size.clone() + ["cpus", "mem", "gpus"].into_iter().map(further).collect()
}

/// Returns the end of a task of which the scheduler learns `now`.
pub(crate) fn end_of(task: &Attempt, now: Time) -> Time {
    // The agent's time excludes an outage of the masters, but its clock may be wrong.
    let reported_at = task.final_report.as_ref().and_then(|report| report.at);
    let plausible = reported_at.filter(|at| task.state.is_terminal() && (task.launched_at..now).contains(at));
    plausible.unwrap_or(now.max(task.launched_at))
}

/// Returns the record of a task whose end the scheduler learns `now`.
pub(crate) fn record(job: &JobRecord, version: &JobVersion, task: &Attempt, now: Time) -> EndedTask {
    let spec = &version.spec;
    let ended_at = end_of(task, now);
    // A new leader may learn of the exit without having seen the start.
    let started_at = task.started_at.or(task.exit_status.map(|_| task.launched_at));
    let verdict = task.verdict(spec);
    EndedTask {
        id: task.id.clone(),
        job: spec.name.clone(),
        index: spec.index(task.position),
        team: spec.name.team(),
        charged_to: spec.placement.queue.account.clone(),
        submitter: version.principal.clone(),
        account: user_of(None, &spec.task.user).to_owned(),
        kind: spec.kind(),
        class: spec.class(),
        qos: spec.placement.queue.qos,
        priority: spec.placement.priority,
        role: spec.role(),
        nodes: spec.gang().map(|gang| gang.nodes),
        time_limit_secs: spec.time_limit().map(|limit| limit.as_secs_f64()),
        resources: (&size_of_instance(spec, task)).into(),
        agent_id: task.agent_id.clone(),
        host: task.host.clone(),
        submitted_at: seconds(job.submitted_at.min(task.launched_at)),
        launched_at: seconds(task.launched_at),
        started_at: started_at.map(|at| seconds(at.min(ended_at))),
        ended_at: seconds(ended_at),
        state: verdict.state,
        reason: verdict.reason.map(|reason| reason.name().to_owned()),
        exit_status: verdict.exit_status,
        failed: task.has_failed_in(version),
        used: task.final_report.as_ref().map(|report| report.used).unwrap_or_default(),
    }
}
