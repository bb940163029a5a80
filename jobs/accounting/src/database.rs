//! The records in SQLite. All functions block.

use std::collections::BTreeMap;
use std::fs::OpenOptions;
use std::io;
use std::ops::ControlFlow;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use api::job_file::{JobId, JobKind};
use api::usage::{EndedTask, MeasuredUse, RequestedResources, UsageFilter};
use protocol::{AgentId, JobClass, QosName, Role, TaskState, TeamName};
use rusqlite::types::FromSql;
use rusqlite::{Connection, ErrorCode, OpenFlags, OptionalExtension, Row, params};
use serde::de::{DeserializeOwned, IntoDeserializer, value};
use serde::{Deserialize, Serialize};

use crate::job_rows::{self, ArchivedRow};
use crate::limits::{MAX_EXPIRY_STEP, PAGE_RECORDS};
use crate::shared::{NO_TEAM, SharedCache, SharedValues};

/// Readers do not block the writer, and a commit is durable before the master reports it.
const SETTINGS: &str =
    "PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL; PRAGMA journal_size_limit = 8000000;";

/// Records that a team has lost its records up to a time.
const MARK_TRIMMED: &str = "UPDATE teams SET trimmed_before = max(trimmed_before, ?2) WHERE id = ?1";

/// Finds the record of a task.
const SAME_TASK: &str = "launched_at = ?1 AND substr(id, -4) = substr(?2, -4) AND +id = ?2";

/// Selects the columns for [`TaskReader`]. The view `tasks` would parse the shared values again for each row.
const SELECT: &str = "SELECT revision, settings, agent, attempts.id, job_base || job_suffix, task_index, teams.name,
        submitted_at, launched_at, started_at, ended_at, cpu_ms, peak_mem_bytes, gpu_percent, peak_gpu_mem_bytes
    FROM attempts JOIN teams ON teams.id = team";

/// The conditions of a scan, apart from the job and the user. The plus keeps SQLite from choosing the index of the launches.
const FILTER: &str = "ended_at >= ?1 AND (ended_at > ?1 OR attempts.id > ?2) AND +launched_at < ?3
    AND (?4 IS NULL OR teams.name = ?4)";

/// A failure of the database.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DatabaseError {
    #[error(transparent)]
    Sqlite(#[from] rusqlite::Error),
    #[error(transparent)]
    File(#[from] io::Error),
    #[error("a record has an invalid value: {0}")]
    Value(#[from] value::Error),
    #[error("a record has invalid JSON: {0}")]
    Row(#[from] serde_json::Error),
}

impl DatabaseError {
    pub(crate) fn is_damage(&self) -> bool {
        let Self::Sqlite(error) = self else { return false };
        matches!(error.sqlite_error_code(), Some(ErrorCode::DatabaseCorrupt | ErrorCode::NotADatabase))
    }
}

/// The records that a database has, and those that it lacks. Times are seconds since 1970, or 0 for never.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Coverage {
    /// The revision of the store up to which the database needs no further record.
    pub(crate) complete: u64,
    /// The last time at which records were found to be lost.
    pub(crate) lost_before: f64,
}

/// A record with the revision at which it entered the outbox.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct NumberedTask {
    pub(crate) revision: u64,
    pub(crate) task: EndedTask,
}

/// Records, and the coverage that a database has at least after their insertion.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct RecordBatch {
    pub(crate) records: Vec<NumberedTask>,
    pub(crate) coverage: Coverage,
    pub(crate) rows: Vec<ArchivedRow>,
    /// The result of [`Database::trimmed`] at the sender.
    pub(crate) trimmed: BTreeMap<TeamName, f64>,
}

/// A place in the order of the records' ends.
#[derive(Clone, Debug)]
pub(crate) struct ScanPosition {
    pub(crate) ended_at: f64,
    pub(crate) id: String,
}

/// A connection to the database.
#[derive(Debug)]
pub(crate) struct Database(pub(crate) Connection);

impl Database {
    /// Opens the database for writing, or creates it.
    pub(crate) fn open(path: &Path) -> Result<Self, DatabaseError> {
        // SQLite would let everybody read the file. An existing file is not opened here, because closing it would
        // release the locks of all connections in this process.
        if !path.try_exists()? {
            OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
        }
        let connection = Connection::open(path)?;
        connection.execute_batch(SETTINGS)?;
        connection.execute_batch(concat!("BEGIN;", include_str!("schema.sql"), "COMMIT;"))?;
        Ok(Self(connection))
    }

    /// Opens a snapshot of an existing database.
    pub(crate) fn read(path: &Path) -> Result<Self, DatabaseError> {
        let connection = Connection::open_with_flags(path, OpenFlags::SQLITE_OPEN_READ_ONLY)?;
        connection.execute_batch("BEGIN")?;
        Ok(Self(connection))
    }

