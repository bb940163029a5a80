//! Direct launches, and the conflicts with which the master refuses them.

use std::collections::BTreeMap;
use std::time::Duration;

use api::allocation::AllocatedNode;
use api::job_file::{ALL_AGENTS, JobId, JobKind};
use libactor::Time;
use protocol::messages::Call;
use protocol::planning::{DirectOffer, LaunchConflict};
use protocol::recovery::{TaskOrigin, Work};
use protocol::{Filters, Operation, Resources, TaskState};

use super::bookings::BookingKey;
use super::placement::{Fit, Placement};
use crate::core::batch::retry_key;
use crate::core::configuration::address_bytes;
use crate::core::named_volumes::named_keys;
use crate::core::records::{Reserver, VolumeClaim};
use crate::core::review::{Wanted, free_positions};
use crate::core::{Instance, JobVersion, Jobs, Output, PanicSite, TaskKey, VersionKey, VolumeKey};
use crate::launch::{TaskContext, whole_units};
use crate::limits::{MAX_CONFLICT_PAUSE, MAX_LISTED_PEERS, MIN_CONFLICT_PAUSE};

/// The time after a conflict in which the launch is not tried again.
#[derive(Debug, Default)]
pub(super) struct ConflictPause {
    pub(super) until: Time,
    length: Duration,
    /// The master's description of the conflict.
    pub(super) message: String,
}

impl ConflictPause {
    /// Reports whether the conflict has repeated itself so often that nothing should idle for the job any more.
    pub(super) fn is_lasting(&self) -> bool {
        self.length >= MAX_CONFLICT_PAUSE
    }

    /// Starts the next pause, which is twice as long if the previous one has just ended.
    fn extend(&mut self, now: Time, message: String) {
        if self.until <= now {
            let is_repeated = now < self.until + self.length + MIN_CONFLICT_PAUSE * 4;
            let doubled = if is_repeated { 2 * self.length } else { Duration::ZERO };
            self.length = doubled.clamp(MIN_CONFLICT_PAUSE, MAX_CONFLICT_PAUSE);
            self.until = now + self.length;
        }
        self.message = message;
    }
}

pub(in crate::core) fn ip_of(address: &str) -> String {
    let (ip, _) = address.rsplit_once(':').unwrap_or_default();
    ip.trim_matches(['[', ']']).to_owned()
}

impl Jobs {
    /// Estimates the size of the launch of one instance, which is never zero. Each container repeats parts of the job.
    pub(super) fn launch_bytes(&self, version: &JobVersion) -> u64 {
        let stored = self.tables.versions.bytes_of(&VersionKey::new(&version.spec.name, version.number));
        stored.max(1) * (1 + version.spec.sidecars.len() as u64) + self.environment_bytes(version)
    }

    /// Describes a member of a gang for the other members.
    fn allocated_node(&self, version: &JobVersion, member: &Placement) -> AllocatedNode {
        let agent = &self.queue.fleet.visit(&member.agent_id).capacity;
        let ports = &member.fit.ports[version.spec.ports.len()..];
        AllocatedNode {
            host: agent.info.hostname.clone(),
            ip: ip_of(&agent.address),
            port: ports[0],
            server_port: ports.get(1).copied().unwrap_or_default(),
            cpus: whole_units(member.fit.parts[0].cpus()),
            gpus: whole_units(member.fit.parts[0].gpus()),
        }
    }

