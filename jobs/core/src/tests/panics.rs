//! Jobs that make the scheduler panic.

use std::time::Duration;

use libactor::panics::contain;
use protocol::TaskState;

use super::*;
use crate::model::HISTORY;
use crate::storage::RecordStorage;
use crate::views::{Depth, list_entry};
use crate::{JobFocus, Jobs, RecentPanics, SchedulerPanic};

/// A cluster whose scheduler has planted panics, and is restarted as the shell does it.
struct SupervisedCluster {
    cluster: ModelCluster,
    recent: RecentPanics,
    panics: usize,
}

fn faulty(site: &str) -> String {
    format!("command='serve';env.FAULT='{site}'")
}

impl SupervisedCluster {
    fn new(cluster: ModelCluster) -> Self {
        let mut supervised = Self { cluster, recent: RecentPanics::default(), panics: 0 };
        supervised.restart(None);
        supervised
    }

    fn restart(&mut self, panic: Option<SchedulerPanic>) {
        let cluster = &mut self.cluster;
        cluster.now = cluster.now + Duration::from_secs(1);
        let (storage, mut tables) = RecordStorage::load_running(cluster.store.values().cloned().collect());
        cluster.storage = storage;
        if let Some(panic) = panic {
            self.panics += 1;
            assert!(panic.message.starts_with("planted") && self.panics < 10, "{panic:?}");
            cluster.persist(self.recent.record(&panic, &mut tables));
        }
        cluster.inputs.clear();
        let now = cluster.now;
        let focus = JobFocus::new(Some("FAULT".to_owned()));
        match contain(|| Jobs::recover_with(tables, HISTORY, now.as_nanos(), now, focus.clone())) {
            Ok(jobs) => cluster.jobs = jobs,
            Err(panic) => return self.restart(Some(SchedulerPanic::new(&panic, &focus, now))),
        }
        cluster.jobs.panics.recent = self.recent.clone();
        self.attempt(|_| {});
    }

    /// Runs an action, and lets time pass. Returns whether the scheduler has survived that.
    fn attempt(&mut self, action: impl FnOnce(&mut ModelCluster)) -> bool {
        let result = contain(|| {
            action(&mut self.cluster);
            self.cluster.run(10);
        });
        let Err(panic) = result else { return true };
        self.restart(Some(self.cluster.jobs.describe_panic(&panic, self.cluster.now)));
        false
    }
}

#[test]
fn faulty_job_keeps_its_task_and_can_be_removed_while_others_continue() {
    for site in ["load", "review", "stop"] {
        let mut cluster = ModelCluster::new(1);
        cluster.submit("web", "service", "command='web'", 5);
        cluster.submit("bad", "service", &faulty(site), 5);
        let running = cluster.running_ids();
        let mut supervised = SupervisedCluster::new(cluster);
        if site == "stop" {
            assert!(!supervised.attempt(|cluster| cluster.jobs.stop(&id("bad"))));
        }
        supervised.restart(None);
        assert_eq!(supervised.panics, 1, "the mark must survive a failover");
        let cluster = &mut supervised.cluster;
        cluster.assert_explains("bad", &format!("internal error of the scheduler: planted panic: {site}"));
        cluster.submit("other", "batch", "command='exit 0'", 5);
        assert_eq!(cluster.result("other"), Some(JobResult::Succeeded), "{site}");
        assert_eq!(cluster.running_ids(), running, "{site}");

        assert!(supervised.attempt(|cluster| cluster.jobs.remove(&id("bad"))), "{site}");
        let cluster = &mut supervised.cluster;
        assert_eq!(cluster.census(command), "web", "{site}");
        assert_eq!(cluster.store.keys().find(|key| key.contains("/bad")), None, "{site}");
        cluster.fail_over();
    }
}

#[test]
fn corrected_job_replaces_one_that_is_set_aside() {
    for site in ["load", "review"] {
        let mut cluster = ModelCluster::new(1);
        cluster.submit("bad", "service", &faulty(site), 5);
        let cluster = &mut SupervisedCluster::new(cluster).cluster;
        cluster.submit("bad", "service", "command='fixed'", 30);
        cluster.fail_over();
        assert_eq!(cluster.census(command), "fixed", "{site}");
    }
}

