//! Deployments and groups. Only Marathon's API uses them, but they must be stored together with the jobs.

use std::collections::BTreeMap;

use api::job_file::JobId;
use libactor::Time;
use protocol::{TeamName, Uuid};

use crate::store::{AppGroup, Deployment};
use crate::{JobEvent, Jobs, Output};

/// The moments of a deployment that subscribers learn of.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeploymentStage {
    /// The services have been changed.
    Started,
    /// All services are ready or stopped.
    Succeeded,
    /// A client has cancelled the deployment, or has replaced it by another one.
    Cancelled,
}

impl Jobs {
    /// Creates or changes a group, or removes it for `None`.
    pub fn set_group(&mut self, name: JobId, group: Option<AppGroup>) {
        if let Some(group) = group {
            self.indexes.history.note_growth(name.team());
            self.tables.groups.insert(name, group);
        } else {
            self.tables.groups.remove(&name);
        }
    }

    /// Tracks changed services until they are ready, and cancels other deployments of them. `jobs` has the
    /// version of each service before the change. Returns the ID of the deployment.
    pub fn start_deployment(&mut self, team: &TeamName, jobs: BTreeMap<JobId, Option<u64>>) -> JobId {
        let id = JobId::from(Uuid::from_random(self.random.next_u128()).to_string()).in_team(team);
        for name in jobs.keys() {
            if let Some(other) = self.deployment_of(name) {
                self.cancel_deployment(other.clone());
            }
        }
        let at = jobs.keys().map(|name| self.current(name).at).fold(self.clock.now(), Time::max);
        let deployment = Deployment { at, jobs };
        self.tables.deployments.insert(id.clone(), deployment.clone());
        self.deployments.add(&id, &deployment);
        let stage = DeploymentStage::Started;
        self.held.push(Output::Notify(JobEvent::Deployment { id: id.clone(), deployment, stage }));
        id
    }

    /// Returns the ID of the unfinished deployment that changes a service.
    pub fn deployment_of(&self, name: &JobId) -> Option<&JobId> {
        self.deployments.of(name)
    }

    /// Stops tracking a deployment. Its services continue as they are.
    pub fn cancel_deployment(&mut self, id: JobId) {
        self.end_deployment(id, DeploymentStage::Cancelled);
    }

    fn end_deployment(&mut self, id: JobId, stage: DeploymentStage) {
        if let Some(deployment) = self.tables.deployments.remove(&id) {
            self.deployments.remove(&deployment);
            self.held.push(Output::Notify(JobEvent::Deployment { id, deployment, stage }));
        }
    }

    /// Ends the deployments that have finished.
    pub(crate) fn finish_deployments(&mut self) {
        for id in self.deployments.take_finished(&self.tables) {
            self.end_deployment(id, DeploymentStage::Succeeded);
        }
    }
}
