//! Services: the number of instances, rolling updates, canaries, rollbacks and drains.
//!
//! ```text
//!   new version ──► canaries ── promoted ──► rolling ── all ready ──► stable
//!                      └──────────┬─────────────┘
//!                      no progress until the deadline ──► rollback, or paused with the stable version as a substitute
//! ```

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use api::events::EventKind;
use api::job_file::{JobId, JobSpec, Rule};

use crate::core::Jobs;
use crate::core::store::{Attempt, InstanceEnd, JobVersion, StopCause, TaskKey, Wanted, free_positions};
use crate::limits::ROOM_DELAY;

/// An entry of the table of tasks.
type Keyed<'a> = (&'a TaskKey, &'a Attempt);

/// The instances of a service that are neither lost nor being stopped. The lists start with those that are
/// stopped first.
struct Census<'a> {
    new: Vec<Keyed<'a>>,
    old: Vec<Keyed<'a>>,
    /// Instances of any version that must leave a draining agent.
    moving: Vec<Keyed<'a>>,
    /// Number of new instances that have been ready for long enough, or have finished their work.
    settled: usize,
    /// Number of stopping instances that count against the surge.
    leaving: usize,
}

/// The progress of an update.
pub(in crate::core) struct RolloutProgress {
    /// Number of new instances that have been ready for long enough.
    pub(crate) settled: usize,
    /// Number of such instances that the present stage of the update needs.
    pub(crate) goal: usize,
    pub(crate) is_complete: bool,
}

/// The next actions for a service.
#[derive(Default)]
struct Moves {
    stop: Vec<TaskKey>,
    start: Option<Start>,
}

/// Further instances of a version.
struct Start {
    version: Arc<JobVersion>,
    count: usize,
}

impl Start {
    fn new(version: &Arc<JobVersion>, count: usize) -> Self {
        Self { version: version.clone(), count }
    }
}

/// The limits within which an update replaces instances.
struct Bounds {
    min_ready: usize,
    max_total: usize,
}

fn keys<'a>(tasks: impl IntoIterator<Item = &'a Keyed<'a>>) -> Vec<TaskKey> {
    tasks.into_iter().map(|(key, _)| (*key).clone()).collect()
}

impl Bounds {
    fn of(spec: &JobSpec, size: usize) -> Self {
        let min_ready = spec.update.min_healthy.as_ref().map_or(size, |min| min.at_least(size).min(size));
        if spec.is_exclusive() {
            return Self { min_ready: min_ready.min(size.saturating_sub(1)), max_total: size };
        }
        let surged = size + spec.update.max_surge.at_most(size);
        Self { min_ready, max_total: surged.max(min_ready + 1) }
    }
}

impl Jobs {
    /// Returns the number of tasks that an existing job should have now.
    pub fn size(&self, name: &JobId) -> u32 {
        if let Some(roster) = self.rosters.get(name) {
            return roster.len() as u32;
        }
        self.tables.jobs[name].scaled_to.unwrap_or_else(|| self.current(name).spec.size())
    }

    /// Returns the number of canaries of an update that has not been promoted.
    pub(crate) fn canaries(&self, name: &JobId) -> Option<usize> {
        let rollout = self.tables.jobs[name].rollout.as_ref()?;
        let spec = &self.current(name).spec;
        let count = spec.update.canaries.min(self.size(name)) as usize;
        (count > 0 && !rollout.promoted && self.tables.fallback(name).is_some()).then_some(count)
    }

    /// Reports whether an update waits for a decision of the user.
    pub(crate) fn is_paused(&self, name: &JobId) -> bool {
        self.tables.jobs[name].rollout.as_ref().is_some_and(|rollout| {
            (rollout.failure.is_some() && self.tables.fallback(name).is_some())
                || self.canaries(name).is_some_and(|count| rollout.ready >= count)
        })
    }

    /// Restarts the deadlines of updates: the time without a scheduler says nothing about a version. Restarts
    /// shutdown delays too, because load balancers could not ask for changes.
    pub(in crate::core) fn extend_deadlines(&mut self) {
        for key in self.tables.tasks.keys_where(|task| task.is_stopping()) {
            if !self.tables.is_marked(&key.job)
                && let Some(stop) = self.tables.tasks.edit_in_memory(&key).stop.take()
            {
                let _focus = self.focus.on(&key.job);
                self.stop_task(&key, stop.cause);
            }
        }
        for rollout in self.tables.jobs.edit_all_in_memory().filter_map(|job| job.rollout.as_mut()) {
            rollout.progress_at = self.now;
        }
    }

