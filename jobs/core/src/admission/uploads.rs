//! Orders the uploads that jobs merge into their named volumes.
//!
//! Each version has the time at which its job has got its files, and an agent never applies files that are older than
//! those in the volume. A crash, a restart or a scheduled run thus cannot revert the files of a newer job.

use api::job_file::{JobKind, JobSpec, VolumeSpec};
use protocol::UnixTime;

use super::Admission;
use super::submissions::Submission;
use crate::store::JobVersion;

fn uploads(spec: &JobSpec) -> impl Iterator<Item = &VolumeSpec> {
    spec.task.all_volumes().filter(|volume| volume.is_filled_by_upload())
}

fn is_same_upload(one: &VolumeSpec, other: &VolumeSpec) -> bool {
    one.name == other.name && one.subpath == other.subpath && one.upload == other.upload
}

fn have_same_uploads(one: &JobSpec, other: &JobSpec) -> bool {
    uploads(one).count() == uploads(other).count()
        && uploads(one).zip(uploads(other)).all(|(one, other)| is_same_upload(one, other))
}

impl Admission<'_> {
    /// Returns [`JobVersion::uploaded_at`] for a submission.
    pub(super) fn upload_time(&self, submission: &Submission) -> UnixTime {
        let spec = &submission.spec;
        if uploads(spec).next().is_none() {
            return UnixTime::default();
        }
        let now = UnixTime(self.version_time().as_nanos());
        let of_parent = || self.tables.find_current(&spec.name.parent()?);
        let Some(previous) = self.tables.find_current(&spec.name).or_else(of_parent) else { return now };
        if have_same_uploads(&previous.spec, spec) {
            let continues = submission.is_derived || self.tables.is_active(&spec.name);
            return if continues { previous.uploaded_at } else { now };
        }
        // A rollback brings back the earlier files only once no other service needs the present ones.
        if submission.is_derived && self.has_service_on_uploads_of(previous, spec) {
            return UnixTime::default();
        }
        now.max(UnixTime(previous.uploaded_at.0 + 1))
    }

    /// Reports whether another service has put the uploads of a version, or later ones, into the same volume.
    fn has_service_on_uploads_of(&self, version: &JobVersion, restored: &JobSpec) -> bool {
        let spec = &version.spec;
        uploads(spec).any(|own| {
            let Some(name) = spec.volume_name(own) else { return false };
            let is_reverted = !uploads(restored).any(|earlier| is_same_upload(earlier, own));
            let needs_files = |other: &JobVersion, mount: &VolumeSpec| {
                // A repeated attempt gives the same files a later time than they have in the other services. Their hashes
                // differ if the jobs have different mount points.
                let has_same_files =
                    mount.upload == own.upload || self.has_uploaded(spec, own, other.uploaded_at);
                other.uploaded_at >= version.uploaded_at || (is_reverted && has_same_files)
            };
            let users = self.queue.sites.volumes.volume_users(&name);
            users
                .iter()
                .filter(|job| **job != spec.name)
                .filter_map(|job| self.tables.active_version(job))
                .filter(|other| other.spec.kind() == JobKind::Service)
                .any(|other| {
                    other.spec.mounts_of(&name).any(|mount| {
                        mount.local.is_some() && mount.subpath == own.subpath && needs_files(other, mount)
                    })
                })
        })
    }

    /// Reports whether a version of a job has got the files of a mount at a certain time.
    fn has_uploaded(&self, spec: &JobSpec, mount: &VolumeSpec, time: UnixTime) -> bool {
        time != UnixTime::default()
            && self.tables.versions.of(&spec.name).any(|(_, version)| {
                version.uploaded_at == time
                    && uploads(&version.spec).any(|other| is_same_upload(other, mount))
            })
    }
}
