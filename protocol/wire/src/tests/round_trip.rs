//! Converts random messages of all types between both formats, and checks that they do not change.

use proptest::prelude::*;

use super::Codec;
use super::fixed_cases;
use crate::Format::{Json, Protobuf};
use crate::bytes::{WireType, put_delimited, put_tag, put_varint, wire_type};
use crate::tables::{CODECS, Field, Kind, Label, Message};

/// A random number generator with a seed (splitmix64).
pub(crate) struct Rng {
    state: u64,
    /// Whether all fields with a default are set. Such fields are always printed, so that parsing the JSON sets them.
    complete: bool,
}

impl Rng {
    pub(crate) fn new(seed: u64, complete: bool) -> Rng {
        Rng { state: seed, complete }
    }

    pub(crate) fn next(&mut self) -> u64 {
        self.state = self.state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut bits = self.state;
        bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        bits ^ (bits >> 31)
    }

    pub(crate) fn below(&mut self, bound: usize) -> usize {
        usize::try_from(self.next() % bound.max(1) as u64).unwrap()
    }

    pub(crate) fn one_in(&mut self, count: usize) -> bool {
        self.below(count) == 0
    }
}

/// Returns a random message as other programs may encode it: with fields in any order, unknown fields, unknown enum
/// values, and messages in two pieces.
pub(crate) fn message(table: &'static Message, rng: &mut Rng, depth: usize) -> Vec<u8> {
    let mut pieces: Vec<Vec<u8>> = Vec::new();
    for field in table.fields {
        let count = match field.label {
            Label::Required => 1,
            Label::Optional if field.default.is_some() && rng.complete => 1,
            Label::Optional => usize::from(rng.one_in(2 + depth)),
            Label::Repeated | Label::Map => rng.below(4usize.saturating_sub(depth)),
        };
        for _ in 0..count {
            pieces.push(occurrence(field, rng, depth));
        }
        if field.label == Label::Optional && rng.one_in(20) {
            pieces.push(unknown_value(field, rng));
        }
    }
    if rng.one_in(10) {
        let mut unknown = Vec::new();
        put_delimited(&mut unknown, 10_000, b"unknown");
        pieces.push(unknown);
    }
    for index in (1..pieces.len()).rev() {
        pieces.swap(index, rng.below(index + 1));
    }
    pieces.concat()
}

fn occurrence(field: &Field, rng: &mut Rng, depth: usize) -> Vec<u8> {
    let mut out = Vec::new();
    match field.kind {
        Kind::Message(table) => {
            let content = message(table, rng, depth + 1);
            put_delimited(&mut out, field.number, &content);
            // Several occurrences are merged into one message.
            if field.label == Label::Optional && rng.one_in(10) {
                put_delimited(&mut out, field.number, b"");
            }
        }
        Kind::String => put_delimited(&mut out, field.number, text(rng).as_bytes()),
        Kind::Bytes => {
            let content: Vec<u8> = (0..rng.below(20)).map(|_| rng.next().to_le_bytes()[0]).collect();
            put_delimited(&mut out, field.number, &content);
        }
        kind => {
            put_tag(&mut out, field.number, wire_type(kind));
            match kind {
                Kind::Double => out.extend_from_slice(&double(rng).to_le_bytes()),
                Kind::Enum(names) => {
                    let number = names.values[rng.below(names.values.len())].1;
                    put_varint(&mut out, i64::from(number).cast_unsigned());
                }
                Kind::Bool => put_varint(&mut out, rng.next() % 2),
                Kind::Int32 => {
                    put_varint(&mut out, i64::from(whole(rng).cast_signed() as i32).cast_unsigned())
                }
                Kind::Uint32 => put_varint(&mut out, u64::from(whole(rng) as u32)),
                _ => put_varint(&mut out, whole(rng)),
            }
        }
    }
    out
}

/// Returns an occurrence that is treated as unknown: an unknown enum value, or a field with another wire type.
fn unknown_value(field: &Field, rng: &mut Rng) -> Vec<u8> {
    let mut out = Vec::new();
    match field.kind {
        Kind::Enum(_) => {
            put_tag(&mut out, field.number, WireType::Varint);
            put_varint(&mut out, 900 + rng.next() % 100);
        }
        _ => {
            put_tag(&mut out, field.number, WireType::Fixed32);
            out.extend_from_slice(&[1, 2, 3, 4]);
        }
    }
    out
}

fn whole(rng: &mut Rng) -> u64 {
    let bits = rng.next();
    bits >> rng.below(64)
}

fn double(rng: &mut Rng) -> f64 {
    match rng.below(6) {
        0 => [0.0, -0.0, f64::NAN, f64::INFINITY, f64::NEG_INFINITY, 1e21, 1e-7, f64::MIN_POSITIVE]
            [rng.below(8)],
        1 => rng.below(100_000) as f64 / 1000.0,
        2 => rng.next() as f64,
        _ => Some(f64::from_bits(rng.next())).filter(|double| !double.is_nan()).unwrap_or(0.5),
    }
}

fn text(rng: &mut Rng) -> String {
    let letters =
        ['a', 'b', '/', '"', '\\', '\n', '\t', '\u{1}', '\u{1f}', '\u{7f}', 'é', '\u{2028}', '😀', ' '];
    (0..rng.below(12)).map(|_| letters[rng.below(letters.len())]).collect()
}

/// Converts a message to both formats and back.
fn check_round_trip(codec: &Codec, bytes: &[u8], complete: bool) -> Result<(), TestCaseError> {
    let name = codec.name;
    let transcode = |from, body: &[u8], to| {
        (codec.transcode)(from, body, to).map_err(|error| TestCaseError::fail(format!("{name}: {error}")))
    };
    let normalized = transcode(Protobuf, bytes, Protobuf)?;
    prop_assert_eq!(&transcode(Protobuf, &normalized, Protobuf)?, &normalized, "{} in protobuf", name);
    let json = transcode(Protobuf, bytes, Json)?;
    prop_assert!(json.iter().all(|byte| *byte >= b' '), "{} has a control character", name);
    serde_json::from_slice::<serde_json::Value>(&json)
        .map_err(|error| TestCaseError::fail(error.to_string()))?;
    prop_assert_eq!(&transcode(Json, &json, Json)?, &json, "{} in JSON", name);
    let back = transcode(Json, &json, Protobuf)?;
    if complete {
        prop_assert_eq!(&back, &normalized, "{} through JSON", name);
    }
    prop_assert_eq!(&transcode(Protobuf, &back, Json)?, &json, "{} through both", name);
    Ok(())
}

#[test]
fn messages_of_all_types_survive_both_formats() {
    for codec in CODECS {
        for seed in 0..10 {
            let complete = seed % 2 == 0;
            let bytes = message(codec.table, &mut Rng::new(seed, complete), 0);
            check_round_trip(codec, &bytes, complete).unwrap_or_else(|error| panic!("seed {seed}: {error}"));
        }
    }
    assert!(CODECS.len() > 300);
}

proptest! {
    #![proptest_config(fixed_cases())]

    #[test]
    fn random_messages_survive_both_formats(index in 0..CODECS.len(), seed: u64, complete: bool) {
        let codec = &CODECS[index];
        let bytes = message(codec.table, &mut Rng::new(seed, complete), 0);
        check_round_trip(codec, &bytes, complete)?;
    }
}
