//! Builds consistent tables from stored records, some of which may be unreadable or missing.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use api::job_file::{JobFile, JobId, JobKind};
use libactor::panics::contain;
use protocol::{FrameworkId, stable_hash};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::attempt::Attempt;
use super::cluster::FrameworkRecord;
use super::job::{JobRecord, JobResult, JobVersion, Outcome, Timetable};
use super::keys::{RecordKey, TaskKey, VersionKey, VolumeKey};
use super::records::Tables;
use super::unreadable::{Impairment, UnreadableJob};
use super::volumes::{DiskClaim, PluginVolume, Reserver, VolumeClaim};
use crate::limits::MAX_MESSAGE_CHARS;

/// The key of a record that belongs to one job.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum JobRecordKey {
    Job(JobId),
    Version(VersionKey),
    Task(TaskKey),
    Ended(TaskKey),
    Volume { job: JobId, position: u32 },
    Disk { job: JobId, position: u32 },
}

impl JobRecordKey {
    /// Reads a key that starts with the name of its table.
    pub(crate) fn parse(key: &str) -> Option<Self> {
        match key.split_once('/')? {
            ("jobs", key) => Some(Self::Job(key.into())),
            ("versions", key) => VersionKey::parse(key).map(Self::Version),
            ("tasks", key) => TaskKey::parse(key).map(Self::Task),
            ("ended", key) => TaskKey::parse(key).map(Self::Ended),
            ("volumes", key) => {
                let VolumeKey::Instance { job, position } = VolumeKey::parse(key)? else { return None };
                Some(Self::Volume { job, position })
            }
            ("disks", key) => {
                let VolumeKey::Instance { job, position } = VolumeKey::parse(key)? else { return None };
                Some(Self::Disk { job, position })
            }
            _ => None,
        }
    }

    pub(crate) fn job(&self) -> &JobId {
        match self {
            Self::Job(job) | Self::Volume { job, .. } | Self::Disk { job, .. } => job,
            Self::Version(key) => &key.job,
            Self::Task(key) | Self::Ended(key) => &key.job,
        }
    }
}

/// A record of a job that is unreadable or missing.
#[derive(Debug)]
struct FaultyRecord {
    key: String,
    /// The rest of a sentence about the record.
    fault: String,
    /// The content without the name of its kind; null if the record is not even JSON.
    fields: Value,
}

impl FaultyRecord {
    fn missing(key: String) -> Self {
        Self { key, fault: "is missing".to_owned(), fields: Value::Null }
    }

    /// Returns the readable fields of the record, completed by those of `blank`.
    fn substitute<T: Serialize + DeserializeOwned>(&self, blank: T) -> T {
        let fallback = serde_json::to_value(&blank).expect("records must have only textual and numeric keys");
        let accepts = |whole: &Value| contain(|| T::deserialize(whole).is_ok()) == Ok(true);
        let part = readable_part(&self.fields, &fallback, &accepts);
        part.and_then(|part| T::deserialize(&part).ok()).unwrap_or(blank)
    }
}

/// Returns a value without the fields and items that keep it from being accepted.
fn readable_part(stored: &Value, fallback: &Value, accepts: &dyn Fn(&Value) -> bool) -> Option<Value> {
    if accepts(stored) {
        return Some(stored.clone());
    }
    match stored {
        Value::Object(fields) => {
            let start = Value::Object(fallback.as_object().cloned().unwrap_or_default());
            let mut kept = Some(start).filter(accepts)?;
            for (name, field) in fields {
                let with = |field: &Value| {
                    let mut whole = kept.clone();
                    whole[name] = field.clone();
                    accepts(&whole)
                };
                if let Some(part) = readable_part(field, &fallback[name], &with) {
                    kept[name] = part;
                }
            }
            Some(kept)
        }
        Value::Array(items) => {
            let alone = |item: &Value| accepts(&Value::Array(vec![item.clone()]));
            Some(items.iter().filter_map(|item| readable_part(item, &Value::Null, &alone)).collect())
                .filter(accepts)
        }
        _ => None,
    }
}

/// Returns the complaint of the parser without its list of all known fields.
fn brief(error: &serde_json::Error) -> String {
    let text = error.to_string();
    text.split(", expected one of").next().unwrap_or_default().chars().take(MAX_MESSAGE_CHARS).collect()
}

/// Collects the stored records.
#[derive(Debug, Default)]
pub(crate) struct TableLoader {
    tables: Tables,
    faulty: BTreeMap<JobRecordKey, FaultyRecord>,
    /// Number of skipped records by the name of their table.
    skipped: BTreeMap<String, usize>,
}

