//! The comparison accepts compatible changes of a type, and finds the others.

use std::collections::BTreeSet;

use libactor::codec::FormatList;
use serde::{Deserialize, Serialize};

use crate::compare::compare;
use crate::program::EVENTS_FOR_FRAMEWORKS;
use crate::recorder::FormatRecorder;

/// Compares two definitions of a type, deep within a format with this encoding and this name.
macro_rules! change {
    ($encoding:ident $name:expr, $kind:tt $old:tt => $new:tt) => {{
        #[derive(Serialize, Deserialize)]
        $kind Before $old
        #[derive(Serialize, Deserialize)]
        $kind After $new
        let mut before = FormatRecorder::default();
        before.$encoding::<Result<(), Vec<Option<Before>>>>($name);
        let mut after = FormatRecorder::default();
        after.$encoding::<Result<(), Vec<Option<After>>>>($name);
        compare(&before.release, &after)
    }};
}

#[track_caller]
fn assert_breaks(found: &BTreeSet<String>, part: &str) {
    assert!(found.iter().any(|problem| problem.contains(part)), "{found:#?}");
}

#[test]
fn records_can_gain_fields_and_variants() {
    let found = change!(json "record", struct { a: u32, b: String } => {
        #[serde(rename = "a")] renamed: u32,
        #[serde(default)] c: u64,
        b: Box<str>,
    });
    assert!(found.is_empty(), "{found:#?}");
    assert!(change!(json "record", enum { A, B(u8) } => { C { c: bool }, A, B(u8) }).is_empty());
}

#[test]
fn changes_that_lose_stored_data_are_found() {
    assert_breaks(&change!(json "record", struct {} => { a: u8 }), "'record' cannot be read");
    assert_breaks(&change!(json "record", struct { a: u32, b: u32 } => { a: u32 }), "After.b was removed");
    assert_breaks(&change!(json "record", struct { a: u64 } => { a: u32 }), "After.a has changed its type");
    let grown = change!(json "registry: hosts", struct {} => { #[serde(default)] a: u8 });
    assert_breaks(&grown, "'registry: hosts' is written differently");
    let omitted = change!(json "record", struct { a: Vec<u8> } => { #[serde(default, skip_serializing_if = "Vec::is_empty")] a: Vec<u8> });
    assert_breaks(&omitted, "'record' is written differently");
}

#[test]
fn changes_that_break_the_programs_of_users_are_found() {
    assert_breaks(
        &change!(message "m", struct { a: u32 } => { a: u32, b: Option<u32> }),
        "After has a new field",
    );
    assert_breaks(
        &change!(message "m", struct { a: u32, b: u32 } => { b: u32, a: u32 }),
        "After.a has moved",
    );
    assert_breaks(&change!(message "m", enum { A, B } => { A, C, B }), "After.B has moved");
    assert_breaks(&change!(json EVENTS_FOR_FRAMEWORKS[0], enum { A } => { A, B }), "After has a new variant");
}