#[test]
fn dead_task_of_a_marked_job_leaves_the_routes_and_ends_after_a_stop() {
    let mut cluster = ModelCluster::new(1);
    cluster.submit("bad", "service", &(faulty("end") + ";instances=2"), 5);
    let (task_id, _) = cluster.running.pop_first().unwrap();
    let end = protocol::TaskStatus::new(task_id, TaskState::Failed, protocol::Source::Executor);
    let mut supervised = SupervisedCluster::new(cluster);
    while !supervised.attempt(|cluster| cluster.notify(Callback::Update(end.clone()))) {}
    assert_eq!(supervised.panics, 1);
    assert_eq!(supervised.cluster.jobs.tasks(&id("bad")).filter(|task| task.is_serving()).count(), 1);
    assert!(supervised.attempt(|cluster| cluster.jobs.stop(&id("bad"))));
    assert!(supervised.attempt(|cluster| cluster.notify(Callback::Update(end))));
    assert!(supervised.cluster.jobs.tables().jobs[&id("bad")].ended_at.is_some());
}

#[test]
fn submission_that_panics_before_it_is_stored_is_rejected_when_it_is_repeated() {
    let mut supervised = SupervisedCluster::new(ModelCluster::new(1));
    assert!(!supervised.attempt(|cluster| cluster.submit("bad", "batch", &faulty("review"), 1)));
    let refusal = supervised.cluster.try_submit("bad", "batch", &faulty("review")).unwrap_err();
    assert!(refusal.to_string().contains("planted panic"), "{refusal}");
    supervised.cluster.submit("bad", "batch", "command='exit 0'", 5);
    assert_eq!(supervised.cluster.result("bad"), Some(JobResult::Succeeded));
}

#[test]
fn schedule_is_set_aside_with_its_faulty_run() {
    let mut supervised = SupervisedCluster::new(ModelCluster::new(1));
    let file = faulty("launch") + ";schedule.cron='* * * * *'";
    assert!(!supervised.attempt(|cluster| cluster.submit("bad", "scheduled", &file, 100)));
    supervised.cluster.run(200);
    supervised.cluster.assert_explains("bad", "set aside");
}

#[test]
fn task_that_finishes_while_its_job_is_marked_does_not_run_again() {
    let mut cluster = ModelCluster::new(1);
    cluster.submit("bad", "batch", &faulty("end"), 5);
    let (task_id, _) = cluster.running.pop_first().unwrap();
    let end = protocol::TaskStatus::new(task_id, TaskState::Finished, protocol::Source::Executor);
    let mut supervised = SupervisedCluster::new(cluster);
    assert!(!supervised.attempt(|cluster| cluster.notify(Callback::Update(end.clone()))));
    let cluster = &mut supervised.cluster;
    // The next machine has no planted panic, like a repaired release.
    cluster.fail_over_with_damage();
    cluster.notify(Callback::Update(end.clone()));
    cluster.run(1);
    cluster.submit("bad", "batch", &faulty("end"), 5);
    cluster.notify(Callback::Update(end));
    cluster.run(5);
    assert_eq!(cluster.result("bad"), Some(JobResult::Succeeded));
    assert_eq!(cluster.launched.len(), 1);
}

fn cluster_with_faulty_service(site: &str) -> SupervisedCluster {
    let mut cluster = ModelCluster::new(1);
    cluster.submit("bad", "service", &faulty(site), 5);
    SupervisedCluster::new(cluster)
}

#[test]
fn job_whose_loading_panics_retains_its_description_and_gets_no_second_copy() {
    let mut cluster = cluster_with_faulty_service("load").cluster;
    assert!(cluster.jobs.current(&id("bad")).spec.task.env.contains_key("FAULT"));
    assert_eq!(cluster.jobs.tasks(&id("bad")).filter(|task| task.is_serving()).count(), 1);
    cluster.submit("bad", "service", &faulty("load"), 30);
    assert!(cluster.jobs.tables().panics.is_empty());
    assert_eq!(cluster.launched.len(), 1);
}

