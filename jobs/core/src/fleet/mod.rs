//! The agents, with the resources that are booked on them. Indexes find agents without a scan of the cluster.
//!
//! [`Fleet`] gets the capacities that the master reports, and the bookings that the queue makes. It derives the free
//! resources of each [`Host`]: its total, minus its bookings and the use by other frameworks.
//!
//! # State
//! `Fleet` has the registered agents, the bookings on absent agents, and the excluded and silent agents. Its indexes order the agents
//! by free resources, size, next end of a task, lowest tier, and each field that a constraint can name. Only conditions are stored.
//!
//! # Invariants
//! - The indexes for placement contain exactly the *usable* agents, which are connected, and not deactivated, draining or excluded.
//! - A booking outlasts the absence of its agent, and counts again when that agent returns.
//! - The booked parts of a shared GPU add up to at most one device.
//! - A search by resources returns agents with GPUs last, so that other tasks leave them free.
//!
//! | module | content |
//! |---|---|
//! | `bookings`, `standing` | the resources of a task, its latest end, and the jobs that may preempt it |
//! | `claims` | the resources that are free, or that only scavengers use |
//! | `load`, `gpus` | the amounts by which agents are indexed, and the entries for models of GPUs |
//! | `task_counts` | the number of a job's tasks in each rack, zone or other group of agents |
//! | `inventory` | the conditions of hosts, and the hosts that are away |
//! | `maintenance` | the hosts whose agents the master has removed for maintenance |
//! | `obstacles` | the reasons with which other parts reject an agent |
//! | `readiness` | the effect of a silent host on the reported states of its tasks |

mod bookings;
mod claims;
mod gpus;
mod inventory;
mod load;
mod maintenance;
mod obstacles;
mod readiness;
mod standing;
mod task_counts;
#[cfg(test)]
mod tests;

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::sync::Arc;

use api::cluster::{AgentCapacity, DownMachine, Silence};
use api::job_file::{Constraint, GpuFilter, JobId, Rule};
use libactor::Time;
use protocol::gpus::GpuModel;
use protocol::{AgentId, AgentInfo, Ranges, Resources, Role};

pub(super) use bookings::{Booking, BookingKey, NEVER, Tenancy, UNKNOWN};
pub(super) use claims::{Claim, Unclaimed};
pub(super) use gpus::{model_entry, plan_entries, share_prefix, shared_devices, unsliced_gpus};
pub(super) use load::Load;
pub(super) use obstacles::GpuShortage;
pub use obstacles::Obstacle;
pub(super) use standing::{Branch, LimitScope, ShareAccount, Standing, Tier};
pub(super) use task_counts::{CountedTask, TaskCounts, ValueCounts};

use super::store::{JobKey, TaskKey};
use crate::limits::MAX_AGENT_CHANGES;

/// An agent with its bookings.
#[derive(Debug)]
pub(super) struct Host {
    pub(super) id: AgentId,
    pub(super) capacity: AgentCapacity,
    /// The bookings in the order of their ends.
    pub(super) bookings: Vec<Arc<Booking>>,
    booked: Resources,
    /// The resources of the idle agent. Like the free ones, they include the entries of [`gpus`].
    pub(super) total: Resources,
    /// Whether all GPUs are of one model, and none is a slice or is shared.
    pub(super) has_plain_gpus: bool,
    pub(super) free: Resources,
    pub(super) free_load: Load,
    pub(super) unclaimed: Unclaimed,
    pub(super) total_load: Load,
    /// Whether a port is free, and no resource is reserved or special. A [`Load`] then decides about simple tasks.
    pub(super) is_plain: bool,
    pub(super) has_exclusive_task: bool,
    /// Whether new tasks may start here. Only such agents are in the indexes.
    pub(super) is_usable: bool,
}

impl Host {
    /// Returns a host that is not usable yet.
    fn new(id: AgentId, capacity: AgentCapacity, bookings: Vec<Arc<Booking>>) -> Self {
        let mut host = Self {
            id,
            booked: bookings.iter().map(|booking| &booking.resources).sum(),
            bookings,
            total: capacity.info.resources.clone() + gpus::stock_entries(&capacity.gpus),
            has_plain_gpus: true,
            free: Resources::new(),
            free_load: Load::default(),
            unclaimed: Unclaimed::default(),
            total_load: Load::of(&capacity.info.resources),
            is_plain: false,
            has_exclusive_task: false,
            is_usable: false,
            capacity,
        };
        host.count_free();
        host
    }

