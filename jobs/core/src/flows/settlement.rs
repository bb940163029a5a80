//! The correction of a job's records by the findings.

use std::collections::{BTreeMap, BTreeSet};

use api::job_file::{JobId, JobKind};
use api::jobs::RowState;
use api::recovery::Confirmation;
use protocol::notation::counted;
use protocol::recovery::HoldCause;
use protocol::{TaskStatus, stable_hash};

use crate::Jobs;
use crate::admission::Requester;
use crate::alarms::Alarm;
use crate::launch::fingerprint;
use crate::recovery::{
    ABSENT_VOLUME, AdoptedTask, JobFate, JobFindings, LostRun, Stray, UNKNOWN_TEMPLATE, submitted_at,
};
use crate::store::{ElementResult, JobResult, Mandate, StopCause, VolumeClaim, VolumeKey};
use crate::time::next_run;
use crate::volumes::{ReportedDisk, named_keys};

/// Serial numbers that a restored job skips, because an agent that has not reported may have tasks with them.
const SKIPPED_SERIALS: u64 = 1_000_000;

impl Jobs {
    fn adopt_claim(&mut self, name: &JobId, key: VolumeKey, claim: VolumeClaim) {
        self.record_adoption(name, format!("adopted the volume {} on {}", claim.id, claim.host));
        self.tables.unowned_volumes.remove(&stable_hash(&claim.id));
        self.tables.volumes.insert(key, claim);
        self.reconsider_agents();
    }

    /// Records an event that the submitter of the job also learns at once.
    pub(super) fn record_adoption(&mut self, name: &JobId, event: String) {
        // The job has existed before the recovery, so it may have data.
        self.tables.end_first_start(name);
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
        let findings = self.recovery().findings(name, true);
        self.note_past_starts(name, &findings);
        let JobFindings { adoptable, mut past, .. } = findings;
        // The others remain as the evidence that the service was stopped or scaled down.
        past.retain(|launch| launch.is_followed);
        self.replay(name, past);
        let overtaking = self.adopt_tasks(name, adoptable);
        self.apply_overtaking_ends(overtaking);
        let named = named_keys(&self.recovery().spec_with_image_volume(name));
        if !named.is_empty() {
            // Until the confirmation, another agent may report a newer generation of an idle volume.
            for (key, claim) in self.recovery().volume_findings(name, &[], true).adoptable {
                if self.recovery().is_mounted(&claim) {
                    self.adopt_claim(name, key, claim);
                }
            }
        }
        // No further agent can change anything about a newly submitted service that has exactly its instances.
        let mut positions: Vec<u32> = self.tasks(name).map(|task| task.position).collect();
        positions.sort_unstable();
        if self.recovery.last_recovery().is_some_and(|hold| hold.cause == HoldCause::NoState)
            && positions.into_iter().eq(0..self.job(name).size())
            && self.tasks(name).all(|task| task.template == self.current(name).template)
            && named.iter().all(|key| self.tables.volumes.contains_key(key))
            && self.recovery().stray_run(name).is_none()
        {
            self.edit_recovery(name).is_exempt = true;
            self.skip_used_serials(name, 0);
            self.restart_rollout(name);
        }
    }

    /// Corrects the records of a job, at the confirmation or else at a later submission.
    pub(crate) fn settle(&mut self, name: &JobId, confirmation: Option<Confirmation>, requester: &Requester) {
        // The new runs of another job can displace an ended one. The records of an unreadable job are not written.
        if !self.tables.jobs.contains_key(name) || self.tables.is_frozen(name) {
            return;
        }
        let is_restored = confirmation.is_some() && !self.recovery().has_flag(name, |own| own.is_exempt);
        let choice = confirmation.unwrap_or_default();
        let mut findings = self.recovery().findings(name, is_restored);
        let kind = self.current(name).spec.kind();
        let is_overruled = if kind == JobKind::Batch { choice.rerun } else { choice.revert };
        if is_overruled {
            findings.fate = JobFate::Continues;
            findings.discard_results();
        }
        let volume_problem = self.adopt_volumes(name, &findings.adoptable, confirmation.is_some());
        let is_old =
            is_restored && self.is_active(name) && !self.recovery().has_flag(name, |own| own.is_fresh);
        let disk_problem;
        if kind == JobKind::Scheduled {
            disk_problem = self.adopt_disks(name, is_restored);
            self.continue_schedule(name, &findings.runs, confirmation, requester);
            self.apply_fate(name, findings.fate);
        } else {
            self.settle_tasks(name, findings);
            disk_problem = self.adopt_disks(name, is_restored);
            self.skip_used_serials(name, if is_old { SKIPPED_SERIALS } else { 0 });
        }
        self.adopt_size(name);
        self.restart_rollout(name);
        if is_restored && !is_overruled {
            self.protect_files(name);
        }
        let may_lack_volume = self.recovery().may_lack_volume(name, &BTreeMap::new());
        let was_warned = self.recovery().was_warned_of_absent_volume(name);
        let is_empty_volume_accepted = was_warned && self.recovery().blocker(name).is_none();
        if !may_lack_volume && self.is_active(name) && self.recovery().is_fresh(name) {
            self.edit_recovery(name).has_all_volumes = true;
        }
        if was_warned && !may_lack_volume {
            self.edit_recovery(name).may_lack_volume = false;
            self.unblock(name);
        }
        let problem =
            volume_problem.or(disk_problem).or_else(|| self.recovery().stray_problem(name, is_restored));
        if let Some(problem) = problem.filter(|_| self.is_active(name)) {
            self.block(name, problem);
        } else if may_lack_volume && !is_empty_volume_accepted {
            self.block(name, ABSENT_VOLUME.to_owned());
            self.edit_recovery(name).may_lack_volume = true;
        } else if let Some(stray) = self.recovery().stray_run(name)
            && self.recovery().blocker(name).is_none()
        {
            self.block(name, stray.describe_wait());
            self.edit_recovery(name).awaited_agent = Some(stray.agent_id);
        }
    }

