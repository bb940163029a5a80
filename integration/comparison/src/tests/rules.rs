//! Shows with made-up histories that the rules object, and that only the right fault excuses a difference.

use std::rc::Rc;
use std::time::Duration;

use api::job_file::JobSpec;
use api::jobs::JobState;
use serde_json::{Value, json};

use crate::Ending::{Completed, Stopped, UnfitHost, Vanished};
use crate::observation::{DeedKind, InjectedFault, SeenJob, StaleTask, TimeSpan};
use crate::rules::RULES;
use crate::workload::{DrawnJob, Prerequisite, UserAction};
use crate::{Ending, HostNumber, JobFeature, Mishap, Observation, ProgramEnd, ProgramRun, Scenario, compare};

const NONE: [&str; 0] = [];
/// The status of a service with one ended task on the first host, without the fields `spec` and `cause`.
const STATUS: &str = r#"{
    "name": "job", "kind": "service", "state": "running", "user": "", "version": 1, "desired": 1, "running": 1, "healthy": 1,
    "pending": 0, "succeeded": 0, "failed": 0, "failed_indices": "", "exit_status": 0, "overdue": false, "attached": false,
    "submitted_at": 0.0, "message": "", "service_ports": [], "images": [], "runs": [], "versions": [], "events": [],
    "tasks": [{
        "id": "job.1", "index": 0, "version": 1, "state": "TASK_FAILED", "framework_id": "jobs", "agent_id": "S1",
        "agent_address": "", "host": "h1", "ports": [], "failed": true, "earlier": false, "message": "", "sidecars": []
    }]
}"#;

/// The history of one job, whose runs each last 100 seconds on the first host.
struct MadeUp {
    job: DrawnJob,
    trial: Observation,
}

impl MadeUp {
    fn new(feature: JobFeature) -> Self {
        let is_service = JobFeature::OF_SERVICES.contains(&feature);
        let job = DrawnJob { features: [feature].into(), is_service, size: 1, ..DrawnJob::default() };
        Self { job, trial: Observation::default() }
    }

    fn run(&mut self, start: u64, how: Ending) -> &mut ProgramRun {
        self.trial.runs.push(ProgramRun {
            program: self.job.program.clone(),
            task: start.to_string().into(),
            run_name: String::new(),
            scheduled_at: None,
            element: 0,
            rank: 0,
            retries_used: 0,
            host: HostNumber(1),
            started_at: Duration::from_secs(start),
            end: Some(ProgramEnd { at: Duration::from_secs(start + 100), how }),
            paused_at: None,
            rows_found: Some(0),
            loads: Vec::new(),
        });
        self.trial.runs.last_mut().unwrap()
    }

    /// Lets the user see a task that has ended on the first host.
    fn see_end(&mut self, cause: &str) {
        let mut status: Value = serde_json::from_str(STATUS).unwrap();
        status["spec"] = json!(JobSpec::parse("name = 'job'\ntype = 'service'\ncommand = 'x'").unwrap());
        status["tasks"][0]["cause"] = json!(cause);
        self.trial.seen.push(SeenJob {
            job: Rc::new(self.job.clone()),
            at: Duration::from_secs(200),
            details: serde_json::from_value(status).unwrap(),
            results: Vec::new(),
        });
    }

    /// Returns the rules that object if a fault lasts from second 10 to 100.
    fn objections(&mut self, mishap: Mishap, host: u8) -> Vec<&'static str> {
        let span = TimeSpan { from: Duration::from_secs(10), until: Duration::from_secs(100) };
        self.objections_during(span, mishap, host)
    }

    fn objections_during(&mut self, span: TimeSpan, mishap: Mishap, host: u8) -> Vec<&'static str> {
        let host = mishap.hits_one_host().then_some(HostNumber(host));
        self.trial.faults = vec![InjectedFault { mishap, host, span }];
        self.trial.diagnosed.insert(0, span.from);
        self.trial.hold = mishap.needs_recovery().then_some(span);
        let mut scenario = Scenario::draw(0);
        scenario.workload.scripts = vec![vec![UserAction::Submit(Rc::new(self.job.clone()))]];
        compare(&scenario, &self.trial, &self.trial).iter().map(|anomaly| anomaly.rule).collect()
    }
}

