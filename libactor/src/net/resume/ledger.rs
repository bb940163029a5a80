//! The offsets and the frames of a resumable stream, without any I/O.
//!
//! Each frame states its position in the stream. So a new connection needs no negotiation: each side repeats its
//! unacknowledged bytes, and the other side skips the duplicates. A side acknowledges only the bytes that its reader has
//! consumed. Thus, it has room for everything that can arrive, and can always read on to the next acknowledgement.

use std::collections::VecDeque;
use std::io::{self, ErrorKind, IoSlice};

use bytes::{Buf, BufMut};

use crate::limits::{READ_BYTES, WRITE_BYTES};

const HEADER_BYTES: usize = 21;

#[derive(Clone, Copy)]
struct Header {
    /// Number of bytes of the opposite direction that the sender has consumed.
    consumed: u64,
    /// Position of the body in the stream.
    offset: u64,
    length: u32,
    /// Whether the stream ends at `offset`.
    is_close: bool,
}

impl Header {
    fn encode(self, out: &mut Vec<u8>) {
        out.put_u64_le(self.consumed);
        out.put_u64_le(self.offset);
        out.put_u32_le(self.length);
        out.put_u8(self.is_close.into());
    }

    fn decode(mut bytes: &[u8]) -> Self {
        Self {
            consumed: bytes.get_u64_le(),
            offset: bytes.get_u64_le(),
            length: bytes.get_u32_le(),
            is_close: bytes.get_u8() != 0,
        }
    }
}

/// Progress within the current frame of one direction.
#[derive(Default)]
struct Cursor {
    /// The part of the header that is still to be sent, or that has been received.
    header: Vec<u8>,
    /// Position of the next byte of a body.
    offset: u64,
    /// Remaining bytes of the body.
    left: usize,
}

/// The state that ends with a connection.
#[derive(Default)]
struct Framing {
    outgoing: Cursor,
    incoming: Cursor,
    /// The latest acknowledgement that was sent.
    announced: Option<u64>,
    has_sent_close: bool,
}

/// One side of a stream.
pub(super) struct Ledger {
    /// Maximum number of unacknowledged bytes. Both sides must have the same.
    window: usize,
    retained: VecDeque<u8>,
    /// Position of the first retained byte.
    released: u64,
    acknowledged: u64,
    unread: VecDeque<u8>,
    /// Position of the first unread byte.
    consumed: u64,
    is_closed: bool,
    is_peer_closed: bool,
    framing: Framing,
}

impl Ledger {
    pub(super) fn new(window: usize) -> Self {
        Self {
            window,
            retained: VecDeque::new(),
            released: 0,
            acknowledged: 0,
            unread: VecDeque::new(),
            consumed: 0,
            is_closed: false,
            is_peer_closed: false,
            framing: Framing::default(),
        }
    }

    /// Continues on a new connection.
    pub(super) fn restart(&mut self) {
        self.framing = Framing::default();
        self.release();
    }

    /// Appends as many bytes as the window allows, and returns their number.
    pub(super) fn write(&mut self, bytes: &[u8]) -> usize {
        let count = bytes.len().min(self.window - self.retained.len());
        self.retained.extend(&bytes[..count]);
        count
    }

    /// Ends this side's direction after the written bytes.
    pub(super) fn close(&mut self) {
        self.is_closed = true;
    }

    pub(super) fn is_closed(&self) -> bool {
        self.is_closed
    }

    pub(super) fn is_peer_closed(&self) -> bool {
        self.is_peer_closed
    }

    pub(super) fn has_room(&self) -> bool {
        self.retained.len() < self.window
    }

    /// Returns the next unread bytes.
    pub(super) fn unread(&self) -> &[u8] {
        self.unread.chunk()
    }

    pub(super) fn consume(&mut self, count: usize) {
        self.unread.advance(count);
        self.consumed += count as u64;
    }

    /// Whether the reader needs bytes, or the writer an acknowledgement.
    pub(super) fn needs_input(&self) -> bool {
        self.unread.len() < READ_BYTES || !self.has_room()
    }

    pub(super) fn has_output(&self) -> bool {
        let Framing { outgoing, announced, has_sent_close, .. } = &self.framing;
        !outgoing.header.is_empty()
            || outgoing.offset < self.written()
            || self.is_closed != *has_sent_close
            || announced.is_none_or(|announced| self.consumed - announced > self.window as u64 / 4)
    }

    /// Returns the next bytes for the connection. Call it only if there is output.
    pub(super) fn output(&mut self) -> [IoSlice<'_>; 3] {
        if self.framing.outgoing.header.is_empty() && self.framing.outgoing.left == 0 {
            self.start_frame();
        }
        let outgoing = &self.framing.outgoing;
        let start = (outgoing.offset - self.released) as usize;
        let end = start + outgoing.left;
        let (front, back) = self.retained.as_slices();
        let split = front.len();
        [
            &outgoing.header[..],
            &front[start.min(split)..end.min(split)],
            &back[start.saturating_sub(split)..end.saturating_sub(split)],
        ]
        .map(IoSlice::new)
    }

    /// Records that the connection has accepted this many bytes of the output.
    pub(super) fn sent(&mut self, count: usize) {
        let outgoing = &mut self.framing.outgoing;
        let of_header = count.min(outgoing.header.len());
        outgoing.header.drain(..of_header);
        outgoing.offset += (count - of_header) as u64;
        outgoing.left -= count - of_header;
        self.release();
    }

