//! JSON Web Tokens that one process signs and verifies itself. Source: RFC 7519, with HMAC-SHA256.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::{Arc, RwLock};

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use libactor::sync::{read, write};
use ring::hmac;
use serde::{Deserialize, Serialize};

use crate::shares::TEAM_CLAIM;

const HEADER: &str = r#"{"alg":"HS256","typ":"JWT"}"#;

/// Key that signs and verifies tokens. Clones share it, also after it is replaced.
#[derive(Clone)]
pub struct JwtKey(Arc<RwLock<JwtSecrets>>);

struct JwtSecrets {
    current: Vec<u8>,
    retired: Vec<RetiredSecret>,
}

/// A replaced secret. The token of an executor is in its environment, and must stay valid while its container runs.
#[derive(Clone, Serialize, Deserialize)]
pub struct RetiredSecret {
    /// The bytes that have signed the tokens.
    pub secret: Vec<u8>,
    /// IDs of the containers whose tokens stay valid. Absent: all, because they are not known yet.
    pub containers: Option<BTreeSet<String>>,
}

impl JwtKey {
    /// Uses a secret, which should have at least 32 random bytes.
    pub fn new(secret: &[u8]) -> Self {
        Self(Arc::new(RwLock::new(JwtSecrets { current: secret.to_vec(), retired: Vec::new() })))
    }

    /// Signs all further tokens with another secret.
    pub fn replace(&self, current: Vec<u8>, retired: Vec<RetiredSecret>) {
        *write(&self.0) = JwtSecrets { current, retired };
    }

    /// Returns a token with these claims.
    pub fn sign(&self, claims: &BTreeMap<String, String>) -> String {
        let claims = serde_json::to_vec(claims).expect("a map of texts is valid JSON");
        let content = format!("{}.{}", URL_SAFE_NO_PAD.encode(HEADER), URL_SAFE_NO_PAD.encode(claims));
        let signature = hmac::sign(&hmac_key(&read(&self.0).current), content.as_bytes());
        format!("{content}.{}", URL_SAFE_NO_PAD.encode(signature))
    }

    /// Returns the claims of a token, or `None` if this key has not signed it.
    pub fn verify(&self, token: &str) -> Option<BTreeMap<String, String>> {
        let (content, signature) = token.rsplit_once('.')?;
        let signature = URL_SAFE_NO_PAD.decode(signature).ok()?;
        let has_signed =
            |secret: &[u8]| hmac::verify(&hmac_key(secret), content.as_bytes(), &signature).is_ok();
        let claims = || -> Option<BTreeMap<String, String>> {
            serde_json::from_slice(&URL_SAFE_NO_PAD.decode(content.split_once('.')?.1).ok()?).ok()
        };
        let secrets = read(&self.0);
        if has_signed(&secrets.current) {
            return claims();
        }
        let retired = secrets.retired.iter().find(|retired| has_signed(&retired.secret))?;
        let claims = claims()
            .filter(|claims| claims.keys().filter(|name| *name != TEAM_CLAIM).eq(["cid", "eid", "fid"]))?;
        retired.containers.as_ref().is_none_or(|ids| ids.contains(&claims["cid"])).then_some(claims)
    }
}

fn hmac_key(secret: &[u8]) -> hmac::Key {
    hmac::Key::new(hmac::HMAC_SHA256, secret)
}

impl fmt::Debug for JwtKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JwtKey(..)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retired_secret_is_valid_only_for_the_executors_that_have_its_tokens() {
        let key = JwtKey::new(b"old");
        let sign = |names: &[&str], id: &str| {
            key.sign(&names.iter().map(|name| (name.to_string(), id.to_owned())).collect())
        };
        let tokens = [
            sign(&["cid", "eid", "fid", TEAM_CLAIM], "running"),
            sign(&["cid", "eid", "fid"], "later"),
            sign(&["cid", "eid", "fid", "ticket"], "running"),
        ];
        let retired =
            RetiredSecret { secret: b"old".into(), containers: Some(["running".to_owned()].into()) };
        key.clone().replace(b"new".into(), vec![retired]);
        assert_eq!(tokens.map(|token| key.verify(&token).is_some()), [true, false, false]);
    }

    #[test]
    fn only_tokens_of_the_same_key_are_valid() {
        let key = JwtKey::new(b"secret");
        let claims = BTreeMap::from([("cid".to_owned(), "c1".to_owned())]);
        let token = key.sign(&claims);
        assert!(token.starts_with("eyJhbGciOiJIUzI1NiIsInR5cCI6IkpXVCJ9.eyJjaWQiOiJjMSJ9."), "{token}");
        assert_eq!(key.verify(&token), Some(claims));
        assert_eq!(JwtKey::new(b"other").verify(&token), None);
        let (content, signature) = token.rsplit_once('.').unwrap();
        let other = URL_SAFE_NO_PAD.encode(r#"{"cid":"c2"}"#);
        let forged = format!("{}.{other}.{signature}", content.split_once('.').unwrap().0);
        for text in ["", ".", "..", "a.b.c", content, &forged] {
            assert_eq!(key.verify(text), None, "{text}");
        }
    }
}
