//! The uploaded project of a job, and the results that return from it.

use protocol::upload::ChunkHash;

use super::limits::MAX_LIST_ITEMS;
use super::validate::{Validity, require};
use super::{JobFile, JobKind, JobSpec, TaskTemplate, Workplace};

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
}

impl JobFile {
    pub(super) fn validate_project(&self, job: &JobSpec) -> Validity {
        require(
            self.project.is_none() || job.task.works_in_upload(),
            "project",
            "needs workplace = \"upload\"",
        )?;
        if job.task.works_in_upload() {
            require(
                self.cwd.as_deref().is_none_or(stays_inside),
                "cwd",
                "must be a relative path inside the uploaded project",
            )?;
            require(
                self.docker.is_none() || self.command.is_some(),
                "workplace",
                "needs a command if the job has 'docker'",
            )?;
        }
        if self.results.is_empty() {
            return Ok(());
        }
        require(self.kind() != JobKind::Service, "results", "is not for services: use 'meseta cp'")?;
        require(
            !job.task.is_shared(),
            "results",
            "has no effect, because a shared job writes into your directory: remove it",
        )?;
        require(
            self.results.len() <= MAX_LIST_ITEMS,
            "results",
            &format!("can have at most {MAX_LIST_ITEMS} entries"),
        )?;
        require(
            self.results.iter().all(|pattern| stays_inside(pattern) && pattern.len() <= MAX_PATTERN_BYTES),
            "results",
            "must be relative paths inside the project, such as \"out\" or \"*.csv\"",
        )
    }
}
