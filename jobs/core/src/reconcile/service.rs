//! Services: the instances to stop and to start for scaling, rolling updates, canaries and drains.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use api::job_file::{JobSpec, Rule, ServiceSpec, UpdatePolicy};
use protocol::Ranges;

use super::JobView;
use super::plan::{Plan, PlanStep};
use super::rollout::RolloutProgress;
use crate::store::{
    Attempt, InstanceEnd, JobVersion, StopCause, TaskKey, Wanted, free_positions, positions_of_tasks,
};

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

/// The limits within which an update replaces instances.
struct Bounds {
    min_ready: usize,
    max_total: usize,
}

fn keys<'a>(tasks: impl IntoIterator<Item = &'a Keyed<'a>>) -> Vec<TaskKey> {
    tasks.into_iter().map(|(key, _)| (*key).clone()).collect()
}

/// Reports whether an instance is known not to be ready. An unreachable one may still serve.
pub(super) fn is_useless(task: &Attempt) -> bool {
    task.ready_since.is_none() && task.confirmed && task.unreachable_since.is_none()
}

fn stops(tasks: Vec<TaskKey>, cause: StopCause) -> Vec<PlanStep> {
    tasks.into_iter().map(|key| PlanStep::Stop(key, cause)).collect()
}

/// Stops instances while the stable version fills the service.
fn stops_beside<'a>(stable: &JobVersion, tasks: impl IntoIterator<Item = &'a Keyed<'a>>) -> Vec<PlanStep> {
    let cause = |template| if template == stable.template { StopCause::Surplus } else { StopCause::Update };
    tasks.into_iter().map(|(key, task)| PlanStep::Stop((*key).clone(), cause(task.template))).collect()
}

impl Bounds {
    fn of(spec: &JobSpec, update: &UpdatePolicy, size: usize) -> Self {
        let min_ready = update.min_healthy.as_ref().map_or(size, |min| min.at_least(size).min(size));
        if spec.is_exclusive() {
            return Self { min_ready: min_ready.min(size.saturating_sub(1)), max_total: size };
        }
        let surged = size + update.max_surge.at_most(size);
        Self { min_ready, max_total: surged.max(min_ready + 1) }
    }
}

impl Census<'_> {
    /// Counts moving instances as stopped. An unreachable one is lost from then on.
    fn subtract_moved(&mut self, moved: &[TaskKey]) {
        let moved: BTreeSet<&TaskKey> = moved.iter().collect();
        let stopped = self.moving.iter().filter(|(key, _)| moved.contains(key));
        self.leaving += stopped.filter(|(_, task)| task.unreachable_since.is_none()).count();
        self.moving.retain(|(key, _)| !moved.contains(key));
    }
}