    pub(super) fn info(&self) -> &AgentInfo {
        &self.capacity.info
    }

    /// Returns the bookings of the services on every agent.
    pub(super) fn residents(&self) -> impl Iterator<Item = &Arc<Booking>> {
        self.bookings.iter().filter(|booking| booking.tenancy == Tenancy::Resident)
    }

    /// Returns the resources that the services on every agent leave to other tasks.
    pub(super) fn beside_residents(&self) -> Resources {
        self.info().resources.clone() - self.residents().map(|booking| &booking.resources).sum()
    }

    /// Returns the roles of the reserved resources, other than those of volumes.
    fn reservers(&self) -> impl Iterator<Item = &Role> {
        let resources = self.info().resources.iter().filter(|one| one.disk.is_none());
        resources.filter_map(|one| Some(&one.reservations.last()?.role))
    }

    fn count_free(&mut self) {
        let total = &self.capacity.info.resources;
        self.free = self.total.clone();
        if !self.capacity.gpus.is_empty() {
            let shared = gpus::shared_devices(&self.booked);
            self.has_plain_gpus =
                shared.is_empty() && matches!(&self.capacity.gpus[..], [only] if !only.model.is_slice());
            self.free += shared;
        }
        self.free -= &self.capacity.used_by_others;
        self.free -= &self.booked;
        self.free_load = Load::of(&self.free);
        let scavengers = self.bookings.iter().filter(|booking| booking.standing.gives_way);
        self.unclaimed = Unclaimed {
            load: scavengers.fold(self.free_load, |sum, booking| sum.plus(booking.load)),
            of_cpu_tasks: self
                .bookings
                .iter()
                .map(|booking| booking.claim().of_cpu_task())
                .fold(Load::default(), Load::plus),
        };
        self.has_exclusive_task = self.bookings.iter().any(|booking| booking.tenancy == Tenancy::Exclusive);
        self.is_plain = !self.free.named("ports").is_empty()
            && total.iter().all(|one| one.reservations.is_empty() && one.disk.is_none() && !one.revocable);
    }

    fn unused_slices(&self) -> UnusedSlices {
        if !self.capacity.gpus.iter().any(|stock| stock.model.is_slice()) {
            return UnusedSlices::default();
        }
        let slices = |resources: &Resources| resources.gpus().millis() - unsliced_gpus(resources);
        let scavengers = self.bookings.iter().filter(|booking| booking.standing.gives_way);
        let scavenged: u64 = scavengers.map(|booking| slices(&booking.resources)).sum();
        let free = slices(&self.free);
        UnusedSlices { free, unclaimed: free + scavenged }
    }

    /// Returns the time at which the next resources become free.
    fn next_end(&self) -> Time {
        let of_others = if self.capacity.used_by_others.is_empty() { NEVER } else { UNKNOWN };
        self.bookings.first().map_or(of_others, |first| first.end.min(of_others))
    }

    pub(super) fn lowest_tier(&self) -> Option<Tier> {
        self.bookings.iter().map(|booking| booking.standing.tier).min()
    }
}

/// The MIG slices among the unused GPUs, in thousandths.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct UnusedSlices {
    pub(super) free: u64,
    /// The slices that are free, or that only scavengers use.
    pub(super) unclaimed: u64,
}

/// Sets of agents by a key.
#[derive(Debug)]
struct AgentIndex<K>(BTreeMap<K, BTreeSet<AgentId>>);

impl<K> Default for AgentIndex<K> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

/// The direction of a change of the indexes.
#[derive(Clone, Copy, PartialEq)]
enum IndexChange {
    Add,
    Remove,
}

impl<K: Ord> AgentIndex<K> {
    fn apply(&mut self, change: IndexChange, key: K, id: &AgentId) {
        if change == IndexChange::Add {
            self.0.entry(key).or_default().insert(id.clone());
        } else if let Some(agents) = self.0.get_mut(&key) {
            agents.remove(id);
            if agents.is_empty() {
                self.0.remove(&key);
            }
        }
    }
}

