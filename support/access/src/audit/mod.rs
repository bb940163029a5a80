//! The audit log: one JSON object per line for each change that a client requests, and for each request that
//! is rejected.
//!
//! ```json
//! {"time":1798044407.5,"client":"10.0.0.9:41000","principal":"alice","role":"viewer","method":"POST","path":"/teardown","call":null,"object":{"framework":["f1"]},"status":403}
//! ```
//!
//! Calls of schedulers and executors other than their subscriptions are not logged: there are thousands per
//! second, and the subscription says who makes them.
//!
//! Each principal has an hourly budget in the log. Its further lines go to a second file, so that a flood rotates away
//! no evidence about other principals or earlier hours.

mod objects;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::Duration;

use libactor::Time;
use libactor::http::{Method, StatusCode};
use libactor::login::SecretHash;
use libactor::security::join::Admitted;
use libactor::security::{Exchange, open_private};
use percent_encoding::percent_decode_str;
use protocol::UnixTime;
use serde::Serialize;

use crate::Level;
use crate::realm::{Realm, without_delegate};
use objects::AuditedObjects;

/// Size from which on the log continues in a new file, in bytes.
const MAX_FILE_BYTES: u64 = 64 << 20;
/// Period in which repeated input to a container, repeated reads of a file, and repeated plans of a job get one line.
/// Browsers send a request per key.
const REPEAT_PERIOD: Duration = Duration::from_secs(60);
/// Maximum number of such requests that are remembered. Further ones get a line each.
const MAX_REPEATED: usize = 4096;
/// Size of a principal's lines within [`BUDGET_PERIOD`], in bytes: about 2,000 lines.
const BUDGET_BYTES: usize = 512 << 10;
const BUDGET_PERIOD: Duration = Duration::from_secs(3600);
/// Name of the file with the lines beyond the budgets.
const OVERFLOW_FILE: &str = "audit-overflow.log";
/// Maximum length of a path or a name in a line, in characters.
const MAX_TEXT_CHARS: usize = 512;
/// Number of rotated files: `audit.log.1` is the newest.
const ROTATED_FILES: u32 = 4;
/// Maximum number of lines that wait for the disk. Further ones are lost, and counted in the next line.
const MAX_WAITING_LINES: usize = 16_384;

/// One line of the log.
#[derive(Serialize)]
struct AuditRecord<'a> {
    /// Seconds since 1970.
    time: f64,
    client: SocketAddr,
    principal: Option<&'a str>,
    role: &'a str,
    /// Absent if the client requests a certificate.
    #[serde(skip_serializing_if = "Option::is_none")]
    method: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    path: Option<String>,
    call: Option<&'a str>,
    object: AuditedObjects,
    status: u16,
    /// Number of lines that were lost since the previous one, because the disk was too slow.
    #[serde(skip_serializing_if = "Option::is_none")]
    lines_lost_before: Option<u64>,
    /// The file with the further lines of this principal, if this line has used up its budget.
    #[serde(skip_serializing_if = "Option::is_none")]
    continued_in: Option<&'static str>,
}

/// The audit log of a daemon.
#[derive(Debug)]
pub struct AuditLog {
    main: LineWriter,
    overflow: LineWriter,
    /// Bytes that were written in this period.
    spent: Mutex<PerPeriod<BTreeMap<BudgetOwner, usize>>>,
    /// Hashes of the principals and objects of the repeated requests that have their line for this period.
    repeated: Mutex<PerPeriod<BTreeSet<[u8; 32]>>>,
}

/// The owner of a budget. Failed requests have their own, so that they cannot displace successful ones.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct BudgetOwner {
    role: String,
    /// Absent for executors, of which a user can start any number.
    principal: Option<String>,
    has_failed: bool,
}

/// A value that is reset at regular intervals.
#[derive(Debug, Default)]
struct PerPeriod<T> {
    value: T,
    end: Option<Time>,
}

