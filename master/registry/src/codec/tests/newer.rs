//! Data written by newer programs.

use super::*;
use crate::MemberId;

/// Encodes a protobuf field: the wire type is 0 for numbers and 2 for bytes.
fn field(number: u32, content: Content<'_>) -> Vec<u8> {
    let mut out = Vec::new();
    let put = |out: &mut Vec<u8>, mut value: u64| {
        while value >= 0x80 {
            out.push(u8::try_from(value & 0x7f).unwrap() | 0x80);
            value >>= 7;
        }
        out.push(u8::try_from(value).unwrap());
    };
    match content {
        Content::Number(value) => {
            put(&mut out, u64::from(number) << 3);
            put(&mut out, value);
        }
        Content::Bytes(bytes) => {
            put(&mut out, u64::from(number) << 3 | 2);
            put(&mut out, bytes.len() as u64);
            out.extend_from_slice(bytes);
        }
    }
    out
}

enum Content<'a> {
    Number(u64),
    Bytes(&'a [u8]),
}
use Content::{Bytes, Number};

fn entry(format: u64, operation: &[Vec<u8>]) -> Vec<u8> {
    [field(1, Number(format)), field(2, Bytes(b"0.9.0")), field(3, Bytes(&operation.concat()))].concat()
}

#[test]
fn newer_data_is_reported_with_the_version_to_run() {
    let remove_master = field(24, Bytes(&field(1, Number(7))));
    let cases: [(Vec<u8>, &str); 3] = [
        (entry(2, &[field(1, Number(1)), remove_master.clone()]), "an entry of the registry has format 2"),
        (
            entry(1, &[field(1, Number(99)), remove_master.clone()]),
            "an operation of the registry has version 99",
        ),
        (
            entry(1, &[field(1, Number(1)), field(99, Bytes(b"x"))]),
            "there is an unknown operation of the registry",
        ),
    ];
    for (bytes, what) in cases {
        let error = decode_operations(&bytes).unwrap_err().to_string();
        let expected =
            format!("{what}, which this program ({PROGRAM}) does not understand: run version 0.9.0 or later");
        assert_eq!(error, expected);
    }
    // The version is reported even if nothing else can be decoded.
    let leader = field(5, Bytes(b"0.9.0"));
    let state =
        [field(1, Number(99)), field(2, Bytes(&leader)), field(6, Bytes(&field(1, Number(1))))].concat();
    let error = decode_state(&state).unwrap_err().to_string();
    assert!(error.starts_with("the registry's state has version 99, which this program"), "{error}");
    assert!(error.ends_with(": run version 0.9.0 or later"), "{error}");
    let error = decode_state(&field(1, Number(99))).unwrap_err().to_string();
    assert!(error.ends_with(": run the newest version that any master of this cluster has run"), "{error}");
}

#[test]
fn version_of_a_state_names_its_format() {
    let format = |version| decode_state(&field(1, Number(version))).map(|state| state.format.0).ok();
    assert_eq!([1, 24, 25].map(format), [Some(5), Some(5), Some(6)]);
    assert_eq!(format(u64::from(VERSION) + 1), None);
}

#[test]
fn unknown_fields_are_skipped() {
    let extra = [field(77, Number(1)), field(78, Bytes(b"more"))].concat();
    let remove_master = field(24, Bytes(&[field(1, Number(7)), extra.clone()].concat()));
    let bytes = [entry(1, &[field(1, Number(1)), extra.clone(), remove_master]), extra.clone()].concat();
    assert_eq!(decode_operations(&bytes), Ok(vec![Operation::RemoveMaster { id: MemberId(7) }]));
    let state = [encode_state(&State::default()), extra].concat();
    assert_eq!(decode_state(&state), Ok(State::default()));
}

#[test]
fn missing_required_fields_are_errors() {
    for (bytes, missing) in [
        (Vec::new(), "format"),
        (entry(1, &[field(1, Number(1)), field(24, Bytes(b""))]), "operations[0].remove_master.id"),
        (entry(1, &[field(24, Bytes(&field(1, Number(7))))]), "operations[0].version"),
    ] {
        let error = decode_operations(&bytes).unwrap_err();
        assert!(matches!(&error, Unreadable::Corrupt(reason) if reason.contains(missing)), "{error}");
    }
    assert!(decode_state(b"").is_err());
}
