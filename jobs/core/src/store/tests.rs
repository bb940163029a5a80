//! Tests of the store alone, and sample records for the tests of the other parts.

use std::sync::Arc;

use api::job_file::JobSpec;

use super::{Attempt, JobRecord, JobVersion, Tables, TaskKey, VersionKey, WriteGate};

impl JobVersion {
    /// Returns a version of the job `sample`, whose further lines are separated by semicolons.
    pub(crate) fn sample(lines: &str) -> Arc<Self> {
        let spec = JobSpec::parse(&format!("name='sample';command='x';{lines}").replace(';', "\n")).unwrap();
        Arc::new(Self { number: 1, template: 1, spec, ..Self::default() })
    }
}

impl Attempt {
    pub(crate) fn sample(version: &JobVersion) -> Self {
        Self::new("task".into(), "framework".into(), "a0".into(), version)
    }
}

impl Tables {
    pub(crate) fn with_job(version: &Arc<JobVersion>) -> Self {
        let mut tables = Self::default();
        tables.add_sample_job(version);
        tables
    }

    pub(crate) fn add_sample_job(&mut self, version: &Arc<JobVersion>) {
        self.versions.insert(VersionKey::new(&version.spec.name, 1), version.clone());
        self.jobs
            .insert(version.spec.name.clone(), Box::new(JobRecord { version: 1, ..JobRecord::default() }));
    }
}

#[test]
fn output_waits_for_the_write_of_its_own_changes() {
    let version = JobVersion::sample("type='batch'");
    let mut tables = Tables::with_job(&version);
    let mut gate = WriteGate::new();
    let mut out = Vec::new();
    gate.push("response");
    assert_eq!(gate.flush(&mut tables, &mut out).unwrap().len(), 2);
    tables.add_task(TaskKey { job: "sample".into(), serial: 1 }, Attempt::sample(&version));
    gate.push("launch");
    assert!(gate.flush(&mut tables, &mut out).is_none());
    assert_eq!(gate.finish_write(), ["response"]);
    assert_eq!(gate.flush(&mut tables, &mut out).unwrap().len(), 1);
    assert_eq!(gate.finish_write(), ["launch"]);
    assert!(out.is_empty());
}
