//! All containers of the agent, with their relations.

use std::collections::{BTreeMap, VecDeque};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use libactor::sync::lock;
use protocol::{ContainerId, Resources, TeamName};

use super::relative::{Relative, Stage};
use crate::containers::records::ContainerRecord;
use crate::interface::{ContainerKind, ContainerOrigin};
use crate::plan::ContainerSpec;

pub(super) type Relatives = BTreeMap<ContainerId, Arc<Relative>>;

/// The ended containers of each team whose results are available, oldest first.
pub(super) type EndedContainers = BTreeMap<TeamName, VecDeque<ContainerId>>;

/// All containers of the agent.
#[derive(Default)]
pub(crate) struct Family {
    pub(super) relatives: Mutex<Relatives>,
    pub(super) ended: Mutex<EndedContainers>,
    /// The same for sessions, which are many, and must not displace the others.
    pub(super) ended_sessions: Mutex<EndedContainers>,
    /// Containers of default executors, by their main processes.
    pub(super) default_executors: Mutex<BTreeMap<i32, ContainerId>>,
    pub(super) recovered: AtomicBool,
}

/// Returns the containers within a container, parents before their children.
pub(super) fn descendants<'a>(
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
pub(super) fn delegated(all: &Relatives, id: &ContainerId) -> Resources {
    let children = live_children(all, id).filter(|one| one.origin.kind == ContainerKind::Limited);
    children.fold(Resources::new(), |sum, one| {
        sum + lock(&one.resources).filtered(|resource| matches!(&*resource.name, "cpus" | "mem" | "gpus"))
    })
}

impl Family {
    pub(crate) fn find(&self, id: &ContainerId) -> Option<Arc<Relative>> {
        lock(&self.relatives).get(id).cloned()
    }

    pub(crate) fn kind(&self, id: &ContainerId) -> ContainerKind {
        self.find(id).map_or(ContainerKind::Executor, |relative| relative.origin.kind)
    }

    /// Reports whether the containers of the previous agent process are listed.
    pub(crate) fn is_recovered(&self) -> bool {
        self.recovered.load(Ordering::Acquire)
    }

    /// Returns the containers that have not ended, parents before their children.
    pub(crate) fn live(&self) -> Vec<Arc<Relative>> {
        lock(&self.relatives).values().filter(|one| !one.has_ended()).cloned().collect()
    }

    pub(crate) fn team(&self, id: &ContainerId) -> TeamName {
        self.find(id).map(|relative| relative.origin.team.clone()).unwrap_or_default()
    }

    pub(crate) fn running_record(&self, id: &ContainerId) -> Option<Arc<ContainerRecord>> {
        self.find(id)?.record()
    }

    pub(crate) fn resources(&self, id: &ContainerId) -> Resources {
        self.find(id).map(|relative| relative.resources()).unwrap_or_default()
    }

    pub(crate) fn add_executor(&self, spec: &ContainerSpec, sandbox: PathBuf) {
        let executor = Some((spec.framework_id.clone(), spec.executor.executor_id.clone()));
        let origin = ContainerOrigin {
            kind: ContainerKind::Executor,
            executor,
            team: spec.team.clone(),
            user: spec.user.clone(),
            is_elevated: false,
        };
        let relative = Relative::new(spec.container_id.clone(), origin, sandbox, spec.resources.clone());
        lock(&self.relatives).insert(relative.id.clone(), relative);
    }

    pub(crate) fn set_running(&self, record: &ContainerRecord) {
        if record.heritage.is_default_executor {
            lock(&self.default_executors).insert(record.pid, record.container_id.clone());
        }
        if let Some(relative) = self.find(&record.container_id) {
            relative.stage.send_replace(Stage::Running(Arc::new(record.clone())));
        }
    }

    pub(crate) fn set_resources(&self, id: &ContainerId, resources: &Resources) {
        if let Some(relative) = self.find(id) {
            *lock(&relative.resources) = resources.clone();
        }
    }

    /// Calls a function with the part of a container's resources to which its own cgroups must be limited. Calls for one
    /// container never overlap.
    pub(crate) fn with_own_share<T>(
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
    pub(crate) fn children(&self, id: &ContainerId) -> Vec<ContainerId> {
        live_children(&lock(&self.relatives), id).map(|one| one.id.clone()).collect()
    }

    /// Returns the running children of a container that its cgroups do not count, with their main processes.
    pub(crate) fn limited_children(&self, id: &ContainerId) -> Vec<(ContainerId, u32)> {
        let all = lock(&self.relatives);
        let limited = live_children(&all, id).filter(|one| one.origin.kind == ContainerKind::Limited);
        limited.filter_map(|one| Some((one.id.clone(), one.pid()?))).collect()
    }
}
