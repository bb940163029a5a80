//! Encrypts an [upload](crate::upload) that contains a file which other users cannot read. Not in Mesos.
//!
//! The client encrypts, and the agent decrypts. Masters store the result like any other upload.
//!
//! ```text
//! index = the hashes of: MARKER, the encrypted list of the chunks' keys, the encrypted chunks
//! ```
//!
//! The key of each chunk, and that of the list, is a keyed hash of its content. Equal content therefore gives equal chunks,
//! and an edit changes as few of them as in a plain upload. The key of that hash is a *salt*, which the masters derive for
//! each user. Without the salt, a chunk would confirm a guessed password.
//!
//! The key of the list is the key of the upload, and opens no other upload. It travels with the submission, and the
//! scheduler gives it only to jobs with the account of that submission (`jobs/core/src/admission/upload_keys.rs`).

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use ring::aead::{AES_256_GCM, Aad, LessSafeKey, MAX_TAG_LEN, NONCE_LEN, Nonce, UnboundKey};
use ring::hmac;
use serde::{Deserialize, Serialize};

use crate::invalid::Invalid;
use crate::private_text::WORD_VARIABLE_PREFIX;
use crate::upload::{ChunkHash, MAX_CHUNK_BYTES, UploadError, read_index};

/// The first chunk of a sealed upload.
pub const MARKER: &[u8] = b"meseta: sealed upload, format 1\n";
/// Maximum size of the content of an encrypted chunk, in bytes.
pub const MAX_CONTENT_BYTES: usize = MAX_CHUNK_BYTES - MAX_TAG_LEN;

/// The keys of sealed uploads, by the hashes of those uploads.
pub type UploadKeys = BTreeMap<ChunkHash, UploadKey>;

/// The secrets that a submission has for a sealed upload.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct UploadKey {
    /// Opens the upload.
    pub key: UploadSecret,
    /// The hash that the upload would have without a seal. It is the same for all users and salts.
    pub content: UploadSecret,
}

/// A salt or a key. It is written like a hash, and `Debug` does not show it.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct UploadSecret(ChunkHash);

impl fmt::Debug for UploadSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("UploadSecret(..)")
    }
}

impl FromStr for UploadSecret {
    type Err = Invalid;

    fn from_str(text: &str) -> Result<Self, Invalid> {
        text.parse().map(Self)
    }
}

/// Returns the only nonce. That is safe because no key encrypts two different contents.
fn nonce() -> Nonce {
    Nonce::assume_unique_for_key([0; NONCE_LEN])
}

impl UploadSecret {
    /// Returns the secret that another one gives for some content.
    pub fn derive(secret: &[u8], content: &[u8]) -> Self {
        let hash = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret), content);
        Self(ChunkHash(hash.as_ref().try_into().expect("SHA-256 must have its length")))
    }

    /// Returns the secret as text.
    pub fn reveal(&self) -> String {
        self.0.to_string()
    }

    fn cipher(&self) -> LessSafeKey {
        LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &self.0.0).expect("the key must have 256 bits"))
    }

    /// Decrypts a chunk.
    ///
    /// # Errors
    /// The chunk has another key.
    pub fn open(&self, sealed: &[u8]) -> Result<Vec<u8>, UploadError> {
        let mut content = sealed.to_vec();
        let opened = self.cipher().open_in_place(nonce(), Aad::empty(), &mut content);
        let length = opened.map_err(|_| UploadError::Private)?.len();
        content.truncate(length);
        Ok(content)
    }

    /// Decrypts the list of keys with the key of its upload.
    ///
    /// # Errors
    /// The upload has another key.
    pub fn open_list(&self, sealed: &[u8]) -> Result<Vec<Self>, UploadError> {
        Ok(read_index(&self.open(sealed)?)?.into_iter().map(Self).collect())
    }
}

/// An encrypted chunk with its key.
struct SealedChunk {
    key: UploadSecret,
    content: Vec<u8>,
}

impl SealedChunk {
    fn new(salt: UploadSecret, content: &[u8]) -> Self {
        let key = UploadSecret::derive(&salt.0.0, content);
        let mut content = content.to_vec();
        key.cipher()
            .seal_in_place_append_tag(nonce(), Aad::empty(), &mut content)
            .expect("a chunk must be within the limit of AES-GCM");
        Self { key, content }
    }
}

/// Encrypts the chunks of one upload in their order.
pub struct UploadSealer {
    salt: UploadSecret,
    keys: Vec<u8>,
    plain_index: Vec<u8>,
}

impl UploadSealer {
    /// Starts an upload with the salt of its user.
    pub fn new(salt: UploadSecret) -> Self {
        Self { salt, keys: Vec::new(), plain_index: Vec::new() }
    }

    /// Encrypts the next chunk, which has at most [`MAX_CONTENT_BYTES`].
    pub fn seal(&mut self, content: &[u8]) -> Vec<u8> {
        self.plain_index.extend(ChunkHash::of(content).0);
        let SealedChunk { key, content } = SealedChunk::new(self.salt, content);
        self.keys.extend(key.0.0);
        content
    }

    /// Returns the secrets of the upload, and the encrypted list of the chunks' keys.
    pub fn finish(self) -> (UploadKey, Vec<u8>) {
        let list = SealedChunk::new(self.salt, &self.keys);
        (UploadKey { key: list.key, content: UploadSecret(ChunkHash::of(&self.plain_index)) }, list.content)
    }
}

/// Splits the index of a sealed upload into the list of keys and the content. Returns `None` for a plain upload.
pub fn split_index(index: &[ChunkHash]) -> Option<(ChunkHash, &[ChunkHash])> {
    let [first, list, content @ ..] = index else { return None };
    (*first == ChunkHash::of(MARKER)).then_some((*list, content))
}

/// Returns the name of the secret variable that carries the key of an upload to the agent. No command gets it.
pub fn key_variable(upload: ChunkHash) -> String {
    format!("{WORD_VARIABLE_PREFIX}UPLOAD_{upload}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::upload::{MAX_CHUNKS, write_index};

    fn seal(user: &str, contents: [&str; 2]) -> ([Vec<u8>; 2], (UploadKey, Vec<u8>)) {
        let mut sealer = UploadSealer::new(UploadSecret::derive(b"cluster", user.as_bytes()));
        (contents.map(|content| sealer.seal(content.as_bytes())), sealer.finish())
    }

    #[test]
    fn uploads_of_one_user_share_their_equal_chunks_but_not_their_keys() {
        let (chunks, (own, list)) = seal("ann", ["code", "password"]);
        let (edited, (other, _)) = seal("ann", ["code", "another"]);
        assert_eq!(chunks[0], edited[0]);
        let (of_eve, (key_of_eve, _)) = seal("eve", ["code", "password"]);
        assert_ne!(chunks[0], of_eve[0]);
        assert!(own.content == key_of_eve.content && own.content != other.content);
        assert_eq!(own.key.open_list(&list).unwrap()[1].open(&chunks[1]).unwrap(), b"password");
        assert_eq!(other.key.open_list(&list), Err(UploadError::Private));
    }

    #[test]
    fn list_of_the_largest_upload_fits_into_a_chunk() {
        assert!(write_index(&vec![ChunkHash::of(b""); MAX_CHUNKS - 2]).len() <= MAX_CONTENT_BYTES);
    }
}
