//! Shows the status of the maintenance.

use crate::core::offers::{InverseOfferAnswer, MaintenanceStatus};
use libactor::http::{HttpResponse, StatusCode};
use protocol::wire::v1::allocator::{InverseOfferStatus, inverse_offer_status::Status};
use protocol::wire::v1::maintenance::{ClusterStatus, cluster_status::DrainingMachine};
use protocol::wire::{self, Format, convert};
use registry::{MachineId, machine_id};

/// Returns the page `/maintenance/status`.
pub(crate) fn status_json(current: &MaintenanceStatus) -> HttpResponse {
    shown(&status(current), Format::Json)
}

pub(super) fn status(current: &MaintenanceStatus) -> ClusterStatus {
    let answer = |answer: &InverseOfferAnswer| InverseOfferStatus {
        status: if answer.accepted { Status::Accept } else { Status::Decline }.into(),
        framework_id: (&answer.framework_id).into(),
        timestamp: convert::time_to_wire(answer.time),
    };
    let draining = |(machine, answers): &(MachineId, Vec<_>)| DrainingMachine {
        id: machine_id(machine),
        statuses: answers.iter().map(answer).collect(),
    };
    ClusterStatus {
        draining_machines: current.draining.iter().map(draining).collect(),
        down_machines: current.down.iter().map(machine_id).collect(),
    }
}

pub(super) fn shown<M: wire::WireMessage>(message: &M, format: Format) -> HttpResponse {
    HttpResponse::new(StatusCode::OK, format.content_type(), wire::encode(format, message))
}
