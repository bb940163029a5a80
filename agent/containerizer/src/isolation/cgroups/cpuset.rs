//! `cgroups/cpuset`: chooses the CPUs on which containers run. A batch task with a whole number of CPUs gets exclusive
//! ones, and all other containers share the rest. `--cgroups_cpuset_pin` treats every container like a batch task.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use libactor::sync::lock;
use linux::cpus::{CpuPlace, Cpus, allowed_cpus, format_cpus, locate_cpus, parse_cpus};
use protocol::{ContainerId, Resources};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::controller::ControllerCgroups;
use super::cpu_choice::choose_cpus;
use super::driver::{self, CgroupError};
use super::hierarchy::{Controller, Hierarchies, Version};
use crate::isolation::error::{IsolationError, UnsupportedError};
use crate::isolation::isolator::{
    Isolator, IsolatorContext, NewContainer, RecoveredContainer, decode_state, encode_state,
};
use crate::plan::LaunchPlan;

/// The stored state of a container.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct CpusetState {
    /// Whether the container gets exclusive CPUs while it has a whole number of them.
    is_eligible: bool,
    /// Whether the container started with exclusive CPUs.
    is_exclusive: bool,
    /// The CPUs that the agent adds for the executor of a command, in thousandths.
    overhead_millis: u64,
    /// The NUMA node of each GPU.
    gpu_nodes: Vec<u32>,
    /// Whether the container is the ingress. Its threads would wait for each other on the last shared CPU.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_ingress: bool,
}

impl CpusetState {
    /// Returns the number of exclusive CPUs that the container should have with these resources.
    fn wanted(&self, resources: &Resources) -> Option<usize> {
        let millis = resources.cpus().millis().saturating_sub(self.overhead_millis);
        let is_whole = millis > 0 && millis.is_multiple_of(1000);
        (self.is_eligible && is_whole && !is_revocable(resources)).then_some((millis / 1000) as usize)
    }
}

fn is_revocable(resources: &Resources) -> bool {
    resources.named("cpus").iter().any(|one| one.revocable)
}

/// The CPUs on which a container runs.
#[derive(Clone, Debug, PartialEq, Eq)]
enum CpuAccess {
    Exclusive(Cpus),
    /// The CPUs that are not exclusive.
    Shared,
    /// All CPUs, because revocable ones are the idle time of other containers, and the ingress is like a daemon.
    All,
}

impl CpuAccess {
    fn new(exclusive: Option<Cpus>, state: &CpusetState, resources: &Resources) -> Self {
        match exclusive {
            Some(cpus) => Self::Exclusive(cpus),
            None if is_revocable(resources) || state.is_ingress => Self::All,
            None => Self::Shared,
        }
    }

    fn exclusive(&self) -> Option<&Cpus> {
        if let Self::Exclusive(cpus) = self { Some(cpus) } else { None }
    }
}

struct CpuAssignment {
    state: CpusetState,
    access: CpuAccess,
}

type CpuAssignments = BTreeMap<ContainerId, CpuAssignment>;

/// Chooses the CPUs on which containers run.
pub struct CpusetIsolator {
    cgroups: ControllerCgroups,
    /// All CPUs that containers can use, in ascending order.
    places: Vec<CpuPlace>,
    pins_all: bool,
    /// Whether the agent offers no more CPUs than it has. Otherwise, one CPU always remains shared.
    has_offered_cpus: bool,
    assignments: Mutex<CpuAssignments>,
}

impl CpusetIsolator {
    /// Reports whether `auto` enables the isolator.
    pub(crate) fn suits_host(context: &IsolatorContext) -> bool {
        let hierarchies = Hierarchies::find(context.process_cgroups.as_deref()).ok();
        let Some(hierarchy) = hierarchies.as_ref().and_then(|all| all.hierarchy(Controller::Cpuset)) else {
            return false;
        };
        // Containers that outlive a change of the agent's resources still need their CPUs managed.
        let parents = context.process_cgroups.iter().cloned().chain([hierarchy.mount.join(&context.cgroup)]);
        let mut containers = parents.flat_map(std::fs::read_dir).flatten().flatten();
        offers_most_cpus(context)
            || containers
                .any(|one| driver::read(&one.path().join("cpuset.cpus")).is_ok_and(|cpus| !cpus.is_empty()))
    }

