//! The labels that stand for typed fields of tasks and statuses, for peers that have only Mesos's messages.

use super::{labels_to_wire, task_info_to_wire};
use crate::pod::{MemberPolicy, Purpose, Readiness};
use crate::recovery::{Epoch, TaskOrigin, Work};
use crate::task::{OnDrain, Supervision};
use crate::validate::{Invalid, excerpt};
use crate::wire::v1;
use crate::{Label, Operation, TaskInfo, TaskStatus, UnixTime};

/// Label with the [`Purpose`] of a task: `main`, `init` or `sidecar`.
const KIND_LABEL: &str = "meseta.pod.kind";
/// Label with the effect of a task's failure or kill on its group: `kill_group` or `continue`.
const ON_FAILURE_LABEL: &str = "meseta.pod.on_failure";
/// Label with the [`Readiness`] of a task: `check` or `health_check`.
pub(crate) const READINESS_LABEL: &str = "meseta.pod.readiness";
/// Label of a task with [`OnDrain::Move`].
const MOVABLE_LABEL: &str = "meseta.movable";
/// Value of [`MOVABLE_LABEL`] in which an agent of Mesos stores [`OnDrain::Stay`].
const STAYS: &str = "stays";
/// Label in which an agent of Mesos stores a [`TaskOrigin`].
const ORIGIN_LABEL: &str = "meseta.origin";
/// Label of a status with `NAME@DIGEST` of an image.
const IMAGE_LABEL: &str = "meseta.image";

fn label(key: &str, value: impl Into<String>) -> Label {
    Label { key: key.to_owned(), value: Some(value.into()) }
}

/// Sets the fields that the labels in a launch stand for. An invalid label becomes the problem of its task.
pub fn read_task_labels(operation: &mut Operation) {
    let is_pod = matches!(operation, Operation::LaunchGroup { executor, .. } if executor.is_default());
    let (Operation::Launch { tasks } | Operation::LaunchGroup { tasks, .. }) = operation else { return };
    for task in tasks {
        if task.labels.iter().any(|label| label.key == MOVABLE_LABEL) {
            task.supervision.on_drain = OnDrain::Move;
        }
        if is_pod {
            match member_policy(task.supervision.member, &task.labels) {
                Ok(policy) => task.supervision.member = policy,
                Err(invalid) => task.problem = task.problem.take().or(Some(invalid.0)),
            }
        }
    }
}

/// Returns a policy with the changes that the labels of a pod's task request.
///
/// # Errors
/// A label that starts with `meseta.pod.` is unknown, or has an unknown value.
pub fn member_policy(mut policy: MemberPolicy, labels: &[Label]) -> Result<MemberPolicy, Invalid> {
    for label in labels.iter().filter(|label| label.key.starts_with("meseta.pod.")) {
        match (label.key.as_str(), label.value.as_deref().unwrap_or_default()) {
            (KIND_LABEL, "main") => policy.purpose = Purpose::Main,
            (KIND_LABEL, "init") => policy.purpose = Purpose::Init,
            (KIND_LABEL, "sidecar") => policy.purpose = Purpose::Sidecar,
            (ON_FAILURE_LABEL, "kill_group") => policy.may_fail = false,
            (ON_FAILURE_LABEL, "continue") => policy.may_fail = true,
            (READINESS_LABEL, "check") => policy.readiness = Some(Readiness::Check),
            (READINESS_LABEL, "health_check") => policy.readiness = Some(Readiness::HealthCheck),
            (key, value) => {
                return Err(Invalid(format!(
                    "Unknown label '{}={}': use {KIND_LABEL}=main|init|sidecar, \
                     {ON_FAILURE_LABEL}=kill_group|continue or {READINESS_LABEL}=check|health_check",
                    excerpt(key),
                    excerpt(value)
                )));
            }
        }
    }
    Ok(policy)
}

/// Reads the labels that [`task_info_for_agent`] adds.
pub(super) fn read_supervision(supervision: &mut Supervision, labels: &[Label]) {
    for label in labels {
        match label.key.as_str() {
            MOVABLE_LABEL if label.value.as_deref() == Some(STAYS) => supervision.on_drain = OnDrain::Stay,
            MOVABLE_LABEL => supervision.on_drain = OnDrain::Move,
            ORIGIN_LABEL => supervision.origin = label.value.as_deref().and_then(parse_origin).map(Box::new),
            _ => {}
        }
    }
}

