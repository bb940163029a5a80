//! The network, host name, user namespace and filter of system calls of a container.

use std::fs::{self, File};
use std::os::fd::AsFd;

use nix::libc::sock_filter;
use nix::sched::{CloneFlags, setns, unshare};
use protocol::wire::v1::capability_info::Capability;

use super::seccomp;
use crate::host::context::{During, StepError};
use crate::host::syscalls;
use crate::plan::{ENUM_OFFSET, LaunchPlan, SeccompProfile, UserNamespace};

/// Joins the network of the container, and sets its kernel parameters and its host name.
#[expect(clippy::disallowed_methods, reason = "only the agent writes to this directory")]
pub(super) fn enter_network(plan: &LaunchPlan) -> Result<(), StepError> {
    if let Some(path) = &plan.network {
        let namespace = File::open(path).during("cannot open the container's network")?;
        setns(namespace, CloneFlags::CLONE_NEWNET).during("cannot join the container's network")?;
    }
    for (name, value) in &plan.tuning.sysctls {
        let path = format!("/proc/sys/{}", name.replace('.', "/"));
        fs::write(path, value).during(format_args!("cannot set the sysctl '{name}' in the container"))?;
    }
    let Some(name) = &plan.hostname else { return Ok(()) };
    unshare(CloneFlags::CLONE_NEWUTS)
        .and_then(|()| nix::unistd::sethostname(name))
        .during("cannot set the host name")
}

/// The parts of a [`Confinement`](crate::plan::Confinement) that need files of the host.
pub(super) struct OpenConfinement {
    pub(super) user_namespace: Option<File>,
    pub(super) filter: Option<Vec<sock_filter>>,
}

impl OpenConfinement {
    /// Must be called while this process has the mounts of the host.
    #[expect(clippy::disallowed_methods, reason = "these paths belong to the host's administrator")]
    pub(super) fn open(plan: &LaunchPlan) -> Result<Self, StepError> {
        const LOADING: &str = "cannot load the seccomp profile";
        let has = |capability: Capability| {
            let mut bounding = plan.capabilities.iter().flat_map(|sets| &sets.bounding);
            bounding.any(|number| i32::from(*number) + ENUM_OFFSET == capability as i32)
        };
        let filter = plan.confinement.seccomp.as_ref().map(|profile| match profile {
            SeccompProfile::Default => seccomp::default_filter(&has).during(LOADING),
            SeccompProfile::File(path) => {
                let json = fs::read(path).during(path.display()).during(LOADING)?;
                seccomp::compile(&json, &has).during(LOADING)
            }
        });
        let user_namespace = match plan.network.as_ref().filter(|_| plan.tuning.owns_network) {
            Some(path) => File::open(path)
                .and_then(|network| syscalls::owner_of_namespace(network.as_fd()))
                .map(|owner| Some(File::from(owner))),
            None => plan.confinement.user_namespace.as_ref().map(UserNamespace::open).transpose(),
        };
        Ok(Self {
            user_namespace: user_namespace.during("cannot open the user namespace")?,
            filter: filter.transpose()?,
        })
    }
}
