//! Volumes without a record. Their reservations name their job and instance.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use api::job_file::{JobId, JobSpec};
use libactor::Time;
use protocol::recovery::HoldCause;
use protocol::{AgentId, Resource, stable_hash};

use super::RecoveryView;
use super::evidence::Stray;
use super::findings::is_storable;
use crate::launch::image_volume;
use crate::limits::LOST_JOB_PERIOD;
use crate::store::{RecordKey, Reserver, TaskKey, UnownedVolume, VolumeClaim, VolumeKey};
use crate::volumes::{claim_of, named_keys};

/// The problem of a job for which [`RecoveryView::may_lack_volume`] holds.
pub(crate) const ABSENT_VOLUME: &str = "may have its data on a host that has not reported since the recovery; wait for that \
                                        host, or submit the job again, with the same name, to start with an empty volume";

/// The volumes of an instance, or only their reservation.
pub(super) struct FoundVolume {
    /// Absent if the reservation has a tag with an invalid key.
    pub(super) key: Option<VolumeKey>,
    pub(super) claim: VolumeClaim,
}

impl FoundVolume {
    pub(crate) fn job(&self) -> Option<&JobId> {
        if let Some(VolumeKey::Instance { job, .. }) = &self.key { Some(job) } else { None }
    }
}

/// The volumes of one job that have no record.
#[derive(Default)]
pub(crate) struct VolumeFindings {
    pub(crate) adoptable: BTreeMap<VolumeKey, VolumeClaim>,
    /// The reason why an instance would start without its data.
    pub(crate) problem: Option<String>,
    /// Whether the problem lists volumes that may be incomplete or outdated. The next submission accepts them.
    pub(crate) has_doubtful_copies: bool,
}

