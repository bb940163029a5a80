//! Replaces volumes by new ones, into which a client copies their files or a backup.
//!
//! Only the last step changes a record, and no task gets the old or the new volumes until then. So if the client, an agent
//! or the leader fails, the jobs continue with their old volumes.
//!
//! A restore and a move are the same *replacement*. The scheduler creates new volumes, and keeps tasks from the old
//! ones. The client imports the files, and then asks the scheduler to exchange the claims. Nothing is stored before
//! that exchange, so a new leader, or the restore of the masters' own backup, can never destroy the wrong copy. The
//! price is an `unclaimed` volume if the leader changes during a copy.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use api::job_file::{JobId, JobKind, JobSpec};
use api::volumes::{
    ReplacementRequest, ReplacementStage, VolumeAddress, VolumePair, VolumeReplacement, VolumeState,
    VolumeSummary, to_amount, to_bytes,
};
use libactor::Time;
use protocol::planning::DirectOffer;
use protocol::resources::{ClaimKind, Reservation, ReservationKind, VolumeTag};
use protocol::{AgentId, Resource, ResourceChange, Scalar, stable_hash};

use super::backups::unix_seconds;
use super::inventory::address;
use super::named::named_keys;
use super::persistent::{new_claim_id, operation, volume_id, volume_on};
use super::{VolumeEditor, VolumeEffect, VolumeMemory, VolumeView};
use crate::answers::Refusal;
use crate::fleet::Host;
use crate::launch::sandbox_path;
use crate::limits::{REPLACEMENT_LEASE, UNLIMITED_VOLUME_MB};
use crate::store::{JobUse, TaskKey, VolumeClaim, VolumeKey};

/// Ends the IDs of the new claims. Other IDs end with a hexadecimal number.
const COPY_SUFFIX: &str = "-copy";

impl VolumeClaim {
    /// Reports whether a replacement has created the volumes. Only a record or a task proves that it has also filled them.
    pub(crate) fn is_copy(&self) -> bool {
        self.id.ends_with(COPY_SUFFIX)
    }
}

/// Volumes of one agent that are replaced together.
#[derive(Clone, Debug)]
pub(crate) struct VolumeBundle {
    pub(crate) agent_id: AgentId,
    pub(crate) keys: BTreeSet<VolumeKey>,
    /// The jobs that mount any of the volumes, or would after a restart.
    pub(crate) jobs: BTreeSet<JobId>,
    parts: Vec<BundledVolume>,
}

/// An old volume, with the properties of its successor.
#[derive(Clone, Debug)]
struct BundledVolume {
    old: VolumeSummary,
    key: VolumeKey,
    /// The job of the instance, or the name of the volume.
    owner: JobId,
    number: usize,
    size: Scalar,
    kind: ClaimKind,
    container_path: String,
}

/// A replacement that is planned or in progress.
#[derive(Clone, Debug)]
pub(crate) struct Replacement {
    id: u32,
    pub(crate) bundle: VolumeBundle,
    destination: AgentId,
    successors: BTreeMap<VolumeKey, VolumeClaim>,
    pairs: Vec<VolumePair>,
    /// The operations that create the new volumes, until they are sent.
    creation: Vec<ResourceChange>,
    /// The monotonic time of the client's last request.
    renewed_at: Time,
}

impl VolumeKey {
    /// Returns the key of the claim that has a listed volume.
    pub(super) fn of_summary(volume: &VolumeSummary) -> Option<Self> {
        let of_instance = || Some(Self::of_instance(volume.job.as_ref()?, volume.instance?));
        volume.name.clone().map(Self::Named).or_else(of_instance).filter(|_| volume.profile.is_none())
    }
}

/// Returns the claims whose volumes a task mounts.
fn mounted_keys(spec: &JobSpec, position: u32) -> Vec<VolumeKey> {
    let mut keys = named_keys(spec);
    if spec.task.has_data() {
        keys.push(VolumeKey::of_instance(&spec.name, position));
    }
    if let Some((lender, (_, from))) = spec.lender().zip(spec.task.borrowed_volumes().next()) {
        keys.push(VolumeKey::of_instance(&lender, from.instance));
    }
    keys
}

impl VolumeBundle {
    /// Adds space to each new volume that has a size.
    pub(crate) fn grow(&mut self, amount: Scalar) {
        for part in self.parts.iter_mut().filter(|part| part.kind != ClaimKind::Unlimited) {
            part.size = part.size + amount;
        }
    }