impl TableLoader {
    /// Adds a record. Its key starts with the name of its table.
    pub(crate) fn add(&mut self, key: &str, json: &[u8]) {
        let restore =
            || serde_json::from_slice(json).map(|record| self.tables.restore(key, record, json.len()));
        let fault = match contain(restore) {
            Ok(Ok(true)) => return,
            Ok(Ok(false)) => "does not fit its key".to_owned(),
            Ok(Err(error)) => format!("cannot be read: {}", brief(&error)),
            Err(panic) => format!("causes an internal error: {:.MAX_MESSAGE_CHARS$}", panic.message),
        };
        let by_kind: BTreeMap<String, Value> = serde_json::from_slice(json).unwrap_or_default();
        let fields = by_kind.into_values().next().unwrap_or_default();
        let record = FaultyRecord { key: key.to_owned(), fault, fields };
        if let Some(parsed) = JobRecordKey::parse(key) {
            self.faulty.insert(parsed, record);
        } else if let Some(named @ VolumeKey::Named(_)) =
            key.strip_prefix("volumes/").and_then(VolumeKey::parse)
        {
            tracing::warn!(key, fault = record.fault, "named volume has an unreadable record");
            self.tables.unreadable.others += 1;
            self.tables.volumes.insert_in_memory(named, record.substitute(unknown_volume()));
        } else if let Some(id) = key.strip_prefix("frameworks/") {
            self.substitute_framework(id.into());
        } else {
            *self.skipped.entry(key.split('/').next().unwrap_or_default().to_owned()).or_default() += 1;
        }
    }

    /// Returns tables in which no record refers to a missing one.
    pub(crate) fn finish(mut self) -> Tables {
        self.tables.finish_restore();
        self.substitute_tasks_and_volumes();
        self.substitute_jobs();
        self.substitute_versions();
        self.connect_tasks();
        for (key, record) in std::mem::take(&mut self.faulty) {
            self.impair(key.job(), record, Impairment::History);
        }
        for (table, count) in self.skipped {
            tracing::warn!(table, count, "records of the scheduler skipped: they are damaged");
            self.tables.unreadable.others += count;
        }
        for (name, job) in &self.tables.unreadable.jobs {
            tracing::warn!(job = name.as_str(), effect = ?job.impairment, reason = job.reason, "job has an unreadable record");
        }
        self.tables
    }

    fn impair(&mut self, name: &JobId, record: FaultyRecord, impairment: Impairment) -> &mut UnreadableJob {
        let job = self.tables.unreadable.jobs.entry(name.clone()).or_default();
        if job.keys.is_empty() || impairment > job.impairment {
            job.impairment = impairment;
            job.reason = format!("its record '{}' {}", record.key, record.fault);
        }
        job.keys.insert(record.key);
        job
    }

    fn substitute_framework(&mut self, id: FrameworkId) {
        tracing::warn!(framework_id = %id, "the record of the jobs' framework is unreadable or missing; using defaults");
        self.tables.unreadable.others += 1;
        self.tables.frameworks.insert_in_memory(id, FrameworkRecord::default());
    }

    fn substitute_tasks_and_volumes(&mut self) {
        for (key, record) in std::mem::take(&mut self.faulty) {
            match &key {
                JobRecordKey::Task(key) => {
                    let blank = Attempt::new("".into(), "".into(), "".into(), &JobVersion::default());
                    let task = record.substitute(blank);
                    let is_known = !task.id.as_str().is_empty() && !task.framework_id.as_str().is_empty();
                    if is_known {
                        self.tables.tasks.insert_in_memory(key.clone(), task);
                    }
                    self.impair(&key.job, record, Impairment::Frozen).has_unknown_tasks |= !is_known;
                }
                JobRecordKey::Volume { job, position } => {
                    let claim = record.substitute(unknown_volume());
                    self.tables.volumes.insert_in_memory(VolumeKey::of_instance(job, *position), claim);
                    self.impair(job, record, Impairment::Frozen);
                }
                JobRecordKey::Disk { job, position } => {
                    let key = VolumeKey::of_instance(job, *position);
                    let claim = record.substitute(unknown_disk(&key));
                    self.tables.disks.insert_in_memory(key, claim);
                    self.impair(job, record, Impairment::Frozen);
                }
                JobRecordKey::Job(_) | JobRecordKey::Version(_) | JobRecordKey::Ended(_) => {
                    self.faulty.insert(key, record);
                }
            }
        }
    }

