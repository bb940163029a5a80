//! Positions, which number the tasks of a job. An *element* is one task of an array, or all ranks that start together.

use std::sync::Arc;

use api::job_file::JobSpec;
use api::job_file::limits::MAX_INSTANCES;
use protocol::Ranges;

use super::attempt::Attempt;
use super::job::JobVersion;

/// Tasks that a job needs now.
#[derive(Clone, Debug)]
pub(crate) struct Wanted {
    pub(crate) version: Arc<JobVersion>,
    /// The positions to choose from, the lowest first.
    pub(crate) positions: Ranges,
    pub(crate) count: usize,
}

impl Wanted {
    pub(crate) fn positions(&self) -> impl Iterator<Item = u32> {
        each_position(&self.positions).take(self.count)
    }

    pub(crate) fn one(version: Arc<JobVersion>) -> Self {
        Self { version, positions: only(0), count: 1 }
    }
}

/// Returns the positions below `size` that are not among `used`.
pub(crate) fn free_positions(size: u32, used: impl IntoIterator<Item = u32>) -> Ranges {
    let mut free: Ranges = size.checked_sub(1).map(|last| (0, u64::from(last))).into_iter().collect();
    free.subtract(&used.into_iter().map(|position| (position.into(), position.into())).collect());
    free
}

pub(crate) fn each_position(positions: &Ranges) -> impl Iterator<Item = u32> {
    positions.iter().flat_map(|(first, last)| first as u32..=last as u32)
}

pub(crate) fn only(number: u32) -> Ranges {
    [(number.into(), number.into())].into_iter().collect()
}

/// Returns the positions of all members of some elements.
pub(crate) fn positions_of(spec: &JobSpec, elements: &Ranges) -> Ranges {
    let members = u64::from(spec.members());
    elements.iter().map(|(first, last)| (first * members, (last + 1) * members - 1)).collect()
}

/// Returns the key of a position in `JobRecord::retries`. The members of a gang share one.
pub(crate) fn retry_key(spec: &JobSpec, position: u32) -> u64 {
    spec.element(position).into()
}

/// Returns the number of a job's tasks that may be active at once.
pub(crate) fn max_active(spec: &JobSpec) -> usize {
    let limit = spec.array().and_then(|array| array.limit);
    (limit.unwrap_or(u32::MAX).min(MAX_INSTANCES / spec.members()) * spec.members()) as usize
}

pub(crate) fn elements_of<'a>(spec: &JobSpec, tasks: impl Iterator<Item = &'a Attempt>) -> Ranges {
    tasks.map(|task| u64::from(spec.element(task.position))).map(|element| (element, element)).collect()
}

/// Returns the elements to which some positions belong.
pub(crate) fn elements_at(spec: &JobSpec, positions: &Ranges) -> Ranges {
    let members = u64::from(spec.members());
    positions.iter().map(|(first, last)| (first / members, last / members)).collect()
}

pub(crate) fn positions_of_tasks<'a>(tasks: impl Iterator<Item = &'a Attempt>) -> Ranges {
    tasks.map(|task| (task.position.into(), task.position.into())).collect()
}
