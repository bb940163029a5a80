//! The correction of a job's records by the findings.

use std::collections::{BTreeMap, BTreeSet};

use api::job_file::{JobId, JobKind};
use api::recovery::Confirmation;
use libactor::Time;
use protocol::TaskState;
use protocol::notation::counted;
use protocol::recovery::{HoldCause, WorkResult};

use crate::core::alarms::Alarm;
use crate::core::recovery::{
    AdoptedTask, JobFate, JobFindings, LostRun, Stray, UNKNOWN_TEMPLATE, submitted_at, suffix_of,
};
use crate::core::store::{ClusterFault, JobResult, Mandate, StopCause, TaskKey, VolumeClaim, VolumeKey};
use crate::core::{JobEvent, Jobs, Output};
use crate::launch::fingerprint;
use crate::time::next_run;

/// Serial numbers that a restored job skips, because an agent that has not reported may have tasks with them.
const SKIPPED_SERIALS: u64 = 1_000_000;

impl Jobs {
    fn adopt_claim(&mut self, name: &JobId, key: VolumeKey, claim: VolumeClaim) {
        self.record_adoption(name, format!("adopted the volume {} on {}", claim.id, claim.host));
        self.tables.volumes.insert(key, claim);
    }

    /// Records an event that the submitter of the job also learns at once.
    fn record_adoption(&mut self, name: &JobId, event: String) {
        self.recovery.note_adoption(name, event.clone());
        self.record_event(name, event);
    }

    /// Adopts the instances of a service during the hold, so that they get traffic.
    pub(super) fn adopt_early(&mut self, name: &JobId) {
        if !self.is_active(name)
            || self.tables.is_frozen(name)
            || self.current(name).spec.kind() != JobKind::Service
            || !self.recovery().suspends(name)
        {
            return;
        }
        let JobFindings { adoptable, mut vanished, .. } = self.recovery().findings(name, true);
        let positions: BTreeSet<u32> = adoptable.iter().map(|stray| stray.task.origin.position).collect();
        // The others remain as the evidence that the service was stopped or scaled down.
        vanished.retain(|key| positions.contains(&self.tables.tasks[key].position));
        self.close_tasks(name, vanished);
        self.adopt_tasks(name, adoptable);
        // No further agent can change anything about a newly submitted service that has exactly its instances.
        let mut positions: Vec<u32> = self.tasks(name).map(|task| task.position).collect();
        positions.sort_unstable();
        if self.recovery.last_recovery().is_some_and(|hold| hold.cause == HoldCause::NoState)
            && positions.into_iter().eq(0..self.job(name).size())
            && self.tasks(name).all(|task| task.template != UNKNOWN_TEMPLATE)
        {
            self.edit_recovery(name).is_exempt = true;
            self.skip_used_serials(name, 0);
            self.restart_rollout(name);
        }
    }

    /// Corrects the records of a job, at the confirmation or else at a later submission.
    pub(in crate::core) fn settle(&mut self, name: &JobId, confirmation: Option<Confirmation>) {
        // The new runs of another job can displace an ended one. The records of an unreadable job are not written.
        if !self.tables.jobs.contains_key(name) || self.tables.is_frozen(name) {
            return;
        }
        let is_restored = confirmation.is_some() && !self.recovery().has_flag(name, |own| own.is_exempt);
        let choice = confirmation.unwrap_or_default();
        let JobFindings { fate, adoptable, vanished, succeeded, failed, runs } =
            self.recovery().findings(name, is_restored);
        let kind = self.current(name).spec.kind();
        let volumes = self.recovery().volume_findings(name, &adoptable, confirmation.is_some());
        for (key, claim) in volumes.adoptable {
            self.adopt_claim(name, key, claim);
        }
        self.close_tasks(name, vanished);
        if !choice.rerun {
            self.add_results(name, &succeeded, &failed);
        }
        self.adopt_tasks(name, adoptable);
        self.adopt_size(name);
        if kind == JobKind::Scheduled {
            self.continue_schedule(name, &runs, confirmation);
        } else {
            let is_old =
                is_restored && self.is_active(name) && !self.recovery().has_flag(name, |own| own.is_fresh);
            self.skip_used_serials(name, if is_old { SKIPPED_SERIALS } else { 0 });
        }
        self.restart_rollout(name);
        let is_overruled = if kind == JobKind::Batch { choice.rerun } else { choice.revert };
        if !is_overruled {
            self.apply_fate(name, fate);
        }
        let problem = volumes.problem.or_else(|| self.recovery().stray_problem(name, is_restored));
        if let Some(problem) = problem.filter(|_| self.is_active(name)) {
            self.block(name, problem);
        }
    }

