//! Reasons why a job waits, and the effects that a submission would have.

use std::collections::BTreeMap;

use libactor::Time;
use protocol::{AgentId, AgentInfo, Resources, Scalar};

use super::placement::{Obstacle, Placer, Vacancy};
use super::review::free_positions;
use super::{Instance, JobVersion, Jobs, Refusal, Submission, key};
use crate::limits::MAX_INSTANCES;
use crate::report::Plan;
use crate::spec::{JobKind, Schedule, format_time};

fn agents(count: usize) -> String {
    if count == 1 { "1 agent".to_owned() } else { format!("{count} agents") }
}

/// Describes an obstacle. `largest` returns the most that one of the agents has of a resource.
fn describe(obstacle: &Obstacle, size: &Resources, largest: impl Fn(&str) -> Scalar) -> String {
    match obstacle {
        Obstacle::Constraint(text) => format!("the constraint '{text}' is not met"),
        Obstacle::Member => "each member of a gang needs an agent of its own".to_owned(),
        Obstacle::Volume(host) => format!("the volume on {host} is not available"),
        Obstacle::Resource(name) => {
            format!("{name}: {} needed, {} available", size.scalar(name), largest(name))
        }
        Obstacle::Port(Some(port)) => format!("the port {port} is not available"),
        Obstacle::Port(None) => "no port is available".to_owned(),
    }
}

impl Jobs {
    /// Explains why a job does not have all its tasks, or why it has failed. Empty if there is nothing to explain.
    pub fn explain(&self, name: &str) -> String {
        let (job, version) = (&self.tables.jobs[name], self.current(name));
        if let Some(task) =
            self.tasks(name).find(|task| task.unreachable_since.is_some() && !self.is_lost(name, task))
        {
            return format!(
                "waits for the unreachable agent {}, where {} may still run; mark the agent gone if it will not return",
                task.host, task.id
            );
        }
        if let Some((_, reason)) = &job.result {
            return reason.clone();
        }
        if let Some(schedule) = &version.spec.schedule {
            return self.explain_schedule(schedule, job.timetable.next);
        }
        if let Some(dependency) =
            version.spec.after.iter().find(|after| !job.released && self.is_met(after) != Some(true))
        {
            return format!("waits for the dependency '{dependency}'");
        }
        if self.is_paused(name) {
            let state = job
                .rollout
                .as_ref()
                .and_then(|rollout| rollout.failure.as_deref())
                .unwrap_or("the canaries are ready");
            return format!(
                "{state}; continue with 'meseta job promote {name}', or undo it with 'meseta rollback {name}'"
            );
        }
        if let Some(reason) = self.explain_demand(name) {
            return reason;
        }
        if version.spec.size() > 1
            && version.spec.nodes.is_none()
            && self.digest_deadline(version).is_some_and(|deadline| deadline > self.now)
        {
            return "waits until its first task reports the digest of the image, so that all tasks run the same build".to_owned();
        }
        if let (Some(at), Some(task)) = (self.next_retry(name), self.last_failure(name)) {
            return format!(
                "starts again in {} s; {} failed: {}",
                at.since(self.now).as_secs() + 1,
                task.id,
                task.message
            );
        }
        let remaining = u64::from(version.spec.size()).saturating_sub(job.tally.done.count());
        match version
            .spec
            .array
            .as_ref()
            .and_then(|array| array.limit)
            .filter(|limit| remaining > u64::from(*limit))
        {
            Some(limit) => format!("runs at most {limit} tasks at once"),
            None => self.explain_start(name).filter(|_| job.rollout.is_some()).unwrap_or_default(),
        }
    }

    /// Returns the end of a job's backoff.
    pub(crate) fn next_retry(&self, name: &str) -> Option<Time> {
        self.tables.jobs[name].retry_times().filter(|at| *at > self.now).min()
    }

    /// Reports whether a job waits for resources, which takes a look at every agent to explain.
    pub(crate) fn waits_for_resources(&self, name: &str) -> bool {
        self.demands.contains_key(name)
    }

    /// Returns the time of the last offer that has left a job waiting. Busy agents make no offers, so the time is at least the start of
    /// the wait.
    pub(crate) fn last_unused_offer(&self, name: &str) -> Option<Time> {
        let demand = self.demands.get(name)?;
        self.subscriptions[&demand.framework_id].offered_at.max(Some(demand.since))
    }

    /// Returns the time of the last offer that a task of the job's current version has used.
    pub(crate) fn last_used_offer(&self, name: &str) -> Option<Time> {
        let tasks = self.tables.ended.of(name).map(|(_, task)| task).chain(self.tasks(name));
        tasks.filter(|task| task.template == self.current(name).template).map(|task| task.launched_at).max()
    }