impl<T: Default> PerPeriod<T> {
    fn at(&mut self, now: Time, period: Duration) -> &mut T {
        if self.end.is_none_or(|end| now >= end) {
            *self = Self { value: T::default(), end: Some(now + period) };
        }
        &mut self.value
    }
}

/// Writes a file on a thread of its own, so that a slow disk delays no client.
#[derive(Debug)]
struct LineWriter {
    lines: SyncSender<String>,
    lost: AtomicU64,
}

impl LineWriter {
    fn open(path: &Path) -> io::Result<Self> {
        let mut file = LogFile::open(path)?;
        let (lines, waiting): (_, Receiver<String>) = sync_channel(MAX_WAITING_LINES);
        std::thread::Builder::new().name("audit".into()).spawn(move || {
            for line in waiting {
                if let Err(error) = file.write(&line) {
                    tracing::error!(path = %file.path.display(), %error, "cannot write the audit log");
                }
            }
        })?;
        Ok(Self { lines, lost: AtomicU64::new(0) })
    }

    fn append(&self, mut record: AuditRecord<'_>) {
        let lost = self.lost.swap(0, Ordering::Relaxed);
        record.lines_lost_before = (lost > 0).then_some(lost);
        if self.lines.try_send(record.line()).is_err() {
            self.lost.fetch_add(lost + 1, Ordering::Relaxed);
        }
    }
}

impl<'a> AuditRecord<'a> {
    fn of(exchange: &Exchange<'a>, object: AuditedObjects, now: Time) -> Self {
        Self {
            time: seconds(now),
            client: exchange.client.address,
            principal: exchange.identity.principal(),
            role: exchange.identity.role(),
            method: Some(shortened(exchange.method.as_str())),
            path: Some(shortened(exchange.path)),
            call: exchange.call,
            object,
            status: exchange.status.as_u16(),
            lines_lost_before: None,
            continued_in: None,
        }
    }

    fn line(&self) -> String {
        serde_json::to_string(self).expect("a record must serialize") + "\n"
    }
}

impl AuditLog {
    /// Opens the log file, and appends to it.
    ///
    /// # Errors
    /// The file cannot be opened, or there is no thread for it.
    pub fn open(path: &Path) -> io::Result<Self> {
        Ok(Self {
            main: LineWriter::open(path)?,
            overflow: LineWriter::open(&path.with_file_name(OVERFLOW_FILE))?,
            spent: Mutex::default(),
            repeated: Mutex::default(),
        })
    }

    /// Records a request to a `master` or an `agent`, and its response. Each part of the request gets a line.
    pub fn record(&self, daemon: &str, exchange: &Exchange<'_>, now: Time) {
        let decoded = percent_decode_str(exchange.path).decode_utf8_lossy();
        let segments: Vec<String> =
            decoded.split('/').filter(|part| !part.is_empty()).map(Into::into).collect();
        let path = without_delegate(&segments);
        let reads_file = matches!(path[..], ["files", ..] | ["meseta", "v1", "sandbox", ..]);
        if !reads_file
            && !is_recorded(exchange.method, exchange.status, Realm::of(exchange.method, &segments))
        {
            return;
        }
        // The tasks of actor services would use up the lines of all tokens of jobs.
        let is_of_service = exchange.identity.role() == crate::login::JOB_ROLE
            && matches!(path[..], ["meseta", "v1", "jobs", "actors", ..]);
        if is_of_service && exchange.status.is_success() {
            return;
        }
        if !exchange.parts.is_empty() {
            for part in exchange.parts {
                let whole = AuditRecord::of(exchange, AuditedObjects::of_part(&path, part, exchange), now);
                let status = part.status.unwrap_or(exchange.status).as_u16();
                self.append(AuditRecord { call: Some(part.call), status, ..whole }, now);
            }
            return;
        }
        let object = AuditedObjects::of(daemon, &path, exchange);
        let repeats = reads_file
            || matches!(exchange.call, Some("ATTACH_CONTAINER_INPUT" | "READ_FILE"))
            || matches!(
                path[..],
                ["login", "device", ..]
                    | ["meseta", "v1", "jobs", "renew" | "fetched" | "parse" | "plan"]
                    | ["meseta", "v1", "jobs", "uploads" | "ingress" | "actors", ..]
            );
        // The objects include only the first files of such a request.
        let names_files = reads_file && path.iter().any(|name| matches!(*name, "list" | "archive"));
        let key = || {
            let files = String::from_utf8_lossy(if names_files { exchange.body } else { &[] });
            format!(
                "{} {} {:?} {object:?} {files}",
                exchange.identity,
                shortened(exchange.path),
                exchange.call
            )
        };
        if repeats && exchange.status.is_success() && self.is_repeated(&key(), now) {
            return;
        }
        self.append(AuditRecord::of(exchange, object, now), now);
    }

