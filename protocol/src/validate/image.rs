//! Validates the images, networks and seccomp profiles of containers.

use std::collections::BTreeSet;
use std::net::IpAddr;

use super::{Invalid, excerpt};
use crate::container::{HOST_NETWORK, NO_NETWORK, has_group, image_name};
use crate::wire::v1::container_info::{DockerInfo, Type, docker_info::Network};
use crate::wire::v1::{self, ContainerInfo};
use crate::{Command, CommandInfo};

/// Maximum number of networks of a container. Not in Mesos.
const MAX_NETWORKS: usize = 16;
/// Maximum length of a host name, in bytes. Source: Linux.
const MAX_HOSTNAME_BYTES: usize = 64;

/// Validates a command. If its container has an image, the command needs no program, and its user may be `USER:GROUP`.
pub(super) fn command(
    command: &CommandInfo,
    container: impl FnOnce() -> Option<ContainerInfo>,
) -> Result<(), Invalid> {
    let lacks_program = matches!(&command.command, Command::Argv { path, .. } if path.is_empty());
    let names_group = command.user.as_deref().is_some_and(has_group);
    if (lacks_program || names_group) && container().as_ref().and_then(image_name).is_some() {
        command_in_image(command)
    } else {
        super::command(command)
    }
}

/// Validates the command of a container with an image.
///
/// # Errors
/// If a part of the command is invalid.
pub fn command_in_image(command: &CommandInfo) -> Result<(), Invalid> {
    let mut checked = command.clone();
    if let Command::Argv { path, .. } = &mut checked.command
        && path.is_empty()
    {
        path.push_str("entrypoint");
    }
    if let Some(user) = checked.user.take() {
        user_in_image(&user)?;
    }
    super::command(&checked)
}

/// Validates a user of an image: `USER` or `USER:GROUP`, as names or numbers.
///
/// # Errors
/// No user or group can have this name.
pub fn user_in_image(user: &str) -> Result<(), Invalid> {
    user.splitn(2, ':').try_for_each(super::user)
}

pub(super) fn container(info: &ContainerInfo) -> Result<(), Invalid> {
    let mesos = info.mesos.clone().unwrap_or_default();
    info.volumes.iter().filter_map(|volume| volume.image.as_ref()).chain(&mesos.image).try_for_each(image)?;
    if mesos.image.is_none() && (mesos.read_only() || mesos.working_dir.is_some()) {
        return Err("'mesos.read_only' and 'mesos.working_dir' need 'mesos.image'".into());
    }
    if info.r#type() == Type::Docker {
        // Source: Mesos.
        docker(
            info.docker.as_ref().ok_or("DockerInfo 'docker' is not set for DOCKER typed ContainerInfo")?,
            info,
        )?;
    }
    let seccomp = info.linux_info.as_ref().and_then(|linux| linux.seccomp.as_ref());
    if seccomp.is_some_and(|seccomp| seccomp.unconfined() && seccomp.profile_name.is_some()) {
        return Err("Only one of 'seccomp.profile_name' and 'seccomp.unconfined' can be set".into());
    }
    let is_plain =
        |name: &str| name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte));
    if info
        .hostname
        .as_ref()
        .is_some_and(|name| name.is_empty() || name.len() > MAX_HOSTNAME_BYTES || !is_plain(name))
    {
        return Err(Invalid(format!(
            "'hostname' must have 1 to {MAX_HOSTNAME_BYTES} letters, digits, dots or hyphens"
        )));
    }
    networks(&info.network_infos)
}

fn image(image: &v1::Image) -> Result<(), Invalid> {
    match (image.r#type(), &image.docker) {
        (v1::image::Type::Appc, _) => Err("Images of type APPC are not supported: use DOCKER".into()),
        (_, Some(docker)) if docker.credential.is_some() => {
            Err("'docker.credential' of an image would be shown in pages: use the secret 'docker.config'"
                .into())
        }
        (_, Some(docker)) if !docker.name.is_empty() => Ok(()),
        _ => Err("An image needs 'docker.name'".into()),
    }
}

