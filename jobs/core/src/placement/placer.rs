//! The test whether an instance fits on an agent. Starts, reservations, plans and explanations all use [`Placer`].

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, OnceLock};

use api::job_file::{JobKind, JobSpec, Rule};
use protocol::directory::may_take_address;
use protocol::gpus::GpuPlan;
use protocol::{AgentId, Ranges, Resources, Role};

use super::Sites;
use super::gpus::GpuNeed;
use crate::fleet::{Booking, BookingKey, Fleet, Host, HostOrder, Load, NEVER, Obstacle, ValueCounts};
use crate::launch::{port_resources, size_of_task, sizes};
use crate::routing::CONTAINER_ADDRESSES;
use crate::store::{Attempt, JobVersion, VolumeClaim, VolumeKey};
use crate::volumes::{VolumeGroup, VolumePlan, is_ordinary, plan_volumes};

/// The resources for one instance.
#[derive(Clone, Debug)]
pub(crate) struct Fit {
    /// The resources of each container, in the order of [`crate::launch::sizes`]. The first one has the
    /// ports.
    pub(crate) parts: Vec<Resources>,
    pub(crate) ports: Vec<u16>,
    pub(crate) volumes: Option<VolumePlan>,
    /// Absent if any unused GPUs of the agent will do.
    pub(crate) gpus: Option<Box<GpuPlan>>,
    /// The resources of the agent that stay free.
    pub(crate) rest: Resources,
}

/// An instance with the place that was found for it.
#[derive(Clone, Debug)]
pub(crate) struct Placement {
    pub(crate) position: u32,
    pub(crate) agent_id: AgentId,
    pub(crate) fit: Fit,
}

/// Reports whether a job has constraints that depend on its other tasks.
pub(crate) fn counts_tasks(spec: &JobSpec) -> bool {
    spec.placement.constraints.iter().any(|constraint| constraint.counts_tasks())
}

/// Reports whether such constraints count the active tasks. Those of a gang count only its own members, also in an array.
pub(crate) fn counts_recorded_tasks(spec: &JobSpec) -> bool {
    counts_tasks(spec) && spec.gang().is_none()
}

/// Tests agents for the instances of one job, and counts these instances for its constraints.
#[derive(Clone)]
pub(crate) struct Placer {
    pub(crate) version: Arc<JobVersion>,
    /// Number of tasks by value, for each constraint. GROUP_BY has an entry for each group that the job can use.
    counts: Vec<ValueCounts>,
    /// The groups of each GROUP_BY that will have no room for a further task. An even spread does not wait for them.
    full_groups: Vec<BTreeSet<String>>,
    by_agent: BTreeMap<AgentId, usize>,
    /// Whether the indexes provide the numbers of tasks, in place of `counts` and `by_agent`.
    reads_index: bool,
    /// Agents on which the job's launches keep failing.
    pub(crate) barred: Vec<AgentId>,
    volume_group: VolumeGroup,
    /// Computed for the first agent with GPUs on which the answer matters.
    suits_agents_without_gpus: OnceLock<bool>,
}