    /// Creates the isolator.
    ///
    /// # Errors
    /// This host does not support it, or `--cgroups_cpuset_cpus` is invalid.
    pub fn create(context: &IsolatorContext) -> Result<Arc<dyn Isolator>, UnsupportedError> {
        Self::with_offer(context, context.settings.cgroups.offered_cpus)
    }

    /// Creates the isolator for `auto`. If only recovered containers need it, new ones get no exclusive CPUs.
    pub(crate) fn create_for_auto(context: &IsolatorContext) -> Result<Arc<dyn Isolator>, UnsupportedError> {
        Self::with_offer(context, context.settings.cgroups.offered_cpus.filter(|_| offers_most_cpus(context)))
    }

    fn with_offer(
        context: &IsolatorContext,
        offered: Option<protocol::Scalar>,
    ) -> Result<Arc<dyn Isolator>, UnsupportedError> {
        // Older kernels reset the affinity of a process when its cgroup gets the controller.
        let allowed = allowed_cpus().map_err(|_| UnsupportedError::UnknownCpus);
        let cgroups = ControllerCgroups::new(Controller::Cpuset, context)?;
        if cgroups.driver.version() == Version::V1 {
            inherit(&cgroups)?;
        }
        let available = available_cpus(&cgroups).ok_or(UnsupportedError::UnknownCpus)?;
        let settings = &context.settings.cgroups;
        let all = match &settings.cpus {
            None => Some(&available & &allowed?).filter(|cpus| !cpus.is_empty()).unwrap_or(available),
            Some(text) => parse_cpus(text)
                .filter(|cpus| !cpus.is_empty() && cpus.is_subset(&available))
                .ok_or_else(|| UnsupportedError::UnavailableCpus {
                    available: format_cpus(&available),
                    text: text.to_string(),
                })?,
        };
        Ok(Arc::new(Self {
            cgroups,
            places: locate_cpus(&all),
            pins_all: settings.pin,
            has_offered_cpus: offered.is_some_and(|cpus| cpus.millis() <= all.len() as u64 * 1000),
            assignments: Mutex::default(),
        }))
    }

    /// Returns the CPUs for containers that are still online. In cgroup v1, a list with any other CPU is an error.
    fn online(&self) -> Cpus {
        let available = available_cpus(&self.cgroups);
        let all = self.places.iter().map(|place| place.cpu);
        all.filter(|cpu| available.as_ref().is_none_or(|available| available.contains(cpu))).collect()
    }

    fn free(&self, assignments: &CpuAssignments) -> Cpus {
        let exclusive = assignments.values().filter_map(|assignment| assignment.access.exclusive());
        &self.online() - &exclusive.flatten().copied().collect()
    }

    fn choose(
        &self,
        assignments: &CpuAssignments,
        state: &CpusetState,
        resources: &Resources,
    ) -> Option<Cpus> {
        let count = state.wanted(resources)?;
        let free = self.free(assignments);
        if free.len() == count && !self.has_offered_cpus {
            return None;
        }
        let places = self.places.iter().filter(|place| free.contains(&place.cpu));
        choose_cpus(places.copied().collect(), count, &state.gpu_nodes)
    }

    /// Returns the CPUs that are not exclusive. If there are none, the executors that remain may run anywhere.
    fn shared(&self, assignments: &CpuAssignments) -> Cpus {
        let free = self.free(assignments);
        if free.is_empty() { self.online() } else { free }
    }

    fn write_shared(&self, assignments: &CpuAssignments) {
        let cpus = format_cpus(&self.shared(assignments));
        for (container_id, _) in assignments.iter().filter(|(_, one)| one.access == CpuAccess::Shared) {
            // The container may be terminating.
            if let Err(error) = self.cgroups.driver.set_cpus(&self.cgroups.path(container_id), &cpus) {
                tracing::debug!(%container_id, %error, "cannot change the shared CPUs of a container");
            }
        }
    }

