//! The launches whose ends the records lack. This module only collects and orders the ends, which are then judged like
//! any others.

use std::collections::{BTreeMap, BTreeSet};

use api::job_file::{JobId, JobKind, JobSpec};
use libactor::Time;
use protocol::recovery::LedgerEntry;
use protocol::{TaskState, UnixTime};

use super::RecoveryView;
use super::evidence::{ReportedEnd, suffix_of};
use super::findings::JobFindings;
use crate::store::{Attempt, StopCause, Tables, TaskKey};

/// Time by which the kill of a rank may seem to precede its cause, because the clocks of agents differ.
const CLOCK_TOLERANCE_NANOS: u64 = 1_000_000_000;

/// A member of a launch.
pub(crate) struct PastTask {
    pub(crate) key: TaskKey,
    pub(crate) position: u32,
    /// Present if the task has no record yet.
    pub(crate) attempt: Option<Box<Attempt>>,
    /// Absent if no agent has recorded the end.
    pub(crate) entry: Option<LedgerEntry>,
}

impl PastTask {
    pub(crate) fn has_state(&self, state: TaskState) -> bool {
        self.entry.is_some_and(|entry| entry.state == state)
    }

    fn was_killed(&self) -> bool {
        self.entry.is_some_and(|entry| entry.is_ordered_kill())
    }

    fn order(&self) -> u64 {
        let delay = if self.was_killed() { CLOCK_TOLERANCE_NANOS } else { 0 };
        self.entry.map_or(0, |entry| entry.at.0.saturating_add(delay))
    }
}

/// One task, or the members of a gang that have started together.
#[derive(Default)]
pub(crate) struct PastLaunch {
    pub(super) element: u32,
    /// The members that have ended, in the order of their ends.
    pub(crate) ended: Vec<PastTask>,
    /// The members that still run.
    pub(crate) running: Vec<PastTask>,
    /// The members among the ended ones that may still run, because the lost scheduler had given them up.
    pub(crate) abandoned: Vec<Attempt>,
    /// The recorded members on agents that have not reported.
    unreported: Vec<PastTask>,
    /// Whether any member has a record. The ends of those without one were counted then.
    is_recorded: bool,
    /// Whether the records have the reason for a kill.
    is_stopping: bool,
    /// Whether that reason is a preemption or a requeue, which a stop may have overtaken.
    is_interrupted: bool,
    /// Whether the element was launched again.
    pub(crate) is_followed: bool,
    /// Whether a member has disappeared without a trace.
    pub(crate) has_gap: bool,
    /// Whether all such members have never reached their agents, and the others may start again.
    is_undelivered: bool,
}

impl PastLaunch {
    /// Returns the first end that concerns all members.
    fn leading_end(&self, spec: &JobSpec) -> Option<&PastTask> {
        let leads = |task: &PastTask| spec.ends_with_rank_0() && spec.rank(task.position) == 0;
        self.ended.iter().find(|task| leads(task) || !task.has_state(TaskState::Finished))
    }

    /// Reports whether the lost scheduler has killed the tasks for good.
    pub(crate) fn was_cancelled(&self, spec: &JobSpec) -> bool {
        let entry = self.leading_end(spec).and_then(|task| task.entry);
        !self.is_followed
            && (!self.is_stopping || self.is_interrupted)
            && entry.is_some_and(|entry| entry.is_final_kill())
    }

    /// Reports whether the ends may have given the element its result, after which its other tasks are killed.
    pub(super) fn may_decide(&self, spec: &JobSpec) -> bool {
        let has_success = self.ended.iter().any(|task| task.has_state(TaskState::Finished));
        let concerns_all = spec.members() == 1 || self.has_gap || self.leading_end(spec).is_some();
        concerns_all && !self.was_cancelled(spec) && (!self.is_followed || has_success)
    }

