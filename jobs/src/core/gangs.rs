//! Gangs. The scheduler chooses the agents; the master collects their resources without deadlocks, and offers them together.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use libactor::Time;
use protocol::messages::{Call, Request};
use protocol::{AgentId, Filters, FrameworkId, Resource, Resources};

use super::offers::{AgentOffers, by_agent};
use super::placement::{Placer, Vacancy};
use super::{JobVersion, Jobs, Output};
use crate::launch::Peers;
use crate::spec::Rule;

/// Time for which a request stays although other agents are free. A new request goes to the end of the master's queue.
const PATIENCE: Duration = Duration::from_secs(10);

/// The gang that a framework has requested.
#[derive(Debug)]
pub(super) struct GangRequest {
    version: Arc<JobVersion>,
    agents: Vec<AgentId>,
    pub(super) at: Time,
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
            let placed =
                Placer::new(self, version, [].into_iter()).place(&mut vacancies, 0..version.spec.size());
            let requests = placed.into_iter().map(|(_, index, fit)| {
                let resources: Resources = fit
                    .parts
                    .into_iter()
                    .flatten()
                    .map(|one| Resource { reservations: Vec::new(), ..one })
                    .collect();
                Request { agent_id: Some(vacancies[index].agent_id.clone()), resources, role: None }
            });
            (requests.len() == version.spec.size() as usize).then(|| requests.collect())
        })
    }

    /// Requests the first gang of a framework that can ever run. `has_news` means that its queue or the agents may have changed.
    pub(super) fn request_gang(&mut self, id: &FrameworkId, has_news: bool) {
        let subscription = &self.subscriptions[id];
        let is_cancelled = subscription.gang.as_ref().is_some_and(|gang| !self.is_wanted(gang));
        if !is_cancelled && (!has_news || subscription.queue.is_empty()) {
            return;
        }
        let (free, mut idle) = (self.vacancies(), self.idle_vacancies());
        // A port that is in use may belong to a service, which never ends.
        for vacancy in &mut idle {
            let ports = self.agents[vacancy.agent_id].free.filtered(|resource| &*resource.name == "ports");
            vacancy.free = vacancy.free.filtered(|resource| &*resource.name != "ports") + ports;
        }
        let first = subscription.queue.iter().find_map(|(_, _, name)| {
            let version = &self.demands[name].wanted.version;
            let now = self.place_gang(version, &free);
            Some((version.clone(), now.is_some(), now.or_else(|| self.place_gang(version, &idle))?))
        });
        let stays = match (&subscription.gang, &first) {
            (Some(gang), Some((version, fits_now, _))) => {
                let are_usable = gang
                    .agents
                    .iter()
                    .all(|id| self.agents.get(id).is_some_and(|agent| agent.connected && !agent.deactivated));
                Arc::ptr_eq(&gang.version, version)
                    && are_usable
                    && (!fits_now || self.now < gang.at + PATIENCE)
            }
            (gang, first) => gang.is_none() && first.is_none(),
        };
        if !stays {
            let requests = first.as_ref().map(|(_, _, requests)| requests.clone()).unwrap_or_default();
            let agents = requests.iter().filter_map(|request| request.agent_id.clone()).collect();
            self.subscription(id).gang =
                first.map(|(version, ..)| GangRequest { version, agents, at: self.now });
            self.held.push(Output::Call(id.clone(), Call::Request { requests }));
        }
    }

    fn is_wanted(&self, gang: &GangRequest) -> bool {
        self.demands
            .get(&gang.version.spec.name)
            .is_some_and(|demand| Arc::ptr_eq(&demand.wanted.version, &gang.version))
    }

    /// Launches the requested gang once all of its offers have arrived. Declines offers for an earlier request.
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
        (subscription.gang, subscription.must_revive) = (None, true);
        let mut offers = by_agent(std::mem::take(&mut subscription.offers));
        if let Some(version) = version {
            let mut vacancies: Vec<_> = offers.iter().map(AgentOffers::vacancy).collect();
            let placed =
                Placer::new(self, &version, [].into_iter()).place(&mut vacancies, 0..version.spec.size());
            if placed.len() == version.spec.size() as usize {
                let hosts: Vec<&str> =
                    placed.iter().map(|(_, index, _)| offers[*index].info.hostname.as_str()).collect();
                let (_, first, fit) = &placed[0];
                let peers = Peers {
                    hosts: hosts.join(","),
                    leader_ip: offers[*first].ip.clone(),
                    leader_port: fit.ports[version.spec.ports.len()],
                };
                for (position, index, fit) in placed {
                    self.launch(id, &version, position, fit, &mut offers[index], Some(&peers));
                }
            }
        }
        let (offer_ids, filters) = (
            offers.iter().flat_map(|offers| offers.ids.clone()).collect(),
            Filters { refuse: Duration::ZERO },
        );
        let operations: Vec<_> = offers.into_iter().flat_map(|offers| offers.operations).collect();
        let call = if operations.is_empty() {
            Call::Decline { offer_ids, filters }
        } else {
            Call::Accept { offer_ids, operations, filters }
        };
        self.held.push(Output::Call(id.clone(), call));
    }
}
