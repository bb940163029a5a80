//! Direct launches, and the conflicts with which the master refuses them.

use api::allocation::AllocatedNode;
use api::job_file::{ALL_AGENTS, JobId};
use protocol::messages::Call;
use protocol::planning::{DirectOffer, LaunchConflict};
use protocol::{Filters, Operation, Resources, TaskState};

use crate::fleet::{BookingKey, ip_of};
use crate::focus::PanicSite;
use crate::inputs::address_bytes;
use crate::launch::TaskContext;
use crate::placement::{Fit, Placement, Roster};
use crate::queue::Preemptor;
use crate::store::{
    Attempt, ClusterFault, JobVersion, Reserver, StopCause, TaskKey, VolumeClaim, VolumeKey, retry_key,
};
use crate::volumes::named_keys;
use crate::{Jobs, Output};

impl Jobs {
    /// Records one task or all members of a gang, and sends them to the master in one call. Returns the size of the
    /// addresses for their templates in bytes, which `Tables::launch_bytes` omits.
    pub(super) fn launch(&mut self, version: &JobVersion, placements: Vec<Placement>, is_loan: bool) -> u64 {
        self.panic_if_planted(&version.spec.name, PanicSite::Launch);
        let peers: Option<Vec<AllocatedNode>> = version
            .spec
            .gang()
            .map(|_| placements.iter().map(|member| self.sites().allocated_node(version, member)).collect());
        self.note_retry(&version.spec.name, &placements);
        let mut offer_ids = Vec::new();
        let mut operations = Vec::new();
        for placement in placements {
            offer_ids.push(
                DirectOffer { agent_id: placement.agent_id.clone(), role: version.spec.role(), is_loan }.id(),
            );
            operations.extend(
                self.edit_volumes(|volumes| volumes.claim_named_volumes(version, &placement.agent_id)),
            );
            operations.extend(self.add_task(version, placement, peers.as_deref()));
        }
        let files = operations.iter().flat_map(Operation::tasks).filter_map(|task| task.files.as_deref());
        let bytes: usize = files.map(address_bytes).sum();
        self.inputs.issuer.issue_credentials(&mut self.tables, version, &mut operations);
        if version.spec.task.disk().is_some() {
            self.edit_volumes(|volumes| volumes.defer_launch(&version.spec.name, offer_ids, operations));
        } else {
            self.held.push(Output::Call(Call::Accept { offer_ids, operations, filters: Filters::default() }));
        }
        self.publish_start(version);
        self.stale.extend(self.reviews.take_task_followers(&version.spec.name));
        bytes as u64
    }

