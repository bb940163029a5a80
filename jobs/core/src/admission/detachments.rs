//! Refuses an update after which a job would run without its data, unless the caller asks for exactly that.
//!
//! This concerns named volumes and host paths. The volumes and disks of single instances cannot be detached at all.

use std::collections::BTreeSet;
use std::path::Path;

use api::job_file::limits::MAX_LIST_ITEMS;
use api::job_file::{JobKind, JobSpec, VolumeSpec};

use super::Admission;
use super::image_volumes::replaces_image_mount;
use super::submissions::Submission;
use crate::answers::Refusal;
use crate::store::JobOrigin;

/// Maximum number of mounts that a refusal describes.
const MAX_DESCRIBED_MOUNTS: usize = 10;

/// Returns the mounted directory of the host, or of the named volume.
fn mounted_directory(volume: &VolumeSpec) -> &Path {
    Path::new(volume.host_path.as_deref().or(volume.subpath.as_deref()).unwrap_or_default())
}

/// Reports whether a new version still mounts the files of an earlier mount, where the program expects them.
fn retains(spec: &JobSpec, earlier: &VolumeSpec) -> bool {
    let name = spec.volume_name(earlier);
    spec.task.all_volumes().any(|volume| {
        Path::new(&earlier.path) == Path::new(&volume.path)
            && mounted_directory(earlier) == mounted_directory(volume)
            && spec.volume_name(volume) == name
    })
}

/// Reports whether a new mount lies within a volume that Meseta has added. The user may not know that it covers data there.
fn hides(spec: &JobSpec, old: &JobSpec, earlier: &VolumeSpec) -> bool {
    let is_automatic = earlier.is_of_image()
        || earlier.name.as_ref().is_some_and(|name| name.starts_with(VolumeSpec::ANONYMOUS_VOLUME_PREFIX));
    let is_new = |volume: &&VolumeSpec| old.task.volumes.iter().all(|other| other.path != volume.path);
    let mut added = spec.task.volumes.iter().filter(is_new);
    is_automatic
        && added.any(|volume| {
            (volume.tmpfs || volume.data_source().is_some())
                && Path::new(&volume.path).starts_with(&earlier.path)
        })
}

impl Admission<'_> {
    /// Returns the mounts with data that a job has, also if it is stopped, and that a submission lacks.
    fn lost_mounts(&self, submission: &Submission) -> Vec<&VolumeSpec> {
        let spec = &submission.spec;
        let Some(old) = self.tables.find_current(&spec.name).map(|version| &version.spec) else {
            return Vec::new();
        };
        // A batch job with a used name is another job. An unfinished update must always have a way back.
        if spec.kind() == JobKind::Batch
            || old.task.all_volumes().eq(spec.task.all_volumes())
            || self
                .tables
                .fallback(&spec.name)
                .is_some_and(|stable| stable.spec.task_fields() == spec.task_fields())
        {
            return Vec::new();
        }
        // Marathon's clients could not give their consent, and a shared workplace is the user's own directory.
        let guards_host_paths =
            submission.origin == JobOrigin::Native && self.tables.jobs[&spec.name].launched > 0;
        let is_workplace = |volume: &VolumeSpec| old.task.is_shared() && volume.host_path == old.task.cwd;
        let is_used = |volume: &VolumeSpec| match old.volume_name(volume) {
            Some(name) => self.queue.sites.volumes.named_claim(&name).is_some_and(|claim| claim.created),
            None => guards_host_paths && !is_workplace(volume),
        };
        old.task
            .all_volumes()
            .filter(|volume| is_used(volume) && (!retains(spec, volume) || hides(spec, old, volume)))
            .collect()
    }

    /// Refuses to detach the mount for a `VOLUME` of the image if the next task would bring it back.
    fn check_replacement(&self, submission: &Submission, lost: &VolumeSpec) -> Result<(), Refusal> {
        let spec = &submission.spec;
        let Some(source) = lost.data_source().filter(|_| lost.is_of_image()) else { return Ok(()) };
        if replaces_image_mount(spec, lost) || !self.next_version(submission.clone()).requires_image_volumes {
            return Ok(());
        }
        Err(Refusal::Conflict(format!(
            "nothing was changed, because the job '{}' needs a mount at {path}, where its image stores data. To run without \
             the volume '{source}', combine --detach_volume={source} with --scratch={path}, or with another mount there",
            spec.name,
            path = lost.path
        )))
    }

    /// Checks that the caller has named each volume with data that the submissions detach.
    pub(super) fn check_detachments(&self, submissions: &[Submission]) -> Result<(), Refusal> {
        let consent = &self.requester.detached_volumes;
        if consent.len() > MAX_LIST_ITEMS {
            return Err(Refusal::Invalid(format!("an update can detach at most {MAX_LIST_ITEMS} volumes")));
        }
        let mut mounts = Vec::new();
        let mut flags = BTreeSet::new();
        for submission in submissions {
            let spec = &submission.spec;
            for volume in self.lost_mounts(submission) {
                self.check_replacement(submission, volume)?;
                if let Some(source) = volume.data_source()
                    && mounts.len() < MAX_DESCRIBED_MOUNTS
                    && !consent.iter().any(|text| spec.is_source_of(volume, text))
                {
                    if retains(spec, volume) {
                        return Err(Refusal::Conflict(format!(
                            "nothing was changed, because a new mount within {} would hide data in the volume '{source}' of \
                             the job '{}'. Choose a path outside of it, or dump the data and add --detach_volume={source} \
                             together with a named volume for all of that data",
                            volume.path, spec.name
                        )));
                    }
                    mounts.push(format!(
                        "the volume '{source}' from {} of the job '{}'",
                        volume.path, spec.name
                    ));
                    flags.insert(format!("--detach_volume={source}"));
                }
            }
        }
        if mounts.is_empty() {
            return Ok(());
        }
        Err(Refusal::Conflict(format!(
            "nothing was changed, because the update would detach {}. Keep the mount, or add {} to run without that \
             data, which is not destroyed",
            mounts.join(" and "),
            Vec::from_iter(flags).join(" ")
        )))
    }
}
