//! The effects that a submission would have.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use api::job_file::{JobId, JobKind};
use api::jobs::JobPlan;
use protocol::{AgentId, Resources};

use super::handles::QueueView;
use super::quotas::Allowance;
use super::search::HostSearch;
use super::waiting::Demand;
use crate::answers::Wait;
use crate::fleet::{BookingKey, Host, HostOrder, Obstacle};
use crate::limits::MAX_PASS_STEPS;
use crate::placement::{Placer, counts_tasks};
use crate::store::{Attempt, JobVersion, TaskKey, Wanted, free_positions, max_active};

/// The cluster after the tasks that a new version replaces have ended, with the new tasks that are placed so far.
#[derive(Default)]
struct DryRun<'a> {
    kept: Vec<&'a Attempt>,
    /// Number of replaced tasks.
    stopped: usize,
    /// The free resources of the agents on which they differ from the present ones.
    free: BTreeMap<&'a AgentId, Resources>,
    /// Number of new tasks by agent.
    placed: BTreeMap<AgentId, usize>,
}

impl<'a> DryRun<'a> {
    fn new(
        view: &'a QueueView<'a>,
        version: &JobVersion,
        size: u32,
        free: BTreeMap<&'a AgentId, Resources>,
    ) -> Self {
        let mut run = Self { free, ..Self::default() };
        for (key, task) in view.tables.tasks.of(&version.spec.name).filter(|(_, task)| !task.is_stopping()) {
            if task.template == version.template && run.kept.len() < size as usize {
                run.kept.push(task);
                continue;
            }
            run.stopped += 1;
            if let Some(host) = view.fleet.get(&task.agent_id).filter(|host| host.is_usable) {
                *run.free.entry(&host.id).or_insert_with(|| host.free.clone()) += view.resources_of(key);
            }
        }
        run
    }

    fn remaining_on(&self, host: &'a Host) -> &Resources {
        self.free.get(&host.id).unwrap_or(&host.free)
    }

    fn next_copy(&self, host: &Host) -> u64 {
        self.placed.get(&host.id).map_or(1, |count| *count as u64 + 1)
    }

    /// Returns enough agents for all tasks, the best first.
    fn candidates(&self, view: &'a QueueView<'a>, demand: &Demand) -> VecDeque<&'a Host> {
        let alone = Placer::new(&view.sites, demand.version(), []);
        let count = if counts_tasks(&demand.version().spec) {
            usize::MAX
        } else {
            demand.wanted.count + self.free.len() + self.kept.len()
        };
        let searches =
            HostSearch::new(view, demand, &alone).each_instance().flat_map(HostSearch::by_preference);
        let open = searches.flat_map(|search| search.open_hosts().take(count)).map(|host| &host.id);
        let mut seen = BTreeSet::new();
        let ids = open.chain(self.free.keys().copied()).filter(|id| seen.insert(*id));
        ids.filter_map(|id| view.fleet.get(id)).collect()
    }

    /// Places one task on the first of the agents that can take it. Full agents leave the list.
    fn place(&mut self, search: HostSearch<'_>, hosts: &mut VecDeque<&'a Host>) -> Option<&'a Host> {
        for untried in (1..=hosts.len()).rev() {
            search.fleet().count_steps(1);
            // At most one agent is crowded. It stays next in line, and is the last choice.
            if untried > 1 && search.is_crowded(hosts[0]) {
                hosts.swap(0, 1);
            }
            let host = hosts.pop_front()?;
            match search.placer.fit(&search.view.sites, host, self.remaining_on(host), search.position) {
                Ok(mut fit)
                    if search.can_use(host, || self.remaining_on(host).clone())
                        && search.reserve_allows(host, self.remaining_on(host))
                        && search.hindrance(host, self.next_copy(host)).is_none() =>
                {
                    search.take_whole_agent(host, &mut fit);
                    self.free.insert(&host.id, fit.rest);
                    *self.placed.entry(host.id.clone()).or_default() += 1;
                    return Some(host);
                }
                Err(Obstacle::Constraint(_) | Obstacle::Volume(_) | Obstacle::DiskZone) => {
                    hosts.push_back(host)
                }
                Ok(_) | Err(_) => {}
            }
        }
        None
    }

    /// Places tasks until one does not fit, and returns the reason for that.
    fn place_all(&mut self, view: &'a QueueView<'a>, demand: &Demand, last_step: u64) -> Option<Wait> {
        let mut placer = Placer::new(&view.sites, demand.version(), self.kept.iter().copied());
        let search = HostSearch::new(view, demand, &placer);
        if let Some(wait) =
            view.explain_subscription(&demand.standing().role).or_else(|| search.explain_impossible())
        {
            return Some(wait);
        }
        if demand.shape().members > 1 {
            let Some(members) = search.place().filter(|_| search.explain_limits(1).is_none()) else {
                return Some(search.explain());
            };
            self.placed.extend(members.into_iter().map(|member| (member.agent_id, 1)));
            return None;
        }
        let mut hosts = self.candidates(view, demand);
        for (position, count) in demand.wanted.positions().zip(1_u64..) {
            let search = HostSearch::new(view, demand, &placer).at_position(position);
            if view.fleet.steps() > last_step {
                let message = "has too many tasks with constraints to place all of them in a plan";
                return Some(Wait::new(api::jobs::WaitReason::Resources, message));
            }
            if let Some(wait) = search.explain_limits(count.saturating_sub(self.stopped as u64)) {
                return Some(wait);
            }
            let mut found = self.place(search, &mut hosts);
            if found.is_none() && placer.has_groups() {
                placer.close_groups_without(hosts.make_contiguous());
                found = self.place(HostSearch::new(view, demand, &placer).at_position(position), &mut hosts);
            }
            let Some(host) = found else {
                return Some(self.explain(HostSearch::new(view, demand, &placer).at_position(position)));
            };
            if demand.version().spec.gang().is_none() {
                placer.count(host, true);
            }
            if demand.spreads() {
                hosts.push_back(host);
            } else {
                hosts.push_front(host);
            }
        }
        None
    }

    fn explain(&self, search: HostSearch<'_>) -> Wait {
        let of_host = |host: &Host| {
            let busy = search.explain_busy(host, self.free.get(&host.id).unwrap_or(&host.free));
            busy.or_else(|| {
                Some(search.describe_hindrance(host, &search.hindrance(host, self.next_copy(host))?))
            })
        };
        let after_others = search.suitable_hosts().find_map(of_host).filter(|_| !self.free.is_empty());
        after_others.unwrap_or_else(|| search.explain())
    }
}

