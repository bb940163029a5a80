//! Finds the deployments of Marathon's API that have finished, without a scan of all deployments.

use std::collections::{BTreeMap, BTreeSet};

use api::job_file::JobId;

use crate::store::{Deployment, JobRecord, Tables};

/// Reports whether the services of a deployment are ready or stopped. A failed deployment stays listed, because
/// clients take its absence for success.
fn has_finished(tables: &Tables, deployment: &Deployment) -> bool {
    let is_settled = |job: &JobRecord| job.rollout.is_none() && !job.is_stopping();
    deployment.jobs.keys().filter_map(|name| tables.jobs.get(name)).map(Box::as_ref).all(is_settled)
}

/// The state of this part. A new leader derives it from the records.
#[derive(Debug, Default)]
pub(crate) struct DeploymentIndex {
    /// The unfinished deployment of each service that has one.
    by_service: BTreeMap<JobId, JobId>,
    /// The deployments that may have finished, because they are new or one of their services has changed.
    changed: BTreeSet<JobId>,
}

impl DeploymentIndex {
    pub(crate) fn of(&self, service: &JobId) -> Option<&JobId> {
        self.by_service.get(service)
    }

    pub(crate) fn add(&mut self, id: &JobId, deployment: &Deployment) {
        self.by_service.extend(deployment.jobs.keys().map(|name| (name.clone(), id.clone())));
        self.changed.insert(id.clone());
    }

    pub(crate) fn remove(&mut self, deployment: &Deployment) {
        for name in deployment.jobs.keys() {
            self.by_service.remove(name);
        }
    }

    /// Returns the deployments that have finished since the last call.
    pub(crate) fn take_finished(&mut self, tables: &Tables) -> BTreeSet<JobId> {
        let mut ids = std::mem::take(&mut self.changed);
        ids.retain(|id| {
            tables.deployments.get(id).is_some_and(|deployment| has_finished(tables, deployment))
        });
        ids
    }

    pub(crate) fn load(&mut self, tables: &Tables) {
        for (id, deployment) in tables.deployments.iter() {
            self.add(id, deployment);
        }
    }

    /// Notes that the deployment of a service may have finished.
    pub(crate) fn touch(&mut self, name: &JobId) {
        self.changed.extend(self.by_service.get(name).cloned());
    }

    /// Checks that no finished deployment is overlooked.
    pub(crate) fn check(&self, tables: &Tables, awaits_review: impl Fn(&JobId) -> bool) {
        for (id, deployment) in tables.deployments.iter() {
            let is_due = self.changed.contains(id) || deployment.jobs.keys().any(&awaits_review);
            assert!(is_due || !has_finished(tables, deployment), "the deployment {id} must end");
        }
    }
}
