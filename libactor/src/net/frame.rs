//! Wire format of connections between nodes.
//!
//! Each side starts with a preface, the dialing side first: 8 bytes of magic, version as `u16`, length of the
//! address as `u16`, the address at which the sender listens as text, and the oldest and the newest of its
//! [protocol versions](crate::NodeConfig::protocols) as `u32`. All integers are little-endian. No
//! HTTP request starts with the first byte of the magic.
//!
//! Each frame consists of its length as `u32`, a [`Head`] and the body.

use std::net::SocketAddr;
use std::ops::RangeInclusive;

use bytes::{BufMut, BytesMut};
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncReadExt};

use crate::codec;
use crate::limits::{MAX_BODY_BYTES, MAX_FRAME_BYTES};
use crate::{Advice, Rejection};

/// Magic of the dialing side.
pub(crate) const DIAL_MAGIC: [u8; 8] = *b"\x93lactor\n";
/// Magic of the accepting side. It differs so that a connection to itself (simultaneous open of TCP) is
/// detected.
pub(crate) const ACCEPT_MAGIC: [u8; 8] = *b"\x94lactor\n";
/// Magic of a dialing side that logs in without TLS: the length of the login as `u16` and the login follow the preface.
pub(crate) const LOGIN_MAGIC: [u8; 8] = *b"\x93llogin\n";
/// Magic of an accepting side that requires TLS, and closes this connection.
pub(crate) const TLS_MAGIC: [u8; 8] = *b"\x94ltls13\n";
/// Version of the frames and of the encoding. Nodes with different ones cannot connect.
pub(crate) const VERSION: u16 = 3;
/// Maximum length of an address as text, in bytes: an IPv6 address with scope and port.
const MAX_ADDRESS_BYTES: usize = 128;
/// First byte of an encoded [`Head::Tell`].
const TELL: u8 = 2;
/// Largest number that is encoded as a single byte.
const MAX_SHORT: u8 = 250;

/// Kind of a frame. Names are indexes into the table of the connection.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Head {
    /// Adds the name in the body to the table. Indexes start at zero.
    Name,
    /// Clears the table of names.
    Forget,
    /// A message without response.
    Tell { from: Option<u32>, to: u32, message: u32 },
    /// A request. The response has the same ID.
    Ask { id: u64, from: Option<u32>, to: u32, message: u32 },
    /// Requests a notice when the actor exits.
    Link { id: u64, to: u32 },
    /// Removes a link.
    Unlink { id: u64 },
    /// Requests an immediate `Pong`, and further ones at least at this interval while the receiver is busy.
    Ping { every_millis: u32 },
    /// Responds to a ping.
    Pong,
    /// Reports that the actor of a link has exited.
    Exited { id: u64 },
    /// Response to a request.
    Reply { id: u64 },
    /// Rejection of a request. The body can explain the rejection of a `Call`.
    Rejected { id: u64, why: Rejection },
    /// Precedes the end of a connection that the accepting side closes because the dialing side does not
    /// respond.
    Unresponsive,
    /// The message of a handle, in the [named](codec::named) encoding. A rejection has the same ID, also if the message is
    /// no request.
    Call { id: u64, is_request: bool, from: Option<u32>, to: u32, message: u32 },
}

/// Reason why a connection is closed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ConnectionError {
    #[error("the connection does not start with a libactor preface")]
    BadPreface,
    #[error("{} (the peer has frame format {}, this node {VERSION})", mismatch(*.0 < VERSION), .0)]
    Version(u16),
    #[error(
        "{} (the peer supports the protocol versions {} to {}, this node {} to {})",
        mismatch(.peer.end() < .own.start()), .peer.start(), .peer.end(), .own.start(), .own.end()
    )]
    Protocols { peer: RangeInclusive<u32>, own: RangeInclusive<u32> },
    #[error("the peer claims the address {0} of another process")]
    ForgedAddress(SocketAddr),
    #[error(
        "the peer accepts only encrypted connections: remove {}, or give this node a certificate",
        Advice::current().open_setting
    )]
    TlsRequired,
    #[error("TLS handshake failed: {0}")]
    Tls(String),
    #[error("{0}")]
    Validity(String),
    #[error("no certificate: {0}")]
    Join(String),
    #[error(
        "the peer is on another host and does not encrypt its connections: start it without {setting}, \
         or this process with {setting}",
        setting = Advice::current().open_setting
    )]
    Unprotected,
    #[error("the certificate of the peer is revoked")]
    Revoked,
    #[error(
        "the peer closed the connection after the TLS handshake; the certificate of this node may be revoked, or \
         expired according to the clock of the peer"
    )]
    NotAccepted,
    #[error("the login of the peer is not valid")]
    BadLogin,
    #[error("the preface did not arrive in time")]
    Handshake,
    #[error("frame of {0} bytes: at most {MAX_FRAME_BYTES} are allowed")]
    Oversized(usize),
    #[error("the connection ended within a frame")]
    Truncated,
    #[error("invalid frame: {0}")]
    BadFrame(String),
    #[error("too many names, or a name that is too long")]
    Names,
    #[error("too many links")]
    Links,
    #[error("the peer was silent for {0:?}")]
    Silent(std::time::Duration),
    #[error("not enough memory for a frame")]
    NoRoom,
    #[error("the peer does not read")]
    Stuck,
    #[error("the peer closed the connection because this node did not respond")]
    Suspected,
    #[error("the peer closed the connection")]
    Closed,
    #[error(transparent)]
    Io(#[from] std::io::Error),
}

