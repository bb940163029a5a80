//! The changes of the cluster for planning frameworks. Not in Mesos.
//!
//! The master logs which agents have changed. A reader's cursor is a position in that log, so the master stores nothing
//! about its readers. A reader whose position is no longer in the log receives all agents.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use access::Subject;
use api::cluster::{AgentCapacity, ClusterQuery, ClusterUpdate, DownMachine, ImpairedHost};
use protocol::planning::RolePolicy;
use protocol::resources::Value;
use protocol::{AgentId, Amounts, Capability, FrameworkId, Quota, Resource, Resources, Role};

use super::agents::Agent;
use super::agents::table::Agents;
use super::frameworks::table::Frameworks;
use super::limits::MAX_FEED_ENTRIES;
use super::{Change, Master, Output, RejectionKind, Response};

/// The log of recent changes.
#[derive(Debug, Default)]
pub(super) struct ClusterFeed {
    entries: VecDeque<FeedEntry>,
    /// The position of the first entry.
    start: u64,
    usage: RoleUsage,
}

#[derive(Debug)]
enum FeedEntry {
    Agent(AgentId),
    /// The conditions of a host have changed. Its agent need not be registered.
    Host(AgentId),
    /// The tasks or executors of a framework on an agent have changed.
    Work(AgentId, FrameworkId),
    Roles,
}

/// The used scalar resources by framework and role. Reads update them, and only while there are quotas.
#[derive(Debug, Default)]
struct RoleUsage {
    /// The position in the log up to which changes are included.
    position: Option<u64>,
    by_agent: BTreeMap<AgentId, BTreeMap<(FrameworkId, Role), Resources>>,
    sums: BTreeMap<(FrameworkId, Role), Resources>,
}

impl ClusterFeed {
    fn end(&self) -> u64 {
        self.start + self.entries.len() as u64
    }

    fn push(&mut self, entry: FeedEntry) {
        if self.entries.len() == MAX_FEED_ENTRIES {
            self.entries.pop_front();
            self.start += 1;
        }
        self.entries.push_back(entry);
    }

    /// Records a change of an agent that observers cannot see.
    pub(super) fn note_agent(&mut self, id: &AgentId) {
        self.push(FeedEntry::Agent(id.clone()));
    }

    pub(super) fn note_host(&mut self, id: &AgentId) {
        self.push(FeedEntry::Host(id.clone()));
    }

    /// Records a change that can affect every agent.
    pub(super) fn invalidate(&mut self) {
        self.start = self.end() + 1;
        self.entries.clear();
    }

    /// Returns the entries from a position on, if the log has all of them.
    fn since(&self, position: Option<u64>) -> Option<impl Iterator<Item = &FeedEntry>> {
        let position = position.filter(|position| (self.start..=self.end()).contains(position))?;
        Some(self.entries.range((position - self.start) as usize..))
    }

    /// Returns the agents that have changed since a position, other than by the work of one framework.
    fn changed_agents(
        &self,
        position: Option<u64>,
        except: Option<&FrameworkId>,
    ) -> Option<BTreeSet<AgentId>> {
        let ids = self.since(position)?.filter_map(|entry| match entry {
            FeedEntry::Agent(id) => Some(id),
            FeedEntry::Work(id, owner) => (Some(owner) != except).then_some(id),
            FeedEntry::Host(_) | FeedEntry::Roles => None,
        });
        Some(ids.cloned().collect())
    }

    fn quota_use_of_others(
        &mut self,
        agents: &Agents,
        frameworks: &Frameworks,
        quotas: &BTreeMap<Role, Quota>,
        own: Option<&FrameworkId>,
    ) -> BTreeMap<Role, Resources> {
        if quotas.is_empty() {
            self.usage = RoleUsage::default();
        } else {
            self.update_role_usage(agents, frameworks);
        }
        let mut by_role: BTreeMap<Role, Resources> = BTreeMap::new();
        for ((_, role), used) in self.usage.sums.iter().filter(|((owner, _), _)| Some(owner) != own) {
            for limited in role.with_ancestors().filter(|role| quotas.contains_key(role)) {
                *by_role.entry(limited).or_default() += used;
            }
        }
        // The built-in scheduler must not lend a guarantee on which a framework may count at any time.
        let others =
            frameworks.all().values().filter(|other| Some(&other.id) != own && !other.info.is_built_in());
        for role in others.flat_map(|other| &other.info.roles).flat_map(Role::with_ancestors) {
            if quotas.get(&role).is_some_and(|quota| !quota.guarantees.is_empty()) {
                by_role.entry(role).or_default();
            }
        }
        by_role
    }

