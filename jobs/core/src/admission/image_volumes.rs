//! Gives a service a volume for the directories that its image declares with `VOLUME`, as Docker does.
//!
//! ```text
//!   first task ──► its agent pulls the image, and refuses to start it ──► new version with the mounts ──► next task
//! ```
//!
//! The scheduler must know the volumes of a job before it chooses an agent, but only agents can read images. The refused
//! task has never run, so nothing is written outside of the volume. Later submissions retain the mounts.

use std::path::Path;

use access::{Action, ActionKind, decide};
use api::job_file::{JobKind, JobSpec, Rule, UpdatePolicy, VolumeSpec, Workload, volume_word};
use protocol::container::ResolvedImage;
use protocol::container_options::data_directory;

use super::{Admission, AdmittedVersions, Submission};
use crate::answers::Refusal;
use crate::launch::image_volume;
use crate::store::{JobOrigin, JobVersion};

/// The `VOLUME` of PostgreSQL up to its version 17. Later versions declare the parent.
const POSTGRES_VOLUME: &str = "/var/lib/postgresql/data";
const POSTGRES_HOME: &str = "/var/lib/postgresql";

/// Returns the mount for a directory of the image. Its name and its subpath identify the data of users.
fn image_mount(spec: &JobSpec, directory: &str) -> VolumeSpec {
    // Existing volumes of services outside of Compose have their database below the parent.
    let is_postgres = directory == POSTGRES_VOLUME && !spec.task.runtime.docker_defaults;
    let path = if is_postgres { POSTGRES_HOME } else { directory };
    VolumeSpec { path: path.to_owned(), subpath: Some(volume_word(path)), ..image_volume(spec) }
}

/// Reports whether a job has a mount that takes the place of an earlier one for its image.
pub(super) fn replaces_image_mount(spec: &JobSpec, earlier: &VolumeSpec) -> bool {
    let directory = if earlier.path == POSTGRES_HOME { POSTGRES_VOLUME } else { &earlier.path };
    spec.task.volumes.iter().any(|volume| Path::new(directory).starts_with(&volume.path))
}

/// Adds a mount, unless another one contains its path. Returns whether it has added the mount.
fn add_mount(volumes: &mut Vec<VolumeSpec>, mount: VolumeSpec) -> bool {
    if volumes.iter().any(|other| Path::new(&mount.path).starts_with(&other.path)) {
        return false;
    }
    // A directory is mounted before those within it.
    let position = volumes.iter().position(|other| other.path > mount.path).unwrap_or(volumes.len());
    volumes.insert(position, mount);
    true
}

impl Submission {
    /// Reports whether the data in a `VOLUME` must outlive the job's tasks. Marathon's clients and the containers of a
    /// Docker daemon cannot have named volumes.
    pub(super) fn keeps_image_volumes(&self) -> bool {
        let task = &self.spec.task;
        self.spec.kind() == JobKind::Service
            && self.origin == JobOrigin::Native
            && task.images().next().is_some()
            && task.docker.is_none()
    }
}

/// Removes the surge that Compose has implied for a service. It has no effect beside any other volume either.
pub(crate) fn remove_implied_surge(spec: &mut JobSpec) {
    if let Workload::Service(service) = &mut spec.workload
        && spec.task.runtime.docker_defaults
    {
        service.update.max_surge = UpdatePolicy::default().max_surge;
    }
}

impl Admission<'_> {
    /// Adds the mounts that a job has got for its image, except those that the caller detaches. Returns whether it has added any.
    pub fn retain_image_mounts(&self, submission: &mut Submission) -> bool {
        let stored = self.tables.find_current(&submission.spec.name);
        let Some(old) = stored.filter(|_| submission.keeps_image_volumes()) else { return false };
        let mut has_added = false;
        for mount in old.spec.task.volumes.iter().filter(|mount| mount.is_of_image()) {
            if !self.requester.detached_volumes.iter().any(|text| old.spec.is_source_of(mount, text)) {
                has_added |= add_mount(&mut submission.spec.task.volumes, mount.clone());
            }
        }
        if has_added {
            remove_implied_surge(&mut submission.spec);
        }
        has_added
    }

    /// Returns the version that also mounts the directories which an agent has reported.
    ///
    /// # Errors
    /// The image is that of a sidecar, the job's other settings exclude a named volume, or its submitter may not create one.
    pub(crate) fn with_image_mounts(
        &self,
        current: &JobVersion,
        image: &ResolvedImage,
    ) -> Result<AdmittedVersions, Refusal> {
        let task = &current.spec.task;
        let is_reported = |name: &String| {
            *name == image.name
                || current.digests.pinned_name(name).is_some_and(|pinned| pinned == image.name)
        };
        if !task.image.as_ref().is_some_and(is_reported)
            && let Some(sidecar) =
                task.sidecars.iter().find(|sidecar| sidecar.image.as_ref().is_some_and(is_reported))
        {
            return Err(Refusal::Conflict(format!("that is the image of the sidecar '{}'", sidecar.name)));
        }
        let mut submission = Submission::from(current);
        let mut paths = Vec::new();
        for directory in image.unmounted_volumes.iter().filter_map(|declared| data_directory(declared)) {
            let mount = image_mount(&current.spec, &directory);
            self.check_creator(current, &mount)?;
            if add_mount(&mut submission.spec.task.volumes, mount) {
                paths.push(directory);
            }
        }
        if paths.is_empty() {
            return Err(Refusal::Conflict("the job has a mount there already".to_owned()));
        }
        remove_implied_surge(&mut submission.spec);
        let spec = &submission.spec;
        // Later updates build on this description, so it must pass as a file.
        spec.to_file().validate_new()?;
        let mut rules = spec.placement.constraints.iter().map(|constraint| &constraint.rule);
        if spec.size() > 1 && rules.any(|rule| matches!(rule, Rule::MaxPer(_) | Rule::GroupBy(_))) {
            return Err(Refusal::Conflict(
                "its constraints spread the instances over several hosts".to_owned(),
            ));
        }
        let next = self.next_versions(vec![submission])?.remove(0);
        self.check_volume_rights(&next)?;
        let note = format!("mounted a volume for {:.200} of its image", paths.join(" and "));
        self.admit(vec![JobVersion { digests: current.digests.clone(), ..next }.with_new_tasks(&note)])
    }

    /// Demands the rights that the submitter would need for a file with a named volume.
    fn check_volume_rights(&self, version: &JobVersion) -> Result<(), Refusal> {
        let subject = version.subject();
        let role = version.spec.role();
        let team = version.spec.name.team();
        for kind in [ActionKind::ReserveResources, ActionKind::CreateVolume] {
            let decision = decide(self.policy, &subject, &Action::on(kind, role.as_str()).in_team(&team));
            if !decision.allowed {
                return Err(Refusal::Forbidden(decision.rejection(&subject)));
            }
        }
        Ok(())
    }

    /// Without teams, the volume of a removed job with the same name may belong to another person.
    fn check_creator(&self, version: &JobVersion, mount: &VolumeSpec) -> Result<(), Refusal> {
        let Some(name) = version.spec.volume_name(mount) else { return Ok(()) };
        let claim = self.queue.sites.volumes.named_claim(&name);
        let is_foreign = claim.is_some_and(|claim| claim.reserver.principal != version.principal);
        if is_foreign && version.principal.is_some() && !self.policy.separates_teams() {
            return Err(Refusal::Forbidden(format!("another user has created the volume '{name}'")));
        }
        Ok(())
    }
}
