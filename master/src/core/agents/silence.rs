//! The opinion about silent hosts, which planning frameworks read in the feed. Not in Mesos.
//!
//! Mesos's frameworks rely on the long timeouts after which an agent becomes unreachable. The stages of [`Silence`] come
//! earlier, and change neither the registry nor the state of a task.
//!
//! A host is silent once the link to its agent has timed out, or if that agent has not returned to a new master. A host that
//! closes or refuses a connection is alive, and its tasks usually are too. The master then probes the host with each ping.
//!
//! Hosts rarely die together. If many are silent, a switch or this master is the likelier cause, and their tasks still run:
//!
//! | agents that do not respond | effect |
//! |---|---|
//! | a group | None is presumed dead before [`GROUP_PATIENCE`], or becomes unreachable before `--agent_reregister_timeout`. |
//! | most | None is presumed dead at all, so that the remaining hosts are not flooded with instances. |
//! | all, except those beside masters | Another master is asked to lead. If they are also most, that timeout is suspended, because little could be replaced. |
//!
//! Each effect outlasts its outage a little, because the agents return one by one.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use api::cluster::Silence;
use libactor::{Pid, Time, Timers};
use protocol::{AgentId, AgentInfo};
use registry::Admitted;

use crate::core::limits::{
    DEAFNESS_INTERVAL, GROUP_PATIENCE, LINK_SILENCE, MIN_DEADLY_SILENCE, OUTAGE_AGENTS, OUTAGE_PATIENCE,
    REACH_CHECK_INTERVAL, SUSPICION_DELAY,
};
use crate::core::turn::Turn;
use crate::core::{Master, MasterConfig, Output, Timer};

/// Turns the name of an agent into that of an actor that does not exist. The end of a link to that actor shows whether the
/// host responds, and cannot be mistaken for the exit of an agent that has just returned.
const PROBE_SUFFIX: &str = "-probe";

/// Returns the address to link in order to probe the host of an agent. Apache Mesos would keep such a link open.
pub(super) fn probe_of(agent: &Pid) -> Option<Pid> {
    let name = format!("{}{PROBE_SUFFIX}", agent.name());
    (!agent.is_libprocess() && libactor::valid_name(&name)).then(|| Pid::new(name, agent.address()))
}

/// The hosts of all masters, by their IP addresses or their short names.
#[derive(Debug, Default)]
pub(in crate::core) struct MasterHosts {
    ips: BTreeSet<IpAddr>,
    names: BTreeSet<String>,
}

fn short_name(hostname: &str) -> &str {
    hostname.split_once('.').map_or(hostname, |(first, _)| first)
}

impl MasterHosts {
    /// Collects the hosts of addresses of the form `host:port`.
    pub(in crate::core) fn new<'a>(addresses: impl Iterator<Item = &'a String>) -> Self {
        let mut hosts = Self::default();
        for (host, _) in addresses.filter_map(|address| address.rsplit_once(':')) {
            match host.trim_matches(['[', ']']).parse() {
                Ok(ip) => hosts.ips.insert(ip),
                Err(_) => hosts.names.insert(short_name(host).to_owned()),
            };
        }
        hosts
    }

    fn contains(&self, hostname: &str, ip: Option<IpAddr>) -> bool {
        self.names.contains(short_name(hostname)) || ip.is_some_and(|ip| self.ips.contains(&ip))
    }
}

#[derive(Debug)]
struct SilentHost {
    since: Time,
    /// Absent while an agent has the usual time to find a new master.
    stage: Option<Silence>,
    /// Whether the silence is too long for a mere change of the leader.
    is_late: bool,
    /// Whether the host was replaced, or presumed dead outside of an outage, so that it belongs to no later group.
    has_died_alone: bool,
}

