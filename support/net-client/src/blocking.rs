//! The setup of blocking HTTP clients, which are agents of [`ureq`]. For outside services, see the module `services`.
//!
//! All of them name Meseta as their user agent, and return a response with any status as `Ok`.
//!
//! ```
//! use std::time::Duration;
//!
//! use net_client::blocking::{HttpOptions, Timeouts};
//!
//! let agent = HttpOptions::new(Timeouts::Stall(Duration::from_secs(60))).agent();
//! assert_eq!(agent.config().max_redirects(), 0);
//! ```

use std::net::IpAddr;
use std::sync::mpsc::sync_channel;
use std::thread;
use std::time::Duration;

use ureq::config::Config;
use ureq::http::Uri;
use ureq::tls::{Certificate, RootCerts, TlsConfig, TlsConfigBuilder};
use ureq::unversioned::resolver::{DefaultResolver, ResolvedSocketAddrs, Resolver};
use ureq::unversioned::transport::{Connector, DefaultConnector, NextTimeout};
use ureq::{Agent, Error};

use crate::trust::{self, CertificatesError};

/// The time after which a request fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Timeouts {
    /// Limits the whole exchange. For responses of a known, small size.
    Total {
        /// Time to look up the server's name, and time to connect to it.
        connect: Duration,
        /// Time from the start of the request to the end of the response.
        total: Duration,
    },
    /// Limits the lookup, the connection, the wait for the response, and each read. For downloads of any size.
    Stall(Duration),
    /// The connector of [`HttpOptions::agent_with_connector`] enforces its own timeouts.
    OfConnector,
}

/// The settings in which blocking HTTP clients differ.
#[derive(Clone, Debug)]
pub struct HttpOptions {
    /// The time after which a request fails.
    pub timeouts: Timeouts,
    /// Whether connections stay open for later requests.
    pub reuses_connections: bool,
    /// Trusted authorities and the certificate of the client. Absent: Mozilla's list, and no certificate.
    pub tls: Option<TlsConfig>,
}

impl HttpOptions {
    /// Creates options without reuse of connections.
    pub fn new(timeouts: Timeouts) -> Self {
        Self { timeouts, reuses_connections: false, tls: None }
    }

    /// Creates a client that connects to the host of each URL.
    pub fn agent(&self) -> Agent {
        self.agent_with_resolver(SystemResolver)
    }

    /// Creates a client that connects to `host:port` for every URL. The host of a URL is then only the name
    /// that the server's certificate must contain.
    pub fn agent_with_connector_for_address(&self, connector: impl Connector, address: &str) -> Agent {
        Agent::with_parts(self.config(), connector, FixedAddress(address.to_owned()))
    }

    /// Creates a client that connects only to the addresses which a resolver returns.
    pub fn agent_with_resolver(&self, resolver: impl Resolver) -> Agent {
        Agent::with_parts(self.config(), DefaultConnector::default(), resolver)
    }

    /// Creates a client with another transport than TCP, such as a Unix socket.
    pub fn agent_with_connector(&self, connector: impl Connector) -> Agent {
        Agent::with_parts(self.config(), connector, SystemResolver)
    }

    pub(crate) fn config(&self) -> Config {
        let mut config = Agent::config_builder()
            .http_status_as_error(false)
            .user_agent(concat!("meseta/", env!("CARGO_PKG_VERSION")))
            .max_redirects(0)
            .tls_config(self.tls.clone().unwrap_or_else(|| tls_builder().build()))
            .proxy(None);
        if !self.reuses_connections {
            config = config.max_idle_connections(0);
        }
        let config = match self.timeouts {
            Timeouts::Total { connect, total } => config
                .timeout_resolve(Some(connect))
                .timeout_connect(Some(connect))
                .timeout_global(Some(total)),
            Timeouts::Stall(stall) => config
                .timeout_resolve(Some(stall))
                .timeout_connect(Some(stall))
                .timeout_recv_response(Some(stall))
                .timeout_per_read(Some(stall)),
            Timeouts::OfConnector => config,
        };
        config.build()
    }
}

/// Looks up host names like [`DefaultResolver`], but does not panic on a host without free PIDs.
#[derive(Debug)]
pub struct SystemResolver;

impl Resolver for SystemResolver {
    fn resolve(
        &self,
        uri: &Uri,
        config: &Config,
        timeout: NextTimeout,
    ) -> Result<ResolvedSocketAddrs, Error> {
        let limit = timeout.not_zero().filter(|_| needs_lookup(uri));
        let uri = uri.clone();
        let config = config.clone();
        // Without a timeout, the library starts no thread.
        let look_up = move || DefaultResolver::default().resolve(&uri, &config, NextTimeout::default());
        let Some(limit) = limit else { return look_up() };
        let (sender, receiver) = sync_channel(1);
        thread::Builder::new().spawn(move || drop(sender.send(look_up())))?;
        receiver.recv_timeout(*limit).map_err(|_| Error::Timeout(timeout.reason))?
    }
}

/// Reports whether the host of a URL is a name. Parsing an IP address cannot hang, and so needs no thread.
fn needs_lookup(uri: &Uri) -> bool {
    uri.host().is_some_and(|host| host.trim_matches(['[', ']']).parse::<IpAddr>().is_err())
}

/// Resolves every host name to the address of one server.
#[derive(Debug)]
struct FixedAddress(String);

impl Resolver for FixedAddress {
    fn resolve(&self, _: &Uri, config: &Config, timeout: NextTimeout) -> Result<ResolvedSocketAddrs, Error> {
        let address = format!("http://{}/", self.0).parse::<Uri>().map_err(|_| Error::HostNotFound)?;
        SystemResolver.resolve(&address, config, timeout)
    }
}

/// Starts TLS settings. Those of [`TlsConfig::builder`] have no cryptography, so every connection with them would fail.
pub fn tls_builder() -> TlsConfigBuilder {
    TlsConfig::builder().unversioned_rustls_crypto_provider(trust::provider())
}

/// Returns TLS settings with the authorities of this host, for a master with a public certificate.
///
/// # Errors
/// The certificates cannot be read.
pub fn system_tls() -> Result<TlsConfig, CertificatesError> {
    let roots = trust::system_certificates()?.map_or(RootCerts::WebPki, |certificates| {
        RootCerts::from(Vec::from_iter(certificates.iter().map(|der| Certificate::from_der(der).to_owned())))
    });
    Ok(tls_builder().root_certs(roots).build())
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_host_names_need_a_thread_for_their_lookup() {
        for (url, expected) in
            [("http://10.0.0.1:5050", false), ("http://[::1]:5050", false), ("http://m1", true)]
        {
            assert_eq!(super::needs_lookup(&url.parse().unwrap()), expected, "{url}");
        }
    }
}
