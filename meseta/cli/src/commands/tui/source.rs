//! The content of a view, and how it is fetched.

use std::collections::VecDeque;
use std::io;
use std::time::Duration;

use api::tasks::TaskQuery;
use client::{Client, SandboxClient, TaskSandbox};
use protocol::output::{Cursor, OutputRequest, Stream};

use crate::commands::{agents, framework, role};
use crate::output::{Listing, REFRESH_INTERVAL, single_line};
use crate::tasks::{job_listing, search, task_listing};
use crate::tui::Poller;

/// Maximum number of tasks, and of lines of a log, in a view.
pub(super) const MAX_ROWS: usize = 5000;
/// Longer lines of a log are broken, in bytes.
const MAX_LINE_BYTES: usize = 4096;
/// Maximum number of parts of a log that are read for one update.
const MAX_PARTS: usize = 4;
const LOG_INTERVAL: Duration = Duration::from_millis(300);

/// The subject of a view.
#[derive(Clone, Debug)]
pub(super) enum Topic {
    Tasks(TaskQuery),
    Agents,
    Jobs,
    Frameworks,
    Roles,
    /// An output stream of a task.
    Log(TaskSandbox, Stream),
    /// Lines that do not change.
    Text(Vec<String>),
}

/// The data of a view, before filtering and sorting.
#[derive(Clone, Debug)]
pub(super) enum PaneContent {
    Table(Listing),
    Lines(Vec<String>),
}

/// Returns the query for as many tasks as a view shows, including those that have ended.
pub(super) fn all_tasks() -> TaskQuery {
    TaskQuery { all: true, limit: Some(MAX_ROWS), ..TaskQuery::default() }
}

impl Topic {
    /// Starts to fetch the content. An update without content means that nothing has changed.
    pub(super) fn watch(self, client: Client) -> io::Result<Poller<Option<PaneContent>>> {
        match self {
            Self::Text(lines) => Poller::once(|| Ok(Some(PaneContent::Lines(lines)))),
            Self::Log(sandbox, stream) => watch_log(SandboxClient::new(client), sandbox, stream),
            Self::Tasks(query) => watch_list(move || Ok(task_listing(&search(&client, &query)?))),
            Self::Agents => watch_list(move || agents::listing(&client)),
            Self::Jobs => watch_list(move || job_listing(&client)),
            Self::Frameworks => watch_list(move || framework::listing(&client)),
            Self::Roles => watch_list(move || role::listing(&client)),
        }
    }
}

fn watch_list(
    mut fetch: impl FnMut() -> anyhow::Result<Listing> + Send + 'static,
) -> io::Result<Poller<Option<PaneContent>>> {
    Poller::repeat(REFRESH_INTERVAL, move || Ok(Some(PaneContent::Table(fetch()?))))
}

fn watch_log(
    mut files: SandboxClient,
    sandbox: TaskSandbox,
    stream: Stream,
) -> io::Result<Poller<Option<PaneContent>>> {
    let mut request = OutputRequest {
        cursor: Cursor::start_of(&[stream]),
        tail: Some(MAX_ROWS as u64),
        ..OutputRequest::default()
    };
    let mut has_changed = true;
    let mut lines: VecDeque<Vec<u8>> = VecDeque::new();
    Poller::repeat(LOG_INTERVAL, move || {
        for _ in 0..MAX_PARTS {
            let part = files.read_output(&sandbox, &request)?;
            request.cursor = part.next;
            request.tail = None;
            for (piece, bytes) in part.contents() {
                if piece.missing {
                    lines.push_back(
                        format!("[{} bytes of the output are missing here]\n", piece.length).into(),
                    );
                }
                append(&mut lines, bytes);
                has_changed = true;
            }
            lines.drain(..lines.len().saturating_sub(MAX_ROWS));
            if !part.more {
                break;
            }
        }
        Ok(std::mem::take(&mut has_changed)
            .then(|| PaneContent::Lines(lines.iter().map(|line| plain(line)).collect())))
    })
}

fn append(lines: &mut VecDeque<Vec<u8>>, bytes: &[u8]) {
    for piece in bytes.split_inclusive(|byte| *byte == b'\n').flat_map(|line| line.chunks(MAX_LINE_BYTES)) {
        match lines.back_mut().filter(|last| !last.ends_with(b"\n") && last.len() < MAX_LINE_BYTES) {
            Some(last) => last.extend(piece),
            None => lines.push_back(piece.to_vec()),
        }
    }
}

/// Returns a line of a log as a terminal would leave it, without colors and other control sequences.
fn plain(line: &[u8]) -> String {
    let line = String::from_utf8_lossy(line);
    let mut parts = line.trim_end().rsplit('\r').next().unwrap_or_default().split("\x1b[");
    let first = parts.next().unwrap_or_default();
    let rest: String =
        parts.filter_map(|part| Some(part.split_once(|last| ('@'..='~').contains(&last))?.1)).collect();
    single_line(&format!("{first}{rest}").replace('\t', "    "))
}

#[cfg(test)]
mod tests {
    #[test]
    fn logs_cannot_control_the_screen() {
        assert_eq!(super::plain(b"10%\r\x1b[1;31m20%\x1b[2J \x1b]0;x\r\n"), "20% \\u{1b}]0;x");
    }
}
