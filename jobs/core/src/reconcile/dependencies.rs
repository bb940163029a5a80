//! The conditions that keep a job out of the queue: other jobs, their array tasks, and its earliest start.

use api::job_file::{Dependency, DependencyScope, JobId, JobKind, JobSpec};
use api::jobs::{RowState, WaitReason};
use libactor::Time;
use protocol::Ranges;

use super::JobView;
use super::plan::{AwaitedChange, Plan, PlanStep};
use crate::answers::Wait;
use crate::limits::{MAX_FOLLOWED_TASKS, MAX_REPEATED_RANGES};
use crate::store::{
    ElementResult, JobRecord, JobResult, SettledDependency, Tables, elements_of, free_positions,
};
use crate::time::format_briefly;

/// Returns the earliest start that a job requests.
pub(super) fn begin_of(spec: &JobSpec) -> Option<Time> {
    spec.placement.queue.begin.as_ref().map(|begin| Time::from_nanos(begin.0))
}

/// Reports whether a job has any condition for its entry into the queue.
pub(crate) fn has_conditions(spec: &JobSpec) -> bool {
    !spec.lifecycle.after.is_empty() || spec.placement.queue.begin.is_some() || spec.placement.queue.singleton
}

/// Returns the dependencies that each array task has on the task with the same index.
pub(crate) fn same_indices(spec: &JobSpec) -> impl Iterator<Item = &Dependency> {
    spec.lifecycle
        .after
        .iter()
        .map(|written| &**written)
        .filter(|dependency| dependency.scope == DependencyScope::SameIndex)
}

/// Returns the end of a sentence about a dependency that names array tasks which the other job cannot report.
pub(crate) fn problem_with_tasks(dependency: &Dependency, spec: &JobSpec, other: &JobSpec) -> Option<String> {
    if matches!(dependency.scope, DependencyScope::End | DependencyScope::Start) {
        return None;
    }
    let Some(array) = other.array().filter(|array| array.size() <= MAX_FOLLOWED_TASKS) else {
        return Some(format!(
            "which is no array of up to {MAX_FOLLOWED_TASKS} tasks; wait for the whole job"
        ));
    };
    if let DependencyScope::Indices(indices) = &dependency.scope {
        return array.elements_with(indices).is_empty().then(|| "which has no such index".to_owned());
    }
    let is_covered = spec.array().filter(|own| own.size() <= array.size()).is_some_and(|own| {
        let indices = (0..own.size()).map(|element| u64::from(own.index(element)));
        array.elements_with(&indices.map(|index| (index, index)).collect()).count() == u64::from(own.size())
    });
    (!is_covered).then(|| "but is no array with indices of that job; wait for the whole job".to_owned())
}

/// The elements of an array whose counterparts in another array have not succeeded.
#[derive(Default)]
struct Counterparts {
    unfinished: Ranges,
    failed: Ranges,
}

fn wait_for(dependency: &Dependency) -> PlanStep {
    let other = dependency.job.clone();
    PlanStep::Await(if dependency.follows_tasks() {
        AwaitedChange::Task(other)
    } else {
        AwaitedChange::Result(other)
    })
}

impl JobRecord {
    /// Lets the job enter the queue, where it ages from now on.
    pub(crate) fn release(&mut self, spec: &JobSpec, now: Time) {
        self.released = true;
        if has_conditions(spec) {
            self.queued_at = Some(now);
        }
        self.restart_deadline(now);
    }

    /// Discards the answers of some dependencies. No element whose remaining counterpart has failed can start then.
    pub(crate) fn unsettle(&mut self, is_dropped: impl Fn(&JobId) -> bool) {
        let mut failed = Ranges::default();
        for (_, dropped) in self.settled.iter().filter(|(other, _)| is_dropped(other)) {
            failed.add(&dropped.failed);
        }
        self.settled.retain(|other, _| !is_dropped(other));
        if let Some(heir) = self.settled.values_mut().find(|settled| settled.is_abridged) {
            heir.failed.add(&failed);
        }
    }
}

impl Tables {
    /// Reports whether an active job depends on an earlier job with the name `other`.
    pub fn follows_earlier(&self, name: &JobId, other: &JobId) -> bool {
        self.settled(name, other).is_some()
    }