#[test]
fn end_during_the_freeze_is_recorded_and_applied_at_the_thaw() {
    let mut cluster = cluster_with_faulty_service("review").cluster;
    let (task_id, _) = cluster.running.pop_first().unwrap();
    let mut end = protocol::TaskStatus::new(task_id.clone(), TaskState::Failed, protocol::Source::Executor);
    end.uuid = Some(protocol::Uuid([1; 16]));
    cluster.notify(Callback::Update(end));
    cluster.run(1);
    assert!(cluster.jobs.tasks(&id("bad")).any(|task| task.final_report.is_some()));
    cluster.submit("bad", "service", "command='fixed'", 5);
    assert!(cluster.jobs.tasks(&id("bad")).all(|task| task.id != task_id));
}

#[test]
fn task_whose_booking_panics_is_still_found_on_its_agent() {
    let cluster = cluster_with_faulty_service("book").cluster;
    assert!(cluster.jobs.tables.is_marked(&id("bad")));
    let agent_id = cluster.agents.keys().next().unwrap();
    assert_eq!(cluster.jobs.fleet.tasks_on(agent_id).count(), 1);
}

#[test]
fn step_of_a_marked_job_does_not_hide_the_panic_of_another_job() {
    let mut cluster = cluster_with_faulty_service("review").cluster;
    let result = contain(|| {
        cluster.jobs.work_on(&id("bad"), |jobs| {
            let _focus = jobs.focus.on(&id("missing"));
            jobs.current(&id("missing")).number
        })
    });
    let panic = cluster.jobs.describe_panic(&result.unwrap_err(), cluster.now);
    assert_eq!(panic.job, Some(id("missing")));
}

#[test]
fn removal_of_a_mark_is_published() {
    let mut cluster = cluster_with_faulty_service("review").cluster;
    cluster.submit("bad", "service", "command='fixed'", 5);
    let events = cluster.jobs.tables().events.values();
    assert_eq!(events.filter(|event| event.message.contains("no longer set aside")).count(), 1);
}

#[test]
fn mark_is_published_once() {
    let mut supervised = cluster_with_faulty_service("review");
    supervised.restart(None);
    let events = supervised.cluster.jobs.tables().events.values();
    assert_eq!(events.filter(|event| event.message.contains("was set aside")).count(), 1);
}

#[test]
fn stored_stop_is_completed_after_a_panic() {
    let mut cluster = ModelCluster::new(1);
    cluster.submit("bad", "service", &(faulty("review") + ";shutdown_delay='5s'"), 5);
    cluster.jobs.stop(&id("bad"));
    cluster.run(1);
    assert_eq!(cluster.running.len(), 1);
    let cluster = SupervisedCluster::new(cluster).cluster;
    assert!(cluster.running.is_empty());
    assert!(cluster.jobs.tables().jobs[&id("bad")].ended_at.is_some());
    cluster.assert_explains("bad", "set aside");
}

#[test]
fn refused_updates_do_not_freeze_the_stored_version() {
    let mut supervised = cluster_with_faulty_service("nowhere");
    for instances in 1..5 {
        let file = format!("{};instances={instances}", faulty("review"));
        assert!(!supervised.attempt(|cluster| cluster.submit("bad", "service", &file, 1)));
    }
    assert!(supervised.cluster.jobs.tables().panics.is_empty());
    supervised.cluster.submit("other", "batch", "command='exit 0'", 5);
    assert_eq!(supervised.cluster.result("other"), Some(JobResult::Succeeded));
}

#[test]
fn job_whose_view_panics_is_listed_with_a_placeholder() {
    let jobs = cluster_with_faulty_service("view").cluster.jobs;
    assert!(list_entry(&jobs, &id("bad"), Depth::RecordsOnly).message.contains("internal error"));
}

#[test]
fn task_whose_end_cannot_be_judged_ends_with_the_stop_of_its_job() {
    let mut supervised = cluster_with_faulty_service("end");
    let (task_id, _) = supervised.cluster.running.pop_first().unwrap();
    let end = protocol::TaskStatus::new(task_id, TaskState::Failed, protocol::Source::Executor);
    assert!(!supervised.attempt(|cluster| cluster.notify(Callback::Update(end.clone()))));
    assert!(supervised.attempt(|cluster| cluster.jobs.stop(&id("bad"))));
    assert!(supervised.attempt(|cluster| cluster.notify(Callback::Update(end))));
    let ended = supervised.cluster.jobs.tables.ended.values();
    assert_eq!(Vec::from_iter(ended.map(|task| task.end().unwrap().cause.rule().name)), ["job_stopped"]);
}
