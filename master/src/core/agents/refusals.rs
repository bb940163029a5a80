//! Agents that the masters refuse because they run another release. Not in Mesos.
//!
//! Such an agent keeps trying to connect, and each attempt proves that its host is alive. So the host is neither presumed
//! dead nor marked unreachable, and its tasks are not replaced. The usual timeouts start when the attempts end.

use std::collections::BTreeMap;

use libactor::Time;
use libactor::login::KeyFingerprint;
use protocol::AgentId;
use protocol::version::RELEASE;

use crate::core::limits::LINK_SILENCE;
use crate::core::{Master, Timer};

/// A peer that has tried to connect with another release. It counts only if its claim is that of a known agent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RefusedAgent {
    pub claim: AgentClaim,
    pub release: OtherRelease,
}

/// The evidence about which agent a refused peer is.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum AgentClaim {
    /// The key in its certificate.
    Key(KeyFingerprint),
    /// The ID that it reports, in a cluster without certificates.
    Id(AgentId),
}

/// The release of a peer, compared with that of this master.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OtherRelease {
    Older,
    Newer,
}

impl OtherRelease {
    pub(super) fn reason(self) -> String {
        match self {
            Self::Older => format!("runs an older release than the masters; upgrade it to {RELEASE}"),
            Self::Newer => format!("runs a newer release than the masters ({RELEASE}); upgrade the masters"),
        }
    }
}

impl Master {
    /// Notes the signs of life of those peers that are agents of this cluster.
    pub(in crate::core) fn agents_refused(&mut self, now: Time, peers: Vec<RefusedAgent>) {
        let releases: BTreeMap<AgentClaim, OtherRelease> =
            peers.into_iter().map(|peer| (peer.claim, peer.release)).collect();
        let admitted = self.registry.admitted.iter().map(|(id, agent)| (id, agent.node));
        let unreachable = self.registry.unreachable.iter().map(|(id, agent)| (id, agent.node));
        let mut refused = Vec::new();
        for (id, node) in admitted.chain(unreachable) {
            // An agent that has a key must prove it.
            let claim = node.map_or_else(|| AgentClaim::Id(id.clone()), |node| AgentClaim::Key(node.key));
            refused.extend(releases.get(&claim).map(|release| (id.clone(), *release)));
        }
        for (id, release) in refused {
            self.agent_refused(now, id, release);
        }
    }

    fn agent_refused(&mut self, now: Time, id: AgentId, release: OtherRelease) {
        // The report can be older than the return of the agent.
        if !self.is_awaited(&id) {
            return;
        }
        let deadline = now + self.config.agent_reregister_timeout.max(LINK_SILENCE);
        if let Some(agent) = self.agents.get_mut(&id) {
            agent.ponged = true;
            agent.missed_pings = 0;
            self.timers.set(Timer::Reregister(id.clone()), deadline);
        } else if self.registry.admitted.contains_key(&id) {
            self.timers.set(Timer::Return(id.clone()), deadline);
        }
        self.cancel_removal(&id);
        self.silent_hosts.end(&id, &mut self.timers);
        self.timers.set(Timer::RefusalExpiry(id.clone()), now + LINK_SILENCE);
        if self.refused_agents.insert(id.clone(), release) != Some(release) {
            tracing::warn!(agent_id = %id, "agent refused: it {}", release.reason());
            self.feed.note_host(&id);
        }
    }

    /// Reports whether an agent belongs to the cluster, but is neither connected nor about to be.
    fn is_awaited(&self, id: &AgentId) -> bool {
        let is_away = match self.agents.get(id) {
            Some(agent) => !agent.connected,
            None => {
                self.agents.is_recovered(&self.registry, id)
                    || self.agents.unreachable_since(&self.registry, id).is_some()
            }
        };
        is_away && !self.agents.is_returning(id) && !self.agents.is_departing(id)
    }

    /// Forgets the refusal of an agent that has returned or left.
    pub(super) fn review_refusal(&mut self, id: &AgentId) {
        if self.refused_agents.contains_key(id) && !self.is_awaited(id) {
            self.refused_agents.remove(id);
            self.timers.cancel(&Timer::RefusalExpiry(id.clone()));
        }
    }

    /// Treats the host of an agent as silent, because the agent no longer tries to connect.
    pub(in crate::core) fn refusal_due(&mut self, now: Time, id: &AgentId) {
        self.refused_agents.remove(id);
        self.feed.note_host(id);
        // The master probes the host of a registered agent instead.
        if self.agents.is_recovered(&self.registry, id) {
            self.silent_hosts.begin(now, id, now - LINK_SILENCE, &mut self.timers);
        }
    }
}
