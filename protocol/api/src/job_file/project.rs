//! The uploaded project of a job, and the results that return from it.

use protocol::upload::ChunkHash;

use super::limits::MAX_LIST_ITEMS;
use super::validate::{Validity, require, require_at_most};
use super::{JobSpec, TaskTemplate, Workplace};

/// Maximum length of an entry of `results`, in bytes.
const MAX_PATTERN_BYTES: usize = 1024;

fn stays_inside(path: &str) -> bool {
    !path.is_empty() && !path.starts_with(['/', '~']) && path.split('/').all(|name| name != "..")
}

impl TaskTemplate {
    /// Reports whether the job works in a copy of its submitter's project.
    pub fn works_in_upload(&self) -> bool {
        self.workplace == Some(Workplace::Upload)
    }

    /// Returns the project, and the uploads that the job's containers fetch, mount or run.
    pub fn uploads(&self) -> impl Iterator<Item = ChunkHash> + '_ {
        let files = self.fetch.iter().chain(self.sidecars.iter().flat_map(|sidecar| &sidecar.fetch));
        let volumes = self.all_volumes();
        let mounted = volumes.filter_map(|volume| volume.upload.as_deref().copied());
        let uris = files.map(|file| file.uri.as_str()).chain(self.images());
        uris.filter_map(ChunkHash::in_uri).chain(mounted).chain(self.project.as_deref().copied())
    }

    /// Uses another upload wherever the job has one as its project, as a download or as a mount.
    pub fn replace_upload(&mut self, old: ChunkHash, new: ChunkHash) {
        let mut files = Vec::from_iter(&mut self.fetch);
        let mut volumes = Vec::from_iter(&mut self.volumes);
        for sidecar in &mut self.sidecars {
            files.extend(&mut sidecar.fetch);
            volumes.extend(&mut sidecar.volumes);
        }
        for file in files.into_iter().filter(|file| ChunkHash::in_uri(&file.uri) == Some(old)) {
            file.uri = new.to_uri();
        }
        let mounted = volumes.into_iter().filter_map(|volume| volume.upload.as_deref_mut());
        for upload in mounted.chain(self.project.as_deref_mut()).filter(|upload| **upload == old) {
            *upload = new;
        }
    }
}

impl JobSpec {
    pub(super) fn validate_project(&self) -> Validity {
        require(
            self.task.project.is_none() || self.task.works_in_upload(),
            "project",
            "needs workplace = \"upload\"",
        )?;
        if self.task.works_in_upload() {
            require(
                self.task.cwd.as_deref().is_none_or(stays_inside),
                "cwd",
                "must be a relative path inside the uploaded project",
            )?;
        }
        let results = self.results();
        if results.is_empty() {
            return Ok(());
        }
        require(
            !self.task.is_shared(),
            "results",
            "has no effect, because a shared job writes into your directory: remove it",
        )?;
        require_at_most(results.len(), MAX_LIST_ITEMS, "results")?;
        require(
            results.iter().all(|pattern| stays_inside(pattern) && pattern.len() <= MAX_PATTERN_BYTES),
            "results",
            "must be relative paths inside the project, such as \"out\" or \"*.csv\"",
        )
    }
}
