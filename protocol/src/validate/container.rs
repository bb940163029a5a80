//! Validates the containers of tasks and executors. Containers that Mesos rejects are invalid, and those that use
//! features which Meseta lacks are unsupported. Agents decide whether they can isolate a valid container.

use super::{Invalid, excerpt, invalid};
use crate::wire::v1::{self, volume::source};

/// Maximum length of a path of a volume, in bytes. Source: `PATH_MAX` of Linux.
const MAX_VOLUME_PATH_BYTES: usize = 4096;
/// Maximum depth of a path of a volume. The agent resolves each level as root. Not in Mesos.
const MAX_VOLUME_PATH_LEVELS: usize = 32;

/// Validates the container of a task or executor, which `owner` names in errors. A container of type MESOS without
/// further fields is always valid.
pub(super) fn container(owner: &str, info: &v1::ContainerInfo) -> Result<(), Invalid> {
    let invalid_container =
        |error: String| invalid(format!("The container of the {owner} is invalid: {error}"));
    if let Err(error) = info.volumes.iter().try_for_each(volume) {
        return invalid_container(format!("Invalid volume: {error}"));
    }
    if let Err(error) = super::image::container(info) {
        return invalid_container(error.0);
    }
    let limits = info.rlimit_info.as_ref().map(|info| info.rlimits.as_slice()).unwrap_or_default();
    if let Err(error) = limits.iter().try_for_each(limit) {
        return invalid_container(format!("Invalid limit: {error}"));
    }
    let linux = info.linux_info.clone().unwrap_or_default();
    if linux.capability_info.is_some() && linux.effective_capabilities.is_some() {
        return invalid_container(
            "Only one of 'capability_info' and 'effective_capabilities' can be set".to_owned(),
        );
    }
    match unsupported(info) {
        Some(error) => invalid(format!("The container of the {owner} is not supported yet: {error}")),
        None => Ok(()),
    }
}

/// Returns an error for the first unsupported feature.
fn unsupported(info: &v1::ContainerInfo) -> Option<String> {
    let has_docker_terminal = info.tty_info.is_some() && info.r#type() == v1::container_info::Type::Docker;
    has_docker_terminal
        .then(|| "it is of type DOCKER and has a terminal: leave 'tty_info' out, or use MESOS".to_owned())
}

/// Validates a volume with the messages of Mesos.
fn volume(volume: &v1::Volume) -> Result<(), Invalid> {
    if volume.container_path.is_empty() || volume.container_path.contains('\0') {
        return Err(Invalid("'container_path' must be a path".to_owned()));
    }
    let in_sandbox = volume.source.iter().flat_map(|source| &source.sandbox_path).map(|one| &one.path);
    let on_host = volume.source.iter().flat_map(|source| &source.host_path).map(|one| &one.path);
    let mut paths = in_sandbox.chain(on_host).chain(&volume.host_path).chain([&volume.container_path]);
    paths.try_for_each(|path| volume_path(path))?;
    let sources = [volume.host_path.is_some(), volume.image.is_some(), volume.source.is_some()];
    if sources.iter().filter(|is_set| **is_set).count() != 1 {
        return Err(Invalid("Only one of them should be set: 'host_path', 'image' and 'source'".to_owned()));
    }
    let Some(source_info) = &volume.source else { return Ok(()) };
    let (is_set, missing) = match source_info.r#type() {
        source::Type::HostPath => {
            (source_info.host_path.is_some(), "HostPath is not set for HOST_PATH volume")
        }
        source::Type::SandboxPath => {
            (source_info.sandbox_path.is_some(), "SandboxPath is not set for SANDBOX_PATH volume")
        }
        source::Type::DockerVolume => {
            (source_info.docker_volume.is_some(), "DockerVolume is not set for DOCKER_VOLUME volume")
        }
        source::Type::Secret => (source_info.secret.is_some(), "Secret is not set for SECRET volume"),
        source::Type::CsiVolume => {
            (source_info.csi_volume.is_some(), "CSIVolume is not set for CSI_VOLUME volume")
        }
        source::Type::Tmpfs => return Ok(()),
        source::Type::Unknown => (false, "'source.type' is unknown"),
    };
    if !is_set {
        return Err(Invalid(missing.to_owned()));
    }
    if source_info.sandbox_path.is_some() && source_info.r#type() != source::Type::SandboxPath {
        return Err(Invalid("'sandbox_path' needs the type SANDBOX_PATH".to_owned()));
    }
    match source_info.sandbox_path.as_ref().map(|sandbox| sandbox.path.as_str()) {
        Some(path) if path.starts_with('/') || path.split('/').any(|part| part == "..") => {
            Err(Invalid(format!("The path '{}' must be one within the sandbox, without '..'", excerpt(path))))
        }
        _ => Ok(()),
    }
}

