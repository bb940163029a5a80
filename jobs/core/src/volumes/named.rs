//! Named volumes. Their claims belong to no job, and every task borrows them.
//!
//! The claim of a named volume has the key `VolumeKey::Named`, so the removal of a job never touches it. The first
//! launch reserves and creates the volume in the same call, and other tasks wait until the agent reports it. A volume
//! without a size reserves 1 MB, and its tag exempts it from quotas. Before the first volume of a job is placed, this
//! module follows the chain of shared volumes through the application, and chooses an agent for all these jobs.

use std::collections::BTreeSet;
use std::sync::Arc;

use api::job_file::{JobId, JobSpec};
use protocol::resources::{ClaimKind, Reservation, ReservationKind, VolumeTag};
use protocol::volumes::BorrowedVolume;
use protocol::{
    AgentId, AgentInfo, Operation, Resource, ResourceChange, Resources, Scalar, TeamName, stable_hash,
};

use super::persistent::{claim_of, new_claim_id, operation, volume_id, volume_on};
use super::{VolumeEditor, VolumeView};
use crate::answers::Refusal;
use crate::fleet::Obstacle;
use crate::launch::named_path;
use crate::limits::{MAX_VOLUME_NEIGHBORS, UNLIMITED_VOLUME_MB};
use crate::store::{JobUse, JobVersion, Reserver, Tables, VolumeClaim, VolumeKey};

/// The jobs that must run on one agent, because a chain of shared volumes connects them.
#[derive(Clone, Default)]
pub(crate) struct VolumeGroup {
    /// The job's own volumes come first.
    volumes: Vec<VolumeKey>,
    others: Vec<Arc<JobVersion>>,
}

impl VolumeGroup {
    /// Returns a volume that has decided the agent of the group.
    pub(crate) fn anchor<'a>(&self, tables: &'a Tables) -> Option<&'a VolumeClaim> {
        self.volumes.iter().find_map(|key| tables.volumes.get(key))
    }

    /// Checks that an agent has the group's volumes, or else that it suits all jobs of the group.
    pub(crate) fn admits(&self, tables: &Tables, id: &AgentId, agent: &AgentInfo) -> Result<(), Obstacle> {
        if let Some(claim) = self.anchor(tables) {
            return if claim.agent_id == *id { Ok(()) } else { Err(Obstacle::Volume(claim.host.clone())) };
        }
        for other in &self.others {
            let spec = &other.spec;
            let is_suitable = spec.placement.constraints.iter().all(|constraint| constraint.admits(agent))
                && agent.resources.gpus() >= spec.task.resources.gpus.amount()
                && agent.resources.mem() >= spec.task.resources.mem.amount();
            if !is_suitable {
                return Err(Obstacle::VolumeNeighbor(spec.name.clone()));
            }
        }
        Ok(())
    }
}

/// Returns the keys of a job's named volumes.
pub(crate) fn named_keys(spec: &JobSpec) -> Vec<VolumeKey> {
    spec.named_volumes().into_iter().map(VolumeKey::Named).collect()
}

/// Returns the largest size that a job gives a volume.
fn requested_size(spec: &JobSpec, name: &JobId) -> Option<Scalar> {
    spec.mounts_of(name).filter_map(|volume| Some(volume.size.as_ref()?.amount())).max()
}

fn reserved_space(spec: &JobSpec, name: &JobId) -> Resource {
    Resource::scalar("disk", requested_size(spec, name).unwrap_or(Scalar::from_units(UNLIMITED_VOLUME_MB)))
}

fn reservation(spec: &JobSpec, name: &JobId, claim: &VolumeClaim) -> Resource {
    let volume = Some(Arc::new(VolumeTag {
        key: VolumeKey::Named(name.clone()).to_string(),
        claim_id: claim.id.clone(),
        kind: if requested_size(spec, name).is_some() { ClaimKind::Named } else { ClaimKind::Unlimited },
        adds_to: None,
    }));
    let Reserver { principal, role } = claim.reserver.clone();
    let reservations =
        vec![Reservation { kind: ReservationKind::Dynamic, role, principal, labels: Vec::new(), volume }];
    Resource { reservations, ..reserved_space(spec, name) }
}

