//! The keys of [sealed uploads](protocol::sealed_upload).
//!
//! A key is a record of the table `environments`, which belongs to a team, an account and an upload. All jobs with these
//! three share the record, and it is removed with the last of them. No job contains the key, so its file can be copied
//! freely: the copy can read the upload only if it runs under the same account.

use protocol::TeamName;
use protocol::sealed_upload::{UploadKeys, UploadSecret};
use protocol::upload::ChunkHash;

use super::submissions::Submission;
use super::{Admission, DigestKey};
use crate::answers::Refusal;
use crate::store::{UPLOAD_CONTENT, UPLOAD_KEY, upload_digest};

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
            let secrets = [(UPLOAD_KEY, key.key), (UPLOAD_CONTENT, key.content)];
            let record = secrets.map(|(name, secret)| (name.to_owned(), secret.reveal()));
            self.parts.add_as(upload_digest(task, upload), record.into());
        }
    }

    /// Returns the hash of an upload's plain content, if its key has arrived with the submission.
    pub(super) fn upload_content(&self, upload: ChunkHash) -> Option<&str> {
        self.parts.value(&upload_digest(&self.spec.task, upload), UPLOAD_CONTENT)
    }
}

impl Admission<'_> {
    /// Rejects a job whose account cannot read one of its uploads.
    pub(super) fn check_upload_keys(&self, submission: &Submission) -> Result<(), Refusal> {
        let spec = &submission.spec;
        let has = self.tables.upload_keys_of(spec);
        let lacks_key =
            |upload: &ChunkHash| !has.contains_key(upload) && submission.upload_content(*upload).is_none();
        let current = self.tables.find_current(&spec.name);
        let is_sealed = |upload: ChunkHash| {
            self.requester.uploads.sealed.contains(&upload)
                || current.is_some_and(|current| self.tables.upload_content(&current.spec, upload).is_some())
        };
        if spec.task.uploads().filter(lacks_key).any(is_sealed) {
            return Err(Refusal::Forbidden(format!(
                "the job '{}' names an upload with private files of another account or of a removed job; upload the files again",
                spec.name
            )));
        }
        Ok(())
    }
}
