//! Quotas of roles: `/quota`, and the calls GET_QUOTA, UPDATE_QUOTA, SET_QUOTA and REMOVE_QUOTA.
//!
//! SET_QUOTA and `/quota` set the guarantee and the limit to the same amounts, as in Mesos.

use std::collections::BTreeMap;
use std::sync::Arc;

use access::{AccessPolicy, Action, ActionKind, Subject, decide};
use libactor::http::{HttpRequest, HttpResponse, Method, StatusCode};
use protocol::wire::v1::master::call::UpdateQuota;
use protocol::wire::v1::quota::{QuotaConfig, QuotaInfo, QuotaRequest, QuotaStatus};
use protocol::wire::v1::value::{self, Type};
use protocol::wire::{self, v1};
use protocol::{Role, Scalar};

use crate::core::OperatorRequest;
use crate::edge::Api;
use crate::edge::access::forbid;
use crate::edge::operator;
use crate::edge::responses::InvalidCall;
use crate::edge::responses::{bad_request, unavailable};
use crate::edge::snapshot::Snapshot;
use crate::edge::subject::subject;
use registry::{Amounts, Quota, quota_config};

/// Handles requests to `/quota`.
pub(crate) async fn respond(api: Arc<Api>, request: HttpRequest) -> HttpResponse {
    let change = match request.method {
        Method::GET | Method::HEAD => {
            let Some(snapshot) = api.view.snapshot().await else { return unavailable() };
            let mut json = Vec::new();
            wire::to_json(&status(&snapshot, &api.policy.current(), &subject(&request)), &mut json);
            return HttpResponse::new(StatusCode::OK, "application/json", json);
        }
        Method::POST => match wire::decode_object::<QuotaRequest>(&request.body) {
            Ok(quota) => {
                let action = Action::on(ActionKind::UpdateQuota, quota.role());
                if let Some(rejection) = forbid(&api.policy.current(), &subject(&request), action) {
                    return rejection;
                }
                set(&api, quota).await
            }
            Err(error) => {
                let body = String::from_utf8_lossy(&request.body);
                Err(InvalidCall::new(format!(
                    "Failed to parse set quota request JSON '{body}': {}",
                    error.reason()
                )))
            }
        },
        Method::DELETE => {
            let role = request.rest.trim_start_matches('/').to_owned();
            let action = Action::on(ActionKind::UpdateQuota, &role);
            if let Some(rejection) = forbid(&api.policy.current(), &subject(&request), action) {
                return rejection;
            }
            let path = format!("/{}{}", request.actor, request.path);
            remove(&api, &role).await.map_err(|reason| {
                InvalidCall::new(format!("Failed to remove quota for path '{path}': {reason}"))
            })
        }
        _ => {
            let allowed = [Method::GET, Method::POST, Method::DELETE];
            return HttpResponse::method_not_allowed(&allowed, &request.method);
        }
    };
    match change {
        Ok(change) => operator::request_change(&api, subject(&request), change).await,
        Err(reason) => bad_request(reason),
    }
}

/// Returns the quotas of the roles that `get_quotas` permits a subject to see. Source: Mesos.
pub(crate) fn status(snapshot: &Snapshot, policy: &AccessPolicy, subject: &Subject) -> QuotaStatus {
    let may_see =
        |role: &Role| decide(policy, subject, &Action::on(ActionKind::GetQuota, role.as_str())).allowed;
    let visible = || snapshot.quotas.iter().filter(|(role, _)| may_see(role));
    let info = |(role, quota): (&Role, &Quota)| QuotaInfo {
        role: Some(role.to_string()),
        principal: None,
        guarantee: quota.guarantees.iter().map(|(name, amount)| scalar(name, *amount)).collect(),
    };
    QuotaStatus { infos: visible().map(info).collect(), configs: visible().map(quota_config).collect() }
}

fn scalar(name: &str, amount: Scalar) -> v1::Resource {
    let mut resource = v1::Resource {
        name: name.to_owned(),
        scalar: Some(value::Scalar { value: amount.as_f64() }),
        ..Default::default()
    };
    resource.set_type(Type::Scalar);
    resource
}

