//! The next call for a disk, and the launch that waits for it.

use std::time::Duration;

use api::job_file::JobId;
use protocol::recovery::DiskOrigin;
use protocol::{OfferId, Operation, TaskState, stable_hash};
use ring::digest::{SHA256, digest};

use super::{DeferredLaunch, DiskCall, DiskMemory, DiskReply, DiskStep};
use crate::alarms::Alarm;
use crate::limits::{
    DISK_ATTEMPTS, MAX_DISK_CALLS, MAX_DISK_PAUSE, MAX_MESSAGE_CHARS, MAX_TEAM_DISK_CALLS, RETRY_INTERVAL,
};
use crate::store::{DiskClaim, DiskZone, JobVersion, Reserver, Tables, TaskKey, VolumeKey};
use crate::volumes::{VolumeEditor, VolumeEffect, VolumeView};

impl DiskStep {
    fn describe(&self, id: &str) -> String {
        match self {
            Self::Create { .. } => format!("create the disk {id}"),
            Self::Attach { node, .. } => format!("attach the disk {id} to {}", node.host),
            Self::Detach { node, .. } => format!("detach the disk {id} from {}", node.host),
            Self::Delete { .. } => format!("delete the disk {id}"),
        }
    }
}

impl DiskCall {
    /// Resolves the replies whose meaning depends on the history of the disk.
    fn interpret(&self, reply: DiskReply, is_released: bool, is_first_call: bool) -> DiskReply {
        match (reply, &self.step) {
            (DiskReply::Exhausted(reason), _) if is_first_call => DiskReply::Rejected(reason),
            (DiskReply::NotFound(_), DiskStep::Delete { .. }) => DiskReply::Deleted,
            // Perhaps only the node is unknown. That is no fence, but a released disk gets no other writer.
            (DiskReply::NotFound(_), DiskStep::Detach { .. }) if is_released => DiskReply::Detached,
            (DiskReply::NotFound(reason), DiskStep::Attach { .. } | DiskStep::Detach { .. }) => {
                let advice =
                    format!("stop the job, run 'meseta volume rm {}', and submit it again", self.disk_id);
                DiskReply::Failed(format!("if your provider no longer has the disk, {advice} ({reason})"))
            }
            (reply, _) => reply,
        }
    }
}