    /// Copies a database, which may be in use, into a new or empty file.
    pub(crate) fn copy(path: &Path, target: &Path) -> Result<(), DatabaseError> {
        let connection = Connection::open_with_flags(path, OpenFlags::SQLITE_OPEN_READ_ONLY)?;
        connection.execute("VACUUM INTO CAST(?1 AS TEXT)", [target.as_os_str().as_encoded_bytes()])?;
        Ok(())
    }

    /// Renames the files of a damaged database, in place of those of an earlier one.
    pub(crate) fn set_aside(path: &Path) -> io::Result<()> {
        let with_suffix = |suffix: &str| {
            let mut name = path.as_os_str().to_owned();
            name.push(suffix);
            PathBuf::from(name)
        };
        for suffix in ["-wal", "-shm", ""] {
            if with_suffix(suffix).try_exists()? {
                std::fs::rename(with_suffix(suffix), with_suffix(&format!(".damaged{suffix}")))?;
            }
        }
        Ok(())
    }

    pub(crate) fn coverage(&self) -> Result<Coverage, DatabaseError> {
        let read = |row: &Row<'_>| Ok(Coverage { complete: unsigned(row.get(0)?), lost_before: row.get(1)? });
        Ok(self.0.query_row("SELECT * FROM coverage", [], read)?)
    }

    /// Returns the end of each team's last record that was removed for lack of space.
    pub(crate) fn trimmed(&self) -> Result<BTreeMap<TeamName, f64>, DatabaseError> {
        let mut statement =
            self.0.prepare("SELECT name, trimmed_before FROM teams WHERE trimmed_before > 0")?;
        let ends = statement.query_and_then([], |row| {
            let mut next = ColumnReader { row, position: 0 };
            Ok((next.parsed()?, next.value()?))
        })?;
        ends.collect()
    }

    /// Continues at an earlier revision, because the registry was replaced.
    pub(crate) fn rewind(&self, revision: u64) -> Result<(), DatabaseError> {
        self.0.execute("UPDATE coverage SET complete = ?1", [signed(revision)])?;
        Ok(())
    }

    /// Inserts all records of a batch, or none.
    pub(crate) fn insert(&mut self, batch: &RecordBatch) -> Result<(), DatabaseError> {
        let transaction = self.0.transaction()?;
        let mut shared = SharedValues::new(&transaction)?;
        insert_tasks(&transaction, &mut shared, &batch.records)?;
        job_rows::insert(&transaction, &mut shared, &batch.rows)?;
        for (team, end) in &batch.trimmed {
            transaction.execute(MARK_TRIMMED, params![shared.team(team.as_str())?, end])?;
        }
        drop(shared);
        let Coverage { complete, lost_before } = batch.coverage;
        transaction.execute(
            "UPDATE coverage SET complete = max(complete, ?1), lost_before = max(lost_before, ?2)",
            params![signed(complete), lost_before],
        )?;
        Ok(transaction.commit()?)
    }

    /// Returns the next records for a master that is complete up to a revision. A batch has only whole revisions.
    pub(crate) fn batch_after(&self, revision: u64) -> Result<RecordBatch, DatabaseError> {
        let mut batch =
            RecordBatch { coverage: self.coverage()?, trimmed: self.trimmed()?, ..RecordBatch::default() };
        batch.coverage.complete = batch.coverage.complete.min(self.end_of_row_page(revision)?);
        let mut statement =
            self.0.prepare(&format!("{SELECT} WHERE revision > ?1 AND revision <= ?2 ORDER BY revision"))?;
        let mut reader = TaskReader::new(&self.0)?;
        let mut rows = statement.query([signed(revision), signed(batch.coverage.complete)])?;
        let mut last = revision;
        while let Some(row) = rows.next()? {
            let record = reader.read(row)?;
            if batch.records.len() >= PAGE_RECORDS && record.revision > last {
                batch.coverage.complete = last;
                break;
            }
            last = record.revision;
            batch.records.push(record);
        }
        batch.rows = self.rows_between(revision, batch.coverage.complete)?;
        Ok(batch)
    }

