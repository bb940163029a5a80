//! The opinion about silent hosts, which planning frameworks read in the feed. Not in Mesos.
//!
//! Mesos's frameworks rely on the long timeouts after which an agent becomes unreachable. The stages of [`Silence`] come
//! earlier, and change neither the registry nor the state of a task.
//!
//! A host is silent once the link to its agent has timed out, or if that agent has not returned to a new master. A host that
//! closes or refuses a connection is alive, and its tasks usually are too. The master then probes the host with each ping.
//!
//! If many hosts are silent, the network or this master is the likelier cause, so they all remain merely suspected.

use std::collections::BTreeMap;

use api::cluster::Silence;
use libactor::{Pid, Time, Timers};
use protocol::AgentId;

use crate::core::limits::{LINK_SILENCE, MIN_DEADLY_SILENCE, OUTAGE_PATIENCE, SUSPICION_DELAY};
use crate::core::{Master, MasterConfig, Timer};

/// Turns the name of an agent into that of an actor that does not exist. The end of a link to that actor shows whether the
/// host responds, and cannot be mistaken for the exit of an agent that has just returned.
const PROBE_SUFFIX: &str = "-probe";

/// Returns the address to link in order to probe the host of an agent. Apache Mesos would keep such a link open.
pub(super) fn probe_of(agent: &Pid) -> Option<Pid> {
    let name = format!("{}{PROBE_SUFFIX}", agent.name());
    (!agent.is_libprocess() && libactor::valid_name(&name)).then(|| Pid::new(name, agent.address()))
}

#[derive(Debug)]
struct SilentHost {
    since: Time,
    /// Absent while an agent has the usual time to find a new master.
    stage: Option<Silence>,
}

/// The admitted agents whose hosts do not respond.
#[derive(Debug, Default)]
pub(in crate::core) struct SilentHosts {
    hosts: BTreeMap<AgentId, SilentHost>,
    /// No host is given up before this time, because many were silent.
    patient_until: Time,
}

impl SilentHosts {
    pub(in crate::core) fn stages(&self) -> BTreeMap<AgentId, Silence> {
        self.hosts.iter().filter_map(|(id, host)| Some((id.clone(), host.stage?))).collect()
    }

    pub(super) fn contains(&self, id: &AgentId) -> bool {
        self.hosts.contains_key(id)
    }

    /// Starts to count the silence of a host, unless it is counted already.
    pub(in crate::core) fn begin(
        &mut self,
        now: Time,
        id: &AgentId,
        since: Time,
        timers: &mut Timers<Timer>,
    ) {
        if !self.contains(id) {
            self.hosts.insert(id.clone(), SilentHost { since, stage: None });
            timers.set(Timer::Silence(id.clone()), now.max(since + SUSPICION_DELAY));
        }
    }

    pub(super) fn end(&mut self, id: &AgentId, timers: &mut Timers<Timer>) {
        if self.hosts.remove(id).is_some() {
            timers.cancel(&Timer::Silence(id.clone()));
        }
    }

    /// Reports whether most agents are silent, or more than the operator allows to be removed at once.
    fn are_many(&self, config: &MasterConfig, admitted: usize) -> bool {
        let silent = self.hosts.len();
        silent > (admitted / 2).max(1)
            || silent * 100 > admitted * config.recovery_agent_removal_limit as usize
            || config.agent_removal_rate_limit.is_some_and(|(permits, _)| silent > permits as usize)
    }
}

impl Master {
    /// Handles the timeout of a link to an agent, or of a probe.
    pub(in crate::core) fn host_unresponsive(&mut self, now: Time, pid: &Pid) {
        let probed = pid.name().strip_suffix(PROBE_SUFFIX).filter(|name| libactor::valid_name(name));
        let since = now - if probed.is_some() { SUSPICION_DELAY } else { LINK_SILENCE };
        let pid = probed.map_or_else(|| pid.clone(), |name| Pid::new(name, pid.address()));
        if let Some(agent) = self.agents.sender(&pid).filter(|agent| !agent.connected) {
            self.silent_hosts.begin(now, &agent.id, since, &mut self.timers);
        }
    }

    /// Ends the silence of an agent that has returned or left.
    pub(in crate::core) fn review_silence(&mut self, id: &AgentId) {
        let is_disconnected = self.agents.get(id).is_some_and(|agent| !agent.connected);
        if !is_disconnected && !self.agents.is_recovered(&self.registry, id) {
            self.silent_hosts.end(id, &mut self.timers);
        }
    }

    /// Moves a silent host to its next stage.
    pub(in crate::core) fn silence_due(&mut self, now: Time, id: &AgentId) {
        let is_outage =
            self.is_on_hold() || self.silent_hosts.are_many(&self.config, self.registry.admitted.len());
        let SilentHosts { hosts, patient_until } = &mut self.silent_hosts;
        let Some(host) = hosts.get_mut(id) else { return };
        // In the first seconds of a new master, it is normal that most agents are missing.
        if is_outage && now.since(host.since) >= LINK_SILENCE {
            *patient_until = now + OUTAGE_PATIENCE;
        }
        let ping_timeout = self.config.total_ping_timeout();
        let dead_at = host.since + MIN_DEADLY_SILENCE.max(ping_timeout / 3);
        let next = match host.stage {
            _ if host.stage.is_none() || now < dead_at => {
                host.stage = Some(Silence::Suspected);
                dead_at.min(now + SUSPICION_DELAY)
            }
            _ if now < *patient_until || self.agents.is_returning(id) => now + SUSPICION_DELAY,
            Some(Silence::Suspected) => {
                tracing::warn!(agent_id = %id, "host presumed dead");
                host.stage = Some(Silence::PresumedDead);
                host.since + ping_timeout
            }
            // Missed pings decide about a registered agent.
            _ if self.agents.get(id).is_some() => return,
            _ => {
                host.stage = Some(Silence::Overdue);
                return;
            }
        };
        self.timers.set(Timer::Silence(id.clone()), next.max(now));
    }
}