    /// Records the decision about a request for a certificate, which is the login of a node or a scheduler
    /// driver.
    pub fn record_join(&self, client: SocketAddr, decision: &Admitted, now: Time) {
        let rejection = AuditRecord {
            time: seconds(now),
            client,
            principal: None,
            role: "",
            method: None,
            path: None,
            call: Some("JOIN"),
            object: AuditedObjects::default(),
            continued_in: None,
            status: StatusCode::UNAUTHORIZED.as_u16(),
            lines_lost_before: None,
        };
        match decision {
            Admitted::Yes { role, principal, .. } => {
                let status = StatusCode::OK.as_u16();
                self.append(AuditRecord { role, principal: principal.as_deref(), status, ..rejection }, now);
            }
            Admitted::No(_) => self.append(rejection, now),
            Admitted::Elsewhere(_) | Admitted::Later(_) => {}
        }
    }

    fn is_repeated(&self, request: &str, now: Time) -> bool {
        let request = *SecretHash::of(request).as_bytes();
        let mut repeated = libactor::sync::lock(&self.repeated);
        let recorded = repeated.at(now, REPEAT_PERIOD);
        if recorded.len() >= MAX_REPEATED { recorded.contains(&request) } else { !recorded.insert(request) }
    }

    fn append(&self, mut record: AuditRecord<'_>, now: Time) {
        let level = record.role.parse::<Level>().ok();
        if level == Some(Level::Admin) {
            return self.main.append(record);
        }
        let owner = BudgetOwner {
            role: record.role.to_owned(),
            principal: level.and(record.principal).map(Into::into),
            has_failed: record.status >= StatusCode::BAD_REQUEST.as_u16(),
        };
        let mut all = libactor::sync::lock(&self.spent);
        let spent = all.at(now, BUDGET_PERIOD).entry(owner).or_default();
        if *spent >= BUDGET_BYTES {
            return self.overflow.append(record);
        }
        *spent += record.line().len();
        record.continued_in = (*spent >= BUDGET_BYTES).then_some(OVERFLOW_FILE);
        self.main.append(record);
    }
}

/// Cuts a long text. A path first loses its empty parts, with which a client could push the rest out of the line.
fn shortened(text: &str) -> String {
    if text.len() <= MAX_TEXT_CHARS {
        return text.to_owned();
    }
    let root = text.starts_with('/').then_some("/");
    let parts = text.split_inclusive('/').filter(|part| !matches!(*part, "/" | "./"));
    root.into_iter().chain(parts).flat_map(str::chars).take(MAX_TEXT_CHARS).collect()
}

fn seconds(time: Time) -> f64 {
    UnixTime(time.as_nanos()).as_secs_f64()
}

fn is_recorded(method: &Method, status: StatusCode, realm: Option<Realm>) -> bool {
    let rejected = [StatusCode::UNAUTHORIZED, StatusCode::FORBIDDEN, StatusCode::TOO_MANY_REQUESTS];
    let is_call = matches!(realm, Some(Realm::Scheduler | Realm::Executor)) && status == StatusCode::ACCEPTED;
    let reads = matches!(*method, Method::GET | Method::HEAD | Method::OPTIONS);
    rejected.contains(&status) || (!reads && !is_call)
}

