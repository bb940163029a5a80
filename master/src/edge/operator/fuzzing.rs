//! The entry point of the fuzz targets for calls of the operator API.

use protocol::wire::v1::master::Call;
use protocol::wire::v1::master::call::Type;

use super::{call, of_agent, resources};
use crate::core::OperatorRequest;
use crate::edge::admin::{maintenance, quotas, weights};
use crate::edge::responses::InvalidCall;

/// Validates a call, and converts it with the functions that the API uses.
///
/// # Errors
/// The call is invalid, or is none of those whose parameters need a conversion.
pub fn operator_request(call: Call) -> Result<OperatorRequest, InvalidCall> {
    call::check(&call)?;
    match call.r#type() {
        Type::UpdateWeights => {
            let weights = weights::parse(call.update_weights.unwrap_or_default().weight_infos)?;
            Ok(OperatorRequest::UpdateWeights { weights })
        }
        Type::UpdateQuota => quotas::update(call.update_quota.unwrap_or_default()),
        Type::UpdateMaintenanceSchedule => {
            let windows =
                maintenance::windows(call.update_maintenance_schedule.unwrap_or_default().schedule)?;
            Ok(OperatorRequest::UpdateSchedule { windows })
        }
        Type::MarkAgentGone | Type::DrainAgent | Type::DeactivateAgent | Type::ReactivateAgent => {
            of_agent(call)
        }
        Type::ReserveResources
        | Type::UnreserveResources
        | Type::CreateVolumes
        | Type::DestroyVolumes
        | Type::GrowVolume
        | Type::ShrinkVolume => resources::change(call),
        other => Err(InvalidCall::new(format!("{} needs no conversion", other.as_str_name()))),
    }
}