    /// Repeats the launches, the ends and the stop that the records of a job lack, in their original order.
    fn settle_tasks(&mut self, name: &JobId, findings: JobFindings) {
        let version = self.current(name).clone();
        if let Some(exits) = findings.describe_exits() {
            self.record_adoption(name, format!("learned from the agents: {exits}"));
        }
        self.note_past_starts(name, &findings);
        if let Some(at) = findings.continued_submission {
            // Further tasks carry this time, so that the next recovery finds all parts of the execution.
            let job = self.tables.jobs.edit(name);
            job.submitted_at = job.submitted_at.min(at);
        }
        let JobFindings { fate, adoptable, mut past, cancelled: elements, .. } = findings;
        let followed = past.extract_if(.., |launch| launch.is_followed).collect();
        let mut cancelled: Vec<_> =
            past.extract_if(.., |launch| launch.was_cancelled(&version.spec)).collect();
        self.replay(name, followed);
        let overtaking = self.adopt_tasks(name, adoptable);
        self.replay(name, past);
        for launch in &mut cancelled {
            self.replay_start(name, launch);
        }
        self.apply_fate(name, fate);
        if self.is_active(name) && !elements.is_empty() {
            let elements = elements.intersection(&self.tables.open_elements(name));
            let result = ElementResult::new(RowState::Cancelled, "");
            self.cancel_elements(name, &elements, &result, StopCause::JobStopped);
        }
        for launch in cancelled {
            self.replay_ends(launch);
        }
        self.apply_overtaking_ends(overtaking);
    }

    /// Records the volumes that agents have for a job. Returns the reason why the job would start without its data.
    pub(super) fn adopt_volumes(
        &mut self,
        name: &JobId,
        strays: &[Stray],
        is_reviewed: bool,
    ) -> Option<String> {
        let volumes = self.recovery().volume_findings(name, strays, is_reviewed);
        for (key, claim) in volumes.adoptable {
            self.adopt_claim(name, key, claim);
        }
        if volumes.has_doubtful_copies && self.is_active(name) {
            self.edit_recovery(name).has_doubtful_copies = true;
        }
        volumes.problem
    }

    /// Records the network disks that no adopted task holds. Returns the reason why an instance cannot get its disk.
    fn adopt_disks(&mut self, name: &JobId, is_restored: bool) -> Option<String> {
        let mut problem = None;
        for disk in self.recovery().reported_disks(name, is_restored) {
            self.tables.end_first_start(name);
            let holder = self.tasks(name).find(|task| task.position == disk.position && !task.awaits_disk);
            let holder = holder.filter(|task| task.agent_id == disk.agent_id).map(|task| task.id.clone());
            problem = problem.or(self.edit_volumes(|volumes| volumes.adopt_disk(name, &disk, holder)).err());
        }
        problem.map(|problem| problem.to_string())
    }

    /// Prevents the restored files and secrets from replacing newer ones in running tasks.
    fn protect_files(&mut self, name: &JobId) {
        if self.recovery().may_have_newer_files(name)
            && !self.recovery().has_flag(name, |own| own.is_submitted)
        {
            for key in self.tables.tasks.keys_of(name) {
                self.tables.tasks.edit(&key).keeps_files = true;
            }
            self.record_event(name, "rewrites no files until its current file is submitted".to_owned());
        }
    }

    fn restart_rollout(&mut self, name: &JobId) {
        self.tables.jobs.edit_in_memory(name).restart_deadline(self.clock.now());
        self.stale.insert(name.clone());
    }

    fn apply_fate(&mut self, name: &JobId, fate: JobFate) {
        let Some(finding) = fate.finding().filter(|_| self.is_active(name)) else { return };
        match fate {
            JobFate::Continues => {}
            JobFate::Stopped | JobFate::Superseded => {
                self.decide(name, JobResult::Stopped, format!("it {finding}"))
            }
            JobFate::Changed => self.block(name, format!("{finding}; submit its current file")),
            JobFate::Uncertain | JobFate::Unmatched => {
                self.tables.jobs.edit(name).hold.get_or_insert(Mandate::Member);
                self.record_adoption(name, format!("held: it {finding}"));
            }
        }
    }