fn mismatch(is_peer_older: bool) -> &'static str {
    if is_peer_older {
        "the peer runs an older release than this program: upgrade the peer"
    } else {
        "the peer runs a newer release than this program: upgrade this program"
    }
}

/// Appends a preface.
pub(crate) fn put_preface(
    magic: [u8; 8],
    address: SocketAddr,
    protocols: &RangeInclusive<u32>,
    out: &mut Vec<u8>,
) {
    let address = address.to_string();
    out.put_slice(&magic);
    out.put_u16_le(VERSION);
    out.put_u16_le(address.len() as u16);
    out.put_slice(address.as_bytes());
    out.put_u32_le(*protocols.start());
    out.put_u32_le(*protocols.end());
}

/// The first bytes that a peer has sent.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Preface {
    pub(crate) magic: [u8; 8],
    /// The address at which the peer claims to listen.
    pub(crate) address: SocketAddr,
    pub(crate) protocols: RangeInclusive<u32>,
}

impl Preface {
    /// Checks that the peer supports one of these protocol versions.
    pub(crate) fn check_protocols(&self, own: &RangeInclusive<u32>) -> Result<(), ConnectionError> {
        if self.protocols.start().max(own.start()) > self.protocols.end().min(own.end()) {
            return Err(ConnectionError::Protocols { peer: self.protocols.clone(), own: own.clone() });
        }
        Ok(())
    }
}

/// Reads a preface with one of these magics.
pub(crate) async fn read_preface<R: AsyncRead + Unpin>(
    allowed: &[[u8; 8]],
    read: &mut R,
) -> Result<Preface, ConnectionError> {
    let mut head = [0u8; 12];
    read.read_exact(&mut head[..8]).await.map_err(|_| ConnectionError::BadPreface)?;
    let magic = *head.first_chunk::<8>().ok_or(ConnectionError::BadPreface)?;
    if !allowed.contains(&magic) {
        return Err(ConnectionError::BadPreface);
    }
    read.read_exact(&mut head[8..]).await.map_err(|_| ConnectionError::BadPreface)?;
    let version = u16::from_le_bytes([head[8], head[9]]);
    if version != VERSION {
        return Err(ConnectionError::Version(version));
    }
    let length = usize::from(u16::from_le_bytes([head[10], head[11]]));
    if length > MAX_ADDRESS_BYTES {
        return Err(ConnectionError::BadPreface);
    }
    let mut address = [0u8; MAX_ADDRESS_BYTES];
    read.read_exact(&mut address[..length]).await.map_err(|_| ConnectionError::BadPreface)?;
    let text = std::str::from_utf8(&address[..length]).map_err(|_| ConnectionError::BadPreface)?;
    let oldest = read.read_u32_le().await.map_err(|_| ConnectionError::BadPreface)?;
    let newest = read.read_u32_le().await.map_err(|_| ConnectionError::BadPreface)?;
    let address = text.parse().map_err(|_| ConnectionError::BadPreface)?;
    Ok(Preface { magic, address, protocols: oldest..=newest })
}

/// Appends a frame.
#[inline]
pub(crate) fn put(head: &Head, body: &[u8], out: &mut Vec<u8>) {
    let start = out.len();
    out.put_u32_le(0);
    let is_short = |index: u32| index <= u32::from(MAX_SHORT);
    // Most frames are messages with small indexes. Their bytes are the same as with the codec, which takes longer.
    match *head {
        Head::Tell { from: None, to, message } if is_short(to.max(message)) => {
            out.extend_from_slice(&[TELL, 0, to as u8, message as u8]);
        }
        Head::Tell { from: Some(from), to, message } if is_short(from.max(to).max(message)) => {
            out.extend_from_slice(&[TELL, 1, from as u8, to as u8, message as u8]);
        }
        _ => codec::encode(head, out, MAX_FRAME_BYTES - MAX_BODY_BYTES)
            .expect("every head fits in the reserved space"),
    }
    out.put_slice(body);
    let length = (out.len() - start - 4) as u32;
    out[start..start + 4].copy_from_slice(&length.to_le_bytes());
}

