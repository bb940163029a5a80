//! `meseta job queue`: the waiting jobs of all teams.

use api::jobs::{QueueEntry, WaitReason};
use client::Client;

use crate::output::Listing;
use crate::output::units::{age, duration, exact_duration, now, optional, yes_no};

const COLUMNS: [&str; 10] =
    ["PLACE", "JOB", "TEAM", "USER", "CLASS", "SIZE", "LIMIT", "WAITED", "STARTS IN", "REASON"];

fn start(entry: &QueueEntry) -> String {
    match entry.place.estimated_start {
        Some(start) => duration(start - now()),
        None if entry.waiting == WaitReason::NeverFits => "never".to_owned(),
        None if entry.place.position == 0 => String::new(),
        None => "unknown".to_owned(),
    }
}

/// Returns a reason in the words of a user of jobs. JSON has the names of the API.
fn reason(waiting: WaitReason) -> String {
    if waiting == WaitReason::Offer {
        return "about to start".to_owned();
    }
    waiting.to_string().replace('_', " ").replace("agent", "host")
}

pub(super) fn listing(client: &Client) -> anyhow::Result<Listing> {
    let mut listing = Listing::new(&COLUMNS, &["RESERVED", "NUMBER"]);
    let mut entries = client.job_queue()?;
    entries.retain(|entry| client.selected_team().is_none_or(|team| entry.team == *team));
    for entry in &entries {
        let size = entry.resources.clone();
        let cells = [
            optional((entry.place.position > 0).then_some(entry.place.position)),
            optional(entry.name.as_ref()),
            entry.team.to_string(),
            optional(entry.user.as_ref()),
            entry.class.to_string(),
            if entry.tasks == 1 { size } else { format!("{} x {size}", entry.tasks) },
            optional(entry.time_limit_secs.map(exact_duration)),
            age(Some(entry.submitted_at)),
            start(entry),
            reason(entry.waiting),
            yes_no(entry.place.reserved),
            entry.number.to_string(),
        ];
        listing.push(cells, entry);
    }
    Ok(listing)
}