    pub(super) fn block(&mut self, name: &JobId, problem: String) {
        self.record_event(name, problem.clone());
        self.edit_recovery(name).blocker =
            Some(problem.chars().take(2 * crate::limits::MAX_MESSAGE_CHARS).collect());
        self.edit_recovery(name).awaited_agent = None;
        // The job could not carry out a preemption.
        self.rebook_job(name);
    }

    /// Records running tasks. Returns the ends among them that have overtaken the next inventory.
    fn adopt_tasks(&mut self, name: &JobId, strays: Vec<Stray>) -> Vec<TaskStatus> {
        let agents: BTreeSet<_> = strays.iter().map(|stray| stray.agent_id.clone()).collect();
        if !strays.is_empty() {
            self.record_adoption(name, format!("adopted {}", counted(strays.len(), "running task")));
            self.subscription.reconsider_roles();
            self.timers.set(Alarm::Reconcile, self.clock.now());
        }
        let mut overtaking = Vec::new();
        for stray in strays {
            overtaking.extend(self.recovery.overtaking_end(&stray));
            self.adopt_task(name, stray);
        }
        if !agents.is_empty() {
            self.continue_rotation(name);
        }
        let identified = self.identify_tasks(name);
        if identified > 0 && agents.is_empty() {
            self.record_adoption(name, format!("adopted {}", counted(identified, "running task")));
        }
        for id in agents {
            self.update_agent(&id, Some(self.recovery().capacity_with_strays(&id)));
        }
        overtaking
    }

    /// Lets the ordinary update replace the instances that a new value of a secret had not reached yet.
    fn continue_rotation(&mut self, name: &JobId) {
        for key in self.recovery().tasks_with_replaced_secrets(name) {
            let task = self.tables.tasks.edit(&key);
            task.template = UNKNOWN_TEMPLATE;
            task.fingerprint = None;
            self.book_task(&key);
            self.touch_task(&key);
        }
    }

    pub(super) fn apply_overtaking_ends(&mut self, ends: Vec<TaskStatus>) {
        for mut status in ends {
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
        let disk = ReportedDisk::of(&stray.agent_id, &stray.task.origin);
        let AdoptedTask { key, attempt, has_lost_token } = self.recovery().record_for(name, stray);
        let id = attempt.id.clone();
        if attempt.template == self.current(name).template {
            self.tables.note_earlier_start(name, attempt.launched_at);
        }
        self.tables.add_task(key.clone(), attempt);
        if has_lost_token {
            self.record_event(
                name,
                format!("cannot verify the token of {id}, whose commands now need a login"),
            );
        }
        if let Some(disk) = disk
            && let Err(problem) = self.edit_volumes(|volumes| volumes.adopt_disk(name, &disk, Some(id)))
        {
            self.block(name, problem.to_string());
        }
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
        let with_image_mounts = self.recovery().survivors_with_image_mounts(name);
        for key in self.tables.tasks.keys_of_where(name, |task| task.fingerprint.is_some()) {
            let task = &self.tables.tasks[&key];
            let has_duplicate =
                || self.tasks(name).filter(|other| other.position == task.position).count() > 1;
            if (task.fingerprint != Some(fingerprint(&version.spec)) && !with_image_mounts.contains(&task.id))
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
            self.timers.set(Alarm::Reconcile, self.clock.now());
            identified += 1;
            self.tables.note_earlier_start(name, self.tables.tasks[&key].launched_at);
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
    fn continue_schedule(
        &mut self,
        name: &JobId,
        runs: &[LostRun],
        confirmation: Option<Confirmation>,
        requester: &Requester,
    ) {
        let version = self.current(name).clone();
        let Some(schedule) = version.spec.schedule().filter(|_| self.is_active(name)) else { return };
        for (index, run) in runs.iter().enumerate() {
            let is_needed = run.is_running || (index + 1 == runs.len() && confirmation.is_some());
            if is_needed && version.describes(&run.work) {
                self.tables.jobs.edit(name).launched = run.number - 1;
                // The due time is optional in a report. Without it, the creation of the run is the closest time.
                let created_at = submitted_at(&run.work).min(self.clock.now());
                let due = run.work.scheduled_at.map_or(created_at, |time| libactor::Time::from_nanos(time.0));
                match self.start_run(name, due, "", requester) {
                    Ok(added) => self.settle(&added, confirmation, requester),
                    Err(refusal) => {
                        self.record_event(name, format!("cannot adopt run {}: {refusal}", run.number))
                    }
                }
            }
            self.tables.jobs.edit(name).launched = run.number;
        }
        let Some(choice) = confirmation else { return };
        let mut covered_until = runs.iter().map(|run| submitted_at(&run.work).min(self.clock.now())).max();
        if !runs.is_empty() {
            self.record_event(name, format!("learned from the agents: {}", counted(runs.len(), "run")));
        }
        if self.recovery().may_have_run(name) && !choice.rerun {
            self.record_event(name, "skipped the runs before the recovery: they may have run".to_owned());
            covered_until = Some(self.clock.now());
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
