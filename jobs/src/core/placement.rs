//! The choice of agents. Offers, plans and explanations all use [`Placer`], so that they agree.

use std::collections::{BTreeMap, VecDeque};

use api::job_file::{JobSpec, Rule};
use protocol::{AgentId, AgentInfo, Ranges, Resources, Role, Scalar};

use super::records::VolumeClaim;
use super::volumes::{self, VolumePlan};
use super::{Instance, JobVersion, Jobs, TaskKey, VolumeKey};
use crate::launch::{port_resources, sizes};

/// Resources of one agent that tasks can be placed on.
#[derive(Clone, Debug)]
pub(super) struct Vacancy<'a> {
    pub(super) agent_id: &'a AgentId,
    pub(super) info: &'a AgentInfo,
    pub(super) free: Resources,
}

/// The resources for one instance.
#[derive(Clone, Debug)]
pub(super) struct Fit {
    /// The resources of each container, in the order of [`crate::launch::sizes`]. The first one has the
    /// ports.
    pub(super) parts: Vec<Resources>,
    pub(super) ports: Vec<u16>,
    pub(super) volumes: Option<VolumePlan>,
}

/// An instance with the place that was found for it.
#[derive(Clone, Debug)]
pub(super) struct Placement {
    pub(super) position: u32,
    /// The index of the agent among the vacancies.
    pub(super) vacancy: usize,
    pub(super) fit: Fit,
}

/// The reason why an instance does not fit on an agent.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Obstacle {
    /// The agent does not meet the constraint with this text.
    Constraint(String),
    /// The agent has another member of the gang.
    Member,
    /// The instance's volumes are on this host, or are in use.
    Volume(String),
    /// The agent has too little of this resource.
    Resource(String),
    /// The agent lacks this port, or any port.
    Port(Option<u16>),
}

/// Places the instances of one job, and counts them for its constraints.
pub(super) struct Placer<'a> {
    jobs: &'a Jobs,
    version: &'a JobVersion,
    role: Role,
    sizes: Vec<Resources>,
    /// Number of tasks by value, for each constraint.
    counts: Vec<BTreeMap<String, usize>>,
    by_agent: BTreeMap<&'a AgentId, usize>,
    /// Varies the ports, so that a new task does not get the requests for a previous one.
    salt: u64,
    /// Whether an instance that has no volumes yet has found no place since the last success. All of them are alike.
    lacks_room: bool,
}

impl<'a> Placer<'a> {
    pub(super) fn new(
        jobs: &'a Jobs,
        version: &'a JobVersion,
        tasks: impl IntoIterator<Item = &'a Instance>,
    ) -> Self {
        let spec = &version.spec;

        let mut placer = Self {
            jobs,
            version,
            role: spec.role(),
            sizes: sizes(spec),
            counts: vec![BTreeMap::new(); spec.constraints.len()],
            by_agent: BTreeMap::new(),
            salt: jobs.random.clone().next_u64(),
            lacks_room: false,
        };
        for (constraint, counts) in spec.constraints.iter().zip(&mut placer.counts) {
            if matches!(constraint.rule, Rule::GroupBy(_)) {
                let usable = jobs
                    .usable_agents()
                    .filter(|(_, agent)| spec.constraints.iter().all(|other| other.admits(&agent.info)));
                counts.extend(usable.filter_map(|(_, agent)| Some((constraint.value(&agent.info)?, 0))));
            }
        }
        for task in tasks {
            if let Some(agent) = jobs.agents.get(&task.agent_id) {
                placer.count(
                    &task.agent_id,
                    &agent.info,
                    task.template == version.template && task.kill_at.is_none(),
                );
            }
        }
        placer
    }

