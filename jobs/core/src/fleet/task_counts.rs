//! The numbers of tasks that constraints such as `hostname UNIQUE` and `rack GROUP_BY` compare.

use std::collections::BTreeMap;
use std::sync::Arc;

use api::job_file::{Constraint, JobId};

use super::bookings::Booking;
use super::{Host, IndexChange};
use crate::store::{JobVersion, count_down};

/// Number of tasks by the value that their agents have for a field. It lacks the values without tasks.
pub(crate) type ValueCounts = BTreeMap<String, usize>;

/// The properties of a task that the constraints of its job count.
#[derive(Debug)]
pub(crate) struct CountedTask {
    /// The versions of which the job may launch further tasks. Copies of their fields could be large.
    pub(crate) launching: Vec<Arc<JobVersion>>,
    /// The template of the task, unless the task is being stopped.
    pub(crate) staying: Option<u64>,
}

impl CountedTask {
    /// Returns one constraint for each field by which the task is counted.
    fn constraints(&self) -> impl Iterator<Item = &Constraint> {
        let all = self.launching.iter().flat_map(|version| &version.spec.placement.constraints);
        let counting = all.map(|constraint| &**constraint).filter(|constraint| constraint.counts_tasks());
        let by_field: BTreeMap<&str, &Constraint> = counting.map(|one| (one.field.as_str(), one)).collect();
        by_field.into_values()
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct CountKey {
    job: JobId,
    field: String,
    /// Selects the tasks of this template that are neither being stopped nor drained; absent for all tasks.
    staying: Option<u64>,
}

/// The numbers for all jobs with such constraints.
#[derive(Debug, Default)]
pub(crate) struct TaskCounts(BTreeMap<CountKey, ValueCounts>);

impl TaskCounts {
    /// Returns the numbers of all tasks of a job, or of the tasks of a template that are neither being stopped nor drained.
    pub(crate) fn of(&self, job: &JobId, field: &str, staying: Option<u64>) -> &ValueCounts {
        static NONE: ValueCounts = ValueCounts::new();
        self.0.get(&CountKey { job: job.clone(), field: field.to_owned(), staying }).unwrap_or(&NONE)
    }

    pub(super) fn apply(&mut self, change: IndexChange, booking: &Booking, host: &Host) {
        let Some(task) = &booking.counted else { return };
        for constraint in task.constraints() {
            let Some(value) = constraint.value(host.info()) else { continue };
            let key =
                CountKey { job: booking.key.job().clone(), field: constraint.field.clone(), staying: None };
            if task.staying.is_some() && !host.capacity.draining {
                self.count(change, CountKey { staying: task.staying, ..key.clone() }, value.clone());
            }
            self.count(change, key, value);
        }
    }

    fn count(&mut self, change: IndexChange, key: CountKey, value: String) {
        if change == IndexChange::Add {
            *self.0.entry(key).or_default().entry(value).or_default() += 1;
        } else if self.0.get_mut(&key).is_some_and(|counts| count_down(counts, &value) && counts.is_empty()) {
            self.0.remove(&key);
        }
    }
}
