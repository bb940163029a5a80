//! Netlink requests that read or change the network of the calling thread. Source: `linux/netlink.h`.
//!
//! [`route`] has interfaces, addresses and routes, [`tunnel`] and [`wireguard`] connect hosts, and [`shaping`] limits
//! bandwidth. For the other families, callers put their messages together with the functions of this module.
//!
//! Replies are parsed with bounds checks: a truncated or invalid one is an error, never a panic.

pub mod route;
pub mod shaping;
pub mod tunnel;
pub mod wireguard;

use std::io;
use std::os::fd::OwnedFd;

use netlink_packet_core::{
    NLA_F_NESTED, NLA_HEADER_SIZE, NLM_F_MULTIPART, NLM_F_REQUEST, NLMSG_DONE, NLMSG_ERROR, NLMSG_NOOP,
    NlasIterator,
};
use rustix::io::Errno;
use rustix::net::netlink::{self, SocketAddrNetlink};
use rustix::net::{self, AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType};

/// Flag of a request that creates its object if that is missing.
pub const CREATE: u16 = netlink_packet_core::NLM_F_CREATE;
/// Flag of a request that adds its object to the end of a list.
pub const APPEND: u16 = netlink_packet_core::NLM_F_APPEND;
/// Flag of a request for all objects of a kind.
pub const DUMP: u16 = netlink_packet_core::NLM_F_DUMP;
/// Size of a `struct nlmsghdr`, in bytes.
const HEADER_BYTES: usize = 16;
/// Size of the buffer for replies, in bytes. The kernel sends at most 32 KiB at once.
const BUFFER_BYTES: usize = 32 << 10;

/// The part of the kernel that receives a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Family {
    /// Interfaces, addresses and routes.
    Route,
    /// Tables of nftables, and tracked connections.
    Netfilter,
    /// Lists of sockets.
    SocketDiagnostics,
    /// The families that modules register, such as WireGuard.
    Generic,
}

/// Encodes an attribute, with its padding. The value must be shorter than 64 KiB.
pub fn attribute(kind: u16, value: &[u8]) -> Vec<u8> {
    let length = (NLA_HEADER_SIZE + value.len()) as u16;
    let mut bytes = [&length.to_ne_bytes(), &kind.to_ne_bytes(), value].concat();
    bytes.resize(bytes.len().next_multiple_of(4), 0);
    bytes
}

/// Encodes an attribute whose value is a string.
pub fn text(kind: u16, value: &str) -> Vec<u8> {
    attribute(kind, &[value.as_bytes(), &[0]].concat())
}

/// Encodes an attribute that contains other attributes.
pub fn nested(kind: u16, parts: &[Vec<u8>]) -> Vec<u8> {
    attribute(kind | NLA_F_NESTED, &parts.concat())
}

/// Encodes a request from the parts of its body.
pub fn message(kind: u16, flags: u16, parts: &[Vec<u8>]) -> Vec<u8> {
    let body = parts.concat();
    let length = (HEADER_BYTES + body.len()) as u32;
    let flags = flags | NLM_F_REQUEST;
    // Each request has a socket of its own, so it needs neither a sequence number nor the sender's port.
    [&length.to_ne_bytes()[..], &kind.to_ne_bytes(), &flags.to_ne_bytes(), &[0; 8], &body].concat()
}

/// Returns `N` bytes of a reply, or `None` if it is too short.
pub fn field<const N: usize>(bytes: &[u8], offset: usize) -> Option<[u8; N]> {
    bytes.get(offset..)?.first_chunk().copied()
}

/// Returns the value of an attribute in a list of attributes, or `None` if it is missing or truncated.
pub fn find(attributes: &[u8], kind: u16) -> Option<&[u8]> {
    let found = NlasIterator::new(attributes).map_while(Result::ok).find(|one| one.kind() == kind)?;
    let length = usize::from(found.length());
    found.into_inner().get(NLA_HEADER_SIZE..length)
}