    fn update_role_usage(&mut self, agents: &Agents, frameworks: &Frameworks) {
        let mut usage = std::mem::take(&mut self.usage);

        let all = || agents.registered().keys().chain(usage.by_agent.keys()).cloned().collect();
        for id in self.changed_agents(usage.position, None).unwrap_or_else(all) {
            for (user, amounts) in usage.by_agent.remove(&id).unwrap_or_default() {
                *usage.sums.entry(user).or_default() -= &amounts;
            }
            for (user, resources) in agents.used_on(frameworks, &id) {
                let amounts = quota_amounts(&resources);
                *usage.sums.entry(user.clone()).or_default() += &amounts;
                *usage.by_agent.entry(id.clone()).or_default().entry(user).or_default() += amounts;
            }
        }
        usage.sums.retain(|_, amounts| !amounts.is_empty());
        usage.position = Some(self.end());
        self.usage = usage;
    }
}

impl Master {
    /// Passes the changes among the outputs of a step to the log and to the holds.
    pub(super) fn record_changes(&mut self, outputs: &[Output]) {
        for output in outputs {
            let Output::Changed(change) = output else { continue };
            if let Change::AgentRemoved(id) = change {
                self.discard_ledger(id);
            }
            match change {
                Change::AgentAdded(id) | Change::AgentUpdated(id) | Change::AgentRemoved(id) => {
                    self.feed.push(FeedEntry::Agent(id.clone()));
                    self.gangs.review_holds_on(id);
                    self.review_gpus_on(id);
                    self.review_silence(id);
                }
                Change::AgentMoved(id) => {
                    // Each arrival has an entry already, and the log must hold those of all agents.
                    if self.agents.get(id).is_none() {
                        self.feed.note_host(id);
                    }
                    self.review_silence(id);
                }
                Change::TaskAdded(task) | Change::TaskUpdated { task, .. } => {
                    self.feed.push(FeedEntry::Work(task.agent_id.clone(), task.framework_id.clone()));
                    self.gangs.review_holds_on(&task.agent_id);
                    self.update_inventory(task);
                    if protocol::gpus::is_part(task.resources.gpus()) {
                        self.review_gpus_on(&task.agent_id);
                    }
                }
                Change::Executor(framework_id, id) => {
                    self.feed.push(FeedEntry::Work(id.clone(), framework_id.clone()));
                    self.gangs.review_holds_on(id);
                }
                Change::Offer(_, id, _) => self.gangs.review_holds_on(id),
                Change::Roles => {
                    self.feed.push(FeedEntry::Roles);
                    self.gangs.review_all_holds();
                }
                Change::Maintenance => self.feed.invalidate(),
                Change::FrameworkAdded(_)
                | Change::FrameworkUpdated(_)
                | Change::FrameworkState(_)
                | Change::FrameworkRemoved(_)
                | Change::FrameworkForgotten(_)
                | Change::FrameworkRestored(_)
                | Change::TaskMoved(..) => {}
            }
        }
    }

    /// Returns the changes since a cursor to an administrator, or to the scheduler of a planning framework.
    pub(super) fn read_feed(&mut self, mut subject: Subject, query: &ClusterQuery) -> Response {
        let framework = query.framework_id.as_ref().and_then(|id| self.frameworks.get(id));
        let is_allowed = subject.is_admin()
            || framework.is_some_and(|one| {
                one.info.planning
                    && one.pid.is_some()
                    && self.permissions.authorize_call(&self.frameworks, &mut subject, &one.id).is_ok()
            });
        if is_allowed {
            let mut changes = self.cluster_changes(query);
            changes.recovery.take_if(|_| !subject.is_admin());
            Response::Cluster(Box::new(changes))
        } else {
            let reason = "Only administrators and subscribed frameworks with the label meseta.planning=true can follow the cluster";
            Response::Rejected(RejectionKind::Forbidden, reason.to_owned())
        }
    }

