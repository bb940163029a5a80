//! The records that a job gets for the tasks which it adopts.

use std::collections::BTreeMap;

use api::job_file::JobId;
use libactor::Time;
use protocol::FrameworkId;

use super::RecoveryView;
use super::evidence::Stray;
use super::findings::is_storable;
use crate::core::fleet::ip_of;
use crate::core::store::{Attempt, TaskKey};
use crate::launch::fingerprint;

/// The template of an adopted task whose description is lost. Real ones count from 1.
pub(in crate::core) const UNKNOWN_TEMPLATE: u64 = 0;

/// The record for a stray.
pub(in crate::core) struct AdoptedTask {
    pub(crate) key: TaskKey,
    pub(crate) attempt: Attempt,
}

impl RecoveryView<'_> {
    pub(in crate::core) fn stray_problem(&self, name: &JobId, is_restored: bool) -> Option<String> {
        let spec = &self.tables.current(name).spec;
        let stray = self
            .strays(name)
            .into_iter()
            .find(|stray| is_restored || self.could_run_on(spec, &stray.agent_id))?;
        if let Some(steps) = self.steps_before_adoption(name, std::slice::from_ref(&stray)) {
            return Some(format!("cannot adopt its running task {} yet; {steps}", stray.task.id));
        }
        Some(format!(
            "cannot adopt its running task {}; wait for its end or use 'meseta kill', and submit the job again",
            stray.task.id
        ))
    }

    /// Reports whether a run is overdue that may have taken place without a trace in the ledgers.
    pub(in crate::core) fn may_have_run(&self, name: &JobId) -> bool {
        self.tables.jobs[name]
            .timetable
            .next
            .is_some_and(|next| next <= self.now && self.lacks_results_since(next))
    }

    /// Returns the framework with the most surviving tasks, unless the present one has any.
    pub(in crate::core) fn surviving_framework(&self) -> Option<FrameworkId> {
        let awaits_tasks = self.hold().is_none() && !self.tables.abandoned.is_empty();
        if self.memory.last.is_none() || !self.tables.tasks.is_empty() || awaits_tasks {
            return None;
        }
        let mut counts: BTreeMap<&FrameworkId, usize> = BTreeMap::new();
        for task in self.memory.agents.values().flat_map(|agent| &agent.inventory.tasks) {
            *counts.entry(&task.framework_id).or_default() += 1;
        }
        if self.framework.is_some_and(|own| counts.contains_key(own)) {
            return None;
        }
        counts.retain(|id, _| is_storable(id.as_str()));
        counts.into_iter().max_by_key(|(_, count)| *count).map(|(id, _)| id.clone())
    }

    /// Describes a stray as an attempt of its job.
    pub(in crate::core) fn record_for(&self, name: &JobId, stray: Stray) -> AdoptedTask {
        let Stray { agent_id, task } = stray;
        let work = &task.origin.work;
        let stored =
            self.tables.find_version(name, work.version).filter(|_| work.tag == self.tables.jobs[name].tag);
        let stored = stored.filter(|version| fingerprint(&version.spec) == work.fingerprint);
        let version = stored.unwrap_or(self.tables.current(name));
        let mut key = TaskKey { job: name.clone(), serial: task.origin.serial };
        while self.tables.tasks.contains_key(&key) || self.tables.ended.contains_key(&key) {
            key.serial += 1;
        }
        let agent = &self.memory.agents[&agent_id].capacity;
        let is_identified = stored.is_some() || !work.is_service;
        let attempt = Attempt {
            template: if is_identified { version.template } else { UNKNOWN_TEMPLATE },
            fingerprint: (!is_identified).then_some(work.fingerprint),
            host: agent.info.hostname.clone(),
            ip: ip_of(&agent.address),
            agent_address: agent.address.clone(),
            ports: task.origin.ports.clone(),
            position: task.origin.position,
            launched_at: task.since.map_or(self.now, |since| Time::from_nanos(since.0).min(self.now)),
            special_resources: Some(task.resources),
            gpus: task.gpus,
            confirmed: false,
            // A sidecar that has ended already will not report that again.
            sidecars: Vec::new(),
            ..Attempt::new(task.id, task.framework_id, agent_id, version)
        };
        AdoptedTask { key, attempt }
    }

    /// Returns the highest serial number of a job in its records and in the reports.
    pub(in crate::core) fn highest_serial(&self, name: &JobId) -> u64 {
        let recorded =
            self.tables.tasks.of(name).chain(self.tables.ended.of(name)).map(|(key, _)| key.serial);
        let running = self.memory.survivors(name).map(|(_, task)| task.origin.serial);
        let ended = self.memory.ends(name).into_iter().map(|end| end.entry.serial);
        recorded.chain(running).chain(ended).fold(self.tables.jobs[name].launched, u64::max)
    }
}
