//! JSON Web Tokens that one process signs and verifies itself. Source: RFC 7519, with HMAC-SHA256.

use std::collections::BTreeMap;
use std::fmt;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::hmac;

const HEADER: &str = r#"{"alg":"HS256","typ":"JWT"}"#;

/// Key that signs and verifies tokens.
#[derive(Clone)]
pub struct JwtKey(hmac::Key);

impl JwtKey {
    /// Uses a secret, which should have at least 32 random bytes.
    pub fn new(secret: &[u8]) -> Self {
        Self(hmac::Key::new(hmac::HMAC_SHA256, secret))
    }

    /// Returns a token with these claims.
    pub fn sign(&self, claims: &BTreeMap<String, String>) -> String {
        let claims = serde_json::to_vec(claims).expect("a map of texts is valid JSON");
        let content = format!("{}.{}", URL_SAFE_NO_PAD.encode(HEADER), URL_SAFE_NO_PAD.encode(claims));
        let signature = hmac::sign(&self.0, content.as_bytes());
        format!("{content}.{}", URL_SAFE_NO_PAD.encode(signature))
    }

    /// Returns the claims of a token, or `None` if this key has not signed it.
    pub fn verify(&self, token: &str) -> Option<BTreeMap<String, String>> {
        let (content, signature) = token.rsplit_once('.')?;
        let signature = URL_SAFE_NO_PAD.decode(signature).ok()?;
        hmac::verify(&self.0, content.as_bytes(), &signature).ok()?;
        let (_, claims) = content.split_once('.')?;
        serde_json::from_slice(&URL_SAFE_NO_PAD.decode(claims).ok()?).ok()
    }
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
