//! The reasons why a job waits for resources, as sentences. They name no job of another team.

use std::collections::BTreeMap;

use api::job_file::JobId;
use api::jobs::{QueuePlace, WaitReason};
use libactor::Time;
use protocol::conditions::ConditionKind;
use protocol::{AgentId, AgentInfo, Resource, Resources, Scalar};

use super::handles::QueueView;
use super::quotas::Counted;
use super::search::{Hindrance, HostSearch};
use super::waiting::Demand;
use crate::answers::Wait;
use crate::fleet::{Host, HostOrder, Obstacle, UNKNOWN};
use crate::limits::MAX_EXPLAINED_AGENTS;
use crate::placement::Placer;
use crate::time::{format_briefly, from_seconds};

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

fn host_count(count: usize) -> String {
    if count == 1 { "1 host".to_owned() } else { format!("{count} hosts") }
}

/// Returns advice for a job with a fixed port that an agent does not offer.
fn port_remedy(obstacles: &BTreeMap<Obstacle, Vec<&Resources>>) -> Option<String> {
    let (_, totals) = obstacles.iter().find(|(obstacle, _)| matches!(obstacle, Obstacle::Port(Some(_))))?;
    let (first, last) = totals.first()?.ranges("ports").iter().next()?;
    Some(format!("; choose a host_port from {first} to {last}, or publish a service with service_port"))
}

impl<'a> HostSearch<'a> {
    /// Names a host that accepts no tasks at present, if the job could start with such hosts.
    fn explain_closed_host(self) -> Option<Wait> {
        let examined = MAX_EXPLAINED_AGENTS + self.demand.version().spec.members() as usize;
        let need = self.demand.shape().load;
        let closed = self
            .fleet()
            .closed_hosts()
            .filter(|host| host.total_load.contains(need) && self.post().is_none_or(|id| *id == host.id))
            .take(examined)
            .filter(|host| self.placer.fit(&self.view.sites, host, &host.total, self.position).is_ok());
        let mut closed = closed.peekable();
        closed.peek()?;
        let members = self.placer.choose_members(self.suitable_hosts().chain(closed))?;
        let host = members.into_iter().find(|host| !host.is_usable)?;
        if self.is_leaving(host) {
            let hostname = &host.info().hostname;
            let message = format!(
                "no other host can take its task from {hostname}; add a host that suits the job, or cancel the drain \
                 with 'meseta host reactivate {hostname}'"
            );
            return Some(Wait::new(WaitReason::NoAgents, message));
        }
        let message = format!(
            "waits for the host {}, which {}; see 'meseta host list'",
            host.info().hostname,
            self.view.tables.describe_closed_host(&host.id)
        );
        Some(Wait::new(WaitReason::NoAgents, message))
    }

    /// Reports whether the drain of a host waits for this job to move a task off it.
    fn is_leaving(self, host: &Host) -> bool {
        let spec = &self.demand.version().spec;
        host.capacity.draining
            && spec.service().is_some()
            && !self.demand.version().counts_workers()
            && !spec.is_exclusive()
            && !spec.task.is_bound()
            && !spec.is_on_every_agent()
            && self
                .fleet()
                .bookings_on(&host.id)
                .iter()
                .any(|booking| booking.key.job() == self.demand.name())
    }

