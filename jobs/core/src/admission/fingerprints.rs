//! Records the fingerprint of a job file as it was submitted. `recovery::identity` compares it.

use api::job_file::JobKind;
use protocol::container::HOST_NETWORK;

use super::Submission;
use crate::launch::fingerprint;
use crate::recovery::JOINED_MARK;

impl Submission {
    /// Records the fingerprint before the scheduler changes the description, unless an earlier change has done so.
    pub(crate) fn record_fingerprint(&mut self) {
        if self.spec.kind() != JobKind::Service {
            self.submitted_fingerprint.get_or_insert_with(|| fingerprint(&self.spec));
        }
    }

    /// Records that the scheduler moves the job into the network `cluster`. Call this before the move.
    pub(crate) fn record_joined_network(&mut self) {
        self.record_fingerprint();
        self.submitted_fingerprint = self.submitted_fingerprint.map(|hash| hash ^ JOINED_MARK);
    }

    /// Records that the job file names its network. The description alone does not distinguish `host` from no network.
    pub fn record_named_network(&mut self) {
        if self.spec.kind() != JobKind::Service && self.spec.task.network.is_none() {
            let mut written = self.spec.clone();
            written.task.network = Some(HOST_NETWORK.to_owned());
            self.submitted_fingerprint = Some(fingerprint(&written));
        }
    }
}
