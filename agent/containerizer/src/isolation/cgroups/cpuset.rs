//! `cgroups/cpuset`: chooses the CPUs on which containers run. With `--cgroups_cpuset_pin`, a container with
//! a whole number of CPUs gets exclusive ones, and all others share the rest.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use libactor::sync::lock;
use protocol::{ContainerId, Resources};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::controller::ControllerCgroups;
use super::driver::{self, CgroupError};
use super::hierarchy::{Controller, Version};
use crate::isolation::error::{IsolationError, UnsupportedError};
use crate::isolation::isolator::{Isolator, IsolatorContext, NewContainer, RecoveredContainer, encode_state};
use crate::plan::LaunchPlan;

type Cpus = BTreeSet<u32>;

/// The stored state of a container.
#[derive(Serialize, Deserialize)]
pub(crate) struct CpusetState {
    /// Whether the container started with exclusive CPUs.
    is_exclusive: bool,
}

/// Chooses the CPUs on which containers run.
pub struct CpusetIsolator {
    cgroups: ControllerCgroups,
    /// All CPUs that containers can use.
    all: Cpus,
    pin: bool,
    /// The exclusive CPUs of each container. `None` if it shares CPUs.
    assignments: Mutex<BTreeMap<ContainerId, Option<Cpus>>>,
}

impl CpusetIsolator {
    /// Creates the isolator.
    ///
    /// # Errors
    /// This host does not support it, or `--cgroups_cpuset_cpus` is invalid.
    pub fn create(context: &IsolatorContext) -> Result<Arc<dyn Isolator>, UnsupportedError> {
        let cgroups = ControllerCgroups::new(Controller::Cpuset, context)?;
        if cgroups.driver.version() == Version::V1 {
            inherit(&cgroups)?;
        }
        let files = ["cpuset.cpus.effective", "cpuset.effective_cpus", "cpuset.cpus"];
        let text = files.iter().find_map(|name| driver::read(&cgroups.base.join(name)).ok());
        let available = text.as_deref().and_then(parse_cpus).ok_or(UnsupportedError::UnknownCpus)?;
        let settings = &context.settings.cgroups;
        let all = match &settings.cpus {
            None => available.clone(),
            Some(text) => parse_cpus(text)
                .filter(|cpus| !cpus.is_empty() && cpus.is_subset(&available))
                .ok_or_else(|| UnsupportedError::UnavailableCpus {
                    available: format_cpus(&available),
                    text: text.to_string(),
                })?,
        };
        Ok(Arc::new(Self { cgroups, all, pin: settings.pin, assignments: Mutex::default() }))
    }

    /// Chooses exclusive CPUs if the container requests a whole number and at least one CPU remains for the
    /// others.
    fn choose(
        &self,
        assignments: &BTreeMap<ContainerId, Option<Cpus>>,
        resources: &Resources,
    ) -> Option<Cpus> {
        let millis = resources.cpus().millis();
        let count = usize::try_from(millis / 1000).ok()?;
        let revocable = resources.named("cpus").iter().any(|one| one.revocable);
        if !self.pin || revocable || !millis.is_multiple_of(1000) || count == 0 {
            return None;
        }
        let free = self.free(assignments);
        (free.len() > count).then(|| free.into_iter().take(count).collect())
    }

    fn free(&self, assignments: &BTreeMap<ContainerId, Option<Cpus>>) -> Cpus {
        let taken: Cpus = assignments.values().flatten().flatten().copied().collect();
        self.all.difference(&taken).copied().collect()
    }

    /// Writes the CPUs of one container, and those of all containers that share CPUs, which may have changed.
    fn write(
        &self,
        assignments: &BTreeMap<ContainerId, Option<Cpus>>,
        container_id: Option<&ContainerId>,
    ) -> Result<(), CgroupError> {
        let shared = format_cpus(&self.free(assignments));
        for (one, exclusive) in assignments {
            let requested = Some(one) == container_id;
            if !requested && (exclusive.is_some() || !self.pin) {
                continue;
            }
            let cpus = exclusive.as_ref().map_or_else(|| shared.clone(), format_cpus);
            match self.cgroups.driver.set_cpus(&self.cgroups.path(one), &cpus) {
                // The other container may be terminating.
                Err(error) if !requested => {
                    tracing::debug!(container_id = %one, %error, "cannot change the shared CPUs of a container");
                }
                done => done?,
            }
        }
        Ok(())
    }