struct LogFile {
    path: PathBuf,
    file: File,
    bytes: u64,
}

impl LogFile {
    fn open(path: &Path) -> io::Result<Self> {
        let file = open_private(path, OpenOptions::new().append(true).create(true))?;
        Ok(Self { path: path.to_owned(), bytes: file.metadata()?.len(), file })
    }

    fn write(&mut self, line: &str) -> io::Result<()> {
        if self.bytes >= MAX_FILE_BYTES {
            self.rotate()?;
        }
        self.file.write_all(line.as_bytes())?;
        self.bytes += line.len() as u64;
        Ok(())
    }

    fn rotate(&mut self) -> io::Result<()> {
        let numbered = |number: u32| PathBuf::from(format!("{}.{number}", self.path.display()));
        for number in (1..ROTATED_FILES).rev() {
            match fs::rename(numbered(number), numbered(number + 1)) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        }
        fs::rename(&self.path, numbered(1))?;
        *self = Self::open(&self.path)?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn input_of_each_principal_is_recorded_once_per_interval() {
        let directory = tempfile::tempdir().unwrap();
        let log = AuditLog::open(&directory.path().join("audit.log")).unwrap();
        let start = libactor::Clock::real().now();
        let skipped = [("a", 0), ("a", 59), ("b", 59), ("a", 60)]
            .map(|(name, seconds)| log.is_repeated(name, start + Duration::from_secs(seconds)));
        assert_eq!(skipped, [false, true, false, false]);
    }

    #[test]
    fn flood_of_one_principal_goes_to_the_overflow_file() {
        let [(main, written), (overflow, diverted)] = [(); 2].map(|()| {
            let (lines, received) = sync_channel(MAX_WAITING_LINES);
            (LineWriter { lines, lost: AtomicU64::new(0) }, received)
        });
        let log = AuditLog { main, overflow, spent: Mutex::default(), repeated: Mutex::default() };
        let join = |name: &str, now| {
            let admitted = Admitted::Yes {
                role: "framework".into(),
                principal: Some(name.into()),
                login: None,
                is_authority: false,
            };
            log.record_join(([10, 0, 0, 1], 1).into(), &admitted, now);
        };
        for _ in 0..6000 {
            join("mallory", Time::default());
        }
        let lines: Vec<String> = written.try_iter().collect();
        assert!(lines.last().unwrap().contains(OVERFLOW_FILE));
        assert_eq!(lines.len() + diverted.try_iter().count(), 6000);
        join("alice", Time::default());
        join("mallory", Time::default() + BUDGET_PERIOD);
        assert_eq!(written.try_iter().count(), 2);
    }

    #[test]
    fn changes_and_rejections_are_recorded() {
        let recorded = |method: &str, status: u16, realm| {
            let method = Method::from_bytes(method.as_bytes()).unwrap();
            is_recorded(&method, StatusCode::from_u16(status).unwrap(), realm)
        };
        assert!(recorded("POST", 200, Some(Realm::ReadWrite)));
        assert!(recorded("GET", 403, Some(Realm::ReadOnly)));
        assert!(recorded("POST", 200, Some(Realm::Scheduler)), "a subscription");
        assert!(!recorded("POST", 202, Some(Realm::Scheduler)), "a call");
        assert!(!recorded("GET", 200, Some(Realm::ReadOnly)));
    }

    #[test]
    fn full_files_are_rotated() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("audit.log");
        let mut log = LogFile::open(&path).unwrap();
        for number in 0..7 {
            log.write(&format!("{number}\n")).unwrap();
            log.bytes = MAX_FILE_BYTES;
        }
        let read = |name: &str| fs::read_to_string(directory.path().join(name)).unwrap_or_default();
        let files = ["audit.log", "audit.log.1", "audit.log.2", "audit.log.3", "audit.log.4", "audit.log.5"];
        assert_eq!(files.map(read), ["6\n", "5\n", "4\n", "3\n", "2\n", ""]);
    }
}
