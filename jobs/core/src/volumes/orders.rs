//! The growth and removal of single volumes. An *order* waits until the framework has the volume's role, and is then sent
//! once. Orders are not stored: the agent records the result, and the client waits for it.
//!
//! An order is checked again when it is sent. Requests name the final size, so a client can repeat them.
//!
//! # Growth needs no restart
//! Mesos's GROW_VOLUME needs an unused volume. Restarting a database only to change a number would be harmful, and a
//! quota might then keep it from starting. So the volume of a job grows by an *addition*: a further reservation whose
//! `VolumeTag` names the volume. The size of a volume is its own plus that of its additions, which are released with
//! it. The agent gives that size to new containers, and sends running ones an update. For a command task, the update
//! consists only of volumes and reaches only the isolators for disks, so the task retains its other limits.

use std::sync::Arc;

use api::job_file::{JobId, JobKind};
use api::volumes::{VolumeAction, VolumeAddress, VolumeState, VolumeSummary, to_amount, to_bytes};
use libactor::Time;
use protocol::notation::ByteSize;
use protocol::planning::DirectOffer;
use protocol::resources::{Disk, Value};
use protocol::{Resource, ResourceChange, Resources, Scalar};

use super::persistent::{claim_of, operation};
use super::{VolumeEditor, VolumeEffect, VolumeMemory, VolumeView};
use crate::answers::Refusal;
use crate::limits::VOLUME_ORDER_TIME;
use crate::store::VolumeKey;

/// A change of a volume whose result has not appeared yet.
#[derive(Debug)]
pub(crate) struct VolumeOrder {
    action: VolumeAction,
    /// The monotonic time of the request, and then that of the call.
    since: Time,
    is_sent: bool,
}

fn conflict(volume: &VolumeSummary, problem: &str) -> Refusal {
    Refusal::Conflict(format!("the volume '{}' {problem}", volume.address.volume_id))
}

/// Returns the disk space of a volume, or any other disk space as it is.
fn space_of(resource: &Resource) -> Resource {
    let source = resource.disk.as_ref().and_then(|disk| disk.source.clone());
    Resource {
        disk: source.map(|source| Arc::new(Disk { source: Some(source), volume: None })),
        ..resource.clone()
    }
}

/// Returns the steps that add space to a volume. Mesos's operation needs an unused volume, so the volume of a job gets
/// a reservation beside it instead.
fn growth(volume: &Resource, id: &str, amount: Scalar) -> Vec<ResourceChange> {
    let mut addition = Resource { value: Value::Scalar(amount), ..space_of(volume) };
    if let Some(tag) = addition.reservations.last_mut().and_then(|last| last.volume.as_mut()) {
        Arc::make_mut(tag).adds_to = Some(id.to_owned());
        return vec![ResourceChange::Reserve { resources: addition.into() }];
    }
    let reserve = addition
        .is_dynamically_reserved()
        .then(|| ResourceChange::Reserve { resources: addition.clone().into() });
    reserve.into_iter().chain([ResourceChange::Grow { volume: volume.clone(), addition }]).collect()
}

/// Returns the steps that destroy the volumes among these resources, and release all their space.
pub(super) fn removal(parts: Resources) -> Vec<ResourceChange> {
    let mut steps = Vec::new();
    for part in parts {
        if part.volume().is_some() {
            steps.push(ResourceChange::Destroy { volumes: part.clone().into() });
        }
        if part.is_dynamically_reserved() {
            steps.push(ResourceChange::Unreserve { resources: space_of(&part).into() });
        }
    }
    steps
}