impl Placer {
    pub(crate) fn new<'a>(
        sites: &Sites<'_>,
        version: &Arc<JobVersion>,
        tasks: impl IntoIterator<Item = &'a Attempt>,
    ) -> Self {
        let spec = &version.spec;
        let fleet = sites.fleet;
        let counts = vec![BTreeMap::new(); spec.placement.constraints.len()];
        let mut placer = Self {
            version: version.clone(),
            full_groups: vec![BTreeSet::new(); counts.len()],
            counts,
            by_agent: BTreeMap::new(),
            reads_index: false,
            barred: sites.faults.barred_agents(&spec.name).to_vec(),
            volume_group: sites.volumes.volume_group(spec),
            suits_agents_without_gpus: OnceLock::new(),
        };
        for (index, constraint) in spec.placement.constraints.iter().enumerate() {
            if matches!(constraint.rule, Rule::GroupBy(_)) {
                placer.find_groups(sites, index);
            }
        }
        if spec.kind() == JobKind::Service || counts_recorded_tasks(spec) {
            for task in tasks {
                fleet.count_steps(1);
                if let Some(host) = fleet.get(&task.agent_id) {
                    let is_leaving = task.is_stopping() || host.capacity.draining;
                    placer.count(host, task.template == version.template && !is_leaving);
                }
            }
        }
        placer
    }

    /// Lists the groups of the GROUP_BY at an index.
    fn find_groups(&mut self, sites: &Sites<'_>, index: usize) {
        let constraints = &self.version.spec.placement.constraints;
        let need = Load::of(&size_of_task(&self.version.spec));
        for (value, agents) in sites.fleet.by_value(&constraints[index].field) {
            let hosts = agents.iter().map(|id| sites.fleet.visit(id));
            let mut admitted =
                hosts.filter(|host| constraints.iter().all(|one| one.admits(host.info()))).peekable();
            if admitted.peek().is_none() {
                continue;
            }
            self.counts[index].insert(value.clone(), 0);
            if !admitted.any(|host| self.will_have_room(sites, host, need)) {
                self.full_groups[index].insert(value.clone());
            }
        }
    }

    /// Reports whether an agent can take a further task, once batch tasks and the job's outdated instances have ended.
    fn will_have_room(&self, sites: &Sites<'_>, host: &Host, need: Load) -> bool {
        /// A position without volumes of its own.
        const NEW_POSITION: u32 = u32::MAX;
        let spec = &self.version.spec;
        if !host.total_load.contains(need)
            || self.barred.contains(&host.id)
            || self.check_abilities(sites, host).is_err()
            || sites.partition_on(spec, host.info()).is_err()
        {
            return false;
        }
        if self.is_simple_on(host) && host.free_load.contains(need) {
            return true;
        }
        let ending = host.bookings.iter().filter(|booking| self.can_wait_for(sites, booking));
        let room: Resources =
            ending.map(|booking| &booking.resources).chain([&host.free, &host.capacity.used_by_others]).sum();
        Load::of(&room).contains(need) && self.carve(sites, host, &room, NEW_POSITION).is_ok()
    }

    fn can_wait_for(&self, sites: &Sites<'_>, booking: &Booking) -> bool {
        let is_outdated = |task: &Attempt| task.template != self.version.template;
        match &booking.key {
            _ if booking.end != NEVER => true,
            key if *key.job() != self.version.spec.name => false,
            BookingKey::Task(key) => sites.tables.tasks.get(key).is_some_and(is_outdated),
            BookingKey::Kept { .. } => true,
        }
    }

    /// Reports whether the job is spread over groups, which may have become full since this placer was created.
    pub(crate) fn has_groups(&self) -> bool {
        self.version.spec.placement.constraints.iter().any(|one| matches!(one.rule, Rule::GroupBy(_)))
    }

    /// Treats each group that has counted tasks as full, unless it contains one of these agents.
    pub(crate) fn close_groups_without(&mut self, with_room: &[&Host]) {
        for (index, constraint) in self.version.spec.placement.constraints.iter().enumerate() {
            let open: BTreeSet<String> =
                with_room.iter().filter_map(|host| constraint.value(host.info())).collect();
            let full =
                self.counts[index].iter().filter(|(group, count)| **count > 0 && !open.contains(*group));
            self.full_groups[index].extend(full.map(|(group, _)| group.clone()));
        }
    }

    /// Returns the groups that the GROUP_BY at an index compares, with the tasks that this placer has counted.
    fn open_groups(&self, index: usize) -> impl Iterator<Item = (&String, &usize)> {
        self.counts[index].iter().filter(move |(group, _)| !self.full_groups[index].contains(*group))
    }

    /// Returns a placer that reads the job's active tasks from the indexes, as they are at the time of each question.
    pub(crate) fn beside_active_tasks(sites: &Sites<'_>, version: &Arc<JobVersion>) -> Self {
        Self { reads_index: version.spec.gang().is_none(), ..Self::new(sites, version, []) }
    }

    /// Counts a task. An even spread concerns only the tasks that stay.
    pub(crate) fn count(&mut self, host: &Host, stays: bool) {
        *self.by_agent.entry(host.id.clone()).or_default() += usize::from(stays);
        for (constraint, counts) in self.version.spec.placement.constraints.iter().zip(&mut self.counts) {
            let Some(value) = constraint.value(host.info()) else { continue };
            match constraint.rule {
                Rule::GroupBy(_) => {
                    if let Some(count) = counts.get_mut(&value) {
                        *count += usize::from(stays);
                    }
                }
                Rule::Cluster if !stays => {}
                _ => *counts.entry(value).or_default() += 1,
            }
        }
    }

    /// Checks the constraints against the tasks that this placer has counted itself.
    pub(crate) fn check_constraints(&self, host: &Host) -> Result<(), Obstacle> {
        assert!(!self.reads_index, "a placer that reads the indexes must not ignore the active tasks");
        self.check_beside(host, self.by_agent.contains_key(&host.id), |index| &self.counts[index])
    }

    /// Checks the constraints against the job's other tasks.
    fn check_neighbors(&self, fleet: &Fleet, host: &Host) -> Result<(), Obstacle> {
        if !self.reads_index {
            return self.check_constraints(host);
        }
        let spec = &self.version.spec;
        let has_task = spec.is_on_every_agent() && fleet.tasks_on(&host.id).any(|key| key.job == spec.name);
        self.check_beside(host, has_task, |index| self.indexed_counts(fleet, index))
    }

    fn indexed_counts<'a>(&self, fleet: &'a Fleet, index: usize) -> &'a ValueCounts {
        let spec = &self.version.spec;
        let constraint = &spec.placement.constraints[index];
        let counts_all = matches!(constraint.rule, Rule::MaxPer(_));
        let staying = (!counts_all).then_some(self.version.template);
        fleet.task_counts().of(&spec.name, &constraint.field, staying)
    }

    /// Checks the constraints against some tasks. `counts_of` returns the tasks that the constraint at an index counts.
    fn check_beside<'a>(
        &self,
        host: &Host,
        has_task: bool,
        counts_of: impl Fn(usize) -> &'a ValueCounts,
    ) -> Result<(), Obstacle> {
        let spec = &self.version.spec;
        if spec.gang().is_some() && has_task {
            return Err(Obstacle::Member);
        }
        if spec.is_on_every_agent() && has_task {
            return Err(Obstacle::Constraint("one task on each host".to_owned()));
        }
        for (index, constraint) in spec.placement.constraints.iter().enumerate() {
            let tasks_with = |value: &String| counts_of(index).get(value).copied().unwrap_or(0);
            let value = || constraint.value(host.info());
            let has_room = match constraint.rule {
                Rule::MaxPer(max) => value().map_or(0, |value| tasks_with(&value)) < max,
                Rule::Cluster => {
                    counts_of(index).is_empty() || value().is_some_and(|value| tasks_with(&value) > 0)
                }
                Rule::GroupBy(groups) => {
                    let counts = counts_of(index);
                    let tasks_in = |group: &String| counts.get(group).copied().unwrap_or(0);
                    let group = value().filter(|value| self.counts[index].contains_key(value));
                    let here = group.as_ref().map_or(0, tasks_in);
                    let size = spec.gang().map_or(spec.size(), |gang| gang.nodes) as usize;
                    here < size.div_ceil(groups)
                        && (here == 0 || self.open_groups(index).all(|(other, _)| here <= tasks_in(other)))
                }
                Rule::Is(_) | Rule::IsNot(_) | Rule::Like(_) | Rule::Unlike(_) | Rule::Has(_) => true,
            };
            if !has_room || !constraint.admits(host.info()) {
                return Err(Obstacle::Constraint(constraint.to_string()));
            }
        }
        Ok(())
    }

    /// Asserts that the indexes give the same answers as a visit of all tasks.
    pub(crate) fn check_indexes(sites: &Sites<'_>, version: &Arc<JobVersion>) {
        let spec = &version.spec;
        if !counts_recorded_tasks(spec) {
            return;
        }
        let indexed = Self::beside_active_tasks(sites, version);
        let visited = Self::new(sites, version, sites.tables.tasks(&spec.name));
        for host in sites.fleet.all() {
            let answer = indexed.check_neighbors(sites.fleet, host);
            assert_eq!(answer, visited.check_constraints(host), "the tasks of {} must be counted", spec.name);
        }
    }

    /// Returns the number of counted tasks on an agent.
    pub(crate) fn tasks_on(&self, sites: &Sites<'_>, host: &Host) -> usize {
        if self.reads_index {
            return sites.tables.count_ordinary_on(&self.version.spec.name, self.version.template, &host.id);
        }
        self.by_agent.get(&host.id).copied().unwrap_or(0)
    }

    /// Reports whether a further task would put more than half of the counted tasks, rounded up, on an agent.
    pub(crate) fn crowds(&self, sites: &Sites<'_>, host: &Host) -> bool {
        let all = if self.reads_index {
            sites.tables.count_ordinary(&self.version.spec.name, Some(self.version.template))
        } else {
            self.by_agent.values().sum()
        };
        2 * self.tasks_on(sites, host) > all
    }

    /// Reports whether the agents without GPUs could run the tasks of one start if only their services ran.
    pub(crate) fn suits_agents_without_gpus(&self, sites: &Sites<'_>, need: Load, position: u32) -> bool {
        *self.suits_agents_without_gpus.get_or_init(|| {
            let hosts = sites.fleet.hosts(HostOrder::Size, need).take_while(|host| host.total_load.gpus == 0);
            let is_suitable = |host: &&Host| {
                let services = host.bookings.iter().rev().take_while(|booking| booking.end == NEVER);
                let rest = host.total.clone() - services.map(|booking| &booking.resources).sum();
                self.fit(sites, host, &rest, position).is_ok()
            };
            self.choose_members(hosts.filter(is_suitable)).is_some()
        })
    }

    /// Returns the volumes that bind an instance to an agent.
    pub(crate) fn claim<'a>(&self, sites: &Sites<'a>, position: u32) -> Option<&'a VolumeClaim> {
        sites
            .volumes
            .lent_claim(&self.version.spec)
            .or_else(|| self.own_claim(sites, position))
            .or_else(|| self.volume_group.anchor(sites.tables))
    }

    fn own_claim<'a>(&self, sites: &Sites<'a>, position: u32) -> Option<&'a VolumeClaim> {
        let spec = &self.version.spec;
        if !spec.task.has_data() {
            return None;
        }
        sites.tables.volumes.get(&VolumeKey::of_instance(&spec.name, position))
    }

    /// Checks that an agent has the features that the job needs.
    pub(crate) fn check_abilities(&self, sites: &Sites<'_>, host: &Host) -> Result<(), Obstacle> {
        // The agent may return with other features.
        if sites.fleet.is_absent(host) {
            return Ok(());
        }
        if host.capacity.program == protocol::version::AgentProgram::Mesos
            && self.version.needs_meseta_agent()
        {
            return Err(Obstacle::MesosAgent);
        }
        if self.version.spec.task.joins_cluster_network() {
            sites.network.check_network_on(sites.tables, &host.id, &host.capacity)?;
        }
        Ok(())
    }

    /// Checks all conditions for an agent other than its resources.
    pub(crate) fn admits(&self, sites: &Sites<'_>, host: &Host, position: u32) -> Result<(), Obstacle> {
        self.check_abilities(sites, host)?;
        if self.version.is_finite() && self.version.spec.task.is_bound() {
            // Such a job follows its volumes into any partition, but must not evade the limits that way.
            sites.check_limits_on(&self.version.spec, host.info())?;
        }
        if let Some(claim) = sites.volumes.claim_in_replacement(&self.version.spec, position) {
            return Err(Obstacle::Volume(claim.host.clone()));
        }
        self.volume_group.admits(sites.tables, &host.id, host.info())?;
        sites.volumes.borrow_on(&self.version.spec, &host.id)?;
        sites.volumes.check_disk_on(&self.version.spec, position, &host.id)?;
        if let Some(claim) = self.volume_group.anchor(sites.tables) {
            if sites.volumes.explain_named_volumes(&self.version.spec).is_some() {
                return Err(Obstacle::Volume(claim.host.clone()));
            }
            return self.check_neighbors(sites.fleet, host);
        }
        match self.own_claim(sites, position) {
            Some(claim) if claim.agent_id != host.id => Err(Obstacle::Volume(claim.host.clone())),
            Some(_) => Ok(()),
            None if self.barred.contains(&host.id) => Err(Obstacle::FailedLaunches),
            None => {
                sites.partition_on(&self.version.spec, host.info())?;
                self.check_neighbors(sites.fleet, host)
            }
        }
    }

    /// Reports whether the amounts of the standard resources alone decide if an instance fits on an agent.
    pub(crate) fn is_simple_on(&self, host: &Host) -> bool {
        let spec = &self.version.spec;
        let has_extras = spec.task.has_data()
            || spec.task.has_named_volumes()
            || !spec.task.ports.is_empty()
            || !spec.task.sidecars.is_empty();
        let size = &spec.task.resources;
        let has_simple_gpus = size.gpus.is_zero() || (host.has_plain_gpus && !size.has_gpu_details());
        host.is_plain
            && !has_extras
            && has_simple_gpus
            && spec.task.resources.custom.is_empty()
            && !self.may_lack_address(host)
    }

    /// Reports whether an agent has so many tasks that the job's team may have its share of the addresses.
    fn may_lack_address(&self, host: &Host) -> bool {
        let spec = &self.version.spec;
        let tasks = host.bookings.len();
        spec.task.joins_cluster_network()
            && !may_take_address(&spec.name.team(), tasks, CONTAINER_ADDRESSES.saturating_sub(tasks))
    }

    /// Applies the agent's rule for addresses, so that the task goes to another agent instead of failing on this one.
    fn check_address(&self, sites: &Sites<'_>, host: &Host, free: &Resources) -> Result<(), Obstacle> {
        // With more resources than are free now, the caller counts on the end of tasks, which frees addresses too.
        if !self.may_lack_address(host) || free.cpus().millis() > host.free_load.cpus {
            return Ok(());
        }
        let team = self.version.spec.name.team();
        let mut held = 0;
        let mut left = CONTAINER_ADDRESSES;
        for job in host.bookings.iter().map(|booking| booking.key.job()) {
            if sites.tables.find_current(job).is_some_and(|version| version.spec.task.joins_cluster_network())
            {
                held += usize::from(job.team() == team);
                left = left.saturating_sub(1);
            }
        }
        if may_take_address(&team, held, left) { Ok(()) } else { Err(Obstacle::AddressShare) }
    }

    /// Returns the resources for an instance on an agent that has `free` resources.
    pub(crate) fn fit(
        &self,
        sites: &Sites<'_>,
        host: &Host,
        free: &Resources,
        position: u32,
    ) -> Result<Fit, Obstacle> {
        self.admits(sites, host, position)?;
        self.carve(sites, host, free, position)
    }

    /// Takes the resources for an instance from free resources.
    pub(crate) fn carve(
        &self,
        sites: &Sites<'_>,
        host: &Host,
        free: &Resources,
        position: u32,
    ) -> Result<Fit, Obstacle> {
        let spec = &self.version.spec;
        self.check_address(sites, host, free)?;
        let role: Role = spec.role();
        // The ports vary, so that a new task does not get the requests for a previous one. Agents on one host may
        // have the same ports, so each position starts its search at another one.
        let offset = u64::from(position) * (spec.task.ports.len() as u64 + 1);
        let salt = sites.salt.wrapping_add(offset);
        let mut rest = free.clone();
        let plan = || plan_volumes(&self.version, self.own_claim(sites, position), position, salt, &mut rest);
        let volumes = spec.task.has_data().then(plan).transpose()?;
        let new_space = sites.volumes.space_for_named_volumes(spec);
        if !rest.contains(&new_space) {
            return Err(Obstacle::Resource("disk".to_owned()));
        }
        rest -= &new_space;
        let mut ordinary = rest.filtered(|resource| resource.allocatable_to(&role) && is_ordinary(resource));
        let ports = choose_ports(spec, maps_routes(sites, host), ordinary.ranges("ports"), salt)?;
        let mut parts = sizes(spec);
        parts[0] += port_resources(&ports);
        for part in &mut parts {
            let Some(found) = ordinary.find(part, &role) else {
                let short = part.iter().filter(|one| ordinary.scalar(&one.name) < part.scalar(&one.name));
                // The CPUs and the memory of a task often only follow from its GPUs.
                let short = short.min_by_key(|one| &*one.name != "gpus");
                return Err(Obstacle::Resource(short.map_or("resources", |one| &one.name).to_owned()));
            };
            ordinary -= &found;
            rest -= &found;
            *part = found;
        }
        let amount: protocol::Scalar = parts.iter().map(Resources::gpus).sum();
        let mut gpus = None;
        let has_unknown_models = host.capacity.gpus.is_empty() && sites.fleet.is_absent(host);
        if amount.millis() > 0 && !has_unknown_models {
            let filter = spec.task.resources.gpu_filter();
            let team = spec.name.team();
            let need = GpuNeed { amount, filter: &filter, team: &team, role: &role };
            gpus = need.take(host, free, &mut rest, salt).map_err(Obstacle::Gpus)?;
        }
        Ok(Fit { parts, ports, volumes, gpus, rest })
    }

    /// Returns the first agents on which the tasks of one start meet the constraints together. Each of the agents must
    /// be suitable for a single task.
    pub(crate) fn choose_members<'a>(
        &self,
        mut hosts: impl Iterator<Item = &'a Host>,
    ) -> Option<Vec<&'a Host>> {
        let spec = &self.version.spec;
        let count = spec.members() as usize;
        if count == 1 || !counts_tasks(spec) {
            return Some(hosts.take(count).collect::<Vec<_>>()).filter(|chosen| chosen.len() == count);
        }
        // With a constraint such as `rack CLUSTER`, the first member decides for all: try each value.
        let clusters =
            spec.placement.constraints.iter().filter(|constraint| constraint.rule == Rule::Cluster);
        let mut drafts: BTreeMap<Vec<Option<String>>, GangDraft<'a>> = BTreeMap::new();
        hosts.find_map(|host| {
            let values = clusters.clone().map(|constraint| constraint.value(host.info())).collect();
            let new = || GangDraft {
                placer: self.clone(),
                chosen: Vec::new(),
                deferred: BTreeMap::new(),
                offered: 0,
            };
            let draft = drafts.entry(values).or_insert_with(new);
            draft.add(host, count);
            (draft.chosen.len() == count).then(|| std::mem::take(&mut draft.chosen))
        })
    }
}