/// The admitted agents whose hosts do not respond.
#[derive(Debug, Default)]
pub(in crate::core) struct SilentHosts {
    hosts: BTreeMap<AgentId, SilentHost>,
    /// The agents that are late, or have missed their last ping.
    missing: BTreeSet<AgentId>,
    /// Missed pings make no agent unreachable before this time, because a group was missing.
    awaits_group_until: Time,
    /// No host is presumed dead before this time, because most were silent.
    patient_until: Time,
    /// No agent becomes unreachable before this time, because this master was cut off from the hosts.
    isolated_until: Time,
    next_reach_check: Time,
    next_deafness_check: Time,
}

impl SilentHosts {
    pub(in crate::core) fn stages(&self) -> BTreeMap<AgentId, Silence> {
        self.hosts.iter().filter_map(|(id, host)| Some((id.clone(), host.stage?))).collect()
    }

    pub(super) fn contains(&self, id: &AgentId) -> bool {
        self.hosts.contains_key(id)
    }

    pub(super) fn is_late(&self, id: &AgentId) -> bool {
        self.hosts.get(id).is_some_and(|host| host.is_late)
    }

    /// Returns the time until which no agent may become unreachable, if that is in the future.
    pub(super) fn isolated_until(&self, now: Time) -> Option<Time> {
        Some(self.isolated_until).filter(|until| now < *until)
    }

