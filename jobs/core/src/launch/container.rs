//! The image, the volumes and the networks of a container.

use api::job_file::{DockerSpec, JobSpec, VolumeSpec};
use protocol::container::{self, BRIDGE_NETWORK};
use protocol::wire::v1::container_info::docker_info::{self, Network};
use protocol::wire::v1::container_info::{DockerInfo, MesosInfo, Type};
use protocol::wire::v1::linux_info::IpcMode;
use protocol::wire::v1::network_info::PortMapping;
use protocol::wire::v1::tty_info::WindowSize;
use protocol::wire::v1::volume::source::{self, SandboxPath, sandbox_path};
use protocol::wire::v1::volume::{Mode, Source};
use protocol::wire::v1::{ContainerInfo, NetworkInfo, Parameter, TtyInfo, Volume};

use super::runtime::{add_to_container, host_access, megabytes, prepared_source};
use super::{Member, TaskContext, secret};

/// The image that a container requests.
struct RequestedImage {
    name: String,
    force_pull: bool,
}

pub(super) fn source_of(kind: source::Type) -> Source {
    Source { r#type: Some(kind.into()), ..Source::default() }
}

fn in_sandbox(owner: sandbox_path::Type, path: String) -> Source {
    let sandbox_path = Some(SandboxPath { r#type: Some(owner.into()), path });
    Source { sandbox_path, ..source_of(source::Type::SandboxPath) }
}

fn volumes(spec: &JobSpec, described: &[VolumeSpec], is_pod: bool, position: u32) -> Vec<Volume> {
    let mut volumes = Vec::new();
    let mut persistent = 0;
    let mut borrowed = 0;
    for volume in described.iter().filter(|volume| volume.profile.is_none()) {
        let source = if let Some(name) = &volume.secret {
            Some(Source { secret: Some(secret(name)), ..source_of(source::Type::Secret) })
        } else if let Some(name) = &volume.shared {
            let owner = if is_pod { sandbox_path::Type::Parent } else { sandbox_path::Type::Self_ };
            Some(in_sandbox(owner, format!("shared-{name}")))
        } else if let Some(path) = prepared_source(spec, volume, position) {
            Some(in_sandbox(sandbox_path::Type::Self_, path))
        } else if volume.is_per_instance() || volume.from.is_some() {
            let number = if volume.from.is_some() { &mut borrowed } else { &mut persistent };
            let path = super::sandbox_path(volume, *number);
            *number += 1;
            // The agent mounts a persistent volume in the sandbox. Only another place needs a further mount.
            if path == volume.path {
                continue;
            }
            Some(in_sandbox(sandbox_path::Type::Self_, path))
        } else {
            let tmpfs = volume.size.as_deref().map(|size| source::Tmpfs { size_mb: Some(megabytes(size)) });
            volume.tmpfs.then(|| Source { tmpfs, ..source_of(source::Type::Tmpfs) })
        };
        let mode = if volume.read_only || volume.secret.is_some() { Mode::Ro } else { Mode::Rw };
        volumes.push(Volume {
            mode: mode.into(),
            container_path: volume.path.clone(),
            host_path: volume.host_path.clone(),
            source,
            image: None,
        });
    }
    volumes
}

fn named_network(name: &str) -> NetworkInfo {
    NetworkInfo { name: Some(name.to_owned()), ..NetworkInfo::default() }
}

fn parameter(text: &str) -> Parameter {
    let (key, value) = text.split_once('=').unwrap_or((text, ""));
    Parameter { key: key.to_owned(), value: value.to_owned() }
}

pub(super) fn plain_container() -> ContainerInfo {
    ContainerInfo { r#type: Type::Mesos.into(), ..ContainerInfo::default() }
}

impl TaskContext<'_> {
    /// Returns the container of a pod's executor, whose networks and host name all members share.
    pub(super) fn pod_container(&self) -> Option<ContainerInfo> {
        let linux_info = host_access(&self.version.spec.task.runtime);
        Some(ContainerInfo { linux_info, ..self.outer_container() }).filter(|info| *info != plain_container())
    }

    fn outer_container(&self) -> ContainerInfo {
        let spec = &self.version.spec;
        let first = spec
            .task
            .network
            .iter()
            .map(|name| NetworkInfo { port_mappings: self.port_mappings(), ..named_network(name) });
        let others = spec.task.extra_networks.iter().map(|name| named_network(name));
        ContainerInfo {
            network_infos: first.chain(others).collect(),
            hostname: spec.task.hostname.clone(),
            ..plain_container()
        }
    }

    /// Returns the container of a task, unless the task needs nothing but its command.
    pub(super) fn container(&self, member: Member<'_>) -> Option<ContainerInfo> {
        let spec = &self.version.spec;
        let fields = member.fields;
        let is_pod = !spec.task.sidecars.is_empty();
        let volumes = volumes(spec, &fields.volumes, is_pod, self.task.position);
        let image = fields.image.as_deref().map(|name| self.requested_image(name));
        if let Some(docker) = &spec.task.docker {
            return Some(ContainerInfo { volumes, ..self.docker_container(docker, image?) });
        }
        let mut info = if is_pod { plain_container() } else { self.outer_container() };
        info.volumes = volumes;
        info.volumes.extend(self.file_volumes().filter(|_| member.is_own));
        add_to_container(member.runtime, &mut info);
        if spec.task.runtime.host_ipc && !member.is_own {
            // The IPC namespace of the pod is that of the host.
            info.linux_info.get_or_insert_default().set_ipc_mode(IpcMode::Private);
        }
        info.mesos = image.map(|image| self.mesos_info(image, member));
        let window_size = spec.task.session.as_ref().map(|session| WindowSize {
            rows: session.rows.unwrap_or(24).into(),
            columns: session.columns.unwrap_or(80).into(),
        });
        info.tty_info = fields.tty.then_some(TtyInfo { window_size });
        let has_limits = !fields.limits.is_empty() || member.runtime.docker_defaults;
        if is_pod && (!spec.task.share_cgroups || has_limits || member.runtime.options().needs_own_cgroups())
        {
            info.linux_info.get_or_insert_default().share_cgroups = Some(false);
        }
        (is_pod || info != plain_container()).then_some(info)
    }

    fn requested_image(&self, name: &str) -> RequestedImage {
        match self.version.digests.pinned_name(name) {
            // A digest names one build forever, so the registry need not be reachable if the agent has that
            // build.
            Some(pinned) => RequestedImage { name: pinned, force_pull: false },
            None => RequestedImage {
                name: name.to_owned(),
                force_pull: self.version.spec.task.force_pull || self.version.digests.bypasses_cache,
            },
        }
    }

    fn mesos_info(&self, requested: RequestedImage, member: Member<'_>) -> MesosInfo {
        let spec = &self.version.spec;
        let mut image = container::image(requested.name);
        image.cached = Some(!requested.force_pull);
        image.docker.get_or_insert_default().config = spec.task.pull_secret.as_deref().map(secret);
        let directory = if spec.task.works_in_upload() {
            Some(format!("{}/{}", protocol::setup::IN_SANDBOX, spec.task.cwd.as_deref().unwrap_or_default()))
        } else {
            spec.task.cwd.clone()
        };
        MesosInfo {
            image: Some(image),
            read_only: spec.task.read_only.then_some(true),
            working_dir: directory.filter(|_| member.is_own),
        }
    }

    fn docker_container(&self, docker: &DockerSpec, image: RequestedImage) -> ContainerInfo {
        let spec = &self.version.spec;
        let mut network_infos = Vec::new();
        let network = match spec.task.network.as_deref() {
            None => Network::Host,
            Some(BRIDGE_NETWORK) => Network::Bridge,
            Some("none") => Network::None,
            Some(name) => {
                network_infos.push(named_network(name));
                Network::User
            }
        };
        let mappings = if network == Network::Host { Vec::new() } else { self.port_mappings() };
        let for_docker = |PortMapping { host_port, container_port, protocol }| docker_info::PortMapping {
            host_port,
            container_port,
            protocol,
        };
        let info = DockerInfo {
            image: image.name,
            network: Some(network.into()),
            port_mappings: mappings.into_iter().map(for_docker).collect(),
            privileged: Some(docker.privileged),
            parameters: docker.parameters.iter().map(|text| parameter(text)).collect(),
            force_pull_image: Some(image.force_pull),
            volume_driver: None,
        };
        ContainerInfo {
            r#type: Type::Docker.into(),
            docker: Some(info),
            network_infos,
            hostname: spec.task.hostname.clone(),
            ..ContainerInfo::default()
        }
    }

    fn port_mappings(&self) -> Vec<PortMapping> {
        let mut mappings = Vec::new();
        for (port, host_port) in
            self.version.spec.task.ports.iter().zip(&self.task.ports).filter(|(_, number)| **number != 0)
        {
            mappings.extend(port.protocols().map(|protocol| PortMapping {
                host_port: (*host_port).into(),
                container_port: port.container_port.unwrap_or(*host_port).into(),
                protocol: Some(protocol.to_owned()),
            }));
        }
        mappings
    }
}
