//! Damaged records, and agents of Apache Mesos.

use std::collections::BTreeMap;

use api::cluster::{AgentCapacity, ClusterUpdate};
use bytes::Bytes;
use libactor::Machine;
use protocol::messages::Call;
use protocol::store::StoreEntry;
use protocol::version::AgentProgram;
use protocol::{Source, TaskState, TaskStatus, Uuid};
use serde_json::Value;

use super::{Input, JobResult, ModelCluster, id};
use crate::{Output, Requester};

const DATABASE: &str = "command='x';ports=[{name='sql'}];volumes=[{path='data',size=1}]";
const VERSION: &str = "jobs/versions/db@000000000001";
const RECORDS: [&str; 4] =
    [VERSION, "jobs/jobs/db", "jobs/tasks/db@000000000001", "jobs/volumes/db@000000000000"];

fn cluster_with_database() -> ModelCluster {
    let mut cluster = ModelCluster::new(1);
    cluster.submit("db", "service", DATABASE, 5);
    cluster
}

/// Adds an unknown field to a stored version, and elects a new leader.
fn add_unknown_field(cluster: &mut ModelCluster, key: &str, table: &str) {
    let entry = cluster.store.get_mut(key).unwrap();
    let mut record: Value = serde_json::from_slice(&entry.value).unwrap();
    record["Version"]["spec"].pointer_mut(table).unwrap()["future"] = true.into();
    entry.value = record.to_string().into();
    cluster.fail_over_with_damage();
    cluster.run(5);
}

fn stored(cluster: &ModelCluster) -> BTreeMap<String, Bytes> {
    let own =
        cluster.store.values().filter(|entry| entry.key.starts_with("jobs/") && entry.key.contains("/db"));
    own.filter(|entry| entry.key != "jobs/shortages/db")
        .map(|entry| (entry.key.clone(), entry.value.clone()))
        .collect()
}

#[test]
fn damaged_record_affects_only_its_own_job() {
    for key in RECORDS {
        let mut cluster = cluster_with_database();
        let running = cluster.running_ids();
        cluster.store.get_mut(key).unwrap().value = "{".into();
        let before = stored(&cluster);
        cluster.fail_over_with_damage();
        cluster.report_running(running.clone());
        cluster.submit("other", "batch", "command='exit 0'", 30);
        assert_eq!(cluster.result("other"), Some(JobResult::Succeeded), "{key}");
        assert_eq!(cluster.running_ids(), running, "{key}");
        assert_eq!(stored(&cluster), before, "{key}");
        cluster.assert_explains("db", &format!("its record '{}' cannot be read", &key["jobs/".len()..]));

        cluster.jobs.at(cluster.now).remove(&id("db"));
        cluster.report_running(running);
        cluster.run(60);
        assert_eq!(cluster.running_ids(), [], "{key}");
        assert!(!cluster.store.contains_key(key), "{key}");
        cluster.fail_over();
    }
}

#[test]
fn job_with_a_missing_record_can_be_submitted_again() {
    for key in &RECORDS[..2] {
        let mut cluster = cluster_with_database();
        let volume = cluster.store[RECORDS[3]].value.clone();
        cluster.store.remove(*key);
        cluster.fail_over_with_damage();
        cluster.assert_explains("db", "is missing");
        cluster.submit("db", "service", DATABASE, 30);
        cluster.fail_over();
        assert_eq!(cluster.running.len(), 1, "{key}");
        assert_eq!(cluster.store[RECORDS[3]].value, volume);
    }
}

#[test]
fn unreadable_service_keeps_its_ports_and_its_task_until_and_after_its_replacement() {
    for table in ["", "/ports/0"] {
        let mut cluster = cluster_with_database();
        let original = cluster.jobs.current(&id("db")).clone();
        add_unknown_field(&mut cluster, VERSION, table);
        cluster.assert_explains("db", "unknown field `future`");
        assert_eq!(cluster.jobs.current(&id("db")).spec, original.spec);
        assert_eq!(cluster.jobs.current(&id("db")).service_ports, original.service_ports);
        assert!(cluster.jobs.scale(&id("db"), 2, Requester::SCHEDULER).is_err());

        cluster.submit("db", "service", DATABASE, 10);
        cluster.fail_over();
        assert_eq!(cluster.launched.len(), 1);
        assert_eq!(cluster.running.len(), 1);
    }
}