#[test]
fn table_of_promises_lists_exactly_the_rules() {
    let page = include_str!("../../../../docs/explanations/failures.md");
    let rows = page.lines().skip_while(|line| !line.starts_with("| rule |")).skip(2);
    let listed: Vec<_> = rows.map_while(|row| row.strip_prefix("| `")?.split('`').next()).collect();
    assert_eq!(listed, RULES.iter().map(|rule| rule.name).collect::<Vec<_>>());
}

#[test]
fn only_a_pause_excuses_two_copies_of_a_task() {
    let mut history = MadeUp::new(JobFeature::Array);
    history.run(0, Completed);
    history.run(90, Completed).host = HostNumber(2);
    assert_eq!(history.objections(Mishap::LongPartition, 1), ["overlaps"]);
    assert_eq!(history.objections(Mishap::LongPartition, 3), ["reruns", "overlaps"]);
    assert_eq!(history.objections(Mishap::ShortPartition, 1), ["reruns", "overlaps"]);
    assert_eq!(history.objections(Mishap::Drain, 1), ["overlaps"]);
    assert_eq!(history.objections(Mishap::Restore, 1), ["reruns", "overlaps", "hold"]);
    history.trial.runs[0].paused_at = Some(Duration::from_secs(60));
    assert_eq!(history.objections(Mishap::LongPartition, 1), NONE);
}

#[test]
fn gang_may_succeed_without_its_second_rank_only_by_its_own_choice() {
    let mut history = MadeUp::new(JobFeature::Gang);
    history.run(0, Completed).run_name = "job".to_owned();
    let second = history.run(1, Stopped);
    second.run_name = "job".to_owned();
    second.rank = 1;
    history.see_end("other_rank");
    history.trial.seen[0].details.summary.state = JobState::Succeeded;
    assert_eq!(history.objections(Mishap::NewLeader, 1), ["all-ranks"]);
    Rc::make_mut(&mut history.trial.seen[0].job).ends_with_rank_0 = true;
    assert_eq!(history.objections(Mishap::NewLeader, 1), NONE);
}

#[test]
fn retry_needs_a_failure_of_the_program_and_another_host() {
    let mut history = MadeUp::new(JobFeature::Retries);
    history.run(0, Vanished);
    history.run(200, Completed).retries_used = 1;
    assert_eq!(history.objections(Mishap::Reboot, 1), ["retries"]);
    history.trial.runs.clear();
    history.run(0, UnfitHost);
    history.run(200, UnfitHost).retries_used = 1;
    assert_eq!(history.objections(Mishap::Reboot, 2), ["retry-host"]);
}

#[test]
fn follower_must_not_start_before_the_work_is_done() {
    let mut history = MadeUp::new(JobFeature::Dependency);
    let mut first = history.job.clone();
    first.program.job = "first".to_owned();
    history.run(0, Completed).program = first.program.clone();
    history.job.after.push(Prerequisite { job: Rc::new(first), is_by_element: false });
    history.run(100, Completed);
    assert_eq!(history.objections(Mishap::Reboot, 1), NONE);
    history.trial.runs[1].started_at = Duration::from_secs(99);
    assert_eq!(history.objections(Mishap::Reboot, 1), ["order"]);
}

#[test]
fn no_fault_excuses_company_for_single_and_exclusive_tasks() {
    let mut service = MadeUp::new(JobFeature::Single);
    service.run(0, Stopped);
    service.run(90, Stopped);
    assert_eq!(service.objections(Mishap::LongPartition, 1), ["single"]);
    let mut batch = MadeUp::new(JobFeature::Exclusive);
    batch.run(0, Completed);
    batch.run(90, Completed).element = 1;
    assert_eq!(batch.objections(Mishap::LongPartition, 1), ["exclusive"]);
}

#[test]
fn no_fault_excuses_a_second_start_of_a_task_id() {
    let mut history = MadeUp::new(JobFeature::Array);
    let task = history.run(0, Vanished).task.clone();
    history.run(200, Completed).task = task;
    assert_eq!(history.objections(Mishap::Reboot, 1), ["task-ids"]);
}