impl QueueView<'_> {
    /// Returns the number of visits of agents at which the plans of a request that starts now end.
    pub(crate) fn last_step_of_plans(&self) -> u64 {
        self.fleet.steps() + MAX_PASS_STEPS
    }

    /// Plans `size` tasks of a version on the resources that earlier plans have left. `unmet` is its open dependency.
    pub(crate) fn plan_version<'a>(
        &'a self,
        version: &Arc<JobVersion>,
        size: u32,
        unmet: Option<Wait>,
        free: &mut BTreeMap<&'a AgentId, Resources>,
        last_step: u64,
    ) -> JobPlan {
        let spec = &version.spec;
        let name = &spec.name;
        let exists = self.tables.is_active(name);
        let mut run = DryRun::new(self, version, size, std::mem::take(free));
        let is_running_batch = exists && spec.kind() == JobKind::Batch;
        let done = if is_running_batch { self.tables.jobs[name].tally.done.count() as usize } else { 0 };

        let start = (size as usize).saturating_sub(run.kept.len() + done);
        let count = start.min(max_active(spec).saturating_sub(run.kept.len()));
        let positions = free_positions(size, run.kept.iter().map(|task| task.position));
        let demand = self.new_demand(Wanted { version: version.clone(), positions, count }, spec);

        let mut wait = if count > 0 { run.place_all(self, &demand, last_step) } else { None };
        let mut queue = None;
        if run.placed.is_empty() {
            wait = wait.map(|wait| {
                self.with_place(wait, &demand, || {
                    queue = self.place_of_further(&demand);
                    queue
                })
            });
        }
        let wait = wait.or_else(|| unmet.filter(|_| !exists && spec.application.is_none()));
        let mut placements = BTreeMap::new();
        for (agent_id, count) in &run.placed {
            *placements.entry(self.fleet.visit(agent_id).info().hostname.clone()).or_default() += count;
        }
        let missing_feature = self.sites.explain_missing_feature(spec);
        if missing_feature.is_some() {
            placements.clear();
        }
        let problem = missing_feature.or(wait.map(|wait| wait.message));
        *free = run.free;
        JobPlan {
            name: name.clone(),
            exists,
            changes: if exists { spec.changes_since(&self.tables.current(name).spec) } else { Vec::new() },
            keep: run.kept.len(),
            stop: run.stopped,
            start,
            placements,
            queue,
            fits: problem.is_none(),
            message: problem.unwrap_or_default(),
        }
    }

    /// Returns an old task of a service without which a waiting one could start, if the waiting one cannot otherwise.
    pub(crate) fn blocker<'a>(
        &self,
        name: &JobId,
        old: impl Iterator<Item = &'a TaskKey>,
    ) -> Option<TaskKey> {
        /// Maximum number of tasks that one review tries.
        const CANDIDATES: usize = 100;
        let mut old = old.take(CANDIDATES).peekable();
        old.peek()?;
        let demand = self.queue.demands.get(name)?;
        let has_room = |placer: &Placer| {
            let search = HostSearch::new(self, demand, placer);
            search.hosts(HostOrder::Pack).any(|host| search.has_room(host))
        };
        let mut reached = self.allowances(&demand.group);
        reached.retain(|limit| !limit.is_headroom() && limit.missing_for(1) > 0);
        let fits_beside = has_room(&Placer::beside_active_tasks(&self.sites, demand.version()));
        if self.queue.plan.is_preempting(&demand.group) || (fits_beside && reached.is_empty()) {
            return None;
        }
        let is_blocker = |key: &&TaskKey| {
            let task = &self.tables.tasks[*key];
            let booking = &self.queue.bookings[&BookingKey::Task((*key).clone())];
            let frees_limit = |limit: &Allowance| {
                booking.standing.scopes.contains(&limit.key.scope)
                    && limit.key.counted.amount_of(booking) >= limit.missing_for(1)
            };
            let others = self.tables.tasks(name).filter(|other| other.id != task.id);
            let placer = Placer::new(&self.sites, demand.version(), others);
            let fits_in_place = self.fleet.get(&task.agent_id).is_some_and(|host| {
                host.is_usable
                    && placer.fit(&self.sites, host, &(host.free.clone() + self.resources_of(key)), 0).is_ok()
            });
            reached.iter().all(frees_limit) && (fits_in_place || has_room(&placer))
        };
        old.find(is_blocker).cloned()
    }
}