    /// Returns the disk space of the new volumes.
    pub(crate) fn size(&self) -> Scalar {
        self.parts.iter().map(|part| part.size).sum()
    }
}

impl BundledVolume {
    fn creation(&self, claim: &VolumeClaim) -> [ResourceChange; 2] {
        let tag = VolumeTag {
            key: self.key.to_string(),
            claim_id: claim.id.clone(),
            kind: self.kind,
            adds_to: None,
        };
        let principal = claim.reserver.principal.clone();
        let reservation = Reservation {
            kind: ReservationKind::Dynamic,
            role: claim.reserver.role.clone(),
            principal: principal.clone(),
            labels: Vec::new(),
            volume: Some(Arc::new(tag)),
        };
        let space = Resource { reservations: vec![reservation], ..Resource::scalar("disk", self.size) };
        let id = volume_id(&claim.id, self.number);
        let volumes = volume_on(space.clone(), id, principal, self.container_path.clone());
        [ResourceChange::Reserve { resources: space.into() }, ResourceChange::Create { volumes }]
    }
}

impl<'v> VolumeView<'v> {
    /// Returns a claim that a task would mount, and that is being replaced.
    pub(crate) fn claim_in_replacement(&self, spec: &JobSpec, position: u32) -> Option<&'v VolumeClaim> {
        let keys = mounted_keys(spec, position);
        keys.iter().filter_map(|key| self.tables.volumes.get(key)).find(|claim| claim.is_being_replaced)
    }

    /// Returns the tasks on an agent that mount any of these claims.
    pub(crate) fn tasks_with(&self, agent_id: &AgentId, claims: &BTreeSet<VolumeKey>) -> Vec<TaskKey> {
        let mounts = |key: &&TaskKey| {
            let task = &self.tables.tasks[*key];
            let spec = &self.tables.version(&key.job, task.version).spec;
            mounted_keys(spec, task.position).iter().any(|claim| claims.contains(claim))
        };
        self.fleet.tasks_on(agent_id).filter(mounts).cloned().collect()
    }

    /// Returns the volumes that are replaced with one. If that volume `leaves` its agent, they include all that a chain of
    /// jobs connects to it.
    pub(crate) fn bundle_of(&self, volume: &VolumeSummary, leaves: bool) -> Result<VolumeBundle, Refusal> {
        let key = VolumeKey::of_summary(volume).ok_or_else(|| {
            Refusal::Invalid(format!("the volume {} is a network disk, or belongs to no job", volume.label()))
        })?;
        let agent_id = volume.address.agent_id.clone();
        let mut candidates = self.mounts_on(volume);
        let mut users: BTreeMap<VolumeKey, Vec<usize>> = BTreeMap::new();
        for (index, mounts) in candidates.iter().enumerate() {
            for key in &mounts.keys {
                users.entry(key.clone()).or_default().push(index);
            }
        }
        let mut keys = BTreeSet::new();
        let mut jobs = BTreeSet::new();
        let mut open = vec![key];
        while let Some(key) = open.pop() {
            for index in users.remove(&key).unwrap_or_default() {
                jobs.insert(candidates[index].job.clone());
                if leaves {
                    open.extend(std::mem::take(&mut candidates[index].keys));
                }
            }
            keys.insert(key);
        }
        let requested = self.requested_sizes(&jobs);
        let mut bundle = VolumeBundle { agent_id, keys, jobs, parts: Vec::new() };
        let listed = self.volumes_on(&bundle.agent_id).into_iter();
        bundle.parts = listed.filter_map(|old| self.bundle_volume(&bundle, &requested, old)).collect();
        Ok(bundle)
    }

    /// Returns the largest size that any of these jobs gives each named volume.
    fn requested_sizes(&self, jobs: &BTreeSet<JobId>) -> BTreeMap<JobId, Scalar> {
        let mut sizes = BTreeMap::new();
        for spec in jobs.iter().map(|job| &self.tables.current(job).spec) {
            for volume in spec.task.all_volumes() {
                if let Some((name, size)) = spec.volume_name(volume).zip(volume.size.as_ref()) {
                    let largest = sizes.entry(name).or_insert(size.amount());
                    *largest = size.amount().max(*largest);
                }
            }
        }
        sizes
    }

    /// Returns the claims that each instance of a volume's team mounts on the agent of that volume.
    fn mounts_on(&self, volume: &VolumeSummary) -> Vec<InstanceMounts> {
        let is_near = |claim: &VolumeClaim| claim.agent_id == volume.address.agent_id;
        let team = volume.name.as_ref().or(volume.job.as_ref()).map(JobId::team).unwrap_or_default();
        let mut all = Vec::new();
        for job in self.tables.jobs_with(JobUse::Volumes(team)).filter(|job| !job.is_run()) {
            let spec = &self.tables.current(job).spec;
            let is_over =
                spec.kind() == JobKind::Batch && !self.tables.is_active(job) && !spec.task.has_data();
            if is_over || !spec.task.is_bound() {
                continue;
            }
            let mut positions = BTreeSet::from([0]);
            for key in self.tables.volumes.keys_of_where(job, is_near) {
                if let VolumeKey::Instance { position, .. } = key {
                    positions.insert(position);
                }
            }
            for position in positions {
                let mut keys = BTreeSet::from_iter(mounted_keys(spec, position));
                keys.retain(|key| self.tables.volumes.get(key).is_some_and(is_near));
                all.push(InstanceMounts { job: job.clone(), keys });
            }
        }
        all
    }

    fn bundle_volume(
        &self,
        bundle: &VolumeBundle,
        requested: &BTreeMap<JobId, Scalar>,
        old: VolumeSummary,
    ) -> Option<BundledVolume> {
        let key = VolumeKey::of_summary(&old).filter(|key| bundle.keys.contains(key))?;
        let claim = self.tables.volumes.get(&key)?;
        let number = old.address.volume_id.rsplit_once('-')?.1.parse().ok()?;
        let recorded = claim.backups.get(&number).map_or(0, |record| record.size_bytes);
        let mut size = to_amount(old.size_bytes.max(recorded));
        let mut kind = ClaimKind::Instance;
        let owner = old.name.clone().or_else(|| old.job.clone())?;
        let container_path = if old.name.is_some() {
            let requested = requested.get(&owner).copied();
            let least = Scalar::from_units(UNLIMITED_VOLUME_MB);
            kind = if requested.is_none() && size <= least { ClaimKind::Unlimited } else { ClaimKind::Named };
            size = size.max(requested.unwrap_or(least));
            owner.with_underscores()
        } else {
            let (spec, _) = self.tables.current(&owner).spec.task.persistent_volumes().nth(number)?;
            sandbox_path(spec, number)
        };
        Some(BundledVolume { old, key, owner, number, size, kind, container_path })
    }

    /// Describes the new volumes on an agent. `id` is the number of the client.
    pub(crate) fn plan_replacement(
        &self,
        bundle: VolumeBundle,
        host: &Host,
        id: u32,
        salt: u64,
    ) -> Replacement {
        let hostname = &host.info().hostname;
        let mut successors = BTreeMap::new();
        let mut pairs = Vec::new();
        let mut creation = Vec::new();
        for part in &bundle.parts {
            let reserver = self.tables.volumes[&part.key].reserver.clone();
            let claim_id = new_claim_id(&part.owner, salt ^ stable_hash(&part.key.to_string())) + COPY_SUFFIX;
            let claim = VolumeClaim::new(claim_id, host.id.clone(), hostname.clone(), reserver);
            let place = address(&host.id, claim.reserver.role.clone(), volume_id(&claim.id, part.number));
            let mut new = self.new_summary(place, hostname, VolumeState::Unclaimed);
            new.size_bytes = to_bytes(part.size);
            pairs.push(VolumePair { old: part.old.clone(), new });
            creation.extend(part.creation(&claim));
            successors.insert(part.key.clone(), claim);
        }
        let destination = host.id.clone();
        Replacement { id, bundle, destination, successors, pairs, creation, renewed_at: Time::default() }
    }

    pub(crate) fn describe_replacement(&self, replacement: &Replacement) -> VolumeReplacement {
        let Replacement { bundle, destination, pairs, .. } = replacement;
        let agent = self.fleet.agent(destination).filter(|agent| agent.connected);
        let exists = |VolumeAddress { role, volume_id, .. }: &VolumeAddress| {
            agent.is_some_and(|agent| agent.info.resources.find_volume(role, volume_id).is_some())
        };
        let stage = if !pairs.iter().all(|pair| exists(&pair.new.address)) {
            ReplacementStage::Creating
        } else if self.tasks_with(&bundle.agent_id, &bundle.keys).is_empty() {
            ReplacementStage::Copying
        } else {
            ReplacementStage::Stopping
        };
        VolumeReplacement { volumes: pairs.clone(), jobs: bundle.jobs.iter().cloned().collect(), stage }
    }

    /// Returns the jobs that mount a volume.
    pub fn jobs_of_volume(&self, volume: &VolumeSummary) -> Result<Vec<JobId>, Refusal> {
        Ok(self.bundle_of(volume, false)?.jobs.into_iter().collect())
    }
}

