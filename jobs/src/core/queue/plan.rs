//! The effects that a submission would have.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use api::job_file::{JobId, JobKind};
use api::jobs::JobPlan;
use protocol::{AgentId, Resources};

use super::bookings::BookingKey;
use super::bookings::Tenure;
use super::fleet::{Host, HostOrder};
use super::placement::{Obstacle, Placer, counts_tasks};
use super::quotas::{Allowance, Counted};
use super::search::HostSearch;
use super::waiting::Demand;
use crate::core::batch::max_active;
use crate::core::review::{Wanted, free_positions};
use crate::core::{Instance, JobVersion, Jobs, Refusal, Submission, TaskKey, Wait};
use crate::limits::MAX_PASS_STEPS;

/// The cluster after the tasks that a new version replaces have ended, with the new tasks that are placed so far.
#[derive(Default)]
struct DryRun<'a> {
    kept: Vec<&'a Instance>,
    /// Number of replaced tasks.
    stopped: usize,
    /// The free resources of the agents on which they differ from the present ones.
    free: BTreeMap<&'a AgentId, Resources>,
    /// Number of new tasks by agent.
    placed: BTreeMap<AgentId, usize>,
}

impl<'a> DryRun<'a> {
    fn new(jobs: &'a Jobs, version: &JobVersion, free: BTreeMap<&'a AgentId, Resources>) -> Self {
        let size = jobs.planned_size(version);
        let mut run = Self { free, ..Self::default() };
        for (key, task) in jobs.tables.tasks.of(&version.spec.name).filter(|(_, task)| task.kill_at.is_none())
        {
            if task.template == version.template && run.kept.len() < size as usize {
                run.kept.push(task);
                continue;
            }
            run.stopped += 1;
            if let Some(host) = jobs.queue.fleet.get(&task.agent_id).filter(|host| host.is_usable) {
                *run.free.entry(&host.id).or_insert_with(|| host.free.clone()) += jobs.resources_of(key);
            }
        }
        run
    }

    fn free_on(&self, host: &'a Host) -> &Resources {
        self.free.get(&host.id).unwrap_or(&host.free)
    }

    fn next_copy(&self, host: &Host) -> u64 {
        self.placed.get(&host.id).map_or(1, |count| *count as u64 + 1)
    }

