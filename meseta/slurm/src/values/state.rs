//! Slurm's names for the states of jobs, and for their reasons.

use anyhow::ensure;
use api::jobs::{JobRow, RowState, WaitReason};

const ALL: [RowState; 10] = [
    RowState::Pending,
    RowState::Running,
    RowState::Completing,
    RowState::Completed,
    RowState::Failed,
    RowState::Cancelled,
    RowState::Timeout,
    RowState::OutOfMemory,
    RowState::NodeFailure,
    RowState::Preempted,
];
/// States of Slurm that no job has here. Programs list them in filters.
const UNUSED: &str = "BF BOOT_FAIL CF CONFIGURING DL DEADLINE RD RESV_DEL_HOLD RF REQUEUE_FED RH REQUEUE_HOLD RQ \
    REQUEUED RS RESIZING RV REVOKED SI SIGNALING SE SPECIAL_EXIT SO STAGE_OUT ST STOPPED S SUSPENDED";

/// The two names of a state.
pub(crate) struct StateNames {
    pub(crate) short: &'static str,
    pub(crate) long: &'static str,
}

pub(crate) fn names(state: RowState) -> StateNames {
    let both = |short, long| StateNames { short, long };
    match state {
        RowState::Pending => both("PD", "PENDING"),
        RowState::Running => both("R", "RUNNING"),
        RowState::Completing => both("CG", "COMPLETING"),
        RowState::Completed => both("CD", "COMPLETED"),
        RowState::Failed => both("F", "FAILED"),
        RowState::Cancelled => both("CA", "CANCELLED"),
        RowState::Timeout => both("TO", "TIMEOUT"),
        RowState::OutOfMemory => both("OOM", "OUT_OF_MEMORY"),
        RowState::NodeFailure => both("NF", "NODE_FAIL"),
        RowState::Preempted => both("PR", "PREEMPTED"),
    }
}

/// Returns the states that a word of a filter selects.
pub(crate) fn parse(text: &str) -> anyhow::Result<Vec<RowState>> {
    let upper = text.to_ascii_uppercase();
    let is_meant =
        |state: &RowState| ["ALL", names(*state).short, names(*state).long].contains(&upper.as_str());
    let states: Vec<RowState> = ALL.into_iter().filter(is_meant).collect();
    ensure!(
        !states.is_empty() || UNUSED.split(' ').any(|name| name == upper),
        "expected all, {}",
        ALL.map(|state| names(state).long).join(", ")
    );
    Ok(states)
}

/// Returns why a job waits or has failed. PSI/J accepts only some of Slurm's reasons for a failure.
pub(crate) fn reason(row: &JobRow) -> &'static str {
    match row.state {
        RowState::Pending => row.waiting.map_or("None", |waiting| reason_to_wait(row, waiting)),
        RowState::Cancelled if row.waiting == Some(WaitReason::Dependency) => "DependencyNeverSatisfied",
        RowState::Running if row.waiting.is_some() => "Prolog",
        RowState::Failed | RowState::OutOfMemory => "NonZeroExitCode",
        RowState::Timeout => "TimeLimit",
        RowState::NodeFailure => "NodeDown",
        RowState::Preempted => "Priority",
        RowState::Running | RowState::Completing | RowState::Completed | RowState::Cancelled => "None",
    }
}

fn reason_to_wait(row: &JobRow, waiting: WaitReason) -> &'static str {
    let is_behind = row.queue.is_none_or(|place| place.position > 1);
    match waiting {
        WaitReason::Resources | WaitReason::BusyAgents if is_behind => "Priority",
        WaitReason::Resources | WaitReason::BusyAgents | WaitReason::Preempting | WaitReason::Offer => {
            "Resources"
        }
        WaitReason::Reservation => "Priority",
        WaitReason::Dependency => "Dependency",
        WaitReason::Held | WaitReason::Promotion => "JobHeldUser",
        WaitReason::Recovery => "JobHeldAdmin",
        WaitReason::Backoff if row.awaits_outage => "SystemFailure",
        WaitReason::Schedule | WaitReason::Backoff | WaitReason::BeginTime => "BeginTime",
        WaitReason::UnreachableAgent | WaitReason::NoAgents => "NodeDown",
        WaitReason::VolumeAgent | WaitReason::Maintenance => "ReqNodeNotAvail",
        WaitReason::FrameworkRejected | WaitReason::Unreadable => "SystemFailure",
        WaitReason::SubmitterLeft => "InvalidAccount",
        WaitReason::Limit => "AssociationResourceLimit",
        WaitReason::QosJobLimit => "QOSMaxJobsPerUserLimit",
        WaitReason::QosCpuLimit => "QOSMaxCpuPerUserLimit",
        WaitReason::QosGpuLimit => "QOSMaxGRESPerUser",
        WaitReason::UnknownQos => "InvalidQOS",
        WaitReason::OtherTasks | WaitReason::NeverFits => "BadConstraints",
        WaitReason::ArrayLimit => "JobArrayTaskLimit",
        WaitReason::ImageDigest | WaitReason::Starting => "Prolog",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn outage_is_a_failure_of_the_system_and_a_retry_has_a_begin_time() {
        for (awaits_outage, expected) in [(true, "SystemFailure"), (false, "BeginTime")] {
            let mut row = JobRow { waiting: Some(WaitReason::Backoff), ..JobRow::default() };
            row.awaits_outage = awaits_outage;
            assert_eq!(reason(&row), expected);
        }
    }
}
