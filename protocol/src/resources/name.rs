//! Names of resources. Well-known names share one allocation, so that most messages are read without allocating
//! names, and most names are compared by their pointers.

use std::cmp::Ordering;
use std::fmt;
use std::sync::{Arc, LazyLock};

use crate::invalid::Invalid;
use serde::Deserializer;
use serde::de::{Error, Visitor};

use crate::limits::MAX_ID_BYTES;

static WELL_KNOWN: LazyLock<[Arc<str>; 5]> =
    LazyLock::new(|| ["cpus", "mem", "disk", "gpus", "ports"].map(Arc::from));

/// Returns the shared copy of a well-known name, or a new copy of another name.
pub(super) fn intern(name: &str) -> Arc<str> {
    match WELL_KNOWN.iter().find(|known| ***known == *name) {
        Some(known) => Arc::clone(known),
        None => name.into(),
    }
}

/// Compares the texts of two names.
#[inline]
pub(super) fn compare(a: &Arc<str>, b: &Arc<str>) -> Ordering {
    if Arc::ptr_eq(a, b) {
        return Ordering::Equal;
    }
    // The well-known names differ in their first letters, which saves a call of `memcmp`.
    a.bytes().next().cmp(&b.bytes().next()).then_with(|| a.cmp(b))
}

/// Checks that the text format can represent a name: it must not be empty or contain whitespace or punctuation of the
/// format.
pub(crate) fn check(name: &str) -> Result<(), Invalid> {
    let excerpt = || name.escape_debug().take(80).collect::<String>();
    if name.is_empty() {
        return Err("the name is empty".into());
    }
    if name.len() > MAX_ID_BYTES {
        return Err(Invalid(format!("the name '{}' is longer than {MAX_ID_BYTES} bytes", excerpt())));
    }
    let is_reserved = |c: char| c.is_whitespace() || c.is_control() || "(){}[],;:".contains(c);
    if name.contains(|c: char| !c.is_ascii_alphanumeric() && is_reserved(c)) {
        return Err(Invalid(format!(
            "'{}' is not a valid name: it must not contain whitespace or any of (){{}}[],;:",
            excerpt()
        )));
    }
    Ok(())
}

pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Arc<str>, D::Error> {
    struct Name;
    impl Visitor<'_> for Name {
        type Value = Arc<str>;
        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("the name of a resource")
        }
        fn visit_str<E: Error>(self, name: &str) -> Result<Arc<str>, E> {
            Ok(intern(name))
        }
    }
    deserializer.deserialize_str(Name)
}
