//! Batch jobs that mount the volumes of another job, the *lender*. The volumes stay among the lender's resources.
//!
//! A shared volume in Mesos's sense must be created as such, cannot grow, and does not keep a second copy of a
//! database out. Instead, a command task names volumes in its field `needs.borrowed_volumes`.
//!
//! 1. The master requires that the volumes have the role of the launch, which the task's team must own.
//! 2. The agent looks the volumes up in its resources, and adds them to the container. The usual isolators mount
//!    them, but change no owners.
//! 3. The agent refuses to destroy a volume that a container has.

use std::collections::BTreeMap;

use api::job_file::{JobId, JobSpec};
use protocol::AgentId;
use protocol::volumes::BorrowedVolume;

use super::VolumeView;
use super::persistent::volume_id;
use crate::answers::Refusal;
use crate::fleet::Obstacle;
use crate::launch::sandbox_path;
use crate::store::{VolumeClaim, VolumeKey};

impl<'v> VolumeView<'v> {
    /// Returns the position of each borrowed volume among the persistent volumes of the lender.
    ///
    /// # Errors
    /// The lender does not exist, has no such volume, or has another role.
    pub(crate) fn lent_numbers(&self, spec: &JobSpec) -> Result<Vec<usize>, Refusal> {
        self.lent_numbers_among(spec, &BTreeMap::new())
    }

    /// As [`Self::lent_numbers`], for a lender that may be a part of the same request.
    pub(crate) fn lent_numbers_among(
        &self,
        spec: &JobSpec,
        submitted: &BTreeMap<&JobId, &JobSpec>,
    ) -> Result<Vec<usize>, Refusal> {
        let Some(name) = spec.lender() else { return Ok(Vec::new()) };
        let invalid = |problem: &str| {
            Refusal::Invalid(format!("'{}' mounts a volume of '{name}', {problem}", spec.name))
        };
        let stored = self.tables.find_current(&name).map(|version| &version.spec);
        let lender =
            submitted.get(&name).copied().or(stored).ok_or_else(|| invalid("which does not exist"))?;
        let paths: Vec<&str> =
            lender.task.persistent_volumes().map(|(volume, _)| volume.path.as_str()).collect();
        if paths.is_empty() {
            return Err(invalid("which has no persistent volume"));
        }
        if lender.role() != spec.role() {
            return Err(invalid(&format!("and so needs the role '{}' too", lender.role())));
        }
        let mut numbers = Vec::new();
        for (_, from) in spec.task.borrowed_volumes() {
            if from.instance >= lender.size() && self.lent_claim(spec).is_none() {
                return Err(invalid(&format!("which has no instance {}", from.instance)));
            }
            let number = match &from.path {
                Some(wanted) => paths.iter().position(|path| path == wanted),
                None => (paths.len() == 1).then_some(0),
            };
            let number = number
                .ok_or_else(|| invalid(&format!("so 'from.path' must be one of: {}", paths.join(", "))))?;
            if numbers.contains(&number) {
                return Err(invalid("and names that volume twice"));
            }
            numbers.push(number);
        }
        Ok(numbers)
    }

    /// Returns the claim of the volumes that a job borrows.
    pub(crate) fn lent_claim(&self, spec: &JobSpec) -> Option<&'v VolumeClaim> {
        let (_, from) = spec.task.borrowed_volumes().next()?;
        self.tables.volumes.get(&VolumeKey::of_instance(&spec.lender()?, from.instance))
    }

    /// Returns the volumes that a task of a job borrows on an agent, if the agent has them all.
    pub(crate) fn borrow_on(
        &self,
        spec: &JobSpec,
        agent_id: &AgentId,
    ) -> Result<Vec<BorrowedVolume>, Obstacle> {
        let Some(lender) = spec.lender() else { return Ok(Vec::new()) };
        let find = || {
            let claim = self.lent_claim(spec).filter(|claim| claim.agent_id == *agent_id)?;
            let total = &self.fleet.agent(agent_id)?.info.resources;
            let mut borrowed = Vec::new();
            for ((volume, _), number) in spec.task.borrowed_volumes().zip(self.lent_numbers(spec).ok()?) {
                let role = spec.role();
                let id = volume_id(&claim.id, number);
                total.find_volume(&role, &id)?;
                let container_path = sandbox_path(volume, borrowed.len());
                borrowed.push(BorrowedVolume {
                    role,
                    id,
                    container_path,
                    read_only: volume.read_only,
                    is_guest: false,
                });
            }
            Some(borrowed)
        };
        find().ok_or(Obstacle::Lender(lender))
    }

    /// Explains why a job cannot get its borrowed volumes now.
    pub(crate) fn explain_lender(&self, spec: &JobSpec) -> Option<String> {
        let lender = spec.lender()?;
        match self.lent_claim(spec) {
            Some(claim) if !self.fleet.accepts_tasks(&claim.agent_id) => Some(format!(
                "waits for the host {}, which has the volume of '{lender}' and accepts no tasks",
                claim.host
            )),
            Some(claim) if self.borrow_on(spec, &claim.agent_id).is_ok() => None,
            Some(_) | None => Some(format!("waits until '{lender}' has created its volume")),
        }
    }

    /// Reports whether a task may still mount released volumes. Only the start of the claim's ID still names its job.
    pub(super) fn may_be_borrowed(&self, claim: &VolumeClaim) -> bool {
        self.fleet.tasks_on(&claim.agent_id).any(|key| {
            let task = &self.tables.tasks[key];
            let spec = &self.tables.version(&key.job, task.version).spec;
            // A later task has a new volume of the same name.
            let named =
                spec.named_volumes().into_iter().filter(|_| Some(task.launched_at) <= claim.released_at);
            named.chain(spec.lender()).any(|name| claim.id.starts_with(&name.with_underscores()))
                && spec.role() == claim.reserver.role
        })
    }
}