    /// Reports whether an outage keeps an agent registered although it has missed this many pings.
    pub(super) fn excuses(&self, now: Time, id: &AgentId, missed_pings: u32, config: &MasterConfig) -> bool {
        let has_time =
            config.agent_ping_timeout.saturating_mul(missed_pings) < config.agent_reregister_timeout;
        let is_in_group = self.missing.contains(id) && now < self.awaits_group_until;
        now < self.isolated_until || (has_time && is_in_group)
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
            self.hosts
                .insert(id.clone(), SilentHost { since, stage: None, is_late: false, has_died_alone: false });
            timers.set(Timer::Silence(id.clone()), now.max(since + SUSPICION_DELAY));
        }
    }

    pub(super) fn end(&mut self, id: &AgentId, timers: &mut Timers<Timer>) {
        self.missing.remove(id);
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
        if let Some(agent) = self.agents.sender(&pid).filter(|agent| !agent.connected)
            && !self.refused_agents.contains_key(&agent.id)
        {
            self.silent_hosts.begin(now, &agent.id, since, &mut self.timers);
        }
    }

    /// Ends the silence or the refusal of an agent that has returned or left.
    pub(in crate::core) fn review_silence(&mut self, id: &AgentId) {
        self.review_refusal(id);
        let is_disconnected = self.agents.get(id).is_some_and(|agent| !agent.connected);
        if !is_disconnected && !self.agents.is_recovered(&self.registry, id) {
            self.silent_hosts.end(id, &mut self.timers);
        }
    }

    /// Counts an agent as missing, and prolongs the wait for the others if that suggests an outage.
    pub(super) fn note_missing(&mut self, now: Time, id: &AgentId) {
        let admitted = self.registry.admitted.len();
        let is_expected = self.is_expected(id);
        let silent = &mut self.silent_hosts;
        if is_expected {
            silent.missing.insert(id.clone());
        }
        let until = now + OUTAGE_PATIENCE.min(self.config.total_ping_timeout());
        let group = admitted.div_ceil(3).clamp(2, OUTAGE_AGENTS).max(admitted / 100);
        if silent.missing.len() >= group {
            silent.awaits_group_until = until;
        }
        let are_all_silent = silent.hosts.len() >= admitted.max(2);
        let are_most_silent = silent.hosts.len() > admitted / 2;
        let is_check_due = are_most_silent && now >= silent.next_reach_check;
        if is_check_due {
            silent.next_reach_check = now + REACH_CHECK_INTERVAL;
        }
        if are_all_silent || (is_check_due && self.is_cut_off()) {
            self.silent_hosts.isolated_until = until;
        }
    }

    /// Reports whether the silence of a host could be a sign of an outage. Operators switch drained hosts off.
    fn is_expected(&self, id: &AgentId) -> bool {
        self.registry.drain(id).is_none_or(|drain| !drain.drained)
            && !self.silent_hosts.hosts.get(id).is_some_and(|host| host.has_died_alone)
    }

    /// Reports whether this master reaches none of several remote agents. It reaches the hosts of the other masters as long
    /// as it leads, so their agents count only in a cluster that has hardly any others.
    fn is_cut_off(&self) -> bool {
        let remote =
            || self.registry.admitted.iter().filter(|(_, agent)| agent.info.hostname != self.config.hostname);
        let without_master =
            || remote().filter(|(id, agent)| self.is_expected(id) && !self.is_beside_master(id, agent));
        if without_master().nth(1).is_some() {
            without_master().all(|(id, _)| self.silent_hosts.contains(id))
        } else {
            let expected = || remote().filter(|(id, _)| self.is_expected(id));
            expected().nth(1).is_some() && expected().all(|(id, _)| self.silent_hosts.contains(id))
        }
    }

    fn is_beside_master(&self, id: &AgentId, admitted: &Admitted) -> bool {
        let connected_ip = self.agents.get(id).map(|agent| agent.pid.address().ip());
        let ip = connected_ip.or_else(|| admitted.node.as_ref()?.ip);
        self.master_hosts.contains(&admitted.info.hostname, ip)
    }

    /// Excludes the earlier agents of a host from any outage, because that host has returned as a new agent.
    pub(super) fn note_successor(&mut self, new: &AgentInfo) {
        let SilentHosts { hosts, missing, .. } = &mut self.silent_hosts;
        for (id, host) in hosts {
            let old = self.registry.admitted.get(id);
            if old.is_some_and(|old| old.info.hostname == new.hostname && old.info.port == new.port) {
                host.has_died_alone = true;
                missing.remove(id);
            }
        }
    }

    /// Asks for another leader if this master is cut off from the agents.
    fn check_deafness(&mut self, turn: &mut Turn<'_>) {
        if turn.now < self.silent_hosts.next_deafness_check {
            return;
        }
        self.silent_hosts.next_deafness_check = turn.now + DEAFNESS_INTERVAL;
        if self.is_cut_off() {
            turn.out.push(Output::YieldLeadership);
        }
    }

    /// Moves a silent host to its next stage.
    pub(in crate::core) fn silence_due(&mut self, turn: &mut Turn<'_>, id: &AgentId) {
        let now = turn.now;
        let Some(host) = self.silent_hosts.hosts.get_mut(id) else { return };
        let length = now.since(host.since);
        // In the first seconds of a new master, it is normal that most agents are missing.
        if length >= LINK_SILENCE {
            if !std::mem::replace(&mut host.is_late, true) {
                self.feed.note_host(id);
            }
            self.note_missing(now, id);
        }
        // After a restore, the agents may have yet to trust any of the masters.
        if length >= MIN_DEADLY_SILENCE && !self.is_on_hold() {
            self.check_deafness(turn);
        }
        let is_outage =
            self.is_on_hold() || self.silent_hosts.are_many(&self.config, self.registry.admitted.len());
        let SilentHosts { hosts, missing, patient_until, awaits_group_until, .. } = &mut self.silent_hosts;
        let Some(host) = hosts.get_mut(id) else { return };
        if is_outage && host.is_late {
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
            _ if now < *awaits_group_until && length < GROUP_PATIENCE => now + SUSPICION_DELAY,
            Some(Silence::Suspected) => {
                host.has_died_alone |= *awaits_group_until <= now;
                if host.has_died_alone {
                    missing.remove(id);
                }
                tracing::warn!(agent_id = %id, "host presumed dead");
                host.stage = Some(Silence::PresumedDead);
                host.since + ping_timeout
            }
            // Missed pings decide about a registered agent.
            _ if self.agents.get(id).is_some() => return,
            _ if now < *awaits_group_until => now + SUSPICION_DELAY,
            _ => {
                host.stage = Some(Silence::Overdue);
                return;
            }
        };
        self.timers.set(Timer::Silence(id.clone()), next.max(now));
    }
}
