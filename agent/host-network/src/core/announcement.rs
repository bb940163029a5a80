//! The message that hosts exchange.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use containerizer::network::cluster::SegmentTag;
use protocol::TeamName;
use protocol::serving::Serving;
use serde::{Deserialize, Serialize};

use super::limits::{ENTRY_BYTES, PAGE_BYTES, SEGMENT_BYTES};

/// The short form of a service's key in the directory. It has a meaning only together with a team.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct ServiceTag(u64);

impl ServiceTag {
    pub(crate) fn of(key: &str) -> Self {
        let digest = ring::digest::digest(&ring::digest::SHA256, key.as_bytes());
        Self(u64::from_be_bytes(*digest.as_ref().first_chunk().expect("a digest must have 32 bytes")))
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

/// A part of a host's containers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ContainerPage {
    pub(crate) number: usize,
    /// The number of pages of this version.
    pub(crate) count: usize,
    pub(crate) containers: Vec<AnnouncedContainer>,
}

impl ContainerPage {
    /// Splits a list into at least one page.
    pub(super) fn split(containers: &[AnnouncedContainer]) -> Vec<Self> {
        let mut parts = Vec::new();
        let mut part = Vec::new();
        let mut bytes = 0;
        for container in containers {
            let size = ENTRY_BYTES + container.team.as_str().len() + SEGMENT_BYTES * container.segments.len();
            if bytes + size > PAGE_BYTES {
                parts.push(std::mem::take(&mut part));
                bytes = 0;
            }
            part.push(container.clone());
            bytes += size;
        }
        parts.push(part);
        let count = parts.len();
        parts.into_iter().enumerate().map(|(number, containers)| Self { number, count, containers }).collect()
    }
}

/// One datagram from a host to another one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HostAnnouncement {
    /// The sender's clock.
    pub(crate) sent: ClockReading,
    /// A time that the receiver's clock had reached when this was sent: its last reading, and the time since that has
    /// arrived. So a delayed or replayed announcement cannot appear fresh. Absent at the first contact.
    pub(crate) echo: Option<ClockReading>,
    /// The version of the sender's containers within its run. Absent while it waits for its executors.
    pub(crate) version: Option<u64>,
    /// The version of the receiver's containers that the sender has, within the run of the echo.
    pub(crate) acknowledged: Option<u64>,
    /// Whether the receiver should answer at once.
    pub(crate) wants_reply: bool,
    /// Present until the receiver has acknowledged the version.
    pub(crate) page: Option<ContainerPage>,
}