    fn restart_rollout(&mut self, name: &JobId) {
        self.tables.jobs.edit_in_memory(name).restart_deadline(self.now);
        self.stale.insert(name.clone());
    }

    fn apply_fate(&mut self, name: &JobId, fate: JobFate) {
        let Some(finding) = fate.finding() else { return };
        match fate {
            JobFate::Continues => {}
            JobFate::Stopped | JobFate::Superseded => {
                self.decide(name, JobResult::Stopped, format!("it {finding}"))
            }
            JobFate::Changed => self.block(name, format!("{finding}; submit its current file")),
            JobFate::Uncertain => {
                self.tables.jobs.edit(name).hold.get_or_insert(Mandate::Member);
                self.record_event(name, format!("held: it {finding}"));
            }
        }
    }

    fn block(&mut self, name: &JobId, problem: String) {
        self.record_event(name, problem.clone());
        self.edit_recovery(name).blocker =
            Some(problem.chars().take(2 * crate::limits::MAX_MESSAGE_CHARS).collect());
        // The job could not carry out a preemption.
        self.rebook_job(name);
    }

    /// Moves tasks that have ended unnoticed into the history. Their results are counted apart.
    fn close_tasks(&mut self, name: &JobId, keys: Vec<TaskKey>) {
        if keys.is_empty() {
            return;
        }
        let ends: BTreeMap<_, _> =
            self.recovery.ends(name).iter().map(|end| (end.suffix(), *end.entry)).collect();
        for key in keys {
            let Some(mut task) = self.remove_task(&key) else { continue };
            let end = ends.get(suffix_of(&task));
            (task.state, task.exit_status) = match end.map(|end| end.result) {
                Some(WorkResult::Succeeded) => (TaskState::Finished, Some(0)),
                Some(WorkResult::Failed(status)) => (TaskState::Failed, status),
                Some(WorkResult::Killed) => (TaskState::Killed, None),
                Some(WorkResult::Interrupted) | None => (TaskState::Gone, None),
            };
            let report = task.final_report.get_or_insert_default();
            report.at = end.map(|end| Time::from_nanos(end.at.0));
            report.fault = (task.state != TaskState::Failed).then_some(ClusterFault::Restore);
            task.message = "ended before the recovery of the cluster".to_owned();
            task.sidecars.clear();
            self.close_attempt(name, &mut task);
            self.held.push(Output::Notify(JobEvent::Task(
                self.tables.version(name, task.version).clone(),
                task.clone(),
            )));
            self.retire_member(&key, &task);
            self.tables.archive(self.now, &key, task);
        }
    }

    fn add_results(&mut self, name: &JobId, succeeded: &BTreeSet<u32>, failed: &BTreeMap<u32, i32>) {
        if succeeded.is_empty() && failed.is_empty() {
            return;
        }
        let version = self.current(name).clone();
        for position in succeeded {
            self.add_unrecorded_result(name, *position, 0);
        }
        for (position, status) in failed {
            self.add_unrecorded_result(name, *position, *status);
        }
        let job = self.tables.jobs.edit(name);
        job.released = true;
        let is_over = job.tally.done.count() == u64::from(version.spec.size());
        self.record_adoption(
            name,
            format!("learned from the agents: {} succeeded, {} failed", succeeded.len(), failed.len()),
        );
        if is_over && !failed.is_empty() {
            let reason =
                format!("{} failed before the recovery of the cluster", counted(failed.len(), "task"));
            self.decide(name, JobResult::Failed, reason);
        }
    }

    fn adopt_tasks(&mut self, name: &JobId, strays: Vec<Stray>) {
        let agents: BTreeSet<_> = strays.iter().map(|stray| stray.agent_id.clone()).collect();
        if !strays.is_empty() {
            self.record_adoption(name, format!("adopted {}", counted(strays.len(), "running task")));
            self.tables.jobs.edit(name).released = true;
            self.subscription.reconsider_roles();
            self.timers.set(Alarm::Reconcile, self.now);
            self.stale.insert(name.clone());
        }
        let mut overtaking = Vec::new();
        for stray in strays {
            overtaking.extend(self.recovery.overtaking_end(&stray));
            self.adopt_task(name, stray);
        }
        let identified = self.identify_tasks(name);
        if identified > 0 && agents.is_empty() {
            self.record_adoption(name, format!("adopted {}", counted(identified, "running task")));
        }
        for id in agents {
            self.update_agent(&id, Some(self.recovery().capacity_with_strays(&id)));
        }
        for mut status in overtaking {
            // The update was acknowledged at its arrival.
            status.uuid = None;
            self.status_update(status, &mut Vec::new());
        }
    }

