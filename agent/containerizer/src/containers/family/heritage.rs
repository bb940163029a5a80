//! The properties that containers pass on to the containers in them.

use std::path::PathBuf;

use protocol::container::ProxyRequest;
use protocol::interactive::SessionStart;
use serde::{Deserialize, Serialize};

use crate::host::terminal::TerminalSize;
use crate::interface::{ContainerKind, ContainerOrigin};
use crate::plan::LaunchPlan;

/// Variables of executors that sessions do not inherit. Their values contain secrets.
pub(super) const PRIVATE_VARIABLES: [&str; 2] =
    ["MESOS_EXECUTOR_AUTHENTICATION_TOKEN", ProxyRequest::VARIABLE];

/// The root file system of a container.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum RootKind {
    Host,
    /// An image, whose user 0 has `first_id` on the host.
    Image {
        working_dir: PathBuf,
        first_id: u32,
    },
    /// The executor is on the host, and Docker runs the task.
    Docker,
}

/// A mount of a container. See [`Mount`] for the fields.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SharedMount {
    pub(crate) target: PathBuf,
    pub(crate) checks_access: bool,
    pub(crate) maps_owners: bool,
}

/// Part of the record of a container. Contains no secrets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Heritage {
    pub(crate) origin: ContainerOrigin,
    pub(crate) is_default_executor: bool,
    /// Whether the main process supervises a task of a pod.
    pub(crate) is_pod_member: bool,
    /// Only in records of 0.2.0 and 0.3.0 whose main process is outside of its container: its child in there.
    pub(crate) first_process: Option<i32>,
    /// Whether the command is a child of the main process.
    pub(crate) has_init: bool,
    /// Whether the main process is process 1 of a PID namespace.
    pub(crate) has_pid_namespace: bool,
    pub(crate) terminal: Option<TerminalSize>,
    /// Whether the terminal retains its first output for a client.
    pub(crate) awaits_client: bool,
    pub(crate) session_start: SessionStart,
    /// Whether it may use more than its resources.
    pub(crate) has_limits: bool,
    /// The steps of its launch that apply to each further process.
    pub(crate) plan: LaunchPlan,
    pub(crate) root: RootKind,
    pub(crate) volumes: Vec<SharedMount>,
    /// Paths of persistent volumes that belong to single tasks. The other tasks do not inherit them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) task_volumes: Vec<PathBuf>,
    pub(crate) environment: Vec<(String, String)>,
    /// Names of its variables with secret values.
    pub(crate) secrets: Vec<String>,
}

impl Heritage {
    /// Reports whether the supervisor has files in the runtime directory.
    pub(crate) fn has_relations(&self) -> bool {
        self.origin.kind != ContainerKind::Executor || self.terminal.is_some()
    }
}
