//! `meseta host maintenance`: announces, starts and ends the maintenance of hosts.

use std::net::IpAddr;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context as _;
use clap::{Args, Subcommand};
use client::Client;
use protocol::notation::Span;
use protocol::wire::v1::maintenance::{Schedule, Window};
use protocol::wire::v1::{DurationInfo, MachineId, TimeInfo, Unavailability};
use serde::Serialize;

use super::agents::{Inventory, InventoryScope};
use super::common::ViewArgs;
use crate::connection::ConnectionArgs;
use crate::exit::{not_found, usage};
use crate::output::units::{date, duration, optional};
use crate::output::{Listing, print};

/// The verbs of `meseta host maintenance`.
#[derive(Debug, Subcommand)]
pub enum MaintenanceVerb {
    /// List the hosts with a maintenance window; this is the default
    List(ViewArgs),
    /// Announce a maintenance window to the frameworks; tasks keep running
    Schedule {
        /// Time until the window begins [default: now]
        #[arg(long = "in", value_name = "DURATION")]
        delay: Option<Span>,
        /// Length of the window [default: unlimited]
        #[arg(long)]
        duration: Option<Span>,
        #[command(flatten)]
        target: HostArgs,
    },
    /// Cancel maintenance windows that have not been started
    Cancel(HostArgs),
    /// Shut down the agents and tasks on hosts scheduled for maintenance; 'meseta host drain' is less disruptive
    Start(HostArgs),
    /// End maintenance on hosts, so that their agents can register again
    Stop(HostArgs),
}

/// The hosts that a verb of `meseta host maintenance` changes.
#[derive(Debug, Args)]
pub struct HostArgs {
    /// Host names or IP addresses
    #[arg(required = true, value_name = "HOST")]
    hosts: Vec<String>,
    #[command(flatten)]
    connection: ConnectionArgs,
}

impl MaintenanceVerb {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        match self {
            Self::List(view) => view.show(listing),
            Self::Schedule { delay, duration, target } => {
                target.change("is scheduled", |client, mut schedule| {
                    target.require_known(client, &schedule)?;
                    let known_or_new =
                        |host: &String| find(&schedule, host).unwrap_or_else(|| new_machine(host));
                    let machine_ids: Vec<MachineId> = target.hosts.iter().map(known_or_new).collect();
                    remove(&mut schedule, &machine_ids);
                    let unavailability = unavailability(client, delay, duration)?;
                    schedule.windows.push(Window { machine_ids, unavailability });
                    client.set_maintenance_schedule(schedule).context("cannot schedule the maintenance")
                })
            }
            Self::Cancel(target) => target.change("is cancelled", |client, mut schedule| {
                let machines = target.scheduled(&schedule)?;
                remove(&mut schedule, &machines);
                client.set_maintenance_schedule(schedule).context("cannot cancel the maintenance")
            }),
            Self::Start(target) => target.change("has started", |client, schedule| {
                client.start_maintenance(target.scheduled(&schedule)?).context("cannot start the maintenance")
            }),
            Self::Stop(target) => target.change("has ended; start the agents again", |client, schedule| {
                client.stop_maintenance(target.scheduled(&schedule)?).context("cannot stop the maintenance")
            }),
        }
    }
}

impl HostArgs {
    /// Passes the current schedule to `apply`, because Mesos's API can only replace it as a whole. Then prints
    /// the effect.
    fn change(
        &self,
        effect: &str,
        apply: impl FnOnce(&Client, Schedule) -> anyhow::Result<()>,
    ) -> anyhow::Result<ExitCode> {
        let client = self.connection.connect()?;
        apply(&client, read_schedule(&client)?)?;
        print(&format!("the maintenance of {} {effect}\n", self.hosts.join(", ")));
        Ok(ExitCode::SUCCESS)
    }