impl RecoveryView<'_> {
    fn read_volume(&self, agent_id: &AgentId, resource: &Resource) -> Option<FoundVolume> {
        let tag = resource.volume_tag().filter(|tag| is_storable(&tag.claim_id))?;
        let reservation =
            resource.reservations.last().filter(|last| last.principal.as_deref().is_none_or(is_storable))?;
        let claim = VolumeClaim {
            id: tag.claim_id.clone(),
            agent_id: agent_id.clone(),
            host: self.fleet.agent(agent_id)?.info.hostname.clone(),
            reserver: Reserver { principal: reservation.principal.clone(), role: reservation.role.clone() },
            created: resource.volume().is_some(),
            released_at: None,
            backups: Default::default(),
            is_being_replaced: false,
        };
        Some(FoundVolume { key: VolumeKey::parse(&tag.key), claim })
    }

    pub(super) fn found_volumes(&self) -> Vec<FoundVolume> {
        let recorded: BTreeSet<&str> = self.tables.volumes.values().map(|claim| claim.id.as_str()).collect();
        let mut found: BTreeMap<_, FoundVolume> = BTreeMap::new();
        for (agent_id, agent) in &self.memory.agents {
            let resources = agent.capacity.info.resources.iter();
            let unknown =
                resources.filter(|resource| claim_of(resource).is_some_and(|id| !recorded.contains(id)));
            for volume in unknown.filter_map(|resource| self.read_volume(agent_id, resource)) {
                let has_data = volume.claim.created;
                let place = (agent_id, volume.claim.id.clone(), volume.claim.reserver.role.clone());
                found.entry(place).or_insert(volume).claim.created |= has_data;
            }
        }
        found.into_values().collect()
    }

    /// Returns the found volumes that have data, for the records.
    pub(crate) fn unowned_volumes(&self) -> Vec<UnownedVolume> {
        let with_data = self.found_volumes().into_iter().filter(|volume| volume.claim.created);
        let all = with_data
            .filter_map(|volume| Some(UnownedVolume { key: volume.key?.to_string(), claim: volume.claim }));
        all.filter(|volume| is_storable(&volume.key)).collect()
    }

    /// Returns the volumes that the confirmation has seen on agents which are away now, unless their keys have others.
    fn absent_volumes(&self) -> impl Iterator<Item = FoundVolume> {
        let absent =
            self.tables.unowned_volumes.values().filter(|one| !self.memory.has_reported(&one.claim.agent_id));
        absent.map(|volume| FoundVolume {
            key: VolumeKey::parse(&volume.key).filter(|key| !self.tables.volumes.contains_key(key)),
            claim: volume.claim.clone(),
        })
    }

    /// Returns the description of a job, with the volume that its surviving instances mount for their image. That volume
    /// can also change the job's role.
    pub(crate) fn spec_with_image_volume(&self, name: &JobId) -> Cow<'_, JobSpec> {
        let mut spec = Cow::Borrowed(&self.tables.current(name).spec);
        if !self.survivors_with_image_mounts(name).is_empty() {
            let volume = image_volume(&spec);
            spec.to_mut().task.volumes.push(volume);
        }
        spec
    }

    /// Finds the volumes of a job, except those that come with an adoptable instance. `is_reviewed`: an operator sees the result.
    pub(crate) fn volume_findings(
        &self,
        name: &JobId,
        adoptable: &[Stray],
        is_reviewed: bool,
    ) -> VolumeFindings {
        let spec = &*self.spec_with_image_volume(name);
        let named = named_keys(spec);
        if (!spec.task.has_data() && named.is_empty()) || name.is_run() || self.tables.jobs[name].purge {
            return VolumeFindings::default();
        }
        let is_own = |volume: &FoundVolume| {
            (spec.task.has_data() && volume.job() == Some(name))
                || volume.key.as_ref().is_some_and(|key| named.contains(key))
        };
        let mut candidates: BTreeMap<VolumeKey, Vec<VolumeClaim>> = BTreeMap::new();
        for FoundVolume { key, claim } in
            self.found_volumes().into_iter().chain(self.absent_volumes()).filter(is_own)
        {
            let Some(key) = key else { continue };
            let role = &claim.reserver.role;
            // Any framework can choose the tag of a reservation, but only in the roles of its team.
            let is_genuine = *role == spec.role() || self.policy.directory.team_of_role(role) == name.team();
            let is_decided = self.is_claim_in_use(&key)
                || adoptable
                    .iter()
                    .any(|stray| VolumeKey::of_instance(name, stray.task.origin.position) == key);
            let is_candidate = if self.memory.has_reported(&claim.agent_id) {
                is_reviewed || self.could_run_on(spec, &claim.agent_id)
            } else {
                // Nobody could remove a second generation from an agent that never returns.
                !self.accepts_copies(name)
                    || candidates.get(&key).is_none_or(|others| others.iter().all(|other| !other.created))
            };
            if is_genuine && !is_decided && is_candidate {
                candidates.entry(key).or_default().push(claim);
            }
        }
        self.choose_generations(name, candidates, is_reviewed)
    }

    /// Reports whether a job that the restored state lacks needs a volume which no agent has reported, although one may
    /// have it. New masters do not know their agents, so they can never rule that out.
    pub(crate) fn may_lack_volume(&self, name: &JobId, found: &BTreeMap<VolumeKey, VolumeClaim>) -> bool {
        let Some(last) = self.memory.last else { return false };
        let confirmed = self.tables.recoveries.get(&self.memory.epoch.0);
        let lacks_agents = last.cause == HoldCause::NoState
            || confirmed.map_or(self.memory.missing_agents > 0, |confirmed| confirmed.lacked_agents);
        let is_recent = self.now < Time::from_nanos(last.restored_at.0) + LOST_JOB_PERIOD;
        let Some(spec) = self.tables.active_spec(name) else { return false };
        if !lacks_agents
            || !is_recent
            || !self.is_fresh(name)
            || self.has_flag(name, |own| own.has_all_volumes)
        {
            return false;
        }
        let instances = if spec.task.has_data() { spec.size() } else { 0 };
        let own = (0..instances).map(|position| VolumeKey::of_instance(name, position));
        own.chain(named_keys(spec))
            .any(|key| !self.tables.volumes.contains_key(&key) && !found.contains_key(&key))
    }

    /// Reports whether a job waits for the answer to [`ABSENT_VOLUME`], or has just got it.
    pub(crate) fn was_warned_of_absent_volume(&self, name: &JobId) -> bool {
        self.has_flag(name, |own| own.may_lack_volume)
    }

    /// Reports whether a user has submitted the job again after the warning about its volumes.
    fn accepts_copies(&self, name: &JobId) -> bool {
        self.has_flag(name, |own| own.has_doubtful_copies && own.blocker.is_none())
    }

    fn choose_generations(
        &self,
        name: &JobId,
        candidates: BTreeMap<VolumeKey, Vec<VolumeClaim>>,
        is_reviewed: bool,
    ) -> VolumeFindings {
        let spec = self.spec_with_image_volume(name);
        let mut findings = VolumeFindings::default();
        let mut doubtful = Vec::new();
        let mut questions = Vec::new();
        for (key, found) in candidates {
            match self.generations_in_question(&key, found, is_reviewed).as_slice() {
                [] => {}
                [claim] if claim.is_copy() && !claim.created => {}
                [claim] if claim.is_copy() && !self.is_mounted(claim) && !self.accepts_copies(name) => {
                    doubtful.push(format!("{} on {}", claim.id, claim.host));
                }
                [claim] if claim.reserver.role == spec.role() => {
                    drop(findings.adoptable.insert(key, claim.clone()))
                }
                [VolumeClaim { id, reserver, .. }] => {
                    findings.problem = Some(format!(
                        "has its volume {id} in the role '{}'; submit it with that role",
                        reserver.role
                    ));
                }
                [one, other, ..]
                    if !self.memory.has_reported(&other.agent_id)
                        && !self.tables.volumes.contains_key(&key) =>
                {
                    let doubt = if one.is_copy() { " (a copy that may be incomplete)" } else { "" };
                    questions.push(format!(
                        "has two generations of a volume, {} on {}{doubt} and {} on {}, which is away; submit the job \
                         again when that host is back, or now to use the first one",
                        one.id, one.host, other.id, other.host
                    ));
                }
                [one, other, ..] => {
                    findings.problem = Some(format!(
                        "has two generations of a volume, {} on {} and {} on {}; stop the job, remove the unwanted one \
                         with 'meseta volume rm', and submit the job again",
                        one.id, one.host, other.id, other.host
                    ));
                }
            }
        }
        // The message may be cut, so it begins with what the next submission accepts.
        let count = questions.len() + doubtful.len();
        if count > 1 {
            questions.insert(0, format!("has {count} volumes that may be outdated or incomplete, all of which the next submission accepts"));
        }
        if !doubtful.is_empty() {
            questions.push(format!(
                "has volumes from a move or a restore: {}; if that command has succeeded, submit the job again; \
                 otherwise they are incomplete, so first remove them with 'meseta volume rm'",
                doubtful.join(", ")
            ));
        }
        if findings.problem.is_none() && !questions.is_empty() {
            findings.has_doubtful_copies = true;
            findings.problem = Some(questions.join("; it "));
        }
        findings
    }

    /// Returns the found and the recorded volumes of a key that may have its current data.
    fn generations_in_question(
        &self,
        key: &VolumeKey,
        mut found: Vec<VolumeClaim>,
        is_reviewed: bool,
    ) -> Vec<VolumeClaim> {
        let stored =
            self.tables.volumes.get(key).filter(|own| self.volumes.has_reservation(own) != Some(false));
        if (is_reviewed || stored.is_none()) && found.iter().any(|claim| self.is_mounted(claim)) {
            found.retain(|claim| self.is_mounted(claim));
            return found;
        }
        // A bare reservation has no data.
        if stored.is_some() || found.iter().any(|claim| claim.created) {
            found.retain(|claim| claim.created);
        }
        if !found.is_empty() {
            found.extend(stored.cloned());
        }
        found
    }

    /// Reports whether a task from before the recovery mounts a named volume.
    pub(crate) fn is_mounted(&self, claim: &VolumeClaim) -> bool {
        let hash = stable_hash(&claim.id);
        let agent = self.memory.agents.get(&claim.agent_id);
        agent.is_some_and(|agent| {
            agent.inventory.tasks.iter().any(|task| task.origin.grants.claims.contains(&hash))
        })
    }

    /// Reports whether a running task or a copy proves that a recorded claim is current.
    fn is_claim_in_use(&self, key: &VolumeKey) -> bool {
        let Some(claim) = self.tables.volumes.get(key) else { return false };
        let mut users = self.volumes.tasks_with(&claim.agent_id, &[key.clone()].into()).into_iter();
        let runs = |user: TaskKey| {
            let task = &self.tables.tasks[&user];
            let is_listed =
                self.memory.agents.get(&task.agent_id).map(|agent| agent.listed.contains_key(&task.id));
            let is_new =
                self.memory.last.is_some_and(|hold| task.launched_at.as_nanos() >= hold.restored_at.0);
            match is_listed {
                Some(true) => key.name().is_none(),
                Some(false) => is_new,
                None => false,
            }
        };
        claim.is_being_replaced || self.is_mounted(claim) || users.any(runs)
    }

    /// Returns the active jobs that would create a volume which one of these agents has, or would share one with a stray.
    pub(crate) fn owners_of_volumes_on(&self, agents: &[AgentId]) -> BTreeSet<JobId> {
        let resources = agents.iter().flat_map(|id| self.memory.agents[id].capacity.info.resources.iter());
        let keys = resources.filter_map(|resource| VolumeKey::parse(&resource.volume_tag()?.key));
        let mut owners = BTreeSet::new();
        for key in keys {
            let home = self.tables.volumes.get(&key).map(|claim| &claim.agent_id);
            let users = self.users_of(&key).into_iter();
            owners.extend(users.filter(|name| home.is_none_or(|home| self.has_stray_on(name, home))));
        }
        owners
    }

    fn has_stray_on(&self, name: &JobId, agent_id: &AgentId) -> bool {
        let runs = self.memory.runs_of(name);
        runs.iter().chain([name]).flat_map(|own| self.strays(own)).any(|stray| stray.agent_id == *agent_id)
    }

    /// Returns warnings for the jobs that use other volumes than those which an agent has for them.
    pub(crate) fn displaced_volumes_on(&self, id: &AgentId) -> BTreeMap<JobId, String> {
        let mut warnings = BTreeMap::new();
        for resource in self.memory.agents[id].capacity.info.resources.iter() {
            let Some(FoundVolume { key: Some(key), claim }) = self.read_volume(id, resource) else {
                continue;
            };
            let Some(used) = self.tables.volumes.get(&key).filter(|used| used.id != claim.id) else {
                continue;
            };
            let is_released = self.tables.volumes.contains_key(&VolumeKey::Released(claim.id.clone()));
            if claim.created
                && !is_released
                && !used.is_being_replaced
                && claim.reserver.role == used.reserver.role
            {
                let warning = format!(
                    "uses the volume {} on {}, but has other data in {} on {}; see 'meseta volume list'",
                    used.id, used.host, claim.id, claim.host
                );
                warnings.extend(self.users_of(&key).into_iter().map(|job| (job, warning.clone())));
            }
        }
        warnings
    }

    fn users_of(&self, key: &VolumeKey) -> Vec<JobId> {
        match key {
            VolumeKey::Instance { job, .. } if self.tables.is_active(job) => vec![job.clone()],
            VolumeKey::Named(name) => self.volumes.volume_users(name),
            VolumeKey::Instance { .. } | VolumeKey::Released(_) => Vec::new(),
        }
    }

    /// Returns the volumes that a stray uses, unless a job has them.
    pub(crate) fn claim_of_stray(&self, key: &VolumeKey, stray: &Stray) -> Option<VolumeClaim> {
        let mut used =
            stray.task.resources.iter().filter_map(|resource| self.read_volume(&stray.agent_id, resource));
        let own = used.find(|volume| volume.key.as_ref().is_none_or(|named| named == key))?;
        let is_unclaimed = self.tables.volumes.values().all(|claim| claim.id != own.claim.id);
        is_unclaimed.then_some(VolumeClaim { created: true, ..own.claim })
    }
}
