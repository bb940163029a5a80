//! Lends the records and the agents to the volumes, and applies the effects of their changes.

use std::collections::BTreeMap;

use api::application::DownRequest;
use api::job_file::JobId;
use api::volumes::{VolumeAction, VolumeSummary};

use crate::admission::Requester;
use crate::answers::Refusal;
use crate::store::VolumeKey;
use crate::volumes::{DiskCall, DiskProfile, DiskReply, VolumeEditor, VolumeEffect};
use crate::{Jobs, Output};

impl Jobs {
    /// Sets the kinds of network disks by their names, and continues the work on the stored disks. Call it once, before
    /// the first input.
    pub fn set_disk_profiles(&mut self, profiles: BTreeMap<String, DiskProfile>) {
        self.volumes.disks.configure(&self.tables, profiles);
    }

    /// Starts the next step of each disk that may need one.
    pub(crate) fn advance_disks(&mut self) {
        while let Some(key) = self.volumes.disks.take_due() {
            let users = self.volume_view().users_of(&key);
            let _focus = users.first().map(|job| self.focus.on(job));
            // The records may lack a task that is using the disk.
            let is_uncertain = self.recovery().hold().is_some()
                || users.iter().any(|job| self.tables.is_frozen(job) || self.recovery().suspends(job));
            self.edit_volumes(|volumes| volumes.advance_disk(key, is_uncertain));
        }
        self.review_stale();
    }

    /// Records the result of a call.
    pub(crate) fn finish_disk_call(&mut self, call: &DiskCall, reply: DiskReply) {
        let _focus = self.volume_view().users_of(&call.key).first().map(|job| self.focus.on(job));
        self.edit_volumes(|volumes| volumes.record_reply(call, reply));
    }

    /// Gives up the volumes of a service on removed or unreachable agents. They are destroyed if their agent returns.
    ///
    /// # Errors
    /// The service has no such volume, or an instance may still run on one.
    pub fn replace_lost_volumes(&mut self, name: &JobId, requester: &Requester) -> Result<(), Refusal> {
        let lost = self.volume_view().lost_volumes(&self.volumes, name)?;
        if !self.is_active(name) {
            self.restart(name, requester)?;
        }
        for key in lost {
            self.edit_volumes(|volumes| volumes.report_lost_volume(&key));
            self.edit_volumes(|volumes| volumes.release_volume(&key));
        }
        Ok(())
    }

    /// Lets jobs use the volumes of hosts that have joined again as new agents. Each sweep repeats the probes, and thus this step.
    pub(super) fn reclaim_volumes(&mut self) {
        // During a hold, the claims may be outdated, and the master may not know an agent that still runs.
        if self.recovery().hold().is_none() {
            self.edit_volumes(|volumes| volumes.reclaim_returned_volumes());
        }
    }

    /// Destroys the volumes that a request names as soon as no task uses them, except those that an active job needs.
    pub fn release_application_volumes(&mut self, request: &DownRequest) {
        let unneeded = self.volume_view().unneeded_volumes(&request.name.team(), request.name.base());
        for name in unneeded.into_iter().filter(|name| request.destroys(name)) {
            self.edit_volumes(|volumes| volumes.release_volume(&VolumeKey::Named(name)));
        }
    }

    /// Starts the growth or the removal of a volume.
    ///
    /// # Errors
    /// The volume is needed or is being changed, or its agent is away or lacks the space.
    pub fn change_volume(&mut self, volume: &VolumeSummary, action: VolumeAction) -> Result<(), Refusal> {
        self.edit_volumes(|volumes| volumes.order_change(volume, action))
    }

    /// Destroys the volumes of a job as soon as no task uses them.
    pub fn release_volumes(&mut self, name: &JobId) {
        for key in [self.tables.volumes.keys_of(name), self.tables.disks.keys_of(name)].concat() {
            self.edit_volumes(|volumes| volumes.release_volume(&key));
        }
    }

    /// Changes volumes, and applies the consequences.
    pub(super) fn edit_volumes<T>(&mut self, change: impl FnOnce(&mut VolumeEditor<'_>) -> T) -> T {
        let mut effects = Vec::new();
        let result = change(&mut VolumeEditor {
            volumes: &mut self.volumes,
            tables: &mut self.tables,
            timers: &mut self.timers,
            random: &mut self.random,
            fleet: &self.fleet,
            policy: &self.policy,
            subscription: &self.subscription,
            now: self.clock.now(),
            reading: self.clock.reading(),
            effects: &mut effects,
        });
        for effect in effects {
            match effect {
                VolumeEffect::Send(call) => self.held.push(Output::Call(call)),
                VolumeEffect::CallPlugin(call) => {
                    // The write fails if another scheduler has taken over, and the call is never sent.
                    self.held.require_write();
                    self.held.push(Output::Disk(call));
                }
                VolumeEffect::CancelLaunch(key) => {
                    self.end_task(&key);
                    // The job may need a pass of the queue.
                    self.is_due = true;
                }
                VolumeEffect::ShowTask(key) => self.touch_task(&key),
                VolumeEffect::ReconsiderAgents => self.reconsider_agents(),
                VolumeEffect::RequestPass => self.queue.request_pass(),
                VolumeEffect::NeedRole(role) => self.subscription.want_role(&role),
                VolumeEffect::Report(name, event) => self.record_event(&name, event),
                VolumeEffect::Review(name) => drop(self.stale.insert(name)),
            }
        }
        result
    }
}