impl JobView<'_> {
    /// Plans the instances of a service.
    pub(crate) fn plan_service(&self, service: &ServiceSpec) -> Plan {
        let mut plan = match self.roster {
            Some(roster) => self.plan_posts(roster),
            None if self.version.counts_workers() => self.plan_workers(),
            None => self.plan_steady(&service.update).unwrap_or_else(|| self.plan_instances(&service.update)),
        };
        // An instance that this plan stops still seems available.
        if !plan.steps.iter().any(|step| matches!(step, PlanStep::Stop(..))) {
            let min_ready = Bounds::of(self.spec, &service.update, self.size() as usize).min_ready;
            plan.steps.extend(self.plan_drain_stops(min_ready));
        }
        plan.steps.extend(self.recovered_instances().into_iter().map(PlanStep::EndFailures));
        plan
    }

    /// Plans a service that has no instance to stop, without a visit of its ordinary instances.
    fn plan_steady(&self, update: &UpdatePolicy) -> Option<Plan> {
        let template = self.version.template;
        let size = self.size() as usize;
        let live = self.staying_instances() as usize;
        let has_old = self.has_other_templates(template);
        if !self.record.released || self.fallback().is_some() || has_old || live > size || self.has_moving() {
            return None;
        }
        if self.has_numbered_instances() {
            let held = self.staying_positions(template);
            if (held.count() as usize) < live || !free_positions(self.size(), []).contains(&held) {
                return None;
            }
        }
        let stopping = self.exceptional_attempts().filter(|task| task.is_stopping() && !self.is_lost(task));
        let leaving = if self.spec.is_exclusive() { stopping.count() } else { 0 };
        let max_total = Bounds::of(self.spec, update, size).max_total;
        Some(Plan { steps: Vec::new(), wanted: Some(self.missing_instances(live, leaving, max_total)) })
    }

    /// Checks that the plan for a steady service is the one that a visit of all instances gives.
    pub(crate) fn check_steady_plan(&self) {
        let Some(service) = self.spec.service().filter(|_| self.roster.is_none()) else { return };
        if self.version.counts_workers() {
            return;
        }
        let Some(steady) = self.plan_steady(&service.update) else { return };
        let whole = self.plan_instances(&service.update);
        let starts = |plan: Plan| plan.wanted.map(|wanted| (wanted.count, wanted.positions));
        assert_eq!(steady.steps, whole.steps, "{} must have nothing to stop", self.name);
        assert_eq!(starts(steady), starts(whole), "{} must start its missing instances", self.name);
    }

    /// Reports whether any task has another template than this one.
    pub(super) fn has_other_templates(&self, template: u64) -> bool {
        self.tables.count_ordinary(self.name, Some(template)) < self.tables.count_ordinary(self.name, None)
            || self.exceptional_attempts().any(|task| task.template != template)
    }

    fn has_moving(&self) -> bool {
        self.endangered_attempts().any(|task| self.must_move(task))
    }

    /// Returns the positions of the instances of a template that need no replacement.
    pub(super) fn staying_positions(&self, template: u64) -> Ranges {
        if self.has_moving() {
            return positions_of_tasks(
                self.attempts().filter(|task| task.template == template && self.stays(task)),
            );
        }
        self.tables.held_positions(self.name, Some(template), |task| self.is_live(task))
    }

    fn plan_instances(&self, update: &UpdatePolicy) -> Plan {
        let mut steps = Vec::new();
        let mut census = self.census();
        if self.has_moving() {
            steps.push(PlanStep::NoteMove);
            let moved = self.finish_moves(update, &census);
            census.subtract_moved(&moved);
            steps.extend(stops(moved, StopCause::Move));
        }
        let Plan { steps: further, wanted } = self.choose_moves(update, &census);
        steps.extend(further);
        Plan { steps, wanted }
    }

    fn choose_moves(&self, update: &UpdatePolicy, census: &Census<'_>) -> Plan {
        let Some(stable) = self.fallback() else {
            return if self.record.released { self.roll(update, census) } else { Plan::default() };
        };
        if self.record.is_overdue() || !self.record.released {
            return self.hold(census, stable);
        }
        match self.canaries() {
            Some(count) => self.try_canaries(census, stable, count),
            None => self.roll(update, census),
        }
    }

    /// Replaces old instances within the bounds of the update, and corrects the number of new ones.
    fn roll(&self, update: &UpdatePolicy, census: &Census<'_>) -> Plan {
        let Census { new, old, moving, settled, leaving } = census;
        let size = self.size() as usize;
        let Bounds { min_ready, max_total } = Bounds::of(self.spec, update, size);
        let misplaced = self.misplaced(new).len();
        let mut stop = stops(keys(&new[..new.len().saturating_sub(size).max(misplaced)]), StopCause::Surplus);
        let mut available =
            settled + old.iter().chain(moving).filter(|(_, task)| self.is_available(task)).count();
        stop.extend(stops(self.spare_instances(old, &mut available, min_ready), StopCause::Update));
        if self.lacks_room()
            && stop.is_empty()
            && old.len() + moving.len() > 0
            && update.min_healthy.is_none()
            && *leaving == 0
            && available == new.len() + old.len() + moving.len()
            && available >= size
        {
            // A drain is not the owner's decision, so it never takes the only instance down.
            let moving = moving.iter().filter(|_| size > 1);
            stop.push(PlanStep::MakeRoom { old: keys(old), moving: keys(moving) });
        }
        // A move needs a further instance even if updates have no surge.
        let max_total = if moving.is_empty() { max_total } else { max_total.max(size + 1) };
        let others = old.len() + moving.len() + leaving;
        Plan { steps: stop, wanted: Some(self.missing_instances(new.len(), others, max_total)) }
    }

    /// Returns the instances of the current version that can start beside the `new` ones and the `others`.
    fn missing_instances(&self, new: usize, others: usize, max_total: usize) -> Wanted {
        // Finished instances have no tasks, but count among the idle ones.
        let max_total = max_total + self.count_ended(InstanceEnd::Finished);
        let count = (self.size() as usize).saturating_sub(new).min(max_total.saturating_sub(new + others));
        self.wanted_instances(self.version, count)
    }

    /// Runs some new instances beside a full set of old ones.
    fn try_canaries(&self, census: &Census<'_>, stable: &Arc<JobVersion>, count: usize) -> Plan {
        let size = self.size() as usize;
        // Canaries of a version that was never promoted go first.
        let mut old = census.old.clone();
        old.sort_by_key(|(_, task)| task.template == stable.template);
        let start = if old.len() < size {
            self.wanted_instances(stable, size - old.len())
        } else {
            self.wanted_instances(self.version, count.saturating_sub(census.new.len()))
        };
        Plan { steps: stops_beside(stable, &old[..old.len().saturating_sub(size)]), wanted: Some(start) }
    }

    /// Retains the new instances that serve, and fills up with the stable version.
    fn hold(&self, census: &Census<'_>, stable: &Arc<JobVersion>) -> Plan {
        let size = self.size() as usize;
        let (mut kept, broken): (Vec<Keyed<'_>>, Vec<Keyed<'_>>) =
            census.new.iter().partition(|(_, task)| task.is_serving());
        kept.extend(&census.old);
        kept.sort_by_key(|(_, task)| task.is_serving());
        let stop = stops_beside(stable, broken.iter().chain(&kept[..kept.len().saturating_sub(size)]));
        Plan { steps: stop, wanted: Some(self.wanted_instances(stable, size.saturating_sub(kept.len()))) }
    }

    fn wanted_instances(&self, version: &Arc<JobVersion>, count: usize) -> Wanted {
        // A delayed instance uses its part of the surge, or else a broken update would try one position after another.
        let delayed = self.idle_positions(version.template);
        let count = count.saturating_sub(delayed.len());
        let held = if version.spec.is_exclusive() {
            self.tables.held_positions(self.name, None, |_| true)
        } else {
            self.staying_positions(version.template)
        };
        let size = self.size().min(if version.spec.lifecycle.single { 1 } else { u32::MAX });
        let mut positions = free_positions(size, delayed);
        positions.subtract(&held);
        Wanted { count: count.min(positions.count() as usize), positions, version: version.clone() }
    }

    pub(crate) fn staying_instances(&self) -> u32 {
        let awaited = self.exceptional_attempts().filter(|task| self.is_live(task)).count();
        (self.tables.count_ordinary(self.name, None) + awaited) as u32
    }

    /// Returns the number of tasks that the job should have now.
    pub fn size(&self) -> u32 {
        if let Some(roster) = self.roster {
            return roster.posts().len() as u32;
        }
        self.record.scaled_to.unwrap_or_else(|| self.spec.size())
    }

    /// Reports whether a task is known to serve. Nothing is known while its agent is away, or after a
    /// failover.
    pub(super) fn is_available(&self, task: &Attempt) -> bool {
        task.is_serving() && task.confirmed && self.sites.fleet.is_connected(&task.agent_id)
    }

    /// Reports whether a task has been ready for long enough to replace an old one.
    pub(super) fn is_settled(&self, spec: &JobSpec, task: &Attempt) -> bool {
        self.is_available(task)
            && task.ready_since.is_some_and(|since| {
                spec.service().is_some_and(|service| since + service.update.min_healthy_time.0 <= self.now)
            })
    }

    /// Reports whether an instance needs no replacement of the same version.
    pub(super) fn stays(&self, task: &Attempt) -> bool {
        self.is_live(task) && !self.must_move(task)
    }

    /// Returns the instances on draining agents that can stop: those that have ready replacements. Only if these find no
    /// room does the service shrink, as far as its update policy allows.
    fn finish_moves(&self, update: &UpdatePolicy, census: &Census<'_>) -> Vec<TaskKey> {
        let size = self.size() as usize;
        // The actors of a pool can move to any task that remains.
        let fewest =
            if self.version.is_pool() { size.min(1) } else { Bounds::of(self.spec, update, size).min_ready };
        let needed = if self.lacks_room() { fewest } else { size };
        let needed = needed.saturating_sub(self.count_ended(InstanceEnd::Exhausted));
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
            if remaining >= needed || is_useless(task) {
                *available = remaining;
                spare.push((*key).clone());
            }
        }
        spare
    }

    /// Returns the instances that must stop because their numbers matter, and are beyond the size of the service or
    /// belong to an earlier one in the list. A cancelled drain leaves an instance and its replacement with one number.
    fn misplaced<'t>(&self, tasks: &[Keyed<'t>]) -> BTreeSet<&'t TaskKey> {
        let mut misplaced = BTreeSet::new();
        if self.has_numbered_instances() {
            let mut held = BTreeSet::new();
            for &(key, task) in tasks {
                if task.position >= self.size() || !held.insert(task.position) {
                    misplaced.insert(key);
                }
            }
        }
        misplaced
    }

    fn has_numbered_instances(&self) -> bool {
        self.spec.task.is_stateful()
            || self
                .spec
                .task
                .volumes
                .iter()
                .any(|volume| crate::launch::has_instance_directories(self.spec, volume))
            || self.version.is_pool()
    }

    fn census(&self) -> Census<'_> {
        let JobVersion { spec, template, .. } = &**self.version;
        let present = self.tables.tasks.of(self.name).filter(|(_, task)| !self.is_lost(task));
        let (stopping, live): (Vec<_>, Vec<_>) = present.partition(|(_, task)| task.is_stopping());
        let (moving, live): (Vec<_>, Vec<_>) = live.into_iter().partition(|(_, task)| self.must_move(task));
        let (mut new, mut old): (Vec<_>, Vec<_>) =
            live.into_iter().partition(|(_, task)| task.template == *template);
        let has_surplus = new.len() > self.size() as usize || !self.misplaced(&new).is_empty();
        if !old.is_empty() || has_surplus {
            self.sort_for_stopping(&mut new);
            self.sort_for_stopping(&mut old);
        }
        let finished = self.count_ended(InstanceEnd::Finished);
        Census {
            settled: finished + new.iter().filter(|(_, task)| self.is_settled(spec, task)).count(),
            leaving: stopping
                .iter()
                .filter(|(_, task)| spec.is_exclusive() || task.template != *template || self.must_move(task))
                .count(),
            new,
            old,
            moving,
        }
    }

    /// Orders tasks: misplaced ones, those that do not serve, duplicates of a position, those of the largest group, the
    /// highest positions.
    fn sort_for_stopping(&self, tasks: &mut [Keyed<'_>]) {
        let spec = self.spec;
        let spread =
            spec.placement.constraints.iter().find(|constraint| matches!(constraint.rule, Rule::GroupBy(_)));
        tasks.sort_by_key(|(_, task)| (!task.is_serving(), task.position));
        let mut sizes = BTreeMap::new();
        let mut ranks = BTreeMap::new();
        let mut held = BTreeSet::new();
        let mut duplicates = BTreeSet::new();
        for (key, task) in tasks.iter() {
            // A recovery or a cancelled drain can leave an instance beside its replacement.
            if !held.insert((task.template, task.position)) {
                duplicates.insert(*key);
                ranks.insert(*key, 0);
                continue;
            }
            let group =
                spread.and_then(|constraint| constraint.value(&self.sites.fleet.agent(&task.agent_id)?.info));
            let size = sizes.entry(group).or_insert(0_usize);
            ranks.insert(*key, *size);
            *size += 1;
        }
        let misplaced = self.misplaced(tasks);
        tasks.sort_by_cached_key(|(key, task)| {
            Reverse((
                misplaced.contains(*key),
                !task.is_serving(),
                !self.is_available(task),
                duplicates.contains(*key),
                ranks[key],
                task.position,
            ))
        });
    }

    pub(super) fn progress_of_instances(&self) -> RolloutProgress {
        if self.version.counts_workers() {
            // Some workers may never find room, so a version waits for none of them.
            return RolloutProgress { settled: 0, goal: 0, is_complete: true };
        }
        let settled = self.census().settled;
        let size = self.size() as usize;
        let tasks = self.attempts().count();
        let are_all_settled = tasks + self.count_ended(InstanceEnd::Finished) == settled;
        let is_complete = are_all_settled && settled >= size && tasks <= size;
        RolloutProgress { settled, goal: self.canaries().unwrap_or(size), is_complete }
    }
}