/// Converts a task for an agent of Mesos, which returns only labels to the next master.
pub(super) fn task_info_for_agent(task: &TaskInfo) -> v1::TaskInfo {
    let mut labels = task.labels.clone();
    labels.retain(|one| one.key != MOVABLE_LABEL && one.key != ORIGIN_LABEL);
    match task.supervision.on_drain {
        OnDrain::Kill => {}
        OnDrain::Move => labels.push(label(MOVABLE_LABEL, "true")),
        OnDrain::Stay => labels.push(label(MOVABLE_LABEL, STAYS)),
    }
    labels.extend(task.supervision.origin.iter().map(|origin| label(ORIGIN_LABEL, origin_text(origin))));
    v1::TaskInfo { labels: labels_to_wire(&labels), ..task_info_to_wire(task, true) }
}

/// Returns the form in which an agent of Mesos stores an origin. A later release may append fields.
pub fn origin_text(origin: &TaskOrigin) -> String {
    let TaskOrigin { work, position, serial, ports, grants } = origin;
    let Work {
        job,
        tag,
        version,
        template,
        fingerprint,
        submitted_at,
        is_service,
        epoch,
        last_number,
        scheduled_at,
        submitted_fingerprint,
    } = work;
    let grants = serde_json::to_string(grants).expect("grants must have only numeric keys");
    let hints = match (scheduled_at, submitted_fingerprint) {
        (None, None) => String::new(),
        (Some(due), None) => format!(" {}", due.0),
        (None, Some(hash)) => format!(" - {hash:x}"),
        (Some(due), Some(hash)) => format!(" {} {hash:x}", due.0),
    };
    let ports: Vec<String> = ports.iter().map(u16::to_string).collect();
    format!(
        "{job} {tag} {version} {template} {fingerprint:x} {} {is_service} {} {last_number} {position} {serial} {} {grants}{hints}",
        submitted_at.0,
        epoch.0,
        ports.join(",")
    )
}

fn parse_origin(text: &str) -> Option<TaskOrigin> {
    let mut fields = text.split(' ');
    let mut origin = TaskOrigin {
        work: Work {
            job: fields.next()?.to_owned(),
            tag: fields.next()?.to_owned(),
            version: fields.next()?.parse().ok()?,
            template: fields.next()?.parse().ok()?,
            fingerprint: u64::from_str_radix(fields.next()?, 16).ok()?,
            submitted_at: UnixTime(fields.next()?.parse().ok()?),
            is_service: fields.next()?.parse().ok()?,
            epoch: Epoch(fields.next()?.parse().ok()?),
            last_number: fields.next()?.parse().ok()?,
            ..Work::default()
        },
        position: fields.next()?.parse().ok()?,
        serial: fields.next()?.parse().ok()?,
        ports: fields.next()?.split_terminator(',').map(str::parse).collect::<Result<_, _>>().ok()?,
        grants: serde_json::from_slice(fields.next()?.as_bytes()).ok()?,
    };
    origin.work.scheduled_at = fields.next().and_then(|text| text.parse().ok()).map(UnixTime);
    origin.work.submitted_fingerprint = fields.next().and_then(|text| u64::from_str_radix(text, 16).ok());
    Some(origin)
}

/// Returns the labels of a status as Mesos's clients see them.
pub fn status_labels(status: &TaskStatus) -> Vec<Label> {
    let images = status.images.iter().map(|image| label(IMAGE_LABEL, image.pinned_name()));
    status.labels.iter().cloned().chain(images).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::convert::labels;
    use crate::{CommandInfo, Resources};

    #[test]
    fn label_of_an_origin_retains_each_combination_of_hints() {
        for due in [None, Some(UnixTime(7))] {
            for hash in [None, Some(0x10), Some(u64::MAX)] {
                let work = Work { scheduled_at: due, submitted_fingerprint: hash, ..Work::default() };
                let origin = TaskOrigin { work, ..TaskOrigin::default() };
                assert_eq!(parse_origin(&origin_text(&origin)), Some(origin));
            }
        }
    }

    #[test]
    fn origin_and_treatment_in_a_drain_return_from_an_agent_of_mesos() {
        let mut task = TaskInfo::command("t", "a".into(), Resources::new(), CommandInfo::shell("true"));
        task.supervision.origin =
            Some(Box::new(TaskOrigin { ports: vec![80, 443], ..TaskOrigin::default() }));
        for on_drain in [OnDrain::Kill, OnDrain::Move, OnDrain::Stay] {
            task.supervision.on_drain = on_drain;
            let mut returned = Supervision::default();
            read_supervision(&mut returned, &labels(task_info_for_agent(&task).labels));
            assert_eq!(returned, task.supervision);
        }
    }
}