/// Returns the values in a list of attributes, up to the first truncated one.
pub fn values(attributes: &[u8]) -> impl Iterator<Item = &[u8]> {
    NlasIterator::new(attributes).map_while(Result::ok).filter_map(|one| {
        let length = usize::from(one.length());
        one.into_inner().get(NLA_HEADER_SIZE..length)
    })
}

/// Sends messages that change something.
///
/// # Errors
/// The first error that the kernel reports.
pub fn request(family: Family, messages: &[u8]) -> io::Result<()> {
    query(family, messages, |_| Ok(()))
}

/// Sends messages, and visits the body of each reply.
///
/// # Errors
/// The first error of the kernel or of `visit`, or a reply is invalid.
pub fn query(
    family: Family,
    messages: &[u8],
    mut visit: impl FnMut(&[u8]) -> io::Result<()>,
) -> io::Result<()> {
    let socket = connect(family)?;
    if messages.len() > BUFFER_BYTES {
        // A transaction of nftables must be one datagram. Only the host's root may exceed the host's limit.
        net::sockopt::set_socket_send_buffer_size_force(&socket, messages.len())
            .or_else(|_| net::sockopt::set_socket_send_buffer_size(&socket, messages.len()))?;
    }
    net::send(&socket, messages, SendFlags::empty())?;
    let mut buffer = vec![0; BUFFER_BYTES];
    let mut progress = ReplyState::Complete;
    loop {
        // The kernel handles requests within `send`, and is silent about changes that succeed. It continues a
        // dump within `recv`. So there is never a reason to wait.
        let length = match net::recv(&socket, &mut buffer[..], RecvFlags::DONTWAIT | RecvFlags::TRUNC) {
            Ok((_, length)) => length,
            Err(Errno::INTR) => continue,
            Err(Errno::AGAIN) => 0,
            Err(error) => return Err(error.into()),
        };
        if length == 0 {
            return if progress == ReplyState::Complete {
                Ok(())
            } else {
                Err(invalid("an incomplete list"))
            };
        }
        progress = read(&buffer[..length.min(BUFFER_BYTES)], &mut visit)?;
        if length > BUFFER_BYTES {
            return Err(invalid("a truncated reply"));
        }
    }
}

fn connect(family: Family) -> io::Result<OwnedFd> {
    let protocol = match family {
        Family::Route => None,
        Family::Netfilter => Some(netlink::NETFILTER),
        Family::SocketDiagnostics => Some(netlink::SOCK_DIAG),
        Family::Generic => Some(netlink::GENERIC),
    };
    let socket = net::socket_with(AddressFamily::NETLINK, SocketType::RAW, SocketFlags::CLOEXEC, protocol)?;
    // After this, only the kernel can send to the socket.
    net::connect(&socket, &SocketAddrNetlink::new(0, 0))?;
    Ok(socket)
}

/// Whether further replies must follow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ReplyState {
    Complete,
    /// The latest reply was a part of a dump.
    WithinDump,
}

/// Visits the replies in a datagram.
fn read(mut bytes: &[u8], visit: &mut impl FnMut(&[u8]) -> io::Result<()>) -> io::Result<ReplyState> {
    let mut progress = ReplyState::Complete;
    while !bytes.is_empty() {
        let header: [u8; HEADER_BYTES] = field(bytes, 0).ok_or_else(|| invalid("a truncated header"))?;
        let length = u32::from_ne_bytes([header[0], header[1], header[2], header[3]]) as usize;
        let kind = u16::from_ne_bytes([header[4], header[5]]);
        let flags = u16::from_ne_bytes([header[6], header[7]]);
        let is_final = matches!(kind, NLMSG_ERROR | NLMSG_DONE);
        // The report of an error repeats the request, and may be longer than the buffer. So its code is read
        // before its length is checked.
        if is_final && let Some(code @ ..0) = field(bytes, HEADER_BYTES).map(i32::from_ne_bytes) {
            return Err(io::Error::from_raw_os_error(code.saturating_neg()));
        }
        let body = bytes.get(HEADER_BYTES..length).ok_or_else(|| invalid("a message with a wrong length"))?;
        if is_final {
            progress = ReplyState::Complete;
        } else if kind != NLMSG_NOOP {
            visit(body)?;
            progress =
                if flags & NLM_F_MULTIPART == 0 { ReplyState::Complete } else { ReplyState::WithinDump };
        }
        // Messages are aligned to four bytes.
        bytes = bytes.get(length.next_multiple_of(4)..).unwrap_or_default();
    }
    Ok(progress)
}

