//! Fills each field of a job to its bound, and measures what the submission and the launch cost the scheduler.
//!
//! The sum of all allocations stands for the time, which a test on a busy machine cannot measure.

use access::AccessPolicy;
use allocation_counter::AllocationInfo;
use api::job_file::limits::MAX_LIST_ITEMS;
use jobs::model::{self, ModelCluster};
use libactor::Identity;
use serde_json::{Value, json};

use crate::extremes::{FIELDS, JobField, LARGEST_FIELD_BYTES};

/// The memory that one job may need at a time, in bytes.
const MAX_PEAK_BYTES: u64 = 32 << 20;
/// The sum of all allocations for one job, in bytes.
const MAX_TOTAL_BYTES: u64 = 256 << 20;

/// Returns a job with the most containers and ports, because they get copies of other fields.
fn wide_job(kind: &str) -> Value {
    let sidecar = |number| json!({ "name": format!("s{number}"), "command": "x", "image": "box" });
    let port = |number| json!({ "name": format!("p{number}"), "protocol": "tcp", "labels": { "a": "b".repeat(200) } });
    json!({
        "name": "job",
        "type": kind,
        "command": "x",
        "image": "box",
        "network": "bridge",
        "sidecars": Vec::from_iter((0..MAX_LIST_ITEMS).map(sidecar)),
        "ports": Vec::from_iter((0..MAX_LIST_ITEMS).map(port)),
        "volumes": [{ "path": "/data", "scratch": true }],
        "fetch": [{ "uri": "http://example.org/a" }],
        "files": [{ "path": "a.conf", "content": "{{ 1 }}" }],
        "health": { "command": "x" },
        "constraints": ["hostname UNLIKE [ab]*a[ab]{400}"],
    })
}

struct SubmissionCost {
    allocations: AllocationInfo,
    response: String,
    is_accepted: bool,
    is_launched: bool,
}

/// Submits a job as an ordinary member, and lets the scheduler launch it.
fn submit(job: &Value) -> SubmissionCost {
    let mut cluster = ModelCluster::with_agent("cpus:8;mem:10000;disk:10000;ports:[31000-32000]");
    let body = json!({ "job": job }).to_string().into_bytes();
    let mut request = model::request(&format!("POST {}", api::jobs::SUBMIT), body).unwrap();
    request.identity = Identity::verified("framework", Some("bob".into()));
    let mut answer = None;
    let allocations = allocation_counter::measure(|| {
        answer = Some(model::respond(cluster.jobs.at(cluster.now), &AccessPolicy::default(), &[], request));
        cluster.settle();
    });
    let (status, response) = answer.unwrap().status_and_text();
    SubmissionCost {
        allocations,
        response,
        is_accepted: status == 200,
        is_launched: !cluster.launched.is_empty(),
    }
}

/// Measures a field at decreasing sizes, until a value is accepted. Returns whether one is. Refused values cost too.
fn measure(field: &JobField, kind: &str, excesses: &mut Vec<String>) -> bool {
    for bytes in [LARGEST_FIELD_BYTES, LARGEST_FIELD_BYTES / 4, LARGEST_FIELD_BYTES / 32, 32] {
        let mut job = wide_job(kind);
        field.fill(&mut job, bytes);
        let SubmissionCost { allocations, is_accepted, .. } = submit(&job);
        if allocations.bytes_max > MAX_PEAK_BYTES || allocations.bytes_total > MAX_TOTAL_BYTES {
            excesses.push(format!("{field:?} with {bytes} bytes: {allocations:?}"));
        }
        if is_accepted {
            return true;
        }
    }
    false
}

#[test]
#[ignore = "system test: takes too long for every run"]
fn no_field_of_a_job_costs_much_at_its_bound() {
    const KINDS: [&str; 2] = ["service", "batch"];
    for kind in KINDS {
        let plain = submit(&wide_job(kind));
        assert!(plain.is_launched, "{}", plain.response);
    }
    let mut excesses = Vec::new();
    let mut accepted = 0;
    for field in FIELDS.iter() {
        accepted += usize::from(KINDS.iter().any(|kind| measure(field, kind, &mut excesses)));
    }
    assert!(excesses.is_empty(), "{}", excesses.join("\n"));
    assert!(accepted > FIELDS.len() / 4, "only {accepted} of {} fields have an accepted value", FIELDS.len());
    println!("{accepted} of {} fields have an accepted value", FIELDS.len());
}
