//! The numbers of jobs. A job gets the next one whenever it starts anew, and an array also those for all its tasks.
//!
//! The counter is a record of its own, so it survives the removal of all jobs.

use api::job_file::{JobId, JobKind, JobSpec};
use api::jobs::JobSelector;
use protocol::Ranges;

use super::catalog::JobCatalog;
use crate::limits::SKIPPED_NUMBERS;
use crate::recovery::RecoveryMemory;
use crate::store::{JobVersion, NumberCounter, Tables, only};

/// The key of the only counter.
const COUNTER: u64 = 0;

/// A job, or some elements of its array.
#[derive(Clone, Debug, PartialEq)]
pub struct JobPart {
    /// The name of the job.
    pub name: JobId,
    /// The elements, counting from 0; absent for the whole job.
    pub elements: Option<Ranges>,
}

impl From<JobId> for JobPart {
    fn from(name: JobId) -> Self {
        Self { name, elements: None }
    }
}

impl JobPart {
    /// Reports whether the task at a position of the job belongs to this part.
    pub(crate) fn contains(&self, spec: &JobSpec, position: u32) -> bool {
        self.elements.as_ref().is_none_or(|elements| elements.contains(&only(spec.element(position))))
    }
}

impl JobPart {
    /// Returns ranges that contain the indices of the part, and no other index of the job's array.
    pub fn indices_in(&self, spec: &JobSpec) -> Option<Ranges> {
        let array = spec.array()?;
        let index = |element: u64| u64::from(array.index(element as u32));
        Some(self.elements.as_ref()?.iter().map(|(first, last)| (index(first), index(last))).collect())
    }
}

impl JobVersion {
    /// Returns the number of the array task at a position, or else that of the job.
    pub fn number_at(&self, position: u32) -> u64 {
        let has_tasks = self.spec.array().is_some() && self.spec.kind() == JobKind::Batch;
        let offset = if has_tasks { u64::from(self.spec.element(position)) + 1 } else { 0 };
        self.job_number.saturating_add(offset)
    }

    /// Returns the job or its array tasks, if a number is one of theirs.
    pub(super) fn select(&self, selector: &JobSelector) -> Option<JobPart> {
        let name = &self.spec.name;
        let offset = selector.number.checked_sub(self.job_number)?;
        let elements = match &selector.indices {
            None if offset == 0 => return Some(name.clone().into()),
            None if selector.number <= self.last_number() => only((offset - 1) as u32),
            Some(indices) if offset == 0 && self.last_number() > self.job_number => {
                self.spec.array()?.elements_with(indices)
            }
            None | Some(_) => return None,
        };
        (!elements.is_empty()).then(|| JobPart { name: name.clone(), elements: Some(elements) })
    }

    /// Returns the highest number that belongs to the job.
    pub fn last_number(&self) -> u64 {
        self.number_at(self.spec.size().saturating_sub(1))
    }
}

impl JobCatalog {
    /// Returns the highest number so far. The jobs count too, because the counter's record may be damaged.
    pub fn last_number(&self, tables: &Tables) -> u64 {
        let newest = self.numbers().values().next_back();
        let of_jobs = newest.map_or(0, |name| tables.current(name).last_number());
        tables.numbers.get(&COUNTER).map_or(of_jobs, |counter| counter.last.max(of_jobs))
    }

    /// Gives a version the next numbers, unless it has one.
    pub(crate) fn assign_number(
        &self,
        tables: &mut Tables,
        version: &mut JobVersion,
        recovery: &RecoveryMemory,
    ) {
        if version.job_number != 0 {
            return;
        }
        let previous = tables.numbers.get(&COUNTER).copied().unwrap_or_default();
        let epoch = previous.epoch.max(recovery.epoch());
        let mut last = self.last_number(tables);
        if epoch > previous.epoch || recovery.last_number() > last {
            // A lost state may have given further numbers to jobs that have not started.
            last = last.max(recovery.last_number()).saturating_add(SKIPPED_NUMBERS);
        }
        version.job_number = last.saturating_add(1);
        tables.numbers.insert(COUNTER, NumberCounter { last: version.last_number(), epoch });
    }

    /// Returns the job or the array tasks with a number, if the scheduler still has that job.
    pub fn find_number(&self, tables: &Tables, selector: &JobSelector) -> Option<JobPart> {
        let (_, name) = self.numbers().range(..=selector.number).next_back()?;
        tables.current(name).select(selector)
    }

    pub(crate) fn check_numbers(&self, tables: &Tables) {
        let mut listed = 0;
        let mut last = 0;
        for (number, name) in self.numbers() {
            assert!(*number > last, "{name} has the number of another job's task");
            last = tables.current(name).last_number();
            listed += usize::from(!tables.is_marked(name));
        }
        let numbered = tables.jobs.keys().filter(|name| tables.current(name).job_number != 0);
        assert_eq!(
            numbered.filter(|name| !tables.is_marked(name)).count(),
            listed,
            "two jobs have the same number"
        );
    }
}
