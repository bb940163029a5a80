//! Tests of single requests against the records of one job.

use super::{Admission, Requester, Retention, Submission};
use crate::answers::Refusal;
use crate::limits::MAX_STORED_BYTES;
use crate::recovery::{RecoveryMemory, RecoveryView};
use crate::routing::IngressMemory;
use crate::store::JobVersion;
use crate::tests::sample::SampleState;

/// Submits a new description of a service with two instances, to a store of some size.
fn submit(lines: &str, stored_bytes: u64, is_admin: bool) -> Result<JobVersion, Refusal> {
    let state = SampleState::new("type='service';instances=2");
    let tables = &state.tables;
    let now = state.now;
    let ingress = IngressMemory::new(now);
    let recovery = RecoveryMemory::default();
    state.with_queue(|queue, inputs| {
        let policy = inputs.policy;
        let admission = Admission {
            tables,
            policy,
            catalog: &Default::default(),
            claims: &Default::default(),
            recent_panics: &Default::default(),
            retention: Retention {
                tables,
                history_index: &Default::default(),
                policy,
                stored_bytes,
                output_time: crate::DEFAULT_OUTPUT_TIME,
                now,
            },
            snapshot: state.snapshot(),
            queue,
            recovery: RecoveryView::sample(&recovery, queue.sites, inputs),
            ingress: ingress.view(tables, now, now),
            masters: "",
            requester: &Requester { is_admin, ..Requester::SCHEDULER.clone() },
            grants_exception: false,
            leaving: Default::default(),
            now,
        };
        Ok(admission.check_submissions(vec![Submission::from(&*JobVersion::sample(lines))])?.remove(0))
    })
}

#[test]
fn only_a_change_of_the_tasks_gets_a_new_template() {
    for (lines, template, ports) in [("instances=3", 1, 0), ("ports=[{}]", 2, 1)] {
        let version = submit(&format!("type='service';{lines}"), 0, false).unwrap();
        assert_eq!((version.number, version.template, version.service_ports.len()), (2, template, ports));
    }
}

#[test]
fn another_type_and_a_missing_dependency_are_refused() {
    assert!(matches!(submit("type='batch'", 0, false), Err(Refusal::Conflict(_))));
    assert!(matches!(submit("type='service';after=['other']", 0, false), Err(Refusal::Invalid(_))));
}

#[test]
fn full_store_admits_only_shrinking_jobs_and_administrators() {
    for (instances, is_admin, is_admitted) in [(3, false, false), (1, false, true), (3, true, true)] {
        let lines = format!("type='service';instances={instances}");
        assert_eq!(submit(&lines, MAX_STORED_BYTES + 1, is_admin).is_ok(), is_admitted);
    }
}
