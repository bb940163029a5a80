//! A database on a persistent volume, whose framework uses the scheduler driver.

use std::collections::BTreeMap;
use std::fs;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use nix::sys::signal::Signal;
use protocol::messages::{MasterInfo, ReconcileOperation, ReconcileTask};
use protocol::{
    CommandInfo, Filters, FrameworkInfo, Offer, Operation, OperationState, OperationStatus, ResourceChange,
    Resources, TaskId, TaskInfo, TaskState, TaskStatus,
};
use scheduler_driver::{Scheduler, SchedulerDriver};

use super::http_framework::parse;
use super::test_cluster::{CLUSTER_VARIABLE, TestCluster, poll};

const FLAGS: &[&str] = &["--resources=cpus:1;mem:256;disk:64"];
const SPACE: &str = "disk(db, DYNAMIC):64";
const VOLUME: &str = "disk(db, DYNAMIC)[rows:data]:64";
/// Stores its start and each request in the volume, and replies with all rows.
const DATABASE: &str = "echo start >> data/rows; while sleep 0.05; do [ -e $DIR/request ] || continue; \
    cat $DIR/request >> data/rows; rm $DIR/request; cp data/rows $DIR/rows; mv $DIR/rows $DIR/reply; done";

#[derive(Default)]
struct Reports {
    /// The task that was launched and has not terminated, with its state.
    task: Option<(TaskId, TaskState)>,
    operations: BTreeMap<String, Vec<OperationState>>,
    /// Number of subscriptions after the first one.
    failovers: usize,
}

/// Runs one database at all times.
struct DatabaseScheduler {
    command: CommandInfo,
    reports: Arc<Mutex<Reports>>,
}

impl DatabaseScheduler {
    /// Returns the steps that are still needed to run the database on an offer.
    fn launch(&self, offer: &Offer) -> Option<Vec<Operation>> {
        let mut reports = self.reports.lock().unwrap();
        let mut operations = Vec::new();
        let mut resources: Resources = offer.resources.clone();
        let reserve = ResourceChange::Reserve { resources: parse(SPACE) };
        for change in [reserve, ResourceChange::Create { volumes: parse(VOLUME) }] {
            if let Ok(changed) = change.apply(&resources) {
                resources = changed;
                let operation_id = Some(change.kind().name().into());
                operations.push(Operation::Change { change, allocated_to: None, operation_id });
            }
        }
        let needed = parse("cpus:1;mem:128") + parse(VOLUME);
        if reports.task.is_some() || !resources.contains(&needed) {
            return None;
        }
        let task = TaskInfo::command(offer.id.as_str(), offer.agent_id.clone(), needed, self.command.clone());
        reports.task = Some((task.task_id.clone(), TaskState::Staging));
        operations.push(Operation::Launch { tasks: vec![task] });
        Some(operations)
    }
}

impl Scheduler for DatabaseScheduler {
    fn reregistered(&mut self, _: &SchedulerDriver, _: &MasterInfo) {
        self.reports.lock().unwrap().failovers += 1;
    }

    fn resource_offers(&mut self, driver: &SchedulerDriver, offers: Vec<Offer>) {
        // A launch may have been lost with a leader.
        if let Some((task_id, TaskState::Staging)) = self.reports.lock().unwrap().task.clone() {
            driver.reconcile_tasks(vec![ReconcileTask { task_id, agent_id: None }]);
        }
        for offer in offers {
            let operations = self.launch(&offer).unwrap_or_default();
            driver.accept_offers([offer.id], operations, Filters { refuse: Duration::ZERO });
        }
    }

    fn status_update(&mut self, _: &SchedulerDriver, status: &TaskStatus) {
        println!("{} {} {:?}", status.task_id, status.state, status.message);
        let task = &mut self.reports.lock().unwrap().task;
        if task.as_ref().is_some_and(|(id, _)| *id == status.task_id) {
            *task = (!status.state.is_terminal()).then(|| (status.task_id.clone(), status.state));
        }
    }

