//! The division of the network's addresses into virtual addresses and the subnets of agents.
//!
//! Each search starts at the hash of a name. So a restored cluster usually repeats the choices that it has lost, and a
//! service that is removed and submitted again usually gets its previous address.

use std::fmt;
use std::net::Ipv4Addr;
use std::str::FromStr;

use ipnet::Ipv4Net;
use protocol::stable_hash;

/// Length of the prefix of an agent's subnet.
const SUBNET_PREFIX: u8 = 24;
/// Number of addresses in a subnet.
const SUBNET_SIZE: u32 = 1 << (32 - SUBNET_PREFIX);
/// Number of addresses in a subnet that containers can have.
pub(crate) const CONTAINER_ADDRESSES: usize = SUBNET_SIZE as usize - 3;
/// The first of this many equal parts of the range has the virtual addresses.
const PARTS: u32 = 16;

/// The addresses of the network `cluster`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClusterRange(pub(crate) Ipv4Net);

/// Error for a value that is no [`ClusterRange`].
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("expected an IPv4 network with a prefix of 8 to 20 bits, such as {}", ClusterRange::default())]
pub struct InvalidClusterRange;

impl Default for ClusterRange {
    fn default() -> Self {
        Self(Ipv4Net::new_assert(Ipv4Addr::new(10, 192, 0, 0), 12))
    }
}

impl TryFrom<Ipv4Net> for ClusterRange {
    type Error = InvalidClusterRange;

    fn try_from(range: Ipv4Net) -> Result<Self, InvalidClusterRange> {
        let is_unicast = (1..224).contains(&range.addr().octets()[0]) && !range.addr().is_loopback();
        let is_valid = is_unicast && (8..=20).contains(&range.prefix_len()) && range == range.trunc();
        is_valid.then_some(Self(range)).ok_or(InvalidClusterRange)
    }
}

impl FromStr for ClusterRange {
    type Err = InvalidClusterRange;

    fn from_str(text: &str) -> Result<Self, InvalidClusterRange> {
        text.parse::<Ipv4Net>().map_err(|_| InvalidClusterRange)?.try_into()
    }
}

impl fmt::Display for ClusterRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

fn rotation(count: u32, name: &str) -> impl Iterator<Item = u32> + use<> {
    let start = (stable_hash(name) % u64::from(count)) as u32;
    (start..count).chain(0..start)
}

impl ClusterRange {
    fn part_size(self) -> u32 {
        (1 << (32 - self.0.prefix_len())) / PARTS
    }

    pub(super) fn at(self, offset: u32) -> Ipv4Addr {
        Ipv4Addr::from_bits(self.0.network().to_bits() + offset)
    }

    pub(crate) fn address_count(self) -> u32 {
        self.part_size() - 2
    }

    pub(super) fn subnet_count(self) -> u32 {
        self.part_size() * (PARTS - 1) / SUBNET_SIZE
    }

    /// Returns all virtual addresses, in the order in which a name prefers them.
    pub(super) fn addresses_for(self, name: &str) -> impl Iterator<Item = Ipv4Addr> + use<> {
        rotation(self.address_count(), name).map(move |number| self.at(number + 1))
    }

    /// Returns all subnets, in the order in which an agent prefers them.
    pub(super) fn subnets_for(self, agent: &str) -> impl Iterator<Item = Ipv4Net> + use<> {
        let start = move |number: u32| self.at(self.part_size() + number * SUBNET_SIZE);
        rotation(self.subnet_count(), agent)
            .map(move |number: u32| Ipv4Net::new_assert(start(number), SUBNET_PREFIX))
    }
}
