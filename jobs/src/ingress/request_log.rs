//! Collects the lines that HAProxy logs for the requests of routes, until the next report takes them.
//!
//! HAProxy writes a line for each request to a pipe, and the copy adds the lines to its next report. The leader holds
//! them in memory, where it can check a reader's team; the output of a copy would mix all teams. The copies and the
//! leader use the same bounded store, in which the largest team makes room.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, PipeReader, PipeWriter, Read};
use std::os::fd::AsRawFd;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use api::ingress::AccessLine;
use api::job_file::JobId;
use libactor::{Clock, Time};
use nix::fcntl::{FcntlArg, OFlag, fcntl};

use super::limits::{MAX_ACCESS_LINE_BYTES, MAX_REPORTED_ACCESS_BYTES};
use super::routing::Routing;
use super::sockets::make_inheritable;
use crate::core::AccessLogs;

/// The backend, and then the text of a line. The parts that a client chooses come last, and the query is omitted,
/// because it may contain passwords.
const FORMAT: &str =
    "%b %ci %ST %B %Ta %si:%sp %HM %[ssl_fc,iif(https,http)]://%[var(txn.host)]%[var(txn.logged_path)]";
/// Capacity of the pipe, in bytes. This is the most that Linux grants by default.
const PIPE_BYTES: i32 = 1 << 20;

/// The lines of each service in one report.
pub(super) type ReportedRequests = BTreeMap<JobId, Vec<AccessLine>>;

#[derive(Default)]
struct PendingRequests {
    /// The service of each backend.
    services: BTreeMap<String, JobId>,
    logs: AccessLogs,
}

/// The pipe to which all processes of HAProxy log. They drop lines rather than wait for it.
pub(super) struct RequestLog {
    pipe: PipeWriter,
    pending: Arc<Mutex<PendingRequests>>,
}

fn lock(pending: &Mutex<PendingRequests>) -> MutexGuard<'_, PendingRequests> {
    pending.lock().unwrap_or_else(PoisonError::into_inner)
}

fn line_at(now: Time, text: String) -> AccessLine {
    AccessLine { at_ms: now.as_nanos() / 1_000_000, text }
}

/// Reads the pipe until its last writer has closed it.
fn collect(pipe: PipeReader, pending: &Mutex<PendingRequests>, clock: &Clock) -> io::Result<()> {
    let mut reader = BufReader::new(pipe);
    let mut bytes = Vec::new();
    while reader.by_ref().take(2 * MAX_ACCESS_LINE_BYTES as u64).read_until(b'\n', &mut bytes)? > 0 {
        let PendingRequests { services, logs } = &mut *lock(pending);
        if let Some((backend, text)) = String::from_utf8_lossy(&bytes).trim_end().split_once(' ')
            && let Some(job) = services.get(backend)
        {
            let text = text.replace(char::is_control, "?");
            logs.append(job, line_at(clock.now(), text), MAX_REPORTED_ACCESS_BYTES);
        }
        bytes.clear();
    }
    Ok(())
}

impl RequestLog {
    pub(super) fn start(clock: Clock) -> io::Result<Self> {
        let (reader, pipe) = io::pipe()?;
        make_inheritable(&pipe)?;
        fcntl(&pipe, FcntlArg::F_SETFL(OFlag::O_NONBLOCK))?;
        if let Err(error) = fcntl(&pipe, FcntlArg::F_SETPIPE_SZ(PIPE_BYTES)) {
            tracing::warn!(%error, "cannot enlarge the pipe of the access log");
        }
        let pending = Arc::new(Mutex::default());
        let shared = pending.clone();
        std::thread::Builder::new().name("access-log".to_owned()).spawn(move || {
            if let Err(error) = collect(reader, &shared, &clock) {
                tracing::error!(%error, "cannot read the access log");
            }
        })?;
        Ok(Self { pipe, pending })
    }

    /// Returns the lines with which a frontend logs to the pipe.
    pub(super) fn directives(&self) -> Vec<String> {
        vec![
            format!("  log fd@{} len {MAX_ACCESS_LINE_BYTES} format raw local0", self.pipe.as_raw_fd()),
            format!("  log-format \"{FORMAT}\""),
            "  http-request set-var(txn.logged_path) path".to_owned(),
        ]
    }

    /// Assigns further lines to the services of these backends.
    pub(super) fn follow(&self, routing: &Routing<'_>) {
        let services = routing.pools.iter().map(|pool| (pool.name.clone(), pool.service.name.clone()));
        lock(&self.pending).services = services.collect();
    }

    /// Removes and returns the collected lines, with a notice for each service that had too many.
    pub(super) fn take(&self, now: Time) -> ReportedRequests {
        let logs = std::mem::take(&mut lock(&self.pending).logs);
        let mut requests = ReportedRequests::new();
        for (job, mut page) in logs.into_pages() {
            if page.displaced > 0 {
                let text =
                    format!("meseta: {} requests are missing, because they arrived too fast", page.displaced);
                page.lines.insert(0, line_at(now, text));
            }
            requests.insert(job, page.lines);
        }
        requests
    }

    /// Notes that a report with lines of these services has failed. Sending them again could duplicate them.
    pub(super) fn note_loss(&self, jobs: &[JobId], now: Time) {
        for job in jobs {
            let text =
                "meseta: requests may be missing, because the leading master did not respond".to_owned();
            lock(&self.pending).logs.append(job, line_at(now, text), MAX_REPORTED_ACCESS_BYTES);
        }
    }
}
