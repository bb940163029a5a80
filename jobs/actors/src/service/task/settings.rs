//! The settings of a task, which it reads from its environment.

use std::io;
use std::net::IpAddr;
use std::str::FromStr;

use api::jobs::JobId;

use crate::service::limits::KEY_LIFETIME;

// Each of the `ServiceSettings` has its own variable, so that the difference between two versions is readable.
const BUILD_VARIABLE: &str = "MESETA_ACTORS_BUILD";
const FINGERPRINT_VARIABLE: &str = "MESETA_ACTORS_VARIABLES_HASH";
const THREADS_VARIABLE: &str = "MESETA_ACTORS_THREADS";
const MEMORY_VARIABLE: &str = "MESETA_ACTORS_MEMORY_BYTES";
const IDLE_VARIABLE: &str = "MESETA_ACTORS_IDLE_AFTER_MS";
const KEY_LIFETIME_VARIABLE: &str = "MESETA_ACTORS_KEY_LIFETIME_MS";
const HOSTS_VARIABLE: &str = "MESETA_ACTORS_HOSTS";
/// The variable with the address of PostgreSQL.
pub(crate) const POSTGRES_VARIABLE: &str = "MESETA_ACTORS_POSTGRES";
/// The variable with the token that HTTP clients must send.
pub(crate) const HTTP_TOKEN_VARIABLE: &str = "MESETA_ACTORS_HTTP_TOKEN";
/// The name of the job's second port, which exists only if the service accepts HTTP requests.
pub(crate) const HTTP_PORT_NAME: &str = "http";

/// The choices of a deployment. The same program writes and reads them.
#[derive(Clone, Debug)]
pub(crate) struct ServiceSettings {
    /// Identifies the program.
    pub(crate) build: String,
    /// The hash of the job's own variables, which can change how the program reads its state.
    pub(crate) variables_hash: u64,
    /// Number of threads for actors.
    pub(crate) threads: usize,
    pub(crate) memory_bytes: usize,
    pub(crate) idle_after_ms: u64,
    pub(crate) key_lifetime_ms: u64,
    /// The names under which the ingress publishes the service.
    pub(crate) hosts: Vec<String>,
}

impl ServiceSettings {
    pub(crate) fn into_variables(self) -> impl Iterator<Item = (String, String)> {
        let variables = [
            (BUILD_VARIABLE, self.build),
            (FINGERPRINT_VARIABLE, self.variables_hash.to_string()),
            (THREADS_VARIABLE, self.threads.to_string()),
            (MEMORY_VARIABLE, self.memory_bytes.to_string()),
            (IDLE_VARIABLE, self.idle_after_ms.to_string()),
            (KEY_LIFETIME_VARIABLE, self.key_lifetime_ms.to_string()),
            (HOSTS_VARIABLE, self.hosts.join(",")),
        ];
        variables
            .into_iter()
            .filter(|(_, value)| !value.is_empty())
            .map(|(name, value)| (name.to_owned(), value))
    }
}

pub(crate) struct TaskEnvironment {
    pub(crate) settings: ServiceSettings,
    pub(crate) job: JobId,
    pub(crate) task_id: String,
    pub(crate) index: u32,
    pub(crate) host: String,
    pub(crate) ip: IpAddr,
    pub(crate) port: u16,
    pub(crate) http_port: Option<u16>,
    pub(crate) http_token: Option<String>,
    pub(crate) postgres: Option<String>,
    /// Whether the cluster runs inside a test. The clusters of other tests allocate the same ports.
    pub(crate) is_in_test: bool,
}

impl TaskEnvironment {
    pub(crate) fn read(variable: impl Fn(&str) -> Option<String>) -> io::Result<Self> {
        fn parse<T: FromStr>(name: &str, value: Option<String>) -> io::Result<T> {
            let invalid = || io::Error::other(format!("its variable {name} is missing or not valid"));
            value.and_then(|value| value.parse().ok()).ok_or_else(invalid)
        }
        let text = |name| parse::<String>(name, variable(name));
        let number_or =
            |name, default: u64| variable(name).map_or(Ok(default), |value| parse(name, Some(value)));
        let http_token = variable(HTTP_TOKEN_VARIABLE).map(|token| token.trim().to_owned());
        if http_token.as_ref().is_some_and(String::is_empty) {
            return Err(io::Error::other("the secret with the token for HTTP is empty"));
        }
        let settings = ServiceSettings {
            build: text(BUILD_VARIABLE)?,
            variables_hash: number_or(FINGERPRINT_VARIABLE, 0)?,
            threads: parse(THREADS_VARIABLE, variable(THREADS_VARIABLE))?,
            memory_bytes: parse(MEMORY_VARIABLE, variable(MEMORY_VARIABLE))?,
            idle_after_ms: parse(IDLE_VARIABLE, variable(IDLE_VARIABLE))?,
            key_lifetime_ms: number_or(KEY_LIFETIME_VARIABLE, KEY_LIFETIME.as_millis() as u64)?,
            hosts: variable(HOSTS_VARIABLE)
                .unwrap_or_default()
                .split_terminator(',')
                .map(str::to_owned)
                .collect(),
        };
        Ok(Self {
            settings,
            job: text("MESETA_JOB")?.as_str().into(),
            task_id: text("MESOS_TASK_ID")?,
            index: parse("MESETA_INDEX", variable("MESETA_INDEX"))?,
            host: text("HOST")?,
            ip: parse("MESETA_HOST_IP", variable("MESETA_HOST_IP"))?,
            port: parse("PORT0", variable("PORT0"))?,
            http_port: variable("PORT1").map(|port| parse("PORT1", Some(port))).transpose()?,
            http_token,
            postgres: variable(POSTGRES_VARIABLE),
            is_in_test: false,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The jobs of releases up to 0.3.0 lack these variables.
    #[test]
    fn lifetime_of_keys_and_hash_of_variables_have_defaults() {
        let variable = |name: &str| match name {
            FINGERPRINT_VARIABLE | KEY_LIFETIME_VARIABLE => None,
            "MESETA_HOST_IP" => Some("10.0.0.1".to_owned()),
            _ => Some("1".to_owned()),
        };
        let settings = TaskEnvironment::read(variable).unwrap().settings;
        assert_eq!(settings.key_lifetime_ms, 600_000);
        assert_eq!(settings.variables_hash, 0);
    }
}
