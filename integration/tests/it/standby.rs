//! Schedulers with saved state, and their standbys.

use std::time::Duration;

use integration::{Cluster, ClusterConfig};
use libactor::actor;
use protocol::store::StoreError;
use protocol::{CommandInfo, FrameworkId, FrameworkInfo, Offer, TaskState, TaskStatus};
use scheduler_driver::events::Registered;
use scheduler_driver::{AbortReason, Saved, SchedulerDriver, Status, TaskRequest};
use tokio::sync::mpsc;

#[derive(Debug, PartialEq)]
enum Seen {
    Registered(FrameworkId, String),
    Ended(TaskState),
}

/// Appends its name to the state, launches its task once, and reports what it sees.
struct NameKeeper {
    name: String,
    driver: SchedulerDriver,
    names: Saved<String>,
    task: Option<TaskRequest>,
    seen: mpsc::Sender<Seen>,
}

#[actor]
impl NameKeeper {
    async fn registered(&mut self, event: Registered) {
        self.names.push_str(&self.name);
        if self.names.save().await == Status::Running {
            self.seen.send(Seen::Registered(event.framework_id, self.names.clone())).await.unwrap();
        }
    }

    fn offer(&mut self, offer: Offer) {
        self.driver.launch(self.driver.fit([offer], self.task.take()));
    }

    async fn update(&mut self, status: TaskStatus) {
        if status.state.is_terminal() {
            self.seen.send(Seen::Ended(status.state)).await.unwrap();
        }
    }
}

fn start(
    cluster: &Cluster,
    name: &str,
    task: Option<TaskRequest>,
) -> (SchedulerDriver, mpsc::Receiver<Seen>) {
    let (seen, receiver) = mpsc::channel(16);
    let name = name.to_owned();
    let probe = |driver, names| NameKeeper { name, driver, names, task, seen };
    let driver = SchedulerDriver::with_state(probe, FrameworkInfo::new("probe"), &cluster.masters()).unwrap();
    driver.start();
    (driver, receiver)
}

async fn registered(seen: &mut mpsc::Receiver<Seen>) -> (FrameworkId, String) {
    match seen.recv().await {
        Some(Seen::Registered(id, names)) => (id, names),
        other => panic!("{other:?}"),
    }
}

fn task(command: &str) -> TaskRequest {
    TaskRequest::command("t", "cpus:0.1;mem:32".parse().unwrap(), CommandInfo::shell(command))
}

async fn await_start(cluster: &Cluster) {
    while !cluster.work_dir().join("started").exists() {
        libactor::sleep(Duration::from_millis(10)).await;
    }
}

#[libactor::test]
async fn task_of_a_dead_host_is_lost_long_before_the_usual_timeout() {
    let cluster = Cluster::start(ClusterConfig::default()).unwrap();
    let command = format!("touch {}/started; sleep 600", cluster.work_dir().display());
    let (driver, mut seen) = start(&cluster, "a", Some(task(&command)));
    registered(&mut seen).await;
    await_start(&cluster).await;
    cluster.stop_agent(0).unwrap();
    let end = tokio::time::timeout(Duration::from_secs(45), seen.recv()).await;
    assert_eq!(end, Ok(Some(Seen::Ended(TaskState::Lost))));
    driver.stop(false);
    driver.ended().await;
}

#[libactor::test]
async fn standby_takes_over_the_id_the_state_and_the_tasks_of_a_silent_scheduler() {
    let cluster = Cluster::start(ClusterConfig::default()).unwrap();
    let directory = cluster.work_dir().display();
    let command = format!("cd {directory}; touch started; until [ -e go ]; do sleep 0.05; done");
    let (first, mut of_first) = start(&cluster, "a", Some(task(&command)));
    let (id, _) = registered(&mut of_first).await;
    await_start(&cluster).await;
    let (second, mut of_second) = start(&cluster, "b", None);

    cluster.isolate_scheduler(&first);
    std::fs::write(cluster.work_dir().join("go"), "").unwrap();
    assert_eq!(registered(&mut of_second).await, (id, "ab".to_owned()));
    assert_eq!(of_second.recv().await, Some(Seen::Ended(TaskState::Finished)));

    cluster.restore_links();
    assert_eq!(first.ended().await, Status::Aborted);
    assert_eq!(first.abort_reason(), Some(AbortReason::Replaced));
    assert_eq!(second.status(), Status::Running);
    second.stop(false);
    second.ended().await;
}

#[libactor::test]
async fn standby_waits_through_a_failover_and_can_be_stopped() {
    let cluster = Cluster::start(ClusterConfig { masters: 3, ..ClusterConfig::default() }).unwrap();
    let (first, mut of_first) = start(&cluster, "a", None);
    registered(&mut of_first).await;
    let (second, mut of_second) = start(&cluster, "b", None);
    cluster.stop_leader().unwrap();
    // Longer than a standby waits for a silent scheduler.
    assert!(tokio::time::timeout(Duration::from_secs(8), of_second.recv()).await.is_err());

    second.stop(false);
    assert_eq!(second.ended().await, Status::Stopped);
    assert_eq!((first.status(), second.abort_reason()), (Status::Running, None));
    first.stop(false);
    first.ended().await;
}

#[libactor::test]
async fn removed_framework_continues_with_a_new_id_and_its_state() {
    let cluster = Cluster::start(ClusterConfig::default()).unwrap();
    let mut ids = Vec::new();
    for (name, expected, is_failover) in [("a", "a", false), ("b", "ab", true), ("c", "abc", false)] {
        let (driver, mut seen) = start(&cluster, name, None);
        let (id, names) = registered(&mut seen).await;
        assert_eq!(names, expected);
        ids.push(id);
        driver.stop(is_failover);
        driver.ended().await;
    }
    assert!(ids[0] != ids[1] && ids[1] == ids[2], "{ids:?}");
}

#[libactor::test]
async fn state_that_does_not_fit_aborts_the_driver_and_stays() {
    struct Other;

    #[actor]
    impl Other {}

    let cluster = Cluster::start(ClusterConfig::default()).unwrap();
    let (driver, mut seen) = start(&cluster, "a", None);
    registered(&mut seen).await;
    driver.stop(true);
    driver.ended().await;

    let other = SchedulerDriver::with_state(
        |_, _: Saved<u32>| Other,
        FrameworkInfo::new("probe"),
        &cluster.masters(),
    );
    let other = other.unwrap();
    other.start();
    other.ended().await;
    assert!(matches!(other.abort_reason(), Some(AbortReason::StateType(_))), "{:?}", other.error());

    let (large, _seen) = start(&cluster, &"x".repeat(1 << 20), None);
    assert_eq!(large.ended().await, Status::Aborted);
    assert!(matches!(large.abort_reason(), Some(AbortReason::Store(StoreError::Invalid(_)))));

    let (driver, mut seen) = start(&cluster, "b", Some(task("true").new_volume("v", "data", 1)));
    assert_eq!(registered(&mut seen).await.1, "ab");
    driver.ended().await;
    assert_eq!(driver.abort_reason(), Some(AbortReason::VolumeWithoutRole("t".into())));
}
