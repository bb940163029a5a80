//! Logins for registries, in the format of Docker's `config.json`.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::env;
use std::fmt;
use std::io;
use std::process::Command;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::reference::DOCKER_HUB;
use crate::host::extension::{Plugin, RunningPlugin};
use crate::host::files;

/// Time within which a credential helper must exit. It may have to ask a remote service.
const HELPER_TIMEOUT: Duration = Duration::from_secs(30);
/// Name under which helpers store the login for Docker Hub. Source: Docker.
const DOCKER_HUB_SERVER: &str = "https://index.docker.io/v1/";
/// Output of a helper that has no login for a registry. Source: Docker.
const NO_LOGIN: &str = "credentials not found";

/// Logins by registry. `Debug` hides them.
#[derive(Clone, Default)]
pub struct Logins(BTreeMap<String, RegistryLogin>);

#[derive(Clone)]
enum RegistryLogin {
    /// User name and password.
    Password(String, String),
    /// Path of a credential helper.
    Helper(String),
    /// An entry of a task that has no password. It fails only the pulls from its own registry.
    Incomplete,
}

/// An error in Docker's `config.json`. The message contains no password.
#[derive(Debug, thiserror::Error)]
pub enum LoginsError {
    #[error("'credHelpers' must be an object with the name of a helper for each registry")]
    Helpers,
    #[error("'{url}' needs 'auth', or 'username' and 'password'")]
    NoPassword { url: String },
    #[error("expected the JSON of Docker's config.json")]
    Syntax,
    #[error("{name} is not the name of a credential helper")]
    HelperName { name: String },
    #[error("cannot find {program} in PATH; install it, or remove its entry")]
    MissingHelper { program: String },
}

impl fmt::Debug for Logins {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

impl Logins {
    /// Parses the agent's own `config.json`, or the older `.dockercfg`.
    ///
    /// # Errors
    /// The document is invalid, or names a credential helper that is not in `PATH`. The message contains no password.
    pub fn parse(bytes: &[u8]) -> Result<Self, LoginsError> {
        Self::parse_with_path(bytes, &env::var("PATH").unwrap_or_default())
    }

    fn parse_with_path(bytes: &[u8], path: &str) -> Result<Self, LoginsError> {
        let mut document: Value = serde_json::from_slice(bytes).unwrap_or_default();
        let mut take = |key: &str| document.as_object_mut()?.remove(key).filter(|value| value != "");
        let store = take("credsStore");
        let helpers = take("credHelpers").unwrap_or_default();
        let mut logins = BTreeMap::new();
        if !helpers.is_null() && !helpers.is_object() {
            return Err(LoginsError::Helpers);
        }
        for (url, name) in helpers.as_object().into_iter().flatten() {
            logins.insert(host(url).to_owned(), find_helper(name, path)?);
        }
        if !helpers.is_null() && document.get("auths").is_none() {
            return Ok(Self(logins));
        }
        // The store serves only the listed registries: frameworks choose the others, and some helpers return their
        // login for any host.
        for (url, entry) in entries(&document)? {
            let Entry::Vacant(vacant) = logins.entry(host(url).to_owned()) else { continue };
            vacant.insert(match (password(entry), &store) {
                (Some(login), _) => login,
                (None, Some(name)) => find_helper(name, path)?,
                (None, None) => return Err(LoginsError::NoPassword { url: url.to_string() }),
            });
        }
        Ok(Self(logins))
    }

    /// Adds the logins of a task, which take precedence. A task cannot name helpers, because they run as the agent.
    pub(crate) fn with(&self, of_task: Option<&[u8]>) -> Result<Self, LoginsError> {
        let mut all = self.clone();
        let Some(bytes) = of_task else { return Ok(all) };
        let document: Value = serde_json::from_slice(bytes).unwrap_or_default();
        for (url, entry) in entries(&document)? {
            let is_in_helper = document.get("auths").is_some() && entry.get("auth").is_none();
            let login = password(entry).or(is_in_helper.then_some(RegistryLogin::Incomplete));
            all.0.insert(
                host(url).to_owned(),
                login.ok_or_else(|| LoginsError::NoPassword { url: url.clone() })?,
            );
        }
        Ok(all)
    }

    /// Returns the user name and password for a registry. May block.
    fn find(&self, registry: &str) -> io::Result<Option<(String, String)>> {
        match self.0.get(host(registry)) {
            None => Ok(None),
            Some(RegistryLogin::Password(user, password)) => Ok(Some((user.clone(), password.clone()))),
            Some(RegistryLogin::Incomplete) => Err(io::Error::other(format!(
                "the login has no password for {}, because Docker keeps it in a credential helper, which only agents can \
                 have; give its entry a 'username' and a 'password'",
                host(registry)
            ))),
            Some(RegistryLogin::Helper(path)) => ask_helper(path, host(registry))
                .map_err(|error| io::Error::other(format!("the credential helper {path} failed: {error}"))),
        }
    }