/// The members of a gang so far.
struct GangDraft<'a> {
    placer: Placer,
    chosen: Vec<&'a Host>,
    /// Agents that an even spread may admit once other groups have got members, by their groups.
    deferred: BTreeMap<Vec<Option<String>>, VecDeque<DeferredHost<'a>>>,
    /// Number of agents that were added.
    offered: usize,
}

struct DeferredHost<'a> {
    /// The position among the added agents.
    number: usize,
    host: &'a Host,
}

impl<'a> GangDraft<'a> {
    fn add(&mut self, host: &'a Host, count: usize) {
        self.offered += 1;
        if self.placer.check_constraints(host).is_err() {
            let constraints = self.placer.version.spec.placement.constraints.iter();
            let groups = constraints
                .map(|one| one.value(host.info()).filter(|_| matches!(one.rule, Rule::GroupBy(_))));
            self.deferred
                .entry(groups.collect())
                .or_default()
                .push_back(DeferredHost { number: self.offered, host });
            return;
        }
        let mut next = Some(host);
        while let Some(host) = next.filter(|_| self.chosen.len() < count) {
            // Further members remove no obstacle other than an uneven spread.
            if self.placer.check_constraints(host).is_ok() {
                self.placer.count(host, true);
                self.chosen.push(host);
            }
            next = self.take_deferred();
        }
    }

