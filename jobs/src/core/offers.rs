//! The use of offers. None is held: each one is used or declined in the tick after its arrival.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use protocol::messages::Call;
use protocol::{
    AgentId, AgentInfo, Filters, FrameworkId, Offer, OfferId, Operation, Resources, Scalar, TaskState,
};

use super::placement::{Fit, Placer, Vacancy};
use super::records::VolumeClaim;
use super::{Capacity, Instance, JobVersion, Jobs, Output, job_of, key};
use crate::launch::{self, Peers, TaskContext};
use crate::limits::TASKS_PER_TURN;
use crate::spec::{JobKind, Rule};

/// The offers of one agent, and the operations for them.
pub(super) struct AgentOffers {
    pub(super) ids: Vec<OfferId>,
    pub(super) agent_id: AgentId,
    /// The agent, with the offered resources in place of its total.
    pub(super) info: Arc<AgentInfo>,
    pub(super) ip: String,
    pub(super) operations: Vec<Operation>,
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
            ip: address.rsplit_once(':').map_or("", |(ip, _)| ip).trim_matches(['[', ']']).to_owned(),
            operations: Vec::new(),
        }
    };
    offers.chunk_by(|one, next| one.agent_id == next.agent_id).map(merge).collect()
}

impl AgentOffers {
    pub(super) fn vacancy(&self) -> Vacancy<'_> {
        Vacancy { agent_id: &self.agent_id, info: &self.info, free: self.info.resources.clone() }
    }
}

impl Jobs {
    pub(super) fn use_offers(&mut self) {
        let offered = self.subscriptions.iter().filter(|(_, subscription)| !subscription.offers.is_empty());
        for id in offered.map(|(id, _)| id.clone()).collect::<Vec<_>>() {
            self.subscription(&id).offered_at = Some(self.now);
            if self.tables.frameworks[id.as_str()].gangs {
                self.launch_gang(&id)
            } else {
                self.launch_queue(&id)
            }
        }
    }

    fn launch_queue(&mut self, id: &FrameworkId) {
        let mut offers = by_agent(std::mem::take(&mut self.subscription(id).offers));
        for AgentOffers { agent_id, info, .. } in &offers {
            // An offer can be newer than the list of agents.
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
        for (version, (position, index, fit)) in placed {
            self.launch(id, &version, position, fit, &mut offers[index], None);
        }
        let (mut declined, filters) = (Vec::new(), Filters::default());
        for AgentOffers { ids: offer_ids, mut operations, info, .. } in offers {
            operations.extend(self.destroy_volumes(&info.resources));
            match operations.is_empty() {
                true => declined.extend(offer_ids),
                false => {
                    self.held.push(Output::Call(id.clone(), Call::Accept { offer_ids, operations, filters }))
                }
            }
        }
        if !declined.is_empty() {
            self.held.push(Output::Call(id.clone(), Call::Decline { offer_ids: declined, filters }));
        }
    }

    /// Places the waiting tasks of a framework in the order of their jobs.
    fn place_queue(
        &self,
        id: &FrameworkId,
        offers: &[AgentOffers],
    ) -> Vec<(Arc<JobVersion>, (u32, usize, Fit))> {
        let subscription = &self.subscriptions[id];
        let mut vacancies: Vec<_> = offers.iter().map(AgentOffers::vacancy).collect();
        let (mut placed, mut too_large) = (Vec::new(), BTreeSet::new());
        let mut reserved = None;
        for (priority, _, name) in &subscription.queue {
            let (demand, version) = (&self.demands[name], &self.demands[name].wanted.version);
            if let Some((agent_id, _)) = reserved.take_if(|(_, min): &mut (AgentId, i32)| priority.0 < *min) {
                vacancies
                    .iter_mut()
                    .filter(|vacancy| *vacancy.agent_id == agent_id)
                    .for_each(|vacancy| vacancy.free = Resources::new());
            }
            let is_large_enough = |vacancy: &Vacancy<'_>| {
                demand.size.iter().all(|one| vacancy.free.scalar(&one.name) >= demand.size.scalar(&one.name))
            };
            let before = placed.len();
            if too_large.contains(&demand.size) || !vacancies.iter().any(is_large_enough) {
                too_large.insert(&demand.size);
            } else if !self.has_uncounted_tasks(name) {
                let positions = demand.wanted.positions().take(TASKS_PER_TURN - before);
                let fits = Placer::new(self, version, self.tasks(name)).place(&mut vacancies, positions);
                placed.extend(fits.into_iter().map(|fit| (version.clone(), fit)));
                if placed.len() == TASKS_PER_TURN
                    || vacancies.iter().all(|vacancy| vacancy.free.cpus() == Scalar::ZERO)
                {
                    break;
                }
            }
            if placed.len() - before < demand.wanted.count
                && subscription.reserved.as_ref().is_some_and(|(_, min)| *min == priority.0)
            {
                reserved.clone_from(&subscription.reserved);
            }
        }
        placed
    }