    /// Returns the header `Authorization` for a registry. May block.
    pub(super) fn basic(&self, registry: &str) -> io::Result<Option<String>> {
        let header = |(user, password)| format!("Basic {}", STANDARD.encode(format!("{user}:{password}")));
        Ok(self.find(registry)?.map(header))
    }

    /// Returns the header `X-Registry-Auth` of Docker's API. May block.
    pub(crate) fn for_docker(&self, registry: &str) -> io::Result<Option<String>> {
        let Some((username, password)) = self.find(registry)? else { return Ok(None) };
        let login = serde_json::to_vec(&RegistryAuth { username, password, serveraddress: registry })?;
        Ok(Some(URL_SAFE.encode(login)))
    }
}

/// Returns one entry for each registry. A key that is only the registry's address precedes those with a path, such as
/// the tokens that `docker login` stores beside the password for Docker Hub.
fn entries(document: &Value) -> Result<Vec<(&String, &Value)>, LoginsError> {
    let all = document.get("auths").unwrap_or(document).as_object().ok_or(LoginsError::Syntax)?;
    let mut entries = Vec::from_iter(all);
    entries.retain(|(url, _)| url.strip_prefix(DOCKER_HUB_SERVER).is_none_or(str::is_empty));
    entries.sort_by_key(|&(url, entry)| {
        (host(url), password(entry).is_none(), url != DOCKER_HUB_SERVER, url.matches('/').count())
    });
    entries.dedup_by(|(one, _), (other, _)| host(one) == host(other));
    Ok(entries)
}

/// The login for one registry in Docker's `config.json`.
#[derive(Deserialize)]
struct AuthEntry {
    /// `USER:PASSWORD` in base64.
    auth: Option<String>,
    username: Option<String>,
    password: Option<String>,
}

/// The content of the header `X-Registry-Auth`.
#[derive(Serialize)]
struct RegistryAuth<'a> {
    username: String,
    password: String,
    serveraddress: &'a str,
}

/// The output of a credential helper.
#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct HelperOutput {
    username: Option<String>,
    secret: Option<String>,
}

fn password(entry: &Value) -> Option<RegistryLogin> {
    let entry = AuthEntry::deserialize(entry).ok()?;
    let Some(encoded) = entry.auth else {
        return Some(RegistryLogin::Password(entry.username?, entry.password?));
    };
    let text = String::from_utf8(STANDARD.decode(encoded).ok()?).ok()?;
    text.split_once(':').map(|(user, password)| RegistryLogin::Password(user.into(), password.into()))
}

/// Searches the directories of `path` for the helper with this name.
fn find_helper(name: &Value, path: &str) -> Result<RegistryLogin, LoginsError> {
    let plain = name.as_str().filter(|name| files::is_plain_name(name));
    let program =
        format!("docker-credential-{}", plain.ok_or(LoginsError::HelperName { name: name.to_string() })?);
    let found = path
        .split(':')
        .map(|directory| format!("{directory}/{program}"))
        .find(|path| Plugin::find(path).is_ok());
    found.map(RegistryLogin::Helper).ok_or(LoginsError::MissingHelper { program: program.to_string() })
}

