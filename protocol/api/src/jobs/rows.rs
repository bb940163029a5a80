//! Batch jobs and array tasks as rows. The scheduler lists the unfinished ones, and accounting the ended ones.

use std::fmt;

use protocol::{JobClass, QosName, Ranges, TeamName};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::exit_status::SIGNALED;
use super::{JobId, JobSelector, QueuePlace, WaitReason};
use crate::job_file::Progression;
use crate::usage::{MeasuredUse, RequestedResources};

/// The highest number of a signal on Linux.
const MAX_SIGNAL: i32 = 64;

/// The state of a batch job or of an array task.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum RowState {
    /// Waits for its first start, or for a further one.
    #[default]
    Pending,
    /// Has its resources.
    Running,
    /// Its remaining processes are being stopped.
    Completing,
    /// Has ended with success.
    Completed,
    /// Has failed, or could not start.
    Failed,
    /// Was stopped, or has a dependency that can never be met.
    Cancelled,
    /// Has exceeded its time limit.
    Timeout,
    /// Has exceeded its memory.
    OutOfMemory,
    /// Was lost with its agent, and may not run again.
    NodeFailure,
    /// Was preempted, and may not run again.
    Preempted,
}

impl RowState {
    /// The states that are not final.
    pub const UNFINISHED: [Self; 3] = [Self::Pending, Self::Running, Self::Completing];

    /// Reports whether the state is final.
    pub fn has_ended(self) -> bool {
        !Self::UNFINISHED.contains(&self)
    }
}

impl fmt::Display for RowState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

impl std::str::FromStr for RowState {
    type Err = serde::de::value::Error;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        Self::deserialize(serde::de::value::StrDeserializer::new(text))
    }
}

/// A batch job, one task of an array, or several tasks of an array that have not started. If the client may not see
/// the job, the row has only its numbers, state, size and times.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct JobRow {
    /// The number of the job, or of the row's first array task.
    pub number: u64,
    /// The number of the whole job.
    pub job_number: u64,
    /// The indices of the row's array tasks. Empty if the job has no array.
    pub array: Vec<Progression>,
    /// Maximum number of array tasks that run at once.
    pub array_limit: Option<u32>,
    /// The unique name of the job.
    pub name: Option<JobId>,
    /// The title of the job, or else its name without the team.
    pub title: Option<String>,
    /// The team that owns the job.
    #[schema(value_type = Option<String>)]
    pub team: Option<TeamName>,
    /// The team that the job is charged to, if that is not its owner.
    #[schema(value_type = Option<String>)]
    pub charged_to: Option<TeamName>,
    /// The principal that submitted the job; absent for administrators.
    pub submitter: Option<String>,
    /// The Unix account of the tasks.
    pub user: Option<String>,
    /// The job's queue class.
    #[schema(value_type = String)]
    pub class: JobClass,
    /// The site's name for the class, if the job has one.
    #[schema(value_type = Option<String>)]
    pub qos: Option<QosName>,
    /// The job's priority among its owner's jobs.
    pub priority: i32,
    /// The partition in which the row has started, or else all that the job may use, separated by commas.
    pub partition: String,
    /// The state of all tasks in the row.
    pub state: RowState,
    /// Why a pending row waits. In a cancelled row, `dependency` means that a dependency can never be met.
    /// In a running row, `starting` means that a task has been on its host for long without starting its command.
    pub waiting: Option<WaitReason>,
    /// The place and the estimated start of a row that waits for resources. They can be absent in a long queue.
    pub queue: Option<QueuePlace>,
    /// Why the row has not succeeded.
    pub message: String,
    /// The exit status as a shell reports it: 128 plus the number of a signal. It is 0 before the end.
    pub exit_status: i32,
    /// The time of the submission.
    pub submitted_at: f64,
    /// The earliest start that the job has requested.
    pub begin_at: Option<f64>,
    /// The time at which the last run got its resources.
    pub started_at: Option<f64>,
    /// The time at which the state became final.
    pub ended_at: Option<f64>,
    /// The time limit of each run, in seconds.
    pub time_limit_secs: Option<u64>,
    /// Number of nodes of the job, or of each array task.
    pub nodes: u32,
    /// The host names of the last run, in the order of the ranks.
    pub hosts: Vec<String>,
    /// The resources on all nodes together.
    pub resources: RequestedResources,
    /// Whether the job requests whole agents.
    pub exclusive: bool,
    /// Number of runs before the last one.
    pub restarts: u32,
    /// The first dependencies that are not met yet, such as `afterok:42` or `singleton`.
    pub dependencies: Vec<String>,
    /// The working directory, or else the directory of the submission.
    pub directory: Option<String>,
    /// The comment in the job file.
    pub comment: Option<String>,
    /// The use of the last run, once it has ended: the CPU time of all nodes, and the highest peaks of any node.
    pub used: MeasuredUse,
    /// Whether the job can start steps, and runs its command without an attached client.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_script: bool,
    /// The steps of the last run, once it has ended: their `count`, and at most 100 `records`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Object>)]
    pub steps: Option<Box<protocol::step_history::StepHistory>>,
    /// Whether a pending row waits for the end of an outage, such as that of a directory server or a file server.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub awaits_outage: bool,
}

