//! Health checks and general checks of a task, as its framework sees them.

use std::io::{Read, Write};
use std::net::TcpListener;
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::Duration;

use integration::cluster::{Cluster, ClusterConfig};
use protocol::messages::ReconcileTask;
use protocol::wire::v1;
use protocol::{
    Capability, Carried, CommandInfo, FrameworkInfo, Offer, Reason, TaskInfo, TaskState, TaskStatus,
};
use scheduler_driver::{Scheduler, SchedulerDriver};

/// Maximum duration of any step on a loaded machine.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Launches one task with its first offer, and forwards its status updates to the test.
struct CheckedTaskScheduler {
    details: Option<v1::TaskInfo>,
    updates: SyncSender<TaskStatus>,
}

impl Scheduler for CheckedTaskScheduler {
    fn resource_offers(&mut self, driver: &SchedulerDriver, offers: Vec<Offer>) {
        for offer in offers {
            let Some(details) = self.details.take() else {
                driver.decline_offer(offer.id);
                continue;
            };
            let resources = "cpus:0.1;mem:32".parse().unwrap();
            let command = CommandInfo::shell("exec sleep 1000");
            let mut task = TaskInfo::command("t", offer.agent_id.clone(), resources, command);
            task.details = Carried::new(&details);
            driver.launch_tasks([offer.id], vec![task]);
        }
    }

    fn status_update(&mut self, _: &SchedulerDriver, status: &TaskStatus) {
        self.updates.send(status.clone()).ok();
    }
}

fn launch_task(cluster: &Cluster, details: v1::TaskInfo) -> (SchedulerDriver, Receiver<TaskStatus>) {
    let (updates, received) = sync_channel(10_000);
    let mut framework = FrameworkInfo::new("test");
    framework.capabilities.insert(Capability::TaskKillingState);
    let scheduler = CheckedTaskScheduler { details: Some(details), updates };
    let driver = SchedulerDriver::new(scheduler, framework, &cluster.masters()).unwrap();
    driver.start();
    (driver, received)
}

#[track_caller]
fn next(received: &Receiver<TaskStatus>) -> TaskStatus {
    received.recv_timeout(TIMEOUT).expect("a status update must arrive")
}

/// Returns the next update with this state and health. Until then the task must be running.
#[track_caller]
fn next_of(received: &Receiver<TaskStatus>, state: TaskState, healthy: Option<bool>) -> TaskStatus {
    loop {
        let status = next(received);
        if (status.state, status.healthy) == (state, healthy) {
            return status;
        }
        assert_eq!(status.state, TaskState::Running, "{status:?}");
    }
}

/// Starts an HTTP server that responds with a status code of the test's choice.
fn start_http_server() -> (u16, Arc<AtomicU16>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    let code = Arc::new(AtomicU16::new(200));
    let status = code.clone();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let _ = stream.read(&mut [0; 1024]);
            let _ = write!(stream, "HTTP/1.1 {} x\r\n\r\n", status.load(Ordering::SeqCst));
        }
    });
    (port, code)
}

#[test]
fn failing_health_check_kills_the_task_and_reports_the_reason() {
    let cluster = Cluster::start(ClusterConfig::default()).unwrap();
    let (port, code) = start_http_server();
    let http = v1::health_check::HttpCheckInfo { port: port.into(), ..Default::default() };
    let health_check = v1::HealthCheck {
        r#type: Some(v1::health_check::Type::Http.into()),
        http: Some(http),
        delay_seconds: Some(0.0),
        interval_seconds: Some(0.1),
        grace_period_seconds: Some(0.0),
        consecutive_failures: Some(4),
        ..Default::default()
    };
    let (driver, received) =
        launch_task(&cluster, v1::TaskInfo { health_check: Some(health_check), ..Default::default() });
    assert_eq!(next(&received).state, TaskState::Starting);
    assert_eq!(next(&received).healthy, None);
    let healthy = next_of(&received, TaskState::Running, Some(true));
    assert_eq!(healthy.reason, Some(Reason::TaskHealthCheckStatusUpdated));
    code.store(503, Ordering::SeqCst);
    next_of(&received, TaskState::Running, Some(false));
    next_of(&received, TaskState::Killing, Some(false));
    let killed = next(&received);
    assert_eq!((killed.state, killed.healthy), (TaskState::Killed, Some(false)));
    assert_eq!(killed.reason, Some(Reason::TaskHealthCheckStatusUpdated));
    let message = killed.message.unwrap();
    let why = "HTTP health check failed 4 times in a row: Unexpected HTTP response code: 503";
    assert!(message.contains(why), "{message}");
    driver.stop(false);
    driver.join();
}

#[test]
fn reconciliation_returns_the_newest_check_result() {
    let cluster = Cluster::start(ClusterConfig::default()).unwrap();
    let (port, code) = start_http_server();
    code.store(404, Ordering::SeqCst);
    let check = v1::CheckInfo {
        r#type: Some(v1::check_info::Type::Http.into()),
        http: Some(v1::check_info::Http { port: port.into(), path: Some("/a".into()) }),
        delay_seconds: Some(0.0),
        interval_seconds: Some(0.1),
        ..Default::default()
    };
    let (driver, received) = launch_task(&cluster, v1::TaskInfo { check: Some(check), ..Default::default() });
    let result = |status: &TaskStatus| {
        let details = status.details.as_ref().expect("the update must have a check result").read();
        details
            .check_status
            .and_then(|info| info.http)
            .expect("the result must be of an HTTP check")
            .status_code
    };
    for (state, wanted) in
        [(TaskState::Starting, None), (TaskState::Running, None), (TaskState::Running, Some(404))]
    {
        let status = next(&received);
        assert_eq!((status.state, result(&status)), (state, wanted));
    }
    code.store(200, Ordering::SeqCst);
    let changed = next(&received);
    assert_eq!((result(&changed), changed.reason), (Some(200), Some(Reason::TaskCheckStatusUpdated)));
    driver.reconcile_tasks(vec![ReconcileTask { task_id: "t".into(), agent_id: None }]);
    let reconciled = next(&received);
    assert_eq!((result(&reconciled), reconciled.reason), (Some(200), Some(Reason::Reconciliation)));
    driver.stop(false);
    driver.join();
}