    /// Reports whether no agent can have had a later launch of the element.
    pub(super) fn is_last(&self, spec: &JobSpec) -> bool {
        let has_retries = spec.batch().is_some_and(|batch| batch.retry.retries > 0);
        let is_final = |task: &PastTask| {
            task.was_killed()
                || task.has_state(TaskState::Finished)
                || (task.has_state(TaskState::Failed) && !has_retries)
        };
        !self.is_followed
            && !self.has_gap
            && !self.leading_end(spec).is_some_and(PastTask::was_killed)
            && self.ended.iter().all(is_final)
    }

    /// Reports whether the tasks may have had a result that no agent has reported.
    pub(super) fn lacks_result(&self) -> bool {
        self.has_gap && !self.is_undelivered && !self.is_followed && !self.is_stopping
    }

    /// Returns the latest start or success of an ended member, by the clocks of their agents. Neither follows the stop of a job.
    pub(super) fn last_progress(&self) -> Option<UnixTime> {
        let progress = |entry: LedgerEntry| {
            if entry.state == TaskState::Finished { Some(entry.at) } else { entry.started_at }
        };
        self.ended.iter().filter_map(|task| progress(task.entry?)).max()
    }

    /// Returns the latest end of a member, by the clocks of the agents.
    pub(super) fn ended_at(&self) -> Option<UnixTime> {
        self.ended.iter().filter_map(|task| Some(task.entry?.at)).max()
    }

