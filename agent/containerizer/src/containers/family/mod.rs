//! Containers that clients launch through the agent's API, and their relations to other containers.
//!
//! | kind | parent | sandbox | ends at the latest with |
//! |---|---|---|---|
//! | standalone | none | `containers/<ID>` in the work directory | a reboot |
//! | nested | shares its network, IPC and volumes, and by default its cgroups | `containers/<name>` in the parent's | its parent |
//! | session | shares everything | the parent's | its parent, its client and the agent's process |
//!
//! They start, run and end like the containers of executors, but the agent machine does not know them: their results go to
//! the clients that wait. Their main process is a monitor (`launch/monitor.rs`).
//!
//! | module | contents |
//! |---|---|
//! | `api` | the calls of clients |
//! | `heritage` | the properties that containers pass on to those in them |
//! | `session` | the user, privileges and variables of sessions |
//! | `directories` | sandboxes within sandboxes |
//! | `retention` | garbage collection of those sandboxes |
//! | `lifecycle` | the steps that are added to the start, end and recovery of containers |
//! | `console` | input and output of sessions and terminals |

pub(crate) mod api;
pub(crate) mod console;
pub(crate) mod directories;
pub(super) mod error;
pub(super) mod heritage;
pub(super) mod lifecycle;
pub(super) mod retention;
mod session;

use std::collections::{BTreeMap, VecDeque};
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};

use libactor::sync::lock;
use protocol::{ContainerId, ExecutorId, FrameworkId, Reason, Resources};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use super::records::ContainerRecord;
use crate::plan::ContainerSpec;
use console::Console;

pub use api::ContainerApi;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ContainerKind {
    Executor,
    Standalone,
    /// Nested, within the cgroups of its parent.
    Nested,
    /// Nested, with cgroups beside those of its parent. Their resources are subtracted from the parent's.
    Limited,
    Session,
}

impl ContainerKind {
    pub(super) fn shares_cgroups(self) -> bool {
        matches!(self, Self::Nested | Self::Session)
    }
}

/// The properties of a container that never change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContainerOrigin {
    pub kind: ContainerKind,
    /// The executor of the outermost container. Absent if that is standalone.
    pub executor: Option<(FrameworkId, ExecutorId)>,
    /// Absent for the agent's own user.
    pub user: Option<String>,
    /// Whether an operator has given this container, or one above it, another user or privileges.
    #[serde(default)]
    pub is_elevated: bool,
}

/// How a container has ended.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContainerResult {
    /// As `waitpid` reports it. Absent if it is unknown.
    pub wait_status: Option<i32>,
    pub message: Option<String>,
    /// The limit that the container has exceeded.
    pub limitation: Option<(Reason, Resources)>,
}

#[derive(Clone, Debug)]
enum Stage {
    Starting,
    Running(Arc<ContainerRecord>),
    /// Accepts no further nested containers.
    Stopping,
    Ended(ContainerResult),
    NotStarted(String),
}

/// A container of any kind.
pub struct Relative {
    pub id: ContainerId,
    pub origin: ContainerOrigin,
    /// Absolute path of the sandbox.
    pub sandbox: PathBuf,
    /// Includes the resources of the containers in it.
    resources: Mutex<Resources>,
    /// Locked while its isolators change its limits.
    updating: Mutex<()>,
    stage: watch::Sender<Stage>,
    /// Standard streams of a session, until its monitor has them.
    streams: Mutex<Vec<OwnedFd>>,
    console: Console,
}

impl Relative {
    fn new(id: ContainerId, origin: ContainerOrigin, sandbox: PathBuf, resources: Resources) -> Arc<Self> {
        let (resources, stage) = (Mutex::new(resources), watch::Sender::new(Stage::Starting));
        let (updating, streams, console) = Default::default();
        Arc::new(Self { id, origin, sandbox, resources, updating, stage, streams, console })
    }

    pub fn resources(&self) -> Resources {
        lock(&self.resources).clone()
    }

    /// Returns the record of a running container.
    fn record(&self) -> Option<Arc<ContainerRecord>> {
        match &*self.stage.borrow() {
            Stage::Running(record) => Some(record.clone()),
            _ => None,
        }
    }

    /// Returns the ID of the main process of a running container.
    pub fn pid(&self) -> Option<u32> {
        self.record().map(|record| record.pid.cast_unsigned())
    }

    pub fn has_ended(&self) -> bool {
        matches!(*self.stage.borrow(), Stage::Ended(_) | Stage::NotStarted(_))
    }

    async fn reach(&self, wanted: impl Fn(&Stage) -> bool) -> Stage {
        self.stage.subscribe().wait_for(wanted).await.expect("this object owns the sender").clone()
    }

    async fn started(&self) -> Stage {
        self.reach(|stage| !matches!(stage, Stage::Starting)).await
    }

