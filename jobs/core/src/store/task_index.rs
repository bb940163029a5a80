//! A summary of each job's active tasks, so that a review visits only the tasks that need attention.
//!
//! A task is *ordinary* unless it is being stopped or is unreachable. The index counts the ordinary tasks, and lists the others.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use api::job_file::JobId;
use protocol::{AgentId, Ranges, TaskState};

use super::attempt::Attempt;
use super::indexes::{RecordIndex, count_down};
use super::keys::{JobKey, TaskKey, VersionKey};
use super::positions::{elements_at, positions_of_tasks};
use super::records::Tables;

/// Positions, each of which may occur several times.
#[derive(Debug, Default, PartialEq)]
struct PositionSet {
    /// The last position of each range, by its first one. No two ranges touch.
    ranges: BTreeMap<u64, u64>,
    /// Number of occurrences beyond the first.
    duplicates: BTreeMap<u64, usize>,
}

impl PositionSet {
    fn add(&mut self, position: u64) {
        let first = match self.ranges.range(..=position).next_back() {
            Some((_, last)) if *last >= position => {
                *self.duplicates.entry(position).or_default() += 1;
                return;
            }
            Some((first, last)) if last + 1 == position => *first,
            Some(_) | None => position,
        };
        let last = self.ranges.remove(&(position + 1)).unwrap_or(position);
        self.ranges.insert(first, last);
    }

    fn remove(&mut self, position: u64) {
        if count_down(&mut self.duplicates, &position) {
            return;
        }
        let Some((&first, &last)) = self.ranges.range(..=position).next_back() else { return };
        self.ranges.remove(&first);
        if first < position {
            self.ranges.insert(first, position - 1);
        }
        if position < last {
            self.ranges.insert(position + 1, last);
        }
    }
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct PlacedTask {
    position: u32,
    serial: u64,
}

/// A state by which the index lists tasks. The tasks of a steady job have none of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum TaskCondition {
    /// The task is not ordinary.
    Exceptional,
    /// The task is neither ready nor being stopped.
    Starting,
    /// The task has got its stop signal without a request of the scheduler.
    Dying,
    /// The launch waits for a network disk.
    AwaitsDisk,
    /// The task was serving, but has not been reported since the last subscription.
    Unconfirmed,
    /// The task has been warned that it is idle.
    Warned,
}

impl TaskCondition {
    /// All conditions, in the order of their declaration.
    const ALL: [Self; 6] =
        [Self::Exceptional, Self::Starting, Self::Dying, Self::AwaitsDisk, Self::Unconfirmed, Self::Warned];

    fn holds_for(self, task: &Attempt) -> bool {
        match self {
            Self::Exceptional => task.is_stopping() || task.unreachable_since.is_some(),
            Self::Starting => task.ready_since.is_none() && !task.is_stopping(),
            Self::Dying => task.killing_since.is_some() && !task.is_stopping(),
            Self::AwaitsDisk => task.awaits_disk,
            Self::Unconfirmed => task.is_serving() && !task.confirmed,
            Self::Warned => task.idleness.as_ref().is_some_and(|state| state.warning.is_some()),
        }
    }
}

/// The ordinary tasks of one template of a job.
#[derive(Debug, Default, PartialEq)]
struct Cohort {
    positions: PositionSet,
    by_position: BTreeSet<PlacedTask>,
    by_agent: BTreeMap<AgentId, usize>,
}

/// The index of the table of active tasks.
#[derive(Debug, Default, PartialEq)]
pub struct TaskIndex {
    /// The number in a key is that of the template.
    cohorts: BTreeMap<VersionKey, Cohort>,
    /// The tasks with each of [`TaskCondition::ALL`].
    by_condition: [BTreeSet<TaskKey>; TaskCondition::ALL.len()],
    /// Number of the tasks of each job in the state TASK_RUNNING.
    running: BTreeMap<JobId, usize>,
    /// Number of the tasks of each job that should get traffic.
    serving: BTreeMap<JobId, usize>,
}

