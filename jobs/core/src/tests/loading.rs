//! A new leader that has not decoded its waiting jobs yet.

use std::time::Duration;

use libactor::Machine;
use protocol::TaskState;

use super::{command, id};
use crate::limits::{FIRST_REVIEWS_PER_TURN, SWEEP_INTERVAL};
use crate::model::{HISTORY, ModelCluster};
use crate::storage::RecordStorage;
use crate::{JobResult, Jobs};

impl ModelCluster {
    /// Replaces the machine by one that has decoded only the running work.
    fn fail_over_without_decoding(&mut self) {
        let (storage, tables) = RecordStorage::load_running(self.store.values().cloned().collect());
        self.storage = storage;
        self.jobs = Jobs::recover(tables, HISTORY, self.now.as_nanos(), self.now);
        self.revived.clear();
        self.run_without_decoding(Duration::ZERO);
    }

    fn run_without_decoding(&mut self, time: Duration) {
        self.now = self.now + time;
        self.list_agents();
        while !self.inputs.is_empty() || self.jobs.deadline().is_some_and(|due| due <= self.now) {
            let mut out = self.handle_inputs();
            self.jobs.tick(self.now, &mut out);
            self.jobs.check();
            for output in out {
                self.execute(output);
            }
        }
        assert!(!self.jobs.tables().have_all_jobs());
    }

    fn end_task_of(&mut self, name: &str, state: TaskState) {
        let task_id = self.jobs.tasks(&id(name)).next().unwrap().id.clone();
        self.report(&task_id, state, |_| {});
    }
}

#[test]
fn service_is_served_before_the_queue_is_read_and_batch_jobs_keep_their_order() {
    let mut cluster = ModelCluster::new(1);
    cluster.submit("web", "service", "command='web';resources.cpus=2", 2);
    cluster.submit("running", "batch", "command='running';resources.cpus=2", 2);
    // The oldest waiting job has the last name, and is therefore decoded last.
    for name in ["z", "a", "b"] {
        cluster.submit(name, "batch", &format!("command='{name}';resources.cpus=2"), 1);
    }
    cluster.fail_over_without_decoding();
    assert_eq!(cluster.jobs.tables().jobs.len(), 2);
    let lost = cluster.jobs.tasks(&id("web")).next().unwrap().id.clone();
    cluster.end_task_of("web", TaskState::Failed);
    cluster.end_task_of("running", TaskState::Finished);
    cluster.jobs.decode_jobs(2);
    for _ in 0..5 {
        cluster.run_without_decoding(Duration::from_secs(1));
    }
    assert_eq!(cluster.census(command), "web");
    assert!(cluster.jobs.tasks(&id("web")).all(|task| task.id != lost));

    cluster.run(1);
    assert_eq!(cluster.jobs.tasks(&id("z")).count(), 1);
    assert_eq!(cluster.jobs.queue.queue_len(), 2);
    assert_eq!(cluster.result("running"), Some(JobResult::Succeeded));
}

#[test]
fn services_of_two_teams_get_equal_shares_before_the_queue_is_read() {
    let mut cluster = ModelCluster::new(0);
    cluster.submit(
        "web@one",
        "service",
        "command='a';user='ann';instances=4;resources.cpus=1;priority=100",
        1,
    );
    cluster.submit("web@two", "service", "command='b';user='bob';instances=4;resources.cpus=1", 1);
    cluster.submit("waiting", "batch", "command='x'", 1);
    cluster.agents = ModelCluster::new(1).agents.clone();
    cluster.fail_over_without_decoding();
    for _ in 0..5 {
        cluster.run_without_decoding(Duration::from_secs(1));
    }
    assert_eq!(cluster.census(command), "a a b b");
}