    /// Reports whether a task is known to serve. Nothing is known while its agent is away, or after a
    /// failover.
    fn is_available(&self, task: &Attempt) -> bool {
        task.is_serving() && task.confirmed && self.agent(&task.agent_id).is_some_and(|agent| agent.connected)
    }

    /// Reports whether a task has been ready for long enough to replace an old one.
    pub(in crate::core) fn is_settled(&self, spec: &JobSpec, task: &Attempt) -> bool {
        self.is_available(task)
            && task.ready_since.is_some_and(|since| since + spec.update.min_healthy_time.0 <= self.now)
    }

    /// Reports whether an instance waits on a draining agent for its replacement. An exclusive one cannot have any
    /// while it runs, so its agent kills it.
    pub(crate) fn must_move(&self, name: &JobId, task: &Attempt) -> bool {
        self.agent(&task.agent_id).is_some_and(|agent| agent.draining)
            && !self.current(name).spec.is_exclusive()
            && !self.current(name).spec.is_bound()
            && !self.current(name).spec.every_agent
    }

    /// Returns the services that have instances on draining agents.
    pub(crate) fn moving_services(&self) -> impl Iterator<Item = &JobId> {
        self.replacements.moving.iter()
    }

    /// Reports whether an instance needs no replacement of the same version.
    pub(in crate::core) fn stays(&self, name: &JobId, task: &Attempt) -> bool {
        !task.is_stopping() && !self.is_lost(name, task) && !self.must_move(name, task)
    }

    /// Returns the instances on draining agents that can stop: those that have ready replacements. Only if these find no
    /// room does the service shrink, as far as its update policy allows.
    fn finish_moves(&self, name: &JobId, census: &Census<'_>) -> Vec<TaskKey> {
        let spec = &self.current(name).spec;
        let is_blocked = self.waiting_since(name).is_some_and(|since| since + ROOM_DELAY <= self.now);
        let needed = if is_blocked {
            Bounds::of(spec, self.size(name) as usize).min_ready
        } else {
            self.size(name) as usize
        };
        let needed = needed.saturating_sub(self.count_ended(name, InstanceEnd::Exhausted));
        let others = census.old.iter().chain(&census.moving);
        let mut available = census.settled + others.filter(|(_, task)| self.is_available(task)).count();
        self.spare_instances(&census.moving, &mut available, needed)
    }

    /// Returns the candidates that can stop while `needed` instances serve, and subtracts them from `available`.
    fn spare_instances(
        &self,
        candidates: &[Keyed<'_>],
        available: &mut usize,
        needed: usize,
    ) -> Vec<TaskKey> {
        let mut spare = Vec::new();
        for (key, task) in candidates {
            let remaining = *available - usize::from(self.is_available(task));
            // An unreachable task may still serve, so only one that is known not to be ready is free to go.
            let is_useless = task.ready_since.is_none() && task.confirmed && task.unreachable_since.is_none();
            if remaining >= needed || is_useless {
                *available = remaining;
                spare.push((*key).clone());
            }
        }
        spare
    }

    fn census(&self, name: &JobId) -> Census<'_> {
        let JobVersion { spec, template, .. } = &**self.current(name);
        let present = self.tables.tasks.of(name).filter(|(_, task)| !self.is_lost(name, task));
        let (stopping, live): (Vec<_>, Vec<_>) = present.partition(|(_, task)| task.is_stopping());
        let (moving, live): (Vec<_>, Vec<_>) =
            live.into_iter().partition(|(_, task)| self.must_move(name, task));
        let (mut new, mut old): (Vec<_>, Vec<_>) =
            live.into_iter().partition(|(_, task)| task.template == *template);
        if !old.is_empty() || new.len() > self.size(name) as usize {
            self.sort_for_stopping(spec, &mut new);
            self.sort_for_stopping(spec, &mut old);
        }
        let finished = self.count_ended(name, InstanceEnd::Finished);
        Census {
            settled: finished + new.iter().filter(|(_, task)| self.is_settled(spec, task)).count(),
            leaving: stopping
                .iter()
                .filter(|(_, task)| {
                    spec.is_exclusive() || task.template != *template || self.must_move(name, task)
                })
                .count(),
            new,
            old,
            moving,
        }
    }

