//! Weights of roles: `GET /weights`, `PUT /weights` and UPDATE_WEIGHTS.

use std::collections::BTreeMap;
use std::sync::Arc;

use libactor::http::{HttpRequest, HttpResponse, Method};
use protocol::wire::{self, v1};
use protocol::{Role, Scalar};

use crate::core::OperatorRequest;
use crate::edge::Api;
use crate::edge::operator;
use crate::edge::responses::InvalidCall;
use crate::edge::responses::{bad_request, unavailable};
use crate::edge::subject::subject;
use crate::edge::v0::list::List;
use crate::edge::view_rights::ViewRights;

/// An entry of `/weights`. They are sorted by name, unlike those of GET_WEIGHTS.
#[derive(serde::Serialize)]
struct WeightEntry<'a> {
    role: &'a Role,
    weight: f64,
}

/// Handles a request.
pub(crate) async fn respond(api: Arc<Api>, request: HttpRequest) -> HttpResponse {
    match request.method {
        Method::GET | Method::HEAD => {
            let Some(snapshot) = api.view.snapshot().await else { return unavailable() };
            let rights = ViewRights::of(&api.policy.current(), &subject(&request));
            let shown = || {
                let weights = snapshot.weights.iter();
                let sees = |role: &Role| rights.as_ref().is_none_or(|rights| rights.role(role));
                weights
                    .filter(move |(role, _)| sees(role))
                    .map(|(role, weight)| WeightEntry { role, weight: Scalar::from_millis(*weight).as_f64() })
            };
            HttpResponse::json(&List(shown))
        }
        Method::PUT => {
            let infos = wire::decode_list::<v1::WeightInfo>(&request.body).map_err(|error| {
                let body = String::from_utf8_lossy(&request.body);
                let reason = error.reason();
                InvalidCall::new(format!("Failed to parse update weights request JSON '{body}': {reason}"))
            });
            match infos.and_then(parse) {
                Ok(weights) => {
                    let request_change = operator::request_change;
                    request_change(&api, subject(&request), OperatorRequest::UpdateWeights { weights }).await
                }
                Err(reason) => bad_request(reason),
            }
        }
        other => HttpResponse::method_not_allowed(&[Method::GET, Method::PUT], &other),
    }
}

/// Returns weights in thousandths. Source of the messages: Mesos `WeightsHandler`. The machine decides whose
/// weights may be set.
pub(crate) fn parse(infos: Vec<v1::WeightInfo>) -> Result<BTreeMap<Role, u64>, InvalidCall> {
    let mut weights = BTreeMap::new();
    for info in infos {
        let role = info.role.unwrap_or_default();
        let role = role.trim().to_owned();
        let reject = |why: String| {
            Err(InvalidCall::new(format!(
                "Failed to validate update weights request JSON for role '{role}': {why}"
            )))
        };
        if info.weight.is_nan() || info.weight <= 0.0 {
            return reject(format!("Invalid weight '{}': Weights must be positive", info.weight));
        }
        match Scalar::from_f64(info.weight) {
            Ok(weight) if weight.millis() > 0 => weights.insert(Role::from(role), weight.millis()),
            _ => return reject(format!("Invalid weight '{}': it is out of range", info.weight)),
        };
    }
    Ok(weights)
}
