//! Identifiers: text with a type of its own for each kind, cheap to clone.

use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::ops::Deref;
use std::sync::{Arc, LazyLock};

use serde::{Deserialize, Serialize, Serializer};

/// The text of an ID. Most equal IDs are clones of each other, and need no comparison of their texts.
#[derive(Clone, Eq, Serialize, Deserialize)]
#[serde(transparent)]
struct SharedText(Arc<str>);

impl From<Arc<str>> for SharedText {
    fn from(text: Arc<str>) -> Self {
        Self(text)
    }
}

impl Deref for SharedText {
    type Target = str;

    #[inline]
    fn deref(&self) -> &str {
        &self.0
    }
}

impl Ord for SharedText {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        if Arc::ptr_eq(&self.0, &other.0) { Ordering::Equal } else { self.0.cmp(&other.0) }
    }
}

impl PartialOrd for SharedText {
    #[inline]
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for SharedText {
    #[inline]
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0) || self.0 == other.0
    }
}

impl Hash for SharedText {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.0.hash(state);
    }
}

/// The text of an ID that ends with a counter. Such IDs are sorted by the counter first. They have long common prefixes, and a
/// search in a large map would otherwise read dozens of texts.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Deserialize)]
#[serde(from = "Arc<str>")]
struct NumberedText {
    /// Zero if the text ends with no number, or with one that is too large.
    number: u64,
    text: SharedText,
}

impl From<Arc<str>> for NumberedText {
    fn from(text: Arc<str>) -> Self {
        let prefix = text.trim_end_matches(|last: char| last.is_ascii_digit());
        Self { number: text[prefix.len()..].parse().unwrap_or(0), text: text.into() }
    }
}

impl Deref for NumberedText {
    type Target = str;

    #[inline]
    fn deref(&self) -> &str {
        &self.text
    }
}

impl Serialize for NumberedText {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self)
    }
}

