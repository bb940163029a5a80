//! The records that a job gets for the tasks which it adopts.

use std::collections::{BTreeMap, BTreeSet};

use api::job_file::JobId;
use libactor::Time;
use protocol::recovery::Work;
use protocol::{AgentId, FrameworkId, TaskState};

use super::RecoveryView;
use super::evidence::Stray;
use super::findings::is_storable;
use crate::fleet::ip_of;
use crate::store::{Attempt, TaskKey};

/// The template of an adopted task whose description is lost. Real ones count from 1.
pub(crate) const UNKNOWN_TEMPLATE: u64 = 0;

/// The record for a stray.
pub(crate) struct AdoptedTask {
    pub(crate) key: TaskKey,
    pub(crate) attempt: Attempt,
    /// Whether the task has a token that these masters cannot verify.
    pub(crate) has_lost_token: bool,
}

impl Stray {
    /// Describes the wait of a job for this task of one of its runs.
    pub(crate) fn describe_wait(&self) -> String {
        format!(
            "waits for the task {} of an earlier run; if its host is lost, submit the job again",
            self.task.id
        )
    }
}

impl RecoveryView<'_> {
    pub(crate) fn stray_problem(&self, name: &JobId, is_restored: bool) -> Option<String> {
        let spec = &self.tables.current(name).spec;
        let stray = self
            .strays(name)
            .into_iter()
            .find(|stray| is_restored || self.could_run_on(spec, &stray.agent_id))?;
        if let Some(steps) = self.steps_before_adoption(name, std::slice::from_ref(&stray)) {
            return Some(format!("cannot adopt its running task {} yet; {steps}", stray.task.id));
        }
        Some(format!(
            "cannot adopt its running task {}; wait for its end or use 'meseta task kill', and submit the job again",
            stray.task.id
        ))
    }

    /// Reports whether a run is overdue that may have taken place without a trace in the ledgers.
    pub(crate) fn may_have_run(&self, name: &JobId) -> bool {
        self.tables.jobs[name]
            .timetable
            .next
            .is_some_and(|next| next <= self.now && self.lacks_results_since(next))
    }

    /// Returns the framework with the most surviving tasks, unless the present one has any.
    pub(crate) fn surviving_framework(&self) -> Option<FrameworkId> {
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
    pub(crate) fn record_for(&self, name: &JobId, stray: Stray) -> AdoptedTask {
        let Stray { agent_id, task } = stray;
        let work = &task.origin.work;
        let stored =
            self.tables.find_version(name, work.version).filter(|_| work.tag == self.tables.jobs[name].tag);
        let stored = stored.filter(|version| version.describes(work));
        let version = stored.unwrap_or(self.tables.current(name));
        let key = self.free_key(self.key_for(name, work, task.origin.serial));
        let is_identified = stored.is_some() || !work.is_service;
        let mut attempt = Attempt::new(task.id, task.framework_id, agent_id, version);
        attempt.template = if is_identified { version.template } else { UNKNOWN_TEMPLATE };
        attempt.fingerprint = (!is_identified).then_some(work.fingerprint);
        self.locate(&mut attempt);
        attempt.ports.clone_from(&task.origin.ports);
        attempt.position = task.origin.position;
        attempt.launched_at = task
            .since
            .map_or(self.now, |since| Time::from_nanos(since.max(work.submitted_at).0).min(self.now));
        attempt.special_resources = Some(task.resources);
        attempt.gpus = task.gpus;
        attempt.confirmed = false;
        // A sidecar that has ended already will not report that again.
        let working = self.memory.working_sidecars(&attempt, &version.spec);
        if working.is_empty() {
            attempt.sidecars.clear();
        }
        for sidecar in &mut attempt.sidecars {
            sidecar.state =
                if working.contains(&sidecar.name) { TaskState::Running } else { TaskState::Finished };
        }
        attempt.token_hash =
            self.tables.verify_token(version, &attempt, task.origin.grants.token).map(Box::new);
        let has_lost_token = task.origin.grants.token.is_some() && attempt.token_hash.is_none();
        if has_lost_token && (version.spec.ingress().is_some() || version.spec.task.serves_actors()) {
            // This task cannot read its routes or its state, so it is replaced as in an update.
            attempt.template = UNKNOWN_TEMPLATE;
            attempt.fingerprint = None;
        }
        AdoptedTask { key, attempt, has_lost_token }
    }

    /// Returns the key for a reported task. The members of a gang retain adjacent keys.
    pub(super) fn key_for(&self, name: &JobId, work: &Work, serial: u64) -> TaskKey {
        let job = &self.tables.jobs[name];
        let is_predecessor = work.tag != job.tag || (!work.is_service && serial <= job.launched);
        let offset = if is_predecessor { job.launched } else { 0 };
        TaskKey { job: name.clone(), serial: serial + offset }
    }

    /// Returns the first unused key from this one on.
    pub(crate) fn free_key(&self, mut key: TaskKey) -> TaskKey {
        while self.tables.tasks.contains_key(&key) || self.tables.ended.contains_key(&key) {
            key.serial += 1;
        }
        key
    }

    /// Adds the addresses of the agent that has reported a task.
    pub(super) fn locate(&self, attempt: &mut Attempt) {
        let agent = &self.memory.agents[&attempt.agent_id].capacity;
        attempt.host.clone_from(&agent.info.hostname);
        attempt.ip = ip_of(&agent.address);
        attempt.agent_address.clone_from(&agent.address);
    }

    /// Returns a task of a run that its job can neither adopt nor start beside: a migration, or one that has the job's data.
    pub(crate) fn stray_run(&self, name: &JobId) -> Option<Stray> {
        let spec = self
            .tables
            .active_spec(name)
            .filter(|spec| spec.service().is_some() || spec.task.disk().is_some() || spec.task.has_data())?;
        let runs = self.memory.runs_of(name).into_iter().filter(|run| !self.tables.is_active(run));
        runs.flat_map(|run| self.strays(&run)).find(|stray| {
            let awaits_adoption =
                self.hold().is_some() && self.tables.current(name).describes(&stray.task.origin.work);
            !awaits_adoption && self.could_run_on(spec, &stray.agent_id)
        })
    }

    /// Returns the blocked jobs whose earlier runs have ended on an agent.
    pub(crate) fn jobs_released_by(&self, id: &AgentId) -> BTreeSet<JobId> {
        let pages = self.memory.agents[id].inventory.ledger.iter().flat_map(|ledger| ledger.pages.values());
        let mut names: BTreeSet<_> =
            pages.filter_map(|page| JobId::from(page.work.job.as_str()).parent()).collect();
        names.retain(|name| {
            let own = self.tables.jobs.get(name).and_then(|job| job.recovery.as_ref());
            own.is_some_and(|own| own.blocker.is_some() && own.awaited_agent.as_ref() == Some(id))
                && !self.tables.is_frozen(name)
                && self.stray_run(name).is_none_or(|stray| stray.agent_id != *id)
        });
        names
    }

    /// Returns the highest serial number of a job in its records and in the reports.
    pub(crate) fn highest_serial(&self, name: &JobId) -> u64 {
        let recorded =
            self.tables.tasks.of(name).chain(self.tables.ended.of(name)).map(|(key, _)| key.serial);
        let running = self.memory.survivors(name).map(|(_, task)| task.origin.serial);
        let ended = self.memory.ends(name).into_iter().map(|end| end.entry.serial);
        recorded.chain(running).chain(ended).fold(self.tables.jobs[name].launched, u64::max)
    }
}
