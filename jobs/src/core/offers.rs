//! The use of offers. None is held: each one is used or declined in the tick after its arrival.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use api::job_file::{JobId, JobKind, Rule};
use protocol::messages::Call;
use protocol::{AgentId, AgentInfo, Filters, FrameworkId, Offer, OfferId, Operation, Resources, Scalar};

use super::batch::retry_key;
use super::frameworks::ReservedAgent;
use super::placement::{Fit, Placement, Placer, Vacancy};
use super::records::VolumeClaim;
use super::{Capacity, Instance, JobVersion, Jobs, Output, TaskKey, VolumeKey};
use crate::launch::{Peers, TaskContext};
use crate::limits::TASKS_PER_TURN;

/// The offers of one agent, and the operations for them.
pub(super) struct AgentOffers {
    pub(super) ids: Vec<OfferId>,
    pub(super) agent_id: AgentId,
    /// The agent, with the offered resources in place of its total.
    pub(super) info: Arc<AgentInfo>,
    /// The address of the agent as `ip:port`.
    address: String,
    pub(super) operations: Vec<Operation>,
}

/// An instance of a job that the offers have room for.
struct PlannedLaunch {
    version: Arc<JobVersion>,
    placement: Placement,
}

/// Merges offers by agent. Agents with a scheduled maintenance come last.
pub(super) fn by_agent(mut offers: Vec<Offer>) -> Vec<AgentOffers> {
    offers.sort_by_key(|offer| (offer.unavailability.is_some(), offer.agent_id.clone()));
    let merge = |offers: &[Offer]| {
        let Offer { agent_id, hostname, address, attributes, domain, .. } = offers[0].clone();
        let resources = offers.iter().map(|offer| &offer.resources).sum();
        AgentOffers {
            ids: offers.iter().map(|offer| offer.id.clone()).collect(),
            agent_id,
            info: Arc::new(AgentInfo { hostname, port: 0, resources, attributes, domain, id: None }),
            address,
            operations: Vec::new(),
        }
    };
    offers.chunk_by(|one, next| one.agent_id == next.agent_id).map(merge).collect()
}

impl AgentOffers {
    pub(super) fn ip(&self) -> &str {
        let (ip, _) = self.address.rsplit_once(':').unwrap_or_default();
        ip.trim_matches(['[', ']'])
    }

    pub(super) fn vacancy(&self) -> Vacancy<'_> {
        Vacancy { agent_id: &self.agent_id, info: &self.info, free: self.info.resources.clone() }
    }
}

impl Jobs {
    pub(super) fn use_offers(&mut self) {
        for id in self.framework_ids() {
            if self.subscriptions[&id].offers.is_empty() {
                continue;
            }
            self.subscription(&id).offered_at = Some(self.now);
            if self.tables.frameworks[&id].gangs {
                self.launch_gang(&id);
            } else {
                self.launch_queue(&id);
            }
        }
    }

    fn launch_queue(&mut self, id: &FrameworkId) {
        let mut offers = by_agent(std::mem::take(&mut self.subscription(id).offers));
        for AgentOffers { agent_id, info, .. } in &offers {
            // An offer can be newer than the list of agents. Constraints need every agent, so the offer
            // stands in for it.
            let capacity = || Capacity {
                info: info.clone(),
                free: info.resources.clone(),
                connected: true,
                deactivated: false,
            };
            self.agents.entry(agent_id.clone()).or_insert_with(capacity);
        }
        let placed = self.place_queue(id, &offers);
        self.subscription(id).must_revive |= placed.len() >= TASKS_PER_TURN;
        for PlannedLaunch { version, placement } in placed {
            self.launch(id, &version, placement, &mut offers, None);
        }
        let filters = Filters::default();
        let mut declined = Vec::new();
        for AgentOffers { ids: offer_ids, mut operations, info, .. } in offers {
            operations.extend(self.destroy_volumes(&info.resources));
            if operations.is_empty() {
                declined.extend(offer_ids);
            } else {
                self.held.push(Output::Call(id.clone(), Call::Accept { offer_ids, operations, filters }));
            }
        }
        if !declined.is_empty() {
            self.held.push(Output::Call(id.clone(), Call::Decline { offer_ids: declined, filters }));
        }
    }

