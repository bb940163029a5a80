//! The review of a job: requests its plans from the reconciler, and carries them out.
//!
//! A job can have thousands of tasks, and is reviewed whenever one of them ends. Most reviews therefore visit only
//! the tasks that need attention: those that are starting, being stopped or unreachable. The table of tasks lists
//! these tasks, and merely counts the others. That suffices for a batch job, for a service that has no instance to
//! stop, and for the summary of a job. `Jobs::visits` counts the visits, and the tests in
//! `jobs/core/src/tests/costs.rs` limit them.
//!
//! Three more indexes avoid scans. In tests, the invariants compare each index with a full scan.
//!
//! - `placement/roster.rs`: for a service that runs on every agent: the agents that have changed since its last
//!   review.
//! - `fleet/task_counts.rs`: the number of a job's tasks in each rack, zone or host, for `UNIQUE`, `MAX_PER`,
//!   `CLUSTER` and `GROUP_BY`.
//! - `store/version_index.rs`: the jobs that use a volume, a secret or a segment, or that request backups.

use api::events::EventKind;
use api::job_file::{JobId, JobKind, Workload};

use crate::Jobs;
use crate::admission::Requester;
use crate::alarms::Alarm;
use crate::focus::PanicSite;
use crate::reconcile::{Plan, PlanStep, RolloutFailure};
use crate::store::{JobRecord, Outcome, StopCause, Wanted};

/// The facts that all plans for a job assume. A review that changes one of them has outdated its own plans, and is repeated.
#[derive(PartialEq)]
struct PlanPremises {
    is_active: bool,
    failed_tasks: u64,
    has_failed_update: bool,
}

impl PlanPremises {
    fn of(job: &JobRecord) -> Self {
        let has_failed_update = job.rollout.as_ref().is_some_and(|rollout| rollout.failure.is_some());
        Self { is_active: job.is_active(), failed_tasks: job.tally.failed, has_failed_update }
    }
}

impl Jobs {
    pub(crate) fn review_stale(&mut self) {
        loop {
            // A review can change other jobs, such as the runs of a schedule.
            self.stale.extend(self.tables.take_unreviewed());
            let Some(name) = self.stale.pop_first() else { return };
            if self.pacing.defer_while_decoding(&self.tables, &name) {
                continue;
            }
            if let Some(time) = self.pacing.postpone(&name, self.clock.now()) {
                self.timers.set(Alarm::Review(name), time);
                continue;
            }
            let before = self.visits();
            self.review_job(&name);
            self.tables.finish_review(&name);
            self.pacing.note_review(&name, self.visits() - before, self.clock.now());
        }
    }

    /// Plans the review of a job for this turn, despite its pause.
    pub(super) fn review_at_once(&mut self, name: JobId) {
        self.pacing.end_pause(&name);
        self.stale.insert(name);
    }

    /// Plans the review of one of very many jobs. Only batch jobs without tasks can wait for a later turn: the first
    /// directory of the network must have all services.
    pub(crate) fn review_in_portion(&mut self, name: JobId) {
        let is_batch =
            self.tables.find_current(&name).is_some_and(|version| version.spec.kind() == JobKind::Batch);
        if is_batch && !self.tables.tasks.has_any(&name) {
            let has_ended = self.tables.jobs[&name].ended_at.is_some();
            self.pacing.defer(name, has_ended);
        } else {
            self.stale.insert(name);
        }
    }

    /// Completes all outstanding reviews, despite pauses and portions.
    pub(super) fn review_all(&mut self) {
        self.decode_all_jobs();
        loop {
            self.stale.extend(self.pacing.take_portion());
            self.stale.extend(self.pacing.end_pauses());
            self.stale.extend(self.tables.take_unreviewed());
            if self.stale.is_empty() {
                return;
            }
            self.review_stale();
        }
    }

