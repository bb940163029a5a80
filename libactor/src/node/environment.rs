//! Configuration of a node by environment variables, with the names of libprocess.

use std::ffi::OsString;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::Path;
use std::str::FromStr;

use super::{Node, NodeConfig};
use crate::BindError;
use crate::limits::MAX_WORKERS;
#[cfg(feature = "authority")]
use crate::security::Security;

/// An environment variable with an invalid value.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{name}='{value}' is not valid: expected {expected}")]
pub struct EnvironmentError {
    /// Name of the variable.
    pub name: &'static str,
    /// Value that was found.
    pub value: String,
    /// Description of valid values.
    pub expected: &'static str,
}

impl Node {
    /// Starts a node with [`NodeConfig::from_environment`]. Without any variables, other hosts cannot reach it, and its
    /// actors use all processors.
    ///
    /// # Errors
    /// A variable is not valid, or as [`Node::bind`].
    ///
    /// # Panics
    /// Outside of a tokio runtime.
    pub async fn start() -> Result<Self, BindError> {
        Self::bind(NodeConfig::from_environment()?).await
    }
}

impl NodeConfig {
    /// Returns the default configuration with the changes of these environment variables:
    ///
    /// | variable | meaning | default |
    /// |---|---|---|
    /// | `LIBPROCESS_IP`, `LIBPROCESS_PORT` | address to listen on | `127.0.0.1`, a free port |
    /// | `LIBPROCESS_ADVERTISE_IP`, `LIBPROCESS_ADVERTISE_PORT` | address for other nodes | the one above |
    /// | `LIBACTOR_CLUSTER` | directory of [`Security::of_cluster`] | the node trusts everyone who can reach it |
    /// | `LIBPROCESS_NUM_WORKER_THREADS` | threads for actors, besides that of the node | one for each further processor |
    ///
    /// # Errors
    /// A variable is not valid, or the directory cannot be used.
    pub fn from_environment() -> Result<Self, BindError> {
        let config = Self::read(variable, Ipv4Addr::LOCALHOST.into())?;
        match cluster_directory() {
            Some(directory) => config.in_cluster(Path::new(&directory)),
            None => Ok(config),
        }
    }

    #[cfg(feature = "authority")]
    fn in_cluster(self, directory: &Path) -> Result<Self, BindError> {
        let address = self.advertise.unwrap_or(self.listen).ip();
        Ok(Self { security: Security::of_cluster(directory, address)?, ..self })
    }

    #[cfg(not(feature = "authority"))]
    fn in_cluster(self, directory: &Path) -> Result<Self, BindError> {
        let value = directory.display().to_string();
        let expected = "no value, because libactor lacks the feature 'tls'";
        Err(EnvironmentError { name: "LIBACTOR_CLUSTER", value, expected }.into())
    }

    /// Returns the default configuration with only the addresses of [`NodeConfig::from_environment`]. Without `LIBPROCESS_IP`,
    /// the node listens on `default_ip`.
    ///
    /// # Errors
    /// A variable is not valid.
    pub fn with_addresses_from_environment(default_ip: IpAddr) -> Result<Self, EnvironmentError> {
        let Self { listen, advertise, .. } = Self::read(variable, default_ip)?;
        Ok(Self { listen, advertise, ..Self::default() })
    }

    fn read(variable: impl Fn(&str) -> Option<String>, default_ip: IpAddr) -> Result<Self, EnvironmentError> {
        let ip = parse::<IpAddr>(&variable, "LIBPROCESS_IP", "an IP address")?;
        let port = parse(&variable, "LIBPROCESS_PORT", "a port")?;
        let advertised_ip = parse::<IpAddr>(&variable, "LIBPROCESS_ADVERTISE_IP", "an IP address")?;
        let advertised_port = parse(&variable, "LIBPROCESS_ADVERTISE_PORT", "a port")?;
        let name = "LIBPROCESS_NUM_WORKER_THREADS";
        let expected = "a number from 0 to 1024";
        let workers = match parse::<usize>(&variable, name, expected)? {
            Some(workers) if workers > MAX_WORKERS => {
                return Err(EnvironmentError { name, value: workers.to_string(), expected });
            }
            Some(workers) => workers,
            None => std::thread::available_parallelism().map_or(0, |count| count.get() - 1).min(MAX_WORKERS),
        };
        let listen = SocketAddr::new(ip.unwrap_or(default_ip), port.unwrap_or(0));
        let is_advertised = advertised_ip.is_some() || advertised_port.is_some();
        let advertise = is_advertised.then(|| {
            SocketAddr::new(advertised_ip.unwrap_or(listen.ip()), advertised_port.unwrap_or(listen.port()))
        });
        Ok(Self { listen, advertise, workers, ..Self::default() })
    }
}

fn variable(name: &str) -> Option<String> {
    std::env::var_os(name).map(|value| value.to_string_lossy().into_owned())
}

/// Returns the directory in `LIBACTOR_CLUSTER`.
pub(super) fn cluster_directory() -> Option<OsString> {
    std::env::var_os("LIBACTOR_CLUSTER").filter(|value| !value.is_empty())
}

/// Returns the value of a variable, or `None` if it is missing or empty.
fn parse<T: FromStr>(
    variable: impl Fn(&str) -> Option<String>,
    name: &'static str,
    expected: &'static str,
) -> Result<Option<T>, EnvironmentError> {
    let Some(value) = variable(name).filter(|value| !value.is_empty()) else { return Ok(None) };
    match value.parse() {
        Ok(parsed) => Ok(Some(parsed)),
        Err(_) => Err(EnvironmentError { name, value, expected }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(variables: &[(&str, &str)]) -> Result<NodeConfig, EnvironmentError> {
        let find = |name: &str| variables.iter().find(|(known, _)| *known == name);
        NodeConfig::read(|name| find(name).map(|(_, value)| (*value).to_owned()), Ipv4Addr::LOCALHOST.into())
    }

    #[test]
    fn variables_set_addresses_and_threads() {
        let config = read(&[]).unwrap();
        assert_eq!((config.listen.to_string().as_str(), config.advertise), ("127.0.0.1:0", None));
        let config = read(&[
            ("LIBPROCESS_IP", "::"),
            ("LIBPROCESS_PORT", "5050"),
            ("LIBPROCESS_ADVERTISE_IP", "10.0.0.1"),
            ("LIBPROCESS_NUM_WORKER_THREADS", "3"),
        ])
        .unwrap();
        assert_eq!(config.listen.to_string(), "[::]:5050");
        assert_eq!((config.advertise, config.workers), (Some("10.0.0.1:5050".parse().unwrap()), 3));
        let config = read(&[("LIBPROCESS_ADVERTISE_PORT", "31000")]).unwrap();
        assert_eq!(config.advertise, Some("127.0.0.1:31000".parse().unwrap()));
    }

    #[test]
    fn invalid_variables_are_errors() {
        for (name, value) in [
            ("LIBPROCESS_IP", "localhost"),
            ("LIBPROCESS_PORT", "65536"),
            ("LIBPROCESS_ADVERTISE_IP", "10.0.0"),
            ("LIBPROCESS_ADVERTISE_PORT", "-1"),
            ("LIBPROCESS_NUM_WORKER_THREADS", "1025"),
        ] {
            let error = read(&[(name, value)]).unwrap_err();
            assert_eq!((error.name, error.value.as_str()), (name, value));
        }
        assert_eq!(
            read(&[("LIBPROCESS_PORT", "http")]).unwrap_err().to_string(),
            "LIBPROCESS_PORT='http' is not valid: expected a port"
        );
    }
}
