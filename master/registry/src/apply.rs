//! The effect of each operation on the state.

use std::collections::BTreeMap;
use std::sync::Arc;

use protocol::store::StoreError;
use protocol::{AgentId, AgentInfo, UnixTime};

use super::access::AccessRejection;
use super::member::Member;
use super::{
    Admitted, AgentNode, Host, MemberId, Operation, OperatorSettings, Quota, State, Subscribed, Unreachable,
};
use crate::limits::{MAX_GONE_AGENTS, MAX_REMOVED_FRAMEWORKS, MAX_UNREACHABLE_AGENTS};

/// Facts that the state no longer shows after an operation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Outcome {
    /// State of the agent before the operation.
    pub previous: Previous,
    /// Another agent that was dropped because its table was full.
    pub dropped: Option<AgentId>,
    /// Reason why an [`AccessChange`](super::AccessChange) had no effect.
    pub rejection: Option<AccessRejection>,
    /// The revision of a transaction of the store, or why it had no effect.
    pub written: Option<Result<u64, StoreError>>,
}

/// State of an agent before an operation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Previous {
    /// The agent was unknown or gone, or the operation is not about an agent.
    #[default]
    Absent,
    Admitted(OperatorSettings),
    Unreachable(OperatorSettings),
}

impl State {
    /// Returns the initial registry of a cluster with these masters, by ID and address.
    pub fn of_founders(masters: &BTreeMap<MemberId, String>) -> Self {
        Self {
            masters: masters.iter().map(|(id, address)| (*id, Member::new(address))).collect(),
            ..Self::default()
        }
    }

    /// Applies an operation. One that makes no sense, such as removing an unknown agent, changes nothing.
    pub fn apply(&mut self, operation: &Operation) -> Outcome {
        match operation {
            Operation::AdmitAgent { agent, node }
            | Operation::UpdateAgent { agent, node }
            | Operation::MarkAgentReachable { agent, node } => self.admit(agent, *node),
            Operation::MarkAgentUnreachable { agent_id, since } => {
                return self.mark_unreachable(agent_id, *since);
            }
            Operation::RemoveAgent { agent_id } => return self.remove_agent(agent_id).into(),
            Operation::MarkAgentGone { agent_id, since } => return self.mark_gone(agent_id, *since),
            Operation::DeactivateAgent { agent_id } => {
                return self.update_settings(agent_id, |settings| settings.deactivated = true);
            }
            Operation::ReactivateAgent { agent_id } => {
                return self.update_settings(agent_id, |settings| *settings = OperatorSettings::default());
            }
            Operation::DrainAgent { agent_id, drain } => {
                let draining = OperatorSettings { deactivated: true, drain: Some(drain.clone()) };
                return self.update_settings(agent_id, |settings| *settings = draining);
            }
            Operation::MarkAgentDrained { agent_id } => {
                return self.update_settings(agent_id, |settings| {
                    if let Some(drain) = &mut settings.drain {
                        drain.drained = true;
                    }
                });
            }
            Operation::Prune { unreachable, gone } => {
                for id in unreachable {
                    self.unreachable.remove(id);
                }
                for id in gone {
                    self.gone.remove(id);
                }
            }
            Operation::SubscribeFramework { .. }
            | Operation::DisconnectFramework { .. }
            | Operation::RemoveFramework { .. } => self.apply_to_frameworks(operation),
            Operation::UpdateWeights { weights } => {
                self.weights.extend(weights.iter().map(|(role, weight)| (role.clone(), *weight)));
            }
            Operation::UpdateQuotas { quotas } => {
                for (role, quota) in quotas {
                    if *quota == Quota::default() {
                        self.quotas.remove(role);
                    } else {
                        self.quotas.insert(role.clone(), quota.clone());
                    }
                }
            }
            Operation::UpdateSchedule { windows } => self.maintenance.windows.clone_from(windows),
            Operation::StartMaintenance { machines } => self.maintenance.start(machines),
            Operation::StopMaintenance { machines } => self.maintenance.stop(machines),
            Operation::FoundCluster { .. }
            | Operation::StartTerm { .. }
            | Operation::AddMaster { .. }
            | Operation::RemoveMaster { .. }
            | Operation::ReplaceMaster { .. }
            | Operation::IdentifyMaster { .. } => self.apply_to_masters(operation),
            Operation::WriteStore(write) => {
                return Outcome { written: Some(self.write_store(write)), ..Outcome::default() };
            }
            Operation::ResealStore(reseal) => self.reseal_store(reseal),
            Operation::ChangeAccess(change) => {
                return Outcome { rejection: self.change_access(change).err(), ..Outcome::default() };
            }
        }
        Outcome::default()
    }

    /// Admits an agent or updates its description. Its operator settings stay.
    fn admit(&mut self, agent: &Arc<AgentInfo>, node: Option<AgentNode>) {
        let Some(id) = &agent.id else { return };
        let info = agent.clone();
        if let Some(node) = node {
            self.pin_host(node, agent);
        }
        let node = AgentNode::update(self.node(id).copied(), node);
        match (self.unreachable.remove(id), self.admitted.get_mut(id)) {
            (None, Some(admitted)) => (admitted.info, admitted.node) = (info, node),
            (returned, admitted) => {
                let settings = returned.map(|agent| agent.settings);
                let settings = settings.or_else(|| admitted.map(|agent| agent.settings.clone()));
                let settings = settings.unwrap_or_default();
                self.admitted.insert(id.clone(), Admitted { info, settings, node });
            }
        }
    }