    /// Describes an obstacle that agents with these resources have in common.
    pub(super) fn describe(self, obstacle: &Obstacle, available: &[&Resources]) -> String {
        let spec = &self.demand.version().spec;
        match obstacle {
            Obstacle::Constraint(text) => format!("the constraint '{text}' is not met"),
            Obstacle::Member => "each member of a gang needs a host of its own".to_owned(),
            Obstacle::MesosAgent => "the job needs an agent of Meseta, not of Apache Mesos".to_owned(),
            Obstacle::NoClusterNetwork => self.view.sites.explain_missing_network(),
            Obstacle::InClusterRange => "the host's address is in the range of --cluster_network".to_owned(),
            Obstacle::NoSubnet => {
                "all subnets of --cluster_network are used; choose another network, or ask an administrator \
                 for a larger range"
                    .to_owned()
            }
            Obstacle::AddressShare => {
                "the team has its share of the addresses in the network 'cluster'".to_owned()
            }
            Obstacle::PartitionLimit(sentence) => sentence.clone(),
            Obstacle::FailedLaunches => "its launches keep failing there".to_owned(),
            Obstacle::Volume(host) => format!("the volume on {host} is not available"),
            Obstacle::DiskProfile(name) => format!("the profile '{name}' is not in --disk_profiles"),
            Obstacle::DiskPlugin(name) => format!("the plugin '{name}' is not in the agent's --disk_plugins"),
            Obstacle::DiskZone => "its disk is in another zone".to_owned(),
            Obstacle::VolumeNeighbor(job) => format!("'{job}' shares its volumes, and cannot run there"),
            Obstacle::Lender(job) => format!("the volume of '{job}' is not there"),
            Obstacle::Resource(name) => {
                let volumes = spec.task.persistent_volumes().map(|(_, size)| Resource::scalar("disk", size));
                let needed = self.demand.shape().size.clone()
                    + volumes.collect::<protocol::Resources>()
                    + self.view.sites.volumes.space_for_named_volumes(spec);
                let amounts = available.iter().map(|free| free.allocatable_to(&spec.role()).scalar(name));
                format!(
                    "{name}: {} needed, {} available",
                    needed.scalar(name),
                    amounts.max().unwrap_or(Scalar::ZERO)
                )
            }
            Obstacle::Gpus(shortage) => {
                shortage.describe(&spec.task.resources, self.demand.shape().size.gpus())
            }
            Obstacle::Port(Some(port)) => format!("the port {port} is not available"),
            Obstacle::Port(None) => "no port is available".to_owned(),
        }
    }

    /// Returns the most lasting reason why the task does not start.
    pub(super) fn explain(self) -> Wait {
        let plan = &self.view.queue.plan;
        let is_borrowing = plan.borrowed.values().any(|borrower| *borrower == self.demand.group)
            && self
                .view
                .queue
                .groups
                .get(&self.demand.group)
                .is_some_and(|group| group.by_rank.first() == Some(&self.demand.rank));
        if is_borrowing || plan.of(self.demand.name()).is_some_and(|reservation| reservation.is_preempting) {
            return Wait::new(
                WaitReason::Preempting,
                "waits until the tasks that it has preempted have ended",
            );
        }
        let wait =
            self.explain_impossible().or_else(|| self.explain_limits(1)).or_else(|| self.explain_agents());
        wait.unwrap_or_else(|| Wait::new(WaitReason::Offer, "is about to start"))
    }

    /// Explains that the job has lost its account or its QOS.
    fn explain_revocation(self) -> Option<Wait> {
        let version = self.demand.version();
        if let Some(account) = &version.spec.placement.queue.account
            && !self.view.may_charge(version.principal.as_deref(), account)
        {
            let message = format!("waits because its submitter may not charge the account '{account}'");
            return Some(Wait::new(WaitReason::SubmitterLeft, message));
        }
        let name = version.spec.placement.queue.qos?;
        if self.view.policy.rules.qos.contains_key(&name) {
            return None;
        }
        let message = format!(
            "waits because its QOS '{name}' has been removed; choose another one with 'meseta job set --qos'"
        );
        Some(Wait::new(WaitReason::UnknownQos, message))
    }

