//! Marks the volumes that a Compose file shares between containers. Docker needs no such mark.

use std::collections::BTreeSet;

use api::job_file::{JobFile, JobKind, JobSpec, VolumeSpec};

/// Sets `multi_writer` on each mount whose files are also written by a replica or by another job of the file.
pub(crate) fn mark_shared_volumes(jobs: &mut [JobFile]) {
    let specs: Vec<JobSpec> = jobs.iter().map(JobFile::draft).collect();
    for (job, spec) in jobs.iter_mut().zip(&specs) {
        // One mark per pair suffices. A database thus retains its protection beside a job that prepares its files.
        let is_partner = |other: &&JobSpec| {
            other.name != spec.name && (spec.kind() != JobKind::Service || other.kind() == JobKind::Service)
        };
        for mount in
            job.volumes.iter_mut().filter(|mount| mount.writes_named_volume() && !mount.is_of_image())
        {
            let Some(name) = spec.volume_name(mount) else { continue };
            let has_partner = specs
                .iter()
                .filter(is_partner)
                .any(|other| other.writing_mounts(&name, mount).next().is_some());
            // Each replica has its own directory in the anonymous volume of its service.
            let owner =
                mount.name.as_deref().and_then(|name| name.strip_prefix(VolumeSpec::ANONYMOUS_VOLUME_PREFIX));
            let is_divided = mount.subpath.is_some() && owner == spec.name.base().rsplit('/').next();
            mount.multi_writer |= has_partner || (spec.parallel_tasks() > 1 && !is_divided);
        }
    }
}

/// Lets the readers of a mounted directory apply deletions exactly if a writer does. Only the writers' mounts show whether
/// the directory contains source code or data.
pub(crate) fn align_readers(jobs: &mut [JobFile]) {
    let writers = jobs.iter().flat_map(|job| &job.volumes).filter(|mount| !mount.read_only);
    let pruned: BTreeSet<String> =
        writers.filter(|mount| mount.prune).filter_map(|mount| mount.name.clone()).collect();
    let mounts = jobs.iter_mut().flat_map(|job| &mut job.volumes);
    for reader in mounts.filter(|mount| mount.read_only && mount.is_filled_by_upload()) {
        if let Some(name) = reader.name.as_deref().filter(|name| crate::service::is_directory_volume(name)) {
            reader.prune = pruned.contains(name);
        }
    }
}
