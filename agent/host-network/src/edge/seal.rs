//! The authentication of announcements.
//!
//! A datagram has an HMAC-SHA256, the first address of the sender's subnet, and the encoded announcement. Each direction
//! between two hosts has its own key, which follows from their X25519 keys. So no host can speak for a third one.
//!
//! The public keys reach the hosts in the directory. A receiver accepts only addresses in the sender's subnet, and
//! counts a container as an instance only of its own team's services. Announcements are not encrypted.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::OnceLock;

use ipnet::Ipv4Net;
use libactor::codec;
use protocol::directory::ListedHost;
use ring::digest::SHA256_OUTPUT_LEN;
use ring::hmac;
use x25519_dalek::{X25519_BASEPOINT_BYTES, x25519};

use crate::core::{HostAnnouncement, Input, NameCatalog};
use crate::limits::MAX_DATAGRAM_BYTES;

/// Separates these keys from those that WireGuard derives from the same secret.
const PURPOSE: &[u8] = b"meseta announcements 2";

pub(crate) fn public_key(private_key: [u8; 32]) -> [u8; 32] {
    x25519(private_key, X25519_BASEPOINT_BYTES)
}

struct PairKeys {
    sending: hmac::Key,
    receiving: hmac::Key,
}

struct KeyedPeer {
    listed: ListedHost,
    /// Computed at the first use.
    keys: OnceLock<PairKeys>,
}

/// An announcement that is ready to be sent.
pub(crate) struct SealedDatagram {
    pub(crate) to: SocketAddr,
    pub(crate) bytes: Vec<u8>,
}

/// The keys for the other hosts of one directory.
pub(crate) struct PeerKeys {
    private_key: [u8; 32],
    own: Ipv4Addr,
    peers: BTreeMap<Ipv4Addr, KeyedPeer>,
}

impl PeerKeys {
    pub(crate) fn new(private_key: [u8; 32], catalog: &NameCatalog) -> Self {
        let mut keys = Self { private_key, own: catalog.own.subnet.network(), peers: BTreeMap::new() };
        keys.follow(catalog);
        keys
    }

    pub(super) fn follow(&mut self, catalog: &NameCatalog) {
        let mut previous = std::mem::take(&mut self.peers);
        for listed in catalog.peers() {
            let known = previous.remove(&listed.subnet.network()).filter(|peer| peer.listed == *listed);
            let peer = known.unwrap_or_else(|| KeyedPeer { listed: listed.clone(), keys: OnceLock::new() });
            self.peers.insert(listed.subnet.network(), peer);
        }
    }

    fn keys<'a>(&self, peer: &'a KeyedPeer) -> &'a PairKeys {
        peer.keys.get_or_init(|| {
            let shared =
                hmac::Key::new(hmac::HMAC_SHA256, &x25519(self.private_key, peer.listed.identity.public_key));
            let derive = |from: Ipv4Addr, to: Ipv4Addr| {
                let secret = hmac::sign(&shared, &[PURPOSE, &from.octets(), &to.octets()].concat());
                hmac::Key::new(hmac::HMAC_SHA256, secret.as_ref())
            };
            let other = peer.listed.subnet.network();
            PairKeys { sending: derive(self.own, other), receiving: derive(other, self.own) }
        })
    }

    /// Returns the datagram for a host, unless that has left the directory.
    pub(crate) fn seal(&self, to: Ipv4Net, announcement: &HostAnnouncement) -> Option<SealedDatagram> {
        let peer = self.peers.get(&to.network())?;
        let mut body = Vec::new();
        codec::encode(announcement, &mut body, MAX_DATAGRAM_BYTES).expect("a page must fit into a datagram");
        let tag = hmac::sign(&self.keys(peer).sending, &body);
        Some(SealedDatagram {
            to: peer.listed.address,
            bytes: [tag.as_ref(), &self.own.octets(), &body].concat(),
        })
    }

    /// Returns the input for a datagram, if it is authentic.
    pub(crate) fn open(&self, datagram: &[u8]) -> Option<Input> {
        let (tag, rest) = datagram.split_at_checked(SHA256_OUTPUT_LEN)?;
        let (sender, body) = rest.split_first_chunk::<4>()?;
        let peer = self.peers.get(&Ipv4Addr::from(*sender))?;
        hmac::verify(&self.keys(peer).receiving, body, tag).ok()?;
        Some(Input::Received { from: peer.listed.subnet, announcement: codec::decode(body).ok()? })
    }
}