    /// Visits the records that match a filter, in the order of their ends.
    pub(crate) fn scan(
        &self,
        filter: &UsageFilter,
        after: Option<ScanPosition>,
        mut visit: impl FnMut(EndedTask) -> ControlFlow<()>,
    ) -> Result<(), DatabaseError> {
        let start = ScanPosition { ended_at: filter.since.unwrap_or(0.0), id: String::new() };
        let start = after.filter(|after| after.ended_at >= start.ended_at).unwrap_or(start);
        let until = filter.until.unwrap_or(f64::MAX);
        let team = filter.team.as_ref().map(|team| team.as_str());
        let job = filter.job.as_ref().map(JobId::base);
        // SQLite uses no index for a condition that is optional.
        let indexed = match (job, team) {
            (Some(_), _) => "job_base = ?5",
            (None, Some(_)) => "teams.name = ?5",
            (None, None) => "?5 IS NULL",
        };
        let query = format!("{SELECT} WHERE {indexed} AND {FILTER} ORDER BY ended_at, attempts.id");
        let mut reader = TaskReader::new(&self.0)?;
        let mut statement = self.0.prepare(&query)?;
        let mut rows = statement.query(params![start.ended_at, start.id, until, team, job.or(team)])?;
        while let Some(row) = rows.next()? {
            let task = reader.read(row)?.task;
            if filter.user.as_deref().is_some_and(|user| user != task.user())
                || filter.account.as_ref().is_some_and(|account| account != task.charged_team())
            {
                continue;
            }
            let wanted = filter.job.as_ref().map(|job| job.or_team(&task.team).canonical());
            let is_wanted = wanted.is_none_or(|job| task.job == job || task.job.parent() == Some(job));
            if is_wanted && visit(task).is_break() {
                break;
            }
        }
        Ok(())
    }

    /// Removes the oldest records that ended before a time, in seconds since 1970.
    pub(crate) fn expire(&self, before: f64) -> Result<(), DatabaseError> {
        for table in ["attempts", "jobs"] {
            let query = format!(
                "DELETE FROM {table} WHERE ended_at < min(?1, (SELECT min(ended_at) FROM {table}) + ?2)"
            );
            self.0.execute(&query, [before, MAX_EXPIRY_STEP.as_secs_f64()])?;
        }
        Ok(())
    }

    /// Returns the size of the pages that are in use, in bytes. New records reuse the other pages of the file.
    pub(crate) fn bytes(&self) -> Result<u64, DatabaseError> {
        let query = "SELECT (page_count - freelist_count) * page_size
            FROM pragma_page_count, pragma_freelist_count, pragma_page_size";
        Ok(unsigned(self.0.query_row(query, [], |row| row.get(0))?))
    }

    /// Removes the oldest records of the largest team until the database has at most this size, so that a flood
    /// costs no other team its history. Returns their number.
    pub(crate) fn trim(&mut self, max_bytes: u64) -> Result<usize, DatabaseError> {
        let mut removed = 0;
        while self.bytes()? > max_bytes {
            let query = "SELECT id, min(records / 2, ?1) FROM teams
                WHERE records > 0 AND (SELECT sum(records) FROM teams) > ?1 / 2 ORDER BY bytes DESC, name LIMIT 1";
            let read = |row: &Row<'_>| Ok((row.get::<_, i64>(0)?, row.get::<_, i64>(1)?));
            let Some((team, count)) = self.0.query_row(query, [PAGE_RECORDS as i64], read).optional()? else {
                break;
            };
            let query = "SELECT ended_at FROM attempts WHERE team = ?1
                UNION ALL SELECT ended_at FROM jobs WHERE team = ?1 ORDER BY ended_at LIMIT 1 OFFSET ?2";
            let last: f64 = self.0.query_row(query, params![team, count], |row| row.get(0))?;
            let transaction = self.0.transaction()?;
            for table in ["attempts", "jobs"] {
                let query = format!("DELETE FROM {table} WHERE team = ?1 AND ended_at <= ?2");
                removed += transaction.execute(&query, params![team, last])?;
            }
            transaction.execute(MARK_TRIMMED, params![team, last])?;
            transaction.commit()?;
        }
        Ok(removed)
    }

    /// Lets the database behave as on a disk with this many pages.
    #[cfg(test)]
    pub(crate) fn limit_pages(&self, pages: u32) -> Result<(), DatabaseError> {
        Ok(self.0.pragma_update(None, "max_page_count", pages)?)
    }
}

pub(crate) fn signed(number: u64) -> i64 {
    number.try_into().unwrap_or(i64::MAX)
}

pub(crate) fn unsigned(number: i64) -> u64 {
    number.try_into().unwrap_or(0)
}

/// Inserts each record, unless its task has a newer one.
fn insert_tasks(
    connection: &Connection,
    shared: &mut SharedValues<'_>,
    records: &[NumberedTask],
) -> Result<(), DatabaseError> {
    let mut remove_older =
        connection.prepare(&format!("DELETE FROM attempts WHERE {SAME_TASK} AND revision <= ?3"))?;
    let mut newer = connection.prepare(&format!("SELECT 1 FROM attempts WHERE {SAME_TASK}"))?;
    let mut insert =
        connection.prepare("INSERT INTO attempts VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)")?;
    for NumberedTask { revision, task } in records {
        remove_older.execute(params![task.launched_at, task.id.as_str(), signed(*revision)])?;
        if newer.exists(params![task.launched_at, task.id.as_str()])? {
            continue;
        }
        let team = shared.team(task.team.as_str())?;
        let (job_base, job_suffix) = task.job.split_at(task.job.base().len());
        insert.execute(params![
            signed(*revision),
            team,
            shared.acquire(team, &settings_of(task))?,
            shared.acquire(NO_TEAM, &[task.agent_id.as_str(), &task.host])?,
            task.id.as_str(),
            job_base,
            job_suffix,
            task.index,
            task.submitted_at,
            task.launched_at,
            task.started_at,
            task.ended_at,
            task.used.cpu_ms.map(signed),
            task.used.peak_mem_bytes.map(signed),
            task.used.gpu_percent,
            task.used.peak_gpu_mem_bytes.map(signed),
        ])?;
    }
    Ok(())
}