    fn operation_update(&mut self, _: &SchedulerDriver, status: &OperationStatus) {
        println!("{status:?}");
        let mut reports = self.reports.lock().unwrap();
        reports.operations.entry(status.operation_id.to_string()).or_default().push(status.state);
    }
}

fn start_framework(cluster: &TestCluster, reports: Arc<Mutex<Reports>>) -> SchedulerDriver {
    let mut command = CommandInfo::shell(DATABASE);
    command.environment.0.push((CLUSTER_VARIABLE.to_owned(), cluster.name.clone()));
    command.environment.0.push(("DIR".to_owned(), cluster.shared_dir().display().to_string()));
    let framework = FrameworkInfo {
        failover_timeout: Duration::from_secs(3600),
        checkpoint: true,
        roles: ["db".into()].into(),
        ..FrameworkInfo::new("database")
    };
    let driver =
        SchedulerDriver::new(DatabaseScheduler { command, reports }, framework, &cluster.addresses())
            .unwrap();
    driver.start();
    driver
}

/// Inserts a row, and returns all rows.
fn insert(cluster: &TestCluster, row: &str) -> String {
    let path = |name: &str| cluster.shared_dir().join(name);
    fs::write(path("row"), format!("{row}\n")).unwrap();
    fs::rename(path("row"), path("request")).unwrap();
    let rows = poll("the database replies", || fs::read_to_string(path("reply")).ok());
    fs::remove_file(path("reply")).unwrap();
    rows.lines().collect::<Vec<_>>().join(" ")
}

#[test]
#[cfg_attr(not(debug_assertions), ignore = "manual: needs a debug build")]
fn database_survives_crash_failover_upgrade_and_reboot() {
    let mut cluster = TestCluster::without_agent();
    cluster.add_master(2);
    cluster.add_master(3);
    cluster.start_agent(FLAGS, &[]);
    let shared = Arc::<Mutex<Reports>>::default();
    let driver = start_framework(&cluster, shared.clone());
    let reports = || shared.lock().unwrap();
    let running = || reports().task.clone().filter(|(_, state)| *state == TaskState::Running);
    let first = poll("the database runs", running);
    for id in ["RESERVE", "CREATE"] {
        let reported = |state| reports().operations.get(id)?.contains(&state).then_some(());
        poll("the operation finishes", || reported(OperationState::Finished));
        poll("the master removes the acknowledged operation", || {
            driver.reconcile_operations(vec![ReconcileOperation { operation_id: id.into(), agent_id: None }]);
            reported(OperationState::Unknown)
        });
    }

    cluster.kill_agent();
    cluster.start_agent(FLAGS, &[]);
    assert_eq!(insert(&cluster, "crash"), "start crash");

    let failovers = reports().failovers;
    cluster.kill_leader();
    poll("the framework follows the new leader", || (reports().failovers > failovers).then_some(()));
    cluster.agent().wait_for("reregistered agent_id=");
    assert_eq!(insert(&cluster, "failover"), "start crash failover");

    cluster.agent().signal(Signal::SIGTERM);
    assert_eq!(cluster.wait_for_agent_exit().code, Some(0));
    cluster.start_agent(FLAGS, &[]);
    assert_eq!(insert(&cluster, "upgrade"), "start crash failover upgrade");

    let boot_id = cluster.shared_dir().join("boot-id");
    fs::write(&boot_id, "another boot\n").unwrap();
    cluster.kill_agent();
    cluster.start_agent(FLAGS, &[("MESETA_BOOT_ID_FILE", boot_id.to_str().unwrap())]);
    poll("another task runs", || running().filter(|task| *task != first));
    assert_eq!(insert(&cluster, "reboot"), "start crash failover upgrade start reboot");
    driver.stop(false);
    driver.join();
}
