//! Lists listening sockets by netlink (sock_diag). The kernel filters by state, so established connections
//! cost nothing, however many there are.
//!
//! Replies are binary structures of the kernel. They are parsed with bounds checks: a truncated or invalid
//! reply is an error, never a panic. Source: Linux `include/uapi/linux/{netlink,sock_diag,inet_diag}.h`.

use std::io::{self, IoSliceMut};
use std::os::fd::{AsRawFd, OwnedFd};

use nix::errno::Errno;
use nix::sys::socket::sockopt::ReceiveTimeout;
use nix::sys::socket::{
    AddressFamily, MsgFlags, NetlinkAddr, SockFlag, SockProtocol, SockType, connect, recvmsg, send,
    setsockopt, socket,
};
use nix::sys::time::{TimeVal, TimeValLike};

use super::sockets::{ListeningSockets, Table};

/// Types of netlink messages.
const SOCK_DIAG_BY_FAMILY: u16 = 20;
const NLMSG_ERROR: u16 = 2;
const NLMSG_DONE: u16 = 3;
/// `NLM_F_REQUEST | NLM_F_DUMP`.
const REQUEST_DUMP: u16 = 0x1 | 0x300;
/// Sizes of `nlmsghdr`, `inet_diag_req_v2` and `inet_diag_msg`.
const HEADER_BYTES: usize = 16;
const REQUEST_BYTES: usize = 56;
const SOCKET_BYTES: usize = 72;
/// Offsets of the port and the inode in an `inet_diag_msg`.
const PORT: usize = 4;
const INODE: usize = 68;
/// Offsets of the address family and the state in an `inet_diag_msg`.
const FAMILY: usize = 0;
const STATE: usize = 1;
/// Size of the receive buffer. Source: the kernel sends at most 32 KiB at once.
const BUFFER_BYTES: usize = 32 << 10;
/// Timeout for a reply. The kernel replies within the system call, so only a bug in this module can exceed
/// it. Not in Mesos.
const REPLY_TIMEOUT_SECONDS: i64 = 5;

/// Returns the listening sockets of a table.
///
/// # Errors
/// The kernel does not support netlink for this table, or its reply is invalid.
pub(super) fn listening(table: Table) -> io::Result<ListeningSockets> {
    let family = AddressFamily::Netlink;
    let netlink = socket(family, SockType::Raw, SockFlag::SOCK_CLOEXEC, SockProtocol::NetlinkSockDiag)?;
    // After this, only the kernel can send to the socket.
    connect(netlink.as_raw_fd(), &NetlinkAddr::new(0, 0))?;
    setsockopt(&netlink, ReceiveTimeout, &TimeVal::seconds(REPLY_TIMEOUT_SECONDS))?;
    let sequence = u32::from(table.number());
    send(netlink.as_raw_fd(), &request(table, sequence), MsgFlags::empty())?;
    receive(&netlink, table, sequence)
}

fn receive(netlink: &OwnedFd, table: Table, sequence: u32) -> io::Result<ListeningSockets> {
    let mut found = ListeningSockets::default();
    let mut buffer = vec![0; BUFFER_BYTES];
    loop {
        let mut part = [IoSliceMut::new(&mut buffer)];
        let received = match recvmsg::<NetlinkAddr>(netlink.as_raw_fd(), &mut part, None, MsgFlags::empty()) {
            Err(Errno::EINTR) => continue,
            received => received?,
        };
        let (bytes, flags) = (received.bytes, received.flags);
        if flags.contains(MsgFlags::MSG_TRUNC) || bytes == 0 {
            return Err(invalid("a truncated reply"));
        }
        if read(&buffer[..bytes], table, sequence, &mut found)? {
            return Ok(found);
        }
    }
}

/// Encodes a request for all listening sockets of a table.
fn request(table: Table, sequence: u32) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(HEADER_BYTES + REQUEST_BYTES);
    bytes.extend(((HEADER_BYTES + REQUEST_BYTES) as u32).to_ne_bytes());
    bytes.extend(SOCK_DIAG_BY_FAMILY.to_ne_bytes());
    bytes.extend(REQUEST_DUMP.to_ne_bytes());
    bytes.extend(sequence.to_ne_bytes());
    // Port ID of the sender, which the kernel fills in.
    bytes.extend(0_u32.to_ne_bytes());
    bytes.extend([table.family(), table.protocol(), 0, 0]);
    bytes.extend((1_u32 << table.state()).to_ne_bytes());
    // Zeros select all sockets.
    bytes.resize(HEADER_BYTES + REQUEST_BYTES, 0);
    bytes
}

/// Parses received messages. Returns whether they included the last one.
fn read(mut bytes: &[u8], table: Table, sequence: u32, found: &mut ListeningSockets) -> io::Result<bool> {
    while !bytes.is_empty() {
        let length = u32_at(bytes, 0)? as usize;
        if length < HEADER_BYTES {
            return Err(invalid("a message that is shorter than its header"));
        }
        let message =
            bytes.get(..length).ok_or_else(|| invalid("a message that is longer than the reply"))?;
        let body = &message[HEADER_BYTES..];
        if u32_at(message, 8)? == sequence {
            match u16_at(message, 4)? {
                // Both types can have an error code.
                NLMSG_DONE => return check_error_code(body).map(|()| true),
                NLMSG_ERROR => {
                    check_error_code(body)?;
                    return Err(invalid("an unexpected acknowledgement"));
                }
                SOCK_DIAG_BY_FAMILY => found.insert(parse_socket(body, table)?),
                // Skips unknown messages: the kernel defines no other types.
                _ => {}
            }
        }
        // Messages are aligned to four bytes.
        bytes = bytes.get(length.next_multiple_of(4)..).unwrap_or_default();
    }
    Ok(false)
}

