//! Maintenance of machines: the schedule, and which machines are down. Source of the sentences: Mesos 1.11,
//! `src/master/maintenance.cpp`.
//!
//! ```text
//!   UP ── UpdateSchedule names the machine ───► DRAINING ── StartMaintenance ──► DOWN
//!    ▲ ◄── UpdateSchedule omits the machine ───────┘                               │
//!    └──────────────────── StopMaintenance: it leaves the schedule ◄───────────────┘
//! ```

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use protocol::UnixTime;
use protocol::validate::Invalid;

use super::dump::machine_text;
use crate::limits::MAX_MACHINES;

/// The maintenance schedule and the machines that are down.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Maintenance {
    /// The schedule, in order of time.
    pub windows: Vec<MaintenanceWindow>,
    /// Machines that are down for maintenance. All of them are in the schedule.
    pub down: BTreeSet<MachineId>,
}

/// A period of maintenance.
#[derive(Clone, Debug, PartialEq, Eq, serde::Deserialize)]
pub struct MaintenanceWindow {
    pub machines: Vec<MachineId>,
    pub start: UnixTime,
    /// Absent: until further notice.
    pub duration: Option<Duration>,
}

/// Identifies a machine by its host name, its IP address, or both. An empty field matches any value.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Deserialize)]
pub struct MachineId {
    /// In lower case.
    pub hostname: String,
    pub ip: String,
}

impl MachineId {
    /// Returns the IDs that match a host, the most specific one first.
    pub fn matching(hostname: &str, ip: IpAddr) -> [Self; 3] {
        let hostname = hostname.to_ascii_lowercase();
        let ip = ip.to_string();
        let names = [(hostname.as_str(), ip.as_str()), (&hostname, ""), ("", &ip)];
        names.map(|(hostname, ip)| Self { hostname: hostname.to_owned(), ip: ip.to_owned() })
    }
}

impl Maintenance {
    /// Returns the scheduled machines that are not down yet, in the order of the schedule.
    pub fn draining(&self) -> impl Iterator<Item = &MachineId> {
        self.scheduled().filter(|machine| !self.down.contains(machine))
    }

    fn scheduled(&self) -> impl Iterator<Item = &MachineId> {
        self.windows.iter().flat_map(|window| &window.machines)
    }

    /// Reports whether the machine with this host name and address is down.
    pub fn is_down(&self, hostname: &str, ip: IpAddr) -> bool {
        !self.down.is_empty()
            && MachineId::matching(hostname, ip).iter().any(|machine| self.down.contains(machine))
    }

    pub(super) fn start(&mut self, machines: &[MachineId]) {
        self.down.extend(machines.iter().cloned());
    }

    pub(super) fn stop(&mut self, machines: &[MachineId]) {
        let machines: BTreeSet<_> = machines.iter().collect();
        self.down.retain(|machine| !machines.contains(machine));
        for window in &mut self.windows {
            window.machines.retain(|machine| !machines.contains(machine));
        }
        self.windows.retain(|window| !window.machines.is_empty());
    }

    /// Checks whether a new schedule may replace the current one.
    ///
    /// # Errors
    /// A sentence for the operator if it may not.
    pub fn validate_schedule(&self, windows: &[MaintenanceWindow]) -> Result<(), Invalid> {
        let mut named = BTreeSet::new();
        for window in windows {
            if window.machines.is_empty() {
                return Err(Invalid("List of machines in the maintenance window is empty".to_owned()));
            }
            validate_machines(&window.machines, &mut named)?;
        }
        if named.len() > MAX_MACHINES {
            return Err(Invalid(format!("A schedule has at most {MAX_MACHINES} machines")));
        }
        match self.down.iter().find(|machine| !named.contains(machine)) {
            Some(machine) => {
                let machine = machine_text(machine);
                Err(Invalid(format!(
                    "Machine '{machine}' is deactivated and cannot be removed from the schedule"
                )))
            }
            None => Ok(()),
        }
    }

    /// Checks whether maintenance of these machines may start.
    ///
    /// # Errors
    /// A sentence for the operator if it may not.
    pub fn validate_start(&self, machines: &[MachineId]) -> Result<(), Invalid> {
        self.validate_scheduled(machines, false, "is not in DRAINING mode and cannot be brought down")
    }

    /// Checks whether maintenance of these machines may stop.
    ///
    /// # Errors
    /// A sentence for the operator if it may not.
    pub fn validate_stop(&self, machines: &[MachineId]) -> Result<(), Invalid> {
        self.validate_scheduled(machines, true, "is not in DOWN mode and cannot be brought up")
    }

    fn validate_scheduled(
        &self,
        machines: &[MachineId],
        must_be_down: bool,
        wrong_mode: &str,
    ) -> Result<(), Invalid> {
        if machines.is_empty() {
            return Err(Invalid("List of machines is empty".to_owned()));
        }
        validate_machines(machines, &mut BTreeSet::new())?;
        let scheduled: BTreeSet<_> = self.scheduled().collect();
        for machine in machines {
            let refuse = |reason| Err(Invalid(format!("Machine '{}' {reason}", machine_text(machine))));
            if !scheduled.contains(machine) {
                return refuse("is not part of a maintenance schedule");
            }
            if self.down.contains(machine) != must_be_down {
                return refuse(wrong_mode);
            }
        }
        Ok(())
    }
}

/// Checks that machines are well-formed and that none of them is in `named` already. Adds them to `named`.
fn validate_machines<'a>(
    machines: &'a [MachineId],
    named: &mut BTreeSet<&'a MachineId>,
) -> Result<(), Invalid> {
    for machine in machines {
        if machine.hostname.is_empty() && machine.ip.is_empty() {
            return Err(Invalid("Both 'hostname' and 'ip' for a machine are empty".to_owned()));
        }
        if !machine.ip.is_empty() && machine.ip.parse::<IpAddr>().is_err() {
            return Err(Invalid(format!("Failed to parse IPv4: {}", machine.ip)));
        }
        if !named.insert(machine) {
            return Err(Invalid(format!(
                "Machine '{}' appears more than once in the schedule",
                machine_text(machine)
            )));
        }
    }
    Ok(())
}
