//! Netlink requests that change the network of the calling thread. Source: `linux/netlink.h`.

use std::io;
use std::os::fd::AsRawFd;

use nix::libc;
use nix::sys::socket::{AddressFamily, MsgFlags, SockFlag, SockProtocol, SockType, recv, send, socket};

pub(super) const CREATE: u16 = libc::NLM_F_CREATE as u16;
pub(super) const EXCLUSIVE: u16 = libc::NLM_F_EXCL as u16;
pub(super) const APPEND: u16 = libc::NLM_F_APPEND as u16;
const HEADER_BYTES: usize = 16;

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

/// Sends messages. Returns the first error, or else the start of the body of the reply, if there is one.
pub(super) fn request(protocol: SockProtocol, messages: &[u8]) -> io::Result<[u8; 8]> {
    let socket = socket(AddressFamily::Netlink, SockType::Raw, SockFlag::SOCK_CLOEXEC, protocol)?;
    send(socket.as_raw_fd(), messages, MsgFlags::empty())?;
    // The kernel handles requests within `send`, and is silent about those that succeed.
    let mut reply = [0; HEADER_BYTES + 8];
    match recv(socket.as_raw_fd(), &mut reply, MsgFlags::MSG_DONTWAIT) {
        Ok(_) | Err(nix::Error::EAGAIN) => {}
        Err(error) => return Err(error.into()),
    }
    let body: [u8; 8] = std::array::from_fn(|index| reply[HEADER_BYTES + index]);
    match i32::from(u16::from_ne_bytes([reply[4], reply[5]])) {
        libc::NLMSG_ERROR => {
            Err(io::Error::from_raw_os_error(-i32::from_ne_bytes([body[0], body[1], body[2], body[3]])))
        }
        _ => Ok(body),
    }
}