    /// Removes the first deferred agent whose groups have the fewest members.
    fn take_deferred(&mut self) -> Option<&'a Host> {
        let mut open: Vec<_> = self.deferred.iter_mut().filter(|(_, hosts)| !hosts.is_empty()).collect();
        for (index, counts) in self.placer.counts.iter().enumerate() {
            let fewest = LazyCell::new(|| self.placer.open_groups(index).map(|(_, count)| count).min());
            open.retain(|(groups, _)| {
                groups[index].as_ref().is_none_or(|group| fewest.is_none() || counts.get(group) <= *fewest)
            });
        }
        let (_, hosts) = open.into_iter().min_by_key(|(_, hosts)| hosts[0].number)?;
        hosts.pop_front().map(|first| first.host)
    }
}

/// Reports whether routed ports in the network `cluster` take ports of an agent.
///
/// No load balancer reaches the containers of an agent without root. Without teams, load balancers may run on any host.
fn maps_routes(sites: &Sites<'_>, host: &Host) -> bool {
    !sites.volumes.policy.separates_teams()
        || host.capacity.network.is_some_and(|network| network.identity.is_rootless)
}

/// Chooses the host ports of an instance. A member of a gang gets a further one for its rendezvous.
fn choose_ports(spec: &JobSpec, maps_routes: bool, offered: Ranges, salt: u64) -> Result<Vec<u16>, Obstacle> {
    let range = |first: u16, last: u16| [(u64::from(first), u64::from(last))].into_iter().collect::<Ranges>();
    let mut free = offered.intersection(&range(1, u16::MAX));
    for port in spec.task.ports.iter().filter_map(|port| port.host_port) {
        if !free.contains(&range(port, port)) {
            return Err(Obstacle::Port(Some(port)));
        }
        free.subtract(&range(port, port));
    }
    let mut any = || {
        let skipped = salt.checked_rem(free.count())? as usize;
        let port = free.iter().flat_map(|(first, last)| first..=last).nth(skipped)? as u16;
        free.subtract(&range(port, port));
        Some(port)
    };
    let is_mapped = |index| spec.task.needs_host_port(index) || (maps_routes && spec.task.is_routed(index));
    let ports = spec.task.ports.iter().enumerate();
    let own = ports.map(|(index, port)| if is_mapped(index) { port.host_port } else { Some(0) });
    let wanted = own.chain(std::iter::repeat_n(None, spec.gang_ports()));
    wanted.map(|fixed| fixed.or_else(&mut any).ok_or(Obstacle::Port(None))).collect()
}
