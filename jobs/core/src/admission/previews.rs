//! The effects that a submission would have, and the test whether it could ever start.
//!
//! A job that cannot run yet is accepted with a warning, because agents and secrets come and go, and a cluster that
//! grows on demand needs the waiting job. `meseta job plan` is the strict check.

use std::collections::BTreeMap;
use std::sync::Arc;

use api::jobs::{JobPlan, NodeList, TaskSpread};
use protocol::Owner;

use super::Admission;
use super::submissions::Submission;
use crate::answers::Refusal;
use crate::store::JobVersion;

impl Admission<'_> {
    fn planned_size(&self, version: &JobVersion) -> u32 {
        if version.spec.is_on_every_agent() {
            return self.queue.sites.matching_agents(&version.spec).len() as u32;
        }
        self.inherited_size(version).unwrap_or_else(|| version.spec.size())
    }

    /// Returns what a submission would change, where its tasks would run once the replaced ones have ended, and when
    /// it would start.
    ///
    /// # Errors
    /// The submission would be refused.
    pub fn plan(&self, submission: Submission) -> Result<JobPlan, Refusal> {
        Ok(self.plan_together(self.check_submissions(vec![submission])?).remove(0))
    }

    /// Returns the plans of admitted versions. Each one gets the resources that the earlier ones leave.
    pub(super) fn plan_together(&self, versions: Vec<JobVersion>) -> Vec<JobPlan> {
        let view = self.queue;
        let mut free = BTreeMap::new();
        let last_step = view.last_step_of_plans();
        let plan = |version: JobVersion| {
            let size = self.planned_size(&version);
            let unmet = self.tables.explain_unmet_dependency(self.now, &version.spec);
            view.plan_version(&Arc::new(version), size, unmet, &mut free, last_step)
        };
        versions.into_iter().map(plan).collect()
    }

    /// Returns a page of the agents, with the limits that the jobs of an owner have.
    pub fn nodes(&self, offset: usize, owner: &Owner) -> NodeList {
        self.queue.node_list(offset, |name| {
            let rules =
                self.allowance_in(std::slice::from_ref(&name), None, &owner.team, owner.submitter.as_deref());
            let limits = self.policy.rules.partitions.get(&name).cloned().unwrap_or_default();
            api::jobs::PartitionReport {
                name,
                default_time_secs: rules.default_time.map(|time| time.as_secs()),
                // The client may submit in another team, which the partition admits.
                max_time_secs: rules
                    .max_time
                    .map(|time| time.as_secs())
                    .into_iter()
                    .chain(limits.max_time_secs)
                    .min(),
                max_nodes: limits.max_nodes,
                teams: limits.teams.iter().map(ToString::to_string).collect(),
            }
        })
    }

    /// Checks that a job could start if all agents were idle.
    ///
    /// # Errors
    /// The cluster has agents, and the job is too large for them or for a limit, or its constraints exclude them.
    pub fn require_fit(&self, submission: &Submission) -> Result<(), Refusal> {
        self.check_requested_qos(submission)?;
        self.queue.check_fit(self.next_version(submission.clone()))
    }

    /// Returns a submission with the fewest nodes on which its processes fit.
    ///
    /// # Errors
    /// The numbers contradict each other, or the processes fit on no number of nodes.
    pub fn choose_nodes(&self, submission: &Submission, spread: TaskSpread) -> Result<Submission, Refusal> {
        self.check_requested_qos(submission)?;
        let fitted = self.queue.fewest_nodes(&self.next_version(submission.clone()), spread)?.spec;
        let mut chosen = submission.clone();
        chosen.spec.edit_batch("nodes")?.gang = fitted.gang().cloned();
        chosen.spec.task.resources = fitted.task.resources;
        Ok(chosen)
    }
}