#[test]
fn no_fault_excuses_two_runs_for_one_scheduled_time() {
    let mut history = MadeUp::new(JobFeature::Schedule);
    history.run(0, Completed).scheduled_at = Some("noon".to_owned());
    history.run(200, Completed).run_name = "second".to_owned();
    history.trial.runs[1].scheduled_at = Some("midnight".to_owned());
    assert_eq!(history.objections(Mishap::Restore, 1), NONE);
    history.trial.runs[1].scheduled_at = Some("noon".to_owned());
    assert_eq!(history.objections(Mishap::Restore, 1), ["schedule"]);
}

#[test]
fn each_run_of_a_child_needs_another_run_of_its_parent() {
    let mut history = MadeUp::new(JobFeature::Schedule);
    let mut parent = history.job.clone();
    parent.program.job = "parent".to_owned();
    history.run(0, Completed).program = parent.program.clone();
    history.job.parent = Some(Rc::new(parent));
    history.run(100, Completed);
    assert_eq!(history.objections(Mishap::NewLeader, 1), NONE);
    history.run(300, Completed).run_name = "second".to_owned();
    assert_eq!(history.objections(Mishap::NewLeader, 1), ["schedule"]);
}

#[test]
fn borrower_must_run_on_the_host_of_the_volume() {
    let mut history = MadeUp::new(JobFeature::Array);
    let mut lender = history.job.clone();
    lender.program.job = "lender".to_owned();
    history.run(0, Stopped).program = lender.program.clone();
    history.job.lender = Some(Rc::new(lender));
    history.run(10, Completed);
    assert_eq!(history.objections(Mishap::NewLeader, 1), NONE);
    history.trial.runs[1].host = HostNumber(2);
    assert_eq!(history.objections(Mishap::NewLeader, 1), ["volumes"]);
}

#[test]
fn empty_volume_needs_a_lost_host_and_the_request_of_the_team() {
    let mut history = MadeUp::new(JobFeature::Volume);
    history.run(0, Vanished);
    history.run(200, Stopped).end = None;
    assert_eq!(history.objections(Mishap::GoneHost, 1), ["volumes"]);
    history.trial.add_deed(Duration::from_secs(150), "", DeedKind::VolumesGivenUp);
    assert_eq!(history.objections(Mishap::GoneHost, 1), NONE);
    assert_eq!(history.objections(Mishap::DeadHost, 1), ["volumes"]);
}

#[test]
fn instance_needs_its_migration_a_reason_to_stop_and_a_replacement() {
    let mut history = MadeUp::new(JobFeature::Migration);
    history.run(0, Stopped);
    assert_eq!(history.objections(Mishap::NewLeader, 1), ["migration", "restarts"]);
    assert_eq!(history.objections(Mishap::DeadHost, 1), ["migration", "replacement"]);
}

#[test]
fn status_may_trust_a_silent_host_longer_for_a_batch_task_than_for_an_instance() {
    let objections = |feature, seconds| {
        let mut history = MadeUp::new(feature);
        assert_eq!(history.objections(Mishap::DeadHost, 1), NONE);
        let fault = history.trial.faults[0];
        let at = fault.span.from + Duration::from_secs(seconds);
        history.trial.stale_tasks.push(StaleTask {
            job: Rc::new(history.job.clone()),
            at,
            fault,
            is_ready: true,
        });
        history.objections(Mishap::DeadHost, 1)
    };
    assert_eq!(objections(JobFeature::Replicas, 20), NONE);
    assert_eq!(objections(JobFeature::Replicas, 40), ["readiness"]);
    assert_eq!(objections(JobFeature::Array, 90), NONE);
    assert_eq!(objections(JobFeature::Array, 110), ["batch-timeout"]);
}

#[test]
fn gang_with_no_requeue_may_not_start_again() {
    let mut history = MadeUp::new(JobFeature::NoRequeue);
    history.job.features.insert(JobFeature::Gang);
    history.run(0, Stopped);
    history.run(200, Completed);
    assert_eq!(history.objections(Mishap::BrokenAgent, 2), ["reruns"]);
    history.run(0, Stopped).rank = 1;
    assert_eq!(history.objections(Mishap::Drain, 1), ["reruns"]);
}