/// Checks a path in a disk resource: the root of the disk, or the place of a persistent volume.
///
/// # Errors
/// Fails if the path is empty, too long or too deep, or has control characters. `subject` names it in the message.
pub fn disk_path(subject: &str, path: &str) -> Result<(), Invalid> {
    if path.is_empty() || path.contains(char::is_control) {
        return invalid(format!("{subject} must be a path without control characters"));
    }
    volume_path(path)
}

/// Checks the size of a path that the agent resolves or creates for a volume.
fn volume_path(path: &str) -> Result<(), Invalid> {
    if path.len() > MAX_VOLUME_PATH_BYTES || path.matches('/').count() > MAX_VOLUME_PATH_LEVELS {
        return invalid(format!(
            "The path '{}' has more than {MAX_VOLUME_PATH_BYTES} bytes or {MAX_VOLUME_PATH_LEVELS} levels",
            excerpt(path)
        ));
    }
    Ok(())
}

/// Validates an rlimit: both bounds or none must be set, and the soft bound must not exceed the hard one.
fn limit(rlimit: &v1::r_limit_info::RLimit) -> Result<(), Invalid> {
    let kind = rlimit.r#type();
    if kind == v1::r_limit_info::r_limit::Type::Unknown {
        return Err(Invalid("its type is unknown".to_owned()));
    }
    match (rlimit.soft, rlimit.hard) {
        (None, None) => Ok(()),
        (Some(soft), Some(hard)) if soft <= hard => Ok(()),
        (Some(_), Some(_)) => {
            Err(Invalid(format!("the soft bound of {} is above the hard one", kind.as_str_name())))
        }
        _ => Err(Invalid(format!("'soft' and 'hard' of {} must be set together", kind.as_str_name()))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::{Format, decode};

    #[track_caller]
    fn error_for(fields: &str) -> Option<String> {
        let json = format!(r#"{{"type": "MESOS", {fields}}}"#);
        let info = decode(Format::Json, json.as_bytes()).unwrap_or_else(|error| panic!("{json}: {error}"));
        container("task", &info).err().map(|error| error.0)
    }

    fn volume(fields: &str) -> String {
        format!(r#""volumes": [{{"container_path": "a", "mode": "RW"{fields}}}]"#)
    }

    fn source(fields: &str) -> String {
        volume(&format!(r#", "source": {{{fields}}}"#))
    }

    #[test]
    fn deep_path_of_a_volume_is_rejected() {
        let shared = |levels: usize| {
            let path = format!(r#""sandbox_path": {{"type": "PARENT", "path": "{}a"}}"#, "a/".repeat(levels));
            error_for(&source(&format!(r#""type": "SANDBOX_PATH", {path}"#)))
        };
        assert_eq!(shared(MAX_VOLUME_PATH_LEVELS), None);
        assert!(shared(MAX_VOLUME_PATH_LEVELS + 1).unwrap().contains("32 levels"));
        let on_host = volume(&format!(r#", "host_path": "{}""#, "a/".repeat(100)));
        assert!(error_for(&on_host).unwrap().contains("32 levels"));
    }

    #[test]
    fn volume_of_another_type_cannot_name_the_root_of_its_parent() {
        let paths = r#""host_path": {"path": "x"}, "sandbox_path": {"type": "PARENT", "path": "/"}"#;
        let error = error_for(&source(&format!(r#""type": "HOST_PATH", {paths}"#))).unwrap();
        assert!(error.contains("needs the type SANDBOX_PATH"), "{error}");
    }

    #[test]
    fn invalid_containers_are_rejected() {
        let one = "Only one of them should be set: 'host_path', 'image' and 'source'";
        for (fields, error) in [
            (volume(""), format!("Invalid volume: {one}")),
            (
                volume(r#", "host_path": "/x", "source": {"type": "HOST_PATH"}"#),
                format!("Invalid volume: {one}"),
            ),
            (source(""), "Invalid volume: 'source.type' is unknown".to_owned()),
            (
                source(r#""type": "HOST_PATH""#),
                "Invalid volume: HostPath is not set for HOST_PATH volume".into(),
            ),
            (
                source(r#""type": "SANDBOX_PATH""#),
                "Invalid volume: SandboxPath is not set for SANDBOX_PATH volume".into(),
            ),
            (source(r#""type": "SECRET""#), "Invalid volume: Secret is not set for SECRET volume".into()),
            (
                source(r#""type": "SANDBOX_PATH", "sandbox_path": {"path": "a/../../b"}"#),
                "Invalid volume: The path 'a/../../b' must be one within the sandbox, without '..'".into(),
            ),
            (
                r#""volumes": [{"container_path": "", "mode": "RO", "host_path": "/x"}]"#.to_owned(),
                "Invalid volume: 'container_path' must be a path".into(),
            ),
            (r#""rlimit_info": {"rlimits": [{}]}"#.to_owned(), "Invalid limit: its type is unknown".into()),
            (
                r#""rlimit_info": {"rlimits": [{"type": "RLMT_NOFILE", "soft": 1}]}"#.to_owned(),
                "Invalid limit: 'soft' and 'hard' of RLMT_NOFILE must be set together".into(),
            ),
            (
                r#""rlimit_info": {"rlimits": [{"type": "RLMT_CORE", "soft": 2, "hard": 1}]}"#.to_owned(),
                "Invalid limit: the soft bound of RLMT_CORE is above the hard one".into(),
            ),
            (
                r#""linux_info": {"capability_info": {}, "effective_capabilities": {}}"#.to_owned(),
                "Only one of 'capability_info' and 'effective_capabilities' can be set".into(),
            ),
        ] {
            assert_eq!(
                error_for(&fields),
                Some(format!("The container of the task is invalid: {error}")),
                "{fields}"
            );
        }
    }

    #[test]
    fn volume_can_propagate_mounts() {
        let host = r#""type": "HOST_PATH", "host_path": {"path": "/x", "mount_propagation": {"mode": "BIDIRECTIONAL"}}"#;
        assert_eq!(error_for(&source(host)), None);
    }

    #[test]
    fn supported_containers_are_accepted() {
        for fields in [
            volume(r#", "host_path": "/x""#),
            volume(r#", "host_path": "relative""#),
            source(r#""type": "HOST_PATH", "host_path": {"path": "/x"}"#),
            source(r#""type": "SANDBOX_PATH", "sandbox_path": {"type": "SELF", "path": "a/b"}"#),
            source(r#""type": "SANDBOX_PATH", "sandbox_path": {"path": "a"}"#),
            r#""rlimit_info": {"rlimits": [{"type": "RLMT_NOFILE", "soft": 1, "hard": 2}, {"type": "RLMT_CPU"}]}"#.to_owned(),
            r#""linux_info": {"effective_capabilities": {"capabilities": ["CHOWN"]}, "bounding_capabilities": {}}"#.to_owned(),
            r#""linux_info": {"share_pid_namespace": false, "ipc_mode": "PRIVATE", "shm_size": 64}"#.to_owned(),
            r#""network_infos": [{}]"#.to_owned(),
        ] {
            assert_eq!(error_for(&fields), None, "{fields}");
        }
    }
}
