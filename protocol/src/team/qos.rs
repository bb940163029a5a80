//! The names that a site gives to classes of jobs.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use super::JobClass;
use crate::validate::Invalid;

/// Maximum length of a name, in bytes.
const MAX_BYTES: usize = 48;

/// The name of a quality of service (QOS), in lowercase. Each built-in class is also a QOS of the same name.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub struct QosName(#[serde(serialize_with = "write_text")] [u8; MAX_BYTES]);

/// Returns a name without the zeros that pad it.
fn text_of(bytes: &[u8]) -> &str {
    str::from_utf8(bytes).expect("a name must be ASCII").trim_end_matches('\0')
}

fn write_text<S: serde::Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(text_of(bytes))
}

impl QosName {
    /// Returns the name as text.
    pub fn as_str(&self) -> &str {
        text_of(&self.0)
    }

    /// Returns the built-in class of this name, if there is one.
    pub fn built_in(self) -> Option<JobClass> {
        JobClass::ALL.into_iter().find(|class| class.name() == self.as_str())
    }
}

impl From<JobClass> for QosName {
    fn from(class: JobClass) -> Self {
        class.name().parse().expect("the name of a class must be valid")
    }
}

impl FromStr for QosName {
    type Err = Invalid;

    fn from_str(name: &str) -> Result<Self, Invalid> {
        let is_valid = (1..=MAX_BYTES).contains(&name.len())
            && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_+".contains(&byte));
        if !is_valid {
            return Err(Invalid(format!(
                "the name of a QOS must consist of 1 to {MAX_BYTES} letters, digits, '-', '_', '+' and '.'"
            )));
        }
        let mut bytes = [0; MAX_BYTES];
        bytes[..name.len()].copy_from_slice(name.as_bytes());
        bytes[..name.len()].make_ascii_lowercase();
        Ok(Self(bytes))
    }
}

impl TryFrom<String> for QosName {
    type Error = Invalid;

    fn try_from(name: String) -> Result<Self, Invalid> {
        name.parse()
    }
}

impl fmt::Display for QosName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

impl fmt::Debug for QosName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self.as_str(), f)
    }
}