    /// Explains why the task would not start even if all agents were idle.
    pub(super) fn explain_impossible(self) -> Option<Wait> {
        if let Some(wait) = self.explain_revocation() {
            return Some(wait);
        }
        let volumes = &self.view.sites.volumes;
        let spec = &self.demand.version().spec;
        if volumes.claim_in_replacement(spec, self.position).is_some() {
            return Some(Wait::new(WaitReason::VolumeAgent, "waits while its volumes are moved or restored"));
        }
        if let Some(message) = volumes.explain_lender(spec).or_else(|| volumes.explain_named_volumes(spec)) {
            return Some(Wait::new(WaitReason::VolumeAgent, message));
        }
        if let Some(claim) = self.placer.claim(&self.view.sites, self.position)
            && !self.fleet().accepts_tasks(&claim.agent_id)
        {
            let condition = self.view.tables.blocking_condition(&claim.agent_id);
            // A quarantine and an upgrade end without the team, so it need not move its data.
            if condition.is_some_and(|one| {
                matches!(one.kind, ConditionKind::Quarantined | ConditionKind::OtherRelease)
            }) && let Some(wait) = self.explain_closed_host()
            {
                return Some(wait);
            }
            let message = format!(
                "waits for the host {}, which has the volume of instance {} and is away or drained; use 'meseta volume \
                 move' or 'meseta volume restore', or give up the data with 'meseta restart {} --replace_lost_volumes'",
                claim.host,
                self.position,
                self.demand.name().parent().as_ref().unwrap_or(self.demand.name())
            );
            return Some(Wait::new(WaitReason::VolumeAgent, message));
        }
        if self.fleet().usable_agents() == 0 {
            return Some(Wait::new(WaitReason::NoAgents, "waits for hosts: none is connected and active"));
        }
        if let Some(limit) = self.view.allowances(&self.demand.group).iter().find(|one| one.exceeds_max()) {
            let message = format!(
                "can never fit here: it needs {} {}, and the limit of {} is {}",
                Scalar::from_millis(limit.needed),
                limit.key.counted,
                limit.key.scope,
                Scalar::from_millis(limit.max)
            );
            return Some(Wait::new(WaitReason::NeverFits, message));
        }
        let mut suitable = 0;
        if self.placer.choose_members(self.suitable_hosts().inspect(|_| suitable += 1)).is_some() {
            return None;
        }
        if let Some(wait) = self.explain_closed_host() {
            return Some(wait);
        }
        if suitable == 0 {
            return Some(self.with_failed_gpus(self.explain_idle_agents()));
        }
        let message = format!(
            "can never fit here: the gang needs {} hosts that meet its constraints together, and {} could run a member",
            self.demand.shape().members,
            host_count(suitable)
        );
        Some(self.with_failed_gpus(Wait::new(WaitReason::NeverFits, message)))
    }

    /// Adds the condition of a host that has too few GPUs for the task while some of them are out of service.
    fn with_failed_gpus(self, mut wait: Wait) -> Wait {
        if self.demand.shape().load.gpus == 0 {
            return wait;
        }
        for (id, record) in self.view.tables.hosts.iter().take(MAX_EXPLAINED_AGENTS) {
            let Some(condition) = record.condition(ConditionKind::Degraded) else { continue };
            let Some(host) = self.fleet().get(id) else { continue };
            let lacks_gpus = match self.placer.fit(&self.view.sites, host, &host.total, self.position) {
                Err(Obstacle::Resource(name)) => name == "gpus",
                Err(obstacle) => matches!(obstacle, Obstacle::Gpus(_)),
                Ok(_) => false,
            };
            if lacks_gpus {
                wait.message += &format!(
                    "; a repair may change that, because the host {} is degraded: {}",
                    host.info().hostname,
                    condition.reason
                );
                break;
            }
        }
        wait
    }