impl VolumeEditor<'_> {
    fn remove_claimed_volume(
        &mut self,
        volume: &VolumeSummary,
        job: &JobId,
        position: u32,
        confirmed: &[String],
    ) -> Result<(), Refusal> {
        if self.tables.is_frozen(job) {
            return self.tables.check_readable(job);
        }
        let spec = &self.tables.current(job).spec;
        let is_running = if spec.kind() == JobKind::Scheduled {
            !self.tables.active_runs(job).is_empty()
        } else {
            self.tables.is_active(job)
        };
        if is_running && position < spec.size() {
            return Err(conflict(volume, &format!("is needed by the job '{job}'; stop that job first")));
        }
        let all = self.view().volumes_on(&volume.address.agent_id);
        for other in all.iter().filter(|other| other.job == volume.job && other.instance == volume.instance) {
            let id = &other.address.volume_id;
            if other.state == VolumeState::InUse || !other.used_by.is_empty() {
                return Err(conflict(other, "is in use; 'meseta volume show' names the jobs"));
            }
            if other.address != volume.address && !confirmed.contains(id) {
                return Err(conflict(
                    volume,
                    &format!("can only be removed together with '{id}' of the same instance"),
                ));
            }
        }
        let event = format!("the volumes of instance {position} were removed");
        self.effects.push(VolumeEffect::Report(job.clone(), event));
        self.release_volume(&VolumeKey::of_instance(job, position));
        Ok(())
    }

    /// Sends the orders whose roles are subscribed, and forgets those that are done, expired or no longer possible.
    pub(crate) fn send_volume_orders(&mut self) {
        let mut described = std::collections::BTreeMap::new();
        for (address, mut order) in std::mem::take(&mut self.volumes.orders) {
            let on_agent = described
                .entry(address.agent_id.clone())
                .or_insert_with(|| self.view().volumes_on(&address.agent_id));
            let volume = on_agent.iter().find(|one| one.address == address).cloned();
            // A job may have adopted the volume since the request.
            let steps = volume
                .and_then(|volume| self.view().volume_steps(&volume, &order.action).ok())
                .unwrap_or_default();
            if steps.is_empty() || self.reading.since(order.since) >= VOLUME_ORDER_TIME {
                continue;
            }
            if !order.is_sent && self.subscription.is_connected() && self.subscription.has_role(&address.role)
            {
                tracing::info!(volume_id = address.volume_id, action = ?order.action, "changing a volume");
                let offer_ids = vec![DirectOffer::new(address.agent_id.clone(), address.role.clone()).id()];
                let operations = steps.into_iter().map(operation).collect();
                self.send(offer_ids, operations);
                order.is_sent = true;
                order.since = self.reading;
            }
            self.volumes.orders.insert(address, order);
        }
    }

    /// Starts the growth or the removal of a volume.
    pub(crate) fn order_change(
        &mut self,
        volume: &VolumeSummary,
        mut action: VolumeAction,
    ) -> Result<(), Refusal> {
        if self.volumes.is_in_replacement(&volume.address) {
            return Err(conflict(volume, "is being moved or restored"));
        }
        if let VolumeAction::Remove { together_with } = &mut action {
            let together_with = &std::mem::take(together_with);
            if volume.state == VolumeState::Removing {
                return Ok(());
            }
            if let Some(name) = &volume.name {
                if let Some(job) = self.view().volume_users(name).first().or(volume.used_by.first()) {
                    return Err(conflict(
                        volume,
                        &format!("is needed by the job '{job}'; stop that job first"),
                    ));
                }
                self.release_volume(&VolumeKey::Named(name.clone()));
                return Ok(());
            }
            if let Some((job, position)) = volume.job.as_ref().zip(volume.instance) {
                return self.remove_claimed_volume(volume, job, position, together_with);
            }
        }
        if volume.profile.is_some() {
            return Err(conflict(volume, "is a network disk, whose size cannot change"));
        }
        match self.volumes.orders.get(&volume.address) {
            Some(order) if order.action == action => return Ok(()),
            Some(_) => return Err(conflict(volume, "is being changed; try again in a few seconds")),
            None => {}
        }
        if !self.view().volume_steps(volume, &action)?.is_empty() {
            self.effects.push(VolumeEffect::NeedRole(volume.address.role.clone()));
            self.volumes
                .orders
                .insert(volume.address.clone(), VolumeOrder { action, since: self.reading, is_sent: false });
        }
        Ok(())
    }
}

impl VolumeView<'_> {
    /// Returns the operations that an action still needs.
    fn volume_steps(
        &self,
        volume: &VolumeSummary,
        action: &VolumeAction,
    ) -> Result<Vec<ResourceChange>, Refusal> {
        let refuse = |problem: &str| Err(conflict(volume, problem));
        let address = &volume.address;
        let registered = self.fleet.agent(&address.agent_id);
        let agent = registered.filter(|agent| agent.connected && !agent.deactivated && !agent.draining);
        let Some((agent, free)) = agent.zip(self.fleet.free_on(&address.agent_id)) else {
            return refuse(&format!("is on {}, which is away, drained or deactivated", volume.host));
        };
        let parts = agent.info.resources.volume_parts(&address.role, &address.volume_id);
        let resource = parts
            .find_volume(&address.role, &address.volume_id)
            .filter(|_| volume.state != VolumeState::Removing);
        let resource = resource.ok_or_else(|| conflict(volume, "is missing, or is being removed"))?;
        if resource.is_shared() {
            return refuse("is shared, so only its framework or the operator API can change it");
        }
        let grows_in_use = claim_of(resource).is_some() && matches!(action, VolumeAction::Grow { .. });
        if volume.state != VolumeState::Unclaimed && !grows_in_use {
            return refuse("is in use; stop its task first");
        }
        let VolumeAction::Grow { size_bytes } = *action else { return Ok(removal(parts)) };
        if volume.unlimited {
            return refuse("has no size, so it can already use all free space of its agent");
        }
        let wanted = to_amount(size_bytes);
        if wanted < parts.disk() {
            return refuse(&format!("has {} already, and cannot shrink", ByteSize(volume.size_bytes)));
        }
        let amount = wanted.saturating_sub(parts.disk());
        if amount == Scalar::ZERO {
            return Ok(Vec::new());
        }
        let steps = growth(resource, &address.volume_id, amount);
        for step in &steps {
            step.conversion().map_err(|invalid| Refusal::Invalid(invalid.0))?;
        }
        if steps.iter().try_fold(free.clone(), |rest, step| step.apply(&rest)).is_err() {
            let problem = format!(
                "needs {} more, which {} does not have free",
                ByteSize(to_bytes(amount)),
                volume.host
            );
            return refuse(&problem);
        }
        Ok(steps)
    }
}

impl VolumeMemory {
    /// Returns the volumes whose changes users wait for.
    pub(crate) fn ordered(&self) -> impl Iterator<Item = &VolumeAddress> {
        self.orders.keys().chain(self.replacements.keys())
    }
}
