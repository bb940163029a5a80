//! Mesos's mapping between messages and JSON, which differs from that of protobuf.
//!
//! | | parsing | printing |
//! |---|---|---|
//! | fields | by their name in the schema; unknown names are ignored; `null` means not set; the last of two equal names counts | fields that are set, or that have a default and are not deprecated, in the order of the schema |
//! | enums | by name; an unknown name means not set, and is an error in required fields | by name |
//! | numbers | also as strings, with `"Infinity"`, `"-Infinity"` and `"NaN"`; the fraction is cut off in whole numbers | floating-point numbers always have a point or an exponent |
//! | bytes | base64 | base64 with padding |
//! | lists | a single value is accepted as a list of one | not printed if empty, with a few exceptions |
//! | maps | objects | objects, sorted by key |

pub(crate) mod base64;
pub(crate) mod parse;
pub(crate) mod print;
pub(crate) mod reader;

/// Returns the number of bytes at the start of a JSON string that need no escaping: those before the first quote,
/// backslash or control character.
pub(crate) fn plain_length(text: &[u8]) -> usize {
    // Tests eight bytes at a time. The high bit of each matching byte gets set. A borrow can only set wrong bits
    // above a correct one, so the lowest is always right.
    const ONES: u64 = u64::from_ne_bytes([1; 8]);
    const HIGH: u64 = ONES << 7;
    let is = |word: u64, byte: u8| {
        let zeros = word ^ (ONES * u64::from(byte));
        zeros.wrapping_sub(ONES) & !zeros
    };
    let (words, rest) = text.as_chunks::<8>();
    for (index, word) in words.iter().enumerate() {
        let word = u64::from_le_bytes(*word);
        let control = word.wrapping_sub(ONES * u64::from(b' ')) & !word;
        let found = (control | is(word, b'"') | is(word, b'\\')) & HIGH;
        if found != 0 {
            return index * 8 + found.trailing_zeros() as usize / 8;
        }
    }
    let at = rest.iter().position(|byte| matches!(byte, b'"' | b'\\' | 0..b' '));
    words.len() * 8 + at.unwrap_or(rest.len())
}
