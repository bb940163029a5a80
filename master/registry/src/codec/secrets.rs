//! Encoding of secrets, which are encrypted already.

use std::collections::BTreeSet;

use bytes::Bytes;
use protocol::UnixTime;
use protocol::wire::registry as stored;

use crate::{AccessChange, SealedValue, Secret, Secrets};

pub(super) fn set_to_stored(
    name: &str,
    value: &SealedValue,
    principals: Option<&BTreeSet<String>>,
    at: UnixTime,
) -> stored::SetSecret {
    stored::SetSecret {
        name: name.to_owned(),
        value: Bytes::copy_from_slice(&value.0),
        principals: principals.map(|names| stored::Principals { names: names.iter().cloned().collect() }),
        at: at.0,
    }
}

pub(super) fn set(stored: stored::SetSecret) -> AccessChange {
    AccessChange::SetSecret {
        name: stored.name,
        value: SealedValue(stored.value.into()),
        principals: stored.principals.map(|principals| principals.names.into_iter().collect()),
        at: UnixTime(stored.at),
    }
}

pub(super) fn secrets_to_stored(secrets: &Secrets) -> Vec<stored::Secret> {
    let secret = |(name, secret): (&String, &Secret)| stored::Secret {
        name: name.clone(),
        value: Bytes::copy_from_slice(&secret.value.0),
        principals: secret.principals.iter().cloned().collect(),
        version: secret.version,
        changed: secret.changed.0,
    };
    secrets.0.iter().map(secret).collect()
}

pub(super) fn secrets(stored: Vec<stored::Secret>) -> Secrets {
    let secret = |stored: stored::Secret| {
        let secret = Secret {
            value: SealedValue(stored.value.into()),
            principals: stored.principals.into_iter().collect(),
            version: stored.version,
            changed: UnixTime(stored.changed),
        };
        (stored.name, secret)
    };
    Secrets(stored.into_iter().map(secret).collect())
}
