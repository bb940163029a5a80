//! RecordIO: each record is its length in decimal digits, a line feed, and the content.

use std::io::Write as _;

use bytes::Bytes;
use thiserror::Error;

/// Encodes a record.
pub fn record(body: &[u8]) -> Bytes {
    let mut out = Vec::with_capacity(body.len() + MAX_DIGITS + 1);
    writeln!(out, "{}", body.len()).expect("a Vec takes what is written");
    out.extend_from_slice(body);
    Bytes::from(out)
}

/// Digits of the largest `usize`.
const MAX_DIGITS: usize = 20;

/// The error for an invalid stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum Error {
    /// A length contains another character than a digit.
    #[error("expected the length of a record in decimal digits, but found byte {0:#04x}")]
    Length(u8),
    /// A length is missing.
    #[error("expected the length of a record in decimal digits, but found an empty line")]
    Empty,
    /// A record is longer than the limit, in bytes.
    #[error("a record is longer than {0} bytes")]
    TooLong(usize),
}

/// Splits a stream into records. Buffers at most one record.
#[derive(Debug)]
pub struct Decoder {
    limit: usize,
    /// The length of the current record, once it is known.
    length: Option<usize>,
    /// The value of the digits that were read of the next length.
    digits: Option<usize>,
    body: Vec<u8>,
    failed: Option<Error>,
}

impl Decoder {
    /// Creates a decoder that rejects records longer than `limit` bytes.
    pub fn new(limit: usize) -> Decoder {
        Decoder { limit, length: None, digits: None, body: Vec::new(), failed: None }
    }

    /// Decodes the next part of the stream, and returns the records that are complete.
    ///
    /// # Errors
    /// If the stream is invalid or a record is too long. Complete records in the same part are lost then, and all
    /// further calls return the same error.
    pub fn feed(&mut self, piece: &[u8]) -> Result<Vec<Bytes>, Error> {
        if let Some(failed) = self.failed {
            return Err(failed);
        }
        let records = self.records(piece);
        if let Err(error) = &records {
            self.failed = Some(*error);
            self.body = Vec::new();
        }
        records
    }

    /// Whether the last record is incomplete. A stream must not end in that state.
    pub fn is_within_record(&self) -> bool {
        self.length.is_some() || self.digits.is_some()
    }

    fn records(&mut self, mut piece: &[u8]) -> Result<Vec<Bytes>, Error> {
        let mut records = Vec::new();
        loop {
            if let Some(length) = self.length {
                let (taken, rest) = piece.split_at(piece.len().min(length - self.body.len()));
                piece = rest;
                self.body.extend_from_slice(taken);
                if self.body.len() < length {
                    return Ok(records);
                }
                records.push(Bytes::from(std::mem::take(&mut self.body)));
                self.length = None;
            }
            let Some((byte, rest)) = piece.split_first() else { return Ok(records) };
            piece = rest;
            self.header(*byte)?;
        }
    }

    fn header(&mut self, byte: u8) -> Result<(), Error> {
        match byte {
            b'\n' => self.length = Some(self.digits.take().ok_or(Error::Empty)?),
            b'0'..=b'9' => {
                let digit = usize::from(byte - b'0');
                let length =
                    self.digits.unwrap_or(0).checked_mul(10).and_then(|length| length.checked_add(digit));
                let length =
                    length.filter(|length| *length <= self.limit).ok_or(Error::TooLong(self.limit))?;
                self.digits = Some(length);
            }
            _ => return Err(Error::Length(byte)),
        }
        Ok(())
    }
}