    /// Brings the demands and the subnets up to date, despite their pauses.
    pub(super) fn review_before_pass(&mut self) {
        loop {
            self.routing.network.admit_applicants(|name| self.queue.waits_for_resources(name));
            self.advance_network();
            let outdated = self.snapshot().outdated_for_pass(&self.pacing);
            if outdated.is_empty() {
                break;
            }
            for name in outdated {
                self.review_at_once(name);
            }
            self.review_stale();
        }
        self.pacing.note_pass(self.clock.now());
    }

    /// Returns the number of records, agents and demands that the scheduler has visited so far.
    pub fn visits(&self) -> u64 {
        self.tables.visits() + self.fleet.steps()
    }

    pub(crate) fn awaits_review(&self, name: &JobId) -> bool {
        self.stale.contains(name) || self.tables.is_unreviewed(name) || self.pacing.is_postponed(name)
    }

    fn review_job(&mut self, name: &JobId) {
        self.queue.forget_unkept_places(name);
        self.deployments.touch(name);
        if !self.tables.jobs.contains_key(name) {
            return;
        }
        let _focus = self.focus.on(name);
        if self.tables.is_marked(name) {
            self.review_marked(name);
            return;
        }
        self.volumes.disks.wake_disks(&self.tables, name);
        if self.tables.is_frozen(name) || self.recovery().suspends(name) {
            self.note_secrets_of_suspended(name);
            self.rosters.remove(name);
            self.set_demand(name, None);
            self.update_listing(name);
            self.track_shortage(name);
            self.update_catalog(name);
            self.touch_job(name);
            return;
        }
        let premises = PlanPremises::of(&self.tables.jobs[name]);
        let wanted = self.review(name);
        if PlanPremises::of(&self.tables.jobs[name]) != premises {
            self.stale.insert(name.clone());
        }
        let job = self.job(name);
        let wanted = wanted.map(|wanted| job.limit_until_resolved(wanted));
        let wanted = wanted.map(|wanted| self.faults.limit_to_probes(&self.tables, wanted, self.clock.now()));
        let places = job.kept_places();
        self.set_demand(name, wanted.filter(|wanted| wanted.count > 0));
        self.queue_editor().keep_places(name, places);
        self.send_kills(name);
        self.deliver_limit(name);
        self.update_listing(name);
        self.stale.extend(self.inputs.configuration.take_followers(&self.tables, name));
        self.update_catalog(name);
        self.track_shortage(name);
        if let Some(time) = self.job(name).next_review() {
            self.timers.set(Alarm::Review(name.clone()), time);
        } else {
            self.timers.cancel(&Alarm::Review(name.clone()));
        }
        self.touch_job(name);
        let job = &self.tables.jobs[name];
        if job.purge && job.ended_at.is_some() {
            self.forget(name);
        }
    }

    fn review(&mut self, name: &JobId) -> Option<Wanted> {
        self.panic_if_planted(name, PanicSite::Review);
        let job = self.job(name);
        let is_service = job.spec.kind() == JobKind::Service;
        self.apply(name, job.plan_lease());
        self.abandon_lost(name);
        self.bar_agents(name);
        self.reviews.end_move(name);
        if is_service || self.rosters.contains_key(name) {
            self.apply(name, self.job(name).plan_roster());
        }
        if !self.is_active(name) {
            self.wind_down(name);
            return None;
        }
        if is_service {
            self.apply(name, self.job(name).plan_stuck_instances());
            self.review_inputs(name);
        }
        if !self.tables.jobs[name].released {
            self.apply(name, self.job(name).plan_release(self.indexes.catalog.earlier_namesake(name)));
        }
        let version = self.current(name).clone();
        match &version.spec.workload {
            Workload::Service(service) => {
                if version.is_size_open && version.counts_workers() {
                    self.settle_size(name);
                }
                let awaits_files = self.inputs.configuration.awaits_files(&self.tables, name);
                self.apply(name, self.job(name).plan_rollout(&service.update, awaits_files));
                if !self.is_active(name) {
                    return None;
                }
                // The service may have been rolled back to other settings.
                let job = self.job(name);
                self.apply(name, job.plan_service(job.spec.service()?))
            }
            Workload::Batch(batch) => {
                if version.is_size_open {
                    self.settle_size(name);
                }
                self.apply(name, self.job(name).plan_batch(batch))
            }
            Workload::Scheduled { schedule, .. } => {
                while let Some(plan) = self.job(name).plan_schedule(schedule) {
                    self.apply(name, plan);
                }
                None
            }
        }
    }

