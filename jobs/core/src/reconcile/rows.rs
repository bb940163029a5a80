//! The rows of batch jobs. Those of unfinished elements follow from the records, and those of ended ones go to accounting.

use std::collections::BTreeMap;

use api::job_file::limits::MAX_NOTE_BYTES;
use api::job_file::{ALL_AGENTS, Dependency, DependencyScope, JobSpec};
use api::jobs::{JobRow, JobSelector, RowState, WaitReason};
use protocol::user::user_of;
use protocol::{Ranges, Resource, Resources, Scalar, TaskState};

use super::JobView;
use super::dependencies::begin_of;
use crate::limits::MAX_ROW_RANGES;
use crate::store::{Attempt, ElementNotes, ElementResult, each_position, only};
use crate::usage::{end_of, seconds, size_of_instance};

/// Returns the resources of all members of an element, given those of one.
fn of_all_members(spec: &JobSpec, size: &Resources) -> Resources {
    let total = |name: &str| size.scalar(name).millis().saturating_mul(spec.members().into());
    size.iter().map(|one| Resource::scalar(&*one.name, Scalar::from_millis(total(&one.name)))).collect()
}

/// Returns copies of a row for some elements.
fn spread_over(row: &JobRow, spec: &JobSpec, elements: &Ranges) -> Vec<JobRow> {
    match spec.array() {
        Some(array) => array
            .progressions(elements)
            .chunks(MAX_ROW_RANGES)
            .map(|parts| row.with_array(parts.to_vec()))
            .collect(),
        None if elements.is_empty() => Vec::new(),
        None => vec![row.clone()],
    }
}

/// Returns the row of the element to which a task belongs.
fn with_task(row: &JobRow, spec: &JobSpec, task: &Attempt) -> JobRow {
    let indices = spec.array().map(|array| array.progressions(&only(spec.element(task.position))));
    JobRow {
        partition: task.partition().to_owned(),
        started_at: Some(seconds(task.launched_at)),
        resources: (&of_all_members(spec, &size_of_instance(spec, task))).into(),
        ..row.with_array(indices.unwrap_or_default())
    }
}

impl ElementResult {
    fn apply_to(self, row: JobRow) -> JobRow {
        let Self { state, exit_status, message, restarts, waiting } = self;
        JobRow { state, exit_status, message, restarts, waiting, ..row }
    }
}

impl JobView<'_> {
    /// Returns the fields that all rows of a batch job have in common.
    pub fn common_row(&self) -> JobRow {
        let version = self.version;
        let spec = &version.spec;
        let partitions = self.sites.partitions_of(spec);
        let directory = spec.task.cwd.as_ref().or(spec.placement.queue.submit_dir.as_ref());
        JobRow {
            number: version.job_number,
            job_number: version.job_number,
            array_limit: spec.array().and_then(|array| array.limit),
            name: Some(self.name.clone()),
            title: Some(spec.title_or_name().to_owned()),
            team: Some(self.name.team()),
            charged_to: spec.placement.queue.account.clone(),
            submitter: version.principal.clone(),
            user: Some(user_of(None, &spec.task.user).to_owned()),
            class: spec.class(),
            qos: spec.placement.queue.qos,
            priority: spec.placement.priority,
            partition: if partitions.is_empty() { ALL_AGENTS.to_owned() } else { partitions.join(",") },
            submitted_at: seconds(self.record.submitted_at),
            begin_at: begin_of(spec).map(seconds),
            time_limit_secs: spec.time_limit().map(|limit| limit.as_secs()),
            nodes: spec.members(),
            resources: (&of_all_members(spec, &crate::launch::size_of_task(spec))).into(),
            exclusive: spec.placement.queue.exclusive,
            directory: directory.map(|path| path.chars().take(MAX_NOTE_BYTES).collect()),
            comment: spec.placement.queue.comment.clone(),
            has_script: spec.steps().is_some() && version.lease.is_none(),
            ..JobRow::default()
        }
    }

    /// Returns the row of an element whose last member has ended, if the element has a result.
    pub(crate) fn ended_row(&self, last: &Attempt, notes: ElementNotes) -> Option<JobRow> {
        let result = notes.result?;
        let row = JobRow {
            ended_at: Some(seconds(end_of(last, self.now))),
            hosts: notes.hosts.into_values().collect(),
            used: notes.used,
            steps: notes.steps,
            ..with_task(&self.common_row(), self.spec, last)
        };
        Some(result.apply_to(row))
    }

    /// Returns the rows of elements that end without an active task.
    pub(crate) fn unstarted_rows(&self, elements: &Ranges, result: &ElementResult) -> Vec<JobRow> {
        if elements.is_empty() {
            return Vec::new();
        }
        let row = JobRow { ended_at: Some(seconds(self.now)), ..self.common_row() };
        self.waiting_rows(&result.clone().apply_to(row), elements.clone())
    }

    /// Returns a row for each element that has run before, and common ones for the others.
    pub(crate) fn waiting_rows(&self, row: &JobRow, mut elements: Ranges) -> Vec<JobRow> {
        let tried = self.record.retries.keys().map(|element| (*element, *element)).collect();
        let mut rows = Vec::new();
        for element in each_position(&elements.intersection(&tried)) {
            let restarts = self.restart_count(element * self.spec.members());
            rows.extend(spread_over(&JobRow { restarts, ..row.clone() }, self.spec, &only(element)));
        }
        elements.subtract(&tried);
        rows.extend(spread_over(row, self.spec, &elements));
        rows
    }

    pub(crate) fn by_number(&self, dependency: &Dependency) -> String {
        let mut other =
            JobSelector::from(self.tables.find_current(&dependency.job).map_or(0, |other| other.job_number));
        if let DependencyScope::Indices(indices) = &dependency.scope {
            other.indices = Some(indices.clone());
        }
        format!("{}:{other}", dependency.condition())
    }

    /// Returns the rows of the first `limit` elements in a selection that have active tasks.
    pub fn running_rows(&self, common: &JobRow, selected: &Ranges, limit: usize) -> Vec<JobRow> {
        let spec = self.spec;
        let tally = &self.record.tally;
        let mut elements: BTreeMap<u32, Vec<&Attempt>> = BTreeMap::new();
        for task in self.attempts() {
            // The late result of a lost task ends its element before its replacement has stopped.
            let is_archived = tally.has_result(task.position) && task.element.result.is_none();
            if !is_archived && selected.contains(&only(spec.element(task.position))) {
                elements.entry(spec.element(task.position)).or_default().push(task);
            }
        }
        let describe = |members: Vec<&Attempt>| {
            let first = members[0];
            let mut hosts = BTreeMap::new();
            for task in &members {
                hosts.extend(task.element.hosts.clone());
                hosts.insert(spec.rank(task.position), task.host.clone());
            }
            let is_stopping = first.is_stopping() || first.state == TaskState::Killing;
            JobRow {
                state: if is_stopping { RowState::Completing } else { RowState::Running },
                waiting: members.iter().any(|task| self.starts_slowly(task)).then_some(WaitReason::Starting),
                hosts: hosts.into_values().collect(),
                restarts: first
                    .element
                    .result
                    .as_ref()
                    .map_or_else(|| self.restart_count(first.position), |result| result.restarts),
                ..with_task(common, spec, first)
            }
        };
        elements.into_values().take(limit).map(describe).collect()
    }
}