    fn adopt_task(&mut self, name: &JobId, stray: Stray) {
        let volume = VolumeKey::of_instance(name, stray.task.origin.position);
        if let Some(claim) = self.recovery().claim_of_stray(&volume, &stray) {
            self.adopt_claim(name, volume, claim);
        }
        let work = &stray.task.origin.work.clone();
        let AdoptedTask { key, attempt } = self.recovery().record_for(name, stray);
        self.tables.add_task(key.clone(), attempt);
        self.edit_volumes(|volumes| volumes.adopt_disk(&key, work));
        self.book_task(&key);
        self.touch_task(&key);
        // Another member may have decided the result of its gang.
        if self.tables.jobs[name].tally.has_result(self.tables.tasks[&key].position) {
            self.stop_task(&key, StopCause::OtherRank);
        }
    }

    /// Assigns the adopted instances to the current version, if that describes them. Returns their number.
    fn identify_tasks(&mut self, name: &JobId) -> usize {
        let mut identified = 0;
        let version = self.current(name).clone();
        for key in self.tables.tasks.keys_of_where(name, |task| task.fingerprint.is_some()) {
            let task = &self.tables.tasks[&key];
            let has_duplicate =
                || self.tasks(name).filter(|other| other.position == task.position).count() > 1;
            if task.fingerprint != Some(fingerprint(&version.spec))
                || (version.spec.is_exclusive() && has_duplicate())
            {
                continue;
            }
            let task = self.tables.tasks.edit(&key);
            task.fingerprint = None;
            task.version = version.number;
            task.template = version.template;
            // This version may have other checks.
            task.confirmed = false;
            self.timers.set(Alarm::Reconcile, self.now);
            identified += 1;
            self.book_task(&key);
            self.touch_task(&key);
        }
        identified
    }

    /// Ensures that no further task gets the ID or the key of an earlier one.
    fn skip_used_serials(&mut self, name: &JobId, margin: u64) {
        let launched = self.tables.jobs[name].launched;
        let highest = self.recovery().highest_serial(name) + margin;
        if highest > launched {
            self.tables.jobs.edit(name).launched = highest;
        }
    }

    /// Adds the runs that may be unfinished, and continues the schedule after the last run.
    fn continue_schedule(&mut self, name: &JobId, runs: &[LostRun], confirmation: Option<Confirmation>) {
        let version = self.current(name).clone();
        let Some(schedule) = version.spec.schedule().filter(|_| self.is_active(name)) else { return };
        for (index, run) in runs.iter().enumerate() {
            let is_needed = run.is_running || (index + 1 == runs.len() && confirmation.is_some());
            if is_needed && run.work.fingerprint == fingerprint(&version.spec) {
                self.tables.jobs.edit(name).launched = run.number - 1;
                match self.start_run(name, submitted_at(&run.work).min(self.now), "") {
                    Ok(added) => self.settle(&added, confirmation),
                    Err(refusal) => {
                        self.record_event(name, format!("cannot adopt run {}: {refusal}", run.number))
                    }
                }
            }
            self.tables.jobs.edit(name).launched = run.number;
        }
        let Some(choice) = confirmation else { return };
        let mut covered_until = runs.iter().map(|run| submitted_at(&run.work).min(self.now)).max();
        if !runs.is_empty() {
            self.record_event(name, format!("learned from the agents: {}", counted(runs.len(), "run")));
        }
        if self.recovery().may_have_run(name) && !choice.rerun {
            self.record_event(name, "skipped the runs before the recovery: they may have run".to_owned());
            covered_until = Some(self.now);
        }
        let Some(covered_until) = covered_until else { return };
        let timetable = &mut self.tables.jobs.edit(name).timetable;
        timetable.repetitions += runs.len() as u64;
        timetable.queued = None;
        timetable.parents_done.clear();
        if timetable.next.is_some_and(|next| next <= covered_until) {
            timetable.next = next_run(schedule, covered_until, timetable.origin);
        }
    }
}
