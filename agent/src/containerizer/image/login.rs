//! Logins for registries, in the format of Docker's `config.json`.

use std::collections::BTreeMap;
use std::fmt;

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE};
use serde_json::{Value, json};

use super::reference::DOCKER_HUB;

/// User names and passwords by registry. `Debug` hides them.
#[derive(Clone, Default)]
pub struct Logins(BTreeMap<String, (String, String)>);

impl fmt::Debug for Logins {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

impl Logins {
    /// Parses `config.json`, or the older `.dockercfg`.
    ///
    /// # Errors
    /// The document is invalid, or needs a credential helper. The message contains no password.
    pub fn parse(bytes: &[u8]) -> Result<Self, String> {
        let document: Value = serde_json::from_slice(bytes).unwrap_or_default();
        let entries = document
            .get("auths")
            .unwrap_or(&document)
            .as_object()
            .ok_or("expected the JSON of Docker's config.json")?;
        let login = |entry: &Value| {
            let Some(encoded) = entry["auth"].as_str() else {
                return Some((
                    entry["username"].as_str()?.to_owned(),
                    entry["password"].as_str()?.to_owned(),
                ));
            };
            let text = String::from_utf8(STANDARD.decode(encoded).ok()?).ok()?;
            text.split_once(':').map(|(user, password)| (user.to_owned(), password.to_owned()))
        };
        let parse = |(url, entry): (&String, &Value)| match login(entry) {
            Some(login) => Ok((host(url).to_owned(), login)),
            None => Err(format!(
                "'{url}' needs 'auth', or 'username' and 'password'; credential helpers are not supported"
            )),
        };
        entries.iter().map(parse).collect::<Result<_, _>>().map(Self)
    }

    /// Adds the logins of a task, which take precedence.
    pub(crate) fn with(&self, of_task: Option<&[u8]>) -> Result<Self, String> {
        let mut all = self.clone();
        all.0.extend(of_task.map(Self::parse).transpose()?.unwrap_or_default().0);
        Ok(all)
    }

    /// Returns the header `Authorization` for a registry.
    pub(super) fn basic(&self, registry: &str) -> Option<String> {
        let (user, password) = self.0.get(host(registry))?;
        Some(format!("Basic {}", STANDARD.encode(format!("{user}:{password}"))))
    }

    /// Returns the header `X-Registry-Auth` of Docker's API.
    pub(crate) fn for_docker(&self, registry: &str) -> Option<String> {
        let (user, password) = self.0.get(host(registry))?;
        Some(
            URL_SAFE.encode(
                json!({"username": user, "password": password, "serveraddress": registry}).to_string(),
            ),
        )
    }
}

/// Returns the host and port of a registry or URL.
pub(super) fn host(url: &str) -> &str {
    let rest = url.split_once("://").map_or(url, |(_, rest)| rest);
    let host = rest.split('/').next().unwrap_or(rest);
    if DOCKER_HUB.contains(&host) { DOCKER_HUB[0] } else { host }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logins_apply_only_to_their_registry() {
        let logins =
            Logins::parse(br#"{"auths": {"https://index.docker.io/v1/": {"auth": "YTpi"}}}"#).unwrap();
        assert_eq!(logins.basic("https://registry-1.docker.io").unwrap(), "Basic YTpi");
        assert_eq!(logins.basic("docker.io.example.com"), None);
        let of_task = logins.with(Some(br#"{"docker.io": {"username": "c", "password": "d"}}"#)).unwrap();
        assert_eq!(of_task.basic("docker.io").unwrap(), "Basic Yzpk");
        assert!(
            Logins::parse(br#"{"auths": {"a": {}}, "credsStore": "pass"}"#).unwrap_err().contains("helpers")
        );
    }
}
