//! Gangs. The scheduler chooses the agents; the master collects their resources without deadlocks, and offers
//! them together.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use api::job_file::Rule;
use libactor::Time;
use protocol::messages::{Call, Request};
use protocol::{AgentId, Filters, FrameworkId, Resource, Resources};

use super::offers::{AgentOffers, by_agent};
use super::placement::{Placement, Placer, Vacancy};
use super::{JobVersion, Jobs, Output};
use crate::launch::Peers;

/// Time for which a request stays although other agents are free. A new request goes to the end of the
/// master's queue.
const PATIENCE: Duration = Duration::from_secs(10);

/// The gang that a framework has requested.
#[derive(Debug)]
pub(super) struct GangRequest {
    version: Arc<JobVersion>,
    agents: Vec<AgentId>,
    pub(super) at: Time,
}

/// The next gang of a framework, with the agents that were chosen for it.
struct Candidate {
    version: Arc<JobVersion>,
    /// Whether the resources are free, rather than used by tasks that will end.
    fits_now: bool,
    requests: Vec<Request>,
}

fn request_for(placement: Placement, vacancies: &[Vacancy<'_>]) -> Request {
    let reserved = placement.fit.parts.into_iter().flatten();
    let resources: Resources = reserved.map(|one| Resource { reservations: Vec::new(), ..one }).collect();
    Request { agent_id: Some(vacancies[placement.vacancy].agent_id.clone()), resources, role: None }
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
            Some(placed.into_iter().map(|placement| request_for(placement, &vacancies)).collect())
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

    /// Requests the first gang of a framework that can ever run. `has_news` means that its queue or the
    /// agents may have changed.
    pub(super) fn request_gang(&mut self, id: &FrameworkId, has_news: bool) {
        let subscription = &self.subscriptions[id];
        let is_cancelled = subscription.gang.as_ref().is_some_and(|gang| !self.is_wanted(gang));
        if !is_cancelled && (!has_news || subscription.queue.is_empty()) {
            return;
        }
        let candidate = self.next_gang(id);
        let stays = match &subscription.gang {
            Some(gang) => candidate.as_ref().is_some_and(|candidate| self.is_worth_keeping(gang, candidate)),
            None => candidate.is_none(),
        };
        if stays {
            return;
        }
        let requests = candidate.as_ref().map(|candidate| candidate.requests.clone()).unwrap_or_default();
        let agents = requests.iter().filter_map(|request| request.agent_id.clone()).collect();
        self.subscription(id).gang =
            candidate.map(|candidate| GangRequest { version: candidate.version, agents, at: self.now });
        self.held.push(Output::Call(id.clone(), Call::Request { requests }));
    }

    fn next_gang(&self, id: &FrameworkId) -> Option<Candidate> {
        let free = self.vacancies();
        let mut idle = self.idle_vacancies();
        // A port that is in use may belong to a service, which never ends. So only free ports count.
        for vacancy in &mut idle {
            let ports = self.agents[vacancy.agent_id].free.filtered(|resource| &*resource.name == "ports");
            vacancy.free = vacancy.free.filtered(|resource| &*resource.name != "ports") + ports;
        }
        self.subscriptions[id].queue.iter().find_map(|rank| {
            let version = &self.demands[&rank.job].wanted.version;
            let on_free_agents = self.place_gang(version, &free);
            let fits_now = on_free_agents.is_some();
            let requests = on_free_agents.or_else(|| self.place_gang(version, &idle))?;
            Some(Candidate { version: version.clone(), fits_now, requests })
        })
    }

    /// Reports whether the present request should retain its place in the master's queue.
    fn is_worth_keeping(&self, gang: &GangRequest, candidate: &Candidate) -> bool {
        let is_usable = |id| self.agents.get(id).is_some_and(|agent| agent.connected && !agent.deactivated);
        Arc::ptr_eq(&gang.version, &candidate.version)
            && gang.agents.iter().all(is_usable)
            && (!candidate.fits_now || self.now < gang.at + PATIENCE)
    }

    fn is_wanted(&self, gang: &GangRequest) -> bool {
        self.demands
            .get(&gang.version.spec.name)
            .is_some_and(|demand| Arc::ptr_eq(&demand.wanted.version, &gang.version))
    }

    /// Launches the requested gang once all of its offers have arrived. Declines offers for an earlier
    /// request.
    pub(super) fn launch_gang(&mut self, id: &FrameworkId) {
        let subscription = &self.subscriptions[id];
        let gang = subscription.gang.as_ref().filter(|gang| self.is_wanted(gang));
        if gang.is_some_and(|gang| {
            subscription.offers.len() < gang.agents.len()
                && subscription.offers.iter().all(|offer| gang.agents.contains(&offer.agent_id))
        }) {
            return;
        }
        let version = gang.map(|gang| gang.version.clone());
        let subscription = self.subscription(id);
        subscription.gang = None;
        subscription.must_revive = true;
        let mut offers = by_agent(std::mem::take(&mut subscription.offers));
        if let Some(version) = version {
            self.launch_members(id, &version, &mut offers);
        }
        let offer_ids = offers.iter().flat_map(|offers| offers.ids.clone()).collect();
        let filters = Filters { refuse: Duration::ZERO };
        let operations: Vec<_> = offers.into_iter().flat_map(|offers| offers.operations).collect();
        let call = if operations.is_empty() {
            Call::Decline { offer_ids, filters }
        } else {
            Call::Accept { offer_ids, operations, filters }
        };
        self.held.push(Output::Call(id.clone(), call));
    }

    /// Adds the launches of all members to the offers, if all of them fit.
    fn launch_members(&mut self, id: &FrameworkId, version: &JobVersion, offers: &mut [AgentOffers]) {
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
            self.launch(id, version, placement, offers, Some(&peers));
        }
    }
}
