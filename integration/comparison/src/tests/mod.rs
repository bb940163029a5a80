//! Tests of the comparison itself. The simulation runs it against a cluster.

mod costs;
mod fields;
mod rules;

use std::collections::BTreeSet;

use crate::workload::DrawnJob;
use crate::{Encounter, JobFeature, Scenario};

#[test]
fn consecutive_seeds_aim_at_every_pair_of_a_feature_and_a_fault() {
    let count = Encounter::all().len();
    let aims: BTreeSet<_> = (1000..).take(count).map(|seed| Scenario::draw(seed).aim).collect();
    let features: BTreeSet<_> = aims.iter().map(|aim| aim.feature).collect();
    let mishaps: BTreeSet<_> = aims.iter().map(|aim| aim.mishap).collect();
    assert_eq!(aims.len(), count);
    assert_eq!(features.len() * mishaps.len(), count);
}

#[test]
fn flags_and_files_describe_the_same_jobs() {
    let mut features = BTreeSet::new();
    for seed in 0..200 {
        for job in Scenario::draw(seed).workload.jobs().filter(|job| job.flags(|_| true).is_some()) {
            let mut by_file = DrawnJob { prefers_flags: false, ..DrawnJob::clone(job) };
            if job.is_service {
                // Only this flag turns a job into a service.
                by_file.fields["instances"] = job.size.into();
            }
            assert_eq!(job.file(|_| true).to_spec().unwrap(), by_file.file(|_| true).to_spec().unwrap());
            features.extend(job.features.clone());
        }
    }
    use JobFeature::{Array, Dependency, Gang, Replicas, Results, Retries, Secret, Steps};
    let expected = BTreeSet::from([Array, Dependency, Gang, Replicas, Results, Retries, Secret, Steps]);
    assert!(features.is_superset(&expected), "{features:?}");
}
