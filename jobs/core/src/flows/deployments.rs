//! Deployments and groups. Only Marathon's API uses them, but they must be stored together with the jobs.

use std::collections::BTreeMap;

use api::job_file::JobId;
use libactor::Time;
use protocol::{TeamName, Uuid};

use crate::store::{AppGroup, Deployment, JobRecord};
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
            self.deployment_ids.insert(name.clone(), id.clone());
        }
        let at = jobs.keys().map(|name| self.current(name).at).fold(self.clock.now(), Time::max);
        let deployment = Deployment { at, jobs };
        self.tables.deployments.insert(id.clone(), deployment.clone());
        self.changed_deployments.insert(id.clone());
        let stage = DeploymentStage::Started;
        self.held.push(Output::Notify(JobEvent::Deployment { id: id.clone(), deployment, stage }));
        id
    }

    /// Returns the ID of the unfinished deployment that changes a service.
    pub fn deployment_of(&self, name: &JobId) -> Option<&JobId> {
        self.deployment_ids.get(name)
    }

    pub(crate) fn index_deployments(&mut self) {
        for (id, deployment) in self.tables.deployments.iter() {
            self.deployment_ids.extend(deployment.jobs.keys().map(|name| (name.clone(), id.clone())));
            self.changed_deployments.insert(id.clone());
        }
    }

    /// Stops tracking a deployment. Its services continue as they are.
    pub fn cancel_deployment(&mut self, id: JobId) {
        self.end_deployment(id, DeploymentStage::Cancelled);
    }

    fn end_deployment(&mut self, id: JobId, stage: DeploymentStage) {
        if let Some(deployment) = self.tables.deployments.remove(&id) {
            for name in deployment.jobs.keys() {
                self.deployment_ids.remove(name);
            }
            self.held.push(Output::Notify(JobEvent::Deployment { id, deployment, stage }));
        }
    }

    /// Notes that the deployment of a service may have finished.
    pub(crate) fn touch_deployment(&mut self, name: &JobId) {
        self.changed_deployments.extend(self.deployment_ids.get(name).cloned());
    }

    /// Reports whether the services of a deployment are ready or stopped. A failed deployment stays listed, because
    /// clients take its absence for success.
    fn has_finished(&self, deployment: &Deployment) -> bool {
        let is_settled = |job: &JobRecord| job.rollout.is_none() && !job.is_stopping();
        deployment.jobs.keys().filter_map(|name| self.tables.jobs.get(name)).map(Box::as_ref).all(is_settled)
    }

    /// Ends the deployments that have finished.
    pub(crate) fn finish_deployments(&mut self) {
        for id in std::mem::take(&mut self.changed_deployments) {
            if self.tables.deployments.get(&id).is_some_and(|deployment| self.has_finished(deployment)) {
                self.end_deployment(id, DeploymentStage::Succeeded);
            }
        }
    }

    /// Checks that no finished deployment is overlooked.
    pub(crate) fn check_deployments(&self) {
        for (id, deployment) in self.tables.deployments.iter() {
            let is_due = self.changed_deployments.contains(id)
                || deployment.jobs.keys().any(|name| self.awaits_review(name));
            assert!(is_due || !self.has_finished(deployment), "the deployment {id} must end");
        }
    }
}