    /// Returns the changes since a cursor, in a time that is proportional to their number and that of the silent hosts.
    pub fn cluster_changes(&mut self, query: &ClusterQuery) -> ClusterUpdate {
        let own = query.framework_id.as_ref();
        let framework = own.and_then(|id| self.frameworks.get(id));
        let is_region_aware = framework.is_some_and(|one| one.info.can(Capability::RegionAware));
        // A position is valid only for the same view of the same master.
        let view = format!("{}.{}.{is_region_aware}.", self.info.id, own.map_or("", FrameworkId::as_str));
        let position = query.after.as_ref().and_then(|cursor| cursor.strip_prefix(&view)?.parse().ok());
        let changed = self.feed.changed_agents(position, own);
        let is_complete = changed.is_none();
        let mut agents = BTreeMap::new();
        for id in changed.unwrap_or_else(|| self.agents().keys().cloned().collect()) {
            let capacity = self.agents.get(&id).map(|agent| self.capacity(agent, own, is_region_aware));
            agents.insert(id, capacity);
        }
        let has_new_roles = self
            .feed
            .since(position)
            .is_none_or(|mut entries| entries.any(|entry| matches!(entry, FeedEntry::Roles)));
        let recovery = self.comparison().recovery_update(own, agents.keys());
        let down_machines = if is_complete { self.down_machines() } else { Vec::new() };
        ClusterUpdate {
            cursor: format!("{view}{}", self.feed.end()),
            is_complete,
            recovery,
            agents,
            impaired_hosts: self.impaired_hosts(position),
            down_machines,
            silent_agents: self.silent_hosts.stages(),
            roles: has_new_roles.then(|| self.role_policy()),
            used_by_others: self.feed.quota_use_of_others(
                &self.agents,
                &self.frameworks,
                &self.registry.quotas,
                own,
            ),
            masters_protocol: Some(protocol::version::PROTOCOL),
            has_rivals: self.frameworks().values().any(|other| other.pid.is_some() && Some(&other.id) != own),
        }
    }

    fn down_machines(&self) -> Vec<DownMachine> {
        let machines = self.registry.maintenance.down.iter();
        machines.map(|one| DownMachine { hostname: one.hostname.clone(), ip: one.ip.clone() }).collect()
    }

    /// Returns the hosts whose conditions may have changed since a position, or else all impaired hosts.
    fn impaired_hosts(&self, position: Option<u64>) -> BTreeMap<AgentId, Option<ImpairedHost>> {
        let describe = |id: &AgentId| (id.clone(), self.impaired_host(id));
        let Some(entries) = self.feed.since(position) else {
            let members = self.registry.admitted.keys().chain(self.registry.unreachable.keys());
            return members.map(describe).filter(|(_, host)| host.is_some()).collect();
        };
        let changed = entries.filter_map(|entry| match entry {
            FeedEntry::Agent(id) | FeedEntry::Host(id) => Some(id),
            FeedEntry::Work(..) | FeedEntry::Roles => None,
        });
        changed.map(describe).collect()
    }

    fn capacity(&self, agent: &Agent, own: Option<&FrameworkId>, is_region_aware: bool) -> AgentCapacity {
        let used = self.agents.used_on(&self.frameworks, &agent.id);
        let used = used.into_iter().filter(|((owner, _), _)| Some(owner) != own);
        // The framework has been told that its orphans have ended.
        let orphans = agent.orphans.iter().filter(|((owner, _), _)| Some(owner) == own);
        let orphans = orphans.map(|(_, orphan)| orphan.resources.clone());
        let used: Resources = used.map(|(_, resources)| resources).chain(orphans).sum();
        let domains = agent.info.domain.as_ref().zip(self.config.domain.as_ref());
        let is_remote = domains.is_some_and(|(theirs, home)| theirs.region != home.region);
        let is_leaving = agent.connected && agent.leaving;
        AgentCapacity {
            info: agent.info.clone(),
            address: agent.pid.address().to_string(),
            protocol: protocol::version::PROTOCOL,
            program: agent.version.program(),
            missing_features: agent.version.missing_features,
            gpus: agent.gpu_stocks(),
            network: agent.version.network.as_deref().copied(),
            // The number of copies of a shared volume is private to the master.
            used_by_others: used.filtered(|one| !one.is_shared()) + used.shared(),
            connected: agent.connected,
            deactivated: self.is_deactivated(agent)
                || is_leaving
                || agent.is_full
                || agent.health_problem().is_some()
                || !self.is_listed(agent)
                || (is_remote && !is_region_aware),
            draining: self.registry.drain(&agent.id).is_some(),
            unavailability: self.inverse_offers.unavailability(&agent.id),
        }
    }

    fn role_policy(&self) -> RolePolicy {
        let of_quotas = |part: fn(&Quota) -> &Amounts| {
            let present = self.quotas().iter().filter(|(_, quota)| !part(quota).is_empty());
            present.map(|(role, quota)| (role.clone(), part(quota).clone())).collect()
        };
        RolePolicy {
            listed: self.config.roles.clone(),
            weights: self.weights(),
            limits: of_quotas(|quota| &quota.limits),
            guarantees: of_quotas(|quota| &quota.guarantees),
            priorities: self.config.allocator.priorities.clone(),
            preemptible: self.config.preemptible_roles.clone(),
            preemption_notice: self.config.preemption_notice,
        }
    }
}

/// Returns the amounts that count for quotas, without reservations and volumes.
fn quota_amounts(resources: &Resources) -> Resources {
    let counted = resources.iter().filter(|one| !one.revocable && matches!(one.value, Value::Scalar(_)));
    counted.map(|one| Resource::new(one.name.clone(), one.value.clone())).collect()
}
