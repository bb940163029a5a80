//! The addresses that the webhooks of members may reach.
//!
//! A request comes from the master's process, which counts as an administrator at every daemon of its host. The check
//! applies to the very addresses to which the client connects, so no name, notation or change in DNS avoids it.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr};
use std::str::FromStr;

use ipnet::IpNet;
use net_client::blocking::SystemResolver;
use ureq::config::Config;
use ureq::http::Uri;
use ureq::unversioned::resolver::{ResolvedSocketAddrs, Resolver};
use ureq::unversioned::transport::NextTimeout;

/// Addresses of the host itself, and of the services from which clouds hand out their credentials.
const HOST_NETWORKS: &str =
    "0.0.0.0/8 127.0.0.0/8 169.254.0.0/16 100.100.100.200/32 168.63.129.16/32 ::/127 fe80::/10 fd00:ec2::/32";
/// Further addresses that are not in the internet, or that contain an IPv4 address. Source: IANA.
const PRIVATE_NETWORKS: &str = "10.0.0.0/8 100.64.0.0/10 172.16.0.0/12 192.0.0.0/24 192.168.0.0/16 198.18.0.0/15 \
                                224.0.0.0/3 ::/3 4000::/2 8000::/1 2001::/32 2002::/16";

/// An exception to the rule that webhooks reach only public addresses.
#[derive(Clone, Copy, Debug)]
pub enum AllowedTarget {
    /// All ports in a network, except those of the master's own host.
    Network(IpNet),
    /// One port of any host.
    Port(SocketAddr),
}

impl FromStr for AllowedTarget {
    type Err = ipnet::AddrParseError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        text.parse().map(Self::Port).or_else(|_| text.parse().map(Self::Network))
    }
}

fn is_in(networks: &str, ip: IpAddr) -> bool {
    networks.split(' ').any(|text| text.parse::<IpNet>().expect("the constant must be valid").contains(&ip))
}

pub(super) fn is_allowed(exceptions: &[AllowedTarget], address: SocketAddr) -> bool {
    let ip = address.ip().to_canonical();
    let is_remote = !is_in(HOST_NETWORKS, ip) && libactor::security::is_remote(ip);
    let applies = |exception: &AllowedTarget| match exception {
        AllowedTarget::Network(network) => is_remote && network.contains(&ip),
        AllowedTarget::Port(port) => *port == SocketAddr::new(ip, address.port()),
    };
    (is_remote && !is_in(PRIVATE_NETWORKS, ip)) || exceptions.iter().any(applies)
}

/// Resolves a name to those of its addresses that are allowed.
#[derive(Debug)]
pub(super) struct GuardedResolver(pub(super) Vec<AllowedTarget>);

impl Resolver for GuardedResolver {
    fn resolve(
        &self,
        uri: &Uri,
        config: &Config,
        timeout: NextTimeout,
    ) -> Result<ResolvedSocketAddrs, ureq::Error> {
        let resolved = SystemResolver.resolve(uri, config, timeout)?;
        let mut allowed = self.empty();
        for address in resolved.iter().filter(|address| is_allowed(&self.0, **address)) {
            allowed.push(*address);
        }
        if allowed.is_empty() {
            let problem =
                "the address is private; an administrator can add it to the masters' --webhook_allow";
            return Err(io::Error::new(ErrorKind::PermissionDenied, problem).into());
        }
        Ok(allowed)
    }
}
