//! Text encodings of bytes. Source: RFC 4648.

const BASE32: &[u8; 32] = b"abcdefghijklmnopqrstuvwxyz234567";

/// Encodes bytes as lower-case base32 without padding.
pub(super) fn base32(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len().div_ceil(5) * 8);
    for chunk in bytes.chunks(5) {
        let bits =
            chunk.iter().fold(0u64, |bits, byte| bits << 8 | u64::from(*byte)) << (8 * (5 - chunk.len()));
        let letters = (8 * chunk.len()).div_ceil(5);
        text.extend((0..letters).map(|index| char::from(BASE32[(bits >> (35 - 5 * index) & 31) as usize])));
    }
    text
}

/// Reports whether a text consists of characters of [`base32`].
pub(super) fn is_base32(text: &str) -> bool {
    text.bytes().all(|letter| BASE32.contains(&letter))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_match_the_test_vectors_of_the_rfc() {
        let base32_vectors = ["", "my", "mzxq", "mzxw6", "mzxw6yq", "mzxw6ytb", "mzxw6ytboi"];
        for (length, expected) in base32_vectors.into_iter().enumerate() {
            let bytes = &b"foobar"[..length];
            assert_eq!(base32(bytes), expected);
        }
    }
}