    /// Handles bytes from the connection.
    pub(super) fn receive(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            let received = self.received();
            let incoming = &mut self.framing.incoming;
            if incoming.left > 0 {
                let count = bytes.len().min(incoming.left);
                let duplicates = (received - incoming.offset).min(count as u64) as usize;
                self.unread.extend(&bytes[duplicates..count]);
                incoming.offset += count as u64;
                incoming.left -= count;
                bytes.advance(count);
                continue;
            }
            let count = bytes.len().min(HEADER_BYTES - incoming.header.len());
            incoming.header.extend(&bytes[..count]);
            bytes.advance(count);
            if incoming.header.len() == HEADER_BYTES {
                let header = Header::decode(&incoming.header);
                incoming.header.clear();
                self.accept(header)?;
            }
        }
        Ok(())
    }

    /// Frees the memory of a past burst.
    pub(super) fn shrink(&mut self) {
        self.retained.shrink_to_fit();
        self.unread.shrink_to_fit();
    }

    fn written(&self) -> u64 {
        self.released + self.retained.len() as u64
    }

    fn received(&self) -> u64 {
        self.consumed + self.unread.len() as u64
    }

    fn start_frame(&mut self) {
        let offset = self.framing.outgoing.offset;
        let length = ((self.written() - offset) as usize).min(WRITE_BYTES);
        let is_close = self.is_closed && length == 0;
        let header = Header { consumed: self.consumed, offset, length: length as u32, is_close };
        header.encode(&mut self.framing.outgoing.header);
        self.framing.outgoing.left = length;
        self.framing.announced = Some(self.consumed);
        self.framing.has_sent_close = is_close;
    }

    fn accept(&mut self, header: Header) -> io::Result<()> {
        let Header { consumed, offset, length, is_close } = header;
        let received = self.received();
        let is_final = is_close || self.is_peer_closed;
        let limit = if is_final { received } else { self.consumed + self.window as u64 };
        if consumed > self.written()
            || offset > received
            || offset + u64::from(length) > limit
            || (is_close && offset != received)
        {
            return Err(io::Error::new(ErrorKind::InvalidData, "the peer has sent an offset out of range"));
        }
        self.framing.incoming.offset = offset;
        self.framing.incoming.left = length as usize;
        self.is_peer_closed = is_final;
        self.acknowledged = self.acknowledged.max(consumed);
        self.release();
        Ok(())
    }

    /// Drops the acknowledged bytes, except for those that the current frame has announced.
    fn release(&mut self) {
        let outgoing = &mut self.framing.outgoing;
        if outgoing.left == 0 {
            outgoing.offset = outgoing.offset.max(self.acknowledged);
        }
        let released = self.acknowledged.min(outgoing.offset);
        self.retained.advance((released - self.released) as usize);
        self.released = released;
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const WINDOW: usize = 64;

    struct Side {
        ledger: Ledger,
        written: Vec<u8>,
        read: Vec<u8>,
        in_transit: Vec<u8>,
    }

    impl Side {
        fn new() -> Self {
            Self { ledger: Ledger::new(WINDOW), written: vec![], read: vec![], in_transit: vec![] }
        }

        fn write(&mut self, count: usize) {
            let bytes: Vec<_> = (self.written.len()..).take(count).map(|at| (at % 251) as u8).collect();
            let count = self.ledger.write(&bytes);
            self.written.extend(&bytes[..count]);
        }

        fn read(&mut self, count: usize) {
            let count = count.min(self.ledger.unread().len());
            self.read.extend(&self.ledger.unread()[..count]);
            self.ledger.consume(count);
        }

        fn send(&mut self, count: usize) {
            if self.ledger.has_output() {
                let output = self.ledger.output();
                let bytes: Vec<_> = output.iter().flat_map(|slice| slice.to_vec()).take(count).collect();
                self.ledger.sent(bytes.len());
                self.in_transit.extend(bytes);
            }
        }

        fn deliver(&mut self, count: usize, to: &mut Self) {
            let count = count.min(self.in_transit.len());
            to.ledger.receive(self.in_transit.drain(..count).as_slice()).unwrap();
            assert!(to.ledger.unread.len() <= WINDOW);
        }
    }

    fn settle(sides: &mut [Side; 2]) {
        for _ in 0..16 {
            sides.swap(0, 1);
            let [one, other] = sides;
            one.send(usize::MAX);
            one.deliver(usize::MAX, other);
            other.read(usize::MAX);
        }
    }

    proptest! {
        #[test]
        fn bytes_arrive_once_and_in_order_wherever_connections_are_cut(
            steps in prop::collection::vec((0..21, any::<bool>(), 1..60_usize), 0..600),
        ) {
            let mut sides = [Side::new(), Side::new()];
            for (action, swaps, count) in steps {
                sides.swap(0, swaps.into());
                let [one, other] = &mut sides;
                match action {
                    0..4 => one.write(count),
                    4..8 => one.read(count),
                    8..14 => one.send(count),
                    14..20 => one.deliver(count, other),
                    _ => for side in [one, other] {
                        side.in_transit.clear();
                        side.ledger.restart();
                    },
                }
            }
            settle(&mut sides);
            for side in &mut sides {
                prop_assert!(side.ledger.has_room() && !side.ledger.has_output());
                side.write(WINDOW);
                side.ledger.close();
            }
            settle(&mut sides);
            let [one, other] = &sides;
            prop_assert!(one.ledger.is_peer_closed() && other.ledger.is_peer_closed());
            prop_assert_eq!((&one.read, &other.read), (&other.written, &one.written));
        }
    }

    #[test]
    fn offsets_out_of_range_are_errors() {
        let valid = Header { consumed: 0, offset: 0, length: 1, is_close: false };
        for header in [
            Header { consumed: 1, ..valid },
            Header { offset: u64::MAX, ..valid },
            Header { length: WINDOW as u32 + 1, ..valid },
            Header { is_close: true, ..valid },
        ] {
            assert!(Ledger::new(WINDOW).accept(header).is_err());
        }
    }
}
