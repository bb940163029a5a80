//! Combines the provisioner's part of a container with the plan of the isolators.

use std::path::Path;

use protocol::container::{ImageCommand, ProxyRequest, TaskRuntime};
use protocol::container_options::DEFAULT_CAPABILITIES;
use protocol::wire::v1::capability_info::Capability;
use protocol::wire::v1::linux_info::IpcMode;
use protocol::{Command, ContainerId};

use super::admit::{Provision, host_user};
use super::docker::description::DockerContainer;
use super::error::ProvisionError;
use super::options::agent_endpoint;
use super::state::Provisioner;
use crate::host::context::During;
use crate::host::{files, rootless};
use crate::plan::layout::NAME_FILES;
use crate::plan::{
    Capabilities, DeviceFile, DeviceRule, ENUM_OFFSET, LaunchPlan, LaunchSpec, Mount, SeccompProfile,
    hierarchy, outlives_agent,
};

/// Returns whether the container has a built-in executor that continues without its agent.
fn can_await_agent(launch: &LaunchSpec) -> bool {
    launch.command.is_none() && launch.pipe.is_some() && outlives_agent(&launch.environment)
}

impl Provisioner {
    /// Completes a launch specification that has the plan of the isolators. May block.
    pub(crate) fn finish(
        &self,
        mut provision: Provision,
        launch: &mut LaunchSpec,
    ) -> Result<(), ProvisionError> {
        let own = std::mem::take(&mut provision.plan);
        let plan = &mut launch.plan;
        let has_image = own.root.is_some() || provision.docker.is_some();
        // Programs with the set-user-ID bit trust the files that a volume or an image replaces.
        let replaces_files =
            has_image || own.mounts.iter().any(|mount| !mount.target.starts_with(&launch.sandbox));
        plan.no_new_privileges |=
            own.root.is_some() || (replaces_files && host_user(launch.user.as_deref())?.is_some());
        // A volume of the framework hides a file of the agent at the same path.
        if has_image {
            plan.mounts.splice(..0, own.mounts);
        } else {
            plan.mounts.extend(own.mounts);
        }
        plan.network = own.network;
        plan.hostname = own.hostname;
        plan.overlays = own.overlays;
        plan.root = own.root;
        plan.confinement = own.confinement;
        plan.image_edits.account.clone_from(&own.image_edits.account);
        launch.environment.extend(own.environment);
        if has_image {
            plan.namespaces.pid = own.namespaces.pid;
            self.move_into_image(launch);
        }
        match provision.docker.take() {
            Some(container) => self.run_in_docker(container, &provision, launch)?,
            None if has_image => {
                run_in_image(&provision, launch)?;
                self.apply_options(&provision, &mut launch.plan)?;
                self.apply_docker_defaults(&provision, launch)?;
            }
            None => {}
        }
        if let Some(runtime) = &self.settings().oci_runtime {
            use_runtime(&mut launch.plan, runtime)?;
        }
        if can_await_agent(launch) && (has_image || launch.plan.network.is_some()) {
            launch.plan.listener = Some(self.directory(&provision.container_id));
        }
        Ok(())
    }

    /// Lets any built-in executor wait on a socket for a restarted agent, if the host may lose the agent's address. May block.
    pub(crate) fn add_listener(
        &self,
        container_id: &ContainerId,
        launch: &mut LaunchSpec,
    ) -> Result<(), ProvisionError> {
        let may_move = agent_endpoint(&launch.environment).is_some_and(|agent| !agent.ip().is_loopback());
        if may_move && can_await_agent(launch) && launch.plan.listener.is_none() {
            let directory = self.directory(container_id);
            self.containers().entry(container_id.clone()).or_default();
            files::create_private(&directory).during("cannot record the container")?;
            launch.plan.listener = Some(directory);
        }
        Ok(())
    }

    /// Mounts the sandbox in the image, with the volumes in it, and adds the devices of all containers.
    #[expect(clippy::disallowed_methods, reason = "only checks that a path exists, and opens nothing")]
    fn move_into_image(&self, LaunchSpec { plan, sandbox, .. }: &mut LaunchSpec) {
        plan.mounts.push(Mount {
            source: Some(sandbox.clone()),
            target: sandbox.clone(),
            options: "nosuid,nodev".into(),
            ..Mount::default()
        });
        for mount in &mut plan.mounts {
            if let Ok(rest) = mount.target.strip_prefix(&sandbox) {
                mount.target = self.settings().sandbox_directory.iter().chain(rest).collect();
            }
        }
        let has_mount = |plan: &LaunchPlan, path: &Path| plan.mounts.iter().any(|mount| mount.target == path);
        // Such a volume hides the copies in the top layer.
        if plan.root.is_some() && has_mount(plan, Path::new("/etc")) {
            for target in NAME_FILES.map(|name| Path::new("/etc").join(name)) {
                if target.is_file() && !has_mount(plan, &target) {
                    let source = Some(target.clone());
                    plan.mounts.push(Mount { source, target, read_only: true, ..Mount::default() });
                }
            }
        }
        plan.mounts.sort_by_key(|mount| mount.target.components().count());
        plan.devices.extend(self.config.isolation.cgroups.allowed_devices.iter().filter_map(device_file));
    }