/// Parses a socket. Returns its inode and port if it is listening.
fn parse_socket(body: &[u8], table: Table) -> io::Result<Option<(u64, u16)>> {
    if body.len() < SOCKET_BYTES {
        return Err(invalid("a truncated socket"));
    }
    let port = u16::from_be_bytes([body[PORT], body[PORT + 1]]);
    let inode = u32_at(body, INODE)?;
    let is_listening = body[FAMILY] == table.family() && body[STATE] == table.state();
    Ok(is_listening.then_some((u64::from(inode), port)))
}

/// Returns the error in a final message, if it has one.
fn check_error_code(body: &[u8]) -> io::Result<()> {
    let Some(number) = body.get(..4).and_then(|bytes| bytes.try_into().ok()).map(i32::from_ne_bytes) else {
        return Ok(());
    };
    match number {
        i32::MIN..0 => Err(io::Error::from_raw_os_error(number.saturating_neg())),
        _ => Ok(()),
    }
}

fn u32_at(bytes: &[u8], at: usize) -> io::Result<u32> {
    let four = bytes.get(at..at + 4).and_then(|four| four.try_into().ok());
    four.map(u32::from_ne_bytes).ok_or_else(|| invalid("a truncated header"))
}

fn u16_at(bytes: &[u8], at: usize) -> io::Result<u16> {
    let two = bytes.get(at..at + 2).and_then(|two| two.try_into().ok());
    two.map(u16::from_ne_bytes).ok_or_else(|| invalid("a truncated header"))
}

fn invalid(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("the kernel sent {what}"))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    const SEQUENCE: u32 = 7;

    /// Encodes a message with the kernel's padding.
    fn message(kind: u16, body: &[u8]) -> Vec<u8> {
        let mut bytes = ((HEADER_BYTES + body.len()) as u32).to_ne_bytes().to_vec();
        bytes.extend(kind.to_ne_bytes());
        bytes.extend([0; 2]);
        bytes.extend(SEQUENCE.to_ne_bytes());
        bytes.extend([0; 4]);
        bytes.extend(body);
        bytes.resize(bytes.len().next_multiple_of(4), 0);
        bytes
    }

    fn listener(port: u16, inode: u32) -> Vec<u8> {
        let mut body = vec![0; SOCKET_BYTES];
        (body[FAMILY], body[STATE]) = (Table::Tcp4.family(), Table::Tcp4.state());
        body[PORT..PORT + 2].copy_from_slice(&port.to_be_bytes());
        body[INODE..].copy_from_slice(&inode.to_ne_bytes());
        // Attributes follow, which the parser skips.
        body.extend([8, 0, 1, 0, 9, 9, 9, 9]);
        message(SOCK_DIAG_BY_FAMILY, &body)
    }

    fn parse(bytes: &[u8]) -> (io::Result<bool>, BTreeMap<u64, u16>) {
        let mut found = ListeningSockets::default();
        let finished = read(bytes, Table::Tcp4, SEQUENCE, &mut found);
        (finished, found.ports)
    }

    #[test]
    fn reply_is_parsed_up_to_its_last_message() {
        let done = message(NLMSG_DONE, &0_i32.to_ne_bytes());
        let (finished, found) = parse(&[listener(80, 1), listener(8080, 2)].concat());
        assert!(!finished.unwrap());
        assert_eq!(found, BTreeMap::from([(1, 80), (2, 8080)]));
        let (finished, found) = parse(&[listener(80, 1), done].concat());
        assert!(finished.unwrap() && found.len() == 1);
        // The last message may have an error code.
        let error = message(NLMSG_DONE, &(-2_i32).to_ne_bytes());
        assert_eq!(parse(&error).0.unwrap_err().raw_os_error(), Some(2));
        let error = message(NLMSG_ERROR, &(-1_i32).to_ne_bytes());
        assert_eq!(parse(&error).0.unwrap_err().raw_os_error(), Some(1));
    }

    #[test]
    fn truncated_replies_are_errors() {
        let complete = listener(80, 1);
        for length in 1..complete.len() {
            assert!(parse(&complete[..length]).0.is_err(), "{length}");
        }
        for length in [0_u32, 1, 15, 17, 1 << 20, u32::MAX] {
            let mut damaged = complete.clone();
            damaged[..4].copy_from_slice(&length.to_ne_bytes());
            assert!(parse(&damaged).0.is_err(), "{length}");
        }
        assert!(parse(&message(SOCK_DIAG_BY_FAMILY, &[0; SOCKET_BYTES - 1])).0.is_err());
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_do_not_panic(bytes in prop::collection::vec(any::<u8>(), 0..300)) {
            let _ = parse(&bytes);
        }

        #[test]
        fn damaged_replies_do_not_panic(
            at in 0_usize..300,
            to: u8,
            cut in 0_usize..300,
            ports in prop::collection::vec(any::<u16>(), 1..4),
        ) {
            let sockets = ports.iter().map(|port| listener(*port, u32::from(*port)));
            let mut bytes: Vec<u8> = sockets.flatten().collect();
            let last = bytes.len() - 1;
            bytes[at.min(last)] = to;
            bytes.truncate(cut.max(1));
            let (_, found) = parse(&bytes);
            prop_assert!(found.len() <= ports.len());
        }
    }
}
