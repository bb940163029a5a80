//! The audit log: one JSON object per line for each change that a client requests, and for each request that
//! is rejected.
//!
//! ```json
//! {"time":1798044407.5,"client":"10.0.0.9:41000","principal":"alice","role":"viewer","method":"POST","path":"/teardown","call":null,"status":403}
//! ```
//!
//! Calls of schedulers and executors other than their subscriptions are not logged: there are thousands per
//! second, and the subscription says who makes them.

use std::collections::BTreeMap;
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
use libactor::security::join::Admitted;
use libactor::security::{Exchange, open_private};
use protocol::UnixTime;
use serde::Serialize;

use crate::realm::Realm;

/// Size from which on the log continues in a new file, in bytes.
const MAX_FILE_BYTES: u64 = 64 << 20;
/// Minimum time between two lines about the input of one principal to containers. Browsers send a request per
/// key.
const INPUT_INTERVAL: Duration = Duration::from_secs(60);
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
    method: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    path: Option<&'a str>,
    call: Option<&'a str>,
    status: u16,
    /// Number of lines that were lost since the previous one, because the disk was too slow.
    #[serde(skip_serializing_if = "Option::is_none")]
    lines_lost_before: Option<u64>,
}

/// Writes the audit log on a thread of its own, so that a slow disk delays no client.
#[derive(Debug)]
pub struct AuditLog {
    lines: SyncSender<String>,
    lost: AtomicU64,
    /// Time of the latest line about input to a container, by principal.
    inputs: Mutex<BTreeMap<Option<String>, Time>>,
}

impl AuditLog {
    /// Opens the log file, and appends to it.
    ///
    /// # Errors
    /// The file cannot be opened, or there is no thread for it.
    pub fn open(path: &Path) -> io::Result<Self> {
        let mut file = LogFile::open(path)?;
        let (lines, waiting): (_, Receiver<String>) = sync_channel(MAX_WAITING_LINES);
        std::thread::Builder::new().name("audit".into()).spawn(move || {
            for line in waiting {
                if let Err(error) = file.write(&line) {
                    tracing::error!(path = %file.path.display(), %error, "cannot write the audit log");
                }
            }
        })?;
        Ok(Self { lines, lost: AtomicU64::new(0), inputs: Mutex::default() })
    }

    /// Records a request and its response.
    pub fn record(&self, exchange: &Exchange<'_>, realm: Option<Realm>, now: Time) {
        if !is_recorded(exchange.method, exchange.status, realm) {
            return;
        }
        let is_input = exchange.call == Some("ATTACH_CONTAINER_INPUT") && exchange.status.is_success();
        if is_input && self.continues_input(exchange.identity.principal(), now) {
            return;
        }
        self.append(AuditRecord {
            time: seconds(now),
            client: exchange.client.address,
            principal: exchange.identity.principal(),
            role: exchange.identity.role(),
            method: Some(exchange.method.as_str()),
            path: Some(exchange.path),
            call: exchange.call,
            status: exchange.status.as_u16(),
            lines_lost_before: None,
        });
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
            status: StatusCode::UNAUTHORIZED.as_u16(),
            lines_lost_before: None,
        };
        match decision {
            Admitted::Yes { role, principal, .. } => {
                let status = StatusCode::OK.as_u16();
                self.append(AuditRecord { role, principal: principal.as_deref(), status, ..rejection });
            }
            Admitted::No(_) => self.append(rejection),
            Admitted::Elsewhere(_) | Admitted::Later(_) => {}
        }
    }

    fn continues_input(&self, principal: Option<&str>, now: Time) -> bool {
        let mut inputs = libactor::sync::lock(&self.inputs);
        inputs.retain(|_, recorded| now < *recorded + INPUT_INTERVAL);
        let before = inputs.len();
        inputs.entry(principal.map(str::to_owned)).or_insert(now);
        inputs.len() == before
    }

    fn append(&self, mut record: AuditRecord<'_>) {
        let lost = self.lost.swap(0, Ordering::Relaxed);
        record.lines_lost_before = (lost > 0).then_some(lost);
        let line = serde_json::to_string(&record).expect("a record must serialize");
        if self.lines.try_send(format!("{line}\n")).is_err() {
            self.lost.fetch_add(lost + 1, Ordering::Relaxed);
        }
    }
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
            .map(|(name, seconds)| log.continues_input(Some(name), start + Duration::from_secs(seconds)));
        assert_eq!(skipped, [false, true, false, false]);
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
