//! Netlink requests that read or change the network of the calling thread. Source: `linux/netlink.h`.

use std::io;
use std::os::fd::AsRawFd;

use nix::libc;
use nix::sys::socket::{AddressFamily, MsgFlags, SockFlag, SockProtocol, SockType, recv, send, socket};

pub(super) const CREATE: u16 = libc::NLM_F_CREATE as u16;
pub(super) const EXCLUSIVE: u16 = libc::NLM_F_EXCL as u16;
pub(super) const APPEND: u16 = libc::NLM_F_APPEND as u16;
pub(super) const DUMP: u16 = libc::NLM_F_DUMP as u16;
const HEADER_BYTES: usize = 16;
const ATTRIBUTE_HEADER_BYTES: usize = 4;
/// Size of the buffer for replies. The kernel sends at most 32 KiB at once.
const BUFFER_BYTES: usize = 32 << 10;

pub(super) fn attribute(kind: u16, value: &[u8]) -> Vec<u8> {
    let mut bytes = [&(value.len() as u16 + 4).to_ne_bytes(), &kind.to_ne_bytes(), value].concat();
    bytes.resize(bytes.len().next_multiple_of(4), 0);
    bytes
}

pub(super) fn text(kind: u16, value: &str) -> Vec<u8> {
    attribute(kind, &[value.as_bytes(), &[0]].concat())
}

pub(super) fn nested(kind: u16, parts: &[Vec<u8>]) -> Vec<u8> {
    attribute(kind | libc::NLA_F_NESTED as u16, &parts.concat())
}

pub(super) fn message(kind: u16, flags: u16, parts: &[Vec<u8>]) -> Vec<u8> {
    let body = parts.concat();
    let (length, flags) = ((HEADER_BYTES + body.len()) as u32, flags | libc::NLM_F_REQUEST as u16);
    [&length.to_ne_bytes()[..], &kind.to_ne_bytes(), &flags.to_ne_bytes(), &[0; 8], &body].concat()
}

/// Returns `N` bytes of a reply, or `None` if it is too short.
pub(super) fn field<const N: usize>(bytes: &[u8], offset: usize) -> Option<[u8; N]> {
    bytes.get(offset..)?.first_chunk().copied()
}

/// Returns the value of an attribute in a list of attributes.
pub(super) fn find(mut attributes: &[u8], kind: u16) -> Option<&[u8]> {
    loop {
        let length = usize::from(u16::from_ne_bytes(field(attributes, 0)?));
        let value = attributes.get(ATTRIBUTE_HEADER_BYTES..length)?;
        if u16::from_ne_bytes(field(attributes, 2)?) & libc::NLA_TYPE_MASK as u16 == kind {
            return Some(value);
        }
        attributes = attributes.get(length.next_multiple_of(4)..)?;
    }
}

/// Sends messages that change something. Returns the first error.
pub(super) fn request(protocol: SockProtocol, messages: &[u8]) -> io::Result<()> {
    query(protocol, messages, |_| {})
}

/// Sends messages, and visits the body of each reply. Returns the first error.
pub(super) fn query(protocol: SockProtocol, messages: &[u8], mut visit: impl FnMut(&[u8])) -> io::Result<()> {
    let socket = socket(AddressFamily::Netlink, SockType::Raw, SockFlag::SOCK_CLOEXEC, protocol)?;
    send(socket.as_raw_fd(), messages, MsgFlags::empty())?;
    let mut buffer = vec![0; BUFFER_BYTES];
    loop {
        // The kernel handles requests within `send`, and is silent about changes that succeed. It continues a dump within `recv`.
        let mut replies = match recv(socket.as_raw_fd(), &mut buffer, MsgFlags::MSG_DONTWAIT) {
            Ok(0) | Err(nix::Error::EAGAIN) => return Ok(()),
            Ok(length) => &buffer[..length],
            Err(error) => return Err(error.into()),
        };
        while let (Some(length), Some(kind)) = (field(replies, 0), field(replies, 4)) {
            let length = u32::from_ne_bytes(length) as usize;
            // The report of an error repeats the request, and may be longer than the buffer.
            let body =
                replies.get(HEADER_BYTES..length.min(replies.len())).ok_or(io::ErrorKind::InvalidData)?;
            if matches!(i32::from(u16::from_ne_bytes(kind)), libc::NLMSG_ERROR | libc::NLMSG_DONE) {
                return match field(body, 0).map_or(0, i32::from_ne_bytes) {
                    0 => Ok(()),
                    code => Err(io::Error::from_raw_os_error(-code)),
                };
            }
            visit(body);
            replies = replies.get(length.next_multiple_of(4)..).unwrap_or_default();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn attributes_are_found_and_truncated_ones_are_not() {
        let all = [text(1, "odd length"), nested(2, &[attribute(7, &[42])])].concat();
        assert_eq!(find(&all, 2).and_then(|inner| find(inner, 7)), Some(&[42][..]));
        assert_eq!(find(&all, 3), None);
        assert!((0..all.len()).all(|length| find(&all[..length], 2).is_none()));
        assert_eq!(find(&[0; 8], 2), None, "an attribute without a length");
    }
}
