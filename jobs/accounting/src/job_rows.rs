//! The table of ended batch jobs and array tasks. All functions block.
//!
//! A task's record does not show whether another attempt follows, and a job that is cancelled in the queue has no
//! task. So the scheduler also writes one `JobRow` for each batch job or array task with a final state, below
//! `accounting/jobs/`. Tasks that are cancelled while they wait share a row. The rows reach the database in the same
//! way as the records of tasks, and go into the table `jobs`. A row includes the records of its steps. They count
//! towards the team's space, and a page with many steps has fewer rows.
//!
//! The scheduler lists only unfinished rows, and a row enters the outbox in the write that ends it. A client that
//! asks the scheduler first and accounting second therefore misses none.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use api::jobs::{JobRow, JobSelector, RowFilter};
use protocol::Ranges;
use rusqlite::types::Value as SqlValue;
use rusqlite::{Connection, Params, Row, params, params_from_iter};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::database::{Database, DatabaseError, signed, unsigned};
use crate::limits::{MAX_CANDIDATE_ROWS, PAGE_RECORDS, PAGE_STEP_BYTES};
use crate::shared::SharedValues;

/// The fields that differ between most rows, as JSON pointers. They are the first columns of the table.
const OWN_FIELDS: [&str; 15] = [
    "/number",
    "/job_number",
    TASK_INDEX,
    "/array/0/offset",
    "/name",
    "/title",
    "/hosts/0",
    "/submitted_at",
    "/started_at",
    "/ended_at",
    "/used/cpu_ms",
    "/used/peak_mem_bytes",
    "/used/gpu_percent",
    "/used/peak_gpu_mem_bytes",
    "/steps",
];
const TASK_INDEX: &str = "/array/0/first";

/// Selects the columns for [`read_document`].
const SELECT: &str = "SELECT jobs.*, document FROM jobs JOIN shared ON shared.id = settings";

/// Admits the rows in a range of numbers. The lists of titles and of users are arrays in JSON.
const FILTER: &str = "number BETWEEN ?1 AND ?2 AND +ended_at >= ?3
    AND (?4 = '[]' OR title IN (SELECT value FROM json_each(?4)))
    AND (?5 = '[]' OR document ->> 'submitter' IN (SELECT value FROM json_each(?5))
        OR document ->> 'user' IN (SELECT value FROM json_each(?5)))";

/// Finds the rows with any of some titles that have ended since a time.
const SELECT_TITLED: &str = "SELECT number FROM jobs INDEXED BY jobs_by_title
    WHERE title IN (SELECT value FROM json_each(?1)) AND ended_at >= ?2 LIMIT ?3";

/// Finds the job to which a number may belong.
const SELECT_JOB: &str = "SELECT max(job_number) FROM jobs WHERE job_number <= ?1";

/// Finds the rows that the array tasks of a job share.
const SELECT_GROUPS: &str = "SELECT number FROM jobs WHERE job_number = ?1 AND task_index IS NULL";

/// Finds the first and the last row in a range of an array's indices. The numbers rise with the indices.
const SELECT_BOUNDS: &str = "SELECT
    (SELECT number FROM jobs WHERE job_number = ?1 AND task_index BETWEEN ?2 AND ?3 ORDER BY task_index),
    (SELECT number FROM jobs WHERE job_number = ?1 AND task_index BETWEEN ?2 AND ?3 ORDER BY task_index DESC)";

/// Finds the rows that have ended recently. One long job among them must not cause a scan of all later numbers.
const SELECT_RECENT: &str = "SELECT number FROM jobs INDEXED BY jobs_by_end WHERE ended_at >= ?1 LIMIT ?2";

/// A row with the revision at which it entered the outbox. It stays JSON, so that no master drops a newer field.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct ArchivedRow {
    pub(crate) revision: u64,
    pub(crate) document: String,
}