    fn explain_schedule(&self, schedule: &Schedule, next: Option<Time>) -> String {
        let parents: Vec<&str> = schedule.parents.iter().map(|parent| parent.job.as_str()).collect();
        match (
            next,
            parents
                .iter()
                .find(|parent| self.tables.jobs.get(**parent).is_none_or(|job| job.result.is_some())),
        ) {
            _ if schedule.paused => "the schedule is paused".to_owned(),
            (Some(next), _) => format!("next run at {}", format_time(next)),
            (None, Some(parent)) => format!("never runs: its parent '{parent}' was stopped"),
            (None, None) if parents.is_empty() => "the schedule has no further runs".to_owned(),
            (None, None) => format!("runs after {}", parents.join(", ")),
        }
    }

    fn explain_start(&self, name: &str) -> Option<String> {
        let task = self.tasks(name).find(|task| task.ready_since.is_none() && task.kill_at.is_none())?;
        let state = match (task.started_at, task.passes_check) {
            (None, _) => "is starting",
            (_, true) => "has not passed its health check",
            (_, false) => "has not passed its readiness check",
        };
        Some(format!(
            "{} {state}{}{}",
            task.id,
            if task.message.is_empty() { "" } else { ": " },
            task.message
        ))
    }

    pub(super) fn cause_of_stall(&self, name: &str) -> String {
        let failure = self.last_failure(name).filter(|task| task.template == self.current(name).template);
        let failure = failure.map(|task| format!("{} failed: {}", task.id, task.message));
        failure
            .or_else(|| self.explain_start(name))
            .or_else(|| self.explain_demand(name))
            .unwrap_or_else(|| "agents are not responding".to_owned())
    }

    fn explain_demand(&self, name: &str) -> Option<String> {
        let demand = self.demands.get(name)?;
        let (version, id) = (&demand.wanted.version, &demand.framework_id);
        if let Some(error) = &self.subscriptions[id].error {
            return Some(format!("the master rejects the job's framework: {error}"));
        }
        let placer = Placer::new(self, version, self.tasks(name));
        let reason =
            self.explain_placement(version, &placer, &self.vacancies(), demand.wanted.positions().next()?);
        Some(reason.unwrap_or_else(|| {
            format!("waits for an offer of free resources; if this lasts, run 'meseta why {id}'")
        }))
    }

    /// Explains why a job would not start even if the present agents were idle.
    pub(crate) fn why_impossible(&self, name: &str) -> Option<String> {
        let version = self.current(name);
        let reason = self.explain_placement(
            version,
            &Placer::new(self, version, [].into_iter()),
            &self.idle_vacancies(),
            0,
        )?;
        Some(format!("the job {reason}"))
    }

    /// Returns the obstacle for the next task of a job on each agent.
    pub(crate) fn obstacles(&self, name: &str) -> Vec<(&AgentId, &AgentInfo, Obstacle)> {
        let Some(wanted) = self.demands.get(name).map(|demand| &demand.wanted) else { return Vec::new() };
        let (placer, position) =
            (Placer::new(self, &wanted.version, self.tasks(name)), wanted.positions().next().unwrap_or(0));
        self.vacancies()
            .into_iter()
            .filter_map(|one| Some((one.agent_id, one.info, placer.fit(&one, position).err()?)))
            .collect()
    }

