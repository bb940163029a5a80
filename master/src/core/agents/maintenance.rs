//! Maintenance of machines. [`Maintenance`](registry::Maintenance) has the states of a machine and the
//! rules.
//!
//! When a machine goes down, its agents are told to shut down and are removed, and none is admitted from
//! there until it is up again. Until then, offers contain the window, and frameworks receive inverse offers.

use libactor::Pid;
use protocol::messages::AgentEvent;
use protocol::validate::Invalid;
use protocol::{AgentId, AgentInfo};

use super::table::Departure;
use crate::core::requests::RequestKind;
use crate::core::turn::Turn;
use crate::core::{Change, Master, RejectionKind, RequestId, Response};
use registry::{MachineId, MaintenanceWindow, Operation};

/// Reason sent to the agents of a machine that goes down, and to their frameworks. Source: Mesos.
const MACHINE_GOES_DOWN: &str = "Operator initiated 'Machine DOWN'";
/// Reason sent to agents that try to register from a machine that is down. Source: Mesos.
pub(super) const MACHINE_IS_DOWN: &str = "Machine is `DOWN`";

impl Master {
    /// Handles an operator's request to replace the maintenance schedule.
    pub(in crate::core) fn update_schedule(
        &mut self,
        turn: &mut Turn<'_>,
        request_id: RequestId,
        windows: Vec<MaintenanceWindow>,
    ) {
        let valid = self.registry.maintenance.validate_schedule(&windows);
        self.change_maintenance(turn, request_id, valid, Operation::UpdateSchedule { windows });
    }

    /// Handles an operator's request to take machines down.
    pub(in crate::core) fn start_maintenance(
        &mut self,
        turn: &mut Turn<'_>,
        request_id: RequestId,
        machines: Vec<MachineId>,
    ) {
        let valid = self.registry.maintenance.validate_start(&machines);
        self.change_maintenance(turn, request_id, valid, Operation::StartMaintenance { machines });
    }

    /// Handles an operator's request to bring machines up again.
    pub(in crate::core) fn stop_maintenance(
        &mut self,
        turn: &mut Turn<'_>,
        request_id: RequestId,
        machines: Vec<MachineId>,
    ) {
        let valid = self.registry.maintenance.validate_stop(&machines);
        self.change_maintenance(turn, request_id, valid, Operation::StopMaintenance { machines });
    }

    /// Sends a valid change to the registry. One at a time, because each is validated against the result of
    /// the previous one.
    fn change_maintenance(
        &mut self,
        turn: &mut Turn<'_>,
        request_id: RequestId,
        valid: Result<(), Invalid>,
        operation: Operation,
    ) {
        let (rejection, reason) = match valid {
            Err(invalid) => (RejectionKind::Invalid, invalid.0),
            Ok(()) if self.requests.any(RequestKind::Maintenance) => (
                RejectionKind::Unavailable,
                "Another change of the maintenance is under way: try again".to_owned(),
            ),
            Ok(()) => {
                let ticket = turn.propose(operation);
                return self.requests.insert(ticket, RequestKind::Maintenance, request_id);
            }
        };
        turn.respond(request_id, Response::Rejected(rejection, reason));
    }

    /// The registry has a new schedule, or machines are up again.
    pub(in crate::core) fn maintenance_changed(&mut self, turn: &mut Turn<'_>) {
        turn.changed(Change::Maintenance);
        self.announce_schedule(turn);
    }

    /// The registry has recorded that machines are down.
    pub(in crate::core) fn maintenance_started(&mut self, turn: &mut Turn<'_>) {
        turn.changed(Change::Maintenance);
        let agents = self.agents.registered().values().filter(|agent| !agent.leaving);
        let down = agents.filter(|agent| self.is_down(&agent.info, &agent.pid));
        let down: Vec<AgentId> = down.map(|agent| agent.id.clone()).collect();
        for id in down {
            self.send_to_agent(turn, &id, AgentEvent::Shutdown { message: MACHINE_GOES_DOWN.to_owned() });
            self.start_leaving(turn, &id, Departure::Removed(MACHINE_GOES_DOWN));
        }
    }

    /// Reports whether an agent with this description and address is on a machine that is down.
    pub(in crate::core) fn is_down(&self, info: &AgentInfo, pid: &Pid) -> bool {
        self.registry.maintenance.is_down(&info.hostname, pid.address().ip())
    }
}
