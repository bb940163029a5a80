//! The jobs that a new leader has not decoded yet, because no running work depends on them.
//!
//! A job stays encoded only if it is a plain batch job that has never had a task. So the tables always have all services,
//! schedules, runs, attached jobs and users of volumes, and the jobs for which running work waits.

use std::collections::{BTreeSet, VecDeque};

use api::job_file::{JobId, JobKind};
use bytes::Bytes;
use serde::Deserialize;
use serde::de::IgnoredAny;

use super::loader::{JobRecordKey, TableLoader};
use super::records::Tables;
use crate::limits::DECODED_BYTES_PER_TURN;

/// A stored record. Its key starts with the name of its table.
#[derive(Debug)]
pub(crate) struct EncodedRecord {
    pub(crate) key: String,
    pub(crate) json: Bytes,
}

#[derive(Debug)]
struct RecordOfJob {
    job: JobId,
    record: EncodedRecord,
}

/// The records of the encoded jobs, in the order of those jobs.
#[derive(Debug, Default)]
pub(crate) struct EncodedJobs(VecDeque<RecordOfJob>);

/// The fields of a record that decide whether its job can stay encoded. Reading them allocates nothing.
#[derive(Deserialize)]
enum RecordOutline {
    Job(JobOutline),
    Version(VersionOutline),
}

#[derive(Deserialize)]
struct JobOutline {
    #[serde(default)]
    launched: u64,
    recovery: Option<IgnoredAny>,
}

#[derive(Deserialize)]
struct VersionOutline {
    spec: SpecOutline,
    lease: Option<IgnoredAny>,
}

#[derive(Deserialize)]
struct SpecOutline {
    #[serde(default, rename = "type")]
    kind: JobKind,
    application: Option<IgnoredAny>,
    sidecars: Option<IgnoredAny>,
    #[serde(default)]
    volumes: Vec<VolumeOutline>,
}

#[derive(Deserialize)]
struct VolumeOutline {
    host_path: Option<IgnoredAny>,
}

/// Reports whether the record of a job or of a version lets its job stay encoded.
fn can_wait(json: &[u8]) -> bool {
    match serde_json::from_slice(json) {
        Ok(RecordOutline::Job(job)) => job.launched == 0 && job.recovery.is_none(),
        Ok(RecordOutline::Version(VersionOutline { spec, lease })) => {
            spec.kind == JobKind::Batch
                && lease.is_none()
                && spec.application.is_none()
                && spec.sidecars.is_none()
                && spec.volumes.iter().all(|volume| volume.host_path.is_some())
        }
        // The loader reports the fault.
        Err(_) => false,
    }
}

impl Tables {
    /// Decodes all of these records.
    pub(crate) fn decode(records: impl IntoIterator<Item = EncodedRecord>) -> Self {
        let mut loader = TableLoader::default();
        for record in records {
            loader.add(&record.key, &record.json);
        }
        loader.finish()
    }

    /// Decodes the records that running work needs, and retains the others for [`Self::decode_portion`].
    pub(crate) fn decode_running(records: Vec<EncodedRecord>) -> Self {
        let mut urgent = Vec::new();
        let mut needed = BTreeSet::new();
        let mut waiting = Vec::with_capacity(records.len());
        for record in records {
            match JobRecordKey::parse(&record.key) {
                Some(key @ (JobRecordKey::Job(_) | JobRecordKey::Version(_)))
                    if !key.job().is_run() && can_wait(&record.json) =>
                {
                    waiting.push(RecordOfJob { job: key.job().clone(), record });
                    continue;
                }
                Some(key) => needed.extend(key.job().parent().into_iter().chain([key.job().clone()])),
                None => needed.extend(record.key.strip_prefix("panics/").map(JobId::from)),
            }
            urgent.push(record);
        }
        urgent.extend(waiting.extract_if(.., |one| needed.contains(&one.job)).map(|one| one.record));
        waiting.sort_by(|one, other| one.job.cmp(&other.job));
        let mut tables = Self::decode(urgent);
        tables.encoded = EncodedJobs(waiting.into());
        // A missing job would count as one that has left the history.
        let running = tables.versions.values().filter(|version| tables.is_running_work(&version.spec.name));
        let awaited = running.flat_map(|version| &version.spec.lifecycle.after);
        let awaited = awaited.map(|dependency| dependency.job.clone()).collect();
        tables.decode_jobs(&awaited);
        tables
    }

    /// Reports whether a job is a service, or has tasks. Only such jobs are reviewed while others are encoded.
    pub(crate) fn is_running_work(&self, name: &JobId) -> bool {
        self.tasks.has_any(name)
            || self.find_current(name).is_some_and(|version| version.spec.kind() == JobKind::Service)
    }

    /// Reports whether the tables are complete. Until then, the absence of a job means nothing.
    pub fn have_all_jobs(&self) -> bool {
        self.encoded.0.is_empty()
    }

    /// Adds those of these jobs that are encoded. Only for tables from which no index has been derived yet.
    pub(crate) fn decode_jobs(&mut self, names: &BTreeSet<JobId>) {
        let records = &mut self.encoded.0;
        if names.iter().all(|name| records.binary_search_by(|one| one.job.cmp(name)).is_err()) {
            return;
        }
        let (named, others): (VecDeque<_>, _) =
            std::mem::take(records).into_iter().partition(|one| names.contains(&one.job));
        *records = others;
        self.absorb(Self::decode(named.into_iter().map(|one| one.record)));
    }

    /// Removes the records of the next encoded jobs, and returns them as tables for [`Self::absorb`].
    pub(crate) fn decode_portion(&mut self, max_jobs: usize) -> Self {
        let records = &mut self.encoded.0;
        let mut jobs = 0;
        let mut bytes = 0;
        let mut count = 0;
        while let Some(next) = records.get(count) {
            if count == 0 || records[count - 1].job != next.job {
                if jobs == max_jobs || bytes >= DECODED_BYTES_PER_TURN {
                    break;
                }
                jobs += 1;
            }
            bytes += next.record.json.len();
            count += 1;
        }
        let portion = Self::decode(records.drain(..count).map(|one| one.record));
        if records.is_empty() {
            records.shrink_to_fit();
        }
        portion
    }

    /// Adds the jobs that were encoded. They have no records in other tables.
    pub(crate) fn absorb(&mut self, portion: Self) {
        self.jobs.absorb(portion.jobs);
        self.versions.absorb(portion.versions);
        self.unreadable.jobs.extend(portion.unreadable.jobs);
    }
}