    /// Moves the plan to the Docker container, and leaves an executor that runs as root on the host.
    fn run_in_docker(
        &self,
        container: DockerContainer,
        provision: &Provision,
        launch: &mut LaunchSpec,
    ) -> Result<(), ProvisionError> {
        launch.plan.resolve_sandbox_sources(&launch.sandbox, &self.settings().sandbox_directory)?;
        let container = container.finish(&provision.info, &launch.plan, &self.settings().networks.dns)?;
        launch.plan =
            LaunchPlan { cgroups: std::mem::take(&mut launch.plan.cgroups), ..LaunchPlan::default() };
        if let Some(user) = host_user(launch.user.take().as_deref())? {
            user.chown_directory(&launch.sandbox).during("cannot change the owner of the sandbox")?;
        }
        launch.environment.retain(|(_, value)| Path::new(value) != launch.sandbox);
        let launcher = self.config.launcher.iter().map(|part| part.to_string_lossy().into_owned());
        let proxy: Vec<String> = launcher.chain(["docker".to_owned()]).collect();
        let Some(command) = launch.command.take() else {
            launch.task_runtime = TaskRuntime::Docker {
                proxy,
                container,
                files: Default::default(),
                health_check: Box::default(),
            };
            return Ok(());
        };
        launch.command = Some(Command::Argv { path: proxy[0].clone(), arguments: proxy });
        let environment = std::mem::take(&mut launch.environment);
        let request = ProxyRequest { container, joins: false, command, environment };
        let request = serde_json::to_string(&request).during("cannot encode the request for the proxy")?;
        launch.environment.push((ProxyRequest::VARIABLE.to_owned(), request));
        Ok(())
    }
}

fn run_in_image(provision: &Provision, launch: &mut LaunchSpec) -> Result<(), ProvisionError> {
    let plan = &mut launch.plan;
    // Programs with the file capability NET_RAW only start if it is in the bounding set. In a user namespace it has no effect.
    let has_namespace = plan.confinement.user_namespace.is_some() || rootless::is_active();
    let harmless = has_namespace.then_some(Capability::NetRaw);
    let bounding = DEFAULT_CAPABILITIES
        .into_iter()
        .chain(harmless)
        .map(|one| (one as i32 - ENUM_OFFSET) as u8)
        .collect();
    plan.capabilities.get_or_insert(Capabilities { effective: None, bounding });
    if !plan.namespaces.ipc {
        plan.namespaces.ipc =
            provision.info.linux_info.as_ref().is_none_or(|linux| linux.ipc_mode() != IpcMode::ShareParent);
        let source = Some("/dev/shm".into());
        let kind = plan.namespaces.ipc.then(|| "tmpfs".into());
        plan.mounts.insert(
            0,
            Mount {
                source,
                target: "/dev/shm".into(),
                kind,
                options: "nosuid,nodev".into(),
                ..Mount::default()
            },
        );
    }
    for (cgroup, hierarchy) in plan.cgroups.iter().filter_map(|cgroup| Some((cgroup, hierarchy(cgroup)?))) {
        let source = Some(cgroup.clone());
        let target = hierarchy.to_owned();
        plan.mounts.push(Mount { source, target, read_only: true, ..Mount::default() });
    }
    let [entrypoint, cmd] = [&provision.defaults.entrypoint, &provision.defaults.cmd]
        .map(|words| words.clone().unwrap_or_default());
    let stop_signal = provision.defaults.stop_signal().map(|signal| signal as i32);
    let health_check = Box::new(provision.defaults.health_check().unwrap_or_default());
    let image =
        ImageCommand { entrypoint, cmd, docker: provision.follows_docker(), stop_signal, health_check };
    match &mut launch.command {
        Some(command) => {
            *command = image.resolve(command).map_err(|invalid| ProvisionError::NoProgram(invalid.0))?
        }
        None => launch.task_runtime = TaskRuntime::Image(image),
    }
    Ok(())
}

/// Plans that an OCI runtime runs the image of a container, if it has one.
fn use_runtime(plan: &mut LaunchPlan, runtime: &Path) -> Result<(), ProvisionError> {
    let Some(root) = &mut plan.root else { return Ok(()) };
    let unsupported = if plan.confinement.user_namespace.is_none() {
        "containers without a user namespace"
    } else if !plan.namespaces.pid {
        "a shared PID namespace"
    } else if plan.tuning.owns_network || !plan.tuning.sysctls.is_empty() {
        "sysctls, NET_ADMIN or NET_RAW"
    } else if !plan.devices.is_empty() {
        "GPUs or other devices"
    } else if matches!(plan.confinement.seccomp, Some(SeccompProfile::File(_))) {
        "seccomp profiles"
    } else {
        // The runtime is a program of the host, and needs its mounts.
        root.empty_mounts = None;
        plan.runtime = Some(runtime.to_owned());
        return Ok(());
    };
    Err(ProvisionError::OciRuntime { unsupported })
}

/// Finds the name that the kernel has for a device.
#[expect(clippy::disallowed_methods, reason = "the kernel controls these paths")]
fn device_file(rule: &DeviceRule) -> Option<DeviceFile> {
    let block = rule.block;
    let major = rule.major;
    let minor = rule.minor?;
    let details = std::fs::read_to_string(format!(
        "/sys/dev/{}/{major}:{minor}/uevent",
        if block { "block" } else { "char" }
    ))
    .ok()?;
    let name = details.lines().find_map(|line| line.strip_prefix("DEVNAME="))?;
    Some(DeviceFile { path: Path::new("/dev").join(name), block, major, minor })
}