    fn substitute_jobs(&mut self) {
        let tables = &self.tables;
        let unreadable =
            self.faulty.keys().filter(|key| matches!(key, JobRecordKey::Job(_))).map(JobRecordKey::job);
        let needed =
            tables.tasks.keys().map(|key| &key.job).chain(tables.unreadable.jobs.keys()).chain(unreadable);
        let absent: BTreeSet<JobId> =
            needed.filter(|name| !tables.jobs.contains_key(*name)).cloned().collect();
        for name in absent {
            let record = self.faulty.remove(&JobRecordKey::Job(name.clone()));
            let record = record.unwrap_or_else(|| FaultyRecord::missing(format!("jobs/{name}")));
            let tasks = self.tables.tasks.of(&name).chain(self.tables.ended.of(&name));
            let mut job = record.substitute(JobRecord {
                version: self.tables.versions.of(&name).next_back().map_or(1, |(key, _)| key.number),
                launched: tasks.map(|(key, _)| key.serial).max().unwrap_or(0),
                ..JobRecord::default()
            });
            if job.ended_at.is_some() {
                job.outcome.get_or_insert(Outcome { result: JobResult::Stopped, reason: String::new() });
            }
            self.tables.jobs.insert_in_memory(name.clone(), Box::new(job));
            self.impair(&name, record, Impairment::Frozen);
        }
    }

    fn substitute_versions(&mut self) {
        let tables = &self.tables;
        let of_jobs = tables.jobs.iter().flat_map(|(name, job)| {
            [job.version].into_iter().chain(job.stable).map(|number| VersionKey::new(name, number))
        });
        let of_tasks = tables.tasks.iter().map(|(key, task)| VersionKey::new(&key.job, task.version));
        let absent: BTreeSet<VersionKey> =
            of_jobs.chain(of_tasks).filter(|key| !tables.versions.contains_key(key)).collect();
        for key in absent {
            let record = self.faulty.remove(&JobRecordKey::Version(key.clone()));
            let record = record.unwrap_or_else(|| FaultyRecord::missing(format!("versions/{key}")));
            let job = &self.tables.jobs[&key.job];
            let version = substitute_version(&key, job, &record);
            let impairment = if job.is_active() { Impairment::Frozen } else { Impairment::Stopped };
            self.impair(&key.job, record, impairment);
            self.tables.versions.insert_in_memory(key, Arc::new(version));
        }
    }

    /// Gives each task a framework. The scheduler has only one, which reports a task of any other as unknown.
    fn connect_tasks(&mut self) {
        for key in
            self.tables.tasks.keys_where(|task| !self.tables.frameworks.contains_key(&task.framework_id))
        {
            match self.tables.frameworks.keys().next().cloned() {
                Some(id) if id == self.tables.tasks[&key].framework_id => {}
                Some(id) => {
                    self.tables.tasks.edit_in_memory(&key).framework_id = id;
                    let fault = "refers to a missing framework".to_owned();
                    let record = FaultyRecord { key: format!("tasks/{key}"), fault, fields: Value::Null };
                    self.impair(&key.job, record, Impairment::Frozen);
                }
                None => self.substitute_framework(self.tables.tasks[&key].framework_id.clone()),
            }
        }
    }
}

/// Returns a claim that lets tasks wait for their volume rather than start on an empty one.
fn unknown_volume() -> VolumeClaim {
    let reserver = Reserver { principal: None, role: protocol::Role::default() };
    VolumeClaim {
        created: true,
        ..VolumeClaim::new(String::new(), "".into(), "an unknown host".to_owned(), reserver)
    }
}

/// Returns a claim for which no plugin creates a disk.
fn unknown_disk(key: &VolumeKey) -> DiskClaim {
    DiskClaim {
        id: format!("unknown-{:016x}", stable_hash(&key.to_string())),
        origin: Default::default(),
        team: key.team(),
        reserver: unknown_volume().reserver,
        profile: String::new(),
        size_bytes: 0,
        zones: Vec::new(),
        volume: Some(PluginVolume::default()),
        node: None,
        task_id: None,
    }
}

fn substitute_version(key: &VersionKey, job: &JobRecord, record: &FaultyRecord) -> JobVersion {
    let kind = if job.stable.is_some() || job.rollout.is_some() {
        JobKind::Service
    } else if *job.timetable == Timetable::default() {
        JobKind::Batch
    } else {
        JobKind::Scheduled
    };
    let mut version = record.substitute(JobVersion {
        template: key.number,
        spec: JobFile { kind: Some(kind), ..JobFile::default() }.draft(),
        principal: job.owner.clone(),
        ..JobVersion::default()
    });
    version.number = key.number;
    version.spec.name = key.job.clone();
    version.note = "only partly readable".to_owned();
    if version.spec.kind() == JobKind::Service
        && !version.is_pool()
        && version.spec.task.ports.len() != version.service_ports.len()
    {
        version.spec.task.ports.clear();
        version.service_ports.clear();
    }
    version
}