    /// Lists the obstacles of the agents for a task that fits on none of them.
    fn explain_idle_agents(self) -> Wait {
        let fleet = self.fleet();
        if let Some(host) = self.post().and_then(|id| fleet.get(id))
            && let Err(obstacle) = self.placer.fit(&self.view.sites, host, &host.total, self.position)
        {
            let message = format!(
                "can never fit on the host {}: {}; exclude that host with a constraint",
                host.info().hostname,
                self.describe(&obstacle, &[&host.total])
            );
            return Wait::new(WaitReason::NeverFits, message);
        }
        let mut obstacles: BTreeMap<Obstacle, Vec<&Resources>> = BTreeMap::new();
        for host in fleet.all_usable().take(MAX_EXPLAINED_AGENTS) {
            let total = &host.total;
            if let Err(obstacle) = self.placer.fit(&self.view.sites, host, total, self.position) {
                obstacles.entry(obstacle).or_default().push(total);
            }
        }
        let mut causes = Vec::new();
        for (obstacle, totals) in &obstacles {
            causes.push(format!("{} ({})", self.describe(obstacle, totals), host_count(totals.len())));
        }
        if fleet.usable_agents() > MAX_EXPLAINED_AGENTS {
            causes.push(format!(
                "these or other causes ({})",
                host_count(fleet.usable_agents() - MAX_EXPLAINED_AGENTS)
            ));
        }
        let unusable = fleet.all().len() - fleet.usable_agents();
        if unusable > 0 {
            causes.push(format!(
                "disconnected, deactivated or at the limit of containers ({})",
                host_count(unusable)
            ));
        }
        let causes = causes.join("; ");
        let alone = Placer::new(&self.view.sites, self.demand.version(), []);
        let search = HostSearch::new(self.view, self.demand, &alone).at_position(self.position);
        if search.suitable_hosts().next().is_some() {
            Wait::new(WaitReason::OtherTasks, format!("does not fit beside its other tasks: {causes}"))
        } else {
            Wait::new(
                WaitReason::NeverFits,
                format!("can never fit here: {causes}{}", port_remedy(&obstacles).unwrap_or_default()),
            )
        }
    }

    /// Explains why limits or guarantees do not allow a number of starts.
    pub(super) fn explain_limits(self, starts: u64) -> Option<Wait> {
        if let Some(wait) = self.explain_revocation() {
            return Some(wait);
        }
        let queue = self.view.queue;
        let group = &self.demand.group;
        for limit in self.view.allowances(group) {
            let starts = if limit.key.counted == Counted::RunningJobs { 1 } else { starts };
            if self.view.starts_within(self.demand, &limit) >= starts {
                continue;
            }
            if limit.is_headroom() {
                let message = "waits because the free resources are guaranteed to other roles; see 'meseta cluster quota'";
                return Some(Wait::new(WaitReason::Limit, message));
            }
            let is_kept = limit.used.saturating_add(limit.needed.saturating_mul(starts)) <= limit.max;
            let message = format!(
                "waits for the limit of {}: {} of {} {} are in use{}",
                limit.key.scope,
                Scalar::from_millis(limit.used),
                Scalar::from_millis(limit.max),
                limit.key.counted,
                if is_kept { ", and the rest is kept for an earlier job" } else { "" }
            );
            return Some(Wait::new(limit.key.wait_reason(), message));
        }
        let pause = queue.last_pause(group)?;
        let message = format!("waits because the master has refused it: {}", pause.message);
        Some(Wait::new(WaitReason::Limit, message))
    }

    /// Explains why suitable agents do not take the task now.
    pub(super) fn explain_agents(self) -> Option<Wait> {
        let reservation = self.view.queue.plan.of(self.demand.name());
        let with_room = || self.hosts(HostOrder::Pack).filter(|host| self.has_room(host));
        if self.placer.choose_members(with_room()).is_some() {
            if self.place().is_some() {
                return None;
            }
            return with_room()
                .find_map(|host| Some(self.describe_hindrance(host, &self.hindrance(host, 1)?)));
        }
        let reserved =
            reservation.iter().flat_map(|one| one.agents.keys()).filter_map(|id| self.fleet().get(id));
        let mut wait =
            reserved.chain(self.suitable_hosts()).find_map(|host| self.explain_busy(host, &host.free))?;
        if !self.fits_eventually() {
            wait.message.push_str("; services use the resources that it needs");
        }
        if !self.demand.shape().shunned.is_empty() {
            wait.message.push_str("; its retry avoids the hosts on which it has failed");
        }
        Some(wait)
    }