    /// Rejects a host name that is neither in the cluster nor in the schedule. IP addresses are accepted, because the
    /// masters do not list those of absent agents.
    fn require_known(&self, client: &Client, schedule: &Schedule) -> anyhow::Result<()> {
        // A user may have the right to schedule maintenance, but not to list all hosts.
        let Ok(inventory) = Inventory::read(client, InventoryScope::All) else { return Ok(()) };
        for host in &self.hosts {
            let mut names = inventory.agents.values().filter_map(|agent| agent.hostname.as_deref());
            let is_known = host.parse::<IpAddr>().is_ok()
                || find(schedule, host).is_some()
                || names.any(|name| name.eq_ignore_ascii_case(host));
            if !is_known {
                return Err(not_found(format!(
                    "unknown host '{host}'; give its full name from 'meseta host list' without the port, or its \
                     IP address"
                )));
            }
        }
        Ok(())
    }

    /// Returns the machines of the hosts, all of which must have a window.
    fn scheduled(&self, schedule: &Schedule) -> anyhow::Result<Vec<MachineId>> {
        let missing = |host| {
            not_found(format!("{host} has no window; 'meseta host maintenance schedule {host}' adds one"))
        };
        self.hosts.iter().map(|host| find(schedule, host).ok_or_else(|| missing(host))).collect()
    }
}

fn read_schedule(client: &Client) -> anyhow::Result<Schedule> {
    client.maintenance_schedule().context("cannot read the schedule")
}

fn find(schedule: &Schedule, host: &str) -> Option<MachineId> {
    let is_address = host.parse::<IpAddr>().is_ok();
    let host = host.to_lowercase();
    let mut machines = schedule.windows.iter().flat_map(|window| &window.machine_ids);
    let is_host = |machine: &&MachineId| {
        let name = if is_address { &machine.ip } else { &machine.hostname };
        name.as_ref() == Some(&host)
    };
    machines.find(is_host).cloned()
}

fn new_machine(host: &str) -> MachineId {
    if host.parse::<IpAddr>().is_ok() {
        MachineId { ip: Some(host.to_owned()), hostname: None }
    } else {
        MachineId { hostname: Some(host.to_owned()), ip: None }
    }
}

fn remove(schedule: &mut Schedule, machines: &[MachineId]) {
    for window in &mut schedule.windows {
        window.machine_ids.retain(|machine| !machines.contains(machine));
    }
    schedule.windows.retain(|window| !window.machine_ids.is_empty());
}

fn unavailability(
    client: &Client,
    delay: Option<Span>,
    length: Option<Span>,
) -> anyhow::Result<Unavailability> {
    let nanoseconds = |time: Duration| {
        i64::try_from(time.as_nanos()).map_err(|_| usage("the window reaches too far into the future"))
    };
    let now = Duration::from_nanos(client.clock().now().as_nanos());
    let start = nanoseconds(now.saturating_add(delay.map_or(Duration::ZERO, Duration::from)))?;
    let length = length.map(|length| nanoseconds(length.0)).transpose()?;
    Ok(Unavailability {
        start: TimeInfo { nanoseconds: start },
        duration: length.map(|nanoseconds| DurationInfo { nanoseconds }),
    })
}

/// The window of a host as scripts get it.
#[derive(Serialize)]
struct ListedWindow<'a> {
    host: &'a str,
    state: &'static str,
    /// In seconds since 1970.
    start: f64,
    duration_secs: Option<f64>,
}

fn listing(client: &Client) -> anyhow::Result<Listing> {
    let schedule = read_schedule(client)?;
    let status = client.maintenance_status().context("cannot read the status of the maintenance")?;
    let seconds = |nanoseconds: i64| nanoseconds as f64 / 1e9;
    let mut listing = Listing::new(&["HOST", "STATE", "START", "DURATION"], &[]);
    for Window { machine_ids, unavailability } in &schedule.windows {
        for machine in machine_ids {
            let mut names = machine.hostname.iter().chain(&machine.ip);
            let window = ListedWindow {
                host: names.find(|name| !name.is_empty()).map_or("", String::as_str),
                state: if status.down_machines.contains(machine) { "down" } else { "scheduled" },
                start: seconds(unavailability.start.nanoseconds),
                duration_secs: unavailability.duration.as_ref().map(|length| seconds(length.nanoseconds)),
            };
            let cells = [
                window.host.to_owned(),
                window.state.to_owned(),
                date(Some(window.start)),
                optional(window.duration_secs.map(duration)),
            ];
            listing.push(cells, &window);
        }
    }
    Ok(listing)
}
