//! The read-only endpoints, compared with responses recorded from a Mesos agent that had a running and a completed
//! task.

use std::collections::BTreeSet;
use std::path::Path;

use agent::checkpoint::{NullStore, OpenCheckpoint};
use agent::core::checkpoint::{AgentRecord, Change, ExecutorRecord, Record, TaskRecord};
use agent::core::{Found, RegistrationPhase};
use containerizer::interface::all_ended;
use protocol::{AgentInfo, Capability, CommandInfo, ExecutorInfo, FrameworkInfo, Task, TaskInfo, TaskState};
use serde_json::{Value, json};
use tokio::task::LocalSet;

use crate::test_cluster::{RecoverContainers, TestCluster};

const RECORDED: &str = include_str!("recorded/answers.json");
const METRICS: &str = include_str!("recorded/metrics.txt");

/// Returns a recorded response of Mesos. Its lists are cut to their first entry.
pub(crate) fn recorded(name: &str) -> Value {
    let all: Value = serde_json::from_str(RECORDED).unwrap();
    all[name].clone()
}

/// Lists the keys, types and list entries of `expected` that `actual` lacks.
pub(crate) fn differences(expected: &Value, actual: &Value, path: &str) -> Vec<String> {
    match (expected, actual) {
        (Value::Object(expected), Value::Object(actual)) => expected
            .iter()
            .flat_map(|(key, value)| match actual.get(key) {
                Some(other) => differences(value, other, &format!("{path}/{key}")),
                None => vec![format!("{path}/{key} is missing")],
            })
            .collect(),
        (Value::Array(expected), Value::Array(actual)) => match (expected.first(), actual.first()) {
            (Some(expected), Some(actual)) => differences(expected, actual, &format!("{path}/0")),
            (Some(_), None) => vec![format!("{path} is empty")],
            (None, _) => Vec::new(),
        },
        _ if std::mem::discriminant(expected) == std::mem::discriminant(actual) => Vec::new(),
        _ => vec![format!("{path} is {actual}, expected a value like {expected}")],
    }
}

/// Returns an agent with a running task and a completed framework.
pub(crate) async fn agent_with_tasks() -> TestCluster {
    let mut cluster = TestCluster::registered().await;
    let container_id = cluster.run_to("F0", "t1", TaskState::Finished).await;
    cluster.container_exits(container_id).await;
    cluster.wait_until(|snapshot| !snapshot.completed_frameworks.is_empty()).await;
    cluster.run_to("F1", "holder", TaskState::Running).await;
    cluster
}

#[tokio::test]
async fn endpoints_have_the_fields_of_mesos() {
    let test = async {
        let cluster = agent_with_tasks().await;
        for path in ["/state", "/flags", "/version", "/containers", "/monitor/statistics"] {
            for path in [path.to_owned(), format!("/slave(1){path}")] {
                if path == "/version" {
                    continue; // This path is served by the node.
                }
                let response = cluster.page(&path).await;
                assert_eq!(response.header("content-type"), Some("application/json"), "{path}");
                let expected = recorded(path.trim_start_matches("/slave(1)"));
                assert_eq!(
                    differences(&expected, &response.json(), ""),
                    [""; 0],
                    "{path}: {}",
                    response.text()
                );
            }
        }
        let state = cluster.page("/state.json").await.json();
        assert_eq!(state["unreserved_resources_allocated"]["cpus"], json!(1.1));
        assert_eq!(state["master_hostname"], "127.0.0.1");
        let executor = &state["frameworks"][0]["executors"][0];
        assert_eq!(
            (&executor["resources"]["mem"], &executor["tasks"][0]["executor_id"]),
            (&json!(160.0), &json!(""))
        );
        let completed = &state["completed_frameworks"][0]["completed_executors"][0];
        assert_eq!(completed["completed_tasks"][0]["state"], "TASK_FINISHED");
        let health = cluster.page("/slave(1)/health").await;
        assert_eq!((health.status, health.body.len()), (200, 0));
        assert_eq!(cluster.page("/ready").await.status, 200);
        assert_eq!(cluster.page("/slave(1)/nothing").await.status, 404);
    };
    LocalSet::new().run_until(test).await;
}

