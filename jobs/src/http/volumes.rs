//! The persistent volumes that a client may see and change.

use access::ActionKind;
use api::job_file::JobId;
use api::volumes::{
    ReplacementRequest, ReplacementStep, VolumeAction, VolumeAddress, VolumeList, VolumeQuery,
    VolumeReplacement, VolumeRequest, VolumeSummary,
};
use protocol::TeamName;
use protocol::user::{AGENT_USER, user_of};

use super::Caller;
use crate::core::{BackupSeries, Refusal};
use crate::limits::VOLUME_PAGE;

/// Reports whether a query selects a volume. A name with a team overrides the team of the query.
fn selects(query: &VolumeQuery, volume: &VolumeSummary) -> bool {
    let is_in_team = query.team.as_ref().is_none_or(|team| *team == volume.team);
    let Some(name) = &query.name else { return is_in_team };
    let is_named = |job: &JobId| job.exact() == name.as_str() || (is_in_team && job.base() == name);
    let is_in_group = |full: &JobId| is_in_team && full.base().starts_with(&format!("{name}/"));
    volume.name.as_ref().is_some_and(|full| is_named(full) || is_in_group(full))
        || (is_in_team && volume.address.volume_id == *name)
        || volume.job.as_ref().is_some_and(is_named)
}

impl Caller<'_> {
    /// Checks that the client may destroy the named volumes of an application.
    ///
    /// # Errors
    /// The client lacks the permission for one of them.
    pub fn may_wipe_application(&self, team: &TeamName, application: &str) -> Result<(), Refusal> {
        self.may_wipe_named(self.jobs.volume_view().application_volumes(team, application))
    }

    pub(super) fn may_wipe_named(&self, volumes: impl IntoIterator<Item = JobId>) -> Result<(), Refusal> {
        for name in volumes {
            let team = &name.team();
            let creator = self
                .jobs
                .volume_view()
                .named_claim(&name)
                .and_then(|claim| claim.reserver.principal.as_deref());
            self.require(ActionKind::DestroyVolume, creator, team)?;
            self.may_replace_creator(team, creator)?;
        }
        Ok(())
    }

    fn may_view_volume(&self, volume: &VolumeSummary) -> bool {
        self.may_view_team(&volume.team).is_ok()
            && self.require(ActionKind::ViewRole, Some(volume.address.role.as_str()), &volume.team).is_ok()
            && volume.job.as_ref().is_none_or(|job| self.is_visible(job))
    }

    pub(super) fn volumes(&self, query: &VolumeQuery) -> VolumeList {
        let mut list = VolumeList::default();
        for of_agent in self.jobs.volume_view().volumes_by_agent(query.after.as_ref()) {
            for mut volume in
                of_agent.into_iter().filter(|one| selects(query, one) && self.may_view_volume(one))
            {
                volume.used_by.retain(|job| self.is_visible(job));
                list.volumes.push(volume);
            }
            if list.volumes.len() >= VOLUME_PAGE {
                list.next = list.volumes.last().map(|last| last.address.agent_id.clone());
                break;
            }
        }
        list
    }

    fn find_volume(&self, address: &VolumeAddress) -> Result<VolumeSummary, Refusal> {
        let volume = self
            .jobs
            .volume_view()
            .volumes_on(&address.agent_id)
            .into_iter()
            .find(|one| one.address == *address);
        volume.filter(|volume| self.may_view_volume(volume)).ok_or_else(|| {
            Refusal::Unknown(format!(
                "there is no volume '{:.200}'; 'meseta volume list' shows all",
                address.volume_id
            ))
        })
    }

    /// Applies the rules with which an agent protects the files of a volume.
    fn may_use_files(&self, volume: &VolumeSummary) -> Result<(), Refusal> {
        self.may_use_volume(volume)?;
        self.may_use_files_of(&self.jobs.volume_view().jobs_of_volume(volume)?, &volume.team)
    }

    fn may_use_volume(&self, volume: &VolumeSummary) -> Result<(), Refusal> {
        self.require(ActionKind::Deploy, None, &volume.team)?;
        self.require(ActionKind::RegisterFramework, Some(volume.address.role.as_str()), &volume.team)?;
        self.may_replace_creator(&volume.team, volume.creator.as_deref())
    }

    /// Checks that the client may use the agent's account, if one of these jobs writes its files under that account.
    fn may_use_files_of(&self, jobs: &[JobId], team: &TeamName) -> Result<(), Refusal> {
        if jobs.iter().any(|job| user_of(None, &self.jobs.current(job).spec.task.user) == AGENT_USER) {
            self.require(ActionKind::RunTask, Some(AGENT_USER), team)?;
        }
        Ok(())
    }

    /// Returns the series of a volume, if the client may read its backups.
    pub(crate) fn readable_series(&self, address: &VolumeAddress) -> Result<BackupSeries, Refusal> {
        let volume = self.find_volume(address)?;
        self.may_use_files(&volume)?;
        self.jobs
            .volume_view()
            .series_of(&volume)
            .ok_or_else(|| Refusal::Invalid("this volume cannot have backups".to_owned()))
    }

    pub(super) fn replace_volume(
        &mut self,
        request: &ReplacementRequest,
    ) -> Result<VolumeReplacement, Refusal> {
        let volume = self.find_volume(&request.volume)?;
        self.may_use_files(&volume)?;
        if request.step == ReplacementStep::Start {
            let step = ReplacementStep::Plan;
            let mut plan =
                self.jobs.replace_volume(&volume, &ReplacementRequest { step, ..request.clone() })?;
            // The jobs of a replacement that has started earlier may have been removed since.
            plan.jobs.retain(|job| self.jobs.tables().jobs.contains_key(job));
            self.may_use_files_of(&plan.jobs, &volume.team)?;
            for pair in plan.volumes {
                self.may_use_volume(&pair.old)?;
                self.require(ActionKind::DestroyVolume, pair.old.creator.as_deref(), &pair.old.team)?;
            }
        }
        self.jobs.replace_volume(&volume, request)
    }

    pub(super) fn change_volume(&mut self, request: VolumeRequest) -> Result<(), Refusal> {
        let VolumeRequest { volume: address, action } = request;
        let volume = self.find_volume(&address)?;
        let creator = volume.creator.as_deref();
        let (kinds, object) = match action {
            VolumeAction::Grow { .. } => {
                ([ActionKind::ResizeVolume, ActionKind::ReserveResources], Some(address.role.as_str()))
            }
            VolumeAction::Remove { .. } => {
                ([ActionKind::DestroyVolume, ActionKind::UnreserveResources], creator)
            }
        };
        for kind in kinds {
            self.require(kind, object, &volume.team)?;
        }
        self.may_replace_creator(&volume.team, creator)?;
        self.jobs.change_volume(&volume, action)
    }
}
