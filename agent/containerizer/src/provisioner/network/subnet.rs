//! Ranges of IPv4 addresses.

use std::net::Ipv4Addr;
use std::str::FromStr;

/// A range of IPv4 addresses, such as `10.88.0.0/22`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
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
            .and_then(|(address, prefix)| {
                Some(Self { address: address.parse().ok()?, prefix: prefix.parse().ok()? })
            })
            .filter(|subnet| {
                (16..=30).contains(&subnet.prefix) && subnet.address.to_bits() & !subnet.mask() == 0
            })
            .ok_or("expected an IPv4 network with a prefix of 16 to 30 bits, such as 10.213.0.0/22")
    }
}

impl Subnet {
    pub(super) fn mask(self) -> u32 {
        u32::MAX << (32 - self.prefix)
    }

    pub(super) fn gateway(self) -> Ipv4Addr {
        (self.address.to_bits() + 1).into()
    }

    /// Returns the addresses for containers, starting at a random one, so that none is reused soon.
    pub(super) fn candidates(self) -> impl Iterator<Item = Ipv4Addr> {
        let count = !self.mask() - 2;
        let start = driver::seed() as u32 % count;
        (0..count).map(move |offset| (self.address.to_bits() + 2 + (start + offset) % count).into())
    }
}
