//! The limits in the queue, which `meseta team` and `meseta auth user` have in common.

use std::collections::BTreeMap;

use anyhow::{Context as _, ensure};
use api::teams::QueueLimitName;
use clap::Args;
use protocol::notation::Span;

use crate::output::units::{exact_duration, optional};

/// The value that removes a limit.
const NO_LIMIT: &str = "none";
/// The titles of the columns that [`cells`] fills.
pub(super) const COLUMNS: [&str; 7] = [
    "MAX GPUS",
    "MAX RUNNING",
    "MAX WAITING",
    "DEFAULT TIME",
    "MAX TIME",
    "MAX SESSION IDLE",
    "MAX GPU IDLE",
];

/// The value of a flag, which is absent for no limit.
#[derive(Clone, Copy, Debug)]
struct LimitValue(Option<u64>);

/// The limits of a team or a user in the queue.
#[derive(Debug, Args)]
#[command(rename_all = "snake_case")]
pub(super) struct QueueLimitArgs {
    /// Maximum number of GPUs in use at once
    #[arg(long, value_name = "N|none", value_parser = parse_count)]
    max_gpus: Option<LimitValue>,
    /// Maximum number of running batch jobs; additional jobs wait
    #[arg(long, value_name = "N|none", value_parser = parse_count)]
    max_running_jobs: Option<LimitValue>,
    /// Maximum number of waiting batch jobs; additional jobs are rejected
    #[arg(long, value_name = "N|none", value_parser = parse_count)]
    max_waiting_jobs: Option<LimitValue>,
    /// Time limit for batch jobs that do not set one
    #[arg(long, value_name = "DURATION|none", value_parser = parse_time)]
    default_time: Option<LimitValue>,
    /// Maximum time limit for batch jobs
    #[arg(long, value_name = "DURATION|none", value_parser = parse_time)]
    max_time: Option<LimitValue>,
    /// Stop interactive sessions that get no input and do no work for this long
    #[arg(long, value_name = "DURATION|none", value_parser = parse_time)]
    max_session_idle: Option<LimitValue>,
    /// Stop batch jobs and sessions that leave all their GPUs idle for this long
    #[arg(long, value_name = "DURATION|none", value_parser = parse_time)]
    max_gpu_idle: Option<LimitValue>,
}

fn parse_count(text: &str) -> anyhow::Result<LimitValue> {
    if text == NO_LIMIT {
        return Ok(LimitValue(None));
    }
    Ok(LimitValue(Some(text.parse().context("expected a whole number, or 'none'")?)))
}

fn parse_time(text: &str) -> anyhow::Result<LimitValue> {
    if text == NO_LIMIT {
        return Ok(LimitValue(None));
    }
    let Span(time) = text.parse()?;
    ensure!(time.subsec_nanos() == 0, "expected whole seconds");
    Ok(LimitValue(Some(time.as_secs())))
}

impl QueueLimitArgs {
    /// Returns the limits that the flags set or remove.
    pub(super) fn changes(&self) -> BTreeMap<QueueLimitName, Option<u64>> {
        let flags = [
            (QueueLimitName::Gpus, self.max_gpus),
            (QueueLimitName::RunningJobs, self.max_running_jobs),
            (QueueLimitName::WaitingJobs, self.max_waiting_jobs),
            (QueueLimitName::DefaultTimeSecs, self.default_time),
            (QueueLimitName::MaxTimeSecs, self.max_time),
            (QueueLimitName::IdleSessionSecs, self.max_session_idle),
            (QueueLimitName::IdleGpuSecs, self.max_gpu_idle),
        ];
        flags.into_iter().filter_map(|(name, flag)| Some((name, flag?.0))).collect()
    }
}

/// Formats limits in the order of [`COLUMNS`].
pub(super) fn cells(limits: &BTreeMap<QueueLimitName, u64>) -> [String; 7] {
    let time = |name| optional(limits.get(&name).copied().map(exact_duration));
    [
        optional(limits.get(&QueueLimitName::Gpus)),
        optional(limits.get(&QueueLimitName::RunningJobs)),
        optional(limits.get(&QueueLimitName::WaitingJobs)),
        time(QueueLimitName::DefaultTimeSecs),
        time(QueueLimitName::MaxTimeSecs),
        time(QueueLimitName::IdleSessionSecs),
        time(QueueLimitName::IdleGpuSecs),
    ]
}
