//! The name servers in `resolv.conf`.

use std::fs::File;
use std::io::Read;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::Arc;

use tokio::sync::watch;

use crate::limits::{MAX_RESOLV_CONF_BYTES, MAX_RESOLVERS, REPAIR_INTERVAL};

const DNS_PORT: u16 = 53;

/// Returns the servers in a file. As for the C library, a file without any means the local host.
#[expect(clippy::disallowed_methods, reason = "no task can replace these files")]
pub(super) fn read(path: &Path) -> Arc<[SocketAddr]> {
    let mut bytes = Vec::new();
    if let Err(error) =
        File::open(path).and_then(|file| file.take(MAX_RESOLV_CONF_BYTES).read_to_end(&mut bytes))
    {
        tracing::debug!(%error, path = %path.display(), "cannot read the name servers");
    }
    parse(&String::from_utf8_lossy(&bytes))
}

fn parse(text: &str) -> Arc<[SocketAddr]> {
    let server = |line: &str| line.strip_prefix("nameserver")?.split_whitespace().next()?.parse().ok();
    let mut servers: Vec<IpAddr> = text.lines().filter_map(server).take(MAX_RESOLVERS).collect();
    if servers.is_empty() {
        servers.push(Ipv4Addr::LOCALHOST.into());
    }
    servers.into_iter().map(|server| SocketAddr::new(server, DNS_PORT)).collect()
}

/// Follows the servers of the host, which DHCP and VPNs change.
pub(super) fn follow_host() -> watch::Receiver<Arc<[SocketAddr]>> {
    let path = Path::new("/etc/resolv.conf");
    let (sender, receiver) = watch::channel(read(path));
    libactor::task::spawn(async move {
        while sender.send(read(path)).is_ok() {
            tokio::time::sleep(REPAIR_INTERVAL).await;
        }
    });
    receiver
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn servers_on_the_loopback_interface_of_the_host_are_used() {
        let servers = |text| parse(text).iter().map(ToString::to_string).collect::<Vec<_>>();
        let text = "# nameserver 10.0.0.1\nnameserver 127.0.0.53 # stub\nnameserver\t::1\nsearch lan\n";
        assert_eq!(servers(text), ["127.0.0.53:53", "[::1]:53"]);
        assert_eq!(servers(""), ["127.0.0.1:53"]);
    }
}