    /// Places the waiting tasks of a framework in the order of their jobs.
    fn place_queue(&self, id: &FrameworkId, offers: &[AgentOffers]) -> Vec<PlannedLaunch> {
        let subscription = &self.subscriptions[id];
        let mut vacancies: Vec<_> = offers.iter().map(AgentOffers::vacancy).collect();
        let mut placed = Vec::new();
        let mut too_large = BTreeSet::new();
        // The reservation takes effect only if the job for which it was made still lacks resources.
        let mut withheld: Option<&ReservedAgent> = None;
        for rank in &subscription.queue {
            let demand = &self.demands[&rank.job];
            let version = &demand.wanted.version;
            if let Some(reserved) = withheld.take_if(|reserved| rank.priority() < reserved.min_priority)
                && let Some(vacancy) = vacancies.iter_mut().find(|one| *one.agent_id == reserved.agent_id)
            {
                vacancy.free = Resources::new();
            }
            let is_large_enough = |vacancy: &Vacancy<'_>| {
                demand.size.iter().all(|one| vacancy.free.scalar(&one.name) >= demand.size.scalar(&one.name))
            };
            let before = placed.len();
            if too_large.contains(&demand.size) || !vacancies.iter().any(is_large_enough) {
                too_large.insert(&demand.size);
            } else if !self.has_uncounted_tasks(&rank.job) {
                let positions = demand.wanted.positions().take(TASKS_PER_TURN - before);
                let mut placer = Placer::new(self, version, self.tasks(&rank.job));
                for placement in placer.place(&mut vacancies, positions) {
                    placed.push(PlannedLaunch { version: version.clone(), placement });
                }
                let is_exhausted = vacancies.iter().all(|vacancy| vacancy.free.cpus() == Scalar::ZERO);
                if placed.len() == TASKS_PER_TURN || is_exhausted {
                    break;
                }
            }
            if placed.len() - before < demand.wanted.count
                && let Some(reserved) = &subscription.reserved
                && reserved.min_priority == rank.priority()
            {
                withheld = Some(reserved);
            }
        }
        placed
    }

    /// Reports whether a job has constraints that count its tasks, and tasks whose agents have not returned
    /// after a failover.
    fn has_uncounted_tasks(&self, name: &JobId) -> bool {
        let counts = |rule: &Rule| matches!(rule, Rule::MaxPer(_) | Rule::Cluster);
        self.current(name).spec.constraints.iter().any(|constraint| counts(&constraint.rule))
            && self
                .tasks(name)
                .any(|task| task.unreachable_since.is_none() && !self.agents.contains_key(&task.agent_id))
    }

    /// Records a new task, and adds its operations to the offers.
    pub(super) fn launch(
        &mut self,
        id: &FrameworkId,
        version: &JobVersion,
        placement: Placement,
        offers: &mut [AgentOffers],
        peers: Option<&Peers>,
    ) {
        let name = &version.spec.name;
        let offers = &mut offers[placement.vacancy];
        let position = placement.position;
        let Fit { mut parts, ports, volumes } = placement.fit;
        if let Some(plan) = volumes {
            parts[0] += plan.volumes;
            offers.operations.extend(plan.operations);
            self.claim_volumes(version, position, plan.claim_id, offers);
        }
        let job = self.tables.jobs.edit(name);
        job.launched += 1;
        let key = TaskKey { job: name.clone(), serial: job.launched };
        let task_id =
            format!("{}.{}.{}-{}", name.task_id_prefix(), version.spec.index(position), job.tag, key.serial);
        let task = Instance {
            host: offers.info.hostname.clone(),
            ip: offers.ip().to_owned(),
            agent_address: Some(offers.address.clone()),
            ports,
            position,
            launched_at: self.now,
            ..Instance::new(task_id.into(), id.clone(), offers.agent_id.clone(), version)
        };
        let attempt = job.retries.get(&retry_key(&version.spec, position)).map_or(0, |retry| retry.failures);
        offers.operations.push(TaskContext { version, task: &task, attempt, peers }.operation(parts));
        self.task_keys.insert(task.id.clone(), key.clone());
        self.tables.tasks.insert(key.clone(), task);
        self.touch_task(&key);
        // Placements derive their ports from the generator without advancing it. The next one must choose
        // others.
        self.random.next_u64();
        if let Some(demand) = self.demands.get_mut(name) {
            demand.since = self.now;
        }
        // The task may have evened out groups, so that declined agents are useful again.
        self.subscription(id).must_revive |= !version.spec.constraints.is_empty();
        self.stale.insert(name.clone());
    }

    /// Binds an instance to the agent on which its volumes are created, unless it is bound already.
    fn claim_volumes(&mut self, version: &JobVersion, position: u32, id: String, offers: &AgentOffers) {
        let key = VolumeKey::of_instance(&version.spec.name, position);
        if self.tables.volumes.contains_key(&key) {
            return;
        }
        let claim = VolumeClaim {
            id,
            agent_id: offers.agent_id.clone(),
            host: offers.info.hostname.clone(),
            tenant: version.tenant(),
            created: false,
            released_at: None,
        };
        self.tables.volumes.insert(key, claim);
    }

    /// Chooses an agent on which the first waiting job fits once the framework's batch tasks there have
    /// ended. Needed only if jobs with a lower priority wait too.
    pub(super) fn agent_to_reserve(&self, id: &FrameworkId) -> Option<ReservedAgent> {
        let queue = &self.subscriptions[id].queue;
        let first = queue.first()?;
        if queue.last()?.priority() == first.priority() {
            return None;
        }
        let mut ending: BTreeMap<&AgentId, Resources> = BTreeMap::new();
        for (key, task) in self.tables.tasks.iter() {
            if task.framework_id == *id && self.current(&key.job).spec.kind() == JobKind::Batch {
                *ending.entry(&task.agent_id).or_default() += self.resources_of(key);
            }
        }
        let wanted = &self.demands[&first.job].wanted;
        let placer = Placer::new(self, &wanted.version, self.tasks(&first.job));
        let position = wanted.positions().next()?;
        for mut vacancy in self.vacancies() {
            vacancy.free += ending.remove(vacancy.agent_id).unwrap_or_default();
            if placer.fit(&vacancy, position).is_ok() {
                return Some(ReservedAgent {
                    agent_id: vacancy.agent_id.clone(),
                    min_priority: first.priority(),
                });
            }
        }
        None
    }

    /// Returns an old task in whose place a new one fits, if the new one fits nowhere else.
    pub(super) fn blocker<'a>(
        &self,
        name: &JobId,
        old: impl Iterator<Item = &'a TaskKey>,
    ) -> Option<TaskKey> {
        /// Maximum number of tasks that one review tries.
        const CANDIDATES: usize = 100;
        let version = self.current(name);
        let mut old = old.take(CANDIDATES).peekable();
        old.peek()?;
        let placer = Placer::new(self, version, self.tasks(name));
        let vacancies = self.vacancies();
        if vacancies.iter().any(|vacancy| placer.fit(vacancy, 0).is_ok()) {
            return None;
        }
        old.find_map(|key| {
            let task = &self.tables.tasks[key];
            let mut vacancy = vacancies.iter().find(|vacancy| *vacancy.agent_id == task.agent_id)?.clone();
            vacancy.free += self.resources_of(key);
            let others = self.tasks(name).filter(|other| other.id != task.id);
            Placer::new(self, version, others).fit(&vacancy, 0).is_ok().then(|| key.clone())
        })
    }
}