impl AgentIndex<Load> {
    /// Returns the agents whose keys contain a load, the smallest first. It skips ranges of keys that are too small.
    fn containing(&self, need: Load) -> impl Iterator<Item = &AgentId> {
        let mut start = Included(need);
        let sets = std::iter::from_fn(move || {
            loop {
                let (load, agents) = self.0.range((start, Unbounded)).next()?;
                if load.contains(need) {
                    start = Excluded(*load);
                    return Some(agents);
                }
                start = Included(load.next_containing(need));
            }
        });
        sets.flatten()
    }
}

/// The port on which an agent listens, and the ports that it has for tasks.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct AgentPorts {
    own: u16,
    offered: Ranges,
}

/// The indexes of the agents with GPUs, or of those without.
#[derive(Debug, Default)]
struct Partition {
    by_free: AgentIndex<Load>,
    by_total: AgentIndex<Load>,
    by_next_end: AgentIndex<Time>,
    by_lowest_tier: AgentIndex<Tier>,
}

/// A selection of agents for a task, with an order. Agents with GPUs always follow those without.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum HostOrder {
    /// Agents with enough free resources, the fullest first.
    Pack,
    /// Agents with enough free resources, the emptiest first.
    Spread,
    /// Agents that are large enough, the smallest first.
    Size,
    /// All agents, the emptiest first.
    Emptiest,
    /// All agents, by the next end of a task.
    NextEnd,
    /// Agents that have tasks below a tier, the lowest first.
    Below(Tier),
}

impl Partition {
    fn agents(&self, order: HostOrder, need: Load) -> Box<dyn Iterator<Item = &AgentId> + '_> {
        match order {
            HostOrder::Pack => Box::new(self.by_free.containing(need)),
            HostOrder::Spread => {
                let sets = self.by_free.0.range(need..).rev().filter(move |(load, _)| load.contains(need));
                Box::new(sets.flat_map(|(_, agents)| agents))
            }
            HostOrder::Size => Box::new(self.by_total.containing(need)),
            HostOrder::Emptiest => Box::new(self.by_free.0.values().rev().flatten()),
            HostOrder::NextEnd => Box::new(self.by_next_end.0.values().flatten()),
            HostOrder::Below(tier) => {
                Box::new(self.by_lowest_tier.0.range(..tier).flat_map(|(_, agents)| agents))
            }
        }
    }
}

/// The usable agents that have room first.
pub(super) struct EarlyHosts<'a> {
    pub(super) hosts: Vec<&'a Host>,
    /// The first end of a task on any other agent without GPUs, and on any with GPUs.
    other_ends: [Time; 2],
}

impl EarlyHosts<'_> {
    /// Returns the time from which other agents may get room for a task of a size.
    pub(super) fn until(&self, need: Load) -> Time {
        self.other_ends[usize::from(need.gpus > 0)..].iter().copied().fold(NEVER, Time::min)
    }
}

/// The scheduler's picture of the agents.
#[derive(Debug, Default)]
pub(super) struct Fleet {
    hosts: BTreeMap<AgentId, Host>,
    /// The bookings on agents that are not registered.
    away: BTreeMap<AgentId, Vec<Arc<Booking>>>,
    excluded: BTreeSet<AgentId>,
    /// The hosts whose agents are not registered, as if they were idle.
    absent: BTreeMap<AgentId, Host>,
    /// The registered agents that are not usable.
    closed: BTreeSet<AgentId>,
    /// The agents with the condition `Overdue`.
    overdue: BTreeSet<AgentId>,
    /// The former agents of the hosts with the condition `Maintenance`.
    in_maintenance: BTreeSet<AgentId>,
    down_machines: Vec<DownMachine>,
    /// The master's opinion about the hosts that do not respond.
    silences: BTreeMap<AgentId, Silence>,
    /// The tasks on agents that are draining or silent.
    endangered: BTreeSet<TaskKey>,
    /// The agents without GPUs, and those with GPUs.
    partitions: [Partition; 2],
    /// The agents by the value of each field that a constraint can name.
    by_field: BTreeMap<String, AgentIndex<String>>,
    /// All registered agents, by their CPUs, memory and GPUs.
    by_hardware: AgentIndex<Resources>,
    /// All registered agents, by the roles for which they have reserved resources.
    by_reserver: AgentIndex<Role>,
    /// All registered agents, by their ports.
    by_ports: AgentIndex<AgentPorts>,
    /// The tasks on registered agents, for the constraints that count them.
    task_counts: TaskCounts,
    /// Number of usable agents.
    usable: usize,
    /// The free resources of the usable agents.
    free_load: Load,
    /// The resources of the usable agents that are free, or that only scavengers use.
    unclaimed_load: Load,
    /// The slices in these two loads.
    unused_slices: UnusedSlices,
    /// The usable agents by their models of GPUs.
    by_gpu_model: AgentIndex<GpuModel>,
    /// Counts the changes that affect whether a job can ever start.
    epoch: u64,
    /// The agent of each of the last such changes, the newest first.
    changed: VecDeque<AgentId>,
    /// Counts the visits of agents and jobs, which measure the work of decisions.
    steps: Cell<u64>,
}

