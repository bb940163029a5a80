//! Finds the secrets in the fields that Meseta passes on.

use super::{WireMessage, v1};

/// A message whose fields can contain secrets.
pub trait HasSecrets: WireMessage + PartialEq {
    /// Returns all secrets, always in the same order.
    fn secrets_mut(&mut self) -> Vec<&mut v1::Secret>;

    /// Returns the secrets that become environment variables.
    fn variable_secrets_mut(&mut self) -> Vec<&mut v1::Secret> {
        Vec::new()
    }
}

impl HasSecrets for v1::TaskInfo {
    fn secrets_mut(&mut self) -> Vec<&mut v1::Secret> {
        let of_container = self.container.iter_mut().flat_map(of_container);
        of_container.chain(of_commands(&mut self.check, &mut self.health_check, &mut self.command)).collect()
    }

    fn variable_secrets_mut(&mut self) -> Vec<&mut v1::Secret> {
        of_commands(&mut self.check, &mut self.health_check, &mut self.command).collect()
    }
}

impl HasSecrets for v1::ExecutorInfo {
    fn secrets_mut(&mut self) -> Vec<&mut v1::Secret> {
        self.container.iter_mut().flat_map(of_container).collect()
    }
}

/// Returns the secrets in the commands of a task. Only tasks of a group have their own `command` in these fields.
fn of_commands<'a>(
    check: &'a mut Option<v1::CheckInfo>,
    health_check: &'a mut Option<v1::HealthCheck>,
    command: &'a mut Option<v1::CommandInfo>,
) -> impl Iterator<Item = &'a mut v1::Secret> {
    let of_check = check.iter_mut().flat_map(|check| &mut check.command).map(|probe| &mut probe.command);
    let of_health_check = health_check.iter_mut().flat_map(|check| &mut check.command);
    of_check.chain(of_health_check).chain(command).flat_map(of_command)
}

fn of_command(command: &mut v1::CommandInfo) -> impl Iterator<Item = &mut v1::Secret> {
    let variables = command.environment.iter_mut().flat_map(|environment| &mut environment.variables);
    variables.filter_map(|variable| variable.secret.as_mut())
}

/// Includes the secrets of features that are not supported: pages and logs must not contain them either.
fn of_container(container: &mut v1::ContainerInfo) -> impl Iterator<Item = &mut v1::Secret> {
    let image = container.mesos.as_mut().and_then(|mesos| mesos.image.as_mut());
    container.volumes.iter_mut().flat_map(of_volume).chain(image.and_then(of_image))
}

fn of_volume(volume: &mut v1::Volume) -> impl Iterator<Item = &mut v1::Secret> {
    let v1::Volume { source, image, .. } = volume;
    let (content, csi) = source.as_mut().map_or((None, None), |source| {
        let csi = source.csi_volume.as_mut().and_then(|volume| volume.static_provisioning.as_mut());
        (source.secret.as_mut(), csi)
    });
    let of_csi = csi.into_iter().flat_map(|volume| {
        volume.node_stage_secrets.values_mut().chain(volume.node_publish_secrets.values_mut())
    });
    content.into_iter().chain(of_csi).chain(image.as_mut().and_then(of_image))
}

/// Returns the login for the registry of an image.
fn of_image(image: &mut v1::Image) -> Option<&mut v1::Secret> {
    image.docker.as_mut()?.config.as_mut()
}