    /// Returns enough agents for all tasks, the best first.
    fn candidates(&self, jobs: &'a Jobs, demand: &Demand) -> VecDeque<&'a Host> {
        let alone = Placer::new(jobs, demand.version(), []);
        let count = if counts_tasks(&demand.version().spec) {
            usize::MAX
        } else {
            demand.wanted.count + self.free.len() + self.kept.len()
        };
        let searches =
            HostSearch::new(jobs, demand, &alone).each_instance().flat_map(HostSearch::by_preference);
        let open = searches.flat_map(|search| search.open_hosts().take(count)).map(|host| &host.id);
        let mut seen = BTreeSet::new();
        let ids = open.chain(self.free.keys().copied()).filter(|id| seen.insert(*id));
        ids.filter_map(|id| jobs.queue.fleet.get(id)).collect()
    }

    /// Places one task on the first of the agents that can take it. Full agents leave the list.
    fn place(&mut self, search: HostSearch<'_>, hosts: &mut VecDeque<&'a Host>) -> Option<&'a Host> {
        for _ in 0..hosts.len() {
            search.fleet().count_steps(1);
            let host = hosts.pop_front()?;
            match search.placer.fit(search.jobs, host, self.free_on(host), search.position) {
                Ok(mut fit)
                    if search.can_use(host, || self.free_on(host).clone())
                        && search.hindrance(host, self.next_copy(host)).is_none() =>
                {
                    search.take_whole_agent(&mut fit);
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
    fn place_all(&mut self, jobs: &'a Jobs, demand: &Demand) -> Option<Wait> {
        let mut placer = Placer::new(jobs, demand.version(), self.kept.iter().copied());
        let search = HostSearch::new(jobs, demand, &placer);
        if let Some(wait) =
            jobs.explain_subscription(&demand.standing().role).or_else(|| search.explain_impossible())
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
        let mut hosts = self.candidates(jobs, demand);
        let last_step = jobs.queue.fleet.steps() + MAX_PASS_STEPS;
        for (position, count) in demand.wanted.positions().zip(1_u64..) {
            let search = HostSearch::new(jobs, demand, &placer).at_position(position);
            if jobs.queue.fleet.steps() > last_step {
                let message = "has too many tasks with constraints to place all of them in a plan";
                return Some(Wait::new(api::jobs::WaitReason::Resources, message));
            }
            if let Some(wait) = search.explain_limits(count.saturating_sub(self.stopped as u64)) {
                return Some(wait);
            }
            let Some(host) = self.place(search, &mut hosts) else { return Some(self.explain(search)) };
            if demand.version().spec.nodes.is_none() {
                placer.count(host, true);
            }
            if demand.tenure == Tenure::Endless {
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

impl Jobs {
    fn planned_size(&self, version: &JobVersion) -> u32 {
        if version.spec.every_agent {
            return self.matching_agents(&version.spec).len() as u32;
        }
        self.inherited_size(version).unwrap_or_else(|| version.spec.size())
    }

    /// Returns what a submission would change, where its tasks would run once the replaced ones have ended, and when
    /// it would start.
    ///
    /// # Errors
    /// The submission would be refused.
    pub fn plan(&self, submission: Submission) -> Result<JobPlan, Refusal> {
        Ok(self.plan_together(self.check_submissions(vec![submission])?).remove(0))
    }

    /// Returns the plans of admitted versions. Each one gets the resources that the earlier ones leave.
    pub(in crate::core) fn plan_together(&self, versions: Vec<JobVersion>) -> Vec<JobPlan> {
        let mut free = BTreeMap::new();
        versions.into_iter().map(|version| self.plan_version(&Arc::new(version), &mut free)).collect()
    }

    fn plan_version<'a>(
        &'a self,
        version: &Arc<JobVersion>,
        free: &mut BTreeMap<&'a AgentId, Resources>,
    ) -> JobPlan {
        let spec = &version.spec;
        let name = &spec.name;
        let exists = self.is_active(name);
        let mut run = DryRun::new(self, version, std::mem::take(free));
        let is_running_batch = exists && spec.kind() == JobKind::Batch;
        let done = if is_running_batch { self.tables.jobs[name].tally.done.count() as usize } else { 0 };
        let size = self.planned_size(version);
        let start = (size as usize).saturating_sub(run.kept.len() + done);
        let count = start.min(max_active(spec).saturating_sub(run.kept.len()));
        let positions = free_positions(size, run.kept.iter().map(|task| task.position));
        let demand = self.new_demand(Wanted { version: version.clone(), positions, count }, spec);

        let mut wait = if count > 0 { run.place_all(self, &demand) } else { None };
        let mut queue = None;
        if run.placed.is_empty() {
            wait = wait
                .map(|wait| self.with_place(wait, &demand, || *queue.insert(self.place_of_further(&demand))));
        }
        let wait = wait.or_else(|| {
            self.explain_unmet_dependency(spec).filter(|_| !exists && spec.application.is_none())
        });
        let mut placements = BTreeMap::new();
        for (agent_id, count) in &run.placed {
            *placements.entry(self.queue.fleet.visit(agent_id).info().hostname.clone()).or_default() += count;
        }
        let missing_feature = self.explain_missing_feature(spec);
        if missing_feature.is_some() {
            placements.clear();
        }
        let problem = missing_feature.or(wait.map(|wait| wait.message));
        *free = run.free;
        JobPlan {
            name: name.clone(),
            exists,
            changes: if exists { spec.changes_since(&self.current(name).spec) } else { Vec::new() },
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
    pub(in crate::core) fn blocker<'a>(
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
        let fits_beside = has_room(&Placer::new(self, demand.version(), self.tasks(name)));
        if self.queue.plan.is_preempting(&demand.group) || (fits_beside && reached.is_empty()) {
            return None;
        }
        let is_blocker = |key: &&TaskKey| {
            let task = &self.tables.tasks[*key];
            let booking = &self.queue.bookings[&BookingKey::Task((*key).clone())];
            let frees_limit = |limit: &Allowance| {
                let Counted::Resource(name) = &limit.key.counted else { return false };
                booking.standing.scopes.contains(&limit.key.scope)
                    && booking.size.scalar(name).millis() >= limit.missing_for(1)
            };
            let others = self.tasks(name).filter(|other| other.id != task.id);
            let placer = Placer::new(self, demand.version(), others);
            let fits_in_place = self.queue.fleet.get(&task.agent_id).is_some_and(|host| {
                host.is_usable
                    && placer.fit(self, host, &(host.free.clone() + self.resources_of(key)), 0).is_ok()
            });
            reached.iter().all(frees_limit) && (fits_in_place || has_room(&placer))
        };
        old.find(is_blocker).cloned()
    }
}
