//! The message that hosts exchange.
//!
//! An announcement is a UDP datagram. It names the version of the sender's list, and carries the list, in pages,
//! until the receiver has acknowledged that version. A change is sent at once, and repeated every 100 ms. If the peer
//! does not respond, the interval grows to two seconds. A new process, and a host with a new topic, contact all peers
//! in a *sweep* of about 5,000 hosts a second.
//!
//! An announcement is valid for 1.4 seconds from the moment at which it was *sent*. The hosts need no common clock
//! for that: each announcement echoes the last reading of the receiver's clock, plus the time for which the sender
//! has held that reading. A delayed or replayed datagram thus extends nothing.
//!
//! After 0.7 seconds without news from a host whose instances it uses, the receiver requests an announcement, and
//! also connects to the agent's TCP port. A kernel accepts or refuses that connection however busy its processes are.
//! If only the kernel responds, the host's instances are unconfirmed for up to a minute, so an overloaded host does
//! not lose the only instance of a database. If the kernel does not respond either, the instances are removed. A
//! receiver that has itself not run for a while gives its peers another 400 ms.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use containerizer::network::cluster::SegmentTag;
use libactor::Time;
use protocol::TeamName;
use protocol::serving::Serving;
use serde::{Deserialize, Serialize};

use super::interest::{NetworkTopic, PeerInterest};
use super::limits::{ENTRY_BYTES, PAGE_BYTES, SEGMENT_BYTES, TOPIC_BYTES};

pub(super) fn short_hash(text: &str) -> u64 {
    let digest = ring::digest::digest(&ring::digest::SHA256, text.as_bytes());
    u64::from_be_bytes(*digest.as_ref().first_chunk().expect("a digest must have 32 bytes"))
}

/// The short form of a service's key in the directory. It has a meaning only together with a team.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct ServiceTag(u64);

impl ServiceTag {
    pub(crate) fn of(key: &str) -> Self {
        Self(short_hash(key))
    }
}

/// A container, as its host describes it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct AnnouncedContainer {
    pub(crate) address: Ipv4Addr,
    pub(crate) team: TeamName,
    /// Absent for a batch job, and after the end of an instance.
    pub(crate) service: Option<ServiceTag>,
    /// The number of the instance.
    pub(crate) index: u32,
    pub(crate) serving: Serving,
    pub(crate) segments: BTreeSet<SegmentTag>,
    pub(crate) is_internal: bool,
}

/// A time on the steady clock of one process. Only that process compares it with the present.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ClockReading {
    /// The random number of the process.
    pub(crate) run: u64,
    pub(crate) nanos: u64,
}

/// The newest reading of the receiver's clock that the sender has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ClockEcho {
    pub(crate) reading: ClockReading,
    /// The time since the reading has arrived. Absent if the sender has not accepted that announcement.
    pub(crate) held_nanos: Option<u64>,
}

impl ClockEcho {
    /// Returns a time that the receiver's clock had reached when the echo was sent.
    pub(super) fn sent_after(self, now: Time) -> Time {
        Time::from_nanos(self.reading.nanos.saturating_add(self.held_nanos.unwrap_or(0))).min(now)
    }
}

/// The list that a host announces.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HostListing {
    /// The topics of the containers, including those that have ended recently.
    pub(crate) topics: BTreeSet<NetworkTopic>,
    pub(crate) containers: Vec<AnnouncedContainer>,
}

/// A part of a host's list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ListingPage {
    pub(crate) number: usize,
    /// The number of pages of this version.
    pub(crate) count: usize,
    pub(crate) part: HostListing,
}

impl ListingPage {
    /// Splits a list into at least one page.
    pub(super) fn split(whole: HostListing) -> Vec<Self> {
        let mut parts = Vec::new();
        let mut part = HostListing::default();
        let mut bytes = 0;
        let mut make_room = |part: &mut HostListing, size: usize| {
            if bytes + size > PAGE_BYTES {
                parts.push(std::mem::take(part));
                bytes = 0;
            }
            bytes += size;
        };
        for topic in whole.topics {
            make_room(&mut part, TOPIC_BYTES);
            part.topics.insert(topic);
        }
        for container in whole.containers {
            let size = ENTRY_BYTES + container.team.as_str().len() + SEGMENT_BYTES * container.segments.len();
            make_room(&mut part, size);
            part.containers.push(container);
        }
        parts.push(part);
        let count = parts.len();
        parts.into_iter().enumerate().map(|(number, part)| Self { number, count, part }).collect()
    }
}

/// One datagram from a host to another one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HostAnnouncement {
    /// The sender's clock.
    pub(crate) sent: ClockReading,
    /// Prevents a delayed or replayed announcement from appearing fresh. Absent at the first contact.
    pub(crate) echo: Option<ClockEcho>,
    /// The version of the sender's list within its run. Absent while it waits for its executors.
    pub(crate) version: Option<u64>,
    /// The version of the receiver's list that the sender has, within the run of the echo.
    pub(crate) acknowledged: Option<u64>,
    /// The facts that the sender needs from the receiver.
    pub(crate) interest: PeerInterest,
    /// Whether the receiver should answer at once.
    pub(crate) wants_reply: bool,
    /// Present until the receiver has acknowledged the version.
    pub(crate) page: Option<ListingPage>,
}
