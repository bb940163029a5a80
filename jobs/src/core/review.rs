//! The parts of a review that all types of jobs share: dependencies, kills, the end, and the demand for resources.

use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;

use libactor::Time;
use protocol::messages::Call;
use protocol::{FrameworkId, Ranges, Resources};

use super::{Alarm, Instance, JobEvent, JobResult, JobVersion, Jobs, Output, job_of};
use crate::limits::KILL_INTERVAL;
use crate::spec::{Dependency, JobKind};

/// Time that load balancers get by default to remove a task.
const SHUTDOWN_DELAY: Duration = Duration::from_secs(2);

/// Tasks that a job needs now.
#[derive(Clone, Debug)]
pub(super) struct Wanted {
    pub(super) version: Arc<JobVersion>,
    /// The positions to choose from, the lowest first.
    pub(super) positions: Ranges,
    pub(super) count: usize,
}

impl Wanted {
    pub(super) fn positions(&self) -> impl Iterator<Item = u32> {
        self.positions.iter().flat_map(|(first, last)| first as u32..=last as u32).take(self.count)
    }
}

/// The order of waiting jobs: by priority, then by the time of submission.
pub(super) type Rank = (Reverse<i32>, Time, String);

/// Tasks that wait for the offers of a framework.
#[derive(Debug)]
pub(super) struct Demand {
    pub(super) wanted: Wanted,
    /// The scalar resources of one instance.
    pub(super) size: Resources,
    pub(super) framework_id: FrameworkId,
    /// The start of the wait, or the time of the last launch.
    pub(super) since: Time,
    rank: Rank,
}

/// Returns the positions below `size` that are not among `used`.
pub(super) fn free_positions(size: u32, used: impl Iterator<Item = u32>) -> Ranges {
    let mut free: Ranges = size.checked_sub(1).map(|last| (0, u64::from(last))).into_iter().collect();
    free.subtract(&used.map(|position| (position.into(), position.into())).collect());
    free
}

impl Jobs {
    pub(super) fn review_stale(&mut self) {
        while let Some(name) = self.stale.pop_first() {
            if self.tables.jobs.contains_key(&name) {
                let wanted = self.review(&name).map(|wanted| self.limit_until_resolved(wanted));
                self.set_demand(&name, wanted.filter(|wanted| wanted.count > 0));
                self.send_kills(&name);
                self.set_alarm(&name);
                if self.tables.jobs[&name].purge && self.tables.jobs[&name].ended_at.is_some() {
                    self.forget(&name);
                }
            }
        }
    }

    fn review(&mut self, name: &str) -> Option<Wanted> {
        self.abandon_lost(name);
        if self.tables.jobs[name].result.is_some() {
            self.wind_down(name);
            return None;
        }
        let is_released = self.release(name);
        match self.current(name).spec.kind() {
            JobKind::Service => self.review_service(name),
            JobKind::Batch if is_released => self.review_batch(name),
            JobKind::Batch => None,
            JobKind::Scheduled => {
                self.review_schedule(name);
                None
            }
        }
    }

    /// Schedules the next review for the first time at which a decision can change.
    fn set_alarm(&mut self, name: &str) {
        let (job, update) = (&self.tables.jobs[name], &self.current(name).spec.update);
        let of_tasks = self.tasks(name).flat_map(|task| {
            let settles_at = task
                .ready_since
                .filter(|_| job.rollout.is_some())
                .map(|since| since + update.min_healthy_time.0);
            [task.kill_at, self.lost_at(name, task), settles_at]
        });
        let of_job =
            [job.timetable.next, job.rollout.as_ref().map(|rollout| rollout.progress_at + update.deadline.0)];
        let launching = [self.current(name)].into_iter().chain(self.fallback(name));
        let of_digests = launching.map(|version| self.digest_deadline(version));
        let times = of_tasks.chain(of_job).chain(of_digests).flatten().chain(job.retry_times());
        match times.filter(|time| *time > self.now).min() {
            Some(time) => self.timers.set(Alarm::Review(name.to_owned()), time),
            None => drop(self.timers.cancel(&Alarm::Review(name.to_owned()))),
        }
    }

    /// Reports whether a dependency is met, or can never be. Returns `None` while that is open.
    pub(super) fn is_met(&self, dependency: &Dependency) -> Option<bool> {
        let Some(job) = self.tables.jobs.get(&dependency.job) else { return Some(false) };
        match &job.result {
            Some((result, _)) => job.ended_at.map(|_| {
                dependency.success.is_none_or(|success| success == (*result == JobResult::Succeeded))
            }),
            None => (job.stable == Some(job.version) && dependency.success == Some(true)).then_some(true),
        }
    }