impl JobRow {
    /// Returns the indices of the row, such as `3` or `5-31,40`, if its job has an array.
    pub fn indices(&self) -> Option<String> {
        let parts: Vec<String> = self.array.iter().map(ToString::to_string).collect();
        (!parts.is_empty()).then(|| parts.join(","))
    }

    /// Returns the QOS that the job names, or else that of its class.
    pub fn qos_or_class(&self) -> QosName {
        self.qos.unwrap_or_else(|| self.class.into())
    }

    /// Returns the job's account, unless that is hidden.
    pub fn charged_team(&self) -> Option<&TeamName> {
        self.charged_to.as_ref().or(self.team.as_ref())
    }

    /// Returns the number of array tasks in the row, or 1 for a job without an array.
    pub fn count(&self) -> u64 {
        self.numbers().count()
    }

    /// Returns the numbers of the row's array tasks, or else that of its job.
    pub fn numbers(&self) -> Ranges {
        let range = |part: &Progression| {
            let before = self.job_number + u64::from(part.offset);
            (before + 1, before + u64::from(part.length))
        };
        self.array.iter().map(range).chain([(self.number, self.number)]).collect()
    }

    /// Returns the signal that the exit status stands for.
    pub fn signal(&self) -> Option<i32> {
        Some(self.exit_status.saturating_sub(SIGNALED)).filter(|signal| (1..=MAX_SIGNAL).contains(signal))
    }

    /// Returns the same row for other tasks of its array.
    #[must_use]
    pub fn with_array(&self, array: Vec<Progression>) -> Self {
        let number = self.job_number + array.first().map_or(0, |part| u64::from(part.offset) + 1);
        Self { number, array, ..self.clone() }
    }

    /// Returns a row for each array task, or only this row for a job without an array.
    pub fn each_task(&self) -> impl Iterator<Item = Self> {
        let singles = self
            .array
            .iter()
            .flat_map(|part| (u64::from(part.offset)..).map_while(|element| part.slice(element, element)));
        let whole = self.array.is_empty().then(|| self.clone());
        singles.map(|part| self.with_array(vec![part])).chain(whole)
    }

    /// Reduces the row to the tasks that any selector names, unless none remains.
    pub fn select(self, selectors: &[JobSelector]) -> Option<Self> {
        if selectors.is_empty() || selectors.contains(&self.job_number.into()) {
            return Some(self);
        }
        let mut elements = Vec::new();
        for selector in selectors {
            match &selector.indices {
                None => {
                    elements.extend(selector.number.checked_sub(self.job_number + 1).map(|one| (one, one)))
                }
                Some(indices) if selector.number == self.job_number => elements
                    .extend(indices.iter().filter_map(|(first, last)| self.elements_between(first, last))),
                Some(_) => {}
            }
        }
        let elements: Ranges = elements.into_iter().collect();
        let mut array = Vec::new();
        for (first, last) in elements.iter() {
            let start = self.array.partition_point(|part| part.elements_below(u64::MAX) <= first);
            array.extend(self.array[start..].iter().map_while(|part| part.slice(first, last)));
        }
        (!array.is_empty()).then(|| self.with_array(array))
    }

