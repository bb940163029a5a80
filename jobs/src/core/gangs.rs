//! Gangs. The scheduler chooses the agents; the master collects their resources without deadlocks, and offers
//! them together. The master has one waiting gang for each role, so the owners in a role take turns.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use api::job_file::Rule;
use libactor::Time;
use protocol::messages::{Call, Request};
use protocol::{AgentId, Filters, Offer, Resource, Resources, Role};

use super::lanes::{Lane, LaneId, LaneKind};
use super::offers::{AgentOffers, by_agent};
use super::placement::{Placement, Placer, Vacancy};
use super::review::Rank;
use super::{JobVersion, Jobs, Output};
use crate::launch::Peers;

/// Time for which a request stays although other agents are free. A new request goes to the end of the
/// master's queue.
const PATIENCE: Duration = Duration::from_secs(10);
/// Time for which a gang waits for busy agents before the gang of another owner in its role may do so.
const TURN: Duration = Duration::from_secs(300);
/// Number of the first jobs of each lane for which a waiting gang may have to release its resources.
const RIVALS_PER_LANE: usize = 16;

/// The gang that is requested in a role.
#[derive(Debug)]
pub(super) struct GangRequest {
    version: Arc<JobVersion>,
    agents: Vec<AgentId>,
    pub(super) at: Time,
}

/// The next gang of a lane, with the agents that were chosen for it.
struct Candidate {
    version: Arc<JobVersion>,
    /// Whether the resources are free, rather than used by tasks that will end.
    fits_now: bool,
    requests: Vec<Request>,
    last_turn: u64,
}