#[test]
fn job_that_finishes_during_the_decoding_is_reviewed_in_the_first_portion() {
    let mut cluster = ModelCluster::new(1);
    cluster.submit("z", "batch", "command='z'", 2);
    for number in 0..FIRST_REVIEWS_PER_TURN {
        cluster.submit(&format!("job{number}"), "batch", "command='x';resources.cpus=9", 0);
    }
    cluster.run(1);
    cluster.fail_over_without_decoding();
    cluster.end_task_of("z", TaskState::Finished);
    cluster.run_without_decoding(Duration::from_secs(1));
    while !cluster.jobs.tables().have_all_jobs() {
        cluster.jobs.decode_jobs(usize::MAX);
    }
    cluster.jobs.tick(cluster.now, &mut Vec::new());
    assert_eq!(cluster.result("z"), Some(JobResult::Succeeded));
}

#[test]
fn encoded_job_neither_fails_its_followers_nor_loses_its_prerequisite() {
    let mut cluster = ModelCluster::new(1);
    cluster.submit("done", "batch", "command='exit 0'", 3);
    cluster.submit("huge", "batch", "command='x';resources.cpus=9", 1);
    cluster.submit("follower", "batch", "command='x';after=['done', 'huge']", 1);
    cluster.submit("large", "batch", "command='x';resources.cpus=9", 1);
    cluster.submit("web", "service", "command='x';after=['large']", 1);
    cluster.fail_over_without_decoding();
    assert!(cluster.jobs.is_active(&id("large")), "a service waits for it");
    cluster.jobs.decode_jobs(1);
    assert!(cluster.jobs.is_active(&id("follower")));
    cluster.run_without_decoding(SWEEP_INTERVAL);
    cluster.run(1);
    assert!(cluster.jobs.is_active(&id("follower")));

    cluster.fail_over_without_decoding();
    for _ in 0..3 {
        cluster.run_without_decoding(HISTORY);
    }
    assert_eq!(cluster.result("done"), Some(JobResult::Succeeded));
}

#[test]
fn framework_and_environment_stay_while_all_their_jobs_are_encoded() {
    let mut cluster = ModelCluster::new(1);
    let spec = api::job_file::JobSpec::parse(
        "name='huge'\ntype='batch'\ncommand='x'\nuser='ann'\nworkplace='shared'\ncwd='/home'\nresources.cpus=9",
    );
    let mut submission = crate::Submission { spec: spec.unwrap(), ..Default::default() };
    let variables = [("INHERITED".to_owned(), "value".to_owned())].into();
    let environment = api::jobs::SubmitterEnvironment { variables, ..Default::default() };
    submission.inherit(Some(environment), cluster.jobs.digest_key).unwrap();
    cluster.jobs.submit(vec![submission], crate::Requester::SCHEDULER).unwrap();
    cluster.run(1);
    let framework = cluster.jobs.own_framework().cloned();
    cluster.fail_over_without_decoding();
    for _ in 0..3 {
        cluster.run_without_decoding(SWEEP_INTERVAL);
    }
    cluster.run(1);
    assert_eq!(cluster.jobs.own_framework(), framework.as_ref());
    assert!(!cluster.jobs.tables().environment_of(cluster.jobs.current(&id("huge"))).is_empty());
}

#[test]
fn only_plain_batch_jobs_without_any_task_stay_encoded() {
    let mut cluster = ModelCluster::new(0);
    for (name, kind, lines) in [
        ("plain", "batch", ""),
        ("mounts", "batch", "volumes=[{path='/data',host_path='/data'}]"),
        ("keeps", "batch", "volumes=[{path='data',name='data'}]"),
        ("service", "service", "env.type='batch'"),
        ("nightly", "scheduled", "schedule.cron='0 0 * * *'"),
    ] {
        cluster.submit(name, kind, &format!("command='x';{lines}"), 1);
    }
    let entries = || cluster.store.values().cloned().collect();
    let (_, mut tables) = RecordStorage::load_running(entries());
    assert_eq!(Vec::from_iter(tables.jobs.keys().map(|name| name.as_str())), ["keeps", "nightly", "service"]);
    let portion = tables.decode_portion(2);
    tables.absorb(portion);
    tables.check_indexes();
    let team = protocol::TeamName::default();
    assert!(tables.have_all_jobs());
    assert_eq!(tables.bytes_in(&team), RecordStorage::load(entries()).1.bytes_in(&team));
}