/// Requests a login from a helper. Source: the protocol of Docker's credential helpers.
fn ask_helper(path: &str, host: &str) -> io::Result<Option<(String, String)>> {
    // Helpers need variables such as HOME and AWS_PROFILE. Those of the agent itself may contain its join token.
    let is_own = |name: &str| name.starts_with("MESOS_") || name.starts_with("MESETA_");
    let mut command = Command::new(path);
    command.arg("get").env_clear().envs(env::vars_os().filter(|(name, _)| !is_own(&name.to_string_lossy())));
    let server = if host == DOCKER_HUB[0] { DOCKER_HUB_SERVER } else { host };
    let output = match RunningPlugin::start(command, server)?.finish(HELPER_TIMEOUT) {
        Err(error) if error.to_string().contains(NO_LOGIN) => return Ok(None),
        output => output?,
    };
    // The error of a decoder could quote the secret.
    let HelperOutput { username, secret } = HelperOutput::deserialize(output).unwrap_or_default();
    match (username.as_deref(), secret.as_deref()) {
        (Some("<token>"), _) => {
            Err(io::Error::other("identity tokens are not supported; log in with a password"))
        }
        (_, Some("")) => Ok(None),
        (Some(user), Some(secret)) => Ok(Some((user.to_owned(), secret.to_owned()))),
        _ => Err(io::Error::other("its output lacks 'Username' or 'Secret'")),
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

    fn basic(logins: &Logins, registry: &str) -> Option<String> {
        logins.basic(registry).unwrap()
    }

    #[test]
    fn logins_apply_only_to_their_registry() {
        let logins =
            Logins::parse(br#"{"auths": {"https://index.docker.io/v1/": {"auth": "YTpi"}}}"#).unwrap();
        assert_eq!(basic(&logins, "https://registry-1.docker.io").unwrap(), "Basic YTpi");
        assert_eq!(basic(&logins, "docker.io.example.com"), None);
        let of_task = logins.with(Some(br#"{"docker.io": {"username": "c", "password": "d"}}"#)).unwrap();
        assert_eq!(basic(&of_task, "docker.io").unwrap(), "Basic Yzpk");
    }

    #[test]
    fn tokens_of_docker_login_are_no_passwords() {
        let file = br#"{"auths": {"https://index.docker.io/v1/": {"auth": "YTpi"},
            "https://index.docker.io/v1/access-token": {"auth": "Yzpk"},
            "https://index.docker.io/v1/refresh-token": {"auth": "Yzpk"},
            "https://own/v2/other": {"auth": "Yzpk"}, "own": {"auth": "YTpi"}}}"#;
        for logins in [Logins::parse(file), Logins::default().with(Some(file))].map(Result::unwrap) {
            assert_eq!(
                [basic(&logins, "docker.io").unwrap(), basic(&logins, "own").unwrap()],
                ["Basic YTpi"; 2]
            );
        }
    }

    #[test]
    fn only_the_agent_has_credential_helpers() {
        let directory = tempfile::tempdir().unwrap();
        // Another process writes the program: one that this process forks meanwhile would keep it open, and so busy.
        let script = r#"#!/bin/sh
            case "$1 $(cat)" in
                "get https://index.docker.io/v1/") echo '{"Username": "a", "Secret": "b"}' ;;
                "get azure") echo '{"Username": "<token>", "Secret": "b"}' ;;
                "get broken") echo expired; exit 1 ;;
                *) echo credentials not found in native keychain; exit 1 ;;
            esac"#;
        let write = r#"printf %s "$0" >docker-credential-test; chmod +x docker-credential-test"#;
        assert!(
            Command::new("sh")
                .args(["-c", write, script])
                .current_dir(&directory)
                .status()
                .unwrap()
                .success()
        );
        let parse = |text: &str| Logins::parse_with_path(text.as_bytes(), directory.path().to_str().unwrap());

        let with_store = r#"{"auths": {"docker.io": {}, "own": {"auth": "Yzpk"}, "public": {}, "azure": {}, "broken": {}},
            "credsStore": "test"}"#;
        let logins = parse(with_store).unwrap();
        assert_eq!(basic(&logins, "docker.io").unwrap(), "Basic YTpi");
        assert_eq!(basic(&logins, "own").unwrap(), "Basic Yzpk");
        assert_eq!(basic(&logins, "public"), None);
        for (registry, reason) in [("azure", "identity tokens"), ("broken", "expired")] {
            assert!(logins.basic(registry).unwrap_err().to_string().contains(reason), "{registry}");
        }
        let logins = parse(r#"{"credHelpers": {"docker.io": "test"}}"#).unwrap();
        assert_eq!(basic(&logins, "docker.io").unwrap(), "Basic YTpi");
        assert_eq!(basic(&logins, "broken"), None);
        let logins = parse(r#"{"auths": {"azure": {}}, "credsStore": "test"}"#).unwrap();
        assert_eq!(basic(&logins, "docker.io"), None, "a store is not asked about other registries");

        let of_task = logins.with(Some(with_store.as_bytes())).unwrap();
        assert!(of_task.basic("docker.io").unwrap_err().to_string().contains("only agents"));
        assert!(logins.with(Some(br#"{"username": "a", "password": "b"}"#)).is_err());
        assert_eq!(basic(&of_task, "own").unwrap(), "Basic Yzpk");
        assert!(
            parse(r#"{"credHelpers": {"a": "other"}}"#)
                .unwrap_err()
                .to_string()
                .contains("cannot find docker-credential-other")
        );
        assert!(
            parse(r#"{"credHelpers": {"a": "../sh"}}"#).unwrap_err().to_string().contains("not the name")
        );
        assert!(parse(r#"{"credHelpers": "test"}"#).unwrap_err().to_string().contains("must be an object"));
    }
}