    pub(super) fn explain_busy(self, host: &Host, free: &Resources) -> Option<Wait> {
        let cause = match self.placer.carve(&self.view.sites, host, free, self.position) {
            Err(obstacle) => self.describe(&obstacle, &[free]),
            Ok(_) if self.can_use(host, || free.clone()) => self.describe_reserve(host, free)?,
            Ok(_) if host.has_exclusive_task => "another task has the whole host".to_owned(),
            Ok(_) => "the job needs a whole host".to_owned(),
        };
        let message = format!("waits for the host {}, which is busy ({cause})", host.info().hostname);
        Some(Wait::new(WaitReason::BusyAgents, message))
    }

    pub(super) fn describe_hindrance(self, host: &Host, hindrance: &Hindrance<'_>) -> Wait {
        let hostname = &host.info().hostname;
        match hindrance {
            Hindrance::Conflict(message) => Wait::new(
                WaitReason::Offer,
                format!("waits because the master has refused it on {hostname}: {message}"),
            ),
            Hindrance::Preemption => Wait::new(
                WaitReason::Reservation,
                format!("waits because an earlier job is about to start on {hostname}"),
            ),
            Hindrance::Maintenance => {
                let start = Time::from_nanos(host.capacity.unavailability.map_or(0, |window| window.start.0));
                let message = format!(
                    "would not end before the maintenance of {hostname} at {}",
                    format_briefly(start)
                );
                Wait::new(WaitReason::Maintenance, message)
            }
            Hindrance::Reservation(reservation) => {
                let team = reservation.job.team();
                let holder = if team == self.demand.name().team() {
                    "an earlier job".to_owned()
                } else {
                    format!("a job of the team '{team}'")
                };
                let latest_end = reservation.start - self.demand.version().spec.kill_grace();
                let remedy = if reservation.start >= UNKNOWN {
                    "; a job with a time limit could use them".to_owned()
                } else if latest_end > self.view.now {
                    format!("; a job whose time limit ends by {} could use them", format_briefly(latest_end))
                } else {
                    String::new()
                };
                let message = format!(
                    "waits because the free resources of {hostname} are reserved for {holder}{remedy}"
                );
                Wait::new(WaitReason::Reservation, message)
            }
        }
    }
}

