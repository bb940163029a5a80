//! Reports missing secrets at the submission. The machine has no access to secrets, so the handlers look them up.

use std::collections::BTreeSet;

use api::job_file::JobSpec;
use protocol::Owner;

use super::Scheduler;
use crate::core::Submission;

/// The secrets that the tasks of an authorized submission refer to.
pub(super) struct NeededSecrets {
    names: BTreeSet<String>,
    owner: Owner,
}

pub(super) fn names_in(spec: &JobSpec) -> BTreeSet<String> {
    spec.task
        .startup_secrets()
        .chain(&spec.task.pull_secret)
        .cloned()
        .chain(spec.task.file_needs().secrets)
        .collect()
}

impl NeededSecrets {
    pub(super) fn of(submission: &Submission) -> Self {
        let owner = Owner { team: submission.spec.name.team(), submitter: submission.principal.clone() };
        Self { names: names_in(&submission.spec), owner }
    }

    /// Leaves out the secrets that the client is about to store.
    pub(super) fn without(mut self, promised: &BTreeSet<String>) -> Self {
        self.names.retain(|name| !promised.contains(name));
        self
    }

    /// Returns the rest of a sentence about the job, if its tasks would not get one of the secrets.
    pub(super) fn explain_missing(&self, scheduler: &dyn Scheduler) -> Option<String> {
        let secrets = scheduler.secrets()?;
        // The master's resolver fetches external secrets only at a launch.
        let mut stored = self.names.iter().filter(|name| !name.starts_with("external:"));
        let error = stored.find_map(|name| secrets.read(name, &self.owner).err())?;
        Some(format!("cannot start. {error}"))
    }
}