fn docker(docker: &DockerInfo, info: &ContainerInfo) -> Result<(), Invalid> {
    // Source of the sentences: Mesos.
    if docker.parameters.iter().any(|parameter| parameter.key == "name") {
        return Err("Parameter in DockerInfo must not be 'name'".into());
    }
    if !docker.port_mappings.is_empty() && matches!(docker.network(), Network::Host | Network::None) {
        return Err("Port mappings are only supported for bridge and user-defined networks".into());
    }
    let named = info.network_infos.iter().filter(|network| network.name.is_some()).count();
    if named != usize::from(docker.network() == Network::User) {
        return Err(
            "The Docker network USER needs exactly one name in 'network_infos', and the others none".into()
        );
    }
    docker
        .port_mappings
        .iter()
        .try_for_each(|one| port_mapping(one.host_port, one.container_port, one.protocol()))
}

fn networks(networks: &[v1::NetworkInfo]) -> Result<(), Invalid> {
    if networks.len() > MAX_NETWORKS {
        return Err(Invalid(format!("A container can have at most {MAX_NETWORKS} networks")));
    }
    let mut names = BTreeSet::new();
    for network in networks {
        let name = network.name.as_deref().unwrap_or(HOST_NETWORK);
        if !names.insert(name) {
            return Err(Invalid(format!("The network '{}' is named twice", excerpt(name))));
        }
        let mut addresses =
            network.ip_addresses.iter().filter_map(|address| address.ip_address.as_deref()).peekable();
        let has_more = networks.len() > 1 || addresses.peek().is_some() || !network.port_mappings.is_empty();
        if has_more && [HOST_NETWORK, NO_NETWORK].contains(&name) {
            return Err(Invalid(format!(
                "The network '{name}' allows no addresses, port mappings or other networks: use 'bridge'"
            )));
        }
        if let Some(address) = addresses.find(|address| address.parse::<IpAddr>().is_err()) {
            return Err(Invalid(format!("'{}' is not an IP address", excerpt(address))));
        }
        network
            .port_mappings
            .iter()
            .try_for_each(|one| port_mapping(one.host_port, one.container_port, one.protocol()))?;
    }
    Ok(())
}

fn port_mapping(host: u32, container: u32, protocol: &str) -> Result<(), Invalid> {
    let is_known = ["", "tcp", "udp"].iter().any(|known| known.eq_ignore_ascii_case(protocol));
    if is_known && [host, container].iter().all(|port| (1..=65_535).contains(port)) {
        Ok(())
    } else {
        Err("A port mapping needs ports from 1 to 65535, and the protocol tcp or udp".into())
    }
}

#[cfg(test)]
mod tests {
    use crate::wire::{Format, decode};

    #[test]
    fn invalid_images_and_networks_are_rejected() {
        let ports = r#""port_mappings": [{"host_port": 0, "container_port": 80}]"#;
        for (kind, fields, part) in [
            ("MESOS", r#""mesos": {"image": {"type": "DOCKER"}}"#, "needs 'docker.name'"),
            ("MESOS", r#""mesos": {"image": {"type": "APPC"}}"#, "APPC"),
            ("MESOS", r#""mesos": {"read_only": true}"#, "need 'mesos.image'"),
            ("MESOS", r#""hostname": "a\nb""#, "'hostname'"),
            ("MESOS", r#""network_infos": [{"name": "n"}, {"name": "n"}]"#, "twice"),
            ("MESOS", r#""network_infos": [{"name": "none"}, {"name": "n"}]"#, "other networks"),
            ("MESOS", &format!(r#""network_infos": [{{"name": "n", {ports}}}]"#), "from 1 to"),
            ("MESOS", r#""linux_info": {"seccomp": {"profile_name": "p", "unconfined": true}}"#, "Only one"),
            ("DOCKER", r#""volumes": []"#, "is not set"),
            ("DOCKER", &format!(r#""docker": {{"image": "i", {ports}}}"#), "only supported for bridge"),
            ("DOCKER", r#""docker": {"image": "i", "network": "USER"}"#, "exactly one name"),
        ] {
            let info = decode(Format::Json, format!(r#"{{"type": "{kind}", {fields}}}"#).as_bytes()).unwrap();
            let error = super::container(&info).expect_err(part);
            assert!(error.0.contains(part), "{error}");
        }
    }
}
