//! Ranges of IP addresses.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// A range of IPv4 addresses, such as `10.88.0.0/22`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Subnet {
    pub(super) address: Ipv4Addr,
    pub(super) prefix: u8,
}

impl Default for Subnet {
    /// Returns a range outside those of Docker and Podman, with as many addresses as a bridge has ports.
    fn default() -> Self {
        Self { address: Ipv4Addr::new(10, 213, 0, 0), prefix: 22 }
    }
}

impl FromStr for Subnet {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        text.split_once('/')
            .and_then(|(address, prefix)| Self::new(address.parse().ok()?, prefix.parse().ok()?))
            .ok_or("expected an IPv4 network with a prefix of 16 to 30 bits, such as 10.213.0.0/22")
    }
}

impl fmt::Display for Subnet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.address, self.prefix)
    }
}

impl Subnet {
    /// Returns the subnet that starts at an address, if the prefix has 16 to 30 bits and fits that address.
    pub fn new(address: Ipv4Addr, prefix: u8) -> Option<Self> {
        let subnet = Self { address, prefix };
        ((16..=30).contains(&prefix) && subnet.contains(address)).then_some(subnet)
    }

    /// Returns whether an address is in the subnet.
    pub fn contains(self, address: Ipv4Addr) -> bool {
        address.to_bits() & self.mask() == self.address.to_bits()
    }

    pub(super) fn mask(self) -> u32 {
        u32::MAX << (32 - self.prefix)
    }

    pub(super) fn range(self) -> AddressRange {
        AddressRange { address: self.address.into(), prefix: self.prefix }
    }

    /// Returns the address of the host in the subnet.
    pub fn gateway(self) -> Ipv4Addr {
        (self.address.to_bits() + 1).into()
    }

    /// Returns the addresses for containers, starting at a random one, so that none is reused soon.
    pub(super) fn candidates(self) -> impl Iterator<Item = Ipv4Addr> {
        let count = !self.mask() - 2;
        let start = driver::seed() as u32 % count;
        (0..count).map(move |offset| (self.address.to_bits() + 2 + (start + offset) % count).into())
    }
}

/// A range of IPv4 or IPv6 addresses.
#[derive(Clone, Copy, Debug)]
pub(super) struct AddressRange {
    pub(super) address: IpAddr,
    pub(super) prefix: u8,
}

impl From<Ipv4Addr> for AddressRange {
    fn from(address: Ipv4Addr) -> Self {
        Self { address: address.into(), prefix: 32 }
    }
}

/// The first 96 bits of the IPv6 addresses on the bridge. The other 32 bits are the IPv4 address of the same interface, so
/// IPv6 addresses need no allocation of their own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ipv6Prefix(Ipv6Addr);

impl FromStr for Ipv6Prefix {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        const EXPECTED: &str =
            "expected a private or global IPv6 network with a prefix of 8 to 96 bits, such as fd00:213::/64";
        let (address, length) = text.split_once('/').ok_or(EXPECTED)?;
        let address: Ipv6Addr = address.parse().or(Err(EXPECTED))?;
        let length: u8 = length.parse().or(Err(EXPECTED))?;
        let is_routable = address.is_unique_local() || (0x2000..0x4000).contains(&address.segments()[0]);
        let is_valid = is_routable && (8..=96).contains(&length) && address.to_bits() << length == 0;
        is_valid.then_some(Self(address)).ok_or(EXPECTED)
    }
}

impl Ipv6Prefix {
    pub(super) fn address(self, ipv4: Ipv4Addr) -> IpAddr {
        Ipv6Addr::from_bits(self.0.to_bits() | u128::from(ipv4.to_bits())).into()
    }

    pub(super) fn range(self, ipv4: Subnet) -> AddressRange {
        AddressRange { address: self.address(ipv4.address), prefix: 96 + ipv4.prefix }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ipv6_prefix_must_be_routable_and_leave_room_for_ipv4() {
        let prefix: Ipv6Prefix = "fd00:213::/64".parse().unwrap();
        assert_eq!(prefix.address(Ipv4Addr::new(10, 213, 0, 7)).to_string(), "fd00:213::ad5:7");
        for text in ["fd00::", "fd00::/97", "fd00::/200", "fd00::1/64", "fe80::/64", "::/64", "10.0.0.0/16"] {
            assert!(text.parse::<Ipv6Prefix>().is_err(), "{text}");
        }
    }
}