/// The indexed properties of an ordinary task.
#[derive(Debug, PartialEq)]
struct OrdinaryTask {
    template: u64,
    position: u32,
    agent_id: AgentId,
}

/// The indexed properties of a task.
#[derive(Debug, PartialEq)]
pub struct IndexedTask {
    ordinary: Option<OrdinaryTask>,
    conditions: [bool; TaskCondition::ALL.len()],
    is_running: bool,
    is_serving: bool,
}

impl RecordIndex<TaskKey, Attempt> for TaskIndex {
    type Facts = IndexedTask;

    fn facts(task: &Attempt) -> Self::Facts {
        let ordinary = (!TaskCondition::Exceptional.holds_for(task)).then(|| OrdinaryTask {
            template: task.template,
            position: task.position,
            agent_id: task.agent_id.clone(),
        });
        IndexedTask {
            ordinary,
            conditions: TaskCondition::ALL.map(|condition| condition.holds_for(task)),
            is_running: task.state == TaskState::Running,
            is_serving: task.is_serving(),
        }
    }

    fn add(&mut self, key: &TaskKey, facts: Self::Facts) {
        if facts.is_serving {
            *self.serving.entry(key.job.clone()).or_default() += 1;
        }
        if facts.is_running {
            *self.running.entry(key.job.clone()).or_default() += 1;
        }
        for (tasks, _) in self.by_condition.iter_mut().zip(facts.conditions).filter(|(_, holds)| *holds) {
            tasks.insert(key.clone());
        }
        let Some(task) = facts.ordinary else { return };
        let cohort = self.cohorts.entry(VersionKey::new(&key.job, task.template)).or_default();
        cohort.positions.add(task.position.into());
        cohort.by_position.insert(PlacedTask { position: task.position, serial: key.serial });
        *cohort.by_agent.entry(task.agent_id).or_default() += 1;
    }

    fn remove(&mut self, key: &TaskKey, facts: Self::Facts) {
        if facts.is_serving {
            count_down(&mut self.serving, &key.job);
        }
        if facts.is_running {
            count_down(&mut self.running, &key.job);
        }
        for (tasks, _) in self.by_condition.iter_mut().zip(facts.conditions).filter(|(_, holds)| *holds) {
            tasks.remove(key);
        }
        let Some(task) = facts.ordinary else { return };
        let template = VersionKey::new(&key.job, task.template);
        let Some(cohort) = self.cohorts.get_mut(&template) else { return };
        cohort.positions.remove(task.position.into());
        cohort.by_position.remove(&PlacedTask { position: task.position, serial: key.serial });
        count_down(&mut cohort.by_agent, &task.agent_id);
        if cohort.by_position.is_empty() {
            self.cohorts.remove(&template);
        }
    }
}

/// Returns the keys for one template of a job, or for all of them.
fn cohort_keys(name: &JobId, template: Option<u64>) -> RangeInclusive<VersionKey> {
    VersionKey::new(name, template.unwrap_or(0))..=VersionKey::new(name, template.unwrap_or(u64::MAX))
}

