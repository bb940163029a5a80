//! Tests with real databases.

mod costs;
mod replication;
mod reports;
mod steps;

use access::{AccessPolicy, Subject};
use api::job_file::{JobId, JobKind};
use api::usage::{EndedTask, MeasuredUse, RequestedResources, UsageFilter};
use protocol::{JobClass, TaskState};
use tempfile::TempDir;

use crate::database::{Database, NumberedTask, RecordBatch};
use crate::http::RecordSelection;

const HOUR: f64 = 3600.0;
/// The start of Sunday, 1 March 2026.
const MARCH: f64 = 1_772_323_200.0;

/// Returns a task that starts `number` seconds after [`MARCH`], and uses half of its resources for an hour.
fn task(job: &str, number: u32) -> EndedTask {
    let job = JobId::from(job);
    let launched_at = MARCH + f64::from(number);
    EndedTask {
        id: format!("{job}.{number}").into(),
        index: number,
        team: job.team(),
        charged_to: None,
        submitter: job.named_team().map(str::to_owned),
        job,
        account: "nobody".to_owned(),
        kind: JobKind::Batch,
        class: JobClass::Urgent,
        qos: "debug".parse().ok(),
        priority: -3,
        role: "batch".into(),
        nodes: Some(5),
        time_limit_secs: Some(7200.5),
        resources: RequestedResources {
            cpus: 4.0,
            mem: 2048.0,
            gpus: 1.0,
            all: "cpus:4; gpus:1; mem:2048".to_owned(),
        },
        agent_id: "S1".into(),
        host: "node1".to_owned(),
        submitted_at: MARCH - 10.0,
        launched_at,
        started_at: Some(launched_at + 0.25),
        ended_at: launched_at + HOUR,
        state: TaskState::Killed,
        reason: Some("REASON_CONTAINER_PREEMPTED".to_owned()),
        exit_status: Some(143),
        failed: false,
        used: MeasuredUse {
            cpu_ms: Some(7_200_000),
            peak_mem_bytes: Some(1 << 30),
            gpu_percent: Some(50),
            peak_gpu_mem_bytes: Some(1 << 33),
        },
    }
}

fn database(tasks: impl IntoIterator<Item = EndedTask>) -> (TempDir, Database) {
    let directory = tempfile::tempdir().unwrap();
    let mut database = Database::open(&directory.path().join("db")).unwrap();
    let records = tasks.into_iter().map(|task| NumberedTask { revision: 1, task }).collect();
    database.insert(&RecordBatch { records, ..RecordBatch::default() }).unwrap();
    (directory, database)
}

fn everything() -> RecordSelection {
    RecordSelection {
        filter: UsageFilter::default(),
        policy: AccessPolicy::default(),
        subject: Subject::ADMIN,
        problem: None,
    }
}