#[tokio::test]
async fn containers_can_be_filtered_by_their_ids() {
    let test = async {
        let cluster = agent_with_tasks().await;
        let entries = cluster.page("/monitor/statistics.json").await.json();
        let statistics = &entries[0]["statistics"];
        assert_eq!((&statistics["cpus_user_time_secs"], &statistics["threads"]), (&json!(0.06), &json!(3)));
        assert_eq!(
            (&statistics["mem_limit_bytes"], &statistics["cpus_limit"], &statistics["cpus_soft_limit"]),
            (&json!(100_663_296), &json!(0.5), &json!(1.1))
        );
        assert_eq!(
            (&statistics["cpus_nr_periods"], &statistics["cpus_nr_throttled"]),
            (&json!(7), &json!(3))
        );
        let throttling = &statistics["blkio_statistics"]["throttling"][0];
        assert_eq!(throttling["io_service_bytes"][1], json!({"op": "WRITE", "value": 2}));
        assert_eq!(entries[0]["pids"], json!({"current": 4, "limit": 5, "refused": 6}));
        let containers = cluster.page("/containers").await.json();
        let container_id = containers[0]["container_id"].as_str().unwrap().to_owned();
        for (query, count) in [
            (format!("container_id={container_id}"), 1),
            ("container_id=nosuch".to_owned(), 0),
            ("framework_id=F1&executor_id=holder".to_owned(), 1),
            ("framework_id=F2&executor_id=holder".to_owned(), 0),
        ] {
            let matching = cluster.page(&format!("/containers?{query}")).await.json();
            assert_eq!(matching.as_array().unwrap().len(), count, "{query}");
        }
    };
    LocalSet::new().run_until(test).await;
}

#[tokio::test]
async fn sandboxes_and_the_log_file_are_served() {
    let test = async {
        let cluster = agent_with_tasks().await;
        let state = cluster.page("/state").await.json();
        let directory = state["frameworks"][0]["executors"][0]["directory"].as_str().unwrap().to_owned();
        let latest = format!("{}/latest", directory.rsplit_once('/').unwrap().0);
        let completed =
            state["completed_frameworks"][0]["completed_executors"][0]["directory"].as_str().unwrap();
        let short = "/frameworks/F1/executors/holder/runs/latest";
        for root in [directory.as_str(), &latest, completed, short] {
            let content = cluster.page(&format!("/files/read?path={root}/stdout&offset=0")).await.json();
            assert_eq!(content["data"], "hello", "{root}");
            let listed = cluster.page(&format!("/slave(1)/files/browse.json?path={root}")).await.json();
            assert_eq!(listed[0]["size"], json!(5), "{root}");
        }
        let log = cluster.page("/files/read?path=/slave/log&offset=0").await.json();
        assert_eq!(log["data"], "a line\n");
        assert_eq!(cluster.page("/files/read?path=/etc/passwd&offset=0").await.status, 404);
    };
    LocalSet::new().run_until(test).await;
}