    /// Records whether a retry returns to an agent of its failures after its wait for another one.
    fn note_retry(&mut self, name: &JobId, placements: &[Placement]) {
        let retry = placements.first().and_then(|first| self.tables.retry_of(name, first.position));
        let Some(retry) = retry.filter(|retry| retry.failures > 0) else { return };
        let returns = placements.iter().any(|member| retry.agents.contains(&member.agent_id));
        self.tables.jobs.edit(name).has_lost_patience = returns && self.queue_view().has_lost_patience(name);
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
        let agent = &self.fleet.visit(&agent_id).capacity;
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
                    backups: Default::default(),
                    is_being_replaced: false,
                };
                self.tables.volumes.insert(key, claim);
            }
        }
        let job = self.tables.jobs.edit(name);
        job.launched += 1;
        let key = TaskKey { job: name.clone(), serial: job.launched };
        let task_id = version.task_id(position, &job.tag, key.serial);
        let framework_id = self.subscription.id().cloned().expect("only a subscribed scheduler launches");
        let is_special = version.spec.placement.queue.exclusive
            || parts.iter().flatten().any(|resource| !resource.reservations.is_empty());
        let mut task = Attempt::new(task_id, framework_id, agent_id, version);
        task.host.clone_from(&agent.info.hostname);
        task.ip = ip_of(&agent.address);
        task.agent_address.clone_from(&agent.address);
        task.ports = ports;
        task.position = position;
        task.launched_at = self.clock.now();
        task.gpus = gpus;
        task.special_resources = is_special.then(|| parts.iter().sum::<Resources>());
        if let Some(partition) =
            self.sites().partition_on(&version.spec, &agent.info).ok().filter(|name| *name != ALL_AGENTS)
        {
            task.element.partition = Some(partition.to_owned());
        }
        operations.push(self.launch_of(version, &key, &task, peers, parts));
        self.tables.add_task(key.clone(), task);
        self.book_task(&key);
        self.touch_task(&key);
        self.queue.set_salt(self.random.next_u64());
        operations
    }

    /// Returns the launch of a new task, with the resources of each container.
    fn launch_of(
        &mut self,
        version: &JobVersion,
        key: &TaskKey,
        task: &Attempt,
        peers: Option<&[AllocatedNode]>,
        parts: Vec<Resources>,
    ) -> Operation {
        let name = &key.job;
        let retry = self.tables.jobs[name].retries.get(&retry_key(&version.spec, task.position));
        let attempt = retry.map_or(0, |retry| retry.failures);
        let restarts = self.job(name).restart_count(task.position);
        let origin = Some(self.origins.describe(&self.tables, &self.recovery, version, key, task));
        let inherited = self.tables.environment_of(version);
        let files = self.templates().files_on(version, &task.agent_id);
        let bound_peers = self.volume_view().bound_peers(name);
        let lent = self
            .volume_view()
            .borrow_on(&version.spec, &task.agent_id)
            .expect("the agent must have been admitted");
        let borrowed = &[lent, self.volume_view().borrow_named_volumes(&version.spec)].concat();
        TaskContext {
            version,
            task,
            attempt,
            restarts,
            peers,
            inherited,
            private_texts: self.tables.private_texts_of(version),
            upload_keys: self.tables.upload_keys_of(&version.spec),
            bound_peers,
            is_first_start: self.tables.jobs[name].is_first_start,
            borrowed,
            output_time: self.settings.output_time,
            origin,
            files,
        }
        .operation(parts)
    }

    /// Returns a task to the queue after the master has refused it. That is no failure, and only an attached job
    /// retains the attempt.
    pub(super) fn undo_launch(&mut self, key: &TaskKey, conflict: LaunchConflict, message: String) {
        let Some(mut task) = self.tables.remove_task(key) else { return };
        let name = &key.job;
        let version = self.tables.version(name, task.version).clone();
        self.queue_editor().unbook(&BookingKey::Task(key.clone()));
        Roster::note_post(&mut self.rosters, name, &task.agent_id);
        self.retire_member(key, &task);
        self.edit_volumes(|volumes| {
            volumes.release_missing_volume(&VolumeKey::of_instance(name, task.position))
        });
        for volume in named_keys(&version.spec) {
            self.edit_volumes(|volumes| volumes.release_missing_volume(&volume));
        }
        self.queue_editor().pause_launches(&version, &task.agent_id, conflict, message.clone());
        if version.lease.is_some() {
            // The client may have seen the task, and would wait for its output.
            task.state = TaskState::Dropped;
            task.message = message;
            task.final_report.get_or_insert_default().fault = Some(ClusterFault::Refusal);
            self.close_attempt(name, &mut task);
            self.tables.archive(self.clock.now(), key, task);
        }
    }

    /// Stops a task for a more important job. The members of a gang stop together.
    pub(super) fn preempt(&mut self, victim: &TaskKey, by: Preemptor<'_>) {
        let task = &self.tables.tasks[victim];
        if task.is_stopping() {
            return;
        }
        let name = &victim.job;
        let task = task.clone();
        let event = match by {
            Preemptor::Job(by) => format!(
                "{} is preempted by a job of the class {} in the role '{}'",
                task.id, by.tier.class, by.role
            ),
            Preemptor::Lender => {
                format!("{} is preempted to free the guarantee of another framework's role", task.id)
            }
        };
        self.record_event(name, event);
        let current = self.current(name).clone();
        if !current.spec.placement.queue.no_requeue {
            self.tables.jobs.edit(name).count_restart(&current.spec, task.template, task.position);
        }
        for key in self.tables.members_beside(victim, task.position) {
            self.stop_task(&key, StopCause::Preemption);
        }
    }
}