    /// Records one task or all members of a gang, and sends them to the master in one call. Returns the size of the
    /// addresses for their templates in bytes, which [`Self::launch_bytes`] omits.
    pub(super) fn launch(&mut self, version: &JobVersion, placements: Vec<Placement>) -> u64 {
        self.panic_if_planted(&version.spec.name, PanicSite::Launch);
        let peers: Option<Vec<AllocatedNode>> = version
            .spec
            .nodes
            .map(|_| placements.iter().map(|member| self.allocated_node(version, member)).collect());
        let mut offer_ids = Vec::new();
        let mut operations = Vec::new();
        for placement in placements {
            offer_ids
                .push(DirectOffer { agent_id: placement.agent_id.clone(), role: version.spec.role() }.id());
            operations.extend(self.claim_named_volumes(version, &placement.agent_id));
            operations.extend(self.add_task(version, placement, peers.as_deref()));
        }
        let files = operations.iter().flat_map(Operation::tasks).filter_map(|task| task.files.as_deref());
        let bytes: usize = files.map(address_bytes).sum();
        self.issue_credentials(version, &mut operations);
        if version.spec.disk().is_some() {
            self.defer_launch(&version.spec.name, offer_ids, operations);
        } else {
            self.held.push(Output::Call(Call::Accept { offer_ids, operations, filters: Filters::default() }));
        }
        self.publish_start(version);
        self.wake_task_followers(&version.spec.name);
        self.stale.insert(version.spec.name.clone());
        bytes as u64
    }

    /// Records and books a new task. Returns its operations.
    fn add_task(
        &mut self,
        version: &JobVersion,
        placement: Placement,
        peers: Option<&[AllocatedNode]>,
    ) -> Vec<Operation> {
        let name = &version.spec.name;
        let Placement { position, agent_id, fit: Fit { mut parts, ports, volumes, gpus, .. } } = placement;
        let agent = &self.queue.fleet.visit(&agent_id).capacity;
        let mut operations = Vec::new();
        if let Some(plan) = volumes {
            parts[0] += plan.volumes;
            operations = plan.operations;
            let key = VolumeKey::of_instance(name, position);
            if !self.tables.volumes.contains_key(&key) {
                let claim = VolumeClaim {
                    id: plan.claim_id,
                    agent_id: agent_id.clone(),
                    host: agent.info.hostname.clone(),
                    reserver: Reserver { principal: version.principal.clone(), role: version.spec.role() },
                    created: false,
                    released_at: None,
                };
                self.tables.volumes.insert(key, claim);
            }
        }
        let job = self.tables.jobs.edit(name);
        job.launched += 1;
        let key = TaskKey { job: name.clone(), serial: job.launched };
        let task_id = format!(
            "{}.{}.{}-{}",
            version.task_id_prefix(),
            version.spec.index(position),
            job.tag,
            key.serial
        );
        let framework_id = self.subscription.id.clone().expect("only a subscribed scheduler launches");
        let is_special = version.spec.queue.exclusive
            || parts.iter().flatten().any(|resource| !resource.reservations.is_empty());
        let mut task = Instance {
            host: agent.info.hostname.clone(),
            ip: ip_of(&agent.address),
            agent_address: agent.address.clone(),
            ports,
            position,
            launched_at: self.now,
            gpus,
            special_resources: is_special.then(|| parts.iter().sum::<Resources>()),
            ..Instance::new(task_id.into(), framework_id, agent_id, version)
        };

        if let Some(partition) =
            self.partition_on(&version.spec, &agent.info).filter(|name| *name != ALL_AGENTS)
        {
            task.element.partition = Some(partition.to_owned());
        }
        operations.push(self.launch_of(version, &key, &task, peers, parts));
        self.task_keys.insert(task.id.clone(), key.clone());
        self.tables.tasks.insert(key.clone(), task);
        self.book_task(&key);
        self.touch_task(&key);
        self.queue.salt = self.random.next_u64();
        operations
    }

    /// Returns the launch of a new task, with the resources of each container.
    fn launch_of(
        &mut self,
        version: &JobVersion,
        key: &TaskKey,
        task: &Instance,
        peers: Option<&[AllocatedNode]>,
        parts: Vec<Resources>,
    ) -> Operation {
        let name = &key.job;
        let retry = self.tables.jobs[name].retries.get(&retry_key(&version.spec, task.position));
        let attempt = retry.map_or(0, |retry| retry.failures);
        let restarts = self.restart_count(name, task.position);
        let origin = Some(self.origin(version, key, task));
        let inherited = self.environment_of(version);
        let files = self.files_on(&version.spec, &task.agent_id);
        let bound_peers = self.bound_peers(name);
        let lent = self.borrow_on(&version.spec, &task.agent_id).expect("the agent must have been admitted");
        let borrowed = &[lent, self.borrow_named_volumes(&version.spec)].concat();
        TaskContext {
            version,
            task,
            attempt,
            restarts,
            peers,
            inherited,
            bound_peers,
            borrowed,
            origin,
            files,
        }
        .operation(parts)
    }

