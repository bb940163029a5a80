//! Reasons why a job waits.

use std::collections::BTreeMap;

use api::job_file::{JobId, Schedule};
use api::jobs::{WaitReason, WantedOffer};
use libactor::Time;
use protocol::{AgentId, AgentInfo, Resource, Resources, Role, Scalar};

use super::placement::{Obstacle, Placer, Vacancy};
use super::{JobVersion, Jobs, VolumeKey};
use crate::launch;
use crate::limits::{MAX_OWN_ROLES, MAX_ROLES};
use crate::time::format_time;

/// The reason why a job does not have all its tasks.
#[derive(Clone, Debug, PartialEq)]
pub struct Wait {
    /// The reason for programs.
    pub reason: WaitReason,
    /// The rest of a sentence about the job, for people.
    pub message: String,
}

impl Wait {
    fn new(reason: WaitReason, message: impl Into<String>) -> Self {
        Self { reason, message: message.into() }
    }
}

/// An agent on which the next task of a job does not fit.
#[derive(Clone, Debug)]
pub struct UnfitAgent<'a> {
    /// The ID of the agent.
    pub id: &'a AgentId,
    /// The description of the agent.
    pub info: &'a AgentInfo,
    /// The first condition that the agent does not meet.
    pub obstacle: Obstacle,
}

fn agents(count: usize) -> String {
    if count == 1 { "1 agent".to_owned() } else { format!("{count} agents") }
}

