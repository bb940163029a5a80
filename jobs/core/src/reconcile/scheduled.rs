//! Scheduled jobs. Each run is a batch job with the name `JOB:NUMBER`. It is stored together with the next
//! time of the schedule, so that a failover neither loses nor repeats it.

use std::time::Duration;

use api::job_file::{Missed, Overlap, Schedule};
use libactor::Time;

use super::JobView;
use super::plan::{Plan, PlanStep};
use crate::limits::MISSED_AFTER;
use crate::store::{JobRecord, JobVersion};
use crate::time::{format_time, next_run};

impl JobRecord {
    /// Computes the next time for a new version. Times in the past have no runs.
    pub(crate) fn reset_timetable(&mut self, now: Time, version: &JobVersion, old: Option<&JobVersion>) {
        let Some(schedule) = version.spec.schedule() else { return };
        let old = old.and_then(|old| old.spec.schedule());
        if old == Some(schedule) {
            return;
        }
        let timetable = &mut self.timetable;
        let mut after = now;
        if old.is_none_or(|old| old.interval != schedule.interval) {
            timetable.origin = now;
            timetable.repetitions = 0;
            // An interval without a start begins at the origin, so the search must include this very moment.
            after = after - Duration::from_nanos(1);
        }
        timetable.next = if schedule.paused { None } else { next_run(schedule, after, timetable.origin) };
    }
}

impl JobView<'_> {
    /// Plans the first time of a schedule that has come. The next one depends on whether this run can be started.
    pub(crate) fn plan_schedule(&self, schedule: &Schedule) -> Option<Plan> {
        let timetable = &self.record.timetable;
        if let Some(due) = timetable.queued
            && self.tables.active_runs(self.name).is_empty()
        {
            return Some(Plan::from_iter([PlanStep::SetQueuedRun(None), PlanStep::StartRun(due)]));
        }
        let due = timetable.next?;
        let repetitions = schedule.interval.as_ref().and_then(|interval| interval.repetitions);
        if repetitions.is_some_and(|limit| timetable.repetitions >= limit) {
            return Some(Plan::from_iter([PlanStep::SetNextRun(None)]));
        }
        if due > self.now {
            return None;
        }
        let is_missed = due + MISSED_AFTER < self.now;
        let after = if is_missed { self.now } else { due };
        let mut plan = Plan::from_iter([PlanStep::SetNextRun(next_run(schedule, after, timetable.origin))]);
        if is_missed {
            let cause = "no scheduler was running, or the clock has jumped";
            let message = format!("missed the runs since {}: {cause}", format_time(due));
            plan.steps.push(PlanStep::ReportMissedRuns(message));
        }
        if !is_missed || schedule.missed == Missed::RunOnce {
            plan.steps.extend(self.plan_run(schedule.overlap, due).steps);
        }
        Some(plan)
    }

    /// Plans a run that is due, while earlier runs may be active.
    pub(crate) fn plan_run(&self, overlap: Overlap, due: Time) -> Plan {
        let active = self.tables.active_runs(self.name);
        let overlap = if active.is_empty() { Overlap::Allow } else { overlap };
        let mut plan = match overlap {
            Overlap::Allow => return Plan::from_iter([PlanStep::StartRun(due)]),
            Overlap::Skip => {
                return Plan::from_iter([PlanStep::skip_run(due, "the previous run is still active")]);
            }
            Overlap::Queue => Plan::default(),
            Overlap::Replace => active.into_iter().map(PlanStep::StopRun).collect(),
        };
        plan.steps.push(PlanStep::SetQueuedRun(Some(due)));
        if let Some(earlier) = self.record.timetable.queued {
            plan.steps.push(PlanStep::skip_run(earlier, "a later one is due"));
        }
        plan
    }
}