/// Returns the checkpoint of an agent that ran a task while the host had this boot id.
fn previous_run(boot_id: &str) -> OpenCheckpoint {
    let info = AgentInfo {
        domain: None,
        hostname: "host".into(),
        port: 0,
        resources: "cpus:4;mem:1000".parse().unwrap(),
        attributes: Default::default(),
        id: Some("S0".into()),
    };
    let mut framework = FrameworkInfo { id: Some("F".into()), checkpoint: true, ..FrameworkInfo::new("f") };
    framework.capabilities.insert(Capability::PartitionAware);
    let executor = ExecutorRecord {
        framework_id: "F".into(),
        info: ExecutorInfo::new("e", CommandInfo::shell("")),
        command_executor: false,
        container_id: "c".into(),
        sandbox: SANDBOX.into(),
        subscribed: true,
        relaunched: false,
        agent_address: ([127, 0, 0, 1], 5051).into(),
        volumes: Default::default(),
        borrowed: Default::default(),
    };
    let resources = "cpus:1".parse().unwrap();
    let task = TaskInfo::with_executor("t", "S0".into(), resources, executor.info.clone());
    let task = Task::new("F".into(), &task, TaskState::Running);
    let mut checkpoint = NullStore::open();
    for record in [
        Record::Agent(AgentRecord { info, boot_id: boot_id.to_owned(), containers: None }),
        Record::Framework(framework),
        Record::Executor(executor),
        Record::Task(TaskRecord { task, info: None, group_position: None, order: 0, held_end: None }),
    ] {
        checkpoint.records.apply(Change::Put(Box::new(record)));
    }
    checkpoint
}

const SANDBOX: &str = "slaves/S0/frameworks/F/executors/e/runs/c";

#[tokio::test]
async fn sandboxes_are_served_after_a_restart() {
    let running: RecoverContainers =
        |containers| containers.into_iter().map(|id| (id, Found::Running(7))).collect();
    let exited: RecoverContainers = all_ended;
    for recover in [running, exited] {
        let test = async {
            let work_dir = tempfile::tempdir().unwrap();
            let sandbox = work_dir.path().join(SANDBOX);
            std::fs::create_dir_all(&sandbox).unwrap();
            std::fs::write(sandbox.join("stdout"), "hello").unwrap();
            let cluster = TestCluster::restarted(work_dir, previous_run("boot-2"), recover).await;
            cluster.wait_until(|snapshot| snapshot.phase > RegistrationPhase::Recovering).await;
            let latest = sandbox.with_file_name("latest");
            for root in [sandbox.as_path(), &latest, Path::new("/frameworks/F/executors/e/runs/latest")] {
                let path = format!("/files/read?path={}/stdout&offset=0", root.display());
                assert_eq!(cluster.page(&path).await.json()["data"], "hello", "{path}");
            }
        };
        LocalSet::new().run_until(test).await;
    }
}

#[tokio::test]
async fn tasks_terminated_by_a_reboot_are_counted() {
    let test = async {
        let work_dir = tempfile::tempdir().unwrap();
        let cluster = TestCluster::restarted(work_dir, previous_run("boot-1"), all_ended).await;
        cluster.wait_until(|snapshot| snapshot.phase > RegistrationPhase::Recovering).await;
        let metrics = cluster.agent_node.metrics().snapshot();
        assert_eq!((metrics["slave/tasks_gone"], metrics["slave/tasks_error"]), (1.0, 0.0));
    };
    LocalSet::new().run_until(test).await;
}

/// Prefixes of the metrics of missing features, which are provisioners and resource providers, and of the fetcher,
/// which the fake containerizer lacks.
const NOT_IMPLEMENTED: [&str; 3] =
    ["containerizer/fetcher/", "containerizer/mesos/provisioner/", "resource_provider_manager/"];

#[tokio::test]
async fn metrics_have_the_names_of_mesos() {
    let test = async {
        let cluster = agent_with_tasks().await;
        let metrics = cluster.page("/metrics/snapshot").await.json();
        let names: BTreeSet<&str> = metrics.as_object().unwrap().keys().map(String::as_str).collect();
        let expected =
            METRICS.lines().filter(|name| !NOT_IMPLEMENTED.iter().any(|prefix| name.starts_with(prefix)));
        let missing: Vec<&str> = expected.filter(|name| !names.contains(name)).collect();
        assert_eq!(missing, Vec::<&str>::new());
    };
    LocalSet::new().run_until(test).await;
}

#[libactor::test]
async fn collector_of_sandboxes_is_an_actor() {
    let cluster = agent_with_tasks().await;
    crate::client::assert_local_actor_has_worked(&cluster.agent_node, "slave(1)-sandbox-gc").await;
}