    /// Orders tasks: those with surplus volumes, those that do not serve, those of the largest group, the
    /// highest positions.
    fn sort_for_stopping(&self, spec: &JobSpec, tasks: &mut [Keyed<'_>]) {
        let spread = spec.constraints.iter().find(|constraint| matches!(constraint.rule, Rule::GroupBy(_)));
        tasks.sort_by_key(|(_, task)| (!task.is_serving(), task.position));
        let mut sizes = BTreeMap::new();
        let mut ranks = BTreeMap::new();
        for (key, task) in tasks.iter() {
            let group = spread.and_then(|constraint| constraint.value(&self.agent(&task.agent_id)?.info));
            let size = sizes.entry(group).or_insert(0_usize);
            ranks.insert(*key, *size);
            *size += 1;
        }
        let is_surplus = |task: &Attempt| spec.is_stateful() && task.position >= self.size(&spec.name);
        tasks.sort_by_cached_key(|(key, task)| {
            Reverse((
                is_surplus(task),
                !task.is_serving(),
                !self.is_available(task),
                ranks[key],
                task.position,
            ))
        });
    }

    pub(super) fn review_service(&mut self, name: &JobId) -> Option<Wanted> {
        self.conclude_service(name);
        if !self.is_active(name) {
            return None;
        }
        self.stop_obsolete_preparation(name);
        if self.tables.has_started(name) {
            self.wake_task_followers(name);
        }
        self.track_rollout(name);
        self.note_recoveries(name);
        if self.rosters.contains_key(name) {
            return self.review_posts(name);
        }
        if self.tasks(name).any(|task| self.must_move(name, task)) {
            self.replacements.moving.insert(name.clone());
            for key in self.finish_moves(name, &self.census(name)) {
                self.stop_instance(&key);
            }
        }
        let Moves { stop, start } = self.choose_moves(name);
        for key in &stop {
            self.stop_instance(key);
        }
        let Start { version, count } = start?;
        // A delayed instance uses its part of the surge, or else a broken update would try one position after another.
        let delayed = self.idle_positions(name, version.template);
        let count = count.saturating_sub(delayed.len());
        let holds_position = |task: &&Attempt| {
            version.spec.is_exclusive() || (task.template == version.template && self.stays(name, task))
        };
        let size = self.size(name).min(if version.spec.single { 1 } else { u32::MAX });
        let positions = free_positions(
            size,
            self.tasks(name).filter(holds_position).map(|task| task.position).chain(delayed),
        );
        Some(Wanted { count: count.min(positions.count() as usize), positions, version })
    }

    /// Stops an instance that the review of its service has found to be dispensable.
    pub(super) fn stop_instance(&mut self, key: &TaskKey) {
        let name = &key.job;
        let task = &self.tables.tasks[key];
        let cause = if self.must_move(name, task) {
            StopCause::Move
        } else if task.template != self.current(name).template || self.tables.jobs[name].is_overdue() {
            StopCause::Update
        } else {
            StopCause::Surplus
        };
        self.stop_task(key, cause);
    }

    fn choose_moves(&self, name: &JobId) -> Moves {
        let job = &self.tables.jobs[name];
        let census = self.census(name);
        let Some(stable) = self.tables.fallback(name) else {
            return if job.released { self.roll(name, &census) } else { Moves::default() };
        };
        if job.is_overdue() || !job.released {
            return self.hold(name, &census, stable);
        }
        match self.canaries(name) {
            Some(count) => self.try_canaries(name, &census, stable, count),
            None => self.roll(name, &census),
        }
    }

    /// Replaces old instances within the bounds of the update, and corrects the number of new ones.
    fn roll(&self, name: &JobId, census: &Census<'_>) -> Moves {
        let Census { new, old, moving, settled, leaving } = census;
        let version = self.current(name);
        let spec = &version.spec;
        let size = self.size(name) as usize;
        let Bounds { min_ready, max_total } = Bounds::of(spec, size);
        let misplaced =
            new.iter().filter(|(_, task)| spec.is_stateful() && task.position >= self.size(name)).count();
        let mut stop = keys(&new[..new.len().saturating_sub(size).max(misplaced)]);
        let mut available =
            settled + old.iter().chain(moving).filter(|(_, task)| self.is_available(task)).count();
        stop.extend(self.spare_instances(old, &mut available, min_ready));
        let is_blocked = self.waiting_since(name).is_some_and(|since| since + ROOM_DELAY <= self.now);
        if is_blocked
            && stop.is_empty()
            && spec.update.min_healthy.is_none()
            && *leaving == 0
            && available == new.len() + old.len() + moving.len()
            && available >= size
        {
            // A drain is not the owner's decision, so it never takes the only instance down.
            let moving = moving.iter().filter(|_| size > 1);
            stop.extend(self.queue_view().blocker(name, old.iter().chain(moving).map(|(key, _)| *key)));
        }
        // A move needs a further instance even if updates have no surge.
        let max_total = if moving.is_empty() { max_total } else { max_total.max(size + 1) };
        let total = new.len() + old.len() + moving.len() + leaving;
        // Finished instances have no tasks, but count among the idle ones.
        let max_total = max_total + self.count_ended(name, InstanceEnd::Finished);
        let count = size.saturating_sub(new.len()).min(max_total.saturating_sub(total));
        Moves { stop, start: Some(Start::new(version, count)) }
    }

    /// Runs some new instances beside a full set of old ones.
    fn try_canaries(
        &self,
        name: &JobId,
        census: &Census<'_>,
        stable: &Arc<JobVersion>,
        count: usize,
    ) -> Moves {
        let version = self.current(name);
        let size = self.size(name) as usize;
        // Canaries of a version that was never promoted go first.
        let mut old = census.old.clone();
        old.sort_by_key(|(_, task)| task.template == stable.template);
        let start = if old.len() < size {
            Start::new(stable, size - old.len())
        } else {
            Start::new(version, count.saturating_sub(census.new.len()))
        };
        Moves { stop: keys(&old[..old.len().saturating_sub(size)]), start: Some(start) }
    }

    /// Retains the new instances that serve, and fills up with the stable version.
    fn hold(&self, name: &JobId, census: &Census<'_>, stable: &Arc<JobVersion>) -> Moves {
        let size = self.size(name) as usize;
        let (mut kept, broken): (Vec<Keyed<'_>>, Vec<Keyed<'_>>) =
            census.new.iter().partition(|(_, task)| task.is_serving());
        kept.extend(&census.old);
        kept.sort_by_key(|(_, task)| task.is_serving());
        let stop = keys(broken.iter().chain(&kept[..kept.len().saturating_sub(size)]));
        Moves { stop, start: Some(Start::new(stable, size.saturating_sub(kept.len()))) }
    }

    fn progress_of_instances(&self, name: &JobId) -> RolloutProgress {
        let settled = self.census(name).settled;
        let size = self.size(name) as usize;
        let tasks = self.tasks(name).count();
        let are_all_settled = tasks + self.count_ended(name, InstanceEnd::Finished) == settled;
        let is_complete = are_all_settled && settled >= size && tasks <= size;
        RolloutProgress { settled, goal: self.canaries(name).unwrap_or(size), is_complete }
    }

    /// Records the progress of an update, and detects its end.
    fn track_rollout(&mut self, name: &JobId) {
        let job = &self.tables.jobs[name];
        let Some(mut rollout) = job.rollout.clone().filter(|_| job.released) else { return };
        let version = self.current(name).clone();
        let RolloutProgress { settled, goal, is_complete } = if self.rosters.contains_key(name) {
            self.progress_of_posts(name)
        } else {
            self.progress_of_instances(name)
        };
        if is_complete && !self.awaits_files(name) {
            self.complete_rollout(name);
            return;
        }
        // The deadline also starts again when an instance fails after the goal was reached.
        if settled > rollout.ready || (rollout.ready >= goal && settled < goal) {
            rollout.ready = settled;
            rollout.progress_at = self.now;
        }
        rollout.promoted |= settled >= goal && version.spec.update.auto_promote;
        let is_late = rollout.progress_at + version.spec.update.deadline.0 <= self.now;
        let can_fail = rollout.failure.is_none();
        if job.rollout.as_ref() != Some(&rollout) {
            self.tables.jobs.edit(name).rollout = Some(rollout);
        }
        if can_fail && let Some(cause) = self.describe_exhaustion(name) {
            self.fail_rollout(name, &cause);
        } else if can_fail && settled < goal && is_late {
            let deadline = &version.spec.update.deadline;
            let cause =
                format!("no further instance became ready in {deadline} ({})", self.cause_of_stall(name));
            self.fail_rollout(name, &cause);
        }
    }

    fn complete_rollout(&mut self, name: &JobId) {
        let job = self.tables.jobs.edit(name);
        if job.is_overdue() {
            // The version has become ready after all. A failure that a rollback has left behind stays
            // visible.
            job.update_failure = None;
        }
        job.rollout = None;
        job.stable = Some(job.version);
        let event = format!("version {} is ready", job.version);
        self.record_event_as(name, EventKind::Ready, &event);
        self.wake_dependents(name);
    }

    /// Ends the update to the current version, and rolls it back if the service asks for that.
    pub(super) fn fail_rollout(&mut self, name: &JobId, cause: &str) {
        let version = self.current(name).clone();
        let failure = format!("version {} failed: {cause}", version.number);
        self.record_event_as(name, EventKind::UpdateFailed, &failure);
        self.tables.jobs.edit(name).rollout.get_or_insert_default().failure = Some(failure.clone());
        if version.spec.update.auto_rollback
            && self.tables.fallback(name).is_some()
            && let Err(refusal) = self.roll_back(name, None)
        {
            self.record_event(name, format!("cannot roll back: {refusal}"));
        }
        self.tables.jobs.edit(name).update_failure = Some(failure);
        self.stale.insert(name.clone());
    }
}