    /// Explains why a task fits on none of the free resources. It distinguishes busy agents from those that are too small.
    fn explain_placement(
        &self,
        version: &JobVersion,
        placer: &Placer<'_>,
        free: &[Vacancy<'_>],
        position: u32,
    ) -> Option<String> {
        let (spec, idle) = (&version.spec, self.idle_vacancies());
        let volumes =
            spec.persistent_volumes().map(|(_, size)| protocol::Resource::scalar("disk", size).into());
        let size: Resources = crate::launch::sizes(spec).into_iter().chain(volumes).sum();
        let amount =
            |vacancy: &Vacancy<'_>, name: &str| vacancy.free.allocatable_to(&spec.role()).scalar(name);
        let claim = self.tables.volumes.get(&key(&spec.name, position.into()));
        if let Some(claim) =
            claim.filter(|claim| idle.iter().all(|vacancy| *vacancy.agent_id != claim.agent_id))
        {
            return Some(format!(
                "waits for the agent {}, which has the volume of instance {position} and is away or drained",
                claim.host
            ));
        }
        if idle.is_empty() {
            return Some("waits for agents: none is connected and active".to_owned());
        }
        let fits = |vacancy: &&Vacancy<'_>| placer.fit(vacancy, position).is_ok();
        let suitable: Vec<_> = idle.iter().filter(fits).collect();
        if let Some(nodes) =
            spec.nodes.filter(|_| !suitable.is_empty() && self.place_gang(version, &idle).is_none())
        {
            return Some(format!(
                "can never fit here: the gang needs {nodes} agents that meet its constraints together, and {} could run a member",
                agents(suitable.len())
            ));
        }
        if free.iter().filter(fits).count() >= spec.nodes.unwrap_or(1) as usize {
            return None;
        }
        let free: BTreeMap<_, _> = free.iter().map(|vacancy| (vacancy.agent_id, vacancy)).collect();
        if let Some((busy, obstacle)) = suitable
            .iter()
            .find_map(|one| Some((free[one.agent_id], placer.fit(free[one.agent_id], position).err()?)))
        {
            let cause = describe(&obstacle, &size, |name| amount(busy, name));
            return Some(format!("waits for the agent {}, which is busy ({cause})", busy.info.hostname));
        }
        let mut obstacles: BTreeMap<Obstacle, Vec<&Vacancy<'_>>> = BTreeMap::new();
        for vacancy in &idle {
            obstacles.entry(placer.fit(vacancy, position).err()?).or_default().push(vacancy);
        }
        let causes = obstacles.iter().map(|(obstacle, vacancies)| {
            let largest = |name: &str| {
                vacancies.iter().map(|vacancy| amount(vacancy, name)).max().unwrap_or(Scalar::ZERO)
            };
            format!("{} ({})", describe(obstacle, &size, largest), agents(vacancies.len()))
        });
        let alone = Placer::new(self, version, [].into_iter());
        let start = if idle.iter().any(|vacancy| alone.fit(vacancy, position).is_ok()) {
            "does not fit beside its other tasks"
        } else {
            "can never fit here"
        };
        let unusable = self.agents.len() - idle.len();
        let unusable = (unusable > 0).then(|| format!("disconnected or deactivated ({})", agents(unusable)));
        Some(format!("{start}: {}", causes.chain(unusable).collect::<Vec<_>>().join("; ")))
    }

    /// Returns what a submission would change, and where its tasks would run once the replaced ones have ended.
    ///
    /// # Errors
    /// The submission would be refused.
    pub fn plan(&self, submission: Submission) -> Result<Plan, Refusal> {
        let version = self.check_submissions(vec![submission])?.remove(0);
        let (spec, name) = (&version.spec, &version.spec.name);
        let job = self.tables.jobs.get(name).filter(|job| job.result.is_none());
        let (mut kept, mut vacancies, mut stop): (Vec<&Instance>, _, _) = (Vec::new(), self.vacancies(), 0);
        for (key, task) in self.tables.tasks.of(name).filter(|(_, task)| task.kill_at.is_none()) {
            if task.template == version.template && kept.len() < spec.size() as usize {
                kept.push(task);
                continue;
            }
            stop += 1;
            if let Ok(index) = vacancies.binary_search_by_key(&&task.agent_id, |vacancy| vacancy.agent_id) {
                let Vacancy { info, free, .. } = &mut vacancies[index];
                *free = free.filtered(|one| one.volume().is_none())
                    + info.resources.filtered(|one| one.volume().is_some())
                    + self.resources_of(key);
            }
        }
        let done =
            job.filter(|_| spec.kind() == JobKind::Batch).map_or(0, |job| job.tally.done.count() as usize);
        let start = (spec.size() as usize).saturating_sub(kept.len() + done);
        let limit =
            spec.array.as_ref().and_then(|array| array.limit).unwrap_or(u32::MAX).min(MAX_INSTANCES) as usize;
        let free = free_positions(spec.size(), kept.iter().map(|task| task.position));
        let positions: Vec<u32> = free
            .iter()
            .flat_map(|(first, last)| first as u32..=last as u32)
            .take(start.min(limit.saturating_sub(kept.len())))
            .collect();
        let mut placer = Placer::new(self, &version, kept.iter().copied());
        let placed: BTreeMap<u32, _> = match spec.nodes {
            Some(_) => positions
                .iter()
                .copied()
                .zip(
                    self.place_gang(&version, &vacancies)
                        .into_iter()
                        .flatten()
                        .filter_map(|request| request.agent_id),
                )
                .collect(),
            None => placer
                .place(&mut vacancies, positions.iter().copied())
                .into_iter()
                .map(|(position, index, _)| (position, vacancies[index].agent_id.clone()))
                .collect(),
        };
        let mut placements = BTreeMap::new();
        placed.values().for_each(|agent_id| {
            *placements.entry(self.agents[agent_id].info.hostname.clone()).or_default() += 1
        });
        let unplaced = positions.iter().find(|position| !placed.contains_key(position));
        Ok(Plan {
            name: name.clone(),
            exists: job.is_some(),
            changes: job.map(|_| spec.changes_since(&self.current(name).spec)).unwrap_or_default(),
            keep: kept.len(),
            stop,
            start,
            placements,
            fits: unplaced.is_none(),
            message: unplaced
                .and_then(|position| self.explain_placement(&version, &placer, &vacancies, *position))
                .unwrap_or_default(),
        })
    }
}