    fn assign(
        &self,
        container_id: &ContainerId,
        resources: &Resources,
    ) -> Result<Option<Cpus>, IsolationError> {
        let mut assignments = lock(&self.assignments);
        assignments.remove(container_id);
        let exclusive = self.choose(&assignments, resources);
        assignments.insert(container_id.clone(), exclusive.clone());
        self.write(&assignments, Some(container_id))?;
        Ok(exclusive)
    }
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
        let container_id = &container.spec.container_id;
        self.cgroups.create(container_id, plan)?;
        let exclusive = self.assign(container_id, &container.spec.resources)?;
        encode_state(&CpusetState { is_exclusive: exclusive.is_some() })
    }

    fn recover(&self, container: &RecoveredContainer<'_>) -> Result<(), IsolationError> {
        if container.state.is_null() {
            return Ok(());
        }
        // Read from the cgroup, because the assignment may have changed since the container started.
        let path = self.cgroups.recover(container.container_id)?;
        let present = driver::read(&path.join("cpuset.cpus"))?;
        let mut assignments = lock(&self.assignments);
        let free = self.free(&assignments);
        let requested = container.resources.cpus().millis();
        // A container that shares CPUs may happen to share exactly as many as it requests.
        let started_exclusive =
            CpusetState::deserialize(container.state).map_or(true, |state| state.is_exclusive);
        let exclusive = parse_cpus(&present).filter(|cpus| {
            self.pin
                && started_exclusive
                && cpus.len() as u64 * 1000 == requested
                && cpus.is_subset(&free)
                && cpus.len() < free.len()
        });
        assignments.insert(container.container_id.clone(), exclusive);
        self.write(&assignments, Some(container.container_id)).map_err(Into::into)
    }

    fn update(&self, container_id: &ContainerId, resources: &Resources) -> Result<(), IsolationError> {
        let is_known = lock(&self.assignments).contains_key(container_id);
        if is_known { self.assign(container_id, resources).map(drop) } else { Ok(()) }
    }

    fn cleanup(&self, container_id: &ContainerId) -> Result<(), IsolationError> {
        let mut assignments = lock(&self.assignments);
        if assignments.remove(container_id).flatten().is_some() {
            self.write(&assignments, None)?;
        }
        drop(assignments);
        self.cgroups.remove(container_id)
    }
}

/// Parses a list of CPUs in the kernel's format, such as `0-3,8`.
fn parse_cpus(text: &str) -> Option<Cpus> {
    /// Maximum number of CPUs. Source: the kernel's limit for all architectures.
    const MAX_CPUS: u32 = 8192;
    let mut all = Cpus::new();
    for part in text.trim().split(',').filter(|part| !part.is_empty()) {
        let (first, last) = part.split_once('-').unwrap_or((part, part));
        let first: u32 = first.parse().ok()?;
        let last: u32 = last.parse().ok()?;
        if last >= MAX_CPUS {
            return None;
        }
        all.extend(first..=last);
    }
    Some(all)
}

/// Formats a list of CPUs like the kernel.
fn format_cpus(cpus: &Cpus) -> String {
    let mut parts: Vec<(u32, u32)> = Vec::new();
    for cpu in cpus {
        match parts.last_mut() {
            Some((_, last)) if *last + 1 == *cpu => *last = *cpu,
            _ => parts.push((*cpu, *cpu)),
        }
    }
    let format_range = |(first, last): &(u32, u32)| {
        if first == last { first.to_string() } else { format!("{first}-{last}") }
    };
    parts.iter().map(format_range).collect::<Vec<_>>().join(",")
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
            let isolator =
                CpusetIsolator { cgroups, all: Cpus::from([0, 1]), pin: true, assignments: Mutex::default() };
            for (name, cpus) in [("own", "0"), ("shares", "1")] {
                std::fs::create_dir(isolator.cgroups.base.join(name)).unwrap();
                std::fs::write(isolator.cgroups.base.join(name).join("cpuset.cpus"), cpus).unwrap();
            }
            for name in order {
                let container_id = ContainerId::from(name);
                let state = json!({ "is_exclusive": name == "own" });
                let container = RecoveredContainer {
                    container_id: &container_id,
                    pid: 1,
                    sandbox: temp.path(),
                    resources: &resources,
                    state: &state,
                };
                isolator.recover(&container).unwrap();
            }
            let assignments = lock(&isolator.assignments).clone();
            assert_eq!(
                assignments,
                BTreeMap::from([("own".into(), Some(Cpus::from([0]))), ("shares".into(), None)])
            );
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

    #[test]
    fn cpu_lists_have_the_format_of_the_kernel() {
        for text in ["", "0", "0-3,8", "1-2,4,6-7"] {
            assert_eq!(format_cpus(&parse_cpus(text).unwrap()), text);
        }
        assert_eq!(parse_cpus("0-9999999"), None);
        assert_eq!(parse_cpus("a"), None);
    }
}