impl VolumeEditor<'_> {
    /// Holds back the launch of a job's newest task until its agent has the disk.
    pub(crate) fn defer_launch(&mut self, name: &JobId, offer_ids: Vec<OfferId>, operations: Vec<Operation>) {
        const ADMITTED: &str = "the agent must have been admitted";
        let key = TaskKey { job: name.clone(), serial: self.tables.jobs[name].launched };
        self.tables.tasks.edit_in_memory(&key).awaits_disk = true;
        let task = &self.tables.tasks[&key];
        let profile = self.view().profile_of(&self.tables.version(name, task.version).spec).expect(ADMITTED);
        let agent = &self.fleet.agent(&task.agent_id).expect(ADMITTED).info;
        let node = profile.node_of(agent).expect(ADMITTED);
        let zone = profile.zone_of(agent);
        let disk = VolumeKey::of_instance(name, task.position);
        self.cancel_launch(&disk, TaskState::Dropped, "another task needs its disk");
        let launch = DeferredLaunch { task: key, offer_ids, operations, node, zone, publish_context: None };
        self.volumes.disks.due.insert(disk.clone());
        self.volumes.disks.launches.insert(disk, launch);
    }

    fn pause_disk(&mut self, key: &VolumeKey, length: Duration) {
        self.volumes.disks.paused.insert(key.clone());
        self.timers.set(Alarm::Disk(key.clone()), self.now + length);
    }

    fn cancel_useless_launch(&mut self, key: &VolumeKey) {
        let Some(launch) = self.volumes.disks.launches.get(key) else { return };
        let Some(task) = self.tables.tasks.get(&launch.task).filter(|task| task.awaits_disk) else {
            self.volumes.disks.launches.remove(key);
            return;
        };
        if task.is_stopping() {
            self.cancel_launch(key, TaskState::Killed, "stopped while it waited for its disk");
        } else if self.fleet.agent(&task.agent_id).is_none_or(|agent| !agent.connected || agent.deactivated) {
            self.cancel_launch(key, TaskState::Dropped, "its agent no longer accepts tasks");
        } else if self.tables.disks.get(key).is_some_and(|disk| !disk.is_reachable_from(&launch.zone)) {
            self.cancel_launch(key, TaskState::Dropped, "its disk was created in another zone");
        }
    }

    /// Ends the task that waits for a disk. The master has never received that task.
    fn cancel_launch(&mut self, key: &VolumeKey, state: TaskState, message: &str) {
        let Some(launch) = self.volumes.disks.launches.remove(key) else { return };
        if self.tables.tasks.get(&launch.task).is_some_and(|task| task.awaits_disk) {
            self.tables.tasks.edit(&launch.task).state = state;
            self.tables.tasks.edit(&launch.task).message = message.chars().take(MAX_MESSAGE_CHARS).collect();
            self.effects.push(VolumeEffect::CancelLaunch(launch.task));
        }
    }

    /// Records a new disk for a launch whose instance has none.
    fn claim_disk(&mut self, key: &VolumeKey) {
        let Some(launch) =
            self.volumes.disks.launches.get(key).filter(|_| !self.tables.disks.contains_key(key))
        else {
            return;
        };
        let claim = self.view().new_claim(&launch.task, &launch.zone);
        if self.tables.disks.contains_key(&VolumeKey::Released(claim.id.clone())) {
            self.describe_wait(key, format!("waiting for the deletion of the previous disk {}", claim.id));
            return self.pause_disk(key, RETRY_INTERVAL);
        }
        let version = self.tables.version(&launch.task.job, self.tables.tasks[&launch.task].version).clone();
        let disk = version.spec.task.disk().expect("only tasks with disks are deferred");
        if let Err(refusal) = self.view().check_new_disks(&claim.team, disk, 1) {
            let mut released = self.tables.disks.range(VolumeKey::Released(String::new())..);
            if released.any(|(_, old)| old.team == claim.team && old.profile == claim.profile) {
                self.describe_wait(key, format!("waiting for the deletion of another disk: {refusal}"));
                return self.pause_disk(key, RETRY_INTERVAL);
            }
            return self.cancel_launch(key, TaskState::Dropped, &refusal.to_string());
        }
        self.volumes.disks.fresh.insert(claim.id.clone());
        self.tables.disks.insert(key.clone(), claim);
    }

    /// Returns the call that a disk needs now. Sends its launch instead if the disk is ready.
    fn next_step(&mut self, key: &VolumeKey) -> Option<DiskStep> {
        let disk =
            self.tables.disks.get(key).filter(|disk| !self.volumes.disks.calls.contains_key(&disk.id))?;
        let is_released = matches!(key, VolumeKey::Released(_));
        if self.view().holder_of(disk).is_some() {
            if is_released {
                // No review of a job wakes this disk.
                self.pause_disk(key, RETRY_INTERVAL);
            }
            return None;
        }
        // A released disk is created too, because only the reply tells which volume an interrupted call has left.
        let Some(volume) = disk.volume.clone() else {
            return Some(DiskStep::Create { size_bytes: disk.size_bytes, zones: disk.zones.clone() });
        };
        let launch = self.volumes.disks.launches.get(key);
        if let Some(node) = disk.node.clone().filter(|node| launch.is_none_or(|launch| launch.node != *node))
        {
            return Some(DiskStep::Detach { volume, node });
        }
        let Some(launch) = launch else { return is_released.then_some(DiskStep::Delete { volume }) };
        if launch.publish_context.is_some() {
            self.send_launch(key);
            return None;
        }
        let node = launch.node.clone();
        self.tables.disks.edit(key).node = Some(node.clone());
        Some(DiskStep::Attach { volume, node })
    }

    fn send_launch(&mut self, key: &VolumeKey) {
        const READY: &str = "the disk must be attached for a launch";
        self.describe_wait(key, String::new());
        let DeferredLaunch { task, offer_ids, mut operations, publish_context, .. } =
            self.volumes.disks.launches.remove(key).expect(READY);
        let spec = &self.tables.version(&task.job, self.tables.tasks[&task].version).spec;
        let disk = &self.tables.disks[key];
        let attached = crate::launch::AttachedDisk {
            path: spec.task.disk().expect(READY).path,
            profile: &self.volumes.disks.profiles[&disk.profile],
            volume: disk.volume.as_ref().expect(READY),
            publish_context: &publish_context.expect(READY),
        };
        for operation in &mut operations {
            attached.add_to(operation);
            if let Operation::Launch { tasks } | Operation::LaunchGroup { tasks, .. } = operation
                && let Some(origin) = &mut tasks[0].supervision.origin
            {
                origin.grants.disk = Some(disk.origin);
            }
        }
        self.tables.tasks.edit_in_memory(&task).awaits_disk = false;
        self.tables.disks.edit(key).task_id = Some(self.tables.tasks[&task].id.clone());
        self.send(offer_ids, operations);
    }

    fn describe_wait(&mut self, key: &VolumeKey, message: String) {
        let Some(task) = self.volumes.disks.launches.get(key).map(|launch| launch.task.clone()) else {
            return;
        };
        self.tables.tasks.edit_in_memory(&task).message = message;
        self.effects.push(VolumeEffect::ShowTask(task));
    }

    fn start_call(&mut self, key: VolumeKey, step: DiskStep) {
        let disk = &self.tables.disks[&key];
        let disk_id = disk.id.clone();
        let team = disk.team.clone();
        let Some(profile) = self.volumes.disks.profiles.get(&disk.profile).cloned() else {
            tracing::warn!(
                disk_id,
                profile = disk.profile,
                "disk has an unknown profile; add it to --disk_profiles"
            );
            return self.pause_disk(&key, MAX_DISK_PAUSE);
        };
        if !self.volumes.disks.failures.contains_key(&disk_id) {
            self.describe_wait(&key, format!("waiting for the plugin to {}", step.describe(&disk_id)));
        }
        let team_calls = self.volumes.disks.calls.values().filter(|other| **other == team).count();
        if team_calls >= MAX_TEAM_DISK_CALLS || self.volumes.disks.calls.len() >= MAX_DISK_CALLS {
            return self.pause_disk(&key, RETRY_INTERVAL);
        }
        self.volumes.disks.calls.insert(disk_id.clone(), team);
        self.effects.push(VolumeEffect::CallPlugin(Box::new(DiskCall { key, disk_id, profile, step })));
    }

    fn retry_call(&mut self, key: &VolumeKey, call: &DiskCall, reason: &str) {
        let message = format!("cannot {}: {reason}", call.step.describe(&call.disk_id));
        tracing::warn!(instance = %key, error = message, "disk call failed; retrying");
        let count = self.volumes.disks.failures.entry(call.disk_id.clone()).or_default();
        *count = count.saturating_add(1);
        let count = *count;
        self.pause_disk(key, MAX_DISK_PAUSE.min(RETRY_INTERVAL * 2_u32.saturating_pow(count - 1)));
        if count >= DISK_ATTEMPTS && matches!(call.step, DiskStep::Attach { .. }) {
            // The node may be at its limit of disks, so the next task should try another one.
            self.cancel_launch(key, TaskState::Dropped, &message);
        } else {
            self.describe_wait(key, message);
        }
    }

    /// Records the result of a call.
    pub(crate) fn record_reply(&mut self, call: &DiskCall, reply: DiskReply) {
        let id = &call.disk_id;
        self.volumes.disks.calls.remove(id);
        let is_first_call = self.volumes.disks.fresh.remove(id);
        let released = VolumeKey::Released(id.clone());
        let key = if self.tables.disks.contains_key(&released) { &released } else { &call.key };
        self.volumes.disks.due.insert(key.clone());
        self.cancel_useless_launch(key);
        // The disk of an adopted task has a node before its creation is repeated.
        let is_new = matches!(call.step, DiskStep::Create { .. }) && self.tables.disks[key].node.is_none();
        match call.interpret(reply, *key == released, is_first_call) {
            DiskReply::Created(volume, zones) => {
                let disk = self.tables.disks.edit(key);
                disk.volume = Some(volume);
                disk.zones = zones;
                self.effects.push(VolumeEffect::ReconsiderAgents);
            }
            DiskReply::Attached(context) => {
                let node = self.tables.disks[key].node.as_ref();
                if let Some(launch) =
                    self.volumes.disks.launches.get_mut(key).filter(|launch| Some(&launch.node) == node)
                {
                    launch.publish_context = Some(context);
                }
            }
            DiskReply::Detached => self.tables.disks.edit(key).node = None,
            DiskReply::Deleted => drop(self.tables.disks.remove(key)),
            DiskReply::Rejected(reason) if is_new => {
                // Without a claim, the next task can have another zone or size.
                self.tables.disks.remove(key);
                self.effects.push(VolumeEffect::ReconsiderAgents);
                self.volumes.disks.failures.remove(id);
                return self.cancel_launch(
                    key,
                    TaskState::Dropped,
                    &format!("cannot create its disk: {reason}"),
                );
            }
            DiskReply::Rejected(reason)
            | DiskReply::Exhausted(reason)
            | DiskReply::NotFound(reason)
            | DiskReply::Failed(reason) => {
                return self.retry_call(key, call, &reason);
            }
        }
        tracing::info!(instance = %key, step = call.step.describe(id), "disk call finished");
        self.volumes.disks.failures.remove(id);
    }

    /// Starts the next step of a disk, unless it is uncertain which tasks use the disk.
    pub(crate) fn advance_disk(&mut self, key: VolumeKey, is_uncertain: bool) {
        self.cancel_useless_launch(&key);
        let exists = self.tables.disks.contains_key(&key) || self.volumes.disks.launches.contains_key(&key);
        if !exists || self.volumes.disks.paused.contains(&key) {
            return;
        }
        if is_uncertain || !self.subscription.is_connected() {
            self.pause_disk(&key, RETRY_INTERVAL);
            return;
        }
        self.claim_disk(&key);
        if let Some(step) = self.next_step(&key) {
            self.start_call(key, step);
        }
    }
}