    /// Records and writes the CPUs of a container, and moves the other containers away from exclusive ones.
    fn assign(
        &self,
        assignments: &mut CpuAssignments,
        container_id: &ContainerId,
        assignment: CpuAssignment,
    ) -> Result<(), IsolationError> {
        let is_exclusive = assignment.access.exclusive().is_some();
        let cpus = match &assignment.access {
            CpuAccess::Exclusive(cpus) => cpus.clone(),
            CpuAccess::Shared => self.shared(assignments),
            CpuAccess::All => self.online(),
        };
        assignments.insert(container_id.clone(), assignment);
        if is_exclusive {
            self.write_shared(assignments);
        }
        Ok(self.cgroups.driver.set_cpus(&self.cgroups.path(container_id), &format_cpus(&cpus))?)
    }

    fn release(&self, assignments: &mut CpuAssignments, container_id: &ContainerId) {
        if assignments.remove(container_id).is_some_and(|old| old.access.exclusive().is_some()) {
            self.write_shared(assignments);
        }
    }
}

/// Reports whether the agent offers most CPUs of its host, but not more. An agent that offers few may share its host with
/// other agents, which would all choose the same CPUs.
fn offers_most_cpus(context: &IsolatorContext) -> bool {
    let present = allowed_cpus().map_or(0, |cpus| cpus.len() as u64 * 1000);
    let offered = context.settings.cgroups.offered_cpus;
    offered.is_some_and(|offered| (present / 2 + 1..=present).contains(&offered.millis()))
}

fn available_cpus(cgroups: &ControllerCgroups) -> Option<Cpus> {
    let files = ["cpuset.cpus.effective", "cpuset.effective_cpus", "cpuset.cpus"];
    parse_cpus(&files.iter().find_map(|name| driver::read(&cgroups.base.join(name)).ok())?)
}

/// Copies the CPUs of the parent to the agent's cgroup. In cgroup v1 a new cgroup has none, and could not
/// give any to its children. Other ancestors are only changed if they have none, because they may have been
/// configured by others.
fn inherit(cgroups: &ControllerCgroups) -> Result<(), CgroupError> {
    let mut ancestors: Vec<_> = cgroups.base.ancestors().take_while(|path| **path != cgroups.mount).collect();
    ancestors.reverse();
    let mut inherited = driver::read(&cgroups.mount.join("cpuset.cpus"))?;
    for path in ancestors {
        let cpus = driver::read(&path.join("cpuset.cpus"))?;
        if cpus.is_empty() || path == cgroups.base {
            cgroups.driver.set_cpus(path, &inherited)?;
        } else {
            inherited = cpus;
        }
    }
    Ok(())
}

impl Isolator for CpusetIsolator {
    fn prepare(&self, container: &NewContainer<'_>, plan: &mut LaunchPlan) -> Result<Value, IsolationError> {
        let spec = container.spec;
        self.cgroups.create(&spec.container_id, plan)?;
        // The executor of a pod has the needs of its first task, which gets a container of its own.
        let is_requested = spec.needs.wants_own_cpus && spec.command_executor && self.has_offered_cpus;
        let mut state = CpusetState {
            is_eligible: is_requested || self.pins_all,
            is_exclusive: false,
            overhead_millis: if spec.command_executor { spec.executor.resources.cpus().millis() } else { 0 },
            gpu_nodes: plan.gpu_nodes.clone(),
            is_ingress: spec.needs.is_ingress(),
        };
        let mut assignments = lock(&self.assignments);
        let exclusive = self.choose(&assignments, &state, &spec.resources);
        state.is_exclusive = exclusive.is_some();
        if !state.is_exclusive && state.wanted(&spec.resources).is_some() {
            tracing::warn!(container_id = %spec.container_id, "container shares its CPUs: too few are free");
        }
        let access = CpuAccess::new(exclusive, &state, &spec.resources);
        self.assign(&mut assignments, &spec.container_id, CpuAssignment { state: state.clone(), access })?;
        encode_state(&state)
    }

    fn recover(&self, container: &RecoveredContainer<'_>) -> Result<(), IsolationError> {
        if container.state.is_null() {
            return Ok(());
        }
        let state: CpusetState = decode_state(container.state)?;
        // Read from the cgroup, because the assignment may have changed since the container started.
        let path = self.cgroups.recover(container.container_id)?;
        let present = driver::read(&path.join("cpuset.cpus"))?;
        let mut assignments = lock(&self.assignments);
        let free = self.free(&assignments);
        // A container that shares CPUs may happen to share exactly as many as it requests.
        let wanted = state.wanted(container.resources).filter(|_| state.is_exclusive);
        let exclusive =
            parse_cpus(&present).filter(|cpus| Some(cpus.len()) == wanted && cpus.is_subset(&free));
        let access = CpuAccess::new(exclusive, &state, container.resources);
        self.assign(&mut assignments, container.container_id, CpuAssignment { state, access })
    }