    fn is_lone(&self, test: impl Fn(&PastTask) -> bool) -> bool {
        self.running.is_empty() && matches!(self.ended.as_slice(), [task] if test(task))
    }
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct LaunchKey {
    element: u32,
    /// The serial number of rank 0. The other ranks have the next numbers.
    first_serial: u64,
}

impl LaunchKey {
    fn of(spec: &JobSpec, position: u32, serial: u64) -> Self {
        Self {
            element: spec.element(position),
            first_serial: serial.saturating_sub(spec.rank(position).into()),
        }
    }
}

impl RecoveryView<'_> {
    /// Returns the launches with vanished tasks or with these ends, by element and then by age.
    pub(super) fn past_launches(
        &self,
        name: &JobId,
        findings: &JobFindings,
        ends: &[ReportedEnd<'_>],
    ) -> Vec<PastLaunch> {
        let spec = &self.tables.current(name).spec;
        let mut launches = self.recorded_launches(name, &findings.vanished);
        for stray in &findings.adoptable {
            let origin = &stray.task.origin;
            let position = origin.position;
            let key = self.key_for(name, &origin.work, origin.serial);
            let attempt = spec.gang().map(|_| self.record_for(name, stray.clone()).attempt.into());
            let launch = launches.entry(LaunchKey::of(spec, position, key.serial)).or_default();
            launch.running.push(PastTask { key, position, attempt, entry: None });
        }
        let mut known: BTreeSet<_> = self.tables.tasks(name).map(|task| task.id.clone()).collect();
        known.extend(findings.adoptable.iter().map(|stray| stray.task.id.clone()));
        for end in ends {
            let Some(attempt) = self.ended_attempt(name, end).filter(|new| known.insert(new.id.clone()))
            else {
                continue;
            };
            let key = self.key_for(name, end.work, end.entry.serial);
            let position = attempt.position;
            let launch = launches.entry(LaunchKey::of(spec, position, key.serial)).or_default();
            launch.ended.push(PastTask {
                key,
                position,
                attempt: Some(attempt.into()),
                entry: Some(*end.entry),
            });
        }
        let mut list: Vec<PastLaunch> = Vec::new();
        for (LaunchKey { element, .. }, mut launch) in launches {
            launch.element = element;
            launch.ended.sort_by_key(PastTask::order);
            launch.has_gap = launch.ended.iter().any(|task| task.entry.is_none())
                || (!launch.is_recorded
                    && launch.ended.len() + launch.running.len() < spec.members() as usize);
            let mut traceless = launch.ended.iter().filter(|task| task.entry.is_none());
            let has_started = traceless.clone().count() < spec.members() as usize;
            launch.is_undelivered = launch.is_recorded
                && (!has_started || self.may_repeat(name))
                && traceless.all(|task| self.memory.would_have_trace(&self.tables.tasks[&task.key]));
            if let Some(earlier) = list.last_mut().filter(|earlier| earlier.element == element) {
                // The late success of an unreachable task stops its replacement.
                let is_duplicate = spec.members() == 1
                    && earlier.is_lone(|task| task.has_state(TaskState::Finished))
                    && launch.is_lone(PastTask::was_killed);
                if is_duplicate {
                    launch.is_stopping = true;
                } else {
                    self.mark_as_followed(spec, earlier);
                }
            }
            list.push(launch);
        }
        list.retain(|launch| !launch.ended.is_empty() || launch.has_gap);
        list
    }

    fn recorded_launches(&self, name: &JobId, vanished: &[TaskKey]) -> BTreeMap<LaunchKey, PastLaunch> {
        let spec = &self.tables.current(name).spec;
        let entries: BTreeMap<_, _> =
            self.memory.ends(name).iter().map(|end| (end.suffix(), *end.entry)).collect();
        let mut launches: BTreeMap<LaunchKey, PastLaunch> = BTreeMap::new();
        for (key, task) in self.tables.tasks.of(name) {
            let launch = launches.entry(LaunchKey::of(spec, task.position, key.serial)).or_default();
            launch.is_recorded = true;
            launch.is_stopping |= task.is_stopping() || task.has_failed_sidecar();
            launch.is_interrupted |= task.element.result.is_none()
                && task.stop.is_some_and(|stop| {
                    matches!(stop.cause, StopCause::Preemption | StopCause::Requeue { .. })
                });
            if vanished.binary_search(key).is_ok() {
                let entry = entries.get(suffix_of(task)).copied();
                launch.ended.push(PastTask { entry, ..self.recorded_member(key) });
            } else if self.memory.agents.contains_key(&task.agent_id) {
                launch.running.push(self.recorded_member(key));
            } else {
                launch.unreported.push(self.recorded_member(key));
            }
        }
        launches
    }

    fn recorded_member(&self, key: &TaskKey) -> PastTask {
        PastTask { key: key.clone(), position: self.tables.tasks[key].position, attempt: None, entry: None }
    }

    fn mark_as_followed(&self, spec: &JobSpec, launch: &mut PastLaunch) {
        launch.is_followed = true;
        // No success has counted, so none may hide the end for which the element has started again.
        launch.ended.sort_by_key(|task| task.has_state(TaskState::Finished));
        if spec.gang().is_none() {
            return;
        }
        // A gang starts again only after all its members were given up.
        for task in launch.unreported.drain(..).chain(launch.running.drain(..)) {
            let attempt = task.attempt.as_deref().unwrap_or_else(|| &self.tables.tasks[&task.key]);
            launch.abandoned.push(attempt.clone());
            launch.ended.push(task);
        }
    }

    /// Describes a task of a ledger as it was at its launch.
    fn ended_attempt(&self, name: &JobId, end: &ReportedEnd<'_>) -> Option<Attempt> {
        let version = self.tables.current(name);
        let LedgerEntry { position, serial, started_at, at, .. } = *end.entry;
        let id = version.task_id(position, &end.work.tag, serial);
        let framework_id = self.framework.cloned().unwrap_or_else(|| "".into());
        let mut attempt = Attempt::new(id, framework_id, end.agent_id.clone(), version);
        self.locate(&mut attempt);
        attempt.position = position;
        attempt.launched_at =
            Time::from_nanos(started_at.unwrap_or(at).max(end.work.submitted_at).0).min(self.now);
        super::findings::is_storable(attempt.id.as_str()).then_some(attempt)
    }
}

impl Tables {
    /// Records that the current version of a job has had a task, so that it had met its conditions.
    pub(crate) fn note_earlier_start(&mut self, name: &JobId, launched_at: Time) {
        let is_batch = self.current(name).spec.kind() == JobKind::Batch;
        let job = self.jobs.edit(name);
        job.released = true;
        if is_batch {
            job.tally.has_started = true;
            // Attempts from before the submission belong to an earlier job, so neither their files nor their late results count.
            job.submitted_at = job.submitted_at.min(launched_at);
        }
    }
}