impl DiskMemory {
    /// Schedules a step for the disks of a job whose tasks may have changed.
    pub(crate) fn wake_disks(&mut self, tables: &Tables, name: &JobId) {
        if self.profiles.is_empty() {
            return;
        }
        let all = VolumeKey::of_instance(name, 0)..=VolumeKey::of_instance(name, u32::MAX);
        self.due.extend(tables.disks.range(all.clone()).map(|(key, _)| key.clone()));
        self.due.extend(self.launches.range(all).map(|(key, _)| key.clone()));
    }

    /// Ends the pause of a disk.
    pub(crate) fn resume_disk(&mut self, key: VolumeKey) {
        self.paused.remove(&key);
        self.due.insert(key);
    }

    /// Removes and returns a disk that may need a step.
    pub(crate) fn take_due(&mut self) -> Option<VolumeKey> {
        self.due.pop_first()
    }
}

impl VolumeView<'_> {
    /// Returns the task that may have a disk mounted.
    pub(crate) fn holder_of(&self, disk: &DiskClaim) -> Option<&TaskKey> {
        self.tables.task_keys().get(disk.task_id.as_ref()?)
    }

    /// Returns the jobs whose tasks may use a disk: its own job, and the active runs of that job.
    pub(crate) fn users_of(&self, key: &VolumeKey) -> Vec<JobId> {
        let VolumeKey::Instance { job, .. } = key else { return Vec::new() };
        let mut users = self.tables.active_runs(job);
        users.extend(self.tables.jobs.contains_key(job).then(|| job.clone()));
        users
    }

    /// Describes the disk of a task whose instance has none.
    fn new_claim(&self, task_key: &TaskKey, zone: &DiskZone) -> DiskClaim {
        let task = &self.tables.tasks[task_key];
        let version = self.tables.version(&task_key.job, task.version);
        let disk = version.spec.task.disk().expect("the task must have a disk");
        let owner = &self.tables.jobs[&task_key.job.parent().unwrap_or_else(|| task_key.job.clone())];
        let generation = owner.disk_generations.get(&task.position).copied().unwrap_or(0);
        // The name is not random, so that the plugin returns the same disk if a restored backup lacks its record.
        let seed = stable_hash(&format!("{} {} {generation}", task.framework_id, owner.tag));
        let origin =
            DiskOrigin { seed, generation, profile: stable_hash(disk.profile), size_bytes: disk.size_bytes };
        DiskClaim::unconfirmed(version, task.position, origin, zone)
    }
}

impl DiskClaim {
    /// Describes the disk of an instance before the plugin has confirmed it.
    pub(super) fn unconfirmed(
        version: &JobVersion,
        position: u32,
        origin: DiskOrigin,
        zone: &DiskZone,
    ) -> Self {
        let spec = &version.spec;
        let key = VolumeKey::of_instance(&spec.name, position);
        let hash = digest(&SHA256, format!("{} {key}", origin.seed).as_bytes());
        let number =
            hash.as_ref()[..12].iter().fold(0_u128, |number, byte| (number << 8) | u128::from(*byte));
        Self {
            id: format!("meseta-{number:024x}"),
            origin,
            team: spec.name.team(),
            reserver: Reserver { principal: version.principal.clone(), role: spec.role() },
            profile: spec.task.disk().expect("the job must have a disk").profile.to_owned(),
            size_bytes: origin.size_bytes,
            zones: Vec::from_iter((!zone.segments.is_empty()).then(|| zone.clone())),
            volume: None,
            node: None,
            task_id: None,
        }
    }
}
