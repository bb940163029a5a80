//! The table `runtime` of a job, and the first content of its volumes.

use api::job_file::{JobId, JobSpec, RuntimeSpec, VolumeSpec, ulimit_type};
use protocol::container_options::{ContainerOptions, SeedSource, UploadTerms, VolumeSeed};
use protocol::notation::ByteSize;
use protocol::wire::v1::linux_info::IpcMode;
use protocol::wire::v1::r_limit_info::RLimit;
use protocol::wire::v1::{ContainerInfo, LinuxInfo, SeccompInfo};

use super::Member;
use crate::store::JobVersion;

/// Returns the place of a named volume in the sandbox. Each of its paths is a further mount of that place.
pub(crate) fn named_path(spec: &JobSpec, name: &JobId) -> String {
    format!(".meseta-volume-{}", spec.named_volumes().iter().take_while(|other| *other != name).count())
}

/// Returns the volume that stores all directories of a service's image, without a path.
pub(crate) fn image_volume(spec: &JobSpec) -> VolumeSpec {
    let service = spec.name.base().rsplit('/').next().unwrap_or_default();
    VolumeSpec {
        name: Some(format!("{}{service}", VolumeSpec::IMAGE_VOLUME_PREFIX)),
        ..VolumeSpec::default()
    }
}

/// Reports whether each instance gets its own directory in the named volume of a mount. The replicas of a service that
/// borrows the anonymous volume of another one share its files.
pub(crate) fn has_instance_directories(spec: &JobSpec, volume: &VolumeSpec) -> bool {
    let owner =
        volume.name.as_deref().and_then(|name| name.strip_prefix(VolumeSpec::ANONYMOUS_VOLUME_PREFIX));
    volume.is_of_image() || (volume.subpath.is_some() && owner == spec.name.base().rsplit('/').next())
}

/// Returns the source in the sandbox of a volume with `name`, `local` or `scratch`, for the task at a position.
pub(super) fn prepared_source(spec: &JobSpec, volume: &VolumeSpec, position: u32) -> Option<String> {
    if let Some(name) = spec.volume_name(volume) {
        let mut source = named_path(spec, &name);
        if has_instance_directories(spec, volume) && position > 0 {
            source += &format!("/instance-{position}");
        }
        source.extend(volume.subpath.as_deref().map(|path| format!("/{path}")));
        return Some(source);
    }
    (volume.local.is_some() || volume.scratch).then(|| volume.upload_path())
}

fn seed(version: &JobVersion, volume: &VolumeSpec, position: u32) -> Option<VolumeSeed> {
    let directory = prepared_source(&version.spec, volume, position)?;
    let source = if volume.local.is_some() {
        volume.name.is_some().then(|| SeedSource::Sandbox(volume.upload_path()))?
    } else if volume.no_copy || !volume.path.starts_with('/') {
        SeedSource::Nothing
    } else {
        SeedSource::Image(volume.path.clone())
    };
    // The runs of a schedule and the members of an application share their files on purpose.
    let is_independent = version.spec.name.parent().is_none() && version.spec.application.is_none();
    let upload = UploadTerms {
        prune: volume.prune,
        uploaded_at: version.uploaded_at,
        must_apply: version.is_finite() && is_independent,
    };
    Some(VolumeSeed { directory, source, upload })
}

/// Returns the options of a job's container.
pub(super) fn options(version: &JobVersion, member: Member<'_>, position: u32) -> ContainerOptions {
    let mut options = member.runtime.options();
    if member.fields.image.is_some() {
        options.seeds =
            member.fields.volumes.iter().filter_map(|volume| seed(version, volume, position)).collect();
        // A directory is no longer empty once it has a subdirectory.
        options.seeds.sort_by(|one, other| one.directory.cmp(&other.directory));
    }
    options
}

/// Rounds a size up to whole megabytes. For a tmpfs, zero would mean no limit.
pub(super) fn megabytes(size: &ByteSize) -> u32 {
    u32::try_from(size.bytes().div_ceil(1 << 20)).unwrap_or(u32::MAX).max(1)
}

/// Applies the settings for which Mesos has fields.
pub(super) fn add_to_container(runtime: &RuntimeSpec, info: &mut ContainerInfo) {
    for (name, bounds) in &runtime.ulimits {
        let r#type = ulimit_type(name).map(Into::into);
        let limit = RLimit { r#type, soft: Some(bounds.soft), hard: Some(bounds.hard) };
        info.rlimit_info.get_or_insert_default().rlimits.push(limit);
    }
    info.linux_info = host_access(runtime);
    if let Some(size) = runtime.shm_size.as_deref() {
        info.linux_info.get_or_insert_default().shm_size = Some(megabytes(size));
    }
}

/// Returns the settings that a nested container can have only if its pod has them too.
pub(super) fn host_access(runtime: &RuntimeSpec) -> Option<LinuxInfo> {
    let is_unconfined = runtime.unconfined || runtime.privileged;
    let linux = LinuxInfo {
        share_pid_namespace: runtime.host_pid.then_some(true),
        ipc_mode: runtime.host_ipc.then_some(IpcMode::ShareParent.into()),
        seccomp: is_unconfined.then_some(SeccompInfo { unconfined: Some(true), profile_name: None }),
        ..LinuxInfo::default()
    };
    (linux != LinuxInfo::default()).then_some(linux)
}
