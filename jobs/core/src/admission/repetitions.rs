//! Recognizes that a submission has the same private content as the stored job.
//!
//! The references to texts and the hashes of sealed uploads depend on who submits them, and on the keys of the cluster.
//! Without a comparison of the contents, a teammate's deployment would replace services and repeat migrations.

use api::job_file::JobSpec;
use protocol::private_text::digest_of;

use super::Admission;
use super::submissions::Submission;

/// The stored forms that a submission may take over.
#[derive(Clone, Copy, Default)]
pub(super) struct ContentComparison {
    /// The job will not run again, so its uploads may stay plain, as earlier releases have stored them, or be lost.
    pub(super) is_finished: bool,
    /// All sealed content counts as equal, because the plan of another account must not confirm a guess.
    pub(super) is_blind: bool,
}

impl Admission<'_> {
    /// Lets an update under the same account retain the uploads whose content has not changed.
    pub(super) fn retain_own_uploads(&self, submission: &mut Submission) {
        let current = self.tables.find_current(&submission.spec.name);
        if let Some(current) = current.filter(|current| current.spec.task.user == submission.spec.task.user) {
            self.retain_uploads(submission, &current.spec, ContentComparison::default());
        }
    }

    /// Returns a submission with the stored form of each equal text and upload. Only the stored account may run it.
    pub(super) fn in_stored_form(
        &self,
        submission: &Submission,
        stored: &JobSpec,
        comparison: ContentComparison,
    ) -> Submission {
        let reveal = |digest: &str| self.tables.environments.private_text(&stored.name, digest);
        let mut repeated = submission.clone();
        let mut old_spec = stored.clone();
        for (new, old) in repeated.spec.private_places_mut().into_iter().zip(old_spec.private_places_mut()) {
            let text = submission.private_text(new).unwrap_or(new);
            let is_same = match digest_of(old) {
                Some(digest) => comparison.is_blind || reveal(digest) == Some(text),
                None => old == text,
            };
            if is_same {
                new.clone_from(old);
            }
        }
        for (index, (new, old)) in submission.spec.notify.iter().zip(stored.notify.iter()).enumerate() {
            let to = new.to.unsealed(|digest| submission.private_text_with(digest));
            let is_hidden = comparison.is_blind && old.to.sealed_digest().is_some();
            if is_hidden || (to.is_some() && to == old.to.unsealed(reveal)) {
                repeated.spec.notify[index].to = old.to.clone();
            }
        }
        self.retain_uploads(&mut repeated, stored, comparison);
        repeated
    }

    fn retain_uploads(&self, submission: &mut Submission, stored: &JobSpec, comparison: ContentComparison) {
        for (new, old) in Vec::from_iter(submission.spec.task.uploads().zip(stored.task.uploads())) {
            let Some(content) = submission.upload_content(new) else { continue };
            let is_same = match self.tables.upload_content(stored, old) {
                Some(of_old) => comparison.is_blind || of_old == content,
                None => comparison.is_finished && old.to_string() == content,
            };
            if is_same && (comparison.is_finished || !self.requester.uploads.lost.contains(&old)) {
                submission.spec.task.replace_upload(new, old);
            }
        }
    }
}