    /// Returns the addresses of the agents that have the volumes of a service's first instances, by index.
    fn bound_peers(&self, name: &JobId) -> BTreeMap<u32, String> {
        let spec = &self.current(name).spec;
        let mut addresses = BTreeMap::new();
        if spec.kind() != JobKind::Service || !spec.has_data() {
            return addresses;
        }
        for index in 0..spec.size().min(MAX_LISTED_PEERS) {
            let Some(claim) = self.tables.volumes.get(&VolumeKey::of_instance(name, index)) else { continue };
            let ip = if let Some(agent) = self.agent(&claim.agent_id) {
                Some(ip_of(&agent.address))
            } else {
                self.tasks(name).find(|task| task.agent_id == claim.agent_id).map(|task| task.ip.clone())
            };
            addresses.insert(index, ip.unwrap_or_else(|| claim.host.clone()));
        }
        addresses
    }

    fn origin(&mut self, version: &JobVersion, key: &TaskKey, task: &Instance) -> TaskOrigin {
        let job = &self.tables.jobs[&key.job];
        let mut work = Work {
            job: key.job.to_string(),
            tag: job.tag.clone(),
            version: version.number,
            template: version.template,
            fingerprint: self.queue.last_work.fingerprint,
            submitted_at: protocol::UnixTime(job.submitted_at.as_nanos()),
            is_service: version.spec.kind() == JobKind::Service,
            epoch: self.recovery.epoch,
        };
        if work != self.queue.last_work {
            work.fingerprint = self.submitted_fingerprint(&version.spec);
            self.queue.last_work = work.clone();
        }
        TaskOrigin { work, position: task.position, serial: key.serial, ports: task.ports.clone() }
    }

    /// Returns a task to the queue after the master has refused it. That is neither an attempt nor a failure.
    pub(in crate::core) fn undo_launch(&mut self, key: &TaskKey, conflict: LaunchConflict, message: String) {
        let Some(task) = self.tables.tasks.remove(key) else { return };
        let name = &key.job;
        let version = self.version(name, task.version).clone();
        self.task_keys.remove(&task.id);
        self.unbook(&BookingKey::Task(key.clone()));
        self.retire_member(key, &task);
        self.release_missing_volume(&VolumeKey::of_instance(name, task.position));
        for volume in named_keys(&version.spec) {
            self.release_missing_volume(&volume);
        }
        self.stale.insert(name.clone());
        let pause = match conflict {
            LaunchConflict::Agent => self.queue.paused_agents.entry(task.agent_id.clone()).or_default(),
            LaunchConflict::Role | LaunchConflict::Sibling => {
                let wanted = Wanted { version: version.clone(), positions: free_positions(1, []), count: 1 };
                let group = self.new_demand(wanted, &self.current(name).spec).group;
                self.queue.paused_groups.entry(group).or_default()
            }
        };
        pause.extend(self.now, message.clone());
        if version.lease.is_some() {
            // The client may have seen the task, and would wait for its output.
            let revision = self.revisions.advance();
            let mut task =
                Instance { state: TaskState::Dropped, ended_at: Some(self.now), message, revision, ..task };
            task.end_sidecars();
            self.archive(key, task);
        }
    }

    /// Forgets old conflicts, and returns the next time at which a launch may be tried again.
    pub(super) fn end_of_next_pause(&mut self) -> Option<Time> {
        let queue = &mut self.queue;
        let is_recent = |pause: &ConflictPause| self.now < pause.until + MAX_CONFLICT_PAUSE;
        queue.paused_agents.retain(|_, pause| is_recent(pause));
        queue.paused_groups.retain(|_, pause| is_recent(pause));
        let pauses = queue.paused_agents.values().chain(queue.paused_groups.values());
        pauses.map(|pause| pause.until).filter(|until| *until > self.now).min()
    }
}
