//! Reads the resource usage of containers.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::{Arc, Weak};
use std::time::Duration;

use linux::procfs;
use linux::task_dir::{TaskDir, TaskFile};
use protocol::ContainerId;
use protocol::step_history::{HISTORY_FILE, StepHistory};
use protocol::wire::v1::ContainerStatus;

use super::ledger::sample;
use super::records::ContainerRecord;
use super::shared::ContainerParts;
use super::steps::ContainerStep;
use crate::host::context::StepError;
use crate::host::usage;
use crate::host::watcher::Watcher;
use crate::interface::ContainerKind;
use crate::interface::Meter;
use crate::interface::StoredImages;
use crate::plan::{Consumption, Usage};

/// Interval between two samples. Not in Mesos.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(5);

/// Holds a weak reference, so that readers of statistics do not keep the containerizer alive.
pub(super) struct ContainerMeter(pub(super) Weak<ContainerParts>);

impl Meter for ContainerMeter {
    fn read(&self, containers: &[(ContainerId, u32)]) -> BTreeMap<ContainerId, Usage> {
        let Some(parts) = self.0.upgrade() else { return BTreeMap::new() };
        let mut all = parts.usage(containers);
        for (container_id, usage) in &mut all {
            let nested = parts.family.limited_children(container_id);
            if !nested.is_empty() {
                for child in self.read(&nested).values() {
                    usage.include(child);
                }
            }
        }
        for (container_id, main) in containers {
            if let Some(usage) = all.get_mut(container_id) {
                let in_docker = parts.provisioner.docker_processes(container_id).first().copied();
                usage.traffic =
                    super::traffic::of_process(in_docker.unwrap_or(main.cast_signed())).or(usage.traffic);
            }
        }
        all
    }

    fn measure_consumption(&self, container_id: &ContainerId) {
        if let Some(parts) = self.0.upgrade() {
            parts.measure_consumption(container_id);
        }
    }

    fn consumption(&self, container_id: &ContainerId) -> Option<Consumption> {
        self.0.upgrade()?.ledger.total(container_id)
    }

    fn step_history(&self, container_id: &ContainerId) -> Option<Arc<StepHistory>> {
        self.0.upgrade()?.ledger.step_history(container_id)
    }

    fn is_silent(&self, container_id: &ContainerId) -> bool {
        let container = self.0.upgrade().and_then(|parts| parts.family.find(container_id));
        let sandbox = container.and_then(|container| TaskDir::open(&container.sandbox).ok());
        sandbox.is_some_and(|sandbox| crate::sandbox_gc::is_silent(&sandbox))
    }

    fn processes(&self, container_id: &ContainerId, main: u32) -> Option<Vec<i32>> {
        let parts = self.0.upgrade()?;
        let mut all = BTreeSet::from_iter(parts.tree.processes(container_id, main));
        all.extend(parts.provisioner.docker_processes(container_id));
        // Listed last, so that a process which starts meanwhile never counts as one of the parent.
        for child in parts.family.children(container_id) {
            for pid in parts.tree.processes_in_cgroup(&child) {
                all.remove(&pid);
            }
        }
        Some(Vec::from_iter(all))
    }

    fn pending_steps(&self) -> BTreeMap<ContainerId, ContainerStep> {
        self.0.upgrade().map(|parts| parts.steps.list()).unwrap_or_default()
    }

    fn images(&self) -> Option<Box<dyn StoredImages>> {
        Some(Box::new(self.0.upgrade()?.provisioner.store.clone()))
    }

    fn status(&self, container_id: &ContainerId, status: &mut ContainerStatus) {
        if let Some(parts) = self.0.upgrade() {
            parts.isolators.status(container_id, status);
            status.network_infos.extend(parts.provisioner.networks(container_id));
        }
    }
}

/// Starts the thread that takes samples.
pub(super) fn start_sampling(parts: Weak<ContainerParts>) -> Result<Watcher, StepError> {
    Watcher::start("usage", SAMPLE_INTERVAL, Arc::new(parts), |parts, _| {
        if let Some(parts) = parts.upgrade() {
            parts.sample_consumption();
        }
    })
}

