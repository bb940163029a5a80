//! The conditions that keep a job out of the queue: other jobs, their array tasks, and its earliest start.

use api::job_file::{Dependency, DependencyScope, JobId, JobKind, JobSpec};
use api::jobs::{RowState, WaitReason};
use libactor::Time;
use protocol::Ranges;

use crate::core::Jobs;
use crate::core::answers::Wait;
use crate::core::store::{ElementResult, JobResult, StopCause, elements_of, free_positions};
use crate::limits::MAX_FOLLOWED_TASKS;
use crate::time::format_briefly;

/// Returns the earliest start that a job requests.
pub(super) fn begin_of(spec: &JobSpec) -> Option<Time> {
    spec.queue.begin.as_ref().map(|begin| Time::from_nanos(begin.0))
}

/// Reports whether a job has any condition for its entry into the queue.
pub(in crate::core) fn has_conditions(spec: &JobSpec) -> bool {
    !spec.after.is_empty() || spec.queue.begin.is_some() || spec.queue.singleton
}

/// Returns the dependencies that each array task has on the task with the same index.
pub(in crate::core) fn same_indices(spec: &JobSpec) -> impl Iterator<Item = &Dependency> {
    spec.after
        .iter()
        .map(|written| &**written)
        .filter(|dependency| dependency.scope == DependencyScope::SameIndex)
}