    /// Counts a task. An even spread concerns only the tasks that stay.
    fn count(&mut self, agent_id: &'a AgentId, info: &AgentInfo, stays: bool) {
        *self.by_agent.entry(agent_id).or_default() += usize::from(stays);
        for (constraint, counts) in self.version.spec.constraints.iter().zip(&mut self.counts) {
            let Some(value) = constraint.value(info) else { continue };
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

    fn check_constraints(&self, vacancy: &Vacancy<'_>) -> Result<(), Obstacle> {
        let spec = &self.version.spec;
        if spec.nodes.is_some() && self.by_agent.contains_key(vacancy.agent_id) {
            return Err(Obstacle::Member);
        }
        for (constraint, counts) in spec.constraints.iter().zip(&self.counts) {
            let here =
                constraint.value(vacancy.info).and_then(|value| counts.get(&value).copied()).unwrap_or(0);
            let has_room = match constraint.rule {
                Rule::MaxPer(max) => here < max,
                Rule::Cluster => here > 0 || counts.is_empty(),
                Rule::GroupBy(groups) => {
                    counts.values().all(|other| here <= *other)
                        && here < (spec.size() as usize).div_ceil(groups)
                }
                Rule::Is(_) | Rule::IsNot(_) | Rule::Like(_) | Rule::Unlike(_) => true,
            };
            if !has_room || !constraint.admits(vacancy.info) {
                return Err(Obstacle::Constraint(constraint.to_string()));
            }
        }
        Ok(())
    }

    fn claim(&self, position: u32) -> Option<&'a VolumeClaim> {
        let spec = &self.version.spec;
        if !spec.has_data() {
            return None;
        }
        self.jobs.tables.volumes.get(&VolumeKey::of_instance(&spec.name, position))
    }

    /// Returns the resources for an instance, and those that remain.
    pub(super) fn fit(&self, vacancy: &Vacancy<'_>, position: u32) -> Result<(Fit, Resources), Obstacle> {
        let spec = &self.version.spec;
        let claim = self.claim(position);
        match claim {
            Some(claim) if claim.agent_id != *vacancy.agent_id => {
                return Err(Obstacle::Volume(claim.host.clone()));
            }
            Some(_) => {}
            None => self.check_constraints(vacancy)?,
        }
        // Agents on one host may offer the same ports, so each position starts its search at another one.
        let salt = self.salt.wrapping_add(u64::from(position) * (spec.ports.len() as u64 + 1));
        let mut free = vacancy.free.clone();
        let plan = || volumes::plan(self.version, claim, salt, &mut free);
        let volumes = spec.has_data().then(plan).transpose()?;
        let mut ordinary =
            free.filtered(|resource| resource.allocatable_to(&self.role) && volumes::is_ordinary(resource));
        let ports = choose_ports(spec, ordinary.ranges("ports"), salt)?;
        let mut parts = self.sizes.clone();
        parts[0] += port_resources(&ports);
        for part in &mut parts {
            let Some(found) = ordinary.find(part, &self.role) else {
                let short = part.iter().find(|one| ordinary.scalar(&one.name) < part.scalar(&one.name));
                return Err(Obstacle::Resource(short.map_or("resources", |one| &one.name).to_owned()));
            };
            ordinary -= &found;
            free -= &found;
            *part = found;
        }
        Ok((Fit { parts, ports, volumes }, free))
    }

    /// Places as many instances as possible, one per agent in turn. Agents whose GPUs the job would block
    /// come last.
    pub(super) fn place(
        &mut self,
        vacancies: &mut [Vacancy<'a>],
        positions: impl Iterator<Item = u32>,
    ) -> Vec<Placement> {
        let wastes_gpus = |vacancy: &Vacancy<'_>| {
            self.version.spec.resources.gpus == 0 && vacancy.free.gpus() > Scalar::ZERO
        };
        let mut order: Vec<usize> = (0..vacancies.len()).collect();
        order.sort_by_key(|index| self.by_agent.get(vacancies[*index].agent_id).copied().unwrap_or(0));
        let (last, first): (VecDeque<_>, VecDeque<_>) =
            order.into_iter().partition(|index| wastes_gpus(&vacancies[*index]));
        let mut tiers = [first, last];
        let mut placed = Vec::new();
        for position in positions {
            let is_new = self.claim(position).is_none();
            if is_new && self.lacks_room {
                continue;
            }
            match tiers.iter_mut().find_map(|turns| self.next_fit(turns, vacancies, position)) {
                Some(placement) => {
                    let vacancy = &vacancies[placement.vacancy];
                    self.count(vacancy.agent_id, vacancy.info, true);
                    self.lacks_room = false;
                    placed.push(placement);
                }
                None if self.version.spec.has_data() => self.lacks_room |= is_new,
                None => break,
            }
        }
        placed
    }

    fn next_fit(
        &self,
        turns: &mut VecDeque<usize>,
        vacancies: &mut [Vacancy<'a>],
        position: u32,
    ) -> Option<Placement> {
        for _ in 0..turns.len() {
            let index = turns.pop_front()?;
            match self.fit(&vacancies[index], position) {
                Ok((fit, rest)) => {
                    vacancies[index].free = rest;
                    turns.push_back(index);
                    return Some(Placement { position, vacancy: index, fit });
                }
                Err(Obstacle::Resource(_) | Obstacle::Port(_) | Obstacle::Member)
                    if !self.version.spec.has_data() => {}
                Err(_) => turns.push_back(index),
            }
        }
        None
    }
}

/// Chooses the host ports of an instance. A member of a gang gets a further one for its rendezvous.
fn choose_ports(spec: &JobSpec, offered: Ranges, salt: u64) -> Result<Vec<u16>, Obstacle> {
    let range = |first: u16, last: u16| [(u64::from(first), u64::from(last))].into_iter().collect::<Ranges>();
    let mut free = offered.intersection(&range(1, u16::MAX));
    for port in spec.ports.iter().filter_map(|port| port.host_port) {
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
    let wanted = spec.ports.iter().map(|port| port.host_port).chain(spec.nodes.map(|_| None));
    wanted.map(|fixed| fixed.or_else(&mut any).ok_or(Obstacle::Port(None))).collect()
}

impl Jobs {
    pub(super) fn usable_agents(&self) -> impl Iterator<Item = (&AgentId, &super::Capacity)> {
        self.agents.iter().filter(|(_, agent)| agent.connected && !agent.deactivated)
    }

    /// Returns the free resources of the usable agents.
    pub(super) fn vacancies(&self) -> Vec<Vacancy<'_>> {
        self.usable_agents()
            .map(|(agent_id, agent)| Vacancy { agent_id, info: &agent.info, free: agent.free.clone() })
            .collect()
    }

    /// Returns the usable agents as if they had no tasks, those with the most free CPUs first.
    pub(super) fn idle_vacancies(&self) -> Vec<Vacancy<'_>> {
        let mut vacancies = self.vacancies();
        vacancies.sort_by_key(|vacancy| std::cmp::Reverse(vacancy.free.cpus()));
        for vacancy in &mut vacancies {
            vacancy.free = vacancy.info.resources.clone();
        }
        vacancies
    }

    /// Returns the resources of an active task, without their reservations and volumes.
    pub(super) fn resources_of(&self, key: &TaskKey) -> Resources {
        let task = &self.tables.tasks[key];
        let sizes = sizes(&self.version(&key.job, task.version).spec);
        sizes.into_iter().chain([port_resources(&task.ports)]).sum()
    }
}
