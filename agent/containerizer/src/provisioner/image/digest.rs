//! Digests, by which images name their parts.

use std::fmt;
use std::io::{self, Read};

use ring::digest::{Context, SHA256};
use serde::{Deserialize, Serialize};

const PREFIX: &str = "sha256:";
/// Length of an abbreviated digest. The names of all layers of an image must fit into the options of one mount.
const SHORT_DIGITS: usize = 24;

/// `sha256:` and 64 hexadecimal digits, so that it is safe in paths and URLs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub struct Digest(String);

/// A text is not a digest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a digest must be 'sha256:' and 64 hexadecimal digits")]
pub struct InvalidDigest;

impl TryFrom<String> for Digest {
    type Error = InvalidDigest;

    fn try_from(text: String) -> Result<Self, InvalidDigest> {
        if protocol::container::is_digest(&text) { Ok(Self(text)) } else { Err(InvalidDigest) }
    }
}

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl Digest {
    /// Returns the first 64 bits.
    pub(crate) fn number(&self) -> u64 {
        u64::from_str_radix(&self.hex()[..16], 16).expect("a digest has hexadecimal digits")
    }

    pub fn of(bytes: impl AsRef<[u8]>) -> Self {
        Self::from_hash(ring::digest::digest(&SHA256, bytes.as_ref()).as_ref())
    }

    fn from_hash(hash: &[u8]) -> Self {
        Self(hash.iter().fold(PREFIX.to_owned(), |text, byte| text + &format!("{byte:02x}")))
    }

    pub(crate) fn hex(&self) -> &str {
        &self.0[PREFIX.len()..]
    }

    pub(crate) fn short(&self) -> &str {
        &self.hex()[..SHORT_DIGITS]
    }

    /// Checks that content has this digest.
    pub(super) fn verify(&self, actual: &Self) -> io::Result<()> {
        if self == actual {
            Ok(())
        } else {
            Err(io::Error::new(
                io::ErrorKind::InvalidData,
                format!("the content has the digest {actual} instead of {self}"),
            ))
        }
    }
}

/// Computes the digest of everything that is read.
pub(super) struct Hashing<R>(R, Context);

impl<R: Read> Hashing<R> {
    pub(super) fn new(reader: R) -> Self {
        Self(reader, Context::new(&SHA256))
    }

    /// Reads the rest, and returns the digest.
    pub(super) fn finish(mut self) -> io::Result<Digest> {
        io::copy(&mut self, &mut io::sink())?;
        Ok(self.digest_so_far())
    }

    /// Returns the digest of the bytes that have been read.
    pub(super) fn digest_so_far(self) -> Digest {
        Digest::from_hash(self.1.finish().as_ref())
    }
}

impl<R: Read> Read for Hashing<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.0.read(buffer)?;
        self.1.update(&buffer[..count]);
        Ok(count)
    }
}
