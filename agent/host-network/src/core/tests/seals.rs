//! Announcements as datagrams.

use containerizer::network::cluster::SegmentTag;
use protocol::directory::MAX_SEGMENTS;
use protocol::serving::Serving;

use super::{DB, address, catalog, directory, subnet};
use crate::core::HostAnnouncement;
use crate::core::announcement::{
    AnnouncedContainer, ClockEcho, ClockReading, HostListing, ListingPage, ServiceTag,
};
use crate::core::interest::{NetworkTopic, PeerInterest};
use crate::edge::seal::{PeerKeys, public_key};
use crate::limits::MAX_DATAGRAM_BYTES;

/// Returns the keys of a process that claims to be `host`, and has the private key of `owner`.
fn keys(host: usize, owner: u8) -> PeerKeys {
    let mut directory = directory(3);
    for (number, listed) in (0..).zip(directory.hosts.values_mut()) {
        listed.identity.public_key = public_key([number; 32]);
    }
    PeerKeys::new([owner; 32], &catalog(host, directory))
}

fn largest_announcement() -> HostAnnouncement {
    let container = AnnouncedContainer {
        address: address(0, 0),
        team: "a".parse().unwrap(),
        service: Some(ServiceTag::of(DB)),
        index: u32::MAX,
        serving: Serving::Ready,
        segments: (0..MAX_SEGMENTS).map(|number| SegmentTag::of(&number.to_string())).collect(),
        is_internal: true,
    };
    let sent = ClockReading { run: u64::MAX, nanos: u64::MAX };
    let echo = Some(ClockEcho { reading: sent, held_nanos: Some(u64::MAX) });
    let topics = (0..92).map(|number| NetworkTopic::service(&number.to_string())).collect();
    let page =
        ListingPage::split(HostListing { topics, containers: vec![container; 250] }).into_iter().next();
    let version = Some(u64::MAX);
    HostAnnouncement {
        sent,
        echo,
        interest: PeerInterest::Instances,
        version,
        acknowledged: version,
        wants_reply: true,
        page,
    }
}

#[test]
fn only_the_intact_datagram_is_accepted_and_only_by_its_receiver() {
    let datagram = keys(0, 0).seal(subnet(1), &largest_announcement()).unwrap().bytes;
    let receiver = keys(1, 1);
    assert!(datagram.len() <= MAX_DATAGRAM_BYTES);
    assert!(receiver.open(&datagram).is_some());
    assert!(keys(2, 2).open(&datagram).is_none());
    for index in 0..datagram.len() {
        let mut changed = datagram.clone();
        changed[index] ^= 2;
        assert!(receiver.open(&changed).is_none());
        assert!(receiver.open(&datagram[..index]).is_none());
    }
}

#[test]
fn host_cannot_speak_for_another_one() {
    let forged = keys(0, 2).seal(subnet(1), &largest_announcement()).unwrap();
    assert!(keys(1, 1).open(&forged.bytes).is_none());
}
