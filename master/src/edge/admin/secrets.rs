//! Secrets for tasks. Only administrators may use these endpoints. Not in Mesos.
//!
//! | path | content |
//! |---|---|
//! | `GET /secrets` | names, principals and versions. No endpoint returns values. |
//! | `POST /secrets/set` | stores a secret. Body: `{"name": "db", "value": "...", "principals": ["alice"]}`. `value_base64` replaces `value` for bytes that are no text. Without `principals`, those of the previous value stay. |
//! | `POST /secrets/remove` | removes a secret. Body: `{"name": "db"}` |

use std::collections::BTreeSet;
use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use libactor::http::{HttpRequest, HttpResponse};
use protocol::UnixTime;
use serde::Deserialize;
use serde_json::{Value, json};

use super::Api;
use super::administration::{self, valid_name};
use super::masters::parse_body;
use registry::{AccessChange, Secrets};

/// Maximum length of a value, in bytes. Not in Mesos: Linux allows 128 KiB for a variable.
const MAX_VALUE_BYTES: usize = 64 << 10;
/// Maximum size of a request body, in bytes: enough for a value of which each character is escaped.
const MAX_BODY_BYTES: usize = 512 << 10;
/// Maximum number of principals of a secret. Not in Mesos.
const MAX_PRINCIPALS: usize = 100;

/// Changes with their paths and help texts.
pub(super) const CHANGES: [(&str, SecretEndpoint, &str); 2] = [
    ("/secrets/set", SecretEndpoint::Set, "stores a secret. Body: name, value or value_base64, principals"),
    ("/secrets/remove", SecretEndpoint::Remove, "removes a secret. Body: name"),
];

#[derive(Clone, Copy, Debug)]
pub(super) enum SecretEndpoint {
    Set,
    Remove,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct SetSecret {
    name: String,
    value: Option<String>,
    value_base64: Option<String>,
    principals: Option<BTreeSet<String>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RemoveSecret {
    name: String,
}

/// Handles `GET /secrets`.
pub(super) async fn list(api: Arc<Api>, request: HttpRequest) -> HttpResponse {
    administration::list(api, request, |state| secrets_json(&state.secrets)).await
}

/// Handles one of [`CHANGES`].
pub(super) async fn change(api: Arc<Api>, request: HttpRequest, change: SecretEndpoint) -> HttpResponse {
    let plan = |body: &[u8]| match change {
        SecretEndpoint::Set => set(&api, parse_body(body)?),
        SecretEndpoint::Remove => {
            let RemoveSecret { name } = parse_body(body)?;
            let response = json!({ "name": name });
            Ok((AccessChange::RemoveSecret { name }, response))
        }
    };
    administration::change(&api, request, MAX_BODY_BYTES, plan).await
}

/// Validates and encrypts a secret. Returns the change of the registry, and the response to the client. Errors must not contain the
/// value.
fn set(api: &Api, body: SetSecret) -> Result<(AccessChange, Value), String> {
    let SetSecret { name, value, value_base64, principals } = body;
    let name = valid_name("name", name)?;
    let value = match (value, value_base64) {
        (Some(text), None) => text.into_bytes(),
        // The error of the decoder quotes a character of the value.
        (None, Some(encoded)) => {
            BASE64_STANDARD.decode(encoded).map_err(|_| "'value_base64' must be base64 with padding")?
        }
        _ => return Err("the body needs exactly one of 'value' and 'value_base64'".to_owned()),
    };
    if value.len() > MAX_VALUE_BYTES {
        return Err(format!("'value' must have at most {MAX_VALUE_BYTES} bytes"));
    }
    if principals.as_ref().is_some_and(|principals| principals.len() > MAX_PRINCIPALS) {
        return Err(format!("'principals' must have at most {MAX_PRINCIPALS} names"));
    }
    let valid = |names: BTreeSet<String>| {
        names.into_iter().map(|name| valid_name("principals", name)).collect::<Result<_, _>>()
    };
    let principals = principals.map(valid).transpose()?;
    let value = api.secrets.seal(&name, &value)?;
    let at = UnixTime(api.node.clock().now().as_nanos());
    let response = json!({ "name": name });
    Ok((AccessChange::SetSecret { name, value, principals, at }, response))
}

/// Describes secrets without their values. Times are seconds since 1970.
fn secrets_json(secrets: &Secrets) -> Value {
    let secrets = secrets.0.iter().map(|(name, secret)| {
        json!({
            "name": name,
            "principals": secret.principals,
            "version": secret.version,
            "changed": secret.changed.as_secs_f64(),
        })
    });
    json!({ "secrets": secrets.collect::<Vec<_>>() })
}
