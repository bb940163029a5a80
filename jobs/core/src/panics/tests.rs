//! Tests of marks, refusals and thaws, with the records of one job.

use std::sync::Arc;
use std::time::Duration;

use api::job_file::JobId;
use libactor::Time;
use protocol::{Source, TaskState, TaskStatus, Uuid};

use super::{PanicMemory, RecentPanics, SchedulerPanic};
use crate::limits::PANIC_MEMORY;
use crate::store::{JobVersion, Tables};

fn panic_in(version: &Arc<JobVersion>, at: Time) -> SchedulerPanic {
    let job = Some(version.spec.name.clone());
    SchedulerPanic { message: "out of bounds".to_owned(), at, job, version: Some(version.clone()) }
}

fn frozen_job() -> Tables {
    let version = JobVersion::sample("type='batch'");
    let mut tables = Tables::with_job(&version);
    let changes = RecentPanics::default().record(&panic_in(&version, Time::default()), &mut tables);
    assert_eq!(changes[0].key, "panics/sample");
    tables.apply_marks();
    tables
}

#[test]
fn marked_job_is_frozen_and_its_refusals_name_the_panic() {
    let tables = frozen_job();
    assert!(tables.is_frozen(&"sample".into()));
    assert!(tables.check_readable(&"sample".into()).unwrap_err().to_string().contains("out of bounds"));
}

#[test]
fn unstored_version_is_refused_and_only_a_second_panic_marks_its_job() {
    let stored = JobVersion::sample("type='service'");
    let mut new = JobVersion::sample("type='service';instances=3");
    Arc::make_mut(&mut new).number = 2;
    let mut tables = Tables::with_job(&stored);
    let mut recent = RecentPanics::default();
    let at = Time::default();
    // The same panic is recorded again after a failed write.
    for _ in 0..2 {
        assert!(recent.record(&panic_in(&new, at), &mut tables).is_empty());
    }
    assert!(recent.check_recent_panics(at, &new).is_err());
    assert!(recent.check_recent_panics(at, &stored).is_ok());
    assert!(recent.check_recent_panics(at + PANIC_MEMORY, &new).is_ok());
    assert_eq!(recent.record(&panic_in(&new, at + Duration::from_secs(1)), &mut tables).len(), 1);
}

#[test]
fn repeated_end_waits_for_the_thaw_and_is_returned_once() {
    let name = JobId::from("sample");
    let mut tables = frozen_job();
    let mut memory = PanicMemory::default();
    let mut status = TaskStatus::new("task".into(), TaskState::Finished, Source::Executor);
    status.uuid = Some(Uuid::from_random(1));
    memory.defer_end(&name, &status);
    memory.defer_end(&name, &status);
    assert_eq!(memory.take_thawed_ends(&tables), None);
    assert!(tables.unfreeze(&name).is_some());
    assert_eq!(memory.take_thawed_ends(&tables), Some(vec![status]));
    assert_eq!(memory.take_thawed_ends(&tables), None);
}