/// The claims that one instance of a job mounts.
struct InstanceMounts {
    job: JobId,
    keys: BTreeSet<VolumeKey>,
}

impl VolumeMemory {
    /// Returns the replacement that the client of a request has started.
    pub(crate) fn replacement(&self, request: &ReplacementRequest) -> Option<&Replacement> {
        self.replacements.get(&request.volume).filter(|replacement| replacement.id == request.id)
    }

    /// Reports whether a replacement copies from or to a volume.
    pub(super) fn is_in_replacement(&self, volume: &VolumeAddress) -> bool {
        let mut pairs = self.replacements.values().flat_map(|replacement| &replacement.pairs);
        pairs.any(|pair| pair.old.address == *volume || pair.new.address == *volume)
    }
}

impl VolumeEditor<'_> {
    /// Starts a replacement, or extends its time.
    pub(crate) fn hold_replacement(&mut self, volume: &VolumeAddress, mut replacement: Replacement) {
        if !self.volumes.replacements.contains_key(volume) {
            for key in replacement.successors.keys() {
                self.tables.volumes.edit_in_memory(key).is_being_replaced = true;
            }
            self.effects.push(VolumeEffect::NeedRole(volume.role.clone()));
        }
        replacement.renewed_at = self.reading;
        self.volumes.replacements.insert(volume.clone(), replacement);
    }

    /// Creates the new volumes, and cancels the replacements whose clients have left or whose volumes were given up.
    pub(crate) fn advance_replacements(&mut self) {
        for (volume, mut replacement) in std::mem::take(&mut self.volumes.replacements) {
            let is_intact = replacement.bundle.parts.iter().all(|part| self.still_claims(part));
            if !is_intact || self.reading.since(replacement.renewed_at) >= REPLACEMENT_LEASE {
                self.abandon(replacement);
                continue;
            }
            if !replacement.creation.is_empty()
                && self.subscription.is_connected()
                && self.subscription.has_role(&volume.role)
            {
                let offer = DirectOffer::new(replacement.destination.clone(), volume.role.clone());
                self.send(vec![offer.id()], replacement.creation.drain(..).map(operation).collect());
            }
            self.volumes.replacements.insert(volume, replacement);
        }
    }

    fn still_claims(&self, part: &BundledVolume) -> bool {
        let claim = self.tables.volumes.get(&part.key);
        claim.is_some_and(|claim| volume_id(&claim.id, part.number) == part.old.address.volume_id)
    }

    pub(crate) fn cancel_replacement(&mut self, volume: &VolumeAddress) {
        if let Some(replacement) = self.volumes.replacements.remove(volume) {
            self.abandon(replacement);
        }
    }

    fn abandon(&mut self, replacement: Replacement) {
        for part in &replacement.bundle.parts {
            if self.still_claims(part) {
                self.tables.volumes.edit_in_memory(&part.key).is_being_replaced = false;
            }
        }
        for claim in replacement.successors.into_values() {
            self.discard_claim(claim);
        }
        self.resume_jobs(
            &replacement.bundle,
            "keeps its volumes, because their move or restore was cancelled",
        );
    }

    /// Gives the new volumes to the jobs. Call [`Self::advance_replacements`] first.
    pub(crate) fn finish_replacement(&mut self, volume: &VolumeAddress) {
        let Some(replacement) = self.volumes.replacements.remove(volume) else { return };
        let mut host = String::new();
        for (key, claim) in replacement.successors {
            host.clone_from(&claim.host);
            let old = self.tables.volumes[&key].clone();
            let mut backups = old.backups.clone();
            for record in backups.values_mut() {
                record.tried_at = unix_seconds(self.now);
                record.is_outdated = true;
            }
            self.tables.volumes.insert(key, VolumeClaim { created: true, backups, ..claim });
            self.discard_claim(old);
        }
        self.resume_jobs(&replacement.bundle, &format!("has moved or restored volumes on {host}"));
    }

    fn resume_jobs(&mut self, bundle: &VolumeBundle, event: &str) {
        for job in bundle.jobs.iter().filter(|job| self.tables.jobs.contains_key(*job)) {
            self.effects.push(VolumeEffect::Report(job.clone(), event.to_owned()));
            self.effects.push(VolumeEffect::Review(job.clone()));
        }
        self.effects.push(VolumeEffect::ReconsiderAgents);
    }
}
