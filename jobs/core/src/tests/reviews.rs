//! Tests of the rule that a changed record marks its job for review.

use super::{ModelCluster, id};
use crate::{Mandate, StopCause, StopRequest, VersionKey};

#[test]
fn edit_of_a_job_takes_effect_without_a_request_for_a_review() {
    let mut cluster = ModelCluster::new(1);
    cluster.submit("sim", "batch", "command='x'", 0);
    cluster.jobs.hold_job(&id("sim"), Mandate::Member).unwrap();
    cluster.run(2);
    assert_eq!(cluster.running.len(), 0);
    cluster.jobs.at(cluster.now).tables.jobs.edit(&id("sim")).hold = None;
    cluster.run(1);
    assert_eq!(cluster.running.len(), 1);
}

#[test]
fn edit_of_a_task_takes_effect_without_a_request_for_a_review() {
    let mut cluster = ModelCluster::new(1);
    cluster.submit("sim", "batch", "command='x'", 2);
    let task = cluster.first_task();
    let jobs = cluster.jobs.at(cluster.now);
    let key = jobs.tables.tasks.keys_of(&id("sim")).remove(0);
    jobs.tables.tasks.edit(&key).stop = Some(StopRequest { cause: StopCause::Kill, kill_at: jobs.now() });
    cluster.run(1);
    assert!(!cluster.running.contains_key(&task));
}

#[test]
fn only_stored_changes_mark_a_job_and_the_end_of_a_review_keeps_marks_of_versions() {
    let mut cluster = ModelCluster::new(1);
    cluster.submit("sim", "batch", "command='x'", 2);
    cluster.submit("other", "batch", "command='x'", 2);
    let name = id("sim");
    let tables = &mut cluster.jobs.tables;
    tables.jobs.edit_in_memory(&name);
    tables.jobs.edit_without_review(&name);
    assert!(tables.take_unreviewed().is_empty());
    tables.jobs.edit(&name);
    tables.finish_review(&name);
    assert!(tables.take_unreviewed().is_empty());
    tables.versions.edit(&VersionKey::new(&name, 1));
    tables.finish_review(&name);
    assert_eq!(tables.take_unreviewed(), [name]);
}
