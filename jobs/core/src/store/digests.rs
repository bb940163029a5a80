//! The builds of images. A tag can move, so a version records the digest that its first task has got.
//!
//! ```text
//!   new template ──► one task with NAME:TAG ──► its agent reports the digest ──► all other tasks with NAME:TAG@DIGEST
//! ```
//!
//! Agents resolve tags because only they have the logins, the mirrors and a route to the registries. All
//! versions of a template have the same digests, so scaling and rollbacks retain the build.
//!
//! The other tasks wait for the first one, instead of being replaced if they got another build, because a batch task
//! must not run twice.

use std::sync::Arc;

use api::job_file::JobSpec;
use protocol::container::ResolvedImage;

use super::job::{ImageDigests, JobVersion};
use super::keys::VersionKey;
use super::records::Tables;

impl ImageDigests {
    /// Returns the name by which a task requests an image, if its digest is recorded.
    pub(crate) fn pinned_name(&self, name: &str) -> Option<String> {
        let digest = self.by_name.get(name)?.clone();
        Some(ResolvedImage { name: name.to_owned(), digest, ..ResolvedImage::default() }.pinned_name())
    }

    /// Returns the names of all recorded builds.
    pub(crate) fn pinned_names(&self) -> Vec<String> {
        self.by_name.keys().filter_map(|name| self.pinned_name(name)).collect()
    }

    /// Reports whether both have recorded an image, with different digests.
    pub(crate) fn contradict(&self, other: &Self) -> bool {
        self.by_name.iter().any(|(name, digest)| other.by_name.get(name).is_some_and(|other| other != digest))
    }

    /// Returns the digests with which new tasks of a job start. With `force_pull`, they check their tags
    /// again.
    pub(crate) fn inherited_by(&self, spec: &JobSpec) -> Self {
        let mut by_name = self.by_name.clone();
        by_name
            .retain(|name, _| !spec.task.force_pull && spec.task.tagged_images().any(|image| image == name));
        Self { by_name, ..Self::default() }
    }

    pub(crate) fn are_awaited(&self, spec: &JobSpec) -> bool {
        !self.is_incomplete && spec.task.tagged_images().any(|name| !self.by_name.contains_key(name))
    }
}

impl Tables {
    /// Replaces the digests of all versions with the same template.
    pub(crate) fn replace_digests(&mut self, version: &JobVersion, digests: &ImageDigests) {
        let name = &version.spec.name;
        let same = self.versions.of(name).filter(|(_, other)| other.template == version.template);
        let numbers: Vec<u64> = same.map(|(_, other)| other.number).collect();
        for number in numbers {
            Arc::make_mut(self.versions.edit(&VersionKey::new(name, number))).digests = digests.clone();
        }
    }
}