#[test]
fn task_of_a_frozen_job_is_replaced_only_when_its_record_is_readable_again() {
    let mut cluster = cluster_with_database();
    let readable = cluster.store[VERSION].clone();
    add_unknown_field(&mut cluster, VERSION, "");
    let before = stored(&cluster);
    let (task_id, task) = cluster.running.pop_first().unwrap();
    let end = TaskStatus {
        agent_id: Some(task.info.agent_id),
        uuid: Some(Uuid([1; 16])),
        ..TaskStatus::new(task_id, TaskState::Failed, Source::Executor)
    };
    let acknowledges_end = |cluster: &mut ModelCluster| {
        let mut outputs = Vec::new();
        cluster.jobs.at(cluster.now).status_update(end.clone(), &mut outputs);
        outputs
            .iter()
            .chain(cluster.jobs.held.outputs())
            .any(|output| matches!(output, Output::Call(Call::Acknowledge { .. })))
    };
    assert!(!acknowledges_end(&mut cluster));
    assert!(!acknowledges_end(&mut cluster), "the agent must continue to repeat the update");
    cluster.run(300);
    assert_eq!(cluster.running.len(), 0);
    assert!(cluster.jobs.tables().is_degraded(&id("db")));
    assert_eq!(stored(&cluster), before);

    cluster.store.insert(VERSION.to_owned(), readable);
    cluster.fail_over();
    assert!(acknowledges_end(&mut cluster));
    cluster.run(60);
    assert_eq!(cluster.running.len(), 1);
}

#[test]
fn stopped_job_keeps_its_unreadable_description() {
    let mut cluster = cluster_with_database();
    add_unknown_field(&mut cluster, VERSION, "");
    let description = cluster.store[VERSION].value.clone();
    cluster.jobs.at(cluster.now).stop(&id("db"));
    cluster.run(10);
    cluster.fail_over_with_damage();
    assert_eq!(cluster.result("db"), Some(JobResult::Stopped));
    assert_eq!(cluster.store[VERSION].value, description);
    assert!(cluster.jobs.restart(&id("db"), Requester::SCHEDULER).is_err());
}

#[test]
fn unreadable_old_version_has_no_effect_and_is_removed_with_its_job() {
    let mut cluster = cluster_with_database();
    cluster.submit("db", "service", &format!("{DATABASE};env.A='1'"), 30);
    add_unknown_field(&mut cluster, VERSION, "");
    assert!(!cluster.jobs.tables().is_unreadable(&id("db")));
    cluster.jobs.at(cluster.now).remove(&id("db"));
    cluster.run(30);
    assert!(!cluster.store.contains_key(VERSION));
}

#[test]
fn unknown_kinds_of_records_are_left_alone() {
    let mut cluster = cluster_with_database();
    let known_content = cluster.store["jobs/jobs/db"].value.clone();
    for (key, value) in [("jobs/budgets/db", r#"{"Budget":1}"#.into()), ("jobs/drafts/db2", known_content)] {
        cluster.store.insert(key.to_owned(), StoreEntry { key: key.to_owned(), value, version: 1 });
    }
    cluster.fail_over_with_damage();
    assert_eq!(cluster.jobs.tables.jobs.len(), 1);
    assert!(!cluster.jobs.tables().is_unreadable(&id("db")));
    cluster.jobs.at(cluster.now).remove(&id("db"));
    cluster.run(30);
    assert_eq!(Vec::from_iter(stored(&cluster).into_keys()), ["jobs/budgets/db", "jobs/drafts/db2"]);
}

#[test]
fn agent_of_mesos_gets_only_jobs_without_extensions() {
    let mut cluster = ModelCluster::new(1);
    let of_mesos = |agent| AgentCapacity { program: AgentProgram::Mesos, ..cluster.capacity(agent) };
    let agents = cluster.agents.keys().map(|agent| (agent.clone(), Some(of_mesos(agent)))).collect();
    let update = ClusterUpdate { agents, ..ClusterUpdate::default() };
    cluster.jobs.handle(cluster.now, Input::Cluster(update), &mut Vec::new());
    cluster.submit("extended", "service", "command='extended';health.program=['true']", 0);
    cluster.submit("plain", "service", "command='plain'", 0);
    cluster.settle();
    cluster.assert_explains("extended", "needs an agent of Meseta");
    assert_eq!(cluster.launched.iter().map(super::command).collect::<Vec<_>>(), ["plain"]);
}