/// Clears a buffer, and releases its memory if a large frame has extended it.
pub(crate) fn empty(buffer: &mut BytesMut, large: usize) {
    buffer.clear();
    if buffer.capacity() > large {
        *buffer = BytesMut::new();
    }
}

/// Returns the length of the first frame in a buffer, according to its length field.
pub(crate) fn announced(buffer: &[u8]) -> Option<usize> {
    buffer.first_chunk::<4>().map(|length| u32::from_le_bytes(*length) as usize)
}

/// Returns the length of the first frame in a buffer if the frame is complete. The frame follows the four
/// bytes of its length field.
#[inline]
pub(crate) fn complete(buffer: &[u8]) -> Result<Option<usize>, ConnectionError> {
    let Some(length) = announced(buffer) else { return Ok(None) };
    if length > MAX_FRAME_BYTES {
        return Err(ConnectionError::Oversized(length));
    }
    Ok((buffer.len() >= 4 + length).then_some(length))
}

/// Splits a frame into head and body.
#[inline]
pub(crate) fn open(frame: &[u8]) -> Result<(Head, &[u8]), ConnectionError> {
    let (head, used) = match *frame {
        [TELL, 0, to @ ..=MAX_SHORT, message @ ..=MAX_SHORT, ..] => {
            (Head::Tell { from: None, to: to.into(), message: message.into() }, 4)
        }
        [TELL, 1, from @ ..=MAX_SHORT, to @ ..=MAX_SHORT, message @ ..=MAX_SHORT, ..] => {
            (Head::Tell { from: Some(from.into()), to: to.into(), message: message.into() }, 5)
        }
        _ => codec::decode_front(frame).map_err(|error| ConnectionError::BadFrame(error.to_string()))?,
    };
    Ok((head, &frame[used..]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_are_decoded_as_they_were_encoded() {
        let mut out = Vec::new();
        let heads = [
            Head::Name,
            Head::Forget,
            Head::Tell { from: None, to: 0, message: 1 },
            Head::Ask { id: u64::MAX, from: Some(u32::MAX), to: u32::MAX, message: u32::MAX },
            Head::Rejected { id: u64::MAX, why: Rejection::TooLarge },
        ];
        for head in &heads {
            put(head, b"body", &mut out);
        }
        let mut rest = &out[..];
        for head in &heads {
            let length = complete(rest).unwrap().unwrap();
            assert_eq!(open(&rest[4..4 + length]).unwrap(), (head.clone(), &b"body"[..]));
            rest = &rest[4 + length..];
        }
        assert!(rest.is_empty());
    }

    #[test]
    fn heads_of_messages_have_the_bytes_of_the_codec() {
        for from in [None, Some(0), Some(250), Some(251)] {
            for (to, message) in [(0, 1), (250, 250), (251, 0), (0, 251), (256, 70_000)] {
                let head = Head::Tell { from, to, message };
                let mut frame = Vec::new();
                let mut expected = Vec::new();
                put(&head, b"", &mut frame);
                codec::encode(&head, &mut expected, 64).unwrap();
                assert_eq!(frame[4..], expected);
                assert_eq!(open(&expected).unwrap(), (head, &b""[..]));
            }
        }
    }

    #[test]
    fn incomplete_frames_wait_and_oversized_ones_are_errors() {
        assert!(matches!(complete(&[1, 0, 0]), Ok(None)));
        assert!(matches!(complete(&[2, 0, 0, 0, 7]), Ok(None)));
        assert!(matches!(complete(&[0xff; 4]), Err(ConnectionError::Oversized(_))));
    }

    #[tokio::test]
    async fn preface_is_decoded_as_it_was_encoded() {
        let mut out = Vec::new();
        let address = "[fe80::1%1]:5050".parse().unwrap();
        put_preface(DIAL_MAGIC, address, &(5..=7), &mut out);
        assert_eq!(out, b"\x93lactor\n\x03\0\x10\0[fe80::1%1]:5050\x05\0\0\0\x07\0\0\0");
        let preface = read_preface(&[DIAL_MAGIC], &mut &out[..]).await.unwrap();
        assert_eq!(preface, Preface { magic: DIAL_MAGIC, address, protocols: 5..=7 });
        assert!(matches!(
            read_preface(&[ACCEPT_MAGIC], &mut &out[..]).await,
            Err(ConnectionError::BadPreface)
        ));
        preface.check_protocols(&(7..=9)).unwrap();
        for (own, advice) in [(8..=9, "upgrade the peer"), (1..=4, "upgrade this program")] {
            let error = preface.check_protocols(&own).unwrap_err();
            assert!(error.to_string().contains(advice), "{error}");
        }
        out[8] = 9;
        assert!(matches!(read_preface(&[DIAL_MAGIC], &mut &out[..]).await, Err(ConnectionError::Version(9))));
    }
}
