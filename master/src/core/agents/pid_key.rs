//! Addresses as keys of large maps.

use std::net::IpAddr;

use libactor::Pid;

/// An address that is ordered by a digest, so that a search need not read the names of other addresses.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct PidKey {
    /// Equal digests only slow a search down.
    digest: u64,
    pub(super) pid: Pid,
}

impl PidKey {
    pub(super) fn of(pid: &Pid) -> Self {
        let host = match pid.address().ip() {
            IpAddr::V4(ip) => ip.to_bits().into(),
            IpAddr::V6(ip) => (ip.to_bits() >> 64) as u64 ^ ip.to_bits() as u64,
        };
        let start = host.rotate_left(16) ^ u64::from(pid.address().port());
        let digest =
            pid.name().bytes().fold(start, |digest, byte| digest.wrapping_mul(31).wrapping_add(byte.into()));
        Self { digest, pid: pid.clone() }
    }
}
