//! Chooses the agent for volumes that are moved or restored.

use api::job_file::JobKind;
use api::volumes::{ReplacementRequest, VolumeDestination, VolumeSummary, to_amount};
use protocol::{Resource, Resources};

use super::{Placer, Sites};
use crate::answers::Refusal;
use crate::fleet::Host;
use crate::launch::size_of_task;
use crate::volumes::{Replacement, VolumeBundle};

impl Sites<'_> {
    pub(crate) fn plan_replacement(
        &self,
        volume: &VolumeSummary,
        request: &ReplacementRequest,
        is_recovering: bool,
        salt: u64,
    ) -> Result<Replacement, Refusal> {
        let present = &volume.address.agent_id;
        let is_wanted = |host: &&Host| match &request.destination {
            VolumeDestination::Nearest if self.fleet.accepts_tasks(present) => host.id == *present,
            VolumeDestination::Nearest | VolumeDestination::Elsewhere => host.id != *present,
            VolumeDestination::Agent(name) => host.info().hostname == *name || host.id.is_named(name),
        };
        let mut hosts: Vec<&Host> = self.fleet.all_usable().filter(is_wanted).collect();
        let leaves = hosts.iter().any(|host| host.id != *present);
        let mut bundle = self.volumes.bundle_of(volume, leaves)?;
        bundle.grow(to_amount(request.growth_bytes));
        self.check_replaceable(&bundle, is_recovering)?;
        let mut needed = Resources::from(Resource::scalar("disk", bundle.size()));
        if leaves {
            needed += self.retain_suitable(&bundle, &mut hosts);
        }
        let role = &volume.address.role;
        hosts.retain(|host| host.free.find(&needed, role).is_some());
        let host = hosts.into_iter().max_by_key(|host| host.free.disk()).ok_or_else(|| {
            Refusal::Conflict(format!(
                "the volume {} needs an active agent that suits its jobs and has {needed} free; add one, or choose another with --to",
                volume.label()
            ))
        })?;
        Ok(self.volumes.plan_replacement(bundle, host, request.id, salt))
    }

    /// Retains the agents on which all jobs of a bundle may run. Returns the resources of the active services.
    fn retain_suitable(&self, bundle: &VolumeBundle, hosts: &mut Vec<&Host>) -> Resources {
        let mut needed = Resources::new();
        for name in &bundle.jobs {
            let version = self.tables.current(name);
            // The volumes of the other instances bind these instances even while they have no tasks.
            let mut placer = Placer::new(self, version, []);
            for (_, claim) in self.tables.volumes.of(name).filter(|(key, _)| !bundle.keys.contains(*key)) {
                if let Some(host) = self.fleet.get(&claim.agent_id) {
                    placer.count(host, true);
                }
            }
            let size = size_of_task(&version.spec);
            hosts.retain(|host| {
                placer.check_abilities(self, host).is_ok()
                    && placer.check_constraints(host).is_ok()
                    && self.partition_on(&version.spec, host.info()).is_ok()
                    && host.total.find(&size, &version.spec.role()).is_some()
            });
            if version.spec.kind() == JobKind::Service && self.tables.is_active(name) {
                needed += size;
            }
        }
        needed
    }

    fn check_replaceable(&self, bundle: &VolumeBundle, is_recovering: bool) -> Result<(), Refusal> {
        let refuse = |problem: String| Err(Refusal::Conflict(problem));
        if bundle.keys.iter().any(|key| self.tables.volumes[key].is_being_replaced) {
            return refuse(
                "the volume is being moved or restored; if that command was interrupted, wait a minute"
                    .to_owned(),
            );
        }
        // The records may lack a task that uses the volumes.
        if is_recovering {
            return refuse(
                "the cluster is being recovered; run 'meseta cluster recovery confirm' first".to_owned(),
            );
        }
        if let Some(name) = bundle.jobs.iter().find(|name| self.tables.is_frozen(name)) {
            return refuse(format!(
                "'{name}' mounts the volume, and is set aside; see 'meseta status {name}'"
            ));
        }
        for key in self.volumes.tasks_with(&bundle.agent_id, &bundle.keys) {
            let task = &self.tables.tasks[&key];
            if !self.fleet.is_connected(&bundle.agent_id) {
                return refuse(format!(
                    "{} may still run on {}; turn that host off, and run 'meseta host gone {}'",
                    task.id, task.host, task.agent_id
                ));
            }
            if self.tables.current(&key.job).spec.kind() != JobKind::Service {
                return refuse(format!("'{}' uses the volume; wait for that job, or stop it", key.job));
            }
        }
        Ok(())
    }
}
