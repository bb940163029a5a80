//! `meseta maintenance`: announces, starts and ends the maintenance of hosts.

use std::net::IpAddr;
use std::process::ExitCode;

use serde_json::{Value, json};

use super::leader::{CLUSTER_FLAGS, client, get, load_flags, post};
use super::{Command, CommandError, print};
use crate::exit::{not_found, usage};
use crate::flags::{Flag, FlagGroup, FlagKind, Flags};
use crate::master_client::MasterClient;
use crate::output::units::{cell, date, duration, items};
use crate::output::{self, LIST_FLAGS, Listing};
use crate::runtime;

pub const COMMAND: Command = Command {
    name: "maintenance",
    synopsis: "[ACTION] [flags]",
    actions: &[
        ("list", "List the hosts with a maintenance window; this is the default"),
        ("schedule HOST...", "Announce a window to the frameworks; tasks continue"),
        ("cancel HOST...", "Remove windows that have not been started"),
        (
            "start HOST...",
            "Shut down the agents of scheduled hosts, with all tasks; 'meseta drain' is gentler",
        ),
        ("stop HOST...", "End the maintenance, so that agents of these hosts can register again"),
    ],
    summary: "schedule, start or stop the maintenance of hosts",
    flags: &[WINDOW, LIST_FLAGS, CLUSTER_FLAGS],
    hidden: false,
    run,
};

const WINDOW: FlagGroup = FlagGroup {
    title: "Schedule",
    flags: &[
        Flag::new("in", FlagKind::Duration, "Time until the window begins (default: now)"),
        Flag::new("duration", FlagKind::Duration, "Length of the window (default: unlimited)"),
    ],
};

const SCHEDULE: &str = "/maintenance/schedule";

fn run(arguments: &[String]) -> Result<ExitCode, CommandError> {
    let flags = load_flags(&COMMAND, arguments)?;
    let words = flags.words();
    if words.first() != Some(&"schedule") {
        output::reject_flags(&flags, WINDOW, "schedule")?;
    }
    let mut client = client(&flags)?;
    match &words[..] {
        [] | ["list"] => runtime::block_on(output::show(&flags, async || listing(&mut client).await)),
        [action @ ("schedule" | "cancel" | "start" | "stop"), hosts @ ..] if !hosts.is_empty() => {
            output::reject_flags(&flags, LIST_FLAGS, "list")?;
            let effect = runtime::block_on(change(&flags, &mut client, action, hosts))?;
            print(&format!("the maintenance of {} {effect}\n", hosts.join(", ")));
            Ok(ExitCode::SUCCESS)
        }
        _ => Err(usage(COMMAND.expected(&flags))),
    }
}

/// Executes an action and describes its effect. The API of Mesos replaces the schedule as a whole.
async fn change(
    flags: &Flags,
    client: &mut MasterClient,
    action: &str,
    hosts: &[&str],
) -> Result<&'static str, CommandError> {
    let mut windows = items(&get(client, SCHEDULE, "cannot read the schedule").await?["windows"]).to_vec();
    let mut machines = Vec::new();
    for host in hosts {
        let field = if host.parse::<IpAddr>().is_ok() { "ip" } else { "hostname" };
        let mut scheduled = windows.iter().flat_map(|window| items(&window["machine_ids"]));
        machines.push(match scheduled.find(|machine| machine[field] == host.to_lowercase()) {
            Some(machine) => machine.clone(),
            None if action == "schedule" => json!({ field: host }),
            None => {
                return Err(not_found(format!(
                    "{host} has no window; 'meseta maintenance schedule {host}' adds one"
                )));
            }
        });
    }
    for listed in windows.iter_mut().filter_map(|window| window.get_mut("machine_ids")?.as_array_mut()) {
        listed.retain(|machine| !machines.contains(machine));
    }
    windows.retain(|window| !items(&window["machine_ids"]).is_empty());
    let (path, body, effect) = match action {
        "start" => ("/machine/down", json!(machines), "has started"),
        "stop" => ("/machine/up", json!(machines), "has ended; start the agents again"),
        "cancel" => (SCHEDULE, json!({ "windows": windows }), "is cancelled"),
        _ => {
            let start = client.clock.now() + flags.duration("in").unwrap_or_default();
            let mut unavailability = json!({ "start": { "nanoseconds": start.as_nanos() } });
            if let Some(duration) = flags.duration("duration") {
                unavailability["duration"] = json!({ "nanoseconds": u64::try_from(duration.as_nanos())? });
            }
            windows.push(json!({ "machine_ids": machines, "unavailability": unavailability }));
            (SCHEDULE, json!({ "windows": windows }), "is scheduled")
        }
    };
    post(client, path, &body, &format!("cannot {action} the maintenance")).await?;
    Ok(effect)
}

async fn listing(client: &mut MasterClient) -> Result<Listing, CommandError> {
    let schedule = get(client, SCHEDULE, "cannot read the schedule").await?;
    let status = get(client, "/maintenance/status", "cannot read the status of the maintenance").await?;
    let mut listing = Listing::new(&["HOST", "STATE", "START", "DURATION"], &[]);
    for window in items(&schedule["windows"]) {
        let seconds = |time: &Value| time["nanoseconds"].as_f64().map(|nanos| nanos / 1e9);
        let [start, length] = ["start", "duration"].map(|name| seconds(&window["unavailability"][name]));
        for machine in items(&window["machine_ids"]) {
            let host = ["hostname", "ip"]
                .map(|name| cell(&machine[name]))
                .into_iter()
                .find(|name| !name.is_empty())
                .unwrap_or_default();
            let state = if items(&status["down_machines"]).contains(machine) { "down" } else { "scheduled" };
            let json = json!({ "host": host, "state": state, "start": start, "duration_secs": length });
            listing
                .push([host, state.to_owned(), date(start), length.map(duration).unwrap_or_default()], json);
        }
    }
    Ok(listing)
}
