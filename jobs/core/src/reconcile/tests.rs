//! Tests of plans. Each one writes some records, and compares the plan; no scheduler runs.

use std::sync::Arc;
use std::time::Duration;

use super::PlanStep::{
    self, Await, CompleteRollout, FailRollout, Release, SetNextRun, SetQueuedRun, StartRun, Stop, StopRun,
};
use super::plan::AwaitedChange;
use super::{Plan, RolloutFailure};
use crate::store::{JobResult, JobVersion, Rollout, StopCause, VersionKey, Wanted};
use crate::tests::sample::SampleState;

impl SampleState {
    fn plan_service(&self) -> super::Plan {
        self.job().plan_service(self.job().spec.service().unwrap())
    }

    fn plan_rollout(&self, awaits_files: bool) -> super::Plan {
        self.job().plan_rollout(&self.job().spec.service().unwrap().update, awaits_files)
    }

    fn plan_batch(&self) -> super::Plan {
        self.job().plan_batch(self.job().spec.batch().unwrap())
    }

    fn plan_schedule(&self) -> Option<super::Plan> {
        self.job().plan_schedule(self.job().spec.schedule().unwrap())
    }

    /// Starts an update from version 1 to version 2.
    fn update(&mut self, lines: &str) {
        let version = JobVersion { number: 2, template: 2, ..JobVersion::clone(&JobVersion::sample(lines)) };
        self.tables.versions.insert(VersionKey::new(&version.spec.name, 2), Arc::new(version));
        self.record().version = 2;
        self.record().stable = Some(1);
        self.record().rollout = Some(Rollout { progress_at: self.now, ..Rollout::default() });
    }
}

fn starts(plan: &Plan) -> Vec<u32> {
    plan.wanted.iter().flat_map(Wanted::positions).collect()
}

#[test]
fn service_fills_its_gaps_and_stops_its_surplus() {
    let mut state = SampleState::new("type='service';instances=3");
    state.run(1);
    assert_eq!(starts(&state.plan_service()), [0, 2]);
    let [_, _, highest] = [0, 2, 3].map(|position| state.run(position));
    let plan = state.plan_service();
    assert_eq!(plan.steps, [Stop(highest, StopCause::Surplus)]);
    assert!(starts(&plan).is_empty());
}

#[test]
fn update_starts_a_new_instance_before_it_stops_the_old_one() {
    let mut state = SampleState::new("type='service'");
    let old = state.run(0);
    state.update("type='service'");
    let plan = state.plan_service();
    assert_eq!((starts(&plan), plan.steps), (vec![0], vec![]));
    state.run(0);
    assert_eq!(state.plan_service().steps, [Stop(old.clone(), StopCause::Update)]);
    state.tables.remove_task(&old);
    assert_eq!(state.plan_rollout(false).steps.last(), Some(&CompleteRollout));
    assert!(!state.plan_rollout(true).steps.contains(&CompleteRollout));
}

#[test]
fn update_without_progress_fails_at_its_deadline() {
    let mut state = SampleState::new("type='service'");
    state.update("type='service';update.deadline='1m'");
    for has_failed in [false, false, true] {
        let steps = state.plan_rollout(false).steps;
        assert_eq!(steps.contains(&FailRollout(RolloutFailure::Stalled)), has_failed);
        state.now = state.now + Duration::from_secs(30);
    }
}

#[test]
fn service_on_every_agent_starts_on_the_agents_without_a_task() {
    let mut state = SampleState::new("type='service';every_agent=true");
    state.run(0);
    let duplicate = state.run(5);
    let mut steps = state.job().plan_roster().steps;
    let Some(PlanStep::ChangeRoster(change)) = steps.pop() else { panic!("the plan must have a roster") };
    assert_eq!(steps, [Stop(duplicate, StopCause::Duplicate)]);
    assert_eq!(change.posts[&1].agent_id.as_str(), "a1");
    state.rosters.entry("sample".into()).or_default().apply(change);
    assert_eq!(starts(&state.plan_service()), [1]);
}

#[test]
fn array_skips_finished_running_and_delayed_elements_and_ends_with_the_last_one() {
    let mut state = SampleState::new("type='batch';array='0-5%3'");
    state.record().tally.add_success(0);
    state.run(1);
    state.record().retries.entry(2).or_default().at = state.now + Duration::from_secs(5);
    assert_eq!(starts(&state.plan_batch()), [3, 4]);
    assert_eq!(state.job().next_review(), Some(state.now + Duration::from_secs(5)));
    for position in 1..6 {
        state.record().tally.add_success(position);
    }
    let steps = state.plan_batch().steps;
    assert!(matches!(&steps[..], [PlanStep::Conclude(outcome)] if outcome.result == JobResult::Succeeded));
}

#[test]
fn gang_starts_again_only_after_all_ranks_have_ended() {
    let mut state = SampleState::new("type='batch';nodes=2");
    assert_eq!(starts(&state.plan_batch()), [0, 1]);
    state.run(1);
    assert!(starts(&state.plan_batch()).is_empty());
}

#[test]
fn dependency_fails_delays_or_releases_a_job() {
    let mut state = SampleState::new("type='batch';after=['first']");
    state.record().released = false;
    assert!(matches!(state.job().plan_release(None).steps[..], [PlanStep::Conclude(_)]));
    state.tables.jobs.insert("first".into(), Box::default());
    assert_eq!(state.job().plan_release(None).steps, [Await(AwaitedChange::Result("first".into()))]);
    assert!(starts(&state.plan_batch()).is_empty());
    state.tables.jobs.edit(&"first".into()).stable = Some(0);
    assert_eq!(state.job().plan_release(None).steps, [Release]);
}

#[test]
fn schedule_follows_its_rule_for_overlapping_runs() {
    let now = SampleState::new("type='batch'").now;
    let next = Some(now + Duration::from_secs(60));
    for (overlap, expected) in [
        ("allow", vec![StartRun(now)]),
        ("skip", vec![PlanStep::skip_run(now, "the previous run is still active")]),
        ("queue", vec![SetQueuedRun(Some(now))]),
        ("replace", vec![StopRun("sample:1".into()), SetQueuedRun(Some(now))]),
    ] {
        let mut state =
            SampleState::new(&format!("type='scheduled';schedule={{interval='1m',overlap='{overlap}'}}"));
        state.tables.jobs.insert("sample:1".into(), Box::default());
        state.record().timetable.next = Some(now);
        let steps = state.plan_schedule().unwrap().steps;
        assert_eq!(steps[0], SetNextRun(next));
        assert_eq!(steps[1..], expected);
        state.record().timetable.next = next;
        assert!(state.plan_schedule().is_none());
    }
}

#[test]
fn stable_instance_that_nothing_replaces_stops_as_surplus_during_an_update() {
    for is_released in [true, false] {
        let mut state = SampleState::new("type='service';instances=2");
        let [_, second] = [state.run(0), state.run(1)];
        state.update("type='service';update.canaries=1");
        state.record().released = is_released;
        assert_eq!(state.plan_service().steps, [Stop(second, StopCause::Surplus)]);
    }
}