impl ArchivedRow {
    /// Checks that a value of the outbox has all that the table needs.
    pub(crate) fn read(revision: u64, value: &[u8]) -> serde_json::Result<Self> {
        let row: JobRow = serde_json::from_slice(value)?;
        let is_storable = |number: u64| (1..=i64::MAX.unsigned_abs()).contains(&number);
        if row.ended_at.is_none() || !is_storable(row.number) || !is_storable(row.job_number) {
            return Err(serde::de::Error::custom("the row lacks its numbers or its end"));
        }
        Ok(Self { revision, document: String::from_utf8_lossy(value).into_owned() })
    }
}

/// Inserts each row, unless its number has a newer one.
pub(crate) fn insert(
    connection: &Connection,
    shared: &mut SharedValues<'_>,
    rows: &[ArchivedRow],
) -> Result<(), DatabaseError> {
    let mut remove_older = connection.prepare("DELETE FROM jobs WHERE number = ?1 AND revision <= ?2")?;
    let mut newer = connection.prepare("SELECT 1 FROM jobs WHERE number = ?1")?;
    let mut insert = connection
        .prepare("INSERT INTO jobs VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)")?;
    let defaults = serde_json::to_value(JobRow::default())?;
    for ArchivedRow { revision, document } in rows {
        let row: JobRow = serde_json::from_slice(document.as_bytes())?;
        remove_older.execute([signed(row.number), signed(*revision)])?;
        if newer.exists([signed(row.number)])? {
            continue;
        }
        let mut fields: Map<String, Value> = serde_json::from_slice(document.as_bytes())?;
        fields.retain(|name, value| defaults.get(name) != Some(value));
        let mut settings = Value::Object(fields);
        let is_one_task = matches!(&row.array[..], [part] if part.length == 1);
        let own = OWN_FIELDS.map(|field| {
            settings.pointer_mut(field).filter(|_| field != TASK_INDEX || is_one_task).and_then(take_column)
        });
        let team = shared.team(row.team.unwrap_or_default().as_str())?;
        let last =
            [signed(*revision), team, shared.acquire(team, &settings)?].map(|number| Some(number.into()));
        insert.execute(params_from_iter(own.iter().chain(&last)))?;
    }
    Ok(())
}

/// Replaces a field with null and returns its value, if a column can hold that value exactly.
fn take_column(field: &mut Value) -> Option<SqlValue> {
    let column = match &*field {
        Value::String(text) => SqlValue::Text(text.clone()),
        Value::Number(number) if number.is_f64() => SqlValue::Real(number.as_f64()?),
        Value::Object(_) => SqlValue::Blob(field.to_string().into_bytes()),
        other => SqlValue::Integer(other.as_i64()?),
    };
    *field = Value::Null;
    Some(column)
}

/// Joins the columns of a row with its shared fields.
fn read_document(row: &Row<'_>, with_steps: bool) -> Result<Value, DatabaseError> {
    let mut document: Value = serde_json::from_slice(row.get::<_, String>("document")?.as_bytes())?;
    for (column, field) in OWN_FIELDS.into_iter().enumerate() {
        let Some(field) = document.pointer_mut(field) else { continue };
        match row.get(column)? {
            SqlValue::Text(text) => *field = text.into(),
            SqlValue::Real(number) => *field = number.into(),
            SqlValue::Integer(number) => *field = number.into(),
            SqlValue::Blob(object) if with_steps => *field = serde_json::from_slice(&object)?,
            SqlValue::Null | SqlValue::Blob(_) => {}
        }
    }
    Ok(document)
}

impl Database {
    /// Returns the revision at which a page of rows after another revision is full.
    pub(crate) fn end_of_row_page(&self, after: u64) -> Result<u64, DatabaseError> {
        let query =
            "SELECT revision, coalesce(length(steps), 0) FROM jobs WHERE revision > ?1 ORDER BY revision";
        let mut statement = self.0.prepare(query)?;
        let mut rows = statement.query([signed(after)])?;
        let mut count = 0;
        let mut step_bytes = 0;
        while let Some(row) = rows.next()? {
            count += 1;
            step_bytes += unsigned(row.get(1)?);
            if count > PAGE_RECORDS || step_bytes >= PAGE_STEP_BYTES {
                return Ok(unsigned(row.get(0)?));
            }
        }
        Ok(u64::MAX)
    }

