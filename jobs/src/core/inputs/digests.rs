//! The builds of images. A tag can move, so a version records the digest that its first task has got.
//!
//! ```text
//!   new template ──► one task with NAME:TAG ──► its agent reports the digest ──► all other tasks with NAME:TAG@DIGEST
//! ```
//!
//! Agents resolve tags because only they have the logins, the mirrors and a route to the registries. All
//! versions of a template have the same digests, so scaling and rollbacks retain the build.

use std::sync::Arc;

use api::job_file::{JobKind, JobSpec};
use libactor::Time;
use protocol::container::ResolvedImage;
use protocol::{TaskState, TaskStatus};

use crate::core::Jobs;
use crate::core::store::{ImageDigests, JobVersion, StopCause, TaskKey, VersionKey, Wanted};
use crate::limits::DIGEST_WAIT;

impl ImageDigests {
    /// Returns the name by which a task requests an image, if its digest is recorded.
    pub(crate) fn pinned_name(&self, name: &str) -> Option<String> {
        let digest = self.by_name.get(name)?.clone();
        Some(ResolvedImage { name: name.to_owned(), digest }.pinned_name())
    }

    /// Returns the names of all recorded builds.
    pub(crate) fn pinned_names(&self) -> Vec<String> {
        self.by_name.keys().filter_map(|name| self.pinned_name(name)).collect()
    }

    /// Reports whether both have recorded an image, with different digests.
    pub(in crate::core) fn contradict(&self, other: &Self) -> bool {
        self.by_name.iter().any(|(name, digest)| other.by_name.get(name).is_some_and(|other| other != digest))
    }

    /// Returns the digests with which new tasks of a job start. With `force_pull`, they check their tags
    /// again.
    pub(in crate::core) fn inherited_by(&self, spec: &JobSpec) -> Self {
        let mut by_name = self.by_name.clone();
        by_name.retain(|name, _| !spec.force_pull && spec.tagged_images().any(|image| image == name));
        Self { by_name, is_incomplete: false }
    }

    fn are_awaited(&self, spec: &JobSpec) -> bool {
        !self.is_incomplete && spec.tagged_images().any(|name| !self.by_name.contains_key(name))
    }
}

impl Jobs {
    /// Lets only one task or one gang start while the digests of its version are unknown.
    pub(in crate::core) fn limit_until_resolved(&self, wanted: Wanted) -> Wanted {
        if !wanted.version.digests.are_awaited(&wanted.version.spec) {
            return wanted;
        }
        let count = match self.digest_deadline(&wanted.version) {
            None => wanted.count.min(wanted.version.spec.members() as usize),
            Some(deadline) if deadline > self.now => 0,
            Some(_) => wanted.count,
        };
        Wanted { count, ..wanted }
    }

    /// Returns the time until which further tasks of a version wait for its digests, if a task is resolving
    /// them.
    pub(in crate::core) fn digest_deadline(&self, version: &JobVersion) -> Option<Time> {
        if !version.digests.are_awaited(&version.spec) {
            return None;
        }
        let first = self.tasks(&version.spec.name).find(|task| task.template == version.template)?;
        Some(first.launched_at + DIGEST_WAIT)
    }

    /// Records the digests that a task or one of its sidecars reports. Returns whether a record has changed.
    pub(in crate::core) fn record_digests(&mut self, task_key: &TaskKey, status: &TaskStatus) -> bool {
        let name = &task_key.job;
        let task = &self.tables.tasks[task_key];
        let is_main = task.id == status.task_id;
        let version = self.version(name, task.version).clone();
        let mut digests = version.digests.clone();
        for image in status.valid_images().cloned() {
            if !version.spec.tagged_images().any(|tagged| tagged == image.name) {
                continue;
            }
            match digests.by_name.get(&image.name) {
                None => {
                    self.record_event(
                        name,
                        format!("version {} runs {}", version.number, image.pinned_name()),
                    );
                    digests.by_name.insert(image.name, image.digest);
                }
                Some(recorded) if *recorded != image.digest => self.reject_build(task_key, &image, status),
                Some(_) => {}
            }
        }
        let has_started = is_main && matches!(status.state, TaskState::Running | TaskState::Finished);
        digests.is_incomplete |= has_started && digests.are_awaited(&version.spec);
        if digests == version.digests {
            return false;
        }
        self.store_digests(&version, &digests);
        let parent = name.parent().and_then(|parent| self.find_current(&parent));
        if let Some(schedule) = parent.filter(|parent| parent.spec.schedule.is_some()).cloned() {
            let mut inherited = digests.inherited_by(&schedule.spec);
            inherited.by_name.extend(schedule.digests.by_name.clone());
            if inherited != schedule.digests {
                self.store_digests(&schedule, &inherited);
            }
        }
        true
    }

    /// Handles a task that has started before the digest of its version was known, and has got another build.
    fn reject_build(&mut self, task_key: &TaskKey, image: &ResolvedImage, status: &TaskStatus) {
        let name = &task_key.job;
        let task = &self.tables.tasks[task_key];
        let spec = &self.version(name, task.version).spec;
        let message = format!("{} has got another build than its version: {}", task.id, image.pinned_name());
        // Other batch tasks must not run twice, and would count as failed if they were killed.
        let is_replaced = spec.kind() == JobKind::Service || spec.members() > 1;
        if is_replaced && !status.state.is_terminal() {
            self.stop_task(task_key, StopCause::OtherBuild);
        }
        if self.tables.jobs[name].events.iter().all(|event| event.message != message) {
            self.record_event(name, message);
        }
    }

    /// Replaces the digests of all versions with the same template.
    pub(in crate::core) fn store_digests(&mut self, version: &JobVersion, digests: &ImageDigests) {
        let name = &version.spec.name;
        let same = self.tables.versions.of(name).filter(|(_, other)| other.template == version.template);
        let numbers: Vec<u64> = same.map(|(_, other)| other.number).collect();
        for number in numbers {
            Arc::make_mut(self.tables.versions.edit(&VersionKey::new(name, number))).digests =
                digests.clone();
        }
        self.stale.insert(name.clone());
    }
}