impl VolumeEditor<'_> {
    /// Records the new volumes of a launch. Returns the steps of their creation that the agent still lacks.
    pub(crate) fn claim_named_volumes(&mut self, version: &JobVersion, agent_id: &AgentId) -> Vec<Operation> {
        let spec = &version.spec;
        let mut steps = Vec::new();
        for name in spec.named_volumes() {
            let salt = self.random.next_u64() ^ stable_hash(&name);
            let agent = &self.fleet.agent(agent_id).expect("the agent must have been admitted").info;
            let claim = self.view().named_claim(&name).cloned().unwrap_or_else(|| {
                let reserver = Reserver { principal: version.principal.clone(), role: spec.role() };
                VolumeClaim::new(
                    new_claim_id(&name, salt),
                    agent_id.clone(),
                    agent.hostname.clone(),
                    reserver,
                )
            });
            if self.view().named_resource(&claim).is_some() {
                continue;
            }
            let is_own =
                |one: &&Resource| claim_of(one) == Some(&claim.id) && one.role() == claim.reserver.role;
            let space = agent.resources.iter().find(is_own).cloned().unwrap_or_else(|| {
                let space = reservation(spec, &name, &claim);
                steps.push(ResourceChange::Reserve { resources: space.clone().into() });
                space
            });
            let principal = claim.reserver.principal.clone();
            let volumes = volume_on(space, volume_id(&claim.id, 0), principal, name.with_underscores());
            steps.push(ResourceChange::Create { volumes });
            self.tables.volumes.insert(VolumeKey::Named(name), claim);
        }
        steps.into_iter().map(operation).collect()
    }
}

