//! The use of offers. None is held: each one is used or declined in the tick after its arrival.

use std::collections::BTreeMap;
use std::sync::Arc;

use api::job_file::{JobId, JobKind, Rule};
use protocol::messages::Call;
use protocol::{AgentId, AgentInfo, Filters, Offer, OfferId, Operation, Resources, Role};

use super::batch::retry_key;
use super::lanes::{LaneId, LaneKind, ReservedAgent};
use super::placement::{Fit, Placement, Placer, Vacancy};
use super::records::{Reserver, VolumeClaim};
use super::sharing::PlannedLaunch;
use super::{Capacity, Instance, JobVersion, Jobs, Output, TaskKey, VolumeKey};
use crate::launch::{Peers, TaskContext};
use crate::limits::{LAUNCH_BYTES_PER_TURN, TASKS_PER_TURN};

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
        let mut groups: BTreeMap<(Role, LaneKind), Vec<Offer>> = BTreeMap::new();
        for offer in std::mem::take(&mut self.subscription.offers) {
            let kind = if offer.id.is_for_gang() { LaneKind::Gangs } else { LaneKind::Tasks };
            groups.entry((offer.role.clone(), kind)).or_default().push(offer);
        }
        for ((role, kind), offers) in groups {
            // The master rescinds the offers of a role that the framework has left.
            let Some(state) = self.subscription.roles.get_mut(&role) else { continue };
            state.offered_at = Some(self.now);
            match kind {
                LaneKind::Gangs => self.launch_gang(&role, offers),
                LaneKind::Tasks => self.launch_tasks(&role, by_agent(offers)),
            }
        }
    }

    fn launch_tasks(&mut self, role: &Role, mut offers: Vec<AgentOffers>) {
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
        let placed = self.place_lanes(role, offers.iter().map(AgentOffers::vacancy).collect());
        let bytes: u64 = placed.iter().map(|launch| self.launch_bytes(&launch.version)).sum();
        if placed.len() >= TASKS_PER_TURN || bytes >= LAUNCH_BYTES_PER_TURN {
            self.want_offers(role, LaneKind::Tasks);
        }
        for PlannedLaunch { version, placement } in placed {
            self.launch(&version, placement, &mut offers, None);
        }
        let filters = Filters::default();
        let mut declined = Vec::new();
        for AgentOffers { ids: offer_ids, mut operations, info, .. } in offers {
            operations.extend(self.destroy_volumes(&info.resources));
            if operations.is_empty() {
                declined.extend(offer_ids);
            } else {
                self.held.push(Output::Call(Call::Accept { offer_ids, operations, filters }));
            }
        }
        if !declined.is_empty() {
            self.held.push(Output::Call(Call::Decline { offer_ids: declined, filters }));
        }
    }

    /// Reports whether a job has constraints that count its tasks, and tasks whose agents have not returned
    /// after a failover.
    pub(super) fn has_uncounted_tasks(&self, name: &JobId) -> bool {
        let counts = |rule: &Rule| matches!(rule, Rule::MaxPer(_) | Rule::Cluster);
        self.current(name).spec.constraints.iter().any(|constraint| counts(&constraint.rule))
            && self
                .tasks(name)
                .any(|task| task.unreachable_since.is_none() && !self.agents.contains_key(&task.agent_id))
    }

    /// Records a new task, and adds its operations to the offers.
    pub(super) fn launch(
        &mut self,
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
        let framework_id = self.subscription.id.clone().expect("offers must belong to a framework");
        let task = Instance {
            host: offers.info.hostname.clone(),
            ip: offers.ip().to_owned(),
            agent_address: Some(offers.address.clone()),
            ports,
            position,
            launched_at: self.now,
            ..Instance::new(task_id.into(), framework_id, offers.agent_id.clone(), version)
        };
        let attempt = job.retries.get(&retry_key(&version.spec, position)).map_or(0, |retry| retry.failures);
        offers.operations.push(TaskContext { version, task: &task, attempt, peers }.operation(parts));
        self.task_keys.insert(task.id.clone(), key.clone());
        self.tables.tasks.insert(key.clone(), task);
        self.lanes.add_task(version);
        self.touch_task(&key);
        // Placements derive their ports from the generator without advancing it. The next one must choose
        // others.
        self.random.next_u64();
        if let Some(demand) = self.demands.get_mut(name) {
            demand.since = self.now;
        }
        // The task may have evened out groups, so that declined agents are useful again.
        if !version.spec.constraints.is_empty() {
            self.want_offers(&version.spec.role(), LaneKind::Tasks);
        }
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
            reserver: Reserver { principal: version.principal.clone(), role: version.spec.role() },
            created: false,
            released_at: None,
        };
        self.tables.volumes.insert(key, claim);
    }

    /// Chooses an agent on which the first waiting job fits once the lane's batch tasks there have
    /// ended. Needed only if jobs with a lower priority wait too.
    pub(super) fn agent_to_reserve(&self, id: &LaneId) -> Option<ReservedAgent> {
        let queue = &self.lanes.get(id)?.waiting;
        let first = queue.first()?;
        if queue.last()?.priority() == first.priority() {
            return None;
        }
        let mut ending: BTreeMap<&AgentId, Resources> = BTreeMap::new();
        for (key, task) in self.tables.tasks.iter() {
            let version = self.version(&key.job, task.version);
            if version.spec.kind() == JobKind::Batch && LaneId::of(version) == *id {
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