impl Tables {
    /// Returns the tasks of a job that are being stopped or are unreachable, the oldest first.
    pub(crate) fn exceptional_tasks(&self, name: &JobId) -> impl Iterator<Item = &Attempt> + use<'_> {
        self.exceptional_keys(name, |_| true).into_iter().map(|key| &self.tasks[&key])
    }

    /// Returns the keys of some of those tasks.
    pub(crate) fn exceptional_keys(
        &self,
        name: &JobId,
        is_wanted: impl Fn(&Attempt) -> bool,
    ) -> Vec<TaskKey> {
        let index = self.tasks.summary();
        let keys = index.by_condition[TaskCondition::Exceptional as usize].range(TaskKey::all_of(name));
        keys.filter(|key| is_wanted(self.tasks.visit(key))).cloned().collect()
    }

    /// Returns the tasks of a job that have a condition, the oldest first. It visits each one only when it is needed.
    pub(crate) fn tasks_with(
        &self,
        name: &JobId,
        condition: TaskCondition,
    ) -> impl Iterator<Item = &Attempt> + use<'_> {
        let (mut first, last) = TaskKey::all_of(name).into_inner();
        std::iter::from_fn(move || {
            let index = self.tasks.summary();
            let key =
                index.by_condition[condition as usize].range(&first..).next().filter(|key| **key <= last)?;
            first.serial = key.serial.checked_add(1)?;
            Some(self.tasks.visit(key))
        })
    }

    /// Returns the ordinary tasks of a template at a first position, and at each step after that position.
    pub(crate) fn ordinary_tasks_at(
        &self,
        name: &JobId,
        template: u64,
        first: u32,
        step: usize,
    ) -> Vec<&Attempt> {
        let index = self.tasks.summary();
        let Some(cohort) = index.cohorts.get(&VersionKey::new(name, template)) else { return Vec::new() };
        let last = cohort.by_position.last().map_or(0, |task| task.position);
        let placed = (first..=last).step_by(step).flat_map(|position| {
            cohort
                .by_position
                .range(PlacedTask { position, serial: 0 }..=PlacedTask { position, serial: u64::MAX })
        });
        placed.map(|task| self.tasks.visit(&TaskKey { job: name.clone(), serial: task.serial })).collect()
    }

    /// Returns the number of a job's tasks in the state TASK_RUNNING.
    pub(crate) fn count_running(&self, name: &JobId) -> usize {
        self.tasks.summary().running.get(name).copied().unwrap_or(0)
    }

    /// Returns the number of a job's ordinary tasks, of one template or of all.
    pub(crate) fn count_ordinary(&self, name: &JobId, template: Option<u64>) -> usize {
        self.tasks
            .summary()
            .cohorts
            .range(cohort_keys(name, template))
            .map(|(_, cohort)| cohort.by_position.len())
            .sum()
    }

    /// Returns the number of the ordinary tasks of a template on one agent.
    pub(crate) fn count_ordinary_on(&self, name: &JobId, template: u64, agent_id: &AgentId) -> usize {
        let index = self.tasks.summary();
        let cohort = index.cohorts.get(&VersionKey::new(name, template));
        cohort.and_then(|cohort| cohort.by_agent.get(agent_id)).copied().unwrap_or(0)
    }

    /// Returns the number of a job's tasks that should get traffic.
    pub(crate) fn count_serving(&self, name: &JobId) -> usize {
        self.tasks.summary().serving.get(name).copied().unwrap_or(0)
    }

    /// Returns the positions of all ordinary tasks, and of the exceptional ones that count.
    pub(crate) fn held_positions(
        &self,
        name: &JobId,
        template: Option<u64>,
        counts: impl Fn(&Attempt) -> bool,
    ) -> Ranges {
        let own = self.exceptional_tasks(name).filter(|task| template.is_none_or(|own| own == task.template));
        let mut positions = positions_of_tasks(own.filter(|task| counts(task)));
        for (_, cohort) in self.tasks.summary().cohorts.range(cohort_keys(name, template)) {
            self.tasks.count_visits(cohort.positions.ranges.len());
            positions.add(&cohort.positions.ranges.iter().map(|(first, last)| (*first, *last)).collect());
        }
        positions
    }

    /// Returns the elements of an existing batch job that have an active task.
    pub(crate) fn active_elements(&self, name: &JobId) -> Ranges {
        elements_at(&self.current(name).spec, &self.held_positions(name, None, |_| true))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn position_stays_until_its_last_occurrence_is_removed() {
        let mut set = PositionSet::default();
        for position in [0, 2, 1, 1, 5] {
            set.add(position);
        }
        set.remove(1);
        assert_eq!(set.ranges, [(0, 2), (5, 5)].into());
        set.remove(1);
        set.remove(5);
        assert_eq!(set.ranges, [(0, 0), (2, 2)].into());
    }
}
