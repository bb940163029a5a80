//! The web interface: its files, the logins of browsers, and the stream that keeps its pages current. Not in Mesos.
//!
//! A browser never loads the state of the cluster. It names what it shows, such as '50 failed tasks, the newest first', and
//! receives the result and then its changes. The cost of a page is therefore independent of the number of its readers.
//!
//! | module | content |
//! |---|---|
//! | [`assets`] | serves the files of `web/` |
//! | [`sessions`], [`login`] | sessions of browsers and links that work once, and their endpoints |
//! | [`query`], [`views`] | queries, and their results for a snapshot |
//! | [`source`], [`audit`] | obtain the result of a query |
//! | [`live`], [`topics`], [`patch`] | send results and their changes |
//! | [`timeline`], [`history`], [`sampling`] | recent events, and the main figures of the last hour |
//! | [`measurements`] | the real use of CPUs and memory |
//!
//! # The browser and the master
//! **The scheduler validates and plans, and the browser only shows the result.** The editor sends its text to
//! `/jobs/parse` and `/jobs/plan`, so its errors are those of the command line. It plans again just before it
//! submits, and stops if the changes differ from the ones on the screen. The two requests are not atomic. The editor
//! itself is a text area, because a library such as CodeMirror would need a build step.
//!
//! **The browser merges logs.** It polls `/sandbox/output` for each task, with at most three requests at a time, and
//! sorts the lines by the times that the agents have recorded. The master therefore holds no buffers for readers, and
//! authorizes each request as it does for `meseta logs`.
//!
//! **The timeline shows the scheduler's bookings, and not its forecast.** The forecast assigns no agents. A waiting
//! job therefore appears only once it has a reservation.
//!
//! **The master asks the scheduler for quarantines** while somebody watches the agents. The master filters, counts
//! and pages that list, so a browser could not correct the states afterwards.

pub(super) mod assets;
mod audit;
pub(crate) mod history;
pub(super) mod live;
pub(super) mod login;
mod measurements;
mod patch;
mod query;
pub(crate) mod sampling;
mod sessions;
mod source;
#[cfg(test)]
mod tests;
pub(crate) mod timeline;
pub(super) mod topics;
mod views;

use std::path::PathBuf;
use std::sync::Arc;

pub use sessions::BrowserSessions;

/// A file of the web interface.
#[derive(Clone, Copy, Debug)]
pub struct WebFile {
    /// Path below `web/`.
    pub path: &'static str,
    pub content: &'static str,
}

/// Settings of the web interface. The default has no files, so that only the endpoints are served.
#[derive(Clone, Debug, Default)]
pub struct WebSettings {
    /// Files that are a part of the program.
    pub files: &'static [WebFile],
    /// Directory that replaces these files: `--webui_dir`.
    pub directory: Option<PathBuf>,
    /// Path of the audit log, if there is one.
    pub audit_log: Option<PathBuf>,
    /// Sessions of browsers, which the policy of the node must accept. Absent if the cluster is open to everyone.
    pub sessions: Option<Arc<BrowserSessions>>,
}

/// Threads that compute results for which a browser waits.
static READERS: libactor::http::Readers = libactor::http::Readers::new(3);

/// Runs a function on one of [`READERS`], in the turn of a member or of all other readers. Returns `None` if the runtime
/// shuts down.
async fn on_other_thread<T: Send + 'static>(
    member: Option<access::Subject>,
    read: impl FnOnce() -> T + Send + 'static,
) -> Option<T> {
    READERS.read_for(member.and_then(|member| member.principal).as_deref(), usize::MAX, read).await
}

/// Returns seconds since 1970, with milliseconds.
fn seconds(nanos: u64) -> f64 {
    (nanos / 1_000_000) as f64 / 1000.0
}
