//! The keys of [sealed uploads](protocol::sealed_upload).
//!
//! A key is a record of the table `environments`, which belongs to a team, an account and an upload. All jobs with these
//! three share the record, and it is removed with the last of them. No job contains the key, so its file can be copied
//! freely: the copy can read the upload only if it runs under the same account.

use protocol::TeamName;
use protocol::sealed_upload::{UploadKeys, UploadSecret};

use super::submissions::Submission;
use super::{Admission, DigestKey};
use crate::answers::Refusal;
use crate::store::{UPLOAD_KEY, upload_digest};

impl DigestKey {
    /// Returns the salt with which a principal seals its uploads for a team. All administrators have the same one.
    pub fn upload_salt(self, team: &TeamName, principal: Option<&str>) -> UploadSecret {
        let owner = serde_json::to_vec(&("upload", team, principal)).expect("names must be texts");
        UploadSecret::derive(&self.0, &owner)
    }
}

impl Submission {
    /// Gives the job's account the keys of the job's uploads. The others may be for other jobs of the request.
    pub fn add_upload_keys(&mut self, keys: &UploadKeys) {
        let task = &self.spec.task;
        for (upload, key) in task.uploads().filter_map(|upload| Some((upload, keys.get(&upload)?))) {
            self.parts.add_as(upload_digest(task, upload), [(UPLOAD_KEY.to_owned(), key.reveal())].into());
        }
    }
}

impl Admission<'_> {
    /// Rejects an update to an account that cannot read an upload of the job.
    pub(super) fn check_upload_keys(&self, submission: &Submission) -> Result<(), Refusal> {
        let spec = &submission.spec;
        let Some(current) = self.tables.find_current(&spec.name) else { return Ok(()) };
        let had = self.tables.upload_keys_of(&current.spec);
        let has = self.tables.upload_keys_of(spec);
        let mut lacking = spec.task.uploads().filter(|upload| !has.contains_key(upload));
        if lacking
            .any(|one| had.contains_key(&one) && !submission.parts.contains(&upload_digest(&spec.task, one)))
        {
            return Err(Refusal::Forbidden(format!(
                "the job '{}' has private files that were uploaded for the account '{}'; upload your own files with it",
                spec.name, current.spec.task.user
            )));
        }
        Ok(())
    }
}
