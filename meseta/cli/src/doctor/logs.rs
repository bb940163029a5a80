//! `meseta cluster master logs` and `meseta host logs`. Any master serves them, also while none leads.

use std::process::ExitCode;

use anyhow::{Context as _, Result};
use api::diagnosis::{self, DaemonDetails, DaemonQuery, LogPart, LogSelection};
use api::masters::MemberId;
use clap::Args;
use client::{Client, ClientError, ClusterStatus, Request};

use crate::commands::{Inventory, InventoryScope, await_leader};
use crate::connection::ConnectionArgs;
use crate::exit::not_found;
use crate::output::{print_progress, printable, write};

/// Limits of [`last_lines`]. A daemon must not keep a client reading forever.
const MAX_COLLECTED_BYTES: usize = 64 << 20;
const MAX_COLLECTED_PARTS: usize = 256;

/// The flags of the verbs that print the log of a daemon.
#[derive(Debug, Args)]
pub struct DaemonLogArgs {
    /// Keep printing new lines, even across restarts and failovers
    #[arg(short, long)]
    follow: bool,
    /// Number of recent lines to show [default: all, or 20 with --follow]
    #[arg(short = 'n', long, value_name = "N")]
    tail: Option<u64>,
    /// Print the report of the last crash instead
    #[arg(long, conflicts_with_all = ["follow", "tail"])]
    crash: bool,
    #[command(flatten)]
    connection: ConnectionArgs,
}

/// A daemon, and the master through which it is read.
pub struct RemoteDaemon<'a> {
    client: &'a Client,
    relay: String,
    query: DaemonQuery,
}

impl<'a> RemoteDaemon<'a> {
    /// Reads a master directly if it answers, and other daemons through the best informed master.
    pub fn new(client: &'a Client, status: &ClusterStatus, query: &DaemonQuery) -> Self {
        if let Some(master) = query.master_id.and_then(|id| status.0.get(&MemberId(id))) {
            return Self { client, relay: master.answered_at.clone(), query: DaemonQuery::default() };
        }
        let relay = status.newest().map(|master| master.answered_at.clone()).unwrap_or_default();
        Self { client, relay, query: query.clone() }
    }

    pub fn details(&self) -> Result<DaemonDetails, ClientError> {
        self.client.send_to(&self.relay, &Request::get(diagnosis::DETAILS).with_query(&self.query))?.json()
    }

    pub fn log(&self, selection: LogSelection) -> Result<LogPart, ClientError> {
        let request = Request::get(diagnosis::LOG).with_query(&self.query).with_query(&selection);
        self.client.send_to(&self.relay, &request)?.json()
    }
}

/// Selects the agent that a user has named. The leader understands more kinds of names than other masters.
///
/// # Errors
/// The leader knows no such agent, or several.
pub fn select_agent(client: &Client, name: &str) -> Result<DaemonQuery> {
    let agent = match Inventory::read(client, InventoryScope::Visible) {
        Ok(inventory) => inventory.find(name)?.id.to_string(),
        Err(_) => name.to_owned(),
    };
    Ok(DaemonQuery { master_id: None, agent: Some(agent) })
}

/// Collects a number of last lines from the parts that `read` returns.
pub fn last_lines<E>(lines: u64, read: impl Fn(LogSelection) -> Result<LogPart, E>) -> Result<String, E> {
    let LogPart { mut next, end, mut text, .. } = read(LogSelection { offset: None, tail: Some(lines) })?;
    for _ in 0..MAX_COLLECTED_PARTS {
        if next >= end || text.len() > MAX_COLLECTED_BYTES {
            break;
        }
        let part = read(LogSelection { offset: Some(next), tail: None })?;
        if part.offset != next {
            text.push_str("(lines are missing here)\n");
        }
        text.push_str(&part.text);
        next = part.next;
    }
    Ok(text)
}

impl DaemonLogArgs {
    /// Prints the log of a master: by default that of the leader, or else of the best informed master.
    pub fn of_master(&self, id: Option<MemberId>) -> Result<ExitCode> {
        self.run(|_, status| {
            let id = id.or(status.newest().map(|master| master.id));
            Ok(DaemonQuery { master_id: id.map(|id| id.0), agent: None })
        })
    }

    pub fn of_agent(&self, name: &str) -> Result<ExitCode> {
        self.run(|client, _| select_agent(client, name))
    }

    fn run(&self, select: impl FnOnce(&Client, &ClusterStatus) -> Result<DaemonQuery>) -> Result<ExitCode> {
        let client = self.connection.connect()?.without_retries();
        let patience = self.connection.master_timeout.map(|timeout| timeout.0).unwrap_or_default();
        let status = await_leader(&client, patience)?;
        let query = select(&client, &status)?;
        let daemon = RemoteDaemon::new(&client, &status, &query);
        if self.crash {
            let report = daemon.details().map_err(explain)?.crash_report;
            write(&printable(&report.ok_or_else(|| not_found("the daemon has no crash report"))?))?;
        } else {
            self.copy(daemon, &query)?;
        }
        Ok(ExitCode::SUCCESS)
    }

    fn copy(&self, mut daemon: RemoteDaemon<'_>, query: &DaemonQuery) -> Result<()> {
        let client = daemon.client;
        let mut selection = LogSelection { offset: None, tail: self.tail.or(self.follow.then_some(20)) };
        let mut first_end = None;
        let mut is_waiting = false;
        loop {
            let part = match daemon.log(selection) {
                Ok(part) => part,
                Err(error) if self.follow && error.is_unreachable() => {
                    if !std::mem::replace(&mut is_waiting, true) {
                        print_progress("logs", &format!("{error}; still trying"));
                    }
                    client.pause();
                    if let Ok(status) = client.status() {
                        daemon = RemoteDaemon::new(client, &status, query);
                    }
                    continue;
                }
                Err(error) => return Err(explain(error)),
            };
            is_waiting = false;
            if selection.offset.is_some_and(|wanted| wanted != part.offset) {
                print_progress("logs", "lines are missing here: the daemon no longer has them");
            }
            let has_reader = write(&printable(&part.text)).context("cannot write the output")?;
            let is_complete = part.text.is_empty() || part.next >= *first_end.get_or_insert(part.end);
            if !has_reader || (is_complete && !self.follow) {
                return Ok(());
            }
            if part.text.is_empty() || part.next >= part.end {
                client.pause();
            }
            selection = LogSelection { offset: Some(part.next), tail: None };
        }
    }
}

fn explain(error: ClientError) -> anyhow::Error {
    let context = if error.is_unreachable() {
        "cannot reach the daemon, whose host has the log in WORK_DIR/log"
    } else {
        "cannot read the log"
    };
    anyhow::Error::from(error).context(context)
}