impl<'v> QueueView<'v> {
    /// Returns why the job directly before another one is ahead of it.
    fn describe_predecessor(&self, demand: &Demand, ahead: &Demand) -> &'static str {
        let own = demand.standing();
        let other = ahead.standing();
        let turn = self.turn_of(ahead);
        if other.tier.class == own.tier.class && other.tier.qos_priority > own.tier.qos_priority {
            "a job of a higher QOS"
        } else if other.tier > own.tier {
            "a job of a higher class or role"
        } else if turn.is_firm() {
            "a job with a reservation"
        } else if self.expects_promotion(ahead.name()) {
            "a job that has waited for more than a day"
        } else if other.account.team != own.account.team {
            "a team that has used less of its share"
        } else if other.account.member != own.account.member {
            "a user who has used less of their share"
        } else {
            "another job of the same user"
        }
    }

    /// Adds the place in the queue and the estimated start to a reason, unless the job cannot start anyway.
    pub(super) fn with_place(
        &self,
        mut wait: Wait,
        demand: &Demand,
        place: impl FnOnce() -> Option<QueuePlace>,
    ) -> Wait {
        use WaitReason::{
            BusyAgents, Limit, Maintenance, Preempting, QosCpuLimit, QosGpuLimit, QosJobLimit, Reservation,
        };
        if ![BusyAgents, Limit, Maintenance, Preempting, QosCpuLimit, QosGpuLimit, QosJobLimit, Reservation]
            .contains(&wait.reason)
        {
            return wait;
        }
        let Some(place) = place() else {
            if let Some(reservation) = self.queue.plan.of(demand.name()) {
                wait.message += &if reservation.start < UNKNOWN {
                    format!("; has a reservation for {}", format_briefly(reservation.start.max(self.now)))
                } else {
                    "; has a reservation behind tasks without a time limit".to_owned()
                };
            }
            wait.message += "; its place in the long queue is not computed, see 'meseta job queue'";
            return wait;
        };
        wait.message += &format!("; number {} in the queue", place.position);
        if let Some(ahead) = self.demand_before(place.position) {
            wait.message += &format!(", behind {}", self.describe_predecessor(demand, ahead));
        }
        let start = place.estimated_start.map(from_seconds);
        wait.message += &match start {
            Some(start) if start <= self.now + std::time::Duration::from_secs(1) => {
                "; expected to start soon".to_owned()
            }
            Some(start) if place.reserved => format!("; has a reservation for {}", format_briefly(start)),
            Some(start) => format!("; expected to start by {}", format_briefly(start)),
            None if place.reserved => "; has a reservation behind tasks without a time limit".to_owned(),
            None => "; no start can be estimated".to_owned(),
        };
        wait
    }

    pub(crate) fn explain_demand(&self, name: &JobId) -> Option<Wait> {
        let demand = self.queue.demands.get(name)?;
        if let Some(wait) = self.explain_subscription(&demand.standing().role) {
            return Some(wait);
        }
        let placer = Placer::beside_active_tasks(&self.sites, demand.version());
        let wait = HostSearch::new(self, demand, &placer).explain();
        Some(self.with_place(wait, demand, || self.queue_place(name)))
    }

    /// Explains why a job would not start even if the present agents were idle.
    pub fn why_impossible(&self, name: &JobId) -> Option<String> {
        let version = self.tables.current(name);
        let demand = self.demand_of(version);
        let wait =
            HostSearch::new(self, &demand, &Placer::new(&self.sites, version, [])).explain_impossible();
        let message =
            wait.map(|wait| wait.message).or_else(|| self.sites.explain_missing_feature(&version.spec))?;
        Some(format!("the job {message}"))
    }

    /// Reports whether a job could start if all usable agents besides these were idle.
    pub(crate) fn fits_without(&self, name: &JobId, barred: Vec<AgentId>) -> bool {
        let version = self.tables.current(name);
        let demand = self.demand_of(version);
        let mut placer = Placer::new(&self.sites, version, []);
        placer.barred = barred;
        // The placer admits a barred agent if that has the job's volumes.
        let hosts = HostSearch::new(self, &demand, &placer).suitable_hosts();
        placer.choose_members(hosts.filter(|host| !placer.barred.contains(&host.id))).is_some()
    }

    /// Returns agents on which the next task of a job does not fit. On a large cluster, these are a sample.
    pub fn unfit_agents(&self, name: &JobId) -> Vec<UnfitAgent<'v>> {
        let Some(demand) = self.queue.demands.get(name) else { return Vec::new() };
        let placer = Placer::beside_active_tasks(&self.sites, demand.version());
        let mut unfit = Vec::new();
        for host in self.fleet.all_usable().take(MAX_EXPLAINED_AGENTS) {
            if let Err(obstacle) = placer.fit(&self.sites, host, &host.free, demand.next_position()) {
                unfit.push(UnfitAgent { id: &host.id, info: host.info(), obstacle });
            }
        }
        unfit
    }

    /// Returns the time at which the agents were last found to have no room for a waiting job.
    pub fn last_unused_offer(&self, name: &JobId) -> Option<Time> {
        self.queue.waiting_since(name).map(|since| since.max(self.queue.next_pass_at.min(self.now)))
    }
}