/// Returns the values that many tasks have in common, in the order of [`TaskSettings`] and of the view `tasks`.
fn settings_of(task: &EndedTask) -> impl Serialize {
    serde_json::json!([
        &task.submitter,
        &task.account,
        task.kind.to_string(),
        task.class.to_string(),
        task.priority,
        task.role.as_str(),
        task.nodes,
        task.time_limit_secs,
        task.resources.cpus,
        task.resources.mem,
        task.resources.gpus,
        &task.resources.all,
        task.state.name(),
        &task.reason,
        task.exit_status,
        task.failed,
        task.charged_to,
        task.qos,
    ])
}

/// The array that [`settings_of`] returns, decoded by position.
#[derive(Clone, Deserialize)]
struct TaskSettings {
    submitter: Option<String>,
    account: String,
    kind: JobKind,
    class: JobClass,
    priority: i32,
    role: Role,
    nodes: Option<u32>,
    time_limit_secs: Option<f64>,
    cpus: f64,
    mem: f64,
    gpus: f64,
    resources: String,
    #[serde(with = "api::text::task_state")]
    state: TaskState,
    reason: Option<String>,
    exit_status: Option<i32>,
    failed: bool,
    charged_to: Option<TeamName>,
    qos: Option<QosName>,
}

/// Reads the columns of a row from left to right. A search by their names would take most of a report's time.
struct ColumnReader<'a> {
    row: &'a Row<'a>,
    position: usize,
}

impl ColumnReader<'_> {
    fn value<T: FromSql>(&mut self) -> rusqlite::Result<T> {
        self.position += 1;
        self.row.get(self.position - 1)
    }

    fn text(&mut self) -> rusqlite::Result<value::StringDeserializer<value::Error>> {
        Ok(self.value::<String>()?.into_deserializer())
    }

    fn parsed<T: DeserializeOwned>(&mut self) -> Result<T, DatabaseError> {
        Ok(T::deserialize(self.text()?)?)
    }

    fn amount(&mut self) -> rusqlite::Result<Option<u64>> {
        Ok(self.value::<Option<i64>>()?.map(unsigned))
    }
}

/// Joins the rows of one query with their shared values.
struct TaskReader<'a> {
    settings: SharedCache<'a, TaskSettings>,
    agents: SharedCache<'a, (AgentId, String)>,
}

impl<'a> TaskReader<'a> {
    fn new(connection: &'a Connection) -> rusqlite::Result<Self> {
        Ok(Self { settings: SharedCache::new(connection)?, agents: SharedCache::new(connection)? })
    }

    fn read(&mut self, row: &Row<'_>) -> Result<NumberedTask, DatabaseError> {
        let mut next = ColumnReader { row, position: 0 };
        let revision = unsigned(next.value()?);
        let settings = self.settings.value(next.value()?)?;
        let (agent_id, host) = self.agents.value(next.value()?)?;
        let task = EndedTask {
            id: next.parsed()?,
            job: next.parsed()?,
            index: next.value()?,
            team: next.parsed()?,
            charged_to: settings.charged_to,
            submitter: settings.submitter,
            account: settings.account,
            kind: settings.kind,
            class: settings.class,
            qos: settings.qos,
            priority: settings.priority,
            role: settings.role,
            nodes: settings.nodes,
            time_limit_secs: settings.time_limit_secs,
            resources: RequestedResources {
                cpus: settings.cpus,
                mem: settings.mem,
                gpus: settings.gpus,
                all: settings.resources,
            },
            agent_id,
            host,
            submitted_at: next.value()?,
            launched_at: next.value()?,
            started_at: next.value()?,
            ended_at: next.value()?,
            state: settings.state,
            reason: settings.reason,
            exit_status: settings.exit_status,
            failed: settings.failed,
            used: MeasuredUse {
                cpu_ms: next.amount()?,
                peak_mem_bytes: next.amount()?,
                gpu_percent: next.value()?,
                peak_gpu_mem_bytes: next.amount()?,
            },
        };
        Ok(NumberedTask { revision, task })
    }
}