    /// Returns the final answer that an active job has stored about another job.
    pub(crate) fn settled(&self, name: &JobId, other: &JobId) -> Option<&SettledDependency> {
        self.jobs.get(name).filter(|job| job.is_active())?.settled.get(other)
    }

    /// Returns the answer that a follower must store before the records of an ended job disappear.
    pub(crate) fn settlement(&self, follower: &JobId, ended: &JobId) -> Option<SettledDependency> {
        let spec = self.active_spec(follower)?;
        let record = &self.jobs[follower];
        let follows_indices = same_indices(spec).any(|dependency| dependency.job == *ended);
        if record.settled.contains_key(ended) || (record.released && !follows_indices) {
            return None;
        }
        let mut is_met = true;
        for dependency in spec.lifecycle.after.iter().filter(|dependency| dependency.job == *ended) {
            is_met &= self.is_met(spec, dependency)?;
        }
        let mut failed =
            if follows_indices { self.counterparts(spec, ended).failed } else { Ranges::default() };
        // The record must fit into a value of the store, so beyond a limit each element is stored only once.
        let stored: usize = record.settled.values().map(|earlier| earlier.failed.len()).sum();
        let is_abridged = !failed.is_empty() && stored > MAX_REPEATED_RANGES;
        for earlier in record.settled.values().filter(|_| is_abridged) {
            failed.subtract(&earlier.failed);
        }
        // A service waits until the other job is repaired.
        (is_met || spec.kind() == JobKind::Batch).then_some(SettledDependency { is_met, failed, is_abridged })
    }

    /// Reports whether a dependency lets its job enter the queue, or never will. Returns `None` while that is open.
    fn is_met(&self, spec: &JobSpec, dependency: &Dependency) -> Option<bool> {
        if let Some(settled) = self.settled(&spec.name, &dependency.job) {
            return Some(settled.is_met);
        }
        let Some(job) = self.jobs.get(&dependency.job) else { return Some(false) };
        let has_succeeded = match &dependency.scope {
            DependencyScope::SameIndex => return Some(true),
            DependencyScope::Start => {
                return (self.has_started(&dependency.job) || !job.is_active()).then_some(true);
            }
            DependencyScope::Indices(indices) => self.have_succeeded(&dependency.job, indices)?,
            DependencyScope::End if job.ended_at.is_some() => job.result() == Some(JobResult::Succeeded),
            DependencyScope::End => {
                let is_ready_service = job.is_active() && job.stable == Some(job.version);
                return (is_ready_service && dependency.success == Some(true)).then_some(true);
            }
        };
        Some(dependency.success.is_none_or(|wanted| wanted == has_succeeded))
    }

    /// Reports whether all array tasks with some indices have succeeded. Returns `None` until all have ended.
    fn have_succeeded(&self, name: &JobId, indices: &Ranges) -> Option<bool> {
        let job = &self.jobs[name];
        let spec = &self.current(name).spec;
        let Some(array) = spec.array() else { return Some(false) };
        let elements = array.elements_with(indices);
        let has_open = !elements.intersection(&self.open_elements(name)).is_empty();
        if (has_open && job.is_active()) || !elements.intersection(&self.active_elements(name)).is_empty() {
            return None;
        }
        Some(!has_open && job.tally.failed_indices.intersection(indices).is_empty())
    }

    fn counterparts(&self, spec: &JobSpec, other: &JobId) -> Counterparts {
        if let Some(settled) = self.settled(&spec.name, other) {
            return Counterparts { failed: settled.failed.clone(), ..Counterparts::default() };
        }
        let array = self.find_current(other).and_then(|version| version.spec.array());
        let Some((own, array)) = spec.array().zip(array) else {
            return Counterparts { failed: free_positions(spec.elements(), []), ..Counterparts::default() };
        };
        let index = |element: u64| u64::from(array.index(element as u32));
        let matching = |elements: Ranges| {
            own.elements_with(&elements.iter().map(|(first, last)| (index(first), index(last))).collect())
        };
        let mut unfinished = matching(self.open_elements(other));
        let mut failed = own.elements_with(&self.jobs[other].tally.failed_indices);
        if !self.is_active(other) {
            failed.add(&std::mem::take(&mut unfinished));
        }
        // After a late result, the replacement may still write to the same files.
        let stopping = self.exceptional_tasks(other).filter(|task| task.is_stopping());
        unfinished.add(&matching(elements_of(&self.current(other).spec, stopping)));
        Counterparts { unfinished, failed }
    }