fn canonical_field(field: &str) -> &str {
    if field == "@hostname" { "hostname" } else { field }
}

impl Fleet {
    pub(super) fn get(&self, id: &AgentId) -> Option<&Host> {
        self.hosts.get(id)
    }

    pub(super) fn all(&self) -> impl ExactSizeIterator<Item = &Host> {
        self.hosts.values()
    }

    /// Returns the registered agents in sets that have the same CPUs, memory and GPUs.
    pub(super) fn by_hardware(&self) -> impl Iterator<Item = impl Iterator<Item = &Host>> {
        self.by_hardware.0.values().map(|agents| agents.iter().map(|id| self.visit(id)))
    }

    /// Returns one of each set of registered agents that have the same ports.
    pub(super) fn with_distinct_ports(&self) -> impl Iterator<Item = &Host> {
        self.by_ports.0.values().filter_map(BTreeSet::first).map(|id| &self.hosts[id])
    }

    pub(super) fn task_counts(&self) -> &TaskCounts {
        &self.task_counts
    }

    /// Returns the roles for which any agent has reserved resources, in ascending order.
    pub(super) fn reservers(&self) -> impl Iterator<Item = &Role> {
        self.by_reserver.0.keys()
    }

    pub(super) fn all_usable(&self) -> impl Iterator<Item = &Host> {
        self.all().inspect(|_| self.count_steps(1)).filter(|host| host.is_usable)
    }

    pub(super) fn bookings_on(&self, id: &AgentId) -> &[Arc<Booking>] {
        let bookings = self.hosts.get(id).map(|host| &host.bookings).or_else(|| self.away.get(id));
        bookings.map_or(&[], Vec::as_slice)
    }

    /// Returns the bookings on agents that are not registered.
    pub(super) fn bookings_away(&self) -> impl Iterator<Item = &Arc<Booking>> {
        self.away.values().flatten().inspect(|_| self.count_steps(1))
    }

    pub(super) fn steps(&self) -> u64 {
        self.steps.get()
    }

    pub(super) fn count_steps(&self, steps: usize) {
        self.steps.set(self.steps.get() + steps as u64);
    }

    /// Returns an agent from one of the indexes.
    pub(super) fn visit(&self, id: &AgentId) -> &Host {
        self.count_steps(1);
        &self.hosts[id]
    }

    /// Returns usable agents for a task of a size.
    pub(super) fn hosts(&self, order: HostOrder, need: Load) -> impl Iterator<Item = &Host> {
        let partitions = &self.partitions[usize::from(need.gpus > 0)..];
        partitions.iter().flat_map(move |partition| partition.agents(order, need)).map(|id| self.visit(id))
    }