    fn update(&self, container_id: &ContainerId, resources: &Resources) -> Result<(), IsolationError> {
        let mut assignments = lock(&self.assignments);
        let Some(old) = assignments.get(container_id) else { return Ok(()) };
        // A move to other CPUs would undo the binding of the container's threads.
        if old.access.exclusive().is_some_and(|cpus| Some(cpus.len()) == old.state.wanted(resources)) {
            return Ok(());
        }
        let state = old.state.clone();
        self.release(&mut assignments, container_id);
        let access = CpuAccess::new(self.choose(&assignments, &state, resources), &state, resources);
        self.assign(&mut assignments, container_id, CpuAssignment { state, access })
    }

    fn cleanup(&self, container_id: &ContainerId) -> Result<(), IsolationError> {
        self.release(&mut lock(&self.assignments), container_id);
        self.cgroups.remove(container_id)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::isolation::settings::IsolationSettings;
    use crate::isolation::testing::isolator_context;

    /// Ordinary directories can stand in for cgroups here.
    #[test]
    fn recovery_restores_exclusive_cpus_in_any_order() {
        let resources: Resources = "cpus:1".parse().unwrap();
        for order in [["own", "shares"], ["shares", "own"]] {
            let temp = tempfile::tempdir().unwrap();
            let (context, _limitations) = isolator_context(temp.path(), IsolationSettings::default());
            let cgroups =
                ControllerCgroups::at(Controller::Devices, Version::V2, temp.path(), &context).unwrap();
            let isolator = CpusetIsolator {
                cgroups,
                places: locate_cpus(&Cpus::from([0, 1])),
                pins_all: true,
                has_offered_cpus: true,
                assignments: Mutex::default(),
            };
            for (name, cpus) in [("own", "0"), ("shares", "1")] {
                std::fs::create_dir(isolator.cgroups.base.join(name)).unwrap();
                std::fs::write(isolator.cgroups.base.join(name).join("cpuset.cpus"), cpus).unwrap();
            }
            for name in order {
                let container_id = ContainerId::from(name);
                let state = json!({ "is_eligible": true, "is_exclusive": name == "own" });
                let container = RecoveredContainer {
                    container_id: &container_id,
                    pid: 1,
                    sandbox: temp.path(),
                    resources: &resources,
                    state: &state,
                };
                isolator.recover(&container).unwrap();
            }
            let assignments = lock(&isolator.assignments);
            assert_eq!(assignments[&ContainerId::from("own")].access, CpuAccess::Exclusive(Cpus::from([0])));
            assert_eq!(assignments[&ContainerId::from("shares")].access, CpuAccess::Shared);
        }
    }

    #[test]
    #[ignore = "system test: needs root and cpuset as cgroup v1"]
    fn cpus_of_ancestors_are_not_changed() {
        let temp = tempfile::tempdir().unwrap();
        let (mut context, _limitations) = isolator_context(temp.path(), IsolationSettings::default());
        let others = format!("meseta-test-cpuset-{}", std::process::id());
        context.cgroup = format!("{others}/agents/own");
        let cgroups = ControllerCgroups::new(Controller::Cpuset, &context).unwrap();
        assert_eq!(cgroups.driver.version(), Version::V1, "cpuset must be mounted as cgroup v1");
        let others = cgroups.mount.join(others);
        cgroups.driver.set_cpus(&others, "0").unwrap();
        drop(cgroups);
        {
            let _isolator = CpusetIsolator::create(&context).unwrap();
            let cpus = |path: &std::path::Path| driver::read(&path.join("cpuset.cpus")).unwrap();
            assert_eq!(
                [cpus(&others), cpus(&others.join("agents")), cpus(&others.join("agents/own"))],
                ["0"; 3]
            );
        }
        driver::remove(&others).unwrap();
    }
}