/// Converts the call UPDATE_QUOTA to a request for the master.
pub(crate) fn update(call: UpdateQuota) -> Result<OperatorRequest, InvalidCall> {
    let mut quotas = BTreeMap::new();
    let force = call.force();
    for QuotaConfig { role, guarantees, limits } in call.quota_configs {
        let quota = Quota { guarantees: amounts(guarantees)?, limits: amounts(limits)? };
        if quotas.insert(Role::from(role.as_str()), quota).is_some() {
            return Err(InvalidCall::new(format!("Invalid QuotaConfig: the role '{role}' appears twice")));
        }
    }
    Ok(OperatorRequest::UpdateQuotas { quotas, force })
}

fn amounts(wire: impl IntoIterator<Item = (String, value::Scalar)>) -> Result<Amounts, InvalidCall> {
    let amount = |(name, scalar): (String, value::Scalar)| match Scalar::from_f64(scalar.value) {
        Ok(amount) => Ok((name, amount)),
        Err(reason) => Err(InvalidCall::new(format!("Invalid QuotaConfig: '{name}': {reason}"))),
    };
    wire.into_iter().map(amount).collect()
}

/// Converts the call SET_QUOTA to a request for the master.
pub(crate) async fn set(api: &Api, quota: QuotaRequest) -> Result<OperatorRequest, InvalidCall> {
    let invalid =
        |reason: String| InvalidCall::new(format!("Failed to validate set quota request: {reason}"));
    let role = Role::from(quota.role());
    protocol::validate::role(&role)
        .map_err(|error| invalid(format!("QuotaInfo with invalid role: {error}")))?;
    let mut guarantees = Amounts::new();
    for resource in &quota.guarantee {
        let Some(scalar) = resource.scalar.filter(|_| resource.r#type() == Type::Scalar) else {
            return Err(invalid("QuotaInfo must not include non-scalar resources".to_owned()));
        };
        let is_reserved = !resource.reservations.is_empty()
            || resource.reservation.is_some()
            || resource.role() != Role::DEFAULT;
        let parts = [
            (is_reserved, "any ReservationInfo"),
            (resource.disk.is_some(), "DiskInfo"),
            (resource.revocable.is_some(), "RevocableInfo"),
        ];
        if let Some((_, part)) = parts.into_iter().find(|(is_present, _)| *is_present) {
            return Err(invalid(format!("QuotaInfo must not contain {part}")));
        }
        let amount = Scalar::from_f64(scalar.value)
            .map_err(|reason| invalid(format!("{}: {reason}", resource.name)))?;
        if guarantees.insert(resource.name.clone(), amount).is_some() {
            return Err(invalid(format!("QuotaInfo contains duplicate resource name '{}'", resource.name)));
        }
    }
    if guarantees.is_empty() {
        return Err(invalid("QuotaInfo with empty 'guarantee'".to_owned()));
    }
    let snapshot = api.view.snapshot().await;
    if snapshot.is_some_and(|snapshot| snapshot.quotas.contains_key(&role)) {
        // Source: Mesos.
        return Err(invalid(format!("Cannot set quota for role '{role}' which already has quota")));
    }
    let quotas = BTreeMap::from([(role, Quota { limits: guarantees.clone(), guarantees })]);
    Ok(OperatorRequest::UpdateQuotas { quotas, force: quota.force() })
}

/// Converts the call REMOVE_QUOTA to a request for the master.
pub(crate) async fn remove(api: &Api, role: &str) -> Result<OperatorRequest, InvalidCall> {
    let role = Role::from(role);
    let snapshot = api.view.snapshot().await;
    if snapshot.is_some_and(|snapshot| !snapshot.quotas.contains_key(&role)) {
        return Err(InvalidCall::new(format!("Role '{role}' has no quota set")));
    }
    Ok(OperatorRequest::UpdateQuotas { quotas: BTreeMap::from([(role, Quota::default())]), force: true })
}