    /// Returns up to `count` agents with GPUs and as many without: the emptiest ones, and those whose tasks end next.
    pub(super) fn early_hosts(&self, count: usize) -> EarlyHosts<'_> {
        let mut early = EarlyHosts { hosts: Vec::new(), other_ends: [NEVER; 2] };
        for (partition, other_end) in self.partitions.iter().zip(&mut early.other_ends) {
            let mut ids: BTreeSet<_> =
                partition.agents(HostOrder::Emptiest, Load::default()).take(count / 2).collect();
            for id in partition.agents(HostOrder::NextEnd, Load::default()) {
                if ids.len() == count && !ids.contains(id) {
                    *other_end = self.hosts[id].next_end();
                    break;
                }
                ids.insert(id);
            }
            early.hosts.extend(ids.into_iter().map(|id| self.visit(id)));
        }
        early
    }

    /// Returns the usable agents by their values of a field.
    pub(super) fn by_value(&self, field: &str) -> &BTreeMap<String, BTreeSet<AgentId>> {
        static NONE: BTreeMap<String, BTreeSet<AgentId>> = BTreeMap::new();
        self.by_field.get(canonical_field(field)).map_or(&NONE, |index| &index.0)
    }

    /// Adds, replaces or removes an agent. Its bookings stay.
    pub(super) fn set(&mut self, id: &AgentId, capacity: Option<AgentCapacity>) {
        if let Some(new) = &capacity
            && let Some(old) = self.hosts.get(id).map(|host| &host.capacity)
            && *old == (AgentCapacity { used_by_others: old.used_by_others.clone(), ..new.clone() })
        {
            self.edit(id, |host| host.capacity.used_by_others = new.used_by_others.clone());
            return;
        }
        self.remove(id);
        if let Some(capacity) = capacity {
            self.insert(id, capacity);
        }
        self.index_endangered(id);
    }

    fn endangers_tasks(&self, id: &AgentId) -> bool {
        self.silences.contains_key(id) || self.agent(id).is_some_and(|agent| agent.draining)
    }

    fn index_endangered(&mut self, id: &AgentId) {
        let tasks: Vec<TaskKey> = self.tasks_on(id).cloned().collect();
        if self.endangers_tasks(id) {
            self.endangered.extend(tasks);
        } else {
            for key in &tasks {
                self.endangered.remove(key);
            }
        }
    }

    /// Returns the tasks of a job whose agents are draining or silent.
    pub(super) fn endangered_tasks(&self, name: &JobId) -> impl Iterator<Item = &TaskKey> + use<'_> {
        self.endangered.range(TaskKey::all_of(name)).inspect(|_| self.count_steps(1))
    }

    pub(super) fn exclude(&mut self, id: &AgentId, is_excluded: bool) {
        let has_changed =
            if is_excluded { self.excluded.insert(id.clone()) } else { self.excluded.remove(id) };
        if has_changed && let Some(capacity) = self.remove(id) {
            self.insert(id, capacity);
        }
    }

    fn remove(&mut self, id: &AgentId) -> Option<AgentCapacity> {
        self.index_description(id, IndexChange::Remove);
        self.index_bookings(id, IndexChange::Remove);
        let host = self.hosts.remove(id)?;
        self.closed.remove(id);
        if !host.bookings.is_empty() {
            self.away.insert(id.clone(), host.bookings);
        }
        Some(host.capacity)
    }

    fn insert(&mut self, id: &AgentId, capacity: AgentCapacity) {
        let mut bookings = self.away.remove(id).unwrap_or_default();
        bookings.sort_by_key(|booking| booking.end);
        let is_active = capacity.connected && !capacity.deactivated && !capacity.draining;
        let mut host = Host::new(id.clone(), capacity, bookings);
        host.is_usable = is_active && !self.excluded.contains(id);
        if !host.is_usable {
            self.closed.insert(id.clone());
        }
        self.hosts.insert(id.clone(), host);
        self.index_description(id, IndexChange::Add);
        self.index_bookings(id, IndexChange::Add);
    }

    pub(super) fn book(&mut self, booking: &Arc<Booking>) {
        if booking.end == NEVER {
            self.note_change(&booking.agent_id);
        }
        if let BookingKey::Task(key) = &booking.key
            && self.endangers_tasks(&booking.agent_id)
        {
            self.endangered.insert(key.clone());
        }
        if let Some(host) = self.hosts.get(&booking.agent_id) {
            self.task_counts.apply(IndexChange::Add, booking, host);
        } else {
            self.away.entry(booking.agent_id.clone()).or_default().push(booking.clone());
        }
        self.edit(&booking.agent_id, |host| {
            let position = host.bookings.partition_point(|other| other.end <= booking.end);
            host.bookings.insert(position, booking.clone());
            host.booked += &booking.resources;
        });
    }

    pub(super) fn unbook(&mut self, booking: &Arc<Booking>) {
        if booking.end == NEVER {
            self.note_change(&booking.agent_id);
        }
        if let BookingKey::Task(key) = &booking.key {
            self.endangered.remove(key);
        }
        if let Some(host) = self.hosts.get(&booking.agent_id) {
            self.task_counts.apply(IndexChange::Remove, booking, host);
        }
        if let Some(bookings) = self.away.get_mut(&booking.agent_id) {
            bookings.retain(|other| !Arc::ptr_eq(other, booking));
            if bookings.is_empty() {
                self.away.remove(&booking.agent_id);
            }
        }
        self.edit(&booking.agent_id, |host| {
            host.bookings.retain(|other| !Arc::ptr_eq(other, booking));
            host.booked -= &booking.resources;
        });
    }

    /// Changes the use of an agent, if that is registered.
    fn edit(&mut self, id: &AgentId, change: impl FnOnce(&mut Host)) {
        self.index_bookings(id, IndexChange::Remove);
        if let Some(host) = self.hosts.get_mut(id) {
            change(host);
            host.count_free();
        }
        self.index_bookings(id, IndexChange::Add);
    }

    fn index_bookings(&mut self, id: &AgentId, change: IndexChange) {
        let Some(host) = self.hosts.get(id).filter(|host| host.is_usable) else { return };
        let partition = &mut self.partitions[usize::from(host.total_load.gpus > 0)];
        partition.by_free.apply(change, host.free_load, id);
        partition.by_next_end.apply(change, host.next_end(), id);
        if let Some(tier) = host.lowest_tier() {
            partition.by_lowest_tier.apply(change, tier, id);
        }
        let apply = if change == IndexChange::Add { Load::plus } else { Load::minus };
        self.free_load = apply(self.free_load, host.free_load);
        self.unclaimed_load = apply(self.unclaimed_load, host.unclaimed.load);
        let slices = host.unused_slices();
        let apply = if change == IndexChange::Add { u64::saturating_add } else { u64::saturating_sub };
        self.unused_slices.free = apply(self.unused_slices.free, slices.free);
        self.unused_slices.unclaimed = apply(self.unused_slices.unclaimed, slices.unclaimed);
    }

    fn index_description(&mut self, id: &AgentId, change: IndexChange) {
        let Some(host) = self.hosts.get(id) else { return };
        let hardware = host.info().resources.filtered(|one| ["cpus", "mem", "gpus"].contains(&&*one.name));
        self.by_hardware.apply(change, hardware, id);
        let offered = host.info().resources.ranges("ports");
        self.by_ports.apply(change, AgentPorts { own: host.info().port, offered }, id);
        for booking in &host.bookings {
            self.task_counts.apply(change, booking, host);
        }
        for role in host.reservers() {
            self.by_reserver.apply(change, role.clone(), id);
        }
        if !host.is_usable {
            return;
        }
        self.usable = if change == IndexChange::Add { self.usable + 1 } else { self.usable - 1 };
        self.partitions[usize::from(host.total_load.gpus > 0)].by_total.apply(change, host.total_load, id);
        for stock in &host.capacity.gpus {
            self.by_gpu_model.apply(change, stock.model.clone(), id);
        }
        let attributes = host.info().attributes.0.iter().map(|attribute| attribute.name.as_str());
        for field in attributes.chain(["hostname", "@region", "@zone"]) {
            let probe = Constraint { field: field.to_owned(), rule: Rule::Cluster };
            let Some(value) = probe.value(host.info()) else { continue };
            let index = self.by_field.entry(probe.field).or_default();
            index.apply(change, value, id);
            if index.0.is_empty() {
                self.by_field.remove(field);
            }
        }
        self.note_change(id);
    }

    pub(super) fn check(&self) {
        let indexed = self.partitions.iter().flat_map(|partition| &partition.by_free.0);
        let mut count = 0;
        for (load, agents) in indexed {
            count += agents.len();
            assert!(agents.iter().all(|id| self.hosts[id].free_load == *load), "the index must be current");
        }
        for host in self.hosts.values() {
            let is_within_device = |share: &protocol::Resource| {
                host.booked.scalar(&share.name).millis() <= protocol::gpus::WHOLE_GPU
            };
            assert!(
                gpus::shared_devices(&host.booked).iter().all(is_within_device),
                "parts must fit into their GPU"
            );
        }
        assert_eq!(count, self.usable, "each usable agent must be indexed once");
        let reservers: BTreeSet<&Role> = self.all().flat_map(Host::reservers).collect();
        assert!(self.reservers().eq(reservers), "the roles with reserved resources must be indexed");
        let agents = self.hosts.keys().chain(self.away.keys()).filter(|id| self.endangers_tasks(id));
        let endangered: BTreeSet<TaskKey> = agents.flat_map(|id| self.tasks_on(id)).cloned().collect();
        assert_eq!(endangered, self.endangered, "the tasks on draining and silent agents must be indexed");
    }

    pub(super) fn free_load(&self) -> Load {
        self.free_load
    }

    pub(super) fn unclaimed_load(&self) -> Load {
        self.unclaimed_load
    }

    pub(super) fn unused_slices(&self) -> UnusedSlices {
        self.unused_slices
    }

    /// Reports whether the usable agents have MIG slices, and a task with this filter may get other GPUs than these.
    pub(super) fn may_bypass_slices(&self, filter: &GpuFilter) -> bool {
        let models = || self.by_gpu_model.0.keys();
        let accepted = || models().filter(|model| filter.accepts(model));
        models().any(GpuModel::is_slice)
            && (!accepted().any(GpuModel::is_slice) || accepted().any(|model| !model.is_slice()))
    }

    pub(super) fn epoch(&self) -> u64 {
        self.epoch
    }

    /// Notes a change that may concern all agents.
    pub(super) fn advance_epoch(&mut self) {
        self.epoch += 1;
        self.changed.clear();
    }

    fn note_change(&mut self, id: &AgentId) {
        self.epoch += 1;
        self.changed.truncate(MAX_AGENT_CHANGES - 1);
        self.changed.push_front(id.clone());
    }

    /// Returns the agent of each change since an epoch, if all of them are known.
    pub(super) fn changes_since(&self, epoch: u64) -> Option<impl ExactSizeIterator<Item = &AgentId>> {
        let count = usize::try_from(self.epoch - epoch).ok()?;
        (count <= self.changed.len())
            .then(|| self.changed.iter().take(count).inspect(|_| self.count_steps(1)))
    }

    pub(super) fn agent(&self, id: &AgentId) -> Option<&AgentCapacity> {
        self.get(id).map(|host| &host.capacity)
    }

    /// Returns the resources of a registered agent that no task uses.
    pub(super) fn free_on(&self, id: &AgentId) -> Option<&Resources> {
        self.get(id).map(|host| &host.free)
    }

    /// Returns the registered agents that may have volumes.
    pub(super) fn agents_with_reservations(&self) -> impl Iterator<Item = &AgentId> {
        self.all().filter(|host| !host.is_plain).map(|host| &host.id)
    }

    pub(super) fn tasks_on(&self, id: &AgentId) -> impl Iterator<Item = &TaskKey> + use<'_> {
        self.bookings_on(id).iter().filter_map(|booking| match &booking.key {
            BookingKey::Task(key) => Some(key),
            BookingKey::Kept { .. } => None,
        })
    }

    /// Reports whether an agent is registered, and can get new tasks.
    pub(super) fn accepts_tasks(&self, id: &AgentId) -> bool {
        self.get(id).is_some_and(|host| host.is_usable)
    }

    /// Returns the number of agents that can get tasks.
    pub(super) fn usable_agents(&self) -> usize {
        self.usable
    }

    pub(super) fn silence(&self, id: &AgentId) -> Option<Silence> {
        self.silences.get(id).copied()
    }

    pub(super) fn silent_hosts(&self) -> usize {
        self.silences.len()
    }

    /// Replaces the list of silent hosts. Returns the agents whose entries have changed.
    pub(super) fn replace_silences(&mut self, silences: BTreeMap<AgentId, Silence>) -> BTreeSet<AgentId> {
        let old = std::mem::replace(&mut self.silences, silences);
        let all = old.keys().chain(self.silences.keys());
        let changed: BTreeSet<AgentId> =
            all.filter(|id| old.get(*id) != self.silences.get(*id)).cloned().collect();
        for id in &changed {
            self.index_endangered(id);
        }
        changed
    }

    pub(super) fn is_connected(&self, id: &AgentId) -> bool {
        self.agent(id).is_some_and(|agent| agent.connected)
    }
}

pub(super) fn ip_of(address: &str) -> String {
    let (ip, _) = address.rsplit_once(':').unwrap_or_default();
    ip.trim_matches(['[', ']']).to_owned()
}