    /// Waits until nothing is left of the container. Cancel safe.
    pub async fn ended(&self) -> ContainerResult {
        match self.reach(|stage| matches!(stage, Stage::Ended(_) | Stage::NotStarted(_))).await {
            Stage::Ended(result) => result,
            Stage::NotStarted(error) => ContainerResult { message: Some(error), ..Default::default() },
            _ => ContainerResult::default(),
        }
    }
}

type Relatives = BTreeMap<ContainerId, Arc<Relative>>;

/// All containers of the agent.
#[derive(Default)]
pub(super) struct Family {
    relatives: Mutex<Relatives>,
    /// Ended containers whose results are available, oldest first.
    ended: Mutex<VecDeque<ContainerId>>,
    /// The same for sessions, which are many, and must not displace the others.
    ended_sessions: Mutex<VecDeque<ContainerId>>,
    /// Containers of default executors, by their first processes.
    default_executors: Mutex<BTreeMap<i32, ContainerId>>,
    recovered: AtomicBool,
}

/// Returns the containers within a container, parents before their children.
fn descendants<'a>(
    all: &'a Relatives,
    id: &ContainerId,
) -> impl Iterator<Item = &'a Arc<Relative>> + use<'a> {
    // The slash follows the dot in ASCII.
    all.range(id.child("")..format!("{id}/").into()).map(|(_, relative)| relative)
}

/// Returns the containers directly within a container that have not ended.
fn live_children<'a>(all: &'a Relatives, id: &'a ContainerId) -> impl Iterator<Item = &'a Arc<Relative>> {
    descendants(all, id).filter(move |one| !one.has_ended() && one.id.parent().as_ref() == Some(id))
}

/// Returns the resources that the children of a container have in cgroups of their own.
fn delegated(all: &Relatives, id: &ContainerId) -> Resources {
    let children = live_children(all, id).filter(|one| one.origin.kind == ContainerKind::Limited);
    children.fold(Resources::new(), |sum, one| {
        sum + lock(&one.resources).filtered(|resource| matches!(&*resource.name, "cpus" | "mem" | "gpus"))
    })
}

impl Family {
    fn find(&self, id: &ContainerId) -> Option<Arc<Relative>> {
        lock(&self.relatives).get(id).cloned()
    }

    pub(super) fn kind(&self, id: &ContainerId) -> ContainerKind {
        self.find(id).map_or(ContainerKind::Executor, |relative| relative.origin.kind)
    }

    pub(super) fn add_executor(&self, spec: &ContainerSpec, sandbox: PathBuf) {
        let executor = Some((spec.framework_id.clone(), spec.executor.executor_id.clone()));
        let origin = ContainerOrigin {
            kind: ContainerKind::Executor,
            executor,
            user: spec.user.clone(),
            is_elevated: false,
        };
        let relative = Relative::new(spec.container_id.clone(), origin, sandbox, spec.resources.clone());
        lock(&self.relatives).insert(relative.id.clone(), relative);
    }

    pub(super) fn set_running(&self, record: &ContainerRecord) {
        if record.heritage.as_ref().is_some_and(|heritage| heritage.is_default_executor) {
            lock(&self.default_executors).insert(record.first_process(), record.container_id.clone());
        }
        if let Some(relative) = self.find(&record.container_id) {
            relative.stage.send_replace(Stage::Running(Arc::new(record.clone())));
        }
    }

    pub(super) fn set_resources(&self, id: &ContainerId, resources: &Resources) {
        if let Some(relative) = self.find(id) {
            *lock(&relative.resources) = resources.clone();
        }
    }

    /// Calls a function with the part of a container's resources to which its own cgroups must be limited. Calls for one
    /// container never overlap.
    pub(super) fn with_own_share<T>(
        &self,
        id: &ContainerId,
        total: &Resources,
        apply: impl FnOnce(&Resources) -> T,
    ) -> T {
        let relative = self.find(id);
        let _updating = relative.as_ref().map(|relative| lock(&relative.updating));
        let share = total.clone() - delegated(&lock(&self.relatives), id);
        apply(&share)
    }

    /// Returns the children of a container, including those that are starting or ending.
    pub(super) fn children(&self, id: &ContainerId) -> Vec<ContainerId> {
        live_children(&lock(&self.relatives), id).map(|one| one.id.clone()).collect()
    }

    /// Returns the running children of a container that its cgroups do not count, with their main processes.
    pub(super) fn limited_children(&self, id: &ContainerId) -> Vec<(ContainerId, u32)> {
        let all = lock(&self.relatives);
        let limited = live_children(&all, id).filter(|one| one.origin.kind == ContainerKind::Limited);
        limited.filter_map(|one| Some((one.id.clone(), one.pid()?))).collect()
    }
}