    /// Carries out the steps of a plan. Returns the attempts that it wants to start.
    pub(super) fn apply(&mut self, name: &JobId, plan: Plan) -> Option<Wanted> {
        for step in plan.steps {
            self.apply_step(name, step, Requester::SCHEDULER);
        }
        plan.wanted
    }

    pub(super) fn apply_step(&mut self, name: &JobId, step: PlanStep, requester: &Requester) {
        let version = self.current(name).clone();
        let has_all_jobs = self.tables.have_all_jobs();
        let records = &mut self.tables.jobs;
        match step {
            PlanStep::Stop(key, cause) => self.stop_task(&key, cause),
            PlanStep::MakeRoom { old, moving } => {
                if let Some(key) = self.queue_view().blocker(name, old.iter().chain(&moving)) {
                    let cause = if old.contains(&key) { StopCause::Update } else { StopCause::Move };
                    self.stop_task(&key, cause);
                }
            }
            PlanStep::Conclude(Outcome { result, reason }) => self.decide(name, result, reason),
            PlanStep::CancelElements(elements, result) => {
                self.cancel_elements(name, &elements, &result, StopCause::JobEnded)
            }
            PlanStep::Await(change) => self.reviews.add_follower(&self.tables, name, change),
            PlanStep::AnnounceStart => self.stale.extend(self.reviews.take_task_followers(name)),
            PlanStep::Release => records.edit(name).release(&version.spec, self.clock.now()),
            PlanStep::Resume => records.edit(name).released = true,
            // The admission of the run counts the waiting jobs.
            PlanStep::StartPreparation(_) if !has_all_jobs => {}
            PlanStep::StartPreparation(spec) => {
                if let Err(refusal) = self.start_preparation(name, *spec) {
                    self.fail_rollout(name, &RolloutFailure::Preparation(format!("cannot start: {refusal}")));
                }
            }
            PlanStep::AdoptDigests(digests) => self.tables.replace_digests(&version, &digests),
            PlanStep::AdvanceRollout(rollout) => records.edit(name).rollout = Some(rollout),
            PlanStep::CompleteRollout => self.complete_rollout(name),
            PlanStep::FailRollout(failure) => self.fail_rollout(name, &failure),
            PlanStep::NoteMove => self.reviews.start_move(name),
            PlanStep::ChangeRoster(change) => self.rosters.entry(name.clone()).or_default().apply(change),
            PlanStep::RemoveRoster => drop(self.rosters.remove(name)),
            PlanStep::EndFailures(key) => {
                records.edit(name).retries.entry(key).or_default().is_failing = false
            }
            PlanStep::ForgetFailures(key) => drop(records.edit(name).retries.remove(&key)),
            PlanStep::SetNextRun(time) => records.edit(name).timetable.next = time,
            PlanStep::SetQueuedRun(time) => records.edit(name).timetable.queued = time,
            PlanStep::StartRun(due) => {
                records.edit(name).timetable.repetitions += 1;
                if let Err(refusal) = self.start_run(name, due, "", requester) {
                    self.apply_step(name, PlanStep::skip_run(due, &refusal.to_string()), requester);
                }
            }
            PlanStep::StopRun(run) => self.stop(&run),
            PlanStep::ReportMissedRuns(message) => self.record_event_as(name, EventKind::RunMissed, &message),
        }
    }
}