/// Describes an obstacle that some agents have in common.
fn describe(obstacle: &Obstacle, version: &JobVersion, vacancies: &[&Vacancy<'_>]) -> String {
    let spec = &version.spec;
    match obstacle {
        Obstacle::Constraint(text) => format!("the constraint '{text}' is not met"),
        Obstacle::Member => "each member of a gang needs an agent of its own".to_owned(),
        Obstacle::Volume(host) => format!("the volume on {host} is not available"),
        Obstacle::Resource(name) => {
            let volumes = spec.persistent_volumes().map(|(_, size)| Resource::scalar("disk", size).into());
            let needed: Resources = launch::sizes(spec).into_iter().chain(volumes).sum();
            let role = spec.role();
            let amounts = vacancies.iter().map(|vacancy| vacancy.free.allocatable_to(&role).scalar(name));
            format!(
                "{name}: {} needed, {} available",
                needed.scalar(name),
                amounts.max().unwrap_or(Scalar::ZERO)
            )
        }
        Obstacle::Port(Some(port)) => format!("the port {port} is not available"),
        Obstacle::Port(None) => "no port is available".to_owned(),
    }
}

impl Jobs {
    /// Explains why a job does not have all its tasks, or why it has failed. Empty if there is nothing to
    /// explain.
    pub fn explain(&self, name: &JobId) -> String {
        match self.why_waiting(name) {
            Some(wait) => wait.message,
            None => self.tables.jobs[name].result_reason().to_owned(),
        }
    }

    /// Returns the reason why a job does not have all its tasks. This inspects every agent if the job
    /// [waits for resources](Self::waits_for_resources).
    pub fn why_waiting(&self, name: &JobId) -> Option<Wait> {
        if let Some(wait) = self.explain_unreachable(name) {
            return Some(wait);
        }
        let job = &self.tables.jobs[name];
        if !job.is_active() {
            return None;
        }
        if let Some(message) = self.why_disowned(self.current(name)) {
            return Some(Wait::new(WaitReason::SubmitterLeft, message));
        }
        if let Some(schedule) = &self.current(name).spec.schedule {
            return Some(Wait::new(
                WaitReason::Schedule,
                self.explain_schedule(schedule, job.timetable.next),
            ));
        }
        self.explain_hold(name)
            .or_else(|| self.explain_dependencies(name))
            .or_else(|| self.explain_pause(name))
            .or_else(|| self.explain_demand(name))
            .or_else(|| self.explain_digest(name))
            .or_else(|| self.explain_backoff(name))
            .or_else(|| self.explain_array_limit(name))
            .or_else(|| self.explain_start(name).filter(|_| job.rollout.is_some()))
    }

    /// Returns the end of a job's backoff.
    pub fn next_retry(&self, name: &JobId) -> Option<Time> {
        self.tables.jobs[name].retry_times().filter(|at| *at > self.now).min()
    }

    /// Reports whether tasks of a job wait for resources.
    pub fn waits_for_resources(&self, name: &JobId) -> bool {
        self.demands.contains_key(name)
    }

    /// Returns the offer that a job waits for.
    pub fn wanted_offer(&self, name: &JobId) -> Option<WantedOffer> {
        let demand = self.demands.get(name)?;
        let spec = &demand.wanted.version.spec;
        let fixed_ports: Vec<u16> = spec.ports.iter().filter_map(|port| port.host_port).collect();
        let resources = demand.size.clone() + launch::port_resources(&fixed_ports);
        Some(WantedOffer {
            framework_id: self.framework_id()?.clone(),
            role: spec.role(),
            resources: resources.to_string(),
        })
    }

    /// Returns the time of the last offer that has left a job waiting. Busy agents make no offers, so the
    /// time is at least the start of the wait.
    pub fn last_unused_offer(&self, name: &JobId) -> Option<Time> {
        let demand = self.demands.get(name)?;
        self.subscription
            .roles
            .get(&demand.lane.role)
            .and_then(|role| role.offered_at)
            .max(Some(demand.since))
    }

    /// Returns the time of the last offer that a task of the job's current version has used.
    pub fn last_used_offer(&self, name: &JobId) -> Option<Time> {
        let template = self.current(name).template;
        let tasks = self.tables.ended.of(name).map(|(_, task)| task).chain(self.tasks(name));
        tasks.filter(|task| task.template == template).map(|task| task.launched_at).max()
    }

    fn explain_unreachable(&self, name: &JobId) -> Option<Wait> {
        let task =
            self.tasks(name).find(|task| task.unreachable_since.is_some() && !self.is_lost(name, task))?;
        let message = format!(
            "waits for the unreachable agent {}, where {} may still run; mark the agent gone if it will not return",
            task.host, task.id
        );
        Some(Wait::new(WaitReason::UnreachableAgent, message))
    }

    fn explain_schedule(&self, schedule: &Schedule, next: Option<Time>) -> String {
        if schedule.paused {
            return "the schedule is paused".to_owned();
        }
        if let Some(next) = next {
            return format!("next run at {}", format_time(next));
        }
        if let Some(parent) = schedule.parents.iter().find(|parent| !self.is_active(&parent.job)) {
            return format!("never runs: its parent '{}' was stopped", parent.job);
        }
        if schedule.parents.is_empty() {
            return "the schedule has no further runs".to_owned();
        }
        let parents: Vec<&str> = schedule.parents.iter().map(|parent| parent.job.as_str()).collect();
        format!("runs after {}", parents.join(", "))
    }

    fn explain_dependencies(&self, name: &JobId) -> Option<Wait> {
        if self.tables.jobs[name].released {
            return None;
        }
        let dependency =
            self.current(name).spec.after.iter().find(|after| self.is_met(after) != Some(true))?;
        Some(Wait::new(WaitReason::Dependency, format!("waits for the dependency '{dependency}'")))
    }

    fn explain_pause(&self, name: &JobId) -> Option<Wait> {
        if !self.is_paused(name) {
            return None;
        }
        let rollout = self.tables.jobs[name].rollout.as_ref()?;
        let state = rollout.failure.as_deref().unwrap_or("the canaries are ready");
        let message = format!(
            "{state}; continue with 'meseta job promote {name}', or undo it with 'meseta rollback {name}'"
        );
        Some(Wait::new(WaitReason::Promotion, message))
    }

    fn explain_digest(&self, name: &JobId) -> Option<Wait> {
        let version = self.current(name);
        let has_further_tasks = version.spec.size() > 1 && version.spec.nodes.is_none();
        if !has_further_tasks || self.digest_deadline(version)? <= self.now {
            return None;
        }
        let message = "waits until its first task reports the digest of the image, \
                       so that all tasks run the same build";
        Some(Wait::new(WaitReason::ImageDigest, message))
    }

    fn explain_backoff(&self, name: &JobId) -> Option<Wait> {
        let seconds = self.next_retry(name)?.since(self.now).as_secs() + 1;
        let task = self.last_failure(name)?;
        let message = format!("starts again in {seconds} s; {} failed: {}", task.id, task.message);
        Some(Wait::new(WaitReason::Backoff, message))
    }

    fn explain_array_limit(&self, name: &JobId) -> Option<Wait> {
        let spec = &self.current(name).spec;
        let limit = spec.array.as_ref()?.limit?;
        let remaining = u64::from(spec.size()).saturating_sub(self.tables.jobs[name].tally.done.count());
        (remaining > u64::from(limit))
            .then(|| Wait::new(WaitReason::ArrayLimit, format!("runs at most {limit} tasks at once")))
    }

    fn explain_start(&self, name: &JobId) -> Option<Wait> {
        let task = self.tasks(name).find(|task| task.ready_since.is_none() && task.kill_at.is_none())?;
        let state = if task.started_at.is_none() {
            "is starting"
        } else if task.passes_check {
            "has not passed its health check"
        } else {
            "has not passed its readiness check"
        };
        let separator = if task.message.is_empty() { "" } else { ": " };
        Some(Wait::new(WaitReason::Starting, format!("{} {state}{separator}{}", task.id, task.message)))
    }

    /// Returns the likely reason why an update has made no progress.
    pub(super) fn cause_of_stall(&self, name: &JobId) -> String {
        let failure = self.last_failure(name).filter(|task| task.template == self.current(name).template);
        let start = self.explain_start(name);
        // A launch that was lost on its way says less about a version than a task that does not become ready.
        if let Some(task) = failure
            && (start.is_none() || !task.was_never_delivered())
        {
            return format!("{} failed: {}", task.id, task.message);
        }
        match start.or_else(|| self.explain_demand(name)) {
            Some(wait) => wait.message,
            None => "agents are not responding".to_owned(),
        }
    }

    /// Explains why the framework does not ask for offers in a role.
    fn explain_subscription(&self, role: &Role) -> Option<Wait> {
        if !self.is_permitted(role) {
            let message =
                format!("the role '{role}' is not present in the master's --roles; choose another role");
            return Some(Wait::new(WaitReason::FrameworkRejected, message));
        }
        if let Some(error) = &self.subscription.error {
            let message = format!("the master rejects the job's framework: {error}");
            return Some(Wait::new(WaitReason::FrameworkRejected, message));
        }
        if self.is_retiring() {
            return Some(Wait::new(
                WaitReason::Offer,
                "waits until the tasks from before the upgrade have ended",
            ));
        }
        (self.subscription.lacks_roles && !self.subscription.roles.contains_key(role)).then(|| {
            let message = format!(
                "waits for jobs in other roles: at most {MAX_OWN_ROLES} roles of one submitter, and {MAX_ROLES} in \
                 all, get offers at once"
            );
            Wait::new(WaitReason::Offer, message)
        })
    }

    fn explain_demand(&self, name: &JobId) -> Option<Wait> {
        let demand = self.demands.get(name)?;
        if let Some(wait) = self.explain_subscription(&demand.lane.role) {
            return Some(wait);
        }
        let version = &demand.wanted.version;
        let placer = Placer::new(self, version, self.tasks(name));
        let position = demand.wanted.positions().next()?;
        self.explain_placement(version, &placer, &self.vacancies(), position).or_else(|| {
            let message =
                format!("waits for an offer of free resources; if this lasts, run 'meseta why {name}'");
            Some(Wait::new(WaitReason::Offer, message))
        })
    }

    /// Explains why a job would not start even if the present agents were idle.
    pub(crate) fn why_impossible(&self, name: &JobId) -> Option<String> {
        let version = self.current(name);
        let placer = Placer::new(self, version, []);
        let wait = self.explain_placement(version, &placer, &self.idle_vacancies(), 0)?;
        Some(format!("the job {}", wait.message))
    }

    /// Returns the agents on which the next task of a job does not fit.
    pub fn unfit_agents(&self, name: &JobId) -> Vec<UnfitAgent<'_>> {
        let Some(demand) = self.demands.get(name) else { return Vec::new() };
        let placer = Placer::new(self, &demand.wanted.version, self.tasks(name));
        let position = demand.wanted.positions().next().unwrap_or(0);
        let mut unfit = Vec::new();
        for vacancy in self.vacancies() {
            if let Err(obstacle) = placer.fit(&vacancy, position) {
                unfit.push(UnfitAgent { id: vacancy.agent_id, info: vacancy.info, obstacle });
            }
        }
        unfit
    }

    /// Explains why a task fits on none of the free resources. It distinguishes busy agents from those that
    /// are too small.
    pub(super) fn explain_placement(
        &self,
        version: &JobVersion,
        placer: &Placer<'_>,
        free: &[Vacancy<'_>],
        position: u32,
    ) -> Option<Wait> {
        let spec = &version.spec;
        let idle = self.idle_vacancies();
        if let Some(claim) = self.tables.volumes.get(&VolumeKey::of_instance(&spec.name, position))
            && idle.iter().all(|vacancy| *vacancy.agent_id != claim.agent_id)
        {
            let message = format!(
                "waits for the agent {}, which has the volume of instance {position} and is away or drained",
                claim.host
            );
            return Some(Wait::new(WaitReason::VolumeAgent, message));
        }
        if idle.is_empty() {
            return Some(Wait::new(WaitReason::NoAgents, "waits for agents: none is connected and active"));
        }
        let fits = |vacancy: &&Vacancy<'_>| placer.fit(vacancy, position).is_ok();
        let suitable: Vec<_> = idle.iter().filter(fits).collect();
        if let Some(nodes) = spec.nodes
            && !suitable.is_empty()
            && self.place_gang(version, &idle).is_none()
        {
            let message = format!(
                "can never fit here: the gang needs {nodes} agents that meet its constraints together, and {} could \
                 run a member",
                agents(suitable.len())
            );
            return Some(Wait::new(WaitReason::NeverFits, message));
        }
        if free.iter().filter(fits).count() >= spec.nodes.unwrap_or(1) as usize {
            return None;
        }
        let free: BTreeMap<_, _> = free.iter().map(|vacancy| (vacancy.agent_id, vacancy)).collect();
        for vacancy in suitable {
            let busy = free[vacancy.agent_id];
            if let Err(obstacle) = placer.fit(busy, position) {
                let cause = describe(&obstacle, version, &[busy]);
                let message = format!("waits for the agent {}, which is busy ({cause})", busy.info.hostname);
                return Some(Wait::new(WaitReason::BusyAgents, message));
            }
        }
        self.explain_idle_agents(version, placer, &idle, position)
    }

    /// Lists the obstacles of all agents, unless the task fits on one of them once that is idle.
    fn explain_idle_agents(
        &self,
        version: &JobVersion,
        placer: &Placer<'_>,
        idle: &[Vacancy<'_>],
        position: u32,
    ) -> Option<Wait> {
        let mut obstacles: BTreeMap<Obstacle, Vec<&Vacancy<'_>>> = BTreeMap::new();
        for vacancy in idle {
            obstacles.entry(placer.fit(vacancy, position).err()?).or_default().push(vacancy);
        }
        let mut causes = Vec::new();
        for (obstacle, vacancies) in &obstacles {
            causes.push(format!("{} ({})", describe(obstacle, version, vacancies), agents(vacancies.len())));
        }
        let unusable = self.agents.len() - idle.len();
        if unusable > 0 {
            causes.push(format!("disconnected or deactivated ({})", agents(unusable)));
        }
        let causes = causes.join("; ");
        let alone = Placer::new(self, version, []);
        if idle.iter().any(|vacancy| alone.fit(vacancy, position).is_ok()) {
            Some(Wait::new(WaitReason::OtherTasks, format!("does not fit beside its other tasks: {causes}")))
        } else {
            Some(Wait::new(WaitReason::NeverFits, format!("can never fit here: {causes}")))
        }
    }
}