#[test]
fn gang_may_start_again_if_a_rank_loses_power_within_its_grace() {
    let objections = |lost_at, mishap, host| {
        let at = Duration::from_secs(lost_at);
        let mut history = MadeUp::new(JobFeature::Gang);
        history.run(0, Completed).rank = 1;
        let peer = history.run(1, Vanished);
        peer.host = HostNumber(2);
        peer.end = Some(ProgramEnd { at, how: Vanished });
        history.run(300, Completed).rank = 1;
        history.objections_during(TimeSpan { from: at, until: Duration::from_secs(200) }, mishap, host)
    };
    assert_eq!(objections(130, Mishap::Reboot, 2), NONE);
    assert_eq!(objections(150, Mishap::Reboot, 2), ["reruns"]);
    assert_eq!(objections(130, Mishap::Reboot, 3), ["reruns"]);
    assert_eq!(objections(130, Mishap::AgentRestart, 2), ["reruns"]);
}

#[test]
fn outage_excuses_no_second_run_and_must_be_named() {
    let mut history = MadeUp::new(JobFeature::Array);
    history.run(0, Vanished);
    history.run(200, Completed);
    assert_eq!(history.objections(Mishap::NetworkOutage, 1), ["reruns"]);
    history.trial.diagnosed.clear();
    let anomalies = compare(&Scenario::draw(0).without_faults(), &history.trial, &history.trial);
    assert!(anomalies.iter().any(|anomaly| anomaly.rule == "diagnosis"));
}

#[test]
fn outage_must_neither_be_charged_to_a_job_nor_end_its_task() {
    for (mishap, host, cause, is_breach) in [
        (Mishap::DirectoryOutage, 1, "launch_fault", false),
        (Mishap::DirectoryOutage, 1, "launch_error", true),
        (Mishap::HangingHost, 1, "unexcused_fault", true),
        (Mishap::NetworkOutage, 1, "agent_lost", true),
        (Mishap::DeadHost, 1, "agent_lost", false),
        (Mishap::BrokenAgent, 1, "launch_error", false),
        (Mishap::BrokenAgent, 2, "launch_error", true),
    ] {
        let mut history = MadeUp::new(JobFeature::Replicas);
        history.see_end(cause);
        let expected = Vec::from_iter(is_breach.then_some("outages"));
        assert_eq!(history.objections(mishap, host), expected, "{mishap:?} {cause}");
    }
}

#[test]
fn lost_keys_excuse_only_the_launches_with_secrets_at_that_time() {
    for (feature, at, is_breach) in [
        (JobFeature::Secret, 55.0, false),
        (JobFeature::Secret, 190.0, true),
        (JobFeature::Replicas, 55.0, true),
    ] {
        let mut history = MadeUp::new(feature);
        history.see_end("launch_error");
        history.trial.origin = Duration::from_secs(1000);
        history.trial.seen[0].details.tasks[0].ended_at = Some(1000.0 + at);
        assert_eq!(
            history.objections(Mishap::LostKeys, 1).contains(&"outages"),
            is_breach,
            "{feature:?} {at}"
        );
    }
}

#[test]
fn broken_agent_must_be_named_after_three_failed_launches_of_sound_jobs() {
    for (failures, named_at, is_breach) in
        [(2, None, false), (3, None, true), (3, Some(31), false), (3, Some(60), true)]
    {
        let mut history = MadeUp::new(JobFeature::Array);
        assert_eq!(history.objections(Mishap::BrokenAgent, 1), NONE);
        let trial = &mut history.trial;
        trial.proven_failures =
            (0..failures).map(|number: u32| (number.to_string().into(), Duration::from_secs(30))).collect();
        trial.diagnosed = named_at.map(|at| (0, Duration::from_secs(at))).into_iter().collect();
        let anomalies = compare(&Scenario::draw(0).without_faults(), &history.trial, &history.trial);
        assert_eq!(anomalies.iter().any(|anomaly| anomaly.rule == "diagnosis"), is_breach, "{named_at:?}");
    }
}
