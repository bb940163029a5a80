//! `meseta job events`: prints and follows what happens to jobs and agents.

use std::process::ExitCode;

use anyhow::Context as _;
use api::events::{ClusterEvent, EventKind, EventPage, EventQuery};
use clap::Args;
use client::{Client, ClientError};

use super::scheduler::SchedulerArgs;
use super::usage::parse_moment;
use crate::output::units::date;
use crate::output::{print_error, printable_json, single_line, write};

/// Number of past events that are printed by default.
const DEFAULT_TAIL: usize = 100;

/// The flags of `meseta job events`.
#[derive(Debug, Args)]
pub struct EventsArgs {
    /// Print only the events of this job and its runs
    #[arg(value_name = "JOB")]
    job: Option<String>,
    /// Keep printing new events, even across failovers
    #[arg(short, long)]
    follow: bool,
    /// Print only these kinds, such as failed,degraded,rolled_back
    #[arg(long, value_name = "KIND,...", value_delimiter = ',')]
    kind: Vec<EventKind>,
    /// Show events since a duration ago, a UTC date such as 2030-01-31, or a timestamp with a time zone
    #[arg(long, value_name = "TIME", value_parser = parse_moment)]
    since: Option<f64>,
    /// Continue after the event with this ID, which --json shows
    #[arg(long, value_name = "ID")]
    after: Option<u64>,
    /// Number of past events (default: 100, or all with --since or --after)
    #[arg(short = 'n', long, value_name = "N")]
    tail: Option<usize>,
    /// Print each event as a line of JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    scheduler: SchedulerArgs,
}

impl EventsArgs {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        let client = self.scheduler.connect()?;
        let mut query = self.query(&client);
        let mut events = Vec::new();
        while !query.wait {
            let page = client.events(&query).context("cannot read the events")?;
            // Without a start, the user expects only what the log still has.
            let incomplete = page.incomplete && self.has_start();
            events.extend(advance(&mut query, EventPage { incomplete, ..page }));
        }
        let tail = self.tail.unwrap_or(if self.has_start() { usize::MAX } else { DEFAULT_TAIL });
        events.drain(..events.len().saturating_sub(tail));
        while self.print(&events)? && self.follow {
            let page = await_page(&client, &query).context("cannot follow the events")?;
            events = advance(&mut query, page);
        }
        Ok(ExitCode::SUCCESS)
    }

    fn has_start(&self) -> bool {
        self.since.is_some() || self.after.is_some()
    }

    fn query(&self, client: &Client) -> EventQuery {
        let kinds: Vec<String> = self.kind.iter().map(ToString::to_string).collect();
        let job = self.job.as_deref().map(|name| super::application::member_or(client, &name.into()));
        let names_team = job.as_ref().is_some_and(|job| job.named_team().is_some());
        EventQuery {
            after: self.after,
            since: self.since,
            team: client.selected_team().filter(|_| !names_team).cloned(),
            job,
            kinds: (!kinds.is_empty()).then(|| kinds.join(",")),
            last: None,
            wait: false,
        }
    }

    /// Prints events. Returns whether standard output still has a reader.
    fn print(&self, events: &[ClusterEvent]) -> anyhow::Result<bool> {
        let mut text = String::new();
        for event in events {
            if self.json {
                text += &printable_json(&serde_json::to_string(event)?);
            } else {
                text += &format!(
                    "{}  {:13}  {}",
                    date(Some(event.at)),
                    event.kind,
                    single_line(&event.to_string())
                );
            }
            text.push('\n');
        }
        write(&text).context("cannot write the events")
    }
}

/// Moves a query past a page, and returns the events of that page.
fn advance(query: &mut EventQuery, page: EventPage) -> Vec<ClusterEvent> {
    if page.incomplete {
        print_error(
            "job events",
            "some events may be missing: newer ones have replaced them in the cluster's log",
        );
    }
    query.after = Some(page.next);
    query.wait = !page.more;
    page.events
}

/// Repeats a request for as long as the masters are unavailable.
fn await_page(client: &Client, query: &EventQuery) -> Result<EventPage, ClientError> {
    let mut is_reported = false;
    loop {
        match client.events(query) {
            Err(error) if error.is_unreachable() => {
                if !std::mem::replace(&mut is_reported, true) {
                    print_error("job events", &format!("{error}; still trying"));
                }
                client.pause();
            }
            result => return result,
        }
    }
}