/// Returns the end of a sentence about a dependency that names array tasks which the other job cannot report.
pub(in crate::core) fn problem_with_tasks(
    dependency: &Dependency,
    spec: &JobSpec,
    other: &JobSpec,
) -> Option<String> {
    if matches!(dependency.scope, DependencyScope::End | DependencyScope::Start) {
        return None;
    }
    let Some(array) = other.array.as_ref().filter(|array| array.size() <= MAX_FOLLOWED_TASKS) else {
        return Some(format!(
            "which is no array of up to {MAX_FOLLOWED_TASKS} tasks; wait for the whole job"
        ));
    };
    if let DependencyScope::Indices(indices) = &dependency.scope {
        return array.elements_with(indices).is_empty().then(|| "which has no such index".to_owned());
    }
    let is_covered = spec.array.as_ref().filter(|own| own.size() <= array.size()).is_some_and(|own| {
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

impl Jobs {
    /// Reports whether a dependency lets its job enter the queue, or never will. Returns `None` while that is open.
    pub(super) fn is_met(&self, dependency: &Dependency) -> Option<bool> {
        let Some(job) = self.tables.jobs.get(&dependency.job) else { return Some(false) };
        let has_succeeded = match &dependency.scope {
            DependencyScope::SameIndex => return Some(true),
            DependencyScope::Start => {
                return (self.tables.has_started(&dependency.job) || !job.is_active()).then_some(true);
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
        let job = &self.tables.jobs[name];
        let spec = &self.current(name).spec;
        let Some(array) = &spec.array else { return Some(false) };
        let elements = array.elements_with(indices);
        let has_open = !elements.intersection(&self.tables.open_elements(name)).is_empty();
        if (has_open && job.is_active())
            || !elements.intersection(&elements_of(spec, self.tasks(name))).is_empty()
        {
            return None;
        }
        Some(!has_open && job.tally.failed_indices.intersection(indices).is_empty())
    }

    fn counterparts(&self, spec: &JobSpec, other: &JobId) -> Counterparts {
        let array = self.find_current(other).and_then(|version| version.spec.array.as_ref());
        let Some((own, array)) = spec.array.as_ref().zip(array) else {
            return Counterparts { failed: free_positions(spec.elements(), []), ..Counterparts::default() };
        };
        let index = |element: u64| u64::from(array.index(element as u32));
        let open = self
            .tables
            .open_elements(other)
            .iter()
            .map(|(first, last)| (index(first), index(last)))
            .collect();
        let mut unfinished = own.elements_with(&open);
        let mut failed = own.elements_with(&self.tables.jobs[other].tally.failed_indices);
        if !self.is_active(other) {
            failed.add(&std::mem::take(&mut unfinished));
        }
        Counterparts { unfinished, failed }
    }

    /// Cancels the elements whose counterparts have failed. Returns those whose counterparts have not ended.
    pub(super) fn follow_same_indices(&mut self, name: &JobId) -> Ranges {
        let version = self.current(name).clone();
        let mut blocked = Ranges::default();
        for dependency in same_indices(&version.spec) {
            let Counterparts { unfinished, mut failed } = self.counterparts(&version.spec, &dependency.job);
            failed.subtract(&elements_of(&version.spec, self.tasks(name)));
            let message = format!("the task with the same index in '{}' has not succeeded", dependency.job);
            let result = ElementResult {
                waiting: Some(WaitReason::Dependency),
                ..ElementResult::new(RowState::Cancelled, &message)
            };
            self.cancel_elements(
                name,
                &failed.intersection(&self.tables.open_elements(name)),
                &result,
                StopCause::JobEnded,
            );
            if !unfinished.is_empty() {
                self.await_dependency(name, dependency);
            }
            blocked.add(&unfinished);
        }
        blocked
    }

    fn await_dependency(&mut self, name: &JobId, dependency: &Dependency) {
        let waiting =
            if dependency.follows_tasks() { &mut self.task_followers } else { &mut self.dependents };
        waiting.entry(dependency.job.clone()).or_default().insert(name.clone());
    }

    /// Returns the unfinished job with the same user and title that a singleton waits for.
    fn earlier_namesake(&self, name: &JobId) -> Option<&JobId> {
        self.current(name).spec.queue.singleton.then(|| self.catalog.earlier_namesake(name))?
    }

    /// Checks the conditions of a job. Returns whether it may launch tasks.
    pub(in crate::core) fn release(&mut self, name: &JobId) -> bool {
        if self.tables.jobs[name].released {
            return true;
        }
        // The stable tasks have met their conditions. A sibling that has failed since must not block their return.
        if self.tables.jobs[name].stable.is_some() && self.tables.fallback(name).is_none() {
            self.tables.jobs.edit(name).released = true;
            return true;
        }
        let version = self.current(name).clone();
        let mut is_released = begin_of(&version.spec) <= Some(self.now);
        if let Some(earlier) = self.earlier_namesake(name).cloned() {
            self.dependents.entry(earlier).or_default().insert(name.clone());
            is_released = false;
        }
        let is_update = self.tables.jobs[name].stable.is_some();
        for dependency in &version.spec.after {
            match self.is_met(dependency) {
                Some(true) => continue,
                // The update of a service does not wait for a job that has left the history.
                Some(false) if is_update && !self.tables.jobs.contains_key(&dependency.job) => continue,
                Some(false) if version.spec.kind() == JobKind::Batch => {
                    self.decide(
                        name,
                        JobResult::Failed,
                        format!("the dependency '{dependency}' can never be met"),
                    );
                }
                Some(false) | None => self.await_dependency(name, dependency),
            }
            is_released = false;
        }
        let is_released = is_released && self.prepare_update(name);
        if is_released {
            let job = self.tables.jobs.edit(name);
            job.released = true;
            if has_conditions(&version.spec) {
                job.queued_at = Some(self.now);
            }
            if let Some(rollout) = &mut job.rollout {
                rollout.progress_at = self.now;
            }
        }
        is_released
    }

    pub(in crate::core) fn wake_dependents(&mut self, name: &JobId) {
        self.stale.extend(self.dependents.remove(name).unwrap_or_default());
        self.wake_task_followers(name);
    }

    pub(in crate::core) fn wake_task_followers(&mut self, name: &JobId) {
        self.stale.extend(self.task_followers.remove(name).unwrap_or_default());
    }

    /// Returns the dependencies for which tasks of a job still wait.
    pub(super) fn unmet_dependencies<'a>(
        &'a self,
        name: &JobId,
    ) -> impl Iterator<Item = &'a Dependency> + use<'a> {
        let is_released = self.tables.jobs[name].released;
        let spec = &self.current(name).spec;
        spec.after.iter().map(|written| &**written).filter(move |dependency| {
            if dependency.scope == DependencyScope::SameIndex {
                !self.counterparts(spec, &dependency.job).unfinished.is_empty()
            } else {
                !is_released && self.is_met(dependency) != Some(true)
            }
        })
    }

    pub(super) fn explain_dependencies(&self, name: &JobId) -> Option<Wait> {
        if self.tables.jobs[name].released {
            let other =
                &self.unmet_dependencies(name).next().filter(|_| !self.waits_for_resources(name))?.job;
            return Some(Wait::new(
                WaitReason::Dependency,
                format!("waits for the tasks with the same indices in '{other}'"),
            ));
        }
        self.explain_unmet_dependency(&self.current(name).spec).or_else(|| {
            let number = self.current(self.earlier_namesake(name)?).job_number;
            Some(Wait::new(
                WaitReason::Dependency,
                format!("waits for job {number}, which has the same title"),
            ))
        })
    }

    pub(in crate::core) fn explain_unmet_dependency(&self, spec: &JobSpec) -> Option<Wait> {
        if let Some(begin) = begin_of(spec).filter(|begin| *begin > self.now) {
            return Some(Wait::new(WaitReason::BeginTime, format!("waits until {}", format_briefly(begin))));
        }
        let dependency = spec.after.iter().find(|after| self.is_met(after) != Some(true))?;
        Some(Wait::new(WaitReason::Dependency, format!("waits for the dependency '{dependency}'")))
    }
}
