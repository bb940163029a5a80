//! `namespaces/pid` and `namespaces/ipc`: hide the processes and shared memory of other containers and of the
//! host.
//!
//! Unlike in Mesos, containers get a PID namespace by default, because other teams must not see their command lines.

use std::io;
use std::sync::Arc;

use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};
use protocol::wire::v1::linux_info::IpcMode;
use serde_json::Value;

use super::error::{IsolationError, UnsupportedError};
use super::isolator::{Isolator, IsolatorContext, NewContainer};
use crate::host::context::During;
use crate::host::{namespace, os};
use crate::plan::{LaunchPlan, Mount};

pub use super::settings::NamespaceSettings;

/// Directory of POSIX shared memory.
const SHARED_MEMORY: &str = "/dev/shm";

fn only_root<T: Isolator>(isolator: T) -> Result<Arc<dyn Isolator>, UnsupportedError> {
    if os::is_root() { Ok(Arc::new(isolator)) } else { Err(UnsupportedError::NamespacesNeedRoot) }
}

/// `namespaces/pid`: gives each container a PID namespace with its own `/proc`. Its main process has ID 1,
/// and the kernel kills all others when it exits.
pub struct PidNamespace(NamespaceSettings);

impl PidNamespace {
    /// Creates the isolator.
    ///
    /// # Errors
    /// The agent is not root, or may not create namespaces.
    pub fn create(context: &IsolatorContext) -> Result<Arc<dyn Isolator>, UnsupportedError> {
        let isolator = only_root(Self(context.settings.namespaces))?;
        probe(CloneFlags::CLONE_NEWPID, "proc", "/proc").during("cannot give containers their own /proc")?;
        Ok(isolator)
    }
}

impl Isolator for PidNamespace {
    fn prepare(&self, container: &NewContainer<'_>, plan: &mut LaunchPlan) -> Result<Value, IsolationError> {
        let linux_info = container.info().linux_info.unwrap_or_default();
        let shares = linux_info.share_pid_namespace == Some(true);
        if shares && self.0.no_shared_pid {
            return Err(IsolationError(
                "the container requests the agent's PID namespace, which \
                  --disallow_sharing_agent_pid_namespace forbids"
                    .to_owned(),
            ));
        }
        plan.namespaces.pid = !shares;
        Ok(Value::Null)
    }
}

/// `namespaces/ipc`: gives each container its own System V IPC objects, POSIX message queues and `/dev/shm`. The
/// kernel removes them with the last process of the container. Without the isolator, they stay until the host
/// reboots.
pub struct IpcNamespace(NamespaceSettings);

impl IpcNamespace {
    /// Creates the isolator.
    ///
    /// # Errors
    /// The agent is not root, or may not create namespaces, for example because it runs in a container itself.
    pub fn create(context: &IsolatorContext) -> Result<Arc<dyn Isolator>, UnsupportedError> {
        let isolator = only_root(Self(context.settings.namespaces))?;
        probe(CloneFlags::CLONE_NEWIPC, "tmpfs", SHARED_MEMORY)
            .during(format_args!("cannot give containers their own {SHARED_MEMORY}"))?;
        Ok(isolator)
    }
}

/// Creates a namespace and mounts its file system, on a thread with which both end.
fn probe(flag: CloneFlags, file_system: &str, target: &str) -> io::Result<()> {
    namespace::on_own_thread(|| {
        namespace::unshare_mounts()?;
        unshare(flag)?;
        Ok(mount(Some(file_system), target, Some(file_system), MsFlags::empty(), None::<&str>)?)
    })
}

impl Isolator for IpcNamespace {
    fn prepare(&self, container: &NewContainer<'_>, plan: &mut LaunchPlan) -> Result<Value, IsolationError> {
        let linux_info = container.info().linux_info.unwrap_or_default();
        if linux_info.ipc_mode() == IpcMode::ShareParent {
            let rejected = |reason: &str| {
                Err(IsolationError(format!("the container requests the agent's IPC namespace: {reason}")))
            };
            if self.0.no_shared_ipc {
                return rejected("--disallow_sharing_agent_ipc_namespace forbids that");
            }
            if linux_info.shm_size.is_some() {
                return rejected("'shm_size' requires a container with its own /dev/shm (ipc_mode PRIVATE)");
            }
            return Ok(Value::Null);
        }
        plan.namespaces.ipc = true;
        let size = linux_info.shm_size.map(|megabytes| u64::from(megabytes) << 20).or(self.0.shm_bytes);
        let size = size.map(|bytes| format!(",size={bytes}")).unwrap_or_default();
        plan.mounts.push(Mount {
            source: Some("shm".into()),
            target: SHARED_MEMORY.into(),
            kind: Some("tmpfs".to_owned()),
            options: format!("nosuid,nodev,mode=1777{size}"),
            ..Mount::default()
        });
        Ok(Value::Null)
    }
}