    /// Converts an inclusive range of indices into one of elements.
    fn elements_between(&self, first: u64, last: u64) -> Option<(u64, u64)> {
        let below = |index: u64| {
            let following = self.array.partition_point(|part| u64::from(part.first) < index);
            Some(self.array.get(following.saturating_sub(1))?.elements_below(index))
        };
        Some((below(first)?, below(last.saturating_add(1))?.checked_sub(1)?))
    }
}

/// Selects rows. Each list has one value per line, and an empty list selects all rows.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, IntoParams)]
#[serde(default, deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct RowFilter {
    /// Numbers of jobs or array tasks, such as `42` or `42_3`, one per line.
    #[serde(with = "super::lines", skip_serializing_if = "Vec::is_empty")]
    #[param(value_type = Option<String>)]
    pub jobs: Vec<JobSelector>,
    /// Titles of jobs, one per line.
    #[serde(with = "super::lines", skip_serializing_if = "Vec::is_empty")]
    #[param(value_type = Option<String>)]
    pub titles: Vec<String>,
    /// Submitters or Unix accounts, one per line.
    #[serde(with = "super::lines", skip_serializing_if = "Vec::is_empty")]
    #[param(value_type = Option<String>)]
    pub users: Vec<String>,
    /// Names of the teams that the jobs are charged to, one per line.
    #[serde(with = "super::lines", skip_serializing_if = "Vec::is_empty")]
    #[param(value_type = Option<String>)]
    pub teams: Vec<TeamName>,
    /// States such as `pending`, one per line.
    #[serde(with = "super::lines", skip_serializing_if = "Vec::is_empty")]
    #[param(value_type = Option<String>)]
    pub states: Vec<RowState>,
    /// List the client's own jobs instead of those of `users`. For an administrator, `users` still applies.
    pub mine: bool,
    /// Omit the rows that ended before this time.
    pub since: Option<f64>,
    /// Omit the rows that were submitted after this time.
    pub until: Option<f64>,
    /// Include the steps of ended rows.
    pub steps: bool,
    /// The value of `next` in the previous page.
    pub after: Option<u64>,
}

impl RowFilter {
    /// Maximum number of values in each list of one request.
    pub const MAX_VALUES: usize = 200;

    /// Reports whether the filter admits the job of a row. `principal` is the client, unless that is an administrator.
    pub fn admits_job(&self, row: &JobRow, principal: Option<&str>) -> bool {
        let is_of_user = if self.mine && principal.is_some() {
            row.submitter.as_deref() == principal
        } else {
            admits(&self.users, row.submitter.as_ref()) || admits(&self.users, row.user.as_ref())
        };
        is_of_user
            && admits(&self.titles, row.title.as_ref())
            && admits(&self.teams, row.charged_team())
            && self.until.is_none_or(|until| row.submitted_at <= until)
    }

    /// Reports whether the filter admits rows in a state.
    pub fn admits_state(&self, state: RowState) -> bool {
        admits(&self.states, Some(&state))
    }
}

fn admits<T: PartialEq>(list: &[T], value: Option<&T>) -> bool {
    list.is_empty() || value.is_some_and(|value| list.contains(value))
}

/// A page of rows, in the order of their numbers.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct JobRowPage {
    /// The rows. A page can be short or empty even when more pages follow.
    pub rows: Vec<JobRow>,
    /// The value of `after` for the next page; absent on the last page.
    pub next: Option<u64>,
    /// Reasons why rows may be missing.
    pub warnings: Vec<String>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::job_file::{Array, Notation};

    #[test]
    fn range_of_tasks_is_selected_by_index_and_by_number() {
        let array = Array::read("1,4-16:4,20-29").unwrap();
        let waiting = array.progressions(&[(2, 5), (9, 14)].into_iter().collect());
        let row = JobRow { job_number: 100, ..JobRow::default() }.with_array(waiting);
        assert_eq!(row.indices().unwrap(), "8-16:4,20,24-29");
        assert_eq!(
            row.each_task().map(|task| task.number).take(5).collect::<Vec<_>>(),
            [103, 104, 105, 106, 110]
        );
        for (text, indices) in
            [("100_9-24", Some("12-16:4,20,24")), ("104", Some("12")), ("100_21", None), ("99", None)]
        {
            let selected = row.clone().select(&[text.parse().unwrap()]);
            assert_eq!(selected.and_then(|row| row.indices()).as_deref(), indices, "{text}");
        }
    }
}
