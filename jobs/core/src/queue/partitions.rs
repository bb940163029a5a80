//! Partitions, which are the words of an attribute of the agents, and the list of nodes that users see.

use std::collections::BTreeSet;

use api::job_file::{ALL_AGENTS, FEATURES_ATTRIBUTE, JobSpec, PARTITION_ATTRIBUTE, attribute_words};
use api::jobs::{MAX_PAGE, NodeList, NodeReport, NodeState, PartitionReport, QosReport};
use libactor::Time;
use protocol::{JobClass, Resources};

use super::JobQueue;
use super::handles::QueueView;
use crate::answers::Refusal;
use crate::fleet::Host;
use crate::store::Tables;
use crate::time::seconds;
use crate::usage::raised_to;

impl Host {
    fn state(&self) -> NodeState {
        let is_idle = self.free_load == self.total_load;
        if !self.capacity.connected {
            NodeState::Down
        } else if !self.is_usable {
            if is_idle { NodeState::Drained } else { NodeState::Draining }
        } else if is_idle {
            NodeState::Idle
        } else if self.free_load.cpus == 0 || self.free_load.mem == 0 {
            NodeState::Allocated
        } else {
            NodeState::Mixed
        }
    }

    fn report(&self, tables: &Tables) -> NodeReport {
        let condition = tables.blocking_condition(&self.id);
        let condition = condition.or_else(|| tables.overdue_condition(&self.id).filter(|_| self.is_usable));
        let plain_reason = if self.capacity.connected { "accepts no tasks" } else { "not responding" };
        let info = self.info();
        // The exact resources would show the reservations and volumes of other teams.
        let total = raised_to(&Resources::new(), &info.resources);
        let allocated = total.clone() - raised_to(&Resources::new(), &self.free);
        let disk = Resources::from_iter([protocol::Resource::scalar("disk", info.resources.scalar("disk"))]);
        let mut partitions: BTreeSet<_> = attribute_words(info, PARTITION_ATTRIBUTE).into_iter().collect();
        partitions.insert(ALL_AGENTS.to_owned());
        let slices = self.capacity.gpus.iter().filter(|stock| stock.model.is_slice());
        NodeReport {
            host: info.hostname.clone(),
            state: self.state(),
            reason_since: condition.as_ref().map(|one| seconds(Time::from_nanos(one.since.0))),
            reason: condition.map(|one| one.reason).or((!self.is_usable).then(|| plain_reason.to_owned())),
            partitions: partitions.into_iter().collect(),
            features: attribute_words(info, FEATURES_ATTRIBUTE),
            gpu_model: self
                .capacity
                .gpus
                .last()
                .map(|stock| stock.model.short_name())
                .or_else(|| attribute_words(info, "gpu_model").pop()),
            gpu_slices: slices.map(|stock| stock.healthy).sum(),
            total: (&(total + disk)).into(),
            allocated: (&allocated).into(),
        }
    }
}

impl JobQueue {
    pub(crate) fn set_default_partition(&mut self, name: Option<String>) {
        self.default_partition = name;
    }
}

impl QueueView<'_> {
    /// Returns the names of the partitions, with repetitions.
    fn partition_names(&self) -> impl Iterator<Item = String> {
        // One agent for each value comes first, so that the search for a usable partition does not visit all agents.
        let samples =
            self.fleet.by_value(PARTITION_ATTRIBUTE).values().filter_map(|ids| self.fleet.get(ids.first()?));
        let of_agents = samples
            .chain(self.fleet.inventory())
            .flat_map(|host| attribute_words(host.info(), PARTITION_ATTRIBUTE));
        let configured =
            self.queue.default_partition.iter().chain(self.policy.rules.partitions.keys()).cloned();
        [ALL_AGENTS.to_owned()].into_iter().chain(configured).chain(of_agents)
    }

    fn sorted_partitions(&self) -> Vec<String> {
        self.partition_names().collect::<BTreeSet<_>>().into_iter().collect()
    }

    /// Refuses an unknown partition, unless the job has named it before.
    pub(crate) fn check_partitions(&self, spec: &JobSpec) -> Result<(), Refusal> {
        let previous =
            self.tables.find_current(&spec.name).map_or(&[][..], |old| &old.spec.placement.queue.partitions);
        let is_unknown =
            |name: &&String| !previous.contains(name) && !self.partition_names().any(|known| known == **name);
        match spec.placement.queue.partitions.iter().find(is_unknown) {
            Some(name) if !self.queue.awaits_agents(self.now) => Err(Refusal::Invalid(format!(
                "there is no partition '{name}'; the partitions are: {:.1000}",
                self.sorted_partitions().join(", ")
            ))),
            Some(_) | None => Ok(()),
        }
    }

    fn qos_reports(&self) -> Vec<QosReport> {
        let mut all = self.policy.rules.qos.clone();
        for class in JobClass::ALL {
            all.entry(class.into()).or_default().class = class;
        }
        let reports = all.into_iter().map(|(name, qos)| QosReport {
            name: name.to_string(),
            class: qos.class,
            priority: qos.priority,
            teams: qos.limits.teams.iter().map(ToString::to_string).collect(),
            max_time_secs: qos.limits.max_time_secs,
            max_nodes: qos.limits.max_nodes,
            max_cpus: qos.max_cpus,
            max_gpus: qos.max_gpus,
            user_cpus: qos.user_cpus,
            user_gpus: qos.user_gpus,
            user_running_jobs: qos.user_running_jobs,
            user_submitted_jobs: qos.user_submitted_jobs,
        });
        reports.collect()
    }

    /// Returns a page of the agents, with a report for each partition.
    pub(crate) fn node_list(&self, offset: usize, report: impl Fn(String) -> PartitionReport) -> NodeList {
        let hosts = self.fleet.inventory();
        let describe = |host: &Host| match self.fleet.expected_host(host, self.tables) {
            Some(expected) => expected.report(self.tables),
            None => host.report(self.tables),
        };
        NodeList {
            next: Some(offset.saturating_add(MAX_PAGE)).filter(|next| *next < self.fleet.inventory().count()),
            nodes: hosts.skip(offset).take(MAX_PAGE).map(describe).collect(),
            partitions: self.sorted_partitions().into_iter().map(report).collect(),
            default_partition: self.queue.default_partition.as_deref().unwrap_or(ALL_AGENTS).to_owned(),
            qos: self.qos_reports(),
        }
    }
}