fn request_for(placement: Placement, vacancies: &[Vacancy<'_>], role: Role) -> Request {
    let reserved = placement.fit.parts.into_iter().flatten();
    let resources: Resources = reserved.map(|one| Resource { reservations: Vec::new(), ..one }).collect();
    Request { agent_id: Some(vacancies[placement.vacancy].agent_id.clone()), resources, role: Some(role) }
}

impl Jobs {
    /// Returns the request for each member, if all fit.
    pub(super) fn place_gang<'a>(
        &'a self,
        version: &'a JobVersion,
        vacancies: &[Vacancy<'a>],
    ) -> Option<Vec<Request>> {
        // With a constraint such as `rack CLUSTER`, the first member decides for all: try each value.
        let cluster = version.spec.constraints.iter().find(|constraint| constraint.rule == Rule::Cluster);
        let mut groups: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for vacancy in vacancies {
            groups
                .entry(cluster.and_then(|constraint| constraint.value(vacancy.info)))
                .or_default()
                .push(vacancy.clone());
        }
        groups.into_values().find_map(|mut vacancies| {
            let placed = self.place_members(version, &mut vacancies)?;
            Some(
                placed
                    .into_iter()
                    .map(|placement| request_for(placement, &vacancies, version.spec.role()))
                    .collect(),
            )
        })
    }

    /// Places all members of a gang in the order of their ranks, or none.
    fn place_members<'a>(
        &'a self,
        version: &'a JobVersion,
        vacancies: &mut [Vacancy<'a>],
    ) -> Option<Vec<Placement>> {
        let size = version.spec.size();
        let placed = Placer::new(self, version, []).place(vacancies, 0..size);
        (placed.len() == size as usize).then_some(placed)
    }

    /// Requests the next gang of a role, unless the present request should stay.
    pub(super) fn request_gang(&mut self, role: &Role) {
        let candidates = self.next_gangs(role);
        let stays = match &self.subscription.roles[role].gang {
            Some(gang) => self.is_worth_keeping(gang, &candidates),
            None => candidates.is_empty(),
        };
        if stays {
            return;
        }
        let mut gang = None;
        // A request without resources cancels the gang of its role.
        let mut requests =
            vec![Request { agent_id: None, resources: Resources::new(), role: Some(role.clone()) }];
        if let Some(next) =
            candidates.into_iter().min_by_key(|candidate| (!candidate.fits_now, candidate.last_turn))
        {
            self.lanes.count_turn(&LaneId::of(&next.version));
            requests = next.requests;
            let agents = requests.iter().filter_map(|request| request.agent_id.clone()).collect();
            gang = Some(GangRequest { version: next.version, agents, at: self.now });
        }
        self.set_gang(role, gang);
        self.held.push(Output::Call(Call::Request { requests }));
    }

    fn set_gang(&mut self, role: &Role, gang: Option<GangRequest>) {
        if let Some(state) = self.subscription.roles.get_mut(role) {
            state.gang = gang;
        }
    }

    /// Returns the first gang of each lane that can ever run, unless it must leave the resources to other jobs.
    fn next_gangs(&self, role: &Role) -> Vec<Candidate> {
        let mut candidates = Vec::new();
        if self.lanes.waiting_in(role, LaneKind::Gangs).next().is_none() {
            return candidates;
        }
        let free = self.vacancies();
        let mut idle = self.idle_vacancies();
        // A port that is in use may belong to a service, which never ends. So only free ports count.
        for vacancy in &mut idle {
            let ports = self.agents[vacancy.agent_id].free.filtered(|resource| &*resource.name == "ports");
            vacancy.free = vacancy.free.filtered(|resource| &*resource.name != "ports") + ports;
        }
        for (id, lane) in self.lanes.waiting_in(role, LaneKind::Gangs) {
            let first = lane.waiting.iter().find_map(|rank| {
                let version = &self.demands[&rank.job].wanted.version;
                let on_free_agents = self.place_gang(version, &free);
                let fits_now = on_free_agents.is_some();
                let requests = on_free_agents.or_else(|| self.place_gang(version, &idle))?;
                Some(Candidate { version: version.clone(), fits_now, requests, last_turn: lane.last_turn })
            });
            candidates.extend(first.filter(|gang| gang.fits_now || !self.must_yield(gang, id, lane, &free)));
        }
        candidates
    }

    /// Reports whether a gang would collect resources that a lane with a lower share can use now. The master serves a
    /// gang before the other tasks of its framework and role, so the scheduler must apply the shares.
    fn must_yield(&self, gang: &Candidate, id: &LaneId, lane: &Lane, free: &[Vacancy<'_>]) -> bool {
        let used: Resources =
            gang.requests.iter().map(|request| &request.resources).chain([&lane.used]).sum();
        let share = |used| self.cluster_size().dominant_share(used);
        self.lanes.waiting_in(&id.role, LaneKind::Tasks).any(|(other_id, other)| {
            let is_outranked =
                |rank: &Rank| other_id.owner == id.owner && rank.priority() < gang.version.spec.priority;
            let mut first = other.waiting.iter().take(RIVALS_PER_LANE);
            share(&other.used) < share(&used)
                && first.any(|rank| !is_outranked(rank) && self.can_launch(rank, free))
        })
    }

    /// Reports whether a waiting job fits now, or is launching tasks whenever its earlier ones end.
    fn can_launch(&self, rank: &Rank, free: &[Vacancy<'_>]) -> bool {
        let demand = &self.demands[&rank.job];
        if self.tasks(&rank.job).next_back().is_some_and(|task| self.now < task.launched_at + PATIENCE) {
            return true;
        }
        let placer = Placer::new(self, &demand.wanted.version, self.tasks(&rank.job));
        let position = demand.wanted.positions().next().unwrap_or(0);
        free.iter().any(|vacancy| placer.fit(vacancy, position).is_ok())
    }

    /// Reports whether the present request should retain its place in the master's queue.
    fn is_worth_keeping(&self, gang: &GangRequest, candidates: &[Candidate]) -> bool {
        let is_usable = |id| self.agents.get(id).is_some_and(|agent| agent.connected && !agent.deactivated);
        let own = candidates.iter().find(|candidate| Arc::ptr_eq(&gang.version, &candidate.version));
        let Some(own) = own.filter(|_| gang.agents.iter().all(is_usable)) else { return false };
        if own.fits_now {
            return self.now < gang.at + PATIENCE;
        }
        let has_turn = candidates.len() == 1 || self.now < gang.at + TURN;
        has_turn && candidates.iter().all(|candidate| !candidate.fits_now)
    }

    fn is_wanted(&self, gang: &GangRequest) -> bool {
        self.demands
            .get(&gang.version.spec.name)
            .is_some_and(|demand| Arc::ptr_eq(&demand.wanted.version, &gang.version))
    }

    /// Launches the requested gang once all of its offers have arrived. Declines offers for an earlier
    /// request.
    pub(super) fn launch_gang(&mut self, role: &Role, offers: Vec<Offer>) {
        let gang = self.subscription.roles[role].gang.as_ref().filter(|gang| self.is_wanted(gang));
        if gang.is_some_and(|gang| {
            offers.len() < gang.agents.len()
                && offers.iter().all(|offer| gang.agents.contains(&offer.agent_id))
        }) {
            self.subscription.offers.extend(offers);
            return;
        }
        let version = gang.map(|gang| gang.version.clone());
        self.set_gang(role, None);
        self.want_offers(role, LaneKind::Gangs);
        let mut offers = by_agent(offers);
        if let Some(version) = version {
            self.launch_members(&version, &mut offers);
        }
        let offer_ids = offers.iter().flat_map(|offers| offers.ids.clone()).collect();
        let filters = Filters { refuse: Duration::ZERO };
        let operations: Vec<_> = offers.into_iter().flat_map(|offers| offers.operations).collect();
        let call = if operations.is_empty() {
            Call::Decline { offer_ids, filters }
        } else {
            Call::Accept { offer_ids, operations, filters }
        };
        self.held.push(Output::Call(call));
    }

    /// Adds the launches of all members to the offers, if all of them fit.
    fn launch_members(&mut self, version: &JobVersion, offers: &mut [AgentOffers]) {
        let mut vacancies: Vec<_> = offers.iter().map(AgentOffers::vacancy).collect();
        let Some(placed) = self.place_members(version, &mut vacancies) else { return };
        let hosts: Vec<&str> =
            placed.iter().map(|member| offers[member.vacancy].info.hostname.as_str()).collect();
        let leader = &placed[0];
        let peers = Peers {
            hosts: hosts.join(","),
            leader_ip: offers[leader.vacancy].ip().to_owned(),
            leader_port: leader.fit.ports[version.spec.ports.len()],
        };
        for placement in placed {
            self.launch(version, placement, offers, Some(&peers));
        }
    }
}