    fn mark_unreachable(&mut self, agent_id: &AgentId, since: UnixTime) -> Outcome {
        let Some(Admitted { info, settings, node }) = self.admitted.remove(agent_id) else {
            return Outcome::default();
        };
        let host = Some(Host { name: info.hostname.clone(), port: info.port });
        let unreachable = Unreachable { since, settings: settings.clone(), host, node };
        self.unreachable.insert(agent_id.clone(), unreachable);
        let dropped = drop_oldest(&mut self.unreachable, MAX_UNREACHABLE_AGENTS, |agent| agent.since);
        Outcome { previous: Previous::Admitted(settings), dropped, ..Outcome::default() }
    }

    fn mark_gone(&mut self, agent_id: &AgentId, since: UnixTime) -> Outcome {
        let previous = self.remove_agent(agent_id);
        self.gone.insert(agent_id.clone(), since);
        let dropped = drop_oldest(&mut self.gone, MAX_GONE_AGENTS, |since| *since);
        Outcome { previous, dropped, ..Outcome::default() }
    }

    fn remove_agent(&mut self, agent_id: &AgentId) -> Previous {
        let unreachable = self.unreachable.remove(agent_id);
        match (self.admitted.remove(agent_id), unreachable) {
            (Some(agent), _) => Previous::Admitted(agent.settings),
            (None, Some(agent)) => Previous::Unreachable(agent.settings),
            (None, None) => Previous::Absent,
        }
    }

    fn update_settings(&mut self, agent_id: &AgentId, change: impl FnOnce(&mut OperatorSettings)) -> Outcome {
        let update = |settings: &mut OperatorSettings| {
            let previous = settings.clone();
            change(settings);
            previous
        };
        if let Some(agent) = self.admitted.get_mut(agent_id) {
            return Previous::Admitted(update(&mut agent.settings)).into();
        }
        match self.unreachable.get_mut(agent_id) {
            Some(agent) => Previous::Unreachable(update(&mut agent.settings)).into(),
            None => Outcome::default(),
        }
    }

    fn apply_to_frameworks(&mut self, operation: &Operation) {
        match operation {
            Operation::SubscribeFramework { framework, at } => {
                let Some(id) = &framework.id else { return };
                let since = self.frameworks.get(id).map_or(*at, |known| known.since);
                let subscribed = Subscribed { info: framework.clone(), since, disconnected: None };
                self.frameworks.insert(id.clone(), subscribed);
            }
            Operation::DisconnectFramework { framework_id, since } => {
                if let Some(framework) = self.frameworks.get_mut(framework_id) {
                    framework.disconnected.get_or_insert(*since);
                }
            }
            Operation::RemoveFramework { framework_id, at } => {
                self.frameworks.remove(framework_id);
                self.removed_frameworks.insert(framework_id.clone(), *at);
                drop_oldest(&mut self.removed_frameworks, MAX_REMOVED_FRAMEWORKS, |at| *at);
            }
            _ => {}
        }
    }

    fn apply_to_masters(&mut self, operation: &Operation) {
        match operation {
            Operation::FoundCluster { cluster } => {
                self.cluster.get_or_insert(*cluster);
            }
            Operation::StartTerm { leader, format } => {
                self.leader = Some(leader.clone());
                self.format = self.format.max(*format);
            }
            Operation::AddMaster { id, address } => {
                self.masters.entry(*id).or_insert_with(|| Member::new(address));
            }
            Operation::RemoveMaster { id } => self.remove_master(*id),
            Operation::ReplaceMaster { old, new, address } => {
                self.remove_master(*old);
                self.masters.insert(*new, Member::new(address));
            }
            Operation::IdentifyMaster { id, disk } => {
                if let Some(member) = self.masters.get_mut(id) {
                    member.disk.get_or_insert(*disk);
                }
            }
            _ => {}
        }
    }

    fn remove_master(&mut self, id: MemberId) {
        if let Some(member) = self.masters.remove(&id) {
            self.former_masters.insert(id, member.disk);
        }
    }
}

impl From<Previous> for Outcome {
    fn from(previous: Previous) -> Self {
        Self { previous, ..Self::default() }
    }
}

/// Removes and returns the oldest entry if there are more than `max`. Ties are broken by key.
fn drop_oldest<K: Ord + Clone, V>(
    entries: &mut BTreeMap<K, V>,
    max: usize,
    since: impl Fn(&V) -> UnixTime,
) -> Option<K> {
    if entries.len() <= max {
        return None;
    }
    let (key, _) = entries.iter().min_by(|(a, x), (b, y)| (since(x), a).cmp(&(since(y), b)))?;
    let key = key.clone();
    entries.remove(&key);
    Some(key)
}