macro_rules! id {
    ($(#[$doc:meta])* $name:ident) => {
        id!($(#[$doc])* $name(SharedText));
    };
    ($(#[$doc:meta])* $name:ident($text:ty)) => {
        $(#[$doc])*
        #[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        #[serde(transparent)]
        pub struct $name($text);

        impl $name {
            /// Creates an ID without validating it. See [`crate::validate`].
            pub fn new(text: impl Into<Arc<str>>) -> Self {
                Self(<$text>::from(text.into()))
            }

            /// Returns the ID as text.
            #[inline]
            pub fn as_str(&self) -> &str {
                &self.0
            }
        }

        impl From<&str> for $name {
            fn from(text: &str) -> Self {
                Self::new(text)
            }
        }

        impl From<String> for $name {
            fn from(text: String) -> Self {
                Self::new(text)
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&self.0)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{:?}", &*self.0)
            }
        }
    };
}

id!(
    /// The ID of a framework. It stays the same when another scheduler takes over. The master assigns it as `<master
    /// id>-<4-digit counter>`.
    #[doc(alias = "FrameworkID")]
    FrameworkId
);
id!(
    /// The ID of an agent. It stays the same when the agent's process restarts. The master assigns it as `<master
    /// id>-S<counter>`. IDs are sorted by their counters.
    #[doc(alias = "SlaveID")]
    AgentId(NumberedText)
);
id!(
    /// The ID of a task, unique within its framework, which chooses it.
    #[doc(alias = "TaskID")]
    TaskId
);
id!(
    /// The ID of an executor, unique within its framework and agent. The framework chooses it; for a command task, it
    /// is the ID of the task.
    #[doc(alias = "ExecutorID")]
    ExecutorId
);
id!(
    /// The ID of an offer, which can be used once. The master assigns it as `<master id>-O<counter>`. IDs are sorted by
    /// their counters.
    #[doc(alias = "OfferID")]
    OfferId(NumberedText)
);
id!(
    /// The ID of an operation on an offer. A framework chooses it to get the operation's status.
    #[doc(alias = "OperationID")]
    OperationId
);
id!(
    /// The ID of one run of an executor on an agent, which assigns it, or of a container that a client has launched. A nested
    /// container has the form `parent.name`.
    #[doc(alias = "ContainerID")]
    ContainerId
);
id!(
    /// The ID of one run of a master's process.
    MasterId
);
id!(
    /// The name of a role. `*` is the default role. The components of hierarchical roles are separated by `/`.
    Role
);

impl AgentId {
    /// Length of a UUID as text, and of its first group of digits.
    const UUID_CHARS: usize = 36;
    const UUID_START_CHARS: usize = 8;

    /// Returns the counter of the master that has assigned the ID.
    pub fn number(&self) -> Option<u32> {
        self.as_str().rsplit_once("-S")?.1.parse().ok()
    }

    /// Returns a short form for tables, such as `6a9d0d6e-S7`. It names the master, because two masters can assign the same number.
    pub fn abbreviated(&self) -> String {
        match self.as_str().rsplit_once('-') {
            Some((master, last)) if master.len() == Self::UUID_CHARS && master.is_ascii() => {
                format!("{}-{last}", &master[..Self::UUID_START_CHARS])
            }
            _ => self.to_string(),
        }
    }

    /// Whether a name is the ID, its [short form](Self::abbreviated), or its last part such as `S7`.
    pub fn is_named(&self, name: &str) -> bool {
        let last = self.as_str().rsplit('-').next().unwrap_or_default();
        name == self.as_str() || name == last || (name.ends_with(last) && name == self.abbreviated())
    }
}

impl ContainerId {
    /// Returns the ID of a container that is nested in this one.
    #[must_use]
    pub fn child(&self, name: &str) -> Self {
        format!("{self}.{name}").into()
    }

    /// Returns the parent of a nested container.
    pub fn parent(&self) -> Option<Self> {
        self.as_str().rsplit_once('.').map(|(parent, _)| parent.into())
    }

    /// Returns the outermost container: this one, unless it is nested.
    #[must_use]
    pub fn root(&self) -> Self {
        self.as_str().split_once('.').map_or_else(|| self.clone(), |(root, _)| root.into())
    }

    /// Returns the ID without that of the parent.
    pub fn name(&self) -> &str {
        self.as_str().rsplit_once('.').map_or(self.as_str(), |(_, name)| name)
    }
}

impl Role {
    /// The name of the default role, to which all unreserved resources belong.
    pub const DEFAULT: &'static str = "*";

    /// Whether this is the default role, `*`.
    pub fn is_default(&self) -> bool {
        self.as_str() == Self::DEFAULT
    }

    /// Whether this is another role or one of its descendants.
    pub fn is_in(&self, ancestor: &Role) -> bool {
        self == ancestor || self.is_below(ancestor)
    }

    /// Returns the parent of a hierarchical role: `eng` for `eng/frontend`.
    pub fn parent(&self) -> Option<Self> {
        self.as_str().rsplit_once('/').map(|(parent, _)| parent.into())
    }

    /// Returns this role, then its parent, and so on.
    pub fn with_ancestors(&self) -> impl Iterator<Item = Self> + use<> {
        std::iter::successors(Some(self.clone()), Self::parent)
    }

    /// Whether this is a descendant of another role: `a/b` and `a/b/c` are below `a`.
    pub fn is_below(&self, ancestor: &Role) -> bool {
        self.as_str().strip_prefix(ancestor.as_str()).is_some_and(|rest| rest.starts_with('/'))
    }
}

impl Default for Role {
    fn default() -> Self {
        static DEFAULT: LazyLock<Role> = LazyLock::new(|| Role::from(Role::DEFAULT));
        DEFAULT.clone()
    }
}

/// The ID of a status update: a UUID as 16 bytes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Uuid(pub [u8; 16]);

impl Uuid {
    /// Creates a version 4 UUID from 128 random bits.
    pub fn from_random(bits: u128) -> Self {
        let mut bytes = bits.to_be_bytes();
        bytes[6] = (bytes[6] & 0x0f) | 0x40;
        bytes[8] = (bytes[8] & 0x3f) | 0x80;
        Self(bytes)
    }
}

impl fmt::Display for Uuid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, byte) in self.0.iter().enumerate() {
            if matches!(index, 4 | 6 | 8 | 10) {
                f.write_str("-")?;
            }
            write!(f, "{byte:02x}")?;
        }
        Ok(())
    }
}

impl fmt::Debug for Uuid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn agents_of_two_masters_have_different_short_ids() {
        let first = AgentId::from("6a9d0d6e-2f0a-4d2c-8f3c-1d6f1e1c2b3a-S0");
        let second = AgentId::from("3f9d808c-2f0a-4d2c-8f3c-1d6f1e1c2b3a-S0");
        assert_eq!([first.abbreviated(), second.abbreviated()], ["6a9d0d6e-S0", "3f9d808c-S0"]);
        assert!(first.is_named("6a9d0d6e-S0") && !second.is_named("6a9d0d6e-S0"));
        assert!(first.is_named("S0") && first.is_named(first.as_str()) && !first.is_named("0"));
        // Old masters of Mesos start their IDs with the date, which they can share.
        let dated = AgentId::from("20150101-120000-16842879-5050-1234-S7");
        assert_eq!((dated.abbreviated().as_str(), dated.number()), (dated.as_str(), Some(7)));
    }

    #[test]
    fn agent_ids_are_sorted_by_their_counters_and_encoded_as_text() {
        let texts = ["", "a-S0", "a-S99999999999999999999999", "é", "a-S02", "a-S2", "b-S2", "a-S10"];
        let ids = texts.map(AgentId::from);
        assert!(ids.is_sorted_by(|one, next| one < next && one != next));
        let json = serde_json::to_string(&texts).unwrap();
        assert_eq!(serde_json::to_string(&ids).unwrap(), json);
        assert_eq!(serde_json::from_str::<Vec<AgentId>>(&json).unwrap(), ids);
    }
}