/// Returns the error for a reply that cannot be parsed.
pub fn invalid(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("the kernel sent {what}"))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn part(number: u8) -> Vec<u8> {
        message(20, NLM_F_MULTIPART, &[vec![number; 80]])
    }

    fn last(kind: u16, code: i32) -> Vec<u8> {
        message(kind, 0, &[code.to_ne_bytes().to_vec()])
    }

    fn parse(bytes: &[u8]) -> (io::Result<ReplyState>, Vec<Vec<u8>>) {
        let mut bodies = Vec::new();
        let progress = read(bytes, &mut |body| {
            bodies.push(body.to_vec());
            Ok(())
        });
        (progress, bodies)
    }

    #[test]
    fn attributes_are_found_and_truncated_ones_are_not() {
        let all = [text(1, "odd length"), nested(2, &[attribute(7, &[42])])].concat();
        assert_eq!(find(&all, 2).and_then(|inner| find(inner, 7)), Some(&[42][..]));
        assert_eq!(find(&all, 3), None);
        assert!((0..all.len()).all(|length| find(&all[..length], 2).is_none()));
        assert_eq!(find(&[0; 8], 2), None, "an attribute without a length");
    }

    #[test]
    fn reply_is_parsed_up_to_its_last_message() {
        let (progress, bodies) = parse(&[part(1), part(2)].concat());
        assert_eq!(progress.unwrap(), ReplyState::WithinDump);
        assert_eq!(bodies, [[1; 80], [2; 80]]);
        let (progress, bodies) = parse(&[part(1), last(NLMSG_DONE, 0)].concat());
        assert_eq!(progress.unwrap(), ReplyState::Complete);
        assert_eq!(bodies.len(), 1);
        // The last message may have an error code.
        assert_eq!(parse(&last(NLMSG_DONE, -2)).0.unwrap_err().raw_os_error(), Some(2));
        assert_eq!(parse(&last(NLMSG_ERROR, -1)).0.unwrap_err().raw_os_error(), Some(1));
    }

    #[test]
    fn error_that_exceeds_the_buffer_keeps_its_code() {
        let report = message(NLMSG_ERROR, 0, &[(-22_i32).to_ne_bytes().to_vec(), vec![0; 100]]);
        assert_eq!(parse(&report[..40]).0.unwrap_err().raw_os_error(), Some(22));
    }

    #[test]
    fn truncated_replies_are_errors() {
        let complete = part(1);
        for length in 1..complete.len() {
            assert!(parse(&complete[..length]).0.is_err(), "{length}");
        }
        for length in [0_u32, 1, 15, 17, 1 << 20, u32::MAX] {
            let mut damaged = complete.clone();
            damaged[..4].copy_from_slice(&length.to_ne_bytes());
            assert!(parse(&damaged).0.is_err(), "{length}");
        }
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_do_not_panic(bytes in prop::collection::vec(any::<u8>(), 0..300)) {
            let _ = parse(&bytes);
            let _ = find(&bytes, 1);
        }

        #[test]
        fn damaged_replies_do_not_panic(at in 0_usize..300, to: u8, cut in 0_usize..300, count in 1_u8..4) {
            let mut bytes: Vec<u8> = (0..count).flat_map(|_| part(0)).collect();
            let end = bytes.len() - 1;
            bytes[at.min(end)] = to;
            bytes.truncate(cut.max(1));
            prop_assert!(parse(&bytes).1.len() <= count.into());
        }
    }
}
