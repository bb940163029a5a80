//! Identifies batch jobs, scheduled jobs and their runs by the fingerprint of their file as it was submitted.
//!
//! The scheduler chooses a missing network or size from the state of the cluster, and may choose differently after a
//! recovery. A version therefore records the fingerprint from before these choices, and its tasks report that beside the
//! plain fingerprint of their description. For services, these choices count, because an instance in another network is
//! another instance. Their second fingerprint only lacks the mounts that the scheduler has added for their image.

use api::job_file::{JobId, JobKind, JobSpec};
use protocol::TaskId;
use protocol::recovery::Work;

use super::RecoveryView;
use crate::launch::fingerprint;
use crate::store::JobVersion;

/// Inverts some bits of a fingerprint if the scheduler has chosen the network `cluster`. Tasks carry the result through
/// upgrades, so this value must never change.
pub(crate) const JOINED_MARK: u64 = 0x9e37_79b9_7f4a_7c15;

/// Returns the fingerprint of the file that a task has run. Without a hint, this is the plain one.
fn file_fingerprint(work: &Work) -> u64 {
    work.submitted_fingerprint.unwrap_or(work.fingerprint)
}

fn is_same_file(one: u64, other: u64) -> bool {
    one == other || one == other ^ JOINED_MARK
}

/// Reports whether two tasks have run the same file, whatever the scheduler has chosen for either of them.
pub(super) fn have_same_file(one: &Work, other: &Work) -> bool {
    one.fingerprint == other.fingerprint || is_same_file(file_fingerprint(one), file_fingerprint(other))
}

impl JobVersion {
    /// Reports whether a task has run the file of this version, whatever the scheduler has chosen for either of them.
    pub(crate) fn describes(&self, work: &Work) -> bool {
        let plain = fingerprint(&self.spec);
        let own = self.submitted_fingerprint.unwrap_or(plain);
        // The plain fingerprint identifies a file that spells out the earlier choices.
        work.fingerprint == plain || is_same_file(file_fingerprint(work), own)
    }
}

impl RecoveryView<'_> {
    /// Returns the surviving instances that run the current description of a service together with mounts for its image.
    /// Only an agent can name these mounts again, which it does at the service's next launch.
    pub(crate) fn survivors_with_image_mounts(&self, name: &JobId) -> Vec<TaskId> {
        let version = self.tables.current(name);
        if !version.requires_image_volumes {
            return Vec::new();
        }
        let own = Some(fingerprint(&version.spec));
        let tasks = self.memory.survivors(name).map(|(_, task)| task);
        tasks
            .filter(|task| task.origin.work.submitted_fingerprint == own)
            .map(|task| task.id.clone())
            .collect()
    }

    /// Reports whether a hold shows tasks of this file that the scheduler had moved into the network `cluster`.
    pub(crate) fn had_joined_network(&self, spec: &JobSpec) -> bool {
        if self.hold().is_none() || spec.kind() == JobKind::Service {
            return false;
        }
        let joined = Some(fingerprint(spec) ^ JOINED_MARK);
        let has_joined =
            |name: &JobId| self.memory.works(name).any(|work| work.submitted_fingerprint == joined);
        self.memory.runs_of(&spec.name).iter().chain([&spec.name]).any(has_joined)
    }
}