impl ContainerParts {
    /// Starts to count a running container, unless the cgroups of its parent include it.
    pub(super) fn count_consumption(&self, id: &ContainerId) {
        let is_apart = match self.family.kind(id) {
            ContainerKind::Executor | ContainerKind::Limited => true,
            ContainerKind::Nested => self.tree.directory().is_none(),
            ContainerKind::Standalone | ContainerKind::Session => false,
        };
        if is_apart {
            self.ledger.open(id);
        }
    }

    /// Records the kernel's counters for an executor's container and the containers in it. May block.
    pub(super) fn measure_consumption(&self, root: &ContainerId) {
        for id in self.ledger.parts_of(root) {
            let mut reading = self.counters(&id);
            if reading.cpu_time.is_none() && !self.provisioner.is_in_docker(&id) {
                reading.cpu_time =
                    self.family.running_record(&id).and_then(|record| reaped_cpu_time(&record));
            }
            self.ledger.record(&id, reading);
        }
        self.read_step_history(root);
    }

    /// Records the last counters of a container whose cgroups are about to be removed. May block.
    pub(super) fn finish_consumption(&self, id: &ContainerId) {
        self.ledger.record(id, self.counters(id));
        self.read_step_history(id);
        self.ledger.close(id);
    }

    /// Records the steps in the sandbox of a container. Unlike a report of its executor, they survive its kill.
    /// A container's record does not show whether it runs steps, so the absence of the file decides.
    fn read_step_history(&self, id: &ContainerId) {
        let found = self.family.find(id).filter(|container| container.origin.kind != ContainerKind::Session);
        let Some(container) = found else { return };
        let read = || {
            let path = container.sandbox_without_links()?.join(HISTORY_FILE);
            StepHistory::read(TaskFile::locate(&path)?.read()?)
        };
        match read() {
            Ok(history) => self.ledger.record_steps(id, history),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => {
                tracing::debug!(container_id = %id, cause = %error.kind(), "ignoring the records of steps")
            }
        }
    }

    fn counters(&self, id: &ContainerId) -> Consumption {
        // The cgroups of a Docker container contain only its executor.
        if self.provisioner.is_in_docker(id) {
            return Consumption::default();
        }
        let cpu_time = self.tree.cpu_time(id);
        Consumption { cpu_time, peak_mem_bytes: self.isolators.peak_memory(id), ..Consumption::default() }
    }

    fn sample_consumption(&self) {
        let mut sampled = Vec::new();
        for id in self.ledger.next_interval() {
            let Some(record) = self.family.running_record(&id) else { continue };
            let counters = self.counters(&id);
            self.ledger.record(&id, counters);
            let has_gpus = self.family.resources(&id).scalar("gpus").millis() > 0;
            if has_gpus || counters.peak_mem_bytes.is_none() || self.tree.directory().is_none() {
                sampled.push((id, record.pid.cast_unsigned()));
            }
        }
        if sampled.is_empty() {
            return;
        }
        for (id, usage) in self.usage(&sampled) {
            self.ledger.record(&id, sample(&usage));
        }
    }

    /// Returns the usage of containers, without that of children with limits of their own.
    fn usage(&self, containers: &[(ContainerId, u32)]) -> BTreeMap<ContainerId, Usage> {
        let mut all = self.tree.usage(containers);
        for (id, usage) in &mut all {
            self.isolators.usage(id, usage);
            if let Some(earlier) = self.tree.names().earlier_use(id) {
                usage.exclude_cpu_time(earlier.cpu_time);
            }
            self.provisioner.usage(id, usage);
        }
        all
    }
}

/// Returns the CPU time of a container's init process and its executor, which includes that of the children that they
/// have reaped.
fn reaped_cpu_time(record: &ContainerRecord) -> Option<Duration> {
    let processes = if procfs::lists_children() {
        [vec![record.pid], procfs::children(record.pid)].concat()
    } else {
        usage::processes_of_session(&record.container_id, record.pid.cast_unsigned())
    };
    usage::of_processes(processes).map(|usage| usage.cpus_user + usage.cpus_system)
}
