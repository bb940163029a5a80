//! The servers of this host to which a client may connect without TLS.
//!
//! Such a server proves no identity, and any user or task can listen on a free port. The kernel knows the owner of each
//! socket, so a client connects only to servers of root, of system accounts and of its own user.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, ToSocketAddrs};
use std::os::unix::fs::MetadataExt;
use std::sync::LazyLock;

use libactor::security::{is_local, is_remote, user_of_listener};
use net_client::blocking::SystemResolver;
use protocol::job_access::OPEN_CLUSTER_VARIABLE;
use ureq::Error;
use ureq::config::Config;
use ureq::http::Uri;
use ureq::unversioned::resolver::{ResolvedSocketAddrs, Resolver};
use ureq::unversioned::transport::NextTimeout;

use crate::ConnectionError;

/// Environment variable that turns the check off with the value `1`. It serves a cluster without logins that another
/// person runs, and ports that the kernel forwards without a socket.
pub(crate) const TRUST_VARIABLE: &str = "MESETA_TRUST_LOCAL_PORTS";
/// Lowest ID of a person. Source: `UID_MIN` of login.defs.
pub(crate) const FIRST_PERSONAL_UID: u32 = 1000;
/// The ID that Linux reports for users who do not exist in the reader's user namespace.
const OVERFLOW_UID: u32 = 65_534;
/// The fields of `/proc/self/uid_map` outside of user namespaces.
const IDENTITY_MAP: [&str; 3] = ["0", "0", "4294967295"];
/// The error of a connection to a free port: `ECONNREFUSED` of Linux, where alone this check applies.
const CONNECTION_REFUSED: i32 = 111;

/// Whether the kernel reports the owners of sockets. Without that ability, it answers as if nobody listened.
static REPORTS_OWNERS: LazyLock<bool> = LazyLock::new(|| {
    let own = TcpListener::bind((Ipv4Addr::LOCALHOST, 0));
    match own.and_then(|own| Ok(user_of_listener(own.local_addr()?))) {
        Ok(user) => user.is_some(),
        // Another user may have taken all ports in order to switch the check off.
        Err(_) => cfg!(target_os = "linux"),
    }
});

/// Returns the user of this process, or `None` on systems without `/proc`.
pub(crate) fn own_user() -> Option<u32> {
    // The directory of a process belongs to its effective user.
    Some(fs::metadata("/proc/self").ok()?.uid())
}

/// Reports whether a client may take a server of this user for a master or an agent.
pub(crate) fn is_trusted(user: u32) -> bool {
    let is_caller_of_sudo = std::env::var("SUDO_UID").is_ok_and(|caller| caller == user.to_string());
    user < FIRST_PERSONAL_UID || own_user() == Some(user) || is_caller_of_sudo || trusts_all()
}

fn trusts_all() -> bool {
    std::env::var_os(TRUST_VARIABLE).is_some_and(|value| value == "1")
}

pub(crate) fn trusts_open_cluster() -> bool {
    std::env::var_os(OPEN_CLUSTER_VARIABLE).is_some_and(|value| value == "1")
}

/// Reports whether a name stands only for addresses of this host, so that [`TrustedListeners`] has checked its server.
pub(crate) fn is_checked(address: &str) -> bool {
    address
        .to_socket_addrs()
        .is_ok_and(|mut all| all.all(|one| is_local(one.ip()) || user_of_listener(one).is_some()))
}

/// Reports whether a user's ID is meaningless, because this process runs in a container that does not have that user.
fn is_hidden(user: u32) -> bool {
    user == OVERFLOW_UID
        && fs::read_to_string("/proc/self/uid_map").is_ok_and(|map| !map.split_whitespace().eq(IDENTITY_MAP))
}

/// Checks that a client may connect to an address. A free port is refused too, because it can be taken at any moment.
fn check(address: SocketAddr) -> Result<(), Error> {
    match user_of_listener(address) {
        Some(user) if is_trusted(user) || is_hidden(user) => Ok(()),
        Some(user) => Err(Error::Other(Box::new(ConnectionError::UntrustedListener { user }))),
        None if !is_remote(address.ip()) && *REPORTS_OWNERS && !trusts_all() => {
            Err(std::io::Error::from_raw_os_error(CONNECTION_REFUSED).into())
        }
        None => Ok(()),
    }
}

/// Resolves a name to its addresses on other hosts, and to those of this host at which a trusted user listens.
#[derive(Debug)]
pub(crate) struct TrustedListeners;

impl Resolver for TrustedListeners {
    fn resolve(
        &self,
        uri: &Uri,
        config: &Config,
        timeout: NextTimeout,
    ) -> Result<ResolvedSocketAddrs, Error> {
        let mut trusted = self.empty();
        let mut refusal = None;
        for address in &SystemResolver.resolve(uri, config, timeout)? {
            match check(*address) {
                Ok(()) => trusted.push(*address),
                // An untrusted user at one address explains more than a free port at another.
                Err(error @ Error::Other(_)) => refusal = Some(error),
                Err(error) => refusal = refusal.or(Some(error)),
            }
        }
        match refusal {
            Some(error) if trusted.is_empty() => Err(error),
            Some(_) | None => Ok(trusted),
        }
    }
}