    /// Checks the dependencies of a job. Returns whether it may launch tasks.
    fn release(&mut self, name: &str) -> bool {
        if self.tables.jobs[name].released {
            return true;
        }
        let (version, mut is_released) = (self.current(name).clone(), true);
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
                _ => drop(self.dependents.entry(dependency.job.clone()).or_default().insert(name.to_owned())),
            }
            is_released = false;
        }
        if is_released {
            let job = self.tables.jobs.edit(name);
            job.released = true;
            job.rollout.iter_mut().for_each(|rollout| rollout.progress_at = self.now);
        }
        is_released
    }

    pub(super) fn wake_dependents(&mut self, name: &str) {
        self.stale.extend(self.dependents.remove(name).into_iter().flatten());
    }

    /// Sets the result of a job, unless it has one.
    pub(super) fn decide(&mut self, name: &str, result: JobResult, reason: String) {
        self.stale.insert(name.to_owned());
        if self.tables.jobs[name].result.is_some() {
            return;
        }
        self.record_event(
            name,
            match result {
                JobResult::Succeeded => "succeeded".to_owned(),
                JobResult::Failed => format!("failed: {reason}"),
                JobResult::Stopped => "stopped".to_owned(),
            },
        );
        let job = self.tables.jobs.edit(name);
        (job.result, job.rollout, job.timetable.next, job.timetable.queued) =
            (Some((result, reason)), None, None, None);
        job.clear_delays();
        self.stop_tasks(name);
        self.stop_runs(name);
    }

    fn wind_down(&mut self, name: &str) {
        self.stop_tasks(name);
        if self.tables.jobs[name].ended_at.is_none()
            && self.tasks(name).next().is_none()
            && self.active_runs(name).is_empty()
        {
            self.tables.jobs.edit(name).ended_at = Some(self.now);
            self.held.push(Output::Notify(JobEvent::Ended(self.current(name).clone())));
            self.wake_dependents(name);
            self.run_ended(name);
        }
    }

    pub(super) fn stop_tasks(&mut self, name: &str) {
        self.tables.tasks.keys_of(name).iter().for_each(|key| self.stop_task(key));
    }

    /// Removes a task from discovery, and kills it after the shutdown delay.
    pub(super) fn stop_task(&mut self, key: &str) {
        let (name, task) = (job_of(key), &self.tables.tasks[key]);
        if task.kill_at.is_some() {
            return;
        }
        let (spec, version) = (&self.current(name).spec, self.version(name, task.version).clone());
        let default = (spec.kind() == JobKind::Service && !task.ports.is_empty()).then_some(SHUTDOWN_DELAY);
        let delay =
            spec.shutdown_delay.as_ref().map(|delay| delay.0).or(default).filter(|_| task.is_serving());
        let task = self.tables.tasks.edit(key);
        task.kill_at = Some(self.now + delay.unwrap_or_default());
        self.held.push(Output::Notify(JobEvent::Task(version, task.clone())));
        self.stale.insert(name.to_owned());
    }

    fn send_kills(&mut self, name: &str) {
        let due =
            self.tables.tasks.of(name).filter(|(_, task)| task.kill_at.is_some_and(|at| at <= self.now));
        for key in due.map(|(key, _)| key.clone()).collect::<Vec<_>>() {
            let task = self.tables.tasks.edit_in_memory(&key);
            if self.subscriptions[&task.framework_id].connected {
                task.kill_at = Some(self.now + KILL_INTERVAL);
                let call = Call::Kill {
                    task_id: task.id.clone(),
                    agent_id: Some(task.agent_id.clone()),
                    kill_policy: None,
                };
                self.held.push(Output::Call(task.framework_id.clone(), call));
            }
        }
    }

    /// Returns the time from which an unreachable task may be replaced.
    fn lost_at(&self, name: &str, task: &Instance) -> Option<Time> {
        let (since, spec) = (task.unreachable_since?, &self.current(name).spec);
        let delay = spec.replace_after.as_ref().filter(|_| task.kill_at.is_none()).map(|delay| delay.0);
        (!spec.is_exclusive() && !self.version(name, task.version).spec.is_exclusive())
            .then(|| since + delay.unwrap_or_default())
    }

    pub(super) fn is_lost(&self, name: &str, task: &Instance) -> bool {
        self.lost_at(name, task).is_some_and(|at| at <= self.now)
    }

    /// Gives up unreachable tasks. A service retains them until it has replacements, so that they continue after a partition of the
    /// whole cluster.
    fn abandon_lost(&mut self, name: &str) {
        let spec = &self.current(name).spec;
        let others =
            self.tasks(name).filter(|task| task.kill_at.is_none() && !self.is_lost(name, task)).count();
        let are_needed = spec.kind() == JobKind::Service && others < spec.size() as usize;
        let lost = self
            .tables
            .tasks
            .of(name)
            .filter(|(_, task)| self.is_lost(name, task) && (!are_needed || task.kill_at.is_some()));
        for (key, task) in lost.map(|(key, task)| (key.clone(), task.clone())).collect::<Vec<_>>() {
            self.tables.abandoned.insert(task.id.to_string(), task);
            self.end_task(&key, None);
        }
    }

    pub(super) fn set_demand(&mut self, name: &str, wanted: Option<Wanted>) {
        let old = self.demands.remove(name);
        if let Some(old) = &old {
            self.subscription(&old.framework_id).queue.remove(&old.rank);
        }
        let Some(wanted) = wanted else { return };
        let old = old.filter(|old| old.wanted.version.number == wanted.version.number);
        // Offers that were declined before may be useful now.
        let has_grown = old.as_ref().is_none_or(|old| old.wanted.count < wanted.count);
        let demand = match old {
            Some(old) => Demand { wanted, ..old },
            None => {
                let framework_id = self.ensure_framework(wanted.version.tenant());
                let rank = (
                    Reverse(self.current(name).spec.priority),
                    self.tables.jobs[name].submitted_at,
                    name.to_owned(),
                );
                Demand {
                    size: crate::launch::sizes(&wanted.version.spec).iter().sum(),
                    wanted,
                    framework_id,
                    since: self.now,
                    rank,
                }
            }
        };
        let subscription = self.subscription(&demand.framework_id);
        subscription.queue.insert(demand.rank.clone());
        subscription.must_revive |= has_grown;
        self.demands.insert(name.to_owned(), demand);
    }
}