    /// Returns the rows after a revision, up to another one.
    pub(crate) fn rows_between(&self, after: u64, last: u64) -> Result<Vec<ArchivedRow>, DatabaseError> {
        let mut statement = self.0.prepare(&format!("{SELECT} WHERE revision > ?1 AND revision <= ?2"))?;
        let rows = statement.query_and_then([signed(after), signed(last)], |row| {
            Ok(ArchivedRow {
                revision: unsigned(row.get("revision")?),
                document: read_document(row, true)?.to_string(),
            })
        })?;
        rows.collect()
    }

    /// Returns the numbers that a query selects.
    fn numbers(&self, query: &str, parameters: impl Params) -> rusqlite::Result<Ranges> {
        let mut statement = self.0.prepare(query)?;
        let numbers = statement.query_map(parameters, |row| row.get(0).map(unsigned))?;
        numbers.map(|number| number.map(|number| (number, number))).collect()
    }

    /// Returns ranges of numbers that contain all rows of some jobs or array tasks.
    fn candidates_of_jobs(&self, selectors: &[JobSelector]) -> rusqlite::Result<Ranges> {
        let all_indices = Ranges::from_iter([(0, u32::MAX.into())]);
        let mut bounds = self.0.prepare(SELECT_BOUNDS)?;
        let mut find_job = self.0.prepare(SELECT_JOB)?;
        let mut jobs = BTreeSet::new();
        let mut ranges = Vec::new();
        for selector in selectors {
            ranges.push((selector.number, selector.number));
            let job: Option<i64> = find_job.query_row([signed(selector.number)], |row| row.get(0))?;
            if let Some(job) = job
                && jobs.insert(job)
            {
                ranges.extend(self.numbers(SELECT_GROUPS, [job])?.iter());
            }
            for (first, last) in selector.indices.as_ref().unwrap_or(&all_indices).iter() {
                let parameters = [selector.number, first, last].map(signed);
                if let (Some(lowest), Some(highest)) = bounds.query_row(parameters, |row| row.try_into())? {
                    ranges.push((unsigned(lowest), unsigned(highest)));
                }
            }
        }
        Ok(ranges.into_iter().collect())
    }

    /// Returns ranges of numbers that contain all rows which a filter may admit.
    fn candidates(&self, filter: &RowFilter) -> Result<Ranges, DatabaseError> {
        if !filter.jobs.is_empty() {
            return Ok(self.candidates_of_jobs(&filter.jobs)?);
        }
        let since = filter.since.unwrap_or(0.0);
        let limit = signed(MAX_CANDIDATE_ROWS);
        if !filter.titles.is_empty() {
            let titled =
                self.numbers(SELECT_TITLED, params![serde_json::to_string(&filter.titles)?, since, limit])?;
            if titled.count() < MAX_CANDIDATE_ROWS {
                return Ok(titled);
            }
        }
        let recent = self.numbers(SELECT_RECENT, params![since, limit])?;
        Ok(if recent.count() < MAX_CANDIDATE_ROWS { recent } else { Ranges::from_iter([(0, u64::MAX)]) })
    }

    /// Visits the rows that a filter may admit, in the order of their numbers. `users` replaces those of the filter.
    pub(crate) fn scan_rows(
        &self,
        filter: &RowFilter,
        users: &[String],
        mut visit: impl FnMut(JobRow) -> ControlFlow<()>,
    ) -> Result<(), DatabaseError> {
        let titles = serde_json::to_string(&filter.titles)?;
        let users = serde_json::to_string(users)?;
        let start = filter.after.unwrap_or(0).saturating_add(1);
        let since = filter.since.unwrap_or(0.0);
        let mut statement = self.0.prepare(&format!("{SELECT} WHERE {FILTER} ORDER BY number"))?;
        for (first, last) in self.candidates(filter)?.iter().filter(|(_, last)| *last >= start) {
            let mut rows =
                statement.query(params![signed(first.max(start)), signed(last), since, titles, users])?;
            while let Some(row) = rows.next()? {
                if visit(serde::Deserialize::deserialize(&read_document(row, filter.steps)?)?).is_break() {
                    return Ok(());
                }
            }
        }
        Ok(())
    }
}
