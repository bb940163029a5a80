//! The stored form of the records, which other releases read and write.

use serde_json::{Value, json};

use super::ModelCluster;

fn record(cluster: &ModelCluster, key: &str) -> Value {
    serde_json::from_slice(&cluster.store[key].value).unwrap()
}

fn cluster_with_records() -> ModelCluster {
    let mut cluster = ModelCluster::new(1);
    cluster.submit("done", "batch", "command='exit 3'", 0);
    cluster.submit("db", "service", "command='x';health.command='x';volumes=[{path='data',size=1}]", 0);
    cluster.submit("pod", "batch", "command='x';sidecars=[{name='s',command='y'}]", 5);
    cluster
}

#[test]
fn keys_and_pairs_have_their_stored_form() {
    let cluster = cluster_with_records();
    for key in [
        "versions/db@000000000001",
        "volumes/db@000000000000",
        "tasks/db@000000000001",
        "ended/done@000000000001",
    ] {
        assert!(cluster.store.contains_key(&format!("jobs/{key}")), "{:?}", cluster.store.keys());
    }
    let job = record(&cluster, "jobs/jobs/done");
    assert_eq!(job["Job"]["outcome"], json!(["Failed", "ended"]));
    assert_eq!(job["Job"]["events"][0][1], "version 1: submitted");
}

#[test]
fn unused_fields_of_a_job_are_not_stored() {
    let cluster = cluster_with_records();
    for name in ["db", "pod"] {
        let text = record(&cluster, &format!("jobs/versions/{name}@000000000001")).to_string();
        for field in "extra_networks hostname tty limits share_cgroups ready grpc main may_fail".split(' ') {
            assert!(!text.contains(&format!("\"{field}\"")), "{text}");
        }
    }
}

#[test]
fn waiting_job_is_small() {
    let mut cluster = ModelCluster::new(0);
    cluster.submit("sim", "batch", "command='true';resources.cpus=1", 1);
    let keys = ["jobs/jobs/sim", "jobs/versions/sim@000000000001"];
    let stored = keys.map(|key| record(&cluster, key).to_string()).concat();
    assert!(stored.len() < 550, "{stored}");
    let in_memory = size_of::<crate::JobVersion>() + size_of::<crate::JobRecord>();
    assert!(in_memory < 2000, "{in_memory}");
}

/// A change of these values needs a migration, because stored jobs omit them.
#[test]
fn defaults_of_stored_jobs_stay_the_same() {
    let lines = "command='x';resources={cpus=0.1,mem=128,disk=0};restart={delay='1s',factor=2,max_delay='5m'};\
                 update={max_surge='25%',min_healthy_time='2s',deadline='10m',auto_rollback=true}";
    let spec = super::submission("web", "service", lines).spec;
    assert_eq!(json!(spec), json!({ "name": "web", "type": "service", "command": "x" }));
}

#[test]
fn new_leader_charges_the_same_size_for_a_record() {
    let cluster = &mut ModelCluster::new(1);
    cluster.submit("a", "batch", "command='x'", 1);
    let before = cluster.jobs.tables.versions.total_bytes();
    cluster.fail_over();
    assert_eq!(cluster.jobs.tables.versions.total_bytes(), before);
}
