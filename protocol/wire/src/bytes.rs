//! The encoding of protobuf: tags, varints, and skipping of unknown fields.

use super::tables::Kind;
use crate::limits::MAX_MESSAGE_DEPTH;

/// The wire type of a field: how its value is encoded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum WireType {
    Varint,
    Fixed64,
    Delimited,
    GroupStart,
    GroupEnd,
    Fixed32,
}

/// The error for bytes that are not valid protobuf.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Malformed;

/// Reads fields from the front of a slice.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Cursor<'a> {
    bytes: &'a [u8],
    pub(crate) at: usize,
}

/// An encoded field.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Raw<'a> {
    pub(crate) number: u32,
    pub(crate) wire_type: WireType,
    /// The value of a varint or fixed-size field.
    pub(crate) value: u64,
    /// The content of a length-delimited field.
    pub(crate) content: &'a [u8],
}

impl<'a> Cursor<'a> {
    pub(crate) fn new(bytes: &'a [u8]) -> Cursor<'a> {
        Cursor { bytes, at: 0 }
    }

    pub(crate) fn is_at_end(&self) -> bool {
        self.at >= self.bytes.len()
    }

    #[inline]
    pub(crate) fn varint(&mut self) -> Result<u64, Malformed> {
        match self.bytes.get(self.at) {
            Some(byte) if *byte < 0x80 => {
                self.at += 1;
                Ok(u64::from(*byte))
            }
            _ => self.long_varint(),
        }
    }

    fn long_varint(&mut self) -> Result<u64, Malformed> {
        let mut value = 0u64;
        for shift in (0..70).step_by(7) {
            let byte = *self.bytes.get(self.at).ok_or(Malformed)?;
            self.at += 1;
            if shift == 63 && byte > 1 {
                return Err(Malformed);
            }
            value |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok(value);
            }
        }
        Err(Malformed)
    }

    #[inline]
    fn take(&mut self, length: usize) -> Result<&'a [u8], Malformed> {
        let end = self.at.checked_add(length).ok_or(Malformed)?;
        let bytes = self.bytes.get(self.at..end).ok_or(Malformed)?;
        self.at = end;
        Ok(bytes)
    }

    /// Reads the next field. Skips the content of a group.
    #[inline]
    pub(crate) fn field(&mut self) -> Result<Raw<'a>, Malformed> {
        let raw = self.field_or_group()?;
        match raw.wire_type {
            WireType::GroupEnd => Err(Malformed),
            WireType::GroupStart => self.skip_group(raw.number).map(|()| raw),
            _ => Ok(raw),
        }
    }

    fn skip_group(&mut self, number: u32) -> Result<(), Malformed> {
        let mut open = vec![number];
        while let Some(number) = open.last() {
            let inner = self.field_or_group()?;
            match inner.wire_type {
                WireType::GroupEnd if inner.number != *number => return Err(Malformed),
                WireType::GroupEnd => drop(open.pop()),
                WireType::GroupStart if open.len() >= MAX_MESSAGE_DEPTH => return Err(Malformed),
                WireType::GroupStart => open.push(inner.number),
                _ => {}
            }
        }
        Ok(())
    }

    #[inline]
    fn field_or_group(&mut self) -> Result<Raw<'a>, Malformed> {
        let tag = u32::try_from(self.varint()?).map_err(|_| Malformed)?;
        let mut value = 0;
        let mut content = &[][..];
        let wire_type = match tag & 7 {
            0 => {
                value = self.varint()?;
                WireType::Varint
            }
            1 => {
                value = u64::from_le_bytes(self.take(8)?.try_into().map_err(|_| Malformed)?);
                WireType::Fixed64
            }
            2 => {
                let length = usize::try_from(self.varint()?).map_err(|_| Malformed)?;
                content = self.take(length)?;
                WireType::Delimited
            }
            3 => WireType::GroupStart,
            4 => WireType::GroupEnd,
            5 => {
                value = u64::from(u32::from_le_bytes(self.take(4)?.try_into().map_err(|_| Malformed)?));
                WireType::Fixed32
            }
            _ => return Err(Malformed),
        };
        let number = tag >> 3;
        if number == 0 {
            return Err(Malformed);
        }
        Ok(Raw { number, wire_type, value, content })
    }
}

/// Returns the wire type of a kind of field.
pub(crate) fn wire_type(kind: Kind) -> WireType {
    match kind {
        Kind::Double => WireType::Fixed64,
        Kind::Int64 | Kind::Uint64 | Kind::Int32 | Kind::Uint32 | Kind::Bool | Kind::Enum(_) => {
            WireType::Varint
        }
        Kind::String | Kind::Bytes | Kind::Message(_) => WireType::Delimited,
    }
}

pub(crate) fn put_varint(out: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        out.push(value.to_le_bytes()[0] | 0x80);
        value >>= 7;
    }
    out.push(value.to_le_bytes()[0]);
}

pub(crate) fn put_tag(out: &mut Vec<u8>, number: u32, wire_type: WireType) {
    let low = match wire_type {
        WireType::Varint => 0,
        WireType::Fixed64 => 1,
        WireType::Delimited => 2,
        WireType::GroupStart => 3,
        WireType::GroupEnd => 4,
        WireType::Fixed32 => 5,
    };
    put_varint(out, u64::from(number << 3 | low));
}

pub(crate) fn put_delimited(out: &mut Vec<u8>, number: u32, content: &[u8]) {
    put_tag(out, number, WireType::Delimited);
    put_varint(out, content.len() as u64);
    out.extend_from_slice(content);
}

/// Bytes reserved for a length that is not known yet.
const LENGTH_BYTES: usize = 4;

/// Begins a length-delimited field of unknown length. Pass the result to [`end`].
pub(crate) fn begin(out: &mut Vec<u8>, number: u32) -> usize {
    put_tag(out, number, WireType::Delimited);
    out.extend_from_slice(&[0x80, 0x80, 0x80, 0]);
    out.len()
}

/// Sets the length of the field that began at `start`.
///
/// # Errors
/// If the field is longer than 256 MiB.
pub(crate) fn end(out: &mut [u8], start: usize) -> Result<(), Malformed> {
    let length = out.len() - start;
    if length >> (7 * LENGTH_BYTES) != 0 {
        return Err(Malformed);
    }
    for (index, byte) in out[start - LENGTH_BYTES..start].iter_mut().enumerate() {
        *byte |= (length >> (7 * index)).to_le_bytes()[0] & 0x7f;
    }
    Ok(())
}
