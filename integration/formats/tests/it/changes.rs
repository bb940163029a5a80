//! The comparison accepts compatible changes of a type, and finds the others.

use libactor::codec::{FormatList, HintSince, Since};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::compare::{Differences, compare};
use crate::recorder::FormatRecorder;

/// Records a type deep within a message and a record.
fn recorded<T: Serialize + DeserializeOwned + 'static>(protocol: u32) -> FormatRecorder {
    let mut list = FormatRecorder::default();
    list.release.protocol = protocol;
    list.message::<Result<(), Vec<Option<T>>>>("message");
    list.json::<Result<(), Vec<Option<T>>>>("record");
    list
}

/// Compares two definitions of a type, of the protocol versions 5 and 7.
macro_rules! change {
    ($kind:tt $old:tt => $new:tt) => {{
        #[derive(Serialize, Deserialize)]
        $kind Before $old
        #[derive(Serialize, Deserialize)]
        $kind After $new
        compare(&recorded::<Before>(5).release, &recorded::<After>(7))
    }};
}

#[track_caller]
fn assert_breaks(found: &Differences, part: &str) {
    assert!(found.breaks.iter().any(|problem| problem.contains(part)), "{found:#?}");
}

#[test]
fn added_fields_and_renamed_types_are_compatible() {
    let found = change!(struct { a: u32, b: String } => {
        #[serde(rename = "a")] renamed: u32,
        #[serde(default, skip_serializing_if = "Since::is_omitted")] c: Since<6, Option<String>>,
        b: Box<str>,
        #[serde(default, skip_serializing_if = "HintSince::is_omitted")] d: HintSince<7, u64>,
    });
    assert!(found.breaks.is_empty() && found.additions.is_empty(), "{found:#?}");
}

#[test]
fn variant_at_the_end_is_an_addition() {
    let found = change!(enum { A, B(u8) } => { A, B(u8), C { c: bool } });
    assert!(found.breaks.is_empty(), "{found:#?}");
    assert_eq!(Vec::from_iter(found.additions), ["After.C"]);
}

#[test]
fn incompatible_changes_are_found() {
    assert_breaks(&change!(struct { a: u32 } => { a: u32, #[serde(default)] b: u32 }), "After.b is new");
    assert_breaks(&change!(struct { a: u32, b: u32 } => { b: u32, a: u32 }), "After.a has moved");
    assert_breaks(&change!(struct { a: u32, b: u32 } => { a: u32 }), "After.b was removed");
    assert_breaks(&change!(struct { a: u32 } => { a: u64 }), "After.a has changed its type");
    assert_breaks(&change!(enum { A, B } => { A, C, B }), "After.B has moved");
    assert_breaks(&change!(enum { A, B { b: u8 } } => { A, B { b: i8 } }), "After::B.b has changed its type");
    let omitted = change!(struct { a: Vec<u8> } => { #[serde(default, skip_serializing_if = "Vec::is_empty")] a: Vec<u8> });
    assert_breaks(&omitted, "'record' is written differently");
}

#[test]
fn mistakes_with_added_fields_are_found() {
    assert_breaks(&change!(struct {} => { a: Since<6, u8> }), "'record' cannot be read");
    assert_breaks(
        &change!(struct {} => { #[serde(default)] a: Since<6, u8> }),
        "'record' is written differently",
    );
    assert_breaks(&change!(struct {} => { a: Since<5, u8> }), "with a new protocol version");
    assert_breaks(&change!(struct {} => { a: Since<8, u8> }), "needs PROTOCOL = 8");
    assert_breaks(&change!(struct {} => { a: Since<6, u8>, b: Since<6, u8> }), "need different versions");
}
