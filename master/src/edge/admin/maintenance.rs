//! Maintenance of machines: calls of the operator API, and the older endpoints `/maintenance/schedule`,
//! `/maintenance/status`, `/machine/down` and `/machine/up`.

use std::net::IpAddr;
use std::sync::Arc;

use access::Subject;
use libactor::http::{HttpRequest, HttpResponse, Method};
use protocol::wire::v1::maintenance::Schedule;
use protocol::wire::v1::master::{Response, response};
use protocol::wire::{self, Format, convert, v1};

use super::maintenance_status::{shown, status};
use crate::core::{self, Input, OperatorRequest};
use crate::edge::Api;
use crate::edge::operator::request_change;
use crate::edge::responses::InvalidCall;
use crate::edge::responses::{bad_request, respond, unavailable};
use crate::edge::subject::subject;
use registry::{MachineId, MaintenanceWindow, schedule};

/// Handles the call UPDATE_MAINTENANCE_SCHEDULE.
pub(crate) async fn update(api: &Api, subject: Subject, schedule: Schedule) -> HttpResponse {
    match windows(schedule) {
        Ok(windows) => request_change(api, subject, OperatorRequest::UpdateSchedule { windows }).await,
        Err(reason) => bad_request(reason),
    }
}

/// Handles the call START_MAINTENANCE.
pub(crate) async fn start(api: &Api, subject: Subject, machines: &[v1::MachineId]) -> HttpResponse {
    let machines = machines.iter().map(machine).collect();
    request_change(api, subject, OperatorRequest::StartMaintenance { machines }).await
}

/// Handles the call STOP_MAINTENANCE.
pub(crate) async fn stop(api: &Api, subject: Subject, machines: &[v1::MachineId]) -> HttpResponse {
    let machines = machines.iter().map(machine).collect();
    request_change(api, subject, OperatorRequest::StopMaintenance { machines }).await
}

/// Handles the call GET_MAINTENANCE_SCHEDULE.
pub(crate) async fn get_schedule(api: &Api, format: Format) -> HttpResponse {
    let Some(snapshot) = api.view.snapshot().await else { return unavailable() };
    let schedule = schedule(&snapshot.maintenance.windows).unwrap_or_default();
    let get_maintenance_schedule = Some(response::GetMaintenanceSchedule { schedule });
    let r#type = Some(response::Type::GetMaintenanceSchedule.into());
    shown(&Response { r#type, get_maintenance_schedule, ..Response::default() }, format)
}

/// Handles the call GET_MAINTENANCE_STATUS.
pub(crate) async fn get_status(api: &Api, format: Format) -> HttpResponse {
    let status = match api.request(|request_id| Input::MaintenanceStatus { request_id }).await {
        core::Response::Maintenance(current) => status(&current),
        other => return respond(other),
    };
    let get_maintenance_status = Some(response::GetMaintenanceStatus { status });
    let r#type = Some(response::Type::GetMaintenanceStatus.into());
    shown(&Response { r#type, get_maintenance_status, ..Response::default() }, format)
}

/// Handles requests to `/maintenance/schedule`.
pub(crate) async fn schedule_page(api: Arc<Api>, request: HttpRequest) -> HttpResponse {
    match request.method {
        Method::GET | Method::HEAD => {
            let Some(snapshot) = api.view.snapshot().await else { return unavailable() };
            shown(&schedule(&snapshot.maintenance.windows).unwrap_or_default(), Format::Json)
        }
        Method::POST => match wire::decode_object::<Schedule>(&request.body) {
            Ok(schedule) => update(&api, subject(&request), schedule).await,
            Err(error) => bad_request(error.reason()),
        },
        _ => HttpResponse::method_not_allowed(&[Method::GET, Method::POST], &request.method),
    }
}

/// Handles requests to `/maintenance/status`.
pub(crate) async fn status_page(api: Arc<Api>) -> HttpResponse {
    respond(api.request(|request_id| Input::MaintenanceStatus { request_id }).await)
}

/// Handles `/machine/down` and `/machine/up`.
pub(crate) async fn machine_page(api: Arc<Api>, request: HttpRequest, down: bool) -> HttpResponse {
    if request.method != Method::POST {
        return HttpResponse::method_not_allowed(&[Method::POST], &request.method);
    }
    match wire::decode_list::<v1::MachineId>(&request.body) {
        Ok(machines) if down => start(&api, subject(&request), &machines).await,
        Ok(machines) => stop(&api, subject(&request), &machines).await,
        Err(error) => bad_request(error.reason()),
    }
}

/// Normalizes host names to lower case, and IP addresses to their canonical form.
fn machine(id: &v1::MachineId) -> MachineId {
    let text = |text: &Option<String>| text.clone().unwrap_or_default();
    let ip = text(&id.ip);
    let ip = ip.parse::<IpAddr>().map_or(ip, |ip| ip.to_string());
    MachineId { hostname: text(&id.hostname).to_ascii_lowercase(), ip }
}

pub(crate) fn windows(schedule: Schedule) -> Result<Vec<MaintenanceWindow>, InvalidCall> {
    let window = |window: v1::maintenance::Window| {
        let v1::Unavailability { start, duration } = window.unavailability;
        let negative = |what| InvalidCall::new(format!("Unavailability '{what}' is negative"));
        let duration =
            duration.map(|duration| convert::duration(duration).ok_or_else(|| negative("duration")));
        Ok(MaintenanceWindow {
            machines: window.machine_ids.iter().map(machine).collect(),
            start: convert::time(start).ok_or_else(|| negative("start"))?,
            duration: duration.transpose()?,
        })
    };
    schedule.windows.into_iter().map(window).collect()
}