    pub(crate) fn explain_unmet_dependency(&self, now: Time, spec: &JobSpec) -> Option<Wait> {
        if let Some(begin) = begin_of(spec).filter(|begin| *begin > now) {
            return Some(Wait::new(WaitReason::BeginTime, format!("waits until {}", format_briefly(begin))));
        }
        let dependency = spec.lifecycle.after.iter().find(|after| self.is_met(spec, after) != Some(true))?;
        Some(Wait::new(WaitReason::Dependency, format!("waits for the dependency '{dependency}'")))
    }
}

impl JobView<'_> {
    /// Checks the conditions of a job that has not been released.
    /// `namesake` is the last earlier unfinished job with the same user and title.
    pub(crate) fn plan_release(&self, namesake: Option<&JobId>) -> Plan {
        let mut plan = Plan::default();
        let is_update = self.record.stable.is_some();
        // The stable tasks have met their conditions. A sibling that has failed since must not block their return.
        if is_update && self.fallback().is_none() {
            return Plan::from_iter([PlanStep::Resume]);
        }
        if let Some(earlier) = namesake.filter(|_| self.spec.placement.queue.singleton) {
            plan.steps.push(PlanStep::Await(AwaitedChange::Result(earlier.clone())));
        }
        for dependency in &self.spec.lifecycle.after {
            match self.tables.is_met(self.spec, dependency) {
                Some(true) => {}
                // The update of a service does not wait for a job that has left the history.
                Some(false) if is_update && !self.tables.jobs.contains_key(&dependency.job) => {}
                Some(false) if self.spec.kind() == JobKind::Batch => {
                    plan.steps
                        .push(PlanStep::fail(format!("the dependency '{dependency}' can never be met")));
                }
                Some(false) | None => plan.steps.push(wait_for(dependency)),
            }
        }
        let are_met = plan.steps.is_empty() && begin_of(self.spec) <= Some(self.now);
        if are_met { self.plan_preparation() } else { plan }
    }

    /// Cancels the elements whose counterparts have failed. Returns the open elements that wait for no counterpart.
    pub(super) fn follow_same_indices(&self, plan: &mut Plan) -> Ranges {
        let mut open = self.record.open_elements(self.spec);
        let mut blocked = Ranges::default();
        for dependency in same_indices(self.spec) {
            let Counterparts { unfinished, failed } = self.tables.counterparts(self.spec, &dependency.job);
            let mut failed = failed.intersection(&open);
            failed.subtract(&self.tables.active_elements(self.name));
            if !failed.is_empty() {
                let message =
                    format!("the task with the same index in '{}' has not succeeded", dependency.job);
                let result = ElementResult {
                    waiting: Some(WaitReason::Dependency),
                    ..ElementResult::new(RowState::Cancelled, &message)
                };
                open.subtract(&failed);
                plan.steps.push(PlanStep::CancelElements(failed, result));
            }
            if !unfinished.is_empty() {
                plan.steps.push(wait_for(dependency));
            }
            blocked.add(&unfinished);
        }
        open.subtract(&blocked);
        open
    }

    /// Returns the dependencies for which tasks of a job still wait.
    pub(crate) fn unmet_dependencies(&self) -> impl Iterator<Item = &Dependency> {
        let is_released = self.record.released;
        self.spec.lifecycle.after.iter().map(|written| &**written).filter(move |dependency| {
            if dependency.scope == DependencyScope::SameIndex {
                !self.tables.counterparts(self.spec, &dependency.job).unfinished.is_empty()
            } else {
                !is_released && self.tables.is_met(self.spec, dependency) != Some(true)
            }
        })
    }

    pub(crate) fn explain_dependencies(&self, namesake: Option<&JobId>) -> Option<Wait> {
        if self.record.released {
            let other = &self.unmet_dependencies().next().filter(|_| self.waiting_since.is_none())?.job;
            let message = format!("waits for the tasks with the same indices in '{other}'");
            return Some(Wait::new(WaitReason::Dependency, message));
        }
        self.tables.explain_unmet_dependency(self.now, self.spec).or_else(|| {
            let number =
                self.tables.current(namesake.filter(|_| self.spec.placement.queue.singleton)?).job_number;
            let message = format!("waits for job {number}, which has the same title");
            Some(Wait::new(WaitReason::Dependency, message))
        })
    }
}