    /// Reports whether a job has constraints that count its tasks, and tasks whose agents have not returned after a failover.
    fn has_uncounted_tasks(&self, name: &str) -> bool {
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
        position: u32,
        fit: Fit,
        offers: &mut AgentOffers,
        peers: Option<&Peers>,
    ) {
        let (name, Fit { mut parts, ports, volumes }) = (&version.spec.name, fit);
        let (agent_id, host) = (offers.agent_id.clone(), offers.info.hostname.clone());
        if let Some(plan) = volumes {
            parts[0] += plan.volumes;
            offers.operations.extend(plan.operations);
            if !self.tables.volumes.contains_key(&key(name, position.into())) {
                let claim = VolumeClaim {
                    id: plan.claim_id,
                    agent_id: agent_id.clone(),
                    host: host.clone(),
                    tenant: version.tenant(),
                    created: false,
                    released_at: None,
                };
                self.tables.volumes.insert(key(name, position.into()), claim);
            }
        }
        let job = self.tables.jobs.edit(name);
        job.launched += 1;
        let task_id = format!(
            "{}.{}.{}-{}",
            crate::launch::task_id_start(name),
            version.spec.index(position),
            job.tag,
            job.launched
        );
        let task = Instance {
            host,
            ip: offers.ip.clone(),
            ports,
            position,
            launched_at: self.now,
            ..Instance::new(task_id.into(), id.clone(), agent_id, version)
        };
        let attempt = job
            .retries
            .get(&if peers.is_some() { 0 } else { position.into() })
            .map_or(0, |retry| retry.failures);
        let task_key = key(name, job.launched);
        let operation = launch::operation(&TaskContext { version, task: &task, attempt, peers }, parts);
        self.task_keys.insert(task.id.clone(), task_key.clone());
        self.tables.tasks.insert(task_key.clone(), task);
        match operation {
            Ok(operation) => offers.operations.push(operation),
            Err(reason) => {
                let task = self.tables.tasks.edit(&task_key);
                (task.state, task.message) = (TaskState::Error, reason);
                self.end_task(&task_key, None);
            }
        }
        // The next placement chooses other ports.
        self.random.next_u64();
        if let Some(demand) = self.demands.get_mut(name) {
            demand.since = self.now;
        }
        // The task may have evened out groups, so that declined agents are useful again.
        self.subscription(id).must_revive |= !version.spec.constraints.is_empty();
        self.stale.insert(name.clone());
    }

    /// Chooses an agent on which the first waiting job fits once the framework's batch tasks there have ended. Needed only if jobs with a
    /// lower priority wait too.
    pub(super) fn agent_to_reserve(&self, id: &FrameworkId) -> Option<(AgentId, i32)> {
        let queue = &self.subscriptions[id].queue;
        let (priority, _, name) =
            queue.first().filter(|first| queue.last().is_some_and(|last| last.0 != first.0))?;
        let mut ending: BTreeMap<&AgentId, Resources> = BTreeMap::new();
        for (key, task) in self.tables.tasks.iter() {
            if task.framework_id == *id && self.current(job_of(key)).spec.kind() == JobKind::Batch {
                *ending.entry(&task.agent_id).or_default() += self.resources_of(key);
            }
        }
        let wanted = &self.demands[name].wanted;
        let (placer, position) =
            (Placer::new(self, &wanted.version, self.tasks(name)), wanted.positions().next()?);
        self.vacancies().into_iter().find_map(|mut vacancy| {
            vacancy.free += ending.remove(vacancy.agent_id).unwrap_or_default();
            placer.fit(&vacancy, position).is_ok().then(|| (vacancy.agent_id.clone(), priority.0))
        })
    }

    /// Returns an old task in whose place a new one fits, if the new one fits nowhere else.
    pub(super) fn blocker<'a>(&self, name: &str, old: impl Iterator<Item = &'a String>) -> Option<String> {
        /// Maximum number of tasks that one review tries.
        const CANDIDATES: usize = 100;
        let (version, mut old) = (self.current(name), old.take(CANDIDATES).peekable());
        old.peek()?;
        let (placer, vacancies) = (Placer::new(self, version, self.tasks(name)), self.vacancies());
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