impl<'v> VolumeView<'v> {
    /// Returns the record of a named volume, if it has one.
    pub fn named_claim(&self, name: &JobId) -> Option<&'v VolumeClaim> {
        self.tables.volumes.get(&VolumeKey::Named(name.clone()))
    }

    /// Returns the volume of a claim, if its agent reports it.
    fn named_resource(&self, claim: &VolumeClaim) -> Option<&'v Resource> {
        self.fleet
            .agent(&claim.agent_id)?
            .info
            .resources
            .find_volume(&claim.reserver.role, &volume_id(&claim.id, 0))
    }

    /// Returns the jobs whose tasks have a volume on an agent, once for each task.
    fn mounting_jobs<'a>(
        &'a self,
        name: &'a JobId,
        agent_id: &AgentId,
    ) -> impl Iterator<Item = &'a JobSpec> + use<'a, 'v> {
        let tasks = self.fleet.tasks_on(agent_id);
        let specs = tasks.map(move |key| &self.tables.version(&key.job, self.tables.tasks[key].version).spec);
        specs.filter(move |spec| spec.mounts_of(name).next().is_some())
    }

    /// Returns the named volumes that a job needs, also for the rollback of an unfinished update.
    fn needed_volumes(&self, job: &JobId) -> BTreeSet<JobId> {
        let versions = std::iter::once(self.tables.current(job)).chain(self.tables.fallback(job));
        versions.flat_map(|version| version.spec.named_volumes()).collect()
    }

    /// Returns the active jobs that need a volume.
    pub(crate) fn volume_users(&self, name: &JobId) -> Vec<JobId> {
        let users = self.tables.jobs_with(JobUse::NamedVolume(name.clone()));
        let active = users.filter(|job| !job.is_run() && self.tables.is_active(job));
        active.filter(|job| self.needed_volumes(job).contains(name)).cloned().collect()
    }

    /// Returns the group of a job. It searches the job's application only while the job has no volume yet.
    pub(crate) fn volume_group(&self, spec: &JobSpec) -> VolumeGroup {
        let mut group = VolumeGroup { volumes: named_keys(spec), others: Vec::new() };
        if group.volumes.is_empty() || group.anchor(self.tables).is_some() {
            return group;
        }
        let team = spec.name.team();
        let prefix = spec.name.base().trim_end_matches(|letter| letter != '/');
        let mut candidates = Vec::new();
        for name in self.tables.jobs.names_in(&team, prefix).take(MAX_VOLUME_NEIGHBORS) {
            if *name != spec.name && !name.is_run() && self.tables.is_active(name) {
                candidates.push((self.tables.current(name), self.tables.current(name).spec.named_volumes()));
            }
        }
        let mut names = spec.named_volumes();
        while let Some(index) = candidates.iter().position(|(_, own)| !own.is_disjoint(&names)) {
            let (version, own) = candidates.swap_remove(index);
            group.volumes.extend(own.difference(&names).cloned().map(VolumeKey::Named));
            group.others.push(version.clone());
            names.extend(own);
        }
        group
    }

    /// Returns the reason why no task of a job can get its named volumes now.
    pub(crate) fn explain_named_volumes(&self, spec: &JobSpec) -> Option<String> {
        if let Some(problem) = self.volume_conflict(spec) {
            return Some(problem);
        }
        for name in spec.named_volumes() {
            let Some(claim) =
                self.named_claim(&name).filter(|claim| self.fleet.agent(&claim.agent_id).is_some())
            else {
                continue;
            };
            let mut users = self.mounting_jobs(&name, &claim.agent_id);
            if self.named_resource(claim).is_none() {
                if claim.created {
                    return Some(format!(
                        "needs the volume '{name}', which {} has lost; run 'meseta volume restore {name}'. To start with \
                         an empty one, stop its jobs and run 'meseta volume rm {}'",
                        claim.host,
                        volume_id(&claim.id, 0)
                    ));
                }
                if users.next().is_some() {
                    return Some(format!("waits until the volume '{name}' is created"));
                }
            }
            // A database that was renamed must not start beside its former self.
            if let Some(old) =
                users.find(|other| other.serves_named_volume() && !self.tables.is_active(&other.name))
            {
                return Some(format!("waits until '{}' has stopped using the volume '{name}'", old.name));
            }
        }
        None
    }

    /// Returns the reason why the existing volumes of a job rule it out for good.
    fn volume_conflict(&self, spec: &JobSpec) -> Option<String> {
        let mut first: Option<&VolumeClaim> = None;
        for name in spec.named_volumes() {
            let Some(claim) = self.named_claim(&name) else { continue };
            if claim.reserver.role != spec.role() {
                return Some(format!(
                    "mounts the volume '{name}', and so needs the role '{}'",
                    claim.reserver.role
                ));
            }
            let other = *first.get_or_insert(claim);
            if other.agent_id != claim.agent_id {
                return Some(format!(
                    "mounts the volume '{name}' on {} and another volume on {}, but a task runs on one host; use one \
                     job for each volume, or copy the data into a new volume with 'meseta volume export' and 'import'",
                    claim.host, other.host
                ));
            }
        }
        None
    }

    /// Refuses a job that does not match its existing volumes.
    pub(crate) fn check_named_volumes(&self, spec: &JobSpec) -> Result<(), Refusal> {
        let refuse = |problem: String| Err(Refusal::Conflict(format!("the job '{}' {problem}", spec.name)));
        if let Some(problem) = self.volume_conflict(spec) {
            return refuse(problem);
        }
        for name in spec.named_volumes() {
            let Some(wanted) = requested_size(spec, &name) else { continue };
            let Some(claim) = self.named_claim(&name) else { continue };
            let Some(agent) = self.fleet.agent(&claim.agent_id) else { continue };
            let Some(volume) = self.named_resource(claim) else { continue };
            if volume.is_unlimited_volume() {
                return refuse(format!(
                    "gives a size to the volume '{name}', which has none; remove the size"
                ));
            }
            if agent.info.resources.volume_size(&claim.reserver.role, &volume_id(&claim.id, 0)) < wanted {
                return refuse(format!("needs a larger volume '{name}'; use 'meseta volume grow' first"));
            }
        }
        Ok(())
    }

    /// Returns the disk space that the next launch of a job reserves for its named volumes.
    pub(crate) fn space_for_named_volumes(&self, spec: &JobSpec) -> Resources {
        let is_new = |name: &JobId| {
            self.named_claim(name).is_none_or(|claim| self.has_reservation(claim) != Some(true))
        };
        spec.named_volumes().into_iter().filter(is_new).map(|name| reserved_space(spec, &name)).collect()
    }

    /// Returns the named volumes that a task of a job mounts.
    pub(crate) fn borrow_named_volumes(&self, spec: &JobSpec) -> Vec<BorrowedVolume> {
        let borrow = |name: &JobId| {
            Some(BorrowedVolume {
                role: spec.role(),
                id: volume_id(&self.named_claim(name)?.id, 0),
                container_path: named_path(spec, name),
                read_only: spec.mounts_of(name).all(|volume| volume.read_only),
                is_guest: false,
            })
        };
        spec.named_volumes().iter().filter_map(borrow).collect()
    }

    /// Asserts that no task runs away from a volume that was reachable when the task was launched.
    pub(crate) fn check_volume_hosts(&self) {
        for (key, task) in self.tables.tasks.iter().filter(|(_, task)| !task.is_stopping()) {
            for name in self.tables.version(&key.job, task.version).spec.named_volumes() {
                let is_near = self.named_claim(&name).is_none_or(|claim| claim.agent_id == task.agent_id);
                assert!(
                    is_near || self.fleet.agent(&task.agent_id).is_none(),
                    "{key} is not on the agent of {name}"
                );
            }
        }
    }

    /// Returns the full names of the volumes of an application.
    pub fn application_volumes(&self, team: &TeamName, application: &str) -> Vec<JobId> {
        let prefix = format!("{application}/");
        let names = self.tables.volumes.keys_in(team).filter_map(VolumeKey::name);
        names.filter(|name| name.starts_with(&prefix)).cloned().collect()
    }

    /// Returns the volumes of an application that no active job needs.
    pub(crate) fn unneeded_volumes(&self, team: &TeamName, application: &str) -> Vec<JobId> {
        let mut volumes = self.application_volumes(team, application);
        volumes.retain(|name| self.volume_users(name).is_empty());
        volumes
    }
}
